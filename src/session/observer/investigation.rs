//! Drives the investigation of an observer, and passes its requests to the session.

use skep_cluster::{
    Delta, NodeId, ServiceId, TaskId,
    evidence::{LogActivity, Reading},
};
use skep_triage::{
    Family, Problem, SiteRequests,
    evidence::{BackgroundReads, Depth, EvidenceKey, EvidenceRequest, Scope, Situation},
};

use super::Observer;
use crate::{Collected, Command};

impl Observer {
    /// Starts a full investigation. It includes the services of one that is still running.
    pub fn investigate(&mut self, mut scope: Scope) {
        scope.requests_sites = self.thresholds.site_requests != SiteRequests::Never;
        let depth = Depth::Full(scope);
        let time_limit = depth.time_limit();
        let now = self.manager_now();
        self.investigation.start(depth, time_limit, now);
        self.request_evidence();
    }

    /// Turns a rule off for all later evaluations.
    pub fn ignore_rule(&mut self, rule: skep_triage::RuleId) {
        self.thresholds.ignore.insert(rule.to_string());
        self.triage.ignore_rule(rule);
    }

    /// Turns unattended mode, which the wall uses, on or off. In that mode, a logged error is a
    /// problem only if it keeps its service from working.
    pub fn set_unattended(&mut self, is_unattended: bool) {
        self.triage.set_unattended(is_unattended, &self.store);
    }

    /// Returns true if a problem that needs attention rests on requests or on logged errors.
    pub fn has_problem_to_trace(&self) -> bool {
        let mut problems = self.active_problems().flat_map(Problem::with_related);
        problems.any(|problem| problem.is_about_requests() || problem.family() == Family::Log)
    }

    /// Changes the evidence that is read regularly.
    pub fn read_in_background(&mut self, reads: BackgroundReads) {
        self.investigation.read_in_background(reads);
    }

    /// Counts the requests in the logs of `services`, even if they are no site.
    pub fn count_requests_of(&mut self, services: Vec<ServiceId>) {
        self.investigation.count_requests_of(services);
    }

    /// Returns the numbers of finished and of all requests while a full investigation runs.
    pub fn investigation_progress(&self) -> Option<(usize, usize)> {
        self.investigation.progress(self.manager_now())
    }

    /// Returns true while a response to the request `key` is expected.
    pub fn is_collecting(&self, key: &EvidenceKey) -> bool {
        self.investigation.is_pending(key, self.manager_now())
    }

    /// Reads the end of the log of a task that a user is looking at, regardless of the rate limits.
    pub fn request_task_output(&mut self, task: &TaskId) {
        let Some(task) = self.store.task(task) else { return };
        let output = self.store.task_output(task).filter(|output| output.task.id == task.id);
        if task.is_live() || output.is_none_or(|output| output.tail.is_err()) {
            let request = EvidenceRequest::TaskOutput(task.clone());
            let now = self.manager_now();
            self.commands.extend(self.investigation.demand(request, now).map(Command::Collect));
        }
    }

    pub(super) fn record_evidence(&mut self, (key, delta): Collected) {
        self.investigation.record(&key);
        if let Some(delta) = delta {
            self.store.apply(delta, self.manager_now());
        }
        // The cluster-wide rules are throttled, but a round must not end without their verdict.
        if self.investigation_progress().is_some_and(|(finished, all)| finished == all) {
            self.triage.expedite_swarm_check();
        }
    }

    pub(super) fn record_log_activity(&mut self, activities: Vec<LogActivity>) {
        let now = self.manager_now();
        for activity in activities {
            self.store.apply(Delta::Evidence(Reading::LogActivity(activity.into())), now);
        }
    }

    pub(super) fn request_evidence(&mut self) {
        if !self.store.is_loaded() {
            return;
        }
        let is_connected = |node: &NodeId| {
            node.as_str() == &*self.store.info().manager_id
                || self.node_status.get(node).is_some_and(|status| status.access.is_connected())
        };
        let situation = Situation {
            store: &self.store,
            problems: self.triage.problems(),
            now: self.manager_now(),
            is_accessible: &is_connected,
        };
        let batches = self.investigation.next_requests(&situation);
        self.commands.extend(self.investigation.take_watched_logs().map(Command::WatchLogs));
        self.commands.extend(batches.into_iter().map(Command::Collect));
    }
}
