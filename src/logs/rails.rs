//! Joins the two lines in which Rails logs a request.

use std::collections::VecDeque;

use memchr::memmem;

use super::line::prefix_of;

/// The number of unfinished requests that are remembered.
const MAX_PENDING: usize = 64;
const MAX_REQUEST_BYTES: usize = 1_024;

/// The requests in one log that have started and have not completed yet.
#[derive(Debug, Default)]
pub struct RailsRequests {
    /// The tag of each request, which is usually its ID, and text such as `GET "/cart"`.
    pending: VecDeque<(String, String)>,
}

impl RailsRequests {
    /// Processes the next line. If it completes a request, returns the line with the request's method
    /// and path, in a form that [`super::ParsedLine`] reads.
    pub fn complete(&mut self, line: &str) -> Option<String> {
        let line = prefix_of(line, MAX_REQUEST_BYTES);
        let find =
            |word: &str| Some(line.split_at(memmem::find(line.as_bytes(), word.as_bytes())?));
        let tag_of = |head: &str| head.split_whitespace().last().unwrap_or_default().to_owned();
        if let Some((head, rest)) = find("Started ") {
            let (request, _) = rest.split_once(' ')?.1.rsplit_once("\" for ")?;
            self.pending.truncate(MAX_PENDING - 1);
            self.pending.push_front((tag_of(head), format!("{request}\"")));
            return None;
        }
        self.pending.front()?;
        let (head, rest) = find("Completed ")?;
        let tag = tag_of(head);
        let index = self.pending.iter().position(|(known, _)| *known == tag)?;
        let (_, request) = self.pending.remove(index)?;
        Some(format!("{head}{request} {rest}"))
    }
}
