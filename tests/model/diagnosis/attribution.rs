//! Tests that a failure is attributed to the spec that its task ran, that an outage is explained by
//! its latest failure, and that suggested commands are safe to paste.

use std::sync::Arc;

use serde_json::{Value, json};
use skep::{
    action::plan::{Document, ServiceHistory},
    cluster::{
        ContainerExit, Delta, Entry, EntryCategory, EntryLevel, Leaderless, ManagerReport, Store,
        Subject, TaskState, UpdateState, consequences,
        evidence::Reading,
        failures_after,
        spec::{HandoverSettings, SpecVersion, with_handover},
    },
    triage::{Problem, Remedy, RuleId, Thresholds, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    diagnosis::triage::Simulation,
    monitor::alerts::{healthy, webhook, with_failing},
};

const KILLED: &str = "task: non-zero exit (137)";

fn spec(image: &str, replicas: u64) -> Value {
    json!({
        "Name": "web",
        "Labels": {},
        "TaskTemplate": { "ContainerSpec": { "Image": image } },
        "Mode": { "Replicated": { "Replicas": replicas } },
    })
}

fn set_specs(c: &mut Cluster, previous: &Value, current: &Value) {
    c.last().previous = Some(previous.to_string().into());
    c.last().spec = current.to_string().into();
}

fn first_problem(store: &Store) -> Arc<Problem> {
    problems(store, NOW, &Thresholds::default()).remove(0)
}

fn entry(age: i64, subject: &Subject, text: &str, meaning: EntryCategory) -> Entry {
    Entry {
        seq: 0,
        kept: true,
        at: ago(age),
        kind: subject.kind().into(),
        name: "web".into(),
        text: text.into(),
        subject: subject.clone(),
        gravity: EntryLevel::Note,
        meaning,
        who: None,
        state: None,
    }
    .upgraded()
}

#[test]
fn forced_recovery_names_the_address_of_a_surviving_manager() {
    let command = |address: &str| {
        let managers = [("a", address), ("b", "10.0.0.2:2377"), ("c", "10.0.0.3:2377")];
        let managers = managers.map(|(id, address)| (id.into(), address.into())).into();
        let responding = vec![ManagerReport { id: "a".into(), name: "m1".into(), managers }];
        let mut store = Store::default();
        store.apply(
            Delta::Leaderless(Leaderless { since: ago(99), responding, unresponsive: 2 }),
            NOW,
        );
        let advice = first_problem(&store).remedies[0].1.clone();
        advice.split_once("docker swarm init ").unwrap().1.to_owned()
    };
    assert_eq!(command("10.0.0.1:2377"), "--advertise-addr 10.0.0.1:2377 --force-new-cluster");
    assert_eq!(
        command("10.0.0.1:4000"),
        "--advertise-addr 10.0.0.1:4000 --listen-addr 10.0.0.1:4000 --force-new-cluster"
    );
    assert_eq!(command("; reboot"), "--advertise-addr <its IP address> --force-new-cluster");
}

#[test]
fn alert_has_no_rollback_command_that_is_harmful_or_useless() {
    let has_command = |change: fn(&mut Cluster)| {
        let mut c = with_failing(healthy(), "web", 1, 1);
        set_specs(&mut c, &spec("web:1", 1), &spec("web:2", 1));
        c.last().previous_template = Some(99);
        c.last().updated = Some(ago(610));
        c.last().mounts.clear();
        change(&mut c);
        let mut sim = webhook();
        sim.load(&c);
        sim.notices(20)[0].alert.commands.iter().any(|line| line == "skep service rollback web")
    };
    assert!(has_command(|_| {}));
    // The plan of the command covers the risks to data.
    assert!(has_command(|c| c.last().mounts = cluster().service("db", 1).last().mounts.clone()));
    assert!(!has_command(|c| c.last().previous_template = Some(c.last().template)), "same tasks");
    assert!(!has_command(|c| set_specs(c, &spec("web:1", 0), &spec("web:2", 1))), "stops it");
    assert!(has_command(|c| c.last().labels.push(("skep.overlap".into(), "never".into()))));
}

/// Builds a service whose task was OOM-killed after 10 minutes. Its replacement ran for 13 minutes
/// and has just ended with `error`. Returns the store with the first kill confirmed.
fn after_old_oom_kill(error: &str, is_reboot: bool) -> (Cluster, Store) {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    c.last().limits.memory = 16 << 20;
    c = c.task(1, TaskState::Failed, KILLED, 800).task(1, TaskState::Failed, error, 20);
    c = c.task(1, TaskState::Ready, "", 18).remade();
    (c.tasks[0].created, c.tasks[1].created) = (Some(ago(1_400)), Some(ago(800)));
    if is_reboot {
        c.nodes[0].updated = Some(ago(19));
    }
    let mut store = c.store();
    store.apply(Delta::Evidence(Reading::ContainerExited(c.tasks[0].id.clone(), exit(true))), NOW);
    (c, store)
}

fn exit(out_of_memory: bool) -> ContainerExit {
    ContainerExit { out_of_memory, ..ContainerExit::default() }
}

#[test]
fn outage_after_a_reboot_is_not_blamed_on_an_earlier_oom_kill() {
    let (_, store) = after_old_oom_kill("task: non-zero exit (255)", true);
    let found = problems(&store, NOW, &Thresholds::default());
    assert!(found.iter().all(|problem| problem.cause != Some(RuleId::OomKilled)), "{found:#?}");
}

#[test]
fn earlier_oom_kill_does_not_confirm_a_kill_that_the_engine_denies() {
    let (c, mut store) = after_old_oom_kill(KILLED, false);
    store.apply(Delta::Evidence(Reading::ContainerExited(c.tasks[1].id.clone(), exit(false))), NOW);
    let problem = first_problem(&store);
    assert!(problem.message.contains("killed (exit 137)"), "{problem:#?}");
}

#[test]
fn rollback_is_not_blamed_for_the_last_crash_of_the_version_it_replaced() {
    let web = Subject::Service("id-of-web".into());
    let pruned = Subject::Task("pruned".into(), "id-of-web".into());
    let mut store = cluster().manager("m1").service("web", 1).store();
    store.load_history(vec![
        entry(100, &web, "image web:1 → web:2", EntryCategory::Change),
        entry(61, &pruned, "→ running", EntryCategory::Other),
        entry(60, &web, "image web:2 → web:1", EntryCategory::Change),
        entry(59, &pruned, "running → failed", EntryCategory::Failure),
    ]);
    let effects = consequences(&store);
    let blamed = store.journal().iter().filter(|entry| effects.contains_key(&entry.seq));
    assert_eq!(blamed.map(|entry| entry.at).collect::<Vec<_>>(), [ago(100)]);
    let restored = (ago(60).into(), None);
    assert_eq!(failures_after(&store, &"id-of-web".into(), &spec("web:1", 1), restored), 0);
}

#[test]
fn scale_does_not_make_a_proven_version_look_brief() {
    let version = |version, age, spec| SpecVersion {
        hash: String::new(),
        version,
        at: ago(age),
        exactly: true,
        who: None,
        action: None,
        deploys: Vec::new(),
        image: "".into(),
        spec,
    };
    let versions = vec![
        version(4, 50, spec("web:3", 2)),
        version(3, 55, spec("web:2", 2)),
        version(2, 60, spec("web:1", 2)),
        version(1, 9_000, spec("web:1", 1)),
    ];
    let c = cluster().manager("m1").service("web", 2);
    let target = c.services[0].id.clone().into();
    let spec = spec("web:3", 2);
    let document = Document { target, name: "web".into(), version: 4, spec, previous: None };
    let history = ServiceHistory { document, versions, incomplete_reason: None };
    let targets = history.rollback_targets(&c.store());
    let is_brief: Vec<bool> = targets.iter().map(|t| t.brief_duration().is_some()).collect();
    assert_eq!(is_brief, [true, false, false]);
}

#[test]
fn scale_does_not_bring_back_the_rollback_of_a_template_that_ran_for_hours() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 20);
    set_specs(&mut c, &spec("web:1", 2), &spec("web:1", 1));
    c.last().previous_template = Some(c.last().template);
    c.last().updated = Some(ago(40));
    let offers_rollback = |c: &Cluster| {
        first_problem(&c.store()).remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback)
    };
    assert!(offers_rollback(&c));
    c.tasks[0].created = Some(ago(9_000));
    assert!(!offers_rollback(&c));
}

#[test]
fn write_of_a_rebalance_is_never_the_preceding_change() {
    let own = spec("web:1", 1);
    let moving =
        with_handover(&own, &HandoverSettings { extra_replicas: 1, ..Default::default() }).unwrap();
    for (written, is_blamed) in [(moving, false), (spec("web:1", 2), true)] {
        let mut c = cluster().manager("m1").service("web", 1);
        c.last().spec = own.to_string().into();
        let mut w = Simulation::new(c);
        w.cluster = w.cluster.clone().update(UpdateState::Completed, "update completed");
        set_specs(&mut w.cluster, &own, &written);
        w.cluster.last().version += 100;
        w.advance(1);
        w.cluster.tasks.clear();
        w.cluster = w.cluster.clone().task(1, TaskState::Failed, "task: non-zero exit (3)", -2);
        let live = w.advance(30)[0].clone();
        let one_shot = problems(&w.cluster.store_at(w.now), w.now, &Thresholds::default());
        for problem in [&live, &one_shot[0]] {
            assert_eq!(problem.preceding_change.is_some(), is_blamed, "{problem:#?}");
        }
    }
}

#[test]
fn failures_are_not_blamed_on_the_spec_before_an_unobserved_change() {
    let web = Subject::Service("id-of-web".into());
    let pruned = Subject::Task("pruned".into(), "id-of-web".into());
    let mut store = cluster().manager("m1").service("web", 1).store();
    store.load_history(vec![
        entry(100, &web, "image web:0 → web:1", EntryCategory::Change),
        entry(60, &web, "image web:1 → web:bad", EntryCategory::Other),
        entry(55, &pruned, "running → failed", EntryCategory::Failure),
    ]);
    assert!(consequences(&store).is_empty());
    let good = (ago(100).into(), None);
    assert_eq!(failures_after(&store, &"id-of-web".into(), &spec("web:1", 1), good), 0);
}

#[test]
fn scale_of_a_service_that_is_already_failing_is_not_blamed() {
    let web = Subject::Service("id-of-web".into());
    let task = |id: &str| Subject::Task(id.into(), "id-of-web".into());
    let mut store = cluster().manager("m1").service("web", 1).store();
    store.load_history(vec![
        entry(100, &web, "image web:1 → web:bad", EntryCategory::Change),
        entry(95, &task("first"), "running → failed", EntryCategory::Failure),
        entry(80, &web, "replicas 3 → 4", EntryCategory::Change),
        entry(78, &task("second"), "running → failed", EntryCategory::Failure),
    ]);
    let effects = consequences(&store);
    let blamed = store.journal().iter().filter(|entry| effects.contains_key(&entry.seq));
    assert_eq!(blamed.map(|entry| entry.at).collect::<Vec<_>>(), [ago(100)]);
}
