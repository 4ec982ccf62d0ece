//! Quotes shell arguments so that a command can be copied from the screen.

use crate::text::{clean, quote};

/// Quotes one argument for bash. Unprintable characters are escaped, as in `$'line 1\nline 2'`.
pub(in crate::action::plan) fn word(text: &str) -> String {
    if is_shown(text) {
        return quote(text);
    }
    let escaped: String = text.chars().map(escape).collect();
    format!("$'{escaped}'")
}

/// Returns true if `text` can be displayed without sanitizing.
fn is_shown(text: &str) -> bool {
    clean(text) == text
}

fn escape(c: char) -> String {
    match c {
        '\n' => r"\n".into(),
        '\t' => r"\t".into(),
        '\r' => r"\r".into(),
        '\\' | '\'' => format!(r"\{c}"),
        c if is_shown(&c.to_string()) => c.into(),
        c if c.is_ascii() => format!(r"\x{:02x}", u32::from(c)),
        c => format!(r"\U{:08x}", u32::from(c)),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn quoted_argument_round_trips_through_bash() {
        assert_eq!(word("a b"), "'a b'");
        assert_eq!(word("it's\nso"), r"$'it\'s\nso'");
        for text in ["a=line 1\nline 2\\n\t'x'", "\u{1b}[31mred\u{7}1", "right\u{202e}left\u{85}"] {
            assert_eq!(clean(&word(text)), word(text));
            let line = format!("printf %s {}", word(text));
            // Skip the comparison if bash is not installed.
            let mut bash = Command::new("bash");
            if let Ok(said) = bash.env("LC_ALL", "C.UTF-8").args(["-c", &line]).output() {
                assert_eq!(String::from_utf8(said.stdout).unwrap(), text, "{line}");
            }
        }
    }
}
