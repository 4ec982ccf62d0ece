//! Bar charts of usage over time. A step without a sample is blank, so that it never looks like
//! zero.

use crate::cluster::Metric;

const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Returns the value at the top of a chart. This is the limit if there is one. Otherwise it leaves
/// room above the peak, and is high enough that the noise of an idle task stays flat.
pub fn scale(metric: Metric, history: &[Option<f64>], limit: Option<f64>) -> f64 {
    let peak = history.iter().flatten().copied().fold(0.0, f64::max);
    let min = match metric {
        Metric::Cpu => 10.0,
        Metric::Memory => 16.0 * 1024.0 * 1024.0,
        Metric::NetworkIn | Metric::NetworkOut | Metric::DiskRead | Metric::DiskWrite => 8_192.0,
    };
    limit.unwrap_or((peak * 1.5).max(min))
}

/// Renders `history` as `height` lines, top first. If it has more than `width` steps, each cell
/// shows the peak of the steps that it covers.
pub fn chart(history: &[Option<f64>], scale: f64, width: usize, height: usize) -> Vec<String> {
    let cells = width.min(history.len());
    let level = |cell: usize| {
        let steps = &history[cell * history.len() / cells..(cell + 1) * history.len() / cells];
        let Some(peak) = steps.iter().flatten().copied().reduce(f64::max) else { return 0 };
        ((peak / scale * (height * 8) as f64).round() as usize).max(1)
    };
    let levels: Vec<usize> = (0..cells).map(level).collect();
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
