//! Changes to a node, their effect on its spec, and their risks.

use std::{collections::BTreeMap, sync::Arc};

use serde_json::Value;

use super::{Document, command::quote_arg, document::set_field};
use crate::{
    cluster::{
        Availability, Delta, Manager, Node, NodeState, Reachability, Role, Store, Timestamp,
    },
    text::shell_split,
};

/// A change to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// Sets whether the scheduler may place tasks on the node.
    Availability(Availability),
    /// Promotes or demotes the node.
    Role(Role),
    /// Sets labels, or removes those whose value is `None`. Other labels are preserved.
    Labels(BTreeMap<String, Option<String>>),
    /// Removes the node from the Swarm.
    Remove,
}

impl NodeChange {
    /// Returns the action's name, such as `drain`. These names are stored in the audit file.
    pub(super) fn action_name(&self) -> &'static str {
        match self {
            Self::Availability(Availability::Drain) => "drain",
            Self::Availability(Availability::Pause) => "pause",
            Self::Availability(_) => "activate",
            Self::Role(Role::Manager) => "promote",
            Self::Role(_) => "demote",
            Self::Labels(_) => "label",
            Self::Remove => "remove",
        }
    }

    /// Returns the spec that results from this change.
    pub(super) fn apply(&self, document: &Document) -> Result<Value, String> {
        let mut spec = document.spec.clone();
        match self {
            Self::Availability(to) => {
                if spec["Availability"] == to.as_str() {
                    return Err(format!("availability is already set to {to}"));
                }
                set_field(&mut spec, &["Availability"], to.as_str())?;
            }
            Self::Role(to) => {
                if spec["Role"] == to.as_str() {
                    return Err(format!("the node is already a {to}"));
                }
                set_field(&mut spec, &["Role"], to.as_str())?;
            }
            Self::Labels(labels) => {
                let current = spec["Labels"].as_object().cloned().unwrap_or_default();
                let mut desired = current.clone();
                for (key, value) in labels {
                    match value {
                        Some(value) => drop(desired.insert(key.clone(), value.as_str().into())),
                        None => drop(desired.shift_remove(key)),
                    }
                }
                if desired == current {
                    return Err("no labels were changed".into());
                }
                set_field(&mut spec, &["Labels"], desired)?;
            }
            Self::Remove => spec = Value::Null,
        }
        Ok(spec)
    }

    /// Returns the reason for rejecting the change, if it would damage the Swarm.
    pub(super) fn rejection_reason(&self, document: &Document, store: &Store) -> Option<String> {
        let node = node(document, store)?;
        match self {
            Self::Role(Role::Worker) => {
                let after = store.quorum().without(&node.id);
                let (reachable, total, needed) = (after.reachable(), after.total(), after.needed());
                if total == 0 {
                    Some("can't demote the last manager. Promote another node first".into())
                } else if reachable < needed {
                    Some(format!(
                        "the Swarm would lose quorum: {reachable} of {total} managers reachable, {needed} \
                         needed"
                    ))
                } else {
                    None
                }
            }
            // As in Docker, a node that has left the Raft cluster can be removed regardless of its
            // role (swarmkit `controlapi/node.go`). This applies to the old managers after
            // `--force-new-cluster`.
            Self::Remove if node.manager.is_some() => {
                Some("can't remove a manager. Demote it first".into())
            }
            // Ready is the only state in which the engine refuses to remove a node.
            Self::Remove if node.state == NodeState::Ready => Some(
                "can't remove a node that is ready. Drain it, then run 'docker swarm leave' on it \
                 or stop its engine"
                    .into(),
            ),
            _ => None,
        }
    }

    /// Simulates this change in `store`, so that the rest of the plan can account for it.
    pub fn simulate(&self, documents: &[Document], store: &mut Store) {
        let is_changed = |n: &Node| documents.iter().any(|d| d.target.node() == Some(&n.id));
        let changed = |n: &Node| if is_changed(n) { self.applied_to(n) } else { n.clone() };
        let nodes = store.nodes().map(changed).collect();
        store.apply(Delta::Nodes(nodes), Timestamp::from(0));
    }

    /// Returns a copy of `node` with this change applied.
    pub(super) fn applied_to(&self, node: &Node) -> Node {
        let mut after = node.clone();
        match self {
            Self::Availability(to) => after.availability = to.clone(),
            Self::Role(to) => {
                after.role = to.clone();
                after.manager = (*to == Role::Manager).then(|| {
                    let reachability = if node.is_up() {
                        Reachability::Reachable
                    } else {
                        Reachability::Unreachable
                    };
                    Manager { leader: false, reachability, addr: Arc::clone(&node.addr) }
                });
            }
            Self::Labels(labels) => {
                after.labels.retain(|(key, _)| !labels.contains_key(&**key));
                let set = labels.iter();
                let set =
                    set.filter_map(|(k, to)| Some((k.as_str().into(), to.as_deref()?.into())));
                after.labels.extend(set);
            }
            Self::Remove => {}
        }
        after
    }

    /// Returns the equivalent `docker` command.
    pub(super) fn command(&self, name: &str, before: &Value) -> String {
        let name = quote_arg(name);
        match self {
            Self::Availability(to) => format!("docker node update --availability {to} {name}"),
            Self::Role(Role::Manager) => format!("docker node promote {name}"),
            Self::Role(_) => format!("docker node demote {name}"),
            Self::Labels(labels) => {
                let old_labels = before["Labels"].as_object();
                let old_value =
                    |key: &str| old_labels.and_then(|map| map.get(key)).and_then(Value::as_str);
                let removed =
                    labels.iter().filter(|(key, to)| to.is_none() && old_value(key).is_some());
                let removed = removed.map(|(key, _)| format!("--label-rm {} ", quote_arg(key)));
                let added = labels.iter().filter_map(|(key, to)| Some((key, to.as_deref()?)));
                let added = added.filter(|(key, to)| old_value(key) != Some(to));
                let added =
                    added.map(|(k, v)| format!("--label-add {} ", quote_arg(&format!("{k}={v}"))));
                let flags: String = removed.chain(added).collect();
                format!("docker node update {flags}{name}")
            }
            Self::Remove => format!("docker node rm {name}"),
        }
    }
}

pub(super) fn node<'s>(document: &Document, store: &'s Store) -> Option<&'s Node> {
    document.target.node().and_then(|id| store.node(id))
}

/// Parses labels with shell quoting, such as `zone=a disk="fast ssd" rack='r 1' gpu=`.
///
/// # Errors
/// Returns a user-facing message for bad quoting, an empty key or a duplicate key.
pub fn parse_labels(text: &str) -> Result<BTreeMap<String, String>, String> {
    let words = shell_split(text).ok_or("unclosed quote or trailing backslash")?;
    let mut labels = BTreeMap::new();
    for word in words.into_iter().filter(|w| !w.is_empty()) {
        let (key, value) = word.split_once('=').unwrap_or((&word, ""));
        if key.is_empty() {
            return Err(format!("'{word}' has no key: expected key=value"));
        }
        if labels.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(format!("duplicate label {key}"));
        }
    }
    Ok(labels)
}

/// Returns the edits that turn `before` into `after`. Applying only these edits preserves labels
/// that someone else adds in the meantime.
pub fn diff_labels(
    before: &BTreeMap<String, String>,
    after: BTreeMap<String, String>,
) -> BTreeMap<String, Option<String>> {
    let removed = before.keys().filter(|key| !after.contains_key(*key)).cloned();
    let removed: Vec<_> = removed.map(|key| (key, None)).collect();
    let set = after.into_iter().filter(|(key, value)| before.get(key) != Some(value));
    set.map(|(key, value)| (key, Some(value))).chain(removed).collect()
}

/// Formats labels in the syntax that [`parse_labels`] accepts.
pub fn format_labels<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let format_label = |(key, value): (&str, &str)| {
        let pair = format!("{key}={value}");
        if pair.contains(|c: char| c.is_whitespace() || "'\"\\".contains(c)) {
            format!("\"{}\"", pair.replace('\\', "\\\\").replace('"', "\\\""))
        } else {
            pair
        }
    };
    labels.map(format_label).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_round_trip_and_invalid_syntax_is_rejected() {
        let tricky = [("zone", "a"), ("note", "a \"b\" \\ c"), ("gpu", ""), ("of", "ann's")];
        let labels = parse_labels(&format_labels(tricky.into_iter())).unwrap();
        let parsed: Vec<(&str, &str)> = labels.iter().map(|(k, v)| (&**k, &**v)).collect();
        assert_eq!(parsed, [("gpu", ""), ("note", "a \"b\" \\ c"), ("of", "ann's"), ("zone", "a")]);
        for line in ["rack='r 1'", "'rack=r 1'", "rack=\"r 1\"", "rack=r\\ 1"] {
            assert_eq!(parse_labels(line).unwrap()["rack"], "r 1", "{line}");
        }
        assert!(parse_labels("").unwrap().is_empty());
        assert_eq!(parse_labels("  a=1   b ").unwrap().len(), 2);
        for bad in ["=x", "a=1 a=2", "a=\"b", "a='b", "a=it's"] {
            assert!(parse_labels(bad).is_err(), "{bad}");
        }
    }
}
