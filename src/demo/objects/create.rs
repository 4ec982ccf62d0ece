//! Creates networks, secrets and configs, and allocates addresses to services and tasks.

use std::{net::Ipv4Addr, sync::Arc};

use serde_json::{Value, json};

use super::{
    ObjectKind, PREDEFINED_LABEL, id_of, name_of,
    pool::{Address, Pool},
    text,
};
use crate::{
    render,
    sim::{Nanos, Sim},
};

impl Sim {
    /// Returns the ID of the object called `name`, or an empty string if it doesn't exist.
    pub fn object_id_by_name(&self, kind: ObjectKind, name: &str) -> String {
        let found = kind.all(self).iter().find(|o| name_of(o) == name && o["Scope"] != "local");
        found.map_or(String::new(), |o| id_of(o).to_owned())
    }

    /// Adds a secret or config and returns its ID.
    pub fn add_object(&mut self, kind: ObjectKind, spec: &Value, created: Nanos) -> String {
        let id = self.id();
        let index = self.next_version();
        let at = render::time(created);
        let mut spec = spec.clone();
        if spec["Labels"].is_null() {
            spec["Labels"] = json!({});
        }
        if kind == ObjectKind::Secret
            && let Some(spec) = spec.as_object_mut()
        {
            // Store the data separately so that the API never returns it.
            let data = spec.remove("Data").unwrap_or_default();
            self.secret_data.insert(id.clone(), data);
        }
        kind.all_mut(self).push(json!({
            "ID": id, "Version": { "Index": index }, "CreatedAt": at, "UpdatedAt": at, "Spec": spec,
        }));
        id
    }
}

impl Sim {
    /// Adds a Swarm network and returns its ID. Allocates the next subnet if none is specified.
    pub fn add_network(&mut self, request: &Value, created: Nanos) -> String {
        let id = self.id();
        let index = self.next_version();
        let mut config = request["IPAM"]["Config"].as_array().cloned().unwrap_or_default();
        if config.is_empty() {
            let subnet = format!("10.{}.{}.0/24", self.pools.len() / 256, self.pools.len() % 256);
            config.push(json!({ "Subnet": subnet }));
        }
        for entry in &mut config {
            let subnet = text(&entry["Subnet"]).to_owned();
            if entry["Gateway"].is_null()
                && let Some(base) =
                    subnet.split('/').next().and_then(|b| b.parse::<Ipv4Addr>().ok())
            {
                entry["Gateway"] =
                    Ipv4Addr::from(u32::from(base).wrapping_add(1)).to_string().into();
            }
        }
        let name = text(&request["Name"]);
        let field_or = |key: &str, default: Value| {
            if request[key].is_null() { default } else { request[key].clone() }
        };
        let mut options = field_or("Options", json!({}));
        let vxlan = 4096 + self.pools.len();
        options["com.docker.network.driver.overlay.vxlanid_list"] = vxlan.to_string().into();
        let attachment_json = json!({
            "ID": id, "Version": { "Index": index },
            "Spec": { "Name": name, "Scope": "swarm" },
        });
        let subnet = config.first().map_or("", |entry| text(&entry["Subnet"]));
        if let Some(pool) = Pool::new(subnet, attachment_json.to_string().into()) {
            self.pools.insert(id.clone(), pool);
        }
        self.networks.push(json!({
            "Name": name, "Id": id, "Created": render::time(created), "Scope": "swarm",
            "Driver": field_or("Driver", "overlay".into()),
            "EnableIPv4": true, "EnableIPv6": field_or("EnableIPv6", false.into()),
            "IPAM": { "Driver": "default", "Options": null, "Config": config },
            "Internal": field_or("Internal", false.into()),
            "Attachable": field_or("Attachable", false.into()),
            "Ingress": field_or("Ingress", false.into()),
            "ConfigFrom": { "Network": "" }, "ConfigOnly": false, "Containers": null,
            "Options": options, "Labels": field_or("Labels", Value::Null),
        }));
        id
    }

    /// Adds the manager's local networks and the Swarm's entries for the predefined networks.
    pub fn add_local_networks(&mut self, created: Nanos) {
        for (name, driver) in [("bridge", "bridge"), ("host", "host"), ("none", "null")]
            .into_iter()
            .chain([("docker_gwbridge", "bridge")])
        {
            let id = self.new_container_id();
            let created = render::time(created);
            self.networks.push(json!({
                "Name": name, "Id": id, "Created": created, "Scope": "local", "Driver": driver,
                "EnableIPv4": true, "EnableIPv6": false,
                "IPAM": { "Driver": "default", "Options": null, "Config": [] },
                "Internal": false, "Attachable": false, "Ingress": false,
                "ConfigFrom": { "Network": "" }, "ConfigOnly": false, "Containers": {},
                "Options": {}, "Labels": {},
            }));
        }
        for name in ["bridge", "host"] {
            let id = self.id();
            let created = render::time(created);
            self.networks.push(json!({
                "Name": name, "Id": id, "Created": created, "Scope": "swarm", "Driver": name,
                "EnableIPv4": true, "EnableIPv6": false,
                "IPAM": { "Driver": "", "Options": null, "Config": null },
                "Internal": false, "Attachable": false, "Ingress": false,
                "ConfigFrom": { "Network": "" }, "ConfigOnly": false, "Containers": null,
                "Options": null, "Labels": { PREDEFINED_LABEL: "true" },
            }));
        }
    }

    /// Returns the IDs of the networks that a service's tasks attach to.
    fn networks_of(&self, spec: &Value) -> Vec<String> {
        let attachments = spec["TaskTemplate"]["Networks"].as_array().into_iter().flatten();
        let mut ids: Vec<String> =
            attachments.map(|entry| text(&entry["Target"]).to_owned()).collect();
        let mut ports = spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
        if ports.any(|port| port["PublishMode"] != "host") {
            let ingress = self.networks.iter().find(|network| network["Ingress"] == true);
            ids.extend(ingress.map(|network| id_of(network).to_owned()));
        }
        ids
    }

    /// Allocates addresses for a new task of a service.
    pub fn allocate_addresses(&mut self, service: &str) -> Vec<Address> {
        let ids = self.networks_of(&self.services[service].spec);
        let mut allocated = Vec::new();
        for id in ids {
            let Some(pool) = self.pools.get_mut(&id) else { continue };
            if let Some(number) = pool.allocate() {
                let network = Arc::clone(&pool.network);
                let text = pool.text(number);
                allocated.push(Address { network_id: id.into(), network, text, number });
            }
        }
        allocated
    }

    /// Releases a task's addresses.
    pub fn release_addresses(&mut self, addresses: &[Address]) {
        for address in addresses {
            if let Some(pool) = self.pools.get_mut(&*address.network_id) {
                pool.free.push(address.number);
            }
        }
    }

    /// Returns the virtual IPs that `spec` requires, reusing those in `previous` where possible.
    pub fn vips(&mut self, spec: &Value, previous: &[(String, String)]) -> Vec<(String, String)> {
        if spec["EndpointSpec"]["Mode"] == "dnsrr" {
            return Vec::new();
        }
        let mut vips = Vec::new();
        for id in self.networks_of(spec) {
            if let Some(existing) = previous.iter().find(|(network_id, _)| *network_id == id) {
                vips.push(existing.clone());
                continue;
            }
            let Some(pool) = self.pools.get_mut(&id) else { continue };
            if let Some(number) = pool.allocate() {
                vips.push((id, pool.text(number)));
            }
        }
        vips
    }
}
