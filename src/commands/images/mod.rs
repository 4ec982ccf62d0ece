//! `skep images`: lists the images on all nodes, and the space that a prune would free.

mod outdated;

use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use skep_action::plan::cleanup::{KeepReason, KeepRules, PruneOptions, SwarmImage};
use skep_base::text::{clean, format_age, format_bytes, name_list};
use skep_cluster::{
    NodeId, Store,
    hosts::{Disk, DiskUsage, NodeDiskUsage, NodeListings, StoredImage},
};
use skep_session::access::{NodeEngines, load_retained_images, read_disk_usage, read_images};

use crate::{
    CommandContext,
    df::{print_findings, reach_nodes},
    shared::{
        error::{UNKNOWN, WithExitCode},
        output::{print, print_notices},
        table::{Fit, format_columns, json_text},
    },
};
use skep_session::{Needs, ServiceNeed, direct::DirectSession};

/// The arguments of `skep images`.
#[derive(Debug, clap::Args)]
pub struct ImagesArgs {
    /// Check which services run an older image than their tag names
    #[arg(long)]
    pub outdated: bool,
    /// Also list each service's newest patch, minor and major version
    #[arg(long, requires = "outdated")]
    pub newer: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The images on some of a Swarm's nodes.
pub struct Inventory {
    pub session: DirectSession,
    pub engines: NodeEngines,
    /// The nodes that were queried, sorted by name.
    pub nodes: Vec<NodeId>,
    pub listings: NodeListings<StoredImage>,
    /// The build cache and the logs of the nodes that responded.
    pub usage: NodeDiskUsage,
    pub rules: KeepRules,
}

impl Inventory {
    /// Reads the images on `nodes`.
    ///
    /// # Errors
    /// Fails if none of them can be read.
    pub async fn read(
        cx: &CommandContext<'_>,
        mut session: DirectSession,
        (nodes, engines): (Vec<NodeId>, NodeEngines),
        options: PruneOptions,
    ) -> Result<Self> {
        let store = session.store();
        let reads = read_images(&engines, nodes.clone());
        let retained = load_retained_images(
            cx.history.versions.clone(),
            store.info().id.to_string(),
            store.services().map(|service| service.id.clone()).collect(),
            cx.cluster()?.nodes.config.debug_image.clone(),
        )
        .await;
        let listings: NodeListings<StoredImage> = reads.join_all().await.into_iter().collect();
        let responsive = listings.iter().filter(|(_, images)| images.is_ok());
        let responsive = responsive.map(|(node, _)| node.clone()).collect();
        let reads = read_disk_usage(&engines, responsive, options.disk_scope());
        let usage = reads.join_all().await.into_iter().collect();
        let now = session.loaded_at();
        let rules = |store: &Store| KeepRules::new(store, &listings, &retained, options, now);
        let rules = session.evaluate(rules).await.exit_code(UNKNOWN)?;
        let inventory = Self { session, engines, nodes, listings, usage, rules };
        if inventory.listings.values().all(|listing| listing.is_err()) {
            print_notices(&inventory.errors());
            return Err(anyhow!("no node could be read")).exit_code(UNKNOWN);
        }
        Ok(inventory)
    }

    fn images_on(&self, node: &NodeId) -> Option<&[StoredImage]> {
        Some(self.listings.get(node)?.as_ref().ok()?.as_slice())
    }

    fn error_of(&self, node: &NodeId) -> Option<&String> {
        self.listings.get(node)?.as_ref().err()
    }

    fn usage_of(&self, node: &NodeId) -> Option<&DiskUsage> {
        self.usage.get(node)?.as_ref().ok()
    }

    fn reclaimable_on(&self, node: &NodeId) -> Option<u64> {
        self.rules.reclaimable(self.images_on(node)?)
    }

    /// Describes each node that could not be read.
    fn errors(&self) -> Vec<String> {
        let describe = |node: &NodeId| {
            Some(format!("{}: {}", self.session.store().node_label(node), self.error_of(node)?))
        };
        self.nodes.iter().filter_map(describe).collect()
    }

    /// Returns the sorted names of the nodes that have `image`.
    fn hosts(&self, image: &SwarmImage) -> Vec<&str> {
        let store = self.session.store();
        let nodes = self.nodes.iter().filter(|node| image.nodes.contains(node));
        nodes.map(|node| store.hostname(node)).collect()
    }
}

/// Prints the images and the nodes. Unreachable nodes are named, but are not an error.
pub async fn run(cx: &CommandContext<'_>, args: &ImagesArgs) -> Result<u8> {
    if args.outdated {
        return outdated::run(cx, args).await;
    }
    // The rules load the tasks that they depend on.
    let needs = Needs { services: ServiceNeed::All, ..Needs::nodes() };
    let session = cx.open(needs).await.default_exit_code(UNKNOWN)?;
    let nodes = reach_nodes(&session, &[]).await?;
    let inventory = Inventory::read(cx, session, nodes, PruneOptions::default()).await?;
    let reads = inventory.nodes.iter().map(|node| read_disk(&inventory, node));
    let disks = futures_util::future::join_all(reads).await;
    let images = inventory.rules.summarize(&inventory.listings);
    if args.json {
        print(json_text(&to_json(&inventory, &images, &disks)))?;
    } else {
        print(format!("{}\n{}", image_table(&inventory, &images), node_table(&inventory, &disks)))?;
        for node in &inventory.nodes {
            if let Some(usage) = inventory.usage.get(node) {
                print_findings(&inventory.session.store().node_label(node), usage)?;
            }
        }
        print_notices(&inventory.errors());
    }
    let Some(missing) = inventory.rules.missing_specs() else { return Ok(0) };
    print_notices(&[format!("can't tell which images are needed: {missing}")]);
    Ok(UNKNOWN)
}

/// Returns the disk that holds the node's images.
async fn read_disk(inventory: &Inventory, node: &NodeId) -> Option<Disk> {
    // Don't log in again to a node that has just failed.
    inventory.images_on(node)?;
    let machine = inventory.engines.status(node).await.machine?;
    machine.containerd_disk.or(machine.disk)
}

fn image_table(inventory: &Inventory, images: &[SwarmImage]) -> String {
    let header = ["IMAGE", "ID", "SIZE", "AGE", "KEPT", "NODES", "SERVICES"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for entry in images {
        let image = &entry.image;
        let age = image.date.map(|date| format_age(date.age(inventory.session.loaded_at())));
        let cells = [
            image.label(),
            image.short_id().to_owned(),
            format_bytes(image.size),
            age.unwrap_or_else(|| "?".to_owned()),
            entry.keep.map_or("no", KeepReason::label).to_owned(),
            name_list(inventory.hosts(entry)),
            name_list(entry.services.iter().map(|name| &**name)),
        ];
        rows.push(cells.iter().map(|cell| clean(cell).into_owned()).collect());
    }
    format_columns(rows, Fit::without(&["KEPT", "SERVICES", "NODES", "AGE", "ID"]))
}

fn node_table(inventory: &Inventory, disks: &[Option<Disk>]) -> String {
    let header = ["NODE", "IMAGES", "RECLAIMABLE", "BUILD CACHE", "LOGS", "DISK FREE"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for (node, disk) in inventory.nodes.iter().zip(disks) {
        let cells = [
            Some(clean(&inventory.session.store().node_label(node)).into_owned()),
            inventory.images_on(node).map(|images| images.len().to_string()),
            inventory.reclaimable_on(node).map(format_bytes),
            inventory.usage_of(node).and_then(DiskUsage::build_cache_size).map(format_bytes),
            inventory.usage_of(node).and_then(DiskUsage::log_size).map(format_bytes),
            disk.map(|disk| format_bytes(disk.free)),
        ];
        rows.push(cells.map(|cell| cell.unwrap_or_else(|| "?".to_owned())).to_vec());
    }
    format_columns(rows, Fit::without(&["DISK FREE", "LOGS", "BUILD CACHE", "IMAGES"]))
}

/// Returns the inventory as JSON, with null for unknown values.
/// Fields may be added but never renamed.
fn to_json(inventory: &Inventory, images: &[SwarmImage], disks: &[Option<Disk>]) -> Value {
    let mut image_values = Vec::new();
    for entry in images {
        let image = &entry.image;
        image_values.push(json!({
            "id": image.id,
            "name": image.label(),
            "tags": image.tags,
            "digests": image.digests,
            "size_bytes": image.size,
            "age_s": image.date.map(|date| date.age(inventory.session.loaded_at()).as_secs()),
            "nodes": inventory.hosts(entry),
            "services": entry.services,
            "kept": entry.keep.map(KeepReason::id),
        }));
    }
    let mut node_values = Vec::new();
    for (node, disk) in inventory.nodes.iter().zip(disks) {
        node_values.push(json!({
            "id": node.as_str(),
            "hostname": inventory.session.store().hostname(node),
            "images": inventory.images_on(node).map(|images| images.len()),
            "reclaimable_bytes": inventory.reclaimable_on(node),
            "build_cache_bytes": inventory.usage_of(node).and_then(DiskUsage::build_cache_size),
            "logs_bytes": inventory.usage_of(node).and_then(DiskUsage::log_size),
            "disk_free_bytes": disk.map(|disk| disk.free),
            "error": inventory.error_of(node),
        }));
    }
    json!({ "images": image_values, "nodes": node_values })
}
