//! Swarm objects as the API lists them, plus volumes and stacks, which are derived from services.

mod config;
mod container;
mod drift;
mod family;
mod network;
mod node;
mod open_enum;
mod resources;
mod secret;
mod service;
mod stack;
mod task;
mod volume;

pub use config::Config;
pub use container::{Container, ContainerHealth, ContainerPort, ContainerState, Membership};
pub use drift::{Drift, ServiceDrift, StackDeploy, UndoneDeploy, UnfinishedDeploy, brief_change};
pub use family::family;
pub use network::{Network, Subnet};
pub use node::{Availability, Manager, Node, NodeState, Reachability, Role};
pub use resources::{Resource, Resources, amount};
pub use secret::Secret;
pub use service::{
    Counts, EndpointMode, FailureAction, HealthCheck, Mode, Mount, Platform, Port, PublishMode,
    Reference, RestartCondition, RestartPolicy, Service, UpdateConfig, UpdateState, UpdateStatus,
};
pub use stack::{IMAGE_LABEL, ImageUse, STACK_LABEL, Stack};
pub use task::{Attachment, ContainerEnd, Place, Task, TaskCheck, TaskSpec, TaskState};
pub use volume::Volume;

use stack::stack_of;
