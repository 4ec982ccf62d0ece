//! The popups that prompt for the arguments of an action.

pub(crate) mod content;
pub(crate) mod forward;
pub(crate) mod line_prompt;
pub(crate) mod new_network;
pub(crate) mod new_service;
pub(crate) mod silence;
pub(crate) mod tag_choices;
mod tag_shortlist;
pub(crate) mod task;
pub(crate) mod text_prompt;
pub(crate) mod transfer;
pub(crate) mod value_prompt;
