//! A streaming parser that splits a JSON array into elements as its bytes arrive.

use std::sync::Arc;

use skep_base::text::truncate_message;

use super::decode_error::DecodeError;

/// Parses a JSON array of objects while buffering at most one incomplete element. A 250 MB task
/// list needs only a few hundred KiB of memory.
///
/// Elements that lie entirely within one chunk are parsed in place. An element that spans chunks is
/// buffered, and each of its bytes is scanned only once to find its end.
#[derive(Debug, Default)]
pub struct ArrayParser {
    state: ParserState,
    /// The bytes of an element that continues in the next chunk.
    partial: Vec<u8>,
    /// The scanner state at the end of the buffered bytes.
    end_finder: EndFinder,
    decode_errors: DecodeErrors,
}

/// A summary of the list elements that failed to decode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DecodeErrors {
    pub count: u64,
    /// The error for the first such element.
    pub first_error: Option<Arc<str>>,
    /// The names of the first few such elements, where the name was readable.
    pub names: Vec<Arc<str>>,
}

impl DecodeErrors {
    fn record(&mut self, error: &serde_json::Error) {
        if self.count == 0 {
            tracing::warn!(%error, "failed to decode a list element");
        }
        self.count += 1;
        self.first_error.get_or_insert_with(|| truncate_message(&error.to_string()).into());
    }

    fn append(&mut self, other: Self) {
        self.count += other.count;
        self.first_error = self.first_error.take().or(other.first_error);
        self.names.extend(other.names);
    }
}

#[derive(Debug, Default, PartialEq, Eq, Clone, Copy)]
enum ParserState {
    #[default]
    Start,
    Inside,
    End,
}

/// The maximum size of one element. A larger element makes the response invalid.
const MAX_ELEMENT_BYTES: usize = 16 << 20;
/// The buffer capacity retained for the next incomplete element.
const RETAINED_CAPACITY: usize = 1 << 20;

/// A callback that parses the element at the start of the text and returns its length in bytes.
trait ReadElement: FnMut(&str) -> Result<usize, serde_json::Error> {}
impl<F: FnMut(&str) -> Result<usize, serde_json::Error>> ReadElement for F {}

impl ArrayParser {
    /// Consumes `bytes` and calls `read` at the start of each object. `read` returns
    /// the object's length.
    ///
    /// Elements that are malformed or are not objects are skipped and counted in
    /// [`ArrayParser::decode_errors`]. Invalid UTF-8 is replaced with U+FFFD.
    ///
    /// # Errors
    /// Fails if the input is not an array. This includes `null`, because Docker encodes an empty
    /// list as `[]`.
    pub fn feed(
        &mut self,
        bytes: &[u8],
        mut read: impl FnMut(&str) -> Result<usize, serde_json::Error>,
    ) -> Result<(), DecodeError> {
        let rest = self.complete_partial(bytes, &mut read)?;
        self.parse_chunk(rest, &mut read)
    }

    /// Extends the buffered element and parses it if `bytes` completes it.
    /// Returns the remaining bytes.
    fn complete_partial<'b>(
        &mut self,
        bytes: &'b [u8],
        read: &mut impl ReadElement,
    ) -> Result<&'b [u8], DecodeError> {
        if self.partial.is_empty() {
            return Ok(bytes);
        }
        let end = self.end_finder.end(bytes);
        let (head, rest) = bytes.split_at(end.unwrap_or(bytes.len()));
        self.partial.extend_from_slice(head);
        if self.partial.len() > MAX_ELEMENT_BYTES {
            return Err(DecodeError::ElementTooLarge);
        }
        if end.is_some() {
            if let Err(error) = read_object(&String::from_utf8_lossy(&self.partial), read) {
                self.decode_errors.record(&error);
            }
            self.partial.clear();
            self.partial.shrink_to(RETAINED_CAPACITY);
        }
        Ok(rest)
    }

    /// Parses all complete elements in `bytes` and buffers a trailing incomplete one.
    fn parse_chunk(
        &mut self,
        bytes: &[u8],
        read: &mut impl ReadElement,
    ) -> Result<(), DecodeError> {
        // Validate UTF-8 once for the whole chunk instead of once per string.
        let text = valid_utf8_prefix(bytes);
        let mut offset = 0;
        while let Some(byte) = bytes.get(offset) {
            match (self.state, byte) {
                (_, b' ' | b'\n' | b'\r' | b'\t') => {}
                (ParserState::Start, b'[') => self.state = ParserState::Inside,
                (ParserState::Inside, first) if starts_value(*first) => {
                    match self.parse_element(
                        &bytes[offset..],
                        text.get(offset..).unwrap_or(""),
                        read,
                    )? {
                        Some(length) => {
                            offset += length;
                            continue;
                        }
                        None => return Ok(()),
                    }
                }
                (ParserState::Inside, b']') => self.state = ParserState::End,
                (ParserState::Inside, b',') => {}
                (ParserState::Start, other) => {
                    return Err(DecodeError::NotAnArray(char::from(*other)));
                }
                (_, other) => {
                    return Err(DecodeError::UnexpectedCharacter(char::from(*other)));
                }
            }
            offset += 1;
        }
        Ok(())
    }

    /// Parses the element at the start of `bytes` and returns its length. If the element is
    /// incomplete, buffers it and returns `None`. `text` is the valid UTF-8 prefix of `bytes`.
    fn parse_element(
        &mut self,
        bytes: &[u8],
        text: &str,
        read: &mut impl ReadElement,
    ) -> Result<Option<usize>, DecodeError> {
        let mut error = match read_object(text, read) {
            Ok(length) => return Ok(Some(length.max(1))),
            Err(error) => error,
        };
        let mut end_finder = EndFinder::new(bytes);
        let Some(length) = end_finder.end(bytes) else {
            if bytes.len() > MAX_ELEMENT_BYTES {
                return Err(DecodeError::ElementTooLarge);
            }
            self.partial.extend_from_slice(bytes);
            self.end_finder = end_finder;
            return Ok(None);
        };
        if length > text.len() {
            match read_object(&String::from_utf8_lossy(&bytes[..length]), read) {
                Ok(_) => return Ok(Some(length)),
                Err(lossy_error) => error = lossy_error,
            }
        }
        self.decode_errors.record(&error);
        Ok(Some(length))
    }

    /// Returns a summary of the elements that have failed to decode.
    pub fn decode_errors(&self) -> &DecodeErrors {
        &self.decode_errors
    }

    /// Adopts the state of `other`, which parsed the input that follows, and merges its errors.
    pub fn continue_from(&mut self, other: Self) {
        let mut errors = std::mem::take(&mut self.decode_errors);
        *self = other;
        errors.append(std::mem::take(&mut self.decode_errors));
        self.decode_errors = errors;
    }

    /// Creates a parser that starts between two elements of an array.
    pub fn mid_array() -> Self {
        Self { state: ParserState::Inside, ..Self::default() }
    }

    /// Returns true if the parser is between two elements, the state that
    /// [`ArrayParser::mid_array`] assumes.
    pub fn is_between_elements(&self) -> bool {
        self.state == ParserState::Inside && self.partial.is_empty()
    }

    /// Checks that the whole array has been parsed.
    ///
    /// # Errors
    /// Fails if the closing bracket has not been seen.
    pub fn finish(&self) -> Result<(), DecodeError> {
        if self.state == ParserState::End { Ok(()) } else { Err(DecodeError::Truncated) }
    }
}

/// Returns true if a JSON value can start with this byte.
fn starts_value(first: u8) -> bool {
    matches!(first, b'{' | b'[' | b'"' | b'-' | b'0'..=b'9' | b't' | b'f' | b'n')
}

/// Returns the longest prefix of `bytes` that is valid UTF-8.
fn valid_utf8_prefix(bytes: &[u8]) -> &str {
    str::from_utf8(bytes)
        .unwrap_or_else(|error| str::from_utf8(&bytes[..error.valid_up_to()]).unwrap_or_default())
}

/// Calls `read` if `text` starts with an object. Returns an error for any other type of value.
fn read_object(text: &str, read: &mut impl ReadElement) -> Result<usize, serde_json::Error> {
    let kind = match text.as_bytes().first() {
        Some(b'{') | None => return read(text),
        Some(b'[') => "an array",
        Some(b'"') => "a string",
        Some(b'n') => "null",
        Some(b't' | b'f') => "a boolean",
        Some(_) => "a number",
    };
    Err(serde::de::Error::custom(format_args!("expected an object, found {kind}")))
}

/// An incremental scanner that finds the end of a JSON value without validating it.
#[derive(Debug, Default)]
struct EndFinder {
    depth: u32,
    in_string: bool,
    escaped: bool,
    /// Whether the value is a number, `true`, `false`, or `null`, which end only at a delimiter.
    is_literal: bool,
}

impl EndFinder {
    /// Creates a scanner for the value at the start of `bytes`.
    fn new(bytes: &[u8]) -> Self {
        let is_literal = !matches!(bytes.first(), Some(b'{' | b'[' | b'"'));
        Self { is_literal, ..Self::default() }
    }

    /// Returns the offset just past the end of the value, or `None` if it continues beyond `bytes`.
    fn end(&mut self, bytes: &[u8]) -> Option<usize> {
        if self.is_literal {
            let is_delimiter =
                |byte: &u8| matches!(byte, b',' | b']' | b'}' | b' ' | b'\n' | b'\r' | b'\t');
            return bytes.iter().position(is_delimiter);
        }
        let mut offset = 0;
        while let Some(byte) = bytes.get(offset) {
            if self.escaped {
                self.escaped = false;
            } else if self.in_string {
                // Strings make up most of a task, so skip ahead to the next quote or backslash.
                offset += memchr::memchr2(b'"', b'\\', &bytes[offset..])?;
                if bytes[offset] == b'"' {
                    self.in_string = false;
                    if self.depth == 0 {
                        return Some(offset + 1);
                    }
                } else {
                    self.escaped = true;
                }
            } else {
                match byte {
                    b'"' => self.in_string = true,
                    b'{' | b'[' => self.depth += 1,
                    b'}' | b']' => {
                        self.depth = self.depth.saturating_sub(1);
                        if self.depth == 0 {
                            return Some(offset + 1);
                        }
                    }
                    _ => {}
                }
            }
            offset += 1;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn eof() -> serde_json::Error {
        serde_json::from_str::<u8>("").expect_err("nothing")
    }

    /// Appends the raw JSON of one element to `out` and returns its length.
    fn collect_element(element: &str, out: &mut Vec<String>) -> Result<usize, serde_json::Error> {
        let mut read =
            serde_json::Deserializer::from_str(element).into_iter::<&serde_json::value::RawValue>();
        let text = read.next().ok_or_else(eof)??.get().to_owned();
        out.push(text);
        Ok(read.byte_offset())
    }

    fn split(json: &str, chunk: usize) -> Result<Vec<String>, DecodeError> {
        let mut parser = ArrayParser::default();
        let mut out = Vec::new();
        for bytes in json.as_bytes().chunks(chunk) {
            parser.feed(bytes, |element| collect_element(element, &mut out))?;
        }
        parser.finish().map(|()| out)
    }

    #[test]
    fn any_chunking_gives_the_same_elements() {
        let json = r#" [{"a":"]}\"[{\\","b":[1,{"c":2}]} , {"d":"é"},{}]
"#;
        let whole = split(json, 1000).expect("well formed");
        assert_eq!(whole, [r#"{"a":"]}\"[{\\","b":[1,{"c":2}]}"#, r#"{"d":"é"}"#, "{}"]);
        for chunk in 1..json.len() {
            assert_eq!(split(json, chunk).expect("well formed"), whole, "chunks of {chunk}");
        }
        assert_eq!(split("[]", 1), Ok(vec![]));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: if std::env::var_os("SKEP_SWEEPS").is_some() { 48 } else { 6 }, failure_persistence: None, ..ProptestConfig::default() })]

        /// The result must not depend on the element sizes or the chunk boundaries.
        #[test]
        fn parses_elements_of_any_size_in_chunks_of_any_size(
            sizes in prop::collection::vec(0_u32..23, 1..7),
            chunks in prop::collection::vec(0_u32..19, 1..6),
            salt in 0_usize..1_000,
        ) {
            let element = |(i, size): (usize, &u32)| {
                let length = (1_usize << size) - salt % (1 << size).min(700);
                // Include quotes, brackets, and escapes that could be mistaken for the end.
                let unusual = r#"}\"]{x\\,["#;
                let text = unusual.repeat(length / unusual.len() + 2);
                let text = format!("{}é", &text[(i + salt) % unusual.len()..][..length]);
                serde_json::json!({ "i": i, "text": text, "in": [{ "deep": {} }] }).to_string()
            };
            let elements: Vec<String> = sizes.iter().enumerate().map(element).collect();
            // Mix in values of similar size that are not objects.
            let unusual = elements.iter().zip(&sizes).flat_map(|(element, size)| [
                serde_json::json!(element).to_string(),
                format!("[{element},{size}]"),
                ["null", "-17.5e-3", "true"][*size as usize % 3].to_owned(),
            ]);
            let unusual: Vec<String> = unusual.collect();
            let mixed: Vec<&str> = elements.iter().enumerate()
                .flat_map(|(i, e)| [&**e, &*unusual[(i + salt) % unusual.len()]]).collect();
            let json = format!(" [{}]\n", mixed.join(" ,\n"));
            // Limit the test to about 100,000 chunks so that large inputs stay fast.
            let min_chunk_size = json.len() / 100_000 + 1;
            let mut parser = ArrayParser::default();
            let mut rest = json.as_bytes();
            let mut read = Vec::new();
            for size in chunks.iter().cycle() {
                let (chunk, more) = rest.split_at((1_usize << size).max(min_chunk_size).min(rest.len()));
                parser.feed(chunk, |element| collect_element(element, &mut read)).expect("a list");
                rest = more;
                if rest.is_empty() {
                    break;
                }
            }
            prop_assert_eq!(parser.finish(), Ok(()));
            prop_assert!(read == elements, "{} elements of {}", read.len(), elements.len());
            prop_assert_eq!(parser.decode_errors().count, elements.len() as u64);
        }
    }

    #[test]
    fn malformed_element_is_skipped_at_any_chunk_size() {
        let json = r#"[{"a":1},{"a":[}]},{"b":tru},{"c":"x}"},{"d":nope"}"},{}]"#;
        let whole = split(json, 1000);
        for chunk in 1..json.len() {
            assert_eq!(split(json, chunk), whole, "chunks of {chunk}");
        }
        let json = r#"[{"a":1},{"b":tru},{"c":"x}"},{"d":nope},{}]"#;
        let mut parser = ArrayParser::default();
        parser
            .feed(json.as_bytes(), |element| collect_element(element, &mut Vec::new()))
            .expect("a list");
        assert_eq!(parser.decode_errors().count, 2);
        assert!(
            parser
                .decode_errors()
                .first_error
                .as_deref()
                .is_some_and(|error| error.contains("expected"))
        );
    }

    fn split_with_errors(
        json: &str,
        chunk: usize,
    ) -> Result<(Vec<String>, DecodeErrors), DecodeError> {
        let mut parser = ArrayParser::default();
        let mut out = Vec::new();
        for bytes in json.as_bytes().chunks(chunk) {
            parser.feed(bytes, |element| collect_element(element, &mut out))?;
        }
        parser.finish().map(|()| (out, parser.decode_errors().clone()))
    }

    #[test]
    fn non_object_element_is_skipped_and_counted() {
        for (unusual, kind) in [
            ("null", "null"),
            ("true", "a boolean"),
            ("false", "a boolean"),
            ("-1.5e3", "a number"),
            ("0", "a number"),
            (r#""""#, "a string"),
            (r#""a]},{\"\\""#, "a string"),
            ("[]", "an array"),
            (r#"[[1,"]"],{"a":[]}]"#, "an array"),
        ] {
            for json in [
                format!(r#"[{{"a":1}},{unusual},{{"b":2}}]"#),
                format!("[{unusual} ,{{\"a\":1}}\n,{unusual},{{\"b\":2}}, {unusual}]\n"),
            ] {
                let whole = split_with_errors(&json, 1000).expect("a list");
                assert_eq!(whole.0, [r#"{"a":1}"#, r#"{"b":2}"#], "{json}");
                assert_eq!(whole.1.count, if json.ends_with('\n') { 3 } else { 1 }, "{json}");
                let expected = format!("expected an object, found {kind}");
                assert_eq!(whole.1.first_error.as_deref(), Some(&*expected), "{json}");
                for chunk in 1..json.len() {
                    assert_eq!(
                        split_with_errors(&json, chunk).as_ref(),
                        Ok(&whole),
                        "{json} by {chunk}"
                    );
                }
            }
        }
    }

    #[test]
    fn invalid_utf8_is_replaced_without_losing_elements() {
        let json =
            [&b"[{\"a\":\"x\xff\xc3\"},{\"b\":\"\xc3\xa9\"},{\"c\":tru},{\"d\":1}]"[..]].concat();
        let read = |chunk: usize| {
            let mut parser = ArrayParser::default();
            let mut out = Vec::new();
            for bytes in json.chunks(chunk) {
                parser.feed(bytes, |element| collect_element(element, &mut out)).expect("a list");
            }
            (out, parser.decode_errors().count)
        };
        let expected = ["{\"a\":\"x\u{fffd}\u{fffd}\"}", r#"{"b":"é"}"#, r#"{"d":1}"#];
        for chunk in 1..=json.len() {
            assert_eq!(read(chunk), (expected.map(str::to_owned).to_vec(), 1), "chunks of {chunk}");
        }
    }

    #[test]
    fn oversized_element_is_rejected() {
        let mut parser = ArrayParser::default();
        let chunk = vec![b'x'; 1 << 20];
        parser.feed(b"[{\"a\":\"", |_| Err(eof())).expect("an incomplete element is not an error");
        let fed = (0..64).take_while(|_| parser.feed(&chunk, |_| Err(eof())).is_ok()).count();
        assert_eq!(
            fed,
            (MAX_ELEMENT_BYTES >> 20) - 1,
            "should fail once the element exceeds 16 MiB"
        );
        let single_chunk = [b"[{\"a\":\"".to_vec(), vec![b'x'; MAX_ELEMENT_BYTES]].concat();
        assert!(ArrayParser::default().feed(&single_chunk, |_| Err(eof())).is_err());
    }

    #[test]
    fn non_array_or_truncated_input_is_rejected() {
        for json in ["{}", "hello", "[{}", "", "<html>", "null", "null\n", "null[{}]", "[hello]"] {
            assert!(split(json, 3).is_err(), "{json}");
        }
        for json in
            ["[nu", "[\"a", "[1", "[[]", "[,\"a\"", "1", "\"[]\"", "[{}}", "[{}:{}]", "[{}]:"]
        {
            assert!(split(json, 2).is_err(), "{json}");
        }
    }
}
