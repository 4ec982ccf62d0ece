//! Generates a Markdown incident report that can be pasted into a ticket.

use std::{
    collections::{BTreeMap, HashMap},
    fmt::Write,
    sync::Arc,
};

use super::{Began, Problem, Remedy, Severity, unknown_beginning};
use crate::{
    cluster::{
        Entry, Gravity, Meaning, NodeState, Part, ServiceId, Store, Subject, TaskId, Timestamp,
        clock_off,
    },
    text::{brief, clean, count, span},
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
    pub link: Option<&'a str>,
    /// The log tails that were fetched for the report.
    pub logs: &'a LogEnds,
}

/// The last log lines of each task cited as evidence, or the error from reading them.
pub type LogEnds = HashMap<TaskId, Result<Vec<(Timestamp, String)>, String>>;

/// The maximum number of timeline rows. The oldest rows are dropped first.
const LINES: usize = 500;
/// The maximum number of task logs to fetch. The worst problems take priority.
const LOGS: usize = 20;

/// Returns the tasks whose logs to include in a report, at most one per open problem.
pub fn witnesses(store: &Store, problems: &[Arc<Problem>]) -> Vec<TaskId> {
    let mut tasks: Vec<TaskId> = Vec::new();
    for problem in problems.iter().filter(|p| is_open(p)) {
        let task = witness(store, problem);
        tasks.extend(task.filter(|task| !tasks.contains(task)).cloned());
    }
    tasks.truncate(LOGS);
    tasks
}

/// Returns the first task whose logs are evidence for `problem`. Skips pruned tasks, whose logs are
/// gone, and node problems, whose tasks were healthy until the node was lost.
pub fn witness<'p>(store: &Store, problem: &'p Problem) -> Option<&'p TaskId> {
    let mut tasks = problem.evidence.iter().filter_map(|e| e.task.as_ref());
    let is_of_node = matches!(problem.subject, Subject::Node(_));
    tasks.find(|id| store.task(id).is_some()).filter(|_| !is_of_node)
}

/// Returns the reason why a task's logs cannot be fetched, if its node is not up.
pub fn no_log(store: &Store, task: &TaskId) -> Option<String> {
    let node = store.node(store.task(task)?.node.as_ref()?)?;
    (!node.is_up()).then(|| format!("node {} is {}", node.hostname, node.state))
}

fn is_open(p: &Problem) -> bool {
    p.severity > Severity::Advice && p.resolved.is_none()
}

/// Returns true if an entry may explain an incident, such as a user's change, update progress, or a
/// change in node state or leadership.
fn explains(e: &Entry) -> bool {
    let meant = !matches!(e.meaning, Meaning::Failure | Meaning::Other);
    meant || matches!(e.subject, Subject::Node(_) | Subject::Service(_))
}

/// A timeline row that merges repeated entries. `entry` is the most recent of them.
struct TimelineRow<'e> {
    entry: &'e Entry,
    first: Timestamp,
    times: usize,
    /// True if all merged entries have the same text.
    alike: bool,
}

/// Merges an object's repeated events into one row. An event that may explain the incident starts
/// new rows.
fn rows<'e>(entries: impl Iterator<Item = &'e Entry>) -> Vec<TimelineRow<'e>> {
    type RowKey<'e> = (&'e str, &'e str, Meaning, &'e str);
    let mut rows: Vec<TimelineRow<'e>> = Vec::new();
    let mut open: HashMap<Option<&ServiceId>, HashMap<RowKey<'e>, usize>> = HashMap::new();
    for e in entries {
        let service = e.subject.service();
        if explains(e) {
            match service {
                Some(_) => drop(open.remove(&service)),
                None => open.clear(),
            }
        }
        // The outcome is part of the key so that starts and exits get separate rows.
        let key = (&*e.kind, &*e.name, e.meaning, e.outcome());
        let known = if explains(e) { None } else { open.entry(service).or_default().get(&key) };
        if let Some(row) = known.and_then(|at| rows.get_mut(*at)) {
            row.times += 1;
            row.alike &= row.entry.said() == e.said();
            row.entry = e;
        } else {
            open.entry(service).or_default().insert(key, rows.len());
            rows.push(TimelineRow { entry: e, first: e.at, times: 1, alike: true });
        }
    }
    rows
}

/// Returns the report's label for a remedy, where the UI would show a key binding.
fn in_words(remedy: Remedy) -> &'static str {
    match remedy {
        Remedy::Logs => "view logs",
        Remedy::Rollback => "roll back",
        Remedy::Scale => "scale",
        Remedy::Update => "update",
        Remedy::Force => "force update",
        Remedy::Drain => "drain",
        Remedy::Activate => "activate",
        Remedy::Demote => "demote",
        Remedy::Delete => "remove",
        Remedy::Describe => "describe",
        Remedy::Tasks => "view tasks",
        Remedy::Node => "view nodes",
        Remedy::Events => "view events",
    }
}

impl Incident<'_> {
    /// Returns a file name such as `incident-prod-20261121T140312Z.md`.
    pub fn file_name(&self) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
        let name: String = self.name.chars().map(plain).collect();
        let name = name.trim_matches('_');
        let at: String = self.written().to_string().chars().take(19).collect();
        format!("incident-{name}-{}Z.md", at.replace(['-', ':'], ""))
    }

    /// Returns the current time on the local clock.
    fn written(&self) -> Timestamp {
        self.now.shifted(self.skew.saturating_neg())
    }

    /// Renders the report. Text from the cluster is escaped. Values that look like secrets were
    /// already masked when they were read.
    pub fn markdown(&self) -> String {
        let mut out = String::new();
        self.summary(&mut out);
        self.findings(&mut out);
        self.actions(&mut out);
        self.timeline(&mut out);
        self.versions(&mut out);
        out
    }

    fn summary(&self, out: &mut String) {
        let store = self.store;
        let info = store.info();
        let _ = writeln!(out, "# Incident report: {}\n", plain(self.name));
        let _ = writeln!(out, "| | |\n|---|---|");
        let span = span(self.since.age(self.now));
        let mut row = |key: &str, value: String| {
            let _ = writeln!(out, "| {key} | {} |", plain(&value));
        };
        let written = self.written().date_clock();
        row("generated", format!("{written} by skep {}", env!("CARGO_PKG_VERSION")));
        if let Some(off) = clock_off(self.skew) {
            row("clock", format!("local clock is {off}; all other times use the manager's clock"));
        }
        row("period", format!("{} to {} ({span})", self.since.date_clock(), self.now.date_clock()));
        // Without a leader, the endpoint may be all that is known about the swarm.
        let id = if store.unread().why(Part::Info).is_some() { "unknown," } else { &info.id };
        let through = match (&*info.manager, self.endpoint) {
            ("", endpoint) => endpoint.to_owned(),
            (manager, "") => manager.to_owned(),
            (manager, endpoint) => format!("{manager} ({endpoint})"),
        };
        let through = if through.is_empty() { through } else { format!("via {through}") };
        row("swarm", format!("{id} {through}").trim().to_owned());
        if let Some(link) = self.link {
            row("connection", link.to_owned());
        }
        let ready = store.nodes().filter(|n| n.state == NodeState::Ready).count();
        // List requests fail without a leader, so the data is either stale or missing.
        let leaderless = store.leaderless().is_some();
        let never = leaderless && store.nodes().len() == 0;
        let nothing = || "unknown: the swarm has no leader".to_owned();
        let unknown = |part| store.unread().why(part).map(|why| format!("unknown: {why}"));
        let once = if leaderless { " when last seen (the swarm has no leader now)" } else { "" };
        let nodes = || format!("{ready} of {} ready{once}", store.nodes().len());
        let nodes = || if never { nothing() } else { nodes() };
        row("nodes", unknown(Part::Nodes).unwrap_or_else(nodes));
        let well = store.services().filter(|s| store.is_converged(s)).count();
        let services = || format!("{well} of {} converged{once}", store.services().len());
        if never || store.services_known() || store.services().len() > 0 {
            row("services", if never { nothing() } else { services() });
        }
        let counted = if store.tasks_refused() { ", according to the engine" } else { "" };
        if never {
            row("tasks", nothing());
        } else if let Some(running) = store.running() {
            row("tasks", format!("{running} running{counted}{once}"));
        }
        for (part, why) in store.unread().iter().filter(|(part, _)| *part != Part::Nodes) {
            row(part.word(), format!("unknown: {why}"));
        }
        let open: Vec<&Problem> = self.open().collect();
        let of = |s: Severity| open.iter().filter(|p| p.severity == s).count();
        let _ = writeln!(
            out,
            "\n## Summary\n\n{} critical, {}{}\n",
            of(Severity::Critical),
            count(of(Severity::Warning) as u64, "warning", "warnings"),
            match (open.is_empty(), store.unread().unjudged()) {
                (false, _) => ". Most severe first:".to_owned(),
                (true, None) => ". No open problems.".to_owned(),
                (true, Some(parts)) =>
                    format!(". No open problems in the available data ({parts} unknown)."),
            }
        );
        for problem in open.iter().take(10) {
            let since = match problem.since {
                Began::At(at) => format!(" (since {})", at.date_clock()),
                Began::By(at) => format!(" (since {} or earlier)", at.date_clock()),
                Began::Unknown => String::new(),
            };
            let _ = writeln!(
                out,
                "- **{}**: {}{since}",
                problem.severity.word(),
                plain(&problem.message)
            );
        }
    }

    fn open(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter().map(|p| &**p).filter(|p| is_open(p))
    }

    fn findings(&self, out: &mut String) {
        let over = self.problems.iter().map(|p| &**p).filter(|p| p.resolved.is_some());
        let _ = writeln!(out, "\n## Findings");
        let mut any = false;
        for problem in self.open().chain(over) {
            any = true;
            let _ =
                writeln!(out, "\n### {}: {}\n", problem.severity.word(), plain(&problem.message));
            let cause = problem.cause.map_or(String::new(), |c| format!(", cause `{c}`"));
            let _ = writeln!(out, "- rule `{}`{cause}", problem.rule);
            let said = match problem.since {
                Began::At(at) => format!("{} ({})", at.date_clock(), span(at.age(self.now))),
                _ => unknown_beginning(self.store, problem, self.now),
            };
            let _ = writeln!(out, "- since {said}");
            if problem.times > 1 {
                let _ = writeln!(out, "- occurred {} times", problem.times);
            }
            if let Some(over) = problem.resolved {
                let _ = writeln!(out, "- resolved at {}", over.date_clock());
            }
            if !problem.why.is_empty() {
                let _ = writeln!(out, "- probable cause: {}", plain(&problem.why));
            }
            if let Some(before) = &problem.before {
                let _ = writeln!(
                    out,
                    "- preceding change at {}: {}",
                    before.at.date_clock(),
                    plain(&before.text)
                );
            }
            for (remedy, words) in &problem.remedies {
                let _ = writeln!(out, "- next step ({}): {}", in_words(*remedy), plain(words));
            }
            self.log_end(out, problem);
            for evidence in &problem.evidence {
                let at = evidence.at.map_or(String::new(), |at| format!("{} ", at.clock()));
                let _ = writeln!(out, "- evidence: {at}{}", code(&evidence.text));
            }
            for folded in &problem.folded {
                let _ = writeln!(out, "- related: {} (`{}`)", plain(&folded.message), folded.rule);
            }
        }
        if !any {
            let _ = writeln!(out, "\nNone.");
        }
    }

    /// Writes the log tail of the first evidence task whose logs were requested.
    fn log_end(&self, out: &mut String, problem: &Problem) {
        let mut tasks = problem.evidence.iter().filter_map(|e| e.task.as_ref());
        let Some((task, read)) = tasks.find_map(|task| self.logs.get_key_value(task)) else {
            return;
        };
        let known = self.store.task(task);
        let name = known.map_or_else(|| task.short().to_owned(), |t| self.store.task_name(t));
        match read {
            Err(why) => {
                let _ = writeln!(out, "- logs of {} are unavailable: {}", plain(&name), plain(why));
            }
            Ok(lines) if lines.is_empty() => {
                let _ = writeln!(out, "- logs of {} are empty", plain(&name));
            }
            Ok(lines) => {
                let _ = writeln!(out, "- last log lines of {}:", plain(&name));
                for (at, line) in lines {
                    let _ = writeln!(out, "  - {} {}", at.clock(), code(&brief(line)));
                }
            }
        }
    }

    fn actions(&self, out: &mut String) {
        let _ = writeln!(out, "\n## Actions taken through skep\n");
        let mut any = false;
        for e in self
            .store
            .journal()
            .iter()
            .filter(|e| e.meaning == Meaning::Action && e.at >= self.since)
        {
            any = true;
            let _ =
                writeln!(out, "- {} {}: {}", e.at.date_clock(), plain(&e.name), plain(&e.said()));
        }
        if !any {
            let _ = writeln!(out, "None.");
        }
    }

    fn timeline(&self, out: &mut String) {
        let told = |e: &&Entry| e.gravity != Gravity::Quiet && e.at >= self.since;
        let rows = rows(self.store.journal().iter().filter(told));
        let all: usize = rows.iter().map(|row| row.times).sum();
        let _ = writeln!(out, "\n## Timeline\n");
        if all > rows.len() {
            let _ = writeln!(
                out,
                "{all} events. Repeated events are merged into one row at their first occurrence.\n"
            );
        }
        // When rows must be dropped, prefer to keep those that may explain the incident.
        let (mut lesser, mut greater) = (0, 0);
        for row in &rows {
            *if explains(row.entry) { &mut greater } else { &mut lesser } += 1;
        }
        let most = LINES.saturating_sub(lesser.min(LINES / 2));
        let mut skip = [
            lesser.saturating_sub(LINES.saturating_sub(greater.min(most))),
            greater.saturating_sub(most),
        ];
        if skip != [0, 0] {
            let _ = writeln!(out, "The oldest {} rows are omitted.\n", skip[0] + skip[1]);
        }
        let _ = writeln!(out, "| UTC | type | name | event |\n|---|---|---|---|");
        for row in rows {
            let e = row.entry;
            let skip = &mut skip[usize::from(explains(e))];
            if *skip > 0 {
                *skip -= 1;
                continue;
            }
            let bad = if e.gravity == Gravity::Bad { "**!** " } else { "" };
            let again = match (row.times, row.alike) {
                (1, _) => String::new(),
                (n, true) => format!(" ({n} times until {})", e.at.clock()),
                (n, false) => format!(" ({n} times until {}, latest shown)", e.at.clock()),
            };
            let (at, kind, name) = (row.first.date_clock(), plain(&e.kind), plain(&e.name));
            let _ = writeln!(out, "| {at} | {kind} | {name} | {bad}{}{again} |", plain(&e.said()));
        }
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
            rows.push(format!("engine {}: {}", plain(engine), plain(&nodes.join(", "))));
        }
        if !api.is_empty() {
            rows.push(format!("API {}", plain(api)));
        }
        let advice = self.problems.iter().filter(|p| p.severity == Severity::Advice);
        rows.extend(advice.map(|p| format!("advice: {}", plain(&p.message))));
        if !rows.is_empty() {
            let _ = writeln!(out, "\n## Versions\n\n- {}", rows.join("\n- "));
        }
    }
}

/// Removes control characters from untrusted text and escapes Markdown syntax.
fn plain(text: &str) -> String {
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

/// Formats engine output as inline code, so that it can be searched for verbatim.
fn code(text: &str) -> String {
    format!("`{}`", clean(text).replace('`', "'"))
}
