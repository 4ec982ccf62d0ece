//! The state of actions in progress and their pending requests.

use crate::{
    action::{
        follow::{Follow, StackFollow},
        plan::{OwnPolicy, ShellPlan, replaces_own},
    },
    cluster::{Store, Timestamp},
    session::{StackRequest, Token},
    ui::{
        app::settings::{Pending, StackWish},
        operate::report::PendingReport,
    },
};

/// A deploy, removal or rollback of a stack, with the request that it was planned from.
pub(in crate::ui) struct StackUnderWay {
    pub follow: StackFollow,
    /// Used to plan again after a conflict.
    pub request: StackRequest,
    /// The original update policies of the services in a canary rollout.
    pub policies: Vec<OwnPolicy>,
}

impl StackUnderWay {
    /// Returns true if the whole deploy can be rolled back, which requires a failure or a canary
    /// rollout.
    fn can_be_undone(&self) -> bool {
        use StackRequest::{Removal, Removed, WayBack};
        !matches!(self.request, WayBack(..) | Removal(_) | Removed(_))
            && self.follow.to_undo().is_some()
    }

    /// Returns the original policies of the services that still have the canary policy.
    pub fn careful_services(&self, store: &Store) -> Vec<OwnPolicy> {
        let is_so = |one: &&OwnPolicy| {
            let service = store.service(&one.service);
            service.is_some_and(|service| replaces_own(&service.update_config, &one.policy))
        };
        self.policies.iter().filter(is_so).cloned().collect()
    }
}

/// The actions in progress and their pending requests.
#[derive(Default)]
pub(in crate::ui) struct Operations {
    /// The tracked actions on individual objects.
    pub follows: Vec<Follow>,
    /// The revision of the services that was last searched for canary rollouts.
    pub searched: u64,
    /// The tracked actions on stacks.
    pub stacks: Vec<StackUnderWay>,
    /// The stack plan that is waiting for its recording.
    pub stack_plan: Option<(Token, StackWish)>,
    /// The pending request for documents, and its purpose.
    pub pending: Option<(Token, Pending)>,
    /// The pending request that determines whether a write was applied.
    pub reading_back: Option<Token>,
    pub read_back_at: Option<Timestamp>,
    /// The shell that is being started.
    pub shell: Option<(Token, ShellPlan)>,
    /// The incident report that is waiting for logs.
    pub report: Option<PendingReport>,
}

impl Operations {
    /// Returns true if there are no actions to show.
    pub fn is_empty(&self) -> bool {
        self.follows.is_empty() && self.stacks.is_empty()
    }

    /// Returns all tracked services and nodes, including the services of stacks.
    pub fn all(&self) -> impl Iterator<Item = &Follow> {
        self.follows.iter().chain(self.stacks.iter().flat_map(|one| &one.follow.services))
    }

    /// Returns the most recent removal of a service that has not been recreated.
    pub fn removed(&self, store: &Store) -> Option<&Follow> {
        let is_gone =
            |one: &&Follow| one.has_removed_service() && store.service_named(&one.name).is_none();
        self.follows.iter().rev().find(is_gone)
    }

    /// Returns the most recent deploy that can be rolled back as a whole.
    pub fn stack_to_undo(&self) -> Option<&StackUnderWay> {
        self.stacks.iter().rev().find(|one| one.can_be_undone())
    }

    /// Returns the name of the stack whose deploy failed and can be rolled back as a whole.
    pub fn failed_stack(&self) -> Option<&str> {
        let failed = self.stack_to_undo().filter(|one| one.follow.has_trouble())?;
        Some(&failed.follow.stack)
    }

    /// Returns the most recent deploy whose services still have the canary policy, with their
    /// original policies.
    pub fn careful_stack(&self, store: &Store) -> Option<(&StackUnderWay, Vec<OwnPolicy>)> {
        let sent = self.stacks.iter().rev().filter(|one| one.follow.is_sent());
        let mut careful = sent.map(|one| (one, one.careful_services(store)));
        careful.find(|(_, policies)| !policies.is_empty())
    }
}
