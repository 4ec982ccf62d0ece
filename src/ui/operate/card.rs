//! The layout of an operation's entry in the Actions panel.

use ratatui::text::{Line, Span};
use skep_config::Slot;
use skep_session::job::JobOutcome;

use crate::{app::cluster::Cluster, popup::wrap, widget::text};

/// A title with a status, followed by detail messages.
pub(super) struct Card {
    pub glyph: &'static str,
    pub slot: Slot,
    pub title: String,
    pub status: String,
    pub details: Vec<(String, Slot)>,
}

impl Card {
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
        let title = text::truncate(&text::clean(&self.title), title_width).into_owned();
        let padding = " ".repeat(title_width.saturating_sub(text::width(&title)) + 1);
        let mut lines = vec![Line::from(vec![
            Span::styled(format!("{} ", self.glyph), style),
            Span::styled(title, cluster.style(Slot::Text)),
            Span::raw(padding),
            Span::styled(self.status, style),
        ])];
        for (detail, slot) in self.details {
            let wrapped = wrap(&text::clean(&detail), width.saturating_sub(2)).into_iter();
            let indent = |line| Line::styled(format!("  {line}"), cluster.style(slot));
            lines.extend(wrapped.take(max_lines).map(indent));
        }
        lines
    }
}
