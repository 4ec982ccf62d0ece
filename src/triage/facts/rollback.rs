//! Decides whether a rollback would help a service whose tasks fail or can't connect. The rules
//! offer one only to end an unfinished update, and a trace decides for failing requests
//! and new errors.

use std::time::Duration;

use skep_cluster::{
    Service, Store, Timestamp, UpdateStatus, scheduling::task_predating_previous_spec,
    spec::without_temporary_changes,
};

use super::preceding_change::{append_explanation, is_after, last_change_kept_tasks};
use crate::problem::{CauseEdge, Family, Onset, Problem, Remedy, RuleId, ServerFault};

/// A problem younger than this may be a single failure followed by the wait for a new task.
const SINGLE_FAILURE_WINDOW: i64 = 10 * 1_000_000_000;

/// Offers a rollback if the failures began with the release. `follows_other_change` is true if they
/// began after a later change to another service.
pub(crate) fn offer_rollback(
    store: &Store,
    problem: &mut Problem,
    since: Onset,
    follows_other_change: bool,
) {
    let Some(service) = problem.subject.service().and_then(|id| store.service(id)) else { return };
    let lacks_server = matches!(
        problem.caused_by,
        Some(CauseEdge::Server(
            _,
            ServerFault::Stopped | ServerFault::ScaledToZero | ServerFault::Down
        ))
    );
    let is_offered = problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback);
    if !is_offered
        && !lacks_server
        && service.can_roll_back()
        && !service.was_rolled_back()
        && began_with_release(store, service, problem, since)
    {
        problem.remedies.push((Remedy::Rollback, "restore the previous spec".into()));
    }
    qualify_rollback(store, problem, since);
    note_earlier_update(store, problem, since);
    // Undoing a forced restart can't fix a crash, because the tasks would be the same.
    let is_crash = problem.cause.is_some_and(|cause| cause.rule().family == Family::Exit);
    if follows_other_change || is_crash && !problem.needs_older_spec && was_only_restarted(service)
    {
        problem.remedies.retain(|(remedy, _)| *remedy != Remedy::Rollback);
    }
}

fn began_with_release(store: &Store, service: &Service, problem: &Problem, since: Onset) -> bool {
    use RuleId as R;
    // If the manager has pruned the first failures, nothing shows that they began any earlier.
    let began_within = |seconds| {
        let times = template_since(store, service).zip(since.at_latest());
        service.update.as_ref().is_some_and(UpdateStatus::is_unfinished)
            || times.is_none_or(|(released, failed)| {
                released.age(failed) < Duration::from_secs(seconds)
            })
    };
    let follows_last_change = !last_change_kept_tasks(service)
        && !service.last_write_was_move()
        && store.spec_changed_at(service).is_some_and(|at| !is_after(at, since));
    match problem.cause.unwrap_or(problem.rule) {
        // These tasks never ran, so their spec has never worked on that node.
        R::CommandFailed | R::StartFailed | R::ImageMissing if since.exact().is_none() => true,
        // A memory leak takes time to show.
        R::OomKilled => began_within(24 * 3_600),
        R::ExitCode
        | R::DependencyUnreachable
        | R::TaskError
        | R::CommandFailed
        | R::StartFailed
        | R::ImageMissing => began_within(180),
        R::DependencyFailing => {
            let has_wrong_address =
                problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Update);
            has_wrong_address
                && follows_last_change
                && !was_only_restarted(service)
                && began_within(60)
        }
        cause => {
            problem.cause.is_some()
                && matches!(cause.rule().family, Family::Image | Family::Placement)
                && follows_last_change
                && since.exact().is_some()
                && began_within(15)
        }
    }
}

/// Returns since when the service has run its current task template, as far as its tasks show. A
/// scale or a label change does not reset this time.
fn template_since(store: &Store, service: &Service) -> Option<Timestamp> {
    let changed_at = store.spec_changed_at(service);
    if !last_change_kept_tasks(service) {
        return changed_at;
    }
    let created = |is_current: bool| {
        let tasks = store.tasks_of(&service.id);
        let tasks = tasks.filter(move |t| (t.spec.template == service.template) == is_current);
        tasks.filter_map(|task| task.created)
    };
    let last_other = created(false).max();
    created(true).filter(|at| Some(*at) > last_other).chain(changed_at).min()
}

/// Returns true if the last change was a forced restart and nothing else.
fn was_only_restarted(service: &Service) -> bool {
    let counter = |spec: &str| {
        let spec: serde_json::Value = serde_json::from_str(spec).unwrap_or_default();
        spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0)
    };
    service.previous.as_ref().is_some_and(|previous| counter(previous) != counter(&service.spec))
        && service.changes_since_previous().len() == 1
}

/// Rewords the rollback suggestion if going back one version, as `docker service rollback` does,
/// would not help.
fn qualify_rollback(store: &Store, problem: &mut Problem, since: Onset) {
    let offer = problem.remedies.iter_mut().find(|(remedy, _)| *remedy == Remedy::Rollback);
    let service = problem.subject.service().and_then(|id| store.service(id));
    let Some(((_, description), service)) = offer.zip(service) else { return };
    let cause = problem.cause.map(RuleId::rule).map(|cause| cause.family);
    let reason = if service.last_write_was_move() {
        "pick an older spec; the last change was part of a drain or rebalance"
    } else if matches!(cause, Some(Family::Exit | Family::Image)) && last_change_kept_tasks(service)
    {
        "pick an older spec; the last change did not affect the containers"
    } else if store
        .spec_changed_at(service)
        .is_some_and(|at| is_after(at.add_nanos(-SINGLE_FAILURE_WINDOW), since))
    {
        "pick an older spec that worked; the failures predate the last change"
    } else {
        return;
    };
    *description = reason.into();
    problem.needs_older_spec = true;
}

/// Mentions an earlier update that also did not finish. The problem may date from that update, and
/// the tasks that are still running show which image worked.
fn note_earlier_update(store: &Store, problem: &mut Problem, since: Onset) {
    let offer = problem.remedies.iter_mut().find(|(remedy, _)| *remedy == Remedy::Rollback);
    let service = problem.subject.service().and_then(|id| store.service(id));
    let Some(((_, description), service)) = offer.zip(service) else { return };
    let Some(task) = task_predating_previous_spec(service, store) else { return };
    *description = "pick an older spec if skep has one; the previous spec may fail too".into();
    problem.needs_older_spec = true;
    if store.spec_changed_at(service).is_some_and(|at| !is_after(at, since)) {
        problem.since = Onset::by(problem.since.at_latest());
    }
    append_explanation(problem, "An earlier update also did not finish.");
    if task.image_tag() != service.image_tag() {
        problem.remedies.retain(|(remedy, _)| *remedy != Remedy::Update);
        let remedy_entry = format!("go back to {}, which is still running", task.image_tag());
        problem.remedies.insert(0, (Remedy::Update, remedy_entry));
    }
}

/// Returns true if a rollback would stop the service or bring back a drain's spec.
pub(crate) fn has_temporary_previous_spec(service: &Service) -> bool {
    let previous = service.previous.as_deref().and_then(|spec| serde_json::from_str(spec).ok());
    previous.is_some_and(|spec| without_temporary_changes(&spec) != spec)
        || service.previous_replicas() == Some(0)
}
