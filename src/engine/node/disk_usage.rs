//! Measures what Docker stores on a node, and prunes the node's build cache.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use bollard::models::ContainerSummary;
use bytes::Bytes;
use serde::Deserialize;
use skep_base::{sort::SharedSort, text::truncate_message};
use skep_cluster::{
    Timestamp,
    hosts::{CacheRecord, DiskScope, DiskUsage, LARGE_LOG_BYTES, LogOwner, LogUsage, sum_bytes},
};

use super::{NodeInfo, host_metrics, storage::DISK_TIMEOUT};
use crate::{
    client::Engine,
    error::Result,
    gate::Limits,
    lists::percent_encode,
    probe::{PROBE_TIMEOUT, parse_api_version},
};

/// The first API version (Engine 23) that can measure only some kinds of data.
const TYPE_FILTER_API: (u32, u32) = (1, 42);
/// The maximum number of large logs per node whose rotation is checked.
const MAX_INSPECTED_LOGS: usize = 10;
const SERVICE_LABEL: &str = "com.docker.swarm.service.name";

/// The response to `GET /system/df`, in the formats before and after API 1.52.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireDiskUsage {
    layers_size: Option<i64>,
    images: Option<Vec<WireImage>>,
    containers: Option<Vec<WireContainer>>,
    volumes: Option<Vec<WireVolume>>,
    build_cache: Option<Vec<WireCacheRecord>>,
    #[serde(alias = "ImagesUsage")]
    image_usage: Option<WireUsage<WireImage>>,
    #[serde(alias = "ContainersUsage")]
    container_usage: Option<WireUsage<WireContainer>>,
    #[serde(alias = "VolumesUsage")]
    volume_usage: Option<WireUsage<WireVolume>>,
    build_cache_usage: Option<WireUsage<WireCacheRecord>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireUsage<T> {
    total_size: Option<i64>,
    items: Option<Vec<T>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireImage {
    size: i64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireContainer {
    id: String,
    size_rw: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireVolume {
    name: String,
    usage_data: Option<WireUsageData>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireUsageData {
    /// The size in bytes, or -1 if the driver can't measure it.
    size: i64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireCacheRecord {
    size: i64,
    in_use: bool,
    shared: bool,
    created_at: Option<String>,
    last_used_at: Option<String>,
}

/// Returns the objects of one kind from whichever format has them.
fn items<'w, T>(new: &'w Option<WireUsage<T>>, old: &'w Option<Vec<T>>) -> &'w [T] {
    new.as_ref().and_then(|usage| usage.items.as_deref()).or(old.as_deref()).unwrap_or_default()
}

fn bytes(size: i64) -> u64 {
    u64::try_from(size).unwrap_or(0)
}

impl WireDiskUsage {
    /// The sum of the images counts shared layers repeatedly, and the engine's total includes the
    /// build cache on the containerd store. The smaller of the two is therefore
    /// the better estimate.
    fn image_size(&self) -> u64 {
        let images = items(&self.image_usage, &self.images);
        let sum = sum_bytes(images.iter().map(|image| bytes(image.size)));
        let total = self.image_usage.as_ref().and_then(|usage| usage.total_size);
        total.or(self.layers_size).map_or(sum, |total| bytes(total).min(sum))
    }

    fn writable_size(&self) -> u64 {
        let containers = items(&self.container_usage, &self.containers);
        sum_bytes(containers.iter().map(|container| bytes(container.size_rw)))
    }

    fn container_sizes(&self) -> HashMap<String, u64> {
        let containers = items(&self.container_usage, &self.containers).iter();
        containers.map(|container| (container.id.clone(), bytes(container.size_rw))).collect()
    }

    fn volume_sizes(&self) -> HashMap<String, u64> {
        let sizes = items(&self.volume_usage, &self.volumes).iter().filter_map(|volume| {
            Some((volume.name.clone(), u64::try_from(volume.usage_data.as_ref()?.size).ok()?))
        });
        sizes.collect()
    }

    fn cache_records(&self) -> Vec<CacheRecord> {
        let record = |wire: &WireCacheRecord| CacheRecord {
            size: if wire.shared { 0 } else { bytes(wire.size) },
            is_in_use: wire.in_use,
            last_used: wire
                .last_used_at
                .as_deref()
                .or(wire.created_at.as_deref())
                .and_then(Timestamp::parse),
        };
        items(&self.build_cache_usage, &self.build_cache).iter().map(record).collect()
    }
}

impl Engine {
    /// Measures the data on this node, whose identity is `info`.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn disk_usage(&self, info: &NodeInfo, scope: DiskScope) -> Result<DiskUsage> {
        let has_filter = parse_api_version(self.api()) >= Some(TYPE_FILTER_API);
        let measured = match scope {
            DiskScope::Quick if !has_filter => None,
            DiskScope::Quick | DiskScope::BuildCache => {
                Some(self.system_df("&type=build-cache").await?)
            }
            DiskScope::Full => Some(self.system_df("").await?),
        };
        let full = measured.as_ref().filter(|_| scope == DiskScope::Full);
        let log_sizes = host_metrics::log_sizes(self, info).await;
        let logs = match &log_sizes {
            Ok(sizes) => Ok(self.log_usage(sizes).await?),
            Err(reason) => Err(truncate_message(reason).into_owned()),
        };
        Ok(DiskUsage {
            images: full.map(WireDiskUsage::image_size),
            volumes: full.map(|usage| sum_bytes(usage.volume_sizes().into_values())),
            volume_sizes: full.map(WireDiskUsage::volume_sizes).unwrap_or_default(),
            writable_layers: full.map(WireDiskUsage::writable_size),
            container_sizes: full.map(WireDiskUsage::container_sizes).unwrap_or_default(),
            log_sizes: log_sizes.unwrap_or_default(),
            build_cache: measured.as_ref().map(WireDiskUsage::cache_records),
            logs,
        })
    }

    /// Measures the volumes, and returns their sizes by name.
    pub(super) async fn volume_sizes(&self) -> Result<HashMap<String, u64>> {
        Ok(self.system_df("&type=volume").await?.volume_sizes())
    }

    /// bollard can't be used, because it decodes only the response format of API 1.52 and later.
    async fn system_df(&self, filter: &str) -> Result<WireDiskUsage> {
        let path = format!("/system/df?verbose=1{filter}");
        let body = self.get(&path, DISK_TIMEOUT, Limits::BUFFERED).await?.read_body().await?;
        serde_json::from_slice(&body)
            .map_err(|error| self.invalid_response("/system/df", &error.to_string()))
    }

    /// Adds up the logs of each service. `sizes` has the bytes by short container ID.
    async fn log_usage(&self, sizes: &HashMap<String, u64>) -> Result<Vec<LogUsage>> {
        // The engine lists the newest first, so each log is paired with its
        // owner's newest container.
        let mut logs: Vec<(LogUsage, String)> = Vec::new();
        for container in self.container_summaries().await? {
            let owner = log_owner(&container);
            let id = container.id.unwrap_or_default();
            let size = id.get(..12).and_then(|id| sizes.get(id)).copied().unwrap_or(0);
            match logs.iter_mut().find(|(log, _)| log.owner == owner) {
                Some((log, _)) => log.size = log.size.saturating_add(size),
                None => logs.push((LogUsage { owner, size, needs_rotation: false }, id)),
            }
        }
        logs.retain(|(log, _)| log.size > 0);
        logs.shared_sort_by_key(|(log, _)| Reverse(log.size));
        let large = logs.iter_mut().filter(|(log, _)| log.size >= LARGE_LOG_BYTES);
        for (log, container) in large.take(MAX_INSPECTED_LOGS) {
            log.needs_rotation = self.has_unlimited_log(container).await?;
        }
        Ok(logs.into_iter().map(|(log, _)| log).collect())
    }

    /// Returns true if the container's log is not rotated. The container's options include the
    /// daemon's defaults, and only `json-file` has no limit of its own.
    async fn has_unlimited_log(&self, container: &str) -> Result<bool> {
        let details = match self.container_details(container, PROBE_TIMEOUT).await {
            Err(error) if error.is_container_not_found() => return Ok(false),
            details => details?,
        };
        let log = details.host_config.and_then(|config| config.log_config).unwrap_or_default();
        let has_limit = log.config.is_some_and(|options| options.contains_key("max-size"));
        Ok(log.typ.as_deref() == Some("json-file") && !has_limit)
    }

    /// Removes the build cache records that have not been used for `unused_for`.
    ///
    /// # Errors
    /// Fails without a cleanup grant, or if the engine rejects the request.
    pub async fn prune_build_cache(&self, unused_for: Duration) -> Result<()> {
        let filters = format!(r#"{{"until":{{"{}s":true}}}}"#, unused_for.as_secs());
        let path = format!("/build/prune?all=1&filters={}", percent_encode(&filters));
        self.post(&path, Bytes::new(), DISK_TIMEOUT).await.map(drop)
    }
}

fn log_owner(container: &ContainerSummary) -> LogOwner {
    if let Some(service) = container.labels.as_ref().and_then(|labels| labels.get(SERVICE_LABEL)) {
        return LogOwner::Service(truncate_message(service).into());
    }
    let name = container.names.iter().flatten().next().map_or("", String::as_str);
    LogOwner::Container(truncate_message(name.trim_start_matches('/')).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_sizes_are_read_from_both_response_formats() {
        let items = r#"[{"Name":"a","UsageData":{"Size":7}},{"Name":"b","UsageData":{"Size":-1}}]"#;
        for json in [
            format!(r#"{{"Volumes":{items}}}"#),
            format!(r#"{{"VolumeUsage":{{"Items":{items}}}}}"#),
            format!(r#"{{"VolumesUsage":{{"TotalCount":2}},"Volumes":{items}}}"#),
        ] {
            let usage: WireDiskUsage = serde_json::from_str(&json).unwrap();
            assert_eq!(usage.volume_sizes(), HashMap::from([("a".to_owned(), 7)]), "{json}");
        }
    }
}
