//! The route to a node through the Swarm: the user's consent, and the life cycle of each helper.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use skep_action::{
    audit::{Audit, AuditRecord, Audited},
    plan::{Approved, SwarmAccessPlan},
};
use skep_cluster::{
    AuditResult, Node, NodeId,
    grant::{ShellGrant, WriteGrant},
};
use skep_engine::{Engine, HelperConnection, HelperError, NodeHelper, connect::Connector};
use tokio::{
    sync::{Semaphore, mpsc, oneshot, watch},
    time::{Instant, timeout},
};

use crate::access::clock::wall_clock;

/// The maximum number of nodes that one process reaches through the Swarm at once.
const MAX_HELPERS: usize = 32;
/// How long a helper that has failed is not started again, unless the user asks for that.
const FAILURE_TTL: Duration = Duration::from_secs(300);
/// How long skep waits on exit for the removal of its helpers.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

static HELPER_PERMITS: Semaphore = Semaphore::const_new(MAX_HELPERS);
/// Becomes true when skep exits. Each task that has objects to remove holds a receiver.
static IS_CLOSING: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// Removes all helpers of this process.
pub async fn close_helpers() {
    IS_CLOSING.send_replace(true);
    let _ = timeout(CLOSE_TIMEOUT, IS_CLOSING.closed()).await;
}

/// Returns the signal that skep is about to exit. The exit waits until the receiver is dropped.
pub(crate) fn closing_signal() -> watch::Receiver<bool> {
    IS_CLOSING.subscribe()
}

/// The user's consent to the route, which lasts for the run. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Consent(Arc<OnceLock<Approved<SwarmAccessPlan>>>);

impl Consent {
    /// Returns a consent that is already given if `is_given` is true.
    pub fn in_advance(is_given: bool, grant: Option<&ShellGrant>) -> Self {
        let consent = Self::default();
        if is_given && let Some(grant) = grant {
            let _ = consent.0.set(SwarmAccessPlan::approved_in_advance(grant));
        }
        consent
    }

    fn is_given(&self) -> bool {
        self.0.get().is_some()
    }
}

/// Asks the front end for the user's consent. Dropping the offer declines it.
#[derive(Debug)]
pub struct AccessOffer {
    /// The names of the nodes that SSH can't reach.
    pub hosts: Vec<String>,
    consent: Consent,
    _pending: oneshot::Sender<()>,
}

impl AccessOffer {
    /// Gives the consent. The action that needs it continues once the offer is dropped.
    pub fn accept(&self, approved: Approved<SwarmAccessPlan>) {
        let _ = self.consent.0.set(approved);
    }
}

/// What a front end provides for the route. A read-only cluster has none of it.
#[derive(Clone, Debug)]
pub struct SwarmAccess {
    pub grants: (WriteGrant, ShellGrant),
    pub audit: Audit,
    /// Identifies the Swarm in the audit log.
    pub swarm: String,
    pub consent: Consent,
    /// Receives the offers, if the user can answer them.
    pub offers: Option<mpsc::UnboundedSender<AccessOffer>>,
}

impl SwarmAccess {
    /// Performs and records a write to one of skep's temporary objects.
    pub(crate) async fn audited<T: Audited>(
        &self,
        record: AuditRecord,
        write: impl Future<Output = T>,
    ) -> T {
        let (outcome, error) = self.audit.write(&self.swarm, record, write).await;
        if let Some(error) = error {
            tracing::warn!(error, "can't write to the audit log");
        }
        outcome
    }
}

/// The last failure of a node's helper.
#[derive(Debug)]
struct Failure {
    at: Instant,
    /// The failure no longer counts once the node has changed, for example by coming back up.
    node_version: u64,
    reason: String,
}

/// Starts the helpers of one cluster.
#[derive(Debug, Default)]
pub(super) struct SwarmRoute {
    access: Mutex<Option<SwarmAccess>>,
    failures: Mutex<HashMap<NodeId, Failure>>,
    /// Held during an offer, so that concurrent actions share its answer.
    offer_turn: tokio::sync::Mutex<()>,
    /// Set once the search for the leftovers of earlier runs has started.
    has_swept: OnceLock<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SwarmRoute {
    pub fn set_access(&self, access: Option<SwarmAccess>) {
        *lock(&self.access) = access;
    }

    /// Returns true if the cluster may be changed, so that the user could consent.
    pub fn is_possible(&self) -> bool {
        lock(&self.access).is_some()
    }

    pub fn access(&self) -> Option<SwarmAccess> {
        lock(&self.access).clone()
    }

    /// Returns the access if the user has consented.
    pub fn agreed_access(&self) -> Option<SwarmAccess> {
        self.access().filter(|access| access.consent.is_given())
    }

    pub fn forget_failures(&self) {
        lock(&self.failures).clear();
    }

    /// Offers the route for `hosts`, and returns true if the user has consented.
    pub async fn offer(&self, hosts: Vec<String>) -> bool {
        let _turn = self.offer_turn.lock().await;
        let access = self.access();
        let Some(SwarmAccess { consent, offers, .. }) = access else { return false };
        if let Some(offers) = offers
            && !consent.is_given()
        {
            let (_pending, answered) = oneshot::channel();
            let _ = offers.send(AccessOffer { hosts, consent: consent.clone(), _pending });
            let _ = answered.await;
        }
        consent.is_given()
    }

    /// Starts a helper on `node`, which is removed when the last clone of the connector is dropped.
    pub async fn connect(
        &self,
        access: SwarmAccess,
        (manager, manager_node): (&Engine, &NodeId),
        (node, socket): (&Node, Option<&str>),
    ) -> Result<Connector, String> {
        if let Some(failure) = lock(&self.failures).get(&node.id)
            && failure.at.elapsed() < FAILURE_TTL
            && failure.node_version == node.version
        {
            return Err(failure.reason.clone());
        }
        let (write, shell) = &access.grants;
        let manager_node = manager.node(manager_node).await.map_err(|error| error.to_string())?;
        let helper =
            NodeHelper::new((manager, &manager_node), (write, shell), node.clone(), socket);
        let helper = helper.map_err(|error| error.to_string())?;
        let permit = HELPER_PERMITS.try_acquire();
        let permit = permit.map_err(|_| format!("skep runs at most {MAX_HELPERS} helpers"))?;

        let run = HelperRun { helper, access, node: node.clone() };
        let sweeps = self.has_swept.set(()).is_ok();
        let is_closing = closing_signal();
        let (reply, connected) = oneshot::channel();
        // The task removes the helper even if this caller gives up.
        tokio::spawn(async move {
            let sweep = async {
                if sweeps {
                    run.remove_leftovers().await;
                }
            };
            tokio::join!(Box::pin(run.serve(reply, is_closing.clone())), Box::pin(sweep));
            drop((permit, is_closing));
        });

        let connected = connected.await.unwrap_or_else(|_| Err("skep is shutting down".into()));
        if let Err(reason) = &connected {
            let failure =
                Failure { at: Instant::now(), node_version: node.version, reason: reason.clone() };
            lock(&self.failures).insert(node.id.clone(), failure);
        }
        connected
    }
}

/// One helper, from its start to its removal.
struct HelperRun {
    helper: NodeHelper,
    access: SwarmAccess,
    node: Node,
}

/// The result of starting a helper, or `None` if skep has exited first.
struct Started(Option<Result<HelperConnection, HelperError>>);

impl Audited for Started {
    fn audit_entry(&self) -> (AuditResult, String) {
        match &self.0 {
            Some(Ok(_)) => (AuditResult::Applied, String::new()),
            Some(Err(error)) => (AuditResult::Rejected, error.to_string()),
            None => (AuditResult::Rejected, "skep has exited".into()),
        }
    }
}

impl HelperRun {
    async fn serve(
        &self,
        reply: oneshot::Sender<Result<Connector, String>>,
        mut is_closing: watch::Receiver<bool>,
    ) {
        let mut until_closing = async || drop(is_closing.wait_for(|is_closing| *is_closing).await);
        let start = async {
            tokio::select! {
                result = Box::pin(self.helper.connect(wall_clock)) => Started(Some(result)),
                () = until_closing() => Started(None),
            }
        };
        let name = self.helper.name();
        let record = self.record("connect through swarm", format!("docker service create {name}"));
        let Started(started) = self.access.audited(record, start).await;

        match started {
            Some(Ok(HelperConnection { connector, ended })) => {
                let _ = reply.send(Ok(connector));
                tokio::select! {
                    _ = ended => {}
                    () = until_closing() => {}
                }
            }
            Some(Err(error)) => drop(reply.send(Err(error.to_string()))),
            None => {}
        }
        let record = self.record("remove helper", format!("docker service rm {name}"));
        let _ = self.access.audited(record, self.helper.remove_objects(name)).await;
    }

    async fn remove_leftovers(&self) {
        for name in self.helper.find_leftovers(wall_clock()).await.unwrap_or_default() {
            let record = AuditRecord::new("remove helper", format!("docker service rm {name}"));
            let record = record.with("helper", name.as_str());
            let _ = self.access.audited(record, self.helper.remove_objects(&name)).await;
        }
    }

    fn record(&self, action: &str, command: String) -> AuditRecord {
        AuditRecord::new(action, command)
            .with("helper", self.helper.name())
            .with("node", &*self.node.hostname)
            .with("node_id", self.node.id.as_str())
    }
}
