//! The reasons why an object is left out of a plan.

use std::fmt;

use skep_cluster::volumes::Copies;

use super::{DocumentError, StaleUse, Target};
use crate::spec::{Adjustment, ImageError, Rejection};

/// The reason why a change can't be planned for an object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The object is already in the requested state. Writing an identical spec would overwrite the
    /// previous spec, which a rollback needs.
    #[error("{0}")]
    NoEffect(String),
    /// The engine would not store the only field that was edited.
    #[error("{0}")]
    EditIgnored(Adjustment),
    #[error("scale can only be used with replicated or replicated-job mode")]
    NotScalable,
    #[error("{current}{delta} would be below zero")]
    NegativeReplicas { current: u64, delta: i64 },
    #[error("{0} replicas are too many")]
    TooManyReplicas(u64),
    #[error("jobs can't be stopped, because a start would run them again")]
    StartWouldRerunJob,
    #[error("it has finished, and a start would run it again")]
    StartWouldRerunTask,
    #[error("it has 0 replicas, but skep did not stop it. Scale it instead")]
    UnknownReplicas,
    #[error(transparent)]
    DataNodeUnavailable(#[from] MissingData),
    #[error("the service does not run a container")]
    NoContainer,
    #[error("the service runs a one-off command, and an update could run it again")]
    OneOff,
    #[error("the service has no task template")]
    NoTaskTemplate,
    #[error("no previous spec to roll back to: {0}")]
    NoPreviousSpec(NoPreviousSpec),
    /// The earlier spec refers to networks, secrets or configs that no longer exist.
    #[error("can't roll back: {}", .0.join(", "))]
    MissingReferences(Vec<String>),
    #[error("no such {kind}: {name}")]
    NoSuchObject { kind: &'static str, name: String },
    #[error("a service with this name already exists")]
    ServiceExists,
    #[error("a network with this name already exists")]
    NetworkExists,
    /// The subnets, ranges and gateways of a new network don't fit together.
    #[error("{0}")]
    InvalidAddresses(String),
    /// Holds each port with the name of the service that publishes it.
    #[error("{}", describe_ports(.0))]
    PortsInUse(Vec<(String, String)>),
    #[error("published ports need the ingress network")]
    IngressNetwork,
    #[error("{}", describe_users(.service, *.others))]
    InUse { service: String, others: usize },
    #[error("can't demote the last manager. Promote another node first")]
    LastManager,
    #[error(
        "the Swarm would lose quorum: {reachable} of {total} managers reachable, {needed} needed"
    )]
    QuorumLost { reachable: usize, total: usize, needed: usize },
    #[error("can't remove a manager. Demote it first")]
    NodeIsManager,
    #[error(
        "can't remove a node that is ready. Drain it, then run 'docker swarm leave' on it or stop \
         its engine"
    )]
    NodeIsReady,
    /// Holds the commands that finish and undo the drain.
    #[error("a graceful drain of this node is unfinished. {0}")]
    UnfinishedDrain(String),
    #[error(transparent)]
    StaleVolume(#[from] StaleUse),
    #[error(transparent)]
    InvalidImage(#[from] ImageError),
    #[error(transparent)]
    InvalidSpec(#[from] Rejection),
    #[error(transparent)]
    Malformed(#[from] DocumentError),
}

impl Refusal {
    /// Returns true if the object needs no write, which is a success.
    pub fn is_already_so(&self) -> bool {
        matches!(self, Self::NoEffect(_))
    }

    /// Returns true if a stop leaves the service alone on purpose, which is no failure.
    pub fn is_exemption(&self) -> bool {
        matches!(self, Self::StartWouldRerunJob | Self::StartWouldRerunTask)
    }
}

/// The reason why a stopped service can't start next to its data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingData {
    #[error(
        "its data is on {node}, which is {state}. Make that node available first. To start \
         without the data, use the start command with --no-pin"
    )]
    Unavailable { node: String, state: &'static str },
    #[error(
        "any of these may have its current data: {0}. Constrain it to the right node, and use \
         the start command with --no-pin"
    )]
    Ambiguous(Copies),
}

fn describe_ports(ports: &[(String, String)]) -> String {
    let describe = |(port, service): &_| format!("port {port} is already published by {service}");
    ports.iter().map(describe).collect::<Vec<_>>().join(", ")
}

fn describe_users(service: &str, others: usize) -> String {
    match others {
        0 => format!("service {service} uses it"),
        _ => format!("services {service} and {others} more use it"),
    }
}

/// The reason why a service has no previous spec.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPreviousSpec {
    #[error("the service has never been updated")]
    NeverUpdated,
    #[error("the last update is being rolled back")]
    RollingBack,
    #[error("the last update was already rolled back")]
    RolledBack,
    #[error("the engine has not stored one")]
    NotStored,
    #[error("it is a temporary one that skep wrote. To return to an earlier image, run: {command}")]
    Temporary { command: String },
    #[error("it is identical, as it is after renewing a login. Use an update instead")]
    Identical,
    #[error("a drain or a rebalance of the service is unfinished")]
    Moving,
}

/// An object that was left out of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    pub target: Target,
    /// The object's display name.
    pub name: String,
    pub reason: Refusal,
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.reason)
    }
}
