//! Splits a string into literal text and variable references, following Compose syntax.

/// A part of a string.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    Text(&'a str),
    /// `$NAME`, `${NAME}` or `${NAME<modifier>}`.
    /// The modifier includes its operator, as in `:-default`.
    Variable {
        name: &'a str,
        modifier: &'a str,
    },
}

/// Splits `text` into tokens. `$$`, and a `$` that starts no valid reference, become a literal `$`.
pub(super) fn tokens(mut text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    while let Some((before, after)) = text.split_once('$') {
        tokens.push(Token::Text(before));
        let (token, rest) = reference(after)
            .unwrap_or_else(|| (Token::Text("$"), after.strip_prefix('$').unwrap_or(after)));
        tokens.push(token);
        text = rest;
    }
    tokens.push(Token::Text(text));
    tokens
}

/// Parses the reference that follows a `$`, and returns it with the remaining text.
fn reference(text: &str) -> Option<(Token<'_>, &str)> {
    let Some(braced) = text.strip_prefix('{') else {
        let (name, rest) = split_name(text)?;
        return Some((Token::Variable { name, modifier: "" }, rest));
    };
    let (name, rest) = split_name(braced)?;
    let (modifier, rest) = rest.split_once('}')?;
    Some((Token::Variable { name, modifier }, rest))
}

/// Splits a variable name off the start of `text`.
fn split_name(text: &str) -> Option<(&str, &str)> {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_').then(|| text.split_at(end))
}
