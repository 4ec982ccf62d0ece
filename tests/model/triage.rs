//! Tests triage across a whole swarm and over time: grouping, ranking, history and incremental
//! updates.

use std::sync::Arc;

use skep::{
    cluster::{
        Availability, Beginning, Counts, Delta, Entry, Gravity, ListId, Meaning, NodeState, Part,
        Reachability, Scope, Store, Subject, TaskState, Timestamp, UpdateState,
    },
    triage::{
        Began, Problem, Quiet, Remedy, Severity, Thresholds, Triage, blast, problems,
        unknown_beginning,
    },
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster, listed};

fn all(cluster: &Cluster) -> Vec<Arc<Problem>> {
    problems(&cluster.store(), NOW, &Thresholds::default())
}

fn found(cluster: &Cluster) -> Vec<(&'static str, Severity)> {
    all(cluster).into_iter().map(|p| (p.rule, p.severity)).collect()
}

fn calm() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 4)
}

#[test]
fn lost_node_groups_the_services_it_affected() {
    let mut c = calm().service("db", 1).down("n4", "heartbeat failure");
    let there = c.nodes[3].id.clone();
    c.tasks.last_mut().unwrap().node = Some(there);
    let found = all(&c);
    assert_eq!(found.iter().map(|p| p.rule).collect::<Vec<_>>(), ["node-down"]);
    assert_eq!(
        found[0].message,
        "node n4 is down; db is down; 1 service is missing replicas (heartbeat failure), 2 tasks were on it"
    );
    assert_eq!(found[0].brief, " is down; db is down; 1 service is missing replicas");
    let folded: Vec<_> = found[0].folded.iter().map(|p| (p.rule, &*p.object)).collect();
    assert_eq!(folded, [("service-down", "db"), ("service-below", "web")]);
    assert!(found[0].harm > 90, "the node problem should inherit the impact of the outage");
}

#[test]
fn service_with_its_own_failure_is_not_grouped_under_a_lost_node() {
    let mut c = calm().down("n4", "heartbeat failure");
    c.tasks.retain(|t| t.slot != 4);
    c = c.task(4, TaskState::Failed, "task: non-zero exit (3)", 30);
    let rules: Vec<_> = all(&c).iter().map(|p| (p.rule, p.cause)).collect();
    assert_eq!(rules, [("node-down", None), ("service-below", Some("exit-code"))]);
}

#[test]
fn failure_before_a_node_was_lost_is_not_blamed_for_the_missing_replica() {
    let mut c = calm().down("n4", "heartbeat failure");
    let on_n4 = c.tasks.iter().position(|t| t.node.as_ref() == Some(&c.nodes[3].id)).unwrap();
    let slot = c.tasks[on_n4].slot;
    c.tasks[on_n4].since = Some(ago(120));
    c = c.task(slot, TaskState::Failed, "task: non-zero exit (255)", 130);
    c = c.task(slot, TaskState::Ready, "", 1);
    assert_eq!(found(&c), [("node-down", Severity::Critical)]);
    // A failure after the node was lost is reported separately.
    c = c.task(slot, TaskState::Failed, "task: non-zero exit (255)", 5);
    assert_eq!(found(&c).len(), 2);
}

#[test]
fn lost_manager_and_quorum_risk_are_one_problem() {
    let mut c = calm().down("m3", "heartbeat failure");
    c.nodes[2].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    let found = all(&c);
    assert_eq!(found.len(), 1);
    let said = " is down; quorum at risk: can't lose another manager";
    assert!(found[0].message.starts_with(&format!("manager m3{said}")), "{}", found[0].message);
    assert!(found[0].message.contains(" (heartbeat failure), "));
    assert!(found[0].brief.starts_with(said), "{}", found[0].brief);
    let what = "bring m3 back, or remove it and add another manager";
    assert_eq!(found[0].remedies[0], (Remedy::Node, what.to_owned()));
    assert!(found[0].remedies.iter().any(|(remedy, _)| *remedy == Remedy::Describe));
    let folded: Vec<_> = found[0].folded.iter().map(|p| p.rule).collect();
    assert!(folded.contains(&"quorum-risk") && folded.contains(&"manager-unreachable"));
}

#[test]
fn start_time_is_approximate_when_task_history_is_full() {
    let mut c = calm();
    c.tasks.clear();
    let mut c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 8);
    assert_eq!(all(&c)[0].since, Began::At(ago(8)));
    for age in [2, 4, 6] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let first = &all(&c)[0];
    assert_eq!(first.since, Began::By(ago(8)), "earlier failures may have been pruned");
    assert!(first.message.ends_with("at least 4 times"), "{}", first.message);
}

#[test]
fn failure_count_does_not_decrease_during_a_crash_loop() {
    let slots = |kept: [usize; 2]| {
        let mut c = calm();
        c.tasks.clear();
        for (slot, kept) in (1..).zip(kept) {
            for ended in 0..kept as i64 {
                c = c.task(slot, TaskState::Failed, "task: non-zero exit (3)", 2 + ended);
            }
        }
        let first = all(&c)[0].clone();
        (first.message.clone(), first.brief.clone())
    };
    // The manager briefly retains one extra task per slot.
    let (message, brief) = slots([4, 4]);
    assert!(message.ends_with("at least 8 times"), "{message}");
    assert!(
        brief.ends_with("exit 3, 8+×"),
        "the short form should also show a lower bound: {brief}"
    );
    for kept in [[5, 4], [5, 5], [4, 5]] {
        assert_eq!(slots(kept), (message.clone(), brief.clone()), "{kept:?}");
    }
    assert!(slots([3, 3]).1.ends_with("exit 3, 6×"));
}

#[test]
fn start_time_survives_a_restart_of_skep() {
    let mut c = calm();
    c.tasks.clear();
    c.last().created = Some(ago(90));
    let first = c.clone().task(1, TaskState::Failed, "task: non-zero exit (3)", 60);
    for age in [2, 4, 6, 8] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let began = all(&first)[0].since;
    let mut triage = Triage::new(Thresholds::default());
    let mut store = first.store();
    store.recall_beginnings(Vec::new());
    triage.look_at_all(&store, NOW);
    let kept = triage.take_beginnings(&store, NOW).unwrap();
    assert_eq!(kept.iter().map(|b| b.since).collect::<Vec<_>>(), [ago(60)]);
    assert_eq!(
        triage.take_beginnings(&store, NOW),
        None,
        "unchanged start times should not be written again"
    );
    assert!(
        triage.take_beginnings(&store, NOW.shifted(61_000_000_000)).is_some(),
        "an ongoing problem should be refreshed after a minute"
    );

    let mut store = c.store();
    let mut later = Triage::new(Thresholds::default());
    later.update(&mut store, NOW);
    let problem = &later.problems()[0];
    assert_eq!(problem.since, Began::By(ago(8)), "the manager has pruned the older tasks");
    assert_eq!(problem.since.short(NOW), ">8s");
    let (by, created) = (ago(8).clock(), ago(90).clock());
    let says = format!("{by}, 8s ago, or earlier; the service was created at {created}");
    assert_eq!(unknown_beginning(&store, problem, NOW), says);
    assert_eq!(
        later.take_beginnings(&store, NOW),
        None,
        "the stored start times have not been loaded yet"
    );
    store.recall_beginnings(kept);
    later.update(&mut store, NOW);
    assert_eq!(later.problems()[0].since, began, "the earlier session observed the start");

    let kept = later.take_beginnings(&store, NOW).unwrap();
    assert_eq!(
        (kept[0].since, kept[0].exactly),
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
    let seen = Beginning { key: kept[0].key.clone(), since: ago(8), exactly: false, seen: NOW };
    store.recall_beginnings(vec![seen]);
    let mut third = Triage::new(Thresholds::default());
    third.update(&mut store, NOW);
    assert_eq!(third.problems()[0].since, Began::By(ago(8)));
}

#[test]
fn cause_is_unknown_when_tasks_are_unavailable() {
    let found = |counts: Option<Counts>| {
        let mut c = calm();
        c.last().counts = counts;
        let mut store = c.store();
        store.apply(Delta::Unread(Part::Tasks, "GET /tasks is refused".into()), NOW);
        problems(&store, NOW, &Thresholds::default())
    };
    let short = found(Some(Counts { running: 0, desired: 4, completed: 0 }));
    assert_eq!(short[0].message, "web 0/4");
    assert_eq!(short[0].since, Began::Unknown, "the start time should be unknown too");
    let unknown = found(None);
    assert!(unknown.is_empty(), "nothing can be reported without task counts: {unknown:?}");
}

#[test]
fn manual_rollback_is_not_a_problem() {
    let undone = calm().update(UpdateState::RollbackCompleted, "rollback completed");
    assert_eq!(
        found(&undone),
        [("update-rolled-back", Severity::Warning)],
        "an automatic rollback is a warning"
    );
    let mut old = undone.clone();
    old.last().update.as_mut().unwrap().completed = Some(ago(90_000));
    assert_eq!(
        found(&old),
        [("update-rolled-back", Severity::Advice)],
        "a day-old rollback is only advice"
    );
    let mut asked = undone;
    asked.last().previous = Some("{}".into());
    assert_eq!(found(&asked), []);
}

#[test]
fn advice_from_one_rule_is_grouped_and_listed_last() {
    let mut c = calm();
    for name in ["a", "b", "c"] {
        c = c.service(name, 1);
        c.last().limits.memory = 0;
    }
    c = c.down("n4", "");
    let found = all(&c);
    let last = found.last().unwrap();
    assert_eq!((last.rule, last.severity, last.folded.len()), ("no-limits", Severity::Advice, 3));
    assert_eq!(last.message, "services without a memory limit: 3 (a, b, c)");
    assert_eq!(last.brief, "", "the group has no single subject");
    assert_eq!(found[0].rule, "node-down");
}

#[test]
fn preceding_change_is_reported_with_its_author() {
    let mut c = calm();
    c.last().spec = r#"{"TaskTemplate":{"ContainerSpec":{"Image":"shop/api:1.8"}}}"#.into();
    let mut store = c.store();
    let mut changed = c.services[0].clone();
    changed.version += 1_000;
    changed.spec = r#"{"TaskTemplate":{"ContainerSpec":{"Image":"shop/api:1.9"}}}"#.into();
    changed.updated = Some(ago(30));
    store.note_action(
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
    tell(&mut store, tasks, 9, NOW);
    let problem = &problems(&store, NOW, &Thresholds::default())[0];
    assert_eq!((problem.rule, problem.cause), ("service-down", Some("exit-code")));
    let before = problem.before.as_ref().unwrap();
    assert_eq!(before.text, "image shop/api:1.8 → shop/api:1.9 (by ann, through skep)");
    assert_eq!(before.at, ago(30));
}

fn tell(store: &mut Store, tasks: Vec<skep::cluster::Task>, list: u64, at: Timestamp) {
    let list = ListId(list);
    let services = tasks.iter().map(|t| t.service.clone()).collect();
    store.apply(Delta::TasksBegin(list, Scope::Services(services)), at);
    store.apply(Delta::Tasks(list, tasks), at);
    store.apply(Delta::TasksEnd(list), at);
}

/// A simulated swarm whose problems are re-evaluated as time advances.
pub struct Watched {
    pub cluster: Cluster,
    pub store: Store,
    pub triage: Triage,
    pub now: Timestamp,
    pub list: u64,
}

impl Watched {
    pub fn new(cluster: Cluster) -> Self {
        let mut store = cluster.store();
        let mut triage = Triage::new(Thresholds::default());
        triage.update(&mut store, NOW);
        Self { cluster, store, triage, now: NOW, list: 10 }
    }

    pub fn after(&mut self, secs: i64) -> &[Arc<Problem>] {
        self.now = self.now.shifted(secs * 1_000_000_000);
        self.list += 1;
        for delta in self.cluster.deltas(self.list) {
            self.store.apply(delta, self.now);
        }
        loop {
            self.triage.update(&mut self.store, self.now);
            if !self.triage.has_work() {
                return self.triage.problems();
            }
        }
    }

    pub fn node(&mut self, name: &str, state: NodeState) {
        let node = self.cluster.nodes.iter_mut().find(|n| &*n.hostname == name).unwrap();
        node.version += 1;
        node.state = state;
        node.updated = Some(self.now);
    }
}

#[test]
fn resolved_problem_lingers_and_recurrences_are_counted() {
    let mut w = Watched::new(calm());
    assert!(w.after(1).is_empty());
    w.node("n4", NodeState::Down);
    assert_eq!(w.after(1)[0].times, 1);
    w.node("n4", NodeState::Ready);
    let over = &w.after(10)[0];
    assert!(over.resolved.is_some() && !over.is_loud());
    assert!(over.message.starts_with("node n4 is down"));
    w.node("n4", NodeState::Down);
    let again = &w.after(10)[0];
    assert!(again.is_loud() && again.times == 2);
    w.node("n4", NodeState::Ready);
    w.after(1);
    assert!(w.after(16 * 60).is_empty(), "resolved problems expire after 15 minutes");
}

#[test]
fn flapping_service_is_one_problem_until_it_stays_up() {
    let failed = |c: Cluster, age| c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    let looping = |last| {
        let mut c = cluster().manager("m1").service("web", 1);
        c.tasks.clear();
        [30_i64, 20, 10].into_iter().fold(c, |c, age| failed(c, age + last))
    };
    let mut w = Watched::new(looping(0));
    let first = w.after(1)[0].clone();
    assert_eq!((first.rule, first.severity), ("service-down", Severity::Critical));
    assert_eq!(first.message, "web keeps failing (0/1 now): task: non-zero exit (3), 3 times");
    // A new task runs briefly.
    w.cluster = looping(0).task(1, TaskState::Running, "", 0);
    let up = w.after(1);
    let loud: Vec<_> = up.iter().filter(|p| p.severity > Severity::Advice).collect();
    assert_eq!(loud.len(), 1, "{loud:?}");
    assert!(loud[0].key() == first.key() && loud[0].resolved.is_none());
    assert!(loud[0].message.starts_with("web keeps failing (1/1 now)"), "{loud:?}");
    assert_eq!(loud[0].since, first.since, "the start time should not change");
    // The task has outlived the failed ones, so the service is up but not yet proven stable.
    let on = w.after(3);
    assert_eq!((on[0].rule, on[0].severity), ("crash-loop", Severity::Warning));
    assert!(w.after(12)[0].resolved.is_some(), "the task stayed up");
}

#[test]
fn quorum_risk_escalates_to_lost_quorum_as_one_problem() {
    let mut w = Watched::new(calm());
    w.after(1);
    let away = |w: &mut Watched, at: usize| {
        let node = &mut w.cluster.nodes[at];
        node.manager.as_mut().expect("a manager").reachability = Reachability::Unreachable;
        node.version += 1;
    };
    away(&mut w, 1);
    assert!(w.after(1).is_empty(), "a single missed message should not be reported");
    assert_eq!(w.after(15)[0].rule, "quorum-risk");
    away(&mut w, 2);
    w.after(1);
    let all = w.after(15);
    assert_eq!(all[0].rule, "quorum-lost");
    assert!(all.iter().all(|p| p.resolved.is_none()), "nothing should be resolved: {all:?}");
}

/// Two node lists in a row show the other managers as unreachable, which rules out a single missed
/// message.
#[test]
fn lost_quorum_is_reported_within_seconds() {
    let mut w = Watched::new(calm());
    w.after(1);
    w.node("m3", NodeState::Down);
    assert!(w.after(1)[0].message.contains("quorum at risk"));
    let node = &mut w.cluster.nodes[1];
    node.manager.as_mut().expect("a manager").reachability = Reachability::Unreachable;
    node.version += 1;
    assert!(w.after(1).iter().all(|p| p.rule != "quorum-lost"));
    assert_eq!(w.after(6)[0].rule, "quorum-lost");
}

/// A new leader was elected because the old one stopped responding, which rules out a single missed
/// message.
#[test]
fn lost_leader_puts_quorum_at_risk_immediately() {
    let mut w = Watched::new(calm());
    w.after(1);
    let lost = w.now;
    for (at, node) in w.cluster.nodes.iter_mut().take(3).enumerate() {
        let manager = node.manager.as_mut().expect("a manager");
        manager.leader = at == 1;
        if at == 0 {
            manager.reachability = Reachability::Unreachable;
        }
        node.state = NodeState::Unknown;
        node.version += 1;
    }
    let first = w.after(12)[0].clone();
    assert_eq!((first.rule, first.since), ("quorum-risk", Began::At(lost)));
}

#[test]
fn resolved_problem_keeps_its_cause() {
    let up = || cluster().manager("m1").service("web", 1);
    let mut w = Watched::new(up());
    w.after(1);
    w.cluster.tasks.clear();
    for age in [30, 20, 10] {
        w.cluster = w.cluster.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    assert!(w.after(1)[0].message.contains("non-zero exit (3)"));
    w.cluster.tasks.clear();
    w.after(1);
    assert_eq!(w.after(20)[0].message, "web 0/1: tasks are not starting");
    w.cluster = up();
    let over = w.after(20)[0].clone();
    assert!(over.resolved.is_some() && over.message.contains("non-zero exit (3)"), "{over:?}");
}

#[test]
fn ongoing_problem_keeps_its_start_time_as_tasks_are_pruned() {
    let failed = |c: Cluster, age| c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    let looping = |ages: &[i64]| {
        let mut c = cluster().manager("m1").service("web", 1);
        c.tasks.clear();
        ages.iter().fold(c, |c, age| failed(c, *age))
    };
    let mut w = Watched::new(looping(&[30, 20, 10]));
    let first = w.after(1)[0].clone();
    assert_eq!(first.since, Began::At(ago(30)));
    // The manager prunes the oldest task.
    w.cluster = looping(&[20, 10, 1]);
    let later = w.after(1)[0].clone();
    assert_eq!((later.rule, later.since), (first.rule, Began::At(ago(30))));
}

#[test]
fn acknowledged_problem_stays_silent_until_it_worsens() {
    let mut w = Watched::new(calm());
    w.cluster = calm().task(4, TaskState::Failed, "task: non-zero exit (3)", 5);
    w.cluster.tasks.retain(|t| t.slot != 4 || t.state == TaskState::Failed);
    let problem = w.after(1)[0].clone();
    assert_eq!(problem.rule, "service-below");
    w.triage.quiet(&problem, Some(Quiet::Acknowledged), w.now);
    assert!(!w.after(1)[0].is_loud());
    // The acknowledgment survives a restart.
    let kept = w.triage.quieted();
    let mut next = Triage::new(Thresholds::default());
    next.recall(serde_json::from_str(&serde_json::to_string(&kept).unwrap()).unwrap());
    next.look_at_all(&w.store, w.now);
    assert_eq!(next.problems()[0].quiet, Some(Quiet::Acknowledged));
    // The problem becomes worse than it was when acknowledged.
    w.cluster.tasks.retain(|t| t.state == TaskState::Failed);
    let worse = &w.after(1)[0];
    assert!(worse.rule == "service-down" && worse.is_loud());
}

#[test]
fn mute_expires() {
    let mut w = Watched::new(calm().down("n4", ""));
    let problem = w.after(1)[0].clone();
    let until = w.now.shifted(60_000_000_000);
    w.triage.quiet(&problem, Some(Quiet::Muted(until)), w.now);
    assert!(!w.after(30)[0].is_loud());
    assert!(w.after(31)[0].is_loud());
}

#[test]
fn missing_replica_gets_a_grace_period() {
    let mut w = Watched::new(calm());
    let mut fresh = calm().tasks.pop().unwrap();
    fresh.state = TaskState::Assigned;
    fresh.created = Some(w.now);
    fresh.since = Some(w.now);
    fresh.version += 50;
    *w.cluster.tasks.last_mut().unwrap() = fresh;
    assert!(w.after(5).is_empty());
    assert_eq!(
        w.after(11)[0].rule,
        "service-below",
        "the problem should appear without any new data"
    );
}

/// Draining the node in the middle of a crash loop does not start a new problem.
#[test]
fn crash_loop_keeps_its_start_time_when_its_task_moves() {
    let mut c = calm();
    c.tasks.retain(|t| t.slot != 4);
    let ends = [(400, true), (350, true), (320, false), (270, true), (220, true)];
    for (age, is_failure) in ends {
        let (state, err) = match is_failure {
            true => (TaskState::Failed, "task: non-zero exit (3)"),
            false => (TaskState::Shutdown, ""),
        };
        c = c.task(4, state, err, age);
        c.tasks.last_mut().unwrap().created = Some(ago(age + if is_failure { 45 } else { 30 }));
    }
    let problem = &all(&c)[0];
    assert_eq!(problem.since, Began::By(ago(400)), "{problem:?}");
    // The problem is not resolved while the next task is still young enough to fail.
    c.tasks.retain(|t| t.since != Some(ago(400)));
    let last = c.tasks.last_mut().unwrap();
    (last.state, last.err, last.exit_code) = (TaskState::Shutdown, "".into(), None);
    c = c.task(4, TaskState::Running, "", 20);
    assert_eq!(found(&c), [("service-below", Severity::Warning)]);
    c.tasks.last_mut().unwrap().since = Some(ago(200));
    assert_eq!(found(&c), [], "the task stayed up");
}

/// The task runs only until its stop grace period ends.
#[test]
fn stopping_task_does_not_count_as_staying_up() {
    let mut c = calm();
    c.tasks.truncate(1);
    c.tasks[0].desired = TaskState::Shutdown;
    for slot in 2..=4 {
        for age in [5, 15, 25] {
            c = c.task(slot, TaskState::Rejected, "No such image: shop/api:9", age);
        }
    }
    assert_eq!(found(&c)[0], ("service-down", Severity::Critical));
}

#[test]
fn old_failure_is_not_blamed_for_a_task_that_is_moving() {
    // The slot failed days ago, has run fine since, and is now being moved off its node.
    let mut c = calm();
    c.tasks.pop();
    c = c.task(4, TaskState::Failed, "task: non-zero exit (3)", 3 * 86_400);
    c = c.task(4, TaskState::Shutdown, "", 4);
    c.tasks.last_mut().unwrap().created = Some(ago(3 * 86_400 - 5));
    c = c.task(4, TaskState::Preparing, "", 3);
    assert_eq!(found(&c), [], "the new task is within its grace period");
    // If the move takes too long, the problem has the current cause instead of the old one.
    c.tasks.last_mut().unwrap().created = Some(ago(150));
    c.tasks.last_mut().unwrap().since = Some(ago(149));
    let problem = &all(&c)[0];
    assert_eq!((problem.rule, problem.cause), ("service-below", Some("stuck-preparing")));
}

#[test]
fn stored_history_counts_toward_node_flapping() {
    let c = calm();
    let lost = |secs| Entry {
        seq: 0,
        kept: true,
        at: ago(secs),
        kind: "node".into(),
        name: "n4".into(),
        text: format!("ready → down {secs}").into(),
        subject: Subject::Node(c.nodes[3].id.clone()),
        gravity: Gravity::Bad,
        meaning: Meaning::NodeLost,
        who: None,
    };
    let mut store = c.store();
    store.recall(vec![lost(300), lost(200)]);
    let thresholds = Thresholds::default();
    assert!(problems(&store, NOW, &thresholds).is_empty());
    let mut nodes = c.nodes.clone();
    nodes[3].state = NodeState::Down;
    nodes[3].version += 1;
    store.apply(Delta::Nodes(nodes), NOW);
    let found = problems(&store, NOW, &thresholds);
    assert!(found[0].folded.iter().any(|p| p.rule == "node-flapping"));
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
    let mut w = Watched::new(calm().service("db", 2).service("api", 3));
    for step in 0..400 {
        for _ in 0..=random(3) {
            match random(12) {
                0 => {
                    let state =
                        [NodeState::Down, NodeState::Ready, NodeState::Unknown][random(3)].clone();
                    let name = ["m2", "m3", "n4"][random(3)];
                    w.node(name, state);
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
                    let at = random(w.cluster.tasks.len());
                    let task = &mut w.cluster.tasks[at];
                    task.version += 100;
                    task.state = states[random(states.len())].clone();
                    task.err = errors[random(errors.len())].into();
                    task.since = Some(w.now);
                    task.updated = Some(w.now);
                    let over = task.state.is_terminal();
                    task.desired = if over { TaskState::Shutdown } else { TaskState::Running };
                }
            }
        }
        let pause = [1, 1, 5, 40][random(4)];
        w.after(pause);
        // Findings that count the tasks of other objects may lag by a few seconds.
        w.after(6);
        let told = |p: &Arc<Problem>| (p.key(), p.rule, p.severity, p.cause, p.message.clone());
        let mut kept: Vec<_> =
            w.triage.problems().iter().filter(|p| p.resolved.is_none()).map(told).collect();
        let mut fresh: Vec<_> =
            problems(&w.store, w.now, &Thresholds::default()).iter().map(told).collect();
        kept.sort();
        fresh.sort();
        assert_eq!(kept, fresh, "step {step}");
    }
}

#[test]
fn blast_radius_lists_affected_services_and_quorum() {
    let mut c = calm().service("db", 1).service("cache", 1);
    let there = c.nodes[3].id.clone();
    for task in c.tasks.iter_mut().rev().take(2) {
        task.node = Some(there.clone());
    }
    c.services[1].constraints = vec!["node.hostname==n4".into()];
    let store = c.store();
    let node = store.node(&there).unwrap();
    let blast = blast(&store, node);
    let hits: Vec<_> = blast.hits.iter().map(|h| (&*h.name, h.loses, h.of, h.nowhere)).collect();
    assert_eq!(hits, [("db", 1, 1, true), ("cache", 1, 1, false), ("web", 1, 4, false)]);
    assert_eq!(
        blast.sentences(),
        [
            "db goes down: no other node can run it",
            "1 service is down until rescheduled: cache",
            "1 service loses replicas but stays up: web",
        ]
    );
    let mut free = c.clone();
    free.services[1].constraints.clear();
    let store = free.store();
    let said = skep::triage::blast(&store, store.node(&there).unwrap()).sentences();
    assert!(said.contains(&"all tasks can be rescheduled on other nodes".to_owned()), "{said:?}");
    // Tasks that are not running yet are not lost, but the summary notes that they cannot move.
    let mut failing = c.clone();
    for task in failing.tasks.iter_mut().rev().take(2) {
        task.state = TaskState::Starting;
    }
    failing.services[2].constraints = vec!["node.hostname==n4".into()];
    let store = failing.store();
    let lost = skep::triage::blast(&store, store.node(&there).unwrap());
    let said: Vec<_> = lost.hits.iter().map(|h| (&*h.name, h.figures(), h.ends())).collect();
    let idle = || "1 task is not running yet".to_owned();
    assert_eq!(
        said,
        [
            ("cache", idle(), false),
            ("db", idle(), false),
            ("web", "loses 1 of 4".to_owned(), false)
        ]
    );
    assert_eq!(
        lost.sentences()[0],
        "only this node can run cache, db, so they can't be rescheduled"
    );
    let store = c.store();
    let manager = store.nodes().find(|n| n.is_leader()).unwrap();
    let said = skep::triage::blast(&store, manager).sentences();
    assert_eq!(said[0], "quorum holds with 2 of 3 managers but can't survive another failure");
}

#[test]
fn crash_loop_is_not_resolved_by_elapsed_time_without_new_data() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    for age in [30, 20, 10] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let mut w = Watched::new(c.task(1, TaskState::Running, "", 0));
    for _ in 0..30 {
        w.now = w.now.shifted(1_000_000_000);
        w.triage.update(&mut w.store, w.now);
        assert!(w.triage.problems()[0].is_loud(), "{:?}", w.triage.problems());
    }
    w.after(1);
    assert!(w.after(12)[0].resolved.is_some());
}
