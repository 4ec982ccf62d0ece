//! Keeps the options of a secret, config or mount when another one replaces it.

use serde_json::Value;
use skep_cluster::spec::Element;

use crate::plan::object::{DocumentError, document::set_field};

/// The fields of a mount that apply to only one type of mount.
const TYPE_OPTIONS: [&str; 4] = ["BindOptions", "VolumeOptions", "TmpfsOptions", "Consistency"];

/// Copies the options that `text` doesn't set from `old` to `new`, which was parsed from `text`.
pub(super) fn inherit_options(
    element: Element,
    new: &mut Value,
    text: &str,
    old: &Value,
) -> Result<(), DocumentError> {
    let sets = |option: &str| {
        let mut names = text.split(',').filter_map(|part| part.split('=').next());
        text.contains('=') && names.any(|name| name.trim().eq_ignore_ascii_case(option))
    };
    match element {
        Element::Secret | Element::Config => {
            for field in ["UID", "GID", "Mode"].into_iter().filter(|field| !sets(field)) {
                set_field(new, &["File", field], old["File"][field].clone())?;
            }
        }
        Element::Mount => {
            // Driver options such as `device` locate the old volume's data. A new volume that
            // inherited them would be the same storage under another name.
            let mut old = old.clone();
            if new["Source"] != old["Source"]
                && let Some(Value::Object(driver)) = old.pointer_mut("/VolumeOptions/DriverConfig")
            {
                driver.remove("Options");
            }
            let sets_access = sets("ro") || sets("readonly") || text.trim_end().ends_with(":rw");
            let type_options = if new["Type"] == old["Type"] { &TYPE_OPTIONS[..] } else { &[] };
            for field in type_options.iter().copied().chain((!sets_access).then_some("ReadOnly")) {
                if !old[field].is_null() {
                    let mut value = new[field].clone();
                    fill_in(&mut value, &old[field]);
                    set_field(new, &[field], value)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Adds the values of `old` that `new` lacks.
fn fill_in(new: &mut Value, old: &Value) {
    match (new, old) {
        // The options of one volume driver mean nothing to another.
        (Value::Object(new), Value::Object(old))
            if new.get("Name").is_none_or(|name| old.get("Name") == Some(name)) =>
        {
            for (key, value) in old {
                fill_in(new.entry(key).or_insert(Value::Null), value);
            }
        }
        (new @ Value::Null, _) => *new = old.clone(),
        _ => {}
    }
}
