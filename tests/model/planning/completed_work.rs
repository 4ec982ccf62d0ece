//! Tests services whose tasks run to completion: which changes rerun them, and how those runs are
//! tracked. Every case was measured on Docker 20.10, 26.1 and 28.5.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{Change, ConfirmMode, Document, Plan, ScaleTo, WarningId},
    },
    cluster::{
        Mode, NodeState, RestartCondition, TaskState, Timestamp, UpdateState, grant::ClusterNo,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    expected_warning::{assert_warnings, expected, warns},
    planning::plans::risks,
};

const PAUSED: &str = "update paused due to failure or early termination of task ";

/// Builds a service with `n` replicas whose tasks all exited with code 0.
fn completed_service(n: u64, condition: RestartCondition, delay: u64) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("work", 0);
    c.last().mode = Mode::Replicated(n);
    c.last().restart.condition = condition;
    c.last().restart.delay = Duration::from_secs(delay);
    for slot in 1..=n {
        c = c.task(slot, TaskState::Complete, "", 100);
    }
    c
}

fn one_shot(n: u64) -> Cluster {
    completed_service(n, RestartCondition::None, 5)
}

/// Builds a daily service whose next run is waiting for the restart delay.
fn cron() -> Cluster {
    let mut c =
        completed_service(1, RestartCondition::Any, 86_400).task(1, TaskState::Ready, "", 98);
    c.tasks.last_mut().unwrap().desired = TaskState::Ready;
    c
}

fn job(done: u64, total: u64) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("work", 0);
    c.last().mode = Mode::ReplicatedJob { concurrent: total, total };
    for slot in 1..=total {
        let state = if slot <= done { TaskState::Complete } else { TaskState::Running };
        c = c.task(slot, state, "", 100);
        c.tasks.last_mut().unwrap().desired = TaskState::Complete;
    }
    c
}

fn document(mode: &Value) -> Document {
    Document::from_service(&json!({
        "ID": "id-of-work", "Version": { "Index": 7 },
        "Spec": { "Name": "work", "Mode": mode,
            "TaskTemplate": { "ContainerSpec": { "Image": "api:1" } } },
    }))
    .unwrap()
}

fn replicas(n: u64) -> Value {
    json!({ "Replicated": { "Replicas": n } })
}

fn completions(n: u64) -> Value {
    json!({ "ReplicatedJob": { "MaxConcurrent": n, "TotalCompletions": n } })
}

fn plan(document: &Document, change: Change, c: &Cluster) -> Plan {
    Plan::new(ClusterNo(0), std::slice::from_ref(document), &change, &c.store())
}

#[test]
fn plan_warns_that_a_short_run_stops_the_update() {
    let mut document = document(&replicas(3));
    let early_exit = |document: &Document| {
        let mut warnings = plan(document, Change::Force, &one_shot(3)).warnings;
        warnings.retain(|warning| warning.id == WarningId::EarlyExitFailsUpdate);
        warnings
    };
    assert_warnings(&early_exit(&document), [expected!(EarlyExitFailsUpdate, "5s", "pauses")]);
    document.spec["UpdateConfig"] = json!({ "Parallelism": 0 });
    assert_eq!(early_exit(&document), [], "all tasks run at once");
    document.spec["UpdateConfig"] =
        json!({ "FailureAction": "rollback", "Monitor": 9_000_000_000_u64 });
    assert_warnings(&early_exit(&document), [expected!(EarlyExitFailsUpdate, "9s", "rolls back")]);
    document.spec["UpdateConfig"] = json!({ "FailureAction": "continue" });
    assert_eq!(early_exit(&document), []);
}

#[test]
fn job_change_stops_running_tasks_and_zero_completions_starts_none() {
    let mut label = document(&completions(3)).spec;
    label["Labels"] = json!({ "a": "b" });
    let label_plan = plan(&document(&completions(3)), Change::Spec(Box::new(label)), &job(1, 3));
    assert_eq!(
        label_plan.steps[0].task_summary,
        "2 running tasks are stopped; the job runs again: 3 tasks start"
    );
    let zero = plan(&document(&completions(2)), Change::Scale(ScaleTo::Exactly(0)), &job(2, 2));
    assert_eq!(zero.steps[0].task_summary, "the job runs no tasks");
    assert!(!warns!(zero, JobRerun), "{:?}", zero.warnings);
}

#[test]
fn scaling_completed_work_to_zero_needs_only_a_simple_confirmation() {
    let zero = || Change::Scale(ScaleTo::Exactly(0));
    let done = plan(&document(&replicas(1)), zero(), &one_shot(1));
    assert!(done.warnings.is_empty() && done.confirm == ConfirmMode::Yes, "{:?}", done.warnings);
    let periodic = plan(&document(&replicas(1)), zero(), &cron());
    assert_warnings(&risks(&periodic), [expected!(NextRunCanceled)]);
    assert!(periodic.confirm == ConfirmMode::Yes);
    let server = cluster().manager("m1").service("work", 1);
    let server = plan(&document(&replicas(1)), zero(), &server);
    assert_eq!(server.warnings[0].id, WarningId::AllReplicasStop);
    assert_ne!(server.confirm, ConfirmMode::Yes);
}

#[test]
fn scaling_an_unloaded_service_to_zero_requires_typed_confirmation() {
    let zero = Change::Scale(ScaleTo::Exactly(0));
    let plan = plan(&document(&replicas(1)), zero, &cluster().manager("m1"));
    assert_warnings(&risks(&plan), [expected!(AllReplicasStop)]);
    assert_eq!(plan.confirm, ConfirmMode::Type("work".into()));
}

#[test]
fn rejected_rollback_explains_that_the_engine_already_rolled_back() {
    let c = one_shot(1).update(UpdateState::RollbackCompleted, "rollback completed");
    let errors = plan(&document(&replicas(1)), Change::Rollback, &c).skipped;
    assert!(
        errors[0].to_string().contains("the last update was already rolled back"),
        "{errors:?}"
    );
    let errors = plan(&document(&replicas(1)), Change::Rollback, &one_shot(1)).skipped;
    assert!(errors[0].to_string().ends_with("has never been updated"), "{errors:?}");
}

/// During a rollback, the engine treats a slot whose task has exited as empty.
#[test]
fn rollback_reruns_completed_work_even_if_only_a_label_changes() {
    let mut document = document(&replicas(1));
    let mut previous = document.spec.clone();
    previous["Labels"] = json!({ "a": "b" });
    document.previous = Some(previous);
    let rollback = plan(&document, Change::Rollback, &one_shot(1));
    assert_eq!(rollback.steps[0].task_summary, "1 task starts");
    assert!(warns!(rollback, OneShotRerun, "1 task"));
    let rollback = plan(&document, Change::Rollback, &cron());
    assert_eq!(
        rollback.steps[0].task_summary, "no tasks are affected",
        "the next run keeps waiting"
    );
    let mut previous = document.spec.clone();
    previous["TaskTemplate"]["ContainerSpec"]["Image"] = "api:0".into();
    document.previous = Some(previous);
    document.spec["UpdateConfig"] = json!({ "FailureAction": "rollback" });
    let rollback = plan(&document, Change::Rollback, &one_shot(1));
    assert!(warns!(rollback, OneShotRerun, "1 task"));
    assert!(!warns!(rollback, EarlyExitFailsUpdate), "exits are not monitored");
}

fn later(secs: i64) -> Timestamp {
    NOW.add_nanos(secs * 1_000_000_000)
}

/// Returns `c` after a redeploy at [`NOW`], with the new tasks in `slots` reaching `state` one
/// second later.
fn updated(mut c: Cluster, slots: &[u64], state: &TaskState, err: &str) -> Cluster {
    c.last().version = 100;
    c.last().template = 2;
    for slot in slots {
        c = c.task(*slot, state.clone(), err, -1);
        let task = c.tasks.last_mut().unwrap();
        task.created = Some(NOW);
        Arc::make_mut(&mut task.spec).template = 2;
    }
    c
}

fn track_redeploy(n: u64, c: &Cluster) -> ActionTracker {
    let plan = plan(&document(&replicas(n)), Change::Force, &one_shot(n));
    let mut follow = ActionTracker::new(&plan.steps[0], NOW);
    follow.mark_applied(100);
    follow.update(&c.store_at(later(2)), later(2));
    follow
}

fn paused(c: Cluster) -> Cluster {
    let task = c.tasks.last().unwrap().id.clone();
    c.update(UpdateState::Paused, &format!("{PAUSED}{}", task.as_str()))
}

#[test]
fn completed_one_shot_is_not_a_failed_update() {
    for condition in [RestartCondition::None, RestartCondition::OnFailure] {
        let tracker = track_redeploy(
            1,
            &paused(updated(completed_service(1, condition, 5), &[1], &TaskState::Complete, "")),
        );
        assert_eq!(
            (
                tracker.phase.clone(),
                tracker.rollout().unwrap().tasks.ran_to_completion,
                tracker.failing()
            ),
            (Phase::Done, true, None)
        );
    }
    let tracker = track_redeploy(1, &updated(one_shot(1), &[1], &TaskState::Complete, ""));
    assert_eq!(
        (tracker.phase.clone(), tracker.rollout().unwrap().tasks.ran_to_completion),
        (Phase::Done, true),
        "with failure action continue"
    );
    let tracker =
        track_redeploy(3, &paused(updated(one_shot(3), &[1, 3], &TaskState::Complete, "")));
    assert!(
        matches!(&tracker.phase, Phase::Failed(reason) if reason.starts_with("2 of 3 exited with code 0; the other is not")),
        "{:?}",
        tracker.phase
    );
    assert_eq!(tracker.failing(), None);
    let failed = updated(one_shot(1), &[1], &TaskState::Failed, "task: non-zero exit (3)");
    let tracker = track_redeploy(1, &paused(failed));
    assert!(matches!(&tracker.phase, Phase::Failed(reason) if reason.starts_with("update paused")));
    assert!(tracker.failing().is_some());
    // A server that exits has failed, even with exit code 0.
    let server = completed_service(1, RestartCondition::Any, 5);
    let tracker = track_redeploy(1, &paused(updated(server, &[1], &TaskState::Complete, "")));
    assert!(matches!(tracker.phase, Phase::Failed(_)), "{:?}", tracker.phase);
}

#[test]
fn failed_task_that_is_never_restarted_fails_at_once() {
    for (condition, max_attempts) in [(RestartCondition::None, 0), (RestartCondition::OnFailure, 2)]
    {
        let mut c = completed_service(1, condition, 5);
        c.last().restart.max_attempts = max_attempts;
        let tracker =
            track_redeploy(1, &updated(c, &[1], &TaskState::Failed, "task: non-zero exit (3)"));
        assert!(
            matches!(tracker.phase, Phase::Failed(_)) && tracker.failing().is_some(),
            "{:?}",
            tracker.phase
        );
    }
}

#[test]
fn failed_task_that_will_be_replaced_is_still_awaited() {
    let unlimited = completed_service(1, RestartCondition::OnFailure, 5);
    let unlimited = updated(unlimited, &[1], &TaskState::Failed, "task: non-zero exit (3)");
    assert_eq!(track_redeploy(1, &unlimited).phase, Phase::Converging);

    let mut old_spec = updated(one_shot(1), &[1], &TaskState::Failed, "task: non-zero exit (3)");
    old_spec.last().template = 3;
    assert_eq!(track_redeploy(1, &old_spec).phase, Phase::Converging);
}

#[test]
fn successful_run_rolled_back_by_the_engine_is_reported_as_having_run() {
    let mut c = updated(one_shot(1), &[1], &TaskState::Complete, "");
    c.last().template = 1;
    let c = c.task(1, TaskState::Complete, "", -2);
    let c = c.update(UpdateState::RollbackCompleted, "rollback completed");
    let tracker = track_redeploy(1, &c);
    assert!(
        matches!(&tracker.phase, Phase::Failed(reason) if reason.starts_with("exited with code 0, but the engine")),
        "{:?}",
        tracker.phase
    );
}

#[test]
fn scaled_job_is_done_when_its_new_run_completes() {
    let mut c = job(5, 5);
    c.last().version = 100;
    c.last().job_iteration = 1;
    c.last().mode = Mode::ReplicatedJob { concurrent: 5, total: 2 };
    let plan = plan(&document(&completions(5)), Change::Scale(ScaleTo::Exactly(2)), &job(5, 5));
    let mut tracker = ActionTracker::new(&plan.steps[0], NOW);
    tracker.mark_applied(100);
    tracker.update(&c.store_at(later(1)), later(1));
    assert_eq!(
        (tracker.phase.clone(), tracker.done(), tracker.total()),
        (Phase::Converging, 0, 2),
        "the previous run should not count"
    );
    for slot in 1..=2 {
        c = c.task(slot, TaskState::Complete, "", -2);
        c.tasks.last_mut().unwrap().desired = TaskState::Complete;
    }
    tracker.update(&c.store_at(later(3)), later(3));
    assert_eq!(
        (tracker.phase.clone(), tracker.done(), tracker.rollout().unwrap().tasks.ran_to_completion),
        (Phase::Done, 2, true)
    );
}

#[test]
fn old_tasks_count_as_running_during_an_update() {
    let mut c = cluster().manager("m1").node("n2").service("work", 3);
    c.last().version = 100;
    c.last().template = 2;
    let tracker = track_redeploy(3, &c);
    assert_eq!(
        (tracker.done(), tracker.total(), tracker.rollout().unwrap().tasks.running),
        (0, 3, 3)
    );
}

/// Only a task that ran the new spec after the write shows that the work was done.
#[test]
fn other_engine_rollbacks_are_not_reported_as_successful_runs() {
    let failure_reason = |c: Cluster| {
        let tracker =
            track_redeploy(1, &c.update(UpdateState::RollbackCompleted, "rollback completed"));
        let Phase::Failed(reason) = tracker.phase else { panic!("{:?}", tracker.phase) };
        reason
    };
    // A server exited with code 0.
    let mut server =
        updated(completed_service(1, RestartCondition::Any, 5), &[1], &TaskState::Complete, "");
    server.last().template = 1;
    assert_eq!(failure_reason(server), "rolled back by the engine");
    // The task ran an older spec before the write.
    let mut old = updated(one_shot(1), &[1], &TaskState::Complete, "");
    old.tasks.last_mut().unwrap().created = Some(later(-3_600));
    old.last().template = 1;
    assert_eq!(failure_reason(old), "rolled back by the engine");
    // The old spec fails when the rollback reruns it, but that failure did not cause the rollback.
    let mut rerun = updated(one_shot(1), &[1], &TaskState::Complete, "");
    rerun.last().template = 1;
    let mut rerun = rerun.task(1, TaskState::Failed, "task: non-zero exit (3)", -2);
    rerun.tasks.last_mut().unwrap().created = Some(later(2));
    assert!(failure_reason(rerun).starts_with("exited with code 0, but the engine"));
}

#[test]
fn completed_job_task_counts_even_if_its_node_is_down() {
    let mut c = job(2, 2);
    c.last().version = 100;
    let plan = plan(&document(&completions(3)), Change::Scale(ScaleTo::Exactly(2)), &job(3, 3));
    let mut tracker = ActionTracker::new(&plan.steps[0], NOW);
    tracker.mark_applied(100);
    c.nodes[1].state = NodeState::Down;
    tracker.update(&c.store_at(later(1)), later(1));
    assert_eq!((tracker.phase.clone(), tracker.done(), tracker.total()), (Phase::Done, 2, 2));
}
