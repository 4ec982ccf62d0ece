//! A single-line text editor.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use unicode_segmentation::UnicodeSegmentation;

/// Maximum line length in bytes. Each keystroke may trigger a search, which delays the next one.
const MAX_LINE_BYTES: usize = 1_024;

/// A line of text with a cursor. Prefilled text is replaced by the first character typed.
#[derive(Clone, Debug, Default)]
pub struct LineEditor {
    text: String,
    /// Byte offset, always on a grapheme boundary.
    cursor: usize,
    /// True if the next insertion replaces the whole text.
    replace_on_insert: bool,
}

impl LineEditor {
    /// Creates an editor whose initial `text` is replaced as soon as the user types.
    pub fn prefilled(text: &str) -> Self {
        Self { text: text.into(), cursor: text.len(), replace_on_insert: !text.is_empty() }
    }

    /// Creates an editor that contains `text`, with the cursor at the end.
    pub fn with_text(text: &str) -> Self {
        Self { replace_on_insert: false, ..Self::prefilled(text) }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the text before and after the cursor.
    pub fn split_at_cursor(&self) -> (&str, &str) {
        self.text.split_at(self.cursor)
    }

    /// Returns true if typing will replace the whole text.
    pub fn will_replace(&self) -> bool {
        self.replace_on_insert
    }

    /// Inserts `text` at the cursor, replacing control characters with spaces and dropping
    /// anything beyond the length limit. Returns true if anything was inserted.
    pub fn insert(&mut self, text: &str) -> bool {
        if std::mem::take(&mut self.replace_on_insert) {
            self.text.clear();
            self.cursor = 0;
        }
        let mut remaining = MAX_LINE_BYTES.saturating_sub(self.text.len());
        let fits = |c: &char| {
            let left = remaining.checked_sub(c.len_utf8());
            remaining = left.unwrap_or(0);
            left.is_some()
        };
        let text = text.chars().map(|c| if c.is_control() { ' ' } else { c });
        let text: String = text.take_while(fits).collect();
        self.text.insert_str(self.cursor, &text);
        self.cursor += text.len();
        !text.is_empty()
    }

    /// Handles an editing key. Returns false if the key was not consumed.
    pub fn handle_key(&mut self, key: &KeyEvent) -> bool {
        let ctrl = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('u') if ctrl => {
                self.text.drain(..self.cursor);
                self.cursor = 0;
            }
            KeyCode::Char('w') if ctrl => {
                let before_cursor = self.text[..self.cursor].trim_end();
                let start = before_cursor.rfind([' ', '/', ':']).map_or(0, |i| i + 1);
                self.text.drain(start..self.cursor);
                self.cursor = start;
            }
            KeyCode::Char('a') if ctrl => self.cursor = 0,
            KeyCode::Char('e') if ctrl => self.cursor = self.text.len(),
            KeyCode::Char(c) if !ctrl && !key.modifiers.contains(KeyModifiers::ALT) => {
                return self.insert(c.encode_utf8(&mut [0; 4]));
            }
            KeyCode::Backspace => {
                let before = self.text[..self.cursor].grapheme_indices(true).next_back();
                if let Some((at, _)) = before {
                    self.text.drain(at..self.cursor);
                    self.cursor = at;
                }
            }
            KeyCode::Delete => {
                let end = self.text[self.cursor..].graphemes(true).next().map_or(0, str::len);
                self.text.drain(self.cursor..self.cursor + end);
            }
            KeyCode::Left => {
                let before = self.text[..self.cursor].grapheme_indices(true).next_back();
                self.cursor = before.map_or(0, |(at, _)| at);
            }
            KeyCode::Right => {
                self.cursor += self.text[self.cursor..].graphemes(true).next().map_or(0, str::len);
            }
            KeyCode::Home => self.cursor = 0,
            KeyCode::End => self.cursor = self.text.len(),
            _ => return false,
        }
        self.replace_on_insert = false;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_line_rejects_more_input() {
        let mut input = LineEditor::default();
        let key = KeyEvent::new(KeyCode::Char('x'), KeyModifiers::NONE);
        let accepted = (0..100_000).filter(|_| input.handle_key(&key)).count();
        assert_eq!((accepted, input.text().len()), (MAX_LINE_BYTES, MAX_LINE_BYTES));
        assert!(!input.insert("more"), "the line should be full");
        assert!(input.handle_key(&KeyEvent::new(KeyCode::Backspace, KeyModifiers::NONE)));
        assert!(!input.insert("é") && input.insert("yz"), "a character must not be split");
        assert!(input.text().ends_with("xy") && input.text().len() == MAX_LINE_BYTES);
    }

    #[test]
    fn typing_replaces_prefilled_text_unless_cursor_moved() {
        let press = |input: &mut LineEditor, code| {
            input.handle_key(&KeyEvent::new(code, KeyModifiers::NONE))
        };
        let mut input = LineEditor::prefilled("3");
        press(&mut input, KeyCode::Char('5'));
        assert_eq!(input.text(), "5");
        let mut input = LineEditor::prefilled("3");
        press(&mut input, KeyCode::End);
        press(&mut input, KeyCode::Char('5'));
        assert_eq!(input.text(), "35");
        let mut input = LineEditor::with_text("ae\u{301}");
        press(&mut input, KeyCode::Backspace);
        assert_eq!(input.text(), "a");
    }
}
