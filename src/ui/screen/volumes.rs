//! The Volumes screen. Volumes are derived from service mounts and shown with the services that
//! use them and the nodes that hold their data.

use std::{borrow::Cow, sync::Arc};

use crate::{
    cluster::{DataKind, StatePart, Store, Subject, Volume},
    config::Slot,
    ui::{
        app::{cluster::Cluster, model::Model},
        screen::list::{List, ListKind, column},
        table::{
            Row,
            columns::{Cell, Column, Key},
            order::natural_cmp,
        },
        widget::text,
    },
};

pub(in crate::ui) type Volumes = List<VolumeKind>;

#[derive(Clone, Debug)]
pub(in crate::ui) struct VolumeRow {
    volume: Volume,
    /// Hostnames of the nodes that hold the volume's data.
    nodes: Vec<String>,
    /// Names of the services that mount the volume.
    services: Vec<Arc<str>>,
}

impl Row for VolumeRow {
    type Id = Arc<str>;
    fn id(&self) -> Arc<str> {
        self.volume.name.clone()
    }
}

/// Describes where a volume's data is stored.
pub(in crate::ui) fn storage_label(volume: &Volume) -> &'static str {
    match (volume.is_cluster, volume.is_local()) {
        (true, _) => "cluster volume (CSI)",
        (_, true) => "local to each node",
        _ => "managed by the driver",
    }
}

/// Returns a cell that shows as many of the space-separated names as fit.
fn name_list_cell(names: String) -> Cell<'static> {
    Cell::text(names.clone()).with_short_form(move |width| text::fit_words(&names, width))
}

pub(in crate::ui) struct VolumeKind;

impl ListKind for VolumeKind {
    type Row = VolumeRow;

    const TITLE: &'static str = "Volumes";
    const SOURCE_KINDS: &'static [DataKind] =
        &[DataKind::Swarm, DataKind::Services, DataKind::Tasks, DataKind::Nodes];
    const PART: StatePart = StatePart::Services;
    const EMPTY_MESSAGE: &'static str = "no service mounts a named volume";
    const SEARCH_FIELDS: &'static str = "name, driver, services, nodes";
    const COLUMNS: &'static [Column<VolumeRow>] = &[
        column(
            "NAME",
            (20, 48),
            0,
            false,
            |r, _| Cell::name(&*r.volume.name, Slot::Text),
            |_, _| Key::Position,
        ),
        column(
            "DRIVER",
            (6, 16),
            1,
            false,
            |r, _| Cell::dim(&*r.volume.driver),
            |r, _| Key::text(&*r.volume.driver),
        ),
        column(
            "SERVICES",
            (16, 40),
            0,
            false,
            |r, _| name_list_cell(r.services.join(" ")),
            |r, _| Key::Number(-(r.services.len() as i64)),
        ),
        column(
            "DATA ON",
            (16, 60),
            0,
            false,
            |r, _| match r.nodes.len() {
                0 => Cell::dim("no known node"),
                _ => name_list_cell(r.nodes.join(" ")),
            },
            |r, _| Key::Number(-(r.nodes.len() as i64)),
        ),
        column(
            "DATA",
            (21, 22),
            2,
            false,
            |r, _| Cell::dim(storage_label(&r.volume)),
            |r, _| Key::text(storage_label(&r.volume)),
        ),
    ];

    fn rows(cluster: &Cluster) -> Vec<VolumeRow> {
        let store = cluster.model.store();
        let name = |id: &_| store.service(id).map(|s| s.name.clone());
        let mut rows: Vec<VolumeRow> = store
            .relations()
            .volumes()
            .iter()
            .map(|volume| VolumeRow {
                nodes: store
                    .nodes_with_volume(volume)
                    .into_iter()
                    .map(|id| store.hostname(id).to_owned())
                    .collect(),
                services: volume.services.iter().filter_map(name).collect(),
                volume: volume.clone(),
            })
            .collect();
        rows.sort_by(|a, b| natural_cmp(&a.volume.name, &b.volume.name));
        rows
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
