//! The facts that every operation states about itself.

/// The facts about an operation that the executor, the progress display and the UI depend on.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    pub names: Names,
    pub targets: Targets,
    pub request: Request,
    pub rollout: RolloutRole,
    /// The status to show once the operation has finished, such as `drained`. If `None`, the status
    /// describes the service's tasks.
    pub done_label: Option<&'static str>,
}

/// The names of an operation. Scripts match on the stored names, so those must not change.
#[derive(Clone, Copy, Debug)]
pub struct Names {
    /// The phrase that precedes the object's name in a title, such as `update image of`.
    pub verb: &'static str,
    /// The value of the `action` field in the audit file.
    pub audit: &'static str,
    /// The name that is stored in the spec history.
    pub history: &'static str,
}

impl Names {
    pub(in crate::plan) fn all(name: &'static str) -> Self {
        Self { verb: name, audit: name, history: name }
    }
}

/// The objects that an operation applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Targets {
    Services,
    Nodes,
    /// One node at a time, because the operation affects the managers' fault tolerance.
    SingleNode,
    /// Services, networks, secrets and configs.
    Objects,
}

/// The API request that applies an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Sends the new spec.
    Update,
    /// Asks the engine to restore the previous spec.
    Rollback,
    /// Sends the new spec as `docker stack deploy` does, with registry credentials.
    Deploy,
    Remove,
}

/// How an operation takes part in a service's rollouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutRole {
    /// The operation does not start a rollout.
    None,
    /// The operation rolls out a new spec. It can run as a canary.
    NewSpec,
    /// The operation rolls out an earlier spec, which brings its own update policy.
    EarlierSpec,
    /// The operation changes the policy of the rollout in progress.
    PolicyOnly,
}
