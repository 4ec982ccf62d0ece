//! Applies session events to the UI state.

use skep_cluster::Timestamp;
use skep_session::{
    Event, LogFrame, LogSourceId, Token,
    access::NodeAccess,
    lifecycle::{Reading, Runner},
    observer::Notification,
};
use skep_triage::checks::reach::ReachReport;

use crate::{
    operate::pending::Pending,
    popup::{PageKind, Popup},
    screen::logs::LogPane,
    state::{demo_history, effect::Effect, operations::Operations, storage::Storage},
    workspace::{Workspace, input::Input},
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
            Event::Connection(..)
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
            | Event::ReadBack(..)
            | Event::StackRemains(..) => {}
            Event::EvidenceCost(pause) => self.cluster.pause_follow_ups(pause),
            Event::OtherContainers(node, samples) => {
                let now = self.cluster.manager_now();
                self.cluster.model.other_containers.record(node, samples, now);
            }
            Event::Containers(node, containers) => {
                let containers =
                    containers.map(|containers| (containers.items, containers.gaps.count));
                self.cluster.model.set_containers(&node, containers);
            }

            // Responses to the reads of operations
            Event::Documents(token, result) => self.operator().handle_documents(token, result),
            Event::ImageResolved(token, image) => {
                self.operator().handle_reading(token, Reading::Image(image))
            }
            Event::TagsListed(token, tags) => self.operator().handle_tags(token, tags),
            Event::TagsChecked(token, facts) => self.operator().handle_image_facts(token, facts),
            Event::Swarm(settings) => self.operator().handle_swarm(settings),
            Event::SwarmChanged(report) => self.operator().handle_swarm_report(*report),
            Event::Versions(token, read) => self.operator().handle_spec_history(token, read),
            Event::PastDeploys(token, read) => self.operator().handle_past_deploys(token, read),
            Event::StackRecorded(token, recorded) => {
                self.operator().stack_recorded(token, recorded)
            }
            Event::Refreshed(token, result) => self.handle_refreshed(token, result),
            Event::Directory(token, names) => match self.popups.last_mut() {
                Some(Popup::Arguments(form)) => form.handle_listing(token, &names),
                Some(Popup::Content(prompt)) => prompt.complete(token, &names),
                _ => {}
            },
            Event::DeployedFiles(files) => self.operator().handle_deployed_files(files),

            // Responses for pages
            Event::Stacks(token, result) => self.handle_stacks(token, result),
            Event::Raw(token, result) => self.handle_raw_document(token, result),
            Event::Storage(token, event) => self.operator().handle_storage_event(token, *event),
            Event::NetworkChecked(token, report) => {
                self.operator().handle_network_report(token, report);
            }
            Event::Reached(token, report) => self.handle_reach_report(token, report),
            Event::Sockets(_, checks) => self.cluster.handle_sockets(checks),

            // Shells, forwards and jobs
            Event::Shell(token, started) => self.operator().handle_shell_start(token, *started),
            Event::Forward(token, event) => self.operator().handle_forward_event(token, event),
            Event::ExposedPorts(token, ports) => self.operator().handle_exposed_ports(token, ports),
            Event::JobReady(job) => {
                self.cluster.effects.push(Effect::RunTask(self.cluster.no, job))
            }
            Event::Job(token, event) => self.operator().handle_job_event(token, event),

            // Writes and stored records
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
            Event::Errors(token, result) if self.screens.errors.expects(token) => {
                self.screens.errors.record(*result, self.cluster.manager_now());
            }
            Event::Errors(token, result) => self.cluster.record_release_errors(token, *result),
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

    /// Starts a confirmed plan if it still holds. Keys that were typed ahead apply only then, so
    /// that none can answer a new plan.
    fn handle_refreshed(&mut self, token: Token, result: Result<(), String>) {
        let keys = self.pending.take_held_keys(token);
        if self.operator().handle_refreshed(token, result) {
            self.screens.clear_marks();
            keys.into_iter().for_each(|key| self.handle_input(Input::Key(key), self.cluster.now()));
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

    /// Passes the result of a trace to the page or the `:why` that has asked for it.
    fn handle_reach_report(&mut self, token: Token, mut report: Result<ReachReport, String>) {
        if let Ok(report) = &mut report {
            report.add_logged_failures(self.cluster.model.live());
        }

        if let Some(Popup::Page(page)) =
            self.popups.iter_mut().rfind(|p| matches!(p, Popup::Page(_)))
            && let PageKind::Reach { token: pending, result } = &mut page.kind
            && *pending == token
        {
            *result = Some(report);
        } else if let Some(question) = &mut self.screens.problems.question
            && question.token == token
        {
            question.request = Some(report);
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

    fn handle_raw_document(
        &mut self,
        token: Token,
        mut result: Result<Box<serde_json::Value>, String>,
    ) {
        for popup in &mut *self.popups {
            let Popup::Page(page) = popup else { continue };
            if let PageKind::Compare(comparison) = &mut page.kind {
                match comparison.accept(token, result) {
                    Some(other) => result = other,
                    None => return,
                }
                continue;
            }
            match &mut page.kind {
                PageKind::Yaml { value: slot, token: page_token, .. }
                | PageKind::Describe { document: slot, token: page_token, .. }
                    if *page_token == token =>
                {
                    *slot = Some(result);
                    return;
                }
                _ => {}
            }
        }
    }
}
