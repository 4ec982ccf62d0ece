//! The steps of operations that wait for the session, each with what to do next.

use std::sync::Weak;

use crossterm::event::KeyEvent;
use skep_cluster::Subject;
use skep_session::{Reply, Token};

use crate::{
    actions::ActionKind,
    operate::Operator,
    popup::{Popup, Waiting},
    state::cluster::Cluster,
};

/// A step that waits for a result. Dropping the step cancels its call.
pub(super) struct Step {
    /// The guard of the popup that waits, if there is one.
    guard: Option<Weak<()>>,
    /// Continues the operation if the result is ready, and returns true in that case.
    advance: Box<dyn FnMut(&mut Operator<'_>) -> bool + Send>,
}

impl Step {
    /// Creates a step that runs `then` once `poll` has a result, and after closing its indicator.
    pub fn new<T>(
        guard: Option<Weak<()>>,
        mut poll: impl FnMut(&mut Cluster) -> Option<T> + Send + 'static,
        then: impl FnOnce(&mut Operator<'_>, T) + Send + 'static,
    ) -> Self {
        let own_guard = guard.clone();
        let mut then = Some(then);
        let advance = move |operator: &mut Operator<'_>| {
            let Some(result) = poll(operator.cluster) else { return false };
            if let Some(guard) = &own_guard {
                operator.close_indicator(guard);
            }
            if let Some(then) = then.take() {
                then(operator, result);
            }
            true
        };
        Self { guard, advance: Box::new(advance) }
    }
}

/// An action with the objects that were selected when its key was pressed.
#[derive(Debug)]
pub(crate) struct DeferredAction {
    pub kind: ActionKind,
    pub selection: Vec<Subject>,
    pub under_cursor: Subject,
}

/// The waiting steps of one cluster's operations, and what they leave for the workspace.
#[derive(Default)]
pub(crate) struct Pending {
    pub(super) steps: Vec<Step>,
    /// The stack plan that is waiting for its recording. Only one runs at a time.
    pub(super) recording: Option<Step>,
    /// The jobs of the file browser that have not finished, including the canceled ones.
    pub(super) volume_reads: Vec<Token>,
    /// An action whose tasks have now loaded.
    pub action: Option<DeferredAction>,
    /// Set once a confirmed plan has started, to the keys that were pressed during its check.
    pub typed_ahead: Option<Vec<KeyEvent>>,
}

impl Operator<'_> {
    /// Shows `indicator` until `reply` has a result, and then continues with `then`.
    pub(super) fn wait<T: Send + 'static>(
        &mut self,
        indicator: Waiting,
        mut reply: Reply<T>,
        then: impl FnOnce(&mut Operator<'_>, T) + Send + 'static,
    ) {
        self.wait_until(indicator, move |_| reply.take(), then);
    }

    /// Continues with `then` once the tasks have loaded or have turned out to be unavailable. The
    /// services appear first, so a key can arrive while the store has no tasks yet.
    pub(crate) fn wait_for_tasks(&mut self, then: impl FnOnce(&mut Operator<'_>) + Send + 'static) {
        let poll = |cluster: &mut Cluster| cluster.model.live().is_loaded().then_some(());
        self.wait_until(Waiting::new("Reading", "the tasks"), poll, |operator, ()| then(operator));
    }

    pub(super) fn wait_until<T>(
        &mut self,
        indicator: Waiting,
        poll: impl FnMut(&mut Cluster) -> Option<T> + Send + 'static,
        then: impl FnOnce(&mut Operator<'_>, T) + Send + 'static,
    ) {
        self.pending.steps.push(Step::new(Some(indicator.guard.downgrade()), poll, then));
        self.popups.push(Popup::Waiting(indicator));
    }

    /// Closes the indicator that holds `guard`, and passes on the keys that it has held.
    fn close_indicator(&mut self, guard: &Weak<()>) {
        let is_own = |popup: &mut Popup| match popup {
            Popup::Waiting(waiting) => waiting.guard.downgrade().ptr_eq(guard),
            _ => false,
        };
        if let Some(Popup::Waiting(indicator)) = self.popups.extract_if(.., is_own).next()
            && indicator.held_keys.is_some()
        {
            self.pending.typed_ahead = indicator.held_keys;
        }
    }

    /// Continues the steps whose results have arrived, and drops those whose popups have closed.
    pub(crate) fn receive(&mut self) {
        for step in std::mem::take(&mut self.pending.steps) {
            let waiting = self.advance(step);
            self.pending.steps.extend(waiting);
        }
        if let Some(step) = self.pending.recording.take()
            && let Some(waiting) = self.advance(step)
        {
            self.pending.recording = Some(waiting);
        }
        self.receive_removals();
    }

    /// Returns `step` if it is still waiting.
    fn advance(&mut self, mut step: Step) -> Option<Step> {
        if step.guard.as_ref().is_some_and(|guard| guard.strong_count() == 0) {
            return None;
        }
        if (step.advance)(self) {
            self.cluster.dirty = true;
            return None;
        }
        Some(step)
    }
}
