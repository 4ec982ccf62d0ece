//! Finds the kinds of line that have appeared or stopped within the period that was read.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Period, Timestamp,
    evidence::{Fact, Observation, QuotedLine},
    logs::{GroupKind, LogLevel, Recurrence, Run, host_in, variant_key},
};

use super::{Baseline, LogScan, LoggedError, Novelty, ServiceErrors, TaskLog, Trigger};
use crate::facts::periods::QUIET_PERIOD;

const MAX_NEW_LINES: usize = 60;
const MAX_STOPPED_LINES: usize = 10;
const MINUTE: i64 = 60_000_000_000;
/// A line is absent once it has been missing for this many of its usual intervals.
const MISSED_INTERVALS: i64 = 8;
/// The number of occurrences, over at least a minute, that make a line steady.
const MIN_STEADY_COUNT: u64 = 10;
/// The shortest time without a line or an error from which its absence means anything.
const MIN_ABSENCE: i64 = MINUTE / 4;
/// The same time in usual intervals, where another line supports the conclusion.
const MIN_MISSED_INTERVALS: i64 = 3;
/// How long a service must have worked for its silence to be more than the end of a job.
const MIN_CONTINUOUS_WORK: i64 = 2 * MINUTE;
/// The lines about one job can lie this far apart.
const JOB_DURATION: i64 = MINUTE / 60;

/// The part of the period that the logs of a service cover.
#[derive(Clone, Debug, Default)]
pub(super) struct LogReach {
    /// The start of the oldest log that could be read.
    pub start: Option<Timestamp>,
    pub sampled_since: Option<Timestamp>,
    pub skipped_after: Option<Timestamp>,
    pub moment: Option<Timestamp>,
    /// The [`LogScan::gaps`] of each running task.
    pub gaps: Vec<Vec<Period>>,
}

impl LogReach {
    pub fn add(&mut self, log: &TaskLog, scan: &LogScan) {
        // A manager responds with an empty log for a container that has been removed.
        if scan.failure.is_none() && (log.is_running || scan.oldest.is_some()) {
            self.start = self.start.into_iter().chain(log.since.max(Some(log.created_at))).min();
        }
        self.sampled_since = self.sampled_since.max(scan.oldest.filter(|_| scan.is_sample));
        self.skipped_after = self.skipped_after.into_iter().chain(scan.skipped_after).min();
        if log.is_running {
            self.gaps.push(scan.gaps.clone());
        }
    }

    /// Returns the time up to which any log was read, in a period that lasts until `end`.
    pub fn read_until(&self, end: Timestamp) -> Timestamp {
        let ends = self.gaps.iter().map(|gaps| match gaps.last() {
            Some(gap) if gap.to >= end => gap.from,
            _ => end,
        });
        ends.max().unwrap_or(end)
    }

    /// Returns the longest time for which one log was not read after `at`, in nanoseconds.
    fn unread_after(&self, at: i64) -> i64 {
        let length = |gap: &Period| (gap.to.nanos() - gap.from.nanos().max(at)).max(0);
        self.gaps.iter().map(|gaps| gaps.iter().map(length).sum()).max().unwrap_or(0)
    }

    fn first_line(&self) -> Option<Timestamp> {
        self.start.map(|start| self.sampled_since.unwrap_or(start))
    }

    /// Returns the time from which a line can be called new.
    /// A busy log shows its usual lines sooner.
    pub fn comparable_since(&self) -> Option<Timestamp> {
        let baseline = if self.sampled_since.is_some() { 2 } else { 30 };
        Some(self.first_line()?.saturating_add(Duration::from_secs(baseline)))
    }
}

impl ServiceErrors {
    fn lines(&self) -> impl Iterator<Item = &LoggedError> {
        let all = self.errors.iter().chain(&self.warnings).chain(&self.infos);
        all.filter(|line| !line.kind.is_request() && line.trigger == Trigger::Unknown)
    }

    pub(super) fn release_line(&self) -> Option<QuotedLine> {
        // A line that first appears much later may have nothing to do with the release.
        let first_by = self.released_at.or(self.reach.start)?.add_nanos(MINUTE);
        let own = self.lines().filter(|line| line.is_only_in_release && line.first <= first_by);
        own.max_by_key(|line| (line.level(), line.last)).map(LoggedError::quoted)
    }

    /// Joins the `lines` that differ only in a path, a URL or an ID.
    pub(super) fn merge_variants(&self, lines: &[LoggedError]) -> Vec<LoggedError> {
        let mut merged = Vec::<LoggedError>::new();
        let mut positions = HashMap::new();
        for line in lines {
            // The rules need to know which path, router or server has failed.
            let is_distinct = line.kind.is_request() || line.proxy_object().is_some();
            let key =
                if is_distinct { line.pattern.to_string() } else { variant_key(&line.pattern) };
            // A usual error must not hide a variant that has begun to recur.
            let is_new_series = line.count >= 3 && self.new_run(line).is_some();
            let key = (key, line.stated().host, is_new_series, line.is_harmless());
            let position = *positions.entry(key).or_insert(merged.len());
            match merged.get_mut(position) {
                Some(known) => known.add_variant(line),
                None => merged.push(line.clone()),
            }
        }
        merged
    }

    pub(super) fn line_changes(&self) -> Vec<Observation> {
        let moment = self.reach.moment.unwrap_or(*self.period.end()).nanos();
        let mut new =
            Vec::from_iter(self.lines().filter_map(|line| Some((line, self.new_run(line)?))));
        new.shared_sort_by_key(|(line, run)| {
            (
                run.first.abs_diff(moment) > 15 * MINUTE as u64,
                Reverse(line.level()),
                run.first.abs_diff(moment),
            )
        });
        new.truncate(MAX_NEW_LINES);
        let usual = self
            .lines()
            .filter(|line| self.new_run(line).is_none())
            .map(|line| line.pattern.to_string());
        let usual = Baseline::of_patterns(usual.collect());
        new.retain(|(line, _)| !usual.contains(&line.pattern));
        let others =
            self.lines().filter(|line| new.iter().all(|(known, _)| !std::ptr::eq(*known, *line)));
        let recurring = others.filter_map(|line| self.describe_recurring(line)).take(MAX_NEW_LINES);
        let new = new.iter().map(|(line, run)| self.describe_new(line, *run));
        new.chain(recurring).chain(self.stopped_lines()).collect()
    }

    /// Describes an error that isn't new, unless it may be one that the service always logs.
    fn describe_recurring(&self, line: &LoggedError) -> Option<Observation> {
        let is_current = line.count > 1 && !line.recurrence.has_ceased(self.period.end().nanos());
        let resumed_at = Timestamp::from_nanos(line.recurrence.resumed_at()?);
        let read_from = self.reach.sampled_since.unwrap_or(*self.period.start());
        let stands_out =
            || read_from.age(resumed_at) >= QUIET_PERIOD || line.stated().kind.is_some();
        (line.kind != GroupKind::Info && is_current && stands_out()).then(|| Observation {
            line: Some(line.quoted()),
            ..Observation::state(Fact::RecurringLine { level: line.level(), count: line.count })
        })
    }

    fn continues(&self, line: &LoggedError, run: Run) -> bool {
        // Count seconds instead of lines, so that a single burst doesn't look like a recurrence.
        let seconds = line.recurrence.times().iter().filter(|at| **at >= run.first).count();
        seconds >= 3 && !line.recurrence.has_ceased(self.period.end().nanos())
    }

    /// Returns the occurrences of `line`, if the log shows that it was absent before them.
    fn new_run(&self, line: &LoggedError) -> Option<Run> {
        let runs = line.recurrence.runs();
        let is_error = line.kind == GroupKind::Error;
        let all = runs.iter().copied().reduce(Run::join)?;
        // An earlier outage doesn't make an error usual, but regular bursts do.
        let latest = line.recurrence.resumed_at().and_then(|at| line.recurrence.run_from(at));
        let has_returned = |run: &Run| {
            is_error
                && self.continues(line, *run)
                && runs.iter().filter(|old| old.first < run.first).count() <= 2
        };
        let run = latest.filter(has_returned).unwrap_or(all);
        let absence = run.first - self.reach.first_line()?.nanos();
        let was_absent = run.first >= self.reach.comparable_since()?.nanos()
            && absence >= (MISSED_INTERVALS * run.mean_interval()).min(10 * MINUTE);
        let is_routine = line.is_part_of_restart
            && !(is_error && (line.novelty == Novelty::New || self.continues(line, run)));
        (was_absent && !is_routine).then_some(run)
    }

    /// Returns true if the log shows that `error` was absent before its current episode.
    pub(super) fn shows_onset(&self, error: &LoggedError) -> bool {
        self.new_run(error).is_some() || self.has_displaced_work(error)
    }

    fn ordinary_lines(&self) -> impl Iterator<Item = &Recurrence> {
        self.lines().filter(|line| line.kind == GroupKind::Info).map(|line| &line.recurrence)
    }

    /// Returns true if an ordinary line was logged steadily until `error` took its place.
    pub(super) fn has_displaced_work(&self, error: &LoggedError) -> bool {
        let error = &error.recurrence;
        let end = self.period.end().nanos();
        // The error would have occurred in a period of this length if it had always been there.
        let lead = (MIN_MISSED_INTERVALS * error.usual_interval()).max(MINUTE / 6);
        self.ordinary_lines().any(|line| {
            let (Some(run), [_, _, .., last]) = (line.runs().first(), line.times()) else {
                return false;
            };
            let max_pause = (MIN_MISSED_INTERVALS * line.usual_interval()).max(MIN_ABSENCE);
            run.first <= last - lead
                && end - last - self.reach.unread_after(*last) > max_pause
                && !error.occurs_within(last - lead..=last - JOB_DURATION)
                && error.occurs_within(last - JOB_DURATION..=last + max_pause.max(lead))
                && !self.traffic.has_success_since(last + max_pause)
        })
    }

    /// Returns true if the service worked without a pause for as far back as its log was read, and
    /// has logged nothing since the first occurrence of `error`. A job that ends with an error
    /// differs in that it also has a start.
    pub(super) fn has_ended_work(&self, error: &LoggedError) -> bool {
        let is_complete = self.unread.is_empty() && self.reach.gaps.iter().all(Vec::is_empty);
        let Some(read_from) = self.reach.first_line() else { return false };
        if !is_complete || error.kind != GroupKind::Error || error.trigger != Trigger::Unknown {
            return false;
        }

        let failed_at = error.first.nanos();
        let has_later_line = self.lines().any(|line| line.last.nanos() > failed_at + JOB_DURATION);
        if has_later_line || !self.traffic.since(failed_at + JOB_DURATION).is_empty() {
            return false;
        }

        let silence = self.period.end().nanos() - failed_at;
        self.ordinary_lines().any(|line| {
            let Some(run) = line.runs().iter().copied().reduce(Run::join) else { return false };
            let max_pause = (MISSED_INTERVALS * run.mean_interval()).max(MINUTE / 2);
            let has_paused =
                line.runs().windows(2).any(|two| two[1].first - two[0].last > max_pause);
            let was_continuous = run.count >= MIN_STEADY_COUNT
                && run.last - run.first >= MIN_CONTINUOUS_WORK
                && run.first - read_from.nanos() <= max_pause.max(MINUTE)
                && !has_paused;
            was_continuous && failed_at - run.last <= max_pause && silence >= max_pause
        })
    }

    /// Returns true if `error` is overdue, and an ordinary line has taken its place. That shows the
    /// end of a slow series much sooner than its absence alone.
    pub(super) fn has_work_resumed(&self, error: &LoggedError) -> bool {
        let error = &error.recurrence;
        let [.., third_last, previous, last] = *error.times() else { return false };
        let end = self.period.end().nanos();
        // The pauses between retries often grow.
        let interval = error.usual_interval().max(last - previous);
        end - last > (MIN_MISSED_INTERVALS * interval).max(MIN_ABSENCE)
            && self.ordinary_lines().any(|line| {
                line.occurs_within(last + JOB_DURATION..=end)
                    && !line.occurs_within(third_last..=last)
            })
    }

    fn describe_new(&self, line: &LoggedError, run: Run) -> Observation {
        let peer = host_in(&line.message).or_else(|| line.stated().host);
        // The host in an ordinary line is usually a client, and not a server that has failed.
        let peer = peer.filter(|_| line.kind != GroupKind::Info);
        Observation {
            fact: Fact::NewLine {
                level: line.level(),
                count: run.count,
                peer,
                has_returned: run.count < line.count,
            },
            began_at: Some(Timestamp::from_nanos(run.first)),
            ended_at: (!self.continues(line, run)).then_some(line.last),
            line: Some(line.quoted()),
        }
    }

    fn stopped_lines(&self) -> Vec<Observation> {
        // The lines may be in a log, or in a part of one, that was not read.
        if !self.unread.is_empty() || self.reach.gaps.iter().any(|gaps| !gaps.is_empty()) {
            return Vec::new();
        }
        let requests =
            Recurrence::from_iter(self.traffic.requests.iter().map(|request| request.at));
        let no_requests = self.pause(&requests, |per_minute| Fact::StoppedRequests { per_minute });
        // An error that has stopped doesn't explain an incident.
        let mut steady = Vec::from_iter(self.lines().filter(|line| line.kind == GroupKind::Info));
        steady.shared_sort_by_key(|line| Reverse(line.count));
        let stopped = steady.into_iter().filter_map(|line| {
            let pause =
                self.pause(&line.recurrence, |per_minute| Fact::StoppedLine { per_minute })?;
            Some(Observation { line: Some(line.quoted()), ..pause })
        });
        no_requests.into_iter().chain(stopped).take(MAX_STOPPED_LINES).collect()
    }

    /// Returns the pause in a steady `event` that is closest to the moment, or else the last one.
    fn pause(&self, event: &Recurrence, fact: fn(u64) -> Fact) -> Option<Observation> {
        let runs = event.runs();
        let end = self.reach.skipped_after.unwrap_or(*self.period.end());
        let mut steady = None;
        let mut pauses = Vec::new();
        for (index, run) in runs.iter().enumerate() {
            let so_far = steady.map_or(*run, |steady: Run| steady.join(*run));
            let resumed_at = runs.get(index + 1).map(|next| next.first);
            let length = resumed_at.unwrap_or(i64::MAX).min(end.nanos()) - run.last;
            let is_pause = so_far.count >= 3
                && length > (MISSED_INTERVALS * so_far.mean_interval()).max(MINUTE / 2);
            steady = (!is_pause).then_some(so_far);
            if is_pause && so_far.count >= MIN_STEADY_COUNT && so_far.last - so_far.first >= MINUTE
            {
                pauses.push((so_far, resumed_at));
            }
        }
        let moment = self.reach.moment.unwrap_or(end).nanos();
        let (run, resumed_at) =
            pauses.into_iter().min_by_key(|(run, _)| run.last.abs_diff(moment))?;
        Some(Observation {
            fact: fact((MINUTE / run.mean_interval().max(1)).unsigned_abs()),
            began_at: Some(Timestamp::from_nanos(run.last + run.mean_interval())),
            ended_at: resumed_at.map(Timestamp::from_nanos),
            line: None,
        })
    }
}

impl LoggedError {
    fn add_variant(&mut self, other: &Self) {
        self.count += other.count;
        self.first = self.first.min(other.first);
        self.last = self.last.max(other.last);
        self.recurrence.merge(&other.recurrence);
        self.is_part_of_restart &= other.is_part_of_restart;
        self.only_on.take_if(|node| other.only_on.as_ref() != Some(node));
        if other.novelty == Novelty::Old {
            self.novelty = Novelty::Old;
        }
    }

    fn level(&self) -> LogLevel {
        match self.kind {
            GroupKind::Info => LogLevel::Info,
            GroupKind::Warning => LogLevel::Warning,
            _ => LogLevel::Error,
        }
    }

    fn quoted(&self) -> QuotedLine {
        QuotedLine {
            text: self.stated().line,
            task: self.example_task.clone(),
            at: self.example_at,
        }
    }
}
