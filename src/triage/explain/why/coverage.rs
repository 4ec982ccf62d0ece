//! Summarizes what an investigation has examined, and what it could not.

use std::collections::{BTreeMap, BTreeSet};

use skep_base::text::name_list;
use skep_cluster::{
    Node, NodeId, Service, Store, Timestamp,
    evidence::EVIDENCE_VALIDITY,
    hosts::{Host, HostReading},
};

use crate::{
    evidence::{Scope, has_tcp_route, running_services},
    facts::{context::Context, sites::site_state},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    /// The start of the period in which the logs were searched.
    pub since: Timestamp,
    /// How far back the manager's events reach, if that is known.
    pub events_since: Option<Timestamp>,
    pub nodes: usize,
    /// The number of nodes that are up and have delivered all that was requested.
    pub examined_nodes: usize,
    /// The number of services whose logs were searched.
    pub services: usize,
    /// The services whose logs were too busy to be read in full, each with the start of its sample.
    pub sampled: BTreeMap<String, Timestamp>,
    /// Sentences about what is missing. They contain untrusted text.
    pub gaps: Vec<String>,
    /// True if a gap is due to a node that the user has yet to give skep access to.
    pub has_unreadable_nodes: bool,
    /// The hostnames of the nodes that count as up, but have sent neither the log of a task in
    /// question nor anything else.
    pub silent_nodes: BTreeSet<String>,
}

#[derive(Default)]
struct Gaps<'s> {
    /// The names that each gap applies to, by its reason and by the part that is missing.
    names: BTreeMap<&'s str, BTreeMap<&'static str, BTreeSet<&'s str>>>,
    has_unreadable_nodes: bool,
    nodes: BTreeSet<&'s NodeId>,
    nodes_with_unread_logs: BTreeSet<&'s NodeId>,
    silent_nodes: BTreeSet<&'s NodeId>,
}

impl Coverage {
    pub(super) fn new(cx: &Context<'_>, scope: &Scope) -> Self {
        let store = cx.store;
        let mut gaps = Gaps::default();
        let mut services = 0;
        for service in running_services(store).filter(|service| scope.includes(&service.id)) {
            services += usize::from(gaps.check_logs(cx, service));
            if !is_working_proxy(cx, scope, service) {
                gaps.check_sockets(cx, service);
            }
        }
        store
            .nodes()
            .filter(|node| node.is_up() && !node.never_joined())
            .for_each(|node| gaps.check_host(store, node, scope));
        let mut routes =
            store.wiring().routes().iter().filter(|route| scope.includes(&route.service));
        let mesh_gap = routes.find_map(|route| store.mesh_gap(route));
        let is_examined = |id: &&NodeId| store.is_up(Some(id)) && !gaps.nodes.contains(id);
        let examined_nodes = store.nodes().map(|node| &node.id).filter(is_examined).count();
        let describe = |(reason, parts): (&str, BTreeMap<_, _>)| {
            let parts =
                parts.into_iter().map(|(part, names)| format!("{part} {}", name_list(names)));
            format!("{}: {reason}", Vec::from_iter(parts).join(" and "))
        };
        Self {
            since: scope.since.resolve(cx.now),
            nodes: store.nodes().len(),
            events_since: store.observations().oldest_event,
            examined_nodes,
            services,
            sampled: running_services(store)
                .filter(|s| scope.includes(&s.id))
                .filter_map(|s| {
                    Some((s.name.to_string(), store.recent_errors(&s.id)?.sampled_since?))
                })
                .collect(),
            silent_nodes: gaps
                .silent_nodes
                .iter()
                .map(|id| store.hostname(id).to_owned())
                .collect(),
            has_unreadable_nodes: gaps.has_unreadable_nodes && !cx.thresholds.manager_only,
            gaps: store
                .unavailable()
                .summary()
                .into_iter()
                .chain(gaps.names.into_iter().map(describe))
                .chain(mesh_gap)
                .chain(unrequested_sites(cx, scope))
                .collect(),
        }
    }
}

impl<'s> Gaps<'s> {
    fn add(&mut self, part: &'static str, name: &'s str, reason: &'s str) {
        self.names.entry(reason).or_default().entry(part).or_default().insert(name);
    }

    /// Records the unread logs of running tasks. Returns true if any log was searched.
    fn check_logs(&mut self, cx: &Context<'s>, service: &'s Service) -> bool {
        let store = cx.store;
        let recent = store.recent_errors(&service.id);
        let Some(recent) = recent.filter(|recent| cx.is_recent(recent.read_at, EVIDENCE_VALIDITY))
        else {
            self.add("the logs of", &service.name, "they were not searched (see skep errors)");
            return false;
        };
        let mut unread = 0;
        for (task, reason) in &recent.unread {
            let task = store.task(task).filter(|task| store.is_running(task));
            if let Some(task) = task
                && let Some(node) = &task.node
            {
                let has_responded = store.host(node).and_then(Host::contents).is_some();
                if !has_responded && task.unreadable_log_driver(Some(service)).is_none() {
                    self.silent_nodes.insert(node);
                }
                // A reason can name the task, so a node that hangs has many of them.
                if self.nodes_with_unread_logs.insert(node) {
                    self.add("logs on", store.hostname(node), reason);
                }
                self.nodes.insert(node);
                unread += 1;
            }
        }
        unread < store.tally(&service.id).running
    }

    fn check_host(&mut self, store: &'s Store, node: &'s Node, scope: &Scope) {
        let reason = match store.host(&node.id).map(|host| &host.reading) {
            Some(HostReading::Contents(_)) => return,
            // Some simulated nodes have no engine, and nothing that the manager doesn't know.
            _ if node.is_embedded() => return,
            Some(HostReading::Unreadable(reason)) => reason,
            Some(HostReading::Lost(_)) | None => "not read within the limits",
        };
        self.nodes.insert(&node.id);
        if scope.services.as_ref().is_none_or(BTreeSet::is_empty)
            || store.tasks_on(&node.id).any(|task| scope.includes(&task.service))
        {
            self.add("the containers on", &node.hostname, reason);
            self.has_unreadable_nodes |= access_error(store, &node.id).is_some();
        }
    }

    fn check_sockets(&mut self, cx: &Context<'s>, service: &'s Service) {
        if !has_tcp_route(cx.store, service) {
            return;
        }
        let reason = match cx.store.sockets(service) {
            None => "its tasks are changing",
            Some((check, _)) if check.query.is_simulated => return,
            Some((check, _)) => match &check.listeners {
                Err(reason) => {
                    self.nodes.insert(&check.query.node);
                    access_error(cx.store, &check.query.node).unwrap_or(reason)
                }
                Ok(_) if check.query.is_starting && check.has_closed_port() => {
                    "a routed port is closed, but the task has run for less than a minute (see \
                     skep routes)"
                }
                Ok(_) => return,
            },
        };
        self.add("the ports of", &service.name, reason);
    }
}

/// Names the sites that manager-only mode has kept skep from testing. One that hangs logs nothing,
/// so its earlier successes still count.
fn unrequested_sites(cx: &Context<'_>, scope: &Scope) -> Option<String> {
    let sites = cx.store.wiring().sites().iter();
    let unrequested =
        sites.filter(|site| scope.includes(&site.service) && cx.store.site_check(site).is_none());
    let names = name_list(unrequested.map(|site| &*site.address));
    (cx.thresholds.manager_only && !names.is_empty())
        .then(|| format!("whether {names} can be reached: no request is sent in manager-only mode"))
}

/// Returns true if `proxy` has served every site in question, so that its other ports don't matter.
fn is_working_proxy(cx: &Context<'_>, scope: &Scope, proxy: &Service) -> bool {
    let mut sites = cx
        .store
        .wiring()
        .sites()
        .iter()
        .filter(|site| {
            site.service != proxy.id
                && scope.includes(&site.service)
                && site.entry.as_ref().is_some_and(|entry| entry.front == proxy.id)
        })
        .peekable();
    scope.services.is_some()
        && sites.peek().is_some()
        && sites.all(|site| site_state(cx.store, site, cx.now).is_up())
}

/// Returns the reason that nothing on `node` can be read.
fn access_error<'s>(store: &'s Store, node: &NodeId) -> Option<&'s str> {
    let HostReading::Unreadable(reason) = &store.host(node)?.reading else { return None };
    Some(reason)
}
