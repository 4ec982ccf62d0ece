//! Signals and the standard streams, as the commands and the UI both use them.

pub mod job_relay;
mod locale;
pub mod shell;
pub mod signals;
pub mod stdin_reader;

pub use job_relay::{RelayedJob, relay_job};
pub use locale::is_utf8;
pub use shell::{RawModeGuard, relay_io, shell_io_options};
pub use signals::{ExitSignals, Interrupted, foreground};
