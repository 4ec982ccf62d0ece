//! Service specs: normalization, human-readable diffs, fingerprints and history.

mod diff;
mod meaning;
mod template;
mod units;
mod version;
mod words;

pub use self::{
    diff::{FieldDiff, changes, differences},
    meaning::{in_notation_of, meaning_of, same_field, same_spec},
    template::{TemplateParts, endpoint_of, template_of},
    units::with_unit,
    version::{
        ROLLED_BACK, SpecInForce, SpecStart, SpecVersion, UNDONE, deployed_again, without_scale,
    },
    words::words_of,
};
