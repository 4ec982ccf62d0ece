//! Screen visibility, keyboard focus, and navigation between screens.

use skep_cluster::{NodeId, ServiceId, Subject};

use crate::{
    actions::views::{MultiClusterView, View},
    screen::{
        Count, Cx, Screen,
        overview::PANES,
        registry::{MultiClusterScreens, Screens},
        tasks::TaskScope,
    },
    state::cluster::Cluster,
};

/// Maximum number of views in the navigation history.
const MAX_HISTORY: usize = 50;

/// A screen that Esc returns to.
pub(crate) struct Location {
    view: View,
    scope: TaskScope,
    /// The focused pane of the Overview.
    pane: View,
    is_zoomed: bool,
    is_preview_zoomed: bool,
    shows_usage: bool,
    disk_node: Option<NodeId>,
    /// Whether Services listed only the services of one object.
    has_service_scope: bool,
    /// The value of [`Screens::departures`] after this entry was added, which identifies the entry.
    pub id: u64,
}

impl Screens {
    /// Shows `view` as the first screen.
    pub fn start_with(&mut self, view: View) {
        self.view = if view == View::Usage { View::Services } else { view };
        self.show_usage(view == View::Usage);
    }

    /// Returns the focused view. On the Overview, this is the focused pane.
    pub fn focus(&self) -> View {
        match self.view {
            View::Overview => self.overview.pane(),
            view => view,
        }
    }

    /// Returns the focused screen.
    pub fn focused(&self) -> &dyn Screen {
        self.get(self.focus())
    }

    pub fn focused_mut(&mut self) -> &mut dyn Screen {
        self.get_mut(self.focus())
    }

    /// Returns the views that may be visible in the current layout.
    pub fn visible(&self) -> &'static [View] {
        match self.view {
            View::Overview => &PANES,
            view => {
                let index = View::ALL.iter().position(|other| *other == view).unwrap_or(0);
                &View::ALL[index..=index]
            }
        }
    }

    /// Returns the object whose tasks the Overview shows, or the node whose disk is listed.
    pub fn parent(&self, cluster: &Cluster) -> Option<Subject> {
        if self.view != View::Overview {
            return self.disk_node.clone().map(Subject::Node);
        }
        let view = if self.overview.shows_node_tasks { View::Nodes } else { View::Services };
        Some(self.get(view).subject(cluster).unwrap_or(Subject::Other))
    }

    /// Derives the context for `view` from the shared context `cx`.
    pub fn cx<'a>(&self, view: View, cx: Cx<'a>, parent: Option<&'a Subject>) -> Cx<'a> {
        let is_full_size = self.view != View::Overview || self.overview.zoomed;
        let focused = self.focus() == view && !self.preview.is_focused;
        Cx { focused, is_full_size, parent, ..cx }
    }

    /// Refreshes the rows of the visible screens.
    pub fn refresh(&mut self, cx: Cx<'_>) {
        if self.view == View::All {
            self.all.counts = self.counts(cx.cluster);
        }
        for view in self.visible() {
            let parent = self.parent(cx.cluster);
            let cx = self.cx(*view, cx, parent.as_ref());
            self.get_mut(*view).refresh(cx);
        }
        // Without this, the charts could open on a service that does nothing.
        if self.shows_sidebar() && self.focus() == View::Services {
            self.services.select_busiest(&cx.cluster.model);
        }
    }

    /// Returns the object count of each view on the All kinds screen.
    fn counts(&self, cluster: &Cluster) -> Vec<(View, Count)> {
        let is_listed =
            |view: &View| view.host() == *view && !matches!(view, View::Overview | View::All);
        let others = View::ALL.iter().copied().filter(is_listed);
        others.map(|view| (view, self.get(view).count(cluster))).collect()
    }

    /// Appends the services that the session should keep up to date for the visible screens.
    pub fn collect_polled_services(&self, cx: Cx<'_>, services: &mut Vec<ServiceId>) {
        let parent = self.parent(cx.cluster);
        for view in self.visible() {
            self.get(*view).collect_polled_services(self.cx(*view, cx, parent.as_ref()), services);
        }
    }

    /// Returns the objects whose usage the visible screens need.
    pub fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        let parent = self.parent(cx.cluster);
        let views = self.visible().iter().filter(|view| self.is_on_screen(**view));
        views
            .flat_map(|view| self.get(*view).sampled_subjects(self.cx(*view, cx, parent.as_ref())))
            .chain(self.preview.sampled_subject())
            .collect()
    }

    /// Forces every screen to rebuild its rows on the next refresh.
    pub fn invalidate(&mut self) {
        for view in &View::ALL[1..] {
            self.get_mut(*view).invalidate();
        }
    }

    /// Returns true if a visible list has marks, even on rows hidden by a filter.
    fn has_visible_marks(&self) -> bool {
        self.visible().iter().any(|view| self.has_marks(*view))
    }

    /// Returns true if any list has marks, whether or not it is visible.
    fn has_any_marks(&self) -> bool {
        View::ALL[1..].iter().any(|view| self.has_marks(*view))
    }

    fn has_marks(&self, view: View) -> bool {
        self.get(view).rows().is_some_and(|rows| rows.has_marks())
    }

    /// Clears the marks on all screens.
    pub fn clear_marks(&mut self) {
        for view in &View::ALL[1..] {
            if let Some(rows) = self.get_mut(*view).rows_mut() {
                rows.clear_marks();
            }
        }
    }

    /// Switches to a view. If the view is already shown, it may reset to its initial position.
    pub fn go(&mut self, view: View, cluster: &Cluster) {
        let shows_usage = view == View::Usage;
        let view = if shows_usage { self.usage_list() } else { view };
        if view != self.view || shows_usage != self.shows_usage || self.disk_node.is_some() {
            self.remember_location();
            self.switch_to(view);
        }
        self.show_usage(shows_usage);
        self.get_mut(view).on_open(false, cluster);
        self.preview.unfocus();
        self.reset_overview_scope();
        self.overview.zoomed = false;
        self.tasks.invalidate();
    }

    /// Adds the current screen to the history.
    pub fn remember_location(&mut self) {
        self.departures += 1;
        self.back.push(Location {
            view: self.view,
            scope: self.tasks.scope.clone(),
            pane: self.overview.pane(),
            is_zoomed: self.overview.zoomed,
            is_preview_zoomed: self.preview.is_zoomed,
            shows_usage: self.shows_usage,
            disk_node: self.disk_node.clone(),
            has_service_scope: self.services.is_scoped(),
            id: self.departures,
        });
        if self.back.len() > MAX_HISTORY {
            self.back.remove(0);
        }
    }

    /// Limits Images, Volumes and Containers to `node`, or lifts that limit.
    pub fn set_disk_node(&mut self, node: Option<NodeId>) {
        if self.disk_node != node {
            for view in [View::Images, View::Volumes, View::Containers] {
                self.get_mut(view).rows_mut().into_iter().for_each(|rows| rows.restore_order());
            }
            self.disk_node = node;
            self.invalidate();
        }
    }

    fn switch_to(&mut self, view: View) {
        self.show_usage(false);
        self.set_disk_node(None);
        if view != self.view {
            self.last = Some((self.view, self.tasks.scope.clone()));
            self.view = view;
        }
    }

    /// Switches to the view that was shown before this one. Doing so twice returns here.
    pub fn go_to_last_view(&mut self, cluster: &Cluster) {
        if let Some((view, scope)) = self.last.take() {
            self.go(view, cluster);
            self.tasks.scope = scope;
        }
    }

    /// Clears the Services screen's scope on the Overview, which always shows all services.
    fn reset_overview_scope(&mut self) {
        if self.view == View::Overview {
            self.services.clear_scope();
        }
    }

    /// Handles Esc by clearing a filter or the marks, closing a detail pane, or returning to the
    /// previous screen. Returns the ID of the history entry if it has returned to one.
    pub fn go_back(&mut self, cluster: &Cluster) -> Option<u64> {
        if self.preview.has_focus() {
            self.preview.unfocus();
        } else if self.focused_mut().handle_escape() {
        } else if self.has_visible_marks() {
            self.clear_marks();
        } else if self.overview.zoomed {
            self.overview.zoomed = false;
        } else if let Some(location) = self.back.pop() {
            self.switch_to(location.view);
            self.show_usage(location.shows_usage);
            self.set_disk_node(location.disk_node);
            self.tasks.scope = location.scope;
            if location.view == View::Services && !location.has_service_scope {
                self.services.clear_scope();
            }
            self.focus_pane(location.pane);
            self.overview.zoomed = location.is_zoomed;
            self.preview.is_zoomed = location.is_preview_zoomed;
            self.get_mut(location.view).on_open(true, cluster);
            self.reset_overview_scope();
            return Some(location.id);
        } else if self.has_any_marks() {
            self.clear_marks();
        } else {
            self.switch_to(View::Overview);
            self.reset_overview_scope();
        }
        None
    }

    /// Returns true if Esc would have any effect.
    pub fn can_go_back(&self) -> bool {
        self.view != View::Overview
            || self.overview.zoomed
            || self.preview.has_focus()
            || !self.back.is_empty()
            || self.focused().handles_escape()
            || self.has_any_marks()
    }

    /// Returns true if the next pane is the preview of the focused list.
    pub fn can_focus_preview(&self) -> bool {
        self.previews_focus() && !self.preview.has_focus() && !self.preview.lacks_room.get()
    }

    /// Moves the focus to the next or the previous pane. A preview follows its list.
    pub fn cycle_focus(&mut self, delta: isize, cluster: &Cluster) {
        let has_panes = self.view == View::Overview;
        if self.can_focus_preview() && (delta > 0 || !has_panes) {
            self.preview.is_focused = true;
        } else if self.preview.has_focus() && (delta < 0 || !has_panes) {
            self.preview.unfocus();
        } else if has_panes {
            self.focus_pane(self.overview.next(delta));
        } else if let Some(tab) = self.next_tab(delta) {
            self.open_tab(tab, cluster);
        }
    }

    /// Focuses a pane of the Overview.
    pub fn focus_pane(&mut self, pane: View) {
        self.overview.focus(pane);
        self.preview.unfocus();
        self.tasks.invalidate();
    }

    /// Returns true if the current view has a preview, is the Overview or has a pane on it.
    pub fn can_zoom(&self) -> bool {
        self.previews_focus() || self.view == View::Overview || self.overview.has_pane(self.view)
    }

    /// Zooms the preview of the focused list, or else the focused pane of the Overview.
    pub fn toggle_zoom(&mut self, cluster: &Cluster) {
        if self.preview.is_zoomed {
            self.preview.unfocus();
        } else if self.previews_focus() {
            self.preview.is_zoomed = true;
        } else if self.view == View::Overview {
            self.overview.zoomed = !self.overview.zoomed;
        } else if self.can_zoom() {
            // A full-size view is already zoomed, so return to its pane on the Overview.
            let focus = self.focus();
            self.go(View::Overview, cluster);
            self.overview.focus(focus);
        }
    }
}

impl MultiClusterScreens {
    /// Shows a multi-cluster screen, or hides it if it is already shown.
    pub fn toggle(&mut self, view: MultiClusterView, cluster: &Cluster) {
        self.active = if self.active == Some(view) { None } else { Some(view) };
        if let Some(screen) = self.screen_mut() {
            screen.on_open(false, cluster);
        }
    }
}
