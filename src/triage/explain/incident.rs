//! Generates a Markdown incident report that can be pasted into a ticket.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt::Write,
    sync::Arc,
};

use skep_base::{
    sort::SharedSort,
    text::{clean, format_duration, pluralize, truncate_message},
};
use skep_cluster::{
    EnteredState, Entry, EntryCategory, EntryLevel, NodeState, Period, ServiceId, Since, StatePart,
    Store, Subject, Timestamp, describe_clock_skew, spec::Disclosure,
};

use super::why::{Chain, Explanation, Page, Target};
use crate::{
    evidence::evidence_task,
    facts::{context::Context, sites::site_tally},
    problem::{Family, Onset, Problem, Severity, Thresholds, describe_inexact_onset},
};

/// The input for an incident report.
pub struct Incident<'a> {
    /// The user's name for the cluster.
    pub name: &'a str,
    /// The endpoint of the manager that provided the data.
    pub endpoint: &'a str,
    /// The cluster model, including its event timeline.
    pub store: &'a Store,
    /// The problems, worst first.
    pub problems: &'a [Arc<Problem>],
    /// The current time on the manager's clock.
    pub now: Timestamp,
    /// The manager's clock minus the local clock, in nanoseconds.
    pub skew: i64,
    /// The start of the period that the timeline covers.
    pub since: Timestamp,
    /// A description of the connection state, if the connection is unhealthy.
    pub connection_status: Option<&'a str>,
    pub thresholds: &'a Thresholds,
    /// The values of variables that the report shows.
    pub disclosure: Disclosure,
}

/// The maximum number of timeline rows. The oldest rows are dropped first.
const MAX_TIMELINE_ROWS: usize = 500;
/// The maximum number of unobserved periods to list. The oldest are dropped first.
const MAX_GAPS: usize = 20;

fn is_open(p: &Problem) -> bool {
    p.severity > Severity::Advice && p.resolved_at.is_none()
}

/// Returns true if an entry may explain an incident, such as a user's change, update progress, or a
/// change in node state or leadership.
fn may_explain_incident(e: &Entry) -> bool {
    let is_significant = !matches!(e.meaning, EntryCategory::Failure | EntryCategory::Other);
    is_significant || matches!(e.subject, Subject::Node(_) | Subject::Service(_))
}

/// A timeline row that merges repeated entries. `entry` is the most recent of them.
struct TimelineRow<'e> {
    entry: &'e Entry,
    first: Timestamp,
    occurrences: usize,
    /// True if all merged entries have the same text.
    is_identical: bool,
}

/// Merges an object's repeated events into one row. An event that may explain the incident starts
/// new rows.
fn rows<'e>(entries: impl Iterator<Item = &'e Entry>) -> Vec<TimelineRow<'e>> {
    type RowKey<'e> = (&'e str, &'e str, EntryCategory, Result<&'e EnteredState, &'e str>);
    let mut rows: Vec<TimelineRow<'e>> = Vec::new();
    let mut open: HashMap<Option<&ServiceId>, HashMap<RowKey<'e>, usize>> = HashMap::new();
    for e in entries {
        let service = e.subject.service();
        if may_explain_incident(e) {
            match service {
                Some(_) => drop(open.remove(&service)),
                None => open.clear(),
            }
        }
        // The state is part of the key so that starts and exits get separate rows. Entries without
        // a state are merged only if they have the same text.
        let key = (&*e.kind, &*e.name, e.meaning, e.state.as_ref().ok_or(&*e.text));
        let existing =
            if may_explain_incident(e) { None } else { open.entry(service).or_default().get(&key) };
        if let Some(row) = existing.and_then(|at| rows.get_mut(*at)) {
            row.occurrences += 1;
            row.is_identical &= row.entry.description() == e.description();
            row.entry = e;
        } else {
            open.entry(service).or_default().insert(key, rows.len());
            rows.push(TimelineRow { entry: e, first: e.at, occurrences: 1, is_identical: true });
        }
    }
    rows
}

impl Incident<'_> {
    /// Returns a file name such as `incident-prod-20261121T140312Z.md`.
    pub fn file_name(&self) -> String {
        let sanitize = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
        let name: String = self.name.chars().map(sanitize).collect();
        let name = name.trim_matches('_');
        let at: String = self.generated_at().to_string().chars().take(19).collect();
        format!("incident-{name}-{}Z.md", at.replace(['-', ':'], ""))
    }

    /// Returns the current time on the local clock.
    fn generated_at(&self) -> Timestamp {
        self.now.add_nanos(self.skew.saturating_neg())
    }

    /// Renders the report. Text from the cluster is escaped. Values that look like secrets were
    /// already masked when they were read.
    pub fn markdown(&self) -> String {
        let mut out = String::new();
        self.summary(&mut out);
        self.findings(&mut out);
        self.silences(&mut out);
        self.differences(&mut out);
        self.outages(&mut out);
        self.actions(&mut out);
        self.timeline(&mut out);
        self.advice(&mut out);
        self.versions(&mut out);
        out
    }

    fn summary(&self, out: &mut String) {
        let store = self.store;
        let info = store.info();
        let _ = writeln!(out, "# Incident report: {}\n", self.escape(self.name));
        let _ = writeln!(out, "| | |\n|---|---|");
        let span = format_duration(self.since.age(self.now));
        let mut row = |key: &str, value: String| {
            let _ = writeln!(out, "| {key} | {} |", self.escape(&value));
        };
        let written = self.generated_at().format_utc();
        row("generated", format!("{written} by skep {}", env!("CARGO_PKG_VERSION")));
        if let Some(offset) = describe_clock_skew(self.skew) {
            row(
                "clock",
                format!("local clock is {offset}; all other times use the manager's clock"),
            );
        }
        let [from, to] = [self.since, self.now].map(|at| at.format_utc());
        row("period", format!("{from} to {to} ({span})"));
        // Without a leader, the endpoint may be all that is known about the swarm.
        let id = if store.unavailable().reason(StatePart::Info).is_some() {
            "unknown,"
        } else {
            &info.id
        };
        let source = match (&*info.manager, self.endpoint) {
            ("", endpoint) => endpoint.to_owned(),
            (manager, "") => manager.to_owned(),
            (manager, endpoint) => format!("{manager} ({endpoint})"),
        };
        let source = if source.is_empty() { source } else { format!("via {source}") };
        row("swarm", format!("{id} {source}").trim().to_owned());
        if let Some(connection_status) = self.connection_status {
            row("connection", connection_status.to_owned());
        }
        let ready = store.nodes().filter(|n| n.state == NodeState::Ready).count();
        // List requests fail without a leader, so the data is either stale or missing.
        let leaderless = store.leaderless().is_some();
        let has_no_data = leaderless && store.nodes().len() == 0;
        let no_leader_text = || "unknown: the Swarm has no leader".to_owned();
        let unknown =
            |part| store.unavailable().reason(part).map(|reason| format!("unknown: {reason}"));
        let stale_note =
            if leaderless { " when last seen (the Swarm has no leader now)" } else { "" };
        let nodes = || format!("{ready} of {} ready{stale_note}", store.nodes().len());
        let nodes = || if has_no_data { no_leader_text() } else { nodes() };
        row("nodes", unknown(StatePart::Nodes).unwrap_or_else(nodes));
        let converged = store.services().filter(|s| store.is_converged(s)).count();
        let services =
            || format!("{converged} of {} converged{stale_note}", store.services().len());
        if has_no_data || store.services_known() || store.services().len() > 0 {
            row("services", if has_no_data { no_leader_text() } else { services() });
        }
        let count_note = if store.tasks_unavailable() { ", according to the engine" } else { "" };
        if has_no_data {
            row("tasks", no_leader_text());
        } else if let Some(running) = store.running() {
            row("tasks", format!("{running} running{count_note}{stale_note}"));
        }
        if let Some(tally) = site_tally(store, self.now).describe() {
            row("sites", tally);
        }
        for (part, reason) in
            store.unavailable().iter().filter(|(part, _)| *part != StatePart::Nodes)
        {
            row(part.as_str(), format!("unknown: {reason}"));
        }
        let open: Vec<&Problem> = self.open().collect();
        let count_with = |s: Severity| open.iter().filter(|p| p.severity == s).count();
        let _ = writeln!(
            out,
            "\n## Summary\n\n{} critical, {}{}\n",
            count_with(Severity::Critical),
            pluralize(count_with(Severity::Warning) as u64, "warning", "warnings"),
            match (open.is_empty(), store.unavailable().essential_names()) {
                (false, _) => ". Most severe first:".to_owned(),
                (true, None) => ". No open problems.".to_owned(),
                (true, Some(parts)) =>
                    format!(". No open problems in the available data ({parts} unknown)."),
            }
        );
        for problem in open.iter().take(10) {
            let since = match problem.since {
                Onset::At(at) => format!(" (since {})", at.format_utc()),
                Onset::By(at) => format!(" (since {} or earlier)", at.format_utc()),
                Onset::Unknown => String::new(),
            };
            let _ = writeln!(
                out,
                "- **{}**: {}{since}",
                problem.severity.as_str(),
                self.escape(&problem.message_with_log_line())
            );
        }
    }

    fn open(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter().map(|p| &**p).filter(|p| is_open(p))
    }

    fn findings(&self, out: &mut String) {
        let resolved = self.problems.iter().filter(|p| p.resolved_at.is_some());
        let _ = writeln!(out, "\n## Problems");
        let mut any = false;
        for problem in self.problems.iter().filter(|p| is_open(p)).chain(resolved) {
            any = true;
            let _ = writeln!(
                out,
                "\n### {}: {}\n",
                problem.severity.as_str(),
                self.escape(&problem.message)
            );
            self.chain(out, problem);
            let cause = problem.cause.map_or(String::new(), |c| format!(", cause `{c}`"));
            let _ = writeln!(out, "- rule `{}`{cause}", problem.rule);
            let since = match problem.since {
                Onset::At(at) => {
                    format!("{} ({})", at.format_utc(), format_duration(at.age(self.now)))
                }
                _ => describe_inexact_onset(self.store, problem, self.now),
            };
            let _ = writeln!(out, "- since {since}");
            if problem.occurrences > 1 {
                let _ = writeln!(out, "- occurred {} times", problem.occurrences);
            }
            if let Some(resolved) = problem.resolved_at {
                let _ = writeln!(out, "- resolved at {}", resolved.format_utc());
            }
            if !problem.explanation.is_empty() {
                // The message of a broken route has its cause, which leaves the fix to explain.
                let label =
                    if problem.family() == Family::Wiring { "fix" } else { "probable cause" };
                self.add_item(out, &format!("{label}: {}", problem.explanation));
            }
            if let Some(before) = &problem.preceding_change {
                let at = before.at.format_utc();
                self.add_item(out, &format!("preceding change at {at}: {}", before.text));
            }
            for step in super::next_steps::next_steps(self.store, problem) {
                self.add_item(out, &format!("next step: {}", step.text()));
            }
            self.log_tail(out, problem);
            let mut listed = HashSet::new();
            for evidence in problem.evidence.iter().filter(|e| listed.insert(&e.text)) {
                let at =
                    evidence.at.map_or(String::new(), |at| format!("{} ", format_utc_time(at)));
                let repeats =
                    match problem.evidence.iter().filter(|e| e.text == evidence.text).count() {
                        1 => String::new(),
                        count => format!(" ({count} times)"),
                    };
                let text = self.inline_code(&evidence.text);
                let _ = writeln!(out, "- evidence: {at}{text}{repeats}");
            }
            for folded in &problem.related {
                let _ = writeln!(
                    out,
                    "- related: {} (`{}`)",
                    self.escape(&folded.message_with_log_line()),
                    folded.rule
                );
            }
        }
        if !any {
            let _ = writeln!(out, "\nNone.");
        }
    }

    /// Writes the silences that are in effect, which show who is already working on what.
    fn silences(&self, out: &mut String) {
        let mut silences = self.store.silences();
        silences.retain(|silence| silence.is_active(self.now));
        if !silences.is_empty() {
            let _ = writeln!(out, "\n## Silences\n");
        }
        for silence in silences {
            let mut text =
                format!("{} until {}", silence.scope.describe(), silence.until.format_utc());
            if !silence.author.is_empty() {
                text += &format!(", by {}", silence.author);
            }
            let mut item = self.escape(&text);
            if !silence.comment.is_empty() {
                item += &format!(": {}", self.inline_code(&silence.comment));
            }
            let _ = writeln!(out, "- {item}");
        }
    }

    /// Writes the chain from the effect of an open problem to its cause, if it
    /// spans several objects.
    fn chain(&self, out: &mut String, problem: &Arc<Problem>) {
        let cx = Context::new(self.store, self.now, self.thresholds);
        let chain = Chain::new(&cx, problem, &Target::Cluster);
        if is_open(problem) && (chain.links.len() > 1 || !problem.leads.is_empty()) {
            *out += &self.code_block(|page| page.add_incident(&chain, &[]));
        }
    }

    /// Writes what `skep why` lists for the period.
    fn differences(&self, out: &mut String) {
        let cx = Context::new(self.store, self.now, self.thresholds);
        let scope = Target::Cluster.scope(self.store, Since::At(self.since));
        let found = Explanation::new(&cx, self.problems, &Target::Cluster, scope, None);
        if !found.differences.rows.is_empty() {
            let list = self.code_block(|page| found.add_list(page, None));
            let _ = writeln!(out, "\n## What happened\n\n{}", list.trim_end());
        }
    }

    /// Returns a page as an indented block, in which no text can have a meaning in Markdown.
    fn code_block(&self, fill: impl FnOnce(&mut Page<'_>)) -> String {
        let mut page = Page::new(u16::MAX.into(), self.now);
        fill(&mut page);
        let lines = Vec::from_iter(page.lines.into_iter().map(|(_, line)| line)).join("\n");
        textwrap::indent(&self.disclose(lines.trim_end()), "    ") + "\n\n"
    }

    /// Writes the end of the log of the task that is evidence for an open problem.
    fn log_tail(&self, out: &mut String, problem: &Problem) {
        let store = self.store;
        let Some(task) = evidence_task(store, problem).filter(|_| is_open(problem)) else { return };
        let output = store.task_output(task);
        let name = store.task_name(output.map_or(task, |output| &output.task));
        let read = match output {
            Some(output) => output.tail.as_ref().map(|tail| &tail.lines).map_err(String::as_str),
            None if !store.is_up(task.node.as_ref()) => Err("its node is down"),
            None => Err("they were not read within the limits of a report"),
        };
        match read {
            Err(reason) => self.add_item(out, &format!("logs of {name} are unavailable: {reason}")),
            Ok(lines) if lines.is_empty() => {
                self.add_item(out, &format!("logs of {name} are empty"))
            }
            Ok(lines) => {
                self.add_item(out, &format!("last log lines of {name}:"));
                for (at, line) in lines {
                    self.add_quote(out, *at, &truncate_message(&self.disclose(line)));
                }
            }
        }
    }

    /// Lists what the nodes' own logs show about the outages that have ended.
    fn outages(&self, out: &mut String) {
        let causes = self.store.nodes().flat_map(|node| {
            self.store.outage_causes(&node.id).iter().map(move |cause| (&node.hostname, cause))
        });
        let mut causes: Vec<_> = causes.filter(|(_, cause)| cause.lost_at >= self.since).collect();
        causes.shared_sort_by_key(|(hostname, cause)| (cause.lost_at, *hostname));
        if !causes.is_empty() {
            let _ = writeln!(out, "\n## Node outages\n");
        }
        for (hostname, cause) in causes {
            let at = cause.lost_at.format_utc();
            self.add_item(out, &format!("{at} {hostname} went down: {}", cause.verdict.describe()));
            for (at, quote) in &cause.quotes {
                self.add_quote(out, *at, quote);
            }
        }
    }

    fn actions(&self, out: &mut String) {
        let _ = writeln!(out, "\n## Actions taken through skep\n");
        let is_action = |e: &&Entry| e.meaning == EntryCategory::Action && e.at >= self.since;
        let actions = Vec::from_iter(self.store.journal().iter().filter(is_action));
        for e in &actions {
            self.add_item(out, &format!("{} {}: {}", e.at.format_utc(), e.name, e.description()));
        }
        if actions.is_empty() {
            let _ = writeln!(out, "None.");
        }
    }

    /// Lists the periods for which the timeline may be incomplete.
    fn gaps(&self, out: &mut String) {
        let gaps = self.store.unobserved(Period { from: self.since, to: self.now });
        if gaps.is_empty() {
            return;
        }
        let _ = writeln!(
            out,
            "skep was not watching in these periods, or no longer has its record of them. Events \
             may be missing, because the manager retains only its last 256 events and a few \
             tasks.\n"
        );
        if let Some(at) = self.store.observations().oldest_event {
            let _ = writeln!(out, "The manager's events reach back to {}.\n", at.format_utc());
        }
        let omitted = gaps.len().saturating_sub(MAX_GAPS);
        if omitted > 0 {
            let _ = writeln!(out, "- {}", pluralize(omitted, "earlier period", "earlier periods"));
        }
        for gap in &gaps[omitted..] {
            let from = gap.from.format_utc();
            let to = gap.to.format_utc();
            let _ = writeln!(out, "- {from} to {to} ({})", format_duration(gap.duration()));
        }
        out.push('\n');
    }

    fn timeline(&self, out: &mut String) {
        let is_included = |e: &&Entry| e.gravity != EntryLevel::Quiet && e.at >= self.since;
        let rows = rows(self.store.journal().iter().filter(is_included));
        let all: usize = rows.iter().map(|row| row.occurrences).sum();
        let _ = writeln!(out, "\n## Timeline\n");
        self.gaps(out);
        if all > rows.len() {
            let _ = writeln!(
                out,
                "{all} events. Repeated events are merged into one row at their first occurrence.\n"
            );
        }
        // When rows must be dropped, prefer to keep those that may explain the incident.
        let mut routine = 0;
        let mut significant = 0;
        for row in &rows {
            *if may_explain_incident(row.entry) { &mut significant } else { &mut routine } += 1;
        }
        let max_significant = MAX_TIMELINE_ROWS.saturating_sub(routine.min(MAX_TIMELINE_ROWS / 2));
        let mut skip = [
            routine
                .saturating_sub(MAX_TIMELINE_ROWS.saturating_sub(significant.min(max_significant))),
            significant.saturating_sub(max_significant),
        ];
        if skip != [0, 0] {
            let _ = writeln!(out, "The oldest {} rows are omitted.\n", skip[0] + skip[1]);
        }
        let _ = writeln!(out, "| UTC | type | name | event |\n|---|---|---|---|");
        for row in rows {
            let e = row.entry;
            let skip = &mut skip[usize::from(may_explain_incident(e))];
            if *skip > 0 {
                *skip -= 1;
                continue;
            }
            let bad = if e.gravity == EntryLevel::Bad { "**!** " } else { "" };
            let repeats = match (row.occurrences, row.is_identical) {
                (1, _) => String::new(),
                (n, true) => format!(" ({n} times until {})", format_utc_time(e.at)),
                (n, false) => format!(" ({n} times until {}, latest shown)", format_utc_time(e.at)),
            };
            let at = row.first.format_utc();
            let kind = self.escape(&e.kind);
            let name = self.escape(&e.name);
            let _ = writeln!(
                out,
                "| {at} | {kind} | {name} | {bad}{}{repeats} |",
                self.escape(&e.description())
            );
        }
    }

    fn advice(&self, out: &mut String) {
        let advice = self.problems.iter().filter(|p| p.severity == Severity::Advice);
        self.add_section(out, "Advice", &Vec::from_iter(advice.map(|p| p.message_with_log_line())));
    }

    fn versions(&self, out: &mut String) {
        let mut engines: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for node in self.store.nodes() {
            engines.entry(&node.engine).or_default().push(&node.hostname);
        }
        let api = &self.store.info().api;
        let mut rows = Vec::new();
        for (engine, mut nodes) in engines {
            nodes.sort_unstable();
            rows.push(format!("engine {engine}: {}", nodes.join(", ")));
        }
        if !api.is_empty() {
            rows.push(format!("API {api}"));
        }
        self.add_section(out, "Versions", &rows);
    }

    /// Writes a heading and its list items, unless there are none.
    fn add_section(&self, out: &mut String, heading: &str, items: &[String]) {
        if !items.is_empty() {
            let _ = writeln!(out, "\n## {heading}\n");
        }
        items.iter().for_each(|item| self.add_item(out, item));
    }

    /// Writes untrusted text as a list item.
    fn add_item(&self, out: &mut String, text: &str) {
        let _ = writeln!(out, "- {}", self.escape(text));
    }

    /// Escapes untrusted text, and removes the values of variables that the report must not show.
    fn disclose(&self, text: &str) -> String {
        match self.disclosure {
            Disclosure::AsOnScreen => text.to_owned(),
            Disclosure::HarmlessOnly => self.store.hidden_values().hide(text).into(),
        }
    }

    fn escape(&self, text: &str) -> String {
        escape_markdown(&self.disclose(text))
    }

    /// Formats engine output as inline code, so that it can be searched for verbatim.
    fn inline_code(&self, text: &str) -> String {
        format!("`{}`", clean(&self.disclose(text)).replace('`', "'"))
    }

    /// Writes a log line below the last list item.
    fn add_quote(&self, out: &mut String, at: Timestamp, line: &str) {
        let _ = writeln!(out, "  - {} {}", format_utc_time(at), self.inline_code(line));
    }
}

/// Removes control characters from untrusted text and escapes Markdown syntax.
fn escape_markdown(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in clean(text).chars() {
        match c {
            '\\' | '`' | '*' | '_' | '[' | ']' | '<' | '>' | '|' | '#' => {
                out.push('\\');
                out.push(c);
            }
            c => out.push(c),
        }
    }
    out
}

/// Formats the time of day. A report is passed on to people in other zones, so it uses UTC.
fn format_utc_time(at: Timestamp) -> String {
    format!("{}Z", at.format_time_in(&jiff::tz::TimeZone::UTC))
}
