//! Tests for the warnings, rejections and confirmations of service plans.

use serde_json::json;
use skep::{
    action::{
        plan::{
            ApprovalError, Change, ConfirmMode, Confirmation, Document, Plan, Refusal, ScaleTo,
            Skipped, Warning,
        },
        spec::ImageError,
    },
    cluster::{
        Mode, NodeState, PublishMode, TaskState, UpdateState, grant::ClusterNo,
        spec::template_fingerprint,
    },
    commands::write_grant,
};

use crate::{
    cluster_fixture::{Cluster, cluster},
    expected_warning::{expected, warns},
};

/// Returns the risks that a plan warns about, most severe first.
pub fn risks(plan: &Plan) -> Vec<Warning> {
    plan.warnings.clone()
}

fn document(name: &str, replicas: u64) -> Document {
    Document::from_service(&json!({
        "ID": format!("id-of-{name}"), "Version": { "Index": 7 },
        "Spec": { "Name": name, "TaskTemplate": {
            "ContainerSpec": { "Image": "api:1" },
            "Placement": { "MaxReplicas": 1, "Constraints": ["node.role==worker"] } },
            "Mode": { "Replicated": { "Replicas": replicas } } },
    }))
    .unwrap()
}

fn swarm() -> Cluster {
    cluster().manager("m1").node("n2").node("n3").service("web", 2)
}

fn plan(change: Change, cluster: &Cluster) -> Plan {
    Plan::new(ClusterNo(0), &[document("web", 2)], &change, &cluster.store())
}

#[test]
fn scale_warns_when_replicas_exceed_the_placement_limit() {
    let plan = plan(Change::Scale(ScaleTo::Exactly(5)), &swarm());
    let message = "the limit is 1 per node, with 2 eligible nodes";
    assert!(
        warns!(plan, Unschedulable, "Only 2", format!("run: {message}.")),
        "{:?}",
        plan.warnings
    );
    assert_eq!(plan.title, "scale web 2 → 5");
}

#[test]
fn scale_summary_separates_starting_from_pending_replicas() {
    let swarm = || swarm().node("n4");
    let impact = |document: &Document, c: &Cluster, to| {
        let change = Change::Scale(ScaleTo::Exactly(to));
        let plan = Plan::new(ClusterNo(0), std::slice::from_ref(document), &change, &c.store());
        plan.steps[0].task_summary.split("; existing tasks run on").next().unwrap().to_owned()
    };
    let mut document = document("web", 2);
    assert_eq!(impact(&document, &swarm(), 3), "1 replica starts");
    assert_eq!(impact(&document, &swarm(), 4), "1 replica starts, 1 stays pending");
    assert_eq!(impact(&document, &swarm(), 5), "1 replica starts, 2 stay pending");
    assert_eq!(impact(&document, &self::swarm(), 5), "3 replicas stay pending");
    document.spec["TaskTemplate"]["Placement"]["MaxReplicas"] = 0.into();
    assert_eq!(impact(&document, &swarm(), 5), "3 replicas start");
    document.spec["EndpointSpec"] = json!({ "Ports": [
        { "PublishMode": "host", "PublishedPort": 80, "TargetPort": 80 }] });
    assert_eq!(impact(&document, &swarm(), 5), "1 replica starts, 2 stay pending");
    document.spec["EndpointSpec"] = json!({});
    document.spec["TaskTemplate"]["Resources"]["Reservations"]["MemoryBytes"] =
        (1_u64 << 50).into();
    assert_eq!(impact(&document, &swarm(), 5), "3 replicas stay pending");
}

/// The nodes go down while the user reads the plan. A warning whose numbers merely change does not
/// make the plan outdated.
#[test]
fn scale_plan_is_outdated_when_capacity_is_lost() {
    let to = |replicas| Change::Scale(ScaleTo::Exactly(replicas));
    let shown = plan(to(3), &swarm().node("n4"));
    assert!(shown.warnings.is_empty(), "{:?}", shown.warnings);
    let mut lost = swarm().node("n4");
    lost.nodes.iter_mut().skip(1).for_each(|node| node.state = NodeState::Down);
    assert!(shown.is_outdated_by(&plan(to(3), &lost)));
    assert!(!shown.is_outdated_by(&plan(to(3), &swarm().node("n4").node("n5"))));

    let shown = plan(to(9), &swarm().node("n4"));
    let fewer = plan(to(9), &swarm());
    assert_ne!(shown.warnings, fewer.warnings);
    assert!(!shown.is_outdated_by(&fewer), "{:?}", fewer.warnings);
}

#[test]
fn plan_is_outdated_when_pending_tasks_start_running() {
    let mut waiting = swarm();
    for task in &mut waiting.tasks {
        task.state = TaskState::Pending;
        task.node = None;
    }
    let shown = plan(Change::Force, &waiting);
    assert!(
        shown.is_outdated_by(&plan(Change::Force, &swarm())),
        "{:?}",
        shown.steps[0].task_summary
    );
    assert!(!shown.is_outdated_by(&plan(Change::Force, &waiting)));
}

/// All nodes are unknown for a few seconds after a leader change.
#[test]
fn nodes_in_unknown_state_cause_no_warning() {
    let warned = |state: NodeState| {
        let mut swarm = swarm();
        swarm.nodes.iter_mut().for_each(|node| node.state = state.clone());
        let plan = plan(Change::Scale(ScaleTo::Exactly(1)), &swarm);
        warns!(plan, Unschedulable, "no node is ready and active")
            || warns!(plan, Unschedulable, "no active node matches")
    };
    assert!(warned(NodeState::Down) && !warned(NodeState::Unknown));
}

#[test]
fn scale_to_zero_and_bulk_changes_require_typed_confirmation() {
    let zero = plan(Change::Scale(ScaleTo::Exactly(0)), &swarm());
    assert_eq!(zero.confirm, ConfirmMode::Type("web".into()));
    let two = [document("web", 2), document("api", 2)];
    let set = Plan::new(ClusterNo(0), &two, &Change::Force, &swarm().store());
    assert_eq!(set.confirm, ConfirmMode::Type("2 services".into()));
    let grant = write_grant(ClusterNo(0), false, false).unwrap();
    let error = set.clone().approve(&grant, &Confirmation::Yes).unwrap_err();
    assert_eq!(error, ApprovalError::NotConfirmed);
    for typed in ["", "web", "2", "3 services", "2 service"] {
        let error = set.clone().approve(&grant, &Confirmation::Typed(typed.into())).unwrap_err();
        assert_eq!(error, ApprovalError::NotConfirmed, "{typed:?}");
    }
    assert!(set.approve(&grant, &Confirmation::Typed(" 2 services ".into())).is_ok());
}

/// This covers returning to an image that was just rejected, and starting more tasks of
/// a failing spec.
#[test]
fn plan_warns_before_repeating_a_recent_failure() {
    let mut c = swarm().update(UpdateState::Paused, "update paused");
    c.tasks.clear();
    let c = c.task(1, TaskState::Rejected, "No such image: api:9", 30);
    let mut on_nine = c.clone();
    std::sync::Arc::make_mut(&mut on_nine.tasks[0].spec).image = "api:9".into();
    let to_nine = plan(Change::Image("api:9".into()), &on_nine);
    let error = "No such image: api:9";
    let expected = expected!(ImageFailedBefore, "used api:9", error);
    assert!(expected.is_in(&risks(&to_nine)), "{:?}", to_nine.warnings);
    assert_eq!(to_nine.confirm, ConfirmMode::Type("web".into()));
    for change in [Change::Force, Change::Scale(ScaleTo::Exactly(3))] {
        let plan = plan(change, &c);
        let fails = expected!(NewTasksFail, "web will fail", error);
        assert!(fails.is_in(&risks(&plan)), "{:?}", plan.warnings);
    }
    let scale_down = plan(Change::Scale(ScaleTo::Exactly(1)), &swarm());
    assert!(!warns!(scale_down, NewTasksFail), "{:?}", scale_down.warnings);
}

/// `docker service scale` keeps running replicas, as long as they stay evenly spread across nodes.
#[test]
fn scale_down_counts_the_running_tasks_it_stops() {
    let swarm = |nodes: &[usize], pending: u64| {
        let mut c = cluster().manager("m1").node("n2").node("n3").node("n4");
        c = c.service("web", nodes.len() as u64);
        for (task, node) in c.tasks.iter_mut().zip(nodes) {
            task.node = Some(c.nodes[*node].id.clone());
        }
        let all = nodes.len() as u64 + pending;
        for slot in nodes.len() as u64 + 1..=all {
            c = c.task(slot, TaskState::Pending, "no suitable node", 60);
            c.tasks.last_mut().unwrap().node = None;
        }
        c.last().mode = Mode::Replicated(all);
        (c, document("web", all))
    };
    let impact = |(c, document): (Cluster, Document), change: Change| {
        let plan = Plan::new(ClusterNo(0), &[document], &change, &c.store());
        plan.steps[0].task_summary.split("; existing tasks run on").next().unwrap().to_owned()
    };
    let to = |replicas| Change::Scale(ScaleTo::Exactly(replicas));
    let four = || swarm(&[0, 1, 2, 3], 2);
    assert_eq!(impact(four(), to(4)), "2 replicas are removed: no running task stops");
    assert_eq!(impact(four(), to(3)), "3 replicas are removed: 1 running task stops");
    assert_eq!(impact(swarm(&[0, 1, 2], 1), to(3)), "1 replica is removed: no running task stops");
    assert_eq!(impact(swarm(&[0, 1, 2], 0), to(2)), "1 of 3 replicas stops");
    // A task that is still starting is kept if it is the only one on its node.
    let (mut c, document) = swarm(&[0, 0, 1], 0);
    c.tasks[2].state = TaskState::Preparing;
    assert_eq!(impact((c, document), to(2)), "1 of 3 replicas stops");
    // Restore a spec with a different image and fewer replicas.
    let (c, document) = swarm(&[0, 1, 2, 3, 0, 1], 1);
    let mut earlier = document.spec.clone();
    earlier["Mode"]["Replicated"]["Replicas"] = 4.into();
    earlier["TaskTemplate"]["ContainerSpec"]["Image"] = "api:0".into();
    earlier["TaskTemplate"]["Placement"]["MaxReplicas"] = 0.into();
    let text = impact((c, document), Change::Spec(Box::new(earlier)));
    assert!(text.starts_with("4 running tasks are replaced"), "{text}");
    assert!(
        text.ends_with("; 3 replicas are removed: 2 running tasks stop")
            && !text.contains("start;"),
        "{text}"
    );
}

/// The tasks fail because of a mount that the rollback removes, so keeping the image is safe.
#[test]
fn rollback_does_not_blame_the_image_for_a_failing_mount() {
    let mut c = swarm();
    c.last().template = 2;
    c.last().previous_template = Some(1);
    let mut c = c.task(1, TaskState::Rejected, "bind source path does not exist: /srv/queue", 30);
    for task in &mut c.tasks {
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        spec.image = "api:1".into();
        spec.mounts = Default::default();
    }
    let mut document = document("web", 2);
    document.previous = Some(document.spec.clone());
    document.spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{ "Type": "bind", "Source": "/srv/queue", "Target": "/queue" }]);
    let roll_back = |template: u64| {
        let mut c = c.clone();
        std::sync::Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = template;
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &Change::Rollback, &c.store());
        let blames = warns!(plan, RollbackKeepsFailingImage, "image api:1, whose");
        (plan.confirm, blames)
    };
    assert_eq!(roll_back(2), (ConfirmMode::Yes, false));
    assert_eq!(
        roll_back(1),
        (ConfirmMode::Type("web".into()), true),
        "a task with the same spec failed"
    );
}

#[test]
fn replicas_that_fit_exactly_cause_no_warning() {
    let mut document = document("web", 2);
    document.spec["TaskTemplate"]["Placement"] = json!({});
    document.spec["TaskTemplate"]["Resources"] =
        json!({ "Reservations": { "MemoryBytes": 1 << 30 } });
    document.spec["EndpointSpec"] = json!({ "Ports": [
        { "PublishMode": "host", "PublishedPort": 80, "TargetPort": 80 }] });
    let mut c = swarm();
    c.last().reserved.memory = 1 << 30;
    for node in &mut c.nodes {
        node.memory = 2 << 30;
        node.nano_cpus = 64_000_000_000;
    }
    for task in &mut c.tasks {
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        spec.reserved.memory = 1 << 30;
        spec.reserved.nano_cpus = 0;
    }
    let warned = |replicas| {
        let change = Change::Scale(ScaleTo::Exactly(replicas));
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &change, &c.store());
        (
            warns!(plan, Unschedulable, "host port 80"),
            warns!(plan, Unschedulable, "unreserved") || warns!(plan, Unschedulable, "to reserve"),
        )
    };
    assert_eq!(warned(3), (false, false), "3 nodes with 6 GiB in total, 2 GiB reserved");
    assert!(warned(4).0);
    assert_eq!((warned(6).1, warned(7).1), (false, true));
}

/// Ingress ports and automatically assigned host-mode ports can't conflict on a node.
#[test]
fn only_fixed_host_ports_limit_replicas() {
    let warned = |mode: &str, published: u32| {
        let mut document = document("web", 2);
        document.spec["EndpointSpec"] = json!({ "Ports": [
            { "PublishMode": mode, "PublishedPort": published, "TargetPort": 80 }] });
        let change = Change::Scale(ScaleTo::Exactly(9));
        let plan = Plan::new(ClusterNo(0), &[document], &change, &swarm().store());
        warns!(plan, Unschedulable, "host port")
    };
    assert!(warned("host", 80));
    assert!(!warned("host", 0) && !warned("ingress", 80));
}

#[test]
fn image_update_warns_about_running_update_and_missing_digest() {
    let busy = swarm().update(UpdateState::Updating, "update in progress");
    let plan = plan(Change::Image("api:2".into()), &busy);
    assert!(warns!(plan, UpdateInProgress, "the update"), "{:?}", plan.warnings);
    assert!(warns!(plan, ImageNotPinned), "{:?}", plan.warnings);
}

#[test]
fn invalid_changes_are_rejected() {
    let refused =
        |change: Change| plan(change, &swarm()).skipped.pop().map(|skipped| skipped.reason);
    let scale = |to| refused(Change::Scale(to));
    assert!(matches!(refused(Change::Rollback), Some(Refusal::NoPreviousSpec(_))));
    assert!(matches!(scale(ScaleTo::Exactly(2)), Some(Refusal::NoEffect(_))));
    assert_eq!(scale(ScaleTo::By(-3)), Some(Refusal::NegativeReplicas { current: 2, delta: -3 }));
    assert_eq!(scale(ScaleTo::By(999_999)), Some(Refusal::TooManyReplicas(1_000_001)));
    assert_eq!(scale(ScaleTo::By(999_998)), None);
    for (image, error) in [
        ("Bad Name".into(), ImageError::InvalidCharacter(' ')),
        ("API:1".into(), ImageError::Uppercase("API:1".into())),
        ("a".repeat(1 << 20), ImageError::TooLong),
    ] {
        assert_eq!(refused(Change::Image(image)), Some(error.into()));
    }
    let mut global = document("web", 2);
    global.spec["Mode"] = json!({ "Global": {} });
    let mut store = swarm();
    store.last().mode = Mode::Global;
    let plan =
        Plan::new(ClusterNo(0), &[global], &Change::Scale(ScaleTo::Exactly(3)), &store.store());
    assert!(plan.is_empty() && plan.skipped[0].reason == Refusal::NotScalable);
}

/// The engine would reject the update only after confirmation. It accepts a rollback to the port,
/// but then no task starts.
#[test]
fn port_published_by_another_service_is_rejected() {
    let swarm = cluster().manager("m1").service("web", 2).port(8081).service("p2", 2).port(8080);
    let with_port = |port: u16| {
        let mut document = document("p2", 2);
        document.spec["EndpointSpec"] =
            json!({ "Ports": [{ "PublishedPort": port, "TargetPort": 80 }] });
        document
    };
    let current = Document { previous: Some(with_port(8081).spec), ..with_port(8080) };
    let plan_for = |change: Change| {
        Plan::new(ClusterNo(0), std::slice::from_ref(&current), &change, &swarm.store())
    };
    let edit = |port| plan_for(Change::Spec(Box::new(with_port(port).spec)));
    let reason = Refusal::PortsInUse(vec![("8081".into(), "web".into())]);
    let expected = [Skipped { target: current.target.clone(), name: "p2".into(), reason }];
    assert_eq!(edit(8081).skipped, expected);
    assert_eq!(plan_for(Change::Rollback).skipped, expected);
    assert_eq!(edit(8082).skipped, []);
    // When both services roll back together, web releases the port.
    let web = Document {
        name: "web".into(),
        target: document("web", 2).target,
        previous: Some(with_port(8080).spec),
        ..with_port(8081)
    };
    let both = Plan::new(ClusterNo(0), &[current.clone(), web], &Change::Rollback, &swarm.store());
    assert_eq!((both.steps.len(), both.skipped.len()), (2, 0), "{:?}", both.skipped);
}

#[test]
fn invalid_replica_counts_fail_to_parse() {
    for text in ["", "+", "-", "three", "1.5", "99999999999999999999", "2000000", "--1", "+-1"] {
        assert!(ScaleTo::parse(text).is_err(), "{text:?}");
    }
    assert_eq!(ScaleTo::parse(" 5 "), Ok(ScaleTo::Exactly(5)));
    assert_eq!(ScaleTo::parse("-2"), Ok(ScaleTo::By(-2)));
}

#[test]
fn read_only_has_no_grant() {
    assert!(write_grant(ClusterNo(0), true, false).is_none());
    assert!(write_grant(ClusterNo(0), true, true).is_none());
}

/// A grant for a writable cluster must not authorize changes to a production cluster.
#[test]
fn grant_approves_only_plans_for_its_own_cluster() {
    let plan = || plan(Change::Scale(ScaleTo::Exactly(3)), &swarm());
    let other = write_grant(ClusterNo(1), false, false).unwrap();
    let error = plan().approve(&other, &Confirmation::Yes).unwrap_err();
    assert_eq!(error, ApprovalError::WrongCluster);
    let ours = write_grant(ClusterNo(0), false, false).unwrap();
    assert_eq!(plan().approve(&ours, &Confirmation::Yes).unwrap().plan().cluster(), ClusterNo(0));
    let production = write_grant(ClusterNo(0), false, true).unwrap();
    let error = plan().approve(&production, &Confirmation::Yes).unwrap_err();
    assert_eq!(error, ApprovalError::NotConfirmed);
}

const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

#[test]
fn changing_the_tag_drops_the_old_digest() {
    let mut document = document("web", 2);
    document.spec["TaskTemplate"]["ContainerSpec"]["Image"] = format!("api:1@{DIGEST}").into();
    let mut edited = document.spec.clone();
    edited["TaskTemplate"]["ContainerSpec"]["Image"] = format!("api:2@{DIGEST}").into();
    for change in [Change::Image(format!("api:2@{DIGEST}")), Change::Spec(Box::new(edited))] {
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &change, &swarm().store());
        let step = &plan.steps[0];
        assert_eq!(step.after["TaskTemplate"]["ContainerSpec"]["Image"], "api:2");
        assert_eq!(step.command, "docker service update --no-resolve-image --image api:2 web");
        assert!(warns!(plan, OldDigestDropped), "{:?}", plan.warnings);
        assert!(warns!(plan, ImageNotPinned), "{:?}", plan.warnings);
    }
    let short = Change::Image("api:2@sha256:0123".into());
    let refused = Plan::new(ClusterNo(0), &[document], &short, &swarm().store());
    assert!(
        refused.is_empty()
            && matches!(
                refused.skipped[0].reason,
                Refusal::InvalidImage(ImageError::InvalidDigest(_))
            )
    );
}

/// Returns a service whose tasks hold a host port, a large reservation, or every allowed placement.
fn service_holding(resource: &str) -> (Cluster, Document) {
    let mut cluster = swarm();
    let mut document = document("web", 2);
    document.spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role==worker"] });
    document.spec["UpdateConfig"] = json!({ "Order": "start-first" });
    for (task, node) in cluster.tasks.iter_mut().zip([1, 2]) {
        task.node = Some(cluster.nodes[node].id.clone());
    }
    match resource {
        "port" => {
            cluster = cluster.port(8080);
            cluster.last().ports[0].mode = PublishMode::Host;
            document.spec["EndpointSpec"] = json!({ "Ports": [
                { "PublishMode": "host", "PublishedPort": 8080, "TargetPort": 80 }] });
        }
        "reservation" => {
            document.spec["TaskTemplate"]["Resources"]["Reservations"]["NanoCPUs"] =
                2_500_000_000_u64.into();
            for task in &mut cluster.tasks {
                std::sync::Arc::make_mut(&mut task.spec).reserved.nano_cpus = 2_500_000_000;
            }
        }
        "place" => document.spec["TaskTemplate"]["Placement"]["MaxReplicas"] = 1.into(),
        _ => {}
    }
    (cluster, document)
}

#[test]
fn start_first_update_warns_when_old_tasks_block_new_ones() {
    let warns_of_deadlock = |cluster: &Cluster, document: &Document| {
        let plan = Plan::new(
            ClusterNo(0),
            std::slice::from_ref(document),
            &Change::Force,
            &cluster.store(),
        );
        warns!(plan, StartFirstBlocked)
    };
    for resource in ["port", "reservation", "place"] {
        let (mut cluster, mut document) = service_holding(resource);
        assert!(warns_of_deadlock(&cluster, &document), "{resource}");
        // The update can proceed with a spare node, or if the old task stops first.
        let more = cluster.clone().node("n4");
        assert!(!warns_of_deadlock(&more, &document), "{resource}, a free node");
        cluster.last().mode = Mode::Global;
        let global = cluster.node("n4");
        assert!(
            warns_of_deadlock(&global, &document),
            "{resource}: a global task can't move to another node"
        );
        document.spec["UpdateConfig"]["Order"] = "stop-first".into();
        assert!(!warns_of_deadlock(&global, &document), "{resource}, stop-first");
    }
    let (cluster, document) = service_holding("nothing");
    assert!(!warns_of_deadlock(&cluster, &document));
}

/// The engine waits indefinitely for whichever task can't be scheduled.
#[test]
fn update_warns_it_cannot_finish_when_replicas_exceed_capacity() {
    let mut c = swarm().task(3, TaskState::Pending, "no suitable node (max replicas per node)", 60);
    c.last().mode = Mode::Replicated(3);
    for (task, node) in c.tasks.iter_mut().zip([Some(1), Some(2), None]) {
        task.node = node.map(|at: usize| c.nodes[at].id.clone());
    }
    let plan_for = |c: &Cluster, document: &Document, change: &Change| {
        Plan::new(ClusterNo(0), std::slice::from_ref(document), change, &c.store())
    };
    let three = document("web", 3);
    let stalls = |plan: &Plan| warns!(plan, UpdateCannotFinish);
    let two_fit = |desired, outlook| {
        expected!(
            UpdateCannotFinish,
            format!("update {outlook} finish"),
            format!("2 of {desired} tasks"),
            "Scale to 2"
        )
    };
    let plan = plan_for(&c, &three, &Change::Force);
    let impact = &plan.steps[0].task_summary;
    assert!(two_fit(3, "can't").is_in(&risks(&plan)), "{:?}", plan.warnings);
    assert!(impact.starts_with("up to 2 running tasks are replaced, 1 at a time"), "{impact}");
    assert!(!impact.contains("start;") && !impact.contains("starts"), "{impact}");

    let plan = plan_for(&c.clone().node("n4"), &three, &Change::Force);
    assert!(!stalls(&plan) && plan.steps[0].task_summary.contains("; 1 task starts"), "{plan:?}");

    // A replica that the same write adds may take the capacity that a replaced task frees.
    let mut more = document("web", 2).spec;
    more["Mode"]["Replicated"]["Replicas"] = 3.into();
    more["TaskTemplate"]["ForceUpdate"] = 1.into();
    let plan = plan_for(&swarm(), &document("web", 2), &Change::Spec(Box::new(more)));
    assert!(two_fit(3, "may not").is_in(&risks(&plan)), "{:?}", plan.warnings);

    let mut start_first = three.clone();
    start_first.spec["UpdateConfig"] = json!({ "Order": "start-first" });
    let plan = plan_for(&c, &start_first, &Change::Force);
    assert!(
        warns!(plan, StartFirstBlocked) && !warns!(plan, StartFirstBlocked, "Use stop-first"),
        "{:?}",
        plan.warnings
    );

    // A label change affects no task, and scaling down to the capacity lets the update finish.
    let mut label = three.spec.clone();
    label["Labels"] = json!({ "a": "b" });
    assert!(!stalls(&plan_for(&c, &three, &Change::Spec(Box::new(label)))));
    let mut updating = c.update(UpdateState::Updating, "update in progress");
    updating.last().template = 7;
    let scaled = |to| plan_for(&updating, &three, &Change::Scale(ScaleTo::Exactly(to)));
    assert!(two_fit(4, "can't").is_in(&risks(&scaled(4))) && !stalls(&scaled(2)));
}

/// The engine stops old tasks even if their replacements can't be scheduled.
#[test]
fn update_warns_when_new_tasks_are_unschedulable() {
    let (mut c, mut before) = service_holding("nothing");
    before.spec["UpdateConfig"] = json!({});
    c.nodes[1].generic = vec![("gpu".into(), 1)];
    let plan_of = |c: &Cluster, change: &dyn Fn(&mut serde_json::Value)| {
        let mut after = before.spec.clone();
        change(&mut after);
        let documents = std::slice::from_ref(&before);
        Plan::new(ClusterNo(0), documents, &Change::Spec(Box::new(after)), &c.store())
    };
    let reserve = |reservations: serde_json::Value| {
        move |spec: &mut serde_json::Value| {
            spec["TaskTemplate"]["Resources"]["Reservations"] = reservations.clone();
        }
    };
    let gpus = |n: u64| json!({ "GenericResources": [{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": n } }] });
    let memory = reserve(json!({ "MemoryBytes": 200_u64 << 30 }));
    let plan = plan_of(&c, &memory);
    let message = "New tasks will stay pending: no node has 200 GiB of memory to reserve (n";
    let is_expected = |text: String| {
        text.starts_with(message) && text.ends_with(" has the most, 8 GiB of memory).")
    };
    assert!(plan.warnings.iter().any(|w| is_expected(w.to_string())), "{:?}", plan.warnings);
    assert_eq!(
        plan.steps[0].task_summary,
        "1 running task stops and no replacement can start; 1 task keeps running"
    );
    assert_eq!(plan.confirm, ConfirmMode::Yes);
    let at_once = plan_of(&c, &|spec| {
        memory(spec);
        spec["UpdateConfig"]["Parallelism"] = 0.into();
    });
    assert_eq!(at_once.confirm, ConfirmMode::Type("web".into()), "no task keeps running");
    let start_first = plan_of(&c, &|spec| {
        memory(spec);
        spec["UpdateConfig"]["Order"] = "start-first".into();
    });
    assert_eq!(start_first.steps[0].task_summary, "no task can be replaced; 2 tasks keep running");
    let excluded = plan_of(&c, &|spec| {
        spec["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.labels.zone==none"]);
        spec["UpdateConfig"]["Order"] = "start-first".into();
    });
    assert_eq!(
        excluded.steps[0].task_summary,
        "no task can be replaced; 2 tasks may stop when Swarm rechecks the constraints"
    );

    // The tasks of a global service do not wait for each other.
    let mut global = c.clone();
    global.last().mode = Mode::Global;
    let mut document = before.clone();
    document.spec["Mode"] = json!({ "Global": {} });
    let mut after = document.spec.clone();
    after["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.hostname==n9"] });
    let change = Change::Spec(Box::new(after));
    let nowhere = Plan::new(ClusterNo(0), &[document], &change, &global.store());
    assert_eq!(nowhere.steps[0].task_summary, "2 running tasks stop and no replacement can start");

    let warned = |c: &Cluster, change: &dyn Fn(&mut serde_json::Value), message: &str| {
        let plan = plan_of(c, change);
        assert!(warns!(plan, Unschedulable, message), "{message}: {:?}", plan.warnings);
    };
    warned(&c, &reserve(json!({ "NanoCPUs": 8_000_000_000_u64 })), "no node has 8 CPU to reserve");
    warned(&c, &reserve(gpus(2)), "no node has 2 gpu to reserve (n2 has the most, 1 gpu)");
    warned(
        &c,
        &reserve(gpus(1)),
        "1 of 2 tasks can run: the nodes do not have enough unreserved gpu",
    );
    let windows = |spec: &mut serde_json::Value| {
        spec["TaskTemplate"]["Placement"]["Platforms"] = json!([{ "OS": "windows" }]);
    };
    warned(&c, &windows, "no eligible node has the image's platform (windows)");
    // Each node fails a different requirement.
    let both = |spec: &mut serde_json::Value| {
        reserve(gpus(1))(spec);
        spec["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.hostname==n3"]);
    };
    warned(&c, &both, "no node has 1 gpu to reserve.");

    // The reservations of the old tasks are released, but those of other services are not.
    c = c.service("other", 2);
    for (at, task) in c.tasks.iter_mut().enumerate() {
        task.node = Some(c.nodes[1 + at % 2].id.clone());
        std::sync::Arc::make_mut(&mut task.spec).reserved.memory = 4 << 30;
    }
    let fits = plan_of(&c, &reserve(json!({ "MemoryBytes": 4_u64 << 30 })));
    assert!(!warns!(fits, Unschedulable), "{:?}", fits.warnings);
    assert!(fits.steps[0].task_summary.starts_with("2 running tasks are replaced"));
    warned(&c, &reserve(json!({ "MemoryBytes": 5_u64 << 30 })), "has the most, 4 GiB");
    let label = plan_of(&c, &|spec| spec["Labels"] = json!({ "a": "b" }));
    assert!(label.warnings.is_empty(), "{:?}", label.warnings);
}

/// The only node without an old task is filled by another service.
#[test]
fn start_first_update_warns_when_no_node_has_spare_capacity() {
    let (c, document) = service_holding("reservation");
    let mut c = c.node("n4").service("other", 1);
    c.tasks[2].node = Some(c.nodes[3].id.clone());
    let mut plan = |cpus: u64| {
        std::sync::Arc::make_mut(&mut c.tasks[2].spec).reserved.nano_cpus = cpus * 1_000_000_000;
        Plan::new(ClusterNo(0), std::slice::from_ref(&document), &Change::Force, &c.store())
    };
    let full = plan(3);
    let message = "no node has 2.5 CPU to reserve";
    assert!(
        warns!(full, NoCapacityForStartFirst, format!("ones: {message}")),
        "{:?}",
        full.warnings
    );
    assert_eq!(full.steps[0].task_summary, "no task can be replaced; 2 tasks keep running");
    let free = plan(1);
    assert!(free.steps[0].task_summary.starts_with("2 running tasks are replaced"));
    assert!(
        !warns!(free, NoCapacityForStartFirst)
            && !warns!(free, Unschedulable)
            && !warns!(free, StartFirstBlocked),
        "{:?}",
        free.warnings
    );
}

#[test]
fn rollback_replaces_only_updated_tasks() {
    let mut cluster = cluster().manager("m1").node("n2").node("n3").service("web", 4);
    let mut document = document("web", 4);
    document.spec["TaskTemplate"]["Placement"]["MaxReplicas"] = 0.into();
    let mut previous = document.spec.clone();
    previous["TaskTemplate"]["ContainerSpec"]["Image"] = "api:0".into();
    previous["RollbackConfig"] = json!({ "Parallelism": 0 });
    for (slot, task) in cluster.tasks.iter_mut().enumerate() {
        let source_spec = if slot == 0 { &document.spec } else { &previous };
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        spec.template = template_fingerprint(source_spec).unwrap();
        spec.constraints = vec!["node.role==worker".into()];
    }
    document.previous = Some(previous);
    let impact = |document: &Document, change| {
        Plan::new(ClusterNo(0), std::slice::from_ref(document), &change, &cluster.store())
            .steps
            .remove(0)
            .task_summary
    };
    let text = impact(&document, Change::Rollback);
    assert!(text.starts_with("1 running task is replaced, all at once"), "{text}");
    assert!(
        impact(&document, Change::Image("api:0".into())).starts_with("1 running task is"),
        "an update to the previous image behaves like a rollback"
    );
    let other = impact(&document, Change::Image("api:2".into()));
    assert!(other.starts_with("4 running tasks are"), "{other}");
    // The service has been scaled since, so the previous spec also has the new image.
    let mut scaled = document.clone();
    scaled.spec["Mode"]["Replicated"]["Replicas"] = 5.into();
    scaled.previous = Some(document.spec);
    let text = impact(&scaled, Change::Image("api:0".into()));
    assert!(
        text.starts_with("1 running task is replaced") && text.contains("; 1 task starts"),
        "{text}"
    );
}

/// Specs that differ only in placement share a template, but their tasks may still have to move.
#[test]
fn rollback_to_another_constraint_moves_tasks() {
    let mut cluster = swarm();
    let mut document = document("web", 2);
    for task in &mut cluster.tasks {
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        spec.template = template_fingerprint(&document.spec).unwrap();
    }
    let back_to = |constraint: &str| {
        let mut previous = document.spec.clone();
        previous["TaskTemplate"]["Placement"] = json!({ "Constraints": [constraint] });
        document.previous = Some(previous);
        let swarm = cluster.store();
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &Change::Rollback, &swarm);
        plan.steps[0].task_summary.clone()
    };
    let mut back_to = back_to;
    assert!(back_to("node.hostname==n2").starts_with("2 running tasks are replaced"));
    assert!(back_to("node.hostname!=elsewhere").starts_with("no running task is replaced"));
}

/// The engine's rollback would revert the later write and keep the failing image.
#[test]
fn undo_preserves_later_changes_by_others() {
    let before = document("web", 2);
    let written = Change::Image("api:9".into()).apply(&before).unwrap();
    let mut current = Document { spec: written.clone(), ..before.clone() };
    current.spec["Labels"] = json!({ "hot": "fix" });
    let undo = Change::Undo(Box::new(written), Box::new(before.spec.clone()));
    let plan = Plan::new(ClusterNo(0), &[current], &undo, &swarm().store());
    let mut expected = before.spec;
    expected["Labels"] = json!({ "hot": "fix" });
    assert_eq!((&*plan.title, &plan.steps[0].after), ("roll back web", &expected));
}

#[test]
fn failure_is_only_a_possibility_while_the_latest_task_runs() {
    let mut c = swarm();
    c.tasks.clear();
    for age in [40, 33, 26] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    let plan = plan(Change::Force, &c.task(1, TaskState::Running, "", 20));
    assert!(warns!(plan, NewTasksFail, "will probably fail"), "{:?}", plan.warnings);
    assert!(!warns!(plan, NewTasksFail, "will fail"), "{:?}", plan.warnings);
}
