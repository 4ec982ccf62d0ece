//! Shells in task containers: the prompt, confirmation, terminal handover and status messages.

use skep::{
    commands::{permit, permit_shell},
    grant::ClusterNo,
    session::{
        Event, Generation, Link, ShellEnd, ShellFact, ShellFault, ShellLink, ShellNews, Token,
    },
    ui::{Effect, Msg, OpenCluster, ShellOver},
};
use tokio::sync::{mpsc, watch};

use crate::{cluster_fixture::shop, driver::Driver};

fn on_a_task(read_only: bool) -> Driver {
    let mut driver = Driver::new(&shop(), read_only);
    driver.keys("4/shop_web.2<enter>");
    driver
}

fn link(name: &str) -> ShellLink {
    ShellLink {
        input: mpsc::channel(1).0,
        output: mpsc::channel(1).1,
        size: watch::channel(None).0,
        name: name.into(),
    }
}

/// Returns the token of the most recent request to start a shell.
fn started(driver: &Driver) -> Option<Token> {
    driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Shell(_, token, approved) => {
            assert_eq!(approved.plan().name, "shop_web.2");
            Some(*token)
        }
        _ => None,
    })
}

/// Reports that the shell exited and returns the screen.
fn over(driver: &mut Driver, end: ShellEnd) -> String {
    let over = ShellOver { name: "shop_web.2".into(), end };
    driver.app.update(Msg::ShellOver(ClusterNo(0), over), driver.now);
    driver.screen(120, 24)
}

/// Sends a shell event and returns the screen.
fn news(driver: &mut Driver, what: ShellFact) -> String {
    let news = ShellNews { cluster: ClusterNo(0), name: "shop_web.2".into(), what };
    driver.app.update(Msg::ShellNews(news), driver.now);
    driver.screen(120, 24)
}

fn is_handed_over(driver: &Driver) -> bool {
    driver.effects.iter().any(|effect| matches!(effect, Effect::HandOver(..)))
}

#[test]
fn confirmed_shell_takes_over_the_terminal() {
    let mut driver = on_a_task(false);
    driver.keys("!");
    insta::assert_snapshot!("shell_asked", driver.screen(80, 24));
    driver.keys("<enter>");
    assert!(started(&driver).is_none(), "Enter should not confirm");
    driver.keys("y");
    let token = started(&driver).expect("y should confirm");
    insta::assert_snapshot!("shell_starting", driver.screen(80, 24));
    driver.send(Event::Shell(token, Box::new(Ok(link("shop_web.2")))));
    assert!(is_handed_over(&driver));
    let said = over(&mut driver, ShellEnd::Exited(Some(7)));
    assert!(said.contains("shop_web.2: the shell exited with code 7"), "{said}");
    // The shell's node becomes unreachable.
    let said = over(&mut driver, ShellEnd::Lost("no route".into()));
    assert!(said.contains("lost the connection to the shell: no route"), "{said}");
    let said = news(&mut driver, ShellFact::Left("no route".into()));
    let left = "processes may still be running in shop_web.2: no route; skep will keep trying";
    assert!(said.contains(left), "{said}");
}

#[test]
fn failure_to_record_a_shell_is_reported() {
    let mut driver = on_a_task(false);
    over(&mut driver, ShellEnd::Exited(Some(7)));
    let said = news(&mut driver, ShellFact::Unrecorded("disk full".into()));
    assert!(said.contains("shop_web.2: can't write to the audit log: disk full"), "{said}");
    let said = news(&mut driver, ShellFact::Unnoted("disk full".into()));
    assert!(said.contains("can't save its record: disk full"), "{said}");
    driver.keys("5");
    let events = driver.screen(140, 24);
    assert!(events.contains("shop_web.2: can't write to the audit log: disk full"), "{events}");
}

#[test]
fn canceled_shell_does_not_take_over_the_terminal() {
    let mut driver = on_a_task(false);
    driver.keys("!y");
    let token = started(&driver).unwrap();
    driver.keys("<esc>");
    driver.send(Event::Shell(token, Box::new(Ok(link("shop_web.2")))));
    assert!(!is_handed_over(&driver));
}

#[test]
fn container_without_a_shell_offers_a_debug_container_with_its_own_confirmation() {
    let mut driver = on_a_task(false);
    driver.keys("!y");
    let token = started(&driver).unwrap();
    driver.effects.clear();
    let fault = ShellFault::NoShell(vec!["alpine:3.20".into(), "alpine:3.19".into()]);
    driver.send(Event::Shell(token, Box::new(Err(fault))));
    insta::assert_snapshot!("shell_beside", driver.screen(80, 24));
    assert!(started(&driver).is_none());
    driver.keys("y");
    let beside = driver.effects.iter().find_map(|effect| match effect {
        Effect::Shell(_, _, approved) => approved.plan().beside.clone(),
        _ => None,
    });
    assert_eq!(beside.as_deref(), Some("alpine:3.20"));
}

#[test]
fn shell_start_failure_shows_the_reason() {
    let mut driver = on_a_task(false);
    driver.keys("!y");
    let token = started(&driver).unwrap();
    let why = "shop_web.2 runs on node-2, which can't be reached: no login; run ssh-add";
    let fault = ShellFault::NotReached(why.into());
    driver.send(Event::Shell(token, Box::new(Err(fault))));
    let screen = driver.screen(120, 24);
    assert!(screen.contains(why), "{screen}");
}

/// The message contains commands that the user may want to copy.
#[test]
fn shell_error_stays_fully_visible_until_a_key_is_pressed() {
    let mut driver = on_a_task(false);
    driver.keys("!y");
    let token = started(&driver).unwrap();
    let why = "shop_web.2 runs on node-2, which can't be reached: ssh://ops@node-2.example.org: the host key is not \
               known (No ED25519 host key is known for node-2.example.org): run 'ssh ops@node-2.example.org' once and \
               compare its fingerprint; run 'skep nodes --login', which asks at the terminal once for all nodes";
    driver.send(Event::Shell(token, Box::new(Err(ShellFault::NotReached(why.into())))));
    let whole = |driver: &Driver| {
        let screen = driver.screen(80, 24);
        screen.split_whitespace().collect::<Vec<_>>().join(" ").contains(why)
    };
    driver.later(600);
    assert!(whole(&driver), "{}", driver.screen(80, 24));
    // A transient message covers the error only briefly.
    let (endpoint, round_trip) = ("ssh://m2".to_owned(), std::time::Duration::ZERO);
    driver.send(Event::Link(Generation(2), Link::Live { endpoint, skew: 0, round_trip }));
    assert!(driver.screen(80, 24).contains("now connected via ssh://m2") && !whole(&driver));
    driver.later(7);
    assert!(whole(&driver), "{}", driver.screen(80, 24));
    driver.keys("j");
    assert!(!driver.screen(80, 24).contains("all nodes"), "{}", driver.screen(80, 24));
}

#[test]
fn shell_is_unavailable_in_read_only_mode() {
    let mut driver = on_a_task(true);
    driver.keys("!");
    let screen = driver.screen(120, 24);
    assert!(screen.contains("read-only: changes are disabled"), "{screen}");
    driver.keys("?");
    let help = driver.screen(120, 60);
    assert!(!help.contains("a shell in the task's container"), "{help}");
    driver.keys("<esc>d!y");
    assert!(started(&driver).is_none());
}

#[test]
fn shell_in_production_requires_typing_the_task_name() {
    let open = OpenCluster {
        endpoint: "unix:///test.sock".into(),
        grant: permit(ClusterNo(0), false, true),
        shell: permit_shell(ClusterNo(0), false, true),
        production: true,
        ..OpenCluster::default()
    };
    let mut driver = Driver::with(vec![open]);
    driver.connect(0);
    let cluster = shop();
    let mut deltas = vec![skep::cluster::Delta::Cluster(cluster.info())];
    deltas.extend(cluster.deltas(1));
    driver.heard(deltas);
    driver.keys("4/shop_web.2<enter>!y<enter>");
    assert!(started(&driver).is_none());
    insta::assert_snapshot!("shell_production", driver.screen(80, 24));
    driver.keys("<c-u>shop_web.2<enter>");
    assert!(started(&driver).is_some());
}

#[test]
fn shell_opens_from_the_task_page() {
    let mut driver = on_a_task(false);
    driver.keys("d");
    let page = driver.screen(100, 30);
    assert!(page.contains("! shell"), "{page}");
    driver.keys("!y");
    assert!(started(&driver).is_some());
}
