//! Acknowledges, mutes or silences the selected problem, or takes that back.

use skep_action::plan::SilenceRequest;
use skep_session::StackRequest;
use skep_triage::{Problem, Quiet};

use super::Operator;
use crate::{
    actions::ActionKind,
    popup::{Popup, prompts::silence::SilencePrompt},
};

impl Operator<'_> {
    /// Takes back what `act` has done to `problem`, or else opens the prompt with its answers.
    pub(crate) fn toggle_suppression(&mut self, act: ActionKind, problem: Box<Problem>) {
        match (act, problem.suppression, &problem.silence) {
            _ if problem.resolved_at.is_some() => {
                self.cluster.show_toast("This problem is already resolved.");
            }
            (ActionKind::Silence, _, Some(silence)) => {
                let names = [silence.name.to_string()];
                let now = self.cluster.manager_now();
                match SilenceRequest::remove(&names, self.cluster.model.live(), now) {
                    Ok(request) => self.plan_silence(request),
                    Err(error) => self.cluster.show_warning(error.to_string()),
                }
            }
            (ActionKind::Acknowledge, Some(_), _)
            | (ActionKind::Mute, Some(Quiet::Muted(_)), _) => {
                self.suppress(&problem, None);
            }
            _ => self.popups.push(Popup::Silence(SilencePrompt::new(act, problem))),
        }
    }

    /// Sets how `problem` is suppressed for this user.
    pub(crate) fn suppress(&mut self, problem: &Problem, quiet: Option<Quiet>) {
        let state = match quiet {
            None => "no longer acknowledged or muted".to_owned(),
            Some(Quiet::Acknowledged) => "acknowledged until it changes".to_owned(),
            Some(Quiet::Muted(until)) => {
                format!("muted for you until {}", until.format_time_or_date(self.cluster.model.now))
            }
        };
        self.cluster.model.observer.suppress(problem, quiet);
        self.cluster.show_toast(format!("{}: {state}", problem.object));
    }

    pub(crate) fn plan_silence(&mut self, request: SilenceRequest) {
        self.start(StackRequest::Silence(Box::new(request)));
    }
}
