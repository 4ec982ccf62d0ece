//! Handles the UI's requests for a network check.

use super::Actor;
use crate::{
    action::plan::ApprovedProbes,
    cluster::NetworkId,
    engine::Engine,
    session::{
        jobs::catch_panic,
        network::{check_networks, run_probes},
        protocol::{Event, Token},
        shell::ShellStarter,
    },
};

impl Actor {
    /// Checks `network` in the background, after running the probes if there are any.
    pub(super) fn check_network(
        &self,
        token: Token,
        (network, probes): (NetworkId, Option<Box<ApprovedProbes>>),
        manager: &Engine,
        starter: Option<&ShellStarter>,
    ) {
        // Another configured cluster may have turned out to be the same Swarm and read-only.
        let starter = starter.filter(|_| self.config.shell.is_some()).cloned();
        let (out, manager, nodes) = (self.out.clone(), manager.clone(), self.nodes.clone());
        let endpoint = manager.endpoint().to_string();
        let check = async move {
            let runs = match (probes, starter) {
                (Some(probes), Some(starter)) => Some(run_probes(&starter, &probes).await),
                (Some(_), None) => return Err("this cluster is read-only".to_owned()),
                (None, _) => None,
            };
            let report = check_networks(manager, &nodes, &[network], runs).await;
            report.map(Box::new).map_err(|error| error.to_string())
        };
        tokio::spawn(async move {
            let result = catch_panic(&endpoint, check).await;
            let result = result.unwrap_or_else(|error| Err(error.to_string()));
            out.send(Event::NetworkChecked(token, result)).await
        });
    }
}
