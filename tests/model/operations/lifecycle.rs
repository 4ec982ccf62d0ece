//! Tests the life cycle of an operation without a front end: when it refuses, when it asks again,
//! and what counts as done.

use std::time::Duration;

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{Phase, PlanStatus, PlanTracker},
        plan::{
            ApprovalError, Change, ConfirmMode, Confirmation, Content, ContentAction, ContentKind,
            ContentRequest, ContentSource, Document, NodeChange, Outcome, Refusal, ScaleTo,
            StackGoal, Step, Target,
        },
    },
    cluster::{
        Availability, Mode, RemainingTask, StackRemains, Store, TaskState, grant::ClusterNo,
    },
    commands::write_grant,
    session::{
        StackRequest,
        lifecycle::{
            Adjustment, Attendance, ChangeRequest, Operation, OperationError, Proposal, Read,
            Reading, Revision, Scope, State, TargetResult,
        },
    },
};

use super::rotation::rotate;
use crate::cluster_fixture::{Cluster, NOW, cluster};

fn spec(name: &str, mode: &Mode) -> Value {
    let mode = match mode {
        Mode::Replicated(replicas) => json!({ "Replicated": { "Replicas": replicas } }),
        _ => json!({ "Global": {} }),
    };
    json!({ "Name": name, "TaskTemplate": { "ContainerSpec": { "Image": "api:1" } }, "Mode": mode })
}

/// Gives each service of `swarm` a spec, so that its document can be read.
fn with_specs(mut swarm: Cluster) -> Cluster {
    for service in &mut swarm.services {
        service.spec = spec(&service.name, &service.mode).to_string().into();
    }
    swarm
}

fn shop() -> Cluster {
    let nodes = cluster().manager("m1").node("n2").node("n3");
    with_specs(nodes.service("shop_api", 2).service("shop_web", 2).service("shop_worker", 2))
}

fn service(name: &str) -> Target {
    Target::Service(format!("id-of-{name}").as_str().into())
}

fn document(target: &Target, store: &Store) -> Document {
    let (name, version, spec) = match target {
        Target::Service(id) => {
            let service = store.service(id).unwrap();
            (
                service.name.to_string(),
                service.version,
                serde_json::from_str(&service.spec).unwrap(),
            )
        }
        Target::Node(id) => {
            let spec = json!({ "Availability": "active", "Role": "worker" });
            (store.node(id).unwrap().hostname.to_string(), 1, spec)
        }
        other => panic!("unexpected target {other:?}"),
    };
    Document { target: target.clone(), name, version, spec, previous: None }
}

/// Edits the spec of the service at `index`, as another writer would.
fn edit(swarm: &mut Cluster, index: usize, change: impl FnOnce(&mut Value)) {
    let service = &mut swarm.services[index];
    let mut spec: Value = serde_json::from_str(&service.spec).unwrap();
    change(&mut spec);
    service.previous = Some(std::mem::replace(&mut service.spec, spec.to_string().into()));
    service.version += 1_000;
}

fn relabel(spec: &mut Value) {
    spec["Labels"] = json!({ "ci": "1" });
}

/// Answers every read of `operation` from `swarm`.
fn serve(operation: &mut Operation, swarm: &Cluster) {
    let store = swarm.store();
    while let State::Reading(read) = operation.state().clone() {
        let reading = match read {
            Read::Cluster => Reading::Cluster,
            Read::NodeFacts(_) => Reading::NodeFacts,
            Read::Documents(targets) => {
                Reading::Documents(targets.iter().map(|target| document(target, &store)).collect())
            }
            Read::Recording(StackRequest::Content(request)) => {
                let secrets = [request.name.as_str()];
                let users = store.services().filter(|service| !service.secrets.is_empty());
                let users = Vec::from_iter(users.map(|service| (&*service.name, &secrets[..])));
                Reading::Recording(rotate(&request.name, &users).into())
            }
            other => panic!("unexpected read {other:?}"),
        };
        operation.provide(reading, (&store).into());
    }
}

fn start(scope: Scope, change: Change, attendance: Attendance, swarm: &Cluster) -> Operation {
    let request = ChangeRequest::new(scope, change).into();
    let mut operation = Operation::new(ClusterNo(0), request, attendance, (&swarm.store()).into());
    serve(&mut operation, swarm);
    operation
}

fn named(names: &[&str]) -> Scope {
    Scope::Targets(names.iter().map(|name| service(name)).collect())
}

fn scale_to(replicas: u64) -> Change {
    Change::Scale(ScaleTo::Exactly(replicas))
}

/// Confirms the plan that is shown, while the cluster is in the state `swarm`.
fn confirm(operation: &mut Operation, swarm: &Cluster) {
    let answer = match operation.outline(&swarm.store(), "").unwrap().confirm.unwrap() {
        ConfirmMode::Yes => Confirmation::Yes,
        ConfirmMode::Type(name) => Confirmation::Typed(name),
    };
    operation.confirm(&write_grant(ClusterNo(0), false, false).unwrap(), &answer).unwrap();
    serve(operation, swarm);
}

fn steps(operation: &Operation) -> Vec<Step> {
    operation.proposal().map(Proposal::steps).unwrap()
}

fn is_approved(operation: &Operation) -> bool {
    matches!(operation.state(), State::Approved)
}

fn applied() -> Outcome {
    Outcome::Applied { version: 5_000, warnings: Vec::new() }
}

#[test]
fn named_service_that_cannot_be_scaled_blocks_the_others_but_a_member_of_a_stack_is_skipped() {
    let mut swarm = shop();
    swarm.services[0].mode = Mode::Global;
    let swarm = with_specs(swarm);

    let mut blocked =
        start(named(&["shop_api", "shop_web"]), scale_to(3), Attendance::Attended, &swarm);
    let State::Failed(OperationError::Refused(refused)) = blocked.state() else { panic!() };
    assert_eq!(Vec::from_iter(refused.iter().map(|r| &r.reason)), [&Refusal::NotScalable]);
    let grant = write_grant(ClusterNo(0), false, false).unwrap();
    assert_eq!(blocked.confirm(&grant, &Confirmation::Yes), Err(ApprovalError::NotApplicable));
    let Some(Proposal::Change(plan)) = blocked.proposal().cloned() else { panic!() };
    assert_eq!(plan.approve(&grant, &Confirmation::Yes).err(), Some(ApprovalError::NotApplicable));

    let mut whole =
        start(Scope::Stacks(vec!["shop".into()]), scale_to(3), Attendance::Attended, &swarm);
    confirm(&mut whole, &swarm);
    assert_eq!(whole.take_writes(&swarm.store()).unwrap().steps.len(), 2);
    let [skipped] = whole.outcomes() else { panic!("{:?}", whole.outcomes()) };
    assert!(matches!(skipped.result, TargetResult::Refused(_)) && !skipped.is_failure());
}

#[test]
fn named_service_that_cannot_be_started_is_a_failure_even_if_another_is_running() {
    let nodes = cluster().manager("m1");
    let swarm = with_specs(nodes.service("shop_api", 0).service("shop_web", 2));
    let operation =
        start(named(&["shop_api", "shop_web"]), Change::Start, Attendance::Unattended, &swarm);

    let State::Failed(OperationError::Refused(reasons)) = operation.state() else {
        panic!("{:?}", operation.state())
    };
    assert!(reasons.iter().any(|reason| reason.to_string().contains("shop_api")), "{reasons:?}");
}

#[test]
fn all_conflicts_of_one_plan_are_offered_again_together_unless_unattended() {
    let names = ["shop_api", "shop_web", "shop_worker"];
    for attendance in [Attendance::Attended, Attendance::Unattended] {
        let mut swarm = shop();
        let mut operation = start(named(&names), scale_to(3), attendance, &swarm);
        confirm(&mut operation, &swarm);
        operation.take_writes(&swarm.store()).unwrap();

        for index in [0, 1] {
            edit(&mut swarm, index, relabel);
            let target = service(names[index]);
            let conflict = Outcome::Conflict(document(&target, &swarm.store()).into());
            operation.record_outcome(&target, &conflict);
        }
        operation.record_outcome(&service("shop_worker"), &applied());
        serve(&mut operation, &swarm);
        let failed = operation.outcomes().iter().filter(|outcome| outcome.is_failure());
        assert_eq!(Vec::from_iter(failed.map(|outcome| &*outcome.name)), names[..2]);
        if attendance == Attendance::Unattended {
            assert!(matches!(operation.state(), State::Finished));
            continue;
        }

        assert_eq!(Vec::from_iter(steps(&operation).into_iter().map(|step| step.name)), names[..2]);
        confirm(&mut operation, &swarm);
        for step in operation.take_writes(&swarm.store()).unwrap().steps {
            assert_eq!(step.after["Labels"]["ci"], "1");
            operation.record_outcome(&step.target, &applied());
        }
        let results = Vec::from_iter(operation.outcomes().iter().map(|outcome| &outcome.result));
        assert_eq!(results, [&TargetResult::Applied; 3]);
    }
}

#[test]
fn target_that_changes_before_the_confirmation_is_planned_again_with_the_same_choices() {
    let mut swarm = shop();
    let mut operation = start(named(&["shop_api"]), Change::Force, Attendance::Attended, &swarm);
    let toggle = Adjustment::ToggleCanary(Duration::from_secs(60));
    operation.adjust(toggle, (&swarm.store()).into()).unwrap();

    edit(&mut swarm, 0, relabel);
    confirm(&mut operation, &swarm);
    assert_eq!(operation.revision(), Some(&Revision::Changed(vec!["shop_api".into()])));
    assert!(operation.take_writes(&swarm.store()).unwrap().approval.is_none());
    assert!(steps(&operation)[0].change.is_canary());

    operation.adjust(toggle, (&swarm.store()).into()).unwrap();
    assert!(steps(&operation)[0].after.get("UpdateConfig").is_none());
    confirm(&mut operation, &swarm);
    assert!(is_approved(&operation));
}

#[test]
fn service_that_joins_a_stack_before_the_confirmation_is_shown_before_it_is_stopped() {
    let whole = Scope::Stacks(vec!["shop".into()]);
    let mut operation = start(whole, Change::Stop, Attendance::Unattended, &shop());

    confirm(&mut operation, &with_specs(shop().service("shop_mail", 1)));
    assert!(matches!(operation.state(), State::Reviewing));
    assert_eq!(steps(&operation).len(), 4);
}

/// Returns a Swarm whose only service has one slot on `n2`. Its last task has exited `exited`
/// seconds ago, and the next one is in `state`.
fn restarting(state: TaskState, exited: i64) -> Cluster {
    let mut swarm = cluster().manager("m1").node("n2").service("worker", 0);
    swarm.last().mode = Mode::Replicated(1);
    swarm =
        swarm.task(1, TaskState::Failed, "task: non-zero exit (1)", exited).task(1, state, "", 1);
    let node = swarm.nodes[1].id.clone();
    swarm.tasks.iter_mut().for_each(|task| task.node = Some(node.clone()));
    with_specs(swarm)
}

fn drain_n2(swarm: &Cluster) -> (Scope, Change) {
    let scope = Scope::Targets(vec![swarm.nodes[1].id.clone().into()]);
    (scope, Change::Node(NodeChange::Availability(Availability::Drain)))
}

#[test]
fn crash_loop_never_asks_again_but_a_task_that_has_finally_started_does() {
    let mut requests = vec![drain_n2(&restarting(TaskState::Ready, 2))];
    for change in [Change::Force, Change::Stop, Change::Remove, scale_to(0)] {
        requests.push((named(&["worker"]), change));
    }

    for (scope, change) in requests {
        for (exited, is_churn) in [(2, true), (3_600, false)] {
            let down = restarting(TaskState::Ready, exited);
            let up = restarting(TaskState::Running, exited);
            let mut operation = start(scope.clone(), change.clone(), Attendance::Attended, &down);

            let is_replaced = operation.clone().refresh((&up.store()).into());
            confirm(&mut operation, &up);
            assert_eq!(
                [!is_replaced, is_approved(&operation)],
                [is_churn; 2],
                "{change:?} {exited}"
            );
        }
    }
}

#[test]
fn restarts_excuse_neither_a_risk_to_data_nor_a_lost_node() {
    let mut elsewhere = restarting(TaskState::Running, 2);
    elsewhere.last().mounts[0].driver = "local".into();
    let landed = elsewhere.clone();
    let manager = elsewhere.nodes[0].id.clone();
    elsewhere.tasks.iter_mut().for_each(|task| task.node = Some(manager.clone()));

    let stateless = restarting(TaskState::Running, 2);
    let mut last_node = stateless.clone();
    last_node.nodes[0].availability = Availability::Drain;

    for (shown, later) in [(elsewhere, landed), (stateless, last_node)] {
        let (scope, change) = drain_n2(&shown);
        let mut operation = start(scope, change, Attendance::Attended, &shown);
        confirm(&mut operation, &later);
        assert_eq!(operation.revision(), Some(&Revision::Outdated));
        assert!(matches!(operation.state(), State::Reviewing));
    }
}

#[test]
fn deploy_is_done_only_if_its_unwritten_services_keep_their_specs_apart_from_the_replicas() {
    let rescale: fn(&mut Value) = |spec| spec["Mode"]["Replicated"]["Replicas"] = 7.into();
    let release: fn(&mut Value) =
        |spec| spec["TaskTemplate"]["ContainerSpec"]["Image"] = "api:2".into();
    for (other_write, is_done) in [(rescale, true), (release, false), (relabel, false)] {
        let mut swarm = shop();
        let unchanged = Step::unchanged(&document(&service("shop_web"), &swarm.store()));
        let goal = StackGoal::Deployed(vec![unchanged]);
        let mut tracker = PlanTracker::new("deploy".into(), Vec::new(), NOW).with_goal(Some(goal));
        assert_eq!(tracker.status(), PlanStatus::Converging, "nothing has been observed yet");

        edit(&mut swarm, 1, other_write);
        tracker.update(&swarm.store(), NOW);
        let expected = if is_done { PlanStatus::Converged } else { PlanStatus::Failed };
        assert_eq!(tracker.status(), expected);
        assert_eq!(
            tracker.services.iter().any(|s| matches!(s.phase, Phase::Superseded(_))),
            !is_done
        );
    }
}

/// Returns the tracker of a removal of the stack `shop`, once `shop_web` has been removed.
fn removal() -> PlanTracker {
    let unchanged = Step::unchanged(&document(&service("shop_web"), &shop().store()));
    let step = Step { change: Change::Remove, after: Value::Null, ..unchanged };
    let goal = StackGoal::Removed("shop".into());
    let mut tracker = PlanTracker::new("remove".into(), vec![step], NOW).with_goal(Some(goal));
    assert_eq!(tracker.take_due_read(NOW), None, "the write comes first");
    tracker.record_outcome(&service("shop_web"), applied());
    assert_eq!(tracker.take_due_read(NOW).as_deref(), Some("shop"));
    tracker
}

fn remains(tasks: &[(&str, Option<&str>)]) -> StackRemains {
    let task = |(name, node): &(&str, Option<&str>)| RemainingTask {
        service: format!("id-of-{name}").as_str().into(),
        down_node: node.map(str::to_owned),
    };
    StackRemains { services: Vec::new(), tasks: tasks.iter().map(task).collect() }
}

#[test]
fn removal_waits_only_for_its_own_tasks_on_nodes_that_are_up() {
    let mut tracker = removal();
    tracker.record_remains(Ok(remains(&[("shop_web", None), ("shop_web", Some("n3"))])));
    assert_eq!((tracker.status(), tracker.removal.stopping), (PlanStatus::Converging, 1));

    tracker.record_remains(Ok(remains(&[("shop_other", None), ("shop_web", Some("n3"))])));
    assert_eq!(tracker.status(), PlanStatus::Converged);
    assert!(tracker.removal.note.unwrap().contains("shop_web on n3"));
}

#[test]
fn removal_fails_if_the_stack_has_other_services_or_cannot_be_read_for_long() {
    let mut redeployed = removal();
    let services = vec![("new-id".into(), "shop_web".to_owned())];
    redeployed.record_remains(Ok(StackRemains { services, ..remains(&[]) }));
    assert!(redeployed.has_failed() && redeployed.is_finished());

    let mut unreadable = removal();
    unreadable.record_remains(Err("no leader".into()));
    assert_eq!(unreadable.status(), PlanStatus::Converging);
    unreadable.take_due_read(NOW.saturating_add(Duration::from_secs(60))).unwrap();
    unreadable.record_remains(Err("no leader".into()));
    assert!(unreadable.has_failed());
}

#[test]
fn service_that_starts_using_a_secret_before_the_confirmation_is_part_of_its_rotation() {
    let request = StackRequest::Content(ContentRequest {
        action: ContentAction::Rotate,
        kind: ContentKind::Secret,
        name: "pw".into(),
        source: ContentSource::Inline(Content(b"new".into())),
    });
    let before = cluster().manager("m1").service("api", 1);
    let situation = &before.store();
    let mut operation =
        Operation::new(ClusterNo(0), request.into(), Attendance::Attended, situation.into());
    serve(&mut operation, &before);

    let after = before.service("late", 1);
    confirm(&mut operation, &after);
    assert_eq!(operation.revision(), Some(&Revision::Changed(vec!["late".into()])));
    assert!(steps(&operation).iter().any(|step| step.name == "late"));
}
