//! Tests every rule against a cluster built to trigger it, and against a healthy cluster.

use std::{collections::BTreeSet, sync::Arc};

use skep::{
    cluster::{
        Attachment, Availability, Delta, Entry, EntryCategory, EntryLevel, FailureAction, ListId,
        ListScope, Mode, Mount, NodeState, Platform, Port, PublishMode, Reachability, Reference,
        Resources, RestartCondition, Role, StatePart, Store, Subject, Task, TaskId, TaskSpec,
        TaskState, Timestamp, UpdateState,
    },
    triage::{
        Fix, Problem, RULES, Remedy, RuleId, Setting, Severity, Thresholds, next_steps, problems,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster, drift, unfinished},
    diagnosis::{node_evidence, overlay, sites, traffic, usage, why},
    overlay_fixture::overlay_cluster,
};

/// Builds a cluster with three managers, a worker and a service that triggers no rule.
fn healthy_cluster() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 4)
}

/// Builds the healthy cluster without any tasks.
fn without_tasks() -> Cluster {
    let mut c = healthy_cluster();
    c.tasks.clear();
    c
}

/// Builds a service with no running tasks and one task that failed with `err`.
fn failing(err: &str) -> Cluster {
    without_tasks().task(1, TaskState::Failed, err, 20)
}

/// Builds a service with no running tasks and one task that was rejected with `err`.
fn rejected(err: &str) -> Cluster {
    without_tasks().task(1, TaskState::Rejected, err, 20)
}

/// Builds a service with one task that has been waiting in `state` for `age` seconds.
fn waiting(state: TaskState, err: &str, age: i64) -> Cluster {
    let mut c = healthy_cluster();
    c.tasks.pop();
    c.task(4, state, err, age)
}

/// Builds a start-first update whose new task is waiting for a host port that the old tasks hold.
fn stuck_start_first_update(age: i64) -> Cluster {
    let mut c = healthy_cluster().update(UpdateState::Updating, "update in progress").port(8080);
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

fn set_reachability(c: &mut Cluster, node: usize, reachability: Reachability) {
    c.nodes[node].manager.as_mut().unwrap().reachability = reachability;
}

fn event(age: i64, subject: Subject, meaning: EntryCategory, text: &str) -> Entry {
    Entry {
        seq: 0,
        kept: false,
        at: ago(age),
        kind: "node".into(),
        name: "n4".into(),
        text: text.into(),
        subject,
        gravity: EntryLevel::Bad,
        meaning,
        who: None,
        state: None,
    }
}

/// A cluster and its earlier timeline entries.
pub struct Scenario(pub Cluster, pub Vec<Entry>);

impl From<Cluster> for Scenario {
    fn from(cluster: Cluster) -> Self {
        Self(cluster, Vec::new())
    }
}

impl Scenario {
    fn store(&self) -> Store {
        let mut store = self.0.store();
        store.load_history(self.1.clone());
        store
    }

    /// Returns the samples and other readings that `rule` needs in order to fire.
    pub fn readings(&self, rule: RuleId) -> Vec<(Delta, Timestamp)> {
        if let Some(world) = why::rule_scenario(rule) {
            return world.evidence();
        }
        if let Some(setup) = node_evidence::rule_scenario(rule) {
            return setup.evidence();
        }
        match rule {
            RuleId::LimitReached => super::traces::with_memory_kills(&[30, 20, 10]).investigate().1,
            RuleId::SiteSlow => super::site_traffic::slow_shop().investigate().1,
            RuleId::ImageDiffers => super::traces::with_images([("vfs", "a"), ("vfs", "b")]).1,
            RuleId::NodeStalled => super::traces::with_stuck_tasks(&["a", "b"]).investigate().1,
            RuleId::RequestsFailing => traffic::outage(),
            RuleId::SiteFailing => sites::failure(),
            RuleId::SiteCertificate => sites::expired_certificate(),
            RuleId::PeerMissing => overlay::lost_peer().into(),
            RuleId::AddressExhaustion => {
                vec![(Delta::Networks(cluster().network("back", "10.9.0.0/29").networks), NOW)]
            }
            _ => usage::samples_for(rule, &self.store()),
        }
    }
}

fn publish_port(c: &mut Cluster, mode: PublishMode) {
    c.last().ports.push(Port { protocol: "tcp".into(), target: 80, published: 8080, mode });
}

/// Gives each task an address on the `back` network and reserves three more addresses.
fn fill_back_network(c: &mut Cluster) {
    c.networks[0].subnets[0].reserved = 3;
    c.last().vips = vec![("id-of-back".into(), "10.9.0.2/28".into())];
    for (index, task) in (3_u8..).zip(&mut c.tasks) {
        let address = [10, 9, 0, index].into();
        task.attachments = [Attachment { network: "id-of-back".into(), address }].into();
    }
}

/// Runs a task of the last service on every node, with one more task pending.
fn run_on_every_node(c: &mut Cluster) {
    let nodes: Vec<_> = c.nodes.iter().map(|n| n.id.clone()).collect();
    let pending_task = c.tasks.pop().expect("the last task should be pending");
    let template = c.tasks[0].clone();
    c.tasks.clear();
    for (slot, node) in (1..).zip(nodes) {
        let id = TaskId::from(format!("there{slot:020}").as_str());
        c.tasks.push(Task { id, slot, node: Some(node), ..template.clone() });
    }
    c.tasks.push(Task { slot: 5, node: None, container: None, ..pending_task });
    c.last().mode = Mode::Replicated(5);
}

fn node_subject(c: &Cluster, index: usize) -> Subject {
    Subject::Node(c.nodes[index].id.clone())
}

/// Builds a service with a local volume that has moved to another node. Its previous task finished
/// in the state `end`.
fn moved_with_volume(end: TaskState) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("db", 1);
    c.last().mounts = vec![Mount {
        kind: "volume".into(),
        source: "data".into(),
        target: "/d".into(),
        read_only: false,
        driver: "".into(),
        filesystem: "".into(),
        ..Default::default()
    }];
    (c.tasks[0].since, c.tasks[0].created) = (Some(ago(60)), Some(ago(61)));
    let current_node = c.tasks[0].node.clone();
    let previous_node =
        c.nodes.iter().map(|n| n.id.clone()).find(|id| Some(id) != current_node.as_ref());
    with(c.task(1, end, "", 62), |c| c.tasks[1].node = previous_node)
}

/// Returns each rule's ID, a scenario that triggers it, and text that its message must contain.
#[allow(clippy::too_many_lines, reason = "one table")]
pub fn cases() -> Vec<(RuleId, Scenario, &'static str)> {
    let prefix = "no suitable node";
    let exit = |code: i64| format!("task: non-zero exit ({code})");
    let failed_update = "update rolled back due to failure or early termination of task x";
    let updating = |c: Cluster| c.update(UpdateState::Updating, "update in progress");
    vec![
        (
            RuleId::QuorumLost,
            with(healthy_cluster(), |c| {
                set_reachability(c, 1, Reachability::Unreachable);
                set_reachability(c, 2, Reachability::Unreachable);
            })
            .into(),
            "1 of 3 managers reachable, 2 needed (lost: m2, m3)",
        ),
        (
            RuleId::ProxyBroken,
            crate::diagnosis::wiring::rule_scenario(RuleId::ProxyBroken).into(),
            "swarmMode",
        ),
        (
            RuleId::RouteBroken,
            crate::diagnosis::wiring::rule_scenario(RuleId::RouteBroken).into(),
            "shop.example",
        ),
        (
            RuleId::HealthCheckPending,
            super::health_interval::replaced(1, 600, 70).into(),
            "every 10m",
        ),
        (RuleId::SiteFailing, sites::shop().into(), "shop.example returns 502"),
        (RuleId::SiteCertificate, sites::shop().into(), "shop.example has expired"),
        (RuleId::RequestsFailing, traffic::web().into(), "60 of 60 requests"),
        (RuleId::ProbeInvalid, sites::with_invalid_probe().into(), "skep.probe"),
        (
            RuleId::RouteDegraded,
            crate::diagnosis::wiring::rule_scenario(RuleId::RouteDegraded).into(),
            "shop.example",
        ),
        (
            RuleId::RouteDoubtful,
            crate::diagnosis::wiring::rule_scenario(RuleId::RouteDoubtful).into(),
            "shop.example",
        ),
        (
            RuleId::NameAmbiguous,
            crate::diagnosis::wiring::rule_scenario(RuleId::NameAmbiguous).into(),
            "shop_db, staging_db",
        ),
        (
            RuleId::DependencyUnreachable,
            crate::diagnosis::wiring::rule_scenario(RuleId::DependencyUnreachable).into(),
            "db (DB_HOST)",
        ),
        (
            RuleId::DependencyUnattached,
            crate::diagnosis::wiring::rule_scenario(RuleId::DependencyUnattached).into(),
            "db (DB_HOST)",
        ),
        (
            RuleId::DependencyFailing,
            why::rule_scenario(RuleId::DependencyFailing).unwrap().cluster.into(),
            "shares no network with shop_db",
        ),
        (RuleId::LimitReached, super::traces::healthy().cluster.into(), "runs out of memory"),
        (RuleId::SiteSlow, super::traces::healthy().cluster.into(), "2.7s instead of 30ms"),
        (
            RuleId::NodeStalled,
            super::traces::with_stuck_tasks(&["a", "b"]).cluster.into(),
            "none of its 2 new tasks",
        ),
        (
            RuleId::ImageDiffers,
            super::traces::with_images([("vfs", "a"), ("vfs", "b")]).0.into(),
            "different images",
        ),
        (
            RuleId::ErrorsNew,
            why::rule_scenario(RuleId::ErrorsNew).unwrap().cluster.into(),
            "new error",
        ),
        (
            RuleId::ErrorsOnOneNode,
            why::rule_scenario(RuleId::ErrorsOnOneNode).unwrap().cluster.into(),
            "only on n2",
        ),
        (
            RuleId::PortClosed,
            why::rule_scenario(RuleId::PortClosed).unwrap().cluster.into(),
            "port 443",
        ),
        (
            RuleId::ContainerLeftover,
            node_evidence::rule_scenario(RuleId::ContainerLeftover).unwrap().0.into(),
            "db has 1 container on m1",
        ),
        (
            RuleId::ContainerPaused,
            node_evidence::rule_scenario(RuleId::ContainerPaused).unwrap().0.into(),
            "paused on m1",
        ),
        (
            RuleId::ContainerFailed,
            node_evidence::rule_scenario(RuleId::ContainerFailed).unwrap().0.into(),
            "network proxy not found",
        ),
        (
            RuleId::ProxyStopped,
            node_evidence::rule_scenario(RuleId::ProxyStopped).unwrap().0.into(),
            "edge on m1",
        ),
        (
            RuleId::NoIpvs,
            node_evidence::rule_scenario(RuleId::NoIpvs).unwrap().0.into(),
            "m1 has no IPVS",
        ),
        (
            RuleId::UpdateFrequent,
            Scenario(
                healthy_cluster(),
                (1..=10)
                    .map(|n| {
                        event(
                            n * 60,
                            Subject::Service("id-of-web".into()),
                            EntryCategory::Change,
                            &n.to_string(),
                        )
                    })
                    .collect(),
            ),
            "10 times",
        ),
        (RuleId::MemoryNearLimit, usage::rule_scenario().into(), "95% of its 100 MiB memory limit"),
        (
            RuleId::NodeDiskFilling,
            usage::rule_scenario().into(),
            "runs out of disk space in about 3h",
        ),
        (
            RuleId::OomRepeated,
            crate::diagnosis::hosts::killed_at(&[250, 170, 100]).into(),
            "3 times in 2h",
        ),
        (RuleId::CpuThrottled, usage::rule_scenario().into(), "its limit of 0.5 CPU"),
        (RuleId::NodeMemoryLow, usage::rule_scenario().into(), "512 MiB of 8 GiB"),
        (RuleId::NodeDiskLow, usage::rule_scenario().into(), "1 GiB of 50 GiB"),
        (
            RuleId::QuorumRisk,
            with(healthy_cluster(), |c| set_reachability(c, 2, Reachability::Unreachable)).into(),
            "can't lose another (lost: m3)",
        ),
        (
            RuleId::ManagerUnreachable,
            with(healthy_cluster().manager("m5").manager("m6"), |c| {
                set_reachability(c, 2, Reachability::Unreachable)
            })
            .into(),
            "4 of 5 managers left",
        ),
        (
            RuleId::RolePending,
            with(healthy_cluster(), |c| {
                c.nodes[3].role = Role::Manager;
                c.nodes[3].updated = Some(ago(90));
            })
            .into(),
            "n4 should be a manager but is still a worker",
        ),
        (
            RuleId::LeaderChanges,
            Scenario(
                healthy_cluster(),
                vec![100, 200, 300]
                    .into_iter()
                    .map(|time| {
                        event(time, Subject::Other, EntryCategory::Leader, "became the leader")
                    })
                    .map(|mut e| {
                        e.text = format!("{}{}", e.text, e.at.nanos()).into();
                        e
                    })
                    .collect(),
            ),
            "the \
            leader changed 3 times in 10m (current leader: m1)",
        ),
        (
            RuleId::ManagersEven,
            healthy_cluster().manager("m5").into(),
            "4 managers tolerate 1 failure, the same as 3",
        ),
        (
            RuleId::NodeNeverJoined,
            with(healthy_cluster().node("n5"), |c| {
                c.nodes[4].state = NodeState::Unknown;
                c.nodes[4].engine = "".into();
            })
            .into(),
            "node entry n5 never joined",
        ),
        (
            RuleId::ManagerSingle,
            cluster().manager("m1").node("n2").service("web", 2).into(),
            "one manager for 2 nodes",
        ),
        (
            RuleId::NodeLeftBehind,
            with(healthy_cluster().down("n4", "").node("n4"), |c| {
                c.nodes[4].id = "id-of-n4-now".into();
                c.nodes[4].created = Some(ago(60));
            })
            .into(),
            "stale \
            entry id-of-n4 of n4 remains after the node rejoined as id-of-n4-now",
        ),
        (
            RuleId::ManagerLoad,
            with(healthy_cluster(), |c| {
                spec(&mut c.tasks[0]).reserved.memory = 6 << 30;
            })
            .into(),
            "75% of its memory",
        ),
        (
            RuleId::EngineSkew,
            with(healthy_cluster(), |c| c.nodes[3].engine = "20.10.24".into()).into(),
            "28.5.2 on m1, m2, m3; 20.10.24 on n4",
        ),
        (
            RuleId::CaRotation,
            with(healthy_cluster(), |c| {
                for n in &mut c.nodes[..3] {
                    n.trust_root_fingerprint = 2;
                    n.updated = Some(ago(3_600));
                }
            })
            .into(),
            "n4 still trusts the old root",
        ),
        (
            RuleId::NodeDown,
            healthy_cluster().down("n4", "heartbeat failure").into(),
            "node n4 is \
            down (heartbeat failure); 1 service is missing replicas; 1 task affected",
        ),
        (
            RuleId::NodeDisconnected,
            with(healthy_cluster(), |c| {
                c.nodes[3].state = NodeState::Disconnected;
                c.nodes[3].updated = Some(ago(60));
            })
            .into(),
            "node n4 is disconnected",
        ),
        (
            RuleId::NodeFlapping,
            {
                let c = healthy_cluster();
                let id = node_subject(&c, 3);
                Scenario(
                    c,
                    vec![60, 200, 400]
                        .into_iter()
                        .map(|time| {
                            event(
                                time,
                                id.clone(),
                                EntryCategory::NodeLost,
                                &format!("lost {time}"),
                            )
                        })
                        .collect(),
                )
            },
            "node n4 went down 3 times in 15m",
        ),
        (
            RuleId::CertExpiry,
            with(healthy_cluster().down("n4", ""), |c| {
                c.nodes[3].created = Some(ago(400 * 86_400));
                c.nodes[3].updated = Some(ago(30 * 86_400));
            })
            .into(),
            "may \
            have expired: offline for 30d, certificates last 90d",
        ),
        (
            RuleId::ClockSkew,
            with(healthy_cluster(), |c| {
                for t in c
                    .tasks
                    .iter_mut()
                    .filter(|t| t.node.as_ref().is_some_and(|n| n.as_str() == "id-of-n4"))
                {
                    t.since = t.updated.map(|time| time.add_nanos(42_000_000_000));
                }
            })
            .into(),
            "n4's clock is at least 42s ahead of the leader's",
        ),
        (
            RuleId::TaskOnDrained,
            with(healthy_cluster(), |c| {
                c.nodes[3].availability = Availability::Drain;
                c.nodes[3].updated = Some(ago(300));
            })
            .into(),
            "1 task is still on drained node n4",
        ),
        (
            RuleId::NodePaused,
            with(healthy_cluster(), |c| c.nodes[3].availability = Availability::Pause).into(),
            "n4 \
            is paused: it keeps its 1 task but gets no new ones",
        ),
        (RuleId::ServiceDown, failing(&exit(3)).into(), "web 0/4: exit 3"),
        (RuleId::ServiceBelow, pending("").into(), "web 3/4: 1 task stuck in pending"),
        (
            RuleId::GlobalMissing,
            with(healthy_cluster(), |c| {
                c.last().mode = Mode::Global;
                for t in &mut c.tasks {
                    t.slot = 0;
                }
                c.tasks.pop();
            })
            .into(),
            "web is missing on",
        ),
        (
            RuleId::OrphanedTasks,
            healthy_cluster().task(9, TaskState::Orphaned, "", 90_000).into(),
            "web has 1 orphaned task",
        ),
        (
            RuleId::JobFailed,
            with(without_tasks(), |c| {
                c.last().mode = Mode::ReplicatedJob { concurrent: 1, total: 3 }
            })
            .task(1, TaskState::Failed, &exit(5), 30)
            .into(),
            "job \
            web 0 of 3 done: 1 failed task, no longer retrying",
        ),
        (
            RuleId::AttemptsUsedUp,
            with(failing(&exit(1)), |c| {
                spec(&mut c.tasks[0]).restart.condition = RestartCondition::None;
            })
            .into(),
            "not restarted because its restart policy is none",
        ),
        (
            RuleId::CrashLoop,
            healthy_cluster()
                .task(1, TaskState::Failed, &exit(3), 10)
                .task(1, TaskState::Failed, &exit(3), 20)
                .task(1, TaskState::Failed, &exit(4), 30)
                .into(),
            "web \
            (4/4 running) had 3 failures in 20s, exit codes 3 ×2, 4 ×1, different errors",
        ),
        (
            RuleId::UpdatePaused,
            healthy_cluster()
                .update(
                    UpdateState::Paused,
                    "update paused due to \
            failure or early termination of task x",
                )
                .into(),
            "web's update is paused (4/4 running)",
        ),
        (
            RuleId::UpdatePausedDone,
            with(
                healthy_cluster().update(
                    UpdateState::Paused,
                    "update \
            paused due to failure or early termination of task x",
                ),
                |c| {
                    let template = c.last().template;
                    for t in &mut c.tasks {
                        t.state = TaskState::Complete;
                        t.desired = TaskState::Shutdown;
                        t.created = Some(ago(125));
                        let s = spec(t);
                        s.restart.condition = RestartCondition::None;
                        s.template = template;
                    }
                },
            )
            .into(),
            "web: \
    Docker shows the update as paused, but all tasks completed",
        ),
        (
            RuleId::GlobalNowhere,
            with(without_tasks(), |c| {
                c.last().mode = Mode::Global;
                c.last().constraints = vec!["node.labels.gpu==yes".into()];
            })
            .into(),
            "web \
            is not running on any node: no node meets node.labels.gpu==yes",
        ),
        (
            RuleId::RollbackPaused,
            healthy_cluster()
                .update(
                    UpdateState::RollbackPaused,
                    "rollback \
            paused due to failure or early termination of task x",
                )
                .into(),
            "web's rollback is paused (4/4 running)",
        ),
        (
            RuleId::UpdateRolledBack,
            healthy_cluster().update(UpdateState::RollbackCompleted, failed_update).into(),
            "web 4/4: update rolled back",
        ),
        (
            RuleId::UpdateStuck,
            stuck_start_first_update(60).into(),
            "update stuck: the old task \
            holds host port 8080 until the new one runs",
        ),
        (
            RuleId::UpdateSlow,
            with(updating(healthy_cluster()), |c| {
                c.last().update.as_mut().unwrap().started = Some(ago(3_600))
            })
            .into(),
            "updating for 1h, 4 tasks updated so far",
        ),
        (
            RuleId::UpdateEndless,
            with(updating(without_tasks()), |c| {
                c.last().update_config.on_failure = FailureAction::Continue
            })
            .task(1, TaskState::Failed, &exit(1), 10)
            .task(2, TaskState::Failed, &exit(1), 12)
            .into(),
            "update is continuing, but all new tasks are failing",
        ),
        (
            RuleId::OomKilled,
            failing(&exit(137)).into(),
            "killed (exit 137), possibly at its memory \
            limit of 512 MiB",
        ),
        (
            RuleId::Killed,
            with(failing(&exit(137)), |c| c.last().limits = Resources::default()).remade().into(),
            "killed (exit 137) with no memory limit set",
        ),
        (
            RuleId::Unhealthy,
            failing(
                "task: non-zero exit (143): dockerexec: unhealthy \
            container",
            )
            .into(),
            "its health check failed",
        ),
        (RuleId::Terminated, failing(&exit(143)).into(), "terminated (exit 143)"),
        (
            RuleId::CommandFailed,
            failing(
                "starting container failed: failed to create task for \
            container: failed to create shim task: OCI runtime create failed: runc create failed: \
            unable to start container process: exec: \"/app\": stat /app: no such file or \
            directory: unknown",
            )
            .into(),
            "/app not found",
        ),
        (
            RuleId::StartFailed,
            failing(
                "starting container failed: unable to find user nosuchuser: \
            no matching entries in passwd file",
            )
            .into(),
            "failed \
    to start: no matching entries in passwd file (unable to find user nosuchuser)",
        ),
        (RuleId::ExitCode, failing(&exit(3)).into(), "exit 3"),
        (
            RuleId::ExitZero,
            (1..4).fold(healthy_cluster(), |c, i| c.task(1, TaskState::Complete, "", i * 6)).into(),
            "exits with code 0 and restarts",
        ),
        (
            RuleId::ImageMissing,
            rejected("No such image: shop/api:1.8").into(),
            "image shop/api:1.8 not found on",
        ),
        (
            RuleId::RegistryAuth,
            rejected(
                "pull access denied for shop/api, repository does not \
            exist or may require 'docker login'",
            )
            .into(),
            "the registry denied access",
        ),
        (
            RuleId::RegistryLimit,
            rejected(
                "toomanyrequests: You have reached your pull rate \
            limit",
            )
            .into(),
            "rate limit reached",
        ),
        (
            RuleId::RegistryUnreachable,
            rejected(
                "Get \"https://reg/v2/\": dial tcp: lookup reg: i/o \
            timeout",
            )
            .into(),
            "can't reach the registry",
        ),
        (
            RuleId::ImagePlatform,
            rejected(
                "no matching manifest for linux/arm64/v8 in the manifest \
            list entries",
            )
            .into(),
            "has the wrong platform for",
        ),
        (
            RuleId::DigestDrift,
            with(healthy_cluster(), |c| {
                spec(&mut c.tasks[0]).image = "a:1@sha256:0123456789".into();
                spec(&mut c.tasks[1]).image = "a:1@sha256:9876543210".into();
            })
            .into(),
            "1 task with 01234567, 1 task with 98765432",
        ),
        (
            RuleId::ImageLatest,
            with(healthy_cluster(), |c| {
                c.last().image = "shop/api:latest".into();
                c.last().created = Some(ago(60 * 86_400));
            })
            .into(),
            "web has run shop/api:latest without an update for 60d",
        ),
        (
            RuleId::BindMissing,
            rejected(
                "invalid mount config for type \"bind\": bind source path \
            does not exist: /srv/data",
            )
            .into(),
            "bind mount source /srv/data does not exist on",
        ),
        (
            RuleId::SecretMissing,
            rejected("secret db_password not found").into(),
            "secret missing: secret db_password not found",
        ),
        (
            RuleId::ConfigMissing,
            rejected("config reference nginx not found").into(),
            "config missing",
        ),
        (
            RuleId::NetworkMissing,
            rejected("network back not found").into(),
            "network missing: network back not found",
        ),
        (
            RuleId::VolumeFailed,
            rejected(
                "error while mounting volume '/var/lib/docker/volumes/x': \
            failed to mount local volume: no such file",
            )
            .into(),
            "volume mount failed on",
        ),
        (
            RuleId::AddressExhaustion,
            waiting(TaskState::New, "", 60).into(),
            "network back is out \
            of addresses (10.9.0.0/29 has 5), 1 task waiting",
        ),
        (
            RuleId::AddressConflict,
            rejected(
                "failed to allocate gateway (10.255.0.1): Address \
            already in use",
            )
            .into(),
            "network setup failed on m3: \
    Address already in use (failed to allocate gateway (10.255.0.1))",
        ),
        (
            RuleId::DiskFull,
            rejected(
                "write /data/containers/d0/.tmp-config.json: no space left on \
            device",
            )
            .into(),
            "manager m3 has no disk space left; web is down",
        ),
        (
            RuleId::NoDiskSpace,
            rejected(
                "write /data/containers/d0/.tmp-config.json: no space left \
            on device",
            )
            .into(),
            "web 0/4: no disk space left on m3",
        ),
        (
            RuleId::TaskError,
            rejected("invalid CapAdd: unknown capability: \"CAP_NOSUCH\"").into(),
            "web \
            0/4: unknown capability: \"CAP_NOSUCH\" (invalid CapAdd)",
        ),
        (
            RuleId::PortTaken,
            failing(
                "starting container failed: driver failed programming external \
            connectivity: Bind for 0.0.0.0:80 failed: port is already allocated",
            )
            .into(),
            "port already in use on",
        ),
        (
            RuleId::NoNodeConstraint,
            with(
                pending(&format!(
                    "{prefix} (scheduling constraints not \
            satisfied on 4 nodes)"
                )),
                |c| c.last().constraints = vec!["node.labels.zone==mars".into()],
            )
            .remade()
            .into(),
            "no node meets node.labels.zone==mars",
        ),
        (
            RuleId::NoNodeResources,
            with(pending(&format!("{prefix} (insufficient resources on 4 nodes)")), |c| {
                c.last().reserved.memory = 999 << 30
            })
            .remade()
            .into(),
            "no node has 999 GiB of memory to reserve (best: ",
        ),
        (
            RuleId::NoNodePort,
            with(pending(&format!("{prefix} (host-mode port already in use on 4 nodes)")), |c| {
                publish_port(c, PublishMode::Host);
                run_on_every_node(c);
            })
            .remade()
            .into(),
            "host port 8080 is in use by its own tasks",
        ),
        (
            RuleId::NoNodeMax,
            with(pending(&format!("{prefix} (max replicas per node limit exceed)")), |c| {
                c.last().max_per_node = 1;
                run_on_every_node(c);
            })
            .remade()
            .into(),
            "limit of 1 per node on 4 nodes allows 4 of 5 replicas",
        ),
        (
            RuleId::NoNodePlatform,
            with(pending(&format!("{prefix} (unsupported platform on 4 nodes)")), |c| {
                c.last().platforms = vec![Platform { os: "linux".into(), arch: "arm64".into() }]
            })
            .remade()
            .into(),
            "the \
            image is built for linux/arm64, but the nodes are linux/x86_64",
        ),
        (
            RuleId::NoNodePlugin,
            with(pending(&format!("{prefix} (missing plugin on 4 nodes)")), |c| {
                c.last().log_driver = Some("splunk".into())
            })
            .remade()
            .into(),
            "no node has volume driver nfs and log driver splunk",
        ),
        (
            RuleId::NoNodeVolume,
            pending(&format!(
                "{prefix} (cannot fulfill requested CSI volume \
            mounts on 4 nodes)"
            ))
            .into(),
            "no node can reach its CSI volume",
        ),
        (
            RuleId::NoNodeAvailable,
            with(pending(&format!("{prefix} (4 nodes not available for new tasks)")), |c| {
                for n in &mut c.nodes {
                    n.availability = Availability::Pause;
                }
            })
            .into(),
            "no eligible node is available: m1 is paused",
        ),
        (RuleId::StuckNew, waiting(TaskState::New, "", 60).into(), "1 task stuck in new"),
        (
            RuleId::StuckAllocated,
            waiting(TaskState::Allocated, "", 60).into(),
            "1 task stuck in allocated",
        ),
        (
            RuleId::StuckPending,
            waiting(TaskState::Pending, "", 60).into(),
            "1 task stuck in pending",
        ),
        (
            RuleId::StuckAssigned,
            waiting(TaskState::Accepted, "", 60).into(),
            "1 task stuck in assigned on",
        ),
        (
            RuleId::StuckPreparing,
            waiting(TaskState::Preparing, "", 300).into(),
            "1 task stuck in \
            preparing (image pull or volume setup) on",
        ),
        (
            RuleId::StuckStarting,
            waiting(TaskState::Starting, "", 300).into(),
            "1 task stuck in starting on",
        ),
        (
            RuleId::AllOnOne,
            with(healthy_cluster(), |c| {
                let first_node = c.nodes[0].id.clone();
                for t in &mut c.tasks {
                    t.node = Some(first_node.clone());
                }
            })
            .into(),
            "web: \
            all 4 replicas are on m1, although 3 other nodes could run them",
        ),
        (
            RuleId::Unbalanced,
            {
                let mut c = healthy_cluster();
                for _ in 0..4 {
                    c = c.service("more", 3);
                }
                c.tasks.retain(|t| t.node.as_ref().is_none_or(|n| n.as_str() != "id-of-n4"));
                let id = node_subject(&c, 3);
                Scenario(c, vec![event(900, id, EntryCategory::NodeBack, "back")])
            },
            "n4 \
            is back but runs 0 tasks, while other nodes average 4",
        ),
        (
            RuleId::Pinned,
            with(healthy_cluster(), |c| {
                c.last().mounts = vec![Mount {
                    kind: "volume".into(),
                    source: "data".into(),
                    target: "/d".into(),
                    read_only: false,
                    driver: "".into(),
                    filesystem: "".into(),
                    ..Default::default()
                }]
            })
            .into(),
            "web uses the local volume data",
        ),
        (RuleId::VolumeLeft, moved_with_volume(TaskState::Shutdown).into(), "volume data is on"),
        (
            RuleId::SingleReplica,
            with(cluster().manager("m1").manager("m2").manager("m3").service("web", 1), |c| {
                publish_port(c, PublishMode::Ingress)
            })
            .into(),
            "web is published and has only one replica",
        ),
        (
            RuleId::HalfOnOne,
            with(healthy_cluster(), |c| {
                let first_node = c.nodes[0].id.clone();
                for t in &mut c.tasks[..3] {
                    t.node = Some(first_node.clone());
                }
            })
            .into(),
            "web drops to 1 of 4 replicas if m1 fails",
        ),
        (
            RuleId::SecretGone,
            with(healthy_cluster(), |c| c.absent.push((StatePart::Secrets, "id-of-db_password")))
                .into(),
            "web \
            refers to secret db_password, which does not exist",
        ),
        (
            RuleId::ConfigGone,
            with(healthy_cluster(), |c| {
                c.last().configs =
                    ["a", "b"].map(|n| Reference { id: n.into(), name: n.into() }).into();
                c.absent.extend([(StatePart::Configs, "a"), (StatePart::Configs, "b")]);
            })
            .into(),
            "web refers to configs a, b, which do not exist",
        ),
        (
            RuleId::NetworkGone,
            with(healthy_cluster(), |c| c.absent.push((StatePart::Networks, "id-of-back"))).into(),
            "web \
            refers to network id-of-back, which does not exist",
        ),
        (
            RuleId::DrainUnfinished,
            with(healthy_cluster(), |c| {
                c.nodes[3].labels = vec![("skep.drain".into(), "active".into())];
                c.nodes[3].updated = Some(ago(400));
            })
            .into(),
            "the graceful drain of n4 is unfinished",
        ),
        (
            RuleId::StaleVolume,
            crate::operations::transfers::with_record(
                crate::operations::transfers::swarm(),
                "n1",
                skep::cluster::volumes::Staleness::Superseded,
            )
            .into(),
            "db is running on stale data",
        ),
        (
            RuleId::VolumeSplit,
            crate::operations::transfers::split().into(),
            "use separate copies of the local volume data",
        ),
        (
            RuleId::TransferUnfinished,
            crate::operations::transfers::interrupted().into(),
            "db is still stopped for a move to n2",
        ),
        (
            RuleId::MoveUnfinished,
            with(healthy_cluster(), |c| {
                c.last().labels = vec![("skep.move".into(), "{}".into())];
                c.last().updated = Some(ago(400));
            })
            .into(),
            "web has a temporary spec",
        ),
        (
            RuleId::PeerMissing,
            overlay_cluster().into(),
            "n3 is cut off from the overlay networks: port 7946",
        ),
        (
            RuleId::NetworkFull,
            with(healthy_cluster().network("back", "10.9.0.0/28"), fill_back_network).into(),
            "network \
            back: 9 of 10 addresses are in use (10.9.0.0/28)",
        ),
        (
            RuleId::PortTwice,
            with(healthy_cluster().port(8080).service("api", 4), |c| {
                publish_port(c, PublishMode::Host)
            })
            .into(),
            "port 8080/tcp is published by api, web",
        ),
        (
            RuleId::StackVersions,
            with(healthy_cluster().service("shop_web", 2).service("shop_api", 2), |c| {
                c.last().image = "shop/api:1.9".into()
            })
            .into(),
            "stack \
            shop runs multiple versions of shop/api: 1.8 (shop_web) and 1.9 (shop_api)",
        ),
        (
            RuleId::StackDrift,
            with(healthy_cluster().service("shop_web", 2), |c| {
                c.drifts.push(drift("TaskTemplate.ContainerSpec.Image", ago(120)))
            })
            .into(),
            "shop \
            has drifted: web: image web:1 → web:2 (ann: update image)",
        ),
        (
            RuleId::DeployUnfinished,
            with(healthy_cluster().service("shop_web", 2), |c| c.drifts.push(unfinished(ago(120))))
                .into(),
            "shop: \
            the deploy by ann stopped after 1 of 2 changes; possibly not applied: update shop_web",
        ),
        (
            RuleId::RotationUnfinished,
            super::unfinished::half_rotated().into(),
            "different versions \
            of the secret pw: pw (worker), pw-0a1b2c3d (api)",
        ),
        (
            RuleId::CanaryUnfinished,
            super::unfinished::after_canary().into(),
            "web still has the canary update policy",
        ),
        (
            RuleId::SubnetCoversNodes,
            healthy_cluster().network("back", "10.0.0.0/24").into(),
            "tasks \
            on network back can't reach m1 or other hosts in 10.0.0.0/24",
        ),
        (
            RuleId::SecretUnused,
            healthy_cluster().secret("db_password").secret("old-1").secret("old-2").into(),
            "2 secrets are not used by any service: old-1, old-2",
        ),
        (
            RuleId::ConfigUnused,
            healthy_cluster().config("nginx").into(),
            "1 config is not used by any service: nginx",
        ),
        (
            RuleId::NetworkUnused,
            healthy_cluster().network("back", "10.9.0.0/24").network("front", "10.9.1.0/24").into(),
            "1 network is not used by any service: front",
        ),
        (
            RuleId::CapacityFull,
            with(healthy_cluster(), |c| {
                for t in &mut c.tasks {
                    spec(t).reserved.memory = 15 << 29;
                }
            })
            .into(),
            "93% of memory (30 GiB of 32 GiB) reserved",
        ),
        (
            RuleId::CapacitySpare,
            with(healthy_cluster(), |c| {
                for t in &mut c.tasks {
                    spec(t).reserved.memory = 5 << 30;
                }
            })
            .into(),
            "1 \
            task can't be rescheduled (0.25 CPU and 5 GiB reserved there)",
        ),
        (
            RuleId::StartFirstData,
            with(healthy_cluster().service("db", 1), |c| {
                c.last().update_config.order = "start-first".into()
            })
            .into(),
            "db \
            updates start-first, so two copies write to data at once",
        ),
        (
            RuleId::NoHealthCheck,
            with(healthy_cluster(), |c| {
                c.last().health_check = false;
                publish_port(c, PublishMode::Ingress);
            })
            .into(),
            "web has no health check in its spec",
        ),
        (
            RuleId::NoLimits,
            with(healthy_cluster(), |c| c.last().limits = Resources::default()).into(),
            "web has no memory limit",
        ),
    ]
}

pub fn find(all: &[Arc<Problem>], rule: RuleId) -> Option<&Arc<Problem>> {
    all.iter()
        .flat_map(|p| std::iter::once(p).chain(&p.related))
        .find(|p| p.rule == rule || p.cause == Some(rule))
}

#[test]
fn every_rule_fires_in_its_scenario() {
    let thresholds = Thresholds::default();
    let mut failures = Vec::new();
    for (rule, scenario, expected) in cases() {
        let mut store = scenario.store();
        for (delta, at) in scenario.readings(rule) {
            store.apply(delta, at);
        }
        let all = problems(&store, NOW, &thresholds);
        match find(&all, rule) {
            None => {
                let all: Vec<_> = all.iter().map(|p| (p.rule, p.cause, &p.message)).collect();
                failures.push(format!("{rule}: not found among {all:?}"));
            }
            Some(p) if !p.message.contains(expected) => {
                failures.push(format!("{rule}: '{}' does not contain '{expected}'", p.message));
            }
            Some(_) => {}
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn disposable_service_may_leave_its_volume_behind() {
    let mut c = moved_with_volume(TaskState::Shutdown);
    c.last().labels = vec![("skep.disposable".into(), "true".into())];
    assert!(find(&problems(&c.store(), NOW, &Thresholds::default()), RuleId::VolumeLeft).is_none());
}

#[test]
fn every_rule_has_a_scenario_and_none_fires_in_a_healthy_swarm() {
    let tested: BTreeSet<&str> = cases().iter().map(|(rule, _, _)| rule.as_str()).collect();
    let all: BTreeSet<&str> = RULES.iter().map(|rule| rule.id.as_str()).collect();
    assert_eq!(tested, all);
    assert_eq!(RULES.len(), all.len(), "rule IDs should be unique");
    assert!(all.len() >= 40);
    let found = problems(&healthy_cluster().store(), NOW, &Thresholds::default());
    assert_eq!(found, []);
}

#[test]
fn recently_demoted_manager_is_not_reported_as_lost() {
    let demoted = |age: i64| {
        with(healthy_cluster(), |c| {
            set_reachability(c, 2, Reachability::Unreachable);
            (c.nodes[2].role, c.nodes[2].updated) = (Role::Worker, Some(ago(age)));
        })
    };
    let problems_after = |age: i64| problems(&demoted(age).store(), NOW, &Thresholds::default());
    assert_eq!(problems_after(2), []);
    let late = problems_after(60);
    assert!(
        find(&late, RuleId::QuorumRisk).is_some(),
        "a manager that never leaves should be reported: {late:?}"
    );
}

#[test]
fn canceled_task_start_is_not_reported_as_the_cause() {
    let waiting = "no suitable node (scheduling constraints not satisfied on 4 nodes)";
    let swarm = with(pending(waiting), |c| {
        c.last().constraints = vec!["node.labels.zone==mars".into()];
    });
    for error in [
        "starting container failed: context canceled",
        "cannot create a swarm scoped network when swarm is not active",
        "error while removing network: unknown network shop_default id 2an98wie2on7znhlinwjwwkfs",
        "assigned node no longer meets constraints",
    ] {
        let swarm = swarm.clone().task(1, TaskState::Rejected, error, 0);
        let found = problems(&swarm.store(), NOW, &Thresholds::default());
        assert_eq!(found[0].cause, Some(RuleId::NoNodeConstraint), "{error}: {:?}", found[0]);
    }
}

#[test]
fn role_change_gets_a_minute_to_take_effect() {
    let promoted = |age: i64, engine: &str| {
        let swarm = with(healthy_cluster(), |c| {
            (c.nodes[3].role, c.nodes[3].updated) = (Role::Manager, Some(ago(age)));
            c.nodes[3].engine = engine.into();
        });
        problems(&swarm.store(), NOW, &Thresholds::default())
    };
    let same_version = healthy_cluster().nodes[0].engine.clone();
    assert!(find(&promoted(5, &same_version), RuleId::RolePending).is_none());
    let remedy = |engine: &str| {
        let all = promoted(120, engine);
        find(&all, RuleId::RolePending).expect("role-pending should fire").remedies[0].1.clone()
    };
    assert_eq!(remedy(&same_version), "restart the engine on n4, which stops its containers");
    assert!(remedy("29.0.1").ends_with(
        "restart the engine on m1, m2, m3, one node at a time, which stops their containers"
    ));
    let demoted = with(healthy_cluster(), |c| {
        (c.nodes[2].role, c.nodes[2].updated) = (Role::Worker, Some(ago(120)));
    });
    let all = problems(&demoted.store(), NOW, &Thresholds::default());
    let found = find(&all, RuleId::RolePending).expect("role-pending should fire");
    assert!(
        found.message == "m3 should be a worker but is still a manager"
            && found.explanation.contains("quorum")
    );
}

#[test]
fn ignored_rule_never_fires() {
    for (rule, scenario, _) in cases() {
        let mut thresholds = Thresholds::default();
        thresholds.ignore.insert(rule.to_string());
        let found = problems(&scenario.store(), NOW, &thresholds);
        assert!(find(&found, rule).is_none(), "{rule}");
    }
}

fn spec(task: &mut Task) -> &mut TaskSpec {
    std::sync::Arc::make_mut(&mut task.spec)
}

#[test]
fn host_port_conflict_names_the_service_using_the_port_on_each_node() {
    let prefix = "no suitable node";
    let mut c = pending(&format!("{prefix} (host-mode port already in use on 4 nodes)"));
    publish_port(&mut c, PublishMode::Host);
    run_on_every_node(&mut c);
    let own_service = c.last().id.clone();
    let mut c = c.remade().service("other", 1);
    publish_port(&mut c, PublishMode::Host);
    let other = c.last().id.clone();
    // The other service uses the port on the first node, where `web` has no task.
    let first = c.nodes[0].id.clone();
    c.tasks.retain(|task| task.service != own_service || task.node.as_ref() != Some(&first));
    for task in c.tasks.iter_mut().filter(|task| task.service == other) {
        task.node = Some(first.clone());
    }
    let message: Vec<String> = problems(&c.store(), NOW, &Thresholds::default())
        .iter()
        .map(|problem| problem.message.clone())
        .filter(|message| message.contains("host port"))
        .collect();
    let [message] = message.as_slice() else { panic!("{message:?}") };
    let nodes: Vec<&str> = c.nodes.iter().map(|node| &*node.hostname).collect();
    let end = format!(
        "host port 8080 is in use by other on {}, by its own tasks on {}",
        nodes[0],
        nodes[1..].join(", ")
    );
    assert!(message.ends_with(&end), "{message}\n{end}");
}

/// An election puts every node in the unknown state, and Swarm waits up to 33 seconds for each. A
/// node that stays unknown for longer may be lost.
#[test]
fn node_that_stays_unknown_after_an_election_is_reported() {
    for (age, is_reported) in [(5, false), (33, false), (36, true)] {
        let mut c = healthy_cluster();
        for node in &mut c.nodes {
            node.state = NodeState::Unknown;
            node.updated = Some(ago(age));
        }
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let found = find(&all, RuleId::NodeDisconnected).map(|found| found.message.as_str());
        assert_eq!(
            found.is_some_and(|message| message.contains("is not reporting")),
            is_reported,
            "{found:?}"
        );
    }
}

#[test]
fn node_in_an_unrecognized_state_is_reported() {
    for (state, expected) in
        [("weird", "node n4 is in an unrecognized state: weird"), ("", "node n4 has no state")]
    {
        let mut c = healthy_cluster();
        (c.nodes[3].state, c.nodes[3].updated) = (NodeState::from_api(state), Some(ago(60)));
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let found = find(&all, RuleId::NodeDisconnected).unwrap();
        assert_eq!((found.severity, &*found.message), (Severity::Warning, expected));
    }
}

/// A node that could run the task is back, but the manager does not retry scheduling (observed on a
/// real swarm).
#[test]
fn pending_task_that_would_fit_again_is_reported_as_not_retried() {
    let mut c = pending("no suitable node (max replicas per node limit exceed)");
    c.last().max_per_node = 1;
    run_on_every_node(&mut c);
    let index = c.tasks.iter().rposition(|task| task.state == TaskState::Running).unwrap();
    c.tasks.remove(index);
    c.last().mode = Mode::Replicated(4);
    let all = problems(&c.remade().store(), NOW, &Thresholds::default());
    let found = find(&all, RuleId::NoNodeMax).unwrap();
    assert!(found.message.contains("the scheduler has not retried"), "{}", found.message);
}

#[test]
fn periodic_work_is_not_reported_for_leaving_a_volume_behind() {
    let problems_after =
        |end| problems(&moved_with_volume(end).store(), NOW, &Thresholds::default());
    assert!(find(&problems_after(TaskState::Shutdown), RuleId::VolumeLeft).is_some());
    assert!(find(&problems_after(TaskState::Complete), RuleId::VolumeLeft).is_none());
}

#[test]
fn volume_left_behind_is_reported_even_if_the_old_task_failed() {
    let volume_message = |c: &Cluster| {
        let all = problems(&c.store(), NOW, &Thresholds::default());
        find(&all, RuleId::VolumeLeft).map(|found| found.message.clone())
    };
    // The old node returns and reports that the task failed when the node went down.
    let mut c = moved_with_volume(TaskState::Failed);
    c.tasks[1].created = Some(ago(500));
    let first = volume_message(&c).unwrap();
    assert!(first.starts_with("db is running without its data: volume data is on "), "{first}");
    // The service is back on the node where it started.
    let current_node = c.tasks[0].node.clone();
    let mut moved_back = c.clone().task(1, TaskState::Shutdown, "", 501);
    moved_back.tasks[2].node = current_node;
    moved_back.tasks[2].created = Some(ago(900));
    assert_eq!(volume_message(&moved_back), None);
    c.tasks[1].created = Some(ago(64));
    assert_eq!(volume_message(&c), None, "a task that failed on startup wrote no data");
}

/// Scaling to zero removes the tasks that show where the service ran.
#[test]
fn volume_location_is_remembered_after_tasks_are_removed() {
    let mut c = moved_with_volume(TaskState::Shutdown);
    let new = c.tasks.remove(0);
    let home = c.tasks[0].node.clone();
    (c.tasks[0].state, c.tasks[0].created) = (TaskState::Running, Some(ago(900)));
    let mut store = c.store();
    for (list, tasks) in [(ListId(2), vec![]), (ListId(3), vec![new])] {
        store.apply(Delta::TasksBegin(list, ListScope::All), ago(70));
        store.apply(Delta::Tasks(list, tasks), ago(70));
        store.apply(Delta::TasksEnd(list), ago(70));
    }
    let steps = |store: &Store| {
        let all = problems(store, NOW, &Thresholds::default());
        next_steps(store, find(&all, RuleId::VolumeLeft).unwrap())
    };
    assert!(matches!(steps(&store)[0].fix, Some(Fix::Update(_, Setting::Constraints(_)))));
    // Pinning the service to a drained node would stop it from running at all.
    let drained = c.nodes.iter_mut().find(|node| Some(&node.id) == home.as_ref()).unwrap();
    drained.availability = Availability::Drain;
    store.apply(Delta::Nodes(c.nodes), NOW);
    let steps = steps(&store);
    assert_eq!(steps[0].remedy, Remedy::Node);
    assert!(
        steps[0].description.contains("currently drained")
            && steps.iter().all(|step| step.fix.is_none()),
        "{steps:?}"
    );
}

/// A service that moved between nodes has a volume of the same name on each. All but the first were
/// created empty.
#[test]
fn data_is_located_on_the_original_node_not_on_nodes_passed_through() {
    const HOUR: i64 = 3_600;
    // The service has run on `m1` for a minute. `before` lists its earlier `(node, seconds)` stays,
    // newest first.
    let report = |before: &[(usize, i64)]| {
        let mut c = moved_with_volume(TaskState::Shutdown).node("n3").node("n4");
        c.tasks.truncate(1);
        c.tasks[0].node = Some(c.nodes[0].id.clone());
        let mut end = 62;
        for (node, time) in before {
            c = c.task(1, TaskState::Shutdown, "", end);
            let node = c.nodes[*node].id.clone();
            let task = c.tasks.last_mut().unwrap();
            task.node = Some(node);
            task.created = Some(ago(end + time));
            end += time;
        }
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let found = find(&all, RuleId::VolumeLeft).unwrap();
        let pins = found.fixes.iter().filter_map(|fix| fix.command(&c.store()));
        (found.message.clone(), pins.collect::<String>())
    };
    let (message, pins) = report(&[(2, 90), (1, 600)]);
    assert_eq!(
        message,
        "db is running without its data: volume data is on n2, but its task is on m1"
    );
    assert!(pins.ends_with("--constraint-add node.hostname==n2"), "{pins}");
    // The service is back on a node where it ran only briefly.
    let (message, pins) = report(&[(2, 90), (0, 30), (1, 600)]);
    assert!(message.contains("volume data is on n2") && pins.ends_with("==n2"), "{message}");
    // After long stays on several nodes, any of them may have the important data.
    for before in [[(2, 5 * HOUR), (1, 48 * HOUR)], [(2, 900), (1, 600)]] {
        let (message, pins) = report(&before);
        assert!(
            message.contains("volume data was used on n2 (") && message.contains("), n3 ("),
            "{message}"
        );
        assert_eq!(pins, "");
    }
    // The manager retains only the last few tasks.
    let (message, pins) = report(&[(2, 60); 4]);
    assert!(
        message.ends_with("was used on n3 (4m1s) and possibly other nodes") && pins.is_empty(),
        "{message}"
    );
    let (message, _) = report(&[(2, 60), (1, HOUR), (1, HOUR), (1, HOUR)]);
    assert!(message.contains("volume data is on n2"), "{message}");
}

/// An election caused by a lost manager does not indicate slow disks.
#[test]
fn elections_after_lost_managers_are_not_reported() {
    let c = healthy_cluster();
    let lost = node_subject(&c, 1);
    let three_events = |age: i64, subject: &Subject, meaning| {
        [0, 100, 200].map(|n| event(age + n, subject.clone(), meaning, &format!("{meaning:?} {n}")))
    };
    let elections = three_events(100, &Subject::Other, EntryCategory::Leader).to_vec();
    let losses = three_events(90, &lost, EntryCategory::NodeLost).to_vec();
    let problems_after = |history: Vec<Entry>| {
        problems(&Scenario(c.clone(), history).store(), NOW, &Thresholds::default())
    };
    assert!(find(&problems_after(elections.clone()), RuleId::LeaderChanges).is_some());
    assert!(
        find(&problems_after([elections.clone(), losses].concat()), RuleId::LeaderChanges)
            .is_none()
    );
    // The manager was unreachable, but returned before it was marked as down.
    let unreachable = three_events(105, &lost, EntryCategory::ManagerLost).to_vec();
    let reported = problems_after([elections, unreachable].concat());
    let reason = &find(&reported, RuleId::LeaderChanges).unwrap().explanation;
    assert!(reason.starts_with("The other managers temporarily could not reach m2"), "{reason}");
}

#[test]
fn rolled_back_update_is_not_blamed_for_a_lost_node() {
    let message = "update rolled back due to failure or early termination of task x";
    let mut c = healthy_cluster().update(UpdateState::RollbackCompleted, message);
    c.last().update.as_mut().unwrap().completed = Some(ago(300));
    let all = problems(&c.down("n4", "heartbeat failure").store(), NOW, &Thresholds::default());
    let reported = all.iter().flat_map(|p| std::iter::once(p).chain(&p.related));
    let reported: Vec<&str> = reported.map(|p| &*p.message).collect();
    assert!(
        !reported.iter().any(|message| message.contains("3/4: update rolled back")),
        "{reported:?}"
    );
}

#[test]
fn demotion_is_logged_as_a_role_change_not_as_a_lost_manager() {
    let mut c = healthy_cluster();
    let mut store = c.store();
    set_reachability(&mut c, 2, Reachability::Unreachable);
    c.nodes[2].role = Role::Worker;
    c.nodes[2].version += 1;
    store.apply(Delta::Nodes(c.nodes), NOW);
    let reported: Vec<&str> = store.journal().iter().map(|entry| &*entry.text).collect();
    assert!(reported.contains(&"role manager → worker"), "{reported:?}");
    assert!(!reported.iter().any(|message| message.contains("unreachable")), "{reported:?}");
}
