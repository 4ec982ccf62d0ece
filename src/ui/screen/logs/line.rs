//! Renders one line of a log. Each task has its own label color, and a ruler marks where
//! a task ended.

use std::{borrow::Cow, ops::Range, sync::LazyLock};

use ratatui::{
    style::{Color, Modifier, Style},
    text::{Line as Row, Span},
};
use regex::Regex;
use skep_base::text::{clean, filter::Filter, format_age};
use skep_cluster::{
    Day, display_zone,
    logs::{
        Line, LineKind, LogLevel, ParsedLine,
        ansi::{self, AnsiColor, TextStyle},
        compact, expand, leading_timestamp_len, stated_exception,
    },
};
use skep_config::{ColorDepth, Slot, nearest_ansi256};
use skep_session::LogSourceId;

use crate::{
    names::{NameKind, Names, without_prefix},
    screen::logs::{LogPane, TimestampFormat, pane::time_of},
    state::cluster::Cluster,
    widget::text,
};

const LABEL_COLORS: [Slot; 5] = [Slot::Info, Slot::Ok, Slot::Title, Slot::Busy, Slot::Marked];
/// The width that a task label may always take. In a wide pane, it may take up to a third.
const LABEL_WIDTH: usize = 24;
/// The maximum number of rows for an expanded or wrapped line.
pub(super) const MAX_ROWS_PER_LINE: usize = 200;
/// The width of the dashes and the space before the text of a ruler.
const RULER_INDENT: usize = 3;
/// The number of bytes at the start of a line in which its level is colored.
const MAX_LEVEL_OFFSET: usize = 200;

/// Renders the lines of a pane at one width.
pub(super) struct LineRenderer<'l> {
    cluster: &'l Cluster,
    pub log: &'l LogPane,
    labels: Labels<'l>,
    time_width: usize,
    /// The width that remains for the text of a line.
    pub text_width: usize,
    /// The day of the header's clock.
    pub today: Day,
}

impl<'l> LineRenderer<'l> {
    pub fn new(cluster: &'l Cluster, log: &'l LogPane, width: usize) -> Self {
        let time_width = match log.timestamp_format {
            TimestampFormat::Local | TimestampFormat::Utc => 9,
            TimestampFormat::Relative => 5,
            TimestampFormat::Off => 0,
        };
        let labels = Labels::new(&cluster.model.names, log, LABEL_WIDTH.max(width / 3));
        let text_width = width.saturating_sub(time_width + labels.width + 1).max(10);
        let today = cluster.model.now.day_in(&display_zone());
        Self { cluster, log, labels, time_width, text_width, today }
    }

    /// Returns the number of rows that a line takes if it may wrap onto `max_rows`.
    pub fn height(&self, line: &Line<LogSourceId>, max_rows: usize) -> usize {
        let is_short = line.kind != LineKind::Ruler && line.text.len() <= self.text_width;
        if (max_rows == 1 || is_short) && !self.is_expanded(line) {
            return 1;
        }
        self.rows(line, max_rows, false).len()
    }

    /// Renders a line on at most `max_rows` rows. An expanded line takes as many as it needs.
    pub fn rows(
        &self,
        line: &Line<LogSourceId>,
        max_rows: usize,
        on_cursor: bool,
    ) -> Vec<Row<'static>> {
        if line.kind == LineKind::Ruler {
            return self.end_or_gap_rows(line, max_rows, on_cursor);
        }
        let mut prefix = self.prefix(line, on_cursor);
        let indent = Span::raw(" ".repeat(prefix.iter().map(Span::width).sum()));
        let add_prefix = |text: Vec<Span<'static>>| {
            let mut row = std::mem::replace(&mut prefix, vec![indent.clone()]);
            row.extend(text);
            Row::from(row)
        };
        self.text_rows(line, max_rows).into_iter().map(add_prefix).collect()
    }

    /// Renders the separator that dates the lines below it.
    pub fn date_row(&self, day: &Day) -> Row<'static> {
        self.ruler_row("──", &day.describe(&self.today), Slot::Info)
    }

    fn is_expanded(&self, line: &Line<LogSourceId>) -> bool {
        self.log.expanded.contains(&line.seq)
    }

    fn ruler_width(&self) -> usize {
        self.time_width + self.labels.width + self.text_width
    }

    fn ruler_row(&self, dashes: &str, message: &str, slot: Slot) -> Row<'static> {
        let start = format!("{dashes} {} ", message.trim_end());
        let rest = "─".repeat(self.ruler_width().saturating_sub(text::width(&start)));
        Row::from(vec![
            Span::styled(start, self.cluster.style(slot)),
            Span::styled(rest, self.cluster.style(Slot::Dim)),
        ])
    }

    fn end_or_gap_rows(
        &self,
        line: &Line<LogSourceId>,
        max_rows: usize,
        on_cursor: bool,
    ) -> Vec<Row<'static>> {
        let end = self.log.writers.get(&line.source).and_then(|writer| writer.end.as_ref());
        let (message, max_rows) = match end {
            _ if self.is_expanded(line) => (&*line.text, MAX_ROWS_PER_LINE),
            Some(end) if end.at == line.at => (&*end.summary, max_rows),
            _ => (&*line.text, max_rows),
        };
        let slot = if line.severity == LogLevel::Error { Slot::Critical } else { Slot::Dim };
        let message = [Span::raw(self.labels.shorten(message))];
        let parts = wrap_spans(&message, self.ruler_width() - RULER_INDENT, max_rows);
        let last = parts.len() - 1;
        let row = |(index, part): (usize, Vec<Span<'_>>)| {
            let part = Row::from(part).to_string();
            let dashes = match index {
                0 if on_cursor => "›─",
                0 => "──",
                _ => "  ",
            };
            if index == last {
                self.ruler_row(dashes, &part, slot)
            } else {
                Row::styled(format!("{dashes} {part}"), self.cluster.style(slot))
            }
        };
        parts.into_iter().enumerate().map(row).collect()
    }

    /// Returns the time, the task's label and the mark of the cursor or of stderr.
    fn prefix(&self, line: &Line<LogSourceId>, on_cursor: bool) -> Vec<Span<'static>> {
        let dim = self.cluster.style(Slot::Dim);
        let mut prefix = vec![Span::styled(text::pad(&self.time(line), self.time_width), dim)];
        if self.labels.width > 0 {
            let writer = self.log.writers.get(&line.source);
            let color = LABEL_COLORS[writer.map_or(0, |w| w.color) % LABEL_COLORS.len()];
            let label = writer.map_or(line.source.short().into(), |w| w.label());
            let label = self.labels.fit(&label);
            let padding = " ".repeat(self.labels.width.saturating_sub(text::width(&label)));
            prefix.extend([Span::styled(label, self.cluster.style(color)), Span::raw(padding)]);
        }
        prefix.push(match line.kind {
            _ if on_cursor => Span::styled("›", self.cluster.style(Slot::Focus)),
            LineKind::Stderr => Span::styled("▏", dim),
            _ => Span::raw(" "),
        });
        prefix
    }

    fn time(&self, line: &Line<LogSourceId>) -> String {
        let format = self.log.timestamp_format;
        match (time_of(line), format) {
            (None, _) | (_, TimestampFormat::Off) => String::new(),
            (Some(at), TimestampFormat::Relative) => format_age(at.age(self.cluster.model.now)),
            (Some(at), _) => at.format_time_in(&format.zone()),
        }
    }

    fn text_rows(&self, line: &Line<LogSourceId>, max_rows: usize) -> Vec<Vec<Span<'static>>> {
        let log = self.log;
        let width = self.text_width;
        let (base, accent) = match line.severity {
            LogLevel::Error if is_stack_frame(line) => (Slot::Dim, None),
            LogLevel::Error => (Slot::Text, Some(Slot::Critical)),
            LogLevel::Warning => (Slot::Text, Some(Slot::Warn)),
            LogLevel::Debug => (Slot::Dim, None),
            LogLevel::None | LogLevel::Info => (Slot::Text, None),
        };
        let base = self.cluster.style(base);
        let with_accent = |spans: Vec<Span<'static>>| match accent {
            Some(slot) => color_decisive_word(&spans, self.cluster.style(slot)),
            None => spans,
        };
        if self.is_expanded(line) {
            let style =
                |row: String| spans(self.cluster, log, &[(TextStyle::default(), &*row)], base);
            let mut rows = expanded_rows(line, width).into_iter().map(style);
            return rows.next().map(with_accent).into_iter().chain(rows).collect();
        }
        let search = [&log.highlight, &log.filter.text].into_iter().find(|f| !f.is_empty());
        let columns = if search.is_some() && log.scroll_x == 0 {
            width * MAX_ROWS_PER_LINE
        } else {
            log.scroll_x + width * max_rows
        };
        let state = state_to_show(line, search);
        let plain: Cow<'_, str> = match compact(&state, &log.json_keys) {
            Some(compacted) => compacted.into(),
            None => ansi::strip_escapes(clip(&state, columns)),
        };
        let mut segments = if state.contains('\u{1b}') {
            ansi::styled_spans(clip(&state, columns))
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
        let line_spans = with_accent(spans(self.cluster, log, &segments, base));
        if max_rows > 1 {
            return wrap_spans(&line_spans, width, max_rows);
        }
        let to_match = || scroll_to_match(search?, &line_spans, width);
        let fitted = (log.scroll_x == 0)
            .then(|| to_match().or_else(|| fit_request(log, &line_spans, shown, width)));
        vec![fitted.flatten().unwrap_or_else(|| cut(&line_spans, log.scroll_x, width))]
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
        self.names.without_prefixes(without_prefix(&label, self.stack.unwrap_or_default()))
    }

    fn fit(&self, label: &str) -> String {
        let all: Vec<&str> = self.all.iter().map(String::as_str).collect();
        self.names.fit(NameKind::Object, &self.shorten(label), &all, self.width - 1).text
    }
}

/// Truncates `text` to about what fits in `columns`, so that huge lines stay cheap to draw.
fn clip(text: &str, columns: usize) -> &str {
    // Allow extra bytes for combining marks and color escapes, which have no width.
    let max_bytes = columns.saturating_mul(16).saturating_add(1_024);
    text::prefix(text, max_bytes)
}

/// Returns the last state of a line that redraws itself, unless only the overwritten text has a
/// match. A match must stay visible.
fn state_to_show<'l>(line: &'l Line<LogSourceId>, search: Option<&Filter>) -> Cow<'l, str> {
    let state = ansi::last_state(&line.text);
    let has_match = |text: &str| {
        search.is_some_and(|search| !search.match_ranges(&ansi::strip_escapes(text)).is_empty())
    };
    let is_redrawn = state.len() < line.text.len();
    if is_redrawn && !has_match(&state) && has_match(&line.text) {
        Cow::Borrowed(&line.text)
    } else {
        state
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

/// Scrolls a line whose first match would be off the screen.
fn scroll_to_match<'a>(search: &Filter, spans: &[Span<'a>], width: usize) -> Option<Vec<Span<'a>>> {
    let plain = String::from_iter(spans.iter().map(|span| &*span.content));
    let found = search.match_ranges(&plain).into_iter().next()?;
    let [start, end] = [found.start, found.end].map(|offset| text::width(&plain[..offset]));
    // A pattern usually selects the requests of a site, whose path and status matter more
    // than the match.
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
pub(super) fn is_stack_frame(line: &Line<LogSourceId>) -> bool {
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
    let status_start = column(request.status_span.start);
    let status_end = column(request.status_span.end);
    // The last column may be needed for an ellipsis.
    if status_end < width {
        return None;
    }
    // A match must stay visible.
    let matches_prefix = |filter: &Filter| !filter.match_ranges(&plain[..request.start]).is_empty();
    let start = if [&log.highlight, &log.filter.text].into_iter().any(matches_prefix) {
        0
    } else {
        column(request.start)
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

/// Wraps `spans` between words into rows of `width` columns. There is at least one row, and the
/// last of `max_rows` ends with an ellipsis if the text continues.
fn wrap_spans<'a>(spans: &[Span<'a>], width: usize, max_rows: usize) -> Vec<Vec<Span<'a>>> {
    let plain = String::from_iter(spans.iter().map(|span| &*span.content));
    let mut rows = Vec::new();
    let mut start = 0;
    for part in text::wrap_words(&plain, width).take(max_rows) {
        let is_last = rows.len() + 1 == max_rows;
        let end = if is_last { plain.len() } else { start + part.len() };
        rows.push(cut(&byte_range(spans, start..end), 0, width));
        start = end;
    }
    rows
}

/// Returns the part of `spans` that has the given bytes of their text.
fn byte_range<'a>(spans: &[Span<'a>], range: Range<usize>) -> Vec<Span<'a>> {
    let mut parts = Vec::new();
    let mut offset = 0;
    for span in spans {
        let len = span.content.len();
        let [start, end] = [range.start, range.end].map(|at| at.saturating_sub(offset).min(len));
        if start < end {
            parts.push(Span::styled(span.content[start..end].to_owned(), span.style));
        }
        offset += len;
    }
    parts
}

/// Applies `style` to the word that makes a line an error or a warning.
fn color_decisive_word<'a>(spans: &[Span<'a>], style: Style) -> Vec<Span<'a>> {
    let plain = String::from_iter(spans.iter().map(|span| &*span.content));
    let word = decisive_word(&plain);
    let colored = byte_range(spans, word.clone()).into_iter().map(|span| span.patch_style(style));
    let before = byte_range(spans, 0..word.start).into_iter();
    before.chain(colored).chain(byte_range(spans, word.end..plain.len())).collect()
}

/// Returns the bytes of a failed request's status, of the line's level, or else of its first word.
fn decisive_word(line: &str) -> Range<usize> {
    static LEVEL: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(r"(?i-u)\b(\w*(error|exception)|err|warn(ing)?|wrn|fatal|ftl|panic|crit(ical)?|severe|emerg|alert)\b").ok()
    });
    let start = text::prefix(line, MAX_LEVEL_OFFSET);
    if let Some(request) =
        ParsedLine::parse(line).request.filter(|request| request.is_server_error())
    {
        return request.status_span;
    }
    if let Some(level) = LEVEL.as_ref().and_then(|pattern| pattern.find(start)) {
        return level.range();
    }
    let indent = line.len() - line.trim_start().len();
    indent..line[indent..].find(' ').map_or(line.len(), |len| indent + len)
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
