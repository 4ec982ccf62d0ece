//! The scales of histories, and their sparklines. A step without a sample is blank, so that it
//! never looks like zero.

use skep_cluster::usage::Metric;

const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// A limit that is more than this many times the peak is left out of a chart.
const MAX_LIMIT_TO_PEAK: f64 = 5.0;

/// Returns the value at the top of a chart. This is the limit if there is one. Otherwise it leaves
/// room above the peak, and is high enough that the noise of an idle task stays flat.
pub fn scale(metric: Metric, history: &[Option<f64>], limit: Option<f64>) -> f64 {
    limit.unwrap_or((peak(history) * 1.5).max(min_scale(metric)))
}

/// Like [`scale`], for a chart with a labeled axis. The value is round, so that it rarely changes,
/// and it is never below the peak. It is the limit only if the data is near enough to be readable.
pub fn axis_scale(metric: Metric, peak: f64, limit: Option<f64>) -> f64 {
    if let Some(limit) = limit
        && limit <= (peak * MAX_LIMIT_TO_PEAK).max(min_scale(metric))
    {
        return limit.max(peak);
    }

    let needed = (peak * 1.1).max(min_scale(metric));
    if metric == Metric::Cpu {
        return round_up(needed);
    }
    let power = needed.log2().ceil().exp2();
    if needed <= power * 0.75 { power * 0.75 } else { power }
}

/// Returns the next round decimal number that is at least `value`.
pub fn round_up(value: f64) -> f64 {
    let magnitude = 10_f64.powf(value.log10().floor());
    let mut round = [1.0, 1.5, 2.0, 3.0, 4.0, 6.0, 8.0].into_iter().map(|digit| digit * magnitude);
    round.find(|scale| *scale >= value).unwrap_or(10.0 * magnitude)
}

/// Returns the highest value, or 0 if there is none.
pub fn peak(history: &[Option<f64>]) -> f64 {
    history.iter().flatten().copied().fold(0.0, f64::max)
}

fn min_scale(metric: Metric) -> f64 {
    match metric {
        Metric::Cpu => 10.0,
        Metric::Memory => 16.0 * 1024.0 * 1024.0,
        Metric::NetworkIn | Metric::NetworkOut | Metric::DiskRead | Metric::DiskWrite => 8_192.0,
    }
}

/// Stretches or compresses `history` to `cells` values.
/// Each is the peak of the steps that it covers.
fn resample(history: &[Option<f64>], cells: usize) -> Vec<Option<f64>> {
    let cell = |cell: usize| {
        let start = cell * history.len() / cells;
        let end = (cell + 1) * history.len() / cells;
        history.get(start..end.max(start + 1))?.iter().flatten().copied().reduce(f64::max)
    };
    (0..cells).map(cell).collect()
}

/// Renders `history` in one row. If it has more than `width` steps, each cell shows the peak of the
/// steps that it covers.
pub fn sparkline(history: &[Option<f64>], scale: f64, width: usize) -> String {
    let level = |peak: f64| ((peak / scale * 8.0).round() as usize).clamp(1, 8);
    let cells = resample(history, width.min(history.len()));
    cells.into_iter().map(|peak| BLOCKS[peak.map_or(0, level)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_sample_differs_from_zero() {
        assert_eq!(sparkline(&[None, Some(0.0), Some(4.0), Some(99.0)], 8.0, 9), " ▁▄█");
    }

    #[test]
    fn long_history_is_compressed_to_its_peaks() {
        assert_eq!(sparkline(&[Some(2.0), Some(12.0), None, Some(4.0)], 16.0, 2), "▆▂");
        assert_eq!(sparkline(&[], 1.0, 2), "");
    }

    #[test]
    fn distant_limit_does_not_flatten_a_chart() {
        assert_eq!(axis_scale(Metric::Cpu, 46.0, Some(100.0)), 100.0);
        assert_eq!(axis_scale(Metric::Cpu, 46.0, Some(1_600.0)), 60.0);
    }
}
