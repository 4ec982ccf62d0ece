//! The prompt that asks for whom and for how long a problem is silenced.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::plan::{SilenceError, SilenceRequest};
use skep_base::text::parse_duration;
use skep_config::Slot;
use skep_triage::{Problem, Quiet, Severity};

use crate::{
    actions::ActionKind,
    popup::{
        behavior::{PopupBehavior, Reaction},
        prompts::text_prompt::TextPrompt,
        request::{OperatorRequest, PopupRequest},
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::{line_editor::LineEditor, text},
};

const SHARED_DURATION: &str = "2h";

#[derive(Debug)]
pub struct SilencePrompt {
    problem: Box<Problem>,
    /// Whether the silence is stored in the Swarm, so that it applies to everyone.
    is_shared: bool,
    /// A duration. That of a shared silence can be followed by a comment.
    input: LineEditor,
    error: Option<String>,
}

impl SilencePrompt {
    /// Creates the prompt with the answers that `act` stands for.
    pub fn new(act: ActionKind, problem: Box<Problem>) -> Self {
        let duration = match act {
            ActionKind::Silence => SHARED_DURATION,
            ActionKind::Mute => "1h",
            _ => "",
        };
        let input = LineEditor::prefilled(duration);
        Self { problem, is_shared: act == ActionKind::Silence, input, error: None }
    }

    fn own_request(&self, cluster: &Cluster) -> Result<Reaction, String> {
        let quiet = match self.input.text().trim() {
            "" => Quiet::Acknowledged,
            input => {
                let duration = parse_duration(input).filter(|duration| !duration.is_zero());
                let duration = duration.ok_or("Enter a duration such as 8h, or nothing.")?;
                Quiet::Muted(cluster.model.now.saturating_add(duration))
            }
        };
        Ok(Reaction::close_and(PopupRequest::Suppress(self.problem.clone(), quiet)))
    }

    fn shared_request(&self, cluster: &Cluster) -> Result<Reaction, String> {
        if self.problem.severity == Severity::Advice {
            return Err("Advice can't be silenced for everyone.".to_owned());
        }
        let input = self.input.text().trim();
        // Typing replaces the suggested duration, so a comment can come alone.
        let (duration, comment) = if input.starts_with(char::is_alphabetic) {
            (SHARED_DURATION, input)
        } else {
            input.split_once(' ').unwrap_or((input, ""))
        };
        let duration =
            parse_duration(duration).ok_or_else(|| SilenceError::Duration.to_string())?;

        let store = cluster.model.live();
        let scope = self.problem.silence_scope(store);
        let author = (&*cluster.settings.user, comment);
        let request = SilenceRequest::add(scope, duration, author, store, cluster.manager_now());
        let request = request.map_err(|error| error.to_string())?;
        Ok(Reaction::stay_and(OperatorRequest::PlanSilence(request)))
    }

    fn audience_line(&self, cluster: &Cluster) -> Line<'static> {
        let choice = |name: &str, is_chosen: bool| {
            if is_chosen {
                Span::styled(format!("[{name}]"), cluster.style(Slot::Focus))
            } else {
                Span::styled(format!(" {name} "), cluster.style(Slot::Dim))
            }
        };
        let mut line = Line::from(Span::styled(" for whom: ", cluster.style(Slot::Dim)));
        line.push_span(choice("me", !self.is_shared));
        if !cluster.is_read_only() {
            line.push_span(choice("everyone", self.is_shared));
        }
        line
    }
}

impl PopupBehavior for SilencePrompt {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        self.error = None;
        match key.code {
            KeyCode::Esc => return Reaction::Cancel,
            KeyCode::Tab | KeyCode::BackTab if !cluster.is_read_only() => self.is_shared ^= true,
            KeyCode::Enter => {
                let request = if self.is_shared {
                    self.shared_request(cluster)
                } else {
                    self.own_request(cluster)
                };
                match request {
                    Ok(reaction) => return reaction,
                    Err(error) => self.error = Some(error),
                }
            }
            _ => _ = self.input.handle_key(key),
        }
        Reaction::Stay
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        let (target, hint, verb) = if self.is_shared {
            let scope = self.problem.silence_scope(cluster.model.live()).describe();
            (scope, "a duration and an optional comment, such as 2h new kernel", "show plan")
        } else {
            let target = format!("this problem of {}", self.problem.object);
            (target, "a duration such as 8h, or empty for until the problem changes", "apply")
        };
        let prompt = TextPrompt {
            title: &format!("Silence {}", text::clean(&target)),
            verb,
            label: "how long",
            input: &self.input,
            hint,
            error: self.error.clone(),
            keys: if cluster.is_read_only() { &[] } else { &[("Tab", "for whom")] },
        };
        prompt.draw_below(Some(self.audience_line(cluster)), cluster, frame);
    }
}
