//! Recognizes a rotation that has locked clients out of a database, which keeps the password that it
//! was initialized with.

use std::time::Duration;

use serde_json::Value;
use skep_base::text::shell_quote;
use skep_cluster::{
    SecretId, Service, Store, Subject,
    logs::ErrorKind,
    rotation::{initial_passwords, rotation_family},
};

use crate::problem::{Problem, Remedy};

/// How long after a rotation the first client may be rejected. Open connections keep working.
const MAX_DELAY: Duration = Duration::from_secs(3_600);

/// Returns the advice to undo a rotation, if `problem` is a rejected login that has followed it.
pub(crate) fn undo_rotation_advice(store: &Store, problem: &Problem) -> Option<String> {
    let service = store.service(problem.subject.service()?)?;
    if !has_rejected_login(problem) || !follows_last_change(store, service, problem) {
        return None;
    }

    let mut new_secrets = service.secrets.iter().filter(|secret| is_new_to(service, &secret.id));
    new_secrets.find_map(|reference| {
        let secret = store.secret(reference.id.as_str())?;
        let subject = Subject::Secret(secret.id.clone());
        let mut users = store.users_of(&subject).iter().filter_map(|id| store.service(id));
        let database = users
            .find(|user| user.created < secret.created && initializes_from(user, &secret.id))?;
        Some(format!(
            "undo the whole rotation, because {} keeps its initial password. Run 'skep secret \
             rotate {} FILE' with the old password",
            database.name,
            shell_quote(rotation_family(&secret.name, &secret.labels))
        ))
    })
}

fn has_rejected_login(problem: &Problem) -> bool {
    let own = problem.with_related().filter_map(|problem| problem.logged_error.as_ref());
    let hops = problem.trace.iter().flat_map(|trace| &trace.hops);
    let mut errors = own.chain(hops.filter_map(|hop| hop.logged_error.as_ref()));
    errors.any(|error| error.kind == Some(ErrorKind::LoginRejected))
}

fn follows_last_change(store: &Store, service: &Service, problem: &Problem) -> bool {
    let blames_change = problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback);
    let times = store.spec_changed_at(service).zip(problem.since.at_latest());
    blames_change
        || times.is_some_and(|(changed, since)| changed <= since && changed.age(since) <= MAX_DELAY)
}

/// Returns true if the last change has given `service` the secret `id`.
fn is_new_to(service: &Service, id: &SecretId) -> bool {
    service.previous.is_some()
        && service.previous_references.iter().all(|old| **old != *id.as_str())
}

fn initializes_from(service: &Service, id: &SecretId) -> bool {
    let spec: Value = serde_json::from_str(&service.spec).unwrap_or_default();
    initial_passwords(&spec).iter().any(|(_, secret)| *secret == id.as_str())
}
