//! The `[monitor]` and `[[notify]]` tables, which configure `skep monitor`.

use std::{
    fmt,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Deserializer, Serialize, de::Error};
use skep_triage::rule;

/// The rule ID of the alert for a Swarm that can't be read. Only the monitor reports it.
pub const CONNECTION_RULE: &str = "connection-lost";
/// The longest `host_interval`. Host metrics expire after five minutes, and a reading takes time.
const MAX_HOST_INTERVAL: Duration = Duration::from_secs(4 * 60);

/// Settings for `skep monitor`.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default, deny_unknown_fields)]
pub struct MonitorConfig {
    /// The address that serves `/metrics` and `/healthz`.
    pub listen: SocketAddr,
    /// How long a problem must last before it is sent.
    #[serde(deserialize_with = "super::triage::duration")]
    pub open_after: Duration,
    /// How long a problem must be gone before it is sent as resolved.
    #[serde(deserialize_with = "super::triage::duration")]
    pub resolve_after: Duration,
    /// How often each node's memory and disk usage is read. Zero disables this.
    #[serde(deserialize_with = "host_interval")]
    pub host_interval: Duration,
    /// Samples and exports the CPU and memory usage of tasks.
    pub usage: bool,
    /// The number of services up to which task and update states with a zero value are exported.
    pub zeros_up_to: usize,
}

impl Default for MonitorConfig {
    fn default() -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, 9675).into(),
            open_after: Duration::from_secs(10),
            resolve_after: Duration::from_secs(30),
            host_interval: Duration::from_secs(60),
            usage: false,
            zeros_up_to: 200,
        }
    }
}

fn host_interval<'de, D: Deserializer<'de>>(d: D) -> Result<Duration, D::Error> {
    Some(super::triage::duration(d)?).filter(|interval| *interval <= MAX_HOST_INTERVAL).ok_or_else(
        || D::Error::custom("host_interval is too long. Use at most 4m, or 0s for never"),
    )
}

/// Removes the whitespace and the byte order mark that pasting or an editor can add to a value.
pub fn trim_pasted(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

/// Trims a path, and replaces a leading `~` with the home directory.
pub(crate) fn expand_path(text: &str) -> PathBuf {
    let path = Path::new(trim_pasted(text));
    let in_home = path.strip_prefix("~").ok().zip(std::env::home_dir());
    in_home.map_or_else(|| path.to_owned(), |(rest, home)| home.join(rest))
}

/// The severities that raise an alert. Advice never does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AlertSeverity {
    #[default]
    Warning,
    Critical,
}

impl AlertSeverity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// The kind of receiver, which determines the message format.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum TargetKind {
    Webhook,
    Slack,
    Ntfy,
    Alertmanager,
    Command,
}

impl TargetKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Ntfy => "ntfy",
            Self::Alertmanager => "alertmanager",
            Self::Command => "command",
        }
    }
}

/// An HTTP or HTTPS URL that grants access to a receiver. It never appears in errors or logs.
#[derive(Clone, Deserialize, PartialEq, Eq)]
#[serde(try_from = "String")]
pub struct SecretUrl(String);

impl SecretUrl {
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for SecretUrl {
    type Error = &'static str;

    fn try_from(url: String) -> Result<Self, Self::Error> {
        let url = trim_pasted(&url).to_owned();
        let has_scheme = url.starts_with("http://") || url.starts_with("https://");
        if has_scheme && url.parse::<http::Uri>().is_ok() {
            Ok(Self(url))
        } else {
            Err("expected a URL that starts with http:// or https://")
        }
    }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretUrl")
    }
}

/// Where the messages of a target go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    Url(SecretUrl),
    /// A file that contains the URL.
    UrlFile(PathBuf),
    /// A program and its arguments.
    Command(Vec<String>),
}

/// Selects the problems that a target receives. An empty list matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlertFilter {
    pub clusters: Vec<String>,
    /// The lowest severity that is sent.
    pub severity: AlertSeverity,
    pub rules: Vec<String>,
    pub stacks: Vec<String>,
}

/// One `[[notify]]` target.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(try_from = "NotifyTable")]
pub struct NotifyConfig {
    /// The name in logs, metrics and the state file. Defaults to the kind.
    pub name: String,
    pub kind: TargetKind,
    pub destination: Destination,
    /// A file that contains a bearer token.
    pub token_file: Option<PathBuf>,
    pub filter: AlertFilter,
    /// Includes the last log lines of a failed task.
    pub logs: bool,
}

/// A program and its arguments.
#[derive(Deserialize)]
struct CommandLine(#[serde(deserialize_with = "super::lists::command")] Vec<String>);

/// A `[[notify]]` table before validation.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NotifyTable {
    #[serde(rename = "type")]
    kind: TargetKind,
    name: Option<String>,
    url: Option<SecretUrl>,
    url_file: Option<String>,
    token_file: Option<String>,
    command: Option<CommandLine>,
    #[serde(default)]
    clusters: Vec<String>,
    #[serde(default)]
    severity: AlertSeverity,
    #[serde(default)]
    rules: Vec<String>,
    #[serde(default)]
    stacks: Vec<String>,
    #[serde(default)]
    logs: bool,
}

impl TryFrom<NotifyTable> for NotifyConfig {
    type Error = String;

    fn try_from(table: NotifyTable) -> Result<Self, String> {
        let NotifyTable { kind, clusters, severity, rules, stacks, token_file, logs, .. } = table;
        let is_command = kind == TargetKind::Command;
        let destination = match (table.url, table.url_file, table.command) {
            (Some(url), None, None) if !is_command => Destination::Url(url),
            (None, Some(path), None) if !is_command => Destination::UrlFile(expand_path(&path)),
            (None, None, Some(CommandLine(mut command)))
                if is_command && !command.is_empty() && token_file.is_none() =>
            {
                command[0] = expand_path(&command[0]).to_string_lossy().into_owned();
                Destination::Command(command)
            }
            _ if is_command => {
                return Err("a command target needs a command, and no URL or token".into());
            }
            _ => {
                let kind = kind.as_str();
                return Err(format!("this {kind} target needs url or url_file, and no command"));
            }
        };
        if let Some(unknown) = rules.iter().find(|id| rule(id).is_none() && *id != CONNECTION_RULE)
        {
            return Err(format!("unknown rule '{unknown}'. Run 'skep help rules' to list them"));
        }
        let name = table.name.unwrap_or_else(|| kind.as_str().to_owned());
        let filter = AlertFilter { clusters, severity, rules, stacks };
        let token_file = token_file.as_deref().map(expand_path);
        Ok(Self { name, kind, destination, token_file, filter, logs })
    }
}
