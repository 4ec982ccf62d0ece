//! Predicts what a change does to running tasks.
//!
//! Every plan that replaces or moves tasks calls `service::predict`, whether the cause is a new spec (force,
//! update, edit, rollback, deploy) or an eviction (drain, label or role change). A plan that stops
//! or starts tasks in another way uses `Turnover`, which holds the checks that all of them share.

mod assessment;
mod cause;
mod creation;
mod data;
mod eviction;
mod failures;
mod health_gap;
mod interrupted_updates;
mod memory;
mod moved_tag;
pub(super) mod node;
mod overlap;
pub(super) mod placement;
mod prediction;
pub(super) mod reruns;
mod rollout;
pub(super) mod scaling;
mod service;
mod spec_risks;
pub(super) mod specified;
mod startup;
pub(super) mod subnets;
mod turnover;
mod update;
mod uptime;
pub(super) mod volumes;
mod wiring;

pub(crate) use self::update::describe_paused_nodes;
pub use self::{
    assessment::{assess_handover, assess_node_loss},
    health_gap::HealthGap,
    uptime::{RequestGap, Uptime},
};
pub(super) use self::{
    creation::predict_new_service,
    interrupted_updates::interrupted_update_risks,
    moved_tag::predict_moved_tag,
    prediction::Prediction,
    scaling::running_tasks,
    service::{assess_removal, predict_update, service_removed},
    spec_risks::{image_not_running, single_canary_note},
    startup::check_startup,
    turnover::{Placer, RolloutOrder, Turnover},
    update::{SpecUpdate, replaces_tasks},
    wiring::WiringChange,
};
