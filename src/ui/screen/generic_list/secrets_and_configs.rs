//! Rows and columns shared by the Secrets and Configs screens. Both kinds of object are immutable,
//! so a new version gets a new name.

use std::{borrow::Cow, collections::HashMap, sync::Arc};

use skep_base::{sort::SharedSort, text::format_bytes};
use skep_cluster::{
    Config, Secret, Store, Subject, Timestamp, rotation::FAMILY_LABEL, rotation_base_name,
};
use skep_config::Slot;

use crate::{
    names::order::natural_cmp,
    screen::{generic_list::usage_cell, networks::pairs},
    state::{column_layout::label_value, model::Model},
    table::{
        Row,
        columns::{Cell, Column, Key, column},
    },
};

/// A row of the Secrets or Configs screen.
#[derive(Clone, Debug)]
pub(crate) struct SecretOrConfig {
    subject: Subject,
    id: String,
    name: Arc<str>,
    labels: Vec<(Arc<str>, Arc<str>)>,
    stack: Option<Arc<str>>,
    created: Option<Timestamp>,
    /// The content size in bytes. Always 0 for secrets, whose content is not exposed.
    size: u64,
    /// The number of services that use the object.
    services: usize,
    /// The number of other versions of the object. For example, `name-1` and `name-2` are versions
    /// of `name`.
    other_versions: usize,
}

impl SecretOrConfig {
    fn base_name(&self) -> &str {
        rotation_base_name(&self.name, &self.labels)
    }
}

impl Row for SecretOrConfig {
    type Id = Subject;
    fn id(&self) -> Subject {
        self.subject.clone()
    }

    const HAS_LABELS: bool = true;

    fn label<'a>(&'a self, key: &str, _: &'a Store) -> Option<&'a str> {
        label_value(&self.labels, key)
    }
}

impl From<&Secret> for SecretOrConfig {
    fn from(secret: &Secret) -> Self {
        Self {
            subject: Subject::Secret(secret.id.clone()),
            id: secret.id.to_string(),
            name: secret.name.clone(),
            labels: secret.labels.clone(),
            stack: secret.stack().cloned(),
            created: secret.created,
            size: 0,
            services: 0,
            other_versions: 0,
        }
    }
}

impl From<&Config> for SecretOrConfig {
    fn from(config: &Config) -> Self {
        Self {
            subject: Subject::Config(config.id.clone()),
            id: config.id.to_string(),
            name: config.name.clone(),
            labels: config.labels.clone(),
            stack: config.stack().cloned(),
            created: config.created,
            size: config.size,
            services: 0,
            other_versions: 0,
        }
    }
}

/// The searchable fields, as listed when a filter matches nothing.
pub(crate) const SEARCH_FIELDS: &str = "name, ID, labels, services, unused";

pub(crate) const NAME: Column<SecretOrConfig> =
    column("NAME", 32..=48).cells(|r, _| Cell::name(&*r.name, Slot::Text));

pub(crate) const SERVICES: Column<SecretOrConfig> = column("SERVICES", 8..=9)
    .right()
    .sorted(|r, c| usage_cell(r.services, c.store()), |r, _| Key::Largest(r.services as i64));

pub(crate) const SIZE: Column<SecretOrConfig> = column("SIZE", 4..=9)
    .priority(1)
    .right()
    .sorted(|r, _| Cell::dim(format_bytes(r.size)), |r, _| Key::Largest(r.size as i64));

pub(crate) const AGE: Column<SecretOrConfig> = column("AGE", 3..=4)
    .right()
    .sorted(|r, m| Cell::dim(m.age(r.created)), |r, _| Key::newest_first(r.created));

pub(crate) const FAMILY: Column<SecretOrConfig> = column("VERSIONS", 6..=24).priority(3).sorted(
    |r, _| match r.other_versions {
        0 => Cell::dim(""),
        n => Cell::dim(format!("{} +{n}", r.base_name())).with_short_form(move |_| format!("+{n}")),
    },
    |r, _| Key::text(r.base_name()),
);

pub(crate) const STACK: Column<SecretOrConfig> = column("STACK", 5..=20).priority(5).sorted(
    |r, _| Cell::dim(r.stack.as_deref().unwrap_or_default()),
    |r, _| Key::text(r.stack.as_deref().unwrap_or_default()),
);

pub(crate) const LABELS: Column<SecretOrConfig> = column("LABELS", 16..=60)
    .priority(4)
    .sorted(|r, _| Cell::dim(user_labels(r)), |r, _| Key::text(user_labels(r)));

/// Formats the labels as `key=value`, omitting those added by a deploy or a rotation.
fn user_labels(row: &SecretOrConfig) -> String {
    let labels = row.labels.iter().filter(|(key, _)| !key.starts_with("com.docker.stack."));
    let labels = labels.filter(|(key, _)| &**key != FAMILY_LABEL);
    labels.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

/// Fills in the service and version counts, and returns the rows sorted by name.
pub(crate) fn rows(
    store: &Store,
    objects: impl Iterator<Item = SecretOrConfig>,
) -> Vec<SecretOrConfig> {
    let mut rows: Vec<SecretOrConfig> = objects.collect();
    let mut families = HashMap::<String, usize>::new();
    for row in &rows {
        *families.entry(row.base_name().to_owned()).or_default() += 1;
    }
    for row in &mut rows {
        row.services = store.users_of(&row.subject).len();
        row.other_versions = families.get(row.base_name()).map_or(0, |n| n - 1);
    }
    rows.shared_sort_by(|a, b| natural_cmp(&a.name, &b.name));
    rows
}

/// Returns the strings that a filter is matched against.
pub(crate) fn search_texts<'r>(row: &'r SecretOrConfig, model: &'r Model) -> Vec<Cow<'r, str>> {
    let mut texts: Vec<Cow<'_, str>> = vec![(&*row.name).into(), (&*row.id).into()];
    if row.services == 0 && model.store().services_known() {
        texts.push("unused".into());
    }
    texts.extend(pairs(&row.labels));
    let users = model.store().users_of(&row.subject).iter();
    texts.extend(users.filter_map(|id| model.store().service(id)).map(|s| (&*s.name).into()));
    texts
}

/// Returns the object that a row represents.
pub(crate) fn subject(row: &SecretOrConfig) -> Subject {
    row.subject.clone()
}
