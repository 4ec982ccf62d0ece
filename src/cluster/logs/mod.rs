//! Log processing, free of I/O: a bounded buffer that merges sources by time, the selection of
//! matching lines, the grouping of errors, and detection of log levels, requests, stack traces,
//! JSON, and ANSI colors.

pub mod ansi;
mod buffer;
mod crash_reason;
mod credentials;
mod fields;
mod format;
mod group_table;
mod groups;
mod histogram;
mod line;
mod message;
mod pattern;
mod proxy_error;
mod record;
mod recurrence;
mod request;
mod request_log;
mod select;
mod severity;
mod shorten;
mod split_requests;
mod stated_error;
mod trace;

pub use buffer::{
    Buffer, Line, LineKind, MAX_LINE_BYTES, MAX_LINES, RawLine, SourceError, entry_count,
};
pub use crash_reason::{CRASH_LOG_LINES, crash_reason};
pub use credentials::{Quote, mask_credentials};
pub use format::{compact, expand, leading_timestamp_len, passes_as_shown};
pub use group_table::{
    ErrorGroup, Group, GroupKind, GroupTable, MAX_GROUPS, MIN_WORDS_WITH_VARIABLE, TREND_CELLS,
    VARIABLE_WORD,
};
pub use groups::{ErrorGrouper, ErrorGroups};
pub use histogram::{Histogram, LineCount};
pub use line::{MAX_EXAMINED_BYTES, ParsedLine};
pub(crate) use pattern::mask_words;
pub use pattern::variant_key;
pub use proxy_error::{LabeledObject, ProxyError};
pub use recurrence::{Recurrence, Run};

pub use request::{Request, RequestDetails};
pub use request_log::{
    ABANDONED, Fingerprint, LoggedRequest, MAX_REQUESTS, NameId, Names, RequestLog, streamed_paths,
};
pub use select::{Criteria, MAX_CONTEXT_LINES, SelectedLine, Selector};
pub use severity::LogLevel;
pub use shorten::{cause_first, shorten};
pub use split_requests::SplitRequests;
pub use stated_error::{
    ErrorKind, StatedError, host_in, is_about_dropped_connection, is_about_exhausted_pool,
    package_in,
};
pub use trace::{LineRole, TraceTracker, stated_exception};
