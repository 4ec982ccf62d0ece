//! Stacks and their Compose files.

pub mod compose_spec;
pub mod drift;
pub mod export;
pub mod registry_auth;
pub mod stack_blockers;
pub mod stack_rollouts;
pub mod stacks;
mod unexpected_changes;
mod unmet;
