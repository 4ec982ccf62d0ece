//! Decides which parts of an explanation go on a page, and in which order.

use skep_base::text::{name_list, pluralize};
use skep_cluster::{Period, Timestamp, evidence::Fact, logs::LogLevel};

use super::{Explanation, LineStyle, Page};
use crate::{
    checks::reach::Verdict,
    problem::{Certainty, Severity},
};

/// The maximum number of problems that are described. The JSON output has all of them.
const MAX_CHAINS: usize = 20;
const MAX_STEPS: usize = 2;
const MAX_NOTES: usize = 5;
/// The number of lines into which the first problem and the list should fit.
const SCREEN_LINES: usize = 23;
/// The number of lines that the list may take, even if the rest of the answer then scrolls.
const MIN_LIST_LINES: usize = 10;
const MAX_ROWS_WITH_CAUSE: usize = 3;

impl Explanation {
    /// Returns the output of the command.
    pub fn lines(&self, width: usize) -> Vec<(LineStyle, String)> {
        // The list follows the first problem, unless the user has asked about another time.
        let is_about_problem = !self.differences.is_asked;
        let (first, others) = self.chains.split_at(self.chains.len().min(is_about_problem.into()));
        let add_chains = |page: &mut Page<'_>, chains: &[super::Chain]| {
            for chain in chains.iter().take(MAX_CHAINS - 1) {
                page.add_incident(
                    chain,
                    &chain.next_steps[..chain.next_steps.len().min(MAX_STEPS)],
                );
                page.add_remarks(chain);
                page.end_paragraph();
            }
        };
        let [mut page, mut rest] = [(); 2].map(|()| Page::new(width, self.now));
        add_chains(&mut rest, others);
        if let Some(more) = others.get(MAX_CHAINS - 1..).filter(|more| !more.is_empty()) {
            let more = pluralize(more.len(), "more problem", "more problems");
            rest.add(LineStyle::Text, "", &format!("And {more}. skep check lists all of them."));
        }
        self.add_notes(&mut rest);

        // A second problem matters more than the second row of the list.
        let min_list_lines = if others.is_empty() || first.is_empty() { MIN_LIST_LINES } else { 0 };
        let list_lines = MIN_LIST_LINES.min(3 * self.differences.rows.len());
        for quote_lines in &Page::QUOTE_LINES[..2] {
            page.lines = Vec::new();
            page.quote_lines = *quote_lines;
            self.add_result(&mut page);
            add_chains(&mut page, first);
            page.add_steps(&self.next_steps);
            if page.lines.len() + list_lines <= SCREEN_LINES {
                break;
            }
        }

        let end = SCREEN_LINES.saturating_sub(rest.lines.len() + 1);
        let end = end.max(page.lines.len() + min_list_lines).min(SCREEN_LINES);
        self.add_list(&mut page, Some(end));
        [page.lines, rest.lines].concat()
    }

    /// Adds the result of an investigation that has found no problem.
    pub fn add_result(&self, page: &mut Page<'_>) {
        if self.severity().is_none() {
            self.add_headline(page);
        }
        if self.chains.is_empty() {
            self.add_request(page);
        }
    }

    fn add_headline(&self, page: &mut Page<'_>) {
        let target = self.target.as_ref().map(|name| format!(" with {name}")).unwrap_or_default();
        let target = target + if self.differences.is_asked { " now" } else { "" };
        let (severity, headline) = match self.doubt() {
            Some((severity, doubt)) => {
                (Some(severity), format!("No problem confirmed{target}, but {doubt}."))
            }
            None => self.headline_without_doubt(&target),
        };
        let tally =
            self.site_tally.describe().map(|tally| format!(" {tally}.")).unwrap_or_default();
        page.add(LineStyle::Headline(severity), "", &format!("{headline}{tally}"));
        page.end_paragraph();
    }

    fn headline_without_doubt(&self, target: &str) -> (Option<Severity>, String) {
        let silent_nodes = &self.coverage.silent_nodes;
        if !silent_nodes.is_empty() {
            let nodes = name_list(silent_nodes.iter().map(String::as_str));
            let text =
                format!("Can't tell whether there is a problem{target}: no response from {nodes}.");
            (Some(Severity::Warning), text)
        } else if self.is_complete() {
            (None, format!("No problem found{target}."))
        } else {
            let text = format!("No problem found{target}, but not everything was examined.");
            (Some(Severity::Warning), text)
        }
    }

    /// Returns a clause about something that may be an outage or harmless. It claims neither.
    fn doubt(&self) -> Option<(Severity, String)> {
        if self.has_unexplained_site_failure {
            let text = "a site fails. Its tasks may still be starting, so check again in a minute";
            return Some((Severity::Warning, text.into()));
        }
        // Without a warning, unread connections may only be long polls whose clients have left.
        let rows = &self.differences.rows;
        let is_warning =
            |fact: &Fact| matches!(fact, Fact::NewLine { level, .. } if *level > LogLevel::Info);
        let has_warning = rows.iter().any(|row| is_warning(&row.observation.fact));
        let doubts = rows.iter().filter_map(|row| {
            let name = &row.name;
            let observation = &row.observation;
            let text = match observation.fact {
                Fact::OddReplica { .. } => format!("one task of {name} answers differently"),
                Fact::UnreadData { count: 3.., .. } if has_warning => {
                    format!("requests to {name} may hang")
                }
                _ if observation.is_recurring_error() => {
                    format!("{name} keeps logging a new error")
                }
                _ if observation.is_incident() && observation.continues() => {
                    format!("{name} returns {}", row.text)
                }
                Fact::Crashed { .. } => format!("{name} {}", row.text),
                _ if observation.is_incident() => format!("{name} has returned {}", row.text),
                _ => return None,
            };
            Some((!observation.continues(), row.rank, text))
        });
        let has_proxy_error = self.errors.iter().any(|(_, error)| error.proxy_object.is_some());
        let of_proxy =
            has_proxy_error.then_some("Traefik has logged an error. Test the site with why URL");
        Some((Severity::Advice, doubts.min().map(|(.., text)| text).or(of_proxy.map(Into::into))?))
    }

    /// Adds what happened in the period. With `max_lines`, it adds as many rows as leave the page
    /// that short, but at least one.
    pub fn add_list(&self, page: &mut Page<'_>, max_lines: Option<usize>) {
        let list = &self.differences;
        let Period { from, to } = self.differences.period;
        let [start, end] = [from, to].map(|at| at.format_moment(self.now));
        let length = from.age(to).as_secs();
        let heading = match length {
            _ if to < self.now => format!("From {start} to {end}:"),
            120..=3_600 if length % 60 == 0 => format!("In the last {} minutes:", length / 60),
            _ => format!("Since {start}:"),
        };
        if !list.rows.is_empty() {
            page.add(LineStyle::Text, "", &heading);
        } else if list.is_asked {
            page.add(LineStyle::Text, "", &format!("{heading} no change or new line was found."));
        }
        let has_cause = self.chains.first().is_some_and(|c| c.root.certainty() == Certainty::Cause);
        let is_brief = has_cause && !list.is_asked && max_lines.is_some();
        let top = page.lines.len();
        let max_rows = if is_brief { MAX_ROWS_WITH_CAUSE } else { usize::MAX };
        for count in (1..=list.rows.len().min(max_rows)).rev() {
            page.lines.truncate(top);
            page.add_differences(&list.rows, count);
            if let omitted @ 1.. = list.omitted + list.rows.len() - count {
                let narrower = if self.target.is_some() { "--at TIME" } else { "SERVICE" };
                let hint = format!("and {omitted} more (try {}why {narrower})", page.prompt);
                page.add(LineStyle::Footnote, "  ", &hint);
            }
            if max_lines.is_none_or(|max| page.lines.len() <= max) {
                break;
            }
        }
        page.end_paragraph();
    }

    /// Adds everything that follows the problems and the list.
    pub fn add_notes(&self, page: &mut Page<'_>) {
        if !self.chains.is_empty() {
            self.add_request(page);
        }
        self.notes
            .iter()
            .take(MAX_NOTES)
            .for_each(|note| page.add(LineStyle::Text, "Note: ", note));
        for copy in self.idle_copies.iter().take(MAX_NOTES) {
            page.add(LineStyle::Text, "Note: ", &copy.describe());
            page.add(LineStyle::Text, "      ", &copy.command);
        }
        page.end_paragraph();
        let is_listed = |line| {
            self.differences.rows.iter().any(|row| row.rank == 0 && row.quote() == Some(line))
        };
        let of_proxies = self.errors.iter().filter(|(_, logged)| {
            logged.proxy_object.is_some()
                && self.chains.is_empty()
                && !is_listed(&logged.error.line)
        });
        page.add_rows(of_proxies.map(|(name, logged)| {
            let text = format!("last logged this at {}", logged.last.format_moment(self.now));
            (LineStyle::Text, &**name, text, Some(&*logged.error.line))
        }));
        self.add_log_coverage(page);
        self.add_site_coverage(page);
        self.add_gaps(page);
    }

    fn add_log_coverage(&self, page: &mut Page<'_>) {
        let coverage = &self.coverage;
        let list = &self.differences;
        let prompt = page.prompt.clone();
        let time = |at: Timestamp| at.format_moment(self.now);
        page.add_footnote(&format!(
            "Examined {} of {}, and the logs of {} since {}.",
            coverage.examined_nodes,
            pluralize(coverage.nodes, "node", "nodes"),
            pluralize(coverage.services, "service", "services"),
            time(coverage.since),
        ));
        if let Some(since) = coverage.sampled.values().max().copied().map(time) {
            let names = name_list(coverage.sampled.keys().map(String::as_str));
            let hint = format!(" To look further back, use {prompt}why --at TIME.");
            let hint = if list.is_asked { "" } else { &hint };
            page.add_footnote(&format!(
                "The logs of {names} are busy, so skep read a sample that starts at {since}.{hint}"
            ));
        }
        if let Some(at) = list.moment.filter(|_| !list.without_baseline.is_empty()).map(time) {
            let names = name_list(list.without_baseline.iter().map(|name| &**name));
            page.add_footnote(&format!(
                "The logs of {names} don't reach back far enough to show what was new at {at}."
            ));
        }
        let mut logging = self.services_with_ongoing_errors();
        logging.retain(|name| list.rows.iter().all(|row| *row.name != **name));
        if !logging.is_empty() && self.target.is_some() && self.chains.is_empty() {
            let names = name_list(logging);
            page.add_footnote(&format!("{prompt}errors lists the recurring errors of {names}."));
        }
    }

    fn add_site_coverage(&self, page: &mut Page<'_>) {
        // Without a problem, the headline has the site counts.
        let note = match self.severity() {
            Some(_) => self.site_tally.describe().map(|tally| tally + "."),
            None => self.describe_unlogged_traffic.clone(),
        };
        note.iter().for_each(|note| page.add_footnote(note));
        for site in self.untested.iter().take(MAX_NOTES) {
            page.add_footnote(&format!("Untested: {} {}.", site.address, site.reason));
        }
        if let Some(rest) = self.untested.get(MAX_NOTES..).filter(|rest| !rest.is_empty()) {
            let names = name_list(rest.iter().map(|site| &*site.address));
            page.add_footnote(&format!("Untested: {names}"));
        }
        if let Some(step) = self.untested.iter().find_map(|site| site.step.as_ref()) {
            page.add_footnote(&format!("To see more, {step}."));
        }
    }

    fn add_gaps(&self, page: &mut Page<'_>) {
        let coverage = &self.coverage;
        // Missing events matter only if they could hide the change before a problem.
        let may_hide_change = |at: &Timestamp| {
            let mut unexplained =
                self.chains.iter().filter(|chain| chain.root.preceding_change.is_none());
            unexplained.any(|chain| chain.root.since.at_latest().is_some_and(|since| since < *at))
        };
        if let Some(at) = coverage.events_since.filter(may_hide_change) {
            let at = at.format_moment(self.now);
            page.add_footnote(&format!("The manager's events reach back to {at}."));
        }
        coverage.gaps.iter().for_each(|gap| page.add(LineStyle::Footnote, "Not examined: ", gap));
        if coverage.has_unreadable_nodes {
            page.add_footnote("To reach the nodes, pass --via-swarm or see skep help nodes.");
        }
    }

    fn add_request(&self, page: &mut Page<'_>) {
        let Some(report) = &self.request else { return };
        let severity = match report.verdict {
            Verdict::Yes => None,
            Verdict::No => Some(Severity::Critical),
            Verdict::NotFullyTested => Some(Severity::Warning),
        };
        let headline = format!("Does the URL respond? {}", report.headline());
        page.add(LineStyle::Headline(severity), "", &headline);
        page.end_paragraph();
        page.add_rows(report.steps.iter().map(|step| {
            (
                LineStyle::Text,
                step.kind.id(),
                format!("{} {}", step.state.symbol(), step.text),
                None,
            )
        }));
    }
}
