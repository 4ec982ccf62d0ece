//! Tests every rule against a cluster built to trigger it, and against a healthy cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep::{
    cluster::{
        Attachment, Availability, Delta, Entry, FailureAction, Gravity, ListId, Meaning, Mode,
        Mount, NodeState, Part, Platform, Port, PublishMode, Reachability, Reference, Resources,
        RestartCondition, Role, Scope, Store, Subject, Task, TaskId, TaskSpec, TaskState,
        UpdateState,
    },
    triage::{Problem, RULES, Remedy, Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster, drift, unfinished};

/// Builds a cluster with three managers, a worker and a service that triggers no rule.
fn calm() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 4)
}

/// Builds the healthy cluster without any tasks.
fn bare() -> Cluster {
    let mut c = calm();
    c.tasks.clear();
    c
}

/// Builds a service with no running tasks and one task that failed with `err`.
fn failing(err: &str) -> Cluster {
    bare().task(1, TaskState::Failed, err, 20)
}

/// Builds a service with no running tasks and one task that was rejected with `err`.
fn rejected(err: &str) -> Cluster {
    bare().task(1, TaskState::Rejected, err, 20)
}

/// Builds a service with one task that has been waiting in `state` for `age` seconds.
fn waiting(state: TaskState, err: &str, age: i64) -> Cluster {
    let mut c = calm();
    c.tasks.pop();
    c.task(4, state, err, age)
}

/// Builds a start-first update whose new task is waiting for a host port that the old tasks hold.
fn beside(age: i64) -> Cluster {
    let mut c = calm().update(UpdateState::Updating, "update in progress").port(8080);
    c.last().ports[0].mode = PublishMode::Host;
    c.last().update_config.order = "start-first".into();
    c.last().template = 2;
    let c = c.task(
        4,
        TaskState::Pending,
        "no suitable node (host-mode port already in use on 4 nodes)",
        age,
    );
    with(c, |c| Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 2)
}

fn pending(err: &str) -> Cluster {
    waiting(TaskState::Pending, err, 60)
}

fn with(mut c: Cluster, change: impl FnOnce(&mut Cluster)) -> Cluster {
    change(&mut c);
    c
}

fn reach(c: &mut Cluster, node: usize, reach: Reachability) {
    c.nodes[node].manager.as_mut().unwrap().reachability = reach;
}

fn event(at: i64, subject: Subject, meaning: Meaning, text: &str) -> Entry {
    Entry {
        seq: 0,
        kept: false,
        at: ago(at),
        kind: "node".into(),
        name: "n4".into(),
        text: text.into(),
        subject,
        gravity: Gravity::Bad,
        meaning,
        who: None,
    }
}

/// A cluster and its earlier timeline entries.
struct Given(Cluster, Vec<Entry>);

impl From<Cluster> for Given {
    fn from(cluster: Cluster) -> Self {
        Self(cluster, Vec::new())
    }
}

impl Given {
    fn store(&self) -> Store {
        let mut store = self.0.store();
        store.recall(self.1.clone());
        store
    }
}

fn tiny_network(store: &mut Store) {
    let networks = cluster().network("back", "10.9.0.0/29").networks;
    store.apply(Delta::Networks(networks), NOW);
}

fn published(c: &mut Cluster, mode: PublishMode) {
    c.last().ports.push(Port { protocol: "tcp".into(), target: 80, published: 8080, mode });
}

/// Gives each task an address on the `back` network and reserves three more addresses.
fn on_back(c: &mut Cluster) {
    c.networks[0].subnets[0].reserved = 3;
    c.last().vips = vec![("id-of-back".into(), "10.9.0.2/28".into())];
    for (at, task) in (3_u8..).zip(&mut c.tasks) {
        let address = [10, 9, 0, at].into();
        task.attachments = [Attachment { network: "id-of-back".into(), address }].into();
    }
}

/// Runs a task of the last service on every node, with one more task pending.
fn running_everywhere(c: &mut Cluster) {
    let nodes: Vec<_> = c.nodes.iter().map(|n| n.id.clone()).collect();
    let waits = c.tasks.pop().expect("the last task should be pending");
    let like = c.tasks[0].clone();
    c.tasks.clear();
    for (slot, node) in (1..).zip(nodes) {
        let id = TaskId::from(format!("there{slot:020}").as_str());
        c.tasks.push(Task { id, slot, node: Some(node), ..like.clone() });
    }
    c.tasks.push(Task { slot: 5, node: None, container: None, ..waits });
    c.last().mode = Mode::Replicated(5);
}

fn node_id(c: &Cluster, at: usize) -> Subject {
    Subject::Node(c.nodes[at].id.clone())
}

/// Builds a service with a local volume that has moved to another node. Its previous task finished
/// in the state `end`.
fn moved(end: TaskState) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("db", 1);
    c.last().mounts = vec![Mount {
        kind: "volume".into(),
        source: "data".into(),
        target: "/d".into(),
        read_only: false,
        driver: "".into(),
        filesystem: "".into(),
    }];
    (c.tasks[0].since, c.tasks[0].created) = (Some(ago(60)), Some(ago(61)));
    let here = c.tasks[0].node.clone();
    let there = c.nodes.iter().map(|n| n.id.clone()).find(|id| Some(id) != here.as_ref());
    with(c.task(1, end, "", 62), |c| c.tasks[1].node = there)
}

/// Returns each rule's ID, a scenario that triggers it, and text that its message must contain.
#[allow(clippy::too_many_lines, reason = "one table")]
fn cases() -> Vec<(&'static str, Given, &'static str)> {
    let no = "no suitable node";
    let exit = |code: i64| format!("task: non-zero exit ({code})");
    let failed_update = "update rolled back due to failure or early termination of task x";
    let updating = |c: Cluster| c.update(UpdateState::Updating, "update in progress");
    vec![
        ("quorum-lost", with(calm(), |c| { reach(c, 1, Reachability::Unreachable); reach(c, 2, Reachability::Unreachable); }).into(), "1 of 3 managers reachable, 2 needed (lost: m2, m3)"),
        ("quorum-risk", with(calm(), |c| reach(c, 2, Reachability::Unreachable)).into(), "can't lose another (lost: m3)"),
        ("manager-unreachable", with(calm().manager("m5").manager("m6"), |c| reach(c, 2, Reachability::Unreachable)).into(), "4 of 5 managers left"),
        ("role-pending", with(calm(), |c| { c.nodes[3].role = Role::Manager; c.nodes[3].updated = Some(ago(90)); }).into(), "n4 should be a manager but is still a worker"),
        ("leader-changes", Given(calm(), vec![100, 200, 300].into_iter().map(|at| event(at, Subject::Other, Meaning::Leader, "became the leader")).map(|mut e| { e.text = format!("{}{}", e.text, e.at.nanos()).into(); e }).collect()), "the leader changed 3 times in 10m (current leader: m1)"),
        ("managers-even", calm().manager("m5").into(), "4 managers tolerate 1 failure, the same as 3"),
        ("node-never-joined", with(calm().node("n5"), |c| { c.nodes[4].state = NodeState::Unknown; c.nodes[4].engine = "".into(); }).into(), "node entry n5 never joined"),
        ("manager-single", cluster().manager("m1").node("n2").service("web", 2).into(), "one manager for 2 nodes"),
        ("node-left-behind", with(calm().down("n4", "").node("n4"), |c| { c.nodes[4].id = "id-of-n4-now".into(); c.nodes[4].created = Some(ago(60)); }).into(), "stale entry id-of-n4 of n4 remains after the node rejoined as id-of-n4-now"),
        ("manager-load", with(calm(), |c| { spec(&mut c.tasks[0]).reserved.memory = 6 << 30; }).into(), "75% of its memory"),
        ("engine-skew", with(calm(), |c| c.nodes[3].engine = "20.10.24".into()).into(), "28.5.2 on m1, m2, m3; 20.10.24 on n4"),
        ("ca-rotation", with(calm(), |c| { for n in &mut c.nodes[..3] { n.trust = 2; n.updated = Some(ago(3_600)); } }).into(), "n4 still trusts the old root"),
        ("node-down", calm().down("n4", "heartbeat failure").into(), "node n4 is down; 1 service is missing replicas (heartbeat failure), 1 task was on it"),
        ("node-disconnected", with(calm(), |c| { c.nodes[3].state = NodeState::Disconnected; c.nodes[3].updated = Some(ago(60)); }).into(), "node n4 is disconnected"),
        ("node-flapping", { let c = calm(); let id = node_id(&c, 3); Given(c, vec![60, 200, 400].into_iter().map(|at| event(at, id.clone(), Meaning::NodeLost, &format!("lost {at}"))).collect()) }, "node n4 went down 3 times in 15m"),
        ("cert-expiry", with(calm().down("n4", ""), |c| { c.nodes[3].created = Some(ago(400 * 86_400)); c.nodes[3].updated = Some(ago(30 * 86_400)); }).into(), "may have expired: offline for 30d, certificates last 90d"),
        ("clock-skew", with(calm(), |c| { for t in c.tasks.iter_mut().filter(|t| t.node.as_ref().is_some_and(|n| n.as_str() == "id-of-n4")) { t.since = t.updated.map(|at| at.shifted(42_000_000_000)); } }).into(), "n4's clock is at least 42s ahead of the leader's"),
        ("task-on-drained", with(calm(), |c| { c.nodes[3].availability = Availability::Drain; c.nodes[3].updated = Some(ago(300)); }).into(), "1 task is still on drained node n4"),
        ("node-paused", with(calm(), |c| c.nodes[3].availability = Availability::Pause).into(), "n4 is paused: it keeps its 1 task but gets no new ones"),
        ("service-down", failing(&exit(3)).into(), "web 0/4: task: non-zero exit (3)"),
        ("service-below", pending("").into(), "web 3/4: 1 task stuck in pending"),
        ("global-missing", with(calm(), |c| { c.last().mode = Mode::Global; for t in &mut c.tasks { t.slot = 0; } c.tasks.pop(); }).into(), "web is missing on"),
        ("orphaned-tasks", calm().task(9, TaskState::Orphaned, "", 90_000).into(), "web has 1 orphaned task"),
        ("job-failed", with(bare(), |c| c.last().mode = Mode::ReplicatedJob { concurrent: 1, total: 3 }).task(1, TaskState::Failed, &exit(5), 30).into(), "job web 0 of 3 done: 1 failed task, no longer retrying"),
        ("attempts-used-up", with(failing(&exit(1)), |c| { spec(&mut c.tasks[0]).restart.condition = RestartCondition::None; }).into(), "not restarted because its restart policy is none"),
        ("crash-loop", calm().task(1, TaskState::Failed, &exit(3), 10).task(1, TaskState::Failed, &exit(3), 20).task(1, TaskState::Failed, &exit(4), 30).into(), "web 4/4 now, but 3 failures in 20s, exit codes 3 ×2, 4 ×1, different errors"),
        ("update-paused", calm().update(UpdateState::Paused, "update paused due to failure or early termination of task x").into(), "web 4/4: update paused"),
        ("update-paused-done", with(calm().update(UpdateState::Paused, "update paused due to failure or early termination of task x"), |c| { let template = c.last().template; for t in &mut c.tasks { (t.state, t.desired, t.created) = (TaskState::Complete, TaskState::Shutdown, Some(ago(125))); let s = spec(t); s.restart.condition = RestartCondition::None; s.template = template; } }).into(), "web: Docker shows the update as paused, but all tasks completed"),
        ("global-nowhere", with(bare(), |c| { c.last().mode = Mode::Global; c.last().constraints = vec!["node.labels.gpu==yes".into()]; }).into(), "web is not running on any node: no node meets node.labels.gpu==yes"),
        ("rollback-paused", calm().update(UpdateState::RollbackPaused, "rollback paused due to failure or early termination of task x").into(), "web 4/4: rollback paused"),
        ("update-rolled-back", calm().update(UpdateState::RollbackCompleted, failed_update).into(), "web 4/4: update rolled back"),
        ("update-stuck", beside(60).into(), "update stuck: the old task holds host port 8080 until the new one runs"),
        ("update-slow", with(updating(calm()), |c| c.last().update.as_mut().unwrap().started = Some(ago(3_600))).into(), "updating for 1h, 4 tasks updated so far"),
        ("update-endless", with(updating(bare()), |c| c.last().update_config.on_failure = FailureAction::Continue).task(1, TaskState::Failed, &exit(1), 10).task(2, TaskState::Failed, &exit(1), 12).into(), "update is continuing, but all new tasks are failing"),
        ("oom-killed", failing(&exit(137)).into(), "killed (exit 137), possibly at its memory limit of 512 MiB"),
        ("killed", with(failing(&exit(137)), |c| c.last().limits = Resources::default()).remade().into(), "killed (exit 137) with no memory limit set"),
        ("unhealthy", failing("task: non-zero exit (143): dockerexec: unhealthy container").into(), "its health check failed"),
        ("terminated", failing(&exit(143)).into(), "terminated (exit 143)"),
        ("command-failed", failing("starting container failed: failed to create task for container: failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: exec: \"/app\": stat /app: no such file or directory: unknown").into(), "/app not found"),
        ("start-failed", failing("starting container failed: unable to find user nosuchuser: no matching entries in passwd file").into(), "failed to start: unable to find user nosuchuser"),
        ("exit-code", failing(&exit(3)).into(), "task: non-zero exit (3)"),
        ("exit-zero", (1..4).fold(calm(), |c, i| c.task(1, TaskState::Complete, "", i * 6)).into(), "exits with code 0 and restarts"),
        ("image-missing", rejected("No such image: shop/api:1.8").into(), "image shop/api:1.8 not found (on"),
        ("registry-auth", rejected("pull access denied for shop/api, repository does not exist or may require 'docker login'").into(), "the registry denied access"),
        ("registry-limit", rejected("toomanyrequests: You have reached your pull rate limit").into(), "rate limit reached"),
        ("registry-unreachable", rejected("Get \"https://reg/v2/\": dial tcp: lookup reg: i/o timeout").into(), "can't reach the registry"),
        ("image-platform", rejected("no matching manifest for linux/arm64/v8 in the manifest list entries").into(), "has the wrong platform for"),
        ("digest-drift", with(calm(), |c| { spec(&mut c.tasks[0]).image = "a:1@sha256:0123456789".into(); spec(&mut c.tasks[1]).image = "a:1@sha256:9876543210".into(); }).into(), "1 task with 01234567, 1 task with 98765432"),
        ("image-latest", with(calm(), |c| { c.last().image = "shop/api:latest".into(); c.last().created = Some(ago(60 * 86_400)); }).into(), "web has run shop/api:latest without an update for 60d"),
        ("bind-missing", rejected("invalid mount config for type \"bind\": bind source path does not exist: /srv/data").into(), "bind mount source /srv/data does not exist on"),
        ("secret-missing", rejected("secret db_password not found").into(), "secret missing: secret db_password not found"),
        ("config-missing", rejected("config reference nginx not found").into(), "config missing"),
        ("network-missing", rejected("network back not found").into(), "network missing: network back not found"),
        ("volume-failed", rejected("error while mounting volume '/var/lib/docker/volumes/x': failed to mount local volume: no such file").into(), "volume mount failed on"),
        ("address-exhaustion", waiting(TaskState::New, "", 60).into(), "network back is out of addresses (10.9.0.0/29 has 5), 1 task waiting"),
        ("address-conflict", rejected("failed to allocate gateway (10.255.0.1): Address already in use").into(), "network setup failed on m3: failed to allocate gateway (10.255.0.1): Address already in use"),
        ("disk-full", rejected("write /data/containers/d0/.tmp-config.json: no space left on device").into(), "manager m3 has no disk space left; web is down"),
        ("no-disk-space", rejected("write /data/containers/d0/.tmp-config.json: no space left on device").into(), "web 0/4: no disk space left on m3"),
        ("task-error", rejected("invalid CapAdd: unknown capability: \"CAP_NOSUCH\"").into(), "web 0/4: invalid CapAdd: unknown capability: \"CAP_NOSUCH\""),
        ("port-taken", failing("starting container failed: driver failed programming external connectivity: Bind for 0.0.0.0:80 failed: port is already allocated").into(), "port already in use on"),
        ("no-node-constraint", with(pending(&format!("{no} (scheduling constraints not satisfied on 4 nodes)")), |c| c.last().constraints = vec!["node.labels.zone==mars".into()]).remade().into(), "no node meets node.labels.zone==mars"),
        ("no-node-resources", with(pending(&format!("{no} (insufficient resources on 4 nodes)")), |c| c.last().reserved.memory = 999 << 30).remade().into(), "no node has 999 GiB of memory to reserve (best: "),
        ("no-node-port", with(pending(&format!("{no} (host-mode port already in use on 4 nodes)")), |c| { published(c, PublishMode::Host); running_everywhere(c); }).remade().into(), "host port 8080 is in use by its own tasks"),
        ("no-node-max", with(pending(&format!("{no} (max replicas per node limit exceed)")), |c| { c.last().max_per_node = 1; running_everywhere(c); }).remade().into(), "limit of 1 per node on 4 nodes allows 4 of 5 replicas"),
        ("no-node-platform", with(pending(&format!("{no} (unsupported platform on 4 nodes)")), |c| c.last().platforms = vec![Platform { os: "linux".into(), arch: "arm64".into() }]).remade().into(), "the image is built for linux/arm64, but the nodes are linux/x86_64"),
        ("no-node-plugin", with(pending(&format!("{no} (missing plugin on 4 nodes)")), |c| c.last().log_driver = Some("splunk".into())).remade().into(), "no node has volume driver nfs and log driver splunk"),
        ("no-node-volume", pending(&format!("{no} (cannot fulfill requested CSI volume mounts on 4 nodes)")).into(), "no node can reach its CSI volume"),
        ("no-node-available", with(pending(&format!("{no} (4 nodes not available for new tasks)")), |c| for n in &mut c.nodes { n.availability = Availability::Pause; }).into(), "no eligible node is available: m1 is paused"),
        ("stuck-new", waiting(TaskState::New, "", 60).into(), "1 task stuck in new"),
        ("stuck-allocated", waiting(TaskState::Allocated, "", 60).into(), "1 task stuck in allocated"),
        ("stuck-pending", waiting(TaskState::Pending, "", 60).into(), "1 task stuck in pending"),
        ("stuck-assigned", waiting(TaskState::Accepted, "", 60).into(), "1 task stuck in assigned on"),
        ("stuck-preparing", waiting(TaskState::Preparing, "", 300).into(), "1 task stuck in preparing (image pull or volume setup) on"),
        ("stuck-starting", waiting(TaskState::Starting, "", 300).into(), "1 task stuck in starting on"),
        ("all-on-one", with(calm(), |c| { let one = c.nodes[0].id.clone(); for t in &mut c.tasks { t.node = Some(one.clone()); } }).into(), "web: all 4 replicas are on m1, although 3 other nodes could run them"),
        ("unbalanced", { let mut c = calm(); for _ in 0..4 { c = c.service("more", 3); } c.tasks.retain(|t| t.node.as_ref().is_none_or(|n| n.as_str() != "id-of-n4")); let id = node_id(&c, 3); Given(c, vec![event(900, id, Meaning::NodeBack, "back")]) }, "n4 is back but runs 0 tasks, while other nodes average 4"),
        ("pinned", with(calm(), |c| c.last().mounts = vec![Mount { kind: "volume".into(), source: "data".into(), target: "/d".into(), read_only: false, driver: "".into(), filesystem: "".into() }]).into(), "web uses the local volume data"),
        ("volume-left", moved(TaskState::Shutdown).into(), "volume data is on"),
        ("single-replica", with(cluster().manager("m1").manager("m2").manager("m3").service("web", 1), |c| published(c, PublishMode::Ingress)).into(), "web is published and has only one replica"),
        ("half-on-one", with(calm(), |c| { let one = c.nodes[0].id.clone(); for t in &mut c.tasks[..3] { t.node = Some(one.clone()); } }).into(), "web drops to 1 of 4 replicas if m1 fails"),
        ("secret-gone", with(calm(), |c| c.absent.push((Part::Secrets, "id-of-db_password"))).into(), "web refers to secret db_password, which does not exist"),
        ("config-gone", with(calm(), |c| { c.last().configs = ["a", "b"].map(|n| Reference { id: n.into(), name: n.into() }).into(); c.absent.extend([(Part::Configs, "a"), (Part::Configs, "b")]); }).into(), "web refers to configs a, b, which do not exist"),
        ("network-gone", with(calm(), |c| c.absent.push((Part::Networks, "id-of-back"))).into(), "web refers to network id-of-back, which does not exist"),
        ("network-full", with(calm().network("back", "10.9.0.0/28"), on_back).into(), "network back: 9 of 10 addresses are in use (10.9.0.0/28)"),
        ("port-twice", with(calm().port(8080).service("api", 4), |c| published(c, PublishMode::Host)).into(), "port 8080/tcp is published by api, web"),
        ("stack-versions", with(calm().service("shop_web", 2).service("shop_api", 2), |c| c.last().image = "shop/api:1.9".into()).into(), "stack shop runs multiple versions of shop/api: 1.8 (shop_web) and 1.9 (shop_api)"),
        ("stack-drift", with(calm().service("shop_web", 2), |c| c.drifts.push(drift("TaskTemplate.ContainerSpec.Image", ago(120)))).into(), "shop differs from its last deploy: web: image web:1 → web:2 (ann: update image)"),
        ("deploy-unfinished", with(calm().service("shop_web", 2), |c| c.drifts.push(unfinished(ago(120)))).into(), "shop: the deploy by ann stopped after 1 of 2 changes; possibly not applied: update shop_web"),
        ("secret-unused", calm().secret("db_password").secret("old-1").secret("old-2").into(), "2 secrets are not used by any service: old-1, old-2"),
        ("config-unused", calm().config("nginx").into(), "1 config is not used by any service: nginx"),
        ("network-unused", calm().network("back", "10.9.0.0/24").network("front", "10.9.1.0/24").into(), "1 network is not used by any service: front"),
        ("capacity-full", with(calm(), |c| for t in &mut c.tasks { spec(t).reserved.memory = 15 << 29; }).into(), "93% of memory (30 GiB of 32 GiB) reserved"),
        ("capacity-spare", with(calm(), |c| for t in &mut c.tasks { spec(t).reserved.memory = 5 << 30; }).into(), "1 task can't be rescheduled (0.25 CPU and 5 GiB reserved there)"),
        ("no-health-check", with(calm(), |c| { c.last().health_check = false; published(c, PublishMode::Ingress); }).into(), "web has no health check in its spec"),
        ("no-limits", with(calm(), |c| c.last().limits = Resources::default()).into(), "web has no memory limit"),
    ]
}

fn find<'p>(all: &'p [Arc<Problem>], rule: &str) -> Option<&'p Arc<Problem>> {
    all.iter()
        .flat_map(|p| std::iter::once(p).chain(&p.folded))
        .find(|p| p.rule == rule || p.cause == Some(rule))
}

#[test]
fn every_rule_fires_in_its_scenario() {
    let thresholds = Thresholds::default();
    let mut wrong = Vec::new();
    for (rule, given, says) in cases() {
        let mut store = given.store();
        if rule == "address-exhaustion" {
            tiny_network(&mut store);
        }
        let all = problems(&store, NOW, &thresholds);
        match find(&all, rule) {
            None => {
                let all: Vec<_> = all.iter().map(|p| (p.rule, p.cause, &p.message)).collect();
                wrong.push(format!("{rule}: not found among {all:?}"));
            }
            Some(p) if !p.message.contains(says) => {
                wrong.push(format!("{rule}: '{}' does not contain '{says}'", p.message));
            }
            Some(_) => {}
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_rule_has_a_scenario_and_none_fires_in_a_healthy_swarm() {
    let tested: BTreeSet<&str> = cases().iter().map(|(rule, _, _)| *rule).collect();
    let all: BTreeSet<&str> = RULES.iter().map(|rule| rule.id).collect();
    assert_eq!(tested, all);
    assert_eq!(RULES.len(), all.len(), "rule IDs should be unique");
    assert!(all.len() >= 40);
    let found = problems(&calm().store(), NOW, &Thresholds::default());
    assert_eq!(found, []);
}

#[test]
fn recently_demoted_manager_is_not_reported_as_lost() {
    let demoted = |age: i64| {
        with(calm(), |c| {
            reach(c, 2, Reachability::Unreachable);
            (c.nodes[2].role, c.nodes[2].updated) = (Role::Worker, Some(ago(age)));
        })
    };
    let found = |age: i64| problems(&demoted(age).store(), NOW, &Thresholds::default());
    assert_eq!(found(2), []);
    let late = found(60);
    assert!(
        find(&late, "quorum-risk").is_some(),
        "a manager that never leaves should be reported: {late:?}"
    );
}

#[test]
fn canceled_task_start_is_not_reported_as_the_cause() {
    let waiting = "no suitable node (scheduling constraints not satisfied on 4 nodes)";
    let swarm = with(pending(waiting), |c| {
        c.last().constraints = vec!["node.labels.zone==mars".into()];
    });
    for off in [
        "starting container failed: context canceled",
        "cannot create a swarm scoped network when swarm is not active",
        "error while removing network: unknown network shop_default id 2an98wie2on7znhlinwjwwkfs",
        "assigned node no longer meets constraints",
    ] {
        let swarm = swarm.clone().task(1, TaskState::Rejected, off, 0);
        let found = problems(&swarm.store(), NOW, &Thresholds::default());
        assert_eq!(found[0].cause, Some("no-node-constraint"), "{off}: {:?}", found[0]);
    }
}

#[test]
fn role_change_gets_a_minute_to_take_effect() {
    let promoted = |age: i64, engine: &str| {
        let swarm = with(calm(), |c| {
            (c.nodes[3].role, c.nodes[3].updated) = (Role::Manager, Some(ago(age)));
            c.nodes[3].engine = engine.into();
        });
        problems(&swarm.store(), NOW, &Thresholds::default())
    };
    let same = calm().nodes[0].engine.clone();
    assert!(find(&promoted(5, &same), "role-pending").is_none());
    let remedy = |engine: &str| {
        let all = promoted(120, engine);
        find(&all, "role-pending").expect("role-pending should fire").remedies[0].1.clone()
    };
    assert_eq!(remedy(&same), "restart the engine on n4");
    assert!(remedy("29.0.1").ends_with("restart the engine on m1, m2, m3, one node at a time"));
    let demoted = with(calm(), |c| {
        (c.nodes[2].role, c.nodes[2].updated) = (Role::Worker, Some(ago(120)));
    });
    let all = problems(&demoted.store(), NOW, &Thresholds::default());
    let found = find(&all, "role-pending").expect("role-pending should fire");
    assert!(
        found.message == "m3 should be a worker but is still a manager"
            && found.why.contains("quorum")
    );
}

#[test]
fn ignored_rule_never_fires() {
    for (rule, given, _) in cases() {
        let mut thresholds = Thresholds::default();
        thresholds.ignore.insert(rule.into());
        let found = problems(&given.store(), NOW, &thresholds);
        assert!(find(&found, rule).is_none(), "{rule}");
    }
}

fn spec(task: &mut Task) -> &mut TaskSpec {
    std::sync::Arc::make_mut(&mut task.spec)
}

#[test]
fn host_port_conflict_names_the_service_using_the_port_on_each_node() {
    let no = "no suitable node";
    let mut c = pending(&format!("{no} (host-mode port already in use on 4 nodes)"));
    published(&mut c, PublishMode::Host);
    running_everywhere(&mut c);
    let own = c.last().id.clone();
    let mut c = c.remade().service("other", 1);
    published(&mut c, PublishMode::Host);
    let other = c.last().id.clone();
    // The other service uses the port on the first node, where `web` has no task.
    let first = c.nodes[0].id.clone();
    c.tasks.retain(|task| task.service != own || task.node.as_ref() != Some(&first));
    for task in c.tasks.iter_mut().filter(|task| task.service == other) {
        task.node = Some(first.clone());
    }
    let said: Vec<String> = problems(&c.store(), NOW, &Thresholds::default())
        .iter()
        .map(|problem| problem.message.clone())
        .filter(|said| said.contains("host port"))
        .collect();
    let [said] = said.as_slice() else { panic!("{said:?}") };
    let nodes: Vec<&str> = c.nodes.iter().map(|node| &*node.hostname).collect();
    let end = format!(
        "host port 8080 is in use by other on {}, by its own tasks on {}",
        nodes[0],
        nodes[1..].join(", ")
    );
    assert!(said.ends_with(&end), "{said}\n{end}");
}

/// An election puts every node in the unknown state for a few seconds. A node that stays there may
/// be lost.
#[test]
fn node_that_stays_unknown_after_an_election_is_reported() {
    for (age, told) in [(5, false), (60, true)] {
        let mut c = calm();
        for node in &mut c.nodes {
            (node.state, node.updated) = (NodeState::Unknown, Some(ago(age)));
        }
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let found = find(&all, "node-disconnected").map(|found| found.message.as_str());
        assert_eq!(found.is_some_and(|said| said.contains("is not reporting")), told, "{found:?}");
    }
}

#[test]
fn node_in_an_unrecognized_state_is_reported() {
    for (word, said) in
        [("weird", "node n4 is in an unrecognized state: weird"), ("", "node n4 has no state")]
    {
        let mut c = calm();
        (c.nodes[3].state, c.nodes[3].updated) = (NodeState::from_word(word), Some(ago(60)));
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let found = find(&all, "node-disconnected").unwrap();
        assert_eq!((found.severity, &*found.message), (Severity::Warning, said));
    }
}

/// A node that could run the task is back, but the manager does not retry scheduling (observed on a
/// real swarm).
#[test]
fn pending_task_that_would_fit_again_is_reported_as_not_retried() {
    let mut c = pending("no suitable node (max replicas per node limit exceed)");
    c.last().max_per_node = 1;
    running_everywhere(&mut c);
    let at = c.tasks.iter().rposition(|task| task.state == TaskState::Running).unwrap();
    c.tasks.remove(at);
    c.last().mode = Mode::Replicated(4);
    let all = problems(&c.remade().store(), NOW, &Thresholds::default());
    let found = find(&all, "no-node-max").unwrap();
    assert!(found.message.contains("the scheduler has not retried"), "{}", found.message);
}

#[test]
fn periodic_work_is_not_reported_for_leaving_a_volume_behind() {
    let found = |end| problems(&moved(end).store(), NOW, &Thresholds::default());
    assert!(find(&found(TaskState::Shutdown), "volume-left").is_some());
    assert!(find(&found(TaskState::Complete), "volume-left").is_none());
}

#[test]
fn volume_left_behind_is_reported_even_if_the_old_task_failed() {
    let told = |c: &Cluster| {
        let all = problems(&c.store(), NOW, &Thresholds::default());
        find(&all, "volume-left").map(|found| found.message.clone())
    };
    // The old node returns and reports that the task failed when the node went down.
    let mut c = moved(TaskState::Failed);
    c.tasks[1].created = Some(ago(500));
    let first = told(&c).unwrap();
    assert!(first.starts_with("db is running without its data: volume data is on "), "{first}");
    // The service is back on an earlier node, with only the data that it had written there.
    let here = c.tasks[0].node.clone();
    let mut back = c.clone().task(1, TaskState::Shutdown, "", 501);
    back.tasks[2].node = here;
    back.tasks[2].created = Some(ago(900));
    let said = told(&back).unwrap();
    assert!(
        said.contains("db is back on ") && said.contains(" without the data it wrote on "),
        "{said}"
    );
    c.tasks[1].created = Some(ago(64));
    assert_eq!(told(&c), None, "a task that failed on startup wrote no data");
}

/// Scaling to zero removes the tasks that show where the service ran.
#[test]
fn volume_location_is_remembered_after_tasks_are_removed() {
    let mut c = moved(TaskState::Shutdown);
    let new = c.tasks.remove(0);
    let home = c.tasks[0].node.clone();
    (c.tasks[0].state, c.tasks[0].created) = (TaskState::Running, Some(ago(900)));
    let mut store = c.store();
    for (list, tasks) in [(ListId(2), vec![]), (ListId(3), vec![new])] {
        store.apply(Delta::TasksBegin(list, Scope::All), ago(70));
        store.apply(Delta::Tasks(list, tasks), ago(70));
        store.apply(Delta::TasksEnd(list), ago(70));
    }
    let told = |store: &Store| {
        let all = problems(store, NOW, &Thresholds::default());
        find(&all, "volume-left").map(|found| found.remedies.clone()).unwrap_or_default()
    };
    assert!(matches!(told(&store).as_slice(), [(Remedy::Update, _), ..]), "{:?}", told(&store));
    // Pinning the service to a drained node would stop it from running at all.
    let drained = c.nodes.iter_mut().find(|node| Some(&node.id) == home.as_ref()).unwrap();
    drained.availability = Availability::Drain;
    store.apply(Delta::Nodes(c.nodes), NOW);
    let [(Remedy::Node, first), ..] = &*told(&store) else { panic!("{:?}", told(&store)) };
    assert!(first.contains("currently drained"), "{first}");
}

/// A service that moved between nodes has a volume of the same name on each. All but the first were
/// created empty.
#[test]
fn data_is_located_on_the_original_node_not_on_nodes_passed_through() {
    const HOUR: i64 = 3_600;
    // The service has run on `m1` for a minute. `before` lists its earlier `(node, seconds)` stays,
    // newest first.
    let told = |before: &[(usize, i64)]| {
        let mut c = moved(TaskState::Shutdown).node("n3").node("n4");
        c.tasks.truncate(1);
        c.tasks[0].node = Some(c.nodes[0].id.clone());
        let mut end = 62;
        for (node, time) in before {
            c = c.task(1, TaskState::Shutdown, "", end);
            let node = c.nodes[*node].id.clone();
            let task = c.tasks.last_mut().unwrap();
            (task.node, task.created) = (Some(node), Some(ago(end + time)));
            end += time;
        }
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let found = find(&all, "volume-left").unwrap();
        let pins = found.remedies.iter().filter(|(remedy, _)| *remedy == Remedy::Update);
        (found.message.clone(), pins.map(|(_, words)| words.clone()).collect::<String>())
    };
    let (said, pins) = told(&[(2, 90), (1, 600)]);
    assert_eq!(said, "db is running without its data: volume data is on n2, but its task is on m1");
    assert!(pins.contains("constraint node.hostname==n2 "), "{pins}");
    // The service is back on a node where it ran only briefly.
    let (said, pins) = told(&[(2, 90), (0, 30), (1, 600)]);
    assert!(said.contains("volume data is on n2") && pins.contains("==n2 "), "{said}");
    // After long stays on several nodes, any of them may have the important data.
    for before in [[(2, 5 * HOUR), (1, 48 * HOUR)], [(2, 900), (1, 600)]] {
        let (said, pins) = told(&before);
        assert!(
            said.contains("volume data was used on n2 (") && said.contains("), n3 ("),
            "{said}"
        );
        assert_eq!(pins, "");
    }
    // The manager retains only the last few tasks.
    let (said, pins) = told(&[(2, 60); 4]);
    assert!(
        said.ends_with("was used on n3 (4m) and possibly other nodes") && pins.is_empty(),
        "{said}"
    );
    let (said, _) = told(&[(2, 60), (1, HOUR), (1, HOUR), (1, HOUR)]);
    assert!(said.contains("volume data is on n2"), "{said}");
}

/// An election caused by a lost manager does not indicate slow disks.
#[test]
fn elections_after_lost_managers_are_not_reported() {
    let c = calm();
    let lost = node_id(&c, 1);
    let all = |at: i64, subject: &Subject, meaning| {
        [0, 100, 200].map(|n| event(at + n, subject.clone(), meaning, &format!("{meaning:?} {n}")))
    };
    let elections = all(100, &Subject::Other, Meaning::Leader).to_vec();
    let losses = all(90, &lost, Meaning::NodeLost).to_vec();
    let found =
        |past: Vec<Entry>| problems(&Given(c.clone(), past).store(), NOW, &Thresholds::default());
    assert!(find(&found(elections.clone()), "leader-changes").is_some());
    assert!(find(&found([elections.clone(), losses].concat()), "leader-changes").is_none());
    // The manager was unreachable, but returned before it was marked as down.
    let away = all(105, &lost, Meaning::ManagerLost).to_vec();
    let told = found([elections, away].concat());
    let why = &find(&told, "leader-changes").unwrap().why;
    assert!(why.starts_with("The other managers temporarily could not reach m2"), "{why}");
}

#[test]
fn rolled_back_update_is_not_blamed_for_a_lost_node() {
    let message = "update rolled back due to failure or early termination of task x";
    let mut c = calm().update(UpdateState::RollbackCompleted, message);
    c.last().update.as_mut().unwrap().completed = Some(ago(300));
    let all = problems(&c.down("n4", "heartbeat failure").store(), NOW, &Thresholds::default());
    let told = all.iter().flat_map(|p| std::iter::once(p).chain(&p.folded));
    let told: Vec<&str> = told.map(|p| &*p.message).collect();
    assert!(!told.iter().any(|said| said.contains("3/4: update rolled back")), "{told:?}");
}

#[test]
fn demotion_is_logged_as_a_role_change_not_as_a_lost_manager() {
    let mut c = calm();
    let mut store = c.store();
    reach(&mut c, 2, Reachability::Unreachable);
    c.nodes[2].role = Role::Worker;
    c.nodes[2].version += 1;
    store.apply(Delta::Nodes(c.nodes), NOW);
    let told: Vec<&str> = store.journal().iter().map(|entry| &*entry.text).collect();
    assert!(told.contains(&"role manager → worker"), "{told:?}");
    assert!(!told.iter().any(|said| said.contains("unreachable")), "{told:?}");
}
