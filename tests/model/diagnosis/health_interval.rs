//! A long interval of a health check is a problem only if it keeps a working service down.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{HealthCheck, Mode, TaskHealthCheck, TaskState},
    triage::{RuleId, Severity, Thresholds, problems},
};

use crate::support::cluster_fixture::{Cluster, NOW, ago, cluster};

/// Replaces the first of `replicas` tasks `age` seconds ago with one that is checked every
/// `interval` seconds.
pub fn replaced(replicas: u64, interval: u64, age: i64) -> Cluster {
    let mut c = cluster().manager("m1").service("web", replicas);
    let old = &mut c.tasks[0];
    old.state = TaskState::Shutdown;
    old.desired = TaskState::Shutdown;
    old.since = Some(ago(age + 1));
    old.updated = old.since;

    let mut c = c.task(1, TaskState::Starting, "", age);
    let check = HealthCheck { interval: Duration::from_secs(interval), ..HealthCheck::DEFAULT };
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).health = TaskHealthCheck::Defined(check);
    c
}

fn alarms(c: &Cluster) -> Vec<(RuleId, Option<RuleId>)> {
    let all = problems(&c.store(), NOW, &Thresholds::default());
    all.iter().filter(|p| p.severity > Severity::Advice).map(|p| (p.rule, p.cause)).collect()
}

#[test]
fn service_that_was_serving_is_down_after_a_minute() {
    let down = |cause| [(RuleId::ServiceDown, Some(cause))];
    assert_eq!(alarms(&replaced(1, 600, 50)), []);
    assert_eq!(alarms(&replaced(1, 600, 70)), down(RuleId::HealthCheckPending));
    assert_eq!(alarms(&replaced(1, 600, 700)), down(RuleId::StuckStarting), "the check has run");
}

#[test]
fn usual_interval_and_rollout_with_serving_tasks_stay_quiet() {
    assert_eq!(alarms(&replaced(1, 30, 70)), []);
    assert_eq!(alarms(&replaced(2, 600, 70)), []);
}

#[test]
fn first_start_and_job_stay_quiet() {
    let mut first = replaced(1, 600, 70);
    first.tasks.remove(0);
    assert_eq!(alarms(&first), []);

    let mut job = replaced(1, 600, 70);
    job.last().mode = Mode::GlobalJob;
    assert_eq!(alarms(&job), []);
}
