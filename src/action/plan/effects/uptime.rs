//! Predicts whether a service keeps serving while a change is applied.

use skep_cluster::{EndpointMode, PublishMode, Service, Store, scheduling::EvictionImpact};

use super::{Prediction, SpecUpdate, placement::with_spec, scaling::running};
use crate::plan::Risk;

/// What the clients of a service see during a change, worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Uptime {
    /// All tasks stop, and none replaces them.
    Down,
    /// All tasks stop, and their replacements may fail.
    MayStayDown,
    /// All tasks stop until a backup, a restore or a move has finished.
    DownDuringTransfer,
    /// All tasks stop until their replacements run.
    DownBriefly,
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

    /// Returns the uptime of a service whose replacements start before its tasks stop.
    pub(in crate::plan) fn of_handover(service: &Service, store: &Store) -> Self {
        let running = running(service, store);
        let gap = RequestGap::find(service, service.health_check, true);
        if running == 0 { Self::Starts } else { Self::Up { up: running, running, gap } }
    }

    /// Returns the uptime of a service whose tasks stop on one node before they start on another.
    pub(in crate::plan) fn of_eviction(service: &Service, leaving: &EvictionImpact) -> Self {
        let up = leaving.running_elsewhere;
        match up {
            _ if leaving.running == 0 || service.mode.is_job() => Self::Unaffected,
            0 if leaving.rescheduled() == 0 => Self::Down,
            0 if leaving.spec_error.is_some() => Self::MayStayDown,
            0 => Self::DownBriefly,
            _ => {
                let gap = RequestGap::find(service, leaving.global || service.health_check, true);
                Self::Up { up, running: up + leaving.running, gap }
            }
        }
    }

    /// Returns the uptime during `update`, whose task counts are in `prediction`.
    pub(super) fn of_update(
        update: SpecUpdate<'_>,
        service: &Service,
        prediction: &Prediction,
        store: &Store,
    ) -> Self {
        let running = running(service, store);
        let desired = update.desired_tasks(store);
        let (from, to) = update.replicas();
        let adds_tasks = desired > running && (update.replaces_tasks() || to > from);
        if running == 0 || service.mode.is_job() {
            return if adds_tasks { Self::Starts } else { Self::Unaffected };
        }
        let surviving = running.saturating_sub(prediction.stops);
        if surviving == 0 || prediction.risks.contains(&Risk::UpdateCausesOutage) {
            return Self::Down;
        }
        let replaced = prediction.restarts - prediction.stops;
        let policy = update.policy();
        let missing = match policy["Parallelism"].as_u64().unwrap_or(1) {
            _ if policy["Order"] == "start-first" => 0,
            0 => replaced,
            batch => batch.min(replaced),
        };
        let test = &update.after["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["Test"][0];
        let has_health_check = test.as_str().is_some_and(|kind| kind != "NONE");
        let are_new_tasks_ready = has_health_check || replaced == 0 && !adds_tasks;
        // Clients know the old tasks, so the current endpoint and labels count too.
        let gap = [service, &with_spec(service, update.after)].into_iter().find_map(|service| {
            RequestGap::find(service, are_new_tasks_ready, prediction.restarts > 0)
        });
        match surviving.saturating_sub(missing) {
            0 => Self::DownBriefly,
            _ if prediction.restarts == 0 && !adds_tasks => Self::Unaffected,
            up => Self::Up { up, running, gap },
        }
    }
}

impl RequestGap {
    fn find(service: &Service, are_new_tasks_ready: bool, stops_tasks: bool) -> Option<Self> {
        // Traefik reads the addresses of the tasks only every 15 seconds.
        let has_direct_clients = service.endpoint_mode == EndpointMode::RoundRobin
            || service.has_router_labels()
            || service.ports.iter().any(|p| p.mode == PublishMode::Host && p.published > 0);
        if are_new_tasks_ready {
            (stops_tasks && has_direct_clients).then_some(Self::DirectClients)
        } else {
            Some(Self::NoHealthCheck)
        }
    }
}
