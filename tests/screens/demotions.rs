//! Demoting the manager that skep is connected to.

use std::time::Duration;

use serde_json::json;
use skep::{
    action::plan::{Document, Target},
    cluster::Role,
    session::{Command, Event, Generation, Link, ManagerLine, Outcome, Reach, Way},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
};

const HERE: &str = "unix:///var/run/docker.sock";

fn four() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").manager("m4")
}

fn line(endpoint: &str, node: &str, reach: Reach) -> ManagerLine {
    let node = Some(format!("id-of-{node}").as_str().into());
    ManagerLine { endpoint: endpoint.into(), way: Way::Local, node, reach }
}

const FAST: Duration = Duration::from_millis(1);

fn in_use() -> ManagerLine {
    line(HERE, "m1", Reach::InUse { round_trip: FAST })
}

/// Opens a plan to demote m1, the connected manager. `managers` are the known endpoints.
fn with_plan(managers: Vec<ManagerLine>) -> Driver {
    let c = four();
    let mut driver = Driver::new(&c, false);
    driver.send(Event::Managers(managers));
    driver.keys("3/m1<enter>-");
    let document = Document::read_node(&json!({
        "ID": c.nodes[0].id.as_str(), "Version": { "Index": c.nodes[0].version },
        "Description": { "Hostname": "m1" },
        "Spec": { "Role": "manager", "Availability": "active" },
    }));
    driver.answer_documents(vec![document.unwrap()]);
    driver
}

fn is_sent(driver: &Driver) -> bool {
    driver.effects.iter().any(|e| matches!(e, Effect::Session(_, Command::CarryOut(_))))
}

fn taken(driver: &mut Driver) {
    assert!(is_sent(driver), "{}", driver.screen(80, 24));
    let outcome = Outcome::Taken { version: 5_000, warnings: Vec::new() };
    let target = Target::Node(four().nodes[0].id.clone());
    driver.send(Event::Outcome(target, Box::new(outcome)));
}

/// Sends a cluster update in which m1 has the given role.
fn heard_role(driver: &mut Driver, role: Role, version: u64) {
    let mut c = four();
    (c.nodes[0].role, c.nodes[0].version) = (role, version);
    driver.heard(c.deltas(version));
}

fn flat(screen: &str) -> String {
    screen.replace('│', " ").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn demotion_plan_names_the_failover_manager() {
    let other = line("ssh://m2", "m2", Reach::Ready { round_trip: FAST });
    let mut driver = with_plan(vec![in_use(), other]);
    let screen = driver.screen(80, 24);
    assert!(
        flat(&screen).contains("connected to this manager and will switch to ssh://m2"),
        "{screen}"
    );
    driver.keys("y");
    taken(&mut driver);
    // Someone else promotes the node again immediately. The demotion still counts as applied.
    heard_role(&mut driver, Role::Manager, 5_001);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("! demote m1") && screen.contains("superseded"), "{screen}");
}

#[test]
fn demotion_without_a_failover_manager_warns_before_and_after() {
    let out = line("ssh://m2", "m2", Reach::Out { why: "no route to host".into() });
    let screen = with_plan(vec![in_use(), out]).screen(80, 24);
    assert!(flat(&screen).contains("will lose its only connection to this Swarm"), "{screen}");

    // A second endpoint for the same node is not a failover target.
    let same = line("ssh://m1", "m1", Reach::Ready { round_trip: FAST });
    let mut driver = with_plan(vec![in_use(), same]);
    insta::assert_snapshot!("demotion_blind_plan", driver.screen(80, 24));
    driver.keys("y<enter>");
    assert!(!is_sent(&driver), "the plan should require typing the node name");
    driver.keys("<c-u>m1<enter>");
    taken(&mut driver);

    let remedy = "point skep at a manager: 10.0.0.2:2377, 10.0.0.3:2377; try: skep -H ssh://10.0.0.2 -H ssh://10.0.0.3";
    let why = format!("{HERE}: this node is a worker and can't see the Swarm; {remedy}");
    let (endpoint, wait) = (HERE.to_owned(), Duration::from_secs(4));
    let lost = Link::Lost { endpoint, why: why.clone(), wait, leaderless: None };
    driver.send(Event::Link(Generation(1), lost));
    driver.send(Event::Managers(vec![
        line(HERE, "m1", Reach::Worker { why: why.clone() }),
        line("ssh://m1", "m1", Reach::Worker { why }),
    ]));
    driver.later(1);
    let screen = driver.screen(80, 24);
    assert!(flat(&screen).contains(remedy), "{screen}");
    insta::assert_snapshot!("demotion_blind", screen);
    // No action is in progress, so skep quits without a prompt.
    driver.keys("q");
    assert!(driver.effects.iter().any(|effect| matches!(effect, Effect::Quit)));

    // The node is promoted again outside skep.
    driver.connect(0);
    heard_role(&mut driver, Role::Manager, 5_002);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("✓ demote m1") && !screen.contains("failed"), "{screen}");
}
