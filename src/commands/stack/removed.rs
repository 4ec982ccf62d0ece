//! Waits for the tasks of a removed stack to stop.

use std::time::Duration;

use crate::{
    commands::{
        fault::{FAILED, Fault, fault},
        output::{complain, print},
        read_swarms::first_manager,
    },
    connect::Wanted,
    text::count,
};

const AGAIN: Duration = Duration::from_millis(500);

/// Waits until all tasks of `stack` have stopped. Tasks on nodes that are down are reported
/// instead, because their state is unknown.
pub(super) async fn wait_for_tasks(cluster: &Wanted, stack: &str) -> Result<(), Fault> {
    let mut told = 0;
    loop {
        let (engine, _) = first_manager(cluster).await.map_err(fault(FAILED))?;
        let (ending, unheard) =
            engine.tasks_that_end(stack).await.map_err(|e| fault(FAILED)(e.to_string()))?;
        if ending == 0 {
            if unheard > 0 {
                let tasks = count(unheard, "task is", "tasks are");
                complain(&[format!("{tasks} on nodes that are down and may still be running")]);
            }
            return Ok(());
        }
        if ending != told {
            print(&format!("  {}\n", count(ending, "task is stopping", "tasks are stopping")))?;
            told = ending;
        }
        tokio::time::sleep(AGAIN).await;
    }
}
