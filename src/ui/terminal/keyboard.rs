//! Decodes terminal input into key, mouse, paste, and resize events.
//!
//! This replaces crossterm's reader. One of crossterm's event sources loses input beyond 1,024
//! bytes, the other blocks on an incomplete escape sequence, and neither ever abandons such a
//! sequence.

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use crossterm::event::{Event, KeyCode};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::typing::Typing;

const ESC: u8 = 0x1b;
const CTRL_C: u8 = 0x03;
const BELL: u8 = 0x07;
const PASTE: &[u8] = b"\x1b[200~";
/// The maximum length of any escape sequence other than a bracketed paste.
const LONGEST: usize = 64;
/// A lone byte that arrives this long after a sequence started is treated as a key press.
const PAUSE: Duration = Duration::from_millis(500);
/// An ESC byte is treated as the Esc key if nothing follows within this time.
const ESCAPE: Duration = Duration::from_millis(25);
/// A chunk this large may have been split anywhere, so a trailing ESC waits for `PAUSE` before it
/// is treated as the Esc key.
const BURST: usize = 256;

/// A stream of terminal input events.
pub(in crate::ui) struct Keyboard {
    /// `None` while something else is reading the terminal.
    typing: Option<Typing>,
    resized: Signal,
    decoder: KeyDecoder,
    /// When input last arrived.
    heard: Instant,
}

impl Keyboard {
    /// Creates the stream. The terminal is not read until the first event is requested.
    pub fn new() -> io::Result<Self> {
        let resized = signal(SignalKind::window_change())?;
        Ok(Self { typing: None, resized, decoder: KeyDecoder::default(), heard: Instant::now() })
    }

    /// Stops reading the terminal until the next event is requested. Buffered input is discarded
    /// because it was meant for the next reader.
    pub fn let_go(&mut self) {
        if let Some(typing) = self.typing.take() {
            typing.stop();
        }
        self.decoder = KeyDecoder::default();
    }

    /// Returns true if decoded events are waiting.
    pub fn has_more(&self) -> bool {
        !self.decoder.events.is_empty()
    }

    /// Returns the next event, or `None` if the terminal was closed. This method is cancel safe.
    pub async fn next(&mut self) -> io::Result<Option<Event>> {
        let typing = match &mut self.typing {
            Some(typing) => typing,
            none => none.insert(Typing::new()?),
        };
        while self.decoder.events.is_empty() {
            tokio::select! {
                biased;
                piece = typing.next() => {
                    let Some(piece) = piece else { return Ok(None) };
                    self.decoder.feed(&piece, self.heard.elapsed());
                    self.heard = Instant::now();
                }
                _ = self.resized.recv() => {
                    let (columns, rows) = crossterm::terminal::size()?;
                    return Ok(Some(Event::Resize(columns, rows)));
                }
                () = tokio::time::sleep_until((self.heard + self.decoder.patience()).into()), if self.decoder.begun == [ESC] => {
                    self.decoder.give_up();
                }
            }
        }
        Ok(self.decoder.events.pop_front())
    }
}

/// An incremental decoder that handles input split at any byte.
#[derive(Default)]
struct KeyDecoder {
    /// The bytes of the current incomplete event.
    begun: Vec<u8>,
    /// How long the decoder has waited for the rest of that event.
    waited: Duration,
    /// The most recent bytes. Used to recognize a sequence whose start was already emitted as keys.
    last: [u8; PASTE.len()],
    /// Whether the last chunk had at least [`BURST`] bytes.
    was_burst: bool,
    events: VecDeque<Event>,
}

impl KeyDecoder {
    /// Decodes a chunk. `silence` is the time since the previous chunk.
    fn feed(&mut self, piece: &[u8], silence: Duration) {
        self.waited += silence;
        let is_typed = piece.len() == 1 && self.waited >= PAUSE;
        // A slow connection can delay any byte of a paste, and pasted text must never run as keys.
        let may_be_pasted = self.begun.starts_with(PASTE) && piece != [ESC];
        if is_typed && !may_be_pasted || piece == [CTRL_C] {
            self.give_up();
        }
        let goes_on = self.last.ends_with(&[ESC]) && is_rest_of_sequence(piece);
        // These bytes could be typed too, but not within the ESC timeout.
        let may_go_on = self.was_burst || matches!(piece, [b'['] | [b'\\', ..]);
        match self.begun[..] {
            [] if goes_on => self.push(ESC),
            [ESC] if !goes_on && !may_go_on => self.give_up(),
            _ => {}
        }
        self.was_burst = piece.len() >= BURST;
        piece.iter().for_each(|byte| self.push(*byte));
    }

    /// Returns how long to wait before treating a trailing ESC as the Esc key.
    fn patience(&self) -> Duration {
        if self.was_burst { PAUSE } else { ESCAPE }
    }

    fn push(&mut self, byte: u8) {
        self.last.copy_within(1.., 0);
        self.last[PASTE.len() - 1] = byte;
        if self.last == PASTE && !self.begun.starts_with(PASTE) {
            (self.begun, self.waited) = (PASTE.into(), Duration::ZERO);
            return;
        }
        if self.breaks_off(byte) {
            self.give_up();
        }
        // A paste can take arbitrarily long, so only time the gaps within it.
        if self.begun.is_empty() || self.begun.starts_with(PASTE) {
            self.waited = Duration::ZERO;
        }
        self.begun.push(byte);
        // Discard late responses to the color query: `ESC ] 11;rgb:1e/1e/2e`, then BEL or `ESC \`.
        match self.begun[..] {
            [ESC, b']', .., BELL] | [ESC, b'\\'] => return self.begun.clear(),
            [ESC] | [ESC, b']', ..] => return,
            _ => {}
        }
        let Some(read) = terminput::Event::parse_from(&self.begun).transpose() else { return };
        // Consume an unrecognized sequence through its final byte.
        let has_parameters = matches!(self.begun[..], [ESC, b'[' | b'O', .., b' '..=b'?']);
        if read.is_err() && has_parameters {
            return;
        }
        self.begun.clear();
        self.events
            .extend(read.ok().and_then(|event| terminput_crossterm::to_crossterm(event).ok()));
    }

    /// Returns true if `byte` can't continue the incomplete sequence.
    fn breaks_off(&self, byte: u8) -> bool {
        match self.begun[..] {
            _ if self.begun.starts_with(PASTE) => false,
            // ESC followed by any other byte, including Backspace, is an Alt key combination.
            [ESC] => byte == ESC,
            [ESC, b']'] => !byte.is_ascii_digit(),
            [ESC, b']', ..] if byte == BELL => false,
            // A multi-byte UTF-8 character.
            [0x80..=0xff, ..] => !matches!(byte, 0x80..=0xbf),
            _ => byte.is_ascii_control() || self.begun.len() == LONGEST,
        }
    }

    /// Discards the incomplete sequence. A lone ESC is emitted as the Esc key.
    fn give_up(&mut self) {
        if std::mem::take(&mut self.begun) == [ESC] {
            self.events.push_back(Event::Key(KeyCode::Esc.into()));
        }
    }
}

/// Returns true if `piece` looks like the rest of an escape sequence. Typed keys never produce
/// these bytes in a single chunk.
fn is_rest_of_sequence(piece: &[u8]) -> bool {
    matches!(
        piece,
        [b'[', b'0'..=b'9' | b'<' | b'?' | b'Z', ..]
            | [b'[' | b'O', b'A'..=b'D' | b'F' | b'H' | b'P'..=b'S', ..]
            | [b']', b'1', b'0' | b'1', ..]
    )
}

#[cfg(test)]
mod tests {
    use crossterm::event::{KeyEvent, KeyModifiers};

    use super::*;

    fn read(pieces: &[&str], silence: Duration) -> Vec<Event> {
        let mut decoder = KeyDecoder::default();
        for piece in pieces {
            if decoder.begun == [ESC] && silence >= decoder.patience() {
                decoder.give_up();
            }
            decoder.feed(piece.as_bytes(), silence);
        }
        decoder.give_up();
        decoder.events.into()
    }

    fn key(code: KeyCode) -> Event {
        Event::Key(code.into())
    }

    #[test]
    fn incomplete_sequence_does_not_swallow_next_key() {
        for begun in ["\x1b[", "\x1bO", "\x1b[<35;1", "\x1b[?1"] {
            assert_eq!(read(&[begun, "q"], PAUSE), [key(KeyCode::Char('q'))], "{begun:?}");
        }
        assert_eq!(read(&["\x1b]", "3", "q"], PAUSE / 2), [key(KeyCode::Char('q'))]);
        let interrupt = Event::Key(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL));
        assert_eq!(read(&["\x1b[<35;1\x03"], Duration::ZERO), std::slice::from_ref(&interrupt));
        assert_eq!(read(&["\x1b[200~abc", "\x03"], Duration::ZERO), [interrupt]);
        assert_eq!(read(&["\x1b[200~abc", "\x1b"], PAUSE), [key(KeyCode::Esc)]);
        assert_eq!(read(&["\x1b[;u\x1bO2Pq"], Duration::ZERO), [key(KeyCode::Char('q'))]);
        assert_eq!(read(&["\x1b[<35;1\x1b[A"], Duration::ZERO), [key(KeyCode::Up)]);
        assert!(!read(&["\x1b[<", &"j".repeat(LONGEST)], Duration::ZERO).is_empty());
    }

    #[test]
    fn delayed_paste_is_not_decoded_as_keys() {
        let pieces = ["\x1b[200~", "s", "0", "\ry\x1b", "[201~"];
        assert_eq!(read(&pieces, PAUSE * 100), [Event::Paste("s0\ry".into())]);
    }

    #[test]
    fn trailing_esc_is_a_key_unless_it_ends_a_large_chunk() {
        let [escape, up] = [KeyCode::Esc, KeyCode::Up].map(key);
        assert_eq!(read(&["\x1b\x1b[A\x1b"], Duration::ZERO), [escape.clone(), up.clone(), escape]);
        let burst = "\x1b[A".repeat(BURST) + "\x1b";
        assert_eq!(read(&[&burst, "[A"], Duration::ZERO), vec![up; BURST + 1]);
    }

    #[test]
    fn late_color_responses_are_ignored() {
        let r = [key(KeyCode::Char('r'))];
        let answers =
            ["\x1b]10;rgb:cdcd/", "d6d6/f4f4\x07\x1b]11;rgba:1e/1e/2e/ff\x1b\\\x1b[?62;4cr"];
        assert_eq!(read(&answers, PAUSE), r);
        assert_eq!(read(&["\x1b]11;rgb:ff", "r"], PAUSE), r, "after a truncated response");
        assert_eq!(read(&["\x1b]r"], Duration::ZERO), r, "after Alt-]");
    }

    #[test]
    fn invalid_utf8_does_not_swallow_next_key() {
        let mut decoder = KeyDecoder::default();
        decoder.feed(b"\xe4q\xf0\x9f\xc3\xa4", Duration::ZERO);
        assert_eq!(decoder.events, ['q', 'ä'].map(KeyCode::Char).map(key));
    }

    #[test]
    fn key_is_decoded_after_arbitrary_input() {
        let words =
            "\x1b \x1b[ \x1b[< \x1b[M \x1bO \x1b] [ ; : ? 0 1 32 99999 ~ u M m R A ä \x07 \0";
        let words: Vec<&str> = words.split(' ').collect();
        let mut rng = fastrand::Rng::with_seed(7);
        for _ in 0..20_000 {
            let mut bytes = (0..rng.u8(1..12))
                .map(|_| words[rng.usize(..words.len())])
                .collect::<String>()
                .into_bytes();
            bytes.insert(rng.usize(..=bytes.len()), rng.u8(..));
            let mut decoder = KeyDecoder::default();
            decoder.feed(&bytes, Duration::ZERO);
            decoder.feed(b"q", PAUSE);
            assert_eq!(decoder.events.back(), Some(&key(KeyCode::Char('q'))), "{bytes:?}");
        }
        for corner in ["\x1b[<0;0;0M", "\x1b[32;0;0M", "\x1b[M   ", "\x1b[0;0R"] {
            read(&[corner], Duration::ZERO);
        }
    }

    #[test]
    fn paste_or_response_split_after_esc_is_not_decoded_as_keys() {
        let escape = || key(KeyCode::Esc);
        let paste = read(&["\x1b", "[200~s0\ry\x1b[201~"], PAUSE);
        assert_eq!(paste, [escape(), Event::Paste("s0\ry".into())]);
        assert_eq!(read(&["\x1b", "]11;rgb:1e/1e/2e\x07"], PAUSE), [escape()]);
        assert_eq!(read(&["\x1b", "[?62;4c"], PAUSE), [escape()]);
        assert!(matches!(read(&["\x1b", "[<35;1;2M"], PAUSE)[..], [_, Event::Mouse(_)]));
        assert_eq!(read(&["\x1b", "["], PAUSE), [escape(), key(KeyCode::Char('['))]);
        assert_eq!(read(&["\x1b", "\\"], PAUSE), [escape(), key(KeyCode::Char('\\'))]);
        assert_eq!(read(&["\x1b", "/", "[<"], PAUSE).len(), 4);
    }

    #[test]
    fn key_sequence_split_after_esc_is_reassembled() {
        let [escape, left, d] = [KeyCode::Esc, KeyCode::Left, KeyCode::Char('D')].map(key);
        assert_eq!(read(&["\x1b", "[6~"], ESCAPE / 2), [key(KeyCode::PageDown)]);
        assert_eq!(read(&["\x1b]11;rgb:1e/1e/2e\x1b", "\\"], ESCAPE / 2), []);
        assert_eq!(
            read(&["\x1b", "[D"], PAUSE),
            [escape.clone(), left],
            "must not emit D, the drain key"
        );
        assert_eq!(read(&["\x1b", "D"], ESCAPE / 2), [escape, d], "must not emit Alt-D");
    }

    #[test]
    fn paste_arriving_byte_by_byte_is_decoded_as_paste() {
        let pieces = ["\x1b", "[", "2", "0", "0", "~", "f", "y\x1b[201~"];
        let paste = Event::Paste("fy".into());
        assert_eq!(read(&pieces, PAUSE).last(), Some(&paste));
        assert_eq!(read(&pieces, ESCAPE / 2), [paste]);
    }
}
