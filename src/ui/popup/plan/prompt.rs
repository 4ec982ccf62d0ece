//! The confirmation prompt, which accepts either a deliberate `y` or a typed name.

use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind};
use ratatui::text::{Line, Span};
use skep_action::plan::{ApprovalError, ConfirmMode, Confirmation};
use skep_cluster::Timestamp;
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    pane::scroll::Scroll,
    popup::{
        behavior::{Reaction, is_unmodified, visible_input},
        request::PopupRequest,
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    table::rows::Navigable,
    widget::wrap::wrap,
    widget::{line_editor::LineEditor, text},
};

/// With less room than this after the name, the input gets a line of its own.
const MIN_INPUT_WIDTH: usize = 10;

/// The state of a confirmation prompt.
#[derive(Debug)]
pub struct ConfirmPrompt {
    /// The kind of confirmation required.
    pub confirm: ConfirmMode,
    /// The label of the `y` key.
    pub verb: &'static str,
    /// The name typed to confirm a dangerous action.
    pub input: LineEditor,
    /// The reason why the last input was rejected.
    pub error: Option<ConfirmError>,
    /// When the prompt was first drawn. The user cannot have read it before then.
    pub first_drawn_at: Option<Timestamp>,
}

/// The reason why input did not count as confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfirmError {
    /// The input was not the expected key or name.
    Mismatch,
    /// The `y` came right after the prompt appeared, or from a key that is held down.
    TooSoon,
}

/// How long the prompt must be visible, with no `y` pressed, before a `y` is accepted. This keeps
/// type-ahead and key repeat from confirming a plan.
const MIN_READ_TIME: Duration = Duration::from_millis(400);

impl ConfirmPrompt {
    pub fn new(confirm: ConfirmMode) -> Self {
        Self {
            confirm,
            verb: "apply",
            input: LineEditor::default(),
            error: None,
            first_drawn_at: None,
        }
    }

    /// Returns true if the user must type a name, in which case letter keys are text.
    pub fn requires_typing(&self) -> bool {
        matches!(self.confirm, ConfirmMode::Type(_))
    }

    /// Returns true if a `y` pressed at `now` counts as deliberate. `last_y_press` is the time of
    /// the previous `y`.
    pub fn is_deliberate(&self, last_y: Option<Timestamp>, now: Timestamp) -> bool {
        self.first_drawn_at.is_some_and(|first_drawn_at| {
            last_y.map_or(first_drawn_at, |y| first_drawn_at.max(y)).age(now) >= MIN_READ_TIME
        })
    }

    /// Returns the action bound to `key`. Letters have no action while a name is being typed.
    pub fn action_for(&self, key: &KeyEvent, cluster: &Cluster) -> Option<ActionKind> {
        let is_text = matches!((&self.confirm, key.code), (ConfirmMode::Type(_), KeyCode::Char(_)));
        let action = cluster.settings.keymap.lookup(KeyContext::Plan, key);
        action.filter(|_| !is_text || !is_unmodified(key)).map(|action| action.kind)
    }

    /// Handles a key and returns the confirmation if the key submits one. Other keys edit the input
    /// or scroll.
    pub fn key(
        &mut self,
        key: &KeyEvent,
        act: Option<ActionKind>,
        cluster: &Cluster,
        scroll: &mut Scroll,
    ) -> Option<Confirmation> {
        match (&self.confirm, act) {
            (ConfirmMode::Yes, Some(ActionKind::Apply)) if is_unmodified(key) => {
                let held = key.kind == KeyEventKind::Repeat;
                if held || !self.is_deliberate(cluster.popup_memory.last_y_press, cluster.now()) {
                    self.error = Some(ConfirmError::TooSoon);
                    return None;
                }
                return Some(Confirmation::Yes);
            }
            (ConfirmMode::Yes, _) if key.code == KeyCode::Enter => {
                self.error = Some(ConfirmError::Mismatch)
            }
            (ConfirmMode::Type(_), _) if key.code == KeyCode::Enter => {
                return Some(Confirmation::Typed(self.input.text().to_owned()));
            }
            (ConfirmMode::Type(_), act) => {
                // Home, End and Ctrl-u go to the line editor instead of scrolling.
                let scroll_actions =
                    [ActionKind::Up, ActionKind::Down, ActionKind::PageUp, ActionKind::PageDown];
                if !act.is_some_and(|act| scroll_actions.contains(&act) && scroll.navigate(act)) {
                    self.error = None;
                    self.input.handle_key(key);
                }
            }
            (ConfirmMode::Yes, act) => {
                act.map(|act| scroll.navigate(act));
            }
        }
        None
    }

    /// Shows why the plan was not approved. The popup stays open.
    pub(crate) fn reject(&mut self, error: ApprovalError) -> Reaction {
        match error {
            ApprovalError::NotConfirmed => {
                self.error = Some(ConfirmError::Mismatch);
                Reaction::Stay
            }
            ApprovalError::NotApplicable
            | ApprovalError::WrongCluster
            | ApprovalError::ReadOnly => {
                let message = format!("nothing was sent: {error}");
                Reaction::stay_and(PopupRequest::ShowWarning(message))
            }
        }
    }

    /// Returns the prompt line.
    pub fn prompt_lines(&self, below: ScreenState<'_>, width: usize) -> Vec<Line<'static>> {
        let cluster = below.cluster;
        let key = cluster.style(Slot::Key);
        let dim = cluster.style(Slot::Dim);
        match &self.confirm {
            ConfirmMode::Yes => {
                let back = below
                    .parent_popup
                    .map_or("cancel".to_owned(), |input| format!("back to {input}"));
                let mut spans = vec![
                    Span::styled(" y ", key),
                    Span::raw(format!("{}   ", self.verb)),
                    Span::styled("Esc ", key),
                    Span::styled(back, dim),
                ];
                let hint = match self.error {
                    Some(ConfirmError::Mismatch) => "   Press y to confirm",
                    Some(ConfirmError::TooSoon) => "   Review it, then press y",
                    None => "",
                };
                spans.push(Span::styled(hint, cluster.style(Slot::Warn)));
                vec![Line::from(spans)]
            }
            ConfirmMode::Type(expected) => {
                let mut prompt = format!(" type \"{}\" to confirm: ", text::clean(expected));
                let mut lines = Vec::new();
                if text::width(&prompt) + MIN_INPUT_WIDTH > width {
                    let rows = wrap(prompt.trim(), width.saturating_sub(2));
                    let style = cluster.style(Slot::Warn);
                    lines.extend(
                        rows.iter().map(|row| Line::styled(format!(" {}", row.trim()), style)),
                    );
                    prompt = " ".to_owned();
                }
                let error_text = if self.error.is_some() { "  does not match" } else { "" };
                let used_width = text::width(&prompt) + text::width(error_text);
                let (before, after) = visible_input(
                    &self.input,
                    width.saturating_sub(used_width).max(MIN_INPUT_WIDTH),
                );
                lines.push(Line::from(vec![
                    Span::styled(prompt, cluster.style(Slot::Warn)),
                    Span::raw(before),
                    Span::styled("▏", key),
                    Span::raw(after),
                    Span::styled(error_text, cluster.style(Slot::Critical)),
                ]));
                lines
            }
        }
    }
}
