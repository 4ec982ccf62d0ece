//! A small in-memory file system for each task's container, served as tar archives.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    path::{Path, PathBuf},
};

use axum::http::{HeaderValue, StatusCode};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use tar::{Archive, Builder, EntryType, Header};

use crate::{
    http::response::{ApiError, ApiResult, api_error, build_response},
    sim::{Files, SECOND, Sim},
};

/// The directory bit of Go's `fs.FileMode`.
const MODE_DIR: u32 = 1 << 31;

/// Returns the files of a container, which are created on first use.
pub(super) fn files_of<'s>(
    sim: &'s mut Sim,
    node: &str,
    container: &str,
) -> Result<&'s mut Files, ApiError> {
    if let Some((volume, _)) = sim.storage_of(node).helpers.get(container).cloned() {
        let files = sim.storage_of_mut(node).volume_files.get_mut(&volume);
        return files.ok_or_else(|| api_error(500, "no such volume"));
    }
    let number = sim.task_with_container(node, container);
    number.ok_or_else(|| api_error(404, format!("No such container: {container}")))?;
    let mounted = mounted_files(sim, node, container);
    Ok(sim.files.entry(container.to_owned()).or_insert_with(|| {
        let hostname = format!("{}\n", container.get(..12).unwrap_or(container));
        let files = [
            ("/", None),
            ("/etc", None),
            ("/etc/hostname", Some(hostname.into_bytes())),
            ("/etc/hosts", Some(b"127.0.0.1\tlocalhost\n".to_vec())),
            ("/tmp", None),
        ];
        let mut files: Files = files.into_iter().map(|(path, data)| (path.into(), data)).collect();
        // An archive has an empty file in place of each secret and config.
        for path in mounted.into_keys() {
            files.extend(path.ancestors().skip(1).map(|directory| (directory.to_owned(), None)));
            files.insert(path, Some(Vec::new()));
        }
        files
    }))
}

/// Returns the secrets and configs of a container, as its processes see them.
pub(super) fn mounted_files(sim: &Sim, node: &str, container: &str) -> Files {
    let mut files = BTreeMap::new();
    let task = sim.task_with_container(node, container).map(|number| &sim.tasks[&number]);
    let Some(service) = task.and_then(|task| sim.services.get(&task.service)) else { return files };
    for (field, directory) in [("Secrets", "/run/secrets"), ("Configs", "/")] {
        let references = service.spec["TaskTemplate"]["ContainerSpec"][field].as_array();
        for name in references.into_iter().flatten().filter_map(|own| own["File"]["Name"].as_str())
        {
            let content = format!("simulated content of {name}\n");
            files.insert(Path::new(directory).join(name), Some(content.into_bytes()));
        }
    }
    files
}

fn not_found(path: &str, container: &str) -> ApiError {
    api_error(404, format!("Could not find the file {path} in container {container}"))
}

/// Handles `GET /containers/{id}/archive`.
pub(crate) fn read(sim: &mut Sim, node: &str, container: &str, path: &str) -> ApiResult {
    let modified = (sim.story_started_at / SECOND).unsigned_abs();
    let files = files_of(sim, node, container)?;
    let stat = match files.get(Path::new(path)).ok_or_else(|| not_found(path, container))? {
        Some(data) => json!({ "size": data.len(), "mode": 0o644, "linkTarget": "" }),
        None => json!({ "size": 4096, "mode": MODE_DIR | 0o755, "linkTarget": "" }),
    };
    let archive = pack(files, Path::new(path), modified)
        .map_err(|error| api_error(500, error.to_string()))?;
    let mut response = build_response(StatusCode::OK, archive);
    if let Ok(stat) = HeaderValue::from_str(&STANDARD.encode(stat.to_string())) {
        response.headers_mut().insert("x-docker-container-path-stat", stat);
    }
    Ok(response)
}

fn pack(files: &Files, root: &Path, modified: u64) -> io::Result<Vec<u8>> {
    let mut builder = Builder::new(Vec::new());
    for (path, data) in files.iter().filter(|(path, _)| path.starts_with(root)) {
        let name = path.strip_prefix(root.parent().unwrap_or(root)).unwrap_or(path);
        if name.as_os_str().is_empty() {
            continue;
        }
        let mut header = Header::new_gnu();
        let (kind, mode) = if data.is_some() {
            (EntryType::Regular, 0o644)
        } else {
            (EntryType::Directory, 0o755)
        };
        let data = data.as_deref().unwrap_or_default();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_mtime(modified);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(data.len() as u64);
        builder.append_data(&mut header, name, data)?;
    }
    builder.into_inner()
}

/// Handles `PUT /containers/{id}/archive`.
pub(crate) fn write(
    sim: &mut Sim,
    node: &str,
    container: &str,
    path: &str,
    body: &[u8],
) -> ApiResult {
    let files = files_of(sim, node, container)?;
    if files.get(Path::new(path)).ok_or_else(|| not_found(path, container))?.is_some() {
        return Err(api_error(400, "extraction point is not a directory"));
    }
    if body.is_empty() {
        return Err(api_error(400, "the simulated Swarm accepts archives of up to 64 MiB"));
    }
    unpack(files, Path::new(path), body).map_err(|error| api_error(500, error.to_string()))?;
    Ok(build_response(StatusCode::OK, ""))
}

fn unpack(files: &mut Files, directory: &Path, body: &[u8]) -> io::Result<()> {
    for entry in Archive::new(body).entries()? {
        let mut entry = entry?;
        let path: PathBuf = directory.join(entry.path()?).components().collect();
        let mut data = Vec::new();
        entry.read_to_end(&mut data)?;
        files.insert(path, (!entry.header().entry_type().is_dir()).then_some(data));
    }
    Ok(())
}
