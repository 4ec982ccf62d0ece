//! Predicts the effect of removing a service, network, secret or config.

use super::{Prediction, running};
use crate::{
    action::plan::{Document, Risk, StackObject, Target},
    cluster::{Service, Store, Subject},
    text::{count, quote},
};

/// Returns the reason to reject the removal: the object is in use, or it is the ingress network.
pub(in crate::action::plan) fn refuses(document: &Document, store: &Store) -> Option<String> {
    if let Target::Object(StackObject::Network, id) = &document.target
        && store.network(id).is_some_and(|network| network.ingress)
    {
        return Some("published ports need the ingress network".into());
    }
    let subject = document.target.subject();
    if matches!(subject, Subject::Service(_)) {
        return None;
    }
    let users = store.users_of(&subject).iter().filter_map(|id| store.service(id));
    let names: Vec<&str> = users.map(|service| &*service.name).collect();
    match names.as_slice() {
        [] => None,
        [name] => Some(format!("service {name} uses it")),
        [first, rest @ ..] => Some(format!("services {first} and {} more use it", rest.len())),
    }
}

pub(super) fn predict(document: &Document, store: &Store) -> Prediction {
    if let Some(service) = document.target.service().and_then(|id| store.service(id)) {
        return predict_for_service(service, store);
    }
    let kind = document.target.kind();
    let mut risks = Vec::new();
    if store.relations().is_named_before(document.target.id()) {
        risks.push(Risk::RollbackNeedsObject { kind });
    }
    // A secret can't be read back from the Swarm, and a config's source file may no longer exist.
    if kind != StackObject::Network.word() {
        risks.push(Risk::ContentLost { kind });
    }
    Prediction { summary: "no tasks are affected".into(), risks, ..Prediction::default() }
}

fn predict_for_service(service: &Service, store: &Store) -> Prediction {
    let tasks = store.missing(service).running;
    let mut risks = Vec::new();
    if tasks > 0 && !service.mode.is_job() {
        risks.push(Risk::ServiceRemoved);
    }
    risks.push(match &service.stack {
        Some(stack) => Risk::DeployRecreatesService { stack: stack.to_string() },
        None => Risk::UndoEndsWithSession,
    });
    let named = service.mounts.iter().filter(|mount| mount.is_named_volume());
    let mut volumes: Vec<String> = named.map(|mount| mount.source.to_string()).collect();
    volumes.dedup();
    if !volumes.is_empty() {
        risks.push(Risk::VolumesRemain { volumes });
    }
    Prediction {
        summary: match tasks {
            0 => "no tasks are running".into(),
            n => count(n, "running task stops", "running tasks stop"),
        },
        risks,
        is_destructive: true,
        stops: running(service, store),
        ..Prediction::default()
    }
}

/// Returns the equivalent `docker` command.
pub(in crate::action::plan) fn command(document: &Document, name: &str) -> String {
    format!("docker {} rm {}", document.target.kind(), quote(name))
}
