//! Turns the flags of `docker service update` into a change. This is the inverse of
//! [`crate::plan::object::command`], and both take their flags from the spec table.

mod lists;
mod unmatched;

use serde_json::{Value, json};
use skep_cluster::{
    Store,
    spec::{Field, Kind, ParseElementError, ParseQuantityError, align_notation, items, select},
};

use super::editable::names;
use crate::plan::{
    change::{Change, ScaleTo},
    object::{Document, DocumentError, Refusal, document::set_field},
};

const LOG_DRIVER: &str = "log-driver";
/// Sets an option of [`LOG_DRIVER`]. The table has one flag for the driver and its options.
const LOG_OPTION: &str = "log-opt";
const NO_HEALTHCHECK: &str = "no-healthcheck";
const MAX_CONCURRENT: &str = "max-concurrent";
/// The flags that `docker service update` accepts but ignores, by the paths of their fields. The
/// table lacks them, so that they never appear in an equivalent command.
const IGNORED_BY_DOCKER: [(&str, &str); 2] = [
    ("Mode.ReplicatedJob.MaxConcurrent", MAX_CONCURRENT),
    ("TaskTemplate.ContainerSpec.Healthcheck.StartInterval", "health-start-interval"),
];
const HEALTHCHECK_TEST: &str = "TaskTemplate.ContainerSpec.Healthcheck.Test";

/// A flag of `docker service update`.
#[derive(Clone, Copy, Debug)]
pub struct UpdateFlag {
    /// Docker's name for the flag, without dashes.
    pub name: &'static str,
    pub field: &'static Field,
    pub usage: FlagUsage,
    path: &'static str,
}

/// How a flag is written, and what it does to its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagUsage {
    /// Takes no value, or `=true` or `=false`.
    Switch,
    Set,
    Add,
    Remove,
}

/// The reason why flags can't be applied to a service.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// The value is left out, because it can be a secret.
    #[error("invalid value for --{0}: {1}")]
    Syntax(&'static str, ParseElementError),
    #[error("--{0} {1}")]
    Quantity(&'static str, ParseQuantityError),
    #[error("--{MAX_CONCURRENT} applies only to a replicated job")]
    NotReplicatedJob,
    #[error(
        "{key} has another value than --{flag} names. To remove it anyway, pass --{flag} {key}."
    )]
    OtherValue { flag: &'static str, key: String },
    /// A removal names an element in a way that doesn't remove it.
    #[error("{0}")]
    NotRemoved(String),
    #[error("two mounts have the target {0}")]
    DuplicateMount(String),
    #[error("--{0} can't be used with --{1}")]
    Conflict(&'static str, &'static str),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Malformed(#[from] DocumentError),
}

impl UpdateFlag {
    /// Returns all flags. A flag that removes from a field precedes the one that adds to it.
    pub fn all() -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for (path, field) in Field::all() {
            let extra = IGNORED_BY_DOCKER.iter().find(|(other, _)| *other == path);
            let Some(name) = field.flag.or(extra.map(|(_, name)| *name)) else { continue };
            let flag = |name, usage| Self { name, field, usage, path };
            match (name, field.remove_flag) {
                // Each of these flags also removes from the other's list.
                ("cap-add" | "cap-drop", _) => all.push(flag(name, FlagUsage::Add)),
                (_, Some(remove)) => {
                    all.extend([flag(remove, FlagUsage::Remove), flag(name, FlagUsage::Add)]);
                }
                (LOG_DRIVER, _) => {
                    all.extend([flag(name, FlagUsage::Set), flag(LOG_OPTION, FlagUsage::Add)]);
                }
                ("force" | NO_HEALTHCHECK, _) => all.push(flag(name, FlagUsage::Switch)),
                _ if field.kind == Kind::Bool => all.push(flag(name, FlagUsage::Switch)),
                _ => all.push(flag(name, FlagUsage::Set)),
            }
        }
        all
    }

    /// Applies the flag with one value to `spec`, which refers to other objects by name.
    fn apply(&self, text: &str, spec: &mut Value, store: &Store) -> Result<(), FlagError> {
        let old = value_at(spec, self.path).clone();
        let new = match (self.name, self.field.kind) {
            ("force" | NO_HEALTHCHECK, _) if text == "false" => return Ok(()),
            ("force", _) => old.as_u64().unwrap_or(0).wrapping_add(1).into(),
            (NO_HEALTHCHECK, _) => json!({ "Test": ["NONE"] }),
            ("health-cmd", _) if text.is_empty() => Value::Null,
            ("health-cmd", _) => json!(["CMD-SHELL", text]),
            (MAX_CONCURRENT, _) if value_at(spec, "Mode.ReplicatedJob").is_null() => {
                return Err(FlagError::NotReplicatedJob);
            }
            (LOG_DRIVER, _) if text.is_empty() => return Ok(()),
            (LOG_DRIVER, _) => json!({ "Name": text }),
            (LOG_OPTION, _) => {
                let options = lists::edit_map(self, &old["Options"], text)?;
                return set_at(spec, &format!("{}.Options", self.path), options);
            }
            // These depend on each other, so `UpdateFlags::change` applies them together.
            ("cap-add" | "cap-drop", _) => return Ok(()),
            (_, Kind::List(element)) => lists::edit_list(self, element, items(&old), text, store)?,
            (_, Kind::Map) => lists::edit_map(self, &old, text)?,
            _ => self.parse_value(text)?,
        };
        self.prepare_section(spec)?;
        set_at(spec, self.path, new)
    }

    fn parse_value(&self, text: &str) -> Result<Value, FlagError> {
        Ok(match self.field.kind {
            Kind::Bool => (text == "true").into(),
            Kind::Integer(unit) => match text.parse::<i64>() {
                Ok(number) if (self.field.range.0..0).contains(&number) => number.into(),
                _ => unit.parse(text).map_err(|e| FlagError::Quantity(self.name, e))?.into(),
            },
            Kind::Ratio => {
                let ratio = text.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                ratio.ok_or_else(|| self.expected("a number from 0 to 1"))?.into()
            }
            Kind::CommandLine => {
                shlex::split(text).ok_or_else(|| self.expected("a closing quote"))?.into()
            }
            _ => text.into(),
        })
    }

    /// Keeps the other fields of the flag's section from changing their meaning.
    fn prepare_section(&self, spec: &mut Value) -> Result<(), FlagError> {
        // A policy without a parallelism replaces all tasks at once, unlike having no
        // policy at all.
        if let Some((policy @ ("UpdateConfig" | "RollbackConfig"), _)) = self.path.split_once('.')
            && value_at(spec, policy).is_null()
        {
            let path = format!("{policy}.Parallelism");
            set_at(spec, &path, Field::at(&path).default_value())?;
        }
        // Tuning a disabled health check enables the one of the image.
        if self.is_health_setting() && items(value_at(spec, HEALTHCHECK_TEST)) == ["NONE"] {
            set_at(spec, HEALTHCHECK_TEST, Value::Null)?;
        }
        Ok(())
    }

    fn is_health_setting(&self) -> bool {
        self.path.contains(".Healthcheck.")
    }

    fn expected(&self, description: &'static str) -> FlagError {
        FlagError::Syntax(self.name, ParseElementError::Expected(description))
    }
}

/// The flags of one command with their values. A switch has the value `true` or `false`.
#[derive(Clone, Debug, Default)]
pub struct UpdateFlags(pub Vec<(UpdateFlag, String)>);

impl UpdateFlags {
    /// Creates the flags from their names, without dashes, and their values.
    pub fn from_pairs(pairs: &[(&str, String)]) -> Self {
        let with_values = |flag: UpdateFlag| {
            pairs
                .iter()
                .filter(move |(name, _)| *name == flag.name)
                .map(move |(_, value)| (flag, value.clone()))
        };
        Self(UpdateFlag::all().into_iter().flat_map(with_values).collect())
    }

    /// Returns true if the flag was given. A switch must also be true.
    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(flag, text)| {
            flag.name == name && (flag.usage != FlagUsage::Switch || text == "true")
        })
    }

    /// Returns the targets of the mounts that the flags remove.
    pub fn unmounted_targets(&self) -> Vec<String> {
        self.values("mount-rm").map(str::to_owned).collect()
    }

    /// Returns the values of a flag, in the order of the command line.
    fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(flag, _)| flag.name == name).map(|(_, text)| text.as_str())
    }

    /// Returns the change that the flags make to the service in `document`. The flags must be in
    /// the order of [`UpdateFlag::all`].
    ///
    /// # Errors
    /// Fails if a value is malformed, or names a network, secret or config that doesn't exist.
    pub fn change(&self, document: &Document, store: &Store) -> Result<Change, FlagError> {
        lists::check_repeated_additions(self)?;
        if let Some((flag, _)) = self.0.iter().find(|(flag, _)| flag.is_health_setting())
            && self.has(NO_HEALTHCHECK)
        {
            return Err(FlagError::Conflict(flag.name, NO_HEALTHCHECK));
        }
        let mut spec = document.spec.clone();
        names::replace_ids(&mut spec, store);
        for (flag, text) in &self.0 {
            match (flag.name, self.0.len()) {
                // These have operations of their own, with more specific plans and audit records.
                ("image", 1) => return Ok(Change::Image(text.clone())),
                ("force", 1) if self.has("force") => return Ok(Change::Force),
                ("replicas", count) => {
                    let replicas = flag.parse_value(text)?.as_u64().unwrap_or_default();
                    let to = ScaleTo::parse(&replicas.to_string());
                    let scale = Change::Scale(to.map_err(|_| Refusal::TooManyReplicas(replicas))?);
                    if count == 1 {
                        return Ok(scale);
                    }
                    match scale.apply(&Document { spec: spec.clone(), ..document.clone() }) {
                        Err(Refusal::NoEffect(_)) => {}
                        scaled => spec = scaled?,
                    }
                }
                _ => flag.apply(text, &mut spec, store)?,
            }
        }
        lists::edit_capabilities(self, &mut spec)?;
        names::restore_ids(&mut spec, &document.spec, store).map_err(|(_, refusal)| refusal)?;
        Ok(Change::Spec(Box::new(align_notation(&spec, &document.spec))))
    }
}

fn value_at<'v>(spec: &'v Value, path: &str) -> &'v Value {
    select(spec, path).first().copied().unwrap_or(&Value::Null)
}

fn set_at(spec: &mut Value, path: &str, value: impl Into<Value>) -> Result<(), FlagError> {
    Ok(set_field(spec, &Vec::from_iter(path.split('.')), value)?)
}
