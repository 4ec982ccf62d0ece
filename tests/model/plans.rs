//! What a plan warns of, refuses, and asks to be typed.

use serde_json::json;
use skep::{
    action::plan::{Change, Confirm, Confirmation, Document, NotApproved, Plan, ScaleTo},
    cluster::{Mode, NodeState, PublishMode, TaskState, UpdateState, template_of},
    commands::permit,
    grant::ClusterNo,
};

use crate::cluster_fixture::Texts;
use crate::cluster_fixture::{Cluster, cluster};

fn document(name: &str, replicas: u64) -> Document {
    Document::read(&json!({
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
fn more_replicas_than_the_placement_allows() {
    let plan = plan(Change::Scale(ScaleTo::Exactly(5)), &swarm());
    assert!(
        plan.warnings.texts().iter().any(|w| w.contains("1 a node on 2 nodes is 2")),
        "{:?}",
        plan.warnings
    );
    assert_eq!(plan.title, "scale web 2 → 5");
}

/// As the warnings have it: what finds no place does not start.
#[test]
fn replicas_without_a_place_are_told_apart_from_those_that_start() {
    let swarm = || swarm().node("n4");
    let touches = |document: &Document, c: &Cluster, to| {
        let change = Change::Scale(ScaleTo::Exactly(to));
        let plan = Plan::new(ClusterNo(0), std::slice::from_ref(document), &change, &c.store());
        plan.steps[0].touches.split("; running on").next().unwrap().to_owned()
    };
    let mut document = document("web", 2);
    assert_eq!(touches(&document, &swarm(), 3), "1 replica starts");
    assert_eq!(touches(&document, &swarm(), 4), "1 replica starts, 1 stays pending");
    assert_eq!(touches(&document, &swarm(), 5), "1 replica starts, 2 stay pending");
    assert_eq!(touches(&document, &self::swarm(), 5), "3 replicas stay pending");
    document.spec["TaskTemplate"]["Placement"]["MaxReplicas"] = 0.into();
    assert_eq!(touches(&document, &swarm(), 5), "3 replicas start");
    document.spec["EndpointSpec"] = json!({ "Ports": [
        { "PublishMode": "host", "PublishedPort": 80, "TargetPort": 80 }] });
    assert_eq!(touches(&document, &swarm(), 5), "1 replica starts, 2 stay pending");
    document.spec["EndpointSpec"] = json!({});
    document.spec["TaskTemplate"]["Resources"]["Reservations"]["MemoryBytes"] =
        (1_u64 << 50).into();
    assert_eq!(touches(&document, &swarm(), 5), "3 replicas stay pending");
}

/// The nodes for them are lost while the plan is read. Figures move all the time, and say nothing new.
#[test]
fn a_scale_without_places_is_another_one_than_was_shown() {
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

/// They waited for a node when it was made.
#[test]
fn tasks_that_run_by_now_are_another_plan_to_replace() {
    let mut waiting = swarm();
    for task in &mut waiting.tasks {
        (task.state, task.node) = (TaskState::Pending, None);
    }
    let shown = plan(Change::Force, &waiting);
    assert!(shown.is_outdated_by(&plan(Change::Force, &swarm())), "{:?}", shown.steps[0].touches);
    assert!(!shown.is_outdated_by(&plan(Change::Force, &waiting)));
}

/// As all are for some seconds after a change of the leader.
#[test]
fn nodes_that_are_unknown_are_no_reason_to_warn() {
    let warned = |state: NodeState| {
        let mut swarm = swarm();
        swarm.nodes.iter_mut().for_each(|node| node.state = state.clone());
        let plan = plan(Change::Scale(ScaleTo::Exactly(1)), &swarm);
        plan.warnings.texts().iter().any(|w| w.contains("no node that is ready and active"))
    };
    assert!(warned(NodeState::Down) && !warned(NodeState::Unknown));
}

#[test]
fn zero_and_sets_must_be_typed() {
    let zero = plan(Change::Scale(ScaleTo::Exactly(0)), &swarm());
    assert_eq!(zero.confirm, Confirm::Type("web".into()));
    let two = [document("web", 2), document("api", 2)];
    let set = Plan::new(ClusterNo(0), &two, &Change::Force, &swarm().store());
    assert_eq!(set.confirm, Confirm::Type("2 services".into()));
    let grant = permit(ClusterNo(0), false, false).unwrap();
    let no = set.clone().approve(&grant, &Confirmation::Yes).unwrap_err();
    assert_eq!(no, NotApproved::Answer);
    for typed in ["", "web", "2", "3 services", "2 service"] {
        let no = set.clone().approve(&grant, &Confirmation::Typed(typed.into())).unwrap_err();
        assert_eq!(no, NotApproved::Answer, "{typed:?}");
    }
    assert!(set.approve(&grant, &Confirmation::Typed(" 2 services ".into())).is_ok());
}

/// An image that was rejected a moment ago is no way back, and more of the same fail as well.
#[test]
fn what_failed_last_is_told_before_it_is_done_again() {
    let mut c = swarm().update(UpdateState::Paused, "update paused");
    c.tasks.clear();
    let c = c.task(1, TaskState::Rejected, "No such image: api:9", 30);
    let mut on_nine = c.clone();
    std::sync::Arc::make_mut(&mut on_nine.tasks[0].spec).image = "api:9".into();
    let to_nine = plan(Change::Image("api:9".into()), &on_nine);
    let again = "its last task of api:9 failed: No such image: api:9";
    assert!(to_nine.warnings.texts().iter().any(|w| w == again), "{:?}", to_nine.warnings);
    assert_eq!(to_nine.confirm, Confirm::Type("web".into()));
    for change in [Change::Force, Change::Scale(ScaleTo::Exactly(3))] {
        let plan = plan(change, &c);
        let vain = "what starts will fail, as its last task did: No such image: api:9";
        assert!(plan.warnings.texts().iter().any(|w| w == vain), "{:?}", plan.warnings);
    }
    let less = plan(Change::Scale(ScaleTo::Exactly(1)), &swarm());
    assert!(less.warnings.texts().iter().all(|w| !w.contains("will fail")), "{:?}", less.warnings);
}

/// `docker service scale` keeps the replicas that run, where that leaves no node with more than others.
#[test]
fn a_scale_down_counts_the_running_tasks_that_it_stops() {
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
    let touches = |(c, document): (Cluster, Document), change: Change| {
        let plan = Plan::new(ClusterNo(0), &[document], &change, &c.store());
        plan.steps[0].touches.split("; running on").next().unwrap().to_owned()
    };
    let to = |replicas| Change::Scale(ScaleTo::Exactly(replicas));
    let four = || swarm(&[0, 1, 2, 3], 2);
    assert_eq!(touches(four(), to(4)), "2 replicas less: no running task ends");
    assert_eq!(touches(four(), to(3)), "3 replicas less: 1 running task ends");
    assert_eq!(touches(swarm(&[0, 1, 2], 1), to(3)), "1 replica less: no running task ends");
    assert_eq!(touches(swarm(&[0, 1, 2], 0), to(2)), "1 of 3 replicas stops");
    // One that only starts stays where it is the first on its node.
    let (mut c, document) = swarm(&[0, 0, 1], 0);
    c.tasks[2].state = TaskState::Preparing;
    assert_eq!(touches((c, document), to(2)), "1 of 3 replicas stops");
    // Back to a spec with another image and fewer replicas.
    let (c, document) = swarm(&[0, 1, 2, 3, 0, 1], 1);
    let mut earlier = document.spec.clone();
    earlier["Mode"]["Replicated"]["Replicas"] = 4.into();
    earlier["TaskTemplate"]["ContainerSpec"]["Image"] = "api:0".into();
    earlier["TaskTemplate"]["Placement"]["MaxReplicas"] = 0.into();
    let said = touches((c, document), Change::Spec(Box::new(earlier)));
    assert!(said.starts_with("4 running tasks are replaced"), "{said}");
    assert!(
        said.ends_with("; 3 replicas less: 2 running tasks end") && !said.contains("start;"),
        "{said}"
    );
}

/// The tasks fail for a mount that the rollback takes away: that it keeps the image is no risk.
#[test]
fn an_image_is_not_blamed_for_what_the_rollback_takes_away() {
    let mut c = swarm();
    (c.last().template, c.last().previous_template) = (2, Some(1));
    let mut c = c.task(1, TaskState::Rejected, "bind source path does not exist: /srv/queue", 30);
    for task in &mut c.tasks {
        std::sync::Arc::make_mut(&mut task.spec).image = "api:1".into();
    }
    let mut document = document("web", 2);
    document.previous = Some(document.spec.clone());
    document.spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{ "Type": "bind", "Source": "/srv/queue", "Target": "/queue" }]);
    let back = |template: u64| {
        let mut c = c.clone();
        std::sync::Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = template;
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &Change::Rollback, &c.store());
        (plan.confirm, plan.warnings.texts().iter().any(|w| w.starts_with("the image stays api:1")))
    };
    assert_eq!(back(2), (Confirm::Yes, false));
    assert_eq!(back(1), (Confirm::Type("web".into()), true), "a task of the very same spec failed");
}

/// Exactly as many as there is room for is no reason to warn.
#[test]
fn what_fits_exactly_is_not_warned_of() {
    let mut document = document("web", 2);
    document.spec["TaskTemplate"]["Placement"] = json!({});
    document.spec["TaskTemplate"]["Resources"] =
        json!({ "Reservations": { "MemoryBytes": 1 << 30 } });
    document.spec["EndpointSpec"] = json!({ "Ports": [
        { "PublishMode": "host", "PublishedPort": 80, "TargetPort": 80 }] });
    let mut c = swarm();
    c.last().reserved.memory = 1 << 30;
    for node in &mut c.nodes {
        (node.memory, node.nano_cpus) = (2 << 30, 64_000_000_000);
    }
    for task in &mut c.tasks {
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        (spec.reserved.memory, spec.reserved.nano_cpus) = (1 << 30, 0);
    }
    let warned = |replicas| {
        let change = Change::Scale(ScaleTo::Exactly(replicas));
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &change, &c.store());
        let about = |what: &str| plan.warnings.texts().iter().any(|w| w.contains(what));
        (about("a host-mode port fits once a node"), about("reservations leave room"))
    };
    assert_eq!(warned(3), (false, false), "3 nodes, and 6 GiB, of which 2 are reserved");
    assert!(warned(4).0);
    assert_eq!((warned(6).1, warned(7).1), (false, true));
}

/// Ports of the routing mesh, and host-mode ports that the engine chooses, take nothing from a node.
#[test]
fn only_a_fixed_port_of_the_node_limits_replicas() {
    let warned = |mode: &str, published: u32| {
        let mut document = document("web", 2);
        document.spec["EndpointSpec"] = json!({ "Ports": [
            { "PublishMode": mode, "PublishedPort": published, "TargetPort": 80 }] });
        let change = Change::Scale(ScaleTo::Exactly(9));
        let plan = Plan::new(ClusterNo(0), &[document], &change, &swarm().store());
        plan.warnings.texts().iter().any(|w| w.contains("a host-mode port fits once a node"))
    };
    assert!(warned("host", 80));
    assert!(!warned("host", 0) && !warned("ingress", 80));
}

#[test]
fn an_update_under_way_and_a_tag_without_digest_are_told() {
    let busy = swarm().update(UpdateState::Updating, "update in progress");
    let plan = plan(Change::Image("api:2".into()), &busy);
    let all = plan.warnings.texts().join("\n");
    assert!(all.contains("already running") && all.contains("no digest"), "{all}");
}

#[test]
fn what_cannot_be_done_is_refused() {
    let refused = |change: Change| plan(change, &swarm()).refused.join(";");
    assert!(refused(Change::Rollback).contains("no previous spec"));
    assert!(refused(Change::Scale(ScaleTo::Exactly(2))).contains("already at 2"));
    assert!(refused(Change::Scale(ScaleTo::By(-3))).contains("below zero"));
    assert!(refused(Change::Scale(ScaleTo::By(999_999))).contains("too many"));
    assert_eq!(refused(Change::Scale(ScaleTo::By(999_998))), "");
    assert!(refused(Change::Image("Bad Name".into())).contains("can't hold"));
    assert!(refused(Change::Image("API:1".into())).contains("lower case"));
    assert!(refused(Change::Image("a".repeat(1 << 20))).contains("at most 255"));
    let mut global = document("web", 2);
    global.spec["Mode"] = json!({ "Global": {} });
    let mut store = swarm();
    store.last().mode = Mode::Global;
    let plan =
        Plan::new(ClusterNo(0), &[global], &Change::Scale(ScaleTo::Exactly(3)), &store.store());
    assert!(plan.is_empty() && plan.refused[0].contains("scale can only be used with replicated"));
}

/// The engine refuses it after the answer; a rollback to it is taken, and no task starts.
#[test]
fn a_port_that_another_service_publishes_is_refused() {
    let swarm = cluster().manager("m1").service("web", 2).port(8081).service("p2", 2).port(8080);
    let with_port = |port: u16| {
        let mut document = document("p2", 2);
        document.spec["EndpointSpec"] =
            json!({ "Ports": [{ "PublishedPort": port, "TargetPort": 80 }] });
        document
    };
    let now = Document { previous: Some(with_port(8081).spec), ..with_port(8080) };
    let of = |change: Change| {
        Plan::new(ClusterNo(0), std::slice::from_ref(&now), &change, &swarm.store())
    };
    let edit = |port| of(Change::Spec(Box::new(with_port(port).spec)));
    let said = ["p2: port 8081 is already published by web"];
    assert_eq!(edit(8081).refused, said);
    assert_eq!(of(Change::Rollback).refused, said);
    assert_eq!(edit(8082).refused, [""; 0]);
    // Both go back together, and web gives it up.
    let web = Document {
        name: "web".into(),
        target: document("web", 2).target,
        previous: Some(with_port(8080).spec),
        ..with_port(8081)
    };
    let both = Plan::new(ClusterNo(0), &[now.clone(), web], &Change::Rollback, &swarm.store());
    assert_eq!((both.steps.len(), both.refused.len()), (2, 0), "{:?}", both.refused);
}

#[test]
fn numbers_out_of_range_are_told() {
    for text in ["", "+", "-", "three", "1.5", "99999999999999999999", "2000000", "--1", "+-1"] {
        assert!(ScaleTo::parse(text).is_err(), "{text:?}");
    }
    assert_eq!(ScaleTo::parse(" 5 "), Ok(ScaleTo::Exactly(5)));
    assert_eq!(ScaleTo::parse("-2"), Ok(ScaleTo::By(-2)));
}

#[test]
fn read_only_has_no_grant() {
    assert!(permit(ClusterNo(0), true, false).is_none());
    assert!(permit(ClusterNo(0), true, true).is_none());
}

/// With one cluster writable and another in production, the grant of the first is worth nothing there.
#[test]
fn a_grant_approves_plans_of_its_own_cluster_only() {
    let plan = || plan(Change::Scale(ScaleTo::Exactly(3)), &swarm());
    let other = permit(ClusterNo(1), false, false).unwrap();
    let no = plan().approve(&other, &Confirmation::Yes).unwrap_err();
    assert_eq!(no, NotApproved::OtherCluster);
    let ours = permit(ClusterNo(0), false, false).unwrap();
    assert_eq!(plan().approve(&ours, &Confirmation::Yes).unwrap().plan().cluster(), ClusterNo(0));
    let production = permit(ClusterNo(0), false, true).unwrap();
    let no = plan().approve(&production, &Confirmation::Yes).unwrap_err();
    assert_eq!(no, NotApproved::Answer);
}

const SUM: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

#[test]
fn the_digest_of_the_old_tag_goes_with_it() {
    let mut document = document("web", 2);
    document.spec["TaskTemplate"]["ContainerSpec"]["Image"] = format!("api:1@{SUM}").into();
    let mut edited = document.spec.clone();
    edited["TaskTemplate"]["ContainerSpec"]["Image"] = format!("api:2@{SUM}").into();
    for change in [Change::Image(format!("api:2@{SUM}")), Change::Spec(Box::new(edited))] {
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &change, &swarm().store());
        let step = &plan.steps[0];
        assert_eq!(step.after["TaskTemplate"]["ContainerSpec"]["Image"], "api:2");
        assert_eq!(step.command, "docker service update --no-resolve-image --image api:2 web");
        let said = plan.warnings.texts().join("\n");
        assert!(said.contains("is left out") && said.contains("no digest"), "{said}");
    }
    let short = Change::Image("api:2@sha256:0123".into());
    let refused = Plan::new(ClusterNo(0), &[document], &short, &swarm().store());
    assert!(refused.is_empty() && refused.refused[0].contains("digest must be"));
}

/// A service whose tasks hold a host port, a large reservation, or all that its placement allows.
fn holding(hold: &str) -> (Cluster, Document) {
    let mut cluster = swarm();
    let mut document = document("web", 2);
    document.spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role==worker"] });
    document.spec["UpdateConfig"] = json!({ "Order": "start-first" });
    for (task, node) in cluster.tasks.iter_mut().zip([1, 2]) {
        task.node = Some(cluster.nodes[node].id.clone());
    }
    match hold {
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
fn an_update_that_can_never_get_on_is_warned_of() {
    let never = |cluster: &Cluster, document: &Document| {
        let plan = Plan::new(
            ClusterNo(0),
            std::slice::from_ref(document),
            &Change::Force,
            &cluster.store(),
        );
        plan.warnings.texts().iter().any(|w| w.contains("start-first never gets on"))
    };
    for hold in ["port", "reservation", "place"] {
        let (mut cluster, mut document) = holding(hold);
        assert!(never(&cluster, &document), "{hold}");
        // With a node to spare, or the old task stopped first, it gets on.
        let more = cluster.clone().node("n4");
        assert!(!never(&more, &document), "{hold}, a free node");
        cluster.last().mode = Mode::Global;
        let global = cluster.node("n4");
        assert!(never(&global, &document), "{hold}: a global task's place is its node");
        document.spec["UpdateConfig"]["Order"] = "stop-first".into();
        assert!(!never(&global, &document), "{hold}, stop-first");
    }
    let (cluster, document) = holding("nothing");
    assert!(!never(&cluster, &document));
}

/// The engine waits for the task that has no place, whichever that turns out to be.
#[test]
fn an_update_of_more_replicas_than_fit_is_not_said_to_end() {
    let mut c = swarm().task(3, TaskState::Pending, "no suitable node (max replicas per node)", 60);
    c.last().mode = Mode::Replicated(3);
    for (task, node) in c.tasks.iter_mut().zip([Some(1), Some(2), None]) {
        task.node = node.map(|at: usize| c.nodes[at].id.clone());
    }
    let of = |c: &Cluster, document: &Document, change: &Change| {
        let plan = Plan::new(ClusterNo(0), std::slice::from_ref(document), change, &c.store());
        (plan.warnings.texts().join("\n"), plan.steps[0].touches.clone())
    };
    let three = document("web", 3);
    let room = "finish: there is room for 2 of 3 tasks; scale to 2 first, or make room";
    let (said, touches) = of(&c, &three, &Change::Force);
    assert!(said.contains(&format!("the update can't {room}")), "{said}");
    assert!(touches.starts_with("up to 2 running tasks are replaced, 1 at a time"), "{touches}");
    assert!(!touches.contains("start;") && !touches.contains("starts"), "{touches}");

    let (said, touches) = of(&c.clone().node("n4"), &three, &Change::Force);
    assert!(!said.contains("finish") && touches.contains("; 1 task starts"), "{said} {touches}");

    // One more with the same write: it may take the place of one that is replaced.
    let mut more = document("web", 2).spec;
    more["Mode"]["Replicated"]["Replicas"] = 3.into();
    more["TaskTemplate"]["ForceUpdate"] = 1.into();
    let (said, _) = of(&swarm(), &document("web", 2), &Change::Spec(Box::new(more)));
    assert!(said.contains(&format!("the update may not {room}")), "{said}");

    let mut beside = three.clone();
    beside.spec["UpdateConfig"] = json!({ "Order": "start-first" });
    let (said, _) = of(&c, &beside, &Change::Force);
    assert!(said.contains("start-first never gets on") && !said.contains("stop-first"), "{said}");

    // A label touches no task, and a scale to what fits ends it.
    let mut label = three.spec.clone();
    label["Labels"] = json!({ "a": "b" });
    assert!(!of(&c, &three, &Change::Spec(Box::new(label))).0.contains("finish"));
    let mut half_way = c.update(UpdateState::Updating, "update in progress");
    half_way.last().template = 7;
    let scaled = |to| of(&half_way, &three, &Change::Scale(ScaleTo::Exactly(to))).0;
    assert!(scaled(4).contains("the update can't finish") && !scaled(2).contains("finish"));
}

/// Whatever it is that keeps the new tasks off the nodes: the old ones are stopped for them.
#[test]
fn an_update_whose_tasks_find_no_node_is_foreseen() {
    let (mut c, mut before) = holding("nothing");
    before.spec["UpdateConfig"] = json!({});
    c.nodes[1].generic = vec![("gpu".into(), 1)];
    let plan_of = |c: &Cluster, change: &dyn Fn(&mut serde_json::Value)| {
        let mut after = before.spec.clone();
        change(&mut after);
        let documents = std::slice::from_ref(&before);
        Plan::new(ClusterNo(0), documents, &Change::Spec(Box::new(after)), &c.store())
    };
    let reserve = |what: serde_json::Value| {
        move |spec: &mut serde_json::Value| {
            spec["TaskTemplate"]["Resources"]["Reservations"] = what.clone();
        }
    };
    let gpus = |n: u64| json!({ "GenericResources": [{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": n } }] });
    let memory = reserve(json!({ "MemoryBytes": 200_u64 << 30 }));
    let plan = plan_of(&c, &memory);
    let why = "no node has 200 GiB of memory to reserve (at best n";
    let is_it =
        |w: &String| w.starts_with(why) && w.ends_with(" has 8 GiB): new tasks will stay pending");
    assert!(plan.warnings.texts().iter().any(is_it), "{:?}", plan.warnings);
    assert_eq!(
        plan.steps[0].touches,
        "1 running task stops, and no new one starts; 1 running task runs on"
    );
    assert_eq!(plan.confirm, Confirm::Yes);
    let at_once = plan_of(&c, &|spec| {
        memory(spec);
        spec["UpdateConfig"]["Parallelism"] = 0.into();
    });
    assert_eq!(at_once.confirm, Confirm::Type("web".into()), "none runs on");
    let start_first = plan_of(&c, &|spec| {
        memory(spec);
        spec["UpdateConfig"]["Order"] = "start-first".into();
    });
    assert_eq!(start_first.steps[0].touches, "2 running tasks run on: none can be replaced");

    // Tasks of a global service do not wait for others.
    let mut global = c.clone();
    global.last().mode = Mode::Global;
    let nowhere = plan_of(&global, &|spec| {
        spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.hostname==n9"] });
    });
    assert_eq!(nowhere.steps[0].touches, "2 running tasks stop, and no new one starts");

    let warned = |c: &Cluster, change: &dyn Fn(&mut serde_json::Value), why: &str| {
        let plan = plan_of(c, change);
        assert!(
            plan.warnings.texts().iter().any(|w| w.contains(why)),
            "{why}: {:?}",
            plan.warnings
        );
    };
    warned(&c, &reserve(json!({ "NanoCPUs": 8_000_000_000_u64 })), "no node has 8 CPU to reserve");
    warned(&c, &reserve(gpus(2)), "no node has 2 gpu to reserve (at best n2 has 1 gpu)");
    warned(&c, &reserve(gpus(1)), "reservations leave room for 1 of 2 tasks (gpu): the rest");
    let windows = |spec: &mut serde_json::Value| {
        spec["TaskTemplate"]["Placement"]["Platforms"] = json!([{ "OS": "windows" }]);
    };
    warned(&c, &windows, "the image is made for windows, and no node that may run it is");
    // Each node lacks something else.
    let both = |spec: &mut serde_json::Value| {
        reserve(gpus(1))(spec);
        spec["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.hostname==n3"]);
    };
    warned(&c, &both, "no node has 1 gpu to reserve (none is left)");

    // What the old tasks hold is theirs to give, but not what others do.
    c = c.service("other", 2);
    for (at, task) in c.tasks.iter_mut().enumerate() {
        task.node = Some(c.nodes[1 + at % 2].id.clone());
        std::sync::Arc::make_mut(&mut task.spec).reserved.memory = 4 << 30;
    }
    let fits = plan_of(&c, &reserve(json!({ "MemoryBytes": 4_u64 << 30 })));
    assert!(fits.warnings.texts().iter().all(|w| !w.contains("reserve")), "{:?}", fits.warnings);
    assert!(fits.steps[0].touches.starts_with("2 running tasks are replaced"));
    warned(&c, &reserve(json!({ "MemoryBytes": 5_u64 << 30 })), "at best n");
    let label = plan_of(&c, &|spec| spec["Labels"] = json!({ "a": "b" }));
    assert!(label.warnings.is_empty(), "{:?}", label.warnings);
}

/// The only node with none of the old tasks is full of others.
#[test]
fn a_start_first_update_without_room_beside_the_old_tasks_is_foreseen() {
    let (c, document) = holding("reservation");
    let mut c = c.node("n4").service("other", 1);
    c.tasks[2].node = Some(c.nodes[3].id.clone());
    let mut plan = |cpus: u64| {
        std::sync::Arc::make_mut(&mut c.tasks[2].spec).reserved.nano_cpus = cpus * 1_000_000_000;
        Plan::new(ClusterNo(0), std::slice::from_ref(&document), &Change::Force, &c.store())
    };
    let full = plan(3);
    let why = "start-first, beside the old tasks: no node has 2.5 CPU to reserve";
    assert!(full.warnings.texts().iter().any(|w| w.starts_with(why)), "{:?}", full.warnings);
    assert_eq!(full.steps[0].touches, "2 running tasks run on: none can be replaced");
    let free = plan(1);
    assert!(free.steps[0].touches.starts_with("2 running tasks are replaced"));
    assert!(free.warnings.texts().iter().all(|w| !w.contains("reserve")), "{:?}", free.warnings);
}

#[test]
fn a_rollback_replaces_only_what_was_updated() {
    let mut cluster = cluster().manager("m1").node("n2").node("n3").service("web", 4);
    let mut document = document("web", 4);
    document.spec["TaskTemplate"]["Placement"]["MaxReplicas"] = 0.into();
    let mut previous = document.spec.clone();
    previous["TaskTemplate"]["ContainerSpec"]["Image"] = "api:0".into();
    previous["RollbackConfig"] = json!({ "Parallelism": 0 });
    for (slot, task) in cluster.tasks.iter_mut().enumerate() {
        let made_from = if slot == 0 { &document.spec } else { &previous };
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        spec.template = template_of(made_from).unwrap();
        spec.constraints = vec!["node.role==worker".into()];
    }
    document.previous = Some(previous);
    let touches = |document: &Document, change| {
        Plan::new(ClusterNo(0), std::slice::from_ref(document), &change, &cluster.store())
            .steps
            .remove(0)
            .touches
    };
    let said = touches(&document, Change::Rollback);
    assert!(said.starts_with("1 running task is replaced, all at once"), "{said}");
    assert!(
        touches(&document, Change::Image("api:0".into())).starts_with("1 running task is"),
        "the same back"
    );
    let other = touches(&document, Change::Image("api:2".into()));
    assert!(other.starts_with("4 running tasks are"), "{other}");
    // Somebody has scaled it since: the spec before has the new image, too.
    let mut scaled = document.clone();
    scaled.spec["Mode"]["Replicated"]["Replicas"] = 5.into();
    scaled.previous = Some(document.spec);
    let said = touches(&scaled, Change::Image("api:0".into()));
    assert!(
        said.starts_with("1 running task is replaced") && said.contains("; 1 task starts"),
        "{said}"
    );
}

/// Specs that differ in their placement alone have one template, and tasks move all the same.
#[test]
fn a_way_back_to_another_node_moves_the_tasks() {
    let mut cluster = swarm();
    let mut document = document("web", 2);
    for task in &mut cluster.tasks {
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        spec.template = template_of(&document.spec).unwrap();
    }
    let back_to = |constraint: &str| {
        let mut previous = document.spec.clone();
        previous["TaskTemplate"]["Placement"] = json!({ "Constraints": [constraint] });
        document.previous = Some(previous);
        let swarm = cluster.store();
        let plan = Plan::new(ClusterNo(0), &[document.clone()], &Change::Rollback, &swarm);
        plan.steps[0].touches.clone()
    };
    let mut back_to = back_to;
    assert!(back_to("node.hostname==n2").starts_with("2 running tasks are replaced"));
    assert!(back_to("node.hostname!=elsewhere").starts_with("no running task is replaced"));
}

/// Somebody else has written since: the engine's own rollback would undo that, and leave the image that fails.
#[test]
fn undoing_leaves_what_others_have_changed_since() {
    let before = document("web", 2);
    let written = Change::Image("api:9".into()).apply(&before).unwrap();
    let mut now = Document { spec: written.clone(), ..before.clone() };
    now.spec["Labels"] = json!({ "hot": "fix" });
    let undo = Change::Undo(Box::new(written), Box::new(before.spec.clone()));
    let plan = Plan::new(ClusterNo(0), &[now], &undo, &swarm().store());
    let mut wanted = before.spec;
    wanted["Labels"] = json!({ "hot": "fix" });
    assert_eq!((&*plan.title, &plan.steps[0].after), ("roll back web", &wanted));
}

#[test]
fn no_failure_is_promised_while_the_last_task_runs() {
    let mut c = swarm();
    c.tasks.clear();
    for age in [40, 33, 26] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    let said =
        plan(Change::Force, &c.task(1, TaskState::Running, "", 20)).warnings.texts().join("; ");
    assert!(said.contains("may fail") && !said.contains("will fail"), "{said}");
}
