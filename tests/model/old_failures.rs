//! Failures that are over: a start that had to be tried again is no crash loop, however many replicas did so, and does
//! not come back when something else happens to the service. The times are those of a real Swarm.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Availability, Mode, NodeState, RestartCondition, RestartPolicy, TaskState, UpdateState,
    },
    triage::{Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const EXIT: &str = "task: non-zero exit (1)";

/// A service that was created so long ago, without tasks yet.
fn created(replicas: u64, age: i64) -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("api", replicas);
    c.tasks.clear();
    (c.last().created, c.last().updated) = (Some(ago(age)), Some(ago(age)));
    c
}

/// A task that was created and came to its state at these times.
fn task(c: Cluster, slot: u64, state: TaskState, created: i64, since: i64) -> Cluster {
    let err = if state == TaskState::Failed { EXIT } else { "" };
    let mut c = c.task(slot, state, err, since);
    c.tasks.last_mut().unwrap().created = Some(ago(created));
    c
}

/// The next task, which waits for the restart delay.
fn retry(c: Cluster, slot: u64, age: i64) -> Cluster {
    let mut c = task(c, slot, TaskState::Ready, age, age);
    c.tasks.last_mut().unwrap().desired = TaskState::Ready;
    c
}

/// Three replicas that failed so often at their start, each time after 4 s, and have run since.
fn running(failures: i64, up: i64) -> Cluster {
    let begun = up + 9 * failures;
    let mut c = created(3, begun);
    for slot in 1..=3 {
        for failed in 0..failures {
            let at = begun - 9 * failed;
            let delay = if failed > 0 { 5 } else { 0 };
            c = task(c, slot, TaskState::Failed, at + delay, at - 4);
        }
        c = task(c, slot, TaskState::Running, up + 5, up);
    }
    c
}

fn said(c: &Cluster) -> Vec<(&'static str, Severity, String)> {
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let loud = all.into_iter().filter(|p| p.severity > Severity::Advice);
    loud.map(|p| (p.rule, p.severity, p.message.clone())).collect()
}

#[test]
fn replicas_that_fail_once_each_are_no_crash_loop() {
    for up in [0, 1, 5, 14, 60] {
        assert_eq!(said(&running(1, up)), [], "{up} s after the start");
    }
    // Nobody has had it yet while its first tasks are tried again: that is told, and wakes nobody.
    let begins = |age: i64, failures: i64| {
        let mut c = created(3, age);
        for slot in 1..=3 {
            for failed in 0..failures {
                c = task(c, slot, TaskState::Failed, 7 + 9 * failed, 3 + 9 * failed);
            }
            c = retry(c, slot, 3);
        }
        c
    };
    let told = said(&begins(7, 1));
    assert_eq!((told.len(), told[0].0, told[0].1), (1, "service-down", Severity::Warning));
    assert!(told[0].2.starts_with("api 0/3: task: non-zero exit (1)"), "{told:?}");
    for (age, failures) in [(16, 2), (25, 3), (55, 4)] {
        assert_eq!(said(&begins(age, failures))[0].1, Severity::Warning, "its database starts");
    }
    assert_eq!(said(&begins(61, 4))[0].1, Severity::Critical, "it still does not stay up");
    assert_eq!(said(&begins(86_400, 1))[0].1, Severity::Critical, "it was up");
    let mut given_up = begins(7, 1);
    given_up.tasks.retain(|t| t.state == TaskState::Failed);
    for task in &mut given_up.tasks {
        Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::None;
    }
    assert_eq!(said(&given_up)[0].1, Severity::Critical, "it is not tried again");
    let mut no_image = begins(7, 1);
    for task in no_image.tasks.iter_mut().filter(|t| t.state == TaskState::Failed) {
        (task.state, task.err) = (TaskState::Rejected, "No such image: shop/api:9".into());
    }
    assert_eq!(said(&no_image)[0].1, Severity::Critical, "another try mends no missing image");
    let mut no_program = begins(7, 1);
    for task in no_program.tasks.iter_mut().filter(|t| t.state == TaskState::Failed) {
        task.err = "task: non-zero exit (127)".into();
    }
    assert_eq!(said(&no_program)[0].1, Severity::Critical, "nor a missing program");
}

/// The failed ones were there for 4 s each.
#[test]
fn what_has_run_for_longer_than_what_failed_stays_up() {
    for failures in 2..=4 {
        let told = |up: i64, age: i64| {
            let mut c = running(failures, up);
            c.last().created = Some(ago(age));
            said(&c)
        };
        let down = &told(2, 3_600)[0];
        assert!(down.1 == Severity::Critical && down.2.contains("nothing stays up"), "{down:?}");
        for up in 6..20 {
            let after = told(up, 3_600);
            let is_down = after.iter().any(|(rule, ..)| *rule == "service-down");
            assert!(!is_down, "{failures} failures, {up} s after them: {after:?}");
        }
        for up in 0..20 {
            let new = told(up, up + 9 * failures);
            assert!(new.iter().all(|s| s.1 < Severity::Critical), "{up} s: {new:?}");
        }
    }
}

/// The tasks in these slots leave their node. `step` 0: they are stopped, 1: the next ones start, 2: those run.
fn moved(mut c: Cluster, slots: &[u64], step: u8) -> Cluster {
    let node = c.nodes[1].id.clone();
    (c.nodes[1].availability, c.nodes[1].updated) = (Availability::Drain, Some(ago(2)));
    for slot in slots {
        let runs = |t: &&mut skep::cluster::Task| t.slot == *slot && t.state == TaskState::Running;
        let old = c.tasks.iter_mut().find(runs).unwrap();
        // Its node tells the old state anew when it begins to stop it.
        (old.desired, old.updated, old.since) = (TaskState::Shutdown, Some(ago(1)), Some(ago(1)));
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
fn a_drain_does_not_revive_the_failures_of_a_start() {
    for (failures, up) in [(1, 25), (2, 75), (3, 75), (4, 140), (4, 420)] {
        for slots in [&[2][..], &[1, 2, 3]] {
            for step in 0..3 {
                let c = moved(running(failures, up), slots, step);
                assert_eq!(said(&c), [], "{failures} failures, {up} s up, {slots:?} at {step}");
            }
        }
    }
    // A loop goes on wherever its tasks are.
    let mut c = moved(running(4, 3), &[1, 2, 3], 2);
    c.last().created = Some(ago(3_600));
    assert_eq!(said(&c)[0].1, Severity::Critical);
}

#[test]
fn a_lost_node_does_not_revive_the_failures_of_a_start() {
    let mut c = running(4, 300);
    let lost = c.tasks.last().unwrap().node.clone();
    let node = c.nodes.iter_mut().find(|n| Some(&n.id) == lost.as_ref()).unwrap();
    (node.state, node.updated, node.manager) = (NodeState::Down, Some(ago(3)), None);
    let c = task(c, 3, TaskState::Preparing, 2, 2);
    let rules: Vec<_> = said(&c).into_iter().map(|s| s.0).collect();
    assert_eq!(rules, ["node-down"]);
}

/// A node whose engine was restarted tells the ends of all its old tasks as if they were new.
#[test]
fn failures_that_are_told_anew_are_as_old_as_they_were() {
    let mut c = running(4, 300);
    c.nodes[0].updated = Some(ago(15));
    for task in &mut c.tasks {
        task.node = Some(c.nodes[0].id.clone());
        (task.since, task.updated) = (Some(ago(16)), Some(ago(16)));
        if task.state == TaskState::Running {
            (task.state, task.desired) = (TaskState::Failed, TaskState::Shutdown);
            (task.exit_code, task.err) = (Some(255), "task: non-zero exit (255)".into());
        }
    }
    for slot in 1..=3 {
        c = task(c, slot, TaskState::Running, 16, 2);
    }
    assert_eq!(said(&c), []);
}

#[test]
fn work_that_is_done_at_last_is_done() {
    for (failures, replicas) in [(1, 1), (3, 1), (4, 1), (4, 3)] {
        for ended in [0, 10, 360] {
            let mut c = created(replicas, ended + 30);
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
            assert_eq!(said(&c), [], "{failures} failures, done {ended} s ago");
        }
    }
    // A job whose first try failed goes on with the rest of its work.
    let mut c = created(3, 60);
    c.last().mode = Mode::ReplicatedJob { concurrent: 1, total: 3 };
    c = task(c, 1, TaskState::Failed, 58, 50);
    assert_eq!(said(&task(c.clone(), 1, TaskState::Starting, 50, 45))[0].0, "job-failed");
    c = task(c, 1, TaskState::Complete, 50, 20);
    let mut c = task(c, 2, TaskState::Running, 20, 19);
    for task in &mut c.tasks {
        task.desired = TaskState::Complete;
    }
    assert_eq!(said(&c), []);
}

/// The manager keeps what failed in a slot, and not what ran there until the service was scaled down.
#[test]
fn an_old_failure_is_no_cause_of_a_scale_up() {
    let scaled = |left: &[u64], age: i64| {
        let mut c = running(1, 95);
        c.tasks.retain(|t| t.state == TaskState::Failed || left.contains(&t.slot));
        c.last().updated = Some(ago(age));
        for slot in (1..=3).filter(|slot| !left.contains(slot)) {
            c = task(c, slot, TaskState::Pending, age, age);
        }
        c
    };
    for left in [&[1][..], &[]] {
        assert_eq!(said(&scaled(left, 1)), [], "{left:?} ran on");
        let late = said(&scaled(left, 20));
        assert!(
            late[0].2.contains(": 2 tasks wait in pending")
                || late[0].2.contains(": 3 tasks wait in pending"),
            "{late:?}"
        );
    }
    // Nor of a drain soon after it.
    let mut c = scaled(&[1], 25);
    for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Pending) {
        (task.state, task.since) = (TaskState::Running, Some(ago(24)));
    }
    for step in 0..3 {
        assert_eq!(said(&moved(c.clone(), &[2], step)), [], "{step}");
    }
}

/// Its nodes tell their states anew.
#[test]
fn a_new_leader_makes_no_task_a_new_one() {
    let mut c = running(5, 180);
    for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Running) {
        task.since = Some(ago(8));
    }
    assert_eq!(said(&c), []);
}

/// They ran for ten minutes, until their database was gone for a minute.
#[test]
fn what_ran_well_before_an_outage_is_no_measure_of_the_time_after_it() {
    let mut c = created(2, 3_600);
    for slot in [1, 2] {
        for (made, end) in [(760, 160), (160, 150), (150, 140), (140, 130), (130, 120)] {
            c = task(c, slot, TaskState::Failed, made, end);
        }
        c = task(c, slot, TaskState::Running, 120, 115);
    }
    assert_eq!(said(&c), []);
}

/// Two replicas that failed at their start for a while, and had run well for minutes before.
fn mended(up: i64) -> Cluster {
    let mut c = created(2, 3_600);
    for slot in [1, 2] {
        for (made, end) in [(900, 60), (60, 45), (45, 25), (25, 15), (15, 5)] {
            c = task(c, slot, TaskState::Failed, made + up, end + up);
        }
        c = task(c, slot, TaskState::Running, up + 5, up);
    }
    c
}

#[test]
fn what_recovers_is_never_told_as_worse() {
    let mut last = Severity::Critical;
    for up in 1..90 {
        let now = said(&mended(up)).first().map_or(Severity::Advice, |(_, severity, _)| *severity);
        assert!(now <= last, "{up} s after it: {:?}", said(&mended(up)));
        last = now;
    }
    assert_eq!(last, Severity::Advice);
}

/// Their database was restarted, minutes after an outage.
#[test]
fn one_failure_long_after_others_is_the_first_again() {
    let mut c = mended(190);
    for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Running) {
        (task.state, task.desired) = (TaskState::Failed, TaskState::Shutdown);
        (task.since, task.err) = (Some(ago(4)), EXIT.into());
    }
    for slot in [1, 2] {
        c = retry(c, slot, 4);
    }
    let [(_, _, told)] = &*said(&c) else { panic!("{:?}", said(&c)) };
    assert_eq!(told, "api 0/2: task: non-zero exit (1), 2 times");
    // Also if what ran before the outage ran nearly as long as what ran after it.
    for task in c.tasks.iter_mut().filter(|t| t.created == Some(ago(900 + 190))) {
        task.created = Some(ago(60 + 190 + 150));
    }
    assert_eq!(said(&c)[0].2, "api 0/2: task: non-zero exit (1), 2 times");
}

/// In the evening all was scaled to 0. What had run until then is gone; what failed before it is not.
#[test]
fn a_service_that_is_scaled_up_from_0_has_the_first_minute_of_a_new_one() {
    let told = |age: i64, before: u64| {
        let mut c = created(1, 86_400);
        let spec = |replicas| {
            format!(r#"{{"Mode":{{"Replicated":{{"Replicas":{replicas}}}}}}}"#).as_str().into()
        };
        let api = c.last();
        (api.previous, api.spec, api.updated) = (Some(spec(before)), spec(1), Some(ago(age)));
        for failed in [300, 305, 310] {
            c = task(c, 1, TaskState::Failed, age + failed + 3, age + failed);
        }
        c = task(c, 1, TaskState::Failed, age, age - 4);
        c = retry(c, 1, age - 4);
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let down = all.iter().find(|p| p.rule == "service-down").expect("it is down").clone();
        assert_eq!(down.since.exactly(), Some(ago(age - 4)), "{down:?}");
        down.severity
    };
    assert_eq!(told(8, 0), Severity::Warning, "its database starts");
    assert_eq!(told(8, 2), Severity::Critical, "it was up");
    assert_eq!(told(61, 0), Severity::Critical, "it still does not stay up");
}

/// Tasks lived for 4 s each when it was updated, and so many of the new spec have failed since.
fn updated_in_a_loop(failed_since: i64, up: i64) -> Cluster {
    let mut c = running(3, up);
    let changed = ago(up + 1 + 9 * failed_since);
    (c.last().created, c.last().updated) = (Some(ago(3_600)), Some(changed));
    c.last().previous = Some(r#"{"Name":"api"}"#.into());
    for task in c.tasks.iter_mut().filter(|task| task.since < Some(changed)) {
        Arc::make_mut(&mut task.spec).template += 1;
    }
    c
}

#[test]
fn an_update_has_ended_a_crash_loop_only_when_its_tasks_outlive_the_failed_ones() {
    for failed_since in [0, 1] {
        let told = said(&updated_in_a_loop(failed_since, 3));
        assert!(matches!(told[..], [("crash-loop", Severity::Warning, _)]), "{told:?}");
        assert!(told[0].2.starts_with("api 3/3 now, too early to tell"), "{told:?}");
        assert_eq!(said(&updated_in_a_loop(failed_since, 9)), []);
    }
}

/// Tasks of so many of two replicas failed so often, each after 40 s, and the next ones have run for `up` seconds.
fn failing_slowly(replicas: u64, failures: i64, up: i64) -> Cluster {
    let begun = up + 45 * failures;
    let mut c = created(2, 86_400);
    for slot in 1..=2 {
        if slot > replicas {
            c = task(c, slot, TaskState::Running, begun, begun);
            continue;
        }
        for failed in 0..failures {
            let at = begun - 45 * failed;
            c = task(c, slot, TaskState::Failed, at + if failed > 0 { 5 } else { 0 }, at - 40);
        }
        c = task(c, slot, TaskState::Running, up + 5, up);
    }
    c
}

fn is_too_early(c: &Cluster) -> bool {
    let told = said(c);
    let is_so = |(rule, severity, message): &(&str, Severity, String)| {
        (*rule, *severity) == ("crash-loop", Severity::Warning)
            && message.starts_with("api 2/2 now, may fail again")
    };
    assert!(told.iter().all(is_so), "{told:?}");
    !told.is_empty()
}

#[test]
fn a_replica_that_failed_twice_is_well_only_when_it_outlives_both() {
    assert!(!is_too_early(&failing_slowly(1, 1, 10)), "once is no sign");
    assert!(is_too_early(&failing_slowly(1, 2, 10)));
    assert!(is_too_early(&failing_slowly(1, 2, 45)));
    assert!(!is_too_early(&failing_slowly(1, 2, 55)));
    // Work that repeats: one run between the two ended well.
    let mut repeats = failing_slowly(1, 3, 10);
    repeats.last().health_check = false;
    let between = &mut repeats.tasks[1];
    (between.state, between.err, between.exit_code) = (TaskState::Complete, "".into(), Some(0));
    assert!(!is_too_early(&repeats));
}

#[test]
fn an_update_whose_tasks_all_failed_is_well_only_when_one_outlives_them() {
    let updated = |replicas, up| {
        let mut c = failing_slowly(replicas, 1, up).update(UpdateState::Completed, "");
        let api = c.last();
        let update = api.update.as_mut().unwrap();
        (update.started, update.completed) = (Some(ago(up + 46)), Some(ago(up + 35)));
        (api.previous, api.previous_template) = (Some(r#"{"Name":"api"}"#.into()), Some(2));
        api.updated = Some(ago(up + 35));
        c
    };
    assert!(is_too_early(&updated(2, 10)));
    assert!(!is_too_early(&updated(2, 55)));
    assert!(!is_too_early(&updated(1, 10)), "the other one stays up");
    assert!(!is_too_early(&failing_slowly(2, 1, 10)), "nothing was changed");
    let alone = |exit_code| {
        let mut c = updated(2, 10);
        c.last().mode = Mode::Replicated(1);
        c.tasks.retain(|task| task.slot == 1);
        c.tasks[0].exit_code = Some(exit_code);
        said(&c).len()
    };
    assert_eq!((alone(1), alone(137)), (1, 0), "one docker kill is no sign");
}

#[test]
fn a_change_that_replaces_no_task_leaves_a_crash_loop_as_it_is() {
    let mut c = running(3, 2);
    c.last().created = Some(ago(3_600));
    let before = said(&c);
    let api = c.last();
    (api.previous, api.previous_template) = (Some(r#"{"Name":"api"}"#.into()), Some(api.template));
    api.updated = Some(ago(1));
    assert_eq!(said(&c), before);
}

#[test]
fn a_slower_loop_is_not_over_with_an_update_either() {
    let mut c = created(1, 3_600);
    for end in [15, 40, 65, 90] {
        c = task(c, 1, TaskState::Failed, end + 25, end);
    }
    c = task(c, 1, TaskState::Running, 15, 10);
    c.last().previous = Some(r#"{"Name":"api"}"#.into());
    for changed in [12, 37, 62] {
        c.last().updated = Some(ago(changed));
        assert_eq!(said(&c).len(), 1, "{changed} s after it");
    }
}

#[test]
fn a_replica_that_is_added_to_a_crash_loop_has_yet_to_stay_up() {
    let mut c = task(running(3, 2), 4, TaskState::Running, 2, 1);
    (c.last().created, c.last().mode) = (Some(ago(3_600)), Mode::Replicated(4));
    assert_eq!(said(&c)[0].1, Severity::Critical, "{:?}", said(&c));
}

#[test]
fn a_loop_that_fails_twice_after_a_change_goes_on() {
    let mut c = created(1, 3_600);
    for end in [15, 40, 65, 90] {
        c = task(c, 1, TaskState::Failed, end + 25, end);
    }
    c = task(c, 1, TaskState::Running, 15, 10);
    (c.last().previous, c.last().updated) = (Some(r#"{"Name":"api"}"#.into()), Some(ago(62)));
    assert_eq!(said(&c)[0].1, Severity::Critical, "{:?}", said(&c));
}
