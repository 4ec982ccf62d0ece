//! The units of the numbers in a spec, and their conversion to and from text.

use std::{fmt, time::Duration};

use serde_json::Value;
use skep_base::text::{format_bytes_exact, format_duration_exact, parse_duration};

const BILLION: u64 = 1_000_000_000;
/// The size suffixes, in steps of 1024.
const SIZE_SUFFIXES: [&str; 6] = ["", "K", "M", "G", "T", "P"];

/// The unit of an integer field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Count,
    Nanoseconds,
    Bytes,
    /// Billionths of a CPU.
    NanoCpus,
    /// The permissions of a secret, a config or a tmpfs mount.
    FileMode,
}

/// A number with its unit. It is displayed without rounding, such as `5m` or `128 MiB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quantity {
    /// The number as the spec stores it.
    pub amount: u64,
    pub unit: Unit,
}

/// The error for text that is not a valid quantity in the given unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be {}", match .0 {
    Unit::Count => "a whole number",
    Unit::Nanoseconds => "a duration, such as 30s or 1m30s",
    Unit::Bytes => "a size, such as 128M or 1.5G",
    Unit::NanoCpus => "a number of CPUs, such as 0.5",
    Unit::FileMode => "an octal file mode, such as 0440",
})]
pub struct ParseQuantityError(pub Unit);

impl Unit {
    /// Parses Docker's notation, such as `128M`, `0.5` or `30s`, or a displayed [`Quantity`].
    ///
    /// # Errors
    /// Fails if the text is malformed, negative or too large for the engine.
    pub fn parse(self, text: &str) -> Result<Quantity, ParseQuantityError> {
        let text = text.trim();
        let amount = match self {
            _ if text == "0" => Some(0),
            Self::Count => text.parse().ok(),
            Self::Nanoseconds => parse_duration(text).and_then(|d| d.as_nanos().try_into().ok()),
            Self::Bytes => parse_size(text),
            Self::NanoCpus => scale_decimal(text.strip_suffix(" CPU").unwrap_or(text), BILLION),
            Self::FileMode => u32::from_str_radix(text, 8).ok().map(u64::from),
        };
        let amount = amount.filter(|amount| i64::try_from(*amount).is_ok());
        amount.map(|amount| Quantity { amount, unit: self }).ok_or(ParseQuantityError(self))
    }
}

/// Parses a size. As in Docker, `M`, `MB` and `MiB` all mean 1024 × 1024 bytes, in either case.
fn parse_size(text: &str) -> Option<u64> {
    let text = text.to_ascii_uppercase();
    let (number, suffix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let prefix = suffix.strip_suffix("IB").filter(|prefix| !prefix.is_empty());
    let prefix = prefix.or(suffix.strip_suffix('B')).unwrap_or(suffix);
    let power = SIZE_SUFFIXES.iter().position(|known| *known == prefix)?;
    scale_decimal(number.trim_end(), 1 << (10 * power))
}

/// Multiplies a decimal number by `factor` and rounds down. Returns `None` if a positive number
/// would become zero, because zero means unlimited.
fn scale_decimal(number: &str, factor: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let scaled = digits.checked_mul(factor.into())? / divisor;
    let is_valid = !fraction.starts_with('+') && (scaled > 0 || digits == 0);
    scaled.try_into().ok().filter(|_| is_valid)
}

impl Quantity {
    /// Formats the quantity for editing. Unlike [`Self::docker_notation`], this prefers
    /// `5m` to `300s`.
    pub fn input_notation(self) -> String {
        if self.unit == Unit::Nanoseconds { self.to_string() } else { self.docker_notation() }
    }

    /// Formats the quantity as the Docker CLI accepts it, such as `128M`, `0.5` or `30s`.
    pub fn docker_notation(self) -> String {
        let amount = self.amount;
        match self.unit {
            Unit::Count => amount.to_string(),
            Unit::Nanoseconds if amount.is_multiple_of(BILLION) => format!("{}s", amount / BILLION),
            Unit::Nanoseconds if amount.is_multiple_of(1_000_000) => {
                format!("{}ms", amount / 1_000_000)
            }
            Unit::Nanoseconds => format!("{amount}ns"),
            Unit::Bytes => {
                let power = amount.max(1).trailing_zeros() as usize / 10;
                let power = power.min(SIZE_SUFFIXES.len() - 1);
                format!("{}{}", amount >> (10 * power), SIZE_SUFFIXES[power])
            }
            Unit::NanoCpus => {
                let text = format!("{}.{:09}", amount / BILLION, amount % BILLION);
                text.trim_end_matches('0').trim_end_matches('.').to_owned()
            }
            Unit::FileMode => format!("{amount:04o}"),
        }
    }
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self.unit {
            Unit::Nanoseconds => format_duration_exact(Duration::from_nanos(self.amount)),
            Unit::Bytes => format_bytes_exact(self.amount),
            Unit::NanoCpus => format!("{} CPU", self.docker_notation()),
            Unit::Count | Unit::FileMode => self.docker_notation(),
        })
    }
}

impl From<Quantity> for Value {
    fn from(quantity: Quantity) -> Self {
        quantity.amount.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_notation_is_parsed_and_both_formats_round_trip() {
        for (unit, text, amount) in [
            (Unit::Bytes, "128M", 128 << 20),
            (Unit::Bytes, "1.5gb", 3 << 29),
            (Unit::Bytes, "1025", 1025),
            (Unit::Bytes, "0", 0),
            (Unit::NanoCpus, "0.5", BILLION / 2),
            (Unit::NanoCpus, "10", 10 * BILLION),
            (Unit::NanoCpus, "1.001", 1_001_000_000),
            (Unit::Nanoseconds, "30s", 30 * BILLION),
            (Unit::Nanoseconds, "1m30s", 90 * BILLION),
            (Unit::Nanoseconds, "1.1s", 1_100_000_000),
            (Unit::Nanoseconds, "48h", 172_800 * BILLION),
            (Unit::Nanoseconds, "0", 0),
            (Unit::FileMode, "0440", 0o440),
            (Unit::Count, "3", 3),
        ] {
            let quantity = Quantity { amount, unit };
            for text in [text.to_owned(), quantity.to_string(), quantity.docker_notation()] {
                assert_eq!(unit.parse(&text), Ok(quantity), "{text}");
            }
        }
    }

    #[test]
    fn malformed_or_unrepresentable_quantity_is_rejected() {
        for (unit, texts) in [
            (Unit::Bytes, &["", "M", "-1", "1X", "1iB", "1.2.3", "0.5", "9999999P", "1é"][..]),
            (Unit::NanoCpus, &[".", "-0.5", "1e3", ".+5", "0.0000000001"]),
            (Unit::Nanoseconds, &["30", "-5s", "soon"]),
            (Unit::FileMode, &["0999"]),
            (Unit::Count, &["1.5", "-1"]),
        ] {
            for text in texts {
                assert_eq!(unit.parse(text), Err(ParseQuantityError(unit)), "{text}");
            }
        }
    }
}
