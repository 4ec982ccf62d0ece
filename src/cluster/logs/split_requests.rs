//! Joins the two lines in which Rails and Fastify log a request.

use std::collections::VecDeque;

use super::{fields::value_of, line::prefix_of};

/// The number of unfinished requests that are remembered.
const MAX_PENDING: usize = 256;
const MAX_REQUEST_BYTES: usize = 1_024;

/// The requests in one log that have started and have not completed yet.
#[derive(Debug, Default)]
pub struct SplitRequests {
    /// The ID of each request, and the text that its second line lacks.
    pending: VecDeque<(String, String)>,
}

impl SplitRequests {
    /// Processes the next line. If it completes a request, returns the line with the request's
    /// method and path, in a form that [`super::ParsedLine`] reads.
    pub fn complete(&mut self, line: &str) -> Option<String> {
        if line.starts_with('{') {
            self.complete_json(line)
        } else {
            self.complete_rails(prefix_of(line, MAX_REQUEST_BYTES))
        }
    }

    /// Returns an access line for a request that Rails has rejected before it reached a controller.
    /// For those, Rails logs only the exception in `line`.
    pub(super) fn reject(&mut self, line: &str) -> Option<String> {
        self.pending.front()?;
        let (head, exception) = line
            .split_once("ActionController::")
            .or_else(|| line.split_once("ActionDispatch::"))?;
        let status =
            if exception.starts_with("RoutingError") { "404 Not Found" } else { "400 Bad Request" };
        Some(format!("{} Completed {status} in 0ms", self.finish(rails_tag(head))?))
    }

    fn complete_rails(&mut self, line: &str) -> Option<String> {
        if line.contains("Started ") {
            let (head, rest) = line.split_once("Started ")?;
            let (request, client) = rest.rsplit_once("\" for ")?;
            return self
                .start(rails_tag(head), format!("{} {request}\"", client.split(' ').next()?));
        }
        self.pending.front()?;
        let (head, rest) = line.split_at(line.find("Completed ")?);
        Some(format!("{head}{} {rest}", self.finish(rails_tag(head))?))
    }

    fn complete_json(&mut self, line: &str) -> Option<String> {
        let id = value_of(line, &["reqId"])?;
        match (value_of(line, &["method"]), value_of(line, &["statusCode"])) {
            (Some(_), None) => {
                let fields = ["method", "url", "host", "remoteAddress"].into_iter();
                let fields = fields.filter_map(|key| {
                    Some(format!(
                        r#","{key}":"{}""#,
                        prefix_of(value_of(line, &[key])?, MAX_REQUEST_BYTES)
                    ))
                });
                self.start(id, fields.collect())
            }
            (None, Some(_)) if line.contains("\"responseTime\"") => {
                Some(format!("{}{}}}", line.strip_suffix('}')?, self.finish(id)?))
            }
            // An error repeats the whole request, which must not be counted twice.
            (Some(_), Some(_)) => self.finish(id).and(None),
            (None, _) => None,
        }
    }

    fn start(&mut self, id: &str, request: String) -> Option<String> {
        self.pending.truncate(MAX_PENDING - 1);
        self.pending.push_front((id.to_owned(), request));
        None
    }

    fn finish(&mut self, id: &str) -> Option<String> {
        let index = self.pending.iter().position(|(known, _)| known == id)?;
        self.pending.remove(index).map(|(_, request)| request)
    }
}

/// Returns the last tag before a message of Rails, which is usually the request's ID.
fn rails_tag(head: &str) -> &str {
    head.split_whitespace().last().filter(|word| word.ends_with(']')).unwrap_or_default()
}

/// Removes the request ID that Rails puts before each message and each line of a stack trace.
pub(super) fn without_request_id(line: &str) -> Option<String> {
    let start = if line.starts_with('[') {
        0
    } else if line.get(1..4) == Some(", [") {
        line.find(": [")? + 2
    } else {
        return None;
    };
    let (id, rest) = line[start + 1..].split_once(']')?;
    let is_id = matches!(id.len(), 32 | 36)
        && id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    is_id.then(|| format!("{}{}", &line[..start], rest.strip_prefix(' ').unwrap_or(rest)))
}
