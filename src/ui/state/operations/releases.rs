//! Feeds the judges of the rollouts in the Actions panel, and formats their results for the cards.

use skep_action::{
    follow::{ActionTracker, Phase},
    plan::{RolloutRole, Step, Target},
};
use skep_base::text::pluralize;
use skep_cluster::{ServiceId, Timestamp};
use skep_config::Slot;
use skep_session::{Command, Session};
use skep_triage::{
    evidence::{BACKGROUND_TIME_LIMIT, Batch, Purpose},
    facts::{
        errors::{ErrorQuery, LoggedError},
        sites::site_tally,
    },
    release::{FollowedRequests, FollowedRollout, ReleaseRead, ReleaseWatch, RequestVerdict},
};

use crate::state::{cluster::Cluster, operations::Operations};

/// The maximum number of errors that a card lists for one service.
const MAX_LISTED_ERRORS: usize = 2;

/// A rollout whose errors are watched.
pub(crate) struct Release {
    rollout: FollowedRollout,
    /// When the watch started. It distinguishes the results for an earlier rollout of the service.
    watched_since: Timestamp,
}

impl Release {
    fn service(&self) -> &ServiceId {
        &self.rollout.watch.service
    }
}

impl Operations {
    /// Returns the watch on the rollout of `service`, if that rollout is in the panel.
    pub fn release_watch(&self, service: &ServiceId) -> Option<&ReleaseWatch> {
        Some(&self.release_of(service)?.rollout.watch)
    }

    fn release_of(&self, service: &ServiceId) -> Option<&Release> {
        self.releases.iter().find(|release| release.service() == service)
    }

    /// Returns the requests of the action of `follow`. A deploy shows them with its first service.
    pub(super) fn requests_of(&self, follow: &ActionTracker) -> Option<&FollowedRequests> {
        let all = self.release_requests.iter();
        let mut earlier = all.filter(|requests| follow.started_at >= requests.started_at);
        earlier.find(|requests| requests.services.first() == follow.target.service())
    }

    /// Returns the new errors that count against the rollout of `follow`.
    fn new_errors(&self, follow: &ActionTracker) -> Vec<&LoggedError> {
        let Some(service) = follow.target.service() else { return Vec::new() };
        let Some(release) = self.release_of(service) else { return Vec::new() };
        let mut all = self.release_requests.iter();
        let requests = all.find(|requests| requests.services.contains(service));
        let excused_until = requests.and_then(FollowedRequests::excused_until);
        let mut errors = release.rollout.errors_against(follow.started_at, excused_until);
        // If tasks fail, an error during their startup may be the reason.
        if follow.failing().is_none() {
            errors.retain(|error| !release.rollout.has_ended_with_startup(error));
        }
        errors
    }

    pub fn has_new_errors(&self, follow: &ActionTracker) -> bool {
        !self.new_errors(follow).is_empty()
            || self.requests_of(follow).is_some_and(FollowedRequests::has_faults)
    }

    /// Returns the lines of a card that list the new errors of `follow`.
    pub(crate) fn new_error_details(&self, follow: &ActionTracker) -> Vec<(String, Slot)> {
        let errors = self.new_errors(follow);
        let listed = errors.iter().take(MAX_LISTED_ERRORS);
        let listed = listed.map(|error| format!("new error, {}×: {}", error.count, error.pattern));
        let rest = errors.len().saturating_sub(MAX_LISTED_ERRORS);
        let rest = (rest > 0).then(|| {
            format!("{}. See :errors.", pluralize(rest, "more new error", "more new errors"))
        });
        listed.chain(rest).map(|line| (line, Slot::Critical)).collect()
    }

    /// Returns true if the panel has an action on `service` that a rollback could undo.
    fn can_undo_rollout(&self, service: &ServiceId) -> bool {
        let target = Target::Service(service.clone());
        match self
            .runner
            .trackers()
            .filter(|follow| follow.target == target)
            .max_by_key(|f| f.started_at)
        {
            Some(follow) if follow.can_be_undone() => true,
            // A deploy has no tracker for a service until it has written the service.
            _ => self.runner.stacks.iter().map(|stack| &stack.follow).any(|plan| {
                plan.writes_to(&target) && plan.services.iter().all(|s| s.target != target)
            }),
        }
    }
}

impl Cluster {
    /// Returns the lines of a card that compare the requests before and after `follow`.
    pub(crate) fn request_details(&self, follow: &ActionTracker) -> Vec<(String, Slot)> {
        let Some(requests) = self.operations.requests_of(follow) else { return Vec::new() };
        let summary = |compared: &[String]| format!("since the release: {}", compared.join(", "));
        match &requests.verdict {
            // The comparison covers only some sites and may be older than the header, which it must
            // not contradict.
            RequestVerdict::NoFaults(compared)
                if compared.is_empty() || self.has_failing_site() =>
            {
                Vec::new()
            }
            RequestVerdict::NoFaults(compared) => vec![(summary(compared), Slot::Dim)],
            RequestVerdict::StillFailing(compared) => vec![(summary(compared), Slot::Warn)],
            RequestVerdict::Failing(faults) => {
                let listed = faults.iter().take(MAX_LISTED_ERRORS);
                listed.map(|fault| (fault.to_string(), Slot::Critical)).collect()
            }
            RequestVerdict::CausedElsewhere => {
                let hint = "The failures have their cause outside this release. See :why.";
                vec![(hint.into(), Slot::Warn)]
            }
        }
    }

    fn has_failing_site(&self) -> bool {
        site_tally(self.model.store(), self.manager_now()).failing > 0
    }

    /// Returns true if a site fails now that the release of `follow` has not broken or not repaired.
    pub(super) fn leaves_failing_requests(&self, follow: &ActionTracker) -> bool {
        let verdict = self.operations.requests_of(follow).map(|requests| &requests.verdict);
        matches!(verdict, Some(RequestVerdict::StillFailing(_) | RequestVerdict::CausedElsewhere))
            && self.has_failing_site()
    }

    /// Starts reading the baselines of the services whose tasks `steps` replace. The write follows
    /// at once, because a slow log must not delay a change during an incident.
    pub(crate) fn watch_releases(&mut self, steps: &[Step], is_undo: bool) {
        let now = self.manager_now();
        let store = self.model.live();
        let releases = &mut self.operations.releases;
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
            releases.retain(|release| *release.service() != service.id);
            self.operations
                .release_requests
                .retain(|requests| !requests.services.contains(&service.id));
            if step.changes_task_template() && role != RolloutRole::EarlierSpec && !is_undo {
                let (watch, query) = ReleaseWatch::before_write(service, store, now);
                let rollout = FollowedRollout::new(watch, now, now);
                releases.push(Release { rollout, watched_since: now });
                queries.push(query);
            }
        }
        if queries.is_empty() {
            return;
        }

        let services = Vec::from_iter(queries.iter().map(|query| query.service.clone()));
        let site_requests = self.settings.thresholds.site_requests;
        let mut followed = FollowedRequests::new(services, site_requests, store, now);
        let reads = followed.next_reads(store, now);
        self.operations.release_requests.push(followed);
        self.read_release_errors(queries, now);
        reads.into_iter().for_each(|read| self.read_for_requests(read, now));
    }

    /// Watches a canary rollout that was started elsewhere.
    pub(super) fn adopt_release(&mut self, id: &ServiceId, started_at: Timestamp) {
        let now = self.manager_now();
        let store = self.model.live();
        let releases = &mut self.operations.releases;
        releases.retain(|release| release.service() != id);
        let watch = store.service(id).map(|service| ReleaseWatch::after_write(service, store, now));
        let rollout = watch.map(|watch| FollowedRollout::new(watch, started_at, now));
        releases.extend(rollout.map(|rollout| Release { rollout, watched_since: now }));
    }

    /// Forgets the rollouts that have left the panel, and reads the logs that are due.
    pub(crate) fn update_releases(&mut self, is_shown: bool) {
        let store = self.model.live();
        let now = self.manager_now();
        if !self.is_live() || !store.is_loaded() {
            return;
        }

        let mut releases = std::mem::take(&mut self.operations.releases);
        releases.retain(|release| {
            !release.rollout.watch.is_superseded(store)
                && self.operations.can_undo_rollout(release.service())
        });

        let mut queries = Vec::new();
        for release in &mut releases {
            let service = release.service();
            let follow =
                self.operations.runner.trackers().find(|f| f.target.service() == Some(service));
            let Some(follow) = follow.filter(|follow| follow.phase != Phase::Sending) else {
                continue;
            };
            if !follow.is_finished() {
                release.rollout.mark_active(now);
            }
            // Someone else's canary is only worth reading while its card is on screen.
            if (is_shown || !follow.is_adopted)
                && let Some(query) = release.rollout.next_query(store, now)
            {
                queries.push((query, release.watched_since));
            }
        }

        let mut requests = std::mem::take(&mut self.operations.release_requests);
        requests
            .retain(|own| releases.iter().any(|release| own.services.contains(release.service())));
        self.operations.releases = releases;
        for (query, watched_since) in queries {
            self.read_release_errors(vec![query], watched_since);
        }
        requests.iter_mut().for_each(|requests| self.advance_requests(requests));
        self.operations.release_requests = requests;

        for index in 0..self.operations.runner.stacks.len() {
            let mut services = self.operations.runner.stacks[index].follow.services.iter();
            let has_new_errors = services.any(|service| self.operations.has_new_errors(service));
            self.operations.runner.stacks[index].follow.has_new_errors = has_new_errors;
        }
    }

    fn advance_requests(&mut self, requests: &mut FollowedRequests) {
        let started_at = requests.started_at;
        let has_converged = |id: &ServiceId| {
            let trackers = self.operations.runner.trackers();
            let mut own = trackers.filter(|follow| follow.started_at >= started_at);
            own.any(|follow| follow.target.service() == Some(id) && follow.phase == Phase::Done)
        };
        let store = self.model.live();
        let reads = requests.advance(has_converged, self.problems(), store, self.manager_now());
        reads.into_iter().for_each(|read| self.read_for_requests(read, started_at));
    }

    /// Reads the errors of the rollouts that have been watched since `watched_since`.
    fn read_release_errors(&mut self, queries: Vec<ErrorQuery>, watched_since: Timestamp) {
        let results = self.stream(Session::errors, (queries, Purpose::Request));
        self.on_each(results, move |cluster, result| {
            let now = cluster.manager_now();
            let is_own = |release: &&mut Release| {
                release.watched_since == watched_since && *release.service() == result.service
            };
            if let Some(release) = cluster.operations.releases.iter_mut().find(is_own) {
                release.rollout.watch.record(result, now);
            }
        });
    }

    /// Performs `read` for the requests of the action that started at `started_at`.
    fn read_for_requests(&mut self, read: ReleaseRead, started_at: Timestamp) {
        match read {
            ReleaseRead::Sites(requests) => {
                let time_limit = BACKGROUND_TIME_LIMIT;
                let batch = Batch { requests, time_limit, purpose: Purpose::Request };
                self.send_command(Command::Collect(batch));
            }
            ReleaseRead::AccessLogs(queries) | ReleaseRead::Errors(queries) => {
                let logs = self.stream(Session::errors, (queries, Purpose::Request));
                self.on_each(logs, move |cluster, log| {
                    let mut all = cluster.operations.release_requests.iter_mut();
                    if let Some(requests) = all.find(|own| own.started_at == started_at) {
                        requests.record_access_log(log);
                    }
                });
            }
            ReleaseRead::Sockets(queries) => self.check_sockets(queries, false),
        }
    }
}
