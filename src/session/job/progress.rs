//! The progress of a copy, as the commands and the UI both show it.

use std::{fmt, time::Duration};

use skep_base::text::{bar, format_bytes, format_bytes_ratio, format_duration};

/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyProgress {
    /// The number of bytes copied. It includes an archive's headers, so it can exceed the total.
    pub done: u64,
    pub total: Option<u64>,
    pub elapsed: Duration,
}

impl CopyProgress {
    /// Returns the average rate in bytes per second.
    fn rate(&self) -> u64 {
        (self.done as f64 / self.elapsed.as_secs_f64().max(0.001)) as u64
    }

    fn time_left(&self) -> Option<Duration> {
        let remaining = self.total?.checked_sub(self.done)?;
        remaining.checked_div(self.rate()).map(|seconds| Duration::from_secs(seconds + 1))
    }
}

impl fmt::Display for CopyProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.total {
            Some(total) => {
                let ratio = format_bytes_ratio(self.done.min(total), total);
                write!(f, "{} {ratio}", bar(self.done, total, BAR_WIDTH))?;
            }
            None => f.write_str(&format_bytes(self.done))?,
        }
        write!(f, ", {}/s", format_bytes(self.rate()))?;
        self.time_left().map_or(Ok(()), |left| write!(f, ", {} left", format_duration(left)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_is_known_only_below_the_total_and_with_a_rate() {
        let left = |done, total| {
            CopyProgress { done, total, elapsed: Duration::from_secs(10) }.time_left()
        };
        assert_eq!(left(100, Some(395)), Some(Duration::from_secs(30)));
        assert_eq!([left(100, None), left(100, Some(99)), left(0, Some(99))], [None; 3]);
    }
}
