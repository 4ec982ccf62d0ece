//! A cluster's screens and popups, and the data that they need.

use std::collections::HashMap;

use skep_base::sort::SharedSort;
use skep_cluster::{Node, NodeId, Subject};
use skep_triage::RuleId;

use crate::{
    actions::views::View,
    operate::pending::Pending,
    popup::{Page, PageKind, Popup},
    screen::{Cx, overview::node_meters, registry::Screens},
    state::{cluster::Cluster, settings::Customization},
    workspace::selection::Selection,
};

/// Maximum number of nodes to log in to when comparing versions. Each connection uses memory on
/// both ends.
const MAX_COMPARED_NODES: usize = 50;

/// A cluster's screens and the popups on top of them.
pub(crate) struct Layers {
    pub screens: Screens,
    /// The popup stack. The last popup has keyboard focus.
    pub popups: Vec<Popup>,
    /// The pages that Esc reopens, by the ID of their entry in the navigation history.
    pub left_pages: HashMap<u64, Vec<Popup>>,
    pub selection: Selection,
    pub pending: Pending,
}

impl Layers {
    /// Creates layers that show `view`, with no popups.
    pub fn new(view: View, hides_preview: bool, customization: &Customization) -> Self {
        let mut screens = Screens::new();
        screens.preview.is_hidden = hides_preview;
        for (view, layout) in &customization.columns {
            if *view == View::Usage {
                screens.usage_layout = layout.clone();
            } else if let Some(rows) = screens.get_mut(*view).rows_mut() {
                rows.set_layout(layout.clone());
            }
        }
        screens.start_with(view);
        Self {
            screens,
            popups: Vec::new(),
            left_pages: HashMap::new(),
            selection: Selection::default(),
            pending: Pending::default(),
        }
    }

    /// Returns true if a log filter is still being applied.
    pub fn is_filtering(&self) -> bool {
        self.screens.logs.log.as_ref().is_some_and(|log| log.followed.is_filtering())
    }

    /// Returns true if the visible task table has rows waiting to be updated.
    pub fn has_pending_rows(&self) -> bool {
        let screens = &self.screens;
        screens.visible().contains(&View::Tasks) && screens.tasks.has_deferred_work()
    }

    /// Returns true if any open page matches the predicate.
    fn has_page(&self, predicate: impl Fn(&PageKind) -> bool) -> bool {
        self.popups.iter().any(|popup| matches!(popup, Popup::Page(page) if predicate(&page.kind)))
    }

    /// Returns true if the stats page is open.
    pub fn shows_stats(&self) -> bool {
        self.has_page(|kind| matches!(kind, PageKind::Stats))
    }

    /// Returns the nodes whose engine and host details are needed on screen.
    ///
    /// These are the node of an open page, and the nodes whose host metrics the view shows. The
    /// versions page adds the connected manager, and the other nodes if node access is configured.
    pub fn visible_nodes(&self, cluster: &Cluster) -> Vec<NodeId> {
        let page = self.popups.iter().find_map(|popup| match popup {
            Popup::Page(page) => page.node(),
            _ => None,
        });
        let mut visible: Vec<NodeId> = page.into_iter().collect();
        if self.has_page(|kind| matches!(kind, PageKind::Versions)) {
            visible.push((&*cluster.model.live().info().manager_id).into());
            if cluster.settings.has_node_access {
                let mut nodes: Vec<&Node> = cluster.model.store().nodes().collect();
                nodes.shared_sort_by(|a, b| (&a.hostname, &a.id).cmp(&(&b.hostname, &b.id)));
                visible.extend(nodes.into_iter().take(MAX_COMPARED_NODES).map(|n| n.id.clone()));
            }
        }
        if self.screens.view == View::Map {
            visible.extend(cluster.readable_nodes(self.screens.map.metered_nodes()));
        }
        // A problem with a host would count as resolved once its metrics expire.
        let host_rules = [RuleId::NodeDiskLow, RuleId::NodeDiskFilling, RuleId::NodeMemoryLow];
        for problem in cluster.active_problems().filter(|p| host_rules.contains(&p.rule)) {
            if let Subject::Node(id) = &problem.subject
                && !visible.contains(id)
            {
                visible.push(id.clone());
            }
        }
        visible
    }

    /// Returns the nodes whose meters are on screen.
    pub fn metered_nodes(&self, cluster: &Cluster) -> Vec<NodeId> {
        let screens = &self.screens;
        if screens.view == View::Map {
            return screens.map.metered_nodes();
        }

        let is_listed = screens.is_shown(View::Nodes);
        let has_meters =
            screens.view == View::Nodes || is_listed && node_meters::are_wanted(cluster);
        if has_meters { screens.nodes.table.visible_rows().to_vec() } else { Vec::new() }
    }

    /// Returns the objects whose usage is on screen. A page or a form covers everything below it.
    pub fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        let covering = self.popups.iter().rev().find_map(|popup| match popup {
            Popup::Page(Page { kind: PageKind::Describe { subject, .. }, .. }) => {
                Some(vec![subject.clone()])
            }
            Popup::Page(_) => Some(Vec::new()),
            Popup::Form(form) => Some(Vec::from_iter(form.subject())),
            _ => None,
        });
        covering.unwrap_or_else(|| self.screens.sampled_subjects(cx))
    }

    /// Returns the node whose containers are on screen, unless the display is paused.
    pub fn container_node(&self, cluster: &Cluster) -> Option<NodeId> {
        let is_shown = self.screens.view == View::Containers && !cluster.model.is_paused();
        is_shown.then(|| self.screens.containers.node(cluster)).flatten()
    }

    /// Returns true if an open popup displays API and network usage.
    pub fn shows_usage(&self) -> bool {
        self.shows_stats() || self.popups.iter().any(|popup| matches!(popup, Popup::Help(_)))
    }
}
