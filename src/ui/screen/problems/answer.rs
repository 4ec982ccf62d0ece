//! The chain and the steps of the selected problem, as `skep why` would print them.

use std::sync::Arc;

use skep_cluster::{Store, Subject, Timestamp};
use skep_session::{Reply, Session};
use skep_triage::{
    Context, NextStep, Problem, Severity,
    checks::reach::{ReachQuery, ReachReport},
    evidence::Scope,
    explain::{
        differences::Difference,
        why::{Chain, Explanation, Target},
    },
};

use crate::state::cluster::Cluster;

/// What the user has asked with `:why`.
pub(crate) struct Question {
    pub target: Target,
    /// The value of `--at`.
    pub at: Option<Timestamp>,
    /// The time of the question, on the manager's clock.
    pub asked_at: Timestamp,
    /// For a URL, the trace of a request.
    pub request: Trace,
}

/// The trace of a connection or a request.
#[derive(Debug, Default)]
pub struct Trace {
    reply: Reply<Result<ReachReport, String>>,
    /// The result, or `None` while the trace runs.
    pub result: Option<Result<ReachReport, String>>,
}

impl Trace {
    pub(crate) fn start(query: ReachQuery, cluster: &mut Cluster) -> Self {
        Self { reply: cluster.call(Session::reach, query), result: None }
    }

    pub(crate) fn receive(&mut self, store: &Store) {
        let Some(mut result) = self.reply.take() else { return };
        if let Ok(report) = &mut result {
            report.add_logged_failures(store);
        }
        self.result = Some(result);
    }
}

/// A selectable part of an answer, ordered from top to bottom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    Step(usize),
    Link(usize),
    Difference(usize),
}

impl Default for Item {
    fn default() -> Self {
        Self::Step(0)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Answer {
    pub chain: Option<Chain>,
    pub steps: Vec<NextStep>,
    /// The rest of the answer: the traced request, the differences, and what was read.
    explanation: Option<Explanation>,
    /// The work that the answer is still waiting for.
    pub progress: Option<String>,
}

impl Answer {
    pub fn new(
        cluster: &Cluster,
        selected: Option<&Arc<Problem>>,
        question: Option<&Question>,
    ) -> Self {
        let cx = Context::new(
            cluster.model.store(),
            cluster.manager_now(),
            &cluster.settings.thresholds,
        );
        let target = question.map_or(&Target::Cluster, |question| &question.target);
        let chain = selected.map(|problem| Chain::new(&cx, problem, target));
        let mut steps = chain.as_ref().map(|chain| chain.next_steps.clone()).unwrap_or_default();
        let problems = match selected {
            Some(open) if open.resolved_at.is_none() && open.severity > Severity::Advice => {
                std::slice::from_ref(open)
            }
            _ if question.is_some() => cluster.problems(),
            _ => return Self { chain, steps, ..Self::default() },
        };
        let request = question.and_then(|question| question.request.result.as_ref());
        let report = request.and_then(|result| result.clone().ok());
        let scope = target
            .scope(cx.store, Scope::default().since)
            .around(question.and_then(|q| q.at), cx.now);
        let mut explanation = Explanation::new(&cx, problems, target, scope, report);
        if let Some(Err(reason)) = request {
            explanation.coverage.gaps.push(format!("the request: {reason}"));
        }
        if !cluster.is_live() || !cx.store.is_loaded() {
            explanation.coverage.gaps.push("the current state: no manager has delivered it".into());
        }
        // The request was sent once, so its steps are out of date after any change.
        let is_unchanged = |step: &NextStep| {
            let service = step.subject.service().and_then(|id| cx.store.service(id));
            service.and_then(|s| cx.store.spec_changed_at(s)) <= question.map(|q| q.asked_at)
        };
        steps.extend(explanation.next_steps.drain(..).filter(is_unchanged));
        let progress = match cluster.observer().investigation_progress() {
            Some((finished, all)) => Some(format!("Reading logs and nodes: {finished} of {all}")),
            None => target
                .request()
                .filter(|_| request.is_none())
                .map(|_| "Sending the request…".into()),
        };
        Self { chain, steps, explanation: Some(explanation), progress }
    }

    pub fn items(&self) -> impl Iterator<Item = Item> {
        // A single link has no row, because the headline names its object.
        let links = self.chain.as_ref().map(|chain| chain.links.len()).filter(|count| *count > 1);
        (0..self.steps.len())
            .map(Item::Step)
            .chain((0..links.unwrap_or(0)).map(Item::Link))
            .chain((0..self.differences().len()).map(Item::Difference))
    }

    pub fn differences(&self) -> &[Difference] {
        self.explanation().map_or(&[], |explanation| &explanation.differences.rows)
    }

    pub fn subject(&self, item: Item) -> Option<&Subject> {
        Some(match item {
            Item::Link(index) => &self.chain.as_ref()?.links.get(index)?.subject,
            Item::Difference(index) => &self.differences().get(index)?.subject,
            Item::Step(index) => &self.steps.get(index)?.subject,
        })
    }

    /// Returns the explanation. Known problems are shown at once, but an all-clear has to wait for
    /// the evidence.
    pub fn explanation(&self) -> Option<&Explanation> {
        self.explanation
            .as_ref()
            .filter(|found| self.progress.is_none() || found.severity().is_some())
    }
}
