//! Mouse handling: clicks, scrolling, double-click to drill down, and dragging pane borders.

use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use ratatui::layout::Rect;
use skep_cluster::Timestamp;

use crate::{
    actions::{ActionKind, views::View},
    chrome::tabs,
    screen::overview::Edge,
    workspace::Workspace,
};

/// The number of rows to scroll per wheel step.
const SCROLL_ROWS: isize = 3;
/// Maximum interval between the clicks of a double-click.
const DOUBLE_CLICK_INTERVAL: Duration = Duration::from_millis(400);

/// State for detecting double-clicks and tracking drags.
#[derive(Debug, Default)]
pub(crate) struct MouseState {
    last_click: Option<(u16, u16, Timestamp)>,
    dragged_edge: Option<Edge>,
}

impl MouseState {
    /// Handles a mouse event. `area` is the body of the screen, which is below `tabs_area`.
    pub(crate) fn handle_event(
        &mut self,
        event: MouseEvent,
        tabs_area: Rect,
        area: Rect,
        workspace: &mut Workspace<'_>,
    ) {
        let wheel = match event.kind {
            MouseEventKind::ScrollDown => SCROLL_ROWS,
            MouseEventKind::ScrollUp => -SCROLL_ROWS,
            _ => 0,
        };
        let now = workspace.cluster.now();
        workspace.note_input();

        // A popup takes the wheel as arrow keys, and ignores clicks.
        if !workspace.popups.is_empty() {
            let code = if wheel > 0 { KeyCode::Down } else { KeyCode::Up };
            for _ in 0..wheel.abs() {
                workspace.handle_popup_key(&KeyEvent::new(code, KeyModifiers::NONE));
            }
            return;
        }

        if event.kind == MouseEventKind::Down(MouseButton::Left)
            && tabs_area.contains((event.column, event.row).into())
            && !workspace.view_state().screen().is_fullscreen()
        {
            if let Some(act) = tabs::action_at(workspace.view_state(), tabs_area, event.column) {
                workspace.act(act);
            }
            return;
        }

        if let Some(overlay) = workspace.multi_cluster.screen_mut() {
            if let Some(scrollable) = overlay.navigable_mut().filter(|_| wheel != 0) {
                scrollable.step(wheel);
            }
            return;
        }

        // Terminals can report coordinates outside the screen.
        let x = event.column.min(area.right());
        let y = event.row.min(area.bottom());
        if wheel != 0 {
            if workspace.screens.preview.contains(x, y) {
                workspace.screens.preview.navigable_mut().step(wheel);
            } else if workspace.focus_pane_at(area, x, y) {
                workspace.move_cursor(wheel);
            }
            return;
        }

        match event.kind {
            MouseEventKind::Down(MouseButton::Left) => {
                if let Some(tab) = workspace.screens.tab_at(x, y) {
                    return workspace.screens.open_tab(tab, workspace.cluster);
                }
                if workspace.screens.preview.is_zoomed {
                    return;
                }
                let edge = workspace.screens.edge_at(area, x, y);
                if let Some(pane) = workspace.screens.pane_link_at(x, y) {
                    return workspace.screens.focus_pane(pane);
                }

                let is_repeat = |(a, b, at): (u16, u16, Timestamp)| {
                    (a, b) == (x, y) && at.age(now) < DOUBLE_CLICK_INTERVAL
                };
                let is_double_click = self.last_click.take().is_some_and(is_repeat);

                self.dragged_edge = edge;
                let hit = edge.is_none()
                    && workspace.focus_pane_at(area, x, y)
                    && workspace.screens.focused_mut().click_at((x, y).into());
                if hit {
                    workspace.selection.confirm();
                    if is_double_click {
                        workspace.act(ActionKind::Enter);
                    } else {
                        self.last_click = Some((x, y, now));
                    }
                }
            }
            MouseEventKind::Drag(MouseButton::Left) => {
                if let Some(edge) = self.dragged_edge {
                    workspace.screens.drag(area, edge, x, y);
                }
            }
            MouseEventKind::Up(_) => self.dragged_edge = None,
            _ => {}
        }
    }
}

impl Workspace<'_> {
    /// Focuses the pane under the pointer. Returns false if there is none.
    fn focus_pane_at(&mut self, area: Rect, x: u16, y: u16) -> bool {
        if self.screens.view == View::Overview {
            let panes = self.screens.panes(area);
            let hit = panes.iter().find(|(_, rect)| rect.contains((x, y).into()));
            let Some((pane, _)) = hit else { return false };
            if *pane != self.screens.overview.pane() {
                self.screens.focus_pane(*pane);
            }
        }
        if self.screens.preview.is_focused && !self.screens.preview.contains(x, y) {
            self.screens.preview.unfocus();
        }
        area.contains((x, y).into())
    }

    fn move_cursor(&mut self, rows: isize) {
        let act = if rows > 0 { ActionKind::Down } else { ActionKind::Up };
        for _ in 0..rows.abs() {
            self.act(act);
        }
    }
}
