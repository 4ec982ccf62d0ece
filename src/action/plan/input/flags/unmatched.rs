//! Finds the removal flags that match nothing. Docker ignores them, so a port or a variable that
//! the user meant to remove would stay unnoticed.

use std::net::IpAddr;

use serde_json::Value;
use skep_cluster::{
    Store,
    spec::{Element, Kind, items, plain_text},
};

use super::{FlagError, FlagUsage, UpdateFlag, UpdateFlags, names, value_at};
use crate::plan::{
    object::{
        Document,
        command::{quote_arg, take_port_ranges},
    },
    risk::{Warning, WarningId},
};

/// The number of edits up to which a key counts as misspelled.
const MAX_TYPOS: usize = 2;

impl UpdateFlags {
    /// Returns a note for each removal that leaves the service in `document` as it is.
    ///
    /// # Errors
    /// Fails if a removal names something that the service has, in a way that doesn't remove it.
    pub fn unmatched_removals(
        &self,
        document: &Document,
        store: &Store,
    ) -> Result<Vec<Warning>, FlagError> {
        // The references to secrets and configs keep their IDs, which the user may have typed.
        let mut spec = document.spec.clone();
        names::replace_network_ids(&mut spec, store);

        let mut notes = Vec::new();
        for (flag, text) in self.0.iter().filter(|(flag, _)| flag.usage == FlagUsage::Remove) {
            let Some(note) = flag.check_removal(text, &spec, store) else { continue };

            // A repeated replacement finds the element that it has added.
            let is_replacement = self
                .0
                .iter()
                .any(|(other, _)| other.usage == FlagUsage::Add && other.path == flag.path);
            if !is_replacement && flag.names_existing_element(text, &spec) {
                return Err(FlagError::NotRemoved(note.to_string()));
            }
            notes.push(note);
        }
        Ok(notes)
    }
}

impl UpdateFlag {
    /// Returns true if `text` is exactly another name of an element, such as a published port.
    fn names_existing_element(&self, text: &str, spec: &Value) -> bool {
        let list = items(value_at(spec, self.path));
        match self.field.kind {
            Kind::List(Element::Port) => list.iter().any(|port| is_number_of_port(text, port)),
            Kind::List(_) => list.iter().any(|item| other_names(item).any(|name| name == text)),
            _ => false,
        }
    }

    fn check_removal(&self, text: &str, spec: &Value, store: &Store) -> Option<Warning> {
        let mut edited = spec.clone();
        self.apply(text, &mut edited, store).ok()?;
        let old = value_at(spec, self.path);
        let is_empty = items(old).is_empty() && old.as_object().is_none_or(|map| map.is_empty());
        if !is_empty && value_at(&edited, self.path) != old {
            return None;
        }

        // Only the key of an assignment counts, and its value can be a secret.
        let key = text.split('=').next().unwrap_or(text);
        let (value, suggestion) = match self.field.kind {
            Kind::List(Element::Port) => (text, suggest_ports(text, items(old))),
            Kind::List(Element::Env) => (key, suggest_element(key, Element::Env, items(old))),
            Kind::List(element) => (text, suggest_element(text, element, items(old))),
            _ => {
                let keys = old.as_object().into_iter().flat_map(|map| map.keys().cloned());
                (key, most_similar(key, keys.collect()))
            }
        };
        let flag = self.name;
        let mut text =
            format!("--{flag} {} matches nothing, so it removes nothing.", quote_arg(value));
        if let Some(suggestion) = suggestion {
            text += &format!(" Did you mean --{flag} {}?", quote_arg(&suggestion));
        }
        Some(Warning::note(WarningId::RemovalMatchesNothing, text))
    }
}

/// Returns true if `text` is `NUMBER[:TARGET][/PROTOCOL]`, and `port` has those numbers.
fn is_number_of_port(text: &str, port: &Value) -> bool {
    let (numbers, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let published = plain_text(&port["PublishedPort"]);
    let target = plain_text(&port["TargetPort"]);
    let has_numbers =
        [format!("{published}:{target}"), published, target].contains(&numbers.into());
    has_numbers && port["Protocol"].as_str().unwrap_or("tcp") == protocol
}

/// Returns the names of a mount, a secret or a config by which Docker doesn't remove it.
fn other_names(item: &Value) -> impl Iterator<Item = &str> {
    let fields = [&item["SecretID"], &item["ConfigID"], &item["File"]["Name"], &item["Source"]];
    fields.into_iter().filter_map(Value::as_str)
}

/// Suggests the ports that have one of the numbers in `text`. Docker matches only a target port,
/// together with its protocol and its mode.
fn suggest_ports(text: &str, ports: &[Value]) -> Option<String> {
    let typed = Element::Port.expand(text).ok()?;
    let typed = Vec::from_iter(typed.iter().filter_map(|text| Element::Port.parse(text).ok()));
    let numbers = |port: &Value| [port["TargetPort"].as_u64(), port["PublishedPort"].as_u64()];
    let typed = Vec::from_iter(typed.iter().flat_map(numbers).flatten().filter(|n| *n > 0));

    let is_meant = |port: &&Value| numbers(port).iter().flatten().any(|n| typed.contains(n));
    let mut meant = Vec::from_iter(ports.iter().filter(is_meant));
    match take_port_ranges(Element::Port, &mut meant).first() {
        Some(range) => Some(format!("{}{}", range.target, range.protocol_suffix())),
        None => {
            // Advice must not close another port that has the same target.
            let key = Element::Port.key(meant.first()?);
            let mut removed = ports.iter().filter(|port| Element::Port.key(port) == key);
            removed.all(|port| is_meant(&port)).then_some(key)
        }
    }
}

/// Suggests the key of the element that `text` names in another way, or misspells.
fn suggest_element(text: &str, element: Element, list: &[Value]) -> Option<String> {
    let is_same = |name: &str| name == text || name.ends_with(&format!("_{text}"));
    let is_named = |item: &&Value| other_names(item).any(is_same);
    let key = |item: &Value| match element {
        // A line of a hosts file can have several names.
        Element::Host => plain_text(item).split_whitespace().nth(1).unwrap_or_default().to_owned(),
        _ => element.key(item),
    };

    let named = list.iter().find(is_named).map(key);
    named.or_else(|| most_similar(text, list.iter().map(key).collect()))
}

/// Returns the key that differs from `text` only in spaces, case, a stack's prefix or a typo.
fn most_similar(text: &str, keys: Vec<String>) -> Option<String> {
    let normalize = |text: &str| text.replace(char::is_whitespace, "").to_lowercase();
    let typed = normalize(text);
    // One edit turns an address or a short name into an unrelated one.
    let max_typos = if text.parse::<IpAddr>().is_ok() { 0 } else { MAX_TYPOS.min(typed.len() / 4) };

    let distance = |key: &str| {
        let key = normalize(key);
        if key.ends_with(&format!("_{typed}")) {
            return Some(max_typos);
        }
        let is_close_in_length = key.len().abs_diff(typed.len()) <= max_typos;
        is_close_in_length.then(|| strsim::osa_distance(&key, &typed)).filter(|n| *n <= max_typos)
    };
    keys.into_iter().filter_map(|key| Some((distance(&key)?, key))).min().map(|(_, key)| key)
}
