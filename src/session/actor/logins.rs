//! Starts the logins that may need the user.

use skep_cluster::NodeId;
use skep_engine::connect::{
    Connector,
    prompts::{prompt_for_manager, request_logins},
    reset_login_backoff,
};
use tokio::sync::mpsc;

use super::Actor;
use crate::{
    Event,
    access::{ShellStarter, SwarmAccess},
    try_logins,
};

impl Actor {
    /// Prompts for the managers that need it, and then for the nodes that a view is missing.
    pub(super) fn log_in_again(&self) {
        reset_login_backoff();
        let managers = self.manager_connectors();
        let engines = self.nodes.clone();
        let nodes = engines.nodes_awaiting_user();
        tokio::spawn(async move {
            let (logins, is_disconnected) = try_logins(&managers).await;
            request_logins(logins).await;
            if !is_disconnected {
                engines.log_in(&Vec::from_iter(nodes.await.unwrap_or_default().into_keys())).await;
            }
        });
    }

    /// Lets the nodes be reached through the Swarm that `starter` is for, unless it is read-only.
    pub(super) fn allow_swarm_access(&self, starter: Option<&ShellStarter>) {
        let Some((write, starter)) = self.config.grant.clone().zip(starter) else { return };
        let (sender, mut offers) = mpsc::unbounded_channel();
        let out = self.out.clone();
        tokio::spawn(async move {
            while let Some(offer) = offers.recv().await {
                let _ = out.send(Event::AccessOffer(offer)).await;
            }
        });
        self.nodes.set_swarm_access(Some(SwarmAccess {
            grants: (write, starter.grant.clone()),
            audit: starter.audit.clone(),
            swarm: starter.swarm.clone(),
            consent: self.swarm_consent.clone(),
            offers: Some(sender),
        }));
    }

    pub(super) fn log_in_to_node(&self, node: NodeId) {
        let nodes = self.nodes.on_request();
        tokio::spawn(async move { nodes.log_in(&[node]).await });
    }

    /// Lets a command that has lost all its managers prompt for one.
    /// The UI waits for a key instead.
    pub(super) async fn restore_login_of_command(&self) {
        let managers = self.manager_connectors();
        if !managers.iter().any(Connector::is_logged_in) {
            prompt_for_manager(&managers).await;
        }
    }

    fn manager_connectors(&self) -> Vec<Connector> {
        let managers = self.managers.candidates(None);
        managers.iter().map(|(_, engine)| engine.connector().clone()).collect()
    }
}
