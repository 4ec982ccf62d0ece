//! Finds the causes that are not services: the network, a host outside the Swarm, or a name
//! that is gone.

use std::{net::IpAddr, sync::Arc};

use skep_cluster::{
    Service, Subject, Task, Timestamp,
    logs::{ErrorKind, StatedError},
};

use super::case::{Case, OnsetError, Peer, Sign};
use crate::facts::{suspects::socket_tables, upstream::services_at};

impl Case<'_> {
    pub fn outside_signs(
        &self,
        index: usize,
        errors: &[OnsetError],
        is_stalled: bool,
    ) -> Vec<Sign> {
        let store = self.store;
        let suspect = &self.suspects[index];
        let mut signs = Vec::from_iter(errors.iter().filter_map(|error| match &error.peer {
            Peer::Host(host) => Some(self.host_sign(suspect.service, host, &error.stated)),
            Peer::Suspect(server) => {
                self.wrong_network(suspect.service, self.suspects[*server].service, &error.stated)
            }
            Peer::None => None,
        }));
        if errors.iter().all(|error| error.peer == Peer::None)
            && errors.iter().any(|error| error.stated.is_connection_failure())
        {
            signs.extend(self.removed_server(suspect.service));
        }
        if is_stalled && signs.is_empty() {
            let proxy = store
                .wiring()
                .routes_to(&suspect.service.id)
                .find_map(|route| store.proxy_of(route));
            let peers = suspect
                .servers
                .iter()
                .map(|(server, _)| self.suspects[*server].service)
                .chain(proxy);
            signs.extend(peers.filter_map(|peer| self.lost_packets(suspect.service, peer)));
        }
        signs
    }

    /// Returns true if `host`, which `error` names, is not a part of the Swarm.
    pub fn is_outside(&self, host: &str, error: &StatedError) -> bool {
        let store = self.store;
        if let Ok(address) = host.parse::<IpAddr>() {
            let mut subnets = store.networks().flat_map(|network| &network.subnets);
            return !address.is_loopback()
                && !address.is_unspecified()
                && !subnets.any(|subnet| subnet.contains(address))
                && store.nodes().all(|node| node.ip_addresses().all(|own| own != address));
        }
        // Without a dot, a word in front of a colon and a number is often no host at all.
        (host.contains('.') || error.kind == Some(ErrorKind::NameNotResolved))
            && store.services().all(|service| !service.has_name(host.trim_start_matches("tasks.")))
            && store.wiring().sites().iter().all(|site| site.host.as_deref() != Some(host))
    }

    /// Finds a removed service that the spec of `client` still names, for errors that name no host.
    /// The client has worked without a service that was removed before the onset.
    fn removed_server(&self, client: &Service) -> Option<Sign> {
        let hosts = client.wiring.references.iter().map(|reference| &*reference.host);
        let (name, at) = hosts
            .filter(|host| services_at(self.store, client, host).is_empty())
            .filter_map(|host| self.removal(client, host))
            .max_by_key(|(_, at)| *at)?;
        (at >= self.symptom.onset?.earliest_cause()).then_some(Sign::Removed { name, at })
    }

    /// Returns the name of the service that `client` knew as `host`, and when it was removed.
    fn removal(&self, client: &Service, host: &str) -> Option<(Arc<str>, Timestamp)> {
        let in_stack = client.stack.as_ref().map(|stack| format!("{stack}_{host}"));
        let removal = self.store.journal().iter().rev().find(|entry| {
            (entry.name.eq_ignore_ascii_case(host) || in_stack.as_deref() == Some(&*entry.name))
                && matches!(&entry.subject, Subject::Service(id) if self.store.service(id).is_none())
        });
        removal.map(|entry| (entry.name.clone(), entry.at))
    }

    fn host_sign(&self, client: &Service, host: &str, error: &StatedError) -> Sign {
        match self.removal(client, host) {
            Some((name, at)) => Sign::Removed { name, at },
            None if !host.contains('.') => Sign::UnknownName,
            None => {
                let is_new_setting = client.spec.contains(host)
                    && client.previous.as_ref().is_some_and(|spec| !spec.contains(host));
                let is_silent =
                    matches!(error.kind, Some(ErrorKind::Timeout | ErrorKind::ConnectionRefused));
                Sign::OutsideHost { host: host.to_owned(), is_down: is_silent && !is_new_setting }
            }
        }
    }

    fn wrong_network(
        &self,
        client: &Service,
        server: &Service,
        error: &StatedError,
    ) -> Option<Sign> {
        let address: IpAddr =
            error.host.as_ref().filter(|_| error.is_connection_failure())?.parse().ok()?;
        let tasks = self.store.tasks_of(&server.id).filter(|task| task.is_live());
        let network =
            &tasks.flat_map(|task| &task.attachments).find(|own| own.address == address)?.network;
        (!client.networks.contains(network))
            .then(|| Sign::WrongNetwork { peer: server.id.clone(), network: network.clone() })
    }

    /// Finds packets, in either direction, that a current task on another node doesn't acknowledge.
    fn lost_packets(&self, service: &Service, peer: &Service) -> Option<Sign> {
        let lost = |sender: &Service, receiver: &Service| {
            socket_tables(self.store, receiver, self.now).next()?;
            // A full accept queue drops requests too, but not the responses to the
            // receiver's own requests.
            let may_drop_requests = self.queued_at(receiver) > 0;
            self.store.vitals(&sender.id, self.now).find_map(|(from, vitals)| {
                let table = vitals.sockets.as_ref()?;
                let servers = table
                    .servers
                    .iter()
                    .filter(|to| to.unacknowledged > 0 && !may_drop_requests)
                    .map(|to| to.server.ip());
                servers.chain(table.silent_clients.iter().copied()).find_map(|address| {
                    let vip = receiver
                        .vips
                        .iter()
                        .find(|(_, cidr)| cidr.split('/').next() == Some(&*address.to_string()));
                    let is_remote =
                        |task: &&Task| self.store.is_running(task) && task.node != from.node;
                    self.store.tasks_of(&receiver.id).filter(is_remote).find_map(|to| {
                        let own = to.attachments.iter().find(|own| own.address == address);
                        let network = own
                            .map(|own| &own.network)
                            .or(vip.map(|(network, _)| network))?
                            .clone();
                        Some(if sender.networks.contains(&network) {
                            Sign::LostPackets {
                                peer: peer.id.clone(),
                                network,
                                nodes: [from.node.clone()?, to.node.clone()?],
                            }
                        } else if sender.id == service.id {
                            Sign::WrongNetwork { peer: peer.id.clone(), network }
                        } else {
                            return None;
                        })
                    })
                })
            })
        };
        lost(service, peer).or_else(|| lost(peer, service))
    }
}
