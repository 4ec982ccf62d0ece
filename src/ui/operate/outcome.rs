//! Handles the outcomes of writes, and reads objects back when an outcome is unknown.

use crate::{
    action::{
        follow::Phase,
        plan::{Change, ReadObject, Step, Target},
    },
    cluster::Timestamp,
    session::{Command, Outcome, Token},
    text::brief,
    ui::{
        app::{cluster::Cluster, link::LinkState, workspace::Workspace},
        popup::{Editor, Operate, Popup},
    },
};

/// The minimum interval between attempts to read back an object.
const BETWEEN_READS: std::time::Duration = std::time::Duration::from_secs(1);

impl Cluster {
    /// Reads back the targets of writes that were in flight when the connection was lost.
    pub(in crate::ui) fn read_back(&mut self) {
        let now = self.now.shifted(self.link.skew);
        let unknown: Vec<Target> = self
            .operations
            .follows
            .iter()
            .filter(|f| f.wants_reading(self.model.live(), now))
            .map(|f| f.target.clone())
            .collect();
        let again = self.operations.read_back_at.is_none_or(|at| at.age(self.now) >= BETWEEN_READS);
        if !unknown.is_empty() && self.operations.reading_back.is_none() && again {
            let token = self.token();
            self.operations.reading_back = Some(token);
            self.operations.read_back_at = Some(self.now);
            self.command(Command::ReadBack(token, unknown));
        }
    }

    /// Handles the objects that were read back.
    pub(in crate::ui) fn found(&mut self, token: Token, found: &[(Target, ReadObject)]) {
        if self.operations.reading_back.take_if(|asked| *asked == token).is_none() {
            return;
        }
        let now = self.now.shifted(self.link.skew);
        for (target, found) in found {
            for follow in self.operations.follows.iter_mut().filter(|f| f.target == *target) {
                follow.read_back(found, now);
            }
        }
    }

    /// Adds an action to the timeline. This waits for the outcome, because a rejected action
    /// changes nothing.
    pub(in crate::ui) fn note_outcome(&mut self, begun: Timestamp, step: &Step, outcome: &Outcome) {
        let came_to = match outcome {
            Outcome::Taken { .. } => String::new(),
            Outcome::Refused(why) | Outcome::Outdated(why) => {
                format!(" (rejected: {})", brief(why))
            }
            Outcome::Conflict(_) => " (not sent: changed by another update)".into(),
            Outcome::Unknown(_) => " (outcome unknown)".into(),
        };
        let object = (step.target.subject(), &*step.name);
        let said = format!("{}{came_to}", step.title());
        self.model.live_mut().note_action(begun, object, said, &self.settings.who);
    }

    fn sending(&self, target: &Target) -> Option<usize> {
        self.operations
            .follows
            .iter()
            .rposition(|f| f.target == *target && f.phase == Phase::Sending)
    }

    /// Reports that a write is missing from the audit file, both as a toast and next to the action.
    pub(in crate::ui) fn unrecorded(&mut self, target: &Target, why: &str) {
        let said = format!("not recorded in the audit file: {why}");
        let operations = &mut self.operations;
        if let Some(one) = operations.stacks.iter_mut().find(|one| one.follow.expects(target)) {
            one.follow.unrecorded = Some(said.clone());
        } else if let Some(follow) = operations.follows.iter_mut().rfind(|f| f.target == *target) {
            follow.unrecorded = Some(said.clone());
        }
        self.say(said);
    }
}

impl Workspace<'_> {
    /// Handles the outcome of one step of a plan.
    pub(in crate::ui) fn outcome(&mut self, target: &Target, outcome: Outcome) {
        let Some(at) = self.cluster.sending(target) else {
            return self.stack_outcome(target, outcome);
        };
        let follow = &self.cluster.operations.follows[at];
        let (begun, step) = (follow.begun, follow.step().clone());
        self.cluster.note_outcome(begun, &step, &outcome);
        match outcome {
            Outcome::Taken { version, warnings } => {
                self.cluster.operations.follows[at].sent(version);
                if !warnings.is_empty() {
                    self.cluster.say_until_key(warnings.join("; "));
                }
            }
            Outcome::Refused(why) | Outcome::Outdated(why) => {
                self.cluster.operations.follows[at].phase = Phase::Failed(why);
            }
            Outcome::Unknown(why) => {
                self.cluster.operations.follows[at].phase = Phase::unknown(why);
                // The connection may have been restored before the write timed out.
                if matches!(self.cluster.link.state, LinkState::Live { .. }) {
                    self.cluster.read_back();
                }
            }
            Outcome::Conflict(document) => {
                let follow = self.cluster.operations.follows.remove(at);
                let change = follow.step().change_again(&document);
                let plan = self.cluster.plan(std::slice::from_ref(&document), &change);
                let notice = format!(
                    "{} has changed since it was read, so nothing was applied. New plan:",
                    follow.name
                );
                if plan.is_empty() {
                    self.cluster.say_until_key(format!(
                        "{notice} nothing left to do ({})",
                        super::refusals(&plan.refused)
                    ));
                } else {
                    // Reopen the editor below the plan so that the user does not have to retype
                    // the edit.
                    if let Change::Spec(edited) = change {
                        let editor = Editor::resume(*document, *edited);
                        self.popups.push(Popup::Editor(Box::new(editor)));
                    }
                    self.open_plan(plan, Some(notice));
                }
            }
        }
    }
}
