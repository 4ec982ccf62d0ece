//! The popup that confirms a shell. It shows the task, the command and any warnings.

use crossterm::event::KeyEvent;
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    action::plan::ShellPlan,
    config::Slot,
    ui::{
        app::cluster::Cluster,
        input::actions::ActionKind,
        popup::{
            behavior::{PopupBehavior, Reaction, redraw},
            plan::{ConfirmDialog, ConfirmPrompt, wrap},
            scroll::Scroll,
        },
        screen::screen_state::ScreenState,
        widget::text,
    },
};

/// A popup that asks for confirmation before starting a shell.
#[derive(Debug)]
pub struct ShellPopup {
    pub plan: ShellPlan,
    /// The state of the confirmation prompt.
    pub prompt: ConfirmPrompt,
    pub scroll: Scroll,
    /// Explains why the popup appeared without being requested: the container has no shell.
    pub notice: Option<&'static str>,
}

impl ShellPopup {
    pub fn new(plan: ShellPlan, notice: Option<&'static str>) -> Self {
        let prompt = ConfirmPrompt { verb: "open", ..ConfirmPrompt::new(plan.confirm.clone()) };
        Self { plan, prompt, scroll: Scroll::default(), notice }
    }

    fn lines(&self, cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
        let plan = &self.plan;
        let mut lines = Vec::new();
        if let Some(notice) = self.notice {
            lines.push(Line::styled(notice, cluster.style(Slot::Warn)));
        }
        let rows = [
            ("task", plan.name.as_str()),
            ("node", &plan.host),
            ("container", plan.short_container_id()),
            ("command", &plan.display_command()),
        ];
        for (label, value) in rows {
            lines.push(Line::from(vec![
                Span::styled(format!("{label:<11}"), cluster.style(Slot::Dim)),
                Span::styled(text::clean(value).into_owned(), cluster.style(Slot::Text)),
            ]));
        }
        for warning in plan.warnings() {
            for line in wrap(&format!("! {}", text::clean(&warning)), width) {
                lines.push(Line::styled(line, cluster.style(Slot::Warn)));
            }
        }
        let disconnect_hint = "To disconnect, press Enter and type ~. (tilde, period). Anything still running is then stopped. \
             The session is recorded in the audit log.";
        for line in wrap(disconnect_hint, width) {
            lines.push(Line::styled(line, cluster.style(Slot::Dim)));
        }
        lines
    }
}

impl PopupBehavior for ShellPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = self.prompt.action_for(key, cluster);
        match act {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            _ => {}
        }
        let confirmation = self.prompt.key(key, act, cluster, &mut self.scroll);
        let (Some(confirmation), Some(grant)) = (confirmation, &cluster.settings.shell) else {
            return Reaction::Stay;
        };
        match self.plan.clone().approve(grant, &confirmation) {
            Ok(approved) => Reaction::close_and(|host| host.operator().start_shell(approved)),
            Err(error) => self.prompt.reject(error),
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.prompt.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(90);
        let dialog = ConfirmDialog {
            title: format!("Shell in {}", self.plan.name),
            width,
            lines: self.lines(cluster, width as usize - 4),
            scroll: &self.scroll,
            prompt: Some(&self.prompt),
            keys: Vec::new(),
        };
        dialog.draw(below, frame, area);
    }
}
