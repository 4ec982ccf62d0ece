//! Truncates untrusted text for errors, findings and the log file.

use std::borrow::Cow;

/// The maximum length of a message from the engine, in bytes.
const MAX_MESSAGE_BYTES: usize = 2 << 10;

/// Truncates an engine message that is longer than a few lines. The middle is removed because the
/// cause of an error is usually at the start or the end.
pub fn truncate_message(text: &str) -> Cow<'_, str> {
    truncate_middle(text, MAX_MESSAGE_BYTES)
}

/// Truncates `text` to `max_len` bytes by removing the middle. A marker that shows how much was
/// omitted adds a few more bytes.
pub fn truncate_middle(text: &str, max_len: usize) -> Cow<'_, str> {
    if text.len() <= max_len {
        return Cow::Borrowed(text);
    }
    let is_boundary = |index: &usize| text.is_char_boundary(*index);
    let head = (0..=max_len - max_len / 4).rev().find(is_boundary).unwrap_or(0);
    let tail = (text.len() - max_len / 4..=text.len()).find(is_boundary).unwrap_or(text.len());
    let omitted = super::format_bytes((tail - head) as u64);
    Cow::Owned(format!("{} … {omitted} … {}", &text[..head], &text[tail..]))
}

/// Truncates `text` to `max_len` characters, ending with an ellipsis if anything was removed.
pub fn truncate_end(text: &str, max_len: usize) -> String {
    match text.char_indices().nth(max_len) {
        Some(_) => {
            let prefix: String = text.chars().take(max_len.saturating_sub(1)).collect();
            format!("{}…", prefix.trim_end())
        }
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_message_keeps_its_start_and_end() {
        assert!(matches!(truncate_message(&"x".repeat(MAX_MESSAGE_BYTES)), Cow::Borrowed(_)));
        let long = format!("pull failed: {} exit status 1", "日本".repeat(1 << 20));
        let truncated = truncate_message(&long);
        assert!(truncated.len() <= MAX_MESSAGE_BYTES + 30, "{}", truncated.len());
        assert!(
            truncated.starts_with("pull failed: 日") && truncated.ends_with("本 exit status 1"),
            "{truncated}"
        );
        assert!(truncated.contains(" … 6 MiB … "), "{truncated}");
        for max_len in 0..20 {
            assert!(truncate_middle("añ日👍 and more of it", max_len).len() <= max_len + 30);
        }
    }
}
