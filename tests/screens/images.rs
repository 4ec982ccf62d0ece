//! The Images screen, the volumes on nodes, and the plans that remove them.

use skep::{
    action::plan::cleanup::{CleanupPlan, RemovalOutcome, RemovalReport},
    cluster::{
        NodeId,
        hosts::{
            CacheRecord, ContainerManager, DiskScope, DiskUsage, LogOwner, LogUsage,
            StoredContainer, StoredImage, StoredVolume,
        },
    },
    session::{Command, Responder, Session, StorageEvent},
    ui::Effect,
};

use crate::{
    cluster_fixture::{ago, cluster},
    driver::{Driver, stream_of},
};

fn driver(read_only: bool) -> Driver {
    Driver::new(&cluster().manager("m1").node("n2").service("shop_api", 2), read_only)
}

fn node(name: &str) -> NodeId {
    NodeId::from(format!("id-of-{name}").as_str())
}

fn image(tag: &str) -> StoredImage {
    StoredImage {
        id: format!("sha256:id-of-{tag}").into(),
        tags: vec![tag.into()],
        size: 200 << 20,
        date: Some(ago(30 * 86_400)),
        is_from_registry: true,
        ..StoredImage::default()
    }
}

/// Returns the responder of each read of images, volumes or disk usage.
fn requests(driver: &Driver) -> Vec<Responder<StorageEvent>> {
    let requests = driver.effects.iter().filter_map(|effect| {
        let images = stream_of(effect, Session::images).map(|(call, _)| call);
        let usage = stream_of(effect, Session::disk_usage).map(|(call, _)| call);
        let volumes = stream_of(effect, Session::volumes)
            .or_else(|| stream_of(effect, Session::volumes_and_containers));
        images.or(usage).or(volumes.map(|(call, _)| call))
    });
    requests.collect()
}

/// Returns the nodes of the latest request for images.
fn listed_nodes(driver: &Driver) -> &[NodeId] {
    &driver.streams(Session::images).pop().expect("images should have been requested").1.nodes
}

/// Sends `events` in response to the latest request, and then finishes it.
fn respond(driver: &mut Driver, events: Vec<StorageEvent>) {
    let call = requests(driver).pop().expect("a request should have been sent");
    events.into_iter().for_each(|event| driver.send(call.reply(event)));
    driver.send(call.end());
}

/// Responds with one needed and one unused image on m1, and an error for n2.
fn respond_with_images(driver: &mut Driver) {
    let current =
        StoredImage { digests: vec!["shop/api@sha256:0123".into()], ..image("shop/api:1.8") };
    let events = vec![
        StorageEvent::Images(node("m1"), Ok(vec![current, image("shop/api:1.2")])),
        StorageEvent::Images(node("n2"), Err("no \u{1b}[2Jroute".into())),
    ];
    respond(driver, events);
}

/// Returns the listings of a volume named `old` on each of `hosts`.
fn volume_listings(hosts: &[&str], size: Option<u64>) -> Vec<StorageEvent> {
    let volume = StoredVolume {
        name: "old".into(),
        driver: "local".into(),
        size,
        ..StoredVolume::default()
    };
    hosts.iter().map(|host| StorageEvent::Volumes(node(host), Ok(vec![volume.clone()]))).collect()
}

fn respond_with_volumes(driver: &mut Driver, hosts: &[&str], size: Option<u64>) {
    respond(driver, volume_listings(hosts, size));
    // Lists are rebuilt at most twice a second.
    driver.advance_secs(1);
}

fn cleanup(driver: &Driver) -> Option<(CleanupPlan, Responder<RemovalReport>)> {
    driver.effects.iter().find_map(|effect| match effect {
        Effect::Session(_, Command::CleanUp(approved, responder)) => {
            Some((approved.plan().clone(), responder.clone()))
        }
        _ => None,
    })
}

fn applied(driver: &Driver) -> Option<CleanupPlan> {
    cleanup(driver).map(|(plan, _)| plan)
}

#[track_caller]
fn assert_line(driver: &Driver, width: u16, words: &[&str]) {
    let screen = driver.screen(width, 24);
    let is_found = screen.lines().any(|line| words.iter().all(|word| line.contains(word)));
    assert!(is_found, "{words:?}\n{screen}");
}

#[test]
fn images_screen_shows_users_reclaimable_space_and_unread_nodes() {
    let mut driver = driver(false);
    driver.keys(":images<enter>");
    assert_line(&driver, 80, &["Images ?"]);
    respond_with_images(&mut driver);
    assert_line(&driver, 80, &["api:1.8", "200 MiB", "30d", "m1", "shop_api"]);
    assert_line(&driver, 80, &["api:1.2", "unused"]);
    assert_line(&driver, 80, &["200 MiB reclaimable"]);
    assert_line(&driver, 80, &["1 of 2 nodes", "n2", "route"]);
    assert!(!driver.screen(80, 24).contains('\u{1b}'));
    driver.keys("3");
    assert_line(&driver, 200, &["m1", "200 MiB"]);
}

#[test]
fn nodes_are_read_only_while_on_screen_and_failed_nodes_less_often() {
    let mut driver = driver(true);
    let wait_a_minute = |driver: &mut Driver| {
        driver.effects.clear();
        driver.advance_secs(61);
        driver.send_deltas(Vec::new());
    };
    wait_a_minute(&mut driver);
    assert!(requests(&driver).is_empty());
    driver.keys(":images<enter>");
    respond_with_images(&mut driver);
    assert_eq!(requests(&driver).len(), 1);
    wait_a_minute(&mut driver);
    assert_eq!(requests(&driver).len(), 1);
    assert_eq!(listed_nodes(&driver), [node("m1")]);
    driver.keys("2");
    wait_a_minute(&mut driver);
    assert!(requests(&driver).is_empty());
}

#[test]
fn prune_shows_its_plan_and_then_its_progress() {
    let mut driver = driver(false);
    driver.keys(":images<enter>K");
    respond_with_images(&mut driver);
    assert_line(&driver, 80, &["Plan: prune images"]);
    assert_line(&driver, 80, &["200 MiB", "image shop/api:1.2"]);
    driver.keys("x");
    assert_line(&driver, 80, &["shop/api:1.8 on m1", "shop_api"]);
    assert_line(&driver, 80, &["n2 is skipped"]);
    assert!(applied(&driver).is_none());
    driver.keys("y");
    assert_eq!(applied(&driver).unwrap().removals.len(), 1);
    assert_line(&driver, 80, &["▱ 0/1"]);
    // The key shows a running prune again instead of planning another.
    let sent = requests(&driver).len();
    driver.keys("<esc>K");
    assert_eq!(requests(&driver).len(), sent);
    let outcome = RemovalOutcome::Conflict("has two names".into());
    let report = RemovalReport { index: 0, outcome, audit_error: None };
    let (_, responder) = cleanup(&driver).unwrap();
    driver.send(responder.reply(report));
    driver.send(responder.end());
    assert_line(&driver, 80, &["▰ 1/1"]);
    assert_line(&driver, 80, &["shop/api:1.2", "has two names"]);
}

#[test]
fn prune_plan_has_the_options_of_the_command() {
    let respond_with_everything = |driver: &mut Driver| {
        let recent = StoredImage { date: Some(ago(2 * 86_400)), ..image("recent:1") };
        let local = StoredImage { is_from_registry: false, ..image("local:1") };
        let cache = CacheRecord { size: 157 << 20, is_in_use: false, last_used: None };
        let owner = LogOwner::Service("shop_api".into());
        let usage = DiskUsage {
            images: None,
            volumes: None,
            volume_sizes: Default::default(),
            container_sizes: Default::default(),
            log_sizes: Default::default(),
            writable_layers: None,
            build_cache: Some(vec![cache]),
            logs: Ok(vec![LogUsage { owner, size: 102 << 20, needs_rotation: true }]),
        };
        let images = StorageEvent::Images(node("m1"), Ok(vec![recent, local]));
        respond(
            driver,
            vec![images, StorageEvent::DiskUsage(node("m1"), DiskScope::Quick, Ok(usage))],
        );
    };
    let mut driver = driver(false);
    driver.keys(":images<enter>K");
    respond_with_everything(&mut driver);
    assert_line(&driver, 80, &["Nothing to remove"]);
    driver.keys("x");
    assert_line(&driver, 80, &["157 MiB on m1"]);
    assert_line(&driver, 80, &["shop_api", "102 MiB"]);
    driver.keys("<tab>B");
    respond_with_everything(&mut driver);
    driver.keys("L3 items<enter>");
    let names = Vec::from_iter(applied(&driver).unwrap().removals.iter().map(|r| r.name()));
    assert_eq!(names, ["recent:1", "local:1", "build cache"]);
}

#[test]
fn prune_on_the_nodes_screen_covers_only_the_selected_node() {
    let mut driver = driver(false);
    driver.keys("3/n2<enter>K");
    assert_eq!(listed_nodes(&driver), [node("n2")]);
}

#[test]
fn canceled_and_read_only_prunes_open_no_plan() {
    for (read_only, keys) in [(false, "K<esc>"), (true, "K")] {
        let mut driver = driver(read_only);
        driver.keys(":images<enter>");
        driver.keys(keys);
        respond_with_images(&mut driver);
        assert!(!driver.screen(80, 24).contains("Plan:"), "{keys}");
    }
}

#[test]
fn volumes_screen_lists_unmounted_volumes_and_measures_on_demand() {
    let mut driver = driver(true);
    let measures = |driver: &Driver| {
        driver.streams(Session::volumes).iter().any(|(_, (_, with_sizes))| *with_sizes)
    };
    driver.keys(":volumes<enter>");
    respond_with_volumes(&mut driver, &["m1"], None);
    assert_line(&driver, 80, &["old", "local", "m1"]);
    assert!(!driver.screen(80, 24).contains("SIZE"));
    assert!(!measures(&driver));
    driver.keys("S");
    assert!(measures(&driver));
    let call = requests(&driver).pop().unwrap();
    driver.send(call.reply(volume_listings(&["m1"], Some(3 << 30)).remove(0)));
    driver.advance_secs(1);
    // Later lists have no sizes, and n2 has never been measured.
    respond_with_volumes(&mut driver, &["m1", "n2"], None);
    assert_line(&driver, 80, &["old", "m1 n2", "3 GiB+"]);
}

#[test]
fn volume_is_removed_from_one_node_after_its_name_is_typed() {
    let mut driver = driver(false);
    driver.keys(":volumes<enter>");
    respond_with_volumes(&mut driver, &["m1", "n2"], None);
    driver.keys("/old<enter><delete>");
    respond_with_volumes(&mut driver, &["m1", "n2"], None);
    assert_line(&driver, 80, &["copies on m1, n2"]);
    driver.keys("<tab>");
    assert_line(&driver, 80, &["remove volume old from m1"]);
    driver.keys("y<enter>");
    assert!(applied(&driver).is_none());
    driver.keys("<tab>old<enter>");
    let plan = applied(&driver).unwrap();
    assert_eq!((plan.removals.len(), &plan.removals[0].node), (1, &node("n2")));
}

#[test]
fn prune_removes_only_the_marked_data_and_a_volume_only_with_its_container() {
    let container = |name: &str, manager, is_stopped, volume: &str| StoredContainer {
        id: name.into(),
        name: name.into(),
        manager,
        is_stopped,
        size: Some(1),
        volumes: vec![volume.into()],
    };
    let volume = |name: &str, size, containers| StoredVolume {
        name: name.into(),
        driver: "local".into(),
        size: Some(size),
        containers,
        ..StoredVolume::default()
    };
    let containers = vec![
        container("stopped", ContainerManager::User, true, "blocked"),
        container("running", ContainerManager::User, false, "busy"),
        container("exited-task", ContainerManager::Swarm, true, "other"),
        container("helper", ContainerManager::Skep, true, "other"),
    ];
    let volumes = vec![volume("busy", 9, 1), volume("blocked", 8, 1), volume("idle", 7, 0)];
    let mut driver = driver(false);
    driver.keys(":images<enter>K");
    respond_with_images(&mut driver);
    driver.keys("<c-a>");
    let events = vec![
        StorageEvent::Volumes(node("m1"), Ok(volumes)),
        StorageEvent::Containers(node("m1"), Ok(containers)),
    ];
    respond(&mut driver, events);

    let marks =
        |driver: &Driver| ["[ ]", "[x]"].map(|mark| driver.screen(80, 24).matches(mark).count());
    assert_eq!(marks(&driver), [4, 0]);
    assert_line(&driver, 80, &["[ ]", "exited-task"]);
    driver.keys(" ");
    assert_eq!(marks(&driver), [2, 2]);
    driver.keys("Gk ");
    assert_eq!(marks(&driver), [4, 0], "the volume can't go without its container");

    driver.keys("g <enter>y<enter>");
    assert!(applied(&driver).is_none());
    driver.keys("<c-u>3 items<enter>");
    let names = Vec::from_iter(applied(&driver).unwrap().removals.iter().map(|r| r.name()));
    assert_eq!(names, ["shop/api:1.2", "stopped", "blocked"]);
}
