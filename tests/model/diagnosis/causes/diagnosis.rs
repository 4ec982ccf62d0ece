//! Tests the causes that come from a failed task's spec or container.

use std::{sync::Arc, time::Duration};

use serde_json::json;
use skep::{
    cluster::{
        ContainerExit, Delta, HealthCheck, Platform, TaskHealthCheck, TaskState, UpdateState,
        evidence::Reading, spec::SpecFault,
    },
    session::{ConnectionStatus, Event, Generation, observer::Observer},
    triage::{
        Fix, HealthFailure, Problem, Remedy, RuleId, Setting, Thresholds,
        evidence::EvidenceRequest, next_steps, problems,
    },
};

use super::all_problems;
use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    support::evidence_fixture::{output_of, requests_in},
};

const UNHEALTHY: &str = "task: non-zero exit (137): dockerexec: unhealthy container";

/// Returns a service on the worker `n2` whose last three tasks have ended in `state` with `err`.
fn ending(state: TaskState, err: &str) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("shop_web", 1);
    c.tasks.clear();
    for age in [25, 15, 5] {
        c = c.task(1, state.clone(), err, age);
    }
    for task in &mut c.tasks {
        task.node = Some("id-of-n2".into());
        Arc::make_mut(&mut task.spec).health = TaskHealthCheck::Defined(HealthCheck::DEFAULT);
    }
    c
}

/// Returns the worst problem once the node has reported `exit` for the oldest task.
fn problem(c: &Cluster, exit: ContainerExit) -> Arc<Problem> {
    let mut store = c.store();
    store.apply(Delta::Evidence(Reading::ContainerExited(c.tasks[0].id.clone(), exit)), NOW);
    problems(&store, NOW, &Thresholds::default()).remove(0)
}

fn failed_checks(count: u32, output: &str) -> ContainerExit {
    ContainerExit {
        failed_checks: count,
        health_output: skep::cluster::logs::mask_credentials(output),
        ..ContainerExit::default()
    }
}

#[test]
fn advice_for_an_unhealthy_task_follows_the_output_of_its_check() {
    let runtime = "OCI runtime exec failed: exec failed: unable to start container process: exec:";
    for (output, expected) in [
        ("/bin/sh: 1: curl: not found".to_owned(), HealthFailure::MissingCommand),
        ("bash: line 1: curl: command not found".into(), HealthFailure::MissingCommand),
        (format!("{runtime} \"curl\": executable file not found"), HealthFailure::MissingCommand),
        ("wget: bad address 'db:80'".into(), HealthFailure::UnknownHost),
        ("wget: can't connect to remote host: Connection refused".into(), HealthFailure::Refused),
        ("Health check exceeded timeout (1s)".into(), HealthFailure::TimedOut),
        ("wget: server returned error: HTTP/1.1 404 Not Found".into(), HealthFailure::Other),
        ("cat: can't open '/ready': No such file or directory".into(), HealthFailure::Other),
    ] {
        assert_eq!(HealthFailure::from_output(&output), expected, "{output}");
        let problem = problem(&ending(TaskState::Failed, UNHEALTHY), failed_checks(3, &output));
        assert!(problem.explanation.ends_with(expected.explanation()), "{problem:?}");
        assert!(problem.message.ends_with(&output), "{problem:?}");
    }
}

#[test]
fn clean_exit_is_blamed_on_the_health_check_only_after_its_last_retry() {
    let cause = |count| problem(&ending(TaskState::Complete, ""), failed_checks(count, "no")).cause;
    assert_eq!([cause(3), cause(1)], [Some(RuleId::Unhealthy), Some(RuleId::ExitZero)]);
}

#[test]
fn rollback_after_one_clean_exit_is_blamed_on_the_health_check() {
    let mut c = ending(TaskState::Complete, "").update(UpdateState::RollbackCompleted, "");
    c.tasks.truncate(1);
    c.last().template += 1;
    c.last().update.as_mut().unwrap().completed = Some(ago(20));
    c = c.task(1, TaskState::Running, "", 22);
    let problem = problem(&c, failed_checks(3, "no"));
    assert_eq!((problem.rule, problem.cause), (RuleId::UpdateRolledBack, Some(RuleId::Unhealthy)));
}

#[test]
fn fault_in_the_spec_becomes_the_first_step_for_the_failures_that_it_can_explain() {
    let own_name = SpecFault::HealthCheckCallsOwnName { host: "shop_web".into() };
    let unmounted = SpecFault::SecretFileNotMounted { variable: "PW_FILE".into() };
    let check = json!({ "Healthcheck": { "Test": ["CMD", "curl", "http://shop_web"] } });
    let variable = json!({ "Env": ["PW_FILE=/run/secrets/pw"] });
    for (container, err, fault, is_named) in [
        (&check, UNHEALTHY, &own_name, true),
        (&check, "task: non-zero exit (1)", &own_name, false),
        (&variable, "task: non-zero exit (1)", &unmounted, true),
    ] {
        let mut c = ending(TaskState::Failed, err);
        let template = json!({ "ContainerSpec": container, "Networks": [{ "Target": "back" }] });
        c.last().spec = json!({ "Name": "shop_web", "TaskTemplate": template }).to_string().into();
        let problem = &all_problems(&c)[0];
        assert_eq!(problem.message.ends_with(&fault.to_string()), is_named, "{problem:?}");
        assert_eq!(problem.remedies[0] == (Remedy::Edit, fault.fix().into()), is_named);
    }
}

#[test]
fn exec_format_error_is_blamed_on_the_platform_only_if_it_differs() {
    let cause = |arch: Option<&str>| {
        let platform = arch.map(|arch| Platform { os: "linux".into(), arch: arch.into() });
        let exit = ContainerExit { unexecutable_platform: platform, ..ContainerExit::default() };
        problem(&ending(TaskState::Failed, "task: non-zero exit (255)"), exit).cause
    };
    assert_eq!(cause(Some("s390x")), Some(RuleId::ImagePlatform));
    assert_eq!([cause(Some("amd64")), cause(None)], [Some(RuleId::ExitCode); 2]);
}

/// Returns the number of containers that `observer` asks to inspect once it has seen `c`.
fn inspections(observer: &mut Observer, c: &Cluster, list: u64) -> usize {
    let deltas = [Delta::Cluster(c.info())].into_iter().chain(c.deltas(list)).collect();
    observer.handle_event(Event::Update(Generation(1), deltas, NOW));
    observer.update_problems();
    let commands = observer.take_commands();
    commands
        .iter()
        .flat_map(requests_in)
        .filter(|r| matches!(r, EvidenceRequest::ContainerExit(_)))
        .count()
}

fn connected() -> Observer {
    let mut observer = Observer::new("m1".into(), Thresholds::default(), NOW);
    let live =
        ConnectionStatus::Live { endpoint: "m1".into(), skew: 0, round_trip: Duration::ZERO };
    observer.handle_event(Event::Connection(Generation(1), live));
    observer
}

#[test]
fn watcher_limits_inspections_but_replaces_those_of_pruned_tasks() {
    let killed = "task: non-zero exit (137)";
    let mut c = ending(TaskState::Failed, killed).task(1, TaskState::Failed, killed, 1);
    c.tasks.iter_mut().for_each(|task| task.node = Some("id-of-m1".into()));
    let mut observer = connected();
    let newest = c.tasks.pop().unwrap();
    assert_eq!(inspections(&mut observer, &c, 1), 3);
    c.tasks.push(newest);
    assert_eq!(inspections(&mut observer, &c, 2), 0);
    c.tasks.remove(0);
    assert_eq!(inspections(&mut observer, &c, 3), 1, "a fast crash loop should keep its cause");
}

#[test]
fn watcher_logs_in_to_a_node_once_for_a_failed_health_check_but_not_for_a_crash() {
    let crashing = ending(TaskState::Failed, "task: non-zero exit (3)");
    assert_eq!(inspections(&mut connected(), &crashing, 1), 0);
    let mut observer = connected();
    let unhealthy = ending(TaskState::Failed, UNHEALTHY);
    assert_eq!(inspections(&mut observer, &unhealthy, 1), 1);
    let mut later = unhealthy.task(1, TaskState::Failed, UNHEALTHY, 1);
    later.tasks[3].node = Some("id-of-n2".into());
    assert_eq!(inspections(&mut observer, &later, 2), 0, "the first login has not succeeded");
}

#[test]
fn failures_of_a_rolled_back_spec_raise_no_crash_loop_after_the_next_change() {
    // A start-first update to template 2 failed, while the task of template 1 kept running.
    let has_problem = |previous_template| {
        let mut c = cluster().manager("m1").service("web", 1);
        for age in [60, 55, 50] {
            c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
        }
        // The rollback canceled the next attempt.
        c = c.task(1, TaskState::Shutdown, "", 48);
        c.tasks.last_mut().unwrap().container = None;
        c.tasks[1..].iter_mut().for_each(|task| Arc::make_mut(&mut task.spec).template = 2);
        let service = c.last();
        service.template = 3;
        service.previous_template = Some(previous_template);
        service.updated = Some(ago(3));
        service.previous = Some(r#"{"Name":"web"}"#.into());
        c = c.task(1, TaskState::Starting, "", 1);
        Arc::make_mut(&mut c.tasks[5].spec).template = 3;
        all_problems(&c).iter().any(|problem| problem.rule == RuleId::CrashLoop)
    };
    assert!(!has_problem(1));
    assert!(has_problem(2), "without the rollback, the change may not have fixed the crashes");
}

#[test]
fn network_whose_subnet_contains_a_node_gets_advice() {
    let has_advice = |subnet: &str, driver: &str| {
        let mut c = cluster().manager("m1").node("n2").network("back", subnet);
        c.networks[0].driver = driver.into();
        all_problems(&c).iter().any(|problem| problem.rule == RuleId::SubnetCoversNodes)
    };
    assert!(has_advice("10.0.0.0/24", "overlay"));
    assert!(!has_advice("10.0.1.0/24", "overlay") && !has_advice("10.0.0.0/24", "macvlan"));
}

#[test]
fn start_period_is_extended_only_for_a_task_that_was_still_starting() {
    let fixes = |age| {
        let mut c = ending(TaskState::Failed, UNHEALTHY);
        c.tasks.iter_mut().for_each(|task| task.created = Some(ago(age)));
        c.tasks.reverse();
        problem(&c, failed_checks(3, "Connection refused")).fixes.clone()
    };
    let longer = Setting::StartPeriod(Duration::from_secs(180));
    assert_eq!(fixes(100), [Fix::Update("id-of-shop_web".into(), longer)]);
    assert_eq!(fixes(3_600), []);
}

#[test]
fn denied_access_to_a_volume_names_the_user_and_the_node() {
    let mut c = ending(TaskState::Failed, "task: non-zero exit (1)");
    c.last().mounts[0].driver = "local".into();
    let mut store = c.store();
    let task = &c.tasks[2];
    let exit = ContainerExit { user: "472".into(), ..ContainerExit::default() };
    store.apply(Delta::Evidence(Reading::ContainerExited(task.id.clone(), exit)), NOW);
    store.apply(output_of(task, &["open /data/db: permission denied"]), NOW);
    let steps = next_steps(&store, &problems(&store, NOW, &Thresholds::default())[0]);
    assert_eq!((steps[0].remedy, &steps[0].command), (Remedy::Manual, &None));
    insta::assert_snapshot!(steps[0].description);

    let exit = ContainerExit {
        user: "472".into(),
        mount_owners: vec![("/data".into(), 104)],
        ..ContainerExit::default()
    };
    store.apply(Delta::Evidence(Reading::ContainerExited(task.id.clone(), exit)), NOW);
    insta::assert_snapshot!(
        "mount_owner",
        problems(&store, NOW, &Thresholds::default())[0].explanation
    );
}
