//! The commands that work in a task's container.

pub(crate) mod exec;
pub(crate) mod port_forward;
pub(crate) mod task;
pub(crate) mod unread_input;
