//! Signals and the standard streams, as the commands and the UI both use them.

pub(crate) mod job_relay;
mod locale;
pub(crate) mod shell;
pub(crate) mod signals;
pub(crate) mod stdin_reader;

pub use job_relay::relay_job;
pub use locale::is_utf8;
pub use shell::{RawModeGuard, relay_io, shell_io_options};
pub use signals::{ExitSignals, Interrupted, foreground};
