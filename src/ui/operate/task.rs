//! Restarts a task, runs commands and copies files: prompts, plans, and reports the result.

use skep_action::plan::task::{ApprovedTaskPlan, TaskOperation, TaskRequest};
use skep_base::text::shell_quote;
use skep_cluster::{Subject, TaskId};
use skep_session::Command;

use super::Operator;
use crate::popup::{
    Popup,
    prompts::{
        task::{TaskPrompt, TaskPromptKind},
        transfer::TransferKind,
    },
    review::OperationReview,
};

impl Operator<'_> {
    /// Returns the task that the only selected object stands for.
    fn selected_task(&self, selection: &[Subject]) -> Option<TaskId> {
        let [subject] = selection else { return None };
        self.cluster.model.task_of(subject)
    }

    /// Plans the restart of the selected task.
    pub(crate) fn restart_task(&mut self, selection: &[Subject]) {
        let Some(task) = self.selected_task(selection) else {
            return self.cluster.show_toast(
                "Select a single task to restart. Enter on a service lists its tasks.",
            );
        };
        match OperationReview::of_job(self.cluster, TaskRequest::Restart { task: task.to_string() })
        {
            Ok(review) => _ = self.resume(review),
            Err(reason) => self.cluster.show_sticky_toast(reason),
        }
    }

    /// Prompts for a command for the selected service. `kind` receives the service's name.
    pub(crate) fn prompt_for_command(
        &mut self,
        selection: &[Subject],
        kind: fn(String) -> TaskPromptKind,
    ) {
        let services = self.services(selection);
        let [service] = services.as_slice() else {
            return self.cluster.show_toast("Select a single service to run a command.");
        };
        let kind = kind(self.cluster.service_name(service));
        self.popups.push(Popup::TaskPrompt(TaskPrompt::new(kind, "")));
    }

    /// Prompts for the paths of a copy, starting with the selected task as the source.
    pub(crate) fn prompt_for_copy(&mut self, selection: &[Subject]) {
        let store = self.cluster.model.live();
        let task = self.selected_task(selection).and_then(|id| store.task(&id));
        let source = task.map(|task| format!("{}:/", shell_quote(&store.task_name(task))));
        let prompt = TaskPrompt::new(TaskPromptKind::Copy, &source.unwrap_or_default());
        self.popups.push(Popup::TaskPrompt(prompt));
    }

    /// Handles a palette command that has all of its arguments, such as `run web -- migrate`.
    /// Returns `None` for any other command.
    pub(crate) fn task_command(
        &mut self,
        verb: &str,
        arguments: &str,
    ) -> Option<Result<(), String>> {
        let home = self.cluster.settings.home.as_deref();
        let request = match (verb, arguments.split_once(' ')) {
            ("restart-task", _) => Ok(TaskRequest::Restart { task: arguments.to_owned() }),
            ("run", Some((service, rest))) => TaskPromptKind::Run(service.into()).parse(rest, home),
            ("exec-all", Some((service, rest))) => {
                TaskPromptKind::ExecAll(service.into()).parse(rest, home)
            }
            ("cp", _) => TaskPromptKind::Copy.parse(arguments, home),
            _ => {
                let kind = TransferKind::from_verb(verb)?;
                let dirs = self.cluster.settings.base_dirs();
                let words = shlex::split(arguments).ok_or_else(|| "A quote is not closed.".into());
                let request = words.and_then(|words| kind.parse(words, |path| dirs.resolve(path)));
                request.map(TaskRequest::Transfer)
            }
        };
        let planned = request.and_then(|request| OperationReview::of_job(self.cluster, request));
        Some(planned.map(|review| {
            self.popups.pop();
            self.resume(review);
        }))
    }

    pub(super) fn start_job(&mut self, approved: ApprovedTaskPlan) {
        if matches!(approved.plan().operation, TaskOperation::Browse(_)) {
            return self.start_volume_read(approved);
        }

        self.popups.clear();
        let token = self.cluster.new_token();
        let plan = approved.plan();
        let has_output =
            matches!(plan.operation, TaskOperation::Run(_) | TaskOperation::ExecAll(_));
        let canceled = (!has_output).then(|| self.cluster.track_job(token, plan.title.clone()));
        self.cluster.send_command(Command::Job(token, Box::new(approved), canceled));
    }
}
