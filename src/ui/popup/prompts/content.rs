//! The prompt for the content of a new or rotated secret or config, which comes from a file or from
//! the user's editor.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::plan::{Content, ContentAction, ContentKind, ContentRequest, ContentSource};
use skep_config::Slot;
use skep_session::{Reply, StackRequest};

use crate::{
    pane::{draw_lines, popup},
    popup::{
        WaitGuard,
        behavior::{PopupBehavior, Reaction, input_spans, open_external_editor, title},
        request::OperatorRequest,
    },
    screen::screen_state::ScreenState,
    state::{
        cluster::Cluster,
        external_edit::{EditRequest, EditResult, EditorText},
        paths::{common_prefix, completions},
    },
    widget::{line_editor::LineEditor, text, wrap::wrap},
};

const WIDTH: u16 = 76;
/// The maximum number of lines of an error message.
const MAX_ERROR_LINES: usize = 3;
/// The width of a field's label, including its padding.
const LABEL_WIDTH: u16 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Name,
    File,
}

/// A prompt for a file, and for the name of the object if it is new.
#[derive(Debug)]
pub struct ContentPrompt {
    action: ContentAction,
    kind: ContentKind,
    name: LineEditor,
    file: LineEditor,
    focus: Field,
    /// The current content of a config. It is empty for secrets and new objects.
    original: EditorText,
    /// The text that the editor opens, so that a canceled or rejected plan loses nothing.
    draft: EditorText,
    pub error: Option<String>,
    /// Set while the plan is being prepared.
    pub waiting: Option<WaitGuard>,
    /// The pending directory listing for path completion.
    pub completing: Reply<Vec<String>>,
    candidates: Vec<String>,
}

impl ContentPrompt {
    pub fn create(kind: ContentKind) -> Self {
        Self { action: ContentAction::Create, focus: Field::Name, ..Self::rotate(kind, "", "") }
    }

    /// Opens the prompt for the object `name`, whose content is `current` as far as it is known.
    pub fn rotate(kind: ContentKind, name: &str, current: &str) -> Self {
        Self {
            action: ContentAction::Rotate,
            kind,
            name: LineEditor::with_text(name),
            file: LineEditor::default(),
            focus: Field::File,
            original: EditorText(current.to_owned()),
            draft: EditorText(current.to_owned()),
            error: None,
            waiting: None,
            completing: Reply::default(),
            candidates: Vec::new(),
        }
    }

    /// Returns the request that opens the draft in the user's editor.
    pub fn edit_request(&self) -> EditRequest {
        EditRequest { file_name: self.name().to_owned(), text: self.draft.clone() }
    }

    /// Completes the file name before the cursor from `entries`, the entries of its directory.
    fn complete(&mut self, entries: &[String]) {
        let prefix = self.split_path().1.to_owned();
        let matches = completions(&prefix, entries, false);
        self.file.insert(common_prefix(&matches).strip_prefix(&prefix).unwrap_or_default());
        self.error = matches.is_empty().then(|| "no such file".into());
        self.candidates = match matches.as_slice() {
            [_] => Vec::new(),
            all => all.iter().map(|name| (*name).to_owned()).collect(),
        };
    }

    fn name(&self) -> &str {
        self.name.text().trim()
    }

    /// Splits the path before the cursor into its directory and the start of its file name.
    fn split_path(&self) -> (&str, &str) {
        let path = self.file.split_at_cursor().0;
        path.split_at(path.rfind('/').map_or(0, |index| index + 1))
    }

    fn input(&mut self) -> &mut LineEditor {
        match self.focus {
            Field::Name => &mut self.name,
            Field::File => &mut self.file,
        }
    }

    fn submit(&mut self, cluster: &Cluster) -> Reaction {
        self.error = None;
        if self.name().is_empty() {
            self.focus = Field::Name;
            self.error = Some("Enter a name.".into());
            return Reaction::Stay;
        }
        if std::mem::replace(&mut self.focus, Field::File) == Field::Name {
            return Reaction::Stay;
        }
        match self.file.text().trim() {
            "" => {
                let EditRequest { file_name, text } = self.edit_request();
                open_external_editor(file_name, text.0)
            }
            typed => {
                let dirs = cluster.settings.base_dirs();
                self.plan(ContentSource::File(dirs.working_dir.join(dirs.resolve(typed))))
            }
        }
    }

    fn plan(&self, source: ContentSource) -> Reaction {
        let name = self.name().to_owned();
        let request = ContentRequest { action: self.action, kind: self.kind, name, source };
        Reaction::stay_and(OperatorRequest::Start(StackRequest::Content(request).into()))
    }

    fn field_line(&self, cluster: &Cluster, field: Field, width: u16) -> Line<'static> {
        let (label, input) = match field {
            Field::Name => (" name: ", &self.name),
            Field::File => (" file: ", &self.file),
        };
        let mut spans = vec![Span::styled(label, cluster.style(Slot::Dim))];
        if field == self.focus {
            spans.extend(input_spans(cluster, input, width.saturating_sub(LABEL_WIDTH)));
        } else {
            let value = text::clean(input.text()).into_owned();
            spans.push(Span::styled(value, cluster.style(Slot::Text)));
        }
        Line::from(spans)
    }

    /// Returns the lines below the fields: an error, the completions or a hint.
    fn message_lines(&self, cluster: &Cluster, width: u16) -> Vec<Line<'static>> {
        let (message, slot) = match &self.error {
            Some(error) => (error.clone(), Slot::Critical),
            None if self.waiting.is_some() => ("Planning…".into(), Slot::Busy),
            None if !self.candidates.is_empty() => (self.candidates.join("  "), Slot::Dim),
            None => ("Leave the file empty to write the content in your editor.".into(), Slot::Dim),
        };
        let lines = wrap(&text::clean(&message), width.saturating_sub(4).into());
        let styled = |line: String| Line::styled(format!(" {line}"), cluster.style(slot));
        lines.into_iter().take(MAX_ERROR_LINES).map(styled).collect()
    }

    fn key_hints(&self) -> &'static [(&'static str, &'static str)] {
        match self.focus {
            _ if self.waiting.is_some() => &[("Esc", "cancel")],
            Field::Name => &[("Enter", "next"), ("Esc", "cancel")],
            Field::File if self.file.text().trim().is_empty() => {
                &[("Enter", "open the editor"), ("Tab", "complete a path"), ("Esc", "cancel")]
            }
            Field::File => {
                &[("Enter", "show the plan"), ("Tab", "complete a path"), ("Esc", "cancel")]
            }
        }
    }
}

/// Returns the content for text that was saved in an editor. Editors end a file with a newline,
/// which must not become part of a one-line secret such as a password.
fn edited_content(kind: ContentKind, text: &str) -> Content {
    let line = text.strip_suffix('\n').filter(|line| !line.contains('\n'));
    Content(line.filter(|_| kind == ContentKind::Secret).unwrap_or(text).into())
}

impl PopupBehavior for ContentPrompt {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        match key.code {
            KeyCode::Esc if self.waiting.take().is_some() => {}
            KeyCode::Esc => return Reaction::Cancel,
            _ if self.waiting.is_some() => {}
            KeyCode::Enter => return self.submit(below.cluster),
            KeyCode::Tab | KeyCode::Down if self.focus == Field::Name => self.focus = Field::File,
            KeyCode::BackTab | KeyCode::Up if self.action == ContentAction::Create => {
                self.focus = Field::Name;
            }
            KeyCode::Tab => {
                let dirs = below.cluster.settings.base_dirs();
                let dir = dirs.working_dir.join(dirs.resolve(self.split_path().0));
                return Reaction::stay_and(OperatorRequest::ListDirectory(dir));
            }
            _ => {
                if self.input().handle_key(key) {
                    self.error = None;
                    self.completing = Reply::default();
                    self.candidates.clear();
                }
            }
        }
        Reaction::Stay
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if self.waiting.is_none() {
            self.input().insert(text);
        }
        Reaction::Stay
    }

    fn edited(&mut self, result: EditResult, _: ScreenState<'_>) -> Reaction {
        match result {
            Ok(text) => self.draft = text,
            Err(error) => {
                self.error = Some(error.to_string());
                return Reaction::Stay;
            }
        }
        if self.draft == self.original {
            self.error = Some("Nothing was changed in the editor.".into());
            return Reaction::Stay;
        }
        self.plan(ContentSource::Inline(edited_content(self.kind, &self.draft.0)))
    }

    fn receive(&mut self, _: &mut Cluster) {
        if let Some(entries) = self.completing.take() {
            self.complete(&entries);
        }
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        let cluster = below.cluster;
        let width = WIDTH.min(frame.area().width);
        let (heading, fields): (String, &[Field]) = match self.action {
            ContentAction::Create => {
                (format!("Create a {}", self.kind), &[Field::Name, Field::File])
            }
            ContentAction::Rotate => {
                (format!("Rotate {} {}", self.kind, self.name()), &[Field::File])
            }
        };
        let field_line = |field: &Field| self.field_line(cluster, *field, width.saturating_sub(2));
        let mut lines: Vec<Line<'_>> = fields.iter().map(field_line).collect();
        lines.extend(self.message_lines(cluster, width));
        let keys = self.key_hints().iter().flat_map(|(key, label)| {
            let key = Span::styled(format!(" {key} "), cluster.style(Slot::Key));
            [key, Span::styled(format!("{label} "), cluster.style(Slot::Dim))]
        });
        lines.extend([Line::default(), keys.collect()]);
        let inner = popup(cluster, frame, width, lines.len() as u16 + 2, title(cluster, &heading));
        draw_lines(frame, inner, lines);
    }
}
