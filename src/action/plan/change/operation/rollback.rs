//! The three ways to return a service to an earlier spec.

use serde_json::Value;
use skep_cluster::{Store, UpdateState, spec::HANDOVER_LABEL};

use super::Operation;
use crate::{
    plan::change::history::restores_temporary_change,
    plan::object::{
        Document, Names, NoPreviousSpec, Profile, Refusal, Request, RolloutRole, Targets,
        command::{quote_arg, update_command},
        document::missing_references,
    },
    spec::{image::image_of, rebase::rebase},
};

fn profile(request: Request) -> Profile {
    Profile {
        names: Names::all("roll back"),
        targets: Targets::Services,
        request,
        rollout: RolloutRole::EarlierSpec,
        done_label: None,
    }
}

/// Checks that every network, secret and config in `spec` still exists.
/// Otherwise, no task could start.
fn check_references(spec: &Value, store: &Store) -> Result<(), Refusal> {
    let missing = missing_references(spec, store);
    if missing.is_empty() { Ok(()) } else { Err(Refusal::MissingReferences(missing)) }
}

/// Returns `spec` unless the service already has it.
fn if_different(spec: Value, document: &Document, message: &str) -> Result<Value, Refusal> {
    if spec == document.spec { Err(Refusal::NoEffect(message.into())) } else { Ok(spec) }
}

/// Returns the command that brings back the image that the service ran before its current one. The
/// retained tasks may no longer show that image.
fn earlier_image_command(document: &Document, store: &Store) -> String {
    let current = image_of(&document.spec).unwrap_or_default();
    let tasks = document.target.service().into_iter().flat_map(|id| store.tasks_of(id));
    let earlier = tasks.filter(|task| *task.spec.image != *current && !task.state.is_failure());
    let image = earlier.max_by_key(|task| task.created).map_or("IMAGE", |task| &task.spec.image);
    format!("skep service update {} --image {}", quote_arg(&document.name), quote_arg(image))
}

/// Asks the engine to restore the previous spec.
pub(super) struct Rollback;

impl Operation for Rollback {
    fn profile(&self) -> Profile {
        profile(Request::Rollback)
    }

    fn check(&self, document: &Document, store: &Store) -> Result<(), Refusal> {
        if document.spec["Labels"].get(HANDOVER_LABEL).is_some() {
            return Err(Refusal::NoPreviousSpec(NoPreviousSpec::Moving));
        }
        if let Some(previous) = &document.previous {
            if restores_temporary_change(previous, &document.spec) {
                let command = earlier_image_command(document, store);
                return Err(Refusal::NoPreviousSpec(NoPreviousSpec::Temporary { command }));
            }
            return check_references(previous, store);
        }
        // The engine discards the previous spec when it automatically rolls back a
        // failed update (measured).
        let service = document.target.service().and_then(|id| store.service(id));
        let state = service.and_then(|service| Some(&service.update.as_ref()?.state));
        Err(Refusal::NoPreviousSpec(match state {
            None => NoPreviousSpec::NeverUpdated,
            Some(UpdateState::RollbackStarted) => NoPreviousSpec::RollingBack,
            Some(UpdateState::RollbackCompleted | UpdateState::RollbackPaused) => {
                NoPreviousSpec::RolledBack
            }
            Some(_) => NoPreviousSpec::NotStored,
        }))
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let previous = document.previous.clone();
        let previous = previous.ok_or(Refusal::NoPreviousSpec(NoPreviousSpec::NotStored))?;
        if_different(previous, document, "nothing to roll back: the previous spec is identical")
    }

    fn command(&self, _: &Document, name: &str, _: &Value) -> String {
        format!("docker service rollback {}", quote_arg(name))
    }
}

/// Writes a spec from skep's history.
pub(super) struct Restore<'a>(pub &'a Value);

impl Operation for Restore<'_> {
    fn profile(&self) -> Profile {
        profile(Request::Update)
    }

    fn check(&self, _: &Document, store: &Store) -> Result<(), Refusal> {
        check_references(self.0, store)
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        if_different(self.0.clone(), document, "the service already has this spec")
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        update_command(document, name, after)
    }
}

/// Reverts one write and preserves any changes made since.
pub(super) struct Undo<'a> {
    pub written: &'a Value,
    pub before: &'a Value,
}

impl Operation for Undo<'_> {
    fn profile(&self) -> Profile {
        profile(Request::Update)
    }

    fn check(&self, document: &Document, store: &Store) -> Result<(), Refusal> {
        check_references(&rebase(self.written, self.before, &document.spec), store)
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        if self.written == self.before {
            return Err(Refusal::NoEffect("there is nothing to undo".into()));
        }
        let reverted = rebase(self.written, self.before, &document.spec);
        if_different(reverted, document, "the change has already been undone")
    }

    fn command(&self, document: &Document, name: &str, after: &Value) -> String {
        update_command(document, name, after)
    }
}
