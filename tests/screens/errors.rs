//! The Errors view, new errors on the card of a rollout, and errors in a narrow log.

use serde_json::json;
use skep::{
    action::plan::{Change, Document},
    cluster::{
        Delta, UpdateState, evidence::Reading, sites::RequestError, wiring::ContainerWiring,
    },
    session::{Command, Event, Outcome, Responder, Session},
    triage::facts::errors::{ErrorQuery, ServiceErrors, TaskLog},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    driver::Driver,
    errors_fixture::{Log, answer, is_new_task, released, repeated, startup},
    logs::{open_log, send_lines},
};

const EXCEPTION: &str = "TypeError: no price in cart {}\n    at total (/app/cart.js:88:31)";
const USUAL: &str = "ERROR no thumbnail for product {}";

fn shop() -> Cluster {
    let nodes = cluster().manager("node1").node("node2").node("node3");
    nodes.service("shop_web", 3).service("shop_api", 2)
}

/// Removes the commands that were sent since the last call, and returns them.
fn take_commands(driver: &mut Driver) -> Vec<Command> {
    let command = |effect| match effect {
        Effect::Session(_, command) => Some(command),
        _ => None,
    };
    driver.effects.drain(..).filter_map(command).collect()
}

fn take_queries(driver: &mut Driver) -> Vec<(Responder<ServiceErrors>, ErrorQuery)> {
    let mut all = Vec::new();
    for (call, (queries, _)) in driver.streams(Session::errors) {
        all.extend(queries.iter().map(|query| (call.clone(), query.clone())));
    }
    driver.effects.clear();
    all
}

/// Answers the pending queries, and returns their number.
fn respond(driver: &mut Driver, logs: impl Fn(&TaskLog) -> Option<Log>) -> usize {
    let queries = take_queries(driver);
    for (call, query) in &queries {
        driver.send(call.reply(answer(query, &logs)));
    }
    queries.len()
}

#[test]
fn view_lists_new_errors_first_and_enter_opens_the_log_at_an_example() {
    let c = released(shop(), 400);
    let mut driver = Driver::new(&c, true);
    assert!(take_queries(&mut driver).is_empty(), "logs should be read only on request");
    driver.keys(":errors<enter>");
    let logs = |log: &TaskLog| match c.tasks.iter().position(|task| task.id == log.task)? {
        0 => Some(repeated("ERROR cannot write /spool/{}: Read-only file system", 800, 5)),
        1 | 2 => Some(startup()),
        3 | 4 => Some([startup(), repeated(USUAL, 3, 700)].concat()),
        _ => Some([repeated(EXCEPTION, 300, 2), repeated(USUAL, 1, 180)].concat()),
    };
    assert_eq!(respond(&mut driver, logs), 2);
    insta::assert_snapshot!("errors_80", driver.screen(80, 24));

    driver.keys("<enter>");
    let anchors = take_commands(&mut driver).into_iter().filter_map(|command| match command {
        Command::SearchLogs(searches) => searches.first()?.1.criteria.anchor,
        _ => None,
    });
    assert_eq!(Vec::from_iter(anchors), [ago(2).nanos()]);
    driver.advance_secs(60);
    assert!(take_queries(&mut driver).is_empty(), "a hidden view should not search");
}

#[test]
fn view_names_the_logs_that_it_could_not_read() {
    let c = shop();
    let mut driver = Driver::new(&c, true);
    driver.keys(":errors shop_web<enter>");
    assert_eq!(respond(&mut driver, |log| (log.task != c.tasks[0].id).then(startup)), 1);
    insta::assert_snapshot!("errors_incomplete_80", driver.screen(80, 24));
}

#[test]
fn key_in_a_log_searches_its_service_and_since_changes_the_period() {
    let (mut driver, ..) = open_log(&shop(), "shop_api");
    driver.keys("#");
    let [(first, query)] = &take_queries(&mut driver)[..] else { panic!("expected one query") };
    assert_eq!((query.service.as_str(), &query.period), ("id-of-shop_api", &(ago(900)..=NOW)));
    driver.keys(":since 2h<enter>");
    assert!(first.is_canceled());
    assert!(take_queries(&mut driver).iter().any(|(_, query)| query.period == (ago(7_200)..=NOW)));
}

fn document(image: &str, version: u64) -> Document {
    let spec = |image| {
        json!({ "Name": "shop_api", "TaskTemplate": { "ContainerSpec": { "Image": image } },
            "Mode": { "Replicated": { "Replicas": 2 } } })
    };
    let service = json!({ "ID": "id-of-shop_api", "Version": { "Index": version },
        "Spec": spec(image), "PreviousSpec": spec("shop/api:1.8") });
    Document::from_service(&service).unwrap()
}

/// Updates `shop_api` to a version whose tasks log `new_log`.
fn roll_out(new_log: &Log) -> Driver {
    roll_out_in(shop, new_log)
}

fn roll_out_in(shop: fn() -> Cluster, new_log: &Log) -> Driver {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>u<c-u>shop/api:1.9<enter>");
    driver.respond_with_documents(vec![document("shop/api:1.8", 42)]);
    driver.keys("y");
    let old_log = [startup(), repeated(USUAL, 3, 10), repeated("GET / 200 3ms", 60, 10)].concat();
    assert_eq!(respond(&mut driver, |_| Some(old_log.clone())), 2, "errors and requests");
    let applied = Outcome::Applied { version: 100, warnings: Vec::new() };
    driver.send(Event::Outcome(document("", 7).target, applied.into()));

    let mut c = released(shop(), -1).update(UpdateState::Completed, "update completed");
    c.last().update.as_mut().unwrap().completed = Some(ago(-6));
    c.last().spec = document("shop/api:1.9", 100).spec.to_string().into();
    c.last().previous = Some(document("shop/api:1.8", 42).spec.to_string().into());
    driver.advance_secs(8);
    driver.send_deltas(c.deltas(2));
    let logs = |log: &TaskLog| Some(if is_new_task(&c, log) { new_log } else { &old_log }.clone());
    assert_ne!(respond(&mut driver, logs), 0);
    driver
}

#[test]
fn card_of_a_converged_rollout_shows_new_errors_and_offers_a_rollback() {
    let mut driver = roll_out(&[repeated(USUAL, 5, -7), repeated(EXCEPTION, 4, -7)].concat());
    driver.advance_secs(20);
    insta::assert_snapshot!("new_errors_card_80", driver.screen(80, 24));
    driver.keys("<c-r>");
    driver.respond_with_documents(vec![document("shop/api:1.9", 100)]);
    driver.keys("y");
    let commands = take_commands(&mut driver);
    let is_rollback = |c: &Command| matches!(c, Command::Apply(a) if a.plan().steps[0].change == Change::Rollback);
    assert!(commands.iter().any(is_rollback), "{}", driver.screen(80, 24));
}

#[test]
fn card_ignores_an_error_that_ends_with_the_startup() {
    let mut driver = roll_out(&repeated("FATAL: not ready for connections yet", 1, -2));
    driver.advance_secs(20);
    let screen = driver.screen(80, 24);
    let (_, card) = screen.split_once("╭ Actions").unwrap();
    assert!(card.contains("✓ update image") && !card.contains("new error"), "{screen}");
}

#[test]
fn card_shows_a_single_error_after_the_startup() {
    let mut driver = roll_out(&Vec::new());
    driver.advance_secs(50);
    driver.send_deltas(Vec::new());
    let c = released(shop(), -1);
    let new_log = repeated(EXCEPTION, 1, -50);
    respond(&mut driver, |log| {
        Some(if is_new_task(&c, log) { new_log.clone() } else { startup() })
    });
    let screen = driver.screen(80, 24);
    assert!(screen.contains("new error, 2×: TypeError"), "{screen}");
}

#[test]
fn card_compares_the_requests_before_and_after_a_rollout() {
    let mut driver = roll_out(&Vec::new());
    driver.advance_secs(30);
    driver.send_deltas(Vec::new());
    // 5xx responses are new errors too, so only the access log's reader gets them.
    respond(&mut driver, |log| {
        Some(repeated("GET / 500 3ms", if log.since.is_some() { 25 } else { 0 }, -38))
    });
    driver.advance_secs(1);
    insta::assert_snapshot!("failed_requests_card_80", driver.screen(80, 24));
    driver.keys("<c-r>");
    assert!(driver.documents_request().is_some(), "a rollback should be offered");
}

/// Returns the shop next to a site that doesn't depend on it.
fn shop_and_blog() -> Cluster {
    let mut c = cluster().manager("node1").node("node2").node("node3").service("traefik", 1);
    let flags = ["--providers.swarm.endpoint=tcp://socket:2375"];
    c.last().wiring =
        ContainerWiring::read(json!({ "Image": "traefik:v3.7", "Args": flags })).into();
    c = c.port(80).service("blog", 1);
    c.last().labels = vec![
        ("traefik.http.routers.blog.rule".into(), "Host(`blog.example`)".into()),
        ("traefik.http.services.blog.loadbalancer.server.port".into(), "80".into()),
    ];
    c.service("shop_web", 3).service("shop_api", 2)
}

#[test]
fn success_takes_one_line_and_reports_good_requests_only_while_no_site_fails() {
    let mut driver = roll_out_in(shop_and_blog, &Vec::new());
    driver.advance_secs(21);
    driver.send_deltas(Vec::new());
    assert_ne!(respond(&mut driver, |_| Some(repeated("GET / 200 3ms", 10, -28))), 0);
    driver.advance_secs(1);
    let card = |driver: &Driver| {
        let screen = driver.screen(160, 45);
        let panel = screen.lines().skip_while(|line| !line.contains("╭ Actions")).skip(1);
        let rows = Vec::from_iter(panel.take_while(|line| line.starts_with('│')));
        assert!(matches!(rows[..], [row] if row.contains("✓ update image")), "{screen}");
        rows[0].to_owned()
    };
    assert!(card(&driver).contains("since the release: 0 of"), "{}", card(&driver));

    let refused = Reading::Site("blog.example".into(), Err(RequestError::TimedOut));
    driver.send_deltas(vec![Delta::Evidence(refused)]);
    assert!(driver.screen(160, 45).contains("sites 0/1"), "{}", driver.screen(160, 45));
    assert!(!card(&driver).contains("since the release"), "{}", card(&driver));
}

#[test]
fn rollout_with_only_the_usual_errors_offers_no_rollback_and_stops_reading() {
    let mut driver = roll_out(&repeated(USUAL, 5, -7));
    driver.keys("<c-r>");
    assert_eq!(driver.documents_request(), None);
    driver.advance_secs(200);
    driver.send_deltas(Vec::new());
    assert!(take_queries(&mut driver).is_empty());
}

#[test]
fn narrow_log_keeps_statuses_marks_cut_lines_and_dims_frames() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_api");
    let client = "10.0.0.9 - - [21/Nov/2026:14:03:00 +0000]";
    let lines = [
        format!(r#"{client} "GET /cart HTTP/1.1" 502 512 "-" "Mozilla/5.0 (X11; Linux x86_64)""#),
        format!(r#"{client} "GET /{} HTTP/1.1" 200 512"#, "long/".repeat(20)),
        r#"{"ClientAddr":"10.0.0.9:51234","ClientHost":"10.0.0.9","ClientUsername":"-","DownstreamContentSize":11,"DownstreamStatus":502,"RequestMethod":"GET","RequestPath":"/cart","level":"info","msg":""}"#.into(),
        format!("INFO {}", "word ".repeat(30)),
        "Traceback (most recent call last):".into(),
        "  File \"cart.py\", line 2".into(),
        "KeyError: 'id'".into(),
    ];
    send_lines(
        &mut driver,
        token,
        &tasks[0],
        &Vec::from_iter(lines.iter().map(|line| (5, &**line))),
    );
    let screen = driver.screen(80, 24);
    insta::assert_snapshot!("errors_in_log_80", screen);
    let buffer = driver.buffer(80, 24);
    let color =
        |text: &str| buffer[(20, screen.lines().position(|l| l.contains(text)).unwrap() as u16)].fg;
    assert_eq!(color("Traceback"), color("KeyError"));
    assert_ne!(color("Traceback"), color("cart.py"));
}

#[test]
fn long_message_shows_its_reason_at_any_width_and_failed_requests_share_a_row() {
    let c = shop();
    let mut driver = Driver::new(&c, true);
    driver.keys(":errors shop_api<enter>");
    let wrapped = r#"{"level":"error","msg":"Operation failed with an internal error","error":"SaveOrder: cannot reach the store of the orders: connection refused"}"#;
    let requests =
        ["GET /cart/{} 502 1ms", "GET /cart/{} 502 1ms", "POST /pay 502 1ms", "GET / 200 1ms"];
    let log = [
        repeated(wrapped, 9, 1),
        repeated(&requests.join("\n"), 30, 1),
        repeated("WARN slow", 9, 1),
    ];
    assert_eq!(respond(&mut driver, |_| Some(log.concat())), 1);
    insta::assert_snapshot!("errors_reasons_80", driver.screen(80, 12));
    insta::assert_snapshot!("errors_reasons_120", driver.screen(120, 12));
    driver.click(driver.find("502 for", (80, 24)), (80, 24));
    assert!(driver.selected_row((80, 24)).contains(" 180 "), "{}", driver.screen(80, 24));
}

#[test]
fn short_messages_stay_on_one_line_beside_all_columns() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys(":errors shop_api<enter>");
    assert_eq!(respond(&mut driver, |_| Some(repeated(USUAL, 9, 1))), 1);
    insta::assert_snapshot!("errors_short_80", driver.screen(80, 12));
}
