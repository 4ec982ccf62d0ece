//! Palette commands for logs, and actions that open the logs of several services.

use crate::{
    cluster::{ServiceId, Subject, Task, Timestamp},
    text::parse_ago,
    ui::{
        app::{Effect, workspace::Workspace},
        input::actions::ActionKind,
        screen::{
            kinds::View,
            logs::{LogSource, TimestampFormat},
        },
        table::filter::Filter,
    },
};

impl Workspace<'_> {
    /// Sets the text to highlight in the log.
    pub(in crate::ui) fn set_highlight(&mut self, text: &str) {
        if let Some(log) = &mut self.screens.logs.log {
            log.highlight = Filter::new(text);
        }
    }

    /// Opens the logs of the whole stack that the object under the cursor belongs to.
    pub(in crate::ui) fn open_stack_logs_for_selection(&mut self) {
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
    pub(in crate::ui) fn open_previous_log(&mut self) {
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

    pub(in crate::ui) fn open_problem_logs(&mut self) {
        let mut ids: Vec<ServiceId> = self
            .cluster
            .active_problems()
            .flat_map(|p| std::iter::once(p).chain(p.related.iter().map(|f| &**f)))
            .filter_map(|p| match &p.subject {
                Subject::Service(id) | Subject::Task(_, id) => Some(id.clone()),
                _ => None,
            })
            .collect();
        ids.sort();
        ids.dedup();
        if ids.is_empty() {
            return self.cluster.show_toast("No service has a problem.");
        }
        self.follow_log(LogSource::Services(ids), "services with problems".into());
        self.screens.go(View::Logs, self.cluster);
    }

    pub(in crate::ui) fn open_stack_logs(&mut self, stack: &str) -> Result<(), String> {
        let services = self.cluster.model.store().services();
        let mut ids: Vec<ServiceId> =
            services.filter(|s| s.stack.as_deref() == Some(stack)).map(|s| s.id.clone()).collect();
        ids.sort();
        if ids.is_empty() {
            return Err(format!("no such stack: {stack}"));
        }
        self.follow_log(LogSource::Services(ids), format!("stack {stack}"));
        self.screens.go(View::Logs, self.cluster);
        Ok(())
    }

    /// Runs `logs problems`, `stack NAME`, `goto TIME`, `keys a,b`, `save FILE`, or `tee FILE`.
    /// Returns `None` for any other command.
    pub(in crate::ui) fn log_command(
        &mut self,
        verb: &str,
        argument: Option<&str>,
    ) -> Option<Result<(), String>> {
        Some(match (verb, argument) {
            ("logs", Some("problems")) => {
                self.open_problem_logs();
                Ok(())
            }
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
        let local = log.timestamp_format == TimestampFormat::Local;
        let at = parse_time(when, now, local)
            .ok_or_else(|| format!("invalid time '{when}'; use 14:32, 14:32:05, or -15m"))?;
        log.follow();
        let oldest = log.buffer.lines().front().map(|l| l.at);
        log.seek_time(at);
        let needs_older_lines = oldest.is_none_or(|oldest| oldest > at.nanos());
        if needs_older_lines {
            self.screens.logs.load_older(self.cluster);
        }
        self.screens.go(View::Logs, self.cluster);
        Ok(())
    }

    fn save(&mut self, file: &str, keep_appending: bool) -> Result<(), String> {
        let path = self.cluster.settings.base_dirs().resolve(file);
        let log = self.screens.logs.log.as_mut().ok_or("no log is open")?;
        let lines = log.buffer.lines();
        let shown = (0..lines.len()).filter(|index| log.buffer.is_shown(*index));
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

/// Parses a time of day (`14:32`, `14:32:05`) or a relative time (`-15m`, `-1h30m`, `90s`).
fn parse_time(text: &str, now: Timestamp, local: bool) -> Option<Timestamp> {
    if let Some(ago) = parse_ago(text) {
        return Some(now.add_nanos(-i64::try_from(ago.as_nanos()).ok()?));
    }
    let mut parts = text.split(':').map(str::parse::<i8>);
    let (hour, minute) = (parts.next()?.ok()?, parts.next()?.ok()?);
    let second = parts.next().transpose().ok()?.unwrap_or(0);
    if parts.next().is_some() {
        return None;
    }
    now.previous_time_of_day(hour, minute, second, local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_clock_times_and_relative_times() {
        let now = Timestamp::parse("2026-11-21T14:03:12Z").unwrap();
        let at = |text: &str| parse_time(text, now, false).map(|t| t.to_string());
        assert_eq!(at("13:32").as_deref(), Some("2026-11-21T13:32:00Z"));
        assert_eq!(
            at("14:32:05").as_deref(),
            Some("2026-11-20T14:32:05Z"),
            "a future time should mean yesterday"
        );
        assert_eq!(at("-15m").as_deref(), Some("2026-11-21T13:48:12Z"));
        assert_eq!(at("-1h30m").as_deref(), Some("2026-11-21T12:33:12Z"));
        for invalid in ["25:00", "14", "-5", "-xm", "1:2:3:4", "-999999d", ""] {
            assert_eq!(at(invalid), None, "{invalid}");
        }
    }
}
