//! The CPU, memory and disk meters at the top of a node's box.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_cluster::{
    Node, Subject,
    usage::{Measurement, Metric},
};
use skep_config::Slot;

use crate::{
    state::{cluster::Cluster, model::Model, node_shares::NodeShares},
    widget::meter::{bar, level_color},
};

/// The smallest box, without its border, that has room for all meters in one row.
const MIN_SIZE: (u16, u16) = (23, 3);
/// From this height on, each meter has its own row.
const MIN_HEIGHT_FOR_ROWS: u16 = 9;
const LABEL_WIDTH: usize = 5;
/// Precedes the CPU and the memory if they leave out the host's other processes.
const TASKS_PREFIX: &str = "tasks ";
const HOST_PREFIX: &str = "host  ";
/// The width of a value such as ` ≥100%`.
const PERCENT_WIDTH: usize = 6;
/// The width of an amount such as ` 1.2G/16G`.
const AMOUNT_WIDTH: usize = 11;
const MIN_BAR_WIDTH: usize = 4;

/// How much of one of a node's resources is in use.
struct Reading {
    /// The name, followed by shorter forms.
    labels: [&'static str; 3],
    /// The metric that has the same unit.
    unit: Metric,
    /// The used and the total amount, if they are known.
    amounts: Option<(f64, f64)>,
    /// Whether some tasks are missing from the used amount.
    is_partial: bool,
}

impl Reading {
    fn all(node: &Node, shares: NodeShares, model: &Model) -> [Self; 3] {
        let reading = |labels, metric: Metric, share: Option<f64>| {
            let subject = Subject::Node(node.id.clone());
            let measurement = model.store().usage_of(&subject, metric, model.now).measurement;
            let total = metric.amount(node.nano_cpus, node.memory);
            Self {
                labels,
                unit: metric,
                amounts: share.zip(total).map(|(share, total)| (share * total, total)),
                is_partial: shares.is_tasks_only && matches!(measurement, Measurement::Partial(_)),
            }
        };
        let host = model.store().usage().host(&node.id).filter(|host| host.is_current(model.now));
        let disk = host.and_then(|host| host.machine.fullest_disk()).filter(|disk| disk.total > 0);
        let amounts = disk.map(|d| (d.used() as f64, d.usable() as f64));
        let disk =
            Self { labels: ["disk", "dsk", "d"], unit: Metric::Memory, amounts, is_partial: false };
        [
            reading(["cpu", "cpu", "c"], Metric::Cpu, shares.cpu),
            reading(["mem", "mem", "m"], Metric::Memory, shares.memory),
            disk,
        ]
    }

    fn share(&self) -> Option<f64> {
        self.amounts.map(|(used, total)| used / total)
    }

    /// Returns the percentage, aligned to the right of `width` columns.
    fn percent(&self, cluster: &Cluster, width: usize) -> Span<'static> {
        let prefix = if self.is_partial { "≥" } else { "" };
        let (text, slot) = match self.share() {
            Some(share) => (format!("{prefix}{:.0}%", share * 100.0), level_color(share)),
            None => ("?".to_owned(), Slot::Dim),
        };
        let slot = if slot == Slot::Ok { Slot::Text } else { slot };
        Span::styled(format!("{text:>width$}"), cluster.style(slot))
    }

    /// Returns the label and the percentage, with a bar and the amounts if they fit in `width`.
    fn spans(&self, cluster: &Cluster, label: &str, width: usize) -> Vec<Span<'static>> {
        let dim = cluster.style(Slot::Dim);
        let free = width.saturating_sub(LABEL_WIDTH + PERCENT_WIDTH);
        if free < MIN_BAR_WIDTH {
            return vec![Span::styled(format!("{label} "), dim), self.percent(cluster, 0)];
        }
        let amount_width = if free >= 2 * AMOUNT_WIDTH { AMOUNT_WIDTH } else { 0 };
        let cells = free - amount_width;
        let mut spans = vec![Span::styled(format!("{label:LABEL_WIDTH$}"), dim)];
        match self.share() {
            Some(share) => spans.extend(bar(share, cells, &cluster.settings.appearance.theme)),
            // An empty bar would look like zero.
            None => spans.push(Span::raw(" ".repeat(cells))),
        }
        spans.push(self.percent(cluster, PERCENT_WIDTH));
        if let Some((used, total)) = self.amounts.filter(|_| amount_width > 0) {
            let amount = match self.unit {
                Metric::Cpu => format!("{:.1}/{}", used / 100.0, total / 100.0),
                unit => format!("{}/{}", unit.format(used), unit.format(total)),
            };
            spans.push(Span::styled(format!("{amount:>AMOUNT_WIDTH$}"), dim));
        }
        spans
    }
}

/// Returns the rows that the meters take up in a box whose inside has this size.
pub(super) fn height(width: u16, height: u16) -> u16 {
    match height {
        _ if width < MIN_SIZE.0 || height < MIN_SIZE.1 => 0,
        MIN_HEIGHT_FOR_ROWS.. => 3,
        _ => 1,
    }
}

/// Returns false if the meters would be empty, because skep has access only to the manager.
pub(super) fn has_readings(node: &Node, model: &Model) -> bool {
    let store = model.store();
    store.has_cluster_usage()
        || store.usage().has_sampled(&node.id)
        || store.usage().host(&node.id).is_some()
}

/// Draws the meters in `area`, which must have [`height`] rows. An unknown disk is omitted unless
/// `reads_host` is true.
pub(super) fn draw(
    cluster: &Cluster,
    node: &Node,
    reads_host: bool,
    frame: &mut Frame<'_>,
    area: Rect,
) {
    let shares = NodeShares::of(node, cluster.model.store(), cluster.model.now);
    let [cpu, memory, disk] = Reading::all(node, shares, &cluster.model);
    let prefix = if shares.is_tasks_only { TASKS_PREFIX } else { HOST_PREFIX };
    let width = usize::from(area.width).saturating_sub(TASKS_PREFIX.len());
    let disk = Some(disk).filter(|disk| reads_host || disk.amounts.is_some());
    let readings: Vec<Reading> = [cpu, memory].into_iter().chain(disk).collect();
    if area.height > 1 {
        for ((row, reading), prefix) in
            area.rows().zip(&readings).zip([prefix, prefix, HOST_PREFIX])
        {
            let mut line = Line::from(Span::styled(prefix, cluster.style(Slot::Dim)));
            line.extend(reading.spans(cluster, reading.labels[0], width));
            frame.render_widget(line, row);
        }
        return;
    }
    let width_each = (width + 1) / readings.len() - 1;
    let line = |form: usize| {
        let parts = readings.iter().map(|r| r.spans(cluster, r.labels[form], width_each));
        Line::from(parts.collect::<Vec<_>>().join(&Span::raw(" ")))
    };
    let mut line = (0..2).map(line).find(|line| line.width() <= width).unwrap_or_else(|| line(2));
    // A truncated percentage would be wrong.
    let short_prefix = if shares.is_tasks_only { "t " } else { "" };
    let prefix = if line.width() <= width { prefix } else { short_prefix };
    line.spans.insert(0, Span::styled(prefix, cluster.style(Slot::Dim)));
    frame.render_widget(line, area);
}
