//! Parses env files in the format of Docker Compose's `.env`.
//!
//! The values are often passwords, so errors contain line numbers but never text from the file.

use std::collections::BTreeMap;

use super::interpolation::{Token, tokens};

/// The reason why an env file is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    #[error("line {0} is not of the form NAME=VALUE")]
    Syntax(usize),
    #[error("line {0} has no closing quote")]
    UnclosedQuote(usize),
    #[error(
        "line {0} refers to an unset variable. For a literal $, put the value in single quotes."
    )]
    UnsetReference(usize),
    #[error("line {0} has an unsupported ${{...}} expression")]
    UnsupportedExpression(usize),
    #[error("line {0} expands to too much text")]
    TooLarge(usize),
}

/// Maximum total size of the variables. References can otherwise grow exponentially.
const MAX_TOTAL_SIZE: usize = 1 << 20;

/// One `NAME=VALUE` entry.
struct Assignment<'a> {
    line: usize,
    name: &'a str,
    /// The value without quotes. A literal `$` is written as `$$`.
    template: String,
}

/// Returns the names that `text` defines, up to the first invalid line.
pub(super) fn defined_names(text: &str) -> Vec<&str> {
    assignments(text).map_while(Result::ok).map(|assignment| assignment.name).collect()
}

/// Adds the variables of `text` to `variables`, except those that `inherited` already defines.
pub(super) fn load(
    text: &str,
    variables: &mut BTreeMap<String, String>,
    inherited: impl Fn(&str) -> Option<String>,
) -> Result<(), Error> {
    let mut budget = MAX_TOTAL_SIZE;
    for assignment in assignments(text) {
        let assignment = assignment?;
        if inherited(assignment.name).is_none() {
            let lookup = |name: &str| inherited(name).or_else(|| variables.get(name).cloned());
            let value = assignment.expand(lookup, budget)?;
            budget -= value.len();
            variables.insert(assignment.name.to_owned(), value);
        }
    }
    Ok(())
}

/// Expands the variables in a value of a Compose file. Returns `None` if that is not possible.
pub(super) fn expand(text: &str, lookup: impl Fn(&str) -> Option<String>) -> Option<String> {
    Assignment { line: 0, name: "", template: text.into() }.expand(lookup, MAX_TOTAL_SIZE).ok()
}

impl Assignment<'_> {
    fn expand(
        &self,
        lookup: impl Fn(&str) -> Option<String>,
        max_len: usize,
    ) -> Result<String, Error> {
        let mut expanded = String::new();
        for token in tokens(&self.template) {
            match token {
                Token::Text(text) => expanded += text,
                Token::Variable { name, modifier } => {
                    // With a colon, as in `${NAME:-default}`, an empty value counts as unset.
                    let value =
                        lookup(name).filter(|v| !v.is_empty() || !modifier.starts_with(':'));
                    let operation = modifier.strip_prefix(':').unwrap_or(modifier);
                    expanded += &match operation.strip_prefix('-') {
                        Some(default) if !default.contains('$') => {
                            value.unwrap_or_else(|| default.to_owned())
                        }
                        None if modifier.is_empty() || operation.starts_with('?') => {
                            value.ok_or(Error::UnsetReference(self.line))?
                        }
                        _ => return Err(Error::UnsupportedExpression(self.line)),
                    };
                }
            }
            if expanded.len() > max_len {
                return Err(Error::TooLarge(self.line));
            }
        }
        Ok(expanded)
    }
}

fn assignments(text: &str) -> impl Iterator<Item = Result<Assignment<'_>, Error>> {
    let mut lines = (1..).zip(text.lines());
    std::iter::from_fn(move || {
        loop {
            let (line, entry) = lines.next()?;
            let entry = entry.trim_start();
            let entry = entry.strip_prefix("export ").unwrap_or(entry).trim_start();
            // A bare name takes its value from the environment, which the Docker CLI inherits.
            if entry.is_empty() || entry.starts_with('#') || is_name(entry.trim_end()) {
                continue;
            }
            let Some((name, value)) = entry.split_once('=').filter(|(n, _)| is_name(n.trim_end()))
            else {
                return Some(Err(Error::Syntax(line)));
            };
            let template = parse_value(line, value, lines.by_ref().map(|(_, text)| text));
            return Some(template.map(|template| Assignment {
                line,
                name: name.trim_end(),
                template,
            }));
        }
    })
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

/// Parses the text after `=`. A quoted value may continue in `next_lines`.
fn parse_value<'a>(
    line: usize,
    value: &'a str,
    next_lines: impl Iterator<Item = &'a str>,
) -> Result<String, Error> {
    let mut first = value.trim_start().chars();
    let Some(quote @ ('"' | '\'')) = first.next() else {
        let end = [" #", "\t#"].iter().filter_map(|comment| value.find(comment)).min();
        return Ok(value[..end.unwrap_or(value.len())].trim().to_owned());
    };
    let mut template = String::new();
    for text in std::iter::once(first.as_str()).chain(next_lines) {
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            if c == quote {
                let rest = chars.as_str().trim_start();
                let is_complete = rest.is_empty() || rest.starts_with('#');
                return is_complete.then_some(template).ok_or(Error::Syntax(line));
            }
            let escaped = chars.clone().next().filter(|_| c == '\\');
            match escaped.and_then(|next| unescape(quote, next)) {
                Some(replacement) => {
                    template += replacement;
                    chars.next();
                }
                None if c == '$' && quote == '\'' => template += "$$",
                None => template.push(c),
            }
        }
        template.push('\n');
    }
    Err(Error::UnclosedQuote(line))
}

/// Returns the replacement for a backslash followed by `c`, or `None` if the backslash is literal.
fn unescape(quote: char, c: char) -> Option<&'static str> {
    Some(match (quote, c) {
        ('\'', '\'') => "'",
        ('"', '"') => "\"",
        ('"', '\\') => "\\",
        ('"', '$') => "$$",
        ('"', 'n') => "\n",
        ('"', 'r') => "\r",
        ('"', 't') => "\t",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loads `text` in an environment that sets only `SHELL_VAR`, and returns the value of `A`.
    fn value_of_a(text: &str) -> Result<Option<String>, Error> {
        let mut variables = BTreeMap::new();
        load(text, &mut variables, |name| (name == "SHELL_VAR").then(|| "shell".into()))?;
        Ok(variables.remove("A"))
    }

    #[test]
    fn values_follow_compose_syntax() {
        for (text, expected) in [
            ("# comment\n\n export A = x y # comment", "x y"),
            ("A=x#y=z", "x#y=z"),
            ("A= # comment", ""),
            ("BARE\nA=1\nA=2", "2"),
            (r"A='pa$word\n' # comment", r"pa$word\n"),
            (r#"A="a\"b\n\$c C:\dir""#, "a\"b\n$c C:\\dir"),
            ("A=\"one\ntwo\"", "one\ntwo"),
            ("B=b\nE=\nA=$B-${B}$$-${E:-d}${E-x}${U-u} 5$", "b-b$-du 5$"),
            ("SHELL_VAR=file\nA=$SHELL_VAR", "shell"),
        ] {
            assert_eq!(value_of_a(text), Ok(Some(expected.into())), "{text}");
        }
    }

    #[test]
    fn invalid_lines_are_reported_by_number() {
        for (text, error) in [
            ("B='x\ny'\nnot valid", Error::Syntax(3)),
            ("A='x'y", Error::Syntax(1)),
            ("A=\"x", Error::UnclosedQuote(1)),
            ("A=pa$word", Error::UnsetReference(1)),
            ("A=${B:+x}", Error::UnsupportedExpression(1)),
        ] {
            assert_eq!(value_of_a(text), Err(error), "{text}");
        }
        let doubling = format!("A=x\n{}", "A=$A$A\n".repeat(64));
        assert!(matches!(value_of_a(&doubling), Err(Error::TooLarge(_))));
    }
}
