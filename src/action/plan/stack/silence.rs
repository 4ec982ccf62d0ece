//! Plans the creation and removal of silences, which are stored as configs.

use std::{sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{
    MAX_SILENCE_DURATION, MAX_SILENCE_FIELD_BYTES, Silence, SilenceScope, StatePart, Store,
    Timestamp,
};

use super::{KnownObjects, Purpose, RecordedWrite, Recording, StackChange, WriteTarget};
use crate::{
    plan::{
        object::id_of,
        review::{OutlineLine, PlanOutline, Verdict},
        risk::Severity,
    },
    spec::StackObject,
};

const NAME_PREFIX: &str = "skep-silence-";
/// The engine rejects a config without content.
const CONTENT: &str = "This config stores a silence in its labels. See 'skep help silences'.\n";

/// The reason why a silence can't be added or removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SilenceError {
    #[error("No such {kind}: {name}")]
    NotFound { kind: &'static str, name: String },
    #[error("A silence lasts from 1s to 30d, such as 2h")]
    Duration,
    #[error("The comment or a list of names is longer than {MAX_SILENCE_FIELD_BYTES} bytes")]
    TooLong,
    #[error("A name with a comma can't be silenced: {0}")]
    Comma(String),
    #[error("The silences can't be read: {0}")]
    Unreadable(String),
}

/// A change to the Swarm's silences. Every change also removes the expired silences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilenceRequest {
    added: Option<Silence>,
    /// The names of the configs that the user asked to remove.
    removed: Vec<Arc<str>>,
    /// The silences that existed when the request was created.
    existing: Vec<Silence>,
    now: Timestamp,
}

impl SilenceRequest {
    /// The placeholder that a silence's plan uses as its stack name.
    pub const NAME: &str = "silence";

    fn new(store: &Store, now: Timestamp) -> Result<Self, SilenceError> {
        match store.unavailable().reason(StatePart::Configs) {
            Some(reason) => Err(SilenceError::Unreadable(reason.to_string())),
            None => Ok(Self { added: None, removed: Vec::new(), existing: store.silences(), now }),
        }
    }

    /// Creates a request to silence `scope` from `now`, on the manager's clock.
    ///
    /// # Errors
    /// Fails if the scope names an object that does not exist, or if a limit is exceeded.
    pub fn add(
        scope: SilenceScope,
        duration: Duration,
        (author, comment): (&str, &str),
        store: &Store,
        now: Timestamp,
    ) -> Result<Self, SilenceError> {
        if !(Duration::from_secs(1)..=MAX_SILENCE_DURATION).contains(&duration) {
            return Err(SilenceError::Duration);
        }
        let is_node =
            |name: &str| store.nodes().any(|n| &*n.hostname == name || n.id.as_str() == name);
        check_names("node", &scope.nodes, is_node)?;
        check_names("service", &scope.services, |name| store.service_by_name(name).is_some())?;
        check_names("stack", &scope.stacks, |name| store.relations().stack(name).is_some())?;
        // Eight digits would look like the hash of a rotated config.
        let name = format!("{NAME_PREFIX}{:06x}", (now.nanos() / 1_000) & 0xff_ffff).into();
        let until = Timestamp::from_secs(now.saturating_add(duration).secs_and_nanos().0);
        let author = author.to_owned();
        let comment = comment.trim().to_owned();
        let silence = Silence { name, scope, until, author, comment };
        if silence.labels().iter().any(|(_, value)| value.len() > MAX_SILENCE_FIELD_BYTES) {
            return Err(SilenceError::TooLong);
        }
        Ok(Self { added: Some(silence), ..Self::new(store, now)? })
    }

    /// Creates a request to remove silences, including malformed ones, by their names.
    ///
    /// # Errors
    /// Fails if a name does not belong to a silence.
    pub fn remove(names: &[String], store: &Store, now: Timestamp) -> Result<Self, SilenceError> {
        let mut request = Self::new(store, now)?;
        for name in names {
            let is_named =
                |full: &str| full == name || full.strip_prefix(NAME_PREFIX) == Some(name);
            let config =
                store.configs().find(|config| config.is_silence() && is_named(&config.name));
            let not_found = || SilenceError::NotFound { kind: "silence", name: name.clone() };
            request.removed.push(Arc::clone(&config.ok_or_else(not_found)?.name));
        }
        Ok(request)
    }

    /// Returns a title such as `silence node w1`.
    pub fn title(&self) -> String {
        match (&self.added, self.removed.as_slice()) {
            (Some(silence), _) => format!("silence {}", silence.scope.describe()),
            (None, [name]) => format!("remove {name}"),
            (None, names) => format!("remove {}", pluralize(names.len(), "silence", "silences")),
        }
    }

    /// Returns the writes for the request. `configs` holds all configs of the Swarm.
    pub fn record(&self, configs: &KnownObjects) -> Recording {
        let mut recording = Recording {
            stack: Self::NAME.to_owned(),
            purpose: Purpose::Silence(Box::new(self.clone())),
            ..Recording::default()
        };
        let kind = StackObject::Config;
        let write = |target, body| RecordedWrite { kind, target, body, credentials: None };
        if let Some(silence) = &self.added {
            let labels: Map<String, Value> =
                silence.labels().into_iter().map(|(key, value)| (key, value.into())).collect();
            let body =
                json!({ "Name": silence.name, "Labels": labels, "Data": STANDARD.encode(CONTENT) });
            recording.writes.push(write(WriteTarget::New(Self::NAME.to_owned()), body));
        }
        let expired = self.existing.iter().filter(|silence| !silence.is_active(self.now));
        let mut names: Vec<_> = expired.map(|silence| &silence.name).chain(&self.removed).collect();
        names.shared_sort();
        names.dedup();
        // Someone else may have removed a silence in the meantime.
        for config in names.into_iter().filter_map(|name| configs.by_name(kind, name)) {
            recording.known_objects.insert(kind, config.clone());
            recording.writes.push(write(WriteTarget::Removed(id_of(config).into()), Value::Null));
        }
        recording
    }

    /// Describes `change` by the silence's scope and expiry instead of a config diff. The change is
    /// never dangerous, because a silence has no content to lose.
    pub(super) fn describe(&self, change: &mut StackChange) {
        let silence = self.added.iter().chain(&self.existing).find(|s| *s.name == *change.name);
        let description = silence.map_or("malformed".to_owned(), |silence| {
            let end = if silence.is_active(self.now) { "until" } else { "expired at" };
            format!("{}, {end} {}", silence.scope.describe(), silence.until.format_date_time())
        });
        change.descriptions = vec![description];
        change.diff_lines = Vec::new();
        change.is_dangerous = false;
    }

    /// Replaces the outline's count of objects with the effect on alerts.
    pub fn explain(&self, outline: &mut PlanOutline) {
        if outline.confirm.is_none() {
            return;
        }
        outline.changes.retain(|line| !matches!(line, OutlineLine::Effect(_)));
        let Some(silence) = &self.added else {
            outline.verdict =
                Verdict::neutral("Monitors and walls report the covered problems again.");
            return;
        };
        let until = silence.until.format_date_time();
        outline.verdict =
            Verdict::neutral(&format!("No monitor or wall reports these problems until {until}."));
        if !silence.scope.nodes.is_empty() {
            let note = "A node's silence does not cover lost quorum or a service that is down.";
            outline.warnings.push((Severity::Note, note.to_owned()));
        }
    }
}

fn check_names(
    kind: &'static str,
    names: &[String],
    exists: impl Fn(&str) -> bool,
) -> Result<(), SilenceError> {
    names.iter().try_for_each(|name| match name {
        _ if name.is_empty() || !exists(name) => {
            Err(SilenceError::NotFound { kind, name: name.clone() })
        }
        _ if name.contains(',') => Err(SilenceError::Comma(name.clone())),
        _ => Ok(()),
    })
}
