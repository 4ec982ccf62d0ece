//! Config values that are validated after parsing, and therefore need to know their line.

use serde::{Deserialize, Deserializer};
use toml::Spanned;

/// A value and its position in the config file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located<T> {
    pub value: T,
    /// The line number. Holds a byte offset until the whole file has been parsed.
    pub line: usize,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Located<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let spanned = Spanned::<T>::deserialize(deserializer)?;
        Ok(Self { line: spanned.span().start, value: spanned.into_inner() })
    }
}
