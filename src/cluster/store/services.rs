//! Applies service lists to the store.

use std::sync::Arc;

use super::{DataKind, Store};
use crate::{Disruption, DisruptionKind, Mode, Service, ServiceId, Subject, Task, Timestamp};

impl Store {
    pub(super) fn replace_services(&mut self, services: Vec<Arc<Service>>, at: Timestamp) {
        let is_first = !std::mem::replace(&mut self.services_listed, true);
        // An unchanged service keeps its `Arc`, so a pointer comparison usually suffices.
        let is_same = |a: &Arc<Service>, b: &Arc<Service>| Arc::ptr_eq(a, b) || a == b;
        let is_unchanged = services.len() == self.services.len()
            && services.iter().all(|s| self.services.get(&s.id).is_some_and(|k| is_same(k, s)));
        if is_unchanged {
            return;
        }
        self.bump_revision(DataKind::Services);
        // The engine's task counts change without a new version, and the relations don't use them.
        let has_same_version = |new: &Arc<Service>| {
            self.services
                .get(&new.id)
                .is_some_and(|old| old.version == new.version && old.spec == new.spec)
        };
        if services.len() != self.services.len() || !services.iter().all(has_same_version) {
            self.relations.take();
        }
        let has_same_wiring = |new: &Arc<Service>| {
            self.services
                .get(&new.id)
                .is_some_and(|old| old.spec == new.spec && old.ports == new.ports)
        };
        if services.len() != self.services.len() || !services.iter().all(has_same_wiring) {
            self.invalidate_wiring();
        }
        let mut old = std::mem::take(&mut self.services);
        self.services.reserve(services.len());
        for mut service in services {
            // Responses can arrive out of order. An older one must not overwrite a newer one.
            match old.remove(&service.id) {
                Some(existing) if existing.version > service.version && !service.is_unreadable => {
                    service = existing;
                }
                Some(existing) if is_same(&existing, &service) => {}
                Some(existing) => {
                    if existing.spec != service.spec {
                        // Rules that span several services need to run again.
                        self.dirty.swarm = true;
                        self.retire_spec(&existing);
                    }
                    // An unreadable service has no spec to compare with.
                    if existing.spec != service.spec
                        && !existing.is_unreadable
                        && !service.is_unreadable
                    {
                        self.journal_service(&existing, &service, at);
                    }
                    self.observations.record_endpoint(Some(&existing), &service);
                    self.names_revision += u64::from(existing.name != service.name);
                    self.service_changed(&service.id);
                }
                None => {
                    if !is_first {
                        self.journal_listing(&service, true, at);
                    }
                    self.observations.record_endpoint(None, &service);
                    self.hidden_values.take();
                    self.names_revision += 1;
                    self.dirty.swarm = true;
                    self.service_changed(&service.id);
                }
            }
            self.services.insert(service.id.clone(), service);
        }
        for (id, removed) in old {
            self.journal_listing(&removed, false, at);
            self.evidence.remove(&id);
            self.retire_spec(&removed);
            self.observations.record_disruption(Disruption::new(
                &removed,
                DisruptionKind::Removed,
                "removed",
                at,
            ));
            self.names_revision += 1;
            self.dirty.swarm = true;
            self.service_changed(&id);
            let tasks = self.by_service.get(&id).map(|g| g.tasks.clone()).unwrap_or_default();
            for task in tasks {
                self.remove_task(task);
            }
            self.observations.forget(&Subject::Service(id));
        }
    }

    /// Returns the running tasks of the services whose current or previous spec mentions `image`.
    pub fn running_tasks_near_image<'s>(
        &'s self,
        image: &'s str,
    ) -> impl Iterator<Item = &'s Task> {
        let mentions_image = move |service: &&Service| {
            service.image.contains(image)
                || service.previous.as_deref().is_some_and(|spec| spec.contains(image))
        };
        let services = self.services().filter(mentions_image);
        services.flat_map(|service| self.tasks_of(&service.id)).filter(|task| self.is_running(task))
    }

    /// Returns true if `task` matches the service's current spec, so an update won't replace it.
    pub fn is_up_to_date(&self, task: &Task, service: &Service) -> bool {
        // A port change replaces tasks only if it started an update.
        let is_old = service.update.is_some() && self.observations.has_old_endpoint(task);
        task.spec.template == service.template && !is_old
    }

    /// Returns when a service was scaled to 0 and its previous replica count, if both are known.
    pub fn scaled_to_zero(&self, service: &Service) -> Option<(Timestamp, u64)> {
        if service.mode != Mode::Replicated(0) {
            return None;
        }
        let observed = self
            .observations
            .disruptions()
            .rev()
            .filter(|disruption| disruption.service == service.id);
        let mut observed = observed.filter_map(|disruption| match disruption.kind {
            DisruptionKind::Stopped(from) => Some((disruption.at, from)),
            _ => None,
        });
        observed.next().or_else(|| {
            let before = service.previous_replicas().filter(|replicas| *replicas > 0)?;
            Some((self.spec_changed_at(service)?, before))
        })
    }

    /// Discards the cached wiring. A finished task counts as a server's if the service has clients.
    pub(crate) fn invalidate_wiring(&mut self) {
        if self.wiring.take().is_some() {
            let groups = self.by_service.iter().filter(|(_, g)| g.idle.done + g.idle.given_up > 0);
            let idle: Vec<ServiceId> = groups.map(|(id, _)| id.clone()).collect();
            idle.iter().for_each(|id| self.service_changed(id));
        }
    }

    fn service_changed(&mut self, id: &ServiceId) {
        self.dirty.services.insert(id.clone());
        self.pending_recount.insert(id.clone());
    }
}
