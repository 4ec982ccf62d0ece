//! Looks up the registry credentials that `docker login` stored.
//!
//! The sources are the Docker CLI's, in its order: `DOCKER_AUTH_CONFIG`, the registry's credential
//! helper, the default credential helper, and the `auths` table in `config.json`.

use std::{
    collections::BTreeMap,
    fmt, io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE},
};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use serde_json::json;
use skep_base::text::truncate_end;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
};

use super::context::DockerDir;

const DOCKER_HUB: &str = "docker.io";
/// The name under which Docker Hub's credentials are stored.
const DOCKER_HUB_SERVER: &str = "https://index.docker.io/v1/";
const AUTH_CONFIG_VARIABLE: &str = "DOCKER_AUTH_CONFIG";
const HELPER_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of `config.json` and of a helper's output.
const MAX_INPUT_BYTES: u64 = 1 << 20;
/// The output with which the helper protocol reports that a registry has no credentials.
const HELPER_NOT_FOUND: &str = "credentials not found in native keychain";
/// The username with which the helper protocol marks the secret as an identity token.
const HELPER_TOKEN_USER: &str = "<token>";

/// Returns the registry that serves `image`, such as `registry:5000` or `docker.io`.
pub fn registry_of(image: &str) -> &str {
    let is_registry = |first: &str| {
        first.contains(['.', ':']) || first == "localhost" || first.contains(char::is_uppercase)
    };
    match image.split_once('/') {
        Some((first, _)) if is_registry(first) && first != "index.docker.io" => first,
        _ => DOCKER_HUB,
    }
}

/// The credentials for one registry. They are never displayed.
#[derive(Clone, PartialEq, Eq)]
pub struct RegistryAuth(String);

impl RegistryAuth {
    /// Returns the value of the `X-Registry-Auth` header.
    pub fn header(&self) -> &str {
        &self.0
    }

    /// Returns the secret in the form that skep sends to the registry itself.
    pub fn secret(&self) -> Option<RegistrySecret> {
        let login: Login = serde_json::from_slice(&URL_SAFE.decode(&self.0).ok()?).ok()?;
        Some(if !login.registrytoken.is_empty() {
            RegistrySecret::AccessToken(login.registrytoken)
        } else if !login.identitytoken.is_empty() {
            RegistrySecret::RefreshToken(login.identitytoken)
        } else {
            RegistrySecret::Basic(STANDARD.encode(format!("{}:{}", login.username, login.password)))
        })
    }
}

/// What proves a login to a registry or to its token service.
pub enum RegistrySecret {
    /// The Base64 encoding of `username:password`.
    Basic(String),
    /// A token that the token service exchanges for an access token.
    RefreshToken(String),
    AccessToken(String),
}

impl fmt::Debug for RegistryAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RegistryAuth(…)")
    }
}

/// The reason why credentials can't be read. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialError {
    #[error("can't read {file}: {reason}")]
    Unreadable { file: PathBuf, reason: String },
    /// The parser's message is left out, because it may quote a secret.
    #[error("{origin} is not valid (line {line})")]
    Malformed { origin: String, line: usize },
    #[error("the stored login for {server} is not valid")]
    InvalidLogin { server: String },
    #[error("{program} failed: {reason}")]
    HelperFailed { program: String, reason: String },
    #[error("{program} timed out")]
    HelperTimedOut { program: String },
}

/// The places where the Docker CLI stores credentials. The default value has no credentials.
#[derive(Clone, Default)]
pub struct CredentialStore {
    config_file: Option<PathBuf>,
    /// The value of `DOCKER_AUTH_CONFIG`.
    auth_config: Option<String>,
    /// The directories that are searched for credential helpers, in the format of `PATH`.
    search_path: Option<String>,
}

impl fmt::Debug for CredentialStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialStore").field("file", &self.config_file).finish_non_exhaustive()
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CliConfig {
    auths: Option<BTreeMap<String, Login>>,
    creds_store: Option<String>,
    cred_helpers: Option<BTreeMap<String, String>>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Login {
    /// The Base64 encoding of `username:password`.
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
    registrytoken: String,
}

impl CredentialStore {
    /// Locates the credentials as the Docker CLI does. No file is read yet.
    pub fn find(env: impl Fn(&str) -> Option<String>) -> Self {
        Self {
            config_file: DockerDir::find(&env).path().map(|dir| dir.join("config.json")),
            auth_config: env(AUTH_CONFIG_VARIABLE).filter(|value| !value.is_empty()),
            search_path: env("PATH"),
        }
    }

    /// Returns the credentials for the registry of `image`, or `None` if the user is not logged in.
    /// Every call reads them again, so a `docker login` in another terminal takes effect at once.
    ///
    /// # Errors
    /// Fails if the configuration is invalid, or if a credential helper fails or times out.
    pub async fn lookup(&self, image: &str) -> Result<Option<RegistryAuth>, CredentialError> {
        let registry = registry_of(image);
        let server = if registry == DOCKER_HUB { DOCKER_HUB_SERVER } else { registry };
        if let Some(text) = &self.auth_config
            && let Some(login) =
                CliConfig::parse(text.as_bytes(), AUTH_CONFIG_VARIABLE)?.login(server)
        {
            return login.encode(server);
        }
        let Some(file) = &self.config_file else { return Ok(None) };
        let config = CliConfig::read(file).await?;
        let login = match config.helper(server) {
            Some(helper) => self.run_helper(helper, server).await?,
            None => config.login(server),
        };
        login.map_or(Ok(None), |login| login.encode(server))
    }

    async fn run_helper(&self, name: &str, server: &str) -> Result<Option<Login>, CredentialError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Response {
            #[serde(default)]
            username: String,
            secret: String,
        }
        let program = format!("docker-credential-{name}");
        let failed =
            |reason: String| CredentialError::HelperFailed { program: program.clone(), reason };
        if name.contains('/') {
            return Err(failed("a helper's name can't contain a slash".into()));
        }
        let mut command = Command::new(&program);
        // A helper must not prompt on the terminal that skep draws on.
        command.arg("get").env_remove("GPG_TTY").process_group(0).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        command.envs(self.search_path.iter().map(|path| ("PATH", path)));
        let mut helper = Helper(command.spawn().map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => failed("it is not installed".into()),
            _ => failed(error.to_string()),
        })?);
        let Ok(result) = tokio::time::timeout(HELPER_TIMEOUT, helper.query(server)).await else {
            return Err(CredentialError::HelperTimedOut { program });
        };
        let (status, output) = result.map_err(|error| failed(error.to_string()))?;
        if !status.success() {
            // The protocol reports errors on standard output. JSON there might hold a secret.
            return match String::from_utf8_lossy(&output).trim() {
                HELPER_NOT_FOUND => Ok(None),
                text if text.is_empty() || text.contains('{') => Err(failed(status.to_string())),
                text => Err(failed(truncate_end(text, 200))),
            };
        }
        let Response { username, secret } = serde_json::from_slice(&output)
            .map_err(|_| failed("its output is not valid".into()))?;
        Ok(Some(if username == HELPER_TOKEN_USER {
            Login { identitytoken: secret, ..Login::default() }
        } else {
            Login { username, password: secret, ..Login::default() }
        }))
    }
}

/// A running credential helper. Dropping it kills the helper and the processes that it started.
struct Helper(Child);

impl Helper {
    async fn query(&mut self, server: &str) -> io::Result<(std::process::ExitStatus, Vec<u8>)> {
        if let Some(mut stdin) = self.0.stdin.take() {
            // A helper may exit without reading. Its status and output then explain why.
            let _ = stdin.write_all(server.as_bytes()).await;
        }
        let stdout = self.0.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let output = read_limited(stdout).await?;
        Ok((self.0.wait().await?, output))
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        // A child has no ID once it has been waited for, so this never signals a reused ID.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

async fn read_limited(reader: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(MAX_INPUT_BYTES + 1).read_to_end(&mut bytes).await?;
    if bytes.len() as u64 > MAX_INPUT_BYTES {
        return Err(io::Error::other("more than 1 MiB of data"));
    }
    Ok(bytes)
}

impl CliConfig {
    async fn read(file: &Path) -> Result<Self, CredentialError> {
        let read = async { read_limited(tokio::fs::File::open(file).await?).await };
        match read.await {
            Ok(bytes) => Self::parse(&bytes, &file.to_string_lossy()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => {
                Err(CredentialError::Unreadable { file: file.into(), reason: error.to_string() })
            }
        }
    }

    fn parse(bytes: &[u8], origin: &str) -> Result<Self, CredentialError> {
        if bytes.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        serde_json::from_slice(bytes).map_err(|error| CredentialError::Malformed {
            origin: origin.into(),
            line: error.line(),
        })
    }

    /// Returns the helper for `server`. An empty entry for the server overrides the default helper.
    fn helper(&self, server: &str) -> Option<&str> {
        let specific = self.cred_helpers.as_ref().and_then(|helpers| helpers.get(server));
        specific.or(self.creds_store.as_ref()).map(String::as_str).filter(|name| !name.is_empty())
    }

    /// Returns the entry for `server`. Old versions of Docker stored entries under a URL.
    fn login(&self, server: &str) -> Option<Login> {
        let auths = self.auths.as_ref()?;
        let by_host = || auths.iter().find(|(key, _)| host_of(key) == host_of(server));
        auths.get(server).or_else(|| by_host().map(|(_, login)| login)).cloned()
    }
}

fn host_of(server: &str) -> &str {
    let address = server.split_once("://").map_or(server, |(_, address)| address);
    address.split_once('/').map_or(address, |(host, _)| host)
}

impl Login {
    /// Encodes the login for the engine. Returns `None` if the login has no secret.
    fn encode(mut self, server: &str) -> Result<Option<RegistryAuth>, CredentialError> {
        if !self.auth.is_empty() {
            let text = STANDARD.decode(&self.auth).ok().and_then(|b| String::from_utf8(b).ok());
            let (username, password) = (text.as_deref().and_then(|text| text.split_once(':')))
                .ok_or_else(|| CredentialError::InvalidLogin { server: server.into() })?;
            self.username = username.into();
            self.password = password.trim_matches('\0').into();
        }
        if [&self.password, &self.identitytoken, &self.registrytoken].iter().all(|s| s.is_empty()) {
            return Ok(None);
        }
        let auth = json!({
            "username": self.username,
            "password": self.password,
            "serveraddress": server,
            "identitytoken": self.identitytoken,
            "registrytoken": self.registrytoken,
        });
        Ok(Some(RegistryAuth(URL_SAFE.encode(auth.to_string()))))
    }
}
