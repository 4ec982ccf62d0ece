//! Palette commands for logs, and actions that open the logs of several services.

use std::collections::BTreeSet;

use skep_base::{
    sort::SharedSort,
    text::{filter::Filter, parse_ago},
};
use skep_cluster::{
    NodeId, ServiceId, Since, Subject, Task, Timestamp, display_zone, logs::LogLevel,
};
use skep_session::JournalKind;
use skep_triage::{Family, RuleId};

use crate::{
    actions::{ActionKind, views::View},
    screen::{
        logs::{LogPane, LogSource, pane::time_of},
        screen_state::services_in,
        sites::RequestLines,
    },
    state::effect::Effect,
    workspace::{Workspace, commands::find_service_or_stack},
};

impl Workspace<'_> {
    /// Opens an access log at the given `lines`. If some have failed, it starts with those alone.
    pub(crate) fn open_requests(&mut self, lines: RequestLines) {
        self.open_logs_for(lines.log);
        let Some(log) = self.screens.logs.log.as_mut().filter(|_| self.screens.view == View::Logs)
        else {
            return;
        };
        log.update_filter(|filter| {
            filter.text = Filter::new(&lines.filter);
            filter.is_preset = true;
            filter.backend = Some(lines.backend);
            filter.severity = if lines.has_failures { LogLevel::Error } else { LogLevel::None };
        });
        if lines.has_failures {
            let key = self.cluster.key_hint(ActionKind::OnlySeverity);
            self.cluster.show_toast(format!("Showing the failed requests. Press {key} for all."));
        }
    }
    /// Sets the text to highlight in the log.
    pub(crate) fn set_highlight(&mut self, text: &str) {
        if let Some(log) = &mut self.screens.logs.log {
            log.highlight = Filter::new(text);
        }
    }

    /// Opens the logs of the whole stack that the object under the cursor belongs to.
    pub(crate) fn open_stack_logs_for_selection(&mut self) {
        if let Some(Subject::Stack(name)) = self.view_state().subject() {
            let result = self.open_stack_logs(&name);
            return self.show_if_error(result);
        }
        let service = match self.view_state().subject() {
            Some(Subject::Service(id) | Subject::Task(_, id)) => {
                self.cluster.model.store().service(&id)
            }
            _ => None,
        };
        match service.and_then(|s| s.stack.clone()) {
            Some(stack) => drop(self.open_stack_logs(&stack)),
            None => {
                let key = self.cluster.key_hint(ActionKind::OpenLogs);
                self.cluster
                    .show_toast(format!("Not part of a stack. Press {key} to show its own logs."));
            }
        }
    }

    /// Opens the log of the task that the selected task replaced. For a service, this is the task
    /// that ended most recently.
    pub(crate) fn open_previous_log(&mut self) {
        let store = self.cluster.model.store();
        let has_log = |task: &&Task| task.state.is_terminal() && task.container.is_some();
        let previous = match self.view_state().subject() {
            Some(Subject::Service(id)) => {
                store.tasks_of(&id).filter(has_log).max_by_key(|task| task.since)
            }
            Some(Subject::Task(id, service)) => store.task(&id).and_then(|current| {
                let is_earlier = |task: &&Task| {
                    task.slot_key() == current.slot_key() && task.created < current.created
                };
                let earlier = store.tasks_of(&service).filter(has_log).filter(is_earlier);
                earlier.max_by_key(|task| task.created)
            }),
            _ => return self.cluster.show_toast("Select a task or a service first."),
        };
        let Some(task) = previous else {
            return self.cluster.show_toast("The manager has no earlier task with a log.");
        };
        let title = format!("{} ({}, {})", store.task_name(task), task.id.short(), task.state);
        let source = LogSource::Tasks(vec![task.id.clone()]);
        self.follow_log(source, title);
        self.screens.go(View::Logs, self.cluster);
    }

    /// Opens the engine's log of the selected node. In that log, switches to the kernel's and back.
    pub(crate) fn open_selected_node_logs(&mut self) {
        let store = self.cluster.model.store();
        let node = match self.view_state().subject() {
            Some(Subject::Node(id) | Subject::Container(id, _)) => Some(id),
            Some(Subject::Task(id, _)) => store.task(&id).and_then(|task| task.node.clone()),
            _ => None,
        };
        let Some(node) = node else {
            return self.cluster.show_toast("Select a node first, or use :node-logs NAME.");
        };
        let mut kind = JournalKind::Engine;
        let at = match (self.screens.focus(), &self.screens.logs.log) {
            (View::Problems, _) => {
                let last_loss =
                    store.observations().node(&node).and_then(|seen| seen.losses.back());
                let problem = self.screens.problems.problem(self.cluster);
                let is_about_outage = problem.is_some_and(|p| {
                    p.family() == Family::NodeLoss || p.rule == RuleId::NodeFlapping
                });
                let onset = problem.and_then(|problem| problem.since.at_latest());
                last_loss.copied().filter(|_| is_about_outage).or(onset)
            }
            (View::Events, _) => self.screens.events.entry().map(|entry| entry.at),
            (View::Logs, Some(log)) => {
                if log.source == LogSource::Journal(node.clone(), kind) {
                    kind = JournalKind::Kernel;
                }
                let index = log.cursor_index().filter(|_| !log.is_following());
                index.and_then(|index| time_of(&log.buffer().lines()[index]))
            }
            _ => None,
        };
        self.open_node_logs(node, kind);
        if let (Some(at), Some(log)) = (at, &mut self.screens.logs.log) {
            log.seek_time(at);
        }
    }

    pub(crate) fn open_node_logs(&mut self, node: NodeId, kind: JournalKind) {
        let title = self.cluster.model.store().hostname(&node).to_owned();
        self.cluster.send_command(skep_session::Command::LogIn(node.clone()));
        self.follow_log(LogSource::Journal(node, kind), title);
        self.go_to(View::Logs);
    }

    /// Opens the Errors screen for the services of the open log, and for its period if it has one.
    pub(crate) fn open_errors_of_log(&mut self) {
        let Some(log) = &self.screens.logs.log else { return };
        let store = self.cluster.model.store();
        let tasks = log.tasks.iter().filter_map(|log| store.task(log.source.task()?));
        let services = match &log.source {
            LogSource::Services(ids) => ids.clone(),
            _ => Vec::from_iter(BTreeSet::from_iter(tasks.map(|task| task.service.clone()))),
        };
        if services.is_empty() {
            return self.cluster.show_toast("Errors are grouped only for the logs of services.");
        }
        self.screens
            .errors
            .set_period(log.filter.span.map(Since::Ago).or(log.filter.since.map(Since::At)));
        self.screens.errors.set_scope(services);
        self.go_to(View::Errors);
    }

    /// Opens the Errors screen for a service or a stack.
    fn open_errors_of(&mut self, name: &str) -> Result<(), String> {
        let store = self.cluster.model.store();
        let services = services_in(&[find_service_or_stack(store, name)?], store);
        self.screens.errors.set_scope(services);
        self.go_to(View::Errors);
        Ok(())
    }

    /// Sets the start of the Errors screen's period. Without a time, the default applies.
    fn set_errors_period(&mut self, when: Option<&str>) -> Result<(), String> {
        let now = self.cluster.manager_now();
        let parse = |when: &str| {
            Since::parse(when, now, &display_zone())
                .filter(|since| since.resolve(now) <= now)
                .ok_or_else(|| invalid_time(when))
        };
        self.screens.errors.set_period(when.map(parse).transpose()?);
        Ok(())
    }

    pub(crate) fn open_problem_logs(&mut self) {
        let mut ids: Vec<ServiceId> = self
            .cluster
            .active_problems()
            .flat_map(|p| std::iter::once(p).chain(p.related.iter().map(|f| &**f)))
            .filter_map(|p| match &p.subject {
                Subject::Service(id) | Subject::Task(_, id) => Some(id.clone()),
                _ => None,
            })
            .collect();
        ids.shared_sort();
        ids.dedup();
        if ids.is_empty() {
            return self.cluster.show_toast("No service has a problem.");
        }
        self.follow_log(LogSource::Services(ids), "services with problems".into());
        self.screens.go(View::Logs, self.cluster);
    }

    pub(crate) fn open_stack_logs(&mut self, stack: &str) -> Result<(), String> {
        let services = self.cluster.model.store().services();
        let mut ids: Vec<ServiceId> =
            services.filter(|s| s.stack.as_deref() == Some(stack)).map(|s| s.id.clone()).collect();
        ids.shared_sort();
        if ids.is_empty() {
            return Err(format!("no such stack: {stack}"));
        }
        self.follow_log(LogSource::Services(ids), format!("stack {stack}"));
        if let Some(log) = &mut self.screens.logs.log {
            log.names.stacks = vec![stack.to_owned()];
        }
        self.screens.go(View::Logs, self.cluster);
        Ok(())
    }

    pub(crate) fn open_all_logs(&mut self) {
        let services = self.cluster.model.store().services().map(|service| service.id.clone());
        let services = Vec::from_iter(BTreeSet::from_iter(services));
        self.follow_log(LogSource::Services(services), "all services".into());
        self.screens.go(View::Logs, self.cluster);
    }

    /// Searches the logs of all services for `text`, which has the syntax of a filter.
    pub(crate) fn search_all_logs(&mut self, text: &str) -> Result<(), String> {
        let text = Filter::new(text);
        if let Some(error) = text.error() {
            return Err(error.to_string());
        }

        self.open_all_logs();
        if let Some(log) = &mut self.screens.logs.log {
            log.update_filter(|filter| filter.text = text);
        }
        Ok(())
    }

    /// Opens one log for the services and stacks in `names`, which are separated by spaces.
    fn open_logs_named(&mut self, names: &str) -> Result<(), String> {
        let store = self.cluster.model.store();
        let found = names.split_whitespace().map(|name| find_service_or_stack(store, name));
        let subjects = found.collect::<Result<Vec<_>, _>>()?;
        let ids = BTreeSet::from_iter(services_in(&subjects, store));
        let names = Vec::from_iter(subjects.iter().map(|subject| store.name_of(subject)));
        let stacks = subjects.iter().filter(|subject| matches!(subject, Subject::Stack(_)));
        let stacks = stacks.map(|stack| store.name_of(stack)).collect();
        self.follow_log(LogSource::Services(Vec::from_iter(ids)), names.join(", "));
        if let Some(log) = &mut self.screens.logs.log {
            log.names.stacks = stacks;
        }
        self.go_to(View::Logs);
        Ok(())
    }

    /// Runs `logs NAME…`, `grep TEXT`, `stack NAME`, `errors NAME`, `goto TIME`, `since TIME`, `until TIME`,
    /// `keys a,b`, `save FILE`, or `tee FILE`. Returns `None` for any other command.
    pub(crate) fn log_command(
        &mut self,
        verb: &str,
        argument: Option<&str>,
    ) -> Option<Result<(), String>> {
        Some(match (verb, argument) {
            ("logs", Some("problems")) => {
                self.open_problem_logs();
                Ok(())
            }
            ("logs", Some("--all" | "*")) => {
                self.open_all_logs();
                Ok(())
            }
            ("grep", Some(text)) => self.search_all_logs(text),
            ("grep", None) => {
                Err("Usage: grep TEXT, which searches the logs of all services".into())
            }
            ("logs", Some(names)) => self.open_logs_named(names),
            ("stack", Some(stack)) => self.open_stack_logs(stack),
            ("keys", keys) => {
                let keys: Vec<String> = keys
                    .unwrap_or_default()
                    .split([',', ' '])
                    .filter(|k| !k.is_empty())
                    .map(str::to_owned)
                    .collect();
                self.cluster.settings.log_keys.clone_from(&keys);
                if let Some(log) = &mut self.screens.logs.log {
                    log.json_keys = keys;
                }
                Ok(())
            }
            ("goto", Some(when)) => self.go_to_time(when),
            ("errors", Some(name)) => self.open_errors_of(name),
            ("since", when) if self.screens.view == View::Errors => self.set_errors_period(when),
            ("since" | "until", when) => self.set_period(verb == "since", when),
            ("save", Some(file)) => self.save(file, false),
            ("tee", Some(file)) => self.save(file, true),
            ("tee", None) => {
                if let Some(log) = &mut self.screens.logs.log {
                    log.tee = None;
                }
                Ok(())
            }
            ("goto" | "save" | "stack", None) => {
                Err(format!("{verb} needs an argument: goto 14:32 or -15m, save FILE, stack NAME"))
            }
            _ => return None,
        })
    }

    fn go_to_time(&mut self, when: &str) -> Result<(), String> {
        let now = self.cluster.model.now;
        let log = self.screens.logs.log.as_mut().ok_or("no log is open")?;
        log.seek_time(parse_time_in(log, when, now)?);
        self.screens.go(View::Logs, self.cluster);
        Ok(())
    }

    /// Sets the start or the end of the period. Without a time, that side becomes open.
    fn set_period(&mut self, is_start: bool, when: Option<&str>) -> Result<(), String> {
        let now = self.cluster.model.now;
        let log = self.screens.logs.log.as_mut().ok_or("no log is open")?;
        let at = when.map(|when| parse_time_in(log, when, now)).transpose()?;
        let (since, until) = if is_start { (at, log.filter.until) } else { (log.filter.since, at) };
        if since.zip(until).is_some_and(|(since, until)| since > until) {
            return Err("the period would end before it starts".into());
        }
        let span = when.and_then(parse_ago).filter(|_| is_start && until.is_none());
        log.update_filter(|filter| {
            filter.since = since;
            filter.until = until;
            filter.span = span;
        });
        self.screens.go(View::Logs, self.cluster);
        Ok(())
    }

    fn save(&mut self, file: &str, keep_appending: bool) -> Result<(), String> {
        let path = self.cluster.settings.base_dirs().resolve(file);
        let log = self.screens.logs.log.as_mut().ok_or("no log is open")?;
        let lines = log.buffer().lines();
        let shown = (0..lines.len()).filter(|index| log.buffer().is_shown(*index));
        let text: String = shown.map(|index| log.format_for_export(&lines[index])).collect();
        let count = text.lines().count();
        if keep_appending {
            log.tee = Some(path.clone());
        }
        let suffix =
            if keep_appending { "; appending until you run :tee or switch logs" } else { "" };
        let message = format!("saved {count} lines to {file}{suffix}");
        self.cluster.effects.push(Effect::Write {
            path,
            text,
            create_new: true,
            success_message: message,
        });
        Ok(())
    }
}

/// Parses a time in the zone that `log` shows.
fn parse_time_in(log: &LogPane, text: &str, now: Timestamp) -> Result<Timestamp, String> {
    let zone = log.timestamp_format.zone();
    Ok(Since::parse(text, now, &zone).ok_or_else(|| invalid_time(text))?.resolve(now))
}

fn invalid_time(text: &str) -> String {
    format!("invalid time '{text}'; use 15m, 14:32, yesterday or 2026-11-21 14:32")
}
