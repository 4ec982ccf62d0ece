//! What is left of a stack after its removal. The store lacks this, because it drops the tasks of
//! a removed service.

use super::ServiceId;

/// The services and the tasks that carry a stack's label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackRemains {
    /// The ID and the name of each service.
    pub services: Vec<(ServiceId, String)>,
    pub tasks: Vec<RemainingTask>,
}

/// A task that has not stopped yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemainingTask {
    pub service: ServiceId,
    /// The name of the task's node if that node is down, so that the task can't report its state.
    pub down_node: Option<String>,
}
