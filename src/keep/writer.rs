//! Persists history records on a background thread.

use std::{collections::BTreeMap, sync::Mutex};

use super::{DeployedFiles, History};
use crate::{
    cluster::{Beginning, Entry, SpecInForce, Timestamp, UndoneDeploy},
    triage::Quieted,
};

/// Held while a batch of specs is hashed and compressed. At startup every cluster stores all of its
/// specs, and fifty threads doing so at once would starve the lists that the user is waiting for.
static KEEPING_SPECS: Mutex<()> = Mutex::new(());

/// Writes records in order on a dedicated thread, so that a slow disk never blocks the caller.
#[derive(Clone, Debug)]
pub struct HistoryWriter(std::sync::mpsc::Sender<(String, Record, Timestamp)>);

/// Data to persist.
#[derive(Debug)]
pub enum Record {
    /// Timeline entries.
    Entries(Vec<Entry>),
    /// Acknowledged and muted problems.
    Quieted(Vec<Quieted>),
    /// The start times of open problems.
    Beginnings(Vec<Beginning>),
    /// Specs that became current.
    Specs(Vec<SpecInForce>),
    /// A deploy that was undone.
    Undone(UndoneDeploy),
    /// The Compose files that a stack was deployed from.
    DeployedFiles(DeployedFiles),
    /// Fingerprints of the registry credentials that were sent, by service ID.
    CredentialFingerprints(BTreeMap<String, String>),
}

impl Record {
    /// Returns the message to show if a record that results from a user action can't be stored.
    fn loss(&self) -> Option<&'static str> {
        match self {
            Self::Quieted(_) => Some("not saved, so it only lasts until skep exits"),
            Self::Specs(specs) if specs.iter().any(|one| one.by.is_some()) => {
                Some("the new spec can't be saved, so you won't be able to roll back to it with r")
            }
            _ => None,
        }
    }
}

impl HistoryWriter {
    /// Starts the writer thread, which exits when the writer and all of its clones are dropped.
    ///
    /// `not_kept` receives a message whenever the result of a user action can't be stored. Of the
    /// other failures, only the first is logged.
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
                    tracing::error!(%error, "cannot write part of the history");
                }
                if let Some(loss) = kept.loss() {
                    not_kept(format!("{loss}: {error}"));
                }
            }
        });
        Self(send)
    }

    /// Queues a record for the Swarm with the ID `swarm`.
    pub fn keep(&self, swarm: &str, kept: Record, now: Timestamp) {
        let _ = self.0.send((swarm.to_owned(), kept, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keep::Versions;

    #[tokio::test]
    async fn only_failures_to_store_user_actions_are_reported() {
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
