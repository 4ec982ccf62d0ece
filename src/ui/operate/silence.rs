//! Adds or removes the silence of the selected problem.

use skep_action::plan::SilenceRequest;
use skep_session::StackRequest;
use skep_triage::{Problem, Severity};

use super::Operator;
use crate::popup::{Popup, prompts::silence::SilencePrompt};

impl Operator<'_> {
    /// Prompts for a silence that covers `problem`, or plans the removal of the one that does.
    pub(crate) fn toggle_silence(&mut self, problem: &Problem) {
        let store = self.cluster.model.live();
        let now = self.cluster.manager_now();
        if let Some(silence) = &problem.silence {
            match SilenceRequest::remove(&[silence.name.to_string()], store, now) {
                Ok(request) => self.plan_silence(request),
                Err(error) => self.cluster.show_warning(error.to_string()),
            }
        } else if problem.resolved_at.is_some() || problem.severity == Severity::Advice {
            self.cluster.show_toast("Only an open warning or critical problem can be silenced.");
        } else {
            self.popups.push(Popup::Silence(SilencePrompt::new(problem.silence_scope(store))));
        }
    }

    pub(crate) fn plan_silence(&mut self, request: SilenceRequest) {
        self.start(StackRequest::Silence(Box::new(request)));
    }
}
