//! Finds the values in a spec that can hold a secret, and the names that never do.

use serde_json::Value;

use super::{
    arguments::{Argument, parse_arguments, program_len},
    is_harmless_variable, looks_secret, value,
};

/// The fields of services, tasks and containers that hold the words of a command.
pub const COMMAND_FIELDS: [&str; 5] = ["Args", "Command", "Test", "Cmd", "Entrypoint"];

/// The fields that hold the name of an object, an image or a user.
const NAME_FIELDS: [&str; 10] = [
    "Name",
    "Image",
    "Hostname",
    "User",
    "Source",
    "Target",
    "Aliases",
    "SecretName",
    "ConfigName",
    "Constraints",
];

/// The last words of the variables and options that hold a name or a port.
const NAME_SETTINGS: [&str; 9] =
    ["user", "username", "name", "db", "dbname", "database", "host", "hostname", "port"];

/// The short options with which most clients take a user, a host or a database.
const NAME_OPTIONS: [&str; 4] = ["u", "U", "h", "d"];

/// The short options with which most clients take a password.
const PASSWORD_OPTIONS: [&str; 3] = ["p", "P", "a"];

/// The free text of one or more specs.
#[derive(Default)]
pub struct SpecSettings<'v> {
    /// The name and the value of each variable, argument, driver option and secret label.
    pub settings: Vec<(&'v str, &'v str)>,
    /// The names of objects, images, users and hosts. A secret that is also a name stays visible,
    /// because `<hidden>:16` in place of an image would reveal that the password is `postgres`.
    pub names: Vec<&'v str>,
}

impl<'v> SpecSettings<'v> {
    /// Adds a document. Fields are matched by name, so it can be a service, a task or a container.
    pub fn add(&mut self, document: &'v Value) {
        self.add_field("", document, false);
    }

    pub fn add_setting(&mut self, name: &'v str, value: &'v str) {
        if is_name_setting(name) && is_name(value) {
            self.names.push(value);
        } else {
            self.settings.push((name, value));
        }
    }

    fn add_field(&mut self, field: &str, value: &'v Value, has_entrypoint: bool) {
        match (field, value) {
            ("Labels", Value::Object(labels)) => {
                for (name, label) in labels {
                    self.add_label(name, label.as_str().unwrap_or_default());
                }
            }
            ("Options" | "DriverOpts", Value::Object(options)) => {
                for (name, option) in options {
                    self.add_driver_option(name, option.as_str().unwrap_or_default());
                }
            }
            (_, Value::Object(map)) => {
                let has_entrypoint = value["Command"].get(0).is_some();
                map.iter().for_each(|(key, inner)| self.add_field(key, inner, has_entrypoint));
            }
            (_, Value::Array(words)) if COMMAND_FIELDS.contains(&field) => {
                let words = Vec::from_iter(words.iter().filter_map(Value::as_str));
                self.add_command(field, &words, has_entrypoint);
            }
            (_, Value::Array(items)) => {
                items.iter().for_each(|item| self.add_field(field, item, false));
            }
            ("Env", Value::String(variable)) => {
                if let Some((name, value)) = variable.split_once('=') {
                    self.add_setting(name, value);
                }
            }
            (_, Value::String(text)) if NAME_FIELDS.contains(&field) => self.names.push(text),
            _ => {}
        }
    }

    fn add_label(&mut self, name: &'v str, value: &'v str) {
        if looks_secret(name, value) {
            self.settings.push((name, value));
        } else if name.starts_with("traefik.") && name.ends_with(".rule") {
            self.names.push(value);
        }
    }

    fn add_driver_option(&mut self, name: &'v str, value: &'v str) {
        if name == "o" {
            for (name, value) in value.split(',').filter_map(|option| option.split_once('=')) {
                self.add_setting(name, value);
            }
        } else if matches!(name, "device" | "type") && !looks_secret(name, value) {
            self.names.push(value);
        } else {
            self.add_setting(name, value);
        }
    }

    fn add_command(&mut self, field: &str, words: &[&'v str], has_entrypoint: bool) {
        // A diagnosis must be able to name a program that is missing.
        let may_be_program = usize::from(field == "Args" && !has_entrypoint);
        let program_len = program_len(field, words, has_entrypoint).max(may_be_program);
        for (index, argument) in parse_arguments(words.iter().copied()).into_iter().enumerate() {
            // The value of a long option can be a passphrase.
            let is_script =
                argument.value.contains(char::is_whitespace) && !has_long_name(argument);
            if is_script {
                self.add_script(argument.value);
            } else if index >= program_len || !argument.name.is_empty() {
                self.add_argument(argument);
            }
        }
    }

    /// Adds the values of a script's options and variables. Its other words are often messages.
    fn add_script(&mut self, script: &'v str) {
        let words = script.split_whitespace().map(|word| word.trim_matches(['"', '\'', ';']));
        for argument in parse_arguments(words) {
            let Argument { name, value } = argument;
            let is_known = PASSWORD_OPTIONS.contains(&name) || NAME_OPTIONS.contains(&name);
            if is_known || has_long_name(argument) {
                self.add_argument(Argument { name, value: value.trim_start_matches(['"', '\'']) });
            }
        }
    }

    fn add_argument(&mut self, Argument { name, value }: Argument<'v>) {
        if NAME_OPTIONS.contains(&name) && is_name(value) {
            self.names.push(value);
        } else {
            self.add_setting(name, value);
        }
    }
}

/// Returns false for a positional argument, and for one that follows an option such as `-ec`.
fn has_long_name(argument: Argument<'_>) -> bool {
    argument.name.len() > 3
        || argument.name.len() > 1 && !argument.name.contains(char::is_lowercase)
}

fn is_name_setting(setting: &str) -> bool {
    let last_word = setting.rsplit(['_', '-', '.']).next().unwrap_or(setting);
    NAME_SETTINGS.iter().any(|word| last_word.eq_ignore_ascii_case(word))
}

/// Returns false for a login such as `user:password`, a URL or a request's body.
fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '.'))
}

/// Returns true if the value of a setting must also be hidden where other text repeats it. Small
/// numbers, paths and addresses are left alone, because errors are full of them.
pub(crate) fn is_private_setting(name: &str, value: &str) -> bool {
    /// A longer number can be a PIN.
    const MAX_QUANTITY_DIGITS: usize = 5;

    if looks_secret(name, value) {
        return true;
    }
    let digits = value.bytes().filter(u8::is_ascii_digit).count();
    let is_quantity = value::is_quantity(value) && digits <= MAX_QUANTITY_DIGITS;
    let is_path = !value.contains("://") && value::is_plain_location(value);
    let has_port = value.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let is_address = value.parse::<std::net::IpAddr>().is_ok()
        || has_port && is_harmless_variable("HOST", value)
        || is_harmless_variable("URL", value);
    !is_quantity && !is_path && !is_address && !is_harmless_variable(name, value)
}
