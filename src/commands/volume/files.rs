//! `skep volume files` and `skep volume cp`: list the files in a volume, and copy them out.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail};
use serde_json::{Value, json};
use skep_action::plan::{
    task::{ReadKind, RemotePath, TaskRequest, VolumeRead},
    transfer::Site,
};
use skep_base::{
    sort::SharedSort,
    text::{clean, name_list},
};
use skep_cluster::{
    NodeId, Store,
    volumes::{DirectoryListing, VolumeContent, VolumeFile},
};
use skep_session::{Needs, access::read_volumes, direct::DirectSession};

use crate::{
    CommandContext,
    shared::{
        args::ConfirmArgs,
        error::{FAILED, USAGE, WithExitCode},
        job,
        output::{print, print_notices},
        table::{Fit, format_columns, json_text},
    },
};

/// The arguments of `skep volume files`.
#[derive(Debug, clap::Args)]
pub struct FilesArgs {
    /// Volume name, with a directory in it after a colon
    #[arg(value_name = "NAME[:PATH]")]
    pub source: String,
    /// Node whose copy is read (required if several nodes have one)
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// The arguments of `skep volume cp`.
#[derive(Debug, clap::Args)]
pub struct CopyArgs {
    /// Volume name, with a file or a directory in it after a colon
    #[arg(value_name = "NAME[:PATH]")]
    pub source: String,
    /// Local path
    #[arg(value_name = "DESTINATION")]
    pub destination: PathBuf,
    /// Node whose copy is read (required if several nodes have one)
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// Lists one directory. Exits with [`FAILED`] if the listing stops at a limit.
pub async fn list(cx: &CommandContext<'_>, args: &FilesArgs) -> Result<u8> {
    let grants = job::grants_for(cx, "volume files", args.confirm)?;
    let (session, read) = open(cx, &args.source, args.node.as_deref(), ReadKind::List).await?;

    let request = TaskRequest::Browse(read.clone());
    let report = |content| {
        let VolumeContent::Directory(listing) = content else { bail!("nothing was listed") };
        let text = if args.json {
            json_text(&to_json(&read, &listing))
        } else {
            table(&read, &listing).into()
        };
        print(&text)?;
        print_notices(&Vec::from_iter(listing.limit.map(|limit| limit.describe())));
        Ok(if listing.limit.is_some() { FAILED } else { 0 })
    };
    job::run_in(cx, (session, grants), request, args.confirm, report).await
}

pub async fn copy(cx: &CommandContext<'_>, args: &CopyArgs) -> Result<u8> {
    let grants = job::grants_for(cx, "volume cp", args.confirm)?;
    let kind = ReadKind::CopyTo(args.destination.clone());
    let (session, read) = open(cx, &args.source, args.node.as_deref(), kind).await?;
    job::run_in(cx, (session, grants), TaskRequest::Browse(read), args.confirm, |_| Ok(0)).await
}

/// Connects, and selects the copy of the volume that `source` names.
async fn open(
    cx: &CommandContext<'_>,
    source: &str,
    node: Option<&str>,
    kind: ReadKind,
) -> Result<(DirectSession, VolumeRead)> {
    let (volume, path) = source.split_once(':').unwrap_or((source, "/"));
    if volume.is_empty() || volume.contains('/') {
        return Err(anyhow!("'{source}' names no volume. Use NAME or NAME:PATH")).exit_code(USAGE);
    }

    let mut session = cx.open(Needs::specs()).await?;
    let id = match node {
        Some(node) => session.store().find_node(node)?.id.clone(),
        None => find_only_copy(&mut session, volume).await?,
    };
    let site = Site { name: session.store().node_label(&id), id };
    Ok((session, VolumeRead { volume: volume.to_owned(), site, path: RemotePath::new(path), kind }))
}

/// Returns the node that has `volume`. For a node that can't be read, the task history decides.
async fn find_only_copy(session: &mut DirectSession, volume: &str) -> Result<NodeId> {
    let likely =
        |store: &Store| Vec::from_iter(store.nodes_that_mounted(volume).into_iter().cloned());
    let likely = session.evaluate(likely).await?;
    let listings = read_volumes(session.nodes(), session.find_nodes(&[])?, false).join_all().await;
    let store = session.store();

    let mut found = Vec::new();
    let mut unread = Vec::new();
    for (node, listing) in listings {
        match listing {
            Ok(volumes) if volumes.iter().any(|other| *other.name == *volume) => found.push(node),
            Ok(_) => {}
            Err(_) if likely.contains(&node) => found.push(node),
            Err(_) => unread.push(node),
        }
    }

    let names = |nodes: &[NodeId]| {
        let mut names = Vec::from_iter(nodes.iter().map(|node| store.node_label(node)));
        names.shared_sort();
        name_list(names.iter().map(String::as_str))
    };
    if found.len() > 1 {
        bail!("{volume} has a copy on {}. Choose one with --node", names(&found));
    }
    if !unread.is_empty() {
        print_notices(&[format!("Not checked: the volumes on {}.", names(&unread))]);
    }
    found.pop().with_context(|| format!("no reachable node has the volume {volume}"))
}

fn table(read: &VolumeRead, listing: &DirectoryListing) -> String {
    let cells = |file: &VolumeFile| {
        let name = clean(&file.label()).into_owned();
        vec![
            format!("{:04o}", file.mode),
            file.owner(),
            file.size_text(),
            file.modified.format_date_time(),
            name,
        ]
    };
    let heading = ["MODE", "OWNER", "SIZE", "MODIFIED", "NAME"].map(str::to_owned).to_vec();
    let rows = std::iter::once(heading).chain(listing.files.iter().map(cells));
    let title = format!("{} on {}", read.location(), read.site.name);
    format!(
        "{}\n{}",
        clean(&title),
        format_columns(rows.collect(), Fit::without(&["SIZE", "MODIFIED", "OWNER", "MODE"]))
    )
}

/// Fields may be added but never renamed.
fn to_json(read: &VolumeRead, listing: &DirectoryListing) -> Value {
    let file_json = |file: &VolumeFile| {
        json!({
            "name": file.name,
            "type": file.kind.id(),
            "size_bytes": file.size,
            "modified": file.modified.format_utc(),
            "uid": file.uid,
            "gid": file.gid,
            "mode": format!("{:04o}", file.mode),
            "link_target": file.link_target,
        })
    };
    json!({
        "volume": read.volume,
        "node": read.site.name,
        "node_id": read.site.id.as_str(),
        "path": read.path.as_str(),
        "complete": listing.limit.is_none(),
        "files": Value::from_iter(listing.files.iter().map(file_json)),
    })
}
