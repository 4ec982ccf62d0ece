//! Demoting the manager that skep is connected to.

use std::time::Duration;

use serde_json::json;
use skep::{
    action::plan::{Document, Target},
    cluster::Role,
    session::{
        Command, ConnectionStatus, Event, Generation, ManagerStatus, Outcome, Reachability,
        Transport,
    },
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
};

const LOCAL_ENDPOINT: &str = "unix:///var/run/docker.sock";

fn four_managers() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").manager("m4")
}

fn manager_line(endpoint: &str, node: &str, reach: Reachability) -> ManagerStatus {
    let node = Some(format!("id-of-{node}").as_str().into());
    ManagerStatus {
        endpoint: endpoint.into(),
        transport: Transport::Local,
        node,
        reachability: reach,
    }
}

const ROUND_TRIP: Duration = Duration::from_millis(1);

fn connected_manager() -> ManagerStatus {
    manager_line(LOCAL_ENDPOINT, "m1", Reachability::InUse { round_trip: ROUND_TRIP })
}

/// Opens a plan to demote m1, the connected manager. `managers` are the known endpoints.
fn with_plan(managers: Vec<ManagerStatus>) -> Driver {
    let c = four_managers();
    let mut driver = Driver::new(&c, false);
    driver.send(Event::Managers(managers));
    driver.keys("3/m1<enter>-");
    let document = Document::from_node(&json!({
        "ID": c.nodes[0].id.as_str(), "Version": { "Index": c.nodes[0].version },
        "Description": { "Hostname": "m1" },
        "Spec": { "Role": "manager", "Availability": "active" },
    }));
    driver.respond_with_documents(vec![document.unwrap()]);
    driver
}

fn is_sent(driver: &Driver) -> bool {
    driver.effects.iter().any(|e| matches!(e, Effect::Session(_, Command::Apply(_))))
}

fn accept_write(driver: &mut Driver) {
    assert!(is_sent(driver), "{}", driver.screen(80, 24));
    let outcome = Outcome::Applied { version: 5_000, warnings: Vec::new() };
    let target = Target::Node(four_managers().nodes[0].id.clone());
    driver.send(Event::Outcome(target, Box::new(outcome)));
}

/// Sends a cluster update in which m1 has the given role.
fn send_role(driver: &mut Driver, role: Role, version: u64) {
    let mut c = four_managers();
    (c.nodes[0].role, c.nodes[0].version) = (role, version);
    driver.send_deltas(c.deltas(version));
}

fn flatten(screen: &str) -> String {
    screen.replace('│', " ").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn demotion_plan_names_the_failover_manager() {
    let other = manager_line("ssh://m2", "m2", Reachability::Ready { round_trip: ROUND_TRIP });
    let mut driver = with_plan(vec![connected_manager(), other]);
    let screen = driver.screen(80, 24);
    assert!(
        flatten(&screen).contains("connected to this manager and will switch to ssh://m2"),
        "{screen}"
    );
    driver.keys("y");
    accept_write(&mut driver);
    // Someone else promotes the node again immediately. The demotion still counts as applied.
    send_role(&mut driver, Role::Manager, 5_001);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("! demote m1") && screen.contains("superseded"), "{screen}");
}

#[test]
fn demotion_without_a_failover_manager_warns_before_and_after() {
    let unreachable = manager_line(
        "ssh://m2",
        "m2",
        Reachability::Unreachable { reason: "no route to host".into() },
    );
    let screen = with_plan(vec![connected_manager(), unreachable]).screen(80, 24);
    assert!(flatten(&screen).contains("will lose its only connection to this Swarm"), "{screen}");

    // A second endpoint for the same node is not a failover target.
    let same = manager_line("ssh://m1", "m1", Reachability::Ready { round_trip: ROUND_TRIP });
    let mut driver = with_plan(vec![connected_manager(), same]);
    insta::assert_snapshot!("demotion_blind_plan", driver.screen(80, 24));
    driver.keys("y<enter>");
    assert!(!is_sent(&driver), "the plan should require typing the node name");
    driver.keys("<c-u>m1<enter>");
    accept_write(&mut driver);

    let remedy = "point skep at a manager: 10.0.0.2:2377, 10.0.0.3:2377; try: skep -H \
        ssh://10.0.0.2 -H ssh://10.0.0.3";
    let reason =
        format!("{LOCAL_ENDPOINT}: this node is a worker and can't see the Swarm; {remedy}");
    let endpoint = LOCAL_ENDPOINT.to_owned();
    let wait = Duration::from_secs(4);
    let lost = ConnectionStatus::Lost {
        endpoint,
        reason: reason.clone(),
        retry_in: wait,
        leaderless: None,
    };
    driver.send(Event::Connection(Generation(1), lost));
    driver.send(Event::Managers(vec![
        manager_line(LOCAL_ENDPOINT, "m1", Reachability::Worker { reason: reason.clone() }),
        manager_line("ssh://m1", "m1", Reachability::Worker { reason }),
    ]));
    driver.advance_secs(1);
    let screen = driver.screen(80, 24);
    assert!(flatten(&screen).contains(remedy), "{screen}");
    insta::assert_snapshot!("demotion_blind", screen);
    // No action is in progress, so skep quits without a prompt.
    driver.keys("q");
    assert!(driver.effects.iter().any(|effect| matches!(effect, Effect::Quit)));

    // The node is promoted again outside skep.
    driver.connect(0);
    send_role(&mut driver, Role::Manager, 5_002);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("✓ demote m1") && !screen.contains("failed"), "{screen}");
}
