//! Detects new service specs so that they can be stored in the history.

use std::{collections::HashMap, sync::Arc};

use skep_cluster::{
    Service, ServiceId,
    spec::{CurrentSpec, detect_identical_deploy},
};

/// Collects the specs that have changed between service lists. An unchanged service costs only a
/// version comparison, so this scales to thousands of services.
#[derive(Debug, Default)]
pub(crate) struct NewSpecs {
    /// The version and spec of each service in the latest list, and whether the same spec was
    /// deployed twice in a row.
    known: HashMap<ServiceId, (u64, Arc<str>, bool)>,
    new: Vec<CurrentSpec>,
    /// The latest list, if a service was added, changed or removed since it was last taken.
    services: Option<Vec<Arc<Service>>>,
}

impl NewSpecs {
    /// Compares a service list with the previous one and records the changes.
    pub fn update(&mut self, services: &[Arc<Service>]) {
        let mut has_changed = false;
        for service in services.iter().filter(|service| !service.is_unreadable) {
            let known = self.known.get_mut(&service.id);
            if known.as_ref().is_some_and(|(version, ..)| *version == service.version) {
                continue;
            }
            has_changed = true;
            let is_redeployed = detect_identical_deploy(service).is_some();
            // The version also changes as a rolling update progresses, so compare the specs.
            if known.is_none_or(|(_, spec, was_redeployed)| {
                **spec != *service.spec || is_redeployed && !*was_redeployed
            }) {
                self.new.push(CurrentSpec::from(&**service));
            }
            let entry = (service.version, Arc::clone(&service.spec), is_redeployed);
            self.known.insert(service.id.clone(), entry);
        }
        if self.known.len() > services.len() {
            self.known.retain(|id, _| services.iter().any(|service| service.id == *id));
            has_changed = true;
        }
        if has_changed {
            self.services = Some(services.to_vec());
        }
    }

    /// Returns the specs that are new since the last call.
    pub fn take(&mut self) -> Vec<CurrentSpec> {
        std::mem::take(&mut self.new)
    }

    /// Returns all services if any were added, changed or removed since the last call.
    pub fn take_services(&mut self) -> Option<Vec<Arc<Service>>> {
        self.services.take()
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::Timestamp;

    use super::*;

    #[test]
    fn service_list_is_returned_after_a_change_or_removal() {
        let service = |id: &str, version| {
            let placeholder = Service::unreadable(id.into(), id.into(), None);
            Arc::new(Service { version, is_unreadable: false, ..placeholder })
        };
        let mut specs = NewSpecs::default();
        let mut has_changed = |services: &[Arc<Service>]| {
            specs.update(services);
            specs.take_services().is_some()
        };
        let [a, b] = [service("a", 1), service("b", 2)];
        assert!(has_changed(&[a.clone(), b.clone()]));
        assert!(!has_changed(&[a.clone(), b.clone()]));
        assert!(has_changed(&[a.clone(), service("b", 3)]));
        assert!(has_changed(&[a]));
    }

    #[test]
    fn spec_is_new_only_when_changed_or_redeployed() {
        let service = |id: &str, version, spec: &str| {
            let placeholder = Service::unreadable(id.into(), id.into(), None);
            Arc::new(Service { version, spec: spec.into(), is_unreadable: false, ..placeholder })
        };
        let mut specs = NewSpecs::default();
        let mut new_specs = |services: &[Arc<Service>]| -> Vec<(String, u64)> {
            specs.update(services);
            specs.take().into_iter().map(|s| (s.service.to_string(), s.version)).collect()
        };
        let expected = |all: &[(&str, u64)]| -> Vec<(String, u64)> {
            all.iter().map(|(id, version)| ((*id).to_owned(), *version)).collect()
        };
        let [a, b] = [service("a", 1, "{}"), service("b", 2, "{}")];
        assert_eq!(new_specs(&[a.clone(), b.clone()]), expected(&[("a", 1), ("b", 2)]));
        assert_eq!(new_specs(&[a.clone(), b.clone()]), []);
        let version_bumped = service("a", 3, "{}");
        assert_eq!(new_specs(&[version_bumped, b.clone()]), [], "only the version changed");
        assert_eq!(new_specs(&[service("a", 4, "{1}"), b.clone()]), expected(&[("a", 4)]));
        let placeholder = Arc::new(Service::unreadable("b".into(), "b".into(), None));
        assert_eq!(new_specs(&[service("a", 4, "{1}"), placeholder]), []);
        assert_eq!(new_specs(std::slice::from_ref(&b)), []);
        assert_eq!(
            new_specs(&[a.clone(), b.clone()]),
            expected(&[("a", 1)]),
            "the service reappeared"
        );
        // Only a deploy writes a spec that is identical to the previous one.
        let stack_service =
            Service { stack: Some("shop".into()), ..(*service("b", 5, "{}")).clone() };
        let redeployed = |version| {
            let previous = Some(stack_service.spec.clone());
            let updated = Some(Timestamp::from_secs(60));
            Arc::new(Service { version, previous, updated, ..stack_service.clone() })
        };
        assert_eq!(new_specs(&[a.clone(), redeployed(6)]), expected(&[("b", 6)]));
        assert_eq!(new_specs(&[a, redeployed(7)]), []);
    }
}
