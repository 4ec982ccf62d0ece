//! The Images screen. It lists the images on all nodes, and shows which of them a prune keeps.

use std::{collections::HashMap, sync::Arc};

use ratatui::{Frame, layout::Rect, text::Line};
use skep_action::plan::cleanup::{KeepReason, SwarmImage};
use skep_base::{sort::SharedSort, text::format_bytes};
use skep_cluster::{DataKind, Store, Subject};
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    names::{image, order::natural_cmp},
    pane::{draw_border, draw_empty, draw_notes, draw_rows, title},
    screen::{Cx, Screen, generic_list::column, volumes::name_list_cell},
    state::cluster::Cluster,
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key},
        order::sort,
        rows::Rows,
    },
};

#[derive(Clone, Debug)]
pub(crate) struct ImageRow {
    entry: SwarmImage,
    name: String,
    /// The name without its registry and path, unless only those tell it from another image.
    short_name: String,
    /// The hostnames of the nodes that have the image.
    hosts: Vec<String>,
}

impl ImageRow {
    fn new(entry: &SwarmImage, store: &Store) -> Self {
        let mut hosts: Vec<String> =
            entry.nodes.iter().map(|node| store.hostname(node).to_owned()).collect();
        hosts.shared_sort_by(|a, b| natural_cmp(a, b));
        let name = entry.image.label();
        let short_name =
            if entry.image.tags.is_empty() { name.clone() } else { image::short(&name) };
        Self { entry: entry.clone(), name, short_name, hosts }
    }

    fn status(&self) -> &'static str {
        self.entry.keep.map_or("unused", KeepReason::label)
    }

    fn search_texts(&self) -> Vec<&str> {
        let image = &self.entry.image;
        let mut texts = vec![self.name.as_str(), self.status()];
        texts.extend(image.tags.iter().chain(&self.entry.services).map(|name| &**name));
        texts.extend(self.hosts.iter().map(String::as_str));
        texts
    }
}

/// Gives the images that would share a short name their full names.
fn restore_ambiguous_names(rows: &mut [ImageRow]) {
    let mut counts: HashMap<String, usize> = HashMap::new();
    for row in rows.iter() {
        *counts.entry(row.short_name.clone()).or_default() += 1;
    }
    for row in rows.iter_mut().filter(|row| counts[&row.short_name] > 1) {
        row.short_name.clone_from(&row.name);
    }
}

impl Row for ImageRow {
    type Id = Arc<str>;
    fn id(&self) -> Arc<str> {
        self.entry.image.id.clone()
    }
}

/// The searchable fields, as listed when a filter matches nothing.
const SEARCH_FIELDS: &str = "name, tags, ID, status, nodes, services";

const COLUMNS: &[Column<ImageRow>] = &[
    column(
        "IMAGE",
        (16, 60),
        0,
        false,
        |r, _| Cell::name(&*r.short_name, Slot::Text),
        |_, _| Key::Position,
    ),
    column(
        "SIZE",
        (9, 10),
        0,
        true,
        |r, _| Cell::text(format_bytes(r.entry.image.size)),
        |r, _| Key::Number(-(r.entry.image.size as i64)),
    ),
    column(
        "AGE",
        (3, 4),
        2,
        true,
        |r, m| Cell::dim(m.age(r.entry.image.date)),
        |r, _| Key::newest_first(r.entry.image.date),
    ),
    column(
        "STATUS",
        (13, 17),
        0,
        false,
        |r, _| Cell::new(r.status(), if r.entry.keep.is_some() { Slot::Dim } else { Slot::Info }),
        |r, _| Key::Number(r.entry.keep.map_or(-1, |reason| reason as i64)),
    ),
    column(
        "NODES",
        (10, 60),
        0,
        false,
        |r, m| name_list_cell(m.names.in_message(&r.hosts.join(" ")), m),
        |r, _| Key::Number(-(r.hosts.len() as i64)),
    ),
    column(
        "SERVICES",
        (12, 40),
        1,
        false,
        |r, m| name_list_cell(r.entry.services.join(" "), m),
        |r, _| Key::Number(-(r.entry.services.len() as i64)),
    ),
    column(
        "ID",
        (12, 12),
        3,
        false,
        |r, _| Cell::dim(r.entry.image.short_id()),
        |r, _| Key::text(r.entry.image.short_id()),
    ),
];

/// The state of the Images screen.
pub(crate) struct Images {
    table: Table<ImageRow>,
}

impl Default for Images {
    fn default() -> Self {
        Self { table: Table::with_sorting(Sorting::By(titles)) }
    }
}

fn titles() -> Vec<&'static str> {
    COLUMNS.iter().map(|column| column.title).collect()
}

/// Returns the lines below the table: what a prune would free, and which nodes are missing.
fn notes(cluster: &Cluster) -> Vec<(String, Slot)> {
    let storage = &cluster.model.storage;
    let overview = &storage.overview;
    let mut notes = Vec::new();
    if let Some(missing) = &overview.missing_specs {
        notes.push((format!("Can't tell which images are needed: {missing}"), Slot::Warn));
    } else if !overview.reclaimable.is_empty() {
        let bytes = overview.reclaimable.values().copied().fold(0, u64::saturating_add);
        let hint = match cluster.key_for(ActionKind::Prune, KeyContext::Table) {
            Some(key) if bytes > 0 && !cluster.is_read_only() => format!(" Press {key} to prune."),
            _ => String::new(),
        };
        notes.push((format!("{} reclaimable.{hint}", format_bytes(bytes)), Slot::Dim));
    }
    if !storage.images.by_node.is_empty() {
        notes.extend(storage.images.gap(cluster.model.store()).map(|gap| (gap, Slot::Dim)));
    }
    notes
}

impl Screen for Images {
    fn refresh(&mut self, cx: Cx<'_>) {
        let model = &cx.cluster.model;
        let table = &mut self.table;
        let version = model.cache_key(&[DataKind::Nodes]);
        if table.is_fresh(version, cx.cluster.now()) {
            return;
        }
        let images = &model.storage.overview.images;
        let mut rows: Vec<ImageRow> =
            images.iter().map(|entry| ImageRow::new(entry, model.store())).collect();
        restore_ambiguous_names(&mut rows);
        let is_match = |row: &&ImageRow| {
            table.filter.passes_object(row.entry.image.short_id(), || row.search_texts())
        };
        let matching: Vec<&ImageRow> = rows.iter().filter(is_match).collect();
        let key = COLUMNS[table.sort].key;
        let sorted = sort(&matching, table.reverse, |_| false, |row| key(row, model));
        let sorted = sorted.into_iter().cloned().collect();
        table.set_rows(sorted, rows.len(), version, cx.cluster.now());
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let listings = &cluster.model.storage.images.by_node;
        let is_listed = listings.values().any(|listing| listing.is_ok());
        let heading = if is_listed {
            title(cluster, "Images", table.rows().len(), table.total, &table.filter)
        } else {
            Line::styled(" Images ? ", cluster.style(Slot::Title))
        };
        let inner = draw_border(cluster, frame, area, heading, cx.focused);
        let inner = draw_notes(cluster, frame, inner, &notes(cluster));
        if table.rows().is_empty() {
            let message = if is_listed {
                "no images"
            } else if !listings.is_empty() {
                "no node could be read"
            } else if !cluster.model.store().nodes_known() {
                "the node list is unavailable"
            } else if cluster.model.is_paused() {
                "not loaded while the screen is paused"
            } else {
                "loading images…"
            };
            let hidden = table.hidden_rows("images", SEARCH_FIELDS);
            return draw_empty(cluster, frame, inner, hidden, message);
        }
        draw_rows(cluster, frame, inner, (table, COLUMNS, cx.focused), Some);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn selected_image(&self) -> Option<String> {
        self.table.current().map(|row| row.name.clone())
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        None
    }
}
