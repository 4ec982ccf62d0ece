//! Rolls back to an earlier spec, using either the engine's rollback or a spec that skep stored.

use std::sync::Arc;

use crate::{
    action::plan::{Change, PastDeploy, ServiceHistory},
    cluster::{ServiceId, Subject},
    session::{Command, Token},
    ui::{
        app::{settings::PendingOperation, workspace::Workspace},
        operate::join_reasons,
        popup::{Operate, Popup, VersionsPopup, Waiting},
    },
};

impl Workspace<'_> {
    /// Rolls back the selected stack or services. A single service can be rolled back further than
    /// the engine's previous spec.
    pub(in crate::ui) fn roll_back(&mut self) {
        if let [Subject::Stack(name)] = self.view_state().action_targets().as_slice()
            && !name.is_empty()
        {
            let name = Arc::clone(name);
            return self.roll_back_stack(&name);
        }
        match self.targets().as_slice() {
            [id] => self.roll_back_service(id.clone()),
            _ => self.plan_for_selection(Change::Rollback),
        }
    }

    /// Requests a service's spec history, which leads to a rollback plan or a list of versions.
    pub(in crate::ui) fn roll_back_service(&mut self, id: ServiceId) {
        let token = self.start_history_request(&self.cluster.service_name(&id));
        self.cluster.send_command(Command::Versions(token, id));
    }

    /// Requests a stack's earlier deploys, which are then listed for the user to choose from.
    fn roll_back_stack(&mut self, name: &str) {
        let token = self.start_history_request(&format!("stack {name}"));
        let services = self.cluster.model.live().services_of(name);
        self.cluster.send_command(Command::PastDeploys(token, services));
    }

    fn start_history_request(&mut self, name: &str) -> Token {
        let token = self.cluster.new_token();
        let description = format!("roll back {name}");
        self.popups.push(Popup::Waiting(Waiting { token, description, verb: "Reading" }));
        self.cluster.operations.pending = Some((token, PendingOperation::Rollback));
        token
    }

    /// Clears the pending history request and returns true if `token` identifies it.
    fn finish_history_request(&mut self, token: Token) -> bool {
        if self.cluster.operations.pending.take_if(|(pending, _)| *pending == token).is_none() {
            return false;
        }
        if matches!(self.popups.last(), Some(Popup::Waiting(Waiting { token: t, .. })) if *t == token)
        {
            self.popups.pop();
        }
        true
    }

    /// Handles the response to a request for a stack's earlier deploys.
    pub(in crate::ui) fn handle_past_deploys(
        &mut self,
        token: Token,
        result: Result<Vec<PastDeploy>, String>,
    ) {
        if !self.finish_history_request(token) {
            return;
        }
        match result {
            Ok(deploys) if deploys.is_empty() => {
                self.cluster
                    .show_toast("no earlier deploy with different service specs is on record");
            }
            Ok(deploys) => {
                let popup = VersionsPopup::for_stack(deploys, self.cluster.model.live());
                self.popups.push(Popup::Versions(Box::new(popup)));
            }
            Err(reason) => self.cluster.show_sticky_toast(reason),
        }
    }

    /// Handles the response to a request for a service's spec history.
    pub(in crate::ui) fn handle_spec_history(
        &mut self,
        token: Token,
        result: Result<Box<ServiceHistory>, String>,
    ) {
        if !self.finish_history_request(token) {
            return;
        }
        let history = match result {
            Ok(history) => *history,
            Err(reason) => return self.cluster.show_sticky_toast(reason),
        };
        let options = history.rollback_targets(self.cluster.model.live());
        let engine_rollback =
            self.cluster.plan(std::slice::from_ref(&history.document), &Change::Rollback);
        if options.iter().all(|option| option.change.is_engine_rollback()) {
            if engine_rollback.is_empty() {
                let history_note = history
                    .incomplete_reason
                    .unwrap_or_else(|| "skep has no earlier spec on record".into());
                return self.cluster.show_toast(format!(
                    "{}; {history_note}",
                    join_reasons(&engine_rollback.skipped)
                ));
            }
            return self.open_plan(engine_rollback, None);
        }
        let notes = engine_rollback
            .skipped
            .iter()
            .map(ToString::to_string)
            .chain(history.incomplete_reason)
            .collect();
        self.popups.push(Popup::Versions(Box::new(VersionsPopup::for_service(
            &history.document,
            options,
            notes,
            self.cluster.model.live(),
        ))));
    }
}
