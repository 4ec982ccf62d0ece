//! The Overview, which lays out panes for services, nodes, the preview, the selection's tasks, and
//! events. A wide terminal also has a sidebar with the sites, the problems and the charts.

pub(crate) mod node_meters;
pub(crate) mod sidebar;

use std::cell::Cell;

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
};
use skep_cluster::ServiceId;
use skep_config::Slot;

use crate::{
    actions::{ActionKind, views::View},
    pane::is_blank_border,
    screen::{Cx, registry::Screens, usage::charts},
    state::cluster::Cluster,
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

/// From this width on, the Overview has room for the problems and for charts.
const WIDE_MIN_WIDTH: u16 = 140;
/// The share of a wide terminal that the panes on the right take.
const WIDE_RIGHT_PERCENT: u16 = 38;
/// The width of the Nodes pane without the names: its borders, and the role and tasks of each node.
const NODES_WIDTH_WITHOUT_NAMES: u16 = 22;
/// Like [`NODES_WIDTH_WITHOUT_NAMES`], with room for the bars of three meters.
const METERS_WIDTH_WITHOUT_NAMES: u16 = 45;
/// The width of the Services pane without the names: its borders, and the replicas, tag and update
/// of each service.
const SERVICES_WIDTH_WITHOUT_NAMES: u16 = 50;
/// A longer name of a service loses a part of its stack's prefix instead of displacing the nodes.
const MAX_SERVICE_NAME_WIDTH: usize = 45;
const MIN_PANE_WIDTH: u16 = 30;
/// The most lines that the Sites pane and the Problems pane each have.
const MAX_SIDEBAR_LINES: u16 = 6;

/// What the layout needs to know about the cluster. None of it depends on the cursor.
#[derive(Clone, Copy, Debug, Default)]
struct Needs {
    service_name_width: u16,
    node_name_width: u16,
    /// The lines that the Sites pane and the Problems pane could fill.
    site_lines: u16,
    problem_lines: u16,
    has_charts: bool,
}

impl Needs {
    fn services_width(self) -> u16 {
        self.service_name_width + SERVICES_WIDTH_WITHOUT_NAMES
    }

    /// Returns the heights of the Sites pane and of the Problems pane. An empty pane has none.
    fn sidebar_heights(self) -> [u16; 2] {
        let height = |lines: u16| if lines == 0 { 0 } else { lines.min(MAX_SIDEBAR_LINES) + 2 };
        [self.site_lines, self.problem_lines].map(height)
    }

    fn nodes_width(self) -> u16 {
        self.node_name_width.saturating_add(NODES_WIDTH_WITHOUT_NAMES).max(MIN_PANE_WIDTH)
    }
}

/// The focus and layout of the Overview.
#[derive(Debug)]
pub struct Overview {
    pane: View,
    /// Whether the focused pane fills the body.
    pub zoomed: bool,
    /// Whether the Tasks pane follows the selected node instead of the selected service.
    pub shows_node_tasks: bool,
    split: Split,
    /// Whether the last frame was wide enough for the sidebar.
    has_sidebar: Cell<bool>,
    /// Whether the last frame showed each of the [`PANES`].
    shown_panes: Cell<[bool; 4]>,
    /// What the layout of the last frame was based on.
    needs: Cell<Needs>,
    /// Where the last frame named the hidden panes, in the order of [`PANES`].
    pane_links: Cell<[Rect; 4]>,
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
            has_sidebar: Cell::default(),
            shown_panes: Cell::default(),
            needs: Cell::default(),
            pane_links: Cell::default(),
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
    sidebar: Option<Sidebar>,
}

/// The areas of the panes that take no focus. A pane without room has an empty area.
#[derive(Clone, Copy, Default)]
struct Sidebar {
    sites: Rect,
    problems: Rect,
    charts: Rect,
}

/// Returns the height of a pane that shows `rows` rows.
fn pane_height(rows: usize) -> u16 {
    u16::try_from(rows).unwrap_or(u16::MAX).saturating_add(PANE_CHROME_HEIGHT)
}

/// Divides the right `column` of a wide Overview. Returns the area of the nodes, and those below it.
fn split_sidebar(column: Rect, node_count: usize, needs: Needs) -> (Rect, Sidebar) {
    let mut free = column.height;
    let mut claim = |desired: u16, min: u16| {
        let height = if free >= min { desired.min(free) } else { 0 };
        free -= height;
        height
    };

    // When space runs out, what is failing goes last.
    let [sites, problems] = needs.sidebar_heights();
    let nodes = pane_height(node_count);
    let first_nodes = claim(nodes.min(pane_height(3)), 0);
    let problems = claim(problems, 3);
    let first_charts = if needs.has_charts {
        claim(charts::MIN_PANE_HEIGHT + 6, charts::MIN_PANE_HEIGHT)
    } else {
        0
    };
    let sites = claim(sites, 3);
    let nodes = first_nodes + claim(nodes - first_nodes, 0);
    let rest = claim(u16::MAX, 0);

    let heights = if first_charts > 0 {
        [nodes, sites, problems, first_charts + rest]
    } else {
        [nodes + rest, sites, problems, 0]
    };
    let [nodes, sites, problems, charts] = Layout::vertical(heights).areas(column);
    (nodes, Sidebar { sites, problems, charts })
}

/// Splits `row` into a left part of `width` columns and the rest.
fn split_at_column(row: Rect, width: u16) -> [Rect; 2] {
    Layout::horizontal([Constraint::Length(width), Constraint::Fill(1)]).areas(row)
}

impl Screens {
    /// Returns true if the screen is the Overview with its sidebar.
    pub fn shows_sidebar(&self) -> bool {
        self.view == View::Overview && self.overview.has_sidebar.get()
    }

    /// Returns false for a pane of the Overview for which the last frame had no room.
    pub fn is_on_screen(&self, view: View) -> bool {
        let mut panes = PANES.into_iter().zip(self.overview.shown_panes.get());
        self.view != View::Overview || panes.any(|(pane, is_shown)| pane == view && is_shown)
    }

    /// Returns true if the last frame had `view`, as the whole screen or as a pane.
    pub fn is_shown(&self, view: View) -> bool {
        self.visible().contains(&view) && self.is_on_screen(view)
    }

    /// Returns the services on screen, unless the user is away.
    pub fn listed_services(&self, cluster: &Cluster) -> Vec<ServiceId> {
        if !self.is_shown(View::Services) || cluster.sampling.is_idle(cluster.now()) {
            return Vec::new();
        }
        let table = &self.services.table;
        table.current().into_iter().chain(table.visible_rows()).cloned().collect()
    }

    /// Returns the visible panes and their areas.
    pub fn panes(&self, area: Rect) -> Vec<(View, Rect)> {
        self.arrange(area, self.overview.reserved_rows.get()).panes
    }

    /// Arranges the current screen. The Actions panel covers the bottom `reserved_rows` rows, which
    /// a list and its preview give up together.
    fn arrange(&self, area: Rect, reserved_rows: u16) -> Arrangement {
        let focus = self.focus();
        let rows = self.focused().content_height();
        let with_preview = |area: Rect| {
            let (list, preview) = self
                .preview
                .split(Rect { height: area.height.saturating_sub(reserved_rows), ..area }, rows);
            Arrangement { panes: vec![(focus, list)], preview, ..Arrangement::default() }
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
        let panes = match focus {
            _ if self.previews_focus() => return with_preview(area),
            View::Services | View::Nodes if area.height >= 14 => {
                let top = self.overview.split.top_height.unwrap_or(pane_height(rows));
                let top = top.clamp(6, area.height * 3 / 5);
                let [top, bottom] =
                    Layout::vertical([Constraint::Length(top), Constraint::Min(5)]).areas(area);
                vec![(focus, top), (View::Tasks, bottom)]
            }
            _ => vec![(focus, area)],
        };
        Arrangement { panes, ..Arrangement::default() }
    }

    /// Arranges the Overview in three rows. The middle row has the preview, or else the tasks.
    fn arrange_all_panes(&self, area: Rect, reserved_rows: u16) -> Arrangement {
        let has_preview = self.preview.has_subject();
        let is_wide = area.width >= WIDE_MIN_WIDTH;
        let (top, middle) = self.row_heights(area, reserved_rows);
        let heights = [Constraint::Length(top), Constraint::Length(middle), Constraint::Min(6)];
        let [top, mut middle, bottom] = Layout::vertical(heights).areas(area);

        let left_width = self.left_width(area);
        let shows_nodes = self.shows_nodes(area);
        let [services, mut nodes] =
            if shows_nodes { split_at_column(top, left_width) } else { [top, Rect::ZERO] };

        let needs = self.overview.needs.get();
        let mut sidebar = None;
        if is_wide && shows_nodes {
            let mut column = nodes;
            if needs.has_charts {
                column.height += middle.height;
                middle.width = left_width;
            }
            let (nodes_area, others) = split_sidebar(column, self.nodes.table.rows().len(), needs);
            nodes = nodes_area;
            sidebar = Some(others);
        }

        let [tasks, events] = if has_preview {
            // The narrower pane cuts its text, so it must not be the one that the user is reading.
            let tasks_percent = match self.focus() {
                View::Tasks | View::Nodes => 60,
                View::Events => 33,
                _ => 45,
            };
            split_at_column(bottom, (u32::from(area.width) * tasks_percent / 100) as u16)
        } else {
            [middle, bottom]
        };
        let panes = PANES.into_iter().zip([services, nodes, tasks, events]).collect();
        let preview = has_preview.then_some(middle);
        Arrangement { panes, preview, sidebar }
    }

    /// Returns the width of the Services pane, which gets all that the nodes don't need.
    fn left_width(&self, area: Rect) -> u16 {
        if let Some(dragged) = self.overview.split.left_width {
            return dragged.clamp(MIN_PANE_WIDTH, area.width - MIN_PANE_WIDTH);
        }
        let needs = self.overview.needs.get();
        let mut right = needs.nodes_width();
        if area.width >= WIDE_MIN_WIDTH {
            let spare = area.width.saturating_sub(needs.services_width());
            let share = area.width / 10 * WIDE_RIGHT_PERCENT / 10;
            let with_meters = needs.node_name_width.saturating_add(METERS_WIDTH_WITHOUT_NAMES);
            right = right.max(spare.min(share.max(with_meters)));
        }
        area.width - right.min(area.width * 2 / 5)
    }

    /// Returns true if the nodes are beside the services. Unless the user asks for them, they must
    /// not take a column that the services have in a narrower terminal.
    fn shows_nodes(&self, area: Rect) -> bool {
        self.overview.shows_node_tasks
            || self.overview.split.left_width.is_some()
            || self.left_width(area) >= self.overview.needs.get().services_width()
    }

    /// Returns the heights of the top and middle rows of panes.
    fn row_heights(&self, area: Rect, reserved_rows: u16) -> (u16, u16) {
        let split = self.overview.split;
        let mut right_height = pane_height(self.nodes.table.rows().len());
        if area.width >= WIDE_MIN_WIDTH {
            let needs = self.overview.needs.get();
            // A sidebar with charts continues beside the middle row.
            let others: u16 = needs.sidebar_heights().iter().sum();
            right_height = if needs.has_charts { 0 } else { right_height.saturating_add(others) };
        }
        let desired_top = pane_height(self.services.table.line_count()).max(right_height);
        let max_top = area.height - area.height * 2 / 5;
        let top = match split.top_height {
            Some(dragged) => dragged.clamp(4, area.height - 12),
            None => desired_top.clamp(7, max_top.min(area.height - 12)),
        };
        let dragged_middle = split.middle_height.map(|n| n.clamp(4, area.height - top - 6));
        if !self.preview.has_subject() {
            let desired_middle = pane_height(self.tasks.table.rows().len());
            let middle = dragged_middle.unwrap_or(desired_middle.clamp(6, area.height / 4));
            return self.distribute_spare_rows(area, top, middle, (desired_top, desired_middle));
        }
        // The log gets most rows, unless the user is reading the tasks or the events. The Actions
        // panel takes its rows from whichever the user isn't reading.
        let rest = area.height - top;
        let (bottom, given_up) = match self.focus() {
            View::Services => (pane_height(usize::from(area.height / 8)), 0),
            View::Nodes => (rest / 2, 0),
            _ => (rest / 2, reserved_rows),
        };
        let middle = dragged_middle.unwrap_or(rest.saturating_sub(bottom));
        (top, middle.saturating_sub(given_up))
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
        let split = self.overview.split;
        let total_height = area.height;
        let events = pane_height(self.events.table.rows().len()).max(6);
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

    /// Returns true if the Overview shows only some of its panes, because they don't all fit.
    fn has_hidden_panes(&self, area: Rect) -> bool {
        self.view == View::Overview
            && !self.overview.zoomed
            && !self.preview.is_zoomed
            && (is_tabbed(area) || !self.shows_nodes(area))
    }

    /// Returns the hidden pane whose name is at the given position.
    pub fn pane_link_at(&self, x: u16, y: u16) -> Option<View> {
        let mut links = PANES.into_iter().zip(self.overview.pane_links.get());
        links.find(|(_, link)| link.contains((x, y).into())).map(|(pane, _)| pane)
    }

    /// Returns the draggable border at the given position.
    pub fn edge_at(&self, area: Rect, x: u16, y: u16) -> Option<Edge> {
        if self.view != View::Overview {
            return None;
        }
        let panes = self.panes(area);
        let &[(_, left), _, _, (_, events)] = panes.as_slice() else { return None };
        let near = |a: u16, b: u16| a == b || a + 1 == b;
        if y < left.bottom() - 1 && near(x, left.right()) && self.shows_nodes(area) {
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
        let parent = self.parent(shared_cx.cluster);
        let cx = |view| self.cx(view, shared_cx, parent.as_ref());
        let clip = |pane: Rect| {
            let available = (area.bottom() - reserved_rows.min(area.height)).saturating_sub(pane.y);
            Rect { height: pane.height.min(available), ..pane }
        };
        let cluster = shared_cx.cluster;
        self.overview.reserved_rows.set(reserved_rows);
        let name_width = cluster.model.names.widest_service().min(MAX_SERVICE_NAME_WIDTH);
        let mut needs = Needs {
            service_name_width: name_width as u16,
            node_name_width: u16::try_from(cluster.model.names.widest_node()).unwrap_or(u16::MAX),
            ..Needs::default()
        };
        let mut sites = Vec::new();
        if self.view == View::Overview && area.width >= WIDE_MIN_WIDTH {
            sites = sidebar::tested_sites(cluster);
            needs.site_lines = u16::try_from(sites.len()).unwrap_or(u16::MAX);
            self.overview.needs.set(needs);
            let width = area.width - self.left_width(area);
            needs.problem_lines = sidebar::problem_line_count(cluster, width);
            needs.has_charts = sidebar::has_charts(cluster);
        }
        self.overview.needs.set(needs);
        let Arrangement { mut panes, preview, sidebar } = self.arrange(area, reserved_rows);
        panes.iter_mut().for_each(|(_, pane)| *pane = clip(*pane));
        // If the lower pane is too short to show a row, give its space to the pane above.
        if is_tabbed(area)
            && let [(_, first), (_, second)] = panes.as_mut_slice()
            && second.height <= PANE_CHROME_HEIGHT
        {
            first.height += std::mem::take(&mut second.height);
        }
        panes.retain(|(_, area)| area.height > 2);
        self.overview
            .shown_panes
            .set(PANES.map(|pane| panes.iter().any(|(view, _)| *view == pane)));

        self.overview.has_sidebar.set(sidebar.is_some());
        let sidebar = sidebar.unwrap_or_default();
        let [sites_area, problems, charts] = [sidebar.sites, sidebar.problems, sidebar.charts]
            .map(|area| Some(clip(area)).filter(|area| area.height > 2));
        self.preview.has_charts_pane.set(charts.is_some());
        if let Some(area) = sites_area {
            sidebar::draw_sites(cluster, &sites, frame, area);
        }
        if let Some(area) = problems {
            sidebar::draw_problems(cluster, frame, area);
        }
        if let (Some(area), Some(subject)) = (charts, &parent) {
            let traffic = self.preview.traffic.as_ref().filter(|_| subject.service().is_some());
            charts::draw_pane(
                cluster,
                charts::Charted::new(subject, traffic, cluster).with_listed_figures(cluster),
                frame,
                area,
            );
        }

        for (view, area) in panes {
            self.get(view).draw(cx(view), frame, area);
        }
        let preview = preview.map(clip).filter(|area| area.height > 2);
        self.preview.lacks_room.set(self.preview.has_subject() && preview.is_none());
        self.preview.area.take();
        self.tab_areas.take();
        if let Some(area) = preview {
            self.tab_areas.replace(self.preview.draw(cluster, self.preview_role(), frame, area));
        }
        if !self.preview.is_zoomed {
            self.draw_sibling_tabs(cluster, frame, area);
        }
        self.overview.pane_links.take();
        if self.has_hidden_panes(area) {
            self.draw_pane_links(cluster, frame, area);
        }
    }

    /// Draws a hint such as `Tab: nodes, tasks, events` on the top border, if the
    /// title leaves room.
    fn draw_pane_links(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let dim = cluster.style(Slot::Dim);
        let key = cluster.key_hint(ActionKind::NextPane);
        let mut line = Line::from(Span::styled(format!(" {key}: "), dim));
        if self.can_focus_preview() {
            line.push_span(Span::styled("preview, ", dim));
        }
        let mut links = Vec::new();
        for distance in 1..PANES.len() {
            let pane = self.overview.next(distance as isize);
            let name = Span::styled(pane.name().to_lowercase(), dim);
            links.push((pane, line.width() as u16, name.width() as u16));
            line.push_span(name);
            line.push_span(Span::styled(if distance + 1 < PANES.len() { ", " } else { " " }, dim));
        }
        let width = line.width() as u16;
        let place = Rect::new(area.right().saturating_sub(width + 2), area.y, width, 1);
        if !is_blank_border(frame.buffer_mut(), place) {
            return;
        }
        frame.render_widget(line, place);
        self.overview.pane_links.set(PANES.map(|pane| {
            let link = links.iter().find(|(linked, ..)| *linked == pane);
            link.map_or(Rect::ZERO, |&(_, offset, width)| Rect {
                x: place.x + offset,
                width,
                ..place
            })
        }));
    }
}
