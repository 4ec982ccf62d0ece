//! Exports the networks, volumes, configs and secrets that services refer to.

use base64::Engine as _;
use ipnet::{IpNet, Ipv4Net};
use serde_json::{Map, Value, json};
use skep_cluster::{STACK_LABEL, spec::items};

use super::{ConfigFile, ConfigStyle, Export, Exporter};
use crate::{
    compose::{is_blank, put, put_nonempty, take_map},
    plan::name_of,
    spec::StackObject,
};

/// The option in which Swarm records the VXLAN IDs that it allocated.
const VXLAN_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// An entry of a top-level section.
#[derive(PartialEq)]
pub(super) struct Entry {
    /// The object's name in the Swarm.
    name: String,
    /// The settings apart from the name, or null if there are none.
    settings: Value,
}

fn external() -> Value {
    json!({ "external": true })
}

impl Exporter<'_> {
    /// Adds an entry to a top-level section, unless it is there already. Returns its key.
    fn define(&mut self, section: &'static str, name: &str, settings: Value) -> String {
        let base = self.source.unprefixed(name).unwrap_or(name);
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let base = base.replace(|c| !is_allowed(c), "_");
        let base =
            Some(base.trim_start_matches('.')).filter(|b| !b.is_empty()).unwrap_or("unnamed");
        let entries = self.sections.entry(section).or_default();
        let entry = Entry { name: name.to_owned(), settings };
        let mut key = base.to_owned();
        let mut number = 1;
        while entries.get(&key).is_some_and(|other| *other != entry) {
            number += 1;
            key = format!("{base}-{number}");
        }
        entries.insert(key.clone(), entry);
        key
    }

    /// Returns a top-level section. Names that Docker would derive from the keys are left out.
    pub(super) fn section(&self, section: &str) -> Map<String, Value> {
        let mut map = Map::new();
        for (key, Entry { name, settings }) in self.sections.get(section).into_iter().flatten() {
            let mut settings = settings.clone();
            if section == "configs" && settings != external() {
                put(&mut settings, "file", format!("./{}/{key}", Export::CONFIG_DIR));
            }
            let is_implied = if settings == external() {
                name == key
            } else {
                self.source.unprefixed(name) == Some(key.as_str())
            };
            if !is_implied {
                put(&mut settings, "name", name.as_str());
            }
            if (section, key.as_str()) != ("networks", "default") || !settings.is_null() {
                map.insert(key.clone(), settings);
            }
        }
        map
    }

    /// Returns an object's labels without the stack label, or `None` if the object doesn't belong
    /// to the stack.
    fn own_labels(&self, labels: &Value) -> Option<Map<String, Value>> {
        let mut labels = labels.as_object()?.clone();
        (labels.shift_remove(STACK_LABEL)? == self.source.stack.as_str()).then_some(labels)
    }

    /// Defines the network with this ID and returns its key.
    pub(super) fn network(&mut self, id: &str) -> String {
        let Some(network) = self.source.networks.get(id) else {
            self.omit(StackObject::Network, id, "its name and settings, which can't be read");
            return self.define("networks", id, external());
        };
        let name = name_of(network);
        let Some(labels) = self.own_labels(&network["Labels"]) else {
            return self.define("networks", name, external());
        };
        let mut settings = Value::Null;
        put(&mut settings, "driver", network["Driver"].as_str().filter(|name| *name != "overlay"));
        let mut options = network["Options"].as_object().cloned().unwrap_or_default();
        options.shift_remove(VXLAN_OPTION);
        put_nonempty(&mut settings, "driver_opts", options);
        for (field, key) in [("Attachable", "attachable"), ("Internal", "internal")] {
            put(&mut settings, key, (network[field] == true).then_some(true));
        }
        let ipam = &network["IPAM"];
        let pools = items(&network["IPAM"]["Config"]);
        put_nonempty(
            &mut settings,
            "ipam.driver",
            ipam["Driver"].as_str().filter(|d| *d != "default"),
        );
        if !matches!(pools, [pool] if is_probably_auto_allocated(pool)) {
            let subnets = pools.iter().map(|pool| json!({ "subnet": pool["Subnet"] }));
            put_nonempty(&mut settings, "ipam.config", subnets.collect::<Vec<_>>());
        }
        put_nonempty(&mut settings, "labels", labels);
        let any_pool_has = |field: &str| pools.iter().any(|pool| !is_blank(&pool[field]));
        for (setting, is_set) in [
            ("IPv6", network["EnableIPv6"] == true),
            ("gateway", pools.iter().any(has_custom_gateway)),
            ("IP range", any_pool_has("IPRange")),
            ("auxiliary addresses", any_pool_has("AuxiliaryAddresses")),
            ("IPAM options", !is_blank(&ipam["Options"])),
            ("config-from", !is_blank(&network["ConfigFrom"]["Network"])),
        ] {
            if is_set {
                self.omit(StackObject::Network, name, setting);
            }
        }
        self.define("networks", name, settings)
    }

    /// Defines the volume of `mount` and returns its key.
    /// Removes the exported options from `mount`.
    pub(super) fn volume(&mut self, name: &str, mount: &mut Value) -> String {
        let Some(labels) = self.own_labels(&mount["VolumeOptions"]["Labels"]) else {
            return self.define("volumes", name, external());
        };
        take_map(mount, "VolumeOptions.Labels");
        let driver = Value::from(take_map(mount, "VolumeOptions.DriverConfig"));
        let mut settings = Value::Null;
        put_nonempty(&mut settings, "driver", driver["Name"].clone());
        put_nonempty(&mut settings, "driver_opts", driver["Options"].clone());
        put_nonempty(&mut settings, "labels", labels);
        self.define("volumes", name, settings)
    }

    /// Defines a secret and returns its key. Secrets can't be read, so each one is external.
    pub(super) fn secret(&mut self, name: &str) -> String {
        self.define("secrets", name, external())
    }

    /// Defines a config and returns its key.
    pub(super) fn config(&mut self, name: &str) -> String {
        if self.style == ConfigStyle::External {
            return self.define("configs", name, external());
        }
        let spec = self.source.configs.get(name).unwrap_or(&Value::Null);
        let data = spec["Data"].as_str().map(|data| base64::prelude::BASE64_STANDARD.decode(data));
        let Some(Ok(content)) = data else {
            self.omit(StackObject::Config, name, "its content, which can't be read");
            return self.define("configs", name, external());
        };
        let Some(labels) = self.own_labels(&spec["Labels"]) else {
            return self.define("configs", name, external());
        };
        let mut settings = Value::Null;
        put_nonempty(&mut settings, "template_driver", spec["Templating"]["Name"].clone());
        put_nonempty(&mut settings, "labels", labels);
        let key = self.define("configs", name, settings);
        if self.configs.iter().all(|file| file.name != key) {
            self.configs.push(ConfigFile { name: key.clone(), content });
        }
        key
    }
}

/// Returns true for a subnet at the start of Swarm's default address pool. The API does not say
/// whether a subnet was requested, and a copy of the stack can't use the same one.
fn is_probably_auto_allocated(pool: &Value) -> bool {
    let subnet = pool["Subnet"].as_str().and_then(|subnet| subnet.parse::<Ipv4Net>().ok());
    subnet.is_some_and(|net| net.prefix_len() == 24 && net.addr().octets().starts_with(&[10, 0]))
}

/// Returns true if the gateway is not the first address of the subnet.
fn has_custom_gateway(pool: &Value) -> bool {
    let Some(gateway) = pool["Gateway"].as_str().filter(|gateway| !gateway.is_empty()) else {
        return false;
    };
    let subnet = pool["Subnet"].as_str().and_then(|subnet| subnet.parse::<IpNet>().ok());
    let first = subnet.and_then(|net| net.hosts().find(|address| *address != net.network()));
    first.is_none_or(|first| first.to_string() != gateway)
}
