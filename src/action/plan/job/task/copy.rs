//! Plans a copy between the local file system and a task's container.

use serde_json::Value;
use skep_base::text::{shell_quote, truncate_message};
use skep_cluster::{Store, TaskSpec, grant::ClusterNo, spec::select};

use super::{
    operation::{CopyDirection, FileCopy, MountPoints, RemotePath, TaskOperation},
    outline::{TaskPlan, container_details},
    refusal::TaskRefusal,
};
use crate::plan::{
    job::shell::TaskContainer,
    review::ConfirmMode,
    risk::{Warning, WarningId},
};

/// The maximum length of a path in bytes, as on Linux.
pub(super) const MAX_PATH_LEN: usize = 4096;

/// Splits `TASK:PATH`. An argument whose first colon follows a slash is a local path.
fn split_remote(argument: &str) -> Option<(&str, &str)> {
    let (task, path) = argument.split_once(':')?;
    (!task.is_empty() && !task.contains('/') && !task.starts_with('.')).then_some((task, path))
}

/// Returns the paths at which a task has its secrets and configs.
fn mounted_files(spec: &TaskSpec) -> Vec<RemotePath> {
    let spec: Value = serde_json::from_str(&spec.json).unwrap_or_default();
    let mut files = Vec::new();
    for (names, directory) in [
        ("ContainerSpec.Secrets.*.File.Name", "/run/secrets"),
        ("ContainerSpec.Configs.*.File.Name", "/"),
    ] {
        for name in select(&spec, names).into_iter().filter_map(Value::as_str) {
            let directory = if name.starts_with('/') { "/" } else { directory };
            files.push(RemotePath::new(&format!("{directory}/{name}")));
        }
    }
    files
}

pub(super) fn plan(
    cluster: ClusterNo,
    source: &str,
    destination: &str,
    store: &Store,
) -> Result<TaskPlan, TaskRefusal> {
    let (direction, (task, remote), local) = match (split_remote(source), split_remote(destination))
    {
        (Some(remote), None) => (CopyDirection::FromTask, remote, destination),
        (None, Some(remote)) => (CopyDirection::ToTask, remote, source),
        _ => return Err(TaskRefusal::NeedsOneRemotePath),
    };
    let invalid = |path: &str, reason| {
        Err(TaskRefusal::InvalidPath { path: truncate_message(path).into_owned(), reason })
    };
    for path in [remote, local] {
        match path {
            "" => return invalid(path, "it is empty"),
            "-" => return invalid(path, "use 'skep exec TASK -- tar' to stream an archive"),
            _ if path.len() > MAX_PATH_LEN => return invalid(path, "it exceeds 4096 bytes"),
            _ => {}
        }
    }
    let remote_path = RemotePath::new(remote);
    if direction == CopyDirection::FromTask && remote_path.split().is_none() {
        return invalid(remote, "name a file or a directory below the root");
    }
    let task = store.find_task(task)?;
    let container = TaskContainer::locate(task, store)?;
    let mounts = MountPoints::new(&task.spec.mounts);
    if let Some(mount) = mounts.tmpfs_of(&remote_path) {
        return Err(TaskRefusal::Tmpfs { mount: mount.as_str().to_owned() });
    }
    let name = container.name.clone();
    let in_container = shell_quote(&format!("{}:{remote}", container.short_id()));
    let (title, arguments, (from, to), warnings) = match direction {
        CopyDirection::FromTask => (
            format!("copy from {name}"),
            format!("{in_container} {}", shell_quote(local)),
            (remote, local),
            Vec::new(),
        ),
        CopyDirection::ToTask => (
            format!("copy to {name}"),
            format!("{} {in_container}", shell_quote(local)),
            (local, remote),
            vec![Warning::note(
                WarningId::CopyIsTemporary,
                "Files outside of volumes are lost when the task is replaced.",
            )],
        ),
    };
    let mut details = vec![("from", source.to_owned()), ("to", destination.to_owned())];
    details.extend(container_details(&container));
    Ok(TaskPlan {
        cluster,
        confirm_name: name,
        title,
        summary: "Existing files with the same names are overwritten.".into(),
        details,
        warnings,
        command: format!("docker cp --follow-link {arguments}"),
        confirm: ConfirmMode::Yes,
        operation: TaskOperation::Copy(FileCopy {
            container,
            direction,
            remote: remote_path,
            local: local.into(),
            is_contents_only: from == "." || from.ends_with("/."),
            needs_directory: to.ends_with('/') || to.ends_with("/."),
            mounts,
            has_volumes: task.spec.mounts.iter().any(|mount| &*mount.kind == "volume"),
            mounted_files: mounted_files(&task.spec),
        }),
    })
}
