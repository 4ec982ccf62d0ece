//! Draws panes and popups: borders, titles, table rows, and empty-state messages.

pub(crate) mod scroll;
pub(crate) mod search;

use ratatui::{
    Frame,
    buffer::Buffer,
    layout::Rect,
    style::Style,
    text::{Line, Span, Text},
    widgets::{Block, BorderType, Borders, Clear, Widget},
};
use skep_base::text::filter::Filter;
use skep_cluster::{StatePart, Store};
use skep_config::Slot;
use skep_session::observer::ConnectionState;

use crate::{
    actions::ActionKind,
    state::cluster::Cluster,
    table::{Row, Table, columns::Column, draw::TableStyle, hidden::HiddenRows},
    widget::text,
};

/// Returns true if `area` contains only horizontal borders, which a label may cover.
pub(crate) fn is_blank_border(buffer: &Buffer, area: Rect) -> bool {
    let row = String::from_iter(
        area.positions().map(|at| buffer.cell(at).map_or(" ", |cell| cell.symbol())),
    );
    // The borders of two neighboring panes count as one.
    row.replace("╯╰", "").replace("┘└", "").chars().all(|symbol| symbol == '─')
}

/// Draws a pane's border and returns the inner area.
pub(crate) fn draw_border(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    title: Line<'_>,
    focused: bool,
) -> Rect {
    let block = Block::new()
        .borders(Borders::ALL)
        .border_type(match cluster.settings.appearance.borders {
            skep_config::Borders::Rounded => BorderType::Rounded,
            skep_config::Borders::Plain => BorderType::Plain,
        })
        .border_style(cluster.style(if focused { Slot::Focus } else { Slot::Border }))
        .title(title);
    let inner = block.inner(area);
    block.render(area, frame.buffer_mut());
    inner
}

/// Builds a pane title with its row counts and filter, such as ` Services 3/42 /api `.
pub(crate) fn title<'a>(
    cluster: &Cluster,
    name: &str,
    shown: usize,
    total: usize,
    filter: &Filter,
) -> Line<'a> {
    let count = if filter.is_empty() { total.to_string() } else { format!("{shown}/{total}") };
    // In a title such as `Tasks on node1`, a bare count would read as part of the object's name.
    let count = if name.contains(' ') { format!(" ({count}) ") } else { format!(" {count} ") };
    let mut spans = vec![
        Span::styled(format!(" {name}"), cluster.style(Slot::Title)),
        Span::styled(count, cluster.style(Slot::Dim)),
    ];
    if !filter.is_empty() || !filter.text.is_empty() {
        spans.push(Span::styled(
            format!("/{} ", text::clean(&filter.text)),
            cluster.style(Slot::Info),
        ));
    }
    if let Some(error) = filter.error() {
        spans.push(Span::styled(format!("{error} "), cluster.style(Slot::Warn)));
    }
    Line::from(spans)
}

/// Builds the ` PAUSED +12 ` badge, which counts the rows added since a list stopped following.
/// Returns `None` while the list is following.
pub(crate) fn paused_badge(cluster: &Cluster, new_rows: Option<u64>) -> Option<Span<'static>> {
    new_rows.map(|n| Span::styled(format!(" PAUSED +{n} "), cluster.style(Slot::Banner)))
}

/// Draws a table's visible rows with the cursor, sort arrow, and marks.
pub(crate) fn draw_rows<'a, T: Row, R: 'a>(
    cluster: &'a Cluster,
    frame: &mut Frame<'_>,
    inner: Rect,
    pane: (&'a Table<T>, &[Column<R>], bool),
    object: impl Fn(&'a T) -> Option<&'a R>,
) {
    draw_rows_with_staleness(cluster, frame, inner, pane, cluster.observer().is_stale(), object);
}

/// Like [`draw_rows`], but the caller decides whether the rows are dimmed as stale.
pub(crate) fn draw_rows_with_staleness<'a, T: Row, R: 'a>(
    cluster: &'a Cluster,
    frame: &mut Frame<'_>,
    inner: Rect,
    (table, columns, focused): (&'a Table<T>, &[Column<R>], bool),
    stale: bool,
    object: impl Fn(&'a T) -> Option<&'a R>,
) {
    let style = TableStyle { theme: cluster.theme(), is_focused: focused, is_stale: stale };
    let hidden = table.draw(columns, &object, &cluster.model, style, inner, frame.buffer_mut());
    if hidden > 0 {
        draw_hidden_failures(cluster, hidden, frame, inner);
    }
}

/// Counts the failing rows that a table can't show, on the border below it or else above it.
fn draw_hidden_failures(cluster: &Cluster, count: usize, frame: &mut Frame<'_>, table: Rect) {
    let label = format!(" {count} more in trouble ");
    let width = (text::width(&label) as u16).min(table.width);
    let below = Rect::new(table.x, table.bottom(), width, 1);
    let above = Rect::new(table.right() - width, table.y.saturating_sub(1), width, 1);
    let is_free = |place: &Rect| is_blank_border(frame.buffer_mut(), *place);
    if let Some(place) = [below, above].into_iter().find(is_free) {
        frame.render_widget(Line::styled(label, cluster.style(Slot::Critical)), place);
    }
}

/// Draws one line for each note at the bottom of `area`, and returns the area above them.
pub(crate) fn draw_notes(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    notes: &[(String, Slot)],
) -> Rect {
    let height = (notes.len() as u16).min(area.height / 2);
    let above = Rect { height: area.height - height, ..area };
    let width = usize::from(area.width.saturating_sub(1));
    for (y, (note, slot)) in (above.bottom()..area.bottom()).zip(notes) {
        let note = format!(" {}", text::truncate(&text::clean(note), width));
        frame
            .render_widget(Line::styled(note, cluster.style(*slot)), Rect { y, height: 1, ..area });
    }
    above
}

/// Formats the ready and total node counts, such as `11/12`. Unknown values appear as `?`.
pub(crate) fn nodes_ready(store: &Store) -> String {
    match (store.nodes_known(), store.leaderless()) {
        (true, None) => format!("{}/{}", store.health().ready, store.nodes().len()),
        (true, Some(_)) => format!("?/{}", store.nodes().len()),
        (false, _) => "?".into(),
    }
}

/// Formats the number of services without a problem and the total, such as `40/42`, or `?` if they
/// are unknown.
pub(crate) fn services_healthy(cluster: &Cluster, store: &Store) -> String {
    let healthy = cluster.model.healthy_service_count();
    healthy.map_or("?".into(), |healthy| format!("{healthy}/{}", store.services().len()))
}

/// Formats the number of running tasks, or `?` if it is unknown.
pub(crate) fn tasks_running(store: &Store) -> String {
    store.running().map_or("?".into(), |running| running.to_string())
}

/// Returns the empty-state message for a pane whose data the endpoint refuses to provide.
pub(crate) fn unavailable_message(cluster: &Cluster, part: StatePart) -> Option<String> {
    let reason = cluster.model.store().unavailable().reason(part)?;
    Some(format!("unavailable: {}", text::clean(reason)))
}

/// Draws the message for a pane that has no rows.
pub(crate) fn draw_empty(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    hidden: Option<HiddenRows>,
    empty_message: &str,
) {
    if area.height < 2 {
        return;
    }
    let message = if cluster.connection().last_update.is_none() {
        match &cluster.connection().state {
            ConnectionState::Lost { .. } => "not connected yet",
            _ => "connecting…",
        }
    } else if let Some(hidden) = hidden.filter(HiddenRows::has_filters) {
        let key = cluster.key_hint(ActionKind::OpenMoreLogs);
        &hidden.message(&key, area.width.saturating_sub(2) as usize)
    } else {
        empty_message
    };
    let width = area.width.saturating_sub(2) as usize;
    let lines = message.lines().flat_map(|message| text::wrap_words(message, width.max(1)));
    let lines: Vec<Line<'_>> =
        lines.map(|message| Line::styled(message.to_owned(), cluster.style(Slot::Dim))).collect();
    let rect = Rect {
        x: area.x + 1,
        y: area.y + 1,
        width: area.width.saturating_sub(1),
        height: area.height - 1,
    };
    frame.render_widget(Text::from(lines), rect);
}

/// A popup hides the view behind it if fewer than this many columns would stay visible.
const MIN_VISIBLE_COLUMNS: u16 = 8;

/// Draws a centered popup and returns its inner area.
pub(crate) fn popup(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    width: u16,
    height: u16,
    title: Line<'_>,
) -> Rect {
    let area = frame.area();
    let width = width.min(area.width);
    let height = height.min(area.height);
    let centered = |width: u16| Rect {
        x: area.x + (area.width - width) / 2,
        y: area.y + (area.height - height) / 2,
        width,
        height,
    };
    // A blank column on each side sets the popup apart even without color.
    let cleared = if area.width - width <= MIN_VISIBLE_COLUMNS { area.width } else { width + 2 };
    clear(cluster, frame, centered(cleared));
    draw_border(cluster, frame, centered(width), title, true)
}

/// Fades what has been drawn in `area` to the color of an unfocused border.
pub(crate) fn dim(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let screen = cluster.settings.appearance.theme.screen();
    let style = Style::reset().patch(screen).patch(cluster.style(Slot::Border));
    frame.buffer_mut().set_style(area, style);
}

/// Clears `area` to the theme's background so that an overlay can be drawn there.
pub(crate) fn clear(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    frame.render_widget(Clear, area);
    frame.buffer_mut().set_style(area, cluster.settings.appearance.theme.screen());
}

pub(crate) fn draw_lines(frame: &mut Frame<'_>, area: Rect, lines: Vec<Line<'_>>) {
    for (row, line) in lines.into_iter().take(area.height as usize).enumerate() {
        frame.render_widget(line, Rect { y: area.y + row as u16, height: 1, ..area });
    }
}
