//! Removes a service, network, secret or config.

use serde_json::Value;
use skep_base::text::{name_list, pluralize, shell_quote};
use skep_cluster::{Service, Store, Subject};

use super::Operation;
use crate::{
    plan::{
        effects::{Prediction, SpecUpdate, assess_removal, scaling::running, service_removed},
        object::{Document, Names, Profile, Refusal, Request, RolloutRole, Target, Targets},
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

pub(super) struct Remove;

impl Operation for Remove {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("remove"),
            targets: Targets::Objects,
            request: Request::Remove,
            rollout: RolloutRole::None,
            done_label: Some("removed"),
        }
    }

    fn check(&self, document: &Document, store: &Store) -> Result<(), Refusal> {
        if let Target::Object(StackObject::Network, id) = &document.target
            && store.network(id).is_some_and(|network| network.ingress)
        {
            return Err(Refusal::IngressNetwork);
        }
        let subject = document.target.subject();
        if matches!(subject, Subject::Service(_)) {
            return Ok(());
        }
        let mut users = store.users_of(&subject).iter().filter_map(|id| store.service(id));
        match users.next() {
            Some(first) => {
                Err(Refusal::InUse { service: first.name.to_string(), others: users.count() })
            }
            None => Ok(()),
        }
    }

    fn apply(&self, _: &Document) -> Result<Value, Refusal> {
        Ok(Value::Null)
    }

    fn command(&self, document: &Document, name: &str, _: &Value) -> String {
        format!("docker {} rm {}", document.target.kind(), shell_quote(name))
    }

    fn predict(&self, SpecUpdate { document, .. }: SpecUpdate<'_>, store: &Store) -> Prediction {
        if let Some(service) = document.target.service().and_then(|id| store.service(id)) {
            return predict_for_service(service, store);
        }
        let kind = document.target.kind();
        let mut warnings = Vec::new();
        if store.relations().is_used_by_previous_spec(document.target.id()) {
            let text = format!(
                "A service can no longer roll back, because its previous spec uses this {kind}."
            );
            warnings.push(Warning::caution(WarningId::RollbackNeedsObject, text));
        }
        // A secret can't be read back from the Swarm, and a config's source file may
        // no longer exist.
        if kind != StackObject::Network.as_str() {
            let text = format!("The {kind}'s content can't be recovered.");
            warnings.push(Warning::danger(WarningId::ContentLost, text));
        }
        Prediction { summary: "no tasks are affected".into(), warnings, ..Prediction::default() }
    }
}

fn predict_for_service(service: &Service, store: &Store) -> Prediction {
    let tasks = store.service_progress(service).running;
    let Prediction { mut warnings, query, uptime, .. } = assess_removal(&service.id, store);
    if tasks > 0 && !service.mode.is_job() {
        warnings.push(service_removed());
    }
    warnings.push(match &service.stack {
        Some(stack) => {
            let text = format!("The next deploy of stack {stack} recreates this service.");
            Warning::note(WarningId::DeployRecreatesService, text)
        }
        None => {
            let text = "Only the UI can undo this, and only until you quit it.";
            Warning::note(WarningId::UndoEndsWithSession, text)
        }
    });
    let named = service.mounts.iter().filter(|mount| mount.is_named_volume());
    let mut volumes: Vec<String> = named.map(|mount| mount.source.to_string()).collect();
    volumes.dedup();
    if !volumes.is_empty() {
        let text = format!("Volumes stay on their nodes: {}.", name_list(volumes));
        warnings.push(Warning::note(WarningId::VolumesRemain, text));
    }
    Prediction {
        summary: match tasks {
            0 => "no tasks are running".into(),
            n => pluralize(n, "running task stops", "running tasks stop"),
        },
        warnings,
        query,
        uptime,
        is_destructive: true,
        stops: running(service, store),
        ..Prediction::default()
    }
}
