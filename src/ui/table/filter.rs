//! Table filters: plain text, `/regex/`, or `~fuzzy`. A leading `!` inverts the filter.

use regex::{Regex, RegexBuilder};

/// The minimum length at which plain text is also matched as an ID prefix.
pub const LEAST_OF_ID: usize = 4;

/// A parsed table filter.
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
    Wrong(String),
}

impl Filter {
    /// Parses a filter. Matching is case-insensitive unless the filter contains an uppercase
    /// letter.
    pub fn new(text: &str) -> Self {
        let (invert, rest) = match text.strip_prefix('!') {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let kind = if rest.is_empty() {
            Pattern::All
        } else if let Some(pattern) = rest.strip_prefix('/') {
            let pattern = pattern.strip_suffix('/').unwrap_or(pattern);
            let smart = !pattern.chars().any(char::is_uppercase);
            match RegexBuilder::new(pattern).case_insensitive(smart).size_limit(1 << 20).build() {
                Ok(regex) => Pattern::Regex(Box::new(regex)),
                Err(error) => {
                    let why = error.to_string();
                    let last = why.lines().last().unwrap_or_default();
                    Pattern::Wrong(last.trim_start_matches("error: ").to_owned())
                }
            }
        } else if let Some(fuzzy) = rest.strip_prefix('~') {
            Pattern::Fuzzy(Needle::new(fuzzy))
        } else {
            Pattern::Text(Needle::new(rest))
        };
        Self { text: text.to_owned(), kind, invert }
    }

    /// Returns true if the filter is empty or invalid, in which case it hides nothing.
    pub fn is_empty(&self) -> bool {
        matches!(self.kind, Pattern::All | Pattern::Wrong(_))
    }

    /// Returns the error message if the filter is an invalid regex.
    pub fn error(&self) -> Option<&str> {
        match &self.kind {
            Pattern::Wrong(why) => Some(why),
            _ => None,
        }
    }

    /// Returns true if a row with the given fields passes the filter.
    pub fn passes<T: AsRef<str>>(&self, mut texts: impl Iterator<Item = T>) -> bool {
        self.is_empty() || texts.any(|text| self.hits(text.as_ref())) != self.invert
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
        let hits = ids.iter().any(|id| self.hits_id(id))
            || texts().iter().any(|text| self.hits(text.as_ref()));
        hits != self.invert
    }

    /// Returns true if the pattern matches `text`, ignoring inversion.
    pub fn hits(&self, text: &str) -> bool {
        match &self.kind {
            Pattern::All | Pattern::Wrong(_) => true,
            Pattern::Text(wanted) => wanted.is_in(text),
            Pattern::Fuzzy(wanted) => wanted.is_spread_over(text),
            Pattern::Regex(regex) => regex.is_match(text),
        }
    }

    /// Returns true if the pattern matches `id`.
    ///
    /// IDs are random, so short text would match some of them by chance. Plain text therefore
    /// matches only as a prefix, as in the Docker CLI.
    pub fn hits_id(&self, id: &str) -> bool {
        match &self.kind {
            Pattern::Text(wanted) => {
                wanted.text.len() >= LEAST_OF_ID && id.starts_with(wanted.text.as_str())
            }
            Pattern::Fuzzy(_) => false,
            Pattern::All | Pattern::Wrong(_) | Pattern::Regex(_) => self.hits(id),
        }
    }

    /// Returns true if the filter starts with `!`.
    pub fn is_inverted(&self) -> bool {
        self.invert
    }

    /// Returns true if this filter is guaranteed to match a subset of what `other` matches, because
    /// both are plain text and this one extends `other`.
    pub fn narrows(&self, other: &Self) -> bool {
        let (Some(new), Some(old)) = (self.plain(), other.plain()) else { return false };
        // Reaching the minimum ID prefix length can add matches.
        let ids_alike = new.len() < LEAST_OF_ID || old.len() >= LEAST_OF_ID;
        // So can starting to look like an IP address.
        let alike = ids_alike && self.address().is_some() == other.address().is_some();
        !self.invert && !other.invert && alike && new.starts_with(old)
    }

    /// Returns the filter text if it looks like the start of an IP address.
    pub fn address(&self) -> Option<&str> {
        self.plain().filter(|text| {
            let is_of_one = |b: u8| b.is_ascii_hexdigit() || b == b'.' || b == b':';
            text.contains(['.', ':']) && text.bytes().all(is_of_one)
        })
    }

    /// Returns the search text if this is a plain text filter.
    pub fn plain(&self) -> Option<&str> {
        match &self.kind {
            Pattern::Text(wanted) => Some(&wanted.text),
            _ => None,
        }
    }

    /// Returns the byte ranges of the matches in `text`. Fuzzy and inverted filters have none.
    pub fn ranges(&self, text: &str) -> Vec<std::ops::Range<usize>> {
        if self.invert {
            return Vec::new();
        }
        match &self.kind {
            Pattern::All | Pattern::Wrong(_) | Pattern::Fuzzy(_) => Vec::new(),
            Pattern::Regex(regex) => {
                regex.find_iter(text).map(|m| m.range()).filter(|r| !r.is_empty()).collect()
            }
            Pattern::Text(wanted) => {
                // Only fold case for ASCII text, where lowercasing preserves byte offsets.
                let exact = wanted.is_exact || !text.is_ascii();
                let found = |text: &str| {
                    text.match_indices(wanted.text.as_str())
                        .map(|(at, m)| at..at + m.len())
                        .collect()
                };
                if exact { found(text) } else { found(&text.to_ascii_lowercase()) }
            }
        }
    }
}

/// A search string with precomputed properties, for matching against many strings.
#[derive(Clone, Debug)]
pub struct Needle {
    text: String,
    /// Whether the text contains an uppercase letter, which makes matching case-sensitive.
    is_exact: bool,
    is_ascii: bool,
}

impl Needle {
    pub fn new(text: &str) -> Self {
        let is_exact = text.chars().any(char::is_uppercase);
        Self { text: text.to_owned(), is_exact, is_ascii: text.is_ascii() }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns true if `text` contains the needle.
    pub fn is_in(&self, text: &str) -> bool {
        if self.is_exact {
            return text.contains(self.text.as_str());
        }
        let (Some(first), true) = (self.text.bytes().next(), self.is_ascii && text.is_ascii())
        else {
            return text.to_lowercase().contains(&self.text);
        };
        // Compare only at the positions where the first byte matches.
        let (text, wanted) = (text.as_bytes(), self.text.as_bytes());
        text.len() >= wanted.len()
            && memchr::memchr2_iter(first, first.to_ascii_uppercase(), text).any(|at| {
                let part = text.get(at..at + wanted.len());
                part.is_some_and(|part| part.eq_ignore_ascii_case(wanted))
            })
    }

    /// Returns true if the needle is a subsequence of `text`.
    fn is_spread_over(&self, text: &str) -> bool {
        let exact = self.is_exact;
        let mut text = text.chars().map(|c| if exact { c } else { c.to_ascii_lowercase() });
        self.text.chars().all(|w| text.any(|c| c == w))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_matches_id_by_prefix() {
        let hits = |filter: &str| Filter::new(filter).hits_id("webz6k1m0a9x");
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
        assert!(passes("~spi", "shop_API") && !passes("~ips", "shop_api"));
        assert_eq!(Filter::new("api").ranges("an API, api"), [3..6, 8..11]);
        assert_eq!(Filter::new("/a.i").ranges("api a-i"), [0..3, 4..7]);
    }
}
