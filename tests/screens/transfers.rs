//! The forms of a backup, a restore and a move.

use skep::{cluster::Mount, session::Session};

use crate::{cluster_fixture::cluster, driver::Driver};

/// Types `keys` in a Swarm whose only service has a local volume.
fn driver_after(keys: &str) -> Driver {
    let mut c = cluster().manager("m1").node("n2").node("n3").service("db", 1);
    c.last().mounts = vec![Mount {
        kind: "volume".into(),
        source: "data".into(),
        target: "/data".into(),
        read_only: false,
        driver: "local".into(),
        filesystem: "".into(),
        ..Default::default()
    }];
    let mut driver = Driver::new(&c, false);
    driver.keys(keys);
    driver
}

#[test]
fn forms_have_defaults_and_choices() {
    for (name, keys) in
        [("backup", ":volumes<enter>W<down>"), ("restore", ":volumes<enter>E"), ("move", "2m<tab>")]
    {
        insta::assert_snapshot!(format!("{name}_form"), driver_after(keys).screen(80, 24));
    }
}

#[test]
fn backup_of_a_service_is_that_of_its_only_volume() {
    let screen = driver_after("2W").screen(80, 24);
    assert!(screen.contains("data-") && screen.contains(".tar.gz"), "{screen}");
}

#[test]
fn restore_offers_the_newest_backup_of_its_volume_and_rejects_bad_values() {
    let mut driver = driver_after(":volumes<enter>E");
    let names = ["20260101T000000", "20260202T000000", "old-20260303T000000"];
    let names = names.map(|name| format!("data-{name}.tar.gz"));
    driver.answer(Session::list_directory, names.into());
    driver.keys("<down><down><down>x<enter>");
    insta::assert_snapshot!("restore_form_error", driver.screen(80, 24));
}
