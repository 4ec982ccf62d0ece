//! The bidirectional byte stream of a command running in a container.

use bytes::{Buf, Bytes, BytesMut};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

use crate::{
    Output,
    error::{EngineError, Result},
    transport_error::describe_disconnect,
};

/// The maximum number of bytes per read.
const READ_BUFFER_SIZE: usize = 32 << 10;
/// The size of a frame header in a non-TTY stream: stream type, three zero bytes,
/// and payload length.
const FRAME_HEADER_LEN: usize = 8;

/// A connection to a command's standard streams.
pub struct ShellStream {
    pub reader: ShellReader,
    pub writer: ShellWriter,
}

/// Reads a command's output.
pub struct ShellReader {
    stream: ReadHalf<TokioIo<Upgraded>>,
    frames: Option<OutputFrames>,
    endpoint: String,
}

/// Writes to a command's stdin.
pub struct ShellWriter {
    stream: WriteHalf<TokioIo<Upgraded>>,
    endpoint: String,
}

impl ShellStream {
    /// Wraps an upgraded connection to `endpoint`. The output is raw if `tty` is true and
    /// multiplexed into frames otherwise.
    pub(crate) fn new(upgraded: Upgraded, tty: bool, endpoint: String) -> Self {
        let (reader, writer) = tokio::io::split(TokioIo::new(upgraded));
        let frames = (!tty).then(OutputFrames::default);
        Self {
            reader: ShellReader { stream: reader, frames, endpoint: endpoint.clone() },
            writer: ShellWriter { stream: writer, endpoint },
        }
    }
}

impl ShellReader {
    /// Returns the next chunks of output, or `None` at the end. This method is cancel safe.
    ///
    /// # Errors
    /// Fails if the connection is lost or a frame header is invalid.
    pub async fn next(&mut self) -> Result<Option<Vec<(Output, Bytes)>>> {
        let mut bytes = BytesMut::with_capacity(READ_BUFFER_SIZE);
        loop {
            let read = self.stream.read_buf(&mut bytes).await.map_err(|error| {
                EngineError::ConnectionLost {
                    endpoint: self.endpoint.clone(),
                    reason: describe_disconnect(&error),
                }
            })?;
            if read == 0 {
                return Ok(None);
            }
            let Some(frames) = &mut self.frames else {
                return Ok(Some(vec![(Output::Stdout, bytes.freeze())]));
            };
            let chunks = frames.feed(&mut bytes).map_err(|reason| EngineError::NotDocker {
                endpoint: self.endpoint.clone(),
                reason: reason.into(),
            })?;
            if !chunks.is_empty() {
                return Ok(Some(chunks));
            }
        }
    }
}

impl ShellWriter {
    /// Writes `bytes` to the command's stdin and flushes them.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        let sent = async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await
        };
        sent.await.map_err(|error| EngineError::ConnectionLost {
            endpoint: self.endpoint.clone(),
            reason: describe_disconnect(&error),
        })
    }

    /// Closes the command's stdin. Its output remains readable.
    pub async fn finish(&mut self) {
        let _ = self.stream.shutdown().await;
    }
}

/// An incremental decoder for the multiplexed output of a command without a TTY.
#[derive(Default)]
struct OutputFrames {
    header: Vec<u8>,
    /// The stream and the remaining length of the frame being read.
    current_frame: Option<(Output, usize)>,
}

impl OutputFrames {
    fn feed(
        &mut self,
        bytes: &mut BytesMut,
    ) -> std::result::Result<Vec<(Output, Bytes)>, &'static str> {
        let mut chunks = Vec::new();
        while bytes.has_remaining() {
            if let Some((output, remaining)) = self.current_frame {
                let chunk = bytes.split_to(remaining.min(bytes.len())).freeze();
                let remaining = remaining - chunk.len();
                self.current_frame = (remaining > 0).then_some((output, remaining));
                chunks.push((output, chunk));
                continue;
            }
            let missing = FRAME_HEADER_LEN - self.header.len();
            let part = bytes.split_to(missing.min(bytes.len()));
            self.header.extend_from_slice(&part);
            let [stream, 0, 0, 0, a, b, c, d] = self.header[..] else {
                if self.header.len() < FRAME_HEADER_LEN {
                    continue;
                }
                return Err("invalid frame header in command output");
            };
            let output = match stream {
                0 | 1 => Output::Stdout,
                2 => Output::Stderr,
                3 => Output::Engine,
                _ => return Err("invalid frame header in command output"),
            };
            let remaining = u32::from_be_bytes([a, b, c, d]) as usize;
            self.header.clear();
            self.current_frame = (remaining > 0).then_some((output, remaining));
        }
        Ok(chunks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_decoded_at_any_chunk_size() {
        let mut input = Vec::new();
        for (stream, text) in [(1, "out"), (2, "err"), (1, ""), (1, "more")] {
            input.extend([stream, 0, 0, 0, 0, 0, 0, text.len() as u8]);
            input.extend(text.bytes());
        }
        for size in 1..=input.len() {
            let mut frames = OutputFrames::default();
            let mut out = Vec::new();
            let mut err = Vec::new();
            for part in input.chunks(size) {
                for (output, chunk) in frames.feed(&mut BytesMut::from(part)).unwrap() {
                    if output == Output::Stderr { &mut err } else { &mut out }.extend(chunk);
                }
            }
            assert_eq!((&*out, &*err), (&b"outmore"[..], &b"err"[..]), "chunk size {size}");
        }
        let mut garbage = BytesMut::from(&b"HTTP/1.1 200 OK"[..]);
        assert!(OutputFrames::default().feed(&mut garbage).is_err());
    }
}
