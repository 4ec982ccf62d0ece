//! Tests how plans describe work that runs again: jobs, one-shot and periodic services,
//! and paused updates.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, ConfirmMode, Document, Plan, ScaleTo, Warning, WarningId},
    cluster::{Mode, RestartCondition, RestartPolicy, TaskState, UpdateState, grant::ClusterNo},
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    expected_warning::{expected, warns},
    planning::plans::risks,
};

fn document(mode: Value) -> Document {
    Document::from_service(&json!({
        "ID": "id-of-work", "Version": { "Index": 7 },
        "Spec": { "Name": "work", "Labels": {}, "Mode": mode,
            "TaskTemplate": { "ContainerSpec": { "Image": "shop/api:1.8" } } },
    }))
    .unwrap()
}

fn replicated(replicas: u64) -> Document {
    document(json!({ "Replicated": { "Replicas": replicas } }))
}

fn plan(c: &Cluster, document: &Document, change: &Change) -> Plan {
    Plan::new(ClusterNo(0), std::slice::from_ref(document), change, &c.store())
}

/// Returns the plan's task summary, its warnings, and whether it requires typing the name.
fn describe_plan(
    c: &Cluster,
    document: &Document,
    change: &Change,
) -> (String, Vec<Warning>, bool) {
    let plan = plan(c, document, change);
    let typed = matches!(plan.confirm, ConfirmMode::Type(_));
    (plan.steps[0].task_summary.clone(), risks(&plan), typed)
}

fn add_label(document: &Document) -> Change {
    let mut spec = document.spec.clone();
    spec["Labels"]["a"] = "b".into();
    Change::Spec(Box::new(spec))
}

fn work(replicas: u64, condition: RestartCondition, delay: u64) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("work", replicas);
    c.tasks.clear();
    let delay = Duration::from_secs(delay);
    c.last().restart = RestartPolicy { condition, delay, ..RestartPolicy::default() };
    c
}

#[test]
fn completed_one_shot_reruns_only_if_its_template_changes() {
    for condition in [RestartCondition::None, RestartCondition::OnFailure] {
        let c = work(1, condition, 5).task(1, TaskState::Complete, "", 300);
        for change in [Change::Force, Change::Image("shop/api:1.9".into())] {
            let (text, warnings, _) = describe_plan(&c, &replicated(1), &change);
            assert_eq!(text, "no running task is replaced; 1 task starts");
            assert!(expected!(OneShotRerun, "1 task").is_in(&warnings), "{warnings:?}");
        }
        let (text, warnings, _) = describe_plan(&c, &replicated(1), &add_label(&replicated(1)));
        assert_eq!((text.as_str(), warnings), ("no tasks are affected", vec![]));
        let (text, warnings, _) =
            describe_plan(&c, &replicated(1), &Change::Scale(ScaleTo::Exactly(2)));
        assert_eq!((text.as_str(), warnings), ("1 replica starts", vec![]));
    }
}

#[test]
fn template_change_runs_a_waiting_periodic_task_immediately() {
    let mut c = work(1, RestartCondition::Any, 86_400).task(1, TaskState::Complete, "", 3_600);
    c = c.task(1, TaskState::Ready, "", 3_600);
    let task = c.tasks.last_mut().unwrap();
    task.desired = TaskState::Ready;
    task.created = Some(ago(3_600));
    let (text, warnings, _) =
        describe_plan(&c, &replicated(1), &Change::Image("shop/api:1.9".into()));
    assert_eq!(text, "no running task is replaced; 1 task starts");
    assert!(expected!(ScheduledRunStartsEarly, "1 task").is_in(&warnings), "{warnings:?}");
}

#[test]
fn redeploy_also_starts_missing_tasks() {
    let mut c = work(3, RestartCondition::Any, 5);
    for slot in 1..3 {
        c = c.task(slot, TaskState::Running, "", 300);
    }
    let (text, ..) = describe_plan(&c, &replicated(3), &Change::Force);
    assert!(text.starts_with("2 running tasks are replaced, 1 at a time"), "{text}");
    assert!(text.contains("; 1 task starts; existing tasks run on "), "{text}");
}

#[test]
fn any_change_to_a_job_reruns_all_of_its_tasks() {
    let mut c = work(3, RestartCondition::None, 5);
    c.last().mode = Mode::ReplicatedJob { concurrent: 3, total: 3 };
    for slot in 1..4 {
        c = c.task(slot, TaskState::Complete, "", 300);
        c.tasks.last_mut().unwrap().desired = TaskState::Complete;
    }
    let job = document(json!({ "ReplicatedJob": { "MaxConcurrent": 3, "TotalCompletions": 3 } }));
    let scale = |n| Change::Scale(ScaleTo::Exactly(n));
    for (change, runs) in [(add_label(&job), 3), (scale(5), 5), (scale(2), 2), (Change::Force, 3)] {
        let (text, warnings, _) = describe_plan(&c, &job, &change);
        assert_eq!(text, format!("the job runs again: {runs} tasks start"), "{change:?}");
        assert!(expected!(JobRerun, "3 completed tasks").is_in(&warnings), "{warnings:?}");
    }
}

#[test]
fn any_write_resumes_a_paused_update() {
    let mut c = work(4, RestartCondition::Any, 5);
    for slot in 1..5 {
        c = c.task(slot, TaskState::Running, "", 300);
        let spec = Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec);
        spec.template = if slot < 3 { 1 } else { 2 };
    }
    c.last().template = 2;
    for (state, is_paused) in [
        (UpdateState::Paused, true),
        (UpdateState::RollbackPaused, true),
        (UpdateState::Completed, false),
    ] {
        let c = c.clone().update(state, "update paused due to failure");
        for change in [add_label(&replicated(4)), Change::Scale(ScaleTo::Exactly(5))] {
            let (text, warnings, typed) = describe_plan(&c, &replicated(4), &change);
            let expected = expected!(ResumesPausedUpdate, "2 tasks");
            assert_eq!(expected.is_in(&warnings), is_paused, "{warnings:?}");
            assert_eq!(text.starts_with("2 running tasks are replaced"), is_paused, "{text}");
            assert_eq!(typed, is_paused);
        }
        for change in [Change::Stop, Change::Scale(ScaleTo::Exactly(0))] {
            let (_, warnings, _) = describe_plan(&c, &replicated(4), &change);
            let resumes = |risk: &Warning| risk.id == WarningId::ResumesPausedUpdate;
            assert!(!warnings.iter().any(resumes), "no task is left to replace: {warnings:?}");
        }
        let (_, warnings, typed) = describe_plan(&c, &replicated(4), &Change::Image("a:3".into()));
        let expected = warnings.iter().any(|risk| risk.id == WarningId::ResumesPausedUpdate);
        assert!(!expected && !typed, "a new image replaces every task: {warnings:?}");
    }
}

#[test]
fn service_scaled_to_zero_is_not_described_as_a_job() {
    let mut c = work(2, RestartCondition::Any, 5);
    for slot in 1..3 {
        c = c.task(slot, TaskState::Running, "", 300);
    }
    let (text, ..) = describe_plan(&c, &replicated(2), &Change::Scale(ScaleTo::Exactly(0)));
    assert!(text.starts_with("2 of 2 replicas stop"), "{text}");
}

/// The engine counts an early exit as a failure, unless the policy tolerates any number of them.
#[test]
fn early_exit_warning_appears_only_if_it_would_trigger_a_rollback() {
    let c = work(1, RestartCondition::None, 5).task(1, TaskState::Complete, "", 300);
    let warns = |policy: Value| {
        let mut document = replicated(1);
        document.spec["UpdateConfig"] = policy;
        let plan = plan(&c, &document, &Change::Force);
        warns!(plan, EarlyExitFailsUpdate, "rolls back")
    };
    assert!(warns(json!({ "FailureAction": "rollback" })));
    assert!(warns(json!({ "FailureAction": "rollback", "MaxFailureRatio": 0.5 })));
    assert!(!warns(json!({ "FailureAction": "rollback", "MaxFailureRatio": 1 })));
    assert!(!warns(json!({ "FailureAction": "continue" })));
}

#[test]
fn resumed_update_does_not_count_tasks_that_are_already_stopping() {
    let mut c = work(2, RestartCondition::Any, 5);
    for slot in 1..3 {
        c = c.task(slot, TaskState::Running, "", 300);
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 1;
    }
    c.tasks.last_mut().unwrap().desired = TaskState::Shutdown;
    c.last().template = 2;
    let c = c.update(UpdateState::Paused, "update paused due to failure");
    let (_, warnings, _) = describe_plan(&c, &replicated(2), &add_label(&replicated(2)));
    assert!(expected!(ResumesPausedUpdate, "1 task").is_in(&warnings), "{warnings:?}");
}
