//! The plan for rotating a join token.

use std::sync::Arc;

use crossterm::event::KeyEvent;

use crate::{
    action::plan::{ApprovedSwarmChange, Severity, TokenRotation},
    cluster::JoinRole,
    grant::WriteGrant,
    ui::{
        app::cluster::Cluster,
        popup::{
            plan::{ConfirmDialog, ConfirmError, ConfirmPrompt, PlanSheet, PlanText},
            scroll::Scroll,
        },
    },
};

#[derive(Debug)]
pub(super) struct RotateDialog {
    plan: TokenRotation,
    pub prompt: ConfirmPrompt,
    scroll: Scroll,
}

impl RotateDialog {
    pub fn new(grant: &WriteGrant, swarm: Arc<str>, role: JoinRole) -> Self {
        let plan = TokenRotation::new(grant, swarm, role);
        let prompt = ConfirmPrompt { verb: "rotate", ..ConfirmPrompt::new(plan.confirm.clone()) };
        Self { plan, prompt, scroll: Scroll::default() }
    }

    /// Handles a key, and returns the change if the key confirms it.
    pub fn key(&mut self, key: &KeyEvent, cluster: &Cluster) -> Option<ApprovedSwarmChange> {
        let act = self.prompt.action_for(key, cluster);
        let confirmation = self.prompt.key(key, act, cluster, &mut self.scroll)?;
        let approved = self.plan.approve(cluster.settings.grant.as_ref()?, &confirmation);
        self.prompt.error = approved.is_err().then_some(ConfirmError::Mismatch);
        approved.ok()
    }

    pub fn content(&self, cluster: &Cluster, width: u16) -> ConfirmDialog<'_> {
        let command = self.plan.change().command();
        let warning = "The old token stops working at once, and can't be restored. Update any \
                       script that uses it.";
        let text = PlanText {
            summary: "→ Nodes that have already joined are not affected.".into(),
            warnings: vec![(Severity::Caution, warning.into())],
            commands: vec![command.as_str()],
            ..PlanText::default()
        };
        ConfirmDialog {
            title: format!("Plan: {}", self.plan.change().title()),
            width,
            lines: PlanSheet::layout(cluster, usize::from(width) - 4, &text, |_| {}),
            scroll: &self.scroll,
            prompt: Some(&self.prompt),
            keys: Vec::new(),
        }
    }
}
