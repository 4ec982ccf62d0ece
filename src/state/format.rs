//! The JSON format of stored records. Each record carries its own format version.

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, value::RawValue};
use skep_base::text::sanitize_json;

/// The current format version. Records from skep 0.1.0 have the same fields but no version.
const FORMAT_VERSION: u64 = 1;

/// The version field of a record.
#[derive(Deserialize)]
struct Format {
    #[serde(default)]
    format: u64,
}

/// Serializes a record as one line, escaping characters that are unsafe to print in a terminal.
pub fn write<T: Serialize>(record: &T) -> serde_json::Result<String> {
    let mut line = Map::new();
    line.insert("format".into(), FORMAT_VERSION.into());
    if let Value::Object(fields) = serde_json::to_value(record)? {
        line.extend(fields);
    }
    Ok(sanitize_json(&serde_json::to_string(&line)?).into_owned())
}

/// Parses a record. Returns `None` if it is invalid or has a newer format version.
pub fn read<T: DeserializeOwned>(text: &str) -> Option<T> {
    let Format { format } = serde_json::from_str(text).ok()?;
    (format <= FORMAT_VERSION).then(|| serde_json::from_str(text).ok()).flatten()
}

/// Serializes records as a JSON array.
pub fn write_all<T: Serialize>(records: &[T]) -> serde_json::Result<String> {
    let lines: Vec<String> = records.iter().map(write).collect::<serde_json::Result<_>>()?;
    Ok(format!("[{}]", lines.join(",\n")))
}

/// Parses a JSON array of records, skipping any that are unreadable.
pub fn read_all<T: DeserializeOwned>(text: &str) -> Vec<T> {
    let records: Vec<Box<RawValue>> = serde_json::from_str(text).unwrap_or_default();
    records.iter().filter_map(|record| read(record.get())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Dog {
        name: String,
    }

    #[test]
    fn unreadable_records_are_skipped() {
        let text = r#"[{"name":"old"},{"format":1,"name":"now"},{"format":2,"name":"later"},7,{}]"#;
        let names: Vec<String> = read_all(text).into_iter().map(|d: Dog| d.name).collect();
        assert_eq!(names, ["old", "now"]);
        assert_eq!(read_all::<Dog>("{ half"), []);
    }
}
