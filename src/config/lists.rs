//! Deserializes lists, with errors that show what to write instead of a single table or string.

use std::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, SeqAccess, Visitor, value::SeqAccessDeserializer},
};

/// Accepts a list, and rejects a table or a string with a hint.
struct List<T> {
    hint: String,
    items: PhantomData<T>,
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for List<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Vec<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, _: A) -> Result<Vec<T>, A::Error> {
        Err(A::Error::custom(self.hint))
    }

    // The string is not quoted, because a command line may contain a token.
    fn visit_str<E: Error>(self, _: &str) -> Result<Vec<T>, E> {
        Err(E::custom(self.hint))
    }
}

/// Deserializes the array of tables that has the given name.
pub(super) fn tables<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    d: D,
    name: &str,
) -> Result<Vec<T>, D::Error> {
    let hint = format!("write [[{name}]] with double brackets, because there can be several");
    d.deserialize_seq(List { hint, items: PhantomData })
}

/// Deserializes a program and its arguments.
pub(super) fn command<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<String>, D::Error> {
    let hint = r#"write the command as an array, such as ["program", "argument"], or as ["sh", "-c", "..."] to use a shell"#;
    d.deserialize_seq(List { hint: hint.to_owned(), items: PhantomData })
}
