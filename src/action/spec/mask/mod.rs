//! Masks values that look like secrets, so that they are only shown on request.

mod clients;
mod file;
mod known;
mod private;

use serde_json::{Map, Value};
use skep_base::text::shell_quote;
use skep_cluster::{COMMAND_FIELDS, SECRET_PLACEHOLDER, looks_secret};

use self::clients::ClientArguments;
pub use self::{
    file::{hide_file_values, mask_file},
    private::{PLACEHOLDER_HINT, PrivateValues},
};

/// A callback that returns the placeholder for a secret.
type MaskFn<'a> = &'a mut dyn FnMut(&str) -> String;

/// Returns the same placeholder for every secret. Used when secrets need not be restored.
fn fixed_placeholder(_: &str) -> String {
    SECRET_PLACEHOLDER.to_owned()
}

/// Masks the value in `KEY=value` if it looks like a secret.
pub fn mask_env(line: &str) -> String {
    mask_env_with(line, &mut fixed_placeholder)
}

/// Masks everything that looks like a secret, anywhere in a JSON document.
pub fn mask_document(value: &mut Value) {
    mask_document_with(value, &mut fixed_placeholder);
}

/// Masks secrets in free-form text, such as a command line.
pub fn mask_text(text: &str) -> String {
    mask_text_with(text, &mut fixed_placeholder)
}

/// Masks secrets in an argument list. Handles `--password=x`, `--token x`, and arguments that
/// contain a whole command line.
pub fn mask_arguments(args: &mut [Value]) {
    mask_arguments_with(args, &mut fixed_placeholder);
}

/// Formats a program and its arguments for a plan or the audit file: quoted for a shell, and with
/// secrets masked.
pub fn mask_command(command: &[String]) -> String {
    let mut words: Vec<Value> = command.iter().map(|word| word.as_str().into()).collect();
    mask_arguments(&mut words);
    // All of an argument such as `PASSWORD=a b` is the value, unless the argument is a script.
    for (pair, word) in command.windows(2).zip(words.iter_mut().skip(1)) {
        let is_script = pair[0].starts_with('-') && pair[0].ends_with('c');
        if !is_script && secret_assignment(&pair[1]).is_some() {
            *word = mask_env(&pair[1]).into();
        }
    }
    words.iter().filter_map(Value::as_str).map(shell_quote).collect::<Vec<_>>().join(" ")
}

/// Masks a document for editing. Each secret gets a numbered placeholder, such as `<hidden 1>`, so
/// that it can be restored even if the user moves it.
pub fn mask_for_editing(value: &mut Value) {
    mask_numbered(value);
}

/// Replaces each secret with a numbered placeholder and returns the secrets in order.
fn mask_numbered(value: &mut Value) -> Vec<String> {
    let mut secrets = Vec::new();
    mask_document_with(value, &mut |secret| {
        secrets.push(secret.to_owned());
        format!("{PLACEHOLDER_PREFIX} {}>", secrets.len())
    });
    secrets
}

/// Collects the secrets in both specs, so that a secret stays masked when it is renamed or moved
/// to an unnamed position.
pub fn collect_secrets(before: &Value, after: &Value) -> Vec<String> {
    let mut secrets = Vec::new();
    for spec in [before, after] {
        secrets.extend(mask_and_collect(&mut spec.clone(), &mut fixed_placeholder));
    }
    known::searchable(secrets, &[before, after])
}

/// Masks every occurrence of `secrets` in `text`.
pub fn mask_known(text: &str, secrets: &[String]) -> String {
    known::mask_in_text(text, secrets, &mut fixed_placeholder)
}

/// Masks every occurrence of `secrets` in the string values of a document.
pub fn mask_known_in_document(value: &mut Value, secrets: &[String]) {
    known::mask_in_strings(value, secrets, &mut fixed_placeholder);
}

/// Masks the secrets in a command line that is a part of `document`.
pub fn mask_command_of(command: &str, document: &Value) -> String {
    mask_known(&mask_text(command), &collect_secrets(&Value::Null, document))
}

/// The prefix of every placeholder.
const PLACEHOLDER_PREFIX: &str = "<hidden";

/// A placeholder in an edited document that does not stand for any secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown placeholder {0}: enter the actual value")]
pub struct UnknownPlaceholder(pub String);

/// Replaces the placeholders in an edited document with the secrets from `original`.
///
/// # Errors
/// Returns the first placeholder that does not match a secret.
pub fn unmask_edited(edited: &mut Value, original: &Value) -> Result<(), UnknownPlaceholder> {
    let secrets = mask_numbered(&mut original.clone());
    unmask(edited, &secrets)
}

fn unmask(value: &mut Value, secrets: &[String]) -> Result<(), UnknownPlaceholder> {
    match value {
        Value::Object(map) => map.values_mut().try_for_each(|inner| unmask(inner, secrets)),
        Value::Array(items) => items.iter_mut().try_for_each(|item| unmask(item, secrets)),
        Value::String(text) if text.contains(PLACEHOLDER_PREFIX) => {
            let mut parts = text.split(PLACEHOLDER_PREFIX);
            let mut restored = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let unknown =
                    |text: &str| UnknownPlaceholder(format!("{PLACEHOLDER_PREFIX}{text}"));
                let Some((number, rest)) = part.split_once('>') else {
                    return Err(unknown(&part.chars().take(4).collect::<String>()));
                };
                let index = number.trim().parse::<usize>().ok().and_then(|n| n.checked_sub(1));
                let secret = index.and_then(|index| secrets.get(index));
                restored += secret.ok_or_else(|| unknown(number))?;
                restored += rest;
            }
            *text = restored;
            Ok(())
        }
        _ => Ok(()),
    }
}

fn mask_env_with(line: &str, mask: MaskFn<'_>) -> String {
    match line.split_once('=') {
        Some((key, value)) if is_secret(key, value) => format!("{key}={}", mask(value)),
        _ => line.to_owned(),
    }
}

/// Returns true if a value must be masked. This includes values that look like a placeholder,
/// which would otherwise be mistaken for one when secrets are restored.
fn is_secret(name: &str, value: &str) -> bool {
    value.contains(PLACEHOLDER_PREFIX) || looks_secret(name, value)
}

/// Masks the secrets that can be recognized by themselves, and then their copies in commands.
fn mask_document_with(value: &mut Value, mask: MaskFn<'_>) {
    let secrets = known::searchable(mask_and_collect(value, mask), &[value]);
    if !secrets.is_empty() {
        known::mask_in_commands(value, &secrets, mask);
    }
}

/// Masks the secrets that can be recognized by themselves, and returns them.
fn mask_and_collect(value: &mut Value, mask: MaskFn<'_>) -> Vec<String> {
    let mut secrets = Vec::new();
    mask_fields_with(value, &mut |secret| {
        secrets.push(secret.to_owned());
        mask(secret)
    });
    secrets
}

/// Masks a document recursively. Fields are matched by name rather than through the field table,
/// because this must also cover containers, tasks and sections that skep does not know.
fn mask_fields_with(value: &mut Value, mask: MaskFn<'_>) {
    match value {
        Value::Object(map) => {
            for (key, inner) in map.iter_mut() {
                match (key.as_str(), inner) {
                    ("Env", Value::Array(lines)) => {
                        for line in lines {
                            if let Some(text) = line.as_str() {
                                *line = mask_env_with(text, mask).into();
                            }
                        }
                    }
                    ("Labels", Value::Object(labels)) => {
                        for (name, label) in labels {
                            if let Some(text) = label.as_str().filter(|v| is_secret(name, v)) {
                                *label = mask(text).into();
                            }
                        }
                    }
                    // The base64-encoded content of a config.
                    ("Data", Value::String(data)) => *data = mask(data),
                    (key, Value::Array(args)) if COMMAND_FIELDS.contains(&key) => {
                        mask_arguments_with(args, mask);
                    }
                    ("Options" | "DriverOpts", Value::Object(map)) => mask_options_with(map, mask),
                    ("LogConfig", Value::Object(log)) => {
                        if let Some(Value::Object(map)) = log.get_mut("Config") {
                            mask_options_with(map, mask);
                        }
                    }
                    (_, inner) => mask_fields_with(inner, mask),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| mask_fields_with(item, mask)),
        Value::String(text) if text.contains(PLACEHOLDER_PREFIX) => *text = mask(text),
        _ => {}
    }
}

/// Masks secrets in the options of a log, volume or network driver.
fn mask_options_with(map: &mut Map<String, Value>, mask: MaskFn<'_>) {
    for (name, option) in map {
        if let Some(text) = option.as_str() {
            *option = if looks_secret(name, "x") && looks_secret(name, text) {
                mask(text)
            } else {
                mask_text_with(text, mask)
            }
            .into();
        }
    }
}

fn mask_arguments_with(args: &mut [Value], mask: MaskFn<'_>) {
    let mut previous = String::new();
    let mut client = ClientArguments::default();
    for word in args {
        let Some(text) = word.as_str().map(str::to_owned) else { continue };
        *word = if let Some(start) = client.find_password(&text) {
            format!("{}{}", &text[..start], mask(&text[start..]))
        } else if is_secret_argument(&previous, &text) {
            mask(&text)
        } else {
            mask_text_with(&text, mask)
        }
        .into();
        previous = text;
    }
}

/// Returns true for a MySQL-style password flag such as `-ps3cret`. The value must mix letters and
/// digits, and must not look like a path, a port or another option.
fn is_inline_password(word: &str) -> bool {
    word.strip_prefix("-p").is_some_and(|rest| {
        rest.len() > 3
            && rest.contains(|c: char| c.is_ascii_digit())
            && rest.contains(|c: char| c.is_ascii_alphabetic())
            && !rest.contains(['/', ':', '.'])
    })
}

/// Returns true if `argument` is a secret because it follows `flag`.
fn is_secret_argument(flag: &str, argument: &str) -> bool {
    let name = flag.trim_start_matches('-');
    // Docker's `--with-registry-auth` takes no value, so the next word is not a secret.
    let takes_value = flag.starts_with('-') && !name.contains('=') && name != "with-registry-auth";
    if !takes_value || argument.starts_with('-') {
        return false;
    }
    // `curl -u name:password` has a login, but `python3 -u app.py` doesn't.
    if name == "u" {
        return looks_secret("user", argument);
    }
    // If only the argument's content is secret, as in `-c SCRIPT`, just that part of it is masked.
    looks_secret(name, "x") && looks_secret(name, argument)
}

/// The characters that separate the words of a command line or of an option list.
const SEPARATORS: [char; 4] = [' ', ',', ';', '\n'];

/// Splits text that starts with `NAME=`, if the name calls for masking.
fn secret_assignment(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    let is_secret =
        !name.contains(SEPARATORS) && looks_secret(name, "x") && looks_secret(name, value);
    is_secret.then_some((name, value))
}

/// Returns the length of the first word of `text`. A secret in quotes is one word, and so is the
/// value of a secret variable that contains a comma.
fn word_len(text: &str, is_secret: bool) -> usize {
    let plain_len = text.find(SEPARATORS).unwrap_or(text.len());
    let (name, start) = match secret_assignment(&text[..plain_len]) {
        Some((name, _)) => (name, name.len() + 1),
        None if is_secret => ("", 0),
        None => return plain_len,
    };
    let value = &text[start..];
    let quote = value.chars().next().filter(|c| matches!(c, '"' | '\''));
    let quoted_len = quote.and_then(|quote| value[1..].find(quote)).map_or(0, |index| index + 2);
    let is_variable = !name.contains(char::is_lowercase);
    let ends_word = |c: char| SEPARATORS.contains(&c) && !(is_variable && c == ',');
    start + value[quoted_len..].find(ends_word).map_or(value.len(), |index| quoted_len + index)
}

fn mask_text_with(text: &str, mask: MaskFn<'_>) -> String {
    // Mask the whole text if it already contains a placeholder, so that it is restored unchanged.
    if text.contains(PLACEHOLDER_PREFIX) {
        return mask(text);
    }
    let mut out = String::with_capacity(text.len());
    let mut previous = "";
    let mut after_auth_scheme = false;
    let mut client = ClientArguments::default();
    let mut rest = text;
    while !rest.is_empty() {
        let first_word = rest.split(SEPARATORS).next().unwrap_or(rest).trim_matches(['"', '\'']);
        let password_start =
            if first_word.is_empty() { None } else { client.find_password(first_word) };
        // An option with an attached password is copied, and the password becomes the next word.
        if let Some(start @ 1..) = password_start.filter(|_| rest.starts_with(first_word)) {
            out += &rest[..start];
            rest = &rest[start..];
        }

        let next_is_secret = password_start.is_some()
            || after_auth_scheme
            || is_secret_argument(previous, first_word);
        let (word, tail) = rest.split_at(word_len(rest, next_is_secret));
        // Every separator is one byte long.
        let (separator, tail) = tail.split_at(tail.len().min(1));
        rest = tail;
        let unquoted = word.trim_matches(['"', '\'']);
        let masked = match unquoted.split_once('=') {
            _ if next_is_secret && !unquoted.starts_with('-') && !unquoted.is_empty() => {
                Some(mask(unquoted))
            }
            Some((name, value)) if looks_secret(name.trim_start_matches('-'), value) => {
                let secret = value.trim_start_matches(['"', '\'']);
                Some(format!("{name}={}{}", &value[..value.len() - secret.len()], mask(secret)))
            }
            None if looks_secret("", unquoted) => Some(mask(unquoted)),
            None if is_inline_password(unquoted) => {
                Some(format!("-p{}", mask(&unquoted["-p".len()..])))
            }
            _ => None,
        };
        match masked {
            Some(masked) => {
                let start = word.len() - word.trim_start_matches(['"', '\'']).len();
                out += &word[..start];
                out += &masked;
                out += &word[start + unquoted.len()..];
            }
            None => out += word,
        }
        out += separator;
        if matches!(separator, ";" | "\n") {
            client.end_command();
        }
        if !unquoted.is_empty() {
            let follows_header = previous.to_ascii_lowercase().ends_with("authorization:");
            after_auth_scheme = unquoted.eq_ignore_ascii_case("bearer")
                || follows_header && unquoted.eq_ignore_ascii_case("basic");
            previous = unquoted;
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
        assert_eq!(config["Spec"]["Data"], SECRET_PLACEHOLDER);
        assert_eq!(config["Spec"]["Name"], "a");
    }

    #[test]
    fn credentials_in_commands_are_masked() {
        for (command, masked) in [
            ("curl -u root:s3cret http://x", "curl -u <hidden> http://x"),
            ("docker update --with-registry-auth web", "docker update --with-registry-auth web"),
            ("python3 -u app.py --token-ttl 15m", "python3 -u app.py --token-ttl 15m"),
            ("mysqladmin -ps3cret ping", "mysqladmin -p<hidden> ping"),
            (
                "curl -H 'Authorization: Bearer s3cret' x",
                "curl -H 'Authorization: Bearer <hidden>' x",
            ),
            ("curl -H 'Authorization: Basic dTpw' x", "curl -H 'Authorization: Basic <hidden>' x"),
            ("nc -p8080 -path /a1 -p/tmp/a1 basic a1", "nc -p8080 -path /a1 -p/tmp/a1 basic a1"),
        ] {
            assert_eq!(mask_text(command), masked);
        }
        let mut args = ["curl", "-u", "root:s3cret", "x"].map(Value::from);
        mask_arguments(&mut args);
        assert_eq!(args[2], SECRET_PLACEHOLDER);
    }

    #[test]
    fn password_options_of_database_clients_are_masked() {
        for (command, masked) in [
            ("redis-cli -h cache -a plum ping", "redis-cli -h cache -a <hidden> ping"),
            ("/usr/bin/mongosh -u root -p 'a b' x", "/usr/bin/mongosh -u root -p '<hidden>' x"),
            ("mariadb-admin -uroot -pplum ping", "mariadb-admin -uroot -p<hidden> ping"),
            ("mysql -p'a b' shop", "mysql -p'<hidden>' shop"),
            ("sqlcmd -U sa -P plum -Q x", "sqlcmd -U sa -P <hidden> -Q x"),
        ] {
            assert_eq!(mask_text(command), masked);
        }
        for harmless in [
            "redis-cli -p 6379 ping",
            "redis-cli -a $REDIS_PASSWORD ping",
            "redis-cli -a \"$(cat /run/secrets/cache)\" ping",
            "redis-cli ping && ls -a data",
            "mongosh --eval x; mkdir -p data",
            "mysql -p shop",
            "psql -h mongo -p 5432",
        ] {
            assert_eq!(mask_text(harmless), harmless);
        }

        let mut args = ["CMD", "redis-cli", "-a", "plum", "ping"].map(Value::from);
        mask_arguments(&mut args);
        assert_eq!(args, ["CMD", "redis-cli", "-a", SECRET_PLACEHOLDER, "ping"]);
    }

    #[test]
    fn secret_of_a_variable_is_masked_in_commands_and_can_be_restored() {
        let original = serde_json::json!({ "Env": ["APP_PASSWORD=FigDamson77", "B_TOKEN=hidden"],
            "Args": ["serve", "FigDamson77"],
            "Healthcheck": { "Test": ["CMD-SHELL", "probe -w FigDamson77 --token abc"] } });
        let mut shown = original.clone();
        mask_document(&mut shown);
        assert_eq!(shown["Args"][1], SECRET_PLACEHOLDER);
        assert_eq!(shown["Healthcheck"]["Test"][1], "probe -w <hidden> --token <hidden>");

        let mut edited = original.clone();
        mask_for_editing(&mut edited);
        assert!(!edited.to_string().contains("FigDamson77"), "{edited}");
        assert_eq!(unmask_edited(&mut edited, &original), Ok(()));
        assert_eq!(edited, original);
    }

    #[test]
    fn password_that_is_also_a_name_is_masked_only_in_its_variable() {
        for (image, user, test) in [
            ("postgres:16", "A=1", "test -d /var/lib/postgresql"),
            ("timescale:2", "POSTGRES_USER=postgres", "su postgres -c true"),
            ("timescale:2", "A=1", "pg_isready -U postgres"),
        ] {
            let spec = |password: &str| {
                serde_json::json!({ "Image": image, "Healthcheck": { "Test": ["CMD-SHELL", test] },
                    "Env": [user, format!("POSTGRES_PASSWORD={password}")] })
            };
            let (_, shown) = crate::spec::diff::masked(&spec("postgres"), &spec("postgres"));
            assert_eq!(shown, spec(SECRET_PLACEHOLDER));
        }
    }

    #[test]
    fn env_secrets_are_detected_by_name_or_value() {
        for line in [
            "DB_PASSWORD=x",
            "api-token=x",
            "URL=postgres://u:p@db/x",
            "AWS_ACCESS_KEY_ID=x",
            "stripe_key=12",
        ] {
            assert!(mask_env(line).ends_with(SECRET_PLACEHOLDER), "{line}");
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
        for preserved in [
            "serve",
            "--port\",\"80",
            "http://h/ || exit 1",
            "max-size\":\"1m",
            "username=u",
            ",rw",
            "sleep 5",
        ] {
            assert!(text.contains(preserved), "{preserved}: {text}");
        }
    }

    #[test]
    fn unmask_restores_secrets_after_placeholders_move() {
        let original = serde_json::json!({
            "Env": ["A=1", "DB_PASSWORD=s1"],
            "Args": ["--token", "s2", "curl -u u:s3 http://old/"],
            "Labels": { "note": "reads like <hidden 2>" },
        });
        let mut masked = original.clone();
        mask_for_editing(&mut masked);
        assert!(
            !masked.to_string().contains("s1") && !masked.to_string().contains("s3"),
            "{masked}"
        );
        let mut unedited = masked.clone();
        assert_eq!(unmask_edited(&mut unedited, &original), Ok(()));
        assert_eq!(unedited, original);
        // Move a placeholder to the front and change the text around it.
        masked["Args"] =
            serde_json::json!(["curl -u <hidden 3> http://new/", "--token", "<hidden 2>"]);
        assert_eq!(unmask_edited(&mut masked, &original), Ok(()));
        assert_eq!(
            masked["Args"],
            serde_json::json!(["curl -u u:s3 http://new/", "--token", "s2"])
        );
        for unknown in ["<hidden 9>", "<hidden 0>", "<hidden>", "<hidden 1"] {
            let mut edited = serde_json::json!({ "Env": [format!("X={unknown}")] });
            assert!(unmask_edited(&mut edited, &original).is_err(), "{unknown}");
        }
    }

    #[test]
    fn secrets_in_container_inspect_output_are_masked() {
        let mut container = serde_json::json!({
            "Path": "serve", "Args": ["--password", "LEAK1"],
            "Config": { "Cmd": ["--password", "LEAK2"], "Entrypoint": ["sh", "-c", "TOKEN=LEAK3 x"],
                "Env": ["DB_PASSWORD=LEAK4"], "Labels": { "api-token": "LEAK5" } },
            "HostConfig": { "LogConfig": { "Type": "splunk", "Config": { "splunk-token": "LEAK6" } } },
        });
        mask_document(&mut container);
        let text = container.to_string();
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
            assert!(mask_env(line).ends_with(SECRET_PLACEHOLDER), "{line}");
        }
        for line in ["MODE=token", "TEXT=a password is needed", "URL=http://h/?q=1", "V=1.2.3"] {
            assert_eq!(mask_env(line), line);
        }
    }

    #[test]
    fn secrets_in_nested_labels_and_env_are_masked() {
        let mut spec = serde_json::json!({
            "Labels": { "token": "s3cret", "tier": "front" },
            "TaskTemplate": { "ContainerSpec": {
                "Labels": { "db-password": "s3cret" }, "Env": ["A=1", "API_KEY=s3cret"] } },
        });
        mask_document(&mut spec);
        let text = spec.to_string();
        assert!(
            !text.contains("s3cret") && text.contains("front") && text.contains("A=1"),
            "{text}"
        );
        assert_eq!(text.matches(SECRET_PLACEHOLDER).count(), 3);
    }
}
