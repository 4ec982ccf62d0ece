//! A generic screen that lists the objects of one kind in a table.

pub(in crate::ui) mod secrets_and_configs;

use std::{borrow::Cow, time::Duration};

use ratatui::{Frame, layout::Rect, text::Line};

use crate::{
    cluster::{Kind, Part, Store, Subject, Timestamp},
    config::Slot,
    ui::{
        app::{cluster::Cluster, model::Model},
        chrome::{empty, frame_of, rows, title, unknown},
        screen::{Count, Cx, Screen},
        table::{
            Row, Sorting, Table,
            columns::{Cell, Column},
            order::sort,
            rows::Rows,
        },
    },
};

/// Minimum interval between rebuilds caused by model changes. Some columns are sums over tasks,
/// which change constantly.
const REST: Duration = Duration::from_millis(500);

/// Describes how to list one kind of object.
pub(in crate::ui) trait ListKind {
    /// A table row: the object and the values computed for it.
    type Row: Row + 'static;

    /// The title of the pane.
    const TITLE: &'static str;

    /// The object kinds that the rows depend on.
    const FROM: &'static [Kind];

    /// The part of the API that provides the objects.
    const PART: Part;

    /// The message shown when there are no objects.
    const NOTHING: &'static str;

    /// The searchable fields, as listed when a filter matches nothing.
    const SEARCHED: &'static str;

    const COLUMNS: &'static [Column<Self::Row>];

    /// Returns the column titles.
    fn titles() -> Vec<&'static str> {
        Self::COLUMNS.iter().map(|column| column.title).collect()
    }

    /// Returns all rows, sorted by name.
    fn rows(cluster: &Cluster) -> Vec<Self::Row>;

    /// Counts the objects without building rows.
    fn count(store: &Store) -> usize;

    /// Returns the object that a row represents.
    fn subject(row: &Self::Row) -> Subject;

    /// Returns the strings that a filter is matched against, including those not displayed.
    fn texts<'r>(row: &'r Self::Row, model: &'r Model) -> Vec<Cow<'r, str>>;
}

/// A screen that lists the objects described by `K`.
pub(in crate::ui) struct List<K: ListKind> {
    pub table: Table<K::Row>,
    /// The model version and the time of the last rebuild.
    made: Option<(u64, Timestamp)>,
}

impl<K: ListKind> Default for List<K> {
    fn default() -> Self {
        let mut table = Table::ordered(Sorting::By(K::titles));
        table.can_be_marked = true;
        Self { table, made: None }
    }
}

impl<K: ListKind> Screen for List<K> {
    fn refresh(&mut self, cx: Cx<'_>) {
        let (model, now) = (&cx.cluster.model, cx.cluster.now);
        let stamp = model.stamp(K::FROM);
        if self.table.is_fresh(stamp, now) {
            return;
        }
        // Throttle model changes only. User input invalidates the table and applies immediately.
        if let Some((made, at)) = self.made
            && self.table.is_made()
            && made != stamp
            && at.age(now) < REST
        {
            return;
        }
        let all = K::rows(cx.cluster);
        let table = &mut self.table;
        let passes = |row: &&K::Row| {
            table.filter.is_empty()
                || table.filter.passes(K::texts(row, model).iter().map(|text| &**text))
        };
        let found: Vec<&K::Row> = all.iter().filter(passes).collect();
        let key = K::COLUMNS[table.sort].key;
        let sorted = sort(&found, table.reverse, |_| false, |row| key(row, model));
        let rows = sorted.into_iter().cloned().collect();
        table.set(rows, all.len(), stamp, now);
        self.made = Some((stamp, now));
    }

    fn stale(&mut self) {
        self.table.stale();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let (cluster, table) = (cx.cluster, &self.table);
        let mut head = title(cluster, K::TITLE, table.rows().len(), table.all, &table.filter);
        let is_listed = cluster.model.store.lists(K::PART);
        if !is_listed && table.all == 0 {
            head = Line::styled(format!(" {} ? ", K::TITLE), cluster.style(Slot::Title));
        }
        let inner = frame_of(cluster, frame, area, head, cx.focused);
        if table.rows().is_empty() {
            let nothing = match unknown(cluster, K::PART) {
                Some(unknown) => unknown,
                None if !is_listed => format!("loading {}…", K::TITLE.to_lowercase()),
                None => K::NOTHING.to_owned(),
            };
            return empty(
                cluster,
                frame,
                inner,
                table.hidden(&K::TITLE.to_lowercase(), K::SEARCHED),
                &nothing,
            );
        }
        rows(cluster, frame, inner, (table, K::COLUMNS, cx.focused), Some);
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

    fn chosen(&self, _: &Cluster) -> Vec<Subject> {
        let chosen = self.table.chosen();
        let rows = self.table.rows().iter().filter(|row| chosen.contains(&row.id()));
        rows.map(K::subject).collect()
    }

    fn count(&self, cluster: &Cluster) -> Count {
        let store = &cluster.model.store;
        Count::known(store.lists(K::PART), K::count(store))
    }
}

/// Returns a cell with the number of services that use an object, highlighting unused objects.
pub(in crate::ui) fn users(count: usize, store: &Store) -> Cell<'static> {
    match count {
        0 if store.services_known() => Cell::new("unused", Slot::Warn),
        0 => Cell::dim("?"),
        _ => Cell::text(count.to_string()),
    }
}

/// A shorthand constructor for [`Column`].
pub(in crate::ui) const fn column<R>(
    title: &'static str,
    (min, max): (usize, usize),
    shed: u8,
    right: bool,
    cell: for<'a> fn(&'a R, &'a Model) -> Cell<'a>,
    key: for<'a> fn(&'a R, &'a Model) -> crate::ui::table::columns::Key<'a>,
) -> Column<R> {
    Column { title, min, max, shed, right, cell, key }
}
