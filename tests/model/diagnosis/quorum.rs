//! Tests quorum tracking: which managers vote, which votes are lost, and hosts that rejoin.

use std::sync::Arc;

use serde_json::json;
use skep::{
    action::plan::{Change, ConfirmMode, Document, NodeChange, Plan, Refusal, WarningId},
    cluster::{
        Availability, Delta, Leaderless, ManagerReport, Node, NodeState, Reachability, Role, Since,
        Store, TaskState, Timestamp, UpdateState, UpdateStatus, VoteLoss, grant::ClusterNo,
    },
    commands::{ClusterSnapshot, Verdict, check, snapshot_text},
    triage::{
        Onset, Problem, Remedy, RuleId, Severity, Thresholds, Triage, blast_radius, problems,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    expected_warning::{assert_warnings, expected},
};

/// Builds a cluster of three managers and a worker, each with its own address.
fn three_manager_cluster() -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("w4");
    for index in 0..c.nodes.len() {
        set_address(&mut c, index, index + 1);
    }
    c.service("web", 2)
}

fn set_address(c: &mut Cluster, node: usize, host: usize) {
    let host = format!("10.0.0.{host}");
    c.nodes[node].addr = host.as_str().into();
    if let Some(manager) = &mut c.nodes[node].manager {
        manager.addr = format!("{host}:2377").into();
    }
}

/// Makes the host of `node` rejoin the swarm with the given ID and role.
fn rejoined(mut c: Cluster, node: usize, id: &str, role: Role) -> Cluster {
    let mut new = c.nodes[node].clone();
    new.id = id.into();
    new.created = Some(ago(60));
    new.role = role.clone();
    if role == Role::Worker {
        new.manager = None;
    } else if let Some(manager) = &mut new.manager {
        manager.leader = false;
    }
    c.nodes.push(new);
    c
}

/// Marks a node as down but leaves it reachable, which is how the engine lists an old entry whose
/// address now belongs to a new node.
fn down(mut c: Cluster, node: usize) -> Cluster {
    c.nodes[node].state = NodeState::Down;
    c.nodes[node].message = "heartbeat failure".into();
    c.nodes[node].updated = Some(ago(40));
    c
}

/// Builds a cluster in which a manager force-left and rejoined, leaving four voters on three hosts.
fn four_voters() -> Cluster {
    down(rejoined(three_manager_cluster(), 2, "id-of-m3-now", Role::Manager), 2)
}

fn all_problems(c: &Cluster) -> Vec<Arc<Problem>> {
    problems(&c.store(), NOW, &Thresholds::default())
}

fn plan(c: &Cluster, node: usize, change: NodeChange) -> Plan {
    let node = &c.nodes[node];
    let document = Document::from_node(&json!({
        "ID": node.id.as_str(), "Version": { "Index": node.version },
        "Description": { "Hostname": &*node.hostname },
        "Spec": { "Role": node.role.as_str(), "Availability": node.availability.as_str() },
    }));
    Plan::new(ClusterNo(0), &[document.unwrap()], &Change::Node(change), &c.store())
}

#[test]
fn replaced_voter_is_lost_even_though_it_looks_reachable() {
    let c = four_voters();
    let store = c.store();
    let health = store.health();
    assert_eq!((health.reachable, health.managers), (3, 4));
    let quorum = store.quorum();
    let old = quorum.voter(&c.nodes[2].id).unwrap();
    assert_eq!(old.lost, Some(VoteLoss::Replaced("id-of-m3-now".into())));
    assert_eq!((quorum.needed(), quorum.fault_tolerance()), (3, Some(0)));
    assert!(quorum.has_active_vote(&"id-of-m3-now".into()));

    let reported = all_problems(&c);
    let risk =
        reported.iter().find(|p| p.rule == RuleId::QuorumRisk).expect("quorum-risk should fire");
    assert_eq!(
        risk.message,
        "quorum at risk: 3 of 4 managers reachable, can't lose another (lost: stale entry id-of-m3 \
         of m3)"
    );
    assert!(risk.remedies[0].1.starts_with("demote stale entry id-of-m3"), "{:?}", risk.remedies);
    let folded = &risk.related[0];
    assert_eq!((folded.rule, folded.remedies[0].0), (RuleId::ManagerUnreachable, Remedy::Demote));
    for rule in [RuleId::NodeDown, RuleId::ManagersEven, RuleId::NodeLeftBehind] {
        assert!(!reported.iter().any(|p| p.rule == rule), "{rule}");
    }
}

#[test]
fn replaced_voter_is_lost_while_still_listed_as_ready() {
    // For 15 seconds, the old entry is still `ready` and its Raft address responds.
    let c = rejoined(three_manager_cluster(), 2, "id-of-m3-now", Role::Manager);
    assert_eq!(c.store().health().reachable, 3);
    // A new worker at the same address could be another host while the old entry is still ready.
    let mut c = rejoined(three_manager_cluster(), 3, "id-of-w4-now", Role::Worker);
    assert!(c.store().successor(&c.nodes[3]).is_none());
    c = down(c, 3);
    assert!(c.store().successor(&c.nodes[3]).is_some());
}

#[test]
fn down_manager_is_lost_regardless_of_raft_reachability() {
    let c = down(three_manager_cluster(), 2);
    assert_eq!(c.store().health().reachable, 2);
    let reported = all_problems(&c);
    assert_eq!(reported[0].rule, RuleId::NodeDown);
    assert!(reported[0].message.contains("quorum at risk"), "{}", reported[0].message);
    let sentences = blast_radius(&c.store(), &c.nodes[1]).describe();
    assert_eq!(sentences[0], "quorum is lost: 1 of 3 managers left, 2 needed");
}

#[test]
fn plans_account_for_lost_voters() {
    let c = four_voters();
    let sentences = blast_radius(&c.store(), &c.nodes[1]).describe();
    assert_eq!(sentences[0], "quorum is lost: 2 of 4 managers left, 3 needed");
    let demote = || NodeChange::Role(Role::Worker);
    // Demoting `m2` would leave three voters, one of which is lost.
    let demotion = plan(&c, 1, demote());
    assert!(!demotion.is_empty() && demotion.confirm == ConfirmMode::Type("m2".into()));
    assert_warnings(&demotion.warnings[..1], [expected!(NoFaultTolerance, "2 of 3 managers")]);
    // Demoting the old entry restores fault tolerance.
    let repair = plan(&c, 2, demote());
    assert!(repair.warnings.is_empty(), "{:?}", repair.warnings);
    assert!(
        repair.steps[0].task_summary.contains("tolerate one manager failure"),
        "{}",
        repair.steps[0].task_summary
    );
    let drained = plan(&c, 1, NodeChange::Availability(Availability::Drain));
    assert_warnings(
        &drained.warnings[..1],
        [expected!(ManagerNeededForQuorum, "m2", "2 of 4 managers", "needs 3")],
    );
    let promoted = plan(&c, 3, NodeChange::Role(Role::Manager));
    assert!(
        promoted.steps[0].task_summary.contains("tolerate one manager failure"),
        "{}",
        promoted.steps[0].task_summary
    );
    // Draining a worker gives no quorum warning.
    let worker = plan(&c, 3, NodeChange::Availability(Availability::Drain)).warnings;
    assert!(worker.iter().all(|w| w.id == WarningId::Evicted), "{worker:?}");
}

#[test]
fn demotion_is_rejected_when_two_voters_are_already_lost() {
    let c = down(four_voters(), 1);
    let demotion = plan(&c, 0, NodeChange::Role(Role::Worker));
    assert!(
        matches!(demotion.skipped[0].reason, Refusal::QuorumLost { reachable: 1, total: 3, .. }),
        "{:?}",
        demotion.skipped
    );
}

#[test]
fn stale_entry_of_a_rejoined_host_is_only_advice() {
    let mut c = down(rejoined(three_manager_cluster(), 3, "id-of-w4-now-0123", Role::Worker), 3);
    for task in &mut c.tasks {
        task.node = Some(c.nodes[0].id.clone());
    }
    let reported = all_problems(&c);
    let alerts: Vec<_> = reported.iter().filter(|p| p.severity > Severity::Advice).collect();
    assert!(alerts.is_empty(), "{alerts:?}");
    let advice = reported
        .iter()
        .find(|p| p.rule == RuleId::NodeLeftBehind)
        .expect("node-left-behind should fire");
    assert_eq!(
        advice.message,
        "stale entry id-of-w4 of w4 remains after the node rejoined as id-of-w4-now"
    );
    assert_eq!(advice.remedies[0].0, Remedy::Delete);
    // A node that shares only the hostname or only the address is a different machine.
    let changes: [fn(&mut Node); 2] = [|n| n.hostname = "x".into(), |n| n.addr = "10.9.9.9".into()];
    for change in changes {
        let mut c = c.clone();
        change(c.nodes.last_mut().unwrap());
        assert_eq!(all_problems(&c)[0].rule, RuleId::NodeDown);
    }
}

#[test]
fn former_manager_without_a_vote_can_be_removed() {
    // After `--force-new-cluster`, the node has the manager role but is not a Raft member.
    let mut c = down(three_manager_cluster(), 2);
    c.nodes[2].manager = None;
    let offers_removal = |c: &Cluster| {
        let reported = all_problems(c);
        let down =
            reported.iter().find(|p| p.rule == RuleId::NodeDown).expect("node-down should fire");
        down.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Delete)
    };
    assert!(
        offers_removal(&c) && !offers_removal(&down(three_manager_cluster(), 2)),
        "removal should be offered only if it would work"
    );
    let plan = plan(&c, 2, NodeChange::Remove);
    assert!(plan.skipped.is_empty() && !plan.is_empty(), "{:?}", plan.skipped);
    assert_eq!(c.nodes[2].role, Role::Manager);
    // A manager that still has a vote cannot be removed.
    let voter = down(three_manager_cluster(), 2);
    assert_eq!(self::plan(&voter, 2, NodeChange::Remove).skipped[0].reason, Refusal::NodeIsManager);
}

#[test]
fn managers_in_unknown_state_during_an_election_count_as_reachable() {
    let mut c = three_manager_cluster();
    for node in &mut c.nodes {
        node.state = NodeState::Unknown;
        if let Some(manager) = &mut node.manager {
            manager.reachability = Reachability::Unknown;
        }
    }
    assert_eq!(c.store().health().reachable, 3);
}

/// On a busy host, a single message between two managers can time out while the next one arrives.
#[test]
fn briefly_unreachable_manager_is_not_reported() {
    let mut store = three_manager_cluster().store();
    let mut nodes = three_manager_cluster().nodes;
    nodes[2].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    store.apply(Delta::Nodes(nodes.clone()), NOW);
    assert_eq!(store.health().reachable, 2, "the header should match the engine");
    let quorum_rules = |store: &Store, now| {
        let reported = problems(store, now, &Thresholds::default());
        let is_quorum_rule =
            |p: &&Arc<Problem>| [RuleId::QuorumRisk, RuleId::ManagerUnreachable].contains(&p.rule);
        reported.iter().filter(is_quorum_rule).map(|p| p.rule).collect::<Vec<_>>()
    };
    assert!(quorum_rules(&store, ago(-14)).is_empty());
    assert_eq!(
        quorum_rules(&store, ago(-15)),
        [RuleId::QuorumRisk],
        "manager-unreachable should be grouped under it"
    );
    // A manager whose heartbeats have also stopped is reported immediately.
    nodes[2].state = NodeState::Down;
    nodes[2].version += 1;
    store.apply(Delta::Nodes(nodes), ago(-2));
    let reported = problems(&store, ago(-2), &Thresholds::default());
    assert!(reported[0].message.contains("quorum at risk"), "{reported:?}");
}

fn answering(id: &str, managers: usize) -> ManagerReport {
    let addresses = (1..=managers).map(|n| {
        (format!("id-of-m{n}").as_str().into(), format!("10.0.0.{n}:2377").as_str().into())
    });
    ManagerReport {
        id: id.into(),
        name: id.strip_prefix("id-of-").unwrap_or(id).into(),
        managers: addresses.collect(),
    }
}

/// Returns an update in which one of three managers responds without a leader, and `silent` other
/// configured managers do not respond.
fn leaderless(silent: usize, since: i64) -> Delta {
    let answering = vec![answering("id-of-m1", 3)];
    Delta::Leaderless(Leaderless { since: ago(since), responding: answering, unresponsive: silent })
}

fn quorum_lost_problem(store: &Store, now: Timestamp) -> Option<Arc<Problem>> {
    problems(store, now, &Thresholds::default()).into_iter().find(|p| p.rule == RuleId::QuorumLost)
}

#[test]
fn missing_leader_is_reported_as_lost_quorum_after_the_election_timeout() {
    let mut store = Store::default();
    store.apply(leaderless(0, 0), NOW);
    assert!(quorum_lost_problem(&store, NOW).is_none(), "an election is not an outage");
    // A repeated update does not restart the timer.
    store.apply(leaderless(0, -10), ago(-10));
    assert!(quorum_lost_problem(&store, ago(-11)).is_none(), "an election is not an outage");
    let late =
        quorum_lost_problem(&store, ago(-13)).expect("an election should have finished by now");
    assert_eq!(
        late.message,
        "quorum lost, or m1 is isolated: no leader, 1 of 3 managers responds (m1), 2 needed; not \
         contacted or not responding: 10.0.0.2, 10.0.0.3"
    );
    assert_eq!(late.severity, Severity::Critical);
    // The leader was already missing when skep connected.
    assert_eq!(late.since, Onset::By(NOW));
    let mut store = three_manager_cluster().store();
    store.apply(leaderless(2, 0), NOW);
    assert_eq!(
        quorum_lost_problem(&store, NOW).unwrap().since,
        Onset::By(NOW),
        "managers report a missing leader late"
    );
}

#[test]
fn quorum_is_lost_immediately_if_all_managers_were_queried_and_too_few_respond() {
    let mut store = three_manager_cluster().store();
    store.apply(leaderless(2, 0), NOW);
    let reported = problems(&store, NOW, &Thresholds::default());
    assert_eq!(reported[0].rule, RuleId::QuorumLost);
    assert_eq!(
        reported[0].message,
        "quorum lost: no leader, 1 of 3 managers responds (m1), 2 needed; no response from m2, m3"
    );
    // Receiving a node list shows that there is a leader.
    store.apply(Delta::Nodes(three_manager_cluster().nodes), NOW);
    assert!(quorum_lost_problem(&store, NOW).is_none() && store.leaderless().is_none());
}

/// The last node list showed two of three managers as unreachable, so an election cannot succeed.
#[test]
fn lost_quorum_stays_reported_until_there_is_a_leader() {
    let mut before = three_manager_cluster();
    for index in [1, 2] {
        let manager = before.nodes[index].manager.as_mut().unwrap();
        manager.reachability = Reachability::Unreachable;
    }
    let mut store = before.store();
    let message =
        quorum_lost_problem(&store, NOW).expect("the node list shows lost quorum").message.clone();
    store.apply(leaderless(0, 0), NOW);
    assert_eq!(
        quorum_lost_problem(&store, NOW).expect("quorum should still be lost").message,
        message
    );
    assert!(
        quorum_lost_problem(&store, ago(-21))
            .is_some_and(|p| p.message.contains("no leader, 1 of 3"))
    );
    store.apply(Delta::Nodes(three_manager_cluster().nodes), NOW);
    assert!(quorum_lost_problem(&store, NOW).is_none());
}

#[test]
fn resolved_problem_keeps_the_quorum_lost_message() {
    let mut store = three_manager_cluster().store();
    let mut triage = Triage::new(Thresholds::default());
    triage.update(&mut store, NOW);
    store.apply(leaderless(2, 0), NOW);
    triage.evaluate_swarm(&store, NOW);
    // One manager returns, and the two elect a leader.
    let answering = vec![answering("id-of-m1", 3), answering("id-of-m2", 3)];
    let status = Leaderless { since: ago(-20), responding: answering, unresponsive: 1 };
    store.apply(Delta::Leaderless(status), ago(-20));
    triage.evaluate_swarm(&store, ago(-20));
    assert!(triage.problems()[0].message.starts_with("no leader, although 2 of 3"));
    store.apply(Delta::Nodes(three_manager_cluster().nodes), ago(-25));
    triage.evaluate_swarm(&store, ago(-25));
    let resolved = &triage.problems()[0];
    assert!(
        resolved.resolved_at.is_some() && resolved.message.starts_with("quorum lost"),
        "{resolved:?}"
    );
}

/// No task can start without a leader, so a waiting service is not a separate problem. A failing
/// service is.
#[test]
fn service_waiting_for_a_leader_is_grouped_under_lost_quorum() {
    let active_problems = |state, err| {
        let mut c = three_manager_cluster();
        for index in [1, 2] {
            c.nodes[index].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
        }
        c.tasks.pop();
        let reported = all_problems(&c.task(2, state, err, 300));
        reported.into_iter().filter(|p| p.needs_attention()).collect::<Vec<_>>()
    };
    for state in [TaskState::Pending, TaskState::Shutdown] {
        let reported = active_problems(state.clone(), "");
        let [quorum] = reported.as_slice() else { panic!("{state}: {reported:?}") };
        assert!(quorum.message.ends_with("; 1 service is missing replicas"), "{}", quorum.message);
        assert!(quorum.related.iter().any(|p| p.rule == RuleId::ServiceBelow), "{state}");
    }
    let reported = active_problems(TaskState::Failed, "task: non-zero exit (3)");
    let rules: Vec<RuleId> = reported.iter().map(|p| p.rule).collect();
    assert_eq!(rules, [RuleId::QuorumLost, RuleId::ServiceBelow]);
}

/// A manager may return a stale node list in which no manager is the leader.
#[test]
fn node_list_without_a_leader_does_not_count_as_healthy() {
    let mut without_leader = three_manager_cluster();
    let managers = without_leader.nodes.iter_mut().filter_map(|node| node.manager.as_mut());
    managers.for_each(|manager| manager.leader = false);
    let mut store = three_manager_cluster().store();
    store.apply(Delta::Nodes(without_leader.nodes.clone()), NOW);
    assert!(quorum_lost_problem(&store, ago(-2)).is_none(), "an election may be in progress");
    store.apply(Delta::Nodes(without_leader.nodes), ago(-20));
    assert!(quorum_lost_problem(&store, ago(-20)).is_some_and(|p| p.message.contains("no leader")));
    store.apply(Delta::Nodes(three_manager_cluster().nodes), ago(-30));
    assert!(quorum_lost_problem(&store, ago(-30)).is_none());
    let mut events = store.journal().iter().map(|entry| &*entry.text);
    assert!(events.any(|text| text == "leader elected after at least 30s without one"));
}

#[test]
fn responding_majority_gets_time_to_elect_a_leader() {
    let mut store = Store::default();
    let answering = vec![answering("id-of-m1", 3), answering("id-of-m2", 3)];
    let status = Leaderless { since: NOW, responding: answering, unresponsive: 1 };
    store.apply(Delta::Leaderless(status), NOW);
    assert!(quorum_lost_problem(&store, NOW).is_none());
}

#[test]
fn lost_quorum_appears_in_check_snapshot_and_report() {
    let mut store = Store::default();
    store.apply(leaderless(2, 5), NOW);
    let name = "default".to_owned();
    let endpoint = "unix:///d".to_owned();
    let mut snapshot = ClusterSnapshot::new(
        store,
        NOW,
        name,
        endpoint,
        std::time::Duration::ZERO,
        &Thresholds::default(),
    );
    snapshot.set_title(None);
    assert!(snapshot.leaderless_reason().is_some_and(|reason| reason.contains("quorum lost")));
    let report = snapshot.incident(Since::At(ago(60))).markdown();
    assert!(report.contains("| nodes | unknown: the Swarm has no leader |"), "{report}");
    assert!(report.contains("1 of 3 managers responds"), "{report}");
    // Unknown details are omitted.
    assert!(report.starts_with("# Incident report: unix:///d\n"), "{report}");
    assert!(report.contains("| swarm | via unix:///d |"), "{report}");
    assert!(!report.contains("## Versions") && !report.contains("- API"), "{report}");
    let results = [Ok(snapshot)];
    let (verdict, text) = check(&results, false);
    assert!(verdict == Verdict::Critical && text.contains("SWARM CRITICAL: quorum lost"), "{text}");
    let [Ok(snapshot)] = results else { panic!("expected one snapshot") };
    let text = snapshot_text(std::slice::from_ref(&snapshot));
    assert_eq!(text.matches("  unknown: quorum lost: no leader, 1 of 3").count(), 3, "{text}");
    let json: serde_json::Value =
        serde_json::from_str(&crate::cluster_fixture::snapshot_json(&[snapshot])).unwrap();
    assert_eq!(json["clusters"][0]["problems"][0]["rule"], "quorum-lost");
    assert!(json["clusters"][0]["error"].as_str().is_some_and(|e| e.contains("quorum lost")));
}

#[test]
fn quorum_risk_ranks_above_a_service_that_never_ran() {
    let top_rules = |created: i64| {
        let mut c = down(three_manager_cluster(), 2).service("web", 1);
        c.nodes[2].state = NodeState::Ready;
        c.nodes[2].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
        c.tasks.retain(|t| t.service != c.services.last().unwrap().id);
        let mut c = c.task(1, TaskState::Rejected, "No such image: x", 20);
        c.last().created = Some(ago(created));
        c.last().update = (created > 60).then(|| UpdateStatus {
            state: UpdateState::Completed,
            message: "update completed".into(),
            started: Some(ago(900)),
            completed: Some(ago(890)),
        });
        all_problems(&c).iter().map(|p| p.rule).take(2).collect::<Vec<_>>()
    };
    assert_eq!(top_rules(60), [RuleId::QuorumRisk, RuleId::ServiceDown]);
    assert_eq!(
        top_rules(86_400),
        [RuleId::ServiceDown, RuleId::QuorumRisk],
        "the service had users"
    );
}
