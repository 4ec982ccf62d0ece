//! Tests services that skep cannot decode. Such a service stays listed by name, and no conclusions
//! are drawn from its other fields.

use std::sync::Arc;

use skep::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{Change, Document, Plan, ScaleTo},
    },
    cluster::{Delta, Service, StatePart, Store, TaskState, grant::ClusterNo},
    engine::ServiceReader,
    triage::{Thresholds, Triage},
};

use crate::cluster_fixture::{Cluster, NOW, cluster, listed};

fn json(version: i64, endpoint: &str) -> String {
    format!(
        r#"[{{"ID":"a","Version":{{"Index":1}},"Spec":{{"Name":"api"}}}},
            {{"ID":"w","Version":{{"Index":{version}}},"Endpoint":{endpoint},"Spec":{{"Name":"web"}},
              "ServiceStatus":{{"RunningTasks":2,"DesiredTasks":3}}}}]"#
    )
}

#[test]
fn unreadable_service_is_still_listed_by_name() {
    let mut reader = ServiceReader::default();
    let mut read = |version, endpoint| reader.read(json(version, endpoint).as_bytes()).unwrap();
    for (version, endpoint, is_unreadable) in
        [(1, "{}", false), (2, "1", true), (2, "1", true), (-3, "{}", true), (3, "{}", false)]
    {
        let list = read(version, endpoint);
        let web = list.iter().find(|service| service.id.as_str() == "w").unwrap();
        assert_eq!((&*web.name, web.is_unreadable), ("web", is_unreadable), "{version} {endpoint}");
        assert_eq!(web.counts.map(|c| c.running), Some(2), "the last known counts should be kept");
        assert_eq!(list.len(), 2);
        let names: Vec<&str> = list.gaps.names.iter().map(|name| &**name).collect();
        assert_eq!(
            (list.gaps.count, &*names),
            if is_unreadable { (1, &["web"][..]) } else { (0, &[][..]) }
        );
    }
}

#[test]
fn partial_service_list_leaves_other_services_unchanged() {
    let mut reader = ServiceReader::default();
    assert!(!reader.has_read());
    reader.read(json(1, "{}").as_bytes()).unwrap();
    let api = r#"[{"ID":"a","Version":{"Index":9},"Spec":{"Name":"api"}}]"#;
    for (partial, version) in [(api, 9), ("[]", 9)] {
        let mut all = reader.read_partial(partial.as_bytes()).unwrap().items;
        all.sort_by(|a, b| a.id.cmp(&b.id));
        let versions: Vec<_> =
            all.iter().map(|service| (&*service.name, service.version)).collect();
        assert_eq!(versions, [("api", version), ("web", 1)]);
        assert_eq!(all[1].counts.map(|counts| counts.running), Some(2));
    }
    assert!(reader.read_partial(b"{}").is_err() && reader.has_read());
    let removed = std::collections::HashSet::from(["a".into()]);
    assert_eq!(reader.remove_services(&removed).map(|remaining| remaining.len()), Some(1));
    assert!(
        ServiceReader::default().remove_services(&removed).is_none(),
        "a list that was never read is not an empty list"
    );
    assert_eq!(
        reader.read_partial(b"[]").unwrap().items[0].id.as_str(),
        "w",
        "the removed service should not return"
    );
}

fn swarm() -> Cluster {
    cluster().manager("m1").node("n2").service("web", 3)
}

/// Applies a service list in which `web` is unreadable.
fn apply_unreadable(store: &mut Store, c: &mut Cluster) {
    let web = c.last();
    let unreadable = Service::unreadable(web.id.clone(), Arc::clone(&web.name), web.counts);
    store.apply(Delta::Incomplete(StatePart::Services, "1 of 1 can't be read".into()), NOW);
    store.apply(listed(&[unreadable]), NOW);
}

#[test]
fn unreadable_service_keeps_its_tasks_and_raises_no_problems() {
    let mut c = swarm();
    c.tasks.retain(|task| task.slot != 1);
    c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 12);
    let mut store = c.store();
    let id = c.last().id.clone();
    let count_problems = |store: &Store| {
        let mut triage = Triage::new(Thresholds::default());
        triage.evaluate_all(store, NOW);
        triage.problems().iter().filter(|problem| problem.object == "web").count()
    };
    assert_eq!(count_problems(&store), 1);
    let entries = store.journal().iter().len();
    apply_unreadable(&mut store, &mut c);
    assert!(store.service(&id).is_some_and(|service| service.is_unreadable));
    assert_eq!(store.tasks_of(&id).count(), 3, "the tasks should be kept");
    assert_eq!(store.health().converged, 0, "convergence is unknown");
    assert_eq!(count_problems(&store), 0);
    store.apply(Delta::Available(StatePart::Services), NOW);
    store.apply(listed(&c.services), NOW);
    assert!(store.service(&id).is_some_and(|service| !service.is_unreadable));
    assert_eq!(store.journal().iter().len(), entries, "no spec was changed");
}

/// An unreadable service must not be mistaken for one that was removed or changed.
#[test]
fn tracking_continues_while_the_service_is_unreadable() {
    let mut c = swarm();
    let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 },
        "Spec": { "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 2 } } } });
    let document = Document::from_service(&raw).unwrap();
    let mut store = c.store();
    let plan = Plan::new(ClusterNo(0), &[document], &Change::Scale(ScaleTo::Exactly(3)), &store);
    let mut tracker = ActionTracker::new(&plan.steps[0], NOW);
    tracker.mark_applied(1);
    apply_unreadable(&mut store, &mut c);
    tracker.update(&store, NOW.add_nanos(1_000_000_000));
    assert_eq!(tracker.phase, Phase::Converging);
    c.last().version = 100;
    store.apply(listed(&c.services), NOW);
    tracker.update(&store, NOW.add_nanos(60_000_000_000));
    let later = NOW.add_nanos(120_000_000_000);
    tracker.update(&c.store_at(later), later);
    assert_eq!(tracker.phase, Phase::Done);
}
