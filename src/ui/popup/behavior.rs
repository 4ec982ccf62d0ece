//! The trait that every popup implements, and helpers shared by all popups.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_config::Slot;

use crate::{
    popup::request::PopupRequest,
    screen::screen_state::ScreenState,
    state::{
        cluster::Cluster,
        effect::Effect,
        external_edit::{EditRequest, EditResult, EditorText},
    },
    widget::{line_editor::LineEditor, text},
};

/// What happens to a popup after it handles input.
pub(crate) enum Reaction {
    /// The popup stays open.
    Stay,
    /// The popup is canceled, as if by Esc.
    Cancel,
    /// The popup stays open, and the workspace performs the request.
    StayAnd(Box<PopupRequest>),
    /// The popup closes normally, and then the workspace performs the request, if there is one.
    Close(Option<Box<PopupRequest>>),
}

impl Reaction {
    pub(crate) fn stay_and(request: impl Into<PopupRequest>) -> Self {
        Self::StayAnd(Box::new(request.into()))
    }

    pub(crate) fn close_and(request: impl Into<PopupRequest>) -> Self {
        Self::Close(Some(Box::new(request.into())))
    }

    pub(crate) fn close() -> Self {
        Self::Close(None)
    }
}

/// Where a popup is drawn, and what happens to the screen behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Placement {
    /// A box in front of the dimmed screen.
    Dialog,
    /// A box in front of a screen that keeps its colors, because the screen shows
    /// the popup's effect.
    Preview,
    /// The last row, in place of the key hints.
    Footer,
    /// Everything below the header, which shows the cluster that a change applies to.
    BelowHeader,
    /// Everything below the problem strip, for a popup that can stay open for minutes.
    BelowStrip,
}

/// The input handling and rendering of a popup.
pub(crate) trait PopupBehavior {
    /// Handles a keypress.
    fn key(&mut self, key: &KeyEvent, view_state: ScreenState<'_>) -> Reaction;

    /// Handles pasted text.
    fn paste(&mut self, _text: &str) -> Reaction {
        Reaction::Stay
    }

    /// Handles the result of [`open_external_editor`].
    fn edited(&mut self, _result: EditResult, _view_state: ScreenState<'_>) -> Reaction {
        Reaction::Stay
    }

    /// Takes the results of the popup's calls. This runs for every open popup after each update.
    fn receive(&mut self, _cluster: &mut Cluster) {}

    /// Returns true if the popup handles Ctrl-c itself. By default, Ctrl-c cancels the popup.
    fn handles_ctrl_c(&self) -> bool {
        false
    }

    /// Returns the request that cleans up after the popup has been canceled.
    fn cancel(&mut self) -> Option<PopupRequest> {
        None
    }

    fn placement(&self) -> Placement {
        Placement::Dialog
    }

    /// Draws the popup within `area`.
    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect);
}

/// Returns a reaction that repaints the whole screen and leaves the popup open.
pub(crate) fn redraw() -> Reaction {
    Reaction::stay_and(PopupRequest::Effect(Effect::Redraw))
}

/// Returns a reaction that opens `text` in the user's editor and leaves the popup open.
pub(crate) fn open_external_editor(file_name: String, text: String) -> Reaction {
    Reaction::stay_and(PopupRequest::EditExternally(EditRequest {
        file_name,
        text: EditorText(text),
    }))
}

/// Returns true if `key` has no modifiers. For example, `Ctrl-y` must not confirm a prompt.
pub(crate) fn is_unmodified(key: &KeyEvent) -> bool {
    key.modifiers.is_empty()
}

/// The number of rows that PgUp and PgDn move in a list.
const PAGE_ROWS: usize = 10;

/// Returns the new cursor position in a list of `lines` rows, or `None` if `key` does not move it.
pub(crate) fn move_cursor(key: &KeyEvent, cursor: usize, lines: usize) -> Option<usize> {
    let last = lines.saturating_sub(1);
    match key.code {
        KeyCode::Down | KeyCode::Char('j') => Some((cursor + 1).min(last)),
        KeyCode::Up | KeyCode::Char('k') => Some(cursor.saturating_sub(1)),
        KeyCode::PageDown => Some((cursor + PAGE_ROWS).min(last)),
        KeyCode::PageUp => Some(cursor.saturating_sub(PAGE_ROWS)),
        KeyCode::Home | KeyCode::Char('g') => Some(0),
        KeyCode::End | KeyCode::Char('G') => Some(last),
        _ => None,
    }
}

pub(crate) fn is_ctrl_c(key: &KeyEvent) -> bool {
    key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c')
}

pub(crate) fn title(cluster: &Cluster, label: &str) -> Line<'static> {
    Line::styled(format!(" {} ", text::clean(label)), cluster.style(Slot::Title))
}

/// Returns a line that lists keys, each followed by its label.
pub(crate) fn key_hints(cluster: &Cluster, keys: &[(&str, &str)]) -> Line<'static> {
    let spans = keys.iter().flat_map(|(key, label)| {
        [
            Span::styled(format!(" {key} "), cluster.style(Slot::Key)),
            Span::styled(format!("{label} "), cluster.style(Slot::Dim)),
        ]
    });
    spans.collect()
}

pub(crate) fn input_spans(
    cluster: &Cluster,
    input: &LineEditor,
    max_width: u16,
) -> Vec<Span<'static>> {
    let (before, after) = visible_input(input, max_width.into());
    let slot = if input.will_replace() { Slot::Selected } else { Slot::Text };
    vec![
        Span::styled(before, cluster.style(slot)),
        Span::styled("▏", cluster.style(Slot::Key)),
        Span::styled(after, cluster.style(slot)),
    ]
}

/// Returns the text before and after the cursor, truncated to fit in `max_width` with the cursor.
pub(crate) fn visible_input(input: &LineEditor, max_width: usize) -> (String, String) {
    let (before, after) = input.split_at_cursor();
    let before = text::clean(before);
    let after = text::clean(after);
    let max_width = max_width.saturating_sub(1);
    // If both sides overflow, reserve a quarter of the width for the text after the cursor.
    let after_width = text::width(&after).min(max_width / 4);
    let visible_before = text::end(&before, max_width.saturating_sub(after_width));
    let remaining = max_width.saturating_sub(text::width(&visible_before));
    (visible_before.into_owned(), text::truncate(&after, remaining).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paging_stops_at_list_boundaries() {
        let to = |code, cursor| move_cursor(&KeyEvent::from(code), cursor, 15);
        assert_eq!([to(KeyCode::PageDown, 1), to(KeyCode::PageDown, 11)], [Some(11), Some(14)]);
        assert_eq!([to(KeyCode::PageUp, 14), to(KeyCode::PageUp, 4)], [Some(4), Some(0)]);
    }
}
