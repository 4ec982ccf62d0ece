//! The verdict, the table and the warnings of plans that have many services with long names.

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{
            KnownObjects, RecordedWrite, Recording, StackPlan, Warning, WarningId, WriteTarget,
        },
        spec::StackObject,
    },
    cluster::grant::ClusterNo,
    commands::plan_text,
};

use crate::{
    cluster_fixture::Cluster,
    driver::Driver,
    realistic_fixture::healthy,
    stacks::{object_json, record},
};

const STACK: &str = "freightline_production";
/// Each service of the stack, its replicas, and whether it uses the rotated secret.
const SERVICES: [(&str, u64, bool); 9] = [
    ("api-gateway", 3, true),
    ("billing-reconciliation-worker", 2, true),
    ("billing-reconciliation-scheduler", 1, false),
    ("customs-declarations", 2, false),
    ("postgres", 1, false),
    ("rabbitmq", 1, true),
    ("route-optimizer", 4, false),
    ("shipment-tracking-ingest", 1, false),
    ("web", 3, false),
];

/// Returns the cluster without its routes, which the specs of the deploy don't have.
fn swarm() -> Cluster {
    let mut swarm = healthy();
    swarm.services.iter_mut().for_each(|service| service.labels.clear());
    swarm
}

fn spec(name: &str, replicas: u64, tag: &str, secret: Option<&str>) -> Value {
    let secrets = Vec::from_iter(secret.map(|secret| {
        let name = format!("{STACK}_{secret}");
        json!({ "SecretID": name, "SecretName": name, "File": { "Name": "mq_password" } })
    }));
    json!({
        "Name": name, "Labels": { "com.docker.stack.namespace": STACK },
        "TaskTemplate": { "ContainerSpec": { "Image": format!("app:{tag}"), "Secrets": secrets } },
        "Mode": { "Replicated": { "Replicas": replicas } },
    })
}

/// Returns a deploy that updates all nine services and undoes a rotation in three of them.
fn deploy(warnings: Vec<Warning>) -> Recording {
    let mut known_objects = KnownObjects::default();
    let secret = json!({ "Name": format!("{STACK}_mq_password") });
    known_objects.insert(StackObject::Secret, object_json("secret", secret.clone()));
    let existing = |name: &str| WriteTarget::Existing { id: format!("id-of-{name}"), version: 7 };
    let write = |kind, target, body| RecordedWrite { kind, target, body, credentials: None };
    let mut writes = vec![write(StackObject::Secret, existing("secret"), secret)];

    for (own, replicas, has_secret) in SERVICES {
        let name = format!("{STACK}_{own}");
        let before = spec(&name, replicas, "1", has_secret.then_some("mq_password-0a1b2c3d"));
        let tag = if has_secret { "1" } else { "2" };
        let after = spec(&name, replicas, tag, has_secret.then_some("mq_password"));
        known_objects.insert(StackObject::Service, object_json(&name, before));
        writes.push(write(StackObject::Service, existing(&name), after));
    }
    let command = format!("docker stack deploy --compose-file compose.yml -- {STACK}");
    Recording {
        stack: STACK.into(),
        writes,
        known_objects,
        warnings,
        command,
        ..Recording::default()
    }
}

fn with_plan(warnings: Vec<Warning>) -> Driver {
    let mut driver = Driver::new(&swarm(), false);
    driver.keys(&format!(":stack deploy compose.yml {STACK}<enter>"));
    record(&mut driver, Ok(deploy(warnings)));
    driver
}

/// Returns the rows of the screen below the header, without their borders.
fn plan_rows(screen: &str) -> Vec<&str> {
    screen.lines().skip(1).map(|line| line.trim_matches([' ', '│', '┃'])).collect()
}

#[test]
fn first_screen_of_a_deploy_has_every_service_and_the_danger() {
    let driver = with_plan(Vec::new());
    let screen = driver.screen(80, 24);
    insta::assert_snapshot!("deploy_80x24", screen);
    insta::assert_snapshot!("deploy_160x45", driver.screen(160, 45));

    let rows = plan_rows(&screen);
    for (name, ..) in SERVICES {
        let is_row = |row: &&str| row.trim_start_matches("▲ ").starts_with(&format!("{name} "));
        assert!(rows.iter().any(is_row), "{name}: {screen}");
    }
    assert!(rows[2].starts_with("SERVICE"), "the verdict should take one line: {screen}");
    assert!(rows.iter().any(|row| row.starts_with("!! Undoes the rotation")), "{screen}");
    assert!(!screen.contains(&format!("{STACK}_")), "{screen}");
}

#[test]
fn verdict_and_danger_stay_in_sight_while_the_details_scroll() {
    let mut driver = with_plan(Vec::new());
    let summary = driver.screen(80, 24);
    driver.keys("<c-x>");
    let top = driver.screen(80, 24);
    driver.keys("<pgdn><pgdn>");
    let scrolled = driver.screen(80, 24);

    assert_ne!(top, scrolled);
    assert_eq!(plan_rows(&scrolled)[1], plan_rows(&summary)[1]);
    assert!(scrolled.contains("!! Undoes the rotation"), "{scrolled}");
}

#[test]
fn warnings_and_notes_that_do_not_fit_are_counted_and_are_in_the_details() {
    let cautions = (0..12).map(|n| Warning::caution(WarningId::Docker, format!("caution-{n}-end")));
    let notes = (0..12).map(|n| {
        Warning::note(
            WarningId::UnusedNetworks,
            format!("Networks that no service uses are not created: note-{n}-end"),
        )
    });
    let mut driver = with_plan(cautions.chain(notes).collect());
    let summary = driver.screen(80, 24);
    assert!(summary.contains("more warnings in the details"), "{summary}");
    assert!(summary.contains("more notes)"), "{summary}");
    assert!(summary.contains("!! Undoes the rotation"), "{summary}");

    driver.keys("<c-x>");
    let mut seen = String::new();
    for _ in 0..10 {
        seen += &driver.screen(80, 24);
        driver.keys("<pgdn>");
    }
    for n in 0..12 {
        assert!(seen.contains(&format!("caution-{n}-end")), "caution {n}: {seen}");
        assert!(seen.contains(&format!("note-{n}-end")), "note {n}: {seen}");
    }
}

#[test]
fn prompt_and_danger_are_visible_at_every_size() {
    let driver = with_plan(Vec::new());
    for (width, height) in [(60, 15), (60, 24), (80, 16), (100, 20), (200, 60)] {
        let screen = driver.screen(width, height);
        assert!(screen.contains("to confirm") && screen.contains("!! "), "{screen}");
    }
}

#[test]
fn command_prints_the_same_parts_and_has_full_names_in_its_details() {
    let plan = StackPlan::new(ClusterNo(0), &deploy(Vec::new()), &swarm().store());
    let text = plan_text(&plan.outline(format!("deploy {STACK}"), ""));
    let (summary, details) = text.split_once("\n~ service ").unwrap();
    insta::assert_snapshot!("deploy_command", summary);

    assert_eq!(summary.matches(STACK).count(), 1, "{summary}");
    for (name, ..) in SERVICES {
        assert!(details.contains(&format!("{STACK}_{name}\n")), "{name}: {details}");
    }
}
