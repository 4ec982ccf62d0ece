//! The prompt for the arguments of an operation on tasks.

use std::path::Path;

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect};
use skep_action::plan::task::{ReadKind, TaskRequest, VolumeRead};

use crate::{
    popup::{
        behavior::{PopupBehavior, Reaction},
        prompts::text_prompt::TextPrompt,
        request::OperatorRequest,
        review::OperationReview,
    },
    screen::screen_state::ScreenState,
    widget::line_editor::LineEditor,
};

/// The first word that makes a one-off command bypass the entrypoint.
const NO_ENTRYPOINT: &str = "--no-entrypoint";

/// The operation whose arguments a prompt asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskPromptKind {
    /// A one-off command for the named service.
    Run(String),
    /// A command for all tasks of the named service.
    ExecAll(String),
    Copy,
    /// The local destination for the path of this read.
    CopyFromVolume(Box<VolumeRead>),
}

impl TaskPromptKind {
    /// Parses the arguments that the user typed.
    ///
    /// # Errors
    /// Returns a message for the user if the text is malformed.
    pub fn parse(&self, line: &str, home: Option<&Path>) -> Result<TaskRequest, String> {
        let mut words = shlex::split(line).ok_or("A quote is not closed.")?;
        let mut take_flag = |flag: &str| {
            let is_given = words.first().is_some_and(|word| word == flag);
            words.drain(..usize::from(is_given));
            is_given
        };
        let expand = |word: &String| match (word.strip_prefix('~'), home) {
            (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => {
                format!("{}{rest}", home.display())
            }
            _ => word.clone(),
        };
        match self {
            Self::Run(service) => {
                let no_entrypoint = take_flag(NO_ENTRYPOINT);
                take_flag("--");
                Ok(TaskRequest::Run { service: service.clone(), command: words, no_entrypoint })
            }
            Self::ExecAll(service) => {
                take_flag("--");
                Ok(TaskRequest::ExecAll { service: service.clone(), command: words })
            }
            Self::Copy => {
                let [source, destination] = words.as_slice() else {
                    return Err(
                        "Enter a source and a destination, such as web.1:/etc/hosts .".into()
                    );
                };
                Ok(TaskRequest::Copy { source: expand(source), destination: expand(destination) })
            }
            Self::CopyFromVolume(read) => {
                let [destination] = words.as_slice() else {
                    return Err("Enter one local path. Quote it if it has spaces.".into());
                };
                let kind = ReadKind::CopyTo(expand(destination).into());
                Ok(TaskRequest::Browse(VolumeRead { kind, ..(**read).clone() }))
            }
        }
    }
}

/// A prompt for a command, or for the paths of a copy.
#[derive(Debug)]
pub struct TaskPrompt {
    kind: TaskPromptKind,
    input: LineEditor,
    error: Option<String>,
}

impl TaskPrompt {
    pub fn new(kind: TaskPromptKind, text: &str) -> Self {
        Self { kind, input: LineEditor::with_text(text), error: None }
    }
}

impl PopupBehavior for TaskPrompt {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        match key.code {
            KeyCode::Esc => return Reaction::Cancel,
            KeyCode::Enter => {
                let request = self.kind.parse(self.input.text(), cluster.settings.home.as_deref());
                match request.and_then(|request| OperationReview::of_job(cluster, request)) {
                    Ok(review) => {
                        return Reaction::stay_and(OperatorRequest::Resume(review.into()));
                    }
                    Err(error) => self.error = Some(error),
                }
            }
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
        let command_hint = "no shell is involved; for pipes and variables, use sh -c '…'";
        let (title, label, hint) = match &self.kind {
            TaskPromptKind::Run(service) => {
                (format!("Run once in {service}"), "command", command_hint)
            }
            TaskPromptKind::ExecAll(service) => {
                (format!("Exec in all tasks of {service}"), "command", command_hint)
            }
            TaskPromptKind::Copy => {
                ("Copy files".to_owned(), "paths", "TASK:PATH LOCAL, or LOCAL TASK:PATH")
            }
            TaskPromptKind::CopyFromVolume(read) => {
                (format!("Copy {}", read.location()), "to", "a local file or directory")
            }
        };
        let prompt = TextPrompt {
            title: &title,
            verb: "show plan",
            label,
            input: &self.input,
            hint,
            error: self.error.clone(),
            keys: &[],
        };
        prompt.draw(below.cluster, frame);
    }
}
