//! Decides which values of variables a command's output shows. Output that outlives the terminal
//! shows only those that are known to be harmless, unless the user has passed `--reveal`.

use std::{
    borrow::Cow,
    io::{self, IsTerminal},
    sync::atomic::{AtomicBool, Ordering},
};

use serde_json::Value;
use skep_cluster::spec::Disclosure;

use super::table::json_text;

static IS_REVEALED: AtomicBool = AtomicBool::new(false);

/// Applies `--reveal` to all further output.
pub fn reveal_values() {
    IS_REVEALED.store(true, Ordering::Relaxed);
}

/// Returns the rule for JSON and reports, which are passed on even from a terminal.
pub fn for_documents() -> Disclosure {
    if IS_REVEALED.load(Ordering::Relaxed) {
        Disclosure::AsOnScreen
    } else {
        Disclosure::HarmlessOnly
    }
}

/// Returns true if text that is written to `stream` is only shown, and not stored.
pub fn is_screen(stream: &impl IsTerminal) -> bool {
    // A CI job may get a terminal, but its output is stored all the same.
    let is_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty());
    stream.is_terminal() && !is_ci
}

/// Returns the rule for text that is written to `stream`.
pub fn for_stream(stream: &impl IsTerminal) -> Disclosure {
    if is_screen(stream) { Disclosure::AsOnScreen } else { for_documents() }
}

/// Prepares text that describes changes for standard output.
pub fn disclosed_text(text: &str) -> String {
    for_stream(&io::stdout()).apply(text).into_owned()
}

/// Formats JSON whose strings describe changes.
pub fn disclosed_json_text(value: Value) -> String {
    json_text(&disclosed_json(value))
}

/// Like [`disclosed_json_text`], for a part of a document.
pub fn disclosed_json(mut value: Value) -> Value {
    apply_to_strings(&mut value, for_documents());
    value
}

fn apply_to_strings(value: &mut Value, disclosure: Disclosure) {
    match value {
        Value::Object(map) => map.values_mut().for_each(|item| apply_to_strings(item, disclosure)),
        Value::Array(items) => items.iter_mut().for_each(|item| apply_to_strings(item, disclosure)),
        Value::String(text) => {
            if let Cow::Owned(filtered) = disclosure.apply(text) {
                *text = filtered;
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
