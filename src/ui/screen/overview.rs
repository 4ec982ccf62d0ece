//! The Overview, which lays out panes for services, nodes, the preview, the selection's tasks, and
//! events. A wide terminal adds a sidebar with problems and usage.

mod sidebar;

use std::cell::Cell;

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
};

use crate::{
    cluster::Subject,
    config::Slot,
    ui::{
        app::cluster::Cluster,
        screen::{Cx, kinds::View, registry::Screens},
    },
};

/// Pane sizes set by the user. A size of `None` is chosen automatically.
#[derive(Clone, Copy, Debug, Default)]
struct Split {
    /// Width of the top left pane.
    left_width: Option<u16>,
    /// Height of the top panes.
    top_height: Option<u16>,
    /// Height of the middle pane.
    middle_height: Option<u16>,
}

/// A draggable border between panes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edge {
    Left,
    Top,
    Middle,
}

/// The panes, in Tab order.
pub(super) const PANES: [View; 4] = [View::Services, View::Nodes, View::Tasks, View::Events];

/// Minimum terminal width for showing the sidebar next to the preview or the events.
const SIDEBAR_MIN_WIDTH: u16 = 140;
/// The height that the sidebar keeps even if there are few events.
const SIDEBAR_HEIGHT: u16 = 12;
/// The share of the width that the panes on the left take up.
const LEFT_PERCENT: u16 = 61;

/// The focus and layout of the Overview.
#[derive(Debug)]
pub struct Overview {
    pane: View,
    /// Whether the focused pane fills the body.
    pub zoomed: bool,
    /// Whether the Tasks pane follows the selected node instead of the selected service.
    pub shows_node_tasks: bool,
    split: Split,
    /// Whether the last frame had usage charts.
    has_charts: Cell<bool>,
    /// The height of the Actions panel in the last frame.
    reserved_rows: Cell<u16>,
}

impl Default for Overview {
    fn default() -> Self {
        Self {
            pane: View::Services,
            zoomed: false,

            shows_node_tasks: false,
            split: Split::default(),
            has_charts: Cell::default(),
            reserved_rows: Cell::default(),
        }
    }
}

impl Overview {
    /// Returns the focused pane.
    pub fn pane(&self) -> View {
        self.pane
    }

    /// Returns the pane `delta` positions after the focused one, wrapping around.
    pub fn next(&self, delta: isize) -> View {
        let index = PANES.iter().position(|p| *p == self.pane).unwrap_or(0);
        PANES[(index as isize + delta).rem_euclid(PANES.len() as isize) as usize]
    }

    /// Focuses a pane and updates what the dependent panes show.
    pub fn focus(&mut self, pane: View) {
        self.pane = pane;
        match self.pane {
            View::Services => self.shows_node_tasks = false,
            View::Nodes => self.shows_node_tasks = true,
            _ => {}
        }
    }

    /// Returns true if `view` has a pane on the Overview.
    pub fn has_pane(&self, view: View) -> bool {
        PANES.contains(&view)
    }
}

/// Rows taken by a pane's borders and column headings.
const PANE_CHROME_HEIGHT: u16 = 3;

fn is_tabbed(area: Rect) -> bool {
    area.width < 100 || area.height < 26
}

/// The areas of everything in the body of a screen.
#[derive(Default)]
struct Arrangement {
    panes: Vec<(View, Rect)>,
    preview: Option<Rect>,
    sidebar: Option<Rect>,
}

/// Splits the sidebar off `row`, if the terminal is wide enough.
fn split_sidebar(row: Rect) -> (Rect, Option<Rect>) {
    if row.width < SIDEBAR_MIN_WIDTH {
        return (row, None);
    }
    let width = row.width * LEFT_PERCENT / 100;
    (Rect { width, ..row }, Some(Rect { x: row.x + width, width: row.width - width, ..row }))
}

impl Screens {
    /// Returns the object whose usage the sidebar shows, if any.
    pub fn sidebar_subject(&self, cluster: &Cluster) -> Option<Subject> {
        let is_shown = self.view == View::Overview && self.overview.has_charts.get();
        is_shown.then(|| sidebar::subject(cluster, self.task_parent(cluster).as_ref())).flatten()
    }

    /// Returns the visible panes and their areas.
    pub fn panes(&self, area: Rect) -> Vec<(View, Rect)> {
        self.arrange(area, self.overview.reserved_rows.get()).panes
    }

    /// Arranges the current screen. The Actions panel covers the bottom `reserved_rows` rows, which a
    /// list and its preview give up together.
    fn arrange(&self, area: Rect, reserved_rows: u16) -> Arrangement {
        let focus = self.focus();
        let rows = self.focused().rows().map_or(0, |rows| rows.row_count());
        let with_preview = |area: Rect| {
            let (list, preview) = self
                .preview
                .split(Rect { height: area.height.saturating_sub(reserved_rows), ..area }, rows);
            Arrangement { panes: vec![(focus, list)], preview, sidebar: None }
        };
        if self.preview.is_zoomed {
            return Arrangement { preview: Some(area), ..Arrangement::default() };
        }
        if self.view != View::Overview || self.overview.zoomed {
            return with_preview(area);
        }
        if !is_tabbed(area) {
            return self.arrange_all_panes(area, reserved_rows);
        }
        let body = Rect { y: area.y + 1, height: area.height - 1, ..area };
        let panes = match focus {
            _ if self.previews_focus() => return with_preview(body),
            View::Services | View::Nodes if body.height >= 14 => {
                let top = self
                    .overview
                    .split
                    .top_height
                    .unwrap_or(rows as u16 + 3)
                    .clamp(6, body.height * 3 / 5);
                let [top, bottom] =
                    Layout::vertical([Constraint::Length(top), Constraint::Min(5)]).areas(body);
                vec![(focus, top), (View::Tasks, bottom)]
            }
            _ => vec![(focus, body)],
        };
        Arrangement { panes, ..Arrangement::default() }
    }

    /// Arranges the Overview in three rows. The middle row has the preview, or else the tasks.
    fn arrange_all_panes(&self, area: Rect, reserved_rows: u16) -> Arrangement {
        let (split, has_preview) = (self.overview.split, self.preview.has_subject());
        let rows = self.services.table.rows().len().max(self.nodes.table.rows().len()) as u16 + 3;
        let top = split
            .top_height
            .map_or(rows.clamp(7, area.height * 2 / 5), |n| n.clamp(4, area.height - 12));
        let dragged_middle = split.middle_height.map(|n| n.clamp(4, area.height - top - 6));
        let (top, middle) = if has_preview {
            // The Actions panel takes its rows from the tasks and events, unless the user is reading those.
            let given_up =
                if matches!(self.focus(), View::Tasks | View::Events) { reserved_rows } else { 0 };
            (top, dragged_middle.unwrap_or((area.height - top) * 5 / 8).saturating_sub(given_up))
        } else {
            let task_rows = self.tasks.table.rows().len() as u16 + 3;
            let middle = dragged_middle.unwrap_or(task_rows.clamp(6, area.height * 3 / 10));
            self.distribute_spare_rows(area, top, middle, (rows, task_rows))
        };
        let [top, middle, bottom] = Layout::vertical([
            Constraint::Length(top),
            Constraint::Length(middle),
            Constraint::Min(6),
        ])
        .areas(area);
        let left = split
            .left_width
            .map_or(area.width * LEFT_PERCENT / 100, |n| n.clamp(30, area.width - 30));
        let [services, nodes] =
            Layout::horizontal([Constraint::Length(left), Constraint::Min(30)]).areas(top);
        let (beside_sidebar, sidebar) = split_sidebar(if has_preview { middle } else { bottom });
        let [tasks, events] = match has_preview {
            true => {
                // The narrower pane truncates its text, so it must not be the focused one.
                let width = if self.focus() == View::Events { area.width / 3 } else { left };
                Layout::horizontal([Constraint::Length(width), Constraint::Fill(1)]).areas(bottom)
            }
            false => [middle, beside_sidebar],
        };
        let panes = PANES.into_iter().zip([services, nodes, tasks, events]).collect();
        Arrangement { panes, preview: has_preview.then_some(beside_sidebar), sidebar }
    }

    /// Returns the heights of the top and middle panes after giving them any rows that they need
    /// and the Events pane doesn't.
    fn distribute_spare_rows(
        &self,
        area: Rect,
        top: u16,
        middle: u16,
        desired: (u16, u16),
    ) -> (u16, u16) {
        let (split, total_height) = (self.overview.split, area.height);
        let min_height = if area.width >= SIDEBAR_MIN_WIDTH { SIDEBAR_HEIGHT } else { 6 };
        let events = (self.events.table.rows().len() as u16).saturating_add(3).max(min_height);
        let mut spare =
            total_height.saturating_sub(top + middle).saturating_sub(events.max(total_height / 5));
        let mut grow = |rows: u16, desired: u16, fixed: Option<u16>| {
            let extra = desired.saturating_sub(rows).min(spare);
            let extra = if fixed.is_some() { 0 } else { extra };
            spare -= extra;
            rows + extra
        };
        let top = grow(top, desired.0, split.top_height);
        (top, grow(middle, desired.1, split.middle_height))
    }

    /// Returns true if the first row of `area` lists the panes, because they don't all fit.
    fn has_pane_tabs(&self, area: Rect) -> bool {
        self.view == View::Overview
            && !self.overview.zoomed
            && !self.preview.is_zoomed
            && is_tabbed(area)
    }

    /// Returns the tab at the given position.
    pub fn tab_at(&self, area: Rect, x: u16, y: u16) -> Option<View> {
        if !self.has_pane_tabs(area) || y != area.y {
            return None;
        }
        let mut end = area.x;
        PANES.into_iter().find(|pane| {
            end += pane.name().len() as u16 + 3;
            x < end
        })
    }

    /// Returns the draggable border at the given position.
    pub fn edge_at(&self, area: Rect, x: u16, y: u16) -> Option<Edge> {
        if self.view != View::Overview {
            return None;
        }
        let panes = self.panes(area);
        let &[(_, left), _, _, (_, events)] = panes.as_slice() else { return None };
        let near = |a: u16, b: u16| a == b || a + 1 == b;
        if y < left.bottom() - 1 && near(x, left.right()) {
            Some(Edge::Left)
        } else if near(y, left.bottom()) {
            Some(Edge::Top)
        } else if near(y, events.y) {
            Some(Edge::Middle)
        } else {
            None
        }
    }

    /// Moves a border to the given position.
    pub fn drag(&mut self, area: Rect, edge: Edge, x: u16, y: u16) {
        let rows = |from: u16| Some(y.saturating_sub(from));
        match edge {
            Edge::Left => self.overview.split.left_width = Some(x.saturating_sub(area.x)),
            Edge::Top => self.overview.split.top_height = rows(area.y),
            Edge::Middle => {
                let top = self.panes(area).first().map_or(area.y, |(_, left)| left.bottom());
                self.overview.split.middle_height = rows(top);
            }
        }
    }

    /// Draws the current screen, leaving the bottom `reserved_rows` rows free.
    pub fn draw(&self, shared_cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect, reserved_rows: u16) {
        let task_parent = self.task_parent(shared_cx.cluster);
        let cx = |view| self.cx(view, shared_cx, task_parent.as_ref());
        let clip = |pane: Rect| {
            let available = (area.bottom() - reserved_rows.min(area.height)).saturating_sub(pane.y);
            Rect { height: pane.height.min(available), ..pane }
        };
        if self.has_pane_tabs(area) {
            self.draw_tabs(shared_cx.cluster, frame, area);
        }
        self.overview.reserved_rows.set(reserved_rows);
        let Arrangement { mut panes, preview, sidebar } = self.arrange(area, reserved_rows);
        panes.iter_mut().for_each(|(_, pane)| *pane = clip(*pane));
        // If the lower pane is too short to show a row, give its space to the pane above.
        if is_tabbed(area)
            && let [(_, first), (_, second)] = panes.as_mut_slice()
            && second.height <= PANE_CHROME_HEIGHT
        {
            first.height += std::mem::take(&mut second.height);
        }
        self.overview.has_charts.set(sidebar.is_some_and(|area| {
            sidebar::draw(shared_cx.cluster, task_parent.as_ref(), frame, clip(area))
        }));
        for (view, area) in panes.into_iter().filter(|(_, area)| area.height > 2) {
            self.get(view).draw(cx(view), frame, area);
        }
        let preview = preview.map(clip).filter(|area| area.height > 2);
        self.preview.lacks_room.set(self.preview.has_subject() && preview.is_none());
        if let Some(area) = preview {
            self.preview.draw(shared_cx.cluster, frame, area);
        }
    }

    fn draw_tabs(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let mut spans = Vec::new();
        for pane in PANES {
            let name = pane.name();
            if pane == self.overview.pane {
                spans.push(Span::styled(format!(" ▸{name} "), cluster.style(Slot::Focus)));
            } else {
                spans.push(Span::styled(format!("  {name} "), cluster.style(Slot::Dim)));
            }
        }
        spans.push(Span::styled(" (Tab)", cluster.style(Slot::Dim)));
        frame.render_widget(Line::from(spans), Rect { height: 1, ..area });
    }
}
