//! Reads Docker contexts from the Docker CLI's config directory.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::Deserialize;
use skep_base::sort::SharedSort;

use super::{Endpoint, EndpointError, tls::TlsFiles};

/// A Docker context, which may be invalid.
#[derive(Clone, Debug)]
pub struct DockerContext {
    /// The context's name, or a prefix of its directory name if the metadata is unreadable.
    pub name: String,
    /// The context's endpoint, or the reason it is invalid.
    pub endpoint: Result<Endpoint, ContextError>,
}

/// A Docker context that is missing or invalid.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ContextError {
    #[error("context '{name}' not found. {}", not_found_hint(.others))]
    NotFound { name: String, others: Vec<DockerContext> },
    #[error("context '{name}': {error}")]
    Invalid { name: String, error: Box<Self> },
    #[error("{file}: {error}")]
    Unreadable { file: PathBuf, error: Arc<std::io::Error> },
    #[error(
        "{file}: invalid context file ({error}). Remove it, or recreate it with 'docker context \
         create'"
    )]
    Malformed { file: PathBuf, error: Arc<serde_json::Error> },
    #[error("no Docker endpoint configured")]
    NoEndpoint,
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
}

/// Lists the usable contexts or, if there are none, what is wrong with the others.
fn not_found_hint(contexts: &[DockerContext]) -> String {
    let errors: Vec<_> = contexts
        .iter()
        .filter_map(|c| c.endpoint.as_ref().err())
        .map(ToString::to_string)
        .collect();
    let names: Vec<_> =
        contexts.iter().filter(|c| c.endpoint.is_ok()).map(|c| c.name.as_str()).collect();
    match (names.is_empty(), errors.is_empty()) {
        (false, _) => format!("Available contexts: {}", names.join(", ")),
        (true, true) => "Create it with 'docker context create'".into(),
        (true, false) => errors.join("; "),
    }
}

/// The Docker CLI's config directory, if one could be determined.
#[derive(Clone, Debug)]
pub struct DockerDir(Option<PathBuf>);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    name: String,
    #[serde(default)]
    endpoints: Endpoints,
}

#[derive(Deserialize, Default)]
struct Endpoints {
    docker: Option<MetaEndpoint>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct MetaEndpoint {
    #[serde(rename = "Host")]
    host: String,
    #[serde(rename = "SkipTLSVerify")]
    skip_tls_verify: bool,
}

impl DockerDir {
    /// Uses `DOCKER_CONFIG` if it is set, and `~/.docker` otherwise.
    pub fn find(env: impl Fn(&str) -> Option<String>) -> Self {
        let from_env = env("DOCKER_CONFIG").filter(|v| !v.is_empty()).map(PathBuf::from);
        Self(
            from_env.or_else(|| {
                directories::BaseDirs::new().map(|dirs| dirs.home_dir().join(".docker"))
            }),
        )
    }

    /// Uses `path` as the config directory.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self(Some(path.into()))
    }

    /// Returns the directory, which is also the default location of TLS certificates.
    pub fn path(&self) -> Option<&Path> {
        self.0.as_deref()
    }

    /// Returns the name of the Docker CLI's current context, or `None` for the default context.
    pub fn current(&self) -> Option<String> {
        #[derive(Deserialize)]
        struct CliConfig {
            #[serde(rename = "currentContext", default)]
            current: String,
        }
        let text = std::fs::read_to_string(self.0.as_ref()?.join("config.json")).ok()?;
        let config: CliConfig = serde_json::from_str(&text).ok()?;
        Some(config.current).filter(|name| !name.is_empty() && name != "default")
    }

    /// Returns all contexts sorted by name, including invalid ones.
    pub fn contexts(&self) -> Vec<DockerContext> {
        let Some(dir) = &self.0 else { return Vec::new() };
        let Ok(entries) = std::fs::read_dir(dir.join("contexts/meta")) else { return Vec::new() };
        let mut found: Vec<_> = entries
            .flatten()
            .filter(|entry| entry.path().is_dir())
            .map(|entry| read_context(dir, &entry.path()))
            .collect();
        found.shared_sort_by(|a, b| a.name.cmp(&b.name));
        found
    }

    /// Returns the endpoint of the context called `name`.
    ///
    /// # Errors
    /// Fails if the context doesn't exist or is invalid.
    pub fn context(&self, name: &str) -> Result<Endpoint, ContextError> {
        let all = self.contexts();
        let name = name.to_owned();
        match all.iter().find(|context| context.name == name) {
            Some(context) => context
                .endpoint
                .clone()
                .map_err(|error| ContextError::Invalid { name, error: error.into() }),
            None => Err(ContextError::NotFound { name, others: all }),
        }
    }
}

fn read_context(docker: &Path, dir: &Path) -> DockerContext {
    let file = dir.join("meta.json");
    let digest = dir.file_name().unwrap_or_default();
    let invalid_context = |error| DockerContext {
        name: digest.to_string_lossy().chars().take(12).collect(),
        endpoint: Err(error),
    };
    let text = match std::fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) => {
            return invalid_context(ContextError::Unreadable { file, error: error.into() });
        }
    };
    let meta: Meta = match serde_json::from_str(&text) {
        Ok(meta) => meta,
        Err(error) => {
            return invalid_context(ContextError::Malformed { file, error: error.into() });
        }
    };
    // The metadata and TLS directories are both named after the digest of the context's name.
    let tls_dir = docker.join("contexts/tls").join(digest).join("docker");
    DockerContext { name: meta.name, endpoint: endpoint(meta.endpoints.docker, &tls_dir) }
}

fn endpoint(meta: Option<MetaEndpoint>, tls_dir: &Path) -> Result<Endpoint, ContextError> {
    let meta = meta.ok_or(ContextError::NoEndpoint)?;
    if meta.host.is_empty() {
        return Ok(Endpoint::default_socket());
    }
    let tls = (tls_dir.is_dir() || meta.skip_tls_verify)
        .then(|| TlsFiles::in_dir(tls_dir, !meta.skip_tls_verify));
    Ok(Endpoint::parse(&meta.host, tls.as_ref())?)
}
