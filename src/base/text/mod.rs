//! Text helpers for sanitizing untrusted text, quoting shell arguments, and formatting durations,
//! sizes and counts.
//!
//! This module imports nothing from the rest of the crate, so every layer can use it.

mod amount;
mod bar;
mod count;
mod duration;
pub mod filter;
mod sanitize;
mod sentence;
mod shell;
mod sparkline;
mod truncate;
mod wrap;

pub use amount::{format_bytes, format_bytes_exact, format_bytes_ratio, format_cpus};
pub use bar::bar;
pub use count::{name_list, pluralize};
pub use duration::{
    format_age, format_duration, format_duration_exact, format_elapsed, parse_ago, parse_duration,
};
pub use sanitize::{clean, sanitize_json, sanitize_multiline};
pub use sentence::{shorten_names, split_first_sentence};
pub use shell::{is_valid_host, is_valid_user, shell_quote};
pub use sparkline::{SPARKLINE_STEPS, sparkline};
pub use truncate::{truncate_end, truncate_message, truncate_middle};
pub use wrap::wrap_options;
