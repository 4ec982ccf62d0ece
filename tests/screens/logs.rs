//! The Logs view: display, search, filtering, copying and saving.

use skep::{
    cluster::{Delta, TaskId, TaskState},
    session::{Command, Event, LogFrame, Output, Token},
    ui::{Effect, OpenCluster, StartupOptions},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster, shop},
    driver::Driver,
    log_search::finish_search,
};

/// Opens the log of `service`. Returns the driver, the request token and the followed tasks.
pub fn open_log(cluster: &Cluster, service: &str) -> (Driver, Token, Vec<TaskId>) {
    let mut driver = Driver::new(cluster, false);
    driver.keys(&format!("2/{service}<enter>l"));
    let (token, tasks) = logs_request(&driver);
    (driver, token, tasks)
}

fn logs_request(driver: &Driver) -> (Token, Vec<TaskId>) {
    let request = driver.effects.iter().rev().find_map(|e| match e {
        Effect::Session(_, Command::Logs(token, tasks)) => {
            Some((*token, tasks.iter().filter_map(|t| t.source.task().cloned()).collect()))
        }
        _ => None,
    });
    request.expect("logs should have been requested")
}

pub fn send_lines(driver: &mut Driver, token: Token, task: &TaskId, lines: &[(i64, &str)]) {
    let frames = lines.iter().map(|(secs, text)| LogFrame {
        at: Some(ago(*secs)),
        output: Output::Stdout,
        text: text.as_bytes().to_vec(),
    });
    driver.send(Event::Lines(token, task.clone().into(), frames.collect()));
}

#[test]
fn log_of_a_failing_service_includes_exited_tasks_and_their_exit_codes() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_api");
    for task in &tasks {
        send_lines(&mut driver, token, task, &[(200, "starting"), (199, "FATAL: no such table")]);
    }
    let screen = driver.screen(120, 40);
    assert!(screen.contains("── .1 failed") && screen.contains("exit 137"), "{screen}");
    // Jump to the previous error.
    driver.keys("E");
    let screen = driver.screen(120, 40);
    assert!(screen.lines().any(|l| l.contains('›') && l.contains("FATAL")), "{screen}");
    assert!(screen.contains("PAUSED"), "{screen}");
}

#[test]
fn log_is_filtered_by_level_task_stream_and_text() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
    send_lines(
        &mut driver,
        token,
        &tasks[0],
        &[(9, "one of the first"), (7, "level=error msg=broken")],
    );
    send_lines(&mut driver, token, &tasks[1], &[(8, "one of the second")]);
    let shows = |d: &Driver, text: &str| d.screen(120, 40).contains(text);
    driver.keys("V");
    assert!(
        shows(&driver, "≥ warning") && shows(&driver, "broken") && !shows(&driver, "of the first")
    );
    driver.keys("VV");
    assert!(shows(&driver, "of the first"));
    driver.keys("T");
    assert!(shows(&driver, "one task") && !shows(&driver, "of the second"));
    driver.keys("TS");
    assert!(shows(&driver, "stdout"));
    driver.keys("SS/second");
    assert!(shows(&driver, "1/3") && !shows(&driver, "of the first"));
    driver.keys("<enter>");
    finish_search(&mut driver, &[], None);
    // The filter also applies to new lines.
    send_lines(&mut driver, token, &tasks[1], &[(-1, "second again"), (-1, "other")]);
    assert!(
        shows(&driver, "2 lines") && shows(&driver, "second again") && !shows(&driver, "other")
    );
    driver.keys("<esc>");
    assert!(shows(&driver, "of the first"));
    // When the stream filter hides every line, Esc clears it, as the hint says.
    driver.keys("SS");
    assert!(shows(&driver, "Esc clears it"));
    driver.keys("<esc>");
    assert!(shows(&driver, "of the first") && shows(&driver, "Logs of"));
}

#[test]
fn log_supports_search_goto_and_loading_older_lines() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
    let texts: Vec<String> = (0..300)
        .map(|i| format!("line {i} {}", if i % 100 == 7 { "needle" } else { "hay" }))
        .collect();
    let lines: Vec<(i64, &str)> =
        texts.iter().enumerate().map(|(i, t)| (400 - i as i64, t.as_str())).collect();
    send_lines(&mut driver, token, &tasks[0], &lines);
    let cursor = |d: &Driver| {
        let screen = d.screen(100, 30);
        screen.lines().find(|l| l.contains('›')).map(str::to_owned).unwrap_or_default()
    };
    assert!(driver.screen(100, 30).contains("line 299"), "the view should follow the newest line");
    driver.keys("&needle<enter>");
    assert!(cursor(&driver).contains("line 207"), "{}", cursor(&driver));
    driver.keys("N");
    assert!(cursor(&driver).contains("line 107"));
    driver.keys("n");
    assert!(cursor(&driver).contains("line 207"));
    // While the view is paused, new lines are counted and the cursor stays put.
    driver.keys("kkk");
    assert!(cursor(&driver).contains("line 204"));
    send_lines(&mut driver, token, &tasks[0], &[(1, "new")]);
    assert!(driver.screen(100, 30).contains("PAUSED +1") && cursor(&driver).contains("line 204"));
    driver.keys("G");
    assert!(driver.screen(100, 30).contains("new") && !driver.screen(100, 30).contains("PAUSED"));
    // Jump to a relative time. The lines are one second apart.
    driver.keys(":goto -250s<enter>");
    assert!(cursor(&driver).contains("line 150"), "{}", cursor(&driver));
    // Scrolling past the oldest line requests older lines only once.
    driver.keys("gkk");
    let older_request_count = |d: &Driver| {
        d.effects.iter().filter(|e| matches!(e, Effect::Session(_, Command::OlderLogs(..)))).count()
    };
    assert_eq!(older_request_count(&driver), 1);
    let older =
        vec![LogFrame { at: Some(ago(500)), output: Output::Stdout, text: b"much older".to_vec() }];
    driver.send(Event::OlderLines(token, tasks[0].clone().into(), older));
    driver.keys("g");
    assert!(cursor(&driver).contains("much older"));
    assert!(!driver.screen(120, 40).contains("PAUSED +1"), "older lines should not count as new");
}

#[test]
fn log_lines_can_be_expanded_copied_and_saved() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
    let json = r#"{"ts":1,"level":"error","msg":"no user","user":{"id":7}}"#;
    send_lines(&mut driver, token, &tasks[0], &[(5, "first"), (4, json), (3, "third")]);
    assert!(driver.screen(100, 30).contains(r#"ERROR no user user={"id":7}"#));
    driver.keys("kk<enter>");
    driver.keys("j<enter>");
    let screen = driver.screen(100, 30);
    assert!(screen.contains(r#""level": "error","#) && screen.contains(r#""id": 7"#), "{screen}");
    driver.keys("<space>jc");
    let copied = driver.effects.iter().rev().find_map(|e| match e {
        Effect::Copy(text) => Some(text.clone()),
        _ => None,
    });
    let copied = copied.unwrap();
    assert!(copied.lines().count() == 2 && copied.ends_with("third"), "{copied:?}");
    driver.keys(":save /nowhere/at/all.log<enter>");
    let written = driver.effects.iter().any(
        |e| matches!(e, Effect::Write { text, create_new: true, .. } if text.lines().count() == 3),
    );
    assert!(written);
}

#[test]
fn save_expands_a_tilde_to_the_home_directory() {
    let options = StartupOptions { home: Some("/home/ann".into()), ..StartupOptions::default() };
    let mut driver = Driver::with_options(options, vec![OpenCluster::default()]);
    driver.connect(0);
    driver.send_deltas(
        std::iter::once(Delta::Cluster(shop().info())).chain(shop().deltas(1)).collect(),
    );
    driver.keys("2/shop_db<enter>l:save ~/db.log<enter>");
    let writes_to_home = |e: &Effect| matches!(e, Effect::Write { path, .. } if path.to_str() == Some("/home/ann/db.log"));
    assert!(driver.effects.iter().any(writes_to_home), "{:?}", driver.effects);
}

#[test]
fn long_lines_can_wrap_and_escape_sequences_are_not_printed() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_db");
    let long = format!("{}END", "0123456789".repeat(20));
    send_lines(
        &mut driver,
        token,
        &tasks[0],
        &[(9, &long), (8, "a \u{1b}[31mred\u{1b}[0m word\u{1b}[2J\u{1b}]0;x\u{7}")],
    );
    assert!(!driver.screen(80, 24).contains("END"));
    driver.keys("W");
    assert!(driver.screen(80, 24).contains("END"));
    assert!(driver.screen(80, 24).contains("a red word"), "{}", driver.screen(80, 24));
}

#[test]
fn control_characters_in_log_lines_are_sanitized() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_db");
    let evil = [
        "\u{1b}[2J\u{1b}[H",
        "\u{1b}]0;t\u{7}",
        "\u{1b}]52;c;aGk=\u{1b}\\",
        "\u{1b}P1$r0m\u{1b}\\",
        "\u{1b}[?1049h",
        "\u{1b}[?2004h",
        "\u{9b}2J",
        "\u{9d}0;t\u{9c}",
        "\u{202e}drow",
        "\u{200b}\u{200b}\u{200b}z",
        "\0\u{7}\u{8}\r\n\t",
        "\u{1b}",
        "\u{1b}[",
        "\u{1b}]never ends",
        "e\u{301}\u{301}\u{301}",
        "👩‍👩‍👧‍👦",
        "\u{feff}\u{fff9}x",
    ];
    for (i, text) in evil.iter().enumerate() {
        send_lines(&mut driver, token, &tasks[0], &[(100 - i as i64, text)]);
    }
    let huge = "x\u{1b}[31m".repeat(1 << 20);
    send_lines(&mut driver, token, &tasks[0], &[(1, &huge)]);
    for keys in ["", "W", "k<enter>", "&x<enter>", "/\u{1b}<enter>"] {
        driver.keys(keys);
        let screen = driver.screen(80, 24);
        let bad = screen.chars().find(|c| {
            c.is_control() && *c != '\n'
                || ('\u{200b}'..='\u{202e}').contains(c)
                    && *c != '…'
                    && !('\u{2010}'..='\u{2027}').contains(c)
        });
        assert_eq!(bad, None, "after {keys:?}:\n{screen}");
        assert_eq!(screen.lines().count(), 24);
    }
}

#[test]
fn log_opens_from_an_event_and_esc_returns_to_events() {
    let cluster = shop();
    let mut driver = Driver::new(&cluster, false);
    let mut changed = cluster.clone();
    let task = changed.tasks.iter_mut().find(|t| t.service.as_str() == "id-of-shop_web").unwrap();
    task.state = TaskState::Failed;
    task.since = Some(ago(60));
    let id = task.id.clone();
    driver.send_deltas(changed.deltas(2));
    driver.keys("5Gl");
    let (token, _) = logs_request(&driver);
    send_lines(
        &mut driver,
        token,
        &id,
        &[(120, "long before"), (61, "just before"), (60, "then"), (1, "now")],
    );
    driver.advance_secs(1);
    let screen = driver.screen(100, 30);
    assert!(screen.lines().any(|l| l.contains('›')), "{screen}");
    driver.keys("<esc>");
    assert!(driver.screen(100, 30).contains("Events"));
    let _ = NOW;
}

/// A line ending would run the copied text as a command when it is pasted into a shell.
#[test]
fn copied_line_contains_no_line_endings() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
    send_lines(&mut driver, token, &tasks[0], &[(5, "first"), (4, "reboot\rhalt\r")]);
    driver.keys("kjc");
    let copied = driver.effects.iter().rev().find_map(|e| match e {
        Effect::Copy(text) => Some(text.clone()),
        _ => None,
    });
    assert_eq!(copied.as_deref(), Some("halt"));
}

#[test]
fn task_waiting_to_restart_shows_the_logs_of_its_predecessors() {
    let mut c = cluster().manager("m1").service("gateway", 1);
    c.tasks.clear();
    for age in [40, 20] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    c = c.task(1, TaskState::Ready, "", 2);
    let waiting = c.tasks.last_mut().unwrap();
    waiting.container = None;
    waiting.desired = TaskState::Ready;
    let mut driver = Driver::new(&c, false);
    driver.keys("2<enter>l");
    let (token, tasks) = logs_request(&driver);
    assert_eq!(tasks, [c.tasks[0].id.clone(), c.tasks[1].id.clone()]);
    send_lines(&mut driver, token, &tasks[1], &[(21, "no such table")]);
    assert!(driver.screen(80, 24).contains("no such table"), "{}", driver.screen(80, 24));
    // The replacement task is followed once it runs.
    c = c.task(1, TaskState::Running, "", 0);
    driver.send_deltas(c.deltas(2));
    driver.advance_secs(1);
    assert!(logs_request(&driver).1.contains(&c.tasks[3].id));
}

#[test]
fn log_prefix_shows_slot_and_node_despite_a_long_service_name() {
    let name = "payments-production_checkout-gateway-eu-west";
    let mut c = cluster().manager("m1").node("node2").node("node3").service(name, 3);
    c = c.task(2, TaskState::Failed, "task: non-zero exit (7)", 30);
    let (mut driver, token, tasks) = open_log(&c, name);
    for task in &tasks {
        send_lines(&mut driver, token, task, &[(100, "a line of it"), (99, "another line")]);
    }
    let screen = driver.screen(80, 24);
    for expected in [".1 node3 ", ".2 m1 ", "── .2 failed on m1, exit 7"] {
        assert!(screen.contains(expected), "{expected}: {screen}");
    }
    // With several services, the prefix keeps the part of each name that differs.
    let c = c.service("payments-production_checkout-gateway-us-east", 2);
    let mut driver = Driver::new(&c, false);
    driver.keys("2L");
    let (token, tasks) = logs_request(&driver);
    for task in &tasks {
        send_lines(&mut driver, token, task, &[(100, "a line of it")]);
    }
    let screen = driver.screen(120, 40);
    for expected in ["eu-west.1 ", "eu-west.2 ", "us-east.1 ", "us-east.2 "] {
        assert!(screen.contains(expected), "{expected}: {screen}");
    }
}

#[test]
fn switching_logs_reports_that_tee_stopped() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("2l:tee b.log<enter><esc>2jl");
    let screen = driver.screen(80, 24);
    assert!(screen.contains(":tee to b.log stopped"), "{screen}");
}

#[test]
fn range_selection_can_extend_to_the_newest_line() {
    for to_the_end in ["G", "jjjj"] {
        let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
        send_lines(&mut driver, token, &tasks[0], &[(5, "first"), (4, "second"), (3, "third")]);
        driver.keys(&format!("g<space>{to_the_end}c"));
        let screen = driver.screen(80, 24);
        assert!(screen.contains("Copied 3 lines. Pasting them into a shell"), "{screen}");
    }
}

#[test]
fn log_view_explains_the_log_driver_none() {
    let mut swarm = cluster().manager("m1").service("mute", 0);
    swarm.last().log_driver = Some("none".into());
    let (driver, ..) = open_log(&swarm.task(1, TaskState::Running, "", 60), "mute");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("log driver 'none'") && !screen.contains("no lines yet"), "{screen}");
}

#[test]
fn log_reopens_at_the_present() {
    for reopen in ["2l", "26"] {
        let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
        send_lines(&mut driver, token, &tasks[0], &[(9, "old"), (7, "new")]);
        driver.keys("k");
        assert!(driver.screen(80, 24).contains("PAUSED"));
        driver.keys(reopen);
        let screen = driver.screen(80, 24);
        assert!(screen.contains("new") && !screen.contains("PAUSED"), "{screen}");
    }
}
