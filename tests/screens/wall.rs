//! Wall mode: its board, its alerts, and a simulated ten-day run.

use std::{cell::RefCell, io::Write, rc::Rc, time::Duration};

use ratatui::{
    Terminal, TerminalOptions, Viewport, backend::CrosstermBackend, buffer::Cell, layout::Rect,
};
use skep::{
    cluster::{Delta, ListId, ListScope, Mode, NodeState, RestartCondition, TaskState},
    config::{Slot, WallPage},
    session::{Command, ConnectionStatus, Event, Generation},
    ui::{
        Appearance, Effect, Keymap, OpenCluster, StartupOptions, WallSettings, actions::ACTIONS,
        draw,
    },
};

use crate::{
    cluster_fixture::{Cluster, cluster, shop},
    driver::Driver,
};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (240, 67)];

fn open_wall(cluster: &Cluster, wall: WallSettings) -> Driver {
    let open = OpenCluster { endpoint: "unix:///test.sock".into(), ..OpenCluster::default() };
    let options = StartupOptions {
        wall: WallSettings { open_at_startup: true, ..wall },
        ..StartupOptions::default()
    };
    let mut driver = Driver::with_options(options, vec![open]);
    driver.connect(0);
    let mut deltas = vec![Delta::Cluster(cluster.info())];
    deltas.extend(cluster.deltas(1));
    driver.send_deltas(deltas);
    driver.advance_secs(1);
    driver
}

fn disconnect(driver: &mut Driver, generation: u64) {
    let lost = ConnectionStatus::Lost {
        endpoint: "unix:///test.sock".into(),
        reason: "unix:///test.sock: connection refused: is the engine running?".into(),
        retry_in: Duration::from_secs(4),
        leaderless: None,
    };
    driver.send(Event::Connection(Generation(generation), lost));
}

#[test]
fn board_matches_snapshots() {
    let mut driver = open_wall(&shop(), WallSettings::default());
    for state in ["board", "lost"] {
        for (width, height) in SIZES {
            let name = format!("wall_{state}_{width}x{height}");
            insta::assert_snapshot!(name, driver.screen(width, height));
        }
        disconnect(&mut driver, 2);
        driver.advance_secs(1);
    }
}

#[test]
fn stale_data_takes_over_a_healthy_banner() {
    let mut driver = open_wall(&stacks(1, 5), WallSettings::default());
    insta::assert_snapshot!("wall_healthy_80x24", driver.screen(80, 24));
    driver.advance_secs(10);
    insta::assert_snapshot!("wall_stale_80x24", driver.screen(80, 24));
}

/// Returns a cluster with `count` stacks of `size` healthy services each.
fn stacks(count: usize, size: usize) -> Cluster {
    let mut c = cluster().manager("m1");
    for index in 0..count * size {
        c = c.service(&format!("s{}_a{index}", index / size), 1);
        c.last().stack = Some(format!("s{}", index / size).into());
    }
    c
}

#[test]
fn services_that_are_down_keep_their_tiles_among_hundreds() {
    let critical = Appearance::default().theme.style(Slot::Banner).bg;
    for (count, size) in [(1, 500), (25, 20), (500, 1), (10, 5)] {
        let mut c = stacks(count, size);
        let down = ["a7", "a23", "a49"];
        c.tasks.retain(|task| !down.iter().any(|name| task.service.as_str().ends_with(name)));
        let driver = open_wall(&c, WallSettings::default());
        for (width, height) in SIZES {
            let cells = driver.buffer(width, height).content;
            let red: String =
                cells.iter().filter(|cell| Some(cell.bg) == critical).map(Cell::symbol).collect();
            assert_eq!(red.matches("✗ DOWN").count(), 3, "{}", driver.screen(width, height));
        }
        if count == 25 {
            insta::assert_snapshot!("wall_500_services_120x40", driver.screen(120, 40));
        }
    }
}

#[test]
fn services_that_do_not_fit_are_counted_in_the_last_tile() {
    let mut c = stacks(1, 100);
    c.tasks.clear();
    let driver = open_wall(&c, WallSettings::default());
    insta::assert_snapshot!("wall_all_down_80x24", driver.screen(80, 24));
}

#[test]
fn board_draws_at_any_size() {
    for mut driver in [open_wall(&shop(), WallSettings::default()), clusters(30, true)] {
        for width in [1, 31, 32, 33, 45, 79, 160] {
            for height in (1..26).chain([32, 33, 55]) {
                assert_eq!(driver.buffer(width, height).area, Rect::new(0, 0, width, height));
                driver.keys("k");
            }
        }
    }
}

#[test]
fn huge_service_name_does_not_hide_other_problems() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3");
    for name in ["w".repeat(100_000), "shop_api".into()] {
        c = c.service(&name, 2);
        let id = format!("id-of-{name}");
        c.tasks.retain(|t| t.service.as_str() != id);
        for (slot, age) in [(1, 10), (2, 11), (1, 20), (2, 21), (1, 30), (2, 31), (1, 40), (2, 41)]
        {
            c = c.task(slot, TaskState::Failed, "task: non-zero exit (3)", age);
        }
    }
    let screen = open_wall(&c, WallSettings::default()).screen(80, 24);
    assert!(screen.contains("shop_api"), "{screen}");
    assert_eq!(screen.matches("exit 3").count(), 2, "{screen}");
}

#[test]
fn no_key_on_the_wall_starts_a_write() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("w");
    driver.effects.clear();
    for action in ACTIONS.iter().filter(|a| !["quit", "wall", "back"].contains(&a.id)) {
        for key in action.contexts.iter().flat_map(|context| action.keys_in(*context)) {
            driver.press(Keymap::parse_key(key).unwrap());
        }
    }
    driver.keys("y<enter>");
    let harmless = |e: &Effect| {
        matches!(
            e,
            Effect::Redraw
                | Effect::Session(
                    _,
                    Command::PollServices(_)
                        | Command::Sample(_)
                        | Command::Background(_)
                        | Command::UserActive
                )
        )
    };
    let other: Vec<_> = driver.effects.iter().filter(|e| !harmless(e)).collect();
    assert!(other.is_empty(), "{other:?}");
    driver.keys("w");
    assert!(driver.screen(120, 40).contains("╭ Services"), "w should close the wall");
}

/// Returns the title of the current page, or `None` for the board.
fn page_title(driver: &Driver) -> Option<&'static str> {
    let screen = driver.screen(120, 40);
    let header = screen.trim_start().lines().next().unwrap();
    ["Usage", "Map"].into_iter().find(|title| header.contains(title))
}

#[test]
fn page_opened_by_key_returns_to_the_board_unless_held() {
    let mut driver = open_wall(&shop(), WallSettings::default());
    for _ in 0..30 {
        run_for(&mut driver, 1);
        assert_eq!(page_title(&driver), None);
    }
    driver.keys("j");
    assert_eq!(page_title(&driver), Some("Usage"));
    run_for(&mut driver, 11);
    assert_eq!(page_title(&driver), None);
    driver.keys("k<space>");
    run_for(&mut driver, 30);
    assert_eq!(page_title(&driver), Some("Map"));
}

#[test]
fn listed_pages_are_shown_in_turn() {
    let pages = vec![WallPage::Board, WallPage::Map];
    let mut driver = open_wall(&shop(), WallSettings { pages, ..WallSettings::default() });
    let mut seen = Vec::new();
    for _ in 0..25 {
        run_for(&mut driver, 1);
        seen.push(page_title(&driver));
    }
    seen.dedup();
    assert_eq!(seen, [None, Some("Map"), None]);
}

#[test]
fn only_clusters_on_screen_are_polled_in_the_foreground() {
    let background = |driver: &Driver| {
        let mut states = [false; 3];
        for effect in &driver.effects {
            if let Effect::Session(no, Command::Background(is_background)) = effect {
                states[no.0] = *is_background;
            }
        }
        states
    };
    let mut driver = clusters(3, false);
    assert_eq!(background(&driver), [false, true, true]);
    for (keys, expected) in [("8", [true; 3]), ("<esc>w", [false; 3])] {
        driver.keys(keys);
        driver.advance_secs(1);
        assert_eq!(background(&driver), expected, "after {keys}");
    }
}

/// Advances the clock by `secs` seconds and sends an empty update every second.
fn run_for(driver: &mut Driver, secs: u32) {
    for _ in 0..secs {
        driver.advance_secs(1);
        driver.send_deltas(vec![]);
    }
}

/// Sets the state of the named nodes and sends the new node list.
fn set_node_state(driver: &mut Driver, cluster: &mut Cluster, names: &[&str], state: NodeState) {
    for node in cluster.nodes.iter_mut().filter(|node| names.contains(&&*node.hostname)) {
        node.state = state.clone();
        node.version += 100;
    }
    driver.send_deltas(vec![Delta::Nodes(cluster.nodes.clone())]);
}

#[test]
fn alerts_fire_only_for_current_problems() {
    let wall = WallSettings { on_critical: vec!["page-me".into()], ..WallSettings::default() };
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("w1").node("w2");
    let mut driver = open_wall(&c, wall);
    let alerts = |d: &Driver| -> Vec<String> {
        let message = |e: &Effect| match e {
            Effect::Run { env, .. } => env.iter().find(|(k, _)| *k == "SKEP_MESSAGE").cloned(),
            _ => None,
        };
        d.effects.iter().filter_map(message).map(|(_, message)| message).collect()
    };
    run_for(&mut driver, 10);
    set_node_state(&mut driver, &mut c, &["w1"], NodeState::Down);
    run_for(&mut driver, 2);
    set_node_state(&mut driver, &mut c, &["w1"], NodeState::Ready);
    run_for(&mut driver, 10);
    assert!(alerts(&driver).is_empty(), "a brief outage should not alert: {:?}", alerts(&driver));
    set_node_state(&mut driver, &mut c, &["m3"], NodeState::Down);
    run_for(&mut driver, 10);
    assert_eq!(alerts(&driver).len(), 1);
    set_node_state(&mut driver, &mut c, &["w1"], NodeState::Down);
    run_for(&mut driver, 20);
    set_node_state(&mut driver, &mut c, &["w1"], NodeState::Ready);
    run_for(&mut driver, 60);
    assert_eq!(
        alerts(&driver).len(),
        1,
        "a problem resolved during the cooldown should not alert: {:?}",
        alerts(&driver)
    );
    set_node_state(&mut driver, &mut c, &["w2"], NodeState::Down);
    run_for(&mut driver, 10);
    assert!(alerts(&driver)[1].contains("w2"), "{:?}", alerts(&driver));
    set_node_state(&mut driver, &mut c, &["m2"], NodeState::Down);
    run_for(&mut driver, 10);
    let all = alerts(&driver);
    assert!(
        all.len() == 3 && all[2].contains("quorum lost"),
        "quorum loss should skip the cooldown: {all:?}"
    );
}

/// The bell and the command fire once per new problem, with a cooldown between alerts.
#[test]
fn new_critical_problem_triggers_an_alert() {
    let wall = WallSettings {
        bell: true,
        on_critical: vec!["page-me".into(), "now".into()],
        ..WallSettings::default()
    };
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("w1").service("web", 2);
    let mut driver = open_wall(&c, wall);
    run_for(&mut driver, 30);
    let calls = |d: &Driver| -> Vec<Vec<(&'static str, String)>> {
        let run = |e: &Effect| match e {
            Effect::Run { command, env } => {
                assert_eq!(command, &["page-me", "now"]);
                Some(env.clone())
            }
            _ => None,
        };
        d.effects.iter().filter_map(run).collect()
    };
    assert!(calls(&driver).is_empty());
    for (at, name) in ["m3", "w1"].into_iter().enumerate() {
        let node = c.nodes.iter_mut().find(|n| &*n.hostname == name).unwrap();
        node.state = NodeState::Down;
        node.hostname = format!("{name}\u{1b}[31m").as_str().into();
        node.version += 100;
        driver.send_deltas(vec![Delta::Nodes(c.nodes.clone())]);
        run_for(&mut driver, 7);
        assert_eq!(calls(&driver).len(), 1, "after {} of 2 node failures", at + 1);
    }
    let first = calls(&driver).remove(0);
    let env_var = |key: &str| &first.iter().find(|(k, _)| *k == key).unwrap().1;
    assert_eq!(env_var("SKEP_RULE"), "node-down");
    assert!(!env_var("SKEP_MESSAGE").contains('\u{1b}'), "{}", env_var("SKEP_MESSAGE"));
    assert!(driver.effects.iter().any(|e| matches!(e, Effect::Bell)));
    run_for(&mut driver, 70);
    assert_eq!(calls(&driver).len(), 2, "the second alert should fire after the cooldown");
}

/// Covers a wall that starts or reconnects in the middle of an outage.
#[test]
fn outage_at_startup_alerts_once() {
    let wall = || WallSettings {
        bell: true,
        on_critical: vec!["page-me".into()],
        ..WallSettings::default()
    };
    let count = |d: &Driver| {
        let runs = d.effects.iter().filter(|e| matches!(e, Effect::Run { .. })).count();
        (runs, d.effects.iter().filter(|e| matches!(e, Effect::Bell)).count())
    };
    let c = cluster().manager("m1").manager("m2").manager("m3").node("w1").down("w1", "gone");
    let mut driver = open_wall(&c, wall());
    run_for(&mut driver, 4);
    assert_eq!(count(&driver), (0, 0), "the alert should wait in case the outage is brief");
    run_for(&mut driver, 3);
    assert_eq!(count(&driver), (1, 1));
    disconnect(&mut driver, 1);
    driver.advance_secs(2);
    driver.connect(0);
    driver.send_deltas(c.deltas(2));
    run_for(&mut driver, 200);
    assert_eq!(count(&driver), (1, 1), "a reconnect should not repeat the alert");

    let open = OpenCluster { endpoint: "unix:///test.sock".into(), ..OpenCluster::default() };
    let options = StartupOptions {
        wall: WallSettings { open_at_startup: true, ..wall() },
        ..StartupOptions::default()
    };
    let mut driver = Driver::with_options(options, vec![open]);
    disconnect(&mut driver, 1);
    driver.advance_secs(1);
    driver.advance_secs(16);
    driver.advance_secs(100);
    assert_eq!(count(&driver), (1, 1), "a cluster that never connects should alert once");

    // A user who opens the wall interactively can already see the outage.
    let mut driver = Driver::new(&c, true);
    driver.keys("w");
    run_for(&mut driver, 10);
    assert_eq!(count(&driver), (0, 0));
}

/// The connection drops before the wall's first check, which still counts as a new problem.
#[test]
fn connection_lost_right_after_the_first_load_triggers_an_alert() {
    let wall = WallSettings { on_critical: vec!["page-me".into()], ..WallSettings::default() };
    let open = OpenCluster { endpoint: "unix:///test.sock".into(), ..OpenCluster::default() };
    let options = StartupOptions {
        wall: WallSettings { open_at_startup: true, ..wall },
        ..StartupOptions::default()
    };
    let mut driver = Driver::with_options(options, vec![open]);
    driver.connect(0);
    let mut deltas = vec![Delta::Cluster(shop().info())];
    deltas.extend(shop().deltas(1));
    driver.send_deltas(deltas);
    disconnect(&mut driver, 1);
    driver.advance_secs(1);
    let runs = |d: &Driver| d.effects.iter().filter(|e| matches!(e, Effect::Run { .. })).count();
    assert_eq!(runs(&driver), 0, "the alert should wait in case the connection recovers");
    driver.advance_secs(15);
    assert_eq!(runs(&driver), 1);
}

/// A writer that feeds a terminal emulator and counts the bytes.
#[derive(Clone)]
struct EmulatorWriter(Rc<RefCell<vt100::Parser>>, Rc<RefCell<u64>>);

impl Write for EmulatorWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.borrow_mut().process(bytes);
        *self.1.borrow_mut() += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Simulated minutes between two frames.
const STEP: i64 = 10;

/// Simulates ten days on an emulated terminal.
/// Tasks fail, and the manager goes away for hours at a time.
#[test]
fn wall_stays_correct_and_bounded_for_ten_days() {
    let mut c = shop();
    let mut driver = open_wall(&c, WallSettings::default());
    let cols = 120_u16;
    let rows = 40_u16;
    let cells = |n: u16| n.try_into().unwrap();
    let parser = Rc::new(RefCell::new(vt100::Parser::new(cells(rows), cells(cols), 0)));
    let writer = EmulatorWriter(Rc::clone(&parser), Rc::default());
    let options = TerminalOptions { viewport: Viewport::Fixed(Rect::new(0, 0, cols, rows)) };
    let mut terminal =
        Terminal::with_options(CrosstermBackend::new(writer.clone()), options).unwrap();
    let mut generation = 1;
    let mut lost_until = 0;
    let mut losses = 0;
    let mut offsets = std::collections::BTreeSet::new();
    let mut rng = fastrand::Rng::with_seed(3);
    for minute in (0..10 * 24 * 60_i64).step_by(STEP as usize) {
        driver.advance_secs(60 * STEP);
        if lost_until == minute && minute > 0 {
            generation += 1;
            let endpoint = "unix:///test.sock".to_owned();
            let status =
                ConnectionStatus::Live { endpoint, skew: 0, round_trip: Duration::from_millis(1) };
            driver.send(Event::Connection(Generation(generation), status));
        }
        if minute >= lost_until {
            // A random task fails or recovers.
            let at = rng.usize(..c.tasks.len());
            c.tasks[at].version += 100_000;
            c.tasks[at].since = Some(driver.now);
            c.tasks[at].state = if rng.bool() { TaskState::Failed } else { TaskState::Running };
            let list = ListId(10 + minute as u64);
            let at = driver.now;
            let deltas = vec![
                Delta::TasksBegin(list, ListScope::All),
                Delta::Tasks(list, c.tasks.clone()),
                Delta::TasksEnd(list),
            ];
            driver.send(Event::Update(Generation(generation), deltas, at));
            driver.advance_secs(0);
        }
        if minute >= lost_until && rng.u16(..) < 40 * STEP as u16 {
            lost_until = minute + STEP * rng.i64(2..60);
            losses += 1;
            disconnect(&mut driver, generation);
            driver.advance_secs(1);
        }
        terminal.draw(|frame| draw(&driver.app, frame)).unwrap();
        let screen = parser.borrow().screen().contents();
        let first = screen.lines().find(|l| !l.trim().is_empty()).unwrap_or("");
        if minute < lost_until {
            assert!(screen.contains("connection refused"), "minute {minute}:\n{screen}");
            let cell = parser.borrow().screen().cell(3, 3).unwrap().bgcolor();
            assert_ne!(cell, vt100::Color::Default, "the alert color should fill the banner");
        } else {
            assert!(first.contains("live"), "minute {minute}:\n{screen}");
            offsets.insert(first.len() - first.trim_start().len());
        }
    }
    assert!(losses > 5, "{losses}");
    assert!(offsets.len() > 1, "the content should shift to prevent burn-in");
    // The journal stays bounded and frames stay small.
    assert!(driver.app.cluster().model.store().journal().iter().len() <= 10_000);
    let bytes_per_frame = *writer.1.borrow() / (10 * 24 * 60 / STEP as u64);
    // Each of these frames is a full repaint, because the board has shifted since the last one.
    assert!(bytes_per_frame < 16_000, "{bytes_per_frame} bytes per frame");
}

#[test]
fn services_with_long_names_stay_distinguishable() {
    let mut c = cluster().manager("m1");
    let regions = ["eu-west", "eu-east", "us-west", "us-east"];
    for region in regions {
        c = c.service(&format!("payments-production_checkout-gateway-{region}"), 1);
    }
    let driver = open_wall(&c, WallSettings::default());
    // The largest size shows the whole names in large letters.
    for &(width, height) in &SIZES[..2] {
        let screen = driver.screen(width, height);
        for region in regions {
            assert!(
                screen.contains(&format!("-{region}")),
                "{region} at {width}x{height}: {screen}"
            );
        }
    }
}

/// Returns a cluster with a completed one-shot service, a failed one, a service waiting for its
/// next run and a completed job.
fn one_shot_services() -> Cluster {
    let mut c = cluster().manager("m1").service("shop_migrate", 0);
    c.last().mode = Mode::Replicated(1);
    c.last().restart.condition = RestartCondition::None;
    c = c.task(1, TaskState::Complete, "", 100).service("shop_broken", 0);
    c.last().mode = Mode::Replicated(1);
    c.last().restart.condition = RestartCondition::None;
    c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 100).service("shop_cron", 0);
    c.last().mode = Mode::Replicated(1);
    c.last().restart.delay = Duration::from_secs(86_400);
    c = c.task(1, TaskState::Complete, "", 100).task(1, TaskState::Ready, "", 98);
    c.tasks.last_mut().unwrap().desired = TaskState::Ready;
    c = c.service("shop_import", 0);
    c.last().mode = Mode::ReplicatedJob { concurrent: 2, total: 2 };
    for slot in 1..=2 {
        c = c.task(slot, TaskState::Complete, "", 100);
    }
    c
}

#[test]
fn completed_work_is_not_shown_as_down() {
    let driver = open_wall(&one_shot_services(), WallSettings::default());
    insta::assert_snapshot!("wall_done_120x40", driver.screen(120, 40));
    let screen = driver.screen(120, 14);
    insta::assert_snapshot!("wall_done_120x14", screen);
}

/// Opens `count` clusters. The last is unreachable, the third from last has two services down, and
/// the rest are healthy.
fn clusters(count: usize, is_wall: bool) -> Driver {
    let open = |index| OpenCluster { name: Some(format!("c{index}")), ..OpenCluster::default() };
    let wall = WallSettings { open_at_startup: is_wall, ..WallSettings::default() };
    let mut driver = Driver::with_options(
        StartupOptions { wall, ..StartupOptions::default() },
        (0..count).map(open).collect(),
    );
    let endpoint = "unix:///test.sock".to_owned();
    let wait = Duration::from_secs(1);
    for index in 0..count - 1 {
        let mut c = cluster().manager("m1").service("web", 1).service("db", 1);
        c.tasks.retain(|_| index != count - 3);
        let status =
            ConnectionStatus::Live { endpoint: endpoint.clone(), skew: 0, round_trip: wait };
        driver.send_to(index, Event::Connection(Generation(1), status));
        let deltas = [Delta::Cluster(c.info())].into_iter().chain(c.deltas(1)).collect();
        driver.send_to(index, Event::Update(Generation(1), deltas, driver.now));
    }
    let lost = ConnectionStatus::Lost {
        endpoint,
        reason: "no route".into(),
        retry_in: wait,
        leaderless: None,
    };
    driver.send_to(count - 1, Event::Connection(Generation(1), lost));
    driver.advance_secs(1);
    driver
}

#[test]
fn clusters_that_fit_share_one_page() {
    let mut driver = clusters(3, true);
    insta::assert_snapshot!("wall_three_clusters_120x40", driver.screen(120, 40));
    driver.keys("j");
    assert_eq!(page_title(&driver), Some("Usage"));
}

#[test]
fn clusters_that_do_not_fit_take_turns_below_the_same_banner() {
    let mut driver = clusters(30, true);
    insta::assert_snapshot!("wall_thirty_clusters_80x24", driver.screen(80, 24));
    let first = driver.screen(80, 24);
    driver.advance_secs(1);
    driver.keys("j");
    let second = driver.screen(80, 24);
    let banner = |screen: &str| screen.trim_start().lines().skip(1).take(6).collect::<String>();
    assert_eq!(banner(&first), banner(&second));
    assert!(first.contains("page 1/") && second.contains("page 2/"), "{second}");
}

#[test]
fn clusters_view_lists_a_lost_cluster_first() {
    let mut driver = clusters(30, false);
    driver.keys("8");
    let screen = driver.screen(80, 24);
    assert!(screen.lines().next().unwrap().contains("✗ c29 +1"), "{screen}");
    let mut rows = screen.lines().skip_while(|line| !line.contains("HEALTH")).skip(1);
    assert!(
        ["c29", "c27", "c0"].iter().all(|name| rows.next().unwrap().contains(name)),
        "{screen}"
    );
}

#[test]
fn crash_loop_is_shown_as_crashing_and_not_counted_as_healthy() {
    let mut c = cluster().manager("m1").service("web", 1).service("paused", 0).service("api", 1);
    c.tasks.pop();
    for age in [3, 10, 20, 30] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let driver = open_wall(&c, WallSettings::default());
    insta::assert_snapshot!("wall_crashing_80x24", driver.screen(80, 24));
}

#[test]
fn last_hour_marks_a_node_outage_that_has_ended() {
    let mut c = cluster().manager("m1").node("w1").service("web", 1);
    let mut driver = open_wall(&c, WallSettings::default());
    for state in [NodeState::Down, NodeState::Ready] {
        set_node_state(&mut driver, &mut c, &["w1"], state);
        run_for(&mut driver, 300);
    }
    insta::assert_snapshot!("wall_past_outage_80x24", driver.screen(80, 24));
}

#[test]
fn changed_variable_is_named_without_its_values() {
    let c = cluster().manager("m1").service("web", 1).variable("GREETING=plum");
    let mut driver = open_wall(&c, WallSettings::default());
    driver.send_deltas(c.variable("GREETING=pear").deltas(2));
    run_for(&mut driver, 5);
    let screen = driver.screen(160, 40);
    assert!(screen.contains("GREETING"), "{screen}");
    assert!(!screen.contains("plum") && !screen.contains("pear"), "{screen}");
}

#[test]
fn last_change_includes_one_that_was_made_while_skep_was_not_connected() {
    let mut c = crate::cluster_fixture::cluster().manager("m1").service("billing_mailer", 1);
    c.last().created = Some(crate::cluster_fixture::ago(120));
    let screen = open_wall(&c, WallSettings::default()).screen(120, 35);
    assert!(screen.contains("2m ago: mailer created"), "{screen}");
}
