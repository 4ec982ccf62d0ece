//! Opens a shell in a task's container or on a node: hands over the terminal and reports the result.

use skep_action::plan::{Approved, Confirmation, HostShellPlan, ShellPlan, SwarmAccessPlan};
use skep_cluster::Subject;
use skep_session::{
    Session,
    access::{AccessOffer, ShellError, ShellHandle},
};

use crate::{
    operate::Operator,
    popup::{Waiting, review::AccessReview},
    state::effect::Effect,
};

const NO_SHELL: &str = "This container has no shell. You can start a debug container instead:";

impl Operator<'_> {
    /// Starts a shell in the task that `subject` stands for. In production, it is confirmed first.
    pub(crate) fn open_shell(&mut self, subject: Option<Subject>) {
        let Some(grant) = self.cluster.settings.shell.as_ref() else {
            return self
                .cluster
                .show_toast("Read-only: running commands in containers is disabled.");
        };
        let model = &self.cluster.model;
        let store = self.cluster.model.live();
        if let Some(Subject::Node(id)) = &subject
            && let Some(node) = store.node(id)
        {
            let plan = HostShellPlan::new(grant, node, store);
            return match plan.clone().approve(grant, &Confirmation::Yes) {
                Ok(approved) => self.start_host_shell(approved),
                Err(_) => self.review(plan, None),
            };
        }

        // The plan explains why a task that is not running has no shell.
        let task = subject.and_then(|subject| {
            model.shell_task(&subject).or_else(|| store.task(&model.task_of(&subject)?))
        });
        let Some(task) = task else {
            return self
                .cluster
                .show_toast("Select a node, or a running service or task, to open a shell.");
        };
        match ShellPlan::new(grant, task, Vec::new(), store) {
            Ok(plan) => match plan.clone().approve(grant, &Confirmation::Yes) {
                Ok(approved) => self.start_shell(approved),
                Err(_) => self.review(plan, None),
            },
            Err(reason) => self.cluster.show_toast(reason.to_string()),
        }
    }

    pub(crate) fn start_shell(&mut self, approved: Approved<ShellPlan>) {
        let plan = approved.plan().clone();
        let description = format!("a shell in {} on {}", plan.name, plan.host);
        let shell = self.cluster.call(Session::shell, approved);
        self.wait(Waiting::new("Starting", description), shell, |operator, shell| match shell {
            Err(ShellError::NoShell(images)) => {
                operator.review(plan.debug_image(&images), Some(NO_SHELL.into()));
            }
            shell => operator.hand_over(shell),
        });
    }

    pub(crate) fn start_host_shell(&mut self, approved: Approved<HostShellPlan>) {
        let indicator = Waiting::new("Starting", format!("a shell on {}", approved.plan().host));
        let shell = self.cluster.call(Session::host_shell, approved);
        self.wait(indicator, shell, |operator, shell| operator.hand_over(shell));
    }

    /// Shows the plan for reaching nodes through the Swarm. Closing it declines `offer`.
    pub(crate) fn offer_swarm_access(&mut self, offer: AccessOffer) {
        let settings = &self.cluster.settings;
        let Some(grant) = &settings.shell else { return };
        let name = settings.has_custom_name.then_some(settings.name.as_str());
        let plan = SwarmAccessPlan::new(grant, name, offer.hosts.clone());
        self.review(AccessReview { plan, offer }, None);
    }

    /// Hands the terminal to a shell. If the user cancels the wait instead, the shell's handle is
    /// dropped, which stops the shell.
    fn hand_over(&mut self, shell: Result<ShellHandle, ShellError>) {
        match shell {
            Ok(shell) => self.cluster.effects.push(Effect::HandOver(self.cluster.no, shell.into())),
            Err(error) => self.cluster.show_warning(error.to_string()),
        }
    }
}
