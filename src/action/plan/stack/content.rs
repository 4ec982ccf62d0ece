//! Plans the creation or rotation of one secret or config, outside any deploy.

use std::{collections::BTreeSet, fmt, path::PathBuf, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use skep_base::text::pluralize;
use skep_cluster::{
    ConfigId, ONE_OFF_LABEL, STACK_LABEL, Store, Subject,
    rotation::{is_truncated_version, rotation_family, version_prefix},
};

use super::{
    KnownObjects, Purpose, RecordedWrite, Recording, StackChange, WriteTarget,
    rotate::{
        breaks_docker_deploy, existing_target, family_of, find_version, may_belong_to,
        referenced_ids, rotation_note, set_family, version_name,
    },
    scheduled::{can_wait_at_zero, has_run_in_progress, is_scheduled},
    secret_hashes::mark_as_successor,
};
use crate::{
    plan::object::rotations::replace_references_in,
    plan::{
        object::{Document, command::update_command, id_of, name_of},
        review::StackAction,
        risk::{Warning, WarningId},
    },
    spec::{
        DiffLine, StackObject, mask_text, text_diff,
        validate::{CONFIG_LIMIT, SECRET_LIMIT},
    },
};

/// The ID by which services refer to the new object until it exists.
const PLACEHOLDER_ID: &str = "new-version";
/// How long to search for the smallest diff between two configs.
const DIFF_TIMEOUT: Duration = Duration::from_millis(200);

/// The kinds of object that hold content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentKind {
    Secret,
    Config,
}

impl ContentKind {
    pub fn object(self) -> StackObject {
        match self {
            Self::Secret => StackObject::Secret,
            Self::Config => StackObject::Config,
        }
    }

    /// Returns the largest content that the engine accepts, in bytes.
    pub fn max_bytes(self) -> usize {
        match self {
            Self::Secret => SECRET_LIMIT - 1,
            Self::Config => CONFIG_LIMIT - 1,
        }
    }
}

impl fmt::Display for ContentKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.object().as_str())
    }
}

/// The content of a secret or config. Its `Debug` output omits the bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Content(pub Vec<u8>);

impl Content {
    /// Returns the content in the spec of a config. A secret's spec has none.
    pub fn from_spec(spec: &Value) -> Option<Self> {
        STANDARD.decode(spec["Data"].as_str()?).ok().map(Self)
    }

    /// Returns true for a single line with a newline. `echo` and editors add one, which then
    /// becomes part of a password.
    pub(super) fn is_line_with_newline(&self) -> bool {
        self.0.strip_suffix(b"\n").is_some_and(|line| !line.contains(&b'\n'))
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Content").finish_non_exhaustive()
    }
}

/// The origin of new content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContentSource {
    File(PathBuf),
    /// Content that has already been read, from a pipe or an editor.
    Inline(Content),
}

/// What to do with new content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentAction {
    /// Creates an object.
    Create,
    /// Creates the next version of an object, and updates the services that use any version.
    Rotate,
}

/// A request to create or rotate a secret or config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContentRequest {
    pub action: ContentAction,
    pub kind: ContentKind,
    /// The name of the new object, or of the object to rotate.
    pub name: String,
    pub source: ContentSource,
}

impl ContentRequest {
    /// Returns a title such as `rotate secret db_password`.
    pub fn title(&self) -> String {
        let verb = match self.action {
            ContentAction::Create => "create",
            ContentAction::Rotate => "rotate",
        };
        format!("{verb} {} {}", self.kind, self.name)
    }
}

/// The reason why a secret or config can't be created or rotated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContentError {
    #[error("the content is empty")]
    Empty,
    #[error("the content is too large. A {kind} holds at most {} bytes", .kind.max_bytes())]
    TooLarge { kind: ContentKind },
    #[error("{kind} {name} already exists. Rotate it to change its content")]
    Exists { kind: ContentKind, name: String },
    #[error("no such {kind}: {name}")]
    NotFound { kind: ContentKind, name: String },
    #[error("no such {kind}: {name}. Did you mean {full_name}?")]
    MissingStackPrefix { kind: ContentKind, name: String, full_name: String },
    #[error("secret {0} gets its value from a driver, so it can't be rotated here")]
    HasDriver(String),
    #[error("the new version would be named {0}, but that config has different content")]
    VersionTaken(String),
}

/// Returns the error for an unknown `name`, which may lack the prefix of its stack.
fn not_found(kind: ContentKind, name: String, objects: &KnownObjects) -> ContentError {
    let full_names = objects.of_kind(kind.object()).filter_map(|object| {
        let stack = object["Spec"]["Labels"][STACK_LABEL].as_str()?;
        let full_name = format!("{stack}_{name}");
        (family_of(object) == full_name).then_some(full_name)
    });
    match full_names.min() {
        Some(full_name) => ContentError::MissingStackPrefix { kind, name, full_name },
        None => ContentError::NotFound { kind, name },
    }
}

impl Recording {
    /// Builds the writes for `request`. `objects` holds all objects of its kind and, for a
    /// rotation, all services. Naming the new version of a secret is slow on purpose.
    ///
    /// # Errors
    /// Fails if the content or the name is unsuitable.
    pub fn for_content(
        request: &ContentRequest,
        content: &Content,
        objects: &KnownObjects,
    ) -> Result<Self, ContentError> {
        let kind = request.kind;
        let name = request.name.clone();
        if content.0.is_empty() {
            return Err(ContentError::Empty);
        } else if content.0.len() > kind.max_bytes() {
            return Err(ContentError::TooLarge { kind });
        }
        let data = Value::from(STANDARD.encode(&content.0));
        // The engine ignores case when it compares names.
        let existing = objects
            .of_kind(kind.object())
            .find(|object| name_of(object).eq_ignore_ascii_case(&name));
        let mut recording =
            Self { stack: name.clone(), purpose: Purpose::Content, ..Self::default() };
        // The original may have been removed since it was last rotated.
        let newest_version = || {
            let versions = objects.of_kind(kind.object());
            let versions = versions.filter(|object| family_of(object).eq_ignore_ascii_case(&name));
            versions.max_by_key(|object| object["Version"]["Index"].as_u64())
        };
        let old = match request.action {
            ContentAction::Create => existing,
            ContentAction::Rotate => existing.or_else(newest_version),
        };
        match (request.action, old) {
            (ContentAction::Create, Some(_)) => return Err(ContentError::Exists { kind, name }),
            (ContentAction::Rotate, None) => return Err(not_found(kind, name, objects)),
            (ContentAction::Create, None) => {
                let target = WriteTarget::New(PLACEHOLDER_ID.into());
                recording.push(kind.object(), target, json!({ "Name": name, "Data": data }));
            }
            (ContentAction::Rotate, Some(old)) => {
                recording.stack = name_of(old).to_owned();
                recording.known_objects.insert(kind.object(), old.clone());
                let (kind, family) = (kind.object(), resolve_family(kind.object(), old, objects));
                let new = recording.push_version(kind, old, family, data, objects)?;
                recording.push_users(kind, family, existing.map(id_of), &new, objects);
            }
        }
        Ok(recording)
    }

    fn push(&mut self, kind: StackObject, target: WriteTarget, body: Value) {
        self.writes.push(RecordedWrite { kind, target, body, credentials: None });
    }

    /// Adds the version of `old` that has the content `data`, and returns its ID and name. An
    /// existing version is reused, so that a rotation that stopped halfway can be repeated.
    fn push_version(
        &mut self,
        kind: StackObject,
        old: &Value,
        family: &str,
        data: Value,
        objects: &KnownObjects,
    ) -> Result<(String, String), ContentError> {
        if old["Spec"]["Driver"].is_object() {
            return Err(ContentError::HasDriver(name_of(old).to_owned()));
        }
        let name = version_name(kind, family, &data);
        // A deploy, too, prefers the original config if it has this content.
        let existing = objects.by_name(kind, family).filter(|c| c["Spec"]["Data"] == data);
        let existing = existing.or_else(|| find_version(objects, kind, family, &name, &data));
        let mut spec = existing.unwrap_or(old)["Spec"].as_object().cloned().unwrap_or_default();
        let previous_data = spec.insert("Data".into(), data.clone());
        let Some(existing) = existing else {
            spec.insert("Name".into(), name.as_str().into());
            let mut spec = Value::from(spec);
            set_family(&mut spec, family);
            if kind == StackObject::Secret {
                mark_as_successor(&mut spec, family, objects);
            }
            self.push(kind, WriteTarget::New(PLACEHOLDER_ID.into()), spec);
            self.warnings.push(rotation_note(kind, name_of(old), &name));
            return Ok((PLACEHOLDER_ID.into(), name));
        };
        // The content of a secret can't be read, so the engine compares it during the first write.
        if kind == StackObject::Config && previous_data != Some(data) {
            return Err(ContentError::VersionTaken(name));
        }
        let mut spec = Value::from(spec);
        if kind == StackObject::Secret {
            mark_as_successor(&mut spec, family, objects);
        }
        self.known_objects.insert(kind, existing.clone());
        self.push(kind, existing_target(existing), spec);
        Ok((id_of(existing).to_owned(), name_of(existing).to_owned()))
    }

    /// Adds every service that uses a version of `family`, pointed at the new version. `named` is
    /// the ID of the object that the user named, if that still exists.
    fn push_users(
        &mut self,
        kind: StackObject,
        family: &str,
        named: Option<&str>,
        (new_id, new_name): &(String, String),
        objects: &KnownObjects,
    ) {
        let (versions, uncertain): (Vec<&Value>, Vec<&Value>) = (objects.of_kind(kind))
            .filter(|object| may_belong_to(object, family))
            .partition(|object| resolve_family(kind, object, objects) == family);
        let mut users = 0;
        let mut updates_stack = false;
        for service in permanent_services(objects) {
            let mut used = referenced_ids(&service["Spec"], kind);
            for version in uncertain.iter().filter(|object| used.contains(&id_of(object))) {
                let text = format!(
                    "{} keeps {}, which may be unrelated. Rotate that version by name.",
                    name_of(service),
                    name_of(version)
                );
                self.warnings.push(Warning::caution(WarningId::UncertainVersion, text));
            }
            used.retain(|id| versions.iter().any(|version| id_of(version) == *id));
            let replaced = match (used.as_slice(), named) {
                ([], _) => continue,
                ([only], _) => *only,
                // A service may use two versions on purpose, such as an old key and a new one.
                (several, Some(named)) if several.contains(&named) => named,
                _ => {
                    let text = format!(
                        "Skips {}, which uses several versions. Rotate one of them by name.",
                        name_of(service)
                    );
                    self.warnings.push(Warning::caution(WarningId::UsesSeveralVersions, text));
                    continue;
                }
            };
            let mut spec = service["Spec"].clone();
            replace_references_in(&mut spec, kind, replaced, (new_id.as_str(), new_name.as_str()));
            self.known_objects.insert(StackObject::Service, service.clone());
            self.push(StackObject::Service, existing_target(service), spec);
            users += 1;
            updates_stack |=
                replaced != new_id.as_str() && service["Spec"]["Labels"][STACK_LABEL].is_string();
        }
        if updates_stack && new_name != family {
            let is_in_stack = |version: &&Value| version["Spec"]["Labels"][STACK_LABEL].is_string();
            self.warnings.push(if versions.iter().any(is_in_stack) {
                breaks_docker_deploy()
            } else {
                let is_secret = kind == StackObject::Secret;
                let deploy = if is_secret { "`docker stack deploy`" } else { "The next deploy" };
                let text =
                    format!("{deploy} reverts this unless the Compose file names {new_name}.");
                Warning::caution(WarningId::DeployRevertsRotation, text)
            });
        }
        if users == 0 {
            self.warnings
                .push(Warning::caution(WarningId::NoServiceToRotate, "No service is updated."));
        }
    }
}

/// Returns a warning if a rotation must leave out `write`, because it would start or interrupt the
/// run of a job, a one-shot or a scheduled service.
pub(super) fn skipped_rerun(
    write: &RecordedWrite,
    recording: &Recording,
    store: &Store,
) -> Option<Warning> {
    let (StackObject::Service, WriteTarget::Existing { id, .. }) = (write.kind, &write.target)
    else {
        return None;
    };
    let service = store.service(&id.as_str().into())?;
    let name = &service.name;
    if !is_scheduled(service, store) {
        let would_rerun = service.mode.is_job() || store.has_finished(service);
        let text = format!(
            "Skips {name}, because an update would run it again. It keeps the old version."
        );
        return would_rerun.then(|| Warning::caution(WarningId::RotationSkipsRerun, text));
    }

    let current = Document::from_service(recording.known_objects.by_id(write.kind, id)?).ok()?;
    if current.spec == write.body || can_wait_at_zero(service, store) {
        return None;
    }
    let command = update_command(&current, name, &write.body);
    let text = if has_run_in_progress(service, store) {
        format!(
            "{name} keeps the old version, because it is running. Rotate again after the run, or \
             restart it with: {command}"
        )
    } else {
        format!(
            "{name} keeps the old version, because an update would start a run. When a run is \
             safe, use: {command}"
        )
    };
    Some(Warning::caution(WarningId::ScheduledServiceKept, text).about(name))
}

/// Returns the version of the config `id` that services use, which is the one to edit. That is `id`
/// itself unless it is unused and a rotation has replaced it.
pub fn config_in_use<'s>(id: &'s ConfigId, store: &'s Store) -> &'s ConfigId {
    let is_used = |id: &ConfigId| !store.users_of(&Subject::Config(id.clone())).is_empty();
    let Some(config) = store.config(id.as_str()).filter(|_| !is_used(id)) else { return id };
    let family = rotation_family(&config.name, &config.labels);
    let versions = store.configs().filter(|c| rotation_family(&c.name, &c.labels) == family);
    let newest = versions.filter(|other| is_used(&other.id)).max_by_key(|other| other.version);
    newest.map_or(id, |config| &config.id)
}

/// Returns the services that a rotation may update. Updating the service of a one-off command would
/// run that command again.
fn permanent_services(objects: &KnownObjects) -> impl Iterator<Item = &Value> {
    let services = objects.of_kind(StackObject::Service);
    services.filter(|service| service["Spec"]["Labels"][ONE_OFF_LABEL].is_null())
}

/// Returns the family of `object`. A truncated version without a label is assigned to a family only
/// if no other has its prefix, and if services use no other object with that prefix.
fn resolve_family<'o>(kind: StackObject, object: &'o Value, objects: &'o KnownObjects) -> &'o str {
    let own = family_of(object);
    if !is_truncated_version(own) {
        return own;
    }
    let has_prefix = |other: &&Value| version_prefix(family_of(other)) == version_prefix(own);
    let related: Vec<&Value> = objects.of_kind(kind).filter(has_prefix).collect();
    let families = related.iter().map(|other| family_of(other));
    let families: BTreeSet<&str> = families.filter(|name| !is_truncated_version(name)).collect();
    let used: BTreeSet<&str> =
        permanent_services(objects).flat_map(|s| referenced_ids(&s["Spec"], kind)).collect();
    let used_count = related.iter().filter(|other| used.contains(id_of(other))).count();
    families.first().filter(|_| families.len() == 1 && used_count <= 1).map_or(own, |only| only)
}

/// Describes the content of a new secret or config without revealing a secret. A new version of a
/// config also gets a diff.
pub(super) fn describe_content(change: &mut StackChange, recording: &Recording) {
    // The name of a reused secret already stands for its content.
    change.warnings.retain(|warning| warning.id != WarningId::SecretNotCompared);
    let content = Content::from_spec(&change.after);
    let has_newline = content.as_ref().is_some_and(Content::is_line_with_newline);
    let Some(Content(bytes)) = content.filter(|_| change.action == StackAction::Create) else {
        return;
    };
    let mut description = pluralize(bytes.len(), "byte", "bytes");
    if change.kind == StackObject::Secret && has_newline {
        description += ", including a trailing newline";
    }
    change.descriptions = vec![description];
    let old = recording.known_objects.by_name(change.kind, &recording.stack);
    if let Some(Content(old)) = old.and_then(|old| Content::from_spec(&old["Spec"]))
        && let (Ok(old), Ok(new)) = (str::from_utf8(&old), str::from_utf8(&bytes))
    {
        let mask = |line: DiffLine| DiffLine { text: mask_text(&line.text), ..line };
        change.diff_lines = text_diff(old, new, DIFF_TIMEOUT).into_iter().map(mask).collect();
    }
}
