//! Traefik as a standalone container on an overlay network, as some hosting panels run it.

use skep_base::text::shell_quote;

use super::{ContainerWiring, Route};
use crate::{
    ContainerState, Mode, NetworkId, NodeId, Service, ServiceId, Store, Timestamp,
    hosts::ContainerDetails,
};

#[derive(Clone, Debug)]
pub struct StandaloneProxy {
    pub node: NodeId,
    pub state: ContainerState,
    pub stopped_at: Option<Timestamp>,
    /// The container in the form of a service, so that routes are judged as for any other proxy.
    pub service: Service,
    /// The reason that the engine could not start the container, or an empty string.
    error: std::sync::Arc<str>,
    has_lost_networks: bool,
}

impl StandaloneProxy {
    /// Returns the proxy, unless the container is none or ignores the Swarm's services.
    pub(crate) fn new(store: &Store, node: &NodeId, details: &ContainerDetails) -> Option<Self> {
        let proxy = details.proxy.clone().filter(|proxy| {
            proxy.reads_services() != Some(false)
                || proxy.has_files() && details.container.state == ContainerState::Running
        })?;
        let container = &details.container;
        let networks = store.networks().filter(|network| {
            container
                .networks
                .iter()
                .any(|name| *name == network.name || **name == *network.id.as_str())
        });
        let service = Service {
            mode: Mode::Replicated(1),
            ports: details.ports.clone(),
            networks: networks.map(|network| network.id.clone()).collect(),
            wiring: ContainerWiring { proxy: Some(proxy), ..ContainerWiring::default() }.into(),
            is_unreadable: false,
            ..Service::unreadable(container.id.as_str().into(), container.name.clone(), None)
        };
        let state = container.state.clone();
        let error = details.error.clone();
        let stopped_at = details.stopped_at;
        let has_lost_networks = container.has_lost_networks;
        Some(Self { node: node.clone(), state, stopped_at, service, error, has_lost_networks })
    }

    pub fn is_running(&self) -> bool {
        self.state == ContainerState::Running
    }

    /// Returns true if the container should run, but keeps exiting or has failed to start.
    pub fn is_failing(&self) -> bool {
        self.state == ContainerState::Restarting || !self.is_running() && !self.error.is_empty()
    }

    /// Describes the container's state in a clause without a final period.
    pub fn describe(&self, store: &Store) -> String {
        let state = match self.state {
            ContainerState::Running => "is running".to_owned(),
            ContainerState::Paused => "is paused".to_owned(),
            ContainerState::Restarting => "keeps restarting".to_owned(),
            _ if self.error.is_empty() => "is not running".to_owned(),
            _ => format!("failed to start ({})", self.error),
        };
        format!(
            "the Traefik container {} on {} {state}",
            self.service.name,
            store.hostname(&self.node)
        )
    }

    /// Returns instructions for starting the container.
    pub fn fix(&self, store: &Store) -> String {
        let host = store.hostname(&self.node);
        let name = shell_quote(&self.service.name);
        if self.has_lost_networks {
            let first = if self.error.is_empty() { "" } else { "fix that error and " };
            return format!(
                "On {host}, {first}recreate {name}. With docker start, it would run without its \
                 networks."
            );
        }
        let step = match self.state {
            ContainerState::Paused => "run docker unpause",
            ContainerState::Restarting => "run docker logs",
            _ if self.error.is_empty() => "run docker start",
            _ => "fix that error and run docker start",
        };
        format!("On {host}, {step} {name}.")
    }
}

impl Store {
    /// Returns the standalone proxies on the nodes that have been read.
    pub fn standalone_proxies(&self) -> impl Iterator<Item = &StandaloneProxy> {
        self.hosts().flat_map(|(_, host)| &host.proxies)
    }

    pub fn standalone_proxy(&self, id: &ServiceId) -> Option<&StandaloneProxy> {
        self.standalone_proxies().find(|proxy| proxy.service.id == *id)
    }

    /// Looks up a service or a standalone proxy.
    pub fn service_or_proxy(&self, id: &ServiceId) -> Option<&Service> {
        self.service(id).or_else(|| Some(&self.standalone_proxy(id)?.service))
    }

    /// Returns the standalone proxy that stopped last, unless something else publishes its ports.
    pub fn unreplaced_proxy(&self) -> Option<&StandaloneProxy> {
        let proxy = self
            .standalone_proxies()
            .max_by_key(|proxy| (proxy.is_running(), proxy.stopped_at))
            .filter(|proxy| !proxy.is_running())?;
        let containers = self
            .hosts()
            .filter_map(|(_, host)| host.contents())
            .flat_map(|contents| &contents.containers);
        let of_containers = containers
            .filter(|c| c.state == ContainerState::Running)
            .flat_map(|c| &c.ports)
            .filter_map(|port| port.published);
        let mut published = self
            .services()
            .flat_map(|s| &s.ports)
            .map(|port| port.published)
            .chain(of_containers.map(u32::from));
        (!published.any(|number| proxy.service.ports.iter().any(|own| own.published == number)))
            .then_some(proxy)
    }

    /// Returns true if a container outside the Swarm could be a proxy for its services.
    pub fn may_have_standalone_proxy(&self) -> bool {
        let is_open = |id: &NetworkId| {
            self.network(id.as_str()).is_some_and(|n| n.attachable && n.is_overlay())
        };
        self.services().any(|service| service.networks.iter().any(is_open))
            && !self
                .services()
                .any(|service| service.wiring.proxy.is_some() && service.wants_tasks())
    }

    /// Returns the service or the running container that serves the router of `route`.
    pub fn proxy_of(&self, route: &Route) -> Option<&Service> {
        let id = route.router()?.proxy.as_ref()?;
        self.service(id).or_else(|| {
            Some(&self.standalone_proxy(id).filter(|proxy| proxy.is_running())?.service)
        })
    }

    /// Returns the container that would serve `route` if it ran, unless another proxy serves it.
    pub fn stopped_proxy_of(&self, route: &Route) -> Option<&StandaloneProxy> {
        let backend = self.service(&route.service).filter(|service| service.wants_tasks())?;
        if route.router().is_none_or(|router| !router.source.is_traefik())
            || route.is_disabled()
            || self.proxy_of(route).is_some_and(Service::wants_tasks)
        {
            return None;
        }
        let stopped = self.standalone_proxies().filter(|proxy| !proxy.is_running());
        let attached = stopped
            .filter(|proxy| proxy.service.networks.iter().any(|id| backend.networks.contains(id)));
        attached.max_by_key(|proxy| (proxy.state == ContainerState::Paused, proxy.stopped_at))
    }

    /// Returns true if `route` has a router, but no service that runs Traefik serves it.
    pub fn lacks_proxy_service(&self, route: &Route) -> bool {
        route.router().is_some_and(|router| {
            !router.proxy.as_ref().and_then(|id| self.service(id)).is_some_and(Service::wants_tasks)
        })
    }
}
