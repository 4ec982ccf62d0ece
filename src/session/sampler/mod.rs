//! Samples the usage of the tasks that are on screen, from their nodes or from Prometheus.
//!
//! Each source has its own Tokio task, so that a slow or lost node does not delay the others.

mod node;
pub(crate) mod other_containers;
mod prometheus;

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use futures_util::future::join_all;
use skep_cluster::{
    TaskId,
    usage::{
        MAX_SAMPLED_NODES, Sample, SampleBatch, SampleError, SamplePace, SampleSource, SampleTarget,
    },
};
use tokio::{sync::watch, task::JoinHandle, time::Instant};

use crate::{
    access::{NodeEngines, panics::catch_panic},
    protocol::{Event, outbox::EventSender},
    sampler::{node::NodeSampler, prometheus::Prometheus},
};

/// The interval between two samples of a task.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// A task at the slow pace is sampled once in this many rounds.
const SLOW_PACE_ROUNDS: u64 = 3;
/// The pause after any round of requests. It is also the time between the first two samples of a
/// task, which yield its first rates.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// How long an unused source is remembered. Until then its retry delay still applies, so that
/// switching views does not repeat a failed login.
const FORGET_SOURCE_AFTER: Duration = Duration::from_secs(300);

/// A failed round of requests.
struct RoundError {
    error: SampleError,
    retry_in: Duration,
}

type RoundResult = Result<Vec<(TaskId, Sample)>, RoundError>;

/// The client for one source.
enum Reader {
    Node(NodeSampler),
    Prometheus(Prometheus),
}

impl Reader {
    /// Returns true if `target` is new, and so is sampled ahead of the next regular round.
    fn is_new(&self, target: &SampleTarget) -> bool {
        match self {
            Self::Node(node) => node.is_new(&target.task),
            Self::Prometheus(prometheus) => prometheus.is_new(&target.task),
        }
    }

    async fn read(&mut self, targets: &[SampleTarget]) -> RoundResult {
        let round = async {
            match self {
                Self::Node(node) => node.read(targets).await,
                Self::Prometheus(prometheus) => prometheus.read(targets).await,
            }
        };
        catch_panic("sampler", round).await.unwrap_or_else(|error| {
            let hint = "please report this bug".into();
            let error = SampleError { reason: error.to_string(), hint };
            Err(RoundError { error, retry_in: SAMPLE_INTERVAL })
        })
    }
}

/// The sources of a cluster's samples.
#[derive(Clone, Debug)]
pub struct SampleSources {
    pub nodes: NodeEngines,
    /// The URL of a Prometheus server. If it is set, no node is contacted.
    pub prometheus: Option<String>,
}

impl SampleSources {
    /// Samples each target once, which takes two readings from a node.
    pub async fn sample_once(&self, targets: Vec<SampleTarget>) -> Vec<SampleBatch> {
        let rounds =
            self.group(targets, usize::MAX).into_iter().map(|(source, targets)| async move {
                let mut reader = self.reader(&source);
                let mut result = reader.read(&targets).await;
                if result.is_ok() && targets.iter().any(|target| reader.is_new(target)) {
                    tokio::time::sleep(MIN_PAUSE).await;
                    result = reader.read(&targets).await;
                }
                SampleBatch { source, samples: result.map_err(|failure| failure.error) }
            });
        join_all(rounds).await
    }

    /// Groups targets by source. Targets that would need more than `max_sources` are left out.
    fn group(
        &self,
        targets: Vec<SampleTarget>,
        max_sources: usize,
    ) -> BTreeMap<SampleSource, Vec<SampleTarget>> {
        let mut groups: BTreeMap<SampleSource, Vec<SampleTarget>> = BTreeMap::new();
        for target in targets {
            let source = match self.prometheus {
                Some(_) => SampleSource::Prometheus,
                None => SampleSource::Node(target.node.clone()),
            };
            if groups.len() < max_sources || groups.contains_key(&source) {
                groups.entry(source).or_default().push(target);
            }
        }
        groups
    }

    fn reader(&self, source: &SampleSource) -> Reader {
        match source {
            SampleSource::Node(id) => {
                Reader::Node(NodeSampler::new(self.nodes.clone(), id.clone()))
            }
            SampleSource::Prometheus => {
                Reader::Prometheus(Prometheus::new(self.prometheus.as_deref().unwrap_or_default()))
            }
        }
    }
}

/// The task that polls one source. It stops when this handle is dropped.
struct Poller {
    targets: watch::Sender<Vec<SampleTarget>>,
    task: JoinHandle<()>,
    last_used: Instant,
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Samples a changing set of tasks and sends the results to the UI.
pub(super) struct Sampler {
    sources: SampleSources,
    out: EventSender,
    pollers: HashMap<SampleSource, Poller>,
    targets: Vec<SampleTarget>,
}

impl Sampler {
    pub fn new(sources: SampleSources, out: EventSender) -> Self {
        Self { sources, out, pollers: HashMap::new(), targets: Vec::new() }
    }

    /// Replaces the tasks to sample. Earlier targets take precedence if there are too many nodes.
    pub fn set_targets(&mut self, targets: Vec<SampleTarget>) {
        self.targets.clone_from(&targets);
        let mut groups = self.sources.group(targets, MAX_SAMPLED_NODES);
        for source in groups.keys() {
            self.pollers.entry(source.clone()).or_insert_with(|| {
                let (targets, receiver) = watch::channel(Vec::new());
                let reader = self.sources.reader(source);
                let task = tokio::spawn(poll(source.clone(), reader, receiver, self.out.clone()));
                Poller { targets, task, last_used: Instant::now() }
            });
        }
        self.pollers.retain(|source, poller| {
            let targets = groups.remove(source).unwrap_or_default();
            let is_used = !targets.is_empty();
            if !poller.targets.send_replace(targets).is_empty() || is_used {
                poller.last_used = Instant::now();
            }
            poller.last_used.elapsed() < FORGET_SOURCE_AFTER
        });
    }

    /// Samples again immediately, skipping any retry delay.
    pub fn retry(&mut self) {
        self.pollers.clear();
        let targets = std::mem::take(&mut self.targets);
        self.set_targets(targets);
    }
}

/// Samples all targets at regular intervals, and new targets in between.
async fn poll(
    source: SampleSource,
    mut reader: Reader,
    mut targets: watch::Receiver<Vec<SampleTarget>>,
    out: EventSender,
) {
    let mut next_round = Instant::now();
    let mut round = 0_u64;
    loop {
        let started_at = Instant::now();
        let is_regular = started_at >= next_round;
        let is_due = |target: &&SampleTarget| match target.pace {
            _ if reader.is_new(target) => true,
            SamplePace::Normal => is_regular,
            SamplePace::Slow => is_regular && round.is_multiple_of(SLOW_PACE_ROUNDS),
        };
        let (due, is_idle): (Vec<SampleTarget>, bool) = {
            let targets = targets.borrow_and_update();
            (targets.iter().filter(is_due).cloned().collect(), targets.is_empty())
        };
        if is_regular && !is_idle {
            next_round = started_at + SAMPLE_INTERVAL;
            round += 1;
        }
        if due.is_empty() {
            tokio::select! {
                changed = targets.changed() => if changed.is_err() { return },
                () = tokio::time::sleep_until(next_round), if !is_idle => {}
            }
            continue;
        }
        let (samples, pause) = match reader.read(&due).await {
            Ok(samples) => (Ok(samples), MIN_PAUSE),
            Err(RoundError { error, retry_in }) => (Err(error), retry_in),
        };
        let sampled = Vec::from_iter(samples.iter().flatten().map(|(task, _)| task.clone()));
        let batch = SampleBatch { source: source.clone(), samples };
        let Ok(()) = out.send(Event::Samples(batch)).await else { return };

        if let Reader::Prometheus(prometheus) = &mut reader
            && let Some(past) = prometheus.read_past(sampled).await
        {
            let Ok(()) = out.send(Event::PastSamples(past)).await else { return };
        }
        tokio::time::sleep(pause).await;
    }
}
