//! The state of the log pane: its source, buffered lines, navigation, and display options.

use std::{
    borrow::Cow,
    cell::Cell,
    collections::{HashMap, HashSet},
    path::PathBuf,
    time::Duration,
};

use jiff::tz::TimeZone;
use skep_base::{
    sort::SharedSort,
    text::{clean, filter::Filter, sanitize_multiline},
};
use skep_cluster::{
    ContainerId, NamedServices, NodeId, ServiceId, Since, Store, Task, TaskId, Timestamp,
    display_zone,
    logs::{
        Buffer, Criteria, Line, LineKind, LogLevel, RawLine, ansi, mask_credentials,
        passes_as_shown,
    },
};
use skep_session::{FollowedLog, JournalKind, LogFrame, LogSourceId, Token};
use skep_triage::facts::error_class::{ErrorClass, classify};

use super::{
    sample::keep_sample,
    search::{Excerpt, Matches},
};
use crate::{
    screen::events::filter::PERIODS,
    table::rows::{Navigable, Rows},
};

/// The tasks, container or host that a log is read from.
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
    /// A node's own log.
    Journal(NodeId, JournalKind),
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
    /// Returns the source for a task. A live task stands for its whole slot, because the cause of a
    /// restart is in its predecessor's log.
    pub fn of_task(id: &TaskId, store: &Store) -> Self {
        match store.task(id).filter(|task| task.is_live()) {
            Some(task) => Self::Slot(LogSlot::from_task(task)),
            None => Self::Tasks(vec![id.clone()]),
        }
    }

    /// Returns true if all lines are known to come from a single service.
    fn is_single_service(&self) -> bool {
        match self {
            Self::Services(ids) => ids.len() == 1,
            Self::Tasks(ids) => ids.len() == 1,
            Self::Slot(_) => true,
            Self::Node(_) | Self::Container(_) | Self::Journal(..) => false,
        }
    }
}

/// Maximum number of concurrent log streams, to limit the load on the manager.
pub const MAX_STREAMS: usize = 64;
/// The number of lines that a preview holds.
const PREVIEW_LINES: usize = 3_000;
/// The number of tracked tasks above which those without buffered lines are dropped.
const MAX_IDLE_WRITERS: usize = 1_024;
/// The number of lines to filter per iteration of the event loop.
const FILTER_BATCH_SIZE: usize = 100_000;

/// The display format of timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampFormat {
    #[default]
    Local,
    Utc,
    Relative,
    Off,
}

impl TimestampFormat {
    /// Returns the next format in the cycle.
    pub fn next(self) -> Self {
        match self {
            Self::Local => Self::Utc,
            Self::Utc => Self::Relative,
            Self::Relative => Self::Off,
            Self::Off => Self::Local,
        }
    }

    /// Returns the zone in which the pane shows times and reads typed times.
    pub fn zone(self) -> TimeZone {
        if self == Self::Utc { TimeZone::UTC } else { display_zone() }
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
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    /// The length of the period, if the user chose the period by its length.
    pub span: Option<Duration>,
    /// True if another view has set the filter. Esc then returns to that view at once.
    pub is_preset: bool,
    /// The service whose requests the filter selects, which may be behind the log's own service.
    pub backend: Option<ServiceId>,
}

impl LogFilter {
    /// Returns true if lines that are not loaded should be searched too.
    pub fn needs_search(&self) -> bool {
        !self.text.is_empty() || self.severity > LogLevel::None || self.has_period()
    }

    fn has_period(&self) -> bool {
        self.since.or(self.until).is_some()
    }

    /// Returns the conditions that a search applies within each log.
    pub(super) fn criteria(&self) -> Criteria {
        Criteria {
            text: self.text.clone(),
            level: self.severity,
            stream: self.stream,
            since: self.since.map(Timestamp::nanos),
            until: self.until.map(Timestamp::nanos),
            ..Criteria::default()
        }
    }

    pub(super) fn includes_source(&self, source: &LogSourceId) -> bool {
        self.task.as_ref().is_none_or(|task| task == source)
            && self.host.as_ref().is_none_or(|(_, tasks)| tasks.contains(source))
    }

    /// Selects the next longer or shorter of the periods that Events offers.
    pub(super) fn step_period(&mut self, longer: bool, now: Timestamp) {
        let end = self.until.unwrap_or(now);
        let current = self.span.or(self.since.map(|since| since.age(end))).unwrap_or(Duration::MAX);
        let mut periods = PERIODS.into_iter().map(Duration::from_secs);
        self.span = if longer {
            periods.find(|period| *period > current)
        } else {
            periods.rfind(|period| *period < current).or(Some(current))
        };
        self.since = self.span.map(|span| Since::Ago(span).resolve(end));
    }

    fn passes(&self, line: &Line<LogSourceId>) -> bool {
        let is_outside =
            |at| self.since.is_some_and(|t| at < t) || self.until.is_some_and(|t| at > t);
        if !self.includes_source(&line.source) || time_of(line).is_some_and(is_outside) {
            return false;
        }
        if line.kind == LineKind::Ruler {
            return self.text.is_empty();
        }
        self.stream.is_none_or(|s| s == line.kind)
            && line.severity >= self.severity
            && (self.text.is_empty()
                || passes_as_shown(&self.text, &ansi::strip_escapes(&line.text)))
    }

    /// Returns true if the filter hides nothing.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty() && self.labels().is_empty() && !self.has_period()
    }

    /// Returns a label for each active filter other than the text and the period.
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
#[derive(Clone, Debug, Default)]
pub struct LogWriter {
    pub name: String,
    /// The prefix for each line: the name, or just the slot and node if the title
    /// names the service.
    label: String,
    /// During a rollout, the name of the task's version. It replaces the node in the label.
    pub version: Option<String>,
    pub service: Option<ServiceId>,
    pub template: Option<u64>,
    /// The node that runs or ran the task.
    pub node: Option<NodeId>,
    /// An index into the label colors.
    pub color: usize,
    /// The ruler that marks the end of the task, once it has been added to the buffer.
    pub(super) end: Option<EndRuler>,
}

/// The ruler that marks the end of a task. The buffer has its whole text.
#[derive(Clone, Debug)]
pub(super) struct EndRuler {
    pub at: i64,
    /// What is shown until the user expands the ruler. The reason comes before any detail.
    pub summary: String,
}

impl LogWriter {
    /// Returns the prefix for each line.
    pub fn label(&self) -> Cow<'_, str> {
        match (&self.version, self.label.split(' ').next()) {
            (Some(version), Some(slot)) => format!("{slot} {version}").into(),
            _ => self.label.as_str().into(),
        }
    }
}

/// A position to jump to once the relevant lines have loaded.
#[derive(Clone, Debug)]
pub(crate) enum Seek {
    Time(Timestamp),
    End(LogSourceId),
}

/// A log being followed.
#[derive(Debug)]
pub struct LogPane {
    /// Identifies this pane in requests to the session.
    pub token: Token,
    pub source: LogSource,
    /// The names of the services in `source`.
    pub names: NamedServices,
    /// The title shown in the pane's border.
    pub title: String,
    /// The lines of the followed streams.
    pub followed: Buffer<LogSourceId>,
    /// The results of searching the history, which are shown instead of `followed`.
    pub matches: Option<Matches>,
    /// The lines around one time, which are shown instead of `followed` and `matches`.
    pub excerpt: Option<Excerpt>,
    pub filter: LogFilter,
    /// The text to highlight.
    pub highlight: Filter,
    /// The tasks or container that wrote the buffered lines.
    pub writers: HashMap<LogSourceId, LogWriter>,
    /// The tasks or container currently being followed.
    pub tasks: Vec<FollowedLog>,
    /// The tasks that are not followed because of the [`MAX_STREAMS`] limit. Searches include them.
    pub unfollowed: Vec<LogSourceId>,
    /// The sequence number of the line under the cursor, or `None` when following.
    pub cursor: Option<u64>,
    /// The sequence number of the last visible line when not following.
    pub(crate) bottom: Cell<Option<u64>>,
    /// The total line count at the time the pane stopped following.
    pub(crate) total_at_pause: u64,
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
    pub(crate) loading_older: HashSet<LogSourceId>,
    /// Whether the engine has no older lines.
    pub(crate) exhausted: bool,
    /// Whether the user has tried to scroll past the oldest line.
    pub(crate) older_requested: bool,
    pub(crate) seek: Option<Seek>,
    /// The store revision that `tasks` was computed from.
    store_revision: Option<u64>,
    /// Whether the pane follows only a sample of the tasks, with throttled streams.
    pub(super) is_preview: bool,
}

impl LogPane {
    pub fn new(token: Token, source: LogSource, title: String) -> Self {
        Self {
            token,
            source,
            names: NamedServices::default(),
            title,
            followed: Buffer::default(),
            matches: None,
            excerpt: None,
            filter: LogFilter::default(),
            highlight: Filter::default(),
            writers: HashMap::new(),
            tasks: Vec::new(),
            unfollowed: Vec::new(),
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
            is_preview: false,
        }
    }

    pub fn for_preview(token: Token, source: LogSource) -> Self {
        Self {
            is_preview: true,
            followed: Buffer::with_limit(PREVIEW_LINES),
            ..Self::new(token, source, String::new())
        }
    }

    /// Remembers the names of the source's services, so that the log survives their removal.
    pub fn record_names(&mut self, store: &Store) {
        self.names = match &self.source {
            LogSource::Services(ids) => NamedServices::new(ids, store),
            LogSource::Slot(slot) => NamedServices::new(std::slice::from_ref(&slot.service), store),
            _ => return,
        };
    }

    /// Switches to the services that now have the recorded names, and marks each change in the log.
    fn follow_names(&mut self, store: &Store, now: Timestamp) {
        let events = self.names.update(store);
        match &mut self.source {
            _ if events.is_empty() => {}
            LogSource::Services(ids) => *ids = self.names.ids(),
            LogSource::Slot(slot) => {
                slot.service = self.names.ids().pop().unwrap_or(slot.service.clone())
            }
            _ => {}
        }
        // Every line needs a source, and these lines belong to no task.
        let no_task = LogSourceId::Task("".into());
        for event in events {
            self.push_ruler(&no_task, now.nanos(), LogLevel::Warning, &event.to_string());
        }
    }

    /// Updates the set of followed tasks from the store, and returns true if it changed.
    ///
    /// Live tasks take priority, followed by the newest finished tasks, whose last lines often
    /// explain why they exited.
    pub fn update_tasks(&mut self, store: &Store, now: Timestamp) -> bool {
        // Return early because this runs on every event, and most events are log lines.
        if self.store_revision.replace(store.revision()) == Some(store.revision()) {
            return false;
        }
        match self.source.clone() {
            LogSource::Container(LoggedContainer { node, id, name, alive }) => {
                let source = LogSourceId::Container(node.clone(), id);
                return self.follow_only(FollowedLog { source, alive }, name, node);
            }
            LogSource::Journal(node, kind) => {
                let log =
                    FollowedLog { source: LogSourceId::Journal(node.clone(), kind), alive: true };
                return self.follow_only(log, store.hostname(&node).to_owned(), node);
            }
            _ => {}
        }
        self.follow_names(store, now);
        self.prune_writers();
        let mut candidates: Vec<&Task> = match &self.source {
            LogSource::Services(ids) => ids.iter().flat_map(|id| store.tasks_of(id)).collect(),
            LogSource::Node(id) => store.tasks_on(id).filter(|t| t.is_live()).collect(),
            LogSource::Tasks(ids) => ids.iter().filter_map(|id| store.task(id)).collect(),
            LogSource::Slot(slot) => slot.tasks(store).collect(),
            LogSource::Container(_) | LogSource::Journal(..) => Vec::new(),
        };
        let unsampled = if self.is_preview { keep_sample(&mut candidates) } else { Vec::new() };
        // A task that never had a container has no log, so only its error is shown.
        for task in candidates.iter().filter(|t| t.container.is_none() && !t.err.is_empty()) {
            self.register_writer(task, store);
        }
        candidates.retain(|t| t.container.is_some());
        candidates
            .shared_sort_by_key(|t| (!t.is_live(), std::cmp::Reverse(t.created), t.id.clone()));
        for task in candidates.iter().take(MAX_STREAMS) {
            self.register_writer(task, store);
        }
        let unfollowed = candidates.drain(MAX_STREAMS.min(candidates.len())..);
        self.unfollowed = unfollowed.chain(unsampled).map(|task| task.id.clone().into()).collect();
        let mut tasks: Vec<FollowedLog> = candidates
            .iter()
            .map(|t| FollowedLog { source: t.id.clone().into(), alive: !t.state.is_terminal() })
            .collect();
        tasks.shared_sort();
        if tasks == self.tasks {
            return false;
        }
        self.tasks = tasks;
        true
    }

    /// Starts following a log that belongs to no task. Returns false if it is already followed.
    fn follow_only(&mut self, log: FollowedLog, name: String, node: NodeId) -> bool {
        if self.writers.contains_key(&log.source) {
            return false;
        }
        let label = name.clone();
        let writer = LogWriter { name, label, node: Some(node), ..LogWriter::default() };
        self.writers.insert(log.source.clone(), writer);
        self.tasks = vec![log];
        true
    }

    /// Registers the tasks that only a search reads, so that their lines have labels.
    pub(super) fn register_unfollowed(&mut self, store: &Store) {
        for source in self.unfollowed.clone() {
            if let Some(task) = source.task().and_then(|id| store.task(id)) {
                self.register_writer(task, store);
            }
        }
    }

    /// Drops tasks that have no buffered lines. Weeks of crash looping would accumulate many.
    fn prune_writers(&mut self) {
        if self.writers.len() <= MAX_IDLE_WRITERS {
            return;
        }
        let mut in_use: HashSet<&LogSourceId> = self.tasks.iter().map(|t| &t.source).collect();
        let matches = self.matches.iter().flat_map(|matches| matches.search.scans.keys());
        in_use.extend(matches.chain(self.followed.lines().iter().map(|line| &line.source)));
        self.writers.retain(|task, _| in_use.contains(task));
    }

    /// Registers a task as a writer, and adds an end marker to the buffer if the task has finished.
    fn register_writer(&mut self, task: &Task, store: &Store) {
        let id = LogSourceId::from(task.id.clone());
        let existing = self.writers.get(&id);
        if existing.is_some_and(|w| w.end.is_some() || !task.state.is_terminal()) {
            return;
        }
        // All tasks in a slot share a color.
        let name = store.task_name(task);
        let slot_color = self.writers.values().find(|w| w.name == name).map(|w| w.color);
        let next = self.writers.values().map(|w| w.color + 1).max().unwrap_or(0);
        let color = slot_color.unwrap_or(next);
        let service = store.service(&task.service).filter(|_| self.source.is_single_service());
        let short = service.and_then(|service| name.strip_prefix(&*service.name));
        // The preview needs its width for the messages.
        let has_location = task.slot > 0 && !self.is_preview;
        let location = task.node.as_ref().filter(|_| has_location).map(|node| store.hostname(node));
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
            service: Some(task.service.clone()),
            template: Some(task.spec.template),
            ..LogWriter::default()
        });
        if task.state.is_terminal() && writer.end.is_none() {
            let texts = describe_end(task, &display_name, store);
            let [summary, whole] = if self.is_preview {
                texts.map(|text| mask_credentials(&text).to_string())
            } else {
                texts
            };
            let at = task.since.map_or(0, Timestamp::nanos);
            writer.end = Some(EndRuler { at, summary });
            let severity = if task.state.is_failure() { LogLevel::Error } else { LogLevel::None };
            self.push_ruler(&id, at, severity, &whole);
        }
    }

    fn push_ruler(&mut self, task: &LogSourceId, at: i64, severity: LogLevel, message: &str) {
        let previous_total = self.followed.total();
        self.followed.insert_ruler(task, at, severity, message, |line| self.filter.passes(line));
        if let Some(matches) = &mut self.matches {
            matches.add_followed(added_lines(&self.followed, previous_total).into_iter());
        }
    }

    /// Adds new lines to the buffer. Returns the text to append to the `:tee` file, if any.
    pub fn push_frames(&mut self, task: &LogSourceId, frames: Vec<LogFrame>) -> Option<String> {
        let previous_total = self.followed.total();
        let incoming = frames.into_iter().map(RawLine::from);
        self.followed.extend(task, incoming, |line| self.filter.passes(line));
        if let Some(matches) = &mut self.matches {
            matches.add_followed(added_lines(&self.followed, previous_total).into_iter());
        }
        self.tee.as_ref()?;
        let new_lines = added_lines(&self.followed, previous_total);
        let text: String = new_lines.into_iter().map(|l| self.format_for_export(l)).collect();
        (!text.is_empty()).then_some(text)
    }

    /// Adds older lines to the buffer.
    pub fn push_older_frames(&mut self, task: &LogSourceId, frames: Vec<LogFrame>) {
        self.loading_older.remove(task);
        self.exhausted &= frames.is_empty();
        let incoming = frames.into_iter().map(RawLine::from).collect();
        let previous_total = self.followed.total();
        self.followed.extend_older(task, incoming, |line| self.filter.passes(line));
        // Older lines don't count as having arrived since the pane stopped following.
        self.total_at_pause += self.followed.total().saturating_sub(previous_total);
    }

    /// Adds a marker for a range of lines that can't be recovered.
    pub fn push_gap(&mut self, task: &LogSourceId, from: Timestamp, to: Timestamp) {
        let name = self.writers.get(task).map_or("", |w| w.name.as_str());
        let secs = from.nanos_until(to) as f64 / 1e9;
        let (level, reason) = if self.is_preview {
            (LogLevel::None, "the preview has skipped these lines")
        } else {
            (LogLevel::Error, "the engine no longer has these lines")
        };
        let message = format!("{name}: {secs:.1}s gap ({reason})");
        self.push_ruler(task, from.nanos().saturating_add(1), level, &message);
    }

    /// Formats a line for a file or the clipboard.
    pub fn format_for_export(&self, line: &Line<LogSourceId>) -> String {
        let name = clean(self.writers.get(&line.source).map_or("", |w| w.name.as_str()));
        let at = time_of(line).map_or(String::new(), |at| format!("{at} "));
        format!("{at}{name} {}\n", sanitize_multiline(&ansi::strip_escapes(&line.text)))
    }

    /// Continues any incremental filtering and pending seek.
    /// Returns true if there is more to filter.
    pub fn run_pending_work(&mut self) -> bool {
        if self.followed.is_filtering() {
            self.followed.filter_batch(FILTER_BATCH_SIZE, |line| self.filter.passes(line));
        }
        let target = match &self.seek {
            None => None,
            Some(Seek::Time(at)) => {
                // The seek stays pending, because a closer line may still arrive from another log.
                let buffer = self.buffer();
                let index = buffer.first_index_since(at.nanos());
                let first = (index..buffer.lines().len()).find(|index| buffer.is_shown(*index));
                first.map(|index| buffer.lines()[index].seq)
            }
            Some(Seek::End(task)) => {
                let lines = self.buffer().lines().iter();
                let end = lines.rev().find(|l| l.source == *task && l.kind == LineKind::Ruler);
                let followed = self.tasks.iter().any(|t| t.source == *task);
                let is_task_output =
                    |l: &Line<LogSourceId>| l.source == *task && l.kind != LineKind::Ruler;
                let ready = !followed || self.buffer().lines().iter().any(is_task_output);
                end.filter(|_| ready).map(|l| l.seq)
            }
        };
        if let Some(seq) = target {
            let seek = self.seek.take().filter(|seek| matches!(seek, Seek::Time(_)));
            self.stop_at(seq);
            self.seek = seek;
        }
        self.followed.is_filtering()
    }

    /// Modifies the filter and reapplies it to the buffer.
    pub fn update_filter(&mut self, change: impl FnOnce(&mut LogFilter)) {
        self.close_searches();
        self.seek = None;
        change(&mut self.filter);
        self.followed.refilter();
        self.run_pending_work();
    }

    /// Returns true if the pane is following the newest line.
    pub fn is_following(&self) -> bool {
        self.cursor.is_none()
    }

    /// Returns the number of lines received since the pane stopped following, or `None` if it is
    /// still following.
    pub fn lines_since_pause(&self) -> Option<u64> {
        (!self.is_following()).then(|| self.followed.total().saturating_sub(self.total_at_pause))
    }

    /// Stops or resumes following.
    pub fn toggle_follow(&mut self) {
        match self.cursor {
            Some(_) => self.follow(),
            None => {
                let newest = self.previous_visible(self.buffer().lines().len());
                if let Some(index) = newest {
                    self.stop_at(self.buffer().lines()[index].seq);
                }
            }
        }
    }

    /// Leaves any position or period in the past. The other filters stay.
    pub fn return_to_present(&mut self) {
        self.close_excerpt();
        if self.filter.until.is_some() {
            self.update_filter(|filter| {
                filter.since = None;
                filter.until = None;
                filter.span = None;
            });
        }
        self.follow();
    }

    /// Jumps to the newest line and resumes following.
    pub fn follow(&mut self) {
        self.cursor = None;
        self.bottom.set(None);
        self.anchor = None;
        self.seek = None;
    }

    pub(crate) fn stop_at(&mut self, seq: u64) {
        if self.cursor.is_none() {
            self.total_at_pause = self.followed.total();
        }
        self.cursor = Some(seq);
        self.seek = None;
    }

    /// Returns the index of the closest line before `index` that passes the filter.
    pub(super) fn previous_visible(&self, index: usize) -> Option<usize> {
        (0..index.min(self.buffer().lines().len())).rev().find(|i| self.buffer().is_shown(*i))
    }

    /// Returns the index of the closest line after `index` that passes the filter.
    fn next_visible(&self, index: usize) -> Option<usize> {
        (index + 1..self.buffer().lines().len()).find(|i| self.buffer().is_shown(*i))
    }

    /// Returns the index of the line under the cursor, or of the newest line when following.
    pub fn cursor_index(&self) -> Option<usize> {
        let len = self.buffer().lines().len();
        match self.cursor {
            None => self.previous_visible(len),
            Some(seq) => match self.buffer().position(seq) {
                Some(index) if self.buffer().is_shown(index) => Some(index),
                Some(index) => self.previous_visible(index).or_else(|| self.next_visible(index)),
                // The line was evicted from the buffer, so the oldest line is the closest.
                None => (0..len).find(|i| self.buffer().is_shown(*i)),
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
        if let Some(excerpt) = &self.excerpt {
            // Moving past either end loads the lines around that end.
            let line = &excerpt.buffer.lines()[index];
            let only = excerpt.only.clone();
            let is_at_end =
                remaining == delta.unsigned_abs() && delta != 0 && self.anchor.is_none();
            return match time_of(line).filter(|at| is_at_end && *at != excerpt.at) {
                Some(at) => self.open_excerpt(at, only),
                None => self.stop_at(line.seq),
            };
        }
        if delta > 0 && remaining > 0 && self.anchor.is_none() {
            return self.follow();
        }
        self.stop_at(self.buffer().lines()[index].seq);
        self.older_requested |=
            delta < 0 && remaining > 0 && !self.exhausted && self.matches.is_none();
    }

    /// Returns true if older lines were requested since the last call.
    pub fn take_older_request(&mut self) -> bool {
        std::mem::take(&mut self.older_requested)
    }

    /// Moves to the next or previous line that satisfies `predicate`.
    /// Returns false if there is none.
    pub fn find(&mut self, forward: bool, predicate: impl Fn(&Line<LogSourceId>) -> bool) -> bool {
        let Some(mut index) = self.cursor_index() else { return false };
        // When following, a backward search includes the newest line.
        if self.cursor.is_none() && !forward && predicate(&self.buffer().lines()[index]) {
            self.stop_at(self.buffer().lines()[index].seq);
            return true;
        }
        loop {
            let next =
                if forward { self.next_visible(index) } else { self.previous_visible(index) };
            let Some(next) = next else { return false };
            index = next;
            if predicate(&self.buffer().lines()[index]) {
                self.stop_at(self.buffer().lines()[index].seq);
                return true;
            }
        }
    }

    /// Moves to the first line at or after `time`, which is fetched if it is not loaded.
    pub fn seek_time(&mut self, time: Timestamp) {
        self.close_excerpt();
        self.follow();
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
        for line in self.followed.lines().iter().filter(|l| l.kind != LineKind::Ruler && l.at != 0)
        {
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

    /// Returns the indexes of the lines that fit in `height` rows, where `line_height` gives the
    /// height of the line at an index. The result always includes the line under the cursor.
    pub fn visible_lines(&self, height: usize, line_height: impl Fn(usize) -> usize) -> Vec<usize> {
        let lines = self.buffer().lines();
        let fill = |bottom: usize| {
            let mut indexes = Vec::new();
            let mut used = 0;
            let mut next = Some(bottom);
            while let Some(index) = next {
                used += line_height(index).max(1);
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
        let previous_bottom = self.bottom.get().and_then(|seq| self.buffer().position(seq));
        let previous_bottom = previous_bottom.filter(|index| self.buffer().is_shown(*index));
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
            let mut used = line_height(cursor).max(1);
            while let Some(next) = self.next_visible(last) {
                used += line_height(next).max(1);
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
        let other = self.anchor.and_then(|seq| self.buffer().position(seq)).unwrap_or(cursor);
        (cursor.min(other)..=cursor.max(other)).filter(|i| self.buffer().is_shown(*i)).collect()
    }
}

/// Describes how a task has ended: in brief, and with the engine's whole error.
fn describe_end(task: &Task, name: &str, store: &Store) -> [String; 2] {
    let state = &task.state;
    let location =
        task.node.as_ref().map_or(String::new(), |n| format!(" on {}", store.hostname(n)));
    let exit = task.exit_code.map_or(String::new(), |code| format!(", exit {code}"));
    let note = if task.container.is_none() { ", never had a container" } else { "" };
    let facts = format!("{name} {state}{location}{exit}{note}");
    if task.err.is_empty() {
        return [facts.clone(), facts];
    }
    let whole = format!("{facts}: {}", task.err);
    match classify(task) {
        // The error only repeats the exit code.
        Some(ErrorClass::Exit(_)) if task.exit_code.is_some() => [facts, whole],
        _ => [format!("{name} {state}: {}{location}", task.reason()), whole],
    }
}

/// Returns the timestamp of a line, or `None` if the engine didn't provide one.
pub(crate) fn time_of(line: &Line<LogSourceId>) -> Option<Timestamp> {
    (line.at != 0).then(|| Timestamp::from_nanos(line.at))
}

/// Returns the lines that pass the filter and were added after `previous_total`, oldest first.
fn added_lines(buffer: &Buffer<LogSourceId>, previous_total: u64) -> Vec<&Line<LogSourceId>> {
    let count = usize::try_from(buffer.total() - previous_total).unwrap_or(usize::MAX);
    let added = buffer.lines().iter().rev().filter(|line| line.seq > previous_total).take(count);
    let mut lines: Vec<_> = added.filter(|line| line.passes).collect();
    lines.reverse();
    lines
}

/// Explains why the log is empty, if that is due to the log driver of its task.
pub(super) fn reason_for_no_log(store: &Store, source: &LogSourceId) -> Option<String> {
    store.reason_for_no_log(store.task(source.task()?)?)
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
            self.close_excerpt();
            self.follow();
        }
    }

    fn page_size(&self) -> usize {
        self.window.get().0
    }
}

impl Rows for LogPane {
    fn row_count(&self) -> usize {
        self.buffer().passing()
    }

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
