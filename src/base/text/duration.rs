//! Parses and formats durations. The config file, command-line flags and the log viewer all use
//! this syntax.

use std::time::Duration;

/// Parses a duration such as `90s`, `15m`, `2h`, `30d` or `1h30m`. The largest unit is a day, which
/// is always 24 hours.
pub fn parse_duration(text: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(parse_seconds(text)?).ok()
}

/// Parses a duration that refers to the past. `15m`, `-15m` and `15m ago` are equivalent.
pub fn parse_ago(text: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(parse_seconds(text)?.abs()).ok()
}

fn parse_seconds(text: &str) -> Option<f64> {
    // jiff accepts `14:32:05` as a duration, but a user would mean a time of day.
    if text.contains(':') {
        return None;
    }
    let parsed: jiff::Span = text.parse().ok()?;
    let day = jiff::SpanRelativeTo::days_are_24_hours();
    parsed.total((jiff::Unit::Second, day)).ok()
}

/// Formats an age compactly with a single unit, such as `42s`, `7m`, `3h`, `12d` or `3y`.
pub fn format_age(duration: Duration) -> String {
    let s = duration.as_secs();
    match s {
        0..60 => format!("{s}s"),
        60..3_600 => format!("{}m", s / 60),
        3_600..172_800 => format!("{}h", s / 3_600),
        172_800..63_072_000 => format!("{}d", s / 86_400),
        _ => format!("{}y", s / 31_536_000),
    }
}

/// Formats a duration with at most two units, such as `1m30s`, `2h` or `1d6h`.
pub fn format_duration(duration: Duration) -> String {
    let s = duration.as_secs();
    let unit = match s {
        0..3_600 => 1,
        3_600..86_400 => 60,
        _ => 3_600,
    };
    format_duration_exact(Duration::from_secs(s / unit * unit))
}

/// Formats a configured duration without rounding, such as `500ms`, `1m30s` or `1d`.
/// [`parse_duration`] accepts the result.
pub fn format_duration_exact(duration: Duration) -> String {
    let s = duration.as_secs();
    let parts = [
        (s / 86_400, "d"),
        (s / 3_600 % 24, "h"),
        (s / 60 % 60, "m"),
        (s % 60, "s"),
        (duration.subsec_millis().into(), "ms"),
        ((duration.subsec_micros() % 1_000).into(), "us"),
        ((duration.subsec_nanos() % 1_000).into(), "ns"),
    ];
    let nonzero = parts.iter().filter(|(n, _)| *n > 0);
    let formatted: String = nonzero.map(|(n, unit)| format!("{n}{unit}")).collect();
    if formatted.is_empty() { "0s".to_owned() } else { formatted }
}

/// Formats a short measured duration, such as `0.4ms`, `35ms` or `1.2s`. Returns `-` for zero.
pub fn format_elapsed(time: Duration) -> String {
    match time.as_micros() {
        0 => "-".into(),
        us @ 1..10_000 => format!("{:.1}ms", us as f64 / 1e3),
        us @ 10_000..1_000_000 => format!("{}ms", us / 1_000),
        us => format!("{:.1}s", us as f64 / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_durations_at_each_precision() {
        let secs = Duration::from_secs;
        for (s, short, long, precise) in [
            (0, "0s", "0s", "0s"),
            (59, "59s", "59s", "59s"),
            (99, "1m", "1m39s", "1m39s"),
            (3_600, "1h", "1h", "1h"),
            (5_430, "1h", "1h30m", "1h30m30s"),
            (86_400, "24h", "1d", "1d"),
            (108_005, "30h", "1d6h", "1d6h5s"),
            (200_000, "2d", "2d7h", "2d7h33m20s"),
            (100_000_000, "3y", "1157d9h", "1157d9h46m40s"),
        ] {
            assert_eq!(
                [format_age(secs(s)), format_duration(secs(s)), format_duration_exact(secs(s))],
                [short, long, precise]
            );
            assert_eq!(parse_duration(precise), Some(secs(s)));
        }
        let fractional = Duration::from_nanos(1_500_020_003);
        assert_eq!(
            [format_duration(fractional), format_duration_exact(fractional)],
            ["1s", "1s500ms20us3ns"]
        );
        assert_eq!(parse_duration("1s500ms20us3ns"), Some(fractional));
        let micros =
            [0, 400, 35_000, 1_200_000].map(|us| format_elapsed(Duration::from_micros(us)));
        assert_eq!(micros, ["-", "0.4ms", "35ms", "1.2s"]);
    }

    #[test]
    fn parsers_accept_durations_and_reject_other_input() {
        for (text, secs) in
            [("90s", 90), ("15m", 900), ("2h", 7_200), ("1h30m", 5_400), ("30d", 2_592_000)]
        {
            let duration = Some(Duration::from_secs(secs));
            assert_eq!(parse_duration(text), duration, "{text}");
            assert_eq!(parse_ago(text), duration, "{text}");
            assert_eq!(parse_ago(&format!("-{text}")), duration, "{text}");
            assert_eq!(parse_duration(&format!("-{text}")), None, "{text}");
        }
        assert_eq!(parse_duration("500ms"), Some(Duration::from_millis(500)));
        for invalid in [
            "",
            "-",
            "5",
            "-5",
            "xm",
            "-xm",
            "15",
            "m",
            "1y",
            "1mo",
            "14:32",
            "14:32:05",
            "9999999999999999d",
        ] {
            assert_eq!(parse_duration(invalid), None, "{invalid}");
            assert_eq!(parse_ago(invalid), None, "{invalid}");
        }
    }
}
