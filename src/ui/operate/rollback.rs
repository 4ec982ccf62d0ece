//! Rolls back to an earlier spec, using either the engine's rollback or a spec that skep stored.

use skep_action::plan::{Change, PastDeploy, Plan, ServiceHistory, Targets};
use skep_cluster::Subject;
use skep_session::{
    Session,
    lifecycle::{ChangeRequest, Intent, Scope, join_reasons},
};
use skep_triage::Problem;

use crate::{
    operate::{MAX_REASONS, Operator},
    popup::{Popup, VersionsPopup, Waiting},
};

impl Operator<'_> {
    /// Rolls back the selected stack or services. A single service can be rolled back further than
    /// the engine's previous spec.
    pub(crate) fn roll_back(&mut self, selection: &[Subject]) {
        match (selection, self.services(selection).as_slice()) {
            ([Subject::Stack(name)], _) if !name.is_empty() => {
                let indicator = Waiting::new("Reading", format!("roll back stack {name}"));
                let services = self.cluster.model.live().services_of(name);
                let deploys = self.cluster.call(Session::past_deploys, services);
                self.wait(indicator, deploys, |operator, deploys| operator.offer_deploys(deploys));
            }
            (_, [id]) => {
                let description = format!("roll back {}", self.cluster.service_name(id));
                let history = self.cluster.call(Session::versions, id.clone());
                self.wait(Waiting::new("Reading", description), history, |operator, history| {
                    match history {
                        Ok(history) => operator.offer_versions(*history),
                        Err(reason) => operator.cluster.show_sticky_toast(reason),
                    }
                });
            }
            _ => {
                if let Some(scope) = self.scope(selection, Targets::Services) {
                    self.start(ChangeRequest::new(scope, Intent::RollBack));
                }
            }
        }
    }

    fn offer_deploys(&mut self, result: Result<Vec<PastDeploy>, String>) {
        match result {
            Ok(deploys) if deploys.is_empty() => {
                self.cluster
                    .show_toast("No earlier deploy with different service specs is on record.");
            }
            Ok(deploys) => {
                let popup = VersionsPopup::for_stack(deploys, self.cluster.model.live());
                self.popups.push(Popup::Versions(Box::new(popup)));
            }
            Err(reason) => self.cluster.show_sticky_toast(reason),
        }
    }

    /// Shows the plan for the previous spec if that is the obvious choice, or else all versions.
    fn offer_versions(&mut self, history: ServiceHistory) {
        let options = history.rollback_targets(self.cluster.model.live());
        let documents = std::slice::from_ref(&history.document);
        let engine_rollback =
            Plan::new(self.cluster.no, documents, &Change::Rollback, self.cluster.model.live());
        if options.iter().all(|option| option.change.is_engine_rollback()) {
            if engine_rollback.is_empty() {
                let history_note = history
                    .incomplete_reason
                    .unwrap_or_else(|| "skep has no earlier spec on record".into());
                return self.cluster.show_toast(format!(
                    "{}; {history_note}",
                    join_reasons(&engine_rollback.skipped, MAX_REASONS)
                ));
            }
            return self.plan_document(history.document, Change::Rollback);
        }
        let notes = engine_rollback
            .skipped
            .iter()
            .map(ToString::to_string)
            .chain(history.incomplete_reason)
            .collect();
        let store = self.cluster.model.live();
        let versions = VersionsPopup::for_service(&history.document, options, notes, store);
        let needs_older_spec =
            self.cluster.active_problems().flat_map(Problem::with_related).any(|p| {
                p.needs_older_spec && p.subject.service() == history.document.target.service()
            });
        if versions.recommends_previous_spec() && !needs_older_spec && !engine_rollback.is_empty() {
            let request =
                ChangeRequest::new(Scope::Document(history.document.into()), Change::Rollback);
            let mut review = self.new_operation(request);
            review.versions = Some(versions.into());
            self.resume(review);
        } else {
            self.popups.push(Popup::Versions(versions.into()))
        }
    }
}
