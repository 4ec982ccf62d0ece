//! Tests plans for nodes, including the quorum safety checks.

use serde_json::json;
use skep::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{Change, ConfirmMode, Document, NodeChange, Plan, Refusal, Severity, WarningId},
    },
    cluster::{
        Availability, Mode, NodeState, Platform, PublishMode, Reachability, Role, TaskState,
        UpdateState, grant::ClusterNo,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    expected_warning::{assert_warnings, expected, warns},
    planning::plans::risks,
};

fn document(c: &Cluster, name: &str) -> Document {
    let node = c.nodes.iter().find(|n| &*n.hostname == name).expect("the node should exist");
    Document::from_node(&json!({
        "ID": node.id.as_str(), "Version": { "Index": node.version },
        "Description": { "Hostname": name },
        "Spec": {
            "Labels": { "zone": "a" }, "Name": "unknown to skep",
            "Role": node.role.as_str(), "Availability": node.availability.as_str(),
        },
    }))
    .unwrap()
}

fn plan(c: &Cluster, name: &str, change: NodeChange) -> Plan {
    Plan::new(ClusterNo(0), &[document(c, name)], &Change::Node(change), &c.store())
}

fn three_manager_cluster() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("w1").node("w2").service("web", 4)
}

#[test]
fn drain_changes_only_availability_and_describes_the_moving_tasks() {
    let plan = plan(&three_manager_cluster(), "w1", NodeChange::Availability(Availability::Drain));
    let step = &plan.steps[0];
    let mut expected = step.before.clone();
    expected["Availability"] = "drain".into();
    assert_eq!(step.after, expected, "other fields, including unknown ones, should be preserved");
    assert_eq!(plan.title, "drain w1");
    assert_eq!(step.command, "docker node update --availability drain w1");
    assert!(
        step.task_summary.contains("to other nodes")
            || step.task_summary.contains("to another node")
    );
}

/// The other nodes have enough capacity, but lack the GPU or have a different platform.
#[test]
fn drain_warns_when_a_task_needs_the_nodes_gpu_or_platform() {
    let is_stranded = |requirement: &str| {
        let mut c = cluster().manager("m1").node("w1").service("web", 1);
        c.nodes[1].generic = vec![("gpu".into(), 1)];
        c.nodes[1].arch = "aarch64".into();
        c.tasks[0].node = Some(c.nodes[1].id.clone());
        let spec = std::sync::Arc::make_mut(&mut c.tasks[0].spec);
        match requirement {
            "gpu" => spec.reserved.generic = vec![("gpu".into(), 1)],
            "arm64" => spec.platforms = vec![Platform { os: "linux".into(), arch: "arm64".into() }],
            _ => {}
        }
        let plan = plan(&c, "w1", NodeChange::Availability(Availability::Drain));
        plan.steps[0].task_summary.contains("fits on no other node")
    };
    assert!(is_stranded("gpu") && is_stranded("arm64") && !is_stranded("nothing"));
}

/// The new task is pending until the old task releases the host port.
#[test]
fn drain_includes_a_service_whose_task_is_being_replaced_on_the_node() {
    let mut c = cluster().manager("m1").node("w1").node("w2").service("hp", 3).port(8080);
    c = c.update(UpdateState::Updating, "update in progress");
    c.last().ports[0].mode = PublishMode::Host;
    let node_id = c.nodes[1].id.clone();
    let old = c.tasks.iter_mut().find(|task| task.node.as_ref() == Some(&node_id)).unwrap();
    old.desired = TaskState::Shutdown;
    let slot = old.slot;
    c = c.task(slot, TaskState::Pending, "no suitable node (host-mode port already in use)", 4);
    c.tasks.last_mut().unwrap().node = None;
    let drain = || NodeChange::Availability(Availability::Drain);
    let step = &plan(&c, "w1", drain()).steps[0];
    assert_eq!(step.task_summary, "1 task stops and fits on no other node");
    assert_eq!(step.evictions[0].service.as_str(), "id-of-hp");
    // The pending task does not count toward the drain of any other node.
    let other = &plan(&c, "w2", drain()).steps[0];
    assert_eq!(other.evictions.iter().map(|entry| entry.tasks).sum::<u64>(), 1);
}

#[test]
fn node_change_that_is_already_in_effect_is_rejected() {
    for change in [NodeChange::Availability(Availability::Active), NodeChange::Role(Role::Worker)] {
        let plan = plan(&three_manager_cluster(), "w1", change);
        assert!(
            plan.is_empty() && matches!(plan.skipped[0].reason, Refusal::NoEffect(_)),
            "{:?}",
            plan.skipped
        );
    }
}

#[test]
fn draining_the_last_active_node_requires_typing_its_name() {
    let mut c = cluster().manager("m1").node("w1").service("web", 2);
    c.nodes[0].availability = Availability::Drain;
    for task in &mut c.tasks {
        task.node = Some(c.nodes[1].id.clone());
    }
    let plan = plan(&c, "w1", NodeChange::Availability(Availability::Drain));
    assert_eq!(plan.confirm, ConfirmMode::Type("w1".into()));
    assert_eq!(plan.warnings[0].id, WarningId::NoOtherNode);
}

#[test]
fn demotion_that_would_lose_quorum_is_rejected() {
    let demote = NodeChange::Role(Role::Worker);
    let healthy = plan(&three_manager_cluster(), "m2", demote.clone());
    assert_eq!(healthy.confirm, ConfirmMode::Type("m2".into()), "two managers tolerate no failure");
    assert_eq!(healthy.steps[0].command, "docker node demote m2");
    let mut degraded = three_manager_cluster();
    let lost = degraded.nodes.iter_mut().find(|n| &*n.hostname == "m3").unwrap();
    lost.state = NodeState::Down;
    lost.manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    let rejected = plan(&degraded, "m2", demote.clone());
    assert!(rejected.is_empty(), "one of two managers is not a quorum");
    assert!(
        matches!(rejected.skipped[0].reason, Refusal::QuorumLost { .. }),
        "{:?}",
        rejected.skipped
    );
    assert!(!plan(&degraded, "m3", demote.clone()).is_empty(), "the lost manager can be demoted");
    let last = plan(&cluster().manager("m1").node("w1"), "m1", demote);
    assert_eq!(last.skipped[0].reason, Refusal::LastManager);
}

fn plan_all(c: &Cluster, names: &[&str], change: NodeChange) -> Plan {
    let documents: Vec<Document> = names.iter().map(|name| document(c, name)).collect();
    Plan::new(ClusterNo(0), &documents, &Change::Node(change), &c.store())
}

#[test]
fn plan_for_several_nodes_considers_their_combined_effect() {
    let demoted =
        plan_all(&three_manager_cluster(), &["m1", "m2", "m3"], NodeChange::Role(Role::Worker));
    assert_eq!(demoted.steps.len(), 2, "{:?}", demoted.skipped);
    let skipped: Vec<_> = demoted.skipped.iter().map(|node| (&*node.name, &node.reason)).collect();
    assert_eq!(skipped, [("m3", &Refusal::LastManager)]);
    let promoted =
        plan_all(&three_manager_cluster(), &["w1", "w2"], NodeChange::Role(Role::Manager));
    assert!(promoted.steps[1].task_summary.contains("managers 4 → 5"), "{:?}", promoted.steps[1]);
    assert!(promoted.warnings.is_empty(), "five is an odd number: {:?}", promoted.warnings);

    let mut c = cluster().node("a").node("b").node("c").service("web", 2);
    c.nodes[2].availability = Availability::Drain;
    for (task, node) in c.tasks.iter_mut().zip(&c.nodes) {
        task.node = Some(node.id.clone());
    }
    let drained = plan_all(&c, &["a", "b"], NodeChange::Availability(Availability::Drain));
    for step in &drained.steps {
        assert_eq!(step.task_summary, "1 task stops and fits on no other node");
        assert_eq!(step.evictions[0].running_elsewhere, 0, "the other node is drained too");
    }
}

#[test]
fn drain_of_two_nodes_counts_all_replicas_of_a_service() {
    let mut c = cluster().node("a").node("b").node("c").service("web", 8);
    for (task, node) in c.tasks.iter_mut().zip([0, 1, 1, 2, 2, 2, 2, 2]) {
        task.node = Some(c.nodes[node].id.clone());
    }
    let drained = plan_all(&c, &["a", "b"], NodeChange::Availability(Availability::Drain));
    let uptime = drained.outline(&c.store()).services[0].uptime;
    assert!(
        matches!(uptime, skep::action::plan::Uptime::Up { up: 5, running: 8, .. }),
        "{uptime:?}"
    );
}

/// Someone else demotes another manager while the user is reviewing the plan.
#[test]
fn demotion_is_outdated_if_it_would_leave_fewer_managers_than_shown() {
    let demote = || NodeChange::Role(Role::Worker);
    let mut c = three_manager_cluster();
    let shown = plan(&c, "m1", demote());
    let other = c.nodes.iter_mut().find(|node| &*node.hostname == "m3").unwrap();
    other.role = Role::Worker;
    other.manager = None;
    assert!(shown.is_outdated_by(&plan(&c, "m1", demote())));
    assert!(!shown.is_outdated_by(&plan(&three_manager_cluster(), "m1", demote())));
}

/// Someone else drains the only other active node while the user is reviewing the plan.
#[test]
fn drain_is_outdated_if_it_would_strand_more_tasks_than_shown() {
    let drain = || NodeChange::Availability(Availability::Drain);
    let mut c = cluster().manager("m1").manager("m2").node("w1").service("web", 8);
    c.nodes[0].availability = Availability::Drain;
    for (index, task) in c.tasks.iter_mut().enumerate() {
        let node = if [1, 3, 5].contains(&index) { 2 } else { 1 };
        task.node = Some(c.nodes[node].id.clone());
    }
    let shown = plan(&c, "w1", drain());
    assert_eq!(shown.steps[0].task_summary, "3 tasks move to other nodes");

    // Ordinary task churn does not invalidate the plan.
    let mut busy = c.clone();
    busy.tasks[0].node = Some(c.nodes[2].id.clone());
    assert!(!shown.is_outdated_by(&plan(&busy, "w1", drain())));
    busy.tasks.remove(3);
    busy.tasks.remove(0);
    assert!(!shown.is_outdated_by(&plan(&busy, "w1", drain())));

    // The service would now drop below half capacity, which is a new risk.
    let mut uneven = c.clone();
    for index in [0, 2] {
        uneven.tasks[index].node = Some(c.nodes[2].id.clone());
    }
    assert!(shown.is_outdated_by(&plan(&uneven, "w1", drain())));

    c.nodes[1].availability = Availability::Drain;
    let mut refreshed = plan(&c, "w1", drain());
    assert!(shown.is_outdated_by(&refreshed), "{:?}", refreshed.steps[0].task_summary);
    refreshed.inherit_seen_warnings(&shown);
    assert!(
        !refreshed.is_outdated_by(&plan(&c, "w1", drain())),
        "the refreshed plan should be current"
    );
}

#[test]
fn only_workers_that_are_not_ready_can_be_removed() {
    let c = three_manager_cluster().node("w3").down("w3", "heartbeat failure");
    assert_eq!(plan(&c, "w1", NodeChange::Remove).skipped[0].reason, Refusal::NodeIsReady);
    assert_eq!(plan(&c, "m1", NodeChange::Remove).skipped[0].reason, Refusal::NodeIsManager);
    // Like Docker, skep allows removing a node that may still be running, but it warns first.
    let mut unknown = c.clone();
    unknown.nodes.iter_mut().find(|n| &*n.hostname == "w1").unwrap().state = NodeState::Unknown;
    let removal = plan(&unknown, "w1", NodeChange::Remove);
    assert!(removal.skipped.is_empty(), "{removal:?}");
    assert_eq!(removal.confirm, ConfirmMode::Type("w1".into()));
    assert!(warns!(removal, NodeMayBeRunning, "is unknown"), "{removal:?}");
    let plan = plan(&c, "w3", NodeChange::Remove);
    assert_eq!(plan.confirm, ConfirmMode::Type("w3".into()));
    assert_eq!(plan.steps[0].command, "docker node rm w3");
}

#[test]
fn removal_names_what_depends_on_the_node() {
    let mut c = cluster().manager("m1").node("w1").node("w2").service("db", 1);
    c.last().mounts[0].driver = "local".into();
    c.last().constraints = vec!["node.hostname==w1".into()];
    c.tasks[0].node = Some(c.nodes[1].id.clone());
    c.nodes[2].labels.clear();
    let c = c.down("w1", "heartbeat failure").down("w2", "heartbeat failure");

    let pinned = plan(&c, "w1", NodeChange::Remove);
    assert!(warns!(pinned, LastEligibleNode, "of db."));
    assert!(warns!(pinned, DataStaysOnNode, "in data of db stays"));
    assert!(warns!(pinned, NodeLabelsDeleted, "deleted: disk=ssd."));

    let unused = plan(&c, "w2", NodeChange::Remove);
    assert!(!warns!(unused, LastEligibleNode) && !warns!(unused, DataStaysOnNode));
    assert!(!warns!(unused, NodeLabelsDeleted));
}

#[test]
fn label_change_shows_its_flags_and_warns_about_constraints() {
    let mut c = three_manager_cluster();
    c.last().constraints = vec!["node.labels.zone==a".into()];
    for node in &mut c.nodes {
        node.labels = vec![("zone".into(), "a".into())];
    }
    for task in &mut c.tasks {
        task.node = Some(c.nodes[3].id.clone());
    }
    let labels = [("zone".to_owned(), Some("b c".to_owned()))].into();
    let plan = plan(&c, "w1", NodeChange::Labels(labels));
    assert_eq!(plan.steps[0].command, "docker node update --label-add 'zone=b c' w1");
    assert_warnings(&plan.warnings[..1], [expected!(ConstraintsViolated, "of web stop")]);
    assert_eq!(plan.confirm, ConfirmMode::Type("w1".into()));
}

/// Builds a service with `constraint` whose two tasks both run on `node`.
fn constrained_to(constraint: &str, node: &str) -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("w1").service("only", 2);
    c.last().constraints = vec![constraint.into()];
    c.nodes[3].labels = vec![("zone".into(), "x".into())];
    let node = c.nodes.iter().find(|n| &*n.hostname == node).unwrap().id.clone();
    for task in &mut c.tasks {
        task.node = Some(node.clone());
    }
    c
}

fn relabel(zone: &str) -> NodeChange {
    NodeChange::Labels([("zone".to_owned(), Some(zone.to_owned()))].into())
}

/// Swarm stops the tasks on an active node that no longer meets their constraints.
#[test]
fn plan_reports_tasks_evicted_by_a_role_or_label_change() {
    let stranded_text = "2 tasks stop and fit on no other node";
    for (constraint, change) in [
        ("node.role==worker", NodeChange::Role(Role::Manager)),
        ("node.labels.zone==x", relabel("y")),
    ] {
        let plan = plan(&constrained_to(constraint, "w1"), "w1", change);
        let touches = &plan.steps[0].task_summary;
        assert!(touches.starts_with(stranded_text) && !touches.contains("no task"), "{touches}");
        assert_eq!(plan.confirm, ConfirmMode::Type("w1".into()));
        let warnings = risks(&plan);
        assert!(expected!(ConstraintsViolated, "of only stop").is_in(&warnings), "{warnings:?}");
        let outage = expected!(Evicted, "only goes down because no other node").find(&warnings);
        assert_eq!(outage.map(|outage| outage.severity), Some(Severity::Danger), "{warnings:?}");
    }
    let demoted =
        plan(&constrained_to("node.role==manager", "m2"), "m2", NodeChange::Role(Role::Worker));
    let expected = "2 tasks move to other nodes; managers 3 → 2";
    assert!(
        demoted.steps[0].task_summary.starts_with(expected),
        "{}",
        demoted.steps[0].task_summary
    );
    let c = constrained_to("node.labels.zone==x", "w1");
    let harmless = plan(&c, "w1", NodeChange::Role(Role::Manager));
    assert!(harmless.steps[0].task_summary.starts_with("no tasks are affected; managers 3 → 4"));
    assert_eq!(harmless.confirm, ConfirmMode::Yes);
    // A paused node keeps its tasks until it is active again.
    let mut paused = c;
    paused.nodes[3].availability = Availability::Pause;
    assert_eq!(plan(&paused, "w1", relabel("y")).steps[0].task_summary, "no tasks are affected");
    paused.nodes[3].labels = vec![("zone".into(), "y".into())];
    let active = plan(&paused, "w1", NodeChange::Availability(Availability::Active));
    assert!(
        active.steps[0].task_summary.starts_with(stranded_text),
        "{}",
        active.steps[0].task_summary
    );
}

/// The syntax is that of `docker service create --constraint`.
#[test]
fn ip_constraints_match_addresses_and_subnets() {
    let mut c = cluster().node("w1");
    let mut meets = |address: &str, constraint: &str| {
        c.nodes[0].addr = address.into();
        skep::cluster::scheduling::unmet_constraint(&[constraint.into()], &c.nodes[0]).is_none()
    };
    for (constraint, is_met) in [
        ("node.ip==10.1.2.3", true),
        ("node.ip==10.1.2.4", false),
        ("node.ip!=10.1.2.4", true),
        ("node.ip==10.1.0.0/16", true),
        ("node.ip!=10.1.0.0/16", false),
        ("node.ip==10.2.0.0/16", false),
        ("node.ip==0.0.0.0/0", true),
        ("node.ip==::/0", false),
    ] {
        assert_eq!(meets("10.1.2.3", constraint), is_met, "{constraint}");
    }
    assert!(meets("fd00::1", "node.ip==::/0") && meets("fd00::1", "node.ip==fd00::/8"));
    assert!(!meets("fd00::1", "node.ip==fd00::2"));
}

#[test]
fn plan_reports_tasks_that_a_new_label_lets_start() {
    let mut c = constrained_to("node.labels.zone==y", "w1").service("agent", 0);
    c.last().mode = Mode::Global;
    c.last().constraints = vec!["node.labels.zone==y".into()];
    for task in &mut c.tasks {
        task.node = None;
        task.state = TaskState::Pending;
    }
    let touches = plan(&c, "w1", relabel("y")).steps.remove(0).task_summary;
    assert_eq!(touches, "1 task of a global service starts; 2 pending tasks may start here");
}

/// As with a drain, the change itself succeeds and a note lists the affected services.
#[test]
fn completed_role_or_label_change_reports_stranded_tasks() {
    for (constraint, change) in [
        ("node.role==worker", NodeChange::Role(Role::Manager)),
        ("node.labels.zone==x", relabel("y")),
    ] {
        let mut c = constrained_to(constraint, "w1");
        let mut tracker = ActionTracker::new(&plan(&c, "w1", change.clone()).steps[0], NOW);
        tracker.mark_applied(c.nodes[3].version);
        match change {
            NodeChange::Role(_) => {
                c.nodes[3].role = Role::Manager;
                c.nodes[3].manager = c.nodes[1].manager.clone();
            }
            _ => c.nodes[3].labels = vec![("zone".into(), "y".into())],
        }
        tracker.update(&c.store_at(NOW), NOW);
        assert_eq!(
            tracker.phase,
            Phase::Converging,
            "{constraint}: the tasks are still on the node"
        );
        for task in &mut c.tasks {
            task.state = TaskState::Rejected;
            task.desired = TaskState::Shutdown;
            task.err = "assigned node no longer meets constraints".into();
        }
        for slot in [1, 2] {
            let message = "no suitable node (scheduling constraints not satisfied on 4 nodes)";
            c = c.task(slot, TaskState::Pending, message, 0);
            c.tasks.last_mut().unwrap().node = None;
        }
        tracker.update(&c.store_at(NOW), NOW);
        assert_eq!(tracker.phase, Phase::Done);
        let note = tracker.note().unwrap_or_default();
        assert!(note.starts_with("only 0/2: no suitable node"), "{constraint}: {note}");
    }
}

/// Builds a cluster with five tasks on `w1`. Three can move, one belongs to a global service, and
/// one fits on no other node.
fn cluster_with_mixed_tasks() -> Cluster {
    let mut c = three_manager_cluster().service("agent", 0).service("db", 1).service("api", 3);
    c.services[1].mode = skep::cluster::Mode::Global;
    c.services[2].constraints = vec!["node.hostname==w1".into()];
    let w1 = c.nodes[3].id.clone();
    let mut agent = c.tasks[0].clone();
    agent.id = "agent-on-w1".into();
    agent.service = c.services[1].id.clone();
    agent.slot = 0;
    c.tasks.push(agent);
    for task in &mut c.tasks {
        let stays = task.service == c.services[0].id;
        task.node = Some(if stays { c.nodes[4].id.clone() } else { w1.clone() });
    }
    c
}

#[test]
fn drain_counts_only_tasks_that_can_move() {
    let mut c = cluster_with_mixed_tasks();
    let drain = NodeChange::Availability(Availability::Drain);
    let step = plan(&c, "w1", drain.clone()).steps.remove(0);
    assert_eq!(
        step.task_summary,
        "3 tasks move to other nodes; 1 task stops and fits on no other node; 1 global task stops"
    );
    // The node's blast radius agrees with the plan.
    let blast = skep::triage::blast_radius(&c.store(), &c.nodes[3]);
    let hit = |name: &str| blast.services.iter().find(|h| h.name == name).unwrap();
    assert!(hit("db").is_unschedulable && hit("agent").global && !hit("agent").goes_down());
    assert!(!hit("api").is_unschedulable && blast.unschedulable_tasks == 0);
    // The drain waits for the three movable tasks, then reports the task that has no node.
    let mut tracker = ActionTracker::new(&step, NOW);
    tracker.mark_applied(c.nodes[3].version);
    c.nodes[3].availability = Availability::Drain;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!((&tracker.phase, tracker.done(), tracker.total()), (&Phase::Converging, 0, 3));
    let w1 = c.nodes[3].id.clone();
    // The agent's next task was canceled before it was scheduled, so it stays pending.
    let canceled = c.tasks.iter_mut().find(|t| t.service.as_str() == "id-of-agent").unwrap();
    canceled.state = skep::cluster::TaskState::Pending;
    canceled.desired = skep::cluster::TaskState::Shutdown;
    c.tasks.retain(|t| t.service.as_str() != "id-of-db");
    for task in c.tasks.iter_mut().filter(|t| t.slot > 0 && t.node.as_ref() == Some(&w1)) {
        task.node = Some(c.nodes[4].id.clone());
    }
    let mut early = tracker.clone();
    early.update(&c.store_at(NOW), NOW);
    assert_eq!((early.phase.clone(), early.done(), early.total()), (Phase::Done, 3, 3));
    assert_eq!(early.note(), Some("db 0/1: no other node can run its task"));
    let mut db = c.tasks[0].clone();
    db.id = "db-waits".into();
    db.service = c.services[2].id.clone();
    db.node = None;
    db.state = skep::cluster::TaskState::Pending;
    db.err = "no suitable node (scheduling constraints not satisfied on 5 nodes)".into();
    c.tasks.push(db);
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Done);
    let note = tracker.note().unwrap();
    assert!(note.starts_with("db 0/1: no suitable node"), "{note}");
}

#[test]
fn drain_respects_replica_limits_host_ports_and_reservations() {
    let drain = NodeChange::Availability(Availability::Drain);
    let summary = |change: &dyn Fn(&mut Cluster)| {
        let mut c = cluster().manager("m1").node("w1").node("w2").service("web", 3);
        for (task, node) in c.tasks.iter_mut().zip([0, 1, 2]) {
            task.node = Some(c.nodes[node].id.clone());
        }
        change(&mut c);
        plan(&c, "w1", drain.clone()).steps.remove(0).task_summary
    };
    assert!(summary(&|_| ()).starts_with("1 task moves to another node"));
    let stranded_text = "1 task stops and fits on no other node";
    assert_eq!(summary(&|c| c.last().max_per_node = 1), stranded_text);
    assert_eq!(
        summary(&|c| {
            *c = c.clone().port(80);
            c.last().ports[0].mode = skep::cluster::PublishMode::Host;
        }),
        stranded_text
    );
    assert_eq!(
        summary(&|c| {
            for task in &mut c.tasks {
                std::sync::Arc::make_mut(&mut task.spec).reserved.memory = 5 << 30;
            }
        }),
        stranded_text
    );
}

#[test]
fn drain_finds_room_on_a_node_that_uses_the_same_host_port_for_another_protocol() {
    let summary = |protocol: &str| {
        let mut c = cluster().manager("m1").node("w1");
        for (name, protocol) in [("dns", protocol), ("web", "tcp")] {
            c = c.service(name, 1).port(53);
            c.last().ports[0].mode = skep::cluster::PublishMode::Host;
            c.last().ports[0].protocol = protocol.into();
        }
        for (task, node) in c.tasks.iter_mut().zip(&c.nodes) {
            task.node = Some(node.id.clone());
        }
        plan(&c, "w1", NodeChange::Availability(Availability::Drain)).steps.remove(0).task_summary
    };
    assert!(summary("udp").starts_with("1 task moves to another node"));
    assert_eq!(summary("tcp"), "1 task stops and fits on no other node");
}

#[test]
fn drain_is_tracked_until_no_task_runs_on_the_node() {
    let mut c = three_manager_cluster();
    for task in &mut c.tasks {
        task.node = Some(c.nodes[3].id.clone());
    }
    let plan = plan(&c, "w1", NodeChange::Availability(Availability::Drain));
    let mut tracker = ActionTracker::new(&plan.steps[0], NOW);
    tracker.mark_applied(c.nodes[3].version + 1);
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Converging);
    c.nodes[3].version += 1;
    c.nodes[3].availability = Availability::Drain;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!((&tracker.phase, tracker.done(), tracker.total()), (&Phase::Converging, 0, 4));
    c.tasks[0].node = Some(c.nodes[4].id.clone());
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!((tracker.done(), tracker.total()), (1, 4));
    for task in &mut c.tasks {
        task.node = Some(c.nodes[4].id.clone());
    }
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Done);
}

#[test]
fn drain_does_not_wait_for_a_task_in_its_restart_delay() {
    let mut c = cluster().manager("m1").node("w1").node("w2").service("cron", 1);
    let w1 = c.nodes[1].id.clone();
    let task = &mut c.tasks[0];
    task.node = Some(w1);
    task.state = TaskState::Ready;
    task.desired = TaskState::Ready;
    let drain = NodeChange::Availability(Availability::Drain);
    let waiting_text = "no tasks are running on this node; 1 task moves after its restart delay";
    let mut step = plan(&c, "w1", drain.clone()).steps.remove(0);
    assert_eq!(step.task_summary, waiting_text);
    let mut tracker = ActionTracker::new(&step, NOW);
    tracker.mark_applied(c.nodes[1].version);
    c.nodes[1].availability = Availability::Drain;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!((&tracker.phase, tracker.done(), tracker.total()), (&Phase::Done, 0, 0));
    // No other node can run the task. The blast radius shows this, but the drain does not stop it.
    c.nodes[1].availability = Availability::Active;
    c.services[0].constraints = vec!["node.hostname==w1".into()];
    step = plan(&c, "w1", drain).steps.remove(0);
    assert_eq!(step.task_summary, waiting_text);
    assert!(skep::triage::blast_radius(&c.store(), &c.nodes[1]).services[0].is_unschedulable);
}

/// A global task is bound to its node, so it neither waits for its next run nor moves elsewhere.
#[test]
fn drain_stops_the_waiting_task_of_a_global_service() {
    let mut c = cluster().manager("m1").node("w1").node("w2").service("agent", 1);
    c.last().mode = Mode::Global;
    let w1 = c.nodes[1].id.clone();
    let task = &mut c.tasks[0];
    task.slot = 0;
    task.node = Some(w1);
    task.state = TaskState::Ready;
    task.desired = TaskState::Ready;
    let drain = NodeChange::Availability(Availability::Drain);
    assert_eq!(plan(&c, "w1", drain).steps[0].task_summary, "1 global task stops");
}

/// During the monitor period, the engine counts a new task that stops as a failure.
#[test]
fn drain_warns_about_updates_that_it_would_interrupt() {
    let drain = || NodeChange::Availability(Availability::Drain);
    let warning = |policy: serde_json::Value, edit: &dyn Fn(&mut Cluster)| {
        let mut c = cluster()
            .manager("m1")
            .node("w1")
            .service("api", 2)
            .update(UpdateState::Updating, "update in progress");
        c.last().spec =
            json!({ "UpdateConfig": policy, "RollbackConfig": policy }).to_string().into();
        for task in &mut c.tasks {
            task.node = Some(c.nodes[1].id.clone());
        }
        (c.tasks[0].created, c.tasks[0].since) = (Some(ago(22)), Some(ago(20)));
        edit(&mut c);
        let warnings = risks(&plan(&c, "w1", drain()));
        expected!(UpdateInterrupted).find(&warnings).map(ToString::to_string)
    };
    let policy = |action: &str, seconds: u64| json!({ "FailureAction": action, "Monitor": seconds * 1_000_000_000 });
    let unchanged = |_: &mut Cluster| ();
    let interrupts = |effect: &str| Some(format!("This {effect} of api that is in progress."));
    assert_eq!(warning(policy("rollback", 60), &unchanged), interrupts("rolls back the update"));
    assert_eq!(warning(policy("pause", 60), &unchanged), interrupts("pauses the update"));
    assert_eq!(warning(policy("continue", 60), &unchanged), None);
    assert_eq!(warning(policy("pause", 15), &unchanged), None, "the monitor period has passed");
    let starting = |c: &mut Cluster| c.tasks[0].state = TaskState::Starting;
    assert_eq!(warning(json!({}), &starting), interrupts("may pause the update"));
    let old = |c: &mut Cluster| c.tasks[0].created = Some(ago(200));
    assert_eq!(warning(policy("rollback", 600), &old), None, "the task predates the update");
    let mut tolerant = policy("rollback", 60);
    tolerant["MaxFailureRatio"] = 0.5.into();
    assert_eq!(warning(tolerant.clone(), &unchanged), None, "one of the two tasks may fail");
    tolerant["MaxFailureRatio"] = 0.4.into();
    assert_eq!(warning(tolerant, &unchanged), interrupts("may roll back the update"));
    let rolling_back = |c: &mut Cluster| {
        c.last().update.as_mut().unwrap().state = UpdateState::RollbackStarted;
    };
    assert_eq!(warning(policy("rollback", 60), &rolling_back), interrupts("pauses the rollback"));
}

/// Removing a lost node also terminates its tasks that were replaced long ago.
#[test]
fn removal_and_label_change_warn_about_updates_that_they_would_interrupt() {
    let mut c = constrained_to("node.labels.zone==x", "w1").update(UpdateState::Updating, "");
    c.last().spec = json!({ "UpdateConfig": { "Monitor": 60_000_000_000_u64 } }).to_string().into();
    c.tasks[0].created = Some(ago(22));
    c.tasks[0].since = Some(ago(20));
    let pauses = expected!(UpdateInterrupted, "pauses the update of only");
    assert!(pauses.is_in(&risks(&plan(&c, "w1", relabel("y")))));
    assert!(!warns!(plan(&c, "w1", relabel("x")), UpdateInterrupted));
    c.nodes[3].state = NodeState::Down;
    c.tasks[0].desired = TaskState::Shutdown;
    assert!(pauses.is_in(&risks(&plan(&c, "w1", NodeChange::Remove))));
}

#[test]
fn drain_reports_a_replacement_task_that_fails_to_start() {
    let mut c = cluster().manager("m1").node("w1").node("w2").service("web", 1);
    let nodes: Vec<_> = c.nodes.iter().map(|n| n.id.clone()).collect();
    c.tasks[0].node = Some(nodes[1].clone());
    let drain = NodeChange::Availability(Availability::Drain);
    let mut tracker = ActionTracker::new(&plan(&c, "w1", drain).steps[0], NOW);
    tracker.mark_applied(c.nodes[1].version);
    c.nodes[1].availability = Availability::Drain;
    (c.tasks[0].state, c.tasks[0].desired) = (TaskState::Shutdown, TaskState::Shutdown);
    c = c.task(1, TaskState::Preparing, "", 0);
    let next = c.tasks.last_mut().unwrap();
    next.node = Some(nodes[2].clone());
    next.created = Some(NOW);
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!((&tracker.phase, tracker.done(), tracker.total()), (&Phase::Converging, 0, 1));
    let mut rejected = c.clone();
    let next = rejected.tasks.last_mut().unwrap();
    next.state = TaskState::Rejected;
    next.desired = TaskState::Shutdown;
    next.err = "No such image: web:2".into();
    let mut given_up = tracker.clone();
    given_up.update(&rejected.store_at(NOW), NOW);
    assert_eq!(given_up.phase, Phase::Done);
    assert_eq!(given_up.note(), Some("web 0/1: No such image: web:2"));
    // A failed task that was created before the drain is ignored.
    rejected.tasks.last_mut().unwrap().created = Some(crate::cluster_fixture::ago(5));
    tracker.update(&rejected.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Converging);
}

#[test]
fn nodes_with_the_same_hostname_are_identified_by_id() {
    let mut c = three_manager_cluster().node("w3").down("w3", "heartbeat failure");
    c.nodes[5].id = "k3j2abcdefghijklmnopqrstu".into();
    let mut document = document(&c, "w3");
    c.nodes[5].hostname = "w1".into();
    document.name = "w1".into();
    let plan = |c: &Cluster, change| {
        Plan::new(ClusterNo(0), &[document.clone()], &Change::Node(change), &c.store())
    };
    let remove = plan(&c, NodeChange::Remove);
    assert_eq!(remove.steps[0].command, "docker node rm k3j2abcdefghijklmnopqrstu");
    assert_eq!(remove.title, "remove w1 (k3j2abcdefgh)");
    assert_eq!(remove.confirm, ConfirmMode::Type("k3j2abcdefgh".into()));
    let labels = [("zone".to_owned(), Some("b".to_owned()))].into();
    let label = plan(&c, NodeChange::Labels(labels));
    assert!(label.steps[0].command.ends_with(" k3j2abcdefghijklmnopqrstu"));
    let rejected = plan(&c, NodeChange::Availability(Availability::Active)).skipped;
    assert_eq!(rejected[0].name, "w1 (k3j2abcdefgh)");
}

#[test]
fn activation_counts_starting_tasks_and_removal_counts_abandoned_tasks() {
    let mut c = three_manager_cluster().service("agent", 1);
    c.last().mode = Mode::Global;
    c.tasks.retain(|t| t.service != c.services.last().unwrap().id);
    let drained = c.nodes.iter().position(|n| &*n.hostname == "w1").unwrap();
    c.nodes[drained].availability = Availability::Drain;
    let active = plan(&c, "w1", NodeChange::Availability(Availability::Active));
    assert!(active.steps[0].task_summary.starts_with("1 task of a global service starts; "));
    // The node's tasks should be shut down, but their last reported state is running.
    let mut c =
        three_manager_cluster().node("w3").down("w3", "heartbeat failure").service("web", 2);
    let lost_node = c.nodes.last().unwrap().id.clone();
    for task in c.tasks.iter_mut().rev().take(2) {
        task.node = Some(lost_node.clone());
        task.desired = TaskState::Shutdown;
    }
    let removed = plan(&c, "w3", NodeChange::Remove);
    assert_eq!(removed.steps[0].task_summary, "the node is removed and 2 tasks are orphaned");
}

/// An interrupted join leaves a node entry that never ran a task.
#[test]
fn node_that_never_finished_joining_is_removed_with_a_simple_confirmation() {
    let mut c = three_manager_cluster();
    c.nodes[4].state = NodeState::Unknown;
    let joined = plan(&c, "w2", NodeChange::Remove);
    assert!(
        !joined.warnings.is_empty() && joined.confirm != ConfirmMode::Yes,
        "the state may be due to a leader change"
    );
    c.nodes[4].engine = "".into();
    let never_joined = plan(&c, "w2", NodeChange::Remove);
    assert!(
        never_joined.warnings.is_empty() && never_joined.skipped.is_empty(),
        "{:?}",
        never_joined.warnings
    );
    assert_eq!(never_joined.confirm, ConfirmMode::Yes);
    assert_eq!(
        never_joined.steps[0].task_summary,
        "the entry is removed; this node never ran any tasks"
    );
}

#[test]
fn blast_radius_of_a_down_node_lists_its_last_known_tasks() {
    let mut c = cluster().manager("m1").node("n2").service("web", 2);
    c.nodes[1].state = skep::cluster::NodeState::Down;
    let task_count =
        c.tasks.iter().filter(|task| task.node.as_ref() == Some(&c.nodes[1].id)).count();
    assert_eq!(task_count, 1);
    let text = skep::triage::blast_radius(&c.store(), &c.nodes[1]).describe();
    assert!(
        text.iter().any(|s| s == "already down: 1 task was running when the node was last seen")
    );
    assert!(!text.iter().any(|s| s.contains("no tasks are running")), "{text:?}");
}

/// Plans `change` for `w1`, simulates its effect with `edit`, and returns the updated tracker.
fn track_change(
    c: &mut Cluster,
    change: NodeChange,
    edit: impl FnOnce(&mut Cluster),
) -> ActionTracker {
    let plan = plan(c, "w1", change);
    assert_eq!(plan.skipped, []);
    let mut tracker = ActionTracker::new(&plan.steps[0], NOW);
    tracker.mark_applied(c.nodes[3].version + 1);
    c.nodes[3].version += 1;
    edit(c);
    tracker.update(&c.store_at(NOW), NOW);
    tracker
}

#[test]
fn promotion_waits_for_reachability_and_demotion_waits_for_leaving_raft() {
    let mut c = three_manager_cluster();
    let manager = c.nodes[1].manager.clone();
    let mut tracker = track_change(&mut c, NodeChange::Role(Role::Manager), |c| {
        c.nodes[3].role = Role::Manager;
    });
    assert_eq!(tracker.phase, Phase::Converging, "only the node's spec has changed");
    c.nodes[3].manager.clone_from(&manager);
    c.nodes[3].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Converging, "the new manager is unreachable");
    c.nodes[3].manager = manager;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Done);

    let mut tracker = track_change(&mut c, NodeChange::Role(Role::Worker), |c| {
        c.nodes[3].role = Role::Worker;
    });
    assert_eq!(tracker.phase, Phase::Converging, "the node is still a Raft member");
    c.nodes[3].manager = None;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Done);
}

#[test]
fn removal_succeeds_when_the_node_is_gone_and_relabeling_fails_if_a_label_is_missing() {
    let mut c = three_manager_cluster().node("w3");
    c.nodes[3].state = NodeState::Down;
    let tracker = track_change(&mut c, NodeChange::Remove, |c| drop(c.nodes.remove(3)));
    assert_eq!(tracker.phase, Phase::Done);
    let set = |key: &str, value: &str| (key.to_owned(), Some(value.to_owned()));
    let labels = NodeChange::Labels([set("zone", "b"), set("rack", "7")].into());
    let tracker = track_change(&mut three_manager_cluster(), labels, |c| {
        c.nodes[3].labels = vec![("zone".into(), "b".into())]
    });
    assert!(
        matches!(&tracker.phase, Phase::Superseded(message) if message.contains("labels differ")),
        "{:?}",
        tracker.phase
    );
}

/// Tasks that already ran elsewhere do not count as moved, and stopping tasks do not count as gone.
#[test]
fn drain_finishes_when_replacements_run_and_old_tasks_have_stopped() {
    let mut c = three_manager_cluster();
    let w1 = c.nodes[3].id.clone();
    let w2 = c.nodes[4].id.clone();
    for task in &mut c.tasks {
        task.node = Some(if task.slot <= 2 { w1.clone() } else { w2.clone() });
    }
    let drain = NodeChange::Availability(Availability::Drain);
    let mut tracker = track_change(&mut c, drain, |c| {
        c.nodes[3].availability = Availability::Drain;
        for task in c.tasks.iter_mut().filter(|t| t.node.as_ref() == Some(&w1)) {
            task.state = TaskState::Shutdown;
            task.desired = TaskState::Shutdown;
        }
    });
    assert_eq!((&tracker.phase, tracker.done(), tracker.total()), (&Phase::Converging, 0, 2));
    // A task that was assigned to the node just as it was drained fails there and is ignored.
    let mut late = c.clone().task(1, TaskState::Rejected, "No such image: web:2", -1);
    (late.tasks[4].node, late.tasks[4].created) = (Some(w1.clone()), Some(NOW));
    tracker.update(&late.store_at(NOW), NOW);
    assert_eq!((&tracker.phase, tracker.done(), tracker.total()), (&Phase::Converging, 0, 2));
    for slot in [1, 2] {
        c = c.task(slot, TaskState::Running, "", -1);
        c.tasks.last_mut().unwrap().node = Some(w2.clone());
    }
    c.tasks[0].state = TaskState::Running;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(
        (&tracker.phase, tracker.done(), tracker.total()),
        (&Phase::Converging, 2, 2),
        "a task is still stopping"
    );
    c.tasks[0].state = TaskState::Shutdown;
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.phase, Phase::Done);
}

#[test]
fn drain_warns_that_replacements_will_fail_if_the_current_spec_is_failing() {
    let drain = NodeChange::Availability(Availability::Drain);
    // An update to a missing image is paused. Two of the three tasks still run the previous spec.
    let mut c =
        three_manager_cluster().service("api", 3).update(UpdateState::Paused, "update paused");
    c.last().template = 2;
    c.tasks.pop();
    c = c.task(3, TaskState::Rejected, "No such image: api:2", 100).remade();
    let w1 = c.nodes[3].id.clone();
    let w2 = c.nodes[4].id.clone();
    for task in &mut c.tasks {
        let is_api = task.service.as_str() == "id-of-api";
        std::sync::Arc::make_mut(&mut task.spec).template =
            if task.slot == 3 && is_api { 2 } else { 1 };
        task.node = Some(if is_api && task.slot < 3 { w1.clone() } else { w2.clone() });
    }
    let step = plan(&c, "w1", drain.clone()).steps.remove(0);
    assert_eq!(step.task_summary, "2 tasks stop and their replacements fail");
    let warnings = skep::triage::blast_radius(&c.store(), &c.nodes[3]).warnings();
    let expected = "api: replacement tasks will fail like the last one: No such image: api:2";
    assert_eq!(warnings, [expected]);
    // No warning is given for an engine restart, a single failure next to running tasks of the same
    // spec, or a task that failed after running for a while.
    let last = c.tasks.len() - 1;
    for (err, age, has_running_sibling) in [
        ("No such container: api.3.6n2w07hobtl0r8lfqm2yu2767", 5, false),
        ("task: non-zero exit (3)", 5, true),
        ("task: non-zero exit (3)", 90, false),
    ] {
        let mut single_failure = c.clone();
        let failed = &mut single_failure.tasks[last];
        failed.state = TaskState::Failed;
        failed.err = err.into();
        failed.exit_code = Some(3);
        failed.created = Some(ago(100 + age));
        failed.since = Some(ago(100));
        if has_running_sibling {
            std::sync::Arc::make_mut(&mut single_failure.tasks[last - 1].spec).template = 2;
            single_failure.tasks[last - 1].since = Some(ago(2));
        }
        let step = plan(&single_failure, "w1", drain.clone()).steps.remove(0);
        assert!(step.task_summary.ends_with("move to other nodes"), "{err}: {}", step.task_summary);
    }
    // No warning is given if the slot failed once and has been running since.
    let mut recovered = c.clone();
    recovered.tasks.push(skep::cluster::Task {
        id: "runs-since".into(),
        state: TaskState::Running,
        desired: TaskState::Running,
        since: Some(ago(60)),
        ..recovered.tasks.last().unwrap().clone()
    });
    let step = plan(&recovered, "w1", drain).steps.remove(0);
    assert_eq!(step.task_summary, "2 tasks move to other nodes");
}

#[test]
fn promotion_warns_about_a_down_node_and_an_even_manager_count() {
    let plan = plan(
        &three_manager_cluster().down("w1", "heartbeat failure"),
        "w1",
        NodeChange::Role(Role::Manager),
    );
    assert!(warns!(plan, UnreachableManager, "is down"), "{plan:?}");
    assert!(warns!(plan, EvenManagerCount, "4 managers"), "{plan:?}");
    assert_eq!(plan.confirm, ConfirmMode::Type("w1".into()));
}
