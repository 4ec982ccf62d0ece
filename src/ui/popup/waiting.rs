//! Waits for a step of an operation: the loading indicator, and the guard that cancels the step.

use std::sync::{Arc, Weak};

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Text},
};
use skep_config::Slot;

use crate::{
    pane::popup,
    popup::{
        behavior::{PopupBehavior, Reaction, is_ctrl_c, title},
        request::PopupRequest,
    },
    screen::screen_state::ScreenState,
    widget::text,
};

/// The number of lines of progress that the indicator shows.
const MAX_PROGRESS_LINES: usize = 12;

/// Held by the popup that waits for a step of an operation. Dropping the guard cancels the step.
#[derive(Debug, Default)]
pub struct WaitGuard(Arc<()>);

impl WaitGuard {
    /// Returns a reference that has a strong count for as long as the guard exists.
    pub fn downgrade(&self) -> Weak<()> {
        Arc::downgrade(&self.0)
    }
}

/// A popup that waits for a response and can be canceled with Esc.
#[derive(Debug)]
pub struct Waiting {
    pub guard: WaitGuard,
    /// A description of what is being loaded.
    description: String,
    /// The popup's title, such as `Reading`.
    verb: &'static str,
    /// While a confirmed plan is being checked, the keys that were pressed since the confirmation.
    pub held_keys: Option<Vec<KeyEvent>>,
    /// While a confirmed plan is being prepared, a line for each part of that work.
    pub progress: Vec<String>,
}

impl Waiting {
    pub fn new(verb: &'static str, description: impl Into<String>) -> Self {
        Self {
            guard: WaitGuard::default(),
            description: description.into(),
            verb,
            held_keys: None,
            progress: Vec::new(),
        }
    }

    /// Keeps `key` for later if a confirmed plan is being checked, and returns true in that case.
    pub fn hold_key(&mut self, key: KeyEvent) -> bool {
        match &mut self.held_keys {
            Some(keys) if key.code != KeyCode::Esc && !is_ctrl_c(&key) => {
                keys.push(key);
                true
            }
            _ => false,
        }
    }
}

impl PopupBehavior for Waiting {
    fn key(&mut self, key: &KeyEvent, _: ScreenState<'_>) -> Reaction {
        if key.code == KeyCode::Esc { Reaction::Cancel } else { Reaction::Stay }
    }

    fn cancel(&mut self) -> Option<PopupRequest> {
        let message = "Canceled. Nothing was sent.";
        let is_confirmed = self.held_keys.is_some() || !self.progress.is_empty();
        is_confirmed.then(|| PopupRequest::ShowStickyToast(message.into()))
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = view_state.cluster;
        let progress = self.progress.iter().take(MAX_PROGRESS_LINES);
        let height = 3 + progress.len() as u16;
        let inner = popup(cluster, frame, 60, height, title(cluster, self.verb));
        let message = format!(" {} …   Esc cancel", text::clean(&self.description));
        let mut lines = vec![Line::styled(message, cluster.style(Slot::Dim))];
        lines.extend(progress.map(|line| {
            Line::styled(format!(" {}", text::clean(line)), cluster.style(Slot::Text))
        }));
        frame.render_widget(Text::from(lines), inner);
    }
}
