//! Draws everything around the rows of a list: its border, its title and its notes.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_config::Slot;

use crate::{
    pane::{draw_border, draw_empty, draw_notes, title},
    screen::Cx,
    table::{Row, Table},
};

/// What a pane shows about its table.
#[derive(Default)]
pub(crate) struct ListPane<'a> {
    /// The title, whose first word names the objects in the plural.
    pub name: &'a str,
    /// What the title adds after the count.
    pub remark: Option<String>,
    /// True if the objects have not been listed, so that the title has no count.
    pub is_unknown: bool,
    /// The number of objects in the title, if that differs from the table's total.
    pub total: Option<usize>,
    /// The message for a list that has no objects.
    pub empty_message: &'a str,
    /// The searchable fields, as listed when a filter matches nothing.
    pub search_fields: &'static str,
    /// The lines below the rows.
    pub notes: &'a [(String, Slot)],
}

impl ListPane<'_> {
    /// Draws the pane. Returns the area for the rows, or `None` if there are none to draw.
    pub fn draw<R: Row>(
        &self,
        table: &Table<R>,
        cx: Cx<'_>,
        frame: &mut Frame<'_>,
        area: Rect,
    ) -> Option<Rect> {
        let cluster = cx.cluster;
        let mut heading = if self.is_unknown {
            Line::styled(format!(" {} ? ", self.name), cluster.style(Slot::Title))
        } else {
            let total = self.total.unwrap_or(table.total);
            title(cluster, self.name, table.rows().len(), total, &table.filter)
        };
        if let Some(remark) = &self.remark {
            heading.push_span(Span::styled(format!("· {remark} "), cluster.style(Slot::Dim)));
        }
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        let inner = draw_notes(cluster, frame, inner, self.notes);
        if !table.rows().is_empty() {
            return Some(inner);
        }

        let noun = self.name.split([' ', ',']).next().unwrap_or_default().to_lowercase();
        let hidden = table.hidden_rows(&noun, self.search_fields);
        draw_empty(cluster, frame, inner, hidden, self.empty_message);
        None
    }
}
