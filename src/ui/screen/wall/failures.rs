//! The wall's failures page, which shows task failures in the last hour.

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    style::Style,
    text::{Line, Span},
};

use crate::{
    cluster::{EntryCategory, Subject},
    config::Slot,
    text::bar,
    ui::{
        app::{cluster::Cluster, trend},
        screen::wall::draw::{draw_all_clear, draw_lines, pad},
        widget::text,
    },
};

/// Draws a chart with one bar per minute, and the services with the most failures.
pub(in crate::ui) fn draw(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let store = cluster.model.store();
    let counts = trend::failures(store.journal(), cluster.model.now, trend::MINUTES);
    let sum: u64 = counts.iter().sum();
    if sum == 0 {
        return draw_all_clear(
            cluster,
            frame,
            area,
            Some("no failures"),
            "✓ no task failed in the last hour",
        );
    }
    let [chart, axis, list] =
        Layout::vertical([Constraint::Percentage(50), Constraint::Length(2), Constraint::Min(3)])
            .areas(area);
    draw_bar_chart(
        frame,
        chart,
        &counts,
        [Slot::Warn, Slot::Border].map(|slot| cluster.style(slot)),
    );
    let bar_width = (area.width / counts.len() as u16).max(1) as usize;
    let axis_label = "1h ago";
    let padding = (bar_width * counts.len()).saturating_sub(text::width(axis_label) + 3);
    let total = format!("{sum} failed in total");
    let axis_label = format!("{axis_label}{total:^padding$}now");
    frame.render_widget(
        Line::styled(
            text::truncate(&axis_label, area.width as usize).into_owned(),
            cluster.style(Slot::Dim),
        ),
        Rect { height: 1, ..axis },
    );
    let since = cluster.model.now.add_nanos(-3_600_000_000_000);
    let mut by_service: std::collections::HashMap<&str, u64> = std::collections::HashMap::new();
    for entry in store.journal().iter().rev().take_while(|e| e.at >= since) {
        if let (EntryCategory::Failure, Subject::Task(_, service)) = (entry.meaning, &entry.subject)
        {
            let name = store.service(service).map_or("removed", |s| &*s.name);
            *by_service.entry(name).or_default() += 1;
        }
    }
    let mut by_service: Vec<_> = by_service.into_iter().collect();
    by_service.sort_by(|a, b| b.1.cmp(&a.1).then(a.0.cmp(b.0)));
    let max_count = by_service.first().map_or(1, |(_, n)| *n);
    let lines = by_service.into_iter().map(|(name, n)| {
        let name = text::clean(name).into_owned();
        Line::from(vec![
            Span::styled(pad(&name, 28), cluster.style(Slot::Text)),
            Span::styled(format!("{n:>6}  "), cluster.style(Slot::Warn)),
            Span::styled(bar(n, max_count, 20), cluster.style(Slot::Warn)),
        ])
    });
    draw_lines(frame, list, lines.collect());
}

/// Draws a bar chart, scaled so that the tallest bar fills the area.
fn draw_bar_chart(
    frame: &mut Frame<'_>,
    area: Rect,
    values: &[u64],
    [bar_style, empty_style]: [Style; 2],
) {
    let max_count = values.iter().copied().max().unwrap_or(1).max(1);
    let bar_width = (area.width / values.len() as u16).max(1);
    for (index, value) in values.iter().enumerate() {
        let height = (value * u64::from(area.height)).div_ceil(max_count) as u16;
        let x = area.x + index as u16 * bar_width;
        let column = Rect {
            x,
            y: area.bottom() - height.min(area.height),
            width: bar_width.saturating_sub(u16::from(bar_width > 1)),
            height,
        };
        for position in column.intersection(area).positions() {
            frame.buffer_mut()[position].set_symbol("█").set_style(bar_style);
        }
        if *value == 0 && x < area.right() {
            frame.buffer_mut()[(x, area.bottom() - 1)].set_symbol("▁").set_style(empty_style);
        }
    }
}
