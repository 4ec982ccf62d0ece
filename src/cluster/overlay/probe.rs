//! The targets and the results of a probe, which tests an overlay network from inside a task.

use std::{
    collections::{BTreeSet, HashMap},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use skep_base::sort::SharedSort;

use super::{ConnectResult, StandaloneContainer, ports::parse_socket};
use crate::{EndpointMode, Network, NetworkId, NodeId, Service, ServiceId, Store, TaskId};

/// The maximum number of tasks that one probe pings.
const MAX_TASKS: usize = 128;
/// The maximum number of standalone containers that one probe pings.
const MAX_CONTAINERS: usize = 32;
/// The maximum number of services whose names and virtual IPs one probe tests.
const MAX_SERVICES: usize = 16;

/// The network option that tells Docker the MTU between the nodes.
const MTU_OPTION: &str = "com.docker.network.driver.mtu";
const DEFAULT_MTU: u16 = 1_500;
/// The bytes that VXLAN (50), IPv4 (20) and ICMP (8) add to the payload of a ping.
const PING_OVERHEAD: u16 = 78;

/// Everything that the probes of one network test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeTargets {
    pub network: NetworkId,
    /// The size of the largest packet that the network sends between nodes.
    pub mtu: u16,
    pub tasks: Vec<TaskTarget>,
    /// One standalone container on each node that has no task on the network.
    pub containers: Vec<StandaloneContainer>,
    pub services: Vec<ServiceTarget>,
    /// The numbers of tasks and of services that exceed the limits.
    pub omitted: (usize, usize),
    /// The newest Raft index among all tasks. A task with a higher one has changed since.
    pub version: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskTarget {
    pub id: TaskId,
    pub node: NodeId,
    pub address: IpAddr,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceTarget {
    pub id: ServiceId,
    /// The DNS name, as `SERVICE.NETWORK`, which is unambiguous for a task on several networks.
    pub name: String,
    /// The virtual IP, or `None` for DNS round-robin.
    pub vip: Option<IpAddr>,
    /// The addresses of the serving tasks.
    pub addresses: BTreeSet<IpAddr>,
    /// A TCP port that the tasks are known to listen on, because the service publishes it.
    pub port: Option<u32>,
}

impl ProbeTargets {
    pub fn new(store: &Store, network: &Network) -> Self {
        let mut tasks: Vec<TaskTarget> = Vec::new();
        for task in store.serving_tasks(&network.id) {
            if let (Some(node), Some(address)) = (task.node.clone(), task.address_on(&network.id)) {
                tasks.push(TaskTarget { id: task.id.clone(), node, address });
            }
        }
        // Take one task from each node in turn, so that the limit leaves out no node.
        tasks.shared_sort_by_key(|task| task.address);
        let mut counts: HashMap<NodeId, usize> = HashMap::new();
        tasks.shared_sort_by_cached_key(|task| {
            *counts.entry(task.node.clone()).and_modify(|count| *count += 1).or_default()
        });
        let mut containers: Vec<_> = store.standalone_containers(&network.id).cloned().collect();
        let mut hosts: BTreeSet<NodeId> = tasks.iter().map(|task| task.node.clone()).collect();
        containers.retain(|container| hosts.insert(container.node.clone()));
        containers.truncate(MAX_CONTAINERS);
        // The ingress network has no DNS names.
        let users = store.relations().on_network(&network.id).iter().filter(|_| !network.ingress);
        let mut services: Vec<ServiceTarget> =
            users.filter_map(|id| ServiceTarget::new(store, network, store.service(id)?)).collect();
        let omitted =
            (tasks.len().saturating_sub(MAX_TASKS), services.len().saturating_sub(MAX_SERVICES));
        tasks.truncate(MAX_TASKS);
        services.truncate(MAX_SERVICES);
        let mtu = network.options.iter().find(|(key, _)| &**key == MTU_OPTION);
        let mtu = mtu.and_then(|(_, value)| value.parse::<u16>().ok());
        Self {
            network: network.id.clone(),
            mtu: mtu.filter(|mtu| *mtu > PING_OVERHEAD).unwrap_or(DEFAULT_MTU),
            tasks,
            containers,
            services,
            omitted,
            version: store.tasks().map(|task| task.version).max().unwrap_or_default(),
        }
    }

    /// Returns the arguments of the probe script.
    pub fn arguments(&self) -> Vec<String> {
        let mut arguments = vec![(self.mtu - PING_OVERHEAD).to_string()];
        arguments.extend(self.tasks.iter().map(|task| format!("ping {}", task.address)));
        arguments.extend(self.containers.iter().map(|c| format!("ping {}", c.address)));
        for service in &self.services {
            arguments.push(format!("name {}", service.name));
            arguments.push(format!("name {}", service.tasks_name()));
            if let (Some(vip), Some(port), Some(task)) =
                (service.vip, service.port, service.addresses.first())
            {
                arguments.push(format!("vip {vip} {port} {task}"));
            }
        }
        arguments
    }
}

impl ServiceTarget {
    /// Returns `None` if the service has no serving task, or if its name is not a plain DNS name.
    fn new(store: &Store, network: &Network, service: &Service) -> Option<Self> {
        let name = format!("{}.{}", service.name, network.name);
        let is_plain = name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
        let tasks = store.tasks_of(&service.id).filter(|task| store.is_serving(task));
        let addresses: BTreeSet<IpAddr> =
            tasks.filter_map(|task| task.address_on(&network.id)).filter(IpAddr::is_ipv4).collect();
        let vip = service.vips.iter().find(|(id, _)| *id == network.id);
        let vip = vip.and_then(|(_, cidr)| cidr.split('/').next()?.parse::<IpAddr>().ok());
        let port = service.ports.iter().find(|port| &*port.protocol == "tcp");
        (is_plain && !addresses.is_empty()).then(|| Self {
            id: service.id.clone(),
            name,
            vip: vip.filter(|_| service.endpoint_mode != EndpointMode::RoundRobin),
            addresses,
            port: port.map(|port| port.target),
        })
    }

    /// Returns the DNS name that resolves to the addresses of all tasks.
    pub fn tasks_name(&self) -> String {
        format!("tasks.{}", self.name)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PingResult {
    /// Small and large packets were answered.
    Ok,
    /// Only small packets were answered.
    SmallOnly,
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VipResult {
    Ok,
    /// A task accepted a connection directly, but none did through the virtual IP.
    Lost,
    /// The kernel has no IPVS, which implements virtual IPs.
    NoIpvs,
    /// The direct connection to a task failed too, or the image has neither `nc` nor Bash.
    NoListener,
}

/// The results that a probe script printed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProbeOutput {
    pub pings: HashMap<IpAddr, PingResult>,
    /// The addresses that each name resolved to.
    pub names: HashMap<String, BTreeSet<IpAddr>>,
    pub vips: HashMap<IpAddr, VipResult>,
    /// True if the node's kernel has no IPVS.
    pub lacks_ipvs: bool,
    pub ports: HashMap<u32, ConnectResult>,
    /// Whether a TCP connection to each task address succeeded.
    pub tasks: HashMap<IpAddr, bool>,
    /// True if the host that ran the script does not have the node's address.
    pub is_foreign_address: bool,
    pub listeners: Vec<SocketAddr>,
}

impl ProbeOutput {
    /// Parses the script's output. Returns `None` if the script did not run to its end.
    pub fn parse(text: &str) -> Option<Self> {
        let mut output = Self::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.as_slice() {
                ["ping", address, result] => {
                    let result = match *result {
                        "ok" => PingResult::Ok,
                        "small" => PingResult::SmallOnly,
                        "lost" => PingResult::Lost,
                        _ => return None,
                    };
                    output.pings.insert(address.parse().ok()?, result);
                }
                ["vip", address, result] => {
                    let result = match *result {
                        "ok" => VipResult::Ok,
                        "lost" => VipResult::Lost,
                        "no-ipvs" => VipResult::NoIpvs,
                        "no-listener" => VipResult::NoListener,
                        _ => return None,
                    };
                    output.vips.insert(address.parse().ok()?, result);
                }
                // The rest is the output of `getent` or `nslookup`, which also prints the loopback
                // address of the DNS server.
                ["name", name, answer @ ..] => {
                    let addresses = answer.iter().filter_map(|word| word.parse::<Ipv4Addr>().ok());
                    let addresses = addresses.filter(|address| !address.is_loopback());
                    output.names.insert((*name).to_owned(), addresses.map(IpAddr::V4).collect());
                }
                ["port", port, result] => {
                    let result = match *result {
                        "ok" => ConnectResult::Forwarded,
                        "local" => ConnectResult::Local,
                        "failed" => ConnectResult::Failed,
                        _ => return None,
                    };
                    output.ports.insert(port.parse().ok()?, result);
                }
                ["task", address, result] => {
                    output.tasks.insert(address.parse().ok()?, *result == "ok");
                }
                ["listen", socket] => output.listeners.push(parse_socket(socket)?),
                ["foreign-address"] => output.is_foreign_address = true,
                ["no-ipvs"] => output.lacks_ipvs = true,
                ["end"] => return Some(output),
                _ => {}
            }
        }
        None
    }
}

/// The probe of one network from one node.
#[derive(Clone, Debug)]
pub struct ProbeRun {
    pub targets: Arc<ProbeTargets>,
    pub node: NodeId,
    /// The task whose network namespace the probe used.
    pub source: TaskId,
    /// The results, or the reason that the probe could not run.
    pub output: Result<ProbeOutput, String>,
}
