//! Detects drift between stacks and their last deploys.
//!
//! The comparison runs in the background, using the services that the watch has already received
//! and the stored specs. It sends no requests to a manager.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use tokio::sync::watch;

use super::{clock::wall, outbox::Out, protocol::Event};
use crate::{
    action::plan::{KeptSpecs, drift_of},
    cluster::{
        Delta, Drift, Service, ServiceId, SpecVersion, Stack, Store, Timestamp, UnfinishedDeploy,
    },
    keep::Versions,
};

/// Interval between checks for changes.
const LOOK: Duration = Duration::from_secs(3);
/// Maximum number of checks to wait for changes to settle before comparing anyway. Waiting avoids
/// reporting drift while a deploy is updating one service after another.
const MOST: u32 = 5;

/// The most recently received services of a Swarm.
#[derive(Clone, Default)]
struct Heard {
    swarm: String,
    services: Vec<Arc<Service>>,
    /// Incremented on every change.
    count: u64,
}

/// A handle to the background drift detection, which stops when the handle is dropped.
pub(super) struct DriftWatch(Option<watch::Sender<Heard>>);

impl DriftWatch {
    /// Starts drift detection. If spec history is disabled, this only reports an empty list.
    pub fn start(versions: &Versions, out: &Out) -> Self {
        if !versions.is_on() {
            let out = out.clone();
            tokio::spawn(async move { drop(out.send(Event::Drifts(Vec::new())).await) });
            return Self(None);
        }
        let (send, heard) = watch::channel(Heard::default());
        tokio::spawn(follow(heard, Comparer::new(versions.clone()), out.clone()));
        Self(Some(send))
    }

    /// Replaces the list of services after at least one of them has changed.
    pub fn hear(&self, swarm: &str, services: Vec<Arc<Service>>) {
        if let Some(send) = &self.0 {
            send.send_modify(|heard| {
                *heard = Heard { swarm: swarm.to_owned(), services, count: heard.count + 1 };
            });
        }
    }
}

async fn follow(heard: watch::Receiver<Heard>, mut comparer: Comparer, out: Out) {
    let mut looks = tokio::time::interval(LOOK);
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Stop when the `DriftWatch` is dropped.
    while heard.has_changed().is_ok() {
        looks.tick().await;
        let now = heard.borrow().clone();
        let looked = tokio::task::spawn_blocking(move || {
            let drifts = comparer.look(&now);
            (comparer, drifts)
        });
        let Ok((same, drifts)) = looked.await else { return };
        comparer = same;
        if let Some(drifts) = drifts
            && out.send(Event::Drifts(drifts)).await.is_err()
        {
            return;
        }
    }
}

/// Reads the stored specs of a Swarm's services from disk. An unreadable file yields no specs.
pub(super) struct SwarmSpecs<'s> {
    pub versions: &'s Versions,
    /// ID of the Swarm.
    pub swarm: &'s str,
    /// The services that currently exist.
    pub store: &'s Store,
}

impl KeptSpecs for SwarmSpecs<'_> {
    fn of(&mut self, service: &ServiceId) -> Vec<SpecVersion> {
        self.versions.of(self.swarm, service).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the stored specs of a service");
            Vec::new()
        })
    }

    fn gone(&mut self, since: Timestamp) -> Vec<Vec<SpecVersion>> {
        self.versions.gone(self.swarm, |id| self.store.service(id).is_some(), since)
    }

    fn unfinished(&mut self, stack: &str) -> Option<UnfinishedDeploy> {
        self.versions.unfinished_deploy(self.swarm, stack)
    }
}

/// Identifies the inputs of a comparison: the change count and the time that specs were last
/// stored.
type Stamp = (u64, Option<SystemTime>);
/// Identifies the state of a stack: each service's version and when its specs were last stored.
type StackStamp = Vec<(ServiceId, u64, Option<SystemTime>)>;

/// Computes drift and caches the result for stacks that have not changed.
struct Comparer {
    versions: Versions,
    compared: Option<Stamp>,
    /// The stamp at the previous check. The comparison runs once the stamp stops changing.
    seen: Option<Stamp>,
    looks: u32,
    stacks: HashMap<Arc<str>, (StackStamp, Drift)>,
    told: Option<Vec<Drift>>,
}

impl Comparer {
    fn new(versions: Versions) -> Self {
        let (compared, seen, looks) = (None, None, 0);
        Self { versions, compared, seen, looks, stacks: HashMap::new(), told: None }
    }

    /// Returns the drifted stacks on the first check and whenever the result changes. Blocks on
    /// disk I/O.
    fn look(&mut self, heard: &Heard) -> Option<Vec<Drift>> {
        if heard.count == 0 {
            return None;
        }
        let stamp = Some((heard.count, self.versions.written(&heard.swarm, None)));
        // A killed deploy produces no event, so keep checking while a deploy is in progress.
        let is_under_way = |one: &Drift| one.unfinished.as_ref().is_some_and(|d| d.is_under_way);
        let waits = self.told.iter().flatten().any(is_under_way);
        if stamp == self.compared && !waits {
            return None;
        }
        self.looks += 1;
        let moves = std::mem::replace(&mut self.seen, stamp) != stamp;
        if moves && self.looks < MOST && self.told.is_some() {
            return None;
        }
        (self.compared, self.looks) = (stamp, 0);
        let drifts = self.compare(heard);
        (self.told.as_ref() != Some(&drifts)).then(|| {
            self.told = Some(drifts.clone());
            drifts
        })
    }

    fn compare(&mut self, heard: &Heard) -> Vec<Drift> {
        let mut store = Store::default();
        store.apply(Delta::Services(heard.services.clone()), wall());
        let mut before = std::mem::take(&mut self.stacks);
        let versions = self.versions.clone();
        let mut specs = SwarmSpecs { versions: &versions, swarm: &heard.swarm, store: &store };
        let stacks = store.relations().stacks().iter().filter(|stack| !stack.name.is_empty());
        for stack in stacks {
            let stamp = self.stamp(heard, &store, stack);
            let known = before.remove(&stack.name).filter(|(of, _)| *of == stamp);
            let drift = known.map(|(_, drift)| drift);
            let drift = drift.filter(|one| one.unfinished == specs.unfinished(&stack.name));
            let drift = drift.unwrap_or_else(|| drift_of(&store, stack, &mut specs));
            self.stacks.insert(stack.name.clone(), (stamp, drift));
        }
        let mut drifts: Vec<Drift> = self
            .stacks
            .values()
            .map(|(_, drift)| drift)
            .filter(|one| one.is_any())
            .cloned()
            .collect();
        drifts.sort_by(|a, b| a.stack.cmp(&b.stack));
        drifts
    }

    fn stamp(&self, heard: &Heard, store: &Store, stack: &Stack) -> StackStamp {
        let services = stack.services.iter().filter_map(|id| store.service(id));
        services
            .map(|one| {
                (one.id.clone(), one.version, self.versions.written(&heard.swarm, Some(&one.id)))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::{SpecInForce, StackDeploy};

    fn service(version: u64, image: &str) -> Service {
        let spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        let unread = Service::unread("web1".into(), "shop_web".into(), None);
        Service {
            version,
            stack: Some("shop".into()),
            spec: spec.to_string().into(),
            is_unread: false,
            ..unread
        }
    }

    #[test]
    fn drift_is_reported_once_changes_settle() {
        let dir = tempfile::tempdir().unwrap();
        let versions = Versions::new(Some(dir.path().into()));
        let at = |secs: i64| Timestamp::from_secs(2_000_000_000 + secs);
        let keep = |service: &Service, deployed: Option<StackDeploy>| {
            let seen = SpecInForce { deployed, ..service.into() };
            versions.add("swarm1", &[seen], at(0)).unwrap();
        };
        let heard = |count, service: &Service| Heard {
            swarm: "swarm1".into(),
            services: vec![Arc::new(service.clone())],
            count,
        };
        let mut comparer = Comparer::new(versions.clone());
        assert_eq!(comparer.look(&Heard::default()), None);
        let deployed = service(10, "web:1");
        keep(&deployed, Some(StackDeploy { at: at(1), who: Some("ann".into()) }));
        let now = heard(1, &deployed);
        assert_eq!(
            comparer.look(&now),
            Some(Vec::new()),
            "the first result is reported immediately"
        );
        assert_eq!(comparer.look(&now), None);

        let changed = Service { updated: Some(at(9)), ..service(20, "web:2") };
        keep(&changed, None);
        let now = heard(2, &changed);
        assert_eq!(comparer.look(&now), None, "changes have not settled yet");
        let told = comparer.look(&now).expect("drift should be reported");
        assert_eq!(told[0].services[0].brief("shop"), "web: image web:1 → web:2");
        assert_eq!(comparer.look(&now), None, "already reported");

        // Another skep process deploys the stack, which is only visible on disk.
        keep(&changed, Some(StackDeploy { at: at(20), who: Some("bob".into()) }));
        assert_eq!(comparer.look(&now), None);
        assert_eq!(comparer.look(&now), Some(Vec::new()));

        // Drift is eventually reported even if the changes never settle.
        let other = service(30, "web:3");
        keep(&other, None);
        let told =
            (3..).take(MOST as usize).filter_map(|count| comparer.look(&heard(count, &other)));
        assert_eq!(told.count(), 1);
    }
}
