//! Watches the rollouts in the Actions panel for new errors.

use std::time::Duration;

use crate::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{RolloutRole, Step, Target},
    },
    cluster::{ServiceId, Timestamp},
    config::Slot,
    session::{Command, Token},
    text::pluralize,
    triage::errors::{ReleaseWatch, ServiceErrors},
    ui::{app::cluster::Cluster, operate::operations::Operations},
};

/// How long the logs are read after a rollout has ended.
const WATCH_AFTER_END: Duration = Duration::from_secs(180);
/// The maximum number of errors that a card lists for one service.
const MAX_LISTED_ERRORS: usize = 2;

/// A rollout whose errors are watched.
pub(in crate::ui) struct Release {
    watch: ReleaseWatch,
    /// Identifies the responses for this watch.
    token: Token,
    /// When the action that wrote the release started. Earlier actions are not to blame.
    started_at: Timestamp,
    /// When the rollout was last seen in progress.
    active_at: Timestamp,
}

impl Operations {
    /// Returns the report of the service that `follow` rolls out, if it has new errors.
    fn report_with_new_errors(&self, follow: &ActionTracker) -> Option<&ServiceErrors> {
        let id = follow.target.service()?;
        let release = self.releases.iter().find(|release| release.watch.service == *id)?;
        let report = release.watch.report().filter(|_| follow.started_at >= release.started_at);
        report.filter(|report| report.new_errors().next().is_some())
    }

    pub fn has_new_errors(&self, follow: &ActionTracker) -> bool {
        self.report_with_new_errors(follow).is_some()
    }

    /// Returns the lines of a card that list the new errors of `follow`.
    pub(super) fn new_error_details(&self, follow: &ActionTracker) -> Vec<(String, Slot)> {
        let Some(report) = self.report_with_new_errors(follow) else { return Vec::new() };
        let listed = report.new_errors().take(MAX_LISTED_ERRORS);
        let listed = listed.map(|error| format!("new error, {}×: {}", error.count, error.pattern));
        let rest = report.new_errors().skip(MAX_LISTED_ERRORS).count();
        let rest = (rest > 0).then(|| {
            format!("{}. See :errors.", pluralize(rest, "more new error", "more new errors"))
        });
        listed.chain(rest).map(|line| (line, Slot::Critical)).collect()
    }

    /// Returns true if the panel has an action on `service` that a rollback could undo.
    fn can_undo_rollout(&self, service: &ServiceId) -> bool {
        let target = Target::Service(service.clone());
        match self.all().filter(|follow| follow.target == target).max_by_key(|f| f.started_at) {
            Some(follow) if follow.can_be_undone() => true,
            // A deploy has no tracker for a service until it has written the service.
            _ => self.stacks.iter().map(|stack| &stack.follow).any(|plan| {
                plan.writes_to(&target) && plan.services.iter().all(|s| s.target != target)
            }),
        }
    }
}

impl Cluster {
    /// Starts reading the baselines of the services whose tasks `steps` replace. The write follows
    /// at once, because a slow log must not delay a change during an incident.
    pub(super) fn watch_releases(&mut self, steps: &[Step], is_undo: bool) {
        let (token, now) = (self.new_token(), self.manager_now());
        let (store, releases) = (self.model.live(), &mut self.operations.releases);
        let mut queries = Vec::new();
        for step in steps {
            let Some(service) = step.target.service().and_then(|id| store.service(id)) else {
                continue;
            };
            let role = step.change.profile().rollout;
            // Promoting a canary continues its rollout.
            if role == RolloutRole::PolicyOnly {
                continue;
            }
            releases.retain(|release| release.watch.service != service.id);
            if step.changes_task_template() && role != RolloutRole::EarlierSpec && !is_undo {
                let (watch, query) = ReleaseWatch::before_write(service, store, now);
                releases.push(Release { watch, token, started_at: now, active_at: now });
                queries.push(query);
            }
        }
        self.send_commands((!queries.is_empty()).then_some(Command::ReadErrors(token, queries)));
    }

    /// Watches a canary rollout that was started elsewhere.
    pub(super) fn adopt_release(&mut self, id: &ServiceId, started_at: Timestamp) {
        let (token, now, store) = (self.new_token(), self.manager_now(), self.model.live());
        let releases = &mut self.operations.releases;
        releases.retain(|release| release.watch.service != *id);
        let watch = store.service(id).map(|service| ReleaseWatch::after_write(service, store, now));
        releases.extend(watch.map(|watch| Release { watch, token, started_at, active_at: now }));
    }

    /// Forgets the rollouts that have left the panel, and reads the logs that are due.
    pub(in crate::ui) fn update_releases(&mut self, is_shown: bool) {
        let (store, now) = (self.model.live(), self.manager_now());
        if !self.is_live() || !store.is_loaded() {
            return;
        }
        let mut releases = std::mem::take(&mut self.operations.releases);
        releases.retain(|Release { watch, .. }| {
            !watch.is_superseded(store) && self.operations.can_undo_rollout(&watch.service)
        });
        let mut commands = Vec::new();
        for Release { watch, token, active_at, .. } in &mut releases {
            let follow = self.operations.all().find(|f| f.target.service() == Some(&watch.service));
            let Some(follow) = follow.filter(|follow| follow.phase != Phase::Sending) else {
                continue;
            };
            if !follow.is_finished() {
                *active_at = now;
            }
            // Someone else's canary is only worth reading while its card is on screen.
            if active_at.age(now) < WATCH_AFTER_END && (is_shown || !follow.is_adopted) {
                commands.extend(
                    watch.next_query(store, now).map(|q| Command::ReadErrors(*token, vec![q])),
                );
            }
        }
        self.operations.releases = releases;
        for index in 0..self.operations.stacks.len() {
            let mut services = self.operations.stacks[index].follow.services.iter();
            let has_new_errors = services.any(|service| self.operations.has_new_errors(service));
            self.operations.stacks[index].follow.has_new_errors = has_new_errors;
        }
        self.send_commands(commands);
    }

    pub(in crate::ui) fn record_release_errors(&mut self, token: Token, result: ServiceErrors) {
        let now = self.manager_now();
        let mut releases = self.operations.releases.iter_mut();
        if let Some(release) =
            releases.find(|r| r.token == token && r.watch.service == result.service)
        {
            release.watch.record(result, now);
        }
    }
}
