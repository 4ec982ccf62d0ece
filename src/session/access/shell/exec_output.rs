//! Separates exec output from OCI start errors sent on the same stream.

use bytes::Bytes;
use skep_engine::{EngineError, Output, ShellReader};

use super::start_error::OCI_ERROR_PREFIX;

/// Output of this many bytes or more can't be an OCI start error.
const MAX_START_ERROR_LEN: usize = 8 << 10;

type OutputChunks = Vec<(Output, Bytes)>;

/// Reads a command's output.
///
/// The engine reports start errors, such as a missing executable, in the output stream. The first
/// bytes are therefore buffered for as long as they could be such an error.
pub(super) struct ExecOutput {
    reader: ShellReader,
    /// Chunks that have been read but not yet returned.
    buffered: OutputChunks,
    is_buffering: bool,
}

impl ExecOutput {
    pub fn new(reader: ShellReader) -> Self {
        Self { reader, buffered: Vec::new(), is_buffering: true }
    }

    /// Returns the next chunks, or `None` at the end of the stream. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Option<OutputChunks>, EngineError> {
        while self.is_buffering {
            match self.reader.next().await? {
                None => return Ok(None),
                Some(chunks) => self.buffered.extend(chunks),
            }
            let text = self.buffered_bytes();
            let may_be_error = text.starts_with(OCI_ERROR_PREFIX.as_bytes())
                || OCI_ERROR_PREFIX.as_bytes().starts_with(&text);
            self.is_buffering = may_be_error && text.len() < MAX_START_ERROR_LEN;
        }
        if self.buffered.is_empty() {
            return self.reader.next().await;
        }
        Ok(Some(std::mem::take(&mut self.buffered)))
    }

    /// Waits for the first output without consuming it. Returns false if the stream ends first.
    pub async fn wait_for_output(&mut self) -> Result<bool, EngineError> {
        match self.next().await? {
            Some(chunks) => self.buffered = chunks,
            None => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the buffered text if it looks like an OCI start error. Call after the stream ends.
    pub fn start_error(&self) -> Option<String> {
        let may_be_error =
            self.is_buffering && self.buffered_bytes().starts_with(OCI_ERROR_PREFIX.as_bytes());
        may_be_error.then(|| String::from_utf8_lossy(&self.buffered_bytes()).into_owned())
    }

    /// Takes the remaining buffered output. Call after the stream ends.
    pub fn take_buffered(&mut self) -> OutputChunks {
        std::mem::take(&mut self.buffered)
    }

    fn buffered_bytes(&self) -> Vec<u8> {
        self.buffered.iter().flat_map(|(_, bytes)| bytes.iter().copied()).collect()
    }
}
