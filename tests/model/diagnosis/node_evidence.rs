//! Tests the causes that only a node or the manager's past events show, each with a harmless twin.

use std::sync::Arc;

use serde_json::json;
use skep::{
    cluster::{
        Container, ContainerState, Delta, EngineEvent, Period, Reachability, Store, TaskState,
        Timestamp,
        evidence::Reading,
        hosts::{ContainerDetails, HostContents, HostFacts, HostReading, Login},
        wiring::{Proxy, RouteState},
    },
    engine::decode_containers,
    triage::{
        Problem, Remedy, RuleId, Severity, Thresholds,
        evidence::{Depth, EvidenceRequest},
        problems,
    },
};

use super::{
    rules::find,
    wiring::{site, spec, swarm, traefik_3, with_container},
};
use crate::cluster_fixture::{Cluster, NOW, ago, cluster};
use crate::support::evidence_fixture::investigate;

/// A cluster, and what runs on its first node.
pub struct Setup(pub Cluster, HostContents);

impl Setup {
    pub fn evidence(&self) -> Vec<(Delta, Timestamp)> {
        vec![(
            Delta::Evidence(Reading::Host(
                self.0.nodes[0].id.clone(),
                HostReading::Contents(self.1.clone()).into(),
            )),
            NOW,
        )]
    }

    fn store(&self) -> Store {
        let mut store = self.0.store();
        self.evidence().into_iter().for_each(|(delta, at)| store.apply(delta, at));
        store
    }

    fn severity(&self, rule: RuleId) -> Option<Severity> {
        problem(&self.store(), rule).map(|problem| problem.severity)
    }
}

fn problem(store: &Store, rule: RuleId) -> Option<Arc<Problem>> {
    find(&problems(store, NOW, &Thresholds::default()), rule).cloned()
}

/// Returns the effort with which `check` reads each node that has not been read yet.
fn logins(mut store: Store) -> Vec<Login> {
    let login = |request| match request {
        EvidenceRequest::Host(query) => Some(query.login),
        _ => None,
    };
    investigate(&mut store, &Depth::Light, |_, _| None).into_iter().filter_map(login).collect()
}

fn container(state: &str) -> Container {
    let networks = json!({ "Networks": { "proxy": {} } });
    let list = json!([{ "Id": "c0ffee00c0ffee00", "Names": ["/edge"], "State": state, "NetworkSettings": networks }]);
    decode_containers(list.to_string().as_bytes()).unwrap().items.remove(0)
}

fn one_node() -> Cluster {
    cluster().manager("m1").service("db", 1)
}

/// Gives the last task of `c` a container in `state`.
fn with_task_container(c: Cluster, state: &str) -> Setup {
    let task = c.tasks.last().unwrap();
    let id = Some(task.id.clone());
    let node = task.node.clone();
    let created = task.created;
    let containers =
        vec![Container { task: id, task_name: "db.1".into(), node, created, ..container(state) }];
    Setup(c, HostContents { containers, ..HostContents::default() })
}

fn restarted(age: i64) -> Setup {
    with_task_container(
        one_node().task(1, TaskState::Failed, "task: non-zero exit (137)", age),
        "running",
    )
}

fn with_standalone(image: &str, error: &str) -> Setup {
    let standalone = vec![ContainerDetails {
        container: container("exited"),
        has_restart_policy: true,
        error: error.into(),
        stopped_at: Some(ago(60)),
        ports: Vec::new(),
        proxy: Proxy::detect(image, (&[], &[]), std::iter::empty()),
    }];
    Setup(
        swarm(&[site("shop_web", &["proxy"], "web")]),
        HostContents { standalone, ..HostContents::default() },
    )
}

/// Returns a setup in which `rule` fires, if the rule needs a reading of a node.
pub fn rule_scenario(rule: RuleId) -> Option<Setup> {
    Some(match rule {
        RuleId::ContainerLeftover => restarted(600),
        RuleId::ContainerPaused => with_task_container(one_node(), "paused"),
        RuleId::ContainerFailed => with_standalone("redis:7", "network proxy not found"),
        RuleId::ProxyStopped => with_standalone("traefik:v3.7", ""),
        RuleId::NoIpvs => {
            let facts = Some(HostFacts { lacks_ipvs: true, ..HostFacts::default() });
            Setup(one_node().port(80), HostContents { facts, ..HostContents::default() })
        }
        _ => return None,
    })
}

#[test]
fn container_is_left_over_only_once_its_task_has_ended_and_had_time_to_stop() {
    let rule = RuleId::ContainerLeftover;
    assert!(restarted(600).severity(rule) > Some(Severity::Advice));
    assert!(restarted(12).severity(rule).is_some());
    assert_eq!(restarted(5).severity(rule), None);
    let mut slow_shutdown = with_task_container(one_node(), "running");
    slow_shutdown.0.tasks[0].desired = TaskState::Shutdown;
    assert_eq!(slow_shutdown.severity(rule), None);
}

#[test]
fn container_without_a_listed_task_is_left_over_unless_it_is_new() {
    for (age, is_reported) in [(600, true), (3, false)] {
        let mut setup = restarted(age);
        setup.0.tasks.pop();
        assert_eq!(setup.severity(RuleId::ContainerLeftover).is_some(), is_reported, "{age}");
    }
}

#[test]
fn task_that_was_stopped_from_outside_makes_its_node_worth_a_login() {
    let login = |c: Cluster| logins(c.store())[0];
    assert_eq!(
        [login(restarted(60).0), login(one_node())],
        [Login::IfExpected, Login::IfConfigured]
    );
}

#[test]
fn container_that_was_stopped_on_purpose_or_should_not_restart_is_ignored() {
    assert_eq!(with_standalone("redis:7", "").severity(RuleId::ContainerFailed), None);
    let mut debug = rule_scenario(RuleId::ContainerFailed).unwrap();
    debug.1.standalone[0].has_restart_policy = false;
    assert_eq!(debug.severity(RuleId::ContainerFailed), None);
}

#[test]
fn stopped_proxy_is_critical_only_if_no_other_can_exist() {
    let rule = RuleId::ProxyStopped;
    let Setup(c, mut contents) = rule_scenario(rule).unwrap();
    let alone = Setup(c.clone(), contents.clone());
    assert_eq!(alone.severity(rule), Some(Severity::Critical));
    assert_eq!(alone.store().route_statuses()[0].state, RouteState::Broken);
    assert_eq!(
        Setup(c.clone().node("unread"), contents.clone()).severity(rule),
        Some(Severity::Advice)
    );
    let replaced = swarm(&[traefik_3(), site("shop_web", &["proxy"], "web")]);
    assert_eq!(Setup(replaced, contents.clone()).severity(rule), None);

    contents.standalone[0].container.state = ContainerState::Running;
    let running = Setup(c, contents);
    assert_eq!((running.severity(rule), &*running.store().route_statuses()[0].via), (None, "edge"));
}

#[test]
fn proxy_without_route_labels_is_a_problem_only_if_it_is_the_only_one_and_fails() {
    let severity = |state, others: &[serde_json::Value]| {
        let Setup(_, mut contents) = rule_scenario(RuleId::ProxyStopped).unwrap();
        let proxy = &mut contents.standalone[0];
        proxy.container.state = container(state).state;
        proxy.error = "".into();
        Setup(swarm(others), contents).severity(RuleId::ProxyStopped)
    };
    assert_eq!(severity("restarting", &[]), Some(Severity::Critical));
    assert_eq!(severity("exited", &[]), None, "it was stopped on purpose");
    assert_eq!(severity("restarting", &[traefik_3()]), None);
}

#[test]
fn missing_ipvs_is_not_reported_if_nothing_needs_it() {
    assert_eq!(
        Setup(one_node(), rule_scenario(RuleId::NoIpvs).unwrap().1).severity(RuleId::NoIpvs),
        None
    );
}

#[test]
fn unreachable_manager_has_moved_unless_its_host_still_has_the_old_address() {
    let explanation = |addresses: &[&str]| {
        let mut c = cluster().manager("m1").manager("m2").manager("m3");
        c.nodes.reverse();
        c.nodes[0].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
        let addresses = addresses.iter().map(|address| address.parse().unwrap()).collect();
        let facts = Some(HostFacts { addresses, ..HostFacts::default() });
        let store = Setup(c, HostContents { facts, ..HostContents::default() }).store();
        problem(&store, RuleId::QuorumRisk).unwrap().explanation.clone()
    };
    assert!(explanation(&["10.0.0.7"]).contains("10.0.0.1"));
    assert!(!explanation(&["10.0.0.7", "10.0.0.1"]).contains("10.0.0.1"));
}

#[test]
fn drain_is_suggested_only_if_another_node_can_take_the_tasks() {
    for (c, expected) in [(one_node(), false), (one_node().node("n2"), true)] {
        let c =
            c.task(1, TaskState::Rejected, "mkdir /var/lib/docker/x: no space left on device", 20);
        let problem = problem(&c.store(), RuleId::DiskFull).unwrap();
        assert_eq!(problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Drain), expected);
    }
}

fn update_event(kind: &str, name: &str, age: i64, state: Option<&str>) -> EngineEvent {
    let states = state.into_iter().flat_map(|new| [("state.old", "ready"), ("state.new", new)]);
    let attributes = states.map(|(key, value)| (key.into(), value.into())).collect();
    let id = format!("id-of-{name}").into();
    EngineEvent { at: ago(age), kind: kind.into(), action: "update".into(), id, attributes }
}

#[test]
fn past_events_show_flapping_elections_and_frequent_updates() {
    let fires = |rule, count: i64, (kind, names, state): (&str, &[&str], _), is_watched: bool| {
        let mut store = one_node().manager("m2").manager("m3").node("n4").store();
        store.add_coverage(&Vec::from_iter(
            is_watched.then_some(Period { from: ago(900), to: NOW }),
        ));
        let events = (1..=count)
            .rev()
            .flat_map(|n| names.iter().map(move |name| update_event(kind, name, n * 60, state)));
        let events = Vec::from_iter(events);
        (0..2).for_each(|_| store.replay_events(&events));
        problem(&store, rule).is_some()
    };
    for (rule, threshold, event) in [
        (RuleId::NodeFlapping, 3, ("node", &["n4"][..], Some("down"))),
        (RuleId::LeaderChanges, 3, ("node", &["m1", "m2", "m3", "n4"], Some("unknown"))),
        (RuleId::UpdateFrequent, 10, ("service", &["db"], None)),
    ] {
        assert!(fires(rule, threshold, event, false), "{rule}");
        assert!(!fires(rule, threshold - 1, event, false), "{rule}");
        assert!(
            !fires(rule, threshold, event, true),
            "{rule}: the timeline already covers that time"
        );
    }
}

#[test]
fn stopped_proxy_makes_the_other_nodes_worth_a_login() {
    let Setup(c, contents) = rule_scenario(RuleId::ProxyStopped).unwrap();
    let store = Setup(c.node("unread"), contents).store();
    assert_eq!(logins(store), [Login::IfExpected]);
}

#[test]
fn leftover_that_shares_data_is_never_shut_down_cleanly() {
    let mounts = json!([{ "Type": "volume", "Source": "data", "Target": "/data" }]);
    let c = swarm(&[with_container(spec("shop_db", &[]), "Mounts", mounts)]);
    let c = c.task(1, TaskState::Failed, "task: non-zero exit (137)", 60);
    let problem =
        problem(&with_task_container(c, "running").store(), RuleId::ContainerLeftover).unwrap();
    assert!(problem.remedies[0].1.ends_with("docker kill c0ffee00c0ff"), "{problem:?}");
}

#[test]
fn container_that_lost_its_networks_in_a_failed_start_must_be_recreated() {
    let listed = |state: &str, networks| {
        let list = json!([{
            "Id": "c0ffee00c0ffee00", "Names": ["/edge"], "State": state,
            "HostConfig": { "NetworkMode": "proxy" }, "NetworkSettings": { "Networks": networks },
        }]);
        decode_containers(list.to_string().as_bytes()).unwrap().items.remove(0)
    };
    assert_eq!(listed("running", json!({})).networks, []);
    for (image, rule) in
        [("traefik:v3.7", RuleId::ProxyStopped), ("redis:7", RuleId::ContainerFailed)]
    {
        for (networks, is_lost) in [(json!({}), true), (json!({ "proxy": {} }), false)] {
            let mut setup = with_standalone(image, "port is already allocated");
            let container = listed("exited", networks);
            assert_eq!(container.networks, [Arc::from("proxy")]);
            assert_eq!(container.has_lost_networks, is_lost);
            setup.1.standalone[0].container = container;
            let (_, step) = problem(&setup.store(), rule).unwrap().remedies[0].clone();
            assert_eq!(step.contains("recreate"), is_lost, "{step}");
        }
    }
}
