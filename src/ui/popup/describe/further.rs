//! Describes the container spec fields that have no dedicated line, such as capabilities, ulimits,
//! DNS servers and fields from newer engines. Also reports when a service was scaled to zero.

use serde_json::{Map, Value};

use crate::{
    cluster::{Service, words_of},
    ui::popup::describe::{Sheet, text_of},
};

/// Fields that are shown elsewhere on the page or are not useful.
const TOLD: [&str; 14] = [
    "Image",
    "Command",
    "Args",
    "User",
    "Dir",
    "Hostname",
    "StopSignal",
    "StopGracePeriod",
    "Healthcheck",
    "Env",
    "Mounts",
    "Secrets",
    "Configs",
    "Isolation",
];

impl Sheet<'_> {
    /// Returns a suffix such as `, scaled 1 → 0 …` if the service is known to have been stopped.
    pub(super) fn stopped(&self, service: &Service) -> String {
        let stopped = self.cluster.model.store.stopped(service);
        stopped.map_or(String::new(), |(at, from)| format!(", scaled {from} → 0 {}", self.when(at)))
    }

    /// Adds the container spec fields that are not shown elsewhere, skipping default values.
    pub(super) fn further(&mut self, container: &Value) {
        let Some(fields) = container.as_object() else { return };
        for (name, value) in fields.iter().filter(|(name, _)| !TOLD.contains(&name.as_str())) {
            match (name.as_str(), value) {
                ("Labels", Value::Object(labels)) => self.map("label", labels),
                ("Sysctls", Value::Object(sysctls)) => self.map("sysctl", sysctls),
                _ => self.further_field(name, value),
            }
        }
    }

    fn map(&mut self, word: &str, pairs: &Map<String, Value>) {
        for (key, value) in pairs {
            let pair = self.pair(key, text_of(value));
            self.field(word, pair);
        }
    }

    fn further_field(&mut self, path: &str, value: &Value) {
        let said = match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    self.further_field(&format!("{path}.{name}"), value);
                }
                return;
            }
            Value::Null | Value::Bool(false) => return,
            Value::Bool(true) => "yes".to_owned(),
            Value::Array(all) => all.iter().map(item).collect::<Vec<_>>().join(", "),
            Value::String(text) => text.clone(),
            Value::Number(number) => number.to_string(),
        };
        let said = self.masked(&said);
        self.field(&words_of(path), said);
    }
}

/// Formats an array element. Objects become a list of fields, such as `nofile soft=1024`.
fn item(value: &Value) -> String {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match value {
        Value::Object(fields) => {
            let all = fields.iter().map(|(name, value)| match name.as_str() {
                "Name" => plain(value),
                name => format!("{}={}", name.to_lowercase(), plain(value)),
            });
            all.collect::<Vec<_>>().join(" ")
        }
        value => plain(value),
    }
}
