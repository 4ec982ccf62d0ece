//! Waits for the networks of a recently removed stack to disappear.
//!
//! After `docker stack rm`, the engine keeps listing the stack's networks until the last tasks
//! stop. Meanwhile it rejects new services that join them and new networks with the same names.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use skep_base::text::format_duration_exact;
use skep_engine::{Engine, EngineError, NamedNetwork};

use super::MAX_NETWORK_LOOKUPS;
use crate::plan::{ForeignNetwork, Recording};

/// Maximum time that planning waits for a removal to finish.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a network may outlive its last task.
const NETWORK_GRACE_PERIOD: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits for a removal to finish if the recording found the stack's networks but no services.
///
/// Returns the formatted wait time, or `None` if no tasks were stopping.
pub(super) async fn wait_for_pending_removal(
    engine: &Engine,
    recording: &Recording,
) -> Option<String> {
    wait_for_networks(engine, &recording.stack, &recording.leftover_networks()).await
}

/// Returns the networks outside the stack whose names clash with networks that the deploy creates.
/// If such a network belongs to a removed stack, waits for it to disappear instead.
pub(super) async fn foreign_networks(
    engine: &Engine,
    recording: &Recording,
) -> Vec<ForeignNetwork> {
    let mut names = recording.new_networks();
    names.truncate(MAX_NETWORK_LOOKUPS);
    let found = join_all(names.iter().map(|name| engine.find_network(name))).await;
    let mut foreign = Vec::new();
    for (name, found) in names.into_iter().zip(found) {
        let Some(NamedNetwork { id, stack, is_swarm_scoped: is_of_swarm }) = found else {
            continue;
        };
        // A concurrent deploy of this stack created it. The engine will reject the write, which
        // triggers a new plan.
        if stack.as_deref() == Some(&recording.stack) {
            continue;
        }
        if let Some(stack) = stack.as_deref()
            && engine.is_stack_empty(stack).await.unwrap_or_default()
        {
            wait_for_networks(engine, stack, &[id]).await;
            // Let the engine decide whether the name is free. Old engines list removed networks.
            continue;
        }
        foreign.push(ForeignNetwork { name, stack, is_swarm_scoped: is_of_swarm });
    }
    foreign
}

/// Waits for the tasks of a removed stack to stop, and then for its networks to disappear.
async fn wait_for_networks(engine: &Engine, stack: &str, networks: &[String]) -> Option<String> {
    let started_at = Instant::now();
    let mut last_task_seen = None;
    while !networks.is_empty() && started_at.elapsed() < REMOVAL_TIMEOUT {
        let remaining = engine.remaining_tasks(stack).await;
        match remaining.map(|tasks| tasks.iter().any(|task| task.down_node.is_none())) {
            Ok(true) => last_task_seen = Some(Instant::now()),
            Ok(false) if last_task_seen.is_some_and(|at| at.elapsed() < NETWORK_GRACE_PERIOD) => {
                if !any_network_exists(engine, networks).await.unwrap_or(true) {
                    break;
                }
            }
            // No tasks are stopping, so the networks won't go away.
            _ => break,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    last_task_seen
        .map(|_| format_duration_exact(Duration::from_secs(started_at.elapsed().as_secs().max(1))))
}

async fn any_network_exists(engine: &Engine, networks: &[String]) -> Result<bool, EngineError> {
    for id in networks {
        if engine.unlisted_network(&id.as_str().into()).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
