//! Tests triage across a whole swarm and over time: grouping, ranking, history
//! and incremental updates.

use std::sync::Arc;

use skep::{
    cluster::{
        Availability, Delta, EngineTaskCounts, Entry, EntryCategory, EntryLevel, ListId, ListScope,
        NodeState, ProblemOnset, Reachability, Role, StatePart, Store, Subject, Task, TaskState,
        Timestamp, UpdateState,
    },
    triage::{
        Onset, Problem, Quiet, Remedy, RuleId, Severity, Thresholds, Triage, blast_radius,
        describe_inexact_onset, problems,
    },
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster, listed};

fn all_problems(cluster: &Cluster) -> Vec<Arc<Problem>> {
    problems(&cluster.store(), NOW, &Thresholds::default())
}

fn rules_and_severities(cluster: &Cluster) -> Vec<(RuleId, Severity)> {
    all_problems(cluster).into_iter().map(|p| (p.rule, p.severity)).collect()
}

fn healthy_cluster() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 4)
}

#[test]
fn lost_node_groups_the_services_it_affected() {
    let mut c = healthy_cluster().service("db", 1).down("n4", "heartbeat failure");
    let node_id = c.nodes[3].id.clone();
    c.tasks.last_mut().unwrap().node = Some(node_id);
    let reported = all_problems(&c);
    assert_eq!(reported.iter().map(|p| p.rule).collect::<Vec<_>>(), [RuleId::NodeDown]);
    assert_eq!(
        reported[0].message,
        "node n4 is down (heartbeat failure); db is down; 1 service is missing replicas; 2 tasks \
         affected"
    );
    assert_eq!(reported[0].brief, " is down; db is down; 1 service is missing replicas");
    let folded: Vec<_> = reported[0].related.iter().map(|p| (p.rule, &*p.object)).collect();
    assert_eq!(folded, [(RuleId::ServiceDown, "db"), (RuleId::ServiceBelow, "web")]);
    assert!(reported[0].impact > 90, "the node problem should inherit the impact of the outage");
}

#[test]
fn service_with_its_own_failure_is_not_grouped_under_a_lost_node() {
    let mut c = healthy_cluster().down("n4", "heartbeat failure");
    c.tasks.retain(|t| t.slot != 4);
    c = c.task(4, TaskState::Failed, "task: non-zero exit (3)", 30);
    let rules: Vec<_> = all_problems(&c).iter().map(|p| (p.rule, p.cause)).collect();
    assert_eq!(rules, [(RuleId::NodeDown, None), (RuleId::ServiceBelow, Some(RuleId::ExitCode))]);
}

#[test]
fn failure_before_a_node_was_lost_is_not_blamed_for_the_missing_replica() {
    let mut c = healthy_cluster().down("n4", "heartbeat failure");
    let on_n4 = c.tasks.iter().position(|t| t.node.as_ref() == Some(&c.nodes[3].id)).unwrap();
    let slot = c.tasks[on_n4].slot;
    c.tasks[on_n4].since = Some(ago(120));
    c = c.task(slot, TaskState::Failed, "task: non-zero exit (255)", 130);
    c = c.task(slot, TaskState::Ready, "", 1);
    assert_eq!(rules_and_severities(&c), [(RuleId::NodeDown, Severity::Critical)]);
    // A failure after the node was lost is reported separately.
    c = c.task(slot, TaskState::Failed, "task: non-zero exit (255)", 5);
    assert_eq!(rules_and_severities(&c).len(), 2);
}

#[test]
fn lost_manager_and_quorum_risk_are_one_problem() {
    let mut c = healthy_cluster().down("m3", "heartbeat failure");
    c.nodes[2].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    let reported = all_problems(&c);
    assert_eq!(reported.len(), 1);
    let expected = " is down; quorum at risk: can't lose another manager";
    assert!(
        reported[0]
            .message
            .replace(" (heartbeat failure)", "")
            .starts_with(&format!("manager m3{expected}")),
        "{}",
        reported[0].message
    );
    assert!(reported[0].message.contains(" is down (heartbeat failure); "));
    assert!(reported[0].brief.starts_with(expected), "{}", reported[0].brief);
    let hint = "bring m3 back, or remove it and add another manager";
    assert_eq!(reported[0].remedies[0], (Remedy::Node, hint.to_owned()));
    assert!(reported[0].remedies.iter().any(|(remedy, _)| *remedy == Remedy::Describe));
    let folded: Vec<_> = reported[0].related.iter().map(|p| p.rule).collect();
    assert!(folded.contains(&RuleId::QuorumRisk) && folded.contains(&RuleId::ManagerUnreachable));
}

#[test]
fn start_time_is_approximate_when_task_history_is_full() {
    let mut c = healthy_cluster();
    c.tasks.clear();
    let mut c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 8);
    assert_eq!(all_problems(&c)[0].since, Onset::At(ago(8)));
    for age in [2, 4, 6] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let first = &all_problems(&c)[0];
    assert_eq!(first.since, Onset::By(ago(8)), "earlier failures may have been pruned");
    assert!(first.message.ends_with("4+ failures"), "{}", first.message);
}

#[test]
fn failure_count_does_not_decrease_during_a_crash_loop() {
    let messages_for = |retained: [usize; 2]| {
        let mut c = healthy_cluster();
        c.tasks.clear();
        for (slot, retained) in (1..).zip(retained) {
            for ended in 0..retained as i64 {
                c = c.task(slot, TaskState::Failed, "task: non-zero exit (3)", 2 + ended);
            }
        }
        let first = all_problems(&c)[0].clone();
        (first.message.clone(), first.brief.clone())
    };
    // The manager briefly retains one extra task per slot.
    let (message, brief) = messages_for([4, 4]);
    assert!(message.ends_with("8+ failures"), "{message}");
    assert!(
        brief.ends_with("exit 3, 8+ failures"),
        "the short form should also show a lower bound: {brief}"
    );
    for retained in [[5, 4], [5, 5], [4, 5]] {
        assert_eq!(messages_for(retained), (message.clone(), brief.clone()), "{retained:?}");
    }
    assert!(messages_for([3, 3]).1.ends_with("exit 3, 6 failures"));
}

#[test]
fn start_time_survives_a_restart_of_skep() {
    let mut c = healthy_cluster();
    c.tasks.clear();
    c.last().created = Some(ago(90));
    let first = c.clone().task(1, TaskState::Failed, "task: non-zero exit (3)", 60);
    for age in [2, 4, 6, 8] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let started_at = all_problems(&first)[0].since;
    let mut triage = Triage::new(Thresholds::default());
    let mut store = first.store();
    store.load_onsets(Vec::new());
    triage.evaluate_all(&store, NOW);
    let stored = triage.take_onsets(&store, NOW).unwrap();
    assert_eq!(stored.iter().map(|b| b.since).collect::<Vec<_>>(), [ago(60)]);
    assert_eq!(
        triage.take_onsets(&store, NOW),
        None,
        "unchanged start times should not be written again"
    );
    assert!(
        triage.take_onsets(&store, NOW.add_nanos(61_000_000_000)).is_some(),
        "an ongoing problem should be refreshed after a minute"
    );

    let mut store = c.store();
    let mut later = Triage::new(Thresholds::default());
    later.update(&mut store, NOW);
    let problem = &later.problems()[0];
    assert_eq!(problem.since, Onset::By(ago(8)), "the manager has pruned the older tasks");
    assert_eq!(problem.since.format_age(NOW), ">8s");
    let by = ago(8).format_moment(NOW);
    let created = ago(90).format_moment(NOW);
    let expected = format!("{by}, 8s ago, or earlier; the service was created at {created}");
    assert_eq!(describe_inexact_onset(&store, problem, NOW), expected);
    assert_eq!(
        later.take_onsets(&store, NOW),
        None,
        "the stored start times have not been loaded yet"
    );
    store.load_onsets(stored);
    later.update(&mut store, NOW);
    assert_eq!(later.problems()[0].since, started_at, "the earlier session observed the start");

    let stored = later.take_onsets(&store, NOW).unwrap();
    assert_eq!(
        (stored[0].since, stored[0].exactly),
        (ago(60), true),
        "the stored start time should be unchanged"
    );

    // A session that missed the start still stores the earliest time it knew about.
    let mut newer = c.clone();
    newer.tasks.clear();
    for age in [1, 2, 3, 4] {
        newer = newer.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let mut store = newer.store();
    let seen =
        ProblemOnset { key: stored[0].key.clone(), since: ago(8), exactly: false, seen: NOW };
    store.load_onsets(vec![seen]);
    let mut third = Triage::new(Thresholds::default());
    third.update(&mut store, NOW);
    assert_eq!(third.problems()[0].since, Onset::By(ago(8)));
}

#[test]
fn cause_is_unknown_when_tasks_are_unavailable() {
    let problems_with = |counts: Option<EngineTaskCounts>| {
        let mut c = healthy_cluster();
        c.last().counts = counts;
        let mut store = c.store();
        store.apply(Delta::Unavailable(StatePart::Tasks, "GET /tasks is refused".into()), NOW);
        problems(&store, NOW, &Thresholds::default())
    };
    let degraded = problems_with(Some(EngineTaskCounts { running: 0, desired: 4, completed: 0 }));
    assert_eq!(degraded[0].message, "web 0/4");
    assert_eq!(degraded[0].since, Onset::Unknown, "the start time should be unknown too");
    let unknown = problems_with(None);
    assert!(unknown.is_empty(), "nothing can be reported without task counts: {unknown:?}");
}

#[test]
fn manual_rollback_is_not_a_problem() {
    let automatic = healthy_cluster().update(UpdateState::RollbackCompleted, "rollback completed");
    assert_eq!(
        rules_and_severities(&automatic),
        [(RuleId::UpdateRolledBack, Severity::Warning)],
        "an automatic rollback is a warning"
    );
    let mut old = automatic.clone();
    old.last().update.as_mut().unwrap().completed = Some(ago(90_000));
    assert_eq!(
        rules_and_severities(&old),
        [(RuleId::UpdateRolledBack, Severity::Advice)],
        "a day-old rollback is only advice"
    );
    let mut manual = automatic;
    manual.last().previous = Some("{}".into());
    assert_eq!(rules_and_severities(&manual), []);
}

#[test]
fn advice_from_one_rule_is_grouped_and_listed_last() {
    let mut c = healthy_cluster();
    for name in ["a", "b", "c"] {
        c = c.service(name, 1);
        c.last().limits.memory = 0;
    }
    c = c.down("n4", "");
    let reported = all_problems(&c);
    let last = reported.last().unwrap();
    assert_eq!(
        (last.rule, last.severity, last.related.len()),
        (RuleId::NoLimits, Severity::Advice, 3)
    );
    assert_eq!(last.message, "3 services without a memory limit: a, b, c");
    assert_eq!(last.brief, "", "the group has no single subject");
    assert_eq!(reported[0].rule, RuleId::NodeDown);
}

#[test]
fn preceding_change_is_reported_with_its_author() {
    let mut c = healthy_cluster();
    c.last().spec = r#"{"TaskTemplate":{"ContainerSpec":{"Image":"shop/api:1.8"}}}"#.into();
    let mut store = c.store();
    let mut changed = c.services[0].clone();
    changed.version += 1_000;
    changed.spec = r#"{"TaskTemplate":{"ContainerSpec":{"Image":"shop/api:1.9"}}}"#.into();
    changed.updated = Some(ago(30));
    store.record_action(
        ago(31),
        (Subject::Service(changed.id.clone()), "web"),
        "update web by the hand of another".into(),
        "ann",
    );
    store.apply(listed(&[changed]), ago(29));
    let mut tasks = c.tasks.clone();
    for task in &mut tasks {
        task.version += 1_000;
        task.state = TaskState::Failed;
        task.err = "task: non-zero exit (3)".into();
        task.since = Some(ago(20));
    }
    apply_task_list(&mut store, tasks, 9, NOW);
    let problem = &problems(&store, NOW, &Thresholds::default())[0];
    assert_eq!((problem.rule, problem.cause), (RuleId::ServiceDown, Some(RuleId::ExitCode)));
    let before = problem.preceding_change.as_ref().unwrap();
    assert_eq!(before.text, "image shop/api:1.8 → shop/api:1.9 (by ann, through skep)");
    assert_eq!(before.at, ago(30));
}

fn apply_task_list(store: &mut Store, tasks: Vec<skep::cluster::Task>, list: u64, now: Timestamp) {
    let list = ListId(list);
    let services = tasks.iter().map(|t| t.service.clone()).collect();
    store.apply(Delta::TasksBegin(list, ListScope::Services(services)), now);
    store.apply(Delta::Tasks(list, tasks), now);
    store.apply(Delta::TasksEnd(list), now);
}

/// A simulated swarm whose problems are re-evaluated as time advances.
pub struct Simulation {
    pub cluster: Cluster,
    pub store: Store,
    pub triage: Triage,
    pub now: Timestamp,
    pub list_id: u64,
}

impl Simulation {
    pub fn new(cluster: Cluster) -> Self {
        let mut store = cluster.store();
        let mut triage = Triage::new(Thresholds::default());
        triage.update(&mut store, NOW);
        Self { cluster, store, triage, now: NOW, list_id: 10 }
    }

    pub fn advance(&mut self, secs: i64) -> &[Arc<Problem>] {
        self.now = self.now.add_nanos(secs * 1_000_000_000);
        self.list_id += 1;
        for delta in self.cluster.deltas(self.list_id) {
            self.store.apply(delta, self.now);
        }
        loop {
            self.triage.update(&mut self.store, self.now);
            if !self.triage.has_work() {
                return self.triage.problems();
            }
        }
    }

    pub fn set_node_state(&mut self, name: &str, state: NodeState) {
        let node = self.cluster.nodes.iter_mut().find(|n| &*n.hostname == name).unwrap();
        node.version += 1;
        node.state = state;
        node.updated = Some(self.now);
    }
}

#[test]
fn resolved_problem_lingers_and_recurrences_are_counted() {
    let mut w = Simulation::new(healthy_cluster());
    assert!(w.advance(1).is_empty());
    w.set_node_state("n4", NodeState::Down);
    assert_eq!(w.advance(1)[0].occurrences, 1);
    w.set_node_state("n4", NodeState::Ready);
    let resolved = &w.advance(10)[0];
    assert!(resolved.resolved_at.is_some() && !resolved.needs_attention());
    assert!(resolved.message.starts_with("node n4 is down"));
    w.set_node_state("n4", NodeState::Down);
    let recurred = &w.advance(10)[0];
    assert!(recurred.needs_attention() && recurred.occurrences == 2);
    w.set_node_state("n4", NodeState::Ready);
    w.advance(1);
    assert!(w.advance(16 * 60).is_empty(), "resolved problems expire after 15 minutes");
}

#[test]
fn flapping_service_is_one_problem_until_it_stays_up() {
    let failed = |c: Cluster, age| c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    let looping = |last| {
        let mut c = cluster().manager("m1").service("web", 1);
        c.tasks.clear();
        [30_i64, 20, 10].into_iter().fold(c, |c, age| failed(c, age + last))
    };
    let mut w = Simulation::new(looping(0));
    let first = w.advance(1)[0].clone();
    assert_eq!((first.rule, first.severity), (RuleId::ServiceDown, Severity::Critical));
    assert_eq!(first.message, "web is crash-looping (0/1 running): exit 3, 3 failures");
    // A new task runs briefly.
    w.cluster = looping(0).task(1, TaskState::Running, "", 0);
    let up = w.advance(1);
    let alerts: Vec<_> = up.iter().filter(|p| p.severity > Severity::Advice).collect();
    assert_eq!(alerts.len(), 1, "{alerts:?}");
    assert!(alerts[0].key() == first.key() && alerts[0].resolved_at.is_none());
    assert!(alerts[0].message.starts_with("web is crash-looping (1/1 running)"), "{alerts:?}");
    assert_eq!(alerts[0].since, first.since, "the start time should not change");
    // The task has outlived the failed ones, so the service is up but not yet proven stable.
    let recovering = w.advance(3);
    assert_eq!(
        (recovering[0].rule, recovering[0].severity),
        (RuleId::CrashLoop, Severity::Warning)
    );
    assert!(w.advance(12)[0].resolved_at.is_some(), "the task stayed up");
}

#[test]
fn quorum_risk_escalates_to_lost_quorum_as_one_problem() {
    let mut w = Simulation::new(healthy_cluster());
    w.advance(1);
    let make_unreachable = |w: &mut Simulation, index: usize| {
        let node = &mut w.cluster.nodes[index];
        node.manager.as_mut().expect("a manager").reachability = Reachability::Unreachable;
        node.version += 1;
    };
    make_unreachable(&mut w, 1);
    assert!(w.advance(1).is_empty(), "a single missed message should not be reported");
    assert_eq!(w.advance(15)[0].rule, RuleId::QuorumRisk);
    make_unreachable(&mut w, 2);
    w.advance(1);
    let reported = w.advance(15);
    assert_eq!(reported[0].rule, RuleId::QuorumLost);
    assert!(
        reported.iter().all(|p| p.resolved_at.is_none()),
        "nothing should be resolved: {reported:?}"
    );
}

/// Two node lists in a row show the other managers as unreachable, which rules out a
/// single missed message.
#[test]
fn lost_quorum_is_reported_within_seconds() {
    let mut w = Simulation::new(healthy_cluster());
    w.advance(1);
    w.set_node_state("m3", NodeState::Down);
    assert!(w.advance(1)[0].message.contains("quorum at risk"));
    let node = &mut w.cluster.nodes[1];
    node.manager.as_mut().expect("a manager").reachability = Reachability::Unreachable;
    node.version += 1;
    assert!(w.advance(1).iter().all(|p| p.rule != RuleId::QuorumLost));
    assert_eq!(w.advance(6)[0].rule, RuleId::QuorumLost);
}

/// A new leader was elected because the old one stopped responding, which rules out a
/// single missed message.
#[test]
fn lost_leader_puts_quorum_at_risk_immediately() {
    let mut w = Simulation::new(healthy_cluster());
    w.advance(1);
    let lost = w.now;
    for (index, node) in w.cluster.nodes.iter_mut().take(3).enumerate() {
        let manager = node.manager.as_mut().expect("a manager");
        manager.leader = index == 1;
        if index == 0 {
            manager.reachability = Reachability::Unreachable;
        }
        node.state = NodeState::Unknown;
        node.version += 1;
    }
    let first = w.advance(12)[0].clone();
    assert_eq!((first.rule, first.since), (RuleId::QuorumRisk, Onset::At(lost)));
}

/// A promoted manager can be unreachable for a moment while it joins the others.
#[test]
fn former_leader_gets_a_grace_period_after_its_promotion() {
    let mut w = Simulation::new(healthy_cluster());
    w.advance(1);
    let mut status = w.cluster.nodes[0].manager.take().expect("a manager");
    w.cluster.nodes[0].role = Role::Worker;
    w.cluster.nodes[1].manager.as_mut().expect("a manager").leader = true;
    w.advance(8);
    status.leader = false;
    status.reachability = Reachability::Unreachable;
    (w.cluster.nodes[0].role, w.cluster.nodes[0].manager) = (Role::Manager, Some(status));
    assert!(w.advance(1).iter().all(|p| p.rule != RuleId::QuorumRisk));
    assert_eq!(w.advance(60)[0].rule, RuleId::QuorumRisk);
}

#[test]
fn resolved_problem_keeps_its_cause() {
    let up = || cluster().manager("m1").service("web", 1);
    let mut w = Simulation::new(up());
    w.advance(1);
    w.cluster.tasks.clear();
    for age in [30, 20, 10] {
        w.cluster = w.cluster.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    assert!(w.advance(1)[0].message.contains("exit 3"));
    w.cluster.tasks.clear();
    w.advance(1);
    assert_eq!(w.advance(20)[0].message, "web 0/1: tasks are not starting");
    w.cluster = up();
    let resolved = w.advance(20)[0].clone();
    assert!(resolved.resolved_at.is_some() && resolved.message.contains("exit 3"), "{resolved:?}");
}

#[test]
fn ongoing_problem_keeps_its_start_time_as_tasks_are_pruned() {
    let failed = |c: Cluster, age| c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    let looping = |ages: &[i64]| {
        let mut c = cluster().manager("m1").service("web", 1);
        c.tasks.clear();
        ages.iter().fold(c, |c, age| failed(c, *age))
    };
    let mut w = Simulation::new(looping(&[30, 20, 10]));
    let first = w.advance(1)[0].clone();
    assert_eq!(first.since, Onset::At(ago(30)));
    // The manager prunes the oldest task.
    w.cluster = looping(&[20, 10, 1]);
    let later = w.advance(1)[0].clone();
    assert_eq!((later.rule, later.since), (first.rule, Onset::At(ago(30))));
}

#[test]
fn acknowledged_problem_stays_silent_until_it_worsens() {
    let mut w = Simulation::new(healthy_cluster());
    w.cluster = healthy_cluster().task(4, TaskState::Failed, "task: non-zero exit (3)", 5);
    w.cluster.tasks.retain(|t| t.slot != 4 || t.state == TaskState::Failed);
    let problem = w.advance(1)[0].clone();
    assert_eq!(problem.rule, RuleId::ServiceBelow);
    w.triage.suppress(&problem, Some(Quiet::Acknowledged), w.now);
    assert!(!w.advance(1)[0].needs_attention());
    // The acknowledgment survives a restart.
    let stored = w.triage.suppressed();
    let mut next = Triage::new(Thresholds::default());
    next.restore_suppressed(
        serde_json::from_str(&serde_json::to_string(&stored).unwrap()).unwrap(),
    );
    next.evaluate_all(&w.store, w.now);
    assert_eq!(next.problems()[0].suppression, Some(Quiet::Acknowledged));
    // The problem becomes worse than it was when acknowledged.
    w.cluster.tasks.retain(|t| t.state == TaskState::Failed);
    let worse = &w.advance(1)[0];
    assert!(worse.rule == RuleId::ServiceDown && worse.needs_attention());
}

#[test]
fn mute_expires() {
    let mut w = Simulation::new(healthy_cluster().down("n4", ""));
    let problem = w.advance(1)[0].clone();
    let until = w.now.add_nanos(60_000_000_000);
    w.triage.suppress(&problem, Some(Quiet::Muted(until)), w.now);
    assert!(!w.advance(30)[0].needs_attention());
    assert!(w.advance(31)[0].needs_attention());
}

#[test]
fn missing_replica_gets_a_grace_period() {
    let mut w = Simulation::new(healthy_cluster());
    let mut fresh = healthy_cluster().tasks.pop().unwrap();
    fresh.state = TaskState::Assigned;
    fresh.created = Some(w.now);
    fresh.since = Some(w.now);
    fresh.version += 50;
    *w.cluster.tasks.last_mut().unwrap() = fresh;
    assert!(w.advance(5).is_empty());
    assert_eq!(
        w.advance(11)[0].rule,
        RuleId::ServiceBelow,
        "the problem should appear without any new data"
    );
}

/// Draining the node in the middle of a crash loop does not start a new problem.
#[test]
fn crash_loop_keeps_its_start_time_when_its_task_moves() {
    let mut c = healthy_cluster();
    c.tasks.retain(|t| t.slot != 4);
    let ends = [(400, true), (350, true), (320, false), (270, true), (220, true)];
    for (age, is_failure) in ends {
        let (state, err) = if is_failure {
            (TaskState::Failed, "task: non-zero exit (3)")
        } else {
            (TaskState::Shutdown, "")
        };
        c = c.task(4, state, err, age);
        c.tasks.last_mut().unwrap().created = Some(ago(age + if is_failure { 45 } else { 30 }));
    }
    let problem = &all_problems(&c)[0];
    assert_eq!(problem.since, Onset::By(ago(400)), "{problem:?}");
    // The problem is not resolved while the next task is still young enough to fail.
    c.tasks.retain(|t| t.since != Some(ago(400)));
    let last = c.tasks.last_mut().unwrap();
    last.state = TaskState::Shutdown;
    last.err = "".into();
    last.exit_code = None;
    c = c.task(4, TaskState::Running, "", 20);
    assert_eq!(rules_and_severities(&c), [(RuleId::ServiceBelow, Severity::Warning)]);
    c.tasks.last_mut().unwrap().since = Some(ago(200));
    assert_eq!(rules_and_severities(&c), [], "the task stayed up");
}

/// The task runs only until its stop grace period ends.
#[test]
fn stopping_task_does_not_count_as_staying_up() {
    let mut c = healthy_cluster();
    c.tasks.truncate(1);
    c.tasks[0].desired = TaskState::Shutdown;
    for slot in 2..=4 {
        for age in [5, 15, 25] {
            c = c.task(slot, TaskState::Rejected, "No such image: shop/api:9", age);
        }
    }
    assert_eq!(rules_and_severities(&c)[0], (RuleId::ServiceDown, Severity::Critical));
}

#[test]
fn old_failure_is_not_blamed_for_a_task_that_is_moving() {
    // The slot failed days ago, has run fine since, and is now being moved off its node.
    let mut c = healthy_cluster();
    c.tasks.pop();
    c = c.task(4, TaskState::Failed, "task: non-zero exit (3)", 3 * 86_400);
    c = c.task(4, TaskState::Shutdown, "", 4);
    c.tasks.last_mut().unwrap().created = Some(ago(3 * 86_400 - 5));
    c = c.task(4, TaskState::Preparing, "", 3);
    assert_eq!(rules_and_severities(&c), [], "the new task is within its grace period");
    // If the move takes too long, the problem has the current cause instead of the old one.
    c.tasks.last_mut().unwrap().created = Some(ago(150));
    c.tasks.last_mut().unwrap().since = Some(ago(149));
    let problem = &all_problems(&c)[0];
    assert_eq!((problem.rule, problem.cause), (RuleId::ServiceBelow, Some(RuleId::StuckPreparing)));
}

#[test]
fn stored_history_counts_toward_node_flapping() {
    let c = healthy_cluster();
    let lost = |secs| Entry {
        seq: 0,
        kept: true,
        at: ago(secs),
        kind: "node".into(),
        name: "n4".into(),
        text: format!("ready → down {secs}").into(),
        subject: Subject::Node(c.nodes[3].id.clone()),
        gravity: EntryLevel::Bad,
        meaning: EntryCategory::NodeLost,
        who: None,
        state: None,
    };
    let mut store = c.store();
    store.load_history(vec![lost(300), lost(200)]);
    let thresholds = Thresholds::default();
    assert!(problems(&store, NOW, &thresholds).is_empty());
    let mut nodes = c.nodes.clone();
    nodes[3].state = NodeState::Down;
    nodes[3].version += 1;
    store.apply(Delta::Nodes(nodes), NOW);
    let reported = problems(&store, NOW, &thresholds);
    assert!(reported[0].related.iter().any(|p| p.rule == RuleId::NodeFlapping));
}

/// Each update brings more changes than it can evaluate, as in an incident on a large cluster.
#[test]
fn lost_node_is_reported_although_tasks_keep_changing() {
    let services = (0..30).map(|index| format!("busy{index}"));
    let mut w = Simulation::new(services.fold(healthy_cluster(), |c, name| c.service(&name, 50)));
    w.advance(1);
    w.set_node_state("n4", NodeState::Down);
    for list_id in 100..120 {
        w.now = w.now.add_nanos(100_000_000);
        w.cluster.tasks.iter_mut().for_each(|task| task.version += 1);
        w.cluster.deltas(list_id).into_iter().for_each(|delta| w.store.apply(delta, w.now));
        w.triage.update(&mut w.store, w.now);
    }
    assert!(w.triage.problems().iter().any(|problem| problem.rule == RuleId::NodeDown));
}

#[test]
fn many_problems_delay_the_report_of_a_failed_task_but_not_of_a_lost_node() {
    let services = (0..1_000).map(|index| format!("broken{index}"));
    let mut w = Simulation::new(services.fold(healthy_cluster(), |c, name| c.service(&name, 1)));
    let fail = |task: &mut Task| {
        task.state = TaskState::Failed;
        task.desired = TaskState::Shutdown;
        task.version += 1;
    };
    let count =
        |problems: &[Arc<Problem>], rule| problems.iter().filter(|p| p.rule == rule).count();
    w.advance(1);
    w.cluster.tasks.iter_mut().rev().skip(1).take(999).for_each(fail);
    assert_eq!(count(w.advance(600), RuleId::ServiceDown), 999);
    fail(w.cluster.tasks.last_mut().unwrap());
    assert_eq!(count(w.advance(1), RuleId::ServiceDown), 999);
    assert_eq!(count(w.advance(2), RuleId::ServiceDown), 1_000);
    w.set_node_state("n4", NodeState::Down);
    assert_eq!(count(w.advance(0), RuleId::NodeDown), 1);
}

/// Applies random changes and checks after each step that both evaluations agree.
#[test]
fn incremental_triage_matches_a_full_evaluation() {
    let mut seed = 7_u64;
    let mut random = move |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(seed >> 33).unwrap() % below
    };
    let errors =
        ["", "task: non-zero exit (137)", "no suitable node (insufficient resources on 4 nodes)"];
    let states = [
        TaskState::Running,
        TaskState::Running,
        TaskState::Failed,
        TaskState::Pending,
        TaskState::Preparing,
    ];
    let mut w = Simulation::new(healthy_cluster().service("db", 2).service("api", 3));
    for step in crate::support::Sweep::Ordinary.one_in(5, 0..400) {
        for _ in 0..=random(3) {
            match random(12) {
                0 => {
                    let state =
                        [NodeState::Down, NodeState::Ready, NodeState::Unknown][random(3)].clone();
                    let name = ["m2", "m3", "n4"][random(3)];
                    w.set_node_state(name, state);
                }
                1 => {
                    let node = &mut w.cluster.nodes[random(4)];
                    node.version += 1;
                    node.availability =
                        [Availability::Active, Availability::Drain][random(2)].clone();
                    node.updated = Some(w.now);
                }
                2 => {
                    let service = &mut w.cluster.services[random(3)];
                    service.version += 1;
                    service.max_per_node = random(2) as u64;
                    service.updated = Some(w.now);
                }
                _ => {
                    let index = random(w.cluster.tasks.len());
                    let task = &mut w.cluster.tasks[index];
                    task.version += 100;
                    task.state = states[random(states.len())].clone();
                    task.err = errors[random(errors.len())].into();
                    task.since = Some(w.now);
                    task.updated = Some(w.now);
                    let is_finished = task.state.is_terminal();
                    task.desired =
                        if is_finished { TaskState::Shutdown } else { TaskState::Running };
                }
            }
        }
        let pause = [1, 1, 5, 40][random(4)];
        w.advance(pause);
        // Findings that count the tasks of other objects may lag by a few seconds.
        w.advance(6);
        let summarize = |p: &Arc<Problem>| {
            (p.key(), p.rule.as_str(), p.severity, p.cause.map(RuleId::as_str), p.message.clone())
        };
        let mut incremental: Vec<_> =
            w.triage.problems().iter().filter(|p| p.resolved_at.is_none()).map(summarize).collect();
        let mut fresh: Vec<_> =
            problems(&w.store, w.now, &Thresholds::default()).iter().map(summarize).collect();
        incremental.sort();
        fresh.sort();
        assert_eq!(incremental, fresh, "step {step}");
    }
}

#[test]
fn blast_radius_lists_affected_services_and_quorum() {
    let mut c = healthy_cluster().service("db", 1).service("cache", 1);
    let node_id = c.nodes[3].id.clone();
    for task in c.tasks.iter_mut().rev().take(2) {
        task.node = Some(node_id.clone());
    }
    c.services[1].constraints = vec!["node.hostname==n4".into()];
    let store = c.store();
    let node = store.node(&node_id).unwrap();
    let blast = blast_radius(&store, node);
    let hits: Vec<_> = blast
        .services
        .iter()
        .map(|h| (&*h.name, h.lost_tasks, h.running_tasks, h.is_unschedulable))
        .collect();
    assert_eq!(hits, [("db", 1, 1, true), ("cache", 1, 1, false), ("web", 1, 4, false)]);
    assert_eq!(
        blast.describe(),
        [
            "db goes down: no other node can run it",
            "1 service is down until rescheduled: cache",
            "1 service loses replicas but stays up: web",
        ]
    );
    let mut unconstrained = c.clone();
    unconstrained.services[1].constraints.clear();
    let store = unconstrained.store();
    let actual = skep::triage::blast_radius(&store, store.node(&node_id).unwrap()).describe();
    assert!(
        actual.contains(&"all tasks can be rescheduled on other nodes".to_owned()),
        "{actual:?}"
    );
    // Tasks that are not running yet are not lost, but the summary notes that they cannot move.
    let mut failing = c.clone();
    for task in failing.tasks.iter_mut().rev().take(2) {
        task.state = TaskState::Starting;
    }
    failing.services[2].constraints = vec!["node.hostname==n4".into()];
    let store = failing.store();
    let lost = skep::triage::blast_radius(&store, store.node(&node_id).unwrap());
    let actual: Vec<_> =
        lost.services.iter().map(|h| (&*h.name, h.summary(), h.goes_down())).collect();
    let idle = || "1 task is not running yet".to_owned();
    assert_eq!(
        actual,
        [
            ("cache", idle(), false),
            ("db", idle(), false),
            ("web", "loses 1 of 4".to_owned(), false)
        ]
    );
    assert_eq!(
        lost.describe()[0],
        "only this node can run cache, db, so they can't be rescheduled"
    );
    let store = c.store();
    let manager = store.nodes().find(|n| n.is_leader()).unwrap();
    let actual = skep::triage::blast_radius(&store, manager).describe();
    assert_eq!(actual[0], "quorum holds with 2 of 3 managers but can't survive another failure");
}

#[test]
fn crash_loop_is_not_resolved_by_elapsed_time_without_new_data() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    for age in [30, 20, 10] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let mut w = Simulation::new(c.task(1, TaskState::Running, "", 0));
    for _ in 0..30 {
        w.now = w.now.add_nanos(1_000_000_000);
        w.triage.update(&mut w.store, w.now);
        assert!(w.triage.problems()[0].needs_attention(), "{:?}", w.triage.problems());
    }
    w.advance(1);
    assert!(w.advance(12)[0].resolved_at.is_some());
}

#[test]
fn blast_radius_promises_no_rescheduling_without_quorum() {
    let promises_rescheduling = |c: Cluster| {
        let blast = blast_radius(&c.store(), &c.nodes[0]);
        assert!(!blast.services.is_empty());
        let is_promised = blast.describe().iter().any(|line| line.contains("can be rescheduled"));
        assert_ne!(is_promised, blast.loses_quorum());
        is_promised
    };
    assert!(!promises_rescheduling(cluster().manager("m1").node("n2").service("web", 2)));
    let three_managers = cluster().manager("m1").manager("m2").manager("m3");
    assert!(promises_rescheduling(three_managers.service("web", 3)));
}
