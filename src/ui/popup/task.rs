//! The popups of operations on tasks: the prompt for their arguments, and their plan.

use std::path::Path;

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    action::plan::task::{TaskOperation, TaskPlan, TaskRequest},
    config::Slot,
    ui::{
        app::cluster::Cluster,
        chrome::popup,
        input::{actions::ActionKind, line_editor::LineEditor},
        popup::{
            behavior::{PopupBehavior, Reaction, draw_lines, input_spans, redraw, title},
            plan::{ConfirmDialog, ConfirmPrompt, PlanSheet, PlanText},
            scroll::Scroll,
        },
        screen::screen_state::ScreenState,
        widget::text,
    },
};

const PROMPT_WIDTH: u16 = 72;
const MAX_PLAN_WIDTH: u16 = 100;
/// The maximum number of rows for an error message.
const MAX_ERROR_ROWS: usize = 4;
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
                let expand = |word: &String| match (word.strip_prefix('~'), home) {
                    (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => {
                        format!("{}{rest}", home.display())
                    }
                    _ => word.clone(),
                };
                let [source, destination] = words.as_slice() else {
                    return Err(
                        "Enter a source and a destination, such as web.1:/etc/hosts .".into()
                    );
                };
                Ok(TaskRequest::Copy { source: expand(source), destination: expand(destination) })
            }
        }
    }
}

/// Plans `request` from the cluster's current state.
///
/// # Errors
/// Returns a message for the user if the request can't be planned.
pub(in crate::ui) fn plan_task(
    cluster: &Cluster,
    request: &TaskRequest,
) -> Result<TaskPlan, String> {
    let grant = cluster.settings.grant.as_ref().ok_or("read-only: changes are disabled")?;
    let planned = TaskPlan::new(cluster.no, request, cluster.model.live(), cluster.now());
    let mut plan = planned.map_err(|refusal| refusal.to_string())?;
    if grant.requires_typed_confirmation() {
        plan.require_typed_confirmation();
    }
    Ok(plan)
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
                match request.and_then(|request| plan_task(cluster, &request)) {
                    Ok(plan) => {
                        return Reaction::stay_and(|host| host.operator().open_task_plan(plan));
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
        let cluster = below.cluster;
        let (key, dim) = (cluster.style(Slot::Key), cluster.style(Slot::Dim));
        let command_hint = " no shell is involved; for pipes and variables, use sh -c '…'";
        let (name, label, hint) = match &self.kind {
            TaskPromptKind::Run(service) => {
                (format!("Run once in {service}"), " command: ", command_hint)
            }
            TaskPromptKind::ExecAll(service) => {
                (format!("Exec in all tasks of {service}"), " command: ", command_hint)
            }
            TaskPromptKind::Copy => {
                ("Copy files".to_owned(), " paths: ", " TASK:PATH LOCAL, or LOCAL TASK:PATH")
            }
        };
        let width = PROMPT_WIDTH.min(frame.area().width);
        let messages: Vec<Line<'_>> = match &self.error {
            Some(error) => text::wrap_words(&text::clean(error), width.saturating_sub(4).into())
                .take(MAX_ERROR_ROWS)
                .map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Critical)))
                .collect(),
            None => vec![Line::styled(hint, dim)],
        };
        let inner = popup(cluster, frame, width, 4 + messages.len() as u16, title(cluster, &name));
        let mut input = vec![Span::styled(label, dim)];
        let max_width = inner.width.saturating_sub(label.len() as u16);
        input.extend(input_spans(cluster, &self.input, max_width));
        let keys = Line::from(vec![
            Span::styled(" Enter ", key),
            Span::styled("show plan  ", dim),
            Span::styled("Esc ", key),
            Span::styled("back", dim),
        ]);
        let lines = [Line::from(input)].into_iter().chain(messages).chain([keys]);
        draw_lines(frame, inner, lines.collect());
    }
}

/// A task plan that is awaiting confirmation.
#[derive(Debug)]
pub struct TaskPlanPopup {
    plan: TaskPlan,
    pub prompt: ConfirmPrompt,
    scroll: Scroll,
}

impl TaskPlanPopup {
    pub fn new(plan: TaskPlan) -> Self {
        let verb = match plan.operation {
            TaskOperation::Restart(_) => "restart",
            TaskOperation::Run(_) | TaskOperation::ExecAll(_) => "run",
            TaskOperation::Copy(_) => "copy",
        };
        let prompt = ConfirmPrompt { verb, ..ConfirmPrompt::new(plan.confirm.clone()) };
        Self { plan, prompt, scroll: Scroll::default() }
    }
}

impl PopupBehavior for TaskPlanPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let act = self.prompt.action_for(key, cluster);
        match act {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            _ => {}
        }
        let confirmation = self.prompt.key(key, act, cluster, &mut self.scroll);
        let (Some(confirmation), Some(grant)) = (confirmation, &cluster.settings.grant) else {
            return Reaction::Stay;
        };
        match self.plan.clone().approve(grant, &confirmation) {
            Ok(approved) => Reaction::close_and(|host| host.operator().start_task(approved)),
            Err(error) => self.prompt.reject(error),
        }
    }

    fn paste(&mut self, text: &str) -> Reaction {
        self.prompt.input.insert(text);
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let (plan, width) = (&self.plan, (area.width - 4).min(MAX_PLAN_WIDTH));
        let warnings =
            plan.warnings.iter().map(|warning| (warning.severity(), warning.to_string()));
        let text = PlanText {
            summary: plan.summary.clone(),
            warnings: warnings.collect(),
            commands: vec![plan.command.as_str()],
            ..PlanText::default()
        };
        let lines = PlanSheet::layout(below.cluster, usize::from(width) - 4, &text, |sheet| {
            for (label, value) in &plan.details {
                sheet.paragraph(0, &format!("{label:<11}{value}"), Slot::Text);
            }
        });
        let dialog = ConfirmDialog {
            title: format!("Plan: {}", plan.title),
            width,
            lines,
            scroll: &self.scroll,
            prompt: Some(&self.prompt),
            keys: Vec::new(),
        };
        dialog.draw(below, frame, area);
    }
}
