//! Finds the rules that Traefik rejects, or that can never match.

use std::{fmt, net::IpAddr, ops::RangeInclusive};

use super::{
    Protocol,
    expression::{Expression, matches_regex},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    V2,
    V3,
}

/// What is wrong with a rule. The strings are the names of matchers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuleError {
    Syntax,
    UnknownMatcher {
        name: String,
        similar: &'static str,
    },
    EmptyArgument(&'static str),
    ArgumentCount(&'static str),
    RelativePath(&'static str),
    InvalidArgument(&'static str),
    /// skep can't compile a regular expression, but Go's dialect differs slightly.
    DoubtfulPattern(&'static str),
    HostWithoutTls,
    /// A host pattern such as `{name:[a-z]+}`.
    /// With `is_required`, no other part of the rule can match.
    Version2Pattern {
        is_required: bool,
    },
}

/// The name of a matcher, and the number of arguments that it takes.
type Matcher = (&'static str, RangeInclusive<usize>);
const ONE: RangeInclusive<usize> = 1..=1;
const MANY: RangeInclusive<usize> = 1..=usize::MAX;

#[rustfmt::skip]
fn matchers(protocol: Protocol, syntax: Syntax) -> &'static [Matcher] {
    const HTTP_V3: &[Matcher] = &[
        ("Host", ONE), ("HostRegexp", ONE), ("Path", ONE), ("PathPrefix", ONE), ("PathRegexp", ONE),
        ("Header", 2..=2), ("HeaderRegexp", 2..=2), ("Query", 1..=2), ("QueryRegexp", 1..=2),
        ("Method", ONE), ("ClientIP", ONE),
    ];
    const HTTP_V2: &[Matcher] = &[
        ("Host", MANY), ("HostHeader", MANY), ("HostRegexp", MANY), ("Path", MANY), ("PathPrefix", MANY),
        ("Headers", MANY), ("HeadersRegexp", MANY), ("Query", MANY), ("Method", MANY), ("ClientIP", MANY),
    ];
    match (protocol, syntax) {
        (Protocol::Http, Syntax::V3) => HTTP_V3,
        (Protocol::Http, Syntax::V2) => HTTP_V2,
        (_, Syntax::V3) => &[("HostSNI", ONE), ("HostSNIRegexp", ONE), ("ClientIP", ONE), ("ALPN", ONE)],
        (_, Syntax::V2) => &[("HostSNI", MANY), ("HostSNIRegexp", MANY), ("ClientIP", MANY), ("ALPN", MANY)],
    }
}

/// Checks the rule of an HTTP or TCP router.
pub(super) fn check(
    rule: &str,
    protocol: Protocol,
    has_tls: bool,
    syntax: Syntax,
) -> Result<(), RuleError> {
    let expression = Expression::parse(rule).ok_or(RuleError::Syntax)?;
    let mut has_version_2_pattern = false;
    for (name, arguments) in expression.all_calls() {
        let (matcher, count) = find_matcher(name, matchers(protocol, syntax))?;
        if arguments.is_empty() || arguments.iter().any(String::is_empty) {
            return Err(RuleError::EmptyArgument(matcher));
        }
        if !count.contains(&arguments.len()) {
            return Err(RuleError::ArgumentCount(matcher));
        }
        arguments.iter().try_for_each(|argument| check_argument(matcher, argument, syntax))?;
        has_version_2_pattern |= is_version_2_pattern(name, arguments);
    }
    let first_host = expression.calls(&["hostsni"]).into_iter().flatten().next();
    if !has_tls && first_host.is_some_and(|host| host != "*") {
        return Err(RuleError::HostWithoutTls);
    }
    if syntax == Syntax::V3 && has_version_2_pattern {
        let result = expression
            .evaluate(&|name, arguments| is_version_2_pattern(name, arguments).then_some(false));
        return Err(RuleError::Version2Pattern { is_required: result == Some(false) });
    }
    Ok(())
}

/// Finds a matcher by one of its four spellings: `PathPrefix`, `Pathprefix`,
/// `pathprefix` or `PATHPREFIX`.
fn find_matcher(name: &str, matchers: &'static [Matcher]) -> Result<&'static Matcher, RuleError> {
    let has_plain_case =
        !name.contains(char::is_lowercase) || !name.chars().skip(1).any(char::is_uppercase);
    let found = matchers
        .iter()
        .find(|(known, _)| name == *known || has_plain_case && name.eq_ignore_ascii_case(known));
    found.ok_or_else(|| {
        let names = matchers.iter().map(|(known, _)| *known);
        let word = if name.eq_ignore_ascii_case("HostHeader") { "Host" } else { name };
        let similar =
            names.min_by_key(|known| strsim::osa_distance(known, word)).unwrap_or_default();
        RuleError::UnknownMatcher { name: name.to_owned(), similar }
    })
}

fn check_argument(matcher: &'static str, argument: &str, syntax: Syntax) -> Result<(), RuleError> {
    let is_pattern = syntax == Syntax::V3 && matcher.ends_with("Regexp");
    match matcher {
        "Path" | "PathPrefix" if !argument.starts_with('/') => {
            Err(RuleError::RelativePath(matcher))
        }
        "ClientIP" if !is_address_range(argument) => Err(RuleError::InvalidArgument(matcher)),
        _ if matcher.starts_with("Host") && !argument.is_ascii() => {
            Err(RuleError::InvalidArgument(matcher))
        }
        // Go has neither wildcards nor lookahead.
        _ if is_pattern && (argument.starts_with('*') || argument.contains("(?!")) => {
            Err(RuleError::InvalidArgument(matcher))
        }
        // Unlike Rust, Go takes a brace that starts no repetition literally.
        _ if is_pattern && !argument.contains('{') && matches_regex(argument, "").is_none() => {
            Err(RuleError::DoubtfulPattern(matcher))
        }
        _ => Ok(()),
    }
}

/// Returns true for a host pattern with a variable.
/// Traefik 3 looks for its braces in the host name.
fn is_version_2_pattern(matcher: &str, arguments: &[String]) -> bool {
    let has_variable = |pattern: &String| {
        pattern.split_once('{').is_some_and(|(before, after)| {
            after.starts_with(char::is_alphabetic) && !before.ends_with("\\p")
        })
    };
    ["HostRegexp", "HostSNIRegexp"].iter().any(|name| name.eq_ignore_ascii_case(matcher))
        && arguments.iter().any(has_variable)
}

pub(super) fn is_address_range(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok() || text.parse::<ipnet::IpNet>().is_ok()
}

impl RuleError {
    /// Returns true if the router certainly gets no request.
    pub(super) fn is_fatal(&self) -> bool {
        !matches!(self, Self::DoubtfulPattern(_) | Self::Version2Pattern { is_required: false })
    }

    pub fn fix(&self) -> String {
        match self {
            Self::Syntax => "Write it like Host(`a.example`) || Host(`b.example`).".into(),
            Self::UnknownMatcher { similar, .. } => format!("The closest one is {similar}."),
            Self::EmptyArgument(_) => "A variable may have been unset during the deploy.".into(),
            Self::ArgumentCount(name @ ("Header" | "HeaderRegexp" | "Query" | "QueryRegexp")) => {
                format!("Write it like {name}(`name`, `value`).")
            }
            Self::ArgumentCount(name) => {
                format!("Write one {name}() for each value, with || between them.")
            }
            Self::RelativePath(_) => "Start the path with a slash.".into(),
            Self::InvalidArgument("ClientIP") => {
                "Use an address or a range such as 10.0.0.0/8.".into()
            }
            Self::InvalidArgument("Host" | "HostHeader" | "HostSNI") => {
                "Write the name in Punycode.".into()
            }
            Self::InvalidArgument(_) | Self::DoubtfulPattern(_) => {
                "Use a regular expression in Go's syntax.".into()
            }
            Self::HostWithoutTls => "Give the router tls=true, or use HostSNI(`*`) on an entry \
                point of its own, which admits every client."
                .into(),
            Self::Version2Pattern { .. } => {
                r"Use a regular expression such as ^.+\.example$.".into()
            }
        }
    }
}

/// Formats the text that follows "the rule of router NAME".
impl fmt::Display for RuleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax => f.write_str("is invalid"),
            Self::UnknownMatcher { name, .. } => write!(f, "has the unknown matcher {name}"),
            Self::EmptyArgument(name) => write!(f, "has an empty {name}()"),
            Self::ArgumentCount(name) => write!(f, "has the wrong number of values in {name}()"),
            Self::RelativePath(name) => write!(f, "has a {name}() without a leading slash"),
            Self::InvalidArgument(name) | Self::DoubtfulPattern(name) => {
                write!(f, "has an invalid value in {name}()")
            }
            Self::HostWithoutTls => {
                f.write_str("has a host name, which a TCP router can match only with TLS")
            }
            Self::Version2Pattern { .. } => {
                f.write_str("has a host pattern of Traefik 2, which never matches")
            }
        }
    }
}
