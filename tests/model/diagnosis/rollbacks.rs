//! Tests that an update rolled back by the engine is reported once, as the update that failed.

use std::sync::Arc;

use skep::{
    cluster::{
        Delta, EntryCategory, ListId, ListScope, Store, TaskState, UpdateState, UpdateStatus,
        consequences,
    },
    triage::{Onset, Problem, Remedy, RuleId, Severity, Thresholds, Triage, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster, listed},
    diagnosis::triage::Simulation,
};

const ROLLBACK_MESSAGE: &str = "update rolled back due to failure or early termination of task x";

fn spec(tag: &str) -> Arc<str> {
    let args = if tag == "1.1" { r#","Args":["false"]"# } else { "" };
    format!(r#"{{"TaskTemplate":{{"ContainerSpec":{{"Image":"lab/app:{tag}"{args}}}}}}}"#)
        .as_str()
        .into()
}

/// Builds a `web` service with two replicas, before its update.
fn before_update() -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 2);
    let web = c.last();
    web.image = "lab/app:1.0".into();
    web.spec = spec("1.0");
    for task in &mut c.tasks {
        Arc::make_mut(&mut task.spec).image = "lab/app:1.0".into();
    }
    c
}

/// Starts an update of the service to `lab/app:1.1`.
fn updating(mut c: Cluster) -> Cluster {
    c = c.update(UpdateState::Updating, "update in progress");
    let web = c.last();
    web.version += 1_000;
    web.image = "lab/app:1.1".into();
    web.spec = spec("1.1");
    web.previous = Some(spec("1.0"));
    web.previous_template = Some(1);
    web.template = 77;
    web.updated = Some(ago(60));
    web.update.as_mut().unwrap().started = Some(ago(60));
    c
}

/// Adds a failed task that ran the new spec.
fn with_failed_task(mut c: Cluster) -> Cluster {
    c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 50);
    let task = c.tasks.last_mut().unwrap();
    let spec = Arc::make_mut(&mut task.spec);
    spec.template = 77;
    spec.image = "lab/app:1.1".into();
    c
}

/// Completes the engine's automatic rollback to the previous spec.
fn rolled_back(mut c: Cluster) -> Cluster {
    let web = c.last();
    web.version += 1_000;
    web.image = "lab/app:1.0".into();
    web.spec = spec("1.0");
    web.template = 1;
    web.previous = None;
    web.previous_template = None;
    web.updated = Some(ago(45));
    web.update = Some(UpdateStatus {
        state: UpdateState::RollbackCompleted,
        message: ROLLBACK_MESSAGE.into(),
        started: Some(ago(60)),
        completed: Some(ago(45)),
    });
    c
}

fn apply_task_list(store: &mut Store, c: &Cluster, list: u64, age: i64) {
    let list = ListId(list);
    store.apply(Delta::TasksBegin(list, ListScope::All), ago(age));
    store.apply(Delta::Tasks(list, c.tasks.clone()), ago(age));
    store.apply(Delta::TasksEnd(list), ago(age));
}

fn alerts(all: &[Arc<Problem>]) -> Vec<&Problem> {
    all.iter().map(|p| &**p).filter(|p| p.severity > Severity::Advice).collect()
}

#[test]
fn failed_update_is_reported_once_with_its_changes() {
    let mut triage = Triage::new(Thresholds::default());
    let c = before_update();
    let mut store = c.store();
    triage.update(&mut store, ago(70));
    // The update starts and its first task fails.
    let mut c = updating(c);
    store.apply(listed(&c.services), ago(59));
    c.tasks.retain(|t| t.slot != 1);
    let mut c = with_failed_task(c);
    apply_task_list(&mut store, &c, 5, 49);
    triage.update(&mut store, ago(49));
    assert_eq!(alerts(triage.problems()).len(), 1, "{:?}", triage.problems());
    // The task list arrives before the service, so the service briefly looks healthy.
    c = c.task(1, TaskState::Running, "", 46);
    let old = c.tasks.last_mut().unwrap();
    Arc::make_mut(&mut old.spec).image = "lab/app:1.0".into();
    apply_task_list(&mut store, &c, 6, 45);
    triage.update(&mut store, ago(45));
    assert!(triage.problems()[0].resolved_at.is_some(), "{:?}", triage.problems());
    c = rolled_back(c);
    store.apply(listed(&c.services), ago(43));
    triage.update(&mut store, ago(43));
    let all = triage.problems();
    let reported = alerts(all);
    assert_eq!((reported.len(), reported[0].rule), (1, RuleId::UpdateRolledBack), "{reported:?}");
    assert_eq!(reported[0].occurrences, 1, "the failure and the rollback are one incident");
    assert_eq!(
        reported[0].since,
        Onset::At(ago(50)),
        "the problem starts at the failure, not the rollback"
    );
    let change = reported[0].preceding_change.as_ref().unwrap();
    assert_eq!(change.text, "image lab/app:1.0 → lab/app:1.1, command changed");
    assert_eq!(change.at, ago(60));
    // The timeline does not list the engine's rollback as a user's change.
    let entries = |meaning| {
        let entries = store.journal().iter().filter(move |e| e.meaning == meaning);
        entries.map(|e| e.text.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(
        entries(EntryCategory::Change),
        ["image lab/app:1.0 → lab/app:1.1, command changed"]
    );
    assert_eq!(
        entries(EntryCategory::Other)
            .iter()
            .filter(|text| text.contains("engine"))
            .collect::<Vec<_>>(),
        ["rolled back by the engine: image lab/app:1.1 → lab/app:1.0, command changed"]
    );
}

#[test]
fn failed_update_is_reconstructed_from_tasks_if_skep_starts_later() {
    let c = rolled_back(with_failed_task(before_update()));
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let reported = alerts(&all);
    assert_eq!((reported.len(), reported[0].rule), (1, RuleId::UpdateRolledBack));
    assert_eq!(reported[0].since, Onset::At(ago(50)));
    let change = reported[0].preceding_change.as_ref().unwrap();
    assert_eq!((change.text.as_str(), change.at), ("image lab/app:1.0 → lab/app:1.1", ago(60)));
    // The image is unchanged, so some other part of the spec must have differed.
    let mut c = rolled_back(with_failed_task(before_update()));
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).image = "lab/app:1.0".into();
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let change = alerts(&all)[0].preceding_change.clone().unwrap();
    assert_eq!(change.text, "spec changed, same image lab/app:1.0");
}

#[test]
fn manual_rollback_is_recorded_as_a_change() {
    let mut c = updating(before_update());
    let mut store = c.store();
    let web = c.last();
    web.version += 1_000;
    web.image = "lab/app:1.0".into();
    web.spec = spec("1.0");
    web.template = 1;
    web.previous = Some(spec("1.1"));
    web.previous_template = Some(77);
    web.update = Some(UpdateStatus {
        state: UpdateState::RollbackStarted,
        message: "manually requested rollback".into(),
        started: Some(ago(30)),
        completed: Some(ago(0)),
    });
    web.updated = Some(ago(30));
    store.apply(listed(&c.services), ago(29));
    let entry = store.journal().iter().rfind(|e| e.meaning == EntryCategory::Change);
    let entry = entry.map(|e| (&*e.text, e.at));
    assert_eq!(entry, Some(("image lab/app:1.1 → lab/app:1.0, command changed", ago(30))));
}

/// Returns the rule and message of the only problem more severe than advice.
fn only_alert(c: &Cluster) -> (RuleId, String) {
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let reported = alerts(&all);
    assert_eq!(reported.len(), 1, "{reported:?}");
    (reported[0].rule, reported[0].message.clone())
}

const ROLLBACK_SUMMARY: &str = "update rolled back: exit 3";

#[test]
fn failure_after_a_rollback_is_not_reported_as_its_cause() {
    let reverted = rolled_back(with_failed_task(before_update()));
    assert_eq!(
        only_alert(&reverted),
        (RuleId::UpdateRolledBack, format!("web 2/2: {ROLLBACK_SUMMARY}"))
    );
    for err in ["task: non-zero exit (137)", "task: non-zero exit (1)", "No such container: x"] {
        // The failed task was restarted.
        let c = reverted.clone().task(1, TaskState::Failed, err, 20);
        assert_eq!(
            only_alert(&c),
            (RuleId::UpdateRolledBack, format!("web 2/2: {ROLLBACK_SUMMARY}"))
        );
    }
    // A task that was not restarted is a separate problem, even if no task is left running.
    let killed = "killed (exit 137)";
    for (remaining, rule) in [(1, RuleId::ServiceBelow), (0, RuleId::ServiceDown)] {
        let mut c = reverted.clone();
        c.tasks.retain(|t| t.state != TaskState::Running || t.slot > 2 - remaining);
        for slot in 1..=2 - remaining {
            c = c.task(slot, TaskState::Failed, "task: non-zero exit (137)", 20);
        }
        let (actual_rule, message) = only_alert(&c);
        assert!(actual_rule == rule && message.contains(killed), "{actual_rule} {message}");
        assert!(!message.contains("rolled back"), "{message}");
    }
}

#[test]
fn rollback_stays_reported_while_the_service_is_degraded() {
    for age in [10, 45, 3_600] {
        let mut c = rolled_back(before_update());
        let update = c.last().update.as_mut().unwrap();
        update.started = Some(ago(age + 10));
        update.completed = Some(ago(age));
        c.tasks.pop();
        // The task's node was lost and its replacement was just created, so the update is not to
        // blame for the missing replica.
        let c = c.task(2, TaskState::Preparing, "", 2);
        assert_eq!(
            only_alert(&c),
            (RuleId::UpdateRolledBack, "web: update rolled back".into()),
            "{age}"
        );
    }
}

/// Minutes after a bad update was rolled back, the program exits because its database is gone.
#[test]
fn rolled_back_update_is_not_blamed_for_a_later_failure() {
    let mut w = Simulation::new(before_update());
    w.cluster = with_failed_task(updating(w.cluster.clone()));
    w.cluster.tasks.retain(|t| t.slot != 1 || t.state == TaskState::Failed);
    w.advance(1);
    w.cluster = rolled_back(w.cluster.clone()).task(1, TaskState::Running, "", 46);
    assert_eq!(alerts(w.advance(1))[0].rule, RuleId::UpdateRolledBack);
    w.advance(300);
    // One replica fails first.
    let exit = "task: non-zero exit (1)";
    let fail_task = |c: &mut Cluster, slot, at: i64| {
        let is_running =
            |t: &&mut skep::cluster::Task| t.slot == slot && t.state == TaskState::Running;
        let task = c.tasks.iter_mut().find(is_running).unwrap();
        task.state = TaskState::Failed;
        task.desired = TaskState::Shutdown;
        task.since = Some(ago(-at));
        task.err = exit.into();
        task.exit_code = Some(1);
        task.version += 500;
    };
    fail_task(&mut w.cluster, 1, 303);
    let problem = alerts(w.advance(3))[0].clone();
    assert_eq!(
        (problem.rule, problem.since, &problem.preceding_change),
        (RuleId::ServiceBelow, Onset::At(ago(-303)), &None)
    );
    // The manager retains only the last four tasks of each slot.
    w.cluster.tasks.clear();
    for at in [315, 321, 327, 333] {
        for slot in [1, 2] {
            w.cluster = w.cluster.clone().task(slot, TaskState::Failed, exit, -at);
        }
    }
    let problem = alerts(w.advance(30))[0].clone();
    assert_eq!(
        (problem.rule, problem.occurrences, &problem.preceding_change),
        (RuleId::ServiceDown, 1, &None),
        "{problem:?}"
    );
    let since = problem.since.exact().expect("the start was observed");
    assert!((ago(-303)..=ago(-306)).contains(&since), "{since:?}");
    // A one-off check without any history does not blame the update either.
    let now = problems(&w.cluster.store_at(w.now), w.now, &Thresholds::default());
    assert_eq!(alerts(&now)[0].preceding_change, None);
    // The timeline links the update only to the failure that caused its rollback.
    let failure_counts: Vec<u32> = consequences(&w.store).values().map(|c| c.failures).collect();
    assert_eq!(failure_counts, [1]);
}

/// Both replicas were evicted from their node a moment ago.
#[test]
fn unrelated_old_failures_are_not_reported_as_the_cause_of_a_rollback() {
    let mut c = rolled_back(with_failed_task(before_update()));
    let update = c.last().update.as_mut().unwrap();
    update.started = Some(ago(910));
    update.completed = Some(ago(900));
    for task in &mut c.tasks {
        let is_new = task.state == TaskState::Failed;
        let (created_ago, end) = if is_new { (908, 905) } else { (290, 2) };
        task.created = Some(ago(created_ago));
        task.since = Some(ago(end));
        (task.state, task.desired) = if is_new {
            (TaskState::Failed, TaskState::Shutdown)
        } else {
            (TaskState::Shutdown, TaskState::Shutdown)
        };
    }
    for slot in [1, 2] {
        c = c.task(slot, TaskState::Failed, "task: non-zero exit (1)", 300);
        c = c.task(slot, TaskState::Starting, "", 1);
    }
    assert_eq!(only_alert(&c), (RuleId::UpdateRolledBack, "web: update rolled back".into()));
}

/// Someone rolled back a bad update, and the manager has since pruned that update's tasks.
#[test]
fn rollback_is_not_offered_to_a_spec_that_was_rolled_back() {
    let offers_rollback = |is_undone: bool| {
        let mut c = updating(before_update());
        let web = c.last();
        let state = if is_undone { UpdateState::RollbackCompleted } else { UpdateState::Completed };
        let update = web.update.as_mut().unwrap();
        update.state = state;
        update.started = Some(ago(30));
        web.updated = Some(ago(30));
        update.completed = Some(ago(25));
        web.template = 1;
        web.previous_template = Some(2);
        c.tasks.clear();
        for (slot, age) in [(1, 20), (2, 20), (1, 10), (2, 10)] {
            c = c.task(slot, TaskState::Failed, "task: non-zero exit (1)", age);
        }
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let problem = alerts(&all)[0];
        assert_eq!(problem.cause, Some(RuleId::ExitCode), "{problem:?}");
        problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback)
    };
    assert!(offers_rollback(false));
    assert!(!offers_rollback(true));
}

/// The service is read before its tasks, and its final update message does not name a task.
#[test]
fn rollback_stays_reported_at_the_moment_it_completes() {
    let mut c = rolled_back(with_failed_task(updating(before_update())));
    let update = c.last().update.as_mut().unwrap();
    update.message = "rollback completed".into();
    update.completed = Some(ago(1));
    let all = problems(&c.store_at(ago(3)), NOW, &Thresholds::default());
    assert_eq!(alerts(&all).first().map(|p| p.rule), Some(RuleId::UpdateRolledBack));
}

#[test]
fn rollback_of_an_unschedulable_spec_is_an_outage_until_a_task_runs() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    c = c.task(1, TaskState::Pending, "no suitable node", 20).task(1, TaskState::Ready, "", 1);
    (c.tasks[0].desired, c.tasks[0].node) = (TaskState::Shutdown, None);
    c.tasks[1].desired = TaskState::Ready;
    c.last().previous = Some(spec("1.1"));
    let problems_for = |c: &Cluster| problems(&c.store(), NOW, &Thresholds::default());
    let down = alerts(&problems_for(&c)).first().map(|p| (p.rule, p.since.exact()));
    assert_eq!(down, Some((RuleId::ServiceDown, c.tasks[0].created)));
    // The pending task stays listed, but is ignored during the next update.
    let later = problems_for(&c.task(1, TaskState::Shutdown, "", 2));
    assert!(alerts(&later).is_empty(), "{later:?}");
}

/// `failing` of the two replicas are already exiting with `code`. Then an update is paused because
/// its tasks exit with code 3.
#[test]
fn update_is_not_blamed_if_the_service_failed_the_same_way_before() {
    let is_blamed = |failing: u64, code: u8| {
        let mut c = before_update();
        c.tasks.retain(|task| task.slot > failing);
        for (slot, age) in (1..=failing).flat_map(|slot| [(slot, 30), (slot, 20), (slot, 10)]) {
            c = c.task(slot, TaskState::Failed, &format!("task: non-zero exit ({code})"), age);
        }
        let mut watched = Simulation::new(c.clone());
        let since = alerts(watched.advance(1))[0].since;
        c = updating(c).update(UpdateState::Paused, "update paused");
        let web = c.last();
        web.updated = Some(ago(-25));
        web.update.as_mut().unwrap().started = Some(ago(-20));
        for slot in [1, 2] {
            c = c.task(slot, TaskState::Failed, "task: non-zero exit (3)", -25);
            let task = c.tasks.last_mut().unwrap();
            Arc::make_mut(&mut task.spec).template = 77;
            task.created = Some(ago(-22));
        }
        c.tasks.retain(|task| task.spec.template == 77);
        watched.cluster = c;
        let problem = alerts(watched.advance(30))[0].clone();
        assert_eq!(problem.rule, RuleId::UpdatePaused);
        assert_eq!(problem.preceding_change.is_some(), problem.since != since, "{problem:?}");
        let text =
            problem.preceding_change.as_ref().map_or(&problem.explanation, |change| &change.text);
        assert!(
            text.contains("lab/app:1.1"),
            "the update should be mentioned either way: {problem:?}"
        );
        problem.preceding_change.is_some()
    };
    assert!(is_blamed(2, 1), "the exit code changed");
    assert!(is_blamed(1, 3), "more replicas fail after the update");
    assert!(!is_blamed(2, 3));
}

#[test]
fn rollback_is_offered_if_the_new_image_cannot_be_pulled() {
    let offers_rollback = |changed: i64| {
        let mut c = updating(before_update());
        let update = c.last().update.as_mut().unwrap();
        update.state = UpdateState::Completed;
        update.started = Some(ago(changed));
        c.tasks.clear();
        let err = "Get \"https://registry/v2/\": dial tcp: lookup registry: no such host";
        c = c.task(1, TaskState::Rejected, &format!("failed to resolve reference: {err}"), 20);
        Arc::make_mut(&mut c.tasks[0].spec).template = 77;
        let all = problems(&c.store(), NOW, &Thresholds::default());
        assert_eq!(alerts(&all)[0].cause, Some(RuleId::RegistryUnreachable));
        alerts(&all)[0].remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback)
    };
    assert!(!offers_rollback(900), "the service has run since the update");
    assert!(offers_rollback(25));
}
