//! Decodes networks, secrets and configs.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use skep_base::text::truncate_message;
use skep_cluster::{
    Config, ConfigId, Network, NetworkId, Secret, SecretId, Subnet, uses_slot,
    wiring::{HostReference, find_config_references},
};

use super::{
    DecodedList, Labels, Text, WireDriver, WireVersion, check_id, identity::ObjectIdentity, labels,
    list, or_default, parse_leading_value,
};
use crate::DecodeError;

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireNetwork<'a> {
    #[serde(borrow)]
    id: Text<'a>,
    #[serde(borrow)]
    name: Text<'a>,
    #[serde(borrow)]
    created: Text<'a>,
    #[serde(borrow)]
    scope: Text<'a>,
    #[serde(borrow)]
    driver: Text<'a>,
    #[serde(rename = "EnableIPv6")]
    enable_ipv6: bool,
    #[serde(rename = "IPAM", borrow, deserialize_with = "or_default")]
    ipam: WireIpam<'a>,
    internal: bool,
    attachable: bool,
    ingress: bool,
    #[serde(borrow, deserialize_with = "or_default")]
    options: Labels<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    labels: Labels<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireIpam<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    config: Vec<WireSubnet<'a>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireSubnet<'a> {
    #[serde(borrow)]
    subnet: Text<'a>,
    #[serde(rename = "IPRange", borrow)]
    ip_range: Text<'a>,
    #[serde(borrow)]
    gateway: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    auxiliary_addresses: BTreeMap<Cow<'a, str>, Cow<'a, str>>,
}

impl WireSubnet<'_> {
    fn to_model(&self) -> Subnet {
        Subnet {
            subnet: (*self.subnet).into(),
            range: (*self.ip_range).into(),
            gateway: (*self.gateway).into(),
            reserved: self.auxiliary_addresses.len() as u64,
        }
    }
}

impl From<WireNetwork<'_>> for Network {
    fn from(wire: WireNetwork<'_>) -> Self {
        Self {
            id: NetworkId::from(&*wire.id),
            name: truncate_message(&wire.name).into(),
            driver: (*wire.driver).into(),
            scope: (*wire.scope).into(),
            subnets: wire.ipam.config.iter().map(WireSubnet::to_model).collect(),
            ipv6: wire.enable_ipv6,
            internal: wire.internal,
            attachable: wire.attachable,
            ingress: wire.ingress,
            options: labels(&wire.options),
            labels: labels(&wire.labels),
            created: wire.created.time(),
        }
    }
}

/// A secret or a config.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireObject<'a> {
    #[serde(rename = "ID", borrow)]
    id: Text<'a>,
    version: WireVersion,
    #[serde(borrow)]
    created_at: Text<'a>,
    #[serde(borrow)]
    updated_at: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    spec: WireObjectSpec<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireObjectSpec<'a> {
    #[serde(borrow)]
    name: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    labels: Labels<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    driver: WireDriver<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    templating: WireDriver<'a>,
    /// The content in base64. Only configs include it.
    #[serde(borrow, deserialize_with = "or_default")]
    data: Text<'a>,
}

impl WireObjectSpec<'_> {
    fn size(&self) -> u64 {
        let digits = self.data.bytes().filter(u8::is_ascii_graphic).filter(|b| *b != b'=');
        digits.count() as u64 * 3 / 4
    }

    fn is_templated(&self) -> bool {
        !self.templating.name.is_empty()
    }

    fn references(&self) -> Vec<HostReference> {
        const MAX_SEARCHED_DIGITS: usize = 32 << 10;
        let start = self.data.get(..MAX_SEARCHED_DIGITS).unwrap_or(&self.data);
        find_config_references(&String::from_utf8_lossy(
            &STANDARD.decode(start).unwrap_or_default(),
        ))
    }

    fn uses_slot(&self) -> bool {
        self.is_templated() && STANDARD.decode(&*self.data).is_ok_and(|content| uses_slot(&content))
    }
}

/// Checks that an object has a valid ID and a name, since services refer to it by name.
fn check_id_and_name(id: &str, name: &str) -> Result<(), serde_json::Error> {
    check_id(id)?;
    if name.is_empty() {
        return Err(serde::de::Error::custom("missing name"));
    }
    Ok(())
}

/// Decodes a list of networks, keeping only those with Swarm scope.
///
/// # Errors
/// Fails if the response is not a JSON array.
pub fn decode_networks(json: &[u8]) -> Result<DecodedList<Network>, DecodeError> {
    let read = |text: &str| {
        let (network, length) = parse_leading_value::<WireNetwork<'_>>(text)?;
        check_id_and_name(&network.id, &network.name)?;
        Ok((Network::from(network), length))
    };
    let mut all =
        list(json, read, |text| ObjectIdentity::read(text, "Name").map(|named| named.name))?;
    all.items.retain(|network| &*network.scope == "swarm");
    Ok(all)
}

/// Decodes a list of secrets.
///
/// # Errors
/// Fails if the response is not a JSON array.
pub fn decode_secrets(json: &[u8]) -> Result<DecodedList<Secret>, DecodeError> {
    let read = |text: &str| {
        let (wire, length) = parse_leading_value::<WireObject<'_>>(text)?;
        check_id_and_name(&wire.id, &wire.spec.name)?;
        let secret = Secret {
            id: SecretId::from(&*wire.id),
            version: wire.version.index,
            name: truncate_message(&wire.spec.name).into(),
            labels: labels(&wire.spec.labels),
            driver: (!wire.spec.driver.name.is_empty()).then(|| Arc::from(&*wire.spec.driver.name)),
            is_templated: wire.spec.is_templated(),
            created: wire.created_at.time(),
            updated: wire.updated_at.time(),
        };
        Ok((secret, length))
    };
    list(json, read, |text| ObjectIdentity::read(text, "Spec.Name").map(|named| named.name))
}

/// Decodes a list of configs, discarding their contents.
///
/// # Errors
/// Fails if the response is not a JSON array.
pub fn decode_configs(json: &[u8]) -> Result<DecodedList<Config>, DecodeError> {
    let read = |text: &str| {
        let (wire, length) = parse_leading_value::<WireObject<'_>>(text)?;
        check_id_and_name(&wire.id, &wire.spec.name)?;
        let config = Config {
            id: ConfigId::from(&*wire.id),
            version: wire.version.index,
            name: truncate_message(&wire.spec.name).into(),
            labels: labels(&wire.spec.labels),
            size: wire.spec.size(),
            uses_slot: wire.spec.uses_slot(),
            references: wire.spec.references(),
            created: wire.created_at.time(),
            updated: wire.updated_at.time(),
        };
        Ok((config, length))
    };
    list(json, read, |text| ObjectIdentity::read(text, "Spec.Name").map(|named| named.name))
}
