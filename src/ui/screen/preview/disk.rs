//! The Disk tab of a node, which measures the node while it is open.

use std::time::Duration;

use ratatui::text::{Line, Span};
use skep_base::text::{format_age, format_bytes, format_bytes_ratio};
use skep_cluster::{
    NodeId, Timestamp,
    hosts::{Disk, DiskScope},
};
use skep_config::Slot;
use skep_session::{Reply, Session, StorageEvent};

use crate::{
    actions::ActionKind,
    state::{
        cluster::Cluster,
        disk_contents::{DiskContents, DiskKind, disk_of},
        storage::DiskMeasurement,
    },
    widget::{meter, text},
};

/// The age at which a node is measured again when the tab opens.
const MAX_AGE: Duration = Duration::from_secs(120);
const MAX_BAR_WIDTH: usize = 60;
/// The width of a row before its remark.
const FIGURES_WIDTH: usize = 39;

/// The state of the tab for one node.
pub(super) struct DiskTab {
    node: NodeId,
    /// The requests of the measurement that this tab has started, and their time.
    requests: Option<([Reply<StorageEvent>; 2], Timestamp)>,
    is_canceled: bool,
}

impl DiskTab {
    pub fn open(node: &NodeId, cluster: &mut Cluster) -> Self {
        let now = cluster.manager_now();
        let storage = &mut cluster.model.storage;
        // A measurement from the node's page has no items.
        let has_items = storage.containers.contains_key(node);
        if let Some(DiskMeasurement::Finished(result, at)) = storage.disk_measurements.get(node)
            && (result.is_err() || at.age(now) >= MAX_AGE || !has_items)
        {
            storage.disk_measurements.remove(node);
        }
        Self::idle(node)
    }

    /// Creates a tab that shows the last measurement, whatever its age.
    pub fn idle(node: &NodeId) -> Self {
        Self { node: node.clone(), requests: None, is_canceled: false }
    }

    pub fn is_measuring(&self, cluster: &Cluster) -> bool {
        let measurement = cluster.model.storage.disk_measurements.get(&self.node);
        self.requests.is_some() && matches!(measurement, Some(DiskMeasurement::InProgress))
    }

    /// Measures the node if it has no measurement. Moving the cursor must never lead to a prompt,
    /// so that needs a connection.
    pub fn update(&mut self, cluster: &mut Cluster) {
        let is_connected = cluster
            .model
            .node_status(&self.node)
            .is_some_and(|status| status.access.is_connected());
        let is_known = cluster.model.storage.disk_measurements.contains_key(&self.node);
        if is_connected && !is_known && !self.is_canceled && cluster.is_live() {
            self.measure(cluster);
        }
    }

    pub fn measure(&mut self, cluster: &mut Cluster) {
        self.cancel(cluster);
        let nodes = vec![self.node.clone()];
        let images = cluster.list_images(nodes.clone(), Some(DiskScope::Full));
        let data = cluster.stream(Session::volumes_and_containers, (nodes, false));

        cluster
            .model
            .storage
            .disk_measurements
            .insert(self.node.clone(), DiskMeasurement::InProgress);
        self.requests = Some(([images, data], cluster.manager_now()));
        self.is_canceled = false;
    }

    pub fn receive(&mut self, cluster: &mut Cluster) {
        if let Some((replies, _)) = &mut self.requests {
            replies.iter_mut().for_each(|reply| cluster.receive_storage(reply));
        }
    }

    /// Stops the measurement. Returns false if none is in progress.
    pub fn cancel(&mut self, cluster: &mut Cluster) -> bool {
        if !self.is_measuring(cluster) {
            return false;
        }
        self.requests = None;
        cluster.model.storage.disk_measurements.remove(&self.node);
        self.is_canceled = true;
        true
    }

    pub fn lines(&self, cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
        let model = &cluster.model;
        let contents = DiskContents::of(&self.node, model);
        let disk = disk_of(&self.node, model);
        let mut lines =
            Vec::from_iter(disk.map(|disk| bar(cluster, disk, contents.as_ref(), width)));
        let Some(contents) = contents else {
            let (message, slot) = self.explain_absence(cluster);
            let message = text::clean(&message);
            let rows = text::wrap_words(&message, width.max(1));
            lines.extend(rows.map(|row| Line::styled(row.to_owned(), cluster.style(slot))));
            return lines;
        };

        let row =
            |slot, name: &str, size: Option<u64>, (freeable, remark): (Option<u64>, String)| {
                let size = size.map_or_else(|| "?".to_owned(), format_bytes);
                let freeable = freeable.map(format_bytes).unwrap_or_default();
                let remark =
                    text::truncate(&text::clean(&remark), width.saturating_sub(FIGURES_WIDTH))
                        .into_owned();
                Line::from(vec![
                    Span::styled("■ ", cluster.style(slot)),
                    Span::styled(format!("{name:11} {size:>9}  "), cluster.style(Slot::Text)),
                    Span::styled(format!("{freeable:>12}  "), cluster.style(Slot::Text).bold()),
                    Span::styled(remark, cluster.style(Slot::Dim)),
                ])
            };
        lines.push(Line::styled(format!("{:>23}  CAN BE FREED", "SIZE"), cluster.style(Slot::Dim)));
        for kind in DiskKind::ALL {
            lines.push(row(kind.slot(), kind.name(), contents.size(kind), contents.freeable(kind)));
        }
        if let Some(rest) = contents.rest() {
            let remark = if contents.usage.logs.is_ok() { "" } else { "includes the logs" };
            lines.push(row(Slot::Dim, "Not Docker", Some(rest), (None, remark.to_owned())));
        }
        lines
    }

    /// Returns the progress of the measurement, or the reason why there is none.
    fn explain_absence(&self, cluster: &Cluster) -> (String, Slot) {
        let model = &cluster.model;
        let key = cluster.key_hint(ActionKind::MeasureVolumes);
        match (model.storage.disk_measurements.get(&self.node), &self.requests) {
            (Some(DiskMeasurement::Finished(Err(reason), _)), _) => {
                (format!("The disk can't be measured: {reason}. Press {key} to retry."), Slot::Warn)
            }
            (Some(_), Some((_, started_at))) => {
                let elapsed = format_age(started_at.age(model.now));
                let cancel = cluster.key_hint(ActionKind::Back);
                (
                    format!(
                        "Measuring for {elapsed}. The engine visits every file. {cancel} cancels."
                    ),
                    Slot::Busy,
                )
            }
            (Some(_), None) => ("Measuring…".to_owned(), Slot::Busy),
            (None, _) if self.is_canceled => {
                (format!("Canceled. Press {key} to measure."), Slot::Dim)
            }
            (None, _) => {
                (format!("Press {key} to connect to the node and measure its disk."), Slot::Dim)
            }
        }
    }

    /// Returns the age of the measurement and the tab's keys.
    pub fn status(&self, cluster: &Cluster) -> Line<'static> {
        let measurement = cluster.model.storage.disk_measurements.get(&self.node);
        let Some(DiskMeasurement::Finished(Ok(_), at)) = measurement else {
            return Line::default();
        };
        let [list, measure] =
            [ActionKind::Enter, ActionKind::MeasureVolumes].map(|action| cluster.key_hint(action));
        let age = cluster.model.age(Some(*at));
        Line::styled(
            format!(" {list} list the items · {measure} measure again ({age} ago) "),
            cluster.style(Slot::Dim),
        )
    }
}

/// Returns the used space, and a bar in which each kind has its color.
fn bar(
    cluster: &Cluster,
    disk: Disk,
    contents: Option<&DiskContents<'_>>,
    width: usize,
) -> Line<'static> {
    let share = |bytes: u64| bytes as f64 / disk.usable().max(1) as f64;
    let label = format!("{} used  ", format_bytes_ratio(disk.used(), disk.usable()));
    let cells = width.saturating_sub(label.len()).min(MAX_BAR_WIDTH);
    let mut spans =
        vec![Span::styled(label, cluster.style(meter::percent_color(share(disk.used()))))];

    let kinds = DiskKind::ALL
        .map(|kind| (contents.and_then(|contents| contents.size(kind)).unwrap_or(0), kind.slot()));
    let mut bytes = 0_u64;
    let mut filled = 0;
    for (size, slot) in kinds.into_iter().chain([(u64::MAX, Slot::Dim)]) {
        bytes = bytes.saturating_add(size).min(disk.used());
        let end = (share(bytes) * cells as f64).round() as usize;
        spans.push(Span::styled(meter::FILLED.repeat(end - filled), cluster.style(slot)));
        filled = end;
    }
    spans.push(Span::styled(
        meter::EMPTY.repeat(cells.saturating_sub(filled)),
        cluster.style(Slot::Border),
    ));
    Line::from(spans)
}
