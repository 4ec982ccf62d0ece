//! Waits for the tasks of a removed stack to stop.

use std::time::Duration;

use anyhow::{Error, Result};
use skep_base::text::pluralize;
use skep_engine::connect::ClusterTarget;

use crate::shared::{
    output::{print, print_notices},
    read_swarms::first_manager,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Waits until all tasks of `stack` have stopped. Tasks on nodes that are down are reported
/// instead, because their state is unknown.
pub(super) async fn wait_for_tasks(cluster: &ClusterTarget, stack: &str) -> Result<()> {
    let mut last_printed = 0;
    loop {
        let (engine, _) = first_manager(cluster).await.map_err(Error::msg)?;
        let (stopping, unreachable) = engine.count_remaining_tasks(stack).await?;
        if stopping == 0 {
            if unreachable > 0 {
                let tasks = pluralize(unreachable, "task is", "tasks are");
                print_notices(&[format!(
                    "{tasks} on nodes that are down and may still be running"
                )]);
            }
            return Ok(());
        }
        if stopping != last_printed {
            print(&format!(
                "  {}\n",
                pluralize(stopping, "task is stopping", "tasks are stopping")
            ))?;
            last_printed = stopping;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
