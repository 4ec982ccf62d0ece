//! Fits the warnings of a plan into the rows above its prompt.

use ratatui::{
    style::Modifier,
    text::{Line, Span},
};
use skep_action::plan::Severity;
use skep_base::text::{pluralize, split_first_sentence};
use skep_config::Slot;

use crate::{popup::plan::PlanSheet, state::cluster::Cluster, widget::text};

/// The maximum number of lines of a warning that is shown without its advice.
const MAX_SHORT_LINES: usize = 3;

/// One warning in both of its forms.
struct Alert {
    severity: Severity,
    full: Vec<Line<'static>>,
    /// The consequence, followed by an ellipsis.
    short: Vec<Line<'static>>,
}

/// The dangers and warnings of a plan, worst first.
pub(super) struct Alerts<'c> {
    cluster: &'c Cluster,
    alerts: Vec<Alert>,
}

/// The result of fitting [`Alerts`] into some rows.
#[derive(Default)]
pub(super) struct FittedAlerts {
    pub pinned: Vec<Line<'static>>,
    /// The full text of the warnings that are shortened or only counted.
    pub overflow: Vec<Line<'static>>,
}

impl<'c> Alerts<'c> {
    pub fn new(cluster: &'c Cluster, alerts: &[(Severity, &str)], width: usize) -> Self {
        let alerts =
            alerts.iter().map(|(severity, text)| Alert::new(cluster, *severity, text, width));
        Self { cluster, alerts: alerts.collect() }
    }

    /// Returns the number of rows that show the consequence of each danger and count the rest.
    pub fn min_rows(&self) -> usize {
        let dangers = self.alerts.iter().filter(|alert| alert.severity == Severity::Danger);
        let has_others = self.alerts.iter().any(|alert| alert.severity != Severity::Danger);
        dangers.map(|alert| alert.short.len()).sum::<usize>() + usize::from(has_others)
    }

    /// Shows as many consequences as fit into `rows`, and then as much advice. The advice for the
    /// dangers comes before any lesser warning.
    pub fn fit(&self, rows: usize) -> FittedAlerts {
        let is_danger = |alert: &&Alert| alert.severity == Severity::Danger;
        let dangers = Vec::from_iter(self.alerts.iter().filter(is_danger));
        let advice_rows: usize = dangers.iter().map(|own| own.full.len() - own.short.len()).sum();
        let height = |count: usize| {
            let lines: usize = self.alerts[..count].iter().map(|alert| alert.short.len()).sum();
            lines + usize::from(count < self.alerts.len())
        };
        let fits = |count: &usize| {
            let reserved = if *count > dangers.len() { advice_rows } else { 0 };
            height(*count) + reserved <= rows
        };
        let count = (1..=self.alerts.len()).rfind(fits).unwrap_or(0);
        let (shown, hidden) = self.alerts.split_at(count);

        let mut fitted = FittedAlerts::default();
        let mut free_rows = rows.saturating_sub(height(count));
        for alert in shown {
            if let Some(rest) = free_rows.checked_sub(alert.full.len() - alert.short.len()) {
                free_rows = rest;
                fitted.pinned.extend_from_slice(&alert.full);
            } else {
                fitted.pinned.extend_from_slice(&alert.short);
                fitted.overflow.extend_from_slice(&alert.full);
            }
        }
        fitted.pinned.extend(self.count_line(hidden));
        fitted.overflow.extend(hidden.iter().flat_map(|alert| alert.full.clone()));
        fitted
    }

    /// Returns the line that stands in for the `hidden` warnings, if there are any.
    fn count_line(&self, hidden: &[Alert]) -> Option<Line<'static>> {
        let (marker, slot) = marker(hidden.first()?.severity);
        let dangers = hidden.iter().filter(|alert| alert.severity == Severity::Danger).count();
        let counts = [
            (dangers, "more danger", "more dangers"),
            (hidden.len() - dangers, "more warning", "more warnings"),
        ];
        let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
        let counts = Vec::from_iter(counts.map(|(count, one, many)| pluralize(count, one, many)));
        let text = format!("{marker}{} in the details", counts.join(" and "));
        Some(Line::styled(text, self.cluster.style(slot)))
    }
}

impl Alert {
    fn new(cluster: &Cluster, severity: Severity, content: &str, width: usize) -> Self {
        let (marker, slot) = marker(severity);
        let plain = cluster.style(Slot::Text);
        let accent = cluster.style(slot).add_modifier(Modifier::BOLD);
        let bold =
            if severity == Severity::Danger { accent } else { plain.add_modifier(Modifier::BOLD) };
        let (consequence, advice) = split_first_sentence(content);
        let lines = |consequence: &str, rest: &str| {
            let mut sheet = PlanSheet::new(cluster, width);
            sheet.pieces(&[(marker, accent), (consequence, bold), (rest, plain)]);
            sheet.lines
        };

        let full = lines(consequence, advice);
        let mut short = if advice.is_empty() {
            full.clone()
        } else {
            lines(consequence.trim_end_matches('.'), "…")
        };
        if short.len() > MAX_SHORT_LINES {
            short.truncate(MAX_SHORT_LINES);
            if let Some(last) = short.last_mut() {
                let cut = text::truncate(&format!("{last} …"), width).into_owned();
                *last = Span::styled(cut, bold).into();
            }
        }
        if short.len() >= full.len() {
            short.clone_from(&full);
        }
        Self { severity, full, short }
    }
}

fn marker(severity: Severity) -> (&'static str, Slot) {
    match severity {
        Severity::Danger => ("!! ", Slot::Critical),
        Severity::Caution | Severity::Note => ("! ", Slot::Warn),
    }
}
