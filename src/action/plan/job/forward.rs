//! Plans for forwarding local ports to a service or a task.

use std::{
    fmt,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use skep_base::text::shell_quote;
use skep_cluster::{
    LookupError, ServiceId, ServiceOrTask, Store, TaskId,
    grant::{ClusterNo, ShellGrant},
};

use super::{ShellRefusal, TaskContainer};
use crate::plan::{
    review::{ApprovalError, Approved, ConfirmMode, Confirmation, OutlineLine, PlanOutline},
    risk::Severity,
};

/// The maximum number of ports in one forward.
const MAX_PORTS: usize = 32;

/// A port on 127.0.0.1 and the port of the task that it leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortMapping {
    /// The local port, or 0 to let the system choose a free one.
    pub local: u16,
    pub remote: u16,
}

impl FromStr for PortMapping {
    type Err = ForwardRefusal;

    /// Parses `PORT`, `LOCAL:PORT` or `:PORT`, each with an optional `/tcp`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ports = match text.split_once('/') {
            None => text,
            Some((ports, protocol)) if protocol.eq_ignore_ascii_case("tcp") => ports,
            Some(_) => return Err(ForwardRefusal::NotTcp(text.to_owned())),
        };
        let (local, remote) = ports.split_once(':').unwrap_or((ports, ports));
        let local = if local.is_empty() { Ok(0) } else { local.parse() };
        match (local, remote.parse()) {
            (Ok(local), Ok(remote)) if remote > 0 => Ok(Self { local, remote }),
            _ => Err(ForwardRefusal::InvalidPort(text.to_owned())),
        }
    }
}

impl fmt::Display for PortMapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.local, self.remote)
    }
}

/// The reason why a forward can't be planned.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardRefusal {
    #[error("invalid port '{0}': expected PORT or LOCAL:PORT, such as 5432 or 8080:80")]
    InvalidPort(String),
    #[error("invalid port '{0}': only TCP can be forwarded")]
    NotTcp(String),
    #[error("a forward needs 1 to {MAX_PORTS} ports")]
    PortCount,
    #[error("local port {0} is given twice")]
    DuplicatePort(u16),
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error("{0} has no running task")]
    NoRunningTask(String),
    #[error(transparent)]
    Task(#[from] ShellRefusal),
}

/// The service or task that a forward leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardTarget {
    /// The name of the service or the task.
    pub name: String,
    pub service: ServiceId,
    pub service_name: String,
    /// The only task to connect to, or `None` to follow the service from task to task.
    pub task: Option<TaskId>,
}

impl ForwardTarget {
    /// Finds the service, or else the task, that `query` names.
    ///
    /// # Errors
    /// Fails if nothing matches or nothing is running.
    pub fn find(query: &str, store: &Store) -> Result<Self, ForwardRefusal> {
        let task = match store.find_service_or_task(query)? {
            ServiceOrTask::Task(task) => task,
            ServiceOrTask::Service(service) => {
                let name = service.name.to_string();
                if !store.tasks_of(&service.id).any(|task| store.is_running(task)) {
                    return Err(ForwardRefusal::NoRunningTask(name));
                }
                let service = service.id.clone();
                return Ok(Self { service_name: name.clone(), name, service, task: None });
            }
        };
        let TaskContainer { task, service, name, .. } = TaskContainer::locate(task, store)?;
        let service_name = store.service(&service).map(|service| service.name.to_string());
        Ok(Self { name, service, service_name: service_name.unwrap_or_default(), task: Some(task) })
    }

    /// Returns the target ports of the service's published TCP ports.
    pub fn published_ports(&self, store: &Store) -> Vec<u16> {
        let ports = store.service(&self.service).into_iter().flat_map(|service| &service.ports);
        let ports = ports.filter(|port| &*port.protocol == "tcp");
        ports.filter_map(|port| port.target.try_into().ok()).collect()
    }
}

/// A port forward, awaiting confirmation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardPlan {
    cluster: ClusterNo,
    pub target: ForwardTarget,
    pub ports: Vec<PortMapping>,
}

/// A forward that may run. Only a [`ForwardPlan`] and a grant can create it.
pub type ApprovedForward = Approved<ForwardPlan, HelperConsent>;

/// Whether a forward may start helper containers. Clones share it, so that a later confirmation
/// reaches the running forward.
#[derive(Clone, Debug, Default)]
pub struct HelperConsent(Arc<AtomicBool>);

impl ApprovedForward {
    /// Returns true if the forward may start helper containers.
    pub fn allows_helper(&self) -> bool {
        self.grant().0.load(Ordering::Relaxed)
    }

    /// Allows the forward to start helper containers from now on.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn allow_helper(
        &self,
        grant: &ShellGrant,
        confirmation: &Confirmation,
    ) -> Result<(), ApprovalError> {
        let mode = ConfirmMode::Yes.for_grant(grant, &self.plan().target.name);
        mode.check(self.plan().cluster, grant, confirmation)?;
        self.grant().0.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl ForwardPlan {
    /// Plans a forward of `ports` to `target`.
    ///
    /// # Errors
    /// Fails if there are no ports, too many, or the same local port twice.
    pub fn new(
        cluster: ClusterNo,
        target: ForwardTarget,
        ports: Vec<PortMapping>,
    ) -> Result<Self, ForwardRefusal> {
        if !(1..=MAX_PORTS).contains(&ports.len()) {
            return Err(ForwardRefusal::PortCount);
        }
        for (index, port) in ports.iter().enumerate() {
            if port.local > 0 && ports[..index].iter().any(|other| other.local == port.local) {
                return Err(ForwardRefusal::DuplicatePort(port.local));
            }
        }
        Ok(Self { cluster, target, ports })
    }

    /// Returns the cluster that the target belongs to.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Returns the equivalent skep command. Docker has none.
    pub fn command(&self) -> String {
        let ports: Vec<String> = self.ports.iter().map(PortMapping::to_string).collect();
        format!("skep port-forward {} {}", shell_quote(&self.target.name), ports.join(" "))
    }

    pub fn outline(&self) -> PlanOutline {
        let name = &self.target.name;
        let summary = match self.target.task {
            Some(_) => "The forward ends when the task stops.",
            None => "The forward follows the service across restarts and moves.",
        };
        let line = |port: &PortMapping| {
            OutlineLine::Item(match port.local {
                0 => format!("a free port on 127.0.0.1 → {name}:{}", port.remote),
                local => format!("127.0.0.1:{local} → {name}:{}", port.remote),
            })
        };
        let notes = [
            "Every user of this machine can connect. The forward is recorded in the audit log.",
            "If the port can't be reached from the node, skep starts a helper container. The \
             server then sees a client on localhost, which some trust without a password.",
        ];
        PlanOutline {
            warnings: notes.map(|note| (Severity::Note, note.to_owned())).into(),
            changes: self.ports.iter().map(line).collect(),
            commands: vec![self.command()],
            confirm: Some(ConfirmMode::Yes),
            confirm_name: Some(name.clone()),
            verb: "forward",
            ..PlanOutline::new(&format!("forward to {name}"), summary)
        }
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve(
        self,
        grant: &ShellGrant,
        confirmation: &Confirmation,
    ) -> Result<ApprovedForward, ApprovalError> {
        let approved = Approved::with_grant(self, HelperConsent::default());
        approved.allow_helper(grant, confirmation)?;
        Ok(approved)
    }

    /// Approves the plan without a confirmation. Such a forward creates no container.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or for a production cluster.
    pub fn approve_without_helper(
        self,
        grant: &ShellGrant,
    ) -> Result<ApprovedForward, ApprovalError> {
        ConfirmMode::Yes.check(self.cluster, grant, &Confirmation::Yes)?;
        Ok(Approved::with_grant(self, HelperConsent::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_may_name_tcp_but_no_other_protocol() {
        for (text, local) in [("80/tcp", 80), ("8080:80/TCP", 8080), (":80/tcp", 0)] {
            assert_eq!(text.parse(), Ok(PortMapping { local, remote: 80 }));
        }
        assert_eq!("53/udp".parse::<PortMapping>(), Err(ForwardRefusal::NotTcp("53/udp".into())));
    }
}
