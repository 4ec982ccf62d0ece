//! Formats the numbers in a spec in the units that operators use.

use std::time::Duration;

use serde_json::Value;

use crate::text::{format_bytes_exact, format_duration_exact};

/// Formats the value of `field` without rounding, such as `5m` or `128 MiB`.
///
/// Returns `None` if the field has no unit or the value is not a quantity (`-1` means unlimited).
pub fn with_unit(field: &str, value: &Value) -> Option<String> {
    let number = value.as_u64()?;
    Some(match field {
        "Delay" | "Monitor" | "Interval" | "Timeout" | "StartPeriod" | "StopGracePeriod"
        | "Window" | "StartInterval" => format_duration_exact(Duration::from_nanos(number)),
        "NanoCPUs" => format!("{} CPU", number as f64 / 1e9),
        "MemoryBytes" | "SwapBytes" | "SizeBytes" => format_bytes_exact(number),
        // The permissions of a secret, a config or a tmpfs mount.
        "Mode" => format!("{number:04o}"),
        _ => return None,
    })
}
