//! Popups for stacks: the Compose file prompt and the plan.

mod files;
mod lines;
mod plan;

pub(in crate::ui) use self::{files::StackPrompt, plan::StackPlanPopup};
