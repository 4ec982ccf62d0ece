//! Stops a service and starts it again. The service's own spec records how to start it.

use serde_json::Value;
use skep_base::text::pluralize;
use skep_cluster::{
    Availability, Mount, NodeId, Service, Store,
    scheduling::may_run,
    spec::{
        PIN_LABEL, STOPPED_CONSTRAINT, STOPPED_LABEL, STOPPED_NODE_LABEL, UNKNOWN_NODE,
        is_stopped_spec, remove_start_pin, remove_transfer_labels, start_pin, undo_stop,
    },
    volumes::{DataLocation, SurveyQuery, VolumeUse, last_task_node, locate_data},
};

use super::Operation;
use crate::{
    plan::{
        effects::{
            Prediction, SpecUpdate, Turnover, Uptime, predict_update, running_tasks,
            scaling::running,
            volumes::{allowed_nodes, has_local_files, movable_volumes, pin_constraint},
        },
        object::{
            Document, MissingData, Names, Profile, Refusal, Request, RolloutRole, Targets,
            command::update_command, constraints::add_constraint, document::set_field,
        },
        risk::{Consequence, Starts, Warning, WarningId},
    },
    spec::Adjustment,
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
        } else if service_of(document, store).is_some_and(|service| store.has_finished(service)) {
            Err(Refusal::StartWouldRerunTask)
        } else {
            Ok(())
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let mut spec = document.spec.clone();
        // These remain if a service was started by other means during a transfer.
        remove_transfer_labels(&mut spec);
        let label = match document.replicas() {
            Some(0) => return Err(Refusal::NoEffect("already at 0 replicas".into())),
            Some(count) => {
                set_field(&mut spec, &["Mode", "Replicated", "Replicas"], 0)?;
                count.to_string()
            }
            None => {
                add_constraint(&mut spec, STOPPED_CONSTRAINT)?;
                "global".to_owned()
            }
        };
        set_field(&mut spec, &["Labels", STOPPED_LABEL], label)?;
        Ok(spec)
    }

    fn validate(
        &self,
        document: &Document,
        after: &mut Value,
        store: &Store,
    ) -> Result<Vec<Adjustment>, Refusal> {
        // A label from an earlier stop remains if the service was started by other means.
        if let Some(Value::Object(labels)) = after.get_mut("Labels") {
            labels.shift_remove(STOPPED_NODE_LABEL);
        }
        if let Some(service) = service_of(document, store)
            && document.replicas() == Some(1)
            && (movable_volumes(service).next().is_some() || has_local_files(service, store))
            && !service.is_disposable()
        {
            // The constraints can change while the service is stopped, so a pin is no record.
            let running = running_tasks(service, store).pop().and_then(|task| task.node.clone());
            let node = running.or_else(|| last_task_node(service, store));
            let node = node.as_ref().map_or(UNKNOWN_NODE, NodeId::as_str);
            set_field(after, &["Labels", STOPPED_NODE_LABEL], node)?;
        }
        Ok(Vec::new())
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        update_command(document, name, after)
    }

    fn predict(&self, update: SpecUpdate<'_>, store: &Store) -> Prediction {
        let text = "A stopped service is down until you start it.";
        let downtime =
            Warning::danger(WarningId::DownUntilStarted, text).causing(Consequence::Downtime);
        let Some(service) = service_of(update.document, store) else {
            return Prediction { warnings: vec![downtime], ..predict_update(update, store) };
        };
        // The usual prediction would report the constraint of a global service as a mistake.
        let Prediction { mut warnings, query, .. } = if service.mode.is_global() {
            let tasks = running_tasks(service, store);
            Turnover::new(service, tasks, Some(Starts::Later)).assess(store)
        } else {
            predict_update(update, store)
        };
        warnings.retain(|warning| warning.id != WarningId::AllReplicasStop);
        let tasks = running(service, store);
        if tasks > 0 {
            warnings.push(downtime);
        }
        Prediction {
            summary: match tasks {
                0 => "no tasks are running".into(),
                n => pluralize(n, "running task stops", "running tasks stop"),
            },
            warnings,
            query,
            uptime: Uptime::after_stop(service, tasks),
            restarts: tasks,
            stops: tasks,
            ..Prediction::default()
        }
    }
}

pub(super) struct Start {
    /// Whether the service is pinned to the node with its data.
    pub pins: bool,
}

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
        if !self.pins {
            remove_start_pin(&mut spec);
        }
        Ok(spec)
    }

    fn validate(
        &self,
        document: &Document,
        after: &mut Value,
        store: &Store,
    ) -> Result<Vec<Adjustment>, Refusal> {
        let Some(service) = service_of(document, store).filter(|_| self.pins) else {
            return Ok(Vec::new());
        };
        let Some(volume) = tying_mount(service) else { return Ok(Vec::new()) };
        let location = locate_data(service, store);
        // The plan is built again once the nodes have been read, which may settle the question.
        if let DataLocation::Ambiguous(nodes) = &location
            && !store.node_facts().surveys.is_empty()
        {
            let copies = VolumeUse::new(&volume.source, store).describe(nodes);
            return Err(MissingData::Ambiguous(copies).into());
        }
        let Some(id) = location.node() else { return Ok(Vec::new()) };
        let unavailable =
            |state| Refusal::from(MissingData::Unavailable { node: store.node_label(id), state });
        let node = store.node(id).ok_or_else(|| unavailable("no longer in the Swarm"))?;
        if !may_run(service, node) {
            return Err(unavailable(match node.availability {
                _ if !node.is_up() => "down",
                Availability::Drain => "drained",
                Availability::Pause => "paused",
                _ => "excluded by the constraints",
            }));
        }
        if allowed_nodes(service, store) > 1 {
            let pin = pin_constraint(node, store);
            add_constraint(after, &pin)?;
            set_field(after, &["Labels", PIN_LABEL], pin)?;
        }
        Ok(Vec::new())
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
        if let Some(service) = service_of(update.document, store)
            && self.pins
            && tying_mount(service).is_some()
            && !locate_data(service, store).node().is_some_and(|id| is_recorded(service, id, store))
        {
            let nodes = store.nodes().map(|node| node.id.clone()).collect();
            prediction.query.survey = Some(SurveyQuery { nodes, image: None });
        }
        if let (None, Some(pin)) = (start_pin(&update.document.spec), start_pin(update.after)) {
            let service = &update.document.name;
            let text = format!("{service} is pinned to the node with its data ({pin}).");
            prediction
                .warnings
                .push(Warning::note(WarningId::StartPins, text).for_service(service));
        }
        prediction
    }
}

/// Returns the mount for whose sake a start returns the service to the node with its data.
fn tying_mount(service: &Service) -> Option<&Mount> {
    let is_tied = !service.has_several_replicas() && !service.is_disposable();
    let recorded = || service.stopped_on().and(service.mounts.first());
    movable_volumes(service).find(|_| is_tied).or_else(recorded)
}

/// Returns true if the stop's record and the constraints agree on the node `id`.
fn is_recorded(service: &Service, id: &NodeId, store: &Store) -> bool {
    service.stopped_on().as_ref() == Some(id) && store.node(id).is_some_and(|n| may_run(service, n))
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
