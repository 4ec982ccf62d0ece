//! The tabs of the everyday views.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_config::Slot;

use crate::{
    actions::{
        ActionKind,
        views::{MultiClusterView, View},
    },
    screen::screen_state::ScreenState,
    widget::text,
};

/// The tabs in their order. If they don't all fit, those with the highest number are left out
/// first. All kinds leads to the other views.
const TABS: [(ActionKind, u8); 11] = [
    (ActionKind::GoTo(View::Overview), 4),
    (ActionKind::GoTo(View::Services), 2),
    (ActionKind::GoTo(View::Nodes), 5),
    (ActionKind::GoTo(View::Tasks), 7),
    (ActionKind::GoTo(View::Events), 8),
    (ActionKind::GoTo(View::Logs), 10),
    (ActionKind::GoTo(View::Problems), 3),
    (ActionKind::Clusters, 6),
    (ActionKind::GoTo(View::Stacks), 9),
    (ActionKind::GoTo(View::Sites), 6),
    (ActionKind::GoTo(View::All), 1),
];

/// The room that is left for the tab of a view that has no place of its own.
const RARE_TAB_WIDTH: usize = 10;

/// A view's key and name, both padded for drawing.
struct Tab {
    action: ActionKind,
    key: String,
    name: String,
    is_current: bool,
    drop_priority: u8,
}

impl Tab {
    fn width(&self) -> usize {
        text::width(&self.key) + text::width(&self.name)
    }
}

/// Returns the tabs that fit in `width` columns. The current view always has one.
fn tabs(state: ScreenState<'_>, width: u16) -> Vec<Tab> {
    let cluster = state.cluster;
    let current = state.multi_cluster.active.map(MultiClusterView::action);
    let current = current.unwrap_or(ActionKind::GoTo(state.screens.main_view()));
    let has_several_endpoints =
        cluster.others.open.len() > 1 || cluster.connection().managers.len() > 1;
    let tab = |(action, drop_priority)| {
        let is_current = action == current;
        let name = match action {
            ActionKind::GoTo(View::All) => "All",
            ActionKind::GoTo(view) => view.name(),
            ActionKind::Clusters => MultiClusterView::Clusters.name(),
            _ => return None,
        };
        // Brackets mark the current tab, because a filled one would look like a second cursor.
        let (open, close) = if is_current { ('[', ']') } else { (' ', ' ') };
        let key = match cluster.key_for(action, state.context()) {
            Some(key) => format!("{open}{key} "),
            None if is_current => open.to_string(),
            None => return None,
        };
        Some(Tab { action, key, name: format!("{name}{close}"), is_current, drop_priority })
    };
    let total_width = |tabs: &[Tab]| tabs.iter().map(Tab::width).sum::<usize>();

    // Which tabs fit doesn't depend on the current view, so that they stay in place.
    let is_listed =
        |(action, _): &(ActionKind, u8)| *action != ActionKind::Clusters || has_several_endpoints;
    let mut tabs = Vec::from_iter(TABS.into_iter().filter(is_listed).filter_map(tab));
    while total_width(&tabs) + RARE_TAB_WIDTH > width.into()
        && let Some(index) = (0..tabs.len()).max_by_key(|index| tabs[*index].drop_priority)
    {
        tabs.remove(index);
    }

    // A rarer view is added at the end. A long name displaces the tab before the last, because the
    // last one leads to the other views.
    if tabs.iter().all(|tab| !tab.is_current)
        && let Some(rare) = tab((current, 0))
    {
        while total_width(&tabs) + rare.width() > width.into() && !tabs.is_empty() {
            tabs.remove(tabs.len().saturating_sub(2));
        }
        tabs.push(rare);
    }
    tabs
}

pub(crate) fn draw(state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
    let style = |slot| state.cluster.style(slot);
    let spans = tabs(state, area.width).into_iter().flat_map(|tab| {
        let current = style(Slot::Title).patch(style(Slot::Focus));
        let (key, name) =
            if tab.is_current { (current, current) } else { (style(Slot::Text), style(Slot::Dim)) };
        [Span::styled(tab.key, key), Span::styled(tab.name, name)]
    });
    frame.render_widget(spans.collect::<Line<'_>>(), area);
}

/// Returns the action of the tab at column `x` of `area`, unless its view is already shown.
pub(crate) fn action_at(state: ScreenState<'_>, area: Rect, x: u16) -> Option<ActionKind> {
    let mut end = usize::from(area.x);
    let tab = tabs(state, area.width).into_iter().find(|tab| {
        end += tab.width();
        usize::from(x) < end
    });
    tab.filter(|tab| !tab.is_current).map(|tab| tab.action)
}
