//! The requests that copy volumes and images: helper containers, new volumes and image archives.

use std::{collections::BTreeMap, io, time::Duration};

use bytes::Bytes;
use hyper::Method;
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::{Value, json};
use skep_base::text::truncate_message;
use skep_cluster::{
    Timestamp,
    volumes::{EngineSetup, ImageBuild, Provider, Storage, VolumeCopy, VolumeUser},
};
use tokio::sync::mpsc;

use super::{WireNodeInfo, archive::ArchiveStream};
use crate::{
    client::Engine,
    error::{EngineError, Result},
    gate::Limits,
    lists::percent_encode,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the first byte of an image. The engine writes the whole archive to disk first.
const SAVE_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// The directory in which a helper container has its volume.
pub const HELPER_MOUNT: &str = "skep-volume";
/// The label of a helper container. Its value identifies the process that created the container.
pub(super) const HELPER_LABEL: &str = "skep.helper";
/// The image of helper containers. It has no files.
const HELPER_IMAGE: &str = "skep-helper:empty";
/// The maximum number of attempts to import the helper image. Another transfer's cleanup can remove
/// the image before a container uses it.
const MAX_HELPER_IMPORTS: usize = 8;
/// A tar archive without entries.
const EMPTY_ARCHIVE: [u8; 1024] = [0; 1024];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireVolumes {
    volumes: Option<Vec<WireVolume>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireVolume {
    name: String,
    driver: String,
    mountpoint: Option<String>,
    created_at: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    options: Option<BTreeMap<String, String>>,
    cluster_volume: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireContainer {
    id: String,
    names: Option<Vec<String>>,
    state: String,
    labels: Option<BTreeMap<String, String>>,
    mounts: Option<Vec<WireMount>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireMount {
    name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct WireImage {
    created: String,
    os: String,
    architecture: String,
    size: u64,
    #[serde(rename = "RootFS")]
    root: WireRoot,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct WireRoot {
    layers: Vec<String>,
}

/// One line of the response to a load or an import.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WireProgress {
    error_detail: Option<WireError>,
    stream: Option<String>,
}

#[derive(Deserialize)]
struct WireError {
    message: String,
}

impl WireVolume {
    fn is_plain(&self) -> bool {
        self.driver == "local" && self.options.as_ref().is_none_or(BTreeMap::is_empty)
    }

    fn provider(&self) -> Provider {
        if self.cluster_volume.is_some() {
            Provider::Cluster
        } else if self.driver == "local" {
            Provider::Engine
        } else {
            Provider::Plugin
        }
    }

    fn storage(&self) -> Storage {
        let option =
            |key| self.options.as_ref().and_then(|o| o.get(key)).map_or("", String::as_str);
        let device = Storage::device(option("device"), option("o"));
        Storage::of_volume(&self.name, &self.driver, &option("type").to_ascii_lowercase(), &device)
    }
}

impl WireContainer {
    fn to_user(&self) -> VolumeUser {
        let label = |key: &str| self.labels.as_ref()?.get(key);
        let name = self.names.iter().flatten().next().unwrap_or(&self.id);
        VolumeUser {
            id: self.id.clone(),
            name: truncate_message(name.trim_start_matches('/')).into_owned(),
            is_running: !matches!(&*self.state, "created" | "exited" | "dead" | "removing"),
            service: label("com.docker.swarm.service.id").map(|id| id.as_str().into()),
            helper_owner: label(HELPER_LABEL).cloned(),
        }
    }
}

impl Engine {
    async fn get_decoded<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let body = self.get(path, REQUEST_TIMEOUT, Limits::BUFFERED).await?.read_body().await?;
        serde_json::from_slice(&body).map_err(|e| self.invalid_response(path, &e.to_string()))
    }

    /// Lists the volumes on this node with the containers that mount each. Sizes are not measured.
    ///
    /// # Errors
    /// Fails if a request fails or a response is invalid.
    pub async fn volume_copies(&self) -> Result<Vec<VolumeCopy>> {
        let (mut volumes, containers): (_, Vec<WireContainer>) =
            tokio::try_join!(self.listed_volumes(), self.get_decoded("/containers/json?all=1"))?;
        let mut users: BTreeMap<&str, Vec<VolumeUser>> = BTreeMap::new();
        for container in &containers {
            for name in container.mounts.iter().flatten().filter_map(|m| m.name.as_deref()) {
                users.entry(name).or_default().push(container.to_user());
            }
        }
        for volume in &mut volumes {
            volume.users = users.remove(&*volume.name).unwrap_or_default();
        }
        Ok(volumes)
    }

    /// Lists the volumes on this node, without their users.
    pub(super) async fn listed_volumes(&self) -> Result<Vec<VolumeCopy>> {
        let listed: WireVolumes = self.get_decoded("/volumes").await?;
        let to_copy = |volume: WireVolume| VolumeCopy {
            provider: volume.provider(),
            is_plain: volume.is_plain(),
            storage: (!volume.is_plain()).then(|| volume.storage()),
            options: volume.options.unwrap_or_default(),
            mountpoint: volume.mountpoint,
            labels: volume.labels.unwrap_or_default(),
            created: volume.created_at.as_deref().and_then(Timestamp::parse),
            size: None,
            users: Vec::new(),
            name: volume.name,
        };
        Ok(listed.volumes.into_iter().flatten().map(to_copy).collect())
    }

    /// Reads the settings that affect a transfer.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn setup(&self) -> Result<EngineSetup> {
        Ok(self.get_decoded::<WireNodeInfo>("/info").await?.setup())
    }

    /// Creates a local volume. The engine also reports success if the name is taken.
    ///
    /// # Errors
    /// Fails if the engine rejects the request.
    pub async fn create_volume(&self, name: &str, labels: &BTreeMap<String, String>) -> Result<()> {
        let body = json!({ "Name": name, "Driver": "local", "Labels": labels });
        self.post("/volumes/create", body.to_string().into(), REQUEST_TIMEOUT).await.map(drop)
    }

    /// Creates a container that mounts `volume` at [`HELPER_MOUNT`], and returns its name. The
    /// engine creates the volume if it is missing.
    ///
    /// # Errors
    /// Fails if the engine rejects a request.
    pub async fn create_helper(&self, volume: &str, owner: &str, writes: bool) -> Result<String> {
        let config = json!({
            "Entrypoint": ["/none"],
            "HostConfig": { "NetworkMode": "none", "Mounts": [volume_mount(volume, writes)] },
        });
        let name = new_helper_name();
        self.create_named_helper(&name, config, owner).await.map(|()| name)
    }

    /// Creates the container `name` from the helper image, with the settings in `body`.
    pub(super) async fn create_named_helper(
        &self,
        name: &str,
        mut body: Value,
        owner: &str,
    ) -> Result<()> {
        if let Some(settings) = body.as_object_mut() {
            settings.insert("Image".into(), HELPER_IMAGE.into());
            settings.insert("Labels".into(), json!({ HELPER_LABEL: owner }));
        }
        let path = format!("/containers/create?name={name}");
        let create = || self.post(&path, body.to_string().into(), REQUEST_TIMEOUT);
        let mut created = create().await;
        for _ in 0..MAX_HELPER_IMPORTS {
            if !matches!(created, Err(EngineError::NotFound { .. })) {
                break;
            }
            self.import_helper_image().await?;
            created = create().await;
        }
        created.map(drop)
    }

    /// Imports the helper image, unless another task has just done so.
    async fn import_helper_image(&self) -> Result<()> {
        // Each of several concurrent imports would leave an image without a name.
        static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        let _turn = TURN.lock().await;
        if self.image_build(HELPER_IMAGE).await?.is_some() {
            return Ok(());
        }

        let import = format!("/images/create?fromSrc=-&repo={HELPER_IMAGE}");
        let archive = Bytes::from_static(&EMPTY_ARCHIVE);
        check_progress(&self.post(&import, archive, REQUEST_TIMEOUT).await?)
    }

    /// Removes the image of the helper containers.
    ///
    /// # Errors
    /// Fails if the image is missing, or if a helper still uses it.
    pub async fn remove_helper_image(&self) -> Result<()> {
        self.delete(&format!("/images/{HELPER_IMAGE}"), REQUEST_TIMEOUT).await
    }

    /// Removes a container that is not running, and keeps its volumes.
    ///
    /// # Errors
    /// Fails if the container is running. A missing container is not an error.
    pub async fn remove_container(&self, id: &str) -> Result<()> {
        match self.delete(&format!("/containers/{}", percent_encode(id)), REQUEST_TIMEOUT).await {
            Err(error) if error.is_container_not_found() => Ok(()),
            removed => removed,
        }
    }

    /// Returns the build that `image` names on this node, if any.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn image_build(&self, image: &str) -> Result<Option<ImageBuild>> {
        let path = format!("/images/{}/json", percent_encode(image));
        match self.get_decoded::<WireImage>(&path).await {
            Ok(image) => Ok(Some(ImageBuild {
                layers: image.root.layers,
                created: Timestamp::parse(&image.created),
                os: image.os,
                arch: image.architecture,
                size: image.size,
            })),
            Err(EngineError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Starts to download an image, as `docker save` does.
    ///
    /// # Errors
    /// Fails if the node does not have the image.
    pub async fn save_image(&self, image: &str) -> Result<ArchiveStream> {
        let path = format!("/images/get?names={}", percent_encode(image));
        Ok(ArchiveStream::new(self.get(&path, SAVE_TIMEOUT, Limits::STREAM).await?))
    }

    /// Loads the image archive that arrives on `chunks`. There is no timeout.
    ///
    /// # Errors
    /// Fails if the engine rejects the archive or the connection is lost.
    pub async fn load_image(&self, chunks: mpsc::Receiver<io::Result<Bytes>>) -> Result<()> {
        let path = "/images/load?quiet=1";
        let response = self.gate.send_archive(Method::POST, path, chunks).await?;
        check_progress(&response.read_body().await?)
    }
}

pub(super) fn new_helper_name() -> String {
    format!("skep-helper-{:016x}", fastrand::u64(..))
}

/// Returns the mount with which a helper container gets `volume`.
pub(super) fn volume_mount(volume: &str, writes: bool) -> Value {
    json!({
        "Type": "volume",
        "Source": volume,
        "Target": format!("/{HELPER_MOUNT}"),
        "ReadOnly": !writes,
        "VolumeOptions": { "NoCopy": true },
    })
}

/// Returns the error in a stream of progress messages. Its status is 200 even after a failure.
fn check_progress(body: &[u8]) -> Result<()> {
    let messages = serde_json::Deserializer::from_slice(body).into_iter::<WireProgress>();
    // The containerd image store reports this failure only as ordinary output.
    let error_in = |line: WireProgress| {
        let unpacking = line.stream.filter(|text| text.starts_with("Error unpacking image"));
        line.error_detail.map(|error| error.message).or(unpacking)
    };
    match messages.map_while(std::result::Result::ok).find_map(error_in) {
        Some(message) => {
            let message = truncate_message(message.trim_end()).into_owned();
            Err(EngineError::Api { request: String::new(), status: 500, message })
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_fails_if_any_line_of_its_successful_response_has_an_error() {
        let loaded = r#"{"stream":"Loaded image: app:1\n"}"#;
        assert!(check_progress(loaded.as_bytes()).is_ok());
        let failed = format!("{loaded}\r\n{}", r#"{"errorDetail":{"message":"no space"}}"#);
        assert!(matches!(check_progress(failed.as_bytes()), Err(EngineError::Api { .. })));
        let failed = format!("{loaded}{}", r#"{"stream":"Error unpacking image app:1: no space"}"#);
        assert!(matches!(check_progress(failed.as_bytes()), Err(EngineError::Api { .. })));
    }

    #[test]
    fn setup_shows_user_remapping_and_the_containerd_store() {
        let setup = |info| serde_json::from_value::<WireNodeInfo>(info).unwrap().setup();
        assert_eq!(setup(json!({ "SecurityOptions": ["name=rootless"] })), EngineSetup::default());
        let info = json!({
            "SecurityOptions": ["name=seccomp,profile=builtin", "name=userns"],
            "DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]],
        });
        assert_eq!(setup(info), EngineSetup { remaps_users: true, uses_containerd_store: true });
    }
}
