//! Opens a shell in a task's container: confirms it, hands over the terminal and reports the
//! result.

use crate::{
    action::plan::{ApprovedShell, ShellPlan},
    cluster::{Subject, TaskId},
    session::{ShellEnd, ShellFact, ShellFault, ShellLink, ShellNews, Token},
    ui::{
        app::{Effect, cluster::Cluster, message::ShellOver, workspace::Workspace},
        popup::{Operate, Popup, ShellBox, Waiting},
    },
};

const NO_SHELL: &str = "This container has no shell. You can start a debug container instead:";

impl Workspace<'_> {
    /// Asks whether to start a shell in the selected task.
    pub(in crate::ui) fn ask_selected_shell(&mut self) {
        self.ask_shell_for(self.below().subject());
    }

    /// Asks whether to start a shell in the task that `subject` stands for.
    pub(in crate::ui) fn ask_shell_for(&mut self, subject: Option<Subject>) {
        match subject.and_then(|subject| self.cluster.model.task_of(&subject)) {
            Some(id) => self.ask_shell(&id),
            None => self
                .cluster
                .say("Select a running task to open a shell. Enter on a service lists its tasks."),
        }
    }

    pub(in crate::ui) fn ask_shell_in(&mut self, id: &TaskId) {
        let Some(grant) = self.cluster.settings.shell.as_ref() else {
            return self.cluster.say("read-only: running commands in containers is disabled");
        };
        let store = self.cluster.model.live();
        let Some(task) = store.task(id) else {
            return self.cluster.say("this task no longer exists");
        };
        match ShellPlan::new(grant, task, Vec::new(), store) {
            Ok(plan) => self.popups.push(Popup::Shell(Box::new(ShellBox::new(plan, None)))),
            Err(why) => self.cluster.say(why),
        }
    }

    pub(in crate::ui) fn start_approved_shell(&mut self, approved: ApprovedShell) {
        let token = self.cluster.token();
        let plan = approved.plan().clone();
        let what = format!("a shell in {} on {}", plan.name, plan.host);
        self.popups.push(Popup::Waiting(Waiting { token, what, verb: "Starting" }));
        self.cluster.operations.shell = Some((token, plan));
        self.cluster.effects.push(Effect::Shell(self.cluster.no, token, Box::new(approved)));
    }

    /// Handles the result of starting a shell. If the user has canceled in the meantime, dropping
    /// the connection stops the shell.
    pub(in crate::ui) fn shell_started(
        &mut self,
        token: Token,
        started: Result<ShellLink, ShellFault>,
    ) {
        let Some((_, plan)) = self.cluster.operations.shell.take_if(|(t, _)| *t == token) else {
            return;
        };
        if matches!(self.popups.last(), Some(Popup::Waiting(Waiting { token: t, .. })) if *t == token)
        {
            self.popups.pop();
        }
        match started {
            Ok(link) => {
                self.cluster.effects.push(Effect::HandOver(self.cluster.no, Box::new(link)));
            }
            Err(ShellFault::NoShell(images)) => {
                let plan = plan.beside(&images);
                self.popups.push(Popup::Shell(Box::new(ShellBox::new(plan, Some(NO_SHELL)))));
            }
            Err(fault) => self.cluster.notice(fault.to_string()),
        }
    }
}

impl Cluster {
    /// Reports how a shell ended.
    pub(in crate::ui) fn shell_over(&mut self, ShellOver { name, end }: ShellOver) {
        let said = match end {
            ShellEnd::Exited(Some(code)) => {
                return self.say(format!("{name}: the shell exited with code {code}"));
            }
            ShellEnd::Exited(None) => {
                format!("{name}: the shell ended because its container stopped")
            }
            ShellEnd::NotStarted(why) => format!("{name}: {why}"),
            ShellEnd::Lost(why) => format!("{name}: lost the connection to the shell: {why}"),
            ShellEnd::Left => {
                return self.say(format!("{name}: disconnected, stopping the shell"));
            }
        };
        self.notice(said);
    }

    /// Shows a notice for a shell event, such as a failed cleanup.
    pub(in crate::ui) fn shell_news(&mut self, news: &ShellNews) {
        self.notice(match &news.what {
            ShellFact::Left(_) => format!("{news}; skep will keep trying"),
            _ => news.to_string(),
        });
    }
}
