//! The cluster data that is displayed. While the display is paused, the observer keeps updating.

use std::{
    cell::Cell,
    collections::{HashMap, HashSet},
    sync::Arc,
};

use skep_base::text::format_age;
use skep_cluster::{
    Consequence, DataKind, Node, NodeId, Service, ServiceId, Store, Subject, Timestamp,
    consequences, hosts::majority_versions,
};
use skep_session::{
    access::{NodeAccess, NodeAccessStatus},
    observer::Observer,
};
use skep_triage::{Problem, Severity};

use crate::{
    names::{Names, order::NameOrder},
    state::{
        containers::NodeContainers, other_containers::OtherContainers, storage::Storage,
        traffic::TrafficCache,
    },
};

/// How long the header of a large cluster may show the same counts of services.
const SERVICE_COUNT_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

/// The header's counts of services.
#[derive(Clone, Copy, Debug)]
struct ServiceCounts {
    total: usize,
    healthy: usize,
    converging: usize,
    /// The cache key of the data that was counted, or `None` if the problems have changed since.
    key: Option<u64>,
    counted_at: Timestamp,
}

/// The displayed state of a cluster and the data derived from it.
pub struct Model {
    /// The latest state of the cluster.
    pub(crate) observer: Observer,
    paused: Option<PausedDisplay>,
    /// The displayed time on the manager's clock, used to compute ages. It stops during a pause.
    pub now: Timestamp,
    /// The highest severity of each service that needs attention.
    pub service_severities: HashMap<ServiceId, Severity>,
    /// The problem from which each of those services has its severity.
    pub(crate) service_problems: HashMap<ServiceId, Arc<Problem>>,
    /// The service that the banner's problem is about.
    pub(crate) banner_service: Option<ServiceId>,
    /// The services that have a problem, or whose tasks have one. Muted problems count too.
    troubled_services: HashSet<ServiceId>,
    service_counts: Cell<Option<ServiceCounts>>,
    /// Containers of the node that is shown in the containers view.
    pub(super) containers: Option<NodeContainers>,
    /// The usage of the containers outside Swarm on the previewed node.
    pub(crate) other_containers: OtherContainers,
    /// The images and volumes that have been read from nodes.
    pub(crate) storage: Storage,
    /// The versions that more than half of the nodes share, in the order of [`Model::versions`].
    majority_versions: [Option<Arc<str>>; 5],
    majority_versions_key: u64,
    /// Incremented whenever `service_severities` or `containers` changes.
    pub(super) revision: u64,
    /// The consequences of each change, keyed by the sequence number of its event.
    pub consequences: HashMap<u64, Consequence>,
    consequences_key: Option<(u64, usize)>,
    /// Services and nodes sorted by name.
    pub(crate) order: NameOrder,
    pub(crate) names: Names,
    /// The CPU usage at the top of the sparklines, which all rows of a list share.
    pub(crate) cpu_sparkline_scale: f64,
    pub(crate) traffic: TrafficCache<ServiceId>,
    pub(crate) site_traffic: TrafficCache<String>,
}

/// The snapshot that is displayed during a pause.
struct PausedDisplay {
    /// The local time at which the pause started.
    since: Timestamp,
    store: Box<Store>,
}

impl Model {
    pub(crate) fn new(observer: Observer) -> Self {
        Self {
            now: observer.manager_now(),
            observer,
            paused: None,
            service_severities: HashMap::new(),
            service_problems: HashMap::new(),
            banner_service: None,
            troubled_services: HashSet::new(),
            service_counts: Cell::new(None),
            containers: None,
            other_containers: OtherContainers::default(),
            storage: Storage::default(),
            majority_versions: [const { None }; 5],
            majority_versions_key: u64::MAX,
            revision: 0,
            consequences: HashMap::new(),
            consequences_key: None,
            order: NameOrder::default(),
            names: Names::default(),
            cpu_sparkline_scale: 0.0,
            traffic: TrafficCache::default(),
            site_traffic: TrafficCache::default(),
        }
    }

    /// Creates an empty model.
    #[cfg(test)]
    pub(crate) fn at(now: Timestamp) -> Self {
        Self::new(Observer::new(String::new(), skep_triage::Thresholds::default(), now))
    }

    /// Formats the time since `at` compactly, or returns `?` if `at` is unknown.
    pub(crate) fn age(&self, at: Option<Timestamp>) -> String {
        at.map_or_else(|| "?".to_owned(), |at| format_age(at.age(self.now)))
    }

    /// Returns the displayed cluster state, which is a snapshot while the display is paused.
    pub fn store(&self) -> &Store {
        self.paused.as_ref().map_or(self.observer.store(), |paused| &paused.store)
    }

    /// Returns the latest cluster state, even while the display is paused.
    pub(crate) fn live(&self) -> &Store {
        self.observer.store()
    }

    /// Mutable version of [`Model::live`].
    pub(crate) fn live_mut(&mut self) -> &mut Store {
        self.observer.store_mut()
    }

    /// Returns the local time at which the display was paused.
    pub(crate) fn paused_at(&self) -> Option<Timestamp> {
        self.paused.as_ref().map(|paused| paused.since)
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused.is_some()
    }

    /// Freezes the display at the current state.
    pub(crate) fn pause(&mut self, since: Timestamp) {
        self.paused = Some(PausedDisplay { since, store: Box::new(self.live().clone()) });
    }

    /// Switches the display back to the live state.
    pub(crate) fn resume(&mut self) {
        self.paused = None;
    }

    /// Advances the displayed time and runs one time slice of problem detection. Both stop during a
    /// pause, so that the problems match the snapshot. Returns true if the problems changed.
    pub(super) fn update(&mut self) -> bool {
        if self.is_paused() {
            return false;
        }
        self.now = self.observer.manager_now();
        self.names.refresh(self.observer.store());
        let changed = self.observer.update_problems();
        if changed {
            self.update_service_problems();
            self.service_counts.get_mut().iter_mut().for_each(|counts| counts.key = None);
            self.troubled_services.clear();
            for problem in self.observer.problems().iter().filter(|p| p.resolved_at.is_none()) {
                add_troubled_services(problem, &mut self.troubled_services);
            }
        }
        changed
    }

    fn update_service_problems(&mut self) {
        self.service_problems = worst_problems(self.observer.problems());
        let worst = self.service_problems.iter();
        let severities = worst.map(|(id, problem)| (id.clone(), problem.severity)).collect();

        let in_banner = self.observer.active_problems().take(1).flat_map(Problem::with_related);
        let banner_service =
            in_banner.filter_map(|problem| problem.subject.service()).next().cloned();

        let has_changed =
            self.service_severities != severities || self.banner_service != banner_service;
        self.revision += u64::from(has_changed);
        self.service_severities = severities;
        self.banner_service = banner_service;
    }

    /// Returns true if a service has no problem. It may still be converging.
    pub(crate) fn is_healthy(&self, service: &Service) -> bool {
        !service.is_unreadable && !self.troubled_services.contains(&service.id)
    }

    /// Counts the services that have no problem. Returns `None` if that is unknown.
    pub(crate) fn healthy_service_count(&self) -> Option<usize> {
        let is_known = self.store().services_known() && self.store().tasks_known();
        is_known.then(|| self.service_counts().healthy)
    }

    /// Counts the services that have no problem, but are being updated or still lack tasks.
    pub(crate) fn converging_service_count(&self) -> usize {
        self.service_counts().converging
    }

    fn service_counts(&self) -> ServiceCounts {
        let store = self.store();
        let key = self.cache_key(&[DataKind::Services, DataKind::Tasks, DataKind::Nodes]);
        // Tasks change in every frame of a large cluster, where counting would delay each key.
        let is_current = |counts: &ServiceCounts| {
            let is_recent = counts.counted_at.age(self.now) < SERVICE_COUNT_INTERVAL;
            let may_lag = store.is_large() && counts.total == store.services().len();
            counts.key == Some(key) || may_lag && is_recent
        };
        if let Some(counts) = self.service_counts.get().filter(is_current) {
            return counts;
        }
        let mut counts = ServiceCounts {
            total: store.services().len(),
            healthy: 0,
            converging: 0,
            key: Some(key),
            counted_at: self.now,
        };
        for service in store.services().filter(|service| self.is_healthy(service)) {
            let is_converging =
                service.is_updating() || !store.service_progress(service).is_satisfied();
            counts.healthy += 1;
            counts.converging += usize::from(is_converging);
        }
        self.service_counts.set(Some(counts));
        counts
    }

    /// Returns the short name of a node. The text is untrusted.
    pub(crate) fn node_name<'m>(&'m self, node: &'m NodeId) -> &'m str {
        self.names.node(self.store().hostname(node))
    }

    /// Returns true if [`Model::update`] has deferred some of its work.
    pub(crate) fn has_work(&self) -> bool {
        !self.is_paused() && self.observer.has_work()
    }

    /// Returns a node's reachability and host details, if the node has been probed.
    pub fn node_status(&self, node: &NodeId) -> Option<&NodeAccessStatus> {
        self.observer.node_status(node)
    }

    /// Returns a suggestion for making a node reachable, if the last attempt to connect failed.
    pub(crate) fn access_hint(&self, node: &NodeId) -> Option<&str> {
        match &self.node_status(node)?.access {
            NodeAccess::Unreachable { hint, .. } => Some(hint),
            _ => None,
        }
    }

    /// Returns a node's engine, kernel, OS, storage driver and cgroup versions. Only the engine
    /// version is available without node access, because Swarm reports it.
    pub(crate) fn versions<'a>(&'a self, node: &'a Node) -> [Option<&'a str>; 5] {
        let machine = self.node_status(&node.id).and_then(|status| status.machine.as_deref());
        let mut versions = machine.map_or([None; 5], |machine| machine.versions());
        versions[0] = Some(&*node.engine).filter(|engine| !engine.is_empty()).or(versions[0]);
        versions
    }

    /// Returns the majority version at index `index` if `node` has a different one.
    pub(crate) fn version_mismatch(&self, node: &Node, index: usize) -> Option<&str> {
        let majority = self.majority_versions[index].as_deref()?;
        self.versions(node)[index].filter(|version| *version != majority).map(|_| majority)
    }

    /// Recomputes the majority versions if any node has changed.
    pub(crate) fn refresh_versions(&mut self) {
        let key = self.cache_key(&[DataKind::Nodes]);
        if self.majority_versions_key == key {
            return;
        }
        let nodes = self.store().nodes().map(|node| self.versions(node));
        let majority = majority_versions(nodes).map(|version| version.map(Arc::from));
        self.majority_versions = majority;
        self.majority_versions_key = key;
    }

    /// Returns a cache key that changes whenever objects of the given kinds, service severities or
    /// node details change.
    pub(crate) fn cache_key(&self, kinds: &[DataKind]) -> u64 {
        (self.store().revision_of_all(kinds) << 16)
            ^ (self.revision + self.storage.revision + self.observer.node_status_revision())
    }

    /// Returns a cache key that changes whenever the journal changes.
    pub(crate) fn journal_cache_key(&self) -> u64 {
        let journal = self.store().journal();
        // Loading stored history prepends entries, which changes only the length.
        (journal.next_seq() << 16) ^ journal.iter().len() as u64
    }

    /// Updates the sort order of service and node names.
    pub(crate) fn refresh_order(&mut self) {
        let paused = self.paused.as_ref();
        self.order.refresh(paused.map_or(self.observer.store(), |paused| &paused.store));
    }

    /// Updates the request figures of the services, unless the display is paused.
    pub(crate) fn refresh_traffic(&mut self) {
        if !self.is_paused() {
            self.traffic.refresh(self.observer.store());
        }
    }

    /// Recomputes which images a prune would keep, unless the display is paused.
    pub(crate) fn refresh_image_overview(&mut self) {
        if !self.is_paused() {
            self.storage.refresh_overview(self.observer.store(), self.now);
        }
    }

    /// Recomputes the consequences of changes if the journal has changed.
    pub(crate) fn refresh_consequences(&mut self) {
        let journal = self.store().journal();
        let key = Some((journal.next_seq(), journal.iter().len()));
        if self.consequences_key != key {
            self.consequences = consequences(self.store());
            self.consequences_key = key;
        }
    }
}

/// Adds the services of `problem` and of the problems that are grouped under it.
fn add_troubled_services(problem: &Problem, services: &mut HashSet<ServiceId>) {
    if problem.severity > Severity::Advice {
        services.extend(problem.subject.service().cloned());
        problem.related.iter().for_each(|related| add_troubled_services(related, services));
    }
}

/// Returns the most severe unresolved problem of each service, including problems that are grouped
/// under others.
fn worst_problems(problems: &[Arc<Problem>]) -> HashMap<ServiceId, Arc<Problem>> {
    let mut by_service = HashMap::new();
    for problem in problems.iter().filter(|p| p.resolved_at.is_none()) {
        for related in std::iter::once(problem).chain(&problem.related) {
            if let Subject::Service(id) = &related.subject
                && related.severity > Severity::Advice
            {
                let worst = by_service.entry(id.clone()).or_insert_with(|| related.clone());
                if related.severity > worst.severity {
                    *worst = related.clone();
                }
            }
        }
    }
    by_service
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_of_unknown_time_is_question_mark() {
        let model = Model::at(Timestamp::from_secs(100));
        assert_eq!(model.age(Some(Timestamp::from_secs(58))), "42s");
        assert_eq!(model.age(None), "?");
    }
}
