//! The operations that wait for a response before the user sees their next step.

use std::sync::Arc;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use skep_action::plan::ShellPlan;
use skep_cluster::{ContainerId, NodeId, Subject};
use skep_session::Token;

use crate::{
    actions::ActionKind,
    popup::{
        form::FormPurpose,
        review::{ConfirmedTask, OperationReview, PruneRequest, Review},
    },
};

/// An operation that waits for the task list.
#[derive(Debug)]
pub(crate) enum Deferred {
    /// Builds a plan again and shows it, with the given notice.
    Review(Box<dyn Review>, Option<String>),
    Operation(Box<OperationReview>),
    Action(DeferredAction),
}

/// An action with the objects that were selected when its key was pressed.
#[derive(Debug)]
pub(crate) struct DeferredAction {
    pub kind: ActionKind,
    pub selection: Vec<Subject>,
    pub under_cursor: Subject,
}

/// The operation to continue with once the session responds.
#[derive(Debug)]
pub(crate) enum PendingOperation {
    /// Continues an operation on services, stacks or nodes with the result of its read.
    Operation(Box<OperationReview>),
    /// Shows the plan, with the given notice, once its lookups on the nodes have finished.
    Review(Box<dyn Review>, Option<String>),
    /// Checks a confirmed job again, and starts it.
    Task(Box<ConfirmedTask>),
    /// Lists the services whose images are outdated.
    CheckTags,
    /// Starts this operation once the tasks have loaded.
    Deferred(Deferred),
    /// Opens the spec editor.
    Edit,
    /// Opens the service form.
    Form(FormPurpose),
    /// Prompts for the new content of a config, optionally in the user's editor.
    RotateConfig {
        opens_editor: bool,
    },
    /// Lists the specs that the service or stack can be rolled back to.
    Rollback,
    /// Hands the terminal to a shell. One in a container has its plan, for a debug container.
    Shell(Option<Box<ShellPlan>>),
    /// Plans a prune of these nodes.
    Prune(PruneRequest),
    /// Lists the containers and volumes that can be added to a prune.
    MarkForPrune(PruneRequest),
    RemoveContainer(NodeId, ContainerId),
    /// Plans the removal of the named volume from one of these nodes.
    RemoveVolume(Arc<str>, Vec<NodeId>),
}

/// The requests of one cluster's operations that the session has yet to answer.
#[derive(Default)]
pub(crate) struct Pending {
    /// The read that the user is waiting for, and its purpose.
    pub(super) read: Option<(Token, PendingOperation)>,
    /// The stack plan that is waiting for its recording.
    pub(super) recording: Option<(Token, OperationReview)>,
    /// The request that a confirmed plan waits for, and the keys that were pressed since.
    pub(super) typed_ahead: Option<(Token, Vec<KeyEvent>)>,
    /// The jobs of the file browser that have not finished, including the canceled ones.
    pub(super) volume_reads: Vec<Token>,
}

impl Pending {
    /// Keeps `key` for later if a confirmed plan is being checked, and returns true in that case.
    pub fn hold_key(&mut self, key: KeyEvent) -> bool {
        let is_cancel = key.code == KeyCode::Esc
            || key.code == KeyCode::Char('c') && key.modifiers == KeyModifiers::CONTROL;
        match (&self.read, &mut self.typed_ahead) {
            (Some((awaited, _)), Some((token, keys))) if awaited == token && !is_cancel => {
                keys.push(key);
                true
            }
            _ => false,
        }
    }

    /// Takes the keys that were pressed during the request with `token`.
    pub fn take_held_keys(&mut self, token: Token) -> Vec<KeyEvent> {
        self.typed_ahead
            .take_if(|(held, _)| *held == token)
            .map(|(_, keys)| keys)
            .unwrap_or_default()
    }
}
