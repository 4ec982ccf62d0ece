//! Removes the values of variables from the description of a change, for text that leaves the
//! operator's screen.
//!
//! A description is stored as text and quoted in other sentences, so the values are removed from
//! the text. [`quote_value`] writes them in a form whose end can be found again.

use std::{borrow::Cow, sync::LazyLock};

use regex::{Captures, Regex};
use skep_base::text::shell_quote;

use crate::{SECRET_PLACEHOLDER, is_harmless_variable};

/// The word that precedes a variable's name in a description.
pub(super) const VARIABLE_NOUN: &str = "env";

/// Matches a variable's name and the start of its value: `env NAME=` or `env NAME OLD → `.
static START: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let old = r#"(?:"(?:[^"\\]|\\.)*"|.{0,40}?)"#;
    let without_value = "(?<plain> (?:added|removed|changed)(?:$|[.,;)]| [^→]))";
    // A shortened description may end inside the old value.
    let cut = "(?<cut> [^→]{0,90}?→?…)";
    let rest = format!("(?:{without_value}|=| (?<old>{old}) → |{cut})");
    Regex::new(&format!("(?:^|[ (]){VARIABLE_NOUN} (?<name>[^ =]+){rest}")).ok()
});

/// Matches the last value of a change, and what shows that the value has ended.
static LAST_VALUE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let value = r#"(?:"(?:[^"\\]|\\.)*"|[^ ",]*[^ ",.;:)])"#;
    // A row of a report's table ends with a bar.
    let end = r"[.,;:)]*$|[.,;:)]+ | \(| by |  | \|$";
    Regex::new(&format!("^(?<value>{value})(?: added)?(?<end>{end})")).ok()
});

/// The pattern of one word of a shell command. The last part may lack its closing quote if the
/// command was shortened.
pub const SHELL_WORD: &str = r"(?:\$'(?:[^'\\]|\\.)*'?|'[^']*'?|\\.|[^\s'\\])+";

/// Matches a flag of a `docker` command that sets a variable, with its quoted argument.
static FLAG: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(&format!("(?<flag> --env(?:-add)? )(?<word>{SHELL_WORD})")).ok());

/// The values of variables that a text may show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Disclosure {
    /// All values that don't look like secrets, as on a screen.
    AsOnScreen,
    /// Only the values that are known to be harmless.
    #[default]
    HarmlessOnly,
}

/// Removes the values that are not known to be harmless from the descriptions and the commands in
/// `text`.
pub(super) fn hide_described_values(text: &str) -> Cow<'_, str> {
    if !text.contains(VARIABLE_NOUN) {
        return text.into();
    }

    let is_shown =
        |name: &str, value: &str| value == SECRET_PLACEHOLDER || is_harmless_variable(name, value);
    let filter = |line| remove_values(&hide_flag_values(line), is_shown).into_owned();
    Vec::from_iter(text.split('\n').map(filter)).join("\n").into()
}

/// Turns `--env-add A=1` into `--env-add 'A=<hidden>'`, unless the value is harmless.
fn hide_flag_values(text: &str) -> Cow<'_, str> {
    let Some(flag) = FLAG.as_ref() else { return "".into() };
    flag.replace_all(text, |found: &Captures<'_>| {
        let assignment = found["word"].trim_start_matches('$').trim_matches('\'');
        match assignment.split_once('=') {
            Some((name, value)) if !is_harmless_variable(name, value) => {
                format!(
                    "{}{}",
                    &found["flag"],
                    shell_quote(&format!("{name}={SECRET_PLACEHOLDER}"))
                )
            }
            _ => found[0].to_owned(),
        }
    })
}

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
    remove_values(text, |_, _| false)
}

/// Removes the values of each change, unless `is_shown` accepts the name with all of its values.
fn remove_values(text: &str, is_shown: impl Fn(&str, &str) -> bool) -> Cow<'_, str> {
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
        // A shell command can start with `env A=1` too.
        let is_command = found[0].ends_with('=') && !rest.contains(" added") && !rest.contains('…');
        if found.name("plain").is_some() || is_command {
            rest = &rest[name_end..];
            continue;
        }

        let value_start = found.get_match().end();
        if found.name("cut").is_some() {
            public += " changed…";
            rest = &rest[value_start..];
            continue;
        }

        let last = last_value.captures(&rest[value_start..]);
        let end = last.as_ref().and_then(|last| last.name("end"));
        let end = end.map_or(rest.len(), |end| value_start + end.start());

        let is_shown = |value: &str| is_shown(&found["name"], value.trim_matches('"'));
        let shows_old = found.name("old").is_none_or(|old| is_shown(old.as_str()));
        if shows_old && last.is_some_and(|last| is_shown(&last["value"])) {
            public += &rest[name_end..end];
        } else {
            public += if found[0].ends_with('=') { " added" } else { " changed" };
        }
        rest = &rest[end..];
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
    fn only_harmless_values_remain_in_stored_text() {
        let text = "env LOG info → debug, env SENHA a → \"b, c\", env DB_PORT=5432 added, env PIN_2=48 \
            added (by ann)\nupdate: docker service update --env-add LOG=debug --env-add 'A=it'\\''s a' \
            --env-add $'B=x\\ny' --env-add C=plum web";
        assert_eq!(
            hide_described_values(text),
            "env LOG info → debug, env SENHA changed, env DB_PORT=5432 added, env PIN_2 added (by ann)\n\
             update: docker service update --env-add LOG=debug --env-add 'A=<hidden>' \
             --env-add 'B=<hidden>' --env-add 'C=<hidden>' web"
        );
    }

    #[test]
    fn row_of_a_table_keeps_its_end() {
        let rows = "| web | env DEBUG 1 → 0 |\n| web | env SENHA a → b |\n| env A x → y | z |";
        let public = "| web | env DEBUG 1 → 0 |\n| web | env SENHA changed |\n| env A changed";
        assert_eq!(hide_described_values(rows), public);
    }

    #[test]
    fn shortened_description_shows_no_part_of_a_value() {
        let text = "env SENHA plum-Orchard7 → \"quince 8\"";
        for end in text.char_indices().map(|(index, _)| index) {
            let public = without_variable_values(&format!("{}…", &text[..end])).into_owned();
            assert!(!public.contains("pl") && !public.contains("qu"), "{public}");
        }
    }

    #[test]
    fn stored_value_without_quotes_takes_the_rest_of_the_text_with_it() {
        let text = "image a:1 → a:2, env A old one → new one, replicas 1 → 2";
        assert_eq!(without_variable_values(text), "image a:1 → a:2, env A changed");
        assert_eq!(without_variable_values("env A=x y added by ann"), "env A added");
    }
}
