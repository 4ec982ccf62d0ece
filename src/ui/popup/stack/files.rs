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
        app::{cluster::Cluster, settings::StackWish},
        chrome::popup,
        input::{
            line_editor::LineEditor,
            stack_line::{OPTIONS, StackLine, common, completions},
        },
        popup::{
            behaviour::{Behaviour, Host, Reaction, input_spans, lines_at, title},
            plan::wrap,
        },
        screen::below::Below,
        widget::text,
    },
};

/// A prompt for Compose files and deploy options.
#[derive(Debug)]
pub struct StackPrompt {
    /// The stack to deploy, or `None` if the name is part of the input.
    pub stack: Option<String>,
    /// Whether the plan can be applied or is only a preview.
    pub is_to_do: bool,
    /// True if a palette command supplied the whole input. The prompt then stays open only on
    /// errors.
    pub is_passed: bool,
    pub input: LineEditor,
    /// An error in the input, or Docker's error about the files.
    pub error: Option<String>,
    /// The pending request while the Docker CLI reads the files.
    pub waiting: Option<Token>,
    /// The pending directory listing for path completion.
    completing: Option<Token>,
    /// The completion candidates.
    names: Vec<String>,
}

/// The maximum number of lines of an error message.
const WRONG: usize = 6;
const WIDTH: u16 = 76;

impl StackPrompt {
    pub fn new(stack: Option<&str>, input: LineEditor) -> Self {
        let stack = stack.map(str::to_owned);
        let (completing, names) = (None, Vec::new());
        Self {
            stack,
            is_to_do: true,
            is_passed: false,
            input,
            error: None,
            waiting: None,
            completing,
            names,
        }
    }

    /// Completes the path before the cursor from `names`, the entries of its directory.
    pub fn complete(&mut self, token: Token, names: &[String]) {
        if self.completing.take_if(|asked| *asked == token).is_none() {
            return;
        }
        let line = self.input.parts().0;
        let begun = &line[line.rfind([' ', '/']).map_or(0, |at| at + 1)..];
        let found = completions(begun, names);
        let more = common(&found).strip_prefix(begun).unwrap_or_default().replace(' ', "\\ ");
        self.names = match found.as_slice() {
            [_] => Vec::new(),
            all => all.iter().map(|name| (*name).to_owned()).collect(),
        };
        if found.is_empty() {
            self.error = Some("no such file".into());
        }
        if !more.is_empty() {
            self.input.insert(&more);
        }
    }

    /// Records the pending directory listing for path completion.
    pub fn completes(&mut self, token: Token) {
        self.completing = Some(token);
    }

    /// Parses the input into the options for a plan.
    fn wish(&self, cluster: &Cluster) -> Result<StackWish, String> {
        let line = StackLine::parse(self.input.text(), self.stack.is_some())?;
        let request = line.request(self.stack.as_deref(), cluster.settings.folders())?;
        Ok(StackWish {
            is_to_do: self.is_to_do,
            is_careful: line.canary,
            ..StackWish::new(request)
        })
    }

    /// Returns the hint line below the input.
    fn hint(&self, cluster: &Cluster) -> Line<'static> {
        let dim = cluster.style(Slot::Dim);
        if self.waiting.is_some() {
            let said = " Reading the files with the Docker CLI (no changes are made)…";
            return Line::styled(said, cluster.style(Slot::Busy));
        }
        if !self.names.is_empty() {
            return Line::styled(format!(" {}", text::clean(&self.names.join("  "))), dim);
        }
        let read = StackLine::parse(self.input.text(), self.stack.is_some()).ok();
        let name = read.filter(|_| self.stack.is_none()).and_then(|read| {
            read.stack(cluster.settings.folders()).map(|stack| (stack, read.name.is_some()))
        });
        match name {
            Some((stack, is_typed)) => {
                let after =
                    if is_typed { "" } else { " (directory name; append a name to override)" };
                Line::from(vec![
                    Span::styled(" stack ", dim),
                    Span::styled(text::clean(&stack).into_owned(), cluster.style(Slot::Text)),
                    Span::styled(after, dim),
                ])
            }
            None => Line::default(),
        }
    }
}

impl Behaviour for StackPrompt {
    fn key(&mut self, key: &KeyEvent, below: Below<'_>) -> Reaction {
        match key.code {
            KeyCode::Esc if !self.is_passed && self.waiting.take().is_some() => {
                return Reaction::stays_then(|host| host.stop_recording());
            }
            KeyCode::Esc => return Reaction::GivenUp,
            KeyCode::Enter if self.waiting.is_none() => match self.wish(below.cluster) {
                Err(why) => self.error = Some(why),
                Ok(wish) => {
                    self.error = None;
                    return Reaction::stays_then(move |host| host.plan_stack(wish));
                }
            },
            KeyCode::Tab if self.waiting.is_none() => {
                let folders = below.cluster.settings.folders();
                let (folder, _) = folders.folder_of(self.input.parts().0);
                return Reaction::stays_then(move |host| host.list_folder(folder));
            }
            _ if self.waiting.is_none() && self.input.key(key) => {
                (self.error, self.completing) = (None, None);
                self.names.clear();
            }
            _ => {}
        }
        Reaction::Stays
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if self.waiting.is_none() {
            self.input.insert(text);
        }
        Reaction::Stays
    }

    fn give_up(&mut self, host: &mut dyn Host) {
        if self.waiting.is_some() {
            host.stop_recording();
        }
    }

    fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        let width = WIDTH.min(frame.area().width);
        let wrong = self.error.as_ref().map_or_else(Vec::new, |error| {
            let said = wrap(&text::clean(error), width.saturating_sub(4).into());
            let lines = said.into_iter().take(WRONG);
            lines
                .map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Critical)))
                .collect()
        });
        let name = match (&self.stack, self.is_to_do) {
            (Some(stack), true) => format!("Deploy {stack}"),
            (Some(stack), false) => format!("Plan a deploy of {stack}"),
            (None, true) => "Deploy a stack".into(),
            (None, false) => "Plan a deploy".into(),
        };
        let below = if wrong.is_empty() {
            let options =
                OPTIONS.map(|line| Line::styled(format!(" {line}"), cluster.style(Slot::Dim)));
            [self.hint(cluster)].into_iter().chain(options).collect()
        } else {
            wrong
        };
        let height = 5 + below.len() as u16;
        let inner = popup(cluster, frame, width, height, title(cluster, &name));
        let word = if self.stack.is_some() { " files: " } else { " files, then a name: " };
        let mut line = vec![Span::styled(word, cluster.style(Slot::Dim))];
        line.extend(input_spans(
            cluster,
            &self.input,
            inner.width.saturating_sub(word.len() as u16),
        ));
        let keys: &[(&str, &str)] = match self.waiting {
            Some(_) => &[("Esc", "cancel")],
            None => &[("Enter", "show the plan"), ("Tab", "complete a path"), ("Esc", "back")],
        };
        let keys = keys.iter().flat_map(|(key, words)| {
            let key = Span::styled(format!(" {key} "), cluster.style(Slot::Key));
            [key, Span::styled(format!("{words} "), cluster.style(Slot::Dim))]
        });
        let keys = Line::from(keys.collect::<Vec<_>>());
        let lines = [Line::from(line)].into_iter().chain(below).chain([Line::default(), keys]);
        lines_at(frame, inner, lines.collect());
    }
}
