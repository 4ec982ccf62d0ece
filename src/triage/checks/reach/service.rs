//! Traces a connection from a service to a host name.

use std::net::IpAddr;

use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Service, Store, Task,
    history::are_all_tasks_crashing,
    overlay::{ConnectResult, ProbeOutput},
    wiring::{FaultStage, HostReference, Origin, SocketCheck, Topology},
};

use super::{ReachReport, Step, StepKind, StepState, Verdict};
use crate::checks::network_check::IssueKind;

/// The maximum number of the server's tasks that a test connects to directly.
const MAX_TASKS: usize = 8;

/// A TCP connection to open from inside a task.
#[derive(Clone, Debug)]
pub struct ConnectionTest<'s> {
    pub source: &'s Task,
    pub host: String,
    /// The port, or `None` to resolve the name only.
    pub port: Option<u16>,
    /// The server's tasks, with their addresses on a network that the source is on.
    pub tasks: Vec<(&'s Task, IpAddr)>,
}

impl<'s> ConnectionTest<'s> {
    pub(super) fn new(
        store: &'s Store,
        source: &'s Task,
        server: Option<&Service>,
        (host, port): (String, Option<u16>),
    ) -> Self {
        let address = |task: &'s Task| {
            let networks = task.spec.networks.iter();
            let mut shared = networks.filter(|id| source.address_on(id).is_some());
            Some((task, shared.find_map(|id| task.address_on(id))?))
        };
        let tasks = server.into_iter().flat_map(|server| store.tasks_of(&server.id));
        let mut tasks: Vec<_> = tasks.filter(|t| store.is_serving(t)).filter_map(address).collect();
        tasks.shared_sort_by_key(|(task, _)| (task.slot, &task.node));
        tasks.truncate(MAX_TASKS);
        Self { source, host, port, tasks }
    }

    /// Interprets the test's `output`, or the reason that it could not run.
    pub(super) fn step(&self, store: &Store, output: Result<ProbeOutput, String>) -> Step {
        let kind = StepKind::Connection;
        let host = &self.host;
        let source = store.task_name(self.source);
        let output = match output {
            Ok(output) => output,
            Err(reason) => return Step::new(kind, StepState::NotTested, reason),
        };
        let result = self.port.and_then(|port| output.ports.get(&port.into()));
        let is_connected = result.is_some_and(|result| *result != ConnectResult::Failed);
        let is_unresolved = output.names.get(host).is_some_and(|addresses| addresses.is_empty());
        if is_unresolved && !is_connected && host.parse::<IpAddr>().is_err() {
            let fix = if self.tasks.is_empty() {
                "No service has that name. Check its spelling."
            } else {
                "Run skep network check to test service discovery."
            };
            return Step::failed(StepKind::Name, format!("{source} can't resolve {host}"), fix);
        }
        let Some(port) = self.port else {
            let step = Step::new(kind, StepState::NotTested, "the port is unknown");
            return Step { fix: format!("Name it, as in {host}:8080."), ..step };
        };
        if result.is_none() {
            let reason = format!("{source} has neither nc nor Bash to open a connection with");
            return Step::new(kind, StepState::NotTested, reason);
        }
        let has_failed =
            |(_, address): &&(&Task, IpAddr)| output.tasks.get(address) == Some(&false);
        let failed: Vec<&Task> =
            self.tasks.iter().filter(has_failed).map(|(task, _)| *task).collect();
        if !failed.is_empty() {
            let names: Vec<String> = failed.iter().map(|task| store.task_name(task)).collect();
            let names = name_list(names.iter().map(String::as_str));
            let fix = if failed.iter().all(|task| task.node != self.source.node) {
                "Run skep network check --probe to test the path between their nodes."
            } else {
                "Check that the server listens on that port. See its logs."
            };
            return Step::failed(
                kind,
                format!("{source} can't connect to {names} on port {port}"),
                fix,
            );
        }
        if is_connected {
            return Step::new(kind, StepState::Ok, format!("{source} connected to {host}:{port}"));
        }
        if self.tasks.is_empty() {
            let fix = "Check the host, the port and any firewall between them.";
            return Step::failed(kind, format!("{source} can't connect to {host}:{port}"), fix);
        }
        let issue = if output.lacks_ipvs { IssueKind::NoIpvs } else { IssueKind::VirtualIp };
        let text = format!("{source} reaches the tasks of {host}, but not its virtual IP");
        Step { fault: Some(issue.id()), ..Step::failed(kind, text, issue.hint()) }
    }
}

/// The steps of a connection from a service. The trace ends at the first step that fails.
#[derive(Debug)]
pub struct ServiceTrace<'s> {
    store: &'s Store,
    source: Option<&'s Task>,
    host: String,
    port: Option<u16>,
    /// The service that the name stands for, or `None` for an external host.
    server: Option<&'s Service>,
    steps: Vec<Step>,
}

impl<'s> ServiceTrace<'s> {
    /// Checks everything that the store can show. `source` is the client's task, if it has one.
    pub fn new(
        store: &'s Store,
        (client, source): (&'s Service, Option<&'s Task>),
        (host, port): (&str, Option<u16>),
    ) -> Self {
        let topology = Topology::of(store);
        let lowercase = host.to_ascii_lowercase();
        let configured = client.wiring.references.iter().find(|known| *known.host == lowercase);
        let reference = configured.cloned().unwrap_or_else(|| HostReference {
            origin: Origin::Query,
            host: lowercase.into(),
            port: None,
        });
        let resolution = topology.resolve(client, &reference);
        let server = resolution.as_ref().and_then(|found| found.servers.first());
        let server = server.and_then(|s| store.service(&s.id)).or(store.service_by_name(host));
        let mut fault = resolution.and_then(|resolution| resolution.fault);
        let mut port = port.or(reference.port);
        // The client may know the server under another name, which has its own faults.
        for dependency in store.wiring().dependencies_of(&client.id) {
            if server.is_some_and(|s| *s.name == *host && dependency.servers.contains(&s.id)) {
                fault = fault.or(dependency.fault.clone());
                port = port.or(dependency.reference.port);
            }
        }
        let mut steps = Vec::new();
        if let Some(server) = server {
            let shared = topology.shared_networks(client, server).filter(|all| !all.is_empty());
            if let Some(shared) =
                shared.filter(|_| fault.as_ref().is_none_or(|f| f.stage() == FaultStage::Name))
            {
                let text =
                    format!("{} and {} share {}", client.name, server.name, name_list(shared));
                steps.push(Step::new(StepKind::Network, StepState::Ok, text));
            }
            steps.push(match &fault {
                Some(fault) if topology.uses_host_network(server) => {
                    let fix =
                        format!("{} uses the host network. Use its node's address.", server.name);
                    Step { fix, ..Step::from_fault(fault) }
                }
                Some(fault) => Step::from_fault(fault),
                None => Step::new(
                    StepKind::Name,
                    StepState::Ok,
                    format!("{host} is a name of {}", server.name),
                ),
            });
            steps.extend(fault.is_none().then(|| Step::tasks(StepKind::Tasks, server, store)));
        }
        Self { store, source, host: host.to_owned(), port, server, steps }
    }

    fn has_failed(&self) -> bool {
        self.steps.iter().any(Step::has_failed)
    }

    /// Returns the service whose sockets are needed next.
    pub fn server(&self) -> Option<&'s Service> {
        self.server.filter(|_| !self.has_failed())
    }

    /// Adds the server's sockets. Without a port, the test uses one that the server has opened.
    pub fn add_sockets(&mut self, check: &SocketCheck) {
        let Some(server) = self.server else { return };
        let routed = self.store.wiring().routes_to(&server.id).filter_map(|route| route.tcp_port());
        let routed: Vec<u16> = routed.filter_map(|port| port.try_into().ok()).collect();
        let listeners = check.listeners.iter().flatten().filter(|s| !is_docker_resolver(s.ip()));
        let best =
            listeners.min_by_key(|s| (s.ip().is_loopback(), !routed.contains(&s.port()), s.port()));
        self.port = self.port.or(best.map(|socket| socket.port())).or(routed.first().copied());
        self.steps.push(match (self.port.map(u32::from), &check.listeners) {
            (Some(port), _) => Step::socket(server, port, check, check.fault_on(port)),
            (None, Err(reason)) => Step::new(StepKind::Socket, StepState::NotTested, reason),
            (None, Ok(_)) => {
                let text = format!("{} listens on no TCP port", server.name);
                Step::failed(StepKind::Socket, text, "See its logs. skep does not test UDP.")
            }
        });
    }

    /// Returns the connection to test next.
    pub fn connection_test(&self) -> Option<ConnectionTest<'s>> {
        let source = self.source.filter(|_| !self.has_failed())?;
        Some(ConnectionTest::new(self.store, source, self.server, (self.host.clone(), self.port)))
    }

    /// Completes the trace with the result of its connection test, if it had one.
    pub fn finish(
        mut self,
        result: Option<(ConnectionTest<'_>, Result<ProbeOutput, String>)>,
    ) -> ReachReport {
        match result {
            Some((test, output)) => self.steps.push(test.step(self.store, output)),
            None if self.has_failed() => {}
            None => {
                let reason = "the client has no running task to connect from";
                self.steps.push(Step::new(StepKind::Connection, StepState::NotTested, reason));
            }
        }
        self.blame_crash_loop();
        let verdict = match self.steps.last().map(|step| step.state) {
            _ if self.has_failed() => Verdict::No,
            Some(StepState::Ok) => Verdict::Yes,
            _ => Verdict::NotFullyTested,
        };
        ReachReport { verdict, steps: self.steps, site: None }
    }

    /// Attributes a failure to the server's crash loop. A task that is listed as running can exit
    /// before the test, and its socket and its DNS record disappear with it.
    fn blame_crash_loop(&mut self) {
        if self.has_failed()
            && let Some(server) = self.server.filter(|s| are_all_tasks_crashing(s, self.store))
            && let Some(index) = self.steps.iter().position(|step| step.kind == StepKind::Tasks)
        {
            self.steps.truncate(index);
            let text = format!("{} is crash-looping", server.name);
            self.steps.push(Step::failed(StepKind::Tasks, text, "See its problems or its logs."));
        }
    }
}

/// Returns true for the address at which Docker's DNS server listens in every task.
fn is_docker_resolver(address: IpAddr) -> bool {
    address == IpAddr::from([127, 0, 0, 11])
}
