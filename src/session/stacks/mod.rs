//! Produces the recordings from which stack deploys, removals and rollbacks are planned.

pub(crate) mod content;
pub(crate) mod drift;
pub(crate) mod export;
pub(crate) mod flags;

use std::{path::PathBuf, sync::Arc};

use skep_action::{
    deploy_recorder::{CliError, DeployOptions, record},
    execute::find,
    plan::{
        ContentRequest, KnownObjects, OriginalPolicy, PastDeploy, PlanOutline, ReadBack, Recording,
        Rotation, SilenceRequest, StackPlan, Step, Target, Warning, WarningId, WrittenObjects,
        credentials_lost, id_of,
    },
    spec::StackObject,
};
use skep_base::text::shell_quote;
use skep_cluster::{Delta, Drift, STACK_LABEL, Service, ServiceFilter, Store};
use skep_engine::{Engine, EngineError};
use skep_state::{DeployedFiles, SpecHistory};
use tokio::task::JoinError;

use crate::{
    access::clock::wall_clock,
    stacks::{
        content::{RecordContentError, record_content},
        drift::compare_with_deploys,
    },
};

/// The reason why a stack operation could not be recorded.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    Cli(#[from] CliError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Content(#[from] RecordContentError),
    #[error("no such stack: {0}")]
    NoSuchStack(String),
    #[error("{} can't be read: {reason}", .target.id())]
    Unreadable { target: Target, reason: String },
    #[error(transparent)]
    Panicked(#[from] JoinError),
}

/// A stack operation to plan.
#[derive(Clone, Debug)]
pub enum StackRequest {
    /// Deploys Compose files, giving new names to the rotated configs and secrets.
    Deploy(Box<DeployOptions>, Rotation),
    /// Removes the named stack.
    Removal(String),
    /// Undoes the writes of a deploy.
    Undo(String, WrittenObjects),
    /// Creates or rotates one secret or config.
    Content(ContentRequest),
    /// Adds or removes silences.
    Silence(Box<SilenceRequest>),
    /// Recreates a service that was removed on its own.
    RecreateService(Box<Step>),
    /// Restores the services' original update policies during or after a canary rollout.
    RestorePolicies {
        stack: String,
        /// The original policy of each service.
        policies: Vec<OriginalPolicy>,
        /// True if the rollout is still in progress, so that restoring the policies promotes it.
        is_promotion: bool,
    },
    /// Rolls the whole stack back to an earlier deploy.
    PastDeploy(Box<PastDeploy>),
}

impl StackRequest {
    /// Returns the name of the stack, or of the object if the operation concerns no stack.
    pub fn stack(&self) -> &str {
        match self {
            Self::Deploy(deploy, _) => &deploy.stack,
            Self::Removal(stack) | Self::Undo(stack, _) | Self::RestorePolicies { stack, .. } => {
                stack
            }
            Self::PastDeploy(past) => &past.stack,
            Self::Content(request) => &request.name,
            Self::Silence(_) => SilenceRequest::NAME,
            Self::RecreateService(step) => &step.name,
        }
    }

    /// Returns a title such as `deploy shop` or `deploy shop (canary)`.
    pub fn title(&self, is_canary: bool) -> String {
        let stack = self.stack();
        match self {
            Self::Deploy(..) if is_canary => format!("deploy {stack} (canary)"),
            Self::Deploy(..) => format!("deploy {stack}"),
            Self::Removal(_) => format!("remove stack {stack}"),
            Self::Content(request) => request.title(),
            Self::Silence(request) => request.title(),
            Self::Undo(_, written) if written.is_rotation() => {
                format!("undo the rotation of {stack}")
            }
            Self::Undo(..) => format!("undo deploy {stack}"),
            Self::PastDeploy(_) => format!("roll back stack {stack}"),
            Self::RecreateService(_) => format!("recreate {stack}"),
            Self::RestorePolicies { is_promotion: true, .. } => {
                format!("promote the canary of {stack}")
            }
            Self::RestorePolicies { .. } => format!("restore the update policies of {stack}"),
        }
    }

    /// Returns the outline of `plan`, which was built for this request. `rotate_hint` explains
    /// how to create a new version of a changed config.
    pub fn outline(&self, plan: &StackPlan, rotate_hint: &str) -> PlanOutline {
        let is_canary = plan.monitor().is_some();
        // Docker has no equivalent for a rotation, a rollback of a whole stack, a canary
        // rollout, an exclusion or `--compose-spec`.
        let has_command = match self {
            Self::Deploy(deploy, rotation) => {
                !is_canary
                    && !deploy.compose_spec
                    && plan.excluded.is_empty()
                    && *rotation == Rotation::default()
            }
            request => matches!(request, Self::Removal(_)),
        };
        let mut outline = plan.outline(self.title(is_canary), rotate_hint);
        outline.commands.extend(has_command.then(|| plan.command().to_owned()));
        if let Self::Silence(request) = self {
            request.explain(&mut outline);
        }
        outline
    }

    /// Returns the files and options to offer for the next deploy, or `None` if any was a pipe.
    pub fn deployed_files(&self, canary: bool) -> Option<DeployedFiles> {
        let Self::Deploy(deploy, rotation) = self else { return None };
        let absolute = |files: &[PathBuf]| -> Option<Vec<String>> {
            let paths = files.iter().map(|file| std::path::absolute(deploy.resolve(file)).ok());
            paths.map(|path| path?.into_os_string().into_string().ok()).collect()
        };
        let flags = [
            ("--prune", deploy.prune),
            ("--with-registry-auth", deploy.registry_auth),
            ("--rotate", rotation.configs),
            ("--canary", canary),
            ("--compose-spec", deploy.compose_spec),
        ];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.into());
        // `--rotate-secret` is not offered again, because it would undo a later rotation.
        let options = flags
            .chain(deploy.profiles.iter().map(|name| format!("--profile={name}")))
            .chain(deploy.resolve_image.iter().map(|when| format!("--resolve-image={when}")));
        deploy.buffered.is_empty().then_some(DeployedFiles {
            stack: deploy.stack.clone(),
            files: absolute(&deploy.files)?,
            env_files: absolute(&deploy.env_files)?,
            options: options.collect(),
        })
    }

    /// Records the operation, and adds what skep's history knows about the stack in the Swarm with
    /// the ID `swarm`: its drift, and the services that already have the registry credentials.
    /// `members` are the stack's services, if the caller has just read them.
    ///
    /// # Errors
    /// Fails if the Docker CLI rejects the files or an object can't be read.
    pub async fn record_with_history(
        &self,
        engine: &Engine,
        versions: SpecHistory,
        swarm: String,
        members: Option<Vec<Arc<Service>>>,
    ) -> Result<Recording, RecordError> {
        let mut recording = self.record(engine).await?;
        if recording.purpose.is_standalone() {
            return Ok(recording);
        }

        // A polled list may lack a change that is only seconds old.
        let mut store = Store::default();
        if versions.is_enabled() {
            let filter = ServiceFilter::Stack(recording.stack.clone());
            let members = match members {
                Some(members) => members,
                None => engine.filtered_services(&filter, false).await?.items,
            };
            store.apply(Delta::Services(members), wall_clock());
        }

        let add_history = move || {
            if let Some(stack) = store.relations().stack(&recording.stack) {
                let history = (&versions, swarm.as_str());
                let (drifts, errors) =
                    compare_with_deploys(&store, std::iter::once(stack), history, wall_clock());
                recording.drift = drifts.into_iter().find(Drift::has_drifted);
                recording.history_errors = errors;
            }
            if recording.writes.iter().any(|write| write.credentials.is_some()) {
                let fingerprints = versions.credential_fingerprints(&swarm);
                recording.mark_current_credentials(&swarm, &fingerprints);
            }
            recording
        };
        Ok(tokio::task::spawn_blocking(add_history).await?)
    }

    /// Records the writes that the operation would send, without changing anything.
    ///
    /// # Errors
    /// Fails if the Docker CLI rejects the files or an object can't be read.
    pub async fn record(&self, engine: &Engine) -> Result<Recording, RecordError> {
        match self {
            Self::Deploy(deploy, rotation) => {
                let mut recording = record(engine, deploy).await?;
                for kind in [StackObject::Secret, StackObject::Config] {
                    if recording.misses_versions(kind) {
                        for object in engine.list_json(kind.path()).await? {
                            recording.known_objects.insert(kind, object);
                        }
                    }
                }
                let rotation = rotation.clone();
                let rotate = move || {
                    recording.apply_rotation(&rotation);
                    recording
                };
                Ok(tokio::task::spawn_blocking(rotate).await?)
            }
            Self::Removal(stack) => record_removal(engine, stack).await,
            Self::Content(request) => Ok(record_content(engine, request).await?),
            Self::Silence(request) => {
                let kind = StackObject::Config;
                let mut configs = KnownObjects::default();
                configs.extend(kind, engine.list_json(kind.path()).await?);
                Ok(request.record(&configs))
            }
            Self::Undo(stack, written) => {
                let found = read_all(engine, written.targets()).await?;
                Ok(Recording::rollback(stack, written, &found))
            }
            Self::RecreateService(step) => {
                let mut written = WrittenObjects::default();
                written.record(step, true);
                let found = read_all(engine, written.targets()).await?;
                let mut recording = Recording::rollback(&step.name, &written, &found);
                recording.command =
                    format!("# recreate service {} from its last spec", shell_quote(&step.name));
                recording.warnings.push(credentials_lost(&step.name));
                Ok(recording)
            }
            Self::PastDeploy(past) => {
                let targets = past.services.iter().map(|service| match &service.id {
                    Some(id) => Target::Service(id.clone()),
                    None => Target::New(StackObject::Service, service.name.clone()),
                });
                let found = read_all(engine, targets.collect()).await?;
                Ok(Recording::past_deploy(past, &found))
            }
            Self::RestorePolicies { stack, policies, .. } => {
                record_policy_restore(engine, stack, policies).await
            }
        }
    }
}

async fn record_removal(engine: &Engine, stack: &str) -> Result<Recording, RecordError> {
    let label = format!("{STACK_LABEL}={stack}");
    let mut objects = KnownObjects::default();
    for kind in StackObject::CREATE_ORDER {
        for object in engine.list_by_label(kind.path(), &label).await? {
            objects.insert(kind, object);
        }
    }
    if StackObject::CREATE_ORDER.iter().all(|kind| objects.of_kind(*kind).next().is_none()) {
        return Err(RecordError::NoSuchStack(stack.to_owned()));
    }
    let mut in_use = Vec::new();
    for network in
        objects.of_kind(StackObject::Network).filter(|network| network["Attachable"] == true)
    {
        // If this lookup fails, the engine still rejects the removal.
        in_use.extend(engine.network_in_use(id_of(network)).await.ok().flatten());
    }
    let mut recording = Recording::removal(stack, objects);
    for network in in_use {
        recording.warnings.push(Warning::caution(WarningId::NetworkInUse, network.to_string()));
    }
    Ok(recording)
}

async fn read_all(engine: &Engine, targets: Vec<Target>) -> Result<Vec<ReadBack>, RecordError> {
    let mut found = Vec::new();
    for target in targets {
        match find(engine, &target).await {
            ReadBack::Unreadable(reason) => return Err(RecordError::Unreadable { target, reason }),
            current => found.push(current),
        }
    }
    Ok(found)
}

async fn record_policy_restore(
    engine: &Engine,
    stack: &str,
    policies: &[OriginalPolicy],
) -> Result<Recording, RecordError> {
    let targets = policies.iter().map(|original| Target::Service(original.service.clone()));
    let services = read_all(engine, targets.collect()).await?.into_iter().zip(policies);
    let existing = services.filter_map(|(service, original)| match service {
        ReadBack::Found(current) => Some((*current, original.policy.clone())),
        _ => None,
    });
    Ok(Recording::restore_policies(stack, existing.collect()))
}
