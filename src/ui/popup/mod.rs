//! Popups shown on top of a view. They form a stack, and the topmost popup receives input. Each
//! submodule contains the state, key handling and rendering of one popup.

pub(in crate::ui) mod ask;
pub(in crate::ui) mod behaviour;
pub(in crate::ui) mod contexts;
pub(in crate::ui) mod copy;
pub(in crate::ui) mod describe;
pub(in crate::ui) mod editor;
pub(in crate::ui) mod help;
pub(in crate::ui) mod line_prompt;
pub(in crate::ui) mod page;
pub(in crate::ui) mod palette;
pub(in crate::ui) mod plan;
pub(in crate::ui) mod quit;
pub(in crate::ui) mod scroll;
pub(in crate::ui) mod shell;
pub(in crate::ui) mod stack;
pub(in crate::ui) mod stats;
pub(in crate::ui) mod waiting;

use ratatui::{Frame, layout::Rect};

use crate::ui::screen::below::Below;

pub(in crate::ui) use crate::ui::popup::ask::{Ask, Asking};
pub(in crate::ui) use crate::ui::popup::behaviour::{
    Behaviour, Host, Operate, Reaction, is_ctrl_c,
};
pub(in crate::ui) use crate::ui::popup::contexts::Contexts;
pub(in crate::ui) use crate::ui::popup::copy::CopyChoice;
pub(in crate::ui) use crate::ui::popup::editor::Editor;
pub(in crate::ui) use crate::ui::popup::help::Help;
pub(in crate::ui) use crate::ui::popup::line_prompt::LinePrompt;
pub(in crate::ui) use crate::ui::popup::page::{DocumentResult, Page, PageKind};
pub(in crate::ui) use crate::ui::popup::palette::{KnownNames, Palette};
pub(in crate::ui) use crate::ui::popup::plan::{PlanBox, VersionsBox, wrap};
pub(in crate::ui) use crate::ui::popup::quit::Quit;
pub(in crate::ui) use crate::ui::popup::shell::ShellBox;
pub(in crate::ui) use crate::ui::popup::stack::{StackBox, StackPrompt};
pub(in crate::ui) use crate::ui::popup::waiting::Waiting;

/// An entry in the popup stack.
#[derive(Debug)]
pub enum Popup {
    /// A prompt for a filter or highlight pattern.
    Line(LinePrompt),
    /// A prompt for an action's argument, such as a replica count.
    Ask(Ask),
    /// A loading indicator for a pending request.
    Waiting(Waiting),
    /// A plan that is awaiting confirmation.
    Plan(PlanBox),
    /// A list of specs that a service can be rolled back to.
    Versions(Box<VersionsBox>),
    /// A prompt for the Compose files to deploy.
    StackFiles(StackPrompt),
    /// A stack plan that is awaiting confirmation.
    StackPlan(Box<StackBox>),
    /// A confirmation prompt for opening a shell.
    Shell(Box<ShellBox>),
    /// The service spec editor.
    Editor(Box<Editor>),
    /// A scrollable, read-only page.
    Page(Page),
    /// The list of key bindings.
    Help(Help),
    Palette(Palette),
    /// A menu for copying an object's name or ID.
    Copy(CopyChoice),
    /// The list of contexts and clusters that can be opened.
    Contexts(Contexts),
    /// A confirmation prompt for quitting with unfinished work.
    Quit(Quit),
}

impl Popup {
    /// Returns true if the popup is preparing a change to the cluster.
    pub(in crate::ui) fn writes(&self) -> bool {
        matches!(self, Self::Ask(_) | Self::Plan(_) | Self::StackPlan(_) | Self::Editor(_))
    }

    /// Names this popup in the Esc hint of a plan that was opened from it.
    pub(in crate::ui) fn input(&self) -> Option<&'static str> {
        match self {
            Self::Ask(_) => Some("the prompt"),
            Self::StackFiles(_) => Some("the files"),
            Self::Editor(_) => Some("the editor"),
            Self::Versions(_) => Some("the list"),
            _ => None,
        }
    }

    pub(in crate::ui) fn behaviour(&self) -> &dyn Behaviour {
        match self {
            Self::Line(it) => it,
            Self::Ask(it) => it,
            Self::Waiting(it) => it,
            Self::Plan(it) => it,
            Self::Versions(it) => &**it,
            Self::StackFiles(it) => it,
            Self::StackPlan(it) => &**it,
            Self::Shell(it) => &**it,
            Self::Editor(it) => &**it,
            Self::Page(it) => it,
            Self::Help(it) => it,
            Self::Palette(it) => it,
            Self::Copy(it) => it,
            Self::Contexts(it) => it,
            Self::Quit(it) => it,
        }
    }

    pub(in crate::ui) fn behaviour_mut(&mut self) -> &mut dyn Behaviour {
        match self {
            Self::Line(it) => it,
            Self::Ask(it) => it,
            Self::Waiting(it) => it,
            Self::Plan(it) => it,
            Self::Versions(it) => &mut **it,
            Self::StackFiles(it) => it,
            Self::StackPlan(it) => &mut **it,
            Self::Shell(it) => &mut **it,
            Self::Editor(it) => &mut **it,
            Self::Page(it) => it,
            Self::Help(it) => it,
            Self::Palette(it) => it,
            Self::Copy(it) => it,
            Self::Contexts(it) => it,
            Self::Quit(it) => it,
        }
    }

    pub(in crate::ui) fn draw(&self, below: Below<'_>, frame: &mut Frame<'_>, area: Rect) {
        self.behaviour().draw(below, frame, area);
    }
}
