//! Screen visibility, keyboard focus, and navigation between screens.

use skep_cluster::{ServiceId, Subject};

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
    /// Whether Services listed only the services of one object.
    has_service_scope: bool,
    /// The value of [`Screens::departures`] after this entry was added, which identifies the entry.
    pub id: u64,
}

impl Screens {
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

    /// Returns the object whose tasks the Overview shows, or `None` on other screens.
    pub fn task_parent(&self, cluster: &Cluster) -> Option<Subject> {
        if self.view != View::Overview {
            return None;
        }
        let view = if self.overview.shows_node_tasks { View::Nodes } else { View::Services };
        Some(self.get(view).subject(cluster).unwrap_or(Subject::Other))
    }

    /// Derives the context for `view` from the shared context `cx`.
    pub fn cx<'a>(&self, view: View, cx: Cx<'a>, task_parent: Option<&'a Subject>) -> Cx<'a> {
        let is_full_size = self.view != View::Overview || self.overview.zoomed;
        Cx { focused: self.focus() == view, is_full_size, task_parent, ..cx }
    }

    /// Refreshes the rows of the visible screens.
    pub fn refresh(&mut self, cx: Cx<'_>) {
        if self.view == View::All {
            self.all.counts = self.counts(cx.cluster);
        }
        for view in self.visible() {
            let task_parent = self.task_parent(cx.cluster);
            let cx = self.cx(*view, cx, task_parent.as_ref());
            self.get_mut(*view).refresh(cx);
        }
    }

    /// Returns the object count of each view on the All kinds screen.
    fn counts(&self, cluster: &Cluster) -> Vec<(View, Count)> {
        let others = View::ALL.iter().copied().filter(|v| !matches!(v, View::Overview | View::All));
        others.map(|view| (view, self.get(view).count(cluster))).collect()
    }

    /// Appends the services that the session should keep up to date for the visible screens.
    pub fn collect_polled_services(&self, cx: Cx<'_>, services: &mut Vec<ServiceId>) {
        let task_parent = self.task_parent(cx.cluster);
        for view in self.visible() {
            self.get(*view)
                .collect_polled_services(self.cx(*view, cx, task_parent.as_ref()), services);
        }
    }

    /// Returns the objects whose usage the visible screens need.
    pub fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        let parent = self.task_parent(cx.cluster);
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
        if view != self.view {
            self.remember_location();
            self.switch_to(view);
        }
        self.get_mut(view).on_open(false, cluster);
        self.preview.unzoom();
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
            has_service_scope: self.services.is_scoped(),
            id: self.departures,
        });
        if self.back.len() > MAX_HISTORY {
            self.back.remove(0);
        }
    }

    fn switch_to(&mut self, view: View) {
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
        if self.preview.is_zoomed {
            self.preview.unzoom();
        } else if self.focused_mut().handle_escape() {
        } else if self.has_visible_marks() {
            self.clear_marks();
        } else if self.overview.zoomed {
            self.overview.zoomed = false;
        } else if let Some(location) = self.back.pop() {
            self.switch_to(location.view);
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
            || self.preview.is_zoomed
            || !self.back.is_empty()
            || self.focused().handles_escape()
            || self.has_any_marks()
    }

    /// Moves the focus by `delta` panes on the Overview, or by `delta` views elsewhere.
    pub fn cycle_focus(&mut self, delta: isize, cluster: &Cluster) {
        if self.view == View::Overview {
            return self.focus_pane(self.overview.next(delta));
        }
        let index = View::ALL.iter().position(|v| *v == self.view).unwrap_or(0);
        let next = (index as isize + delta).rem_euclid(View::ALL.len() as isize) as usize;
        self.go(View::ALL[next], cluster);
    }

    /// Focuses a pane of the Overview.
    pub fn focus_pane(&mut self, pane: View) {
        self.overview.focus(pane);
        self.preview.unzoom();
        self.tasks.invalidate();
    }

    /// Returns true if the current view has a preview, is the Overview or has a pane on it.
    pub fn can_zoom(&self) -> bool {
        self.previews_focus() || self.view == View::Overview || self.overview.has_pane(self.view)
    }

    /// Zooms the preview of the focused list, or else the focused pane of the Overview.
    pub fn toggle_zoom(&mut self, cluster: &Cluster) {
        if self.preview.is_zoomed {
            self.preview.unzoom();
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
