//! Detects the ssh-style escape sequence that disconnects from a shell: Enter, then `~.`.

/// A chunk of more than this many bytes is treated as a paste and never triggers the escape.
const MAX_TYPED_BYTES: usize = 32;

/// The final bytes of terminal responses to queries. Some shells query the cursor position before
/// each prompt, and the response must not count as typed input.
const RESPONSE_FINAL_BYTES: &[u8] = b"Rcnty";

/// A scanner that detects `~.` at the start of a line. Typing `~~` there sends a single `~`.
#[derive(Debug, Default)]
pub(super) struct Escape {
    position: LinePosition,
    sequence: Sequence,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LinePosition {
    #[default]
    LineStart,
    /// After a `~` at the start of a line. The `~` has not been forwarded yet.
    Tilde,
    MidLine,
}

/// The parser state within a multi-byte key or terminal response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Sequence {
    #[default]
    None,
    /// After `ESC`. Holds the line position from before the sequence.
    Escape(LinePosition),
    /// After `ESC [`, reading parameters.
    Parameters(LinePosition),
}

impl Escape {
    /// Returns the bytes to forward to the shell, or `None` if the user typed the escape sequence.
    pub fn filter_input(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let is_typed = bytes.len() <= MAX_TYPED_BYTES;
        let mut out = Vec::with_capacity(bytes.len() + 1);
        for &byte in bytes {
            match (self.position, byte) {
                (LinePosition::LineStart, b'~') if is_typed && self.sequence == Sequence::None => {
                    self.position = LinePosition::Tilde;
                    continue;
                }
                (LinePosition::Tilde, b'.') if is_typed => return None,
                (LinePosition::Tilde, b'~') => self.position = LinePosition::MidLine,
                (LinePosition::Tilde, _) => {
                    out.push(b'~');
                    self.position = LinePosition::MidLine;
                }
                _ => {}
            }
            out.push(byte);
            (self.sequence, self.position) = match (self.sequence, byte) {
                (Sequence::None, 0x1b) => (Sequence::Escape(self.position), LinePosition::MidLine),
                (Sequence::Escape(before), b'[') => {
                    (Sequence::Parameters(before), LinePosition::MidLine)
                }
                (Sequence::Parameters(before), b'0'..=b'?' | b'$') => {
                    (Sequence::Parameters(before), LinePosition::MidLine)
                }
                (Sequence::Parameters(before), end) if RESPONSE_FINAL_BYTES.contains(&end) => {
                    (Sequence::None, before)
                }
                (_, b'\r' | b'\n') => (Sequence::None, LinePosition::LineStart),
                _ => (Sequence::None, LinePosition::MidLine),
            };
        }
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds in the chunks in order and returns the forwarded text, or `None` on a disconnect.
    fn forwarded(chunks: &[&str]) -> Option<String> {
        let mut escape = Escape::default();
        let mut out = String::new();
        for chunk in chunks {
            out += &String::from_utf8(escape.filter_input(chunk.as_bytes())?).unwrap();
        }
        Some(out)
    }

    #[test]
    fn only_tilde_dot_at_line_start_disconnects() {
        for out in [&["~."][..], &["~", "."], &["ls\r", "~", "."], &["ls\r~."], &["~x\r", "~."]] {
            assert_eq!(forwarded(out), None, "{out:?}");
        }
        for (typed, sent) in [
            (&["ls ~."][..], "ls ~."),
            (&["cd ~", "/x\r"], "cd ~/x\r"),
            (&["~", "/bin\r"], "~/bin\r"),
            (&["~~", "."], "~."),
            (&["x", "~", "."], "x~."),
        ] {
            assert_eq!(forwarded(typed).as_deref(), Some(sent), "{typed:?}");
        }
        let pasted = format!("{}\n~.\n", "x".repeat(40));
        let with_response = ["ls\r", "\x1b[24;5R", "~", "."];
        assert_eq!(
            forwarded(&with_response),
            None,
            "a terminal response should not count as input"
        );
        let history = ["\x1b[A", "~", "."];
        assert_eq!(
            forwarded(&history).as_deref(),
            Some("\x1b[A~."),
            "an arrow key should count as input"
        );
        assert_eq!(forwarded(&[&pasted]), Some(pasted.clone()), "a paste should not disconnect");
    }
}
