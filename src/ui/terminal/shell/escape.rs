//! Detects the ssh-style escape sequence that disconnects from a shell: Enter, then `~.`.

/// A chunk of more than this many bytes is treated as a paste and never triggers the escape.
const TYPED: usize = 32;

/// The final bytes of terminal responses to queries. Some shells query the cursor position before
/// each prompt, and the response must not count as typed input.
const ANSWERS: &[u8] = b"Rcnty";

/// A scanner that detects `~.` at the start of a line. Typing `~~` there sends a single `~`.
#[derive(Debug, Default)]
pub(super) struct Escape {
    at: TypedAt,
    sequence: Sequence,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TypedAt {
    #[default]
    LineStart,
    /// After a `~` at the start of a line. The `~` has not been forwarded yet.
    Tilde,
    Inside,
}

/// The parser state within a multi-byte key or terminal response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Sequence {
    #[default]
    None,
    /// After `ESC`. Holds the line position from before the sequence.
    Escape(TypedAt),
    /// After `ESC [`, reading parameters.
    Numbers(TypedAt),
}

impl Escape {
    /// Returns the bytes to forward to the shell, or `None` if the user typed the escape sequence.
    pub fn take(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let is_typed = bytes.len() <= TYPED;
        let mut out = Vec::with_capacity(bytes.len() + 1);
        for &byte in bytes {
            match (self.at, byte) {
                (TypedAt::LineStart, b'~') if is_typed && self.sequence == Sequence::None => {
                    self.at = TypedAt::Tilde;
                    continue;
                }
                (TypedAt::Tilde, b'.') if is_typed => return None,
                (TypedAt::Tilde, b'~') => self.at = TypedAt::Inside,
                (TypedAt::Tilde, _) => {
                    out.push(b'~');
                    self.at = TypedAt::Inside;
                }
                _ => {}
            }
            out.push(byte);
            (self.sequence, self.at) = match (self.sequence, byte) {
                (Sequence::None, 0x1b) => (Sequence::Escape(self.at), TypedAt::Inside),
                (Sequence::Escape(before), b'[') => (Sequence::Numbers(before), TypedAt::Inside),
                (Sequence::Numbers(before), b'0'..=b'?' | b'$') => {
                    (Sequence::Numbers(before), TypedAt::Inside)
                }
                (Sequence::Numbers(before), end) if ANSWERS.contains(&end) => {
                    (Sequence::None, before)
                }
                (_, b'\r' | b'\n') => (Sequence::None, TypedAt::LineStart),
                _ => (Sequence::None, TypedAt::Inside),
            };
        }
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds in the chunks in order and returns the forwarded text, or `None` on a disconnect.
    fn goes_out(pieces: &[&str]) -> Option<String> {
        let mut escape = Escape::default();
        let mut out = String::new();
        for piece in pieces {
            out += &String::from_utf8(escape.take(piece.as_bytes())?).unwrap();
        }
        Some(out)
    }

    #[test]
    fn only_tilde_dot_at_line_start_disconnects() {
        for out in [&["~."][..], &["~", "."], &["ls\r", "~", "."], &["ls\r~."], &["~x\r", "~."]] {
            assert_eq!(goes_out(out), None, "{out:?}");
        }
        for (typed, sent) in [
            (&["ls ~."][..], "ls ~."),
            (&["cd ~", "/x\r"], "cd ~/x\r"),
            (&["~", "/bin\r"], "~/bin\r"),
            (&["~~", "."], "~."),
            (&["x", "~", "."], "x~."),
        ] {
            assert_eq!(goes_out(typed).as_deref(), Some(sent), "{typed:?}");
        }
        let pasted = format!("{}\n~.\n", "x".repeat(40));
        let answered = ["ls\r", "\x1b[24;5R", "~", "."];
        assert_eq!(goes_out(&answered), None, "a terminal response should not count as input");
        let history = ["\x1b[A", "~", "."];
        assert_eq!(
            goes_out(&history).as_deref(),
            Some("\x1b[A~."),
            "an arrow key should count as input"
        );
        assert_eq!(goes_out(&[&pasted]), Some(pasted.clone()), "a paste should not disconnect");
    }
}
