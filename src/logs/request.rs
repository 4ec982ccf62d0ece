//! Recognizes the lines of an access log.

use std::ops::Range;

use memchr::memmem;

use super::fields::{fields_containing, value_of};

const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];
/// The keys of the status that the client received. Traefik's `OriginStatus` is another one.
const STATUS_KEYS: [&str; 6] =
    ["status", "statusCode", "status_code", "DownstreamStatus", "http_status", "http.status_code"];
pub(super) const METHOD_KEYS: [&str; 4] =
    ["method", "RequestMethod", "request_method", "http.method"];
pub(super) const PATH_KEYS: [&str; 5] = ["path", "RequestPath", "uri", "request_uri", "url"];
/// The number of bytes of a line that are examined. Caddy logs all headers before the status.
const MAX_EXAMINED_BYTES: usize = 16 << 10;

/// An HTTP request that a line reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'l> {
    pub method: &'l str,
    pub status: u16,
    /// The offset at which the request starts, after the client's address and the time.
    pub start: usize,
    /// The bytes that show the status, including its key if it has one.
    pub status_span: Range<usize>,
    /// The key of the status, in a JSON or logfmt line.
    pub(super) status_key: Option<&'l str>,
    /// The path, or for a line with fields, the text in which to look for it.
    path_source: &'l str,
}

impl<'l> Request<'l> {
    /// Parses a line without escape sequences.
    pub fn parse(line: &'l str) -> Option<Self> {
        let mut ends = (0..=line.len().min(MAX_EXAMINED_BYTES)).rev();
        let line = &line[..ends.find(|end| line.is_char_boundary(*end))?];
        Self::from_quoted(line)
            .or_else(|| Self::from_words(line))
            .or_else(|| Self::from_fields(line))
    }

    pub fn is_server_error(&self) -> bool {
        self.status >= 500
    }

    /// Returns the path without its query, or an empty string if the line has none.
    pub fn path(&self) -> &'l str {
        let path = match self.status_key {
            Some(_) => value_of(self.path_source, &PATH_KEYS).unwrap_or_default(),
            None => self.path_source,
        };
        path.split('?').next().unwrap_or(path)
    }

    /// Parses the Common Log Format: `… "GET /cart HTTP/1.1" 502 …`.
    fn from_quoted(line: &'l str) -> Option<Self> {
        let protocol = memmem::find(line.as_bytes(), b" HTTP/")?;
        let start = line[..protocol].rfind('"')?;
        let (method, path) = line[start + 1..protocol].split_once(' ')?;
        let (version, rest) = line[protocol + 1..].split_once(' ')?;
        let status =
            parse_status(rest.split([' ', '"']).next()?).filter(|_| version.ends_with('"'))?;
        let offset = line.len() - rest.len();
        let status_span = offset..offset + 3;
        Some(Self { method, status, start, status_span, status_key: None, path_source: path })
    }

    /// Parses the short format of web frameworks: `GET /cart 502 …`.
    fn from_words(line: &'l str) -> Option<Self> {
        let method = *METHODS.iter().find(|method| line.starts_with(**method))?;
        let (path, rest) = line[method.len()..].strip_prefix(' ')?.split_once(' ')?;
        let status = parse_status(rest.split(' ').next()?).filter(|_| path.starts_with('/'))?;
        let offset = line.len() - rest.len();
        let status_span = offset..offset + 3;
        Some(Self { method, status, start: 0, status_span, status_key: None, path_source: path })
    }

    /// Parses JSON and logfmt. Without a method, a status could be that of a job or an order.
    fn from_fields(line: &'l str) -> Option<Self> {
        let field = fields_containing(line, "tatus").find(|f| STATUS_KEYS.contains(&f.key))?;
        let status = parse_status(field.value)?;
        let method = fields_containing(line, "ethod")
            .find(|f| METHOD_KEYS.contains(&f.key) && METHODS.contains(&f.value))?;
        Some(Self {
            method: method.value,
            status,
            start: method.span.start.min(field.span.start),
            status_span: field.span,
            status_key: Some(field.key),
            path_source: line,
        })
    }
}

pub(super) fn parse_status(text: &str) -> Option<u16> {
    text.parse().ok().filter(|status| text.len() == 3 && (100..600).contains(status))
}
