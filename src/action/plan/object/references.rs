//! Resolves a spec's secret and config references. Users edit names, but the engine uses IDs.

use serde_json::Value;
use skep_cluster::{StatePart, Store};

use super::{Refusal, document::set_field};

/// Updates the ID of each secret or config reference whose name was edited.
///
/// # Errors
/// Fails if no secret or config has the new name.
pub(in crate::plan) fn resolve_edited_references(
    before: &Value,
    after: &mut Value,
    store: &Store,
) -> Result<(), Refusal> {
    for (kind, part) in [("Secret", StatePart::Secrets), ("Config", StatePart::Configs)] {
        let list = format!("{kind}s");
        let id = format!("{kind}ID");
        let name = format!("{kind}Name");
        let references_in = |spec: &Value| spec["TaskTemplate"]["ContainerSpec"][&list].clone();
        let old = references_in(before);
        let old = old.as_array().map_or(&[][..], Vec::as_slice);
        let Some(new) = after
            .pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"))
            .and_then(Value::as_array_mut)
            .filter(|_| store.has_list(part))
        else {
            continue;
        };
        for item in new {
            let is_unchanged =
                old.iter().any(|old| old[&id] == item[&id] && old[&name] == item[&name]);
            let object_name = item[&name].as_str().unwrap_or_default().to_owned();
            // Leave the reference alone if the user also edited its ID.
            let needs_lookup = old.iter().any(|old| old[&id] == item[&id]) || item[&id].is_null();
            if is_unchanged || !needs_lookup || object_name.is_empty() {
                continue;
            }
            let kind_name = part.as_str().trim_end_matches('s');
            let found = find_id(part, &object_name, store);
            set_field(
                item,
                &[&id],
                found.ok_or(Refusal::NoSuchObject { kind: kind_name, name: object_name })?,
            )?;
        }
    }
    Ok(())
}

/// Points references to deleted secrets and configs at the current objects with the same names, so
/// that the service can be recreated. Returns a label for each one, such as `config site`.
pub(in crate::plan) fn relink_references(spec: &mut Value, store: &Store) -> Vec<String> {
    let mut relinked = Vec::new();
    for (kind, part) in [("Secret", StatePart::Secrets), ("Config", StatePart::Configs)] {
        let list = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{kind}s"));
        let list = list.and_then(Value::as_array_mut).filter(|_| store.has_list(part));
        for item in list.into_iter().flatten() {
            let id = item[format!("{kind}ID")].as_str().unwrap_or_default();
            let exists = match part {
                StatePart::Secrets => store.secret(id).is_some(),
                _ => store.config(id).is_some(),
            };
            let name = item[format!("{kind}Name")].as_str().unwrap_or_default().to_owned();
            if let Some(id) = find_id(part, &name, store).filter(|_| !exists)
                && set_field(item, &[&format!("{kind}ID")], id).is_ok()
            {
                relinked.push(format!("{} {name}", part.as_str().trim_end_matches('s')));
            }
        }
    }
    relinked
}

fn find_id(part: StatePart, name: &str, store: &Store) -> Option<String> {
    match part {
        StatePart::Secrets => {
            store.secrets().find(|item| *item.name == *name).map(|item| item.id.to_string())
        }
        _ => store.configs().find(|item| *item.name == *name).map(|item| item.id.to_string()),
    }
}
