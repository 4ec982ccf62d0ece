//! Checks a network, and traces a connection or a request.

use skep_action::plan::ApprovedProbes;
use skep_cluster::NetworkId;
use skep_engine::Engine;
use skep_triage::{
    checks::{
        network_check::NetworkReport,
        reach::{ReachQuery, ReachReport},
    },
    evidence::Depth,
};

use super::{Session, run_to_end};
use crate::{
    Tracer,
    access::clock::wall_clock,
    add_route_evidence,
    connection::load::load,
    network::{check_networks, missing_lists, run_probes},
};

impl Session {
    /// Traces `query` against freshly loaded lists.
    pub async fn reach(self, query: ReachQuery) -> Result<ReachReport, String> {
        let trace = async move {
            self.with_manager(async |manager| self.trace(manager, &query).await).await
        };
        run_to_end(trace).await?
    }

    async fn trace(&self, mut manager: Engine, query: &ReachQuery) -> Result<ReachReport, String> {
        let logs = self.logs.as_ref().ok_or("not connected yet")?;
        let probe = manager.probe(wall_clock).await.map_err(|error| error.to_string())?;
        let (mut store, at) = load(&manager, &probe).await.map_err(|error| error.to_string())?;
        missing_lists(&store).map_or(Ok(()), Err)?;
        if let ReachQuery::Url(url) = query {
            let depth = Depth::of_request(&store, url.port());
            add_route_evidence(&mut store, at, logs.clone(), depth).await;
        }

        let manager = manager.connector();
        let starter = self.starter.as_ref();
        Tracer { store: &store, at, manager, nodes: &self.nodes, logs, starter }.trace(query).await
    }

    /// Checks an overlay network, after running the approved probes if there are any.
    pub async fn check_network(
        self,
        (network, probes): (NetworkId, Option<ApprovedProbes>),
    ) -> Result<Box<NetworkReport>, String> {
        let check = async |manager| {
            let mut runs = None;
            if let Some(probes) = probes {
                let starter = self.starter.clone().ok_or("this cluster is read-only")?;
                runs = Some(run_to_end(async move { run_probes(&starter, &probes).await }).await?);
            }
            let report = check_networks(manager, &self.nodes, &[network], runs).await;
            report.map(Box::new).map_err(|error| error.to_string())
        };
        self.with_manager(check).await
    }
}
