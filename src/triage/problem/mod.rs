//! The types that all stages of a diagnosis share.

pub(super) mod fix;
pub(super) mod onset;
pub(super) mod rule;
pub(super) mod thresholds;
pub(super) mod urgency;
pub(super) mod wording;
