//! Rules for canary rollouts and rotations that have not made their last write.

use std::{collections::BTreeMap, time::Duration};

use serde_json::Value;
use skep_base::{
    sort::SharedSort,
    text::{name_list, shell_quote},
};
use skep_cluster::{
    Service, Store, Subject, Timestamp, UpdateConfig,
    rotation::{FAMILY_LABEL, rotation_family},
};

use crate::{
    facts::context::{Context, ServiceContext},
    problem::{Fix, Setting, Severity, wording::predicate},
    rules::finding::Finding,
};

/// How long a rotation may take to move on to the next service.
const MAX_ROTATION_PAUSE: Duration = Duration::from_secs(60);

/// Reports a service that still has the canary policy after its rollout has ended.
pub fn canary(s: &ServiceContext<'_>) -> Option<Finding> {
    let service = s.service;
    if service.is_updating() {
        return None;
    }
    let original = service.policy_before_canary()?;
    let message = predicate("still has the canary update policy of its last rollout");
    let restore = Fix::Update(service.id.clone(), Setting::UpdatePolicy(policy_flags(&original)));
    let finding = Finding::new(Severity::Advice, message, service.updated)
        .explanation(
            "Every later update replaces one task at a time and waits after each. If you \
            chose this policy yourself, nothing is wrong.",
        )
        .fix(restore);
    Some(finding)
}

/// Returns the flags that give a service the update `policy`, which is null for the default.
fn policy_flags(policy: &Value) -> Vec<(&'static str, String)> {
    let default = UpdateConfig::default();
    let parallelism = policy["Parallelism"].as_u64().unwrap_or(default.parallelism);
    let duration = |field: &str, default: Duration| {
        let nanos = policy[field].as_u64().filter(|nanos| *nanos > 0);
        format!("{}s", nanos.map_or(default, Duration::from_nanos).as_secs_f64())
    };
    let on_failure = policy["FailureAction"].as_str().unwrap_or("pause");
    let max_failure_ratio = policy["MaxFailureRatio"].as_f64().unwrap_or_default();
    vec![
        ("update-parallelism", parallelism.to_string()),
        ("update-delay", duration("Delay", default.delay)),
        ("update-monitor", duration("Monitor", default.monitor)),
        ("update-failure-action", on_failure.to_owned()),
        ("update-max-failure-ratio", max_failure_ratio.to_string()),
    ]
}

/// One version of a secret or config.
struct Version<'s> {
    subject: Subject,
    name: &'s str,
    created: Option<Timestamp>,
    /// True if a rotation has created this version.
    is_rotated: bool,
}

/// Reports each rotated secret or config of which services use different versions.
pub fn rotation(cx: &Context<'_>) -> Vec<Finding> {
    let store = cx.store;
    let secrets = store.secrets().map(|secret| {
        ("secret", Subject::Secret(secret.id.clone()), &secret.name, &secret.labels, secret.created)
    });
    let configs = store.configs().map(|config| {
        ("config", Subject::Config(config.id.clone()), &config.name, &config.labels, config.created)
    });
    let mut families: BTreeMap<(&str, &str), Vec<Version<'_>>> = BTreeMap::new();
    for (kind, subject, name, labels, created) in secrets.chain(configs) {
        let is_rotated = labels.iter().any(|(key, _)| &**key == FAMILY_LABEL);
        let family = families.entry((kind, rotation_family(name, labels))).or_default();
        family.push(Version { subject, name, created, is_rotated });
    }
    let rotated = families.into_iter().filter(|(_, all)| all.iter().any(|one| one.is_rotated));
    rotated.filter_map(|((kind, family), all)| mixed_versions(cx, kind, family, all)).collect()
}

/// Returns a finding if services use several `versions` of a family, and no rotation
/// is in progress.
fn mixed_versions(
    cx: &Context<'_>,
    kind: &str,
    family: &str,
    mut versions: Vec<Version<'_>>,
) -> Option<Finding> {
    versions.shared_sort_by_key(|version| (version.created, version.name));
    let users =
        versions.iter().map(|version| (version, rotatable_users(cx.store, version, &versions)));
    let in_use = Vec::from_iter(users.filter(|(_, users)| !users.is_empty()));
    let [(oldest, _), _, ..] = &in_use[..] else { return None };
    let services = || in_use.iter().flat_map(|(_, users)| users);
    let last_write = services().filter_map(|service| service.updated).max();
    let is_in_progress = services().any(|service| service.is_updating())
        || !cx.has_elapsed(last_write, MAX_ROTATION_PAUSE);
    if is_in_progress {
        return None;
    }
    let uses = in_use.iter().map(|(version, users)| {
        format!("{} ({})", version.name, name_list(users.iter().map(|service| &*service.name)))
    });
    let uses = Vec::from_iter(uses).join(", ");
    let message = format!("services use different versions of the {kind} {family}: {uses}");
    let explanation = format!(
        "A rotation was interrupted, or has failed partway. To finish it, run 'skep {kind} rotate \
         {} FILE' with the new content.",
        shell_quote(family)
    );
    let finding = Finding::warning(message, last_write);
    Some(finding.about(oldest.subject.clone()).explanation(explanation))
}

/// Returns the users of `version` that a rotation would update. It skips those that run
/// only once, and those that use several versions of the `family` on purpose.
fn rotatable_users<'s>(
    store: &'s Store,
    version: &Version<'_>,
    family: &[Version<'_>],
) -> Vec<&'s Service> {
    let uses_several = |service: &Service| {
        let is_used = |other: &&Version<'_>| store.users_of(&other.subject).contains(&service.id);
        family.iter().filter(is_used).count() > 1
    };
    let would_rerun = |service: &Service| {
        let runs_once =
            service.mode.is_job() || service.is_one_off() || store.has_finished(service);
        runs_once && !service.is_cron_job()
    };
    let users = store.users_of(&version.subject);
    let users = users.iter().filter_map(|id| store.service(id));
    let mut users = Vec::from_iter(users.filter(|user| !would_rerun(user) && !uses_several(user)));
    users.shared_sort_by_key(|user| &user.name);
    users
}
