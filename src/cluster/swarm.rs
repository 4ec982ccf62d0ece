//! The settings and secrets of the Swarm itself.

use std::{fmt, sync::Arc};

use serde_json::Value;

use super::Timestamp;

const UNLOCK_KEY_PREFIX: &str = "SWMKEY-1-";

/// The role that a join token gives to a new node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinRole {
    Worker,
    Manager,
}

impl JoinRole {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        }
    }
}

/// The tokens that let a node join the Swarm. Their debug output omits the values.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinTokens {
    worker: String,
    manager: String,
}

impl JoinTokens {
    pub fn expose(&self, role: JoinRole) -> &str {
        match role {
            JoinRole::Worker => &self.worker,
            JoinRole::Manager => &self.manager,
        }
    }
}

impl fmt::Debug for JoinTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinTokens(…)")
    }
}

/// The key that unlocks a manager of an autolocked Swarm. Its debug output omits the value.
#[derive(Clone, PartialEq, Eq)]
pub struct UnlockKey(String);

/// Text that does not have the format of an unlock key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("This is not an unlock key. A key starts with {UNLOCK_KEY_PREFIX} and has no spaces.")]
pub struct InvalidUnlockKey;

impl UnlockKey {
    /// Parses a key and ignores surrounding whitespace, which the engine would reject.
    ///
    /// # Errors
    /// Fails if the text can't be a key, so that a mistaken paste is not sent anywhere.
    pub fn parse(text: &str) -> Result<Self, InvalidUnlockKey> {
        let key = text.trim();
        let secret = key.strip_prefix(UNLOCK_KEY_PREFIX).ok_or(InvalidUnlockKey)?;
        if secret.is_empty() || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(InvalidUnlockKey);
        }
        Ok(Self(key.to_owned()))
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey(…)")
    }
}

/// The Swarm as `GET /swarm` describes it. All of its strings are untrusted.
#[derive(Clone, Debug, PartialEq)]
pub struct SwarmSettings {
    pub id: Arc<str>,
    pub version: u64,
    pub created: Option<Timestamp>,
    /// The raw spec, including fields that skep does not recognize.
    pub spec: Value,
    /// The address ranges of overlay networks.
    pub address_pools: Vec<String>,
    /// The prefix length of each overlay network.
    pub subnet_size: Option<u64>,
    /// The UDP port of overlay traffic.
    pub data_path_port: Option<u64>,
    pub is_rotating_root_ca: bool,
    /// `None` in read-only mode, or if a proxy removes the tokens.
    pub join_tokens: Option<JoinTokens>,
}

impl SwarmSettings {
    /// Parses the response to `GET /swarm`. Returns `None` if it lacks an ID, a version or a spec.
    pub fn parse(raw: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().filter(|t| !t.is_empty()).map(str::to_owned);
        let number = |value: &Value| value.as_u64().filter(|number| *number > 0);
        let tokens = text(&raw["JoinTokens"]["Worker"]).zip(text(&raw["JoinTokens"]["Manager"]));
        let pools = raw["DefaultAddrPool"].as_array().into_iter().flatten();
        // Sending back an empty spec would reset every setting.
        let spec = raw["Spec"].as_object().filter(|spec| !spec.is_empty())?;
        Some(Self {
            id: text(&raw["ID"])?.into(),
            version: raw["Version"]["Index"].as_u64()?,
            created: raw["CreatedAt"].as_str().and_then(Timestamp::parse),
            spec: spec.clone().into(),
            address_pools: pools.filter_map(text).collect(),
            subnet_size: number(&raw["SubnetSize"]),
            data_path_port: number(&raw["DataPathPort"]),
            is_rotating_root_ca: raw["RootRotationInProgress"] == true,
            join_tokens: tokens.map(|(worker, manager)| JoinTokens { worker, manager }),
        })
    }

    pub fn join_token(&self, role: JoinRole) -> Option<&str> {
        Some(self.join_tokens.as_ref()?.expose(role))
    }
}
