//! Applies an approved stack plan one write at a time, stopping at the first failure.

use std::collections::BTreeMap;

use super::{
    execute::{Executor, Outcome, StepEvent, find},
    plan::{ApprovedStack, CredentialHasher, MadeIds, ReadObject, StackObject, Step, Target},
};
use crate::{
    cluster::StackDeploy,
    keep::{DeployNote, Record},
};

impl Executor {
    /// Applies a stack plan and passes the outcome of every step to `each`.
    ///
    /// After a step fails, the remaining steps are reported as rejected without being sent. If the
    /// connection is lost, the write in flight is no longer awaited.
    pub async fn deploy(
        &self,
        approved: &ApprovedStack,
        link_over: impl Future<Output = ()>,
        mut each: impl FnMut(&Step, StepEvent),
    ) {
        tokio::pin!(link_over);
        let mut stopped =
            self.is_elsewhere(approved.plan().cluster(), &approved.plan().swarm).await;
        let (mut lost, mut made) = (false, MadeIds::default());
        let who = Some(self.who().into());
        let deploy = StackDeploy { at: jiff::Timestamp::now().into(), who };
        let plan = approved.plan();
        let (steps, mut deployed) = (plan.steps(), plan.unchanged_services(&deploy));
        let mut note = match plan.is_deploy() {
            true => self.note_deploy(&plan.stack, &deploy, &steps),
            false => None,
        };
        let (mut hasher, mut fingerprints) = (CredentialHasher::new(&plan.swarm), BTreeMap::new());
        for mut step in steps {
            if let Some(why) = &stopped {
                let outcome = Outcome::Refused(format!("nothing was sent: {why}"));
                each(&step, StepEvent::Ended(outcome));
                continue;
            }
            made.put_into(&mut step.after);
            let outcome = self.recorded(&step, &mut lost, &mut link_over, &mut each).await;
            if !matches!(outcome, Outcome::Taken { .. }) {
                stopped = Some(format!("an earlier step failed ({})", step.title()));
                continue;
            }
            note.iter_mut().for_each(DeployNote::add_done);
            let is_service = step.target.kind() == StackObject::Service.word();
            if is_service && !step.after.is_null() && plan.leaves_deployed() {
                // Read the spec back, because the plan lacks the IDs of newly created objects.
                if let ReadObject::There(now) = find(self.engine(), &step.target).await {
                    deployed.extend(now.deployed(&deploy));
                    if let Some(credentials) = step.change.credentials() {
                        let fingerprint = hasher.fingerprint(credentials, &now);
                        fingerprints.insert(now.target.id().to_owned(), fingerprint);
                    }
                }
            }
            if let Err(why) = self.note(&step, approved, &mut made).await {
                stopped = Some(why);
            }
        }
        if !fingerprints.is_empty() {
            self.keep(Record::CredentialFingerprints(fingerprints));
        }
        if stopped.is_none() {
            // Only a complete deploy can serve as a rollback target or as a drift baseline.
            self.keep(Record::Specs(deployed));
            plan.undone.clone().into_iter().for_each(|undone| self.keep(Record::Undone(undone)));
            note.into_iter().for_each(DeployNote::remove);
        }
    }

    /// Records the ID of the object that `step` created, so that services can refer to it.
    async fn note(
        &self,
        step: &Step,
        approved: &ApprovedStack,
        made: &mut MadeIds,
    ) -> Result<(), String> {
        let Target::New(kind, name) = &step.target else { return Ok(()) };
        if !step.change.is_deploy() || *kind == StackObject::Service {
            return Ok(());
        }
        match find(self.engine(), &step.target).await {
            ReadObject::There(document) => {
                // Services refer to networks by name, and to all other objects by ID.
                let recorded = match kind {
                    StackObject::Network => Some(name.as_str()),
                    kind => approved.recorded_id(*kind, name),
                };
                if let Some(recorded) = recorded {
                    made.note(recorded, document.target.id());
                }
                Ok(())
            }
            ReadObject::Gone => {
                Err(format!("{} {name} was removed after it was created", kind.word()))
            }
            ReadObject::Unreadable(why) => Err(format!("{} {name}: {why}", kind.word())),
        }
    }
}
