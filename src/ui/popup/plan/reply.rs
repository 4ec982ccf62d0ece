//! The confirmation prompt, which accepts either a deliberate `y` or a typed name.

use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind};
use ratatui::text::{Line, Span};

use crate::{
    action::plan::{Confirm, Confirmation},
    cluster::Timestamp,
    config::Slot,
    ui::{
        app::cluster::Cluster,
        input::{
            actions::{Act, KeyContext},
            line_editor::LineEditor,
        },
        popup::{
            behaviour::{is_plain, typed},
            scroll::Scroll,
        },
        screen::below::Below,
        table::rows::Moving,
        widget::text,
    },
};

/// The state of a confirmation prompt.
#[derive(Debug)]
pub struct Reply {
    /// The kind of confirmation required.
    pub confirm: Confirm,
    /// The label of the `y` key.
    pub verb: &'static str,
    /// The name typed to confirm a dangerous action.
    pub typed: LineEditor,
    /// The reason why the last input was rejected.
    pub slip: Option<Slip>,
    /// When the prompt was first drawn. The user cannot have read it before then.
    pub drawn: Option<Timestamp>,
}

/// The reason why input did not count as confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slip {
    /// The input was not the expected key or name.
    Wrong,
    /// The `y` came right after the prompt appeared, or from a key that is held down.
    TooSoon,
}

/// How long the prompt must be visible, with no `y` pressed, before a `y` is accepted. This keeps
/// type-ahead and key repeat from confirming a plan.
const READ: Duration = Duration::from_millis(400);

impl Reply {
    pub fn new(confirm: Confirm) -> Self {
        Self { confirm, verb: "apply", typed: LineEditor::default(), slip: None, drawn: None }
    }

    /// Returns true if the user must type a name, in which case letter keys are text.
    pub fn is_typed(&self) -> bool {
        matches!(self.confirm, Confirm::Type(_))
    }

    /// Returns true if a `y` pressed at `now` counts as deliberate. `last_y` is the time of the
    /// previous `y`.
    pub fn may_be_read(&self, last_y: Option<Timestamp>, now: Timestamp) -> bool {
        self.drawn.is_some_and(|drawn| last_y.map_or(drawn, |y| drawn.max(y)).age(now) >= READ)
    }

    /// Returns the action bound to `key`. Letters have no action while a name is being typed.
    pub fn act_of(&self, key: &KeyEvent, cluster: &Cluster) -> Option<Act> {
        let is_text = matches!((&self.confirm, key.code), (Confirm::Type(_), KeyCode::Char(_)));
        let action = cluster.settings.keymap.of(KeyContext::Plan, key);
        action.filter(|_| !is_text || !is_plain(key)).map(|action| action.act)
    }

    /// Handles a key and returns the confirmation if the key submits one. Other keys edit the input
    /// or scroll.
    pub fn key(
        &mut self,
        key: &KeyEvent,
        act: Option<Act>,
        cluster: &Cluster,
        scroll: &mut Scroll,
    ) -> Option<Confirmation> {
        match (&self.confirm, act) {
            (Confirm::Yes, Some(Act::CarryOut)) if is_plain(key) => {
                let held = key.kind == KeyEventKind::Repeat;
                if held || !self.may_be_read(cluster.remembered.last_y, cluster.now) {
                    self.slip = Some(Slip::TooSoon);
                    return None;
                }
                return Some(Confirmation::Yes);
            }
            (Confirm::Yes, _) if key.code == KeyCode::Enter => self.slip = Some(Slip::Wrong),
            (Confirm::Type(_), _) if key.code == KeyCode::Enter => {
                return Some(Confirmation::Typed(self.typed.text().to_owned()));
            }
            (Confirm::Type(_), act) => {
                // Home, End and Ctrl-u go to the line editor instead of scrolling.
                let steps = [Act::Up, Act::Down, Act::PageUp, Act::PageDown];
                if !act.is_some_and(|act| steps.contains(&act) && scroll.moves(act)) {
                    self.slip = None;
                    self.typed.key(key);
                }
            }
            (Confirm::Yes, act) => {
                act.map(|act| scroll.moves(act));
            }
        }
        None
    }

    /// Returns the prompt line.
    pub fn question(&self, below: Below<'_>, width: usize) -> Line<'static> {
        let cluster = below.cluster;
        let key = cluster.style(Slot::Key);
        let dim = cluster.style(Slot::Dim);
        match &self.confirm {
            Confirm::Yes => {
                let back =
                    below.beneath.map_or("cancel".to_owned(), |input| format!("back to {input}"));
                let mut spans = vec![
                    Span::styled(" y ", key),
                    Span::raw(format!("{}   ", self.verb)),
                    Span::styled("Esc ", key),
                    Span::styled(back, dim),
                ];
                let said = match self.slip {
                    Some(Slip::Wrong) => "   Press y to confirm",
                    Some(Slip::TooSoon) => "   Review it, then press y",
                    None => "",
                };
                spans.push(Span::styled(said, cluster.style(Slot::Warn)));
                Line::from(spans)
            }
            Confirm::Type(word) => {
                let ask = format!(" type \"{}\" to confirm: ", text::clean(word));
                let wrong = if self.slip.is_some() { "  does not match" } else { "" };
                let taken = text::width(&ask) + text::width(wrong);
                let (before, after) = typed(&self.typed, width.saturating_sub(taken).max(10));
                Line::from(vec![
                    Span::styled(ask, cluster.style(Slot::Warn)),
                    Span::raw(before),
                    Span::styled("▏", key),
                    Span::raw(after),
                    Span::styled(wrong, cluster.style(Slot::Critical)),
                ])
            }
        }
    }
}
