//! Draws a popup with one line of input.

use ratatui::{
    Frame,
    text::{Line, Span},
};
use skep_config::Slot;

use crate::{
    pane::{draw_lines, popup},
    popup::behavior::{input_spans, key_hints, title},
    state::cluster::Cluster,
    widget::{line_editor::LineEditor, text},
};

const WIDTH: u16 = 72;
/// The maximum number of rows for a hint or an error.
const MAX_MESSAGE_ROWS: usize = 4;

/// The contents of a prompt.
pub struct TextPrompt<'a> {
    pub title: &'a str,
    /// What Enter does.
    pub verb: &'a str,
    pub label: &'a str,
    pub input: &'a LineEditor,
    pub hint: &'a str,
    /// Replaces the hint.
    pub error: Option<String>,
    /// The keys other than Enter and Esc, each with its label.
    pub keys: &'a [(&'a str, &'a str)],
}

impl TextPrompt<'_> {
    pub fn draw(&self, cluster: &Cluster, frame: &mut Frame<'_>) {
        self.draw_below(None, cluster, frame);
    }

    /// Draws the prompt with a `first_line` above its input.
    pub fn draw_below(
        &self,
        first_line: Option<Line<'_>>,
        cluster: &Cluster,
        frame: &mut Frame<'_>,
    ) {
        let width = WIDTH.min(frame.area().width);
        let (message, slot) = match &self.error {
            Some(error) => (text::clean(error), Slot::Critical),
            None => (self.hint.into(), Slot::Dim),
        };
        let messages: Vec<Line<'_>> = text::wrap_words(&message, width.saturating_sub(4).into())
            .take(MAX_MESSAGE_ROWS)
            .map(|line| Line::styled(format!(" {line}"), cluster.style(slot)))
            .collect();
        let height = 4 + u16::from(first_line.is_some()) + messages.len() as u16;
        let inner = popup(cluster, frame, width, height, title(cluster, self.title));
        let label = format!(" {}: ", self.label);
        let max_width = inner.width.saturating_sub(label.len() as u16);
        let mut input = vec![Span::styled(label, cluster.style(Slot::Dim))];
        input.extend(input_spans(cluster, self.input, max_width));
        let keys = [&[("Enter", self.verb)], self.keys, &[("Esc", "cancel")]].concat();
        let lines = first_line.into_iter().chain([Line::from(input)]).chain(messages);
        draw_lines(frame, inner, lines.chain([key_hints(cluster, &keys)]).collect());
    }
}
