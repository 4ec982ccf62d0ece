//! The reads that the nodes can serve without a manager, and the shells on nodes.

use std::{slice::from_ref, sync::Arc};

use futures_util::{Stream, StreamExt, stream};
use serde_json::Value;
use skep_action::plan::{Approved, HostShellPlan, ShellPlan};
use skep_cluster::{
    ContainerId, NodeId,
    hosts::{NodeFacts, NodeQuery},
    usage::OtherUsage,
    wiring::{SocketCheck, SocketQuery},
};
use skep_engine::TerminalSize;
use skep_state::SeenImages;
use skep_triage::{
    evidence::Purpose,
    facts::errors::{ErrorQuery, ServiceErrors},
};

use super::{Session, run_to_end};
use crate::{
    access::{
        ShellError, ShellHandle, ShellIo, ShellStarter, nodes::sockets::read_sockets,
        panics::catch_panic, read_node_facts,
    },
    read_errors,
    sampler::other_containers,
};

impl Session {
    /// Runs the lookups of a plan.
    pub async fn node_facts(self, query: NodeQuery) -> NodeFacts {
        let seen = SeenImages::new(self.local.timeline.as_deref(), &self.swarm);
        read_node_facts(self.nodes, query, seen).await
    }

    /// Reads the listening sockets of tasks. With `waits`, a new task gets time to open its ports.
    pub async fn sockets(self, (queries, waits): (Vec<SocketQuery>, bool)) -> Vec<SocketCheck> {
        read_sockets(self.nodes, queries, waits).await
    }

    /// Groups the errors in the logs of services. Each query has one result.
    pub fn errors(
        self,
        (queries, purpose): (Vec<ErrorQuery>, Purpose),
    ) -> impl Stream<Item = ServiceErrors> + Send {
        let results = self.logs.map(|logs| read_errors(logs.with_purpose(purpose), queries));
        stream::iter(results).flatten()
    }

    /// Reads a container for display.
    pub async fn container_document(
        self,
        (node, id): (NodeId, ContainerId),
    ) -> Result<Box<Value>, String> {
        let read = async {
            let engine = self.nodes.on_request().engine(&node).await.map_err(|e| e.message())?;
            let body = engine.inspect_container(&id).await.map_err(|error| error.to_string())?;
            serde_json::from_slice(&body).map_err(|error| error.to_string())
        };
        catch_panic(node.short(), read).await.map_err(|panic| panic.to_string())?
    }

    /// Reads the TCP ports that a container exposes. Returns `None` if that fails.
    pub async fn exposed_ports(self, (node, container): (NodeId, Arc<str>)) -> Option<Vec<u16>> {
        let engine = self.nodes.on_request().engine(&node).await.ok()?;
        Some(engine.container_network(&container).await.ok()??.exposed_ports)
    }

    /// Samples what runs on `node` apart from its tasks.
    pub async fn sample_other_containers(self, node: NodeId) -> Option<OtherUsage> {
        other_containers::sample(&self.nodes, &node).await
    }

    pub(crate) async fn start_shell(
        self,
        approved: Approved<ShellPlan>,
        io: ShellIo,
    ) -> Result<ShellHandle, ShellError> {
        let starter = self.into_starter()?;
        let start = async move {
            starter.nodes.log_in(from_ref(&approved.plan().node)).await;
            starter.start(&approved, io).await
        };
        run_to_end(start).await.map_err(ShellError::NotStarted)?
    }

    pub(crate) async fn start_host_shell(
        self,
        approved: Approved<HostShellPlan>,
        size: TerminalSize,
    ) -> Result<ShellHandle, ShellError> {
        let starter = self.into_starter()?;
        let start = async move {
            starter.nodes.log_in(from_ref(&approved.plan().node)).await;
            starter.start_on_host(&approved, size).await
        };
        run_to_end(start).await.map_err(ShellError::NotStarted)?
    }

    fn into_starter(self) -> Result<ShellStarter, ShellError> {
        self.manager.map_err(ShellError::Unreachable)?;
        self.starter.ok_or_else(|| ShellError::NotStarted("this cluster is read-only".into()))
    }
}
