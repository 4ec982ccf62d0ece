//! Loads the TOML config file from the platform's config directory.
//!
//! Unknown keys are errors, reported with their line number, so that a misspelled `read_only` can't
//! silently leave write access enabled.

use std::{
    collections::BTreeMap,
    io::Read,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use serde::Deserialize;
use skep_base::text::shell_quote;

use super::{
    Located,
    keys::KeyConfig,
    lists,
    monitor::{MonitorConfig, NotifyConfig, expand_path, trim_pasted},
    nodes::NodesConfig,
    plugins::PluginConfig,
    triage::TriageConfig,
};

/// The contents of the config file. Command-line flags override these settings.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default, deny_unknown_fields)]
pub struct ConfigFile {
    /// Endpoints, as with `-H`.
    pub hosts: Vec<String>,
    /// Named clusters.
    #[serde(rename = "cluster", deserialize_with = "cluster_tables")]
    pub clusters: Vec<ClusterConfig>,
    /// Disables all changes.
    pub read_only: bool,
    /// Contacts nothing but the given managers, unless the user starts an action that needs more.
    pub manager_only: bool,
    /// The default of `--fail-on`.
    pub fail_on: Option<FailOn>,
    /// The maximum percentage of a manager's time that polling may use.
    pub budget: Option<f64>,
    /// Requests less data and redraws less often, for very slow connections.
    pub low_bandwidth: bool,
    pub theme: Option<String>,
    /// The initial view, such as `services` or `nodes`.
    pub view: Option<String>,
    /// Thresholds for reporting problems.
    pub triage: TriageConfig,
    /// Custom key bindings.
    pub keys: KeyConfig,
    #[serde(rename = "plugin", deserialize_with = "plugin_tables")]
    pub plugins: Vec<PluginConfig>,
    /// The user's own names for palette commands.
    pub aliases: BTreeMap<String, Located<String>>,
    /// The columns to show, by view name.
    pub columns: BTreeMap<String, Located<Vec<Located<String>>>>,
    /// Node access settings for all clusters.
    pub nodes: NodesConfig,
    /// The Prometheus server for clusters that don't set their own.
    #[serde(deserialize_with = "http_url")]
    pub prometheus: Option<String>,
    pub rollout: RolloutConfig,
    pub wall: WallConfig,
    pub monitor: MonitorConfig,
    /// The receivers of the monitor's notifications.
    #[serde(deserialize_with = "notify_tables")]
    pub notify: Vec<NotifyConfig>,
    pub history: HistoryConfig,
    /// Draws only ASCII characters.
    pub ascii: bool,
    pub borders: Borders,
    /// Disables mouse capture.
    pub no_mouse: bool,
    /// Starts with the preview hidden.
    pub no_preview: bool,
    /// Keeps skep from asking a registry for its tags.
    pub no_tag_list: bool,
    /// The keys of JSON log lines to show in addition to the level and message. Empty means all.
    pub log_keys: Vec<String>,
}

/// The least severe warning that keeps a command from applying its plan.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum FailOn {
    Warning,
    Danger,
    Loss,
    Never,
}

/// The corner style of pane borders.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Borders {
    #[default]
    Rounded,
    /// Square corners, which every font supports.
    Plain,
}

/// Settings for rollouts.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(default, deny_unknown_fields)]
pub struct RolloutConfig {
    /// Whether the nodes download an image before a task stops.
    pub pre_pull: bool,
    /// In a canary, how long each new task is monitored before the next task is replaced.
    #[serde(deserialize_with = "super::triage::duration")]
    pub watch: std::time::Duration,
}

impl Default for RolloutConfig {
    fn default() -> Self {
        Self { pre_pull: true, watch: std::time::Duration::from_secs(300) }
    }
}

/// A page of the wall display.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum WallPage {
    /// The services, the nodes and the last hour.
    Board,
    /// The services that use the most memory and CPU.
    Usage,
    /// The tasks on each node.
    Map,
}

/// Settings for the wall display.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default, deny_unknown_fields)]
pub struct WallConfig {
    /// The pages that are shown in turn.
    pub pages: Vec<WallPage>,
    /// How long each page is shown.
    #[serde(deserialize_with = "super::triage::duration")]
    pub turn: std::time::Duration,
    /// Rings the terminal bell on a new critical finding.
    pub bell: bool,
    /// A program and its arguments to run on a new critical finding.
    #[serde(deserialize_with = "lists::command")]
    pub on_critical: Vec<String>,
}

impl Default for WallConfig {
    fn default() -> Self {
        let turn = std::time::Duration::from_secs(10);
        Self { pages: vec![WallPage::Board], turn, bell: false, on_critical: Vec::new() }
    }
}

/// Settings for stored history.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default, deny_unknown_fields)]
pub struct HistoryConfig {
    /// Stores previous service specs for rollbacks. By default, only a run that can write does.
    pub specs: Option<bool>,
    /// How long the timeline is retained.
    #[serde(deserialize_with = "super::triage::duration")]
    pub retention: std::time::Duration,
    /// The size limit of each Swarm's timeline.
    pub max_size_mib: u64,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self {
            specs: None,
            retention: std::time::Duration::from_secs(7 * 86_400),
            max_size_mib: 256,
        }
    }
}

/// A named cluster in the config file.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct ClusterConfig {
    pub name: String,
    /// Manager endpoints, in the same format as `-H`.
    #[serde(default)]
    pub endpoints: Vec<String>,
    /// Docker contexts that point to the cluster's managers.
    #[serde(default)]
    pub contexts: Vec<String>,
    /// Disables all changes to the cluster.
    #[serde(default)]
    pub read_only: bool,
    /// Shows a banner and requires typed confirmation for every plan.
    #[serde(default)]
    pub production: bool,
    /// The badge color, as one of the 16 ANSI color names or `#rrggbb`.
    #[serde(default)]
    pub color: Option<String>,
    /// The directory with `ca.pem`, `cert.pem` and `key.pem` for `tcp://` endpoints.
    #[serde(default, deserialize_with = "expanded_path")]
    pub tls_dir: Option<PathBuf>,
    /// Encrypts the connection without verifying the engine's certificate.
    #[serde(default)]
    pub tls_skip_verify: bool,
    /// Node access settings for this cluster.
    #[serde(default)]
    pub nodes: NodesConfig,
    /// The URL of a Prometheus server that scrapes cAdvisor on the cluster's nodes.
    #[serde(default, deserialize_with = "http_url")]
    pub prometheus: Option<String>,
}

fn cluster_tables<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Vec<ClusterConfig>, D::Error> {
    lists::tables(d, "cluster")
}

fn plugin_tables<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Vec<PluginConfig>, D::Error> {
    lists::tables(d, "plugin")
}

fn notify_tables<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Vec<NotifyConfig>, D::Error> {
    lists::tables(d, "notify")
}

fn expanded_path<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Option<PathBuf>, D::Error> {
    Ok(Some(expand_path(&String::deserialize(d)?)))
}

/// Deserializes the URL of an HTTP server. The error omits the URL, which may contain a password.
fn http_url<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Option<String>, D::Error> {
    let url = trim_pasted(&String::deserialize(d)?).to_owned();
    let is_valid = url.parse::<http::Uri>().is_ok_and(|uri| {
        matches!(uri.scheme_str(), Some("http" | "https")) && uri.query().is_none()
    });
    if is_valid {
        Ok(Some(url))
    } else {
        Err(serde::de::Error::custom("expected a URL such as http://prometheus:9090"))
    }
}

/// An annotated example config file.
pub const EXAMPLE_CONFIG: &str = include_str!("example.toml");

/// An error from loading the config file, with a one-line message.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file can't be read.
    #[error("config {path}: {reason}")]
    Read { path: String, reason: std::io::Error },
    /// The file configures a command or node logins, and other users can modify it.
    #[error(
        "config {path}: {setting} is not allowed while other users can write to {writable_path}. \
         Run chmod go-w {writable_path} and make sure you or root own it"
    )]
    InsecurePermissions { path: String, setting: &'static str, writable_path: String },
    /// The file can't be parsed.
    #[error("config {path}, line {line}: {reason}")]
    Parse { path: String, line: usize, reason: String },
}

impl ConfigFile {
    /// Loads the config from `path`, or from the default location if `path` is `None`. The default
    /// file doesn't have to exist.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid, or if it has sensitive settings and other users
    /// can modify it.
    pub fn load(path: Option<&Path>) -> Result<Self, ConfigError> {
        let Some(file) = path.map(Path::to_owned).or_else(super::default_path) else {
            return Ok(Self::default());
        };
        let (text, insecure_path) = match read(&file, path.is_some()) {
            Ok(config) => config,
            Err(e) if path.is_none() && e.kind() == std::io::ErrorKind::NotFound => {
                return Ok(Self::default());
            }
            Err(reason) => {
                return Err(ConfigError::Read { path: file.display().to_string(), reason });
            }
        };
        let path = || file.display().to_string();
        let config = Self::parse(&text);
        let config =
            config.map_err(|(line, reason)| ConfigError::Parse { path: path(), line, reason })?;
        match insecure_path.zip(config.sensitive_setting()) {
            None => Ok(config),
            Some((writable_path, setting)) => Err(ConfigError::InsecurePermissions {
                path: path(),
                setting,
                writable_path: shell_quote(&writable_path.to_string_lossy()),
            }),
        }
    }

    /// Returns the name of a configured setting that runs commands or logs in to hosts, if any.
    fn sensitive_setting(&self) -> Option<&'static str> {
        if !self.wall.on_critical.is_empty() {
            Some("on_critical")
        } else if !self.notify.is_empty() {
            Some("[[notify]]")
        } else if !self.plugins.is_empty() {
            Some("defining a plugin")
        } else if self.nodes.is_set() || self.clusters.iter().any(|cluster| cluster.nodes.is_set())
        {
            Some("configuring node access")
        } else {
            None
        }
    }

    /// Parses the text of a config file.
    ///
    /// # Errors
    /// Returns the line number and a one-line message.
    pub fn parse(text: &str) -> Result<Self, (usize, String)> {
        let mut file: Self = toml::from_str(text).map_err(|e| error_line_and_message(text, &e))?;
        file.keys.resolve_line_numbers(|offset| line_at(text, offset));
        file.resolve_line_numbers(text);
        Ok(file)
    }

    /// Converts the byte offset in each [`Located`] value to a line number.
    fn resolve_line_numbers(&mut self, text: &str) {
        let newlines: Vec<usize> = text.match_indices('\n').map(|(offset, _)| offset).collect();
        let resolve = |position: &mut usize| {
            *position = newlines.partition_point(|offset| *offset < *position) + 1;
        };
        for plugin in &mut self.plugins {
            let values = [&mut plugin.name].into_iter().chain(&mut plugin.key);
            values.chain(&mut plugin.views).for_each(|value| resolve(&mut value.line));
        }
        self.aliases.values_mut().for_each(|command| resolve(&mut command.line));
        for columns in self.columns.values_mut() {
            resolve(&mut columns.line);
            columns.value.iter_mut().for_each(|column| resolve(&mut column.line));
        }
    }
}

/// Maximum config file size. A typical file has only a few hundred lines.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Reads a config file. Also returns the path of the file or its directory if other users can write
/// to it, since a writable directory lets them replace the file.
///
/// An explicitly named file may be a pipe. A pipe at the default location is rejected, because
/// opening it would block.
fn read(file: &Path, is_explicit: bool) -> std::io::Result<(String, Option<PathBuf>)> {
    if !is_explicit && file.metadata()?.file_type().is_fifo() {
        return Err(std::io::Error::other("expected a file, found a pipe"));
    }
    let mut opened = std::fs::File::open(file)?;
    let uid = rustix::process::geteuid().as_raw();
    let has_untrusted_owner = |metadata: &std::fs::Metadata| ![0, uid].contains(&metadata.uid());
    let metadata = opened.metadata()?;
    // Only check the owner of regular files. A pipe from another program counts as the user's own.
    let is_writable_by_others =
        metadata.mode() & 0o022 != 0 || (metadata.is_file() && has_untrusted_owner(&metadata));
    let mut insecure_path = is_writable_by_others.then(|| file.to_owned());
    // An anonymous pipe has no directory. In a world-writable directory with the sticky bit set,
    // other users can't replace the file.
    if let Some(dir) = file.canonicalize().ok().as_deref().and_then(Path::parent) {
        let metadata = dir.metadata()?;
        let is_writable_by_others = (metadata.mode() & 0o022 != 0 && metadata.mode() & 0o1000 == 0)
            || has_untrusted_owner(&metadata);
        insecure_path = insecure_path.or_else(|| is_writable_by_others.then(|| dir.to_owned()));
    }
    let mut text = String::new();
    opened.by_ref().take(MAX_FILE_BYTES + 1).read_to_string(&mut text)?;
    if text.len() as u64 > MAX_FILE_BYTES {
        return Err(std::io::Error::other("the file is larger than 1 MiB"));
    }
    Ok((text, insecure_path))
}

fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|b| *b == b'\n').count() + 1
}

/// Returns the line number of a TOML error and its message on a single line.
pub(super) fn error_line_and_message(text: &str, error: &toml::de::Error) -> (usize, String) {
    let line = line_at(text, error.span().map_or(0, |s| s.start));
    // A value without quotes is a syntax error, so no deserializer could list the valid values.
    let assignment = text.lines().nth(line - 1).and_then(|line| line.split_once('='));
    if let Some((key, value)) = assignment
        && key.trim().trim_start_matches("triage.") == "site_requests"
        && !matches!(value.split(['"', '\'']).nth(1), Some("never" | "interactive" | "always"))
    {
        let hint = r#"Use "never", "interactive" or "always", with the quotation marks"#;
        return (line, format!("invalid value for site_requests. {hint}"));
    }
    (line, error.message().replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn tls_dir_may_start_with_a_tilde() {
        let text = "[[cluster]]\nname = 'a'\nendpoints = ['tcp://a:2376']\ntls_dir = '~/certs'";

        let config = ConfigFile::parse(text).unwrap();

        assert_eq!(config.clusters[0].tls_dir, Some(std::env::home_dir().unwrap().join("certs")));
    }

    #[test]
    fn parse_errors_include_line_number() {
        let (line, reason) =
            ConfigFile::parse("theme = \"dark\"\n\nread_onli = true\n").unwrap_err();
        assert_eq!(line, 3);
        assert!(reason.contains("read_onli") && reason.contains("read_only"), "{reason}");
        for (text, expected) in [
            ("[triage]\nignore = [\"no-such-rule\"]", "no-such-rule"),
            ("[triage]\ngrace = \"soon\"", "invalid duration"),
            ("[triage]\nsite_requests = false", "interactive"),
            ("[triage]\nsite_requests = never", "interactive"),
        ] {
            let (line, reason) = ConfigFile::parse(text).unwrap_err();
            assert!(line == 2 && reason.contains(expected), "{line} {reason}");
        }
        for text in ["full_percent = 9223372036854775807", "flaps = 0", "loop_failures = 2000"] {
            let (line, reason) = ConfigFile::parse(&format!("[triage]\n{text}")).unwrap_err();
            assert!(line == 2 && reason.contains("from 1 to 1"), "{line:?} {reason}");
        }
        let (line, _) = ConfigFile::parse("hosts = 3").unwrap_err();
        assert_eq!(line, 1);
        let keys = ConfigFile::parse("[keys]\nscale = \"F5\"\n\nforce = []\n").unwrap().keys;
        let [force, scale] = keys.changes.as_slice() else { panic!("{keys:?}") };
        assert_eq!((&*scale.action, &*scale.keys[0], scale.line), ("scale", "F5", 2));
        assert!(force.keys.is_empty() && force.line == 4);
        let good = ConfigFile::parse("hosts = [\"tcp://m1\"]\nread_only = true").unwrap();
        assert!(good.read_only);
    }

    #[test]
    fn pipe_at_default_path_is_rejected_without_blocking() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("config.toml");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        assert!(read(&pipe, false).unwrap_err().to_string().contains("pipe"));
    }

    #[test]
    fn sensitive_settings_are_rejected_if_other_users_can_write_them() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("config.toml");
        let load = |text: &str, dir_mode: u32, file_mode: u32| {
            std::fs::write(&file, text).unwrap();
            for (path, mode) in [(dir.path(), dir_mode), (&*file, file_mode)] {
                std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
            }
            ConfigFile::load(Some(&file)).map_err(|e| e.to_string())
        };
        let with_command = "[wall]\non_critical = [\"page\"]";
        for (dir, file) in [(0o755, 0o644), (0o700, 0o600), (0o1777, 0o644)] {
            assert!(load(with_command, dir, file).is_ok(), "{dir:o} {file:o}");
        }
        for (dir, file) in [(0o755, 0o664), (0o755, 0o646), (0o775, 0o644), (0o757, 0o644)] {
            let error = load(with_command, dir, file).unwrap_err();
            assert!(error.contains("chmod go-w /"), "{dir:o} {file:o}: {error}");
            let error = load("[nodes]\nssh = \"ops@{addr}\"", dir, file).unwrap_err();
            assert!(error.contains("node access is not allowed"), "{dir:o} {file:o}: {error}");
            assert!(
                load("theme = \"dark\"", dir, file).is_ok(),
                "a theme is not a sensitive setting"
            );
        }
        // Only root can change a file's owner.
        if rustix::process::geteuid().is_root() {
            assert!(load(with_command, 0o755, 0o644).is_ok());
            std::os::unix::fs::chown(&file, Some(1_000), None).unwrap();
            assert!(
                ConfigFile::load(Some(&file)).is_err(),
                "another user can modify a file that they own"
            );
        }
    }

    #[test]
    fn example_config_parses_with_all_settings_uncommented() {
        ConfigFile::parse(EXAMPLE_CONFIG).unwrap();
        let all: String = EXAMPLE_CONFIG
            .lines()
            .map(|line| line.strip_prefix("#: ").unwrap_or(line))
            .map(|line| format!("{line}\n"))
            .collect();
        let all = ConfigFile::parse(&all).unwrap();
        assert_eq!(all.clusters.len(), 2);
        assert!(all.clusters[0].production && all.theme.is_some() && all.nodes.is_set());
        assert_eq!(all.clusters[0].color.as_deref(), Some("red"));
        assert_eq!((all.history.specs, ConfigFile::default().history.specs), (Some(true), None));
        assert!(all.clusters[0].nodes.overrides.contains_key("node3"));
        assert_eq!(all.triage.thresholds().grace.as_secs(), 30);
    }
}
