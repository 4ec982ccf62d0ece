//! Plans for running a shell or another command in a task's container.

use std::sync::Arc;

use skep_cluster::{
    NodeId, ServiceId, Store, Task, TaskId, TaskState,
    grant::{ClusterNo, ShellGrant},
    spec::HiddenValues,
};

use crate::{
    plan::{
        review::{ApprovalError, Approved, ConfirmMode, Confirmation, OutlineLine, PlanOutline},
        risk::Severity,
    },
    spec::mask::mask_command,
};

/// The default command, which runs bash if it is installed and sh otherwise.
const DEFAULT_SHELL: [&str; 3] =
    ["sh", "-c", "command -v bash >/dev/null 2>&1 && exec bash; exec sh"];

/// The container of a running task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskContainer {
    pub task: TaskId,
    pub service: ServiceId,
    /// The task's name, such as `web.2`.
    pub name: String,
    pub node: NodeId,
    /// The node's name.
    pub host: String,
    /// The container's ID.
    pub id: Arc<str>,
}

impl TaskContainer {
    pub(in crate::plan) fn locate(task: &Task, store: &Store) -> Result<Self, ShellRefusal> {
        let name = store.task_name(task);
        if !store.is_running(task) {
            let node = task.node.as_ref().and_then(|id| store.node(id));
            return Err(match node.filter(|node| !node.is_up()) {
                Some(node) => {
                    ShellRefusal::NodeDown { task: name, node: node.hostname.to_string() }
                }
                None => ShellRefusal::NotRunning { task: name, state: task.state.clone() },
            });
        }
        let (Some(container), Some(node)) = (task.container.clone(), task.node.clone()) else {
            return Err(ShellRefusal::NoContainer { task: name });
        };
        let service = task.service.clone();
        let host = store.node_label(&node);
        Ok(Self { task: task.id.clone(), service, name, node, host, id: container })
    }

    /// Returns the container ID, truncated as Docker prints it.
    pub fn short_id(&self) -> &str {
        short_id(&self.id)
    }
}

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
    pub debug_image: Option<String>,
    /// Whether there are other images to try if the debug image has no shell.
    has_fallback_images: bool,
    /// The values that the audit file must not repeat, even if the command has them.
    pub(crate) hidden: HiddenValues,
    pub confirm: ConfirmMode,
}

/// The reason why no command can run in a task's container.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShellRefusal {
    #[error("{task} is unreachable because node {node} is down")]
    NodeDown { task: String, node: String },
    #[error("{task} is not running (state: {state})")]
    NotRunning { task: String, state: TaskState },
    #[error("{task} has no container yet")]
    NoContainer { task: String },
    #[error(
        "{task} is on a Windows node, where skep can't stop the processes it starts. Run 'docker \
         exec -it {container} cmd' on {node}"
    )]
    Windows { task: String, node: String, container: String },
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
    ) -> Result<Self, ShellRefusal> {
        let mut plan = Self::for_task(grant.cluster(), task, command, store)?;
        if grant.requires_typed_confirmation() {
            plan.confirm = ConfirmMode::Type(plan.name.clone());
        }
        Ok(plan)
    }

    /// Like [`Self::new`], for a plan that is confirmed as part of another one.
    pub(in crate::plan) fn for_task(
        cluster: ClusterNo,
        task: &Task,
        command: Vec<String>,
        store: &Store,
    ) -> Result<Self, ShellRefusal> {
        let TaskContainer { task, service, name, node, host, id } =
            TaskContainer::locate(task, store)?;
        if store.node(&node).is_some_and(|node| &*node.os == "windows") {
            let container = short_id(&id).to_owned();
            return Err(ShellRefusal::Windows { task: name, node: host, container });
        }
        Ok(Self {
            cluster,
            task,
            service,
            name,
            node,
            host,
            container: id,
            command,
            debug_image: None,
            has_fallback_images: false,
            hidden: store.hidden_values().clone(),
            confirm: ConfirmMode::Yes,
        })
    }

    /// Runs the command in a debug container instead, using the first of `images` that has a shell.
    #[must_use]
    pub fn debug_image(self, images: &[String]) -> Self {
        let image = images.first().cloned().unwrap_or_default();
        Self { debug_image: Some(image), has_fallback_images: images.len() > 1, ..self }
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
    pub fn argv(&self) -> Vec<String> {
        if self.is_shell() { DEFAULT_SHELL.map(str::to_owned).into() } else { self.command.clone() }
    }

    /// Formats the command for display and for the audit file, with secrets masked.
    pub fn display_command(&self) -> String {
        if self.is_shell() {
            return "bash, else sh".into();
        }
        mask_command(&self.command)
    }

    /// Returns the container ID, truncated as Docker prints it.
    pub fn short_container_id(&self) -> &str {
        short_id(&self.container)
    }

    pub fn outline(&self) -> PlanOutline {
        let fields = [
            ("task", self.name.clone()),
            ("node", self.host.clone()),
            ("container", self.short_container_id().to_owned()),
            ("command", self.display_command()),
        ];
        let summary = "The session is recorded in the audit log.";
        PlanOutline {
            warnings: self.warnings().into_iter().map(|text| (Severity::Caution, text)).collect(),
            changes: fields.map(|(label, value)| OutlineLine::Field(label, value)).into(),
            confirm: Some(self.confirm.clone()),
            verb: "open",
            ..PlanOutline::new(&format!("shell in {}", self.name), summary)
        }
    }

    /// Returns the warnings to show before the command runs.
    pub fn warnings(&self) -> Vec<String> {
        let raw_output_warning = "Container output reaches your terminal unfiltered, as with \
            docker exec.";
        let Some(image) = &self.debug_image else { return vec![raw_output_warning.into()] };
        let fallback = if self.has_fallback_images {
            " (or an older local image if it has no shell)"
        } else {
            ""
        };
        vec![
            format!(
                "This starts a debug container from {image}{fallback} as root, sharing the task's \
                 processes and network. The task's files are in /proc/1/root."
            ),
            "No image is pulled, and the debug container is removed on exit.".into(),
            raw_output_warning.into(),
        ]
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve(
        self,
        grant: &ShellGrant,
        confirmation: &Confirmation,
    ) -> Result<Approved<ShellPlan>, ApprovalError> {
        self.confirm.check(self.cluster, grant, confirmation)?;
        Ok(Approved::new(self))
    }
}

fn short_id(container: &str) -> &str {
    container.char_indices().nth(12).map_or(container, |(index, _)| &container[..index])
}
