//! Reads, prints, compares and validates specs. This module performs no I/O, and knows no plans.

pub(crate) mod diff;
pub(crate) mod fields;
pub mod image;
pub(crate) mod mask;
pub(crate) mod object;
pub(crate) mod rebase;
pub(crate) mod schema;
pub(crate) mod validate;
pub(crate) mod volume_options;
pub(crate) mod yaml;

pub use diff::{DiffLine, Mark, specs as diff_specs, texts as text_diff};
pub use image::{ImageError, registry_name, strip_stale_digest};
pub use mask::{
    PrivateValues, hide_file_values, mask_command_of, mask_document, mask_env, mask_file,
    mask_for_editing, mask_text,
};
pub use object::StackObject;
pub use validate::{Adjustment, ApiVersion, DroppedField, RejectedValue, Rejection, TemplateError};
pub use volume_options::{OptionChange, VolumeChange};
pub use yaml::{EditError, from_yaml, to_yaml};
