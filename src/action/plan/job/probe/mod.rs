//! Plans for probing overlay networks from inside their tasks.
//!
//! A probe is a fixed script that runs like any other shell command, so it needs the shell grant
//! and is audited and cleaned up in the same way.

mod single;

use std::sync::Arc;

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Network, NodeId, Store, Task, TaskId,
    grant::{ClusterNo, ShellGrant},
    overlay::{PortTargets, ProbeTargets},
};

pub use self::single::{TaskProbe, host_connection_command, host_listeners_command};
use super::ShellPlan;
use crate::plan::{
    review::{ApprovalError, Approved, ConfirmMode, Confirmation, OutlineLine, PlanOutline},
    risk::Severity,
};

const SCRIPT: &str = concat!(include_str!("connect.sh"), include_str!("script.sh"));
const NODE_SCRIPT: &str = concat!(include_str!("connect.sh"), include_str!("node.sh"));
const LISTENERS_SCRIPT: &str = include_str!("listeners.sh");
/// The maximum number of probes in a plan. There is one for each node of each network.
const MAX_PROBES: usize = 256;
/// The word that confirms a probe on a production cluster.
const CONFIRMATION_WORD: &str = "probe";

/// The probes of one or more networks, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct ProbePlan {
    cluster: ClusterNo,
    pub probes: Vec<PlannedProbe>,
    /// The published ports to test, if the plan includes the ingress network.
    ports: Option<PortTargets>,
    /// For each service with such a port, the command that lists the sockets of one task.
    listeners: Vec<ShellPlan>,
    /// For each network, a sentence that describes its probes.
    pub descriptions: Vec<String>,
    pub confirm: ConfirmMode,
}

/// The probe of one network from one node.
#[derive(Clone, Debug)]
pub struct PlannedProbe {
    pub targets: Arc<ProbeTargets>,
    pub node: NodeId,
    /// The task that the probe runs in.
    pub source: TaskId,
    /// The command, or the reason that the task can't run commands.
    pub shell: Result<ShellPlan, String>,
}

/// Identifies a command that runs in a task, by its index in the plan.
#[derive(Clone, Copy, Debug)]
pub enum ProbeId {
    Network(usize),
    Listeners(usize),
}

/// The plan would have too many probes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Too many probes: skep runs at most {MAX_PROBES}, one for each node of each network.")]
pub struct TooManyProbes;

pub type ApprovedProbes = Approved<ProbePlan>;

impl ProbePlan {
    /// The side effects to show before the probes run.
    const WARNINGS: [&'static str; 2] = [
        "Each probe pings the network's tasks, resolves its service names, and opens a TCP \
         connection to each service that publishes a port.",
        "If a task has no sh or ping, a debug container from an image on its node runs the probe \
         as root and is then removed. No image is pulled.",
    ];

    /// Plans one probe on each node that runs a task of each network.
    ///
    /// # Errors
    /// Fails if that takes too many probes.
    pub fn new(
        grant: &ShellGrant,
        networks: &[&Network],
        store: &Store,
    ) -> Result<Self, TooManyProbes> {
        let confirm = if grant.requires_typed_confirmation() {
            ConfirmMode::Type(CONFIRMATION_WORD.into())
        } else {
            ConfirmMode::Yes
        };
        let mut probes = Vec::new();
        let mut descriptions = Vec::new();
        for network in networks {
            let sources = sources(store, network);
            if sources.is_empty() {
                continue;
            }
            if probes.len() + sources.len() > MAX_PROBES {
                return Err(TooManyProbes);
            }
            let targets = Arc::new(ProbeTargets::new(store, network));
            let mut command: Vec<String> = ["sh", "-c", SCRIPT, "probe"].map(str::to_owned).into();
            command.extend(targets.arguments());
            let names: Vec<String> =
                sources.iter().map(|(_, task)| store.task_name(task)).collect();
            descriptions.push(format!(
                "{}: test {} from inside {}.",
                network.name,
                pluralize(targets.tasks.len(), "task", "tasks"),
                name_list(names.iter().map(String::as_str)),
            ));
            for (node, task) in sources {
                let mut shell = ShellPlan::new(grant, task, command.clone(), store);
                if let Ok(shell) = &mut shell {
                    shell.confirm = confirm.clone();
                }
                probes.push(PlannedProbe {
                    targets: Arc::clone(&targets),
                    node: node.clone(),
                    source: task.id.clone(),
                    shell: shell.map_err(|refusal| refusal.to_string()),
                });
            }
        }
        let has_ingress = networks.iter().any(|network| network.ingress);
        let ports = has_ingress.then(|| PortTargets::new(store)).filter(|t| !t.ports.is_empty());
        let mut listeners = Vec::new();
        if let Some(targets) = &ports {
            let command = ["sh", "-c", LISTENERS_SCRIPT].map(str::to_owned);
            for service in targets.services() {
                let tasks = store.tasks_of(service).filter(|task| store.is_serving(task));
                let oldest = tasks.min_by_key(|task| (task.since, &task.id));
                let shell =
                    oldest.and_then(|t| ShellPlan::new(grant, t, command.to_vec(), store).ok());
                listeners.extend(shell.map(|mut shell| {
                    shell.confirm = confirm.clone();
                    shell
                }));
            }
            descriptions.push(format!(
                "Connect to {} from each node's host, and list the listening sockets in {}.",
                pluralize(targets.ports.len(), "published port", "published ports"),
                name_list(listeners.iter().map(|shell| shell.name.as_str())),
            ));
        }
        Ok(Self { cluster: grant.cluster(), probes, ports, listeners, descriptions, confirm })
    }

    /// Returns true if there is nothing to probe.
    pub fn is_empty(&self) -> bool {
        self.probes.is_empty() && self.ports.is_none()
    }

    pub fn outline(&self, title: &str) -> PlanOutline {
        PlanOutline {
            warnings: Self::WARNINGS.map(|warning| (Severity::Note, warning.to_owned())).into(),
            changes: self.descriptions.iter().cloned().map(OutlineLine::Item).collect(),
            confirm: Some(self.confirm.clone()),
            verb: "probe",
            ..PlanOutline::new(title, &self.summary())
        }
    }

    pub fn summary(&self) -> String {
        let probes = pluralize(self.probes.len(), "probe", "probes");
        if self.probes.is_empty() && self.ports.is_some() {
            return "Test the published ports. No service is changed.".into();
        }
        let ports = if self.ports.is_some() { ", and test the published ports" } else { "" };
        format!("Run {probes}, one on each node of a network{ports}. No service is changed.")
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve(
        self,
        grant: &ShellGrant,
        confirmation: &Confirmation,
    ) -> Result<ApprovedProbes, ApprovalError> {
        self.confirm.check(self.cluster, grant, confirmation)?;
        Ok(Approved::new(self))
    }
}

/// Returns the oldest task on each node, which is the least likely to stop during the probe.
fn sources<'s>(store: &'s Store, network: &'s Network) -> Vec<(&'s NodeId, &'s Task)> {
    let tasks = store.serving_tasks(&network.id);
    let mut sources: Vec<(&NodeId, &Task)> =
        tasks.filter_map(|task| Some((task.node.as_ref()?, task))).collect();
    sources.shared_sort_by_key(|&(node, task)| (store.hostname(node), node, task.since, &task.id));
    sources.dedup_by_key(|(node, _)| *node);
    sources
}

impl ApprovedProbes {
    pub fn probes(&self) -> &[PlannedProbe] {
        &self.plan().probes
    }

    pub fn ports(&self) -> Option<&PortTargets> {
        self.plan().ports.as_ref()
    }

    pub fn listeners(&self) -> &[ShellPlan] {
        &self.plan().listeners
    }

    /// Returns the shell command that connects to the published ports on `node`'s host, or `None`
    /// if the node has no usable address. The command contains only an address and numbers.
    pub fn node_command(&self, node: &NodeId) -> Option<String> {
        let targets = self.ports()?;
        let address = (*targets.nodes.get(node)?)?;
        let ports = targets.ports.iter().filter(|port| port.nodes.contains(node));
        let ports: Vec<String> = ports.map(|port| port.published.to_string()).collect();
        Some(format!("set -- {address} {}\n{NODE_SCRIPT}", ports.join(" ")))
    }

    /// Returns the command of a probe. If `debug_image` is set, the command runs in
    /// a debug container.
    ///
    /// # Errors
    /// Returns the reason that the probe can't run.
    pub fn shell(
        &self,
        id: ProbeId,
        debug_image: Option<String>,
    ) -> Result<Approved<ShellPlan>, String> {
        let shell = match id {
            ProbeId::Network(index) => {
                self.plan().probes.get(index).map(|probe| probe.shell.clone())
            }
            ProbeId::Listeners(index) => self.plan().listeners.get(index).cloned().map(Ok),
        };
        let mut shell = shell.ok_or("not part of the plan")??;
        shell.debug_image = debug_image;
        Ok(Approved::new(shell))
    }
}
