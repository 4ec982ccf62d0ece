//! Parses YAML within limits on its depth and size.
//!
//! An alias shares the node of its anchor until the whole text is known to be within the limits. As
//! a result, a rejected text is never expanded.

use std::{collections::HashMap, fmt, rc::Rc};

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, Tag};
use serde::de::{self, Deserialize, DeserializeSeed, VariantAccess};
use serde_norway::{
    Deserializer, Mapping, Value,
    value::{self, TaggedValue},
};

const MAX_DEPTH: usize = 128;
const MAX_VALUES: usize = 250_000;
const MAX_TEXT_BYTES: usize = 32 << 20;
/// Maximum length of a text for the lenient parser, which stores all events before it checks any.
const MAX_LENIENT_LEN: usize = 512 << 10;
/// Maximum of that length times the opening brackets, which bounds the lenient parser's time.
const MAX_LENIENT_COST: usize = 100_000_000;

/// The reason why a text was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("{0}")]
    Syntax(String),
    #[error("the YAML is nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("the YAML has more than {MAX_VALUES} keys and values, with its aliases expanded")]
    TooManyValues,
    #[error("the YAML has more than {} MiB of text, with its aliases expanded", MAX_TEXT_BYTES >> 20)]
    TooMuchText,
    #[error("the YAML has too many levels, or too many keys and values with its aliases expanded")]
    TooComplex,
}

/// A text that is invalid or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct Error {
    /// The 1-based line number.
    pub line: usize,
    pub reason: Reason,
}

/// An amount of YAML, with its aliases expanded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    values: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, other: Self) -> Result<(), Reason> {
        self.values += other.values;
        self.bytes += other.bytes;
        if self.values > MAX_VALUES {
            return Err(Reason::TooManyValues);
        }
        if self.bytes > MAX_TEXT_BYTES {
            return Err(Reason::TooMuchText);
        }
        Ok(())
    }
}

/// Returns the documents in `text`, and adds their size to `total`, which the limits apply to.
pub fn parse(text: &str, total: &mut Size) -> Result<Vec<Value>, Error> {
    let text = text.trim_start_matches('\u{feff}');
    let before = *total;
    match parse_strictly(text, total) {
        Err(error) if matches!(error.reason, Reason::Syntax(_)) => {
            *total = before;
            parse_leniently(text, total).map_err(|limit| match limit {
                Some(reason) => Error { line: 1, reason },
                None => error,
            })
        }
        parsed => parsed,
    }
}

/// Parses the slightly invalid YAML that Docker accepts, such as `[a]#comment`. The error has the
/// limit that was exceeded, if any.
fn parse_leniently(text: &str, total: &mut Size) -> Result<Vec<Value>, Option<Reason>> {
    let brackets = text.matches(['[', '{']).count() - text.matches("${").count();
    if text.len() > MAX_LENIENT_LEN || text.len().saturating_mul(brackets) > MAX_LENIENT_COST {
        return Err(None);
    }

    // Skipping a document checks its syntax without expanding an alias.
    for document in Deserializer::from_str(text) {
        de::IgnoredAny::deserialize(document).or(Err(None))?;
    }
    for document in Deserializer::from_str(text) {
        if Measure(total).deserialize(document).is_err() {
            // The deserializer has limits of its own, which may apply first.
            return Err(total.add(Size::default()).err().or(Some(Reason::TooComplex)));
        }
    }
    Deserializer::from_str(text)
        .map(|document| Value::deserialize(document).or(Err(None)))
        .collect()
}

fn parse_strictly(text: &str, total: &mut Size) -> Result<Vec<Value>, Error> {
    let mut tree = Tree::default();
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| Error {
            line: error.marker().line(),
            reason: match error.kind() {
                ErrorKind::RecursionLimitExceeded => Reason::TooDeep,
                _ => Reason::Syntax(error.info()),
            },
        })?;
        let line = span.start.line();
        tree.push(&event, line, total).map_err(|reason| Error { line, reason })?;
    }
    tree.documents.iter().map(|document| document.expand()).collect()
}

/// Adds the size of a value to a total without storing the value, and stops at a limit.
struct Measure<'s>(&'s mut Size);

impl Measure<'_> {
    fn count<E: de::Error>(&mut self, bytes: usize) -> Result<(), E> {
        self.0.add(Size { values: 1, bytes }).map_err(E::custom)
    }
}

impl<'de> DeserializeSeed<'de> for Measure<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

/// Implements the visitor methods for the scalars that hold no text.
macro_rules! count_scalars {
    ($($method:ident($($kind:ty)?)),*) => {
        $(fn $method<E: de::Error>(mut self $(, _: $kind)?) -> Result<(), E> {
            self.count(0)
        })*
    };
}

impl<'de> de::Visitor<'de> for Measure<'_> {
    type Value = ();

    count_scalars!(visit_unit(), visit_none(), visit_bool(bool), visit_f64(f64));
    count_scalars!(visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128));

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML value")
    }

    fn visit_str<E: de::Error>(mut self, text: &str) -> Result<(), E> {
        self.count(text.len())
    }

    fn visit_seq<A: de::SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(Measure(self.0))?.is_some() {}
        self.count(0)
    }

    fn visit_map<A: de::MapAccess<'de>>(mut self, mut entries: A) -> Result<(), A::Error> {
        while entries.next_key_seed(Measure(self.0))?.is_some() {
            entries.next_value_seed(Measure(self.0))?;
        }
        self.count(0)
    }

    fn visit_enum<A: de::EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        let ((), value) = tagged.variant_seed(Measure(self.0))?;
        value.newtype_variant_seed(self)
    }
}

enum Content {
    Scalar { text: Box<str>, is_plain: bool },
    Sequence,
    Mapping,
}

struct Node {
    content: Content,
    /// The items of a sequence, or the alternating keys and values of a mapping.
    children: Vec<Rc<Node>>,
    tag: Option<Box<Tag>>,
    /// The ID of the node's anchor.
    anchor: Option<usize>,
    line: usize,
    size: Size,
    /// The number of levels below this node.
    height: usize,
}

#[derive(Default)]
struct Tree {
    documents: Vec<Rc<Node>>,
    /// The nodes that have started but not ended, outermost first.
    open: Vec<Node>,
    anchors: HashMap<usize, Rc<Node>>,
}

impl Tree {
    fn push(&mut self, event: &Event<'_>, line: usize, total: &mut Size) -> Result<(), Reason> {
        if let Some(anchor) = event.alias_id() {
            // An alias inside its own anchor would be nested without end.
            let node = Rc::clone(self.anchors.get(&anchor).ok_or(Reason::TooDeep)?);
            total.add(node.size)?;
            return self.attach(node);
        }
        let content = match (event, event.scalar()) {
            (_, Some((text, style))) => Content::Scalar {
                text: text.into(),
                is_plain: matches!(style, ScalarStyle::Plain { .. }),
            },
            (Event::SequenceStart { .. }, _) => Content::Sequence,
            (Event::MappingStart { .. }, _) => Content::Mapping,
            (Event::SequenceEnd { .. } | Event::MappingEnd { .. }, _) => return self.close(),
            _ => return Ok(()),
        };
        if self.open.len() > MAX_DEPTH {
            return Err(Reason::TooDeep);
        }

        let anchor = event.anchor_id();
        let tag = event.tag().cloned().map(Box::new);
        let tag_len = tag.as_ref().map_or(0, |tag| tag.handle().len() + tag.suffix().len());
        let text_len =
            if let Content::Scalar { text, .. } = &content { Some(text.len()) } else { None };
        let size = Size { values: 1, bytes: tag_len + text_len.unwrap_or(0) };
        total.add(size)?;
        self.open.push(Node { content, children: Vec::new(), tag, anchor, line, size, height: 0 });
        if text_len.is_some() { self.close() } else { Ok(()) }
    }

    /// Ends the innermost open node.
    fn close(&mut self) -> Result<(), Reason> {
        let Some(node) = self.open.pop().map(Rc::new) else { return Ok(()) };
        if let Some(anchor) = node.anchor {
            self.anchors.insert(anchor, Rc::clone(&node));
        }
        self.attach(node)
    }

    fn attach(&mut self, node: Rc<Node>) -> Result<(), Reason> {
        if self.open.len() + node.height > MAX_DEPTH {
            return Err(Reason::TooDeep);
        }
        match self.open.last_mut() {
            Some(parent) => {
                parent.size.add(node.size)?;
                parent.height = parent.height.max(node.height + 1);
                parent.children.push(node);
            }
            None => self.documents.push(node),
        }
        Ok(())
    }
}

impl Node {
    fn expand(&self) -> Result<Value, Error> {
        let value = match &self.content {
            Content::Scalar { text, is_plain } => self.resolve(text, *is_plain),
            Content::Sequence => {
                let items = self.children.iter().map(|item| item.expand());
                Value::Sequence(items.collect::<Result<_, _>>()?)
            }
            Content::Mapping => Value::Mapping(self.expand_entries()?),
        };
        Ok(match self.local_tag() {
            Some(tag) => Value::Tagged(Box::new(TaggedValue { tag, value })),
            None => value,
        })
    }

    fn expand_entries(&self) -> Result<Mapping, Error> {
        let mut mapping = Mapping::with_capacity(self.children.len() / 2);
        for [key, value] in self.children.as_chunks().0 {
            if mapping.insert(key.expand()?, value.expand()?).is_some() {
                let message = match &key.content {
                    Content::Scalar { text: name, .. } => {
                        format!("duplicate entry with key {name:?}")
                    }
                    Content::Sequence | Content::Mapping => "duplicate entry".into(),
                };
                return Err(Error { line: key.line, reason: Reason::Syntax(message) });
            }
        }
        Ok(mapping)
    }

    /// Returns the node's tag if an application defines it, as Compose does for `!reset`.
    fn local_tag(&self) -> Option<value::Tag> {
        let tag = self.tag.as_ref().filter(|tag| tag.handle() == "!")?;
        Some(value::Tag::new(format!("!{}", tag.suffix())))
    }

    /// Gives a scalar its type in YAML's core schema.
    fn resolve(&self, text: &str, is_plain: bool) -> Value {
        let is_string = match &self.tag {
            Some(tag) if tag.handle() != "!" => {
                !matches!(tag.core_suffix(), Some("null" | "bool" | "int" | "float"))
            }
            _ => !is_plain,
        };
        if is_string {
            return text.into();
        }
        match text {
            "" | "~" | "null" | "Null" | "NULL" => Value::Null,
            "true" | "True" | "TRUE" => Value::Bool(true),
            "false" | "False" | "FALSE" => Value::Bool(false),
            _ => text.parse().map_or_else(|_| text.into(), Value::Number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_yaml_has_the_same_values_as_in_serde() {
        for text in [
            "a: [1, -2, 0x1f, 0o7, 007, 1.5, 1e3, .inf, '1', yes, True, ~, '', 80:80, 1_000]\nb:\n",
            "\u{feff}a: |\r\n  one\r\n  two\r\nb: >-\r\n  x\r\n  y\r\n",
            "x: &x { a: [1] }\ny: { <<: *x, b: *x }\nz:\n  <<: [*x]\n",
            "a: !reset []\nb: !override { c: 1 }\nd: !reset null\ne: !reset\nf: !!str 1\ng: !!int '2'",
            "---\ntest: [\n  'a',\n  \"b\"\n]\nc: \"one\n  two\"\n...\n",
            "a:\n  test: [\n  'a',\n  'b'\n  ]\n  c:\td\n",
            "a: [b]#comment\nc: !reset [\n\t'd', -, 1.5, ~]",
        ] {
            let expected: Value =
                serde_norway::from_str(text.trim_start_matches('\u{feff}')).unwrap();
            assert_eq!(parse(text, &mut Size::default()), Ok(vec![expected]), "{text}");
        }
    }

    #[test]
    fn limits_apply_to_the_total_of_several_texts() {
        let text = format!("a: &a {}\nb: [{}]", "x".repeat(1 << 20), "*a, ".repeat(20));
        let mut total = Size::default();
        assert!(parse(&text, &mut total).is_ok());
        assert_eq!(parse(&text, &mut total).unwrap_err().reason, Reason::TooMuchText);
    }
}
