//! The state of the log pane: its source, buffered lines, navigation, and display options.

use std::{
    cell::Cell,
    collections::{HashMap, HashSet},
    path::PathBuf,
};

use crate::{
    cluster::{ContainerId, NodeId, ServiceId, Store, Task, TaskId, Timestamp},
    logs::{Buffer, Line, LineKind, LogLevel, RawLine, ansi},
    session::{FollowedLog, LogFrame, LogSourceId, Output, Token},
    text::{clean, sanitize_multiline},
    ui::table::{
        filter::Filter,
        rows::{Navigable, Rows},
    },
};

/// The tasks or container that a log is read from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogSource {
    /// All tasks of these services, including finished tasks and tasks that start later.
    Services(Vec<ServiceId>),
    /// A fixed set of tasks.
    Tasks(Vec<TaskId>),
    /// All past, current, and future tasks in one slot.
    Slot(LogSlot),
    /// All live tasks on a node.
    Node(NodeId),
    /// A single container, which need not belong to a task.
    Container(LoggedContainer),
}

/// A container whose log is read directly from its node's engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedContainer {
    pub node: NodeId,
    pub id: ContainerId,
    pub name: String,
    /// Whether the container could still produce output when the log was opened.
    pub alive: bool,
}

/// A slot of a service. Tasks without a slot number are identified by their node instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSlot {
    pub service: ServiceId,
    slot: u64,
    node: Option<NodeId>,
}

impl LogSlot {
    /// Returns the slot that a task occupies.
    pub fn from_task(task: &Task) -> Self {
        let node = task.node.clone().filter(|_| task.slot == 0);
        Self { service: task.service.clone(), slot: task.slot, node }
    }

    /// Returns the slot's tasks in arbitrary order.
    pub fn tasks<'s>(&self, store: &'s Store) -> impl Iterator<Item = &'s Task> {
        store.tasks_of(&self.service).filter(move |task| Self::from_task(task) == *self)
    }
}

impl LogSource {
    /// Returns true if all lines are known to come from a single service.
    fn is_single_service(&self) -> bool {
        match self {
            Self::Services(ids) => ids.len() == 1,
            Self::Tasks(ids) => ids.len() == 1,
            Self::Slot(_) => true,
            Self::Node(_) | Self::Container(_) => false,
        }
    }
}

/// Maximum number of concurrent log streams, to limit the load on the manager.
pub const MAX_STREAMS: usize = 64;
/// The number of tracked tasks above which those without buffered lines are dropped.
const MAX_IDLE_WRITERS: usize = 1_024;
/// The number of lines to filter per iteration of the event loop.
const FILTER_BATCH_SIZE: usize = 100_000;

/// The display format of timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampFormat {
    #[default]
    Utc,
    Local,
    Relative,
    Off,
}

impl TimestampFormat {
    /// Returns the next format in the cycle.
    pub fn next(self) -> Self {
        match self {
            Self::Utc => Self::Local,
            Self::Local => Self::Relative,
            Self::Relative => Self::Off,
            Self::Off => Self::Utc,
        }
    }

    /// Returns the display name of the format.
    pub fn label(self) -> &'static str {
        match self {
            Self::Utc => "UTC",
            Self::Local => "local time",
            Self::Relative => "relative",
            Self::Off => "off",
        }
    }
}

/// The criteria that a line must meet to be shown.
#[derive(Clone, Debug, Default)]
pub struct LogFilter {
    pub text: Filter,
    /// If set, only lines from this task are shown.
    pub task: Option<LogSourceId>,
    /// If set, only lines from the tasks on this node are shown.
    pub host: Option<(NodeId, HashSet<LogSourceId>)>,
    /// If set, only lines from this stream (stdout or stderr) are shown.
    pub stream: Option<LineKind>,
    /// The minimum log level.
    pub severity: LogLevel,
}

impl LogFilter {
    fn passes(&self, line: &Line<LogSourceId>) -> bool {
        if self.task.as_ref().is_some_and(|t| *t != line.source)
            || self.host.as_ref().is_some_and(|(_, tasks)| !tasks.contains(&line.source))
        {
            return false;
        }
        if line.kind == LineKind::Ruler {
            return self.text.is_empty();
        }
        self.stream.is_none_or(|s| s == line.kind)
            && line.severity >= self.severity
            && (self.text.is_empty()
                || self.text.passes([&*ansi::strip_escapes(&line.text)].into_iter()))
    }

    /// Returns true if the filter hides nothing.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty() && self.labels().is_empty()
    }

    /// Returns a label for each active filter other than the text filter.
    pub fn labels(&self) -> Vec<String> {
        let mut words = Vec::new();
        if self.task.is_some() {
            words.push("one task".to_owned());
        }
        if self.host.is_some() {
            words.push("one node".to_owned());
        }
        match self.stream {
            Some(LineKind::Stdout) => words.push("stdout".to_owned()),
            Some(LineKind::Stderr) => words.push("stderr".to_owned()),
            _ => {}
        }
        if self.severity > LogLevel::None {
            words.push(format!("≥ {}", self.severity.as_str()));
        }
        words
    }
}

/// A task or container with lines in the buffer. It outlives the manager's record of the task.
#[derive(Clone, Debug)]
pub struct LogWriter {
    pub name: String,
    /// The prefix for each line: the name, or just the slot and node if the title names the
    /// service.
    pub label: String,
    /// The node that runs or ran the task.
    pub node: Option<NodeId>,
    /// An index into the label colors.
    pub color: usize,
    /// Whether the end-of-task marker has been added to the buffer.
    ended: bool,
}

/// A position to jump to once the relevant lines have loaded.
#[derive(Clone, Debug)]
pub(in crate::ui) enum Seek {
    Time(Timestamp),
    End(LogSourceId),
}

/// A log being followed.
#[derive(Debug)]
pub struct LogPane {
    /// Identifies this pane in requests to the session.
    pub token: Token,
    pub source: LogSource,
    /// The title shown in the pane's border.
    pub title: String,
    pub buffer: Buffer<LogSourceId>,
    pub filter: LogFilter,
    /// The text to highlight.
    pub highlight: Filter,
    /// The tasks or container that wrote the buffered lines.
    pub writers: HashMap<LogSourceId, LogWriter>,
    /// The tasks or container currently being followed.
    pub tasks: Vec<FollowedLog>,
    /// The number of tasks that are not followed because of the [`MAX_STREAMS`] limit.
    pub unfollowed_count: usize,
    /// The sequence number of the line under the cursor, or `None` when following.
    pub cursor: Option<u64>,
    /// The sequence number of the last visible line when not following.
    pub(in crate::ui) bottom: Cell<Option<u64>>,
    /// The total line count at the time the pane stopped following.
    pub(in crate::ui) total_at_pause: u64,
    /// Whether long lines are wrapped.
    pub wrap: bool,
    pub timestamp_format: TimestampFormat,
    /// The horizontal scroll offset, in columns.
    pub scroll_x: usize,
    /// The keys to show for JSON lines. If empty, all keys are shown.
    pub json_keys: Vec<String>,
    /// The sequence numbers of the expanded lines.
    pub expanded: HashSet<u64>,
    /// The sequence number of the line where the selection starts.
    pub anchor: Option<u64>,
    /// The height and text width of the window when it was last drawn.
    pub window: Cell<(usize, usize)>,
    /// A file to which new lines are appended if they pass the filter.
    pub tee: Option<PathBuf>,
    /// The tasks whose older lines are loading.
    pub(in crate::ui) loading_older: HashSet<LogSourceId>,
    /// Whether the engine has no older lines.
    pub(in crate::ui) exhausted: bool,
    /// Whether the user has tried to scroll past the oldest line.
    pub(in crate::ui) older_requested: bool,
    pub(in crate::ui) seek: Option<Seek>,
    /// The store revision that `tasks` was computed from.
    store_revision: Option<u64>,
}

impl LogPane {
    pub fn new(token: Token, source: LogSource, title: String) -> Self {
        Self {
            token,
            source,
            title,
            buffer: Buffer::default(),
            filter: LogFilter::default(),
            highlight: Filter::default(),
            writers: HashMap::new(),
            tasks: Vec::new(),
            unfollowed_count: 0,
            cursor: None,
            bottom: Cell::new(None),
            total_at_pause: 0,
            wrap: false,
            timestamp_format: TimestampFormat::default(),
            scroll_x: 0,
            json_keys: Vec::new(),
            expanded: HashSet::new(),
            anchor: None,
            window: Cell::new((10, 80)),
            tee: None,
            loading_older: HashSet::new(),
            exhausted: false,
            older_requested: false,
            seek: None,
            store_revision: None,
        }
    }

    /// Updates the set of followed tasks from the store, and returns true if it changed.
    ///
    /// Live tasks take priority, followed by the newest finished tasks, whose last lines often
    /// explain why they exited.
    pub fn update_tasks(&mut self, store: &Store) -> bool {
        // Return early because this runs on every event, and most events are log lines.
        if self.store_revision.replace(store.revision()) == Some(store.revision()) {
            return false;
        }
        if let LogSource::Container(container) = &self.source {
            return self.follow_container(container.clone());
        }
        self.prune_writers();
        let mut candidates: Vec<&Task> = match &self.source {
            LogSource::Services(ids) => ids.iter().flat_map(|id| store.tasks_of(id)).collect(),
            LogSource::Node(id) => store.tasks_on(id).filter(|t| t.is_live()).collect(),
            LogSource::Tasks(ids) => ids.iter().filter_map(|id| store.task(id)).collect(),
            LogSource::Slot(slot) => slot.tasks(store).collect(),
            LogSource::Container(_) => Vec::new(),
        };
        // A task that never had a container has no log, so only its error is shown.
        for task in candidates.iter().filter(|t| t.container.is_none() && !t.err.is_empty()) {
            self.register_writer(task, store);
        }
        candidates.retain(|t| t.container.is_some());
        candidates.sort_by_key(|t| (!t.is_live(), std::cmp::Reverse(t.created), t.id.clone()));
        self.unfollowed_count = candidates.len().saturating_sub(MAX_STREAMS);
        candidates.truncate(MAX_STREAMS);
        for task in &candidates {
            self.register_writer(task, store);
        }
        let mut tasks: Vec<FollowedLog> = candidates
            .iter()
            .map(|t| FollowedLog { source: t.id.clone().into(), alive: !t.state.is_terminal() })
            .collect();
        tasks.sort();
        if tasks == self.tasks {
            return false;
        }
        self.tasks = tasks;
        true
    }

    /// Starts following a container's log. Returns false if it was already being followed.
    fn follow_container(&mut self, container: LoggedContainer) -> bool {
        let LoggedContainer { node, id, name, alive } = container;
        let writer_id = LogSourceId::Container(node.clone(), id);
        if self.writers.contains_key(&writer_id) {
            return false;
        }
        let label = name.clone();
        let writer = LogWriter { name, label, node: Some(node), color: 0, ended: false };
        self.writers.insert(writer_id.clone(), writer);
        self.tasks = vec![FollowedLog { source: writer_id, alive }];
        true
    }

    /// Drops tasks that have no buffered lines. Weeks of crash looping would accumulate many.
    fn prune_writers(&mut self) {
        if self.writers.len() <= MAX_IDLE_WRITERS {
            return;
        }
        let mut in_use: HashSet<&LogSourceId> = self.tasks.iter().map(|t| &t.source).collect();
        in_use.extend(self.buffer.lines().iter().map(|line| &line.source));
        self.writers.retain(|task, _| in_use.contains(task));
    }

    /// Registers a task as a writer, and adds an end marker to the buffer if the task has finished.
    fn register_writer(&mut self, task: &Task, store: &Store) {
        let id = LogSourceId::from(task.id.clone());
        let existing = self.writers.get(&id);
        if existing.is_some_and(|w| w.ended || !task.state.is_terminal()) {
            return;
        }
        // All tasks in a slot share a color.
        let name = store.task_name(task);
        let slot_color = self.writers.values().find(|w| w.name == name).map(|w| w.color);
        let next = self.writers.values().map(|w| w.color + 1).max().unwrap_or(0);
        let color = slot_color.unwrap_or(next);
        let service = store.service(&task.service).filter(|_| self.source.is_single_service());
        let short = service.and_then(|service| name.strip_prefix(&*service.name));
        let location =
            task.node.as_ref().filter(|_| task.slot > 0).map(|node| store.hostname(node));
        let label = match (short, location) {
            (Some(short), Some(node)) => format!("{short} {node}"),
            (Some(short), None) => short.to_owned(),
            (None, _) => name.clone(),
        };
        let display_name = short.unwrap_or(&name).to_owned();
        let writer = self.writers.entry(id.clone()).or_insert_with(|| LogWriter {
            name,
            label,
            node: task.node.clone(),
            color,
            ended: false,
        });
        if task.state.is_terminal() && !writer.ended {
            writer.ended = true;
            let location =
                task.node.as_ref().map_or(String::new(), |n| format!(" on {}", store.hostname(n)));
            let exit = task.exit_code.map_or(String::new(), |code| format!(", exit {code}"));
            let err = if task.err.is_empty() { String::new() } else { format!(": {}", task.err) };
            let no_container_note =
                if task.container.is_none() { ", never had a container" } else { "" };
            let message =
                format!("{display_name} {}{location}{exit}{no_container_note}{err}", task.state);
            let severity = if task.state.is_failure() { LogLevel::Error } else { LogLevel::None };
            let filter = &self.filter;
            let at = task.since.map_or(0, Timestamp::nanos);
            self.buffer.insert_ruler(&id, at, severity, &message, |line| filter.passes(line));
        }
    }

    /// Adds new lines to the buffer. Returns the text to append to the `:tee` file, if any.
    pub fn push_frames(&mut self, task: &LogSourceId, frames: Vec<LogFrame>) -> Option<String> {
        let previous_total = self.buffer.total();
        let incoming = frames.into_iter().map(incoming);
        self.buffer.extend(task, incoming, |line| self.filter.passes(line));
        self.tee.as_ref()?;
        let added = usize::try_from(self.buffer.total() - previous_total).unwrap_or(usize::MAX);
        let lines = self.buffer.lines().iter().rev().filter(|l| l.seq > previous_total).take(added);
        let mut new_lines: Vec<_> = lines.filter(|l| l.passes).collect();
        new_lines.sort_by_key(|l| l.seq);
        let text: String = new_lines.into_iter().map(|l| self.format_for_export(l)).collect();
        (!text.is_empty()).then_some(text)
    }

    /// Adds older lines to the buffer.
    pub fn push_older_frames(&mut self, task: &LogSourceId, frames: Vec<LogFrame>) {
        self.loading_older.remove(task);
        self.exhausted &= frames.is_empty();
        let incoming = frames.into_iter().map(incoming).collect();
        let previous_total = self.buffer.total();
        self.buffer.extend_older(task, incoming, |line| self.filter.passes(line));
        // Older lines don't count as having arrived since the pane stopped following.
        self.total_at_pause += self.buffer.total().saturating_sub(previous_total);
    }

    /// Adds a marker for a range of lines that can't be recovered.
    pub fn push_gap(&mut self, task: &LogSourceId, from: Timestamp, to: Timestamp) {
        let name = self.writers.get(task).map_or("", |w| w.name.as_str());
        let secs = from.nanos_until(to) as f64 / 1e9;
        let message = format!("{name}: {secs:.1}s gap (the engine no longer has these lines)");
        let (at, filter) = (from.nanos().saturating_add(1), &self.filter);
        self.buffer.insert_ruler(task, at, LogLevel::Error, &message, |line| filter.passes(line));
    }

    /// Formats a line for a file or the clipboard.
    pub fn format_for_export(&self, line: &Line<LogSourceId>) -> String {
        let name = clean(self.writers.get(&line.source).map_or("", |w| w.name.as_str()));
        let at = time_of(line).map_or(String::new(), |at| format!("{at} "));
        format!("{at}{name} {}\n", sanitize_multiline(&ansi::strip_escapes(&line.text)))
    }

    /// Continues any incremental filtering and pending seek. Returns true if there is more to
    /// filter.
    pub fn run_pending_work(&mut self) -> bool {
        if self.buffer.is_filtering() {
            self.buffer.filter_batch(FILTER_BATCH_SIZE, |line| self.filter.passes(line));
        }
        let target = match &self.seek {
            None => None,
            Some(Seek::Time(at)) => {
                // Wait for an earlier line, which proves that this is the first line after `at`.
                let lines = self.buffer.lines();
                let index = self.buffer.first_index_since(at.nanos());
                (index < lines.len() && (index > 0 || self.exhausted)).then(|| lines[index].seq)
            }
            Some(Seek::End(task)) => {
                let lines = self.buffer.lines().iter();
                let end = lines.rev().find(|l| l.source == *task && l.kind == LineKind::Ruler);
                let followed = self.tasks.iter().any(|t| t.source == *task);
                let is_task_output =
                    |l: &Line<LogSourceId>| l.source == *task && l.kind != LineKind::Ruler;
                let ready = !followed || self.buffer.lines().iter().any(is_task_output);
                end.filter(|_| ready).map(|l| l.seq)
            }
        };
        if let Some(seq) = target {
            self.seek = None;
            self.stop_at(seq);
        }
        self.buffer.is_filtering()
    }

    /// Modifies the filter and reapplies it to the buffer.
    pub fn update_filter(&mut self, change: impl FnOnce(&mut LogFilter)) {
        change(&mut self.filter);
        self.buffer.refilter();
        self.run_pending_work();
    }

    /// Returns true if the pane is following the newest line.
    pub fn is_following(&self) -> bool {
        self.cursor.is_none()
    }

    /// Returns the number of lines received since the pane stopped following, or `None` if it is
    /// still following.
    pub fn lines_since_pause(&self) -> Option<u64> {
        (!self.is_following()).then(|| self.buffer.total().saturating_sub(self.total_at_pause))
    }

    /// Stops or resumes following.
    pub fn toggle_follow(&mut self) {
        match self.cursor {
            Some(_) => self.follow(),
            None => {
                let newest = self.previous_visible(self.buffer.lines().len());
                if let Some(index) = newest {
                    self.stop_at(self.buffer.lines()[index].seq);
                }
            }
        }
    }

    /// Jumps to the newest line and resumes following.
    pub fn follow(&mut self) {
        self.cursor = None;
        self.bottom.set(None);
        self.anchor = None;
    }

    pub(in crate::ui) fn stop_at(&mut self, seq: u64) {
        if self.cursor.is_none() {
            self.total_at_pause = self.buffer.total();
        }
        self.cursor = Some(seq);
    }

    /// Returns the index of the closest line before `index` that passes the filter.
    fn previous_visible(&self, index: usize) -> Option<usize> {
        (0..index.min(self.buffer.lines().len())).rev().find(|i| self.buffer.is_shown(*i))
    }

    /// Returns the index of the closest line after `index` that passes the filter.
    fn next_visible(&self, index: usize) -> Option<usize> {
        (index + 1..self.buffer.lines().len()).find(|i| self.buffer.is_shown(*i))
    }

    /// Returns the index of the line under the cursor, or of the newest line when following.
    pub fn cursor_index(&self) -> Option<usize> {
        let len = self.buffer.lines().len();
        match self.cursor {
            None => self.previous_visible(len),
            Some(seq) => match self.buffer.position(seq) {
                Some(index) if self.buffer.is_shown(index) => Some(index),
                Some(index) => self.previous_visible(index).or_else(|| self.next_visible(index)),
                // The line was evicted from the buffer, so the oldest line is the closest.
                None => (0..len).find(|i| self.buffer.is_shown(*i)),
            },
        }
    }

    /// Moves the cursor by `delta` lines. Moving past the oldest line requests older lines, if any.
    fn step_lines(&mut self, delta: isize) {
        let Some(mut index) = self.cursor_index() else { return };
        let mut remaining = delta.unsigned_abs();
        while remaining > 0 {
            let next =
                if delta < 0 { self.previous_visible(index) } else { self.next_visible(index) };
            match next {
                Some(next) => index = next,
                None => break,
            }
            remaining -= 1;
        }
        if delta > 0 && remaining > 0 && self.anchor.is_none() {
            return self.follow();
        }
        self.stop_at(self.buffer.lines()[index].seq);
        self.older_requested |= delta < 0 && remaining > 0 && !self.exhausted;
    }

    /// Returns true if older lines were requested since the last call.
    pub fn take_older_request(&mut self) -> bool {
        std::mem::take(&mut self.older_requested)
    }

    /// Moves to the next or previous line that satisfies `predicate`. Returns false if there is none.
    pub fn find(&mut self, forward: bool, predicate: impl Fn(&Line<LogSourceId>) -> bool) -> bool {
        let Some(mut index) = self.cursor_index() else { return false };
        // When following, a backward search includes the newest line.
        if self.cursor.is_none() && !forward && predicate(&self.buffer.lines()[index]) {
            self.stop_at(self.buffer.lines()[index].seq);
            return true;
        }
        loop {
            let next =
                if forward { self.next_visible(index) } else { self.previous_visible(index) };
            let Some(next) = next else { return false };
            index = next;
            if predicate(&self.buffer.lines()[index]) {
                self.stop_at(self.buffer.lines()[index].seq);
                return true;
            }
        }
    }

    /// Moves to the first line at or after `time`, once that line has loaded.
    pub fn seek_time(&mut self, time: Timestamp) {
        self.seek = Some(Seek::Time(time));
        self.run_pending_work();
    }

    /// Moves to the line that marks the end of a task, once that line has loaded.
    pub fn seek_end(&mut self, task: LogSourceId) {
        self.seek = Some(Seek::End(task));
        self.run_pending_work();
    }

    /// Builds a request for older lines, with each task's oldest timestamp and buffered line count.
    pub fn begin_loading_older(&mut self) -> Vec<(LogSourceId, Timestamp, usize)> {
        if !self.loading_older.is_empty() {
            return Vec::new();
        }
        let mut buffered: HashMap<&LogSourceId, (i64, usize)> = HashMap::new();
        for line in self.buffer.lines().iter().filter(|l| l.kind != LineKind::Ruler && l.at != 0) {
            let entry = buffered.entry(&line.source).or_insert((line.at, 0));
            *entry = (entry.0.min(line.at), entry.1 + 1);
        }
        let request: Vec<_> = buffered
            .into_iter()
            .filter(|(task, _)| self.tasks.iter().any(|t| t.source == **task))
            .map(|(task, (oldest, count))| (task.clone(), Timestamp::from_nanos(oldest), count))
            .collect();
        self.loading_older = request.iter().map(|(task, _, _)| task.clone()).collect();
        // This is reset if any of the responses contains lines.
        self.exhausted = true;
        request
    }

    /// Returns true while older lines are loading.
    pub fn is_loading_older(&self) -> bool {
        !self.loading_older.is_empty()
    }

    /// Returns the indexes of the lines that fit in `height` rows, where `line_height` gives the height
    /// of each line. The result always includes the line under the cursor.
    pub fn visible_lines(
        &self,
        height: usize,
        line_height: impl Fn(&Line<LogSourceId>) -> usize,
    ) -> Vec<usize> {
        let lines = self.buffer.lines();
        let fill = |bottom: usize| {
            let mut indexes = Vec::new();
            let mut used = 0;
            let mut next = Some(bottom);
            while let Some(index) = next {
                used += line_height(&lines[index]).max(1);
                if used > height && !indexes.is_empty() {
                    break;
                }
                indexes.push(index);
                next = self.previous_visible(index);
            }
            indexes.reverse();
            indexes
        };
        let Some(cursor) = self.cursor_index() else { return Vec::new() };
        if self.cursor.is_none() {
            return fill(cursor);
        }
        let previous_bottom = self.bottom.get().and_then(|seq| self.buffer.position(seq));
        let previous_bottom = previous_bottom.filter(|index| self.buffer.is_shown(*index));
        let bottom =
            previous_bottom.or_else(|| self.previous_visible(lines.len())).unwrap_or(cursor);
        let mut indexes = fill(bottom);
        let contains_cursor =
            indexes.first().is_some_and(|first| *first <= cursor) && cursor <= bottom;
        if !contains_cursor {
            // Scroll by one line if the cursor stepped past an edge. After a jump, center it.
            let first = indexes.first().copied().unwrap_or(cursor);
            let rows_below = if cursor > bottom && self.next_visible(bottom) == Some(cursor) {
                0
            } else if cursor < first && self.previous_visible(first) == Some(cursor) {
                height
            } else {
                height / 2
            };
            let mut last = cursor;
            let mut used = line_height(&lines[cursor]).max(1);
            while let Some(next) = self.next_visible(last) {
                used += line_height(&lines[next]).max(1);
                if used > rows_below {
                    break;
                }
                last = next;
            }
            indexes = fill(last);
        }
        self.bottom.set(indexes.last().map(|index| lines[*index].seq));
        indexes
    }

    /// Returns the indexes of the selected lines, or of the cursor line if there is no selection.
    pub fn selected_lines(&self) -> Vec<usize> {
        let Some(cursor) = self.cursor_index() else { return Vec::new() };
        let other = self.anchor.and_then(|seq| self.buffer.position(seq)).unwrap_or(cursor);
        (cursor.min(other)..=cursor.max(other)).filter(|i| self.buffer.is_shown(*i)).collect()
    }
}

/// Returns the timestamp of a line, or `None` if the engine didn't provide one.
pub(super) fn time_of(line: &Line<LogSourceId>) -> Option<Timestamp> {
    (line.at != 0).then(|| Timestamp::from_nanos(line.at))
}

fn incoming(frame: LogFrame) -> RawLine {
    let kind = if frame.output == Output::Stderr { LineKind::Stderr } else { LineKind::Stdout };
    RawLine { at: frame.at.map_or(0, Timestamp::nanos), kind, text: frame.text }
}

impl Navigable for LogPane {
    fn step(&mut self, delta: isize) {
        self.step_lines(delta);
    }

    fn jump(&mut self, to_top: bool) {
        if to_top {
            self.step_lines(isize::MIN / 2);
        } else if self.anchor.is_some() {
            self.step_lines(isize::MAX);
        } else {
            self.follow();
        }
    }

    fn page_size(&self) -> usize {
        self.window.get().0
    }
}

impl Rows for LogPane {
    fn filter_text(&self) -> &str {
        &self.filter.text.text
    }

    fn set_filter(&mut self, text: &str) {
        let text = Filter::new(text);
        self.update_filter(|filter| filter.text = text);
    }

    fn sort(&mut self, _: bool) -> String {
        "A log is always sorted by time.".to_owned()
    }

    fn can_be_sorted(&self) -> bool {
        false
    }

    fn can_be_marked(&self) -> bool {
        false
    }

    fn mark(&mut self) {}

    fn has_marks(&self) -> bool {
        false
    }

    fn mark_counts(&self) -> (usize, usize) {
        (0, 0)
    }

    fn clear_marks(&mut self) {}

    fn click(&mut self, _: u16) -> bool {
        false
    }
}
