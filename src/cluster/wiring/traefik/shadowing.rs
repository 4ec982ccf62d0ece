//! Finds routers that are valid, but whose requests go to another router.

use hashbrown::{HashMap, HashSet};

use super::{EntryPoint, Protocol, Router, backend::Backend};
use crate::wiring::{Effect, FaultKind, Route};

/// Adds the faults to `routes`, each of which comes with the service that defines its router.
pub(super) fn add_faults(routes: &mut [(&Backend<'_>, Route)]) {
    let mut faults = find(routes);
    faults.extend(taken_by_tcp_routers(routes));
    for (index, kind, effect) in faults {
        let (backend, route) = &mut routes[index];
        route.faults.push(backend.fault(kind, effect));
    }
}

/// Returns the faults, each with the index of its route.
fn find(routes: &[(&Backend<'_>, Route)]) -> Vec<(usize, FaultKind, Effect)> {
    let mut by_rule: HashMap<_, Vec<(usize, &Router)>> = HashMap::new();
    let mut redirected = Vec::new();
    let mut served = HashSet::new();
    for (index, (backend, route)) in routes.iter().enumerate() {
        let is_active = is_active(backend, route);
        let router = route.router().filter(|r| r.proxy.is_some() && !r.hosts().is_empty());
        let Some(router) = router else { continue };
        if is_active && is_only_redirected(backend, router) {
            redirected.push((index, router));
            continue;
        }
        served.extend(router.hosts());
        // Several services often define the same redirect to HTTPS.
        if is_active && (router.has_tls || !router.has_middlewares) {
            let key =
                (&router.proxy, router.protocol, &router.rule, router.priority, router.has_tls);
            by_rule.entry(key).or_default().push((index, router));
        }
    }
    let mut faults = Vec::new();
    let routers = routes.iter().filter_map(|(_, route)| route.router());
    let proxies_with_tls: HashSet<_> =
        routers.filter(|router| router.has_tls).map(|router| &router.proxy).collect();
    for (index, router) in redirected {
        let is_on_target = entry_points(routes[index].0, router)
            .iter()
            .any(|entry| router.uses(entry) && entry.https_redirect.is_none());
        if router.hosts().iter().all(|host| !served.contains(host)) {
            // A load balancer may end TLS, and forward plain requests to the redirect's target.
            let may_work = is_on_target && !proxies_with_tls.contains(&router.proxy);
            let effect = if may_work { Effect::Uncertain } else { Effect::Degraded };
            faults.push((index, FaultKind::NoHttps { router: router.name.clone() }, effect));
        }
    }
    for group in by_rule.values().filter(|group| group.len() > 1) {
        for &(index, router) in group {
            let is_rival = |(other_index, other): &&(usize, &Router)| {
                let own = &router.entry_points;
                let theirs = &other.entry_points;
                other.name != router.name
                    && routes[*other_index].1.service != routes[index].1.service
                    && (own == theirs || own.iter().any(|name| theirs.contains(name)))
            };
            if let Some((other, _)) = group.iter().find(is_rival) {
                let other = routes[*other].0.service.name.to_string();
                faults.push((index, FaultKind::SameRule { other }, Effect::Degraded));
            }
        }
    }
    faults
}

/// Returns true if Traefik certainly has the route's router.
fn is_active(backend: &Backend<'_>, route: &Route) -> bool {
    backend.is_certain && !route.may_be_unused() && backend.is_loaded() && !route.is_down()
}

/// Returns a fault for each plain HTTP router whose connections all go to a TCP router.
fn taken_by_tcp_routers(routes: &[(&Backend<'_>, Route)]) -> Vec<(usize, FaultKind, Effect)> {
    let active = routes.iter().enumerate().filter_map(|(index, (backend, route))| {
        let is_served = is_active(backend, route) && backend.service.wants_tasks();
        Some((index, *backend, route.router().filter(|_| is_served)?))
    });
    let mut faults = Vec::new();
    for (_, owner, tcp) in active.clone().filter(|(.., router)| router.takes_plain_connections()) {
        let entry_points = entry_points(owner, tcp);
        for (index, _, http) in active.clone() {
            let is_exposed =
                http.protocol == Protocol::Http && !http.has_tls && http.proxy == tcp.proxy;
            // A router that names no entry point also uses that of a database, and still works on
            // the others. It is therefore down only if it has none left.
            let used = Vec::from_iter(entry_points.iter().filter(|entry| http.uses(entry)));
            let has_none_left =
                !used.is_empty() && used.iter().all(|entry| tcp.uses(entry) && !entry.has_tls);
            if is_exposed && has_none_left {
                let router = tcp.name.clone();
                let other = owner.service.name.to_string();
                faults.push((index, FaultKind::TakenByTcpRouter { router, other }, Effect::Down));
            }
        }
    }
    faults
}

/// Returns true if a router without TLS uses only entry points that redirect to HTTPS, and their
/// targets. An explicit priority can put a router ahead of the redirect.
fn is_only_redirected(backend: &Backend<'_>, router: &Router) -> bool {
    let has_default_priority = router.priority == router.rule.len() as i64;
    if router.protocol != Protocol::Http || router.has_tls || !has_default_priority {
        return false;
    }
    let all = entry_points(backend, router);
    let is_target =
        |name: &str| all.iter().any(|entry| entry.https_redirect.as_deref() == Some(name));
    let mut used = all.iter().filter(|entry| router.uses(entry));
    used.clone().any(|entry| entry.https_redirect.is_some())
        && used
            .all(|entry| entry.https_redirect.is_some() || is_target(&entry.name) && !entry.has_tls)
}

/// Returns the known entry points of the router's proxy.
fn entry_points(backend: &Backend<'_>, router: &Router) -> Vec<EntryPoint> {
    let proxy =
        backend.proxies.iter().find(|(service, _)| router.proxy.as_ref() == Some(&service.id));
    proxy.and_then(|(_, proxy)| proxy.entry_points()).unwrap_or_default()
}
