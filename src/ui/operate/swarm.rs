//! Opens the Swarm page, keeps it current and reports the results of its changes.

use skep_action::plan::{ApprovedSwarmChange, Outcome, SwarmChange, SwarmReport};
use skep_session::Command;

use super::Operator;
use crate::popup::{Popup, SwarmPopup};

impl Operator<'_> {
    pub(crate) fn open_swarm(&mut self) {
        self.popups.push(Popup::Swarm(Box::default()));
        self.reload_swarm();
    }

    fn swarm_popup(&mut self) -> Option<&mut SwarmPopup> {
        self.popups.iter_mut().find_map(|popup| match popup {
            Popup::Swarm(swarm) => Some(&mut **swarm),
            _ => None,
        })
    }

    /// Reads the Swarm's settings again if its page is open.
    pub(crate) fn reload_swarm(&mut self) {
        for popup in &mut *self.popups {
            if let Popup::Swarm(swarm) = popup {
                swarm.reload(self.cluster);
            }
        }
    }

    /// Sends an approved change, and shows its progress on the Swarm page.
    pub(crate) fn change_swarm(&mut self, approved: ApprovedSwarmChange) {
        if let Some(popup) = self.swarm_popup() {
            popup.show_progress(&approved);
        }
        self.cluster.send_command(Command::ChangeSwarm(Box::new(approved)));
    }

    pub(crate) fn handle_swarm_report(&mut self, report: SwarmReport) {
        let SwarmReport { change, outcome, audit_error } = report;
        let is_applied = matches!(outcome, Outcome::Applied { .. });
        let title = change.title();
        let message = match (outcome, &change) {
            (Outcome::Applied { .. }, SwarmChange::RotateToken { role, .. }) => {
                format!("Rotated the {} join token.", role.as_str())
            }
            (Outcome::Applied { warnings, .. }, SwarmChange::Unlock { endpoint, .. }) => {
                self.cluster.send_command(Command::Retry);
                format!("Unlocked {endpoint}. {}", warnings.join(" "))
            }
            (Outcome::Rejected(reason) | Outcome::Outdated(reason), _) => {
                format!("Can't {title}: {reason}")
            }
            (Outcome::Conflict(_), _) => format!("Can't {title}: the Swarm has changed"),
            (Outcome::Unknown(reason), _) => {
                format!("The request to {title} has an unknown result: {reason}")
            }
        };
        match self.swarm_popup() {
            Some(popup) => popup.show_result(message, is_applied),
            None if is_applied => self.cluster.show_toast(message),
            None => self.cluster.show_sticky_toast(message),
        }
        if let Some(error) = audit_error {
            self.cluster.show_warning(format!("Not recorded in the audit log: {error}"));
        }
        self.reload_swarm();
    }
}
