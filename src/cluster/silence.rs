//! Silences, which suppress the alerts for planned work.
//!
//! A silence is stored in the labels of a Swarm config, so every client of the Swarm sees it.

use std::{sync::Arc, time::Duration};

use skep_base::sort::SharedSort;

use super::{Config, Store, Timestamp};

/// The label that marks a config as a silence. Its value is the version of the format.
pub const SILENCE_LABEL: &str = "skep.silence";
/// The longest time that a silence can last.
pub const MAX_SILENCE_DURATION: Duration = Duration::from_secs(30 * 24 * 3_600);
/// The maximum length of a silence's author, its comment and each of its lists, in bytes.
pub const MAX_SILENCE_FIELD_BYTES: usize = 1_000;
const FORMAT_VERSION: &str = "1";
/// Allows for a difference between the clocks of the author and the leader.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3_600);

/// Selects the problems that a silence covers.
///
/// A problem must affect one of the nodes, services or stacks if any are listed. It must also come
/// from one of the rules if any are listed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SilenceScope {
    /// Hostnames or node IDs.
    pub nodes: Vec<String>,
    pub services: Vec<String>,
    pub stacks: Vec<String>,
    pub rules: Vec<String>,
}

impl SilenceScope {
    /// Returns each list with the kind of its items, such as `node`.
    pub fn lists(&self) -> [(&'static str, &[String]); 4] {
        [
            ("node", &self.nodes),
            ("service", &self.services),
            ("stack", &self.stacks),
            ("rule", &self.rules),
        ]
    }

    /// Returns true if the scope lists a node, a service or a stack.
    pub fn has_objects(&self) -> bool {
        !(self.nodes.is_empty() && self.services.is_empty() && self.stacks.is_empty())
    }

    pub fn is_empty(&self) -> bool {
        !self.has_objects() && self.rules.is_empty()
    }

    /// Returns a description such as `node w1, stack shop`.
    pub fn describe(&self) -> String {
        let items = self
            .lists()
            .into_iter()
            .flat_map(|(kind, names)| names.iter().map(move |name| format!("{kind} {name}")));
        items.collect::<Vec<_>>().join(", ")
    }
}

/// A request not to report some problems until a given time. All of its text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silence {
    /// The name of the config that stores the silence.
    pub name: Arc<str>,
    pub scope: SilenceScope,
    /// When the silence expires, on the manager's clock.
    pub until: Timestamp,
    pub author: String,
    pub comment: String,
}

impl Silence {
    /// Reads a silence from a config. Returns `None` for an ordinary config or a malformed silence.
    pub fn from_config(config: &Config) -> Option<Self> {
        let mut scope = SilenceScope::default();
        let mut version = None;
        let mut until = None;
        let mut author = String::new();
        let mut comment = String::new();
        for (key, value) in &config.labels {
            let Some(field) = key.strip_prefix(SILENCE_LABEL) else { continue };
            if value.len() > MAX_SILENCE_FIELD_BYTES {
                return None;
            }
            let list = || {
                let names = value.split(',').map(str::trim);
                names.map(|name| (!name.is_empty()).then(|| name.to_owned())).collect::<Option<_>>()
            };
            match field {
                "" => version = Some(&**value),
                ".until" => until = Timestamp::parse(value),
                ".nodes" => scope.nodes = list()?,
                ".services" => scope.services = list()?,
                ".stacks" => scope.stacks = list()?,
                ".rules" => scope.rules = list()?,
                // The label is not named `author`, because plans would mask that as a secret.
                ".by" => author = value.to_string(),
                ".comment" => comment = value.to_string(),
                // Skipping a misspelled selector could silence more than the author intended.
                _ => return None,
            }
        }
        let until = until?;
        let is_limited = config.created?.age(until) <= MAX_SILENCE_DURATION + CLOCK_TOLERANCE;
        (version == Some(FORMAT_VERSION) && is_limited && !scope.is_empty()).then(|| Self {
            name: Arc::clone(&config.name),
            scope,
            until,
            author,
            comment,
        })
    }

    /// Returns the labels that store the silence in a config.
    pub fn labels(&self) -> Vec<(String, String)> {
        let lists = self.scope.lists().map(|(kind, names)| (format!(".{kind}s"), names.join(",")));
        let fields = [
            ("", FORMAT_VERSION.to_owned()),
            (".until", self.until.to_string()),
            (".by", self.author.clone()),
            (".comment", self.comment.clone()),
        ];
        let fields =
            fields.map(|(field, value)| (field.to_owned(), value)).into_iter().chain(lists);
        let fields = fields.filter(|(_, value)| !value.is_empty());
        fields.map(|(field, value)| (format!("{SILENCE_LABEL}{field}"), value)).collect()
    }

    pub fn is_active(&self, now: Timestamp) -> bool {
        now < self.until
    }
}

impl Config {
    /// Returns true if the config is marked as a silence, even an expired or malformed one.
    pub fn is_silence(&self) -> bool {
        self.labels.iter().any(|(key, _)| &**key == SILENCE_LABEL)
    }
}

impl Store {
    /// Returns the well-formed silences, including expired ones, in the order in which they expire.
    pub fn silences(&self) -> Vec<Silence> {
        let mut silences: Vec<Silence> = self.configs().filter_map(Silence::from_config).collect();
        silences.shared_sort_by(|a, b| (a.until, &a.name).cmp(&(b.until, &b.name)));
        silences
    }
}
