//! Keeps what is on screen current, and requests the data that it needs.

use crate::{
    actions::views::View,
    popup::Popup,
    workspace::{Workspace, input::Input},
};

impl Workspace<'_> {
    /// Lets everything that has started a call take the results that have arrived.
    pub(crate) fn receive(&mut self) {
        self.cluster.receive();
        self.operator().receive();
        if let Some(keys) = self.pending.typed_ahead.take() {
            self.screens.clear_marks();
            keys.into_iter().for_each(|key| self.handle_input(Input::Key(key), self.cluster.now()));
        }

        for popup in &mut *self.popups {
            popup.behavior_mut().receive(self.cluster);
        }
        self.screens.preview.receive(self.cluster);
        self.screens.errors.receive(self.cluster.manager_now());
        if let Some(question) = &mut self.screens.problems.question {
            question.request.receive(self.cluster.model.live());
        }
    }

    /// Refreshes open pages, plans and logs, and requests any data that they need.
    pub(crate) fn refresh(&mut self, is_shown: bool) {
        self.operator().resume_returned();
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
        let disk_node = self.screens.disk_node.clone();
        // A clean-up discards the measurement.
        if let Some(node) = &disk_node
            && !model.storage.disk_measurements.contains_key(node)
        {
            self.cluster.measure_disk(node.clone());
        }
        match self.screens.view {
            View::Images => {
                let nodes =
                    disk_node.map_or_else(|| self.cluster.listed_nodes(), |node| vec![node]);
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
        // A hidden log keeps streaming, unless that would keep skep on a node that it must leave.
        let log = self.screens.logs.log.as_ref();
        let needs_node = log.is_some_and(|log| log.tasks.iter().any(|l| l.source.task().is_none()));
        let must_leave = needs_node && self.cluster.settings.thresholds.manager_only;
        if is_needed || must_leave || self.screens.preview.lacks_sessions() {
            self.screens.logs.set_suspended(!is_needed, self.cluster);
        }
        let is_typing = self.screens.focus() == View::Logs
            && matches!(self.popups.last(), Some(Popup::Line(prompt)) if prompt.is_filter());
        self.screens.logs.update_requests(self.cluster, is_typing);
    }
}
