//! The rules for canary rollouts and rotations that have not made their last write, and claims
//! about a history that skep has not seen.

use std::time::Duration;

use serde_json::json;
use skep::{
    cluster::{FailureAction, Mode, Reference, TaskState, UpdateState},
    triage::{Remedy, RuleId, Thresholds, problems},
};

use super::rules::find;
use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

fn fires(cluster: &Cluster, rule: RuleId) -> bool {
    find(&problems(&cluster.store(), NOW, &Thresholds::default()), rule).is_some()
}

/// Returns a Swarm in which a canary rollout of `web` has completed.
pub fn after_canary() -> Cluster {
    let mut c = cluster().manager("m1").service("web", 2);
    let web = c.last();
    web.update_config.delay = Duration::from_secs(300);
    web.update_config.monitor = Duration::from_secs(300);
    web.update_config.on_failure = FailureAction::Rollback;
    web.previous = Some(json!({ "UpdateConfig": { "Parallelism": 2 } }).to_string().into());
    web.previous_template = Some(web.template + 1);
    c
}

#[test]
fn canary_policy_is_not_reported_while_it_is_in_use_or_if_it_was_chosen() {
    let rule = RuleId::CanaryUnfinished;
    assert!(fires(&after_canary(), rule));
    assert!(!fires(&after_canary().update(UpdateState::Updating, "in progress"), rule));

    let mut set_by_itself = after_canary();
    set_by_itself.last().previous_template = Some(set_by_itself.last().template);
    assert!(!fires(&set_by_itself, rule));

    let mut own_policy = after_canary();
    let policy = json!({ "Delay": 300_000_000_000_u64, "FailureAction": "rollback" });
    own_policy.last().previous = Some(json!({ "UpdateConfig": policy }).to_string().into());
    assert!(!fires(&own_policy, rule));
}

fn use_secret(cluster: &mut Cluster, name: &str) {
    let id = format!("id-of-{name}").as_str().into();
    cluster.last().secrets.push(Reference { id, name: name.into() });
}

/// Returns a Swarm in which `api` has the rotated password, and `worker` the original.
pub fn half_rotated() -> Cluster {
    let mut c = cluster().manager("m1").secret("pw").secret("pw-0a1b2c3d").service("api", 1);
    c.secrets[1].labels = vec![("skep.rotation.family".into(), "pw".into())];
    use_secret(&mut c, "pw-0a1b2c3d");
    c = c.service("worker", 1);
    use_secret(&mut c, "pw");
    c
}

#[test]
fn rotation_is_not_reported_while_it_runs_or_for_services_that_it_skips() {
    let fires_after = |edit: fn(&mut Cluster)| {
        let mut cluster = half_rotated();
        edit(&mut cluster);
        fires(&cluster, RuleId::RotationUnfinished)
    };
    assert!(fires_after(|_| ()));
    assert!(!fires_after(|c| c.services[0].updated = Some(ago(20))), "still running");
    assert!(!fires_after(|c| c.last().mode = Mode::GlobalJob), "a job would run again");
    assert!(fires_after(|c| {
        c.last().mode = Mode::GlobalJob;
        c.last().labels = vec![("swarm.cronjob.enable".into(), "true".into())];
    }));
    assert!(!fires_after(|c| use_secret(c, "pw-0a1b2c3d")), "both versions on purpose");
    assert!(!fires_after(|c| c.secrets[1].labels.clear()), "not made by a rotation");
}

#[test]
fn failing_log_driver_is_not_blamed_on_the_spec_or_dated_by_a_pruned_history() {
    let error = "starting container failed: failed to create task for container: failed to \
                 initialize logging driver: dial tcp 10.0.0.9:514: connect: connection refused";
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    let c = (1..=5).rev().fold(c, |c, age| c.task(1, TaskState::Failed, error, age * 6));
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let problem = find(&all, RuleId::StartFailed).unwrap();
    assert_eq!(problem.since.exact(), None, "older tasks may have run");
    assert!(problem.remedies.iter().all(|(remedy, _)| *remedy != Remedy::Edit), "{problem:?}");
}
