//! A JSON object deserializer that lets the caller handle selected members itself.
//!
//! About half of a task's JSON is a spec that many other tasks share. With this deserializer, the
//! caller can recognize a cached spec by its raw text and skip it without parsing.

use std::{borrow::Cow, str};

use serde::{
    Deserialize, Deserializer,
    de::{
        DeserializeSeed, Error as _, IgnoredAny, IntoDeserializer, MapAccess, Visitor,
        value::BorrowedStrDeserializer,
    },
};
use serde_json::Error;

use super::parse_leading_value;

/// The raw JSON of a member that hasn't been parsed.
#[derive(Default, Debug, PartialEq)]
pub(super) struct RawMember<'a>(pub &'a str);

impl<'de: 'a, 'a> Deserialize<'de> for RawMember<'a> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct JsonText;
        impl<'de> Visitor<'de> for JsonText {
            type Value = &'de str;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a member of an object")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<&'de str, E> {
                Ok(text)
            }
        }
        d.deserialize_str(JsonText).map(RawMember)
    }
}

/// Provides serde access to the members of the JSON object at the start of a string.
pub(super) struct Members<'de, F> {
    text: &'de str,
    position: usize,
    is_first: bool,
    key: Cow<'de, str>,
    intercept: F,
}

/// Returns the length of the JSON value at the start of `text` without decoding it.
pub(super) fn skip(text: &str) -> Result<usize, Error> {
    parse_leading_value::<IgnoredAny>(text).map(|(_, length)| length)
}

impl<'de, F: FnMut(&str, &'de str) -> Result<Option<usize>, Error>> Members<'de, F> {
    /// Starts reading the object at the start of `text`.
    ///
    /// `intercept` receives each member's name and the input starting at its value. To handle the
    /// value itself, it returns the value's length.
    /// The member is then deserialized as an [`RawMember`].
    pub fn new(text: &'de str, intercept: F) -> Result<Self, Error> {
        let mut members =
            Self { text, position: 0, is_first: true, key: Cow::Borrowed(""), intercept };
        members.expect(b'{')?;
        Ok(members)
    }

    /// Returns the object's length in bytes. Only valid after all members have been read.
    pub fn length(&self) -> usize {
        self.position
    }

    /// Skips whitespace and returns the next byte without consuming it.
    fn peek(&mut self) -> Result<u8, Error> {
        loop {
            match self.text.as_bytes().get(self.position) {
                Some(b' ' | b'\n' | b'\r' | b'\t') => self.position += 1,
                Some(byte) => return Ok(*byte),
                // Parse an empty string to obtain serde_json's own EOF error.
                None => return serde_json::from_str(""),
            }
        }
    }

    fn expect(&mut self, byte: u8) -> Result<(), Error> {
        let found = self.peek()?;
        self.position += 1;
        if found == byte { Ok(()) } else { Err(unexpected_byte(found)) }
    }

    fn key(&mut self) -> Result<Cow<'de, str>, Error> {
        let rest = &self.text[self.position..];
        let inner = rest.get(1..).unwrap_or_default();
        if let Some(end) = memchr::memchr2(b'"', b'\\', inner.as_bytes())
            && inner.as_bytes()[end] == b'"'
        {
            self.position += end + 2;
            return Ok(Cow::Borrowed(&inner[..end]));
        }
        let (key, length) = parse_leading_value::<String>(rest)?;
        self.position += length;
        Ok(Cow::Owned(key))
    }
}

impl<'de, F: FnMut(&str, &'de str) -> Result<Option<usize>, Error>> MapAccess<'de>
    for Members<'de, F>
{
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        if self.peek()? == b'}' {
            self.position += 1;
            return Ok(None);
        }
        if !std::mem::replace(&mut self.is_first, false) {
            self.expect(b',')?;
        }
        match self.peek()? {
            b'"' => {}
            other => return Err(unexpected_byte(other)),
        }
        self.key = self.key()?;
        seed.deserialize((*self.key).into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        self.expect(b':')?;
        self.peek()?;
        let rest = &self.text[self.position..];
        if let Some(length) = (self.intercept)(&self.key, rest)? {
            self.position += length;
            return seed.deserialize(BorrowedStrDeserializer::new(&rest[..length]));
        }
        let mut value = serde_json::Deserializer::from_str(rest);
        let parsed = seed.deserialize(&mut value)?;
        self.position += value.into_iter::<IgnoredAny>().byte_offset();
        Ok(parsed)
    }
}

fn unexpected_byte(byte: u8) -> Error {
    Error::custom(format!("unexpected character {:?}", byte as char))
}

#[cfg(test)]
mod tests {
    use serde::de::value::MapAccessDeserializer;

    use super::*;

    #[derive(Deserialize, Default, Debug, PartialEq)]
    #[serde(default)]
    struct Thing<'a> {
        name: String,
        count: u64,
        #[serde(borrow)]
        long: RawMember<'a>,
    }

    fn thing<'a>(
        json: &'a str,
        mut match_cached: impl FnMut(&'a str) -> Option<usize>,
    ) -> Result<(Thing<'a>, usize), Error> {
        let mut members = Members::new(json, |name, text| match name {
            "long" => match_cached(text).map_or_else(|| skip(text), Ok).map(Some),
            _ => Ok(None),
        })?;
        let thing = Thing::deserialize(MapAccessDeserializer::new(&mut members))?;
        Ok((thing, members.length()))
    }

    #[test]
    fn members_are_parsed_like_serde_json() {
        let long = r#"{"a":"}\"{","b":[1,{"c":2}]}"#;
        let json = format!(
            "{{ \"n\\u0061me\" : \"x\\ny\" ,\n\"else\":[{{}}],\"long\": {long} ,\"count\":12}},{{"
        );
        let expected = Thing { name: "x\ny".into(), count: 12, long: RawMember(long) };
        let length = json.len() - 2;
        assert_eq!(thing(&json, |_| None).expect("complete object"), (expected, length));
        let cached = thing(&json, |text| text.starts_with(long).then_some(long.len()));
        assert_eq!(cached.expect("complete object").1, length);
        assert_eq!(thing("{}", |_| None).expect("empty object").1, 2);
        for end in 0..length {
            let error = thing(&json[..end], |_| None).expect_err("truncated object");
            assert!(error.is_eof(), "{}: {error}", &json[..end]);
        }
        let invalid = ["[]", "{,}", r#"{"a" 1}"#, r#"{"a":1,}"#, r#"{"a":1 "b":2}"#, "{a:1}"];
        for json in invalid.into_iter().chain([r#"{"count":"x"}"#, r#"{"long":}}"#, r#"{"a":}"#]) {
            let error = thing(json, |_| None).expect_err(json);
            assert!(!error.is_eof(), "{json}: {error}");
        }
    }
}
