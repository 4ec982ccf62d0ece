//! Bar charts of usage over time. A step without a sample is blank, so that it never
//! looks like zero.

use skep_cluster::usage::Metric;

const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Returns the value at the top of a chart. This is the limit if there is one. Otherwise it leaves
/// room above the peak, and is high enough that the noise of an idle task stays flat.
pub fn scale(metric: Metric, history: &[Option<f64>], limit: Option<f64>) -> f64 {
    limit.unwrap_or((peak(history) * 1.5).max(min_scale(metric)))
}

/// Like [`scale`], for a chart with a labeled axis. The value is round, so that it rarely changes,
/// and it is never below the peak.
pub fn axis_scale(metric: Metric, history: &[Option<f64>], limit: Option<f64>) -> f64 {
    let peak = peak(history);
    let needed = (peak * 1.1).max(min_scale(metric));
    match (limit, metric) {
        (Some(limit), _) => limit.max(peak),
        (None, Metric::Cpu) => {
            let magnitude = 10_f64.powf(needed.log10().floor());
            let mut round =
                [1.0, 1.5, 2.0, 3.0, 4.0, 6.0, 8.0].into_iter().map(|digit| digit * magnitude);
            round.find(|scale| *scale >= needed).unwrap_or(10.0 * magnitude)
        }
        (None, _) => {
            let power = needed.log2().ceil().exp2();
            if needed <= power * 0.75 { power * 0.75 } else { power }
        }
    }
}

fn peak(history: &[Option<f64>]) -> f64 {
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
pub fn resample(history: &[Option<f64>], cells: usize) -> Vec<Option<f64>> {
    let cell = |cell: usize| {
        let start = cell * history.len() / cells;
        let end = (cell + 1) * history.len() / cells;
        history.get(start..end.max(start + 1))?.iter().flatten().copied().reduce(f64::max)
    };
    (0..cells).map(cell).collect()
}

/// Renders `history` as `height` lines, top first. If it has more than `width` steps, each cell
/// shows the peak of the steps that it covers.
pub fn chart(history: &[Option<f64>], scale: f64, width: usize, height: usize) -> Vec<String> {
    let level = |peak: f64| ((peak / scale * (height * 8) as f64).round() as usize).max(1);
    let cells = resample(history, width.min(history.len()));
    let levels: Vec<usize> = cells.into_iter().map(|peak| peak.map_or(0, level)).collect();
    let line =
        |row: usize| levels.iter().map(|n| BLOCKS[n.saturating_sub(row * 8).min(8)]).collect();
    (0..height).rev().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_sample_differs_from_zero() {
        assert_eq!(chart(&[None, Some(0.0), Some(4.0), Some(99.0)], 8.0, 9, 1), [" ▁▄█"]);
    }

    #[test]
    fn long_history_is_compressed_to_its_peaks() {
        assert_eq!(chart(&[Some(2.0), Some(12.0), None, Some(4.0)], 16.0, 2, 2), ["▄ ", "█▄"]);
        assert_eq!(chart(&[], 1.0, 2, 1), [""]);
    }
}
