//! Tests that resolved failures stay resolved. A start that needed retries is not a crash loop, no
//! matter how many replicas retried, and later events do not bring it back. The timings were taken
//! from a real swarm.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Availability, Mode, NodeState, RestartCondition, RestartPolicy, TaskState, UpdateState,
    },
    triage::{RuleId, Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const EXIT: &str = "task: non-zero exit (1)";

/// Builds a service that was created `age` seconds ago and has no tasks.
fn new_service(replicas: u64, age: i64) -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("api", replicas);
    c.tasks.clear();
    c.last().created = Some(ago(age));
    c.last().updated = Some(ago(age));
    c
}

/// Adds a task that was created `created_ago` seconds ago and entered `state` `since` seconds ago.
fn task(c: Cluster, slot: u64, state: TaskState, created_ago: i64, since: i64) -> Cluster {
    let err = if state == TaskState::Failed { EXIT } else { "" };
    let mut c = c.task(slot, state, err, since);
    c.tasks.last_mut().unwrap().created = Some(ago(created_ago));
    c
}

/// Adds a task that is waiting for its restart delay to pass.
fn retry(c: Cluster, slot: u64, age: i64) -> Cluster {
    let mut c = task(c, slot, TaskState::Ready, age, age);
    c.tasks.last_mut().unwrap().desired = TaskState::Ready;
    c
}

/// Builds three replicas that each failed `failures` times, 4 seconds after starting, and have now
/// been running for `uptime` seconds.
fn running(failures: i64, uptime: i64) -> Cluster {
    let started_ago = uptime + 9 * failures;
    let mut c = new_service(3, started_ago);
    for slot in 1..=3 {
        for failed in 0..failures {
            let at = started_ago - 9 * failed;
            let delay = if failed > 0 { 5 } else { 0 };
            c = task(c, slot, TaskState::Failed, at + delay, at - 4);
        }
        c = task(c, slot, TaskState::Running, uptime + 5, uptime);
    }
    c
}

fn alerts(c: &Cluster) -> Vec<(RuleId, Severity, String)> {
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let serious = all.into_iter().filter(|p| p.severity > Severity::Advice);
    serious.map(|p| (p.rule, p.severity, p.message.clone())).collect()
}

#[test]
fn replicas_that_each_fail_once_are_not_a_crash_loop() {
    for uptime in [0, 1, 5, 14, 60] {
        assert_eq!(alerts(&running(1, uptime)), [], "{uptime} s after the start");
    }
    // A new service has no users yet, so retrying its first tasks is only a warning.
    let starting_service = |age: i64, failures: i64| {
        let mut c = new_service(3, age);
        for slot in 1..=3 {
            for failed in 0..failures {
                c = task(c, slot, TaskState::Failed, 7 + 9 * failed, 3 + 9 * failed);
            }
            c = retry(c, slot, 3);
        }
        c
    };
    let reported = alerts(&starting_service(7, 1));
    assert_eq!(
        (reported.len(), reported[0].0, reported[0].1),
        (1, RuleId::ServiceDown, Severity::Warning)
    );
    assert!(reported[0].2.starts_with("api 0/3: exit 1"), "{reported:?}");
    for (age, failures) in [(16, 2), (25, 3), (55, 4)] {
        assert_eq!(
            alerts(&starting_service(age, failures))[0].1,
            Severity::Warning,
            "its database may still be starting"
        );
    }
    assert_eq!(
        alerts(&starting_service(61, 4))[0].1,
        Severity::Critical,
        "still failing after a minute"
    );
    assert_eq!(
        alerts(&starting_service(86_400, 1))[0].1,
        Severity::Critical,
        "the service was up before"
    );
    let mut given_up = starting_service(7, 1);
    given_up.tasks.retain(|t| t.state == TaskState::Failed);
    for task in &mut given_up.tasks {
        Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::None;
    }
    assert_eq!(alerts(&given_up)[0].1, Severity::Critical, "the tasks will not be restarted");
    let mut no_image = starting_service(7, 1);
    for task in no_image.tasks.iter_mut().filter(|t| t.state == TaskState::Failed) {
        task.state = TaskState::Rejected;
        task.err = "No such image: shop/api:9".into();
    }
    assert_eq!(alerts(&no_image)[0].1, Severity::Critical, "a retry cannot fix a missing image");
    let mut no_program = starting_service(7, 1);
    for task in no_program.tasks.iter_mut().filter(|t| t.state == TaskState::Failed) {
        task.err = "task: non-zero exit (127)".into();
    }
    assert_eq!(
        alerts(&no_program)[0].1,
        Severity::Critical,
        "a retry cannot fix a missing program"
    );
}

/// Each failed task ran for 4 seconds.
#[test]
fn task_that_outlives_the_failed_tasks_counts_as_stable() {
    for failures in 2..=4 {
        let alerts_for = |uptime: i64, age: i64| {
            let mut c = running(failures, uptime);
            c.last().created = Some(ago(age));
            alerts(&c)
        };
        let down = &alerts_for(2, 3_600)[0];
        assert!(down.1 == Severity::Critical && down.2.contains("is crash-looping"), "{down:?}");
        for uptime in 6..20 {
            let after = alerts_for(uptime, 3_600);
            let is_down = after.iter().any(|(rule, ..)| *rule == RuleId::ServiceDown);
            assert!(!is_down, "{failures} failures, {uptime} s after them: {after:?}");
        }
        for uptime in 0..20 {
            let new = alerts_for(uptime, uptime + 9 * failures);
            assert!(new.iter().all(|s| s.1 < Severity::Critical), "{uptime} s: {new:?}");
        }
    }
}

/// Drains the tasks in `slots` from their node. At `step` 0 the old tasks are stopping, at 1 their
/// replacements are starting, and at 2 the replacements are running.
fn moved(mut c: Cluster, slots: &[u64], step: u8) -> Cluster {
    let node = c.nodes[1].id.clone();
    (c.nodes[1].availability, c.nodes[1].updated) = (Availability::Drain, Some(ago(2)));
    for slot in slots {
        let is_running =
            |t: &&mut skep::cluster::Task| t.slot == *slot && t.state == TaskState::Running;
        let old = c.tasks.iter_mut().find(is_running).unwrap();
        // The node reports the running state again when it starts to stop the task.
        old.desired = TaskState::Shutdown;
        old.updated = Some(ago(1));
        old.since = Some(ago(1));
        old.node = Some(node.clone());
        if step > 0 {
            old.state = TaskState::Shutdown;
        }
        c = match step {
            0 => retry(c, *slot, 2),
            1 => task(c, *slot, TaskState::Starting, 2, 0),
            _ => task(c, *slot, TaskState::Running, 2, 0),
        };
        c.tasks.last_mut().unwrap().node = Some(c.nodes[0].id.clone());
    }
    c
}

#[test]
fn drain_does_not_revive_startup_failures() {
    for (failures, uptime) in [(1, 25), (2, 75), (3, 75), (4, 140), (4, 420)] {
        for slots in [&[2][..], &[1, 2, 3]] {
            for step in 0..3 {
                let c = moved(running(failures, uptime), slots, step);
                assert_eq!(
                    alerts(&c),
                    [],
                    "{failures} failures, {uptime} s up, {slots:?} at {step}"
                );
            }
        }
    }
    // An ongoing crash loop is still reported after its tasks move.
    let mut c = moved(running(4, 3), &[1, 2, 3], 2);
    c.last().created = Some(ago(3_600));
    assert_eq!(alerts(&c)[0].1, Severity::Critical);
}

#[test]
fn lost_node_does_not_revive_startup_failures() {
    let mut c = running(4, 300);
    let lost = c.tasks.last().unwrap().node.clone();
    let node = c.nodes.iter_mut().find(|n| Some(&n.id) == lost.as_ref()).unwrap();
    node.state = NodeState::Down;
    node.updated = Some(ago(3));
    node.manager = None;
    let c = task(c, 3, TaskState::Preparing, 2, 2);
    let rules: Vec<_> = alerts(&c).into_iter().map(|s| s.0).collect();
    assert_eq!(rules, [RuleId::NodeDown]);
}

/// After an engine restart, a node reports the exits of all its old tasks with new timestamps.
#[test]
fn failures_reported_again_after_an_engine_restart_stay_old() {
    let mut c = running(4, 300);
    c.nodes[0].updated = Some(ago(15));
    for task in &mut c.tasks {
        task.node = Some(c.nodes[0].id.clone());
        task.since = Some(ago(16));
        task.updated = Some(ago(16));
        if task.state == TaskState::Running {
            task.state = TaskState::Failed;
            task.desired = TaskState::Shutdown;
            (task.exit_code, task.err) = (Some(255), "task: non-zero exit (255)".into());
        }
    }
    for slot in 1..=3 {
        c = task(c, slot, TaskState::Running, 16, 2);
    }
    assert_eq!(alerts(&c), []);
}

#[test]
fn work_that_completes_after_retries_is_not_reported() {
    for (failures, replicas) in [(1, 1), (3, 1), (4, 1), (4, 3)] {
        for ended in [0, 10, 360] {
            let mut c = new_service(replicas, ended + 30);
            let delay = Duration::from_secs(3);
            c.last().restart = RestartPolicy {
                condition: RestartCondition::OnFailure,
                delay,
                ..RestartPolicy::default()
            };
            for slot in 1..=replicas {
                for failed in 1..=failures {
                    let at = ended + 4 * failed;
                    c = task(c, slot, TaskState::Failed, at + 4, at);
                }
                c = task(c, slot, TaskState::Complete, ended + 4, ended);
            }
            assert_eq!(alerts(&c), [], "{failures} failures, done {ended} s ago");
        }
    }
    // A job whose first attempt failed is fine once it continues with the remaining work.
    let mut c = new_service(3, 60);
    c.last().mode = Mode::ReplicatedJob { concurrent: 1, total: 3 };
    c = task(c, 1, TaskState::Failed, 58, 50);
    assert_eq!(alerts(&task(c.clone(), 1, TaskState::Starting, 50, 45))[0].0, RuleId::JobFailed);
    c = task(c, 1, TaskState::Complete, 50, 20);
    let mut c = task(c, 2, TaskState::Running, 20, 19);
    for task in &mut c.tasks {
        task.desired = TaskState::Complete;
    }
    assert_eq!(alerts(&c), []);
}

/// After a scale-down, the manager retains a slot's failed tasks but not the task that was running.
#[test]
fn old_failure_is_not_blamed_after_a_scale_up() {
    let scaled = |remaining: &[u64], age: i64| {
        let mut c = running(1, 95);
        c.tasks.retain(|t| t.state == TaskState::Failed || remaining.contains(&t.slot));
        c.last().updated = Some(ago(age));
        for slot in (1..=3).filter(|slot| !remaining.contains(slot)) {
            c = task(c, slot, TaskState::Pending, age, age);
        }
        c
    };
    for remaining in [&[1][..], &[]] {
        assert_eq!(alerts(&scaled(remaining, 1)), [], "slots {remaining:?} kept running");
        let late = alerts(&scaled(remaining, 20));
        assert!(
            late[0].2.contains(": 2 tasks stuck in pending")
                || late[0].2.contains(": 3 tasks stuck in pending"),
            "{late:?}"
        );
    }
    // The old failure is not blamed during a drain shortly afterward either.
    let mut c = scaled(&[1], 25);
    for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Pending) {
        task.state = TaskState::Running;
        task.since = Some(ago(24));
    }
    for step in 0..3 {
        assert_eq!(alerts(&moved(c.clone(), &[2], step)), [], "{step}");
    }
}

/// After a leader change, nodes report their task states again with new timestamps.
#[test]
fn leader_change_does_not_make_running_tasks_look_new() {
    let mut c = running(5, 180);
    for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Running) {
        task.since = Some(ago(8));
    }
    assert_eq!(alerts(&c), []);
}

/// The tasks ran for ten minutes, until their database went down for a minute.
#[test]
fn long_run_before_an_outage_does_not_delay_recovery() {
    let mut c = new_service(2, 3_600);
    for slot in [1, 2] {
        for (created_ago, end) in [(760, 160), (160, 150), (150, 140), (140, 130), (130, 120)] {
            c = task(c, slot, TaskState::Failed, created_ago, end);
        }
        c = task(c, slot, TaskState::Running, 120, 115);
    }
    assert_eq!(alerts(&c), []);
}

/// Builds two replicas that ran for minutes, crashed repeatedly, and have now been running for
/// `uptime` seconds.
fn recovered_service(uptime: i64) -> Cluster {
    let mut c = new_service(2, 3_600);
    for slot in [1, 2] {
        for (created_ago, end) in [(900, 60), (60, 45), (45, 25), (25, 15), (15, 5)] {
            c = task(c, slot, TaskState::Failed, created_ago + uptime, end + uptime);
        }
        c = task(c, slot, TaskState::Running, uptime + 5, uptime);
    }
    c
}

#[test]
fn severity_never_increases_during_recovery() {
    let mut last = Severity::Critical;
    for uptime in 1..90 {
        let current = alerts(&recovered_service(uptime))
            .first()
            .map_or(Severity::Advice, |(_, severity, _)| *severity);
        assert!(
            current <= last,
            "{uptime} s after recovery: {:?}",
            alerts(&recovered_service(uptime))
        );
        last = current;
    }
    assert_eq!(last, Severity::Advice);
}

/// The database is restarted minutes after an earlier outage.
#[test]
fn failure_long_after_an_outage_starts_a_new_count() {
    let mut c = recovered_service(190);
    for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Running) {
        task.state = TaskState::Failed;
        task.desired = TaskState::Shutdown;
        task.since = Some(ago(4));
        task.err = EXIT.into();
    }
    for slot in [1, 2] {
        c = retry(c, slot, 4);
    }
    let [(_, _, reported)] = &*alerts(&c) else { panic!("{:?}", alerts(&c)) };
    assert_eq!(reported, "api 0/2: task: non-zero exit (1), 2 failures");
    // The same holds if the tasks ran almost as long before the outage as after it.
    for task in c.tasks.iter_mut().filter(|t| t.created == Some(ago(900 + 190))) {
        task.created = Some(ago(60 + 190 + 150));
    }
    assert_eq!(alerts(&c)[0].2, "api 0/2: task: non-zero exit (1), 2 failures");
}

/// Scaling to zero removes the tasks that were running, but earlier failed tasks remain.
#[test]
fn service_scaled_up_from_zero_gets_the_grace_period_of_a_new_service() {
    let severity_for = |age: i64, before: u64| {
        let mut c = new_service(1, 86_400);
        let spec = |replicas| {
            format!(r#"{{"Mode":{{"Replicated":{{"Replicas":{replicas}}}}}}}"#).as_str().into()
        };
        let api = c.last();
        api.previous = Some(spec(before));
        api.spec = spec(1);
        api.updated = Some(ago(age));
        for failed in [300, 305, 310] {
            c = task(c, 1, TaskState::Failed, age + failed + 3, age + failed);
        }
        c = task(c, 1, TaskState::Failed, age, age - 4);
        c = retry(c, 1, age - 4);
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let down =
            all.iter().find(|p| p.rule == RuleId::ServiceDown).expect("api should be down").clone();
        assert_eq!(down.since.exact(), Some(ago(age - 4)), "{down:?}");
        down.severity
    };
    assert_eq!(severity_for(8, 0), Severity::Warning, "its database may still be starting");
    assert_eq!(severity_for(8, 2), Severity::Critical, "the service was up before");
    assert_eq!(severity_for(61, 0), Severity::Critical, "still failing after a minute");
}

/// Builds a service that was updated while its tasks crashed every 4 seconds. Each slot has failed
/// `failed_since` times with the new spec.
fn updated_in_a_loop(failed_since: i64, uptime: i64) -> Cluster {
    let mut c = running(3, uptime);
    let changed = ago(uptime + 1 + 9 * failed_since);
    c.last().created = Some(ago(3_600));
    c.last().updated = Some(changed);
    c.last().previous = Some(r#"{"Name":"api"}"#.into());
    for task in c.tasks.iter_mut().filter(|task| task.since < Some(changed)) {
        Arc::make_mut(&mut task.spec).template += 1;
    }
    c
}

#[test]
fn update_resolves_a_crash_loop_only_once_new_tasks_outlive_the_failed_ones() {
    for failed_since in [0, 1] {
        let reported = alerts(&updated_in_a_loop(failed_since, 3));
        assert!(
            matches!(reported[..], [(RuleId::CrashLoop, Severity::Warning, _)]),
            "{reported:?}"
        );
        assert!(
            reported[0].2.starts_with("api 3/3 now, but may still be crash-looping"),
            "{reported:?}"
        );
        assert_eq!(alerts(&updated_in_a_loop(failed_since, 9)), []);
    }
}

/// Builds a two-replica service in which `replicas` slots each failed `failures` times after 40
/// seconds. Their replacements have been running for `uptime` seconds.
fn failing_slowly(replicas: u64, failures: i64, uptime: i64) -> Cluster {
    let started_ago = uptime + 45 * failures;
    let mut c = new_service(2, 86_400);
    for slot in 1..=2 {
        if slot > replicas {
            c = task(c, slot, TaskState::Running, started_ago, started_ago);
            continue;
        }
        for failed in 0..failures {
            let at = started_ago - 45 * failed;
            c = task(c, slot, TaskState::Failed, at + if failed > 0 { 5 } else { 0 }, at - 40);
        }
        c = task(c, slot, TaskState::Running, uptime + 5, uptime);
    }
    c
}

fn is_too_early(c: &Cluster) -> bool {
    let reported = alerts(c);
    let is_expected = |(rule, severity, message): &(RuleId, Severity, String)| {
        (*rule, *severity) == (RuleId::CrashLoop, Severity::Warning)
            && message.starts_with("api 2/2 now, but may fail again")
    };
    assert!(reported.iter().all(is_expected), "{reported:?}");
    !reported.is_empty()
}

#[test]
fn replica_that_failed_twice_recovers_only_after_outliving_both_failures() {
    assert!(!is_too_early(&failing_slowly(1, 1, 10)), "a single failure is not a pattern");
    assert!(is_too_early(&failing_slowly(1, 2, 10)));
    assert!(is_too_early(&failing_slowly(1, 2, 45)));
    assert!(!is_too_early(&failing_slowly(1, 2, 55)));
    // Periodic work is not reported if a run between the two failures succeeded.
    let mut periodic = failing_slowly(1, 3, 10);
    periodic.last().health_check = false;
    let between = &mut periodic.tasks[1];
    between.state = TaskState::Complete;
    between.err = "".into();
    between.exit_code = Some(0);
    assert!(!is_too_early(&periodic));
}

#[test]
fn update_whose_tasks_all_failed_recovers_only_once_a_task_outlives_them() {
    let updated = |replicas, uptime| {
        let mut c = failing_slowly(replicas, 1, uptime).update(UpdateState::Completed, "");
        let api = c.last();
        let update = api.update.as_mut().unwrap();
        update.started = Some(ago(uptime + 46));
        update.completed = Some(ago(uptime + 35));
        api.previous = Some(r#"{"Name":"api"}"#.into());
        api.previous_template = Some(2);
        api.updated = Some(ago(uptime + 35));
        c
    };
    assert!(is_too_early(&updated(2, 10)));
    assert!(!is_too_early(&updated(2, 55)));
    assert!(!is_too_early(&updated(1, 10)), "the other replica stayed up");
    assert!(!is_too_early(&failing_slowly(2, 1, 10)), "the service was not updated");
    let single_replica_alerts = |exit_code| {
        let mut c = updated(2, 10);
        c.last().mode = Mode::Replicated(1);
        c.tasks.retain(|task| task.slot == 1);
        c.tasks[0].exit_code = Some(exit_code);
        alerts(&c).len()
    };
    assert_eq!(
        (single_replica_alerts(1), single_replica_alerts(137)),
        (1, 0),
        "a single `docker kill` is not a pattern"
    );
}

#[test]
fn change_that_replaces_no_task_does_not_affect_a_crash_loop() {
    let mut c = running(3, 2);
    c.last().created = Some(ago(3_600));
    let before = alerts(&c);
    let api = c.last();
    api.previous = Some(r#"{"Name":"api"}"#.into());
    api.previous_template = Some(api.template);
    api.updated = Some(ago(1));
    assert_eq!(alerts(&c), before);
}

#[test]
fn update_does_not_immediately_resolve_a_slow_crash_loop() {
    let mut c = new_service(1, 3_600);
    for end in [15, 40, 65, 90] {
        c = task(c, 1, TaskState::Failed, end + 25, end);
    }
    c = task(c, 1, TaskState::Running, 15, 10);
    c.last().previous = Some(r#"{"Name":"api"}"#.into());
    for changed in [12, 37, 62] {
        c.last().updated = Some(ago(changed));
        assert_eq!(alerts(&c).len(), 1, "{changed} s after the update");
    }
}

#[test]
fn adding_a_replica_does_not_resolve_a_crash_loop() {
    let mut c = task(running(3, 2), 4, TaskState::Running, 2, 1);
    c.last().created = Some(ago(3_600));
    c.last().mode = Mode::Replicated(4);
    assert_eq!(alerts(&c)[0].1, Severity::Critical, "{:?}", alerts(&c));
}

#[test]
fn crash_loop_stays_critical_after_two_failures_since_an_update() {
    let mut c = new_service(1, 3_600);
    for end in [15, 40, 65, 90] {
        c = task(c, 1, TaskState::Failed, end + 25, end);
    }
    c = task(c, 1, TaskState::Running, 15, 10);
    c.last().previous = Some(r#"{"Name":"api"}"#.into());
    c.last().updated = Some(ago(62));
    assert_eq!(alerts(&c)[0].1, Severity::Critical, "{:?}", alerts(&c));
}

/// The task crashed after 19 minutes, so the crash is unresolved until another has run for 38.
#[test]
fn moving_a_task_that_worked_does_not_bring_back_the_crash_before_it() {
    let moved_after = |uptime: i64| {
        let mut c = new_service(2, 86_400);
        c = task(c, 1, TaskState::Running, 86_400, 86_400);
        c = task(c, 2, TaskState::Failed, uptime + 19 * 60, uptime + 2);
        c = task(c, 2, TaskState::Shutdown, uptime + 2, 2);
        task(c, 2, TaskState::Starting, 3, 1)
    };
    for uptime in [120, 20 * 60] {
        assert_eq!(alerts(&moved_after(uptime)), [], "moved after {uptime} s");
    }
    let unproven = alerts(&moved_after(5));
    assert!(matches!(unproven[..], [(_, Severity::Warning, _)]), "{unproven:?}");
}
