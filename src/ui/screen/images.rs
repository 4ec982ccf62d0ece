//! The Images screen. It lists the images on all nodes, and shows which of them a prune keeps.

use std::{collections::HashMap, sync::Arc};

use ratatui::{Frame, layout::Rect};
use skep_action::plan::cleanup::{KeepReason, SwarmImage};
use skep_base::{sort::SharedSort, text::format_bytes};
use skep_cluster::{DataKind, Store, Subject, hosts::sum_bytes};
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    names::{image, order::natural_cmp},
    pane::draw_rows,
    screen::{Cx, Screen, list_pane::ListPane, volumes::name_list_cell},
    state::cluster::Cluster,
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key, column},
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
    column("IMAGE", 16..=60).cells(|r, _| Cell::name(&*r.short_name, Slot::Text)),
    column("SIZE", 9..=10).right().sorted(
        |r, _| Cell::text(format_bytes(r.entry.image.size)),
        |r, _| Key::Largest(r.entry.image.size as i64),
    ),
    column("AGE", 3..=4).priority(2).right().sorted(
        |r, m| Cell::dim(m.age(r.entry.image.date)),
        |r, _| Key::newest_first(r.entry.image.date),
    ),
    column("STATUS", 13..=17).sorted(
        |r, _| Cell::new(r.status(), if r.entry.keep.is_some() { Slot::Dim } else { Slot::Info }),
        |r, _| Key::Number(r.entry.keep.map_or(-1, |reason| reason as i64)),
    ),
    column("NODES", 10..=60).sorted(
        |r, m| name_list_cell(m.names.in_message(&r.hosts.join(" ")), m),
        |r, _| Key::Largest(r.hosts.len() as i64),
    ),
    column("SERVICES", 12..=40).priority(1).sorted(
        |r, m| name_list_cell(r.entry.services.join(" "), m),
        |r, _| Key::Largest(r.entry.services.len() as i64),
    ),
    column("ID", 12..=12).priority(3).sorted(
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
fn notes(cx: Cx<'_>) -> Vec<(String, Slot)> {
    let cluster = cx.cluster;
    let storage = &cluster.model.storage;
    let overview = &storage.overview;
    let mut notes = Vec::new();
    if let Some(missing) = &overview.missing_specs {
        notes.push((format!("Can't tell which images are needed: {missing}"), Slot::Warn));
    } else if !overview.reclaimable.is_empty() {
        let is_shown = |node| cx.node().is_none_or(|only| only == node);
        let shown = overview.reclaimable.iter().filter(|(node, _)| is_shown(*node));
        let bytes = sum_bytes(shown.map(|(_, bytes)| *bytes));
        let hint = match cluster.key_for(ActionKind::Prune, KeyContext::Table) {
            Some(key) if bytes > 0 && !cluster.is_read_only() => format!(" Press {key} to prune."),
            _ => String::new(),
        };
        notes.push((format!("{} reclaimable.{hint}", format_bytes(bytes)), Slot::Dim));
    }
    if !storage.images.by_node.is_empty() && cx.node().is_none() {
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
        let mut rows = Vec::new();
        for entry in &model.storage.overview.images {
            let mut row = ImageRow::new(entry, model.store());
            if let Some(node) = cx.node() {
                let Some(keep) = model.storage.overview.verdict(node, &entry.image.id) else {
                    continue;
                };
                row.entry.keep = keep;
            }
            rows.push(row);
        }
        restore_ambiguous_names(&mut rows);
        let sorted = table.arrange(rows.iter(), COLUMNS, model, |row| {
            table.filter.passes_object(row.entry.image.short_id(), || row.search_texts())
        });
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
        let empty_message = if is_listed {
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
        let pane = ListPane {
            name: &cx.title_on_node("Images", area),
            is_unknown: !is_listed,
            empty_message,
            search_fields: SEARCH_FIELDS,
            notes: &notes(cx),
            ..ListPane::default()
        };
        if let Some(inner) = pane.draw(table, cx, frame, area) {
            draw_rows(cluster, frame, inner, (table, COLUMNS, cx.focused), Some);
        }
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
