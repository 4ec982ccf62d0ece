//! The model of one Swarm: its nodes, services and tasks, and their history.
//!
//! This crate is pure: it does no I/O, reads no clock and knows nothing about the terminal. The
//! store changes only through [`Store::apply`] with a [`Delta`]. The same engine state always
//! produces the same store, regardless of the order in which deltas and resyncs arrive.
//!
//! The objects, their IDs, the store, the journal and times are imported from the crate's root.
//! Names are resolved only in `store/lookup.rs`, for the commands and the UI alike.
//!
//! | Module | Subject |
//! |---|---|
//! | `spec` | The fields of a spec, and the differences between two specs |
//! | `history` | What the retained tasks of a service show, such as a crash loop |
//! | `scheduling` | Where Swarm can place tasks, and what a drain would do |
//! | `wiring` | The routes into the Swarm, and the dependencies between services |
//! | `overlay` | Overlay networks as the engines see them |
//! | `sites` | The responses, access logs and states of sites |
//! | `volumes` | Where data is. A mount resolves to a `Location`, and `locate_data` finds its node. |
//! | `hosts` | What only a node can report: its containers, images, disk and outages |
//! | `secret_detection` | What looks like a credential, by its name or by its value |
//! | `logs` | Buffering lines, parsing them (`ParsedLine`) and matching them (`Selector`) |
//! | `tags` | The versions in image tags |
//! | `usage` | Samples of CPU, memory and I/O |
//! | `evidence` | What an investigation has read from logs and tasks |
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod addresses;
mod audit_result;
pub mod bounded_yaml;
mod delta;
pub mod evidence;
pub mod grant;
pub mod history;
pub mod hosts;
mod ids;
mod journal;
pub mod logs;
mod named_services;
mod object;
pub mod overlay;
mod quorum;
mod registry;
mod relations;
pub mod scheduling;
mod secret_detection;
mod silence;
pub mod sites;
pub mod spec;
mod stack_remains;
mod store;
mod swarm;
pub mod tags;
mod task_error;
mod time;
mod unavailable;
pub mod usage;
pub mod volumes;
pub mod wiring;

pub use addresses::AddressUsage;
pub use audit_result::AuditResult;
pub use delta::{ClusterInfo, Delta, EngineEvent, ListId, ListScope, ServiceFilter};
pub use ids::{ConfigId, ContainerId, NetworkId, NodeId, SecretId, ServiceId, TaskId};
pub use journal::{
    Consequence, Disruption, DisruptionKind, EnteredState, Entry, EntryCategory, EntryLevel,
    Journal, NodeObservations, Observations, PastChange, Period, ProblemOnset, Subject,
    consequences, failures, failures_after,
};
pub use named_services::{NameEvent, NamedServices};
pub use object::{
    Attachment, Availability, Config, Container, ContainerExit, ContainerHealth, ContainerPort,
    ContainerState, Drift, EndpointMode, EngineTaskCounts, FailureAction, HealthCheck, IMAGE_LABEL,
    ImageUse, Manager, Membership, Mode, Mount, Network, Node, NodeState, ONE_OFF_LABEL, Platform,
    Port, PortNumbers, PortRange, PublishMode, Reachability, Reference, Resource, Resources,
    RestartCondition, RestartPolicy, Role, RolledBackDeploy, STACK_LABEL, Secret, Service,
    ServiceDrift, SlotKey, Stack, StackDeploy, Subnet, Task, TaskHealthCheck, TaskSpec, TaskState,
    UnfinishedDeploy, UpdateConfig, UpdateState, UpdateStatus, Volume, format_resource,
    image_parts, rotation, rotation_base_name, summarize_change, uses_slot,
};
pub use quorum::{
    Leaderless, MAX_ELECTION_TIME, MAX_LEADER_FAILOVER_TIME, ManagerReport, Quorum, VoteLoss,
    Voter, needed,
};
pub use registry::{Manifest, PullFailure, RegistryError, TagError, TagList};
pub use relations::{Publisher, Relations};
pub use secret_detection::{
    COMMAND_FIELDS, SECRET_PLACEHOLDER, SpecSecrets, SpecSettings, hide_arguments,
    is_harmless_variable, looks_secret, mask_mount_error,
};
pub use silence::{
    MAX_SILENCE_DURATION, MAX_SILENCE_FIELD_BYTES, SILENCE_LABEL, Silence, SilenceScope,
};
pub use stack_remains::{RemainingTask, StackRemains};
pub use store::{
    Absence, DataKind, DirtySet, LookupError, LookupKind, PeerList, ServiceOrStack, ServiceOrTask,
    ServiceProgress, StackProgress, Store, SwarmHealth, Tally, TaskRef, TaskScope, matches_id,
};
pub use swarm::{InvalidUnlockKey, JoinRole, JoinTokens, SwarmSettings, UnlockKey};
pub use task_error::task_reason;
pub use time::{
    Clock, Day, Since, Timestamp, describe_clock_skew, display_zone, use_system_zone,
    use_zone_on_this_thread,
};
pub use unavailable::{StatePart, UnavailableParts};
