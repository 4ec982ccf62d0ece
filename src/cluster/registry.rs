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
