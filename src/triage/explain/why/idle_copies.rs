//! Lists the copies of a service's volumes that lie idle on other nodes. No rule can tell whether
//! such a copy has the data, but someone who asks about the service may know.

use std::sync::Arc;

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Store, Timestamp,
    scheduling::may_run,
    volumes::{Repin, idle_copies, listed_lineage, locate_data},
};

use super::{Chain, Target};

/// A copy of a local volume that its service doesn't use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleCopy {
    pub service: Arc<str>,
    pub volume: Arc<str>,
    pub node: String,
    /// The creation time, if the engine reports a stable one.
    pub created: Option<Timestamp>,
    /// The node whose copy the service uses.
    pub current_node: String,
    pub current_created: Option<Timestamp>,
    /// False if `node` accepts no task, so that `command` would take the service down.
    pub is_available: bool,
    /// The command that moves the service to this copy.
    pub command: String,
}

impl IdleCopy {
    /// Returns the idle copies of a service or a stack, except those that `chains` lead back to.
    pub(super) fn find(store: &Store, target: &Target, chains: &[Chain]) -> Vec<Self> {
        let Target::Services { services, .. } = target else { return Vec::new() };
        let services = services.iter().filter_map(|id| store.service(id));
        let mut copies: Vec<Self> = services.flat_map(|s| Self::of_service(s, store)).collect();
        let steps = || chains.iter().flat_map(|chain| &chain.next_steps);
        copies.retain(|copy| steps().all(|step| step.command.as_ref() != Some(&copy.command)));
        copies.shared_sort_by_key(|copy| (copy.service.clone(), copy.created));
        copies
    }

    fn of_service(service: &Service, store: &Store) -> Vec<Self> {
        let location = locate_data(service, store);
        let mut copies = Vec::new();
        let Some(current) = location.node() else { return copies };
        for volume in service.sole_volumes() {
            for copy in idle_copies(&volume.source, current, store) {
                let Some(node) = store.node(&copy.source.node) else { continue };
                let unconstrained = Service { constraints: Vec::new(), ..service.clone() };
                copies.push(Self {
                    service: service.name.clone(),
                    volume: volume.source.clone(),
                    node: store.node_label(&node.id),
                    created: copy.source.created,
                    current_node: store.node_label(current),
                    current_created: listed_lineage(&volume.source, current, store)
                        .and_then(|own| own.source.created),
                    is_available: may_run(&unconstrained, node),
                    command: Repin::to_node(service, node, store).command(&service.name),
                });
            }
        }
        copies
    }

    /// Describes the copy, and introduces its command.
    pub(super) fn describe(&self) -> String {
        let Self { service, volume, node, current_node, .. } = self;
        let [created, current_created] = [self.created, self.current_created].map(|at| {
            at.map(|at| format!(" (created {})", at.format_date_time())).unwrap_or_default()
        });
        let first = if self.is_available { "" } else { "make that node available and " };
        format!(
            "Volume {volume} has an idle copy on {node}{created}. {service} uses the copy on \
             {current_node}{current_created}, whose data would stay there. To switch to the copy \
             on {node}, {first}run:"
        )
    }
}
