//! Tests that suggested remedies can work, and that reported start times and changes are accurate.

use std::sync::Arc;

use serde_json::json;
use skep::{
    action::plan::{Change, ConfirmMode, Document, Plan},
    cluster::{Port, PublishMode, Resources, Subject, TaskState, UpdateState, grant::ClusterNo},
    triage::{Fix, Onset, Problem, Remedy, RuleId, Setting, Severity, Thresholds, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    expected_warning::{expected, warns},
};

fn most_urgent_problem(cluster: &Cluster) -> Arc<Problem> {
    problems(&cluster.store(), NOW, &Thresholds::default()).remove(0)
}

fn offers(cluster: &Cluster, remedy: Remedy) -> bool {
    most_urgent_problem(cluster).remedies.iter().any(|(r, _)| *r == remedy)
}

/// Builds a service whose only task failed with the given state and error.
fn failing(state: TaskState, err: &str) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("web", 1);
    c.tasks.clear();
    c.task(1, state, err, 20)
}

fn spec(image: &str) -> Arc<str> {
    format!(r#"{{"TaskTemplate":{{"ContainerSpec":{{"Image":"{image}"}}}}}}"#).into()
}

#[test]
fn rollback_is_offered_only_to_a_different_spec_that_did_not_fail() {
    let mut c = failing(TaskState::Failed, "task: non-zero exit (3)");
    c.last().spec = spec("api:1.9");
    assert!(!offers(&c, Remedy::Rollback), "the service was never updated");
    c.last().previous = Some(spec("api:1.9"));
    assert!(!offers(&c, Remedy::Rollback), "the previous spec is identical");
    c.last().previous = Some(spec("api:1.8"));
    c.last().previous_template = Some(2);
    c.last().updated = Some(ago(30));
    assert!(offers(&c, Remedy::Rollback));
    // After a manual rollback, the previous spec is the one that failed.
    let mut c = c.task(1, TaskState::Failed, "task: non-zero exit (7)", 90);
    Arc::make_mut(&mut c.tasks[1].spec).template = 2;
    let c = c.update(UpdateState::RollbackCompleted, "rollback completed");
    assert!(!offers(&c, Remedy::Rollback), "a rollback would restore the failing spec");
}

#[test]
fn logs_are_offered_only_if_a_container_ran() {
    assert!(offers(&failing(TaskState::Failed, "task: non-zero exit (3)"), Remedy::Logs));
    assert!(!offers(&failing(TaskState::Rejected, "No such image: api:1.9"), Remedy::Logs));
    let start_error = "starting container failed: unable to find user nosuchuser";
    assert!(
        !offers(&failing(TaskState::Failed, start_error), Remedy::Logs),
        "the container never ran"
    );
}

#[test]
fn rollback_plan_reports_an_identical_or_previously_failing_spec() {
    let mut c = failing(TaskState::Failed, "task: non-zero exit (7)");
    c.tasks[0].spec = {
        let mut spec = (*c.tasks[0].spec).clone();
        spec.template = 2;
        Arc::new(spec)
    };
    c.last().previous = Some(spec("api:1.9"));
    c.last().previous_template = Some(2);
    let mut c = c.update(UpdateState::RollbackCompleted, "rollback completed");
    let spec_json =
        |image: &str| json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": image}}});
    let document = |previous: &str| Document {
        target: c.services[0].id.clone().into(),
        name: "web".into(),
        version: 7,
        spec: spec_json("api:1.8"),
        previous: Some(spec_json(previous)),
    };
    let plan =
        |c: &Cluster, d: Document| Plan::new(ClusterNo(0), &[d], &Change::Rollback, &c.store());
    let rollback = plan(&c, document("api:1.9"));
    let undoes = expected!(RollbackUndoesRollback, "task: non-zero exit (7)");
    let consequence = undoes.find(&rollback.warnings).unwrap().consequence;
    assert_eq!(consequence, Some(skep::action::plan::Consequence::FailingTasks));
    let same = document("api:1.8");
    let no_op = plan(&c, same);
    assert!(
        no_op.is_empty() && no_op.skipped[0].to_string().contains("the previous spec is identical")
    );
    let update = document("api:1.9");
    c.last().update = None;
    assert!(!warns!(plan(&c, update), RollbackUndoesRollback));
}

#[test]
fn problem_of_a_service_that_never_ran_starts_at_its_creation() {
    let mut c = failing(TaskState::Rejected, "No such image: api:1.9");
    c.last().created = Some(ago(1_440));
    assert_eq!(most_urgent_problem(&c).since, Onset::At(ago(1_440)));
    assert!(
        most_urgent_problem(&c).explanation.starts_with("The service has never run."),
        "{}",
        most_urgent_problem(&c).explanation
    );
    for age in [2, 8, 14] {
        c = c.task(1, TaskState::Rejected, "No such image: api:1.9", age);
    }
    let full = most_urgent_problem(&c);
    assert_eq!(full.since.exact(), None, "a task that ran may have been pruned");
    assert!(!full.explanation.contains("never run"), "{}", full.explanation);
    // This no longer applies once a task has run.
    let ran = c.clone().task(1, TaskState::Failed, "task: non-zero exit (1)", 30);
    assert_ne!(most_urgent_problem(&ran).since, Onset::At(ago(1_440)));
    let updated = c.update(UpdateState::Updating, "update in progress");
    assert_ne!(most_urgent_problem(&updated).since, Onset::At(ago(1_440)));
}

#[test]
fn change_time_ignores_writes_that_leave_the_spec_unchanged() {
    let changed = |c: &Cluster| c.store().spec_changed_at(&c.services[0]);
    let mut c = cluster().manager("m1").service("web", 1);
    // Regaining quorum rewrites the service without changing its spec.
    c.last().updated = Some(ago(5));
    assert_eq!(changed(&c), Some(ago(12 * 86_400)));
    // Completing an update also rewrites the service.
    let mut updated = c.clone().update(UpdateState::Completed, "update completed");
    updated.last().updated = Some(ago(5));
    assert_eq!(changed(&updated), Some(ago(130)));
    // Scaling sets no update status.
    c.last().spec = spec("api:1.9");
    c.last().previous = Some(spec("api:1.8"));
    assert_eq!(changed(&c), Some(ago(5)));
    // After an identical write, the time of the last change is unknown unless skep observed it.
    c.last().previous = Some(spec("api:1.9"));
    assert_eq!(changed(&c), None);
    let mut store = c.store();
    let subject = Subject::Service(c.services[0].id.clone());
    store.load_history(vec![skep::cluster::Entry {
        seq: 0,
        kept: true,
        at: ago(700),
        kind: "service".into(),
        name: "web".into(),
        text: "image api:1.8 → api:1.9".into(),
        subject,
        gravity: skep::cluster::EntryLevel::Note,
        meaning: skep::cluster::EntryCategory::Change,
        who: None,
        state: None,
    }]);
    assert_eq!(store.spec_changed_at(&c.services[0]), Some(ago(700)));
}

/// Builds a start-first update whose new task does not fit next to the old one.
fn stuck(setup: impl FnOnce(&mut Cluster), err: &str) -> Cluster {
    let mut c = cluster().manager("n1").service("web", 1);
    setup(&mut c);
    let mut c = c.update(UpdateState::Updating, "update in progress");
    c.last().update_config.order = "start-first".into();
    c.last().template = 2;
    let mut c = c.task(1, TaskState::Pending, err, 60);
    let task = c.tasks.last_mut().unwrap();
    task.node = None;
    Arc::make_mut(&mut task.spec).template = 2;
    c
}

#[test]
fn stuck_start_first_update_suggests_stop_first() {
    let port = |c: &mut Cluster| {
        c.last().ports.push(Port {
            protocol: "tcp".into(),
            target: 80,
            published: 5000,
            mode: PublishMode::Host,
        });
    };
    let memory = |c: &mut Cluster| {
        c.last().reserved.memory = 5 << 30;
        Arc::make_mut(&mut c.tasks[0].spec).reserved.memory = 5 << 30;
    };
    let max = |c: &mut Cluster| {
        c.last().max_per_node = 1;
        Arc::make_mut(&mut c.tasks[0].spec).max_per_node = 1;
    };
    let host = stuck(port, "no suitable node (host-mode port already in use on 1 node)");
    let oversized = stuck(memory, "no suitable node (insufficient resources on 1 node)");
    let full = stuck(max, "no suitable node (max replicas per node limit exceed)");
    for c in [host, oversized, full] {
        let problem = most_urgent_problem(&c);
        assert_eq!(problem.rule, RuleId::UpdateStuck, "{problem:?}");
        let (remedy, hint) = &problem.remedies[0];
        assert_eq!(*remedy, Remedy::Update, "{problem:?}");
        assert_eq!(hint, "set the update order to stop-first to unblock the update");
        let scale = problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Scale);
        assert!(!scale, "{:?}", problem.remedies);
        assert!(!problem.message.contains("one per node"), "{}", problem.message);
    }
}

#[test]
fn recent_rollback_takes_precedence_over_missing_replicas() {
    let problem_after = |age: i64| {
        let mut c = cluster().manager("m1").node("n2").service("web", 2);
        c.tasks.pop();
        c.last().limits = Resources::default();
        let mut c = c.task(2, TaskState::Failed, "task: non-zero exit (3)", 20).update(
            UpdateState::RollbackCompleted,
            "update rolled back due to failure or early termination of task x",
        );
        c.last().update.as_mut().unwrap().completed = Some(ago(age));
        // The failed task ran the spec that was rolled back.
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 77;
        most_urgent_problem(&c)
    };
    let recent = problem_after(60);
    assert_eq!((recent.rule, recent.severity), (RuleId::UpdateRolledBack, Severity::Warning));
    assert!(recent.message.starts_with("web 1/2: update rolled back"), "{}", recent.message);
    assert_eq!(problem_after(3_600).rule, RuleId::ServiceBelow);
}

#[test]
fn single_restart_attempt_uses_the_singular() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    c.last().restart.max_attempts = 1;
    for age in [310, 300] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let problem = most_urgent_problem(&c);
    assert!(problem.message.contains("its only restart attempt is used up"), "{problem:?}");
}

#[test]
fn suggested_memory_limit_is_twice_the_current_one() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    c.last().limits = Resources { memory: 8 << 20, ..Resources::default() };
    let problem =
        most_urgent_problem(&c.task(1, TaskState::Failed, "task: non-zero exit (137)", 20));
    assert_eq!(problem.fixes, [Fix::Update("id-of-web".into(), Setting::MemoryLimit(16 << 20))]);
}

#[test]
fn rollback_remedy_notes_when_the_problem_predates_the_change() {
    let advice = |changed: i64, template: u64| {
        let mut c = failing(TaskState::Failed, "task: non-zero exit (3)");
        for age in [30, 40, 50] {
            c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
        }
        let web = c.last();
        web.spec = spec("api:1.9");
        web.previous = Some(spec("api:1.8"));
        web.previous_template = Some(template);
        web.updated = Some(ago(changed));
        let problem = most_urgent_problem(&c);
        problem.remedies.iter().find(|(remedy, _)| *remedy == Remedy::Rollback).unwrap().1.clone()
    };
    assert_eq!(
        advice(43, 2),
        "restore the previous spec",
        "one earlier failure may be a coincidence"
    );
    assert_eq!(advice(60, 2), "restore the previous spec");
    assert_eq!(
        advice(25, 2),
        "pick an older spec that worked; the failures predate the last change"
    );
    assert_eq!(advice(60, 1), "pick an older spec; the last change did not affect the containers");
}

#[test]
fn rollback_warns_if_the_previous_spec_was_failing_when_replaced() {
    let warns = |ages: &[i64]| {
        let mut c = cluster().manager("m1").service("web", 1);
        for age in ages {
            c = c.task(1, TaskState::Failed, "task: non-zero exit (7)", *age);
            Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 2;
        }
        let web = c.last();
        web.previous = Some(spec("api:1.8"));
        web.previous_template = Some(2);
        web.updated = Some(ago(30));
        let spec_json = |image| serde_json::from_str(&spec(image)).unwrap();
        let target = web.id.clone().into();
        let name = "web".into();
        let document = Document {
            target,
            name,
            version: 7,
            spec: spec_json("api:1.9"),
            previous: Some(spec_json("api:1.8")),
        };
        let plan = Plan::new(ClusterNo(0), &[document], &Change::Rollback, &c.store());
        warns!(plan, RollbackTargetWasFailing, "task: non-zero exit (7)")
    };
    assert!(warns(&[40, 50]));
    assert!(!warns(&[40]) && !warns(&[900, 910]));
}

#[test]
fn rollback_of_a_scale_notes_that_failing_tasks_stay() {
    let notes = |crashes: bool, previous_template| {
        let mut c = cluster().manager("m1").service("web", 1);
        if crashes {
            c.tasks.clear();
            for age in [20, 12, 4] {
                c = c.task(1, TaskState::Failed, "task: non-zero exit (7)", age);
            }
        }
        let web = c.last();
        web.previous = Some(spec("api:1.9"));
        web.previous_template = Some(previous_template);
        let scaled =
            |replicas| serde_json::json!({ "Mode": { "Replicated": { "Replicas": replicas } } });
        let document = Document {
            target: web.id.clone().into(),
            name: "web".into(),
            version: 7,
            spec: scaled(1),
            previous: Some(scaled(2)),
        };
        let plan = Plan::new(ClusterNo(0), &[document], &Change::Rollback, &c.store());
        let note = expected!(RollbackKeepsFailingTasks).find(&plan.warnings);
        note.is_some_and(|note| note.severity == skep::action::plan::Severity::Note)
    };
    assert!(notes(true, 1));
    assert!(!notes(false, 1) && !notes(true, 2));
}

/// Adds a task that runs the current spec of [`paused_twice`].
fn with_current_task(c: Cluster, slot: u64, state: TaskState, err: &str) -> Cluster {
    let age = if state == TaskState::Running { 300 } else { 20 };
    let mut c = c.task(slot, state, err, age);
    let spec = Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec);
    spec.image = "shop/api:1.O".into();
    spec.template = 3;
    c
}

/// Builds a service whose update to a missing image was paused and then followed by an environment
/// change. The tasks of the first update have been pruned. One task with the template `running` is
/// still up.
fn paused_twice(running: u64) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("web", 2);
    c.tasks.truncate(1);
    Arc::make_mut(&mut c.tasks[0].spec).template = running;
    let web = c.last();
    web.template = 3;
    web.previous_template = Some(2);
    web.image = "shop/api:1.O".into();
    web.spec = spec("shop/api:1.O");
    web.previous = Some("{}".into());
    let c = with_current_task(c, 2, TaskState::Rejected, "No such image: shop/api:1.O");
    let mut c = c.update(UpdateState::Paused, "update paused");
    c.last().update.as_mut().unwrap().started = Some(ago(23));
    c.last().updated = Some(ago(20));
    c
}

#[test]
fn rollback_is_not_enough_if_only_tasks_of_an_even_older_spec_run() {
    let problem = most_urgent_problem(&paused_twice(1));
    assert!(problem.explanation.contains("An earlier update also did not finish"), "{problem:?}");
    assert!(
        matches!(problem.since, Onset::By(_)),
        "the problem predates the last change: {problem:?}"
    );
    assert_eq!(
        problem.remedies[0],
        (Remedy::Update, "go back to shop/api:1.8, which is still running".into())
    );
    assert!(
        !most_urgent_problem(&paused_twice(2)).explanation.contains("earlier update"),
        "the previous spec is running"
    );

    let plan_rollback = |c: Cluster| {
        let spec = |env: &[&str]| {
            let container = json!({ "Image": "shop/api:1.O", "Env": env });
            json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": container } })
        };
        let raw = json!({ "ID": "id-of-web", "Version": { "Index": 7 },
            "Spec": spec(&["LOG=debug"]), "PreviousSpec": spec(&[]) });
        let documents = [Document::from_service(&raw).unwrap()];
        let plan = Plan::new(ClusterNo(0), &documents, &Change::Rollback, &c.store());
        let is_warned = warns!(plan, RollbackTargetNeverRan, "older spec (shop/api:1.8)");
        (is_warned, plan.confirm)
    };
    assert_eq!(plan_rollback(paused_twice(1)), (true, ConfirmMode::Type("web".into())));
    assert_eq!(plan_rollback(paused_twice(2)), (false, ConfirmMode::Yes));
    // Two updates were made in quick succession, and nothing is failing.
    let mut healthy = paused_twice(1).update(UpdateState::Updating, "update in progress");
    healthy.tasks.truncate(1);
    assert_eq!(
        plan_rollback(with_current_task(healthy.clone(), 2, TaskState::Running, "")),
        (false, ConfirmMode::Yes)
    );
    let pulling =
        with_current_task(healthy, 2, TaskState::Preparing, "failed to resolve reference");
    assert!(plan_rollback(pulling).0, "Docker 29 keeps retrying a failed pull");
    // The service was scaled during an update, and one of the update's tasks was killed.
    let mut scaled = with_current_task(paused_twice(1), 3, TaskState::Running, "");
    scaled.last().previous_template = Some(3);
    assert!(!plan_rollback(scaled).0);
}
