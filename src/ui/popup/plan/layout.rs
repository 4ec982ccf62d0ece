//! The three parts that all plans share: the verdict, the changes and the warnings. Only the changes
//! scroll.

use ratatui::{style::Modifier, text::Line};
use skep_action::plan::{OutlineLine, PlanOutline};
use skep_config::Slot;

use crate::{
    popup::plan::{
        PlanSheet,
        alerts::Alerts,
        changes::ChangeList,
        table::{self, level_color},
    },
    state::cluster::Cluster,
};

/// The rows that the changes keep, however many dangers there are.
const MIN_BODY_ROWS: usize = 4;

/// A plan that has been fitted into a number of rows.
pub(crate) struct PlanLayout {
    pub head: Vec<Line<'static>>,
    pub body: Vec<Line<'static>>,
    pub warnings: Vec<Line<'static>>,
    /// The number of notes that only the details show.
    pub hidden_notes: usize,
    /// True if the details have more to show than the summary.
    pub has_details: bool,
}

/// A plan, and how it is to be shown.
pub(crate) struct PlanView<'a> {
    pub cluster: &'a Cluster,
    pub plan: &'a PlanOutline,
    /// Explains why the plan has appeared.
    pub notice: Option<&'a str>,
    pub is_expanded: bool,
    pub width: usize,
}

impl PlanView<'_> {
    /// Fits the plan into `rows`, which include the rule above the warnings.
    pub fn layout(&self, rows: usize) -> PlanLayout {
        let mut head = self.head();
        let mut body = self.blockers();
        // A long notice on a small screen would leave no room for anything else.
        if head.len() > rows / 3 {
            body.splice(0..0, head.drain(..));
        }

        let alerts = self.plan.alerts();
        let rows = rows.saturating_sub(head.len() + usize::from(!alerts.is_empty()));
        let changes = self.changes(&self.plan.changes, false);
        let other_lines = body.len() + changes.len() + self.remarks(0).lines.len();
        let alerts = Alerts::new(self.cluster, &alerts, self.width);
        let alerts = alerts.fit(self.rows_for_alerts(rows, other_lines, &alerts));
        let rows = rows.saturating_sub(alerts.pinned.len());

        let table_rows = rows.saturating_sub(other_lines);
        let table = table::lines(self.cluster, self.plan, self.width, table_rows);
        let summary_len = body.len() + table.len() + changes.len();
        let remarks = self.remarks(rows.saturating_sub(summary_len));
        let has_details = !remarks.is_complete || !alerts.overflow.is_empty() || self.has_diffs();

        let sections = if self.is_expanded {
            self.expanded_sections(alerts.overflow, remarks.hidden_notes > 0)
        } else {
            vec![[table, changes].concat(), remarks.lines]
        };
        append_sections(&mut body, sections, if self.is_expanded { usize::MAX } else { rows });

        let hidden_notes = if self.is_expanded { 0 } else { remarks.hidden_notes };
        PlanLayout { head, body, warnings: alerts.pinned, hidden_notes, has_details }
    }

    /// Returns all that the plan has. What the summary has announced comes before the long diffs.
    fn expanded_sections(
        &self,
        warnings: Vec<Line<'static>>,
        has_more_notes: bool,
    ) -> Vec<Vec<Line<'static>>> {
        let table = table::lines(self.cluster, self.plan, self.width, usize::MAX);
        let changes = [table, self.changes(&self.plan.changes, true)].concat();
        let details = self.changes(&self.plan.details, true);
        let remarks = self.remarks(usize::MAX).lines;
        if has_more_notes {
            vec![warnings, remarks, changes, details]
        } else {
            vec![warnings, changes, details, remarks]
        }
    }

    /// Returns the warnings' share of `rows`. They get what the full table leaves, and up to half if
    /// each service still has a line. The dangers come before the table.
    fn rows_for_alerts(&self, rows: usize, other_lines: usize, alerts: &Alerts<'_>) -> usize {
        let left_by_table = |table_rows| {
            let table = table::lines(self.cluster, self.plan, self.width, table_rows);
            rows.saturating_sub(table.len() + other_lines)
        };
        let shares = [
            left_by_table(usize::MAX),
            left_by_table(0).min(rows / 2),
            rows / 3,
            alerts.min_rows().min(rows.saturating_sub(MIN_BODY_ROWS)),
        ];
        shares.into_iter().fold(1, usize::max)
    }

    fn head(&self) -> Vec<Line<'static>> {
        let mut sheet = self.sheet();
        if let Some(notice) = self.notice {
            sheet.paragraph(0, notice, Slot::Warn);
        }

        let headline = self.plan.headline();
        let plain = self.cluster.style(Slot::Text);
        let bold = |level| self.cluster.style(level_color(level)).add_modifier(Modifier::BOLD);
        sheet.pieces(&[
            (headline.level.symbol(), bold(headline.level)),
            (" ", plain),
            (&headline.counts, plain),
            (&headline.effect, bold(headline.effect_level)),
            (&headline.rest, plain),
        ]);
        sheet.lines
    }

    fn blockers(&self) -> Vec<Line<'static>> {
        let mut sheet = self.sheet();
        for blocker in &self.plan.blockers {
            sheet.item(("✗", Slot::Critical), blocker, Slot::Critical);
        }
        sheet.lines
    }

    fn changes(&self, lines: &[OutlineLine], is_expanded: bool) -> Vec<Line<'static>> {
        let mut sheet = self.sheet();
        ChangeList { sheet: &mut sheet, is_expanded }.add(lines);
        sheet.lines
    }

    /// Returns what was not checked, and the notes and the commands that fit into `rows`.
    fn remarks(&self, rows: usize) -> Remarks {
        let mut sheet = self.sheet();
        let add_note =
            |sheet: &mut PlanSheet<'_>, note| sheet.item(("·", Slot::Dim), note, Slot::Dim);
        self.plan.not_checked.iter().for_each(|text| add_note(&mut sheet, text));

        let mut hidden_notes = 0;
        for note in self.plan.notes() {
            let start = sheet.lines.len();
            add_note(&mut sheet, note);
            if sheet.lines.len() > rows {
                sheet.lines.truncate(start);
                hidden_notes += 1;
            }
        }

        let start = sheet.lines.len();
        for command in &self.plan.commands {
            sheet.paragraph(0, &format!("$ {command}"), Slot::Dim);
        }
        let hides_commands = sheet.lines.len() > rows.max(start);
        if hides_commands {
            sheet.lines.truncate(start);
        }
        Remarks {
            lines: sheet.lines,
            hidden_notes,
            is_complete: hidden_notes == 0 && !hides_commands,
        }
    }

    fn has_diffs(&self) -> bool {
        let has_diff = |line: &OutlineLine| matches!(line, OutlineLine::Object(object) if !object.diff.is_empty() && !object.is_diff_essential);
        !self.plan.details.is_empty() || self.plan.changes.iter().any(has_diff)
    }

    fn sheet(&self) -> PlanSheet<'_> {
        PlanSheet::new(self.cluster, self.width)
    }
}

/// What follows the changes.
struct Remarks {
    lines: Vec<Line<'static>>,
    hidden_notes: usize,
    /// False if a note or a command is left out.
    is_complete: bool,
}

/// Appends `sections` to `body`, each after a blank line as long as all of them fit into `rows`.
fn append_sections(body: &mut Vec<Line<'static>>, sections: Vec<Vec<Line<'static>>>, rows: usize) {
    let needed = body.len() + sections.iter().map(Vec::len).sum::<usize>();
    let mut spare_rows = rows.saturating_sub(needed);
    for section in sections.into_iter().filter(|section| !section.is_empty()) {
        if spare_rows > 0 {
            spare_rows -= 1;
            body.push(Line::default());
        }
        body.extend(section);
    }
}
