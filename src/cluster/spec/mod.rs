//! Service specs: their fields, normalization, human-readable diffs, fingerprints and history.
//!
//! Specs stay raw JSON, so that fields from newer engines survive a write. Everything that skep
//! knows about an individual field is in `table.rs`.

mod canary_record;
mod diff;
mod element;
mod element_syntax;
mod faults;
mod field;
mod fingerprint;
mod handover;
mod health_hosts;
mod hidden_values;
mod identity;
mod normalize;
mod path;
mod placeholders;
mod stopped;
mod table;
mod temporary;
mod units;
mod variable_values;
mod version;

pub use self::{
    canary_record::{OWN_POLICY_LABEL, remove_own_policy},
    diff::{
        Difference, FieldDiff, changes, describe_differences, differences, named_differences,
        without_image_label,
    },
    element::Element,
    element_syntax::{ParseElementError, split_assignment},
    faults::{QuotedVariables, SpecFault, health_check_hosts, variables},
    field::{Case, Choice, Fallback, Field, Kind, Support, Topic, field_label},
    fingerprint::{TemplateParts, endpoint_fingerprint, template_fingerprint},
    handover::{
        DRAIN_LABEL, ForcedUpdate, HANDOVER_LABEL, HandoverMarker, HandoverSettings, undo_handover,
        with_handover,
    },
    hidden_values::{HiddenValues, PublicText, ValueSources},
    normalize::{align_notation, normalize_spec, same_element, same_field, same_spec},
    path::{child_path, clean_path, field_names, items, plain_text, select, select_mut},
    placeholders::Placeholders,
    stopped::{
        PIN_LABEL, STOPPED_CONSTRAINT, STOPPED_FOR_UPDATE_LABEL, STOPPED_LABEL, STOPPED_NODE_LABEL,
        TEMPORARY_PIN_LABEL, TRANSFER_LABEL, TRANSFER_OWNER_LABEL, TRANSFER_STAYS_STOPPED_LABEL,
        TRANSFER_TARGET_LABEL, UNKNOWN_NODE, is_stopped_for_update, is_stopped_spec,
        remove_start_pin, remove_temporary_pin, remove_transfer_labels, start_pin, stop_for_update,
        undo_stop,
    },
    temporary::without_temporary_changes,
    units::{ParseQuantityError, Quantity, Unit},
    variable_values::{Disclosure, SHELL_WORD, without_variable_values},
    version::{
        AUTO_ROLLBACK_ACTION, CurrentSpec, ROLLBACK_ACTION, SpecStart, SpecVersion,
        detect_identical_deploy, without_scale,
    },
};
