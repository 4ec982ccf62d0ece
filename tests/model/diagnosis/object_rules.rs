//! Tests the rules for networks, secrets, configs, ports and replica redundancy, including cases
//! that they must not report.

use skep::{
    cluster::{
        Attachment, Delta, Drift, Mode, Port, PublishMode, Reference, StatePart, Store, Subject,
        TaskState, Timestamp, UpdateState,
        scheduling::{services_at_risk, services_at_risk_on, worst_node_loss},
    },
    triage::{RuleId, Severity, Thresholds, Triage, blast_radius, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster, drift, listed};

fn healthy_cluster() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 4)
}

fn message_at(store: &Store, rule: RuleId, now: Timestamp) -> Option<String> {
    let all = problems(store, now, &Thresholds::default());
    let mut all = all.iter().flat_map(|p| std::iter::once(p).chain(&p.related));
    all.find(|p| p.rule == rule).map(|p| p.message.clone())
}

fn rule_message(store: &Store, rule: RuleId) -> Option<String> {
    message_at(store, rule, NOW)
}

fn is_reported(c: &Cluster, rule: RuleId) -> bool {
    rule_message(&c.store(), rule).is_some()
}

/// An object is not reported as missing if it was never looked up, if its list is unavailable, or
/// if it disappeared only moments ago.
#[test]
fn object_is_reported_missing_only_once_confirmed() {
    let mut c = healthy_cluster();
    assert!(
        !is_reported(&c, RuleId::SecretGone),
        "the secret is unlisted but has not been looked up"
    );
    c.absent = vec![(StatePart::Secrets, "id-of-db_password"), (StatePart::Networks, "id-of-back")];
    assert!(is_reported(&c, RuleId::SecretGone) && is_reported(&c, RuleId::NetworkGone));
    let mut store = c.store();
    store.apply(Delta::Unavailable(StatePart::Secrets, "refused".into()), NOW);
    assert_eq!(rule_message(&store, RuleId::SecretGone), None);
    assert!(
        rule_message(&store, RuleId::NetworkGone).is_some(),
        "the network list is still available"
    );
    let mut host = cluster().network("host", "").networks.remove(0);
    host.id = "id-of-back".into();
    store.apply(Delta::UnlistedNetwork(host), NOW);
    assert_eq!(rule_message(&store, RuleId::NetworkGone), None, "every node has the host network");
    // The service may have been read just before it stopped using the secret that was removed.
    let mut just_removed = healthy_cluster().store();
    just_removed.apply(Delta::Absent(StatePart::Secrets, "id-of-db_password".into()), NOW);
    assert_eq!(rule_message(&just_removed, RuleId::SecretGone), None);
    assert!(message_at(&just_removed, RuleId::SecretGone, NOW.add_nanos(20_000_000_000)).is_some());
    let mut changed = c.services.clone();
    changed[0].secrets.clear();
    changed[0].version += 1;
    just_removed.apply(listed(&changed), NOW);
    assert_eq!(message_at(&just_removed, RuleId::SecretGone, NOW.add_nanos(20_000_000_000)), None);
}

/// The problem opens and resolves without any update to the service list.
#[test]
fn triage_reacts_to_a_secret_disappearing_and_returning() {
    let c = healthy_cluster().secret("db_password");
    let mut store = c.store();
    let mut triage = Triage::new(Thresholds::default());
    let is_open = |triage: &Triage| {
        triage.problems().iter().any(|p| p.rule == RuleId::SecretGone && p.resolved_at.is_none())
    };
    triage.update(&mut store, NOW);
    assert!(!is_open(&triage));
    store.apply(Delta::Secrets(vec![]), NOW);
    store.apply(Delta::Absent(StatePart::Secrets, "id-of-db_password".into()), NOW);
    triage.update(&mut store, NOW);
    let later = |secs: i64| NOW.add_nanos(secs * 1_000_000_000);
    triage.update(&mut store, later(16));
    assert!(is_open(&triage));
    store.apply(Delta::Secrets(c.secrets.clone()), later(17));
    triage.update(&mut store, later(17));
    assert!(!is_open(&triage));
}

fn fill_network(c: &mut Cluster) {
    c.networks[0].subnets[0].reserved = 3;
    c.last().vips = vec![("id-of-back".into(), "10.9.0.2/28".into())];
    for (index, task) in (3_u8..).zip(&mut c.tasks) {
        let address = [10, 9, 0, index].into();
        task.attachments = [Attachment { network: "id-of-back".into(), address }].into();
    }
}

#[test]
fn network_full_ignores_addresses_held_temporarily_by_an_update() {
    let mut c = healthy_cluster().network("back", "10.9.0.0/28");
    fill_network(&mut c);
    assert!(is_reported(&c, RuleId::NetworkFull));
    let mut larger = c.clone();
    larger.networks[0].subnets[0].reserved = 0;
    assert!(!is_reported(&larger, RuleId::NetworkFull), "only 9 of 13 addresses are in use");
    // During an update, the old tasks hold their addresses until they exit.
    let mut updating = larger.clone();
    for slot in 1..=4 {
        updating = updating.task(slot, TaskState::Running, "", 1);
        let old = updating.tasks.last_mut().unwrap();
        old.desired = TaskState::Shutdown;
        let address = [10, 9, 0, 9 + slot as u8].into();
        old.attachments = [Attachment { network: "id-of-back".into(), address }].into();
    }
    let store = updating.store();
    let network = store.network("id-of-back").unwrap();
    assert_eq!(store.address_usage(network).used(), 13, "all addresses are temporarily in use");
    assert_eq!(rule_message(&store, RuleId::NetworkFull), None);
    let mut store = c.store();
    store.apply(Delta::Unavailable(StatePart::Tasks, "refused".into()), NOW);
    assert_eq!(rule_message(&store, RuleId::NetworkFull), None);
    let mut v6 = c.clone();
    v6.networks[0].subnets[0].subnet = "fd00::/64".into();
    assert!(!is_reported(&v6, RuleId::NetworkFull));
}

#[test]
fn full_network_is_grouped_under_the_service_that_gets_no_address() {
    let mut c = healthy_cluster().network("back", "10.9.0.0/28");
    fill_network(&mut c);
    c.networks[0].subnets[0].reserved = 4;
    c.last().mode = Mode::Replicated(5);
    let c = c.task(5, TaskState::New, "", 60);
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let alerts: Vec<_> = all.iter().filter(|p| p.severity > Severity::Advice).collect();
    let [problem] = alerts.as_slice() else { panic!("{alerts:#?}") };
    assert_eq!((problem.object.as_str(), problem.cause), ("web", Some(RuleId::AddressExhaustion)));
    assert!(problem.related.iter().any(|folded| folded.rule == RuleId::NetworkFull), "{problem:?}");
}

/// Each gets its own finding, which appears on the screen for its object type.
#[test]
fn network_and_stack_findings_have_their_own_subjects() {
    let mut c = healthy_cluster().network("back", "10.9.0.0/28").network("side", "10.9.1.0/29");
    fill_network(&mut c);
    let both = c.tasks[0].attachments.iter().cloned().chain((2..8).map(|index| Attachment {
        network: "id-of-side".into(),
        address: [10, 9, 1, index].into(),
    }));
    c.tasks[0].attachments = both.collect();
    c.last().networks.push("id-of-side".into());
    c = c.service("shop_web", 2).service("shop_api", 2);
    c.last().image = "shop/api:1.9".into();
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let subjects = |rule: RuleId| -> Vec<(Subject, String)> {
        let matching = all.iter().filter(|p| p.rule == rule);
        matching.map(|p| (p.subject.clone(), p.object.clone())).collect()
    };
    let network =
        |name: &str| (Subject::Network(format!("id-of-{name}").as_str().into()), name.to_owned());
    assert_eq!(subjects(RuleId::NetworkFull), [network("back"), network("side")]);
    assert_eq!(
        subjects(RuleId::StackVersions),
        [(Subject::Stack("shop".into()), "shop".to_owned())]
    );
    let keys: Vec<String> = all.iter().map(|p| p.key()).collect();
    assert!(keys.contains(&"network-full id-of-side".to_owned()), "{keys:?}");
}

#[test]
fn shared_port_conflicts_only_if_the_routing_mesh_is_involved() {
    let publish = |c: &mut Cluster, protocol: &str, mode| {
        let protocol = protocol.into();
        c.last().ports.push(Port { protocol, target: 80, published: 8080, mode });
    };
    let conflicts = |first: (&str, PublishMode), second: (&str, PublishMode)| {
        let mut c = healthy_cluster();
        publish(&mut c, first.0, first.1);
        c = c.service("api", 4);
        publish(&mut c, second.0, second.1);
        is_reported(&c, RuleId::PortTwice)
    };
    let mesh = PublishMode::Ingress;
    let host = PublishMode::Host;
    assert!(conflicts(("tcp", mesh.clone()), ("tcp", mesh.clone())));
    assert!(conflicts(("tcp", host.clone()), ("tcp", mesh.clone())));
    assert!(
        !conflicts(("tcp", mesh.clone()), ("udp", mesh.clone())),
        "TCP and UDP can share a port, as in DNS"
    );
    assert!(
        !conflicts(("tcp", host.clone()), ("tcp", host.clone())),
        "the services can run on different nodes"
    );
    // A single service may publish the same port twice.
    let mut c = healthy_cluster();
    publish(&mut c, "tcp", mesh);
    publish(&mut c, "tcp", host);
    assert!(!is_reported(&c, RuleId::PortTwice));
}

#[test]
fn mixed_versions_in_a_stack_are_not_reported_during_a_deploy() {
    let mut c = healthy_cluster().service("shop_web", 2).service("shop_api", 2);
    c.last().image = "shop/api:1.9@sha256:11".into();
    assert!(is_reported(&c, RuleId::StackVersions));
    let mut written = c.clone();
    written.last().updated = Some(ago(120));
    assert!(is_reported(&written, RuleId::StackVersions), "the spec has not changed");
    let mut recent = c.clone().update(UpdateState::Completed, "update completed");
    recent.last().updated = Some(ago(120));
    assert!(
        !is_reported(&recent, RuleId::StackVersions),
        "the deploy may not have reached every service"
    );
    let store = recent.store();
    let later = NOW.add_nanos(600_000_000_000);
    assert!(
        message_at(&store, RuleId::StackVersions, later).is_some(),
        "the deploy should have finished by now"
    );
    let updating = c.clone().update(UpdateState::Updating, "update in progress");
    assert!(!is_reported(&updating, RuleId::StackVersions));
    let mut same = c.clone();
    same.last().image = "shop/api:1.8@sha256:22".into();
    assert!(!is_reported(&same, RuleId::StackVersions), "another rule covers digests");
    let mut other_image = c.clone();
    other_image.last().image = "shop/web:2".into();
    assert!(!is_reported(&other_image, RuleId::StackVersions));
    let mut standalone = c.clone();
    for service in &mut standalone.services {
        service.stack = None;
    }
    assert!(
        !is_reported(&standalone, RuleId::StackVersions),
        "services outside a stack are unrelated"
    );
    let mut other_stack = c;
    other_stack.last().stack = Some("other".into());
    assert!(!is_reported(&other_stack, RuleId::StackVersions));
}

#[test]
fn drift_is_reported_unless_caused_by_scaling_or_a_rollout() {
    let reports_drift =
        |c: &Cluster, drift: Drift| is_reported(&with_drift(c, drift), RuleId::StackDrift);
    let c = healthy_cluster().service("shop_web", 2);
    let image = "TaskTemplate.ContainerSpec.Image";
    assert!(reports_drift(&c, drift(image, ago(120))));
    assert!(
        !reports_drift(&c, drift(image, ago(20))),
        "the deploy may not have reached every service"
    );
    assert!(
        !reports_drift(&c, drift("Mode.Replicated.Replicas", ago(120))),
        "an autoscaler may set the replica count"
    );
    let unknown = Drift { deploy: None, ..drift(image, ago(120)) };
    assert!(!reports_drift(&c, unknown), "no deploy was recorded");
    let updating = c.update(UpdateState::Updating, "update in progress");
    assert!(!reports_drift(&updating, drift(image, ago(120))), "a rollout is in progress");
}

fn with_drift(c: &Cluster, drift: Drift) -> Cluster {
    let mut c = c.clone();
    c.drifts.push(drift);
    c
}

#[test]
fn object_is_reported_unused_only_when_certain() {
    let rotated = || healthy_cluster().secret("db_password").secret("db-1").secret("db-2");
    let mut c = rotated();
    c.last().secrets.push(Reference { id: "id-of-db-2".into(), name: "db-2".into() });
    assert!(is_reported(&c, RuleId::SecretUnused));
    // A rollback would need the previous secret.
    c.last().previous_references = vec!["id-of-db-1".into()];
    assert!(!is_reported(&c, RuleId::SecretUnused));
    // A recently created secret may be meant for an upcoming deploy.
    let mut new = rotated();
    new.secrets.iter_mut().for_each(|s| s.created = Some(ago(3_600)));
    assert!(!is_reported(&new, RuleId::SecretUnused));
    let mut store = rotated().store();
    assert!(rule_message(&store, RuleId::SecretUnused).is_some());
    store.apply(Delta::Unavailable(StatePart::Services, "refused".into()), NOW);
    assert_eq!(rule_message(&store, RuleId::SecretUnused), None, "the service list is unavailable");
    let mut store = rotated().store();
    store.apply(Delta::Incomplete(StatePart::Services, "1 of 2 can't be read".into()), NOW);
    assert_eq!(rule_message(&store, RuleId::SecretUnused), None);
    let mut store = rotated().store();
    store.apply(Delta::Incomplete(StatePart::Secrets, "1 of 4 can't be read".into()), NOW);
    assert_eq!(rule_message(&store, RuleId::SecretUnused), None);

    let network = |change: fn(&mut Cluster)| {
        let mut c = healthy_cluster().network("front", "10.9.1.0/24");
        change(&mut c);
        is_reported(&c, RuleId::NetworkUnused)
    };
    assert!(network(|_| {}));
    assert!(!network(|c| c.networks[0].ingress = true));
    assert!(!network(|c| c.networks[0].attachable = true), "standalone containers may be attached");
    assert!(!network(|c| c.last().networks = vec!["id-of-front".into()]));
    assert!(!network(|c| c.networks[0]
        .labels
        .push(("com.docker.swarm.predefined".into(), "true".into()))));
    assert!(!is_reported(&healthy_cluster().config("conf"), RuleId::NetworkUnused));
    assert!(is_reported(&healthy_cluster().config("conf"), RuleId::ConfigUnused));
}

/// A service lacks redundancy if losing one node would take its last replica, or more than half of
/// its replicas.
#[test]
fn lack_of_redundancy_is_reported_per_service_and_per_node() {
    let mut c =
        healthy_cluster().service("db", 1).service("job", 1).service("agent", 2).service("pair", 2);
    let node = |index: usize| c.nodes[index].id.clone();
    let m1 = node(0);
    let m2 = node(1);
    for service in &mut c.services {
        match &*service.name {
            "job" => service.mode = Mode::ReplicatedJob { concurrent: 1, total: 1 },
            "agent" => service.mode = Mode::Global,
            _ => {}
        }
    }
    let web = c.services[0].id.clone();
    let mut slot = 0;
    for task in &mut c.tasks {
        task.node = Some(match task.service.as_str() {
            // Put three of the four replicas on `m1`.
            "id-of-web" if slot < 3 => {
                slot += 1;
                m1.clone()
            }
            "id-of-web" => m2.clone(),
            "id-of-pair" if task.slot == 2 => m2.clone(),
            _ => m1.clone(),
        });
    }
    let store = c.store();
    let names = |all: Vec<(
        skep::cluster::ServiceId,
        skep::cluster::scheduling::NodeLossImpact,
    )>|
     -> Vec<String> {
        let describe =
            |(id, loss): (skep::cluster::ServiceId, skep::cluster::scheduling::NodeLossImpact)| {
                let name = &store.service(&id).unwrap().name;
                let kind = if loss.is_total() { "last" } else { "half" };
                format!("{name} {kind} {}/{}", loss.remaining, loss.desired)
            };
        all.into_iter().map(describe).collect()
    };
    assert_eq!(names(services_at_risk(&store)), ["db last 0/1", "web half 1/4"]);
    assert_eq!(names(services_at_risk_on(&store, &m1)), ["db last 0/1", "web half 1/4"]);
    assert_eq!(
        names(services_at_risk_on(&store, &m2)),
        [""; 0],
        "losing exactly half is acceptable"
    );
    let loss = worst_node_loss(&store, store.service(&web).unwrap()).unwrap();
    assert_eq!((loss.node, loss.lost), (m1.clone(), 3));
    let text = blast_radius(&store, store.node(&m1).unwrap()).describe();
    assert!(
        text.iter().any(|s| s == "1 service drops below half of its replicas: web"),
        "{text:?}"
    );
    assert!(
        rule_message(&store, RuleId::HalfOnOne)
            .is_some_and(|text| text.contains("web drops to 1 of 4"))
    );
    assert!(
        rule_message(&store, RuleId::SingleReplica)
            .is_some_and(|text| text.contains("db has only one replica"))
    );
    let mut nightly = cluster().manager("m1").node("n2").service("nightly", 1);
    nightly.last().health_check = false;
    assert!(is_reported(&nightly, RuleId::SingleReplica));
    let nightly = nightly.task(1, TaskState::Complete, "", 86_400);
    assert!(!is_reported(&nightly, RuleId::SingleReplica), "the service runs to completion");
    // An uneven spread is expected during an update.
    let updating = healthy_cluster().update(UpdateState::Updating, "update in progress");
    assert!(!is_reported(&updating, RuleId::HalfOnOne));
    assert!(
        !is_reported(&cluster().manager("m1").service("db", 1), RuleId::SingleReplica),
        "the cluster has only one node"
    );
}
