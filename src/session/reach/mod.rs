//! Makes the observations that a trace of a connection or a request needs.

pub(super) mod request;

use skep_action::plan::TaskProbe;
use skep_cluster::ServiceOrTask;
use skep_cluster::{
    Node, Service, Store, Task, Timestamp, overlay::ProbeOutput, sites::is_failure,
    wiring::SocketCheck,
};
use skep_engine::{LogRequest, connect::Connector};
use skep_triage::checks::reach::{
    ConnectionTest, ReachQuery, ReachReport, ServiceTrace, TargetUrl, UrlTrace, Verdict,
};

use super::{
    LogAccess, LogSourceId,
    logs::ends::{TAIL_TIMEOUT, read_last_lines},
    network::run_script,
};
use crate::access::{
    nodes::{NodeEngines, sockets::read_sockets},
    shell::ShellStarter,
};

/// The maximum number of dependencies that are traced to explain a server error.
const MAX_DEPENDENCIES: usize = 6;
/// The number of lines at the end of the proxy's log in which to look for its errors.
const PROXY_LOG_LINES: usize = 10_000;

/// Answers [`ReachQuery`]s about one cluster.
pub struct Tracer<'a> {
    pub store: &'a Store,
    /// When the store was loaded.
    pub at: Timestamp,
    /// The connection to the manager, through whose host requests are sent.
    pub manager: &'a Connector,
    pub nodes: &'a NodeEngines,
    pub logs: &'a LogAccess,
    /// Runs the tests inside tasks. Without it, those steps are not tested.
    pub starter: Option<&'a ShellStarter>,
}

impl<'a> Tracer<'a> {
    /// Traces the connection or the request.
    ///
    /// # Errors
    /// Fails if the query's source is neither a service nor a task.
    pub async fn trace(&self, query: &ReachQuery) -> Result<ReachReport, String> {
        let store = self.store;
        match query {
            ReachQuery::Url(url) => {
                // `why URL` runs this too, so in manager-only mode its probes stay on the manager.
                let on_own_nodes = |starter: &ShellStarter| ShellStarter {
                    nodes: self.nodes.clone(),
                    ..starter.clone()
                };
                let starter = self.starter.map(on_own_nodes);
                Ok(Tracer { starter: starter.as_ref(), ..*self }.trace_url(url).await)
            }
            ReachQuery::Service { from, host, port } => {
                let source = match store.find_service_or_task(from).map_err(|e| e.to_string())? {
                    ServiceOrTask::Service(service) => {
                        (service, store.representative_task(service))
                    }
                    ServiceOrTask::Task(task) => {
                        let service = store.find_service(task.service.as_str());
                        (service.map_err(|error| error.to_string())?, Some(task))
                    }
                };
                Ok(self.trace_service(source, (host, *port)).await)
            }
        }
    }

    async fn trace_service(
        &self,
        source: (&'a Service, Option<&'a Task>),
        target: (&str, Option<u16>),
    ) -> ReachReport {
        let mut trace = ServiceTrace::new(self.store, source, target);
        if let Some(check) = self.sockets(trace.server()).await {
            trace.add_sockets(&check);
        }
        let Some(test) = trace.connection_test() else { return trace.finish(None) };
        let output = self.connect(&test).await;
        trace.finish(Some((test, output)))
    }

    async fn trace_url(&self, first_url: &TargetUrl) -> ReachReport {
        let mut url = first_url.clone();
        loop {
            let mut trace = UrlTrace::new(self.store, &url);
            let sent_at = self.logs.own_requests.now();
            let exchange = match trace.destination() {
                Some(destination) => Some(request::get(self, destination, &url).await),
                None => None,
            };
            if let Some((service, exchange)) = trace.backend().zip(exchange.as_ref())
                && !is_failure(&exchange.result)
            {
                let own = &self.logs.own_requests;
                own.record(own.finished(&service.id, sent_at)).await;
            }
            // Only a plain HTTP request is ever redirected, so this repeats at most once.
            let location =
                exchange.as_ref().and_then(|e| e.result.as_ref().ok()?.location.as_deref());
            if let Some(target) = location.and_then(|location| url.https_redirect(location)) {
                url = target;
                continue;
            }
            if let Some(check) = self.sockets(trace.backend()).await {
                trace.add_sockets(&check);
            }
            if let Some(exchange) = exchange {
                trace.add_exchange(exchange);
            }
            if let Some(test) = trace.connection_test() {
                trace.add_connection(&test, self.connect(&test).await);
            }
            for (client, host) in trace.suspect_dependencies().into_iter().take(MAX_DEPENDENCIES) {
                let source = (client, self.store.representative_task(client));
                let report = self.trace_service(source, (host, None)).await;
                trace.add_dependency(&report);
                if report.verdict == Verdict::No {
                    break;
                }
            }
            if let Some((proxy, node)) = trace.proxy_to_read() {
                trace.add_proxy_log(self.proxy_log(proxy, node).await);
            }
            return trace.finish((url != *first_url).then_some(first_url));
        }
    }

    /// Reads the end of the log of `proxy`, preferably on `node`.
    async fn proxy_log(
        &self,
        proxy: &Service,
        node: &Node,
    ) -> Result<Vec<(Timestamp, String)>, String> {
        let tasks = self.store.tasks_of(&proxy.id).filter(|task| self.store.is_serving(task));
        let source = match tasks.max_by_key(|task| task.node.as_ref() == Some(&node.id)) {
            Some(task) => LogSourceId::Task(task.id.clone()),
            // A standalone proxy has the ID of its container.
            None => LogSourceId::Container(node.id.clone(), proxy.id.as_str().into()),
        };
        let request = LogRequest { follow: false, tail: Some(PROXY_LOG_LINES), since: None };
        read_last_lines(self.logs.open(&source, request), PROXY_LOG_LINES, TAIL_TIMEOUT).await
    }

    /// Reads the sockets of `service` on its node, or else inside its task.
    async fn sockets(&self, service: Option<&Service>) -> Option<SocketCheck> {
        let service = service?;
        let query = self.store.socket_query(service, self.at)?;
        let mut check = read_sockets(self.nodes.clone(), vec![query], false).await.pop()?;
        if check.listeners.is_err()
            && let Some(task) = self.store.representative_task(service)
            && let Ok(output) = self.run(task, TaskProbe::Listeners).await
        {
            check.listeners = Ok(output.listeners);
        }
        Some(check)
    }

    async fn connect(&self, test: &ConnectionTest<'_>) -> Result<ProbeOutput, String> {
        let addresses = test.tasks.iter().map(|(_, address)| *address).collect();
        let probe = TaskProbe::Connection { host: test.host.clone(), port: test.port, addresses };
        self.run(test.source, probe).await
    }

    async fn run(&self, task: &Task, probe: TaskProbe) -> Result<ProbeOutput, String> {
        let starter = self.starter.ok_or("read-only mode allows no test from inside a task")?;
        let shell = probe.approve(&starter.grant, task, self.store).map_err(|e| e.to_string())?;
        let no_shell = || format!("{} has no shell to run a test in", shell.plan().name);
        run_script(starter, &shell).await?.ok_or_else(no_shell)
    }
}
