//! Masks values that look like secrets, so that they are only shown on request.

use serde_json::{Map, Value};

use crate::cluster::{HIDDEN, looks_secret};

/// A callback that returns the placeholder for a secret.
type Hide<'a> = &'a mut dyn FnMut(&str) -> String;

/// Returns the same placeholder for every secret. Used when secrets need not be restored.
fn hidden(_: &str) -> String {
    HIDDEN.to_owned()
}

/// Masks the value in `KEY=value` if it looks like a secret.
pub fn mask_env(line: &str) -> String {
    env(line, &mut hidden)
}

/// Masks everything that looks like a secret, anywhere in a JSON document.
pub fn mask_document(value: &mut Value) {
    document(value, &mut hidden);
}

/// Masks secrets in free-form text, such as a command line.
pub fn mask_text(text: &str) -> String {
    words_of(text, &mut hidden)
}

/// Masks secrets in an argument list. Handles `--password=x`, `--token x`, and arguments that
/// contain a whole command line.
pub(super) fn mask_arguments(words: &mut [Value]) {
    arguments(words, &mut hidden);
}

/// Masks a document for editing. Each secret gets a numbered placeholder, such as `<hidden 1>`, so
/// that it can be restored even if the user moves it.
pub fn mask_to_edit(value: &mut Value) {
    numbered(value);
}

/// Replaces each secret with a numbered placeholder and returns the secrets in order.
fn numbered(value: &mut Value) -> Vec<String> {
    let mut secrets = Vec::new();
    document(value, &mut |secret| {
        secrets.push(secret.to_owned());
        format!("{PLACEHOLDER} {}>", secrets.len())
    });
    secrets
}

/// The minimum length of a secret that is also masked in other strings. Shorter secrets are often
/// ordinary words.
const TELLING: usize = 6;

/// Collects the secrets in both specs, so that a secret stays masked when it is renamed or moved
/// to an unnamed position.
pub(super) fn secrets_of(before: &Value, after: &Value) -> Vec<String> {
    let mut all = numbered(&mut before.clone());
    all.extend(numbered(&mut after.clone()));
    all.retain(|secret| secret.len() >= TELLING);
    // Sort the longest first, because a secret may contain a shorter one.
    all.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    all.dedup();
    all
}

/// Masks every occurrence of `secrets` in `text`.
pub(super) fn mask_known(text: &str, secrets: &[String]) -> String {
    secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), HIDDEN))
}

/// Masks every occurrence of `secrets` in the string values of a document.
pub(super) fn mask_known_in(value: &mut Value, secrets: &[String]) {
    match value {
        Value::Object(map) => map.values_mut().for_each(|inner| mask_known_in(inner, secrets)),
        Value::Array(items) => items.iter_mut().for_each(|item| mask_known_in(item, secrets)),
        Value::String(text) if secrets.iter().any(|secret| text.contains(secret.as_str())) => {
            *text = mask_known(text, secrets);
        }
        _ => {}
    }
}

/// The prefix of every placeholder.
const PLACEHOLDER: &str = "<hidden";

/// Replaces the placeholders in an edited document with the secrets from `original`.
///
/// # Errors
/// Returns the first placeholder that does not match a secret.
pub(super) fn unmask_edited(edited: &mut Value, original: &Value) -> Result<(), String> {
    let secrets = numbered(&mut original.clone());
    unmask(edited, &secrets)
}

fn unmask(value: &mut Value, secrets: &[String]) -> Result<(), String> {
    match value {
        Value::Object(map) => map.values_mut().try_for_each(|inner| unmask(inner, secrets)),
        Value::Array(items) => items.iter_mut().try_for_each(|item| unmask(item, secrets)),
        Value::String(text) if text.contains(PLACEHOLDER) => {
            let mut parts = text.split(PLACEHOLDER);
            let mut whole = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let Some((number, rest)) = part.split_once('>') else {
                    return Err(format!(
                        "{PLACEHOLDER}{}",
                        part.chars().take(4).collect::<String>()
                    ));
                };
                let index = number.trim().parse::<usize>().ok().and_then(|n| n.checked_sub(1));
                let secret = index.and_then(|index| secrets.get(index));
                whole += secret.ok_or_else(|| format!("{PLACEHOLDER}{number}"))?;
                whole += rest;
            }
            *text = whole;
            Ok(())
        }
        _ => Ok(()),
    }
}

fn env(line: &str, hide: Hide<'_>) -> String {
    match line.split_once('=') {
        Some((key, value)) if is_secret(key, value) => format!("{key}={}", hide(value)),
        _ => line.to_owned(),
    }
}

/// Returns true if a value must be masked. This includes values that look like a placeholder,
/// which would otherwise be mistaken for one when secrets are restored.
fn is_secret(name: &str, value: &str) -> bool {
    value.contains(PLACEHOLDER) || looks_secret(name, value)
}

/// Masks a document recursively. Handles both services and containers, which use different names
/// for some fields.
fn document(value: &mut Value, hide: Hide<'_>) {
    match value {
        Value::Object(map) => {
            for (key, inner) in map.iter_mut() {
                match (key.as_str(), inner) {
                    ("Env", Value::Array(lines)) => {
                        for line in lines {
                            if let Some(text) = line.as_str() {
                                *line = env(text, hide).into();
                            }
                        }
                    }
                    ("Labels", Value::Object(labels)) => {
                        for (name, label) in labels {
                            if let Some(text) = label.as_str().filter(|v| is_secret(name, v)) {
                                *label = hide(text).into();
                            }
                        }
                    }
                    // The base64-encoded content of a config.
                    ("Data", Value::String(data)) => *data = hide(data),
                    ("Args" | "Command" | "Test" | "Cmd" | "Entrypoint", Value::Array(words)) => {
                        arguments(words, hide);
                    }
                    ("Options" | "DriverOpts", Value::Object(map)) => options(map, hide),
                    ("LogConfig", Value::Object(log)) => {
                        if let Some(Value::Object(map)) = log.get_mut("Config") {
                            options(map, hide);
                        }
                    }
                    (_, inner) => document(inner, hide),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| document(item, hide)),
        Value::String(text) if text.contains(PLACEHOLDER) => *text = hide(text),
        _ => {}
    }
}

/// Masks secrets in the options of a log, volume or network driver.
fn options(options: &mut Map<String, Value>, hide: Hide<'_>) {
    for (name, option) in options {
        if let Some(text) = option.as_str() {
            *option =
                if looks_secret(name, "x") { hide(text) } else { words_of(text, hide) }.into();
        }
    }
}

fn arguments(words: &mut [Value], hide: Hide<'_>) {
    let mut is_next = false;
    for word in words {
        let Some(text) = word.as_str().map(str::to_owned) else { continue };
        *word = if is_next && !text.starts_with('-') { hide(&text) } else { words_of(&text, hide) }
            .into();
        // `-u` introduces credentials, as in `curl -u name:password`.
        is_next = is_secret_flag(&text) || text == "-u";
    }
}

/// Returns true for a MySQL-style password flag such as `-ps3cret`. The value must mix letters and
/// digits, and must not look like a path, a port or another option.
fn is_glued(word: &str) -> bool {
    word.strip_prefix("-p").is_some_and(|rest| {
        rest.len() > 3
            && rest.contains(|c: char| c.is_ascii_digit())
            && rest.contains(|c: char| c.is_ascii_alphabetic())
            && !rest.contains(['/', ':', '.'])
    })
}

/// Returns true if `word` is a flag whose next argument is a secret.
fn is_secret_flag(word: &str) -> bool {
    let name = word.trim_start_matches('-');
    word.starts_with('-') && !name.contains('=') && looks_secret(name, "x")
}

fn words_of(text: &str, hide: Hide<'_>) -> String {
    // Mask the whole text if it already contains a placeholder, so that it is restored unchanged.
    if text.contains(PLACEHOLDER) {
        return hide(text);
    }
    let mut out = String::with_capacity(text.len());
    let (mut is_next, mut is_header) = (false, false);
    for part in text.split_inclusive([' ', ',', ';', '\n']) {
        let word = part.trim_end_matches([' ', ',', ';', '\n']);
        let end = &part[word.len()..];
        let bare = word.trim_matches(['"', '\'']);
        let masked = match bare.split_once('=') {
            _ if is_next && !bare.starts_with('-') && !bare.is_empty() => Some(hide(bare)),
            Some((name, value)) if looks_secret(name.trim_start_matches('-'), value) => {
                Some(format!("{name}={}", hide(value)))
            }
            None if looks_secret("", bare) => Some(hide(bare)),
            None if is_glued(bare) => Some(format!("-p{}", hide(&bare["-p".len()..]))),
            _ => None,
        };
        match masked {
            Some(masked) => {
                let begin = word.len() - word.trim_start_matches(['"', '\'']).len();
                out += &word[..begin];
                out += &masked;
                out += &word[begin + bare.len()..];
            }
            None => out += word,
        }
        out += end;
        if !bare.is_empty() {
            // A secret follows `-u`, as in `curl -u name:password`, or an HTTP auth scheme.
            let lower = bare.to_ascii_lowercase();
            let is_scheme = lower == "bearer" || is_header && lower == "basic";
            is_next = is_secret_flag(bare) || bare == "-u" || is_scheme;
            is_header = lower.ends_with("authorization:");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_data_is_masked() {
        let mut config = serde_json::json!({ "Spec": { "Name": "a", "Data": "cGFzc3dvcmQ9eAo=" } });
        mask_document(&mut config);
        assert_eq!(config["Spec"]["Data"], HIDDEN);
        assert_eq!(config["Spec"]["Name"], "a");
    }

    #[test]
    fn credentials_in_commands_are_masked() {
        for (command, shown) in [
            ("curl -u root:s3cret http://x", "curl -u <hidden> http://x"),
            ("mysqladmin -ps3cret ping", "mysqladmin -p<hidden> ping"),
            (
                "curl -H 'Authorization: Bearer s3cret' x",
                "curl -H 'Authorization: Bearer <hidden>' x",
            ),
            ("curl -H 'Authorization: Basic dTpw' x", "curl -H 'Authorization: Basic <hidden>' x"),
            ("nc -p8080 -path /a1 -p/tmp/a1 basic a1", "nc -p8080 -path /a1 -p/tmp/a1 basic a1"),
        ] {
            assert_eq!(mask_text(command), shown);
        }
        let mut words = ["curl", "-u", "root:s3cret", "x"].map(Value::from);
        mask_arguments(&mut words);
        assert_eq!(words[2], HIDDEN);
    }

    #[test]
    fn env_secrets_are_detected_by_name_or_value() {
        for line in [
            "DB_PASSWORD=x",
            "api-token=x",
            "URL=postgres://u:p@db/x",
            "AWS_ACCESS_KEY_ID=x",
            "stripe_key=1",
        ] {
            assert!(mask_env(line).ends_with(HIDDEN), "{line}");
        }
        for line in [
            "A=1",
            "URL=http://a/?x=1",
            "DB_PASSWORD_FILE=/run/secrets/db",
            "KEYBOARD=us",
            "EMPTY_TOKEN=",
        ] {
            assert_eq!(mask_env(line), line);
        }
    }
    #[test]
    fn secrets_in_commands_and_options_are_masked_in_plans() {
        let mut spec = serde_json::json!({
            "Args": ["serve", "--password=LEAK1", "--token", "LEAK2", "postgres://u:LEAK3@h/db", "--port", "80"],
            "Healthcheck": { "Test": ["CMD-SHELL", "curl -u admin:LEAK4 http://h/ || exit 1"] },
            "LogDriver": { "Options": { "splunk-token": "LEAK5", "gelf-address": "udp://u:LEAK6@h", "max-size": "1m" } },
            "VolumeOptions": { "DriverConfig": { "Options": { "o": "username=u,password=LEAK7,rw" } } },
            "Command": ["sh", "-c", "PASSWORD=LEAK8 run --secret LEAK9; sleep 5"],
        });
        mask_document(&mut spec);
        let text = spec.to_string();
        assert!(!text.contains("LEAK"), "{text}");
        for kept in [
            "serve",
            "--port\",\"80",
            "http://h/ || exit 1",
            "max-size\":\"1m",
            "username=u",
            ",rw",
            "sleep 5",
        ] {
            assert!(text.contains(kept), "{kept}: {text}");
        }
    }

    #[test]
    fn unmask_restores_secrets_after_placeholders_move() {
        let original = serde_json::json!({
            "Env": ["A=1", "DB_PASSWORD=s1"],
            "Args": ["--token", "s2", "curl -u u:s3 http://old/"],
            "Labels": { "note": "reads like <hidden 2>" },
        });
        let mut shown = original.clone();
        mask_to_edit(&mut shown);
        assert!(!shown.to_string().contains("s1") && !shown.to_string().contains("s3"), "{shown}");
        let mut same = shown.clone();
        assert_eq!(unmask_edited(&mut same, &original), Ok(()));
        assert_eq!(same, original);
        // Move a placeholder to the front and change the text around it.
        shown["Args"] =
            serde_json::json!(["curl -u <hidden 3> http://new/", "--token", "<hidden 2>"]);
        assert_eq!(unmask_edited(&mut shown, &original), Ok(()));
        assert_eq!(shown["Args"], serde_json::json!(["curl -u u:s3 http://new/", "--token", "s2"]));
        for unknown in ["<hidden 9>", "<hidden 0>", "<hidden>", "<hidden 1"] {
            let mut edited = serde_json::json!({ "Env": [format!("X={unknown}")] });
            assert!(unmask_edited(&mut edited, &original).is_err(), "{unknown}");
        }
    }

    #[test]
    fn secrets_in_container_inspect_output_are_masked() {
        let mut document = serde_json::json!({
            "Path": "serve", "Args": ["--password", "LEAK1"],
            "Config": { "Cmd": ["--password", "LEAK2"], "Entrypoint": ["sh", "-c", "TOKEN=LEAK3 x"],
                "Env": ["DB_PASSWORD=LEAK4"], "Labels": { "api-token": "LEAK5" } },
            "HostConfig": { "LogConfig": { "Type": "splunk", "Config": { "splunk-token": "LEAK6" } } },
        });
        mask_document(&mut document);
        let text = document.to_string();
        assert!(!text.contains("LEAK") && text.contains("serve"), "{text}");
    }

    #[test]
    fn secret_values_are_masked_regardless_of_variable_name() {
        for line in [
            "CONN=Server=db;User=u;Password=x;",
            r#"JSON={"password":"x"}"#,
            "CREDS=user:x",
            "STRIPE=sk_live_x",
            "JWT=eyJhbGciOi.eyJzdWIi.x",
        ] {
            assert!(mask_env(line).ends_with(HIDDEN), "{line}");
        }
        for line in ["MODE=token", "TEXT=a password is needed", "URL=http://h/?q=1", "V=1.2.3"] {
            assert_eq!(mask_env(line), line);
        }
    }

    #[test]
    fn secrets_in_nested_labels_and_env_are_masked() {
        let mut document = serde_json::json!({
            "Labels": { "token": "s3cret", "tier": "front" },
            "TaskTemplate": { "ContainerSpec": {
                "Labels": { "db-password": "s3cret" }, "Env": ["A=1", "API_KEY=s3cret"] } },
        });
        mask_document(&mut document);
        let text = document.to_string();
        assert!(
            !text.contains("s3cret") && text.contains("front") && text.contains("A=1"),
            "{text}"
        );
        assert_eq!(text.matches(HIDDEN).count(), 3);
    }
}
