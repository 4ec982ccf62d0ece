//! Resolves a spec's secret and config references. Users edit names, but the engine uses IDs.

use serde_json::Value;

use super::document::set;
use crate::cluster::{Part, Store};

/// Updates the ID of each secret or config reference whose name was edited.
///
/// # Errors
/// Fails if no secret or config has the new name.
pub(super) fn follow_names(
    before: &Value,
    mut after: Value,
    store: &Store,
) -> Result<Value, String> {
    for (kind, part) in [("Secret", Part::Secrets), ("Config", Part::Configs)] {
        let (list, id, name) = (format!("{kind}s"), format!("{kind}ID"), format!("{kind}Name"));
        let container = |spec: &Value| spec["TaskTemplate"]["ContainerSpec"][&list].clone();
        let old = container(before);
        let old = old.as_array().map_or(&[][..], Vec::as_slice);
        let Some(new) = after
            .pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"))
            .and_then(Value::as_array_mut)
            .filter(|_| store.lists(part))
        else {
            continue;
        };
        for one in new {
            let is_as_before =
                old.iter().any(|old| old[&id] == one[&id] && old[&name] == one[&name]);
            let named = one[&name].as_str().unwrap_or_default().to_owned();
            // Leave the reference alone if the user also edited its ID.
            let is_known = old.iter().any(|old| old[&id] == one[&id]) || one[&id].is_null();
            if is_as_before || !is_known || named.is_empty() {
                continue;
            }
            let word = part.word().trim_end_matches('s');
            let found = id_of(part, &named, store);
            set(one, &[&id], found.ok_or_else(|| format!("no such {word}: {named}"))?)?;
        }
    }
    Ok(after)
}

/// Points references to deleted secrets and configs at the current objects with the same names, so
/// that the service can be recreated. Returns a label for each one, such as `config site`.
pub(super) fn renew(spec: &mut Value, store: &Store) -> Vec<String> {
    let mut renewed = Vec::new();
    for (kind, part) in [("Secret", Part::Secrets), ("Config", Part::Configs)] {
        let list = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{kind}s"));
        let list = list.and_then(Value::as_array_mut).filter(|_| store.lists(part));
        for one in list.into_iter().flatten() {
            let id = one[format!("{kind}ID")].as_str().unwrap_or_default();
            let is_there = match part {
                Part::Secrets => store.secret(id).is_some(),
                _ => store.config(id).is_some(),
            };
            let name = one[format!("{kind}Name")].as_str().unwrap_or_default().to_owned();
            if let Some(id) = id_of(part, &name, store).filter(|_| !is_there)
                && set(one, &[&format!("{kind}ID")], id).is_ok()
            {
                renewed.push(format!("{} {name}", part.word().trim_end_matches('s')));
            }
        }
    }
    renewed
}

fn id_of(part: Part, name: &str, store: &Store) -> Option<String> {
    match part {
        Part::Secrets => {
            store.secrets().find(|one| *one.name == *name).map(|one| one.id.to_string())
        }
        _ => store.configs().find(|one| *one.name == *name).map(|one| one.id.to_string()),
    }
}
