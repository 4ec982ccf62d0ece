//! The readings of one node's host, which cover every process and not only the tasks.

use std::{sync::Arc, time::Duration};

use super::{
    DiskTrend, Metric, Sample, USAGE_HISTORY_LEN, USAGE_HISTORY_STEP, history::History,
    steps_before,
};
use crate::{
    Timestamp,
    hosts::{CpuTime, Machine},
};

/// The shortest time between two readings that gives the CPU's share without much noise.
const MIN_CPU_PERIOD: Duration = Duration::from_millis(400);
/// The longest time between two readings whose average counts as the CPU's share.
const MAX_CPU_PERIOD: Duration = Duration::from_secs(15 * 60);
/// How long a reading is shown in a meter. It also fills the history until the next reading.
const LIVE_FOR: Duration = Duration::from_secs(60);

/// A node's host metrics and the time at which they were received.
#[derive(Clone, Debug)]
pub struct HostUsage {
    pub machine: Arc<Machine>,
    pub at: Timestamp,
    /// The trend of each of [`Machine::disks`].
    pub disk_trends: [DiskTrend; 2],
    /// The share of all CPUs that was busy between the last two readings, from 0 to 1.
    pub cpu_share: Option<f64>,
    /// The reading from which the next share is computed.
    cpu_baseline: Option<(CpuTime, Timestamp)>,
    /// The shares of the CPU and the memory.
    history: Box<History>,
}

impl HostUsage {
    /// How long host metrics are used after they were read.
    pub const VALIDITY: Duration = Duration::from_secs(300);

    pub(super) fn new(at: Timestamp) -> Self {
        Self {
            machine: Arc::default(),
            at,
            disk_trends: Default::default(),
            cpu_share: None,
            cpu_baseline: None,
            history: Box::new(History::new(at)),
        }
    }

    pub fn is_current(&self, now: Timestamp) -> bool {
        self.at.age(now) < Self::VALIDITY
    }

    /// Returns true if the figures are recent enough for a meter.
    pub fn is_live(&self, now: Timestamp) -> bool {
        self.at.age(now) < LIVE_FOR
    }

    /// Returns the latest share of the CPU or the memory, from 0 to 1.
    pub fn share(&self, metric: Metric) -> Option<f64> {
        match metric {
            Metric::Cpu => self.cpu_share,
            Metric::Memory => self.machine.memory_share(),
            Metric::NetworkIn | Metric::NetworkOut | Metric::DiskRead | Metric::DiskWrite => None,
        }
    }

    /// Returns the history of [`Self::share`], oldest first, in steps that end at `now`.
    pub fn history(&self, metric: Metric, now: Timestamp) -> Vec<Option<f64>> {
        let value = |steps_ago| {
            let at = steps_before(now, steps_ago);
            let latest = if at >= self.at && self.is_live(now) { self.share(metric) } else { None };
            self.history.get(metric, at).or(latest)
        };
        (0..USAGE_HISTORY_LEN).rev().map(value).collect()
    }

    pub(super) fn record(&mut self, machine: Arc<Machine>, at: Timestamp) {
        for (trend, disk) in self.disk_trends.iter_mut().zip(machine.disks()) {
            if let Some(disk) = disk {
                trend.record(disk, at);
            }
        }
        self.record_cpu(machine.cpu_time, at);
        self.machine = machine;

        let sample = Sample::default()
            .with(Metric::Cpu, self.share(Metric::Cpu))
            .with(Metric::Memory, self.share(Metric::Memory));
        if self.is_live(at) {
            let mut step = self.at.saturating_add(USAGE_HISTORY_STEP);
            while step < at {
                self.history.record(&sample, step);
                step = step.saturating_add(USAGE_HISTORY_STEP);
            }
        }
        self.history.record(&sample, at);
        self.at = at;
    }

    fn record_cpu(&mut self, time: Option<CpuTime>, at: Timestamp) {
        if let Some((earlier, since)) = self.cpu_baseline
            && (time == Some(earlier) || since <= at && since.age(at) < MIN_CPU_PERIOD)
        {
            return;
        }

        let baseline = self.cpu_baseline.filter(|(_, since)| since.age(at) < MAX_CPU_PERIOD);
        self.cpu_share =
            time.zip(baseline).and_then(|(time, (earlier, _))| time.share_since(earlier));
        self.cpu_baseline = time.map(|time| (time, at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_share_needs_two_readings_of_the_same_boot() {
        let mut host = HostUsage::new(Timestamp::from_secs(0));
        let mut read = |seconds, busy, total| {
            let machine = Machine { cpu_time: Some(CpuTime { busy, total }), ..Machine::default() };
            host.record(Arc::new(machine), Timestamp::from_secs(seconds));
            host.cpu_share
        };
        assert_eq!(read(0, 100, 1_000), None);
        assert_eq!(read(5, 850, 2_000), Some(0.75));
        assert_eq!(read(6, 850, 2_000), Some(0.75), "a repeated status is no new reading");
        assert_eq!(read(60, 10, 100), None);
        assert_eq!(read(65, 10, 200), Some(0.0));
        assert_eq!(read(5_000, 20, 300), None);
    }
}
