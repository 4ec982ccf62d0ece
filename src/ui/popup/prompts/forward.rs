//! The prompt for the ports of a forward.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect};
use skep_action::plan::{ForwardPlan, ForwardRefusal, ForwardTarget};
use skep_session::Reply;

use crate::{
    popup::{
        behavior::{PopupBehavior, Reaction},
        prompts::text_prompt::TextPrompt,
        request::OperatorRequest,
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::line_editor::LineEditor,
};

/// The lowest port that a user without privileges can listen on.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;
/// Added to a privileged port to suggest a local one, such as 8080 for 80.
const PRIVILEGED_PORT_OFFSET: u16 = 8000;
/// The maximum number of ports to offer.
const MAX_OFFERED_PORTS: usize = 8;

/// A prompt that offers the ports that a task is known to use.
#[derive(Debug)]
pub struct ForwardPrompt {
    /// The ports that the container exposes.
    pub exposed: Reply<Option<Vec<u16>>>,
    target: ForwardTarget,
    known_ports: Vec<u16>,
    input: LineEditor,
    error: Option<ForwardRefusal>,
}

impl ForwardPrompt {
    pub fn new(target: ForwardTarget, ports: Vec<u16>) -> Self {
        let input = LineEditor::with_text("");
        let exposed = Reply::default();
        let mut prompt = Self { exposed, target, known_ports: Vec::new(), input, error: None };
        prompt.offer(ports);
        prompt
    }

    /// Adds to the offered ports. The first is filled in unless the user has typed something.
    fn offer(&mut self, ports: Vec<u16>) {
        for port in ports {
            if !self.known_ports.contains(&port) && self.known_ports.len() < MAX_OFFERED_PORTS {
                self.known_ports.push(port);
            }
        }
        if self.input.text().is_empty() {
            self.fill_in_next_port();
        }
    }

    fn fill_in_next_port(&mut self) {
        let suggestions: Vec<String> = self.known_ports.iter().copied().map(suggest).collect();
        let current = suggestions.iter().position(|text| text == self.input.text());
        let next = current.and_then(|index| suggestions.get(index + 1)).or(suggestions.first());
        if let Some(text) = next {
            self.input = LineEditor::prefilled(text);
            self.error = None;
        }
    }

    fn plan(&self, cluster: &Cluster) -> Result<ForwardPlan, ForwardRefusal> {
        let ports = self.input.text().split_whitespace().map(str::parse);
        ForwardPlan::new(cluster.no, self.target.clone(), ports.collect::<Result<_, _>>()?)
    }
}

fn suggest(port: u16) -> String {
    if port < FIRST_UNPRIVILEGED_PORT {
        format!("{}:{port}", port + PRIVILEGED_PORT_OFFSET)
    } else {
        port.to_string()
    }
}

impl PopupBehavior for ForwardPrompt {
    fn receive(&mut self, _: &mut Cluster) {
        if let Some(Some(ports)) = self.exposed.take() {
            self.offer(ports);
        }
    }

    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        match key.code {
            KeyCode::Esc => return Reaction::Cancel,
            KeyCode::Tab => self.fill_in_next_port(),
            KeyCode::Enter => match self.plan(below.cluster) {
                Ok(plan) => return Reaction::stay_and(OperatorRequest::OpenForward(plan)),
                Err(error) => self.error = Some(error),
            },
            _ if self.input.handle_key(key) => self.error = None,
            _ => {}
        }
        Reaction::Stay
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        let known: Vec<String> = self.known_ports.iter().map(u16::to_string).collect();
        let hint = if known.is_empty() {
            "PORT or LOCAL:PORT, such as 5432 or 8080:80".to_owned()
        } else {
            format!("PORT or LOCAL:PORT. Known ports: {}", known.join(", "))
        };
        let prompt = TextPrompt {
            title: &format!("Forward to {}", self.target.name),
            verb: if below.cluster.settings.production { "show plan" } else { "forward" },
            label: "ports",
            input: &self.input,
            hint: &hint,
            error: self.error.as_ref().map(ToString::to_string),
            keys: if known.len() > 1 { &[("Tab", "next port")] } else { &[] },
        };
        prompt.draw(below.cluster, frame);
    }
}
