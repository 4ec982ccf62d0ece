//! The writer of what outlives skep.

use std::{collections::BTreeMap, sync::Mutex};

use super::{DeployedFiles, History};
use crate::{
    cluster::{Beginning, Entry, SpecInForce, Timestamp, UndoneDeploy},
    triage::Quieted,
};

/// Held while specs are hashed and compressed. At the start each cluster has all of its own to keep: fifty threads at
/// that would leave little of the cores to the lists that somebody waits for.
static KEEPING_SPECS: Mutex<()> = Mutex::new(());

/// Writes what is to be kept, in its order, on a thread of its own: a slow disk holds up nobody.
#[derive(Clone, Debug)]
pub struct HistoryWriter(std::sync::mpsc::Sender<(String, Record, Timestamp)>);

/// Something to be kept.
#[derive(Debug)]
pub enum Record {
    /// Lines of the timeline.
    Entries(Vec<Entry>),
    /// Acknowledged and muted problems.
    Quieted(Vec<Quieted>),
    /// Beginnings of open problems.
    Beginnings(Vec<Beginning>),
    /// Specs that came into force.
    Specs(Vec<SpecInForce>),
    /// A deploy that was undone.
    Undone(UndoneDeploy),
    /// Compose files of a stack that is deployed.
    DeployedFiles(DeployedFiles),
    /// Fingerprints of the registry credentials that were sent, by service ID.
    CredentialFingerprints(BTreeMap<String, String>),
}

impl Record {
    /// The loss to the user who asked for something, if this can't be kept.
    fn loss(&self) -> Option<&'static str> {
        match self {
            Self::Quieted(_) => Some("not kept, it holds until skep ends"),
            Self::Specs(specs) if specs.iter().any(|one| one.by.is_some()) => {
                Some("the new spec can't be kept, so r will not lead back to it")
            }
            _ => None,
        }
    }
}

impl HistoryWriter {
    /// A writer with its thread; it ends when the writer and its clones are dropped. `not_kept` hears why something that
    /// somebody asked for could not be written; the rest is told by the log file, once.
    pub fn new(history: History, not_kept: impl Fn(String) + Send + 'static) -> Self {
        let (send, receive) = std::sync::mpsc::channel::<(String, Record, Timestamp)>();
        tokio::task::spawn_blocking(move || {
            let mut complained = false;
            while let Ok((swarm, kept, now)) = receive.recv() {
                let written = match &kept {
                    Record::Entries(entries) => history.append(&swarm, entries, now),
                    Record::Quieted(quieted) => history.keep_quieted(&swarm, quieted),
                    Record::Beginnings(all) => history.keep_beginnings(&swarm, all),
                    Record::Specs(seen) => {
                        let _turn = (seen.len() > 1).then(|| KEEPING_SPECS.lock());
                        history.versions.add(&swarm, seen, now)
                    }
                    Record::Undone(deploy) => history.versions.undo_deploy(&swarm, deploy),
                    Record::CredentialFingerprints(sent) => {
                        history.versions.store_credential_fingerprints(&swarm, sent)
                    }
                    Record::DeployedFiles(one) => history.keep_deployed_files(&swarm, one),
                };
                let Err(error) = written else { continue };
                if !std::mem::replace(&mut complained, true) {
                    tracing::error!(%error, "some of the history can't be written");
                }
                if let Some(loss) = kept.loss() {
                    not_kept(format!("{loss}: {error}"));
                }
            }
        });
        Self(send)
    }

    /// Queues a record of a Swarm.
    pub fn keep(&self, swarm: &str, kept: Record, now: Timestamp) {
        let _ = self.0.send((swarm.to_owned(), kept, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keep::Versions;

    #[tokio::test]
    async fn what_can_not_be_kept_is_told() {
        let dir = tempfile::tempdir().unwrap();
        let taken = dir.path().join("taken");
        std::fs::write(&taken, "").unwrap();
        let audit = dir.path().join("audit.jsonl");
        let (told, heard) = std::sync::mpsc::channel();
        let history = History { timeline: Some(taken), audit, versions: Versions::default() };
        let writer = HistoryWriter::new(history, move |why| drop(told.send(why)));
        let now = Timestamp::from(jiff::Timestamp::now());
        writer.keep("s", Record::Entries(Vec::new()), now);
        writer.keep("s", Record::Quieted(Vec::new()), now);
        drop(writer);
        let all: Vec<String> =
            tokio::task::spawn_blocking(move || heard.iter().collect()).await.unwrap();
        assert_eq!(all.len(), 1, "{all:?}");
    }
}
