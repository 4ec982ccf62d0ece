//! Recognizes the problems that routine work causes and that usually end without help. They are
//! shown at once, but a notification waits. Every such wait has a deadline.

use std::time::Duration;

use skep_cluster::{
    Availability, Disruption, DisruptionKind, Node, Service, Store, Subject, Timestamp,
};

use crate::{
    facts::preceding_change::is_after,
    problem::{CauseEdge, Family, Problem, RuleId, urgency::may_be_caused_by_dependency},
    rules::{service::STARTUP_GRACE, transfer::is_planned_stop},
};

/// How long a drained node may be away.
const REBOOT_TIME: Duration = Duration::from_secs(15 * 60);
/// How long a service may fail after it was changed together with a service that it uses.
const JOINT_DEPLOY_TIME: Duration = Duration::from_secs(120);
/// The maximum time between two changes of one deploy.
const DEPLOY_SPREAD: Duration = Duration::from_secs(60);

impl Problem {
    /// Returns true if routine work still explains this problem and those grouped under it.
    pub fn is_routine(&self, store: &Store, now: Timestamp) -> bool {
        match &self.subject {
            Subject::Node(id) => {
                store.node(id).is_some_and(|node| self.is_planned_reboot(node, now))
            }
            Subject::Service(id) => {
                let mut clients = self.related.iter().filter(|other| other.subject != self.subject);
                store.service(id).is_some_and(|service| self.is_settling(service, store, now))
                    && clients.all(|client| client.is_routine(store, now))
            }
            _ => false,
        }
    }

    fn is_planned_reboot(&self, node: &Node, now: Timestamp) -> bool {
        let is_harmful = |p: &Self| p.family() == Family::Quorum || p.is_service_down();
        matches!(
            self.rule,
            RuleId::NodeDown | RuleId::NodeDisconnected | RuleId::ManagerUnreachable
        ) && node.availability == Availability::Drain
            && is_within(self.since.at_latest(), REBOOT_TIME, now)
            && !self.with_related().any(is_harmful)
    }

    fn is_settling(&self, service: &Service, store: &Store, now: Timestamp) -> bool {
        let mut stops =
            store.observations().disruptions().filter(|event| is_passing_stop(event, store, now));
        // A stopped service leads the group of its failing clients, without a fault of its own.
        if self.cause.is_none() && self.affected_count() > 0 {
            return stops.any(|stop| stop.service == service.id);
        }
        self.may_be_fixed_by_retry()
            && (is_within(service.created, STARTUP_GRACE, now)
                || self.was_deployed_with_server(service, store, now)
                || stops.any(|stop| stop.may_affect(service) && !is_after(stop.at, self.since)))
    }

    fn may_be_fixed_by_retry(&self) -> bool {
        match (self.rule, self.cause) {
            (RuleId::UpdateRolledBack, _) => false,
            // The service is running, and has yet to prove that it stays up.
            (RuleId::CrashLoop | RuleId::UpdatePaused, None) => true,
            _ => may_be_caused_by_dependency(self),
        }
    }

    fn was_deployed_with_server(&self, client: &Service, store: &Store, now: Timestamp) -> bool {
        let changed_at = store.spec_changed_at(client);
        let Some(changed_at) = changed_at.filter(|at| at.age(now) < JOINT_DEPLOY_TIME) else {
            return false;
        };
        let wiring = store.wiring();
        let in_spec = wiring.dependencies_of(&client.id).flat_map(|dependency| &dependency.servers);
        let in_log = self.caused_by.as_ref().and_then(CauseEdge::service);
        let mut changes =
            in_spec.chain(in_log).filter_map(|id| store.spec_changed_at(store.service(id)?));
        changes.any(|at| at.age(changed_at).max(changed_at.age(at)) <= DEPLOY_SPREAD)
    }
}

/// Returns true for a stop that belongs to a running transfer, or that has only just ended.
fn is_passing_stop(event: &Disruption, store: &Store, now: Timestamp) -> bool {
    matches!(event.kind, DisruptionKind::Stopped(_))
        && match event.until {
            Some(_) => is_within(event.until, STARTUP_GRACE, now),
            None => store.service(&event.service).is_some_and(|s| is_planned_stop(s, now)),
        }
}

fn is_within(since: Option<Timestamp>, limit: Duration, now: Timestamp) -> bool {
    since.is_some_and(|since| since.age(now) < limit)
}
