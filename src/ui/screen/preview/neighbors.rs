//! Shows further tabs next to the current one if the preview is large.

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Margin, Rect},
    text::Line,
};
use skep_cluster::Subject;
use skep_config::Slot;

use crate::{
    pane::{draw_border, draw_lines},
    screen::{
        describe::summary,
        overview::sidebar::has_charts,
        preview::{Preview, Tab, disk::DiskTab, layout::DISK_TAB_HEIGHT},
        usage::charts,
    },
    state::cluster::Cluster,
};

/// The size from which a preview has room for more than one tab.
const MIN_WIDTH: u16 = 140;
const MIN_HEIGHT: u16 = 12;

impl Preview {
    /// Returns the tabs that are shown next to the current one, from top to bottom.
    fn neighbors(&self, cluster: &Cluster, area: Rect) -> Vec<Tab> {
        if area.width < MIN_WIDTH || area.height < MIN_HEIGHT || self.is_zoomed {
            return Vec::new();
        }
        let mut tabs = match self.subjects[..] {
            [Subject::Node(_)] => vec![Tab::Disk, Tab::Tasks, Tab::Charts],
            [Subject::Service(_)] => vec![Tab::Charts],
            _ => Vec::new(),
        };
        tabs.retain(|tab| *tab != self.tab() && (*tab != Tab::Charts || has_charts(cluster)));
        tabs
    }

    /// Draws the neighbors of the current tab, and returns the part of `area` that remains for it.
    pub(super) fn draw_neighbors(
        &self,
        cluster: &Cluster,
        frame: &mut Frame<'_>,
        area: Rect,
    ) -> Rect {
        let tabs = self.neighbors(cluster, area);
        if tabs.is_empty() {
            return area;
        }

        let [own, column] =
            Layout::horizontal([Constraint::Percentage(55), Constraint::Fill(1)]).areas(area);
        let heights = tabs.iter().map(|tab| match tab {
            Tab::Disk if tabs.len() > 1 => Constraint::Length(DISK_TAB_HEIGHT as u16),
            _ => Constraint::Fill(1),
        });
        for (tab, pane) in tabs.iter().zip(Layout::vertical(heights).split(column).iter()) {
            self.draw_neighbor(*tab, cluster, frame, *pane);
        }
        own
    }

    fn draw_neighbor(&self, tab: Tab, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        if tab == Tab::Charts {
            self.has_charts_pane.set(true);
            return charts::draw_pane(cluster, self.charted(cluster), frame, area);
        }

        let title = Line::styled(format!(" {} ", tab.name()), cluster.style(Slot::Title));
        let body = draw_border(cluster, frame, area, title, false).inner(Margin::new(1, 0));
        let mut lines = match self.node() {
            // Measuring a disk is expensive, so only its own tab starts that.
            Some(node) if tab == Tab::Disk => DiskTab::idle(node).lines(cluster, body.width.into()),
            _ => summary::lines(cluster, &self.subjects, None, body.width.into()),
        };
        let height = usize::from(body.height);
        if lines.len() > height && height > 0 {
            let more = format!("and {} more", lines.split_off(height - 1).len());
            lines.push(Line::styled(more, cluster.style(Slot::Dim)));
        }
        draw_lines(frame, body, lines);
    }
}
