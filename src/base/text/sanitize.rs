//! Sanitizes untrusted text, such as the names, labels, errors and log lines from a Swarm.
//!
//! All such text passes through this module before skep writes it to the screen, stdout, stderr, a
//! report or the log file.

use std::{borrow::Cow, fmt::Write};

/// Makes one line of text safe to print in a terminal.
///
/// Control characters, including newlines, are replaced with visible symbols. Characters that
/// reorder, join or hide other characters are removed.
pub fn clean(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_harmless) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().filter_map(replacement).collect())
}

/// Like [`clean`], but preserves newlines and tabs.
pub fn sanitize_multiline(text: &str) -> Cow<'_, str> {
    let is_allowed = |c: char| matches!(c, '\n' | '\t') || is_harmless(c);
    if text.chars().all(is_allowed) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(
        text.chars().filter_map(|c| if is_allowed(c) { Some(c) } else { replacement(c) }).collect(),
    )
}

/// Makes JSON safe to print in a terminal by escaping unsafe characters as `\uXXXX`.
///
/// `json` must be valid. Serializers already escape C0 controls, but not DEL, C1 controls or
/// characters that reorder or hide text.
pub fn sanitize_json(json: &str) -> Cow<'_, str> {
    // JSON is ASCII outside of strings, and any raw newline is only formatting.
    let is_allowed = |c: char| c < '\u{7f}' || is_harmless(c);
    if json.chars().all(is_allowed) {
        return Cow::Borrowed(json);
    }
    let mut out = String::with_capacity(json.len() + 16);
    for c in json.chars() {
        if is_allowed(c) {
            out.push(c);
        } else {
            for unit in c.encode_utf16(&mut [0; 2]) {
                // Writing to a String can't fail.
                let _ = write!(out, "\\u{unit:04x}");
            }
        }
    }
    Cow::Owned(out)
}

fn is_harmless(c: char) -> bool {
    replacement(c) == Some(c)
}

/// Returns the character to print in place of `c`, or `None` if `c` should be removed.
fn replacement(c: char) -> Option<char> {
    match c {
        ' '..='~' => Some(c),
        '\t' => Some(' '),
        '\u{0}'..='\u{1f}' => char::from_u32(0x2400 + c as u32),
        '\u{7f}' => Some('\u{2421}'),
        '\u{80}'..='\u{9f}' => Some('\u{fffd}'),
        // A pair of regional indicators forms a flag. Terminals disagree on the width of an
        // unpaired indicator.
        '\u{1f1e6}'..='\u{1f1ff}' => char::from_u32(c as u32 - 0x1f1e6 + 'A' as u32),
        // Terminals disagree on the width of zero-width joiners and spaces, bidi marks, overrides
        // and isolates, variation selectors, the soft hyphen, fillers and tags (ratatui#2585,
        // #2431).
        '\u{ad}'
        | '\u{34f}'
        | '\u{61c}'
        | '\u{115f}'..='\u{1160}'
        | '\u{17b4}'..='\u{17b5}'
        | '\u{180b}'..='\u{180f}'
        | '\u{200b}'..='\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}'
        | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}'
        | '\u{feff}'
        | '\u{ffa0}'
        | '\u{fff0}'..='\u{fffb}'
        | '\u{1bca0}'..='\u{1bca3}'
        | '\u{1d173}'..='\u{1d17a}'
        | '\u{e0000}'..='\u{e0fff}' => None,
        other => Some(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn every_char() -> impl Iterator<Item = char> {
        (0..=0x0010_ffff).filter_map(char::from_u32)
    }

    /// Returns true if `c` must never reach a terminal. Written independently of `picture`.
    fn is_unsafe(c: char) -> bool {
        c.is_control()
            || ('\u{200b}'..='\u{200f}').contains(&c)
            || ('\u{2028}'..='\u{202e}').contains(&c)
            || ('\u{2060}'..='\u{206f}').contains(&c)
            || ('\u{fe00}'..='\u{fe0f}').contains(&c)
            || ('\u{e0000}'..='\u{e0fff}').contains(&c)
            || ['\u{ad}', '\u{61c}', '\u{feff}'].contains(&c)
    }

    #[test]
    fn control_and_invisible_characters_are_replaced_or_removed() {
        assert_eq!(clean("plain é 名前"), "plain é 名前");
        assert_eq!(clean("a\x1b[31mred\0\r\n\x07\x7f"), "a␛[31mred␀␍␊␇␡");
        assert_eq!(clean("\u{9b}31m\u{202e}abc\u{200d}\u{fe0f}"), "\u{fffd}31mabc");
        assert_eq!(clean("\u{1f1e9}\u{1f1ea} \u{1f1e9}"), "DE D", "flags should become letters");
        assert_eq!(sanitize_multiline("one\x1b[2J\n\ttwo\r\n"), "one␛[2J\n\ttwo␍\n");
        let all: String = every_char().collect();
        assert_eq!(clean(&all).chars().find(|c| is_unsafe(*c)), None);
        let bad =
            sanitize_multiline(&all).chars().find(|c| is_unsafe(*c) && !matches!(c, '\n' | '\t'));
        assert_eq!(bad, None);
    }

    #[test]
    fn safe_text_is_returned_without_copying() {
        let sanitized = clean(&every_char().collect::<String>()).into_owned();
        assert!(matches!(clean(&sanitized), Cow::Borrowed(_)));
        assert!(matches!(sanitize_multiline("one\ntwo\n"), Cow::Borrowed(_)));
        assert!(matches!(sanitize_json("{\n  \"a\": \"é\"\n}\n"), Cow::Borrowed(_)));
    }

    #[test]
    fn sanitized_json_parses_to_the_same_value() {
        let value = serde_json::json!({ "\u{9d}key": every_char().collect::<String>() });
        for json in [value.to_string(), format!("{value:#}")] {
            let cleaned = sanitize_json(&json);
            assert_eq!(cleaned.chars().find(|c| is_unsafe(*c) && *c != '\n'), None);
            assert_eq!(serde_json::from_str::<serde_json::Value>(&cleaned).unwrap(), value);
        }
        assert_eq!(sanitize_json("\"\u{9b}\u{7f}\u{e0001}\""), r#""\u009b\u007f\udb40\udc01""#);
    }
}
