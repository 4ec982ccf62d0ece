//! Reads the usage of tasks from a Prometheus server that scrapes cAdvisor.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::Deserialize;
use skep_base::text::truncate_message;
use skep_cluster::{
    TaskId,
    usage::{
        LONG_HISTORY, LONG_HISTORY_STEP, Metric, PastSamples, Sample, SampleError, SampleTarget,
    },
};
use tokio::time::Instant;
use ureq::{Agent, http::HeaderValue};

use super::{RoundError, RoundResult, SAMPLE_INTERVAL};
use crate::https::{NoCertificates, basic_authorization, tls_config};

/// The label in which cAdvisor reports a container's task ID.
const TASK_LABEL: &str = "container_label_com_docker_swarm_task_id";
const MEMORY: &str = "container_memory_working_set_bytes";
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
    /// The time and the value, in the response to an instant query.
    value: Option<(f64, String)>,
    /// The times and the values, in the response to a range query.
    #[serde(default)]
    values: Vec<(f64, String)>,
}

#[derive(Deserialize)]
struct WireLabels {
    #[serde(rename = "container_label_com_docker_swarm_task_id")]
    task: String,
    skep_metric: String,
}

pub(super) struct Prometheus {
    /// The URL of the API. It may contain a password, so it is never shown.
    url: String,
    authorization: Option<HeaderValue>,
    agent: Result<Agent, NoCertificates>,
    /// The tasks that have been queried since the start of the last regular round.
    queried: HashSet<TaskId>,
    /// When each task was last sampled, unless that was so long ago that its history has a gap.
    last_sampled: HashMap<TaskId, Instant>,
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
        let url = format!("{}/api/v1", base_url.trim_end_matches('/'));
        Self {
            url,
            authorization: basic_authorization(base_url),
            agent,
            queried: HashSet::new(),
            last_sampled: HashMap::new(),
        }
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
            let selector = selector(chunk.iter().map(|target| &target.task));
            let form = vec![("query", current_query(&selector))];
            let series = self.request(agent.clone(), "query", form).await;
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

    /// Reads the last hour of those `sampled` tasks whose history is missing or has a gap.
    ///
    /// Returns `None` if there are no such tasks, or too many for one query. A failure is not
    /// reported or retried, because the charts then simply start now.
    pub async fn read_past(&mut self, mut sampled: Vec<TaskId>) -> Option<Vec<PastSamples>> {
        self.last_sampled.retain(|_, at| at.elapsed() < LONG_HISTORY_STEP);
        sampled.retain(|task| self.last_sampled.insert(task.clone(), Instant::now()).is_none());
        if !(1..=TASKS_PER_QUERY).contains(&sampled.len()) {
            return None;
        }

        let end = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_secs();
        let selector = selector(sampled.iter());
        let parts = [Metric::Cpu, Metric::Memory].map(|metric| metric_series(metric, &selector));
        let form = vec![
            ("query", while_recent(&parts, &selector)),
            ("start", end.saturating_sub(LONG_HISTORY.as_secs()).to_string()),
            ("end", end.to_string()),
            ("step", LONG_HISTORY_STEP.as_secs().to_string()),
        ];
        let series = self.request(self.agent.clone().ok()?, "query_range", form).await.ok()?;
        Some(to_past_samples(series, sampled, end))
    }

    async fn request(
        &self,
        agent: Agent,
        endpoint: &str,
        form: Vec<(&'static str, String)>,
    ) -> Result<Vec<WireSeries>, String> {
        let url = format!("{}/{endpoint}", self.url);
        let authorization = self.authorization.clone();
        let request = move || send(&agent, &url, authorization, form);
        let response = tokio::task::spawn_blocking(request).await;
        response.unwrap_or_else(|error| Err(error.to_string()))
    }
}

fn round_error(reason: &str, hint: &str) -> RoundError {
    let error = SampleError { reason: truncate_message(reason).into_owned(), hint: hint.into() };
    RoundError { error, retry_in: SAMPLE_INTERVAL }
}

/// Returns the label matchers that select the series of `tasks`.
fn selector<'t>(tasks: impl Iterator<Item = &'t TaskId>) -> String {
    // IDs come from the cluster, so only those that can't alter the query are included.
    let ids = tasks.map(TaskId::as_str).map(|id| id.get(..ID_PREFIX_LEN).unwrap_or(id));
    let ids: Vec<&str> = ids.filter(|id| id.bytes().all(|b| b.is_ascii_alphanumeric())).collect();
    format!("{{{TASK_LABEL}=~\"({}).*\",{TASK_LABEL}!=\"\"}}", ids.join("|"))
}

/// `max` merges the copies from several scrape jobs. `sum` adds up CPUs, interfaces and devices.
fn per_task(series: &str) -> String {
    format!("sum by ({TASK_LABEL}) (max by ({TASK_LABEL}, cpu, interface, device) ({series}))")
}

/// `irate` uses the last two scrapes, so it works with any scrape interval.
fn rate(counter: &str, selector: &str) -> String {
    per_task(&format!("irate(container_{counter}_total{selector}[5m])"))
}

fn labeled(series: &str, name: &str) -> String {
    format!(r#"label_replace({series}, "skep_metric", "{name}", "", "")"#)
}

/// Returns the expression for a series of `metric` for each task.
fn metric_series(metric: Metric, selector: &str) -> String {
    let series = match metric {
        Metric::Cpu => format!("100 * {}", rate("cpu_usage_seconds", selector)),
        Metric::Memory => per_task(&format!("{MEMORY}{selector}")),
        Metric::NetworkIn => rate("network_receive_bytes", selector),
        Metric::NetworkOut => rate("network_transmit_bytes", selector),
        Metric::DiskRead => rate("fs_reads_bytes", selector),
        Metric::DiskWrite => rate("fs_writes_bytes", selector),
    };
    labeled(&series, &(metric as usize).to_string())
}

/// Combines `parts` into one query, which leaves out the tasks that are no longer scraped.
fn while_recent(parts: &[String], selector: &str) -> String {
    let is_recent = format!("time() - timestamp({MEMORY}{selector}) < {MAX_SERIES_AGE_SECS}");
    format!("({}) and on ({TASK_LABEL}) ({is_recent})", parts.join(" or "))
}

/// Builds one query that returns a series for each task and metric.
fn current_query(selector: &str) -> String {
    let periods = ["cpu_cfs_throttled_periods", "cpu_cfs_periods"].map(|name| rate(name, selector));
    let throttled = labeled(&format!("100 * {}", periods.join(" / ")), THROTTLED);
    let mut parts = Vec::from(Metric::ALL.map(|metric| metric_series(metric, selector)));
    parts.push(throttled);
    while_recent(&parts, selector)
}

/// Sends a query and blocks until the response has arrived.
fn send(
    agent: &Agent,
    url: &str,
    authorization: Option<HeaderValue>,
    form: Vec<(&str, String)>,
) -> Result<Vec<WireSeries>, String> {
    let describe = |error| match error {
        ureq::Error::BadUri(_) => "invalid URL".to_owned(),
        error => error.to_string(),
    };
    let mut request = agent.post(url);
    if let Some(authorization) = authorization {
        request = request.header("authorization", authorization);
    }
    let mut response = request.send_form(form).map_err(describe)?;
    let body = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES).read_to_vec();
    match serde_json::from_slice(&body.map_err(describe)?) {
        Ok(WireResponse { error: Some(error), .. }) => Err(error),
        Ok(WireResponse { data: Some(data), .. }) => Ok(data.result),
        _ => Err(format!("unexpected response with status {}", response.status())),
    }
}

/// Sets the value of the metric that a `skep_metric` label names.
fn set_value(sample: &mut Sample, label: &str, value: &str) {
    let value = value.parse::<f64>().ok().filter(|value| value.is_finite());
    let metric = label.parse().ok().and_then(|index: usize| Metric::ALL.get(index));
    if let Some(metric) = metric {
        *sample = sample.with(*metric, value);
    } else if label == THROTTLED {
        sample.throttled_percent = value;
    }
}

/// Converts the response to a range query that ended at `end`, in seconds since the epoch.
fn to_past_samples(series: Vec<WireSeries>, tasks: Vec<TaskId>, end: u64) -> Vec<PastSamples> {
    let mut by_task: HashMap<String, BTreeMap<u64, Sample>> = HashMap::new();
    for WireSeries { metric: labels, values, .. } in series {
        let by_time = by_task.entry(labels.task).or_default();
        for (time, value) in values {
            set_value(by_time.entry(time as u64).or_default(), &labels.skep_metric, &value);
        }
    }

    let with_age = |(time, sample)| (Duration::from_secs(end.saturating_sub(time)), sample);
    let past_of = |task: TaskId| {
        let by_time = by_task.remove(task.as_str()).unwrap_or_default();
        PastSamples { task, samples: by_time.into_iter().map(with_age).collect() }
    };
    tasks.into_iter().map(past_of).collect()
}

fn to_samples(series: Vec<WireSeries>, targets: &[SampleTarget]) -> Vec<(TaskId, Sample)> {
    let mut samples: HashMap<String, Sample> = HashMap::new();
    for WireSeries { metric: labels, value, .. } in series {
        let Some((_, value)) = value else { continue };
        set_value(samples.entry(labels.task).or_default(), &labels.skep_metric, &value);
    }
    let sample_of =
        |target: &SampleTarget| Some((target.task.clone(), samples.remove(target.task.as_str())?));
    targets.iter().filter_map(sample_of).collect()
}
