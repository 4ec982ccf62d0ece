//! Extracts identifying fields from objects that fail to decode.

use std::{collections::HashMap, sync::Arc};

use serde_json::value::RawValue;
use skep_base::text::truncate_message;
use skep_cluster::STACK_LABEL;

use super::{check_id, parse_leading_value};

type RawFields<'a> = HashMap<String, &'a RawValue>;

/// The ID and name of an object whose other fields may be invalid.
pub(super) struct ObjectIdentity {
    pub id: Arc<str>,
    pub name: Arc<str>,
}

impl ObjectIdentity {
    /// Extracts the ID and name of the object at the start of `text`. `field` is the path to the
    /// name, such as `Name` or `Spec.Name`.
    pub fn read(text: &str, field: &str) -> Option<Self> {
        let (object, _) = parse_leading_value::<RawFields<'_>>(text).ok()?;
        let string = |raw: &RawValue| serde_json::from_str::<String>(raw.get()).ok();
        let id = object.get("ID").or(object.get("Id")).and_then(|id| string(id));
        let id = id.filter(|id| check_id(id).is_ok())?;
        let name = match field.split_once('.') {
            None => string(object.get(field)?),
            Some((part, field)) => {
                let part: RawFields<'_> = serde_json::from_str(object.get(part)?.get()).ok()?;
                string(part.get(field)?)
            }
        };
        let name = name.filter(|name| !name.is_empty())?;
        Some(Self { id: id.into(), name: truncate_message(&name).into() })
    }
}

/// Returns the stack name of the service at the start of `text`, even if other fields are invalid.
pub(super) fn stack_of(text: &str) -> Option<Arc<str>> {
    let label = ["Spec", "Labels", STACK_LABEL].into_iter().try_fold(text, |text, field| {
        let (mut fields, _) = parse_leading_value::<RawFields<'_>>(text).ok()?;
        fields.remove(field).map(RawValue::get)
    });
    Some(truncate_message(&serde_json::from_str::<String>(label?).ok()?).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(json: &str) -> Option<String> {
        ObjectIdentity::read(json, "Spec.Name").map(|named| format!("{}: {}", named.id, named.name))
    }

    #[test]
    fn name_is_extracted_when_other_fields_are_invalid() {
        let malformed =
            r#"{"Version":-1,"ID":"s1","Endpoint":[1],"Spec":{"Mode":7,"Name":"web"}},{"#;
        assert_eq!(name(malformed).as_deref(), Some("s1: web"));
        for json in [
            r#"{"ID":"s1","Spec":{"Name":7}}"#,
            r#"{"ID":"s1","Spec":{"Name":""}}"#,
            r#"{"ID":"","Spec":{"Name":"web"}}"#,
            r#"{"ID":7,"Spec":{"Name":"web"}}"#,
            r#"{"ID":"s1","Spec":null}"#,
            r#"{"Spec":{"Name":"web"}}"#,
            r#"{"ID":"s1","Spec":{"Name":"web""#,
            "7",
            "",
        ] {
            assert_eq!(name(json), None, "{json}");
        }
    }
}
