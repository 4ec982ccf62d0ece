//! Reads and writes the files of a container as tar archives.

use std::{io, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;
use tokio::sync::mpsc;

use crate::{
    client::Engine,
    error::Result,
    gate::{EngineResponse, Limits},
    lists::percent_encode,
};

/// The timeout for the response headers of a download.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// The header that describes the requested path.
const STAT_HEADER: &str = "X-Docker-Container-Path-Stat";

/// The attributes of a path in a container.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PathStat {
    pub size: u64,
    /// The mode in the format of Go's `fs.FileMode`.
    mode: u32,
    /// The absolute path that a symbolic link resolves to, or empty if the path is not a link.
    pub link_target: String,
}

impl PathStat {
    pub fn is_directory(&self) -> bool {
        self.mode & (1 << 31) != 0
    }
}

/// A tar archive that is being received. Dropping it ends the transfer.
pub struct ArchiveStream {
    pub stat: PathStat,
    response: EngineResponse,
}

impl ArchiveStream {
    /// Wraps an archive that is not a path in a container.
    pub(super) fn new(response: EngineResponse) -> Self {
        Self { stat: PathStat::default(), response }
    }

    /// Returns the next chunk, or `None` at the end of the archive.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        self.response.next_chunk().await
    }
}

fn archive_path(container: &str, path: &str) -> String {
    format!("/containers/{}/archive?path={}", percent_encode(container), percent_encode(path))
}

impl Engine {
    /// Starts to download `path` from a container on this node.
    ///
    /// # Errors
    /// Fails if the container or the path does not exist.
    pub async fn read_archive(&self, container: &str, path: &str) -> Result<ArchiveStream> {
        let response =
            self.get(&archive_path(container, path), OPEN_TIMEOUT, Limits::STREAM).await?;
        let json = STANDARD.decode(response.header(STAT_HEADER)).unwrap_or_default();
        match serde_json::from_slice(&json) {
            Ok(stat) => Ok(ArchiveStream { stat, response }),
            Err(_) => Err(response.invalid_response_error(format!("invalid {STAT_HEADER} header"))),
        }
    }

    /// Extracts the archive that arrives on `chunks` into an existing directory of a container on
    /// this node. An error on `chunks` aborts the request. There is no timeout.
    ///
    /// # Errors
    /// Fails if the engine rejects the archive or the connection is lost.
    pub async fn write_archive(
        &self,
        container: &str,
        directory: &str,
        chunks: mpsc::Receiver<io::Result<Bytes>>,
    ) -> Result<()> {
        let path = format!("{}&noOverwriteDirNonDir=true", archive_path(container, directory));
        self.gate.send_archive(Method::PUT, &path, chunks).await.map(drop)
    }
}
