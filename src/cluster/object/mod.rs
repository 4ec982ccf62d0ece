//! Swarm objects as the API lists them, plus volumes and stacks, which are derived from services.

mod config;
mod container;
mod drift;
mod health_check;
mod network;
mod node;
mod open_enum;
mod port_range;
mod resources;
pub mod rotation;
mod secret;
mod service;
mod stack;
mod task;
mod volume;

pub use config::{Config, uses_slot};
pub use container::{Container, ContainerHealth, ContainerPort, ContainerState, Membership};
pub use drift::{
    Drift, RolledBackDeploy, ServiceDrift, StackDeploy, UnfinishedDeploy, summarize_change,
};
pub use health_check::HealthCheck;
pub use network::{Network, Subnet};
pub use node::{Availability, Manager, Node, NodeState, Reachability, Role};
pub use port_range::{PortNumbers, PortRange};
pub use resources::{Resource, Resources, format_resource};
pub use rotation::rotation_base_name;
pub use secret::Secret;
pub use service::{
    EndpointMode, EngineTaskCounts, FailureAction, Mode, Mount, ONE_OFF_LABEL, Platform, Port,
    PublishMode, Reference, RestartCondition, RestartPolicy, Service, UpdateConfig, UpdateState,
    UpdateStatus,
};
pub use stack::{IMAGE_LABEL, ImageUse, STACK_LABEL, Stack, image_parts};
pub use task::{Attachment, ContainerExit, SlotKey, Task, TaskHealthCheck, TaskSpec, TaskState};
pub use volume::Volume;
pub(super) use volume::is_node_local_filesystem;

use stack::stack_of;
