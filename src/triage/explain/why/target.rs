//! Finds the object that the user asks about, and the services and problems that concern it.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use skep_cluster::{Availability, NodeId, ServiceId, Since, Store, Subject, wiring::Route};

use crate::{
    checks::reach::{QueryError, ReachQuery, TargetUrl, UrlTrace},
    evidence::Scope,
    problem::{CauseEdge, Family, Problem, RuleId, Severity},
};

const MAX_NAME_BYTES: usize = 2_048;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Cluster,
    /// A service or a stack.
    Services {
        name: String,
        services: Vec<ServiceId>,
    },
    /// A host name with the services behind it. A request is sent only if there is a URL.
    Site {
        host: String,
        services: Vec<ServiceId>,
        url: Option<TargetUrl>,
    },
    Node(NodeId),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    #[error("No such service, stack, node or host: {name}.{hint}")]
    NotFound { name: String, hint: String },
    #[error("The name is longer than {MAX_NAME_BYTES} bytes.")]
    TooLong,
    #[error(transparent)]
    Url(#[from] QueryError),
}

impl Target {
    /// Looks up a service, a stack, a node, a task, a host or a URL, in that order.
    ///
    /// # Errors
    /// Fails if `name` is none of these.
    pub fn find(store: &Store, name: &str) -> Result<Self, TargetError> {
        let name = name.trim();
        if name.len() > MAX_NAME_BYTES {
            return Err(TargetError::TooLong);
        }
        // People write a service as `shop_db:5432`, and complete a stack to `shop/`.
        let without_port = name.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
        let bare = without_port.map_or(name, |(bare, _)| bare).trim_end_matches('/');
        if let Ok(found) = store.find_service_or_stack(bare) {
            return Ok(Self::Services { name: bare.to_owned(), services: found.services() });
        }
        // A host that has rejoined leaves a stale entry with the same name.
        let nodes = store.nodes().filter(|node| {
            let has_address = |ip: IpAddr| node.ip_addresses().any(|own| own == ip);
            *node.hostname == *name
                || skep_cluster::matches_id(node.id.as_str(), name)
                || name.parse().is_ok_and(has_address)
        });
        if let Some(node) = nodes.max_by_key(|node| node.created) {
            return Ok(Self::Node(node.id.clone()));
        }
        if let Ok(task) = store.find_task(name) {
            return Ok(Self::Services {
                name: name.to_owned(),
                services: vec![task.service.clone()],
            });
        }
        let host = name.to_ascii_lowercase();
        let routes = store.wiring().routes().iter().filter(|route| serves_host(route, &host));
        let services = Vec::from_iter(routes.map(|route| route.service.clone()));
        if !services.is_empty() {
            return Ok(Self::Site { host, services, url: None });
        }
        match ReachQuery::parse(&[name]) {
            Ok(ReachQuery::Url(url)) => {
                let services =
                    UrlTrace::new(store, &url).services().map(|s| s.id.clone()).collect();
                Ok(Self::Site { host: url.host.clone(), services, url: Some(url) })
            }
            Err(error) if name.contains("://") => Err(error.into()),
            _ => Err(TargetError::NotFound {
                name: name.to_owned(),
                hint: store.full_name_hint(name),
            }),
        }
    }

    pub fn name(&self, store: &Store) -> Option<String> {
        match self {
            Self::Cluster => None,
            Self::Services { name, .. } | Self::Site { host: name, .. } => Some(name.clone()),
            Self::Node(id) => Some(store.node_label(id)),
        }
    }

    /// Returns the request to trace, if the target is a URL.
    pub fn request(&self) -> Option<ReachQuery> {
        let Self::Site { url, .. } = self else { return None };
        url.clone().map(ReachQuery::Url)
    }

    pub(super) fn services(&self) -> Option<&[ServiceId]> {
        match self {
            Self::Services { services, .. } | Self::Site { services, .. } => Some(services),
            Self::Cluster | Self::Node(_) => None,
        }
    }

    /// Returns the scope of the investigation: the target's services and those that they rely on.
    pub fn scope(&self, store: &Store, since: Since) -> Scope {
        let services = match self {
            Self::Node(id) => {
                let tasks = store.tasks_on(id).filter(|task| task.is_wanted());
                Some(tasks.map(|task| task.service.clone()).collect())
            }
            _ => self.services().map(|services| with_dependencies(store, services)),
        };
        let url = match self {
            Self::Site { url: Some(url), .. } => {
                UrlTrace::new(store, url).finish(None).site.zip(Some(url.target.clone()))
            }
            _ => None,
        };
        Scope { services, since, url, ..Scope::default() }
    }

    /// Returns true if the group of `root` involves the target, or something that it relies on.
    pub fn involves(&self, store: &Store, scope: &Scope, root: &Problem) -> bool {
        root.with_related().any(|p| self.has(store, p) || self.depends_on(store, scope, p))
    }

    /// Returns true if the target has `problem` or causes it.
    pub(super) fn has(&self, store: &Store, problem: &Problem) -> bool {
        match self {
            _ if self.is_about_other_site(store, problem) => false,
            Self::Cluster => true,
            Self::Services { services, .. } | Self::Site { services, .. } => {
                let mut routes = services.iter().flat_map(|id| store.wiring().routes_to(id));
                let server = problem.caused_by.as_ref().and_then(CauseEdge::service);
                let hops =
                    problem.trace.iter().flat_map(|trace| &trace.hops).map(|hop| &hop.service);
                let stopped = problem.stopped_services(store).into_iter().map(|held| &held.id);
                problem
                    .subject
                    .service()
                    .into_iter()
                    .chain(server)
                    .chain(hops)
                    .chain(stopped)
                    .any(|id| services.contains(id))
                    || problem.rule == RuleId::ProxyStopped
                        && routes.any(|route| store.stopped_proxy_of(route).is_some())
            }
            Self::Node(id) => {
                let node = Subject::Node(id.clone());
                let mut tasks =
                    problem.evidence.iter().filter_map(|e| store.task(e.task.as_ref()?));
                problem.subject == node
                    || problem.nodes.contains(id)
                    || problem.is_caused_by(&node)
                    || tasks.any(|task| task.node.as_ref() == Some(id))
            }
        }
    }

    /// Returns true if `problem` is the failure of another host behind the target's proxy.
    fn is_about_other_site(&self, store: &Store, problem: &Problem) -> bool {
        let symptom = problem.trace.as_ref().map_or(problem, |trace| &trace.symptom);
        let (Self::Site { host, .. }, Some(service)) = (self, symptom.subject.service()) else {
            return false;
        };
        // The proxy's errors about a backend belong to the hosts of that backend.
        let backend = symptom
            .caused_by
            .as_ref()
            .and_then(CauseEdge::service)
            .filter(|_| symptom.rule == RuleId::DependencyFailing);
        let routes = store
            .wiring()
            .routes_to(backend.unwrap_or(service))
            .filter(|route| route.router().is_some_and(|r| r.proxy.as_ref() == Some(service)));
        let failing = Vec::from_iter(routes.filter(|route| store.is_seen_to_fail(route)));
        (symptom.is_about_requests() || backend.is_some())
            && !failing.is_empty()
            && !failing.iter().any(|route| serves_host(route, host))
    }

    /// Returns true if `problem` is about something that the target relies on.
    pub(super) fn depends_on(&self, store: &Store, scope: &Scope, problem: &Problem) -> bool {
        let mut services = scope.services.iter().flatten().filter_map(|id| store.service(id));
        match &problem.subject {
            _ if problem.rule == RuleId::QuorumLost => true,
            _ if matches!(self, Self::Node(_)) || self.is_about_other_site(store, problem) => false,
            // A standalone container has no effect on the other tasks of its node.
            Subject::Node(_) if problem.family() == Family::Container => false,
            Subject::Node(node) => {
                store.tasks_on(node).any(|t| t.is_wanted() && scope.includes(&t.service))
            }
            Subject::Network(network) => services.any(|service| service.networks.contains(network)),
            Subject::Volume(name) => {
                services.any(|s| s.mounts.iter().any(|mount| mount.source == *name))
            }
            subject => subject.service().is_some_and(|id| scope.includes(id)),
        }
    }

    /// Returns the deliberate states and the advice that can look like an outage from outside.
    pub(super) fn notes(&self, store: &Store, problems: &[Arc<Problem>]) -> Vec<String> {
        let mut notes = BTreeSet::new();
        let related = with_dependencies(store, self.services().unwrap_or_default());
        for service in related.iter().filter_map(|id| store.service(id)) {
            let state = if service.is_stopped() { "stopped" } else { "scaled to 0" };
            notes.extend((!service.wants_tasks()).then(|| format!("{} is {state}", service.name)));
            let faults = store.wiring().routes_to(&service.id).filter(|route| route.is_disabled());
            notes.extend(faults.flat_map(|route| &route.faults).map(|fault| fault.cause()));
        }
        if let Self::Node(id) = self
            && let Some(node) =
                store.node(id).filter(|node| node.availability != Availability::Active)
        {
            notes.insert(format!(
                "{} gets no new tasks (availability {})",
                node.hostname, node.availability
            ));
        }
        if let Self::Site { host, url: None, .. } = self
            && !store
                .wiring()
                .sites()
                .iter()
                .any(|site| site.host.as_ref() == Some(host) && store.site_check(site).is_some())
        {
            notes.insert(format!(
                "No request was sent. To send one, ask about a URL such as https://{host}/"
            ));
        }
        notes.extend(store.skipped_route_files());
        // Merged advice lists its objects as related problems.
        let advice = problems.iter().filter(|problem| problem.severity == Severity::Advice);
        let advice = advice.flat_map(|p| p.with_related()).filter(|p| p.subject != Subject::Other);
        let is_telling = |problem: &&Problem| match problem.family() {
            _ if problem.rule == RuleId::ImageDiffers => *self != Self::Cluster,
            Family::Log | Family::Shortage | Family::Container => true,
            _ if matches!(problem.rule, RuleId::NoIpvs | RuleId::UpdateFrequent) => true,
            Family::Request => true,
            Family::Wiring => *self != Self::Cluster,
            _ => false,
        };
        let advice = advice.filter(is_telling).filter(|problem| self.has(store, problem));
        notes.into_iter().chain(advice.map(Problem::message_with_log_line)).collect()
    }
}

pub(super) fn serves_host(route: &Route, host: &str) -> bool {
    route.router().is_some_and(|router| router.hosts().contains(&host))
}

/// Adds the proxies in front of `services`, and the servers that they use directly or indirectly.
fn with_dependencies(store: &Store, services: &[ServiceId]) -> BTreeSet<ServiceId> {
    let wiring = store.wiring();
    let mut all = BTreeSet::new();
    let mut queue = Vec::from_iter(services);
    while let Some(id) = queue.pop() {
        if all.insert(id.clone()) {
            queue.extend(wiring.dependencies_of(id).flat_map(|dependency| &dependency.servers));
        }
    }
    let routes = services.iter().flat_map(|id| wiring.routes_to(id));
    all.extend(routes.filter_map(|route| route.router()?.proxy.clone()));
    all
}
