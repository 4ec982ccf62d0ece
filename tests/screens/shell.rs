//! Shells in task containers: the prompt, confirmation, terminal handover and status messages.

use skep::{
    cluster::grant::ClusterNo,
    commands::{shell_grant, write_grant},
    session::{
        ConnectionStatus, Event, Generation, Responder, Session,
        access::{ShellError, ShellHandle, ShellOutcome, ShellWarning, ShellWarningKind},
    },
    ui::{Effect, Msg, OpenCluster, ShellExit},
};
use tokio::sync::{mpsc, watch};

use crate::{cluster_fixture::shop, driver::Driver};

fn with_task_selected(read_only: bool) -> Driver {
    let mut driver = Driver::new(&shop(), read_only);
    driver.keys("4/shop_web.2<enter>");
    driver
}

fn shell_connection(name: &str) -> ShellHandle {
    ShellHandle {
        input: mpsc::channel(1).0,
        output: mpsc::channel(1).1,
        size: watch::channel(None).0,
        name: name.into(),
    }
}

/// Returns the responder of the most recent request to start a shell.
fn shell_request(driver: &Driver) -> Option<Responder<Result<ShellHandle, ShellError>>> {
    let (call, approved) = driver.calls(Session::shell).pop()?;
    assert_eq!(approved.plan().name, "shop_web.2");
    Some(call)
}

/// Reports that the shell exited and returns the screen.
fn end_shell(driver: &mut Driver, end: ShellOutcome) -> String {
    let over = ShellExit { name: "shop_web.2".into(), end };
    driver.app.update(Msg::ShellExit(ClusterNo(0), over), driver.now);
    driver.screen(120, 24)
}

/// Sends a shell event and returns the screen.
fn send_shell_event(driver: &mut Driver, kind: ShellWarningKind) -> String {
    let news = ShellWarning { cluster: ClusterNo(0), name: "shop_web.2".into(), kind };
    driver.app.update(Msg::ShellEvent(news), driver.now);
    driver.screen(120, 24)
}

fn is_handed_over(driver: &Driver) -> bool {
    driver.effects.iter().any(|effect| matches!(effect, Effect::HandOver(..)))
}

#[test]
fn shell_takes_over_the_terminal_without_a_confirmation() {
    let mut driver = with_task_selected(false);
    driver.keys("!");
    let call = shell_request(&driver).expect("the shell should start");
    insta::assert_snapshot!("shell_starting", driver.screen(80, 24));
    driver.send(call.reply(Ok(shell_connection("shop_web.2"))));
    assert!(is_handed_over(&driver));
    let screen = end_shell(&mut driver, ShellOutcome::Exited(Some(7)));
    assert!(screen.contains("shop_web.2: the shell exited with code 7"), "{screen}");
    // The shell's node becomes unreachable.
    let screen = end_shell(&mut driver, ShellOutcome::Lost("no route".into()));
    assert!(screen.contains("lost the connection to the shell: no route"), "{screen}");
    let screen = send_shell_event(&mut driver, ShellWarningKind::CleanupFailed("no route".into()));
    let expected = "Processes may still be running in shop_web.2: no route; skep will keep trying";
    assert!(screen.contains(expected), "{screen}");
}

#[test]
fn failure_to_record_a_shell_is_reported() {
    let mut driver = with_task_selected(false);
    end_shell(&mut driver, ShellOutcome::Exited(Some(7)));
    let screen = send_shell_event(&mut driver, ShellWarningKind::AuditFailed("disk full".into()));
    assert!(screen.contains("shop_web.2: can't write to the audit log: disk full"), "{screen}");
    let screen =
        send_shell_event(&mut driver, ShellWarningKind::RecordNotSaved("disk full".into()));
    assert!(screen.contains("can't save its record: disk full"), "{screen}");
    driver.keys("5");
    let events = driver.screen(140, 24);
    assert!(events.contains("shop_web.2: can't write to the audit log: disk full"), "{events}");
}

#[test]
fn canceled_shell_does_not_take_over_the_terminal() {
    let mut driver = with_task_selected(false);
    driver.keys("!");
    let call = shell_request(&driver).unwrap();
    driver.keys("<esc>");
    driver.send(call.reply(Ok(shell_connection("shop_web.2"))));
    assert!(!is_handed_over(&driver));
}

#[test]
fn container_without_a_shell_offers_a_debug_container_with_its_own_confirmation() {
    let mut driver = with_task_selected(false);
    driver.keys("!");
    let call = shell_request(&driver).unwrap();
    driver.effects.clear();
    let error = ShellError::NoShell(vec!["alpine:3.20".into(), "alpine:3.19".into()]);
    driver.send(call.reply(Err(error)));
    insta::assert_snapshot!("shell_beside", driver.screen(80, 24));
    assert!(shell_request(&driver).is_none());
    driver.keys("y");
    let debug_image = &driver.last_argument(Session::shell).unwrap().plan().debug_image;
    assert_eq!(debug_image.as_deref(), Some("alpine:3.20"));
}

#[test]
fn shell_start_failure_shows_the_reason() {
    let mut driver = with_task_selected(false);
    driver.keys("!");
    let call = shell_request(&driver).unwrap();
    let reason = "shop_web.2 runs on node-2, which can't be reached: no login; run ssh-add";
    let error = ShellError::Unreachable(reason.into());
    driver.send(call.reply(Err(error)));
    let screen = driver.screen(120, 24);
    assert!(screen.contains(reason), "{screen}");
}

/// The message contains commands that the user may want to copy.
#[test]
fn shell_error_stays_fully_visible_until_a_key_is_pressed() {
    let mut driver = with_task_selected(false);
    driver.keys("!");
    let call = shell_request(&driver).unwrap();
    let reason = "shop_web.2 runs on node-2, which can't be reached: ssh://ops@node-2.example.org: \
        the host key is not known (No ED25519 host key is known for node-2.example.org): run 'ssh \
        ops@node-2.example.org' once and compare its fingerprint; run 'skep nodes --login', which \
        asks at the terminal once for all nodes";
    driver.send(call.reply(Err(ShellError::Unreachable(reason.into()))));
    let is_fully_visible = |driver: &Driver| {
        let screen = driver.screen(80, 24);
        screen.split_whitespace().collect::<Vec<_>>().join(" ").contains(reason)
    };
    driver.advance_secs(600);
    assert!(is_fully_visible(&driver), "{}", driver.screen(80, 24));
    // A transient message covers the error only briefly.
    let endpoint = "ssh://m2".to_owned();
    let round_trip = std::time::Duration::ZERO;
    driver.send(Event::Connection(
        Generation(2),
        ConnectionStatus::Live { endpoint, skew: 0, round_trip },
    ));
    assert!(
        driver.screen(80, 24).contains("Now connected via ssh://m2") && !is_fully_visible(&driver)
    );
    driver.advance_secs(7);
    assert!(is_fully_visible(&driver), "{}", driver.screen(80, 24));
    driver.keys("j");
    assert!(!driver.screen(80, 24).contains("all nodes"), "{}", driver.screen(80, 24));
}

#[test]
fn shell_is_unavailable_in_read_only_mode() {
    let mut driver = with_task_selected(true);
    driver.keys("!");
    let screen = driver.screen(120, 24);
    assert!(screen.contains("Read-only: changes are disabled"), "{screen}");
    driver.keys("?");
    let help = driver.screen(120, 60);
    assert!(!help.contains("a shell in the task's container"), "{help}");
    driver.keys("<esc>d!y");
    assert!(shell_request(&driver).is_none());
}

/// Returns a driver that is connected to a production cluster.
pub fn production() -> Driver {
    let open = OpenCluster {
        endpoint: "unix:///test.sock".into(),
        grant: write_grant(ClusterNo(0), false, true),
        shell: shell_grant(ClusterNo(0), false, true),
        production: true,
        ..OpenCluster::default()
    };
    let mut driver = Driver::with_clusters(vec![open]);
    driver.connect(0);
    let cluster = shop();
    let mut deltas = vec![skep::cluster::Delta::Cluster(cluster.info())];
    deltas.extend(cluster.deltas(1));
    driver.send_deltas(deltas);
    driver
}

#[test]
fn shell_in_production_requires_typing_the_task_name() {
    let mut driver = production();
    driver.keys("4/shop_web.2<enter>!y<enter>");
    assert!(shell_request(&driver).is_none());
    insta::assert_snapshot!("shell_production", driver.screen(80, 24));
    driver.keys("<c-u>shop_web.2<enter>");
    assert!(shell_request(&driver).is_some());
}

#[test]
fn shell_opens_from_the_task_page() {
    let mut driver = with_task_selected(false);
    driver.keys("d");
    let page = driver.screen(100, 30);
    assert!(page.contains("! shell"), "{page}");
    driver.keys("!");
    assert!(shell_request(&driver).is_some());
}
