//! Detects values that look like secrets, so that they can be masked before display.

mod arguments;
mod harmless;
mod name;
mod settings;
mod value;

use std::{borrow::Cow, sync::Arc};

use serde_json::Value;

use self::name::{Meaning, Name};
pub(crate) use self::settings::is_private_setting;
pub use self::{
    arguments::hide_arguments,
    harmless::is_harmless_variable,
    settings::{COMMAND_FIELDS, SpecSettings},
};
use super::Service;
use crate::logs::Quote;

/// The placeholder that is shown instead of a secret value.
pub const SECRET_PLACEHOLDER: &str = "<hidden>";

/// Shorter parts of a secret also occur in ordinary text.
const MIN_DISTINCTIVE_BYTES: usize = 6;

/// Returns true if a value should be masked. The words of its name and its shape decide together.
pub fn looks_secret(name: &str, value: &str) -> bool {
    let name = Name::parse(name);
    is_secret_by_name(&name, value)
        || value::contains_credential(value)
        || name.may_hold_login() && value::is_login(value)
        || name.may_hold_unnamed_token() && value::is_token(value)
}

/// Returns true if the name calls for masking, and the value doesn't show that it is harmless.
fn is_secret_by_name(name: &Name, value: &str) -> bool {
    // Docker mounts secrets in this directory, so the value only says where the secret is.
    let is_secret_file = value.starts_with("/run/secrets/") && value::is_plain_location(value);
    if value.is_empty() || value::is_boolean(value) || is_secret_file {
        return false;
    }
    match name.meaning() {
        Meaning::Credential => true,
        Meaning::NearCredential => !value::is_quantity(value) && !value::is_plain_location(value),
        Meaning::SettingOfCredential => value::has_random_part(value),
        Meaning::Ordinary => false,
    }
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
            let mut found = SpecSettings::default();
            found.add(&spec);
            let parts =
                found.settings.into_iter().flat_map(|(name, value)| secret_parts(name, value));
            values.extend(parts.map(str::to_owned));
        }
        values
    }
}

/// Returns the parts of a variable that must not appear in a quoted log line. A parser that rejects
/// a URL often quotes its password up to the first special character.
fn secret_parts<'v>(name: &str, value: &'v str) -> impl Iterator<Item = &'v str> + use<'v> {
    let secret = if value.contains("://") {
        url_password(value)
    } else {
        looks_secret(name, value).then_some(value)
    };
    let parts = secret.into_iter().flat_map(|secret| secret.split(['#', '/', '?', '@', ':']));
    // Masking a plain word such as `postgres` wherever it occurs would reveal that it
    // is the password.
    secret.into_iter().chain(parts).filter(|part| {
        let is_mixed = part.contains(|c: char| c.is_ascii_digit() || c.is_ascii_uppercase());
        part.len() >= if is_mixed { MIN_DISTINCTIVE_BYTES } else { MIN_PASSPHRASE_BYTES }
    })
}

pub(crate) fn url_password(url: &str) -> Option<&str> {
    let (_, rest) = url.split_once("://")?;
    let (login, _) = rest.rsplit_once('@')?;
    Some(login.split_once(':')?.1)
}

/// Masks the credentials in an engine's error that quotes the options of a mount, as in
/// `mount //nas/media:/mnt, data: username=ops,password=plum: permission denied`.
pub fn mask_mount_error(error: &str) -> Cow<'_, str> {
    const START: &str = "data: ";

    let Some((head, rest)) = error.split_once(START) else { return error.into() };
    let (options, reason) = rest.split_at(rest.rfind(": ").unwrap_or(rest.len()));
    let mask = |option: &str| match option.split_once('=') {
        Some((name, value)) if looks_secret(name, value) => format!("{name}={SECRET_PLACEHOLDER}"),
        _ => option.to_owned(),
    };
    let options = Vec::from_iter(options.split(',').map(mask)).join(",");
    format!("{head}{START}{options}{reason}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_error_keeps_everything_but_its_credentials() {
        let error = |password: &str| {
            format!("mount //nas/a:/mnt, data: username=ops,pass={password},vers=3.0: no route")
        };
        assert_eq!(mask_mount_error(&error("a: b")), error(SECRET_PLACEHOLDER));
        let nfs = "mount :/a:/mnt, data: addr=10.0.0.9,nfsvers=4,sec=sys: connection refused";
        assert_eq!(mask_mount_error(nfs), nfs);
    }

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

    fn is_masked(variable: &str) -> bool {
        let (name, value) = variable.split_once('=').unwrap();
        looks_secret(name, value)
    }

    #[test]
    fn credentials_are_masked_by_name_or_by_shape() {
        for variable in [
            "MIRROR_PW=plum",
            "dbPassword=plum",
            "LDAP_BINDPW=plum",
            "DOOR_PIN=1234",
            "ADMIN_PASSWORD=15m",
            "SIGNING_KEY2=/a/b",
            "SECRET_KEY_BASE=plum",
            "CLUSTER_COOKIE=plum",
            "ROOT_TOKEN_ID=plum",
            "GRAPH_AUTH=graph/plum",
            "ADMIN_LOGIN=root:0ldOne7",
            "LICENSE=Q7xK2mZp9RtV4bNw8LcJ",
            "HOOK_PATH=/in/Q7xK2mZp9RtV",
            "ALERTS=https://chat.example/hooks/Q7xK2mZp9RtV4bNw8LcJ",
            "PING_URL=https://ping.example/5f0c2a1e-77b3-4c1d-9e2a-0b6d41f8c933",
            "MAPS_URL=https://maps.example/tiles?apikey=plum",
            "ERRORS_DSN=https://0a1b2c3d4e5f60718293@errors.example/4",
            "NOTIFY=pager://Q7xK2mZp9RtV4bNw8LcJ/room",
            "SERVERS=http://a.example,amqp://app:plum@queue",
            "DATA_SOURCE=app:plum@tcp(db:3306)/shop",
            "USERS=admin:$2y$05$plum",
            "JAVA_OPTS=-Xmx1g -Djavax.net.ssl.keyStorePassword=plum",
            "CACHE_ARGS=--port 6380 --requirepass plum",
            "CONFIG=smtp:\n  user: app\n  password: plum\n",
            "CONFIG=url 'https://a.example'\nrails['smtp_password'] = \"plum\"",
            "CONFIG=port 6379\nrequirepass plum",
            "CONFIG=<db><password>plum</password></db>",
            "BUNDLE=a\n-----BEGIN RSA PRIVATE KEY-----\nb",
        ] {
            assert!(is_masked(variable), "{variable}");
        }
    }

    #[test]
    fn settings_near_credentials_are_shown() {
        for variable in [
            "ALLOW_EMPTY_PASSWORD=yes",
            "SSO_AUTH_ENABLED=true",
            "BYPASS=cache",
            "AUTHOR=Ann",
            "MAX_TOKENS=2048",
            "TOKEN_TTL=15m",
            "TOKEN_LIFETIME=30 days",
            "AUTH_SERVICE_URL=http://auth:8080",
            "AUTH_BACKEND=ldap",
            "AUTH_CLIENT_ID=Q7xK2mZp9RtV4bNw8LcJ",
            "UPSTREAM=auth:8080",
            "SIDECAR=shop/token:latest",
            "PASSWORD_POLICY=strict",
            "DB_PASSWORD=/run/secrets/db",
            "TLS_KEY_PATH=/etc/tls/site.key",
            "WEBHOOK_URL=https://flows.example/incoming/",
            "DB_URL=postgres://app@main.c9xkq2z7wbrt.eu-west-1.db.example/shop?sslmode=require",
            "GIT_COMMIT=0a1b2c3d4e5f60718293a4b5c6d7e8f901234567",
            "WORKER_IMAGE=shop/api:1.9@sha256:0a1b2c3d4e5f60718293a4b5c6d7e8f9",
            "RUN_AS_USER=1000:1000",
            "JAVA_OPTS=-XX:+HeapDumpOnOutOfMemoryError -Dauth.mode=none",
            "MAIL_FROM=mailto:ops@shop.example",
            "traefik.http.routers.auth.rule=Host(`auth.example`)",
        ] {
            assert!(!is_masked(variable), "{variable}");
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
