//! Predicts how long a new task waits for its first health check, before which it gets no traffic.

use std::{cmp::Reverse, fmt, time::Duration};

use serde_json::Value;
use skep_base::text::format_duration_exact;
use skep_cluster::{HealthCheck, Node, NodeId, Service, Store, scheduling::may_run, spec::items};

/// The longest wait that a plan calls brief. A container can take as long to start.
const MAX_BRIEF_GAP: Duration = Duration::from_secs(10);

/// The time until a new task's first health check, which can differ between the nodes' engines. A
/// longer gap is ordered first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HealthGap {
    longest: Reverse<Duration>,
    shortest: Reverse<Duration>,
}

impl HealthGap {
    pub fn new(shortest: Duration, longest: Duration) -> Self {
        Self { longest: Reverse(longest), shortest: Reverse(shortest) }
    }

    /// Returns the gap for a task with `spec`, unless it is brief. The task starts on one of the
    /// nodes that may run `service`, other than `vacated`.
    pub(super) fn find(
        service: &Service,
        spec: &Value,
        vacated: Option<&NodeId>,
        store: &Store,
    ) -> Option<Self> {
        let check = specified_check(spec)?;
        let is_candidate = |node: &&Node| may_run(service, node) && Some(&node.id) != vacated;
        let nodes = store.nodes().filter(is_candidate);
        let delays = Vec::from_iter(nodes.map(|node| check.first_probe_delay(node.engine_major())));

        // Without the nodes, it is unknown whether their engines use the start interval.
        let shortest =
            delays.iter().copied().min().unwrap_or(check.first_probe_delay(Some(u32::MAX)));
        let longest = delays.iter().copied().max().unwrap_or(check.interval);
        (longest > MAX_BRIEF_GAP).then(|| Self::new(shortest.min(longest), longest))
    }
}

/// Formats the gap like `about 10m` or `5s to 10m`.
impl fmt::Display for HealthGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let longest = format_duration_exact(self.longest.0);
        if self.shortest == self.longest {
            write!(f, "about {longest}")
        } else {
            write!(f, "{} to {longest}", format_duration_exact(self.shortest.0))
        }
    }
}

/// Returns the health check of `spec`, unless only the image knows its interval.
fn specified_check(spec: &Value) -> Option<HealthCheck> {
    let check = &spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"];
    let duration = |field: &str| Duration::from_nanos(check[field].as_u64().unwrap_or(0));
    let interval = Some(duration("Interval")).filter(|interval| !interval.is_zero());

    let interval = match items(&check["Test"]).first() {
        Some(kind) if kind == "NONE" => return None,
        Some(_) => interval.unwrap_or(HealthCheck::DEFAULT.interval),
        None => interval?,
    };
    Some(HealthCheck {
        interval,
        start_period: duration("StartPeriod"),
        start_interval: duration("StartInterval"),
        ..HealthCheck::DEFAULT
    })
}
