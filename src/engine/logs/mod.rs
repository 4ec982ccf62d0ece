//! Streams the log of a task or container and splits the engine's frames into lines.

mod silence;
mod truncated;

use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::{FutureExt, future::BoxFuture};
use skep_base::text::truncate_message;
use skep_cluster::{
    ContainerId, TaskId, Timestamp,
    logs::{LineKind, RawLine},
};
use tokio::{sync::mpsc, time::timeout};

pub(crate) use self::truncated::TruncatedLogs;
use self::{
    silence::{SilentLog, Start},
    truncated::TruncatedLog,
};
use super::{
    client::Engine,
    error::{EngineError, Result},
    gate::{EngineResponse, Limits},
    lists::percent_encode,
    node::{journal::JournalStream, log_file::FileSearch},
};

/// Timeout for opening a log. The engine may have to contact the task's node before it responds.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum line length in bytes. Longer lines are truncated.
const MAX_LINE_LEN: usize = 1 << 20;
/// Suffix appended to a truncated line.
const TRUNCATION_SUFFIX: &[u8] = " … line truncated at 1 MiB".as_bytes();
/// The engine splits long lines into chunks of this size.
const LINE_CHUNK_LEN: usize = 16 << 10;

/// Maximum size of a valid frame in bytes.
const MAX_FRAME_LEN: usize = 4 << 20;

/// Maximum number of bytes to read in one batch.
const MAX_BATCH_BYTES: usize = 256 << 10;
/// How long the lines of a log's history are collected before they are passed on.
const BATCH_TIME: Duration = Duration::from_millis(20);
/// A followed log that sends nothing for this long counts as empty. This leaves the time to find
/// out that it is truncated.
const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(3);

/// The stream that a log line came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    Stdout,
    Stderr,
    /// A message from the engine about the log stream itself.
    Engine,
}

/// One line of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFrame {
    /// The time at which the engine received the line, if it sent a timestamp.
    pub at: Option<Timestamp>,
    pub output: Output,
    /// The line without its line ending. Not necessarily valid UTF-8.
    pub text: Vec<u8>,
}

impl From<LogFrame> for RawLine {
    fn from(frame: LogFrame) -> Self {
        let kind = if frame.output == Output::Stderr { LineKind::Stderr } else { LineKind::Stdout };
        Self { at: frame.at.map_or(0, Timestamp::nanos), kind, text: frame.text }
    }
}

/// Options for reading a log.
#[derive(Clone, Copy, Debug)]
pub struct LogRequest {
    /// Whether to keep streaming new lines.
    pub follow: bool,
    /// Number of lines to read from the end of the log, or `None` for all lines.
    pub tail: Option<usize>,
    /// Skips lines older than this time.
    pub since: Option<Timestamp>,
}

impl LogRequest {
    /// Returns true if the engine searches the file from its end.
    fn has_tail(self) -> bool {
        self.tail.is_some_and(|lines| lines > 0)
    }
}

/// An open log that yields lines as they arrive.
pub struct LogStream(Source);

enum Source {
    /// A request that has received no data yet, and its replacement if the file is truncated.
    Starting(BoxFuture<'static, Result<Start>>, Option<Box<TruncatedLog>>, LogRequest),
    Truncated(Box<TruncatedLog>),
    Api(Box<ApiStream>),
    /// The batches of [`ApiStream::send_batches`].
    History(mpsc::Receiver<Result<Vec<LogFrame>>>),
    Files(Box<FileSearch>),
    Journal(Box<JournalStream>),
    /// Lines that have been read already.
    Lines(Option<Vec<LogFrame>>),
}

impl From<FileSearch> for LogStream {
    fn from(search: FileSearch) -> Self {
        Self(Source::Files(Box::new(search)))
    }
}

impl From<JournalStream> for LogStream {
    fn from(journal: JournalStream) -> Self {
        Self(Source::Journal(Box::new(journal)))
    }
}

/// A log that the Engine API serves.
struct ApiStream {
    /// `None` once the request has been closed.
    response: Option<EngineResponse>,
    reader: LogReader,
    /// The result that [`Self::ready`] has waited for.
    first: Option<Result<Option<Vec<LogFrame>>>>,
    /// An error that is held back until the lines received before it have been returned.
    pending_error: Option<EngineError>,
    end: End,
}

/// Where skep stops reading a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The engine ends the stream.
    OfStream,
    /// The first line with at least this time is the last one.
    AtLine(Timestamp),
    Reached,
}

/// An error that prevents further decoding of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogDecodeError {
    /// The bytes are not a valid log stream.
    Malformed(&'static str),
    /// The engine sent an error message in the stream.
    Engine(String),
}

/// An incremental decoder that turns the engine's frames into lines.
#[derive(Debug, Default)]
pub struct LogReader {
    /// Whether the stream is framed. A task with a TTY sends raw bytes instead of frames.
    framed: Option<bool>,
    raw: BytesMut,
    partial: [Vec<u8>; 2],
    /// For stdout and stderr, whether the rest of an overlong line is being discarded.
    is_truncated: [bool; 2],
}

impl Engine {
    /// Opens a task's log. The manager fetches the log from the task's node.
    ///
    /// The leader keeps about 850 bytes for each request without `follow`, and never frees them. A
    /// read that repeats by itself must use [`Self::task_logs_so_far`].
    pub async fn task_logs(&self, task: &TaskId, request: LogRequest) -> Result<LogStream> {
        self.logs(&task_path(task), request).await
    }

    /// Reads the lines that a task has logged so far, and leaves nothing behind in the leader.
    ///
    /// A followed log has no end, so a first stream finds the newest line, and a second one is
    /// closed at that line. A node that doesn't respond looks like an empty log.
    pub async fn task_logs_so_far(&self, task: &TaskId, request: LogRequest) -> Result<LogStream> {
        let path = task_path(task);
        let mut newest = Vec::new();
        if !self.truncated_logs.contains(&path) {
            newest = self.newest_lines(&path).await?;
        }
        if self.truncated_logs.contains(&path) {
            let log = TruncatedLog::new(self, &path, request).routine();
            return Ok(LogStream(Source::Truncated(Box::new(log))));
        }

        newest.retain(|line| line.at >= request.since);
        let end = newest.iter().filter_map(|line| line.at).max();
        match end {
            Some(end) if request.tail != Some(1) => {
                let mut stream =
                    self.open_log(&path, LogRequest { follow: true, ..request }).await?;
                stream.end = End::AtLine(end);
                Ok(stream.into_history())
            }
            _ => Ok(LogStream(Source::Lines(Some(newest)))),
        }
    }

    /// Returns the last line of a log, and any that arrive together with it.
    async fn newest_lines(&self, path: &str) -> Result<Vec<LogFrame>> {
        let request = LogRequest { follow: true, tail: Some(1), since: None };
        let mut stream = self.open_log(path, request).await?;
        stream.end = End::AtLine(Timestamp::from_nanos(0));
        let start = Box::new(SilentLog::new(self, path, request, stream)).start();
        let read = async {
            let Start::Ready(mut stream) = start.await? else { return Ok(Vec::new()) };
            while let Some(lines) = stream.next().await? {
                if !lines.is_empty() {
                    return Ok(lines);
                }
            }
            Ok(Vec::new())
        };
        match timeout(FIRST_LINE_TIMEOUT, read).await {
            Ok(lines) => lines,
            Err(_) => Ok(Vec::new()),
        }
    }

    /// Opens the log of a container that runs on this engine.
    pub async fn container_logs(
        &self,
        container: &ContainerId,
        request: LogRequest,
    ) -> Result<LogStream> {
        let path = format!("/containers/{}/logs", percent_encode(container.as_str()));
        self.logs(&path, request).await
    }

    async fn logs(&self, path: &str, request: LogRequest) -> Result<LogStream> {
        let fallback = Box::new(TruncatedLog::new(self, path, request));
        let needs_intact_file = request.has_tail() || request.follow;
        if needs_intact_file && self.truncated_logs.contains(path) {
            return Ok(LogStream(Source::Truncated(fallback)));
        }

        let stream = self.open_log(path, request).await?;
        if request.follow && !request.has_tail() {
            return Ok(LogStream(Source::Api(Box::new(stream))));
        }
        let start = Box::new(SilentLog::new(self, path, request, stream)).start();
        Ok(LogStream(Source::Starting(start.boxed(), Some(fallback), request)))
    }

    async fn open_log(&self, path: &str, request: LogRequest) -> Result<ApiStream> {
        let tail = request.tail.map_or("all".into(), |n| n.to_string());
        let since = request.since.map_or(String::new(), |since| {
            let (secs, nanos) = since.secs_and_nanos();
            format!("&since={secs}.{nanos:09}")
        });
        let path = format!(
            "{path}?stdout=1&stderr=1&timestamps=1&tail={tail}&follow={}{since}",
            u8::from(request.follow),
        );
        let response =
            self.get(&path, crate::connect::read_timeout(OPEN_TIMEOUT), Limits::LOG).await?;
        Ok(ApiStream {
            response: Some(response),
            reader: LogReader::default(),
            first: None,
            pending_error: None,
            end: End::OfStream,
        })
    }
}

fn task_path(task: &TaskId) -> String {
    format!("/tasks/{}/logs", percent_encode(task.as_str()))
}

impl LogStream {
    /// Returns the next batch of lines, or `None` at the end of the log. An empty batch shows that
    /// the node responds, although it has no lines to send yet.
    ///
    /// A log may be idle indefinitely, so there is no timeout. This method is cancel safe.
    pub async fn next(&mut self) -> Result<Option<Vec<LogFrame>>> {
        loop {
            let (start, fallback, request) = match &mut self.0 {
                Source::Starting(start, fallback, request) => (start, fallback, *request),
                Source::Truncated(log) => return log.next().await,
                Source::Api(stream) => return stream.next().await,
                Source::History(batches) => return batches.recv().await.transpose(),
                Source::Files(search) => return search.next().await,
                Source::Journal(journal) => return journal.next().await,
                Source::Lines(lines) => return Ok(lines.take()),
            };
            match start.as_mut().await {
                Ok(Start::Ready(stream)) if request.follow => self.0 = Source::Api(stream),
                Ok(Start::Ready(stream)) => *self = stream.into_history(),
                Ok(Start::Searching(log)) => {
                    *start = log.start().boxed();
                    return Ok(Some(Vec::new()));
                }
                Ok(Start::Truncated) => {
                    self.0 = fallback.take().map_or(Source::Lines(None), Source::Truncated);
                    return Ok(Some(Vec::new()));
                }
                Err(error) => {
                    self.0 = Source::Lines(None);
                    return Err(error);
                }
            }
        }
    }

    /// Returns true once the log's file is known to be truncated. Its lines then cost a read of the
    /// whole file, and even a followed stream ends after them.
    pub fn is_truncated(&self) -> bool {
        matches!(self.0, Source::Truncated(_))
    }
}

impl ApiStream {
    fn into_history(self) -> LogStream {
        let (sender, batches) = mpsc::channel(1);
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = self.send_batches(&sender) => {}
            }
        });
        LogStream(Source::History(batches))
    }

    /// Reads the log to its end. The engine sends each line as an HTTP chunk, and hyper hands over
    /// one chunk at a time. A reader on another thread would be woken for every line.
    async fn send_batches(mut self, out: &mpsc::Sender<Result<Vec<LogFrame>>>) {
        let mut is_open = Ok(true);
        while matches!(is_open, Ok(true)) {
            let mut batch = match self.next().await {
                Ok(Some(lines)) => lines,
                Ok(None) => return,
                Err(error) => return drop(out.send(Err(error)).await),
            };
            is_open = timeout(BATCH_TIME, self.fill(&mut batch)).await.unwrap_or(Ok(true));
            let _ = out.send(Ok(batch)).await;
        }
        if let Err(error) = is_open {
            let _ = out.send(Err(error)).await;
        }
    }

    /// Adds lines until `batch` is full. Returns false at the end of the log.
    async fn fill(&mut self, batch: &mut Vec<LogFrame>) -> Result<bool> {
        let mut bytes = 0;
        while bytes < MAX_BATCH_BYTES {
            let Some(lines) = self.next().await? else { return Ok(false) };
            bytes += lines.iter().map(|line| line.text.len() + 1).sum::<usize>();
            batch.extend(lines);
        }
        Ok(true)
    }

    /// Waits until [`Self::next`] has a result. This method is cancel safe.
    async fn ready(&mut self) {
        self.first = Some(self.next().await);
    }

    fn close(&mut self) {
        self.response = None;
    }

    async fn next(&mut self) -> Result<Option<Vec<LogFrame>>> {
        if let Some(first) = self.first.take() {
            return first;
        }
        if let Some(error) = self.pending_error.take() {
            return Err(error);
        }
        if self.end == End::Reached {
            return Ok(None);
        }
        let Some(response) = &mut self.response else { return Ok(None) };
        let Some(bytes) = response.next_chunk().await? else {
            let rest = self.reader.finish();
            return Ok((!rest.is_empty()).then_some(rest));
        };
        let mut bytes_read = bytes.len();
        let (mut lines, mut decode_error) = self.reader.feed(&bytes);
        // The engine sends each line separately, so batch everything that has already arrived.
        while bytes_read < MAX_BATCH_BYTES && decode_error.is_none() {
            match response.next_chunk().now_or_never() {
                Some(Ok(Some(more))) => {
                    bytes_read += more.len();
                    let (new_lines, new_error) = self.reader.feed(&more);
                    lines.extend(new_lines);
                    decode_error = new_error;
                }
                Some(Err(error)) => {
                    self.pending_error = Some(error);
                    break;
                }
                Some(Ok(None)) | None => break,
            }
        }
        if let Some(decode_error) = decode_error {
            let error = match decode_error {
                LogDecodeError::Malformed(reason) => response.invalid_response_error(reason.into()),
                LogDecodeError::Engine(message) => EngineError::LogStream { message },
            };
            if lines.is_empty() {
                return Err(error);
            }
            self.pending_error = Some(error);
        }
        self.stop_at_end(&mut lines);
        Ok(Some(lines))
    }

    /// Ends the stream if its last line is among `lines`, or only lacks a newline.
    fn stop_at_end(&mut self, lines: &mut Vec<LogFrame>) {
        let End::AtLine(end) = self.end else { return };
        if self.reader.unterminated_line_time() >= Some(end) {
            lines.extend(self.reader.finish());
        }
        if lines.iter().any(|line| line.at >= Some(end)) {
            self.end = End::Reached;
        }
    }
}

impl LogReader {
    /// Creates a reader for [`Self::feed_entry`].
    pub(super) fn for_entries() -> Self {
        Self { framed: Some(true), ..Self::default() }
    }

    /// Decodes the payload of one frame, and appends the completed lines to `lines`.
    pub(super) fn feed_entry(&mut self, output: Output, payload: &[u8], lines: &mut Vec<LogFrame>) {
        self.split_lines(usize::from(output == Output::Stderr), payload, lines);
    }

    /// Decodes `bytes` and returns the completed lines, along with any error that ends the log.
    pub fn feed(&mut self, bytes: &[u8]) -> (Vec<LogFrame>, Option<LogDecodeError>) {
        self.raw.extend_from_slice(bytes);
        let mut lines = Vec::new();
        let error = self.read(&mut lines).err();
        (lines, error)
    }

    /// Returns any unterminated lines that remain at the end of the stream.
    pub fn finish(&mut self) -> Vec<LogFrame> {
        let mut rest = Vec::new();
        if self.framed.is_none() {
            // The input was too short to be a frame, so treat it as raw text.
            let bytes = self.raw.split();
            self.split_lines(0, &bytes, &mut rest);
        }
        for stream in 0..self.partial.len() {
            if !self.partial[stream].is_empty() {
                let text = std::mem::take(&mut self.partial[stream]);
                rest.push(self.frame(stream, text));
            }
        }
        rest
    }

    /// Returns the time of a line that has no newline, unless the engine has split it.
    fn unterminated_line_time(&self) -> Option<Timestamp> {
        let times = self.partial.iter().filter_map(|partial| {
            let (at, skip) = leading_timestamp(partial);
            let is_split = (partial.len() - skip).is_multiple_of(LINE_CHUNK_LEN);
            if is_split { None } else { at }
        });
        times.max()
    }

    fn read(&mut self, lines: &mut Vec<LogFrame>) -> std::result::Result<(), LogDecodeError> {
        if self.framed.is_none() {
            // A frame starts with a stream number and three zero bytes, which text never does.
            if self.raw.len() < 4 {
                return Ok(());
            }
            self.framed = Some(self.raw[0] <= 3 && self.raw[1..4] == [0, 0, 0]);
        }
        if self.framed == Some(false) {
            let bytes = self.raw.split();
            self.split_lines(0, &bytes, lines);
            return Ok(());
        }
        while self.raw.len() >= 8 {
            let kind = self.raw[0];
            if kind > 3 || self.raw[1..4] != [0, 0, 0] {
                return Err(LogDecodeError::Malformed("a log frame has no valid header"));
            }
            let length = u32::from_be_bytes([self.raw[4], self.raw[5], self.raw[6], self.raw[7]]);
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            if length > MAX_FRAME_LEN {
                return Err(LogDecodeError::Malformed("a log frame is larger than 4 MiB"));
            }
            if self.raw.len() < 8 + length {
                break;
            }
            self.raw.advance(8);
            let payload = self.raw.split_to(length);
            match kind {
                3 => {
                    let message = String::from_utf8_lossy(&payload);
                    return Err(LogDecodeError::Engine(
                        truncate_message(message.trim()).into_owned(),
                    ));
                }
                2 => self.split_lines(1, &payload, lines),
                _ => self.split_lines(0, &payload, lines),
            }
        }
        Ok(())
    }

    /// Splits `bytes` into lines.
    ///
    /// The engine splits a long line into 16 KiB frames, each with its own timestamp. A frame that
    /// does not end in a newline continues in the next frame of the same stream.
    fn split_lines(&mut self, stream: usize, bytes: &[u8], lines: &mut Vec<LogFrame>) {
        if self.framed == Some(true) && starts_new_line(&self.partial[stream], bytes) {
            let text = std::mem::take(&mut self.partial[stream]);
            lines.push(self.frame(stream, text));
        }
        let continuing = self.is_truncated[stream] || !self.partial[stream].is_empty();
        let bytes =
            if continuing && self.framed == Some(true) { strip_timestamp(bytes) } else { bytes };
        let mut rest = bytes;
        while !rest.is_empty() {
            let end = memchr::memchr(b'\n', rest);
            let segment = &rest[..end.unwrap_or(rest.len())];
            let ends_line = end.is_some();
            rest = &rest[segment.len() + usize::from(ends_line)..];
            if self.is_truncated[stream] {
                self.is_truncated[stream] = !ends_line;
                continue;
            }
            let partial = &mut self.partial[stream];
            let remaining = MAX_LINE_LEN - partial.len();
            partial.extend_from_slice(&segment[..segment.len().min(remaining)]);
            let is_truncated = segment.len() > remaining;
            if ends_line || is_truncated {
                let mut text = std::mem::take(partial);
                while text.last() == Some(&b'\r') {
                    text.pop();
                }
                if is_truncated {
                    text.extend_from_slice(TRUNCATION_SUFFIX);
                }
                lines.push(self.frame(stream, text));
                self.is_truncated[stream] = is_truncated && !ends_line;
            }
        }
    }

    fn frame(&self, stream: usize, mut text: Vec<u8>) -> LogFrame {
        let output = [Output::Stdout, Output::Stderr, Output::Engine][stream.min(2)];
        let (at, skip) = leading_timestamp(&text);
        text.drain(..skip);
        let is_framed = self.framed == Some(true);
        let text = if is_framed || at.is_none() { text } else { strip_inner_timestamps(&text) };
        LogFrame { at, output, text }
    }
}

/// Returns true if `frame` does not continue the unterminated line `partial`, because that line is
/// no sequence of full chunks and has another timestamp. The `local` driver of Engine 20.10 drops
/// the newline after a split line.
fn starts_new_line(partial: &[u8], frame: &[u8]) -> bool {
    if partial.is_empty() {
        return false;
    }
    let (started_at, skip) = leading_timestamp(partial);
    let (at, _) = leading_timestamp(frame);
    at.is_some() && at != started_at && !(partial.len() - skip).is_multiple_of(LINE_CHUNK_LEN)
}

/// Removes the timestamps that the engine inserts every 16 KiB in a long TTY line. TTY output has
/// no frames to mark these positions.
fn strip_inner_timestamps(text: &[u8]) -> Vec<u8> {
    let mut line = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((part, more)) = rest.split_at_checked(LINE_CHUNK_LEN) {
        line.extend_from_slice(part);
        rest = strip_timestamp(more);
        if rest.len() == more.len() {
            break;
        }
    }
    line.extend_from_slice(rest);
    line
}

/// Parses a line's leading timestamp and returns it with its length, including the space after it.
fn leading_timestamp(text: &[u8]) -> (Option<Timestamp>, usize) {
    let space = text.iter().take(40).position(|b| *b == b' ');
    let word = &text[..space.unwrap_or(text.len())];
    let at = std::str::from_utf8(word).ok().and_then(Timestamp::parse);
    (at, if at.is_some() { word.len() + usize::from(space.is_some()) } else { 0 })
}

fn strip_timestamp(bytes: &[u8]) -> &[u8] {
    &bytes[leading_timestamp(bytes).1..]
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: &str = "2026-12-24T14:44:03.861267161Z ";

    fn framed(text: &str) -> Vec<u8> {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [&[1, 0, 0, 0], &length[..], text.as_bytes()].concat()
    }

    #[test]
    fn overlong_line_is_emitted_once_and_memory_stays_bounded() {
        let mut reader = LogReader::default();
        let mut lines = Vec::new();
        for _ in 0..100 {
            lines.extend(reader.feed(&framed(&format!("{TIME}{}", "x".repeat(100_000)))).0);
            assert!(reader.partial[0].len() <= MAX_LINE_LEN);
        }
        assert_eq!(lines.len(), 1);
        assert!(
            lines[0].text.ends_with(TRUNCATION_SUFFIX)
                && lines[0].text.len() <= MAX_LINE_LEN + TRUNCATION_SUFFIX.len()
        );
        lines.extend(reader.feed(&framed(&format!("{TIME}its end\n"))).0);
        lines.extend(reader.feed(&framed(&format!("{TIME}the next\n"))).0);
        assert_eq!(lines.len(), 2);
        assert_eq!(
            (lines[1].at, &*lines[1].text),
            (Timestamp::parse(TIME.trim()), &b"the next"[..])
        );
    }

    #[test]
    fn split_line_without_a_newline_ends_at_the_next_timestamp() {
        let chunk = "x".repeat(LINE_CHUNK_LEN);
        let frames =
            [format!("{TIME}{chunk}"), format!("{TIME}end"), "2026-12-24T14:44:04Z next\n".into()];
        let (lines, _) = LogReader::default().feed(&frames.map(|text| framed(&text)).concat());
        let lengths: Vec<usize> = lines.iter().map(|line| line.text.len()).collect();
        assert_eq!(lengths, [LINE_CHUNK_LEN + 3, 4]);
    }

    #[test]
    fn last_line_without_a_newline_is_complete_unless_it_was_split() {
        let time_after = |text: &str| {
            let mut reader = LogReader::default();
            reader.feed(&framed(&format!("{TIME}{text}")));
            reader.unterminated_line_time()
        };
        assert_eq!(time_after("bye"), Timestamp::parse(TIME.trim()));
        assert_eq!(time_after("bye\n"), None);
        assert_eq!(time_after(&"x".repeat(LINE_CHUNK_LEN)), None);
    }

    #[test]
    fn long_tty_line_has_inner_timestamps_removed() {
        let line = "Z".repeat(50_000);
        let parts =
            line.as_bytes().chunks(LINE_CHUNK_LEN).map(|part| [TIME.as_bytes(), part].concat());
        let sent =
            [parts.collect::<Vec<_>>().concat(), format!("\r\n{TIME}next\r\n").into()].concat();
        let (lines, error) = LogReader::default().feed(&sent);
        assert_eq!(error, None);
        let texts: Vec<_> = lines.iter().map(|l| String::from_utf8_lossy(&l.text)).collect();
        assert!(
            texts == [&*line, "next"],
            "{:?}",
            texts.iter().map(|t| t.len()).collect::<Vec<_>>()
        );
    }
}
