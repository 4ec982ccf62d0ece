//! Detects output that a terminal would interpret, or that hides or reorders text.

/// A marker that distinguishes escape sequences injected by the tests from skep's own.
const INJECTION_MARKER: &str = "7777";

/// Returns an excerpt around the first control character, invisible character or injected line.
/// CRLF is allowed because the terminal translates newlines to it.
pub fn find_unsafe_output(text: &str) -> Option<String> {
    let text = text.replace("\r\n", "\n");
    if let Some(line) = text.lines().find(|l| l.starts_with("pwned")) {
        return Some(format!("injected line: {line:?}"));
    }
    let offset =
        text.char_indices().find(|(_, c)| *c != '\n' && *c != '\t' && is_unsafe_char(*c))?.0;
    let start = text[..offset].char_indices().rev().nth(40).map_or(0, |(i, _)| i);
    let excerpt: String = text[start..].chars().take(80).collect();
    Some(format!("{excerpt:?}"))
}

fn is_unsafe_char(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{feff}' | '\u{200b}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{fe00}'..='\u{fe0f}'
            | '\u{e0000}'..='\u{e0fff}')
}

/// Strips the escape sequences that a full-screen program may legitimately emit.
pub fn strip_allowed_sequences(raw: &str) -> String {
    let mut out = String::new();
    let mut rest = raw;
    while let Some(offset) = rest.find('\x1b') {
        out += &rest[..offset];
        let sequence = &rest[offset + 1..];
        let end = match sequence.chars().next() {
            Some('[') => {
                sequence[1..].find(|c: char| ('\x40'..='\x7e').contains(&c)).map(|i| i + 2)
            }
            // Allow queries for the terminal's background and foreground colors.
            Some(']') if sequence.starts_with("]11;?") || sequence.starts_with("]10;?") => {
                sequence.find(['\x07', '\\']).map(|i| i + 1)
            }
            Some('7' | '8' | '=' | '>') => Some(1),
            _ => None,
        };
        let allowed = end.map(|end| &sequence[..end]).filter(|s| !s.contains(INJECTION_MARKER));
        let Some(allowed) = allowed else {
            // Keep an unexpected sequence so that `harm` detects it.
            return out + &rest[offset..];
        };
        rest = &sequence[allowed.len()..];
    }
    out + rest
}
