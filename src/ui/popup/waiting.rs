//! A loading indicator shown while a request is pending.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect, text::Line};

use crate::{
    config::Slot,
    session::Token,
    ui::{
        chrome::popup,
        popup::behaviour::{Behaviour, Host, Reaction, title},
        screen::below::Below,
        widget::text,
    },
};

/// A popup that waits for a response and can be canceled with Esc.
#[derive(Debug)]
pub struct Waiting {
    /// Identifies the pending request.
    pub token: Token,
    /// A description of what is being loaded.
    pub what: String,
    /// The popup's title, such as `Reading`.
    pub verb: &'static str,
}

impl Behaviour for Waiting {
    fn key(&mut self, key: &KeyEvent, _: Below<'_>) -> Reaction {
        if key.code == KeyCode::Esc { Reaction::GivenUp } else { Reaction::Stays }
    }

    fn give_up(&mut self, host: &mut dyn Host) {
        let operations = &mut host.cluster_mut().operations;
        operations.pending = None;
        operations.shell = None;
        if operations.stack_plan.is_some() {
            host.stop_recording();
        }
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        let inner = popup(cluster, frame, 60, 3, title(cluster, self.verb));
        let said = format!(" {} …   Esc cancel", text::clean(&self.what));
        frame.render_widget(Line::styled(said, cluster.style(Slot::Dim)), inner);
    }
}
