//! Opens task logs through the manager and container logs through the node's own engine.

use crate::{
    engine::{Engine, EngineError, LogRequest, LogStream},
    session::{nodes::NodeEngines, protocol::LogSourceId},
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
        source: &LogSourceId,
        request: LogRequest,
    ) -> Result<LogStream, EngineError> {
        match (source, &self.nodes) {
            (LogSourceId::Task(task), _) => self.manager.task_logs(task, request).await,
            (LogSourceId::Container(node, container), Some(nodes)) => {
                let engine = nodes.engine(node).await;
                let engine = engine
                    .map_err(|error| EngineError::NodeInaccessible { message: error.reason })?;
                engine.container_logs(container, request).await
            }
            (LogSourceId::Container(..), None) => Err(EngineError::NodeInaccessible {
                message: "only task logs are available here".into(),
            }),
        }
    }
}
