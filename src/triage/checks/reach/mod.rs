//! Traces a request step by step, to find where it fails.
//!
//! A trace starts from the store, and says which observation it needs next. The session makes the
//! observations, so that this module does no I/O.

mod query;
mod service;
mod url;

use skep_base::text::pluralize;
use skep_cluster::{
    Service, Store,
    evidence::FailingRequests,
    wiring::{Fault, FaultStage, ListenFault, SocketCheck, StandaloneProxy},
};

pub use self::{
    query::{QueryError, ReachQuery, TargetUrl},
    service::{ConnectionTest, ServiceTrace},
    url::{Destination, Exchange, UrlTrace},
};

/// The fault of a step that quotes the proxy's own error about the request's router.
pub const PROXY_ERROR: &str = "proxy-error";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Yes,
    No,
    NotFullyTested,
}

impl Verdict {
    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::Yes => "yes",
            Self::No => "no",
            Self::NotFullyTested => "not-fully-tested",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepKind {
    Redirect,
    /// The published port at which a request enters the Swarm.
    Entry,
    Proxy,
    Router,
    Network,
    Name,
    Tasks,
    Socket,
    Connection,
    Dependency,
    Certificate,
    Request,
}

impl StepKind {
    /// Returns the step's label, which is also its value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::Redirect => "redirect",
            Self::Entry => "entry",
            Self::Proxy => "proxy",
            Self::Router => "router",
            Self::Network => "network",
            Self::Name => "name",
            Self::Tasks => "tasks",
            Self::Socket => "socket",
            Self::Connection => "connection",
            Self::Dependency => "dependency",
            Self::Certificate => "certificate",
            Self::Request => "request",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepState {
    Ok,
    /// The request passes this step, but something about it is wrong.
    Warning,
    Failed,
    NotTested,
}

impl StepState {
    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Failed => "failed",
            Self::NotTested => "not-tested",
        }
    }

    pub fn symbol(self) -> &'static str {
        match self {
            Self::Ok => "✓",
            Self::Warning => "!",
            Self::Failed => "✗",
            Self::NotTested => "?",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub kind: StepKind,
    pub state: StepState,
    /// A clause without a final period.
    pub text: String,
    /// A sentence that says what to do. Empty if there is nothing to do.
    pub fix: String,
    /// The ID of the fault that the step found, if it is one that the wiring knows.
    pub fault: Option<&'static str>,
}

impl Step {
    fn new(kind: StepKind, state: StepState, text: impl Into<String>) -> Self {
        Self { kind, state, text: text.into(), fix: String::new(), fault: None }
    }

    fn failed(kind: StepKind, text: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { fix: fix.into(), ..Self::new(kind, StepState::Failed, text) }
    }

    fn from_fault(fault: &Fault) -> Self {
        let kind = match fault.stage() {
            FaultStage::Proxy => StepKind::Proxy,
            FaultStage::Router => StepKind::Router,
            FaultStage::Network => StepKind::Network,
            FaultStage::Name => StepKind::Name,
        };
        Self { fault: Some(fault.id()), ..Self::failed(kind, fault.cause(), fault.fix()) }
    }

    /// Checks that `service` has a task that can serve requests.
    fn tasks(kind: StepKind, service: &Service, store: &Store) -> Self {
        let name = &service.name;
        match store.tasks_of(&service.id).filter(|task| store.is_serving(task)).count() {
            0 if service.wants_tasks() => Self::failed(
                kind,
                format!("{name} has no running task"),
                "See its problems or its tasks.",
            ),
            0 => Self::failed(kind, format!("{name} is stopped"), "Start it or scale it up."),
            count => {
                let tasks = pluralize(count, "running task", "running tasks");
                Self::new(kind, StepState::Ok, format!("{name} has {tasks}"))
            }
        }
    }

    fn standalone_proxy(proxy: &StandaloneProxy, store: &Store) -> Self {
        if proxy.is_running() {
            Self::new(StepKind::Proxy, StepState::Ok, proxy.describe(store))
        } else {
            Self {
                fault: Some("proxy-stopped"),
                ..Self::failed(StepKind::Proxy, proxy.describe(store), proxy.fix(store))
            }
        }
    }

    /// Reports whether `service` listens on `port`, given the `fault` that its sockets show.
    fn socket(
        service: &Service,
        port: u32,
        check: &SocketCheck,
        fault: Option<ListenFault>,
    ) -> Self {
        let kind = StepKind::Socket;
        let name = &service.name;
        match (&check.listeners, fault) {
            (Err(reason), _) => Self::new(kind, StepState::NotTested, reason),
            (_, None) => Self::new(kind, StepState::Ok, format!("{name} listens on port {port}")),
            (_, Some(fault)) => {
                let is_early =
                    check.query.is_starting && matches!(fault, ListenFault::NotListening(_));
                let fix = if is_early { "Its task has only just started." } else { fault.fix() };
                Self {
                    fault: Some(fault.id()),
                    ..Self::failed(kind, format!("{name} {fault}"), fix)
                }
            }
        }
    }

    pub fn has_failed(&self) -> bool {
        self.state == StepState::Failed
    }
}

/// The answer to a [`ReachQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReachReport {
    pub verdict: Verdict,
    /// The steps in the order in which a request passes them.
    pub steps: Vec<Step>,
    /// The address of the site that was requested, if it is a known one.
    pub site: Option<String>,
}

impl ReachReport {
    /// Adds the failures in the site's access log. One successful request doesn't disprove them.
    pub fn add_logged_failures(&mut self, store: &Store) {
        let status = self.site.as_ref().and_then(|address| store.tracked_site(address));
        let failures = status.and_then(|status| status.outage()?.logged_failures);
        if let Some(FailingRequests { failed, total, status, .. }) = failures {
            let text = format!(
                "{failed} of {total} requests from users have failed, most often with {status}"
            );
            self.steps.push(Step::failed(StepKind::Request, text, "See Problems for the cause."));
            self.verdict = Verdict::No;
        }
    }

    /// Returns the step that the verdict rests on.
    pub fn decisive_step(&self) -> Option<&Step> {
        let last = |state| self.steps.iter().rfind(|step| step.state == state);
        match self.verdict {
            Verdict::Yes => self.steps.last(),
            Verdict::No => self.steps.iter().find(|step| step.has_failed()),
            Verdict::NotFullyTested => last(StepState::NotTested),
        }
    }

    /// Returns the verdict, with the broken step and its fix.
    pub fn headline(&self) -> String {
        let answer = match self.verdict {
            Verdict::Yes => "Yes",
            Verdict::No => "No",
            Verdict::NotFullyTested => "Not fully tested",
        };
        let Some(step) = self.decisive_step() else { return format!("{answer}.") };
        let warning = self.steps.iter().find(|step| step.state == StepState::Warning);
        match warning.filter(|_| self.verdict == Verdict::Yes) {
            Some(warning) => format!("{answer}, but {}. {}", warning.text, warning.fix),
            None => format!("{answer}: {}. {}", step.text, step.fix),
        }
        .trim_end()
        .to_owned()
    }
}
