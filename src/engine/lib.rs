//! A client for the Docker Engine API.
//!
//! [`Engine`] is a thin HTTP client for lists, events, logs and service writes. Infrequent typed
//! calls, such as [`Engine::unlisted_network`], use bollard through the same gate. See `typed.rs`
//! for why there are two clients.
//!
//! Retries, scheduling and state are deliberately left to the session.
//!
//! | Module | Subject |
//! |---|---|
//! | `lists`, `events`, `logs`, `writes` | The requests to a manager, each with its timeout |
//! | `node`, `shell` | Requests and scripts on one node, and commands in its containers |
//! | `via_swarm` | The temporary helpers that reach a node without SSH access |
//! | `image_pull` | The temporary services that make nodes download an image |
//! | `probe`, `error` | The API version, and the text of errors |
//! | `wire` | The fields of Docker's JSON |
//! | `gate` | The allow-list that every request passes |
//! | `connect` | Endpoints, Docker contexts, registry logins, TLS and SSH |
//!
//! All connectors to an SSH host share its connection and its backoff. Requests never prompt, so
//! code that responds to the user logs in first.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod attachments;
mod certificate;
mod client;
pub mod connect;
mod decode_error;
mod distribution;
mod error;
mod events;
mod gate;
mod helper_names;
mod image_pull;
mod images;
mod insecure_registries;
mod json_array;
mod lists;
mod logs;
mod membership;
mod networks;
mod node;
mod overlay;
mod parallel_task_reader;
mod probe;
mod relay;
mod shell;
mod stacks;
mod swarm;
mod transport_error;
mod typed;
mod via_swarm;
mod wire;
mod writes;

pub use certificate::CertificateFault;
pub use client::{Engine, ResponseCost};
pub use decode_error::DecodeError;
pub use error::{EngineError, Result};
pub use events::{EventReader, EventStream, TaskExit, TaskExitStream};
pub use gate::{
    ALLOWED_CLEANUP_REQUESTS, ALLOWED_READS, ALLOWED_SHELL_REQUESTS, ALLOWED_TRANSFER_REQUESTS,
    ALLOWED_WRITES, Traffic,
};
pub use image_pull::{ImagePull, PullState};
pub use images::Image;
pub use json_array::DecodeErrors;
pub use lists::{FILTERED_TASKS_TIMEOUT, TaskList};
pub use logs::{LogDecodeError, LogFrame, LogReader, LogRequest, LogStream, Output};
pub use membership::Membership;
pub use node::{
    ArchiveStream, AttributeScan, ContainerCounters, ContainerNetwork, HELPER_MOUNT, HelperOutput,
    HostShell, HostTerminal, NodeInfo, is_portable_attribute,
};
pub use node::{
    journal::{JournalKind, open_journal},
    log_file::RequiredText,
};
pub use probe::Probe;
pub use relay::RelayedResponse;
pub use shell::{
    DebugContainer, Exec, ExecSpec, ExecState, ForwardHelper, Process, ShellReader, ShellStream,
    ShellWriter, TerminalSize, process_tree,
};
pub use stacks::NamedNetwork;
pub use via_swarm::{HelperConnection, HelperError, NodeHelper};
pub use wire::{
    DecodedList, ServiceReader, TaskReader, decode_configs, decode_containers, decode_networks,
    decode_nodes, decode_secrets, decode_service,
};
