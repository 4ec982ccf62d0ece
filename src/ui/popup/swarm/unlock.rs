//! The plan for unlocking a manager, with a prompt that does not echo the key.

use std::fmt;

use crossterm::event::{KeyCode, KeyEvent};
use skep_action::plan::{ApprovedSwarmChange, OutlineLine, PlanOutline, Severity, SwarmChange};
use skep_base::text::pluralize;
use skep_cluster::{InvalidUnlockKey, UnlockKey};
use skep_config::Slot;
use skep_session::{ManagerStatus, Reachability};

use crate::{
    pane::scroll::Scroll,
    popup::plan::{ConfirmDialog, PlanSheet, PlanView},
    state::cluster::Cluster,
    widget::line_editor::LineEditor,
};

/// Returns the configured managers that are waiting for the unlock key.
pub(super) fn locked_managers(cluster: &Cluster) -> impl Iterator<Item = &ManagerStatus> {
    let managers = cluster.connection().managers.iter();
    managers.filter(|manager| matches!(manager.reachability, Reachability::Locked { .. }))
}

pub(super) struct UnlockDialog {
    manager: ManagerStatus,
    input: LineEditor,
    error: Option<InvalidUnlockKey>,
    scroll: Scroll,
}

impl fmt::Debug for UnlockDialog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnlockDialog").field("manager", &self.manager).finish_non_exhaustive()
    }
}

impl UnlockDialog {
    pub fn new(manager: &ManagerStatus) -> Self {
        let input = LineEditor::default();
        let scroll = Scroll::default();
        Self { manager: manager.clone(), input, error: None, scroll }
    }

    /// Handles a key, and returns the change if the key submits a well-formed unlock key.
    pub fn key(&mut self, key: &KeyEvent, cluster: &Cluster) -> Option<ApprovedSwarmChange> {
        self.error = None;
        match key.code {
            KeyCode::Tab => {
                let later = locked_managers(cluster)
                    .skip_while(|manager| manager.endpoint != self.manager.endpoint);
                let next = later.skip(1).chain(locked_managers(cluster)).next()?.clone();
                self.manager = next;
            }
            // Invalid input is discarded, because nobody can correct text that they can't see.
            KeyCode::Enter => match UnlockKey::parse(std::mem::take(&mut self.input).text()) {
                Ok(key) => {
                    let grant = cluster.settings.grant.as_ref()?;
                    let endpoint = self.manager.endpoint.clone();
                    return Some(ApprovedSwarmChange::unlock(grant, endpoint, key));
                }
                Err(error) => self.error = Some(error),
            },
            _ => _ = self.input.handle_key(key),
        }
        None
    }

    pub fn paste(&mut self, text: &str) {
        self.error = None;
        self.input.insert(text);
    }

    pub fn content(&self, cluster: &Cluster, width: u16) -> ConfirmDialog<'_> {
        let exposed = "The key can be intercepted, because this connection is not secure.";
        let exposed = (!self.manager.transport.is_secure()).then(|| exposed.to_owned());
        let entered = match self.input.text().chars().count() {
            0 => "type or paste it; it is not shown".to_owned(),
            count => format!("{} entered", pluralize(count, "character", "characters")),
        };
        let summary = format!("The manager at {} rejoins the Swarm.", self.manager.endpoint);
        let outline = PlanOutline {
            warnings: exposed.into_iter().map(|text| (Severity::Danger, text)).collect(),
            changes: vec![OutlineLine::Heading(format!("Unlock key: ({entered})"))],
            commands: vec![SwarmChange::UNLOCK_COMMAND.to_owned()],
            ..PlanOutline::new("unlock a manager", &summary)
        };
        let mut sheet = PlanSheet::new(cluster, usize::from(width) - 4);
        let view = PlanView {
            cluster,
            plan: &outline,
            notice: None,
            is_expanded: false,
            width: sheet.width,
        };
        let layout = view.layout(usize::MAX);
        sheet.lines = [layout.head, layout.warnings, layout.body].concat();
        if let Some(error) = self.error {
            sheet.paragraph(0, &error.to_string(), Slot::Critical);
        }
        let mut keys = vec![("Enter".to_owned(), "unlock".to_owned())];
        if locked_managers(cluster).count() > 1 {
            keys.push(("Tab".to_owned(), "next locked manager".to_owned()));
        }
        let title = format!("Plan: {}", outline.title);
        let lines = sheet.lines;
        ConfirmDialog { title, width, lines, scroll: &self.scroll, prompt: None, keys }
    }
}
