//! Quits, after a confirmation if that would leave work unfinished.

use skep_action::follow::{ActionTracker, Phase};
use skep_cluster::spec::STOPPED_FOR_UPDATE_LABEL;

use crate::{
    operate::Operator,
    popup::{Popup, Quit},
    state::effect::Effect,
};

impl Operator<'_> {
    pub(crate) fn quit(&mut self) {
        let operations = &self.cluster.operations;
        let others = &self.cluster.others;

        let is_converging = |follow: &ActionTracker| {
            !follow.is_adopted && matches!(follow.phase, Phase::Sending | Phase::Converging)
        };
        let is_deploying = operations.runner.stacks.iter().any(|stack| !stack.follow.is_finished());
        let is_cleaning_up = operations.is_cleaning_up();
        let is_moving_tasks = operations.runner.running_maintenance().is_some();
        let has_running_job = operations.has_running_job() || others.has_running_job;
        let busy = operations.runner.follows.iter().any(is_converging)
            || is_deploying
            || has_running_job
            || is_moving_tasks
            || is_cleaning_up
            || others.busy;

        let failed_stack = operations.failed_stack().or(others.failed_stack.as_deref());
        if !busy && failed_stack.is_none() && others.forwards == 0 {
            return self.cluster.effects.push(Effect::Quit);
        }

        let mut services = self.cluster.model.store().services();
        let stopped = services.find(|service| service.label(STOPPED_FOR_UPDATE_LABEL).is_some());
        self.popups.push(Popup::Quit(Quit {
            stopped_service: stopped.map(|service| service.name.to_string()),
            busy,
            has_running_job,
            is_cleaning_up,
            is_moving_tasks,
            is_rotating: operations.is_rotating(),
            failed_stack: failed_stack.map(str::to_owned),
            forwards: others.forwards,
        }));
    }
}
