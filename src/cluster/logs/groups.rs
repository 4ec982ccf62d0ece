//! Groups the errors, the warnings and the failed requests of one log.

use std::{collections::HashMap, ops::RangeInclusive};

use skep_base::text::truncate_end;

use super::{
    ErrorGroup, GroupKind, GroupTable, Histogram, LineKind, LogLevel, ParsedLine, Quote, RawLine,
    Recurrence, Request, RequestLog, SplitRequests, TREND_CELLS, TraceTracker, ansi,
    credentials::hide_values,
    fields::value_of,
    line::{MAX_EXAMINED_BYTES, prefix_of},
    mask_credentials,
    pattern::{error_pattern, shape_of},
    record::Record,
    shorten,
    split_requests::without_request_id,
};

/// The maximum length of a group's example and of its message.
const MAX_EXAMPLE_CHARS: usize = 1_000;

/// The number of shapes at which they are merged into the groups.
const MAX_SHAPES: usize = 1_000;

/// The groups of a log.
#[derive(Clone, Debug, Default)]
pub struct ErrorGroups {
    /// The errors, including the failed requests for each path.
    pub errors: GroupTable,
    pub warnings: GroupTable,
    /// Empty unless [`ErrorGrouper::with_all_levels`] was used.
    pub infos: GroupTable,
    /// The failed requests for each status. They are complete, however many paths have failed.
    pub failed_requests: GroupTable,
    /// The number of requests with any status.
    pub requests: u64,
    pub request_log: RequestLog,
}

/// Groups the lines of one log, all of which must be passed in order.
#[derive(Debug)]
pub struct ErrorGrouper {
    period: RangeInclusive<i64>,
    /// For stdout and stderr, the trace state and the record that may not have ended yet.
    streams: [(TraceTracker, Option<Record>); 2],
    split_requests: SplitRequests,
    groups: ErrorGroups,
    /// The lines below the warning level by their shapes, if those lines are grouped.
    infos: Option<HashMap<u64, ErrorGroup>>,
}

impl ErrorGrouper {
    /// Creates a grouper whose trends cover `period`.
    pub fn new(period: RangeInclusive<i64>) -> Self {
        Self {
            period,
            streams: Default::default(),
            split_requests: Default::default(),
            groups: Default::default(),
            infos: None,
        }
    }

    /// Also groups the lines below the warning level.
    #[must_use]
    pub fn with_all_levels(self) -> Self {
        Self { infos: Some(HashMap::new()), ..self }
    }

    /// Processes the next line of the log.
    pub fn push(&mut self, raw: &RawLine) {
        // Validating is much faster than the lossy conversion.
        let text = str::from_utf8(&raw.text)
            .map_or_else(|_| String::from_utf8_lossy(&raw.text), Into::into);
        let state = ansi::last_state(text.trim_end());
        let text = ansi::strip_escapes(prefix_of(&state, MAX_EXAMINED_BYTES));
        let completed = self.split_requests.complete(&text);
        let rejected = self.split_requests.reject(&text);
        let rewritten = completed.or_else(|| without_request_id(&text));
        let line = ParsedLine::parse(rewritten.as_deref().unwrap_or(&text));
        for request in line.request.iter().chain(&rejected.as_deref().and_then(Request::parse)) {
            self.groups.requests += 1;
            self.groups.request_log.add(request, raw.at);
        }

        let (tracker, open) = &mut self.streams[usize::from(raw.kind == LineKind::Stderr)];
        let role = tracker.classify(&line);
        let failed_request = line.request.as_ref().filter(|request| request.is_server_error());
        if failed_request.is_none() && open.as_mut().is_some_and(|r| r.absorb(&line, role, raw.at))
        {
            return;
        }
        // An indented line can be an error by itself, but a frame without its first line is none.
        let min_level = if role.is_continuation { LogLevel::Error } else { LogLevel::Warning };
        if line.level < min_level {
            let is_detail = role.is_continuation
                || open.as_ref().is_some_and(|record| {
                    record.is_followed_at(raw.at) && line.level == LogLevel::None
                });
            if !is_detail && line.request.is_none() {
                self.count_info(&line, raw.at);
            }
            return;
        }
        // An application may log the cause of a failed request in the same line.
        let is_record = failed_request.is_none() || line.has_error_field();
        let finished = std::mem::replace(open, is_record.then(|| Record::new(&line, raw.at)));
        finished.into_iter().for_each(|record| self.count(&record));
        if let Some(request) = failed_request {
            self.count_failed_request(request, line.text, raw.at);
        }
    }

    /// Ends the log.
    pub fn finish(mut self) -> ErrorGroups {
        for (_, open) in std::mem::take(&mut self.streams) {
            open.into_iter().for_each(|record| self.count(&record));
        }
        self.merge_shapes();
        self.groups.errors.compact();
        self.groups.warnings.compact();
        self.groups
    }

    fn count_info(&mut self, line: &ParsedLine<'_>, at: i64) {
        let Some(shapes) = self.infos.as_mut().filter(|_| line.text.contains(char::is_alphabetic))
        else {
            return;
        };
        let shape = shape_of(line.text);
        if let Some(group) = shapes.get_mut(&shape) {
            group.count += 1;
            group.last = group.last.max(at);
            return group.recurrence.add(at);
        }
        if shapes.len() == MAX_SHAPES {
            self.merge_shapes();
        }
        let message = mask_credentials(&line.message()).map(hide_values);
        let group = self.occurrence(GroupKind::Info, "", &message, at);
        self.infos.get_or_insert_default().insert(shape, group);
    }

    fn merge_shapes(&mut self) {
        for (_, group) in self.infos.iter_mut().flat_map(HashMap::drain) {
            self.groups.infos.add(error_pattern(&group.message), group);
        }
    }

    fn count(&mut self, record: &Record) {
        if record.is_blank_warning() {
            return;
        }
        self.groups.request_log.add_error(&record.line, &record.message);
        let message = mask_credentials(&record.message);
        let mut pattern = error_pattern(&message);
        // Traefik logs the same message for each router that has the same mistake.
        if let Some(router) = value_of(&record.line, &["routerName"]) {
            let name = mask_credentials(router.split('@').next().unwrap_or(router));
            pattern += &format!(" (router {})", error_pattern(&name));
        }
        let is_error = record.level == LogLevel::Error;
        let kind = if is_error { GroupKind::Error } else { GroupKind::Warning };
        let group = ErrorGroup {
            outer_host: record.outer_host.clone(),
            ..self.occurrence(kind, &record.line, &message, record.at)
        };
        let table = if is_error { &mut self.groups.errors } else { &mut self.groups.warnings };
        table.add(pattern, group);
    }

    fn count_failed_request(&mut self, request: &Request<'_>, line: &str, at: i64) {
        let target = mask_credentials(&format!("{} {}", request.method, request.path()));
        let status = request.status;
        let path = mask_credentials(&error_pattern(&target));
        let group = self.occurrence(GroupKind::FailedPath(status), line, &path, at);
        let all_paths = ErrorGroup { kind: GroupKind::FailedRequests(status), ..group.clone() };
        self.groups.failed_requests.add(status.to_string(), all_paths);
        self.groups.errors.add(format!("{status} {path}").trim_end().to_owned(), group);
    }

    fn occurrence(&self, kind: GroupKind, line: &str, message: &Quote, at: i64) -> ErrorGroup {
        let mut trend = [0; TREND_CELLS];
        trend[Histogram::cell_of(at, &self.period, TREND_CELLS)] = 1;
        ErrorGroup {
            kind,
            example: mask_credentials(line).map(|line| truncate_end(line, MAX_EXAMPLE_CHARS)),
            message: message.map(|text| shorten(text, MAX_EXAMPLE_CHARS)),
            outer_host: None,
            count: 1,
            first: at,
            last: at,
            recurrence: Recurrence::from_iter([at]),
            trend,
        }
    }
}
