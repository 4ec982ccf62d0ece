//! Removes the values of variables from the description of a change, for the wall
//! and for notifications.
//!
//! A description is stored as text and quoted in other sentences, so the values are removed from
//! the text. [`quote_value`] writes them in a form whose end can be found again.

use std::{borrow::Cow, sync::LazyLock};

use regex::Regex;

use crate::SECRET_PLACEHOLDER;

/// The word that precedes a variable's name in a description.
pub(super) const VARIABLE_NOUN: &str = "env";

/// Matches a variable's name and the start of its value: `env NAME=` or `env NAME OLD → `.
static START: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let old = r#"(?:"(?:[^"\\]|\\.)*"|.{0,40}?)"#;
    let without_value = "(?<plain> (?:added|removed|changed)(?:$|[.,;)]| [^→]))";
    Regex::new(&format!("(?:^|[ (]){VARIABLE_NOUN} (?<name>[^ =]+)(?:{without_value}|=| {old} → )"))
        .ok()
});

/// Matches the last value of a change, and what shows that the value has ended.
static LAST_VALUE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let value = r#"(?:"(?:[^"\\]|\\.)*"|[^ ",]*[^ ",.;:)])"#;
    Regex::new(&format!(r"^{value}(?: added)?(?<end>[.,;:)]*$|[.,;:)]+ | \(| by )")).ok()
});

/// Puts a value in quotes unless it is a single word that doesn't end in punctuation.
pub(super) fn quote_value(value: &str) -> String {
    let is_word = value == SECRET_PLACEHOLDER
        || !value.contains(|c: char| c.is_whitespace() || matches!(c, '"' | ','))
            && value.ends_with(|c: char| !matches!(c, '.' | ';' | ':' | ')'));
    if is_word { value.to_owned() } else { serde_json::Value::from(value).to_string() }
}

/// Turns `env A 1 → 2` into `env A changed`, and `env A=1 added` into `env A added`.
///
/// If the end of a value can't be found, the rest of the text is dropped. Earlier releases stored
/// values without quotes.
pub fn without_variable_values(text: &str) -> Cow<'_, str> {
    let (Some(start), Some(last_value)) = (START.as_ref(), LAST_VALUE.as_ref()) else {
        return "".into();
    };
    if !start.is_match(text) {
        return text.into();
    }
    let mut public = String::new();
    let mut rest = text;
    while let Some(found) = start.captures(rest) {
        let name_end = found.name("name").map_or(0, |name| name.end());
        public += &rest[..name_end];
        if found.name("plain").is_some() {
            rest = &rest[name_end..];
            continue;
        }
        public += if found[0].ends_with('=') { " added" } else { " changed" };
        let value = &rest[found.get_match().end()..];
        let end = last_value.captures(value).and_then(|found| found.name("end"));
        rest = end.map_or("", |end| &value[end.start()..]);
    }
    (public + rest).into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::spec::differences;

    #[test]
    fn no_value_remains_and_every_variable_is_named() {
        let values = [
            "zz",
            "zz:0ld",
            "zz zz",
            "zz, zz",
            "zz → zz",
            "zz.",
            "zz) zz",
            "\"zz\" zz\\",
            "",
            "added",
            "zz by zz",
            "env B=zz",
            "zz added",
            "ключ zz",
        ];
        let spec = |env: &[String], replicas: u64| {
            json!({ "TaskTemplate": { "ContainerSpec": { "Env": env } },
                "Mode": { "Replicated": { "Replicas": replicas } }, "Labels": { "tier": replicas } })
        };
        for old in values {
            for new in values.into_iter().filter(|new| *new != old) {
                let before = spec(&[format!("A={old}"), "B=1".into()], 1);
                let after = spec(&[format!("A={new}"), format!("C={new}")], 2);
                let changes = differences(&before, &after).join(", ");
                assert_eq!(
                    without_variable_values(&format!("Changed: {changes} (by ann). Next.")),
                    "Changed: replicas 1 → 2, env A changed, env B removed, env C added, \
                     label tier 1 → 2 (by ann). Next.",
                    "{changes}"
                );
            }
        }
    }

    #[test]
    fn stored_value_without_quotes_takes_the_rest_of_the_text_with_it() {
        let text = "image a:1 → a:2, env A old one → new one, replicas 1 → 2";
        assert_eq!(without_variable_values(text), "image a:1 → a:2, env A changed");
        assert_eq!(without_variable_values("env A=x y added by ann"), "env A added");
    }
}
