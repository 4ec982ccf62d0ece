//! Watches the rollouts in the Actions panel for new errors and failing requests.

use std::time::Duration;

use crate::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{RolloutRole, Step, Target},
    },
    cluster::{ServiceId, Since, Timestamp},
    config::Slot,
    session::{Command, Token},
    text::pluralize,
    triage::{
        evidence::BACKGROUND_TIME_LIMIT,
        facts::errors::ServiceErrors,
        release::{ReleaseWatch, RequestWatch, has_outside_cause},
    },
    ui::{app::cluster::Cluster, operate::operations::Operations},
};

/// How long the logs are read after a rollout has ended.
pub(in crate::ui) const WATCH_AFTER_END: Duration = Duration::from_secs(180);
/// How long failing requests must outlast a rollout before its card shows them.
const MIN_FAULT_TIME: Duration = Duration::from_secs(10);

const ACCESS_LOG_INTERVAL: Duration = Duration::from_secs(20);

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

/// The requests that depend on the services of one action.
pub(in crate::ui) struct ReleaseRequests {
    watch: RequestWatch,
    token: Token,
    services: Vec<ServiceId>,
    started_at: Timestamp,
    /// The lines for the card.
    verdict: Vec<(String, Slot)>,
    has_faults: bool,
}

impl ReleaseRequests {
    fn commands(&mut self, cluster: &Cluster) -> Vec<Command> {
        let (store, now) = (cluster.model.live(), cluster.manager_now());
        let requests = self.watch.next_requests(store, now);
        let queries =
            self.watch.next_queries(store, Since::Ago(ACCESS_LOG_INTERVAL).resolve(now), now);
        let requests =
            (!requests.is_empty()).then_some(Command::Collect(requests, BACKGROUND_TIME_LIMIT));
        requests
            .into_iter()
            .chain((!queries.is_empty()).then_some(Command::ReadErrors(self.token, queries)))
            .collect()
    }

    /// Updates the verdict once the rollout has converged, and returns the reads that are due.
    fn advance(&mut self, cluster: &Cluster) -> Vec<Command> {
        let (store, now) = (cluster.model.live(), cluster.manager_now());
        self.watch.collect_responses(store);
        let has_converged = |id: &ServiceId| {
            let mut own = cluster.operations.all().filter(|f| f.started_at >= self.started_at);
            own.any(|follow| follow.target.service() == Some(id) && follow.phase == Phase::Done)
        };
        if self.watch.converged_at().is_none() && self.services.iter().all(has_converged) {
            self.watch.start([], store, now);
        }
        let Some(converged_at) =
            self.watch.converged_at().filter(|at| at.age(now) < WATCH_AFTER_END)
        else {
            return Vec::new();
        };
        let faults = self.watch.faults(store, converged_at.saturating_add(MIN_FAULT_TIME));
        let changed = self.services.iter().cloned().collect();
        let listed =
            faults.iter().take(MAX_LISTED_ERRORS).map(|fault| (fault.to_string(), Slot::Critical));
        (self.verdict, self.has_faults) = (listed.collect(), !faults.is_empty());
        if faults.is_empty() {
            let compared =
                Some(self.watch.comparisons(now).join(", ")).filter(|text| !text.is_empty());
            self.verdict.extend(compared.map(|text| (text, Slot::Dim)));
        } else if faults.iter().all(|f| has_outside_cause(cluster.problems(), &f.service, &changed))
        {
            self.verdict
                .push(("The cause lies outside this release. See :why.".into(), Slot::Warn));
        }
        self.commands(cluster)
    }
}

impl Operations {
    /// Returns the watch on the rollout of `service`, if that rollout is in the panel.
    pub fn release_watch(&self, service: &ServiceId) -> Option<&ReleaseWatch> {
        self.releases.iter().map(|release| &release.watch).find(|watch| watch.service == *service)
    }

    /// Returns the requests of the action of `follow`. A deploy shows them with its first service.
    fn requests_of(&self, follow: &ActionTracker) -> Option<&ReleaseRequests> {
        let mut earlier =
            self.release_requests.iter().filter(|r| follow.started_at >= r.started_at);
        earlier.find(|requests| requests.services.first() == follow.target.service())
    }

    /// Returns the lines of a card that compare the requests before and after `follow`.
    pub(super) fn request_details(&self, follow: &ActionTracker) -> &[(String, Slot)] {
        self.requests_of(follow).map_or(&[], |requests| &requests.verdict)
    }

    /// Returns the report of the service that `follow` rolls out, if it has new errors.
    fn report_with_new_errors(&self, follow: &ActionTracker) -> Option<&ServiceErrors> {
        let id = follow.target.service()?;
        let release = self.releases.iter().find(|release| release.watch.service == *id)?;
        let report = release.watch.report().filter(|_| follow.started_at >= release.started_at);
        report.filter(|report| report.new_errors().next().is_some())
    }

    pub fn has_new_errors(&self, follow: &ActionTracker) -> bool {
        self.report_with_new_errors(follow).is_some()
            || self.requests_of(follow).is_some_and(|requests| requests.has_faults)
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
            self.operations
                .release_requests
                .retain(|requests| !requests.services.contains(&service.id));
            if step.changes_task_template() && role != RolloutRole::EarlierSpec && !is_undo {
                let (watch, query) = ReleaseWatch::before_write(service, store, now);
                releases.push(Release { watch, token, started_at: now, active_at: now });
                queries.push(query);
            }
        }
        if queries.is_empty() {
            return;
        }
        let services = Vec::from_iter(queries.iter().map(|query| query.service.clone()));
        let mut watch = RequestWatch::new(self.settings.thresholds.site_requests);
        watch.add(services.clone(), store, now);
        let mut requests = ReleaseRequests {
            watch,
            token: self.new_token(),
            services,
            started_at: now,
            verdict: Vec::new(),
            has_faults: false,
        };
        let commands = requests.commands(self);
        self.operations.release_requests.push(requests);
        self.send_commands([Command::ReadErrors(token, queries)].into_iter().chain(commands));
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
        let mut requests = std::mem::take(&mut self.operations.release_requests);
        requests.retain(|own| {
            releases.iter().any(|release| own.services.contains(&release.watch.service))
        });
        commands.extend(requests.iter_mut().flat_map(|requests| requests.advance(self)));
        (self.operations.releases, self.operations.release_requests) = (releases, requests);
        for index in 0..self.operations.stacks.len() {
            let mut services = self.operations.stacks[index].follow.services.iter();
            let has_new_errors = services.any(|service| self.operations.has_new_errors(service));
            self.operations.stacks[index].follow.has_new_errors = has_new_errors;
        }
        self.send_commands(commands);
    }

    pub(in crate::ui) fn record_release_errors(&mut self, token: Token, result: ServiceErrors) {
        let now = self.manager_now();
        if let Some(requests) =
            self.operations.release_requests.iter_mut().find(|r| r.token == token)
        {
            return requests.watch.record_log(result);
        }
        let mut releases = self.operations.releases.iter_mut();
        if let Some(release) =
            releases.find(|r| r.token == token && r.watch.service == result.service)
        {
            release.watch.record(result, now);
        }
    }
}
