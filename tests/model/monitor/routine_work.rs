//! Tests that alerts wait for routine work, and that each wait ends.

use std::sync::Arc;

use skep::{
    cluster::{
        Availability, TaskState, UpdateState,
        wiring::{HostReference, Origin},
    },
    triage::Severity,
};

use super::alerts::{healthy, unreachable, webhook, with_services_on_worker, worker_down};
use crate::{
    cluster_fixture::{Cluster, NOW},
    diagnosis::blame::{fail_dependents, scale_db, shop_with},
};

/// The time of an alert that waits only for `open_after`, counted from the start of a simulation.
const AT_ONCE: u32 = 11;

fn seconds_until_alert(c: &Cluster) -> u32 {
    let mut sim = webhook();
    sim.load(c);
    (1..1_000).find(|_| !sim.wait(1).is_empty()).unwrap()
}

fn with_failed_client(c: Cluster, state: TaskState, error: &str) -> Cluster {
    let mut c = c.service("app", 1);
    let reference = HostReference { origin: Origin::Argument, host: "db".into(), port: Some(5432) };
    Arc::get_mut(&mut c.last().wiring).unwrap().references = vec![reference];
    c.tasks.pop();
    c.task(1, state, error, -1)
}

#[test]
fn new_service_gets_a_minute_if_a_retry_may_help() {
    for (state, error, expected) in [
        (TaskState::Failed, "task: non-zero exit (1)", 60),
        (TaskState::Rejected, "No such image: app:1", AT_ONCE),
    ] {
        let mut c = with_failed_client(healthy(), state, error);
        c.last().created = Some(NOW);
        assert_eq!(seconds_until_alert(&c), expected, "{error}");
    }
}

#[test]
fn updated_service_gets_two_minutes_only_if_its_server_changed_too() {
    let c = healthy().network("back", "10.0.1.0/24").service("db", 1);
    let c = with_failed_client(c, TaskState::Failed, "task: non-zero exit (1)");
    let mut c = c.update(UpdateState::Completed, "");
    c.last().update.as_mut().unwrap().started = Some(NOW);
    assert_eq!(seconds_until_alert(&c), AT_ONCE);
    c.services[0].update = c.last().update.clone();
    assert_eq!(seconds_until_alert(&c), 120);
}

#[test]
fn drained_node_gets_fifteen_minutes_unless_quorum_or_a_service_suffers() {
    let drained = |mut c: Cluster, index: usize| {
        c.nodes[index].availability = Availability::Drain;
        seconds_until_alert(&c)
    };
    // The fixture's node has been down for four minutes.
    assert_eq!(drained(worker_down(), 3), 11 * 60);
    assert_eq!(drained(with_services_on_worker(worker_down()), 3), AT_ONCE);
    assert!(drained(unreachable(healthy().down("m2", ""), 1), 1) < 30);
}

#[test]
fn stop_for_a_transfer_is_planned_work_until_the_transfer_is_overdue() {
    let mut c = shop_with(&["shop_api"]);
    scale_db(&mut c, 0, 0);
    fail_dependents(&mut c, -1);
    assert_eq!(seconds_until_alert(&c), AT_ONCE);
    c.services[0].labels =
        vec![("skep.stopped".into(), "1".into()), ("skep.transfer".into(), "t1".into())];
    let mut sim = webhook();
    assert_eq!(sim.run(&c, 290), []);
    let shown = &sim.observer.problems()[0];
    assert_eq!((&*shown.object, shown.severity), ("shop_db", Severity::Warning));
    assert!(sim.notices(30).iter().any(|notice| notice.alert.object == "shop_api"));
}
