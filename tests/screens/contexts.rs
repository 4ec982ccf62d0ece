//! The Contexts list, which offers clusters that are not open yet.

use skep::{
    cluster::grant::ClusterNo,
    commands::write_grant,
    session::SessionEvent,
    ui::{AvailableCluster, Effect, OpenCluster, StartupOptions},
};

use crate::driver::Driver;

fn driver() -> Driver {
    let cluster = |index: usize, name: &str, spare: bool| OpenCluster {
        endpoint: format!("ssh://ops@{name}"),
        name: Some(name.into()),
        grant: write_grant(ClusterNo(index), index == 2, false),
        reserved: spare,
        ..OpenCluster::default()
    };
    let openable = |index: Option<usize>, name: &str, source: &'static str| AvailableCluster {
        cluster_no: index.map(ClusterNo),
        name: name.into(),
        source,
        endpoint: format!("ssh://ops@{name}"),
        probe_result: index.is_none().then(|| Err("it has no docker endpoint".into())),
    };
    let openable = vec![
        openable(Some(1), "staging", "config"),
        openable(Some(2), "lab \u{1b}[31m", "docker"),
        openable(None, "broken", "docker"),
    ];
    let options = StartupOptions { available_clusters: openable, ..StartupOptions::default() };
    let clusters =
        vec![cluster(0, "prod", false), cluster(1, "staging", true), cluster(2, "lab", true)];
    Driver::with_options(options, clusters)
}

/// Drains the effects and returns the numbers of the clusters to open and of those to probe.
fn take_opened_and_probed(driver: &mut Driver) -> (Vec<usize>, Vec<usize>) {
    let mut opened = Vec::new();
    let mut probed = Vec::new();
    for effect in driver.effects.drain(..) {
        match effect {
            Effect::Open(index) => opened.push(index.0),
            Effect::Probe(index) => probed.push(index.0),
            _ => {}
        }
    }
    (opened, probed)
}

fn header(driver: &Driver) -> String {
    driver.screen(120, 40).lines().next().unwrap_or_default().to_owned()
}

#[test]
fn contexts_are_probed_when_listed_and_opened_with_enter() {
    let mut driver = driver();
    assert_eq!(
        take_opened_and_probed(&mut driver),
        (vec![], vec![]),
        "nothing should be probed until the list opens"
    );
    driver.keys(":ctx<enter>");
    assert_eq!(take_opened_and_probed(&mut driver), (vec![], vec![1, 2]));
    let answer = Ok("manager n1 of Swarm abc, engine 28.5.2, 3 ms, by ssh".into());
    driver.send_session_event(SessionEvent::Probed { cluster_no: ClusterNo(1), result: answer });
    insta::assert_snapshot!("contexts_80x24", driver.screen(80, 24));
    insta::assert_snapshot!("contexts_120x40", driver.screen(120, 40));
    // Enter on a context that can't be opened leaves the list on the screen.
    driver.keys("jj<enter>");
    assert!(driver.screen(80, 24).contains("Contexts"));
    assert_eq!(take_opened_and_probed(&mut driver).0, Vec::<usize>::new());
    driver.keys("gg<enter>");
    assert_eq!(take_opened_and_probed(&mut driver).0, [1]);
    assert!(header(&driver).contains("staging"), "{}", header(&driver));
    for (name, is_known) in [("nowhere", false), ("staging", true)] {
        driver.keys(&format!("[:ctx {name}<enter>"));
        assert_eq!(header(&driver).contains("staging"), is_known, "{}", header(&driver));
        driver.keys(if is_known { "" } else { "<esc>]" });
    }
    // A context is opened only once. After that, it behaves like any other open cluster.
    driver.keys(":ctx<enter>");
    assert_eq!(
        take_opened_and_probed(&mut driver),
        (vec![], vec![2]),
        "an open cluster should not be probed"
    );
    assert!(driver.screen(80, 24).contains("open (Enter to switch)"));
    driver.keys("<enter>[");
    assert_eq!(take_opened_and_probed(&mut driver).0, Vec::<usize>::new());
    assert!(header(&driver).contains("prod"), "{}", header(&driver));
}

/// An open cluster can't be closed, so skep shows the error instead of opening a context that is
/// known to be unreachable.
#[test]
fn unreachable_context_is_not_opened() {
    let mut driver = driver();
    driver.keys(":ctx<enter>");
    driver.send_session_event(SessionEvent::Probed {
        cluster_no: ClusterNo(1),
        result: Err("no answer".into()),
    });
    driver.keys("<enter>");
    assert_eq!(take_opened_and_probed(&mut driver).0, Vec::<usize>::new());
    assert!(driver.screen(80, 24).contains("no answer"), "{}", driver.screen(80, 24));
}

#[test]
fn context_for_an_already_open_swarm_switches_to_that_swarm() {
    let mut driver = driver();
    driver.keys(":contexts<enter><enter>");
    assert_eq!(take_opened_and_probed(&mut driver).0, [1]);
    let gone = ClusterNo(1);
    let into = ClusterNo(0);
    driver.send_session_event(SessionEvent::Merged { from: gone, into, read_only: false });
    assert!(header(&driver).contains("prod"), "{}", header(&driver));
    driver.keys(":ctx<enter>");
    assert_eq!(take_opened_and_probed(&mut driver), (vec![], vec![2]));
    driver.keys("<enter>");
    assert_eq!(
        take_opened_and_probed(&mut driver).0,
        Vec::<usize>::new(),
        "the context should not be opened again"
    );
}
