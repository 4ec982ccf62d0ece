//! Opens views, and selects objects in them.

use skep_cluster::{ContainerId, NodeId, Subject};
use skep_session::Command;

use crate::{
    actions::{ActionKind, views::View},
    popup::{Page, PageKind, Popup},
    screen::{Screen, preview::Tab, tasks::TaskScope},
    state::disk_contents::{DiskContents, DiskKind},
    workspace::Workspace,
};

impl Workspace<'_> {
    /// Switches to `view`.
    pub(crate) fn go_to(&mut self, view: View) {
        self.multi_cluster.active = None;
        self.screens.go(view, self.cluster);
    }

    /// Opens `view` as its key does: without a scope, or for the selection if it needs an object.
    pub(super) fn open_view(&mut self, view: View) {
        match view {
            View::Tasks => self.screens.tasks.scope = TaskScope::All,
            View::Services => self.screens.services.clear_scope(),
            View::Errors => self.screens.errors.set_scope(Vec::new()),
            // If no log is open yet, open the log of the selected object.
            View::Logs
                if self.screens.logs.log.is_none() && self.view_state().single_target().is_ok() =>
            {
                self.open_logs();
            }
            View::Logs if !self.screens.visible().contains(&View::Logs) => {
                if let Some(log) = &mut self.screens.logs.log {
                    log.return_to_present();
                }
            }
            View::Map if let Some(node @ Subject::Node(_)) = self.view_state().subject() => {
                self.screens.map.select(&node, self.cluster);
            }
            View::Containers => {
                if let Some((node, container)) = self.selected_node_and_container() {
                    return self.open_containers_of(node, container);
                }
            }
            _ => {}
        }

        self.go_to(view);
    }

    /// Handles Esc. If that returns to an earlier view, the pages that were open there reopen.
    pub(super) fn go_back(&mut self) {
        let entry = self.screens.go_back(self.cluster);
        let pages = entry.and_then(|id| self.left_pages.remove(&id));
        self.popups.extend(pages.unwrap_or_default());
    }

    /// Opens the Tasks view, limited to `scope`.
    pub(crate) fn open_tasks(&mut self, scope: TaskScope) {
        self.go_to(View::Tasks);
        self.screens.tasks.open(scope);
    }

    /// Returns the selected node, or the node and container of the selected task.
    pub(crate) fn selected_node_and_container(&self) -> Option<(NodeId, Option<ContainerId>)> {
        match self.view_state().subject()? {
            Subject::Node(id) => Some((id, None)),
            Subject::Task(id, _) => {
                let task = self.cluster.model.store().task(&id)?;
                Some((task.node.clone()?, task.container.clone().map(ContainerId::from)))
            }
            _ => None,
        }
    }

    /// Opens the Containers view for `node`.
    pub(crate) fn open_containers_of(&mut self, node: NodeId, container: Option<ContainerId>) {
        self.cluster.send_command(Command::LogIn(node.clone()));
        self.screens.containers.open(node, container);
        self.go_to(View::Containers);
    }

    /// Opens the Disk tab of the selected node, or else of the node under the cursor in Nodes.
    pub(crate) fn show_disk(&mut self, selection: &[Subject]) {
        match selection {
            [node @ Subject::Node(_)] if self.screens.view != View::Nodes => self.show_object(node),
            _ => self.go_to(View::Nodes),
        }
        self.screens.preview.is_hidden = false;
        self.screens.preview.select_tab(Tab::Disk, self.cluster.now());
    }

    /// Lists the images, the volumes or the containers of `node`, whichever take the most space.
    fn list_disk(&mut self, node: NodeId) {
        let Some(contents) = DiskContents::of(&node, &self.cluster.model) else {
            return self.cluster.show_toast("The disk has not been measured yet.");
        };
        let kinds = [
            (DiskKind::Containers, View::Containers),
            (DiskKind::Logs, View::Containers),
            (DiskKind::Volumes, View::Volumes),
            (DiskKind::Images, View::Images),
        ];
        let largest = kinds.into_iter().max_by_key(|(kind, _)| contents.size(*kind));
        let has_large_logs = contents.size(DiskKind::Logs) > contents.size(DiskKind::Containers);

        self.go_to(largest.map_or(View::Images, |(_, view)| view));
        self.screens.containers.open(node.clone(), None);
        self.screens.set_disk_node(Some(node));
        for view in [View::Images, View::Volumes, View::Containers] {
            let column = if view == View::Containers && has_large_logs { "LOG" } else { "SIZE" };
            if let Some(rows) = self.screens.get_mut(view).rows_mut() {
                rows.set_filter("");
                rows.rank_by(column, None);
            }
        }
    }

    /// Lists the current and the earlier tasks of the selected service or node, or else all.
    pub(super) fn open_task_history(&mut self, selection: &[Subject]) {
        self.open_tasks(match selection {
            [Subject::Service(id)] => TaskScope::Service(id.clone()),
            [Subject::Node(id)] => TaskScope::Node(id.clone()),
            _ => TaskScope::All,
        });
        self.screens.tasks.shows_history = true;
    }

    pub(crate) fn drill_down(&mut self) {
        if let Some(node) = self.screens.preview.disk_node() {
            return self.list_disk(node.clone());
        }

        match self.view_state().subject() {
            Some(Subject::Service(id)) => self.open_tasks(TaskScope::Service(id)),
            Some(Subject::Node(id)) => self.open_tasks(TaskScope::Node(id)),
            Some(Subject::Task(..) | Subject::Container(..)) => self.describe(),
            Some(Subject::Other) | None => {}
            Some(other) => self.open_services(other),
        }
    }

    /// Opens the view that lists `subject` and selects it.
    pub(crate) fn show_object(&mut self, subject: &Subject) {
        let view = match subject {
            Subject::Service(_) => View::Services,
            Subject::Node(_) => View::Nodes,
            Subject::Task(_, service) => {
                self.open_tasks(TaskScope::Service(service.clone()));
                View::Tasks
            }
            Subject::Network(_) => View::Networks,
            Subject::Secret(_) => View::Secrets,
            Subject::Config(_) => View::Configs,
            Subject::Volume(_) => View::Volumes,
            Subject::Stack(_) => View::Stacks,
            Subject::Container(node, id) => {
                return self.open_containers_of(node.clone(), Some(id.clone()));
            }
            Subject::Other => return,
        };
        if view != View::Tasks {
            self.act_on(ActionKind::GoTo(view), &[]);
        }
        self.set_filter("");
        self.screens.get_mut(view).select(subject, self.cluster);
    }

    /// Opens the Services view, limited to services that use the given object.
    pub(crate) fn open_services(&mut self, subject: Subject) {
        self.go_to(View::Services);
        self.screens.services.open(Some(subject));
    }

    /// Opens the list related to `subject`, such as a service's tasks or a secret's services.
    pub(crate) fn jump_to(&mut self, subject: &Subject) {
        match subject {
            Subject::Service(id) => self.open_tasks(TaskScope::Service(id.clone())),
            Subject::Node(id) => self.open_tasks(TaskScope::Node(id.clone())),
            Subject::Task(_, service) => self.open_tasks(TaskScope::Service(service.clone())),
            Subject::Other => self.go_to(View::Events),
            Subject::Container(node, id) => {
                self.open_containers_of(node.clone(), Some(id.clone()));
            }
            other => self.open_services(other.clone()),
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
        match (self.screens.back.last(), self.popups.last()) {
            (_, Some(Popup::Line(_))) => {}
            (_, Some(_)) => drop(self.popups.splice(..0, pages)),
            (Some(origin), None) if self.screens.departures != departures => {
                let history = &self.screens.back;
                self.left_pages.retain(|id, _| history.iter().any(|entry| entry.id == *id));
                self.left_pages.insert(origin.id, pages);
            }
            (_, None) => {}
        }
    }
}
