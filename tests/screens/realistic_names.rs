//! Every view and the wall, on a cluster with long names.

use ratatui::{
    buffer::{Buffer, Cell},
    style::Modifier,
};
use skep::{
    cluster::{
        Delta, Mode, Node, TaskState,
        usage::{Metric, Sample, SampleBatch, SampleError, SampleSource},
    },
    config::{ColorDepth, Slot, TerminalColors, Theme, Themes},
    session::Event,
    ui::{Appearance, OpenCluster, StartupOptions},
};

use crate::{
    cluster_fixture::{Cluster, NOW},
    driver::Driver,
    realistic_fixture::{CRASHING_SERVICE, DOMAIN, HOSTS, REGISTRY, healthy, troubled},
    views::document,
};

const SIZES: [(u16, u16); 2] = [(80, 24), (120, 35)];
/// Each view's name and the keys that open it.
const VIEWS: [(&str, &str); 19] = [
    ("overview", "1"),
    ("services", "2"),
    ("nodes", "3"),
    ("tasks", "4"),
    ("events", "5"),
    ("logs", "2l"),
    ("problems", "7"),
    ("clusters", "8"),
    ("stacks", "9"),
    ("all", "0"),
    ("sites", "@"),
    ("map", "M"),
    ("networks", ":networks<enter>"),
    ("secrets", ":secrets<enter>"),
    ("configs", ":configs<enter>"),
    ("volumes", ":volumes<enter>"),
    ("images", ":images<enter>"),
    ("usage", ":usage<enter>"),
    ("wall", "w"),
];

fn open(cluster: &Cluster, keys: &str) -> Driver {
    let mut driver = Driver::new(cluster, false);
    driver.keys(keys);
    driver.advance_secs(1);
    driver
}

fn open_in_theme(cluster: &Cluster, theme: &Theme) -> Driver {
    let appearance = Appearance { theme: theme.clone(), ..Appearance::default() };
    let options = StartupOptions { appearance, ..StartupOptions::default() };
    let mut driver = Driver::with_options(options, vec![OpenCluster::default()]);
    driver.connect(0);
    driver.send_deltas(
        [Delta::Cluster(cluster.info())].into_iter().chain(cluster.deltas(1)).collect(),
    );
    driver
}

fn send_samples(driver: &mut Driver, cluster: &Cluster, node: &Node, is_readable: bool) {
    let sample = Sample::default().with(Metric::Cpu, 12.0).with(Metric::Memory, 96e6);
    let tasks = cluster.tasks.iter().filter(|task| task.node.as_ref() == Some(&node.id));
    let samples = if is_readable {
        Ok(tasks.map(|task| (task.id.clone(), sample)).collect())
    } else {
        let hint = "configure the login under [nodes] in the config file (see 'skep help nodes')";
        Err(SampleError { reason: "permission denied".into(), hint: hint.into() })
    };
    driver
        .send(Event::Samples(SampleBatch { source: SampleSource::Node(node.id.clone()), samples }));
}

fn has_color_of_trouble(buffer: &Buffer) -> bool {
    let theme = Appearance::default().theme;
    let colors = [Slot::Warn, Slot::Critical].map(|slot| theme.style(slot).fg);
    buffer.content.iter().any(|cell| cell.symbol() != " " && colors.contains(&Some(cell.fg)))
}

#[test]
fn every_view_matches_its_snapshot() {
    let cluster = troubled();
    for (name, keys) in VIEWS {
        let driver = open(&cluster, keys);
        for (width, height) in SIZES {
            insta::assert_snapshot!(
                format!("{name}_{width}x{height}"),
                driver.screen(width, height)
            );
        }
    }
}

#[test]
fn no_view_cuts_a_name_twice_or_shows_the_domain_of_a_node() {
    let cluster = troubled();
    // The details below the problems use full names.
    for (name, keys) in VIEWS.into_iter().filter(|(name, _)| *name != "problems") {
        let driver = open(&cluster, keys);
        for (width, height) in SIZES {
            let screen = driver.screen(width, height);
            let mut words = screen.split([' ', '\n', '│']);
            assert!(words.all(|word| word.matches('…').count() <= 1), "{name}\n{screen}");
            assert!(!screen.contains(&DOMAIN[..8]), "{name}\n{screen}");
        }
    }
}

#[test]
fn wall_has_only_whole_words_and_names_every_service_or_its_stack() {
    let cluster = troubled();
    let driver = open(&cluster, "w");
    for (width, height) in [(80, 24), (100, 30), (120, 35), (200, 50)] {
        let screen = driver.screen(width, height);
        let words: Vec<&str> = screen.split_whitespace().collect();
        assert!(words.iter().all(|word| *word == "…" || !word.contains('…')), "{screen}");
        for service in &cluster.services {
            let stack = service.stack.as_deref().unwrap_or("stack");
            assert!(words.contains(&&*service.name) || words.contains(&stack), "{stack}\n{screen}");
        }
        assert!(words.iter().any(|word| word.ends_with("shipment-tracking-ingest")), "{screen}");
    }
    let screen = driver.screen(200, 50);
    assert!(
        HOSTS.iter().all(|host| screen.split_whitespace().any(|word| word == *host)),
        "{screen}"
    );
}

#[test]
fn header_and_wall_count_the_same_services() {
    let cluster = troubled();
    let expected = format!("services {}/{}", cluster.services.len() - 2, cluster.services.len());
    for keys in ["1", "w"] {
        let screen = open(&cluster, keys).screen(120, 35);
        assert!(screen.contains(&expected), "{screen}");
    }
}

#[test]
fn header_shows_that_services_without_a_problem_are_still_starting() {
    let mut cluster = healthy().service("freightline_staging_customs-declarations", 0);
    cluster.last().mode = Mode::Replicated(1);
    cluster.last().created = Some(NOW);
    cluster.last().updated = Some(NOW);
    let cluster = cluster.task(1, TaskState::Preparing, "", 0);
    let screen = open(&cluster, "1").screen(80, 24);
    assert!(screen.contains("services 23/23 ◐1"), "{screen}");
}

#[test]
fn columns_and_borders_stay_in_place_while_the_cursor_moves() {
    let cluster = troubled();
    for (width, height) in [(80, 24), (120, 35), (200, 50)] {
        let mut driver = open(&cluster, "1");
        let layout = |driver: &Driver| {
            let buffer = driver.buffer(width, height);
            let corners = buffer.area.positions().filter(|at| buffer[*at].symbol() == "╭");
            let screen = driver.screen(width, height);
            let titles = screen.lines().find(|line| line.contains("REPLICAS")).unwrap().to_owned();
            (corners.collect::<Vec<_>>(), titles)
        };
        let first = layout(&driver);
        for _ in &cluster.services {
            driver.keys("j");
            assert_eq!(layout(&driver), first, "{}", driver.screen(width, height));
        }
    }
}

#[test]
fn tabs_are_in_the_second_row_at_every_size() {
    for cluster in [healthy(), troubled()] {
        for (width, height) in [(60, 10), (80, 24), (200, 50)] {
            let screen = open(&cluster, "3").screen(width, height);
            assert!(screen.lines().nth(1).unwrap().contains("[3 Nodes]"), "{screen}");
        }
    }
}

#[test]
fn scrollbar_follows_a_list_that_does_not_fit() {
    let mut driver = open(&healthy(), "2");
    let thumb = |driver: &Driver, height| {
        driver.screen(80, height).lines().position(|line| line.ends_with('┃'))
    };
    let at_top = thumb(&driver, 24).unwrap();
    driver.keys("G");
    assert!(thumb(&driver, 24).unwrap() > at_top);
    assert_eq!(thumb(&driver, 60), None);
}

#[test]
fn exactly_one_row_of_the_overview_is_highlighted_in_every_theme() {
    let cluster = healthy();
    for depth in [ColorDepth::Mono, ColorDepth::Ansi16, ColorDepth::True] {
        let themes = Themes::embedded(TerminalColors { depth, dark: None });
        for name in themes.names() {
            let theme = themes.get(Some(name)).unwrap();
            let mut driver = open_in_theme(&cluster, &theme);
            // The first Tab leads to the preview, which has no rows.
            for to_next_list in ["<tab><tab>", "<tab>", ""] {
                let buffer = driver.buffer(120, 35);
                let plain = buffer[(0, 34)].bg;
                let stands_out = |cell: &Cell| {
                    // The second cell of a wide character has no style.
                    ![plain, ratatui::style::Color::Reset].contains(&cell.bg)
                        || cell.modifier.intersects(Modifier::REVERSED | Modifier::UNDERLINED)
                };
                let rows = buffer.content.chunks(120).skip(1);
                let highlighted = rows.filter(|row| row.iter().any(stands_out)).count();
                assert_eq!(highlighted, 1, "{name} {depth:?}");
                driver.keys(to_next_list);
            }
        }
    }
}

#[test]
fn healthy_cluster_is_calm_with_only_the_socket_of_the_manager() {
    let cluster = healthy();
    for (name, keys) in VIEWS {
        let mut driver = open(&cluster, keys);
        for (index, node) in cluster.nodes.iter().enumerate() {
            send_samples(&mut driver, &cluster, node, index == 0);
        }
        driver.advance_secs(1);
        for (width, height) in [(80, 24), (200, 50)] {
            let screen = driver.screen(width, height);
            assert!(!has_color_of_trouble(&driver.buffer(width, height)), "{name}\n{screen}");
            assert!(screen.matches("No usage from").count() <= 1, "{name}\n{screen}");
            if ["overview", "services", "nodes", "tasks", "stacks"].contains(&name) {
                assert!(!screen.contains("  ? "), "{name}\n{screen}");
            }
        }
    }
}

#[test]
fn node_that_is_no_longer_readable_gets_a_warning() {
    let cluster = healthy();
    let mut driver = open(&cluster, "3");
    for node in &cluster.nodes {
        send_samples(&mut driver, &cluster, node, true);
    }
    driver.advance_secs(1);
    assert!(!has_color_of_trouble(&driver.buffer(120, 35)), "{}", driver.screen(120, 35));
    send_samples(&mut driver, &cluster, &cluster.nodes[4], false);
    let screen = driver.screen(120, 35);
    assert!(has_color_of_trouble(&driver.buffer(120, 35)), "{screen}");
    assert!(screen.contains(&format!("No usage from {}:", HOSTS[4])), "{screen}");
}

#[test]
fn plan_names_its_target_and_a_new_registry_in_full() {
    let mut driver = open(&troubled(), "2");
    let image = format!("{REGISTRY}/tracking:2027.01.03");
    driver.keys(&format!("u<c-u>{image}<enter>"));
    driver.respond_with_documents(vec![document(CRASHING_SERVICE, 1)]);
    let screen = driver.screen(80, 24);
    insta::assert_snapshot!("plan_80x24", screen);
    let plan: String = screen.chars().filter(|c| !" \n│┃".contains(*c)).collect();
    assert!(plan.contains(CRASHING_SERVICE) && plan.contains(&image), "{screen}");
}
