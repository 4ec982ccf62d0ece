//! What a front end can ask for.

use std::time::Duration;

use skep_action::plan::{
    Change, Document, Fix, Target, UpdateFlags, maintenance::MaintenanceRequest, task::TaskRequest,
};
use skep_cluster::Timestamp;

use crate::StackRequest;

/// An operation as the user requested it.
#[derive(Clone, Debug)]
pub enum Request {
    /// Changes services, nodes or other objects, each independently of the others.
    Change(ChangeRequest),
    /// Writes several objects in order, as a deploy or a rotation does.
    Stack(StackOptions),
    Maintenance(MaintenanceRequest),
    /// Runs a job, such as a backup or a one-off command.
    Job(JobRequest),
}

#[derive(Clone, Debug)]
pub struct JobRequest {
    pub task: TaskRequest,
    /// Makes the names of temporary objects unique.
    pub requested_at: Timestamp,
    /// Try the nodes of the job's containers before its plan is shown.
    pub checks_access: bool,
}

/// Whether a user is present to answer further prompts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attendance {
    Attended,
    /// Every plan is confirmed in advance, as with `--yes`. That consent doesn't extend to a target
    /// that someone else has changed in the meantime.
    Unattended,
}

#[derive(Clone, Debug)]
pub struct ChangeRequest {
    pub scope: Scope,
    pub intent: Intent,
    /// For a canary rollout, how long each task is monitored.
    pub canary: Option<Duration>,
    pub registry: RegistryUse,
}

impl ChangeRequest {
    pub fn new(scope: Scope, intent: impl Into<Intent>) -> Self {
        Self { scope, intent: intent.into(), canary: None, registry: RegistryUse::ForNewImage }
    }
}

/// The objects that a change applies to.
#[derive(Clone, Debug)]
pub enum Scope {
    /// Objects that the user has named, selected or marked.
    Targets(Vec<Target>),
    /// One object that has already been read, such as the service in an editor.
    Document(Box<Document>),
    /// All services of the stacks with these names.
    /// Those that the change does not apply to are skipped.
    Stacks(Vec<String>),
}

/// What the user wants to happen to each object.
#[derive(Clone, Debug)]
pub enum Intent {
    Change(Change),
    /// Applies the flags of `docker service update` to one service.
    Flags(UpdateFlags),
    /// Undoes the last update of each service.
    RollBack,
}

impl From<Change> for Intent {
    fn from(change: Change) -> Self {
        Self::Change(change)
    }
}

/// When a change queries the registry of a service's image.
#[derive(Clone, Copy, Debug)]
pub enum RegistryUse {
    /// Resolves an image that the change introduces.
    ForNewImage,
    /// Looks up the service's image, even if it stays the same.
    Always(RegistryOptions),
    /// Writes the image as it is, without a login.
    Never,
}

#[derive(Clone, Copy, Debug)]
pub struct RegistryOptions {
    /// Pin the image to the digest that its tag points to.
    pub resolves_tag: bool,
    /// Fail if a registry error leaves nothing to write.
    pub requires_digest: bool,
    /// Store the login in the service, even if the spec stays the same.
    pub stores_login: bool,
    /// Query the registry. Otherwise the login is sent without being checked.
    pub queries_registry: bool,
}

#[derive(Clone, Debug)]
pub struct StackOptions {
    pub request: StackRequest,
    /// For a canary rollout, how long each task is monitored.
    pub canary: Option<Duration>,
    pub secrets: SecretCheck,
}

/// How existing secrets are compared with their files if a deploy changes nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretCheck {
    /// They are not compared.
    Skip,
    /// Only those with a stored hash are compared, which needs no write.
    Hashes,
    /// The engine compares them too.
    Write,
}

impl From<StackRequest> for StackOptions {
    fn from(request: StackRequest) -> Self {
        let is_deploy = matches!(request, StackRequest::Deploy(..));
        let secrets = if is_deploy { SecretCheck::Write } else { SecretCheck::Hashes };
        Self { request, canary: None, secrets }
    }
}

impl From<StackRequest> for Request {
    fn from(request: StackRequest) -> Self {
        Self::Stack(request.into())
    }
}

impl From<ChangeRequest> for Request {
    fn from(request: ChangeRequest) -> Self {
        Self::Change(request)
    }
}

/// A change to a request whose plan is shown.
#[derive(Clone, Copy, Debug)]
pub enum Adjustment {
    /// Switches between a normal rollout and a canary that monitors each task for this long.
    ToggleCanary(Duration),
    Fix(Fix),
    /// Gives the changed configs of a deploy new names.
    RotateConfigs,
    /// Excludes a service from a deploy, or includes it again. Holds its position among the plan's
    /// excludable services.
    ToggleExclusion(usize),
    /// Stores the user's registry login in the service, as `--with-registry-auth` does.
    StoreLogin,
}
