//! Converts the references in a spec between IDs, which the engine needs, and names.

use serde_json::Value;
use skep_cluster::{
    StatePart, Store,
    spec::{Element, plain_text, select, select_mut},
};

use crate::{
    plan::object::Refusal,
    spec::{schema::PathSegment, validate::PREDEFINED_NETWORKS},
};

const NETWORKS: &str = "TaskTemplate.Networks";
/// The length of an ID that the engine assigns.
const ID_LEN: usize = 25;
/// The length of an ID as Docker prints it.
const SHORT_ID_LEN: usize = 12;

/// Where a spec refers to secrets or to configs.
struct FileReferences {
    kind: &'static str,
    part: StatePart,
    list: &'static str,
    id: &'static str,
    name: &'static str,
}

const FILE_REFERENCES: [FileReferences; 2] = [
    FileReferences {
        kind: "secret",
        part: StatePart::Secrets,
        list: "TaskTemplate.ContainerSpec.Secrets",
        id: "SecretID",
        name: "SecretName",
    },
    FileReferences {
        kind: "config",
        part: StatePart::Configs,
        list: "TaskTemplate.ContainerSpec.Configs",
        id: "ConfigID",
        name: "ConfigName",
    },
];

/// Makes `spec` refer to networks, secrets and configs by name, wherever the name is known.
pub(in crate::plan) fn replace_ids(spec: &mut Value, store: &Store) {
    replace_network_ids(spec, store);
    for references in &FILE_REFERENCES {
        for item in select_mut(spec, &format!("{}.*", references.list)) {
            let has_both = [references.id, references.name].iter().all(|key| item[key].is_string());
            if let Some(item) = item.as_object_mut().filter(|_| has_both) {
                item.shift_remove(references.id);
            }
        }
    }
}

/// Makes `spec` refer to networks by name, which the engine accepts too.
pub(in crate::plan) fn replace_network_ids(spec: &mut Value, store: &Store) {
    for target in select_mut(spec, &format!("{NETWORKS}.*.Target")) {
        if let Some(name) = network_name(target, store) {
            *target = name.into();
        }
    }
}

/// Returns the name of the network with the ID `target`, unless it could be mistaken for an ID.
fn network_name<'s>(target: &Value, store: &'s Store) -> Option<&'s str> {
    Some(&*store.network(target.as_str()?)?.name).filter(|name| name.len() != ID_LEN)
}

/// Rewrites the value of a network flag so that it has the network's name in place of its ID.
pub(in crate::plan) fn with_network_name(text: &str, store: &Store) -> String {
    let Ok(network) = Element::Network.parse(text) else { return text.to_owned() };
    let id = Element::Network.key(&network);
    // A name wins over an ID.
    if store.networks().any(|known| *known.name == *id) {
        return text.to_owned();
    }

    let has_id = |full: &str| full == id || id.len() >= SHORT_ID_LEN && full.starts_with(&id);
    let found = store.networks().find(|known| has_id(known.id.as_str()));
    match found.and_then(|known| network_name(&known.id.as_str().into(), store)) {
        Some(name) => text.replacen(&id, name, 1),
        None => text.to_owned(),
    }
}

/// Undoes [`replace_ids`]. A reference that `original` already had gets the same ID as there.
///
/// # Errors
/// Returns the path of the first reference to an object that does not exist.
pub(in crate::plan) fn restore_ids(
    spec: &mut Value,
    original: &Value,
    store: &Store,
) -> Result<(), (Vec<PathSegment>, Refusal)> {
    let missing = |list: &str, index, key: &str, kind, name| {
        let keys = list.split('.').map(|key| PathSegment::Key(key.to_owned()));
        let path = keys
            .chain([PathSegment::Index(index), PathSegment::Key(key.to_owned())])
            .collect::<Vec<_>>();
        (path, Refusal::NoSuchObject { kind, name })
    };
    let joined = select(original, &format!("{NETWORKS}.*.Target"));
    for (index, item) in select_mut(spec, &format!("{NETWORKS}.*")).into_iter().enumerate() {
        if let Some(target) = item.get_mut("Target").filter(|target| target.is_string()) {
            *target = resolve_network(target, &joined, store)
                .ok_or_else(|| missing(NETWORKS, index, "Target", "network", plain_text(target)))?;
        }
    }
    for references in &FILE_REFERENCES {
        let path = format!("{}.*", references.list);
        let old = select(original, &path);
        for (index, item) in select_mut(spec, &path).into_iter().enumerate() {
            let key = if item[references.id].is_string() { references.id } else { references.name };
            references
                .resolve(item, &old, store)
                .map_err(|name| missing(references.list, index, key, references.kind, name))?;
        }
    }
    Ok(())
}

/// Returns the target to send for a network.
/// A new network keeps its name, so that the plan shows it.
fn resolve_network(target: &Value, joined: &[&Value], store: &Store) -> Option<Value> {
    let text = target.as_str()?;
    if let Some(old) =
        joined.iter().find(|old| **old == target || network_name(old, store) == Some(text))
    {
        return Some((*old).clone());
    }
    if let Some(network) = store.networks().find(|network| *network.name == *text) {
        return Some(if text.len() == ID_LEN { network.id.as_str() } else { text }.into());
    }
    let may_exist = store.network(text).is_some()
        || PREDEFINED_NETWORKS.contains(&text)
        || !store.has_list(StatePart::Networks);
    may_exist.then(|| target.clone())
}

impl FileReferences {
    /// Adds the ID to a reference that has none. Returns the name or ID that does not exist.
    fn resolve(&self, item: &mut Value, old: &[&Value], store: &Store) -> Result<(), String> {
        if old.contains(&&*item) || !item.is_object() {
            return Ok(());
        }
        if let Some(id) = item[self.id].as_str() {
            let may_exist = !store.has_list(self.part)
                || self.objects(store).iter().any(|(known, _)| *known == id);
            return if may_exist { Ok(()) } else { Err(id.to_owned()) };
        }
        let name = plain_text(&item[self.name]);
        let in_original = old.iter().find(|old| old[self.name] == name.as_str());
        let in_store = || self.objects(store).into_iter().find(|(_, known)| *known == name);
        let id = in_original.and_then(|old| old[self.id].as_str());
        let Some(id) = id.or_else(|| Some(in_store()?.0)) else { return Err(name) };
        if let Some(item) = item.as_object_mut() {
            // The engine lists the ID right before the name.
            item.shift_remove(self.id);
            let position = item.keys().position(|key| key == self.name).unwrap_or(0);
            item.shift_insert(position, self.id.to_owned(), id.into());
        }
        Ok(())
    }

    /// Returns the ID and name of each secret or config.
    fn objects<'s>(&self, store: &'s Store) -> Vec<(&'s str, &'s str)> {
        match self.part {
            StatePart::Secrets => store.secrets().map(|s| (s.id.as_str(), &*s.name)).collect(),
            _ => store.configs().map(|c| (c.id.as_str(), &*c.name)).collect(),
        }
    }
}
