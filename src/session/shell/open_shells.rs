//! Tracks the shells that may still be running, so that skep can clean them up before it exits.

use std::collections::BTreeMap;

use tokio::sync::{mpsc, watch};

use crate::{
    engine::Process,
    grant::ClusterNo,
    keep::{HeldNote, MOST_DAYS, ShellNote},
    text::count,
};

/// The maximum number of processes to list in a message.
const MOST_NAMED: usize = 4;

/// A warning about a shell, reported separately from its exit status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellNews {
    pub cluster: ClusterNo,
    /// The name of the task that the shell ran in.
    pub name: String,
    pub what: ShellFact,
}

/// A problem with recording or cleaning up a shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShellFact {
    /// The shell's start or exit could not be written to the audit log.
    Unrecorded(String),
    /// The shell's record could not be saved, so a later run of skep can't clean it up.
    Unnoted(String),
    /// Cleanup failed, so the shell's processes may still be running.
    Left(String),
    /// These processes survived the cleanup and can only be killed on the node.
    Stays(Vec<Process>),
    /// The shell's node has left the Swarm.
    NodeGone,
    /// Cleanup has failed for so long that it is no longer retried.
    GivenUp(String),
}

impl std::fmt::Display for ShellNews {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = &self.name;
        match &self.what {
            ShellFact::Unrecorded(why) => write!(f, "{name}: can't write to the audit log: {why}"),
            ShellFact::Unnoted(why) => write!(
                f,
                "{name}: this shell won't be cleaned up if skep is killed (can't save its record: {why})"
            ),
            ShellFact::Left(why) => write!(f, "processes may still be running in {name}: {why}"),
            ShellFact::NodeGone => {
                write!(f, "processes may still be running in {name}: its node has left the Swarm")
            }
            ShellFact::GivenUp(why) => write!(
                f,
                "processes may still be running in {name} (gave up after {MOST_DAYS} days): {why}"
            ),
            ShellFact::Stays(processes) => {
                let still = count(processes.len(), "process", "processes");
                let run = if processes.len() == 1 { "is" } else { "are" };
                let shown = processes.iter().take(MOST_NAMED);
                let shown = shown.map(|one| format!("{} (PID {})", one.name, one.pid));
                let more = if processes.len() > MOST_NAMED { ", …" } else { "" };
                let names = shown.collect::<Vec<_>>().join(", ");
                write!(
                    f,
                    "{still} from the shell in {name} {run} still running and must be killed on the node: \
                     {names}{more}"
                )
            }
        }
    }
}

/// Tracks the shells that may still be running. Clones share the same state.
#[derive(Clone, Debug)]
pub struct OpenShells {
    all: watch::Sender<Counted>,
    news: mpsc::UnboundedSender<ShellNews>,
}

/// The shells for which cleanup has not been attempted yet.
#[derive(Debug, Default)]
struct Counted {
    /// Set during shutdown to prevent new shells from starting.
    is_closed: bool,
    next: usize,
    open: BTreeMap<usize, (ClusterNo, String)>,
}

/// A guard that keeps a shell registered as open until it is dropped.
#[derive(Debug)]
pub(super) struct OpenShell {
    no: usize,
    teller: ShellTeller,
}

/// Reports warnings about one shell.
#[derive(Clone, Debug)]
pub(super) struct ShellTeller {
    cluster: ClusterNo,
    name: String,
    of: OpenShells,
}

impl OpenShells {
    /// Creates an empty tracker and a receiver for its warnings.
    pub fn new() -> (Self, mpsc::UnboundedReceiver<ShellNews>) {
        let (news, told) = mpsc::unbounded_channel();
        (Self { all: watch::Sender::default(), news }, told)
    }

    /// Registers a shell that is about to start. Returns `None` if skep is shutting down.
    pub(super) fn open(&self, cluster: ClusterNo, name: &str) -> Option<OpenShell> {
        let mut opened = None;
        self.all.send_modify(|all| {
            if !all.is_closed {
                opened = Some(all.next);
                all.open.insert(all.next, (cluster, name.to_owned()));
                all.next += 1;
            }
        });
        opened.map(|no| OpenShell { no, teller: self.teller(cluster, name) })
    }

    /// Returns a reporter for a shell in the task called `name`.
    pub(super) fn teller(&self, cluster: ClusterNo, name: &str) -> ShellTeller {
        ShellTeller { cluster, name: name.to_owned(), of: self.clone() }
    }

    /// Rejects new shells and waits until cleanup has been attempted for every open shell, or until
    /// `enough` completes. Returns a warning for each shell that is still open.
    pub async fn close(&self, enough: impl Future<Output = ()>) -> Vec<ShellNews> {
        self.all.send_modify(|all| all.is_closed = true);
        let mut all = self.all.subscribe();
        tokio::select! {
            _ = all.wait_for(|all| all.open.is_empty()) => {}
            () = enough => {}
        }
        let left = |(cluster, name): &(ClusterNo, String)| {
            let what = ShellFact::Left("timed out".into());
            ShellNews { cluster: *cluster, name: name.clone(), what }
        };
        self.all.borrow().open.values().map(left).collect()
    }
}

/// A shell that may be running. The guard makes this process wait for it on exit, and the persisted
/// record lets a later run clean it up.
#[derive(Debug)]
pub(super) struct Tracked {
    pub held: HeldNote,
    pub open: OpenShell,
}

impl Tracked {
    pub fn note(&self) -> &ShellNote {
        self.held.note()
    }

    /// Stops tracking a shell that has exited and deletes its record.
    pub fn forget(self) {
        self.held.forget();
        drop(self.open);
    }
}

impl OpenShell {
    /// Reports a warning about this shell.
    pub fn tell(&self, what: ShellFact) {
        self.teller.tell(what);
    }

    /// Returns a reporter that can outlive this guard.
    pub fn teller(&self) -> ShellTeller {
        self.teller.clone()
    }
}

impl ShellTeller {
    /// Reports a warning about this shell.
    pub fn tell(&self, what: ShellFact) {
        let (cluster, name) = (self.cluster, self.name.clone());
        let _ = self.of.news.send(ShellNews { cluster, name, what });
    }
}

impl Drop for OpenShell {
    fn drop(&mut self) {
        self.teller.of.all.send_modify(|all| drop(all.open.remove(&self.no)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn close_waits_for_open_shells_and_rejects_new_ones() {
        let (shells, mut news) = OpenShells::new();
        let one = shells.open(ClusterNo(1), "web.1").expect("the tracker is not closed");
        one.tell(ShellFact::Unrecorded("disk full".into()));
        let told = news.recv().await.expect("a warning");
        assert_eq!(told.to_string(), "web.1: can't write to the audit log: disk full");
        let left = shells.close(std::future::ready(())).await;
        assert_eq!(
            left.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["processes may still be running in web.1: timed out"]
        );
        assert!(shells.open(ClusterNo(1), "web.2").is_none());
        let (closed, ()) = tokio::join!(shells.close(std::future::pending()), async {
            tokio::task::yield_now().await;
            drop(one);
        });
        assert_eq!(closed, []);
    }
}
