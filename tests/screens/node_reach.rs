//! Node access, and the host metrics that it provides.

use std::sync::Arc;

use skep::{
    cluster::{
        NodeId,
        grant::ClusterNo,
        hosts::{Disk, DiskScope, DiskUsage, Machine},
    },
    session::{
        Command, Event, Session, StorageEvent,
        access::{NodeAccess, NodeAccessStatus},
    },
    ui::{Effect, OpenCluster},
};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
};

fn nodes() -> Cluster {
    cluster().manager("m1").node("n2").node("n3")
}

/// Returns the nodes that the UI most recently asked the session to stay connected to.
fn requested_nodes(driver: &Driver) -> Option<Vec<String>> {
    driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(ClusterNo(0), Command::PollNodes(nodes)) => {
            Some(nodes.iter().map(ToString::to_string).collect())
        }
        _ => None,
    })
}

fn id(c: &Cluster, index: usize) -> NodeId {
    c.nodes[index].id.clone()
}

fn machine(kernel: &str) -> Machine {
    Machine {
        engine: Some("28.5.2".into()),
        kernel: Some(kernel.into()),
        os: Some("Debian GNU/Linux 12".into()),
        storage: Some("overlay2".into()),
        cgroup: Some("2".into()),
        cpus: Some(4),
        memory: Some(8 << 30),
        available_memory: Some(2 << 30),
        load: Some([0.25, 0.5, 0.75]),
        disk: Some(Disk { total: 100 << 30, free: 3 << 30, reserved: 0 }),
        ..Machine::default()
    }
}

fn seen(driver: &mut Driver, node: NodeId, machine: Machine) {
    let seen = NodeAccessStatus { access: NodeAccess::Local, machine: Some(Arc::new(machine)) };
    driver.send(Event::Node(node, Box::new(seen)));
}

#[track_caller]
fn assert_line(driver: &Driver, expected: &[&str]) {
    let screen = driver.screen(80, 60);
    let line = screen.lines().any(|line| expected.iter().all(|word| line.contains(word)));
    assert!(line, "{expected:?}: {screen}");
}

#[test]
fn only_nodes_being_viewed_are_connected() {
    let c = nodes();
    let mut driver = Driver::new(&c, true);
    driver.keys("1245678");
    driver.advance_secs(1);
    assert_eq!(requested_nodes(&driver), None, "no node has been viewed yet");
    driver.keys("<esc>3");
    driver.screen(120, 40);
    driver.advance_secs(1);
    assert_eq!(requested_nodes(&driver).map(|nodes| nodes.len()), Some(3));
    driver.keys("2");
    driver.advance_secs(1);
    assert_eq!(requested_nodes(&driver), Some(Vec::new()));
    // At this size, the Overview has a meter for each node.
    driver.keys("1");
    driver.screen(120, 40);
    driver.advance_secs(1);
    assert_eq!(requested_nodes(&driver).map(|nodes| nodes.len()), Some(3));
}

#[test]
fn volumes_are_read_on_all_nodes_without_configuration() {
    let mut driver = Driver::new(&nodes(), true);
    driver.keys(":volumes<enter>");
    let read = driver.streams(Session::volumes).first().map(|(_, (nodes, _))| nodes.len());
    assert_eq!(read, Some(3));
}

#[test]
fn hint_for_an_unreadable_node_stays_until_a_retry_succeeds() {
    let c = nodes();
    let unreachable = NodeAccess::Unreachable { reason: "denied".into(), hint: "log in".into() };
    for view in ["3", "M"] {
        let mut driver = Driver::new(&c, true);
        driver.keys(view);
        for (access, has_hint) in [
            (NodeAccess::Connecting, false),
            (unreachable.clone(), true),
            (NodeAccess::Connecting, true),
            (NodeAccess::Local, false),
        ] {
            driver
                .send(Event::Node(id(&c, 1), Box::new(NodeAccessStatus { access, machine: None })));
            let screen = driver.screen(80, 24);
            assert_eq!(screen.contains("n2: log in"), has_hint, "{screen}");
        }
    }
}

#[test]
fn node_page_shows_access_status_and_marks_unknown_metrics() {
    let c = nodes();
    let mut driver = Driver::new(&c, true);
    driver.keys("3jd");
    assert_line(&driver, &["access", "connecting"]);
    let reason = "ssh://n2: no \u{1b}[2Jroute".to_owned();
    let reach = NodeAccess::Unreachable { reason, hint: "say how to log in".into() };
    driver
        .send(Event::Node(id(&c, 1), Box::new(NodeAccessStatus { access: reach, machine: None })));
    assert_line(&driver, &["access", "none: ssh://n2: no ", "route"]);
    assert_line(&driver, &["say how to log in"]);
    assert!(!driver.screen(80, 60).contains('\u{1b}'));
    seen(&mut driver, id(&c, 0), machine("6.1.0"));
    seen(&mut driver, id(&c, 2), machine("6.1.0"));
    seen(&mut driver, id(&c, 1), machine("5.15.0"));
    assert_line(&driver, &["kernel", "5.15.0 (most nodes: 6.1.0)"]);
    assert_line(&driver, &["load", "0.25, 0.50, 0.75", "4 CPUs"]);
    assert_line(&driver, &["memory used", "6/8 GiB, 2 GiB free"]);
    assert_line(&driver, &["disk used", "97/100 GiB, 3 GiB free"]);
    // This host reports neither uptime nor pressure.
    assert_line(&driver, &["uptime", "?"]);
    assert_line(&driver, &["pressure", "cpu ?, memory ?, io ?"]);
    let unavailable_reason = Some("over tcp only the engine is asked".into());
    let bare =
        Machine { memory: Some(8 << 30), read_error: unavailable_reason, ..Machine::default() };
    seen(&mut driver, id(&c, 1), bare);
    assert_line(&driver, &["memory used", "? of 8 GiB"]);
    assert_line(&driver, &["unavailable", "over tcp"]);
}

#[test]
fn node_page_measures_the_disk_on_request() {
    let c = nodes();
    let mut driver = Driver::new(&c, true);
    let request = |driver: &Driver| {
        driver.streams(Session::disk_usage).pop().map(|(call, node)| (call, node.clone()))
    };
    driver.keys("3d");
    assert!(request(&driver).is_none());
    driver.keys("S");
    let (call, node) = request(&driver).unwrap();
    seen(&mut driver, node.clone(), machine("6.1.0"));
    let usage = DiskUsage {
        images: Some(3 << 30),
        volumes: Some(0),
        volume_sizes: Default::default(),
        container_sizes: Default::default(),
        log_sizes: Default::default(),
        writable_layers: Some(0),
        build_cache: Some(Vec::new()),
        logs: Err("no root".into()),
    };
    let event = StorageEvent::DiskUsage(node, DiskScope::Full, Ok(usage));
    driver.send(call.reply(event));
    assert_line(&driver, &["images", "3 GiB"]);
    assert_line(&driver, &["container logs", "?"]);
}

#[test]
fn nodes_view_marks_a_kernel_that_differs_from_the_majority() {
    let c = nodes();
    let mut driver = Driver::new(&c, true);
    driver.keys("3");
    for (index, kernel) in ["6.1.0", "6.1.0", "5.15.0"].into_iter().enumerate() {
        seen(&mut driver, id(&c, index), machine(kernel));
    }
    let screen = driver.screen(220, 20);
    let line = |name: &str| {
        let rows = screen.lines().skip_while(|line| !line.contains("KERNEL")).skip(1);
        rows.clone().find(|line| line.contains(name)).unwrap_or_else(|| panic!("{name}: {screen}"))
    };
    assert!(line("n3").contains("5.15.0 !") && line("n2").contains("6.1.0 "), "{screen}");
    assert!(line("m1").contains("0.25") && line("m1").contains("2 GiB"), "{screen}");
    assert!(!line("n2").contains('!'), "{screen}");
}

#[test]
fn versions_page_compares_all_nodes() {
    let mut c = nodes().node("n4").node("n5");
    c.nodes[4].engine = "20.10.24+dfsg1".into();
    let open = OpenCluster { has_node_access: true, ..OpenCluster::default() };
    for (open, connected_count) in [(OpenCluster::default(), 1), (open, 5)] {
        let mut driver = Driver::with_clusters(vec![open]);
        driver.connect(0);
        driver.send_deltas([vec![skep::cluster::Delta::Cluster(c.info())], c.deltas(1)].concat());
        driver.keys(":versions<enter>");
        assert_eq!(requested_nodes(&driver).map(|nodes| nodes.len()), Some(connected_count));
        let screen = driver.screen(80, 30);
        assert!(screen.contains("unknown for 5 nodes"), "{screen}");
        for (index, kernel) in ["6.1.0", "6.1.0", "5.15.0"].into_iter().enumerate() {
            seen(&mut driver, id(&c, index), machine(kernel));
        }
        if connected_count == 5 {
            insta::assert_snapshot!("versions_80x30", driver.screen(80, 30));
            insta::assert_snapshot!("versions_160x30", driver.screen(160, 30));
        }
        let screen = driver.screen(80, 30);
        let assert_line = |expected: &[&str]| {
            let line = screen.lines().any(|line| expected.iter().all(|word| line.contains(word)));
            assert!(line, "{expected:?}: {screen}");
        };
        assert_line(&["ENGINE", "KERNEL", "SYSTEM", "NODES"]);
        assert_line(&["28.5.2", "6.1.0", "Debian 12", "overlay2", " 2 "]);
        assert_line(&["28.5.2", "!5.15.0", "Debian 12", " 1 "]);
        assert_line(&["!20.10.24+dfsg1", " ? ", " 1 "]);
        assert_line(&["differs from most nodes"]);
        assert_line(&["   m1 n2"]);
        assert_line(&["unknown for 2 nodes"]);
        driver.keys("<esc>");
        driver.advance_secs(1);
        assert_eq!(
            requested_nodes(&driver).map(|nodes| nodes.len()),
            Some(3),
            "the nodes that are low on disk space should still be read"
        );
        for index in 0..3 {
            let disk = Some(Disk { total: 100 << 30, free: 50 << 30, reserved: 0 });
            seen(&mut driver, id(&c, index), Machine { disk, ..machine("6.1.0") });
        }
        driver.advance_secs(15);
        assert_eq!(
            requested_nodes(&driver).map(|nodes| nodes.len()),
            Some(0),
            "closing the page should release the nodes"
        );
    }
    let mut driver = Driver::new(&c, true);
    driver.keys("3V");
    assert!(driver.screen(80, 24).contains("ENGINE"), "{}", driver.screen(80, 24));
}

#[test]
fn load_and_disk_are_shown_at_80_columns_once_measured() {
    let c = nodes();
    let mut driver = Driver::new(&c, true);
    driver.keys("3");
    seen(&mut driver, id(&c, 0), machine("6.1.0"));
    assert!(!driver.screen(80, 24).contains("LOAD"), "only the manager has been read");
    seen(&mut driver, id(&c, 1), machine("6.1.0"));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("0.25") && screen.contains("3 GiB"), "{screen}");
}
