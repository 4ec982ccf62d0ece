//! Finds the side effects of a deploy that `--yes` doesn't confirm.

use serde_json::Value;
use skep_cluster::{Port, spec::items};

use super::{StackChange, StackPlan};
use crate::{
    plan::{
        object::document::runs_no_tasks,
        risk::{Details, Loss, Notation},
    },
    spec::StackObject,
};

impl StackPlan {
    pub(super) fn losses(&self) -> Vec<Loss> {
        let mut losses = Vec::new();
        for warning in &self.warnings {
            if let Some(Details::Port(port)) = &warning.details
                && self.opens_port(port)
            {
                losses.extend(warning.loss(Notation::Compose));
            }
        }
        losses.extend(
            self.changes.iter().flat_map(|change| change.losses(self.purpose.is_rollback())),
        );
        losses
    }

    /// Returns true if the plan newly publishes `port`, which has the form `IP:PUBLISHED:TARGET/tcp`.
    fn opens_port(&self, port: &str) -> bool {
        // A value from an env file appears as its variable, so the target may be unknown.
        let target = port.rsplit(':').next().and_then(|target| target.split('/').next());
        let target: Option<u32> = target.and_then(|target| target.parse().ok());

        let mut added = self.changes.iter().flat_map(StackChange::added_ports);
        added.any(|added| target.is_none_or(|target| added.target == target))
    }
}

impl StackChange {
    fn losses(&self, is_rollback: bool) -> Vec<Loss> {
        // The user has asked for a removal or a stop, along with its effect on the service's data.
        let is_stop = runs_no_tasks(&self.after);

        let mut losses = Vec::new();
        for warning in &self.warnings {
            let is_requested = is_stop && warning.follows_from_stopping()
                || is_rollback && warning.is_about_data();
            if !is_requested && let Some(mut loss) = warning.loss(Notation::Compose) {
                if warning.service.is_none() {
                    loss.message = format!("{}: {}", self.name, loss.message);
                }
                losses.push(loss);
            }
        }
        losses
    }

    /// Returns the ports that the service publishes only after the change.
    fn added_ports(&self) -> Vec<Port> {
        if self.kind != StackObject::Service {
            return Vec::new();
        }
        let ports = |spec: &Value| {
            Vec::from_iter(items(&spec["EndpointSpec"]["Ports"]).iter().map(Port::from_spec))
        };

        let before = ports(&self.before);
        let mut added = ports(&self.after);
        added.retain(|port| !before.contains(port));
        added
    }
}
