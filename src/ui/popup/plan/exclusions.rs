//! The list in which the user selects the services to exclude from a deploy.

use ratatui::{Frame, layout::Rect, text::Line};
use skep_config::Slot;

use crate::{
    pane::popup,
    popup::behavior::{key_hints, title},
    state::cluster::Cluster,
    widget::{cursor, text, wrap::wrap},
};

const WIDTH: u16 = 76;
/// The rows taken by the border, a blank line and the key hints.
const CHROME_ROWS: u16 = 4;

/// Draws `services`, each with true if it is excluded, with the cursor on the one at `selected`.
pub(super) fn draw(
    services: &[(String, bool)],
    selected: usize,
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
) {
    let width = (area.width - 4).min(WIDTH);
    let mut lines = Vec::new();
    let mut end_of_selected = 0;
    for (index, (name, is_excluded)) in services.iter().enumerate() {
        let (state, slot) =
            if *is_excluded { ("excluded", Slot::Warn) } else { ("deploy", Slot::Text) };
        let name = wrap(&text::clean(name), usize::from(width).saturating_sub(14).max(1));
        for (row, part) in name.into_iter().enumerate() {
            let state = if row == 0 { state } else { "" };
            let line = Line::styled(format!(" {state:9} {part} "), cluster.style(slot));
            lines.push(if index == selected {
                cursor::highlight(line, cluster.theme())
            } else {
                line
            });
        }
        if index == selected {
            end_of_selected = lines.len();
        }
    }

    let rows = lines.len().min(area.height.saturating_sub(2 + CHROME_ROWS).max(1).into());
    let first = end_of_selected.saturating_sub(rows);
    let mut lines = Vec::from_iter(lines.into_iter().skip(first).take(rows));
    lines.push(Line::default());
    lines.push(key_hints(cluster, &[("Space", "exclude or include"), ("Enter", "show the plan")]));

    let heading = title(cluster, "Services of this deploy");
    let inner = popup(cluster, frame, width, rows as u16 + CHROME_ROWS, heading);
    frame.render_widget(ratatui::widgets::Paragraph::new(lines), inner);
}
