//! Findings for tasks that the restart policy does not replace.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{Availability, HealthCheck, Mode, RestartCondition, TaskHealthCheck, TaskState},
    triage::{Onset, RuleId, Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const EVICTED: &str = "assigned node no longer meets constraints";
const DOWN: [(RuleId, Option<RuleId>); 1] = [(RuleId::ServiceDown, Some(RuleId::AttemptsUsedUp))];

/// Returns a cluster with one service that has no tasks yet.
fn service(replicas: u64, condition: RestartCondition, max_attempts: u64) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("app", 0);
    c.last().mode = Mode::Replicated(replicas);
    c.last().restart.condition = condition;
    c.last().restart.max_attempts = max_attempts;
    c
}

/// Adds a task that exited with code 0 five minutes ago, after `lifetime` seconds.
fn exited(c: Cluster, lifetime: i64, health: TaskHealthCheck) -> Cluster {
    let mut c = c.task(1, TaskState::Complete, "", 300);
    let task = c.tasks.last_mut().unwrap();
    task.created = Some(ago(300 + lifetime));
    Arc::make_mut(&mut task.spec).health = health;
    c
}

/// Returns the rule and the cause of every warning and critical problem.
fn findings(c: &Cluster) -> Vec<(RuleId, Option<RuleId>)> {
    let all = problems(&c.store(), NOW, &Thresholds::default());
    all.iter().filter(|p| p.severity != Severity::Advice).map(|p| (p.rule, p.cause)).collect()
}

#[test]
fn published_server_that_exits_zero_is_reported_down() {
    for condition in [RestartCondition::OnFailure, RestartCondition::None] {
        let c = exited(service(1, condition, 0).port(80), 20, TaskHealthCheck::Inherited);
        assert_eq!(findings(&c), DOWN);
        assert_eq!(c.store().health().missing, 1);
        assert_eq!(problems(&c.store(), NOW, &Thresholds::default())[0].since, Onset::At(ago(300)));
    }
}

#[test]
fn healthy_server_without_ports_that_exits_zero_is_reported_down() {
    let check = TaskHealthCheck::Defined(HealthCheck::DEFAULT);
    assert_eq!(findings(&exited(service(1, RestartCondition::OnFailure, 0), 600, check)), DOWN);
}

#[test]
fn one_shots_are_not_reported() {
    let slow_start = HealthCheck { start_period: Duration::from_secs(900), ..HealthCheck::DEFAULT };
    for (lifetime, health) in [
        (7_200, TaskHealthCheck::Inherited),
        (7_200, TaskHealthCheck::Disabled),
        (80, TaskHealthCheck::Defined(HealthCheck::DEFAULT)),
        (600, TaskHealthCheck::Defined(slow_start)),
    ] {
        let c = exited(service(1, RestartCondition::OnFailure, 0), lifetime, health);
        assert_eq!(findings(&c), [], "{lifetime} {health:?}");
        assert_eq!(c.store().health().missing, 0);
    }
}

#[test]
fn restart_policy_is_the_cause_after_a_drain_or_label_change() {
    for (condition, attempts) in [(RestartCondition::None, 0), (RestartCondition::OnFailure, 3)] {
        let mut drained =
            service(1, condition.clone(), attempts).task(1, TaskState::Shutdown, "", 300);
        drained.nodes[0].availability = Availability::Drain;
        assert_eq!(findings(&drained), DOWN);
        let evicted = service(1, condition, attempts).task(1, TaskState::Rejected, EVICTED, 300);
        assert_eq!(findings(&evicted), DOWN);
    }
}

#[test]
fn slot_left_by_a_scale_down_is_not_given_up() {
    let c = service(1, RestartCondition::None, 0).task(1, TaskState::Running, "", 900).task(
        2,
        TaskState::Shutdown,
        "",
        300,
    );
    assert!(c.services[0].idle_slots(c.tasks.iter(), &c.store()).is_empty());
}

#[test]
fn global_service_is_not_missing_a_task_on_a_node_it_was_evicted_from() {
    for (state, err) in [(TaskState::Shutdown, ""), (TaskState::Rejected, EVICTED)] {
        let mut c = service(0, RestartCondition::None, 0).task(0, state, err, 300);
        c.last().mode = Mode::Global;
        assert_eq!(c.store().health().missing, 0);
    }
}
