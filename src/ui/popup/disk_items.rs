//! Lists the objects of one kind that fill a node's disk, the largest first.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::text::format_bytes;
use skep_cluster::{NodeId, Subject};
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    pane::{
        clear, draw_border, draw_lines,
        list::{Cursor, draw_list},
    },
    popup::{
        behavior::{Placement, PopupBehavior, Reaction, key_hints, redraw},
        request::{OperatorRequest, PopupRequest},
    },
    screen::screen_state::ScreenState,
    state::{
        cluster::Cluster,
        disk_contents::{DiskContents, DiskItem, DiskKind, ItemObject},
    },
    table::rows::Navigable,
    widget::text,
};

/// The columns for the cursor, the size and the gaps.
const FIXED_WIDTH: usize = 16;
/// The width of the tabs and the borders in the title.
const TABS_WIDTH: usize = 58;
/// What the list of logs says before the user restarts a service in order to free space.
const LOG_NOTES: [&str; 2] = [
    " Rotation limits the logs of new tasks, but frees no space now. The log of",
    " a replaced task stays until Swarm drops that task from its history.",
];

#[derive(Debug)]
pub struct DiskItems {
    node: NodeId,
    kind: DiskKind,
    /// The position among the items. They change when the node is measured again.
    cursor: Cursor,
}

impl DiskItems {
    /// Opens the largest kind. Returns `None` if the node has not been measured.
    pub(crate) fn new(node: &NodeId, cluster: &Cluster) -> Option<Self> {
        let contents = DiskContents::of(node, &cluster.model)?;
        let kind = DiskKind::ALL.into_iter().max_by_key(|kind| contents.size(*kind))?;
        Some(Self { node: node.clone(), kind, cursor: Cursor::new(0) })
    }

    /// Returns the items, or `None` while the node is being measured.
    fn items(&self, cluster: &Cluster) -> Option<Vec<DiskItem>> {
        Some(DiskContents::of(&self.node, &cluster.model)?.items(self.kind))
    }

    fn step_kind(&mut self, delta: usize) {
        self.kind = DiskKind::ALL[(self.kind as usize + delta) % DiskKind::ALL.len()];
        self.cursor = Cursor::new(0);
    }

    /// Returns what `action` does to `object`, and the label for that.
    fn request(
        &self,
        action: ActionKind,
        item: &DiskItem,
        cluster: &Cluster,
    ) -> Option<(PopupRequest, &'static str)> {
        if cluster.is_read_only() {
            return None;
        }
        let node = self.node.clone();
        Some(match (action, item.object.clone()?) {
            (ActionKind::Enter, ItemObject::Volume(name)) => {
                (OperatorRequest::BrowseCopy(name, node).into(), "files")
            }
            (ActionKind::Enter, ItemObject::UnrotatedLog(name)) => {
                let service =
                    cluster.model.live().services().find(|service| service.name == name)?;
                (OperatorRequest::PlanLogRotation(service.id.clone()).into(), "rotate the log")
            }
            (ActionKind::Remove, ItemObject::Volume(name)) => {
                (OperatorRequest::RemoveCopy(name, node).into(), "remove")
            }
            (ActionKind::Remove, ItemObject::Container(id)) => {
                (PopupRequest::ActOnSubject(action, Subject::Container(node, id)), "remove")
            }
            _ => return None,
        })
    }

    fn title(&self, cluster: &Cluster, width: u16) -> Line<'static> {
        let name = text::clean(cluster.model.node_name(&self.node));
        let name = text::end(&name, usize::from(width).saturating_sub(TABS_WIDTH));
        let mut title = Line::from(Span::styled(format!(" {name} "), cluster.style(Slot::Title)));
        for kind in DiskKind::ALL {
            title.push_span(if kind == self.kind {
                Span::styled(format!("[{}]", kind.name()), cluster.style(Slot::Focus))
            } else {
                Span::styled(format!(" {} ", kind.name()), cluster.style(Slot::Dim))
            });
        }
        title
    }

    fn keys(&self, selected: Option<&DiskItem>, cluster: &Cluster) -> Line<'static> {
        let key = |action| cluster.key_hint(action);
        let mut hints = vec![(
            format!("{} {}", key(ActionKind::PreviousTab), key(ActionKind::NextTab)),
            "tabs",
        )];
        for action in [ActionKind::Enter, ActionKind::Remove] {
            let request = selected.and_then(|item| self.request(action, item, cluster));
            hints.extend(request.map(|(_, label)| (key(action), label)));
        }
        if !cluster.is_read_only() {
            hints.push((key(ActionKind::Prune), "prune"));
        }
        hints.push((key(ActionKind::Back), "back"));
        key_hints(cluster, &Vec::from_iter(hints.iter().map(|(key, label)| (key.as_str(), *label))))
    }
}

impl PopupBehavior for DiskItems {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let items = self.items(cluster).unwrap_or_default();
        self.cursor = self.cursor.within(items.len());
        let action = match key.code {
            KeyCode::Right => Some(ActionKind::NextTab),
            KeyCode::Left => Some(ActionKind::PreviousTab),
            _ => cluster.settings.keymap.lookup(KeyContext::Table, key).map(|action| action.kind),
        };

        match action {
            Some(ActionKind::Back | ActionKind::Quit) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            Some(ActionKind::NextTab | ActionKind::NextPane) => self.step_kind(1),
            Some(ActionKind::PreviousTab | ActionKind::PreviousPane) => {
                self.step_kind(DiskKind::ALL.len() - 1)
            }
            Some(action @ ActionKind::Prune) => {
                return Reaction::stay_and(PopupRequest::Act(action));
            }
            Some(action @ ActionKind::GoTo(_)) => {
                return Reaction::close_and(PopupRequest::Act(action));
            }
            Some(action) if !self.cursor.navigate(action) => {
                let selected = items.get(self.cursor.index);
                if let Some((request, _)) =
                    selected.and_then(|item| self.request(action, item, cluster))
                {
                    return Reaction::stay_and(request);
                }
            }
            Some(_) | None => {}
        }
        Reaction::Stay
    }

    fn placement(&self) -> Placement {
        Placement::BelowStrip
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        clear(cluster, frame, area);
        let inner = draw_border(cluster, frame, area, self.title(cluster, area.width), true);
        let notes = if self.kind == DiskKind::Logs { &LOG_NOTES[..] } else { &[] };
        let footer_height = (notes.len() as u16 + 1).min(inner.height);
        let body = Rect { height: inner.height - footer_height, ..inner };
        let items = self.items(cluster);
        let cursor = self.cursor.within(items.as_ref().map_or(0, Vec::len));
        let selected = items.as_ref().and_then(|items| items.get(cursor.index));
        let notes = notes.iter().map(|note| Line::styled(*note, cluster.style(Slot::Dim)));
        let footer = notes.chain([self.keys(selected, cluster)]).collect();
        draw_lines(frame, Rect { y: body.bottom(), height: footer_height, ..inner }, footer);

        let Some(items) = items.as_ref().filter(|items| !items.is_empty()) else {
            let contents = DiskContents::of(&self.node, &cluster.model);
            let message = match contents.map(|contents| contents.size(self.kind)) {
                None => " No measurement yet. The Disk tab has its progress.",
                Some(Some(0)) => " None.",
                Some(_) => " These can't be listed.",
            };
            return draw_lines(frame, body, vec![Line::styled(message, cluster.style(Slot::Dim))]);
        };

        let status_width = items.iter().map(|item| item.status.len()).max().unwrap_or(0);
        let longest = items.iter().map(|item| text::width(&item.name)).max().unwrap_or(0);
        let name_width =
            longest.min(usize::from(body.width).saturating_sub(FIXED_WIDTH + status_width));
        let row = |index: usize| {
            let item = &items[index];
            let size = item.size.map_or_else(|| "?".to_owned(), format_bytes);
            let name = cluster.model.names.title(&text::clean(&item.name), name_width);
            vec![
                Span::styled(
                    format!("{size:>9}  {}  ", text::pad(&name, name_width)),
                    cluster.style(Slot::Text),
                ),
                Span::styled(
                    item.status,
                    cluster.style(if item.is_freeable { Slot::Ok } else { Slot::Dim }),
                ),
            ]
        };
        draw_list(cluster, frame, body, (format!("{:>9}  NAME", "SIZE"), &cursor), row);
        self.cursor.keep_window_of(&cursor);
    }
}
