//! Applies session events to the UI state.

use skep_cluster::Timestamp;
use skep_session::{
    Event, LogFrame, LogSourceId, Token, access::NodeAccess, lifecycle::Runner,
    observer::Notification,
};

use crate::{
    operate::pending::Pending,
    popup::Popup,
    screen::logs::LogPane,
    state::{demo_history, effect::Effect, operations::Operations, storage::Storage},
    workspace::Workspace,
};

impl Workspace<'_> {
    /// Applies a session event. Several events may be applied before state is derived.
    pub(crate) fn handle_session_event(&mut self, event: Event, now: Timestamp) {
        self.cluster.set_now(now);
        self.cluster.needs_refresh = true;

        // A node's error stays on screen during each retry, so that it doesn't flicker.
        if let Event::Node(node, status) = &event
            && status.access == NodeAccess::Connecting
            && self.cluster.model.access_hint(node).is_some()
        {
            return;
        }
        if let Event::Node(node, status) = &event
            && status.access.is_connected()
            && !self.cluster.model.node_status(node).is_some_and(|old| old.access.is_connected())
        {
            self.cluster.model.storage.images.retry(node);
            self.cluster.model.storage.volumes.retry(node);
        }
        if let Event::Samples(batch) = &event
            && self.cluster.settings.is_demo
        {
            let now = self.cluster.manager_now();
            demo_history::backfill(self.cluster.model.live_mut(), batch, now);
        }

        // Most polls report no changes, so they do not trigger a redraw by themselves.
        self.cluster.dirty |= !matches!(event, Event::Update(..));
        match self.cluster.model.observer.handle_event(event) {
            Some(Notification::Connected { endpoint, is_failover }) => {
                if is_failover {
                    self.cluster.show_toast(format!("Now connected via {endpoint}"));
                }
                self.cluster.operations.runner.on_connect();
                self.operator().reload_swarm();
            }
            Some(Notification::SwarmChanged) => self.forget_swarm(),
            Some(Notification::Unhandled(event)) if Runner::handles(&event) => {
                self.operator().handle_runner_event(event);
            }
            Some(Notification::Unhandled(event)) => self.handle_response(event),
            None => {}
        }
    }

    /// Applies an event that is meant for the UI rather than for the observer.
    fn handle_response(&mut self, event: Event) {
        let Some(event) = self.screens.preview.handle_event(event, self.cluster.manager_now())
        else {
            return;
        };
        match event {
            // The observer has consumed these events.
            Event::Reply(_)
            | Event::Connection(..)
            | Event::Update(..)
            | Event::Managers(_)
            | Event::Usage(_)
            | Event::History(..)
            | Event::Onsets(_)
            | Event::Stays(_)
            | Event::Coverage(_)
            | Event::PastEvents(_)
            | Event::Node(..)
            | Event::Evidence(_)
            | Event::LogActivity(_)
            | Event::Samples(_)
            | Event::PastSamples(_)
            | Event::Drifts(_) => {}
            // The runner has consumed these.
            Event::Outcome(..)
            | Event::AuditFailed(..)
            | Event::ReadBack(_)
            | Event::MaintenanceDocument(_)
            | Event::StackRemains(..) => {}
            Event::EvidenceCost(pause) => self.cluster.pause_follow_ups(pause),
            Event::Containers(node, containers) => {
                let containers =
                    containers.map(|containers| (containers.items, containers.gaps.count));
                self.cluster.model.set_containers(&node, containers);
            }
            Event::DeployedFiles(files) => self.operator().handle_deployed_files(files),

            Event::AccessOffer(offer) => self.operator().offer_swarm_access(offer),

            // Forwards and jobs
            Event::Forward(token, event) => self.operator().handle_forward_event(token, event),
            Event::JobReady(job) => {
                self.cluster.effects.push(Effect::RunTask(self.cluster.no, job))
            }
            Event::Job(token, event) => self.operator().handle_job_event(token, event),

            // Writes and stored records
            Event::SwarmChanged(report) => self.operator().handle_swarm_report(*report),
            Event::OrphanedShells(messages) | Event::InterruptedWrites(messages) => {
                for message in messages {
                    self.cluster.show_warning(message);
                }
            }
            Event::SaveFailed(message) => self.cluster.toasts.append(message, self.cluster.now()),

            // Logs
            Event::Lines(token, source, frames) => self.handle_lines(token, &source, frames),
            Event::OlderLines(token, task, frames) => {
                if let Some(log) = self.log_for(token) {
                    log.push_older_frames(&task, frames);
                }
            }
            Event::LogSearch(token, source, update) => {
                if let Some(log) = &mut self.screens.logs.log {
                    log.push_search_update(token, &source, update);
                }
            }
            Event::LogEnd(..) | Event::LogPause(..) => {}
            Event::LogGap(token, task, from, to) => {
                if let Some(log) = self.log_for(token) {
                    log.push_gap(&task, from, to);
                }
            }
            Event::LogError(token, task, reason) => {
                if let Some(log) = self.log_for(token) {
                    log.followed.set_error(task, reason);
                }
            }
        }
    }

    /// Returns the open log, if the response with `token` is meant for it.
    fn log_for(&mut self, token: Token) -> Option<&mut LogPane> {
        self.screens.logs.log.as_mut().filter(|log| log.token == token)
    }

    /// Adds lines to the open log, and to the file that `:tee` has named.
    fn handle_lines(&mut self, token: Token, source: &LogSourceId, frames: Vec<LogFrame>) {
        if let Some(log) = self.log_for(token)
            && let Some(text) = log.push_frames(source, frames)
            && let Some(path) = log.tee.clone()
        {
            let write =
                Effect::Write { path, text, create_new: false, success_message: String::new() };
            self.cluster.effects.push(write);
        }
    }

    /// Discards plans, prompts and marks after the endpoint starts serving a different Swarm.
    fn forget_swarm(&mut self) {
        let had_plan = self.popups.iter().any(Popup::writes);
        self.popups.clear();
        self.screens.clear_marks();
        self.cluster.operations = Operations::default();
        *self.pending = Pending::default();
        self.cluster.stop_forwards(|_| true);
        self.cluster.model.storage = Storage::default();
        self.screens.errors.set_scope(Vec::new());
        self.screens.invalidate();

        let id: String = self.cluster.model.live().info().id.chars().take(12).collect();
        let plan_note = if had_plan { " The plan was discarded and nothing was sent." } else { "" };
        self.cluster.show_warning(format!("Now connected to a different Swarm ({id}).{plan_note}"));
    }
}
