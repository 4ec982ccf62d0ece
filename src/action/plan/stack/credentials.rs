//! Refreshes the registry credentials of unchanged services, as `--with-registry-auth` requires.
//!
//! The engine never returns the credentials that it stores. To avoid a needless write, which would
//! replace the rollback target, skep stores a fingerprint of the credentials that it last sent.

use std::{collections::BTreeMap, num::NonZeroU32};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::{hmac, pbkdf2};
use serde_json::Value;
use skep_base::text::pluralize;
use skep_cluster::{
    RestartCondition, Service, Store,
    history::{IdleState, classify_idle_slots},
    spec::{normalize_spec, same_spec},
};

use super::{
    Recording, StackPlan, WriteTarget,
    scheduled::{can_wait_at_zero, wait_at_zero},
};
use crate::{
    plan::{
        effects::reruns::count_outdated_in_unfinished_update,
        object::{Credentials, Document},
        review::StackAction,
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

/// The number of PBKDF2 rounds, which make it expensive to guess a password from a fingerprint.
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(200_000).expect("the round count is nonzero");

impl Credentials {
    /// Returns true if the user is not logged in. The CLI then sends a header without a secret.
    pub fn is_anonymous(&self) -> bool {
        let json = URL_SAFE_NO_PAD.decode(self.0.trim_end_matches('=')).ok();
        json.and_then(|json| serde_json::from_slice::<Value>(&json).ok()).is_some_and(|auth| {
            let secrets = ["password", "auth", "identitytoken", "registrytoken"];
            secrets.iter().all(|key| auth[key].as_str().is_none_or(str::is_empty))
        })
    }
}

/// Computes one-way fingerprints of the credentials that were sent for the services of a Swarm.
pub struct CredentialHasher {
    salt: String,
    /// The derived key of each distinct header, since most services share their credentials.
    keys: BTreeMap<String, hmac::Key>,
}

impl CredentialHasher {
    /// Creates a hasher for the Swarm with this ID.
    pub fn new(swarm: &str) -> Self {
        Self { salt: format!("skep registry credentials {swarm}"), keys: BTreeMap::new() }
    }

    /// Returns the fingerprint of a service that was last written with `credentials`.
    ///
    /// Any later write changes the fingerprint, because that write may have sent other credentials.
    /// The first call for each set of credentials is slow on purpose.
    pub fn fingerprint(&mut self, credentials: &str, service: &Document) -> String {
        let key = self.keys.entry(credentials.to_owned()).or_insert_with(|| {
            let salt = self.salt.as_bytes();
            let mut key = [0; 32];
            let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
            pbkdf2::derive(algorithm, PBKDF2_ROUNDS, salt, credentials.as_bytes(), &mut key);
            hmac::Key::new(hmac::HMAC_SHA256, &key)
        });
        let spec = &service.spec;
        let previous = service.previous.as_ref().unwrap_or(&Value::Null);
        // The version also changes while an update progresses, so use it only if the specs can't
        // reveal another write.
        let version = if same_spec(spec, previous) { service.version } else { 0 };
        let state = format!("{version} {} {}", normalize_spec(spec), normalize_spec(previous));
        URL_SAFE_NO_PAD.encode(hmac::sign(key, state.as_bytes()))
    }
}

impl Recording {
    /// Marks the services whose credentials need no refresh, because their stored fingerprint still
    /// matches. `sent` maps service IDs to fingerprints.
    pub fn mark_current_credentials(&mut self, swarm: &str, sent: &BTreeMap<String, String>) {
        let mut hasher = CredentialHasher::new(swarm);
        let current = self.writes.iter().filter_map(|write| {
            let WriteTarget::Existing { id, .. } = &write.target else { return None };
            let credentials = write.credentials.as_ref()?;
            let sent = sent.get(id)?;
            let service =
                Document::from_service(self.known_objects.by_id(StackObject::Service, id)?).ok()?;
            (hasher.fingerprint(&credentials.0, &service) == *sent).then(|| id.clone())
        });
        self.current_credentials = current.collect();
    }
}

/// Marks the unchanged services that are written to refresh their credentials.
pub(super) fn plan_refresh(plan: &mut StackPlan, recording: &Recording, store: &Store) {
    let mut refreshed = Vec::new();
    let mut skipped = Vec::new();
    for change in &mut plan.changes {
        let WriteTarget::Existing { id, .. } = &change.write.target else { continue };
        let needs_refresh = change.kind == StackObject::Service
            && change.action == StackAction::Unchanged
            && change.write.credentials.as_ref().is_some_and(|sent| !sent.is_anonymous())
            && !recording.current_credentials.contains(id);
        let Some(service) = store.service(&id.as_str().into()).filter(|_| needs_refresh) else {
            continue;
        };
        if can_wait_at_zero(service, store) {
            wait_at_zero(&mut change.after);
        } else if would_run_again(service, store) {
            skipped.push(change.name.clone());
            continue;
        }
        if let Some(tasks) = count_outdated_in_unfinished_update(service, store) {
            change.restarts = Some(tasks);
            let text = format!(
                "Refreshing the credentials resumes the unfinished update, which replaces {}.",
                pluralize(tasks, "task", "tasks")
            );
            change.warnings.push(Warning::caution(WarningId::RefreshResumesUpdate, text));
        }
        change.refreshes_credentials = true;
        refreshed.push(change.name.clone());
    }
    if !refreshed.is_empty() {
        let text = format!(
            "Refreshes the registry credentials of {}. After this, `docker service rollback` won't \
             restore the previous spec.",
            refreshed.join(", ")
        );
        plan.warnings.push(Warning::note(WarningId::CredentialsRefreshed, text));
    }
    if !skipped.is_empty() {
        let services = skipped.join(", ");
        let text = format!(
            "Skips the registry credentials of {services}. A refresh would rerun jobs and finished \
             tasks."
        );
        plan.warnings.push(Warning::caution(WarningId::CredentialsSkipped, text).about(&services));
    }
}

/// Returns true if new credentials would rerun a job, a finished one-shot or a cron-style task.
///
/// A server that ran out of restart attempts does not count. Expired credentials may be the cause.
fn would_run_again(service: &Service, store: &Store) -> bool {
    let runs_once = service.restart.condition == RestartCondition::None;
    let is_finished =
        |idle: &IdleState| runs_once || matches!(idle, IdleState::Done | IdleState::NextRun(_));
    service.mode.is_job()
        || classify_idle_slots(store.tasks_of(&service.id)).values().any(is_finished)
}
