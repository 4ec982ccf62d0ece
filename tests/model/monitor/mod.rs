//! Alerts, metrics and silences.

pub mod alert_sequences;
pub mod alerts;
pub mod metrics;
pub mod routine_work;
pub mod silences;
