//! The one filter for text that is stored or passed on.

use std::{
    borrow::Cow,
    collections::BTreeSet,
    fmt,
    ops::{Deref, Range},
    sync::{Arc, OnceLock},
};

use aho_corasick::AhoCorasick;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::variable_values::hide_described_values;
use crate::{
    SECRET_PLACEHOLDER, SpecSettings,
    logs::mask_words,
    looks_secret,
    secret_detection::{is_private_setting, url_password},
};

/// Shorter values also occur in ordinary text.
const MIN_VALUE_BYTES: usize = 6;
/// The same limit for a value that is known to be a credential.
const MIN_CREDENTIAL_BYTES: usize = 4;
/// The length from which a run of letters is no ordinary word.
const MIN_PASSPHRASE_BYTES: usize = 13;
/// How much of the text before an ellipsis is compared with the start of each value.
const MAX_SHORTENED_BYTES: usize = 200;
const RESERVED_IN_URLS: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Text that may be stored or passed on. Only [`HiddenValues::hide`] creates it from a variable text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicText(String);

impl PublicText {
    /// Returns the text after an edit that adds nothing from the cluster, such as shortening it.
    #[must_use]
    pub fn map(&self, edit: impl FnOnce(&str) -> String) -> Self {
        Self(edit(&self.0))
    }
}

impl From<&'static str> for PublicText {
    fn from(literal: &'static str) -> Self {
        Self(literal.to_owned())
    }
}

impl From<PublicText> for String {
    fn from(text: PublicText) -> Self {
        text.0
    }
}

impl<T: AsRef<str> + ?Sized> PartialEq<T> for PublicText {
    fn eq(&self, other: &T) -> bool {
        self.0 == other.as_ref()
    }
}

impl Deref for PublicText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PublicText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self)
    }
}

/// Where hidden values come from.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ValueSources {
    /// The JSON of service specs and task specs.
    pub specs: BTreeSet<Arc<str>>,
    /// The names and values of further variables, such as those that a deploy has substituted.
    pub variables: BTreeSet<(String, String)>,
    /// The names of objects, which are never hidden.
    pub names: BTreeSet<Arc<str>>,
}

/// The values of variables, arguments and driver options that are not known to be harmless. The
/// specs are parsed on first use, and clones share the result.
#[derive(Clone, Default)]
pub struct HiddenValues(Arc<(ValueSources, OnceLock<Dictionary>)>);

impl HiddenValues {
    pub fn new(sources: ValueSources) -> Self {
        Self(Arc::new((sources, OnceLock::new())))
    }

    /// Returns the values of the service specs among `documents`.
    pub fn of_specs<'v>(documents: impl IntoIterator<Item = &'v Value>) -> Self {
        let specs = documents.into_iter().filter(|spec| spec.get("TaskTemplate").is_some());
        let specs = specs.map(|spec| spec.to_string().into()).collect();
        Self::new(ValueSources { specs, ..ValueSources::default() })
    }

    /// Adds the values of `other`.
    pub fn extend(&mut self, other: &Self) {
        let (own, added) = (&self.0.0, &other.0.0);
        let is_known = added.specs.is_subset(&own.specs)
            && added.variables.is_subset(&own.variables)
            && added.names.is_subset(&own.names);
        if !is_known {
            *self = Self::new(ValueSources {
                specs: &own.specs | &added.specs,
                variables: &own.variables | &added.variables,
                names: &own.names | &added.names,
            });
        }
    }

    /// Removes the values from `text`, wherever it describes their change or repeats them.
    pub fn hide(&self, text: &str) -> PublicText {
        let (sources, dictionary) = &*self.0;
        let dictionary = dictionary.get_or_init(|| Dictionary::new(sources));
        PublicText(dictionary.hide(&hide_described_values(text)).into_owned())
    }

    /// Applies [`Self::hide`] to every string in a document.
    pub fn hide_in_json(&self, value: &mut Value) {
        match value {
            Value::Object(map) => map.values_mut().for_each(|item| self.hide_in_json(item)),
            Value::Array(items) => items.iter_mut().for_each(|item| self.hide_in_json(item)),
            Value::String(text) => *text = self.hide(text).into(),
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
}

impl PartialEq for HiddenValues {
    fn eq(&self, other: &Self) -> bool {
        self.0.0 == other.0.0
    }
}

impl Eq for HiddenValues {}

impl fmt::Debug for HiddenValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HiddenValues").finish_non_exhaustive()
    }
}

/// The texts to search for.
struct Dictionary {
    /// Sorted, and in the order of the searcher's patterns.
    values: Vec<String>,
    /// `None` if the values exceed the searcher's limits.
    searcher: Option<AhoCorasick>,
}

impl Dictionary {
    fn new(sources: &ValueSources) -> Self {
        let mut values = BTreeSet::new();
        let mut names = BTreeSet::from_iter(sources.names.iter().map(ToString::to_string));
        let mut add = |found: SpecSettings<'_>| {
            values.extend(found.settings.iter().flat_map(|(name, value)| spellings(name, value)));
            names.extend(found.names.into_iter().map(str::to_owned));
        };
        for spec in &sources.specs {
            let spec = serde_json::from_str(spec).unwrap_or_default();
            let mut found = SpecSettings::default();
            found.add(&spec);
            add(found);
        }
        let mut found = SpecSettings::default();
        sources.variables.iter().for_each(|(name, value)| found.add_setting(name, value));
        add(found);

        if let Ok(searcher) = AhoCorasick::new(&values) {
            for name in names.iter().map(String::as_str).chain([SECRET_PLACEHOLDER]) {
                for found in searcher.find_overlapping_iter(name) {
                    values.remove(&name[found.range()]);
                }
            }
        }
        Self { searcher: AhoCorasick::new(&values).ok(), values: Vec::from_iter(values) }
    }

    fn hide<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let Some(searcher) = &self.searcher else { return SECRET_PLACEHOLDER.into() };
        let matches = searcher.find_overlapping_iter(text).map(|found| found.range());
        let mut ranges = Vec::from_iter(matches.filter(|range| is_value_at(text, range)));
        ranges.extend(text.match_indices('…').filter_map(|(end, _)| self.cut_value(&text[..end])));
        if ranges.is_empty() {
            return text.into();
        }

        ranges.sort_unstable_by_key(|range| range.start);
        let mut shown = String::new();
        let mut end = 0;
        for range in ranges {
            if range.start >= end {
                shown += &text[end..range.start];
                shown += SECRET_PLACEHOLDER;
            }
            end = end.max(range.end);
        }
        (shown + &text[end..]).into()
    }

    /// Returns the range of a value at the end of `text` that was shortened before it got here.
    fn cut_value(&self, text: &str) -> Option<Range<usize>> {
        let starts_value = |start: &usize| {
            let Some(prefix) = text.get(*start..) else { return false };
            let next = self.values.partition_point(|value| value.as_str() < prefix);
            self.values.get(next).is_some_and(|value| value.starts_with(prefix))
        };
        let last_start = text.len().checked_sub(MIN_VALUE_BYTES)?;
        let start =
            (text.len().saturating_sub(MAX_SHORTENED_BYTES)..=last_start).find(starts_value)?;
        Some(start..text.len())
    }
}

/// Returns the forms in which other text can repeat the value of a setting.
fn spellings(name: &str, value: &str) -> Vec<String> {
    if !is_private_setting(name, value) {
        return Vec::new();
    }
    let min_bytes = if looks_secret(name, value) { MIN_CREDENTIAL_BYTES } else { MIN_VALUE_BYTES };

    // A log has one line of a value at a time.
    let mut parts = Vec::from_iter(value.lines().map(str::trim));
    if let Some(password) = url_password(value) {
        parts.push(password);
        // A parser that rejects a URL often quotes its password up to a special character.
        parts.extend(password.split(['#', '/', '?', '@', ':']));
    }
    // A list of options or a connection string can have a password in it.
    let entries = value.split([' ', ',', ';', '&', '\n']).filter_map(|entry| entry.split_once('='));
    parts.extend(entries.filter(|(name, value)| looks_secret(name, value)).map(|(_, value)| value));
    parts.retain(|part| part.len() >= min_bytes);

    let escape = |part: &str| part.replace('\\', r"\\").replace('"', r#"\""#);
    let quote = |part: &str| part.replace('\'', r"'\''");
    let mut forms = spellings_in_json(name, &serde_json::from_str(value).unwrap_or_default());
    for part in parts {
        let in_url = utf8_percent_encode(part, RESERVED_IN_URLS).to_string();
        forms.extend([part.to_owned(), escape(part), quote(part), in_url]);

        // The pattern of an error keeps the words of a value that have no digit.
        let in_pattern = mask_words(part);
        if in_pattern.matches(char::is_alphabetic).count() >= min_bytes {
            forms.push(in_pattern);
        }
    }
    forms
}

/// Returns the spellings of the strings in a setting whose value is a JSON `document`.
fn spellings_in_json(name: &str, document: &Value) -> Vec<String> {
    match document {
        Value::Object(fields) => {
            fields.iter().flat_map(|(key, value)| spellings_in_json(key, value)).collect()
        }
        Value::Array(items) => {
            items.iter().flat_map(|item| spellings_in_json(name, item)).collect()
        }
        Value::String(text) => spellings(name, text),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

/// Returns true if the match at `range` is the value, and not an ordinary use of the same word.
fn is_value_at(text: &str, range: &Range<usize>) -> bool {
    let value = &text[range.clone()];
    let before = &text[..range.start];
    let after = &text[range.end..];
    let is_whole =
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric);
    if value.bytes().all(|byte| byte.is_ascii_digit()) && value.len() >= MIN_VALUE_BYTES {
        return is_whole;
    }
    if !is_ordinary_word(value) {
        return true;
    }

    // `app/quince` is a login, but `/var/lib/docker` is a path.
    let token = before.rsplit(char::is_whitespace).next().unwrap_or_default();
    let is_login = token.ends_with('/') && token.matches('/').count() == 1 && token.len() > 1;
    let is_assigned = before.ends_with(['=', ':', '"', '\'']) && !before.ends_with("==");
    let is_longer_name = after.starts_with(['/', '_', '-']) || after.starts_with("://");
    is_whole && (is_login || is_assigned) && !is_longer_name
}

/// Returns true for a value such as `worker` or `Running`, which skep's own text can have too.
fn is_ordinary_word(value: &str) -> bool {
    let is_letters = value.bytes().all(|byte| byte.is_ascii_alphabetic());
    let has_one_case = !value.contains(char::is_lowercase)
        || !value.bytes().skip(1).any(|byte| byte.is_ascii_uppercase());
    value.len() < MIN_VALUE_BYTES
        || is_letters && has_one_case && value.len() < MIN_PASSPHRASE_BYTES
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn hidden(container: Value) -> HiddenValues {
        HiddenValues::of_specs([&json!({ "TaskTemplate": { "ContainerSpec": container } })])
    }

    #[test]
    fn value_is_hidden_wherever_text_repeats_it() {
        let hidden = hidden(json!({
            "Env": ["A=winter-harbor", "B=quince", "C=mysql://app:Fig#7damson@db", "D=say \"it\" 2"],
            "Args": ["sh", "-c", "login --kennwort autumn-orchard"],
            "Mounts": [{ "Options": { "o": "username=ops,password=plum" } }],
        }));
        for (text, shown) in [
            ("rejected winter-harbor.", "rejected <hidden>."),
            ("rejected winter-har…", "rejected <hidden>…"),
            ("rejected app/quince", "rejected app/<hidden>"),
            ("bad port 7damson", "bad port <hidden>"),
            (r#"{"msg":"say \"it\" 2"}"#, r#"{"msg":"<hidden>"}"#),
            ("+ login autumn-orchard", "+ login <hidden>"),
            (
                "data: username=ops,password=plum: denied",
                "data: username=ops,password=<hidden>: denied",
            ),
        ] {
            assert_eq!(&*hidden.hide(text), shown);
        }
    }

    #[test]
    fn value_is_hidden_in_a_url_in_a_pattern_and_outside_its_json() {
        let hidden = hidden(json!({
            "Env": ["A=tarn@lake/side", "B=purple tiger 9 lamps", r#"C={"db":{"kennwort":"inner-valley"}}"#],
        }));
        for value in ["tarn%40lake%2Fside", "purple tiger … lamps", "inner-valley"] {
            assert_eq!(&*hidden.hide(&format!("rejected {value}.")), "rejected <hidden>.");
        }
    }

    #[test]
    fn names_addresses_and_ordinary_words_stay_readable() {
        let hidden = hidden(json!({
            "Image": "postgres:16-alpine",
            "Env": ["PASSWORD=postgres", "FLAVOR=16-alpine", "ROLE=worker", "PROVIDER=docker",
                "UPSTREAM=api:8080", "DATA=/var/lib/data", "DB_USER=shop_app", "WAIT=10000"],
            "Args": ["no-such-program", "sh", "-c", "set -e; cannot-connect to db"],
            "Healthcheck": { "Test": ["CMD-SHELL", "exit 5"] },
        }));
        for text in [
            "image 'postgres:16-alpine' is missing on a worker with node.role==worker",
            "/var/lib/docker and /var/lib/data are full after 10000 writes",
            "api:8080 rejects \"shop_app\"",
            "exec: \"no-such-program\": not found, cannot-connect, exit 5",
        ] {
            assert_eq!(&*hidden.hide(text), text);
        }
    }
}
