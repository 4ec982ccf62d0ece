//! Handles the UI's requests for port forwards.

use skep_action::plan::{ApprovalError, ApprovedForward};

use super::Actor;
use crate::{
    access::shell::ShellStarter,
    forward::{ForwardEvent, start_forward},
    protocol::{Event, Token},
};

impl Actor {
    /// Starts a forward, which continues across reconnections until it is stopped.
    pub(super) fn start_forward(
        &mut self,
        token: Token,
        approved: &ApprovedForward,
        starter: Option<&ShellStarter>,
    ) {
        // Another configured cluster may have turned out to be the same Swarm and read-only.
        let starter = starter.filter(|_| self.config.shell.is_some()).cloned();
        let events = starter.map(|starter| start_forward(starter, approved));
        let out = self.out.clone();
        let relay = self.forward_tasks.spawn(async move {
            let Some(mut events) = events else {
                let ended = ForwardEvent::Ended(ApprovalError::ReadOnly.into());
                let _ = out.send(Event::Forward(token, ended)).await;
                return;
            };
            while let Some(event) = events.recv().await
                && out.send(Event::Forward(token, event)).await.is_ok()
            {}
        });
        while self.forward_tasks.try_join_next().is_some() {}
        self.forwards.retain(|_, relay| !relay.is_finished());
        self.forwards.insert(token, relay);
    }

    pub(super) fn stop_forward(&mut self, token: Token) {
        if let Some(relay) = self.forwards.remove(&token) {
            relay.abort();
        }
    }
}
