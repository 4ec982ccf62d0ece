//! Runs one actor per cluster. The actor watches the Swarm, feeds the model, reconnects
//! and applies plans.
//!
//! The actor owns the connection but no UI state. It sends what it receives as [`Event`]s, each
//! tagged with the generation of the connection that it came from.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod access;
mod actor;
mod connection;
pub(crate) mod containers;
mod content;
mod drift;
mod driver;
mod evidence;
mod export;
pub mod forward;
pub mod https;
mod investigate;
pub mod job;
pub mod lifecycle;
mod load;
mod logs;
mod network;
mod node_permits;
pub mod observer;
mod operations;
mod outbox;
mod own_requests;
mod plugins;
mod poller;
mod probe;
mod protocol;
mod proxy_files;
mod reach;
mod registry;
mod sampler;
mod sessions;
mod sites;
mod stacks;
pub(crate) mod swarm_claims;
mod tags;
pub mod terminal;

pub use actor::SessionConfig;
pub use connection::{
    leaderless::leaderless,
    log_in::{LOGIN_TIMEOUT, try_logins},
    one_shot::{
        FullState, ManagerError, NoUsableManager, ProbeOnly, RespondsToLists, select_manager,
        select_managers,
    },
    selector::{Loader, Manager, Rating, Selected, SwarmScope},
};
pub use content::read_content;
pub use drift::compare_with_deploys;
pub use driver::Driver;
pub use evidence::{Collected, Collector};
pub use export::read_stack;
pub use investigate::add_route_evidence;
pub use logs::{
    LogEvent, LogLine, LogQuery, LogSelection, ReadLogsError,
    access::LogAccess,
    errors::read_errors,
    follow::INITIAL_TAIL,
    read_logs, resolve_log_services,
    search::{LogRoute, LogSearch, SearchUpdate, SearchedLog},
};
pub use network::{
    NetworkCheckError, ProbeResults, add_peer_lists, add_standalone_containers, check_networks,
    missing_lists, run_probes,
};
pub use operations::read_history;
pub use own_requests::OwnRequests;
pub use plugins::{PluginOutcome, PluginProcess, PluginReport};
pub use poller::{
    budget::Budget,
    usage::{RequestStats, Usage},
};
pub use probe::{ProbeError, describe_endpoint};
pub use protocol::{
    Command, ConnectionStatus, Event, FollowedLog, Generation, LogSourceId, ManagerStatus, RawKind,
    Reachability, SessionEvent, StorageEvent, StorageRequest, Token,
};
pub use reach::Tracer;
pub use registry::{read_image_facts, read_login, resolve_image};
pub use sampler::SampleSources;
pub use sessions::Sessions;
pub use skep_state::Record;
pub use stacks::StackRequest;
pub use tags::{TagSource, list_tags};

/// One-off snapshots of a Swarm, for non-interactive commands.
pub use load::{connect_and_probe, load_once};

/// Types that events carry, re-exported so that the UI doesn't need to import other modules.
pub use skep_action::{execute::Outcome, recorder::DeployOptions};
pub use skep_engine::{
    DecodeErrors, DecodedList, JournalKind, LogFrame, Output, TerminalSize,
    connect::{Transport, prompts::LoginRequest},
};
pub use skep_state::DeployedFiles;
