//! Handles the log commands that don't depend on a working manager, because nodes can serve them.

use futures_util::{StreamExt, stream};
use skep_engine::Engine;
use skep_triage::{
    evidence::{Batch, EvidenceRequest, Purpose},
    facts::errors::WatchedService,
};
use tokio::time::Instant;

use super::Actor;
use crate::{
    Collector,
    logs::{access::LogAccess, search::LogSearch},
    protocol::{Event, Token},
};

impl Actor {
    /// Returns log access through this manager and through the individual nodes.
    pub(super) fn log_reader(&self, engine: &Engine) -> LogAccess {
        let nodes = self.nodes.clone();
        let settings = self.node_settings.clone();
        LogAccess {
            manager: engine.clone(),
            nodes,
            settings,
            own_requests: self.own_requests.clone(),
            purpose: Purpose::Request,
        }
    }

    pub(super) fn follow_logs(&mut self, engine: &Engine) {
        let (view, tasks) = &self.logs;
        self.tails.set(&self.log_reader(engine).on_request(), &self.out, *view, tasks);
    }

    /// Has the preview follow its logs. It may stay open for months.
    pub(super) fn follow_preview_logs(&mut self, engine: &Engine) {
        let access = self.log_reader(engine).with_purpose(Purpose::FollowUp);
        let (view, tasks) = &self.preview_logs;
        self.preview_tails.set(&access, &self.out, *view, tasks);
    }

    pub(super) fn watch_logs(&self, services: Vec<WatchedService>) {
        if !self.config.budget.is_low_bandwidth() {
            self.watcher.watch(services);
        }
    }

    pub(super) fn search_logs(&mut self, searches: Vec<(Token, LogSearch)>) {
        // Before the first connection, the UI knows no logs to search.
        if let Some(access) = &self.last_log_access {
            // The manager can serve the log of a task, but not that of a container or a node.
            let mut logs = searches.iter().flat_map(|(_, search)| &search.logs);
            let needs_node = logs.any(|log| log.source.task().is_none());
            let access = if needs_node { &access.on_request() } else { access };
            self.searches.set(access, &self.out, searches);
        }
    }

    pub(super) fn collect(&self, batch: Batch) {
        let Batch { mut requests, time_limit, purpose } = batch;
        let Some(access) = &self.last_log_access else { return };
        let access = access.with_purpose(purpose);
        let out = self.out.clone();
        let budget = self.config.budget;
        let started_at = Instant::now();
        let is_search = |request: &EvidenceRequest| {
            matches!(request, EvidenceRequest::RecentErrors(_) | EvidenceRequest::EarlierErrors(_))
        };
        // Whole logs would saturate a slow link.
        let skipped = requests.extract_if(.., |request| {
            let is_access_log = matches!(request, EvidenceRequest::AccessLog(_));
            budget.is_low_bandwidth() && (is_search(request) || is_access_log)
        });
        let skipped = Vec::from_iter(skipped.map(|request| (request.key(), None)));
        let searches_logs = requests.iter().any(is_search);
        let watcher = Some(self.watcher.clone());
        let collector =
            Collector::with_watcher(access, watcher, Default::default(), started_at + time_limit);
        tokio::spawn(async move {
            let mut responses = stream::iter(skipped).chain(collector.collect(requests));
            while let Some(response) = responses.next().await {
                let Ok(()) = out.send(Event::Evidence(response.into())).await else { return };
            }
            if searches_logs {
                let _ =
                    out.send(Event::EvidenceCost(budget.time_to_cover(started_at.elapsed()))).await;
            }
        });
    }
}
