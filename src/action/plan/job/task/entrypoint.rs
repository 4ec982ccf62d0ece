//! Passes a one-off command to an entrypoint without losing any of its arguments.

use serde_json::{Map, Value, json};
use skep_base::text::shell_quote;

const SHELLS: [&str; 6] = ["sh", "bash", "ash", "dash", "ksh", "zsh"];

/// How a command is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Invocation {
    /// The entrypoint receives these arguments.
    Arguments(Vec<String>),
    /// This command replaces the entrypoint.
    Direct(Vec<String>),
}

impl Invocation {
    /// Chooses how to start `command` in a container that has `entrypoint`.
    pub fn new(entrypoint: &[String], command: &[String]) -> Self {
        match shell_operands(entrypoint) {
            // `sh -c` runs only its first argument.
            Some([]) if command.len() > 1 => {
                let words: Vec<String> = command.iter().map(|word| shell_quote(word)).collect();
                Self::Arguments(vec![words.join(" ")])
            }
            // Such a script would start the service's own program instead of the command.
            Some([script, ..]) if !uses_parameter(script, "@*0123456789") => {
                Self::Direct(command.to_vec())
            }
            // The first argument after a script becomes `$0`, which `$@` leaves out.
            Some([script]) if !uses_parameter(script, "0") => {
                Self::Arguments([&["sh".to_owned()], command].concat())
            }
            _ => Self::Arguments(command.to_vec()),
        }
    }

    /// Sets the command in a service's `ContainerSpec`.
    pub fn apply(&self, container: &mut Map<String, Value>) {
        container.shift_remove("Args");
        match self {
            Self::Arguments(arguments) => container.insert("Args".into(), json!(arguments)),
            Self::Direct(command) => container.insert("Command".into(), json!(command)),
        };
    }
}

/// Returns the words after the options, if `entrypoint` runs a shell with the option `-c`.
fn shell_operands(entrypoint: &[String]) -> Option<&[String]> {
    let is_shell = |word: &String| word.rsplit('/').next().is_some_and(|n| SHELLS.contains(&n));
    let mut rest = &entrypoint[entrypoint.iter().position(is_shell)? + 1..];
    let mut reads_script = false;
    while let Some((option, tail)) = rest.split_first().filter(|(word, _)| word.starts_with('-')) {
        let letters = if option.starts_with("--") { "" } else { option.as_str() };
        reads_script |= letters.contains('c');
        // `-o` takes a value, as in `-eo pipefail`.
        rest = if letters.contains('o') { tail.get(1..).unwrap_or_default() } else { tail };
    }
    reads_script.then_some(rest)
}

/// Returns true if `script` expands a parameter whose name is one of the characters in `names`.
fn uses_parameter(script: &str, names: &str) -> bool {
    let mut expansions = script.split('$').skip(1);
    expansions.any(|text| text.trim_start_matches('{').starts_with(|c: char| names.contains(c)))
}
