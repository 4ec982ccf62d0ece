//! The tabs of the preview, and of screens that belong together, such as Problems and Errors.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_cluster::Subject;
use skep_config::Slot;

use crate::{
    actions::views::View,
    screen::{preview::Tab, registry::Screens},
    state::cluster::Cluster,
};

/// What a tab opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TabTarget {
    View(View),
    Preview(Tab),
}

impl TabTarget {
    pub const OF_NODE: [Self; 4] = [
        Self::Preview(Tab::Tasks),
        Self::Preview(Tab::Disk),
        Self::Preview(Tab::Charts),
        Self::View(View::Map),
    ];
    pub const OF_SERVICE: [Self; 5] = [
        Self::Preview(Tab::Logs),
        Self::Preview(Tab::Errors),
        Self::Preview(Tab::Charts),
        Self::Preview(Tab::Settings),
        Self::Preview(Tab::Changes),
    ];
    const OF_PROBLEMS: [Self; 2] = [Self::View(View::Problems), Self::View(View::Errors)];
    const OF_DISK: [Self; 3] =
        [Self::View(View::Images), Self::View(View::Volumes), Self::View(View::Containers)];

    pub fn name(self) -> &'static str {
        match self {
            Self::View(view) => view.name(),
            Self::Preview(tab) => tab.name(),
        }
    }

    /// Returns the tab's label. Brackets mark the current tab even without color.
    pub fn label(self, current: Self, cluster: &Cluster) -> Span<'static> {
        if self == current {
            Span::styled(format!("[{}]", self.name()), cluster.style(Slot::Focus))
        } else {
            Span::styled(format!(" {} ", self.name()), cluster.style(Slot::Dim))
        }
    }
}

impl Screens {
    /// Returns the view that stands for the current screen in the row of views.
    pub fn main_view(&self) -> View {
        if self.disk_node.is_some() { View::Nodes } else { self.view.host() }
    }

    fn sibling_tabs(&self) -> &'static [TabTarget] {
        match self.view {
            _ if self.disk_node.is_some() => &TabTarget::OF_DISK,
            View::Problems | View::Errors => &TabTarget::OF_PROBLEMS,
            View::Map => &TabTarget::OF_NODE,
            _ => &[],
        }
    }

    pub fn has_tabs(&self) -> bool {
        !self.sibling_tabs().is_empty() || self.preview.has_tabs() && !self.preview.lacks_room.get()
    }

    /// Returns the tab that is `delta` positions after the current one, wrapping around.
    pub fn next_tab(&self, delta: isize) -> Option<TabTarget> {
        let (tabs, current) = match self.sibling_tabs() {
            [] => (self.preview.tabs(), TabTarget::Preview(self.preview.tab())),
            tabs => (tabs, TabTarget::View(self.view)),
        };
        let index = tabs.iter().position(|tab| *tab == current)?;
        Some(tabs[(index as isize + delta).rem_euclid(tabs.len() as isize).unsigned_abs()])
    }

    /// Returns the tab whose label was drawn at the given position.
    pub fn tab_at(&self, x: u16, y: u16) -> Option<TabTarget> {
        let areas = self.tab_areas.borrow();
        areas.iter().find(|(area, _)| area.contains((x, y).into())).map(|(_, tab)| *tab)
    }

    /// Switches to `tab`. Unlike a view, a tab adds nothing to the history.
    pub fn open_tab(&mut self, tab: TabTarget, cluster: &Cluster) {
        let view = match tab {
            TabTarget::View(view) => view,
            TabTarget::Preview(_) if self.view == View::Map => View::Nodes,
            TabTarget::Preview(tab) => return self.preview.select_tab(tab, cluster.now()),
        };
        let selected = self.focused().subject(cluster);

        self.show_usage(false);
        self.view = view;
        self.preview.unfocus();
        self.get_mut(view).on_open(false, cluster);
        if let Some(node @ Subject::Node(_)) = &selected {
            self.get_mut(view).select(node, cluster);
        }
        match tab {
            TabTarget::Preview(tab) => self.preview.node_tab = Some(tab),
            TabTarget::View(View::Errors) => self.errors.set_scope(Vec::new()),
            TabTarget::View(_) => {}
        }
    }

    /// Draws the tabs at the right end of the top border of `area`.
    pub(super) fn draw_sibling_tabs(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let tabs = self.sibling_tabs();
        let labels = tabs.iter().map(|tab| tab.label(TabTarget::View(self.view), cluster));
        let line = Line::from_iter(labels);
        let mut x = area.right().saturating_sub(line.width() as u16 + 2);
        for (label, tab) in line.spans.into_iter().zip(tabs) {
            let place = Rect::new(x, area.y, label.width() as u16, 1).intersection(area);
            self.tab_areas.borrow_mut().push((place, *tab));
            frame.render_widget(label, place);
            x = place.right();
        }
    }
}
