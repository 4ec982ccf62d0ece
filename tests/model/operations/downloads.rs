//! Tests on which nodes an image is downloaded ahead, and the downtime that a change reports.

use std::collections::BTreeSet;

use serde_json::json;
use skep::{
    action::{
        follow::ActionTracker,
        plan::{Document, DownloadPlan, Step},
    },
    cluster::{Mode, NodeId, TaskState, scheduling::Replacement},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

fn id(name: &str) -> NodeId {
    format!("id-of-{name}").as_str().into()
}

/// Adds a service with one task on each node in `hosts`.
fn with_service(c: Cluster, name: &str, hosts: &str) -> Cluster {
    let first = c.tasks.len();
    let mut c = c.service(name, hosts.len() as u64);
    for (task, host) in c.tasks[first..].iter_mut().zip(hosts.chars()) {
        task.node = Some(id(&host.to_string()));
    }
    c
}

fn three_nodes() -> Cluster {
    cluster().manager("a").node("b").node("c")
}

/// Returns the replacement of all tasks of the last service with tasks of `image`.
fn update(c: &Cluster, image: &str) -> Replacement {
    let mut service = c.services.last().unwrap().clone();
    service.image = image.into();
    let tasks = c.tasks.iter().filter(|task| task.service == service.id);
    let from = tasks.filter_map(|task| task.node.clone()).collect();
    Replacement { service: service.into(), from, starts_first: false, vacated: None }
}

fn nodes(c: &Cluster, replacement: Replacement) -> String {
    let plan = DownloadPlan::new(&[replacement], &[], &c.store());
    let names = plan.downloads.iter().flat_map(|download| download.nodes.values().cloned());
    String::from_iter(BTreeSet::from_iter(names))
}

#[test]
fn image_is_downloaded_on_the_current_node_and_the_emptiest_ones() {
    let c = with_service(three_nodes(), "web", "a");
    assert_eq!(nodes(&c, update(&c, "web:2")), "abc");

    let c = with_service(with_service(three_nodes(), "other", "aac"), "web", "a");
    assert_eq!(nodes(&c, update(&c, "web:2")), "ab");
}

#[test]
fn node_that_is_down_excluded_or_drained_downloads_nothing() {
    let mut c = with_service(three_nodes().down("c", "heartbeat failure"), "web", "a");
    assert_eq!(nodes(&c, update(&c, "web:2")), "ab");
    assert_eq!(nodes(&c, Replacement { vacated: Some(id("a")), ..update(&c, "web:2") }), "b");
    c.last().constraints = vec!["node.hostname==a".into()];
    assert_eq!(nodes(&c, update(&c, "web:2")), "a");
}

#[test]
fn node_that_runs_the_image_downloads_nothing() {
    let mut c = with_service(three_nodes(), "web", "abc");
    c.last().mode = Mode::Global;
    assert_eq!(nodes(&c, update(&c, &c.tasks[0].spec.image)), "");
    assert_eq!(nodes(&c, update(&c, "web:2")), "abc");
}

#[test]
fn one_replica_on_a_hundred_nodes_causes_few_downloads() {
    let c = (0..99).fold(cluster().manager("a"), |c, n| c.node(&format!("n{n}")));
    let c = with_service(c, "web", "a");
    let plan = DownloadPlan::new(&[update(&c, "web:2")], &[], &c.store());
    let nodes = &plan.downloads[0].nodes;
    assert!(nodes.contains_key(&id("a")) && nodes.len() < 10, "{nodes:?}");
}

/// Follows a change that started 30 seconds ago. `finish` edits the old task and the new one.
fn downtime(finish: impl FnOnce(&mut Cluster)) -> Option<String> {
    let mut c = with_service(three_nodes(), "web", "a");
    let document =
        json!({ "ID": "id-of-web", "Version": { "Index": 1 }, "Spec": { "Name": "web" } });
    let step = Step::unchanged(&Document::from_service(&document).unwrap());
    let mut tracker = ActionTracker::new(&step, ago(30));
    tracker.update(&c.store_at(ago(29)), ago(29));
    tracker.mark_applied(1);

    c = c.task(1, TaskState::Running, "", 10);
    finish(&mut c);
    tracker.update(&c.store(), NOW);
    tracker.downtimes().first().map(|(_, downtime)| downtime.to_string())
}

fn stop_old_task(c: &mut Cluster, seconds_ago: i64) {
    let old = &mut c.tasks[0];
    old.state = TaskState::Shutdown;
    old.desired = TaskState::Shutdown;
    old.updated = Some(ago(seconds_ago));
}

#[test]
fn downtime_is_the_gap_between_the_old_task_and_the_new_one() {
    assert_eq!(downtime(|c| stop_old_task(c, 14)).unwrap(), "down for 4.0 s");
    assert_eq!(downtime(|c| stop_old_task(c, 8)).unwrap(), "never down");
    assert_eq!(downtime(|c| c.tasks[0].desired = TaskState::Remove).unwrap(), "never down");
}

#[test]
fn downtime_that_was_not_observed_exactly_is_a_bound() {
    assert_eq!(downtime(|c| drop(c.tasks.remove(0))).unwrap(), "down for at most 19.0 s");

    let still_starting = |c: &mut Cluster| {
        stop_old_task(c, 14);
        c.tasks[1].state = TaskState::Starting;
    };
    assert_eq!(downtime(still_starting).unwrap(), "down for at least 14.0 s");
}

#[test]
fn change_that_only_adds_a_task_has_no_downtime() {
    assert_eq!(downtime(|_| {}), None);
}
