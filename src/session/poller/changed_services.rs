//! Tracks the services named in recent events, so that they can be fetched individually by ID.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use skep_cluster::{EngineEvent, ServiceId};

/// How long a service is polled after an event, while its tasks start and stop.
const POLL_WINDOW: Duration = Duration::from_secs(15);
/// The maximum number of services per request. Beyond this, listing all services is just as fast.
const MAX_SERVICES_PER_REQUEST: usize = 60;
/// The maximum number of removed services to remember. They are filtered out of responses that
/// were already in flight.
const MAX_REMOVED_IDS: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct ChangedServices {
    changed: HashMap<ServiceId, Instant>,
    removed: HashSet<ServiceId>,
}

impl ChangedServices {
    /// Records a service event.
    pub fn record_event(&mut self, event: &EngineEvent, now: Instant) {
        let id = ServiceId::from(event.id.clone());
        if &*event.action == "remove" {
            self.changed.remove(&id);
            if self.removed.len() == MAX_REMOVED_IDS {
                self.removed.clear();
            }
            self.removed.insert(id);
        } else {
            self.changed.insert(id, now);
        }
    }

    /// Returns the recently changed services, or an empty list if there are too many.
    pub fn recently_changed(&mut self, now: Instant) -> Vec<ServiceId> {
        self.changed.retain(|_, at| now.duration_since(*at) < POLL_WINDOW);
        if self.changed.len() > MAX_SERVICES_PER_REQUEST {
            Vec::new()
        } else {
            self.changed.keys().cloned().collect()
        }
    }

    /// Returns the removed services. Service IDs are never reused.
    pub fn removed(&self) -> &HashSet<ServiceId> {
        &self.removed
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::Timestamp;

    use super::*;

    #[test]
    fn service_is_polled_after_event_until_removed_or_idle() {
        let mut services = ChangedServices::default();
        let start = Instant::now();
        let mut record = |action: &str, id: &str, now| {
            let kind = "service".into();
            let attributes = Vec::new();
            let at = Timestamp::from_secs(1);
            let event = EngineEvent { at, kind, action: action.into(), id: id.into(), attributes };
            services.record_event(&event, now);
            let mut changing = services.recently_changed(now);
            changing.sort();
            changing.iter().map(|id| id.as_str().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(record("create", "a", start), ["a"]);
        assert_eq!(record("update", "b", start + POLL_WINDOW / 2), ["a", "b"]);
        assert_eq!(record("update", "c", start + POLL_WINDOW), ["b", "c"]);
        assert_eq!(record("remove", "b", start + POLL_WINDOW), ["c"]);
        for index in 0..MAX_SERVICES_PER_REQUEST - 1 {
            record("update", &format!("{index}"), start + POLL_WINDOW);
        }
        assert_eq!(record("remove", "x", start + POLL_WINDOW).len(), MAX_SERVICES_PER_REQUEST);
        assert!(record("update", "y", start + POLL_WINDOW).is_empty(), "the full list covers them");
        assert!(
            services.removed().contains(&ServiceId::from("b")) && services.removed().len() == 2
        );
    }
}
