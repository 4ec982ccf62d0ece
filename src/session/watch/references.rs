//! Tracks networks, secrets and configs that services reference but that are missing from the
//! lists. Each one is looked up once to determine whether it exists.

use std::{collections::HashSet, sync::Arc};

use crate::cluster::{Part, Service};

/// The object kinds that services reference by ID.
pub(in crate::session) const OBJECTS: [Part; 3] = [Part::Networks, Part::Secrets, Part::Configs];

/// The known IDs of one object kind.
#[derive(Debug, Default)]
struct Ids {
    /// Whether this kind has been listed at least once.
    is_listed: bool,
    listed: HashSet<Arc<str>>,
    /// IDs that a service references and that still need to be looked up.
    wanted: HashSet<Arc<str>>,
    /// IDs that have already been looked up. They are not looked up again while they stay
    /// referenced.
    settled: HashSet<Arc<str>>,
}

/// The IDs of networks, secrets and configs, both listed and only referenced by services.
#[derive(Debug, Default)]
pub(in crate::session) struct References {
    kinds: [Ids; OBJECTS.len()],
    /// Recently removed IDs. In measurements, a manager that still had a task attached to a removed
    /// network kept listing the network for up to a minute.
    removed: Arc<HashSet<Arc<str>>>,
}

/// The maximum number of removed IDs to remember.
const REMOVED: usize = 1_000;

/// Returns the index of `part` in [`OBJECTS`].
fn at(part: Part) -> usize {
    OBJECTS.iter().position(|known| *known == part).unwrap_or_default()
}

/// Returns the IDs of the networks, secrets and configs that `service` references.
fn named(service: &Service) -> impl Iterator<Item = (Part, &str)> {
    let networks = service.networks.iter().map(|id| (Part::Networks, id.as_str()));
    let secrets = service.secrets.iter().map(|r| (Part::Secrets, r.id.as_str()));
    let configs = service.configs.iter().map(|r| (Part::Configs, r.id.as_str()));
    networks.chain(secrets).chain(configs)
}

impl References {
    /// Records that an object was removed, so that it can be dropped from stale lists. This is safe
    /// because IDs are never reused.
    pub fn removed(&mut self, id: &str) {
        let removed = Arc::make_mut(&mut self.removed);
        if removed.len() >= REMOVED {
            removed.clear();
        }
        removed.insert(id.into());
    }

    /// Returns the IDs of recently removed objects.
    pub fn gone(&self) -> Arc<HashSet<Arc<str>>> {
        Arc::clone(&self.removed)
    }

    /// Updates the references from the full service list. Returns the kinds that must be listed
    /// again because a service references an unknown ID.
    pub fn take<'s>(&mut self, services: impl Iterator<Item = &'s Service>) -> Vec<Part> {
        let mut unknown: [HashSet<Arc<str>>; OBJECTS.len()] =
            std::array::from_fn(|_| HashSet::new());
        for (part, id) in services.flat_map(named) {
            if !self.kinds[at(part)].listed.contains(id) {
                unknown[at(part)].insert(id.into());
            }
        }
        let mut parts = Vec::new();
        for ((part, ids), mut unknown) in OBJECTS.into_iter().zip(&mut self.kinds).zip(unknown) {
            ids.settled.retain(|id| unknown.contains(id));
            unknown.retain(|id| !ids.settled.contains(id));
            if ids.is_listed && unknown.iter().any(|id| !ids.wanted.contains(id)) {
                parts.push(part);
            }
            ids.wanted = unknown;
        }
        parts
    }

    /// Returns the IDs of one kind that the next list request should resolve.
    pub fn wanted(&self, part: Part) -> Vec<Arc<str>> {
        self.kinds[at(part)].wanted.iter().cloned().collect()
    }

    /// Records the IDs in a list, and the IDs that were looked up along with it.
    pub fn listed(&mut self, part: Part, listed: Vec<Arc<str>>, sought: Vec<Arc<str>>) {
        let ids = &mut self.kinds[at(part)];
        ids.wanted.retain(|id| !sought.contains(id));
        ids.settled.extend(sought);
        ids.is_listed = true;
        ids.listed = listed.into_iter().collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::decode_service;

    fn service(networks: &[&str], secrets: &[&str]) -> Service {
        let networks: Vec<_> =
            networks.iter().map(|n| serde_json::json!({ "Target": n })).collect();
        let secrets: Vec<_> =
            secrets.iter().map(|s| serde_json::json!({ "SecretID": s, "SecretName": s })).collect();
        let spec = serde_json::json!({ "Name": "web", "TaskTemplate": {
            "ContainerSpec": { "Secrets": secrets }, "Networks": networks } });
        let json = serde_json::json!({ "ID": "web", "Spec": spec }).to_string();
        decode_service(json.as_bytes()).expect("a service")
    }

    fn ids(ids: &[&str]) -> Vec<Arc<str>> {
        ids.iter().map(|id| Arc::from(*id)).collect()
    }

    #[test]
    fn unlisted_reference_is_looked_up_once() {
        let mut references = References::default();
        references.listed(Part::Networks, ids(&["n1"]), vec![]);
        references.listed(Part::Secrets, ids(&["s1"]), vec![]);
        let known = service(&["n1"], &["s1"]);
        assert_eq!(references.take([&known].into_iter()), []);
        let new = service(&["n1", "host"], &["s1", "s2"]);
        let all = || [&known, &new].into_iter();
        assert_eq!(references.take(all()), [Part::Networks, Part::Secrets]);
        assert_eq!(references.take(all()), [], "the lookups are already pending");
        assert_eq!(references.wanted(Part::Networks), ids(&["host"]));

        // A kind that could not be listed is not requested repeatedly.
        let mut none_listed = References::default();
        assert_eq!(none_listed.take(all()), []);
        assert_eq!(none_listed.wanted(Part::Secrets).len(), 2);

        // The secret has been created in the meantime. The network is still unlisted.
        let sought = references.wanted(Part::Secrets);
        references.listed(Part::Secrets, ids(&["s1", "s2"]), sought);
        assert_eq!(references.wanted(Part::Secrets), ids(&[]), "the secret was looked up");
        let sought = references.wanted(Part::Networks);
        references.listed(Part::Networks, ids(&["n1"]), sought);
        assert_eq!(references.take(all()), []);
        assert_eq!(references.wanted(Part::Networks), ids(&[]));
        // An ID that is dropped and referenced again is looked up again, since it may exist now.
        assert_eq!(references.take([&known].into_iter()), []);
        assert_eq!(references.take(all()), [Part::Networks]);
        let sought = references.wanted(Part::Networks);
        references.listed(Part::Networks, ids(&["n1"]), sought);

        // A list that was requested before the service was fetched does not resolve its references.
        let newer = service(&["n1"], &["s3"]);
        assert_eq!(references.take([&newer].into_iter()), [Part::Secrets]);
        references.listed(Part::Secrets, ids(&["s1", "s2"]), vec![]);
        assert_eq!(references.wanted(Part::Secrets), ids(&["s3"]));
    }

    #[test]
    fn removed_ids_are_remembered_up_to_a_limit() {
        let mut references = References::default();
        for n in 0..3 * REMOVED {
            references.removed(&n.to_string());
            assert!(references.gone().contains(n.to_string().as_str()));
            assert!(references.gone().len() <= REMOVED);
        }
    }
}
