//! Tests that triage, progress tracking and plans agree on whether a service is crash-looping.

use skep::{
    cluster::{
        ClusterInfo, Delta, Store, TaskState,
        history::{confirmed_crash_loop, current_spec_failure},
    },
    triage::{Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

/// Builds a service whose replicas each exited `crashes` times with `exit_code`, ten seconds apart.
/// Their replacements have been running for `uptime` seconds.
fn crashing(replicas: u64, crashes: i64, exit_code: i64, uptime: i64) -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", replicas);
    c.tasks.clear();
    let err = format!("task: non-zero exit ({exit_code})");
    for slot in 1..=replicas {
        for crash in 0..crashes {
            c = c.task(slot, TaskState::Failed, &err, uptime + 5 + 10 * crash);
        }
        c = c.task(slot, TaskState::Running, "", uptime);
    }
    c
}

/// Returns whether triage reports the service, whether progress tracking would give up on it, and
/// whether a plan would warn that its new tasks fail.
fn verdicts(c: &Cluster) -> [bool; 3] {
    verdicts_in(c, &c.store())
}

fn verdicts_in(c: &Cluster, store: &Store) -> [bool; 3] {
    let service = &c.services[0];
    [
        problems(store, NOW, &Thresholds::default()).iter().any(|p| p.needs_attention()),
        confirmed_crash_loop(service, store, ago(3_600), NOW).is_some(),
        current_spec_failure(service, store).is_some(),
    ]
}

#[test]
fn crash_loop_ends_after_the_grace_period_and_plans_wait_longer() {
    assert_eq!(verdicts(&crashing(1, 1, 1, 1)), [false; 3]);
    for uptime in 1..40 {
        let expected = [uptime < 15, uptime < 15, uptime < 30];
        assert_eq!(verdicts(&crashing(1, 3, 1, uptime)), expected, "up for {uptime} s");
    }
}

#[test]
fn two_crashes_per_replica_are_reported_but_do_not_fail_a_rollout() {
    assert_eq!(verdicts(&crashing(3, 2, 1, 1)), [true, false, true]);
}

#[test]
fn exit_code_255_is_a_crash_unless_the_engine_restarted() {
    let mut c = crashing(3, 2, 255, 1);
    assert_eq!(verdicts(&c), [true, false, true]);
    c.nodes.iter_mut().for_each(|node| node.updated = Some(ago(4)));
    assert_eq!(verdicts(&c), [false; 3]);
    c.tasks = crashing(3, 3, 255, 1).tasks;
    assert_eq!(verdicts(&c), [true; 3], "a restart doesn't end three tasks of a slot");
}

#[test]
fn crashes_before_the_given_time_do_not_confirm_a_loop() {
    let c = crashing(1, 3, 1, 1);
    assert!(confirmed_crash_loop(&c.services[0], &c.store(), ago(20), NOW).is_none());
}

/// The history limit comes from `/info`. If a socket proxy denies that request, the limit is 0.
#[test]
fn unknown_history_limit_is_assumed_to_be_the_default() {
    // Two crashes, each after more than a minute, with `stopped` short-lived tasks between them.
    for (stopped, is_loop) in [(1, false), (2, true)] {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 1);
        c.tasks.clear();
        let ended = [(TaskState::Failed, 400, 200)]
            .into_iter()
            .chain((0..stopped).map(|n| (TaskState::Shutdown, 200 - 5 * n, 195 - 5 * n)))
            .chain([(TaskState::Failed, 200 - 5 * stopped, 90)]);
        for (state, created, ended) in ended {
            let err = if state == TaskState::Failed { "task: non-zero exit (1)" } else { "" };
            c = c.task(1, state, err, ended);
            c.tasks.last_mut().unwrap().created = Some(ago(created));
        }
        c = c.task(1, TaskState::Running, "", 85);
        let mut store = c.store();
        assert_eq!(verdicts_in(&c, &store), [is_loop, is_loop, false]);
        store.apply(Delta::Cluster(ClusterInfo { history_limit: 0, ..c.info() }), NOW);
        assert_eq!(verdicts_in(&c, &store), [is_loop, is_loop, false], "{stopped} stopped");
    }
}
