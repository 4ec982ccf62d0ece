//! Key bindings in the config file. A binding applies to an action in every context, or in one.
//!
//! ```toml
//! [keys]
//! preset = "default"
//! scale = ["s", "F5"]
//! [keys.log]
//! page-down = "Space"
//! ```

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Deserializer, de};
use toml::Spanned;

/// The contents of the `[keys]` table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyConfig {
    /// The name of the base keymap and the line that sets it.
    pub preset: Option<(String, usize)>,
    /// Bindings that override the preset.
    pub changes: Vec<KeyOverride>,
}

/// A custom key binding for one action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyOverride {
    /// The context that the binding is limited to, if any.
    pub context: Option<String>,
    /// The action ID.
    pub action: String,
    /// The keys as written in the file, such as `s`, `Ctrl-x` or `F5`.
    pub keys: Vec<String>,
    /// The line number. Holds a byte offset until `resolve_line_numbers` converts it.
    pub line: usize,
}

impl KeyConfig {
    /// Converts the stored byte offsets to line numbers.
    pub(super) fn resolve_line_numbers(&mut self, line: impl Fn(usize) -> usize) {
        for keys in &mut self.changes {
            keys.line = line(keys.line);
        }
        if let Some((_, position)) = &mut self.preset {
            *position = line(*position);
        }
    }
}

impl<'de> Deserialize<'de> for KeyConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut config = Self::default();
        for (name, entry) in BTreeMap::<String, Spanned<KeysValue>>::deserialize(deserializer)? {
            let line = entry.span().start;
            match entry.into_inner() {
                KeysValue::One(preset) if name == "preset" => config.preset = Some((preset, line)),
                _ if name == "preset" => {
                    return Err(de::Error::custom(
                        "preset must be a single name, such as preset = \"default\"",
                    ));
                }
                KeysValue::One(key) => config.add(None, name, vec![key], line),
                KeysValue::Many(keys) => config.add(None, name, keys, line),
                KeysValue::Context(actions) => {
                    for (action, keys) in actions {
                        let line = keys.span().start;
                        let keys = match keys.into_inner() {
                            OneOrMore::One(key) => vec![key],
                            OneOrMore::Many(keys) => keys,
                        };
                        config.add(Some(name.clone()), action, keys, line);
                    }
                }
            }
        }
        Ok(config)
    }
}

impl KeyConfig {
    fn add(&mut self, context: Option<String>, action: String, keys: Vec<String>, line: usize) {
        self.changes.push(KeyOverride { context, action, keys, line });
    }
}

/// The value of an entry in `[keys]`.
enum KeysValue {
    One(String),
    Many(Vec<String>),
    Context(BTreeMap<String, Spanned<OneOrMore>>),
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "a key such as \"F5\", or a list of keys")]
enum OneOrMore {
    One(String),
    Many(Vec<String>),
}

impl<'de> Deserialize<'de> for KeysValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(EntryVisitor)
    }
}

/// Written by hand because serde's untagged enums lose span information.
struct EntryVisitor;

impl<'de> de::Visitor<'de> for EntryVisitor {
    type Value = KeysValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key such as \"F5\", a list of keys, or a table of actions for one context")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<KeysValue, E> {
        Ok(KeysValue::One(key.to_owned()))
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, keys: A) -> Result<KeysValue, A::Error> {
        Vec::deserialize(de::value::SeqAccessDeserializer::new(keys)).map(KeysValue::Many)
    }

    fn visit_map<A: de::MapAccess<'de>>(self, actions: A) -> Result<KeysValue, A::Error> {
        BTreeMap::deserialize(de::value::MapAccessDeserializer::new(actions))
            .map(KeysValue::Context)
    }
}

#[cfg(test)]
mod tests {
    use super::super::ConfigFile;

    #[test]
    fn bindings_and_errors_have_line_numbers() {
        let text = "[keys]\npreset = \"default\"\nscale = \"F5\"\n\n[keys.log]\nwrap = [\"F2\", \
            \"w\"]\n";
        let keys = ConfigFile::parse(text).unwrap().keys;
        assert_eq!(keys.preset, Some(("default".into(), 2)));
        let found: Vec<_> = keys
            .changes
            .iter()
            .map(|k| (k.context.as_deref(), &*k.action, k.keys.len(), k.line))
            .collect();
        assert_eq!(found, [(Some("log"), "wrap", 2, 6), (None, "scale", 1, 3)]);
        for (text, position, expected) in [
            ("[keys]\nscale = 3", 2, "a list of keys"),
            ("[keys]\n\npreset = [\"a\"]", 1, "preset"),
            ("[keys.log]\nwrap = 1", 2, "a list of keys"),
        ] {
            let (line, message) = ConfigFile::parse(text).unwrap_err();
            assert!(line == position && message.contains(expected), "{line}: {message}");
        }
    }
}
