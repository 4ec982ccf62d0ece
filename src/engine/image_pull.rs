//! Makes nodes download an image, with nothing but a manager's socket.
//!
//! A temporary global service gives each node one task, which downloads the image and then fails to
//! start, because its command doesn't exist. It can't be a job, because Swarm retries those forever.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_cluster::{NodeId, Task, TaskState, Timestamp, grant::WriteGrant};

use crate::{
    Engine, EngineError, Result,
    helper_names::{PULL_MOUNT, PULL_PREFIX, is_helper_name, new_name},
};

const LABEL: &str = "skep.pull";
/// Constraints can only exclude nodes. With more to exclude, each node gets a service of its own.
const MAX_EXCLUDED_NODES: usize = 32;

/// How far one node has come. If Swarm has given it several tasks, the highest state counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PullState {
    /// The node is down or drained, so it gets no task of the change either.
    Withdrawn,
    /// The node has not been given its task.
    Unassigned,
    Downloading,
    Failed,
    Done,
}

impl PullState {
    fn of(task: &Task) -> Self {
        match task.state {
            TaskState::Rejected => Self::Failed,
            // Engine 29 reports the error and keeps trying.
            TaskState::Preparing if !task.err.is_empty() => Self::Failed,
            TaskState::Ready
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Complete
            | TaskState::Failed => Self::Done,
            _ if !task.is_wanted() => Self::Withdrawn,
            TaskState::Assigned | TaskState::Accepted | TaskState::Preparing => Self::Downloading,
            _ => Self::Unassigned,
        }
    }
}

/// A temporary service that makes nodes download an image.
#[derive(Clone, Debug)]
pub struct ImagePull {
    pub name: String,
    pub image: String,
    /// The nodes that get a task. They are unknown for the service of another process.
    pub nodes: BTreeSet<NodeId>,
    /// When the service was created, if it belongs to another process.
    pub created: Option<Timestamp>,
    constraints: Vec<String>,
    manager: Engine,
}

impl ImagePull {
    /// Prepares the services that get `image` onto `nodes`, in a Swarm that has `all_nodes`.
    pub fn prepare(
        (manager, grant): (&Engine, &WriteGrant),
        image: &str,
        nodes: BTreeSet<NodeId>,
        all_nodes: &[NodeId],
    ) -> Vec<Self> {
        let pull = |nodes, constraints| Self {
            name: new_name(PULL_PREFIX),
            image: image.to_owned(),
            nodes,
            created: None,
            constraints,
            manager: manager.for_writing(grant),
        };

        let excluded = all_nodes.iter().filter(|node| !nodes.contains(*node));
        let excluded = Vec::from_iter(excluded.map(|node| format!("node.id!={node}")));
        if excluded.len() <= MAX_EXCLUDED_NODES.max(nodes.len()) {
            return vec![pull(nodes, excluded)];
        }
        let only = |node: &NodeId| pull([node.clone()].into(), vec![format!("node.id=={node}")]);
        nodes.iter().map(only).collect()
    }

    /// Returns the services of this kind that exist in the Swarm.
    ///
    /// # Errors
    /// Fails if the services can't be listed.
    pub async fn list(manager: &Engine, grant: &WriteGrant) -> Result<Vec<Self>> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let services = manager.list_by_label("services", LABEL).await?;
        let pulls = services.iter().map(|service| Self {
            name: text(&service["Spec"]["Name"]),
            image: text(&service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]),
            nodes: BTreeSet::new(),
            created: Timestamp::parse(&text(&service["CreatedAt"])),
            constraints: Vec::new(),
            manager: manager.for_writing(grant),
        });
        Ok(pulls.filter(|pull| is_helper_name(&pull.name)).collect())
    }

    /// Creates the service.
    ///
    /// # Errors
    /// See [`Engine::create`].
    pub async fn start(&self, credentials: Option<&str>) -> Result<()> {
        let spec = json!({
            "Name": self.name,
            "Labels": { LABEL: "true" },
            "Mode": { "Global": {} },
            "EndpointSpec": { "Mode": "dnsrr" },
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": self.image,
                    "Command": [format!("{PULL_MOUNT}/{}", self.name)],
                    "Init": false,
                    "Healthcheck": { "Test": ["NONE"] },
                    "Mounts": [{ "Type": "tmpfs", "Target": PULL_MOUNT }],
                },
                "Placement": { "Constraints": self.constraints },
                "RestartPolicy": { "Condition": "none" },
                "LogDriver": { "Name": "none" },
            },
        });
        self.manager.create("services", &spec, credentials).await.map(drop)
    }

    /// Returns the state of each node that has a task.
    ///
    /// # Errors
    /// Fails if the tasks can't be listed, or with [`EngineError::NotFound`] if the service is gone.
    pub async fn states(&self) -> Result<BTreeMap<NodeId, PullState>> {
        let mut states = BTreeMap::new();
        for task in self.manager.helper_tasks(&self.name).await? {
            let Some(node) = task.node.clone() else { continue };
            let state = states.entry(node).or_insert(PullState::Withdrawn);
            *state = PullState::of(&task).max(*state);
        }
        Ok(states)
    }

    /// Removes the service, which cancels its downloads.
    ///
    /// # Errors
    /// Fails if the service may remain.
    pub async fn remove(&self) -> Result<()> {
        match self.manager.remove("services", &self.name).await {
            Err(EngineError::NotFound { .. }) => Ok(()),
            result => result,
        }
    }
}
