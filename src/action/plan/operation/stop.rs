//! Stops a service and starts it again. The service's own spec records how to start it.

use serde_json::Value;

use super::{Names, Operation, Profile, Request, RolloutRole, Targets};
use crate::{
    action::plan::{
        Document, Refusal, Risk,
        command::update_command,
        document::set_field,
        effects::{Prediction, SpecUpdate, predict_update, reruns::has_finished, scaling::running},
    },
    cluster::{
        Service, Store,
        spec::{STOPPED_CONSTRAINT, STOPPED_LABEL, is_stopped_spec, items, undo_stop},
    },
    text::pluralize,
};

pub(super) struct Stop;

impl Operation for Stop {
    fn profile(&self) -> Profile {
        profile("stop", Some("stopped"))
    }

    fn check(&self, document: &Document, store: &Store) -> Result<(), Refusal> {
        let mode = &document.spec["Mode"];
        if is_stopped_spec(&document.spec) {
            Err(Refusal::NoEffect("already stopped".into()))
        } else if mode.get("ReplicatedJob").or(mode.get("GlobalJob")).is_some() {
            Err(Refusal::StartWouldRerunJob)
        } else if service_of(document, store).is_some_and(|service| has_finished(service, store)) {
            Err(Refusal::StartWouldRerunTask)
        } else {
            Ok(())
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let mut spec = document.spec.clone();
        let label = match document.replicas() {
            Some(0) => return Err(Refusal::NoEffect("already at 0 replicas".into())),
            Some(count) => {
                set_field(&mut spec, &["Mode", "Replicated", "Replicas"], 0)?;
                count.to_string()
            }
            None => {
                let mut constraints =
                    items(&spec["TaskTemplate"]["Placement"]["Constraints"]).to_vec();
                constraints.push(STOPPED_CONSTRAINT.into());
                set_field(&mut spec, &["TaskTemplate", "Placement", "Constraints"], constraints)?;
                "global".to_owned()
            }
        };
        set_field(&mut spec, &["Labels", STOPPED_LABEL], label)?;
        Ok(spec)
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        update_command(document, name, after)
    }

    fn predict(&self, update: SpecUpdate<'_>, store: &Store) -> Prediction {
        let Some(service) = service_of(update.document, store) else {
            let risks = vec![Risk::DownUntilStarted];
            return Prediction { risks, ..predict_update(update, store) };
        };
        // The usual prediction would report the constraint of a global service as a mistake.
        let mut risks = match service.mode.is_global() {
            true => Vec::new(),
            false => predict_update(update, store).risks,
        };
        risks.retain(|risk| *risk != Risk::AllReplicasStop);
        let tasks = running(service, store);
        risks.extend((tasks > 0).then_some(Risk::DownUntilStarted));
        Prediction {
            summary: match tasks {
                0 => "no tasks are running".into(),
                n => pluralize(n, "running task stops", "running tasks stop"),
            },
            risks,
            restarts: tasks,
            stops: tasks,
            ..Prediction::default()
        }
    }
}

pub(super) struct Start;

impl Operation for Start {
    fn profile(&self) -> Profile {
        profile("start", None)
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        if !is_stopped_spec(&document.spec) {
            return Err(match document.replicas() {
                Some(0) => Refusal::UnknownReplicas,
                _ => Refusal::NoEffect("not stopped".into()),
            });
        }
        let mut spec = document.spec.clone();
        undo_stop(&mut spec);
        Ok(spec)
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        update_command(document, name, after)
    }

    fn predict(&self, update: SpecUpdate<'_>, store: &Store) -> Prediction {
        let mut prediction = predict_update(update, store);
        if update.document.replicas().is_none() {
            let tasks = update.desired_tasks(store);
            prediction.summary = pluralize(tasks, "task starts", "tasks start");
        }
        prediction
    }
}

fn profile(name: &'static str, done_label: Option<&'static str>) -> Profile {
    Profile {
        names: Names::all(name),
        targets: Targets::Services,
        request: Request::Update,
        rollout: RolloutRole::None,
        done_label,
    }
}

fn service_of<'s>(document: &Document, store: &'s Store) -> Option<&'s Service> {
    store.service(document.target.service()?)
}
