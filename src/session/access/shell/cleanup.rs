//! Kills the processes that a shell left behind. The engine keeps an exec running indefinitely
//! after its connection closes.

use std::time::Duration;

use skep_base::backoff::Backoff;
use skep_cluster::grant::ShellGrant;
use skep_engine::{Engine, EngineError, ExecSpec, Process, process_tree};
use skep_state::{LockedShell, StoredShell};

use super::open_shells::{ShellReporter, ShellWarningKind, TrackedShell};
use crate::access::nodes::NodeEngines;

/// The timeout for one cleanup attempt.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(15);
/// The delays between cleanup attempts.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

/// The output limit for the cleanup script, which should print nothing but errors.
const MAX_SCRIPT_OUTPUT: usize = 64 << 10;

/// The environment variable that marks every process started from a shell.
pub(super) const MARKER_ENV_VAR: &str = "SKEP_EXEC";

/// Sends SIGHUP to all marked processes, the other processes in their sessions, and their
/// descendants. Survivors get SIGKILL. The script fails if any process remains.
const CLEANUP_SCRIPT: &str = r#"sessions=' '
has() {
  case "$1" in *" $2 "*) ;; *) return 1 ;; esac
}
grow() {
  more=
  for p in /proc/[0-9]*; do
    { read -r stat <"$p/stat"; } 2>/dev/null || continue
    pid=${p#/proc/}
    set -- ${stat##*) }
    case $1 in Z | X) continue ;; esac
    has "$all" "$pid" || {
      has "$all" "$2" || has "$sessions" "$4" || continue
      all="$all$pid " more=1
    }
    [ "$4" = 0 ] || has "$sessions" "$4" || { sessions="$sessions$4 " more=1; }
  done
}
marked() {
  command -v grep >/dev/null && { grep -l "$mark" /proc/[0-9]*/environ; return; }
  for e in /proc/[0-9]*/environ; do
    case "$(cat "$e")" in *"$mark"*) echo "$e" ;; esac
  done
}
find() {
  all=' '
  for e in $(marked 2>/dev/null); do
    e=${e#/proc/}
    all="$all${e%/environ} "
  done
  more=1
  while [ -n "$more" ]; do grow; done
}
each() {
  find
  for pid in $all; do kill "-$1" "$pid" 2>/dev/null; done
}
gone() {
  find
  [ "$all" = ' ' ]
}
each HUP
gone && exit 0
sleep 1
each KILL
gone && exit 0
sleep 1
gone"#;

/// Generates a random value for [`MARKER_ENV_VAR`].
pub(super) fn new_marker() -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(16).collect()
}

/// Kills leftover shell processes on any node.
#[derive(Clone, Debug)]
pub(super) struct ShellCleaner {
    pub nodes: NodeEngines,
    pub grant: ShellGrant,
}

impl ShellCleaner {
    /// Kills the shell that `record` describes and everything it started. Returns the processes
    /// that are known to have survived.
    async fn kill_processes(&self, record: &StoredShell) -> Result<Vec<Process>, CleanupError> {
        let attempt = async {
            let engine = self.nodes.engine(&record.node.as_str().into()).await;
            let engine = engine.map_err(|error| {
                if error.node_removed {
                    CleanupError::NodeGone
                } else {
                    CleanupError::Failed(error.reason)
                }
            })?;
            let engine = engine.for_shell(&self.grant);
            let Some(container) = &record.container else {
                let removed = engine.remove_debug(&record.mark).await;
                return removed
                    .map(|()| Vec::new())
                    .map_err(|e| CleanupError::Failed(e.to_string()));
            };
            // List the processes first. Once the shell is gone, its children can't be distinguished
            // from the container's own processes.
            let before = shell_processes(&engine, container, record).await;
            let kill_result = kill_marked(&engine, container, &record.mark).await;
            let survivors = match before {
                Some(before) if !before.is_empty() => {
                    surviving_processes(&engine, container, &before).await
                }
                _ => Vec::new(),
            };
            if survivors.is_empty() {
                kill_result
                    .map(|()| survivors)
                    .map_err(|error| CleanupError::Failed(error.to_string()))
            } else {
                Ok(survivors)
            }
        };
        let attempt = tokio::time::timeout(CLEANUP_TIMEOUT, attempt).await;
        attempt.unwrap_or_else(|_| Err(CleanupError::Failed("timed out".into())))
    }

    /// Makes one attempt to clean up a shell.
    ///
    /// The record is deleted if the cleanup succeeds, or if it is abandoned, which is reported to
    /// the user. If a retry might help, the record is returned with the error.
    pub async fn try_once(
        &self,
        record: LockedShell,
        reporter: &ShellReporter,
    ) -> Result<(), (LockedShell, String)> {
        match self.kill_processes(record.record()).await {
            Ok(survivors) if survivors.is_empty() => {}
            Ok(survivors) => reporter.report(ShellWarningKind::ProcessesSurvived(survivors)),
            Err(CleanupError::NodeGone) => reporter.report(ShellWarningKind::NodeGone),
            Err(CleanupError::Failed(reason)) if record.is_expired() => {
                reporter.report(ShellWarningKind::CleanupAbandoned(reason))
            }
            Err(CleanupError::Failed(reason)) => return Err((record, reason)),
        }
        record.remove();
        Ok(())
    }

    /// Cleans up a shell. Failures are reported, and retried if that might help.
    pub async fn clean_up(self, TrackedShell { record, guard }: TrackedShell) {
        if let Err((record, reason)) = self.try_once(record, &guard.reporter()).await {
            guard.report(ShellWarningKind::CleanupFailed(reason));
            let reporter = guard.reporter();
            drop(guard);
            self.retry_until_done(record, reporter).await;
        }
    }

    /// Retries the cleanup until it finishes or skep exits.
    /// The next run picks up any remaining records.
    pub async fn retry_until_done(self, mut record: LockedShell, reporter: ShellReporter) {
        let mut backoff = RETRY_BACKOFF;
        while let Err((returned, reason)) = self.try_once(record, &reporter).await {
            record = returned;
            tracing::warn!(task = record.record().task, reason, "failed to clean up a shell");
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }
}

/// An error from cleaning up a shell.
enum CleanupError {
    /// The shell's node has left the Swarm.
    NodeGone,
    Failed(String),
}

/// Returns the shell's process tree, or `None` if it can't be determined.
async fn shell_processes(
    engine: &Engine,
    container: &str,
    record: &StoredShell,
) -> Option<Vec<Process>> {
    let state = engine.exec_state(record.exec.as_ref()?).await.ok()?;
    let processes = engine.processes(container).await.ok()?;
    // After the shell exits, its PID may be reused by an unrelated process.
    let is_pid_valid = state.running || processes.iter().all(|process| process.pid != state.pid);
    (state.pid != 0 && is_pid_valid).then(|| process_tree(&processes, state.pid))
}

/// Returns the processes in `before` that are still running.
async fn surviving_processes(engine: &Engine, container: &str, before: &[Process]) -> Vec<Process> {
    let Ok(mut processes) = engine.processes(container).await else { return Vec::new() };
    processes.retain(|process| before.iter().any(|other| other.pid == process.pid));
    processes
}

/// The reason that the processes of a shell could not be killed.
#[derive(Debug, thiserror::Error)]
enum KillError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the cleanup script produced too much output")]
    TooMuchOutput,
    /// The container can't run the cleanup script. Contains the engine's output.
    #[error("{}", super::start_error::describe_start_error(.0))]
    NotStarted(String),
    #[error("some processes could not be killed")]
    Survivors,
}

/// Kills the processes in `container` that have `marker` in their environment.
async fn kill_marked(engine: &Engine, container: &str, marker: &str) -> Result<(), KillError> {
    // Quote the `=` so that the script's own text does not contain the marker.
    let script = format!("mark={MARKER_ENV_VAR}'='{marker}; {CLEANUP_SCRIPT}");
    let spec = ExecSpec {
        container: container.into(),
        command: vec!["sh".into(), "-c".into(), script],
        env: Vec::new(),
        size: None,
        stdin: false,
    };
    let exec = match engine.create_exec(&spec).await {
        Ok(exec) => exec,
        // The processes died with the container.
        Err(error) if error.is_container_not_found() => return Ok(()),
        Err(EngineError::Api { status: 409, message: output, .. })
            if output.contains("not running") =>
        {
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    let mut stream = engine.start_exec(&exec).await?;
    let mut output = Vec::new();
    while let Some(chunks) = stream.reader.next().await? {
        output.extend(chunks.into_iter().flat_map(|(_, bytes)| bytes));
        if output.len() > MAX_SCRIPT_OUTPUT {
            return Err(KillError::TooMuchOutput);
        }
    }
    let mut state = engine.exec_state(exec.id()).await?;
    while state.running {
        tokio::time::sleep(Duration::from_millis(50)).await;
        state = engine.exec_state(exec.id()).await?;
    }
    match state.exit_code {
        Some(0) => Ok(()),
        Some(126 | 127) => {
            Err(KillError::NotStarted(String::from_utf8_lossy(&output).into_owned()))
        }
        _ => Err(KillError::Survivors),
    }
}
