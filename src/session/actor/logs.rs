//! Handles the log commands that don't depend on a working manager, because nodes can serve them.

use super::Actor;
use crate::{
    cluster::Outage,
    engine::Engine,
    session::{
        logs::{access::LogAccess, search::LogSearch},
        protocol::{Event, Token},
    },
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
