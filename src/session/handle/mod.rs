//! The handle through which the UI and the commands read from a cluster.
//!
//! A command awaits a method of [`Session`] directly. The UI can't wait, so it wraps the method and
//! its argument in a [`Call`](crate::Call). For that reason, each method consumes its handle and has
//! one argument.

mod documents;
mod network;
mod nodes;
mod registry;
mod stacks;
mod storage;

use std::{path::PathBuf, sync::Arc};

use skep_engine::{Engine, connect::CredentialStore};
use skep_state::SpecHistory;

pub use self::{
    documents::RawKind,
    storage::{ImageListing, StorageEvent},
};
use crate::{
    LogAccess, TagSource,
    access::{NodeEngines, ShellStarter, panics::catch_panic},
};

/// What the reads of a session use on this machine.
#[derive(Clone, Debug, Default)]
pub struct LocalSources {
    pub versions: SpecHistory,
    /// The directory of the stored history, if there is one.
    pub timeline: Option<PathBuf>,
    /// The user's registry credentials.
    pub credentials: CredentialStore,
    pub tag_source: TagSource,
    /// The image for debug containers, which are used when a container has no shell.
    pub debug_image: Option<String>,
}

/// A cluster's connection as it was when the handle was created.
#[derive(Clone)]
pub struct Session {
    /// The manager in use, or the reason why there is none.
    pub(crate) manager: Result<Engine, String>,
    /// The ID under which the Swarm's history is stored.
    pub(crate) swarm: String,
    pub(crate) nodes: NodeEngines,
    /// Log access through the manager that was last in use.
    pub(crate) logs: Option<LogAccess>,
    /// Starts commands in containers, if that is allowed.
    pub(crate) starter: Option<ShellStarter>,
    pub(crate) is_read_only: bool,
    pub(crate) local: Arc<LocalSources>,
}

impl Session {
    /// Runs `read` on the manager. A missing connection or a panic is an error like any other.
    async fn with_manager<T, E: ToString>(
        &self,
        read: impl AsyncFnOnce(Engine) -> Result<T, E>,
    ) -> Result<T, String> {
        let manager = self.manager.clone()?;
        let endpoint = manager.endpoint().to_string();
        let result = catch_panic(&endpoint, read(manager)).await;
        result.map_err(|panic| panic.to_string())?.map_err(|error| error.to_string())
    }
}

/// Runs `work` to its end, even if the call is canceled. Work that starts commands in containers
/// must audit them and clean up after them.
async fn run_to_end<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, String> {
    tokio::spawn(work).await.map_err(|error| error.to_string())
}
