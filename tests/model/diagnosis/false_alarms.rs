//! Tests that expected states raise no alerts: completed work, tasks waiting for their next run,
//! tasks that are starting or stopping, and tasks orphaned by a removed node.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Availability, Delta, HealthCheck, ListId, ListScope, Mode, NodeState, RestartCondition,
        RestartPolicy, Service, Store, TaskHealthCheck, TaskSpec, TaskState, UpdateState,
        history::{IdleState, classify_idle_slots},
    },
    triage::{Problem, RuleId, Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const DAY: Duration = Duration::from_secs(86_400);
const EXIT: &str = "task: non-zero exit (1)";

/// Builds a cluster with one service that has the given restart policy and no tasks.
fn with_policy(name: &str, replicas: u64, condition: RestartCondition, delay: Duration) -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
    c = c.service(name, replicas);
    c.tasks.clear();
    c.last().restart = RestartPolicy { condition, delay, ..RestartPolicy::default() };
    c
}

fn one_shot(condition: RestartCondition, replicas: u64) -> Cluster {
    with_policy("backup", replicas, condition, Duration::from_secs(5))
}

/// Adds a task that is waiting for its restart delay to pass.
fn with_waiting_task(mut c: Cluster, slot: u64, age: i64) -> Cluster {
    c = c.task(slot, TaskState::Ready, "", age);
    let task = c.tasks.last_mut().unwrap();
    task.desired = TaskState::Ready;
    task.created = Some(ago(age));
    c
}

fn all_problems(c: &Cluster) -> Vec<Arc<Problem>> {
    problems(&c.store(), NOW, &Thresholds::default())
}

fn alerts(c: &Cluster) -> Vec<(RuleId, Severity, String)> {
    let all = all_problems(c).into_iter().filter(|p| p.severity > Severity::Advice);
    all.map(|p| (p.rule, p.severity, p.message.clone())).collect()
}

fn spec(c: &mut Cluster) -> &mut TaskSpec {
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec)
}

fn first_service(store: &Store) -> &Service {
    store.services().next().unwrap()
}

#[test]
fn one_shot_service_that_exited_zero_is_done() {
    for condition in [RestartCondition::None, RestartCondition::OnFailure] {
        let c = one_shot(condition.clone(), 3)
            .task(1, TaskState::Complete, "", 900)
            .task(2, TaskState::Failed, EXIT, 950)
            .task(2, TaskState::Complete, "", 900)
            .task(3, TaskState::Complete, "", 2);
        assert_eq!(alerts(&c), [], "{condition}");
        let store = c.store();
        let missing = store.service_progress(first_service(&store));
        assert_eq!(
            (missing.running, missing.desired, missing.idle.done, missing.shortfall()),
            (0, 3, 3, 0)
        );
        assert!(missing.is_satisfied());
        assert_eq!((store.health().converged, store.health().missing), (1, 0));
    }
}

#[test]
fn one_shot_service_whose_last_run_failed_is_reported() {
    let c = one_shot(RestartCondition::None, 1).task(1, TaskState::Complete, "", 900).task(
        1,
        TaskState::Failed,
        EXIT,
        300,
    );
    let reported = all_problems(&c);
    assert_eq!(
        (reported[0].rule, reported[0].cause),
        (RuleId::ServiceDown, Some(RuleId::AttemptsUsedUp))
    );
    assert_eq!(c.store().health().missing, 1);
    // The service is degraded, not down, if its other replicas completed.
    let c = one_shot(RestartCondition::None, 3)
        .task(1, TaskState::Complete, "", 900)
        .task(2, TaskState::Complete, "", 900)
        .task(3, TaskState::Failed, EXIT, 300);
    let reported = alerts(&c);
    assert_eq!((reported.len(), reported[0].0), (1, RuleId::ServiceBelow));
    assert!(reported[0].2.starts_with("backup 0/3, 2 done: exit 1"), "{reported:?}");
    assert_eq!(c.store().health().missing, 1);
}

#[test]
fn service_that_exhausted_its_restart_attempts_is_reported_down() {
    for (state, err) in [(TaskState::Failed, EXIT), (TaskState::Complete, "")] {
        let mut c = one_shot(RestartCondition::Any, 1);
        c.last().restart.max_attempts = 2;
        for age in [310, 305, 300] {
            c = c.task(1, state.clone(), err, age);
        }
        let reported = all_problems(&c);
        assert_eq!(
            (reported[0].rule, reported[0].cause),
            (RuleId::ServiceDown, Some(RuleId::AttemptsUsedUp))
        );
        assert!(reported[0].message.contains("all 2 restart attempts are used up"), "{reported:?}");
    }
}

#[test]
fn global_one_shot_service_is_reported_only_where_it_failed() {
    let global = |state: TaskState, err: &str| {
        let mut c = one_shot(RestartCondition::None, 1);
        c.last().mode = Mode::Global;
        for node in 0..4 {
            c = c.task(0, TaskState::Complete, "", 300);
            c.tasks.last_mut().unwrap().node = Some(c.nodes[node].id.clone());
        }
        let last = c.tasks.last_mut().unwrap();
        if state == TaskState::Running {
            last.desired = TaskState::Running;
        }
        last.state = state;
        last.err = err.into();
        c
    };
    let done = global(TaskState::Complete, "");
    assert_eq!(alerts(&done), []);
    assert_eq!(done.store().health().missing, 0);
    let failed = alerts(&global(TaskState::Failed, EXIT));
    assert!(failed[0].2.starts_with("backup is missing on n4: "), "{failed:?}");
    // While one task is still running, the completed tasks do not count as missing.
    assert_eq!(alerts(&global(TaskState::Running, "")), []);
}

#[test]
fn periodic_service_waiting_for_its_next_run_is_not_reported() {
    let cron = || with_policy("cron", 1, RestartCondition::Any, DAY);
    let c = with_waiting_task(cron().task(1, TaskState::Complete, "", 3_600), 1, 3_600);
    assert_eq!(alerts(&c), []);
    let store = c.store();
    let missing = store.service_progress(first_service(&store));
    assert_eq!((missing.is_satisfied(), missing.shortfall(), missing.idle.waiting), (true, 0, 1));
    assert_eq!(missing.idle.next_run, Some(ago(3_600 - 86_400)));
    let idle = classify_idle_slots(store.tasks()).into_values().next();
    assert_eq!(idle, Some(IdleState::NextRun(ago(3_600 - 86_400))));
    // A node that reconnects reports the old task state again, with a new timestamp.
    let mut again = c.clone();
    again.tasks[0].since = Some(ago(1));
    let store = again.store();
    assert_eq!(
        store.service_progress(first_service(&store)).idle.next_run,
        Some(ago(3_600 - 86_400))
    );
    // The waiting task's node is removed. The engine notices only when the run is due, and then
    // waits for the full delay again.
    let mut lost = c.clone();
    let waiting = lost.tasks.last_mut().unwrap();
    waiting.state = TaskState::Orphaned;
    waiting.err = "".into();
    waiting.message = "Task belonged to a node that has been deleted".into();
    assert_eq!(alerts(&lost), []);
    let store = lost.store();
    assert_eq!(
        store.service_progress(first_service(&store)).idle.next_run,
        Some(ago(3_600 - 2 * 86_400))
    );
    lost.tasks.last_mut().unwrap().desired = TaskState::Shutdown;
    let again = with_waiting_task(lost, 1, 60);
    assert_eq!(alerts(&again), []);
    let store = again.store();
    assert_eq!(store.service_progress(first_service(&store)).idle.next_run, Some(ago(60 - 86_400)));
    // A lost node returns. The task that was waiting on it is shut down without having run.
    let node_returned =
        cron().task(1, TaskState::Complete, "", 3_600).task(1, TaskState::Shutdown, "", 60);
    let store = with_waiting_task(node_returned, 1, 60).store();
    assert_eq!(store.service_progress(first_service(&store)).idle.next_run, Some(ago(60 - 86_400)));
    // A failed run is reported for as long as it is the most recent run.
    let c = with_waiting_task(cron().task(1, TaskState::Failed, EXIT, 3_600), 1, 3_600);
    assert_eq!(alerts(&c)[0].0, RuleId::ServiceDown);
    // The previous task has just exited and the next one does not exist yet.
    assert_eq!(alerts(&cron().task(1, TaskState::Complete, "", 1)), []);
    // The next run is overdue.
    let c = with_waiting_task(cron().task(1, TaskState::Complete, "", 90_000), 1, 90_000);
    assert_eq!(alerts(&c)[0].0, RuleId::ServiceDown);
}

#[test]
fn server_that_exits_zero_is_reported_down() {
    // The restart delay is the engine's default, so the service is not meant to run periodically.
    let c = with_policy("web", 1, RestartCondition::Any, Duration::from_secs(5));
    let c = with_waiting_task(c.task(1, TaskState::Complete, "", 300), 1, 300);
    assert_eq!(alerts(&c)[0].0, RuleId::ServiceDown);
}

/// Builds a service whose tasks each ran for `run_secs` seconds and exited with code 0, five
/// seconds apart.
fn repeatedly_exiting(condition: RestartCondition, delay: u64, run_secs: i64) -> Cluster {
    let mut c = with_policy("web", 1, condition, Duration::from_secs(delay));
    for i in 0..4 {
        let exited_ago = i * (run_secs + 5) + 4;
        c = c.task(1, TaskState::Complete, "", exited_ago);
        let task = c.tasks.last_mut().unwrap();
        task.created = Some(ago(exited_ago + run_secs));
        task.desired = TaskState::Shutdown;
        task.exit_code = Some(0);
    }
    c.last().updated = Some(ago(3_600));
    c.last().health_check = false;
    with_waiting_task(c, 1, 4)
}

#[test]
fn repeated_zero_exits_are_critical_only_for_services_with_ports() {
    let c = repeatedly_exiting(RestartCondition::Any, 5, 1);
    let all = all_problems(&c);
    let reported = all.iter().find(|p| p.rule == RuleId::ServiceDown).unwrap();
    let expected = "web keeps exiting: exits with code 0 and restarts";
    assert_eq!((reported.cause, &*reported.message), (Some(RuleId::ExitZero), expected));
    assert_eq!(reported.severity, Severity::Warning);
    let folded = reported.related.iter().find(|p| p.rule == RuleId::CrashLoop).unwrap();
    assert!(
        folded.message.ends_with("at least 4 exits in 18s, all with exit 0"),
        "{}",
        folded.message
    );
    // A service that publishes a port is a server, no matter how long its tasks ran. Its health
    // check may be stopping it.
    let server = repeatedly_exiting(RestartCondition::Any, 5, 60).port(8080);
    let reported = all_problems(&server);
    assert_eq!(
        (reported[0].cause, reported[0].severity),
        (Some(RuleId::ExitZero), Severity::Critical)
    );
    // Long-running work that repeats is fine, even with the default restart delay.
    assert_eq!(alerts(&repeatedly_exiting(RestartCondition::Any, 5, 60)), []);
    assert_eq!(alerts(&repeatedly_exiting(RestartCondition::Any, 3_600, 1)), []);
    assert_eq!(alerts(&repeatedly_exiting(RestartCondition::OnFailure, 5, 1)), []);
}

/// On a busy node, the run time of the same program varies.
#[test]
fn short_periodic_work_gets_a_stable_verdict_when_run_times_vary() {
    let verdict = |run_times: &[i64], is_waiting: bool| {
        let mut c = with_policy("cron", 1, RestartCondition::Any, Duration::from_secs(5));
        c.last().updated = Some(ago(3_600));
        c.last().health_check = false;
        let mut exited_ago = 4;
        for run_secs in run_times {
            c = c.task(1, TaskState::Complete, "", exited_ago);
            exited_ago += run_secs + 5;
            c.tasks.last_mut().unwrap().created = Some(ago(exited_ago));
        }
        let c = if is_waiting {
            with_waiting_task(c, 1, 4)
        } else {
            c.task(1, TaskState::Running, "", 0)
        };
        assert_eq!(alerts(&c)[0].1, Severity::Warning, "{run_times:?}");
        all_problems(&c).iter().find(|p| p.rule == RuleId::ServiceDown).map(|p| p.message.clone())
    };
    let baseline = verdict(&[3, 3, 3, 3], true);
    assert!(baseline.is_some());
    for run_times in [[3, 6, 3, 3], [6, 3, 7, 6], [8, 6, 4, 7]] {
        for is_waiting in [true, false] {
            assert_eq!(verdict(&run_times, is_waiting), baseline, "{run_times:?}");
        }
    }
    // A single failure among successful runs is not a crash loop.
    let mut c = with_policy("cron", 1, RestartCondition::Any, Duration::from_secs(5));
    c.last().health_check = false;
    for (exited_ago, state) in [
        (28, TaskState::Complete),
        (20, TaskState::Failed),
        (12, TaskState::Complete),
        (4, TaskState::Complete),
    ] {
        c = c.task(1, state, "", exited_ago);
        c.tasks.last_mut().unwrap().created = Some(ago(exited_ago + 8));
    }
    let reported = Vec::from_iter(alerts(&with_waiting_task(c, 1, 4)).iter().map(|a| (a.0, a.1)));
    assert_eq!(reported, [(RuleId::ServiceDown, Severity::Warning)]);
}

#[test]
fn tasks_orphaned_by_a_removed_node_are_not_reported() {
    let orphaned = |reason: &str| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 3);
        c = c.task(3, TaskState::Orphaned, "", 60);
        c.tasks.last_mut().unwrap().message = reason.into();
        alerts(&c)
    };
    assert_eq!(orphaned("Task belonged to a node that has been deleted"), []);
    assert_eq!(orphaned("Task was orphaned")[0].0, RuleId::OrphanedTasks);
}

/// Builds a single-replica service whose task has been in `state` for `age` seconds.
fn starting(state: TaskState, age: i64) -> Cluster {
    let mut c = with_policy("web", 1, RestartCondition::Any, Duration::from_secs(5));
    c.last().updated = Some(ago(age + 5));
    c.task(1, state, "", age)
}

#[test]
fn starting_task_gets_a_grace_period() {
    assert_eq!(alerts(&starting(TaskState::Preparing, 110)), []);
    assert_eq!(alerts(&starting(TaskState::Starting, 110)), []);
    assert_eq!(
        all_problems(&starting(TaskState::Preparing, 130))[0].cause,
        Some(RuleId::StuckPreparing)
    );
    assert_eq!(
        all_problems(&starting(TaskState::Starting, 130))[0].cause,
        Some(RuleId::StuckStarting)
    );
    // The grace period covers the time that the task's health check allows.
    let slow = |age: i64| {
        let mut c = starting(TaskState::Starting, age);
        let start_period = Duration::from_secs(300);
        let check = HealthCheck { start_period, ..HealthCheck::DEFAULT };
        spec(&mut c).health = TaskHealthCheck::Defined(check);
        c
    };
    assert_eq!(alerts(&slow(380)), []);
    assert_eq!(all_problems(&slow(400))[0].cause, Some(RuleId::StuckStarting));
    // The message mentions a health check only if the spec has one. Whether the image defines one
    // is unknown.
    let message_and_reason = |check| {
        let mut c = starting(TaskState::Starting, 400);
        spec(&mut c).health = check;
        let problem = problems(&c.store(), NOW, &Thresholds::default()).remove(0);
        (problem.message.clone(), problem.explanation.clone())
    };
    let (message, reason) = message_and_reason(TaskHealthCheck::Defined(HealthCheck::DEFAULT));
    assert!(message.ends_with("waiting for the health check"), "{message}");
    assert!(reason.contains("The health check has not passed"), "{reason}");
    let (message, reason) = message_and_reason(TaskHealthCheck::Inherited);
    assert!(!message.contains("health"), "{message}");
    assert!(reason.contains("a health check defined in the image"), "{reason}");
    let (message, reason) = message_and_reason(TaskHealthCheck::Disabled);
    assert!(!message.contains("health") && !reason.contains("health"), "{message}: {reason}");
    // The grace period also applies during a forced update.
    let mut c = starting(TaskState::Starting, 60).update(UpdateState::Updating, "");
    c = c.task(1, TaskState::Shutdown, "", 61);
    assert_eq!(alerts(&c), []);
    // A task with an error is reported immediately, because Docker 29 keeps retrying a failed pull.
    let mut c = starting(TaskState::Preparing, 20);
    c.tasks.last_mut().unwrap().err =
        "failed to resolve reference \"docker.io/no/such:1\": failed \
        to do request: Head \"https://registry-1.docker.io/v2/no/such/manifests/1\": dial tcp: \
        lookup registry-1.docker.io: no such host"
            .into();
    let message_and_reason = all_problems(&c);
    assert_eq!(
        (message_and_reason[0].rule, message_and_reason[0].cause),
        (RuleId::ServiceDown, Some(RuleId::RegistryUnreachable))
    );
}

#[test]
fn host_port_conflict_is_ignored_just_after_the_previous_task_stopped() {
    // The host port stays in use until the previous task is gone.
    let port = "no suitable node (host-mode port already in use on 4 nodes)";
    let after = |age: i64| {
        let c = with_policy("proxy", 1, RestartCondition::Any, Duration::from_secs(5));
        c.task(1, TaskState::Shutdown, "", age).task(1, TaskState::Pending, port, 12)
    };
    assert_eq!(alerts(&after(3)), []);
    assert_eq!(all_problems(&after(40))[0].rule, RuleId::ServiceDown);
}

/// A stop-first update creates the new task at the same time as it asks the old task to stop.
#[test]
fn task_waiting_for_its_predecessor_to_stop_is_not_reported() {
    let port = "no suitable node (host-mode port already in use on 1 node)";
    let updating = |stopping_for: i64| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
        c = c.service("agent", 4).update(UpdateState::Updating, "");
        c.last().mode = Mode::Global;
        for task in &mut c.tasks {
            task.slot = 0;
        }
        let old = c.tasks.last_mut().unwrap();
        old.desired = TaskState::Shutdown;
        old.updated = Some(ago(stopping_for));
        Arc::make_mut(&mut old.spec).stop_grace = Duration::from_secs(60);
        let node = old.node.clone();
        c = c.task(0, TaskState::Pending, port, stopping_for);
        let new = c.tasks.last_mut().unwrap();
        new.desired = TaskState::Ready;
        new.created = Some(ago(stopping_for));
        new.node = node;
        c
    };
    assert_eq!(alerts(&updating(1)), []);
    assert_eq!(alerts(&updating(55)), []);
    let stuck = alerts(&updating(90));
    assert!(stuck[0].2.starts_with("agent 4/4: update stuck: "), "{stuck:?}");
}

#[test]
fn task_on_a_drained_node_may_use_its_stop_grace_period() {
    let drained = |stopping_for: i64| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
        c = c.service("web", 4);
        c.nodes[3].availability = Availability::Drain;
        c.nodes[3].updated = Some(ago(stopping_for));
        for task in c.tasks.iter_mut().filter(|t| t.node.as_ref() == Some(&c.nodes[3].id)) {
            task.desired = TaskState::Shutdown;
            task.updated = Some(ago(stopping_for));
            Arc::make_mut(&mut task.spec).stop_grace = Duration::from_secs(600);
        }
        alerts(&c)
    };
    assert_eq!(drained(590), []);
    assert_eq!(drained(700)[0].0, RuleId::TaskOnDrained);
}

/// The engine leaves the task on the node until its delay has passed, then starts it elsewhere.
#[test]
fn task_waiting_for_its_next_run_may_stay_on_a_drained_node() {
    let drained = |age: i64| {
        let c = with_policy("cron", 1, RestartCondition::Any, DAY);
        let mut c = with_waiting_task(c.task(1, TaskState::Complete, "", age), 1, age);
        c.nodes[3].availability = Availability::Drain;
        c.nodes[3].updated = Some(ago(600));
        for task in &mut c.tasks {
            task.node = Some(c.nodes[3].id.clone());
        }
        c
    };
    assert_eq!(alerts(&drained(3_600)), []);
    let late: Vec<_> = alerts(&drained(90_000)).iter().map(|alert| alert.0).collect();
    assert_eq!(late, [RuleId::ServiceDown, RuleId::TaskOnDrained], "the run is overdue");
    // The run became due a moment ago, so the task is about to be moved.
    let mut c = drained(86_405);
    let due = c.tasks.last_mut().unwrap();
    due.desired = TaskState::Running;
    due.updated = Some(ago(1));
    assert_eq!(alerts(&c), []);
}

#[test]
fn stale_task_on_a_lost_node_does_not_count_as_a_run() {
    let cron = || {
        with_policy("cron", 1, RestartCondition::Any, DAY).task(1, TaskState::Complete, "", 3_600)
    };
    let with_stale_task = |c: Cluster, state: TaskState, age: i64| {
        let mut c = c.task(1, state, "", age);
        let task = c.tasks.last_mut().unwrap();
        task.desired = TaskState::Shutdown;
        task.created = Some(ago(age));
        task.node = Some(c.nodes[3].id.clone());
        c.down("n4", "heartbeat failure")
    };
    let next_run = |c: &Cluster| {
        let store = c.store();
        let missing = store.service_progress(first_service(&store));
        (missing.shortfall(), missing.idle.next_run)
    };
    let only_node_is_reported = |c: &Cluster| {
        alerts(c).into_iter().filter(|alert| alert.0 != RuleId::NodeDown).count() == 0
    };
    // The task was waiting on the lost node, and its replacement is waiting now.
    let waited = with_waiting_task(with_stale_task(cron(), TaskState::Ready, 3_599), 1, 60);
    assert_eq!(next_run(&waited), (0, Some(ago(60 - 86_400))));
    assert!(only_node_is_reported(&waited), "{:?}", alerts(&waited));
    // The task was running on the lost node, and its replacement has since completed.
    let ran =
        with_stale_task(cron(), TaskState::Running, 3_000).task(1, TaskState::Complete, "", 2_000);
    let ran = with_waiting_task(ran, 1, 2_000);
    assert_eq!(next_run(&ran), (0, Some(ago(2_000 - 86_400))));
    assert!(only_node_is_reported(&ran), "{:?}", alerts(&ran));
    // A task that is being stopped for an update is still running, so no restart delay applies.
    let stopping = with_waiting_task(with_stale_task(cron(), TaskState::Running, 60), 1, 1);
    assert_eq!(next_run(&stopping).1, None);
}

/// As after a drain, the grace period covers the time that the health check allows.
#[test]
fn replacement_for_a_task_on_a_lost_node_gets_a_grace_period() {
    let replaced = |age: Option<i64>| {
        let mut c =
            cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 4);
        c.last().updated = Some(ago(3_600));
        c = c.down("n4", "heartbeat failure");
        c.nodes[3].updated = Some(ago(70));
        let n4 = c.nodes[3].id.clone();
        let lost = c.tasks.iter_mut().find(|t| t.node.as_ref() == Some(&n4)).unwrap();
        lost.desired = TaskState::Shutdown;
        lost.created = Some(ago(3_600));
        let slot = lost.slot;
        if let Some(age) = age {
            c = c.task(slot, TaskState::Starting, "", age);
            c.tasks.last_mut().unwrap().created = Some(ago(age + 1));
            let check =
                HealthCheck { start_period: Duration::from_secs(30), ..HealthCheck::DEFAULT };
            spec(&mut c).health = TaskHealthCheck::Defined(check);
        }
        let folded = all_problems(&c).into_iter().flat_map(|p| p.related.clone());
        folded.map(|p| p.rule).filter(|rule| *rule == RuleId::ServiceBelow).count()
    };
    assert_eq!(replaced(Some(60)), 0);
    assert_eq!(replaced(Some(300)), 1, "the grace period has expired");
    assert_eq!(replaced(None), 1, "no replacement was created");
}

#[test]
fn tasks_stopped_by_an_engine_restart_are_not_failures() {
    let restarted = |err: &str, survivor: bool| {
        let mut c = cluster().manager("m1").service("other", 1).service("web", 2);
        c.tasks.retain(|t| survivor && t.service.as_str() == "id-of-other");
        if !survivor {
            c.services.remove(0);
        }
        for slot in [1, 2] {
            c = with_waiting_task(c.task(slot, TaskState::Failed, err, 4), slot, 4);
        }
        alerts(&c)
    };
    for err in ["task: non-zero exit (255)", "No such container: web.1.kkag4y6sode3mbu8slb0zx1vw"] {
        assert_eq!(restarted(err, false), [], "{err}");
        assert_eq!(
            restarted(err, true)[0].0,
            RuleId::ServiceDown,
            "other tasks kept running: {err}"
        );
    }
    assert_eq!(restarted(EXIT, false)[0].0, RuleId::ServiceDown);
}

/// The task's exit is reported together with the node's update, once a leader is elected.
#[test]
fn global_task_stopped_by_an_engine_restart_gets_a_grace_period() {
    let alerts_for = |node_updated_ago: i64| {
        let mut c = cluster().manager("m1").node("n2").service("agent", 1);
        c.last().mode = Mode::Global;
        c.tasks.clear();
        for (node, state, err, age) in [
            (0, TaskState::Running, "", 3_600),
            (1, TaskState::Failed, "task: non-zero exit (255)", 40),
        ] {
            c = c.task(0, state, err, age);
            c.tasks.last_mut().unwrap().node = Some(c.nodes[node].id.clone());
        }
        c.tasks.last_mut().unwrap().exit_code = Some(255);
        c.nodes[1].updated = Some(ago(node_updated_ago));
        alerts(&c)
    };
    assert_eq!(alerts_for(2), []);
    assert_eq!(alerts_for(20)[0].2, "agent is missing on n2", "the grace period has expired");
    assert!(alerts_for(86_400)[0].2.ends_with("exit 255"), "the node did not restart");
}

#[test]
fn activated_node_gets_time_to_start_its_global_tasks() {
    let is_reported = |activated: i64| {
        let mut c = cluster().manager("m1").node("n2").service("agent", 1);
        c.last().mode = Mode::Global;
        c.tasks.clear();
        for (node, state) in [(0, TaskState::Running), (1, TaskState::Shutdown)] {
            c = c.task(0, state, "", 3_600);
            c.tasks.last_mut().unwrap().node = Some(c.nodes[node].id.clone());
        }
        c.nodes[1].availability = Availability::Drain;
        c.nodes[1].state = NodeState::Down;
        let mut store = c.store();
        // skep saw the node reconnect long before it was activated.
        c.nodes[1].state = NodeState::Ready;
        store.apply(Delta::Nodes(c.nodes.clone()), ago(3_600));
        c.nodes[1].availability = Availability::Active;
        c.nodes[1].updated = Some(ago(activated));
        store.apply(Delta::Nodes(c.nodes.clone()), ago(activated));
        let all = problems(&store, NOW, &Thresholds::default());
        all.iter().any(|p| p.message.starts_with("agent is missing on n2"))
    };
    assert!(!is_reported(1) && is_reported(60));
}

/// The task list may come from a manager that has since been lost, so the next run may have
/// completed unobserved.
#[test]
fn next_run_is_overdue_only_if_the_task_list_is_recent() {
    let mut c = with_policy("cron", 1, RestartCondition::Any, Duration::from_secs(20));
    c = c.task(1, TaskState::Complete, "", 60).task(1, TaskState::Ready, "", 60);
    let waiting_task = c.tasks.last_mut().unwrap();
    waiting_task.desired = TaskState::Ready;
    waiting_task.created = Some(ago(60));
    let is_reported = |list_age: i64| {
        let all = problems(&c.store_at(ago(list_age)), NOW, &Thresholds::default());
        all.iter().any(|problem| problem.severity > Severity::Advice)
    };
    assert!(!is_reported(40) && is_reported(0));
}

/// The service has never run, so no users are affected.
#[test]
fn slow_image_pull_of_a_new_service_is_only_a_warning() {
    let mut c = starting(TaskState::Preparing, 200);
    let [problem] = &*all_problems(&c) else { panic!("{:?}", alerts(&c)) };
    assert_eq!(problem.severity, Severity::Warning);
    assert!(problem.message.contains("image pull"), "{}", problem.message);
    c = c.task(1, TaskState::Shutdown, "", 3_600);
    c.tasks.last_mut().unwrap().message = "finished".into();
    assert_eq!(alerts(&c)[0].1, Severity::Critical, "the service has run before");
}

#[test]
fn tasks_killed_together_with_their_engine_are_not_failures() {
    const KILLED: &str = "task: non-zero exit (137)";
    let count_alerts = |gap_secs: i64, survivor: bool| {
        let mut c = cluster().manager("m1").service("api", 1).service("web", 2);
        c.tasks.retain(|t| survivor && t.service == c.services[0].id);
        let mut c = c.task(1, TaskState::Failed, KILLED, 8).task(2, TaskState::Failed, KILLED, 8);
        c = c.task(1, TaskState::Failed, KILLED, 8 + gap_secs);
        c.tasks.last_mut().unwrap().service = c.services[0].id.clone();
        for slot in 1..=2 {
            c = c.task(slot, TaskState::Starting, "", 2);
        }
        alerts(&c).into_iter().filter(|s| s.2.contains("137")).count()
    };
    assert_eq!(count_alerts(0, false), 0, "all tasks died at the same time");
    assert!(count_alerts(0, true) > 0, "another task kept running");
    assert!(count_alerts(5, false) > 0, "the tasks died one after another");
}

/// With only one service on the node, an engine restart is inferred from two long-running tasks
/// dying together, or from one task dying when the node re-registers.
#[test]
fn tasks_of_a_single_service_killed_with_their_engine_are_not_failures() {
    const KILLED: &str = "task: non-zero exit (137)";
    let count_alerts = |slots: u64, run_secs: i64, node_updated_ago: i64| {
        let mut c = cluster().manager("m1").service("web", slots);
        c.tasks.clear();
        c.nodes[0].updated = Some(ago(node_updated_ago));
        for slot in 1..=slots {
            c = c.task(slot, TaskState::Failed, KILLED, 8);
            c.tasks.last_mut().unwrap().created = Some(ago(8 + run_secs));
            c = c.task(slot, TaskState::Starting, "", 2);
        }
        alerts(&c).into_iter().filter(|s| s.2.contains("137")).count()
    };
    assert_eq!(count_alerts(2, 3_600, 86_400), 0, "both tasks died at the same time");
    assert!(count_alerts(2, 4, 86_400) > 0, "both tasks died right after starting");
    assert_eq!(count_alerts(1, 3_600, 9), 0, "the node re-registered at the same time");
    assert_eq!(count_alerts(1, 3_600, 5), 0, "the node re-registered a moment later");
    assert!(
        count_alerts(1, 3_600, 11) > 0,
        "an earlier node update, such as a label, is no restart"
    );
    assert!(count_alerts(1, 3_600, 86_400) > 0, "nothing indicates an engine restart");
}

#[test]
fn service_that_failed_initially_recovers_once_its_tasks_stay_up() {
    let after = |age: i64| {
        let mut c = with_policy("web", 2, RestartCondition::Any, Duration::from_secs(5));
        for (slot, at) in [(1, 9), (2, 9), (1, 2), (2, 2)] {
            c = c.task(slot, TaskState::Failed, EXIT, age + at);
            c.tasks.last_mut().unwrap().created = Some(ago(age + at + 1));
        }
        c.task(1, TaskState::Running, "", age).task(2, TaskState::Running, "", age)
    };
    assert!(alerts(&after(1))[0].2.starts_with("web is crash-looping (2/2 running)"));
    assert_eq!(alerts(&after(10))[0].0, RuleId::CrashLoop);
    assert_eq!(alerts(&after(20)), []);
}

#[test]
fn drain_does_not_revive_a_resolved_crash_loop() {
    let mut c = with_policy("web", 1, RestartCondition::Any, Duration::from_secs(5));
    for age in [580, 570, 560] {
        c = c.task(1, TaskState::Failed, EXIT, age);
    }
    c = c.task(1, TaskState::Shutdown, "", 3);
    c.tasks.last_mut().unwrap().created = Some(ago(555));
    assert_eq!(alerts(&c.task(1, TaskState::Running, "", 2)), []);
}

/// After a leader change, all nodes are in the unknown state for a few seconds but can
/// still run tasks.
#[test]
fn nodes_in_unknown_state_are_eligible_for_a_global_service() {
    let mut c = cluster().manager("m1").node("n2").service("agent", 0);
    c.last().mode = Mode::Global;
    c.last().constraints = vec!["node.labels.disk==ssd".into()];
    for (state, is_nowhere) in [(NodeState::Unknown, false), (NodeState::Down, true)] {
        c.nodes.iter_mut().for_each(|node| node.state = state.clone());
        assert_eq!(
            all_problems(&c).iter().any(|p| p.rule == RuleId::GlobalNowhere),
            is_nowhere,
            "{state}"
        );
    }
}

/// The task list can arrive before the service update that sets the replica count to zero.
#[test]
fn service_whose_tasks_just_disappeared_is_not_reported_immediately() {
    let mut c = one_shot(RestartCondition::None, 1).task(1, TaskState::Complete, "", 300);
    c.last().updated = Some(ago(400));
    let mut store = c.store();
    let scope = ListScope::Services(vec![c.services[0].id.clone()]);
    store.apply(Delta::TasksBegin(ListId(99), scope), NOW);
    store.apply(Delta::TasksEnd(ListId(99)), NOW);
    let count_active = |now| {
        let all = problems(&store, now, &Thresholds::default());
        all.iter().filter(|p| p.needs_attention()).count()
    };
    assert_eq!(count_active(NOW), 0);
    assert_eq!(
        count_active(NOW.saturating_add(Duration::from_secs(20))),
        1,
        "a replica is still desired"
    );
}

#[test]
fn restart_of_one_replica_is_a_problem_only_if_it_crashed_or_stays_away() {
    let is_reported = |replicas, code, age| {
        let mut c = cluster().manager("m1").service("web", replicas);
        c.tasks.remove(0);
        let c = c.task(1, TaskState::Failed, &format!("task: non-zero exit ({code})"), age);
        alerts(&with_waiting_task(c, 1, age)).iter().any(|(.., message)| message.contains("web"))
    };
    assert!(!is_reported(3, 143, 3));
    assert_eq!([is_reported(3, 1, 3), is_reported(3, 143, 300), is_reported(1, 143, 3)], [true; 3]);
}
