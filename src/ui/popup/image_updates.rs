//! Lists how each service's image compares with its tag, and offers the updates.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::plan::{ImageStatus, TagCheck, Target, summarize_tag_checks};
use skep_config::Slot;

use crate::{
    app::cluster::Cluster,
    chrome::popup,
    popup::behavior::{PopupBehavior, Reaction, draw_lines, move_cursor, title},
    screen::screen_state::ScreenState,
    widget::{cursor, text},
};

const MAX_WIDTH: u16 = 110;
/// The rows that explain the status of the selected service.
const DETAIL_ROWS: usize = 2;
/// The rows for the border, the column headings, a separator, the detail and the keys.
const CHROME_ROWS: usize = 5 + DETAIL_ROWS;
const STATUS_WIDTH: usize = 11;

/// The results of an image check.
#[derive(Debug)]
pub struct ImageUpdates {
    checks: Vec<TagCheck>,
    selected: usize,
}

impl ImageUpdates {
    pub fn new(checks: Vec<TagCheck>) -> Self {
        Self { checks, selected: 0 }
    }

    fn keys(&self, cluster: &Cluster) -> Line<'static> {
        let has_update = self.checks.get(self.selected).is_some_and(|c| c.update().is_some());
        let update =
            (has_update && !cluster.is_read_only()).then_some(("Enter", "plan the update"));
        let keys = update.into_iter().chain([("j k", "move"), ("Esc", "back")]);
        keys.flat_map(|(key, label)| {
            let label = Span::styled(format!("{label}  "), cluster.style(Slot::Dim));
            [Span::styled(format!(" {key} "), cluster.style(Slot::Key)), label]
        })
        .collect()
    }
}

impl PopupBehavior for ImageUpdates {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        if let Some(selected) = move_cursor(key, self.selected, self.checks.len()) {
            self.selected = selected;
        }
        match key.code {
            KeyCode::Esc | KeyCode::Char('q') => Reaction::Cancel,
            KeyCode::Enter | KeyCode::Char('u') => {
                let Some(check) = self.checks.get(self.selected) else { return Reaction::Stay };
                let Some(change) = check.update() else { return Reaction::Stay };
                let targets = vec![Target::Service(check.service.clone())];
                let is_read_only = below.cluster.is_read_only();
                Reaction::stay_and(move |host| {
                    if is_read_only {
                        host.cluster_mut().show_toast("Read-only: changes are disabled.")
                    } else {
                        host.operator().read_and_plan(targets, change)
                    }
                })
            }
            _ => Reaction::Stay,
        }
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let max_rows = usize::from(area.height).saturating_sub(2 + CHROME_ROWS).max(1);
        let rows = self.checks.len().min(max_rows);
        let label = format!("Image updates · {}", summarize_tag_checks(&self.checks));
        let size = (area.width.saturating_sub(4).min(MAX_WIDTH), (rows + CHROME_ROWS) as u16);
        let inner = popup(cluster, frame, size.0, size.1, title(cluster, &label));
        let width = usize::from(inner.width).saturating_sub(3);
        let longest_name = self.checks.iter().map(|check| text::width(&check.name)).max();
        let name_width = longest_name.unwrap_or(0).max("SERVICE".len()).min(width / 3);
        let image_width = width.saturating_sub(name_width + STATUS_WIDTH + 4);
        let row = |marker: &'static str, cells: [(&str, Slot); 3]| {
            let cells = cells.into_iter().zip([name_width, STATUS_WIDTH, image_width]);
            let cells = cells.map(|((content, slot), width)| {
                let content = text::truncate(&text::clean(content), width).into_owned();
                let padding = " ".repeat((width + 2).saturating_sub(text::width(&content)));
                Span::styled(content + &padding, cluster.style(slot))
            });
            let marker = Span::styled(marker, cluster.style(Slot::Focus));
            std::iter::once(marker).chain(cells).collect::<Line<'static>>()
        };
        let mut lines = vec![row("  ", ["SERVICE", "STATUS", "IMAGE"].map(|h| (h, Slot::Dim)))];
        let first = (self.selected + 1).saturating_sub(rows);
        for (index, check) in self.checks.iter().enumerate().skip(first).take(rows) {
            let cells =
                [(&*check.name, Slot::Text), status(check), (check.image.as_str(), Slot::Text)];
            lines.push(if index == self.selected {
                cursor::highlight(row("› ", cells), cluster.theme())
            } else {
                row("  ", cells)
            });
        }
        lines.push(Line::default());
        let detail = self.checks.get(self.selected).map(TagCheck::detail).unwrap_or_default();
        let detail = text::clean(&detail);
        let detail =
            text::wrap_words(&detail, width).chain(std::iter::repeat("")).take(DETAIL_ROWS);
        lines
            .extend(detail.map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Text))));
        lines.push(self.keys(cluster));
        draw_lines(frame, inner, lines);
    }
}

fn status(check: &TagCheck) -> (&'static str, Slot) {
    match check.status {
        ImageStatus::Outdated => ("outdated", Slot::Warn),
        ImageStatus::StaleTasks => ("stale tasks", Slot::Warn),
        ImageStatus::Unknown => ("unknown", Slot::Dim),
        ImageStatus::Current => ("current", Slot::Ok),
        ImageStatus::NoTag => ("no tag", Slot::Dim),
    }
}
