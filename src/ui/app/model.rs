//! The cluster data that is displayed. While the display is paused, a live copy keeps updating.

use std::{collections::HashMap, sync::Arc};

use crate::{
    cluster::{
        Consequence, DataKind, Node, NodeId, ServiceId, Store, Timestamp, consequences,
        majority_versions,
    },
    session::NodeAccessStatus,
    text::format_age,
    triage::Severity,
    ui::{app::containers::NodeContainers, table::order::NameOrder},
};

/// The displayed state of a cluster and the data derived from it.
#[derive(Debug)]
pub struct Model {
    /// The displayed cluster state: the latest one, or a snapshot while the display is paused.
    pub(super) store: Store,
    /// The current time on the manager's clock, used to compute ages.
    pub now: Timestamp,
    /// The highest severity of each service that needs attention.
    pub service_severities: HashMap<ServiceId, Severity>,
    /// Reachability and host details of the nodes that have been probed.
    node_status: HashMap<NodeId, NodeAccessStatus>,
    /// Containers of the node that is shown in the containers view.
    pub(super) containers: Option<NodeContainers>,
    /// The versions that more than half of the nodes share, in the order of [`Model::versions`].
    majority_versions: [Option<Arc<str>>; 5],
    majority_versions_key: u64,
    /// Incremented whenever `troubled`, `seen` or `containers` changes.
    pub(super) revision: u64,
    /// The consequences of each change, keyed by the sequence number of its event.
    pub consequences: HashMap<u64, Consequence>,
    consequences_key: Option<(u64, usize)>,
    /// Services and nodes sorted by name.
    pub(in crate::ui) order: NameOrder,
    display_mode: DisplayMode,
}

/// Whether the display is live or paused.
#[derive(Debug, Default)]
enum DisplayMode {
    #[default]
    Live,
    /// A snapshot is displayed while `live` continues to receive updates.
    Paused { at: Timestamp, live: Box<Store> },
}

impl Model {
    /// Creates an empty model.
    pub(in crate::ui) fn at(now: Timestamp) -> Self {
        Self {
            store: Store::default(),
            now,
            service_severities: HashMap::new(),
            node_status: HashMap::new(),
            containers: None,
            majority_versions: [const { None }; 5],
            majority_versions_key: u64::MAX,
            revision: 0,
            consequences: HashMap::new(),
            consequences_key: None,
            order: NameOrder::default(),
            display_mode: DisplayMode::default(),
        }
    }

    /// Formats the time since `at` compactly, or returns `?` if `at` is unknown.
    pub(in crate::ui) fn age(&self, at: Option<Timestamp>) -> String {
        at.map_or_else(|| "?".to_owned(), |at| format_age(at.age(self.now)))
    }

    /// Returns the displayed cluster state, which is a snapshot while the display is paused.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the latest cluster state, even while the display is paused.
    pub(in crate::ui) fn live(&self) -> &Store {
        match &self.display_mode {
            DisplayMode::Live => &self.store,
            DisplayMode::Paused { live, .. } => live,
        }
    }

    /// Mutable version of [`Model::live`].
    pub(in crate::ui) fn live_mut(&mut self) -> &mut Store {
        match &mut self.display_mode {
            DisplayMode::Live => &mut self.store,
            DisplayMode::Paused { live, .. } => live,
        }
    }

    /// Returns the local time at which the display was paused.
    pub(in crate::ui) fn paused_at(&self) -> Option<Timestamp> {
        match self.display_mode {
            DisplayMode::Live => None,
            DisplayMode::Paused { at, .. } => Some(at),
        }
    }

    pub(in crate::ui) fn is_paused(&self) -> bool {
        self.paused_at().is_some()
    }

    /// Freezes the display at the current state.
    pub(in crate::ui) fn pause(&mut self, at: Timestamp) {
        self.display_mode = DisplayMode::Paused { at, live: Box::new(self.store.clone()) };
    }

    /// Switches the display back to the live state.
    pub(in crate::ui) fn resume(&mut self) {
        if let DisplayMode::Paused { live, .. } = std::mem::take(&mut self.display_mode) {
            self.store = *live;
        }
    }

    /// Advances the clock unless the display is paused.
    pub(in crate::ui) fn set_now(&mut self, now: Timestamp) {
        if !self.is_paused() {
            self.now = now;
        }
    }

    /// Replaces the set of services that need attention.
    pub(in crate::ui) fn set_service_severities(
        &mut self,
        service_severities: HashMap<ServiceId, Severity>,
    ) {
        if self.service_severities != service_severities {
            self.service_severities = service_severities;
            self.revision += 1;
        }
    }

    /// Returns a node's reachability and host details, if the node has been probed.
    pub fn node_status(&self, node: &NodeId) -> Option<&NodeAccessStatus> {
        self.node_status.get(node)
    }

    /// Returns the probed nodes whose engines are currently reachable.
    pub(in crate::ui) fn reachable_nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.node_status
            .iter()
            .filter(|(_, status)| status.access.is_connected())
            .map(|(node, _)| node)
    }

    /// Stores the latest probe result for a node.
    pub(in crate::ui) fn set_node_status(&mut self, node: NodeId, status: NodeAccessStatus) {
        if self.node_status.get(&node) != Some(&status) {
            self.node_status.insert(node, status);
            self.revision += 1;
        }
    }

    /// Returns a node's engine, kernel, OS, storage driver and cgroup versions. Only the engine
    /// version is available without node access, because Swarm reports it.
    pub(in crate::ui) fn versions<'a>(&'a self, node: &'a Node) -> [Option<&'a str>; 5] {
        let machine = self.node_status.get(&node.id).and_then(|status| status.machine.as_deref());
        let mut versions = machine.map_or([None; 5], |machine| machine.versions());
        versions[0] = Some(&*node.engine).filter(|engine| !engine.is_empty()).or(versions[0]);
        versions
    }

    /// Returns the majority version at index `index` if `node` has a different one.
    pub(in crate::ui) fn version_mismatch(&self, node: &Node, index: usize) -> Option<&str> {
        let majority = self.majority_versions[index].as_deref()?;
        self.versions(node)[index].filter(|version| *version != majority).map(|_| majority)
    }

    /// Recomputes the majority versions if any node has changed.
    pub(in crate::ui) fn refresh_versions(&mut self) {
        let stamp = self.cache_key(&[DataKind::Nodes]);
        if self.majority_versions_key == stamp {
            return;
        }
        let nodes = self.store.nodes().map(|node| self.versions(node));
        let usual = majority_versions(nodes).map(|version| version.map(Arc::from));
        (self.majority_versions, self.majority_versions_key) = (usual, stamp);
    }

    /// Returns a cache key that changes whenever objects of the given kinds, service severities or
    /// node details change.
    pub(in crate::ui) fn cache_key(&self, kinds: &[DataKind]) -> u64 {
        (self.store.revision_of_all(kinds) << 16) ^ self.revision
    }

    /// Returns a cache key that changes whenever the journal changes.
    pub(in crate::ui) fn journal_cache_key(&self) -> u64 {
        let journal = self.store.journal();
        // Loading stored history prepends entries, which changes only the length.
        (journal.next_seq() << 16) ^ journal.iter().len() as u64
    }

    /// Updates the sort order of service and node names.
    pub(in crate::ui) fn refresh_order(&mut self) {
        self.order.refresh(&self.store);
    }

    /// Recomputes the consequences of changes if the journal has changed.
    pub(in crate::ui) fn refresh_consequences(&mut self) {
        let journal = self.store.journal();
        let stamp = Some((journal.next_seq(), journal.iter().len()));
        if self.consequences_key != stamp {
            self.consequences = consequences(journal);
            self.consequences_key = stamp;
        }
    }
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
