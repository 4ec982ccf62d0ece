//! The error for a response body that can't be decoded at all.

/// A response body that can't be decoded. A single unreadable element of a list is not such an
/// error, and is counted in [`super::DecodeErrors`] instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("expected a JSON array, found {0:?}")]
    NotAnArray(char),
    #[error("unexpected {0:?} in JSON array")]
    UnexpectedCharacter(char),
    #[error("the list is truncated")]
    Truncated,
    #[error("a list has more than {max} elements")]
    TooManyElements { max: usize },
    #[error("list element is too large")]
    ElementTooLarge,
    #[error("event is too large")]
    EventTooLarge,
    /// The thread that decodes part of a list panicked or was canceled.
    #[error("{0}")]
    WorkerFailed(String),
}
