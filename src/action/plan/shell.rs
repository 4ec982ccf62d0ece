//! Plans for running a shell or another command in a task's container.

use std::sync::Arc;

use super::{Confirm, Confirmation, NotApproved};
use crate::{
    cluster::{NodeId, ServiceId, Store, Task, TaskId},
    grant::{ClusterNo, ShellGrant},
    text::quote,
};

/// The default command, which runs bash if it is installed and sh otherwise.
const SHELL: [&str; 3] = ["sh", "-c", "command -v bash >/dev/null 2>&1 && exec bash; exec sh"];

/// A command to run in a task's container, awaiting confirmation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellPlan {
    cluster: ClusterNo,
    pub task: TaskId,
    pub service: ServiceId,
    /// The task's name, such as `web.2`.
    pub name: String,
    pub node: NodeId,
    /// The node's name.
    pub host: String,
    /// The container's ID.
    pub container: Arc<str>,
    /// The program and its arguments. Empty for the default shell.
    pub command: Vec<String>,
    /// If set, the command runs in a debug container created from this image.
    pub beside: Option<String>,
    /// Whether there are other images to try if the debug image has no shell.
    has_others: bool,
    pub confirm: Confirm,
}

/// A shell plan that the user has confirmed. Only [`ShellPlan::approve`] can create one.
#[derive(Clone, Debug)]
pub struct ApprovedShell {
    plan: ShellPlan,
}

impl ApprovedShell {
    pub fn plan(&self) -> &ShellPlan {
        &self.plan
    }
}

impl ShellPlan {
    /// Plans running `command` in a task's container. An empty command starts a shell.
    ///
    /// # Errors
    /// Fails if the task has no running container or is on a Windows node.
    pub fn new(
        grant: &ShellGrant,
        task: &Task,
        command: Vec<String>,
        store: &Store,
    ) -> Result<Self, String> {
        let name = store.task_name(task);
        if !store.is_running(task) {
            let state = task.state.word();
            let node = task.node.as_ref().and_then(|id| store.node(id));
            return Err(match node.filter(|node| !node.is_up()) {
                Some(node) => {
                    format!("{name} is unreachable because node {} is down", node.hostname)
                }
                None => format!("{name} is not running (state: {state})"),
            });
        }
        let (Some(container), Some(node)) = (task.container.clone(), task.node.clone()) else {
            return Err(format!("{name} has no container yet"));
        };
        if store.node(&node).is_some_and(|node| &*node.os == "windows") {
            let host = store.node_label(&node);
            return Err(format!(
                "{name} is on a Windows node, where skep can't stop the processes it starts. Run \
                 'docker exec -it {} cmd' on {host}",
                short(&container)
            ));
        }
        let confirm = if grant.wants_typing() { Confirm::Type(name.clone()) } else { Confirm::Yes };
        Ok(Self {
            cluster: grant.cluster(),
            task: task.id.clone(),
            service: task.service.clone(),
            host: store.node_label(&node),
            name,
            node,
            container,
            command,
            beside: None,
            has_others: false,
            confirm,
        })
    }

    /// Runs the command in a debug container instead, using the first of `images` that has a shell.
    #[must_use]
    pub fn beside(self, images: &[String]) -> Self {
        let image = images.first().cloned().unwrap_or_default();
        Self { beside: Some(image), has_others: images.len() > 1, ..self }
    }

    /// Returns the cluster that the task belongs to.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Returns true if the plan runs the default shell instead of a user-supplied command.
    pub fn is_shell(&self) -> bool {
        self.command.is_empty()
    }

    /// Returns the program and its arguments.
    pub fn words(&self) -> Vec<String> {
        if self.is_shell() { SHELL.map(str::to_owned).into() } else { self.command.clone() }
    }

    /// Formats the command for display and for the audit file.
    pub fn shown(&self) -> String {
        if self.is_shell() {
            return "bash, else sh".into();
        }
        self.command.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ")
    }

    /// Returns the container ID, truncated as Docker prints it.
    pub fn short_container(&self) -> &str {
        short(&self.container)
    }

    /// Returns the warnings to show before the command runs.
    pub fn warnings(&self) -> Vec<String> {
        let raw = "Container output reaches your terminal unfiltered, as with docker exec.";
        let Some(image) = &self.beside else { return vec![raw.into()] };
        let or = match self.has_others {
            true => " (or an older local image if it has no shell)",
            false => "",
        };
        vec![
            format!(
                "This starts a debug container from {image}{or} as root, sharing the task's processes \
                 and network. The task's files are in /proc/1/root."
            ),
            "No image is pulled, and the debug container is removed on exit.".into(),
            raw.into(),
        ]
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve(
        self,
        grant: &ShellGrant,
        answer: &Confirmation,
    ) -> Result<ApprovedShell, NotApproved> {
        self.confirm.check(self.cluster, grant, answer)?;
        Ok(ApprovedShell { plan: self })
    }
}

fn short(container: &str) -> &str {
    container.char_indices().nth(12).map_or(container, |(at, _)| &container[..at])
}
