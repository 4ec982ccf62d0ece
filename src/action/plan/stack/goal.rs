//! The state that must be observed before a stack plan counts as done.

use super::{StackObject, StackPlan};
use crate::plan::change::Step;

/// What a stack plan is meant to achieve, beyond the success of each write.
#[derive(Clone, Debug)]
pub enum StackGoal {
    /// Each of these services has the spec that its step results in, whether it is written or not.
    Deployed(Vec<Step>),
    /// The stack with this name has no services, and the tasks of the removed ones have stopped.
    Removed(String),
}

impl StackPlan {
    /// Returns the goal of a deploy or a rollback.
    pub fn deploy_goal(&self) -> StackGoal {
        let unwritten = self.changes.iter().filter(|change| !change.is_written());
        let mut steps = self.steps();
        steps.extend(unwritten.filter_map(|change| self.unwritten_step(change)));
        steps.retain(|step| {
            step.target.kind() == StackObject::Service.as_str() && !step.change.is_removal()
        });
        StackGoal::Deployed(steps)
    }
}
