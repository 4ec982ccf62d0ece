//! CPU and memory on screen, and which tasks the UI asks the session to sample.

use std::sync::Arc;

use skep::{
    cluster::{
        Delta, ListId, ListScope, NodeState, Subject, Task, TaskState,
        usage::{Metric, Sample, SampleBatch, SampleError, SamplePace, SampleSource, SampleTarget},
    },
    session::{Command, Event},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, cluster, listed},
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

/// Returns the tasks that the UI most recently asked the session to sample at `pace`.
fn targets_at(driver: &Driver, pace: SamplePace) -> Vec<&SampleTarget> {
    let targets = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Sample(targets)) => Some(targets),
        _ => None,
    });
    targets.into_iter().flatten().filter(|target| target.pace == pace).collect()
}

fn targets(driver: &Driver) -> Vec<&SampleTarget> {
    targets_at(driver, SamplePace::Normal)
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
fn tasks_are_sampled_at_the_normal_pace_only_while_usage_is_on_screen() {
    let mut driver = Driver::new(&shop(), true);
    assert_eq!(targets(&driver).len(), 0, "the Overview samples slowly");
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
        ("//^shop_db/<enter>", 1),
        ("p", 0),
        ("pw", 6),
    ] {
        driver.keys(keys);
        assert_eq!(targets(&driver).len(), count, "after {keys}");
    }
}

#[test]
fn hidden_rows_are_sampled_only_when_sorted_by_usage() {
    let c = (0..100).fold(cluster().manager("m1"), |c, n| c.service(&format!("svc{n}"), 1));
    let mut driver = Driver::new(&with_containers(c), true);
    driver.keys("2H");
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
        ("list", "2%"),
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

#[test]
fn small_swarm_is_sampled_slowly_from_the_first_usage_view_until_the_user_is_idle() {
    let slow = |driver: &Driver| targets_at(driver, SamplePace::Slow).len();
    let mut driver = Driver::new(&shop(), true);
    driver.keys("5");
    assert_eq!(slow(&driver), 0, "no usage has been shown");
    driver.keys("%//^shop_db/<enter>");
    assert_eq!((targets(&driver).len(), slow(&driver)), (1, 5));
    driver.keys("5");
    assert_eq!((targets(&driver).len(), slow(&driver)), (0, 6));
    driver.advance_secs(300);
    assert_eq!(slow(&driver), 0);
    driver.keys("j");
    assert_eq!(slow(&driver), 6);
}

#[test]
fn large_swarm_is_not_sampled_in_the_background() {
    let mut driver = Driver::new(&with_containers(shop().service("many", 300)), true);
    driver.keys("%5");
    assert_eq!(targets_at(&driver, SamplePace::Slow).len() + targets(&driver).len(), 0);
}

#[test]
fn slow_samples_leave_no_gaps_in_the_history() {
    let c = shop();
    let mut store = c.store();
    let task = &c.tasks[0];
    let mut now = crate::cluster_fixture::NOW;
    let subject = Subject::Task(task.id.clone(), task.service.clone());
    let gaps = |store: &skep::cluster::Store, now| {
        let history = store.usage().history(store.usage_tasks(&subject), Metric::Memory, 90, now);
        history.into_iter().skip_while(Option::is_none).filter(Option::is_none).count()
    };
    for _ in 0..10 {
        let samples = Ok(vec![(task.id.clone(), Sample::default().with(Metric::Memory, 1e6))]);
        store.apply(Delta::Samples(SampleBatch { source: SampleSource::Prometheus, samples }), now);
        for _ in 0..15 {
            now = now.add_nanos(1_000_000_000);
            assert_eq!(gaps(&store, now), 0);
        }
    }
    assert!(gaps(&store, now.add_nanos(60_000_000_000)) >= 6, "missing samples are still a gap");
}

#[test]
fn charts_show_the_limit_restarts_and_deploys() {
    let c = shop().task(1, TaskState::Failed, "task: non-zero exit (137)", -40);
    let mut driver = sampled(&c);
    let mut services = c.services.clone();
    let web = services.last_mut().unwrap();
    web.version += 1_000;
    web.updated = Some(driver.now);
    web.image = "shop/web:2".into();
    web.spec = r#"{"Name":"shop_web"}"#.into();
    driver.send_deltas(vec![listed(&services)]);
    driver.keys("%/web<enter>");
    let screen = driver.screen(160, 45);
    assert!(screen.contains("✗ restart") && screen.contains("▲ deploy"), "{screen}");
    insta::assert_snapshot!("historys_160x45", screen);
    driver.keys("//^shop_db/<enter>");
    let screen = driver.screen(160, 45);
    assert!(!screen.contains("✗ restart") && !screen.contains("▲ deploy"), "{screen}");
}

#[test]
fn wide_overview_charts_the_swarm_until_the_user_is_idle() {
    let mut driver = sampled(&shop());
    insta::assert_snapshot!("usage_overview_160x45", driver.screen(160, 45));
    driver.advance_secs(1);
    assert_eq!(targets_at(&driver, SamplePace::Slow).len(), 6);
    driver.advance_secs(300);
    assert_eq!(targets_at(&driver, SamplePace::Slow).len() + targets(&driver).len(), 0);
    assert!(!driver.screen(160, 45).contains("Memory"));
}

#[test]
fn map_shows_meters_and_charts() {
    let mut driver = sampled(&shop());
    driver.keys("M");
    insta::assert_snapshot!("usage_map_160x45", driver.screen(160, 45));
    driver.advance_secs(1);
    assert_eq!(targets(&driver).len(), 6);
}

#[test]
fn charts_draw_at_any_size() {
    let mut driver = sampled(&shop());
    for keys in ["1", "%", "M", "<tab>"] {
        driver.keys(keys);
        for width in [60, 80, 140, 250] {
            for height in [9, 12, 16, 21, 28, 29, 33, 70] {
                driver.buffer(width, height);
            }
        }
    }
}

#[test]
fn limit_history_follows_the_number_of_sampled_tasks() {
    let c = shop();
    let mut store = c.store();
    let now = crate::cluster_fixture::NOW;
    let later = now.add_nanos(30_000_000_000);
    for (at, tasks) in [(now, &c.tasks[..2]), (later, &c.tasks[..1])] {
        let sample = Sample::default().with(Metric::Memory, 1e6);
        let samples = Ok(tasks.iter().map(|task| (task.id.clone(), sample)).collect());
        store.apply(Delta::Samples(SampleBatch { source: SampleSource::Prometheus, samples }), at);
    }
    let limit = f64::from(256 << 20);
    let limits = store.usage().limit_history(&c.tasks, Metric::Memory, 4, later);
    assert_eq!(limits, [Some(2.0 * limit), None, None, Some(limit)]);
}

#[test]
fn service_stays_in_the_usage_view_after_its_only_task_has_failed() {
    let mut c = with_containers(cluster().manager("m1").service("web", 1).service("shop_db", 1));
    let mut driver = sampled(&c);
    driver.keys("%//^shop_db/<enter>");
    let db = c.services[1].id.clone();
    for task in c.tasks.iter_mut().filter(|task| task.service == db) {
        task.state = TaskState::Failed;
        task.version += 1_000;
    }
    let list = ListId(99);
    let begin = Delta::TasksBegin(list, ListScope::All);
    driver.send_deltas(vec![begin, Delta::Tasks(list, c.tasks.clone()), Delta::TasksEnd(list)]);
    let screen = driver.screen(160, 45);
    assert!(screen.contains("›✗ shop_db") && screen.contains("not running"), "{screen}");
}

#[test]
fn form_shows_the_usage_of_the_busiest_task_next_to_the_limits() {
    let c = with_containers(cluster().manager("m1").service("shop_db", 2));
    let mut driver = Driver::new(&c, false);
    driver.keys("2u<tab>");
    driver.respond_with_documents(vec![crate::views::document("shop_db", 2)]);
    assert_eq!(targets(&driver).len(), 2);
    let sample = |(task, megabytes): (&Task, f64)| {
        let sample = Sample::default().with(Metric::Cpu, 25.0);
        (task.id.clone(), sample.with(Metric::Memory, megabytes * 1_048_576.0))
    };
    let samples = Ok(c.tasks.iter().zip([40.0, 58.0]).map(sample).collect());
    let source = SampleSource::Node(c.nodes[0].id.clone());
    driver.send(Event::Samples(SampleBatch { source, samples }));
    driver.keys("<tab><tab>32M");
    insta::assert_snapshot!("form_usage", driver.screen(80, 24));
}

#[test]
fn sparklines_of_a_column_share_one_scale() {
    let mut c = cluster().manager("m1").service("a", 1).service("b", 1).service("c", 4);
    c.tasks.iter_mut().for_each(|task| task.container = Some(task.id.as_str().into()));
    let mut driver = sampled(&c);
    driver.keys("2");
    driver.screen(160, 24);
    driver.advance_secs(1);
    let screen = driver.screen(160, 24);
    let peak = |name: &str| {
        let row = screen.lines().find(|line| line.contains(&format!("● {name}  "))).unwrap();
        row.chars().filter(|c| ('▁'..='█').contains(c)).max()
    };
    assert_eq!([peak("a"), peak("c")], [Some('▁'), Some('▅')], "{screen}");
}

#[test]
fn wall_keeps_node_meters_when_narrow_and_blames_no_login_for_a_dead_node() {
    let mut c = shop();
    let mut driver = sampled(&c);
    driver.keys("w");
    insta::assert_snapshot!("wall_meters_80x24", driver.screen(80, 24));
    c.nodes[2].state = NodeState::Down;
    c.nodes[2].version += 1;
    driver.send_deltas(vec![Delta::Nodes(c.nodes.clone())]);
    driver.keys("j");
    insta::assert_snapshot!("wall_usage_dead_node_80x24", driver.screen(80, 24));
}

#[test]
fn overview_samples_only_the_rows_that_it_shows() {
    let c = (0..40).fold(cluster().manager("m1"), |c, n| c.service(&format!("svc{n}"), 1));
    let mut driver = Driver::new(&with_containers(c), true);
    driver.screen(80, 24);
    driver.advance_secs(1);
    let listed = driver.screen(80, 24).matches("● svc").count();
    assert_eq!(targets_at(&driver, SamplePace::Slow).len(), listed);

    driver.advance_secs(600);
    assert!(targets_at(&driver, SamplePace::Slow).is_empty(), "nobody is looking");
}
