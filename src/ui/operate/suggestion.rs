//! Starts the operation that a plan or a problem recommends.

use skep_action::plan::{Change, NodeChange, ScaleTo, Suggestion, UpdateFlags};
use skep_cluster::{Availability, Subject};
use skep_session::lifecycle::Intent;
use skep_triage::Fix;

use super::Operator;
use crate::popup::prompts::transfer::TransferKind;

impl Operator<'_> {
    /// Shows the plan of `fix`.
    pub(crate) fn plan_fix(&mut self, fix: &Fix) {
        let change = match fix {
            Fix::Rollback(id) => {
                return self.read_and_plan(vec![id.clone().into()], Intent::RollBack);
            }
            Fix::Restart(_) => Change::Force,
            Fix::Scale(_, replicas) => Change::Scale(ScaleTo::Exactly(*replicas)),
            Fix::Start(_) => Change::Start,
            Fix::Activate(_) => Change::Node(NodeChange::Availability(Availability::Active)),
            Fix::Update(id, setting) => {
                let flags = UpdateFlags::from_pairs(&setting.flags());
                return self.read_and_plan(vec![id.clone().into()], Intent::Flags(flags));
            }
        };
        self.plan(&[fix.subject()], change);
    }

    pub(crate) fn follow(&mut self, suggestion: &Suggestion) {
        match suggestion {
            Suggestion::CopyImage(image) => self.prompt_for_image_copy(Some(image)),
            Suggestion::Move(name) => {
                let service = self.cluster.model.live().service_by_name(name);
                let selection = Vec::from_iter(service.map(|s| Subject::Service(s.id.clone())));
                self.prompt_for_transfer(TransferKind::Move, &selection);
            }
        }
    }
}
