//! Confirms quitting while an action is in progress or a failed deploy can still be rolled back.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    config::Slot,
    ui::{
        app::Effect,
        chrome::popup,
        popup::{
            behaviour::{Behaviour, Reaction, is_ctrl_c, is_plain, lines_at, title},
            plan::wrap,
        },
        screen::below::Below,
        widget::text,
    },
};

/// The quit confirmation popup.
#[derive(Debug)]
pub struct Quit {
    /// True if an action is in progress.
    pub busy: bool,
    /// A stack whose deploy failed and can be rolled back.
    pub failed: Option<String>,
}

/// Width of the popup in columns.
const WIDTH: u16 = 68;

impl Behaviour for Quit {
    fn key(&mut self, key: &KeyEvent, _: Below<'_>) -> Reaction {
        let yes = key.code == KeyCode::Char('y') && is_plain(key);
        if yes || is_ctrl_c(key) {
            return Reaction::done_then(|host| host.cluster_mut().effects.push(Effect::Quit));
        }
        Reaction::GivenUp
    }

    fn takes_ctrl_c(&self) -> bool {
        true
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        let busy = "An action is in progress. Swarm will continue it unmonitored.";
        let failed = self.failed.as_ref().map(|stack| {
            let stack = text::clean(stack);
            format!("If you quit, the failed deploy of {stack} can no longer be rolled back in one step.")
        });
        let said = self.busy.then(|| busy.to_owned()).into_iter().chain(failed);
        let said = said.flat_map(|said| wrap(&said, usize::from(WIDTH) - 4));
        let mut lines: Vec<Line<'_>> = said.map(|line| Line::raw(format!(" {line}"))).collect();
        lines.push(Line::from(vec![
            Span::styled(" y ", cluster.style(Slot::Key)),
            Span::raw("quit   "),
            Span::styled("Esc ", cluster.style(Slot::Key)),
            Span::raw("cancel"),
        ]));
        let height = lines.len() as u16 + 2;
        let inner = popup(cluster, frame, WIDTH, height, title(cluster, "Quit?"));
        lines_at(frame, inner, lines);
    }
}
