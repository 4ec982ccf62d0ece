//! Tests the observer without a UI: session events and clock ticks in, problems and commands out.

use std::time::Duration;

use skep::{
    cluster::{
        ClusterInfo, Delta,
        evidence::Reading,
        hosts::{OutageCause, OutageVerdict},
    },
    session::{
        Command, ConnectionStatus, Event, Generation,
        observer::{ClusterHealth, Notification, Observer},
    },
    triage::{Quiet, RuleId, Thresholds, evidence::EvidenceRequest},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    support::evidence_fixture::requests_in,
};

fn healthy_cluster() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("w1").node("w2")
}

fn cluster_with_a_down_node() -> Cluster {
    healthy_cluster().down("w1", "heartbeat failure")
}

fn connect(observer: &mut Observer, generation: u64, endpoint: &str) -> Option<Notification> {
    let status =
        ConnectionStatus::Live { endpoint: endpoint.into(), skew: 0, round_trip: Duration::ZERO };
    observer.handle_event(Event::Connection(Generation(generation), status))
}

fn send_state(observer: &mut Observer, generation: u64, cluster: &Cluster) {
    let mut deltas = vec![Delta::Cluster(cluster.info())];
    deltas.extend(cluster.deltas(generation));
    observer.handle_event(Event::Update(Generation(generation), deltas, observer.manager_now()));
    observer.update_problems();
}

fn watcher_of(cluster: &Cluster) -> Observer {
    let mut observer = Observer::new("m1".into(), Thresholds::default(), NOW);
    assert_eq!(observer.health(), ClusterHealth::Connecting);
    connect(&mut observer, 1, "m1");
    send_state(&mut observer, 1, cluster);
    observer
}

fn active_rules(observer: &Observer) -> Vec<RuleId> {
    observer.active_problems().map(|problem| problem.rule).collect()
}

#[test]
fn problem_opens_and_resolves_as_updates_arrive() {
    let mut observer = watcher_of(&cluster_with_a_down_node());
    assert_eq!(active_rules(&observer), [RuleId::NodeDown]);
    observer.set_now(ago(-2));
    send_state(&mut observer, 2, &healthy_cluster());
    let node_down = observer.problems().iter().find(|problem| problem.rule == RuleId::NodeDown);
    assert_eq!(node_down.and_then(|problem| problem.resolved_at), Some(ago(-2)));
}

#[test]
fn outage_is_looked_up_once_after_the_node_is_back_and_explains_its_problem() {
    let requested = |observer: &mut Observer| -> Vec<_> {
        let outage = |request| match request {
            EvidenceRequest::OutageCause(outage) => Some(outage),
            _ => None,
        };
        observer.take_commands().iter().flat_map(requests_in).filter_map(outage).collect()
    };
    let mut observer = watcher_of(&healthy_cluster());
    observer.set_now(ago(-2));
    send_state(&mut observer, 2, &cluster_with_a_down_node());
    assert_eq!(requested(&mut observer), []);
    observer.set_now(ago(-4));
    send_state(&mut observer, 3, &healthy_cluster());
    let [outage] = <[_; 1]>::try_from(requested(&mut observer)).unwrap();
    assert!(outage.window.contains(ago(-3)) && !outage.window.contains(ago(600)));

    let quote = (ago(1), "Out of memory: Killed process 812 (java)".to_owned());
    let verdict = OutageVerdict::HostRebooted(ago(-3));
    let cause = OutageCause {
        lost_at: outage.lost_at,
        verdict: verdict.clone(),
        quotes: vec![quote.clone()],
    };
    let key = EvidenceRequest::OutageCause(outage.clone()).key();
    observer.handle_event(Event::Evidence(
        (key, Some(Delta::Evidence(Reading::OutageExplained(outage.node, cause)))).into(),
    ));
    for (generation, secs) in [(4, -6), (5, -8)] {
        observer.set_now(ago(secs));
        send_state(&mut observer, generation, &healthy_cluster());
    }
    assert_eq!(requested(&mut observer), []);
    let problem = observer.problems().iter().find(|p| p.rule == RuleId::NodeDown).unwrap();
    assert!(problem.explanation.contains(&verdict.describe()), "{problem:?}");
    assert_eq!(problem.evidence.iter().filter(|evidence| evidence.text == quote.1).count(), 1);
}

#[test]
fn data_is_stale_until_the_next_update() {
    let mut observer = watcher_of(&healthy_cluster());
    assert!(observer.is_live());
    observer.set_now(ago(-10));
    assert_eq!(observer.data_age(), Duration::from_secs(10));
    assert_eq!(observer.health(), ClusterHealth::Stale);
    observer.handle_event(Event::Update(Generation(1), Vec::new(), ago(-10)));
    assert!(observer.is_live());
}

#[test]
fn connection_stays_lost_while_reconnecting() {
    let mut observer = watcher_of(&healthy_cluster());
    let endpoint = "m1".to_owned();
    let reason = "gone".to_owned();
    let retry_in = Duration::ZERO;
    let lost = ConnectionStatus::Lost { endpoint, reason, retry_in, leaderless: None };
    observer.handle_event(Event::Connection(Generation(1), lost));
    let connecting = ConnectionStatus::Connecting { endpoint: "m1".into() };
    observer.handle_event(Event::Connection(Generation(2), connecting));
    assert_eq!(observer.health(), ClusterHealth::Lost);
    assert_eq!(observer.disconnect_reason().as_deref(), Some("gone"));
}

#[test]
fn updates_from_before_a_failover_are_ignored() {
    let mut observer = watcher_of(&healthy_cluster());
    let notification = connect(&mut observer, 2, "m2");
    assert!(matches!(notification, Some(Notification::Connected { is_failover: true, .. })));
    send_state(&mut observer, 1, &healthy_cluster().node("w3"));
    assert_eq!(observer.store().nodes().len(), 5);
}

#[test]
fn different_swarm_id_is_reported() {
    let mut observer = watcher_of(&healthy_cluster());
    let info = ClusterInfo { id: "another".into(), ..healthy_cluster().info() };
    let update = Event::Update(Generation(1), vec![Delta::Cluster(info)], NOW);
    assert!(matches!(observer.handle_event(update), Some(Notification::SwarmChanged)));
}

#[test]
fn acknowledgment_survives_a_restart() {
    let mut observer = watcher_of(&cluster_with_a_down_node());
    let problem = observer.active_problems().next().unwrap().clone();
    observer.suppress(&problem, Some(Quiet::Acknowledged));
    let stored = observer.take_commands().into_iter().find_map(|command| match command {
        Command::Store(skep::state::Record::Muted(suppressed)) => Some(suppressed),
        _ => None,
    });
    let mut restarted = watcher_of(&cluster_with_a_down_node());
    restarted.handle_event(Event::History(Vec::new(), stored.unwrap()));
    restarted.update_problems();
    assert!(active_rules(&restarted).is_empty());
}

#[test]
fn loaded_store_has_the_same_problems_as_a_session() {
    let cluster = cluster_with_a_down_node();
    let mut observer =
        Observer::with_store(cluster.store(), "m1".into(), Thresholds::default(), NOW, 5_000);
    observer.evaluate_all();
    assert_eq!(observer.manager_now(), NOW);
    assert_eq!(active_rules(&observer), active_rules(&watcher_of(&cluster)));
}
