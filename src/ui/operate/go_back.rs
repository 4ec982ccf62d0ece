//! Rolls back to an earlier spec, using either the engine's rollback or a spec that skep stored.

use std::sync::Arc;

use crate::{
    action::plan::{Change, PastDeploy, PastSpecs},
    cluster::{ServiceId, Subject},
    session::{Command, Token},
    ui::{
        app::{settings::Pending, workspace::Workspace},
        operate::refusals,
        popup::{Operate, Popup, VersionsBox, Waiting},
    },
};

impl Workspace<'_> {
    /// Rolls back the selected stack or services. A single service can be rolled back further than
    /// the engine's previous spec.
    pub(in crate::ui) fn roll_back(&mut self) {
        if let [Subject::Stack(name)] = self.below().chosen().as_slice()
            && !name.is_empty()
        {
            let name = Arc::clone(name);
            return self.roll_back_stack(&name);
        }
        match self.targets().as_slice() {
            [one] => self.roll_back_one(one.clone()),
            _ => self.plan_at_once(Change::Rollback),
        }
    }

    /// Requests a service's spec history, which leads to a rollback plan or a list of versions.
    pub(in crate::ui) fn roll_back_one(&mut self, id: ServiceId) {
        let token = self.read_past(&self.cluster.service_name(&id));
        self.cluster.command(Command::Versions(token, id));
    }

    /// Requests a stack's earlier deploys, which are then listed for the user to choose from.
    fn roll_back_stack(&mut self, name: &str) {
        let token = self.read_past(&format!("stack {name}"));
        let services = self.cluster.model.live().services_of(name);
        self.cluster.command(Command::PastDeploys(token, services));
    }

    fn read_past(&mut self, name: &str) -> Token {
        let token = self.cluster.token();
        let what = format!("roll back {name}");
        self.popups.push(Popup::Waiting(Waiting { token, what, verb: "Reading" }));
        self.cluster.operations.pending = Some((token, Pending::GoBack));
        token
    }

    /// Clears the pending history request and returns true if `token` identifies it.
    fn has_read_past(&mut self, token: Token) -> bool {
        if self.cluster.operations.pending.take_if(|(asked, _)| *asked == token).is_none() {
            return false;
        }
        if matches!(self.popups.last(), Some(Popup::Waiting(Waiting { token: t, .. })) if *t == token)
        {
            self.popups.pop();
        }
        true
    }

    /// Handles the response to a request for a stack's earlier deploys.
    pub(in crate::ui) fn past_deploys(
        &mut self,
        token: Token,
        read: Result<Vec<PastDeploy>, String>,
    ) {
        if !self.has_read_past(token) {
            return;
        }
        match read {
            Ok(deploys) if deploys.is_empty() => {
                self.cluster.say("no earlier deploy with different service specs is on record");
            }
            Ok(deploys) => {
                let listed = VersionsBox::of_stack(deploys, self.cluster.model.live());
                self.popups.push(Popup::Versions(Box::new(listed)));
            }
            Err(why) => self.cluster.say_until_key(why),
        }
    }

    /// Handles the response to a request for a service's spec history.
    pub(in crate::ui) fn past_specs(&mut self, token: Token, read: Result<Box<PastSpecs>, String>) {
        if !self.has_read_past(token) {
            return;
        }
        let past = match read {
            Ok(past) => *past,
            Err(why) => return self.cluster.say_until_key(why),
        };
        let ways = past.ways_back(self.cluster.model.live());
        let own = self.cluster.plan(std::slice::from_ref(&past.document), &Change::Rollback);
        if ways.iter().all(|way| way.change == Change::Rollback) {
            if own.is_empty() {
                let known =
                    past.missing.unwrap_or_else(|| "skep has no earlier spec on record".into());
                return self.cluster.say(format!("{}; {known}", refusals(&own.refused)));
            }
            return self.open_plan(own, None);
        }
        let notes = own.refused.into_iter().chain(past.missing).collect();
        self.popups.push(Popup::Versions(Box::new(VersionsBox::of_service(
            &past.document,
            ways,
            notes,
            self.cluster.model.live(),
        ))));
    }
}
