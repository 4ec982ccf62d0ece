//! The description of a spec field, and lookups in the field table.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::{
    element::Element,
    path::child_path,
    table::{ANYWHERE, SPEC},
    units::{Quantity, Unit},
};

/// One row of the field table.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    /// The name in the Engine API, or `*` for the elements of a list or map.
    pub name: &'static str,
    pub kind: Kind,
    pub children: &'static [Field],
    /// The name shown to users, such as `memory limit`.
    pub label: Option<&'static str>,
    /// The label of one element, for a list or map whose changes are described element by element.
    pub element_label: Option<&'static str>,
    pub topic: Topic,
    /// The `docker service update` flag that sets the field or adds an element.
    pub flag: Option<&'static str>,
    /// The flag that removes an element.
    pub remove_flag: Option<&'static str>,
    pub fallback: Fallback,
    /// Whether zero, false or an empty value has a different effect than omitting the field.
    pub is_zero_significant: bool,
    /// The value of the field if its section is present but the field is not.
    pub(super) implied: Option<Implied>,
    /// The smallest and the largest meaningful number.
    pub range: (i64, u64),
    /// The smallest number other than zero that the engine accepts, if the engine checks it.
    pub engine_min: Option<u64>,
    pub support: Support,
    /// The consequence if the engine drops the field, where that is unsafe.
    pub danger: Option<&'static str>,
}

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Choice(Choice),
    Bool,
    Integer(Unit),
    /// A number from 0 to 1.
    Ratio,
    /// A list of arguments, which are only meaningful together and can contain secrets.
    CommandLine,
    List(Element),
    /// A map with user-defined keys, in which every entry is significant.
    Map,
    /// An object whose fields are all listed in the table.
    Section,
    /// An object that may also have fields that the table does not list.
    OpenSection,
    Unknown,
}

/// The allowed values of a string field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Choice {
    pub values: &'static [&'static str],
    pub case: Case,
    /// The minor API versions that introduced the last few values.
    pub added_in: &'static [u32],
}

/// How the engine matches a value against a [`Choice`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    Exact,
    /// The engine converts the value to lowercase, and rejects it if it is unknown.
    Lowercased,
    /// The engine converts the value to lowercase, and silently replaces it with the first choice
    /// if it is unknown.
    Lenient,
}

/// What applies when a field is omitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// Zero, false or an empty value.
    Zero,
    Text(&'static str),
    Number(u64),
    ReplicatedMode,
    /// The image or the node decides. Holds the flag value that comes closest to omitting it.
    Inherited(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Implied {
    Number(u64),
    /// The value of the named field in the same section.
    SameAs(&'static str),
}

/// The API versions that store a field. The others accept the field and silently drop it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Always,
    /// Holds the first minor version, such as 44 for API 1.44.
    Since(u32),
    Never,
}

/// What a change to a field is about, most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// The image's repository or tag.
    Image,
    /// The digest of an image whose tag is unchanged.
    ImageDigest,
    Replicas,
    Env,
    Command,
    Constraint,
    Other,
}

impl Field {
    /// Returns the root of the table, which stands for a whole spec.
    pub fn root() -> &'static Self {
        &SPEC
    }

    /// Returns the field at a path, such as `EndpointSpec.Ports.*.Protocol`.
    pub fn at(path: &str) -> &'static Self {
        path.split('.').fold(Self::root(), |field, name| field.child(name))
    }

    /// Returns every field with its path, in table order.
    pub fn all() -> impl Iterator<Item = (&'static str, &'static Self)> {
        fn collect(path: &str, parent: &Field, all: &mut Vec<(String, &'static Field)>) {
            for field in parent.children {
                let path = child_path(path, field.name);
                all.push((path.clone(), field));
                collect(&path, field, all);
            }
        }
        static ALL: LazyLock<Vec<(String, &Field)>> = LazyLock::new(|| {
            let mut all = Vec::new();
            collect("", Field::root(), &mut all);
            all
        });
        ALL.iter().map(|(path, field)| (path.as_str(), *field))
    }

    /// Returns the child `name` if the table lists it here.
    pub fn listed_child(&self, name: &str) -> Option<&'static Self> {
        self.children.iter().find(|field| field.name == name || field.name == "*")
    }

    /// Returns the child `name`. Its kind is [`Kind::Unknown`] if nothing is known about it.
    pub fn child(&self, name: &str) -> &'static Self {
        static UNKNOWN: Field = Field::new("", Kind::Unknown);
        let by_name = || ANYWHERE.iter().find(|field| field.name == name);
        self.listed_child(name).or_else(by_name).unwrap_or(&UNKNOWN)
    }

    /// Returns the field that describes the elements of this list.
    pub fn item(&self) -> &'static Self {
        self.child("*")
    }

    /// Returns true for a list whose order has no effect.
    pub fn is_unordered(&self) -> bool {
        matches!(self.kind, Kind::List(element) if element.is_unordered())
    }

    /// Returns the value that is equivalent to omitting the field, or null if there is none.
    pub fn default_value(&self) -> Value {
        match self.fallback {
            Fallback::Zero | Fallback::Inherited(_) => Value::Null,
            Fallback::Text(text) => text.into(),
            Fallback::Number(number) => number.into(),
            Fallback::ReplicatedMode => json!({ "Replicated": {} }),
        }
    }

    /// Returns `value` with this field's unit. A negative number, such as -1 for unlimited, is not
    /// a quantity.
    pub fn quantity(&self, value: &Value) -> Option<Quantity> {
        let Kind::Integer(unit) = self.kind else { return None };
        Some(Quantity { amount: value.as_u64()?, unit })
    }

    pub(super) const fn new(name: &'static str, kind: Kind) -> Self {
        Self {
            name,
            kind,
            children: &[],
            label: None,
            element_label: None,
            topic: Topic::Other,
            flag: None,
            remove_flag: None,
            fallback: Fallback::Zero,
            is_zero_significant: false,
            implied: None,
            range: (0, u64::MAX),
            engine_min: None,
            support: Support::Always,
            danger: None,
        }
    }

    pub(super) const fn label(self, label: &'static str) -> Self {
        Self { label: Some(label), ..self }
    }

    pub(super) const fn each(self, element_label: &'static str) -> Self {
        Self { element_label: Some(element_label), ..self }
    }

    pub(super) const fn topic(self, topic: Topic) -> Self {
        Self { topic, ..self }
    }

    pub(super) const fn flag(self, flag: &'static str) -> Self {
        Self { flag: Some(flag), ..self }
    }

    pub(super) const fn flags(self, add: &'static str, remove: &'static str) -> Self {
        Self { flag: Some(add), remove_flag: Some(remove), ..self }
    }

    pub(super) const fn or(self, fallback: Fallback) -> Self {
        Self { fallback, ..self }
    }

    pub(super) const fn zero_matters(self) -> Self {
        Self { is_zero_significant: true, ..self }
    }

    pub(super) const fn implied(self, implied: Implied) -> Self {
        Self { implied: Some(implied), ..self }
    }

    pub(super) const fn range(self, min: i64, max: u64) -> Self {
        Self { range: (min, max), ..self }
    }

    pub(super) const fn engine_min(self, min: u64) -> Self {
        Self { engine_min: Some(min), ..self }
    }

    pub(super) const fn stored(self, support: Support) -> Self {
        Self { support, ..self }
    }

    pub(super) const fn danger(self, consequence: &'static str) -> Self {
        Self { danger: Some(consequence), ..self }
    }
}

/// Returns the label for the field at `path`. A field without a label is shown by its path, so that
/// it can be found in the spec.
pub fn field_label(path: &str) -> String {
    let mut field = Field::root();
    let mut rest = Some(path);
    while let Some(names) = rest {
        // The key of a map entry can contain dots.
        if let (Kind::Map, Some(label)) = (field.kind, field.label) {
            return format!("{label} {names}");
        }
        let split = names.split_once('.');
        field = field.child(split.map_or(names, |(name, _)| name));
        rest = split.map(|(_, rest)| rest);
    }
    let short = path.strip_prefix("TaskTemplate.").unwrap_or(path);
    field.label.unwrap_or(short.strip_prefix("ContainerSpec.").unwrap_or(short)).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_fields_get_a_label_and_unknown_fields_keep_their_path() {
        for (path, label) in [
            ("TaskTemplate.Resources.Limits.MemoryBytes", "memory limit"),
            ("TaskTemplate.ContainerSpec.Args", "command"),
            ("TaskTemplate.ContainerSpec.Healthcheck.StartPeriod", "health check start period"),
            ("TaskTemplate.LogDriver.Options.max-size", "log option max-size"),
            ("TaskTemplate.LogDriver.Options.a.b", "log option a.b"),
            ("UpdateConfig.FailureAction", "update failure action"),
            ("TaskTemplate.New.Thing", "New.Thing"),
        ] {
            assert_eq!(field_label(path), label);
        }
    }

    #[test]
    fn every_row_is_found_by_its_path_and_is_consistent() {
        for (path, field) in Field::all() {
            assert!(std::ptr::eq(Field::at(path), field), "{path} is shadowed");
            let is_collection = matches!(field.kind, Kind::List(_) | Kind::Map);
            assert_eq!(
                field.remove_flag.is_some(),
                is_collection && field.flag.is_some(),
                "{path}"
            );
        }
    }
}
