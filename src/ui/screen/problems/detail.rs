//! The detail pane, which shows everything known about the selected problem.

use std::{cell::Cell, ops::Range};

use ratatui::{
    style::Modifier,
    text::{Line, Span},
};
use skep_base::text::{format_age, truncate_middle};
use skep_cluster::{
    TaskId, Timestamp,
    evidence::{LogTail, TaskOutput},
};
use skep_config::Slot;
use skep_triage::{
    Evidence, Family, NextStep, Onset, Problem, Quiet, Remedy, Severity, describe_inexact_onset,
    evidence::evidence_task,
    explain::why::{Chain, LineStyle, Page},
};

use crate::{
    actions::{ActionKind, KeyContext, action, views::View},
    screen::problems::{
        answer::{Answer, Item},
        format,
    },
    state::cluster::Cluster,
    table::rows::Navigable,
    widget::{cursor, text},
};

/// The state of the detail pane. Tab focuses the pane, and `z` zooms it.
#[derive(Debug, Default)]
pub(crate) struct Detail {
    /// The task whose last log lines were requested.
    pub requested_task: Option<TaskId>,
    pub focused: bool,
    pub zoomed: bool,
    pub answer: Answer,
    cursor: Item,
    /// The number of lines that the user has scrolled past the last step.
    lines_past: usize,
    /// The limit of `lines_past` and the number of rows, as of the last draw.
    max_lines_past: Cell<Option<usize>>,
    height: Cell<usize>,
    /// The key of the problem being shown.
    problem_key: Option<String>,
}

impl Detail {
    /// Returns true if the navigation keys scroll the detail pane instead of the list.
    pub(crate) fn has_focus(&self) -> bool {
        self.focused || self.zoomed
    }

    /// Moves the focus between the detail pane and the list.
    pub(crate) fn toggle_focus(&mut self) {
        self.focused = !self.has_focus();
        self.zoomed = false;
        self.select_first_step();
    }

    /// Toggles whether the detail pane fills the screen.
    pub(crate) fn toggle_zoom(&mut self) {
        self.zoomed = !self.zoomed;
        self.focused = self.zoomed;
        self.select_first_step();
    }

    fn select_first_step(&mut self) {
        self.cursor = Item::default();
        self.lines_past = 0;
    }

    /// Returns the link or step under the cursor, if the pane has the focus.
    pub(crate) fn selected(&self) -> Option<Item> {
        let items = || self.answer.items().filter(|_| self.has_focus() && self.lines_past == 0);
        items().take_while(|item| *item <= self.cursor).last().or_else(|| items().next())
    }

    /// Returns the first line to draw, so that the selected link or step is visible.
    pub(super) fn first_line(&self, content: &Content, height: usize) -> usize {
        let start = content.steps_end.saturating_sub(height);
        let last = content.lines.len().saturating_sub(height);
        self.height.set(height);
        self.max_lines_past.set(Some(last.saturating_sub(start)));
        if let Some(lines) = &content.selected {
            return lines.end.saturating_sub(height).min(lines.start);
        }
        match self.lines_past {
            0 => 0,
            past => (start + past).min(last),
        }
    }

    /// Returns the focus to the list. Returns false if the list already had it.
    pub(crate) fn unfocus(&mut self) -> bool {
        let had_focus = self.has_focus();
        self.focused = false;
        self.zoomed = false;
        self.select_first_step();
        had_focus
    }

    /// Switches to the problem with the given key, scrolling to the top if the problem changed.
    pub(crate) fn show(&mut self, key: Option<&str>) {
        if self.problem_key.as_deref() != key {
            self.problem_key = key.map(str::to_owned);
            self.select_first_step();
            if key.is_none() {
                self.unfocus();
            }
        }
    }
}

/// The cursor moves through the steps and the links. Past the last one, the text scrolls.
impl Navigable for Detail {
    fn step(&mut self, delta: isize) {
        let items = Vec::from_iter(self.answer.items());
        let index = items.iter().rposition(|item| *item <= self.cursor).unwrap_or(0);
        let position = index.saturating_add(self.lines_past).saturating_add_signed(delta);
        let index = position.min(items.len().saturating_sub(1));
        self.cursor = items.get(index).copied().unwrap_or_default();
        self.lines_past =
            (position - index).min(self.max_lines_past.get().unwrap_or(u16::MAX.into()));
    }

    fn jump(&mut self, to_top: bool) {
        self.step(if to_top { isize::MIN } else { isize::MAX });
    }

    fn page_size(&self) -> usize {
        self.height.get()
    }
}

/// Returns a hint with the number of hidden lines and the keys that reveal them.
pub(crate) fn overflow_hint(cluster: &Cluster, hidden: usize) -> String {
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

/// The lines of the pane.
pub(super) struct Content {
    pub lines: Vec<Line<'static>>,
    /// The lines of the selected link or step.
    selected: Option<Range<usize>>,
    steps_end: usize,
}

struct DetailBuilder<'b> {
    cursor: Option<Item>,
    selected: Option<Range<usize>>,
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

    /// Marks the lines from `start` on as those of `item`.
    fn end_item(&mut self, item: Item, start: usize) {
        if self.cursor != Some(item) {
            return;
        }
        self.selected = Some(start..self.lines.len());
        if let Some(line) = self.lines.get_mut(start)
            && let Some(label) = line.spans.first_mut()
        {
            label.content.to_mut().replace_range(..1, "›");
            *line = cursor::highlight(std::mem::take(line), self.cluster.theme());
        }
    }

    fn ago(&self, at: Timestamp) -> String {
        format!("{} ago", format_age(at.age(self.cluster.model.now)))
    }
}

/// The lines that the heading and the first rows of the list need.
const LIST_LINES: usize = 4;
/// The height from which the pane has blank lines between its paragraphs.
const SPACIOUS_HEIGHT: usize = 22;

/// Builds the content of a pane with `height` rows.
pub(super) fn content(cluster: &Cluster, detail: &Detail, width: usize, height: usize) -> Content {
    let answer = &detail.answer;
    let cursor = detail.selected();
    let mut builder = DetailBuilder { cluster, width, lines: Vec::new(), cursor, selected: None };
    answer.chain.iter().for_each(|chain| push_end(&mut builder, &chain.root));
    let names = &cluster.model.names;
    let shorten_names = |text: &str| match &answer.chain {
        Some(chain) => format::without_prefixes(&chain.root, text, names),
        None => names.without_prefixes(text),
    };
    let mut page = Page::new(width.saturating_sub(2), cluster.manager_now());
    page.shorten_names = &shorten_names;
    page.prompt = cluster.key_for(ActionKind::Palette, KeyContext::Problems).unwrap_or_default();
    let keys = step_keys(cluster, answer, cursor);
    // The last row counts the hidden lines.
    let room = |builder: &DetailBuilder<'_>| height.saturating_sub(builder.lines.len() + 1);
    let top = builder.lines.len();
    answer.chain.iter().for_each(|chain| push_output(&mut builder, &chain.root));
    lay_out_problem(&mut page, answer, &keys, room(&builder), detail.has_focus());
    let output = builder.lines.split_off(top);
    push_page(&mut builder, &mut page, answer, &keys);
    builder.lines.extend(output);
    if let Some(explanation) = answer.explanation() {
        explanation.add_list(&mut page, (!detail.has_focus()).then(|| room(&builder)));
    }
    if let Some(chain) = answer.chain.as_ref().filter(|_| page.quote_lines == 1) {
        page.add_remarks(chain);
    }
    page.lines.retain(|(_, text)| !text.is_empty() || height > SPACIOUS_HEIGHT);
    push_page(&mut builder, &mut page, answer, &keys);
    let steps_end = builder.lines.len();

    answer.chain.iter().for_each(|chain| push_details(&mut builder, chain));
    answer.explanation().iter().for_each(|explanation| explanation.add_notes(&mut page));
    if let Some(progress) = &answer.progress {
        page.lines.retain(|(style, _)| *style != LineStyle::Footnote);
        page.lines.push((LineStyle::Footnote, progress.clone()));
    }
    push_page(&mut builder, &mut page, answer, &keys);
    Content { lines: builder.lines, selected: builder.selected, steps_end }
}

/// Adds the problem and its steps. Unless the pane `scrolls`, they are fitted into `room` lines.
fn lay_out_problem(
    page: &mut Page<'_>,
    answer: &Answer,
    keys: &[String],
    room: usize,
    scrolls: bool,
) {
    let describe = |step: &NextStep| match step.remedy {
        // These steps may quote a value to enter, such as the name of a host.
        Remedy::Update | Remedy::Edit | Remedy::Manual => step.description.clone(),
        _ => (page.shorten_names)(&step.description),
    };
    let steps = Vec::from_iter(answer.steps.iter().zip(keys).map(|(step, key)| NextStep {
        description: format!("{key}{}", describe(step)),
        command: None,
        ..step.clone()
    }));
    let list_lines = if answer.differences().is_empty() { 0 } else { LIST_LINES };
    for quote_lines in Page::QUOTE_LINES {
        page.lines = Vec::new();
        page.quote_lines = quote_lines;
        answer.explanation().iter().for_each(|explanation| explanation.add_result(page));
        match &answer.chain {
            Some(chain) => page.add_incident(chain, &steps),
            None => page.add_steps(&steps),
        }
        answer.chain.iter().filter(|_| quote_lines > 1).for_each(|chain| page.add_remarks(chain));
        page.lines.retain(|(_, text)| !text.is_empty() || room >= SPACIOUS_HEIGHT);
        if scrolls || page.lines.len() + list_lines <= room {
            break;
        }
    }
}

/// Moves the lines of `page` into the pane.
fn push_page(
    builder: &mut DetailBuilder<'_>,
    page: &mut Page<'_>,
    answer: &Answer,
    keys: &[String],
) {
    const STEP_LABEL_WIDTH: usize = " Next: ".len();
    let cluster = builder.cluster;
    let chain = answer.chain.as_ref();
    for lines in std::mem::take(&mut page.lines).chunk_by(|a, b| a.0 == b.0) {
        let style = lines[0].0;
        let start = builder.lines.len();
        let root = chain
            .map(|chain| &chain.root)
            .filter(|root| style == LineStyle::Headline(Some(root.severity)));
        let color = cluster.style(match (style, root) {
            (_, Some(root)) => accent(root),
            (LineStyle::Headline(severity), _) => severity.map_or(Slot::Ok, format::slot),
            (LineStyle::Footnote, _) => Slot::Dim,
            _ => Slot::Text,
        });
        builder.lines.extend(lines.iter().map(|(_, text)| Line::styled(format!(" {text}"), color)));
        let has_single_link = chain.is_some_and(|chain| chain.links.len() == 1);
        match style {
            LineStyle::Link(index) if !has_single_link => {
                builder.end_item(Item::Link(index), start)
            }
            LineStyle::Difference(index) => builder.end_item(Item::Difference(index), start),
            LineStyle::Step(index) => {
                let text = builder.lines[start].to_string();
                let key = &keys[index];
                if let Some((label, rest)) = text.split_at_checked(STEP_LABEL_WIDTH)
                    && let Some(description) = rest.strip_prefix(key)
                {
                    let key = Span::styled(key.clone(), cluster.style(Slot::Key));
                    builder.lines[start].spans =
                        vec![label.to_owned().into(), key, description.to_owned().into()];
                }
                builder.end_item(Item::Step(index), start);
            }
            _ => {}
        }
    }
}

fn accent(problem: &Problem) -> Slot {
    if problem.needs_attention() { format::slot(problem.severity) } else { Slot::Text }
}

/// Adds when a resolved problem has ended.
fn push_end(builder: &mut DetailBuilder<'_>, problem: &Problem) {
    let Some(at) = problem.resolved_at else { return };
    let lasted = |since: Timestamp| format_age(since.age(at));
    let duration = match (problem.since.exact(), problem.since.at_latest().or(problem.detected_at))
    {
        (Some(since), _) => format!(", after {}", lasted(since)),
        (None, Some(seen)) => format!(", after at least {}", lasted(seen)),
        (None, None) => String::new(),
    };
    let time = at.format_time_or_date(builder.cluster.model.now);
    let text = format!(" Resolved at {time} ({}){duration}.", builder.ago(at));
    builder.lines.push(Line::styled(text, builder.cluster.style(Slot::Ok)));
}

/// Adds the last lines of the task that has failed.
fn push_output(builder: &mut DetailBuilder<'_>, problem: &Problem) {
    let store = builder.cluster.model.live();
    // A task that kept running may have logged another incident since.
    let is_of_incident = |output: &&TaskOutput| {
        problem.resolved_at.is_none()
            || output.task.state.is_terminal() && output.task.since <= problem.resolved_at
    };
    let output = evidence_task(store, problem)
        .and_then(|task| store.task_output(task))
        .filter(is_of_incident);
    let tail = output.map(|output| &output.tail);
    // The chain quotes the line that states the reason, if there is one.
    if problem.logged_error.is_none() && problem.trace.is_none() {
        push_log_lines(builder, tail, accent(problem));
    }
}

fn push_details(builder: &mut DetailBuilder<'_>, chain: &Chain) {
    let cluster = builder.cluster;
    let problem = &*chain.root;
    if let Some(rule) = problem.cause {
        builder.push_field("rule", rule.as_str(), Slot::Text);
    }
    let since = match (problem.since, problem.occurrences) {
        _ if problem.resolved_at.is_some() || problem.severity == Severity::Advice => String::new(),
        (Onset::At(_), 1) => String::new(),
        (Onset::At(at), n) => format!("{}; occurred {n} times", builder.ago(at)),
        _ => describe_inexact_onset(cluster.model.store(), problem, cluster.model.now),
    };
    if !since.is_empty() {
        builder.push_field("since", &since, Slot::Text);
    }
    if let Some(Quiet::Muted(until)) = problem.suppression {
        builder.push_field(
            "muted",
            &format!(
                "until {}, only for this user on this machine",
                until.format_time_or_date(builder.cluster.model.now)
            ),
            Slot::Text,
        );
    }
    if let Some(silence) = &problem.silence {
        let left = format_age(cluster.model.now.age(silence.until));
        let mut content = format!("{}, {left} left", silence.scope.describe());
        for (separator, field) in [(", by ", &silence.author), (": ", &silence.comment)] {
            if !field.is_empty() {
                content += &format!("{separator}{field}");
            }
        }
        builder.push_field("silence", &content, Slot::Info);
    }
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
    // A traced chain starts with the requests of its symptom.
    let symptom = problem.trace.as_ref().map(|trace| &trace.symptom.subject);
    let is_in_chain = |f: &&Problem| f.is_about_requests() && Some(&f.subject) == symptom;
    let related: Vec<&Problem> = problem
        .related
        .iter()
        .map(|f| &**f)
        .filter(|f| !is_own_shortage(f) && !is_in_chain(f))
        .collect();
    for (i, related) in related.iter().enumerate().take(30) {
        let is_quoted = related.logged_error == problem.logged_error;
        let message =
            if is_quoted { related.message.clone() } else { related.message_with_log_line() };
        let content = format!("{} {message}", format::glyph(related.severity));
        builder.push_field(
            if i == 0 { "related" } else { "" },
            &content,
            format::slot(related.severity),
        );
    }
    if related.len() > 30 {
        builder.push_field("", &format!("and {} more", related.len() - 30), Slot::Dim);
    }
}

/// Groups consecutive timestamped pieces of evidence that have the same text.
fn group_evidence(evidence: &[Evidence]) -> Vec<&[Evidence]> {
    evidence.chunk_by(|a, b| a.text == b.text && a.at.is_some() && b.at.is_some()).collect()
}

/// Returns the key that starts each step, such as `[r] `, or else an empty string.
fn step_keys(cluster: &Cluster, answer: &Answer, cursor: Option<Item>) -> Vec<String> {
    let key_of = |index: usize| {
        let step = &answer.steps[index];
        let earlier = &answer.steps[..index];
        let act = action_for(step.remedy)
            .filter(|act| !(cluster.is_read_only() && action(*act).writes))?;
        let act = match cursor {
            Some(item) if item == Item::Step(index) => ActionKind::Enter,
            // While the pane has the focus, keys act on the selection.
            Some(_) => return None,
            // A key starts only the first step of its kind.
            None if earlier.iter().any(|other| other.remedy == step.remedy) => return None,
            None => act,
        };
        let key = cluster.settings.keymap.first_key(act, KeyContext::Problems)?;
        Some(format!("[{key}] "))
    };
    (0..answer.steps.len()).map(|index| key_of(index).unwrap_or_default()).collect()
}

/// Returns the action that applies a remedy from the Problems screen.
pub(crate) fn action_for(remedy: Remedy) -> Option<ActionKind> {
    Some(match remedy {
        Remedy::Logs => ActionKind::OpenLogs,
        Remedy::Rollback => ActionKind::Rollback,
        Remedy::Scale => ActionKind::Scale,
        Remedy::Update => ActionKind::Update,
        Remedy::Edit => ActionKind::Edit,
        Remedy::Force => ActionKind::Force,
        Remedy::RestartTask => ActionKind::RestartTask,
        Remedy::Drain => ActionKind::Drain,
        Remedy::Activate => ActionKind::Activate,
        Remedy::Demote => ActionKind::Demote,
        Remedy::Delete => ActionKind::Remove,
        Remedy::Describe => ActionKind::Describe,
        Remedy::Tasks => ActionKind::Enter,
        Remedy::Node => ActionKind::GoTo(View::Nodes),
        Remedy::Events => ActionKind::GoTo(View::Events),
        Remedy::NodeLogs => ActionKind::NodeLogs,
        Remedy::Disk => ActionKind::Disk,
        Remedy::Prune => ActionKind::Prune,
        Remedy::CheckNetwork => ActionKind::CheckNetwork,
        Remedy::Manual => return None,
    })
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
        let line = format!("{}  {line}", at.format_time_or_date(builder.cluster.model.now));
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
