//! Log processing, free of I/O: a bounded buffer that merges sources by time, plus detection of log
//! levels, continuation lines, JSON, and ANSI colors.

pub mod ansi;
mod buffer;
mod severity;
mod shape;

pub use buffer::{Buffer, Incoming, LIMIT, LINE_BYTES, Line, LineKind};
pub use severity::LogLevel;
pub use shape::{compact, expand};
