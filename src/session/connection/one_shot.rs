//! Selects the managers that a one-shot command uses.

use std::time::Duration;

use skep_cluster::{Store, Timestamp};
use skep_engine::{
    Engine, EngineError, Probe,
    connect::{Connector, Endpoint, prompts::prompt_for_manager},
};

use tokio::sync::Mutex;

use crate::access::clock::wall_clock;
use crate::connection::{
    fetch::Fetched,
    load::fill,
    needs::Needs,
    selector::{Loader, Manager, Rating, Selected, SwarmScope, select},
};

/// The overall timeout, which ensures that a one-shot command finishes even if an engine hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Accepts any manager that passes the probe.
pub struct ProbeOnly;

impl Loader for ProbeOnly {
    type Data = ();

    async fn load(&self, _: &Manager) -> Result<((), Rating), EngineError> {
        Ok(((), Rating::Good))
    }
}

/// Accepts any manager that responds to a list request. A manager without quorum can pass the probe
/// and then hang.
pub struct RespondsToLists;

impl Loader for RespondsToLists {
    type Data = ();

    async fn load(&self, manager: &Manager) -> Result<((), Rating), EngineError> {
        match manager.engine.nodes().await {
            Err(error) if error.is_connection_error() => Err(error),
            // A rejection still shows that the manager responds.
            _ => Ok(((), Rating::Good)),
        }
    }
}

/// Loads the state of the Swarm, and prefers a manager that can list nodes, services and tasks.
pub struct StateLoader {
    needs: Needs,
    empty_store: Store,
    /// With a single candidate, the lists are requested alongside its probe.
    is_only_candidate: bool,
    prefetched: Mutex<Option<Result<Fetched, EngineError>>>,
}

impl StateLoader {
    /// Returns a loader of the whole state, for this many endpoints.
    pub fn for_everything(candidates: usize) -> Self {
        Self { empty_store: Store::default(), ..Self::on_demand(Needs::everything(), candidates) }
    }

    /// Returns a loader of `needs`, whose store can take more tasks later.
    pub fn on_demand(needs: Needs, candidates: usize) -> Self {
        Self {
            needs,
            empty_store: Store::on_demand(),
            is_only_candidate: candidates == 1,
            prefetched: Mutex::default(),
        }
    }
}

/// The requests that complete a probe, which are `/info` and `/version`.
const PROBE_REQUESTS: usize = 2;

impl Loader for StateLoader {
    /// The state, and the time of the load on the manager's clock.
    type Data = (Store, Timestamp);

    async fn probe(&self, engine: &mut Engine) -> Result<Probe, EngineError> {
        if !self.is_only_candidate {
            return engine.probe_once(wall_clock).await;
        }

        engine.connector().open_spare_connections(PROBE_REQUESTS + self.needs.request_count());
        let started = engine.start_probe(wall_clock).await?;
        // The probe has the better error message, as for an engine that is a worker.
        let lists = async { Ok(Fetched::request(engine, &self.needs).await) };
        let (probe, fetched) = tokio::try_join!(engine.finish_probe(started, wall_clock), lists)?;
        *self.prefetched.lock().await = Some(fetched);
        Ok(probe)
    }

    async fn load(&self, manager: &Manager) -> Result<(Self::Data, Rating), EngineError> {
        let Manager { engine, probe, .. } = manager;
        let prefetched = self.prefetched.lock().await.take();
        let fetched = match prefetched {
            Some(fetched) => fetched?,
            None => Fetched::request(engine, &self.needs).await?,
        };

        let (store, at) =
            fill(self.empty_store.clone(), engine, probe, &self.needs, fetched).await?;
        let is_complete = store.unavailable().essential_names().is_none();
        Ok(((store, at), if is_complete { Rating::Good } else { Rating::Incomplete }))
    }
}

/// The reason that one endpoint can't be used.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ManagerError {
    #[error(transparent)]
    Engine(EngineError),
    #[error("{0}: no response")]
    ProbeTimedOut(Endpoint),
    #[error("{0}: incomplete response")]
    LoadTimedOut(Endpoint),
}

/// None of a cluster's endpoints can be used.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", summarize(.0))]
pub struct NoUsableManager(pub Vec<ManagerError>);

fn summarize(errors: &[ManagerError]) -> String {
    let messages: Vec<String> = errors.iter().map(ToString::to_string).collect();
    match messages.as_slice() {
        [] => "no managers to connect to".into(),
        [message] => message.clone(),
        all => format!("none of {} managers can be used; {}", all.len(), all.join("; ")),
    }
}

/// Returns the best manager of each Swarm in `scope`, and the errors of the unusable endpoints.
pub async fn select_managers<L: Loader>(
    connectors: Vec<Connector>,
    loader: &L,
    scope: &SwarmScope,
) -> (Vec<Selected<L::Data>>, Vec<ManagerError>) {
    let endpoints: Vec<Endpoint> = connectors.iter().map(|c| c.endpoint().clone()).collect();
    let mut selection = loop {
        let candidates = connectors.iter().cloned().map(Engine::new).enumerate().collect();
        let selection = select(candidates, loader, scope, Some(TIMEOUT)).await;
        let is_complete = !selection.winners.is_empty() && *scope != SwarmScope::All;
        if is_complete || !prompt_for_manager(&connectors).await {
            break selection;
        }
    };
    // The selection must not use up the time of the command's own requests.
    for winner in &mut selection.winners {
        winner.manager.engine.restart_overall_timeout();
    }
    let mut errors: Vec<_> =
        selection.failed.into_iter().map(|(_, error)| ManagerError::Engine(error)).collect();
    // If one Swarm was wanted and found, the unfinished endpoints were merely slower.
    if *scope == SwarmScope::All || selection.winners.is_empty() {
        errors.extend(selection.unfinished.into_iter().filter_map(|index| {
            let endpoint = endpoints.get(index)?.clone();
            Some(if selection.responded.iter().any(|manager| manager.index == index) {
                ManagerError::LoadTimedOut(endpoint)
            } else {
                ManagerError::ProbeTimedOut(endpoint)
            })
        }));
    }
    (selection.winners, errors)
}

/// Returns the best manager among `endpoints`. Its index is its position in `endpoints`.
///
/// # Errors
/// Returns the error of each endpoint if none of them can be used.
pub async fn select_manager<L: Loader>(
    endpoints: &[Endpoint],
    loader: &L,
) -> Result<Selected<L::Data>, NoUsableManager> {
    let connectors = endpoints.iter().cloned().map(Connector::new).collect();
    let (mut winners, errors) = select_managers(connectors, loader, &SwarmScope::First).await;
    winners.pop().ok_or(NoUsableManager(errors))
}
