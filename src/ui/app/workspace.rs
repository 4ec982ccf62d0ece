//! Mutable access to one cluster and its screens and popups, borrowed from the app.

use skep_base::sort::SharedSort;
use skep_cluster::{Node, NodeId, Subject};
use skep_session::Command;
use skep_triage::RuleId;

use crate::{
    app::{cluster::Cluster, settings::Request, startup_options::StartupOptions},
    operate::Operator,
    popup::{Contexts, Help, Page, PageKind, Popup},
    screen::{
        Cx, Screen,
        kinds::View,
        registry::{MultiClusterScreens, Screens},
        screen_state::ScreenState,
    },
};

/// Maximum number of nodes to log in to when comparing versions. Each connection uses memory on
/// both ends.
const MAX_COMPARED_NODES: usize = 50;

/// A cluster's screens and the popups on top of them.
pub(crate) struct Layers {
    pub screens: Screens,
    /// The popup stack. The last popup has keyboard focus.
    pub popups: Vec<Popup>,
}

impl Layers {
    /// Creates layers that show the initial view, with no popups.
    pub fn new(options: &StartupOptions) -> Self {
        let mut screens = Screens::new(options.view);
        screens.preview.is_hidden = options.hides_preview;
        for (view, layout) in &options.customization.columns {
            if let Some(rows) = screens.get_mut(*view).rows_mut() {
                rows.set_layout(layout.clone());
            }
        }
        Self { screens, popups: Vec::new() }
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
        visible.extend(cluster.readable_nodes(match self.screens.view {
            View::Nodes => self.screens.nodes.table.visible_rows().to_vec(),
            View::Map => self.screens.map.metered_nodes(),
            _ => Vec::new(),
        }));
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

/// A mutable borrow of one cluster and its screens and popups.
pub(crate) struct Workspace<'a> {
    pub cluster: &'a mut Cluster,
    pub screens: &'a mut Screens,
    pub popups: &'a mut Vec<Popup>,
    pub multi_cluster: &'a mut MultiClusterScreens,
}

impl Workspace<'_> {
    /// Returns a read-only view of the workspace.
    pub(crate) fn view_state(&self) -> ScreenState<'_> {
        let screens = &*self.screens;
        let multi_cluster = &*self.multi_cluster;
        ScreenState { cluster: self.cluster, screens, multi_cluster, parent_popup: None }
    }

    /// Returns the component that runs operations on the cluster.
    pub(crate) fn operator(&mut self) -> Operator<'_> {
        Operator { cluster: self.cluster, popups: self.popups }
    }

    /// Returns the screen that has keyboard focus.
    pub(crate) fn screen_mut(&mut self) -> &mut dyn Screen {
        match self.multi_cluster.screen_mut() {
            Some(overlay) => overlay,
            None => self.screens.focused_mut(),
        }
    }

    /// Runs `action`, which was started from `pages`, so that Esc returns to those pages.
    pub(crate) fn leave_pages(&mut self, mut pages: Vec<Popup>, action: impl FnOnce(&mut Self)) {
        let departures = self.screens.departures;
        self.screens.page_subject = pages.last().map(|popup| match popup {
            Popup::Page(page) => page.subject().unwrap_or(Subject::Other),
            _ => Subject::Other,
        });
        action(self);
        self.screens.page_subject = None;
        // A plugin runs for as long as its page exists.
        pages.retain(|page| !matches!(page, Popup::Page(Page { kind: PageKind::Plugin(_), .. })));
        match (self.screens.back.last_mut(), self.popups.last()) {
            (_, Some(Popup::Line(_))) => {}
            (_, Some(_)) => drop(self.popups.splice(..0, pages)),
            (Some(origin), None) if self.screens.departures != departures => origin.pages = pages,
            (_, None) => {}
        }
    }

    /// Opens the key help for `context`.
    pub(crate) fn open_help(&mut self, help: Help) {
        self.cluster.send_command(Command::Usage);
        self.cluster.requests.push(Request::HelpUsed);
        self.popups.push(Popup::Help(help));
    }

    /// Opens the stats page, which shows skep's resource usage.
    pub(crate) fn open_stats(&mut self) {
        self.cluster.send_command(Command::Usage);
        self.popups.push(Popup::Page(Page::new("Resource usage".into(), PageKind::Stats)));
    }

    /// Opens the page that compares the versions of all nodes.
    pub(crate) fn open_versions(&mut self) {
        self.popups.push(Popup::Page(Page::new("Versions".into(), PageKind::Versions)));
    }

    /// Opens the list of available contexts and probes their endpoints.
    pub(crate) fn open_contexts(&mut self) {
        self.cluster.requests.push(Request::Probe);
        self.popups.push(Popup::Contexts(Contexts::default()));
    }

    /// Pauses or resumes the display.
    pub(crate) fn toggle_pause(&mut self) {
        let now = self.cluster.now();
        let model = &mut self.cluster.model;
        let log = self.screens.logs.log.as_mut();
        if model.is_paused() {
            model.resume();
            if let Some(log) = log {
                log.follow();
            }
            self.screens.invalidate();
        } else {
            model.pause(now);
            if let Some(log) = log.filter(|log| log.is_following()) {
                log.toggle_follow();
            }
        }
    }

    /// Refreshes open pages, plans and logs, and requests any data that they need.
    pub(crate) fn refresh(&mut self, is_shown: bool) {
        self.resume_deferred();
        self.refresh_page();
        self.refresh_plans();
        self.refresh_evidence(is_shown);
        self.cluster.update_releases(is_shown);
        let mut previewed = Vec::new();
        if is_shown {
            self.track_selection();
            previewed = self.screens.preview_subjects(self.cluster);
        }
        self.screens.preview.update(previewed, self.cluster);
        // The preview stops its streams first, because the full log may need their SSH sessions.
        self.refresh_logs();
        let shows_errors = is_shown && self.screens.view == View::Errors;
        self.screens.errors.update_requests(self.cluster, shows_errors);
        if is_shown {
            self.refresh_storage();
        }
    }

    /// Requests the images or volumes that are on screen and have not been read recently.
    fn refresh_storage(&mut self) {
        let model = &self.cluster.model;
        if !self.cluster.is_live() || !model.live().is_loaded() || model.is_paused() {
            return;
        }
        match self.screens.view {
            View::Images => {
                let nodes = self.cluster.listed_nodes();
                self.cluster.refresh_images(nodes);
            }
            View::Nodes => {
                let rows = self.screens.nodes.table.visible_rows().to_vec();
                let nodes = self.cluster.accessible_nodes(rows);
                self.cluster.refresh_images(nodes);
            }
            View::Volumes => self.cluster.refresh_volumes(),
            _ => {}
        }
    }

    /// Updates unconfirmed plans to reflect the current cluster state.
    fn refresh_plans(&mut self) {
        for popup in &mut *self.popups {
            if let Popup::Plan(plan) = popup {
                plan.refresh(self.cluster);
            }
        }
    }

    /// Requests the last log lines of the selected problem's evidence task when that task changes.
    fn refresh_evidence(&mut self, is_shown: bool) {
        let shown = is_shown && self.screens.view == View::Problems;
        self.cluster.set_problems_shown(shown);
        let evidence_task =
            if shown { self.screens.problems.evidence_task(self.cluster) } else { None };
        let detail = &mut self.screens.problems.detail;
        if evidence_task != detail.requested_task {
            detail.requested_task.clone_from(&evidence_task);
            if let Some(task) = evidence_task {
                self.cluster.model.observer.request_task_output(&task);
                self.cluster.send_observer_commands();
            }
        }
        if shown {
            self.screens.problems.refresh_answer(self.cluster);
        }
    }

    fn refresh_logs(&mut self) {
        let is_needed = self.screens.view == View::Logs
            || self.screens.logs.log.as_ref().is_some_and(|log| log.tee.is_some());
        if is_needed || self.screens.preview.lacks_sessions() {
            self.screens.logs.set_suspended(!is_needed, self.cluster);
        }
        let is_typing = self.screens.focus() == View::Logs
            && matches!(self.popups.last(), Some(Popup::Line(prompt)) if prompt.is_filter());
        self.screens.logs.update_requests(self.cluster, is_typing);
    }
}
