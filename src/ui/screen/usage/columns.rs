//! The CPU and memory columns that the lists of services, tasks, nodes and stacks share.

use ratatui::{Frame, layout::Rect, text::Line};
use skep_cluster::{
    Subject,
    usage::{Measurement, Metric, UsageTotal},
};
use skep_config::Slot;

use crate::{
    pane,
    screen::Cx,
    state::{cluster::Cluster, model::Model, sampling::Notice, sparkline_scale::SPARKLINE_STEPS},
    table::{
        Row, Table,
        columns::{Cell, Column, Key, column},
    },
    widget::{
        history,
        meter::{self, level_color},
        text,
    },
};

const CPU: &str = "CPU";
const MEMORY: &str = "MEM";
const MEMORY_LIMIT: &str = "MEM/LIMIT";
/// The width of a value such as `≥123M`.
const VALUE_WIDTH: usize = 5;
const MIN_SPARKLINE_STEPS: usize = 3;

/// A table row whose tasks can be sampled.
pub(crate) trait HasUsage {
    fn usage_subject(&self, model: &Model) -> Subject;
}

pub(crate) const fn cpu_column<R: HasUsage>() -> Column<R> {
    usage_column(CPU, 3, cpu_cell, |r, m| key(r, m, Metric::Cpu))
}

pub(crate) const fn memory_column<R: HasUsage>() -> Column<R> {
    let column = usage_column(MEMORY, 2, memory_cell, |r, m| key(r, m, Metric::Memory));
    Column { min: VALUE_WIDTH, max: VALUE_WIDTH + 1, ..column }
}

/// Returns the column with a meter of the memory limit.
pub(crate) const fn memory_limit_column<R: HasUsage>() -> Column<R> {
    let column = usage_column(
        MEMORY_LIMIT,
        3,
        |r, m| limit_cell(r, m, Metric::Memory),
        |r, m| limit_key(r, m, Metric::Memory),
    );
    Column { min: meter::PERCENT_WIDTH + 2, ..column }
}

const fn usage_column<R>(
    title: &'static str,
    drop_priority: u8,
    cell: for<'a> fn(&'a R, &'a Model) -> Cell<'a>,
    key: for<'a> fn(&'a R, &'a Model) -> Key<'a>,
) -> Column<R> {
    column(title, VALUE_WIDTH + 1..=24).priority(drop_priority).right().sorted(cell, key)
}

fn total(row: &impl HasUsage, model: &Model, metric: Metric) -> UsageTotal {
    model.store().usage_of(&row.usage_subject(model), metric, model.now)
}

pub(crate) fn key(row: &impl HasUsage, model: &Model, metric: Metric) -> Key<'static> {
    Key::Largest(total(row, model, metric).measurement.sort_key().saturating_neg())
}

/// Returns the color for a value, which depends on the task that is closest to its limit.
pub(crate) fn color(total: &UsageTotal) -> Slot {
    match (total.measurement.current(), level_color(total.max_limit_ratio.unwrap_or(0.0))) {
        (None, _) => Slot::Dim,
        (_, Slot::Ok) => Slot::Text,
        (_, slot) => slot,
    }
}

fn memory_cell(row: &impl HasUsage, model: &Model) -> Cell<'static> {
    let total = total(row, model, Metric::Memory);
    if total.measurement == Measurement::NotRunning {
        return Cell::dim("");
    }
    Cell::new(total.measurement.format(Metric::Memory), color(&total))
}

/// Returns a cell such as `▂▃▃▄▅▆   38%`. A narrow column omits the sparkline.
fn cpu_cell(row: &impl HasUsage, model: &Model) -> Cell<'static> {
    let store = model.store();
    let subject = row.usage_subject(model);
    let total = store.usage_of(&subject, Metric::Cpu, model.now);
    if total.measurement == Measurement::NotRunning {
        return Cell::dim("");
    }

    let tasks = store.usage_tasks(&subject);
    let values = store.usage().history(tasks, Metric::Cpu, SPARKLINE_STEPS, model.now);
    let scale = history::scale(Metric::Cpu, &values, None).max(model.cpu_sparkline_scale);
    let value = format!("{:>VALUE_WIDTH$}", total.measurement.format(Metric::Cpu));
    let format = move |width: usize| {
        let steps = width.saturating_sub(text::width(&value) + 1).min(SPARKLINE_STEPS);
        if steps < MIN_SPARKLINE_STEPS {
            return value.clone();
        }
        format!("{} {value}", history::sparkline(&values[SPARKLINE_STEPS - steps..], scale, steps))
    };
    let cell = Cell::new(format(usize::MAX), color(&total));
    Cell { graph_color: Some(Slot::Ok), ..cell }.with_short_form(format)
}

/// Returns a meter of the share of its limit that the busiest task uses.
pub(crate) fn limit_cell(row: &impl HasUsage, model: &Model, metric: Metric) -> Cell<'static> {
    total(row, model, metric).max_limit_ratio.map_or(Cell::dim(""), Cell::meter)
}

pub(crate) fn limit_key(row: &impl HasUsage, model: &Model, metric: Metric) -> Key<'static> {
    Key::largest_first(total(row, model, metric).max_limit_ratio)
}

pub(crate) fn reserved_cell(row: &impl HasUsage, model: &Model, metric: Metric) -> Cell<'static> {
    Cell::dim(total(row, model, metric).reserved.map(|n| metric.format(n)).unwrap_or_default())
}

pub(crate) fn reserved_key(row: &impl HasUsage, model: &Model, metric: Metric) -> Key<'static> {
    Key::largest_first(total(row, model, metric).reserved)
}

pub(crate) fn rate_cell(row: &impl HasUsage, model: &Model, metric: Metric) -> Cell<'static> {
    let measurement = total(row, model, metric).measurement;
    let value = measurement.format(metric);
    if measurement.current().is_some() { Cell::dim(value) } else { Cell::routine(value) }
}

fn is_usage_column<R>(column: &Column<R>) -> bool {
    [CPU, MEMORY, MEMORY_LIMIT].contains(&column.title)
}

fn is_sorted_by_usage<T: Row, R>(table: &Table<T>, columns: &[Column<R>]) -> bool {
    table.sort_label().is_none() && columns.get(table.sort).is_some_and(is_usage_column)
}

/// Returns true if the table shows usage. An unattended Overview doesn't, so that it costs no
/// requests and no terminal output.
fn shows_usage<T: Row, R>(cx: Cx<'_>, table: &Table<T>, columns: &[Column<R>]) -> bool {
    let has_usage =
        columns.iter().enumerate().any(|(i, c)| is_usage_column(c) && table.has_column(i));
    let is_attended = cx.is_full_size || !cx.cluster.sampling.is_idle(cx.cluster.now());
    (has_usage && is_attended) || is_sorted_by_usage(table, columns)
}

/// Returns the rows to sample: the visible ones, followed by all others if the table is
/// sorted by usage.
pub(crate) fn sampled_rows<'t, T: Row, R>(
    cx: Cx<'_>,
    table: &'t Table<T>,
    columns: &[Column<R>],
) -> impl Iterator<Item = &'t T> + use<'t, T, R> {
    let visible = if shows_usage(cx, table, columns) { table.visible_rows() } else { &[] };
    let all = if is_sorted_by_usage(table, columns) { table.rows() } else { &[] };
    visible.iter().chain(all)
}

/// Draws a table that may have usage columns. They are left out while they would be mostly unknown.
/// The reason for missing samples is drawn on the border below `inner`.
pub(crate) fn draw_rows_with_usage<'a, T: Row, R: 'a>(
    cx: Cx<'a>,
    frame: &mut Frame<'_>,
    inner: Rect,
    (table, columns): (&'a Table<T>, &[Column<R>]),
    object: impl Fn(&'a T) -> Option<&'a R>,
) {
    let cluster = cx.cluster;
    let is_shown = shows_usage(cx, table, columns);
    let store = cluster.model.store();
    let has_values = is_shown && store.usage().has_samples();
    let adjust = |column: &Column<R>| match column.drop_priority {
        _ if !is_usage_column(column) => Column { ..*column },
        _ if !has_values => column.hidden(),
        1.. if !store.has_cluster_usage() => column.on_request(),
        _ => Column { ..*column },
    };
    let columns: Vec<Column<R>> = columns.iter().map(adjust).collect();
    pane::draw_rows(cluster, frame, inner, (table, &columns, cx.focused), object);
    // The Overview leaves out what it can't read, and only reports data that it has lost.
    if is_shown && (cx.is_full_size || store.has_cluster_usage() && cx.focused) {
        draw_notice(cluster, frame, inner, cluster.sampling.notice(&cluster.model));
    }
}

/// Draws the reason for missing data, if there is one, on the border below `inner`.
pub(crate) fn draw_notice(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    inner: Rect,
    notice: Option<Notice>,
) {
    let Some(notice) = notice else { return };
    let width = usize::from(inner.width.saturating_sub(2));
    let label = format!(" {} ", notice.fit(width));
    let area = Rect { y: inner.bottom(), height: 1, ..inner }.intersection(frame.area());
    let area = Rect { width: area.width.min(text::width(&label) as u16), ..area };
    // The count of the rows in trouble has the same place, and matters more.
    if pane::is_blank_border(frame.buffer_mut(), area) {
        frame.render_widget(Line::styled(label, cluster.style(notice.slot)), area);
    }
}
