//! The objects that a plan writes: how they are named and read, how their specs are edited, and
//! why a write to one is refused.

pub(super) mod command;
pub(super) mod constraints;
pub(super) mod credentials;
pub(super) mod document;
pub(super) mod outcome;
pub(super) mod policy;
pub(super) mod ports;
pub(super) mod profile;
pub(super) mod references;
pub(super) mod refusal;
pub(super) mod rotations;
pub(super) mod stale_use;
pub(super) mod target;

pub use self::{
    credentials::Credentials,
    document::{Document, DocumentError, ReadBack, id_of, name_of},
    outcome::Outcome,
    policy::{has_canary_policy, overrides_original, update_policy},
    profile::{Names, Profile, Request, RolloutRole, Targets},
    refusal::{MissingData, NoPreviousSpec, Refusal, Skipped},
    stale_use::StaleUse,
    target::Target,
};
