//! Creates a service outside a stack.

use serde_json::Value;
use skep_cluster::{Store, Subject, spec::select};

use super::Operation;
use crate::{
    plan::{
        effects::{Prediction, SpecUpdate, predict_new_service, predict_update},
        object::{
            Document, Names, Profile, Refusal, Request, RolloutRole, Targets,
            command::create_command,
        },
        risk::{Warning, WarningId},
    },
    spec::{
        Adjustment, StackObject,
        validate::{check_edit, check_name},
    },
};

/// Holds the spec. The document that the plan starts from has a `Target::New` and an empty spec.
pub(super) struct Create<'a>(pub &'a Value);

impl Operation for Create<'_> {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("create"),
            targets: Targets::Services,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label: None,
        }
    }

    fn check(&self, document: &Document, store: &Store) -> Result<(), Refusal> {
        // The engine compares names without regard to case.
        if store.services().any(|service| service.name.eq_ignore_ascii_case(&document.name)) {
            return Err(Refusal::ServiceExists);
        }
        check_name(StackObject::Service, &document.name).map_or(Ok(()), |error| Err(error.into()))
    }

    fn apply(&self, _: &Document) -> Result<Value, Refusal> {
        Ok(self.0.clone())
    }

    fn command(&self, _: &Document, name: &str, after: &Value) -> String {
        create_command(name, after)
    }

    fn validate(
        &self,
        document: &Document,
        after: &mut Value,
        store: &Store,
    ) -> Result<Vec<Adjustment>, Refusal> {
        Ok(check_edit(after, &document.spec, store)?)
    }

    fn predict(&self, update: SpecUpdate<'_>, store: &Store) -> Prediction {
        let mut prediction = predict_new_service(update.after, "", &[], store);
        prediction.warnings.extend(shared_volumes(update.after, store));
        prediction.absorb(predict_update(update, store));
        prediction
    }
}

/// Warns about each volume that the new service can write to and that another service mounts.
fn shared_volumes(spec: &Value, store: &Store) -> Vec<Warning> {
    let mounts = select(spec, "TaskTemplate.ContainerSpec.Mounts.*").into_iter();
    let writable = mounts.filter(|mount| mount["Type"] == "volume" && mount["ReadOnly"] != true);
    let warning = |mount: &Value| {
        let volume = mount["Source"].as_str()?;
        let subject = Subject::Volume(volume.into());
        let service = &store.service(store.users_of(&subject).first()?)?.name;
        let text = format!(
            "This service can change the data of {service}. Both mount the volume {volume}."
        );
        Some(Warning::caution(WarningId::VolumeShared, text))
    };
    writable.filter_map(warning).collect()
}
