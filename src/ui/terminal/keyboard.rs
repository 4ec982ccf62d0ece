//! Input from the terminal: keys, the mouse, pastes, sizes; a whole burst at once.
//!
//! crossterm's own reader is not used: one of its sources forgets what comes beyond 1,024 bytes, the other blocks for as
//! long as an escape sequence is unfinished, and neither ever gives one up.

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
/// No sequence but a paste has more bytes.
const LONGEST: usize = 64;
/// A byte that comes alone so long after a sequence began was typed.
const PAUSE: Duration = Duration::from_millis(500);
/// An escape is a key if nothing follows it within this time.
const ESCAPE: Duration = Duration::from_millis(25);
/// A piece of this size may have been cut anywhere: an escape at its end is a key only if a pause follows.
const BURST: usize = 256;

/// The terminal's events in their order.
pub(in crate::ui) struct Keyboard {
    /// None while others read the terminal.
    typing: Option<Typing>,
    resized: Signal,
    decoder: KeyDecoder,
    /// When the last bytes came.
    heard: Instant,
}

impl Keyboard {
    /// Reads the terminal once an event is asked for.
    pub fn new() -> io::Result<Self> {
        let resized = signal(SignalKind::window_change())?;
        Ok(Self { typing: None, resized, decoder: KeyDecoder::default(), heard: Instant::now() })
    }

    /// Leaves the terminal to others until the next event is asked for. What came already was typed for
    /// them.
    pub fn let_go(&mut self) {
        if let Some(typing) = self.typing.take() {
            typing.stop();
        }
        self.decoder = KeyDecoder::default();
    }

    /// Whether more came than was given out.
    pub fn has_more(&self) -> bool {
        !self.decoder.events.is_empty()
    }

    /// The next event; `None` when the terminal is gone. Safe to drop while it waits.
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

/// Makes events of bytes, however they are cut.
#[derive(Default)]
struct KeyDecoder {
    /// Bytes of an event that is not complete.
    begun: Vec<u8>,
    /// Time that the rest of it was waited for.
    waited: Duration,
    /// The last bytes, which may have been taken for keys too early.
    last: [u8; PASTE.len()],
    /// Whether the last piece was a [`BURST`].
    was_burst: bool,
    events: VecDeque<Event>,
}

impl KeyDecoder {
    /// Takes in bytes that came together, after so long a silence.
    fn feed(&mut self, piece: &[u8], silence: Duration) {
        self.waited += silence;
        let is_typed = piece.len() == 1 && self.waited >= PAUSE;
        // A slow link may hold up any letter of a paste, and none of them may become a key.
        let may_be_pasted = self.begun.starts_with(PASTE) && piece != [ESC];
        if is_typed && !may_be_pasted || piece == [CTRL_C] {
            self.give_up();
        }
        let goes_on = self.last.ends_with(&[ESC]) && is_rest_of_sequence(piece);
        // These may be typed as well, but not while the escape is still waited on.
        let may_go_on = self.was_burst || matches!(piece, [b'['] | [b'\\', ..]);
        match self.begun[..] {
            [] if goes_on => self.push(ESC),
            [ESC] if !goes_on && !may_go_on => self.give_up(),
            _ => {}
        }
        self.was_burst = piece.len() >= BURST;
        piece.iter().for_each(|byte| self.push(*byte));
    }

    /// Time after which an escape that came last is a key.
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
        // A paste may take any time: only a silence in it counts.
        if self.begun.is_empty() || self.begun.starts_with(PASTE) {
            self.waited = Duration::ZERO;
        }
        self.begun.push(byte);
        // A terminal that was asked for its colours may answer too late: `ESC ] 11;rgb:1e/1e/2e`, then a bell or `ESC \`.
        match self.begun[..] {
            [ESC, b']', .., BELL] | [ESC, b'\\'] => return self.begun.clear(),
            [ESC] | [ESC, b']', ..] => return,
            _ => {}
        }
        let Some(read) = terminput::Event::parse_from(&self.begun).transpose() else { return };
        // One that is not known goes on to its final letter all the same.
        let has_parameters = matches!(self.begun[..], [ESC, b'[' | b'O', .., b' '..=b'?']);
        if read.is_err() && has_parameters {
            return;
        }
        self.begun.clear();
        self.events
            .extend(read.ok().and_then(|event| terminput_crossterm::to_crossterm(event).ok()));
    }

    /// Whether what has begun can't go on with this byte.
    fn breaks_off(&self, byte: u8) -> bool {
        match self.begun[..] {
            _ if self.begun.starts_with(PASTE) => false,
            // With any other, also with Backspace, it is a key with Alt.
            [ESC] => byte == ESC,
            [ESC, b']'] => !byte.is_ascii_digit(),
            [ESC, b']', ..] if byte == BELL => false,
            // A character of UTF-8.
            [0x80..=0xff, ..] => !matches!(byte, 0x80..=0xbf),
            _ => byte.is_ascii_control() || self.begun.len() == LONGEST,
        }
    }

    /// Drops what has begun; an escape by itself is a key.
    fn give_up(&mut self) {
        if std::mem::take(&mut self.begun) == [ESC] {
            self.events.push_back(Event::Key(KeyCode::Esc.into()));
        }
    }
}

/// Whether bytes that came together after an escape belong to it: nobody types these at once.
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
    fn an_unfinished_sequence_takes_no_key_with_it() {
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
    fn a_paste_that_is_held_up_does_not_become_keys() {
        let pieces = ["\x1b[200~", "s", "0", "\ry\x1b", "[201~"];
        assert_eq!(read(&pieces, PAUSE * 100), [Event::Paste("s0\ry".into())]);
    }

    #[test]
    fn an_escape_is_a_key_unless_a_burst_was_cut_there() {
        let [escape, up] = [KeyCode::Esc, KeyCode::Up].map(key);
        assert_eq!(read(&["\x1b\x1b[A\x1b"], Duration::ZERO), [escape.clone(), up.clone(), escape]);
        let burst = "\x1b[A".repeat(BURST) + "\x1b";
        assert_eq!(read(&[&burst, "[A"], Duration::ZERO), vec![up; BURST + 1]);
    }

    #[test]
    fn colours_that_the_terminal_tells_too_late_are_no_keys() {
        let r = [key(KeyCode::Char('r'))];
        let answers =
            ["\x1b]10;rgb:cdcd/", "d6d6/f4f4\x07\x1b]11;rgba:1e/1e/2e/ff\x1b\\\x1b[?62;4cr"];
        assert_eq!(read(&answers, PAUSE), r);
        assert_eq!(read(&["\x1b]11;rgb:ff", "r"], PAUSE), r, "after one that was cut");
        assert_eq!(read(&["\x1b]r"], Duration::ZERO), r, "after Alt-]");
    }

    #[test]
    fn a_byte_that_is_no_utf_8_takes_no_key_with_it() {
        let mut decoder = KeyDecoder::default();
        decoder.feed(b"\xe4q\xf0\x9f\xc3\xa4", Duration::ZERO);
        assert_eq!(decoder.events, ['q', 'ä'].map(KeyCode::Char).map(key));
    }

    #[test]
    fn after_any_bytes_the_next_key_acts() {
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
    fn a_paste_or_an_answer_that_is_cut_after_its_escape_does_not_become_keys() {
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
    fn a_key_that_is_cut_after_its_escape_is_that_key() {
        let [escape, left, d] = [KeyCode::Esc, KeyCode::Left, KeyCode::Char('D')].map(key);
        assert_eq!(read(&["\x1b", "[6~"], ESCAPE / 2), [key(KeyCode::PageDown)]);
        assert_eq!(read(&["\x1b]11;rgb:1e/1e/2e\x1b", "\\"], ESCAPE / 2), []);
        assert_eq!(read(&["\x1b", "[D"], PAUSE), [escape.clone(), left], "and no drain");
        assert_eq!(read(&["\x1b", "D"], ESCAPE / 2), [escape, d], "and no key with Alt");
    }

    #[test]
    fn a_paste_that_comes_byte_by_byte_is_a_paste() {
        let pieces = ["\x1b", "[", "2", "0", "0", "~", "f", "y\x1b[201~"];
        let paste = Event::Paste("fy".into());
        assert_eq!(read(&pieces, PAUSE).last(), Some(&paste));
        assert_eq!(read(&pieces, ESCAPE / 2), [paste]);
    }
}
