//! Service specs: normalization, human-readable diffs, fingerprints and history.

mod diff;
mod normalize;
mod template;
mod units;
mod version;
mod words;

pub use self::{
    diff::{FieldDiff, changes, differences},
    normalize::{align_notation, normalize_spec, same_field, same_spec},
    template::{TemplateParts, endpoint_fingerprint, template_fingerprint},
    units::with_unit,
    version::{
        AUTO_ROLLBACK_ACTION, CurrentSpec, ROLLBACK_ACTION, SpecStart, SpecVersion,
        detect_identical_deploy, without_scale,
    },
    words::field_label,
};
