//! The commands that help to set skep up.

pub(crate) mod completions;
pub(crate) mod contexts;
pub(crate) mod demo_serve;
pub(crate) mod doctor;
