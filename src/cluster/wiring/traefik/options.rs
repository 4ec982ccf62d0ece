//! The options that Traefik accepts in labels. One label that it can't decode makes it drop all
//! labels of the service.

use std::{collections::BTreeMap, sync::LazyLock};

use regex::Regex;

/// A longer word is not compared with the known options.
const MAX_WORD_BYTES: usize = 64;
const MAX_TYPO_DISTANCE: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OptionType {
    Text,
    /// Items with commas between them. Traefik ignores an item that has an index instead.
    List,
    Bool,
    Integer,
    Duration,
    /// Holds other options, and is invalid without any.
    Section,
    /// A section that may stand alone. Any value but `true` turns it off, with its options.
    Switch,
    /// Holds options with arbitrary names, or is ignored in labels.
    Any,
}

/// The reason that Traefik can't decode a label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabelError {
    UnknownOption {
        word: String,
        similar: Option<&'static str>,
    },
    /// The key has an empty part, or doesn't start with `traefik.` in lowercase.
    MalformedKey,
    EmptySection,
    NotBool,
    NotInteger,
    NotDuration,
    UrlWithPort,
}

/// The type of each option and section, by its path in `options.txt`.
static OPTIONS: LazyLock<BTreeMap<String, OptionType>> = LazyLock::new(|| {
    let lines = include_str!("options.txt").lines().filter(|line| !line.starts_with('#'));
    let mut options = BTreeMap::new();
    let mut section = String::new();
    for word in lines.flat_map(str::split_whitespace) {
        if word.starts_with('[') {
            section = format!("{}.", word.trim_matches(['[', ']']));
            for (end, _) in section.match_indices('.') {
                options.entry(section[..end].to_owned()).or_insert(OptionType::Section);
            }
            continue;
        }
        let (name, type_name) = word.split_once(':').unwrap_or((word, ""));
        let option_type = match type_name {
            "list" => OptionType::List,
            "bool" => OptionType::Bool,
            "int" => OptionType::Integer,
            "duration" => OptionType::Duration,
            "switch" => OptionType::Switch,
            "any" => OptionType::Any,
            _ => OptionType::Text,
        };
        options.insert(format!("{section}{name}"), option_type);
    }
    options
});

/// Looks up a lowercase key such as `http.routers.web.rule`.
pub(super) fn type_of(key: &str) -> Result<OptionType, LabelError> {
    let mut section = String::new();
    let mut found = OptionType::Section;
    for part in key.split('.') {
        if part.is_empty() {
            return Err(LabelError::MalformedKey);
        }
        let word = part.split('[').next().unwrap_or(part);
        let entry = [word, "*", &format!("{word}#")]
            .iter()
            .find_map(|name| OPTIONS.get_key_value(&format!("{section}{name}")));
        let Some((path, option_type)) = entry else {
            return Err(LabelError::UnknownOption {
                word: word.to_owned(),
                similar: similar_option(&section, word),
            });
        };
        section = format!("{path}.");
        found = *option_type;
        if found == OptionType::Any {
            break;
        }
    }
    Ok(found)
}

/// Returns the option in `section` that `word` misspells, or a nested option with that name.
fn similar_option(section: &str, word: &str) -> Option<&'static str> {
    if word.len() > MAX_WORD_BYTES {
        return None;
    }
    let options =
        OPTIONS.keys().filter_map(|path| Some(path.strip_prefix(section)?.trim_end_matches('#')));
    let closest = options.clone().map(|name| (strsim::osa_distance(name, word), name)).min();
    let nested =
        options.filter(|path| !path.contains('*') && path.rsplit('.').next() == Some(word));
    match closest {
        Some((..=MAX_TYPO_DISTANCE, name)) => Some(name),
        _ => nested.min_by_key(|path| path.len()),
    }
}

impl OptionType {
    pub fn check(self, value: &str) -> Result<(), LabelError> {
        static DURATION: LazyLock<Option<Regex>> =
            LazyLock::new(|| Regex::new("^[-+]?([0-9]+|([0-9.]+([nuµμm]?s|m|h))+)$").ok());
        match self {
            Self::Bool if super::labels::parse_bool(value).is_none() => Err(LabelError::NotBool),
            Self::Integer if value.parse::<i64>().is_err() => Err(LabelError::NotInteger),
            Self::Duration if DURATION.as_ref().is_some_and(|form| !form.is_match(value)) => {
                Err(LabelError::NotDuration)
            }
            _ => Ok(()),
        }
    }
}

impl LabelError {
    /// Returns true if a later Traefik may accept the label. None will add the singular of an
    /// option that it has, or a second place for the port.
    pub(super) fn may_be_new_option(&self) -> bool {
        let Self::UnknownOption { word, similar } = self else { return false };
        !similar.is_some_and(|known| {
            known.trim_end_matches('s') == word.trim_end_matches('s')
                || matches!(known, "server.port" | "loadbalancer.server")
        })
    }

    pub fn fix(&self) -> String {
        match self {
            Self::UnknownOption { word, similar: Some(known) } => {
                format!("Replace {word} with {known}.")
            }
            Self::UnknownOption { word, similar: None } => {
                format!("Correct or remove the option {word}.")
            }
            Self::MalformedKey => "Correct the key, and check it for an unset variable.".into(),
            Self::EmptySection => "Add the name of an option to the key.".into(),
            Self::NotBool => "Set it to true or false.".into(),
            Self::NotInteger => "Set it to a whole number.".into(),
            Self::NotDuration => "Set it to a duration such as 10s.".into(),
            Self::UrlWithPort => "Remove either the URL, or the port and the scheme.".into(),
        }
    }
}
