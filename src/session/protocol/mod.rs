//! Messages between a front end and a session: subscriptions with their updates, and writes with
//! their outcomes. A read needs no message of its own, because it is a [`Call`].

mod call;
pub(crate) mod outbox;
mod reply;

use std::{sync::Arc, time::Duration};

use skep_action::{
    execute::Outcome,
    follow::ResolvedOutcome,
    plan::{
        Approved, ApprovedForward, ApprovedStack, ApprovedSwarmChange, Document, Plan, ReadBack,
        SwarmReport, Target,
        cleanup::{ApprovedCleanup, RemovalReport},
        task::ApprovedTaskPlan,
    },
};
use skep_cluster::{
    Container, ContainerId, Delta, Drift, EngineEvent, Entry, Leaderless, NodeId, Period,
    ProblemOnset, ServiceId, StackRemains, TaskId, TaskScope, Timestamp,
    evidence::LogActivity,
    grant::ClusterNo,
    logs::SourceError,
    usage::{PastSamples, SampleBatch, SampleTarget},
    volumes::Stay,
};
use skep_engine::{DecodedList, JournalKind, LogFrame, connect::Transport};
use skep_state::{DeployedFiles, Record};
use skep_triage::{SuppressedProblem, evidence::Batch, facts::errors::WatchedService};

pub use self::{
    call::Call,
    reply::{Delivery, Reply, Responder},
};
use crate::{
    Collected,
    access::{AccessOffer, NodeAccessError, NodeAccessStatus},
    forward::ForwardEvent,
    job::{Job, JobEvent},
    logs::search::{LogSearch, SearchUpdate},
    poller::usage::Usage,
};

/// The sequence number of a connection. Messages from older connections are discarded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(pub u64);

/// Identifies a log view, a search, a forward or a job in the events that it causes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Token(pub u64);

/// Identifies the task, container or host that produces a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum LogSourceId {
    /// A task, whose log is read through the manager.
    Task(TaskId),
    /// A container, whose log is read directly from the engine on its node.
    Container(NodeId, ContainerId),
    /// A node's own log, which is read from the journal of its host.
    Journal(NodeId, JournalKind),
}

impl LogSourceId {
    /// Returns the task ID if the log belongs to a task.
    pub fn task(&self) -> Option<&TaskId> {
        match self {
            Self::Task(id) => Some(id),
            Self::Container(..) | Self::Journal(..) => None,
        }
    }

    /// Returns the short ID, as the Docker CLI prints it.
    pub fn short(&self) -> &str {
        match self {
            Self::Task(id) => id.short(),
            Self::Container(_, id) => id.short(),
            Self::Journal(id, _) => id.short(),
        }
    }
}

impl From<TaskId> for LogSourceId {
    fn from(id: TaskId) -> Self {
        Self::Task(id)
    }
}

/// A log to follow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FollowedLog {
    /// The task or container that produces the log.
    pub source: LogSourceId,
    /// Whether the task or container may still produce output.
    pub alive: bool,
}

/// A command from the UI to a session.
#[derive(Debug)]
pub enum Command {
    /// Calls a method of [`Session`](crate::Session).
    Call(Call),
    /// Keeps the tasks of these services up to date, because they are visible or being tracked.
    PollServices(Vec<ServiceId>),
    /// Reads the nodes, the specs and these tasks again, ahead of the regular polling. The updates
    /// precede the reply.
    Refresh(TaskScope, Responder<Result<(), String>>),
    /// Rotates a join token or unlocks a manager.
    ChangeSwarm(Box<ApprovedSwarmChange>),
    /// Reads these objects back because the outcome of a write to them is unknown.
    ReadBack(Vec<Target>),
    /// Reads the object that the next write of a drain or a rebalance changes.
    ReadForMaintenance(Target),
    /// Records the actual outcome of a write whose outcome was unknown.
    RecordOutcome(Box<ResolvedOutcome>),
    /// Applies a plan.
    Apply(Approved<Plan>),
    /// Applies a stack deploy.
    Deploy(Box<ApprovedStack>),
    /// Applies a cleanup plan, and reports each removal. Dropping the reply doesn't stop it.
    CleanUp(Box<ApprovedCleanup>, Responder<RemovalReport>),
    /// Reads what is left of the stack with this name after its removal.
    StackRemains(String),
    /// Reloads the files that each stack was last deployed from, in case another process deployed.
    DeployedFiles,
    /// Starts a port forward.
    Forward(Token, Box<ApprovedForward>),
    /// Stops a port forward and closes its connections.
    StopForward(Token),
    /// Runs a job in the background. The receiver signals that the user has canceled the job.
    /// Without a receiver, the job is only prepared, because its output needs the terminal.
    Job(Token, Box<ApprovedTaskPlan>, Option<tokio::sync::watch::Receiver<bool>>),
    /// Replaces the set of followed logs. The token identifies the log view.
    Logs(Token, Vec<FollowedLog>),
    /// Like [`Self::Logs`], for the preview. Its streams have a short tail and a limited bandwidth.
    PreviewLogs(Token, Vec<FollowedLog>),
    /// Loads older log lines, given each log's oldest loaded timestamp and its loaded line count.
    OlderLogs(Token, Vec<(LogSourceId, Timestamp, usize)>),
    /// Replaces the set of log searches. A search whose token is already known is
    /// not started again.
    SearchLogs(Vec<(Token, LogSearch)>),
    /// Collects evidence for the rules within a time limit.
    /// Each request gets an [`Event::Evidence`].
    Collect(Batch),
    /// Replaces the logs that are followed in the background, most important first. Their new
    /// lines cause an [`Event::LogActivity`].
    WatchLogs(Vec<WatchedService>),
    /// Closes the streams of [`Self::WatchLogs`] if true, and lets them continue if false.
    PauseWatchedLogs(bool),
    /// Adds to the history on disk.
    Store(Record),
    /// Replaces the set of nodes whose engines stay connected and whose metrics are refreshed.
    PollNodes(Vec<NodeId>),
    /// Sets whether those nodes have meters on screen, which are refreshed every few seconds.
    ShowMeters(bool),
    /// Reads a node's host metrics once, connecting if necessary. The result is an [`Event::Node`].
    PollNode(NodeId),
    /// Polls the containers of this node until further notice. `None` stops polling.
    Containers(Option<NodeId>),
    /// Replaces the tasks whose usage is sampled, most important first.
    Sample(Vec<SampleTarget>),
    /// Sets whether the cluster is off screen, where a failed task doesn't speed up polling.
    Background(bool),
    /// Signals that the user is active.
    UserActive,
    /// Requests a report of the load that watching causes.
    Usage,
    /// Like [`Self::Retry`], but also prompts for failed logins. Only the user may cause this.
    Reconnect,
    /// Connects to a node, with prompts if necessary. Only the user may cause this.
    LogIn(NodeId),
    /// Reconnects immediately instead of waiting for the backoff.
    Retry,
}

/// The state of the connection to a cluster.
#[derive(Clone, Debug)]
pub enum ConnectionStatus {
    /// A first connection attempt or a retry is in progress.
    Connecting { endpoint: String },
    /// The connection is established.
    Live {
        endpoint: String,
        /// The manager's clock minus the local clock, in nanoseconds.
        skew: i64,
        /// Round-trip time of a small request.
        round_trip: Duration,
    },
    /// The connection was lost and will be retried after `retry_in`.
    Lost {
        /// The endpoint that was tried last.
        endpoint: String,
        reason: String,
        /// Time until the next attempt.
        retry_in: Duration,
        /// Set if managers respond but the Swarm has no leader.
        leaderless: Option<Box<Leaderless>>,
    },
}

/// A message to the UI from any session.
#[derive(Debug)]
pub enum SessionEvent {
    /// An event from one cluster's session.
    Cluster(ClusterNo, Event),
    /// Some of the given endpoints belong to a different Swarm, which is now a separate cluster.
    Opened {
        /// The new cluster.
        cluster_no: ClusterNo,
        endpoint: String,
    },
    /// The result of probing an endpoint that has not been opened yet.
    Probed {
        /// The number that the cluster would have once opened.
        cluster_no: ClusterNo,
        /// A description of the engine, or the reason that it is unusable.
        result: Result<String, String>,
    },
    /// Two clusters turned out to be the same Swarm and were merged.
    Merged {
        /// The cluster that no longer exists.
        from: ClusterNo,
        /// The cluster that remains.
        into: ClusterNo,
        /// Whether the removed cluster was read-only, which makes the remaining one read-only too.
        read_only: bool,
    },
    /// The cluster is the Swarm that the config file protects under the name `name`.
    Protected { cluster_no: ClusterNo, name: String, read_only: bool, production: bool },
}

/// The reachability of a manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// The manager has not been contacted yet.
    Untried,
    /// The manager is being used to watch the cluster.
    InUse {
        /// Round-trip time of a small request.
        round_trip: Duration,
    },
    /// The manager is ready to take over.
    Ready {
        /// Round-trip time of a small request.
        round_trip: Duration,
    },
    /// The manager is currently unusable.
    Unreachable { reason: String },
    /// The manager has restarted and needs the Swarm's unlock key.
    Locked { reason: String },
    /// The endpoint responds, but its node is a worker.
    Worker {
        /// The error message, which lists the managers that the worker knows.
        reason: String,
    },
}

/// A configured manager as shown in the UI.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagerStatus {
    pub endpoint: String,
    pub transport: Transport,
    /// The manager's node, known once the manager has responded.
    pub node: Option<Arc<str>>,
    pub reachability: Reachability,
}

/// An event from a session to the UI.
#[derive(Debug)]
pub enum Event {
    /// A result for a [`Reply`].
    Reply(Delivery),
    /// The connection state changed.
    Connection(Generation, ConnectionStatus),
    /// The state of the managers changed.
    Managers(Vec<ManagerStatus>),
    /// An update from the Swarm. An empty list confirms that nothing changed.
    Update(Generation, Vec<Delta>, Timestamp),
    /// The stored timeline and muted problems of this Swarm.
    History(Vec<Entry>, Vec<SuppressedProblem>),
    /// The stored start times of problems.
    Onsets(Vec<ProblemOnset>),
    /// The stored stays of the services with local volumes.
    Stays(Vec<Stay>),
    /// The stored periods in which skep was watching.
    Coverage(Vec<Period>),
    /// The events that the engine has stored from before this session.
    PastEvents(Vec<EngineEvent>),
    /// The access status and host metrics of a node.
    Node(NodeId, Box<NodeAccessStatus>),
    /// An action needs nodes that only the route through the Swarm can reach.
    AccessOffer(AccessOffer),
    /// The containers of a node, or the reason that they cannot be listed.
    Containers(NodeId, Box<Result<DecodedList<Container>, NodeAccessError>>),
    /// Usage samples from one source, or the reason that it has none.
    Samples(SampleBatch),
    /// The last hour of tasks that have just been sampled.
    PastSamples(Vec<PastSamples>),
    /// The requested report of the load that watching causes.
    Usage(Box<Usage>),
    /// The result of [`Command::ChangeSwarm`].
    SwarmChanged(Box<SwarmReport>),
    /// The response to [`Command::StackRemains`], with the name of the stack.
    StackRemains(String, Result<StackRemains, String>),
    /// The stored list of files that each stack was last deployed from.
    DeployedFiles(Vec<DeployedFiles>),
    /// The stacks that have drifted from their last deploy.
    Drifts(Vec<Drift>),
    /// The objects that were read back after a write.
    ReadBack(Vec<(Target, ReadBack)>),
    /// The response to [`Command::ReadForMaintenance`], unless the object can't be read.
    MaintenanceDocument(Option<Box<Document>>),
    /// A message from a port forward.
    Forward(Token, ForwardEvent),
    /// A job that starts once it has the terminal.
    JobReady(Box<Job>),
    Job(Token, JobEvent),
    /// Messages about shells that an earlier skep process left behind and that may
    /// still be running.
    OrphanedShells(Vec<String>),
    /// Messages about the writes that were pending when an earlier skep process exited.
    InterruptedWrites(Vec<String>),
    /// A write could not be recorded in the audit file, for the given reason.
    AuditFailed(Target, String),
    /// State could not be saved to disk. The message says what was lost and why.
    SaveFailed(String),
    /// The outcome of a write.
    Outcome(Target, Box<Outcome>),
    /// New lines of a log.
    Lines(Token, LogSourceId, Vec<LogFrame>),
    /// Older lines of a log, up to the size of one batch.
    OlderLines(Token, LogSourceId, Vec<LogFrame>),
    /// An update on the search of one log.
    LogSearch(Token, LogSourceId, SearchUpdate),
    /// One of the responses to [`Command::Collect`].
    Evidence(Box<Collected>),
    /// What has arrived in the logs of [`Command::WatchLogs`].
    LogActivity(Vec<LogActivity>),
    /// The time that the budget needs to cover the logs that were just searched for evidence.
    EvidenceCost(Duration),
    /// The log of a stopped task or container was read to the end.
    LogEnd(Token, LogSourceId),
    /// The lines between these two times are missing. The engine no longer has them, or a preview
    /// has skipped them.
    LogGap(Token, LogSourceId, Timestamp, Timestamp),
    /// One of a preview's logs has exceeded its bandwidth, and is not read for this long.
    LogPause(Token, Duration),
    /// The reason that a log cannot be read, or `None` once it is readable again.
    LogError(Token, LogSourceId, Option<SourceError>),
}
