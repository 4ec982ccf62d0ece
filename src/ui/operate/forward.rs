//! Starts and stops port forwards, and tracks the open ones.

use skep_action::plan::{ApprovedForward, ForwardPlan};
use skep_cluster::Subject;
use skep_session::{
    Command, Session, Token,
    forward::{ForwardEvent, ForwardTraffic},
};

use crate::{
    operate::Operator,
    popup::{Popup, prompts::forward::ForwardPrompt},
    state::forwards::OpenForward,
};

impl Operator<'_> {
    /// Prompts for the ports to forward to the service or task that `subject` stands for.
    pub(crate) fn prompt_for_forward(&mut self, subject: Option<&Subject>) {
        let target = match self.cluster.forward_target(subject) {
            Ok(target) => target,
            Err(reason) => return self.cluster.show_toast(reason),
        };
        let store = self.cluster.model.live();
        // The manager's own node needs no login.
        let running = store.tasks_of(&target.service).filter(|task| store.is_running(task));
        let container = running
            .filter_map(|task| task.node.clone().zip(task.container.clone()))
            .min_by_key(|(node, _)| node.as_str() != &*store.info().manager_id);
        let ports = target.published_ports(store);
        let mut prompt = ForwardPrompt::new(target, ports);
        if let Some(container) = container {
            prompt.exposed = self.cluster.call(Session::exposed_ports, container);
        }
        self.popups.push(Popup::Forward(prompt));
    }

    /// Starts a forward. In production, it is confirmed first.
    pub(crate) fn open_forward(&mut self, plan: ForwardPlan) {
        let grant = self.cluster.settings.shell.as_ref();
        match grant.map(|grant| plan.clone().approve_without_helper(grant)) {
            Some(Ok(approved)) => self.start_forward(approved),
            _ => self.review(plan, None),
        }
    }

    /// Handles an event, and asks for confirmation if the forward needs a helper container.
    pub(crate) fn handle_forward_event(&mut self, token: Token, event: ForwardEvent) {
        if let ForwardEvent::Failed(error) = &event
            && error.needs_confirmation()
            && self.popups.is_empty()
            && let Some(forward) = self.cluster.forwards.iter_mut().find(|f| f.token == token)
            && let Some(approved) = forward.approved.take()
        {
            forward.error = Some(error.to_string());
            forward.is_failing = true;
            return self.review(approved, None);
        }
        self.cluster.handle_forward_event(token, event);
    }

    pub(crate) fn start_forward(&mut self, approved: ApprovedForward) {
        self.popups.clear();
        let token = self.cluster.new_token();
        let plan = approved.plan();
        let forward = OpenForward {
            token,
            target: plan.target.name.clone(),
            ports: plan.ports.clone(),
            task: None,
            traffic: ForwardTraffic::default(),
            error: None,
            is_failing: false,
            started_at: self.cluster.manager_now(),
            approved: Some(approved.clone()),
        };
        self.cluster.forwards.push(forward);
        self.cluster.send_command(Command::Forward(token, Box::new(approved)));
    }
}
