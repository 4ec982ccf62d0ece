//! Connections to the nodes' engines, and the commands that run in their containers.
//!
//! Sessions, jobs and forwards share this layer.

pub(crate) mod clock;
pub(crate) mod exit_feed;
pub mod nodes;
pub(crate) mod panics;
pub(crate) mod shell;

pub use nodes::{
    NodeAccess, NodeAccessError, NodeAccessStatus, NodeEngines,
    facts::read_node_facts,
    storage::{
        NodeReads, load_retained_images, read_containers, read_disk_usage, read_images,
        read_volumes,
    },
    survey::survey_nodes,
    swarm_route::{AccessOffer, Consent, SwarmAccess, close_helpers},
};
pub use shell::{
    OpenShells, ShellError, ShellHandle, ShellInput, ShellIo, ShellOutcome, ShellOutput,
    ShellStarter, ShellWarning, ShellWarningKind,
};
