//! Runs one actor per cluster. The actor watches the Swarm, feeds the model, reconnects and applies
//! plans.
//!
//! The actor owns the connection but no UI state. It sends what it receives as [`Event`]s, each
//! tagged with the generation of the connection that it came from.

mod actor;
mod clock;
mod drift;
mod greeting;
mod jobs;
mod link;
mod logs;
mod nodes;
mod operations;
mod outbox;
mod protocol;
mod registrar;
mod sessions;
mod shell;
mod stacks;
mod watch;

pub use actor::SessionConfig;
pub use greeting::greeting;
pub use link::leaderless::leaderless;
pub use logs::ends::read_log_ends;
pub use logs::{LogLine, LogQuery, LogSaid, read_logs};
pub use nodes::{NoReach, NodeEngines, NodeReach, NodeSeen};
pub use protocol::{
    Command, Event, FollowedLog, Generation, Link, LogWriterId, ManagerLine, RawKind, Reach,
    SessionEvent, Token,
};
pub use sessions::Sessions;
pub use shell::{
    OpenShells, ShellEnd, ShellFact, ShellFault, ShellInput, ShellLink, ShellMeans, ShellNews,
    ShellOutput, ShellStarter,
};
pub use stacks::{StackRequest, with_sent_credentials};
pub use watch::budget::Budget;
pub use watch::usage::{Spent, Usage};

/// One-off snapshots of a Swarm, for non-interactive commands.
pub use watch::lists::{greet, load, load_once};

/// Types that events carry, re-exported so that the UI doesn't need to import other modules.
pub use crate::{
    action::execute::Outcome,
    connect::Way,
    engine::{Gaps, Listed, LogFrame, Output, TerminalSize},
    keep::DeployedFiles,
    recorder::Deploy,
};
