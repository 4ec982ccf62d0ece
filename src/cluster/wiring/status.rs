//! The current state of each route, from its faults, its tasks and their sockets.

use std::sync::Arc;

use skep_base::text::name_list;

use super::{Effect, Entrance, Route, SocketCheck};
use crate::{PortNumbers, PublishMode, Service, Store};

/// The states of a route, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteState {
    Broken,
    /// The route has no known fault, but its site fails.
    Failing,
    /// Some requests fail or reach the wrong service.
    Degraded,
    /// The task has only just started, and has not opened its port yet.
    Starting,
    /// The service is stopped, or its labels turn the router off.
    Off,
    /// No fault was found, but part of the route could not be checked.
    Unchecked,
    /// The route has no known fault, but no request has shown that its site works.
    Untested,
    Ok,
}

impl RouteState {
    /// Returns the state's label, which is also its value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::Broken => "broken",
            Self::Degraded => "degraded",
            Self::Starting => "starting",
            Self::Off => "off",
            Self::Unchecked => "unchecked",
            Self::Failing => "failing",
            Self::Untested => "untested",
            Self::Ok => "ok",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteFault {
    /// The value in JSON output.
    pub id: &'static str,
    /// A clause without a final period.
    pub cause: String,
    pub fix: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteStatus {
    pub route: Route,
    pub address: String,
    pub service_name: Arc<str>,
    /// The container port, or several if the status stands for a range of ports.
    pub target_ports: Option<PortNumbers>,
    /// The name of the proxy, or the mode of the published port.
    pub via: String,
    pub running: u64,
    pub desired: u64,
    pub state: RouteState,
    pub faults: Vec<RouteFault>,
    /// The reason that part of the route could not be checked.
    pub not_checked: Option<String>,
}

impl RouteStatus {
    /// Formats the service and its port, such as `shop_web:8080`.
    pub fn target(&self) -> String {
        let port = self.target_ports.map(|ports| format!(":{ports}")).unwrap_or_default();
        format!("{}{port}", self.service_name)
    }

    pub fn tasks(&self) -> String {
        format!("{}/{}", self.running, self.desired)
    }
}

impl Store {
    /// Returns the state of every route, with the sockets that have been read.
    pub fn route_statuses(&self) -> Vec<RouteStatus> {
        let status = |route: &Route| {
            let service = self.service(&route.service)?;
            Some(self.route_status(route, service, self.sockets(service).map(|(check, _)| check)))
        };
        self.wiring().routes().iter().filter_map(status).collect()
    }

    /// Returns the state of a route to `service`, whose sockets are in `check` if they were read.
    pub fn route_status(
        &self,
        route: &Route,
        service: &Service,
        check: Option<&SocketCheck>,
    ) -> RouteStatus {
        let proxy = self.proxy_of(route);
        let stopped_proxy = self.stopped_proxy_of(route);
        let progress = self.service_progress(service);
        let mut status = RouteStatus {
            route: route.clone(),
            address: route.address(),
            service_name: service.name.clone(),
            target_ports: route.target_port.map(|port| PortNumbers { first: port, last: port }),
            via: match &route.entrance {
                Entrance::Port(port) if port.mode == PublishMode::Host => "host port".into(),
                Entrance::Port(_) => "routing mesh".into(),
                Entrance::Router(_) => proxy
                    .or(stopped_proxy.map(|stopped| &stopped.service))
                    .map_or("unknown proxy", |proxy| &proxy.name)
                    .into(),
            },
            running: progress.running,
            desired: progress.desired,
            state: RouteState::Off,
            faults: Vec::new(),
            not_checked: None,
        };
        if !service.wants_tasks() || service.mode.is_job() || route.is_disabled() {
            return status;
        }
        let mut state = RouteState::Ok;
        let mut faults = Vec::new();
        let mut add = |worse: RouteState, id, cause, fix: &str| {
            state = state.min(worse);
            faults.push(RouteFault { id, cause, fix: fix.to_owned() });
        };
        for fault in self.route_faults(route) {
            match fault.effect {
                Effect::Down => add(RouteState::Broken, fault.id(), fault.cause(), &fault.fix()),
                Effect::Degraded => {
                    add(RouteState::Degraded, fault.id(), fault.cause(), &fault.fix())
                }
                Effect::Uncertain => {
                    status.not_checked = Some(format!("a possible fault ({})", fault.cause()));
                }
            }
        }
        match stopped_proxy {
            Some(stopped) if self.has_inspected_all_nodes() => {
                add(RouteState::Broken, "proxy-stopped", stopped.describe(self), &stopped.fix(self))
            }
            // Another proxy may run on a node that was not read.
            Some(stopped) => {
                status.not_checked = Some(format!("a possible fault ({})", stopped.describe(self)))
            }
            None => {}
        }
        let proxy_service = proxy.and_then(|proxy| self.service(&proxy.id));
        for needed in
            [service].into_iter().chain(proxy_service.filter(|proxy| proxy.id != service.id))
        {
            if self.service_progress(needed).running == 0 {
                let cause = format!("{} has no running task", needed.name);
                add(RouteState::Broken, "no-tasks", cause, "See its problems or its tasks.");
            }
        }
        match check.and_then(|check| Some((check, check.route_fault(route)?))) {
            Some((check, fault)) if check.may_be_starting(&fault) => {
                state = state.min(RouteState::Starting)
            }
            Some((_, fault)) => add(
                RouteState::Broken,
                fault.id(),
                format!("{} {fault}", service.name),
                fault.fix(),
            ),
            None => {}
        }
        let gap = match check.map(|check| &check.listeners) {
            _ if route.is_discovered() && proxy.is_none() && stopped_proxy.is_none() => {
                Some("the declared hosts for whose scheme no service publishes a port".into())
            }
            _ if route.router().is_some() && proxy.is_none() && stopped_proxy.is_none() => {
                Some("the routers, because skep has found no Traefik".into())
            }
            _ if route.tcp_port().is_none() || status.running == 0 => None,
            None => Some("the sockets of tasks that have not been read yet".into()),
            Some(Ok(_)) if route.may_be_unused() => {
                let fault =
                    check.zip(route.tcp_port()).and_then(|(check, port)| check.fault_on(port));
                fault.map(|fault| format!("a possible fault ({} {fault})", service.name))
            }
            Some(listeners) => listeners.clone().err(),
        };
        if route.is_discovered()
            && let Some(fault) = faults.drain(..).next()
        {
            state = RouteState::Unchecked;
            status.not_checked = Some(format!("a possible fault ({})", fault.cause));
        }
        status.not_checked = status.not_checked.or(gap).or_else(|| self.mesh_gap(route));
        let best =
            if status.not_checked.is_some() { RouteState::Unchecked } else { RouteState::Ok };
        RouteStatus { state: state.min(best), faults, ..status }
    }

    /// Returns true if the requests of `route` enter through the routing mesh.
    pub fn enters_through_mesh(&self, route: &Route) -> bool {
        match &route.entrance {
            Entrance::Port(port) => port.mode != PublishMode::Host,
            Entrance::Router(_) => self.proxy_of(route).is_some_and(Service::uses_mesh),
        }
    }

    /// Describes the nodes on which `route` can't work. Its requests may arrive at other nodes.
    pub fn mesh_gap(&self, route: &Route) -> Option<String> {
        let nodes = self.enters_through_mesh(route).then(|| self.nodes_without_ipvs())?;
        (!nodes.is_empty())
            .then(|| format!("the routing mesh, which lacks IPVS on {}", name_list(nodes)))
    }

    /// Describes the routes that `sockets` show to be dead, for the end of a rollout.
    pub fn closed_port_warnings(&self, sockets: &[SocketCheck]) -> Vec<String> {
        let mut warnings = Vec::new();
        for check in sockets {
            let Some(service) = self.service(&check.query.service) else { continue };
            for route in self.wiring().routes_to(&service.id) {
                let Some(fault) = check.route_fault(route) else { continue };
                let address = route.address();
                let name = &service.name;
                warnings.push(if check.may_be_starting(&fault) {
                    format!(
                        "{address} is not served yet: {name} {fault}. If it starts slowly, check \
                         again with skep routes."
                    )
                } else {
                    format!("{address} is not served: {name} {fault}. {}", fault.fix())
                });
            }
        }
        warnings.dedup();
        warnings
    }
}
