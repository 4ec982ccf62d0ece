//! Reads settings from the user's SSH configuration.

use std::{path::Path, process::Stdio, time::Duration};

use tokio::process::Command;

use crate::connect::SshTarget;

/// Evaluating the config can run `Match exec` commands and DNS lookups, which may hang.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A host name without its own `Host` entry, for which `ssh -G` prints the user's defaults.
const UNLISTED_HOST: &str = "unlisted.invalid";
/// The settings that select the keys for a login.
const KEY_SETTINGS: [&str; 4] =
    ["identityfile", "certificatefile", "identityagent", "identitiesonly"];

/// The settings that a node inherits from the manager for one login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::connect) struct LoginOptions {
    pub port: Option<u16>,
    /// The ssh options that select the user and the keys.
    identity: Vec<String>,
}

impl LoginOptions {
    /// Returns the user and the port in the URL of `manager`, for when the config can't be read.
    pub fn from_url(manager: &SshTarget) -> Self {
        let identity = manager.user.iter().flat_map(|user| ["-l".to_owned(), user.clone()]);
        Self { port: manager.port, identity: identity.collect() }
    }

    pub fn args(&self) -> Vec<String> {
        let port = self.port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]);
        port.chain(self.identity.clone()).collect()
    }
}

/// The effective settings for one destination, as `ssh -G` prints them.
#[derive(Debug)]
pub(in crate::connect) struct SshConfig(String);

impl SshConfig {
    /// Evaluates the config without connecting. Returns `None` if that fails.
    pub async fn read(target: &SshTarget) -> Option<Self> {
        let mut ssh = Command::new("ssh");
        ssh.arg("-G").args(target.ssh_args()).stdin(Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(TIMEOUT, ssh.output()).await.ok()?.ok()?;
        output.status.success().then(|| Self(String::from_utf8_lossy(&output.stdout).into_owned()))
    }

    fn values(&self, key: &str) -> Vec<&str> {
        self.0.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix(' ')).collect()
    }

    /// Returns true for `StrictHostKeyChecking accept-new`. skep overrides every other value,
    /// because `no` would also connect after a host key has changed.
    pub fn accepts_new_host_keys(&self) -> bool {
        self.values("stricthostkeychecking") == ["accept-new"]
    }

    /// Returns the ways to log in to `node`, from the one that inherits most from `manager` to the
    /// node's own. `self` is the config of `node`.
    ///
    /// The fallbacks are needed because a `Host` entry that repeats the defaults can't be detected.
    pub async fn node_logins(&self, node: &SshTarget, manager: &SshTarget) -> Vec<LoginOptions> {
        let unlisted = SshTarget { host: UNLISTED_HOST.into(), ..node.clone() };
        let (Some(inherited), Some(defaults)) =
            tokio::join!(Self::read(manager), Self::read(&unlisted))
        else {
            return vec![LoginOptions::from_url(manager)];
        };
        let identity = self.options_from(&inherited, &defaults);
        let inherits_port = self.port() == defaults.port() && self.port() != inherited.port();
        let port = inherited.port().filter(|_| inherits_port);
        let mut logins = vec![
            LoginOptions { port, identity: identity.clone() },
            LoginOptions { port: None, identity },
            LoginOptions::default(),
        ];
        logins.dedup();
        logins
    }

    /// Returns the socket on which the user's own ControlMaster would listen.
    pub fn control_path(&self) -> Option<&Path> {
        self.values("controlpath").into_iter().map(Path::new).find(|path| path.exists())
    }

    /// Returns false if the user has turned off logins with a key.
    pub fn uses_keys(&self) -> bool {
        !matches!(self.values("pubkeyauthentication")[..], ["no" | "false"])
    }

    fn port(&self) -> Option<u16> {
        self.values("port").first()?.parse().ok()
    }

    /// Returns the settings of `manager` that differ, except where the node has its own entry.
    fn options_from(&self, manager: &Self, defaults: &Self) -> Vec<String> {
        let differs = |other: &Self, key: &str| self.values(key) != other.values(key);
        let mut options = Vec::new();
        if differs(manager, "user") {
            // The manager's keys don't belong to the node's own user.
            if differs(defaults, "user") {
                return options;
            }
            let user = manager.values("user").into_iter();
            options.extend(user.flat_map(|user| ["-l".to_owned(), user.to_owned()]));
        }
        if KEY_SETTINGS.iter().any(|key| differs(defaults, key)) {
            return options;
        }
        for key in KEY_SETTINGS.into_iter().filter(|key| differs(manager, key)) {
            for value in manager.values(key) {
                let quote = if value.contains(' ') { "\"" } else { "" };
                options.extend(["-o".to_owned(), format!("{key}={quote}{value}{quote}")]);
            }
        }
        options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_gets_the_login_of_the_manager_unless_it_has_its_own() {
        let config = |user: &str, key: &str| {
            SshConfig(format!("user {user}\nuserknownhostsfile x\nidentityfile {key}\n"))
        };
        let defaults = config("laptop", "id_rsa");
        for (manager, node, expected) in [
            (("ops", "a b"), ("laptop", "id_rsa"), "-l ops -o identityfile=\"a b\""),
            (("ops", "id_rsa"), ("laptop", "id_rsa"), "-l ops"),
            (("laptop", "prod"), ("laptop", "id_rsa"), "-o identityfile=prod"),
            (("ops", "prod"), ("laptop", "own"), "-l ops"),
            (("ops", "prod"), ("own", "id_rsa"), ""),
            (("laptop", "id_rsa"), ("laptop", "id_rsa"), ""),
        ] {
            let options =
                config(node.0, node.1).options_from(&config(manager.0, manager.1), &defaults);
            assert_eq!(options.join(" "), expected, "{manager:?} {node:?}");
        }
    }
}
