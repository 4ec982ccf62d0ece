//! Formats memory sizes and CPU amounts.

const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/// Returns the index in `UNITS` of the largest unit in which `n` is at least 1.
fn unit(n: u64) -> usize {
    n.checked_ilog2().unwrap_or(0) as usize / 10
}

/// Converts `n` bytes to the given unit, rounded to one decimal place.
fn to_unit(n: u64, unit: usize) -> f64 {
    (n as f64 / 1024_f64.powi(unit as i32) * 10.0).round() / 10.0
}

/// Formats a byte count, such as `512 B`, `256 MiB` or `1.5 GiB`.
pub fn format_bytes(n: u64) -> String {
    let unit = unit(n);
    format!("{} {}", to_unit(n, unit), UNITS[unit])
}

/// Formats `part` and `whole` in the same unit, such as `1.5/23.5 GiB`.
pub fn format_bytes_ratio(part: u64, whole: u64) -> String {
    format!("{}/{}", to_unit(part, unit(whole)), format_bytes(whole))
}

/// Formats a configured byte count without rounding, such as `1536 MiB` or `2 GiB`.
pub fn format_bytes_exact(n: u64) -> String {
    let mut value = n;
    let mut unit = 0;
    while value > 0 && value.is_multiple_of(1024) && unit + 1 < UNITS.len() {
        value /= 1024;
        unit += 1;
    }
    format!("{value} {}", UNITS[unit])
}

/// Formats nano-CPUs as a number of CPUs, such as `2`, `0.5` or `1.25`.
pub fn format_cpus(nano: u64) -> String {
    let text = format!("{:.2}", nano as f64 / 1e9);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_bytes_and_cpus() {
        for (n, expected) in [
            (0, "0 B"),
            (512, "512 B"),
            (1_023, "1023 B"),
            (1_024, "1 KiB"),
            (64 << 20, "64 MiB"),
            (1_610_612_736, "1.5 GiB"),
            (25_276_502_016, "23.5 GiB"),
            (u64::MAX, "16 EiB"),
        ] {
            assert_eq!(format_bytes(n), expected);
        }
        let total = 25_276_502_016;
        let ratios = [0, 128 << 20, 1_610_612_736, total].map(|n| format_bytes_ratio(n, total));
        assert_eq!(ratios, ["0/23.5 GiB", "0.1/23.5 GiB", "1.5/23.5 GiB", "23.5/23.5 GiB"]);
        assert_eq!(format_bytes_ratio(5, 0), "5/0 B");
        let exact = [0, 1_000, 256 << 20, 1_536 << 20, 2 << 30].map(format_bytes_exact);
        assert_eq!(exact, ["0 B", "1000 B", "256 MiB", "1536 MiB", "2 GiB"]);
        assert_eq!([format_cpus(500_000_000), format_cpus(2_000_000_000)], ["0.5", "2"]);
    }
}
