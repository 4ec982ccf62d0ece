//! Hides the values of variables and arguments in specs whose differences are stored or passed on.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::Value;
use skep_base::text::shell_quote;
use skep_cluster::{
    SECRET_PLACEHOLDER, hide_arguments, is_harmless_variable,
    spec::{HiddenValues, SHELL_WORD, ValueSources, items, plain_text, select_mut},
};

use crate::spec::{diff::mark_changed_secrets, image::image_of};

const VARIABLES: &str = "TaskTemplate.ContainerSpec.Env.*";

/// The commands of a container, each with its flag, its field and that field's path.
const COMMANDS: [(&str, &str, &str); 3] = [
    ("--entrypoint", "Command", "/TaskTemplate/ContainerSpec/Command"),
    ("--args", "Args", "/TaskTemplate/ContainerSpec/Args"),
    ("--health-cmd", "Test", "/TaskTemplate/ContainerSpec/Healthcheck/Test"),
];

/// The other fields of free text, in which a hidden value may appear.
const FREE_TEXT: [&str; 5] = [
    "Labels",
    "TaskTemplate.ContainerSpec.Labels",
    "TaskTemplate.ContainerSpec.Mounts.*.VolumeOptions.DriverConfig.Options",
    "TaskTemplate.LogDriver.Options",
    "TaskTemplate.Networks.*.DriverOpts",
];

/// Matches a flag of a `docker` command that takes one of [`COMMANDS`], with its quoted value.
static COMMAND_FLAG: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let flags = COMMANDS.map(|(flag, ..)| flag).join("|");
    Regex::new(&format!(" (?<flag>{flags}) {SHELL_WORD}")).ok()
});

/// The comment that follows a command with masked values. Docker would use a placeholder literally.
pub const PLACEHOLDER_HINT: &str = "write the values in place of <hidden>";

/// The variables that a deploy has substituted into its files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrivateValues(HiddenValues);

impl PrivateValues {
    /// `variables` are pairs of a name and a value.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        let variables = variables.into_iter().collect();
        Self(HiddenValues::new(ValueSources { variables, ..ValueSources::default() }))
    }

    /// Returns these values, and those of a change from the spec `before` to `after`.
    pub fn with_specs(&self, before: &Value, after: &Value) -> HiddenValues {
        let mut hidden = HiddenValues::of_specs([before, after]);
        hidden.extend(&self.0);
        hidden
    }

    /// Returns two specs without these values, and without their own. A hidden value that has
    /// changed is marked.
    pub fn hide_in_specs(&self, before: &Value, after: &Value) -> (Value, Value) {
        let values = self.with_specs(before, after);
        let hidden_before = hide(before, &values);
        let mut hidden_after = hide(after, &values);
        mark_changed_secrets(before, after, &hidden_before, &mut hidden_after);
        (hidden_before, hidden_after)
    }

    /// Hides the values in a text that describes a change from the spec `before` to `after`.
    pub fn hide_in_description(&self, text: &str, before: &Value, after: &Value) -> String {
        self.with_specs(before, after).hide(text).into()
    }

    /// Hides the values in the `docker` command that changes the spec `before` to `after`.
    pub fn hide_in_command(&self, command: &str, before: &Value, after: &Value) -> String {
        let values = self.with_specs(before, after);
        let hidden = values.hide(&replace_arguments(command, &hide(after, &values)));
        if hidden.contains(SECRET_PLACEHOLDER) && !hidden.contains(PLACEHOLDER_HINT) {
            format!("{hidden}   # {PLACEHOLDER_HINT}")
        } else {
            hidden.into()
        }
    }
}

fn hide(spec: &Value, values: &HiddenValues) -> Value {
    let mut spec = spec.clone();
    for variable in select_mut(&mut spec, VARIABLES) {
        if let Some((name, value)) = variable.as_str().and_then(|line| line.split_once('='))
            && !is_harmless_variable(name, value)
        {
            *variable = format!("{name}={SECRET_PLACEHOLDER}").into();
        }
    }

    let has_entrypoint = spec["TaskTemplate"]["ContainerSpec"]["Command"].get(0).is_some();
    for (_, field, path) in COMMANDS {
        if let Some(command) = spec.pointer_mut(path).filter(|command| command.is_array()) {
            let words = Vec::from_iter(items(command).iter().filter_map(Value::as_str));
            *command = hide_arguments(field, &words, has_entrypoint).into();
            values.hide_in_json(command);
        }
    }

    for path in FREE_TEXT {
        select_mut(&mut spec, path).into_iter().for_each(|field| values.hide_in_json(field));
    }
    spec
}

/// Replaces the container's commands in a `docker` command with those of `spec`.
fn replace_arguments(command: &str, spec: &Value) -> String {
    let Some(command_flag) = COMMAND_FLAG.as_ref() else { return String::new() };
    let words_of = |flag: &str| {
        let path = COMMANDS.iter().find(|(own, ..)| *own == flag).map(|(.., path)| *path);
        path.and_then(|path| spec.pointer(path)).map(items).unwrap_or_default()
    };
    let join = |words: &[Value]| {
        Vec::from_iter(words.iter().map(|word| shell_quote(&plain_text(word)))).join(" ")
    };
    let command = command_flag.replace_all(command, |found: &Captures<'_>| {
        let flag = &found["flag"];
        let value = match words_of(flag) {
            [shell, script] if shell == "CMD-SHELL" => plain_text(script),
            words => join(words),
        };
        format!(" {flag} {}", shell_quote(&value))
    });

    // `docker service create` takes the arguments after the image.
    let arguments = join(words_of("--args"));
    let image = format!(" {} ", shell_quote(image_of(spec).unwrap_or_default()));
    if arguments.is_empty() || !command.starts_with("docker service create ") {
        return command.into_owned();
    }
    let Some((flags, rest)) = command.split_once(&image) else { return command.into_owned() };
    let comment = rest.rfind("   # ").map_or("", |start| &rest[start..]);
    format!("{flags}{image}{arguments}{comment}")
}
