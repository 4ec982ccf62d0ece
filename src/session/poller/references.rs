//! Tracks networks, secrets and configs that services reference but that are missing from the
//! lists. Each one is looked up once to determine whether it exists.

use std::{collections::HashSet, sync::Arc};

use skep_cluster::{Service, StatePart};

/// The object kinds that services reference by ID.
pub(crate) const OBJECT_KINDS: [StatePart; 3] =
    [StatePart::Networks, StatePart::Secrets, StatePart::Configs];

/// The known IDs of one object kind.
#[derive(Debug, Default)]
struct Ids {
    /// Whether this kind has been listed at least once.
    is_listed: bool,
    listed: HashSet<Arc<str>>,
    /// IDs that a service references and that still need to be looked up.
    unresolved: HashSet<Arc<str>>,
    /// IDs that have already been looked up.
    /// They are not looked up again while they stay referenced.
    looked_up: HashSet<Arc<str>>,
}

/// The IDs of networks, secrets and configs, both listed and only referenced by services.
#[derive(Debug, Default)]
pub(crate) struct References {
    kinds: [Ids; OBJECT_KINDS.len()],
    /// Recently removed IDs. In measurements, a manager that still had a task attached to a removed
    /// network kept listing the network for up to a minute.
    removed: Arc<HashSet<Arc<str>>>,
}

/// The maximum number of removed IDs to remember.
const MAX_REMOVED_IDS: usize = 1_000;

/// Returns the index of `part` in [`OBJECT_KINDS`].
fn at(part: StatePart) -> usize {
    OBJECT_KINDS.iter().position(|known| *known == part).unwrap_or_default()
}

/// Returns the IDs of the networks, secrets and configs that `service` references.
fn referenced_ids(service: &Service) -> impl Iterator<Item = (StatePart, &str)> {
    let networks = service.networks.iter().map(|id| (StatePart::Networks, id.as_str()));
    let secrets = service.secrets.iter().map(|r| (StatePart::Secrets, r.id.as_str()));
    let configs = service.configs.iter().map(|r| (StatePart::Configs, r.id.as_str()));
    networks.chain(secrets).chain(configs)
}

impl References {
    /// Records that an object was removed, so that it can be dropped from stale lists. This is safe
    /// because IDs are never reused.
    pub fn removed(&mut self, id: &str) {
        let removed = Arc::make_mut(&mut self.removed);
        if removed.len() >= MAX_REMOVED_IDS {
            removed.clear();
        }
        removed.insert(id.into());
    }

    /// Returns the IDs of recently removed objects.
    pub fn removed_ids(&self) -> Arc<HashSet<Arc<str>>> {
        Arc::clone(&self.removed)
    }

    /// Updates the references from the full service list. Returns the kinds that must be listed
    /// again because a service references an unknown ID.
    pub fn update<'s>(&mut self, services: impl Iterator<Item = &'s Service>) -> Vec<StatePart> {
        let mut unknown: [HashSet<Arc<str>>; OBJECT_KINDS.len()] =
            std::array::from_fn(|_| HashSet::new());
        for (part, id) in services.flat_map(referenced_ids) {
            if !self.kinds[at(part)].listed.contains(id) {
                unknown[at(part)].insert(id.into());
            }
        }
        let mut parts = Vec::new();
        for ((part, ids), mut unknown) in OBJECT_KINDS.into_iter().zip(&mut self.kinds).zip(unknown)
        {
            ids.looked_up.retain(|id| unknown.contains(id));
            unknown.retain(|id| !ids.looked_up.contains(id));
            if ids.is_listed && unknown.iter().any(|id| !ids.unresolved.contains(id)) {
                parts.push(part);
            }
            ids.unresolved = unknown;
        }
        parts
    }

    /// Returns the IDs of one kind that the next list request should resolve.
    pub fn unresolved_ids(&self, part: StatePart) -> Vec<Arc<str>> {
        self.kinds[at(part)].unresolved.iter().cloned().collect()
    }

    /// Records the IDs in a list, and the IDs that were looked up along with it.
    pub fn listed(&mut self, part: StatePart, listed: Vec<Arc<str>>, requested: Vec<Arc<str>>) {
        let ids = &mut self.kinds[at(part)];
        ids.unresolved.retain(|id| !requested.contains(id));
        ids.looked_up.extend(requested);
        ids.is_listed = true;
        ids.listed = listed.into_iter().collect();
    }
}

#[cfg(test)]
mod tests {
    use skep_engine::decode_service;

    use super::*;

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
        references.listed(StatePart::Networks, ids(&["n1"]), vec![]);
        references.listed(StatePart::Secrets, ids(&["s1"]), vec![]);
        let known = service(&["n1"], &["s1"]);
        assert_eq!(references.update([&known].into_iter()), []);
        let new = service(&["n1", "host"], &["s1", "s2"]);
        let all = || [&known, &new].into_iter();
        assert_eq!(references.update(all()), [StatePart::Networks, StatePart::Secrets]);
        assert_eq!(references.update(all()), [], "the lookups are already pending");
        assert_eq!(references.unresolved_ids(StatePart::Networks), ids(&["host"]));

        // A kind that could not be listed is not requested repeatedly.
        let mut none_listed = References::default();
        assert_eq!(none_listed.update(all()), []);
        assert_eq!(none_listed.unresolved_ids(StatePart::Secrets).len(), 2);

        // The secret has been created in the meantime. The network is still unlisted.
        let requested = references.unresolved_ids(StatePart::Secrets);
        references.listed(StatePart::Secrets, ids(&["s1", "s2"]), requested);
        assert_eq!(
            references.unresolved_ids(StatePart::Secrets),
            ids(&[]),
            "the secret was looked up"
        );
        let requested = references.unresolved_ids(StatePart::Networks);
        references.listed(StatePart::Networks, ids(&["n1"]), requested);
        assert_eq!(references.update(all()), []);
        assert_eq!(references.unresolved_ids(StatePart::Networks), ids(&[]));
        // An ID that is dropped and referenced again is looked up again, since it may exist now.
        assert_eq!(references.update([&known].into_iter()), []);
        assert_eq!(references.update(all()), [StatePart::Networks]);
        let requested = references.unresolved_ids(StatePart::Networks);
        references.listed(StatePart::Networks, ids(&["n1"]), requested);

        // A list that was requested before the service was fetched does not resolve its references.
        let newer = service(&["n1"], &["s3"]);
        assert_eq!(references.update([&newer].into_iter()), [StatePart::Secrets]);
        references.listed(StatePart::Secrets, ids(&["s1", "s2"]), vec![]);
        assert_eq!(references.unresolved_ids(StatePart::Secrets), ids(&["s3"]));
    }

    #[test]
    fn removed_ids_are_remembered_up_to_a_limit() {
        let mut references = References::default();
        for n in 0..3 * MAX_REMOVED_IDS {
            references.removed(&n.to_string());
            assert!(references.removed_ids().contains(n.to_string().as_str()));
            assert!(references.removed_ids().len() <= MAX_REMOVED_IDS);
        }
    }
}
