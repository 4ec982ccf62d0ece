//! Applies session events to the UI state.

use crate::{
    cluster::{Delta, EntryLevel, Leaderless, Store, Timestamp},
    session::{ConnectionStatus, Event, Generation, Token},
    ui::{
        app::{
            Effect, cluster::Cluster, connection::ConnectionState, settings::Settings,
            workspace::Workspace,
        },
        operate::operations::Operations,
        popup::{PageKind, Popup},
    },
};

impl Cluster {
    fn handle_connection_change(&mut self, generation: Generation, state: ConnectionStatus) {
        self.connection.generation = generation;
        let at = self.now.add_nanos(self.connection.skew);
        self.connection.state = match state {
            // Keep showing the disconnect and its reason while reconnecting.
            ConnectionStatus::Connecting { .. }
                if matches!(self.connection.state, ConnectionState::Lost { .. }) =>
            {
                return;
            }
            ConnectionStatus::Connecting { endpoint } => ConnectionState::Connecting { endpoint },
            ConnectionStatus::Live { endpoint, skew, .. } => {
                let previous = self.connection.last_endpoint.replace(endpoint.clone());
                match previous.filter(|previous| *previous != endpoint) {
                    Some(_) => {
                        self.show_toast(format!("now connected via {endpoint}"));
                        self.connection
                            .history
                            .restored(self.now, format!("now connected via {endpoint}"));
                    }
                    None if matches!(self.connection.state, ConnectionState::Lost { .. }) => {
                        self.connection.history.restored(self.now, "reconnected".into());
                    }
                    None => {}
                }
                self.connection.skew = skew;
                // Reissue any read-back request that was pending on the old connection.
                self.operations.reading_back = None;
                self.operations.read_back_at = None;
                self.read_back();
                ConnectionState::Live { endpoint }
            }
            ConnectionStatus::Lost { endpoint, reason, retry_in: wait, leaderless } => {
                if let Some(told) = leaderless {
                    let told = Delta::Leaderless(Leaderless { since: at, ..*told });
                    self.model.live_mut().apply(told, at);
                }
                let is_new = !matches!(self.connection.state, ConnectionState::Lost { .. });
                if is_new && self.connection.history.lost(&reason) {
                    self.add_journal_entry(
                        at,
                        format!("connection lost: {reason}"),
                        EntryLevel::Bad,
                    );
                }
                let wait = i64::try_from(wait.as_nanos()).unwrap_or(0);
                ConnectionState::Lost { endpoint, reason, retry_at: self.now.add_nanos(wait) }
            }
        };
    }

    pub(in crate::ui) fn add_journal_entry(
        &mut self,
        at: Timestamp,
        text: String,
        severity: EntryLevel,
    ) {
        let store: &mut Store = self.model.live_mut();
        store.record_note(at, "skep", text, severity);
    }

    /// Records a warning in the journal and shows it until a key is pressed.
    pub(in crate::ui) fn show_warning(&mut self, text: String) {
        self.add_journal_entry(self.now, text.clone(), EntryLevel::Bad);
        self.show_sticky_toast(text);
    }

    /// Merges the settings of another configured cluster that turned out to be the same Swarm.
    pub(in crate::ui) fn merge_settings(&mut self, other: Settings) {
        let message = format!("merged with '{}', which is the same Swarm", other.name);
        self.add_journal_entry(self.now, message, EntryLevel::Note);
        if !self.settings.has_custom_name && other.has_custom_name {
            self.settings.name = other.name;
            self.settings.has_custom_name = true;
            self.settings.color = other.color;
        }
        self.settings.production |= other.production;
        // The stricter permissions win.
        self.settings.grant = match (self.settings.grant.take(), other.grant) {
            (Some(ours), Some(theirs)) => Some(if theirs.requires_typed_confirmation() {
                ours.typed_confirmation()
            } else {
                ours
            }),
            _ => None,
        };
        self.settings.shell = match (self.settings.shell.take(), other.shell) {
            (Some(ours), Some(theirs)) => Some(if theirs.requires_typed_confirmation() {
                ours.typed_confirmation()
            } else {
                ours
            }),
            _ => None,
        };
    }
}

impl Workspace<'_> {
    pub(in crate::ui) fn apply_session_event(&mut self, event: Event) {
        match event {
            Event::Connection(generation, state) => {
                self.cluster.handle_connection_change(generation, state)
            }
            Event::Update(generation, deltas, at) => {
                if generation < self.cluster.connection.generation {
                    return;
                }
                self.cluster.connection.last_update = Some(self.cluster.now);
                let previous_id = self.cluster.model.live().info().id.clone();
                let store = self.cluster.model.live_mut();
                for delta in deltas {
                    store.apply(delta, at);
                }
                if !previous_id.is_empty() && self.cluster.model.live().info().id != previous_id {
                    self.forget_swarm();
                }
            }
            Event::Managers(lines) => self.cluster.connection.managers = lines,
            Event::History(entries, muted) => {
                self.cluster.model.live_mut().load_history(entries);
                self.cluster.triage.restore_suppressed(muted);
            }
            Event::Onsets(onsets) => {
                self.cluster.model.live_mut().load_onsets(onsets);
            }
            Event::LastLines(task, lines) => {
                self.cluster.handle_log_tail(&task, &lines);
                // Ignore a late response, which would appear under the wrong problem.
                if self.screens.problems.detail.requested_task.as_ref() == Some(&task) {
                    self.screens.problems.detail.last_lines = Some((task, lines));
                }
            }
            Event::Node(node, status) => {
                self.cluster.connection.needs_exit_details = true;
                self.cluster.model.set_node_status(node, *status);
            }
            Event::Containers(node, containers) => {
                let containers =
                    containers.map(|containers| (containers.items, containers.gaps.count));
                self.cluster.model.set_containers(&node, containers);
            }
            Event::ContainerExited(task, end) => {
                let at = self.cluster.now.add_nanos(self.cluster.connection.skew);
                self.cluster.model.live_mut().apply(Delta::ContainerExited(task, end), at);
            }
            Event::Usage(usage) => self.cluster.connection.usage = Some(usage),
            Event::Documents(token, result) => self.documents(token, result),
            Event::Versions(token, read) => self.handle_spec_history(token, read),
            Event::PastDeploys(token, read) => self.handle_past_deploys(token, read),
            Event::StackRecorded(token, recorded) => self.stack_recorded(token, recorded),
            Event::Directory(token, names) => {
                if let Some(Popup::StackFiles(prompt)) = self.popups.last_mut() {
                    prompt.complete(token, &names);
                }
            }
            Event::DeployedFiles(files) => self.handle_deployed_files(files),
            Event::Drifts(drifts) => {
                let at = self.cluster.now.add_nanos(self.cluster.connection.skew);
                self.cluster.model.live_mut().apply(Delta::Drifts(drifts), at);
            }
            Event::ReadBack(token, found) => self.cluster.handle_read_back(token, &found),
            Event::Raw(token, result) => self.handle_raw_document(token, result),
            Event::Shell(token, started) => self.shell_started(token, *started),
            Event::OrphanedShells(messages) | Event::InterruptedWrites(messages) => {
                for message in messages {
                    self.cluster.show_warning(message);
                }
            }
            Event::AuditFailed(target, reason) => {
                self.cluster.report_audit_failure(&target, &reason)
            }
            Event::SaveFailed(message) => self.cluster.append_toast(message),
            Event::Outcome(target, outcome) => self.outcome(&target, *outcome),
            Event::Lines(token, task, frames) => {
                if let Some(log) = self.screens.logs.log.as_mut().filter(|l| l.token == token)
                    && let Some(text) = log.push_frames(&task, frames)
                    && let Some(path) = log.tee.clone()
                {
                    let success_message = String::new();
                    self.cluster.effects.push(Effect::Write {
                        path,
                        text,
                        create_new: false,
                        success_message,
                    });
                }
            }
            Event::OlderLines(token, task, frames) => {
                if let Some(log) = self.screens.logs.log.as_mut().filter(|l| l.token == token) {
                    log.push_older_frames(&task, frames);
                }
            }
            Event::LogEnd(..) => {}
            Event::LogGap(token, task, from, to) => {
                if let Some(log) = self.screens.logs.log.as_mut().filter(|l| l.token == token) {
                    log.push_gap(&task, from, to);
                }
            }
            Event::LogError(token, task, reason) => {
                if let Some(log) = self.screens.logs.log.as_mut().filter(|l| l.token == token) {
                    log.buffer.set_error(task, reason);
                }
            }
        }
    }

    /// Discards plans, prompts and marks after the endpoint starts serving a different Swarm.
    fn forget_swarm(&mut self) {
        let had_plan = self.popups.iter().any(Popup::writes);
        self.popups.clear();
        self.screens.clear_marks();
        self.cluster.operations = Operations::default();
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
                PageKind::Yaml { value: slot, token: page_token }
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
