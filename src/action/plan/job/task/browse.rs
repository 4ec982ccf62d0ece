//! Plans a look inside one copy of a volume. Nothing in the volume changes.

use std::path::PathBuf;

use skep_base::text::{shell_quote, truncate_message};
use skep_cluster::grant::ClusterNo;

use super::{
    ApprovedTaskPlan, RemotePath, TaskOperation, TaskPlan, TaskRefusal, copy::MAX_PATH_LEN,
};
use crate::plan::{job::transfer::Site, review::ConfirmMode};

/// One read from one copy of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeRead {
    pub volume: String,
    pub site: Site,
    /// The path below the volume's root.
    pub path: RemotePath,
    pub kind: ReadKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadKind {
    List,
    /// Reads the start of a file.
    Preview,
    /// Copies a file or a directory to this local path.
    CopyTo(PathBuf),
}

impl VolumeRead {
    /// Returns the volume and the path, such as `data:/etc/app.conf`.
    pub fn location(&self) -> String {
        format!("{}:{}", self.volume, self.path.as_str())
    }
}

/// The permission to list and preview the files of a copy whose plan the user has confirmed.
#[derive(Clone, Debug)]
pub struct VolumeAccess {
    cluster: ClusterNo,
    volume: String,
    site: Site,
}

impl VolumeAccess {
    /// Returns the access that the confirmation of `approved` gives, if that plan reads a volume.
    pub fn of(approved: &ApprovedTaskPlan) -> Option<Self> {
        let plan = approved.plan();
        let TaskOperation::Browse(read) = &plan.operation else { return None };
        Some(Self { cluster: plan.cluster, volume: read.volume.clone(), site: read.site.clone() })
    }

    /// Approves `read`, unless it is about another copy or writes local files.
    pub fn approve(&self, read: &VolumeRead) -> Option<ApprovedTaskPlan> {
        let is_same_copy = read.volume == self.volume && read.site == self.site;
        if !is_same_copy || matches!(read.kind, ReadKind::CopyTo(_)) {
            return None;
        }
        Some(ApprovedTaskPlan::new(plan(self.cluster, read).ok()?))
    }
}

pub(super) fn plan(cluster: ClusterNo, read: &VolumeRead) -> Result<TaskPlan, TaskRefusal> {
    let VolumeRead { volume, site, path, kind } = read;
    if path.as_str().len() > MAX_PATH_LEN {
        let path = truncate_message(path.as_str()).into_owned();
        return Err(TaskRefusal::InvalidPath { path, reason: "it exceeds 4096 bytes" });
    }

    let mount = shell_quote(&format!("{volume}:/v:ro"));
    let inside = shell_quote(&format!("/v{}", path.as_str()));
    let mut details = vec![
        ("volume", volume.clone()),
        ("node", site.name.clone()),
        ("path", path.as_str().to_owned()),
    ];
    let mut title = format!("browse {volume} on {}", site.name);
    let mut summary = "The files are only read.";
    let command = match kind {
        ReadKind::List => format!("docker run --rm -v {mount} busybox ls -An {inside}"),
        ReadKind::Preview => format!("docker run --rm -v {mount} busybox head -c 64k {inside}"),
        ReadKind::CopyTo(local) => {
            let local = local.to_string_lossy();
            if local.is_empty() || local == "-" {
                let reason = "name a local file or directory";
                return Err(TaskRefusal::InvalidPath { path: local.into_owned(), reason });
            }
            title = format!("copy from {volume} on {}", site.name);
            summary = "Local files with the same names are overwritten.";
            details.push(("to", local.to_string()));
            format!(
                "docker cp $(docker create -v {mount} busybox):{inside} {}",
                shell_quote(&local)
            )
        }
    };

    Ok(TaskPlan {
        cluster,
        confirm_name: volume.clone(),
        title,
        summary: summary.to_owned(),
        details,
        warnings: Vec::new(),
        command,
        confirm: ConfirmMode::Yes,
        operation: TaskOperation::Browse(read.clone()),
    })
}
