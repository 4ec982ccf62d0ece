//! Hides the values of variables in specs whose differences are stored or passed on.

use std::{fmt, sync::Arc};

use serde_json::Value;
use skep_cluster::{
    SECRET_PLACEHOLDER, is_harmless_variable,
    spec::{Disclosure, select_mut, variables},
};

use super::{known, mask_known, mask_known_in_document};
use crate::spec::diff::mark_changed_secrets;

const VARIABLES: &str = "TaskTemplate.ContainerSpec.Env.*";

/// The fields of free text, in which the value of a variable may appear again.
const FREE_TEXT: [&str; 8] = [
    "Labels",
    "TaskTemplate.ContainerSpec.Labels",
    "TaskTemplate.ContainerSpec.Command",
    "TaskTemplate.ContainerSpec.Args",
    "TaskTemplate.ContainerSpec.Healthcheck.Test",
    "TaskTemplate.ContainerSpec.Mounts.*.VolumeOptions.DriverConfig.Options",
    "TaskTemplate.LogDriver.Options",
    "TaskTemplate.Networks.*.DriverOpts",
];

/// The values that a deploy has substituted into its files, and that are not known to be harmless.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PrivateValues(Arc<[String]>);

impl PrivateValues {
    /// Selects the private values of `variables`, which are pairs of a name and a value.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        let private =
            variables.into_iter().filter(|(name, value)| !is_harmless_variable(name, value));
        Self(private.map(|(_, value)| value).collect())
    }

    /// Returns two specs without these values, and without those of their own variables. A hidden
    /// value that has changed is marked.
    pub fn hide_in_specs(&self, before: &Value, after: &Value) -> (Value, Value) {
        let values = self.searchable(before, after);
        let hidden_before = hide(before, &values);
        let mut hidden_after = hide(after, &values);
        mark_changed_secrets(before, after, &hidden_before, &mut hidden_after);
        (hidden_before, hidden_after)
    }

    /// Hides the values in a text that describes a change from the spec `before` to `after`.
    pub fn hide_in_description(&self, text: &str, before: &Value, after: &Value) -> String {
        mask_known(&Disclosure::HarmlessOnly.apply(text), &self.searchable(before, after))
    }

    /// Hides the values in the `docker` command that changes the spec `before` to `after`.
    pub fn hide_in_command(&self, command: &str, before: &Value, after: &Value) -> String {
        let hidden = self.hide_in_description(command, before, after);
        if hidden.contains(SECRET_PLACEHOLDER) && !hidden.contains(PLACEHOLDER_HINT) {
            format!("{hidden}   # {PLACEHOLDER_HINT}")
        } else {
            hidden
        }
    }

    /// Returns the private values that are distinctive enough to be recognized elsewhere.
    fn searchable(&self, before: &Value, after: &Value) -> Vec<String> {
        let own = [before, after].into_iter().flat_map(variables);
        let own = own.filter(|(name, value)| !is_harmless_variable(name, value));
        let values = own.map(|(_, value)| value.to_owned()).chain(self.0.iter().cloned());
        known::searchable(values.collect(), &[before, after])
    }
}

/// The comment that follows a command with masked values. Docker would use a placeholder literally.
pub const PLACEHOLDER_HINT: &str = "write the values in place of <hidden>";

fn hide(spec: &Value, values: &[String]) -> Value {
    let mut spec = spec.clone();
    for variable in select_mut(&mut spec, VARIABLES) {
        if let Some((name, value)) = variable.as_str().and_then(|line| line.split_once('='))
            && !is_harmless_variable(name, value)
        {
            *variable = format!("{name}={SECRET_PLACEHOLDER}").into();
        }
    }
    for path in FREE_TEXT {
        for field in select_mut(&mut spec, path) {
            mask_known_in_document(field, values);
        }
    }
    spec
}

impl fmt::Debug for PrivateValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateValues").finish_non_exhaustive()
    }
}
