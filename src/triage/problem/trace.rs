//! The result of following a symptom to its cause.

use std::sync::Arc;

use skep_cluster::{ServiceId, Subject, logs::StatedError};

use super::{Problem, RuleId};

/// The path from a symptom to the service at which the trace ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// The problem from which the trace has started.
    pub symptom: Arc<Problem>,
    /// The services in the order of the requests. A cause that has its own problem is not included.
    pub hops: Vec<Hop>,
    pub end: TraceEnd,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceEnd {
    /// The last hop is the cause.
    Cause,
    /// The last hop uses this service, which has a problem of its own.
    Problem(ServiceId),
    /// No link leads to a cause. The last hop is the deepest service that fails.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    pub service: ServiceId,
    pub name: Arc<str>,
    /// The text after the service's name, such as `connects to shop_api:8080`.
    pub text: String,
    pub logged_error: Option<Arc<StatedError>>,
    /// True if the service is down, hung or out of resources.
    pub is_impaired: bool,
}

/// Something that happened in a service at the onset, but that no evidence links to the symptom.
pub type Lead = Hop;

/// A cause that is not a service: a network, an outside host, or a service that was removed. Its
/// text may quote a host from a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutsideCause {
    /// The object that actions apply to.
    pub subject: Subject,
    pub name: String,
    /// The clause that follows "because".
    pub clause: String,
    /// The text after the name.
    pub text: String,
}

/// How much is known about the cause of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Certainty {
    Unknown,
    Lead,
    Cause,
}

impl Problem {
    pub fn certainty(&self) -> Certainty {
        let has_cause = match &self.trace {
            Some(trace) => trace.end != TraceEnd::Unknown,
            None if self.is_about_requests() => self.wording.reason.is_some(),
            None if self.rule == RuleId::ErrorsNew => {
                self.preceding_change.is_some() || self.outside_cause.is_some()
            }
            None => true,
        };
        match (self.leads.is_empty(), has_cause) {
            (false, _) => Certainty::Lead,
            (true, true) => Certainty::Cause,
            (true, false) => Certainty::Unknown,
        }
    }
}
