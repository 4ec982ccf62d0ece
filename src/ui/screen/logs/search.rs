//! Extends the log pane beyond its loaded lines: the matches in the history, and the lines around
//! a time.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
};

use skep_base::text::truncate_middle;
use skep_cluster::{
    Store, Timestamp,
    logs::{
        Buffer, Criteria, Histogram, Line, LineKind, LogLevel, MAX_LINE_BYTES, RawLine,
        SelectedLine,
    },
};
use skep_session::{INITIAL_TAIL, LogSearch, LogSourceId, SearchUpdate, SearchedLog, Token};

use super::pane::{LogPane, Seek, reason_for_no_log};

/// The number of lines that an excerpt has on each side of its time, for each log.
const EXCERPT_LINES: usize = 300;
/// The sequence numbers of fetched lines start here, far above those of followed lines.
const FETCHED_SEQ: u64 = 1 << 62;

/// A search that the session runs, and its progress.
#[derive(Debug)]
pub struct Search {
    token: Token,
    pub request: LogSearch,
    pub scans: BTreeMap<LogSourceId, Scan>,
    pub is_canceled: bool,
    /// The times in the period before which tasks were pruned, and before which a log was rotated.
    pub pruned_before: Option<Timestamp>,
    pub rotated_before: Option<Timestamp>,
}

/// The progress of a search in one log. Times are in nanoseconds, and 0 if unknown.
#[derive(Debug, Default)]
pub struct Scan {
    /// The time of the first line that was read.
    pub oldest: i64,
    /// The search has delivered the matches up to this time.
    pub position: i64,
    pub result: Option<Result<(), String>>,
}

impl Search {
    fn new(token: Token, criteria: Criteria, logs: Vec<LogSourceId>, store: &Store) -> Self {
        let tasks = logs.iter().filter_map(|source| store.task(source.task()?));
        let pruned_before = store
            .pruned_before(tasks)
            .filter(|at| Some(at.nanos()) > criteria.anchor.or(criteria.since));
        let mut request = LogSearch { criteria, ..LogSearch::default() };
        let mut scans = BTreeMap::new();
        for source in logs {
            let result = reason_for_no_log(store, &source).map(Err);
            if result.is_none() {
                request.logs.push(SearchedLog::new(source.clone(), store));
            }
            scans.insert(source, Scan { result, ..Scan::default() });
        }
        Self { token, request, scans, is_canceled: false, pruned_before, rotated_before: None }
    }

    pub fn is_running(&self) -> bool {
        !self.is_canceled && self.scans.values().any(|scan| scan.result.is_none())
    }

    /// Returns the number of logs that were searched in full.
    pub fn complete_count(&self) -> usize {
        self.scans.values().filter(|scan| scan.result == Some(Ok(()))).count()
    }

    /// Records an update, and returns its lines.
    fn record(&mut self, source: &LogSourceId, update: SearchUpdate) -> Vec<SelectedLine> {
        let Some(scan) = self.scans.get_mut(source).filter(|_| !self.is_canceled) else {
            return Vec::new();
        };
        match update {
            SearchUpdate::Progress { lines, oldest, position } => {
                scan.oldest = oldest;
                scan.position = position;
                lines
            }
            SearchUpdate::Rotated(start) => {
                self.rotated_before = self.rotated_before.max(Some(start));
                Vec::new()
            }
            SearchUpdate::Finished(result) => {
                scan.result = Some(result);
                Vec::new()
            }
        }
    }
}

/// The lines that pass the filter, from the history and from the followed streams.
#[derive(Debug)]
pub struct Matches {
    pub search: Search,
    /// The newest matches.
    pub buffer: Buffer<LogSourceId>,
    /// All matches, including those that the buffer has evicted.
    pub histogram: Histogram,
    /// The fingerprints of the followed matches that the search has yet to reach.
    loaded: HashMap<u64, usize>,
}

impl Matches {
    /// Adds copies of followed lines, unless the search has already delivered them.
    pub(super) fn add_followed<'l>(&mut self, lines: impl Iterator<Item = &'l Line<LogSourceId>>) {
        let mut copies = Vec::new();
        for line in lines {
            if line.kind != LineKind::Ruler {
                let scan = self.search.scans.get(&line.source);
                if scan.is_some_and(|scan| line.at != 0 && line.at <= scan.position) {
                    continue;
                }
                if !self.search.is_canceled && scan.is_some_and(|scan| scan.result.is_none()) {
                    *self
                        .loaded
                        .entry(fingerprint(&line.source, line.at, &line.text))
                        .or_default() += 1;
                }
                self.histogram.add(line.at, line.severity == LogLevel::Error);
            }
            copies.push(line.clone());
        }
        self.buffer.insert(copies);
    }

    fn add_found(&mut self, source: &LogSourceId, update: SearchUpdate) {
        let mut lines = self.search.record(source, update);
        lines.retain(|SelectedLine { line: RawLine { at, text, .. }, .. }| {
            let text = String::from_utf8_lossy(text);
            let key = fingerprint(source, *at, &truncate_middle(&text, MAX_LINE_BYTES));
            let loaded = self.loaded.get_mut(&key).filter(|count| **count > 0);
            loaded.map(|count| *count -= 1).is_none()
        });
        for SelectedLine { line, role, .. } in &lines {
            self.histogram.add(line.at, role.level == LogLevel::Error);
        }
        self.buffer.extend_selected(source, &lines);
    }
}

fn fingerprint(source: &LogSourceId, at: i64, text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (source, at, text).hash(&mut hasher);
    hasher.finish()
}

/// The unfiltered lines around one time.
#[derive(Debug)]
pub struct Excerpt {
    pub at: Timestamp,
    /// If set, the excerpt has only the lines of this log.
    pub only: Option<LogSourceId>,
    /// The search for the lines, which is `None` until the next refresh.
    pub search: Option<Search>,
    pub buffer: Buffer<LogSourceId>,
    /// The period in which no log has a gap. Lines outside it are hidden.
    period: (i64, i64),
    /// The cursor to restore when the excerpt closes.
    previous_cursor: Option<u64>,
}

impl Excerpt {
    fn add_found(&mut self, source: &LogSourceId, update: SearchUpdate) {
        let Some(search) = &mut self.search else { return };
        let lines = search.record(source, update);
        let before = lines.iter().take_while(|line| !line.is_match).count();
        if let Some(first) = lines.first().filter(|_| before >= EXCERPT_LINES) {
            self.period.0 = self.period.0.max(first.line.at);
        }
        if let Some(last) = lines.last().filter(|_| lines.len() - before > EXCERPT_LINES) {
            self.period.1 = self.period.1.min(last.line.at);
        }
        self.buffer.extend(source, lines.into_iter().map(|selected| selected.line), |_| true);
        self.buffer.refilter();
        let period = self.period.0..=self.period.1;
        self.buffer.filter_batch(usize::MAX, |line| period.contains(&line.at));
    }
}

impl LogPane {
    /// Returns the buffer that is on screen.
    pub fn buffer(&self) -> &Buffer<LogSourceId> {
        match (&self.excerpt, &self.matches) {
            (Some(excerpt), _) => &excerpt.buffer,
            (None, Some(matches)) => &matches.buffer,
            (None, None) => &self.followed,
        }
    }

    /// Returns the time before which the followed lines may have gaps, or `None` if they have none.
    pub fn loaded_since(&self) -> Option<i64> {
        let logs = self.tasks.iter().filter(|_| !self.exhausted || self.is_loading_older());
        let cuts = logs.filter_map(|log| self.followed.cut_off_at(&log.source, INITIAL_TAIL));
        let evicted = self.followed.lines().front().filter(|_| self.followed.dropped() > 0);
        cuts.chain(evicted.map(|line| line.at)).max()
    }

    /// Starts the searches that the filter and the cursor need. `is_typing` defers the search of
    /// the history until the filter is complete.
    pub fn start_searches(&mut self, store: &Store, last_token: &mut Token, is_typing: bool) {
        let mut new_token = || {
            last_token.0 += 1;
            *last_token
        };
        if is_typing {
            // Pressing Enter again repeats a search that was incomplete.
            let search = self.matches.as_ref().map(|matches| &matches.search);
            if search.is_some_and(|s| !s.is_running() && s.complete_count() < s.scans.len()) {
                self.update_filter(|_| {});
            }
        } else if self.matches.is_none() && self.filter.needs_search() && !self.tasks.is_empty() {
            self.search_history(store, new_token());
        }
        if let (Some(Seek::Time(at)), None, None) = (&self.seek, &self.excerpt, &self.matches)
            && self.loaded_since().is_some_and(|since| at.nanos() < since)
        {
            self.open_excerpt(*at, None);
        }
        if self.excerpt.as_ref().is_none_or(|excerpt| excerpt.search.is_some()) {
            return;
        }
        self.register_unfollowed(store);
        let all_logs = self.all_logs().cloned().collect();
        if let Some(excerpt) = &mut self.excerpt {
            let anchor = Some(excerpt.at.nanos());
            let lines = EXCERPT_LINES;
            let criteria = Criteria { anchor, before: lines, after: lines, ..Criteria::default() };
            let logs: Vec<_> = excerpt.only.clone().map_or(all_logs, |source| vec![source]);
            excerpt.search = Some(Search::new(new_token(), criteria, logs, store));
        }
    }

    fn all_logs(&self) -> impl Iterator<Item = &LogSourceId> {
        self.tasks.iter().map(|log| &log.source).chain(&self.unfollowed)
    }

    fn search_history(&mut self, store: &Store, token: Token) {
        self.register_unfollowed(store);
        let logs =
            self.all_logs().filter(|log| self.filter.includes_source(log)).cloned().collect();
        let search = Search::new(token, self.filter.criteria(), logs, store);
        let buffer = Buffer::numbered_after(FETCHED_SEQ);
        let histogram = Histogram::default();
        let mut matches = Matches { search, buffer, histogram, loaded: HashMap::new() };
        matches.add_followed(self.followed.lines().iter().filter(|line| line.passes));
        self.matches = Some(matches);
    }

    /// Returns the searches that the session should be running.
    pub fn running_searches(&self) -> impl Iterator<Item = (Token, &LogSearch)> {
        let matches = self.matches.as_ref().map(|matches| &matches.search);
        let searches = matches.into_iter().chain(self.excerpt.iter().flat_map(|e| &e.search));
        searches.filter(|search| search.is_running()).map(|search| (search.token, &search.request))
    }

    /// Applies an update from the search with this token, if that search is still current.
    pub fn push_search_update(&mut self, token: Token, source: &LogSourceId, update: SearchUpdate) {
        if let Some(matches) = self.matches.as_mut().filter(|m| m.search.token == token) {
            matches.add_found(source, update);
        } else if let Some(excerpt) = &mut self.excerpt
            && excerpt.search.as_ref().is_some_and(|search| search.token == token)
        {
            excerpt.add_found(source, update);
        }
    }

    /// Shows the lines around `at`, from one log or from all.
    pub fn open_excerpt(&mut self, at: Timestamp, only: Option<LogSourceId>) {
        self.close_excerpt();
        let buffer = Buffer::numbered_after(2 * FETCHED_SEQ);
        let period = (i64::MIN, i64::MAX);
        let previous_cursor = self.cursor;
        self.excerpt = Some(Excerpt { at, only, search: None, buffer, period, previous_cursor });
        self.follow();
        self.seek = Some(Seek::Time(at));
    }

    /// Returns from an excerpt. Returns false if none is open.
    pub(super) fn close_excerpt(&mut self) -> bool {
        let Some(excerpt) = self.excerpt.take() else { return false };
        self.follow();
        self.cursor = excerpt.previous_cursor;
        self.expanded.retain(|seq| *seq < 2 * FETCHED_SEQ);
        true
    }

    /// Stops the search of the history, and keeps its matches. Returns false if none is running.
    pub(super) fn cancel_search(&mut self) -> bool {
        let search = self.matches.as_mut().map(|matches| &mut matches.search);
        search.filter(|search| search.is_running()).map(|s| s.is_canceled = true).is_some()
    }

    /// Returns to the followed lines.
    pub(super) fn close_searches(&mut self) {
        self.close_excerpt();
        self.matches = None;
        self.expanded.retain(|seq| *seq < FETCHED_SEQ);
        if self.cursor.max(self.anchor) > Some(FETCHED_SEQ) {
            self.follow();
        }
    }
}
