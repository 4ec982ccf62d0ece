//! Editing, comparing and validating specs.

pub mod editable;
pub mod editor_validation;
mod entries;
pub mod form;
pub mod lossless;
pub mod malformed_documents;
mod rejected_values;
pub mod spec_equivalence;
pub mod spec_validation;
mod update_flags;
