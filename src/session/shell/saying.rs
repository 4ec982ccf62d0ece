//! Separates exec output from OCI start errors sent on the same stream.

use bytes::Bytes;

use super::refused::OCI;
use crate::engine::{EngineError, Output, ShellReader};

/// Output of this many bytes or more can't be an OCI start error.
const WORDS: usize = 8 << 10;

type SaidPieces = Vec<(Output, Bytes)>;

/// Reads a command's output.
///
/// The engine reports start errors, such as a missing executable, in the output stream. The first
/// bytes are therefore buffered for as long as they could be such an error.
pub(super) struct Saying {
    reader: ShellReader,
    /// Chunks that have been read but not yet returned.
    held: SaidPieces,
    is_held: bool,
}

impl Saying {
    pub fn new(reader: ShellReader) -> Self {
        Self { reader, held: Vec::new(), is_held: true }
    }

    /// Returns the next chunks, or `None` at the end of the stream. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Option<SaidPieces>, EngineError> {
        while self.is_held {
            match self.reader.next().await? {
                None => return Ok(None),
                Some(pieces) => self.held.extend(pieces),
            }
            let text = self.text();
            let may_be = text.starts_with(OCI.as_bytes()) || OCI.as_bytes().starts_with(&text);
            self.is_held = may_be && text.len() < WORDS;
        }
        if self.held.is_empty() {
            return self.reader.next().await;
        }
        Ok(Some(std::mem::take(&mut self.held)))
    }

    /// Waits for the first output without consuming it. Returns false if the stream ends first.
    pub async fn begins(&mut self) -> Result<bool, EngineError> {
        match self.next().await? {
            Some(pieces) => self.held = pieces,
            None => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the buffered text if it looks like an OCI start error. Call after the stream ends.
    pub fn words(&self) -> Option<String> {
        let may_be = self.is_held && self.text().starts_with(OCI.as_bytes());
        may_be.then(|| String::from_utf8_lossy(&self.text()).into_owned())
    }

    /// Takes the remaining buffered output. Call after the stream ends.
    pub fn rest(&mut self) -> SaidPieces {
        std::mem::take(&mut self.held)
    }

    fn text(&self) -> Vec<u8> {
        self.held.iter().flat_map(|(_, bytes)| bytes.iter().copied()).collect()
    }
}
