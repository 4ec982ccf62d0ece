//! The metrics that are measured for each task, and one sample of them.

use crate::Task;

/// A quantity that is measured for each task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// CPU usage in percent of one core.
    Cpu,
    /// Memory in bytes, excluding inactive page cache.
    Memory,
    /// Bytes received per second.
    NetworkIn,
    /// Bytes sent per second.
    NetworkOut,
    /// Bytes read from block devices per second.
    DiskRead,
    /// Bytes written to block devices per second.
    DiskWrite,
}

impl Metric {
    pub const ALL: [Self; 6] = [
        Self::Cpu,
        Self::Memory,
        Self::NetworkIn,
        Self::NetworkOut,
        Self::DiskRead,
        Self::DiskWrite,
    ];

    /// Formats a value in a few characters, such as `0.4%`, `130%`, `96M` or `1.5K/s`. The units
    /// are powers of 1024.
    pub fn format(self, value: f64) -> String {
        let number =
            |n: f64| if (0.05..9.95).contains(&n) { format!("{n:.1}") } else { format!("{n:.0}") };
        let bytes = || {
            let mut value = value;
            let mut unit = 'B';
            for larger in ['K', 'M', 'G', 'T', 'P', 'E'] {
                if value >= 999.5 {
                    value /= 1024.0;
                    unit = larger;
                }
            }
            if unit == 'B' { format!("{value:.0}B") } else { format!("{}{unit}", number(value)) }
        };
        match self {
            Self::Cpu => format!("{}%", number(value)),
            Self::Memory => bytes(),
            Self::NetworkIn | Self::NetworkOut | Self::DiskRead | Self::DiskWrite => bytes() + "/s",
        }
    }

    /// Returns the task's limit in this metric's unit, if it has one.
    pub fn limit(self, task: &Task) -> Option<f64> {
        self.amount(task.spec.limits.nano_cpus, task.spec.limits.memory)
    }

    /// Returns the task's reservation in this metric's unit, if it has one.
    pub fn reservation(self, task: &Task) -> Option<f64> {
        self.amount(task.spec.reserved.nano_cpus, task.spec.reserved.memory)
    }

    /// Picks the amount that corresponds to this metric and converts it to the metric's unit.
    /// Returns `None` for zero, which Swarm uses for an unset amount.
    pub fn amount(self, nano_cpus: u64, memory: u64) -> Option<f64> {
        let amount = match self {
            Self::Cpu => nano_cpus as f64 / 1e7,
            Self::Memory => memory as f64,
            Self::NetworkIn | Self::NetworkOut | Self::DiskRead | Self::DiskWrite => 0.0,
        };
        (amount > 0.0).then_some(amount)
    }
}

/// The usage of one task at one time. Rates are unknown until its counters have been read twice.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sample {
    values: [Option<f64>; Metric::ALL.len()],
    /// The percentage of scheduler periods in which the task reached its CPU limit.
    pub throttled_percent: Option<f64>,
}

impl Sample {
    pub fn get(&self, metric: Metric) -> Option<f64> {
        self.values[metric as usize]
    }

    /// Sets a value. A negative or non-finite value is stored as unknown.
    #[must_use]
    pub fn with(mut self, metric: Metric, value: impl Into<Option<f64>>) -> Self {
        self.values[metric as usize] =
            value.into().filter(|value| value.is_finite() && *value >= 0.0);
        self
    }
}
