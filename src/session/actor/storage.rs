//! Handles the UI's requests to remove images, containers and volumes from nodes.

use futures_util::stream;
use skep_action::{
    audit::Audit,
    cleanup::CleanupExecutor,
    plan::cleanup::{ApprovedCleanup, RemovalOutcome, RemovalReport},
};
use skep_engine::Engine;

use crate::{actor::Actor, job::cleanup::start_cleanup, protocol::Responder};

impl Actor {
    /// Applies a cleanup in the background. `manager` is `None` while disconnected.
    pub(super) fn clean_up(
        &self,
        approved: ApprovedCleanup,
        responder: Responder<RemovalReport>,
        manager: Option<&Engine>,
    ) {
        // Another configured cluster may have turned out to be the same Swarm and read-only.
        if self.config.grant.is_none() {
            return self.reject_cleanup(&approved, responder, "this cluster is read-only");
        }
        let Some(manager) = manager else {
            return self.reject_cleanup(&approved, responder, "no manager is connected");
        };

        let audit = Audit::new(self.config.history.audit.clone(), self.config.user.clone());
        let swarm = self.swarm.clone().unwrap_or_else(|| manager.endpoint().to_string());
        let executor = CleanupExecutor::new(approved, audit, swarm);
        let mut reports = start_cleanup(executor, manager.clone(), self.nodes.on_request());
        let reports = stream::poll_fn(move |cx| reports.poll_recv(cx));
        let out = self.out.clone();
        tokio::spawn(async move { responder.forward(reports, &out).await });
    }

    /// Reports that none of the plan's removals was sent.
    fn reject_cleanup(
        &self,
        approved: &ApprovedCleanup,
        responder: Responder<RemovalReport>,
        reason: &'static str,
    ) {
        let reports = (0..approved.plan().removals.len()).map(move |index| {
            let outcome = RemovalOutcome::Rejected(format!("not sent: {reason}"));
            RemovalReport { index, outcome, audit_error: None }
        });
        let out = self.out.clone();
        tokio::spawn(async move { responder.forward(stream::iter(reports), &out).await });
    }
}
