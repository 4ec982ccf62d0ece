//! Removal of a service, a network, a secret or a config: what ends with it, and what still uses it.

use super::preview::Preview;
use crate::{
    action::plan::{Document, StackObject, Target},
    cluster::{Service, Store, Subject},
    text::{count, quote},
};

/// Reason to refuse the removal: the engine would, or all published ports would go with it.
pub(in crate::action::plan) fn refuses(document: &Document, store: &Store) -> Option<String> {
    if let Target::Object(StackObject::Network, id) = &document.target
        && store.network(id).is_some_and(|network| network.ingress)
    {
        return Some("it is the routing mesh: published ports need it".into());
    }
    let subject = document.target.subject();
    if matches!(subject, Subject::Service(_)) {
        return None;
    }
    let users = store.users_of(&subject).iter().filter_map(|id| store.service(id));
    let names: Vec<&str> = users.map(|service| &*service.name).collect();
    match names.as_slice() {
        [] => None,
        [one] => Some(format!("service {one} uses it")),
        [first, rest @ ..] => Some(format!("services {first} and {} more use it", rest.len())),
    }
}

/// Its effects and risks.
pub(in crate::action::plan) fn touches(document: &Document, store: &Store) -> Preview {
    let mut preview = Preview {
        text: "no task is touched".into(),
        warnings: Vec::new(),
        swarm: None,
        dangerous: false,
        leaving: Vec::new(),
    };
    let Some(service) = document.target.service().and_then(|id| store.service(id)) else {
        let kind = document.target.kind();
        if store.relations().is_named_before(document.target.id()) {
            preview.warnings.push(format!(
                "a service had this {kind} before its last update: it can't be rolled back then"
            ));
        }
        // Nobody can read a secret back from the Swarm, and the files of a config may be gone.
        if kind != StackObject::Network.word() {
            preview.warnings.push(format!("the content of the {kind} is lost"));
            preview.dangerous = true;
        }
        return preview;
    };
    let running = store.missing(service).running;
    preview.dangerous = true;
    preview.text = match running {
        0 => "no task runs".into(),
        n => count(n, "running task ends", "running tasks end"),
    };
    preview.warnings.extend(of_service(service, running));
    preview
}

fn of_service(service: &Service, running: u64) -> Vec<String> {
    let mut warnings = Vec::new();
    if running > 0 && !service.mode.is_job() {
        warnings.push("the service will be gone for its users".to_owned());
    }
    warnings.push(match &service.stack {
        Some(stack) => {
            format!("it is part of stack {stack}: the next deploy of its files creates it again")
        }
        None => "it can be created again only as long as this skep runs".into(),
    });
    let mut volumes: Vec<&str> = service
        .mounts
        .iter()
        .filter(|mount| mount.is_named_volume())
        .map(|mount| &*mount.source)
        .collect();
    volumes.dedup();
    if !volumes.is_empty() {
        warnings.push(format!("the data stay on the nodes: volume {}", volumes.join(", ")));
    }
    warnings
}

/// The `docker` command that does the same.
pub(in crate::action::plan) fn command(document: &Document, called: &str) -> String {
    format!("docker {} rm {}", document.target.kind(), quote(called))
}
