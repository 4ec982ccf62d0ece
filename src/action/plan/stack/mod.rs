//! Plans a stack deploy. The plan lists which objects a recorded deploy creates, updates, replaces,
//! removes or leaves unchanged.

mod blocker;
mod build;
mod canary;
mod content;
mod credentials;
mod emptied_values;
mod env_files;
mod exclude;
mod fix;
mod goal;
mod history;
mod ignored_keys;
mod image_changes;
mod images;
mod kept_secrets;
mod losses;
mod network;
mod notices;
mod order;
mod outdated;
mod plan_risks;
mod ports;
mod private;
mod recording;
mod rollback;
mod rotate;
mod rotation_order;
mod rows;
mod scheduled;
mod secret_hashes;
mod service;
mod silence;
mod skipped;
mod steps;
mod summary;
mod unmet;
mod unset_variables;
mod volume_options;

pub use blocker::Blocker;
pub use canary::OriginalPolicy;
pub use content::{
    Content, ContentAction, ContentError, ContentKind, ContentRequest, ContentSource, config_in_use,
};
pub use credentials::CredentialHasher;
pub use emptied_values::{ComposeSetting, Fallback, UnsetReference};
pub use goal::StackGoal;
pub use history::{PastDeploy, PastService, SpecHistorySource, detect_drift, past_deploys};
pub(crate) use ignored_keys::dropped_key_warning;
pub use ignored_keys::{
    container_names, docker_warning, ignored_key_warnings, separate_harmless_keys, unused_networks,
};
pub(crate) use kept_secrets::stand_ins_for_removed_secrets;
pub use order::{Condition, Dependency, DependencyFailure, Gate, Readiness, Stage};
pub use private::hide_private_drift;
pub use recording::{ForeignNetwork, KnownObjects, Purpose, RecordedWrite, Recording, WriteTarget};
pub use rollback::{WrittenObjects, credentials_lost};
pub use rotate::Rotation;
pub use silence::{SilenceError, SilenceRequest};
pub use skipped::SkipReason;
pub(crate) use steps::written_spec;
pub use steps::{ApprovedStack, CreatedIds, matches_write};
pub use unset_variables::{DotEnv, UnsetVariables};

use std::{collections::HashSet, sync::Arc, time::Duration};

use serde_json::Value;
use skep_cluster::{
    RolledBackDeploy, Store,
    grant::ClusterNo,
    hosts::NodeQuery,
    spec::{FieldDiff, align_notation, changes, same_spec, without_image_label},
};

use crate::{
    plan::{
        effects::Uptime,
        object::document::missing_references,
        review::{ConfirmMode, ServiceRow, StackAction, StackScope, Verdict, churn::Churn},
        risk::{Warning, WarningId, WarningKey},
    },
    spec::{DiffLine, PrivateValues, StackObject, diff, fields::fields},
};

/// The planned change to one object of a stack.
#[derive(Clone, Debug)]
pub struct StackChange {
    pub kind: StackObject,
    pub name: String,
    pub action: StackAction,
    /// Descriptions of the differences, such as `image api:1.8 → 1.9`.
    pub descriptions: Vec<String>,
    /// The differences, field by field.
    pub fields: Vec<FieldDiff>,
    /// The differences as a YAML diff.
    pub diff_lines: Vec<DiffLine>,
    /// The number of running tasks that are replaced or stopped. Only set for services.
    pub restarts: Option<u64>,
    /// Whether the rollout may stall before it reaches all of the tasks in `restarts`.
    pub restarts_is_upper_bound: bool,
    /// The number of tasks that can't be scheduled. Only set for a new or changed service.
    pub unplaced: Option<u64>,
    /// A summary of the effect on the service's tasks.
    pub task_summary: String,
    uptime: Uptime,
    /// Descriptions of the differences that cause tasks to restart.
    pub restart_reasons: Vec<String>,
    pub warnings: Vec<Warning>,
    /// The dependencies that have to become ready before the service is written.
    pub waits_for: Vec<Dependency>,
    /// The position of the service in a rotation. Services of one round are written together.
    round: Option<usize>,
    /// The current spec, or null if the object does not exist.
    pub before: Value,
    /// The new spec as the engine will store it, or null if the object is removed.
    pub after: Value,
    /// The desired number of tasks after a service is updated.
    pub(in crate::plan) desired_tasks: u64,
    /// The update policy from the Compose files, or JSON null for the engine's default. This is
    /// `None` if the service does not support a canary rollout.
    pub(in crate::plan) original_policy: Option<Value>,
    pub(in crate::plan) write: RecordedWrite,
    /// The lookups that the warnings depend on, until the plan has collected them.
    query: NodeQuery,
    /// Whether the change is destructive, and therefore requires a typed confirmation.
    is_dangerous: bool,
    /// Whether tasks restart, and wouldn't if the image stayed the same.
    restarts_only_for_image: bool,
    /// Whether other services wait for this service to complete.
    is_migration: bool,
    /// The names of the migrations that depend on this service.
    needed_by: Vec<String>,
    /// Whether an unchanged service is missing tasks or is still being updated.
    is_unconverged: bool,
    /// Whether an unchanged service is written only to refresh its registry credentials.
    refreshes_credentials: bool,
}

/// The plan for a stack deploy, rollback or removal.
#[derive(Clone, Debug)]
pub struct StackPlan {
    cluster: ClusterNo,
    /// The ID of the Swarm.
    pub swarm: Arc<str>,
    /// The name of the stack.
    pub stack: String,
    /// One entry for each object of the stack, in write order.
    pub changes: Vec<StackChange>,
    /// Warnings about the stack as a whole, including Docker's warnings about the Compose files.
    pub warnings: Vec<Warning>,
    /// Descriptions of which reachable nodes already have the new images.
    pub images: Vec<String>,
    /// The lookups on the nodes that the warnings depend on.
    pub query: NodeQuery,
    /// Names the lookups that had no result.
    pub not_checked: Option<String>,
    /// Reasons why the deploy would fail partway through.
    pub blockers: Vec<Blocker>,
    /// The services that would change, but that the user has excluded.
    pub excluded: Vec<String>,
    /// The confirmation that is required to apply the plan.
    pub confirm: ConfirmMode,
    /// The services that change, worst first.
    rows: Vec<ServiceRow>,
    scope: Option<StackScope>,
    verdict: Verdict,
    /// The closest equivalent Docker command, which may write more than this plan does.
    command: String,
    /// The values that were substituted into the Compose files.
    private_values: PrivateValues,
    /// Whether secrets are compared with their files even if nothing else is written.
    checks_secrets: bool,
    /// How long each task is monitored, if this is a canary rollout.
    monitor: Option<Duration>,
    purpose: Purpose,
    /// The deploy that this plan rolls back, if any.
    pub undone: Option<RolledBackDeploy>,
    /// Warnings from earlier versions of this plan, each with the name of its object.
    pub(in crate::plan) seen_warnings: HashSet<(String, WarningKey)>,
    pub(in crate::plan) churn: Churn,
}

impl StackPlan {
    /// Returns the cluster that the plan was built for.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Returns true if the plan creates or rotates one secret or config, or undoes that.
    pub fn is_standalone(&self) -> bool {
        self.purpose.is_standalone()
    }

    /// Returns true if the plan has to wait for services between its writes. Such a plan is
    /// applied through `PlanTracker::send_in_turn`.
    pub fn is_sequential(&self) -> bool {
        self.purpose.is_one_at_a_time() || self.waits_for_dependencies()
    }

    /// Returns true if any object changes. Refreshing registry credentials is not a change.
    pub fn has_changes(&self) -> bool {
        self.changes.iter().any(StackChange::is_change)
    }

    /// Returns true if the plan has something to write, and nothing blocks that.
    pub fn can_be_applied(&self) -> bool {
        self.blockers.is_empty() && !self.steps().is_empty()
    }

    /// Returns true if the content of any config has changed, which requires a new config.
    pub fn changes_config_content(&self) -> bool {
        self.changes.iter().any(StackChange::is_config_content_change)
    }

    /// Returns the services that keep their current builds, because their tags can't be resolved.
    pub fn services_with_kept_build(&self) -> Vec<&str> {
        let is_kept = |warning: &Warning| warning.id == WarningId::DigestKept;
        let kept = self.changes.iter().filter(|change| change.warnings.iter().any(is_kept));
        kept.map(|change| change.name.as_str()).collect()
    }

    /// Returns how long each task is monitored, if this is a canary rollout.
    pub fn monitor(&self) -> Option<Duration> {
        self.monitor
    }

    /// Returns the number of objects with the given action.
    pub fn count(&self, action: StackAction) -> usize {
        self.changes.iter().filter(|change| change.action == action).count()
    }
}

impl StackChange {
    /// Returns true if the change is destructive, and therefore requires a typed confirmation.
    pub fn is_dangerous(&self) -> bool {
        self.is_dangerous
    }

    /// Returns true if more changes than the label in which a deploy records the image.
    fn is_change(&self) -> bool {
        // Any write runs a job again.
        let is_job =
            ["ReplicatedJob", "GlobalJob"].iter().any(|mode| !self.after["Mode"][mode].is_null());
        match self.action {
            StackAction::Update if self.restarts == Some(0) && !is_job => {
                !same_spec(&without_image_label(&self.before), &without_image_label(&self.after))
            }
            action => action != StackAction::Unchanged,
        }
    }

    /// Returns true if the plan writes the object, even if only to refresh its credentials.
    pub fn is_written(&self) -> bool {
        self.action != StackAction::Unchanged || self.refreshes_credentials
    }

    /// Returns true if this changes the content of a config, which the engine rejects.
    fn is_config_content_change(&self) -> bool {
        self.kind == StackObject::Config
            && self.action == StackAction::Update
            && self.before["Data"] != self.after["Data"]
    }

    /// Returns a blocker for each object in the service's new spec that no longer exists.
    fn missing_reference_blockers(&self, store: &Store) -> Vec<Blocker> {
        if self.kind != StackObject::Service || self.action == StackAction::Unchanged {
            return Vec::new();
        }
        let missing = missing_references(&self.after, store).into_iter();
        missing
            .map(|reference| Blocker::MissingReference { service: self.name.clone(), reference })
            .collect()
    }

    fn new(write: &RecordedWrite, name: &str, before: Value, after: Value) -> Self {
        let action = match (&before, &after) {
            (Value::Null, _) => StackAction::Create,
            (_, Value::Null) => StackAction::Remove,
            (before, after) if before == after => StackAction::Unchanged,
            _ => StackAction::Update,
        };
        let (descriptions, diff_lines) = if action == StackAction::Update {
            (changes(&before.to_string(), &after.to_string()), diff::specs(&before, &after))
        } else {
            (Vec::new(), Vec::new())
        };
        let fields = fields(&before, &after);
        Self {
            kind: write.kind,
            name: name.to_owned(),
            action,
            descriptions,
            fields,
            diff_lines,
            restarts: None,
            restarts_is_upper_bound: false,
            unplaced: None,
            task_summary: String::new(),
            uptime: Uptime::Unaffected,
            restart_reasons: Vec::new(),
            warnings: Vec::new(),
            waits_for: Vec::new(),
            round: None,
            before,
            after,
            desired_tasks: 0,
            original_policy: None,
            write: write.clone(),
            query: NodeQuery::default(),
            is_dangerous: false,
            restarts_only_for_image: false,
            is_migration: false,
            needed_by: Vec::new(),
            is_unconverged: false,
            refreshes_credentials: false,
        }
    }
}

impl Recording {
    /// Returns the submitted spec in the engine's notation, given the current spec `before`.
    fn normalize_spec(&self, submitted: &Value, before: &Value) -> Value {
        if self.purpose.is_rollback() {
            submitted.clone()
        } else {
            align_notation(submitted, before)
        }
    }
}
