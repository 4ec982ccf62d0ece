//! Mutable access to one cluster and its screens and popups, borrowed from the app.

use crate::{
    cluster::{Node, NodeId, Timestamp},
    session::{Command, Event},
    ui::{
        app::{cluster::Cluster, settings::Request},
        input::actions::KeyContext,
        popup::{Contexts, Help, Page, PageKind, Popup},
        screen::{
            Screen,
            below::Below,
            kinds::View,
            registry::{Screens, Together},
        },
    },
};

/// Maximum number of nodes to log in to when comparing versions. Each connection uses memory on
/// both ends.
const COMPARED: usize = 50;

/// A cluster's screens and the popups on top of them.
pub(in crate::ui) struct Layers {
    pub screens: Screens,
    /// The popup stack. The last popup has keyboard focus.
    pub popups: Vec<Popup>,
}

impl Layers {
    /// Creates layers that show `view`, with no popups.
    pub fn new(view: View) -> Self {
        Self { screens: Screens::new(view), popups: Vec::new() }
    }

    /// Returns true if a log filter is still being applied.
    pub fn is_filtering(&self) -> bool {
        self.screens.logs.log.as_ref().is_some_and(|log| log.buffer.is_filtering())
    }

    /// Returns true if the visible task table has rows waiting to be updated.
    pub fn is_behind(&self) -> bool {
        let screens = &self.screens;
        screens.visible().contains(&View::Tasks) && screens.tasks.is_behind()
    }

    /// Returns true if any open page matches the predicate.
    fn shows(&self, is_so: impl Fn(&PageKind) -> bool) -> bool {
        self.popups.iter().any(|o| matches!(o, Popup::Page(page) if is_so(&page.kind)))
    }

    /// Returns true if the stats page is open.
    pub fn shows_stats(&self) -> bool {
        self.shows(|kind| matches!(kind, PageKind::Stats))
    }

    /// Returns the nodes whose engine and host details are needed on screen.
    ///
    /// This always includes the node of an open page. The node list and the versions page add the
    /// connected manager, which needs no login, and their other nodes if node access is configured.
    pub fn looks(&self, cluster: &Cluster) -> Vec<NodeId> {
        let page = self.popups.iter().find_map(|popup| match popup {
            Popup::Page(page) => page.node(),
            _ => None,
        });
        let mut looks: Vec<NodeId> = page.into_iter().collect();
        let compares = self.shows(|kind| matches!(kind, PageKind::Versions));
        if compares || self.screens.view == View::Nodes {
            looks.push((&*cluster.model.live().info().manager_id).into());
        }
        if !cluster.settings.logs_in_to_nodes {
            return looks;
        }
        if compares {
            let mut nodes: Vec<&Node> = cluster.model.store.nodes().collect();
            nodes.sort_by(|a, b| (&a.hostname, &a.id).cmp(&(&b.hostname, &b.id)));
            looks.extend(nodes.into_iter().take(COMPARED).map(|node| node.id.clone()));
        } else if self.screens.view == View::Nodes {
            looks.extend(self.screens.nodes.table.in_window().iter().cloned());
        }
        looks
    }

    /// Returns the node whose containers are on screen, unless the display is paused.
    pub fn listed_node(&self, cluster: &Cluster) -> Option<NodeId> {
        let is_shown = self.screens.view == View::Containers && !cluster.model.is_paused();
        is_shown.then(|| self.screens.containers.node(cluster)).flatten()
    }

    /// Returns true if an open popup displays API and network usage.
    pub fn shows_costs(&self) -> bool {
        self.shows_stats() || self.popups.iter().any(|o| matches!(o, Popup::Help(_)))
    }
}

/// A mutable borrow of one cluster and its screens and popups.
pub(in crate::ui) struct Workspace<'a> {
    pub cluster: &'a mut Cluster,
    pub screens: &'a mut Screens,
    pub popups: &'a mut Vec<Popup>,
    pub together: &'a mut Together,
}

impl Workspace<'_> {
    /// Returns a read-only view of the workspace.
    pub(in crate::ui) fn below(&self) -> Below<'_> {
        let (screens, together) = (&*self.screens, &*self.together);
        Below { cluster: self.cluster, screens, together, beneath: None }
    }

    /// Returns the screen that has keyboard focus.
    pub(in crate::ui) fn screen_mut(&mut self) -> &mut dyn Screen {
        match self.together.screen_mut() {
            Some(over) => over,
            None => self.screens.focused_mut(),
        }
    }

    /// Applies a session event. Several events may be applied before state is derived.
    pub(in crate::ui) fn hear(&mut self, event: Event, now: Timestamp) {
        self.cluster.now = now;
        self.cluster.has_news = true;
        // Most polls report no changes, so they do not trigger a redraw by themselves.
        self.cluster.dirty |= !matches!(event, Event::Heard(..));
        self.session_event(event);
    }

    /// Opens the key help for `context`.
    pub(in crate::ui) fn open_help(&mut self, context: KeyContext) {
        self.cluster.command(Command::Usage);
        self.cluster.requests.push(Request::HelpUsed);
        self.popups.push(Popup::Help(Help::new(context)));
    }

    /// Opens the stats page, which shows skep's resource usage.
    pub(in crate::ui) fn open_stats(&mut self) {
        self.cluster.command(Command::Usage);
        self.popups.push(Popup::Page(Page::new("Resource usage".into(), PageKind::Stats)));
    }

    /// Opens the page that compares the versions of all nodes.
    pub(in crate::ui) fn open_versions(&mut self) {
        self.popups.push(Popup::Page(Page::new("Versions".into(), PageKind::Versions)));
    }

    /// Opens the list of available contexts and probes their endpoints.
    pub(in crate::ui) fn open_contexts(&mut self) {
        self.cluster.requests.push(Request::Greet);
        self.popups.push(Popup::Contexts(Contexts::default()));
    }

    /// Pauses or resumes the display.
    pub(in crate::ui) fn pause(&mut self) {
        let model = &mut self.cluster.model;
        let log = self.screens.logs.log.as_mut();
        if model.is_paused() {
            model.resume();
            if let Some(log) = log {
                log.follow();
            }
            self.screens.stale();
        } else {
            model.pause(self.cluster.now);
            if let Some(log) = log.filter(|log| log.follows()) {
                log.toggle_hold();
            }
        }
    }

    /// Refreshes open pages, plans and logs, and requests any data that they need.
    pub(in crate::ui) fn refresh(&mut self, is_shown: bool) {
        self.refresh_page();
        self.refresh_plans();
        self.refresh_evidence(is_shown);
        self.refresh_logs();
    }

    /// Updates unconfirmed plans to reflect the current cluster state.
    fn refresh_plans(&mut self) {
        for popup in &mut *self.popups {
            match popup {
                Popup::Plan(plan) => plan.keep_up(self.cluster),
                Popup::StackPlan(stack) => stack.keep_up(self.cluster),
                _ => {}
            }
        }
    }

    /// Requests the last log lines of the selected problem's evidence task when that task changes.
    fn refresh_evidence(&mut self, is_shown: bool) {
        let shown = is_shown && self.screens.view == View::Problems;
        let witness = if shown { self.screens.problems.witness(self.cluster) } else { None };
        let detail = &mut self.screens.problems.detail;
        if witness != detail.asked {
            detail.last_lines = None;
            detail.asked.clone_from(&witness);
            if let Some(task) = witness {
                self.cluster.command(Command::LastLines(task));
            }
        }
    }

    fn refresh_logs(&mut self) {
        let Some(log) = &mut self.screens.logs.log else { return };
        log.work();
        if log.update_tasks(self.cluster.model.live()) {
            let command = Command::Logs(log.token, log.tasks.clone());
            self.cluster.command(command);
        }
    }
}
