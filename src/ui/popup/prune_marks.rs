//! The list in which the user marks the stopped containers and unused volumes of a prune.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect, text::Line};
use skep_action::plan::cleanup::{Candidate, Removal};
use skep_base::text::{format_bytes, name_list};
use skep_cluster::NodeId;
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    pane::{draw_lines, draw_rows, popup},
    popup::{
        behavior::{PopupBehavior, Reaction, key_hints, title},
        request::{OperatorRequest, PopupRequest},
        review::{PruneRequest, PruneReview},
    },
    screen::screen_state::ScreenState,
    state::{cluster::Cluster, disk_contents::with_measured_size},
    table::{
        Table,
        columns::{Cell, Column, column},
        rows::Navigable,
    },
    widget::text,
};

const MAX_WIDTH: u16 = 110;
/// The rows for the note and the keys.
const FOOTER_ROWS: u16 = 2;

const COLUMNS: &[Column<(Candidate, bool)>] = &[
    column("", 3..=3)
        .cells(|(_, is_marked), _| Cell::new(if *is_marked { "[x]" } else { "[ ]" }, Slot::Key)),
    column("SIZE", 4..=9)
        .right()
        .cells(|(row, _), _| Cell::text(row.removal.size().map_or("?".to_owned(), format_bytes))),
    column("NODE", 4..=30).cells(|(row, _), _| Cell::node(&*row.removal.host, Slot::Text)),
    column("KIND", 6..=9).cells(|(row, _), _| Cell::text(row.removal.object.noun())),
    column("NAME", 12..=80).cells(|(row, _), _| Cell::name(row.removal.name(), Slot::Text)),
];

#[derive(Debug)]
pub struct PruneMarks {
    /// The prune as it was before this list opened.
    request: PruneRequest,
    /// The candidates, each with true if it is marked.
    rows: Vec<(Candidate, bool)>,
    table: Table<usize>,
    /// The names of the nodes whose containers or volumes could not be read.
    unread: String,
}

impl PruneMarks {
    pub(crate) fn new(request: PruneRequest, cluster: &Cluster) -> Self {
        let storage = &cluster.model.storage;
        let is_read = |node: &NodeId| {
            storage.images.on(node).is_some()
                && storage.volumes.on(node).is_some()
                && storage.containers.get(node).is_some_and(Result::is_ok)
        };
        let (read, unread): (Vec<NodeId>, Vec<NodeId>) =
            request.nodes.iter().cloned().partition(is_read);
        let mut containers = storage.containers.clone();
        for (node, listing) in &mut containers {
            for container in listing.iter_mut().flatten() {
                *container = with_measured_size(node, container, &cluster.model);
            }
        }
        let candidates =
            Candidate::list(&read, &storage.volumes.by_node, &containers, cluster.model.live());

        let is_marked = |removal: &Removal| {
            request.marked.iter().any(|marked| is_same(&marked.removal, removal))
        };
        let marks =
            Vec::from_iter(candidates.iter().map(|candidate| is_marked(&candidate.removal)));
        Self {
            table: Table::of_indexes(0..candidates.len()),
            rows: candidates.into_iter().zip(marks).collect(),
            unread: name_list(unread.iter().map(|node| cluster.model.node_name(node))),
            request,
        }
    }

    /// Toggles the mark under the cursor. A volume is marked only together with its containers.
    fn toggle(&mut self) {
        let Some((selected, was_marked)) = self.rows.get(self.table.index()).cloned() else {
            return;
        };
        for (candidate, is_marked) in &mut self.rows {
            let follows = if was_marked {
                candidate.blockers.contains(&selected.removal)
            } else {
                selected.blockers.contains(&candidate.removal)
            };
            if follows || *candidate == selected {
                *is_marked = !was_marked;
            }
        }
    }

    fn note(&self) -> String {
        let blockers = self.rows.get(self.table.index()).map_or(&[][..], |(row, _)| &row.blockers);
        if !blockers.is_empty() {
            let names = Vec::from_iter(blockers.iter().map(Removal::name));
            format!("Also removes what mounts it: {}.", name_list(names.iter().map(String::as_str)))
        } else if !self.unread.is_empty() {
            format!("Not checked: {}.", self.unread)
        } else if self.rows.is_empty() {
            "There is no stopped container and no unused volume.".to_owned()
        } else {
            "These can hold the only copy of their data.".to_owned()
        }
    }
}

/// Returns true if two removals are about the same object, whose size may have changed.
fn is_same(a: &Removal, b: &Removal) -> bool {
    (&a.node, a.object.noun(), a.name()) == (&b.node, b.object.noun(), b.name())
}

fn show_plan(request: PruneRequest, cluster: &Cluster) -> Reaction {
    match PruneReview::new(cluster, request) {
        Ok(review) => Reaction::close_and(OperatorRequest::review(review)),
        Err(missing) => {
            Reaction::close_and(PopupRequest::ShowWarning(format!("Can't prune: {missing}")))
        }
    }
}

impl PopupBehavior for PruneMarks {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let action =
            cluster.settings.keymap.lookup(KeyContext::Plan, key).map(|action| action.kind);
        match (key.code, action) {
            (KeyCode::Char(' '), _) => self.toggle(),
            (KeyCode::Enter, _) => {
                let marked = self.rows.iter().filter(|(_, is_marked)| *is_marked);
                let marked = marked.map(|(candidate, _)| candidate.clone()).collect();
                return show_plan(PruneRequest { marked, ..self.request.clone() }, cluster);
            }
            (_, Some(ActionKind::Back)) => return show_plan(self.request.clone(), cluster),
            (_, Some(action)) => _ = self.table.navigate(action),
            (_, None) => {}
        }
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let rows = u16::try_from(self.rows.len()).unwrap_or(u16::MAX);
        let height = rows.saturating_add(3 + FOOTER_ROWS).min(area.height);
        let heading = title(cluster, "Stopped containers and unused volumes");
        let inner = popup(cluster, frame, area.width.min(MAX_WIDTH), height, heading);

        let list = Rect { height: inner.height.saturating_sub(FOOTER_ROWS), ..inner };
        draw_rows(cluster, frame, list, (&self.table, COLUMNS, true), |row| self.rows.get(*row));

        let note =
            Line::styled(format!(" {}", text::clean(&self.note())), cluster.style(Slot::Dim));
        let keys =
            key_hints(cluster, &[("Space", "mark"), ("Enter", "show the plan"), ("Esc", "back")]);
        draw_lines(
            frame,
            Rect { y: list.bottom(), height: inner.height - list.height, ..inner },
            vec![note, keys],
        );
    }
}
