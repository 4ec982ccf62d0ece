//! Inspects the paths in a container that a copy touches.

use std::{
    collections::{HashMap, HashSet},
    io,
    path::{Path, PathBuf},
};

use anyhow::Result;
use skep_action::plan::task::{FileCopy, MountPoints, RemotePath, TaskRefusal};
use skep_engine::{ArchiveStream, Engine, EngineError};
use tar::{Archive, Entry};

/// How much of a directory's archive is read for owners. The remaining paths are read one by one.
const MAX_DIRECTORY_BYTES: usize = 8 << 20;
/// How much of a file's archive is read. This covers its header, even with a long name.
const MAX_FILE_BYTES: usize = 64 << 10;

/// The attributes of an existing path that an upload preserves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ownership {
    pub uid: u64,
    pub gid: u64,
    /// The permissions, if the path is a directory.
    pub directory_mode: Option<u32>,
}

/// The existing paths, by their name in the uploaded archive.
pub(super) type Owners = HashMap<PathBuf, Ownership>;

/// Opens `path`. Returns `None` if it does not exist.
async fn open_existing(
    engine: &Engine,
    copy: &FileCopy,
    path: &RemotePath,
) -> Result<Option<ArchiveStream>, EngineError> {
    match engine.read_archive(&copy.container.id, path.as_str()).await {
        Err(error @ EngineError::NotFound { .. }) if !error.is_container_not_found() => Ok(None),
        result => result.map(Some),
    }
}

/// Resolves the symbolic links in `path`, as far as it exists.
pub(super) async fn resolve(
    engine: &Engine,
    copy: &FileCopy,
    path: &RemotePath,
) -> Result<RemotePath> {
    resolve_below(engine, copy, RemotePath::new("/"), path.as_str()).await
}

/// Like [`resolve`], for a `path` in a directory that is already `resolved`.
pub(super) async fn resolve_below(
    engine: &Engine,
    copy: &FileCopy,
    mut resolved: RemotePath,
    path: &str,
) -> Result<RemotePath> {
    for name in path.split('/').filter(|name| !name.is_empty()) {
        resolved = resolved.join(Path::new(name));
        let archive = open_existing(engine, copy, &resolved).await?;
        if let Some(link) = archive.filter(|archive| !archive.stat.link_target.is_empty()) {
            resolved = RemotePath::new(&link.stat.link_target);
        }
    }
    Ok(resolved)
}

/// Fails if one of `names` in `directory` is on a tmpfs. Unlike the plan, this follows links such
/// as `/var/run`.
pub(super) async fn reject_tmpfs(
    engine: &Engine,
    copy: &FileCopy,
    directory: &RemotePath,
    names: &[PathBuf],
) -> Result<()> {
    let mut mounts = MountPoints(Vec::new());
    for (mount, is_tmpfs) in &copy.mounts.0 {
        let mount = if *is_tmpfs { resolve(engine, copy, mount).await? } else { mount.clone() };
        mounts.0.push((mount, *is_tmpfs));
    }
    let directory = resolve(engine, copy, directory).await?;
    match names.iter().find_map(|name| mounts.tmpfs_of(&directory.join(name))) {
        Some(mount) => Err(TaskRefusal::Tmpfs { mount: mount.as_str().to_owned() }.into()),
        None => Ok(()),
    }
}

/// Reads the owners of those `names` that exist in `directory`. Each directory must precede its
/// contents. The engine reports an owner only in the header of an archive.
pub(super) async fn read_owners(
    engine: &Engine,
    copy: &FileCopy,
    directory: &RemotePath,
    names: &[PathBuf],
) -> Result<Owners> {
    let mut owners = Owners::new();
    // The paths below which nothing more can be learned.
    let mut covered: HashSet<&Path> = HashSet::new();
    for name in names {
        if owners.contains_key(name) || name.ancestors().any(|path| covered.contains(path)) {
            continue;
        }
        let Some(mut archive) = open_existing(engine, copy, &directory.join(name)).await? else {
            covered.insert(name);
            continue;
        };
        let limit = if archive.stat.is_directory() { MAX_DIRECTORY_BYTES } else { MAX_FILE_BYTES };
        let mut bytes = Vec::new();
        while bytes.len() < limit {
            let Some(chunk) = archive.next().await? else {
                covered.insert(name);
                break;
            };
            bytes.extend_from_slice(&chunk);
        }
        owners.extend(parse_owners(&bytes, name.parent().unwrap_or(name))?);
    }
    Ok(owners)
}

/// Lists the entries of an archive that may be cut off. Their names are appended to `parent`.
fn parse_owners(bytes: &[u8], parent: &Path) -> io::Result<Owners> {
    let parse = |entry: io::Result<Entry<'_, &[u8]>>| {
        let entry = entry.ok()?;
        let header = entry.header();
        let directory_mode = header.mode().ok().filter(|_| header.entry_type().is_dir());
        let owner = Ownership { uid: header.uid().ok()?, gid: header.gid().ok()?, directory_mode };
        Some((parent.join(entry.path().ok()?), owner))
    };
    let mut archive = Archive::new(bytes);
    Ok(archive.entries()?.map_while(parse).collect())
}
