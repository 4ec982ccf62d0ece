//! Tracks the shells that may still be running, so that skep can clean them up before it exits.

use std::collections::BTreeMap;

use skep_base::text::pluralize;
use skep_cluster::grant::ClusterNo;
use skep_engine::Process;
use skep_state::{LockedShell, RETENTION_DAYS, StoredShell};
use tokio::sync::{mpsc, watch};

/// The maximum number of processes to list in a message.
const MAX_LISTED_PROCESSES: usize = 4;

/// A warning about a shell, reported separately from its exit status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellWarning {
    pub cluster: ClusterNo,
    /// The name of the task that the shell ran in.
    pub name: String,
    pub kind: ShellWarningKind,
}

/// A problem with recording or cleaning up a shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShellWarningKind {
    /// The shell's start or exit could not be written to the audit log.
    AuditFailed(String),
    /// The shell's record could not be saved, so a later run of skep can't clean it up.
    RecordNotSaved(String),
    /// Cleanup failed, so the shell's processes may still be running.
    CleanupFailed(String),
    /// These processes survived the cleanup and can only be killed on the node.
    ProcessesSurvived(Vec<Process>),
    /// The shell's node has left the Swarm.
    NodeGone,
    /// Cleanup has failed for so long that it is no longer retried.
    CleanupAbandoned(String),
}

impl std::fmt::Display for ShellWarning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = &self.name;
        match &self.kind {
            ShellWarningKind::AuditFailed(reason) => {
                write!(f, "{name}: can't write to the audit log: {reason}")
            }
            ShellWarningKind::RecordNotSaved(reason) => write!(
                f,
                "{name}: this shell won't be cleaned up if skep is killed (can't save its record: \
                 {reason})"
            ),
            ShellWarningKind::CleanupFailed(reason) => {
                write!(f, "processes may still be running in {name}: {reason}")
            }
            ShellWarningKind::NodeGone => {
                write!(f, "processes may still be running in {name}: its node has left the Swarm")
            }
            ShellWarningKind::CleanupAbandoned(reason) => write!(
                f,
                "processes may still be running in {name} (gave up after {RETENTION_DAYS} days): \
                 {reason}"
            ),
            ShellWarningKind::ProcessesSurvived(processes) => {
                let process_count = pluralize(processes.len(), "process", "processes");
                let verb = if processes.len() == 1 { "is" } else { "are" };
                let shown = processes.iter().take(MAX_LISTED_PROCESSES);
                let shown = shown.map(|process| format!("{} (PID {})", process.name, process.pid));
                let more = if processes.len() > MAX_LISTED_PROCESSES { ", …" } else { "" };
                let names = shown.collect::<Vec<_>>().join(", ");
                write!(
                    f,
                    "{process_count} from the shell in {name} {verb} still running and must be \
                     killed on the node: {names}{more}"
                )
            }
        }
    }
}

/// Tracks the shells that may still be running. Clones share the same state.
#[derive(Clone, Debug)]
pub struct OpenShells {
    state: watch::Sender<OpenShellsState>,
    warnings: mpsc::UnboundedSender<ShellWarning>,
}

/// The shells for which cleanup has not been attempted yet.
#[derive(Debug, Default)]
struct OpenShellsState {
    /// Set during shutdown to prevent new shells from starting.
    is_closed: bool,
    next_id: usize,
    open: BTreeMap<usize, (ClusterNo, String)>,
}

/// A guard that keeps a shell registered as open until it is dropped.
#[derive(Debug)]
pub(super) struct OpenShellGuard {
    id: usize,
    reporter: ShellReporter,
}

/// Reports warnings about one shell.
#[derive(Clone, Debug)]
pub(super) struct ShellReporter {
    cluster: ClusterNo,
    name: String,
    shells: OpenShells,
}

impl OpenShells {
    /// Creates an empty tracker and a receiver for its warnings.
    pub fn new() -> (Self, mpsc::UnboundedReceiver<ShellWarning>) {
        let (warnings, receiver) = mpsc::unbounded_channel();
        (Self { state: watch::Sender::default(), warnings }, receiver)
    }

    /// Registers a shell that is about to start. Returns `None` if skep is shutting down.
    pub(super) fn open(&self, cluster: ClusterNo, name: &str) -> Option<OpenShellGuard> {
        let mut opened = None;
        self.state.send_modify(|state| {
            if !state.is_closed {
                opened = Some(state.next_id);
                state.open.insert(state.next_id, (cluster, name.to_owned()));
                state.next_id += 1;
            }
        });
        opened.map(|id| OpenShellGuard { id, reporter: self.reporter(cluster, name) })
    }

    /// Returns a reporter for a shell in the task called `name`.
    pub(super) fn reporter(&self, cluster: ClusterNo, name: &str) -> ShellReporter {
        ShellReporter { cluster, name: name.to_owned(), shells: self.clone() }
    }

    /// Rejects new shells and waits until cleanup has been attempted for every open shell, or until
    /// `deadline` completes. Returns a warning for each shell that is still open.
    pub async fn close(&self, deadline: impl Future<Output = ()>) -> Vec<ShellWarning> {
        self.state.send_modify(|state| state.is_closed = true);
        let mut state = self.state.subscribe();
        tokio::select! {
            _ = state.wait_for(|state| state.open.is_empty()) => {}
            () = deadline => {}
        }
        let to_warning = |(cluster, name): &(ClusterNo, String)| {
            let kind = ShellWarningKind::CleanupFailed("timed out".into());
            ShellWarning { cluster: *cluster, name: name.clone(), kind }
        };
        self.state.borrow().open.values().map(to_warning).collect()
    }
}

/// A shell that may be running. The guard makes this process wait for it on exit, and the persisted
/// record lets a later run clean it up.
#[derive(Debug)]
pub(super) struct TrackedShell {
    pub record: LockedShell,
    pub guard: OpenShellGuard,
}

impl TrackedShell {
    pub fn record(&self) -> &StoredShell {
        self.record.record()
    }

    /// Stops tracking a shell that has exited and deletes its record.
    pub fn forget(self) {
        self.record.remove();
        drop(self.guard);
    }
}

impl OpenShellGuard {
    /// Reports a warning about this shell.
    pub fn report(&self, kind: ShellWarningKind) {
        self.reporter.report(kind);
    }

    /// Returns a reporter that can outlive this guard.
    pub fn reporter(&self) -> ShellReporter {
        self.reporter.clone()
    }
}

impl ShellReporter {
    /// Reports a warning about this shell.
    pub fn report(&self, kind: ShellWarningKind) {
        let cluster = self.cluster;
        let name = self.name.clone();
        let _ = self.shells.warnings.send(ShellWarning { cluster, name, kind });
    }
}

impl Drop for OpenShellGuard {
    fn drop(&mut self) {
        self.reporter.shells.state.send_modify(|state| drop(state.open.remove(&self.id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn close_waits_for_open_shells_and_rejects_new_ones() {
        let (shells, mut warnings) = OpenShells::new();
        let shell = shells.open(ClusterNo(1), "web.1").expect("the tracker is not closed");
        shell.report(ShellWarningKind::AuditFailed("disk full".into()));
        let warning = warnings.recv().await.expect("a warning");
        assert_eq!(warning.to_string(), "web.1: can't write to the audit log: disk full");
        let still_open = shells.close(std::future::ready(())).await;
        assert_eq!(
            still_open.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["processes may still be running in web.1: timed out"]
        );
        assert!(shells.open(ClusterNo(1), "web.2").is_none());
        let (closed, ()) = tokio::join!(shells.close(std::future::pending()), async {
            tokio::task::yield_now().await;
            drop(shell);
        });
        assert_eq!(closed, []);
    }
}
