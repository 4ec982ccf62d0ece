//! A generic screen that lists the objects of one kind in a table.

pub(crate) mod secrets_and_configs;

use std::{borrow::Cow, collections::HashSet, time::Duration};

use ratatui::{Frame, layout::Rect};
use skep_cluster::{DataKind, NodeId, StatePart, Store, Subject, Timestamp};
use skep_config::Slot;

use crate::{
    pane::unavailable_message,
    screen::{
        Count, Cx, Screen,
        list_pane::ListPane,
        usage::columns::{draw_rows_with_usage, sampled_rows},
    },
    state::{cluster::Cluster, model::Model},
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column},
        rows::Rows,
    },
};

/// Minimum interval between rebuilds caused by model changes. Some columns are sums over tasks,
/// which change constantly.
const MIN_REBUILD_INTERVAL: Duration = Duration::from_millis(500);

/// Describes how to list one kind of object.
pub(crate) trait ListKind {
    /// A table row: the object and the values computed for it.
    type Row: Row + 'static;

    /// The title of the pane.
    const TITLE: &'static str;

    /// The object kinds that the rows depend on.
    const SOURCE_KINDS: &'static [DataKind];

    /// The part of the API that provides the objects.
    const PART: StatePart;

    /// The message shown when there are no objects.
    const EMPTY_MESSAGE: &'static str;

    /// The searchable fields, as listed when a filter matches nothing.
    const SEARCH_FIELDS: &'static str;

    const COLUMNS: &'static [Column<Self::Row>];

    /// Returns the column titles.
    fn titles() -> Vec<&'static str> {
        Self::COLUMNS.iter().map(|column| column.title).collect()
    }

    /// Returns all rows, sorted by name.
    fn rows(cluster: &Cluster) -> Vec<Self::Row>;

    /// Returns the lines to show below the table.
    fn notes(_cluster: &Cluster) -> Vec<(String, Slot)> {
        Vec::new()
    }

    /// Returns the rows that belong to one node, sorted by name.
    fn rows_on(_node: &NodeId, cluster: &Cluster) -> Vec<Self::Row> {
        Self::rows(cluster)
    }

    /// Counts the objects without building rows.
    fn count(store: &Store) -> usize;

    /// Returns the object that a row represents.
    fn subject(row: &Self::Row) -> Subject;

    /// Returns the strings that a filter is matched against, including those not displayed.
    fn search_texts<'r>(row: &'r Self::Row, model: &'r Model) -> Vec<Cow<'r, str>>;
}

/// A screen that lists the objects described by `K`.
pub(crate) struct List<K: ListKind> {
    pub table: Table<K::Row>,
    /// The model version and the time of the last rebuild.
    last_build: Option<(u64, Timestamp)>,
    /// The number of lines below the table.
    note_count: usize,
}

impl<K: ListKind> Default for List<K> {
    fn default() -> Self {
        let mut table = Table::with_sorting(Sorting::By(K::titles));
        table.can_be_marked = true;
        Self { table, last_build: None, note_count: 0 }
    }
}

impl<K: ListKind> Screen for List<K> {
    fn refresh(&mut self, cx: Cx<'_>) {
        self.note_count = if cx.node().is_some() { 0 } else { K::notes(cx.cluster).len() };
        let model = &cx.cluster.model;
        let now = cx.cluster.now();
        let version = model.cache_key(K::SOURCE_KINDS);
        if self.table.is_fresh(version, now) {
            return;
        }
        // Throttle model changes only. User input invalidates the table and applies immediately.
        if let Some((built_version, built_at)) = self.last_build
            && self.table.is_built()
            && built_version != version
            && built_at.age(now) < MIN_REBUILD_INTERVAL
        {
            return;
        }
        let all_rows = match cx.node() {
            Some(node) => K::rows_on(node, cx.cluster),
            None => K::rows(cx.cluster),
        };
        let table = &mut self.table;
        let sorted = table.arrange(all_rows.iter(), K::COLUMNS, model, |row| {
            table.filter.passes(K::search_texts(row, model).into_iter())
        });
        let rows = table.sorted_by_label(sorted.into_iter().cloned().collect(), model.store());
        table.set_rows(rows, all_rows.len(), version, now);
        self.last_build = Some((version, now));
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let is_listed = cluster.model.store().has_list(K::PART);
        let empty_message = match unavailable_message(cluster, K::PART) {
            Some(unknown) => unknown,
            None if !is_listed => format!("loading {}…", K::TITLE.to_lowercase()),
            None if cx.node().is_some() => "none on this node".to_owned(),
            None => K::EMPTY_MESSAGE.to_owned(),
        };
        let pane = ListPane {
            name: &cx.title_on_node(K::TITLE, area),
            is_unknown: !is_listed && table.total == 0,
            empty_message: &empty_message,
            search_fields: K::SEARCH_FIELDS,
            notes: &if cx.node().is_some() { Vec::new() } else { K::notes(cluster) },
            ..ListPane::default()
        };
        if let Some(inner) = pane.draw(table, cx, frame, area) {
            draw_rows_with_usage(cx, frame, inner, (table, K::COLUMNS), Some);
        }
    }

    fn content_height(&self) -> usize {
        // The notes get at most half of the pane.
        self.table.rows().len().max(self.note_count) + self.note_count
    }

    fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        sampled_rows(cx, &self.table, K::COLUMNS).map(K::subject).collect()
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        self.table.current().map(K::subject)
    }

    fn select(&mut self, subject: &Subject, cluster: &Cluster) {
        if let Some(row) = K::rows(cluster).iter().find(|row| K::subject(row) == *subject) {
            self.table.select(row.id());
        }
    }

    fn action_targets(&self, _: &Cluster) -> Vec<Subject> {
        if self.table.marked.is_empty() {
            return self.table.current().map(K::subject).into_iter().collect();
        }
        let chosen = self.table.action_targets();
        let rows = self.table.rows().iter().filter(|row| chosen.contains(&row.id()));
        // Several rows may stand for one object.
        let mut seen = HashSet::new();
        rows.map(K::subject).filter(|subject| seen.insert(subject.clone())).collect()
    }

    fn count(&self, cluster: &Cluster) -> Count {
        let store = cluster.model.store();
        Count::if_known(store.has_list(K::PART), K::count(store))
    }
}

/// Returns a cell with the number of services that use an object, highlighting unused objects.
pub(crate) fn usage_cell(count: usize, store: &Store) -> Cell<'static> {
    match count {
        0 if store.services_known() => Cell::new("unused", Slot::Info),
        0 => Cell::dim("?"),
        _ => Cell::text(count.to_string()),
    }
}
