//! The Problems screen, which lists problems worst first above a detail pane for the selected one.

pub(in crate::ui) mod detail;
pub(in crate::ui) mod words;

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
};

use crate::{
    cluster::{Subject, TaskId, Timestamp},
    config::Slot,
    session::Command,
    triage::{Began, Problem, Quiet, Severity, incident::witness},
    ui::{
        app::cluster::Cluster,
        chrome::{empty, frame_of, rows, title},
        input::actions::{Act, KeyContext},
        screen::{Count, Cx, Handled, Screen, Then, kinds::View, problems::detail::Detail},
        table::{
            Row, Sorting, Table,
            columns::{Cell, Column, Key},
            rows::{Moving, Rows},
        },
        widget::text,
    },
};

const HOUR: i64 = 3_600 * 1_000_000_000;

/// Returns a cell with a problem's severity, or its status if it is resolved, acknowledged, or
/// muted.
fn state(p: &Problem) -> Cell<'static> {
    if p.resolved.is_some() {
        return Cell::new("✓ resolved", Slot::Ok);
    }
    match p.quiet {
        Some(Quiet::Acknowledged) => Cell::dim("– acked"),
        Some(Quiet::Muted(_)) => Cell::dim("– muted"),
        None => Cell::new(
            format!("{} {}", words::glyph(p.severity), p.severity.word()),
            words::slot(p.severity),
        ),
    }
}

const COLUMNS: &[Column<Problem>] = &[
    Column {
        title: "STATE",
        min: 3,
        max: 10,
        shed: 0,
        right: false,
        cell: |p, _| state(p),
        key: |p, _| Key::Number(-(p.severity as i64)),
    },
    Column {
        title: "SINCE",
        min: 4,
        max: 8,
        shed: 1,
        right: true,
        cell: |p, c| match p.is_new(c.now) {
            true => Cell::new(words::since(p, c.now), Slot::Info),
            false if p.resolved.is_some() => Cell::dim(Began::from(p.resolved).short(c.now)),
            false => Cell::dim(p.since.short(c.now)),
        },
        key: |p, _| Key::newest_first(p.since.at_latest()),
    },
    Column {
        title: "PROBLEM",
        min: 20,
        max: 300,
        shed: 0,
        right: false,
        cell: |p, _| {
            let times = if p.times > 1 { format!("({}×) ", p.times) } else { String::new() };
            let quiet = p.resolved.is_some() || p.quiet.is_some() || p.severity == Severity::Advice;
            let said = format!("{times}{}", p.message);
            let cell = if quiet { Cell::dim(said) } else { Cell::text(said) };
            cell.or(|room| words::in_short(p, room))
        },
        key: |p, _| Key::text(&*p.message),
    },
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
    pub(in crate::ui) detail: Detail,
    /// The key of the last unresolved problem under the cursor.
    open: Option<String>,
}

impl Default for Problems {
    fn default() -> Self {
        let table = Table::ordered(Sorting::Fixed("sorted by impact"));
        Self { table, detail: Detail::default(), open: None }
    }
}

impl Problems {
    /// Returns the problem under the cursor.
    pub(in crate::ui) fn problem<'c>(&self, cluster: &'c Cluster) -> Option<&'c Problem> {
        cluster.problems().get(self.table.current()?.0).map(|p| &**p)
    }

    fn list_problems(&mut self, cluster: &Cluster) {
        let (found, filter) = (cluster.problems(), &self.table.filter);
        let rows: Vec<ProblemRow> = found
            .iter()
            .enumerate()
            .filter(|(_, p)| filter.passes(words::texts(p, cluster.model.now).into_iter()))
            .map(|(i, p)| ProblemRow(i, p.key()))
            .collect();
        self.table.set(rows, found.len(), 0, cluster.now);
        self.leave_resolved(cluster);
        // The next key must act on the problem being read, even if a worse one arrives above it.
        if self.problem(cluster).is_some_and(|problem| problem.resolved.is_none()) {
            self.hold();
        }
        self.detail.show(self.table.current().map(|row| row.1.as_str()));
    }

    /// Moves the cursor back to the top if the selected problem has resolved and another one needs
    /// attention. Otherwise, the cursor would follow the resolved problem to the end of the list.
    fn leave_resolved(&mut self, cluster: &Cluster) {
        let Some(problem) = self.problem(cluster) else { return };
        let key = problem.key();
        if problem.resolved.is_none() {
            self.open = Some(key);
        } else if self.open == Some(key) && cluster.loud().next().is_some() {
            self.begin();
        }
    }

    /// Moves the cursor to the worst problem.
    fn begin(&mut self) {
        if !self.is_at_beginning() {
            self.detail = Detail::default();
        }
        self.table.reset();
    }

    fn is_at_beginning(&self) -> bool {
        self.table.index() == 0 && !self.detail.is_read()
    }

    /// Pins the cursor to the selected problem, even if other problems are inserted above it.
    fn hold(&mut self) {
        self.table.to(self.table.index());
    }

    /// Returns the task whose last log lines are the evidence for the selected problem.
    pub(in crate::ui) fn witness(&self, cluster: &Cluster) -> Option<TaskId> {
        witness(&cluster.model.store, self.problem(cluster)?).cloned()
    }

    fn acknowledge(&mut self, cluster: &mut Cluster) {
        self.quiet(cluster, |problem, _| match problem.quiet {
            None => (Some(Quiet::Acknowledged), "acknowledged until it changes".into()),
            Some(_) => (None, "no longer acknowledged or muted".into()),
        });
    }

    /// Cycles the selected problem through muted for 1 hour, muted for 8 hours, and unmuted.
    fn mute(&mut self, cluster: &mut Cluster) {
        self.quiet(cluster, |problem, now| match problem.quiet {
            Some(Quiet::Muted(until)) if until > now.shifted(HOUR) => {
                (None, "no longer muted".into())
            }
            Some(Quiet::Muted(_)) => {
                (Some(Quiet::Muted(now.shifted(8 * HOUR))), "muted for 8 hours".into())
            }
            _ => (
                Some(Quiet::Muted(now.shifted(HOUR))),
                "muted for 1 hour; press m again for 8 hours".into(),
            ),
        });
    }

    fn quiet(
        &mut self,
        cluster: &mut Cluster,
        how: impl Fn(&Problem, Timestamp) -> (Option<Quiet>, String),
    ) {
        let Some(problem) = self.problem(cluster).cloned() else {
            return cluster.say("no problem is selected; press 7 to list problems");
        };
        if problem.resolved.is_some() {
            return cluster.say("this problem is already resolved");
        }
        let now = cluster.model.now;
        let (quiet, said) = how(&problem, now);
        cluster.triage.quiet(&problem, quiet, now);
        cluster.command(Command::Quieted(cluster.triage.quieted()));
        cluster.say(format!("{}: {said}", problem.object));
    }
}

impl Screen for Problems {
    fn context(&self) -> KeyContext {
        KeyContext::Problems
    }

    fn refresh(&mut self, cx: Cx<'_>) {
        self.list_problems(cx.cluster);
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        self.draw_both(cx.cluster, frame, area);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn moved(&mut self) -> Option<&mut dyn Moving> {
        if self.detail.is_read() { Some(&mut self.detail.scroll) } else { Some(&mut self.table) }
    }

    fn count(&self, cluster: &Cluster) -> Count {
        Count::Of(cluster.problems().len())
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        self.problem(cluster).map(|problem| problem.subject.clone())
    }

    fn act(&mut self, act: Act, cluster: &mut Cluster) -> Handled {
        match act {
            Act::Acknowledge => self.acknowledge(cluster),
            Act::Mute => self.mute(cluster),
            Act::NextPane | Act::PreviousPane => {
                self.hold();
                self.detail.turn();
            }
            Act::Zoom => {
                self.hold();
                self.detail.zoom();
            }
            Act::OpenMoreLogs => return Handled::Then(Then::LogsOfProblems),
            Act::Scale => {
                let other = self.problem(cluster).and_then(|problem| problem.to_scale.clone());
                return other.map_or(Handled::No, |id| Handled::Then(Then::Scale(id)));
            }
            _ => return Handled::No,
        }
        Handled::Yes
    }

    fn offers(&self, act: Act, cluster: &Cluster) -> Option<bool> {
        match act {
            Act::OpenMoreLogs => Some(self.problem(cluster).is_some()),
            Act::Zoom => Some(true),
            Act::Go(View::Problems) => Some(!self.is_at_beginning()),
            _ => None,
        }
    }

    fn leave(&mut self) -> bool {
        if self.table.filter.text.is_empty() {
            return self.detail.leave();
        }
        self.table.set_filter("");
        true
    }

    fn opened(&mut self, again: bool, cluster: &Cluster) {
        if again {
            self.list_problems(cluster);
        }
        // When returning with Esc, keep the selection unless that problem has been resolved.
        if !again || self.problem(cluster).is_none_or(|problem| problem.resolved.is_some()) {
            self.begin();
        }
    }

    fn click(&mut self, line: u16) -> bool {
        let hit = self.table.click(line);
        self.detail.focused &= !hit;
        hit
    }
}

impl Problems {
    fn draw_both(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let (table, detail) = (&self.table, &self.detail);
        let Some(problem) = self.problem(cluster).filter(|_| area.height >= 14 || detail.is_read())
        else {
            return self.draw_list(cluster, frame, area);
        };
        let lines = detail::details(
            cluster,
            problem,
            self.detail.last_lines.as_ref(),
            area.width.saturating_sub(2) as usize,
        );
        // The list gets the rows that the detail pane leaves free, or a third of the height if that
        // is more, but never more rows than it needs.
        let wanted = table.rows().len() as u16 + 3;
        let least = area.height / 3;
        let top = wanted.min((area.height - (lines.len() as u16 + 2).min(area.height)).max(least));
        let [above, below] =
            Layout::vertical([Constraint::Length(top.max(5)), Constraint::Min(6)]).areas(area);
        let below = if detail.zoomed || area.height < 14 {
            area
        } else {
            self.draw_list(cluster, frame, above);
            below
        };
        let name = text::clean(&problem.object).into_owned();
        let mut head = Line::from(vec![
            Span::styled(format!(" {name} "), cluster.style(Slot::Title)),
            Span::styled(format!("{} ", problem.rule), cluster.style(Slot::Dim)),
        ]);
        // If the text overflows, the last row shows a hint instead.
        let room = below.height.saturating_sub(2) as usize;
        let all = lines.len();
        let from = detail.scroll.fit(all, room);
        if from > 0 || (detail.is_read() && all > room) {
            let said = format!("lines {}–{} of {all} ", from + 1, (from + room).min(all));
            head.push_span(Span::styled(said, cluster.style(Slot::Dim)));
        }
        let inner = frame_of(cluster, frame, below, head, detail.is_read());
        let hidden = all.saturating_sub(from + room);
        for (row, line) in lines.into_iter().skip(from).take(room).enumerate() {
            let place = Rect { y: inner.y + row as u16, height: 1, ..inner };
            if hidden > 0 && row + 1 == room && !detail.is_read() {
                frame.render_widget(
                    Line::styled(detail::more(cluster, hidden + 1), cluster.style(Slot::Dim)),
                    place,
                );
            } else {
                frame.render_widget(line, place);
            }
        }
    }

    fn draw_list(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let table = &self.table;
        let mut head = title(cluster, "Problems", table.rows().len(), table.all, &table.filter);
        let count = |is_so: fn(&Problem) -> bool| {
            cluster.problems().iter().map(|p| &**p).filter(|p| is_so(p)).count()
        };
        // The counts don't overlap, except that new problems are also counted as active.
        let resolved = count(|p| p.resolved.is_some());
        let known = count(|p| p.resolved.is_none() && !p.is_loud() && p.quiet.is_some());
        let loud = cluster.loud().count();
        let advice = cluster.problems().len() - resolved - known - loud;
        let new = cluster.loud().filter(|p| p.is_new(cluster.model.now)).count();
        let others = [(new, "new"), (known, "acked"), (advice, "advice"), (resolved, "resolved")];
        let others = others.iter().filter(|(n, _)| *n > 0);
        let others: String = others.map(|(n, word)| format!(", {n} {word}")).collect();
        if table.filter.is_empty() && !others.is_empty() {
            head.push_span(Span::styled(
                format!("({loud} active{others}) "),
                cluster.style(Slot::Dim),
            ));
        }
        if let Some(parts) = cluster.model.store.unread().unjudged() {
            head.push_span(Span::styled(format!("{parts} unknown "), cluster.style(Slot::Warn)));
        }
        let inner = frame_of(cluster, frame, area, head, !self.detail.is_read());
        if table.rows().is_empty() {
            let nothing = match cluster.model.store.unread().unjudged() {
                None => {
                    "· no problems: all services are running and all nodes are ready".to_owned()
                }
                Some(parts) => format!("· no problems in the available data; {parts} unknown"),
            };
            let hidden = table.hidden("problems", words::SEARCHED);
            return empty(cluster, frame, inner, hidden, &nothing);
        }
        rows(cluster, frame, inner, (table, COLUMNS, !self.detail.is_read()), |row| {
            cluster.problems().get(row.0).map(|p| &**p)
        });
    }
}
