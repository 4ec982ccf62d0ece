//! Turns what the user has entered into a change: flags, a form, an edited spec or a newer tag.

pub(super) mod editable;
pub(super) mod flags;
pub(super) mod form;
pub(super) mod tag_check;
mod tag_survey;

pub use self::{
    editable::{from_editable, locate_refusal, to_editable},
    flags::{FlagError, FlagUsage, UpdateFlag, UpdateFlags},
    form::{Draft, FORM_SECTIONS, FormRow, FormSection, InputError, Setting},
    tag_check::{CheckGap, ImageFacts, ImageQuery, ImageStatus, TagCheck, summarize_tag_checks},
    tag_survey::{TagSurvey, VersionCheck},
};
