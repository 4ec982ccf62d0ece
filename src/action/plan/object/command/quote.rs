//! Quotes shell arguments so that a command can be copied from the screen.

use skep_base::text::{clean, shell_quote};

/// Quotes one argument for bash. Unprintable characters are escaped, as in `$'line 1\nline 2'`.
pub(in crate::plan) fn quote_arg(text: &str) -> String {
    if is_printable(text) {
        return shell_quote(text);
    }
    let escaped: String = text.chars().map(escape).collect();
    format!("$'{escaped}'")
}

/// Returns true if `text` can be displayed without sanitizing.
fn is_printable(text: &str) -> bool {
    clean(text) == text
}

fn escape(c: char) -> String {
    match c {
        '\n' => r"\n".into(),
        '\t' => r"\t".into(),
        '\r' => r"\r".into(),
        '\\' | '\'' => format!(r"\{c}"),
        c if is_printable(&c.to_string()) => c.into(),
        // The Bash of macOS has no `\U`.
        c => c.to_string().bytes().map(|byte| format!(r"\x{byte:02x}")).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn quoted_argument_round_trips_through_bash() {
        assert_eq!(quote_arg("a b"), "'a b'");
        assert_eq!(quote_arg("it's\nso"), r"$'it\'s\nso'");
        assert_eq!(quote_arg("\u{85}"), r"$'\xc2\x85'");
        for text in ["a=line 1\nline 2\\n\t'x'", "\u{1b}[31mred\u{7}1", "right\u{202e}left\u{85}"] {
            assert_eq!(clean(&quote_arg(text)), quote_arg(text));
            let line = format!("printf %s {}", quote_arg(text));
            // Skip the comparison if bash is not installed.
            let mut bash = Command::new("bash");
            if let Ok(output) = bash.env("LC_ALL", "C.UTF-8").args(["-c", &line]).output() {
                assert_eq!(String::from_utf8(output.stdout).unwrap(), text, "{line}");
            }
        }
    }
}
