//! What the files and the logs of proxies show about the sites behind them.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde_json::Value;
use skep_base::sort::SharedSort;

use crate::{
    ConfigId, DataKind, Node, Service, ServiceId, Store,
    evidence::{FailingRequests, Observation, RecentErrors},
    spec::items,
    wiring::{LoggedHost, Proxy, ProxyFiles, Route, Router, Site, is_host_name, web_port},
};

/// The maximum number of hosts that are taken from the log of one proxy. The busiest come first.
const MAX_LOGGED_HOSTS: usize = 30;

#[derive(Clone, Debug, Default)]
pub(crate) struct ProxyEvidence {
    pub files: BTreeMap<ServiceId, ProxyFiles>,
    pub logged_hosts: Vec<LoggedHost>,
    /// The services with a published port that have logged requests of users.
    pub http_servers: Vec<ServiceId>,
    pub access_logs: BTreeMap<ServiceId, Arc<super::AccessLog>>,
}

/// Where the files of a Traefik are.
#[derive(Clone, Debug)]
pub struct ProxyFileQuery {
    pub service: ServiceId,
    pub proxy: Proxy,
    /// The Swarm configs, each with its path in the container.
    pub configs: Vec<(PathBuf, ConfigId)>,
    /// A container whose mounts hold the other files.
    pub container: Option<(Node, Arc<str>)>,
}

/// The requests for one host or one router in the log of a proxy. All text is untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardedRequests {
    pub group: super::RequestGroup,
    /// The number of requests that were read.
    pub count: usize,
    /// When a request has last succeeded.
    pub served_at: Option<crate::Timestamp>,
    pub host: Option<String>,
    /// Traefik's name for the router, such as `shop@file`.
    pub router: Option<String>,
    /// The name or the address of the server that failed the requests, or else of the usual one.
    pub upstream: Option<String>,
    /// True if there are too many requests, over too long a time, to come from a passing scanner.
    pub is_sustained: bool,
    pub failing: Option<FailingRequests>,
    pub observations: Vec<Observation>,
}

impl Store {
    pub fn proxy_files(&self, proxy: &ServiceId) -> Option<&ProxyFiles> {
        self.proxies.files.get(proxy)
    }

    /// Returns the services and the containers that run Traefik with files.
    pub fn proxies_with_files(&self) -> impl Iterator<Item = &Service> {
        let containers = self
            .standalone_proxies()
            .filter(|proxy| proxy.is_running())
            .chain(self.unreplaced_proxy());
        let all = self.services().chain(containers.map(|proxy| &proxy.service));
        all.filter(|service| {
            service.wiring.proxy.as_ref().is_some_and(Proxy::has_files) && service.wants_tasks()
        })
    }

    /// Returns a clause for each file of a proxy that was skipped. The text is untrusted.
    pub fn skipped_route_files(&self) -> Vec<String> {
        let clauses = self.proxies_with_files().flat_map(|proxy| {
            let gaps = self.proxy_files(&proxy.id).into_iter().flat_map(|files| &files.gaps);
            gaps.map(|gap| format!("{} may have more routes, because {gap}", proxy.name))
        });
        clauses.collect()
    }

    /// Returns the services and the standalone proxies that publish a port for HTTP or HTTPS.
    pub fn web_fronts(&self) -> impl Iterator<Item = &Service> {
        let containers = self
            .standalone_proxies()
            .filter(|proxy| proxy.is_running())
            .map(|proxy| &proxy.service);
        self.services().chain(containers).filter(|service| is_web_front(service))
    }

    pub fn proxy_file_query(&self, service: &Service) -> Option<ProxyFileQuery> {
        let spec: Value = serde_json::from_str(&service.spec).unwrap_or_default();
        let configs =
            items(&spec["TaskTemplate"]["ContainerSpec"]["Configs"]).iter().filter_map(|config| {
                Some((
                    Path::new("/").join(config["File"]["Name"].as_str()?),
                    config["ConfigID"].as_str()?.into(),
                ))
            });
        let container = match self.standalone_proxy(&service.id) {
            Some(proxy) => Some((&proxy.node, service.id.as_str().into())),
            None => {
                let tasks = self.tasks_of(&service.id).filter(|task| self.is_running(task));
                let containers =
                    tasks.filter_map(|task| task.node.as_ref().zip(task.container.clone()));
                containers.max_by_key(|(node, _)| node.as_str() == &*self.info().manager_id)
            }
        };
        Some(ProxyFileQuery {
            service: service.id.clone(),
            proxy: service.wiring.proxy.clone()?,
            configs: configs.collect(),
            container: container.and_then(|(node, id)| Some((self.node(node)?.clone(), id))),
        })
    }

    /// Returns the failures of `service` in its own access log, or else in that of a proxy.
    pub fn failing_requests(&self, service: &ServiceId) -> Option<FailingRequests> {
        self.own_failures(service).or_else(|| Some(self.most_failing_route(service)?.1))
    }

    /// Returns the failures in the log of `service`. The requests that it passes on along a route
    /// count for that route, and not for `service`.
    pub fn own_failures(&self, service: &ServiceId) -> Option<FailingRequests> {
        let log = self.logged_requests(service)?;
        let failures = log.failing_requests?;
        let routes = self
            .wiring()
            .routes_involving(service)
            .filter(|route| proxy_id(route) == Some(service));
        let passed_on =
            Vec::from_iter(routes.flat_map(|route| self.requests_of_route(route, Some(log))));
        // A proxy that has lost its routes rejects requests without naming a router.
        let rejects_by_itself = failures.status < crate::logs::ABANDONED
            && passed_on.iter().all(|requests| requests.failing.is_none());
        if passed_on.is_empty() || rejects_by_itself {
            return Some(failures);
        }
        let mut others = log
            .forwarded
            .iter()
            .filter(|other| passed_on.iter().all(|known| known.group != other.group));
        others.find_map(|requests| requests.failing)
    }

    /// Returns the route to `service` that has the most failures in its proxy's log.
    pub fn most_failing_route<'s>(
        &'s self,
        service: &'s ServiceId,
    ) -> Option<(&'s Route, FailingRequests)> {
        // A site's route has all its requests, even those that another member has failed.
        let is_due_to_other_member = |route: &Route| {
            self.wiring().routes().iter().any(|other| {
                let routers = other.router().zip(route.router());
                routers
                    .is_some_and(|(theirs, own)| theirs.is_minor_share && theirs.name == own.name)
                    && other.service != route.service
                    && self.route_failures(other) == self.route_failures(route)
            })
        };
        let routes = self.wiring().routes_to(service);
        routes
            .filter_map(|route| Some((route, self.route_failures(route)?)))
            .filter(|(route, _)| !is_due_to_other_member(route))
            .max_by_key(|(_, failures)| failures.failed)
    }

    pub fn route_failures(&self, route: &Route) -> Option<FailingRequests> {
        self.forwarded_requests(route).find_map(|requests| requests.failing)
    }

    /// Returns the requests that have taken `route`, according to its proxy's log.
    pub fn forwarded_requests<'s>(
        &'s self,
        route: &'s Route,
    ) -> impl Iterator<Item = &'s ForwardedRequests> {
        self.requests_of_route(route, proxy_id(route).and_then(|proxy| self.logged_requests(proxy)))
    }

    /// Like [`Self::forwarded_requests`], for one reading of the proxy's log.
    pub fn requests_of_route<'s>(
        &'s self,
        route: &'s Route,
        recent: Option<&'s RecentErrors>,
    ) -> impl Iterator<Item = &'s ForwardedRequests> {
        recent.into_iter().flat_map(|recent| &recent.forwarded).filter(move |requests| {
            let has_failed_here = |router| {
                requests.failing.is_some()
                    && self.upstream_of(router, requests) == Some(&route.service)
            };
            route.router().is_some_and(|router| match (&requests.router, &requests.host) {
                _ if router.is_minor_share && !has_failed_here(router) => false,
                (Some(name), _) if router.source.is_traefik() => router.is_logged_as(name),
                (_, Some(host)) => router.has_host(host) && router.path().is_none(),
                (_, None) => {
                    !router.source.is_traefik()
                        && self.upstream_of(router, requests) == Some(&route.service)
                }
            })
        })
    }

    fn upstream_of(&self, router: &Router, requests: &ForwardedRequests) -> Option<&ServiceId> {
        self.backend_at(self.service_or_proxy(router.proxy.as_ref()?)?, requests.upstream.as_ref()?)
    }

    /// Returns true if skep's request or the proxy's log shows that the requests of `route` fail.
    pub fn is_seen_to_fail(&self, route: &Route) -> bool {
        let fails = |site: &Site| self.site_failure(site).is_some();
        self.route_failures(route).is_some() || self.wiring().sites_of(route).any(fails)
    }

    pub(crate) fn record_proxy_files(&mut self, proxy: ServiceId, mut files: ProxyFiles) {
        // The sites must not disappear because the proxy or its node is down.
        if let Some(known) = self.proxy_files(&proxy).filter(|_| files.is_unreadable()) {
            let gaps = std::mem::take(&mut files.gaps);
            files = known.clone();
            files.gaps = gaps;
        }
        if self.proxy_files(&proxy) != Some(&files) {
            let mut all = std::mem::take(&mut self.proxies.files);
            all.retain(|id, _| self.service_or_proxy(id).is_some());
            all.insert(proxy, files);
            self.proxies.files = all;
            self.routes_changed();
        }
    }

    pub(crate) fn record_logged_hosts(&mut self, log: &RecentErrors) {
        let Some(proxy) = self.service_or_proxy(&log.service).filter(|s| is_web_front(s)) else {
            return;
        };
        let known = &self.proxies.logged_hosts;
        let hosts = log.forwarded.iter().filter_map(|requests| {
            let host =
                requests.host.as_ref().filter(|host| is_host_name(host) && host.contains('.'))?;
            // Some proxies name the upstream only while it fails.
            let earlier = || {
                known.iter().find(|old| {
                    old.host == *host
                        && old.proxy == proxy.id
                        && self.service(&old.service).is_some()
                })
            };
            let backend =
                requests.upstream.as_ref().and_then(|upstream| self.backend_at(proxy, upstream));
            // Traefik always names the upstream of a host that it serves.
            let unknown =
                (requests.is_sustained && proxy.wiring.proxy.is_none()).then_some(&proxy.id);
            let service = backend.or_else(|| Some(&earlier()?.service)).or(unknown)?;
            Some(LoggedHost {
                host: host.clone(),
                proxy: proxy.id.clone(),
                service: service.clone(),
            })
        });
        let others = known
            .iter()
            .filter(|old| old.proxy != proxy.id && self.service_or_proxy(&old.proxy).is_some());
        let mut hosts = Vec::from_iter(hosts.take(MAX_LOGGED_HOSTS).chain(others.cloned()));
        hosts.shared_sort();
        if hosts != *known && (log.unread.is_empty() || !log.forwarded.is_empty()) {
            self.proxies.logged_hosts = hosts;
            self.routes_changed();
        }
    }

    /// Records that `id` has logged a request, which makes a published port a site.
    pub(crate) fn record_http_server(&mut self, id: &ServiceId) {
        let is_new = !self.proxies.http_servers.contains(id);
        if is_new && self.service(id).is_some_and(Service::may_serve_unlabeled_site) {
            let mut all = std::mem::take(&mut self.proxies.http_servers);
            all.retain(|known| self.service(known).is_some());
            all.push(id.clone());
            self.proxies.http_servers = all;
            self.routes_changed();
        }
    }

    /// Returns the service behind an upstream such as `10.0.1.5:80`, `shop:80`
    /// or HAProxy's `shop/a`.
    fn backend_at(&self, proxy: &Service, upstream: &str) -> Option<&ServiceId> {
        let host = upstream.split([':', '/']).next()?;
        let ids = proxy.networks.iter().flat_map(|network| self.relations().on_network(network));
        let mut neighbors =
            Vec::from_iter(ids.filter(|id| **id != proxy.id).filter_map(|id| self.service(id)))
                .into_iter();
        let Ok(address) = host.parse::<IpAddr>() else {
            let named =
                neighbors.find(|service| service.has_name(host.trim_start_matches("tasks.")));
            return Some(&named.or_else(|| self.service_by_name(host))?.id);
        };
        let by_vip = neighbors
            .clone()
            .find(|s| s.vips.iter().any(|(_, cidr)| cidr.split('/').next() == Some(host)));
        let tasks = neighbors.flat_map(|service| self.tasks_of(&service.id));
        let holders = tasks.filter(|task| task.attachments.iter().any(|a| a.address == address));
        by_vip
            .map(|service| &service.id)
            .or_else(|| Some(&holders.max_by_key(|task| task.created)?.service))
    }

    fn routes_changed(&mut self) {
        self.invalidate_wiring();
        self.bump_revision(DataKind::Swarm);
        self.dirty.swarm = true;
    }
}

fn proxy_id(route: &Route) -> Option<&ServiceId> {
    route.router()?.proxy.as_ref()
}

fn is_web_front(service: &Service) -> bool {
    let publishes_web_port = [false, true]
        .into_iter()
        .filter_map(|tls| web_port(service, tls))
        .any(|port| matches!(port.published, 80 | 443));
    publishes_web_port && service.wants_tasks()
}
