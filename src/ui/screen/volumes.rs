//! The Volumes screen. It lists the volumes on the nodes that have been read, and those that
//! services mount. For other nodes, task history shows where the data probably is.

use std::{
    borrow::Cow,
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use skep_base::{
    sort::SharedSort,
    text::{format_bytes, name_list},
};
use skep_cluster::{
    DataKind, NodeId, StatePart, Store, Subject, Volume, hosts::StoredVolume, volumes::StaleCopy,
};
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    names::order::natural_cmp,
    screen::{
        generic_list::{List, ListKind},
        nodes::access_notice,
    },
    state::{cluster::Cluster, disk_contents::DiskContents, model::Model},
    table::{
        Row,
        columns::{Cell, Column, Key, column},
    },
    widget::text,
};

pub(crate) type Volumes = List<VolumeKind>;

#[derive(Clone, Debug)]
pub(crate) struct VolumeRow {
    volume: Volume,
    /// Hostnames of the nodes that hold the volume's data.
    nodes: Vec<String>,
    /// Hostnames of the nodes whose copy is superseded or incomplete.
    stale_nodes: Vec<String>,
    /// Names of the services that mount the volume.
    services: Vec<Arc<str>>,
    /// The size in bytes of each copy that has been measured.
    sizes: Vec<u64>,
}

impl VolumeRow {
    /// Creates the row of a volume that no service mounts.
    fn unmounted(stored: &StoredVolume) -> Self {
        let volume = Volume {
            is_host_path: false,
            name: stored.name.clone(),
            driver: stored.driver.clone(),
            filesystem: stored.filesystem.clone(),
            is_cluster: false,
            services: Vec::new(),
        };
        Self {
            volume,
            nodes: Vec::new(),
            stale_nodes: Vec::new(),
            services: Vec::new(),
            sizes: Vec::new(),
        }
    }

    /// Returns the cell that names the nodes. Stale copies come last.
    fn nodes_cell<'m>(&self, model: &'m Model) -> Cell<'m> {
        let (stale, current): (Vec<&String>, _) =
            self.nodes.iter().partition(|node| self.stale_nodes.contains(node));
        let current = current.into_iter().map(|node| model.names.node(node).to_owned());
        let stale = stale.into_iter().map(|node| format!("{}(stale)", model.names.node(node)));
        let names: Vec<String> = current.chain(stale).collect();
        if names.is_empty() {
            Cell::dim("no known node")
        } else {
            name_list_cell(names.join(" "), model)
        }
    }

    /// Returns the total size of the copies that have been measured.
    fn size(&self) -> Option<u64> {
        self.sizes.iter().copied().reduce(u64::saturating_add)
    }

    /// Returns the size cell. A plus sign marks a sum that lacks some nodes.
    fn size_cell(&self) -> Cell<'static> {
        let Some(size) = self.size() else { return Cell::routine("?") };
        let suffix = if self.sizes.len() < self.nodes.len() { "+" } else { "" };
        Cell::text(format!("{}{suffix}", format_bytes(size)))
    }
}

impl Row for VolumeRow {
    type Id = Arc<str>;
    fn id(&self) -> Arc<str> {
        self.volume.name.clone()
    }
}

/// Describes where a volume's data is stored.
pub(crate) fn storage_label(volume: &Volume) -> &'static str {
    match (volume.is_cluster, volume.is_local()) {
        (true, _) => "cluster volume (CSI)",
        (_, true) => "local to each node",
        _ if volume.is_host_path => "host path",
        _ => "managed by the driver",
    }
}

/// Returns a cell that shows as many of the space-separated names as fit.
pub(crate) fn name_list_cell(names: String, model: &Model) -> Cell<'_> {
    Cell::text(names.clone()).with_short_form(move |width| {
        let list = text::fit_words(&names, width);
        if text::width(&list) <= width {
            return list;
        }
        let first = text::clean(names.split(' ').next().unwrap_or_default());
        let others = match names.matches(' ').count() {
            0 => String::new(),
            count => format!(" +{count}"),
        };
        let width = width.saturating_sub(others.len());
        model.names.title(&first, width) + &others
    })
}

pub(crate) struct VolumeKind;

impl ListKind for VolumeKind {
    type Row = VolumeRow;

    const TITLE: &'static str = "Volumes";
    const SOURCE_KINDS: &'static [DataKind] =
        &[DataKind::Swarm, DataKind::Services, DataKind::Tasks, DataKind::Nodes, DataKind::Configs];
    const PART: StatePart = StatePart::Services;
    const EMPTY_MESSAGE: &'static str = "no service mounts a named volume";
    const SEARCH_FIELDS: &'static str = "name, driver, services, nodes";
    const COLUMNS: &'static [Column<VolumeRow>] = &[
        column("NAME", 20..=48).cells(|r, _| Cell::name(&*r.volume.name, Slot::Text)),
        column("DRIVER", 6..=16)
            .priority(4)
            .sorted(|r, _| Cell::dim(&*r.volume.driver), |r, _| Key::text(&*r.volume.driver)),
        column("SERVICES", 16..=40).sorted(
            |r, m| name_list_cell(r.services.join(" "), m),
            |r, _| Key::Largest(r.services.len() as i64),
        ),
        column("DATA ON", 16..=60)
            .sorted(|r, m| r.nodes_cell(m), |r, _| Key::Largest(r.nodes.len() as i64)),
        column("SIZE", 4..=12).priority(1).right().sorted(
            |r, _| r.size_cell(),
            |r, _| Key::largest_first(r.size().map(|size| size as f64)),
        ),
        column("DATA", 21..=22).priority(5).sorted(
            |r, _| Cell::dim(storage_label(&r.volume)),
            |r, _| Key::text(storage_label(&r.volume)),
        ),
    ];

    fn rows(cluster: &Cluster) -> Vec<VolumeRow> {
        let store = cluster.model.store();
        let stored = &cluster.model.storage.volumes;
        let mut rows: HashMap<Arc<str>, VolumeRow> = HashMap::new();
        for volume in store.relations().volumes().iter() {
            let name = |id: &_| store.service(id).map(|s| s.name.clone());
            // Task history only suggests where the data is, so a node's own list takes precedence.
            let mut nodes = store.nodes_with_volume(volume);
            nodes.retain(|node| stored.on(node).is_none());
            let row = VolumeRow {
                nodes: nodes.into_iter().map(|id| store.hostname(id).to_owned()).collect(),
                services: volume.services.iter().filter_map(name).collect(),
                stale_nodes: Vec::new(),
                volume: volume.clone(),
                sizes: Vec::new(),
            };
            rows.insert(volume.name.clone(), row);
        }
        for node in store.nodes() {
            for volume in stored.on(&node.id).unwrap_or_default() {
                let row =
                    rows.entry(volume.name.clone()).or_insert_with(|| VolumeRow::unmounted(volume));
                row.nodes.push(node.hostname.to_string());
                row.sizes.extend(volume.size);
            }
        }
        for copy in store.stale_copies() {
            if let Some(row) = rows.get_mut(copy.volume.as_str()) {
                row.stale_nodes.push(store.hostname(&copy.node).to_owned());
            }
        }
        let mut rows: Vec<VolumeRow> = rows.into_values().collect();
        for row in &mut rows {
            row.nodes.shared_sort();
        }
        rows.shared_sort_by(|a, b| natural_cmp(&a.volume.name, &b.volume.name));
        rows
    }

    fn rows_on(node: &NodeId, cluster: &Cluster) -> Vec<VolumeRow> {
        let model = &cluster.model;
        let copies = model.storage.volumes.on(node).unwrap_or_default();
        let sizes: HashMap<&str, Option<u64>> =
            copies.iter().map(|copy| (&*copy.name, copy.size)).collect();
        let measured = DiskContents::of(node, model).map(|contents| &contents.usage.volume_sizes);

        let mut rows = Self::rows(cluster);
        rows.retain(|row| sizes.contains_key(&*row.volume.name));
        for row in &mut rows {
            let name = &*row.volume.name;
            let size = measured.and_then(|sizes| sizes.get(name).copied()).or(sizes[name]);
            row.sizes = Vec::from_iter(size);
            row.nodes = vec![model.store().hostname(node).to_owned()];
        }
        rows
    }

    fn notes(cluster: &Cluster) -> Vec<(String, Slot)> {
        let model = &cluster.model;
        let storage = &cluster.model.storage;
        if storage.volumes.by_node.is_empty() {
            return Vec::new();
        }
        let key = cluster.key_for(ActionKind::MeasureVolumes, KeyContext::Table);
        let sizes = match storage.measured_at {
            Some(at) => Some(format!("Sizes were requested {} ago.", model.age(Some(at)))),
            None => key.map(|key| format!("Press {key} to measure sizes.")),
        };
        let unread = model.order.nodes.iter().filter(|node| storage.volumes.on(node).is_none());
        let gap =
            access_notice(cluster, "volumes", unread).map(|notice| (notice.text, notice.slot));
        let gap = gap.or_else(|| Some((storage.volumes.gap(model.store())?, Slot::Dim)));
        let sizes = sizes.map(|text| (text, Slot::Dim));
        let store = model.store();
        let has_copy = |copy: &StaleCopy| {
            let volumes = storage.volumes.on(&copy.node).unwrap_or_default();
            volumes.iter().any(|volume| *volume.name == *copy.volume)
        };
        let describe =
            |copy: StaleCopy| format!("{} on {}", copy.volume, model.node_name(&copy.node));
        let stale: BTreeSet<String> = store.stale_copies().filter(has_copy).map(describe).collect();
        let stale = (!stale.is_empty()).then(|| {
            (format!("Stale: {}.", name_list(stale.iter().map(String::as_str))), Slot::Text)
        });
        sizes.into_iter().chain(stale).chain(gap).collect()
    }

    fn count(store: &Store) -> usize {
        store.relations().volumes().len()
    }

    fn subject(row: &VolumeRow) -> Subject {
        Subject::Volume(row.volume.name.clone())
    }

    fn search_texts<'r>(row: &'r VolumeRow, _: &'r Model) -> Vec<Cow<'r, str>> {
        let mut texts: Vec<Cow<'_, str>> =
            vec![(&*row.volume.name).into(), (&*row.volume.driver).into()];
        texts.extend(row.services.iter().map(|name| Cow::from(&**name)));
        texts.extend(row.nodes.iter().map(Cow::from));
        texts
    }
}
