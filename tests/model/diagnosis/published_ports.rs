//! Tests the diagnosis of published ports.

use skep::{
    cluster::{
        PublishMode,
        overlay::{PortRun, PortTargets, ProbeOutput},
    },
    triage::checks::network_check::{IssueKind, NetworkResult, PortState, Survey},
};

use crate::{
    cluster_fixture::Cluster,
    overlay_fixture::{HOSTS, back, node, overlay_cluster, view},
};

const ANY: &str = "00000000:0050";
const DOCKER_DNS: &str = "0B00007F:A001";

/// Returns a Swarm whose service publishes port 80 as 8080.
fn published(mode: PublishMode) -> Cluster {
    let mut c = overlay_cluster().port(8080);
    c.networks[0].ingress = true;
    (c.last().ports[0].mode, c.last().ports[0].target) = (mode, 80);
    c
}

/// Returns a run with each node's result and the sockets of the task, if they could be listed.
fn run(c: &Cluster, results: [&str; 3], sockets: Option<&[&str]>) -> PortRun {
    let parse = |text: String| ProbeOutput::parse(&format!("{text}\nend\n")).unwrap();
    let nodes = HOSTS.iter().zip(results);
    let nodes = nodes.map(|(host, result)| (node(host), Ok(parse(format!("port 8080 {result}")))));
    let listeners = sockets.map(|sockets| {
        let lines: Vec<String> = sockets.iter().map(|socket| format!("listen {socket}")).collect();
        (c.tasks[0].service.clone(), parse(lines.join("\n")).listeners)
    });
    let targets = PortTargets::new(&c.store());
    PortRun { targets, nodes: nodes.collect(), listeners: listeners.into_iter().collect() }
}

fn diagnose(c: &Cluster, run: &PortRun) -> NetworkResult {
    let store = c.store();
    let views = HOSTS.map(|host| (node(host), Ok(vec![(back(), view(c, &[1, 2, 3]))])));
    let mut survey = Survey::new(&store, &[back()], views.into());
    survey.ports = Some(run);
    survey.report(&Default::default(), None).networks.remove(0)
}

fn kinds(c: &Cluster, run: &PortRun) -> Vec<IssueKind> {
    diagnose(c, run).issues.iter().map(|issue| issue.kind).collect()
}

#[test]
fn dead_port_is_explained_by_the_sockets_of_its_task() {
    let c = published(PublishMode::Ingress);
    let cause = |sockets: Option<&[&str]>| kinds(&c, &run(&c, ["failed"; 3], sockets));
    assert_eq!(cause(Some(&[DOCKER_DNS])), [IssueKind::NotListening]);
    assert_eq!(cause(Some(&[DOCKER_DNS, "00000000:0BB8"])), [IssueKind::WrongTargetPort]);
    for loopback in ["0100007F:0050", "00000000000000000000000001000000:0050"] {
        assert_eq!(cause(Some(&[loopback])), [IssueKind::BoundAddress]);
    }
    for any in [ANY, "00000000000000000000000000000000:0050"] {
        assert_eq!(cause(Some(&[any])), [IssueKind::BrokenMesh; 3]);
    }
    assert_eq!(cause(None), [IssueKind::PortUnreachable; 3]);
}

#[test]
fn node_that_accepts_a_mesh_port_without_forwarding_it_is_named() {
    let c = published(PublishMode::Ingress);
    let mut run = run(&c, ["ok", "local", "ok"], None);
    let result = diagnose(&c, &run);
    assert_eq!(
        result.ports[0].states,
        [PortState::Ok, PortState::NotRouted, PortState::Ok].map(Some)
    );
    assert_eq!((result.issues.len(), result.issues[0].node.as_str()), (1, "n2"));
    run.nodes.get_mut(&node("n2")).unwrap().as_mut().unwrap().lacks_ipvs = true;
    assert_eq!(kinds(&c, &run), [IssueKind::NoIpvs]);
}

#[test]
fn working_or_changing_port_is_not_an_issue() {
    let mut c = published(PublishMode::Ingress);
    assert_eq!(kinds(&c, &run(&c, ["ok"; 3], Some(&[ANY]))), []);
    let during_restart = run(&c, ["failed"; 3], Some(&[]));
    c.tasks[0].version += 1_000_000;
    assert_eq!(kinds(&c, &during_restart), []);
    assert!(diagnose(&c, &during_restart).is_partly_tested);
}

#[test]
fn host_port_is_tested_only_where_a_task_runs() {
    let mut c = published(PublishMode::Host);
    c.tasks[2].state = skep::cluster::TaskState::Failed;
    let result = diagnose(&c, &run(&c, ["ok", "local", "failed"], Some(&[ANY])));
    assert_eq!(result.ports[0].states, [Some(PortState::Ok), Some(PortState::Ok), None]);
    assert_eq!(result.issues, []);
}
