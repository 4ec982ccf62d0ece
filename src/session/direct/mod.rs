//! A command's connection to one Swarm, from its first read to the outcome of its last write.
//!
//! Unlike the UI's session, it watches nothing by itself. It reads what the command states that it
//! [needs](Needs), and further tasks only if a result turns out to depend on them.

mod follow;
mod operate;
mod poll;
mod verify;
mod writer;

use std::{sync::Arc, time::Instant};

use skep_cluster::{Delta, ListId, LookupError, NodeId, Store, TaskScope, Timestamp};
use skep_engine::{
    Engine, EngineError, Probe,
    connect::{ClusterTarget, Connector},
};
use skep_triage::evidence::Depth;
use tokio::sync::watch;

pub use self::{
    follow::{Conclusion, ProgressView, WaitOptions},
    operate::ReadOptions,
    verify::VerifyError,
    writer::WriteSettings,
};
use self::{poll::Polling, verify::ReleaseResult, writer::Writer};
use crate::{
    LocalSources, LogAccess, Manager, Needs, NoUsableManager, Reply, RespondsToLists, Selected,
    ServiceNeed, Session, StateLoader, SwarmScope,
    access::{NodeEngines, clock::wall_clock, panics::catch_panic},
    add_route_evidence,
    connection::{fetch::Fetched, load::add_task_counts, replacement::follow_replacements},
    select_managers,
};

/// How often a result is computed again with more tasks. Each round can only reveal new needs
/// through what the one before it has loaded, so a few suffice.
const MAX_LOAD_ROUNDS: usize = 12;

/// The reason why a command can't read what it needs.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    NoManager(#[from] NoUsableManager),
    #[error("the manager now belongs to a different Swarm")]
    OtherSwarm,
    #[error("the services keep changing while their tasks are read")]
    Unsettled,
}

pub struct DirectSession {
    connectors: Vec<Connector>,
    manager: Manager,
    logs: LogAccess,
    store: Store,
    /// When the store was first filled, by the manager's clock.
    loaded_at: Timestamp,
    /// The services that the store has all of.
    services: ServiceNeed,
    next_list: u64,
    /// When the manager last confirmed the Swarm's ID.
    swarm_checked_at: Option<Instant>,
    polling: Polling,
    writer: Option<Writer>,
    /// The reads of a verification that are in progress.
    release_reads: Vec<Reply<ReleaseResult>>,
    local: Arc<LocalSources>,
}

impl DirectSession {
    /// Connects to the cluster's best manager, and loads `needs`.
    ///
    /// # Errors
    /// Returns the error of each endpoint if none of them can be used.
    pub async fn open(cluster: &ClusterTarget, needs: Needs) -> Result<Self, NoUsableManager> {
        let connectors = Vec::from_iter(cluster.endpoints.iter().cloned().map(Connector::new));
        let services = needs.services.clone();
        let next_list = 1 + needs.list_count();
        let loader = StateLoader::on_demand(needs, connectors.len());
        let (mut winners, errors) =
            Box::pin(select_managers(connectors.clone(), &loader, &SwarmScope::First)).await;
        let Selected { manager, data: (store, loaded_at), .. } =
            winners.pop().ok_or(NoUsableManager(errors))?;

        let engine = manager.engine.without_overall_timeout();
        let logs = LogAccess::new(engine, node_of(&manager), cluster.nodes.clone());
        Ok(Self {
            connectors,
            manager,
            logs,
            store,
            loaded_at,
            services,
            next_list,
            swarm_checked_at: None,
            polling: Polling::default(),
            writer: None,
            release_reads: Vec::new(),
            local: Arc::default(),
        })
    }

    pub fn use_local_sources(&mut self, local: LocalSources) {
        self.local = Arc::new(local);
    }

    /// Returns a handle for a few reads, which share one timeout.
    pub fn handle(&self) -> Session {
        Session {
            manager: Ok(self.manager()),
            swarm: self.swarm_name(),
            nodes: self.nodes().clone(),
            logs: Some(self.logs.clone()),
            starter: None,
            is_read_only: self.writer.is_none(),
            local: self.local.clone(),
        }
    }

    /// Returns what has been loaded. Code that reads tasks belongs in [`Self::evaluate`], unless the
    /// session was opened for those tasks.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Adds `delta` to the store.
    pub fn apply(&mut self, delta: Delta) {
        self.store.apply(delta, self.now());
    }

    pub fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Returns the time of the first load, by the manager's clock.
    pub fn loaded_at(&self) -> Timestamp {
        self.loaded_at
    }

    /// Returns the time by the manager's clock.
    pub fn now(&self) -> Timestamp {
        wall_clock().add_nanos(self.manager.probe.skew)
    }

    pub fn probe(&self) -> &Probe {
        &self.manager.probe
    }

    /// Returns the name under which the audit log records this Swarm.
    pub fn swarm_name(&self) -> String {
        let id = &self.store.info().id;
        if id.is_empty() { self.manager.engine.endpoint().to_string() } else { id.to_string() }
    }

    /// Returns the manager for a few reads, which share one timeout.
    pub fn manager(&self) -> Engine {
        let mut engine = self.manager.engine.clone();
        engine.restart_overall_timeout();
        engine
    }

    /// Returns the manager for streams and writes.
    pub fn manager_without_timeout(&self) -> Engine {
        self.manager.engine.without_overall_timeout()
    }

    /// Returns the manager for a job, which is replaced if it stops responding.
    pub fn manager_for_job(&self) -> watch::Receiver<Engine> {
        let first = self.manager_without_timeout();
        follow_replacements(first, self.connectors.clone(), self.swarm_name(), self.nodes().clone())
    }

    pub fn nodes(&self) -> &NodeEngines {
        &self.logs.nodes
    }

    pub fn logs(&self) -> &LogAccess {
        &self.logs
    }

    /// Reads `needs` into the store. If the manager fails, another one takes over.
    ///
    /// # Errors
    /// Fails if no manager provides the lists.
    pub async fn load(&mut self, needs: &Needs) -> Result<(), LoadError> {
        let loaded = Box::pin(self.load_from_manager(needs)).await;
        let is_complete = loaded.is_ok() && !self.store.tasks_unavailable();
        if is_complete || self.connectors.len() == 1 {
            return Ok(loaded?);
        }

        let current = self.manager.engine.endpoint();
        let others = self.connectors.iter().filter(|other| other.endpoint() != current);
        let swarm = self.store.info().id.to_string();
        let Ok(manager) = find_manager(others.cloned().collect(), swarm).await else {
            return Ok(loaded?);
        };
        self.use_manager(manager);
        Ok(Box::pin(self.load_from_manager(needs)).await?)
    }

    async fn load_from_manager(&mut self, needs: &Needs) -> Result<(), EngineError> {
        let engine = self.manager();
        let first_list = self.reserve_lists(needs);
        let at = self.now();
        let store = &mut self.store;
        let read = async {
            let fetched = Fetched::request(&engine, needs).await?;
            fetched.deliver(first_list, |delta| store.apply(delta, at)).await
        };
        catch_panic(&engine.endpoint().to_string(), read).await??;

        if needs.services == ServiceNeed::All {
            self.services = ServiceNeed::All;
        }
        let loaded = Needs { services: self.services.clone(), ..needs.clone() };
        add_task_counts(&mut self.store, &engine, &loaded, at).await
    }

    /// Returns a list ID that is no lower than any that the store has seen.
    pub(crate) fn last_list_id(&self) -> u64 {
        self.next_list
    }

    fn reserve_lists(&mut self, needs: &Needs) -> ListId {
        let first = ListId(self.next_list);
        self.next_list += needs.list_count();
        first
    }

    /// Returns what `compute` makes of the store, once that has every task that `compute` reads.
    ///
    /// # Errors
    /// Fails if those tasks can't be loaded.
    pub async fn evaluate<T>(
        &mut self,
        mut compute: impl FnMut(&Store) -> T,
    ) -> Result<T, LoadError> {
        let mut requested = TaskScope::default();
        for _ in 0..MAX_LOAD_ROUNDS {
            let _earlier = self.store.take_missed_tasks();
            let result = compute(&self.store);
            let missed = self.store.take_missed_tasks();
            if missed.is_empty() {
                return Ok(result);
            }

            // The engine rejects the whole list if one of its services or nodes has been removed.
            let needs = if missed == requested {
                Needs { services: self.services.clone(), nodes: true, ..Needs::default() }
            } else {
                Needs::tasks(missed.clone())
            };
            requested = needs.tasks.clone();
            self.load(&needs).await?;
        }
        Err(LoadError::Unsettled)
    }

    /// Like [`Self::evaluate`], for looking up names. If only some services were loaded and `find`
    /// fails, it runs again with all of them.
    ///
    /// # Errors
    /// Fails if the services or the tasks can't be loaded.
    pub async fn look_up<T, E>(
        &mut self,
        mut find: impl FnMut(&Store) -> Result<T, E>,
    ) -> Result<Result<T, E>, LoadError> {
        if self.services != ServiceNeed::All {
            // An ID matches no filter, and the tasks of unknown services would be dropped.
            let found = find(&self.store);
            let missed = self.store.take_missed_tasks();
            if missed.is_all || missed.is_empty() && found.is_err() {
                self.load(&Needs { services: ServiceNeed::All, ..Needs::default() }).await?;
            }
        }
        self.evaluate(find).await
    }

    /// Finds the nodes with these names, sorted by hostname. No names select all nodes.
    ///
    /// # Errors
    /// Fails unless each name is that of one node.
    pub fn find_nodes(&self, names: &[String]) -> Result<Vec<NodeId>, LookupError> {
        let found = names.iter().map(|name| self.store.find_node(name));
        let mut nodes: Vec<_> = found.collect::<Result<_, _>>()?;
        if names.is_empty() {
            nodes.extend(self.store.nodes());
        }
        nodes.sort_unstable_by_key(|node| (&node.hostname, &node.id));
        nodes.dedup_by_key(|node| &node.id);
        Ok(nodes.into_iter().map(|node| node.id.clone()).collect())
    }

    /// Adds what only the nodes know about the ways into the Swarm.
    ///
    /// # Errors
    /// Fails if the tasks of the proxies can't be loaded.
    pub async fn add_route_evidence(&mut self, depth: Depth) -> Result<(), LoadError> {
        for _ in 0..MAX_LOAD_ROUNDS {
            let _earlier = self.store.take_missed_tasks();
            let access = self.logs.clone();
            Box::pin(add_route_evidence(&mut self.store, self.loaded_at, access, depth.clone()))
                .await;

            let missed = self.store.take_missed_tasks();
            if missed.is_empty() {
                return Ok(());
            }
            self.load(&Needs::tasks(missed)).await?;
        }
        Err(LoadError::Unsettled)
    }

    /// Connects again, to whichever manager of the same Swarm responds.
    ///
    /// # Errors
    /// Fails if none does.
    pub async fn reconnect(&mut self) -> Result<(), LoadError> {
        let swarm = self.store.info().id.to_string();
        let manager = find_manager(self.connectors.clone(), swarm).await?;
        self.use_manager(manager);
        Ok(())
    }

    fn use_manager(&mut self, manager: Manager) {
        self.logs.use_manager(manager.engine.without_overall_timeout(), node_of(&manager));
        self.writer.iter_mut().for_each(Writer::disconnect);
        self.swarm_checked_at = None;
        let info = manager.probe.info.clone();
        self.manager = manager;
        self.apply(Delta::Cluster(info));
    }
}

fn node_of(manager: &Manager) -> NodeId {
    NodeId::from(&*manager.probe.info.manager_id)
}

/// Returns the first of `connectors` that is a working manager of the Swarm with the ID `swarm`.
async fn find_manager(connectors: Vec<Connector>, swarm: String) -> Result<Manager, LoadError> {
    let scope = SwarmScope::Only(swarm);
    let (mut winners, errors) =
        Box::pin(select_managers(connectors, &RespondsToLists, &scope)).await;
    match winners.pop() {
        Some(selected) => Ok(selected.manager),
        None if errors.is_empty() => Err(LoadError::OtherSwarm),
        None => Err(NoUsableManager(errors).into()),
    }
}
