//! Tests of plans that change where a service's tasks may run.

use std::sync::Arc;

use serde_json::{Value, json};
use skep::{
    action::plan::{StackChange, StackPlan},
    cluster::{Mode, Port, PublishMode, TaskState, grant::ClusterNo, spec::template_fingerprint},
};

use crate::{
    cluster_fixture::Cluster,
    compose::stacks::{recording, sent_spec, stored, swarm},
    expected_warning::warns,
};

/// Plans a deploy. `common` edits both the stored and the new spec, and `change` only the new one.
fn plan(
    mut cluster: Cluster,
    common: impl Fn(&mut Value),
    change: impl FnOnce(&mut Value),
) -> StackChange {
    let mut before = stored();
    let mut after = sent_spec();
    common(&mut before);
    common(&mut after);
    change(&mut after);
    let template = template_fingerprint(&before).unwrap();
    cluster.last().template = template;
    for task in &mut cluster.tasks {
        Arc::make_mut(&mut task.spec).template = template;
    }
    StackPlan::new(ClusterNo(0), &recording(after, before), &cluster.store()).changes.remove(0)
}

fn constrain(constraint: &str) -> impl Fn(&mut Value) {
    move |spec| spec["TaskTemplate"]["Placement"]["Constraints"] = json!([constraint])
}

/// Plans a new constraint for a global start-first service with a host port on both nodes.
fn constrain_global(constraint: &str) -> StackChange {
    let mut cluster = swarm();
    cluster.last().mode = Mode::Global;
    let port = Port { protocol: "tcp".into(), target: 80, published: 80, mode: PublishMode::Host };
    cluster.last().ports.push(port);
    let global = |spec: &mut Value| {
        spec["Mode"] = json!({ "Global": {} });
        spec["UpdateConfig"]["Order"] = "start-first".into();
        spec["EndpointSpec"]["Ports"] = json!([
            { "TargetPort": 80, "PublishedPort": 80, "Protocol": "tcp", "PublishMode": "host" },
        ]);
    };
    plan(cluster, global, constrain(constraint))
}

#[test]
fn global_tasks_on_excluded_nodes_stop_without_a_rollout() {
    let change = constrain_global("node.hostname==m1");
    assert_eq!((change.restarts, change.unplaced), (Some(1), Some(0)), "{}", change.task_summary);
}

#[test]
fn global_service_that_matches_no_node_is_an_outage() {
    let change = constrain_global("node.hostname==nowhere");
    assert_eq!((change.restarts, change.unplaced), (Some(2), Some(0)));
    assert!(warns!(change, UpdateCausesOutage));
}

#[test]
fn lower_max_replicas_per_node_leaves_running_tasks_in_place() {
    let mut cluster = swarm().task(3, TaskState::Running, "", 600);
    cluster.last().mode = Mode::Replicated(3);
    let change = plan(
        cluster,
        |spec| spec["Mode"]["Replicated"]["Replicas"] = 3.into(),
        |spec| spec["TaskTemplate"]["Placement"]["MaxReplicas"] = 1.into(),
    );
    assert_eq!((change.restarts, change.unplaced), (Some(0), Some(0)));
}

#[test]
fn restarts_are_an_upper_bound_if_the_update_can_stall_on_a_pending_slot() {
    let nowhere = constrain("node.hostname==nowhere");
    let change = plan(swarm(), |_| {}, &nowhere);
    assert_eq!((change.restarts, change.restarts_is_upper_bound), (Some(1), false));

    let mut cluster = swarm();
    (cluster.tasks[1].state, cluster.tasks[1].node) = (TaskState::Pending, None);
    let change = plan(cluster, |_| {}, &nowhere);
    assert_eq!((change.restarts, change.restarts_is_upper_bound), (Some(1), true));
    assert_eq!(change.unplaced, Some(2));
}
