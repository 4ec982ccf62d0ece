//! Draws the log pane. Each task has its own label color, and a ruler marks where a task ended.

use std::{borrow::Cow, ops::Range};

use ratatui::{
    Frame,
    layout::Rect,
    style::{Color, Modifier, Style},
    text::{Line as Row, Span},
};

use crate::{
    cluster::{Mode, Timestamp},
    config::{ColorDepth, Slot, nearest_ansi256},
    logs::{
        Line, LineKind, LogLevel, ParsedLine, SourceError,
        ansi::{self, AnsiColor, TextStyle},
        compact, expand, leading_timestamp_len, stated_exception,
    },
    session::LogSourceId,
    sort::SharedSort,
    text::{clean, filter::Filter},
    triage::pluralize,
    ui::{
        app::cluster::Cluster,
        chrome::{draw_border, paused_badge},
        input::actions::ActionKind,
        names::{NameKind, Names, without_prefix},
        screen::{
            Cx,
            logs::{
                LogPane, LogSource, TimestampFormat, coverage,
                pane::{reason_for_no_log, time_of},
            },
        },
        widget::{cursor, text},
    },
};

const LABEL_COLORS: [Slot; 5] = [Slot::Info, Slot::Ok, Slot::Title, Slot::Busy, Slot::Marked];
/// The width that a task label may always take. In a wide pane, it may take up to a third.
const LABEL_WIDTH: usize = 24;
/// Maximum number of rows for an expanded or wrapped line.
const MAX_ROWS_PER_LINE: usize = 200;
const MIN_HEIGHT_FOR_HISTOGRAM: u16 = 4;

pub(in crate::ui) fn draw(log: Option<&LogPane>, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
    let (cluster, focused) = (cx.cluster, cx.focused);
    let Some(log) = log else {
        let head = Row::styled(" Logs ", cluster.style(Slot::Title));
        let inner = draw_border(cluster, frame, area, head, focused);
        let [one, stack] =
            [ActionKind::OpenLogs, ActionKind::OpenMoreLogs].map(|act| cluster.key_hint(act));
        let message =
            format!("select a service, task or node and press {one}, or {stack} for a whole stack");
        return draw_message(cluster, frame, inner, &message);
    };
    let mut inner = draw_border(cluster, frame, area, title_line(cluster, log), focused);
    let (covered, slot) = coverage::describe(cluster, log, read_errors(cluster, log).len());
    if !covered.is_empty() && area.height > 1 {
        let covered =
            format!(" {} ", text::truncate(&covered, usize::from(inner.width).saturating_sub(2)));
        let border = Rect { y: area.bottom() - 1, height: 1, ..inner };
        frame.render_widget(Span::styled(covered, cluster.style(slot)), border);
    }
    if inner.height >= MIN_HEIGHT_FOR_HISTOGRAM
        && let Some(row) = coverage::histogram_row(cluster, log, inner.width.into())
    {
        frame.render_widget(row, Rect { height: 1, ..inner });
        inner = Rect { y: inner.y + 1, height: inner.height - 1, ..inner };
    }
    draw_body(cluster, log, focused, frame, inner);
}

/// Draws the lines, and below them the tasks whose logs can't be read.
pub(in crate::ui) fn draw_body(
    cluster: &Cluster,
    log: &LogPane,
    focused: bool,
    frame: &mut Frame<'_>,
    inner: Rect,
) {
    let errors = read_errors(cluster, log);
    let error_rows = errors.len().min(3).min(inner.height as usize / 3);
    let height = (inner.height as usize).saturating_sub(error_rows);
    let time_width = match log.timestamp_format {
        TimestampFormat::Local | TimestampFormat::Utc => 9,
        TimestampFormat::Relative => 5,
        TimestampFormat::Off => 0,
    };
    let labels =
        Labels::new(&cluster.model.names, log, LABEL_WIDTH.max(usize::from(inner.width) / 3));
    let label_width = labels.width;
    let width = (inner.width as usize).saturating_sub(time_width + label_width + 1).max(10);
    log.window.set((height, width));
    let visible = log.visible_lines(height, |line| line_height(log, line, width));
    if visible.is_empty() {
        let store = cluster.model.store();
        let message = match coverage::empty_message(log) {
            Some(message) => message.into(),
            None if log.tasks.is_empty() => no_logs_message(cluster, log),
            None if log
                .tasks
                .iter()
                .all(|task| reason_for_no_log(store, &task.source).is_some()) =>
            {
                "The node stores no logs. Choose another log driver to see logs.".into()
            }
            None => "no lines yet".into(),
        };
        draw_message(cluster, frame, inner, &message);
    }
    let cursor_index = log.cursor_index();
    let range = log.anchor.map(|_| log.selected_lines()).unwrap_or_default();
    let marked = range.first().copied().zip(range.last().copied());
    let mut y = inner.y;
    let bottom = inner.y + height as u16;
    for index in visible {
        let line = &log.buffer().lines()[index];
        let on_cursor = !log.is_following() && Some(index) == cursor_index;
        let marked = marked.is_some_and(|(first, last)| (first..=last).contains(&index));
        let style = match (on_cursor, marked) {
            (true, _) if !focused => cluster.style(Slot::Unfocused),
            (false, true) => cluster.style(Slot::Marked),
            _ => Style::new(),
        };
        for row in render_line(cluster, log, line, (time_width, &labels, width), on_cursor) {
            if y >= bottom {
                break;
            }
            let rect = Rect { y, height: 1, ..inner };
            frame.buffer_mut().set_style(rect, style);
            frame.render_widget(row, rect);
            if on_cursor && focused {
                frame.buffer_mut().set_style(rect, cursor::style(cluster.theme(), Slot::Text));
            }
            y += 1;
        }
    }
    for (row, (task, reason)) in errors.iter().take(error_rows).enumerate() {
        let y = inner.bottom() - error_rows as u16 + row as u16;
        let more = errors.len().saturating_sub(error_rows);
        let more = if more > 0 && row + 1 == error_rows {
            format!(" (+{more} more)")
        } else {
            String::new()
        };
        let message = format!(" cannot read {task}{more}: {}", text::clean(reason));
        let message = cluster.model.names.in_message(&message);
        let rect = Rect { y, height: 1, ..inner };
        let message = text::truncate(&message, inner.width as usize).into_owned();
        frame.render_widget(Row::styled(message, cluster.style(Slot::Warn)), rect);
    }
}

/// The labels that name the task of each line.
struct Labels<'l> {
    names: &'l Names,
    /// The stack whose prefix is left out, because the log has the tasks of no other.
    stack: Option<&'l str>,
    /// The labels of all tasks, with names in their short form.
    all: Vec<String>,
    /// The width of a label and the space after it, or 0 if the lines need no labels.
    width: usize,
}

impl<'l> Labels<'l> {
    fn new(names: &'l Names, log: &'l LogPane, max_width: usize) -> Self {
        let has_all_tasks = |stack: &&str| {
            log.writers.values().all(|writer| without_prefix(&writer.name, stack) != writer.name)
        };
        let stack = log.names.stacks.first().map(String::as_str).filter(has_all_tasks);
        let mut labels = Self { names, stack, all: Vec::new(), width: 0 };
        labels.all = log.writers.values().map(|writer| labels.shorten(&writer.label())).collect();
        if labels.all.len() > 1 {
            let widest = labels.all.iter().map(|label| text::width(label)).max().unwrap_or(0);
            labels.width = widest.min(max_width) + 1;
        }
        labels
    }

    /// Sanitizes a label or the text of a ruler, and shortens the names in it.
    fn shorten(&self, label: &str) -> String {
        let label = self.names.in_message(&text::clean(label));
        without_prefix(&label, self.stack.unwrap_or_default()).to_owned()
    }

    fn fit(&self, label: &str) -> String {
        let all: Vec<&str> = self.all.iter().map(String::as_str).collect();
        self.names.fit(NameKind::Object, &self.shorten(label), &all, self.width - 1).text
    }
}

/// Returns the name of each task whose log can't be read, with the reason.
///
/// Node state is checked explicitly because, in testing, streams from an unreachable node stayed
/// open and silent instead of failing.
fn read_errors(cluster: &Cluster, log: &LogPane) -> Vec<(String, String)> {
    let store = cluster.model.store();
    let mut errors: Vec<(String, String)> = Vec::new();
    for task in &log.tasks {
        let reason = reason_for_no_log(store, &task.source);
        errors.extend(reason.map(|reason| (name(log, &task.source), reason)));
    }
    // A node's own log can be readable while the node is down.
    for task in
        log.tasks.iter().filter(|t| t.alive && !matches!(t.source, LogSourceId::Journal(..)))
    {
        let node = log.writers.get(&task.source).and_then(|w| store.node(w.node.as_ref()?));
        if let Some(node) = node.filter(|n| !n.is_up()) {
            let reason = format!("{} is {}", node.hostname, node.state);
            errors.push((name(log, &task.source), reason));
        }
    }
    // Stream errors are added last so that a cause reported by the Swarm takes precedence.
    let troubles = log.followed.errors().filter(|(task, error)| {
        // "Not found" is expected for a task that the Swarm has removed.
        let is_gone = task.task().is_some_and(|id| store.task(id).is_none());
        !(is_gone && matches!(error, SourceError::NotFound(_)))
    });
    errors.extend(troubles.map(|(task, error)| (name(log, task), error.to_string())));
    errors.shared_sort_by(|a, b| a.0.cmp(&b.0));
    errors.dedup_by(|a, b| a.0 == b.0);
    errors
}

fn draw_message(cluster: &Cluster, frame: &mut Frame<'_>, inner: Rect, message: &str) {
    if inner.height > 1 && inner.width > 2 {
        let rect = Rect { x: inner.x + 1, y: inner.y, width: inner.width - 1, height: 1 };
        frame.render_widget(Row::styled(message.to_owned(), cluster.style(Slot::Dim)), rect);
    }
}

/// Builds the pane title, such as ` Logs of shop_api (3 tasks)  PAUSED +12  /error 17 `.
fn title_line<'a>(cluster: &Cluster, log: &LogPane) -> Row<'a> {
    let mut spans = vec![
        Span::styled(
            format!(" Logs of {}", cluster.model.names.in_message(&text::clean(&log.title))),
            cluster.style(Slot::Title),
        ),
        Span::styled(format!(" ({}) ", source_summary(cluster, log)), cluster.style(Slot::Dim)),
    ];
    spans.extend(paused_badge(cluster, log.lines_since_pause()));
    let mut push = |message: String, slot| spans.push(Span::styled(message, cluster.style(slot)));
    let filter = &log.filter.text;
    if !filter.text.is_empty() {
        push(format!(" /{}", text::clean(&filter.text)), Slot::Info);
    }
    for label in log.filter.labels() {
        push(format!(" {label}"), Slot::Info);
    }
    let clock = |at: Timestamp| coverage::clock(cluster, log, at.nanos());
    match (log.filter.span.filter(|_| log.filter.until.is_none()), log.filter.since) {
        (Some(span), _) => {
            push(format!(" last {}", crate::text::format_duration_exact(span)), Slot::Info)
        }
        (None, Some(since)) => push(format!(" since {}", clock(since)), Slot::Info),
        (None, None) => {}
    }
    if let Some(until) = log.filter.until {
        push(format!(" until {}", clock(until)), Slot::Info);
    }
    match &log.matches {
        _ if log.excerpt.is_some() => push(" unfiltered ".into(), Slot::Dim),
        Some(matches) => {
            let (total, dropped) = (matches.histogram.total(), matches.buffer.dropped());
            let more = if matches.search.is_running() { "…" } else { "" };
            push(format!(" {}{more} ", pluralize(total, "line", "lines")), Slot::Dim);
            if dropped > 0 {
                push(format!("({dropped} older not shown) "), Slot::Warn);
            }
        }
        None if !log.filter.is_empty() => {
            push(format!(" {}/{} ", log.followed.passing(), log.followed.lines().len()), Slot::Dim);
        }
        None => {}
    }
    if !log.highlight.text.is_empty() {
        push(format!(" &{} ", text::clean(&log.highlight.text)), Slot::Info);
    }
    for error in [filter.error(), log.highlight.error()].into_iter().flatten() {
        push(format!(" {error} "), Slot::Warn);
    }
    if log.timestamp_format == TimestampFormat::Local {
        push(" local time ".into(), Slot::Dim);
    }
    if log.is_loading_older() {
        push(" loading older lines… ".into(), Slot::Busy);
    }
    if log.followed.dropped() > 0 && log.matches.is_none() {
        push(format!(" {} old lines dropped ", log.followed.dropped()), Slot::Warn);
    }
    if !log.unfollowed.is_empty() {
        push(
            format!(" {} not followed ", pluralize(log.unfollowed.len(), "task", "tasks")),
            Slot::Warn,
        );
    }
    if log.tee.is_some() {
        push(" writing to a file ".into(), Slot::Info);
    }
    Row::from(spans)
}

/// Describes what is being followed: the number of tasks, or the container's node.
fn source_summary(cluster: &Cluster, log: &LogPane) -> String {
    match &log.source {
        LogSource::Container(container) => {
            let host = text::clean(cluster.model.node_name(&container.node)).into_owned();
            format!("container on {host}")
        }
        LogSource::Journal(_, kind) => kind.as_str().to_owned(),
        _ => pluralize(log.tasks.len(), "task", "tasks"),
    }
}

/// Returns the number of rows that a line needs at a width of `width` columns.
fn line_height(log: &LogPane, line: &Line<LogSourceId>, width: usize) -> usize {
    if log.expanded.contains(&line.seq) && line.kind != LineKind::Ruler {
        return expanded_rows(line, width).len().min(MAX_ROWS_PER_LINE);
    }
    if !log.wrap || line.kind == LineKind::Ruler || line.text.len() <= width {
        return 1;
    }
    let collapsed = collapsed_text(line, &log.json_keys, width * MAX_ROWS_PER_LINE);
    text::hard_wrap(&clean(&collapsed[hidden_len(log, line, &collapsed)..]), width)
        .take(MAX_ROWS_PER_LINE)
        .count()
}

/// Truncates `text` to about what fits in `columns`, so that huge lines stay cheap to draw.
fn clip(text: &str, columns: usize) -> &str {
    // Allow extra bytes for combining marks and color escapes, which have no width.
    let max_bytes = columns.saturating_mul(16).saturating_add(1_024);
    text::prefix(text, max_bytes)
}

/// Returns the text to show for a line that is not expanded.
fn collapsed_text<'l>(
    line: &'l Line<LogSourceId>,
    keys: &[String],
    columns: usize,
) -> Cow<'l, str> {
    match compact(&line.text, keys) {
        Some(short) => short.into(),
        None => ansi::strip_escapes(clip(&line.text, columns)),
    }
}

/// Returns how many bytes at the start of `text` are hidden, because they are the application's own
/// timestamp and the pane shows the engine's.
fn hidden_len(log: &LogPane, line: &Line<LogSourceId>, text: &str) -> usize {
    if log.timestamp_format == TimestampFormat::Off || line.at == 0 {
        return 0;
    }
    let len = leading_timestamp_len(text);
    // A match must stay visible.
    let starts_within =
        |filter: &Filter| filter.match_ranges(text).first().is_some_and(|r| r.start < len);
    if len > 0 && [&log.highlight, &log.filter.text].into_iter().any(starts_within) {
        0
    } else {
        len
    }
}

/// Returns the rows of an expanded line: one field per row for JSON, and wrapped text otherwise.
fn expanded_rows(line: &Line<LogSourceId>, width: usize) -> Vec<String> {
    let full = expand(&line.text).unwrap_or_else(|| {
        vec![ansi::strip_escapes(clip(&line.text, width * MAX_ROWS_PER_LINE)).into_owned()]
    });
    let mut rows = Vec::new();
    for field in full {
        let field = clean(clip(&field, width * MAX_ROWS_PER_LINE)).into_owned();
        let remaining = MAX_ROWS_PER_LINE - rows.len();
        rows.extend(text::hard_wrap(&field, width).take(remaining).map(str::to_owned));
    }
    rows
}

fn time(cluster: &Cluster, log: &LogPane, timestamp: Option<Timestamp>) -> String {
    let Some(timestamp) = timestamp else { return String::new() };
    match log.timestamp_format {
        TimestampFormat::Utc => timestamp.format_time(),
        TimestampFormat::Local => timestamp.format_local_time(),
        TimestampFormat::Relative => text::format_age(timestamp.age(cluster.model.now)),
        TimestampFormat::Off => String::new(),
    }
}

fn render_line<'a>(
    cluster: &Cluster,
    log: &LogPane,
    line: &Line<LogSourceId>,
    (time_width, labels, width): (usize, &Labels<'_>, usize),
    on_cursor: bool,
) -> Vec<Row<'a>> {
    let label_width = labels.width;
    let dim = cluster.style(Slot::Dim);
    let writer = log.writers.get(&line.source);
    let label_style =
        cluster.style(LABEL_COLORS[writer.map_or(0, |w| w.color) % LABEL_COLORS.len()]);
    if line.kind == LineKind::Ruler {
        let prefix = if on_cursor { "›─" } else { "──" };
        let message = format!("{prefix} {} ", labels.shorten(&line.text));
        let total_width = time_width + label_width + width;
        let message = text::truncate(&message, total_width).into_owned();
        let rest = "─".repeat(total_width.saturating_sub(text::width(&message)));
        let slot = if line.severity == LogLevel::Error { Slot::Critical } else { Slot::Dim };
        return vec![Row::from(vec![
            Span::styled(message, cluster.style(slot)),
            Span::styled(rest, dim),
        ])];
    }
    let mut prefix = Vec::new();
    if time_width > 0 {
        let clock = time(cluster, log, time_of(line));
        let pad = time_width.saturating_sub(text::width(&clock));
        prefix.push(Span::styled(format!("{clock}{}", " ".repeat(pad)), dim));
    }
    if label_width > 0 {
        let label = writer.map_or(line.source.short().into(), |w| w.label());
        let name = labels.fit(&label);
        let pad = label_width.saturating_sub(text::width(&name));
        prefix.push(Span::styled(name, label_style));
        prefix.push(Span::raw(" ".repeat(pad)));
    }
    let base = match (line.severity, line.kind) {
        (LogLevel::Error, _) if is_stack_frame(line) => dim,
        (LogLevel::Error, _) => cluster.style(Slot::Critical),
        (LogLevel::Warning, _) => cluster.style(Slot::Warn),
        (LogLevel::Debug, _) => dim,
        _ => cluster.style(Slot::Text),
    };
    let bar = match (line.kind, on_cursor) {
        (_, true) => Span::styled("›", cluster.style(Slot::Focus)),
        (LineKind::Stderr, _) => Span::styled("▏", dim),
        _ => Span::raw(" "),
    };
    prefix.push(bar);
    let is_expanded = log.expanded.contains(&line.seq);
    let texts: Vec<Vec<Span<'a>>> = if is_expanded {
        expanded_rows(line, width)
            .into_iter()
            .map(|row| spans(cluster, log, &[(TextStyle::default(), row.as_str())], base))
            .collect()
    } else {
        let has_ansi = line.text.contains('\u{1b}');
        let search =
            [&log.highlight, &log.filter.text].into_iter().find(|filter| !filter.is_empty());
        let columns = if log.wrap || search.is_some() && log.scroll_x == 0 {
            width * MAX_ROWS_PER_LINE
        } else {
            log.scroll_x + width
        };
        let plain = collapsed_text(line, &log.json_keys, columns);
        let mut segments = if has_ansi {
            ansi::styled_spans(clip(&line.text, columns))
        } else {
            vec![(TextStyle::default(), &*plain)]
        };
        let mut hidden = hidden_len(log, line, &plain);
        let shown = &plain[hidden..];
        for (_, segment) in &mut segments {
            let skipped = hidden.min(segment.len());
            *segment = segment.get(skipped..).unwrap_or(segment);
            hidden -= skipped;
        }
        let line_spans = spans(cluster, log, &segments, base);
        if log.wrap {
            wrap_spans(&line_spans, width)
        } else {
            let to_match = || scroll_to_match(search?, &line_spans, width);
            let request = (log.scroll_x == 0)
                .then(|| to_match().or_else(|| fit_request(log, &line_spans, shown, width)));
            vec![request.flatten().unwrap_or_else(|| cut(&line_spans, log.scroll_x, width))]
        }
    };
    let indent: usize = prefix.iter().map(Span::width).sum();
    texts
        .into_iter()
        .enumerate()
        .map(|(row, body)| {
            let mut spans = if row == 0 {
                std::mem::take(&mut prefix)
            } else {
                vec![Span::raw(" ".repeat(indent))]
            };
            spans.extend(body);
            Row::from(spans)
        })
        .collect()
}

/// Scrolls a line whose first match would be off the screen.
fn scroll_to_match<'a>(search: &Filter, spans: &[Span<'a>], width: usize) -> Option<Vec<Span<'a>>> {
    let plain = String::from_iter(spans.iter().map(|span| &*span.content));
    let found = search.match_ranges(&plain).into_iter().next()?;
    let [start, end] = [found.start, found.end].map(|offset| text::width(&plain[..offset]));
    // A pattern usually selects the requests of a site, whose path and status matter more than the match.
    if end < width || search.text.starts_with('/') && ParsedLine::parse(&plain).request.is_some() {
        return None;
    }
    let skip = (end + width / 4).min(text::width(&plain) + 1).saturating_sub(width).min(start);
    (skip > 0).then(|| {
        [vec![Span::styled("…", spans[0].style)], cut(spans, skip, width.saturating_sub(1))]
            .concat()
    })
}

/// Returns true for a line of a stack trace that doesn't state the error.
fn is_stack_frame(line: &Line<LogSourceId>) -> bool {
    line.is_continuation && stated_exception(&ansi::strip_escapes(clip(&line.text, 0))).is_none()
}

/// Shortens the line of an access log whose status would be off the screen. The client's address
/// and the time go first, and then the end of the path. `spans` are the styled form of `plain`.
fn fit_request<'a>(
    log: &LogPane,
    spans: &[Span<'a>],
    plain: &str,
    width: usize,
) -> Option<Vec<Span<'a>>> {
    let request = ParsedLine::parse(plain).request?;
    let column = |offset: usize| text::width(&clean(&plain[..offset]));
    let (status_start, status_end) =
        (column(request.status_span.start), column(request.status_span.end));
    // The last column may be needed for an ellipsis.
    if status_end < width {
        return None;
    }
    // A match must stay visible.
    let matches_prefix = |filter: &Filter| !filter.match_ranges(&plain[..request.start]).is_empty();
    let start = match [&log.highlight, &log.filter.text].into_iter().any(matches_prefix) {
        true => 0,
        false => column(request.start),
    };
    let mut row = Vec::from_iter((start > 0).then(|| Span::styled("…", spans[0].style)));
    // Everything from the space before the status is kept together.
    let tail_start = status_start.saturating_sub(1).max(start);
    let head_width = width.checked_sub(row.len() + status_end - tail_start + 1)?;
    let head = slice(spans, start, tail_start - start);
    row.extend(cut(&head, 0, head_width));
    let used: usize = row.iter().map(Span::width).sum();
    row.extend(cut(spans, tail_start, width.saturating_sub(used)));
    Some(row)
}

/// Like [`slice()`], but ends with an ellipsis if the line continues.
fn cut<'a>(spans: &[Span<'a>], skip: usize, width: usize) -> Vec<Span<'a>> {
    if width == 0 || spans.iter().map(Span::width).sum::<usize>() <= skip + width {
        return slice(spans, skip, width);
    }
    let mut row = slice(spans, skip, width - 1);
    let style = row.last().map_or_else(Style::new, |span| span.style);
    row.push(Span::styled("…", style.remove_modifier(Modifier::REVERSED)));
    row
}

/// Returns the part of `spans` that starts at column `skip` and is `width` columns wide.
fn slice<'a>(spans: &[Span<'a>], skip: usize, width: usize) -> Vec<Span<'a>> {
    let mut offset = 0;
    let mut out = Vec::new();
    let mut remaining = width;
    for span in spans {
        let span_width = span.width();
        if offset + span_width > skip && remaining > 0 {
            let rest = text::skip(&span.content, skip.saturating_sub(offset));
            let row = text::fitting_prefix(rest, remaining).to_owned();
            remaining -= text::width(&row).min(remaining);
            out.push(Span::styled(row, span.style));
        }
        offset += span_width;
    }
    out
}

/// Wraps `spans` into rows of `width` columns.
fn wrap_spans<'a>(spans: &[Span<'a>], width: usize) -> Vec<Vec<Span<'a>>> {
    let (mut rows, mut row, mut remaining) = (Vec::new(), Vec::new(), width);
    for span in spans {
        let mut rest = &*span.content;
        while !rest.is_empty() && rows.len() < MAX_ROWS_PER_LINE {
            let fits = text::fitting_prefix(rest, remaining);
            // Always make progress, even if a character is wider than the window.
            let fits = if fits.is_empty() && remaining == width { rest } else { fits };
            remaining -= text::width(fits).min(remaining);
            row.push(Span::styled(fits.to_owned(), span.style));
            rest = &rest[fits.len()..];
            if !rest.is_empty() {
                rows.push(std::mem::take(&mut row));
                remaining = width;
            }
        }
    }
    if rows.is_empty() || !row.is_empty() {
        rows.push(row);
    }
    rows.truncate(MAX_ROWS_PER_LINE);
    rows
}

/// Converts text segments to spans, applying their ANSI styles and highlighting matches.
fn spans<'a>(
    cluster: &Cluster,
    log: &LogPane,
    segments: &[(TextStyle, &str)],
    base: Style,
) -> Vec<Span<'a>> {
    let mut out = Vec::new();
    for (text_style, segment) in segments {
        let clean = clean(segment).into_owned();
        let style = if *text_style == TextStyle::default() {
            base
        } else {
            convert_style(*text_style, base, cluster.settings.appearance.theme.depth())
        };
        let match_ranges: Vec<Range<usize>> = [&log.highlight, &log.filter.text]
            .into_iter()
            .find(|f| !f.is_empty())
            .map(|f| f.match_ranges(&clean))
            .unwrap_or_default();
        let mut offset = 0;
        for range in match_ranges {
            if range.start > offset {
                out.push(Span::styled(clean[offset..range.start].to_owned(), style));
            }
            let highlighted = style.add_modifier(Modifier::REVERSED);
            out.push(Span::styled(clean[range.clone()].to_owned(), highlighted));
            offset = range.end;
        }
        if offset < clean.len() {
            out.push(Span::styled(clean[offset..].to_owned(), style));
        }
    }
    out
}

/// Converts an ANSI style, limiting its colors to those that the terminal supports.
fn convert_style(text_style: TextStyle, base: Style, depth: ColorDepth) -> Style {
    let convert_color = |c: Option<AnsiColor>| match (c?, depth) {
        (_, ColorDepth::Mono) => None,
        (AnsiColor::Basic(n), _) => Some(Color::Indexed(n)),
        (_, ColorDepth::Ansi16) => None,
        (AnsiColor::Indexed(n), _) => Some(Color::Indexed(n)),
        (AnsiColor::Rgb(r, g, b), ColorDepth::True) => Some(Color::Rgb(r, g, b)),
        (AnsiColor::Rgb(r, g, b), _) => Some(Color::Indexed(nearest_ansi256(r, g, b))),
    };
    let mut style = base;
    if let Some(fg) = convert_color(text_style.fg) {
        style = style.fg(fg);
    }
    if let Some(bg) = convert_color(text_style.bg) {
        style = style.bg(bg);
    }
    let mut modifier = Modifier::empty();
    modifier.set(Modifier::BOLD, text_style.bold);
    modifier.set(Modifier::DIM, text_style.dim);
    modifier.set(Modifier::ITALIC, text_style.italic);
    modifier.set(Modifier::UNDERLINED, text_style.underlined);
    modifier.set(Modifier::REVERSED, text_style.reversed);
    style.add_modifier(modifier)
}

/// Explains why there is no log. For example, a rejected task has an error but no output.
fn no_logs_message(cluster: &Cluster, log: &LogPane) -> String {
    let store = cluster.model.store();
    let task = match &log.source {
        LogSource::Tasks(ids) => ids.first().and_then(|id| store.task(id)),
        LogSource::Slot(slot) => slot.tasks(store).max_by_key(|task| task.created),
        _ => None,
    };
    if let Some(task) = task
        && !task.err.is_empty()
    {
        let name = store.task_name(task);
        return text::clean(&format!("{name} never had a container: {}", task.err)).into_owned();
    }
    // A service with no desired tasks will never produce a log.
    if let LogSource::Services(ids) = &log.source
        && let [id] = ids.as_slice()
        && let Some(service) = store.service(id)
        && store.service_progress(service).desired == 0
        && !service.mode.is_job()
    {
        let reason = match service.mode {
            Mode::Replicated(_) => "is scaled to 0",
            _ => "has no node to run on",
        };
        return text::clean(&format!("no logs: {} {reason}", service.name)).into_owned();
    }
    "no task has a container yet".into()
}

/// Returns a task's name, even if the manager has removed the task.
fn name(log: &LogPane, task: &LogSourceId) -> String {
    let name = log.writers.get(task).map_or(task.short(), |w| w.name.as_str());
    text::clean(name).into_owned()
}
