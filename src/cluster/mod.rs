//! The model of one Swarm: its nodes, services and tasks, and their history.
//!
//! This module is pure: it does no I/O, reads no clock and knows nothing about the terminal. The
//! store changes only through [`Store::apply`] with a [`Delta`]. The same engine state always
//! produces the same store, regardless of the order in which deltas and resyncs arrive.

mod addresses;
mod attachments;
mod audit_result;
mod delta;
mod ids;
mod journal;
mod leaderless;
mod machine;
mod object;
mod quorum;
mod relations;
mod scheduling;
mod secret;
mod spec;
mod store;
mod time;
mod unread;
mod versions;

pub use addresses::AddressUse;
pub use attachments::{AttachedContainer, NetworkInUse};
pub use audit_result::AuditResult;
pub use delta::{ClusterInfo, Delta, EngineEvent, ListId, Scope};
pub use ids::{ConfigId, ContainerId, NetworkId, NodeId, SecretId, ServiceId, TaskId};
pub use journal::{
    Beginning, Consequence, Disruption, DisruptionKind, Entry, Gravity, Journal, Meaning,
    NodeObservations, Observations, PastChange, Subject, consequences, failures, failures_after,
};
pub use leaderless::{Answering, ELECTION, Leaderless, SUCCESSION, needed};
pub use machine::{Disk, Machine, Pressures};
pub use object::{
    Attachment, Availability, Config, Container, ContainerEnd, ContainerHealth, ContainerPort,
    ContainerState, Counts, Drift, EndpointMode, FailureAction, HealthCheck, IMAGE_LABEL, ImageUse,
    Manager, Membership, Mode, Mount, Network, Node, NodeState, Place, Platform, Port, PublishMode,
    Reachability, Reference, Resource, Resources, RestartCondition, RestartPolicy, Role,
    STACK_LABEL, Secret, Service, ServiceDrift, Stack, StackDeploy, Subnet, Task, TaskCheck,
    TaskSpec, TaskState, UndoneDeploy, UnfinishedDeploy, UpdateConfig, UpdateState, UpdateStatus,
    Volume, amount, brief_change, family,
};
pub use quorum::{Lost, Quorum, Voter};
pub use relations::{Publisher, Relations};
pub use scheduling::{
    BRIEF, Constraint, Idle, IdleSlots, Leaving, Limit, Loss, NoRestart, NoRoom, OldTasks, Room,
    Stall, all_without_spare, asked, breaks_constraints, eligible, ended_too_soon, leaving,
    may_run, no_room_beside, not_spared, older_than_previous, rests, room, running_elsewhere,
    spec_ends, spec_fails, stalled, stopped_by_scaling, supports, unmet, waits_beside_old,
    waits_for_node, without_spare,
};
pub use secret::{HIDDEN, looks_secret};
pub use spec::{
    FieldDiff, ROLLED_BACK, SpecInForce, SpecStart, SpecVersion, TemplateParts, UNDONE, changes,
    deployed_again, differences, endpoint_of, in_notation_of, meaning_of, same_field, same_spec,
    template_of, with_unit, without_scale, words_of,
};
pub use store::{Kind, Missing, StackProgress, Store, SwarmHealth, Tally, TaskRef, Touched};
pub use time::{Since, Timestamp, clock_off};
pub use unread::{Part, Unread};
pub use versions::{
    SHORT_VERSIONS, VERSION_HEAD, VersionCell, VersionRow, usual_versions, version_matrix,
};
