//! The cost of a frame must depend on the visible text, not on the length of an engine message. A
//! view that wraps a whole message, or scans it more than a few times, takes minutes
//! on these inputs.

use skep::cluster::{Availability, TaskState};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
    views::document,
};

/// Large enough to take minutes if a view rescans the text repeatedly.
const FIELD_LEN: usize = 1 << 19;

/// Returns a cluster with `text` in every free-form field.
fn huge(text: &str) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("shop_web", 2);
    c.nodes[1].message = text.into();
    c.nodes[1].availability = Availability::Drain;
    c.nodes[1].labels.push(("zone".into(), text.into()));
    c.tasks.clear();
    for (slot, state) in [(1, TaskState::Failed), (2, TaskState::Pending)] {
        c = c.task(slot, state, text, 10);
    }
    let service = c.last();
    service.labels.push(("note".into(), text.into()));
    service.image = text.into();
    service.constraints.push(text.into());
    c
}

#[test]
fn huge_fields_do_not_slow_down_any_view() {
    for text in crate::support::Sweep::Ordinary
        .one_in(2, ["x".repeat(FIELD_LEN), "a word ".repeat(FIELD_LEN / 7)])
    {
        let mut driver = Driver::new(&huge(&text), false);
        for keys in [
            "1", "2", "3", "4", "5", "6", "7", "<tab>", "<esc>7jj", "3jb", "<esc>W", "<esc>2d",
            "<esc>3jd", "<esc>4d", "<esc>2u", "<esc>f",
        ] {
            driver.keys(keys);
            driver.advance_secs(1);
            driver.screen(80, 24);
        }
        let mut response = document("shop_web", 2);
        response.name = text.as_str().into();
        driver.respond_with_documents(vec![response]);
        assert!(driver.screen(80, 24).contains("Plan: restart"));
        // Cover the message line too, since an engine can return a whole page as its error.
        driver.keys("<esc>:no ");
        driver.keys(&text[..20]);
        driver.screen(80, 24);
    }
}
