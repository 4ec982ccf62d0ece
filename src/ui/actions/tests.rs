//! Checks the invariants of the action table.

use std::collections::{HashMap, HashSet};

use crate::actions::*;

#[test]
fn keys_are_unique_within_each_context() {
    for context in KeyContext::ALL {
        let mut seen = HashMap::new();
        for action in ACTIONS.iter().filter(|a| a.contexts.contains(&context)) {
            for key in action.keys_in(context) {
                let other = seen.insert(*key, action.id);
                assert_eq!(
                    other,
                    None,
                    "{key} {} is also bound to {}",
                    context.location_phrase(),
                    action.id
                );
                assert!(
                    !context.is_text_input() || key.len() > 1,
                    "{key} conflicts with text input"
                );
            }
        }
        assert!(!seen.is_empty(), "{} has no key bindings", context.id());
    }
    let ids: HashSet<_> = ACTIONS.iter().map(|a| a.id).collect();
    assert_eq!(ids.len(), ACTIONS.len());
}

/// Logs use pager keys, so only the actions for an incident may write there. None may on the wall.
#[test]
fn log_has_few_write_actions_and_the_wall_has_none() {
    for action in ACTIONS.iter().filter(|a| a.writes) {
        for context in [KeyContext::Log, KeyContext::Wall, KeyContext::Clusters] {
            let is_for_incidents =
                ["rollback", "failed-rollback", "scale", "shell"].contains(&action.id);
            assert_eq!(
                action.contexts.contains(&context),
                is_for_incidents && context == KeyContext::Log,
                "{} {}",
                action.id,
                context.location_phrase()
            );
        }
    }
}

#[test]
fn key_overrides_refer_to_contexts_of_the_action() {
    for action in ACTIONS.iter() {
        for context in action.keys_in.iter().map(|(c, _)| c).chain(action.fixed) {
            assert!(
                action.contexts.contains(context),
                "{} {}",
                action.id,
                context.location_phrase()
            );
        }
    }
}
