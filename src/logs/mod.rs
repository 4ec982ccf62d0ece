//! Log processing, free of I/O: a bounded buffer that merges sources by time, plus detection of log
//! levels, continuation lines, JSON, and ANSI colors.

pub mod ansi;
mod buffer;
mod format;
mod severity;

pub use buffer::{Buffer, Line, LineKind, MAX_LINE_BYTES, MAX_LINES, RawLine};
pub use format::{compact, expand};
pub use severity::LogLevel;
