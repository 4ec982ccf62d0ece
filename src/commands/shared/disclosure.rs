//! Decides which values of a spec a command's output shows. Output that outlives the terminal
//! shows only those that are known to be harmless, unless the user has passed `--reveal`.

use std::{
    fmt,
    io::{self, IsTerminal},
    ops::Deref,
    sync::{
        LazyLock, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use serde_json::Value;
use skep_base::text::sanitize_json;
use skep_cluster::spec::{Disclosure, HiddenValues};

static IS_REVEALED: AtomicBool = AtomicBool::new(false);

/// The hidden values of every spec that the command has read or planned.
static HIDDEN: LazyLock<Mutex<HiddenValues>> = LazyLock::new(Mutex::default);

/// Hides `values` in all further output that outlives the terminal.
pub fn hide_from_output(values: &HiddenValues) {
    HIDDEN.lock().unwrap_or_else(PoisonError::into_inner).extend(values);
}

fn hidden_values() -> HiddenValues {
    HIDDEN.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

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

/// Returns `text` with the values that `stream` may show.
pub fn disclosed_text(stream: &impl IsTerminal, text: &str) -> String {
    match for_stream(stream) {
        Disclosure::AsOnScreen => text.to_owned(),
        Disclosure::HarmlessOnly => hidden_values().hide(text).into(),
    }
}

/// Returns a document, or a part of one, with the values that documents may show.
pub fn disclosed_json(mut value: Value) -> Value {
    if for_documents() == Disclosure::HarmlessOnly {
        hidden_values().hide_in_json(&mut value);
    }
    value
}

/// Text for standard output. Converting a string removes the values that must not be shown there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output(String);

impl Output {
    /// Formats a JSON document with indentation.
    pub fn json(value: Value) -> Self {
        Self(format!("{}\n", sanitize_json(&format!("{:#}", disclosed_json(value)))))
    }

    /// Formats one JSON document per line.
    pub fn json_lines(rows: impl Iterator<Item = Value>) -> Self {
        let line = |row| format!("{}\n", sanitize_json(&disclosed_json(row).to_string()));
        Self(rows.map(line).collect())
    }

    /// Keeps every value. This is only for output whose purpose is the values, such as an export,
    /// and for text that has nothing from a cluster.
    pub fn verbatim(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

impl From<&str> for Output {
    fn from(text: &str) -> Self {
        Self(disclosed_text(&io::stdout(), text))
    }
}

impl From<&String> for Output {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for Output {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<&Self> for Output {
    fn from(output: &Self) -> Self {
        output.clone()
    }
}

impl PartialEq<&str> for Output {
    fn eq(&self, other: &&str) -> bool {
        self.0 == *other
    }
}

impl Deref for Output {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}
