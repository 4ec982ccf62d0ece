//! Tests the store, including that any sequence of deltas followed by a resync gives the same model
//! as a fresh load.

use proptest::prelude::*;
use skep::cluster::LookupError;
use skep::cluster::{
    DataKind, Delta, EngineEvent, ListId, ListScope, Mode, NodeState, ServiceId, StatePart, Store,
    Task, TaskState, Timestamp,
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster, listed, shop};

/// Dumps the store's contents in a deterministic order.
fn dump(store: &Store) -> String {
    let mut lines: Vec<String> =
        store.nodes().map(|n| format!("{n:?} {:?}", store.node_tally(&n.id))).collect();
    lines.extend(
        store
            .services()
            .map(|s| format!("{s:?} {:?} {:?}", store.tally(&s.id), store.service_progress(s))),
    );
    lines.extend(store.tasks().map(|t| format!("{t:?}")));
    for service in store.services() {
        let mut ids: Vec<_> = store.tasks_of(&service.id).map(|t| t.id.to_string()).collect();
        ids.sort();
        lines.push(format!("{} has {ids:?}", service.id));
    }
    for node in store.nodes() {
        let mut ids: Vec<_> = store.tasks_on(&node.id).map(|t| t.id.to_string()).collect();
        ids.sort();
        lines.push(format!("{} runs {ids:?}", node.hostname));
    }
    lines.sort();
    lines.push(format!("{:?} {}", store.total(), store.tasks_known()));
    lines.push(format!("{:?}", store.health()));
    lines.join("\n")
}

/// An event that can occur between two resyncs.
#[derive(Clone, Debug)]
enum Step {
    /// A task list for some services, either complete or aborted.
    List { services: Vec<usize>, part: usize, complete: bool },
    /// A full task list that is aborted after this many tasks.
    AbortedList(usize),
    /// A node flips between ready and down.
    ToggleNode(usize),
    /// A node leaves.
    RemoveNode(usize),
    /// A service list that omits the service at this index.
    RemoveService(usize),
    /// An outdated version of a task, in a different state.
    StaleTask { task: usize, state: usize, age: u64 },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        (prop::collection::vec(0..5_usize, 1..4), 0..20_usize, any::<bool>())
            .prop_map(|(services, part, complete)| Step::List { services, part, complete }),
        (0..20_usize).prop_map(Step::AbortedList),
        (0..5_usize).prop_map(Step::ToggleNode),
        (0..5_usize).prop_map(Step::RemoveNode),
        (0..5_usize).prop_map(Step::RemoveService),
        (0..20_usize, 0..6_usize, 0..5_u64).prop_map(|(task, state, age)| Step::StaleTask {
            task,
            state,
            age
        }),
    ];
    prop::collection::vec(step, 0..30)
}

const STATES: [TaskState; 6] = [
    TaskState::Pending,
    TaskState::Preparing,
    TaskState::Running,
    TaskState::Failed,
    TaskState::Complete,
    TaskState::Orphaned,
];

fn replay_and_resync(store: &mut Store, truth: &Cluster, steps: &[Step]) {
    let mut next = 1;
    let mut list = || {
        next += 1;
        ListId(next)
    };
    for step in steps {
        match step {
            Step::List { services, part, complete } => {
                let ids: Vec<ServiceId> = services
                    .iter()
                    .filter_map(|i| truth.services.get(*i))
                    .map(|s| s.id.clone())
                    .collect();
                let tasks: Vec<Task> = truth
                    .tasks
                    .iter()
                    .filter(|t| ids.contains(&t.service))
                    .take(*part)
                    .cloned()
                    .collect();
                let list = list();
                store.apply(Delta::TasksBegin(list, ListScope::Services(ids)), NOW);
                store.apply(Delta::Tasks(list, tasks), NOW);
                store.apply(
                    if *complete { Delta::TasksEnd(list) } else { Delta::TasksAbort(list) },
                    NOW,
                );
            }
            Step::AbortedList(part) => {
                let list = list();
                store.apply(Delta::TasksBegin(list, ListScope::All), NOW);
                let partial = truth.tasks.iter().take(*part).cloned().collect();
                store.apply(Delta::Tasks(list, partial), NOW);
                store.apply(Delta::TasksAbort(list), NOW);
            }
            Step::ToggleNode(node) => {
                let mut nodes = truth.nodes.clone();
                let count = nodes.len();
                let node = &mut nodes[node % count];
                node.state = if node.is_up() { NodeState::Down } else { NodeState::Ready };
                store.apply(Delta::Nodes(nodes), NOW);
            }
            Step::RemoveNode(node) => {
                let mut nodes = truth.nodes.clone();
                nodes.remove(node % truth.nodes.len());
                store.apply(Delta::Nodes(nodes), NOW);
            }
            Step::RemoveService(without) => {
                let mut services = truth.services.clone();
                services.remove(without % truth.services.len());
                store.apply(listed(&services), NOW);
            }
            Step::StaleTask { task, state, age } => {
                let mut task = truth.tasks[task % truth.tasks.len()].clone();
                // Send only older versions, because `truth` has the newest version of each task.
                task.version = task.version.saturating_sub(*age + 1);
                task.state = STATES[*state].clone();
                if let Some(node) = truth.nodes.get(*state) {
                    task.node = Some(node.id.clone());
                }
                let list = list();
                let scope = ListScope::Services(vec![task.service.clone()]);
                store.apply(Delta::TasksBegin(list, scope), NOW);
                store.apply(Delta::Tasks(list, vec![task]), NOW);
                store.apply(Delta::TasksAbort(list), NOW);
            }
        }
    }
    let list = list();
    store.apply(Delta::Nodes(truth.nodes.clone()), NOW);
    store.apply(listed(&truth.services), NOW);
    store.apply(Delta::TasksBegin(list, ListScope::All), NOW);
    for chunk in truth.tasks.chunks(3) {
        store.apply(Delta::Tasks(list, chunk.to_vec()), NOW);
    }
    store.apply(Delta::TasksEnd(list), NOW);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn resync_after_any_history_equals_a_fresh_load(before in steps(), loaded in any::<bool>()) {
        let truth = shop();
        let mut store = if loaded { truth.store() } else { Store::default() };
        store.apply(Delta::Cluster(truth.info()), NOW);
        replay_and_resync(&mut store, &truth, &before);
        prop_assert_eq!(dump(&store), dump(&truth.store()));
    }
}

#[test]
fn aborted_list_removes_nothing() {
    let truth = shop();
    let mut store = truth.store();
    let before = dump(&store);
    store.apply(Delta::TasksBegin(ListId(9), ListScope::All), NOW);
    store.apply(Delta::Tasks(ListId(9), truth.tasks[..2].to_vec()), NOW);
    store.apply(Delta::TasksAbort(ListId(9)), NOW);
    assert_eq!(dump(&store), before);
    // Chunks that arrive after the abort are ignored.
    store.apply(Delta::Tasks(ListId(9), truth.tasks.clone()), NOW);
    store.apply(Delta::TasksEnd(ListId(9)), NOW);
    assert_eq!(dump(&store), before);
}

#[test]
fn older_list_does_not_resurrect_a_removed_task() {
    let truth = cluster().manager("m1").service("web", 2);
    let mut store = truth.store();
    let old = ListId(5);
    let new = ListId(6);
    store.apply(Delta::TasksBegin(old, ListScope::All), NOW);
    let web = truth.services[0].id.clone();
    store.apply(Delta::TasksBegin(new, ListScope::Services(vec![web])), NOW);
    store.apply(Delta::Tasks(new, truth.tasks[..1].to_vec()), NOW);
    store.apply(Delta::TasksEnd(new), NOW);
    store.apply(Delta::Tasks(old, truth.tasks.clone()), NOW);
    store.apply(Delta::TasksEnd(old), NOW);
    assert_eq!(store.task_count(), 1, "web.2 was already gone in the newer list");
}

#[test]
fn tasks_of_a_removed_service_are_dropped_while_still_stopping() {
    let mut truth = cluster().manager("m1").service("web", 2).service("old", 3);
    truth.services.pop();
    let node = truth.nodes[0].id.clone();
    let mut store = truth.store();
    assert_eq!((store.task_count(), store.tasks_on(&node).count()), (2, 2));
    // They stay dropped if a later list includes them again.
    apply_task_list(&mut store, 9, ListScope::All, &truth.tasks, None);
    assert_eq!(store.task_count(), 2);
    // The network attachment tasks of standalone containers have no service, and are kept.
    let standalone = Task { id: "alone".into(), service: "".into(), ..truth.tasks[0].clone() };
    apply_task_list(
        &mut store,
        10,
        ListScope::All,
        &[&truth.tasks[..], &[standalone]].concat(),
        None,
    );
    assert_eq!(store.task_count(), 3);
}

#[test]
fn task_transition_is_added_to_the_journal() {
    let truth = cluster().manager("m1").node("node3").service("web", 2);
    let mut store = truth.store();
    let mut task = truth.tasks[1].clone();
    task.version += 100;
    task.state = TaskState::Failed;
    task.err = "task: non-zero exit (3)".into();
    let hostname = store.hostname(task.node.as_ref().unwrap()).to_owned();
    let list = ListId(2);
    store.apply(Delta::TasksBegin(list, ListScope::Services(vec![task.service.clone()])), NOW);
    store.apply(Delta::Tasks(list, vec![task]), NOW);
    let entry = store.journal().iter().next_back().unwrap();
    let text = format!("{} {}", entry.name, entry.text);
    assert_eq!(text, format!("web.2 running → failed on {hostname}: task: non-zero exit (3)"));
}

#[test]
fn journal_entries_from_one_list_are_sorted_by_time() {
    let truth = cluster().manager("m1").service("web", 4);
    let mut store = truth.store();
    let list = ListId(2);
    let mut tasks = truth.tasks.clone();
    for (task, age) in tasks.iter_mut().zip([3, 1, 4, 2]) {
        task.version += 100;
        task.state = TaskState::Failed;
        task.since = Some(crate::cluster_fixture::ago(age));
    }
    store.apply(Delta::TasksBegin(list, ListScope::All), NOW);
    store.apply(Delta::Tasks(list, tasks), NOW);
    store.apply(Delta::TasksEnd(list), NOW);
    // An entry that is recorded long after it happened is sorted into place too.
    store.record_note(
        crate::cluster_fixture::ago(2),
        "skep",
        "late".into(),
        skep::cluster::EntryLevel::Note,
    );
    let keys: Vec<(Timestamp, u64)> = store.journal().iter().map(|e| e.key()).collect();
    assert!(keys.is_sorted() && keys.len() == 5, "{keys:?}");
    assert!(keys.iter().all(|key| store.journal().get(*key).unwrap().key() == *key));
}

#[test]
fn tasks_on_a_lost_node_do_not_run() {
    let truth = cluster().manager("m1").node("n2").service("web", 4);
    assert_eq!(truth.store().total().running, 4);
    let store = truth.down("n2", "heartbeat failure").store();
    assert_eq!(store.total().running, 2);
    assert_eq!(store.service_progress(store.service_by_name("web").unwrap()).running, 2);
}

#[test]
fn different_cluster_id_resets_the_store() {
    let truth = shop();
    let mut store = truth.store();
    let mut other = truth.info();
    other.id = "cluster-2".into();
    store.apply(Delta::Cluster(other), NOW);
    assert_eq!((store.nodes().len(), store.task_count()), (0, 0));
    assert!(!store.tasks_known());
}

#[test]
fn identical_lists_do_not_advance_the_revision() {
    let truth = shop();
    let mut store = truth.store();
    let before = store.revision();
    for delta in truth.deltas(7) {
        store.apply(delta, NOW.add_nanos(1));
    }
    assert_eq!(store.revision(), before, "an unchanged store should not trigger a redraw");
}

#[test]
fn task_handle_never_refers_to_a_different_task() {
    let truth = cluster().manager("m1").service("web", 2);
    let mut store = truth.store();
    let removed = &truth.tasks[0];
    let survivor = &truth.tasks[1];
    let handle = store.task_ref(&removed.id).unwrap();
    let apply_tasks = |store: &mut Store, list: u64, tasks: Vec<Task>| {
        let list = ListId(list);
        store.apply(Delta::TasksBegin(list, ListScope::All), NOW);
        store.apply(Delta::Tasks(list, tasks), NOW);
        store.apply(Delta::TasksEnd(list), NOW);
    };
    apply_tasks(&mut store, 2, vec![survivor.clone()]);
    assert!(store.task_at(handle).is_none());
    let mut new = removed.clone();
    new.id = "new".into();
    apply_tasks(&mut store, 3, vec![survivor.clone(), new]);
    assert!(
        store.task_at(handle).is_none(),
        "the handle should stay invalid after its slot is reused"
    );
    let new_handle = store.task_ref(&"new".into()).unwrap();
    assert_eq!(store.task_at(new_handle).unwrap().id.as_str(), "new");
    let mut other = truth.info();
    other.id = "cluster-2".into();
    store.apply(Delta::Cluster(other), NOW);
    apply_tasks(&mut store, 1, truth.tasks.clone());
    assert!(store.task_at(new_handle).is_none(), "the handle should be invalid in another swarm");
}

/// Applies a task list for `scope`. `gaps` describes any tasks that could not be decoded.
fn apply_task_list(
    store: &mut Store,
    list: u64,
    scope: ListScope,
    tasks: &[Task],
    gaps: Option<&str>,
) {
    let list = ListId(list);
    store.apply(Delta::TasksBegin(list, scope), NOW);
    store.apply(Delta::Tasks(list, tasks.to_vec()), NOW);
    if let Some(reason) = gaps {
        store.apply(Delta::TasksIncomplete(list, reason.into()), NOW);
    }
    store.apply(Delta::TasksEnd(list), NOW);
}

#[test]
fn unreadable_tasks_are_unknown_until_a_full_list_decodes() {
    let truth = cluster().manager("m1").service("web", 2);
    let mut store = truth.store();
    let all = &truth.tasks;
    apply_task_list(&mut store, 2, ListScope::All, &all[..1], Some("1 of 2 can't be read"));
    assert_eq!(store.unavailable().reason(StatePart::Tasks), Some("1 of 2 can't be read"));
    assert!(!store.tasks_known() && store.is_loaded() && store.unavailable().has_read_errors());
    // A list for a single service neither replaces the error nor clears it.
    let web: ServiceId = truth.services[0].id.clone();
    apply_task_list(
        &mut store,
        3,
        ListScope::Services(vec![web.clone()]),
        &[],
        Some("1 of 1 can't be read"),
    );
    apply_task_list(&mut store, 4, ListScope::Services(vec![web]), all, None);
    assert_eq!(store.unavailable().reason(StatePart::Tasks), Some("1 of 2 can't be read"));
    apply_task_list(&mut store, 5, ListScope::All, all, None);
    assert_eq!(store.unavailable().reason(StatePart::Tasks), None);
    assert!(store.tasks_known());
    assert_eq!(store.total().running, 2);
}

#[test]
fn timed_out_tasks_are_known_again_after_the_next_full_list() {
    let truth = cluster().manager("m1").service("web", 2);
    let mut store = truth.store();
    store.apply(Delta::TasksBegin(ListId(2), ListScope::All), NOW);
    store.apply(Delta::Unresponsive(StatePart::Tasks, "no answer".into(), NOW), NOW);
    store.apply(Delta::Tasks(ListId(2), truth.tasks.clone()), NOW);
    store.apply(Delta::TasksEnd(ListId(2)), NOW);
    assert!(!store.tasks_known(), "the list started before the timeout");
    assert_eq!(store.unavailable().unresponsive(), Some((StatePart::Tasks, NOW)));
    apply_task_list(&mut store, 3, ListScope::All, &truth.tasks, None);
    assert!(store.tasks_known() && store.unavailable().reason(StatePart::Tasks).is_none());
}

/// The last known nodes are kept because their names are still needed, and their age is shown.
#[test]
fn nodes_are_kept_and_marked_outdated_after_a_timeout() {
    let truth = cluster().manager("m1").node("n2").service("web", 2);
    let mut store = truth.store();
    store.apply(Delta::Unresponsive(StatePart::Nodes, "GET /nodes: no".into(), NOW), NOW);
    store.apply(
        Delta::Unresponsive(StatePart::Tasks, "GET /tasks: no".into(), NOW.add_nanos(1)),
        NOW,
    );
    assert_eq!((store.nodes().len(), store.nodes_known(), store.tasks_known()), (2, false, false));
    assert_eq!(
        store.unavailable().unresponsive(),
        Some((StatePart::Nodes, NOW)),
        "expected the oldest timeout"
    );
    let expected = "nodes outdated: GET /nodes: no; tasks unknown: GET /tasks: no";
    assert_eq!(store.unavailable().summary().as_deref(), Some(expected));
    store.apply(Delta::Available(StatePart::Nodes), NOW);
    assert!(store.nodes_known());
}

/// An interrupted join leaves a nameless node entry, with a pending task for each global service.
#[test]
fn node_that_never_joined_does_not_count_toward_desired_tasks() {
    let mut c = cluster().manager("m1").node("n2").node("n3").service("agent", 0);
    c.last().mode = Mode::Global;
    for (index, state) in
        [TaskState::Running, TaskState::Running, TaskState::Pending].into_iter().enumerate()
    {
        c = c.task(0, state, "", 100);
        c.tasks.last_mut().unwrap().node = Some(c.nodes[index].id.clone());
    }
    let engine = std::mem::replace(&mut c.nodes[2].engine, "".into());
    c.nodes[2].state = NodeState::Unknown;
    let mut store = c.store();
    let health = |store: &Store| (store.health().converged, store.health().missing);
    let counts = |store: &Store| {
        let missing = store.service_progress(store.services().next().unwrap());
        (
            missing.running,
            missing.desired,
            store.node_tally(&c.nodes[2].id).desired,
            store.total().desired,
        )
    };
    assert_eq!((health(&store), counts(&store)), ((1, 0), (2, 2, 0, 2)));
    // Every node is briefly unknown after a leader change. An engine version shows that it joined.
    let mut nodes = c.nodes.clone();
    nodes[2].engine = engine;
    store.apply(Delta::Nodes(nodes), NOW);
    assert_eq!((health(&store), counts(&store)), ((0, 1), (2, 3, 1, 3)));
    store.apply(Delta::Nodes(c.nodes.clone()), NOW);
    assert_eq!((health(&store), counts(&store)), ((1, 0), (2, 2, 0, 2)));
    store.apply(Delta::Nodes(c.nodes[..2].to_vec()), NOW);
    assert_eq!(counts(&store).3, 3, "an unlisted node is assumed to be up");
}

/// Applies `deltas` and returns the kinds whose revision advanced.
fn changed_kinds(store: &mut Store, deltas: Vec<Delta>) -> Vec<DataKind> {
    let before = DataKind::ALL.map(|kind| store.revision_of(kind));
    for delta in deltas {
        store.apply(delta, NOW);
    }
    let if_changed =
        |(kind, before): (DataKind, u64)| (store.revision_of(kind) > before).then_some(kind);
    DataKind::ALL.into_iter().zip(before).filter_map(if_changed).collect()
}

/// This lets a screen that shows one kind skip its refresh when only other kinds change.
#[test]
fn only_changed_kinds_get_a_new_revision() {
    let truth = shop();
    let mut store = truth.store();
    assert_eq!(changed_kinds(&mut store, truth.deltas(2)), [], "nothing changed");

    let mut nodes = truth.nodes.clone();
    nodes[0].engine = "29.0.0".into();
    assert_eq!(changed_kinds(&mut store, vec![Delta::Nodes(nodes.clone())]), [DataKind::Nodes]);
    nodes[1].state = NodeState::Down;
    let kinds = changed_kinds(&mut store, vec![Delta::Nodes(nodes)]);
    assert_eq!(
        kinds,
        [DataKind::Nodes, DataKind::Tasks, DataKind::Journal],
        "the node's tasks no longer count as running"
    );

    let mut services = truth.services.clone();
    services[0].labels.push(("team".into(), "hive".into()));
    assert_eq!(changed_kinds(&mut store, vec![listed(&services)]), [DataKind::Services]);

    let mut tasks = truth.tasks.clone();
    tasks[0].version += 100;
    let list = ListId(3);
    let deltas = vec![
        Delta::TasksBegin(list, ListScope::All),
        Delta::Tasks(list, tasks),
        Delta::TasksEnd(list),
    ];
    assert_eq!(changed_kinds(&mut store, deltas), [DataKind::Tasks]);

    let event = EngineEvent {
        at: NOW,
        kind: "secret".into(),
        action: "create".into(),
        id: "s1".into(),
        attributes: vec![],
    };
    assert_eq!(changed_kinds(&mut store, vec![Delta::Event(event)]), [DataKind::Journal]);

    let unavailable = Delta::Unavailable(StatePart::Networks, "refused".into());
    assert_eq!(changed_kinds(&mut store, vec![unavailable]), [DataKind::Swarm, DataKind::Networks]);
    assert_eq!(
        changed_kinds(&mut store, vec![Delta::Available(StatePart::Networks)]),
        [DataKind::Swarm, DataKind::Networks]
    );

    let all = store.revision_of_all(&DataKind::ALL);
    assert_eq!(all, store.revision());
    let mut other = truth.info();
    other.id = "another".into();
    assert_eq!(changed_kinds(&mut store, vec![Delta::Cluster(other)]), DataKind::ALL);
}

#[test]
fn service_is_found_by_its_name_or_by_12_characters_of_its_id() {
    let names = ["web", "id-of-web", "billing-api", "billing-db", "inventory"];
    let store = names.iter().fold(cluster().manager("m1"), |c, name| c.service(name, 1)).store();
    let lookup = |name: &str| store.find_service(name).map(|service| &*service.name);
    assert_eq!(lookup("web"), Ok("web"));
    assert_eq!(lookup("id-of-invent"), Ok("inventory"));
    assert_eq!(lookup("id-of-web"), Ok("id-of-web"), "a name wins over an ID");

    assert!(matches!(lookup("id-of-billing"), Err(LookupError::Ambiguous { .. })));
    for name in ["id-of-inven", "", "we"] {
        assert!(matches!(lookup(name), Err(LookupError::NotFound { .. })), "{name}");
    }
}

/// The engine accepts any number and leaves the tasks pending forever.
#[test]
fn huge_reservations_and_replica_counts_do_not_overflow() {
    let mut c = cluster().manager("m1").service("big", 3).service("many", 1).service("more", 1);
    for task in &mut c.tasks {
        let spec = std::sync::Arc::make_mut(&mut task.spec);
        spec.reserved.memory = u64::MAX;
        spec.reserved.nano_cpus = i64::MAX as u64;
    }
    for service in &mut c.services[1..] {
        service.mode = Mode::Replicated(u64::MAX);
    }
    let store = c.store();
    assert!(store.total().memory > 1 << 40 && store.health().missing > 1 << 40);
}

#[test]
fn service_creation_and_removal_are_journaled_once_with_or_without_events() {
    let event = |action: &str| {
        let kind = "service".into();
        let id = "id-of-web".into();
        Delta::Event(EngineEvent { at: NOW, kind, action: action.into(), id, attributes: vec![] })
    };
    let list_with_web = || listed(&cluster().manager("m1").service("web", 1).services);
    for (deltas, expected) in [
        (vec![list_with_web(), listed(&[])], ["created", "no longer listed"]),
        (
            vec![event("create"), list_with_web(), event("remove"), listed(&[])],
            ["created", "removed"],
        ),
        (
            vec![list_with_web(), event("create"), event("remove"), listed(&[])],
            ["created", "removed"],
        ),
        (
            vec![
                list_with_web(),
                Delta::Incomplete(StatePart::Services, "odd".into()),
                listed(&[]),
                Delta::Unavailable(StatePart::Events, "403".into()),
            ],
            ["created", "events may be missing from now on: 403"],
        ),
    ] {
        let mut store = cluster().manager("m1").store();
        deltas.into_iter().for_each(|delta| store.apply(delta, NOW));
        assert_eq!(store.journal().iter().map(|e| &*e.text).collect::<Vec<_>>(), expected);
    }
}

/// The scheduler sets the error a moment after the task becomes pending.
#[test]
fn error_that_arrives_without_a_state_change_is_journaled_once() {
    let mut c = cluster().manager("m1").service("web", 1).task(2, TaskState::Pending, "", 1);
    let mut store = c.store();
    for nodes in [2, 3] {
        c.tasks.last_mut().unwrap().err = format!("no suitable node ({nodes} nodes)").into();
        c.deltas(nodes).into_iter().for_each(|delta| store.apply(delta, NOW));
    }
    let entries = store.journal().iter().filter(|entry| entry.text.contains("no suitable node"));
    assert_eq!(entries.count(), 1);
}

#[test]
fn change_stored_by_an_earlier_session_does_not_hide_a_later_change() {
    let scaled = |from: u8, to: u8, age| {
        let spec = |n| format!(r#"{{"Mode":{{"Replicated":{{"Replicas":{n}}}}}}}"#).into();
        let mut c = cluster().manager("m1").service("web", 1);
        let web = c.last();
        web.previous = Some(spec(from));
        web.spec = spec(to);
        web.updated = Some(ago(age));
        web.version = to.into();
        c
    };
    let mut earlier = scaled(0, 1, 900).store();
    scaled(1, 2, 600).deltas(2).into_iter().for_each(|delta| earlier.apply(delta, NOW));
    let stored =
        || earlier.journal().iter().map(|e| skep::cluster::Entry { kept: true, ..e.clone() });
    // Regaining quorum also advances `UpdatedAt`.
    for (current, changed) in [(scaled(2, 3, 5), 5), (scaled(1, 2, 5), 600)] {
        let mut store = current.store();
        store.load_history(stored().collect());
        assert_eq!(store.spec_changed_at(&current.services[0]), Some(ago(changed)));
    }
}
