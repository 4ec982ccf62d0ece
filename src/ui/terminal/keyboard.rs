//! Decodes terminal input into key, mouse, paste, and resize events.
//!
//! This replaces crossterm's reader. One of crossterm's event sources loses input beyond 1,024
//! bytes, the other blocks on an incomplete escape sequence, and neither ever abandons
//! such a sequence.

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use crossterm::event::{Event, KeyCode};
use skep_session::terminal::stdin_reader::StdinReader;
use tokio::signal::unix::{Signal, SignalKind, signal};

const ESC: u8 = 0x1b;
const CTRL_C: u8 = 0x03;
const BELL: u8 = 0x07;
const PASTE_START: &[u8] = b"\x1b[200~";
/// The maximum length of any escape sequence other than a bracketed paste.
const MAX_SEQUENCE_LEN: usize = 64;
/// A lone byte that arrives this long after a sequence started is treated as a key press.
const SEQUENCE_TIMEOUT: Duration = Duration::from_millis(500);
/// An ESC byte is treated as the Esc key if nothing follows within this time.
const ESC_TIMEOUT: Duration = Duration::from_millis(25);
/// A chunk this large may have been split anywhere, so a trailing ESC waits for `PAUSE` before it
/// is treated as the Esc key.
const MIN_BURST_BYTES: usize = 256;

/// A stream of terminal input events.
pub(crate) struct Keyboard {
    /// `None` while something else is reading the terminal.
    stdin: Option<StdinReader>,
    resized: Signal,
    decoder: KeyDecoder,
    /// When input last arrived.
    last_input_at: Instant,
}

impl Keyboard {
    /// Creates the stream. The terminal is not read until the first event is requested.
    pub fn new() -> io::Result<Self> {
        let resized = signal(SignalKind::window_change())?;
        Ok(Self {
            stdin: None,
            resized,
            decoder: KeyDecoder::default(),
            last_input_at: Instant::now(),
        })
    }

    /// Stops reading the terminal until the next event is requested. Buffered input is discarded
    /// because it was meant for the next reader.
    pub fn release(&mut self) {
        if let Some(stdin) = self.stdin.take() {
            stdin.stop();
        }
        self.decoder = KeyDecoder::default();
    }

    /// Returns true if decoded events are waiting.
    pub fn has_pending_events(&self) -> bool {
        !self.decoder.events.is_empty()
    }

    /// Returns the next event, or `None` if the terminal was closed. This method is cancel safe.
    pub async fn next(&mut self) -> io::Result<Option<Event>> {
        let stdin = match &mut self.stdin {
            Some(stdin) => stdin,
            none => none.insert(StdinReader::new()?),
        };
        while self.decoder.events.is_empty() {
            tokio::select! {
                biased;
                chunk = stdin.next() => {
                    let Some(chunk) = chunk else { return Ok(None) };
                    self.decoder.feed(&chunk, self.last_input_at.elapsed());
                    self.last_input_at = Instant::now();
                }
                _ = self.resized.recv() => {
                    let (columns, rows) = crossterm::terminal::size()?;
                    return Ok(Some(Event::Resize(columns, rows)));
                }
                () = tokio::time::sleep_until((self.last_input_at + self.decoder.esc_timeout()).into()), if self.decoder.partial == [ESC] => {
                    self.decoder.abandon_sequence();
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
    partial: Vec<u8>,
    /// How long the decoder has waited for the rest of that event.
    waited: Duration,
    /// The most recent bytes. Used to recognize a sequence whose start was already emitted as keys.
    recent_bytes: [u8; PASTE_START.len()],
    /// Whether the last chunk had at least [`MIN_BURST_BYTES`] bytes.
    was_burst: bool,
    events: VecDeque<Event>,
}

impl KeyDecoder {
    /// Decodes a chunk. `gap` is the time since the previous chunk.
    fn feed(&mut self, chunk: &[u8], gap: Duration) {
        self.waited += gap;
        let is_typed = chunk.len() == 1 && self.waited >= SEQUENCE_TIMEOUT;
        // A slow connection can delay any byte of a paste, and pasted text must never run as keys.
        let may_be_pasted = self.partial.starts_with(PASTE_START) && chunk != [ESC];
        if is_typed && !may_be_pasted || chunk == [CTRL_C] {
            self.abandon_sequence();
        }
        let is_continuation = self.recent_bytes.ends_with(&[ESC]) && is_rest_of_sequence(chunk);
        // These bytes could be typed too, but not within the ESC timeout.
        let may_be_continuation = self.was_burst || matches!(chunk, [b'['] | [b'\\', ..]);
        match self.partial[..] {
            [] if is_continuation => self.push(ESC),
            [ESC] if !is_continuation && !may_be_continuation => self.abandon_sequence(),
            _ => {}
        }
        self.was_burst = chunk.len() >= MIN_BURST_BYTES;
        chunk.iter().for_each(|byte| self.push(*byte));
    }

    /// Returns how long to wait before treating a trailing ESC as the Esc key.
    fn esc_timeout(&self) -> Duration {
        if self.was_burst { SEQUENCE_TIMEOUT } else { ESC_TIMEOUT }
    }

    fn push(&mut self, byte: u8) {
        self.recent_bytes.copy_within(1.., 0);
        self.recent_bytes[PASTE_START.len() - 1] = byte;
        if self.recent_bytes == PASTE_START && !self.partial.starts_with(PASTE_START) {
            self.partial = PASTE_START.into();
            self.waited = Duration::ZERO;
            return;
        }
        if self.interrupts_sequence(byte) {
            self.abandon_sequence();
        }
        // A paste can take arbitrarily long, so only time the gaps within it.
        if self.partial.is_empty() || self.partial.starts_with(PASTE_START) {
            self.waited = Duration::ZERO;
        }
        self.partial.push(byte);
        // Discard late responses to the color query: `ESC ] 11;rgb:1e/1e/2e`, then BEL or `ESC \`.
        match self.partial[..] {
            [ESC, b']', .., BELL] | [ESC, b'\\'] => return self.partial.clear(),
            [ESC] | [ESC, b']', ..] => return,
            // The parser knows neither rxvt's Ctrl-arrows nor the keypad's Enter.
            [ESC, b'O', arrow @ b'a'..=b'd'] => {
                self.partial = [b"\x1b[1;5", &[arrow.to_ascii_uppercase()][..]].concat();
            }
            [ESC, b'O', b'M'] => self.partial = vec![b'\r'],
            _ => {}
        }
        let Some(parsed) = terminput::Event::parse_from(&self.partial).transpose() else { return };
        // Consume an unrecognized sequence through its final byte.
        let has_parameters = matches!(self.partial[..], [ESC, b'[' | b'O', .., b' '..=b'?']);
        if parsed.is_err() && has_parameters {
            return;
        }
        self.partial.clear();
        self.events
            .extend(parsed.ok().and_then(|event| terminput_crossterm::to_crossterm(event).ok()));
    }

    /// Returns true if `byte` can't continue the incomplete sequence.
    fn interrupts_sequence(&self, byte: u8) -> bool {
        match self.partial[..] {
            _ if self.partial.starts_with(PASTE_START) => false,
            // ESC followed by any other byte, including Backspace, is an Alt key combination.
            [ESC] => byte == ESC,
            [ESC, b']'] => !byte.is_ascii_digit(),
            [ESC, b']', ..] if byte == BELL => false,
            // A multi-byte UTF-8 character.
            [0x80..=0xff, ..] => !matches!(byte, 0x80..=0xbf),
            _ => byte.is_ascii_control() || self.partial.len() == MAX_SEQUENCE_LEN,
        }
    }

    /// Discards the incomplete sequence. A lone ESC is emitted as the Esc key.
    fn abandon_sequence(&mut self) {
        if std::mem::take(&mut self.partial) == [ESC] {
            self.events.push_back(Event::Key(KeyCode::Esc.into()));
        }
    }
}

/// Returns true if `chunk` looks like the rest of an escape sequence. Typed keys never produce
/// these bytes in a single chunk.
fn is_rest_of_sequence(chunk: &[u8]) -> bool {
    matches!(
        chunk,
        [b'[', b'0'..=b'9' | b'<' | b'?' | b'Z', ..]
            | [b'[' | b'O', b'A'..=b'D' | b'F' | b'H' | b'P'..=b'S', ..]
            | [b']', b'1', b'0' | b'1', ..]
    )
}

#[cfg(test)]
mod tests {
    use crossterm::event::{KeyEvent, KeyModifiers};

    use super::*;

    fn read(chunks: &[&str], gap: Duration) -> Vec<Event> {
        let mut decoder = KeyDecoder::default();
        for chunk in chunks {
            if decoder.partial == [ESC] && gap >= decoder.esc_timeout() {
                decoder.abandon_sequence();
            }
            decoder.feed(chunk.as_bytes(), gap);
        }
        decoder.abandon_sequence();
        decoder.events.into()
    }

    fn key(code: KeyCode) -> Event {
        Event::Key(code.into())
    }

    #[test]
    fn incomplete_sequence_does_not_swallow_next_key() {
        for partial in ["\x1b[", "\x1bO", "\x1b[<35;1", "\x1b[?1"] {
            assert_eq!(
                read(&[partial, "q"], SEQUENCE_TIMEOUT),
                [key(KeyCode::Char('q'))],
                "{partial:?}"
            );
        }
        assert_eq!(read(&["\x1b]", "3", "q"], SEQUENCE_TIMEOUT / 2), [key(KeyCode::Char('q'))]);
        let interrupt = Event::Key(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL));
        assert_eq!(read(&["\x1b[<35;1\x03"], Duration::ZERO), std::slice::from_ref(&interrupt));
        assert_eq!(read(&["\x1b[200~abc", "\x03"], Duration::ZERO), [interrupt]);
        assert_eq!(read(&["\x1b[200~abc", "\x1b"], SEQUENCE_TIMEOUT), [key(KeyCode::Esc)]);
        assert_eq!(read(&["\x1b[;u\x1bO2Pq"], Duration::ZERO), [key(KeyCode::Char('q'))]);
        assert_eq!(read(&["\x1b[<35;1\x1b[A"], Duration::ZERO), [key(KeyCode::Up)]);
        assert!(!read(&["\x1b[<", &"j".repeat(MAX_SEQUENCE_LEN)], Duration::ZERO).is_empty());
    }

    #[test]
    fn delayed_paste_is_not_decoded_as_keys() {
        let chunks = ["\x1b[200~", "s", "0", "\ry\x1b", "[201~"];
        assert_eq!(read(&chunks, SEQUENCE_TIMEOUT * 100), [Event::Paste("s0\ry".into())]);
    }

    #[test]
    fn trailing_esc_is_a_key_unless_it_ends_a_large_chunk() {
        let [escape, up] = [KeyCode::Esc, KeyCode::Up].map(key);
        assert_eq!(read(&["\x1b\x1b[A\x1b"], Duration::ZERO), [escape.clone(), up.clone(), escape]);
        let burst = "\x1b[A".repeat(MIN_BURST_BYTES) + "\x1b";
        assert_eq!(read(&[&burst, "[A"], Duration::ZERO), vec![up; MIN_BURST_BYTES + 1]);
    }

    #[test]
    fn late_color_responses_are_ignored() {
        let r = [key(KeyCode::Char('r'))];
        let responses =
            ["\x1b]10;rgb:cdcd/", "d6d6/f4f4\x07\x1b]11;rgba:1e/1e/2e/ff\x1b\\\x1b[?62;4cr"];
        assert_eq!(read(&responses, SEQUENCE_TIMEOUT), r);
        assert_eq!(
            read(&["\x1b]11;rgb:ff", "r"], SEQUENCE_TIMEOUT),
            r,
            "after a truncated response"
        );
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
        let fragments = "\x1b \x1b[ \x1b[< \x1b[M \x1bO \x1b] [ ; : ? 0 1 32 99999 ~ u M m R A ä \
            \x07 \0";
        let fragments: Vec<&str> = fragments.split(' ').collect();
        let mut rng = fastrand::Rng::with_seed(7);
        for _ in 0..20_000 {
            let mut bytes = (0..rng.u8(1..12))
                .map(|_| fragments[rng.usize(..fragments.len())])
                .collect::<String>()
                .into_bytes();
            bytes.insert(rng.usize(..=bytes.len()), rng.u8(..));
            let mut decoder = KeyDecoder::default();
            decoder.feed(&bytes, Duration::ZERO);
            decoder.feed(b"q", SEQUENCE_TIMEOUT);
            assert_eq!(decoder.events.back(), Some(&key(KeyCode::Char('q'))), "{bytes:?}");
        }
        for edge_case in ["\x1b[<0;0;0M", "\x1b[32;0;0M", "\x1b[M   ", "\x1b[0;0R"] {
            read(&[edge_case], Duration::ZERO);
        }
    }

    #[test]
    fn paste_or_response_split_after_esc_is_not_decoded_as_keys() {
        let escape = || key(KeyCode::Esc);
        let paste = read(&["\x1b", "[200~s0\ry\x1b[201~"], SEQUENCE_TIMEOUT);
        assert_eq!(paste, [escape(), Event::Paste("s0\ry".into())]);
        assert_eq!(read(&["\x1b", "]11;rgb:1e/1e/2e\x07"], SEQUENCE_TIMEOUT), [escape()]);
        assert_eq!(read(&["\x1b", "[?62;4c"], SEQUENCE_TIMEOUT), [escape()]);
        assert!(matches!(read(&["\x1b", "[<35;1;2M"], SEQUENCE_TIMEOUT)[..], [_, Event::Mouse(_)]));
        assert_eq!(read(&["\x1b", "["], SEQUENCE_TIMEOUT), [escape(), key(KeyCode::Char('['))]);
        assert_eq!(read(&["\x1b", "\\"], SEQUENCE_TIMEOUT), [escape(), key(KeyCode::Char('\\'))]);
        assert_eq!(read(&["\x1b", "/", "[<"], SEQUENCE_TIMEOUT).len(), 4);
    }

    #[test]
    fn key_sequence_split_after_esc_is_reassembled() {
        let [escape, left, d] = [KeyCode::Esc, KeyCode::Left, KeyCode::Char('D')].map(key);
        assert_eq!(read(&["\x1b", "[6~"], ESC_TIMEOUT / 2), [key(KeyCode::PageDown)]);
        assert_eq!(read(&["\x1b]11;rgb:1e/1e/2e\x1b", "\\"], ESC_TIMEOUT / 2), []);
        assert_eq!(
            read(&["\x1b", "[D"], SEQUENCE_TIMEOUT),
            [escape.clone(), left],
            "must not emit D, the drain key"
        );
        assert_eq!(read(&["\x1b", "D"], ESC_TIMEOUT / 2), [escape, d], "must not emit Alt-D");
    }

    #[test]
    fn paste_arriving_byte_by_byte_is_decoded_as_paste() {
        let chunks = ["\x1b", "[", "2", "0", "0", "~", "f", "y\x1b[201~"];
        let paste = Event::Paste("fy".into());
        assert_eq!(read(&chunks, SEQUENCE_TIMEOUT).last(), Some(&paste));
        assert_eq!(read(&chunks, ESC_TIMEOUT / 2), [paste]);
    }
}
