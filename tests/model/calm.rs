//! Tests that expected states raise no alerts: completed work, tasks waiting for their next run,
//! tasks that are starting or stopping, and tasks orphaned by a removed node.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Availability, Delta, HealthCheck, Idle, ListId, Mode, NodeState, RestartCondition,
        RestartPolicy, Scope, Service, Store, TaskCheck, TaskSpec, TaskState, UpdateState, rests,
    },
    triage::{Problem, Severity, Thresholds, problems},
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

fn once(condition: RestartCondition, replicas: u64) -> Cluster {
    with_policy("backup", replicas, condition, Duration::from_secs(5))
}

/// Adds a task that is waiting for its restart delay to pass.
fn next(mut c: Cluster, slot: u64, age: i64) -> Cluster {
    c = c.task(slot, TaskState::Ready, "", age);
    let task = c.tasks.last_mut().unwrap();
    (task.desired, task.created) = (TaskState::Ready, Some(ago(age)));
    c
}

fn found(c: &Cluster) -> Vec<Arc<Problem>> {
    problems(&c.store(), NOW, &Thresholds::default())
}

fn said(c: &Cluster) -> Vec<(&'static str, Severity, String)> {
    let all = found(c).into_iter().filter(|p| p.severity > Severity::Advice);
    all.map(|p| (p.rule, p.severity, p.message.clone())).collect()
}

fn spec(c: &mut Cluster) -> &mut TaskSpec {
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec)
}

fn first(store: &Store) -> &Service {
    store.services().next().unwrap()
}

#[test]
fn one_shot_service_that_exited_zero_is_done() {
    for condition in [RestartCondition::None, RestartCondition::OnFailure] {
        let c = once(condition.clone(), 3)
            .task(1, TaskState::Complete, "", 900)
            .task(2, TaskState::Failed, EXIT, 950)
            .task(2, TaskState::Complete, "", 900)
            .task(3, TaskState::Complete, "", 2);
        assert_eq!(said(&c), [], "{condition}");
        let store = c.store();
        let m = store.missing(first(&store));
        assert_eq!((m.running, m.desired, m.rests.done, m.lacking()), (0, 3, 3, 0));
        assert!(m.none());
        assert_eq!((store.health().converged, store.health().missing), (1, 0));
    }
}

#[test]
fn one_shot_service_whose_last_run_failed_is_reported() {
    let c = once(RestartCondition::None, 1).task(1, TaskState::Complete, "", 900).task(
        1,
        TaskState::Failed,
        EXIT,
        300,
    );
    let told = found(&c);
    assert_eq!((told[0].rule, told[0].cause), ("service-down", Some("attempts-used-up")));
    assert_eq!(c.store().health().missing, 1);
    // The service is degraded, not down, if its other replicas completed.
    let c = once(RestartCondition::None, 3)
        .task(1, TaskState::Complete, "", 900)
        .task(2, TaskState::Complete, "", 900)
        .task(3, TaskState::Failed, EXIT, 300);
    let told = said(&c);
    assert_eq!((told.len(), told[0].0), (1, "service-below"));
    assert!(told[0].2.starts_with("backup 0/3, 2 done: task: non-zero exit (1)"), "{told:?}");
    assert_eq!(c.store().health().missing, 1);
}

#[test]
fn service_that_exhausted_its_restart_attempts_is_reported_down() {
    for (state, err) in [(TaskState::Failed, EXIT), (TaskState::Complete, "")] {
        let mut c = once(RestartCondition::Any, 1);
        c.last().restart.max_attempts = 2;
        for age in [310, 305, 300] {
            c = c.task(1, state.clone(), err, age);
        }
        let told = found(&c);
        assert_eq!((told[0].rule, told[0].cause), ("service-down", Some("attempts-used-up")));
        assert!(told[0].message.contains("all 2 restart attempts are used up"), "{told:?}");
    }
}

#[test]
fn global_one_shot_service_is_reported_only_where_it_failed() {
    let global = |state: TaskState, err: &str| {
        let mut c = once(RestartCondition::None, 1);
        c.last().mode = Mode::Global;
        for node in 0..4 {
            c = c.task(0, TaskState::Complete, "", 300);
            c.tasks.last_mut().unwrap().node = Some(c.nodes[node].id.clone());
        }
        let last = c.tasks.last_mut().unwrap();
        if state == TaskState::Running {
            last.desired = TaskState::Running;
        }
        (last.state, last.err) = (state, err.into());
        c
    };
    let done = global(TaskState::Complete, "");
    assert_eq!(said(&done), []);
    assert_eq!(done.store().health().missing, 0);
    let failed = said(&global(TaskState::Failed, EXIT));
    assert!(failed[0].2.starts_with("backup is missing on n4: "), "{failed:?}");
    // While one task is still running, the completed tasks do not count as missing.
    assert_eq!(said(&global(TaskState::Running, "")), []);
}

#[test]
fn periodic_service_waiting_for_its_next_run_is_not_reported() {
    let cron = || with_policy("cron", 1, RestartCondition::Any, DAY);
    let c = next(cron().task(1, TaskState::Complete, "", 3_600), 1, 3_600);
    assert_eq!(said(&c), []);
    let store = c.store();
    let m = store.missing(first(&store));
    assert_eq!((m.none(), m.lacking(), m.rests.waiting), (true, 0, 1));
    assert_eq!(m.rests.next_run, Some(ago(3_600 - 86_400)));
    let rest = rests(store.tasks()).into_values().next();
    assert_eq!(rest, Some(Idle::NextRun(ago(3_600 - 86_400))));
    // A node that reconnects reports the old task state again, with a new timestamp.
    let mut again = c.clone();
    again.tasks[0].since = Some(ago(1));
    let store = again.store();
    assert_eq!(store.missing(first(&store)).rests.next_run, Some(ago(3_600 - 86_400)));
    // The waiting task's node is removed. The engine notices only when the run is due, and then
    // waits for the full delay again.
    let mut lost = c.clone();
    let waiting = lost.tasks.last_mut().unwrap();
    (waiting.state, waiting.err) = (TaskState::Orphaned, "".into());
    waiting.message = "Task belonged to a node that has been deleted".into();
    assert_eq!(said(&lost), []);
    let store = lost.store();
    assert_eq!(store.missing(first(&store)).rests.next_run, Some(ago(3_600 - 2 * 86_400)));
    lost.tasks.last_mut().unwrap().desired = TaskState::Shutdown;
    let again = next(lost, 1, 60);
    assert_eq!(said(&again), []);
    let store = again.store();
    assert_eq!(store.missing(first(&store)).rests.next_run, Some(ago(60 - 86_400)));
    // A lost node returns. The task that was waiting on it is shut down without having run.
    let back = cron().task(1, TaskState::Complete, "", 3_600).task(1, TaskState::Shutdown, "", 60);
    let store = next(back, 1, 60).store();
    assert_eq!(store.missing(first(&store)).rests.next_run, Some(ago(60 - 86_400)));
    // A failed run is reported for as long as it is the most recent run.
    let c = next(cron().task(1, TaskState::Failed, EXIT, 3_600), 1, 3_600);
    assert_eq!(said(&c)[0].0, "service-down");
    // The previous task has just exited and the next one does not exist yet.
    assert_eq!(said(&cron().task(1, TaskState::Complete, "", 1)), []);
    // The next run is overdue.
    let c = next(cron().task(1, TaskState::Complete, "", 90_000), 1, 90_000);
    assert_eq!(said(&c)[0].0, "service-down");
}

#[test]
fn server_that_exits_zero_is_reported_down() {
    // The restart delay is the engine's default, so the service is not meant to run periodically.
    let c = with_policy("web", 1, RestartCondition::Any, Duration::from_secs(5));
    let c = next(c.task(1, TaskState::Complete, "", 300), 1, 300);
    assert_eq!(said(&c)[0].0, "service-down");
}

/// Builds a service whose tasks each ran for `lived` seconds and exited with code 0, five seconds
/// apart.
fn ends_again_and_again(condition: RestartCondition, delay: u64, lived: i64) -> Cluster {
    let mut c = with_policy("web", 1, condition, Duration::from_secs(delay));
    for i in 0..4 {
        let ended = i * (lived + 5) + 4;
        c = c.task(1, TaskState::Complete, "", ended);
        let task = c.tasks.last_mut().unwrap();
        (task.created, task.desired) = (Some(ago(ended + lived)), TaskState::Shutdown);
        task.exit_code = Some(0);
    }
    (c.last().updated, c.last().health_check) = (Some(ago(3_600)), false);
    next(c, 1, 4)
}

#[test]
fn repeated_zero_exits_are_critical_only_for_services_with_ports() {
    let c = ends_again_and_again(RestartCondition::Any, 5, 1);
    let all = found(&c);
    let told = all.iter().find(|p| p.rule == "service-down").unwrap();
    let want = "web keeps exiting: exits with code 0 and restarts";
    assert_eq!((told.cause, &*told.message), (Some("exit-zero"), want));
    assert_eq!(told.severity, Severity::Advice, "the exits may be intentional");
    let folded = told.folded.iter().find(|p| p.rule == "crash-loop").unwrap();
    assert!(
        folded.message.ends_with("at least 4 exits in 18s, all with exit 0"),
        "{}",
        folded.message
    );
    // A service that publishes a port is a server, no matter how long its tasks ran. Its health
    // check may be stopping it.
    let server = ends_again_and_again(RestartCondition::Any, 5, 60).port(8080);
    let told = found(&server);
    assert_eq!((told[0].cause, told[0].severity), (Some("exit-zero"), Severity::Critical));
    // Long-running work that repeats is fine, even with the default restart delay.
    assert_eq!(said(&ends_again_and_again(RestartCondition::Any, 5, 60)), []);
    assert_eq!(said(&ends_again_and_again(RestartCondition::Any, 3_600, 1)), []);
    assert_eq!(said(&ends_again_and_again(RestartCondition::OnFailure, 5, 1)), []);
}

/// On a busy node, the run time of the same program varies.
#[test]
fn short_periodic_work_gets_a_stable_verdict_when_run_times_vary() {
    let told = |lives: &[i64], waits: bool| {
        let mut c = with_policy("cron", 1, RestartCondition::Any, Duration::from_secs(5));
        (c.last().updated, c.last().health_check) = (Some(ago(3_600)), false);
        let mut ended = 4;
        for lived in lives {
            c = c.task(1, TaskState::Complete, "", ended);
            ended += lived + 5;
            c.tasks.last_mut().unwrap().created = Some(ago(ended));
        }
        let c = if waits { next(c, 1, 4) } else { c.task(1, TaskState::Running, "", 0) };
        assert_eq!(said(&c), [], "{lives:?}");
        found(&c).iter().find(|p| p.rule == "service-down").map(|p| p.message.clone())
    };
    let first = told(&[3, 3, 3, 3], true);
    assert!(first.is_some());
    for lives in [[3, 6, 3, 3], [6, 3, 7, 6], [8, 6, 4, 7]] {
        for waits in [true, false] {
            assert_eq!(told(&lives, waits), first, "{lives:?}");
        }
    }
    // A single failure among successful runs is not a crash loop.
    let mut c = with_policy("cron", 1, RestartCondition::Any, Duration::from_secs(5));
    c.last().health_check = false;
    for (ended, state) in [
        (28, TaskState::Complete),
        (20, TaskState::Failed),
        (12, TaskState::Complete),
        (4, TaskState::Complete),
    ] {
        c = c.task(1, state, "", ended);
        c.tasks.last_mut().unwrap().created = Some(ago(ended + 8));
    }
    assert_eq!(said(&next(c, 1, 4)), []);
}

#[test]
fn tasks_orphaned_by_a_removed_node_are_not_reported() {
    let orphaned = |why: &str| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 3);
        c = c.task(3, TaskState::Orphaned, "", 60);
        c.tasks.last_mut().unwrap().message = why.into();
        said(&c)
    };
    assert_eq!(orphaned("Task belonged to a node that has been deleted"), []);
    assert_eq!(orphaned("Task was orphaned")[0].0, "orphaned-tasks");
}

/// Builds a single-replica service whose task has been in `state` for `age` seconds.
fn starting(state: TaskState, age: i64) -> Cluster {
    let mut c = with_policy("web", 1, RestartCondition::Any, Duration::from_secs(5));
    c.last().updated = Some(ago(age + 5));
    c.task(1, state, "", age)
}

#[test]
fn starting_task_gets_a_grace_period() {
    assert_eq!(said(&starting(TaskState::Preparing, 110)), []);
    assert_eq!(said(&starting(TaskState::Starting, 110)), []);
    assert_eq!(found(&starting(TaskState::Preparing, 130))[0].cause, Some("stuck-preparing"));
    assert_eq!(found(&starting(TaskState::Starting, 130))[0].cause, Some("stuck-starting"));
    // The grace period covers the time that the task's health check allows.
    let slow = |age: i64| {
        let mut c = starting(TaskState::Starting, age);
        let start_period = Duration::from_secs(300);
        let check = HealthCheck { start_period, ..HealthCheck::DEFAULT };
        spec(&mut c).health = TaskCheck::Own(check);
        c
    };
    assert_eq!(said(&slow(380)), []);
    assert_eq!(found(&slow(400))[0].cause, Some("stuck-starting"));
    // The message mentions a health check only if the spec has one. Whether the image defines one
    // is unknown.
    let told = |check| {
        let mut c = starting(TaskState::Starting, 400);
        spec(&mut c).health = check;
        let problem = problems(&c.store(), NOW, &Thresholds::default()).remove(0);
        (problem.message.clone(), problem.why.clone())
    };
    let (message, why) = told(TaskCheck::Own(HealthCheck::DEFAULT));
    assert!(message.ends_with("waiting for the health check"), "{message}");
    assert!(why.contains("The health check has not passed"), "{why}");
    let (message, why) = told(TaskCheck::OfImage);
    assert!(!message.contains("health"), "{message}");
    assert!(why.contains("a health check defined in the image"), "{why}");
    let (message, why) = told(TaskCheck::Off);
    assert!(!message.contains("health") && !why.contains("health"), "{message}: {why}");
    // The grace period also applies during a forced update.
    let mut c = starting(TaskState::Starting, 60).update(UpdateState::Updating, "");
    c = c.task(1, TaskState::Shutdown, "", 61);
    assert_eq!(said(&c), []);
    // A task with an error is reported immediately, because Docker 29 keeps retrying a failed pull.
    let mut c = starting(TaskState::Preparing, 20);
    c.tasks.last_mut().unwrap().err = "failed to resolve reference \"docker.io/no/such:1\": failed to do request: Head \"https://registry-1.docker.io/v2/no/such/manifests/1\": dial tcp: lookup registry-1.docker.io: no such host".into();
    let told = found(&c);
    assert_eq!((told[0].rule, told[0].cause), ("service-down", Some("registry-unreachable")));
}

#[test]
fn host_port_conflict_is_ignored_just_after_the_previous_task_stopped() {
    // The host port stays in use until the previous task is gone.
    let port = "no suitable node (host-mode port already in use on 4 nodes)";
    let after = |age: i64| {
        let c = with_policy("proxy", 1, RestartCondition::Any, Duration::from_secs(5));
        c.task(1, TaskState::Shutdown, "", age).task(1, TaskState::Pending, port, 12)
    };
    assert_eq!(said(&after(3)), []);
    assert_eq!(found(&after(40))[0].rule, "service-down");
}

/// A stop-first update creates the new task at the same time as it asks the old task to stop.
#[test]
fn task_waiting_for_its_predecessor_to_stop_is_not_reported() {
    let port = "no suitable node (host-mode port already in use on 1 node)";
    let updating = |told: i64| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
        c = c.service("agent", 4).update(UpdateState::Updating, "");
        c.last().mode = Mode::Global;
        for task in &mut c.tasks {
            task.slot = 0;
        }
        let old = c.tasks.last_mut().unwrap();
        (old.desired, old.updated) = (TaskState::Shutdown, Some(ago(told)));
        Arc::make_mut(&mut old.spec).stop_grace = Duration::from_secs(60);
        let node = old.node.clone();
        c = c.task(0, TaskState::Pending, port, told);
        let new = c.tasks.last_mut().unwrap();
        (new.desired, new.created, new.node) = (TaskState::Ready, Some(ago(told)), node);
        c
    };
    assert_eq!(said(&updating(1)), []);
    assert_eq!(said(&updating(55)), []);
    let hangs = said(&updating(90));
    assert!(hangs[0].2.starts_with("agent 4/4: update stuck: "), "{hangs:?}");
}

#[test]
fn task_on_a_drained_node_may_use_its_stop_grace_period() {
    let drained = |told: i64| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
        c = c.service("web", 4);
        c.nodes[3].availability = Availability::Drain;
        c.nodes[3].updated = Some(ago(told));
        for task in c.tasks.iter_mut().filter(|t| t.node.as_ref() == Some(&c.nodes[3].id)) {
            (task.desired, task.updated) = (TaskState::Shutdown, Some(ago(told)));
            Arc::make_mut(&mut task.spec).stop_grace = Duration::from_secs(600);
        }
        said(&c)
    };
    assert_eq!(drained(590), []);
    assert_eq!(drained(700)[0].0, "task-on-drained");
}

/// The engine leaves the task on the node until its delay has passed, then starts it elsewhere.
#[test]
fn task_waiting_for_its_next_run_may_stay_on_a_drained_node() {
    let drained = |age: i64| {
        let c = with_policy("cron", 1, RestartCondition::Any, DAY);
        let mut c = next(c.task(1, TaskState::Complete, "", age), 1, age);
        c.nodes[3].availability = Availability::Drain;
        c.nodes[3].updated = Some(ago(600));
        for task in &mut c.tasks {
            task.node = Some(c.nodes[3].id.clone());
        }
        c
    };
    assert_eq!(said(&drained(3_600)), []);
    let late: Vec<_> = said(&drained(90_000)).iter().map(|found| found.0).collect();
    assert_eq!(late, ["service-down", "task-on-drained"], "the run is overdue");
    // The run became due a moment ago, so the task is about to be moved.
    let mut c = drained(86_405);
    let due = c.tasks.last_mut().unwrap();
    (due.desired, due.updated) = (TaskState::Running, Some(ago(1)));
    assert_eq!(said(&c), []);
}

#[test]
fn stale_task_on_a_lost_node_does_not_count_as_a_run() {
    let cron = || {
        with_policy("cron", 1, RestartCondition::Any, DAY).task(1, TaskState::Complete, "", 3_600)
    };
    let left_over = |c: Cluster, state: TaskState, age: i64| {
        let mut c = c.task(1, state, "", age);
        let task = c.tasks.last_mut().unwrap();
        (task.desired, task.created) = (TaskState::Shutdown, Some(ago(age)));
        task.node = Some(c.nodes[3].id.clone());
        c.down("n4", "heartbeat failure")
    };
    let next_run = |c: &Cluster| {
        let store = c.store();
        let m = store.missing(first(&store));
        (m.lacking(), m.rests.next_run)
    };
    let quiet =
        |c: &Cluster| said(c).into_iter().filter(|found| found.0 != "node-down").count() == 0;
    // The task was waiting on the lost node, and its replacement is waiting now.
    let waited = next(left_over(cron(), TaskState::Ready, 3_599), 1, 60);
    assert_eq!(next_run(&waited), (0, Some(ago(60 - 86_400))));
    assert!(quiet(&waited), "{:?}", said(&waited));
    // The task was running on the lost node, and its replacement has since completed.
    let ran = left_over(cron(), TaskState::Running, 3_000).task(1, TaskState::Complete, "", 2_000);
    let ran = next(ran, 1, 2_000);
    assert_eq!(next_run(&ran), (0, Some(ago(2_000 - 86_400))));
    assert!(quiet(&ran), "{:?}", said(&ran));
    // A task that is being stopped for an update is still running, so no restart delay applies.
    let stops = next(left_over(cron(), TaskState::Running, 60), 1, 1);
    assert_eq!(next_run(&stops).1, None);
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
        (lost.desired, lost.created) = (TaskState::Shutdown, Some(ago(3_600)));
        let slot = lost.slot;
        if let Some(age) = age {
            c = c.task(slot, TaskState::Starting, "", age);
            c.tasks.last_mut().unwrap().created = Some(ago(age + 1));
            let check =
                HealthCheck { start_period: Duration::from_secs(30), ..HealthCheck::DEFAULT };
            spec(&mut c).health = TaskCheck::Own(check);
        }
        let folded = found(&c).into_iter().flat_map(|p| p.folded.clone());
        folded.map(|p| p.rule).filter(|rule| *rule == "service-below").count()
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
            c = next(c.task(slot, TaskState::Failed, err, 4), slot, 4);
        }
        said(&c)
    };
    for err in ["task: non-zero exit (255)", "No such container: web.1.kkag4y6sode3mbu8slb0zx1vw"] {
        assert_eq!(restarted(err, false), [], "{err}");
        assert_eq!(restarted(err, true)[0].0, "service-down", "other tasks kept running: {err}");
    }
    assert_eq!(restarted(EXIT, false)[0].0, "service-down");
}

/// The task's exit is reported together with the node's update, once a leader is elected.
#[test]
fn global_task_stopped_by_an_engine_restart_gets_a_grace_period() {
    let told = |node_told: i64| {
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
        c.nodes[1].updated = Some(ago(node_told));
        said(&c)
    };
    assert_eq!(told(2), []);
    assert_eq!(told(20)[0].2, "agent is missing on n2", "the grace period has expired");
    assert!(told(86_400)[0].2.ends_with("non-zero exit (255)"), "the node did not restart");
}

#[test]
fn activated_node_gets_time_to_start_its_global_tasks() {
    let told = |activated: i64| {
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
    assert!(!told(1) && told(60));
}

/// The task list may come from a manager that has since been lost, so the next run may have
/// completed unobserved.
#[test]
fn next_run_is_overdue_only_if_the_task_list_is_recent() {
    let mut c = with_policy("cron", 1, RestartCondition::Any, Duration::from_secs(20));
    c = c.task(1, TaskState::Complete, "", 60).task(1, TaskState::Ready, "", 60);
    let next = c.tasks.last_mut().unwrap();
    (next.desired, next.created) = (TaskState::Ready, Some(ago(60)));
    let told = |heard: i64| {
        let all = problems(&c.store_at(ago(heard)), NOW, &Thresholds::default());
        all.iter().any(|problem| problem.severity > Severity::Advice)
    };
    assert!(!told(40) && told(0));
}

/// The service has never run, so no users are affected.
#[test]
fn slow_image_pull_of_a_new_service_is_only_a_warning() {
    let mut c = starting(TaskState::Preparing, 200);
    let [problem] = &*found(&c) else { panic!("{:?}", said(&c)) };
    assert_eq!(problem.severity, Severity::Warning);
    assert!(problem.message.contains("image pull"), "{}", problem.message);
    c = c.task(1, TaskState::Shutdown, "", 3_600);
    c.tasks.last_mut().unwrap().message = "finished".into();
    assert_eq!(said(&c)[0].1, Severity::Critical, "the service has run before");
}

#[test]
fn tasks_killed_together_with_their_engine_are_not_failures() {
    const KILLED: &str = "task: non-zero exit (137)";
    let told = |others: i64, survivor: bool| {
        let mut c = cluster().manager("m1").service("api", 1).service("web", 2);
        c.tasks.retain(|t| survivor && t.service == c.services[0].id);
        let mut c = c.task(1, TaskState::Failed, KILLED, 8).task(2, TaskState::Failed, KILLED, 8);
        c = c.task(1, TaskState::Failed, KILLED, 8 + others);
        c.tasks.last_mut().unwrap().service = c.services[0].id.clone();
        for slot in 1..=2 {
            c = c.task(slot, TaskState::Starting, "", 2);
        }
        said(&c).into_iter().filter(|s| s.2.contains("137")).count()
    };
    assert_eq!(told(0, false), 0, "all tasks died at the same time");
    assert!(told(0, true) > 0, "another task kept running");
    assert!(told(5, false) > 0, "the tasks died one after another");
}

/// With only one service on the node, an engine restart is inferred from two long-running tasks
/// dying together, or from one task dying when the node re-registers.
#[test]
fn tasks_of_a_single_service_killed_with_their_engine_are_not_failures() {
    const KILLED: &str = "task: non-zero exit (137)";
    let told = |slots: u64, lived: i64, node_told: i64| {
        let mut c = cluster().manager("m1").service("web", slots);
        c.tasks.clear();
        c.nodes[0].updated = Some(ago(node_told));
        for slot in 1..=slots {
            c = c.task(slot, TaskState::Failed, KILLED, 8);
            c.tasks.last_mut().unwrap().created = Some(ago(8 + lived));
            c = c.task(slot, TaskState::Starting, "", 2);
        }
        said(&c).into_iter().filter(|s| s.2.contains("137")).count()
    };
    assert_eq!(told(2, 3_600, 86_400), 0, "both tasks died at the same time");
    assert!(told(2, 4, 86_400) > 0, "both tasks died right after starting");
    assert_eq!(told(1, 3_600, 9), 0, "the node re-registered at the same time");
    assert_eq!(told(1, 3_600, 5), 0, "the node re-registered a moment later");
    assert!(told(1, 3_600, 11) > 0, "an earlier node update, such as a label, is no restart");
    assert!(told(1, 3_600, 86_400) > 0, "nothing indicates an engine restart");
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
    assert!(said(&after(1))[0].2.starts_with("web keeps failing (2/2 now)"));
    assert_eq!(said(&after(10))[0].0, "crash-loop");
    assert_eq!(said(&after(20)), []);
}

#[test]
fn drain_does_not_revive_a_resolved_crash_loop() {
    let mut c = with_policy("web", 1, RestartCondition::Any, Duration::from_secs(5));
    for age in [580, 570, 560] {
        c = c.task(1, TaskState::Failed, EXIT, age);
    }
    c = c.task(1, TaskState::Shutdown, "", 3);
    c.tasks.last_mut().unwrap().created = Some(ago(555));
    assert_eq!(said(&c.task(1, TaskState::Running, "", 2)), []);
}

/// After a leader change, all nodes are in the unknown state for a few seconds but can still run
/// tasks.
#[test]
fn nodes_in_unknown_state_are_eligible_for_a_global_service() {
    let mut c = cluster().manager("m1").node("n2").service("agent", 0);
    (c.last().mode, c.last().constraints) = (Mode::Global, vec!["node.labels.disk==ssd".into()]);
    for (state, is_nowhere) in [(NodeState::Unknown, false), (NodeState::Down, true)] {
        c.nodes.iter_mut().for_each(|node| node.state = state.clone());
        assert_eq!(found(&c).iter().any(|p| p.rule == "global-nowhere"), is_nowhere, "{state}");
    }
}

/// The task list can arrive before the service update that sets the replica count to zero.
#[test]
fn service_whose_tasks_just_disappeared_is_not_reported_immediately() {
    let mut c = once(RestartCondition::None, 1).task(1, TaskState::Complete, "", 300);
    c.last().updated = Some(ago(400));
    let mut store = c.store();
    let scope = Scope::Services(vec![c.services[0].id.clone()]);
    store.apply(Delta::TasksBegin(ListId(99), scope), NOW);
    store.apply(Delta::TasksEnd(ListId(99)), NOW);
    let loud = |now| {
        let all = problems(&store, now, &Thresholds::default());
        all.iter().filter(|p| p.is_loud()).count()
    };
    assert_eq!(loud(NOW), 0);
    assert_eq!(loud(NOW.later(Duration::from_secs(20))), 1, "a replica is still desired");
}
