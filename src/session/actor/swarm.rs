//! Handles the UI's requests to change the Swarm itself.

use skep_action::{
    audit::Audit,
    plan::{ApprovedSwarmChange, Outcome, SwarmChange, SwarmReport},
    swarm::apply,
};
use skep_engine::{Engine, EngineError};

use super::Actor;
use crate::{
    access::{clock::wall_clock, panics::catch_panic},
    protocol::Event,
};

impl Actor {
    /// Applies a change in the background. `manager` is `None` while disconnected.
    pub(super) fn change_swarm(&self, approved: ApprovedSwarmChange, manager: Option<&Engine>) {
        let engine = self.engine_for(&approved, manager);
        let audit = Audit::new(self.config.history.audit.clone(), self.config.user.clone());
        let swarm = self.swarm.clone();
        let out = self.out.clone();
        tokio::spawn(async move {
            let change = approved.plan().clone();
            let result = match engine {
                Ok(engine) => {
                    let endpoint = engine.endpoint().to_string();
                    let cluster = swarm.unwrap_or_else(|| endpoint.clone());
                    let sent = catch_panic(&endpoint, send(&approved, engine, &audit, &cluster));
                    sent.await.unwrap_or_else(|error| Err(Outcome::Unknown(error.to_string())))
                }
                Err(reason) => Err(Outcome::Rejected(reason.to_owned())),
            };
            let report =
                result.unwrap_or_else(|outcome| SwarmReport { change, outcome, audit_error: None });
            out.send(Event::SwarmChanged(Box::new(report))).await
        });
    }

    /// Returns the engine that the change is sent to, or the reason why it can't be sent.
    fn engine_for(
        &self,
        approved: &ApprovedSwarmChange,
        manager: Option<&Engine>,
    ) -> Result<Engine, &'static str> {
        // Another configured cluster may have turned out to be the same Swarm and read-only.
        let grant = self.config.grant.as_ref().ok_or("this cluster is read-only")?;
        if grant.cluster() != approved.grant().cluster() {
            return Err("the plan is for a different cluster");
        }
        match approved.plan() {
            SwarmChange::RotateToken { .. } => manager.cloned().ok_or("no manager is connected"),
            SwarmChange::Unlock { endpoint, .. } => (self.managers.candidates(None).into_iter())
                .map(|(_, engine)| engine)
                .find(|engine| engine.endpoint().to_string() == *endpoint)
                .ok_or("the manager belongs to another cluster"),
        }
    }
}

/// Sends the change. Returns an error if nothing was sent.
async fn send(
    approved: &ApprovedSwarmChange,
    mut engine: Engine,
    audit: &Audit,
    cluster: &str,
) -> Result<SwarmReport, Outcome> {
    // The probe also negotiates the API version, which no connection has done for a locked manager.
    if let SwarmChange::Unlock { .. } = approved.plan() {
        match engine.probe(wall_clock).await {
            Err(EngineError::Locked { .. }) => {}
            Err(error) => return Err(Outcome::Rejected(error.brief())),
            Ok(_) => return Err(Outcome::Outdated("the manager is not locked".into())),
        }
    }
    Ok(apply(approved, &engine, audit, cluster).await)
}
