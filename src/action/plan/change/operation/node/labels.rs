//! Sets and removes the labels of a node.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_cluster::{Node, Store};

use super::{NodeChangeState, NodeOperation};
use crate::plan::{
    effects::{Prediction, node::predict_constraints},
    object::{
        Names, Profile, Refusal, Request, RolloutRole, Targets, command::quote_arg,
        document::set_field,
    },
};

/// Sets labels, or removes those whose value is `None`.
pub(super) struct SetLabels<'a>(pub &'a BTreeMap<String, Option<String>>);

impl NodeOperation for SetLabels<'_> {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("label"),
            targets: Targets::Nodes,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label: None,
        }
    }

    fn apply(&self, spec: &mut Value) -> Result<(), Refusal> {
        let current = spec["Labels"].as_object().cloned().unwrap_or_default();
        let mut desired = current.clone();
        for (key, value) in self.0 {
            match value {
                Some(value) => desired.insert(key.clone(), value.as_str().into()),
                None => desired.shift_remove(key),
            };
        }
        if desired == current {
            return Err(Refusal::NoEffect("no labels were changed".into()));
        }
        Ok(set_field(spec, &["Labels"], desired)?)
    }

    fn command(&self, name: &str, before: &Value) -> String {
        let mut removed = String::new();
        let mut added = String::new();
        for (key, value) in self.0 {
            match value.as_deref() {
                value if value == before["Labels"][key].as_str() => {}
                Some(value) => {
                    added += &format!("--label-add {} ", quote_arg(&format!("{key}={value}")))
                }
                None => removed += &format!("--label-rm {} ", quote_arg(key)),
            }
        }
        format!("docker node update {removed}{added}{name}")
    }

    fn simulate(&self, node: &Node) -> Node {
        let mut after = node.clone();
        after.labels.retain(|(key, _)| !self.0.contains_key(&**key));
        let set = self
            .0
            .iter()
            .filter_map(|(key, to)| Some((key.as_str().into(), to.as_deref()?.into())));
        after.labels.extend(set);
        after
    }

    fn predict(&self, node: &Node, store: &Store) -> Prediction {
        predict_constraints(node, &self.simulate(node), store)
    }

    fn progress(&self, node: &Node, _: &Store) -> NodeChangeState {
        let current = |key: &str| {
            node.labels.iter().find(|(label, _)| **label == *key).map(|(_, value)| &**value)
        };
        if self.0.iter().all(|(key, requested)| current(key) == requested.as_deref()) {
            NodeChangeState::InEffect
        } else {
            NodeChangeState::Overwritten("labels differ".into())
        }
    }
}

/// The reason why text is not a list of labels.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    #[error("unclosed quote or trailing backslash")]
    Quoting,
    #[error("'{0}' has no key: expected key=value")]
    MissingKey(String),
    #[error("duplicate label {0}")]
    Duplicate(String),
}

/// Parses labels with shell quoting, such as `zone=a disk="fast ssd" rack='r 1' gpu=`.
///
/// # Errors
/// Fails on bad quoting, an empty key or a duplicate key.
pub fn parse_labels(text: &str) -> Result<BTreeMap<String, String>, LabelError> {
    let words = shlex::split(text).ok_or(LabelError::Quoting)?;
    let mut labels = BTreeMap::new();
    for word in words.into_iter().filter(|w| !w.is_empty()) {
        let (key, value) = word.split_once('=').unwrap_or((&word, ""));
        if key.is_empty() {
            return Err(LabelError::MissingKey(word));
        }
        if labels.insert(key.to_owned(), value.to_owned()).is_some() {
            return Err(LabelError::Duplicate(key.to_owned()));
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
