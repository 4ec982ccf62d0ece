//! Reads the `insecure-registries` setting of an engine.

use std::{collections::BTreeMap, net::IpAddr};

use ipnet::IpNet;
use serde::Deserialize;

use super::{client::Engine, error::Result};

/// The registries from which an engine pulls without HTTPS.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct InsecureRegistries {
    #[serde(rename = "IndexConfigs")]
    by_address: Option<BTreeMap<String, WireIndex>>,
    #[serde(rename = "InsecureRegistryCIDRs")]
    subnets: Option<Vec<String>>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireIndex {
    secure: bool,
}

impl InsecureRegistries {
    /// Returns true if the registry at `address`, whose host resolves to `ips`, is listed.
    pub fn contains(&self, address: &str, ips: &[IpAddr]) -> bool {
        if let Some(index) = self.by_address.as_ref().and_then(|all| all.get(address)) {
            return !index.secure;
        }

        let subnets = self.subnets.iter().flatten();
        let mut subnets = subnets.filter_map(|subnet| subnet.parse::<IpNet>().ok());
        subnets.any(|subnet| ips.iter().any(|ip| subnet.contains(ip)))
    }
}

impl Engine {
    /// Returns the registries that this engine treats as insecure.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn insecure_registries(&self) -> Result<InsecureRegistries> {
        let mut info = self.get_json("/info").await?;
        let config = info.get_mut("RegistryConfig").map(serde_json::Value::take);
        Ok(config.and_then(|config| serde_json::from_value(config).ok()).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_is_insecure_by_its_exact_address_or_by_its_subnet() {
        let config = serde_json::json!({
            "InsecureRegistryCIDRs": ["192.0.2.0/24"],
            "IndexConfigs": { "docker.io": { "Secure": true }, "hub.lan:5000": { "Secure": false } },
        });
        let insecure: InsecureRegistries = serde_json::from_value(config).unwrap();
        let listed = ["192.0.2.7".parse().unwrap()];
        let other = ["198.51.100.7".parse().unwrap()];

        assert!(insecure.contains("hub.lan:5000", &other) && insecure.contains("a.lan", &listed));
        assert!(!insecure.contains("hub.lan", &other) && !insecure.contains("docker.io", &listed));
    }
}
