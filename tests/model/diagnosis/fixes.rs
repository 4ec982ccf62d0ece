//! Tests which fix comes first, and that its command does what its plan in the UI does.

use std::time::Duration;

use clap::Parser;
use serde_json::{Value, json};
use skep::{
    action::plan::UpdateFlags,
    cluster::{TaskState, UpdateState, volumes::Repin},
    commands::cli::Cli,
    triage::{Caution, Fix, NextStep, Setting},
};

use super::{
    why::World,
    wiring::{client, site, spec, swarm, traefik_3, with_container, with_labels},
};
use crate::cluster_fixture::{Cluster, ago};

const PORT: &str = "http.services.web.loadbalancer.server.port";

fn web(networks: &[&str]) -> Value {
    with_labels(site("shop_web", networks, "web"), &[(PORT, "80")])
}

fn changed(previous: &Value, current: Value) -> Cluster {
    let mut c = swarm(&[traefik_3(), current]);
    c.last().previous = Some(previous.to_string().into());
    c.last().updated = Some(ago(100));
    c
}

fn first_step(world: World) -> Option<NextStep> {
    world.why(None).chains[0].next_steps.first().cloned()
}

fn first_fix(c: Cluster) -> Option<Fix> {
    first_step(World::of(c))?.fix
}

fn update(setting: Setting) -> Fix {
    Fix::Update("id-of-shop_web".into(), setting)
}

fn label(key: &str, value: &str) -> Fix {
    update(Setting::Label { key: format!("traefik.{key}"), value: value.into() })
}

#[test]
fn wrong_port_is_corrected_only_if_the_right_one_is_clear() {
    // The task listens on two ports.
    let wrong = site("shop_web", &["proxy"], "web");
    assert_eq!(first_fix(changed(&web(&["proxy"]), wrong.clone())), Some(label(PORT, "80")));
    assert_eq!(first_fix(swarm(&[traefik_3(), wrong])), None);
}

#[test]
fn missing_network_or_label_is_added() {
    let attach = |name: &str| update(Setting::Network(name.into()));
    for (spec, fix) in [
        (web(&["shop_back"]), attach("proxy")),
        (web(&["proxy", "shop_back"]), label("swarm.network", "proxy")),
    ] {
        assert_eq!(first_fix(swarm(&[traefik_3(), spec])), Some(fix));
    }
    let c = swarm(&[spec("shop_db", &["shop_back"]), client("shop_web", &["proxy"], "DB_HOST=db")]);
    let step = first_step(World::of(c).crashing("shop_web", "nc: bad address 'db'"));
    assert_eq!(step.unwrap().fix, Some(attach("shop_back")));
}

#[test]
fn broken_route_is_rolled_back_only_if_the_previous_spec_worked() {
    let broken = |name| with_labels(web(&["proxy"]), &[("http.routers.web.middlewares", name)]);
    let rollback = Fix::Rollback("id-of-shop_web".into());
    assert_eq!(first_fix(changed(&web(&["proxy"]), broken("a"))), Some(rollback));
    assert_eq!(first_fix(changed(&broken("b"), broken("a"))), None);
}

#[test]
fn rollback_of_a_service_with_data_has_a_command_and_names_its_risks() {
    let mounts = json!([{ "Type": "volume", "Source": "data", "Target": "/data" }]);
    let old = with_container(spec("shop_db", &[]), "Mounts", mounts);
    let new =
        with_container(with_container(old.clone(), "Image", json!("app:2")), "User", json!("7"));
    let c = changed(&old, new).update(UpdateState::Paused, "");
    let step = first_step(World::of(c).crashing("shop_db", "FATAL bad setting")).unwrap();
    assert_eq!(step.command.as_deref(), Some("skep service rollback shop_db"));
    let [Caution::MigratedData, Caution::Undoes(changes), Caution::ComposeFile] =
        &step.cautions[..]
    else {
        panic!("{step:?}")
    };
    assert_eq!(changes.len(), 2);
}

#[test]
fn health_checks_that_call_each_other_are_one_problem() {
    let count = |host_of_b: &str| {
        let checking = |name, host: &str| {
            with_container(
                spec(name, &["proxy"]),
                "Healthcheck",
                json!({ "Test": ["CMD", "nc", host, "80"] }),
            )
        };
        let mut c = swarm(&[checking("shop_a", "b"), checking("shop_b", host_of_b)]);
        c.tasks.clear();
        for age in [30, 29, 20, 19, 10, 9] {
            c.services.reverse();
            c = c.task(
                1,
                TaskState::Failed,
                "task: non-zero exit (137): dockerexec: unhealthy container",
                age,
            );
        }
        World::of(c).why(None).chains.len()
    };
    assert_eq!([count("a"), count("127.0.0.1")], [1, 2]);
}

#[test]
fn every_fix_has_a_valid_command_in_which_values_stay_text() {
    let store = swarm(&[web(&[])]).store();
    let id = || "id-of-shop_web".into();
    for fix in [
        Fix::Rollback(id()),
        Fix::Restart(id()),
        Fix::Scale(id(), 2),
        Fix::Start(id()),
        Fix::Activate("id-of-m1".into()),
        label("a'; b", "$(c) d"),
        update(Setting::Network("proxy".into())),
        update(Setting::MemoryLimit(1 << 30)),
        update(Setting::CpuLimit(500_000_000)),
        update(Setting::PidsLimit(64)),
        update(Setting::StartPeriod(Duration::from_secs(90))),
        update(Setting::Constraints(Repin { remove: vec!["a == b".into()], add: "a==c".into() })),
    ] {
        let words = shlex::split(&fix.command(&store).unwrap()).unwrap();
        Cli::try_parse_from(&words).unwrap();
        if let Fix::Update(_, setting) = fix {
            let planned = UpdateFlags::from_pairs(&setting.flags()).0.into_iter();
            let planned = planned.flat_map(|(flag, value)| [format!("--{}", flag.name), value]);
            assert_eq!(words[4..], Vec::from_iter(planned));
        }
    }
    assert_eq!(label("a", "\x1b[2J").command(&store), None);
}

#[test]
fn memory_limit_of_a_killed_task_is_doubled_unless_the_service_has_more_by_now() {
    for (current, is_offered) in [(8 << 20, true), (64 << 20, false), (0, false)] {
        let mut c = swarm(&[spec("shop_web", &[])]);
        c.last().limits.memory = 8 << 20;
        c.tasks = Vec::new();
        c = c.task(1, TaskState::Failed, "task: non-zero exit (137)", 20);
        c.last().limits.memory = current;
        assert_eq!(first_fix(c), is_offered.then(|| update(Setting::MemoryLimit(16 << 20))));
    }
}
