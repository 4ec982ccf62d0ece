//! The responses to skep's requests to sites.

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use crate::{
    DataKind, Node, NodeState, Port, PublishMode, Service, ServiceId, Store, Task, Timestamp,
    logs::Quote, wiring::Site,
};

/// How long a proxy may keep sending requests to a task that has been replaced. Traefik reads the
/// tasks every 15 seconds.
const SETTLE_TIME: Duration = Duration::from_secs(30);

/// What skep keeps of a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// The target of a redirect.
    pub location: Option<String>,
    /// The length that the headers state, or else the number of bytes that were read. It is unknown
    /// if the body didn't start in time.
    pub content_length: Option<u64>,
    /// The time until the body started, or until skep stopped waiting for the body.
    pub duration: Duration,
    /// True if the body had not started when skep stopped waiting.
    pub is_body_late: bool,
    /// The title of an error page. Like a log line, it must stay off the wall, alerts and metrics.
    pub title: Option<Quote>,
    /// When the server's certificate expires, if the certificate is for the requested host.
    pub certificate_expires_at: Option<Timestamp>,
    /// The length of that certificate's whole period of validity.
    pub certificate_lifetime: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestError {
    /// skep could not send the request, for a reason that is unrelated to the site.
    NotSent(String),
    Refused,
    /// The connection was accepted, but no response arrived in time.
    TimedOut,
    /// The server closed the connection or doesn't speak the protocol.
    Protocol(String),
}

pub type RequestResult = Result<Response, RequestError>;

/// Returns true for a server error, and for a request that got no response in time.
pub fn is_failure(result: &RequestResult) -> bool {
    matches!(result, Ok(Response { status: 500.., .. }) | Err(RequestError::TimedOut))
}

fn is_declined(result: &RequestResult) -> bool {
    matches!(result, Ok(Response { status: 400..500, .. }) | Err(RequestError::Protocol(_)))
}

/// The latest result for one site. A failure has been confirmed by a second request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteCheck {
    pub result: RequestResult,
    pub at: Timestamp,
    /// True if the failure is of the kind that a replacement of tasks causes for a moment.
    pub is_transient: bool,
    /// True if tasks or labels had just changed, so that the proxy may not have known
    /// the route yet.
    pub is_settling: bool,
    /// When a request has last succeeded.
    pub worked_at: Option<Timestamp>,
    /// The time of the first in an unbroken series of failed requests.
    pub failing_since: Option<Timestamp>,
    /// True if every request so far got a 4xx status or no valid response.
    pub is_always_declined: bool,
    /// The path of a URL that the user has asked about, if only that request has failed. It may
    /// contain a token, so it is never shown.
    pub failed_path: Option<String>,
    /// A fingerprint of the tasks that were running behind the site at the time of the request.
    pub tasks: u64,
}

impl SiteCheck {
    /// Returns a result that has no earlier ones.
    pub fn new(result: RequestResult, at: Timestamp) -> Self {
        let is_always_declined = is_declined(&result);
        Self {
            result,
            at,
            is_transient: false,
            is_settling: false,
            worked_at: None,
            failing_since: None,
            is_always_declined,
            failed_path: None,
            tasks: 0,
        }
    }

    pub fn certificate_expires_at(&self) -> Option<Timestamp> {
        self.result.as_ref().ok()?.certificate_expires_at
    }

    pub fn has_expired_certificate(&self) -> bool {
        self.certificate_expires_at().is_some_and(|expiry| expiry < self.at)
    }

    /// Returns true if the site denied or rate-limited the request. Further requests could get the
    /// sender banned.
    pub fn was_rejected(&self) -> bool {
        matches!(self.result, Ok(Response { status: 401 | 403 | 429, .. }))
    }

    /// Returns true if the result shows that the site fails for its users.
    pub fn shows_failure(&self, site: &Site) -> bool {
        // A proxy such as HAProxy responds with 503 to a request for a host that it doesn't know.
        let is_unproven = site.is_assumed || site.may_be_foreign && self.worked_at.is_none();
        let may_be_unknown_host =
            is_unproven && matches!(self.result, Ok(Response { status: 503, .. }));
        // A refusal may come from a firewall, but not if the proxy has been stopped.
        let has_no_proxy =
            site.stopped_proxy().is_some() && self.result == Err(RequestError::Refused);
        has_no_proxy || is_failure(&self.result) && !self.is_transient && !may_be_unknown_host
    }
}

/// Formats the result as the text that follows the site's address.
impl fmt::Display for SiteCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.result {
            Ok(Response { status, is_body_late: true, .. }) => {
                write!(f, "returns {status}, but its body is late")
            }
            Ok(response) => write!(f, "returns {}", response.status),
            Err(RequestError::TimedOut) => f.write_str("does not respond"),
            Err(RequestError::Refused) => f.write_str("refuses skep's connection"),
            Err(RequestError::Protocol(reason)) => write!(f, "sends no valid response ({reason})"),
            Err(RequestError::NotSent(reason)) => write!(f, "was not requested ({reason})"),
        }?;
        if self.failed_path.is_some() {
            f.write_str(" for the URL in question")?;
        }
        if self.has_expired_certificate() {
            f.write_str(" with an expired certificate")?;
        }
        f.write_str(if self.is_transient { " while its tasks are changing" } else { "" })
    }
}

impl Store {
    /// Returns the latest result for `site`, however old it is.
    pub fn site_check(&self, site: &Site) -> Option<&SiteCheck> {
        self.site_checks.get(&site.address)
    }

    /// Returns true if a task of the site or of its proxy has started or stopped since `check`.
    pub fn have_tasks_changed(&self, site: &Site, check: &SiteCheck) -> bool {
        check.tasks != self.running_tasks_fingerprint(site)
    }

    /// Returns the service behind `site` whose last task has stopped since skep's latest request.
    /// That response is outdated, and there may be no node left that accepts a new request.
    pub fn stopped_since_check<'s>(&self, site: &'s Site) -> Option<&'s ServiceId> {
        let check = self.site_check(site)?;
        let has_no_task = |id: &&ServiceId| {
            self.service(id).is_some() && self.tasks_known() && self.tally(id).running == 0
        };
        let stopped = services_behind(site).find(has_no_task)?;
        self.have_tasks_changed(site, check).then_some(stopped)
    }

    fn running_tasks_fingerprint(&self, site: &Site) -> u64 {
        let tasks = services_behind(site).flat_map(|id| self.tasks_of(id));
        let hashes = tasks.filter(|task| self.is_running(task)).map(|task| {
            let mut hasher = DefaultHasher::new();
            task.id.hash(&mut hasher);
            hasher.finish()
        });
        // A sum doesn't depend on the order of the tasks.
        hashes.fold(0, u64::wrapping_add)
    }

    /// Returns the text that follows the address of an untested site.
    pub fn untested_reason(&self, site: &Site) -> String {
        let Some(check) = self.site_check(site) else {
            return match &site.entry {
                None if site.is_log_only => "has logged no recent request",
                None => "has no known published port",
                Some(entry) if self.entry_node(&entry.front, &entry.port).is_none() => {
                    "has no node that serves its port"
                }
                Some(_) => "was not requested",
            }
            .to_owned();
        };
        match check.result {
            Ok(Response { status: ..400, .. }) if site.may_be_default_page => {
                format!("{check}, which may be the proxy's default page")
            }
            Ok(Response { status: 300..400, .. }) => {
                format!("{check}, which the proxy may have sent itself")
            }
            Ok(Response { status: 400..500, .. }) if site.path == "/" => format!("{check} for /"),
            _ => check.to_string(),
        }
    }

    /// Returns the node on which `front` accepts connections to `port`, preferably the manager.
    pub fn entry_node(&self, front: &ServiceId, port: &Port) -> Option<&Node> {
        if let Some(container) = self.standalone_proxy(front) {
            return self.node(&container.node);
        }
        let nodes: Vec<&Node> = match port.mode {
            // Another proxy may have taken over the port of one that is scaled to 0.
            PublishMode::Host if self.service(front).is_some_and(Service::wants_tasks) => {
                let tasks = self.tasks_of(front).filter(|task| self.is_serving(task));
                tasks.filter_map(|task| self.node(task.node.as_ref()?)).collect()
            }
            _ => self.nodes().filter(|node| node.state == NodeState::Ready).collect(),
        };
        nodes.into_iter().min_by_key(|n| (n.id.as_str() != &*self.info().manager_id, &n.hostname))
    }

    pub(crate) fn record_site(
        &mut self,
        address: String,
        mut result: RequestResult,
        failed_path: Option<String>,
        at: Timestamp,
    ) {
        let Some(site) = self.wiring().site(&address).cloned() else { return };
        if let (Ok(response), Some(service)) = (&mut result, self.service(&site.service)) {
            crate::SpecSecrets::of(service).hide_in(response.title.iter_mut());
        }
        let was_failing = self.site_failure(&site).is_some();
        let is_settling = !was_failing && self.is_settling(&site, at);
        let is_gateway_error =
            matches!(result, Ok(Response { status: 502..=504, .. }) | Err(RequestError::TimedOut));
        let is_transient = is_gateway_error && is_settling;
        let last = self.site_check(&site);
        let works = matches!(result, Ok(Response { status: ..400, .. }));
        let worked_at = if works { Some(at) } else { last.and_then(|last| last.worked_at) };
        // A success of the usual path does not date the failure of another.
        let worked_at = worked_at.filter(|_| failed_path.is_none());
        let failing_since =
            is_failure(&result).then(|| last.and_then(|last| last.failing_since).unwrap_or(at));
        let is_always_declined =
            is_declined(&result) && last.is_none_or(|last| last.is_always_declined);
        let check = SiteCheck {
            result,
            at,
            is_transient,
            is_settling,
            worked_at,
            failing_since,
            is_always_declined,
            failed_path,
            tasks: self.running_tasks_fingerprint(&site),
        };
        let has_certificate =
            last.into_iter().chain([&check]).any(|check| check.certificate_expires_at().is_some());
        self.dirty.swarm |= was_failing
            || has_certificate
            || check.shows_failure(&site)
            || check.result.as_ref().is_ok_and(Response::may_be_unrouted)
            || self.failing_requests(&site.service).is_some();
        self.bump_revision(DataKind::Swarm);
        let mut checks = std::mem::take(&mut self.site_checks);
        if checks.len() >= self.wiring().sites().len() && !checks.contains_key(&address) {
            checks.retain(|address, _| self.wiring().site(address).is_some());
        }
        checks.insert(address, check);
        self.site_checks = checks;
    }

    /// Returns true if the site's service or its proxy has changed so recently that the proxy may
    /// not know yet.
    pub fn is_settling(&self, site: &Site, now: Timestamp) -> bool {
        let is_recent = |at: Option<Timestamp>| at.is_some_and(|at| at.age(now) < SETTLE_TIME);
        let is_changing = |task: &Task| {
            if self.is_running(task) {
                is_recent(task.since) || !task.is_wanted()
            } else {
                is_recent(task.since) && !task.failed()
            }
        };
        services_behind(site).filter_map(|id| self.service(id)).any(|service| {
            is_recent(self.spec_changed_at(service)) || self.tasks_of(&service.id).any(is_changing)
        })
    }
}

/// Returns the service that accepts the connections to `site`, and the one that
/// serves its requests.
fn services_behind(site: &Site) -> impl Iterator<Item = &ServiceId> {
    let front = site.entry.as_ref().map(|entry| &entry.front);
    front.into_iter().chain([&site.service])
}

impl Store {
    /// Returns true if a log that was searched has the requests of the site's users.
    pub fn has_logged_traffic(&self, site: &Site) -> bool {
        self.recent_errors(&site.service).is_some_and(|log| log.served_at.is_some())
            || self.wiring().route_of(site).is_some_and(|route| {
                self.forwarded_requests(route).any(|requests| requests.is_sustained)
            })
    }

    /// Returns true if neither skep's request nor an access log shows whether `site` works. Many
    /// APIs return 404 at `/` and log no requests.
    pub fn is_unobserved(&self, site: &Site) -> bool {
        !self.has_logged_traffic(site)
            && self
                .site_check(site)
                .is_some_and(|check| matches!(check.result, Ok(Response { status: 400..500, .. })))
    }
}
