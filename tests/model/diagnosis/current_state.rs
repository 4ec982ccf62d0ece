//! Tests that problems describe the present: no excuse lasts, and what has recovered is over.

use std::{sync::Arc, time::Duration};

use fastrand::Rng;
use skep::{
    cluster::{RestartCondition, TaskState, UpdateState},
    triage::{RuleId, Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const EXIT_1: &str = "task: non-zero exit (1)";

fn without_tasks(replicas: u64) -> Cluster {
    let mut c = cluster().manager("m1").service("web", replicas);
    c.last().health_check = false;
    c.tasks.clear();
    c
}

fn alarms(c: &Cluster) -> Vec<(RuleId, Severity)> {
    let all = problems(&c.store(), NOW, &Thresholds::default());
    all.iter().filter(|p| p.needs_attention()).map(|p| (p.rule, p.severity)).collect()
}

/// Generates slots whose tasks all ended within seconds, mostly in ways that have an excuse. The
/// last of them ended `age` seconds ago, and was replaced by a task in the state `current`.
fn short_lived_tasks(rng: &mut Rng, current: &TaskState, age: i64) -> Cluster {
    let mut endings = vec![
        (TaskState::Failed, "task: non-zero exit (255)"),
        (TaskState::Failed, "task: non-zero exit (137)"),
        (TaskState::Failed, EXIT_1),
        (TaskState::Failed, "No such container: web"),
        (TaskState::Failed, "context canceled"),
        (TaskState::Rejected, "assigned node no longer meets constraints"),
        (TaskState::Complete, ""),
        (TaskState::Shutdown, ""),
    ];
    rng.shuffle(&mut endings);
    endings.truncate(rng.usize(1..4));
    let replicas = rng.u64(1..4);
    let mut c = without_tasks(replicas);
    c.nodes[0].updated = Some(ago(age + rng.i64(0..90)));
    for slot in 1..=replicas {
        c = c.task(slot, current.clone(), "", age);
        let mut ended = age + 2;
        for _ in 0..rng.u8(4..7) {
            let (state, error) = rng.choice(&endings).unwrap();
            c = c.task(slot, state.clone(), error, ended);
            ended += rng.i64(6..10);
            c.tasks.last_mut().unwrap().created = Some(ago(ended));
        }
    }
    c
}

#[test]
fn service_without_a_stable_task_is_never_ok_until_one_stays_up() {
    let states =
        [TaskState::Pending, TaskState::Preparing, TaskState::Starting, TaskState::Running];
    for seed in crate::support::Sweep::Ordinary.one_in(10, 0..500) {
        let mut rng = Rng::with_seed(seed);
        let current = rng.choice(&states).unwrap();
        let age = rng.i64(0..3);
        assert_ne!(alarms(&short_lived_tasks(&mut rng, current, age)), [], "seed {seed}");
        let mut recovered = alarms(&short_lived_tasks(&mut rng, &TaskState::Running, 60));
        recovered.retain(|(rule, _)| *rule != RuleId::OomRepeated);
        assert_eq!(recovered, [], "seed {seed}");
    }
}

#[test]
fn paused_update_is_over_once_every_replica_has_outlived_its_failure() {
    for state in [UpdateState::Paused, UpdateState::RollbackPaused] {
        let paused = |uptime| {
            let c = without_tasks(2).update(state.clone(), "paused").task(
                2,
                TaskState::Running,
                "",
                100,
            );
            c.task(1, TaskState::Failed, EXIT_1, uptime + 2).task(1, TaskState::Running, "", uptime)
        };
        assert_eq!(alarms(&paused(5)).len(), 1);
        assert_eq!(alarms(&paused(40)), []);
        let mut partial = paused(40);
        Arc::make_mut(&mut partial.tasks[0].spec).template = 2;
        assert_eq!(alarms(&partial).len(), 1);
    }
}

#[test]
fn periodic_service_is_not_paused_after_its_runs_were_removed_with_their_node() {
    let mut c = without_tasks(1).update(UpdateState::Paused, "early termination of task gone");
    c.last().restart.delay = Duration::from_secs(3_600);
    c = c.task(1, TaskState::Ready, "", 30);
    c.tasks[0].desired = TaskState::Ready;
    assert_eq!(alarms(&c), []);
    assert_ne!(alarms(&c.task(1, TaskState::Failed, EXIT_1, 32)), []);
}

#[test]
fn failed_cron_run_is_a_warning_unless_the_service_is_a_server() {
    let mut c = without_tasks(1).update(UpdateState::Paused, "paused");
    c.last().restart.condition = RestartCondition::None;
    c.last().labels = vec![("swarm.cronjob.enable".into(), "true".into())];
    c = c.task(1, TaskState::Failed, EXIT_1, 60);
    assert_eq!(alarms(&c), [(RuleId::JobFailed, Severity::Warning)]);
    assert_eq!(alarms(&c.port(80))[0].1, Severity::Critical);
}

#[test]
fn registry_response_in_a_task_is_explained_and_is_no_crash() {
    let head = |response| format!("Head \"https://r.test/v2/a/manifests/1\": {response}");
    let relayed = |response| format!("error from registry: {response}");
    for (error, cause) in [
        (head("unauthorized"), RuleId::RegistryAuth),
        (head("denied: access forbidden"), RuleId::RegistryAuth),
        (head("denied"), RuleId::RegistryAuth),
        (head("denied: denied"), RuleId::RegistryAuth),
        (head("dial tcp 10.0.0.9:443: connect: permission denied"), RuleId::RegistryUnreachable),
        (relayed("unauthorized\nunauthorized"), RuleId::RegistryAuth),
        (relayed("access forbidden"), RuleId::RegistryAuth),
        (relayed("Your authorization token has expired."), RuleId::RegistryAuth),
        (relayed("Unauthenticated request."), RuleId::RegistryAuth),
        (relayed("secret robot$ci not found"), RuleId::RegistryAuth),
        (relayed("Rate exceeded"), RuleId::RegistryLimit),
        (relayed("Service Unavailable"), RuleId::RegistryUnreachable),
        (relayed("You have reached your pull rate limit"), RuleId::RegistryLimit),
        (
            "failed to resolve reference \"r.test/denied:1\": failed to do request: EOF".into(),
            RuleId::RegistryUnreachable,
        ),
        ("No such image: r.test/unauthorized:1".into(), RuleId::ImageMissing),
    ] {
        let reject = |c: Cluster, age| c.task(1, TaskState::Rejected, &error, age);
        let c = [15, 10, 5].into_iter().fold(without_tasks(1), reject);
        let problem = &problems(&c.store(), NOW, &Thresholds::default())[0];
        assert_eq!(problem.cause, Some(cause), "{error}");
        assert!(!problem.message.contains("crash"), "{}", problem.message);
        if let Some(answer) = error.strip_prefix(&relayed("")).and_then(|e| e.lines().next()) {
            assert!(problem.explanation.contains(answer.trim_end_matches('.')), "{error}");
        }
    }
}
