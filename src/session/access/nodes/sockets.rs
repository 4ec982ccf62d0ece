//! Reads the listening sockets of tasks from their nodes' `/proc`. That needs neither root nor a
//! container, and works in read-only mode.

use std::{net::SocketAddr, time::Duration};

use futures_util::{StreamExt, stream};
use skep_action::plan::host_listeners_command;
use skep_cluster::{
    overlay::ProbeOutput,
    wiring::{SocketCheck, SocketQuery},
};
use skep_engine::connect::read_timeout;
use tokio::time::{Instant, sleep, timeout};

use crate::access::nodes::{NodeEngines, storage::MAX_CONCURRENT_NODES};

/// The time allowed for one task, including the connection to its node.
const TIMEOUT: Duration = Duration::from_secs(6);
/// The time after which the remaining tasks are skipped.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a task that has just started gets to open its ports.
const STARTUP_WAIT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the sockets of each query's task. With `waits`, a new task gets time to open its ports.
pub async fn read_sockets(
    engines: NodeEngines,
    queries: Vec<SocketQuery>,
    waits: bool,
) -> Vec<SocketCheck> {
    let started_at = Instant::now();
    let check = |query: SocketQuery| {
        let engines = engines.clone();
        async move {
            let skipped = Err("too many services to read all their sockets".to_owned());
            let mut check = SocketCheck { query, listeners: skipped };
            while started_at.elapsed() < read_timeout(TOTAL_TIMEOUT) {
                let read = timeout(read_timeout(TIMEOUT), listeners(&engines, &check.query)).await;
                let result = read.unwrap_or_else(|_| Err("the node did not respond".into()));
                check = match result {
                    Ok(listeners) => SocketCheck { listeners: Ok(listeners), ..check },
                    Err(reason) => SocketCheck::unreadable(check.query, &reason),
                };
                let may_open = waits && check.query.is_starting && check.has_closed_port();
                if !may_open || started_at.elapsed() >= STARTUP_WAIT {
                    break;
                }
                sleep(RETRY_INTERVAL).await;
            }
            check
        }
    };
    stream::iter(queries).map(check).buffered(MAX_CONCURRENT_NODES).collect().await
}

async fn listeners(engines: &NodeEngines, query: &SocketQuery) -> Result<Vec<SocketAddr>, String> {
    if query.is_simulated {
        return Err("the node is simulated".into());
    }
    let engine = engines.engine(&query.node).await.map_err(|error| error.reason)?;
    let network = engine.container_network(&query.container).await.map_err(|e| e.brief())?;
    let pid = network.ok_or("the task has stopped")?.pid;
    let command = host_listeners_command(&query.container, pid).ok_or("invalid container ID")?;
    let text = engine.connector().run_on_host(&command).await?;
    let output = ProbeOutput::parse(&text).ok_or("the task's process is not visible in /proc")?;
    Ok(output.listeners)
}
