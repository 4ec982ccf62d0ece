//! Confirms quitting while an action or a forward runs, or a failed deploy can be rolled back.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::text::pluralize;
use skep_config::Slot;

use crate::{
    pane::{draw_lines, popup},
    popup::{
        behavior::{PopupBehavior, Reaction, is_ctrl_c, is_unmodified, title},
        request::PopupRequest,
    },
    screen::screen_state::ScreenState,
    state::effect::Effect,
    widget::{text, wrap::wrap},
};

/// The quit confirmation popup.
#[derive(Debug)]
pub struct Quit {
    /// True if an action is in progress.
    pub busy: bool,
    /// True if a job is running, which is canceled on exit.
    pub has_running_job: bool,
    /// True if images or volumes are being removed. Unlike other actions, this stops with skep.
    pub is_cleaning_up: bool,
    /// True if a graceful drain or a rebalance is in progress, which also stops with skep.
    pub is_moving_tasks: bool,
    /// True if a rotation has services left to update. That also stops with skep.
    pub is_rotating: bool,
    /// A service that an update has stopped, and that only skep starts again.
    pub stopped_service: Option<String>,
    /// A stack whose deploy failed and can be rolled back.
    pub failed_stack: Option<String>,
    /// The number of open forwards.
    pub forwards: usize,
}

/// Width of the popup in columns.
const WIDTH: u16 = 68;

impl PopupBehavior for Quit {
    fn key(&mut self, key: &KeyEvent, _: ScreenState<'_>) -> Reaction {
        let confirmed = key.code == KeyCode::Char('y') && is_unmodified(key);
        if confirmed || is_ctrl_c(key) {
            return Reaction::close_and(PopupRequest::Effect(Effect::Quit));
        }
        Reaction::Cancel
    }

    fn handles_ctrl_c(&self) -> bool {
        true
    }

    fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = view_state.cluster;
        let stays_stopped = self.stopped_service.as_ref().map(|service| {
            let service = text::clean(service);
            format!("{service} is stopped for an update. If you quit, it stays stopped.")
        });
        let busy = match self.is_cleaning_up {
            _ if let Some(warning) = &stays_stopped => warning,
            _ if self.has_running_job => {
                "A transfer or a restart is in progress. If you quit, skep cancels it and starts \
                 the services that it has stopped."
            }
            _ if self.is_moving_tasks => {
                "Tasks are being moved. If you quit, temporary changes remain until you finish or \
                 undo them in skep."
            }
            true => "A disk cleanup is in progress. It stops if you quit.",
            false if self.is_rotating => {
                "A rotation is in progress. If you quit, the remaining services keep the old \
                 version."
            }
            false => "An action is in progress. Swarm will continue it unmonitored.",
        };
        let failed = self.failed_stack.as_ref().map(|stack| {
            let stack = text::clean(stack);
            format!(
                "If you quit, the failed deploy of {stack} can no longer be rolled back in one \
                 step."
            )
        });
        let forwards = (self.forwards > 0).then(|| {
            format!(
                "Quitting closes {}.",
                pluralize(self.forwards, "port forward", "port forwards")
            )
        });
        let text_lines =
            [self.busy.then(|| busy.to_owned()), failed, forwards].into_iter().flatten();
        let text_lines =
            text_lines.flat_map(|text_lines| wrap(&text_lines, usize::from(WIDTH) - 4));
        let mut lines: Vec<Line<'_>> =
            text_lines.map(|line| Line::raw(format!(" {line}"))).collect();
        lines.push(Line::from(vec![
            Span::styled(" y ", cluster.style(Slot::Key)),
            Span::raw("quit   "),
            Span::styled("Esc ", cluster.style(Slot::Key)),
            Span::raw("cancel"),
        ]));
        let height = lines.len() as u16 + 2;
        let inner = popup(cluster, frame, WIDTH, height, title(cluster, "Quit?"));
        draw_lines(frame, inner, lines);
    }
}
