//! The settings that determine what one target receives.

use std::time::Duration;

use skep_config::{AlertFilter, MonitorConfig, NotifyConfig, TargetKind};

/// A target's subscription, and how long a change must last before the target is notified.
#[derive(Clone, Debug)]
pub struct Policy {
    pub kind: TargetKind,
    pub filter: AlertFilter,
    pub includes_logs: bool,
    pub open_after: Duration,
    pub resolve_after: Duration,
}

impl Policy {
    pub fn new(target: &NotifyConfig, monitor: &MonitorConfig) -> Self {
        Self {
            kind: target.kind,
            filter: target.filter.clone(),
            includes_logs: target.logs,
            open_after: monitor.open_after,
            resolve_after: monitor.resolve_after,
        }
    }
}
