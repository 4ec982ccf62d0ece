//! Typed facts about what has happened in a service, a task or a node.
//! An observation is not a fault.

use std::{sync::Arc, time::Duration};

use crate::{
    TaskId, Timestamp,
    logs::{LogLevel, Quote},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    pub fact: Fact,
    /// `None` if only the present state is known.
    pub began_at: Option<Timestamp>,
    /// `None` while the fact holds. A single event ends when it begins.
    pub ended_at: Option<Timestamp>,
    pub line: Option<QuotedLine>,
}

/// A line and its position in a log. Like all log text, it must stay off the wall and
/// out of alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotedLine {
    pub text: Quote,
    pub task: TaskId,
    pub at: Timestamp,
}

/// All text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A kind of line that the log didn't have before. `peer` is a host that the line mentions.
    NewLine {
        level: LogLevel,
        count: u64,
        peer: Option<String>,
        has_returned: bool,
    },
    /// An error or a warning that keeps occurring, and that the log doesn't show to be new.
    RecurringLine {
        level: LogLevel,
        count: u64,
    },
    /// A steady kind of line is missing.
    StoppedLine {
        per_minute: u64,
    },
    StoppedRequests {
        per_minute: u64,
    },
    /// `count` of `total` requests get a status that was rare before.
    Status {
        status: u16,
        count: usize,
        total: usize,
        confined_to: Option<Confinement>,
    },
    /// The median durations of the earlier requests and of `count` slow ones.
    Slower {
        before: Duration,
        after: Duration,
        count: usize,
        total: usize,
        confined_to: Option<Confinement>,
    },
    /// The requests per minute have multiplied. Most of them have this path or this user agent.
    MoreRequests {
        before: u64,
        after: u64,
        path: Option<Quote>,
        user_agent: Option<Quote>,
    },
    /// One replica returns `status` for paths for which the others return `usual`.
    OddReplica {
        replica: Confinement,
        status: u16,
        usual: u16,
        count: usize,
        total: usize,
    },
    /// Connections wait for a task to accept them.
    AcceptQueue {
        task: TaskId,
        count: u64,
    },
    /// Connections have data that a task doesn't read.
    UnreadData {
        task: TaskId,
        count: u64,
    },
    /// The kernel of a server doesn't acknowledge what these connections send.
    Unacknowledged {
        server: Arc<str>,
        node: Option<String>,
        count: u64,
    },
    Created,
    /// A change to a spec or a node, or a removal, in the words of the timeline.
    Changed(String),
    Crashed {
        count: usize,
        exit_code: Option<i64>,
    },
    Restarted(TaskId),
    /// A bind-mounted file was written. The path is that on the node.
    FileWritten {
        path: String,
        node: String,
    },
}

/// What the affected requests have in common, and the other requests don't.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confinement {
    Task(TaskId),
    /// The address of a task, as a proxy logs it.
    Upstream(String),
    Node(String),
    /// Either the tasks of the current spec or the tasks of earlier specs.
    Version {
        is_current: bool,
    },
    Path(Quote),
}

/// A rise in the median duration of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slowdown {
    pub before: Duration,
    pub after: Duration,
}

impl Slowdown {
    /// Returns the slowdown if requests take over a second, and five times as long as before.
    pub fn new(before: Duration, after: Duration) -> Option<Self> {
        (after > Duration::from_secs(1) && after >= before.saturating_mul(5))
            .then_some(Self { before, after })
    }
}

impl std::fmt::Display for Slowdown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.1?} instead of {:.0?}", self.after, self.before)
    }
}

impl Observation {
    /// Returns the slowdown and its start, if most requests are still slow.
    pub fn slowdown(&self) -> Option<(Slowdown, Timestamp)> {
        let Fact::Slower { before, after, count, total, .. } = self.fact else { return None };
        Slowdown::new(before, after)
            .filter(|_| self.continues() && 2 * count >= total)
            .zip(self.began_at)
    }
    pub fn event(fact: Fact, at: Timestamp) -> Self {
        Self { fact, began_at: Some(at), ended_at: Some(at), line: None }
    }

    pub fn state(fact: Fact) -> Self {
        Self { fact, began_at: None, ended_at: None, line: None }
    }

    pub fn continues(&self) -> bool {
        self.ended_at.is_none()
    }

    /// Returns true for a new error that keeps occurring.
    pub fn is_recurring_error(&self) -> bool {
        matches!(self.fact, Fact::NewLine { level: LogLevel::Error, .. }) && self.continues()
    }

    /// Returns true for a crash, and for requests that failed.
    pub fn is_incident(&self) -> bool {
        match self.fact {
            Fact::Crashed { .. } | Fact::Status { status: 500.., .. } => true,
            // One client can cause any number of 4xx responses, but not for nearly all requests.
            Fact::Status { status: 400 | 403 | 404, count, total, .. } => {
                count >= 20 && count * 5 >= total * 4
            }
            _ => false,
        }
    }
}

impl Fact {
    pub fn is_about_requests(&self) -> bool {
        use Fact::{MoreRequests, OddReplica, Slower, Status};
        matches!(self, Status { .. } | Slower { .. } | OddReplica { .. } | MoreRequests { .. })
    }

    /// Returns true for something that was done to the object, as opposed to its behavior.
    pub fn is_change(&self) -> bool {
        matches!(self, Self::Created | Self::Changed(_) | Self::FileWritten { .. })
    }

    /// Returns the value in JSON output.
    pub fn id(&self) -> &'static str {
        match self {
            Self::NewLine { .. } => "new-line",
            Self::RecurringLine { .. } => "recurring-line",
            Self::MoreRequests { .. } => "more-requests",
            Self::StoppedLine { .. } => "stopped-line",
            Self::StoppedRequests { .. } => "stopped-requests",
            Self::Status { .. } => "status",
            Self::Slower { .. } => "slower",
            Self::OddReplica { .. } => "odd-replica",
            Self::AcceptQueue { .. } => "accept-queue",
            Self::UnreadData { .. } => "unread-data",
            Self::Unacknowledged { .. } => "unacknowledged",
            Self::Created => "created",
            Self::Changed(_) => "changed",
            Self::Crashed { .. } => "crashed",
            Self::Restarted(_) => "restarted",
            Self::FileWritten { .. } => "file-written",
        }
    }
}
