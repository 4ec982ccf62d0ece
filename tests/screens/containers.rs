//! The Containers view of a node.

use serde_json::{Value, json};
use skep::{
    cluster::{ContainerId, NodeId, TaskState},
    engine::decode_containers,
    session::{
        Command, Event, FollowedLog, LogFrame, LogSourceId, Output, Session, Token,
        access::{NodeAccess, NodeAccessError, NodeAccessStatus},
    },
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    driver::Driver,
};

/// Returns a Swarm with one manager and one worker. The worker runs every task, and every task has
/// a container ID.
fn swarm() -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("web", 2);
    c = c.task(1, TaskState::Failed, "task: non-zero exit (137)", 60);
    c = c.task(2, TaskState::Shutdown, "", 600);
    let node = c.nodes[1].id.clone();
    for (index, task) in c.tasks.iter_mut().enumerate() {
        task.node = Some(node.clone());
        task.container = Some(format!("c{index}c{index}").as_str().into());
    }
    c
}

fn container_json(id: &str, name: &str, status: &str, labels: Value) -> Value {
    let state = match status.split_whitespace().next() {
        Some("Exited") => "exited",
        Some("Created") => "created",
        _ => "running",
    };
    json!({
        "Id": id, "Names": [format!("/{name}")], "Image": "shop/web:2.3@sha256:0123",
        "Command": "sleep 1000", "Created": NOW.nanos() / 1_000_000_000 - 7_200, "State": state,
        "Status": status, "Labels": labels,
        "Ports": [{ "IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp" }],
    })
}

fn task_container(c: &Cluster, index: usize, status: &str) -> Value {
    let task = &c.tasks[index];
    let labels = json!({
        "com.docker.swarm.task.id": task.id.as_str(),
        "com.docker.swarm.task.name": format!("web.{}.{}", task.slot, task.id),
        "com.docker.swarm.node.id": c.nodes[1].id.as_str(),
    });
    container_json(
        &format!("c{index}c{index}"),
        &format!("web.{}.{}", task.slot, task.id),
        status,
        labels,
    )
}

/// Returns one container of each kind that the view distinguishes.
fn sample_containers(c: &Cluster) -> Vec<Value> {
    let labels = |task: &str, node: &str| {
        json!({
            "com.docker.swarm.task.id": task,
            "com.docker.swarm.task.name": format!("old.3.{task}"),
            "com.docker.swarm.node.id": node,
        })
    };
    let node_id = c.nodes[1].id.as_str();
    vec![
        task_container(c, 0, "Up 12 days"),
        task_container(c, 1, "Up 12 days (unhealthy)"),
        task_container(c, 2, "Exited (137) 60 seconds ago"),
        task_container(c, 3, "Exited (143) 10 minutes ago"),
        container_json("d0d0", "old.3.gone", "Exited (1) 2 days ago", labels("gone", node_id)),
        container_json("d1d1", "old.3.far", "Up 2 days", labels("far", "another-node")),
        container_json("d2d2", "exporter", "Up 2 days", json!({})),
        container_json(
            "d3d3",
            "shop-db-1",
            "Up 2 days",
            json!({ "com.docker.compose.project": "shop" }),
        ),
        container_json("d4d4", "backup", "Exited (1) 3 hours ago", json!({})),
        // The labels claim a task, but that task has a different container.
        container_json("d5d5", "liar", "Up 2 days", labels(c.tasks[0].id.as_str(), node_id)),
    ]
}

fn send_containers(driver: &mut Driver, node: &NodeId, containers: &[Value]) {
    let json = Value::Array(containers.to_vec()).to_string();
    let listed = decode_containers(json.as_bytes()).unwrap();
    driver.send(Event::Containers(node.clone(), Box::new(Ok(listed))));
}

/// Returns the node of each container list request, in order. `None` stops the listing.
fn requested_nodes(driver: &Driver) -> Vec<Option<String>> {
    let requested_node = |effect: &Effect| match effect {
        Effect::Session(_, Command::Containers(node)) => {
            Some(node.as_ref().map(ToString::to_string))
        }
        _ => None,
    };
    driver.effects.iter().filter_map(requested_node).collect()
}

/// Opens the Containers view of n2 and fills it with every kind of container.
fn open(c: &Cluster) -> Driver {
    let mut driver = Driver::new(c, true);
    driver.keys("3ji");
    send_containers(&mut driver, &c.nodes[1].id, &sample_containers(c));
    driver
}

fn rows(driver: &Driver, width: u16) -> Vec<String> {
    let screen = driver.screen(width, 30);
    let rows = screen.lines().skip_while(|line| !line.contains("NAME")).skip(1);
    rows.take_while(|line| line.contains('│')).map(str::to_owned).collect()
}

#[test]
fn failing_containers_sort_first_and_non_swarm_containers_are_marked() {
    let c = swarm();
    let driver = open(&c);
    for (width, height) in [(80, 24), (160, 24)] {
        insta::assert_snapshot!(
            format!("containers_{width}x{height}"),
            driver.screen(width, height)
        );
    }
    let rows = rows(&driver, 160);
    let assert_row = |index: usize, expected: &[&str]| {
        assert!(expected.iter().all(|word| rows[index].contains(word)), "{expected:?}: {rows:#?}");
    };
    assert_row(0, &["✗", "web.2", "task", "unhealthy"]);
    assert_row(1, &["!", "backup", "outside", "Exited (1)"]);
    assert_row(2, &["!", "web.1", "task", "Exited (137)"]);
    assert_row(3, &["●", "exporter", "outside"]);
    assert_row(4, &["●", "liar", "outside"]);
    assert_row(5, &["●", "old.3.far", "other Swarm"]);
    assert_row(6, &["●", "shop-db-1", "outside, shop"]);
    assert_row(7, &["●", "web.1", "task", "Up 12 days"]);
    assert_row(8, &["○", "old.3", "old task"]);
    assert_row(9, &["○", "web.2", "task", "Exited (143)"]);
}

#[test]
fn containers_are_requested_only_while_visible() {
    let c = swarm();
    let mut driver = Driver::new(&c, true);
    driver.keys("1234567890");
    driver.advance_secs(5);
    assert_eq!(requested_nodes(&driver), [], "the view has not been opened");
    driver.keys("3ji");
    let n2 = Some(c.nodes[1].id.to_string());
    assert_eq!(requested_nodes(&driver), vec![n2.clone()]);
    send_containers(&mut driver, &c.nodes[1].id, &sample_containers(&c));
    driver.keys("d<esc>y<esc>");
    driver.advance_secs(5);
    assert_eq!(
        requested_nodes(&driver),
        vec![n2.clone()],
        "opening a page should not stop the listing"
    );
    driver.keys("p");
    assert_eq!(requested_nodes(&driver), [n2.clone(), None], "pausing should stop the listing");
    let m1 = c.nodes[0].id.clone();
    send_containers(&mut driver, &c.nodes[1].id, &[]);
    assert!(driver.screen(160, 30).contains("exporter"), "a paused list should keep its rows");
    driver.keys("p");
    assert_eq!(requested_nodes(&driver), [n2.clone(), None, n2.clone()]);
    driver.keys("w");
    assert_eq!(
        requested_nodes(&driver).last(),
        Some(&None),
        "opening the wall should stop the listing"
    );
    driver.keys("w1");
    driver.advance_secs(5);
    assert_eq!(requested_nodes(&driver).last(), Some(&None));
    // The command defaults to the connected manager and accepts the name of any other node.
    let mut driver = Driver::new(&c, true);
    driver.keys(":containers<enter>");
    assert_eq!(requested_nodes(&driver), [Some(m1.to_string())]);
    driver.keys(":containers n2<enter>");
    assert_eq!(requested_nodes(&driver).last(), Some(&n2));
    driver.keys(":co<enter>");
    assert_eq!(requested_nodes(&driver).last(), Some(&n2), "the view should stay on the same node");
}

#[test]
fn opening_containers_from_a_task_selects_its_container() {
    let c = swarm();
    let mut driver = Driver::new(&c, true);
    driver.keys("4/web.1<enter>i");
    send_containers(&mut driver, &c.nodes[1].id, &sample_containers(&c));
    let rows = rows(&driver, 160);
    let selected = rows.iter().find(|row| row.contains('›')).expect("a row should be selected");
    assert!(selected.contains("web.1") && selected.contains("Up 12 days"), "{rows:#?}");
}

#[test]
fn unreachable_node_shows_the_reason_and_a_hint() {
    let c = swarm();
    let mut driver = Driver::new(&c, true);
    driver.keys("3ji");
    let node = c.nodes[1].id.clone();
    assert!(driver.screen(80, 24).contains("Containers on n2 ?"), "{}", driver.screen(80, 24));
    let status = NodeAccessStatus { access: NodeAccess::Connecting, machine: None };
    driver.send(Event::Node(node.clone(), Box::new(status)));
    assert!(driver.screen(80, 24).contains("connecting to the node"));
    let unreachable = |reason: &str| NodeAccessError {
        offered_host: None,
        reason: reason.into(),
        hint: "say how to log in".into(),
        login: None,
        node_removed: false,
    };
    let send_error = |driver: &mut Driver, reason| {
        driver.send(Event::Containers(node.clone(), Box::new(Err(unreachable(reason)))));
    };
    send_error(&mut driver, "no \u{1b}[2Jroute");
    let screen = driver.screen(80, 24);
    assert!(
        screen.contains("cannot list containers on n2: no ") && screen.contains("say how"),
        "{screen}"
    );
    assert!(!screen.contains('\u{1b}'));
    // Existing rows stay on the screen and are marked as stale.
    send_containers(&mut driver, &node, &sample_containers(&c));
    assert!(!driver.screen(80, 24).contains("no longer updating"));
    send_error(&mut driver, "cable cut");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("no longer updating: cable cut") && screen.contains("exporter"));
    send_containers(&mut driver, &node, &[]);
    assert!(driver.screen(80, 24).contains("no containers"));
    // Unreadable entries are reported. A list from a different node is ignored.
    send_containers(&mut driver, &node, &[json!({ "Id": 7 }), sample_containers(&c).remove(6)]);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("1 more can't be read") && screen.contains("exporter"), "{screen}");
    send_containers(&mut driver, &c.nodes[0].id, &sample_containers(&c));
    assert!(!driver.screen(80, 24).contains("shop-db-1"));
}

#[test]
fn containers_are_not_marked_non_swarm_while_tasks_are_unavailable() {
    let c = swarm();
    let mut driver = Driver::unconnected(true);
    driver.connect(0);
    let nodes = c.deltas(1).remove(0);
    driver.send_deltas(vec![skep::cluster::Delta::Cluster(c.info()), nodes]);
    driver.keys(":containers n2<enter>");
    send_containers(&mut driver, &c.nodes[1].id, &sample_containers(&c));
    let screen = driver.screen(160, 30);
    let web = screen.lines().find(|line| line.contains("web.1")).expect("web.1 should be listed");
    assert!(!web.contains("outside") && web.contains('?'), "{screen}");
}

#[test]
fn containers_can_be_filtered_and_sorted() {
    let c = swarm();
    let mut driver = open(&c);
    for (filter, count) in [
        ("outside", 4),
        ("old task", 1),
        ("exporter", 1),
        ("8080", 10),
        ("d2d2", 1),
        ("!outside", 6),
    ] {
        driver.keys(&format!("/{filter}<enter>"));
        let screen = driver.screen(160, 30);
        assert!(screen.contains(&format!("({count}/10)")), "{filter}: {screen}");
        driver.keys("<esc>");
    }
    // Two characters would match too many IDs, so IDs are not searched.
    driver.keys("/d3<enter>");
    assert!(driver.screen(120, 30).contains("hides all 10 containers"));
    driver.keys("<esc>/nothing<enter>");
    assert!(driver.screen(120, 30).contains("hides all 10 containers"));
    driver.keys("<esc>o");
    assert!(rows(&driver, 160)[0].contains("backup"), "rows should be sorted by name");
}

/// Returns the engine's inspect response for the `exporter` container.
fn document() -> Value {
    json!({
        "Id": "d2d2", "Path": "/bin/exporter", "Args": ["--all"], "RestartCount": 3,
        "State": { "Running": false, "OOMKilled": true, "Error": "no \u{1b}[2J good",
            "StartedAt": "2026-11-21T13:00:00.5Z", "FinishedAt": "2026-11-21T13:30:00Z",
            "ExitCode": 137, "Health": { "FailingStreak": 2, "Log": [
                { "End": "2026-11-21T13:29:00Z", "ExitCode": 1, "Output": "db\nunreachable" }] } },
        "HostConfig": { "Memory": 67_108_864, "NanoCpus": 500_000_000, "Privileged": true,
            "RestartPolicy": { "Name": "always" }, "LogConfig": { "Type": "json-file" } },
        "Config": { "Env": ["A=1", "DB_PASSWORD=hunter2"], "Labels": { "api-token": "t0k3n" },
            "Healthcheck": { "Test": ["CMD", "true"], "Interval": 5_000_000_000_i64 } },
        "Mounts": [{ "Type": "bind", "Source": "/var/run/docker.sock",
            "Destination": "/var/run/docker.sock", "RW": true }],
        "NetworkSettings": { "Networks": { "bridge": { "IPAddress": "172.17.0.2" } } },
    })
}

#[test]
fn container_page_shows_details_and_masks_secrets() {
    let c = swarm();
    let mut driver = open(&c);
    driver.keys("/exporter<enter><enter>");
    let (node, id) = driver.last_argument(Session::container_document).unwrap().clone();
    assert_eq!((node, id.as_str()), (c.nodes[1].id.clone(), "d2d2"));
    driver.answer(Session::container_document, Ok(Box::new(document())));
    insta::assert_snapshot!("container_page", driver.screen(100, 50));
    let screen = driver.screen(100, 60);
    assert!(!screen.contains("hunter2") && !screen.contains("t0k3n"), "{screen}");
    assert!(!screen.contains('\u{1b}'));
    driver.keys("x");
    let screen = driver.screen(100, 60);
    assert!(screen.contains("hunter2") && screen.contains("t0k3n"), "{screen}");
    // The page refreshes, and reports when the engine no longer lists the container.
    driver.effects.clear();
    driver.advance_secs(3);
    send_containers(&mut driver, &c.nodes[1].id, &[]);
    driver.answer(Session::container_document, Err("no such container".into()));
    let screen = driver.screen(100, 60);
    assert!(screen.contains("removed") && screen.contains("no such container"), "{screen}");
}

#[test]
fn raw_view_masks_secrets_and_copy_uses_the_container_name() {
    let c = swarm();
    let mut driver = open(&c);
    driver.keys("/exporter<enter>y");
    driver.answer(Session::container_document, Ok(Box::new(document())));
    let screen = driver.screen(100, 90);
    assert!(screen.contains("Env:") && !screen.contains("hunter2"), "{screen}");
    assert!(!screen.contains("t0k3n"), "{screen}");
    driver.keys("<esc>cn");
    let copied = |e: &Effect| matches!(e, Effect::Copy(text) if text == "exporter");
    assert!(driver.effects.iter().any(copied));
}

#[test]
fn control_characters_in_container_fields_are_sanitized() {
    const EVIL: &str = "a\u{1b}]0;pwned\u{7}\u{1b}[2J\u{0}\u{9b}31m\u{202e}b\u{200d}c\n\r\t";
    let c = swarm();
    let mut driver = Driver::new(&c, true);
    driver.keys("3ji");
    let mut evil =
        container_json("d9d9", EVIL, EVIL, json!({ "com.docker.compose.project": EVIL }));
    for key in ["Image", "Command", "State"] {
        evil[key] = EVIL.into();
    }
    evil["Ports"] = json!([{ "IP": EVIL, "PrivatePort": 1, "PublicPort": 2, "Type": EVIL }]);
    send_containers(&mut driver, &c.nodes[1].id, &[evil]);
    for keys in ["", "d", "<esc>c", "<esc>/\u{202e}"] {
        driver.keys(keys);
        for (width, height) in [(80, 24), (240, 60), (40, 10)] {
            let screen = driver.screen(width, height);
            let bad = screen.chars().find(|c| {
                (c.is_control() && *c != '\n')
                    || ('\u{200b}'..='\u{200f}').contains(c)
                    || ('\u{202a}'..='\u{202e}').contains(c)
            });
            assert_eq!(bad, None, "after {keys:?} at {width}x{height}:\n{screen}");
        }
    }
}

#[test]
fn view_handles_100_000_containers() {
    let c = swarm();
    let mut driver = Driver::new(&c, true);
    driver.keys("3ji");
    let count = if crate::support::Sweep::Ordinary.is_whole() { 100_000 } else { 10_000 };
    let many: Vec<Value> = (100_000 - count..100_000)
        .map(|n| json!({ "Id": format!("e{n}"), "Status": "Up 1 second" }))
        .collect();
    send_containers(&mut driver, &c.nodes[1].id, &many);
    driver.keys("G/e99999<enter>");
    assert!(driver.screen(80, 24).contains(&format!("(1/{count})")), "{}", driver.screen(80, 24));
}

/// Returns the most recent request to follow logs.
fn logs_request(driver: &Driver) -> Option<(Token, Vec<FollowedLog>)> {
    driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Logs(token, logs)) => Some((*token, logs.clone())),
        _ => None,
    })
}

#[test]
fn container_log_is_read_from_its_own_node() {
    let c = swarm();
    let node = c.nodes[1].id.clone();
    let mut driver = open(&c);
    driver.keys("/exporter<enter>l");
    let (token, logs) = logs_request(&driver).expect("the log should be requested");
    let writer = |id: &str| LogSourceId::Container(node.clone(), ContainerId::from(id));
    assert_eq!(logs, [FollowedLog { source: writer("d2d2"), alive: true }]);
    assert_eq!(
        requested_nodes(&driver).last(),
        Some(&None),
        "opening the log should stop the listing"
    );
    let frame = |secs: i64, text: &str| LogFrame {
        at: Some(NOW.add_nanos(-secs * 1_000_000_000)),
        output: Output::Stdout,
        text: text.into(),
    };
    driver.send(Event::Lines(token, writer("d2d2"), vec![frame(9, "one"), frame(8, "two")]));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Logs of exporter (container on n2)"), "{screen}");
    assert!(screen.contains("one") && screen.contains("two"), "{screen}");
    driver.keys("gk");
    let older = |effect: &Effect| match effect {
        Effect::Session(_, Command::OlderLogs(_, request)) => Some(request.clone()),
        _ => None,
    };
    let older = driver.effects.iter().find_map(older).expect("older lines should be requested");
    assert_eq!(older, [(writer("d2d2"), NOW.add_nanos(-9_000_000_000), 2)]);
    let reason = Some(skep::cluster::logs::SourceError::NotFound("no such container".into()));
    driver.send(Event::LogError(token, writer("d2d2"), reason));
    assert!(driver.screen(80, 24).contains("cannot read exporter: no such container"));
    // Back in the list, the log of an exited container is read to its end instead of followed.
    driver.keys("<esc><esc>");
    send_containers(&mut driver, &node, &sample_containers(&c));
    driver.keys("/backup<enter>l");
    let (new_token, logs) = logs_request(&driver).expect("the log should be requested");
    assert!(new_token != token);
    assert_eq!(logs, [FollowedLog { source: writer("d4d4"), alive: false }]);
}

#[test]
fn status_is_abbreviated_to_fit_80_columns() {
    let c = swarm();
    let mut driver = Driver::new(&c, true);
    driver.keys("3ji");
    let containers = [
        container_json(
            "d6d6",
            "a-long-name-of-a-project-1",
            "Up 22 minutes (health: starting)",
            json!({}),
        ),
        container_json("d7d7", "b", "Exited (137) About an hour ago", json!({})),
        container_json("d8d8", "c", "Up Less than a second", json!({})),
    ];
    send_containers(&mut driver, &c.nodes[1].id, &containers);
    let screen = driver.screen(80, 24);
    for expected in ["Up 22m (starting) ", "Exited (137) 1h ago ", "Up Less than a second "] {
        assert!(screen.contains(expected), "{expected}: {screen}");
    }
    assert!(driver.screen(160, 24).contains("Up 22 minutes (health: starting)"));
}

#[test]
fn container_page_opens_logs_and_help_and_explains_unavailable_keys() {
    let c = swarm();
    let mut driver = Driver::new(&c, false);
    driver.keys("3ji");
    send_containers(&mut driver, &c.nodes[1].id, &sample_containers(&c));
    driver.keys("/exporter<enter>d!");
    let screen = driver.screen(100, 30);
    assert!(screen.contains("or a running service or task"), "{screen}");
    driver.keys("D");
    let screen = driver.screen(100, 30);
    assert!(screen.contains("D does nothing here."), "{screen}");
    driver.keys("?");
    assert!(driver.screen(100, 40).contains("Help"), "{}", driver.screen(100, 40));
    driver.keys("<esc>l");
    let screen = driver.screen(100, 30);
    assert!(screen.contains("Logs of exporter (container on n2)"), "{screen}");
    let writer = LogSourceId::Container(c.nodes[1].id.clone(), ContainerId::from("d2d2"));
    assert_eq!(
        logs_request(&driver).expect("the log should be requested").1,
        [FollowedLog { source: writer, alive: true }]
    );
}

#[test]
fn returning_to_the_list_restores_the_selection() {
    let c = swarm();
    let mut driver = open(&c);
    driver.keys("jjjl");
    let selected = |driver: &Driver| {
        let rows = rows(driver, 160);
        rows.into_iter().find(|row| row.contains('›')).unwrap_or_default()
    };
    driver.keys("<esc>");
    assert!(driver.screen(80, 24).contains("loading…"), "{}", driver.screen(80, 24));
    driver.keys("d");
    assert!(
        driver.screen(80, 24).contains("Nothing is selected"),
        "keys should not act on a stale row"
    );
    send_containers(&mut driver, &c.nodes[1].id, &sample_containers(&c));
    assert!(selected(&driver).contains("exporter"), "{}", driver.screen(160, 30));
}

#[test]
fn shell_is_offered_only_for_the_container_of_a_running_task() {
    let c = swarm();
    let node = c.nodes[1].id.clone();
    for (filter, keys, is_offered) in [
        ("c0c0", "!", true),
        ("c0c0", "d!", true),
        // An exited container, then a container that does not belong to a task.
        ("c2c2", "!", false),
        ("exporter", "!", false),
        ("exporter", "d!", false),
    ] {
        let mut driver = Driver::new(&c, false);
        driver.keys("3ji");
        send_containers(&mut driver, &node, &sample_containers(&c));
        driver.keys(&format!("/{filter}<enter>{keys}"));
        let screen = driver.screen(120, 40);
        assert_eq!(
            driver.last_argument(Session::shell).is_some(),
            is_offered,
            "{filter} {keys}: {screen}"
        );
    }
    let mut driver = open(&c);
    driver.keys("/c0<enter>!");
    assert!(driver.screen(120, 40).contains("Read-only"), "{}", driver.screen(120, 40));
}

#[test]
fn container_that_outlives_its_task_is_marked_and_sorts_first() {
    let c = swarm();
    let mut driver = open(&swarm());
    let running = [0, 3].map(|index| task_container(&c, index, "Up 9 minutes"));
    send_containers(&mut driver, &c.nodes[1].id, &running);
    insta::assert_snapshot!(rows(&driver, 80)[..2].join("\n"));
}
