//! Generates logs for simulated containers. Lines are computed from the container's start and stop
//! times, so every reader sees the same lines.

use serde_json::json;

use super::{find_standalone, log_scripts::log_script, stats::swing};
use crate::{
    objects::ObjectKind,
    outage::{self, Outage},
    sim::{Nanos, SECOND, Sim, SimState, SimTask},
    story::DAY,
};

/// The number of lines that a log keeps. Older lines are gone, as after a rotation.
const RETAINED_LINES: usize = 6_000;

/// One line of a container's log.
pub(crate) struct ContainerLine {
    pub at: Nanos,
    pub stderr: bool,
    pub text: String,
}

/// Returns the log source ID if `name` is one of a node's own logs, or the status of a site.
pub(crate) fn pseudo_log_id(node: &str, name: &str) -> Option<String> {
    let is_known = matches!(name, "engine.journal" | "kernel.journal") || name.ends_with(".site");
    is_known.then(|| format!("{name}@{node}"))
}

/// Returns the status with which the site of a service responds.
fn site_status(sim: &Sim, service: &str) -> Option<u16> {
    let service = sim.services.get(service)?;
    let is_running = service.tasks.iter().any(|task| sim.tasks[task].state == SimState::Running);
    // Traefik times out if the service is not on the network that its label names.
    let is_unreachable =
        service.spec["Labels"]["traefik.swarm.network"].as_str().is_some_and(|name| {
            let network = json!(sim.object_id_by_name(ObjectKind::Network, name));
            let attached =
                service.spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
            attached
                .map(|attachment| &attachment["Target"])
                .all(|target| *target != network && target != name)
        });
    Some(match (is_running, is_unreachable) {
        (false, _) => 404,
        (true, true) => 504,
        (true, false)
            if sim.outage.contains(&sim.now) && outage::log_lines(service.image()).is_some() =>
        {
            500
        }
        (true, false) => 200,
    })
}

/// A container or a node that produces log lines.
pub(crate) struct LogSource {
    image: String,
    /// The start time, or 0 if the container hasn't started.
    started: Nanos,
    ended: Option<Nanos>,
    /// The labels prepended to each line when the request sets `details`.
    details: String,
    /// The only line of the log, such as the output of a one-off command.
    only_line: Option<String>,
    outage: Outage,
    stalled_at: Option<Nanos>,
    is_varying: bool,
}

impl LogSource {
    /// Finds a log source by task ID, or by container ID for a standalone container.
    pub fn find(sim: &Sim, id: &str) -> Option<Self> {
        if let Some((image, started, ended)) = find_standalone(sim, id) {
            return Some(Self {
                image: image.into(),
                started,
                ended,
                details: String::new(),
                outage: 0..0,
                stalled_at: None,
                is_varying: false,
                only_line: None,
            });
        }
        if let Some((name, node)) = id.split_once('@') {
            let status = name.strip_suffix(".site").and_then(|service| site_status(sim, service));
            let node = sim.nodes.get(node)?;
            let started = sim.now - sim.now % DAY - DAY;
            let ended = (!node.up).then_some(node.updated);
            return Some(Self {
                image: name.into(),
                started,
                ended,
                details: String::new(),
                outage: 0..0,
                stalled_at: None,
                is_varying: false,
                only_line: status.map(|status| status.to_string()),
            });
        }
        // Logs are unavailable while the node is down.
        let is_reachable = |task: &&SimTask| {
            let node = task.node.as_ref().and_then(|id| sim.nodes.get(id));
            node.is_none_or(|node| node.up)
        };
        sim.find_task(id).filter(is_reachable).map(|task| Self::from_task(sim, task))
    }

    fn from_task(sim: &Sim, task: &SimTask) -> Self {
        let details = format!(
            "com.docker.swarm.node.id={},com.docker.swarm.service.id={},com.docker.swarm.task.id={} ",
            task.node.as_deref().unwrap_or(""),
            task.service,
            task.id
        );
        let ended = task.is_terminal().then_some(task.since);
        let only_line = sim
            .one_off_command(task)
            .map(|words| format!("simulated output of: {}", words.join(" ")));
        Self {
            image: task.image.clone(),
            started: task.started,
            ended,
            details,
            only_line,
            outage: sim.outage.clone(),
            stalled_at: sim.stalled_at,
            is_varying: sim.has_varying_logs,
        }
    }

    /// Returns true if the container has exited.
    pub fn has_exited(&self) -> bool {
        self.ended.is_some()
    }
}

impl LogSource {
    /// Returns a clock that runs fast while the demo is busy, and slowly while it is quiet. Lines
    /// are evenly spaced on this clock, so their rate rises and falls together with the CPU usage.
    fn busy_time(&self, at: Nanos) -> Nanos {
        if self.is_varying { at + (swing(at) * SECOND as f64) as Nanos } else { at }
    }

    /// Inverts [`Self::busy_time`]. Each step reduces the error, because the swing is slower than
    /// the clock.
    fn real_time(&self, busy: Nanos) -> Nanos {
        (0..12).fold(busy, |at, _| at + busy - self.busy_time(at))
    }
}

/// Returns the container's log lines from `since` to `now`, limited to the last `tail` lines.
pub(crate) fn lines(
    now: Nanos,
    source: &LogSource,
    since: Nanos,
    tail: Option<usize>,
) -> Vec<ContainerLine> {
    let started = source.started;
    if started == 0 {
        return Vec::new();
    }
    if let Some(text) = source.only_line.clone() {
        let line = ContainerLine { at: started, stderr: false, text };
        return if started >= since { vec![line] } else { Vec::new() };
    }
    let script = log_script(&source.image);
    let exited = source.has_exited();
    let end = source.ended.unwrap_or(now);
    let from = since.max(started);
    let busy_start = source.busy_time(started);
    let count = |at: Nanos| (source.busy_time(at) - busy_start).max(0) / script.interval;
    let mut out = Vec::new();
    let exit_lines = if exited { script.exit_lines } else { &[] };
    // A container that fails immediately logs only its exit messages.
    let has_normal_output = !(exited && end - started < 3 * SECOND);
    if has_normal_output {
        let mut first = count(from);
        let last = count(end);
        let kept = tail.unwrap_or(usize::MAX).min(RETAINED_LINES);
        first = first.max(last - i64::try_from(kept).unwrap_or(i64::MAX));
        for k in first..last {
            let at = source.real_time(busy_start + k * script.interval).max(started);
            let failing = source.outage.contains(&at).then(|| outage::log_lines(&source.image));
            let lines = failing.flatten().unwrap_or(script.lines);
            let text = lines[usize::try_from(k).unwrap_or(0) % lines.len()];
            let text = match source.stalled_at.filter(|start| at >= *start) {
                Some(start) => {
                    outage::stalled_line(&source.image, text, at < start + script.interval)
                }
                None => text,
            };
            for (line, at) in text.lines().zip(at..) {
                // Each replica has its own numbers.
                let seed = if source.is_varying { k + started / (SECOND / 3) % 1_000 } else { k };
                let text = line
                    .replace("{n}", &(100 + seed * 37 % 900).to_string())
                    .replace("{ms}", &(11 + seed * 29 % 53).to_string());
                out.push(ContainerLine { at, stderr: text.contains("warn"), text });
            }
        }
    }
    for (i, text) in exit_lines.iter().enumerate() {
        let at = end - (exit_lines.len() - i) as i64 * 1_000_000;
        let is_error = text.starts_with("panic") || text.contains("error");
        out.push(ContainerLine { at, stderr: is_error, text: (*text).to_owned() });
    }
    out.retain(|l| l.at >= since);
    if let Some(tail) = tail {
        let cut = out.len().saturating_sub(tail);
        out.drain(..cut);
    }
    out
}

/// Encodes a line as a frame of the multiplexed log stream, appending `suffix` before the newline.
pub(crate) fn frame(
    line: &ContainerLine,
    source: &LogSource,
    timestamps: bool,
    details: bool,
    suffix: &[u8],
) -> Vec<u8> {
    let mut text = String::new();
    if timestamps {
        // Always use nine fractional digits, like Docker's RFC3339NanoFixed.
        let at = jiff::Timestamp::from_nanosecond(i128::from(line.at)).unwrap_or_default();
        text += &format!("{at:.9} ");
    }
    if details {
        text += &source.details;
    }
    text += &line.text;
    encode_frame(if line.stderr { 2 } else { 1 }, &[text.as_bytes(), suffix, b"\n"].concat())
}

/// Encodes an engine error as a frame of the multiplexed log stream.
pub(crate) fn error_frame(message: &str) -> Vec<u8> {
    encode_frame(3, message.as_bytes())
}

pub(super) fn encode_frame(stream: u8, text: &[u8]) -> Vec<u8> {
    let mut out = vec![stream, 0, 0, 0];
    out.extend_from_slice(&u32::try_from(text.len()).unwrap_or(0).to_be_bytes());
    out.extend_from_slice(text);
    out
}
