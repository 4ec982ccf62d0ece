//! Decodes the task template, which has the same format in services and tasks.

use std::{borrow::Cow, sync::Arc, time::Duration};

use serde::Deserialize;
use serde_json::value::RawValue;
use skep_cluster::{
    ConfigId, HealthCheck, Mount, NetworkId, Platform, Reference, RestartCondition, RestartPolicy,
    SecretId, TaskHealthCheck, TaskSpec, spec::TemplateParts, volumes::Storage,
};

use super::{Text, WireDriver, WireResourceAmounts, duration_from_nanos, or_default};

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireResources {
    #[serde(deserialize_with = "or_default")]
    pub limits: WireResourceAmounts,
    #[serde(deserialize_with = "or_default")]
    pub reservations: WireResourceAmounts,
}

/// A service's `TaskTemplate` or a task's `Spec`.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireTemplate<'a> {
    #[serde(borrow)]
    pub container_spec: Option<&'a RawValue>,
    #[serde(borrow)]
    resources: Option<&'a RawValue>,
    #[serde(borrow)]
    pub restart_policy: Option<&'a RawValue>,
    #[serde(borrow)]
    pub networks: Option<&'a RawValue>,
    #[serde(borrow)]
    pub log_driver: Option<&'a RawValue>,
    pub force_update: u64,
    #[serde(borrow, deserialize_with = "or_default")]
    pub placement: WirePlacement<'a>,
}

impl WireTemplate<'_> {
    /// Returns a hash used to check whether a task matches its service's current template.
    pub fn fingerprint(&self) -> u64 {
        let parts = TemplateParts {
            container_spec: self.container_spec,
            resources: self.resources,
            restart_policy: self.restart_policy,
            networks: self.networks,
            log_driver: self.log_driver,
            force_update: self.force_update,
        };
        parts.fingerprint()
    }

    pub fn container(&self) -> WireContainer<'_> {
        parse_or_default(self.container_spec)
    }

    /// Returns the name of the log driver, if one is set.
    pub fn log_driver_name(&self) -> Option<Arc<str>> {
        let driver: WireDriver<'_> = parse_or_default(self.log_driver);
        (!driver.name.is_empty()).then(|| (*driver.name).into())
    }

    pub fn resources(&self) -> WireResources {
        parse_or_default(self.resources)
    }

    /// Converts the template to a [`TaskSpec`].
    pub fn to_model(&self) -> TaskSpec {
        let resources = self.resources();
        let restart: WireRestart<'_> = parse_or_default(self.restart_policy);
        let references: WireReferences<'_> = parse_or_default(self.container_spec);
        let networks: Vec<WireAttachment<'_>> = parse_or_default(self.networks);
        let container = self.container();
        TaskSpec {
            image: (*container.image).into(),
            health: container.healthcheck.to_model(),
            stop_grace: container.stop_grace(),
            reserved: resources.reservations.to_model(),
            limits: resources.limits.to_model(),
            constraints: self.placement.constraints.iter().map(|c| (&**c).into()).collect(),
            max_per_node: self.placement.max_replicas,
            platforms: self.placement.platforms.iter().map(WirePlatform::to_model).collect(),
            mounts: references.mounts.iter().map(WireMount::to_model).collect(),
            networks: networks.iter().map(|n| NetworkId::from(&*n.target)).collect(),
            log_driver: self.log_driver_name(),
            restart: restart.to_model(),
            template: self.fingerprint(),
            json: Default::default(),
        }
    }
}

/// Parses a raw JSON value, falling back to the default if it is missing or invalid.
pub(super) fn parse_or_default<'a, T: Default + Deserialize<'a>>(
    raw_json: Option<&'a RawValue>,
) -> T {
    raw_json.and_then(|raw| serde_json::from_str(raw.get()).ok()).unwrap_or_default()
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireContainer<'a> {
    #[serde(borrow)]
    pub image: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    pub healthcheck: WireHealth<'a>,
    stop_grace_period: Option<i64>,
}

impl WireContainer<'_> {
    /// Returns the stop grace period. The engine's default is
    /// 10s (swarmkit `api/defaults/service.go`).
    pub fn stop_grace(&self) -> Duration {
        self.stop_grace_period.map_or(Duration::from_secs(10), duration_from_nanos)
    }
}

/// Secrets, configs, mounts and the health check of a container.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireReferences<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    secrets: Vec<WireReference<'a>>,
    #[serde(borrow, deserialize_with = "or_default")]
    configs: Vec<WireReference<'a>>,
    #[serde(borrow, deserialize_with = "or_default")]
    privileges: WirePrivileges<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    pub mounts: Vec<WireMount<'a>>,
    #[serde(borrow, deserialize_with = "or_default")]
    pub healthcheck: WireHealth<'a>,
}

impl WireReferences<'_> {
    pub fn secrets(&self) -> Vec<Reference<SecretId>> {
        self.secrets.iter().filter_map(WireReference::to_model).collect()
    }

    /// Returns the referenced configs, including the one that holds the credential spec, if any.
    pub fn configs(&self) -> Vec<Reference<ConfigId>> {
        let credentials = &*self.privileges.credential_spec.config;
        let credentials = (!credentials.is_empty()).then(|| {
            let id = ConfigId::from(credentials);
            let named = self.configs.iter().find(|config| *config.id == *credentials);
            Reference { name: named.map_or(credentials, |config| &*config.name).into(), id }
        });
        let mut all: Vec<_> = self.configs.iter().filter_map(WireReference::to_model).collect();
        all.extend(
            credentials.filter(|reference| all.iter().all(|existing| existing.id != reference.id)),
        );
        all
    }
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WirePrivileges<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    credential_spec: WireCredentials<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireCredentials<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    config: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireHealth<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    test: Vec<Cow<'a, str>>,
    interval: i64,
    retries: i64,
    start_period: i64,
    start_interval: i64,
}

impl WireHealth<'_> {
    /// Returns true if a health check command is set. `["NONE"]` disables the image's check.
    pub fn is_set(&self) -> bool {
        self.test.first().is_some_and(|kind| kind != "NONE")
    }

    /// Converts the health check settings, treating 0 as the default. Timing overrides for the
    /// image's check count as a custom check.
    pub fn to_model(&self) -> TaskHealthCheck {
        let has_overrides = self.interval != 0 || self.retries != 0 || self.start_period != 0;
        let default = HealthCheck::DEFAULT;
        if !self.test.is_empty() && !self.is_set() {
            return TaskHealthCheck::Disabled;
        }
        if self.test.is_empty() && !has_overrides {
            return TaskHealthCheck::Inherited;
        }
        TaskHealthCheck::Defined(HealthCheck {
            interval: if self.interval > 0 {
                duration_from_nanos(self.interval)
            } else {
                default.interval
            },
            retries: u32::try_from(self.retries).ok().filter(|n| *n > 0).unwrap_or(default.retries),
            start_period: duration_from_nanos(self.start_period),
            start_interval: duration_from_nanos(self.start_interval),
        })
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireReference<'a> {
    #[serde(borrow, alias = "SecretID", alias = "ConfigID")]
    id: Text<'a>,
    #[serde(borrow, alias = "SecretName", alias = "ConfigName")]
    name: Text<'a>,
}

impl WireReference<'_> {
    fn to_model<Id: for<'i> From<&'i str>>(&self) -> Option<Reference<Id>> {
        (!self.id.is_empty())
            .then(|| Reference { id: (&*self.id).into(), name: (*self.name).into() })
    }
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireMount<'a> {
    #[serde(rename = "Type", borrow)]
    pub kind: Text<'a>,
    #[serde(borrow)]
    pub source: Text<'a>,
    #[serde(borrow)]
    pub target: Text<'a>,
    pub read_only: bool,
    #[serde(borrow, deserialize_with = "or_default")]
    pub volume_options: WireVolume<'a>,
    #[serde(deserialize_with = "or_default")]
    bind_options: WireBind,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireBind {
    create_mountpoint: bool,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireVolume<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    driver_config: WireVolumeDriver<'a>,
    #[serde(borrow)]
    subpath: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireVolumeDriver<'a> {
    #[serde(borrow)]
    name: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    options: WireVolumeOptions<'a>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireVolumeOptions<'a> {
    #[serde(rename = "type", borrow)]
    filesystem: Text<'a>,
    #[serde(borrow)]
    device: Text<'a>,
    #[serde(rename = "o", borrow)]
    mount_options: Text<'a>,
}

impl WireMount<'_> {
    pub fn to_model(&self) -> Mount {
        let driver = &self.volume_options.driver_config;
        Mount {
            kind: (*self.kind).into(),
            source: (*self.source).into(),
            target: (*self.target).into(),
            read_only: self.read_only,
            driver: (*driver.name).into(),
            filesystem: driver.options.filesystem.to_ascii_lowercase().into(),
            device: Storage::device(&driver.options.device, &driver.options.mount_options).into(),
            subpath: (*self.volume_options.subpath).into(),
            creates_source: self.bind_options.create_mountpoint,
        }
    }
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireAttachment<'a> {
    #[serde(borrow)]
    pub target: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    pub aliases: Vec<Cow<'a, str>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WirePlatform<'a> {
    #[serde(borrow)]
    pub architecture: Text<'a>,
    #[serde(rename = "OS", borrow)]
    pub os: Text<'a>,
}

impl WirePlatform<'_> {
    pub fn to_model(&self) -> Platform {
        Platform { os: (*self.os).into(), arch: (*self.architecture).into() }
    }
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WireRestart<'a> {
    #[serde(borrow)]
    condition: Text<'a>,
    delay: Option<i64>,
    max_attempts: u64,
    window: i64,
}

impl WireRestart<'_> {
    pub fn to_model(&self) -> RestartPolicy {
        let default = RestartPolicy::default();
        RestartPolicy {
            condition: match &*self.condition {
                "" => default.condition,
                word => RestartCondition::from_api(word),
            },
            delay: self.delay.map_or(default.delay, duration_from_nanos),
            max_attempts: self.max_attempts,
            window: duration_from_nanos(self.window),
        }
    }
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct WirePlacement<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    pub platforms: Vec<WirePlatform<'a>>,
    #[serde(borrow, deserialize_with = "or_default")]
    pub constraints: Vec<Cow<'a, str>>,
    pub max_replicas: u64,
}
