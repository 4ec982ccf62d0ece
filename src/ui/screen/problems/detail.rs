//! The detail pane, which shows everything known about the selected problem.

use crate::{
    cluster::{LogTail, TaskId, Timestamp},
    config::Slot,
    text::truncate_middle,
    triage::{
        Evidence, Family, Onset, Problem, Quiet, Remedy, Severity, describe_inexact_onset,
        evidence::evidence_task,
    },
    ui::{
        app::cluster::Cluster,
        input::actions::{ActionKind, KeyContext, action},
        popup::scroll::Scroll,
        screen::{kinds::View, problems::format},
        widget::text,
    },
};

use ratatui::{
    style::Modifier,
    text::{Line, Span},
};

/// The state of the detail pane. Tab focuses the pane, and `z` zooms it.
#[derive(Debug, Default)]
pub(in crate::ui) struct Detail {
    /// The task whose last log lines were requested.
    pub requested_task: Option<TaskId>,
    pub focused: bool,
    pub zoomed: bool,
    pub scroll: Scroll,
    /// The key of the problem being shown.
    problem_key: Option<String>,
}

impl Detail {
    /// Returns true if the navigation keys scroll the detail pane instead of the list.
    pub(in crate::ui) fn has_focus(&self) -> bool {
        self.focused || self.zoomed
    }

    /// Moves the focus between the detail pane and the list.
    pub(in crate::ui) fn toggle_focus(&mut self) {
        self.focused = !self.has_focus();
        self.zoomed = false;
    }

    /// Toggles whether the detail pane fills the screen.
    pub(in crate::ui) fn toggle_zoom(&mut self) {
        self.zoomed = !self.zoomed;
        self.focused = self.zoomed;
    }

    /// Returns the focus to the list. Returns false if the list already had it.
    pub(in crate::ui) fn unfocus(&mut self) -> bool {
        let had_focus = self.has_focus();
        (self.focused, self.zoomed) = (false, false);
        had_focus
    }

    /// Switches to the problem with the given key, scrolling to the top if the problem changed.
    pub(in crate::ui) fn show(&mut self, key: Option<&str>) {
        if self.problem_key.as_deref() != key {
            self.problem_key = key.map(str::to_owned);
            self.scroll = Scroll::default();
            if key.is_none() {
                self.unfocus();
            }
        }
    }
}

/// Returns a hint with the number of hidden lines and the keys that reveal them.
pub(in crate::ui) fn overflow_hint(cluster: &Cluster, hidden: usize) -> String {
    let key = |action| cluster.settings.keymap.first_key(action, KeyContext::Problems);
    let lines = if hidden == 1 { "line" } else { "lines" };
    match (key(ActionKind::NextPane), key(ActionKind::Zoom)) {
        (Some(focus_key), Some(zoom_key)) => {
            format!(" … {hidden} more {lines}: {focus_key} to focus, {zoom_key} to zoom")
        }
        (Some(key), None) => format!(" … {hidden} more {lines}: {key} to focus"),
        (None, Some(key)) => format!(" … {hidden} more {lines}: {key} to zoom"),
        (None, None) => format!(" … {hidden} more {lines}"),
    }
}

/// The width of the label column.
const LABEL_WIDTH: usize = 7;

struct DetailBuilder<'b> {
    cluster: &'b Cluster,
    width: usize,
    lines: Vec<Line<'static>>,
}

impl DetailBuilder<'_> {
    fn push_field(&mut self, name: &str, content: &str, slot: Slot) {
        let clean = text::clean(content).into_owned();
        let mut label = format!(" {name:>LABEL_WIDTH$}  ");
        for part in text::wrap_words(&clean, self.width.saturating_sub(LABEL_WIDTH + 4).max(20)) {
            self.lines.push(Line::from(vec![
                Span::styled(label, self.cluster.style(Slot::Dim)),
                Span::styled(part.trim_end().to_owned(), self.cluster.style(slot)),
            ]));
            label = " ".repeat(LABEL_WIDTH + 3);
        }
    }

    fn ago(&self, at: Timestamp) -> String {
        format!("{} ago", text::format_age(at.age(self.cluster.model.now)))
    }
}

/// Builds the lines of the detail pane for a problem.
pub(in crate::ui) fn detail_lines(
    cluster: &Cluster,
    problem: &Problem,
    width: usize,
) -> Vec<Line<'static>> {
    let mut builder = DetailBuilder { cluster, width, lines: Vec::new() };
    let store = cluster.model.live();
    let output = evidence_task(store, problem).and_then(|task| store.task_output(task));
    let tail = output.map(|output| &output.tail);
    // With a log line to show, that line gets the accent. The list above already has the message.
    let has_log = matches!(tail, Some(Ok(tail)) if !tail.lines.is_empty());
    let accent =
        if problem.needs_attention() { format::slot(problem.severity) } else { Slot::Text };
    builder.push_field("problem", &problem.message, if has_log { Slot::Text } else { accent });
    match &problem.logged_error {
        // A running task has logged other lines since its error.
        Some(error) if problem.family() == Family::Log || !has_log => {
            builder.push_field("log", &error.line, accent)
        }
        _ => push_log_lines(&mut builder, tail, accent),
    }
    let since = match (problem.since, problem.occurrences) {
        (Onset::At(at), 1) => format!("{}, {}", at.format_time(), builder.ago(at)),
        (Onset::At(at), n) => {
            format!("{}, {}; occurred {n} times", at.format_time(), builder.ago(at))
        }
        _ if problem.severity == Severity::Advice => String::new(),
        _ => describe_inexact_onset(cluster.model.store(), problem, cluster.model.now),
    };
    if let Some(resolved_at) = problem.resolved_at {
        builder.push_field(
            "ended",
            &format!("{}, {}", resolved_at.format_time(), builder.ago(resolved_at)),
            Slot::Text,
        );
    } else if !since.is_empty() {
        builder.push_field("since", &since, Slot::Text);
    }
    if let Some(Quiet::Muted(until)) = problem.suppression {
        builder.push_field(
            "muted",
            &format!("until {}, only for this user on this machine", until.format_time()),
            Slot::Text,
        );
    }
    if let Some(silence) = &problem.silence {
        let left = text::format_age(cluster.model.now.age(silence.until));
        let mut content = format!("{}, {left} left", silence.scope.describe());
        for (separator, field) in [(", by ", &silence.author), (": ", &silence.comment)] {
            if !field.is_empty() {
                content += &format!("{separator}{field}");
            }
        }
        builder.push_field("silence", &content, Slot::Info);
    }
    if !problem.explanation.is_empty() {
        let cause = problem.cause.map_or(String::new(), |c| format!(" (rule {c})"));
        builder.push_field("cause", &format!("{}{cause}", problem.explanation), Slot::Text);
    }
    if let Some(change) = &problem.preceding_change {
        let second = std::time::Duration::from_secs(1);
        let gap = problem.since.exact().map(|since| change.at.age(since));
        let gap = gap.filter(|gap| *gap >= second).map_or(String::new(), |gap| {
            format!(", {} before the problem started", text::format_age(gap))
        });
        builder.push_field(
            "changed",
            &format!("{}: {}{gap}", builder.ago(change.at), change.text),
            Slot::Info,
        );
    }
    push_remedies(&mut builder, problem);
    for (i, group) in group_evidence(&problem.evidence).into_iter().enumerate() {
        let times = || group.iter().filter_map(|item| item.at);
        let content = match (group, times().min(), times().max()) {
            ([item], Some(at), _) => format!("{}  {}", builder.ago(at), item.text),
            ([item, ..], Some(first), Some(last)) => {
                format!(
                    "{} times, {} to {}  {}",
                    group.len(),
                    builder.ago(first),
                    builder.ago(last),
                    item.text
                )
            }
            ([item, ..], ..) => item.text.clone(),
            ([], ..) => String::new(),
        };
        builder.push_field(if i == 0 { "details" } else { "" }, &content, Slot::Text);
    }
    // Skip the subject's own replica shortage, because the message already includes the counts.
    let is_own_shortage =
        |f: &&Problem| f.subject == problem.subject && f.family() == Family::Shortage;
    let related: Vec<&Problem> =
        problem.related.iter().map(|f| &**f).filter(|f| !is_own_shortage(f)).collect();
    for (i, related) in related.iter().enumerate().take(30) {
        let content =
            format!("{} {}", format::glyph(related.severity), related.message_with_log_line());
        builder.push_field(
            if i == 0 { "related" } else { "" },
            &content,
            format::slot(related.severity),
        );
    }
    if related.len() > 30 {
        builder.push_field("", &format!("and {} more", related.len() - 30), Slot::Dim);
    }
    builder.lines
}

/// Groups consecutive timestamped pieces of evidence that have the same text.
fn group_evidence(evidence: &[Evidence]) -> Vec<&[Evidence]> {
    evidence.chunk_by(|a, b| a.text == b.text && a.at.is_some() && b.at.is_some()).collect()
}

fn push_remedies(builder: &mut DetailBuilder<'_>, problem: &Problem) {
    let read_only = builder.cluster.is_read_only();
    let mut first = true;
    for (remedy, description) in &problem.remedies {
        let remedy_action = action_for(*remedy);
        if read_only && action(remedy_action).writes {
            continue;
        }
        let label = if first { "actions" } else { "" };
        // The text may contain node names, which are untrusted.
        let name = match remedy_action {
            ActionKind::GoTo(view) => format!("{} view", view.name()),
            _ => action(remedy_action).label.to_owned(),
        };
        let content = text::clean(&format!("{name}: {description}")).into_owned();
        let Some(key) =
            builder.cluster.settings.keymap.first_key(remedy_action, KeyContext::Problems)
        else {
            continue;
        };
        let indent = LABEL_WIDTH + 4 + text::width(&key);
        let mut spans = vec![
            Span::styled(format!(" {label:>LABEL_WIDTH$}  "), builder.cluster.style(Slot::Dim)),
            Span::styled(key, builder.cluster.style(Slot::Key)),
            Span::styled(" ", builder.cluster.style(Slot::Text)),
        ];
        for part in text::wrap_words(&content, builder.width.saturating_sub(indent + 1).max(20)) {
            let content =
                Span::styled(part.trim_end().to_owned(), builder.cluster.style(Slot::Text));
            spans.push(content);
            builder.lines.push(Line::from(std::mem::take(&mut spans)));
            spans.push(Span::raw(" ".repeat(indent)));
        }
        first = false;
    }
}

/// Returns the action that applies a remedy from the Problems screen.
pub(in crate::ui) fn action_for(remedy: Remedy) -> ActionKind {
    match remedy {
        Remedy::Logs => ActionKind::OpenLogs,
        Remedy::Rollback => ActionKind::Rollback,
        Remedy::Scale => ActionKind::Scale,
        Remedy::Update => ActionKind::Update,
        Remedy::Edit => ActionKind::Edit,
        Remedy::Force => ActionKind::Force,
        Remedy::Drain => ActionKind::Drain,
        Remedy::Activate => ActionKind::Activate,
        Remedy::Demote => ActionKind::Demote,
        Remedy::Delete => ActionKind::Remove,
        Remedy::Describe => ActionKind::Describe,
        Remedy::Tasks => ActionKind::Enter,
        Remedy::Node => ActionKind::GoTo(View::Nodes),
        Remedy::Events => ActionKind::GoTo(View::Events),
        Remedy::NodeLogs => ActionKind::NodeLogs,
    }
}

/// Maximum number of log lines shown as evidence.
const LOG_LINES: usize = 3;
/// Maximum number of rows for the log line that explains the failure.
const CAUSE_ROWS: usize = 3;

/// Adds the failed task's last log lines, highlighting the most likely cause of the failure.
fn push_log_lines(
    builder: &mut DetailBuilder<'_>,
    tail: Option<&Result<LogTail, String>>,
    accent: Slot,
) {
    let tail = match tail {
        None => return,
        // Truncate long engine errors to leave room for the other details.
        Some(Err(reason)) => {
            return builder.push_field(
                "log",
                &format!("unavailable: {}", truncate_middle(reason, 160)),
                Slot::Dim,
            );
        }
        Some(Ok(tail)) => tail,
    };
    let lines = &tail.lines;
    let Some(last) = lines.iter().rposition(|(_, line)| !line.is_empty()) else {
        return builder.push_field("log", "no output", Slot::Dim);
    };
    // A stack trace or a shutdown message often follows the error itself.
    let cause = tail.reason.as_ref().map_or(last, |(index, _)| *index);
    let first = cause.min(lines.len().saturating_sub(LOG_LINES));
    let width = builder.width.saturating_sub(LABEL_WIDTH + 4);
    for (index, (at, line)) in lines.iter().enumerate().skip(first).take(LOG_LINES) {
        let label = if index == first { "log" } else { "" };
        let line = format!("{}  {line}", at.format_time());
        let line = text::clean(&line);
        if index == cause {
            let start = builder.lines.len();
            builder.push_field(label, &text::truncate(&line, width * CAUSE_ROWS), accent);
            for span in builder.lines[start..].iter_mut().filter_map(|row| row.spans.last_mut()) {
                span.style = span.style.add_modifier(Modifier::BOLD);
            }
        } else {
            builder.push_field(label, &text::truncate(&line, width), Slot::Dim);
        }
    }
}
