//! Finds the variables that a deploy takes from an `env_file` with their quotes.

use std::collections::{BTreeMap, BTreeSet};

use serde_norway::Value;
use skep_cluster::spec::{QuotedVariables, variables};

use super::{Recording, StackChange, ignored_keys::entries};
use crate::plan::risk::{Warning, WarningId};

impl Recording {
    /// Records which services have an `env_file` in the Compose `files` that Docker has read.
    pub fn note_env_files(&mut self, files: &[&Value]) {
        let mut inline: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let mut users = BTreeSet::new();
        for file in files {
            for (name, service) in entries(&file["services"]) {
                let name = format!("{}_{name}", self.stack);
                let environment = &service["environment"];
                let listed = environment.as_sequence().into_iter().flatten();
                let listed = listed.filter_map(|entry| entry.as_str()?.split('=').next());
                let names = entries(environment).map(|(name, _)| name).chain(listed);
                inline.entry(name.clone()).or_default().extend(names.map(str::to_owned));
                users.extend((!service["env_file"].is_null()).then_some(name));
            }
        }
        inline.retain(|service, _| users.contains(service));
        self.env_file_users = inline;
    }
}

/// Warns about the quoted values that `change` adds from an `env_file`. Quotes in `environment`
/// are kept by Compose too, so they are presumably intended.
pub(super) fn kept_quotes(change: &StackChange, recording: &Recording) -> Option<Warning> {
    let inline = recording.env_file_users.get(&change.name)?;
    let before: BTreeSet<(&str, &str)> = variables(&change.before).collect();
    let is_new =
        |name: &str, value: &str| !inline.contains(name) && !before.contains(&(name, value));
    let quoted = QuotedVariables::find(&change.after, is_new)?;
    Some(Warning::caution(WarningId::QuotesKept, quoted.to_string()).lasting())
}
