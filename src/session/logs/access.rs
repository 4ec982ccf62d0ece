//! Opens task logs through the manager and container logs through the node's own engine.

use crate::{
    engine::{Engine, EngineError, LogRequest, LogStream},
    session::{nodes::NodeEngines, protocol::LogWriterId},
};

/// The engines from which logs are read.
#[derive(Clone, Debug)]
pub(in crate::session) struct LogAccess {
    /// The manager in use.
    pub manager: Engine,
    /// The engines of the nodes, or `None` if only task logs are read.
    pub nodes: Option<NodeEngines>,
}

impl LogAccess {
    /// Returns the manager's endpoint.
    pub fn endpoint(&self) -> String {
        self.manager.endpoint().to_string()
    }

    /// Opens a log on the engine that serves it.
    pub async fn open(
        &self,
        of: &LogWriterId,
        request: LogRequest,
    ) -> Result<LogStream, EngineError> {
        match (of, &self.nodes) {
            (LogWriterId::Task(task), _) => self.manager.task_logs(task, request).await,
            (LogWriterId::Container(node, container), Some(nodes)) => {
                let engine = nodes.engine(node).await;
                let engine = engine.map_err(|no| EngineError::OutOfReach { said: no.why })?;
                engine.container_logs(container, request).await
            }
            (LogWriterId::Container(..), None) => {
                Err(EngineError::OutOfReach { said: "only task logs are available here".into() })
            }
        }
    }
}
