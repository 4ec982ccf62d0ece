//! The operations that have been applied, which the Actions panel shows.

pub(crate) mod connected_manager;
pub(crate) mod jobs;
pub(crate) mod recovery;
pub(crate) mod releases;
pub(crate) mod successes;
pub(crate) mod tracking;

use skep_action::{
    follow::ActionTracker,
    plan::{
        OriginalPolicy,
        cleanup::{CleanupProgress, RemovalReport},
        maintenance::Maintenance,
    },
};
use skep_cluster::{DataKind, Store};
use skep_session::{
    Reply,
    lifecycle::{Operation, Runner, StackOperation},
};
use skep_triage::release::FollowedRequests;

use crate::state::operations::{jobs::BackgroundJob, releases::Release, successes::Successes};

/// A removal of images or of a volume that has been sent.
pub(crate) struct CleanupOperation {
    pub title: String,
    pub progress: CleanupProgress,
    pub reports: Reply<RemovalReport>,
}

/// The actions that are in progress, or have finished and were not dismissed.
#[derive(Default)]
pub(crate) struct Operations {
    /// The changes, the actions on stacks, and the drain or rebalance.
    pub runner: Runner,
    /// The operations that the runner has returned for another plan.
    pub returned: Vec<Operation>,
    /// The revision of the services that was last searched for canary rollouts.
    pub searched_revision: u64,
    /// The rollouts among those actions, whose logs are watched for new errors.
    pub releases: Vec<Release>,
    /// The requests that depend on the services of each action.
    pub release_requests: Vec<FollowedRequests>,
    /// The jobs that run in the background, or have finished there.
    pub jobs: Vec<BackgroundJob>,
    /// The graceful drains and rebalances whose labels are in the cluster.
    pub unfinished: Vec<Maintenance>,
    /// The revision of the nodes and services that was last searched for such labels.
    pub unfinished_revision: u64,
    /// The actions that leave the panel by themselves.
    pub successes: Successes,
    /// The latest cleanup. Only one runs at a time.
    pub cleanup: Option<CleanupOperation>,
    /// The incident report that is waiting for logs.
    pub is_report_pending: bool,
}

impl Operations {
    /// Returns true if there are no actions to show.
    pub fn is_empty(&self) -> bool {
        self.runner.follows.is_empty()
            && self.runner.unwritten.is_empty()
            && self.runner.stacks.is_empty()
            && self.jobs.is_empty()
            && self.runner.maintenance.is_none()
            && self.unfinished.is_empty()
    }

    pub fn are_all_finished(&self) -> bool {
        self.runner.follows.iter().all(ActionTracker::is_finished)
            && self.runner.stacks.iter().all(|stack| stack.follow.is_finished())
            && !self.has_running_job()
            && self.runner.running_maintenance().is_none()
            && self.unfinished.is_empty()
    }

    pub fn has_running_job(&self) -> bool {
        self.jobs.iter().any(|job| !job.is_finished())
    }

    /// Returns true if images or volumes are being removed.
    pub fn is_cleaning_up(&self) -> bool {
        self.cleanup.as_ref().is_some_and(|cleanup| !cleanup.progress.is_finished())
    }

    /// Returns true if a rotation has services left to update, which only happens while skep runs.
    pub fn is_rotating(&self) -> bool {
        let has_steps_left = |operation: &StackOperation| !operation.follow.all_steps_finished();
        self.runner.stacks.iter().filter(|operation| operation.is_rotation()).any(has_steps_left)
    }

    /// Looks for the labels of unfinished drains and rebalances, if the cluster has changed.
    pub fn find_unfinished(&mut self, store: &Store) {
        let revision = store.revision_of_all(&[DataKind::Nodes, DataKind::Services]);
        if std::mem::replace(&mut self.unfinished_revision, revision) != revision {
            self.unfinished = Maintenance::unfinished(store);
        }
    }

    /// Returns the most recent removal of a service that has not been recreated.
    pub fn last_removed_service(&self, store: &Store) -> Option<&ActionTracker> {
        let is_gone = |follow: &&ActionTracker| {
            follow.has_removed_service() && store.service_by_name(&follow.name).is_none()
        };
        self.runner.follows.iter().rev().find(is_gone)
    }

    /// Returns the most recent deploy that can be rolled back as a whole.
    pub fn stack_to_roll_back(&self) -> Option<&StackOperation> {
        self.runner.stacks.iter().rev().find(|operation| operation.can_roll_back())
    }

    /// Returns the name of the stack whose deploy failed and can be rolled back as a whole.
    pub fn failed_stack(&self) -> Option<&str> {
        let failed = self
            .stack_to_roll_back()
            .filter(|operation| !operation.is_rotation())
            .filter(|operation| operation.follow.has_failures_or_failing_tasks())?;
        Some(failed.request.stack())
    }

    /// Returns the most recent deploy whose services still have the canary policy, with their
    /// original policies.
    pub fn canary_stack(&self, store: &Store) -> Option<(&StackOperation, Vec<OriginalPolicy>)> {
        let sent = self
            .runner
            .stacks
            .iter()
            .rev()
            .filter(|operation| operation.follow.all_steps_finished());
        let mut candidates =
            sent.map(|operation| (operation, operation.policies_to_restore(store)));
        candidates.find(|(_, policies)| !policies.is_empty())
    }
}
