//! Best-practice recommendations for service specs.

use std::time::Duration;

use skep_base::text::format_duration;
use skep_cluster::{Service, scheduling::Overlap};

use crate::{
    facts::context::ServiceContext,
    problem::{Remedy, wording::predicate},
    rules::finding::Finding,
};

/// Returns true if the service publishes a port or has a router.
fn is_published(service: &Service) -> bool {
    service.ports.iter().any(|p| p.published > 0) || service.has_router_labels()
}

/// Reports a published service whose spec has no health check. The image may define one, but the
/// API does not expose that.
pub fn no_health_check(s: &ServiceContext<'_>) -> Option<Finding> {
    (is_published(s.service) && !s.service.health_check && !s.service.mode.is_job()).then(|| {
        Finding::advice(predicate("has no health check in its spec"))
            .explanation(
                "Unless the image defines a health check, a hung task counts as running \
                and updates can't detect a bad image.",
            )
            .remedy(Remedy::Edit, "add a health check (Healthcheck)")
    })
}

/// Reports a service that has no memory limit.
pub fn no_limits(s: &ServiceContext<'_>) -> Option<Finding> {
    (s.service.limits.memory == 0 && !s.service.mode.is_job()).then(|| {
        Finding::advice(predicate("has no memory limit"))
            .explanation("A memory leak in one task can take down its node and everything on it.")
            .remedy(Remedy::Update, "set a memory limit")
    })
}

/// Reports a service that has run an unpinned `latest` tag for a long time without an update.
///
/// The threshold is [`crate::Thresholds::latest`].
pub fn image_latest(s: &ServiceContext<'_>) -> Option<Finding> {
    let tag = s.service.image_tag();
    let name = tag.rsplit('/').next().unwrap_or(tag);
    let latest = name.ends_with(":latest") || !name.contains(':');
    let pinned = s.service.image.contains('@');
    if !latest || pinned {
        return None;
    }

    let changed = s.changed_at?;
    if !s.cx.has_elapsed(changed, s.cx.thresholds.latest) {
        return None;
    }
    Some(
        Finding::advice(predicate(format!(
            "has run {tag} without an update for {}",
            format_duration(changed.age(s.cx.now))
        )))
        .explanation(
            "The tag may now point to a newer image, so a task on another node could run a \
             different version.",
        )
        .remedy(Remedy::Update, "pin a version"),
    )
}

/// Reports a service whose next update starts a second copy on data that one task has to itself.
pub fn start_first_with_data(s: &ServiceContext<'_>) -> Option<Finding> {
    let service = s.service;
    let overlaps =
        &*service.update_config.order == "start-first" && service.overlap() != Overlap::Allow;
    if !overlaps || service.is_disposable() {
        return None;
    }

    let mount = service.exclusive_mounts().next()?;
    Some(
        Finding::advice(predicate(format!(
            "updates start-first, so two copies write to {} at \
            once",
            mount.source
        )))
        .explanation(
            "Two database servers on the same files corrupt them. If sharing is safe, \
                add the label skep.overlap=allow.",
        )
        .remedy(Remedy::Edit, "set the update order to stop-first (UpdateConfig)"),
    )
}

/// The number of updates within [`UPDATE_WINDOW`] that is reported.
const MIN_UPDATES: usize = 10;
const UPDATE_WINDOW: Duration = Duration::from_secs(3_600);

/// Reports a service that is updated repeatedly, usually by a script.
pub fn frequent_updates(s: &ServiceContext<'_>) -> Option<Finding> {
    let observed = s.cx.store.observations().updates(&s.service.id);
    let updates = observed.filter(|at| s.cx.is_recent(*at, UPDATE_WINDOW)).count();
    if updates < MIN_UPDATES || is_run_by_updates(s.service) {
        return None;
    }

    let finding = Finding::advice(predicate(format!(
        "was updated at least {updates} times in the last hour"
    )))
    .explanation("A script may be updating it. Each update can replace its tasks.")
    .remedy(Remedy::Events, "see the updates");
    Some(finding)
}

/// Returns true for a job, which is run by updating it.
fn is_run_by_updates(service: &Service) -> bool {
    service.mode.is_job() || service.labels.iter().any(|(key, _)| key.starts_with("swarm.cronjob."))
}
