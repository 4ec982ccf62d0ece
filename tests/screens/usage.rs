//! CPU and memory on screen, and which tasks the UI asks the session to sample.

use std::sync::Arc;

use skep::{
    cluster::{Metric, Sample, SampleBatch, SampleError, SampleSource, SampleTarget, Task},
    session::{Command, Event},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
};

fn with_containers(mut c: Cluster) -> Cluster {
    for task in &mut c.tasks {
        task.container = Some(format!("container-of-{}", task.id).into());
        Arc::make_mut(&mut task.spec).limits.memory = 256 << 20;
    }
    c
}

fn shop() -> Cluster {
    let nodes = cluster().manager("m1").node("n2").node("n3");
    with_containers(nodes.service("shop_api", 2).service("shop_db", 1).service("shop_web", 3))
}

/// Returns the tasks that the UI most recently asked the session to sample.
fn targets(driver: &Driver) -> &[SampleTarget] {
    let targets = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Sample(targets)) => Some(targets),
        _ => None,
    });
    targets.map_or(&[], |targets| targets)
}

/// Feeds the UI two minutes of growing usage. The node `n3` is unreachable.
fn sampled(c: &Cluster) -> Driver {
    let mut driver = Driver::new(c, true);
    for round in 1..=24 {
        driver.advance_secs(5);
        driver.send_deltas(Vec::new());
        for node in &c.nodes {
            let sample = |(index, task): (usize, &Task)| {
                let load = (index + 1) as f64 * f64::from(round);
                let sample = Sample::default().with(Metric::Cpu, load / 2.0);
                (
                    task.id.clone(),
                    sample.with(Metric::Memory, load * 1.5e6).with(Metric::NetworkIn, load * 1e3),
                )
            };
            let tasks =
                c.tasks.iter().enumerate().filter(|(_, t)| t.node.as_ref() == Some(&node.id));
            let samples = match &*node.hostname {
                "n3" => Err(SampleError {
                    reason: "ssh://n3: permission denied".into(),
                    hint: "run 'skep nodes --login'".into(),
                }),
                _ => Ok(tasks.map(sample).collect()),
            };
            driver.send(Event::Samples(SampleBatch {
                source: SampleSource::Node(node.id.clone()),
                samples,
            }));
        }
    }
    driver
}

#[test]
fn tasks_are_sampled_only_while_usage_is_on_screen() {
    let mut driver = Driver::new(&shop(), true);
    assert_eq!(targets(&driver).len(), 0, "the Overview shows no usage");
    for (keys, count) in [
        ("2", 6),
        ("5", 0),
        ("3", 6),
        ("7", 0),
        ("4", 6),
        ("d", 1),
        ("<esc>y", 0),
        ("<esc>9", 6),
        ("1", 0),
        (":usage<enter>", 6),
        ("/db<enter>", 1),
        ("p", 0),
        ("pw", 0),
    ] {
        driver.keys(keys);
        assert_eq!(targets(&driver).len(), count, "after {keys}");
    }
}

#[test]
fn hidden_rows_are_sampled_only_when_sorted_by_usage() {
    let c = (0..100).fold(cluster().manager("m1"), |c, n| c.service(&format!("svc{n}"), 1));
    let mut driver = Driver::new(&with_containers(c), true);
    driver.keys("2");
    driver.screen(80, 24);
    driver.advance_secs(1);
    assert!((10..24).contains(&targets(&driver).len()), "{}", targets(&driver).len());
    driver.keys(":usage<enter>");
    assert_eq!(targets(&driver).len(), 100);
}

#[test]
fn screens_show_partial_sums_and_the_unreachable_node() {
    let mut driver = sampled(&shop());
    for (name, keys) in [
        ("services", "2"),
        ("nodes", "3"),
        ("tasks", "4"),
        ("stacks", "9"),
        ("list", ":usage<enter>"),
        ("describe", "d"),
        ("wall", "<esc>wkk"),
    ] {
        driver.keys(keys);
        insta::assert_snapshot!(format!("usage_{name}_80x24"), driver.screen(80, 24));
    }
    assert_eq!(targets(&driver).len(), 6, "the wall's usage page samples every task");
}

#[test]
fn old_samples_are_marked_as_stale() {
    let mut driver = sampled(&shop());
    driver.keys(":usage<enter>");
    driver.advance_secs(30);
    driver.send_deltas(Vec::new());
    insta::assert_snapshot!("usage_stale_120x12", driver.screen(120, 12));
}
