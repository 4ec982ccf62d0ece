//! Fault injection, for testing clients against a failing engine.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// The faults to simulate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Delay added to every response.
    pub delay: Duration,
    /// List responses are cut off halfway.
    pub cut: bool,
    /// List responses are not JSON.
    pub garbage: bool,
    /// List requests fail with status 500.
    pub error: bool,
    /// The Swarm has lost its leader.
    pub no_leader: bool,
    /// This node is a worker.
    pub worker: bool,
    /// The Swarm is locked.
    pub locked: bool,
    /// The engine is not part of a Swarm.
    pub no_swarm: bool,
    /// The Swarm's certificates have expired.
    pub expired: bool,
    /// The engine supports only API versions that are too old for skep.
    pub old: bool,
    /// The engine supports only API versions that are too new for skep.
    pub new: bool,
    /// No event is ever sent.
    pub skip_events: bool,
    /// Every update is rejected with a version conflict.
    pub conflict: bool,
    /// Every `/info` response has a different cluster ID.
    pub wrong_cluster: bool,
    /// List requests never get a response.
    pub silent: bool,
    /// Requests that get no response, as pairs of a first path segment and a time
    /// range since `started`.
    pub silent_on: Vec<(String, Range<Duration>)>,
    /// When the embedded Swarm started.
    pub started: Option<Instant>,
    /// The task list arrives at one byte per second.
    pub trickle: bool,
    /// A followed log stalls after a few seconds, although its task keeps writing (moby#41733).
    pub stall_logs: bool,
    /// Log streams stay open even without `follow`.
    pub endless_logs: bool,
    /// A node whose task logs open but never produce output, as if it were hung or disconnected.
    pub silent_logs: Option<String>,
    /// A node whose log files were truncated. A tail never ends, and no new line is followed.
    pub truncated_logs: Option<String>,
    /// A node whose task logs end with an engine error.
    pub broken_logs: Option<String>,
    /// List responses never end.
    pub endless: bool,
    /// Strings in responses contain terminal escape sequences and other control characters.
    pub hostile: bool,
    /// Requests that a simulated proxy rejects, in the same format as `silent_on`. The special
    /// segment `post` matches every method except GET.
    pub deny: Vec<(String, Range<Duration>)>,
    /// Time after which a simulated proxy closes the event stream.
    pub cut_events: Option<Duration>,
}

/// An invalid `--fault` value.
#[derive(Debug, thiserror::Error)]
pub enum FaultError {
    #[error("unknown fault '{0}'")]
    Unknown(String),
    #[error("fault {fault}={value}: expected a number of milliseconds")]
    InvalidTime { fault: String, value: String },
}

impl Faults {
    /// Parses a list of faults, each written as `NAME` or `NAME=VALUE`.
    ///
    /// # Errors
    /// Fails if a fault is unknown or its value is invalid.
    pub fn parse(list: &[String]) -> Result<Self, FaultError> {
        let mut faults = Self { started: Some(Instant::now()), ..Self::default() };
        for text in list {
            match text.split_once('=').map_or((text.as_str(), None), |(n, v)| (n, Some(v))) {
                ("delay", Some(ms)) => faults.delay = parse_millis("delay", ms)?,
                ("deny", Some(segment)) => faults.deny.push(parse_timed_fault("deny", segment)?),
                ("silent", Some(segment)) => {
                    faults.silent_on.push(parse_timed_fault("silent", segment)?)
                }
                ("trickle", None) => faults.trickle = true,
                ("cut-events", Some(ms)) => {
                    faults.cut_events = Some(parse_millis("cut-events", ms)?)
                }
                ("truncated-logs", Some(node)) => faults.truncated_logs = Some(node.to_owned()),
                ("silent-logs", Some(node)) => faults.silent_logs = Some(node.to_owned()),
                ("broken-logs", Some(node)) => faults.broken_logs = Some(node.to_owned()),
                ("cut", None) => faults.cut = true,
                ("garbage", None) => faults.garbage = true,
                ("error", None) => faults.error = true,
                ("no-leader", None) => faults.no_leader = true,
                ("worker", None) => faults.worker = true,
                ("locked", None) => faults.locked = true,
                ("no-swarm", None) => faults.no_swarm = true,
                ("expired", None) => faults.expired = true,
                ("old", None) => faults.old = true,
                ("new", None) => faults.new = true,
                ("skip-events", None) => faults.skip_events = true,
                ("conflict", None) => faults.conflict = true,
                ("wrong-cluster", None) => faults.wrong_cluster = true,
                ("silent", None) => faults.silent = true,
                ("stall-logs", None) => faults.stall_logs = true,
                ("endless-logs", None) => faults.endless_logs = true,
                ("endless", None) => faults.endless = true,
                ("hostile", None) => faults.hostile = true,
                _ => return Err(FaultError::Unknown(text.clone())),
            }
        }
        Ok(faults)
    }

    /// Returns true if requests with this first path segment should currently hang.
    pub fn is_silent_on(&self, segment: &str) -> bool {
        self.is_active(&self.silent_on, segment)
    }

    /// Returns true if requests with this first path segment should currently be rejected.
    pub fn denies(&self, segment: &str) -> bool {
        self.is_active(&self.deny, segment)
    }

    fn is_active(&self, rules: &[(String, Range<Duration>)], segment: &str) -> bool {
        let elapsed = self.started.map(|at| at.elapsed()).unwrap_or_default();
        rules.iter().any(|(faulty, when)| faulty == segment && when.contains(&elapsed))
    }
}

/// Parses `PART`, `PART@FROM` or `PART@FROM-UNTIL`, with times in milliseconds since startup.
fn parse_timed_fault(fault: &str, text: &str) -> Result<(String, Range<Duration>), FaultError> {
    let (segment, when) = text.split_once('@').unwrap_or((text, "0"));
    let (from, until) = match when.split_once('-') {
        Some((from, until)) => (from, parse_millis(fault, until)?),
        None => (when, Duration::MAX),
    };
    Ok((segment.to_lowercase(), parse_millis(fault, from)?..until))
}

fn parse_millis(fault: &str, ms: &str) -> Result<Duration, FaultError> {
    let ms = ms
        .parse()
        .map_err(|_| FaultError::InvalidTime { fault: fault.into(), value: ms.into() })?;
    Ok(Duration::from_millis(ms))
}
