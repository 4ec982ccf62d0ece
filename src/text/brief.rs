//! Truncates untrusted text for errors, findings and the log file.

use std::borrow::Cow;

/// The maximum length of a message from the engine, in bytes.
const WORDS: usize = 2 << 10;

/// Truncates an engine message that is longer than a few lines. The middle is removed because the
/// cause of an error is usually at the start or the end.
pub fn brief(text: &str) -> Cow<'_, str> {
    within(text, WORDS)
}

/// Truncates `text` to `most` bytes by removing the middle. A marker that shows how much was
/// omitted adds a few more bytes.
pub fn within(text: &str, most: usize) -> Cow<'_, str> {
    if text.len() <= most {
        return Cow::Borrowed(text);
    }
    let is_boundary = |at: &usize| text.is_char_boundary(*at);
    let head = (0..=most - most / 4).rev().find(is_boundary).unwrap_or(0);
    let tail = (text.len() - most / 4..=text.len()).find(is_boundary).unwrap_or(text.len());
    let left_out = super::bytes((tail - head) as u64);
    Cow::Owned(format!("{} … {left_out} … {}", &text[..head], &text[tail..]))
}

/// Truncates `text` to `most` characters, ending with an ellipsis if anything was removed.
pub fn shortened(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some(_) => {
            let kept: String = text.chars().take(most.saturating_sub(1)).collect();
            format!("{}…", kept.trim_end())
        }
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_message_keeps_its_start_and_end() {
        assert!(matches!(brief(&"x".repeat(WORDS)), Cow::Borrowed(_)));
        let long = format!("pull failed: {} exit status 1", "日本".repeat(1 << 20));
        let said = brief(&long);
        assert!(said.len() <= WORDS + 30, "{}", said.len());
        assert!(
            said.starts_with("pull failed: 日") && said.ends_with("本 exit status 1"),
            "{said}"
        );
        assert!(said.contains(" … 6 MiB … "), "{said}");
        for most in 0..20 {
            assert!(within("añ日👍 and more of it", most).len() <= most + 30);
        }
    }
}
