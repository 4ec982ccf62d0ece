//! Applies a list of services.

use std::sync::Arc;

use super::{Kind, Store};
use crate::cluster::{
    Disruption, DisruptionKind, Mode, Service, ServiceId, Subject, Task, Timestamp,
};

impl Store {
    pub(super) fn replace_services(&mut self, services: Vec<Arc<Service>>, at: Timestamp) {
        let is_first = !std::mem::replace(&mut self.services_listed, true);
        // A service that did not change keeps its place in memory: most need no comparing.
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
            // Lists come from several requests; an older answer must not undo a newer one.
            match old.remove(&service.id) {
                Some(known) if known.version > service.version && !service.is_unread => {
                    service = known;
                }
                Some(known) if is_same(&known, &service) => {}
                Some(known) => {
                    if known.spec != service.spec {
                        // Rules about what several services share must look again.
                        self.touched.swarm = true;
                    }
                    // While it was unreadable its spec was not known: no difference can be told.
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

    /// Whether a task is as the spec of its service has it now, so that an update leaves it alone.
    pub fn is_up_to_date(&self, task: &Task, service: &Service) -> bool {
        // Without an update nothing is replaced.
        let is_old = service.update.is_some() && self.memory.has_old_endpoint(task);
        task.spec.template == service.template && !is_old
    }

    /// When a service that has 0 replicas was scaled to that, and how many it had before; none if nothing tells.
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
