//! Tests updates that the engine considers failed, including updates whose tasks simply completed
//! and updates that are being rolled back, and crash loop detection.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Delta, EngineEvent, EntryLevel, FailureAction, NodeState, RestartCondition, RestartPolicy,
        TaskState, UpdateState,
    },
    triage::{RuleId, Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

/// Builds a service that was updated 130 seconds ago and has no tasks.
fn updated(condition: RestartCondition, delay: u64, replicas: u64, state: UpdateState) -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
    c = c.service("migrate", replicas);
    c.tasks.clear();
    let delay = Duration::from_secs(delay);
    c.last().restart = RestartPolicy { condition, delay, ..RestartPolicy::default() };
    let prefix = match state {
        UpdateState::Paused => "update paused",
        UpdateState::RollbackPaused => "rollback paused",
        _ => "update rolled back",
    };
    c.update(state, &format!("{prefix} due to failure or early termination of task x"))
}

/// Adds a task that runs the current spec, or a different spec if `is_current` is false.
fn with_task(c: Cluster, slot: u64, state: TaskState, age: i64, is_current: bool) -> Cluster {
    let err = if state == TaskState::Failed { "task: non-zero exit (1)" } else { "" };
    let mut c = c.task(slot, state, err, age);
    if !is_current {
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 77;
    }
    c
}

/// Makes the update's status message name the last task.
fn blaming_last_task(mut c: Cluster) -> Cluster {
    let id = c.tasks.last().unwrap().id.to_string();
    let update = c.last().update.as_mut().unwrap();
    update.message = update.message.replace("task x", &format!("task {id}")).as_str().into();
    c
}

/// Returns the reported problems, without the advice that every fixture triggers.
fn alerts(c: &Cluster) -> Vec<(RuleId, Severity, String)> {
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let is_update_advice = |rule: RuleId| rule == RuleId::UpdatePausedDone;
    let all = all.into_iter().filter(|p| p.severity > Severity::Advice || is_update_advice(p.rule));
    all.map(|p| (p.rule, p.severity, p.message.clone())).collect()
}

#[test]
fn update_paused_by_completed_work_is_only_advice() {
    let policies = [
        (RestartCondition::None, 5),
        (RestartCondition::OnFailure, 5),
        (RestartCondition::Any, 86_400),
    ];
    for (condition, delay) in policies {
        for state in [UpdateState::Paused, UpdateState::RollbackPaused] {
            let c = updated(condition.clone(), delay, 1, state.clone());
            let c = with_task(c, 1, TaskState::Complete, 900, false);
            let mut c = blaming_last_task(with_task(c, 1, TaskState::Complete, 120, true));
            if delay > 5 {
                c = with_task(c, 1, TaskState::Ready, 120, true);
                c.tasks.last_mut().unwrap().desired = TaskState::Ready;
            }
            let reported = alerts(&c);
            let [(rule, severity, message)] = &reported[..] else {
                panic!("{condition} {state}: {reported:?}")
            };
            assert_eq!((*rule, *severity), (RuleId::UpdatePausedDone, Severity::Advice));
            let expected =
                format!("migrate: Docker shows the update as {state}, but all tasks completed");
            assert_eq!(*message, expected);
        }
    }
}

#[test]
fn update_paused_by_a_failure_or_server_exit_is_critical_while_tasks_are_missing() {
    let c = updated(RestartCondition::None, 5, 1, UpdateState::Paused);
    let failed = blaming_last_task(with_task(c.clone(), 1, TaskState::Failed, 120, true));
    assert!(alerts(&failed).iter().all(|s| s.1 == Severity::Critical), "{:?}", alerts(&failed));
    assert!(!alerts(&failed).is_empty());
    let c = updated(RestartCondition::Any, 5, 1, UpdateState::Paused);
    let c = blaming_last_task(with_task(c, 1, TaskState::Complete, 120, true));
    assert_eq!((alerts(&c)[0].0, alerts(&c)[0].1), (RuleId::UpdatePaused, Severity::Critical));
    let mut just_restarted = with_task(c.clone(), 1, TaskState::Running, 3, true);
    just_restarted.last().updated = Some(ago(4));
    assert_eq!(
        alerts(&just_restarted)[0].1,
        Severity::Critical,
        "the new task may fail like the previous one"
    );
    let server = with_task(c, 1, TaskState::Running, 110, true);
    assert_eq!(
        (alerts(&server)[0].0, alerts(&server)[0].1),
        (RuleId::UpdatePausedDone, Severity::Advice)
    );
}

/// A service is read before its tasks, so a failure is reported only once the task's exit is known.
#[test]
fn stopped_update_is_judged_by_how_its_task_exited() {
    for state in [UpdateState::Paused, UpdateState::RollbackPaused, UpdateState::RollbackStarted] {
        for condition in [RestartCondition::None, RestartCondition::OnFailure] {
            let stopped = |age: i64| {
                let c = updated(condition.clone(), 5, 1, state.clone());
                let mut c = blaming_last_task(with_task(c, 1, TaskState::Running, age + 4, true));
                c.last().updated = Some(ago(age));
                c
            };
            assert_eq!(alerts(&stopped(1)), [], "{state}");
            assert!(
                !alerts(&stopped(20)).is_empty(),
                "{state}: a lasting state should be reported"
            );
            // The update's task was created after the last task list was read.
            let mut unknown = stopped(1);
            unknown.tasks.clear();
            let unknown = with_task(unknown, 1, TaskState::Complete, 900, false);
            let all = problems(&unknown.store_at(ago(2)), NOW, &Thresholds::default());
            assert!(all.iter().all(|p| p.severity == Severity::Advice), "{state}: {all:?}");
            let mut failed = stopped(1);
            let task = failed.tasks.last_mut().unwrap();
            (task.state, task.err) = (TaskState::Failed, "task: non-zero exit (1)".into());
            task.desired = TaskState::Shutdown;
            assert!(!alerts(&failed).is_empty(), "{state}");
        }
    }
}

/// The engine counts a new task that is stopped by a drain as a failure.
#[test]
fn update_paused_by_a_drain_does_not_blame_the_spec() {
    let paused = [
        (UpdateState::Paused, RuleId::UpdatePaused, "resume the update"),
        (UpdateState::RollbackPaused, RuleId::RollbackPaused, "resume the rollback"),
    ];
    for (state, rule, resume_hint) in paused {
        let c = updated(RestartCondition::Any, 5, 2, state);
        let c = with_task(c, 2, TaskState::Running, 900, false);
        let c = blaming_last_task(with_task(c, 1, TaskState::Shutdown, 120, true));
        let c = with_task(c, 1, TaskState::Running, 110, true);
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let problem = all.iter().find(|p| p.rule == rule).expect("the pause should be reported");
        assert_eq!((problem.severity, problem.since.exact()), (Severity::Warning, Some(ago(120))));
        assert!(
            problem.explanation.contains("for example by a node drain"),
            "{}",
            problem.explanation
        );
        assert!(problem.remedies[0].1.contains(resume_hint), "{:?}", problem.remedies);
    }
}

#[test]
fn paused_update_reports_how_many_tasks_have_not_run_the_new_spec() {
    let mut c = updated(RestartCondition::None, 5, 3, UpdateState::Paused);
    for slot in 1..=3 {
        c = with_task(c, slot, TaskState::Complete, 900, false);
    }
    let c = blaming_last_task(with_task(c, 1, TaskState::Complete, 120, true));
    let reported = alerts(&c);
    assert_eq!(reported.len(), 1, "{reported:?}");
    assert_eq!((reported[0].0, reported[0].1), (RuleId::UpdatePaused, Severity::Warning));
    assert_eq!(
        reported[0].2,
        "migrate 0/3, 3 done: update paused, 2 of 3 have not run the new spec"
    );
}

#[test]
fn rollback_caused_by_completed_work_mentions_the_zero_exit() {
    let c = updated(RestartCondition::None, 5, 1, UpdateState::RollbackCompleted);
    let c = with_task(c, 1, TaskState::Complete, 900, true);
    let c = with_task(c, 1, TaskState::Complete, 125, false);
    let mut c = with_task(c, 1, TaskState::Complete, 120, true);
    let update = c.last().update.as_mut().unwrap();
    update.message = "rollback completed".into();
    update.completed = Some(ago(118));
    let expected = "migrate 0/1, 1 done: update rolled back although its tasks exited with code 0";
    assert_eq!(alerts(&c), [(RuleId::UpdateRolledBack, Severity::Warning, expected.to_owned())]);
}

#[test]
fn failed_update_is_reported_while_it_is_being_rolled_back() {
    let rolling_back = |message: &str| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
        c = c.service("web", 4).update(UpdateState::RollbackStarted, message);
        let mut c = with_task(c, 1, TaskState::Failed, 100, false);
        for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Running) {
            task.created = Some(ago(99));
            task.updated = Some(ago(99));
            task.since = Some(ago(99));
        }
        alerts(&c)
    };
    let failed = rolling_back("update rolled back due to failure or early termination of task x");
    let expected = "web 4/4: update failed, rolling back: exit 1";
    assert_eq!(failed, [(RuleId::UpdateRolledBack, Severity::Warning, expected.to_owned())]);
    assert_eq!(rolling_back("rollback in progress"), [], "a manual rollback is not a problem");
}

#[test]
fn slow_crash_loop_keeps_its_severity_between_failures() {
    // Two replicas each run for 25 seconds and restart after 5 seconds.
    for phase in 1..=24 {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 2);
        c.tasks.clear();
        for slot in 1..=2 {
            for round in 0..3 {
                let age = phase + 5 + 30 * round;
                c = with_task(c, slot, TaskState::Failed, age, true);
                c.tasks.last_mut().unwrap().created = Some(ago(age + 30));
            }
            c = with_task(c, slot, TaskState::Running, phase, true);
        }
        let reported = alerts(&c);
        assert_eq!(
            (reported[0].0, reported[0].1),
            (RuleId::ServiceDown, Severity::Critical),
            "{phase} {reported:?}"
        );
        assert!(
            reported[0].2.starts_with("web is crash-looping (2/2 running)"),
            "{phase} {reported:?}"
        );
    }
}

#[test]
fn update_whose_tasks_all_fail_is_reported_in_every_phase_of_the_loop() {
    let alerts_for = |state: UpdateState, phase: i64, age: i64| {
        let mut c = crash_loop(3, 1, phase).update(state, "update completed");
        c.last().update_config.on_failure = FailureAction::Continue;
        let update = c.last().update.as_mut().unwrap();
        update.started = Some(ago(age + 12));
        update.completed = Some(ago(age));
        alerts(&c)
    };
    for phase in 0..6 {
        let all = alerts_for(UpdateState::Completed, phase, 58);
        assert_eq!((all.len(), all[0].0), (1, RuleId::UpdateEndless), "{phase} {all:?}");
        assert!(all[0].2.contains(": update completed, but all new tasks are failing"), "{all:?}");
        assert_eq!(
            alerts_for(UpdateState::Updating, phase, 58)[0].0,
            RuleId::UpdateEndless,
            "{phase}"
        );
        // After an hour, it is no longer known whether the tasks failed from the start.
        assert_eq!(
            alerts_for(UpdateState::Completed, phase, 3_600)[0].0,
            RuleId::ServiceDown,
            "{phase}"
        );
    }
}

/// Builds a crash loop in which each task runs for `run_secs` seconds and restarts after 5 seconds.
/// `phase` is the time since the last start. The manager retains four failed tasks per slot.
fn crash_loop(replicas: u64, run_secs: i64, phase: i64) -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", replicas);
    c.tasks.clear();
    for slot in 1..=replicas {
        let shift = i64::try_from(slot).unwrap() * 7 % (run_secs + 5);
        let phase = (phase + shift) % (run_secs + 5);
        // The newest failure happened either before the last restart delay or just now.
        let newest = if phase < run_secs { phase + 5 } else { phase - run_secs };
        for round in 0..4 {
            let age = newest + (run_secs + 5) * round;
            c = with_task(c, slot, TaskState::Failed, age, true);
            c.tasks.last_mut().unwrap().created = Some(ago(age + run_secs + 5));
        }
        if phase < run_secs {
            c = with_task(c, slot, TaskState::Running, phase, true);
        } else {
            // The next task is waiting for its restart delay.
            c = with_task(c, slot, TaskState::Ready, phase - run_secs, true);
            c.tasks.last_mut().unwrap().desired = TaskState::Ready;
        }
    }
    c
}

#[test]
fn crash_loop_with_tasks_that_run_for_minutes_keeps_its_severity() {
    let cases = [(1, 100), (2, 100), (1, 150), (3, 150), (1, 200), (6, 200)];
    // Four failures at these intervals span more than 15 minutes.
    let slower = [(1, 226), (1, 240), (2, 300), (1, 420), (3, 600), (1, 840)];
    for (replicas, run_secs) in cases.into_iter().chain(slower) {
        for phase in (0..run_secs + 5).step_by(9) {
            let reported = alerts(&crash_loop(replicas, run_secs, phase));
            let first = reported.first().map(|s| (s.0, s.1));
            let expected = Some((RuleId::ServiceDown, Severity::Critical));
            assert_eq!(
                first, expected,
                "{replicas} replicas running for {run_secs} s, at {phase}: {reported:?}"
            );
            assert!(reported[0].2.starts_with("web is crash-looping"), "{reported:?}");
            let interval_text = match run_secs + 5 {
                secs @ 0..180 => format!("failures, every ~{secs}s"),
                secs => format!("failures, every ~{}m", (secs + 30) / 60),
            };
            assert!(reported[0].2.ends_with(&interval_text), "{reported:?}");
        }
    }
}

/// Three failures at regular intervals are enough to count as a loop.
#[test]
fn slow_crash_loop_is_detected_before_task_history_is_full() {
    for (retained, run_secs) in [(3, 100), (3, 240), (3, 600), (4, 240)] {
        for phase in (0..run_secs + 5).step_by(9) {
            let mut c = crash_loop(1, run_secs, phase);
            let oldest = c.tasks.iter().map(|t| t.since).min().unwrap();
            c.tasks.retain(|t| retained == 4 || t.since != oldest);
            c.last().created = Some(ago(6 * run_secs));
            let reported = alerts(&c);
            assert_eq!(
                reported[0].0,
                RuleId::ServiceDown,
                "{retained} tasks that ran for {run_secs} s, at {phase}: {reported:?}"
            );
        }
    }
}

#[test]
fn occasional_failures_of_a_running_service_are_not_a_crash_loop() {
    for ages in
        [&[3_600][..], &[1_000], &[400], &[200, 1_300], &[300, 3_900, 7_500], &[200, 500, 1_300]]
    {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 1);
        c.tasks.clear();
        for (index, age) in ages.iter().enumerate() {
            c = with_task(c, 1, TaskState::Failed, *age, true);
            let before = ages.get(index + 1).copied().unwrap_or(90_000);
            c.tasks.last_mut().unwrap().created = Some(ago(before - 5));
        }
        let c = with_task(c, 1, TaskState::Running, ages[0] - 5, true);
        assert_eq!(alerts(&c), [], "{ages:?}");
    }
}

/// Failures from minutes ago do not turn an unrelated missing replica into a crash loop.
#[test]
fn two_startup_failures_do_not_count_as_a_crash_loop_later() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 2);
    c.tasks.clear();
    for (failed_ago, duration) in [(310, 2), (303, 7)] {
        c = with_task(c, 1, TaskState::Failed, failed_ago, true);
        c.tasks.last_mut().unwrap().created = Some(ago(failed_ago + duration));
    }
    let c = with_task(c, 1, TaskState::Running, 298, true);
    let c = with_task(c, 2, TaskState::Preparing, 2, true);
    assert_eq!(alerts(&c), []);
}

/// The slot failed once and then ran for an hour, until its node was lost a moment ago. The
/// replacement task gets time to start.
#[test]
fn old_failure_is_not_blamed_for_an_outage_caused_by_a_lost_node() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 1);
    c.tasks.clear();
    c = with_task(c, 1, TaskState::Failed, 3_700, true);
    c = with_task(c, 1, TaskState::Running, 3_600, true);
    c.tasks[1].node = Some(c.nodes[3].id.clone());
    (c.nodes[3].state, c.nodes[3].updated) = (NodeState::Down, Some(ago(3)));
    let c = with_task(c, 1, TaskState::Preparing, 2, true);
    let rules: Vec<_> = alerts(&c).into_iter().map(|s| s.0).collect();
    assert_eq!(rules, [RuleId::NodeDown]);
}

/// The outage that began when the new spec failed continues while the old spec is starting.
#[test]
fn service_stays_down_until_a_task_runs_again() {
    let cluster = || {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 1);
        c.tasks.clear();
        with_task(c, 1, TaskState::Shutdown, 60, true)
    };
    for state in [UpdateState::RollbackStarted, UpdateState::Updating] {
        let c = with_task(cluster(), 1, TaskState::Failed, 20, false).update(state.clone(), "");
        let c = with_task(c, 1, TaskState::Starting, 8, true);
        let down: Vec<_> = alerts(&c).into_iter().map(|s| (s.0, s.1)).collect();
        assert_eq!(down, [(RuleId::ServiceDown, Severity::Critical)], "{state:?}");
        let c = with_task(cluster().update(state.clone(), ""), 1, TaskState::Starting, 8, true);
        assert_eq!(alerts(&c), [], "{state:?}: a normal start gets a grace period");
    }
}

/// After two failures right after startup, a third start does not count as a recovery.
#[test]
fn service_that_failed_twice_on_startup_is_down_until_a_task_runs_longer() {
    for run_secs in [2, 6, 10] {
        for uptime in [0, 1, run_secs, 2 * run_secs + 2] {
            let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 1);
            c.tasks.clear();
            // The second task started after the restart delay.
            for (failed_ago, duration) in
                [(uptime + 5 + run_secs + 5, run_secs), (uptime + 5, run_secs + 5)]
            {
                c = with_task(c, 1, TaskState::Failed, failed_ago, true);
                c.tasks.last_mut().unwrap().created = Some(ago(failed_ago + duration));
            }
            let c = with_task(c, 1, TaskState::Running, uptime, true);
            let rules: Vec<_> = alerts(&c).into_iter().map(|s| (s.0, s.1)).collect();
            let down = [(RuleId::ServiceDown, Severity::Critical)];
            let expected = if uptime > 2 * run_secs { &[][..] } else { &down[..] };
            assert!(
                rules.starts_with(expected) && rules.is_empty() == expected.is_empty(),
                "{run_secs} {uptime}: {rules:?}"
            );
        }
    }
}

#[test]
fn service_that_failed_after_a_long_healthy_run_recovers_quickly() {
    // The service ran for a long time, failed four times in quick succession, and is running again.
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 1);
    c.tasks.clear();
    for (age, run_secs) in [(260, 250), (250, 2), (243, 2), (236, 2)] {
        c = with_task(c, 1, TaskState::Failed, age, true);
        c.tasks.last_mut().unwrap().created = Some(ago(age + run_secs + 5));
    }
    let c = with_task(c, 1, TaskState::Running, 230, true);
    let down: Vec<_> = alerts(&c).into_iter().filter(|s| s.1 == Severity::Critical).collect();
    assert_eq!(down, []);
}

#[test]
fn service_fixed_by_an_update_is_not_judged_by_the_replaced_tasks() {
    // Tasks of the previous spec kept failing while the update replaced them one by one.
    for newest in [1, 5, 20, 40] {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 6);
        c.tasks.clear();
        c = c.update(UpdateState::Completed, "update completed");
        for slot in 1..=6_u64 {
            let start = newest + 15 * i64::try_from(6 - slot).unwrap();
            for round in 0..3 {
                let age = start + 1 + 35 * round;
                c = with_task(c, slot, TaskState::Failed, age, false);
                c.tasks.last_mut().unwrap().created = Some(ago(age + 35));
            }
            c = with_task(c, slot, TaskState::Running, start, true);
        }
        assert_eq!(alerts(&c), [], "{newest} s after the last task was replaced");
    }
}

#[test]
fn new_task_in_a_slot_that_never_failed_counts_as_healthy() {
    // Slots 1 and 2 failed repeatedly but have long been stable. Slot 6 moved a moment ago.
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 6);
    c.tasks.retain(|t| t.slot != 1 && t.slot != 6);
    for age in [400, 435, 470, 505] {
        c = with_task(c, 1, TaskState::Failed, age, true);
        c.tasks.last_mut().unwrap().created = Some(ago(age + 35));
    }
    c = with_task(c, 1, TaskState::Running, 395, true);
    for age in [400, 435, 470, 505] {
        c = with_task(c, 2, TaskState::Failed, age, true);
        c.tasks.last_mut().unwrap().created = Some(ago(age + 35));
    }
    c.tasks
        .iter_mut()
        .filter(|t| t.slot == 2 && t.state == TaskState::Running)
        .for_each(|t| (t.created, t.since) = (Some(ago(400)), Some(ago(395))));
    let c = with_task(c, 6, TaskState::Running, 3, true);
    assert_eq!(alerts(&c), []);
}

/// The failed task is eventually pruned, but the pause keeps its start time and severity.
#[test]
fn paused_update_is_reported_consistently_while_it_lasts() {
    let start_and_severity = |c: &Cluster| {
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let paused = all.iter().find(|p| p.rule == RuleId::UpdatePaused).unwrap();
        (paused.since.exact(), paused.severity)
    };
    let mut c = updated(RestartCondition::Any, 5, 2, UpdateState::Paused);
    c.last().updated = Some(ago(100));
    c = with_task(c, 2, TaskState::Running, 900, false);
    c = with_task(c, 1, TaskState::Running, 90, true);
    let with_failed = with_task(c.clone(), 1, TaskState::Failed, 101, true);
    assert_eq!(
        start_and_severity(&with_failed),
        (Some(ago(100)), Severity::Warning),
        "all replicas are running"
    );
    assert_eq!(start_and_severity(&c), start_and_severity(&with_failed));
    c.tasks.clear();
    assert_eq!(start_and_severity(&c), (Some(ago(100)), Severity::Critical));
}

/// Docker 29 keeps retrying a failed pull and leaves the task in `preparing`.
#[test]
fn update_that_cannot_pull_its_image_is_reported_while_old_tasks_run() {
    let err = "failed to resolve reference \"docker.io/shop/web:2\": failed to do request: Head \
        \"https://registry-1.docker.io/v2/shop/web/manifests/2\": dial tcp: lookup \
        registry-1.docker.io: no such host";
    let updating = |age: i64| {
        let mut c = updated(RestartCondition::Any, 5, 1, UpdateState::Updating);
        c = with_task(c, 1, TaskState::Running, 900, false);
        c = c.task(1, TaskState::Preparing, err, age);
        alerts(&c)
    };
    assert_eq!(updating(20), []);
    let reported = updating(40);
    assert_eq!((reported[0].0, reported[0].1), (RuleId::UpdateStuck, Severity::Warning));
    let message = "migrate 1/1: update stuck: ";
    assert!(
        reported[0].2.starts_with(message) && reported[0].2.contains("registry"),
        "{reported:?}"
    );
}

/// The event for a manual rollback has no previous update state.
#[test]
fn only_an_automatic_rollback_is_logged_as_an_error() {
    let level_for = |before: Option<&str>| {
        let old = before.map(|state| ("updatestate.old".into(), state.into()));
        let new = Some(("updatestate.new".into(), "rollback_started".into()));
        let mut store = cluster().manager("m1").service("web", 1).store();
        store.apply(
            Delta::Event(EngineEvent {
                at: NOW,
                kind: "service".into(),
                action: "update".into(),
                id: "id-of-web".into(),
                attributes: new.into_iter().chain(old).collect(),
            }),
            NOW,
        );
        store.journal().iter().next_back().unwrap().gravity
    };
    assert_eq!([Some("updating"), None].map(level_for), [EntryLevel::Bad, EntryLevel::Note]);
}
