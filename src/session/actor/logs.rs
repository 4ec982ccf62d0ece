//! Handles the log commands that don't depend on a working manager, because nodes can serve them.

use futures_util::StreamExt;

use super::Actor;
use crate::{
    cluster::Outage,
    engine::Engine,
    session::{
        logs::{access::LogAccess, errors::read_errors, search::LogSearch},
        protocol::{Event, Token},
    },
    triage::errors::ErrorQuery,
};

impl Actor {
    /// Returns log access through this manager and through the individual nodes.
    pub(super) fn log_reader(&self, engine: &Engine) -> LogAccess {
        let (nodes, settings) = (self.nodes.clone(), self.node_settings.clone());
        LogAccess { manager: engine.clone(), nodes, settings }
    }

    pub(super) fn search_logs(&mut self, searches: Vec<(Token, LogSearch)>) {
        // Before the first connection, the UI knows no logs to search.
        if let Some(access) = &self.last_log_access {
            self.searches.set(access, &self.out, searches);
        }
    }

    pub(super) fn read_errors(&mut self, token: Token, queries: Vec<ErrorQuery>) {
        let (Some(access), out) = (self.last_log_access.clone(), self.out.clone()) else { return };
        let reader = tokio::spawn(async move {
            let mut results = std::pin::pin!(read_errors(access, queries));
            while let Some(result) = results.next().await {
                let Ok(()) = out.send(Event::Errors(token, result.into())).await else { return };
            }
        });
        self.error_readers.retain(|_, reader| !reader.is_finished());
        self.error_readers.insert(token, reader.abort_handle());
    }

    pub(super) fn stop_reading_errors(&mut self, token: Token) {
        self.error_readers.remove(&token).into_iter().for_each(|reader| reader.abort());
    }

    pub(super) fn explain_outages(&self, outages: Vec<Outage>) {
        let (Some(access), out) = (self.last_log_access.clone(), self.out.clone()) else { return };
        tokio::spawn(async move {
            for outage in outages {
                let cause = access.explain_outage(&outage).await;
                let Ok(()) = out.send(Event::OutageExplained(outage.node, cause)).await else {
                    return;
                };
            }
        });
    }
}
