//! Finds Go templates that the engine can't expand.
//!
//! The engine expands environment values, mounts and the hostname once, with a dummy task, before
//! it accepts a spec. This module is not a template interpreter. It reports only errors that are
//! certain, and leaves everything else to the engine.

/// The reason why a template can't be expanded.
///
/// The variants carry no part of the template, because the text may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// The text does not parse.
    #[error("invalid syntax")]
    Syntax,
    /// The template calls a function that the engine does not define.
    #[error("unknown function")]
    UnknownFunction,
    /// The template reads a field that the engine does not provide.
    #[error("unknown field")]
    UnknownField,
    /// The template iterates over or indexes a value that has no elements.
    #[error("not a list or map")]
    NotACollection,
    /// The template invokes another template that it does not define.
    #[error("unknown template")]
    UnknownTemplate,
}

/// Keywords that must be closed by `end`.
const BLOCKS: [&str; 5] = ["if", "range", "with", "define", "block"];

/// Go's other keywords, constants and built-in functions, and swarmkit's `join`.
const IDENTIFIERS: &str = "end else template break continue nil true false and or not call html \
    index slice js len print printf println urlquery eq ne lt le gt ge join";

/// The fields that a template can read. Labels are only available through `index`, because the
/// dummy task has none.
const FIELDS: [&str; 11] = [
    ".Service.ID",
    ".Service.Name",
    ".Service.Labels",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform.Architecture",
    ".Node.Platform.OS",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
    ".Expand",
];

/// Checks every `{{ … }}` action in `text`.
pub(super) fn check(text: &str) -> Result<(), TemplateError> {
    let declares_variables = text.contains(":=");
    let mut rest = text;
    let mut depth = 0_usize;
    while let Some((_, action)) = rest.split_once("{{") {
        let action = match action.strip_prefix('-') {
            Some(trimmed) if trimmed.starts_with(char::is_whitespace) => trimmed.trim_start(),
            _ => action,
        };
        if let Some(comment) = action.strip_prefix("/*") {
            let (_, after) = comment.split_once("*/").ok_or(TemplateError::Syntax)?;
            (_, rest) = after.split_once("}}").ok_or(TemplateError::Syntax)?;
            continue;
        }
        let mut tokens;
        (tokens, rest) = tokenize(action)?;
        tokens.pop_if(|last| *last == "-");
        check_action(&tokens, depth == 0, text)?;
        // Blocks may be skipped or rebind the dot. `and` and `or` may stop after
        // their first operand.
        let operator = tokens.iter().position(|word| matches!(*word, "and" | "or"));
        let evaluated = if depth == 0 { operator.map_or(tokens.len(), |at| at + 2) } else { 0 };
        match *tokens.first().ok_or(TemplateError::Syntax)? {
            "end" => depth = depth.checked_sub(1).ok_or(TemplateError::Syntax)?,
            "else" if depth == 0 => return Err(TemplateError::Syntax),
            keyword if BLOCKS.contains(&keyword) => depth += 1,
            _ => {}
        }
        for (index, token) in tokens.iter().enumerate() {
            check_token(token, index < evaluated, declares_variables)?;
        }
    }
    if depth == 0 { Ok(()) } else { Err(TemplateError::Syntax) }
}

/// Checks the form of one action of `text`. Only an action outside all blocks is sure to run.
fn check_action(tokens: &[&str], is_top_level: bool, text: &str) -> Result<(), TemplateError> {
    let is_struct = |value: &str| {
        let has_child =
            |field: &&str| field.strip_prefix(value).is_some_and(|r| r.starts_with('.'));
        matches!(value, "." | "$") || FIELDS.iter().any(has_child)
    };
    let is_string = |value: &str| value != ".Service.Labels" && FIELDS.contains(&value);
    match *tokens {
        [keyword] if keyword == "template" || BLOCKS.contains(&keyword) => {
            Err(TemplateError::Syntax)
        }
        _ if !is_top_level => Ok(()),
        ["break" | "continue" | "nil"] => Err(TemplateError::Syntax),
        ["range", value] | ["range", .., ":=", value] if is_struct(value) || is_string(value) => {
            Err(TemplateError::NotACollection)
        }
        ["len", value] if is_struct(value) => Err(TemplateError::NotACollection),
        ["index", value, key, ..] if is_struct(value) && key != "|" => {
            Err(TemplateError::NotACollection)
        }
        ["template", ..] if !text.contains("define") && !text.contains("block") => {
            Err(TemplateError::UnknownTemplate)
        }
        _ => Ok(()),
    }
}

fn check_token(
    token: &str,
    is_evaluated: bool,
    declares_variables: bool,
) -> Result<(), TemplateError> {
    let name = token.split('.').next().unwrap_or_default();
    if name.starts_with(|c: char| c.is_alphabetic() || c == '_') {
        let is_known = BLOCKS.contains(&name) || IDENTIFIERS.split(' ').any(|known| known == name);
        return if is_known { Ok(()) } else { Err(TemplateError::UnknownFunction) };
    }
    if name.starts_with('$') && name != "$" && !declares_variables {
        return Err(TemplateError::Syntax);
    }
    // `$` is the root, unless the template declares it again.
    let token = token.strip_prefix('$').filter(|_| !declares_variables).unwrap_or(token);
    let is_field =
        token.strip_prefix('.').is_some_and(|path| path.starts_with(char::is_alphabetic));
    let leads_to = |field: &&str| {
        field.strip_prefix(token).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    if is_field && is_evaluated && !FIELDS.iter().any(leads_to) {
        return Err(TemplateError::UnknownField);
    }
    Ok(())
}

/// Splits an action into tokens, and returns them with the text after the closing `}}`.
fn tokenize(action: &str) -> Result<(Vec<&str>, &str), TemplateError> {
    let is_word = |c: char| c.is_alphanumeric() || "_.$+-".contains(c);
    let mut tokens = Vec::new();
    let mut rest = action;
    loop {
        rest = rest.trim_start();
        if let Some(after) = rest.strip_prefix("}}") {
            return Ok((tokens, after));
        }
        let len = match rest.chars().next().ok_or(TemplateError::Syntax)? {
            quote @ ('"' | '\'' | '`') => quoted_len(rest, quote).ok_or(TemplateError::Syntax)?,
            ':' if rest.starts_with(":=") => 2,
            '(' | '|' | ',' | '=' => 1,
            // A field that follows `)` belongs to the result, so it stays in the same token.
            first if first == ')' || is_word(first) => {
                let end = rest.char_indices().skip(1).find(|(_, c)| !is_word(*c));
                end.map_or(rest.len(), |(at, _)| at)
            }
            _ => return Err(TemplateError::Syntax),
        };
        let token;
        (token, rest) = rest.split_at(len);
        tokens.push(token);
    }
}

/// Returns the length of the quoted literal at the start of `text`, including both quotes.
fn quoted_len(text: &str, quote: char) -> Option<usize> {
    let mut chars = text.char_indices().skip(1);
    while let Some((at, c)) = chars.next() {
        if c == quote {
            return Some(at + 1);
        }
        if c == '\\' && quote != '`' {
            chars.next();
        }
    }
    None
}
