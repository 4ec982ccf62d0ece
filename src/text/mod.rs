//! Text helpers for sanitizing untrusted text, quoting shell arguments, and formatting durations,
//! sizes and counts.
//!
//! This module imports nothing from the rest of the crate, so every layer can use it.

mod amount;
mod brief;
mod clean;
mod count;
mod duration;
mod shell;

pub use amount::{bytes, bytes_of, cpus, exact_bytes};
pub use brief::{brief, shortened, within};
pub use clean::{clean, clean_json, clean_lines};
pub use count::{count, name_list};
pub use duration::{age, exact, parse_ago, parse_duration, span, took};
pub use shell::{is_host, is_user, quote, words};
