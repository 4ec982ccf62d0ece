//! The file browser of a volume: its copies, a directory, or the start of a file.

mod draw;
mod levels;

use std::path::Path;

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect};
use skep_action::plan::task::{
    ApprovedTaskPlan, ReadKind, RemotePath, TaskOperation, VolumeAccess, VolumeRead,
};
use skep_cluster::volumes::{FileKind, VolumeContent};
use skep_config::Slot;
use skep_session::{
    Token,
    job::{CopyProgress, JobEvent, JobOutcome},
};
use tokio::sync::watch;

pub(crate) use self::levels::CopyRow;
use self::levels::{Directory, FilePreview};
use crate::{
    actions::{ActionKind, KeyContext},
    pane::search::PageSearch,
    popup::{
        Help, LinePrompt, Popup,
        behavior::{Placement, PopupBehavior, Reaction, redraw},
        prompts::task::{TaskPrompt, TaskPromptKind},
        request::{OperatorRequest, PopupRequest},
    },
    screen::screen_state::ScreenState,
    table::{Table, rows::Navigable},
};

/// The actions that the help lists.
const OFFERED: [ActionKind; 12] = [
    ActionKind::Down,
    ActionKind::Up,
    ActionKind::Top,
    ActionKind::Bottom,
    ActionKind::PageDown,
    ActionKind::PageUp,
    ActionKind::Filter,
    ActionKind::NextMatch,
    ActionKind::PreviousMatch,
    ActionKind::CopyPage,
    ActionKind::Reveal,
    ActionKind::Back,
];

/// The read that the user is waiting for.
#[derive(Debug)]
struct RunningRead {
    token: Token,
    read: VolumeRead,
    /// Cancels the job when it is dropped.
    _cancel: watch::Sender<bool>,
    status: Option<String>,
    progress: Option<CopyProgress>,
}

#[derive(Debug)]
pub struct FileBrowser {
    volume: String,
    copies: Vec<CopyRow>,
    copy_table: Table<usize>,
    /// The open directories of the selected copy, starting with its root.
    directories: Vec<Directory>,
    file: Option<FilePreview>,
    access: Option<VolumeAccess>,
    running: Option<RunningRead>,
    /// The result of the last read, until the next key.
    message: Option<(String, Slot)>,
}

impl FileBrowser {
    pub(crate) fn new(volume: &str, copies: Vec<CopyRow>) -> Self {
        Self {
            volume: volume.to_owned(),
            copy_table: Table::of_indexes(0..copies.len()),
            copies,
            directories: Vec::new(),
            file: None,
            access: None,
            running: None,
            message: None,
        }
    }

    /// Returns the listing of the volume's root, unless the user must pick a copy first.
    pub(crate) fn only_root(&self) -> Option<VolumeRead> {
        if self.copies.len() == 1 { self.read(RemotePath::new("/"), ReadKind::List) } else { None }
    }

    /// Approves `read` if an earlier confirmation covers it.
    pub(crate) fn approve(&self, read: &VolumeRead) -> Option<ApprovedTaskPlan> {
        self.access.as_ref()?.approve(read)
    }

    /// Waits for the job of `approved` in place of any other. Returns the job's signal to cancel.
    pub(crate) fn start(
        &mut self,
        token: Token,
        approved: &ApprovedTaskPlan,
    ) -> Option<watch::Receiver<bool>> {
        let TaskOperation::Browse(read) = &approved.plan().operation else { return None };
        let (_cancel, canceled) = watch::channel(false);
        self.running =
            Some(RunningRead { token, read: read.clone(), _cancel, status: None, progress: None });
        self.access = VolumeAccess::of(approved);
        Some(canceled)
    }

    pub(crate) fn handle_event(&mut self, token: Token, event: JobEvent) {
        let Some(running) = self.running.as_mut().filter(|running| running.token == token) else {
            return;
        };
        match event {
            JobEvent::Status(status) => running.status = Some(status),
            JobEvent::Progress(progress) => running.progress = Some(progress),
            JobEvent::Content(content) => {
                let path = running.read.path.clone();
                self.running = None;
                match content {
                    VolumeContent::Directory(listing) => {
                        self.directories.push(Directory::new(path, listing))
                    }
                    VolumeContent::File(start) => self.file = Some(FilePreview::new(path, &start)),
                }
            }
            JobEvent::Finished(outcome) => {
                let slot =
                    if matches!(outcome, JobOutcome::Done(_)) { Slot::Ok } else { Slot::Warn };
                self.message = Some((outcome.to_string(), slot));
                self.running = None;
            }
            JobEvent::Lines { .. } | JobEvent::Warning(_) => {}
        }
    }

    /// Searches the open file, or else filters the open directory.
    pub(crate) fn set_search(&mut self, text: &str) {
        if let Some(file) = &mut self.file {
            file.search = PageSearch::new(text);
        } else if let Some(directory) = self.directories.last_mut() {
            directory.set_filter(text);
        }
    }

    fn search_text(&self) -> &str {
        match (&self.file, self.directories.last()) {
            (Some(file), _) => &file.search.filter.text,
            (None, Some(directory)) => &directory.filter.text,
            (None, None) => "",
        }
    }

    fn selected_copy(&self) -> Option<&CopyRow> {
        self.copies.get(self.copy_table.index())
    }

    fn read(&self, path: RemotePath, kind: ReadKind) -> Option<VolumeRead> {
        let site = self.selected_copy()?.site.clone();
        Some(VolumeRead { volume: self.volume.clone(), site, path, kind })
    }

    /// Returns the path and the kind of the open file, or else of the entry under the cursor.
    fn selection(&self) -> Option<(RemotePath, FileKind)> {
        if let Some(file) = &self.file {
            return Some((file.path.clone(), FileKind::File));
        }
        let Some(directory) = self.directories.last() else {
            return Some((RemotePath::new("/"), FileKind::Directory));
        };
        let entry = directory.selected()?;
        Some((directory.path.join(Path::new(&entry.name)), entry.kind))
    }

    /// Returns the read of the selection, or explains why it has no content.
    fn read_selection(&mut self) -> Option<VolumeRead> {
        let (path, kind) = self.selection()?;
        let reason = match kind {
            FileKind::Directory => return self.read(path, ReadKind::List),
            FileKind::File => return self.read(path, ReadKind::Preview),
            FileKind::Link => "skep doesn't follow links, because they can lead out of the volume.",
            FileKind::Special => "A device, a socket or a pipe has no content to read.",
        };
        self.message = Some((reason.to_owned(), Slot::Info));
        None
    }

    fn open_selection(&mut self) -> Reaction {
        if self.file.is_some() {
            return Reaction::Stay;
        }
        let request = self.read_selection().map(OperatorRequest::ReadVolume);
        request.map_or(Reaction::Stay, Reaction::stay_and)
    }

    fn prompt_for_copy(&mut self) -> Reaction {
        let Some(read) = self.read_selection() else { return Reaction::Stay };
        let prompt = TaskPrompt::new(TaskPromptKind::CopyFromVolume(Box::new(read)), "./");
        Reaction::stay_and(PopupRequest::Open(Box::new(Popup::TaskPrompt(prompt))))
    }

    /// Returns to the level above. Returns false if there is none.
    fn go_up(&mut self) -> bool {
        if self.file.take().is_some() {
            return true;
        }
        let is_at_top = self.directories.len() <= usize::from(self.copies.len() == 1);
        !is_at_top && self.directories.pop().is_some()
    }

    fn navigable(&mut self) -> &mut dyn Navigable {
        match (&mut self.file, self.directories.last_mut()) {
            (Some(file), _) => &mut file.scroll,
            (None, Some(directory)) => &mut directory.table,
            (None, None) => &mut self.copy_table,
        }
    }
}

impl PopupBehavior for FileBrowser {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let keymap = &below.cluster.settings.keymap;
        let action = keymap.lookup(KeyContext::Page, key).map(|action| action.kind);
        self.message = None;
        // The result of a read belongs to the selection, so that stays in place.
        if self.running.is_some() {
            if action == Some(ActionKind::Back) {
                self.running = None;
                self.message = Some(("Canceled.".to_owned(), Slot::Info));
            }
            return Reaction::Stay;
        }

        match key.code {
            KeyCode::Enter | KeyCode::Right => return self.open_selection(),
            KeyCode::Backspace | KeyCode::Left => _ = self.go_up(),
            _ => {}
        }
        let Some(action) = action else { return Reaction::Stay };
        match (action, &mut self.file) {
            (ActionKind::Reveal, Some(file)) => file.is_revealed ^= true,
            (ActionKind::NextMatch, Some(file)) => file.search.step(1),
            (ActionKind::PreviousMatch, Some(file)) => file.search.step(-1),
            (ActionKind::CopyPage | ActionKind::SavePage, _) => return self.prompt_for_copy(),
            (ActionKind::Filter, _) => {
                let prompt = Popup::Line(LinePrompt::page_search(self.search_text()));
                return Reaction::stay_and(PopupRequest::Open(Box::new(prompt)));
            }
            (ActionKind::Back, _) => {
                if !self.search_text().is_empty() {
                    self.set_search("");
                } else if !self.go_up() {
                    return Reaction::Cancel;
                }
            }
            (ActionKind::Help, _) => {
                let help = Help::for_page("Files", None, OFFERED.to_vec());
                return Reaction::stay_and(PopupRequest::OpenHelp(help));
            }
            (ActionKind::GoTo(_), _) => return Reaction::close_and(PopupRequest::Act(action)),
            (ActionKind::Redraw, _) => return redraw(),
            _ => _ = self.navigable().navigate(action),
        }
        Reaction::Stay
    }

    fn placement(&self) -> Placement {
        Placement::BelowStrip
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        draw::draw(self, below.cluster, frame, area);
    }
}
