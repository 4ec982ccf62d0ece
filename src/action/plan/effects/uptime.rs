//! Predicts whether a service keeps serving while a change is applied.

use serde_json::Value;
use skep_cluster::{
    EndpointMode, NodeId, Service, Store,
    scheduling::{EvictionImpact, host_bindings},
};

use super::{HealthGap, scaling::running};

/// What the clients of a service see during a change, worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Uptime {
    /// All tasks stop, and none replaces them.
    Down,
    /// All tasks stop, and their replacements may fail.
    MayStayDown,
    /// All tasks stop until a backup, a restore or a move has finished.
    DownDuringTransfer,
    /// All tasks stop until the first health check of their replacements.
    DownUntilHealthy(HealthGap),
    /// All tasks stop until their replacements run.
    DownBriefly,
    /// The tasks keep an old secret for a while after their server has got the new one.
    FailsUntilRestarted,
    /// New tasks may fail, but no running task stops before that shows.
    MayFail,
    /// The service has not been loaded.
    Unknown,
    /// At least `up` of the `running` tasks run at all times.
    Up { up: u64, running: u64, gap: Option<RequestGap> },
    /// No task runs now, and new ones start.
    Starts,
    #[default]
    Unaffected,
}

/// The reason why requests may fail although some tasks stay up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestGap {
    /// A new task gets requests as soon as its process has started.
    NoHealthCheck,
    /// Clients bypass the virtual IP, so they may still use the address of a stopped task.
    DirectClients,
}

impl Uptime {
    /// Returns true if the service has no running task at some point.
    pub fn is_down(self) -> bool {
        self <= Self::DownBriefly
    }

    /// Returns the uptime of a service whose `running` tasks all stop for good.
    pub(in crate::plan) fn after_stop(service: &Service, running: u64) -> Self {
        if running > 0 && !service.mode.is_job() { Self::Down } else { Self::Unaffected }
    }

    /// Returns the uptime of a service whose tasks all stop before tasks with `spec` start.
    /// `service` has the placement of that spec.
    pub(in crate::plan) fn until_replaced(service: &Service, spec: &Value, store: &Store) -> Self {
        HealthGap::find(service, spec, None, store)
            .map_or(Self::DownBriefly, Self::DownUntilHealthy)
    }

    /// Returns the uptime of a service whose tasks all stop before they restart with the same spec,
    /// on any node but `vacated`.
    pub(in crate::plan) fn until_restarted(
        service: &Service,
        vacated: Option<&NodeId>,
        store: &Store,
    ) -> Self {
        let spec = serde_json::from_str(&service.spec).unwrap_or_default();
        let gap = HealthGap::find(service, &spec, vacated, store);
        gap.map_or(Self::DownBriefly, Self::DownUntilHealthy)
    }

    /// Returns the uptime of a service whose replacements start before its tasks stop.
    pub(in crate::plan) fn of_handover(service: &Service, store: &Store) -> Self {
        let running = running(service, store);
        let gap = RequestGap::find(service, service.health_check, store);
        if running == 0 { Self::Starts } else { Self::Up { up: running, running, gap } }
    }

    /// Returns the uptime of a global service while `replaced` tasks restart at the same time.
    pub(in crate::plan) fn of_activation(service: &Service, replaced: u64, store: &Store) -> Self {
        let running = running(service, store);
        match running.saturating_sub(replaced) {
            0 => Self::until_restarted(service, None, store),
            up => Self::Up {
                up,
                running,
                gap: RequestGap::find(service, service.health_check, store),
            },
        }
    }

    /// Returns the uptime of a service whose tasks stop on one node before they start on another.
    pub(in crate::plan) fn of_eviction(
        service: &Service,
        leaving: &EvictionImpact,
        node: Option<&NodeId>,
        store: &Store,
    ) -> Self {
        if leaving.running == 0 || service.mode.is_job() {
            return Self::Unaffected;
        }

        let up = leaving.running_elsewhere;
        if up > 0 {
            let gap = RequestGap::find(service, leaving.global || service.health_check, store);
            Self::Up { up, running: up + leaving.running, gap }
        } else if leaving.rescheduled() == 0 {
            Self::Down
        } else if leaving.spec_error.is_some() {
            Self::MayStayDown
        } else {
            Self::until_restarted(service, node, store)
        }
    }
}

impl RequestGap {
    /// Returns the gap in the requests to `service` while some of its tasks stop.
    pub(super) fn find(
        service: &Service,
        are_new_tasks_ready: bool,
        store: &Store,
    ) -> Option<Self> {
        if !takes_requests(service, store) {
            return None;
        }
        if !are_new_tasks_ready {
            return Some(Self::NoHealthCheck);
        }

        // Traefik reads the addresses of the tasks only every 15 seconds.
        let has_direct_clients = service.endpoint_mode == EndpointMode::RoundRobin
            || service.has_router_labels()
            || host_bindings(service).next().is_some();
        has_direct_clients.then_some(Self::DirectClients)
    }
}

/// Returns true if `service` has a port or a route, or if another service names it.
fn takes_requests(service: &Service, store: &Store) -> bool {
    let wiring = store.wiring();
    !service.ports.is_empty()
        || service.has_router_labels()
        || wiring.routes_involving(&service.id).next().is_some()
        || wiring.clients_of(&service.id).any(|dependency| dependency.client != service.id)
}
