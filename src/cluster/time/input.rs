//! Parses the times that users type, on the command line and in the UI.

use jiff::{
    ZonedDateTime,
    civil::{DateTime, Time},
    tz::TimeZone,
};
use skep_base::text::parse_ago;

use super::format::zone_name;
use crate::{Since, Timestamp};

/// A shorter number is more likely a duration without its unit than a time before 1973.
const MIN_UNIX_DIGITS: usize = 9;

impl Since {
    /// Parses an age, Unix seconds, a date, a time or both. A time without an offset is in `zone`.
    pub fn parse(text: &str, now: Timestamp, zone: &TimeZone) -> Option<Self> {
        let text = text.trim();
        if let Some(age) = parse_ago(text) {
            return Some(Self::Ago(age));
        }
        let now = now.jiff().to_zoned_datetime(zone.clone());
        let at = unix_time(text)
            .or_else(|| time_with_offset(text))
            .or_else(|| time_with_zone_name(text, &now))
            .or_else(|| Some(zone.to_zoned_datetime(civil_time(text, &now)?).ok()?.timestamp()))?;
        Some(Self::At(Timestamp::from_nanos(at.as_nanosecond().try_into().ok()?)))
    }
}

fn unix_time(text: &str) -> Option<jiff::Timestamp> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_number = seconds.chars().chain(fraction.chars()).all(|c| c.is_ascii_digit());
    if !is_number || seconds.len() < MIN_UNIX_DIGITS && text != "0" {
        return None;
    }
    jiff::Timestamp::new(seconds.parse().ok()?, format!("{fraction:0<9.9}").parse().ok()?).ok()
}

/// Parses RFC 3339, or Docker's date with an offset, such as `2026-12-29+01:00`.
fn time_with_offset(text: &str) -> Option<jiff::Timestamp> {
    let (date, offset) = text.split_at_checked("2026-12-29".len())?;
    text.parse().or_else(|_| format!("{date}T00:00{offset}").parse()).ok()
}

/// Parses a time as skep prints it in a sentence, such as `14:03:12 CET`. The name must be `UTC` or
/// belong to the zone of `now`. It decides which of two times is meant when the clocks go back.
fn time_with_zone_name(text: &str, now: &ZonedDateTime) -> Option<jiff::Timestamp> {
    let (time, name) = text.rsplit_once(' ')?;
    let zone = if name == "UTC" { TimeZone::UTC } else { now.time_zone().clone() };
    let candidates =
        zone.to_ambiguous_zoned_datetime(civil_time(time, &now.with_time_zone(zone.clone()))?);
    let mut candidates = [candidates.clone().earlier(), candidates.later()].into_iter().flatten();
    candidates.find(|time| zone_name(time) == name).map(|time| time.timestamp())
}

/// Parses a time without an offset. A day starts at midnight, and a time of day is
/// its last occurrence.
fn civil_time(text: &str, now: &ZonedDateTime) -> Option<DateTime> {
    let today = now.date();
    let yesterday = now.date().yesterday().ok()?;
    if let Some(time) = time_of_day(text) {
        return Some(if time <= now.time() { today } else { yesterday }.to_datetime(time));
    }
    match text.split_once(' ').unwrap_or((text, "00:00")) {
        ("today", time) => Some(today.to_datetime(time_of_day(time)?)),
        ("yesterday", time) => Some(yesterday.to_datetime(time_of_day(time)?)),
        _ => text.parse().ok(),
    }
}

fn time_of_day(text: &str) -> Option<Time> {
    ["%H:%M", "%H:%M:%S"].iter().find_map(|format| Time::strptime(format, text).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_times_can_be_typed_back() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        crate::use_zone_on_this_thread(zone.clone());
        let now = Timestamp::parse("2026-10-25T12:00:00Z").unwrap();
        for time in ["2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z", "2026-10-20T23:30:00Z"] {
            let time = Timestamp::parse(time).unwrap();
            assert_eq!(Since::parse(&time.format_moment(now), now, &zone), Some(Since::At(time)));
        }
        assert_eq!(Since::parse("12:00 UTC", now, &zone), Some(Since::At(now)));
        assert_eq!(Since::parse("12:00 PST", now, &zone), None);
    }

    #[test]
    fn times_without_an_offset_are_in_the_given_zone() {
        let now = Timestamp::parse("2026-11-21T14:03:12Z").unwrap();
        let parse = |text| {
            Some(Since::parse(text, now, &TimeZone::fixed(jiff::tz::offset(2)))?.resolve(now))
        };
        for (text, expected) in [
            ("-1h30m", "21T12:33:12"),
            ("9:32", "21T07:32:00"),
            ("16:32:05", "20T14:32:05"),
            ("yesterday", "19T22:00:00"),
            ("yesterday 14:00", "20T12:00:00"),
            ("2026-11-20", "19T22:00:00"),
            ("2026-11-20T14", "20T12:00:00"),
            ("2026-11-20 14:00", "20T12:00:00"),
            ("2026-11-20T14:00Z", "20T14:00:00"),
            ("2026-11-20-01:00", "20T01:00:00"),
            ("1795269792.5", "21T14:03:12.5"),
        ] {
            assert_eq!(parse(text), Timestamp::parse(&format!("2026-11-{expected}Z")), "{text}");
        }
        for invalid in
            ["25:00", "14", "-5", "-xm", "1:2:3:4", "2026-02-30", "1000-01-01", "1795269792000", ""]
        {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
