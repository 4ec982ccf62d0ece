//! Queries a registry through the engine, which has the nodes' certificates and network access.

use std::time::Duration;

use serde::Deserialize;
use skep_base::text::{format_duration, truncate_end};
use skep_cluster::{Manifest, Platform, PullFailure, RegistryError};

use super::{
    client::Engine,
    error::{EngineError, from_response},
    gate::Limits,
    lists::percent_encode,
};

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of platforms of one image. Images that support many have about twenty.
const MAX_PLATFORMS: usize = 256;
/// The maximum length of a digest, which is that of SHA-512.
const MAX_DIGEST_LEN: usize = 135;
const MAX_MESSAGE_CHARS: usize = 200;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireDistribution {
    descriptor: WireDescriptor,
    platforms: Option<Vec<WirePlatform>>,
}

#[derive(Deserialize)]
struct WireDescriptor {
    digest: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WirePlatform {
    architecture: String,
    os: String,
}

impl Engine {
    /// Returns the manifest that `image` points to in its registry. `credentials` is the value of
    /// the `X-Registry-Auth` header.
    ///
    /// # Errors
    /// Fails if the engine or the registry does not return a valid manifest in time.
    pub async fn manifest(
        &self,
        image: &str,
        credentials: Option<&str>,
    ) -> Result<Manifest, RegistryError> {
        let name: Vec<String> = image.split('/').map(percent_encode).collect();
        let path = format!("/v{}/distribution/{}/json", self.api(), name.join("/"));
        let response = self.gate.relay(&path, credentials, REGISTRY_TIMEOUT, Limits::OPTIONAL);
        let response = response.await.map_err(request_error)?;
        let status = response.status();
        let body = response.read_body().await.map_err(request_error)?;
        if status == 200 {
            let invalid = || RegistryError::Failed("the engine's response is not valid".into());
            return decode_manifest(&body).ok_or_else(invalid);
        }
        let request = "GET /distribution".to_owned();
        let error = from_response(&self.endpoint().to_string(), request, status, &body);
        Err(response_error(status, error, credentials.is_some()))
    }
}

fn decode_manifest(body: &[u8]) -> Option<Manifest> {
    let wire: WireDistribution = serde_json::from_slice(body).ok()?;
    let digest = wire.descriptor.digest;
    let platforms = wire.platforms.unwrap_or_default();
    let is_word = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric());
    let (algorithm, hex) = digest.split_once(':')?;
    if !is_word(algorithm) || !is_word(hex) || digest.len() > MAX_DIGEST_LEN {
        return None;
    }
    let platform = |p: WirePlatform| Platform { os: p.os.into(), arch: p.architecture.into() };
    (platforms.len() <= MAX_PLATFORMS).then(|| Manifest {
        digest: digest.into(),
        platforms: platforms.into_iter().map(platform).collect(),
    })
}

fn request_error(error: EngineError) -> RegistryError {
    match error {
        EngineError::Timeout { after, .. } => {
            RegistryError::Unreachable(format!("no response within {}", format_duration(after)))
        }
        other => RegistryError::Failed(other.brief()),
    }
}

/// Classifies an error response. The engine reports most of a registry's errors with status 500, so
/// only its message tells them apart.
fn response_error(status: u16, error: EngineError, has_credentials: bool) -> RegistryError {
    let unauthorized =
        if has_credentials { RegistryError::LoginRejected } else { RegistryError::LoginRequired };
    match error {
        EngineError::NotFound { .. } => RegistryError::NotFound,
        EngineError::Forbidden { .. } if status == 401 => unauthorized,
        // Docker Hub also reports a repository that doesn't exist in this way.
        EngineError::Forbidden { message, .. } if message.contains("resource is denied") => {
            RegistryError::Failed("the image is private or doesn't exist".into())
        }
        // A socket proxy also responds with 403, but without a registry's error code.
        EngineError::Forbidden { message, .. } if message.starts_with("denied: ") => unauthorized,
        EngineError::Api { .. } if status == 429 => RegistryError::RateLimited,
        EngineError::Api { message, .. } => match PullFailure::from_message(&message) {
            Some(PullFailure::Denied) => unauthorized,
            Some(PullFailure::RateLimited) => RegistryError::RateLimited,
            Some(PullFailure::NotFound) => RegistryError::NotFound,
            Some(PullFailure::Unreachable) => {
                // Go's HTTP errors list every layer, and end with the cause.
                let cause = message.rsplit(": ").next().unwrap_or_default();
                RegistryError::Unreachable(truncate_end(cause, MAX_MESSAGE_CHARS))
            }
            Some(PullFailure::Unexplained) | None => {
                RegistryError::Failed(truncate_end(&message, MAX_MESSAGE_CHARS))
            }
        },
        other => RegistryError::Failed(truncate_end(&other.brief(), MAX_MESSAGE_CHARS)),
    }
}
