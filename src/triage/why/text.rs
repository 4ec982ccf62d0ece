//! Lays out an explanation as lines of text, for the command and the UI alike.

use unicode_width::UnicodeWidthStr;

use super::{Chain, Explanation, format_moment};
use crate::{
    cluster::{Fact, RunningError, Timestamp},
    logs::shorten,
    text::{clean, name_list, pluralize, truncate_end, wrap_options},
    triage::{
        NextStep, Severity,
        differences::{Differences, Moment},
        reach::{ReachReport, Verdict},
    },
};

/// The maximum number of problems that are described. The JSON output has all of them.
const MAX_CHAINS: usize = 20;
/// The number of lines into which the first problem and its differences should fit.
const SCREEN_LINES: usize = 23;
const MAX_NOTES: usize = 5;
const MAX_LABEL_WIDTH: usize = 24;
const MAX_CHANGE_CHARS: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineStyle {
    /// A result, with its severity unless all is well.
    Headline(Option<Severity>),
    Text,
    /// A line of the difference with this index.
    Difference(usize),
    Footnote,
}

struct Page {
    width: usize,
    lines: Vec<(LineStyle, String)>,
}

impl Page {
    /// Adds untrusted `text` after `prefix`, with a hanging indent.
    fn add(&mut self, style: LineStyle, prefix: &str, text: &str) {
        let indent = " ".repeat(prefix.width());
        let options = wrap_options(self.width).initial_indent(prefix).subsequent_indent(&indent);
        self.lines.extend(
            textwrap::wrap(&clean(text), options).into_iter().map(|line| (style, line.into())),
        );
    }

    fn add_rows(&mut self, rows: &[(&str, String)]) {
        let width =
            rows.iter().map(|(label, _)| label.width()).max().unwrap_or(0).min(MAX_LABEL_WIDTH);
        for (label, text) in rows {
            match label.width() > width {
                true => self.add(LineStyle::Text, "  ", &format!("{label}  {text}")),
                false => self.add(LineStyle::Text, &format!("  {:width$}  ", clean(label)), text),
            }
        }
        self.end_paragraph();
    }

    /// Adds the rows that fit into `max_lines`, but at least one.
    fn add_differences(&mut self, differences: &Differences, max_lines: usize) {
        let (rows, mut omitted) = (&differences.rows, differences.omitted);
        let width = rows.iter().map(|row| row.name.width()).max().unwrap_or(0).min(MAX_LABEL_WIDTH);
        for (index, row) in rows.iter().enumerate() {
            let (style, start) = (LineStyle::Difference(index), self.lines.len());
            self.add(style, &format!("  {:width$}  ", clean(&row.name)), &row.text);
            if let Some(line) = &row.observation.line {
                // The first two quotes may take a second line.
                let columns = self.width.saturating_sub(width + 6).max(20);
                let length = if index < 2 { 2 * columns - 12 } else { columns };
                self.add(
                    style,
                    &" ".repeat(width + 4),
                    &format!("\"{}\"", shorten(&line.text, length)),
                );
            }
            if index > 0 && self.lines.len() > max_lines {
                self.lines.truncate(start);
                omitted += rows.len() - index;
                break;
            }
        }
        if omitted > 0 {
            self.add(LineStyle::Footnote, "  ", &format!("and {omitted} more"));
        }
        self.end_paragraph();
    }

    fn add_steps(&mut self, steps: &[NextStep]) {
        const INDENT: &str = "      ";
        self.end_paragraph();
        for (index, step) in steps.iter().take(2).enumerate() {
            let label = match (index, &step.fix) {
                (0, Some(_)) => "Fix:  ",
                (0, None) => "Next: ",
                _ => "  or: ",
            };
            self.add(LineStyle::Text, label, &step.description);
            // A command stays on one line, because a part of it would run when it is pasted.
            let command = step.command.iter().map(|command| format!("{INDENT}{}", clean(command)));
            self.lines.extend(command.map(|line| (LineStyle::Text, line)));
            let is_new =
                |caution: &&_| steps[..index].iter().all(|s| !s.cautions.contains(caution));
            for caution in step.cautions.iter().filter(is_new) {
                self.add(LineStyle::Text, INDENT, &caution.to_string());
            }
        }
        self.end_paragraph();
    }

    fn end_paragraph(&mut self) {
        if self.lines.last().is_some_and(|(_, line)| !line.is_empty()) {
            self.lines.push((LineStyle::Text, String::new()));
        }
    }
}

impl Explanation {
    /// Returns sanitized lines. Only a command can be wider than `width` columns.
    pub fn lines(&self, width: usize) -> Vec<(LineStyle, String)> {
        let mut page = Page { width, lines: Vec::new() };
        if self.severity().is_none() {
            self.add_result_without_problem(&mut page);
        }
        // The differences belong to the first problem, unless the user has asked about another time.
        let mut chains = self.chains.iter().take(MAX_CHAINS);
        let is_about_problem = !matches!(self.differences.moment, Moment::Asked(_));
        chains
            .by_ref()
            .take(is_about_problem.into())
            .for_each(|chain| self.add_chain(&mut page, chain));
        let follows_request = self.chains.is_empty() && self.severity().is_some();
        if !follows_request {
            self.add_differences(&mut page, SCREEN_LINES);
        }
        chains.for_each(|chain| self.add_chain(&mut page, chain));
        if self.chains.len() > MAX_CHAINS {
            let rest = pluralize(self.chains.len() - MAX_CHAINS, "more problem", "more problems");
            page.add(LineStyle::Text, "", &format!("And {rest}. skep check lists all of them."));
        }
        self.request.iter().for_each(|report| add_request(&mut page, report));
        page.add_steps(&self.next_steps);
        if follows_request {
            self.add_differences(&mut page, SCREEN_LINES);
        }
        self.add_leads(&mut page);
        self.add_coverage(&mut page);
        page.lines
    }

    /// Like [`Self::lines`], but without the chains and the steps, which the UI makes selectable.
    pub fn context_lines(&self, width: usize) -> Vec<(LineStyle, String)> {
        let mut page = Page { width, lines: Vec::new() };
        if self.severity().is_none() {
            self.add_result_without_problem(&mut page);
        }
        self.request.iter().for_each(|report| add_request(&mut page, report));
        self.add_differences(&mut page, usize::MAX);
        self.add_leads(&mut page);
        self.add_coverage(&mut page);
        page.lines
    }

    fn add_result_without_problem(&self, page: &mut Page) {
        let target = self.target.as_ref().map(|name| format!(" with {name}")).unwrap_or_default();
        let (severity, headline) = match (self.ongoing_difference(&target), self.is_complete()) {
            _ if self.errors.iter().any(|(_, error)| error.proxy_object.is_some()) => (
                Some(Severity::Advice),
                format!(
                    "No problem confirmed{target}, but Traefik has logged an error. Test the site with why URL."
                ),
            ),
            _ if self.has_unexplained_site_failure => (
                Some(Severity::Warning),
                format!(
                    "No problem confirmed{target}, but a site fails. Its tasks may still be starting, so check again in a minute."
                ),
            ),
            (None, true) => (None, format!("No problem found{target}.")),
            (None, false) => (
                Some(Severity::Warning),
                format!("No problem found{target}, but not everything was examined."),
            ),
            (Some(headline), _) => (Some(Severity::Advice), headline),
        };
        let tally =
            self.site_tally.describe().map(|tally| format!(" {tally}.")).unwrap_or_default();
        page.add(LineStyle::Headline(severity), "", &format!("{headline}{tally}"));
        if let Moment::Observed(row) = &self.differences.moment
            && !row.observation.continues()
        {
            page.add(LineStyle::Text, "", &format!("Earlier, {} {}.", row.name, row.text));
        }
        page.end_paragraph();
    }

    /// Returns the headline for a difference that may be an outage or harmless. It claims neither.
    fn ongoing_difference(&self, target: &str) -> Option<String> {
        let odd = self
            .differences
            .rows
            .iter()
            .find(|row| matches!(row.observation.fact, Fact::OddReplica { .. }));
        match &self.differences.moment {
            Moment::Observed(row) if row.observation.is_recurring_error() && odd.is_none() => {
                let at = format_moment(row.observation.began_at?, self.now);
                Some(format!(
                    "No problem confirmed{target}, but {} began to log an error at {at}.",
                    row.name
                ))
            }
            Moment::Observed(row)
                if row.observation.is_incident() && row.observation.continues() =>
            {
                Some(format!("No problem confirmed{target}, but {} {}.", row.name, row.text))
            }
            Moment::Observed(row) if matches!(row.observation.fact, Fact::UnreadData { .. }) => {
                Some(format!(
                    "No problem confirmed{target}, but requests to {} may hang.",
                    row.name
                ))
            }
            _ => Some(format!(
                "No problem confirmed{target}, but one task of {} answers differently.",
                odd?.name
            )),
        }
    }

    fn add_differences(&self, page: &mut Page, max_lines: usize) {
        let (differences, time) = (&self.differences, |at| format_moment(at, self.now));
        let when = match (&differences.moment, differences.moment.at()) {
            (Moment::Unknown(since), _) => format!("since {} (the onset is unknown)", time(*since)),
            (moment, Some(at)) if moment.is_over() => format!("around {}", time(at)),
            (_, Some(at)) => format!("since {}", time(at)),
            (_, None) => "between replicas".to_owned(),
        };
        let unchanged = differences.unchanged;
        if !differences.rows.is_empty() {
            page.add(LineStyle::Text, "", &format!("Different {when}:"));
            page.add_differences(differences, max_lines);
            if unchanged > 0 {
                page.add(
                    LineStyle::Footnote,
                    "",
                    &format!(
                        "Nothing is different in {}.",
                        pluralize(unchanged, "other service", "other services")
                    ),
                );
            }
        } else if unchanged > 0 && matches!(differences.moment, Moment::Asked(_)) {
            page.add(
                LineStyle::Text,
                "",
                &format!(
                    "Nothing is different {when} in {}.",
                    pluralize(unchanged, "service", "services")
                ),
            );
        }
        page.end_paragraph();
    }

    fn add_chain(&self, page: &mut Page, chain: &Chain) {
        let root = &chain.root;
        page.add(LineStyle::Headline(Some(root.severity)), "", &chain.headline);
        let mut rows = Vec::new();
        for (link, text) in chain.rows() {
            rows.extend((!text.is_empty()).then(|| (link.object.as_str(), text.to_owned())));
            rows.extend(
                link.logged_error.as_ref().map(|error| ("", format!("\"{}\"", error.line))),
            );
        }
        if !rows.is_empty() {
            page.end_paragraph();
            page.add_rows(&rows);
        }
        if !root.leads.is_empty() {
            page.add(LineStyle::Text, "", "The cause is not proven. It may be:");
            let rows = root.leads.iter().flat_map(|lead| {
                let quote =
                    lead.logged_error.iter().map(|error| ("", format!("\"{}\"", error.line)));
                [(&*lead.name, truncate_end(&lead.text, MAX_CHANGE_CHARS))].into_iter().chain(quote)
            });
            page.add_rows(&Vec::from_iter(rows));
        }
        if let Some(explanation) = chain.explanation() {
            page.add(LineStyle::Text, "", explanation);
        }
        if let Some(change) = &root.preceding_change {
            let text = truncate_end(&change.text, MAX_CHANGE_CHARS);
            page.add(
                LineStyle::Text,
                "",
                &format!("Changed at {}: {text}", format_moment(change.at, self.now)),
            );
        }
        if !chain.also_affected.is_empty() {
            page.add(
                LineStyle::Text,
                "Also affected: ",
                &name_list(chain.also_affected.iter().map(String::as_str)),
            );
        }
        page.add_steps(&chain.next_steps);
    }

    fn add_leads(&self, page: &mut Page) {
        self.notes
            .iter()
            .take(MAX_NOTES)
            .for_each(|note| page.add(LineStyle::Text, "Note: ", note));
        for copy in self.idle_copies.iter().take(MAX_NOTES) {
            page.add(LineStyle::Text, "Note: ", &copy.describe());
            page.add(LineStyle::Text, "      ", &copy.command);
        }
        page.end_paragraph();
        let is_unexplained = |(_, logged): &&(_, RunningError)| {
            logged.proxy_object.is_some() && self.chains.is_empty()
        };
        let errors = self.errors.iter().filter(is_unexplained).map(|(service, logged)| {
            let (times, last) =
                (pluralize(logged.count, "time", "times"), format_moment(logged.last, self.now));
            (&**service, format!("\"{}\" ({times}, last at {last})", logged.error.line))
        });

        let last_lines = self
            .last_lines
            .iter()
            .filter(|_| self.differences.rows.is_empty())
            .map(|(service, line)| (&**service, truncate_end(line, MAX_CHANGE_CHARS)));
        let sections = [
            ("Last lines:", Vec::from_iter(last_lines)),
            ("Traefik's errors:", Vec::from_iter(errors)),
        ];
        for (heading, rows) in sections.iter().filter(|(_, rows)| !rows.is_empty()) {
            page.add(LineStyle::Text, "", heading);
            page.add_rows(rows);
        }
    }

    /// Names the logs in which something may have begun without skep seeing it begin.
    fn add_comparison_gaps(&self, page: &mut Page) {
        let mut add = |text: String| page.add(LineStyle::Footnote, "", &text);
        let (differences, sampled) = (&self.differences, &self.coverage.sampled);
        if let Some(since) = sampled.values().max() {
            let (names, since) =
                (name_list(sampled.keys().map(String::as_str)), format_moment(*since, self.now));
            let hint = if matches!(differences.moment, Moment::Asked(_)) {
                ""
            } else {
                " To look further back, use --at TIME."
            };
            add(format!(
                "The logs of {names} are busy, so skep read a sample that starts at {since}.{hint}"
            ));
        }
        if let Some(at) =
            differences.moment.at().filter(|_| !differences.without_baseline.is_empty())
        {
            let (names, at) = (
                name_list(differences.without_baseline.iter().map(|name| &**name)),
                format_moment(at, self.now),
            );
            add(format!(
                "The logs of {names} don't reach back far enough to show what was new at {at}."
            ));
        }
        let mut logging = self.services_with_ongoing_errors();
        logging.retain(|name| differences.rows.iter().all(|row| *row.name != **name));
        if !logging.is_empty() && self.target.is_some() && self.chains.is_empty() {
            add(format!("skep errors lists the recurring errors of {}.", name_list(logging)));
        }
    }

    fn add_coverage(&self, page: &mut Page) {
        let coverage = &self.coverage;
        let text = format!(
            "Examined {} of {}, and the logs of {} since {} (UTC).",
            coverage.examined_nodes,
            pluralize(coverage.nodes, "node", "nodes"),
            pluralize(coverage.services, "service", "services"),
            format_moment(coverage.since, self.now),
        );
        page.add(LineStyle::Footnote, "", &text);
        self.add_comparison_gaps(page);
        // Without a problem, the headline has the site counts.
        if let Some(tally) = self.site_tally.describe().filter(|_| self.severity().is_some()) {
            page.add(LineStyle::Footnote, "", &format!("{tally}."));
        }
        if let Some(note) = self.unlogged_traffic.as_ref().filter(|_| self.severity().is_none()) {
            page.add(LineStyle::Footnote, "", note);
        }
        for site in self.untested.iter().take(MAX_NOTES) {
            page.add(
                LineStyle::Footnote,
                "Untested: ",
                &format!("{} {}.", site.address, site.reason),
            );
        }
        if let Some(rest) = self.untested.get(MAX_NOTES..).filter(|rest| !rest.is_empty()) {
            page.add(
                LineStyle::Footnote,
                "Untested: ",
                &name_list(rest.iter().map(|site| &*site.address)),
            );
        }
        if let Some(step) = self.untested.iter().find_map(|site| site.step.as_ref()) {
            page.add(LineStyle::Footnote, "", &format!("To see more, {step}."));
        }
        // Missing events matter only if they could hide the change before a problem.
        let may_hide_change = |at: &Timestamp| {
            let mut unexplained =
                self.chains.iter().filter(|chain| chain.root.preceding_change.is_none());
            unexplained.any(|chain| chain.root.since.at_latest().is_some_and(|since| since < *at))
        };
        if let Some(at) = coverage.events_since.filter(may_hide_change) {
            page.add(
                LineStyle::Footnote,
                "",
                &format!("The manager's events reach back to {}.", format_moment(at, self.now)),
            );
        }
        coverage.gaps.iter().for_each(|gap| page.add(LineStyle::Footnote, "Not examined: ", gap));
        if coverage.has_unreadable_nodes {
            page.add(
                LineStyle::Footnote,
                "",
                "To set up access to the nodes, see skep help nodes.",
            );
        }
    }
}

fn add_request(page: &mut Page, report: &ReachReport) {
    let severity = match report.verdict {
        Verdict::Yes => None,
        Verdict::No => Some(Severity::Critical),
        Verdict::NotFullyTested => Some(Severity::Warning),
    };
    page.add(
        LineStyle::Headline(severity),
        "",
        &format!("Does the URL respond? {}", report.headline()),
    );
    page.end_paragraph();
    let steps = report
        .steps
        .iter()
        .map(|step| (step.kind.id(), format!("{} {}", step.state.symbol(), step.text)));
    page.add_rows(&Vec::from_iter(steps));
}
