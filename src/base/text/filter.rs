//! Filters for tables and logs: plain text, `/regex/`, or `~fuzzy`.
//! A leading `!` inverts the filter.

use regex::{Regex, RegexBuilder};

/// The minimum length at which plain text is also matched as an ID prefix.
pub const MIN_ID_PREFIX_LEN: usize = 4;

/// A parsed filter.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// The filter as the user typed it.
    pub text: String,
    kind: Pattern,
    invert: bool,
}

#[derive(Clone, Debug, Default)]
enum Pattern {
    #[default]
    All,
    Text(Needle),
    /// Matches text that contains these characters in order, with anything in between.
    Fuzzy(Needle),
    Regex(Box<Regex>),
    /// An invalid or incomplete regex, with its error message. Matches everything.
    Invalid(String),
}

impl Pattern {
    fn regex(pattern: &str, size_limit: usize) -> Self {
        let mut builder = RegexBuilder::new(pattern);
        match builder.case_insensitive(ignores_case(pattern)).size_limit(size_limit).build() {
            Ok(regex) => Self::Regex(Box::new(regex)),
            Err(error) => {
                let message = error.to_string();
                let last = message.lines().last().unwrap_or_default();
                Self::Invalid(last.trim_start_matches("error: ").to_owned())
            }
        }
    }
}

/// Returns true unless a regular expression has an uppercase letter. `\S` and the like don't count.
fn ignores_case(pattern: &str) -> bool {
    let mut is_escaped = false;
    !pattern.chars().any(|c| {
        let is_literal = !is_escaped;
        is_escaped = is_literal && c == '\\';
        is_literal && c.is_uppercase()
    })
}

/// Splits a regular expression at each `.`. Returns `None` if it uses any other operator.
fn regex_literals(pattern: &str) -> Option<Vec<String>> {
    let mut literals = vec![String::new()];
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            '.' => literals.push(String::new()),
            '\\' => {
                let is_literal = |c: &char| c.is_ascii_punctuation() && !matches!(c, '<' | '>');
                literals.last_mut()?.push(chars.next().filter(is_literal)?);
            }
            '^' | '$' | '|' | '?' | '*' | '+' | '(' | ')' | '[' | ']' | '{' | '}' => return None,
            c => literals.last_mut()?.push(c),
        }
    }
    Some(literals)
}

impl Filter {
    /// Creates a filter from a regular expression. See [`Self::error`] for an invalid one.
    pub fn regex(pattern: &str) -> Self {
        Self { text: pattern.to_owned(), kind: Pattern::regex(pattern, 10 << 20), invert: false }
    }

    /// Returns the literals that every passing text contains, and whether their case is ignored.
    /// Returns `None` unless the filter is plain text or an equally simple regular expression.
    pub fn required_literals(&self) -> Option<(Vec<String>, bool)> {
        match &self.kind {
            _ if self.invert => None,
            Pattern::Text(needle) => Some((vec![needle.text.clone()], !needle.is_case_sensitive)),
            Pattern::Regex(regex) => {
                Some((regex_literals(regex.as_str())?, ignores_case(regex.as_str())))
            }
            Pattern::All | Pattern::Fuzzy(_) | Pattern::Invalid(_) => None,
        }
    }

    /// Parses a filter. Matching is case-insensitive unless the filter contains
    /// an uppercase letter.
    pub fn new(text: &str) -> Self {
        let (invert, rest) = match text.strip_prefix('!') {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let kind = if rest.is_empty() {
            Pattern::All
        } else if let Some(pattern) = rest.strip_prefix('/') {
            Pattern::regex(pattern.strip_suffix('/').unwrap_or(pattern), 1 << 20)
        } else if let Some(fuzzy) = rest.strip_prefix('~') {
            Pattern::Fuzzy(Needle::new(fuzzy))
        } else {
            Pattern::Text(Needle::new(rest))
        };
        Self { text: text.to_owned(), kind, invert }
    }

    /// Returns true if the filter is empty or invalid, in which case it hides nothing.
    pub fn is_empty(&self) -> bool {
        matches!(self.kind, Pattern::All | Pattern::Invalid(_))
    }

    /// Returns the error message if the filter is an invalid regex.
    pub fn error(&self) -> Option<&str> {
        match &self.kind {
            Pattern::Invalid(message) => Some(message),
            _ => None,
        }
    }

    /// Returns true if a row with the given fields passes the filter.
    pub fn passes<T: AsRef<str>>(&self, mut texts: impl Iterator<Item = T>) -> bool {
        self.is_empty() || texts.any(|text| self.matches(text.as_ref())) != self.invert
    }

    /// Returns true if an object with the given ID and fields passes the filter.
    pub fn passes_object<T: AsRef<str>>(&self, id: &str, texts: impl FnOnce() -> Vec<T>) -> bool {
        self.passes_ids(&[id], texts)
    }

    /// Like [`Self::passes_object`], for an object that has several IDs.
    pub fn passes_ids<T: AsRef<str>>(&self, ids: &[&str], texts: impl FnOnce() -> Vec<T>) -> bool {
        if self.is_empty() {
            return true;
        }
        let is_match = ids.iter().any(|id| self.matches_id(id))
            || texts().iter().any(|text| self.matches(text.as_ref()));
        is_match != self.invert
    }

    /// Returns true if the pattern matches `text`, ignoring inversion.
    pub fn matches(&self, text: &str) -> bool {
        match &self.kind {
            Pattern::All | Pattern::Invalid(_) => true,
            Pattern::Text(needle) => needle.is_in(text),
            Pattern::Fuzzy(needle) => needle.is_subsequence_of(text),
            Pattern::Regex(regex) => regex.is_match(text),
        }
    }

    /// Returns true if the pattern matches `id`.
    ///
    /// IDs are random, so short text would match some of them by chance. Plain text therefore
    /// matches only as a prefix, as in the Docker CLI.
    pub fn matches_id(&self, id: &str) -> bool {
        match &self.kind {
            Pattern::Text(needle) => {
                needle.text.len() >= MIN_ID_PREFIX_LEN && id.starts_with(needle.text.as_str())
            }
            Pattern::Fuzzy(_) => false,
            Pattern::All | Pattern::Invalid(_) | Pattern::Regex(_) => self.matches(id),
        }
    }

    /// Returns true if the filter starts with `!`.
    pub fn is_inverted(&self) -> bool {
        self.invert
    }

    /// Returns true if this filter is guaranteed to match a subset of what `other` matches, because
    /// both are plain text and this one extends `other`.
    pub fn narrows(&self, other: &Self) -> bool {
        let (Some(new), Some(old)) = (self.plain_text(), other.plain_text()) else { return false };
        // Reaching the minimum ID prefix length can add matches.
        let same_id_matching = new.len() < MIN_ID_PREFIX_LEN || old.len() >= MIN_ID_PREFIX_LEN;
        // So can starting to look like an IP address.
        let same_fields =
            same_id_matching && self.address_prefix().is_some() == other.address_prefix().is_some();
        !self.invert && !other.invert && same_fields && new.starts_with(old)
    }

    /// Returns the filter text if it looks like the start of an IP address.
    pub fn address_prefix(&self) -> Option<&str> {
        self.plain_text().filter(|text| {
            let is_address_byte = |b: u8| b.is_ascii_hexdigit() || b == b'.' || b == b':';
            text.contains(['.', ':']) && text.bytes().all(is_address_byte)
        })
    }

    /// Returns the search text if this is a plain text filter.
    pub fn plain_text(&self) -> Option<&str> {
        match &self.kind {
            Pattern::Text(needle) => Some(&needle.text),
            _ => None,
        }
    }

    /// Returns the byte ranges of the matches in `text`. Fuzzy and inverted filters have none.
    pub fn match_ranges(&self, text: &str) -> Vec<std::ops::Range<usize>> {
        if self.invert {
            return Vec::new();
        }
        match &self.kind {
            Pattern::All | Pattern::Invalid(_) | Pattern::Fuzzy(_) => Vec::new(),
            Pattern::Regex(regex) => {
                regex.find_iter(text).map(|m| m.range()).filter(|r| !r.is_empty()).collect()
            }
            Pattern::Text(needle) => {
                // Only fold case for ASCII text, where lowercasing preserves byte offsets.
                let case_sensitive = needle.is_case_sensitive || !text.is_ascii();
                let find_all = |text: &str| {
                    text.match_indices(needle.text.as_str())
                        .map(|(at, m)| at..at + m.len())
                        .collect()
                };
                if case_sensitive { find_all(text) } else { find_all(&text.to_ascii_lowercase()) }
            }
        }
    }
}

/// A search string with precomputed properties, for matching against many strings.
#[derive(Clone, Debug)]
pub struct Needle {
    text: String,
    /// Whether the text contains an uppercase letter, which makes matching case-sensitive.
    is_case_sensitive: bool,
    is_ascii: bool,
}

impl Needle {
    pub fn new(text: &str) -> Self {
        let is_case_sensitive = text.chars().any(char::is_uppercase);
        Self { text: text.to_owned(), is_case_sensitive, is_ascii: text.is_ascii() }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns true if `text` contains the needle.
    pub fn is_in(&self, text: &str) -> bool {
        if self.is_case_sensitive {
            return text.contains(self.text.as_str());
        }
        let (Some(first), true) = (self.text.bytes().next(), self.is_ascii && text.is_ascii())
        else {
            return text.to_lowercase().contains(&self.text);
        };
        // Compare only at the positions where the first byte matches.
        let text = text.as_bytes();
        let needle = self.text.as_bytes();
        text.len() >= needle.len()
            && memchr::memchr2_iter(first, first.to_ascii_uppercase(), text).any(|at| {
                let part = text.get(at..at + needle.len());
                part.is_some_and(|part| part.eq_ignore_ascii_case(needle))
            })
    }

    /// Returns true if the needle is a subsequence of `text`.
    fn is_subsequence_of(&self, text: &str) -> bool {
        let case_sensitive = self.is_case_sensitive;
        let mut text =
            text.chars().map(|c| if case_sensitive { c } else { c.to_ascii_lowercase() });
        self.text.chars().all(|w| text.any(|c| c == w))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_matches_id_by_prefix() {
        let hits = |filter: &str| Filter::new(filter).matches_id("webz6k1m0a9x");
        assert!(hits("webz") && hits("webz6k1m0a9x") && hits("/6k1m/") && hits(""));
        assert!(
            !hits("web") && !hits("6k1m") && !hits("~wz6k"),
            "chance matches should be ignored"
        );
    }

    #[test]
    fn extending_plain_text_narrows_the_filter() {
        let narrows = |new: &str, old: &str| Filter::new(new).narrows(&Filter::new(old));
        assert!(narrows("api", "ap") && narrows("api", "api") && narrows("webz6", "webz"));
        assert!(!narrows("ap", "api") && !narrows("!api", "!ap") && !narrows("/api", "/ap"));
        assert!(!narrows("webz", "web"), "the longer text may match an ID prefix");
        assert!(!narrows("api", "") && !narrows("~api", "~ap"));
    }

    #[test]
    fn supports_plain_inverted_regex_and_fuzzy_patterns() {
        let passes = |filter: &str, text: &str| Filter::new(filter).passes([text].into_iter());
        assert!(passes("api", "shop_API") && !passes("API", "shop_api") && passes("", "x"));
        assert!(!passes("!api", "shop_api") && passes("!api", "shop_web"));
        assert!(passes("/^shop.*[0-9]$/", "shop_api.2") && !passes("/^api", "shop_api"));
        assert!(passes("/[/", "anything"), "an incomplete regex should hide nothing");
        assert!(Filter::new("/[/").error().is_some());
        assert!(passes("é", "CAFÉ"));
        assert!(passes(r"/error\S* on/", "ERROR: on") && !passes(r"/\\S/", r"\s"));
        assert!(passes("~spi", "shop_API") && !passes("~ips", "shop_api"));
        assert_eq!(Filter::new("api").match_ranges("an API, api"), [3..6, 8..11]);
        assert_eq!(Filter::new("/a.i").match_ranges("api a-i"), [0..3, 4..7]);
    }
}
