//! The changes that can be planned, and their effect on an object's spec.

use std::time::Duration;

use serde_json::Value;

use super::{
    Credentials, NodeChange, StackObject, Step, Target,
    document::{Document, extract_spec, image_of, missing_references, set_field},
    id_of, image, name_of,
    rebase::rebase,
    rollout::policy::{canary_policy, set_policy, update_policy},
};
use crate::cluster::{NodeId, ServiceId, Store, Subject, UpdateState};

/// The target replica count of a scale operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScaleTo {
    /// An absolute replica count.
    Exactly(u64),
    /// An offset from the current replica count.
    By(i64),
}

/// A requested change to a service, node or other Swarm object.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Sets the replica count.
    Scale(ScaleTo),
    /// Sets the image.
    Image(String),
    /// Replaces all tasks without changing their configuration.
    Force,
    /// Asks the engine to roll back to the previous spec.
    Rollback,
    /// Replaces the spec with an edited copy.
    Spec(Box<Value>),
    /// Replaces the spec with an earlier version.
    Restore(Box<Value>),
    /// Reverts one write and preserves any changes made since. Holds the spec that was written and
    /// the spec that it replaced.
    Undo(Box<Value>, Box<Value>),
    /// Applies the inner change as a canary rollout, monitoring each task for the given duration.
    Canary(Box<Self>, Duration),
    /// Sets the update policy. Null selects the engine's default.
    Policy(Box<Value>),
    /// Promotes a canary rollout by setting the update policy for the remaining tasks.
    PromoteCanary(Box<Value>),
    /// Changes a node.
    Node(NodeChange),
    /// Creates or updates an object as part of a stack deploy.
    Deploy(Option<Credentials>),
    /// Removes the object, either on its own or as part of a stack deploy.
    Remove,
}

/// The maximum replica count. Swarm has no limit, so this only guards against typos.
const MAX_REPLICAS: u64 = 1_000_000;

impl Document {
    /// Parses the response to `GET /services/{id}`.
    ///
    /// # Errors
    /// Fails if a required field is missing or malformed.
    pub fn from_service(raw: &Value) -> Result<Self, String> {
        let text = |v: &Value| v.as_str().map(str::to_owned);
        let spec = extract_spec(raw)?;
        Ok(Self {
            target: ServiceId::from(raw["ID"].as_str().ok_or("the service has no ID")?).into(),
            name: text(&raw["Spec"]["Name"]).ok_or("the service has no name")?,
            version: raw["Version"]["Index"].as_u64().ok_or("the service has no version")?,
            spec,
            previous: raw.get("PreviousSpec").filter(|p| p.is_object()).cloned(),
        })
    }

    /// Parses the response to `GET /nodes/{id}`.
    ///
    /// # Errors
    /// Fails if a required field is missing or malformed.
    pub fn from_node(raw: &Value) -> Result<Self, String> {
        let name = raw["Description"]["Hostname"].as_str().filter(|name| !name.is_empty());
        let id = raw["ID"].as_str().ok_or("the node has no ID")?;
        Ok(Self {
            target: NodeId::from(id).into(),
            name: name.unwrap_or(id).to_owned(),
            version: raw["Version"]["Index"].as_u64().ok_or("the node has no version")?,
            spec: extract_spec(raw)?,
            previous: None,
        })
    }

    /// Parses the inspect response for a network, secret, config or service. Networks are not
    /// versioned, so their version defaults to 1.
    ///
    /// # Errors
    /// Fails if a required field is missing or malformed.
    pub fn from_object(kind: StackObject, raw: &Value) -> Result<Self, String> {
        if kind == StackObject::Service {
            return Self::from_service(raw);
        }
        let is_network = kind == StackObject::Network;
        let id = id_of(raw);
        if id.is_empty() {
            return Err(format!("the {} has no ID", kind.as_str()));
        }
        let version = raw["Version"]["Index"].as_u64().or(is_network.then_some(1));
        Ok(Self {
            target: Target::Object(kind, id.to_owned()),
            name: name_of(raw).to_owned(),
            version: version.ok_or_else(|| format!("the {} has no version", kind.as_str()))?,
            spec: if is_network { raw.clone() } else { extract_spec(raw)? },
            previous: None,
        })
    }

    /// Returns the replica count of a replicated service, or the total completions of a replicated
    /// job.
    pub fn replicas(&self) -> Option<u64> {
        replicas(&self.spec)
    }
}

/// Like [`Document::replicas`], but takes a bare spec.
pub(super) fn replicas(spec: &Value) -> Option<u64> {
    let mode = &spec["Mode"];
    if let Some(replicated) = mode.get("Replicated") {
        return Some(replicated["Replicas"].as_u64().unwrap_or(1));
    }
    mode.get("ReplicatedJob").map(|job| job["TotalCompletions"].as_u64().unwrap_or(1))
}

/// Validates the requested image and strips any digest left over from the current image.
fn normalize_image<'i>(current: &str, requested: &'i str) -> Result<&'i str, String> {
    let image = image::strip_stale_digest(current, requested).unwrap_or(requested);
    image::validate(image).map(|()| image)
}

impl ScaleTo {
    /// Parses an absolute or relative replica count, such as `5`, `+2` or `-1`.
    ///
    /// # Errors
    /// Returns a user-facing message if the count is malformed or too large.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let invalid = || format!("invalid replica count '{text}': expected 5, +2 or -1");
        let check_limit = |n: u64| {
            if n > MAX_REPLICAS {
                Err(format!("{n} replicas exceeds the limit of {MAX_REPLICAS}"))
            } else {
                Ok(n)
            }
        };
        let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return Err(invalid());
        }
        let n: u64 = digits.parse().map_err(|_| format!("{digits} is too large"))?;
        let n = check_limit(n)?;
        let signed = i64::try_from(n).map_err(|_| invalid())?;
        match text.as_bytes()[0] {
            b'+' => Ok(Self::By(signed)),
            b'-' => Ok(Self::By(-signed)),
            _ => Ok(Self::Exactly(n)),
        }
    }

    fn resolve(self, current: u64) -> Result<u64, String> {
        match self {
            Self::Exactly(n) => Ok(n),
            Self::By(delta) => {
                let n = current
                    .checked_add_signed(delta)
                    .ok_or(format!("{current}{delta} would be below zero"))?;
                if n > MAX_REPLICAS { Err(format!("{n} replicas are too many")) } else { Ok(n) }
            }
        }
    }
}

const NO_PREVIOUS_SPEC: &str = "no previous spec to roll back to";

/// Explains why a service has no previous spec. The engine discards it when it automatically rolls
/// back a failed update (measured).
fn no_previous_spec_error(document: &Document, store: &Store) -> String {
    let service = document.target.service().and_then(|id| store.service(id));
    let update = service.and_then(|s| s.update.as_ref());
    let reason = match update.map(|u| &u.state) {
        None => "the service has never been updated",
        Some(UpdateState::RollbackStarted) => "the last update is being rolled back",
        Some(UpdateState::RollbackCompleted | UpdateState::RollbackPaused) => {
            "the last update was already rolled back"
        }
        Some(_) => "the engine has not stored one",
    };
    format!("{NO_PREVIOUS_SPEC}: {reason}")
}

/// Checks that every network, secret and config in `spec` still exists. Otherwise, no task could
/// start.
fn check_references(spec: &Value, store: &Store) -> Result<(), String> {
    match missing_references(spec, store).as_slice() {
        [] => Ok(()),
        missing => Err(format!("can't roll back: {}", missing.join(", "))),
    }
}

impl Change {
    /// Checks that the change is possible and safe in the cluster's current state.
    ///
    /// # Errors
    /// Returns the reason for rejecting the change.
    pub(super) fn check(&self, document: &Document, store: &Store) -> Result<(), String> {
        match self {
            Self::Node(change) => change.rejection_reason(document, store).map_or(Ok(()), Err),
            Self::Canary(change, _) => change.check(document, store),
            Self::Rollback => match &document.previous {
                None => Err(no_previous_spec_error(document, store)),
                Some(previous) => check_references(previous, store),
            },
            Self::Restore(spec) => check_references(spec, store),
            Self::Undo(written, before) => {
                check_references(&rebase(written, before, &document.spec), store)
            }
            Self::Remove => removal_blocker(document, store).map_or(Ok(()), Err),
            _ => Ok(()),
        }
    }

    /// Returns the spec that results from this change. Unrelated fields are preserved.
    ///
    /// # Errors
    /// Fails if the change does not apply to this object or would have no effect.
    pub fn apply(&self, document: &Document) -> Result<Value, String> {
        let mut spec = document.spec.clone();
        match self {
            Self::Scale(to) => {
                let current = document
                    .replicas()
                    .ok_or("scale can only be used with replicated or replicated-job mode")?;
                let n = to.resolve(current)?;
                if n == current {
                    return Err(format!("already at {n}"));
                }
                let (mode, field) = if spec["Mode"].get("Replicated").is_some() {
                    ("Replicated", "Replicas")
                } else {
                    ("ReplicatedJob", "TotalCompletions")
                };
                set_field(&mut spec, &["Mode", mode, field], n)?;
            }
            Self::Image(image) => {
                let container = spec
                    .pointer_mut("/TaskTemplate/ContainerSpec")
                    .and_then(Value::as_object_mut)
                    .ok_or("the service does not run a container")?;
                let current = container.get("Image").and_then(Value::as_str).unwrap_or_default();
                if current == image {
                    return Err(format!("already runs {image}; use force to redeploy it"));
                }
                let normalized = normalize_image(current, image)?.into();
                container.insert("Image".into(), normalized);
            }
            Self::Force => {
                let template = spec.get_mut("TaskTemplate").and_then(Value::as_object_mut);
                let template = template.ok_or("the service has no task template")?;
                let current = template.get("ForceUpdate").and_then(Value::as_u64).unwrap_or(0);
                template.insert("ForceUpdate".into(), current.wrapping_add(1).into());
            }
            Self::Rollback => {
                let previous = document.previous.clone().ok_or(NO_PREVIOUS_SPEC)?;
                if previous == spec {
                    return Err("nothing to roll back: the previous spec is identical".into());
                }
                return Ok(previous);
            }
            Self::Spec(edited) => {
                if **edited == spec {
                    return Err("nothing was changed".into());
                }
                let current = image_of(&spec).unwrap_or_default().to_owned();
                spec = (**edited).clone();
                if let Some(image) = image_of(&spec).filter(|image| *image != current) {
                    let normalized = normalize_image(&current, image)?.to_owned();
                    set_field(&mut spec, &["TaskTemplate", "ContainerSpec", "Image"], normalized)?;
                }
            }
            Self::Restore(earlier) => {
                if **earlier == spec {
                    return Err("the service already has this spec".into());
                }
                spec = (**earlier).clone();
            }
            Self::Undo(written, before) => {
                if written == before {
                    return Err("there is nothing to undo".into());
                }
                spec = rebase(written, before, &document.spec);
                if spec == document.spec {
                    return Err("the change has already been undone".into());
                }
            }
            Self::Canary(change, monitor) => {
                spec = change.apply(document)?;
                let policy = canary_policy(update_policy(&spec), *monitor);
                set_policy(&mut spec, &policy);
            }
            Self::Policy(policy) | Self::PromoteCanary(policy) => {
                if *update_policy(&spec) == **policy {
                    return Err("the service already has this update policy".into());
                }
                set_policy(&mut spec, policy);
            }
            Self::Node(change) => spec = change.apply(document)?,
            // The stack plan has already built the spec.
            Self::Deploy(_) => {}
            Self::Remove => spec = Value::Null,
        }
        Ok(spec)
    }

    /// Returns true if the change creates or updates an object in a stack deploy.
    pub fn is_deploy(&self) -> bool {
        matches!(self.split_canary().0, Self::Deploy(_))
    }

    /// Returns true if the change is a canary rollout.
    pub fn is_canary(&self) -> bool {
        self.split_canary().1.is_some()
    }

    /// Returns the registry credentials to send with a deploy, if any.
    pub fn credentials(&self) -> Option<&str> {
        match self.split_canary().0 {
            Self::Deploy(credentials) => credentials.as_ref().map(|auth| auth.0.as_str()),
            _ => None,
        }
    }

    /// Returns the action's name, such as `scale` or `update image`.
    ///
    /// These names are stored in the spec history and the audit file, so they must not change. Use
    /// [`Change::verb`] for display.
    pub fn history_name(&self) -> &'static str {
        match self {
            Self::Scale(_) => "scale",
            Self::Image(_) => "update image",
            Self::Force => "redeploy",
            Self::Rollback | Self::Restore(_) | Self::Undo(..) => "roll back",
            Self::Spec(_) => "update",
            Self::Canary(change, _) => change.history_name(),
            Self::Policy(_) => "restore the update policy",
            Self::PromoteCanary(_) => "go on at full speed",
            Self::Node(change) => change.action_name(),
            Self::Deploy(_) => "deploy",
            Self::Remove => "remove",
        }
    }

    /// Returns the value of the `action` field in the audit file.
    pub fn audit_name(&self) -> &'static str {
        match self {
            // Scripts match on the original spelling.
            Self::Image(_) => "update image of",
            Self::Canary(change, _) => change.audit_name(),
            _ => self.history_name(),
        }
    }

    /// Returns the phrase that precedes the object's name in a title, such as `update image of`.
    pub fn verb(&self) -> &'static str {
        match self {
            Self::Image(_) => "update image of",
            Self::Force => "force update",
            Self::Policy(_) => "restore the update policy of",
            Self::PromoteCanary(_) => "promote the canary of",
            Self::Canary(change, _) => change.verb(),
            _ => self.history_name(),
        }
    }

    pub(super) fn title(&self, steps: &[Step], documents: &[Document]) -> String {
        let verb = self.verb();
        match steps {
            [] => match documents {
                [document] => format!("{verb} {}", document.name),
                documents => format!("{verb} {} objects", documents.len()),
            },
            [step] => step.title(),
            steps => format!("{verb} {}", count_label(steps)),
        }
    }
}

/// Formats the number and kind of objects in `steps`, such as `3 services`.
pub(super) fn count_label(steps: &[Step]) -> String {
    let kind = steps.first().map_or("service", |step| step.target.kind());
    format!("{} {kind}s", steps.len())
}

/// Returns the reason to reject the removal: the object is in use, or it is the ingress network.
fn removal_blocker(document: &Document, store: &Store) -> Option<String> {
    if let Target::Object(StackObject::Network, id) = &document.target
        && store.network(id).is_some_and(|network| network.ingress)
    {
        return Some("published ports need the ingress network".into());
    }
    let subject = document.target.subject();
    if matches!(subject, Subject::Service(_)) {
        return None;
    }
    let users = store.users_of(&subject).iter().filter_map(|id| store.service(id));
    let names: Vec<&str> = users.map(|service| &*service.name).collect();
    match names.as_slice() {
        [] => None,
        [name] => Some(format!("service {name} uses it")),
        [first, rest @ ..] => Some(format!("services {first} and {} more use it", rest.len())),
    }
}
