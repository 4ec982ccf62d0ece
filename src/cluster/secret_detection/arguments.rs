//! Applies the rule for variables to the arguments of a command.

use super::{SECRET_PLACEHOLDER, is_harmless_variable};

/// One word of a command.
#[derive(Clone, Copy)]
pub(super) struct Argument<'a> {
    /// The option or the variable that the value belongs to. Empty for a positional argument.
    pub name: &'a str,
    /// The end of the word that can hold a secret. Empty for an option without a value.
    pub value: &'a str,
}

/// Returns one argument for each of `words`.
pub(super) fn parse_arguments<'a>(words: impl Iterator<Item = &'a str>) -> Vec<Argument<'a>> {
    let mut arguments = Vec::new();
    let mut option = "";
    for word in words {
        let previous_option = std::mem::take(&mut option);
        let assignment = word.split_once('=').filter(|(name, value)| {
            // Base64 ends with equals signs.
            is_identifier(name) && !value.trim_matches('=').is_empty()
        });
        if let Some((name, value)) = assignment {
            arguments.push(Argument { name: name.trim_start_matches('-'), value });
        } else if is_option(word) {
            option = word.trim_start_matches('-');
            arguments.push(Argument { name: option, value: "" });
        } else if let Some((name, value)) = split_short_option(word) {
            arguments.push(Argument { name, value });
        } else {
            arguments.push(Argument { name: previous_option, value: word });
        }
    }
    arguments
}

fn is_identifier(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
}

/// Returns true for `--verbose`, `-v` and `-config`, but not for `-pPASSWORD`.
fn is_option(word: &str) -> bool {
    if word.starts_with("--") {
        return is_identifier(word);
    }
    let Some(name) = word.strip_prefix('-') else { return false };
    let is_word = name.chars().all(|c| c.is_ascii_lowercase() || c == '.');
    name.len() <= 3 || is_word && !name.starts_with('p')
}

fn split_short_option(word: &str) -> Option<(&str, &str)> {
    let rest = word.strip_prefix('-').filter(|rest| rest.starts_with(char::is_alphabetic))?;
    rest.split_at_checked(1)
}

/// Returns the number of leading words that name the program, for the spec field `field`.
pub(super) fn program_len(field: &str, words: &[&str], has_entrypoint: bool) -> usize {
    let Some(first) = words.first() else { return 0 };
    match field {
        "Test" if *first == "CMD" => 2,
        "Args" if has_entrypoint => 0,
        // The image can have an entrypoint too, which makes the first word an argument.
        "Args" => {
            let is_word = first.chars().all(|c| c.is_ascii_lowercase());
            usize::from(is_word || super::value::is_plain_location(first) && !first.contains(':'))
        }
        // A health check starts with its kind. Compose can put a whole script in one word.
        _ => usize::from(!first.contains(char::is_whitespace)),
    }
}

/// Returns the words of the spec field `field` with only the values that are known to be harmless.
/// The program and the names of options remain.
pub fn hide_arguments(field: &str, words: &[&str], has_entrypoint: bool) -> Vec<String> {
    let (program, rest) =
        words.split_at(program_len(field, words, has_entrypoint).min(words.len()));
    let mut shown = Vec::from_iter(program.iter().map(|word| (*word).to_owned()));
    for (word, Argument { name, value }) in rest.iter().zip(parse_arguments(rest.iter().copied())) {
        if is_harmless_variable(name, value) {
            shown.push((*word).to_owned());
        } else {
            shown.push(format!("{}{SECRET_PLACEHOLDER}", &word[..word.len() - value.len()]));
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hide(field: &str, command: &str) -> String {
        hide_arguments(field, &Vec::from_iter(command.split(' ')), false).join(" ")
    }

    #[test]
    fn only_programs_options_and_harmless_values_remain() {
        for (field, command, shown) in [
            ("Args", "serve --kennwort plum -v", "serve --kennwort <hidden> -v"),
            ("Args", "plum-7 --pin=4839 A=b", "<hidden> --pin=<hidden> A=<hidden>"),
            ("Args", "/bin/db -pplum cGx1bQ==", "/bin/db -p<hidden> <hidden>"),
            ("Command", "my-app plum", "my-app <hidden>"),
            ("Test", "CMD my-probe plum", "CMD my-probe <hidden>"),
            ("Test", "CMD-SHELL plum", "CMD-SHELL <hidden>"),
        ] {
            assert_eq!(hide(field, command), shown);
        }

        let harmless = "serve --port 8080 --log-level=debug --cache=false -config";
        assert_eq!(hide("Args", harmless), harmless);
    }
}
