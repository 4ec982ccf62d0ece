//! Popups shown on top of a view. They form a stack, and the topmost popup receives input. Each
//! submodule contains the state, key handling and rendering of one popup.

pub(crate) mod behavior;
pub(crate) mod cleanup;
pub(crate) mod contexts;
pub(crate) mod copy;
pub(crate) mod editor;
pub(crate) mod files;
pub(crate) mod form;
pub(crate) mod help;
pub(crate) mod image_updates;
pub(crate) mod network_check;
pub(crate) mod pages;
pub(crate) mod palette;
pub(crate) mod plan;
pub(crate) mod prompts;
pub(crate) mod prune_marks;
pub(crate) mod quit;
pub(crate) mod request;
pub(crate) mod review;
pub(crate) mod service_menu;
pub(crate) mod swarm;
pub(crate) mod waiting;

use ratatui::{Frame, layout::Rect};

use self::prompts::{forward, new_network, silence, task};
use crate::screen::screen_state::ScreenState;

pub(crate) use self::pages::page::{Page, PageKind};
pub(crate) use self::prompts::content::ContentPrompt;
pub(crate) use self::prompts::line_prompt::LinePrompt;
pub(crate) use self::prompts::new_service::NewServiceMenu;
pub(crate) use self::prompts::value_prompt::{PromptKind, ValuePrompt};
pub(crate) use crate::popup::behavior::{Placement, PopupBehavior, Reaction, is_ctrl_c};
pub(crate) use crate::popup::cleanup::CleanupPopup;
pub(crate) use crate::popup::contexts::Contexts;
pub(crate) use crate::popup::copy::CopyMenu;
pub(crate) use crate::popup::editor::Editor;
pub(crate) use crate::popup::files::FileBrowser;
pub(crate) use crate::popup::form::{ArgumentForm, ServiceForm};
pub(crate) use crate::popup::help::Help;
pub(crate) use crate::popup::image_updates::ImageUpdates;
pub(crate) use crate::popup::network_check::NetworkCheckPopup;
pub(crate) use crate::popup::palette::{CompletionSources, Palette};
pub(crate) use crate::popup::plan::{PlanPopup, VersionsPopup};
pub(crate) use crate::popup::quit::Quit;
pub(crate) use crate::popup::swarm::SwarmPopup;
pub(crate) use crate::popup::waiting::{WaitGuard, Waiting};

/// An entry in the popup stack.
#[derive(Debug)]
pub enum Popup {
    /// A prompt for a filter or highlight pattern.
    Line(LinePrompt),
    /// A prompt for an action's argument, such as a replica count.
    ValuePrompt(ValuePrompt),
    /// A loading indicator for a pending request.
    Waiting(Waiting),
    /// A plan that is awaiting confirmation.
    Plan(Box<PlanPopup>),
    /// A list of specs that a service can be rolled back to.
    Versions(Box<VersionsPopup>),
    /// The form for the arguments of a deploy, a transfer or an export.
    Arguments(Box<ArgumentForm>),
    /// A prompt for the content of a secret or config.
    Content(Box<ContentPrompt>),
    /// A prompt that acknowledges, mutes or silences a problem.
    Silence(silence::SilencePrompt),
    /// The result of a network check.
    NetworkCheck(Box<NetworkCheckPopup>),
    /// A prompt for a command or for the paths of a copy.
    TaskPrompt(task::TaskPrompt),
    /// A prompt for the ports of a forward.
    Forward(forward::ForwardPrompt),
    /// The progress of removing images or a volume.
    Cleanup(Box<CleanupPopup>),
    /// The containers and volumes that can be added to a prune.
    PruneMarks(Box<prune_marks::PruneMarks>),
    /// The service spec editor.
    Editor(Box<Editor>),
    /// The form for an existing or new service.
    Form(Box<ServiceForm>),
    /// A prompt for a new overlay network.
    NewNetwork(new_network::NetworkPrompt),
    /// A choice between an empty service and a copy.
    NewService(NewServiceMenu),
    /// A scrollable, read-only page.
    Page(Page),
    /// The files inside a volume.
    Files(Box<FileBrowser>),
    /// The list of key bindings.
    Help(Help),
    Palette(Palette),
    /// A menu for copying an object's name or ID.
    Copy(CopyMenu),
    /// A choice among the services of a log.
    ServiceMenu(service_menu::ServiceMenu),
    /// The list of contexts and clusters that can be opened.
    Contexts(Contexts),
    /// The services whose tags point to newer images.
    ImageUpdates(ImageUpdates),
    /// The settings and join tokens of the Swarm.
    Swarm(Box<SwarmPopup>),
    /// A confirmation prompt for quitting with unfinished work.
    Quit(Quit),
}

impl Popup {
    /// Returns true if the popup is preparing a change to the cluster.
    pub(crate) fn writes(&self) -> bool {
        matches!(self, Self::ValuePrompt(_) | Self::Plan(_) | Self::Editor(_))
            || matches!(self, Self::Content(_) | Self::Silence(_))
            || matches!(self, Self::Swarm(swarm) if swarm.has_dialog())
            || matches!(self, Self::Form(_) | Self::NewService(_) | Self::NewNetwork(_))
            || matches!(self, Self::TaskPrompt(_) | Self::Forward(_) | Self::PruneMarks(_))
            || matches!(self, Self::Arguments(form) if form.purpose.is_transfer())
    }

    /// Returns true if the popup only shows information, so that the palette can open on top of it.
    pub(crate) fn is_page(&self) -> bool {
        match self {
            Self::Page(_) | Self::Contexts(_) | Self::ImageUpdates(_) | Self::NetworkCheck(_) => {
                true
            }
            Self::Files(_) => true,
            Self::Help(help) => !help.is_typing,
            Self::Swarm(swarm) => !swarm.has_dialog(),
            _ => false,
        }
    }

    /// Names this popup in the Esc hint of a plan that was opened from it.
    pub(crate) fn back_label(&self) -> Option<&'static str> {
        match self {
            Self::ValuePrompt(_) | Self::Silence(_) | Self::Forward(_) => Some("the prompt"),
            Self::Content(_) | Self::TaskPrompt(_) => Some("the prompt"),
            Self::NewNetwork(_) => Some("the prompt"),
            Self::Editor(_) => Some("the editor"),
            Self::Form(_) | Self::Arguments(_) => Some("the form"),
            Self::Versions(_) | Self::ImageUpdates(_) => Some("the list"),
            Self::NetworkCheck(_) => Some("the check"),
            Self::Swarm(_) => Some("the page"),
            _ => None,
        }
    }

    pub(crate) fn behavior(&self) -> &dyn PopupBehavior {
        match self {
            Self::Line(popup) => popup,
            Self::ValuePrompt(popup) => popup,
            Self::Waiting(popup) => popup,
            Self::Plan(popup) => &**popup,
            Self::Versions(popup) => &**popup,
            Self::Arguments(popup) => &**popup,
            Self::Content(popup) => &**popup,
            Self::NetworkCheck(popup) => &**popup,
            Self::TaskPrompt(popup) => popup,
            Self::Forward(popup) => popup,
            Self::Silence(popup) => popup,
            Self::Cleanup(popup) => &**popup,
            Self::PruneMarks(popup) => &**popup,
            Self::Editor(popup) => &**popup,
            Self::Files(popup) => &**popup,
            Self::Form(popup) => &**popup,
            Self::NewService(popup) => popup,
            Self::NewNetwork(popup) => popup,
            Self::Page(popup) => popup,
            Self::Help(popup) => popup,
            Self::Palette(popup) => popup,
            Self::Copy(popup) => popup,
            Self::ServiceMenu(popup) => popup,
            Self::Contexts(popup) => popup,
            Self::ImageUpdates(popup) => popup,
            Self::Swarm(popup) => &**popup,
            Self::Quit(popup) => popup,
        }
    }

    pub(crate) fn behavior_mut(&mut self) -> &mut dyn PopupBehavior {
        match self {
            Self::Line(popup) => popup,
            Self::ValuePrompt(popup) => popup,
            Self::Waiting(popup) => popup,
            Self::Plan(popup) => &mut **popup,
            Self::Versions(popup) => &mut **popup,
            Self::Arguments(popup) => &mut **popup,
            Self::Content(popup) => &mut **popup,
            Self::NetworkCheck(popup) => &mut **popup,
            Self::TaskPrompt(popup) => popup,
            Self::Forward(popup) => popup,
            Self::Silence(popup) => popup,
            Self::Cleanup(popup) => &mut **popup,
            Self::PruneMarks(popup) => &mut **popup,
            Self::Editor(popup) => &mut **popup,
            Self::Files(popup) => &mut **popup,
            Self::Form(popup) => &mut **popup,
            Self::NewService(popup) => popup,
            Self::NewNetwork(popup) => popup,
            Self::Page(popup) => popup,
            Self::Help(popup) => popup,
            Self::Palette(popup) => popup,
            Self::Copy(popup) => popup,
            Self::ServiceMenu(popup) => popup,
            Self::Contexts(popup) => popup,
            Self::ImageUpdates(popup) => popup,
            Self::Swarm(popup) => &mut **popup,
            Self::Quit(popup) => popup,
        }
    }

    pub(crate) fn draw(&self, view_state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        self.behavior().draw(view_state, frame, area);
    }
}
