//! Plugins in the config file: programs that a key runs on the selected object.

use std::sync::LazyLock;

use regex::Regex;
use serde::Deserialize;

use super::Located;

/// The contents of a `[[plugin]]` table.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct PluginConfig {
    pub name: Located<String>,
    #[serde(default)]
    pub description: String,
    pub key: Option<Located<String>>,
    /// The views in which the key works. Empty means all lists.
    #[serde(default)]
    pub views: Vec<Located<String>>,
    pub command: CommandTemplate,
    #[serde(default)]
    pub mode: PluginMode,
    /// Shows the command and waits for confirmation.
    #[serde(default)]
    pub confirm: bool,
    /// Declares that the command changes nothing, which allows it in read-only mode.
    #[serde(default)]
    pub safe: bool,
}

/// Where a plugin's input and output go.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum PluginMode {
    /// The program has the terminal until it exits.
    #[default]
    Foreground,
    /// The UI stays usable and reports the exit status.
    Background,
    /// The output is shown on a scrollable page.
    Pager,
}

/// A value that is inserted into a plugin's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder {
    Name,
    Id,
    Service,
    ServiceId,
    Stack,
    Image,
    Task,
    TaskId,
    Container,
    Node,
    NodeId,
    NodeAddr,
    Cluster,
    Endpoint,
}

const PLACEHOLDERS: [(&str, Placeholder); 14] = [
    ("name", Placeholder::Name),
    ("id", Placeholder::Id),
    ("service", Placeholder::Service),
    ("service_id", Placeholder::ServiceId),
    ("stack", Placeholder::Stack),
    ("image", Placeholder::Image),
    ("task", Placeholder::Task),
    ("task_id", Placeholder::TaskId),
    ("container", Placeholder::Container),
    ("node", Placeholder::Node),
    ("node_id", Placeholder::NodeId),
    ("node_addr", Placeholder::NodeAddr),
    ("cluster", Placeholder::Cluster),
    ("endpoint", Placeholder::Endpoint),
];

impl Placeholder {
    /// Returns the name that is written between braces.
    pub fn name(self) -> &'static str {
        PLACEHOLDERS.iter().find(|(_, other)| *other == self).map_or("", |(name, _)| name)
    }

    fn parse(name: &str) -> Result<Self, String> {
        let found = PLACEHOLDERS.iter().find(|(other, _)| *other == name);
        found.map(|(_, placeholder)| *placeholder).ok_or_else(|| {
            let names = PLACEHOLDERS.map(|(name, _)| name).join(", ");
            format!("unknown placeholder {{{name}}} (available: {names})")
        })
    }
}

/// The maximum size of a placeholder's value.
const MAX_VALUE_BYTES: usize = 4096;

/// The reason that a placeholder can't be filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlaceholderError {
    #[error("the selection has no value for {{{}}}", .0.name())]
    Missing(Placeholder),
    #[error("the value of {{{}}} starts with a dash and could be taken for an option", .0.name())]
    LooksLikeOption(Placeholder),
    #[error("the value of {{{}}} has control characters or is larger than 4 KiB", .0.name())]
    Unsafe(Placeholder),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Value(Placeholder),
}

/// A program and its arguments, which may contain placeholders.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(try_from = "Vec<String>")]
pub struct CommandTemplate(Vec<Vec<Part>>);

/// Splits an argument into text and placeholders. Go templates such as `{{end}}` and shell
/// variables such as `${name}` are text.
fn parse_argument(argument: &str) -> Result<Vec<Part>, String> {
    static PATTERN: LazyLock<Result<Regex, regex::Error>> =
        LazyLock::new(|| Regex::new(r"[{$]\{|\{([a-z_]+)\}"));
    let pattern = PATTERN.as_ref().map_err(ToString::to_string)?;
    let mut parts = Vec::new();
    let mut position = 0;
    for name in pattern.captures_iter(argument).filter_map(|captures| captures.get(1)) {
        parts.push(Part::Text(argument[position..name.start() - 1].to_owned()));
        parts.push(Part::Value(Placeholder::parse(name.as_str())?));
        position = name.end() + 1;
    }
    parts.push(Part::Text(argument[position..].to_owned()));
    Ok(parts)
}

/// Returns the index of the script in a command such as `sh -c SCRIPT`.
fn shell_script_index(words: &[String]) -> Option<usize> {
    const SHELLS: [&str; 7] = ["sh", "bash", "dash", "ash", "ksh", "zsh", "fish"];
    let is_shell = |word: &String| word.rsplit('/').next().is_some_and(|n| SHELLS.contains(&n));
    let is_script_flag =
        |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    let shell = words.iter().position(is_shell)?;
    let flag = (shell..words.len()).find(|index| is_script_flag(&words[*index]))?;
    (flag + 1..words.len()).find(|index| !words[*index].starts_with('-'))
}

impl TryFrom<Vec<String>> for CommandTemplate {
    type Error = String;

    fn try_from(words: Vec<String>) -> Result<Self, String> {
        if words.first().is_none_or(String::is_empty) {
            return Err("command needs a program, as in [\"ping\", \"{node_addr}\"]".into());
        }
        let arguments: Vec<Vec<Part>> =
            words.iter().map(|word| parse_argument(word)).collect::<Result<_, _>>()?;
        let has_placeholder =
            |index: usize| arguments[index].iter().any(|part| matches!(part, Part::Value(_)));
        if has_placeholder(0) {
            return Err("the program's name can't contain a placeholder".into());
        }
        if shell_script_index(&words).is_some_and(has_placeholder) {
            return Err(
                "a placeholder in a shell script would run cluster text as code. Pass it as \
                 an argument, as in [\"sh\", \"-c\", 'echo \"$1\"', \"sh\", \"{service}\"]"
                    .into(),
            );
        }
        Ok(Self(arguments))
    }
}

impl CommandTemplate {
    /// Fills in the placeholders. The number of arguments never changes, and values are not
    /// searched for further placeholders.
    ///
    /// # Errors
    /// Fails if a value is missing or could be mistaken for something other than plain text.
    pub fn expand(
        &self,
        value_of: impl Fn(Placeholder) -> Option<String>,
    ) -> Result<Vec<String>, PlaceholderError> {
        let checked_value =
            |placeholder: Placeholder, starts_argument: bool| match value_of(placeholder)
                .filter(|value| !value.is_empty())
            {
                None => Err(PlaceholderError::Missing(placeholder)),
                Some(value)
                    if value.len() > MAX_VALUE_BYTES || value.contains(char::is_control) =>
                {
                    Err(PlaceholderError::Unsafe(placeholder))
                }
                Some(value) if starts_argument && value.starts_with('-') => {
                    Err(PlaceholderError::LooksLikeOption(placeholder))
                }
                Some(value) => Ok(value),
            };
        let mut command = Vec::new();
        for parts in &self.0 {
            let mut argument = String::new();
            for part in parts {
                let text = match part {
                    Part::Text(text) => text.clone(),
                    Part::Value(placeholder) => checked_value(*placeholder, argument.is_empty())?,
                };
                argument.push_str(&text);
            }
            command.push(argument);
        }
        Ok(command)
    }
}
