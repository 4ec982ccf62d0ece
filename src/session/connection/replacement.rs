//! Replaces the manager of work that outlasts a connection, such as a job or a followed log.

use std::time::Duration;

use skep_engine::{Engine, connect::Connector};
use tokio::sync::watch;

use super::{
    one_shot::RespondsToLists,
    selector::{Manager, Selected, SwarmScope, select},
};
use crate::access::NodeEngines;

/// The pause between two checks of the manager that a long-running command uses.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long that manager has to respond to a check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the manager to use at any time. It starts as `first`, and becomes another of `managers`
/// whenever it stops responding. `nodes` switch with it. The checks end with the last receiver.
pub(crate) fn follow_replacements(
    first: Engine,
    managers: Vec<Connector>,
    swarm: String,
    nodes: NodeEngines,
) -> watch::Receiver<Engine> {
    let (current, receiver) = watch::channel(first);
    tokio::spawn(async move {
        loop {
            let engine = current.borrow().clone();
            let replacement = wait_for_replacement(engine, managers.clone(), swarm.clone());
            let Manager { engine, probe, .. } = tokio::select! {
                manager = Box::pin(replacement) => manager,
                () = current.closed() => return,
            };
            nodes.use_manager(engine.clone(), (&*probe.info.manager_id).into());
            current.send_replace(engine);
        }
    });
    receiver
}

/// Waits until `current` stops responding and one of `managers` can take its place in the Swarm
/// with the ID `swarm`. Returns that manager.
pub(crate) async fn wait_for_replacement(
    current: Engine,
    managers: Vec<Connector>,
    swarm: String,
) -> Manager {
    let is_other = |connector: &Connector| connector.endpoint() != current.endpoint();
    let others = managers.into_iter().filter(is_other).map(Engine::new);
    let candidates: Vec<(usize, Engine)> = others.enumerate().collect();
    if candidates.is_empty() {
        return std::future::pending().await;
    }
    let scope = SwarmScope::Only(swarm);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_alive = match tokio::time::timeout(CHECK_TIMEOUT, current.check_swarm()).await {
            Ok(Ok(())) => true,
            // A proxy that rejects the check still has a manager behind it.
            Ok(Err(error)) => error.is_forbidden(),
            Err(_) => false,
        };
        if is_alive {
            continue;
        }
        let mut selection = select(candidates.clone(), &RespondsToLists, &scope, None).await;
        if let Some(Selected { mut manager, .. }) = selection.winners.pop() {
            // The probe has set a deadline for all later requests, which would end every stream.
            manager.engine = manager.engine.without_overall_timeout();
            return manager;
        }
    }
}
