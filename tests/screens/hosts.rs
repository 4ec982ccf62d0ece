//! The meters of a node's host, the tabs of its preview, and its shell.

use std::sync::Arc;

use serde_json::json;
use skep::{
    cluster::{
        NodeId,
        grant::ClusterNo,
        hosts::{
            ContainerManager, CpuTime, Disk, DiskScope, DiskUsage, LogOwner, LogUsage, Machine,
            StoredContainer, StoredVolume,
        },
        usage::{Metric, OtherUsage, Sample},
    },
    commands::{shell_grant, write_grant},
    engine::decode_containers,
    session::{
        Command, Event, Responder, Session, StorageEvent,
        access::{NodeAccess, NodeAccessStatus},
    },
    ui::{Effect, OpenCluster},
};

use crate::{cluster_fixture::cluster, driver::Driver};

fn node(name: &str) -> NodeId {
    NodeId::from(format!("id-of-{name}").as_str())
}

/// Reports two readings of a host with four cores, between which `percent` of them were busy.
fn report(driver: &mut Driver, name: &str, percent: u64) {
    for (busy, total) in [(0, 1_000), (percent * 10, 2_000)] {
        let machine = Machine {
            cpus: Some(4),
            cpu_time: Some(CpuTime { busy, total }),
            memory: Some(8 << 30),
            available_memory: Some(6 << 30),
            disk: Some(Disk { total: 100 << 30, free: 40 << 30, reserved: 0 }),
            ..Machine::default()
        };
        let status =
            NodeAccessStatus { access: NodeAccess::Local, machine: Some(Arc::new(machine)) };
        driver.send(Event::Node(node(name), Box::new(status)));
        driver.advance_secs(1);
    }
}

/// Opens Nodes with the cursor on n2, which runs no task.
fn nodes_view() -> Driver {
    let mut driver = Driver::new(&cluster().manager("m1").service("web", 1).node("n2"), false);
    driver.keys("3j");
    report(&mut driver, "m1", 5);
    report(&mut driver, "n2", 75);
    driver
}

#[track_caller]
fn line_with(driver: &Driver, words: &[&str]) -> usize {
    let screen = driver.screen(80, 24);
    let found = screen.lines().position(|line| words.iter().all(|word| line.contains(word)));
    found.unwrap_or_else(|| panic!("{words:?}\n{screen}"))
}

fn commands(driver: &Driver) -> impl DoubleEndedIterator<Item = &Command> {
    driver.effects.iter().filter_map(|effect| match effect {
        Effect::Session(_, command) => Some(command),
        _ => None,
    })
}

/// Returns the responders of the requests that have measured a whole disk.
fn measurements(driver: &Driver) -> Vec<Responder<StorageEvent>> {
    let calls = driver.streams(Session::images).into_iter();
    calls.filter(|(_, listing)| listing.disk == Some(DiskScope::Full)).map(|call| call.0).collect()
}

#[test]
fn meters_show_the_host_until_its_reading_is_old() {
    let mut driver = nodes_view();
    line_with(&driver, &["n2", "75%", "25%", "60%"]);
    assert!(!driver.screen(80, 24).contains("tasks only"));
    driver.advance_secs(61);
    driver.send_deltas(Vec::new());
    assert!(!driver.screen(80, 24).contains("75%"));
}

#[test]
fn map_has_the_meters_of_the_host() {
    let mut driver = nodes_view();
    driver.keys("M");
    line_with(&driver, &["host  cpu", "75%"]);
    line_with(&driver, &["host  mem", "25%"]);
}

#[test]
fn hosts_are_read_often_only_while_their_meters_are_on_screen() {
    let shows_meters = |driver: &Driver| {
        commands(driver).rev().find_map(|command| match command {
            Command::ShowMeters(shows_meters) => Some(*shows_meters),
            _ => None,
        })
    };
    let mut driver = nodes_view();
    assert_eq!(shows_meters(&driver), Some(true));
    driver.keys("2");
    assert_eq!(shows_meters(&driver), Some(false));

    // The map knows which meters fit once it has been drawn.
    driver.keys("M");
    driver.screen(80, 24);
    driver.advance_secs(1);
    assert_eq!(shows_meters(&driver), Some(true));
}

#[test]
fn connected_hosts_are_read_now_and_then_in_any_view() {
    let reads = |driver: &Driver| {
        let is_read =
            |command: &&Command| matches!(command, Command::PollNode(id) if *id == node("n2"));
        commands(driver).filter(is_read).count()
    };
    let mut driver = nodes_view();
    assert_eq!(reads(&driver), 0, "a host on screen is polled anyway");
    driver.keys("2");
    for (seconds, expected) in [(10, 1), (100, 1), (30, 2)] {
        driver.advance_secs(seconds);
        driver.send_deltas(Vec::new());
        assert_eq!(reads(&driver), expected);
    }
}

#[test]
fn tasks_tab_attributes_the_rest_of_the_host_only_if_all_containers_are_known() {
    let mut driver = nodes_view();
    let respond = |driver: &mut Driver, cpu: Option<f64>| {
        let usage =
            Sample::default().with(Metric::Cpu, cpu).with(Metric::Memory, 512.0 * 1_048_576.0);
        let others = OtherUsage {
            containers: vec![("stray".into(), usage)],
            processes: vec![("restic".into(), 180)],
        };
        driver.answer(Session::sample_other_containers, Some(others));
    };
    respond(&mut driver, None);
    line_with(&driver, &["Outside Docker", "?", "1.5G"]);
    respond(&mut driver, Some(40.0));
    line_with(&driver, &["restic", "180%"]);
    assert!(
        line_with(&driver, &["Outside Docker", "260%"])
            < line_with(&driver, &["stray", "40%", "512M"])
    );
}

#[test]
fn disk_tab_measures_when_it_opens_and_stops_on_escape_or_when_it_closes() {
    let mut driver = nodes_view();
    assert!(measurements(&driver).is_empty());
    driver.keys(".");
    driver.advance_secs(1);
    driver.keys("<esc>");
    driver.advance_secs(1);
    let [first] = &measurements(&driver)[..] else { panic!("{:?}", measurements(&driver)) };
    assert!(first.is_canceled());

    driver.keys("S");
    let second = measurements(&driver).remove(1);
    assert!(!second.is_canceled());
    driver.keys("2");
    assert!(second.is_canceled());
}

#[test]
fn disk_tab_never_connects_to_a_node_by_itself() {
    let mut driver = Driver::new(&cluster().manager("m1").node("n2"), false);
    driver.keys("3j.");
    driver.advance_secs(1);
    assert!(measurements(&driver).is_empty());
    driver.keys("S");
    assert_eq!(measurements(&driver).len(), 1);
}

/// Opens the Disk tab of a node with two volumes and one large log.
fn measured_disk() -> Driver {
    let mut driver = nodes_view();
    driver.keys(".");
    driver.advance_secs(1);
    let volume = |name: &str| StoredVolume {
        name: name.into(),
        driver: "local".into(),
        ..StoredVolume::default()
    };
    let usage = DiskUsage {
        images: Some(0),
        volumes: Some(30 << 30),
        volume_sizes: [("small".into(), 10 << 30), ("large".into(), 20 << 30)].into(),
        writable_layers: Some(0),
        container_sizes: Default::default(),
        log_sizes: [("c0ffee000001".into(), 230 << 20)].into(),
        build_cache: Some(Vec::new()),
        logs: Ok(vec![LogUsage {
            owner: LogOwner::Service("web".into()),
            size: 5 << 30,
            needs_rotation: true,
        }]),
    };
    let call = measurements(&driver).remove(0);
    for event in [
        StorageEvent::Volumes(node("n2"), Ok(vec![volume("small"), volume("large")])),
        StorageEvent::Containers(node("n2"), Ok(Vec::new())),
        StorageEvent::DiskUsage(node("n2"), DiskScope::Full, Ok(usage)),
    ] {
        driver.send(call.reply(event));
    }
    driver
}

/// Lists the container that has the large log. It is that of the first task of `web`.
fn list_container(driver: &mut Driver, state: &str) {
    let task = &cluster().manager("m1").service("web", 1).tasks[0];
    let labels = json!({
        "com.docker.swarm.task.id": task.id.as_str(),
        "com.docker.swarm.task.name": "web.1.x",
        "com.docker.swarm.node.id": node("n2").as_str(),
    });
    let list =
        json!([{ "Id": "c0ffee000001", "Names": ["/web.1.x"], "State": state, "Labels": labels }]);
    let listed = decode_containers(list.to_string().as_bytes()).unwrap();
    driver.send(Event::Containers(node("n2"), Box::new(Ok(listed))));
    driver.advance_secs(1);
}

#[test]
fn log_of_a_stopped_task_is_freed_through_a_plan() {
    let mut driver = measured_disk();
    driver.keys("<enter>.");
    list_container(&mut driver, "exited");
    line_with(&driver, &["230 MiB", "stopped task"]);

    driver.keys("K");
    let container = StoredContainer {
        id: "c0ffee000001".into(),
        name: "web.1.x".into(),
        manager: ContainerManager::Swarm,
        is_stopped: true,
        size: Some(1),
        volumes: Vec::new(),
    };
    let (call, _) = driver.streams(Session::volumes_and_containers).pop().unwrap();
    driver.send(call.reply(StorageEvent::Volumes(node("n2"), Ok(Vec::new()))));
    driver.send(call.reply(StorageEvent::Containers(node("n2"), Ok(vec![container]))));
    driver.send(call.end());
    insta::assert_snapshot!(driver.screen(80, 24));
    line_with(&driver, &["Removes 1 container", "230 MiB"]);
}

#[test]
fn disk_tab_lists_the_largest_items_and_leads_to_the_rotation_of_a_log() {
    let mut driver = measured_disk();
    line_with(&driver, &["Volumes", "30 GiB", "2 unused"]);
    line_with(&driver, &["Logs", "5 GiB", "web"]);
    line_with(&driver, &["Not Docker", "25 GiB"]);

    driver.keys("<enter>");
    assert!(line_with(&driver, &["20 GiB", "large"]) < line_with(&driver, &["10 GiB", "small"]));
    assert!(driver.documents_request().is_none());
    driver.keys(".");
    list_container(&mut driver, "running");
    line_with(&driver, &["web", "230 MiB", "log never rotated"]);
    driver.keys("<enter>");
    assert!(driver.documents_request().is_some(), "the update should read the service");
}

#[test]
fn shell_on_a_node_is_confirmed_in_production_and_disabled_in_read_only_mode() {
    for (read_only, production, expected) in
        [(false, false, [1, 1]), (false, true, [0, 1]), (true, false, [0, 0])]
    {
        let open = OpenCluster {
            grant: write_grant(ClusterNo(0), read_only, production),
            shell: shell_grant(ClusterNo(0), read_only, production),
            ..OpenCluster::default()
        };
        let mut driver = Driver::with_clusters(vec![open]).loaded_with(&cluster().manager("m1"));
        let shells = ["3!", "m1<enter>"].map(|keys| {
            driver.keys(keys);
            driver.calls(Session::host_shell).len()
        });
        assert_eq!(shells, expected, "read-only: {read_only}, production: {production}");
    }
}
