//! Formats times for people, in the zone that skep displays.

use std::{cell::RefCell, sync::OnceLock};

use jiff::{ZonedDateTime, civil::Date, tz::TimeZone};

use crate::Timestamp;

static PROCESS_ZONE: OnceLock<TimeZone> = OnceLock::new();

thread_local! {
    static THREAD_ZONE: RefCell<Option<TimeZone>> = const { RefCell::new(None) };
}

/// The age in days up to which the name of a weekday identifies a date.
const MAX_DAYS_BY_WEEKDAY: i32 = 6;
/// The age in days up to which a date needs no year.
const MAX_DAYS_WITHOUT_YEAR: i32 = 300;

/// Makes this process display times in the system's zone. Until then they are in UTC, so that the
/// library's results don't depend on the machine.
pub fn use_system_zone() {
    PROCESS_ZONE.get_or_init(TimeZone::system);
}

/// Makes the current thread display times in `zone`. Tests use this, because they share a process.
pub fn use_zone_on_this_thread(zone: TimeZone) {
    THREAD_ZONE.set(Some(zone));
}

/// Returns the zone in which skep shows times and reads typed times.
pub fn display_zone() -> TimeZone {
    let zone = THREAD_ZONE.with_borrow(Clone::clone);
    zone.or_else(|| PROCESS_ZONE.get().cloned()).unwrap_or(TimeZone::UTC)
}

/// Returns the name of the zone at a time, such as `CET`, or `UTC+0545` if it has no abbreviation.
pub(crate) fn zone_name(time: &ZonedDateTime) -> String {
    let name = time.strftime("%Z").to_string();
    if name.starts_with(['+', '-']) { format!("UTC{name}") } else { name }
}

/// A period in which a time of day is unambiguous. It ends at midnight, and when daylight saving
/// time starts or ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Day {
    date: Date,
    zone_name: String,
}

impl Day {
    /// Returns the number of dates from this day to `other`.
    fn days_until(&self, other: &Self) -> i32 {
        self.date.until(other.date).map_or(0, |span| span.get_days())
    }

    /// Describes the day, such as `Thu 2026-11-19, 2 days ago`. The zone is named if it differs
    /// from that of `today`, which the header shows.
    pub fn describe(&self, today: &Self) -> String {
        let mut text = self.date.strftime("%a %Y-%m-%d").to_string();
        if self.zone_name != today.zone_name {
            text += &format!(" {}", self.zone_name);
        }
        match self.days_until(today) {
            ..0 => text,
            0 => format!("{text}, today"),
            1 => format!("{text}, yesterday"),
            days => format!("{text}, {days} days ago"),
        }
    }
}

impl Timestamp {
    fn in_zone(self, zone: &TimeZone) -> ZonedDateTime {
        self.jiff().to_zoned_datetime(zone.clone())
    }

    fn local(self) -> ZonedDateTime {
        self.in_zone(&display_zone())
    }

    /// Returns the day on which this time falls in `zone`.
    pub fn day_in(self, zone: &TimeZone) -> Day {
        let time = self.in_zone(zone);
        Day { date: time.date(), zone_name: zone_name(&time) }
    }

    /// Formats the time of day in `zone`, such as `15:03:12`.
    pub fn format_time_in(self, zone: &TimeZone) -> String {
        self.in_zone(zone).strftime("%H:%M:%S").to_string()
    }

    /// Formats the local time of day, such as `15:03:12`, for a screen that names the zone.
    pub fn format_time(self) -> String {
        self.format_time_in(&display_zone())
    }

    /// Like [`Self::format_time`], but a time on another day than `now` shows that, as in
    /// `Thu 15:03:12` or `Nov 12 15:03`. The result has at most 12 columns.
    pub fn format_time_or_date(self, now: Self) -> String {
        let zone = display_zone();
        let format = match self.day_in(&zone).days_until(&now.day_in(&zone)) {
            0 => "%H:%M:%S",
            1..=MAX_DAYS_BY_WEEKDAY => "%a %H:%M:%S",
            days if days.abs() <= MAX_DAYS_WITHOUT_YEAR => "%b %d %H:%M",
            _ => "%Y-%m-%d",
        };
        self.in_zone(&zone).strftime(format).to_string()
    }

    /// Formats the local time of day with its zone, such as `15:03:12 CET`.
    pub fn format_time_with_zone(self) -> String {
        format!("{} {}", self.format_time(), zone_name(&self.local()))
    }

    /// Formats the local date and time with its zone, such as `2026-11-21 15:03:12 CET`.
    pub fn format_date_time(self) -> String {
        let time = self.local();
        match zone_name(&time).as_str() {
            "UTC" => self.format_utc(),
            zone => format!("{} {zone}", time.strftime("%Y-%m-%d %H:%M:%S")),
        }
    }

    /// Formats a time for a sentence: with its zone, and with its date unless that is today's.
    pub fn format_moment(self, now: Self) -> String {
        if self.local().date() == now.local().date() {
            self.format_time_with_zone()
        } else {
            self.format_date_time()
        }
    }

    /// Formats the date and time in UTC for scripts and files, such as `2026-11-21 14:03:12Z`.
    pub fn format_utc(self) -> String {
        self.jiff().strftime("%Y-%m-%d %H:%M:%SZ").to_string()
    }

    /// Formats the local date and time, followed by UTC if that differs.
    pub fn format_local_and_utc(self) -> String {
        let time = self.local();
        let local = format!("{} {}", time.strftime("%Y-%m-%d %H:%M:%S"), zone_name(&time));
        if time.offset().is_zero() { local } else { format!("{local} ({})", self.format_utc()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp {
        Timestamp::parse(text).unwrap()
    }

    #[test]
    fn times_in_a_half_hour_zone_fall_on_its_dates() {
        use_zone_on_this_thread(TimeZone::posix("IST-5:30").unwrap());
        let now = at("2026-11-21T18:45:00Z");
        assert_eq!(now.format_date_time(), "2026-11-22 00:15:00 IST");
        assert_eq!(now.format_utc(), "2026-11-21 18:45:00Z");
        for (time, in_column, in_sentence) in [
            ("2026-11-21T18:30:00Z", "00:00:00", "00:00:00 IST"),
            ("2026-11-21T18:29:59Z", "Sat 23:59:59", "2026-11-21 23:59:59 IST"),
            ("2026-11-15T10:00:00Z", "Nov 15 15:30", "2026-11-15 15:30:00 IST"),
            ("2025-11-21T10:00:00Z", "2025-11-21", "2025-11-21 15:30:00 IST"),
        ] {
            assert_eq!(at(time).format_time_or_date(now), in_column);
            assert_eq!(at(time).format_moment(now), in_sentence);
        }
    }

    #[test]
    fn repeated_hour_is_distinguished_by_its_zone() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        use_zone_on_this_thread(zone.clone());
        let summer = at("2026-10-25T00:30:00Z");
        let winter = at("2026-10-25T01:30:00Z");
        assert_eq!(summer.format_moment(winter), "02:30:00 CEST");
        assert_eq!(winter.format_moment(winter), "02:30:00 CET");
        let today = winter.day_in(&zone);
        assert_eq!(summer.day_in(&zone).describe(&today), "Sun 2026-10-25 CEST, today");
    }

    #[test]
    fn zone_without_an_abbreviation_is_named_by_its_offset() {
        use_zone_on_this_thread(TimeZone::posix("<+0545>-5:45").unwrap());
        assert_eq!(at("2026-11-21T00:00:00Z").format_time_with_zone(), "05:45:00 UTC+0545");
    }
}
