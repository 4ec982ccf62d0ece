//! `skep cp`: copies a file or a directory to or from a task's container.

use skep_action::plan::task::TaskRequest;

/// Returns the request for [`super::shared::job::run`].
pub fn request(source: &str, destination: &str) -> TaskRequest {
    TaskRequest::Copy { source: source.to_owned(), destination: destination.to_owned() }
}
