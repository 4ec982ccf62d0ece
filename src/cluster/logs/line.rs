//! Parses a log line into its level, its message and its request.

use super::{
    LogLevel, Request,
    message::{body_offset, has_error_field, message_of},
    severity::{StatedLevel, implied_level, stated_level},
};

/// The number of bytes at the start of a line that are examined. Caddy logs all headers of a
/// request before its status.
pub const MAX_EXAMINED_BYTES: usize = 16 << 10;

/// The text that introduces the line of another process. PHP-FPM relays the lines of its workers,
/// and a web server in turn relays those of PHP-FPM.
const WRAPPERS: [&str; 2] = ["PHP message: ", " said into stderr: \""];

/// What a log line states. Everything in skep that interprets a line starts from this.
#[derive(Clone, Debug)]
pub struct ParsedLine<'l> {
    pub text: &'l str,
    pub level: LogLevel,
    pub request: Option<Request<'l>>,
    /// The line that `text` wraps, or else `text` itself.
    inner: &'l str,
    /// The offset in `inner` after the label that states the level.
    label_end: Option<usize>,
}

impl<'l> ParsedLine<'l> {
    /// Parses a line without escape sequences.
    ///
    /// A level that the line states wins, with two exceptions. A request with a 5xx status is an
    /// error, and a wrapped line that states a level has that level.
    pub fn parse(text: &'l str) -> Self {
        let examined = prefix_of(text, MAX_EXAMINED_BYTES);
        let request = Request::parse(examined);
        // The client chooses the path and the headers, so they can't state a level.
        let own_text = request.as_ref().map_or(examined, |request| request.own_text(examined));
        if own_text.is_empty() && request.as_ref().is_some_and(|request| !request.is_server_error())
        {
            return Self { text, level: LogLevel::None, request, inner: examined, label_end: None };
        }
        let wrapped = if request.is_none() { most_severe_wrapped(examined) } else { None };
        let (inner, stated) = match wrapped {
            Some((inner, stated)) => (inner, Some(stated)),
            None => (examined, stated_level(own_text)),
        };
        let level = match stated {
            _ if request.as_ref().is_some_and(Request::is_server_error) => LogLevel::Error,
            Some(stated) => stated.level,
            None => implied_level(own_text),
        };
        Self { text, level, request, inner, label_end: stated.and_then(|stated| stated.label_end) }
    }

    /// Returns what the line says, without the time, the level and the process. The message of a
    /// structured line includes its error field. Credentials are not masked.
    pub fn message(&self) -> String {
        message_of(self.inner, self.label_end)
    }

    /// Returns true if the line is JSON or logfmt, and reports a request together with an error.
    pub(super) fn has_error_field(&self) -> bool {
        self.request.as_ref().and_then(Request::status_key).is_some() && has_error_field(self.inner)
    }

    /// Splits the line into the prefix that its logger has added, and the rest
    /// with its indentation.
    pub(super) fn split_prefix(&self) -> Option<(&'l str, &'l str)> {
        Some(self.inner.split_at(body_offset(self.inner, self.label_end?)))
    }
}

/// Returns the start of `text`, which has at most `max_bytes`.
pub(super) fn prefix_of(text: &str, max_bytes: usize) -> &str {
    let mut ends = (0..=text.len().min(max_bytes)).rev();
    &text[..ends.find(|end| text.is_char_boundary(*end)).unwrap_or(0)]
}

/// Returns the wrapped line that states the highest level. nginx joins all messages of a request.
fn most_severe_wrapped(line: &str) -> Option<(&str, StatedLevel)> {
    let contains = |wrapper: &&&str| line.contains(**wrapper);
    // In JSON, the wrapped line is escaped, and the level field belongs to it.
    let wrapper = WRAPPERS.iter().find(contains).filter(|_| !line.starts_with('{'))?;
    // nginx appends its activity and the client's request.
    let line = line.split("\" while reading ").next()?.split(", client: ").next()?;
    let is_quoted = line.split(wrapper).next()?.contains('"') || wrapper.ends_with('"');
    let line = if is_quoted { line.strip_suffix('"').unwrap_or(line) } else { line };
    let inner_lines = line.split(wrapper).skip(1).map(|inner| inner.trim_end_matches([';', ' ']));
    inner_lines
        .filter_map(|inner| Some((inner, stated_level(inner)?)))
        .max_by_key(|(_, stated)| stated.level)
}
