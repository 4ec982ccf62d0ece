//! Reads the last lines of each log for a command, and follows the logs if it was asked to.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use skep_base::text::pluralize;
use skep_cluster::{
    Delta, NodeId, TaskId, Timestamp,
    logs::{Criteria, Selector, SourceError, entry_count},
};
use skep_engine::{
    Engine, EngineError, LogFrame, LogRequest,
    connect::{Connector, prompts::prompt_for_manager},
};
use tokio::{sync::mpsc, time::MissedTickBehavior};

use crate::{
    access::panics::WorkSet,
    connection::replacement::wait_for_replacement,
    logs::{
        access::LogAccess,
        command::{
            LogEvent, VIEW,
            context::LogContext,
            silence::{Overdue, SilenceTracker},
        },
        follow::{NODE_NOT_RESPONDING, StartPosition, Tails},
    },
    protocol::{Event, FollowedLog, LogSourceId, SessionEvent, outbox::EventSender},
};

/// Interval between refreshes of the task list.
const TASK_REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// The services are listed again with every Nth task list, in case a stack has gained one.
const TASK_LISTS_PER_SERVICE_LIST: u64 = 15;

/// Interval between checks for unresponsive logs.
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Timeout for checking whether a log has lines before its tail.
const OLDER_LINES_TIMEOUT: Duration = Duration::from_secs(8);

/// Reads the logs of all tasks of some services, and keeps the list of those tasks current.
pub(super) struct TailReader {
    context: LogContext,
    access: LogAccess,
    criteria: Criteria,
    tail: Option<usize>,
    follow: bool,

    tails: Tails,
    sender: EventSender,
    receiver: mpsc::Receiver<SessionEvent>,
    reads: HashMap<TaskId, TaskRead>,
    silence: SilenceTracker,
    /// The logs that can't be read, each with the reason that was reported.
    unreadable: HashMap<TaskId, String>,

    /// The list request runs in the background, so that logs keep streaming if it hangs.
    lists: WorkSet<Result<Vec<Delta>, EngineError>>,
    is_listing: bool,
    has_list_failed: bool,
    has_list_gaps: bool,

    /// True until the user has been warned that a filter did not see the lines before the tail.
    reports_skipped: bool,
    /// The checks whether a log has such lines.
    older_checks: WorkSet<bool>,
    pending_checks: usize,

    /// The events that have yet to be passed on.
    pending: Vec<LogEvent>,
}

impl TailReader {
    pub(super) fn new(
        context: LogContext,
        access: LogAccess,
        criteria: Criteria,
        tail: Option<usize>,
        follow: bool,
    ) -> Self {
        let (sender, receiver) = EventSender::standalone(256);
        let since = criteria.since.map(Timestamp::from_nanos);
        Self {
            tails: Tails::starting_at(StartPosition { tail, since }),
            sender,
            receiver,
            reads: HashMap::new(),
            silence: SilenceTracker::default(),
            unreadable: HashMap::new(),
            lists: WorkSet::new(context.engine.endpoint().to_string()),
            is_listing: false,
            has_list_failed: false,
            has_list_gaps: false,
            reports_skipped: tail.is_some_and(|lines| lines > 0) && criteria.filters_content(),
            older_checks: WorkSet::new(access.endpoint()),
            pending_checks: 0,
            pending: Vec::new(),
            context,
            access,
            criteria,
            tail,
            follow,
        }
    }

    /// Sends the lines to `output`, and returns the number of logs that could not be read in full.
    /// While following, one of the `managers` of `swarm` replaces a manager that is lost.
    pub(super) async fn run(
        mut self,
        managers: &[Connector],
        swarm: &str,
        output: &mpsc::Sender<LogEvent>,
    ) -> usize {
        let first_refresh = tokio::time::Instant::now() + TASK_REFRESH_INTERVAL;
        let mut refresh = tokio::time::interval_at(first_refresh, TASK_REFRESH_INTERVAL);
        refresh.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let replace = |current: &Engine| {
            Box::pin(wait_for_replacement(current.clone(), managers.to_vec(), swarm.to_owned()))
        };
        let mut replacement = replace(&self.context.engine);

        // The context starts with the first task list.
        let logs =
            self.context.tasks(Vec::new(), self.follow, &mut self.unreadable, &mut self.pending);
        self.announce(&logs);
        self.tails.set(&self.access, &self.sender, VIEW, &logs);

        while self.flush(output).await && !self.has_read_all() {
            let wait_started_at = Instant::now();
            let needs_list = !self.is_listing && self.follow;
            let checks_silence = !self.follow;
            tokio::select! {
                _ = refresh.tick(), if needs_list => self.request_tasks(),
                Some(listed) = self.lists.next() => self.handle_tasks(listed.and_then(|l| l)).await,
                manager = &mut replacement, if self.follow => {
                    replacement = replace(&manager.engine);
                    self.switch_manager(manager.engine, (&*manager.probe.info.manager_id).into());
                    refresh.reset_immediately();
                }
                Some(found) = self.older_checks.next() => self.finish_check(found.unwrap_or(true)),
                () = tokio::time::sleep(SILENCE_CHECK_INTERVAL), if checks_silence => {
                    let waited = wait_started_at.elapsed().min(SILENCE_CHECK_INTERVAL * 2);
                    self.silence.add_wait_time(waited);
                }
                event = self.receiver.recv() => {
                    let waited = wait_started_at.elapsed().min(SILENCE_CHECK_INTERVAL);
                    self.silence.add_wait_time(waited);
                    let Some(SessionEvent::Cluster(_, event)) = event else { break };
                    self.handle_event(event);
                }
            }

            if !self.follow {
                self.give_up_on_silent_logs();
            }
        }

        // An incomplete task list counts as one missing log.
        self.unreadable.len() + usize::from(self.has_list_gaps)
    }

    fn has_read_all(&self) -> bool {
        !self.follow && self.silence.is_empty() && self.pending_checks == 0
    }

    fn since(&self) -> Option<Timestamp> {
        self.criteria.since.map(Timestamp::from_nanos)
    }

    /// Passes on the pending events. Returns false if nobody receives them anymore.
    async fn flush(&mut self, output: &mpsc::Sender<LogEvent>) -> bool {
        for event in std::mem::take(&mut self.pending) {
            if output.send(event).await.is_err() {
                return false;
            }
        }
        true
    }

    fn request_tasks(&mut self) {
        // The engine rejects a filter that names a removed service.
        let may_have_other_services = self.has_list_failed
            || self.context.services.has_removed()
            || (self.context.list + 1).is_multiple_of(TASK_LISTS_PER_SERVICE_LIST);
        self.lists.spawn(self.context.list(may_have_other_services));
        self.is_listing = true;
    }

    /// Starts reading the logs of the listed tasks. A list that has failed is requested again later.
    async fn handle_tasks(&mut self, listed: Result<Vec<Delta>, EngineError>) {
        self.is_listing = false;
        self.has_list_failed = listed.is_err();
        let Ok(deltas) = listed else {
            _ = prompt_for_manager(&[self.context.engine.connector().clone()]).await;
            return;
        };

        let logs = self.context.tasks(deltas, self.follow, &mut self.unreadable, &mut self.pending);
        self.tails.set(&self.access, &self.sender, VIEW, &logs);
    }

    /// Reports the logs of the first task list, and what they don't cover.
    fn announce(&mut self, logs: &[FollowedLog]) {
        let warning = self.context.incomplete_list_warning();
        self.has_list_gaps = warning.is_some();
        self.pending.extend(warning);
        self.pending.extend(self.context.pruning_warnings(&self.criteria));

        let ids = Vec::from_iter(logs.iter().filter_map(|log| log.source.task().cloned()));
        self.silence.start(ids.iter().cloned());
        self.pending.push(LogEvent::Started(ids));
    }

    fn switch_manager(&mut self, engine: Engine, node: NodeId) {
        self.pending.push(LogEvent::Warning(format!(
            "{} is not responding. Continuing with {}.",
            self.access.endpoint(),
            engine.endpoint()
        )));
        self.access.use_manager(engine.clone(), node);
        self.context.engine = engine;

        // The next task list resumes each log after its last line.
        self.tails.pause();
        self.lists = WorkSet::new(self.access.endpoint());
        self.is_listing = false;
    }

    fn finish_check(&mut self, has_older_lines: bool) {
        self.pending_checks -= 1;
        if has_older_lines && std::mem::take(&mut self.reports_skipped) {
            let lines = pluralize(self.tail.unwrap_or(0), "line", "lines");
            self.pending.push(LogEvent::Warning(format!(
                "Only the last {lines} of each task were searched. --tail all searches the rest."
            )));
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Lines(_, LogSourceId::Task(task), frames) => self.handle_lines(task, frames),
            Event::LogError(_, LogSourceId::Task(task), Some(SourceError::Truncated(reason))) => {
                let name = self.context.name(&task);
                self.pending.push(LogEvent::Warning(format!("{name}: {reason}")));
            }
            Event::LogError(_, LogSourceId::Task(task), Some(error)) => {
                // Without `follow`, do not wait for an unreadable log.
                self.silence.close(&task);
                self.report_unreadable(task, error.to_string());
            }
            Event::LogError(_, LogSourceId::Task(task), None) => {
                self.unreadable.remove(&task);
            }
            Event::LogGap(_, LogSourceId::Task(task), from, to) => {
                let name = self.context.name(&task);
                let secs = from.nanos_until(to) as f64 / 1e9;
                self.pending.push(LogEvent::Warning(format!("{name}: {secs:.1} s gap in the log")));
            }
            Event::LogEnd(_, LogSourceId::Task(task)) => self.handle_end(task),
            _ => {}
        }
    }

    fn handle_lines(&mut self, task: TaskId, mut frames: Vec<LogFrame>) {
        self.silence.record_activity(&task);
        if frames.is_empty() {
            return;
        }
        if self.follow {
            self.unreadable.remove(&task);
        }

        let since = self.since();
        let read = self.reads.entry(task.clone()).or_insert_with(|| TaskRead {
            selector: Selector::new(self.criteria.clone()),
            oldest: frames.first().and_then(|frame| frame.at),
            lines: 0,
            entries: 0,
        });

        // Enforce the limit here, because an engine may ignore it and keep sending.
        let max_lines = self.tail.filter(|_| !self.follow);
        if let Some(max_lines) = max_lines {
            frames.truncate(max_lines - read.lines);
        }
        let was_full = Some(read.entries) >= self.tail;
        read.lines += frames.len();
        read.entries += frames.iter().map(|frame| entry_count(frame.text.len())).sum::<usize>();

        // A log that fills its tail may have matches before it.
        if self.reports_skipped && !was_full && Some(read.entries) >= self.tail {
            let manager = self.context.engine.clone();
            self.older_checks.spawn(has_older_lines(manager, task.clone(), since, read.oldest));
            self.pending_checks += 1;
        }

        let mut lines = Vec::new();
        for frame in frames {
            read.selector.push(frame.into(), &mut lines);
        }
        self.pending.push(self.context.lines(task.clone(), lines, read.selector.position()));

        if max_lines == Some(read.lines) {
            self.silence.close(&task);
            self.pending.push(LogEvent::Idle(task));
        }
    }

    fn handle_end(&mut self, task: TaskId) {
        self.silence.close(&task);
        self.unreadable.remove(&task);

        // A whole log that starts later than its task has lost lines that a filter might match.
        let read = self.reads.remove(&task);
        let whole_log =
            read.filter(|read| self.since().is_none() && Some(read.entries) < self.tail);
        let store = &self.context.store;
        let expected_by = store.task(&task).and_then(|task| store.first_line_expected_by(task));
        if let Some(start) = whole_log.and_then(|read| read.oldest)
            && self.criteria.filters_content()
            && expected_by.is_some_and(|expected_by| start > expected_by)
        {
            self.pending.push(self.context.rotation_warning(&task, start));
        }

        self.pending.push(LogEvent::Idle(task));
    }

    fn give_up_on_silent_logs(&mut self) {
        let has_known_cause = |task: &TaskId| self.context.silence_reason(task).is_some();
        for overdue in self.silence.overdue(self.criteria.since.is_some(), has_known_cause) {
            match overdue {
                Overdue::Release(task) => self.pending.push(LogEvent::Idle(task)),
                Overdue::Unreadable(task) => {
                    self.report_unreadable(task, NODE_NOT_RESPONDING.to_owned())
                }
            }
        }
    }

    /// Reports that a log can't be read. If its node is down, that replaces `reason`.
    fn report_unreadable(&mut self, task: TaskId, reason: String) {
        let reason = self.context.silence_reason(&task).unwrap_or(reason);
        self.pending.push(LogEvent::Idle(task.clone()));
        self.pending.extend(self.context.record_unreadable(&mut self.unreadable, task, reason));
    }
}

/// How much of a task's log has been read.
struct TaskRead {
    selector: Selector,
    oldest: Option<Timestamp>,
    lines: usize,
    /// The number of lines as the engine counts them for `tail`.
    entries: usize,
}

/// Returns false only if the task's log is known to have no line from `since` to before `oldest`.
async fn has_older_lines(
    manager: Engine,
    task: TaskId,
    since: Option<Timestamp>,
    oldest: Option<Timestamp>,
) -> bool {
    let first_line = async {
        let request = LogRequest { follow: false, tail: None, since };
        let mut stream = manager.task_logs(&task, request).await.ok()?;
        loop {
            if let Some(frame) = stream.next().await.ok()??.first() {
                return frame.at;
            }
        }
    };
    let first = tokio::time::timeout(OLDER_LINES_TIMEOUT, first_line).await.ok().flatten();
    first.is_none() || first < oldest
}
