//! Wraps the text of a plan, or of a similar popup, into styled lines.

use ratatui::{
    style::Style,
    text::{Line, Span},
};
use skep_action::plan::TableLine;
use skep_config::Slot;

use crate::{
    popup::plan::table::tone_color,
    state::cluster::Cluster,
    widget::{text, wrap::wrap},
};

/// Collects lines of a given width.
pub(crate) struct PlanSheet<'c> {
    pub cluster: &'c Cluster,
    pub width: usize,
    pub lines: Vec<Line<'static>>,
}

impl<'c> PlanSheet<'c> {
    pub fn new(cluster: &'c Cluster, width: usize) -> Self {
        Self { cluster, width, lines: Vec::new() }
    }

    /// Adds wrapped text, which may come from the cluster.
    pub fn paragraph(&mut self, indent: usize, content: &str, slot: Slot) {
        let style = self.cluster.style(slot);
        for line in wrap(&text::clean(content), self.width.saturating_sub(indent)) {
            self.lines.push(Line::styled(format!("{:indent$}{line}", ""), style));
        }
    }

    /// Adds an indented change, whose new value stands out from the old one.
    pub(super) fn change(&mut self, content: &str) {
        let TableLine(parts) = TableLine::of_change(content);
        if parts.len() == 1 {
            return self.paragraph(2, content, Slot::Text);
        }

        let style = |tone| self.cluster.style(tone_color(tone));
        let mut inner = Self::new(self.cluster, self.width.saturating_sub(2));
        inner.pieces(&Vec::from_iter(
            parts.iter().map(|(tone, text)| (text.as_str(), style(*tone))),
        ));
        for mut line in inner.lines {
            line.spans.insert(0, Span::raw("  "));
            self.lines.push(line);
        }
    }

    /// Adds wrapped text after a marker that has its own color.
    pub(super) fn item(
        &mut self,
        (marker, accent): (&'static str, Slot),
        content: &str,
        slot: Slot,
    ) {
        let accent = self.cluster.style(accent);
        let style = self.cluster.style(slot);
        self.pieces(&[(marker, accent), (" ", style), (content, style)]);
    }

    /// Adds one wrapped text whose pieces have their own styles.
    pub(super) fn pieces(&mut self, pieces: &[(&str, Style)]) {
        let pieces = Vec::from_iter(pieces.iter().map(|(own, style)| (text::clean(own), *style)));
        let content: String = pieces.iter().map(|(own, _)| &**own).collect();

        // Wrapping changes only spaces, so the other characters keep their order.
        let mut styles = pieces
            .iter()
            .flat_map(|(own, style)| own.chars().filter(|c| *c != ' ').map(move |_| *style));
        for line in wrap(&content, self.width) {
            let mut spans: Vec<Span<'static>> = Vec::new();
            for character in line.chars() {
                let style = if character == ' ' { None } else { styles.next() };
                match spans.last_mut() {
                    Some(last) if style.is_none_or(|style| style == last.style) => {
                        last.content.to_mut().push(character);
                    }
                    _ => spans.push(Span::styled(character.to_string(), style.unwrap_or_default())),
                }
            }
            self.lines.push(Line::from(spans));
        }
    }
}
