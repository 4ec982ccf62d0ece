//! Variables that Compose files use but that are not set.

use std::{fmt, path::PathBuf};

use skep_base::text::shell_quote;

/// The unset variables of a deploy. Holds names only, never values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnsetVariables {
    /// Variables without a default, which Docker silently replaces with an empty string.
    pub empty: Vec<String>,
    /// The `.env` file next to the first Compose file, if it defines unset variables.
    pub dot_env: Option<DotEnv>,
}

/// A `.env` file that `docker compose` would read but `docker stack deploy` does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DotEnv {
    /// The path as the user would type it.
    pub path: PathBuf,
    /// The unset variables that the file defines, including those that have a default.
    pub names: Vec<String>,
}

impl UnsetVariables {
    /// Returns true if there is nothing to warn about.
    pub fn is_empty(&self) -> bool {
        self.empty.is_empty() && self.dot_env.is_none()
    }

    /// Describes the variables as a possible cause of an error, and how to set them.
    pub fn as_cause(&self) -> String {
        let (verb, pronoun) = if self.empty.len() == 1 { ("is", "it") } else { ("are", "them") };
        let hint = self.dot_env_hint();
        let hint = hint.unwrap_or_else(|| format!("Export {pronoun}, or pass --env-file."));
        if self.empty.is_empty() {
            return hint;
        }
        format!("{} {verb} not set. {hint}", self.empty.join(", "))
    }

    fn dot_env_hint(&self) -> Option<String> {
        let DotEnv { path, names } = self.dot_env.as_ref()?;
        let path = shell_quote(&path.to_string_lossy());
        let names = match names.len() {
            _ if *names != self.empty => names.join(", "),
            1 => "it".into(),
            _ => "them".into(),
        };
        Some(format!("{path} defines {names} but is not read. Add --env-file {path}."))
    }
}

impl fmt::Display for UnsetVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let empty = match self.empty.as_slice() {
            [] => None,
            [name] => Some(format!("{name} is not set and becomes an empty string.")),
            names => Some(format!("{} are not set and become empty strings.", names.join(", "))),
        };
        let hint = self.dot_env_hint();
        f.write_str(&empty.into_iter().chain(hint).collect::<Vec<_>>().join(" "))
    }
}
