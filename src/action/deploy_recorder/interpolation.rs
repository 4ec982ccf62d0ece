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

/// A reference to an unset variable.
pub(super) struct UnsetVariable {
    pub name: String,
    pub default: Option<String>,
    /// The literal characters on both sides of the reference.
    pub neighbors: [Option<char>; 2],
}

/// Returns the references in `text` that lack a value. For `${A:-$B}`, that is `B` if both are
/// unset. `${A:+text}` needs no value.
pub(super) fn unset_variables(text: &str, is_unset: &dyn Fn(&str) -> bool) -> Vec<UnsetVariable> {
    let tokens = tokens(text);
    let literal = |index: usize| match tokens.get(index) {
        Some(Token::Text(text)) => text.chars(),
        _ => "".chars(),
    };
    let mut unset = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let Token::Variable { mut name, mut modifier } = *token else { continue };
        while is_unset(name)
            && let Some(nested) = operation(modifier).strip_prefix("-$")
            && let Some(inner) = split_name(nested.trim_start_matches('{'))
        {
            (name, modifier) = inner;
        }
        if is_unset(name) && !operation(modifier).starts_with('+') {
            unset.push(UnsetVariable {
                name: name.to_owned(),
                default: operation(modifier).strip_prefix('-').map(|text| text.replace("$$", "$")),
                // Literal text, which may be empty, precedes every reference.
                neighbors: [literal(index - 1).next_back(), literal(index + 1).next()],
            });
        }
    }
    unset
}

/// Returns a modifier without its colon.
fn operation(modifier: &str) -> &str {
    modifier.strip_prefix(':').unwrap_or(modifier)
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
