//! The network check and the confirmation of a probe.

use skep::{session::Session, triage::checks::network_check::Survey};

use crate::{
    driver::Driver,
    overlay_fixture::{HOSTS, back, node, overlay_cluster, view},
};

/// Returns for each request whether it includes probes.
fn requests(driver: &Driver) -> Vec<bool> {
    driver.calls(Session::check_network).iter().map(|(_, (_, probes))| probes.is_some()).collect()
}

/// Checks a network from which n3 is cut off.
fn checked(read_only: bool) -> Driver {
    let c = overlay_cluster();
    let mut driver = Driver::new(&c, read_only);
    driver.keys(":networks<enter>v");
    assert_eq!(requests(&driver), [false]);
    let views = [view(&c, &[1, 2]), view(&c, &[1, 2]), view(&c, &[3])];
    let views = HOSTS.iter().zip(views).map(|(host, view)| (node(host), Ok(vec![(back(), view)])));
    let store = c.store();
    let survey = Survey::new(&store, &[back()], views.collect());
    let report = survey.report(&survey.discrepancies(), None);
    driver.answer(Session::check_network, Ok(Box::new(report)));
    driver
}

#[test]
fn probe_starts_only_after_its_plan_is_confirmed() {
    let mut driver = checked(false);
    insta::assert_snapshot!("network_check", driver.screen(80, 24));
    driver.keys("yp");
    insta::assert_snapshot!("network_probe_plan", driver.screen(80, 24));
    driver.keys("<esc>y");
    assert_eq!(requests(&driver).len(), 1);
    driver.keys("py");
    assert!(matches!(requests(&driver)[..], [_, true]));
}

#[test]
fn read_only_mode_can_check_but_not_probe() {
    let mut driver = checked(true);
    driver.keys("py");
    assert_eq!(requests(&driver).len(), 1);
}
