//! What a registry reports about an image.

use std::sync::Arc;

use super::Platform;

/// The image that a reference points to in its registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The digest, such as `sha256:…`. For a multi-platform image, it is the digest of the index.
    pub digest: Arc<str>,
    pub platforms: Vec<Platform>,
}

/// The reason why a registry did not return a manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    #[error("the registry requires a login")]
    LoginRequired,
    #[error("the registry rejected the login")]
    LoginRejected,
    #[error("the registry has no such image")]
    NotFound,
    #[error("the registry's rate limit was reached")]
    RateLimited,
    #[error("the registry is unreachable ({0})")]
    Unreachable(String),
    /// Any other failure, of either the engine or the registry.
    #[error("{0}")]
    Failed(String),
}

impl RegistryError {
    /// Returns true if requests for other images in the same registry would fail too.
    pub fn affects_whole_registry(&self) -> bool {
        matches!(self, Self::RateLimited | Self::Unreachable(_))
    }
}

/// The meaning of an engine's error about a registry, from a task or from an image lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullFailure {
    /// The login is missing or was rejected.
    Denied,
    RateLimited,
    NotFound,
    Unreachable,
    /// `No such image`, which is all that a task reports before Engine 29.7.
    Unexplained,
}

impl PullFailure {
    /// Returns the registry's own sentence in an error from the containerd image store.
    pub fn registry_answer(message: &str) -> Option<&str> {
        let (_, answer) = message.split_once("error from registry: ")?;
        Some(answer.lines().next().unwrap_or_default().trim())
    }

    /// Classifies an engine's message. Returns `None` unless it is a known registry error.
    pub fn from_message(message: &str) -> Option<Self> {
        let message = message.to_ascii_lowercase();
        let contains_any = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
        let is_request = contains_any(REGISTRY_PHRASES);
        let answer = Self::registry_answer(&message);
        let answers_with = |phrases: &[&str]| {
            answer.is_some_and(|answer| phrases.iter().any(|phrase| answer.contains(phrase)))
        };
        // Common words count only in a registry's response, and not as part of an image's name.
        let responds_with = |responses: &[&str]| {
            let mut clauses = message.lines().flat_map(|line| line.split(": "));
            (is_request || answer.is_some()) && clauses.any(|clause| responses.contains(&clause))
        };
        if is_request && contains_any(NO_RESPONSE_PHRASES) {
            Some(Self::Unreachable)
        } else if contains_any(&["toomanyrequests", "too many requests", "pull rate limit"])
            || answers_with(RATE_LIMIT_ANSWERS)
        {
            Some(Self::RateLimited)
        } else if contains_any(DENIAL_PHRASES)
            || message.starts_with("denied: ")
            || responds_with(&["unauthorized", "denied", "access forbidden"])
        {
            Some(Self::Denied)
        } else if contains_any(NOT_FOUND_PHRASES) || responds_with(&["not found", "404 not found"])
        {
            Some(Self::NotFound)
        } else if answers_with(OUTAGE_ANSWERS) {
            Some(Self::Unreachable)
        } else if answer.is_some() {
            // Each registry words a refusal in its own way, and the engine drops the status.
            Some(Self::Denied)
        } else if contains_any(&["no such image"]) {
            Some(Self::Unexplained)
        } else {
            is_request.then_some(Self::Unreachable)
        }
    }
}

const DENIAL_PHRASES: &[&str] = &[
    "pull access denied",
    "unauthorized: ",
    "no basic auth credentials",
    "authentication required",
    "access to the resource is denied",
    "response from daemon: denied: ",
    "authorization failed",
    "401 unauthorized",
    "403 forbidden",
];

const RATE_LIMIT_ANSWERS: &[&str] =
    &["rate limit", "rate exceeded", "limit exceeded", "quota exceeded", "throttl", "retry-after"];

const OUTAGE_ANSWERS: &[&str] = &[
    "unavailable",
    "internal server error",
    "internal error",
    "unknown error",
    "bad gateway",
    "timeout",
    "timed out",
    "maintenance",
    "try again later",
];

const NOT_FOUND_PHRASES: &[&str] =
    &["manifest unknown", "manifest for ", "repository name not known to registry"];

/// Phrases that mark a failed registry request. `dial tcp` alone is not enough, because log drivers
/// and volume plugins report it too.
const REGISTRY_PHRASES: &[&str] = &[
    "get \"http",
    "get http",
    "head \"http",
    "head http",
    "failed to do request",
    "failed to resolve reference",
    "error pulling image",
    "unexpected http status",
];

/// Phrases that mark a request that got no response, as opposed to one that was rejected.
const NO_RESPONSE_PHRASES: &[&str] = &[
    "dial tcp",
    "dial udp",
    "i/o timeout",
    "connection refused",
    "connection reset",
    "no such host",
    "server misbehaving",
    "network is unreachable",
    "no route to host",
    "x509: ",
    "tls: ",
    "tls handshake timeout",
    "client.timeout",
    "context deadline exceeded",
    "http response to https client",
];

/// The tags of a repository, in the registry's order. Each is valid in an image reference.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TagList {
    pub tags: Vec<String>,
    /// The reason why the registry may have more tags.
    pub cut_short: Option<TagError>,
}

/// The reason why tags can't be listed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TagError {
    #[error("{0}")]
    Unreachable(String),
    #[error("the registry lacks HTTPS")]
    NoHttps,
    /// Completes the sentence, as in `has expired`.
    #[error("the registry's certificate {0}")]
    Certificate(&'static str),
    #[error("the registry needs a login, but lacks HTTPS")]
    LoginNeedsHttps,
    #[error("your login has no access to this repository, or it doesn't exist")]
    NoAccess,
    #[error("the registry returns only its first page")]
    NoNextPage,
    #[error("the registry didn't respond in time")]
    TimedOut,
    #[error("the registry requires docker login, or has no such repository")]
    LoginRequired,
    #[error("the registry rejected your login")]
    LoginRejected,
    #[error("can't read your login: {0}")]
    LoginUnreadable(String),
    #[error("the registry has no such repository")]
    NotFound,
    #[error("the registry limits the rate of requests")]
    RateLimited,
    #[error("the registry responded with status {0}")]
    Status(u16),
    #[error("the registry's response is not valid")]
    InvalidResponse,
    #[error("the list is too long")]
    TooLong,
    #[error("the registry redirects to another host")]
    OtherHost,
    #[error("the registry names a token service that is on loopback or lacks HTTPS")]
    UnsafeTokenService,
    #[error("a registry on the manager's loopback needs SSH or a local socket")]
    RemoteLoopback,
}

impl TagError {
    /// Returns true if requests for other repositories in the same registry would fail too.
    pub fn affects_whole_registry(&self) -> bool {
        matches!(
            self,
            Self::RateLimited
                | Self::Unreachable(_)
                | Self::NoHttps
                | Self::Certificate(_)
                | Self::LoginRejected
        )
    }
}
