//! Interprets the tasks that the manager retains for each slot of a service.
//!
//! [`TaskHistory`] groups tasks by slot. [`ServiceHistory`] finds the crashes among them and
//! decides whether they form a [`CrashLoop`]. Triage, progress tracking and plans all use these
//! types, so they agree on whether a service is failing.

mod crashes;
mod engine_restart;
mod idle_slots;
mod slots;

pub use crashes::{
    Crash, CrashLimits, CrashLoop, OBSERVATION_PERIOD, RECENT_WINDOW, ServiceHistory,
    are_all_tasks_crashing, confirmed_crash_loop, current_spec_failure, exited_prematurely,
    running_since,
};
pub use idle_slots::{IdleSlots, IdleState, classify_idle_slots};
pub use slots::{SlotHistory, TaskHistory};
