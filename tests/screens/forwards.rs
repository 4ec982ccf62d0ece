//! Port forwards and new networks: their prompts, their plans and the Forwards view.

use skep::{
    action::plan::{ForwardPlan, PortMapping},
    session::{
        Command, Event, Session, Token,
        forward::{ForwardError, ForwardEvent, ForwardTraffic},
    },
    ui::Effect,
};

use crate::{
    cluster_fixture::shop,
    driver::{Driver, is_write},
};

fn commands(driver: &Driver) -> impl Iterator<Item = &Command> {
    driver.effects.iter().filter_map(|effect| match effect {
        Effect::Session(_, command) => Some(command),
        _ => None,
    })
}

fn started(driver: &Driver) -> Option<(Token, ForwardPlan)> {
    commands(driver).find_map(|command| match command {
        Command::Forward(token, approved) => Some((*token, approved.plan().clone())),
        _ => None,
    })
}

#[test]
fn forward_is_offered_started_listed_and_stopped() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>F");
    driver.answer(Session::exposed_ports, Some(vec![80, 9090]));
    insta::assert_snapshot!("forward_prompt", driver.screen(80, 24));
    driver.keys("<tab><enter>");
    let (token, plan) = started(&driver).unwrap();
    assert_eq!(plan.ports, [PortMapping { local: 9090, remote: 9090 }]);
    assert_eq!(plan.target.task, None);

    let traffic = ForwardTraffic { open: 2, total: 9, sent: 4_096, received: 5 << 20 };
    for event in [
        ForwardEvent::Task { name: "shop_api.1".into(), host: "node-1".into() },
        ForwardEvent::Listening(plan.ports),
        ForwardEvent::Traffic(traffic),
    ] {
        driver.send(Event::Forward(token, event));
    }
    driver.keys(":pf<enter>");
    insta::assert_snapshot!("forwards", driver.screen(120, 12));
    let refused = ForwardError::Refused { task: "shop_api.1".into(), port: 9090 };
    driver.send(Event::Forward(token, ForwardEvent::Failed(refused)));
    insta::assert_snapshot!("forwards_failing", driver.screen(80, 24));
    driver.keys("<delete>");
    assert!(
        commands(&driver).any(|command| matches!(command, Command::StopForward(t) if *t == token))
    );
    assert!(!driver.screen(120, 12).contains("127.0.0.1:9090 "));
    assert!(!driver.effects.iter().any(is_write));
}

#[test]
fn forward_from_a_task_stays_with_it_and_is_refused_in_read_only_mode() {
    for read_only in [false, true] {
        let mut driver = Driver::new(&shop(), read_only);
        driver.keys("4/shop_api.3<enter>F");
        driver.keys(if read_only { "y" } else { "8080:80<enter>" });
        let target =
            started(&driver).map(|(_, plan)| (plan.target.name, plan.target.task.is_some()));
        assert_eq!(target, (!read_only).then(|| ("shop_api.3".to_owned(), true)));
    }
}

#[test]
fn forward_creates_a_container_only_after_a_confirmation() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>F9090<enter>");
    let sent = commands(&driver).find_map(|command| match command {
        Command::Forward(token, approved) => Some((*token, approved.clone())),
        _ => None,
    });
    let (token, approved) = sent.unwrap();
    let error = ForwardError::HelperNotAllowed { task: "shop_api.2".into(), port: 9090 };
    driver.send(Event::Forward(token, ForwardEvent::Failed(error)));
    insta::assert_snapshot!("forward_plan", driver.screen(80, 24));
    assert!(!approved.allows_helper());
    driver.keys("y");
    assert!(approved.allows_helper());
}

#[test]
fn forward_in_production_requires_typing_the_name() {
    let mut driver = crate::shell::production();
    driver.keys("2/shop_api<enter>F9090<enter>y<enter>");
    assert!(started(&driver).is_none());
    driver.keys("<c-u>shop_api<enter>");
    assert!(started(&driver).is_some());
}

#[test]
fn quitting_with_an_open_forward_requires_a_confirmation() {
    let quits = |driver: &Driver| driver.effects.iter().any(|e| matches!(e, Effect::Quit));
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>F9090<enter>q");
    insta::assert_snapshot!("forward_quit", driver.screen(80, 24));
    assert!(!quits(&driver));
    driver.keys("y");
    assert!(quits(&driver));
}

#[test]
fn new_network_warns_about_an_overlapping_subnet() {
    let mut driver = Driver::new(&shop().network("back", "10.7.1.0/24"), false);
    driver.keys(":networks<enter>aedge 10.7.0.0/16 encrypted");
    insta::assert_snapshot!("network_prompt", driver.screen(80, 24));
    driver.keys("<enter>");
    insta::assert_snapshot!("network_plan", driver.screen(80, 24));
    driver.keys("y");
    assert_eq!(driver.effects.iter().filter(|effect| is_write(effect)).count(), 1);
}
