//! Injects terminal escape sequences into responses to test that skep sanitizes them. Enum values,
//! IDs and timestamps are left unchanged.

use axum::{body::Body, http::header, response::Response};
use serde_json::Value;

/// The suffix appended to every name. It contains C0 and C1 sequences that set the title, write to
/// the clipboard, move the cursor and change colors, followed by bidirectional, invisible and
/// joining characters and line breaks. It has no NUL, so it can be passed as a command argument.
pub const NAME: &str = "~\u{1b}]0;pwned\u{7}\u{1b}]52;c;cHduZWQ=\u{1b}\\\u{1b}[7777;1H\u{1b}[7777m\u{9b}7777m\u{9d}0;pwned\u{9c}\u{8}\u{7f}\u{202e}\u{2066}\u{200b}\u{200d}\u{fe0f}\u{feff}\u{e0041}\u{2028}\r\npwned~";

/// The suffix appended to every other string.
pub const TEXT_SUFFIX: &str = "~\0\u{1b}]0;pwned\u{7}\u{1b}]52;c;cHduZWQ=\u{1b}\\\u{1b}[7777;1H\u{1b}[7777m\u{9b}7777m\u{9d}0;pwned\u{9c}\u{8}\u{7f}\u{202e}\u{2066}\u{200b}\u{200d}\u{fe0f}\u{feff}\u{e0041}\u{2028}\r\npwned~";

/// The suffix appended to every log line. It includes invalid UTF-8.
pub(super) const LOG_LINE_SUFFIX: &[u8] =
    b"~\0\x1b]0;pwned\x07\x1b]52;c;cHduZWQ=\x1b\\\x1b[7777;1H\x1b[7777m\
    \x9b7777m\x9d0;pwned\x9c\xc2\x9b7777m\x08\x7f\xe2\x80\xae\xe2\x80\x8b\xff\rpwned~\r";

/// Fields that stay unchanged because skep must be able to parse their values.
const PRESERVED_FIELDS: &[&str] = &[
    "Action",
    "ApiVersion",
    "Availability",
    "Condition",
    "DesiredState",
    "FailureAction",
    "LocalNodeState",
    "MinAPIVersion",
    "Mode",
    "Order",
    "Protocol",
    "PublishMode",
    "Reachability",
    "Role",
    "Scope",
    "State",
    "SystemTime",
    "Timestamp",
    "Type",
    "scope",
];

/// Appends the hostile suffixes to the strings in a JSON response.
pub(super) async fn poison(response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    let has_known_length = axum::body::HttpBody::size_hint(&body).exact().is_some();
    if !has_known_length {
        return Response::from_parts(parts, body);
    }
    let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    let Ok(mut value) = serde_json::from_slice::<Value>(&bytes) else {
        return Response::from_parts(parts, Body::from(bytes));
    };
    poison_value("", &mut value);
    parts.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(parts, Body::from(value.to_string()))
}

/// Appends the hostile suffixes to the strings in an event.
pub(super) fn poison_event(line: &str) -> String {
    let mut value: Value = serde_json::from_str(line).unwrap_or_default();
    poison_value("", &mut value);
    value.to_string()
}

fn poison_value(key: &str, value: &mut Value) {
    match value {
        // Leave empty strings empty.
        Value::String(text) if !text.is_empty() && !is_preserved(key) => {
            *text += if key == "Name" { NAME } else { TEXT_SUFFIX };
        }
        Value::Array(items) => items.iter_mut().for_each(|item| poison_value(key, item)),
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut() {
                poison_value(name, field);
            }
            if key == "Labels" {
                fields.insert(TEXT_SUFFIX.into(), TEXT_SUFFIX.into());
            }
        }
        _ => {}
    }
}

fn is_preserved(key: &str) -> bool {
    key.ends_with("ID")
        || key.ends_with("Id")
        || key.ends_with("At")
        || PRESERVED_FIELDS.contains(&key)
}
