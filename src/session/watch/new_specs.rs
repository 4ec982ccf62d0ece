//! Detects new service specs so that they can be stored in the history.

use std::{collections::HashMap, sync::Arc};

use crate::cluster::{Service, ServiceId, SpecInForce, deployed_again};

/// Collects the specs that have changed between service lists. An unchanged service costs only a
/// version comparison, so this scales to thousands of services.
#[derive(Debug, Default)]
pub(in crate::session) struct NewSpecs {
    /// The version and spec of each service in the latest list, and whether the same spec was
    /// deployed twice in a row.
    known: HashMap<ServiceId, (u64, Arc<str>, bool)>,
    new: Vec<SpecInForce>,
    /// The latest list, if a service was added, changed or removed since it was last taken.
    services: Option<Vec<Arc<Service>>>,
}

impl NewSpecs {
    /// Compares a service list with the previous one and records the changes.
    pub fn take_in(&mut self, services: &[Arc<Service>]) {
        let mut is_news = false;
        for service in services.iter().filter(|service| !service.is_unread) {
            let known = self.known.get_mut(&service.id);
            if known.as_ref().is_some_and(|(version, ..)| *version == service.version) {
                continue;
            }
            is_news = true;
            let is_again = deployed_again(service).is_some();
            // The version also changes as a rolling update progresses, so compare the specs.
            if known.is_none_or(|(_, spec, again)| **spec != *service.spec || is_again && !*again) {
                self.new.push(SpecInForce::from(&**service));
            }
            let now = (service.version, Arc::clone(&service.spec), is_again);
            self.known.insert(service.id.clone(), now);
        }
        if self.known.len() > services.len() {
            self.known.retain(|id, _| services.iter().any(|service| service.id == *id));
            is_news = true;
        }
        if is_news {
            self.services = Some(services.to_vec());
        }
    }

    /// Returns the specs that are new since the last call.
    pub fn take(&mut self) -> Vec<SpecInForce> {
        std::mem::take(&mut self.new)
    }

    /// Returns all services if any were added, changed or removed since the last call.
    pub fn take_services(&mut self) -> Option<Vec<Arc<Service>>> {
        self.services.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Timestamp;

    #[test]
    fn service_list_is_returned_after_a_change_or_removal() {
        let service = |id: &str, version| {
            let unread = Service::unread(id.into(), id.into(), None);
            Arc::new(Service { version, is_unread: false, ..unread })
        };
        let mut specs = NewSpecs::default();
        let mut is_news = |services: &[Arc<Service>]| {
            specs.take_in(services);
            specs.take_services().is_some()
        };
        let [a, b] = [service("a", 1), service("b", 2)];
        assert!(is_news(&[a.clone(), b.clone()]));
        assert!(!is_news(&[a.clone(), b.clone()]));
        assert!(is_news(&[a.clone(), service("b", 3)]));
        assert!(is_news(&[a]));
    }

    #[test]
    fn spec_is_new_only_when_changed_or_redeployed() {
        let service = |id: &str, version, spec: &str| {
            let unread = Service::unread(id.into(), id.into(), None);
            Arc::new(Service { version, spec: spec.into(), is_unread: false, ..unread })
        };
        let mut specs = NewSpecs::default();
        let mut told = |services: &[Arc<Service>]| -> Vec<(String, u64)> {
            specs.take_in(services);
            specs.take().into_iter().map(|s| (s.service.to_string(), s.version)).collect()
        };
        let said = |all: &[(&str, u64)]| -> Vec<(String, u64)> {
            all.iter().map(|(id, version)| ((*id).to_owned(), *version)).collect()
        };
        let [a, b] = [service("a", 1, "{}"), service("b", 2, "{}")];
        assert_eq!(told(&[a.clone(), b.clone()]), said(&[("a", 1), ("b", 2)]));
        assert_eq!(told(&[a.clone(), b.clone()]), []);
        let moved = service("a", 3, "{}");
        assert_eq!(told(&[moved, b.clone()]), [], "only the version changed");
        assert_eq!(told(&[service("a", 4, "{1}"), b.clone()]), said(&[("a", 4)]));
        let unread = Arc::new(Service::unread("b".into(), "b".into(), None));
        assert_eq!(told(&[service("a", 4, "{1}"), unread]), []);
        assert_eq!(told(std::slice::from_ref(&b)), []);
        assert_eq!(told(&[a.clone(), b.clone()]), said(&[("a", 1)]), "the service reappeared");
        // Only a deploy writes a spec that is identical to the previous one.
        let of_stack = Service { stack: Some("shop".into()), ..(*service("b", 5, "{}")).clone() };
        let again = |version| {
            let previous = Some(of_stack.spec.clone());
            let updated = Some(Timestamp::from_secs(60));
            Arc::new(Service { version, previous, updated, ..of_stack.clone() })
        };
        assert_eq!(told(&[a.clone(), again(6)]), said(&[("b", 6)]));
        assert_eq!(told(&[a, again(7)]), []);
    }
}
