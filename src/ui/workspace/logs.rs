//! Opens the log of an object.

use skep_base::sort::SharedSort;
use skep_cluster::{ServiceId, Subject};

use crate::{
    actions::{ActionKind, views::View},
    screen::logs::{LogPane, LogSource, LoggedContainer},
    workspace::Workspace,
};

impl Workspace<'_> {
    /// Opens the logs of the selection.
    pub(crate) fn open_logs(&mut self) {
        let services_source = |ids: Vec<ServiceId>| {
            let names = self.cluster.services_label(&ids);
            (LogSource::Services(ids), names)
        };
        let store = self.cluster.model.store();
        let is_service_resource = |s: &Subject| {
            use Subject::{Config, Network, Secret, Stack, Volume};
            matches!(s, Network(_) | Secret(_) | Config(_) | Volume(_) | Stack(_))
        };

        let targets = self.view_state().action_targets();
        let found = match self.view_state().single_target() {
            _ if targets.len() > 1 && targets.iter().all(is_service_resource) => {
                let mut users: Vec<ServiceId> =
                    targets.iter().flat_map(|subject| store.users_of(subject)).cloned().collect();
                users.shared_sort();
                users.dedup();
                if users.is_empty() {
                    return self.cluster.show_toast("No logs: no service uses the marked objects.");
                }
                let title = format!("services of {} marked {}s", targets.len(), targets[0].kind());
                Ok((LogSource::Services(users), title))
            }
            _ if self.screens.focus() == View::Services
                && self.screens.page_subject.is_none()
                && self.screens.services.table.current().is_some() =>
            {
                Ok(services_source(self.view_state().target_services()))
            }
            Ok(Subject::Stack(name)) if !name.is_empty() => {
                let result = self.open_stack_logs(&name);
                return self.show_if_error(result);
            }
            Ok(subject) => self.log_source_for(subject),
            Err(_) if self.screens.focus() == View::Events => Err("no logs for this event".into()),
            Err(reason) => Err(reason),
        };
        let (source, title) = match found {
            Ok(found) => found,
            Err(reason) => return self.cluster.show_toast(reason),
        };

        // When opened from an event, jump to the time of the event.
        let event_time = self.screens.events.entry().map(|entry| entry.at);
        let event_time = event_time.filter(|_| self.screens.focus() == View::Events);
        let in_problems = self.screens.focus() == View::Problems;
        let evidence_task =
            in_problems.then(|| self.screens.problems.evidence_task(self.cluster)).flatten();
        // The selected link may be another service than the one whose task has failed.
        let evidence_task = evidence_task.filter(|id| {
            store.task(id).is_some_and(|task| {
                targets.iter().all(|s| s.service().is_none_or(|id| *id == task.service))
            })
        });

        self.follow_log(source, title);
        if let (Some(at), Some(log)) = (event_time, &mut self.screens.logs.log) {
            log.seek_time(at);
        }
        // When opened from a problem, jump to the end of the task cited as evidence.
        if let (Some(task), Some(log)) = (evidence_task, &mut self.screens.logs.log)
            && self.cluster.model.store().task(&task).is_some_and(|t| t.state.is_terminal())
        {
            log.seek_end(task.into());
        }
        self.go_to(View::Logs);
    }

    /// Opens the logs of `subject`, regardless of the cursor position.
    pub(crate) fn open_logs_for(&mut self, subject: Subject) {
        if let Subject::Stack(name) = &subject
            && !name.is_empty()
        {
            let result = self.open_stack_logs(name);
            return self.show_if_error(result);
        }
        match self.log_source_for(subject) {
            Ok((source, title)) => {
                self.follow_log(source, title);
                self.go_to(View::Logs);
            }
            Err(reason) => self.cluster.show_toast(reason),
        }
    }

    /// Returns the log source and title for an object, or a message explaining why it has no logs.
    fn log_source_for(&self, subject: Subject) -> Result<(LogSource, String), String> {
        let store = self.cluster.model.store();
        Ok(match subject {
            Subject::Service(id) if store.service(&id).is_none() => {
                return Err("no logs: this service no longer exists".into());
            }
            Subject::Task(id, _) if store.task(&id).is_none() => {
                return Err("no logs: this task no longer exists".into());
            }
            Subject::Service(id) => {
                let name = self.cluster.service_name(&id);
                (LogSource::Services(vec![id]), name)
            }
            Subject::Task(id, _) => {
                let task = store.task(&id);
                let name = task.map(|t| store.task_name(t)).unwrap_or_default();
                (LogSource::of_task(&id, store), name)
            }
            Subject::Node(id) => {
                let name = store.hostname(&id).to_owned();
                (LogSource::Node(id), name)
            }
            Subject::Container(node, id) => {
                let model = &self.cluster.model;
                let Some(container) = model.container(&node, &id) else {
                    return Err("no logs: this container no longer exists".into());
                };
                let name = model.container_name(&node, &id);
                let alive = container.is_alive();
                let title = name.clone();
                (LogSource::Container(LoggedContainer { node, id, name, alive }), title)
            }
            Subject::Other => return Err("select an object that has logs".into()),
            other => {
                let users = store.users_of(&other).to_vec();
                if users.is_empty() {
                    let name = store.name_of(&other);
                    return Err(format!("no logs: no service uses {name}"));
                }
                let title = match &other {
                    // The pseudo-stack of services that belong to no stack.
                    Subject::Stack(_) => store.name_of(&other),
                    _ => format!("services with {} {}", other.kind(), store.name_of(&other)),
                };
                (LogSource::Services(users), title)
            }
        })
    }

    pub(crate) fn follow_log(&mut self, source: LogSource, title: String) {
        let is_reading = self.screens.focus() == View::Logs;
        if let Some(log) = self.screens.logs.log.as_mut().filter(|log| log.source == source) {
            if !is_reading {
                log.return_to_present();
            }
            return;
        }
        let token = self.cluster.new_token();
        let mut log = LogPane::new(token, source, title);
        log.record_names(self.cluster.model.store());
        log.json_keys.clone_from(&self.cluster.settings.log_keys);
        if let Some(file) = self.screens.logs.log.replace(log).and_then(|previous| previous.tee) {
            self.cluster.show_sticky_toast(format!(
                ":tee to {} stopped because the log was closed",
                file.display()
            ));
        }
    }

    /// Opens the log of the service whose action is failing, at the failed task's last line.
    pub(crate) fn open_failed_task_log(&mut self) {
        let Some((service, task)) = self.cluster.most_relevant_task() else {
            return self.cluster.show_toast("No action has a failing task.");
        };
        self.act_on_service(ActionKind::OpenLogs, service);
        if let Some(log) = &mut self.screens.logs.log {
            log.seek_end(task.into());
        }
    }
}
