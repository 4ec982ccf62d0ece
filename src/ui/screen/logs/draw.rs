//! Draws the log pane.

use ratatui::{
    Frame,
    layout::Rect,
    style::Style,
    text::{Line as Row, Span},
};
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{Mode, Timestamp, logs::SourceError};
use skep_config::Slot;
use skep_session::LogSourceId;

use crate::{
    actions::ActionKind,
    pane::{draw_border, paused_badge},
    screen::{
        Cx,
        logs::{
            LogPane, LogSource, TimestampFormat, coverage, line::LineRenderer,
            pane::reason_for_no_log, window::Window,
        },
    },
    state::cluster::Cluster,
    widget::{cursor, text},
};

const MIN_HEIGHT_FOR_HISTOGRAM: u16 = 4;

pub(crate) fn draw(log: Option<&LogPane>, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
    let cluster = cx.cluster;
    let focused = cx.focused;
    let Some(log) = log else {
        let head = Row::styled(" Logs ", cluster.style(Slot::Title));
        let inner = draw_border(cluster, frame, area, head, focused);
        let [search, one, stack] =
            [ActionKind::Filter, ActionKind::OpenLogs, ActionKind::OpenMoreLogs]
                .map(|act| cluster.key_hint(act));
        let message = format!(
            "Press {search} to search the logs of all services. To follow a log, select a service, \
             task or node and press {one}, or {stack} for a whole stack."
        );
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
pub(crate) fn draw_body(
    cluster: &Cluster,
    log: &LogPane,
    focused: bool,
    frame: &mut Frame<'_>,
    inner: Rect,
) {
    let errors = error_lines(cluster, log);
    let error_rows = errors.len().min(3).min(inner.height as usize / 3);
    let height = (inner.height as usize).saturating_sub(error_rows);
    let renderer = LineRenderer::new(cluster, log, inner.width.into());
    log.window.set((height, renderer.text_width));
    let window = Window::new(&renderer, height);
    if window.lines.is_empty() {
        let store = cluster.model.store();
        let message = match coverage::empty_message(log) {
            Some(message) => message.to_owned() + &wider_search_hint(cluster, log),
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
    let mut free_rows = Rect { height: height as u16, ..inner }.rows();
    for shown in &window.lines {
        let index = shown.index;
        if let Some(day) = &shown.day
            && let Some(rect) = free_rows.next()
        {
            frame.render_widget(renderer.date_row(day), rect);
        }
        let on_cursor = !log.is_following() && Some(index) == cursor_index;
        let marked = marked.is_some_and(|(first, last)| (first..=last).contains(&index));
        let style = match (on_cursor, marked) {
            (true, _) if !focused => cluster.style(Slot::Unfocused),
            (false, true) => cluster.style(Slot::Marked),
            _ => Style::new(),
        };
        let rows = renderer.rows(&log.buffer().lines()[index], shown.max_rows, on_cursor);
        for (row, rect) in rows.into_iter().zip(&mut free_rows) {
            frame.buffer_mut().set_style(rect, style);
            frame.render_widget(row, rect);
            if on_cursor && focused {
                cursor::draw(rect, cluster.theme(), frame.buffer_mut());
            }
        }
    }
    for (row, (subject, reason)) in errors.iter().take(error_rows).enumerate() {
        let y = inner.bottom() - error_rows as u16 + row as u16;
        let more = errors.len().saturating_sub(error_rows);
        let more = if more > 0 && row + 1 == error_rows {
            format!(" (+{more} more)")
        } else {
            String::new()
        };
        let message = format!(" {subject}{more}: {}", text::clean(reason));
        let names = &cluster.model.names;
        let message = names.without_prefixes(&names.in_message(&message));
        let rect = Rect { y, height: 1, ..inner };
        let message = text::truncate(&message, inner.width as usize).into_owned();
        frame.render_widget(Row::styled(message, cluster.style(Slot::Warn)), rect);
    }
}

/// Offers to search all services, if a finished search of fewer has found nothing.
fn wider_search_hint(cluster: &Cluster, log: &LogPane) -> String {
    let service_count = cluster.model.store().services().len();
    let has_all = matches!(&log.source, LogSource::Services(ids) if ids.len() >= service_count);
    let is_finished = log.matches.as_ref().is_some_and(|matches| !matches.search.is_running());
    if has_all || !is_finished || log.excerpt.is_some() || log.filter.text.is_empty() {
        return String::new();
    }
    format!(". Press {} to search all services.", cluster.key_hint(ActionKind::OpenMoreLogs))
}

/// Returns the subject and the reason of each warning below the lines.
fn error_lines(cluster: &Cluster, log: &LogPane) -> Vec<(String, String)> {
    let unreadable = read_errors(cluster, log).into_iter();
    let mut lines =
        Vec::from_iter(unreadable.map(|(task, reason)| (format!("cannot read {task}"), reason)));
    for (source, error) in log.followed.errors() {
        let is_followed = log.tasks.iter().any(|followed| followed.source == *source);
        if is_followed && matches!(error, SourceError::Truncated(_)) {
            lines.push((name(log, source), error.to_string()));
        }
    }
    lines.shared_sort_by(|a, b| a.0.cmp(&b.0));
    lines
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
        // Nothing clears the error of a log that is no longer read.
        let is_followed = log.tasks.iter().any(|followed| followed.source == **task);
        let is_readable = matches!(error, SourceError::Truncated(_));
        is_followed && !is_readable && !(is_gone && matches!(error, SourceError::NotFound(_)))
    });
    errors.extend(troubles.map(|(task, error)| (name(log, task), error.to_string())));
    errors.shared_sort_by(|a, b| a.0.cmp(&b.0));
    errors.dedup_by(|a, b| a.0 == b.0);
    errors
}

fn draw_message(cluster: &Cluster, frame: &mut Frame<'_>, inner: Rect, message: &str) {
    if inner.height > 1 && inner.width > 2 {
        let area = Rect { x: inner.x + 1, width: inner.width - 1, ..inner };
        for (row, rect) in text::wrap_words(message, area.width.into()).zip(area.rows()) {
            frame.render_widget(Row::styled(row, cluster.style(Slot::Dim)), rect);
        }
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
            push(format!(" last {}", skep_base::text::format_duration_exact(span)), Slot::Info)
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
            let total = matches.histogram.total();
            let dropped = matches.buffer.dropped();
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
    if log.timestamp_format == TimestampFormat::Utc {
        push(" UTC ".into(), Slot::Dim);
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
        return text::clean(&format!("{name} never had a container: {}", task.reason()))
            .into_owned();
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
        let name = cluster.model.names.unique_part(&service.name);
        return text::clean(&format!("no logs: {name} {reason}")).into_owned();
    }
    "no task has a container yet".into()
}

/// Returns a task's name, even if the manager has removed the task.
fn name(log: &LogPane, task: &LogSourceId) -> String {
    let name = log.writers.get(task).map_or(task.short(), |w| w.name.as_str());
    text::clean(name).into_owned()
}
