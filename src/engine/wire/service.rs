//! Decodes services.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use hashbrown::HashMap;
use serde::Deserialize;
use serde_json::value::RawValue;
use skep_base::text::truncate_message;
use skep_cluster::{
    EndpointMode, EngineTaskCounts, FailureAction, Mode, NetworkId, Port, PublishMode, STACK_LABEL,
    Service, ServiceId, UpdateConfig, UpdateState, UpdateStatus, wiring::ContainerWiring,
};

use super::{
    DecodedList, Labels, MAX_TASK_COUNT, Text, WireVersion, check_id, duration_from_nanos,
    identity::{ObjectIdentity, stack_of},
    labels, list, or_default, parse_leading_value,
    template::{WireAttachment, WireReferences, WireTemplate, parse_or_default},
};
use crate::DecodeError;

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireService<'a> {
    #[serde(rename = "ID", borrow)]
    id: Text<'a>,
    version: WireVersion,
    #[serde(borrow)]
    created_at: Text<'a>,
    #[serde(borrow)]
    updated_at: Text<'a>,
    #[serde(borrow)]
    spec: Option<&'a RawValue>,
    #[serde(borrow)]
    previous_spec: Option<&'a RawValue>,
    #[serde(borrow, deserialize_with = "or_default")]
    endpoint: WireEndpoint<'a>,
    #[serde(borrow)]
    update_status: Option<WireUpdateStatus<'a>>,
    service_status: Option<WireCounts>,
    #[serde(deserialize_with = "or_default")]
    job_status: WireJob,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireJob {
    #[serde(deserialize_with = "or_default")]
    job_iteration: WireVersion,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireServiceSpec<'a> {
    #[serde(borrow)]
    name: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    labels: Labels<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    task_template: WireTemplate<'a>,
    #[serde(borrow)]
    mode: Option<&'a RawValue>,
    #[serde(borrow)]
    update_config: Option<WireUpdateConfig<'a>>,
    #[serde(borrow, deserialize_with = "or_default")]
    endpoint_spec: WireEndpoint<'a>,
    /// The deprecated location of `TaskTemplate.Networks`, which old clients still use.
    #[serde(borrow)]
    networks: Option<&'a RawValue>,
}

impl<'a> WireServiceSpec<'a> {
    /// Returns the service's network attachments.
    fn attachments(&self) -> Vec<WireAttachment<'a>> {
        let from_template: Vec<WireAttachment<'_>> = parse_or_default(self.task_template.networks);
        if from_template.is_empty() { parse_or_default(self.networks) } else { from_template }
    }

    /// Returns the IDs of the networks, secrets and configs that the spec references.
    fn referenced_ids(&self) -> Vec<Arc<str>> {
        let references: WireReferences<'_> = parse_or_default(self.task_template.container_spec);
        let networks = self.attachments();
        let networks = networks.iter().map(|attachment| Arc::from(&*attachment.target));
        let secrets = references.secrets().into_iter().map(|secret| secret.id.as_str().into());
        let configs = references.configs().into_iter().map(|config| config.id.as_str().into());
        networks.chain(secrets).chain(configs).collect()
    }
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireUpdateConfig<'a> {
    parallelism: u64,
    delay: i64,
    monitor: i64,
    #[serde(borrow)]
    failure_action: Text<'a>,
    #[serde(borrow)]
    order: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireEndpoint<'a> {
    #[serde(borrow)]
    mode: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    ports: Vec<WirePort<'a>>,
    #[serde(rename = "VirtualIPs", borrow, deserialize_with = "or_default")]
    virtual_ips: Vec<WireVip<'a>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireVip<'a> {
    #[serde(rename = "NetworkID", borrow)]
    network_id: Text<'a>,
    #[serde(borrow)]
    addr: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WirePort<'a> {
    #[serde(borrow)]
    protocol: Text<'a>,
    target_port: u32,
    published_port: u32,
    #[serde(borrow)]
    publish_mode: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireUpdateStatus<'a> {
    #[serde(borrow)]
    state: Text<'a>,
    #[serde(borrow)]
    message: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    started_at: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    completed_at: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireCounts {
    running_tasks: u64,
    desired_tasks: u64,
    completed_tasks: u64,
}

impl WireCounts {
    fn to_model(&self) -> EngineTaskCounts {
        EngineTaskCounts {
            running: self.running_tasks.min(MAX_TASK_COUNT),
            desired: self.desired_tasks.min(MAX_TASK_COUNT),
            completed: self.completed_tasks.min(MAX_TASK_COUNT),
        }
    }
}

/// Parses a service mode such as `{"Replicated":{"Replicas":3}}`. The only key is the mode's name.
fn mode(raw: Option<&RawValue>) -> Result<Mode, serde_json::Error> {
    #[derive(Deserialize, Default)]
    #[serde(rename_all = "PascalCase", default)]
    struct ModeFields {
        replicas: Option<u64>,
        max_concurrent: Option<u64>,
        total_completions: Option<u64>,
    }
    let read: Option<BTreeMap<String, Option<ModeFields>>> =
        raw.map(|r| serde_json::from_str(r.get())).transpose()?;
    let Some((name, fields)) = read.and_then(|m| m.into_iter().next()) else {
        return Ok(Mode::Other("unknown".into()));
    };
    let fields = fields.unwrap_or_default();
    let tasks = |count: Option<u64>| count.unwrap_or(1).min(MAX_TASK_COUNT);
    Ok(match name.as_str() {
        "Replicated" => Mode::Replicated(tasks(fields.replicas)),
        "Global" => Mode::Global,
        "ReplicatedJob" => {
            let total = tasks(fields.total_completions.or(fields.max_concurrent));
            Mode::ReplicatedJob { concurrent: tasks(fields.max_concurrent), total }
        }
        "GlobalJob" => Mode::GlobalJob,
        other => Mode::Other(other.into()),
    })
}

fn update_config(wire: &WireUpdateConfig<'_>) -> UpdateConfig {
    let default = UpdateConfig::default();
    UpdateConfig {
        parallelism: wire.parallelism,
        delay: duration_from_nanos(wire.delay),
        monitor: if wire.monitor > 0 { duration_from_nanos(wire.monitor) } else { default.monitor },
        on_failure: match &*wire.failure_action {
            "" => default.on_failure,
            word => FailureAction::from_api(word),
        },
        order: if wire.order.is_empty() { default.order } else { (*wire.order).into() },
    }
}

impl TryFrom<WireService<'_>> for Service {
    type Error = serde_json::Error;

    fn try_from(wire: WireService<'_>) -> Result<Self, Self::Error> {
        check_id(&wire.id)?;
        let spec: WireServiceSpec<'_> =
            wire.spec.map(|raw| serde_json::from_str(raw.get())).transpose()?.unwrap_or_default();
        // The engine never creates a service without a name.
        if spec.name.is_empty() {
            return Err(serde::de::Error::custom("missing name"));
        }
        let template = &spec.task_template;
        let references: WireReferences<'_> = parse_or_default(template.container_spec);
        let task = template.to_model();
        let joins = spec.attachments();
        let alias = |attachment: &WireAttachment<'_>, alias: &str| {
            (NetworkId::from(&*attachment.target), alias.into())
        };
        let previous_spec =
            wire.previous_spec.map(|raw| parse_or_default::<WireServiceSpec<'_>>(Some(raw)));
        // The endpoint lists the allocated ports and the spec lists the requested ones. Host-mode
        // ports appear in both.
        let ports = if wire.endpoint.ports.is_empty() {
            &spec.endpoint_spec.ports
        } else {
            &wire.endpoint.ports
        };
        Ok(Self {
            id: ServiceId::from(&*wire.id),
            version: wire.version.index,
            name: truncate_message(&spec.name).into(),
            stack: spec.labels.get(STACK_LABEL).map(|s| (&**s).into()),
            labels: labels(&spec.labels),
            mode: mode(spec.mode)?,
            image: task.image,
            ports: ports
                .iter()
                .map(|p| Port {
                    protocol: (*p.protocol).into(),
                    target: p.target_port,
                    published: p.published_port,
                    mode: PublishMode::from_api(&p.publish_mode),
                })
                .collect(),
            update: wire.update_status.filter(|u| !u.state.is_empty()).map(|u| UpdateStatus {
                state: UpdateState::from_api(&u.state),
                message: truncate_message(&u.message).into(),
                started: u.started_at.time(),
                completed: u.completed_at.time(),
            }),
            update_config: spec.update_config.as_ref().map(update_config).unwrap_or_default(),
            constraints: task.constraints,
            max_per_node: task.max_per_node,
            reserved: task.reserved,
            limits: task.limits,
            networks: joins.iter().map(|attachment| NetworkId::from(&*attachment.target)).collect(),
            aliases: joins
                .iter()
                .flat_map(|attachment| {
                    attachment.aliases.iter().map(|name| alias(attachment, name))
                })
                .collect(),
            wiring: template.container_spec.map(ContainerWiring::read).unwrap_or_default().into(),
            endpoint_mode: match &*spec.endpoint_spec.mode {
                "" => EndpointMode::Vip,
                word => EndpointMode::from_api(word),
            },
            vips: wire
                .endpoint
                .virtual_ips
                .iter()
                .filter(|vip| !vip.addr.is_empty())
                .map(|vip| (NetworkId::from(&*vip.network_id), (*vip.addr).into()))
                .collect(),
            secrets: references.secrets(),
            configs: references.configs(),
            mounts: task.mounts,
            health_check: references.healthcheck.is_set(),
            restart: task.restart,
            platforms: task.platforms,
            spec: wire.spec.map_or("", RawValue::get).into(),
            previous: wire
                .previous_spec
                .map(RawValue::get)
                .filter(|s| *s != "null")
                .map(Into::into),
            previous_template: previous_spec.as_ref().map(|spec| spec.task_template.fingerprint()),
            previous_references: previous_spec
                .as_ref()
                .map(WireServiceSpec::referenced_ids)
                .unwrap_or_default(),
            log_driver: task.log_driver,
            template: task.template,
            job_iteration: wire.job_status.job_iteration.index,
            counts: wire.service_status.as_ref().map(WireCounts::to_model),
            is_unreadable: false,
            created: wire.created_at.time(),
            updated: wire.updated_at.time(),
        })
    }
}

/// Decodes successive service lists. Services that haven't changed since the previous list are
/// reused without parsing their specs again.
#[derive(Debug, Default)]
pub struct ServiceReader {
    cached: HashMap<ServiceId, Arc<Service>>,
}

impl ServiceReader {
    /// Decodes a full list. Services without task counts keep the counts from the previous list.
    ///
    /// # Errors
    /// Fails if the response is not a JSON array.
    pub fn read(&mut self, json: &[u8]) -> Result<DecodedList<Arc<Service>>, DecodeError> {
        let services = self.decode(json)?;
        // Cache unreadable services too, to preserve their counts. They are always decoded again.
        self.cached = services.iter().map(|s| (s.id.clone(), Arc::clone(s))).collect();
        Ok(services)
    }

    fn decode(&self, json: &[u8]) -> Result<DecodedList<Arc<Service>>, DecodeError> {
        let mut unreadable = Vec::new();
        let read = |text: &str| {
            let (head, length) = parse_leading_value::<WireServiceHeader<'_>>(text)?;
            let cached = self.cached.get(&*head.id);
            let counts = head
                .service_status
                .as_ref()
                .map(WireCounts::to_model)
                .or(cached.and_then(|k| k.counts));
            let service = match cached {
                // An unchanged version (the Raft index) means that only the counts can differ.
                Some(cached) if cached.version == head.version.index && !cached.is_unreadable => {
                    if cached.counts == counts {
                        Arc::clone(cached)
                    } else {
                        Arc::new(Service { counts, ..Service::clone(cached) })
                    }
                }
                _ => {
                    let (wire, _) = parse_leading_value::<WireService<'_>>(text)?;
                    Arc::new(Service { counts, ..Service::try_from(wire)? })
                }
            };
            Ok((service, length))
        };
        let mut services = list(json, read, |text| {
            let ObjectIdentity { id, name } = ObjectIdentity::read(text, "Spec.Name")?;
            let head = parse_leading_value::<WireServiceHeader<'_>>(text)
                .ok()
                .and_then(|(head, _)| head.service_status);
            let id = ServiceId::from(&*id);
            let counts = head.map(|counts| counts.to_model());
            let counts = counts.or_else(|| self.cached.get(&id).and_then(|cached| cached.counts));
            let service = Service::unreadable(id, Arc::clone(&name), counts);
            unreadable.push(Arc::new(Service { stack: stack_of(text), ..service }));
            Some(name)
        })?;
        services.items.append(&mut unreadable);
        Ok(services)
    }

    /// Returns true if any services have been decoded and cached.
    pub fn has_read(&self) -> bool {
        !self.cached.is_empty()
    }

    /// Merges a partial list into the cached services and returns all of them.
    ///
    /// # Errors
    /// See [`ServiceReader::read`].
    pub fn read_partial(&mut self, json: &[u8]) -> Result<DecodedList<Arc<Service>>, DecodeError> {
        let changed = self.decode(json)?;
        self.cached.extend(changed.iter().map(|s| (s.id.clone(), Arc::clone(s))));
        Ok(DecodedList { items: self.all(), ..changed })
    }

    /// Drops the `removed` services and returns the rest. Returns `None` if no list has been read
    /// yet, for example after a truncated response.
    pub fn remove_services(&mut self, removed: &HashSet<ServiceId>) -> Option<Vec<Arc<Service>>> {
        let has_read = self.has_read();
        self.cached.retain(|id, _| !removed.contains(id));
        has_read.then(|| self.all())
    }

    fn all(&self) -> Vec<Arc<Service>> {
        self.cached.values().cloned().collect()
    }
}

/// The fields needed to decide whether a service must be decoded again.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireServiceHeader<'a> {
    #[serde(rename = "ID", borrow)]
    id: Text<'a>,
    version: WireVersion,
    service_status: Option<WireCounts>,
}

/// Decodes a single service.
pub fn decode_service(json: &[u8]) -> serde_json::Result<Service> {
    serde_json::from_slice::<WireService<'_>>(json).and_then(Service::try_from)
}
