//! Buffers input that the command has not accepted yet.

use std::collections::VecDeque;

use crate::access::ShellInput;

/// The maximum number of bytes to buffer. Further input is only scanned for the escape sequence.
const MAX_BUFFERED_BYTES: usize = 8 << 20;

/// A bounded queue of input for the command.
#[derive(Debug, Default)]
pub(super) struct InputBuffer {
    chunks: VecDeque<ShellInput>,
    bytes: usize,
    /// Whether input has been dropped since the queue was last at most half full.
    has_overflowed: bool,
}

impl InputBuffer {
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Queues `bytes`, or drops them if the queue is full. Returns true only for the first drop, so
    /// that the caller warns once.
    pub fn push(&mut self, bytes: Vec<u8>) -> bool {
        if bytes.is_empty() {
            return false;
        }
        if self.bytes + bytes.len() > MAX_BUFFERED_BYTES {
            return !std::mem::replace(&mut self.has_overflowed, true);
        }
        self.bytes += bytes.len();
        self.chunks.push_back(ShellInput::Bytes(bytes));
        false
    }

    /// Queues the end-of-input marker.
    pub fn push_eof(&mut self) {
        self.chunks.push_back(ShellInput::Eof);
    }

    /// Removes and returns the oldest input.
    pub fn pop(&mut self) -> Option<ShellInput> {
        let next = self.chunks.pop_front();
        if let Some(ShellInput::Bytes(bytes)) = &next {
            self.bytes -= bytes.len();
            self.has_overflowed &= self.bytes > MAX_BUFFERED_BYTES / 2;
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overflow_is_dropped_and_reported_once() {
        let mut buffer = InputBuffer::default();
        let chunk = || vec![b'x'; MAX_BUFFERED_BYTES / 4];
        assert!(!(0..4).any(|_| buffer.push(chunk())));
        assert!(
            buffer.push(vec![b'y']) && !buffer.push(vec![b'y']),
            "only the first drop should be reported"
        );
        assert!(buffer.pop().is_some());
        assert!(!buffer.push(chunk()), "popping should free space");
        assert!(!buffer.push(vec![b'y']), "should not report again until half drained");
        assert!((0..2).all(|_| buffer.pop().is_some()));
        assert!(!(0..2).any(|_| buffer.push(chunk())));
        assert!(buffer.push(vec![b'y']), "should report again after draining");
        buffer.push_eof();
        let all: Vec<ShellInput> = std::iter::from_fn(|| buffer.pop()).collect();
        assert_eq!(all.len(), 5);
        assert_eq!(all.last(), Some(&ShellInput::Eof));
        assert!(buffer.is_empty() && buffer.bytes == 0);
    }
}
