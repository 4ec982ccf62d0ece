//! The prompt for the Compose files of a deploy.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};

use crate::{
    config::Slot,
    session::Token,
    ui::{
        app::{cluster::Cluster, settings::StackPlanOptions},
        chrome::popup,
        input::{
            deploy_args::{DeployArgs, OPTIONS, common_prefix, completions},
            line_editor::LineEditor,
        },
        popup::{
            behavior::{Host, PopupBehavior, Reaction, draw_lines, input_spans, title},
            plan::wrap,
        },
        screen::screen_state::ScreenState,
        widget::text,
    },
};

/// A prompt for Compose files and deploy options.
#[derive(Debug)]
pub struct StackPrompt {
    /// The stack to deploy, or `None` if the name is part of the input.
    pub stack: Option<String>,
    /// Whether the plan can be applied or is only a preview.
    pub can_apply: bool,
    /// True if a palette command supplied the whole input. The prompt then stays open only on
    /// errors.
    pub is_from_command: bool,
    pub input: LineEditor,
    /// An error in the input, or Docker's error about the files.
    pub error: Option<String>,
    /// The pending request while the Docker CLI reads the files.
    pub waiting: Option<Token>,
    /// The pending directory listing for path completion.
    completing: Option<Token>,
    /// The completion candidates.
    candidates: Vec<String>,
}

/// The maximum number of lines of an error message.
const MAX_ERROR_LINES: usize = 6;
const WIDTH: u16 = 76;

impl StackPrompt {
    pub fn new(stack: Option<&str>, input: LineEditor) -> Self {
        let stack = stack.map(str::to_owned);
        let (completing, candidates) = (None, Vec::new());
        Self {
            stack,
            can_apply: true,
            is_from_command: false,
            input,
            error: None,
            waiting: None,
            completing,
            candidates,
        }
    }

    /// Completes the path before the cursor from `entries`, the entries of its directory.
    pub fn complete(&mut self, token: Token, entries: &[String]) {
        if self.completing.take_if(|pending| *pending == token).is_none() {
            return;
        }
        let line = self.input.split_at_cursor().0;
        let prefix = &line[line.rfind([' ', '/']).map_or(0, |index| index + 1)..];
        let matches = completions(prefix, entries);
        let suffix =
            common_prefix(&matches).strip_prefix(prefix).unwrap_or_default().replace(' ', "\\ ");
        self.candidates = match matches.as_slice() {
            [_] => Vec::new(),
            all => all.iter().map(|name| (*name).to_owned()).collect(),
        };
        if matches.is_empty() {
            self.error = Some("no such file".into());
        }
        if !suffix.is_empty() {
            self.input.insert(&suffix);
        }
    }

    /// Records the pending directory listing for path completion.
    pub fn start_completion(&mut self, token: Token) {
        self.completing = Some(token);
    }

    /// Parses the input into the options for a plan.
    fn plan_options(&self, cluster: &Cluster) -> Result<StackPlanOptions, String> {
        let line = DeployArgs::parse(self.input.text(), self.stack.is_some())?;
        let request = line.request(self.stack.as_deref(), cluster.settings.base_dirs())?;
        Ok(StackPlanOptions {
            can_apply: self.can_apply,
            is_canary: line.canary,
            ..StackPlanOptions::new(request)
        })
    }

    /// Returns the hint line below the input.
    fn hint(&self, cluster: &Cluster) -> Line<'static> {
        let dim = cluster.style(Slot::Dim);
        if self.waiting.is_some() {
            let message = " Reading the files with the Docker CLI (no changes are made)…";
            return Line::styled(message, cluster.style(Slot::Busy));
        }
        if !self.candidates.is_empty() {
            return Line::styled(format!(" {}", text::clean(&self.candidates.join("  "))), dim);
        }
        let parsed = DeployArgs::parse(self.input.text(), self.stack.is_some()).ok();
        let name = parsed.filter(|_| self.stack.is_none()).and_then(|parsed| {
            parsed.stack(cluster.settings.base_dirs()).map(|stack| (stack, parsed.name.is_some()))
        });
        match name {
            Some((stack, is_typed)) => {
                let note =
                    if is_typed { "" } else { " (directory name; append a name to override)" };
                Line::from(vec![
                    Span::styled(" stack ", dim),
                    Span::styled(text::clean(&stack).into_owned(), cluster.style(Slot::Text)),
                    Span::styled(note, dim),
                ])
            }
            None => Line::default(),
        }
    }
}

impl PopupBehavior for StackPrompt {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        match key.code {
            KeyCode::Esc if !self.is_from_command && self.waiting.take().is_some() => {
                return Reaction::stay_and(|host| host.operator().stop_recording());
            }
            KeyCode::Esc => return Reaction::Cancel,
            KeyCode::Enter if self.waiting.is_none() => match self.plan_options(below.cluster) {
                Err(reason) => self.error = Some(reason),
                Ok(request) => {
                    self.error = None;
                    return Reaction::stay_and(move |host| host.operator().plan_stack(request));
                }
            },
            KeyCode::Tab if self.waiting.is_none() => {
                let folders = below.cluster.settings.base_dirs();
                let (folder, _) = folders.split_for_completion(self.input.split_at_cursor().0);
                return Reaction::stay_and(move |host| host.operator().list_dir(folder));
            }
            _ if self.waiting.is_none() && self.input.handle_key(key) => {
                (self.error, self.completing) = (None, None);
                self.candidates.clear();
            }
            _ => {}
        }
        Reaction::Stay
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if self.waiting.is_none() {
            self.input.insert(text);
        }
        Reaction::Stay
    }

    fn cancel(&mut self, host: &mut dyn Host) {
        if self.waiting.is_some() {
            host.operator().stop_recording();
        }
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        let width = WIDTH.min(frame.area().width);
        let error_lines = self.error.as_ref().map_or_else(Vec::new, |error| {
            let wrapped = wrap(&text::clean(error), width.saturating_sub(4).into());
            let lines = wrapped.into_iter().take(MAX_ERROR_LINES);
            lines
                .map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Critical)))
                .collect()
        });
        let name = match (&self.stack, self.can_apply) {
            (Some(stack), true) => format!("Deploy {stack}"),
            (Some(stack), false) => format!("Plan a deploy of {stack}"),
            (None, true) => "Deploy a stack".into(),
            (None, false) => "Plan a deploy".into(),
        };
        let below = if error_lines.is_empty() {
            let options =
                OPTIONS.map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Dim)));
            [self.hint(cluster)].into_iter().chain(options).collect()
        } else {
            error_lines
        };
        let height = 5 + below.len() as u16;
        let inner = popup(cluster, frame, width, height, title(cluster, &name));
        let prompt = if self.stack.is_some() { " files: " } else { " files, then a name: " };
        let mut line = vec![Span::styled(prompt, cluster.style(Slot::Dim))];
        line.extend(input_spans(
            cluster,
            &self.input,
            inner.width.saturating_sub(prompt.len() as u16),
        ));
        let keys: &[(&str, &str)] = match self.waiting {
            Some(_) => &[("Esc", "cancel")],
            None => &[("Enter", "show the plan"), ("Tab", "complete a path"), ("Esc", "back")],
        };
        let keys = keys.iter().flat_map(|(key, label)| {
            let key = Span::styled(format!(" {key} "), cluster.style(Slot::Key));
            [key, Span::styled(format!("{label} "), cluster.style(Slot::Dim))]
        });
        let keys = Line::from(keys.collect::<Vec<_>>());
        let lines = [Line::from(line)].into_iter().chain(below).chain([Line::default(), keys]);
        draw_lines(frame, inner, lines.collect());
    }
}
