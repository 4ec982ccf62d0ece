//! Parses and evaluates the expressions of Traefik's router rules and provider constraints.

use regex::RegexBuilder;

/// Longer or deeper expressions are not evaluated.
const MAX_BYTES: usize = 16 << 10;
const MAX_DEPTH: usize = 32;
const MAX_REGEX_BYTES: usize = 1 << 20;
/// The characters that may follow a backslash in double quotes.
const GO_ESCAPES: &str = r#"\"abfnrtvxuU0123"#;

/// An expression such as ``Host(`a`) && !PathPrefix(`/b`)``.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expression {
    /// A function, with its name as it is written.
    Call(String, Vec<String>),
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
    /// An expression whose value skep can't determine.
    Unknown,
}

impl Expression {
    /// Returns `None` if the text has a syntax error.
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_BYTES {
            return Some(Self::Unknown);
        }
        let mut parser = Parser { rest: text, is_too_deep: false };
        let expression = parser.any(0).filter(|_| parser.rest.trim().is_empty());
        expression.or(parser.is_too_deep.then_some(Self::Unknown))
    }

    /// Evaluates the expression. `call` gets each name in lowercase. Its result and that of the
    /// expression are `None` if the value is unknown.
    pub fn evaluate(&self, call: &impl Fn(&str, &[String]) -> Option<bool>) -> Option<bool> {
        let decide = |parts: &[Self], decisive: bool| {
            let values: Vec<_> = parts.iter().map(|part| part.evaluate(call)).collect();
            if values.contains(&Some(decisive)) {
                Some(decisive)
            } else {
                (!values.contains(&None)).then_some(!decisive)
            }
        };
        match self {
            Self::Call(name, arguments) => call(&name.to_ascii_lowercase(), arguments),
            Self::Not(inner) => inner.evaluate(call).map(|value| !value),
            Self::All(parts) => decide(parts, false),
            Self::Any(parts) => decide(parts, true),
            Self::Unknown => None,
        }
    }

    /// Returns the arguments of each call of one of `functions` that is not negated.
    pub fn calls(&self, functions: &[&str]) -> Vec<&[String]> {
        match self {
            Self::Call(name, arguments)
                if functions.iter().any(|f| f.eq_ignore_ascii_case(name)) =>
            {
                vec![arguments]
            }
            Self::All(parts) | Self::Any(parts) => {
                parts.iter().flat_map(|part| part.calls(functions)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the name and the arguments of every call.
    pub fn all_calls(&self) -> Vec<(&str, &[String])> {
        match self {
            Self::Call(name, arguments) => vec![(name, arguments)],
            Self::Not(inner) => inner.all_calls(),
            Self::All(parts) | Self::Any(parts) => parts.iter().flat_map(Self::all_calls).collect(),
            Self::Unknown => Vec::new(),
        }
    }
}

/// Returns whether `text` matches `pattern`, or `None` if the pattern is not supported.
pub(super) fn matches_regex(pattern: &str, text: &str) -> Option<bool> {
    Some(RegexBuilder::new(pattern).size_limit(MAX_REGEX_BYTES).build().ok()?.is_match(text))
}

struct Parser<'t> {
    rest: &'t str,
    is_too_deep: bool,
}

impl Parser<'_> {
    /// Consumes `token` if it comes next.
    fn accept(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        rest.inspect(|rest| self.rest = rest).is_some()
    }

    /// Consumes a binary operator. As in Go, it can end a line, but can't start one.
    fn accept_operator(&mut self, operator: &str) -> bool {
        self.rest.trim_start_matches([' ', '\t']).starts_with(operator) && self.accept(operator)
    }

    fn any(&mut self, depth: usize) -> Option<Expression> {
        let mut alternatives = Vec::new();
        while alternatives.is_empty() || self.accept_operator("||") {
            let mut conditions = vec![self.operand(depth)?];
            while self.accept_operator("&&") {
                conditions.push(self.operand(depth)?);
            }
            alternatives.push(Expression::All(conditions));
        }
        Some(Expression::Any(alternatives))
    }

    fn operand(&mut self, depth: usize) -> Option<Expression> {
        if depth > MAX_DEPTH {
            self.is_too_deep = true;
            return None;
        }
        if self.accept("!") {
            return Some(Expression::Not(self.operand(depth + 1)?.into()));
        }
        if self.accept("(") {
            return self.any(depth + 1).filter(|_| self.accept(")"));
        }
        let text = self.rest.trim_start();
        let name;
        (name, self.rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphabetic())?);
        if name.is_empty() || !self.accept("(") {
            return None;
        }
        let mut arguments = Vec::new();
        while !self.accept(")") {
            arguments.push(self.string()?);
            if !self.accept(",") && !self.rest.trim_start().starts_with(')') {
                return None;
            }
        }
        Some(Expression::Call(name.to_owned(), arguments))
    }

    /// Parses a string in backticks, or in double quotes with escapes.
    fn string(&mut self) -> Option<String> {
        if self.accept("`") {
            let value;
            (value, self.rest) = self.rest.split_once('`')?;
            return Some(value.to_owned());
        }
        self.accept("\"").then_some(())?;
        let mut value = String::new();
        let mut characters = self.rest.chars();
        loop {
            match characters.next()? {
                '"' => break,
                '\\' => value.push(characters.next().filter(|c| GO_ESCAPES.contains(*c))?),
                character => value.push(character),
            }
        }
        self.rest = characters.as_str();
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn and_binds_tighter_than_or_and_unknown_values_propagate() {
        let call = |_: &str, arguments: &[String]| arguments[0].parse().ok();
        for (text, expected) in [
            ("A(`true`) || A(`true`) && A(`false`)", Some(true)),
            ("(A(`true`) || A(`true`)) && A(\"false\")", Some(false)),
            ("!A(`false`) && A(`?`)", None),
            ("A(`false`) && A(`?`)", Some(false)),
        ] {
            assert_eq!(Expression::parse(text).unwrap().evaluate(&call), expected, "{text}");
        }
    }

    #[test]
    fn syntax_errors_are_rejected_but_oversized_expressions_are_unknown() {
        for text in ["Host('a')", "Host(a)", "Host(`a`", "Host:a", "A(`a`) & A(`b`)", ""] {
            assert_eq!(Expression::parse(text), None, "{text}");
        }
        assert_eq!(Expression::parse(&"(".repeat(1_000)), Some(Expression::Unknown));
    }
}
