//! An index of the networks, secrets, configs, volumes, ports and images that services use.
//!
//! The index is derived from service specs alone and rebuilt after a service changes (see
//! [`super::Store::relations`]). Building it takes a few milliseconds for 5,000 services. After
//! that, each query is a single lookup.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use hashbrown::{HashMap, HashSet};
use skep_base::sort::SharedSort;

use super::{
    ConfigId, ImageUse, NetworkId, PublishMode, SecretId, Service, ServiceId, Stack, Volume,
};

/// A service that publishes a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publisher {
    pub service: ServiceId,
    /// Whether the port is published on every node or only on the nodes that run a task.
    pub mode: PublishMode,
    /// The container port.
    pub target: u32,
}

/// An index from objects to the services that use them. Services are sorted by name.
#[derive(Clone, Debug, Default)]
pub struct Relations {
    networks: HashMap<NetworkId, Vec<ServiceId>>,
    secrets: HashMap<SecretId, Vec<ServiceId>>,
    configs: HashMap<ConfigId, Vec<ServiceId>>,
    volumes: Vec<Volume>,
    /// The services that mount a volume whose name is a template.
    with_templated_volume: Vec<ServiceId>,
    ports: BTreeMap<(u32, Arc<str>), Vec<Publisher>>,
    images: Vec<ImageUse>,
    stacks: Vec<Stack>,
    previous_references: HashSet<Arc<str>>,
}

/// Appends `service` unless it was just added. A spec can reference the same object twice.
fn add_user(users: &mut Vec<ServiceId>, service: &ServiceId) {
    if users.last() != Some(service) {
        users.push(service.clone());
    }
}

impl Relations {
    /// Builds the index from the specs of `services`.
    pub(super) fn from_services<'s>(services: impl Iterator<Item = &'s Service>) -> Self {
        let mut services: Vec<&Service> = services.collect();
        services.shared_sort_by(|a, b| a.name.cmp(&b.name).then_with(|| a.id.cmp(&b.id)));
        let mut relations = Self::default();
        let mut volumes: BTreeMap<&str, Volume> = BTreeMap::new();
        let mut images: BTreeMap<(&str, &str), Vec<ServiceId>> = BTreeMap::new();
        let mut stacks: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
        for service in services {
            stacks.entry(service.stack.as_deref().unwrap_or_default()).or_default().push(service);
            if service.is_unreadable {
                // The spec is unreadable, so there is no way to know what the service uses.
                continue;
            }
            let id = &service.id;
            // Publishing a port attaches the service to the ingress network, which appears in its
            // VIPs but not in its spec.
            for network in service.networks.iter().chain(service.vips.iter().map(|(net, _)| net)) {
                add_user(relations.networks.entry_ref(network).or_default(), id);
            }
            for secret in &service.secrets {
                add_user(relations.secrets.entry_ref(&secret.id).or_default(), id);
            }
            for config in &service.configs {
                add_user(relations.configs.entry_ref(&config.id).or_default(), id);
            }
            for mount in service.mounts.iter().filter(|m| m.is_named_volume()) {
                let volume = volumes.entry(&mount.source).or_insert_with(|| Volume {
                    name: mount.source.clone(),
                    driver: "local".into(),
                    filesystem: "".into(),
                    is_cluster: &*mount.kind == "cluster",
                    is_host_path: mount.host_path().is_some(),
                    services: Vec::new(),
                });
                if !mount.driver.is_empty() {
                    volume.driver = mount.driver.clone();
                }
                if !mount.filesystem.is_empty() {
                    volume.filesystem = mount.filesystem.clone();
                }
                add_user(&mut volume.services, id);
                if mount.source.contains("{{") {
                    add_user(&mut relations.with_templated_volume, id);
                }
            }
            for port in service.ports.iter().filter(|port| port.published > 0) {
                let mode = port.mode.clone();
                let target = port.target;
                let key = (port.published, port.protocol.clone());
                let publisher = Publisher { service: id.clone(), mode, target };
                relations.ports.entry(key).or_default().push(publisher);
            }
            relations.previous_references.extend(service.previous_references.iter().cloned());
            add_user(images.entry(service.image_parts()).or_default(), id);
        }
        relations.volumes = volumes.into_values().collect();
        relations.images = images_used(images);
        relations.stacks =
            stacks.into_iter().map(|(name, services)| stack(name, &services)).collect();
        relations
    }

    /// Returns the services on `network`. Publishing a port puts a service on the ingress network.
    pub fn on_network(&self, network: &NetworkId) -> &[ServiceId] {
        self.networks.get(network).map_or(&[], |users| users)
    }

    /// Returns the services that use `secret`.
    pub fn with_secret(&self, secret: &SecretId) -> &[ServiceId] {
        self.secrets.get(secret).map_or(&[], |users| users)
    }

    /// Returns the services that use `config`.
    pub fn with_config(&self, config: &ConfigId) -> &[ServiceId] {
        self.configs.get(config).map_or(&[], |users| users)
    }

    /// Returns true if any service would use the object with this ID after a rollback.
    pub fn is_used_by_previous_spec(&self, id: &str) -> bool {
        self.previous_references.contains(id)
    }

    /// Returns all volumes that services mount, sorted by name.
    pub fn volumes(&self) -> &[Volume] {
        &self.volumes
    }

    pub fn volume(&self, name: &str) -> Option<&Volume> {
        let index = self.volumes.binary_search_by(|volume| (*volume.name).cmp(name)).ok()?;
        self.volumes.get(index)
    }

    /// Returns the services that mount a volume whose name is a template.
    pub(crate) fn with_templated_volume(&self) -> &[ServiceId] {
        &self.with_templated_volume
    }

    /// Returns each published port with its protocol and publishers, in ascending order.
    pub fn ports(&self) -> impl Iterator<Item = (u32, &str, &[Publisher])> {
        self.ports.iter().map(|((port, protocol), publishers)| (*port, &**protocol, &**publishers))
    }

    /// Returns the services that publish `port` with any protocol.
    pub fn publishers(&self, port: u32) -> impl Iterator<Item = &Publisher> {
        let range = (port, Arc::from(""))..(port.saturating_add(1), Arc::from(""));
        self.ports.range(range).flat_map(|(_, publishers)| publishers)
    }

    /// Returns each distinct image version in use, sorted by name.
    pub fn images(&self) -> &[ImageUse] {
        &self.images
    }

    /// Returns all stacks, sorted by name. Services without a stack form an unnamed first entry.
    pub fn stacks(&self) -> &[Stack] {
        &self.stacks
    }

    pub fn stack(&self, name: &str) -> Option<&Stack> {
        let index = self.stacks.binary_search_by(|stack| (*stack.name).cmp(name)).ok()?;
        self.stacks.get(index)
    }
}

fn images_used(images: BTreeMap<(&str, &str), Vec<ServiceId>>) -> Vec<ImageUse> {
    let to_image_use = |((repository, version), services): ((&str, &str), Vec<ServiceId>)| {
        ImageUse { repository: repository.into(), version: version.into(), services }
    };
    images.into_iter().map(to_image_use).collect()
}

fn stack(name: &str, services: &[&Service]) -> Stack {
    let mut images: BTreeMap<(&str, &str), Vec<ServiceId>> = BTreeMap::new();
    for service in services.iter().filter(|service| !service.is_unreadable) {
        images.entry(service.image_parts()).or_default().push(service.id.clone());
    }
    let all = || services.iter();
    Stack {
        name: name.into(),
        services: all().map(|s| s.id.clone()).collect(),
        images: images_used(images),
        networks: all().flat_map(|s| s.networks.iter().cloned()).collect(),
        secrets: all().flat_map(|s| s.secrets.iter().map(|r| r.id.clone())).collect(),
        configs: all().flat_map(|s| s.configs.iter().map(|r| r.id.clone())).collect(),
        volumes: all()
            .flat_map(|s| s.mounts.iter().filter(|m| m.is_named_volume()))
            .map(|m| m.source.clone())
            .collect::<BTreeSet<_>>(),
    }
}
