//! Rules for the faults between services: broken routes, and names that don't lead to their server.

use std::collections::BTreeMap;

use skep_base::text::name_list;
use skep_cluster::{
    Service, ServiceId, Subject,
    evidence::EVIDENCE_VALIDITY,
    wiring::{Effect, Entrance, Fault, FaultKind, FaultStage, ListenFault, Route},
};

use super::exits::exit_code;
use crate::{
    facts::{
        context::{Context, ServiceContext},
        preceding_change::last_change_kept_tasks,
        upstream::{Obstacle, obstacle},
        wiring_fixes::{fault_fix, port_fix, previous_open_port},
    },
    problem::{Fix, Onset, Remedy, Severity},
    rules::finding::{Finding, MAX_EVIDENCE_ITEMS},
};

/// Reports the services with a route that serves no request.
pub fn route_broken(cx: &Context<'_>) -> Vec<Finding> {
    let mut findings =
        route_findings(cx, Effect::Down, Severity::Critical, ("is down", "are down"));
    for closed in closed_ports(cx).filter(|finding| finding.severity == Severity::Critical) {
        if findings.iter().all(|finding| finding.about != closed.about) {
            findings.push(closed);
        }
    }
    findings
}

/// Reports the services that serve requests, but not on every port that they publish.
pub fn port_closed(cx: &Context<'_>) -> Vec<Finding> {
    closed_ports(cx).filter(|finding| finding.severity == Severity::Advice).collect()
}

fn closed_ports(cx: &Context<'_>) -> impl Iterator<Item = Finding> {
    cx.store.services().filter_map(|service| closed_port(cx, service))
}

/// Compares the routes to `service` with its sockets, if those have been read.
fn closed_port(cx: &Context<'_>, service: &Service) -> Option<Finding> {
    if service.mode.is_job() {
        return None;
    }

    let (check, read_at) = cx.store.sockets(service)?;
    let routes = || cx.store.wiring().routes_to(&service.id).filter(|route| !route.is_disabled());
    // Routers are listed before published ports.
    let (route, fault) = routes().find_map(|route| Some((route, check.route_fault(route)?)))?;
    let may_be_starting = check.may_be_starting(&fault) && !serves_previous_port(service, &fault);
    if may_be_starting || !cx.is_recent(read_at, EVIDENCE_VALIDITY) {
        return None;
    }

    // Compose files often publish a port for a feature that is turned off.
    let is_spare =
        route.router().is_none() && routes().any(|route| check.route_fault(route).is_none());
    let is_unconfirmed = is_unconfirmed(cx, route);
    let summary = match &route.entrance {
        Entrance::Router(router) if is_unconfirmed => format!("{} may be down", router.address()),
        Entrance::Router(router) => format!("{} is down", router.address()),
        Entrance::Port(port) => format!("port {} is closed", port.published),
    };
    let severity = if is_spare || is_unconfirmed { Severity::Advice } else { Severity::Critical };

    let cause = format!("{} {fault}", service.name);
    let fix = if route.router().is_some() { port_fix(service, &fault) } else { None };
    let mut finding = route_finding(severity, &summary, &cause, fault.fix(), fix)
        .brief(format!(" {fault}: {summary}"));
    let reason = match fault {
        ListenFault::WrongPort { .. } => "its route has the wrong port",
        ListenFault::BoundAddress(_) => "its server listens on the wrong address",
        ListenFault::NotListening(_) => "its server is not listening",
    };
    finding.wording.reason = Some(reason.to_owned());
    if matches!(fault, ListenFault::NotListening(_)) {
        finding = finding.remedy(Remedy::Logs, "read the startup output");
    }
    Some(finding.about(Subject::Service(service.id.clone())))
}

/// Returns true if a task already serves the port that it was deployed for, which shows that it has
/// finished starting.
fn serves_previous_port(service: &Service, fault: &ListenFault) -> bool {
    last_change_kept_tasks(service) && previous_open_port(service, fault).is_some()
}

/// Returns true if `route` was discovered in a file, and no request has been seen to fail on it.
fn is_unconfirmed(cx: &Context<'_>, route: &Route) -> bool {
    route.is_discovered() && !cx.store.is_seen_to_fail(route)
}

/// Reports the services with a router that fails or misdirects some requests.
pub fn route_degraded(cx: &Context<'_>) -> Vec<Finding> {
    route_findings(cx, Effect::Degraded, Severity::Warning, ("is unreliable", "are unreliable"))
}

/// Reports the labels that break a site, unless something that skep can't see makes them work.
pub fn route_doubtful(cx: &Context<'_>) -> Vec<Finding> {
    let mut findings = BTreeMap::new();
    for route in cx.store.wiring().routes().iter().filter(|route| !route.may_be_unused()) {
        let Some(fault) = route.faults.first().filter(|fault| !fault.is_certain()) else {
            continue;
        };
        let Some(condition) = harmless_condition(cx, route, fault) else { continue };
        if !cx.store.service(&fault.service).is_some_and(Service::wants_tasks) {
            continue;
        }

        let summary = format!("{} may not work", route.address());
        let finding = fault_finding(Severity::Advice, &summary, fault, None)
            .explanation(format!("This is harmless if {condition}. {}", fault.fix()));
        findings.entry(&fault.service).or_insert(finding);
    }
    findings.into_values().collect()
}

/// Returns the condition under which the uncertain `fault` does no harm, if one is known.
fn harmless_condition(cx: &Context<'_>, route: &Route, fault: &Fault) -> Option<&'static str> {
    if is_unconfirmed(cx, route) {
        return Some("the site is unused, or Traefik has not loaded that file");
    }

    match fault.kind {
        FaultKind::UnknownResolver { .. } => Some("a file supplies the certificate"),
        FaultKind::NoHttps { .. } => Some("a load balancer ends TLS"),
        FaultKind::InvalidLabel { .. } | FaultKind::InvalidRule { .. } => {
            Some("this Traefik accepts it, which skep reach can test")
        }
        _ => None,
    }
}

fn route_findings(
    cx: &Context<'_>,
    effect: Effect,
    severity: Severity,
    states: (&str, &str),
) -> Vec<Finding> {
    let mut by_service: BTreeMap<&ServiceId, Vec<(&Route, &Fault)>> = BTreeMap::new();
    for route in cx.store.wiring().routes() {
        let Some(fault) = route.faults.first() else { continue };
        let has_effect = fault.effect == effect
            || (effect == Effect::Down && route.is_discovered() && cx.store.is_seen_to_fail(route));
        if has_effect {
            by_service.entry(&fault.service).or_default().push((route, fault));
        }
    }

    by_service.values().map(|routes| faulty_routes_finding(cx, routes, severity, states)).collect()
}

/// Builds the finding for the faulty `routes` of one service. The first fault is the cause.
fn faulty_routes_finding(
    cx: &Context<'_>,
    routes: &[(&Route, &Fault)],
    severity: Severity,
    (singular, plural): (&str, &str),
) -> Finding {
    let mut sites: Vec<String> = routes.iter().map(|(route, _)| route.address()).collect();
    sites.dedup();
    let state = if sites.len() == 1 { singular } else { plural };
    let summary = format!("{} {state}", name_list(sites.iter().map(String::as_str)));

    let (first_route, first_fault) = routes[0];
    let fix = fault_fix(cx.store, first_fault);
    let mut finding = fault_finding(severity, &summary, first_fault, fix);
    finding.wording.reason = Some(match first_fault.kind {
        FaultKind::StoppedOwner { .. } => format!("{} is stopped", first_fault.service_name),
        _ => "a route is misconfigured".to_owned(),
    });
    if first_route.is_discovered() {
        finding.logged_error = cx.store.proxy_error(first_route).map(|logged| logged.error.clone());
    }

    let others = routes.iter().filter(|(_, fault)| *fault != first_fault);
    for (route, fault) in others.take(MAX_EVIDENCE_ITEMS) {
        finding = finding.fact(None, format!("{}: {}", route.address(), fault.cause()));
    }
    finding
}

/// Reports a Traefik service that can't list the Swarm's services.
pub fn proxy_broken(cx: &Context<'_>) -> Vec<Finding> {
    let proxies = cx.store.services().filter(|service| service.wiring.proxy.is_some());
    proxies.filter_map(|proxy| broken_proxy_finding(cx, proxy)).collect()
}

fn broken_proxy_finding(cx: &Context<'_>, proxy: &Service) -> Option<Finding> {
    let faults = cx.store.proxy_faults(proxy).into_iter().filter(Fault::is_certain);
    let fault = faults.max_by_key(|fault| fault.effect)?;
    let (severity, summary) = match fault.effect {
        Effect::Down => (Severity::Critical, "has no routes"),
        _ => (Severity::Warning, "has no routes on some nodes"),
    };

    let mut finding = fault_finding(
        severity,
        &format!("{} {summary}", proxy.name),
        &fault,
        fault_fix(cx.store, &fault),
    );
    if let Some(affected) = cx.store.affected_by([&proxy.id]) {
        finding.explanation += &format!(" This affects {affected}.");
    }
    Some(finding.brief(format!(" {summary}")))
}

/// Reports the clients whose connections may reach the wrong service.
pub fn name_ambiguous(cx: &Context<'_>) -> Vec<Finding> {
    let faults = cx.store.wiring().dependencies().iter().filter_map(|d| d.fault.as_ref());
    let mut faults: Vec<&Fault> =
        faults.filter(|fault| fault.stage() == FaultStage::Name).collect();
    faults.retain(|fault| cx.store.service(&fault.service).is_some_and(Service::wants_tasks));
    faults.dedup_by_key(|fault| fault.service.clone());
    let finding = |fault: &Fault| {
        let finding = Finding::warning(fault.cause(), Onset::Unknown)
            .brief(" may connect to the wrong service")
            .explanation(format!("Its connections may reach the wrong service. {}", fault.fix()));
        finding
            .about(Subject::Service(fault.service.clone()))
            .remedy(Remedy::Update, "change the name that it uses")
    };
    faults.into_iter().map(finding).collect()
}

/// Explains the failures of a client with a host name that it can't resolve.
pub fn dependency_unreachable(s: &ServiceContext<'_>) -> Option<Finding> {
    // Explaining the exit is expensive, and is pointless without a log or an unresolvable name.
    let has_log = s.task_errors.iter().any(|(task, _)| s.cx.store.task_output(task).is_some());
    if !has_log && unresolvable(s.cx, s.service).is_none() {
        return None;
    }

    let exit = exit_code(s)?;
    // An error of a known kind is better evidence than a name in the spec, which may be unused.
    if let Some(error) = exit.logged_error.as_ref().filter(|error| error.kind.is_some()) {
        match obstacle(s.cx, s.service, error) {
            Some(Obstacle::Unresolvable(_)) => return Some(exit),
            None if error.is_connection_failure() && error.host.is_none() => {}
            _ => return None,
        }
    }

    let fault = unresolvable(s.cx, s.service)?;
    let explanation =
        format!("The process can't resolve that name, if it needs it. {}", fault.fix());
    let finding = exit.extend_statement(&format!("; {}", fault.cause()));
    Some(finding.explanation(explanation).remedy(Remedy::Update, "change the networks"))
}

/// Reports a host name that a service can't resolve. This is only advice, because a shared env file
/// gives the name to services that never use it.
pub fn dependency_unattached(cx: &Context<'_>) -> Vec<Finding> {
    cx.store
        .services()
        .filter(|service| !service.wiring.references.is_empty() && service.wants_tasks())
        .filter_map(|service| unattached_finding(cx, service))
        .collect()
}

fn unattached_finding(cx: &Context<'_>, service: &Service) -> Option<Finding> {
    let fault = unresolvable(cx, service)?;
    let finding = Finding::advice(fault.cause())
        .explanation(format!(
            "This is harmless if the service never uses the name. {}",
            fault.fix()
        ))
        .about(Subject::Service(service.id.clone()))
        .remedy(Remedy::Update, "change the networks");
    Some(finding)
}

fn unresolvable<'a>(cx: &Context<'a>, client: &'a Service) -> Option<&'a Fault> {
    let mut dependencies = cx.store.wiring().dependencies_of(&client.id);
    dependencies.find(|dependency| !dependency.connects())?.fault.as_ref()
}

fn fault_finding(severity: Severity, summary: &str, fault: &Fault, fix: Option<Fix>) -> Finding {
    route_finding(severity, summary, &fault.cause(), &fault.fix(), fix)
        .about(Subject::Service(fault.service.clone()))
}

fn route_finding(
    severity: Severity,
    summary: &str,
    cause: &str,
    advice: &str,
    fix: Option<Fix>,
) -> Finding {
    let mut finding = Finding::new(severity, summary, Onset::Unknown);
    finding.wording.cause = Some(cause.to_owned());
    finding.brief(format!(": {summary}")).explanation(advice).fix(fix)
}
