//! New problems are listed first on every screen, so older problems don't hide them.

use skep::{
    cluster::{NodeState, TaskState},
    ui::{StartupOptions, WallSettings},
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    driver::Driver,
};

/// Returns a Swarm with two services whose images have been missing for eleven minutes.
fn with_old_problems() -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4");
    for name in ["db", "cache"] {
        c = c.service(name, 1);
        c.last().created = Some(ago(660));
        let id = c.last().id.clone();
        c.tasks.retain(|t| t.service != id);
        c = c.task(1, TaskState::Rejected, "No such image: shop/db:9", 660);
    }
    c
}

/// Marks node n4 as down and advances the clock by twelve seconds.
fn fail_node(driver: &mut Driver) {
    driver.advance_secs(60);
    let mut c = with_old_problems();
    let node = c.nodes.last_mut().unwrap();
    node.version += 1_000;
    node.state = NodeState::Down;
    node.updated = Some(driver.now);
    driver.send_deltas(c.deltas(2));
    driver.advance_secs(1);
    driver.advance_secs(11);
}

fn line_containing<'s>(screen: &'s str, needle: &str) -> &'s str {
    screen.lines().find(|l| l.contains(needle)).unwrap_or_else(|| panic!("no {needle}:\n{screen}"))
}

#[test]
fn new_node_failure_is_listed_before_older_problems() {
    let mut driver = Driver::new(&with_old_problems(), false);
    let strip = |d: &Driver, width| d.screen(width, 24).lines().nth(2).unwrap().to_owned();
    assert!(strip(&driver, 80).contains("cache") && strip(&driver, 80).contains("+1 more"));
    fail_node(&mut driver);
    for width in [80, 120, 200] {
        let strip = strip(&driver, width);
        assert!(strip.contains("n4 is down"));
        assert!(strip.contains("for 12s  +2 older"), "{strip}");
    }
    driver.keys("7");
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        let screen = driver.screen(width, height);
        assert!(line_containing(&screen, "›").contains("n4 is down"), "{screen}");
        assert!(line_containing(&screen, "›").contains("new 12s"), "{screen}");
        assert!(screen.contains("(3 active, 1 new) "), "{screen}");
    }
    // The problem that the user is reading stays selected when it stops being new.
    driver.keys("<tab>");
    driver.advance_secs(6 * 60);
    driver.send_deltas(Vec::new());
    driver.advance_secs(0);
    driver.keys("<tab>");
    let screen = driver.screen(120, 40);
    assert!(line_containing(&screen, "›").contains("n4 is down"), "{screen}");
    assert!(!screen.contains("new"), "{screen}");
    assert!(strip(&driver, 80).contains("cache") && strip(&driver, 80).contains("+2 more"));
    driver.keys("g");
    assert!(line_containing(&driver.screen(120, 40), "›").contains("cache"));
}

#[test]
fn wall_and_clusters_view_list_new_problems_first() {
    let mut driver = Driver::new(&with_old_problems(), true);
    fail_node(&mut driver);
    driver.keys("8");
    let screen = driver.screen(120, 40);
    let row_of = |needle: &str| screen.lines().position(|l| l.contains(needle)).unwrap();
    assert!(row_of("new 12s  node n4 is down") < row_of(" cache"), "{screen}");
    driver.keys("<esc>");

    let options = StartupOptions {
        wall: WallSettings { open_at_startup: true, ..WallSettings::default() },
        ..StartupOptions::default()
    };
    let open = skep::ui::OpenCluster {
        endpoint: "unix:///test.sock".into(),
        ..skep::ui::OpenCluster::default()
    };
    let mut wall = Driver::with_options(options, vec![open]);
    wall.connect(0);
    let mut deltas = vec![skep::cluster::Delta::Cluster(with_old_problems().info())];
    deltas.extend(with_old_problems().deltas(1));
    wall.send_deltas(deltas);
    wall.advance_secs(1);
    fail_node(&mut wall);
    let screen = wall.screen(120, 40);
    assert!(screen.find("node n4 is down").unwrap() < screen.find("cache").unwrap(), "{screen}");
}

/// The two problems are equally severe, and the older one sorts first by name.
#[test]
fn newest_of_several_new_problems_comes_first() {
    let broken = |c: Cluster, name: &str, driver: &Driver| {
        let mut c = c.service(name, 1);
        c.last().created = Some(driver.now);
        let id = c.last().id.clone();
        c.tasks.retain(|t| t.service != id);
        let mut c = c.task(1, TaskState::Rejected, "No such image: shop/late:9", 2);
        let task = c.tasks.last_mut().unwrap();
        task.since = Some(driver.now);
        task.created = Some(driver.now);
        c
    };
    let mut driver = Driver::new(&with_old_problems(), false);
    driver.advance_secs(60);
    let first = broken(with_old_problems(), "aaa", &driver);
    driver.send_deltas(first.deltas(2));
    driver.advance_secs(60);
    let both = broken(first, "zzz", &driver);
    driver.send_deltas(both.deltas(3));
    driver.advance_secs(30);
    let strip = driver.screen(120, 40).lines().nth(2).unwrap().to_owned();
    assert!(strip.contains("zzz") && strip.contains("+1 new"), "{strip}");
}

#[test]
fn long_cross_cluster_problem_list_updates_immediately_only_for_critical_problems() {
    let swarm = |degraded: usize, down: usize| {
        let mut c = cluster().manager("m1");
        for index in 0..degraded + down {
            let replicas = if index < degraded { 4 } else { 1 };
            c = c.service(&format!("s{index}"), replicas);
            c.tasks.pop();
            c = c.task(replicas, TaskState::Pending, "no suitable node", 600);
        }
        c
    };
    let mut driver = Driver::new(&swarm(25, 0), true);
    driver.keys("8");
    // There is one problem per service, plus one for excessive reservations.
    for (list, (current, secs, shown)) in
        (2..).zip([(swarm(26, 0), 1, 26), (swarm(26, 0), 2, 27), (swarm(26, 1), 1, 28)])
    {
        driver.send_deltas(current.deltas(list));
        driver.advance_secs(secs);
        let screen = driver.screen(120, 40);
        assert!(screen.contains(&format!("All problems {shown} ")), "{shown}: {screen}");
    }
}
