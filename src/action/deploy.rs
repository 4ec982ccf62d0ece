//! Applies an approved stack plan one write at a time, stopping at the first failure.

use std::collections::BTreeMap;

use skep_cluster::{StackDeploy, spec::CurrentSpec};
use skep_state::{DeployProgressFile, Record};

use super::{
    execute::{Executor, Outcome, StepEvent, find},
    follow::is_intact,
    plan::{ApprovedStack, CreatedIds, CredentialHasher, ReadBack, Step, Target},
};
use crate::spec::StackObject;

/// The reason why the ID of a newly created object is unknown.
#[derive(Debug, thiserror::Error)]
enum MissingObject {
    #[error("{kind} {1} was removed after it was created", kind = .0.as_str())]
    Removed(StackObject, String),
    #[error("{kind} {1}: {2}", kind = .0.as_str())]
    Unreadable(StackObject, String, String),
}

fn writes_service_spec(step: &Step) -> bool {
    step.target.kind() == StackObject::Service.as_str() && !step.after.is_null()
}

impl Executor {
    /// Applies a stack plan and passes the outcome of every step to `on_event`.
    ///
    /// After a step fails, the remaining steps are reported as rejected without being sent. If the
    /// connection is lost, the write in flight is no longer awaited.
    pub async fn deploy(
        &self,
        approved: &ApprovedStack,
        disconnected: impl Future<Output = ()>,
        mut on_event: impl FnMut(&Step, StepEvent),
    ) {
        tokio::pin!(disconnected);
        let mut stop_reason =
            self.cluster_mismatch(approved.plan().cluster(), &approved.plan().swarm).await;
        let mut is_disconnected = false;
        let mut created_ids = CreatedIds::default();

        let user = Some(self.user().into());
        let deploy = StackDeploy { at: jiff::Timestamp::now().into(), who: user };
        let plan = approved.plan();
        let (earlier_steps, steps) = approved.split_steps();
        let mut deployed = plan.unchanged_services(&deploy);

        // The steps of this stage may refer to objects that earlier stages have created.
        for step in &earlier_steps {
            if let Err(error) = self.record_created_id(step, approved, &mut created_ids).await {
                stop_reason.get_or_insert(error.to_string());
            }
        }

        // The marker records how far the deploy got, in case skep dies. It starts after the checks
        // of secrets, because a deploy that fails one of them leaves the stack as it was.
        let all_steps = plan.steps();
        let is_last_stage = earlier_steps.len() + steps.len() == all_steps.len();
        let first_change = all_steps.iter().take_while(|step| step.is_secret_check()).count();
        let mut applied = earlier_steps.len();
        let start_marker = |applied: usize| {
            if !plan.is_deploy() {
                return None;
            }
            self.mark_deploy_started(&plan.stack, &deploy, &all_steps, applied)
        };
        let mut marker = if applied >= first_change { start_marker(applied) } else { None };

        let mut hasher = CredentialHasher::new(&plan.swarm);
        let mut fingerprints = BTreeMap::new();
        for mut step in steps {
            if let Some(reason) = &stop_reason {
                let outcome = Outcome::Rejected(format!("nothing was sent: {reason}"));
                on_event(&step, StepEvent::Finished(outcome));
                continue;
            }

            created_ids.resolve_in(&mut step.after);
            let outcome = self
                .apply_and_audit(&step, &mut is_disconnected, &mut disconnected, &mut on_event)
                .await;
            let Outcome::Applied { version, .. } = outcome else {
                stop_reason = Some(format!("an earlier step failed ({})", step.title()));
                continue;
            };

            applied += 1;
            if applied == first_change {
                marker = start_marker(applied);
            } else if let Some(marker) = &mut marker {
                marker.record_write();
            }

            if writes_service_spec(&step) && plan.is_new_deploy() {
                // Use the engine's spec, because the plan lacks the IDs of newly created objects.
                if let Some(current) = self.written_object(&step, version).await {
                    deployed.extend(current.to_deploy_record(&deploy));
                    if let Some(credentials) = step.change.credentials() {
                        let fingerprint = hasher.fingerprint(credentials, &current);
                        fingerprints.insert(current.target.id().to_owned(), fingerprint);
                    }
                }
            }
            if let Err(error) = self.record_created_id(&step, approved, &mut created_ids).await {
                stop_reason = Some(error.to_string());
            }
        }

        if !fingerprints.is_empty() {
            self.persist(Record::CredentialFingerprints(fingerprints));
        }

        if stop_reason.is_none() && !is_last_stage {
            // The deploy counts as running for as long as its marker is open.
            approved.hold(marker);
        } else if stop_reason.is_none() {
            if plan.is_new_deploy() {
                deployed.extend(self.read_intact_specs(&earlier_steps, &deploy).await);
            }
            // Only a complete deploy can serve as a rollback target or as a drift baseline.
            self.persist(Record::Specs(deployed));
            plan.undone.clone().into_iter().for_each(|undone| self.persist(Record::Undone(undone)));
            marker.into_iter().for_each(DeployProgressFile::remove);
        }
    }

    /// Returns the records of the services that still have the spec that one of `steps` wrote.
    /// Someone else may have changed a service while the deploy was waiting.
    async fn read_intact_specs(&self, steps: &[Step], deploy: &StackDeploy) -> Vec<CurrentSpec> {
        let mut records = Vec::new();
        for step in steps.iter().filter(|step| writes_service_spec(step)) {
            if let ReadBack::Found(current) = find(self.engine(), &step.target).await
                && is_intact(step, &current.spec)
            {
                records.extend(current.to_deploy_record(deploy));
            }
        }
        records
    }

    /// Records the ID of the object that `step` created, so that services can refer to it.
    async fn record_created_id(
        &self,
        step: &Step,
        approved: &ApprovedStack,
        created_ids: &mut CreatedIds,
    ) -> Result<(), MissingObject> {
        let Target::New(kind, name) = &step.target else { return Ok(()) };
        if !step.change.is_deploy() || *kind == StackObject::Service {
            return Ok(());
        }
        match find(self.engine(), &step.target).await {
            ReadBack::Found(document) => {
                // Services refer to networks by name, and to all other objects by ID.
                let recorded = match kind {
                    StackObject::Network => Some(name.as_str()),
                    kind => approved.placeholder_id(*kind, name),
                };
                if let Some(recorded) = recorded {
                    created_ids.insert(recorded, document.target.id());
                }
                Ok(())
            }
            ReadBack::NotFound => Err(MissingObject::Removed(*kind, name.clone())),
            ReadBack::Unreadable(reason) => {
                Err(MissingObject::Unreadable(*kind, name.clone(), reason))
            }
        }
    }
}
