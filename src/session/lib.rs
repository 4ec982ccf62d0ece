//! Runs one actor per cluster. The actor watches the Swarm, feeds the model, reconnects
//! and applies plans.
//!
//! The actor owns the connection but no UI state. It sends what it receives as [`Event`]s, each
//! tagged with the generation of the connection that it came from.
//!
//! | Module | Subject |
//! |---|---|
//! | `handle` | [`Session`], which has one method for each read |
//! | `protocol` | Calls, subscriptions and writes, and the events that a front end receives |
//! | `sessions`, `actor` | The actors. `actor/commands.rs` routes each command to its module. |
//! | `connection` | The choice of a manager, failover, and the requests of one load |
//! | `poller` | What is requested from the manager, how often, and within which budget |
//! | `observer` | One cluster's store and problems, without a UI |
//! | `lifecycle` | The steps of a change, for the UI and the commands alike |
//! | `direct` | A command's reads and writes over one connection |
//! | `evidence` | Reading the evidence for a diagnosis, and testing sites |
//! | `logs` | Streaming and searching logs. `watch` follows them in the background. |
//! | `sampler` | CPU and memory samples, from the nodes or from Prometheus |
//! | `reach`, `network` | Tracing a connection, and checking a network |
//! | `stacks` | The reads that plan, export or compare a stack |
//! | `registry` | The digests and tags of images, and their download to the nodes |
//! | `job` | Restarts, commands, copies, transfers and the files in a volume |
//! | `forward`, `plugins` | Port forwards, and the user's plugins |
//! | `access` | Logins to nodes, and shells in their containers |
//! | `https` | TLS and proxies for Prometheus, registries and notification targets |
//! | `terminal` | Signals and the standard streams |
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod access;
mod actor;
mod connection;
pub mod direct;
mod evidence;
pub mod forward;
mod handle;
pub mod https;
pub mod job;
pub mod lifecycle;
mod logs;
mod network;
pub mod observer;
mod plugins;
mod poller;
mod protocol;
mod reach;
mod registry;
mod sampler;
mod sessions;
mod stacks;
pub mod terminal;

pub use actor::SessionConfig;
pub use connection::configured::ConfiguredClusters;
pub use connection::{
    identify::{Identification, identify},
    leaderless::leaderless,
    load::{connect_and_probe, load_once},
    log_in::{LOGIN_TIMEOUT, try_logins},
    needs::{Needs, ServiceNeed},
    one_shot::{
        ManagerError, NoUsableManager, ProbeOnly, RespondsToLists, StateLoader, select_manager,
        select_managers,
    },
    probe::{ProbeError, describe_endpoint},
    selector::{Loader, Manager, Rating, Selected, SwarmScope},
};
pub use evidence::{
    Collected, Collector, investigate::add_route_evidence, own_requests::OwnRequests,
};
pub use handle::{ImageListing, LocalSources, RawKind, Session, StorageEvent};
pub use logs::{
    access::LogAccess,
    command::{LogEvent, LogLine, LogQuery, LogSelection, ReadLogsError, read_logs},
    errors::read_errors,
    follow::INITIAL_TAIL,
    search::{LogRoute, LogSearch, SearchUpdate, SearchedLog},
};
pub use network::{
    NetworkCheckError, ProbeResults, add_peer_lists, add_standalone_containers, check_networks,
    missing_lists, run_probes,
};
pub use plugins::{PluginOutcome, PluginProcess, PluginReport};
pub use poller::{
    budget::Budget,
    usage::{RequestStats, Usage},
};
pub use protocol::{
    Call, Command, ConnectionStatus, Delivery, Event, FollowedLog, Generation, LogSourceId,
    ManagerStatus, Reachability, Reply, Responder, SessionEvent, Token,
};
pub use reach::Tracer;
pub use registry::{
    download::{DOWNLOAD_TIMEOUT, DownloadError, DownloadEvent},
    tags::{TagSource, list_tags},
};
pub use sampler::SampleSources;
pub use sessions::Sessions;
pub use stacks::{
    StackRequest, content::read_content, drift::compare_with_deploys, export::read_stack,
    flags::DeployFlags,
};

/// Types that events carry, re-exported so that the UI doesn't need to import other modules.
pub use skep_action::{deploy_recorder::DeployOptions, execute::Outcome};
pub use skep_engine::{
    DecodeErrors, DecodedList, JournalKind, LogFrame, Output, TerminalSize,
    connect::{Transport, prompts::LoginRequest},
};
pub use skep_state::{DeployedFiles, Record};
