//! Persists history records on a background thread.

use std::{collections::BTreeMap, sync::Mutex};

use skep_cluster::{
    Entry, Period, ProblemOnset, RolledBackDeploy, Timestamp, spec::CurrentSpec,
    spec::HiddenValues, volumes::Stay,
};
use skep_triage::SuppressedProblem;

use super::{DeployedFiles, History};

/// Held while a batch of specs is hashed and compressed. At startup every cluster stores all of its
/// specs, and fifty threads doing so at once would starve the lists that the user is waiting for.
static SPEC_BATCH_LOCK: Mutex<()> = Mutex::new(());

/// Writes records in order on a dedicated thread, so that a slow disk never blocks the caller.
#[derive(Clone, Debug)]
pub struct HistoryWriter(std::sync::mpsc::Sender<(String, Record, Timestamp)>);

/// Data to persist.
#[derive(Debug)]
pub enum Record {
    /// Timeline entries, and the values that they must not repeat.
    Entries(Vec<Entry>, HiddenValues),
    /// Acknowledged and muted problems.
    Muted(Vec<SuppressedProblem>),
    /// The start times of open problems.
    Onsets(Vec<ProblemOnset>),
    /// A period in which skep was watching.
    Coverage(Period),
    /// The nodes on which services have used their local volumes.
    Stays(Vec<Stay>),
    /// Specs that became current.
    Specs(Vec<CurrentSpec>),
    /// A deploy that was undone.
    Undone(RolledBackDeploy),
    /// The Compose files that a stack was deployed from.
    DeployedFiles(DeployedFiles),
    /// Fingerprints of the registry credentials that were sent, by service ID.
    CredentialFingerprints(BTreeMap<String, String>),
}

impl Record {
    /// Adds the record to the history of the Swarm with the ID `swarm`.
    ///
    /// # Errors
    /// Fails if the file can't be written.
    pub fn store(&self, history: &History, swarm: &str, now: Timestamp) -> std::io::Result<()> {
        match self {
            Self::Entries(entries, hidden) => history.append(swarm, entries, hidden, now),
            Self::Muted(muted) => history.store_muted(swarm, muted),
            Self::Onsets(onsets) => history.store_onsets(swarm, onsets),
            Self::Stays(stays) => history.store_stays(swarm, stays),
            Self::Coverage(period) => history.store_coverage(swarm, *period, now),
            Self::Specs(specs) => {
                let _turn = (specs.len() > 1).then(|| SPEC_BATCH_LOCK.lock());
                history.versions.add(swarm, specs, now)
            }
            Self::Undone(deploy) => history.versions.undo_deploy(swarm, deploy),
            Self::CredentialFingerprints(fingerprints) => {
                history.versions.store_credential_fingerprints(swarm, fingerprints)
            }
            Self::DeployedFiles(files) => history.store_deployed_files(swarm, files),
        }
    }

    /// Returns the message to show if a record that results from a user action can't be stored.
    fn failure_message(&self) -> Option<&'static str> {
        match self {
            Self::Muted(_) => Some("not saved, so it only lasts until skep exits"),
            Self::Specs(specs) if specs.iter().any(|spec| spec.applied_by.is_some()) => {
                Some("the new spec can't be saved, so you won't be able to roll back to it with r")
            }
            _ => None,
        }
    }
}

impl HistoryWriter {
    /// Starts the writer thread, which exits when the writer and all of its clones are dropped.
    ///
    /// `on_error` receives a message whenever the result of a user action can't be stored. Of the
    /// other failures, only the first is logged.
    pub fn new(history: History, on_error: impl Fn(String) + Send + 'static) -> Self {
        let (sender, receiver) = std::sync::mpsc::channel::<(String, Record, Timestamp)>();
        tokio::task::spawn_blocking(move || {
            let mut has_logged_error = false;
            while let Ok((swarm, record, now)) = receiver.recv() {
                let Err(error) = record.store(&history, &swarm, now) else { continue };
                if !std::mem::replace(&mut has_logged_error, true) {
                    tracing::error!(%error, "cannot write part of the history");
                }
                if let Some(message) = record.failure_message() {
                    on_error(format!("{message}: {error}"));
                }
            }
        });
        Self(sender)
    }

    /// Queues a record for the Swarm with the ID `swarm`.
    pub fn enqueue(&self, swarm: &str, record: Record, now: Timestamp) {
        let _ = self.0.send((swarm.to_owned(), record, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SpecHistory;

    #[tokio::test]
    async fn only_failures_to_store_user_actions_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let blocking_file = dir.path().join("taken");
        std::fs::write(&blocking_file, "").unwrap();
        let audit = dir.path().join("audit.jsonl");
        let (error_sender, error_receiver) = std::sync::mpsc::channel();
        let history = History {
            timeline: Some(blocking_file),
            audit,
            versions: SpecHistory::default(),
            retention: crate::Retention::default(),
        };
        let writer = HistoryWriter::new(history, move |message| drop(error_sender.send(message)));
        let now = Timestamp::from(jiff::Timestamp::now());
        writer.enqueue("s", Record::Entries(Vec::new(), HiddenValues::default()), now);
        writer.enqueue("s", Record::Muted(Vec::new()), now);
        drop(writer);
        let errors: Vec<String> =
            tokio::task::spawn_blocking(move || error_receiver.iter().collect()).await.unwrap();
        assert_eq!(errors.len(), 1, "{errors:?}");
    }
}
