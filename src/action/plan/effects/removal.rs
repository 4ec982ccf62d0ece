//! Predicts the effect of removing a service, network, secret or config.

use super::{Prediction, scaling::running};
use crate::{
    action::plan::{Document, Risk, StackObject},
    cluster::{Service, Store},
    text::{pluralize, shell_quote},
};

pub(super) fn predict(document: &Document, store: &Store) -> Prediction {
    if let Some(service) = document.target.service().and_then(|id| store.service(id)) {
        return predict_for_service(service, store);
    }
    let kind = document.target.kind();
    let mut risks = Vec::new();
    if store.relations().is_used_by_previous_spec(document.target.id()) {
        risks.push(Risk::RollbackNeedsObject { kind });
    }
    // A secret can't be read back from the Swarm, and a config's source file may no longer exist.
    if kind != StackObject::Network.as_str() {
        risks.push(Risk::ContentLost { kind });
    }
    Prediction { summary: "no tasks are affected".into(), risks, ..Prediction::default() }
}

fn predict_for_service(service: &Service, store: &Store) -> Prediction {
    let tasks = store.service_progress(service).running;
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
            n => pluralize(n, "running task stops", "running tasks stop"),
        },
        risks,
        is_destructive: true,
        stops: running(service, store),
        ..Prediction::default()
    }
}

/// Returns the equivalent `docker` command.
pub(in crate::action::plan) fn command(document: &Document, name: &str) -> String {
    format!("docker {} rm {}", document.target.kind(), shell_quote(name))
}
