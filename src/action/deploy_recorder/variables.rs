//! Loads a deploy's variables from env files, and finds references to unset variables.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, btree_set::Union},
};

use serde_norway::Value;
use skep_base::sort::SharedSort;

use super::{
    CliError, DeployOptions, env_file,
    input::unreadable,
    interpolation::{Token, tokens, unset_variables},
};
use crate::{
    plan::{DotEnv, UnsetVariables},
    spec::PrivateValues,
};

/// Shorter values, such as `1`, appear in messages by chance, so they are redacted only if quoted.
const MIN_UNQUOTED_LEN: usize = 4;

/// Variables from `--env-file`. They are passed to the Docker CLI in its environment,
/// never as arguments.
///
/// This type has no `Debug` implementation so that the values can't be logged.
#[derive(Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Loads the env files of `deploy`. As in Compose, later files override earlier ones, and
    /// skep's environment overrides all files.
    pub async fn load(deploy: &DeployOptions) -> Result<Self, CliError> {
        let mut variables = BTreeMap::new();
        for file in &deploy.env_files {
            let text = deploy.read_text(file).await?;
            env_file::load(&text, &mut variables, inherited).map_err(|e| unreadable(file, e))?;
        }
        Ok(Self(variables))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// Returns the value that Docker Compose sees for `name`. It reads `.env` unless the deploy has
    /// env files.
    pub async fn compose_value(
        &self,
        deploy: &DeployOptions,
        name: &str,
    ) -> Result<Option<String>, CliError> {
        let value = inherited(name).or_else(|| self.0.get(name).cloned());
        if value.is_some() {
            return Ok(value);
        }
        let (mut variables, error) = self.with_dot_env(deploy).await;
        error.map_or_else(|| Ok(variables.remove(name)), Err)
    }

    /// Returns these variables and those that Compose loads by default, up to the first error.
    pub async fn with_dot_env(
        &self,
        deploy: &DeployOptions,
    ) -> (BTreeMap<String, String>, Option<CliError>) {
        let mut variables = self.0.clone();
        for path in deploy.dot_env_files() {
            let bytes = deploy.read_regular(&path).await.ok().flatten().unwrap_or_default();
            // Compose accepts invalid UTF-8 in comments.
            let text = String::from_utf8_lossy(&bytes);
            let text = text.trim_start_matches('\u{feff}');
            if let Err(error) = env_file::load(text, &mut variables, inherited) {
                return (variables, Some(unreadable(&path, error)));
            }
        }
        (variables, None)
    }

    /// Replaces variable values in a Docker CLI message with `${NAME}`. The CLI's errors quote the
    /// values that it rejects.
    pub fn redact(&self, message: &str) -> String {
        let mut variables: Vec<_> = self.iter().filter(|(_, value)| !value.is_empty()).collect();
        variables.shared_sort_by_key(|(_, value)| Reverse(value.len()));
        variables.into_iter().fold(message.to_owned(), |message, (name, value)| {
            let message = message.replace(&format!("{value:?}"), &format!("\"${{{name}}}\""));
            // Docker 29.8 and newer put a value that the schema rejects in single quotes.
            let message = message.replace(&format!("'{value}'"), &format!("'${{{name}}}'"));
            match value.len() {
                MIN_UNQUOTED_LEN.. => message.replace(value, &format!("${{{name}}}")),
                _ => message,
            }
        })
    }

    /// Returns true if neither the env files nor skep's environment have the variable `name`.
    pub fn is_unset(&self, name: &str) -> bool {
        !self.0.contains_key(name) && inherited(name).is_none()
    }

    /// Finds the unset variables that `compose_files` refer to.
    pub async fn find_unset(
        &self,
        deploy: &DeployOptions,
        compose_files: &[&Value],
    ) -> UnsetVariables {
        let mut references = References::from_files(compose_files);
        let is_unset = |name: &String| self.is_unset(name);
        references.required.retain(is_unset);
        references.optional.retain(is_unset);

        let dot_env = unread_dot_env(deploy, references.required.union(&references.optional)).await;
        UnsetVariables { empty: references.required.into_iter().collect(), dot_env }
    }

    /// Finds the unset variables that may be the reason why `compose_files` were rejected.
    pub async fn find_missing(
        &self,
        deploy: &DeployOptions,
        compose_files: &[&Value],
    ) -> UnsetVariables {
        let visible = Self(self.with_dot_env(deploy).await.0);
        let mut missing = BTreeSet::new();
        for text in compose_files.iter().copied().flat_map(strings) {
            let unset = unset_variables(text, &|name| visible.is_unset(name));
            missing.extend(unset.into_iter().filter(|v| v.default.is_none()).map(|v| v.name));
        }

        let mut optional = References::from_files(compose_files).optional;
        optional.retain(|name| visible.is_unset(name));
        let dot_env = unread_dot_env(deploy, missing.union(&optional)).await;
        UnsetVariables { empty: missing.into_iter().collect(), dot_env }
    }
}

/// Returns the `.env` beside the first Compose file if it defines some of the `unset` variables.
async fn unread_dot_env(deploy: &DeployOptions, unset: Union<'_, String>) -> Option<DotEnv> {
    let path = deploy.project_dir().join(".env");
    let text = deploy.read_text(&path).await.ok()?;
    let defined: BTreeSet<&str> = env_file::defined_names(&text).into_iter().collect();
    let names: Vec<String> =
        unset.filter(|name| defined.contains(name.as_str())).cloned().collect();
    (!names.is_empty()).then_some(DotEnv { path, names })
}

/// Returns the strings in `value` that Docker interpolates, which keys are not.
pub(super) fn strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text],
        Value::Sequence(items) => items.iter().flat_map(strings).collect(),
        Value::Mapping(entries) => entries.values().flat_map(strings).collect(),
        Value::Tagged(tagged) => strings(&tagged.value),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

/// Returns the value of a variable in skep's own environment.
pub(super) fn inherited(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Returns the private values of the variables that were `loaded` from env files, and of those that
/// `compose_files` take from skep's environment.
pub(super) fn private_values(
    mut loaded: BTreeMap<String, String>,
    compose_files: &[&Value],
) -> PrivateValues {
    let References { required, optional } = References::from_files(compose_files);
    for name in required.into_iter().chain(optional) {
        loaded.extend(inherited(&name).map(|value| (name, value)));
    }
    PrivateValues::new(loaded)
}

/// The variables that Compose files refer to.
#[derive(Default)]
pub(super) struct References {
    /// Variables that become empty if they are unset.
    required: BTreeSet<String>,
    /// Variables that have a default, or that a service passes through as `environment: [NAME]`.
    optional: BTreeSet<String>,
}

impl References {
    /// Returns the variables without a default that `value` refers to.
    pub fn required_in(value: &Value) -> BTreeSet<String> {
        let mut references = Self::default();
        references.scan(value);
        references.required
    }

    fn from_files(compose_files: &[&Value]) -> Self {
        let mut references = Self::default();
        for file in compose_files {
            references.scan(file);
            for service in
                file["services"].as_mapping().into_iter().flat_map(|services| services.values())
            {
                references.optional.extend(passed_through(&service["environment"]));
            }
        }
        references
    }

    fn scan(&mut self, value: &Value) {
        for token in strings(value).into_iter().flat_map(tokens) {
            match token {
                Token::Variable { name, modifier: "" } => self.required.insert(name.into()),
                Token::Variable { name, .. } => self.optional.insert(name.into()),
                Token::Text(_) => continue,
            };
        }
    }
}

/// Returns the names that have no value in the `environment` of a service.
fn passed_through(environment: &Value) -> impl Iterator<Item = String> {
    let entries = environment.as_mapping().into_iter().flatten();
    let keys = entries.filter(|(_, value)| value.is_null()).map(|(key, _)| key);
    let items = environment.as_sequence().into_iter().flatten();
    keys.chain(items).filter_map(Value::as_str).filter(|name| !name.contains('=')).map(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_found_in_values_only() {
        let file = "
# $COMMENT
services:
  web:
    image: app:${TAG:-1}
    command: echo $$ESCAPED $PLAIN
    labels: { $KEY: '${BRACED}' }
    environment: [PASSED, SET=1]
";
        let references = References::from_files(&[&serde_norway::from_str(file).unwrap()]);
        assert_eq!(Vec::from_iter(references.required), ["BRACED", "PLAIN"]);
        assert_eq!(Vec::from_iter(references.optional), ["PASSED", "TAG"]);
    }

    #[test]
    fn values_are_redacted_from_messages() {
        let variables =
            Variables([("PW".into(), "hunter2".into()), ("N".into(), "1".into())].into());
        let redacted = variables.redact(r#"line 1: parsing "1": bad port hunter2"#);
        assert_eq!(redacted, r#"line 1: parsing "${N}": bad port ${PW}"#);
        assert_eq!(variables.redact("a.mode: '1' is not valid"), "a.mode: '${N}' is not valid");
    }
}
