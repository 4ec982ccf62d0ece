//! Detects values that look like secrets, so that they can be masked before display.

use std::sync::Arc;

use serde_json::Value;

use super::Service;
use crate::logs::Quote;

/// The placeholder that is shown instead of a secret value.
pub const SECRET_PLACEHOLDER: &str = "<hidden>";

/// Shorter parts of a secret also occur in ordinary text.
const MIN_DISTINCTIVE_BYTES: usize = 6;

/// Substrings of a variable or label name that mark its value as secret.
const NAME_KEYWORDS: [&str; 17] = [
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "PASS",
    "PWD",
    "SECRET",
    "TOKEN",
    "APIKEY",
    "API_KEY",
    "ACCESS_KEY",
    "PRIVATE",
    "CREDENTIAL",
    "CREDS",
    "AUTH",
    "DSN",
    "SALT",
    "SIGNING",
];

/// Markers that precede a secret in connection strings, JSON and command-line options.
const VALUE_MARKERS: [&str; 10] = [
    "password=",
    "passwd=",
    "pwd=",
    "secret=",
    "token=",
    "accountkey=",
    "authorization:",
    "bearer ",
    "\"password\":",
    "\"secret\":",
];
/// Prefixes of well-known API keys and of PEM blocks such as private keys.
const KEY_PREFIXES: [&str; 9] =
    ["sk_live_", "rk_live_", "ghp_", "gho_", "glpat-", "xoxb-", "xoxp-", "AKIA", "-----BEGIN"];

/// Returns true if `value` appears to contain a secret, regardless of its name.
fn has_secret(value: &str) -> bool {
    let lower = value.to_ascii_lowercase();
    let is_jwt = value.starts_with("eyJ") && value.matches('.').count() == 2;
    is_jwt
        || KEY_PREFIXES.iter().any(|key| value.starts_with(key))
        || VALUE_MARKERS
            .iter()
            .any(|word| lower.split_once(word).is_some_and(|(_, rest)| !rest.trim().is_empty()))
}

/// Returns true if a value should be masked because of its name or its content, such as a URL with
/// a password.
pub fn looks_secret(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase().replace(['-', '.'], "_");
    // By convention, a `_FILE` variable holds the path to a secret, which is safe to show.
    if name.ends_with("_FILE") && value.starts_with('/') {
        return false;
    }
    if has_secret(value) {
        return true;
    }
    // Match these only as whole words, so that `PATH` is not masked.
    let is_short_keyword = |word: &&str| matches!(*word, "PAT" | "PIN" | "OTP");
    let is_key = name.ends_with("_KEY") || name == "KEY";
    if NAME_KEYWORDS.iter().any(|word| name.contains(word))
        || is_key
        || name.split('_').any(|w| is_short_keyword(&w))
    {
        return !value.is_empty();
    }
    url_password(value).is_some()
}

/// Returns the password in a URL. People often don't escape a `/` or an `@` in it.
fn url_password(value: &str) -> Option<&str> {
    let (scheme, rest) = value.split_once("://")?;
    let (user, password) = rest.rsplit_once('@')?.0.split_once(':')?;
    // In `https://host:8443/@scope`, the colon starts a port.
    let is_web = scheme.ends_with("http") || scheme.ends_with("https");
    let is_port =
        is_web && password.split_once('/').is_some_and(|(start, _)| start.parse::<u16>().is_ok());
    (!user.contains('/') && !is_port).then_some(password)
}

/// The length from which a lowercase value is a passphrase rather than a word.
const MIN_PASSPHRASE_BYTES: usize = 16;

/// The specs whose secret variables must not appear in a quote from a service's log.
#[derive(Clone, Debug, Default)]
pub struct SpecSecrets(Vec<Arc<str>>);

impl SpecSecrets {
    pub fn of(service: &Service) -> Self {
        // After a rollback, the failed tasks belong to the previous spec.
        Self(service.previous.iter().chain([&service.spec]).cloned().collect())
    }

    /// Masks the values of the variables in `quotes`.
    pub fn hide_in<'q>(&self, quotes: impl Iterator<Item = &'q mut Quote>) {
        let mut quotes = Vec::from_iter(quotes);
        if quotes.is_empty() {
            return;
        }
        for secret in self.values() {
            for quote in quotes.iter_mut().filter(|quote| quote.contains(&secret)) {
                **quote = quote.map(|text| text.replace(&secret, SECRET_PLACEHOLDER));
            }
        }
    }

    /// Returns the texts that must not appear in a quoted log line.
    pub fn values(&self) -> Vec<String> {
        let mut values = Vec::new();
        for spec in &self.0 {
            let spec: Value = serde_json::from_str(spec).unwrap_or_default();
            let entries =
                spec["TaskTemplate"]["ContainerSpec"]["Env"].as_array().into_iter().flatten();
            let variables = entries.filter_map(|entry| entry.as_str()?.split_once('='));
            values.extend(
                variables.flat_map(|(name, value)| secret_parts(name, value)).map(str::to_owned),
            );
        }
        values
    }
}

/// Returns the parts of a variable that must not appear in a quoted log line. A parser that rejects
/// a URL often quotes its password up to the first special character.
fn secret_parts<'v>(name: &str, value: &'v str) -> impl Iterator<Item = &'v str> + use<'v> {
    let secret = match value.split_once("://") {
        Some((_, rest)) => {
            rest.rsplit_once('@').and_then(|(login, _)| Some(login.split_once(':')?.1))
        }
        None => looks_secret(name, value).then_some(value),
    };
    let parts = secret.into_iter().flat_map(|secret| secret.split(['#', '/', '?', '@', ':']));
    // Masking a plain word such as `postgres` wherever it occurs would reveal that it is the password.
    secret.into_iter().chain(parts).filter(|part| {
        let is_mixed = part.contains(|c: char| c.is_ascii_digit() || c.is_ascii_uppercase());
        part.len() >= if is_mixed { MIN_DISTINCTIVE_BYTES } else { MIN_PASSPHRASE_BYTES }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorization_headers_look_secret() {
        for value in ["Authorization: Bearer s3cr3t", "Authorization: Basic dTpw", "Bearer s3cr3t"]
        {
            assert!(looks_secret("HDR", value), "{value}");
        }
        assert!(!looks_secret("HDR", "Accept: text/html") && !looks_secret("HDR", "bearer"));
    }

    #[test]
    fn password_with_a_slash_looks_secret_but_a_path_with_an_at_sign_does_not() {
        for url in
            ["postgres://app:ab/cd@db/shop", "redis://:12/34@cache", "https://ci:a/b@git.example"]
        {
            assert!(looks_secret("URL", url), "{url}");
        }
        for url in [
            "https://npm.example:8443/@scope/a",
            "https://cdn.example/a:b@2",
            "ssh://git@host:22/a",
        ] {
            assert!(!looks_secret("URL", url), "{url}");
        }
    }

    #[test]
    fn short_keywords_match_only_whole_words() {
        for name in ["GH_PAT", "github.pat", "PAT_OF_CI", "CARD-PIN"] {
            assert!(looks_secret(name, "x"), "{name}");
        }
        for name in ["PATH", "PATTERN", "PINNED", "SPIN"] {
            assert!(!looks_secret(name, "x"), "{name}");
        }
    }
}
