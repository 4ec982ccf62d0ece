//! Checks that the nodes that would take over a node's tasks have their images or can pull them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{NodeId, Store, is_eligible, supports_platform};
use crate::text::name_list;

/// The maximum number of nodes whose images are listed for one check.
const MAX_CHECKED_NODES: usize = 32;

/// The availability of one image on the nodes that may have to run it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageCheck {
    pub image: Arc<str>,
    /// The nodes whose image lists are to be read.
    pub nodes: Vec<NodeId>,
    /// The nodes that don't have the image.
    pub missing: Vec<NodeId>,
    /// The nodes whose image lists were not read.
    pub unknown: Vec<NodeId>,
    /// The error that the first node in `missing` got when it looked the image up in its registry.
    pub pull_error: Option<String>,
}

impl ImageCheck {
    /// Returns a pending check for each image whose tasks would move away from `node`. Only the
    /// nodes for which `may_contact` returns true will be read.
    pub fn for_eviction(
        store: &Store,
        node: &NodeId,
        may_contact: impl Fn(&NodeId) -> bool,
    ) -> Vec<Self> {
        let tasks = store.tasks_on(node).filter(|task| task.is_wanted());
        let services: BTreeSet<_> = tasks.map(|task| &task.service).collect();
        let services = services.into_iter().filter_map(|id| store.service(id));
        let mut targets: BTreeMap<&Arc<str>, BTreeSet<&NodeId>> = BTreeMap::new();
        for service in services.filter(|service| !service.mode.is_global()) {
            for other in store.nodes().filter(|other| other.id != *node) {
                if is_eligible(service, other) && supports_platform(&service.platforms, other) {
                    targets.entry(&service.image).or_default().insert(&other.id);
                }
            }
        }
        let all: BTreeSet<&NodeId> = targets.values().flatten().copied().collect();
        let checked: BTreeSet<&NodeId> =
            all.into_iter().filter(|id| may_contact(id)).take(MAX_CHECKED_NODES).collect();
        let mut checks = Vec::new();
        for (image, nodes) in targets {
            let (nodes, unknown) = nodes.into_iter().cloned().partition(|id| checked.contains(id));
            checks.push(Self { image: Arc::clone(image), nodes, unknown, ..Self::default() });
        }
        checks
    }

    /// Returns a warning if some nodes lack the image and may be unable to pull it.
    pub fn warning(&self, store: &Store) -> Option<String> {
        let error = self.pull_error.as_ref()?;
        let image = self.image.split('@').next().unwrap_or_default();
        Some(format!(
            "{image} is missing on {} and may not be pullable. A registry lookup without \
             credentials failed: {error}",
            hostnames(&self.missing, store)
        ))
    }

    /// Summarizes the checks that found no problem, and names the nodes that were not checked.
    pub fn summary(checks: &[Self], store: &Store) -> Option<String> {
        let unknown: BTreeSet<&NodeId> = checks.iter().flat_map(|check| &check.unknown).collect();
        if !unknown.is_empty() {
            let names = hostnames(unknown, store);
            return Some(format!("Images were not checked on {names}. See 'skep help nodes'."));
        }
        let is_fine = !checks.is_empty() && checks.iter().all(|check| check.pull_error.is_none());
        is_fine.then(|| "The other nodes have the images or can pull them.".to_owned())
    }
}

fn hostnames<'n>(nodes: impl IntoIterator<Item = &'n NodeId>, store: &Store) -> String {
    let mut names: Vec<String> = nodes.into_iter().map(|id| store.node_label(id)).collect();
    names.sort_unstable();
    name_list(names.iter().map(String::as_str))
}
