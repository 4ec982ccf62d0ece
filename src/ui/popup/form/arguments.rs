//! The form for the arguments of an operation. It has one section, and each row is a [`Field`].

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect};
use skep_session::Reply;

use crate::{
    popup::{
        WaitGuard,
        behavior::{PopupBehavior, Reaction},
        form::{
            draw,
            field::{Field, FieldKind, Name},
            purpose::Purpose,
        },
        request::OperatorRequest,
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    widget::line_editor::LineEditor,
};

/// The form of a backup, a restore, a move, an image copy, a deploy or an export.
#[derive(Debug)]
pub struct ArgumentForm {
    pub(crate) purpose: Purpose,
    pub(super) title: String,
    /// The rows. There is always at least one.
    pub(super) fields: Vec<Field>,
    pub(super) focus: usize,
    /// True once the user has changed a row. Defaults that arrive later are then ignored.
    pub is_edited: bool,
    /// True if a palette command supplied all arguments. The form then stays open only on errors.
    pub is_from_command: bool,
    /// The reason why the input or the plan was rejected.
    pub error: Option<String>,
    /// Set while the Docker CLI reads the files of a deploy.
    pub waiting: Option<WaitGuard>,
    /// The pending directory listing.
    pub listing: Reply<Vec<String>>,
    /// True if that listing is for Tab. Otherwise, it is searched for a default file.
    is_completing: bool,
}

impl ArgumentForm {
    pub(super) fn new(purpose: Purpose, title: String, fields: Vec<Field>) -> Self {
        Self {
            purpose,
            title,
            fields,
            focus: 0,
            is_edited: false,
            is_from_command: false,
            error: None,
            waiting: None,
            listing: Reply::default(),
            is_completing: false,
        }
    }

    /// Returns the text of a row, which is empty if the form has no such row.
    pub(super) fn text(&self, name: Name) -> &str {
        self.fields.iter().find(|field| field.name == name).map_or("", |f| f.input.text().trim())
    }

    fn move_focus(&mut self, offset: usize) {
        self.focus = (self.focus + offset) % self.fields.len();
        self.error = None;
        self.listing = Reply::default();
    }

    fn mark_edited(&mut self) {
        self.is_edited = true;
        self.error = None;
        self.listing = Reply::default();
    }
}

impl PopupBehavior for ArgumentForm {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let field = &mut self.fields[self.focus];
        match key.code {
            KeyCode::Esc if !self.is_from_command && self.waiting.take().is_some() => {}
            KeyCode::Esc => return Reaction::Cancel,
            _ if self.waiting.is_some() => {}
            KeyCode::Enter => {
                self.error = None;
                self.listing = Reply::default();
                match self.submit(below.cluster) {
                    Ok(reaction) => return reaction,
                    Err(error) => self.error = Some(error),
                }
            }
            KeyCode::Down => self.move_focus(1),
            KeyCode::Up => self.move_focus(self.fields.len() - 1),
            KeyCode::Tab if matches!(field.kind, FieldKind::Path | FieldKind::Paths) => {
                let dir = below.cluster.settings.base_dirs().absolute(&field.split_path().0);
                self.is_edited = true;
                self.is_completing = true;
                return Reaction::stay_and(OperatorRequest::ListDirectory(dir));
            }
            _ if field.handle_key(key) => self.mark_edited(),
            _ => {}
        }
        Reaction::Stay
    }

    fn paste(&mut self, text: &str) -> Reaction {
        let field = &mut self.fields[self.focus];
        if self.waiting.is_none() && field.kind != FieldKind::Choice {
            field.input.insert(text);
            self.mark_edited();
        }
        Reaction::Stay
    }

    fn receive(&mut self, _: &mut Cluster) {
        let Some(entries) = self.listing.take() else { return };
        if self.is_completing {
            self.error =
                (!self.fields[self.focus].complete(&entries)).then(|| "No such file.".into());
        } else if let Some(file) = self.purpose.default_file(&entries)
            && self.fields[0].input.text().is_empty()
        {
            self.fields[0].input = LineEditor::prefilled(file);
        }
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, _: Rect) {
        draw::draw_arguments(self, below.cluster, frame);
    }
}
