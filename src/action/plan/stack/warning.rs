//! The warnings of a stack plan.

use std::{
    fmt,
    mem::{Discriminant, discriminant},
    time::Duration,
};

use serde::{Serialize, Serializer};
use skep_base::text::{format_duration_exact, pluralize};
use skep_cluster::{UnfinishedDeploy, hosts::NetworkInUse, spec::QuotedVariables};

use super::{DefaultedValue, EmptiedValue, Unmet, UnsetVariables, ignored_keys::unsupported_key};
use crate::{
    plan::risk::{Risk, Severity, Warning, WarningKey},
    spec::StackObject,
};

/// The Compose keys whose loss does not change how a service behaves.
const HARMLESS_KEYS: [&str; 8] = [
    "attach",
    "build",
    "container_name",
    "develop",
    "expose",
    "pull_policy",
    "ports.name",
    "ports.app_protocol",
];

/// A risk or remark about a whole deploy, or about one of its objects.
#[derive(Clone, Debug, PartialEq)]
pub enum StackWarning {
    /// An effect on a service's tasks, as in the plan for a single service.
    Service(Warning),

    /// A line that the Docker CLI printed.
    Docker(String),
    /// The Compose files use variables that are not set.
    UnsetVariables(UnsetVariables),
    /// A value that is set now loses the part that unset variables stand for.
    ValueEmptied(EmptiedValue),
    /// A running value gives way to the default of an unset variable.
    ValueDefaulted(DefaultedValue),
    /// The Compose file binds a port to one address, which Swarm ignores.
    PortOnAllAddresses { port: String },
    /// Docker ignores a Compose key without a warning.
    IgnoredKey { key: &'static str, services: Vec<String>, effect: &'static str },
    /// Docker ignores these Compose keys, and Swarm behaves the same without them.
    HarmlessKeys(Vec<String>),
    /// A Compose key has no equivalent in a stack. `objects` names the objects that had it.
    DroppedKey { key: String, objects: Vec<String> },
    /// A network that Compose would create on one host spans the Swarm.
    BridgeBecomesOverlay { network: String },
    /// A service that must complete gets the failure action `continue` instead of its own.
    FailureActionReplaced { service: String },
    /// A service that must complete has the restart condition `any`.
    NeverCompletes { service: String },
    /// A service that must complete is replaced while it runs.
    InterruptsMigration,
    /// A service is restarted while this migration, which depends on it, is running.
    RestartsUnderMigration(String),
    /// These variables lose characters that Compose interprets in an env file, and Docker does not.
    VariablesReparsed(Vec<String>),
    /// These variables keep the quotes that they have in an env file.
    QuotesKept(QuotedVariables),
    /// These services would change, but the user has excluded them.
    Excluded(Vec<String>),
    /// These excluded services keep a secret that the deploy replaces in others.
    ExcludedKeepOldSecret(Vec<String>),
    /// These services belong to inactive profiles and are left alone.
    InactiveServices(Vec<String>),
    /// The Compose files define networks that no service uses.
    UnusedNetworks(Vec<String>),
    /// Planning waited for the tasks of a stack that had just been removed.
    WaitedForRemoval { duration: String },

    /// Removing the stack leaves these volumes behind.
    VolumesRemain(Vec<String>),
    /// Standalone containers prevent the removal of a network.
    NetworkInUse(NetworkInUse),
    /// The plan can't apply a part of the request.
    Unmet(Unmet),
    /// The content of a secret can't be read, and its hash is unknown.
    SecretNotCompared,
    /// A new secret is one line that ends with a newline.
    TrailingNewline,
    /// The content of a config differs from its file.
    ConfigChanged,
    /// A secret or config is created under a new name.
    Rotated { kind: StackObject, name: String, new_name: String },
    /// Services keep a rotated version of a secret, although the files have an earlier one.
    RotationKept { family: String, version: String },
    /// A database reads the secret in this variable only when it is initialized.
    KeepsInitialPassword { variable: String },
    /// A deploy points a service from a rotated secret or config back at an earlier version.
    UndoesRotation { kind: StackObject, current: String, earlier: String },
    /// A rotation skips a service, because it is unclear which of its versions to replace.
    UsesSeveralVersions { service: String },
    /// A rotation leaves a version alone, because its truncated name may stand for another object.
    UncertainVersion { service: String, version: String },
    /// After a rotation, the Compose files no longer name the version that the services use.
    BreaksDockerDeploy,
    /// The Compose files name an external object, which a rotation has replaced with this one.
    DeployRevertsRotation { kind: StackObject, new_name: String },
    /// A rotation skips a job or a finished one-shot, which an update would run again.
    RotationSkipsRerun { service: String },
    /// No service uses the rotated object.
    NoServiceToRotate,
    /// A rotation waits for services to converge before it updates the next ones.
    WaitsBetweenSteps,
    /// The `clients` have the old secret for a while after their `servers` have got the new one.
    ClientsKeepOldSecret { clients: Vec<String>, servers: Vec<String> },

    /// A service is removed early, because `successor` needs its port.
    RemovedForPort { successor: String, port: u64 },
    /// A service is recreated in another mode.
    ModeChange { from: &'static str, to: &'static str },
    /// The deploy reverts changes that were made since the last deploy. `by` has the
    /// last one's author.
    RevertsDrift { changes: Vec<String>, by: Option<String> },
    /// The deploy starts a stopped service.
    StartsStoppedService,
    /// The deploy starts a service that a backup, a restore or a move has stopped.
    InterruptsTransfer,
    /// A service of the stack is missing from the Compose files.
    NotInFiles { service: String },
    /// An unchanged job does not run again.
    UnchangedJob,
    /// An unchanged service has too few running tasks.
    TasksMissing { running: u64, desired: u64 },
    /// An unchanged service is still being updated.
    UpdateInProgress,
    /// An earlier deploy from this machine has not finished.
    UnfinishedDeploy(UnfinishedDeploy),

    /// Images are written without a digest.
    NoDigest { images: Vec<String>, cause: Option<String> },
    /// An image keeps its digest, because the registry could not be queried.
    DigestKept { image: String, digest: String, cause: String },
    /// A service goes back to an older version of its image.
    Downgrade { from: String, to: String },
    /// Tasks restart only because their tag gets a digest. `is_same_build` is false if the nodes
    /// could not be read.
    RestartsForDigest { is_same_build: bool },
    /// A service keeps an image that was set by hand, instead of the one in the Compose files.
    ImageKept { image: String, in_file: String },
    /// Unchanged services are written to refresh their registry credentials.
    CredentialsRefreshed { services: Vec<String> },
    /// Unchanged services keep their old credentials, because a write would run them again.
    CredentialsSkipped { services: Vec<String> },
    /// The write that refreshes credentials also resumes an unfinished update.
    RefreshResumesUpdate { tasks: u64 },
    /// A service is recreated without its registry credentials.
    CredentialsLost { service: String },

    /// No service of the stack can have a canary rollout.
    NoCanary,
    /// One service can't have a canary rollout, for this reason.
    CanarySkipped(String),
    /// The canary rollout continues without confirmation.
    CanaryContinues { watch: Duration, total: Duration },
    /// A failing service rolls back without the others.
    CanaryRollsBackAlone,
    /// The canary update policy outlasts the rollout.
    CanaryPolicyRemains,
    /// New services start without a canary.
    CanaryExcludesNew(Vec<String>),

    /// A rollback or removal leaves an object as it is.
    Skipped { kind: StackObject, name: String, reason: SkipReason },
    /// A recreated service uses newer secrets or configs that have the old names.
    ReferencesRenewed { service: String, objects: Vec<String> },
}

/// The reason why a rollback or removal leaves an object as it is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SkipReason {
    /// The object changed after the deploy that is being undone.
    #[error("it has changed since the deploy")]
    Changed,
    /// Other services wait for this one to complete.
    #[error("it would run its previous version again")]
    Migration,
    /// The write could interrupt this migration.
    #[error("the migration {0} has not finished")]
    MigrationRunning(String),
    /// Reading the object failed.
    #[error("it can't be read ({0})")]
    Unreadable(String),
    /// The service was removed, but exists again.
    #[error("it has already been recreated")]
    Recreated,
    /// The service no longer exists.
    #[error("it has been removed")]
    Removed,
    /// The service is newer than the deploy.
    #[error("it was created after that deploy")]
    CreatedLater,
    /// The history has no spec of the service from that time.
    #[error("its spec at that time is unknown")]
    NotRecorded,
    /// A service still uses the object.
    #[error("{0} uses it")]
    UsedBy(String),
    /// The service was removed, and so were objects that it needs.
    #[error("it was removed and can't be recreated ({})", .0.join(", "))]
    MissingReferences(Vec<String>),
}

/// The kind and subject of a warning, without its wording and figures.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::plan) enum StackWarningKey {
    Service(WarningKey),
    Stack(Discriminant<StackWarning>, String),
}

impl StackWarning {
    /// Classifies a line that the Docker CLI printed.
    pub fn from_docker(line: String) -> Self {
        let rest = line.split_once("ignoring IP-address (").map(|(_, rest)| rest);
        match rest.and_then(|rest| rest.split_once(')')) {
            Some((port, _)) => Self::PortOnAllAddresses { port: port.to_owned() },
            None => Self::Docker(line),
        }
    }

    /// Returns the risk, if the warning is one that the plan for a single service would have too.
    pub fn risk(&self) -> Option<&Risk> {
        if let Self::Service(warning) = self { Some(&warning.risk) } else { None }
    }

    /// Returns true if the table marks the change that the warning is about.
    pub(super) fn is_marked_in_table(&self) -> bool {
        matches!(self, Self::RevertsDrift { .. } | Self::UndoesRotation { .. })
    }

    /// Returns true for a remark about a Compose key that makes no difference in a Swarm.
    pub(super) fn is_harmless_key(&self) -> bool {
        match self {
            Self::DroppedKey { key, .. } => HARMLESS_KEYS.contains(&key.as_str()),
            other => matches!(other, Self::HarmlessKeys(_)),
        }
    }

    /// Returns how serious the warning is.
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn severity(&self) -> Severity {
        match self {
            Self::Service(warning) => warning.severity(),
            Self::PortOnAllAddresses { .. }
            | Self::ValueEmptied(_)
            | Self::UndoesRotation { .. }
            | Self::NeverCompletes { .. }
            | Self::InterruptsMigration
            | Self::RestartsUnderMigration(_)
            | Self::InterruptsTransfer
            | Self::RemovedForPort { .. }
            | Self::ModeChange { .. } => Severity::Danger,
            Self::DroppedKey { .. } if self.is_harmless_key() => Severity::Note,
            Self::HarmlessKeys(_)
            | Self::WaitedForRemoval { .. }
            | Self::BridgeBecomesOverlay { .. }
            | Self::FailureActionReplaced { .. }
            | Self::InactiveServices(_)
            | Self::UnusedNetworks(_)
            | Self::VolumesRemain(_)
            | Self::SecretNotCompared
            | Self::TrailingNewline
            | Self::Rotated { .. }
            | Self::RotationKept { .. }
            | Self::WaitsBetweenSteps
            | Self::Excluded(_)
            | Self::UnchangedJob
            | Self::ImageKept { .. }
            | Self::UnfinishedDeploy(_)
            | Self::CredentialsRefreshed { .. }
            | Self::CanaryContinues { .. }
            | Self::CanaryRollsBackAlone
            | Self::CanaryPolicyRemains => Severity::Note,
            Self::Docker(_)
            | Self::UnsetVariables(_)
            | Self::ValueDefaulted(_)
            | Self::IgnoredKey { .. }
            | Self::DroppedKey { .. }
            | Self::VariablesReparsed(_)
            | Self::QuotesKept(_)
            | Self::NetworkInUse(_)
            | Self::Unmet(_)
            | Self::KeepsInitialPassword { .. }
            | Self::ConfigChanged
            | Self::UsesSeveralVersions { .. }
            | Self::UncertainVersion { .. }
            | Self::BreaksDockerDeploy
            | Self::DeployRevertsRotation { .. }
            | Self::RotationSkipsRerun { .. }
            | Self::NoServiceToRotate
            | Self::ClientsKeepOldSecret { .. }
            | Self::ExcludedKeepOldSecret(_)
            | Self::Downgrade { .. }
            | Self::RestartsForDigest { .. }
            | Self::RevertsDrift { .. }
            | Self::StartsStoppedService
            | Self::NotInFiles { .. }
            | Self::TasksMissing { .. }
            | Self::UpdateInProgress
            | Self::NoDigest { .. }
            | Self::DigestKept { .. }
            | Self::CredentialsSkipped { .. }
            | Self::RefreshResumesUpdate { .. }
            | Self::CredentialsLost { .. }
            | Self::NoCanary
            | Self::CanarySkipped(_)
            | Self::CanaryExcludesNew(_)
            | Self::Skipped { .. }
            | Self::ReferencesRenewed { .. } => Severity::Caution,
        }
    }

    /// Returns the keys by which two plans compare this warning. A note has none.
    ///
    /// For example, skep learns of its own aborted deploy only after it has shown the next plan.
    /// That does not make the plan more dangerous.
    pub(in crate::plan) fn keys(&self) -> Vec<StackWarningKey> {
        let subject = match self {
            _ if self.severity() == Severity::Note => return Vec::new(),
            Self::Service(warning) => {
                return warning.keys().into_iter().map(StackWarningKey::Service).collect();
            }
            Self::NotInFiles { service: name }
            | Self::DroppedKey { key: name, .. }
            | Self::RestartsUnderMigration(name)
            | Self::NeverCompletes { service: name }
            | Self::CredentialsLost { service: name }
            | Self::ReferencesRenewed { service: name, .. }
            | Self::RemovedForPort { successor: name, .. } => name.clone(),
            Self::Unmet(
                Unmet::Immutable { name, .. }
                | Unmet::VolumeOptions { volume: name, .. }
                | Unmet::ScheduledService { service: name, .. },
            ) => name.clone(),
            Self::ValueEmptied(value) => value.settings.join(","),
            Self::ValueDefaulted(value) => value.settings.join(","),
            Self::Skipped { kind, name, .. } => format!("{}/{name}", kind.path()),
            Self::NoDigest { images: names, .. } | Self::CredentialsSkipped { services: names } => {
                names.join(",")
            }
            _ => String::new(),
        };
        vec![StackWarningKey::Stack(discriminant(self), subject)]
    }
}

impl From<Risk> for StackWarning {
    fn from(risk: Risk) -> Self {
        Self::Service(risk.into())
    }
}

impl Serialize for StackWarning {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for StackWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |items: &[String]| items.join(", ");
        match self {
            Self::Service(warning) => warning.fmt(f),
            Self::UnsetVariables(variables) => variables.fmt(f),
            Self::ValueEmptied(value) => value.fmt(f),
            Self::ValueDefaulted(value) => value.fmt(f),
            Self::NetworkInUse(network) => network.fmt(f),
            Self::Docker(text) | Self::CanarySkipped(text) => f.write_str(text),
            Self::PortOnAllAddresses { port } => write!(
                f,
                "{port} is published on EVERY address of every node. Swarm can't bind a port to \
                 one address. Remove the port, and use 'skep port-forward' to reach it."
            ),
            Self::IgnoredKey { key, services, effect } => {
                write!(f, "Docker ignores {key} in {}. {effect}", list(services))
            }
            Self::HarmlessKeys(keys) => write!(f, "Swarm ignores {}.", list(keys)),
            Self::DroppedKey { key, objects } => {
                let effect =
                    unsupported_key(key).map_or("Stacks don't support it.", |(_, text)| text);
                write!(f, "Drops {key} from {}. {effect}", list(objects))
            }
            Self::BridgeBecomesOverlay { network } => {
                write!(f, "Network {network} uses the overlay driver instead of bridge.")
            }
            Self::FailureActionReplaced { service } => write!(
                f,
                "{service} gets the failure action continue, because Swarm counts its exit as a \
                 failed update."
            ),
            Self::NeverCompletes { service } => write!(
                f,
                "{service} runs again and again, because it restarts after it has completed. Set \
                 its restart to \"no\" or on-failure."
            ),
            Self::InterruptsMigration => {
                f.write_str("The previous run has not completed, and is interrupted.")
            }
            Self::RestartsUnderMigration(migration) => write!(
                f,
                "{migration} is still running and may fail partway, because this service restarts."
            ),
            Self::VariablesReparsed(names) => write!(
                f,
                "The value of {} loses characters. Unlike Docker, Compose interprets quotes, $ and \
                 # in env files. Put the value in single quotes to keep them.",
                list(names)
            ),
            Self::InactiveServices(names) => {
                write!(f, "Services of inactive profiles stay as they are: {}", list(names))
            }
            Self::UnusedNetworks(names) => {
                write!(f, "Networks that no service uses are not created: {}", list(names))
            }
            Self::WaitedForRemoval { duration } => {
                write!(f, "The stack was just removed. Its last tasks took {duration} to stop.")
            }
            Self::VolumesRemain(names) => {
                write!(f, "Volumes stay on their nodes: {}", list(names))
            }
            Self::Unmet(unmet) => unmet.fmt(f),
            Self::SecretNotCompared => f.write_str(
                "Not compared, because it has no hash yet. The deploy stops if it has changed.",
            ),
            Self::RotationKept { family, version } => write!(
                f,
                "Keeps the rotated secret {version}, although the files have an earlier version. \
                 To go back, use --rotate-secret {family}."
            ),
            Self::KeepsInitialPassword { variable } => write!(
                f,
                "Keeps its old password, because it reads {variable} only when it is initialized. \
                 Change the password in the database too, or clients are rejected."
            ),
            Self::QuotesKept(variables) => variables.fmt(f),
            Self::TrailingNewline => f.write_str(
                "The secret ends with a newline, which some programs read as part of a password.",
            ),
            Self::ConfigChanged => f.write_str("Configs are immutable."),
            Self::Rotated { kind, name, new_name } => {
                write!(f, "{new_name} replaces {} {name}, which is not removed.", kind.as_str())
            }
            Self::UndoesRotation { kind, current, earlier } => write!(
                f,
                "Undoes the rotation of {} {earlier}. To keep {current}, put its content in the \
                 file that the stack reads, or use its name.",
                kind.as_str()
            ),
            Self::UsesSeveralVersions { service } => {
                write!(
                    f,
                    "Skips {service}, which uses several versions. Rotate one of them by name."
                )
            }
            Self::UncertainVersion { service, version } => write!(
                f,
                "{service} keeps {version}, which may be unrelated. Rotate that version by name."
            ),
            Self::BreaksDockerDeploy => f.write_str(
                "After this, `docker stack deploy` fails if the file has the new content, and \
                 otherwise reverts the rotation. Use `skep stack deploy`.",
            ),
            Self::DeployRevertsRotation { kind, new_name } => {
                let is_secret = *kind == StackObject::Secret;
                let deploy = if is_secret { "`docker stack deploy`" } else { "The next deploy" };
                write!(f, "{deploy} reverts this unless the Compose file names {new_name}.")
            }
            Self::RotationSkipsRerun { service } => {
                write!(
                    f,
                    "Skips {service}, because an update would run it again. It keeps the old \
                     version."
                )
            }
            Self::NoServiceToRotate => f.write_str("No service is updated."),
            Self::WaitsBetweenSteps => f.write_str(
                "Each step must converge before the next one starts. Keep skep running until then.",
            ),
            Self::ClientsKeepOldSecret { clients, servers } => write!(
                f,
                "Connections from {} to {} may fail until the clients have restarted with the new \
                 secret.",
                list(clients),
                list(servers)
            ),
            Self::Excluded(services) => f.write_str(&super::exclude::describe_exclusion(services)),
            Self::ExcludedKeepOldSecret(services) => write!(
                f,
                "The old secret stays in {}, so connections to or from the services with the new \
                 one may fail.",
                list(services)
            ),
            Self::Downgrade { from, to } => write!(f, "Goes back from {from} to the older {to}."),
            Self::RestartsForDigest { is_same_build } => write!(
                f,
                "Restarts only because its tag gets pinned to {}. Pass --resolve-image changed to \
                 avoid that.",
                if *is_same_build { "the digest that it already runs" } else { "a digest" }
            ),
            Self::RemovedForPort { successor, port } => {
                write!(f, "Port {port} is down until {successor} takes it over.")
            }
            Self::ModeChange { from, to } => write!(
                f,
                "The service is down while it is recreated. The engine can't change its mode \
                 ({from} → {to})."
            ),
            Self::RevertsDrift { changes, by } => {
                write!(f, "Reverts changes since the last deploy: {}", list(changes))?;
                by.as_ref().map_or(Ok(()), |by| write!(f, " ({by})"))
            }
            Self::InterruptsTransfer => f.write_str(
                "A backup, a restore or a move has stopped this service, and may still be copying \
                 its data. This plan starts it.",
            ),
            Self::StartsStoppedService => f.write_str("Stopped now, and started by this plan."),
            Self::NotInFiles { service } => {
                write!(
                    f,
                    "Service {service} is not in the Compose files. Use --prune to remove it."
                )
            }
            Self::UnchangedJob => f.write_str(
                "Unlike Docker, skep does not rerun an unchanged job. Force an update to run it.",
            ),
            Self::TasksMissing { running, desired } => {
                write!(f, "Not converged: {running} of {desired} tasks are running.")
            }
            Self::UpdateInProgress => f.write_str("Not converged: the last update is unfinished."),
            Self::UnfinishedDeploy(deploy) => f.write_str(&deploy.describe()),
            Self::NoDigest { images, cause } => {
                write!(f, "No digest for {}, so nodes may run different images", list(images))?;
                match cause {
                    Some(cause) => write!(f, " ({cause})."),
                    None => f.write_str("."),
                }
            }
            Self::DigestKept { image, digest, cause } => write!(
                f,
                "{image} stays at {}…, because the registry returned no digest ({cause}).",
                digest.get(..19).unwrap_or(digest)
            ),
            Self::ImageKept { image, in_file } => write!(
                f,
                "Stays on {image}, although the file has {in_file}. Use --resolve-image=always to \
                 revert it."
            ),
            Self::CredentialsRefreshed { services } => write!(
                f,
                "Refreshes the registry credentials of {}. After this, `docker service rollback` \
                 won't restore the previous spec.",
                list(services)
            ),
            Self::CredentialsSkipped { services } => write!(
                f,
                "Skips the registry credentials of {}. A refresh would rerun jobs and finished \
                 tasks.",
                list(services)
            ),
            Self::RefreshResumesUpdate { tasks } => write!(
                f,
                "Refreshing the credentials resumes the unfinished update, which replaces {}.",
                pluralize(*tasks, "task", "tasks")
            ),
            Self::CredentialsLost { service } => write!(
                f,
                "{service} is recreated without registry credentials, because skep never stores \
                 them."
            ),
            Self::NoCanary => f.write_str("No service in this deploy can have a canary."),
            Self::CanaryContinues { watch, total } => write!(
                f,
                "Swarm updates one task every {0}, and watches the last for an extra {0} ({1} in \
                 total). A leader change or another update skips the wait.",
                format_duration_exact(*watch),
                format_duration_exact(*total)
            ),
            Self::CanaryRollsBackAlone => f.write_str(
                "A failing service rolls back while the others continue. You can undo the whole \
                 deploy.",
            ),
            Self::CanaryPolicyRemains => {
                f.write_str("Services keep the canary policy until you restore their own.")
            }
            Self::CanaryExcludesNew(names) => {
                write!(f, "New services start all tasks at once: {}", list(names))
            }
            Self::Skipped { kind, name, reason } => {
                write!(f, "Skips {} {name}, because {reason}.", kind.as_str())
            }
            Self::ReferencesRenewed { service, objects } => write!(
                f,
                "{service} uses the current {}, because the original was removed.",
                objects.join(" and ")
            ),
        }
    }
}
