//! The Swarm page: its settings and join commands, and the keys that rotate a join token and unlock
//! a manager.

mod page;
mod unlock;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::{Frame, layout::Rect};
use skep_action::plan::{ApprovedSwarmChange, SwarmChange, TokenRotation};
use skep_cluster::{JoinRole, SwarmSettings};
use skep_config::Slot;
use skep_session::{Reply, Session};

use crate::{
    actions::{ActionKind, KeyContext},
    pane::scroll::Scroll,
    popup::{
        behavior::{PopupBehavior, Reaction, redraw},
        plan::ConfirmDialog,
        request::{OperatorRequest, PopupRequest},
        swarm::{
            page::{PageContent, join_command},
            unlock::{UnlockDialog, locked_managers},
        },
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    table::rows::Navigable,
};

const MAX_WIDTH: u16 = 140;

/// The state of the Swarm page.
#[derive(Debug, Default)]
pub struct SwarmPopup {
    /// The settings or the reason why they can't be read, or `None` while they are loading.
    settings: Option<Result<Box<SwarmSettings>, String>>,
    reply: Reply<Result<Box<SwarmSettings>, String>>,
    is_revealed: bool,
    /// The progress or the result of the latest change.
    status: Option<(String, Slot)>,
    /// The prompt for an unlock key, which replaces the page.
    dialog: Option<UnlockDialog>,
    scroll: Scroll,
}

impl SwarmPopup {
    pub(crate) fn reload(&mut self, cluster: &mut Cluster) {
        self.reply = cluster.call(Session::swarm_settings, ());
    }

    /// Returns true if a change is being prepared.
    pub fn has_dialog(&self) -> bool {
        self.dialog.is_some()
    }

    pub fn show_result(&mut self, message: String, is_applied: bool) {
        self.status = Some((message, if is_applied { Slot::Ok } else { Slot::Critical }));
        self.scroll = Scroll::default();
    }

    fn loaded(&self) -> Option<&SwarmSettings> {
        self.settings.as_ref()?.as_deref().ok()
    }

    fn page_key(&mut self, key: &KeyEvent, cluster: &Cluster) -> Reaction {
        let is_plain = key.modifiers.difference(KeyModifiers::SHIFT).is_empty();
        match (key.code, &cluster.settings.grant) {
            _ if !is_plain => {}
            (KeyCode::Char('w' | 'm' | 'W' | 'M' | 'u'), None) => {
                return toast("Read-only: join tokens are hidden and changes are disabled.".into());
            }
            (KeyCode::Char('w'), _) => return self.copy(JoinRole::Worker, cluster),
            (KeyCode::Char('m'), _) => return self.copy(JoinRole::Manager, cluster),
            (KeyCode::Char(letter @ ('W' | 'M')), Some(grant)) => {
                let role = if letter == 'W' { JoinRole::Worker } else { JoinRole::Manager };
                let Some(settings) = self.loaded() else { return Reaction::Stay };
                let plan = TokenRotation::new(grant, settings.id.clone(), role);
                return Reaction::stay_and(OperatorRequest::review(plan));
            }
            (KeyCode::Char('u'), _) => {
                let Some(manager) = locked_managers(cluster).next() else {
                    return toast(
                        "No known endpoint is locked. Pass a locked manager to -H.".into(),
                    );
                };
                self.dialog = Some(UnlockDialog::new(manager));
                return Reaction::Stay;
            }
            _ => {}
        }
        match cluster.settings.keymap.lookup(KeyContext::Page, key).map(|action| action.kind) {
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            Some(ActionKind::Reveal) => self.is_revealed = !self.is_revealed,
            Some(act) => _ = self.scroll.navigate(act),
            None => {}
        }
        Reaction::Stay
    }

    fn copy(&self, role: JoinRole, cluster: &Cluster) -> Reaction {
        let token = self.loaded().and_then(|settings| settings.join_token(role));
        let Some(command) = token.map(|token| join_command(token, cluster)) else {
            return toast("The join tokens have not been read.".into());
        };
        Reaction::stay_and(PopupRequest::Copy {
            text: command,
            description: format!("the {} join command", role.as_str()),
            note: "",
        })
    }

    /// Shows that `approved` is being applied.
    pub(crate) fn show_progress(&mut self, approved: &ApprovedSwarmChange) {
        let progress = match approved.plan() {
            SwarmChange::RotateToken { .. } => {
                // The old token must not be copied while it is being replaced.
                self.settings = None;
                "Rotating the token…"
            }
            SwarmChange::Unlock { .. } => "Unlocking…",
        };
        self.status = Some((progress.to_owned(), Slot::Busy));
        self.dialog = None;
    }

    fn hints(&self, cluster: &Cluster) -> Vec<(String, String)> {
        let mut hints = Vec::new();
        let mut add = |key: &str, label: &str| hints.push((key.to_owned(), label.to_owned()));
        if cluster.is_read_only() {
            return Vec::new();
        }
        if locked_managers(cluster).next().is_some() {
            add("u", "unlock");
        }
        if self.loaded().is_some_and(|settings| settings.join_tokens.is_some()) {
            if let Some(key) = cluster.key_for(ActionKind::Reveal, KeyContext::Page) {
                add(&key, if self.is_revealed { "hide" } else { "reveal" });
            }
            add("w m", "copy worker, manager");
            add("W M", "rotate");
        }
        hints
    }
}

fn toast(message: String) -> Reaction {
    Reaction::stay_and(PopupRequest::ShowToast(message))
}

impl PopupBehavior for SwarmPopup {
    fn receive(&mut self, _: &mut Cluster) {
        if let Some(settings) = self.reply.take() {
            self.settings = Some(settings);
        }
    }

    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        let approved = match &mut self.dialog {
            None => return self.page_key(key, cluster),
            Some(_) if key.code == KeyCode::Esc => {
                self.dialog = None;
                None
            }
            Some(dialog) => dialog.key(key, cluster),
        };
        approved.map_or(Reaction::Stay, |approved| {
            Reaction::stay_and(OperatorRequest::ChangeSwarm(approved))
        })
    }

    fn paste(&mut self, text: &str) -> Reaction {
        if let Some(dialog) = &mut self.dialog {
            dialog.paste(text);
        }
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(MAX_WIDTH);
        let dialog = match &self.dialog {
            Some(dialog) => dialog.content(cluster, width.min(80)),
            None => {
                let page = PageContent {
                    settings: self.settings.as_ref(),
                    status: self.status.as_ref(),
                    locked: locked_managers(cluster).map(|m| m.endpoint.as_str()).collect(),
                    is_revealed: self.is_revealed,
                };
                ConfirmDialog {
                    title: "Swarm".into(),
                    width,
                    lines: page.lines(cluster, usize::from(width) - 4),
                    scroll: &self.scroll,
                    prompt: None,
                    keys: self.hints(cluster),
                }
            }
        };
        dialog.draw(below, frame, area);
    }
}
