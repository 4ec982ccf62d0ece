//! Derives the sites from the routes: the hosts and paths to which skep may send a request.

use std::collections::BTreeMap;

use skep_base::text::is_valid_host;

use super::{Entrance, EntryPoint, Protocol, Request, Route, RouteSource, Router, Topology};
use crate::{Port, PublishMode, Service, ServiceId};

pub const PROBE_LABEL: &str = "skep.probe";
const MAX_PATH_BYTES: usize = 1_024;
/// The container ports of SSH and of common databases, which are sometimes published on 443 to pass
/// a firewall.
const NON_HTTP_PORTS: [u32; 6] = [22, 1433, 3306, 5432, 6379, 27017];

/// Parts of the names of images that serve a default page for a host that they don't know.
const PROXY_IMAGES: [&str; 7] =
    ["nginx", "openresty", "caddy", "haproxy", "envoy", "varnish", "httpd"];

/// A host and path that a route serves, or a published port that serves HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// Identifies the site, as in `shop.example/api` or `shop_web:8080`.
    pub address: String,
    pub service: ServiceId,
    /// The host name in lowercase, or `None` for a published port.
    pub host: Option<String>,
    /// The path and the query to request.
    pub path: String,
    /// Where the request is sent, or `None` if no published port is known to lead to the site.
    pub entry: Option<SiteEntry>,
    /// True if the proxy may respond to a request itself, for example with a redirect.
    pub has_middlewares: bool,
    /// True if a request may pass a Traefik plugin, which could wake a service or ban the sender.
    pub may_use_plugin: bool,
    /// True if the specs prove that all requests fail.
    pub is_down: bool,
    /// True if only the number of the port suggests that the site exists.
    pub is_assumed: bool,
    /// True if only the service's own log shows that the site exists. Such a site has no entry,
    /// because the logged requests may have arrived at another port than the published one.
    pub is_log_only: bool,
    /// True if only visitors have named the host, and no backend is known for it.
    pub may_be_foreign: bool,
    /// True for a port of a proxy. Without a host, a request may only reach the
    /// proxy's default page.
    pub may_be_default_page: bool,
    /// The port on which to repeat the request if it is redirected to HTTPS. It is set only if the
    /// site's scheme is unknown.
    pub https_port: Option<u32>,
    /// The index of the route that the request takes.
    pub(super) route: usize,
}

impl Site {
    /// Returns the proxy in front of the site, if it is scaled to 0.
    pub fn stopped_proxy(&self) -> Option<&ServiceId> {
        self.entry.as_ref().filter(|entry| entry.is_stopped).map(|entry| &entry.front)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteEntry {
    /// The service or the standalone proxy that publishes the port.
    pub front: ServiceId,
    pub port: Port,
    pub is_https: bool,
    /// True if `front` is a proxy that is scaled to 0.
    pub is_stopped: bool,
}

/// The value of the label `skep.probe`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe<'a> {
    Off,
    Path(&'a str),
    /// A published port and a path.
    Port(u32, &'a str),
    /// A host that skep can't discover, and a path.
    Url {
        is_https: bool,
        host: &'a str,
        path: &'a str,
    },
    /// The value has none of these forms, or its port is not published.
    Invalid,
}

impl<'a> Probe<'a> {
    pub fn parse(value: &'a str) -> Self {
        if let Some((scheme @ ("http" | "https"), rest)) = value.split_once("://") {
            let (host, path) = rest.find('/').map_or((rest, "/"), |slash| rest.split_at(slash));
            let is_valid = is_host_name(host) && is_valid_path(path);
            return if is_valid {
                Self::Url { is_https: scheme == "https", host, path }
            } else {
                Self::Invalid
            };
        }
        let (before, path) = value.split_at(value.find('/').unwrap_or(value.len()));
        match before.strip_prefix(':').and_then(|number| number.parse::<u16>().ok()) {
            _ if value == "off" => Self::Off,
            _ if !is_valid_path(path) => Self::Invalid,
            Some(number) => Self::Port(number.into(), path),
            None if before.is_empty() => Self::Path(path),
            None => Self::Invalid,
        }
    }
}

impl Service {
    /// Returns true if a request in the service's log would make it a site.
    pub fn may_serve_unlabeled_site(&self) -> bool {
        self.wiring.proxy.is_none() && self.probe().is_none() && tcp_ports(self).any(may_speak_http)
    }

    pub fn probe(&self) -> Option<Probe<'_>> {
        Some(match Probe::parse(self.label(PROBE_LABEL)?) {
            Probe::Port(number, _) if tcp_ports(self).all(|port| port.published != number) => {
                Probe::Invalid
            }
            probe => probe,
        })
    }
}

/// Returns true for a DNS name without a port.
pub(crate) fn is_host_name(host: &str) -> bool {
    is_valid_host(host)
        && host.len() <= 253
        && !host.contains([':', '%'])
        && host.contains(char::is_alphabetic)
}

/// Returns the port on which `service` accepts HTTP or HTTPS, judging by its numbers.
pub(crate) fn web_port(service: &Service, is_https: bool) -> Option<&Port> {
    let standard = if is_https { 443 } else { 80 };
    let ports = tcp_ports(service).filter(|port| !NON_HTTP_PORTS.contains(&port.target));
    ports
        .filter(|port| [port.published, port.target].contains(&standard))
        .max_by_key(|port| port.published == standard)
}

fn is_valid_path(path: &str) -> bool {
    path.starts_with('/')
        && path.len() <= MAX_PATH_BYTES
        && path.bytes().all(|byte| byte.is_ascii_graphic() && !b"#<>`".contains(&byte))
}

fn tcp_ports(service: &Service) -> impl Iterator<Item = &Port> {
    service.ports.iter().filter(|port| &*port.protocol == "tcp" && port.published > 0)
}

fn may_speak_http(port: &Port) -> bool {
    &*port.protocol == "tcp" && !NON_HTTP_PORTS.contains(&port.target)
}

/// Returns the sites of `routes`, sorted by address.
pub(super) fn sites(topology: &Topology<'_>, routes: &[Route]) -> Vec<Site> {
    let services = topology.services.iter().chain(&topology.standalone_proxies);
    let by_id: BTreeMap<&ServiceId, &Service> = services.map(|s| (&s.id, *s)).collect();
    let mut best: BTreeMap<String, ((Option<bool>, i64), Site)> = BTreeMap::new();
    for (index, route) in routes.iter().enumerate() {
        let Some(service) = by_id.get(&route.service).filter(|s| may_be_requested(s)) else {
            continue;
        };
        let (sites, priority) = match &route.entrance {
            Entrance::Port(port) => (Vec::from_iter(port_site(service, port)), 0),
            Entrance::Router(router) => {
                let proxy = router.proxy.as_ref().and_then(|id| by_id.get(id));
                if router.source == RouteSource::Log
                    && proxy.is_some_and(|proxy| proxy.probe() == Some(Probe::Off))
                {
                    continue;
                }
                let entry = proxy.and_then(|proxy| entry_of(topology, proxy, router));
                (router_sites(service, (route, router), entry.as_ref()), router.priority)
            }
        };
        for mut site in sites {
            site.route = index;
            site.may_be_default_page =
                site.is_assumed && is_proxy_for_others(service, topology, routes);
            let logged = route.router().filter(|router| router.source == RouteSource::Log);
            site.https_port = logged.and_then(|router| {
                Some(web_port(by_id.get(router.proxy.as_ref()?)?, true)?.published)
            });
            // The plain router of a site often only redirects to its TLS router.
            let rank = (site.entry.as_ref().map(|entry| entry.is_https), priority);
            if best.get(&site.address).is_none_or(|(known, _)| *known < rank) {
                best.insert(site.address.clone(), (rank, site));
            }
        }
    }
    let mut sites = Vec::from_iter(best.into_values().map(|(_, site)| site));
    // Once all services behind a port have declared their hosts, the port is no site of its own.
    let with_hosts = sites.iter().filter(|site| {
        site.host.is_some()
            && routes[site.route].router().is_some_and(|r| r.source == RouteSource::Declared)
    });
    let entries = Vec::from_iter(with_hosts.map(|site| site.entry.clone()));
    let may_have_other_hosts = |proxy: &&Service| {
        topology
            .services
            .iter()
            .any(|other| other.probe().is_none() && are_neighbors(topology, proxy, other))
    };
    sites.retain(|site| {
        !site.is_assumed
            || !entries.contains(&site.entry)
            || by_id.get(&site.service).is_some_and(may_have_other_hosts)
    });

    let has_site = |id: &ServiceId| {
        let is_front = |site: &Site| site.entry.as_ref().is_some_and(|entry| entry.front == *id);
        sites.iter().any(|site| site.service == *id || is_front(site))
    };
    let servers = topology.http_servers.iter().filter(|id| !has_site(id));
    let log_only = Vec::from_iter(servers.filter_map(|id| log_only_site(by_id.get(id)?, routes)));
    sites.extend(log_only);
    sites.sort_unstable_by(|a, b| a.address.cmp(&b.address));
    sites
}

/// Returns the site of a service that has logged requests. A log doesn't name the port, so the
/// address has one only if there is no choice.
fn log_only_site(service: &Service, routes: &[Route]) -> Option<Site> {
    if !may_be_requested(service) || !service.may_serve_unlabeled_site() {
        return None;
    }
    let mut ports = routes.iter().enumerate().filter_map(|(index, route)| match &route.entrance {
        Entrance::Port(port) if route.service == service.id && may_speak_http(port) => {
            Some((index, port))
        }
        _ => None,
    });
    let (route, port) = ports.next()?;
    let address = match ports.next() {
        None => format!("{}:{}", service.name, port.published),
        Some(_) => service.name.to_string(),
    };
    Some(Site {
        address,
        service: service.id.clone(),
        host: None,
        path: "/".to_owned(),
        entry: None,
        has_middlewares: false,
        may_use_plugin: false,
        is_down: false,
        is_assumed: false,
        is_log_only: true,
        may_be_foreign: false,
        may_be_default_page: false,
        https_port: None,
        route,
    })
}

fn are_neighbors(topology: &Topology<'_>, a: &Service, b: &Service) -> bool {
    a.id != b.id && topology.shared_networks(a, b).is_some_and(|shared| !shared.is_empty())
}

fn is_proxy_for_others(service: &Service, topology: &Topology<'_>, routes: &[Route]) -> bool {
    let is_through =
        |route: &&Route| route.router().is_some_and(|r| r.proxy.as_ref() == Some(&service.id));

    let image = service.image_parts().0.rsplit('/').next().unwrap_or_default();
    routes
        .iter()
        .filter(is_through)
        .enumerate()
        .any(|(index, route)| index > 0 || route.service != service.id)
        || PROXY_IMAGES.iter().any(|name| image.contains(name))
            && topology.services.iter().any(|other| are_neighbors(topology, service, other))
}

fn may_be_requested(service: &Service) -> bool {
    service.wants_tasks()
        && !service.mode.is_job()
        && !matches!(service.probe(), Some(Probe::Off | Probe::Invalid))
}

/// Returns the site of a published port, if the port is known to serve HTTP.
fn port_site(service: &Service, port: &Port) -> Option<Site> {
    let is_web_port =
        |port: &Port| matches!(port.published, 80 | 443) && !NON_HTTP_PORTS.contains(&port.target);
    // The sites of a routed service or a proxy come from the routers, not from published ports.
    let has_routes = service.has_router_labels() || service.wiring.proxy.is_some();
    let path = match service.probe() {
        _ if &*port.protocol != "tcp" => None,
        Some(Probe::Port(number, path)) => (number == port.published).then_some(path),
        Some(Probe::Url { .. }) => None,
        _ if has_routes => None,
        Some(Probe::Path(path)) => {
            (is_web_port(port) || tcp_ports(service).count() == 1).then_some(path)
        }
        _ => is_web_port(port).then_some("/"),
    }?;
    let is_https = port.published == 443 && port.target != 80 || port.target == 443;
    Some(Site {
        address: format!("{}:{}", service.name, port.published),
        service: service.id.clone(),
        host: None,
        path: path.to_owned(),
        entry: Some(SiteEntry {
            front: service.id.clone(),
            port: port.clone(),
            is_https,
            is_stopped: false,
        }),
        has_middlewares: false,
        may_use_plugin: false,
        is_down: false,
        is_assumed: service.probe().is_none(),
        is_log_only: false,
        may_be_foreign: false,
        may_be_default_page: false,
        https_port: None,
        route: 0,
    })
}

/// Returns a site for each literal host for which a plain GET matches the router's rule.
fn router_sites(
    service: &Service,
    (route, router): (&Route, &Router),
    entry: Option<&SiteEntry>,
) -> Vec<Site> {
    let serves_pages = router.protocol == Protocol::Http && !router.uses_h2c;
    if !serves_pages || router.only_redirects || router.may_be_unused || route.is_disabled() {
        return Vec::new();
    }
    let labeled_path = match service.probe() {
        Some(Probe::Path(path)) => Some(path),
        Some(Probe::Url { host, path, .. }) if router.has_host(host) => Some(path),
        _ => None,
    };
    let site = |host: &str| {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_served = |target: &&str| {
            let path = target.split('?').next().unwrap_or_default();
            is_valid_path(target) && router.matches(Request { host: &host, path }) == Some(true)
        };
        let path = labeled_path.into_iter().chain(router.path()).chain(["/"]).find(is_served)?;
        Some(Site {
            address: format!("{host}{}", router.path().unwrap_or_default()),
            service: service.id.clone(),
            path: path.to_owned(),
            host: Some(host),
            entry: entry.cloned(),
            has_middlewares: router.has_middlewares || router.has_entry_middlewares,
            may_use_plugin: router.may_use_plugin,
            is_down: route.is_down(),
            is_assumed: false,
            is_log_only: false,
            may_be_foreign: router.source == RouteSource::Log
                && router.proxy.as_ref() == Some(&service.id),
            may_be_default_page: false,
            https_port: None,
            route: 0,
        })
    };
    router.hosts().into_iter().filter(|host| is_valid_host(host)).filter_map(site).collect()
}

/// Chooses the port of `proxy` through which users most likely reach `router`.
fn entry_of(topology: &Topology<'_>, proxy: &Service, router: &Router) -> Option<SiteEntry> {
    let settings = topology
        .proxy_files
        .get(&proxy.id)
        .map(|files| &files.proxy)
        .or(proxy.wiring.proxy.as_ref());
    let entry_points =
        settings.filter(|_| router.source.is_traefik()).and_then(|proxy| proxy.entry_points());
    let standard_port = |is_https| if is_https { 443 } else { 80 };
    let mut ports = Vec::from_iter(tcp_ports(proxy).cloned());
    if topology.uses_host_network(proxy) {
        let numbers = entry_points.iter().flatten().filter_map(|entry| entry.port);
        ports.extend(numbers.chain([standard_port(router.has_tls)]).map(|number| Port {
            protocol: "tcp".into(),
            target: number,
            published: number,
            mode: PublishMode::Host,
        }));
    }
    let scheme_of = |port: &Port| match &entry_points {
        Some(all) => {
            let entry = all.iter().find(|e| e.port == Some(port.target) && router.uses(e))?;
            let EntryPoint { has_tls, https_redirect, .. } = entry;
            https_redirect.is_none().then_some(router.has_tls || *has_tls)
        }
        None => [port.published, port.target]
            .contains(&standard_port(router.has_tls))
            .then_some(router.has_tls),
    };
    let entries = ports.into_iter().filter_map(|port| {
        let is_https = scheme_of(&port).filter(|tls| port.published != standard_port(!tls))?;
        Some(SiteEntry {
            front: proxy.id.clone(),
            port,
            is_https,
            is_stopped: !proxy.wants_tasks(),
        })
    });
    entries.max_by_key(|e| (e.port.published == standard_port(e.is_https), e.is_https))
}
