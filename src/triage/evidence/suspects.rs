//! Names the evidence that a trace needs about its suspects.

use std::collections::{HashMap, HashSet};

use skep_base::sort::SharedSort;
use skep_cluster::{Period, Service, ServiceId, Since, Task, Timestamp, hosts::Host, wiring::Site};

use super::{
    EvidenceKey, EvidenceRequest, Scope, Situation, investigation::Plan, needs::open_problems,
};
use crate::{
    cause::trace::symptom::{Symptom, is_slow},
    evidence::focus::Focus,
    facts::{
        periods::QUIET_PERIOD,
        suspects::{MAX_TRACES, competing_clients, suspects_of},
    },
    problem::{Problem, Severity},
};

const MAX_MEASURED_NEIGHBORS: usize = 8;
const MAX_TASKS_PER_SERVICE: usize = 6;

/// The services that the current symptoms lead to.
#[derive(Default)]
pub(super) struct Suspects<'s> {
    /// The services whose vitals are needed, most important first.
    measured: Vec<&'s Service>,
    /// The services that a trace may lead to.
    pub traced: HashSet<&'s ServiceId>,
    pub logs: HashMap<&'s ServiceId, LogNeed>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct LogNeed {
    /// The time from which the log shows what was usual before the onset.
    pub since: Option<Timestamp>,
    /// True if the log has to be read after skep's requests, because the site has no visitors.
    pub follows_probe: bool,
    /// The time around which a busy log has to be sampled.
    pub moment: Option<Timestamp>,
}

impl<'s> Suspects<'s> {
    pub fn find(cx: &Situation<'s>, scope: &Scope) -> Self {
        let Situation { store, now, .. } = *cx;
        let mut found = Self::default();
        let problems =
            open_problems(cx).map(|p| p.trace.as_ref().map_or(p, |trace| &trace.symptom));
        for symptom in problems.filter_map(|problem| Symptom::of(store, problem)).take(MAX_TRACES) {
            let crash_reason = symptom.crash_reason.map(|error| &**error);
            let suspects = suspects_of(store, symptom.service, crash_reason, now);
            let since = symptom.onset.map(|onset| Since::Ago(QUIET_PERIOD).resolve(onset.earliest));
            let recent = store.recent_errors(&symptom.service.id);
            let has_no_traffic =
                recent.is_some() && store.failing_requests(&symptom.service.id).is_none();
            for suspect in &suspects {
                let need = found.logs.entry(&suspect.service.id).or_default();
                need.since = need.since.into_iter().chain(since).min();
                need.follows_probe |= symptom.probed_at.is_some() && has_no_traffic;
                found.measured.push(suspect.service);
                found.traced.insert(&suspect.service.id);
            }
            found.measured.extend(competing_clients(store, &suspects, crash_reason));
            let mut routes =
                store.wiring().routes_to(&symptom.service.id).filter(|_| symptom.is_stall);
            found.measured.extend(routes.find_map(|route| store.proxy_of(route)));
        }
        // Behind these sites, a limit or a queue may be the only symptom.
        let slow = store.wiring().sites().iter().filter(|site| {
            store.site_check(site).is_some_and(is_slow)
                || scope.includes(&site.service) && store.is_unobserved(site)
        });
        found.add_behind(cx, slow);
        if scope.is_cluster_wide {
            found.add_compared(cx, scope);
            // A site can respond at `/` while the pages that use its database hang.
            let unlogged = store.wiring().sites().iter().filter(|site| {
                let is_read = store.recent_errors(&site.service).is_some();
                scope.includes(&site.service) && is_read && !store.has_logged_traffic(site)
            });
            found.add_behind(cx, unlogged);
        }
        found
    }

    fn add_behind(&mut self, cx: &Situation<'s>, sites: impl Iterator<Item = &'s Site>) {
        for service in sites.filter_map(|site| cx.store.service(&site.service)).take(MAX_TRACES) {
            self.measured
                .extend(suspects_of(cx.store, service, None, cx.now).iter().map(|s| s.service));
        }
    }

    /// Adds the services around the moment that the answer is about.
    fn add_compared(&mut self, cx: &Situation<'s>, scope: &Scope) {
        let is_in_scope = |p: &Problem| {
            p.severity > Severity::Advice
                && p.subject.service().is_some_and(|id| scope.includes(id))
        };
        let problem = cx
            .problems
            .iter()
            .find(|root| root.resolved_at.is_none() && root.with_related().any(is_in_scope));
        let Focus { moment, is_current, services, .. } =
            Focus::new(cx.store, scope, problem.map(|root| &**root), cx.now);

        // A rule that names a cause, such as a missing image, needs no measurements of connections.
        let needs_connections = is_current && problem.is_none_or(|root| root.cause.is_none());
        for (index, service) in services.into_iter().enumerate() {
            self.logs.entry(&service.id).or_default().moment = moment;
            let has_files = service.mounts.iter().any(|mount| mount.host_path().is_some());
            if index < MAX_MEASURED_NEIGHBORS && (needs_connections || has_files) {
                self.measured.push(service);
            }
        }
    }

    /// Measures the suspects, the services that the user has named, and the nodes.
    pub fn measure(&self, plan: &mut Plan<'_>, scope: &Scope) {
        let Situation { store, now, .. } = plan.cx;
        let named = scope.services.iter().flatten().filter(|_| scope.is_cluster_wide);
        let is_readable = |task: &&Task| {
            let node = task.node.as_ref().and_then(|id| store.node(id));
            task.is_live()
                && task.container.is_some()
                && node.is_some_and(|n| n.is_up() && !n.is_embedded())
        };
        // A node that has just failed to respond would only fail again.
        let has_responded = |node| store.host(node).and_then(Host::contents).is_some();
        let mut nodes = Vec::new();
        for service in self.measured.iter().map(|service| &service.id).chain(named) {
            let mut tasks = Vec::from_iter(store.tasks_of(service).filter(is_readable));
            tasks.shared_sort_by_key(|task| (task.slot, &task.id));
            for task in tasks.into_iter().take(MAX_TASKS_PER_SERVICE) {
                plan.add(EvidenceKey::Vitals(task.id.clone()), || {
                    Some(EvidenceRequest::Vitals(task.clone()))
                });
                nodes.extend(&task.node);
            }
        }
        if scope.is_cluster_wide {
            let real = store.nodes().filter(|node| node.is_up() && !node.is_embedded());
            nodes = real.map(|node| &node.id).filter(|id| has_responded(id)).collect();
        }
        let period = Period { from: scope.since.resolve(now), to: now };
        for node in nodes {
            plan.add(EvidenceKey::Resources(node.clone()), || {
                Some(EvidenceRequest::Resources(node.clone(), period))
            });
        }
    }
}
