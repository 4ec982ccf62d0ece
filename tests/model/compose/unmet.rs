//! Tests for what a deploy or a rotation must leave alone: runs, volumes and initial passwords.

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{Purpose, Recording, StackPlan, WarningId, WriteTarget},
        spec::StackObject,
    },
    cluster::{
        Delta, Mode, RestartCondition, STACK_LABEL, TaskState,
        grant::ClusterNo,
        hosts::{NodeContents, NodeFacts},
    },
};

use super::stacks::{plan, recording, sent_spec, stored, swarm, write};
use crate::cluster_fixture::{NOW, cluster};

fn cron_spec(replicas: u64, secret: &str) -> Value {
    let secret = json!({ "SecretID": secret, "SecretName": secret, "File": { "Name": "pw" } });
    json!({
        "Name": "shop_web",
        "Labels": { "swarm.cronjob.enable": "true" },
        "TaskTemplate": {
            "ContainerSpec": { "Image": "web:1", "Secrets": [secret] },
            "RestartPolicy": { "Condition": "none" } },
        "Mode": { "Replicated": { "Replicas": replicas } },
    })
}

/// Plans `recording` for a swarm-cronjob service whose last task is in `state`.
fn plan_cron(recording: &Recording, mode: Mode, state: TaskState) -> StackPlan {
    let mut c = cluster().manager("m1").service("shop_web", 0);
    c.last().mode = mode;
    c.last().restart.condition = RestartCondition::None;
    c.last().labels = vec![("swarm.cronjob.enable".into(), "true".into())];
    StackPlan::new(ClusterNo(0), recording, &c.task(1, state, "", 100).store())
}

fn written_replicas(plan: &StackPlan) -> Vec<u64> {
    let replicas = |spec: &Value| spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap();
    plan.steps().iter().map(|step| replicas(&step.after)).collect()
}

#[test]
fn deploy_leaves_a_scheduled_run_alone_unless_its_tasks_change() {
    let deploy = |spec: Value, replicas: u64, state| {
        plan_cron(&recording(spec, cron_spec(replicas, "pw")), Mode::Replicated(replicas), state)
    };
    for state in [TaskState::Running, TaskState::Complete, TaskState::Failed] {
        let unchanged = deploy(cron_spec(0, "pw"), 1, state.clone());
        assert!(!unchanged.has_differences() && unchanged.unconverged().is_empty(), "{state:?}");
    }

    let mut rescheduled = cron_spec(0, "pw");
    rescheduled["Labels"]["swarm.cronjob.schedule"] = "0 4 * * *".into();
    assert_eq!(written_replicas(&deploy(rescheduled, 1, TaskState::Running)), [1]);
    assert_eq!(written_replicas(&deploy(cron_spec(0, "other"), 1, TaskState::Complete)), [0]);
    let scaled_by_hand = deploy(cron_spec(0, "pw"), 5, TaskState::Complete);
    assert_eq!(written_replicas(&scaled_by_hand), [0]);
}

#[test]
fn rotation_updates_a_scheduled_service_without_a_run_or_is_incomplete() {
    let rotate = |current: &str, mode, state| {
        let mut rotation = recording(cron_spec(1, "new"), cron_spec(1, current));
        rotation.purpose = Purpose::Content;
        let plan = plan_cron(&rotation, mode, state);
        (written_replicas(&plan), plan.unmet().count())
    };
    assert_eq!(rotate("old", Mode::Replicated(1), TaskState::Complete), (vec![0], 0));
    assert_eq!(rotate("old", Mode::Replicated(1), TaskState::Running), (vec![], 1));
    assert_eq!(rotate("old", Mode::Global, TaskState::Complete), (vec![], 1));
    assert_eq!(rotate("new", Mode::Replicated(1), TaskState::Running), (vec![], 0));
}

fn with_volume(mut spec: Value, device: &str) -> Value {
    let config = json!({ "Options": { "device": device } });
    let options = json!({ "Labels": { STACK_LABEL: "shop" }, "DriverConfig": config });
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{ "Type": "volume", "Source": "data", "Target": "/d", "VolumeOptions": options }]);
    spec
}

#[test]
fn volume_options_are_unmet_while_a_node_may_have_the_old_volume() {
    // `on_nodes` is `None` if the nodes can't be read, and empty if they lack the volume.
    let deploy = |current: &str, on_nodes: Option<&str>| {
        let mut store = swarm().store();
        let mut facts = NodeFacts::default();
        for (node, device) in store.nodes().filter_map(|node| Some((node, on_nodes?))) {
            let mut contents = NodeContents::default();
            if !device.is_empty() {
                let options = [("device".to_owned(), device.to_owned())].into();
                let copy = skep::cluster::volumes::VolumeCopy { options, ..Default::default() };
                contents.volumes.insert("data".into(), copy);
            }
            facts.nodes.insert(node.id.clone(), contents);
        }
        store.apply(Delta::NodeFacts(facts.into()), NOW);

        let deploy = recording(with_volume(sent_spec(), "/new"), with_volume(stored(), current));
        let plan = StackPlan::new(ClusterNo(0), &deploy, &store);
        (plan.steps().len(), plan.unmet().count())
    };
    assert_eq!(deploy("/old", None), (0, 1));
    assert_eq!(deploy("/old", Some("/old")), (0, 1));
    assert_eq!(deploy("/new", Some("/old")), (0, 1), "Docker has deployed the new options");
    assert_eq!(deploy("/old", Some("")), (1, 0));
    assert_eq!(deploy("/new", Some("/new")), (0, 0));
    assert_eq!(deploy("/new", None), (0, 0));
}

#[test]
fn template_driver_of_an_existing_config_is_unmet() {
    let current = json!({ "Name": "cfg", "Data": "eA==" });
    let mut templated = current.clone();
    templated["Templating"] = json!({ "Name": "golang" });

    let target = WriteTarget::Existing { id: "c1".into(), version: 1 };
    let writes = vec![write(StackObject::Config, target, templated)];
    let mut deploy = Recording { writes, ..Recording::default() };
    deploy.known_objects.insert(StackObject::Config, json!({ "ID": "c1", "Spec": current }));
    let plan = plan(&deploy);
    assert!(plan.steps().is_empty());
    assert_eq!(plan.unmet().next().unwrap().id, WarningId::ImmutableObjectKept);
}

#[test]
fn new_secret_for_the_initial_password_of_a_database_is_a_warning() {
    let warns = |variables: &[&str]| {
        let [new, old] = [(sent_spec(), "new"), (stored(), "old")].map(|(mut spec, secret)| {
            let container = &mut spec["TaskTemplate"]["ContainerSpec"];
            container["Env"] = json!(variables);
            container["Secrets"] = json!([{ "SecretID": secret, "File": { "Name": "pw" } }]);
            spec
        });
        let warnings = plan(&recording(new, old)).changes.remove(0).warnings;
        warnings.iter().any(|warning| warning.id == WarningId::KeepsInitialPassword)
    };
    assert!(warns(&["POSTGRES_PASSWORD_FILE=/run/secrets/pw"]));
    assert!(warns(&["MARIADB_ROOT_PASSWORD_FILE=/run/secrets/pw", "MARIADB_ROOT_HOST=%"]));
    assert!(!warns(&["POSTGRES_PASSWORD_FILE=/run/secrets/other"]));
    assert!(!warns(&["POSTGRES_PASSWORD_FILE=/run/secrets/pw", "POSTGRES_HOST=db"]));
    assert!(!warns(&["DB_PASSWORD_FILE=/run/secrets/pw"]));
}
