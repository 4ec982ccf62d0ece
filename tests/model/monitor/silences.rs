//! Tests how silences are read, which problems they cover, and their effect on alerts.

use skep::{
    cluster::{Availability, Delta, Leaderless, NodeState, Silence, TaskState, UpdateState},
    config::CONNECTION_RULE,
    triage::{RuleId, Severity, Thresholds, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago},
    monitor::alerts::{
        OPEN, RESOLVED, Simulation, healthy, one, unreachable, webhook, with_failing,
        with_services_on_worker, worker_down,
    },
};

const W1: (&str, &str) = ("nodes", "w1");

fn silenced(c: Cluster, fields: &[(&str, &str)]) -> Cluster {
    c.silence(600, fields)
}

/// Returns the objects of the problems that need attention.
fn active(c: &Cluster) -> Vec<String> {
    let mut sim = webhook();
    sim.run(c, 30);
    sim.observer.active_problems().map(|problem| problem.object.clone()).collect()
}

#[test]
fn labels_round_trip_and_malformed_silences_are_ignored() {
    let fields = [("nodes", "w1,w2"), ("rules", "node-down"), ("by", "ann"), ("comment", "a, b")];
    let config = silenced(healthy(), &fields).configs.remove(0);
    let silence = Silence::from_config(&config).unwrap();
    assert_eq!(
        (silence.scope.nodes.len(), &*silence.comment, silence.until),
        (2, "a, b", ago(-600))
    );
    let mut labels = silence.labels();
    labels.sort();
    let stored = config.labels.iter().map(|(key, value)| (key.to_string(), value.to_string()));
    assert_eq!(labels, stored.collect::<Vec<_>>());

    let long = "x".repeat(2_000);
    let mut newer = silenced(worker_down(), &[W1]);
    newer.configs[0].labels[0].1 = "2".into();
    for c in [
        newer,
        silenced(worker_down(), &[]),
        silenced(worker_down(), &[("nodes", ""), ("rules", "node-down")]),
        silenced(worker_down(), &[("node", "w2"), ("rules", "node-down")]),
        silenced(worker_down(), &[W1, ("until", "tomorrow")]),
        silenced(worker_down(), &[W1, ("comment", &long)]),
        worker_down().silence(-1, &[W1]),
        worker_down().silence(40 * 86_400, &[W1]),
    ] {
        assert_eq!(active(&c), ["w1"], "{:?}", c.configs);
    }
}

#[test]
fn silence_covers_only_the_problems_in_its_scope() {
    let c = with_failing(healthy(), "shop_web", 2, 1);
    let mut c = with_failing(c, "blog_web", 2, 2).node("w3");
    c = c.down("w3", "heartbeat failure");
    for (fields, remaining) in [
        (&[("nodes", "w3")][..], &["blog_web", "shop_web"][..]),
        (&[("nodes", "id-of-w3"), ("stacks", "blog")], &["shop_web"]),
        (&[("services", "shop_web,blog_web")], &["w3"]),
        (&[("rules", "exit-code")], &["w3"]),
        (&[("rules", "service-below")], &["blog_web", "w3"]),
        (&[("stacks", "shop"), ("rules", "exit-code")], &["blog_web", "w3"]),
        (&[("nodes", "w3"), ("rules", "node-disk-low")], &["blog_web", "shop_web", "w3"]),
    ] {
        let mut objects = active(&silenced(c.clone(), fields));
        objects.sort();
        assert_eq!(objects, remaining, "{fields:?}");
    }
}

#[test]
fn node_silence_covers_missing_replicas_but_not_a_service_that_is_down() {
    assert_eq!(active(&silenced(worker_down().service("web", 5), &[W1])), [""; 0]);
    let outage = with_services_on_worker(worker_down());
    assert_eq!(active(&silenced(outage.clone(), &[W1])), ["w1"]);
    assert_eq!(active(&silenced(outage.clone(), &[("rules", "node-down")])), ["w1"]);
    assert_eq!(active(&silenced(outage, &[W1, ("stacks", "shop")])), [""; 0]);
}

#[test]
fn node_silence_covers_replicas_that_fit_nowhere_after_a_drain() {
    let error = "no suitable node (max replicas per node limit exceed)";
    let mut c = healthy().service("web", 5);
    c.last().max_per_node = 1;
    c.tasks.retain(|task| task.node != Some("id-of-w1".into()));
    let slot = (1..=5).find(|slot| c.tasks.iter().all(|task| task.slot != *slot)).unwrap();
    c = c.task(slot, TaskState::Pending, error, 600);
    c.tasks.last_mut().unwrap().node = None;
    c.nodes[3].availability = Availability::Drain;
    assert_eq!(active(&silenced(c.clone(), &[("nodes", "w2")])), ["web"]);
    assert_eq!(active(&silenced(c, &[W1])), [""; 0]);
}

#[test]
fn silenced_update_rule_does_not_cover_an_outage() {
    for (failing, expected) in [(1, 0), (2, 1)] {
        let c = with_failing(healthy(), "web", 2, failing).update(UpdateState::Paused, "failure");
        assert_eq!(active(&silenced(c, &[("rules", "update-paused")])).len(), expected);
    }
}

#[test]
fn manager_silence_covers_quorum_at_risk_but_not_lost_quorum() {
    let mut sim = webhook();
    let c = silenced(healthy(), &[("nodes", "m2,m3")]);
    assert_eq!(sim.run(&c, 5), []);
    let at_risk = unreachable(c, 2);
    assert_eq!(sim.run(&at_risk, 60), []);
    assert_eq!(sim.observer.problems()[0].rule, RuleId::QuorumRisk);
    assert_eq!(sim.run(&at_risk.down("m3", "heartbeat failure"), 60), []);
    sim.disconnect(Some(Box::new(Leaderless { since: NOW, responding: vec![], unresponsive: 2 })));
    assert_eq!(sim.wait(60), one(OPEN, "quorum-lost"));

    let other = unreachable(silenced(healthy(), &[("nodes", "m2")]), 2);
    assert_eq!(active(&other), ["swarm"]);
}

#[test]
fn problem_is_sent_when_its_silence_expires_or_is_removed() {
    let mut sim = webhook();
    assert_eq!(sim.run(&silenced(worker_down(), &[W1]), 590), []);
    assert_eq!(sim.wait(30), one(OPEN, "lost id-of-w1"));

    let mut sim = webhook();
    assert_eq!(sim.run(&silenced(worker_down(), &[W1]), 60), []);
    sim.apply(vec![Delta::Configs(Vec::new())]);
    assert_eq!(sim.wait(20), one(OPEN, "lost id-of-w1"));
}

#[test]
fn lost_connection_can_be_silenced_by_its_rule_until_the_silence_expires() {
    let mut sim = webhook();
    sim.run(&silenced(healthy(), &[("rules", CONNECTION_RULE)]), 5);
    sim.disconnect(None);
    assert_eq!(sim.wait(590), []);
    assert_eq!(sim.wait(60), one(OPEN, CONNECTION_RULE));
}

#[test]
fn silence_ends_the_resending_across_a_restart_and_the_alert_still_resolves() {
    let mut sim = Simulation::new("alertmanager", "");
    let resends =
        |sim: &mut Simulation| sim.tracker.take_resends(&sim.policy, sim.observer.now()).len();
    assert_eq!(sim.run(&worker_down(), 20).len(), 1);
    assert!(sim.tracker.take_unsaved() && resends(&mut sim) == 1);
    assert_eq!(sim.run(&silenced(worker_down(), &[W1]), 70), []);
    assert!(sim.tracker.take_unsaved() && resends(&mut sim) == 0);
    sim.restart();
    assert_eq!(resends(&mut sim), 0);
    assert_eq!(sim.run(&worker_down(), 70), []);
    assert_eq!(resends(&mut sim), 1);
    sim.run(&silenced(worker_down(), &[W1]), 5);
    assert_eq!(sim.run(&silenced(healthy(), &[W1]), 60), one(RESOLVED, "lost id-of-w1"));
}

#[test]
fn silenced_stack_does_not_page_its_own_target_for_a_lost_node() {
    let c = silenced(with_services_on_worker(worker_down()), &[("stacks", "shop")]);
    assert_eq!(Simulation::new("webhook", "stacks = ['shop']").run(&c, 60), []);
    assert_eq!(webhook().run(&c, 60), one(OPEN, "lost id-of-w1"));
}

#[test]
fn silences_affect_neither_one_shot_checks_nor_unused_configs() {
    let mut c = silenced(worker_down(), &[W1]);
    c.configs[0].created = Some(ago(3 * 86_400));
    let all = problems(&c.store(), NOW, &Thresholds::default());
    assert!(all[0].rule == RuleId::NodeDown && all[0].needs_attention());
    assert!(all.iter().all(|problem| problem.rule != RuleId::ConfigUnused));
}

#[test]
fn lost_drained_node_is_a_warning_unless_quorum_or_a_service_suffers() {
    for state in [NodeState::Down, NodeState::Disconnected] {
        let lost = |mut c: Cluster, index: usize| {
            let node = &mut c.nodes[index];
            node.availability = Availability::Drain;
            node.state = state.clone();
            node.updated = Some(ago(300));
            problems(&c.store(), NOW, &Thresholds::default()).remove(0)
        };
        let worker = lost(healthy(), 3);
        assert_eq!(worker.severity, Severity::Warning, "{state}");
        assert!(worker.message.contains("drained"), "{}", worker.message);
        assert_eq!(lost(unreachable(healthy(), 2), 2).severity, Severity::Critical, "{state}");
        if state == NodeState::Down {
            assert_eq!(lost(with_services_on_worker(healthy()), 3).severity, Severity::Critical);
        }
    }
}

#[test]
fn scope_that_the_key_suggests_covers_its_problem() {
    let at_risk = unreachable(healthy(), 2);
    for c in [with_services_on_worker(worker_down()), with_failing(healthy(), "web", 1, 1), at_risk]
    {
        let mut sim = webhook();
        sim.run(&c, 30);
        let scope = sim.observer.problems()[0].silence_scope(sim.observer.store());
        let lists = scope.lists().map(|(kind, names)| (format!("{kind}s"), names.join(",")));
        let fields: Vec<(&str, &str)> = lists
            .iter()
            .filter(|(_, names)| !names.is_empty())
            .map(|(k, v)| (&**k, &**v))
            .collect();
        assert_eq!(active(&silenced(c, &fields)), [""; 0], "{scope:?}");
    }
}
