//! Tests the state machine that schedules evidence, with responses that are late, lost or repeated.

use std::{collections::HashMap, time::Duration};

use proptest::prelude::*;
use skep::{
    cluster::{
        Delta, Store, TaskState,
        evidence::Reading,
        hosts::{HostReading, Login},
    },
    triage::{
        RuleId, Thresholds,
        evidence::{Depth, EvidenceKey, EvidenceRequest, Investigation, Scope, Situation},
        problems,
    },
};

use super::node_evidence::rule_scenario;
use crate::support::{
    cluster_fixture::{NOW, ago, cluster},
    evidence_fixture::{investigate, output_of},
};

/// Returns a cluster whose only proxy has stopped, with a node that can't be read and a crash loop.
/// The first reading of its manager makes the other node worth a second request.
fn troubled() -> (Store, Delta) {
    let setup = rule_scenario(RuleId::ProxyStopped).unwrap();
    let mut c = setup.0.clone().node("unread").service("worker", 1);
    c.tasks.pop();
    let crash = |c: crate::support::cluster_fixture::Cluster, age| {
        c.task(1, TaskState::Failed, "task: non-zero exit (1)", age)
    };
    ([30, 20, 10].into_iter().fold(c, crash).store(), setup.evidence().remove(0).0)
}

fn respond(request: &EvidenceRequest, manager: &Delta) -> Option<Delta> {
    match request {
        EvidenceRequest::Host(query) if query.node.manager.is_some() => Some(manager.clone()),
        EvidenceRequest::Host(query) => Some(Delta::Evidence(Reading::Host(
            query.node.id.clone(),
            HostReading::Unreadable("no".into()).into(),
        ))),
        EvidenceRequest::TaskOutput(task) => Some(output_of(task, &["FATAL bad setting"])),
        _ => None,
    }
}

#[test]
fn host_is_requested_again_once_it_is_worth_a_login() {
    let (mut store, manager) = troubled();
    let requests = investigate(&mut store, &Depth::Light, |_, request| respond(request, &manager));
    let login = |request| match request {
        EvidenceRequest::Host(query) if query.node.manager.is_none() => Some(query.login),
        _ => None,
    };
    let logins = Vec::from_iter(requests.into_iter().filter_map(login));
    assert_eq!(logins, [Login::IfConfigured, Login::IfExpected]);
}

#[test]
fn idle_watcher_requests_nothing() {
    let store = cluster().manager("m1").node("n2").service("web", 3).store();
    let mut investigation = Investigation::continuous();
    for second in 0..300 {
        let now = ago(-second);
        let situation = Situation { store: &store, problems: &[], now, is_accessible: &|_| true };
        assert!(investigation.next_requests(&situation).is_empty());
    }
}

#[derive(Clone, Debug)]
enum Happening {
    Wait(u64),
    /// Answers the request at this index of all requests so far, possibly for a second time.
    Respond(prop::sample::Index),
    UnrequestedResponse,
}

fn happening() -> impl Strategy<Value = Happening> {
    prop_oneof![
        2 => (0..1_500_u64).prop_map(Happening::Wait),
        5 => any::<prop::sample::Index>().prop_map(Happening::Respond),
        1 => Just(Happening::UnrequestedResponse),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if crate::support::Sweep::Ordinary.is_whole() { 64 } else { 12 }))]

    #[test]
    fn round_ends_by_its_deadline_whatever_arrives(
        is_full: bool,
        happenings in prop::collection::vec(happening(), 0..60),
    ) {
        let depth = if is_full { Depth::Full(Scope::default()) } else { Depth::Light };
        let (mut store, manager) = troubled();
        let deadline = NOW.saturating_add(depth.time_limit());
        let mut investigation = Investigation::default();
        let mut now = NOW;
        let mut requests = Vec::new();
        investigation.start(depth.clone(), depth.time_limit(), NOW);
        for happening in happenings {
            let problems = &problems(&store, NOW, &Thresholds::default());
            let was_done = investigation.progress(now).is_none();
            let situation = Situation { store: &store, problems, now, is_accessible: &|_| false };
            for batch in investigation.next_requests(&situation) {
                prop_assert!(!was_done && now.saturating_add(batch.time_limit) <= deadline);
                requests.extend(batch.requests);
            }
            match happening {
                Happening::Wait(millis) => now = now.saturating_add(Duration::from_millis(millis)),
                Happening::Respond(index) => {
                    let request = index.get(&requests);
                    investigation.record(&request.key());
                    respond(request, &manager).into_iter().for_each(|delta| store.apply(delta, NOW));
                }
                Happening::UnrequestedResponse => {
                    investigation.record(&EvidenceKey::Sockets("unknown".into()));
                }
            }
        }
        // A late response gets one second to be delivered.
        prop_assert_eq!(investigation.progress(deadline.saturating_add(Duration::from_secs(1))), None);
        let mut counts: HashMap<EvidenceKey, usize> = HashMap::new();
        requests.iter().for_each(|request| *counts.entry(request.key()).or_default() += 1);
        for (key, count) in counts {
            let max = if matches!(key, EvidenceKey::Host(_)) { 2 } else { 1 };
            prop_assert!(count <= max, "{:?} was requested {} times", key, count);
        }
    }
}
