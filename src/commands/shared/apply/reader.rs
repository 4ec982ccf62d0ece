//! Performs the reads that an [`Operation`] asks for, over a command's own connection.

use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use skep_action::{execute::read, plan::Document};
use skep_cluster::{Delta, NodeId, hosts::NodeQuery};
use skep_engine::{
    Engine,
    connect::{ClusterTarget, CredentialStore},
};
use skep_session::{
    access::{NodeEngines, read_node_facts},
    lifecycle::{Operation, Read, Reading, State},
    read_history, read_login, resolve_image,
};
use skep_state::SpecHistory;

use crate::shared::{
    output::print_notices,
    read_swarms::{LoadedCluster, load_cluster},
};

/// How long to repeat a read that must not fail. A Swarm that has lost its leader needs time to
/// elect a new one.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Where a command reads from.
#[derive(Clone)]
pub(crate) struct Sources {
    pub cluster: ClusterTarget,
    pub versions: SpecHistory,
    pub credentials: CredentialStore,
    /// Repeat every read that fails, because giving up would leave a failed change in place.
    pub is_persistent: bool,
}

impl Sources {
    pub fn new(cluster: &ClusterTarget, versions: &SpecHistory) -> Self {
        Self {
            cluster: cluster.clone(),
            versions: versions.clone(),
            credentials: CredentialStore::default(),
            is_persistent: false,
        }
    }
}

pub(crate) struct Reader {
    sources: Sources,
    pub loaded: LoadedCluster,
}

impl Reader {
    pub async fn connect(sources: Sources) -> Result<Self> {
        let cluster = &sources.cluster;
        let loaded = if sources.is_persistent {
            retry(async || load(cluster).await).await?
        } else {
            load(cluster).await?
        };
        Ok(Self { sources, loaded })
    }

    /// Performs reads until `operation` needs no more.
    pub async fn serve(&mut self, operation: &mut Operation) {
        while let State::Reading(read) = operation.state().clone() {
            let reading = self.read(&read).await.map_err(|error| format!("{error:#}"));
            operation.provide(reading.into(), (&self.loaded.store).into());
            print_notices(&operation.take_notices());
        }
    }

    async fn read(&mut self, read: &Read) -> Result<Reading> {
        // A confirmed plan outlasts a short outage of its manager.
        if !self.sources.is_persistent && !matches!(read, Read::Cluster) {
            return self.read_once(read).await;
        }

        let mut has_failed = false;
        let attempt = async || {
            if std::mem::replace(&mut has_failed, true) && !matches!(read, Read::Cluster) {
                self.reload().await?;
            }
            self.read_once(read).await
        };
        retry(attempt).await
    }

    async fn read_once(&mut self, request: &Read) -> Result<Reading> {
        let Sources { cluster, versions, credentials, .. } = &self.sources;
        // The time of a slow read must not count against the next one.
        self.loaded.engine.restart_overall_timeout();
        let engine = &self.loaded.engine;
        let swarm = self.loaded.store.info().id.to_string();

        Ok(match request {
            Read::Cluster => {
                self.reload().await?;
                Reading::Cluster
            }
            Read::Documents(targets) => {
                let mut documents: Vec<Document> = Vec::with_capacity(targets.len());
                for target in targets {
                    documents.push(read(engine, target).await?);
                }
                Reading::Documents(documents)
            }
            Read::History(service) => {
                let history =
                    read_history(engine, service.clone(), versions.clone(), swarm).await?;
                Reading::History(history.into())
            }
            Read::Image { image, queries_registry: true } => {
                Reading::Image(resolve_image(engine, credentials, image.clone()).await.into())
            }
            Read::Image { image, queries_registry: false } => {
                Reading::Image(read_login(credentials, image.clone()).await.into())
            }
            Read::Recording(request) => {
                let recording =
                    request.record_with_history(engine, versions.clone(), swarm).await?;
                Reading::Recording(recording.into())
            }
            Read::NodeFacts(query) => {
                look_up(cluster, &mut self.loaded, query).await;
                Reading::NodeFacts
            }
        })
    }

    async fn reload(&mut self) -> Result<()> {
        let mut current = load(&self.sources.cluster).await?;
        current.keep_node_facts_of(&self.loaded);
        self.loaded = current;
        Ok(())
    }
}

/// Repeats `attempt` until it succeeds, for up to [`RETRY_TIMEOUT`].
async fn retry<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let started_at = Instant::now();
    loop {
        match attempt().await {
            Err(_) if started_at.elapsed() < RETRY_TIMEOUT => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// Runs a plan's lookups on the nodes and stores the results.
pub(crate) async fn look_up(
    cluster: &ClusterTarget,
    loaded: &mut LoadedCluster,
    query: &NodeQuery,
) {
    if query.is_empty() {
        return;
    }
    let (engines, _) = NodeEngines::start(cluster.nodes.clone());
    engines.use_manager(loaded.engine.clone(), NodeId::from(&*loaded.store.info().manager_id));
    let facts = read_node_facts(engines, query.clone()).await;
    loaded.store.apply(Delta::NodeFacts(facts.into()), loaded.at);
}

/// Loads the state of `cluster` from its best manager.
pub(crate) async fn load(cluster: &ClusterTarget) -> Result<LoadedCluster> {
    let (mut loaded, ()) =
        load_cluster(cluster, async |_: &Engine| ()).await.map_err(Error::msg)?;
    loaded.add_file_routes(cluster).await;
    Ok(loaded)
}
