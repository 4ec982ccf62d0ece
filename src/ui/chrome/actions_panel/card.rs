//! The layout of an operation's entry in the Actions panel.

use std::sync::Arc;

use ratatui::text::{Line, Span};
use skep_action::follow::Downtime;
use skep_base::text::{format_age, shorten_names};
use skep_cluster::Timestamp;
use skep_config::Slot;
use skep_session::{
    job::JobOutcome,
    lifecycle::{TargetResult, UnwrittenTarget},
};

use crate::{
    state::{cluster::Cluster, operations::jobs::BackgroundJob},
    widget::{text, wrap::wrap},
};

/// The space between a detail and the status, if they share a line.
const MIN_GAP: usize = 2;

/// A title with a status, followed by detail messages.
pub(super) struct Card {
    pub glyph: &'static str,
    pub slot: Slot,
    pub title: String,
    pub status: String,
    pub details: Vec<(String, Slot)>,
}

impl Card {
    pub(super) fn of_job(job: &BackgroundJob, now: Timestamp) -> Self {
        let (glyph, slot) = Self::mark(job.outcome.as_ref());
        let (status, details) = match &job.outcome {
            Some(outcome @ JobOutcome::Canceled) => (outcome.label().to_owned(), [None, None]),
            Some(outcome) => (outcome.label().to_owned(), [Some(outcome.to_string()), None]),
            None => {
                let verb = if job.can_be_canceled() { "running" } else { "canceling" };
                let status = format!("{verb} {}", format_age(job.started_at.age(now)));
                (status, [job.status.clone(), job.progress.map(|progress| progress.to_string())])
            }
        };
        let details = details.into_iter().flatten().map(|detail| (detail, slot));
        let warnings = job.warnings.iter().map(|warning| (warning.clone(), Slot::Warn));
        let details = details.chain(warnings).collect();
        Self { glyph, slot, title: job.title.clone(), status, details }
    }

    pub(super) fn of_unwritten(target: &UnwrittenTarget) -> Self {
        let (glyph, slot, status) = match &target.outcome.result {
            TargetResult::AlreadySo(_) => ("✓", Slot::Ok, "already so"),
            _ if target.outcome.is_failure() => ("✗", Slot::Critical, "refused"),
            _ => ("-", Slot::Dim, "skipped"),
        };
        let reason = match &target.outcome.result {
            TargetResult::Refused(reason) => Some((reason.clone(), slot)),
            _ => None,
        };
        let title = target.outcome.title.clone();
        Self { glyph, slot, title, status: status.into(), details: reason.into_iter().collect() }
    }

    /// Adds the longest downtime of a finished action to the status, which stays when the card
    /// shrinks. With `has_names`, a detail names the services that were down.
    pub fn with_downtimes(mut self, downtimes: Vec<(Arc<str>, Downtime)>, has_names: bool) -> Self {
        let Some(longest) = Downtime::longest(&downtimes) else { return self };
        self.status += &format!(", {longest}");
        if has_names && !longest.is_none() {
            self.details.extend(Downtime::summarize(downtimes).map(|text| (text, Slot::Text)));
        }
        self
    }

    /// Returns the glyph and the color of a job's outcome, or of a job that is still running.
    pub fn mark(outcome: Option<&JobOutcome>) -> (&'static str, Slot) {
        match outcome {
            None => ("◐", Slot::Busy),
            Some(JobOutcome::Done(_) | JobOutcome::Exited(_)) => ("✓", Slot::Ok),
            Some(JobOutcome::Partial(_)) => ("✗", Slot::Critical),
            Some(JobOutcome::Unknown(_)) => ("?", Slot::Critical),
            Some(JobOutcome::NotStarted(_) | JobOutcome::Undone(_) | JobOutcome::Canceled) => {
                ("✗", Slot::Warn)
            }
        }
    }

    /// Returns the card's lines, with each detail limited to `max_lines` lines.
    pub fn lines(self, cluster: &Cluster, width: usize, max_lines: usize) -> Vec<Line<'static>> {
        let style = cluster.style(self.slot);
        let title_width = width.saturating_sub(text::width(&self.status) + 3);
        let title = text::truncate(&short_text(cluster, &self.title), title_width).into_owned();
        let padding = " ".repeat(title_width.saturating_sub(text::width(&title)) + 1);
        let mut lines = vec![Line::from(vec![
            Span::styled(format!("{} ", self.glyph), style),
            Span::styled(title, cluster.style(Slot::Text)),
            Span::raw(padding),
            Span::styled(self.status, style),
        ])];
        for (detail, slot) in self.details {
            let wrapped = wrap(&short_text(cluster, &detail), width.saturating_sub(2)).into_iter();
            let indent = |line| Line::styled(format!("  {line}"), cluster.style(slot));
            lines.extend(wrapped.take(max_lines).map(indent));
        }
        lines
    }
}

/// Sanitizes a title or a message, and replaces its names with their short forms.
pub(super) fn short_text(cluster: &Cluster, message: &str) -> String {
    let names = &cluster.model.names;
    let message = names.in_message(&text::clean(message));
    shorten_names(&message, |name| Some(names.unique_part(name).to_owned()))
}

/// Shrinks the `lines` of a card to the first. A single detail moves there if it has room between
/// the title and the status.
pub(super) fn shrink(lines: &mut Vec<Line<'static>>) {
    if let [first, detail] = &mut lines[..]
        && let [.., padding, _status] = &mut first.spans[..]
        && detail.width() + MIN_GAP <= padding.width()
    {
        *padding = Span::styled(text::pad(&detail.to_string(), padding.width()), detail.style);
    }
    lines.truncate(1);
}
