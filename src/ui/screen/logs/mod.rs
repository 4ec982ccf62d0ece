//! The Logs screen, which merges the lines of several tasks by time and has pager-style keys.

mod coverage;
pub(crate) mod draw;
pub(crate) mod line;
pub(crate) mod pane;
mod sample;
mod search;
mod target;
mod window;

use ratatui::{Frame, layout::Rect};
use skep_base::text::clean;
use skep_cluster::{
    ServiceId, Subject, TaskId,
    logs::{LineKind, LogLevel, ansi, passes_as_shown},
};
use skep_session::{Command, Token};

use crate::{
    actions::{ActionKind, KeyContext},
    screen::{Cx, FollowUp, Handled, Screen},
    state::cluster::Cluster,
    table::rows::Rows,
};

pub(crate) use pane::{LogFilter, LogPane, LogSource, LoggedContainer, TimestampFormat};

/// The state of the Logs screen.
#[derive(Default)]
pub struct Logs {
    /// The open log, if any.
    pub log: Option<LogPane>,
    /// The token of the latest search. Searches are numbered separately from other requests.
    last_search: Token,
    /// The searches that the session was last asked to run.
    requested_searches: Vec<Token>,
    /// Whether the log is off screen and has closed its streams.
    /// It later resumes after its last line.
    is_suspended: bool,
}

fn show_no_log_hint(cluster: &mut Cluster) {
    let key = cluster.key_hint(ActionKind::OpenLogs);
    cluster.show_toast(format!("No log is open: select a service, task or node and press {key}."));
}

impl Logs {
    /// Returns the open log. If there is none, shows a hint on how to open one.
    fn require_log(&mut self, cluster: &mut Cluster) -> Option<&mut LogPane> {
        if self.log.is_none() {
            show_no_log_hint(cluster);
        }
        self.log.as_mut()
    }

    /// Has the session follow and search the logs that the pane needs. `is_typing` is true while
    /// the filter prompt is open.
    pub(crate) fn update_requests(&mut self, cluster: &mut Cluster, is_typing: bool) {
        let Some(log) = &mut self.log else { return };
        log.run_pending_work();
        if !self.is_suspended && log.update_tasks(cluster.model.live(), cluster.manager_now()) {
            cluster.send_command(Command::Logs(log.token, log.tasks.clone()));
        }
        log.start_searches(cluster.model.live(), &mut self.last_search, is_typing);
        let tokens: Vec<Token> = log.running_searches().map(|(token, _)| token).collect();
        if tokens != self.requested_searches {
            self.requested_searches = tokens;
            let searches = log.running_searches().map(|(token, search)| (token, search.clone()));
            cluster.send_command(Command::SearchLogs(searches.collect()));
        }
    }

    /// Closes or reopens the streams of the log.
    pub(crate) fn set_suspended(&mut self, suspend: bool, cluster: &mut Cluster) {
        let Some(log) = &self.log else { return };
        if std::mem::replace(&mut self.is_suspended, suspend) != suspend {
            cluster.send_command(Command::Logs(
                log.token,
                if suspend { Vec::new() } else { log.tasks.clone() },
            ));
        }
    }

    /// Requests the lines that precede the oldest buffered line.
    fn load_older(&mut self, cluster: &mut Cluster) {
        let Some(log) = self.log.as_mut() else { return };
        let request = log.begin_loading_older();
        if !request.is_empty() {
            cluster.send_command(Command::OlderLogs(log.token, request));
        }
    }

    /// Requests older lines if the user has tried to scroll past the oldest one.
    pub(crate) fn load_older_if_requested(&mut self, cluster: &mut Cluster) {
        if self.log.as_mut().is_some_and(LogPane::take_older_request) {
            self.load_older(cluster);
        }
    }

    /// Scrolls horizontally by `delta` columns.
    pub(crate) fn scroll_horizontally(&mut self, delta: isize) {
        if let Some(log) = &mut self.log {
            log.scroll_x = log.scroll_x.saturating_add_signed(delta);
        }
    }
}

/// The key hints shown in the footer.
const FOOTER: &[(ActionKind, &str)] = &[
    (ActionKind::Rollback, "rollback"),
    (ActionKind::Filter, "filter"),
    (ActionKind::Highlight, "highlight"),
    (ActionKind::NextError, "next error"),
    (ActionKind::PreviousError, "previous"),
    (ActionKind::GroupErrors, "errors"),
    (ActionKind::OnlyTask, "task"),
    (ActionKind::OnlySeverity, "severity"),
    (ActionKind::Wrap, "wrap"),
    (ActionKind::Copy, "copy"),
    (ActionKind::Enter, "expand"),
    (ActionKind::Scale, "scale"),
    (ActionKind::Help, "help"),
];

/// The key hints shown with the results of a search.
const SEARCH_FOOTER: &[(ActionKind, &str)] = &[
    (ActionKind::Filter, "filter"),
    (ActionKind::ShowContext, "context"),
    (ActionKind::WidenRange, "longer"),
    (ActionKind::NarrowRange, "shorter"),
    (ActionKind::GroupErrors, "errors"),
    (ActionKind::OnlySeverity, "severity"),
    (ActionKind::PreviousError, "previous error"),
    (ActionKind::Copy, "copy"),
    (ActionKind::Enter, "expand"),
    (ActionKind::Help, "help"),
];

/// The key hints shown with a node's own log.
const JOURNAL_FOOTER: &[(ActionKind, &str)] = &[
    (ActionKind::Filter, "filter"),
    (ActionKind::NodeLogs, "engine/kernel"),
    (ActionKind::PreviousError, "previous error"),
    (ActionKind::OnlySeverity, "severity"),
    (ActionKind::Wrap, "wrap"),
    (ActionKind::Copy, "copy"),
    (ActionKind::Help, "help"),
];

impl Screen for Logs {
    fn context(&self) -> KeyContext {
        KeyContext::Log
    }

    fn refresh(&mut self, _: Cx<'_>) {}

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        draw::draw(self.log.as_ref(), cx, frame, area);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        self.log.as_ref().map(|log| log as &dyn Rows)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        self.log.as_mut().map(|log| log as &mut dyn Rows)
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        let store = cluster.model.store();
        let task = |id: &TaskId| {
            let service = store.task(id)?.service.clone();
            Some(Subject::Task(id.clone(), service))
        };
        let log = self.log.as_ref()?;
        match &log.source {
            LogSource::Services(_) => match log.target_services(store).as_slice() {
                [id] => Some(Subject::Service(id.clone())),
                _ => None,
            },
            LogSource::Tasks(ids) => ids.first().and_then(task),
            LogSource::Slot(slot) => {
                let newest = slot.tasks(store).max_by_key(|task| task.created);
                newest.map(|task| Subject::Task(task.id.clone(), task.service.clone()))
            }
            LogSource::Node(id) | LogSource::Journal(id, _) => Some(Subject::Node(id.clone())),
            LogSource::Container(container) => {
                Some(Subject::Container(container.node.clone(), container.id.clone()))
            }
        }
    }

    fn collect_polled_services(&self, _: Cx<'_>, services: &mut Vec<ServiceId>) {
        match self.log.as_ref().map(|log| &log.source) {
            Some(LogSource::Services(ids)) => services.extend(ids.iter().cloned()),
            Some(LogSource::Slot(slot)) => services.push(slot.service.clone()),
            _ => {}
        }
    }

    fn handle_action(&mut self, act: ActionKind, cluster: &mut Cluster) -> Handled {
        match act {
            ActionKind::Enter => self.toggle_expanded(cluster),
            ActionKind::Mark => self.toggle_selection(cluster),
            ActionKind::Copy => self.copy_lines(cluster),
            ActionKind::NextMatch => self.find(true, cluster),
            ActionKind::PreviousMatch => self.find(false, cluster),
            ActionKind::NextError => self.find_error(true, cluster),
            ActionKind::PreviousError => self.find_error(false, cluster),
            ActionKind::Highlight => {
                let Some(log) = self.require_log(cluster) else { return Handled::Yes };
                return Handled::FollowUp(FollowUp::PromptHighlight(log.highlight.text.clone()));
            }
            ActionKind::OnlyTask
            | ActionKind::OnlyNode
            | ActionKind::OnlyStream
            | ActionKind::OnlySeverity => {
                if let Some(log) = self.require_log(cluster) {
                    toggle_filter(log, act);
                }
            }
            ActionKind::WidenRange | ActionKind::NarrowRange => {
                let longer = act == ActionKind::WidenRange;
                let now = cluster.model.now;
                if let Some(log) = self.require_log(cluster) {
                    log.update_filter(|filter| filter.step_period(longer, now));
                }
            }
            ActionKind::ShowContext => self.toggle_context(cluster),
            ActionKind::Wrap => {
                let Some(log) = self.require_log(cluster) else { return Handled::Yes };
                log.wrap = !log.wrap;
                log.scroll_x = 0;
                cluster.show_toast(if log.wrap {
                    "Long lines are wrapped."
                } else {
                    "Long lines are truncated. Scroll with ← →."
                });
            }
            ActionKind::CycleTimestamps => {
                let Some(log) = self.require_log(cluster) else { return Handled::Yes };
                log.timestamp_format = log.timestamp_format.next();
                cluster.show_toast(format!("Timestamps: {}.", log.timestamp_format.label()));
            }
            _ => return Handled::No,
        }
        Handled::Yes
    }

    fn is_action_enabled(&self, act: ActionKind, cluster: &Cluster) -> Option<bool> {
        match act {
            ActionKind::Rollback | ActionKind::Scale | ActionKind::Shell => {
                let services = self.log.as_ref()?.target_services(cluster.model.store());
                (!services.is_empty()).then_some(true)
            }
            // Without an open log, the key searches the logs of all services.
            ActionKind::Filter => Some(true),
            ActionKind::Mark | ActionKind::Copy | ActionKind::Enter => Some(self.log.is_some()),
            ActionKind::WidenRange => {
                Some(self.log.as_ref().is_some_and(|log| log.filter.since.is_some()))
            }
            ActionKind::NextMatch | ActionKind::PreviousMatch => {
                Some(self.log.as_ref().is_some_and(|log| !log.highlight.is_empty()))
            }
            _ => None,
        }
    }

    fn footer(&self) -> Option<&'static [(ActionKind, &'static str)]> {
        self.log.as_ref().map(|log| match log.source {
            _ if log.matches.is_some() && log.excerpt.is_none() => SEARCH_FOOTER,
            LogSource::Journal(..) => JOURNAL_FOOTER,
            _ => FOOTER,
        })
    }

    fn is_following(&self) -> bool {
        self.log.as_ref().is_none_or(LogPane::is_following)
    }

    fn handle_escape(&mut self) -> bool {
        if let Some(log) =
            self.log.as_mut().filter(|log| log.filter.is_preset && log.excerpt.is_none())
        {
            log.update_filter(|filter| *filter = LogFilter::default());
        }
        let was_filtered = self.handles_escape();
        if let Some(log) = self.log.as_mut().filter(|_| was_filtered)
            && !log.close_excerpt()
            && !log.cancel_search()
        {
            // Clear the period and all other filters along with the text filter.
            log.update_filter(|filter| *filter = LogFilter::default());
        }
        was_filtered
    }

    fn handles_escape(&self) -> bool {
        self.log.as_ref().is_some_and(|log| !log.filter.is_empty() || log.excerpt.is_some())
    }
}

/// Toggles or cycles the task, node, stream, or severity filter, depending on `act`.
fn toggle_filter(log: &mut LogPane, act: ActionKind) {
    let current_source = log.cursor_index().map(|index| log.buffer().lines()[index].source.clone());
    match act {
        ActionKind::OnlyTask => {
            let restriction = if log.filter.task.is_some() { None } else { current_source };
            log.update_filter(|filter| filter.task = restriction);
        }
        ActionKind::OnlyNode => {
            let node = current_source.and_then(|task| log.writers.get(&task)?.node.clone());
            let restriction = node.filter(|_| log.filter.host.is_none()).map(|node| {
                let on_node = log.writers.iter().filter(|(_, w)| w.node.as_ref() == Some(&node));
                (node.clone(), on_node.map(|(task, _)| task.clone()).collect())
            });
            log.update_filter(|filter| filter.host = restriction);
        }
        ActionKind::OnlyStream => {
            let next = match log.filter.stream {
                None => Some(LineKind::Stdout),
                Some(LineKind::Stdout) => Some(LineKind::Stderr),
                _ => None,
            };
            log.update_filter(|filter| filter.stream = next);
        }
        _ => {
            let next = match log.filter.severity {
                LogLevel::None => LogLevel::Warning,
                LogLevel::Warning => LogLevel::Error,
                _ => LogLevel::None,
            };
            log.update_filter(|filter| filter.severity = next);
        }
    }
}

impl Logs {
    /// Shows the line under the cursor among the other lines of its task, or returns from there.
    fn toggle_context(&mut self, cluster: &mut Cluster) {
        let Some(log) = self.require_log(cluster) else { return };
        if log.close_excerpt() {
            return;
        }
        let line = log.cursor_index().map(|index| &log.buffer().lines()[index]);
        match line.and_then(|line| Some((pane::time_of(line)?, line.source.clone()))) {
            Some((at, source)) => log.open_excerpt(at, Some(source)),
            None => cluster.show_toast("Select a line first."),
        }
    }

    fn find_error(&mut self, forward: bool, cluster: &mut Cluster) {
        let Some(log) = self.require_log(cluster) else { return };
        if !log.find(forward, skep_cluster::logs::Line::starts_error) {
            let direction = if forward { "later" } else { "earlier" };
            cluster.show_toast(format!("The loaded lines have no {direction} error."));
        }
    }

    /// Moves to the next or previous match of the highlight, or of the filter if
    /// nothing is highlighted.
    fn find(&mut self, forward: bool, cluster: &mut Cluster) {
        let Some(log) = self.require_log(cluster) else { return };
        let pattern =
            [&log.highlight, &log.filter.text].into_iter().find(|f| !f.is_empty()).cloned();
        let Some(pattern) = pattern else {
            return cluster
                .show_toast("Nothing to search for. Press & to highlight or / to filter.");
        };
        let is_match = |line: &skep_cluster::logs::Line<_>| {
            line.kind != LineKind::Ruler
                && passes_as_shown(&pattern, &ansi::strip_escapes(&line.text))
        };
        if !log.find(forward, is_match) {
            let direction = if forward { "later" } else { "earlier" };
            cluster.show_toast(format!("The loaded lines have no {direction} match."));
        }
    }

    /// Expands or collapses the line under the cursor.
    fn toggle_expanded(&mut self, cluster: &mut Cluster) {
        let Some(log) = self.require_log(cluster) else { return };
        let Some(index) = log.cursor_index() else { return };
        let seq = log.buffer().lines()[index].seq;
        if !log.expanded.remove(&seq) {
            log.expanded.insert(seq);
        }
        if log.is_following() {
            log.toggle_follow();
        }
    }

    /// Starts a selection at the line under the cursor, or cancels the current selection.
    fn toggle_selection(&mut self, cluster: &mut Cluster) {
        let Some(log) = self.require_log(cluster) else { return };
        if log.anchor.take().is_some() {
            return;
        }
        if log.is_following() {
            log.toggle_follow();
        }
        log.anchor = log.cursor;
        let key = cluster.key_hint_in(ActionKind::Copy, KeyContext::Log);
        cluster
            .show_toast(format!("Selection started. Move the cursor, then press {key} to copy."));
    }

    fn copy_lines(&mut self, cluster: &mut Cluster) {
        let Some(log) = self.require_log(cluster) else { return };
        let range = log.selected_lines();
        let lines = range.iter().map(|index| &log.buffer().lines()[*index]);
        // Pasting a newline into a shell runs the text, so keep newlines only between lines.
        let text: String = match (log.anchor.is_some(), range.as_slice()) {
            (false, [index]) => {
                let line = ansi::visible_text(&log.buffer().lines()[*index].text);
                clean(line.trim_end_matches(['\r', '\n'])).into_owned()
            }
            _ => lines.map(|line| log.format_for_export(line)).collect(),
        };
        let text = text.trim_end_matches('\n').to_owned();
        log.anchor = None;
        match range.len() {
            0 => cluster.show_toast("No line to copy."),
            1 => cluster.copy(text, "1 line".into(), ""),
            n => {
                cluster.copy(text, format!("{n} lines"), "Pasting them into a shell may run them.")
            }
        }
    }
}
