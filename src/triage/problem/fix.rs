//! The changes whose values skep knows. A fix determines its sentence, its key and its command.

use std::{sync::Arc, time::Duration};

use skep_base::text::{clean, format_duration, is_valid_host, shell_quote};
use skep_cluster::{
    Mount, NodeId, Service, ServiceId, Store, Subject,
    spec::{Quantity, Topic, Unit, describe_differences},
    volumes::Repin,
};

use crate::problem::Remedy;

/// Longer names are replaced by IDs, so that a command is never truncated.
const MAX_NAME_BYTES: usize = 100;

/// A change that skep can plan without further input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fix {
    Rollback(ServiceId),
    /// Replaces all tasks.
    Restart(ServiceId),
    Scale(ServiceId, u64),
    /// Starts a service that skep has stopped.
    Start(ServiceId),
    Update(ServiceId, Setting),
    Activate(NodeId),
}

/// The new value of a field in a service spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    /// An image that the service has run before.
    Image(Arc<str>),
    Label {
        key: String,
        value: String,
    },
    /// The name of an additional network.
    Network(Arc<str>),
    /// A higher limit, in bytes.
    MemoryLimit(u64),
    /// A higher limit, in billionths of a CPU.
    CpuLimit(u64),
    PidsLimit(u64),
    StartPeriod(Duration),
    Constraints(Repin),
    /// The fields of the update policy that a canary rollout overrides, as flags with their values.
    UpdatePolicy(Vec<(&'static str, String)>),
}

impl Setting {
    /// Returns the flags of `skep service update` with their values. The UI plans the same flags.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        let notation = |amount: &u64, unit| Quantity { amount: *amount, unit }.docker_notation();
        vec![match self {
            Self::Image(image) => ("image", image.to_string()),
            Self::Label { key, value } => ("label-add", format!("{key}={value}")),
            Self::Network(name) => ("network-add", name.to_string()),
            Self::MemoryLimit(bytes) => ("limit-memory", notation(bytes, Unit::Bytes)),
            Self::CpuLimit(nanos) => ("limit-cpu", notation(nanos, Unit::NanoCpus)),
            Self::PidsLimit(count) => ("limit-pids", count.to_string()),
            Self::StartPeriod(period) => ("health-start-period", format!("{}s", period.as_secs())),
            Self::UpdatePolicy(flags) => return flags.clone(),
            Self::Constraints(Repin { remove, add }) => {
                let removals = remove.iter().map(|old| ("constraint-rm", old.to_string()));
                return removals.chain([("constraint-add", add.clone())]).collect();
            }
        }]
    }

    fn describe(&self, service: &str) -> String {
        let raise = |limit: &str, amount: &u64, unit| {
            format!(
                "raise the {limit} limit of {service} to {}",
                Quantity { amount: *amount, unit }
            )
        };
        match self {
            Self::Label { key, value } => {
                let option = key.rsplit('.').next().unwrap_or(key);
                format!("set the {option} label of {service} to {value}")
            }
            Self::Image(image) => {
                format!("return {service} to {}", image.split('@').next().unwrap_or(image))
            }
            Self::Network(name) => format!("attach {service} to the network {name}"),
            Self::MemoryLimit(bytes) => raise("memory", bytes, Unit::Bytes),
            Self::CpuLimit(nanos) => raise("CPU", nanos, Unit::NanoCpus),
            Self::PidsLimit(count) => raise("process", count, Unit::Count),
            Self::StartPeriod(period) => {
                format!("extend the start period of {service} to {}", format_duration(*period))
            }
            Self::Constraints(repin) => format!("constrain {service} to {}", repin.add),
            Self::UpdatePolicy(_) => format!("restore the update policy of {service}"),
        }
    }
}

impl Fix {
    /// Returns the fix for a service that is stopped, or that its last change has scaled to 0.
    pub fn resume(service: &Service) -> Option<Self> {
        if service.wants_tasks() || service.transfer().is_some() {
            return None;
        }
        if service.is_stopped() {
            return Some(Self::Start(service.id.clone()));
        }
        let replicas = service.previous_replicas().filter(|replicas| *replicas > 0)?;
        Some(Self::Scale(service.id.clone(), replicas))
    }

    /// Returns the only object that the fix changes.
    pub fn subject(&self) -> Subject {
        match self {
            Self::Rollback(id)
            | Self::Restart(id)
            | Self::Scale(id, _)
            | Self::Start(id)
            | Self::Update(id, _) => Subject::Service(id.clone()),
            Self::Activate(id) => Subject::Node(id.clone()),
        }
    }

    /// Returns the general action of which this fix is an instance. The fix has that action's key.
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Rollback(_) => Remedy::Rollback,
            Self::Restart(_) => Remedy::Force,
            Self::Scale(..) | Self::Start(_) => Remedy::Scale,
            Self::Update(..) => Remedy::Update,
            Self::Activate(_) => Remedy::Activate,
        }
    }

    /// Returns true if the new value is an estimate, which may not be enough.
    pub(crate) fn is_estimate(&self) -> bool {
        use Setting::{CpuLimit, MemoryLimit, PidsLimit, StartPeriod};
        matches!(
            self,
            Self::Update(_, MemoryLimit(_) | CpuLimit(_) | PidsLimit(_) | StartPeriod(_))
        )
    }

    /// Returns true if the fix would not raise a limit. Rules take limits from tasks, and the
    /// service may have been updated or rolled back since.
    pub(crate) fn is_outdated(&self, store: &Store) -> bool {
        let Self::Update(id, setting) = self else { return false };
        let Some(service) = store.service(id) else { return true };
        let (current, new) = match setting {
            Setting::MemoryLimit(new) => (service.limits.memory, *new),
            Setting::CpuLimit(new) => (service.limits.nano_cpus, *new),
            _ => return false,
        };
        current == 0 || current >= new
    }

    /// Describes the fix as a lowercase imperative.
    pub fn describe(&self, store: &Store) -> String {
        let name = store.name_of(&self.subject());
        match self {
            Self::Rollback(_) => format!("roll back {name}"),
            Self::Restart(_) => format!("restart the tasks of {name}"),
            Self::Scale(_, replicas) => format!("scale {name} to {replicas}"),
            Self::Start(_) => format!("start {name}"),
            Self::Update(_, setting) => setting.describe(&name),
            Self::Activate(_) => format!("make {name} active again"),
        }
    }

    /// Returns the command that shows the plan, unless a value can't be printed as it is.
    pub fn command(&self, store: &Store) -> Option<String> {
        let name = command_name(store, &self.subject())?;
        let command = match self {
            Self::Rollback(_) => format!("skep service rollback {name}"),
            Self::Restart(_) => format!("skep service update {name} --force"),
            Self::Scale(_, replicas) => format!("skep service scale {name}={replicas}"),
            Self::Start(_) => format!("skep service start {name}"),
            Self::Update(_, setting) => {
                let flags = setting.flags().into_iter();
                let flags = flags.map(|(flag, value)| format!(" --{flag} {}", shell_quote(&value)));
                format!("skep service update {name}{}", String::from_iter(flags))
            }
            Self::Activate(_) => format!("skep node activate {name}"),
        };
        (clean(&command) == command).then_some(command)
    }

    /// Returns what the user should know before applying the fix.
    pub(crate) fn cautions(&self, store: &Store) -> Vec<Caution> {
        let mut cautions = Vec::new();
        let (Self::Rollback(id) | Self::Scale(id, _) | Self::Update(id, _)) = self else {
            return cautions;
        };
        let Some(service) = store.service(id) else { return cautions };
        let has_data = !service.is_disposable() && service.mounts.iter().any(Mount::holds_data);
        if has_data && matches!(self, Self::Update(_, Setting::Image(_))) {
            cautions.push(Caution::MigratedData);
        }
        if let (Self::Rollback(_), Some(previous)) = (self, &service.previous) {
            let parse = |spec: &str| serde_json::from_str(spec).unwrap_or_default();
            let changes = describe_differences(&parse(previous), &parse(&service.spec));
            let has_new_image =
                changes.iter().any(|c| matches!(c.topic, Topic::Image | Topic::ImageDigest));

            cautions.extend((has_new_image && has_data).then_some(Caution::MigratedData));
            cautions.push(Caution::Undoes(changes.into_iter().map(|c| c.text).collect()));
        }
        cautions.extend(service.stack.is_some().then_some(Caution::ComposeFile));
        cautions
    }
}

/// A side effect or a limit of a fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caution {
    MigratedData,
    /// A rollback undoes all these changes.
    Undoes(Vec<String>),
    ComposeFile,
}

impl std::fmt::Display for Caution {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        const MAX_CHANGES: usize = 6;
        match self {
            Self::MigratedData => {
                f.write_str("The new image may have migrated the data. Back it up first.")
            }
            Self::Undoes(changes) if changes.len() > MAX_CHANGES => {
                let (named, rest) = changes.split_at(MAX_CHANGES);
                write!(f, "This undoes: {}, and {} more.", named.join(", "), rest.len())
            }
            Self::Undoes(changes) => write!(f, "This undoes: {}.", changes.join(", ")),
            Self::ComposeFile => {
                f.write_str("The next deploy reverts this unless the Compose file matches.")
            }
        }
    }
}

/// Returns the name of a service or a node if it is unique and needs no quoting, or else its ID. A
/// node chooses its own hostname, so a name could otherwise add to the command.
pub(crate) fn command_name(store: &Store, subject: &Subject) -> Option<String> {
    let (name, id) = match subject {
        Subject::Node(id) => {
            let hostname = store.hostname(id);
            let is_unique = store.nodes().filter(|node| &*node.hostname == hostname).count() == 1;
            (is_unique.then_some(hostname), id.as_str())
        }
        other => {
            let service = store.service(other.service()?)?;
            (Some(&*service.name), service.id.as_str())
        }
    };
    let mut names = name.into_iter().chain([id]);
    names.find(|name| is_valid_host(name) && name.len() <= MAX_NAME_BYTES).map(str::to_owned)
}
