//! Sanitizes, truncates and wraps text for display.

use std::{borrow::Cow, collections::HashMap};

use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

pub use crate::text::{format_age, format_bytes, format_bytes_ratio, format_cpus};

/// Maximum number of bytes of a string to render. A label or error can be as large as an entire
/// engine response, and the cost of a frame should depend only on what is visible.
pub const MAX_TEXT_BYTES: usize = 16 << 10;

/// Sanitizes `text` with [`crate::text::clean`]. Very long text is truncated, with a note of how
/// much was omitted.
pub fn clean(text: &str) -> Cow<'_, str> {
    if text.len() <= MAX_TEXT_BYTES {
        return crate::text::clean(text);
    }
    let begin = prefix(text, MAX_TEXT_BYTES);
    let omitted = format_bytes((text.len() - begin.len()) as u64);
    Cow::Owned(format!("{}… and {omitted} more", crate::text::clean(begin)))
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
fn fitting_suffix(text: &str, max: usize) -> &str {
    let mut used = 0;
    for (at, grapheme) in text.grapheme_indices(true).rev() {
        used += width(grapheme);
        if used > max {
            return &text[at + grapheme.len()..];
        }
    }
    text
}

/// Shortens an object name to `max` columns. The stack prefix is shortened first, then the middle
/// of the name. More of the end is preserved, because that is where names usually differ.
pub fn name(text: &str, max: usize) -> Cow<'_, str> {
    if width(text) <= max || max < 6 {
        return truncate(text, max);
    }
    let Some((stack, base_name)) =
        text.split_once('_').filter(|(_, base_name)| !base_name.is_empty())
    else {
        return Cow::Owned(elide_middle(text, max));
    };
    let stack_width = max.saturating_sub(width(base_name) + 1);
    Cow::Owned(match stack_width {
        // A stack prefix of fewer than two letters is not recognizable.
        0..=2 => format!("…{}", elide_middle(base_name, max - 1)),
        _ => format!("{}_{base_name}", truncate(stack, stack_width)),
    })
}

/// Shortens a hostname to `max` columns, dropping the domain first.
pub fn host(text: &str, max: usize) -> Cow<'_, str> {
    let base_name =
        text.split('.').next().filter(|base_name| base_name.contains(char::is_alphabetic));
    if width(text) <= max { Cow::Borrowed(text) } else { name(base_name.unwrap_or(text), max) }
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

/// Shortens `text` to `max` columns by replacing the middle with `…`.
fn elide_middle(text: &str, max: usize) -> String {
    if width(text) <= max {
        return text.to_owned();
    }
    let front = max.saturating_sub(1) / 3;
    let back = max.saturating_sub(1 + front);
    format!("{}{}", truncate(text, front + 1), fitting_suffix(text, back))
}

/// Shortens each name to `max` columns. Names that would become identical are instead shown from
/// the point where they differ.
pub fn shorten_names(full_names: &[&str], max: usize) -> Vec<String> {
    let mut shown: Vec<String> =
        full_names.iter().map(|text| name(text, max).into_owned()).collect();
    let mut duplicates: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, text) in shown.iter().enumerate() {
        duplicates.entry(text).or_default().push(at);
    }
    let duplicates: Vec<Vec<usize>> =
        duplicates.into_values().filter(|group| group.len() > 1).collect();
    for group in duplicates {
        let first = full_names[group[0]];
        let others = group.iter().map(|at| full_names[*at]).filter(|other| *other != first);
        let Some(common) = others.map(|other| common_prefix_len(first, other)).min() else {
            continue;
        };
        for at in group {
            let rest: String = full_names[at].chars().skip(common.saturating_sub(2)).collect();
            shown[at] = truncate(&format!("…{rest}"), max).into_owned();
        }
    }
    shown
}

/// Returns the length of the common prefix of `a` and `b`, in characters.
fn common_prefix_len(a: &str, b: &str) -> usize {
    a.chars().zip(b.chars()).take_while(|(x, y)| x == y).count()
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
    fn word_lists_and_hostnames_drop_least_useful_parts() {
        let words = "attachable internal encrypted";
        for (max, expected) in [(25, "attachable internal +1"), (14, "attachable +2"), (12, words)]
        {
            assert_eq!(fit_words(words, max), expected);
        }
        for (name, max, expected) in [
            ("swarm-worker-03", 10, "swa…ker-03"),
            ("node3.dc1.example.com", 10, "node3"),
            ("node3.dc1", 10, "node3.dc1"),
            ("10.0.12.131", 10, "10.…12.131"),
        ] {
            assert_eq!(host(name, max), expected);
        }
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

    #[test]
    fn shortened_names_stay_distinguishable() {
        let full = "production_checkout-api";
        let shown = [23, 22, 16, 14, 13, 10, 5].map(|max| name(full, max).into_owned());
        assert_eq!(
            shown,
            [
                full,
                "producti…_checkout-api",
                "pr…_checkout-api",
                "…checkout-api",
                "…checkout-api",
                "…ch…ut-api",
                "prod…"
            ]
        );
        assert_eq!(name("a-name-without-a-stack", 12), "a-n…-a-stack");
        assert_eq!(name("shop_", 8), "shop_");
        let duplicates =
            ["shop_frontend-eu-west-1-a.1", "shop_frontend-us-west-1-a.1", "shop_db.1"];
        let shown = shorten_names(&duplicates, 14);
        assert_eq!(shown, ["…d-eu-west-1-…", "…d-us-west-1-…", "shop_db.1"]);
        assert_eq!(shorten_names(&["long-name-of-it"; 2], 8), ["lo…of-it", "lo…of-it"]);
    }
}
