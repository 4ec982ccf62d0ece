//! The Services list says each stack's name once, and gives the reason of a row in trouble.

use skep::{cluster::TaskState, config::Slot, ui::Appearance};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
    preview::open,
};

const STACKS: [&str; 3] = ["accounting-production", "storefront-production", "warehouse-staging"];

/// Returns three stacks of eight services each.
fn stacks() -> Cluster {
    let mut c = cluster().manager("m1");
    for (index, stack) in STACKS.iter().enumerate() {
        for number in 0..8 {
            c = c.service(&format!("{stack}_worker-{}", index * 8 + number), 1);
        }
    }
    c
}

fn selected_row(driver: &Driver) -> String {
    driver.selected_row((80, 24))
}

#[test]
fn heading_of_the_first_row_stays_while_the_cursor_visits_every_service() {
    let mut driver = open(&stacks(), "2");
    for (key, numbers) in [("j", Vec::from_iter(0..24)), ("k", (0..24).rev().collect())] {
        for number in numbers {
            let screen = driver.screen(80, 24);
            assert!(selected_row(&driver).contains(&format!(" worker-{number} ")), "{screen}");
            assert_eq!(screen.matches(STACKS[number / 8]).count(), 1, "{screen}");
            assert!(screen.matches("● worker-").count() >= 7, "{screen}");
            driver.keys(key);
        }
    }
}

#[test]
fn click_selects_the_row_under_the_pointer_and_no_heading() {
    let mut driver = open(&stacks(), "2G");
    for text in ["worker-17 ", STACKS[2]] {
        driver.click(driver.find(text, (80, 24)), (80, 24));
        assert!(selected_row(&driver).contains("worker-17 "), "{}", driver.screen(80, 24));
    }
}

#[test]
fn another_sort_order_is_flat() {
    let screen = open(&stacks(), "2o").screen(120, 30);
    assert!(screen.contains("● accounting-production_worker-1 "), "{screen}");
}

#[test]
fn service_that_cannot_be_placed_comes_first_with_its_reason() {
    let mut c = stacks().service("warehouse-staging_importer", 1);
    c.tasks.pop();
    let error = "no suitable node (insufficient resources on 1 node)";
    let c = c.task(1, TaskState::Pending, error, 600);
    let driver = open(&c, "");
    insta::assert_snapshot!("grouped_services", driver.screen(80, 24));
    assert!(selected_row(&driver).contains("_importer"), "{}", driver.screen(80, 24));

    // The selected row keeps its colors.
    let (x, y) = driver.find("›✗", (80, 24));
    let critical = Appearance::default().theme.style(Slot::Critical).fg;
    assert_eq!(Some(driver.buffer(80, 24)[(x + 1, y)].fg), critical);
}
