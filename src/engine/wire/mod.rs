//! Decodes the engine's JSON into model types.
//!
//! Only the fields that skep uses are decoded, and missing or unknown fields are not errors.
//! Strings are borrowed from the input unless they contain escapes. Repeated strings are shared
//! through an [`Interner`].

mod container;
mod identity;
mod info;
mod members;
mod node;
mod object;
mod service;
mod task;
mod template;

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use hashbrown::{HashMap, HashSet};
use serde::{Deserialize, Deserializer};

pub use container::decode_containers;
pub(super) use info::{WireInfo, decode_event};
pub use node::decode_nodes;
pub use object::{decode_configs, decode_networks, decode_secrets};
pub use service::{ServiceReader, decode_service};
use skep_cluster::{NetworkId, Resources, TaskSpec, Timestamp};
pub use task::TaskReader;

use self::template::WireTemplate;
use super::{
    decode_error::DecodeError,
    gate::too_many_values,
    json_array::{ArrayParser, DecodeErrors},
};

/// Limits on the number of cached specs and the total size of their JSON. Beyond these limits the
/// specs are mostly unique, so caching them would waste memory.
const MAX_CACHED_SPECS: usize = 8_192;
const MAX_CACHED_SPEC_BYTES: usize = 32 << 20;

/// Length of the JSON prefix used to look up a cached spec.
const SPEC_PREFIX_LEN: usize = 128;
/// Maximum number of spec lengths tried for one prefix.
const MAX_LENGTHS_PER_PREFIX: usize = 8;
/// Length of the JSON prefix used to look up a cached network. It includes the network ID.
const NETWORK_PREFIX_LEN: usize = 36;
/// Maximum number of cached networks.
const MAX_CACHED_NETWORKS: usize = 8_192;

/// Deduplicates values across tasks. Even 100,000 tasks have few distinct specs, images, errors and
/// node IDs.
#[derive(Debug, Default)]
pub struct Interner {
    strings: HashSet<Arc<str>>,
    /// Approximate memory used by interned strings and by the lists in specs and tasks.
    text_bytes: usize,
    /// Specs keyed by their JSON. The spec is most of a task's JSON, so each is parsed only once.
    specs: HashMap<Box<str>, Arc<TaskSpec>>,
    /// Total length of the keys in `specs`.
    spec_bytes: usize,
    /// The JSON lengths of the cached specs that start with each prefix.
    lengths: HashMap<[u8; SPEC_PREFIX_LEN], Vec<usize>>,
    /// The spec matched by the last call to `match_cached_spec`.
    last_match: Option<Arc<TaskSpec>>,
    /// The JSON and ID of each attached network, keyed by the JSON prefix that contains the ID.
    networks: HashMap<[u8; NETWORK_PREFIX_LEN], (Box<str>, NetworkId)>,
}

impl Interner {
    fn intern(&mut self, text: &str) -> Arc<str> {
        Arc::clone(self.strings.get_or_insert_with(text, |text| {
            self.text_bytes += text.len();
            text.into()
        }))
    }

    /// Returns the length of the cached spec that `text` starts with, if any. A prefix match is
    /// enough, because a complete JSON object doesn't depend on what follows it.
    fn match_cached_spec(&mut self, text: &str) -> Option<usize> {
        self.last_match = None;
        let lengths = self.lengths.get(text.as_bytes().first_chunk::<SPEC_PREFIX_LEN>()?)?;
        lengths.iter().copied().find(|length| {
            self.last_match = text.get(..*length).and_then(|text| self.specs.get(text)).cloned();
            self.last_match.is_some()
        })
    }

    /// Returns the ID and JSON length of the network at the start of `text`.
    fn network(&mut self, text: &str) -> Result<(NetworkId, usize), serde_json::Error> {
        let prefix = text.as_bytes().first_chunk::<NETWORK_PREFIX_LEN>();
        if let Some((json, id)) = prefix.and_then(|prefix| self.networks.get(prefix))
            && text.starts_with(&**json)
        {
            return Ok((id.clone(), json.len()));
        }
        let (network, length) = parse_leading_value::<Option<WireTaskNetwork<'_>>>(text)?;
        let id = NetworkId::from(self.intern(&network.unwrap_or_default().id));
        // If the JSON is shorter than the prefix, the prefix doesn't identify the network.
        if let Some(prefix) = prefix.filter(|_| length >= NETWORK_PREFIX_LEN) {
            if self.networks.len() >= MAX_CACHED_NETWORKS {
                self.networks.clear();
            }
            self.networks.insert(*prefix, (text[..length].into(), id.clone()));
        }
        Ok((id, length))
    }

    /// Returns the spec just matched by `match_cached_spec`, or else looks up or parses `text`.
    fn spec(&mut self, text: &str) -> Result<Arc<TaskSpec>, serde_json::Error> {
        if let Some(cached) = self.last_match.take().or_else(|| self.specs.get(text).cloned()) {
            return Ok(cached);
        }
        if let Some(excess) = too_many_values(text.as_bytes()) {
            return Err(serde::de::Error::custom(format_args!("the task spec has {excess}")));
        }
        let template: WireTemplate<'_> = serde_json::from_str(text)?;
        let mut spec = template.to_model();
        spec.image = self.intern(&spec.image);
        spec.json = text.into();
        self.text_bytes += estimate_heap_bytes(&spec);
        let spec = Arc::new(spec);
        if self.specs.len() >= MAX_CACHED_SPECS
            || self.spec_bytes + text.len() > MAX_CACHED_SPEC_BYTES
        {
            self.specs.clear();
            self.lengths.clear();
            self.spec_bytes = 0;
        }
        self.spec_bytes += text.len();
        self.specs.insert(text.into(), Arc::clone(&spec));
        if let Some(prefix) = text.as_bytes().first_chunk::<SPEC_PREFIX_LEN>() {
            let lengths = self.lengths.entry(*prefix).or_default();
            if lengths.len() < MAX_LENGTHS_PER_PREFIX && !lengths.contains(&text.len()) {
                lengths.push(text.len());
            }
        }
        Ok(spec)
    }
}

/// Deserializes `null` as the default value, as if the field were missing.
fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    d: D,
) -> Result<T, D::Error> {
    Option::<T>::deserialize(d).map(Option::unwrap_or_default)
}

/// Estimates the heap memory used by a spec's lists and strings.
fn estimate_heap_bytes(spec: &TaskSpec) -> usize {
    let mounts = spec
        .mounts
        .iter()
        .flat_map(|m| [&m.kind, &m.source, &m.target, &m.driver, &m.filesystem, &m.device]);
    let platforms = spec.platforms.iter().flat_map(|platform| [&platform.os, &platform.arch]);
    let kinds = spec.reserved.generic.iter().chain(&spec.limits.generic).map(|(kind, _)| kind);
    let strings =
        mounts.chain(platforms).chain(kinds).chain(&spec.constraints).chain(&spec.log_driver);
    let strings = strings
        .chain([&spec.json])
        .map(|text| &**text)
        .chain(spec.networks.iter().map(NetworkId::as_str));
    strings.map(|text| text.len() + 2 * size_of::<Arc<str>>()).sum()
}

/// A string that borrows from the input unless it contains escapes.
#[derive(Deserialize, Default)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl std::ops::Deref for Text<'_> {
    type Target = str;
    fn deref(&self) -> &str {
        &self.0
    }
}

impl Text<'_> {
    fn time(&self) -> Option<Timestamp> {
        Timestamp::parse(self)
    }
}

type Labels<'a> = BTreeMap<Cow<'a, str>, Cow<'a, str>>;

fn labels(map: &Labels<'_>) -> Vec<(Arc<str>, Arc<str>)> {
    map.iter().map(|(k, v)| ((&**k).into(), (&**v).into())).collect()
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireVersion {
    index: u64,
}

/// The network that a task is attached to.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireTaskNetwork<'a> {
    #[serde(rename = "ID", borrow)]
    id: Text<'a>,
}

/// A secret driver or a service's log driver.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireDriver<'a> {
    #[serde(borrow)]
    name: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireResourceAmounts {
    #[serde(rename = "NanoCPUs")]
    nano_cpus: i64,
    memory_bytes: i64,
    #[serde(deserialize_with = "or_default")]
    generic_resources: Vec<WireGeneric>,
}

/// A generic resource, which is either counted or named:
/// `{"DiscreteResourceSpec":{"Kind":"SSD","Value":3}}` or
/// `{"NamedResourceSpec":{"Kind":"NVIDIA-GPU","Value":"gpu0"}}`.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireGeneric {
    discrete_resource_spec: Option<WireDiscrete>,
    named_resource_spec: Option<WireNamed>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireDiscrete {
    kind: String,
    value: i64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireNamed {
    kind: String,
}

/// Maximum number of generic resource kinds decoded per object. Merging kinds takes quadratic time.
const MAX_GENERIC_KINDS: usize = 256;

impl WireResourceAmounts {
    fn to_model(&self) -> Resources {
        let mut resources = Resources {
            nano_cpus: u64::try_from(self.nano_cpus).unwrap_or(0),
            memory: u64::try_from(self.memory_bytes).unwrap_or(0),
            generic: Vec::new(),
        };
        for resource in &self.generic_resources {
            if resources.generic.len() >= MAX_GENERIC_KINDS {
                break;
            }
            if let Some(d) = &resource.discrete_resource_spec {
                resources.add_generic(&d.kind.as_str().into(), u64::try_from(d.value).unwrap_or(0));
            }
            if let Some(n) = &resource.named_resource_spec {
                resources.add_generic(&n.kind.as_str().into(), 1);
            }
        }
        resources
    }
}

/// Durations and task counts are clamped to these limits so that arithmetic on them can't overflow.
/// No real Swarm comes close to either.
const MAX_DURATION: Duration = Duration::from_secs(10 * 365 * 86_400);
const MAX_TASK_COUNT: u64 = u32::MAX as u64;

/// Converts a Go duration in nanoseconds. Negative values become zero.
fn duration_from_nanos(n: i64) -> Duration {
    Duration::from_nanos(u64::try_from(n).unwrap_or(0)).min(MAX_DURATION)
}

/// A decoded list, with a record of the elements that failed to decode.
#[derive(Clone, Debug)]
pub struct DecodedList<T> {
    pub items: Vec<T>,
    /// The elements that failed to decode.
    pub gaps: DecodeErrors,
}

impl<T> std::ops::Deref for DecodedList<T> {
    type Target = [T];
    fn deref(&self) -> &[T] {
        &self.items
    }
}

/// Maximum list length. No Swarm has this many nodes or services, so a longer list is an error.
const MAX_LIST_LEN: usize = 250_000;

/// Maximum number of unreadable elements that are reported by name.
const MAX_REPORTED_NAMES: usize = 3;

/// Decodes a JSON array one element at a time. An element that fails to decode is counted and
/// skipped without failing the list, and `extract_name` is called to extract its name
/// for the report.
fn list<T>(
    json: &[u8],
    mut decode: impl FnMut(&str) -> Result<(T, usize), serde_json::Error>,
    mut extract_name: impl FnMut(&str) -> Option<Arc<str>>,
) -> Result<DecodedList<T>, DecodeError> {
    let mut parser = ArrayParser::default();
    let mut items = Vec::new();
    let mut names = Vec::new();
    let mut is_too_long = false;
    parser.feed(json, |text| {
        let (item, length) = decode(text).inspect_err(|_| names.extend(extract_name(text)))?;
        if items.len() < MAX_LIST_LEN {
            items.push(item);
        } else {
            is_too_long = true;
        }
        Ok(length)
    })?;
    parser.finish()?;
    if is_too_long {
        return Err(DecodeError::TooManyElements { max: MAX_LIST_LEN });
    }
    names.truncate(MAX_REPORTED_NAMES);
    Ok(DecodedList { items, gaps: DecodeErrors { names, ..parser.decode_errors().clone() } })
}

/// Maximum accepted ID length. Swarm object IDs have 25 characters.
const MAX_ID_LEN: usize = 128;

/// An object without a usable ID is rejected: it could not be distinguished from others.
fn check_id(id: &str) -> Result<(), serde_json::Error> {
    match id.len() {
        0 => Err(serde::de::Error::custom("missing ID")),
        1..=MAX_ID_LEN => Ok(()),
        _ => Err(serde::de::Error::custom("the ID is too long")),
    }
}

/// Parses the JSON value at the start of `text`. Returns the value and its length in bytes.
fn parse_leading_value<'a, T: Deserialize<'a>>(
    text: &'a str,
) -> Result<(T, usize), serde_json::Error> {
    let mut stream = serde_json::Deserializer::from_str(text).into_iter();
    match stream.next() {
        Some(value) => Ok((value?, stream.byte_offset())),
        None => Err(serde::de::Error::custom("expected a JSON value")),
    }
}
