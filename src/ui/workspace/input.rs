//! Routes input. A key goes to the topmost popup if there is one. Otherwise, the keymap turns it
//! into an action.

use crossterm::event::{KeyCode, KeyEvent};
use skep_cluster::Timestamp;

use crate::{
    actions::{ActionKind, KeyContext, chord::Chord, views::View},
    popup::{Palette, Popup, Reaction, is_ctrl_c},
    state::external_edit::EditResult,
    workspace::Workspace,
};

/// User input for the selected cluster.
#[derive(Debug)]
pub(crate) enum Input {
    Key(KeyEvent),
    Paste(String),
    /// The external editor has exited.
    Edited(EditResult),
    /// A mouse event was already handled, and derived state needs to be refreshed.
    Mouse,
}

/// The number of columns that the left and right arrow keys scroll a log.
const PAN_COLUMNS: isize = 20;

impl Workspace<'_> {
    /// Handles user input. Derived state is recomputed afterward by the caller.
    pub(crate) fn handle_input(&mut self, input: Input, now: Timestamp) {
        self.cluster.set_now(now);
        self.note_input();

        match input {
            Input::Key(key) => {
                self.cluster.notify_activity(now);
                if let Some(Popup::Waiting(waiting)) = self.popups.last_mut()
                    && waiting.hold_key(key)
                {
                    return;
                }
                self.cluster.toasts.dismiss(self.cluster.now());
                if self.popups.is_empty() {
                    self.handle_screen_key(&key);
                } else {
                    self.handle_popup_key(&key);
                }
                if key.code == KeyCode::Char('y') {
                    self.cluster.popup_memory.last_y_press = Some(now);
                }
            }
            Input::Paste(text) => self.paste(&text),
            Input::Edited(result) => {
                self.cluster.notify_activity(now);
                if let Some(mut top) = self.popups.pop() {
                    let reaction = top.behavior_mut().edited(result, self.view_state());
                    self.apply_popup_reaction(top, reaction);
                }
            }
            Input::Mouse => self.cluster.notify_activity(now),
        }
    }

    pub(crate) fn paste(&mut self, text: &str) {
        if let Some(mut top) = self.popups.pop() {
            let reaction = top.behavior_mut().paste(text);
            self.apply_popup_reaction(top, reaction);
        }
    }

    /// Passes a key to the topmost popup.
    pub(crate) fn handle_popup_key(&mut self, key: &KeyEvent) {
        let action = self.cluster.settings.keymap.lookup(KeyContext::Page, key);
        if action.is_some_and(|action| action.kind == ActionKind::Palette)
            && self.popups.last().is_some_and(Popup::is_page)
        {
            return self.popups.push(Popup::Palette(Palette::default()));
        }

        let Some(mut top) = self.popups.pop() else { return };
        let reaction = if is_ctrl_c(key) && !top.behavior().handles_ctrl_c() {
            Reaction::Cancel
        } else {
            top.behavior_mut().key(key, self.view_state())
        };
        self.apply_popup_reaction(top, reaction);
    }

    fn apply_popup_reaction(&mut self, mut top: Popup, reaction: Reaction) {
        match reaction {
            Reaction::Stay => self.popups.push(top),
            Reaction::Cancel => {
                if let Some(request) = top.behavior_mut().cancel() {
                    self.perform(request);
                }
            }
            Reaction::StayAnd(request) => {
                self.popups.push(top);
                self.perform(*request);
            }
            // Esc returns to a page that the user has left for something else.
            Reaction::Close(request) if matches!(top, Popup::Page(_) | Popup::Palette(_)) => {
                let mut pages = std::mem::take(self.popups);
                pages.extend(Some(top).filter(Popup::is_page));
                self.leave_pages(pages, |workspace| {
                    if let Some(request) = request {
                        workspace.perform(*request);
                    }
                });
            }
            Reaction::Close(Some(request)) => self.perform(*request),
            Reaction::Close(None) => {}
        }
    }

    fn handle_screen_key(&mut self, key: &KeyEvent) {
        match self.view_state().keymap().lookup(self.view_state().context(), key) {
            Some(action) => self.act(action.kind),
            None if is_ctrl_c(key) => self.act(ActionKind::Quit),
            None => self.handle_unbound_key(key),
        }
    }

    /// Handles a key that has no action here. It may start a plugin, or move sideways.
    fn handle_unbound_key(&mut self, key: &KeyEvent) {
        let chord = Some(Chord::from_event(key));
        let plugin = self.view_state().plugins().find(|plugin| plugin.key == chord).cloned();
        if let Some(plugin) = plugin {
            if !self.rejects_selection(None) {
                self.request_plugin(&plugin);
            }
            return;
        }

        match key.code {
            KeyCode::Left => self.move_sideways(-1),
            KeyCode::Right => self.move_sideways(1),
            _ => {}
        }
        self.cluster.show_unbound_key_hint(key);
    }

    fn move_sideways(&mut self, direction: isize) {
        if self.view_state().context() == KeyContext::Log {
            self.screens.logs.scroll_horizontally(direction * PAN_COLUMNS);
        }
        if self.multi_cluster.active.is_some() {
            return;
        }
        if self.screens.view == View::Map {
            self.screens.map.step_sideways(direction);
        } else if self.screens.has_tabs() {
            self.act(if direction > 0 { ActionKind::NextTab } else { ActionKind::PreviousTab });
        }
    }
}
