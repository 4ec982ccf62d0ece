//! Recognizes the variables whose values may appear in text that is stored or passed on.

use std::sync::LazyLock;

use regex::Regex;

use super::{looks_secret, name::Name, value};

const HOST: &str = r"(?:[a-z0-9_][a-z0-9_.-]{0,252}|\[[0-9a-f:]+\])(?::[0-9]{1,5})?";

/// A kind of setting: the words of which its name must have one, and the form of its value.
struct Kind {
    words: &'static [&'static str],
    /// True if that word must be the last one. `HOST_KEY_PASS` holds no host.
    is_last_word: bool,
    form: Option<Regex>,
}

static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    let kind = |words, is_last_word, form: &str| Kind {
        words,
        is_last_word,
        form: Regex::new(&format!("(?i-u)^(?:{form})$")).ok(),
    };
    let levels =
        "trace|debug|verbose|info|information|notice|warn|warning|error|critical|fatal|none";
    let stages = "production|prod|staging|stage|development|dev|testing|test|local";
    vec![
        kind(&["LOG", "LOGGING", "LOGLEVEL", "LEVEL", "VERBOSITY"], false, levels),
        kind(&["ENV", "ENVIRONMENT", "STAGE", "PROFILE", "MODE"], true, stages),
        kind(&["PORT", "PGPORT"], true, "[0-9]{1,5}"),
        kind(
            &["HOST", "HOSTS", "HOSTNAME", "PGHOST", "DOMAIN", "SERVER", "SERVERS", "ADDR"],
            true,
            &format!("{HOST}(?:,{HOST})*"),
        ),
        // A user, a path or a query may hold a token.
        kind(&["URL", "URI", "ENDPOINT"], true, &format!("[a-z][a-z0-9+]*://{HOST}(?:/[0-9]?)?")),
        kind(&["VERSION", "TAG", "RELEASE"], true, r"v?[0-9]{1,4}(?:\.[0-9]{1,4}){0,3}"),
        kind(&["TZ", "TIMEZONE"], true, "utc|[a-z]+/[a-z_]+"),
        kind(&["FILE"], true, "/run/secrets/[a-z0-9_.-]+"),
    ]
});

/// Last words that name a count, a size or a duration.
#[rustfmt::skip]
const QUANTITIES: &[&str] = &[
    "CONCURRENCY", "CONNECTIONS", "COUNT", "DELAY", "INTERVAL", "LIMIT", "MAX", "MEMORY", "MIN",
    "REPLICAS", "RETRIES", "SECONDS", "SIZE", "THREADS", "TIMEOUT", "TTL", "WORKERS",
];

/// Returns true if the value of a variable is known to be no secret. A name never shows that a value
/// is secret in all languages, so both the name and the form of the value must be familiar.
pub fn is_harmless_variable(name: &str, value: &str) -> bool {
    if value.is_empty() || value::is_boolean(value) {
        return true;
    }

    let parsed = Name::parse(name);
    let last_word = parsed.last_word();
    let is_of_kind = |kind: &Kind| {
        let has_word = if kind.is_last_word {
            kind.words.contains(&last_word)
        } else {
            parsed.words().any(|word| kind.words.contains(&word))
        };
        has_word && kind.form.as_ref().is_some_and(|form| form.is_match(value))
    };
    let is_quantity = QUANTITIES.contains(&last_word) && value::is_quantity(value);
    (is_quantity || KINDS.iter().any(is_of_kind)) && !looks_secret(name, value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_harmless(variable: &str) -> bool {
        let (name, value) = variable.split_once('=').unwrap();
        is_harmless_variable(name, value)
    }

    #[test]
    fn familiar_settings_are_harmless() {
        for variable in [
            "FEATURE_X=true",
            "LOG=debug",
            "RUST_LOG=WARN",
            "NODE_ENV=production",
            "DB_PORT=5432",
            "DB_HOST=shop_db",
            "KAFKA_SERVERS=k1.example:9092,k2.example:9092",
            "REDIS_URL=redis://cache:6379/0",
            "APP_VERSION=v1.9.2",
            "TZ=Europe/Berlin",
            "DB_PASSWORD_FILE=/run/secrets/db",
            "WEB_CONCURRENCY=8",
            "READ_TIMEOUT=30s",
        ] {
            assert!(is_harmless(variable), "{variable}");
        }
    }

    #[test]
    fn unknown_name_or_unexpected_form_is_not_harmless() {
        for variable in [
            "DB_PASSWORT=quince",
            "DB_SENHA=debug",
            "ADMIN_CODE=4839",
            "SUPPORT=8080",
            "LOG=plum-Orchard7",
            "HOST_KENNWORT=plum",
            "DB_HOST=app:plum@db",
            "DB_URL=postgres://app:plum@db",
            "HOOK_URL=https://chat.example/in/plum",
            "MAPS_URL=https://maps.example?k=plum",
            "APP_VERSION=483920",
        ] {
            assert!(!is_harmless(variable), "{variable}");
        }
    }
}
