//! Histories as thin lines, and the grid in which several charts share an area.

use ratatui::{
    buffer::Buffer,
    layout::{Constraint, Layout, Rect},
    style::{Color, Style},
    symbols::Marker,
    text::{Line, Span},
    widgets::{self, Axis, Dataset, GraphType, Widget},
};
use skep_config::{Slot, Theme};

use crate::widget::text;

/// The height of the smallest chart: its title, two rows of lines, and its time axis.
pub const MIN_HEIGHT: u16 = 4;
pub const MAX_HEIGHT: u16 = 8;
const MIN_WIDTH: u16 = 18;
/// Charts are stacked rather than made narrower than this.
const GOOD_WIDTH: u16 = 26;
/// Charts are not stacked if that makes them shorter than this.
const GOOD_HEIGHT: u16 = 5;
const GAP: u16 = 1;
/// The width of the labels on the vertical axis, including the gap after them.
const AXIS_WIDTH: u16 = 5;

/// One line of a chart. The last value is the present, and a step without a value is a gap.
pub struct Series {
    pub values: Vec<Option<f64>>,
    pub slot: Slot,
}

/// A chart that starts at zero.
pub struct Chart {
    /// The name, the current value and further parts, of which those that fit are shown.
    pub title: Vec<(String, Slot)>,
    /// The lines. A later one covers an earlier one.
    pub series: Vec<Series>,
    /// The value at the top, and its label.
    pub scale: (f64, String),
}

/// The time axis that the charts of one object share.
pub struct TimeAxis {
    /// The number of steps that the charts cover.
    pub steps: usize,
    pub label: String,
    /// The position of each event from 0 to 1, with its glyph and color.
    pub marks: Vec<(f64, &'static str, Slot)>,
}

/// Draws the last `steps` values as a line that fills `area`.
pub fn draw_line(
    values: &[Option<f64>],
    steps: usize,
    scale: f64,
    style: Style,
    area: Rect,
    buf: &mut Buffer,
) {
    let area = area.intersection(buf.area);
    if area.is_empty() {
        return;
    }

    let values = &values[values.len().saturating_sub(steps)..];
    let to_point = |(step, value): (usize, &Option<f64>)| Some((step as f64, (*value)?.min(scale)));
    let points = Vec::from_iter((steps - values.len()..).zip(values).map(to_point));
    let runs = points.split(Option::is_none).filter(|run| !run.is_empty());
    let runs: Vec<Vec<(f64, f64)>> =
        runs.map(|run| run.iter().flatten().copied().collect()).collect();

    let style = Style { fg: style.fg, ..Style::new() };
    let line = Dataset::default().marker(Marker::Braille).graph_type(GraphType::Line).style(style);
    let background = buf.cell(area.as_position()).map_or(Color::Reset, |cell| cell.bg);
    widgets::Chart::new(runs.iter().map(|run| line.clone().data(run)).collect())
        .style(Style::new().bg(background))
        .x_axis(Axis::default().bounds([0.0, steps.saturating_sub(1).max(1) as f64]))
        .y_axis(Axis::default().bounds([0.0, scale]))
        .render(area, buf);
}

impl Chart {
    fn draw(&self, axis: &TimeAxis, theme: &Theme, area: Rect, buf: &mut Buffer) {
        self.title_line(area.width.into(), theme).render(Rect { height: 1, ..area }, buf);
        if area.height < 3 || area.width <= AXIS_WIDTH {
            return;
        }

        let width = area.width - AXIS_WIDTH;
        let plot = Rect::new(area.x + AXIS_WIDTH, area.y + 1, width, area.height - 2);
        let (scale, scale_label) = &self.scale;
        for Series { values, slot } in &self.series {
            draw_line(values, axis.steps, *scale, theme.style(*slot), plot, buf);
        }

        let labels =
            [(plot.bottom() - 1, "0"), (plot.y, scale_label), (plot.bottom(), &axis.label)];
        for (y, label) in labels {
            let label = format!("{label:>0$} ", usize::from(AXIS_WIDTH) - 1);
            Line::styled(label, theme.style(Slot::Dim))
                .render(Rect::new(area.x, y, AXIS_WIDTH, 1), buf);
        }
        axis.draw(theme, Rect { y: plot.bottom(), height: 1, ..plot }, buf);
    }

    fn title_line(&self, width: usize, theme: &Theme) -> Line<'static> {
        let mut line = Line::default();
        for (part, slot) in &self.title {
            if line.width() + text::width(part) <= width {
                line.push_span(Span::styled(format!("{part} "), theme.style(*slot)));
            }
        }
        line
    }
}

impl TimeAxis {
    fn draw(&self, theme: &Theme, area: Rect, buf: &mut Buffer) {
        Line::styled("─".repeat(area.width.into()), theme.style(Slot::Border)).render(area, buf);
        for (position, glyph, slot) in &self.marks {
            let x = area.x + ((position * f64::from(area.width)) as u16).min(area.width - 1);
            Span::styled(*glyph, theme.style(*slot)).render(Rect { x, width: 1, ..area }, buf);
        }
    }
}

/// Returns the number of rows in which `count` charts are drawn.
fn row_count(count: usize, area: Rect) -> usize {
    let good_columns = usize::from((area.width + GAP) / (GOOD_WIDTH + GAP)).max(1);
    let max_rows = usize::from(area.height / GOOD_HEIGHT).max(1);
    let full_rows = usize::from(area.height / MAX_HEIGHT);
    // A tall area gets wider charts, but two always stay side by side.
    let rows = count.div_ceil(good_columns).max(full_rows.min(count.div_ceil(2)));
    rows.clamp(1, max_rows)
}

/// Draws as many of `charts` as fit, side by side. Returns the number that didn't fit.
pub fn draw_grid(
    charts: &[Chart],
    axis: &TimeAxis,
    theme: &Theme,
    area: Rect,
    buf: &mut Buffer,
) -> usize {
    let rows = row_count(charts.len(), area);
    let max_columns = usize::from((area.width + GAP) / (MIN_WIDTH + GAP));
    let columns = charts.len().div_ceil(rows).min(max_columns).max(1);
    let height = (area.height / rows as u16).min(MAX_HEIGHT);
    for (index, row) in (0..rows as u16).zip(charts.chunks(columns)) {
        let band = Rect { y: area.y + index * height, height, ..area };
        let places =
            Layout::horizontal(vec![Constraint::Fill(1); columns]).spacing(GAP).split(band);
        for (chart, place) in row.iter().zip(places.iter()) {
            chart.draw(axis, theme, *place, buf);
        }
    }
    charts.len().saturating_sub(rows * columns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_has_a_gap_where_samples_are_missing() {
        let area = Rect::new(0, 0, 5, 1);
        let mut buf = Buffer::empty(area);
        let values = [Some(0.0), Some(0.0), None, None, None, None, Some(9.0), Some(9.0)];
        draw_line(&values, 10, 8.0, Style::new(), area, &mut buf);
        assert_eq!(buf, Buffer::with_lines([" ⣀  ⠉"]));
    }
}
