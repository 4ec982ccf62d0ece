//! What is failing stays on the screen, however long the lists and the names are.

use skep::cluster::{Availability, Delta, TaskState, UpdateState};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    driver::Driver,
    preview::open,
    realistic_fixture::{healthy, troubled},
};

/// Returns 30 services, of which the `failing` ones have only crashed tasks.
fn services(failing: &[usize]) -> Cluster {
    let mut c = cluster().manager("m1").node("n2");
    for number in 1..=30 {
        c = c.service(&format!("app-{number:02}"), 1);
        if failing.contains(&number) {
            c.tasks.pop();
            c.last().counts = None;
            for age in [40, 30, 20, 10] {
                c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
            }
        }
    }
    c
}

/// Returns the names in the rows of the top pane, and the name under the cursor.
fn listed(driver: &Driver) -> (Vec<String>, String) {
    let screen = driver.screen(80, 24);
    let pane = screen.lines().skip_while(|line| !line.starts_with('╭'));
    let rows = Vec::from_iter(pane.take_while(|line| !line.starts_with('╰')));
    let name = |row: &&str| Some(row[row.find("app-")?..][..6].to_owned());
    let selected = rows.iter().filter(|row| row.contains('›')).find_map(name);
    (rows.iter().filter_map(name).collect(), selected.unwrap_or_default())
}

fn change_to(driver: &mut Driver, cluster: &Cluster, list: u64) {
    let mut cluster = cluster.clone();
    cluster.services.iter_mut().for_each(|service| service.version += 1_000 * list);
    driver.send_deltas(cluster.deltas(list));
    driver.advance_secs(60);
}

#[test]
fn service_that_fails_on_the_screen_stays_there_even_if_others_failed_before() {
    let mut driver = open(&services(&[1, 2, 3, 4]), "2G");
    assert!(listed(&driver).0.contains(&"app-28".to_owned()));

    change_to(&mut driver, &services(&[1, 2, 3, 4, 28]), 2);
    let (names, selected) = listed(&driver);
    assert_eq!(names[..2], ["app-28", "app-01"]);
    assert_eq!(selected, "app-30");
    insta::assert_snapshot!("pinned_rows", driver.screen(80, 24));
}

#[test]
fn healthy_updates_do_not_displace_pinned_failures() {
    let mut c = services(&[1, 2]);
    let mut driver = open(&c, "2G");
    listed(&driver);

    let updating = services(&[]).update(UpdateState::Updating, "").last().update.clone();
    c.services[25..29].iter_mut().for_each(|service| service.update.clone_from(&updating));
    change_to(&mut driver, &c, 2);
    assert_eq!(listed(&driver).0[..2], ["app-01", "app-02"]);
}

#[test]
fn pinned_rows_never_cover_the_cursor() {
    let mut driver = open(&services(&[1, 2, 3]), "2G");
    for number in (1..=30).rev() {
        let (names, selected) = listed(&driver);
        assert_eq!(selected, format!("app-{number:02}"));
        assert_eq!(names[0], "app-01");
        driver.keys("k");
    }
}

#[test]
fn healthy_list_scrolls_without_pins() {
    let (names, _) = listed(&open(&services(&[]), "2G"));
    let first = 31 - names.len();
    assert_eq!(names, Vec::from_iter((first..=30).map(|number| format!("app-{number}"))));
}

#[test]
fn tasks_of_a_failing_service_come_first_but_old_failures_do_not() {
    assert_eq!(listed(&open(&services(&[17]), "4")).0[..2], ["app-17", "app-01"]);

    let recovered =
        services(&[]).task(1, TaskState::Failed, "task: non-zero exit (1)", 30 * 86_400);
    assert_eq!(listed(&open(&recovered, "4")).0[0], "app-01");
}

#[test]
fn narrow_header_keeps_the_count_of_services_that_are_failing() {
    let header = |c: &Cluster| open(c, "").screen(70, 24).lines().next().unwrap().to_owned();
    assert!(header(&troubled()).contains("services"), "{}", header(&troubled()));
    assert!(header(&healthy()).contains("nodes"), "{}", header(&healthy()));
}

#[test]
fn overview_shows_the_tags_at_every_width_from_80_columns() {
    let driver = open(&troubled(), "");
    for width in 80..=200 {
        let screen = driver.screen(width, 35);
        let titles = screen.lines().find(|line| line.contains("REPLICAS")).unwrap();
        assert!(titles.contains("TAG") || titles.contains("IMAGE"), "{screen}");
    }
}

#[test]
fn completed_update_fades() {
    let shows_update = |age| {
        let mut c = cluster().manager("m1").service("a", 1).update(UpdateState::Updating, "");
        c = c.service("b", 1).update(UpdateState::Completed, "");
        c.last().update.as_mut().unwrap().completed = Some(ago(age));
        open(&c, "2H").screen(120, 24).contains("completed")
    };
    assert_eq!([60, 3_600].map(shows_update), [true, false]);
}

#[test]
fn wall_shows_the_activation_that_follows_a_drain() {
    let mut c = cluster().manager("m1").node("n2").service("web", 1);
    let mut driver = open(&c, "w");
    for availability in [Availability::Drain, Availability::Active] {
        c.nodes[1].availability = availability.clone();
        c.nodes[1].version += 100;
        c.nodes[1].updated = Some(driver.now);
        driver.send_deltas(vec![Delta::Nodes(c.nodes.clone())]);
        driver.advance_secs(15);

        let screen = driver.screen(120, 35);
        assert!(screen.contains(&format!("→ {availability}")), "{screen}");
    }
}
