//! Shortens a message so that its reason stays visible.

use std::ops::Range;

use skep_base::text::truncate_end;

use super::stated_error::known_reason;

/// Returns at most `max_chars` consecutive characters of `message`, with `…` for each end
/// that is cut.
///
/// Programs wrap an error in the errors of its callers, as in `can't save: no store: connection
/// refused`. The innermost cause is kept, with as many of the words before it as fit.
pub fn shorten(message: &str, max_chars: usize) -> String {
    let fits = |span: &Range<usize>| {
        let ellipses = usize::from(span.start > 0) + usize::from(span.end < message.len());
        message[span.clone()].chars().take(max_chars.saturating_add(1)).count() + ellipses
            <= max_chars
    };
    if fits(&(0..message.len())) {
        return message.to_owned();
    }
    let known = known_reason(message);
    let cause = innermost_cause(message, known.as_ref());
    // A single word can follow the cause, such as `EOF` or the name of a file.
    let candidates = [Some(cause.start..message.len()), Some(cause.clone()), known];
    let reason = candidates.into_iter().flatten().find(fits).unwrap_or(cause);

    let word_starts = message[..reason.start].rmatch_indices(' ').map(|(space, _)| space + 1);
    let earlier_starts = word_starts.chain([0]).take_while(|start| fits(&(*start..reason.end)));
    match earlier_starts.last().unwrap_or(reason.start) {
        0 => truncate_end(message, max_chars),
        start => {
            // In a pattern, the rest may start with a placeholder.
            let rest = message[start..].trim_start_matches('…');
            format!("…{}", truncate_end(rest, max_chars.saturating_sub(1)))
        }
    }
}

/// Moves the innermost cause to the front of `message`, where truncation can't remove it. The outer
/// clauses follow in parentheses, as in `connection refused (can't save: no store)`, except for
/// those that are noise.
pub fn cause_first(message: &str, is_noise: impl Fn(&str) -> bool) -> String {
    let clauses = clauses(message).into_iter().map(|clause| &message[clause]);
    let informative = clauses.filter(|clause| !is_noise(clause.trim_end_matches(':')));
    let joined = Vec::from_iter(informative).join(" ");
    let message = if joined.is_empty() { message } else { joined.trim_end_matches(':') };
    let (context, cause) = message.split_at(innermost_cause(message, None).start);
    match context.trim_end_matches([' ', ':', '-']) {
        "" => cause.to_owned(),
        context => format!("{cause} ({context})"),
    }
}

/// Returns the clause with the `known` reason, or else the last clause that is more than a value.
fn innermost_cause(message: &str, known: Option<&Range<usize>>) -> Range<usize> {
    let is_word = |word: &&str| {
        let letters = word.trim_end_matches([':', '.', ',', '!']);
        !letters.is_empty() && letters.chars().all(|c| c.is_alphabetic() || c == '\'')
    };
    let is_cause = |clause: &Range<usize>| match known {
        Some(known) => clause.start < known.end,
        None => message[clause.clone()].split(' ').filter(is_word).count() >= 2,
    };
    clauses(message).into_iter().rfind(is_cause).unwrap_or(0..message.len())
}

/// Splits `message` after each colon, dash and tag that is outside of brackets.
fn clauses(message: &str) -> Vec<Range<usize>> {
    let mut clauses = Vec::new();
    let mut start = 0;
    let mut depth = 0_u32;
    for (offset, c) in message.char_indices() {
        match c {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            ' ' if depth == 0 => {
                let before = &message[..offset];
                let after = &message[offset + 1..];
                let follows_tag = before.ends_with(']') && after.starts_with(char::is_uppercase);
                if before.ends_with(':') || before.ends_with(" -") || follows_tag {
                    clauses.push(start..offset);
                    start = offset + 1;
                }
            }
            _ => {}
        }
    }
    clauses.push(start..message.len());
    clauses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_message_keeps_its_innermost_cause() {
        for (message, expected) in [
            ("short: and whole", "short: and whole"),
            ("Operation failed: SaveOrder: no store: it is locked", "…no store: it is locked"),
            ("cannot load the settings: bad header: EOF", "…the settings: bad header: EOF"),
            ("File is gone: /var/www/html/images/favicon.ico", "File is gone: /var/www/html/i…"),
            (
                "connect() to it failed (111: Connection refused) while x",
                "…(111: Connection refused) wh…",
            ),
            (
                "bad segment of the port {'id': 'a b c', 'x': 'y z'}",
                "bad segment of the port {'id'…",
            ),
            ("a sentence that has no clauses and goes on", "a sentence that has no clause…"),
        ] {
            assert_eq!(shorten(message, 30), expected);
        }
    }

    #[test]
    fn result_is_never_longer_than_the_limit() {
        let message = "é: ü ö - [日本] Über: no such file: (a: b";
        for max_chars in 2..50 {
            assert!(shorten(message, max_chars).chars().count() <= max_chars, "{max_chars}");
        }
    }
}
