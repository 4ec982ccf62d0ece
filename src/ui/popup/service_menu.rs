//! A menu that asks which of several services an action applies to.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::sort::SharedSort;
use skep_cluster::ServiceId;
use skep_config::Slot;

use crate::{
    actions::{ActionKind, action},
    pane::{draw_lines, popup},
    popup::{
        behavior::{PopupBehavior, Reaction, key_hints, move_cursor, title},
        request::PopupRequest,
    },
    screen::{screen_state::ScreenState, services::health},
    state::cluster::Cluster,
    widget::{cursor, text},
};

const MIN_WIDTH: usize = 56;
/// The width of the borders, the cursor and the status glyph.
const ROW_OVERHEAD: usize = 6;

#[derive(Debug)]
pub struct ServiceMenu {
    act: ActionKind,
    services: Vec<ServiceId>,
    cursor: usize,
}

impl ServiceMenu {
    /// Lists the services by name. `services` must not be empty.
    pub(crate) fn new(act: ActionKind, services: &[ServiceId], cluster: &Cluster) -> Self {
        let mut services = services.to_vec();
        services.shared_sort_by_cached_key(|id| cluster.service_name(id));
        Self { act, services, cursor: 0 }
    }
}

impl PopupBehavior for ServiceMenu {
    fn key(&mut self, key: &KeyEvent, _: ScreenState<'_>) -> Reaction {
        self.cursor = move_cursor(key, self.cursor, self.services.len()).unwrap_or(self.cursor);
        let act = self.act;
        let id = self.services[self.cursor].clone();
        match key.code {
            KeyCode::Enter => Reaction::close_and(PopupRequest::ActOnService(act, id)),
            KeyCode::Esc => Reaction::Cancel,
            _ => Reaction::Stay,
        }
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = view_state.cluster;
        let rows = self.services.len().min(usize::from(area.height) - 5);
        let names = self.services.iter().map(|id| text::width(&cluster.service_name(id)));
        let width = (names.max().unwrap_or(0) + ROW_OVERHEAD).clamp(MIN_WIDTH, area.width.into());
        let width = width as u16;
        let title = title(cluster, &format!("{}: which service?", action(self.act).label()));
        let inner = popup(cluster, frame, width, rows as u16 + 3, title);
        let line = |(index, id): (usize, &ServiceId)| {
            let service = cluster.model.store().service(id);
            let (glyph, slot) = service.map_or(("?", Slot::Dim), |service| {
                health(service, &cluster.model).glyph_and_color()
            });
            let marker = if index == self.cursor { '›' } else { ' ' };
            let name = text::clean(&cluster.service_name(id)).into_owned();
            let line = Line::from(vec![
                Span::styled(format!("{marker}{glyph} "), cluster.style(slot)),
                Span::raw(name),
            ])
            .style(cluster.style(Slot::Text));
            if index == self.cursor { cursor::highlight(line, cluster.theme()) } else { line }
        };
        let shown = self
            .services
            .iter()
            .enumerate()
            .skip((self.cursor + 1).saturating_sub(rows))
            .take(rows);
        let hints = key_hints(cluster, &[("Enter", "choose"), ("Esc", "cancel")]);
        draw_lines(frame, inner, shown.map(line).chain([hints]).collect());
    }
}
