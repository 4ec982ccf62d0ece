//! Reads a container's resource counters, and turns two readings into rates.

use std::{collections::HashMap, time::Duration};

use serde::Deserialize;
use skep_cluster::{
    Timestamp,
    evidence::LimitUsage,
    usage::{Metric, Sample},
};

use crate::{
    client::Engine, error::Result, gate::Limits, lists::percent_encode, probe::parse_api_version,
};

/// The timeout for the response headers. Old engines take up to two seconds.
const STATS_TIMEOUT: Duration = Duration::from_secs(5);
/// The first API version (Engine 25) whose one-shot requests don't wait for the next tick of the
/// engine's collector, which comes once per second.
const IMMEDIATE_STATS_API: (u32, u32) = (1, 44);

/// The fields of `GET /containers/{id}/stats` that skep uses. Which of them are present depends on
/// the cgroup version and the network mode.
#[derive(Deserialize, Default)]
#[serde(default)]
struct WireStats {
    read: String,
    cpu_stats: WireCpuStats,
    memory_stats: WireMemoryStats,
    networks: Option<HashMap<String, WireInterface>>,
    blkio_stats: WireBlockStats,
    pids_stats: WirePidsStats,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WirePidsStats {
    current: u64,
    limit: Option<u64>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireCpuStats {
    cpu_usage: WireCpuUsage,
    /// Absent on Windows, which also counts CPU time in another unit.
    system_cpu_usage: Option<u64>,
    throttling_data: WireThrottling,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireCpuUsage {
    total_usage: u64,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireThrottling {
    periods: u64,
    throttled_periods: u64,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireMemoryStats {
    usage: Option<u64>,
    stats: Option<WireMemoryDetails>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireMemoryDetails {
    /// Present only with cgroup v1, where `inactive_file` excludes child cgroups.
    total_inactive_file: Option<u64>,
    inactive_file: Option<u64>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireInterface {
    rx_bytes: u64,
    tx_bytes: u64,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireBlockStats {
    io_service_bytes_recursive: Option<Vec<WireBlockEntry>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireBlockEntry {
    /// `Read` with cgroup v1 and `read` with v2.
    op: String,
    value: u64,
}

/// A container's counters at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContainerCounters {
    /// When the counters were read, by the node's clock.
    read_at: Timestamp,
    cpu_nanos: Option<u64>,
    periods: u64,
    throttled_periods: u64,
    memory: Option<u64>,
    /// Bytes received and sent. Unknown with host networking.
    network: Option<[u64; 2]>,
    /// Bytes read and written.
    disk: Option<[u64; 2]>,
    pub(super) processes: Option<LimitUsage>,
}

impl WireStats {
    /// Returns `None` for the empty response that a stopped container produces.
    fn into_counters(self) -> Option<ContainerCounters> {
        let read_at = Timestamp::parse(&self.read)?;
        let cpu = self.cpu_stats;
        let memory = self.memory_stats;
        let is_cgroup_v2 = memory.stats.as_ref().is_some_and(|stats| {
            stats.inactive_file.is_some() && stats.total_inactive_file.is_none()
        });
        // cgroup v2 lists no device until the container's first I/O.
        let block_io = self.blkio_stats.io_service_bytes_recursive.or(is_cgroup_v2.then(Vec::new));
        let cache = memory.stats.and_then(|s| s.total_inactive_file.or(s.inactive_file));
        let without_cache = |usage| usage - cache.filter(|cache| *cache < usage).unwrap_or(0);
        let network = self.networks.map(|interfaces| {
            let received = interfaces.values();
            let sent = interfaces.values();
            [sum(received.map(|i| i.rx_bytes)), sum(sent.map(|i| i.tx_bytes))]
        });
        let disk = block_io.map(|entries| {
            ["read", "write"].map(|op| {
                sum(entries.iter().filter(|e| e.op.eq_ignore_ascii_case(op)).map(|e| e.value))
            })
        });
        Some(ContainerCounters {
            read_at,
            cpu_nanos: cpu.system_cpu_usage.map(|_| cpu.cpu_usage.total_usage),
            periods: cpu.throttling_data.periods,
            throttled_periods: cpu.throttling_data.throttled_periods,
            memory: memory.usage.map(without_cache),
            network,
            disk,
            processes: self
                .pids_stats
                .limit
                .map(|limit| LimitUsage { used: self.pids_stats.current, limit }),
        })
    }
}

fn sum(values: impl Iterator<Item = u64>) -> u64 {
    values.fold(0, u64::saturating_add)
}

impl ContainerCounters {
    /// Returns true if the container has reached its CPU limit at any time since it started.
    pub(super) fn was_throttled(&self) -> bool {
        self.throttled_periods > 0
    }

    /// Returns the share of throttled periods, if the container was busy for most of a second.
    pub(super) fn throttled_percent_since(&self, previous: &Self) -> Option<u8> {
        const MIN_PERIODS: u64 = 8;
        let is_busy = self.periods.saturating_sub(previous.periods) >= MIN_PERIODS;
        self.sample_since(Some(previous))
            .throttled_percent
            .filter(|_| is_busy)
            .map(|share| share as u8)
    }

    /// Returns the current memory usage, and the rates since `previous` if it is given.
    ///
    /// CPU time is divided by the elapsed time. The Docker CLI divides by the host's CPU time
    /// instead, which is coarser and excludes the time that a hypervisor steals.
    pub fn sample_since(&self, previous: Option<&Self>) -> Sample {
        let mut sample = Sample::default().with(Metric::Memory, self.memory.map(|n| n as f64));
        let Some(previous) = previous.filter(|previous| previous.read_at < self.read_at) else {
            return sample;
        };
        let seconds = previous.read_at.age(self.read_at).as_secs_f64();
        // A counter that went backward was reset, so its rate is unknown.
        let rate = |counter: fn(&Self) -> Option<u64>| {
            Some(counter(self)?.checked_sub(counter(previous)?)? as f64 / seconds)
        };
        sample.throttled_percent = rate(|c| Some(c.throttled_periods))
            .zip(rate(|c| Some(c.periods)).filter(|periods| *periods > 0.0))
            .map(|(throttled, periods)| throttled / periods * 100.0);
        sample
            .with(Metric::Cpu, rate(|c| c.cpu_nanos).map(|nanos| nanos / 1e7))
            .with(Metric::NetworkIn, rate(|c| Some(c.network?[0])))
            .with(Metric::NetworkOut, rate(|c| Some(c.network?[1])))
            .with(Metric::DiskRead, rate(|c| Some(c.disk?[0])))
            .with(Metric::DiskWrite, rate(|c| Some(c.disk?[1])))
    }
}

impl Engine {
    /// Reads the counters of a container on this node. Returns `None` if it is not running.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn container_counters(&self, container: &str) -> Result<Option<ContainerCounters>> {
        let path = format!("/containers/{}/stats?stream=0&one-shot=1", percent_encode(container));
        let response = match self.get(&path, STATS_TIMEOUT, Limits::STATS).await {
            Err(error) if error.is_container_not_found() => return Ok(None),
            response => response?,
        };
        serde_json::from_slice(&response.read_body().await?)
            .map(WireStats::into_counters)
            .map_err(|e| self.invalid_response("/containers/{id}/stats", &e))
    }

    /// Returns how many stats requests to send to this engine at the same time.
    pub fn stats_concurrency(&self) -> usize {
        let desired =
            if parse_api_version(self.api()) >= Some(IMMEDIATE_STATS_API) { 4 } else { 16 };
        self.connector().free_streams().map_or(desired, |free| free.clamp(1, desired))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn counters(stats: Value) -> Option<ContainerCounters> {
        serde_json::from_str::<WireStats>(&stats.to_string()).unwrap().into_counters()
    }

    fn memory(details: Value) -> Option<f64> {
        let memory = json!({ "usage": 1_000, "stats": details });
        let stats = json!({ "read": "2026-01-01T00:00:00Z", "memory_stats": memory });
        counters(stats).unwrap().sample_since(None).get(Metric::Memory)
    }

    #[test]
    fn page_cache_is_subtracted_on_both_cgroup_versions() {
        assert_eq!(memory(json!({ "total_inactive_file": 600, "inactive_file": 1 })), Some(400.0));
        assert_eq!(memory(json!({ "inactive_file": 700, "anon": 300 })), Some(300.0));
        assert_eq!(memory(json!({ "inactive_file": 2_000 })), Some(1_000.0));
        assert_eq!(memory(Value::Null), Some(1_000.0));
    }

    #[test]
    fn stopped_container_has_no_counters() {
        assert_eq!(counters(json!({ "read": "0001-01-01T00:00:00Z", "memory_stats": {} })), None);
    }

    fn reading(second: u64, n: u64, [read, write]: [&str; 2]) -> ContainerCounters {
        let stats = json!({
            "read": format!("2026-01-01T00:00:0{second}Z"),
            "cpu_stats": {
                "cpu_usage": { "total_usage": n * 3_000_000_000 },
                "system_cpu_usage": 1,
                "throttling_data": { "periods": n * 20, "throttled_periods": n * 5 },
            },
            "networks": {
                "eth0": { "rx_bytes": n * 10, "tx_bytes": n * 2 },
                "eth1": { "rx_bytes": n * 30, "tx_bytes": 0 },
            },
            "blkio_stats": { "io_service_bytes_recursive": [
                { "op": read, "value": n * 100 },
                { "op": write, "value": n * 8 },
                { "op": "Total", "value": n * 108 },
            ] },
        });
        counters(stats).unwrap()
    }

    #[test]
    fn rates_come_from_two_readings() {
        for ops in [["Read", "Write"], ["read", "write"]] {
            let sample = reading(2, 2, ops).sample_since(Some(&reading(0, 1, ops)));
            let expected = [Some(150.0), None, Some(20.0), Some(1.0), Some(50.0), Some(4.0)];
            assert_eq!(Metric::ALL.map(|metric| sample.get(metric)), expected);
            assert_eq!(sample.throttled_percent, Some(25.0));
        }
    }

    #[test]
    fn rates_are_unknown_without_an_earlier_reading_or_after_a_reset() {
        let ops = ["read", "write"];
        let current = reading(2, 2, ops);
        for previous in [None, Some(current), Some(reading(0, 9, ops))] {
            assert_eq!(current.sample_since(previous.as_ref()), Sample::default());
        }
    }
}
