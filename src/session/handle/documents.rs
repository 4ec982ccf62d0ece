//! Reads the documents and the spec history that a plan or a page needs, and reads objects back
//! after a write.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use skep_action::{
    execute,
    plan::{self, Document, PastDeploy, ReadBack, ServiceHistory, Target},
    swarm::read_settings,
};
use skep_cluster::{Delta, Service, ServiceId, Store, SwarmSettings};
use skep_engine::{Engine, EngineError};
use skep_state::SpecHistory;

use super::Session;
use crate::{access::clock::wall_clock, stacks::drift::SwarmSpecs};

/// The kind of object that a raw document describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RawKind {
    Service,
    Node,
    Task,
    Network,
    /// A secret. The engine never returns its content.
    Secret,
    /// A config, including its content.
    Config,
}

impl RawKind {
    /// Returns the API path segment for this kind of object.
    pub fn path(self) -> &'static str {
        match self {
            Self::Service => "services",
            Self::Node => "nodes",
            Self::Task => "tasks",
            Self::Network => "networks",
            Self::Secret => "secrets",
            Self::Config => "configs",
        }
    }
}

impl Session {
    /// Reads the documents for a plan. If any read fails, the whole call fails, because a plan for
    /// several marked objects must not silently omit one.
    pub async fn documents(self, targets: Vec<Target>) -> Result<Vec<Document>, String> {
        self.with_manager(async |manager| read_documents(&manager, &targets).await).await
    }

    /// Reads a service and its earlier specs.
    pub async fn versions(self, service: ServiceId) -> Result<Box<ServiceHistory>, String> {
        let target = service.into();
        let document = self.with_manager(async |manager| execute::read(&manager, &target).await);
        let document = document.await?;
        Ok(self.add_versions(document).await)
    }

    /// Adds the earlier specs to a service's document. Unreadable specs only make the history
    /// incomplete.
    pub(crate) async fn add_versions(self, document: Document) -> Box<ServiceHistory> {
        let service = ServiceId::from(document.target.id());
        let stored = self.with_spec_history(move |specs, swarm| {
            specs.load(swarm, &service).map_err(|error| error.to_string())
        });

        let stored = stored.await;
        let incomplete_reason = stored.as_ref().err().cloned();
        let mut versions = stored.unwrap_or_default();
        versions.reverse();
        Box::new(ServiceHistory { document, versions, incomplete_reason })
    }

    /// Lists the deploys to which the stacks of `services` can be rolled back, newest first.
    pub async fn past_deploys(
        self,
        services: Vec<Arc<Service>>,
    ) -> Result<Vec<PastDeploy>, String> {
        self.with_spec_history(|specs, swarm| Ok(find_past_deploys(specs, swarm, services))).await
    }

    /// Runs `read` on a blocking thread, with the spec history and the ID of the Swarm.
    async fn with_spec_history<T: Send + 'static>(
        self,
        read: impl FnOnce(&SpecHistory, &str) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        if !self.local.versions.is_enabled() {
            return Err(SPEC_HISTORY_DISABLED.to_owned());
        }
        let result = tokio::task::spawn_blocking(move || read(&self.local.versions, &self.swarm));
        result.await.map_err(|error| error.to_string())?
    }

    /// Reads one object for display.
    pub async fn raw_document(self, (kind, id): (RawKind, String)) -> Result<Box<Value>, String> {
        let body = self.with_manager(async |manager| manager.inspect_raw(kind.path(), &id).await);
        serde_json::from_slice(&body.await?).map_err(|error| error.to_string())
    }

    /// Reads the settings of the Swarm itself. A read-only session never returns the join tokens.
    pub async fn swarm_settings(self, (): ()) -> Result<Box<SwarmSettings>, String> {
        let read = async |manager| read_settings(&manager).await.map_err(|error| error.brief());
        let mut settings = self.with_manager(read).await?;
        if self.is_read_only {
            settings.join_tokens = None;
        }
        Ok(Box::new(settings))
    }

    /// Reads each object back. A failure to read one object does not affect the others.
    pub(crate) async fn read_back(self, targets: Vec<Target>) -> Vec<(Target, ReadBack)> {
        let mut results = Vec::with_capacity(targets.len());
        for target in targets {
            let find = async |manager| Ok::<_, String>(execute::find(&manager, &target).await);
            let found = self.with_manager(find).await.unwrap_or_else(ReadBack::Unreadable);
            results.push((target, found));
        }
        results
    }

    /// Reads one document. Returns `None` if that fails.
    pub(crate) async fn document(self, target: Target) -> Option<Box<Document>> {
        self.documents(vec![target]).await.ok()?.pop().map(Box::new)
    }
}

/// Reads the documents of `targets`, several at a time.
async fn read_documents(engine: &Engine, targets: &[Target]) -> Result<Vec<Document>, EngineError> {
    const MAX_CONCURRENT_READS: usize = 8;
    let reads = Vec::from_iter(targets.iter().map(|target| execute::read(engine, target)));
    stream::iter(reads).buffered(MAX_CONCURRENT_READS).try_collect().await
}

/// The error shown for a rollback when spec history is disabled.
const SPEC_HISTORY_DISABLED: &str = "spec history is disabled: [history] specs is false in the \
    config file";

fn find_past_deploys(
    history: &SpecHistory,
    swarm: &str,
    services: Vec<Arc<Service>>,
) -> Vec<PastDeploy> {
    let mut store = Store::default();
    store.apply(Delta::Services(services), wall_clock());
    let mut specs = SwarmSpecs::new(history, swarm, &store);
    let stacks = store.relations().stacks().iter();
    stacks.flat_map(|stack| plan::past_deploys(&store, stack, &mut specs)).collect()
}
