//! Applies service lists to the store.

use std::sync::Arc;

use super::{Kind, Store};
use crate::cluster::{
    Disruption, DisruptionKind, Mode, Service, ServiceId, Subject, Task, Timestamp,
};

impl Store {
    pub(super) fn replace_services(&mut self, services: Vec<Arc<Service>>, at: Timestamp) {
        let is_first = !std::mem::replace(&mut self.services_listed, true);
        // An unchanged service keeps its `Arc`, so a pointer comparison usually suffices.
        let is_same = |a: &Arc<Service>, b: &Arc<Service>| Arc::ptr_eq(a, b) || a == b;
        let same = services.len() == self.services.len()
            && services.iter().all(|s| self.services.get(&s.id).is_some_and(|k| is_same(k, s)));
        if same {
            return;
        }
        self.moved(Kind::Services);
        self.relations.take();
        let mut old = std::mem::take(&mut self.services);
        self.services.reserve(services.len());
        for mut service in services {
            // Responses can arrive out of order. An older one must not overwrite a newer one.
            match old.remove(&service.id) {
                Some(known) if known.version > service.version && !service.is_unread => {
                    service = known;
                }
                Some(known) if is_same(&known, &service) => {}
                Some(known) => {
                    if known.spec != service.spec {
                        // Rules that span several services need to run again.
                        self.touched.swarm = true;
                    }
                    // An unreadable service has no spec to compare with.
                    if known.spec != service.spec && !known.is_unread && !service.is_unread {
                        self.journal_service(&known, &service, at);
                    }
                    self.memory.note_endpoint(Some(&known), &service);
                    self.roll += u64::from(known.name != service.name);
                    self.service_changed(&service.id);
                }
                None => {
                    if !is_first {
                        self.journal_listing(&service, true, at);
                    }
                    self.memory.note_endpoint(None, &service);
                    self.roll += 1;
                    self.touched.swarm = true;
                    self.service_changed(&service.id);
                }
            }
            self.services.insert(service.id.clone(), service);
        }
        for (id, gone) in old {
            self.journal_listing(&gone, false, at);
            self.memory.disrupt(Disruption::new(&gone, DisruptionKind::Removed, "removed", at));
            self.roll += 1;
            self.touched.swarm = true;
            self.service_changed(&id);
            let tasks = self.by_service.get(&id).map(|g| g.tasks.clone()).unwrap_or_default();
            for task in tasks {
                self.remove_task(task);
            }
            self.memory.forget(&Subject::Service(id));
        }
    }

    /// Returns true if `task` matches the service's current spec, so an update won't replace it.
    pub fn is_up_to_date(&self, task: &Task, service: &Service) -> bool {
        // A port change replaces tasks only if it started an update.
        let is_old = service.update.is_some() && self.memory.has_old_endpoint(task);
        task.spec.template == service.template && !is_old
    }

    /// Returns when a service was scaled to 0 and its previous replica count, if both are known.
    pub fn stopped(&self, service: &Service) -> Option<(Timestamp, u64)> {
        if service.mode != Mode::Replicated(0) {
            return None;
        }
        let seen = self.memory.disruptions().rev().filter(|one| one.service == service.id);
        let mut seen = seen.filter_map(|one| match one.kind {
            DisruptionKind::Stopped(from) => Some((one.at, from)),
            _ => None,
        });
        seen.next().or_else(|| {
            let before = service.replicas_before().filter(|replicas| *replicas > 0)?;
            Some((self.changed(service)?, before))
        })
    }

    fn service_changed(&mut self, id: &ServiceId) {
        self.touched.services.insert(id.clone());
        self.unreckoned.insert(id.clone());
    }
}
