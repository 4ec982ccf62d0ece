//! Tests the `peer-missing` rule and the diagnosis of a network check.

use std::sync::Arc;

use skep::{
    action::plan::{Confirmation, ProbeId, ProbePlan},
    cluster::{
        Delta, NodeState, Store, Subject, TaskState, Timestamp,
        grant::ClusterNo,
        overlay::{NetworkView, ProbeOutput, ProbeRun, ProbeTargets, ServiceEntry},
    },
    commands::shell_grant,
    triage::{
        RuleId, Thresholds,
        checks::network_check::{IssueKind, NetworkResult, NetworkStatus, PathState, Survey},
        problems,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago},
    overlay_fixture::{HOSTS, back, node, overlay_cluster, peers, view},
};

const ALL: [u8; 3] = [1, 2, 3];

/// Returns two consecutive peer lists that lack n3.
pub fn lost_peer() -> [(Delta, Timestamp); 2] {
    [ago(45), NOW].map(|at| (Delta::Peers(back(), peers(&[1, 2])), at))
}

fn read_peers(store: &mut Store, numbers: &[u8], times: &[Timestamp]) {
    for at in times {
        store.apply(Delta::Peers(back(), peers(numbers)), *at);
    }
}

fn reported(store: &Store) -> Vec<Subject> {
    let all = problems(store, NOW, &Thresholds::default());
    all.iter().filter(|p| p.rule == RuleId::PeerMissing).map(|p| p.subject.clone()).collect()
}

fn reported_after_two_lists(c: &Cluster, numbers: &[u8]) -> Vec<Subject> {
    let mut store = c.store();
    read_peers(&mut store, numbers, &[ago(45), NOW]);
    reported(&store)
}

#[test]
fn missing_peer_is_reported_once_it_is_known_not_to_be_going_down() {
    let mut store = overlay_cluster().store();
    read_peers(&mut store, &[1, 2], &[ago(5), NOW]);
    assert_eq!(reported(&store), []);
    store.apply(Delta::NodeResponded(node("n3")), NOW);
    assert_eq!(reported(&store), [Subject::Node(node("n3"))]);
    read_peers(&mut store, &ALL, &[NOW]);
    assert_eq!(reported(&store), []);
    assert_eq!(reported_after_two_lists(&overlay_cluster(), &[1, 2]), [Subject::Node(node("n3"))]);
}

#[test]
fn peer_must_be_missing_for_a_minute_if_another_node_has_just_returned() {
    let mut c = overlay_cluster();
    c.nodes[1].updated = Some(ago(10));
    let mut store = c.store();
    read_peers(&mut store, &[1, 2], &[NOW]);
    store.apply(Delta::NodeResponded(node("n3")), NOW);
    assert_eq!(reported(&store), []);

    let mut store = c.store();
    read_peers(&mut store, &[1, 2], &[ago(60), NOW]);
    assert_eq!(reported(&store), [Subject::Node(node("n3"))]);
}

#[test]
fn manager_that_has_lost_all_peers_is_reported_instead_of_them() {
    assert_eq!(reported_after_two_lists(&overlay_cluster(), &[1]), [Subject::Node(node("m1"))]);
}

#[test]
fn missing_peer_is_not_reported_without_firm_evidence() {
    type Change = fn(&mut Cluster);
    let changes: [(&str, Change); 5] = [
        ("down", |c| c.nodes[2].state = NodeState::Down),
        ("just returned", |c| c.nodes[2].updated = Some(ago(50))),
        ("the manager just returned", |c| c.nodes[0].updated = Some(ago(50))),
        ("task still starting", |c| c.tasks[2].state = TaskState::Starting),
        ("no task on an overlay", |c| c.tasks[2].attachments = [].into()),
    ];
    for (name, change) in changes {
        let mut c = overlay_cluster();
        change(&mut c);
        assert_eq!(reported_after_two_lists(&c, &[1, 2]), [], "{name}");
    }
    let c = overlay_cluster();
    assert_eq!(reported_after_two_lists(&c, &[]), [], "the manager has not joined");
    assert_eq!(reported_after_two_lists(&c, &[1, 2, 99]), [], "another advertised address");
    let mut store = c.store();
    read_peers(&mut store, &[1, 2], &[ago(45), NOW]);
    store.apply(Delta::Cluster(c.info()), NOW);
    assert_eq!(reported(&store), [], "connected to another manager");
}

/// Diagnoses `back` from the views of the first nodes. The other nodes are unreachable.
fn diagnose(store: &Store, views: &[NetworkView], runs: Option<&[ProbeRun]>) -> NetworkResult {
    let views = HOSTS.iter().enumerate().map(|(index, host)| {
        let view = views.get(index).map(|view| vec![(back(), view.clone())]);
        (node(host), view.ok_or_else(|| "unreachable".to_owned()))
    });
    let survey = Survey::new(store, &[back()], views.collect());
    survey.report(&survey.discrepancies(), runs).networks.remove(0)
}

fn issues(result: &NetworkResult) -> Vec<(IssueKind, &str)> {
    result.issues.iter().map(|issue| (issue.kind, issue.node.as_str())).collect()
}

#[test]
fn views_reveal_missing_peers_and_wrong_entries() {
    let c = overlay_cluster();
    let store = c.store();
    let good = view(&c, &ALL);
    assert_eq!(diagnose(&store, &[], None).status, NetworkStatus::Unknown);
    assert_eq!(diagnose(&store, std::slice::from_ref(&good), None).status, NetworkStatus::Healthy);

    // A node whose inbound port is blocked keeps listing its peers.
    let views = [view(&c, &[1, 2]), view(&c, &[1, 2]), good.clone()];
    for readable in 1..=3 {
        let result = diagnose(&store, &views[..readable], None);
        assert_eq!(issues(&result), [(IssueKind::GossipBlocked, "n3")], "{readable}");
        assert_eq!(result.paths[0][2], PathState::NoGossip);
    }

    let mut outdated = good.clone();
    let address = outdated.entries[2].address;
    outdated.entries[2] = ServiceEntry { name: "web.3.gone".into(), address };
    let result = diagnose(&store, &[good.clone(), outdated, good], None);
    assert_eq!(issues(&result), [(IssueKind::StaleEntry, "n2"), (IssueKind::MissingEntry, "n2")]);
}

const RECORDS: &str = "Address: 127.0.0.11:53 10.9.0.1 10.9.0.2 10.9.0.3";

/// Returns a probe from each node. `ping` gives the result from one node's number to another's.
fn probes(c: &Cluster, ping: fn(u8, u8) -> &'static str, records: [&str; 3]) -> Vec<ProbeRun> {
    let targets = Arc::new(ProbeTargets::new(&c.store(), &c.networks[0]));
    let run = |from: u8| {
        let index = usize::from(from - 1);
        let pings = ALL.map(|to| format!("ping 10.9.0.{to} {}\r\n", ping(from, to))).concat();
        let text = format!("{pings}name tasks.web.back {}\nend\n", records[index]);
        ProbeRun {
            targets: Arc::clone(&targets),
            node: node(HOSTS[index]),
            source: c.tasks[index].id.clone(),
            output: Ok(ProbeOutput::parse(&text).unwrap()),
        }
    };
    ALL.map(run).into()
}

fn crosses(node: u8, from: u8, to: u8) -> bool {
    (from == node) != (to == node)
}

#[test]
fn probes_name_the_node_and_the_cause() {
    let c = overlay_cluster();
    let store = c.store();
    let views = vec![view(&c, &ALL); 3];
    let check = |runs: Vec<ProbeRun>| diagnose(&store, &views, Some(&runs));
    assert_eq!(check(probes(&c, |_, _| "ok", [RECORDS; 3])).status, NetworkStatus::Healthy);
    let result =
        check(probes(&c, |a, b| if crosses(2, a, b) { "lost" } else { "ok" }, [RECORDS; 3]));
    assert_eq!(issues(&result), [(IssueKind::DataPathBlocked, "n2")]);
    let result =
        check(probes(&c, |a, b| if crosses(1, a, b) { "small" } else { "ok" }, [RECORDS; 3]));
    assert_eq!(issues(&result), [(IssueKind::Mtu, "m1")]);
    let result = check(probes(&c, |_, _| "ok", [RECORDS, RECORDS, "10.9.0.3 10.9.0.77"]));
    assert_eq!(issues(&result), [(IssueKind::StaleDns, "n3")]);
}

#[test]
fn network_is_unknown_if_a_pair_of_nodes_was_not_probed() {
    let c = overlay_cluster();
    let store = c.store();
    let views = vec![view(&c, &ALL); 3];
    let mut runs = probes(&c, |_, _| "ok", [RECORDS; 3]);
    runs[2].output = Err("no ping".into());
    assert_eq!(diagnose(&store, &views, Some(&runs)).status, NetworkStatus::Healthy);
    runs[1].output = Err("no ping".into());
    assert_eq!(diagnose(&store, &views, Some(&runs)).status, NetworkStatus::Unknown);
    assert_eq!(ProbeOutput::parse("ping 10.9.0.1 ok\n"), None, "the output is incomplete");
}

#[test]
fn task_that_stops_during_a_probe_is_not_a_fault() {
    let mut c = overlay_cluster();
    let runs = probes(&c, |_, to| if to == 3 { "lost" } else { "ok" }, ["10.9.0.1 10.9.0.2"; 3]);
    c.tasks[2].state = TaskState::Failed;
    let result = diagnose(&c.store(), &vec![view(&c, &[1, 2]); 2], Some(&runs));
    assert_eq!(result.status, NetworkStatus::Healthy, "{result:?}");
}

#[test]
fn probe_plan_needs_confirmation_and_passes_only_plain_names() {
    let mut c = overlay_cluster();
    c.last().name = "-server=evil $(x)".into();
    let grant = shell_grant(ClusterNo(0), false, true).unwrap();
    let plan = ProbePlan::new(&grant, &[&c.networks[0]], &c.store()).unwrap();
    assert_eq!(plan.probes.len(), 3);
    assert!(plan.clone().approve(&grant, &Confirmation::Yes).is_err());
    let approved = plan.approve(&grant, &Confirmation::Typed("probe".into())).unwrap();
    let command = approved.shell(ProbeId::Network(0), None).unwrap().plan().argv();
    assert_eq!(command[4..], ["1422", "ping 10.9.0.1", "ping 10.9.0.2", "ping 10.9.0.3"]);
}

#[test]
fn network_is_only_partly_tested_until_every_path_was_probed() {
    let mut c = overlay_cluster();
    c.last().vips.clear();
    let store = c.store();
    let views = vec![view(&c, &ALL); 3];
    let verdict = |views: &[NetworkView], runs: Option<&[ProbeRun]>| {
        let result = diagnose(&store, views, runs);
        (result.status, result.is_partly_tested)
    };
    let mut runs = probes(&c, |_, _| "ok", [RECORDS; 3]);
    assert_eq!(verdict(&views, Some(&runs)), (NetworkStatus::Healthy, false));
    assert_eq!(verdict(&views, None), (NetworkStatus::Healthy, true));
    assert_eq!(verdict(&views[..2], Some(&runs)), (NetworkStatus::Healthy, true));
    runs[2].output = Err("no ping".into());
    assert_eq!(verdict(&views, Some(&runs)), (NetworkStatus::Healthy, true));
}

fn container_on(host: &str, number: u8) -> skep::cluster::overlay::StandaloneContainer {
    let address = [10, 9, 0, number].into();
    skep::cluster::overlay::StandaloneContainer { network: back(), node: node(host), address }
}

#[test]
fn missing_ipvs_is_an_issue_only_if_a_virtual_ip_is_needed() {
    let found = |c: &Cluster, has_client: bool| {
        let mut store = c.store();
        store.set_standalone_containers(Vec::from_iter(has_client.then(|| container_on("m1", 50))));
        let mut runs = probes(c, |_, _| "ok", [RECORDS; 3]);
        runs[1].output.as_mut().unwrap().lacks_ipvs = true;
        let result = diagnose(&store, &vec![view(c, &ALL); 3], Some(&runs));
        issues(&result) == [(IssueKind::NoIpvs, "n2")]
    };
    assert!(ProbeOutput::parse("no-ipvs\nend\n").unwrap().lacks_ipvs);
    let mut c = overlay_cluster();
    assert!(found(&c, true));
    assert!(!found(&c, false), "nothing else is on the network");
    c.last().endpoint_mode = skep::cluster::EndpointMode::RoundRobin;
    assert!(!found(&c, true));
    let mut c = overlay_cluster().port(8080);
    c.networks[0].ingress = true;
    assert!(found(&c, false));
}

#[test]
fn node_with_only_a_standalone_container_is_probed() {
    let mut c = overlay_cluster();
    let views = vec![NetworkView { peers: peers(&ALL), ..view(&c, &[1, 2]) }; 3];
    let mut runs =
        probes(&c, |_, to| if to == 3 { "lost" } else { "ok" }, ["10.9.0.1 10.9.0.2"; 3]);
    runs.pop();
    c.tasks.pop();
    let mut store = c.store();
    store.set_standalone_containers(vec![container_on("n3", 3)]);
    let targets = Arc::new(ProbeTargets::new(&store, &c.networks[0]));
    assert!(targets.arguments().contains(&"ping 10.9.0.3".to_owned()));
    runs.iter_mut().for_each(|run| run.targets = Arc::clone(&targets));
    let result = diagnose(&store, &views, Some(&runs));
    assert_eq!(issues(&result), [(IssueKind::DataPathBlocked, "n3")]);
    store.set_standalone_containers(Vec::new());
    assert_eq!(issues(&diagnose(&store, &views, Some(&runs))), [], "the container has stopped");
}
