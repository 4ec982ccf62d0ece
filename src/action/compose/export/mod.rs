//! Exports a running stack as a Compose file.
//!
//! Each field is removed from a copy of the spec when it is mapped to a Compose key. Whatever
//! remains is reported as an omission, which also covers fields that skep does not know.

mod drift;
mod objects;
mod service;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use serde_json::{Map, Value, json};
use skep_base::sort::SharedSort;
use skep_cluster::{
    IMAGE_LABEL,
    spec::{differences, items, select},
};

pub use self::drift::DriftOverride;
use super::{
    FORMAT_VERSION, put, put_nonempty,
    writer::{comment, to_compose_yaml},
};
use crate::{
    plan::{StackAction, StackPlan, name_of},
    spec::{
        DiffLine, Mark, StackObject,
        diff::{mark_changed_secrets, texts},
        fields::fields,
        mask_document,
    },
};

/// Time limit for finding a minimal diff. After that, a larger diff is accepted.
const DIFF_TIMEOUT: Duration = Duration::from_millis(200);
/// The keys that need a newer file format than [`FORMAT_VERSION`], newest format first.
const NEWER_FORMATS: [(&str, &str); 3] = [
    ("services.*.oom_score_adj", "3.13"),
    ("services.*.networks.*.driver_opts", "3.13"),
    ("services.*.healthcheck.start_interval", "3.12"),
];

/// The objects that an export is built from.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StackSource {
    pub stack: String,
    /// The specs of the stack's services.
    pub services: Vec<Value>,
    /// The networks that the services use, by the ID in their specs.
    pub networks: BTreeMap<String, Value>,
    /// The specs of the configs that the services use, by name. Unreadable configs are missing.
    pub configs: BTreeMap<String, Value>,
}

/// How an export refers to the configs that belong to the stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigStyle {
    /// Each config is a file next to the Compose file.
    Files,
    /// Each config is `external`, so that the Compose file needs no other files.
    External,
}

/// The content of a config, to be stored next to the Compose file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFile {
    /// The file's name in [`Export::CONFIG_DIR`]. It contains no slash and starts with no dot.
    pub name: String,
    pub content: Vec<u8>,
}

/// A setting that the exported file lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Omission {
    pub kind: StackObject,
    /// The name of the object.
    pub name: String,
    /// The name of the setting. Its value is left out, because it may be sensitive.
    pub setting: String,
}

impl fmt::Display for Omission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.kind.as_str(), self.name, self.setting)
    }
}

/// A stack as a Compose file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Export {
    /// The Compose file, which starts with a comment that lists the omissions.
    pub text: String,
    pub configs: Vec<ConfigFile>,
    pub omissions: Vec<Omission>,
    /// The services that would not find their data if the file were deployed.
    pub misplaced_data: BTreeSet<String>,
    /// The names of the secrets that the file refers to. Their content can't be read.
    pub secrets: Vec<String>,
}

impl Export {
    /// The directory of the config files, relative to the Compose file.
    pub const CONFIG_DIR: &str = "configs";
}

/// How two stacks differ.
#[derive(Clone, Debug, PartialEq)]
pub struct StackDiff {
    /// The difference between the Compose files, in which each stack's prefix reads `STACK_`.
    pub lines: Vec<DiffLine>,
    /// The configs that both stacks have, but with different content.
    pub changed_configs: Vec<String>,
}

/// The state of an export in progress.
struct Exporter<'s> {
    source: &'s StackSource,
    style: ConfigStyle,
    /// The entries of the top-level sections, by section and key.
    sections: BTreeMap<&'static str, BTreeMap<String, objects::Entry>>,
    /// The digests that the services' tags resolved to, by service key.
    digests: BTreeMap<String, String>,
    configs: Vec<ConfigFile>,
    omissions: Vec<Omission>,
    misplaced_data: BTreeSet<String>,
}

impl<'s> Exporter<'s> {
    fn new(source: &'s StackSource, style: ConfigStyle) -> Self {
        let sections = BTreeMap::new();
        let digests = BTreeMap::new();
        Self {
            source,
            style,
            sections,
            digests,
            configs: Vec::new(),
            omissions: Vec::new(),
            misplaced_data: BTreeSet::new(),
        }
    }

    fn omit(&mut self, kind: StackObject, name: &str, setting: impl Into<String>) {
        let omission = Omission { kind, name: name.to_owned(), setting: setting.into() };
        if !self.omissions.contains(&omission) {
            self.omissions.push(omission);
        }
    }
}

impl StackSource {
    /// Returns `name` without the stack's prefix, or `None` if it has no such prefix.
    fn unprefixed<'n>(&self, name: &'n str) -> Option<&'n str> {
        name.strip_prefix(&self.stack)?.strip_prefix('_').filter(|key| !key.is_empty())
    }

    fn service_key<'v>(&self, spec: &'v Value) -> &'v str {
        self.unprefixed(name_of(spec)).unwrap_or(name_of(spec))
    }

    /// Builds the Compose file.
    pub fn export(&self, style: ConfigStyle) -> Export {
        let mut exporter = Exporter::new(self, style);
        let mut specs: Vec<&Value> = self.services.iter().collect();
        specs.shared_sort_by_key(|spec| self.service_key(spec));
        let mut services = Map::new();
        for spec in specs {
            let key = self.service_key(spec);
            if services.contains_key(key) {
                exporter.omit(StackObject::Service, name_of(spec), "the whole service");
            } else {
                services.insert(key.to_owned(), exporter.service(key, spec));
            }
        }
        let mut document = json!({ "version": FORMAT_VERSION, "services": services });
        let newer = NEWER_FORMATS.iter().find(|(path, _)| !select(&document, path).is_empty());
        put(&mut document, "version", newer.map(|(_, version)| *version));
        for section in ["networks", "volumes", "configs", "secrets"] {
            put_nonempty(&mut document, section, exporter.section(section));
        }

        let Exporter { digests, configs, omissions, misplaced_data, .. } = exporter;
        let mut header = Vec::new();
        if !omissions.is_empty() {
            header.push(comment("This file lacks the following settings of the stack:"));
            header.extend(omissions.iter().map(|omission| comment(&format!("- {omission}"))));
            header.push("\n".into());
        }
        let remark = |path: &[&str]| match path {
            ["services", key, "image"] => digests.get(*key).cloned(),
            ["secrets", _, "external"] => Some("the content can't be exported".into()),
            _ => None,
        };
        let secrets = self.services.iter().flat_map(|spec| {
            let references = items(&spec["TaskTemplate"]["ContainerSpec"]["Secrets"]);
            references.iter().filter_map(|reference| reference["SecretName"].as_str())
        });
        Export {
            secrets: BTreeSet::from_iter(secrets).into_iter().map(str::to_owned).collect(),
            text: header.join("\n") + &to_compose_yaml(&document, &remark),
            configs,
            omissions,
            misplaced_data,
        }
    }

    /// Returns a copy in which sensitive values are masked.
    #[must_use]
    pub fn masked(&self) -> Self {
        let mut masked = self.clone();
        masked.services.iter_mut().chain(masked.networks.values_mut()).for_each(mask_document);
        for labels in masked.configs.values_mut().filter_map(|spec| spec.get_mut("Labels")) {
            let mut document = json!({ "Labels": labels.take() });
            mask_document(&mut document);
            *labels = super::take(&mut document, "Labels");
        }
        masked
    }

    /// Compares this stack with `other`. Unless `reveal` is set, sensitive values are masked and
    /// those that differ are marked.
    pub fn diff(&self, other: &Self, reveal: bool) -> StackDiff {
        let (old, mut new) =
            if reveal { (self.clone(), other.clone()) } else { (self.masked(), other.masked()) };
        for (spec, masked) in other.services.iter().zip(&mut new.services).filter(|_| !reveal) {
            let mut counterparts = self.services.iter().zip(&old.services);
            if let Some((old_spec, old_masked)) =
                counterparts.find(|(old, _)| self.service_key(old) == other.service_key(spec))
            {
                mark_changed_secrets(old_spec, spec, old_masked, masked);
            }
        }
        let [old, new] = [old, new].map(|source| {
            let export = source.export(ConfigStyle::Files);
            (without_prefix(&export.text, &source.stack), export.configs)
        });
        let changed = old.1.iter().filter(|config| {
            new.1.iter().any(|other| other.name == config.name && other.content != config.content)
        });
        StackDiff {
            lines: diff_by_object(&old.0, &new.0),
            changed_configs: changed.map(|config| config.name.clone()).collect(),
        }
    }
}

/// Splits a Compose file into its objects, each under a heading such as `services.api`.
fn split_objects(text: &str) -> BTreeMap<String, String> {
    let mut objects = BTreeMap::new();
    let mut section = "";
    let mut heading = String::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        let key = line.trim_start().split(':').next().unwrap_or_default();
        match line.len() - line.trim_start().len() {
            0 if line.starts_with('#') => heading = "notes".into(),
            0 => {
                section = key;
                heading = key.into();
            }
            2 => heading = format!("{section}.{key}"),
            _ => {}
        }
        let object: &mut String = objects.entry(heading.clone()).or_default();
        object.extend([line, "\n"]);
    }
    objects
}

/// Returns the differences between two Compose files, under the name of the object that has them.
fn diff_by_object(old: &str, new: &str) -> Vec<DiffLine> {
    let [old, new] = [old, new].map(split_objects);
    let mut lines = Vec::new();
    for heading in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
        let [old, new] = [&old, &new].map(|all| all.get(heading).map_or("", String::as_str));
        let mut changes = texts(old, new, DIFF_TIMEOUT);
        if changes.first().is_some_and(|first| first.mark != Mark::Gap) {
            changes.insert(0, DiffLine { mark: Mark::Gap, text: String::new() });
        }
        for gap in changes.iter_mut().filter(|line| line.mark == Mark::Gap) {
            gap.text.clone_from(heading);
        }
        lines.extend(changes);
    }
    lines
}

/// Replaces the prefix of `stack` with `STACK_` wherever it starts a word.
fn without_prefix(text: &str, stack: &str) -> String {
    let prefix = format!("{stack}_");
    let mut parts = text.split(&prefix);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_inside_word = result.ends_with(|c: char| c.is_alphanumeric() || c == '_');
        result += if is_inside_word { prefix.as_str() } else { "STACK_" };
        result += part;
    }
    result
}

impl StackPlan {
    /// Lists the changes that deploying an exported file would make, given its plan. The label that
    /// records the image is ignored, because `docker service update --image` leaves it stale.
    pub fn export_differences(&self) -> Vec<String> {
        let without_label = |spec: &Value| {
            let mut spec = spec.clone();
            if let Some(Value::Object(labels)) = spec.get_mut("Labels") {
                labels.shift_remove(IMAGE_LABEL);
            }
            spec
        };
        let mut lines: Vec<String> = self.blockers.iter().map(ToString::to_string).collect();
        for change in self.changes.iter().filter(|c| c.action != StackAction::Unchanged) {
            let before = without_label(&change.before);
            let after = without_label(&change.after);
            let description = match change.action {
                StackAction::Update if fields(&before, &after).is_empty() => continue,
                StackAction::Update => differences(&before, &after).join(", "),
                action => action.as_str().to_owned(),
            };
            lines.push(format!("{} {}: {description}", change.kind.as_str(), change.name));
        }
        lines
    }
}
