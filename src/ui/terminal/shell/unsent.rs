//! Buffers input that the command has not accepted yet.

use std::collections::VecDeque;

use crate::session::ShellInput;

/// The maximum number of bytes to buffer. Further input is only scanned for the escape sequence.
const MOST: usize = 8 << 20;

/// A bounded queue of input for the command.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    pieces: VecDeque<ShellInput>,
    bytes: usize,
    /// Whether input has been dropped since the queue was last at most half full.
    drops: bool,
}

impl Unsent {
    pub fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Queues `bytes`, or drops them if the queue is full. Returns true only for the first drop, so
    /// that the caller warns once.
    pub fn push(&mut self, bytes: Vec<u8>) -> bool {
        if bytes.is_empty() {
            return false;
        }
        if self.bytes + bytes.len() > MOST {
            return !std::mem::replace(&mut self.drops, true);
        }
        self.bytes += bytes.len();
        self.pieces.push_back(ShellInput::Bytes(bytes));
        false
    }

    /// Queues the end-of-input marker.
    pub fn end(&mut self) {
        self.pieces.push_back(ShellInput::End);
    }

    /// Removes and returns the oldest input.
    pub fn pop(&mut self) -> Option<ShellInput> {
        let next = self.pieces.pop_front();
        if let Some(ShellInput::Bytes(bytes)) = &next {
            self.bytes -= bytes.len();
            self.drops &= self.bytes > MOST / 2;
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overflow_is_dropped_and_reported_once() {
        let mut unsent = Unsent::default();
        let piece = || vec![b'x'; MOST / 4];
        assert!(!(0..4).any(|_| unsent.push(piece())));
        assert!(
            unsent.push(vec![b'y']) && !unsent.push(vec![b'y']),
            "only the first drop should be reported"
        );
        assert!(unsent.pop().is_some());
        assert!(!unsent.push(piece()), "popping should free space");
        assert!(!unsent.push(vec![b'y']), "should not report again until half drained");
        assert!((0..2).all(|_| unsent.pop().is_some()));
        assert!(!(0..2).any(|_| unsent.push(piece())));
        assert!(unsent.push(vec![b'y']), "should report again after draining");
        unsent.end();
        let all: Vec<ShellInput> = std::iter::from_fn(|| unsent.pop()).collect();
        assert_eq!(all.len(), 5);
        assert_eq!(all.last(), Some(&ShellInput::End));
        assert!(unsent.is_empty() && unsent.bytes == 0);
    }
}
