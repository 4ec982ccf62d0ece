//! Tests root cause analysis: why the eligible nodes reject a task, and why a task failed, based on
//! the task's own spec.

mod diagnosis;
mod plans;

use std::sync::Arc;

use skep::{
    cluster::{
        Availability, ContainerExit, Delta, Mode, Node, Platform, Port, PublishMode, Resources,
        Service, Task, TaskId, TaskState, UpdateState, evidence::Reading,
    },
    engine::{TaskReader, decode_nodes, decode_service},
    triage::{Problem, RuleId, Severity, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

fn all_problems(cluster: &Cluster) -> Vec<Arc<Problem>> {
    problems(&cluster.store(), NOW, &Thresholds::default())
}

/// A reason for the scheduler to reject a node, in the order that swarmkit's `manager/scheduler`
/// checks them. `REASONS` pairs each with the engine's message and the expected cause ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Unavailable,
    Resources,
    Plugin,
    Constraint,
    Platform,
    Port,
    MaxPerNode,
    Volume,
}

const REASONS: [(Reason, &str, RuleId); 8] = [
    (Reason::Unavailable, "# not available for new tasks", RuleId::NoNodeAvailable),
    (Reason::Resources, "insufficient resources on #", RuleId::NoNodeResources),
    (Reason::Plugin, "missing plugin on #", RuleId::NoNodePlugin),
    (Reason::Constraint, "scheduling constraints not satisfied on #", RuleId::NoNodeConstraint),
    (Reason::Platform, "unsupported platform on #", RuleId::NoNodePlatform),
    (Reason::Port, "host-mode port already in use on #", RuleId::NoNodePort),
    (Reason::MaxPerNode, "max replicas per node limit exceed", RuleId::NoNodeMax),
    (Reason::Volume, "cannot fulfill requested CSI volume mounts on #", RuleId::NoNodeVolume),
];

/// Returns how far a node rejected for `reason` is from being able to run the task. Nodes that were
/// never meant to run it are farthest, followed by nodes that are currently unavailable.
fn distance(reason: Reason) -> u8 {
    match reason {
        Reason::Constraint => 3,
        Reason::Platform => 2,
        Reason::Unavailable => 1,
        _ => 0,
    }
}

/// Changes the node at index `index` so that the scheduler would reject it for `reason`.
fn make_ineligible(c: &mut Cluster, index: usize, reason: Reason) {
    let id = c.nodes[index].id.clone();
    let own_service = c.services[0].id.clone();
    let node = &mut c.nodes[index];
    let running_task = |service| {
        let mut task = c.tasks[0].clone();
        task.id = TaskId::from(format!("{reason:?}{index}").as_str());
        task.service = service;
        task.node = Some(id.clone());
        task.state = TaskState::Running;
        task.slot = 90 + index as u64;
        task
    };
    match reason {
        Reason::Unavailable => node.availability = Availability::Drain,
        Reason::Resources => node.memory = 1 << 20,
        Reason::Constraint => node.labels.clear(),
        Reason::Platform => node.arch = "aarch64".into(),
        Reason::Port => c.tasks.push(running_task(c.services[1].id.clone())),
        Reason::MaxPerNode => c.tasks.push(running_task(own_service)),
        // The model does not track plugins or CSI volumes.
        Reason::Plugin | Reason::Volume => {}
    }
}

/// Builds a service with a pending task. `rejections` lists the reasons for rejecting each node.
fn with_rejected_nodes(rejections: &[&[Reason]]) -> Cluster {
    let mut c = cluster().manager("n1").node("n2").node("n3").node("n4").service("web", 1);
    c.tasks.clear();
    c = c.task(1, TaskState::Pending, "", 60).service("other", 0);
    // The service's own task on a node also occupies the host port.
    let has_port = rejections.iter().any(|r| r.contains(&Reason::Port));
    for service in c.services.iter_mut().filter(|_| has_port) {
        service.ports.push(Port {
            protocol: "tcp".into(),
            target: 80,
            published: 8080,
            mode: PublishMode::Host,
        });
    }
    c.tasks[0].node = None;
    let web = &mut c.services[0];
    web.constraints = vec!["node.labels.disk==ssd".into()];
    web.platforms = vec![Platform { os: "linux".into(), arch: "amd64".into() }];
    web.reserved = Resources { memory: 1 << 30, ..Resources::default() };
    web.max_per_node = 1;
    // Use more replicas than the nodes can hold, so that the service is always short of tasks.
    web.mode = Mode::Replicated(9);
    let mut spec = (*c.tasks[0].spec).clone();
    spec.constraints = web.constraints.clone();
    spec.platforms = web.platforms.clone();
    spec.reserved = web.reserved.clone();
    spec.max_per_node = 1;
    c.tasks[0].spec = Arc::new(spec);
    let mut counts = [0_u64; REASONS.len()];
    for (index, reasons) in rejections.iter().enumerate() {
        for reason in *reasons {
            make_ineligible(&mut c, index, *reason);
        }
        // The engine counts each node under the first check that it fails.
        let applies = |r: &Reason| {
            let own_task_holds_port =
                has_port && *r == Reason::Port && reasons.contains(&Reason::MaxPerNode);
            own_task_holds_port || reasons.contains(r)
        };
        let first = REASONS.iter().position(|(r, _, _)| applies(r)).expect("a reason");
        counts[first] += 1;
    }
    let clauses: Vec<String> = REASONS
        .iter()
        .zip(counts)
        .filter(|(_, n)| *n > 0)
        .map(|((_, template, _), n)| {
            template.replace('#', &format!("{n} node{}", if n == 1 { "" } else { "s" }))
        })
        .collect();
    c.tasks[0].err = format!("no suitable node ({})", clauses.join("; ")).into();
    c
}

fn cause(c: &Cluster) -> (Option<RuleId>, String) {
    let reported = all_problems(c);
    let problem = reported.iter().find(|p| p.object == "web").expect("a problem of web");
    (problem.cause, problem.message.clone())
}

#[test]
fn cause_comes_from_the_nodes_closest_to_being_eligible() {
    for (majority, _, majority_cause) in REASONS {
        for (minority, _, minority_cause) in REASONS {
            let c = with_rejected_nodes(&[&[majority], &[majority], &[majority], &[minority]]);
            let (cause, message) = cause(&c);
            // The closer reason wins regardless of node count. On a tie, the more common one wins.
            let expected = if distance(minority) < distance(majority) {
                minority_cause
            } else {
                majority_cause
            };
            // A node running the service's own task has the port in use, which is checked first.
            let both = [majority, minority].contains(&Reason::Port)
                && [majority, minority].contains(&Reason::MaxPerNode);
            let expected = if both { RuleId::NoNodePort } else { expected };
            assert_eq!(
                cause,
                Some(expected),
                "{majority:?} ×3 and {minority:?}: {} → {message}",
                c.tasks[0].err
            );
            if distance(minority) == 0 && distance(majority) == 0 && minority != majority {
                assert!(message.contains("; also, on "), "{message}");
            }
        }
    }
}

#[test]
fn two_reasons_on_the_only_eligible_node_are_both_reported() {
    let excluded: &[Reason] = &[Reason::Constraint];
    for (first, _, _) in REASONS.iter().filter(|(r, _, _)| distance(*r) == 0) {
        for (second, _, _) in REASONS.iter().filter(|(r, _, _)| distance(*r) == 0 && r > first) {
            let c = with_rejected_nodes(&[excluded, excluded, excluded, &[*first, *second]]);
            let (cause, message) = cause(&c);
            let rule = |reason: Reason| {
                REASONS.iter().find(|(r, _, _)| *r == reason).map(|(_, _, id)| *id)
            };
            assert_eq!(cause, rule(*first), "{first:?} and {second:?} on n4 alone: {message}");
            // Only the engine knows about plugins and volumes, and it reports one reason per node.
            if !matches!(second, Reason::Plugin | Reason::Volume) {
                assert!(message.contains("; also, on n4, "), "{message}");
            }
        }
    }
}

#[test]
fn constraint_that_no_node_meets_is_the_primary_cause() {
    let reasons: &[Reason] = &[Reason::Constraint, Reason::Resources];
    let (cause, message) = cause(&with_rejected_nodes(&[reasons; 4]));
    assert_eq!(cause, Some(RuleId::NoNodeConstraint));
    assert_eq!(
        message,
        "web 0/9: no node meets node.labels.disk==ssd; also, on every node, resources are \
         insufficient"
    );
}

#[test]
fn engine_message_is_used_when_the_model_cannot_explain_the_rejection() {
    let port: &[Reason] = &[Reason::Port];
    let mut c = with_rejected_nodes(&[port; 4]);
    c.tasks.truncate(1);
    let (cause, message) = cause(&c);
    assert_eq!(cause, Some(RuleId::NoNodePort));
    assert!(message.ends_with("no suitable node (host-mode port already in use on 4 nodes)"));
}

fn set_gpus(node: &mut Node, n: u64) {
    node.generic = vec![("NVIDIA-GPU".into(), n)];
}

fn reserve_gpus(task: &mut Task, n: u64) {
    let spec = Arc::make_mut(&mut task.spec);
    spec.reserved.generic = vec![("NVIDIA-GPU".into(), n)];
}

#[test]
fn generic_resources_count_toward_capacity() {
    let mut c = cluster().manager("n1").node("n2").service("train", 1);
    set_gpus(&mut c.nodes[0], 2);
    set_gpus(&mut c.nodes[1], 4);
    reserve_gpus(&mut c.tasks[0], 3);
    c.tasks[0].node = Some(c.nodes[1].id.clone());
    let error = "no suitable node (insufficient resources on 2 nodes)";
    c = c.service("more", 1);
    c.tasks.pop();
    let mut c = c.task(1, TaskState::Pending, error, 60);
    let pending_task = c.tasks.last_mut().expect("a task");
    pending_task.node = None;
    reserve_gpus(pending_task, 3);
    let reported = all_problems(&c);
    let more =
        reported.iter().find(|p| p.object == "more").expect("the service should be reported");
    assert_eq!(more.cause, Some(RuleId::NoNodeResources));
    assert_eq!(
        more.message,
        "more 0/1: no node has 3 NVIDIA-GPU to reserve (best: n1 has 2 left of 2 NVIDIA-GPU)"
    );
    let evidence: Vec<&str> = more.evidence.iter().map(|e| &*e.text).collect();
    assert!(
        evidence
            .iter()
            .any(|e| e.starts_with("n2: ")
                && e.ends_with("1 NVIDIA-GPU free, short by 2 NVIDIA-GPU")),
        "{evidence:?}"
    );
    // Fully reserved generic resources are only advice.
    reserve_gpus(&mut c.tasks[0], 4);
    c.tasks.pop();
    c.services.pop();
    set_gpus(&mut c.nodes[0], 0);
    let reported = all_problems(&c);
    let full = reported
        .iter()
        .find(|p| p.rule == RuleId::CapacityFull)
        .expect("capacity-full should fire");
    assert_eq!(full.severity, Severity::Advice);
    assert!(full.message.starts_with("100% of NVIDIA-GPU (4 of 4) reserved"), "{}", full.message);
    let spare = reported
        .iter()
        .find(|p| p.rule == RuleId::CapacitySpare)
        .expect("capacity-spare should fire");
    assert!(spare.message.contains("4 NVIDIA-GPU reserved there)"), "{}", spare.message);
}

#[test]
fn resource_that_no_node_has_is_reported_as_absent() {
    let error = "no suitable node (insufficient resources on 2 nodes)";
    let with_pending_task = |c: Cluster| {
        let mut c = c.service("train", 1);
        c.tasks.pop();
        let mut c = c.task(1, TaskState::Pending, error, 60);
        let task = c.tasks.last_mut().expect("a task");
        task.node = None;
        reserve_gpus(task, 1);
        c
    };
    let c = with_pending_task(cluster().manager("n1").node("n2"));
    let reported = all_problems(&c);
    assert_eq!(reported[0].message, "train 0/1: no node has NVIDIA-GPU, but 1 is required");
    let evidence: Vec<&str> = reported[0].evidence.iter().map(|e| &*e.text).collect();
    assert!(evidence.contains(&"n1: has no NVIDIA-GPU"), "{evidence:?}");
    // The only node that has the resource is drained.
    let mut c = cluster().manager("n1").node("n2");
    set_gpus(&mut c.nodes[1], 2);
    c.nodes[1].availability = skep::cluster::Availability::Drain;
    let reported = all_problems(&with_pending_task(c));
    assert_eq!(
        reported[0].message,
        "train 0/1: no available node has NVIDIA-GPU, but 1 is required"
    );
}

#[test]
fn generic_resources_and_job_iterations_are_decoded() {
    let node = r#"[{"ID":"n","Description":{"Resources":{"NanoCPUs":2000000000,"GenericResources":[
        {"NamedResourceSpec":{"Kind":"NVIDIA-GPU","Value":"gpu0"}},
        {"NamedResourceSpec":{"Kind":"NVIDIA-GPU","Value":"gpu1"}},
        {"DiscreteResourceSpec":{"Kind":"SSD","Value":3}}]}}}]"#;
    let nodes = decode_nodes(node.as_bytes()).unwrap();
    let resources: Vec<(&str, u64)> = nodes[0].generic.iter().map(|(k, n)| (&**k, *n)).collect();
    assert_eq!(resources, [("NVIDIA-GPU", 2), ("SSD", 3)]);
    let template = r#"{"ContainerSpec":{"Image":"a:1","Mounts":[{"Type":"bind","Source":"/s","Target":"/t"}]},
        "Resources":{"Limits":{"MemoryBytes":64},"Reservations":{"GenericResources":[
        {"DiscreteResourceSpec":{"Kind":"NVIDIA-GPU","Value":2}}]}},
        "Placement":{"Constraints":["node.role==worker"],"MaxReplicas":2},"LogDriver":{"Name":"gelf"}}"#;
    let service = format!(
        r#"{{"ID":"s","Spec":{{"Name":"job","Mode":{{"ReplicatedJob":{{}}}},"TaskTemplate":{template}}},
        "JobStatus":{{"JobIteration":{{"Index":2}},"LastExecution":"2026-11-28T02:36:48Z"}}}}"#
    );
    let service: Service = decode_service(service.as_bytes()).unwrap();
    assert_eq!((service.job_iteration, &*service.reserved.generic[0].0), (2, "NVIDIA-GPU"));
    let task = format!(
        r#"[{{"ID":"t","Spec":{template},"JobIteration":{{"Index":2}},"DesiredState":"complete","Status":{{"State":"pending"}}}}]"#
    );
    let mut reader = TaskReader::default();
    let tasks = reader.feed(task.as_bytes()).unwrap();
    let spec = &tasks[0].spec;
    assert_eq!((tasks[0].job_iteration, tasks[0].is_wanted()), (2, true));
    assert_eq!((&spec.reserved, &spec.limits), (&service.reserved, &service.limits));
    assert_eq!((&spec.constraints, spec.max_per_node), (&service.constraints, 2));
    assert_eq!((&spec.mounts, &spec.log_driver), (&service.mounts, &service.log_driver));
    assert_eq!(spec.template, service.template);
}

/// Builds a job with two completions whose first run has finished.
fn job() -> Cluster {
    let mut c = cluster().manager("n1").node("n2").service("nightly", 2);
    c.last().mode = Mode::ReplicatedJob { concurrent: 2, total: 2 };
    for task in &mut c.tasks {
        task.state = TaskState::Complete;
        task.desired = TaskState::Complete;
    }
    c
}

#[test]
fn job_progress_counts_only_the_latest_run() {
    let mut c = job();
    let store = c.store();
    let missing = store.service_progress(&c.services[0]);
    assert_eq!((missing.running, missing.desired, missing.job), (0, 0, Some((2, 2))));
    assert!(all_problems(&c).iter().all(|p| p.severity == Severity::Advice));
    // The job is run again, and this run fails.
    c.last().job_iteration = 1;
    let mut c = c.task(1, TaskState::Running, "", 3);
    c.tasks.last_mut().unwrap().desired = TaskState::Complete;
    let missing = c.store().service_progress(&c.services[0]);
    assert_eq!((missing.running, missing.desired, missing.job), (1, 2, Some((0, 2))));
    assert!(
        all_problems(&c).iter().all(|p| p.severity == Severity::Advice),
        "the run has just started"
    );
    let c = c.task(2, TaskState::Failed, "task: non-zero exit (5)", 4);
    let reported = all_problems(&c);
    assert_eq!((reported[0].rule, reported[0].cause), (RuleId::JobFailed, Some(RuleId::ExitCode)));
    assert!(
        reported[0].message.starts_with("job nightly 0 of 2 done: 1 failed task"),
        "{}",
        reported[0].message
    );
}

#[test]
fn global_job_desires_only_its_unfinished_tasks() {
    let mut c = job();
    c.last().mode = Mode::GlobalJob;
    let mut c = c.task(0, TaskState::Pending, "", 4);
    c.tasks.last_mut().unwrap().desired = TaskState::Complete;
    let missing = c.store().service_progress(&c.services[0]);
    assert_eq!((missing.desired, missing.job), (1, Some((2, 3))));
}

#[test]
fn failed_task_is_explained_by_its_own_spec() {
    let rolled_back = |err: &str, state: TaskState| {
        let mut c = cluster().manager("n1").node("n2").service("web", 1);
        c.tasks.clear();
        c = c.task(1, state, err, 20).task(1, TaskState::Running, "", 10);
        c = c.update(
            UpdateState::RollbackCompleted,
            "update rolled back due to failure or early termination of task x",
        );
        let spec = Arc::make_mut(&mut c.tasks[0].spec);
        spec.template = 2;
        spec.image = "shop/api:1.9@sha256:99".into();
        spec.limits.memory = 8 << 20;
        c
    };
    let message_for = |c: &Cluster| all_problems(c)[0].message.clone();
    for (err, expected) in [
        ("No such image: shop/api:1.9", "image shop/api:1.9 not found"),
        ("pull access denied for shop/api", "denied access to shop/api:1.9 on n1"),
        ("no matching manifest for linux/arm64", "image shop/api:1.9 has the wrong platform for"),
    ] {
        let message = message_for(&rolled_back(err, TaskState::Rejected));
        assert!(message.contains(expected), "{message}");
    }
    let message = message_for(&rolled_back("task: non-zero exit (137)", TaskState::Failed));
    assert!(
        message.ends_with(
            "update rolled back: killed (exit 137), possibly at its memory limit of 8 MiB"
        ),
        "{message}"
    );
    // The task's memory limit counts, even if the service's limit was since removed or added.
    let mut c = rolled_back("task: non-zero exit (137)", TaskState::Failed);
    c.last().limits = Resources::default();
    assert_eq!(all_problems(&c)[0].cause, Some(RuleId::OomKilled));
    c.last().limits.memory = 1 << 30;
    Arc::make_mut(&mut c.tasks[0].spec).limits = Resources::default();
    assert_eq!(all_problems(&c)[0].cause, Some(RuleId::Killed));
}

/// Returns the problem for a service whose tasks failed with `err`, after a node has reported `end`
/// for one of the containers.
fn problem_with_exit_details(err: &str, limit: u64, end: &ContainerExit) -> Problem {
    let mut c = cluster().manager("m1").node("n2").service("web", 2);
    c.tasks.clear();
    c.last().limits.memory = limit;
    for task in 1..=2 {
        c = c.task(task, TaskState::Failed, err, 20);
    }
    for task in &mut c.tasks {
        Arc::make_mut(&mut task.spec).limits.memory = limit;
    }
    let mut store = c.store();
    store.apply(Delta::Evidence(Reading::ContainerExited(TaskId::from("gone"), end.clone())), NOW);
    assert!(
        store.container_exit(&TaskId::from("gone")).is_none(),
        "unknown tasks should be ignored"
    );
    let before = problems(&store, NOW, &Thresholds::default());
    // Exit details for the oldest task are enough, even if the newest task has none yet.
    store.apply(Delta::Evidence(Reading::ContainerExited(c.tasks[0].id.clone(), end.clone())), NOW);
    let after = problems(&store, NOW, &Thresholds::default());
    assert_eq!(before.len(), after.len(), "exit details should not add or remove problems");
    assert_eq!(before[0].key(), after[0].key(), "exit details should not change the key");
    Problem::clone(&after[0])
}

#[test]
fn container_exit_details_are_added_to_the_finding() {
    let killed = "task: non-zero exit (137)";
    let oom = ContainerExit { out_of_memory: true, ..ContainerExit::default() };
    let reported = problem_with_exit_details(killed, 8 << 20, &oom);
    assert!(
        reported.message.contains("out of memory at its limit of 8 MiB, 2 failures"),
        "{reported:?}"
    );
    assert!(reported.evidence.iter().any(|e| e.text.contains("OOM-killed")), "{reported:?}");
    let reported = problem_with_exit_details(killed, 0, &oom);
    assert!(reported.message.contains("out of memory with no memory limit set"), "{reported:?}");
    let reported = problem_with_exit_details(killed, 8 << 20, &ContainerExit::default());
    assert!(
        reported.message.contains("possibly at its memory limit"),
        "OOM kills can go unreported: {reported:?}"
    );
    let unhealthy = "task: non-zero exit (137): dockerexec: unhealthy container";
    let check = ContainerExit {
        health_output: skep::cluster::logs::mask_credentials("db unreachable"),
        ..ContainerExit::default()
    };
    let reported = problem_with_exit_details(unhealthy, 0, &check);
    assert!(reported.message.contains("2 failures; check output: db unreachable"), "{reported:?}");
    let error = ContainerExit { error: "no device".into(), ..ContainerExit::default() };
    let reported = problem_with_exit_details("task: non-zero exit (3)", 0, &error);
    assert!(
        reported.evidence.iter().any(|e| e.text.ends_with("engine error: no device")),
        "{reported:?}"
    );
}

/// Exit details arrive a moment after each crash, and the message must not flicker in between.
#[test]
fn earlier_exit_details_explain_why_the_newest_task_was_killed() {
    let killed = "task: non-zero exit (137)";
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    for age in [305, 245, 185, 125, 65, 5] {
        c = c.task(1, TaskState::Failed, killed, age);
    }
    for task in &mut c.tasks {
        Arc::make_mut(&mut task.spec).limits.memory = 8 << 20;
    }
    let mut store = c.store();
    let oom = ContainerExit { out_of_memory: true, ..ContainerExit::default() };
    store.apply(Delta::Evidence(Reading::ContainerExited(c.tasks[0].id.clone(), oom)), NOW);
    let reported = problems(&store, NOW, &Thresholds::default());
    assert!(reported[0].message.contains("out of memory at its limit"), "{reported:?}");
}

/// Each task of a global service is bound to one node, and the engine words its error differently.
#[test]
fn global_service_port_conflict_names_the_service_using_the_port() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("proxy", 1);
    c = c.port(9100);
    c.last().ports[0].mode = PublishMode::Host;
    let node = c.tasks[0].node.clone();
    c = c.service("web", 3).port(9100);
    (c.last().ports[0].mode, c.last().mode) = (PublishMode::Host, Mode::Global);
    for task in &mut c.tasks[1..] {
        task.slot = 0;
    }
    let pending_index = c.tasks[1..].iter().position(|task| task.node == node).unwrap() + 1;
    let task = &mut c.tasks[pending_index];
    task.state = TaskState::Pending;
    task.err = "host-mode port already in use on 1 node".into();
    let (cause, message) = cause(&c);
    assert_eq!(cause, Some(RuleId::NoNodePort), "{message}");
    assert!(message.contains("host port 9100 is in use by proxy on "), "{message}");
}

/// A task that ran for a while means that the service was up, regardless of earlier failures.
#[test]
fn outage_starts_at_the_last_failure_if_that_task_ran_for_a_while() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("cache", 1);
    c.tasks.clear();
    c.last().updated = Some(ago(420));
    for age in [500, 495, 490] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 77;
    }
    c = c.task(1, TaskState::Failed, "task: non-zero exit (137)", 5);
    c.tasks.last_mut().unwrap().created = Some(ago(420));
    let problem = all_problems(&c).remove(0);
    assert_eq!(
        (problem.rule, problem.since.exact()),
        (RuleId::ServiceDown, Some(ago(5))),
        "{problem:?}"
    );
}

/// A misbehaving engine may omit the creation time.
#[test]
fn failed_tasks_without_a_creation_time_are_still_diagnosed() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    for age in [20, 10] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
        c.tasks.last_mut().unwrap().created = None;
    }
    assert_eq!(cause(&c).0, Some(RuleId::ExitCode));
}

#[test]
fn failed_health_check_is_recognized_if_the_engine_appends_another_error() {
    let mut task =
        crate::cluster_fixture::cluster().manager("m1").service("web", 1).tasks.remove(0);
    task.state = skep::cluster::TaskState::Failed;
    task.err = "task: non-zero exit (2): dockerexec: unhealthy container shutdown failed: error \
                while removing network: unknown network shop_default"
        .into();
    assert!(task.needs_exit_details());
    assert!(!task.exited_with_error());
}
