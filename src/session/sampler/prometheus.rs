//! Reads the usage of tasks from a Prometheus server that scrapes cAdvisor.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use serde::Deserialize;
use skep_base::text::truncate_message;
use skep_cluster::{
    TaskId,
    usage::{Metric, Sample, SampleError, SampleTarget},
};
use ureq::{Agent, http::HeaderValue};

use super::{RoundError, RoundResult, SAMPLE_INTERVAL};
use crate::https::{NoCertificates, basic_authorization, tls_config};

/// The label in which cAdvisor reports a container's task ID.
const TASK_LABEL: &str = "container_label_com_docker_swarm_task_id";
/// Limits a query to about 13 KiB. VictoriaMetrics rejects more than 16 KiB by default.
const TASKS_PER_QUERY: usize = 200;
/// The number of leading characters by which a query selects a task. The query repeats the list ten
/// times, and the rare series of another task with the same prefix is ignored.
const ID_PREFIX_LEN: usize = 4;
const MAX_RESPONSE_BYTES: u64 = 8 << 20;
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The age in seconds at which a series is ignored. cAdvisor sets its own timestamps, and
/// Prometheus returns the last value of such a series for five minutes after its node is lost.
const MAX_SERIES_AGE_SECS: u32 = 120;
/// The `skep_metric` label of the throttling series. The other series use their metric's index.
const THROTTLED: &str = "throttled";

#[derive(Deserialize)]
struct WireResponse {
    data: Option<WireData>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct WireData {
    result: Vec<WireSeries>,
}

#[derive(Deserialize)]
struct WireSeries {
    metric: WireLabels,
    value: (serde::de::IgnoredAny, String),
}

#[derive(Deserialize)]
struct WireLabels {
    #[serde(rename = "container_label_com_docker_swarm_task_id")]
    task: String,
    skep_metric: String,
}

pub(super) struct Prometheus {
    /// The URL of the query endpoint. It may contain a password, so it is never shown.
    url: Arc<str>,
    authorization: Option<HeaderValue>,
    agent: Result<Agent, NoCertificates>,
    /// The tasks that have been queried since the start of the last regular round.
    queried: HashSet<TaskId>,
}

impl Prometheus {
    pub fn new(base_url: &str) -> Self {
        let agent = tls_config(base_url).map(|tls| {
            let config = Agent::config_builder()
                .tls_config(tls)
                .timeout_global(Some(QUERY_TIMEOUT))
                .http_status_as_error(false)
                .max_redirects(0)
                .proxy(None);
            config.build().new_agent()
        });
        let url = format!("{}/api/v1/query", base_url.trim_end_matches('/')).into();
        Self { url, authorization: basic_authorization(base_url), agent, queried: HashSet::new() }
    }

    /// Returns true if the task has not been queried recently.
    pub fn is_new(&self, task: &TaskId) -> bool {
        !self.queried.contains(task)
    }

    pub async fn read(&mut self, targets: &[SampleTarget]) -> RoundResult {
        let agent = self.agent.clone().map_err(|error| {
            round_error(&error.to_string(), "install them, or set SSL_CERT_FILE")
        })?;
        // The rounds in between the regular ones contain only new tasks.
        let is_regular = self.queried.is_empty() || targets.iter().any(|t| !self.is_new(&t.task));
        if is_regular {
            self.queried.clear();
        }
        self.queried.extend(targets.iter().map(|target| target.task.clone()));
        let mut samples = Vec::new();
        for chunk in targets.chunks(TASKS_PER_QUERY) {
            let agent = agent.clone();
            let url = Arc::clone(&self.url);
            let query = query(chunk);
            let authorization = self.authorization.clone();
            let request = move || send(&agent, &url, authorization, &query);
            let response = tokio::task::spawn_blocking(request).await;
            let series = response.unwrap_or_else(|error| Err(error.to_string()));
            let series = series.map_err(|reason| {
                round_error(&reason, "check the prometheus URL in the config file")
            })?;
            samples.extend(to_samples(series, chunk));
        }
        // A task that has just started may simply not have been scraped yet.
        if samples.is_empty() && is_regular {
            let hint = "check that it scrapes cAdvisor with container labels (see 'skep help \
                cadvisor')";
            return Err(round_error("no recent series for these tasks", hint));
        }
        Ok(samples)
    }
}

fn round_error(reason: &str, hint: &str) -> RoundError {
    let error = SampleError { reason: truncate_message(reason).into_owned(), hint: hint.into() };
    RoundError { error, retry_in: SAMPLE_INTERVAL }
}

/// Builds one query that returns a series for each task and metric.
fn query(targets: &[SampleTarget]) -> String {
    // IDs come from the cluster, so only those that can't alter the query are included.
    let ids = targets.iter().map(|target| target.task.as_str());
    let ids = ids.map(|id| id.get(..ID_PREFIX_LEN).unwrap_or(id));
    let ids: Vec<&str> = ids.filter(|id| id.bytes().all(|b| b.is_ascii_alphanumeric())).collect();
    let selector = format!("{{{TASK_LABEL}=~\"({}).*\",{TASK_LABEL}!=\"\"}}", ids.join("|"));
    // `max` merges the copies from several scrape jobs. `sum` adds up CPUs, interfaces and devices.
    let per_task = |series: String| {
        format!("sum by ({TASK_LABEL}) (max by ({TASK_LABEL}, cpu, interface, device) ({series}))")
    };
    // `irate` uses the last two scrapes, so it works with any scrape interval.
    let rate = |name: &str| per_task(format!("irate(container_{name}_total{selector}[5m])"));
    let memory = format!("container_memory_working_set_bytes{selector}");
    let expression = |metric| match metric {
        Metric::Cpu => format!("100 * {}", rate("cpu_usage_seconds")),
        Metric::Memory => per_task(memory.clone()),
        Metric::NetworkIn => rate("network_receive_bytes"),
        Metric::NetworkOut => rate("network_transmit_bytes"),
        Metric::DiskRead => rate("fs_reads_bytes"),
        Metric::DiskWrite => rate("fs_writes_bytes"),
    };
    let throttled =
        format!("100 * {} / {}", rate("cpu_cfs_throttled_periods"), rate("cpu_cfs_periods"));
    let labeled = Metric::ALL.map(|metric| ((metric as usize).to_string(), expression(metric)));
    let parts: Vec<String> = labeled
        .into_iter()
        .chain([(THROTTLED.to_owned(), throttled)])
        .map(|(name, series)| {
            format!(r#"label_replace({series}, "skep_metric", "{name}", "", "")"#)
        })
        .collect();
    let is_recent = format!("time() - timestamp({memory}) < {MAX_SERIES_AGE_SECS}");
    format!("({}) and on ({TASK_LABEL}) ({is_recent})", parts.join(" or "))
}

/// Sends a query and blocks until the response has arrived.
fn send(
    agent: &Agent,
    url: &str,
    authorization: Option<HeaderValue>,
    query: &str,
) -> Result<Vec<WireSeries>, String> {
    let describe = |error| match error {
        ureq::Error::BadUri(_) => "invalid URL".to_owned(),
        error => error.to_string(),
    };
    let mut request = agent.post(url);
    if let Some(authorization) = authorization {
        request = request.header("authorization", authorization);
    }
    let mut response = request.send_form([("query", query)]).map_err(describe)?;
    let body = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES).read_to_vec();
    match serde_json::from_slice(&body.map_err(describe)?) {
        Ok(WireResponse { error: Some(error), .. }) => Err(error),
        Ok(WireResponse { data: Some(data), .. }) => Ok(data.result),
        _ => Err(format!("unexpected response with status {}", response.status())),
    }
}

fn to_samples(series: Vec<WireSeries>, targets: &[SampleTarget]) -> Vec<(TaskId, Sample)> {
    let mut samples: HashMap<String, Sample> = HashMap::new();
    for WireSeries { metric: labels, value: (_, value) } in series {
        let value = value.parse::<f64>().ok().filter(|value| value.is_finite());
        let sample = samples.entry(labels.task).or_default();
        let metric = labels.skep_metric.parse().ok().and_then(|i: usize| Metric::ALL.get(i));
        if let Some(metric) = metric {
            *sample = sample.with(*metric, value);
        } else if labels.skep_metric == THROTTLED {
            sample.throttled_percent = value;
        }
    }
    let sample_of =
        |target: &SampleTarget| Some((target.task.clone(), samples.remove(target.task.as_str())?));
    targets.iter().filter_map(sample_of).collect()
}
