//! The detail pane, which shows everything known about the selected problem.

use crate::{
    cluster::{TaskId, Timestamp},
    config::Slot,
    logs::{LogLevel, ansi},
    session::LogFrame,
    text::within,
    triage::{Began, Evidence, Family, Problem, Quiet, Remedy, Severity, unknown_beginning},
    ui::{
        app::cluster::Cluster,
        input::actions::{Act, KeyContext, action},
        popup::scroll::Scroll,
        screen::{kinds::View, problems::words},
        widget::text,
    },
};

use ratatui::{
    style::Modifier,
    text::{Line, Span},
};

/// A task and the result of fetching its last log lines.
pub(in crate::ui) type LastLines = (TaskId, Result<Vec<LogFrame>, String>);

/// The state of the detail pane. Tab focuses the pane, and `z` zooms it.
#[derive(Debug, Default)]
pub(in crate::ui) struct Detail {
    /// The last log lines of the task cited as evidence, once they have loaded.
    pub last_lines: Option<LastLines>,
    /// The task whose last log lines were requested.
    pub asked: Option<TaskId>,
    pub focused: bool,
    pub zoomed: bool,
    pub scroll: Scroll,
    /// The key of the problem being shown.
    of: Option<String>,
}

impl Detail {
    /// Returns true if the navigation keys scroll the detail pane instead of the list.
    pub(in crate::ui) fn is_read(&self) -> bool {
        self.focused || self.zoomed
    }

    /// Moves the focus between the detail pane and the list.
    pub(in crate::ui) fn turn(&mut self) {
        self.focused = !self.is_read();
        self.zoomed = false;
    }

    /// Toggles whether the detail pane fills the screen.
    pub(in crate::ui) fn zoom(&mut self) {
        self.zoomed = !self.zoomed;
        self.focused = self.zoomed;
    }

    /// Returns the focus to the list. Returns false if the list already had it.
    pub(in crate::ui) fn leave(&mut self) -> bool {
        let was = self.is_read();
        (self.focused, self.zoomed) = (false, false);
        was
    }

    /// Switches to the problem with the given key, scrolling to the top if the problem changed.
    pub(in crate::ui) fn show(&mut self, key: Option<&str>) {
        if self.of.as_deref() != key {
            self.of = key.map(str::to_owned);
            self.scroll = Scroll::default();
            if key.is_none() {
                self.leave();
            }
        }
    }
}

/// Returns a hint with the number of hidden lines and the keys that reveal them.
pub(in crate::ui) fn more(cluster: &Cluster, hidden: usize) -> String {
    let key = |act| cluster.settings.keymap.first(act, KeyContext::Problems);
    let lines = if hidden == 1 { "line" } else { "lines" };
    match (key(Act::NextPane), key(Act::Zoom)) {
        (Some(turn), Some(zoom)) => {
            format!(" … {hidden} more {lines}: {turn} to scroll here, {zoom} to enlarge")
        }
        (Some(key), None) => format!(" … {hidden} more {lines}: {key} to scroll here"),
        (None, Some(key)) => format!(" … {hidden} more {lines}: {key} to enlarge"),
        (None, None) => format!(" … {hidden} more {lines}"),
    }
}

/// The width of the label column.
const NAMES: usize = 7;

struct Details<'b> {
    cluster: &'b Cluster,
    last_lines: Option<&'b LastLines>,
    width: usize,
    lines: Vec<Line<'static>>,
}

impl Details<'_> {
    fn tell(&mut self, name: &str, said: &str, slot: Slot) {
        let clean = text::clean(said).into_owned();
        let mut label = format!(" {name:>NAMES$}  ");
        for part in text::wrapped(&clean, self.width.saturating_sub(NAMES + 4).max(20)) {
            self.lines.push(Line::from(vec![
                Span::styled(label, self.cluster.style(Slot::Dim)),
                Span::styled(part.trim_end().to_owned(), self.cluster.style(slot)),
            ]));
            label = " ".repeat(NAMES + 3);
        }
    }

    fn ago(&self, at: Timestamp) -> String {
        format!("{} ago", text::age(at.age(self.cluster.model.now)))
    }
}

/// Builds the lines of the detail pane for a problem.
pub(in crate::ui) fn details(
    cluster: &Cluster,
    p: &Problem,
    last_lines: Option<&LastLines>,
    width: usize,
) -> Vec<Line<'static>> {
    let mut d = Details { cluster, last_lines, width, lines: Vec::new() };
    // With a log line to show, that line gets the accent. The list above already has the message.
    let has_log = matches!(last_lines, Some((_, Ok(lines))) if !lines.is_empty());
    let accent = if p.is_loud() { words::slot(p.severity) } else { Slot::Text };
    d.tell("problem", &p.message, if has_log { Slot::Text } else { accent });
    log_lines(&mut d, accent);
    let since = match (p.since, p.times) {
        (Began::At(at), 1) => format!("{}, {}", at.clock(), d.ago(at)),
        (Began::At(at), n) => format!("{}, {}; occurred {n} times", at.clock(), d.ago(at)),
        _ if p.severity == Severity::Advice => String::new(),
        _ => unknown_beginning(&cluster.model.store, p, cluster.model.now),
    };
    if let Some(over) = p.resolved {
        d.tell("ended", &format!("{}, {}", over.clock(), d.ago(over)), Slot::Text);
    } else if !since.is_empty() {
        d.tell("since", &since, Slot::Text);
    }
    if let Some(Quiet::Muted(until)) = p.quiet {
        d.tell("muted", &format!("until {}", until.clock()), Slot::Text);
    }
    if !p.why.is_empty() {
        let cause = p.cause.map_or(String::new(), |c| format!(" ({c})"));
        d.tell("cause", &format!("{}{cause}", p.why), Slot::Text);
    }
    if let Some(before) = &p.before {
        let second = std::time::Duration::from_secs(1);
        let gap = p.since.exactly().map(|since| before.at.age(since));
        let gap = gap.filter(|gap| *gap >= second).map_or(String::new(), |gap| {
            format!(", {} before the problem started", text::age(gap))
        });
        d.tell("changed", &format!("{}: {}{gap}", d.ago(before.at), before.text), Slot::Info);
    }
    remedies(&mut d, p);
    for (i, alike) in alike(&p.evidence).into_iter().enumerate() {
        let times = || alike.iter().filter_map(|one| one.at);
        let said = match (alike, times().min(), times().max()) {
            ([one], Some(at), _) => format!("{}  {}", d.ago(at), one.text),
            ([one, ..], Some(first), Some(last)) => {
                format!("{}×, {} to {}  {}", alike.len(), d.ago(first), d.ago(last), one.text)
            }
            ([one, ..], ..) => one.text.clone(),
            ([], ..) => String::new(),
        };
        d.tell(if i == 0 { "seen" } else { "" }, &said, Slot::Text);
    }
    // Skip the subject's own replica shortage, because the message already includes the counts.
    let own = |f: &&Problem| f.subject == p.subject && f.family() == Some(Family::Shortage);
    let folded: Vec<&Problem> = p.folded.iter().map(|f| &**f).filter(|f| !own(f)).collect();
    for (i, folded) in folded.iter().enumerate().take(30) {
        let said = format!("{} {}", words::glyph(folded.severity), folded.message);
        d.tell(if i == 0 { "related" } else { "" }, &said, words::slot(folded.severity));
    }
    if folded.len() > 30 {
        d.tell("", &format!("and {} more", folded.len() - 30), Slot::Dim);
    }
    d.lines
}

/// Groups consecutive timestamped pieces of evidence that have the same text.
fn alike(evidence: &[Evidence]) -> Vec<&[Evidence]> {
    evidence.chunk_by(|a, b| a.text == b.text && a.at.is_some() && b.at.is_some()).collect()
}

fn remedies(d: &mut Details<'_>, p: &Problem) {
    let read_only = d.cluster.is_read_only();
    let mut first = true;
    for (remedy, words) in &p.remedies {
        let act = act(*remedy);
        if read_only && action(act).writes {
            continue;
        }
        let label = if first { "actions" } else { "" };
        // The text may contain node names, which are untrusted.
        let said = text::clean(&format!("{}: {words}", action(act).short)).into_owned();
        let Some(key) = d.cluster.settings.keymap.first(act, KeyContext::Problems) else {
            continue;
        };
        let taken = NAMES + 4 + text::width(&key);
        let mut lead = vec![
            Span::styled(format!(" {label:>NAMES$}  "), d.cluster.style(Slot::Dim)),
            Span::styled(key, d.cluster.style(Slot::Key)),
            Span::styled(" ", d.cluster.style(Slot::Text)),
        ];
        for part in text::wrapped(&said, d.width.saturating_sub(taken + 1).max(20)) {
            let said = Span::styled(part.trim_end().to_owned(), d.cluster.style(Slot::Text));
            lead.push(said);
            d.lines.push(Line::from(std::mem::take(&mut lead)));
            lead.push(Span::raw(" ".repeat(taken)));
        }
        first = false;
    }
}

/// Returns the action that applies a remedy from the Problems screen.
fn act(remedy: Remedy) -> Act {
    match remedy {
        Remedy::Logs => Act::OpenLogs,
        Remedy::Rollback => Act::Rollback,
        Remedy::Scale => Act::Scale,
        Remedy::Update => Act::Update,
        Remedy::Force => Act::Force,
        Remedy::Drain => Act::Drain,
        Remedy::Activate => Act::Activate,
        Remedy::Demote => Act::Demote,
        Remedy::Delete => Act::Remove,
        Remedy::Describe => Act::Describe,
        Remedy::Tasks => Act::Enter,
        Remedy::Node => Act::Go(View::Nodes),
        Remedy::Events => Act::Go(View::Events),
    }
}

/// Maximum number of log lines shown as evidence.
const LOG_LINES: usize = 3;
/// Maximum number of rows for the log line that explains the failure.
const CAUSE_ROWS: usize = 3;

/// Adds the failed task's last log lines, highlighting the most likely cause of the failure.
fn log_lines(d: &mut Details<'_>, accent: Slot) {
    let frames = match d.last_lines {
        None => return,
        // Truncate long engine errors to leave room for the other details.
        Some((_, Err(why))) => {
            return d.tell("log", &format!("unavailable: {}", within(why, 160)), Slot::Dim);
        }
        Some((_, Ok(frames))) => frames,
    };
    let lines = frames.iter().map(|frame| (frame.at, ansi::plain_text(&frame.text)));
    let lines: Vec<_> = lines.filter(|(_, line)| !line.is_empty()).collect();
    let Some(last) = lines.len().checked_sub(1) else {
        return d.tell("log", "no output", Slot::Dim);
    };
    // A stack trace or a shutdown message often follows the error itself.
    let is_error = |(_, line): &(_, String)| LogLevel::of(line) == LogLevel::Error;
    let cause = lines.iter().rposition(is_error).unwrap_or(last);
    let first = cause.min(lines.len().saturating_sub(LOG_LINES));
    let width = d.width.saturating_sub(NAMES + 4);
    for (index, (at, line)) in lines.iter().enumerate().skip(first).take(LOG_LINES) {
        let label = if index == first { "log" } else { "" };
        let line = format!("{}  {line}", at.map_or(String::new(), Timestamp::clock));
        let line = text::clean(&line);
        if index == cause {
            let start = d.lines.len();
            d.tell(label, &text::cut(&line, width * CAUSE_ROWS), accent);
            for span in d.lines[start..].iter_mut().filter_map(|row| row.spans.last_mut()) {
                span.style = span.style.add_modifier(Modifier::BOLD);
            }
        } else {
            d.tell(label, &text::cut(&line, width), Slot::Dim);
        }
    }
}
