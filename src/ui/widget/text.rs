//! Sanitizes, truncates and wraps text for display.

use std::borrow::Cow;

use skep_base::text::format_bytes;
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

/// Maximum number of bytes of a string to render. A label or error can be as large as an entire
/// engine response, and the cost of a frame should depend only on what is visible.
pub const MAX_TEXT_BYTES: usize = 16 << 10;

/// Sanitizes `text` with [`skep_base::text::clean`]. Very long text is truncated, with a note of how
/// much was omitted.
pub fn clean(text: &str) -> Cow<'_, str> {
    if text.len() <= MAX_TEXT_BYTES {
        return skep_base::text::clean(text);
    }
    let begin = prefix(text, MAX_TEXT_BYTES);
    let omitted = format_bytes((text.len() - begin.len()) as u64);
    Cow::Owned(format!("{}… and {omitted} more", skep_base::text::clean(begin)))
}

/// Returns the longest prefix of at most `max_bytes` bytes that ends on a character boundary.
pub fn prefix(text: &str, max_bytes: usize) -> &str {
    let max_bytes = max_bytes.min(text.len());
    let boundary = (0..=max_bytes).rev().find(|at| text.is_char_boundary(*at));
    &text[..boundary.unwrap_or(0)]
}

/// Returns the display width of sanitized text, in columns.
pub fn width(text: &str) -> usize {
    UnicodeWidthStr::width(text)
}

/// Truncates `text` to `max` columns, ending with `…` if anything was removed. Never separates a
/// character from its combining marks.
pub fn truncate(text: &str, max: usize) -> Cow<'_, str> {
    // No character has more columns than bytes, so the byte length is an upper bound.
    if text.len() <= max {
        return Cow::Borrowed(text);
    }
    let fits = fitting_prefix(text, max);
    if fits.len() == text.len() || max == 0 {
        return Cow::Borrowed(fits);
    }
    Cow::Owned(format!("{}…", fitting_prefix(fits, max - 1)))
}

/// Returns the longest prefix that fits in `max` columns, without scanning the rest.
pub fn fitting_prefix(text: &str, max: usize) -> &str {
    // Most text is ASCII. One more byte is checked, because a combining mark could follow.
    let start = &text.as_bytes()[..text.len().min(max.saturating_add(1))];
    if start.iter().all(|byte| matches!(byte, b' '..=b'~')) {
        return &text[..text.len().min(max)];
    }
    let mut used = 0;
    for (at, grapheme) in text.grapheme_indices(true) {
        used += width(grapheme);
        if used > max {
            return &text[..at];
        }
    }
    text
}

/// Truncates `text` to its last `max` columns, starting with `…` if anything was removed.
pub fn end(text: &str, max: usize) -> Cow<'_, str> {
    let fits = fitting_suffix(text, max);
    if fits.len() == text.len() || max == 0 {
        return Cow::Borrowed(fits);
    }
    Cow::Owned(format!("…{}", fitting_suffix(fits, max - 1)))
}

/// Returns the longest suffix that fits in `max` columns, without scanning the rest.
pub fn fitting_suffix(text: &str, max: usize) -> &str {
    let mut used = 0;
    for (at, grapheme) in text.grapheme_indices(true).rev() {
        used += width(grapheme);
        if used > max {
            return &text[at + grapheme.len()..];
        }
    }
    text
}

/// Like [`truncate`], but removes whole words. Only a first word that is too long is cut.
pub fn truncate_words(text: &str, max: usize) -> Cow<'_, str> {
    if fitting_prefix(text, max).len() == text.len() {
        return Cow::Borrowed(text);
    }
    match fitting_prefix(text, max.saturating_sub(1)).trim_start().rsplit_once(' ') {
        Some((words, _)) => Cow::Owned(format!("{} …", words.trim_end())),
        None => truncate(text, max),
    }
}

/// Appends spaces to `text` until it is `columns` wide.
pub fn pad(text: &str, columns: usize) -> String {
    format!("{text}{}", " ".repeat(columns.saturating_sub(width(text))))
}

/// Returns as many words as fit, followed by a count of the rest, such as `attachable +1`.
pub fn fit_words(words: &str, max: usize) -> String {
    let word_count = words.split(' ').count();
    let candidates = words.match_indices(' ').enumerate();
    let candidates =
        candidates.map(|(n, (at, _))| (&words[..at], format!(" +{}", word_count - n - 1)));
    let fit = candidates.take_while(|(visible, more)| width(visible) + more.len() <= max).last();
    fit.map_or_else(|| words.to_owned(), |(visible, more)| format!("{visible}{more}"))
}

/// Returns `text` without its first `skip` columns.
pub fn skip(text: &str, skip: usize) -> &str {
    let mut used = 0;
    for (at, grapheme) in text.grapheme_indices(true) {
        if used >= skip {
            return &text[at..];
        }
        used += width(grapheme);
    }
    ""
}

/// Wraps `text` to `columns`, breaking between words where possible. The iterator is lazy, so
/// taking only the first few lines is cheap.
pub fn wrap_words(text: &str, columns: usize) -> impl Iterator<Item = &str> {
    lines(text, columns, |line| line.rfind(' ').map_or(line.len(), |at| at + 1))
}

/// Wraps `text` at exactly `columns`, ignoring word boundaries.
pub fn hard_wrap(text: &str, columns: usize) -> impl Iterator<Item = &str> {
    lines(text, columns, str::len)
}

/// Splits `text` into lines of at most `columns`. `end` picks the break within the part that fits.
fn lines(text: &str, columns: usize, end: fn(&str) -> usize) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let fits = fitting_prefix(text, columns);
        let at = match end(fits) {
            _ if fits.len() == text.len() => text.len(),
            // A character that is too wide to fit gets its own line.
            0 => text.graphemes(true).next().map_or(text.len(), str::len),
            at => at,
        };
        let (line, after) = text.split_at(at);
        rest = Some(after).filter(|after| !after.is_empty());
        Some(line)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_lists_lose_whole_words() {
        let words = "attachable internal encrypted";
        for (max, expected) in [(25, "attachable internal +1"), (14, "attachable +2"), (12, words)]
        {
            assert_eq!(fit_words(words, max), expected);
        }
        assert_eq!(truncate_words(words, 22), "attachable internal …");
        assert_eq!(truncate_words(words, 20), "attachable …");
        assert_eq!(truncate_words(words, 29), words);
    }

    #[test]
    fn truncation_respects_display_width() {
        assert_eq!(truncate("shop_api", 8), "shop_api");
        assert_eq!(truncate("shop_api_long", 8), "shop_ap…");
        assert_eq!(truncate("名前名前", 5), "名前…");
        assert_eq!(truncate("名前名前", 4), "名…");
        assert_eq!(truncate("e\u{301}e\u{301}e\u{301}", 2), "e\u{301}…");
        assert_eq!(truncate("abc", 0), "");
        assert_eq!(skip("名前ab", 3), "ab");
        assert_eq!(
            [end("shop_api", 8), end("shop_api", 4), end("名前ab", 4)],
            ["shop_api", "…api", "…ab"]
        );
    }

    #[test]
    fn wrapping_respects_width_and_preserves_text() {
        let all = |text, columns| wrap_words(text, columns).collect::<Vec<_>>();
        assert_eq!(all("one two three", 8), ["one two ", "three"]);
        assert_eq!(all("onetwothree", 4), ["onet", "woth", "ree"]);
        assert_eq!(all("", 4), [""]);
        assert_eq!(all("名前名前", 5), ["名前", "名前"]);
        assert_eq!(all("名前", 1), ["名", "前"]);
        assert_eq!(hard_wrap("one two", 5).collect::<Vec<_>>(), ["one t", "wo"]);
    }

    #[test]
    fn huge_text_is_processed_only_up_to_the_visible_part() {
        for huge in ["x".repeat(3 << 20), "a b ".repeat(3 << 18), "前".repeat(1 << 20)] {
            let shown = clean(&huge);
            assert!(shown.len() <= MAX_TEXT_BYTES + 20, "{}", shown.len());
            assert!(shown.ends_with("… and 3 MiB more"));
            let seen: usize = wrap_words(&huge, 20).take(4).map(str::len).sum();
            assert!(seen <= 4 * 20 * 3);
        }
        assert_eq!(clean("short\n"), "short␊");
    }
}
