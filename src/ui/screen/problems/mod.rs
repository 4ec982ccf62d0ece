//! The Problems screen, which lists problems worst first above a detail pane for the selected one.

pub(crate) mod answer;
pub(crate) mod detail;
pub(crate) mod format;

use std::borrow::Cow;

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
};
use skep_cluster::{Subject, TaskId};
use skep_config::Slot;
use skep_triage::{
    Fix, NextStep, Onset, Problem, Quiet, Severity,
    evidence::{Scope, evidence_task},
};

use crate::{
    actions::{ActionKind, KeyContext, views::View},
    pane::{draw_border, draw_empty, draw_rows, title},
    screen::{
        Count, Cx, FollowUp, Handled, Screen,
        problems::{
            answer::{Answer, Item, Question},
            detail::Detail,
        },
    },
    state::cluster::Cluster,
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key, column},
        rows::{Navigable, Rows},
    },
    widget::text,
};

/// The width from which the title has room for the counts, the progress and the tabs.
const WIDE_TITLE_WIDTH: u16 = 100;

/// Returns a cell with a problem's severity, or its status if it is resolved or suppressed.
fn state_cell(p: &Problem) -> Cell<'static> {
    if p.resolved_at.is_some() {
        return Cell::new("✓ resolved", Slot::Ok);
    }
    match p.suppression {
        Some(Quiet::Acknowledged) => Cell::dim("– acked"),
        Some(Quiet::Muted(_)) => Cell::dim("– muted"),
        None if p.silence.is_some() => Cell::dim("– silenced"),
        None => Cell::new(
            format!("{} {}", format::glyph(p.severity), p.severity.as_str()),
            format::slot(p.severity),
        ),
    }
}

const COLUMNS: &[Column<Problem>] = &[
    column("STATE", 3..=10).sorted(|p, _| state_cell(p), |p, _| Key::Number(-(p.severity as i64))),
    column("SINCE", 4..=8).priority(1).right().sorted(
        |p, c| {
            if p.is_new(c.now) {
                Cell::new(format::since(p, c.now), Slot::Info)
            } else if p.resolved_at.is_some() {
                Cell::dim(Onset::from(p.resolved_at).format_age(c.now))
            } else {
                Cell::dim(p.since.format_age(c.now))
            }
        },
        |p, _| Key::newest_first(p.since.at_latest()),
    ),
    column("PROBLEM", 20..=300).sorted(
        |p, c| {
            let times = format::recurrence(p);
            let quiet =
                p.resolved_at.is_some() || p.is_suppressed() || p.severity == Severity::Advice;
            let mut message = format!("{times}{}", format::message(p, &c.names));
            if let Some(error) = &p.logged_error {
                message += &format!(": \"{}\"", error.line);
            }
            let cell = if quiet { Cell::dim(message) } else { Cell::text(message) };
            cell.with_short_form(move |width| match format::with_cause(p, &c.names, width) {
                Some(message) => format!("{times}{message}"),
                None => format::short_message(p, &c.names, width),
            })
        },
        |p, _| Key::text(&*p.message),
    ),
];

/// A problem's index in the cluster's list, and a key made from its rule and object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemRow(usize, String);

impl Row for ProblemRow {
    type Id = String;
    fn id(&self) -> String {
        self.1.clone()
    }
}

/// The state of the Problems screen.
pub struct Problems {
    table: Table<ProblemRow>,
    pub(crate) detail: Detail,
    /// The key of the last unresolved problem under the cursor.
    last_unresolved: Option<String>,
    /// The question of `:why`, which limits the list.
    pub(crate) question: Option<Question>,
    /// The index of the problem whose row stands for all advice, and what that row shows.
    collapsed_advice: Option<(usize, Problem)>,
    /// Whether the cursor is on the top row only because nothing needs attention yet.
    awaits_problem: bool,
}

impl Default for Problems {
    fn default() -> Self {
        let table = Table::with_sorting(Sorting::Fixed("sorted by impact"));
        Self {
            table,
            detail: Detail::default(),
            last_unresolved: None,
            question: None,
            collapsed_advice: None,
            awaits_problem: false,
        }
    }
}

impl Problems {
    /// Returns the problem under the cursor.
    pub(crate) fn problem<'c>(&self, cluster: &'c Cluster) -> Option<&'c Problem> {
        cluster.problems().get(self.table.current()?.0).map(|p| &**p)
    }

    fn rebuild_rows(&mut self, cluster: &Cluster) {
        let problems = cluster.problems();
        let filter = &self.table.filter;
        let store = cluster.model.store();
        let asked = self
            .question
            .as_ref()
            .map(|q| (&q.target, q.target.scope(store, Scope::default().since)));
        // `:why` lists no advice, because its notes already include the relevant advice.
        let is_asked_for = |problem: &Problem| {
            asked.as_ref().is_none_or(|(target, scope)| {
                problem.severity > Severity::Advice && target.involves(store, scope, problem)
            })
        };
        let rows: Vec<ProblemRow> = problems
            .iter()
            .enumerate()
            .filter(|(_, p)| is_asked_for(p))
            .filter(|(_, p)| {
                let texts =
                    format::search_texts(p, cluster.model.now).into_iter().map(Cow::Borrowed);
                filter.passes(texts.chain(p.fixes.iter().map(|fix| fix.describe(store).into())))
            })
            // The record of an earlier incident shares its key with the latest one.
            .scan(std::collections::HashSet::new(), |keys, (i, p)| {
                Some(if keys.insert(p.incident_key()) {
                    ProblemRow(i, p.incident_key())
                } else {
                    ProblemRow(i, format!("{} {:?}", p.incident_key(), p.resolved_at))
                })
            })
            .collect();
        let total = problems.iter().filter(|problem| is_asked_for(problem)).count();
        if self.awaits_problem && self.is_at_top() {
            self.table.reset();
        }
        self.table.set_rows(rows, total, 0, cluster.now());
        self.awaits_problem = self.is_at_top() && cluster.active_problems().next().is_none();
        self.deselect_if_resolved(cluster);
        // The next key must act on the problem being read, even if a worse one arrives above it.
        // Advice at the top gives way to what the investigation finds.
        if self
            .problem(cluster)
            .is_some_and(|p| p.resolved_at.is_none() && p.severity > Severity::Advice)
        {
            self.pin_cursor();
        }
        self.collapse_advice(cluster);
        self.detail.show(self.table.current().map(|row| row.1.as_str()));
    }

    /// Updates the detail pane. Call this after starting an investigation, whose progress it shows.
    pub(crate) fn refresh_answer(&mut self, cluster: &Cluster) {
        let selected = self.table.current().and_then(|row| cluster.problems().get(row.0));
        self.detail.answer = Answer::new(cluster, selected, self.question.as_ref());
    }

    /// Shows all advice as one row while a problem needs attention, until the cursor reaches it.
    fn collapse_advice(&mut self, cluster: &Cluster) {
        let problems = cluster.problems();
        let table = &self.table;
        let is_advice = |row: &ProblemRow| {
            problems[row.0].severity == Severity::Advice && problems[row.0].resolved_at.is_none()
        };
        self.collapsed_advice = None;
        let is_wanted = table.current().is_some_and(is_advice) || !table.filter.is_empty();
        let advice =
            Vec::from_iter(table.rows().iter().filter(|row| is_advice(row)).map(|row| row.0));
        if is_wanted || advice.len() < 2 || cluster.active_problems().next().is_none() {
            return;
        }
        let message = format!("{} recommendations (move here to list them)", advice.len());
        let summary = Problem {
            message,
            brief: String::new(),
            logged_error: None,
            ..Problem::clone(&problems[advice[0]])
        };
        let rows = table.rows().iter().filter(|row| !is_advice(row) || row.0 == advice[0]);
        self.table.set_rows(rows.cloned().collect(), problems.len(), 0, cluster.now());
        self.collapsed_advice = Some((advice[0], summary));
    }

    /// Returns the position in a log that `act` opens, if a difference with a quote is selected.
    fn log_line_for(&self, act: ActionKind) -> Option<FollowUp> {
        let (ActionKind::Enter, Item::Difference(index)) = (act, self.detail.selected()?) else {
            return None;
        };
        let row = self.detail.answer.differences().get(index)?;
        let line = row.observation.line.as_ref()?;
        Some(FollowUp::OpenLogAt(row.subject.service()?.clone(), line.task.clone(), line.at))
    }

    /// Returns the step that `act` starts, if any.
    fn step_for(&self, act: ActionKind) -> Option<&NextStep> {
        let steps = &self.detail.answer.steps;
        match self.detail.selected() {
            Some(Item::Step(index)) => steps.get(index).filter(|step| {
                act == ActionKind::Enter || detail::action_for(step.remedy) == Some(act)
            }),
            Some(Item::Link(_) | Item::Difference(_)) => None,
            None => {
                let step =
                    steps.iter().find(|step| detail::action_for(step.remedy) == Some(act))?;
                // The usual rollback is the same, except that it also offers older specs.
                let root = self.detail.answer.chain.as_ref().map(|chain| &chain.root.subject);
                let is_usual =
                    matches!(step.fix, Some(Fix::Rollback(_))) && root == Some(&step.subject);
                (!is_usual).then_some(step)
            }
        }
    }

    /// Moves the cursor back to the top if the selected problem has resolved and another one needs
    /// attention. Otherwise, the cursor would follow the resolved problem to the end of the list.
    fn deselect_if_resolved(&mut self, cluster: &Cluster) {
        let Some(problem) = self.problem(cluster) else { return };
        let key = problem.incident_key();
        if problem.resolved_at.is_none() {
            self.last_unresolved = Some(key);
        } else if self.last_unresolved == Some(key) && cluster.active_problems().next().is_some()
// Keep the selection while the user is in the detail pane, so that they see it resolve.
&& !self.detail.has_focus()
        {
            self.select_first();
        }
    }

    /// Moves the cursor to the worst problem.
    fn select_first(&mut self) {
        if !self.is_at_top() {
            self.detail = Detail::default();
        }
        self.table.reset();
    }

    fn is_at_top(&self) -> bool {
        self.table.index() == 0 && !self.detail.has_focus()
    }

    /// Pins the cursor to the selected problem, even if other problems are inserted above it.
    fn pin_cursor(&mut self) {
        self.table.move_to(self.table.index());
    }

    /// Returns the task whose last log lines are the evidence for the selected problem.
    pub(crate) fn evidence_task(&self, cluster: &Cluster) -> Option<TaskId> {
        evidence_task(cluster.model.store(), self.problem(cluster)?).map(|task| task.id.clone())
    }

    /// Copies the error of the selected problem, as the log or the engine has stated it.
    fn copy_error(&self, cluster: &mut Cluster) {
        let Some(problem) = self.problem(cluster) else { return };
        let task =
            evidence_task(cluster.model.store(), problem).filter(|task| !task.err.is_empty());
        let error: &str = match (&problem.logged_error, task) {
            (Some(error), _) => &error.line,
            (None, Some(task)) => &task.err,
            (None, None) => &problem.message,
        };
        cluster.copy(text::clean(error).into_owned(), "the error".to_owned(), "");
    }
}

impl Screen for Problems {
    fn context(&self) -> KeyContext {
        KeyContext::Problems
    }

    fn is_filling(&self, cluster: &Cluster) -> bool {
        self.awaits_problem || !cluster.model.store().is_loaded()
    }

    fn refresh(&mut self, cx: Cx<'_>) {
        self.rebuild_rows(cx.cluster);
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        self.draw_list_and_detail(cx.cluster, frame, area);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn navigable_mut(&mut self) -> Option<&mut dyn Navigable> {
        if self.detail.has_focus() { Some(&mut self.detail) } else { Some(&mut self.table) }
    }

    fn count(&self, cluster: &Cluster) -> Count {
        Count::Of(cluster.problems().len())
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        match self.detail.selected() {
            Some(item) => self.detail.answer.subject(item).cloned(),
            None => self.problem(cluster).map(|problem| problem.subject.clone()),
        }
    }

    fn handle_action(&mut self, act: ActionKind, cluster: &mut Cluster) -> Handled {
        if let Some(follow_up) = self.log_line_for(act) {
            return Handled::FollowUp(follow_up);
        }
        if let Some(step) = self.step_for(act) {
            return Handled::FollowUp(FollowUp::Step(Box::new(step.clone())));
        }
        match act {
            ActionKind::Acknowledge | ActionKind::Mute | ActionKind::Silence => {
                let problem = self.problem(cluster).cloned().map(Box::new);
                return problem
                    .map_or(Handled::No, |p| Handled::FollowUp(FollowUp::Suppress(act, p)));
            }
            ActionKind::Copy if self.detail.selected().is_none() => self.copy_error(cluster),
            ActionKind::NextPane | ActionKind::PreviousPane => {
                self.pin_cursor();
                self.detail.toggle_focus();
            }
            ActionKind::Zoom => {
                self.pin_cursor();
                self.detail.toggle_zoom();
            }
            ActionKind::OpenMoreLogs => return Handled::FollowUp(FollowUp::OpenProblemLogs),
            _ => return Handled::No,
        }
        Handled::Yes
    }

    fn is_action_enabled(&self, act: ActionKind, cluster: &Cluster) -> Option<bool> {
        match act {
            ActionKind::OpenMoreLogs => Some(self.problem(cluster).is_some()),
            ActionKind::Zoom => Some(true),
            _ if self.step_for(act).is_some() || self.log_line_for(act).is_some() => Some(true),
            ActionKind::GoTo(View::Problems) => Some(!self.is_at_top() || self.question.is_some()),
            _ => None,
        }
    }

    fn handle_escape(&mut self) -> bool {
        if self.table.filter.text.is_empty() {
            return self.detail.unfocus();
        }
        self.table.set_filter("");
        true
    }

    fn on_open(&mut self, is_returning: bool, cluster: &Cluster) {
        if is_returning {
            self.rebuild_rows(cluster);
        } else {
            self.question = None;
        }
        // When returning with Esc, keep the selection unless that problem has been resolved.
        if !is_returning
            || self.problem(cluster).is_none_or(|problem| problem.resolved_at.is_some())
        {
            self.select_first();
        }
    }

    fn click(&mut self, line: u16) -> bool {
        let hit = self.table.click(line);
        self.detail.focused &= !hit;
        hit
    }
}

/// The height that the list and the detail pane need together.
pub(crate) const MIN_SPLIT_HEIGHT: u16 = 14;
/// The height that a long list leaves for the detail pane.
const DETAIL_HEIGHT: u16 = 24;

impl Problems {
    fn draw_list_and_detail(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let table = &self.table;
        let detail = &self.detail;
        let is_split = area.height >= MIN_SPLIT_HEIGHT || detail.has_focus();
        let problem = self.problem(cluster);
        // Without a problem, the answer to a question takes the place of the list.
        let is_answer_only =
            problem.is_none() && self.question.is_some() && table.filter.is_empty();
        if !is_answer_only && (problem.is_none() || !is_split) {
            return self.draw_list(cluster, frame, area);
        }
        let content =
            |height| detail::content(cluster, detail, area.width.saturating_sub(2).into(), height);
        let mut lines = content(usize::MAX).lines;
        lines.retain(|line| line.width() > 1);
        // The minimum height of the list depends on neither the selected problem nor
        // the Actions panel.
        let full_height = frame.area().bottom().saturating_sub(area.y + 1);
        let max_height = (full_height / 3).max(full_height.saturating_sub(DETAIL_HEIGHT));
        let unused_by_detail = usize::from(area.height).saturating_sub(lines.len() + 2) as u16;
        let top = max_height
            .max(unused_by_detail)
            .min(table.rows().len().min(usize::from(full_height)) as u16 + 3);
        let [above, below] =
            Layout::vertical([Constraint::Length(top.max(5)), Constraint::Min(6)]).areas(area);
        let below = if is_answer_only || detail.zoomed || area.height < MIN_SPLIT_HEIGHT {
            area
        } else {
            self.draw_list(cluster, frame, above);
            below
        };
        let name = problem.map_or_else(
            || self.title(cluster),
            |p| cluster.model.names.unique_part(&text::clean(&p.object)).to_owned(),
        );
        let mut heading = Line::from(Span::styled(format!(" {name} "), cluster.style(Slot::Title)));
        if let Some(key) = cluster.key_for(ActionKind::NextPane, KeyContext::Problems)
            && !detail.has_focus()
            && !(detail.answer.steps.is_empty() && detail.answer.differences().is_empty())
        {
            let item = if detail.answer.steps.is_empty() { "row" } else { "step" };
            heading.push_span(Span::styled(
                format!("· {key} selects a {item} "),
                cluster.style(Slot::Dim),
            ));
        }
        // If the text overflows, the last row shows a hint instead.
        let available = below.height.saturating_sub(2) as usize;
        let content = content(available);
        let line_count = content.lines.len();
        let first_line = detail.first_line(&content, available);
        if first_line > 0 || (detail.has_focus() && line_count > available) {
            let message = format!(
                "lines {}–{} of {line_count} ",
                first_line + 1,
                (first_line + available).min(line_count)
            );
            heading.push_span(Span::styled(message, cluster.style(Slot::Dim)));
        }
        let inner = draw_border(cluster, frame, below, heading, detail.has_focus());
        let hidden = line_count.saturating_sub(first_line + available);
        for (row, line) in content.lines.into_iter().skip(first_line).take(available).enumerate() {
            let rect = Rect { y: inner.y + row as u16, height: 1, ..inner };
            if hidden > 0 && row + 1 == available && !detail.has_focus() {
                frame.render_widget(
                    Line::styled(
                        detail::overflow_hint(cluster, hidden + 1),
                        cluster.style(Slot::Dim),
                    ),
                    rect,
                );
            } else {
                frame.render_widget(line, rect);
            }
        }
    }

    fn title(&self, cluster: &Cluster) -> String {
        let name = self.question.as_ref().and_then(|q| q.target.name(cluster.model.store()));
        name.map_or("Problems".to_owned(), |name| format!("Problems of {}", text::clean(&name)))
    }

    fn draw_list(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let table = &self.table;
        let listed = if self.collapsed_advice.is_some() { table.total } else { table.rows().len() };
        let name = self.title(cluster);
        let mut heading = title(cluster, &name, listed, table.total, &table.filter);
        let count = |predicate: fn(&Problem) -> bool| {
            cluster.problems().iter().map(|p| &**p).filter(|p| predicate(p)).count()
        };
        // The counts don't overlap, except that new problems are also counted as active.
        let resolved = count(|p| p.resolved_at.is_some());
        let acknowledged =
            count(|p| p.resolved_at.is_none() && !p.needs_attention() && p.suppression.is_some());
        let silenced = count(|p| p.silence.is_some() && p.suppression.is_none());
        let active = cluster.active_problems().count();
        let advice = cluster.problems().len() - resolved - acknowledged - silenced - active;
        let new = cluster.active_problems().filter(|p| p.is_new(cluster.model.now)).count();
        let others = [
            (new, "new"),
            (acknowledged, "acked"),
            (silenced, "silenced"),
            (advice, "advice"),
            (resolved, "resolved"),
        ];
        let others = others.iter().filter(|(n, _)| *n > 0);
        let others: String = others.map(|(n, label)| format!(", {n} {label}")).collect();
        let progress = cluster.observer().investigation_progress();
        let has_room = progress.is_none() || area.width >= WIDE_TITLE_WIDTH;
        if self.question.is_none() && table.filter.is_empty() && !others.is_empty() && has_room {
            heading.push_span(Span::styled(
                format!("({active} active{others}) "),
                cluster.style(Slot::Dim),
            ));
        }
        if let Some(parts) = cluster.model.store().unavailable().essential_names() {
            heading.push_span(Span::styled(format!("{parts} unknown "), cluster.style(Slot::Warn)));
        }
        if let Some((finished, all)) = progress {
            heading.push_span(Span::styled(
                format!("looking for causes, {}% ", finished * 100 / all.max(1)),
                cluster.style(Slot::Busy),
            ));
        }
        let inner = draw_border(cluster, frame, area, heading, !self.detail.has_focus());
        if table.rows().is_empty() {
            let empty_message = match cluster.model.store().unavailable().essential_names() {
                None => "no problems: all services are running and all nodes are ready".to_owned(),
                Some(parts) => format!("no problems in the available data; {parts} unknown"),
            };
            let hidden = table.hidden_rows("problems", format::SEARCH_FIELDS);
            return draw_empty(cluster, frame, inner, hidden, &empty_message);
        }
        draw_rows(cluster, frame, inner, (table, COLUMNS, !self.detail.has_focus()), |row| {
            match &self.collapsed_advice {
                Some((index, summary)) if *index == row.0 => Some(summary),
                _ => cluster.problems().get(row.0).map(|p| &**p),
            }
        });
    }
}
