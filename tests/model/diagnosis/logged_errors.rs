//! The errors in logs: their groups, which of them are new, and the verification of a release.

use skep::{
    cluster::{
        ServiceId, Store, TaskState, Timestamp,
        logs::{GroupKind, MAX_GROUPS},
        wiring::SocketCheck,
    },
    triage::{
        facts::errors::{
            BaselineGap, Coverage, ErrorQuery, Novelty, ServiceErrors, TaskLog, ranked,
        },
        release::{ReleaseCheck, ReleaseFault, ReleaseWatch},
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    errors_fixture::{Log, answer, is_new_task, released, repeated, scan, startup},
};

const EXCEPTION: &str = "TypeError: no price in cart {}\n    at total (/app/cart.js:88:31)";
const USUAL: &str = "ERROR no thumbnail for product {}";

fn api() -> Cluster {
    cluster().manager("n1").node("n2").node("n3").service("shop_api", 3).port(8080)
}

fn id() -> ServiceId {
    "id-of-shop_api".into()
}

fn recent(c: &Cluster, logs: impl Fn(&TaskLog) -> Option<Log>) -> ServiceErrors {
    let store = c.store();
    answer(&ErrorQuery::recent(store.service(&id()).unwrap(), &store, ago(60), NOW), logs)
}

/// Returns the patterns of a log with their counts.
fn groups(entries: &[&str]) -> Vec<(String, u64)> {
    let log =
        entries.iter().zip((0..800).rev().step_by(2)).map(|(text, age)| (age, (*text).into()));
    let groups = scan(log.collect(), [None, None]).groups.errors.by_pattern.into_iter();
    let mut groups: Vec<_> = groups.map(|(pattern, group)| (pattern, group.count)).collect();
    groups.sort();
    groups
}

/// Returns a word without digits that differs for each `n`.
fn word(n: usize) -> String {
    n.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')).collect()
}

#[test]
fn pattern_keeps_the_message_and_drops_what_varies() {
    for (line, pattern) in [
        (
            "2026-12-30T00:34:19+00:00 ERROR cannot write /spool/881: Read-only",
            "cannot write /spool/…: Read-only",
        ),
        ("2026-12-30 00:34:19,272 - app - ERROR - no user ann@shop.example", "no user …"),
        ("[Wed Dec 30 00:34:19.1 2026] [core:error] disk full", "disk full"),
        ("[2026-12-30 00:34:19] production.ERROR: ids 1, 2, 3 are gone", "ids … are gone"),
        (
            r#"2026/12/30 00:34:28 [error] 125#125: *2 no upstream, client: ::1, request: "GET /a HTTP/1.1""#,
            "no upstream",
        ),
        ("E0102 15:04:05.678901       1 main.go:12] lost lease 7", "lost lease …"),
        ("Error: connect ECONNREFUSED 10.0.1.5:5432", "Error: connect ECONNREFUSED …"),
        (
            "ERROR upstream returned status code 503 after 503 ms",
            "upstream returned status code 503 after … ms",
        ),
        (
            r#"10.0.0.9 - ann [30/Dec/2026:10:00:00 +0000] "GET /cart/17?q=x HTTP/1.1" 502 5"#,
            "502 GET /cart/…",
        ),
        (
            r#"{"DownstreamStatus":504,"RequestMethod":"PUT","RequestPath":"/a","msg":""}"#,
            "504 PUT /a",
        ),
        (
            r#"{"level":50,"user":"ann","msg":"payment 4 declined","err":{"message":"EOF"}}"#,
            "payment … declined: EOF",
        ),
        (
            r#"time=2026 level=error user=ann msg="sync \"a\" failed" err=<nil>"#,
            r#"sync "a" failed"#,
        ),
    ] {
        assert_eq!(groups(&[line]), [(pattern.to_owned(), 1)], "{line}");
    }
    assert!(groups(&[&format!("ERROR {}", "é ".repeat(1 << 16))])[0].0.len() < 400);
}

#[test]
fn stack_trace_is_one_error_named_after_its_last_exception() {
    for (trace, pattern) in [
        (EXCEPTION, "TypeError: no price in cart {}"),
        (
            "ERROR Exception on /pay\nTraceback (most recent call last):\n  File \"a.py\", line \
             2\n    pay()\nKeyError: 'id'",
            "KeyError: 'id'",
        ),
        (
            "Traceback (most recent call last):\n  File \"a.py\"\nKeyError: 'id'\n\nDuring \
             handling of the above exception, another exception occurred:\n\nTraceback (most \
             recent call last):\n  File \"a.py\"\nshop.Declined: no",
            "Declined: no",
        ),
        (
            "12:00:01 ERROR failed\njava.lang.IllegalStateException: pool\n\tat \
             a.B(B.java:1)\nCaused by: java.io.IOException: closed\n\t... 1 more",
            "IOException: closed",
        ),
        (
            "panic: nil map\n\ngoroutine 1 [running]:\nmain.main()\n\t/app/main.go:8 +0x324",
            "panic: nil map",
        ),
        (
            "thread 'main' panicked at src/main.rs:2:5:\nno provider\nnote: run with \
             `RUST_BACKTRACE=1`",
            "no provider",
        ),
        (
            "Traceback (most recent call last):\n  File \"a.py\"\ndb.Error: no table\nLINE 1: \
             SELECT\n\nThe above exception was the direct cause of the following \
             exception:\n\nTraceback (most recent call last):\n  File \"a.py\"\nOrmError: no table",
            "OrmError: no table",
        ),
        (
            "PHP Fatal error:  Uncaught PDOException: x\nStack trace:\n#0 {main}\n\nNext \
             Db\\DriverException: Connection refused\nStack trace:\n#0 {main}",
            "DriverException: Connection refused",
        ),
        (
            "10:00:00.4 [error] <0.4.0> ** Generic server cart terminating\n10:00:00.4 [error] \
             <0.4.0> ** Last message in was flush\n10:00:00.4 [error] <0.4.0> ** Reason for \
             termination ==\n10:00:00.4 [error] <0.4.0> ** badarg\n10:00:00.4 [error] <0.4.0>     \
             [{line,12}]",
            "Generic server cart terminating: badarg",
        ),
        (
            "10:00:00.4 [error] <0.4.0> closing connection:\n10:00:00.4 [error] <0.4.0> missed \
             heartbeats",
            "closing connection: missed heartbeats",
        ),
        (
            "10:00:01 ERROR failed\n10:00:02 ERROR Traceback (most recent call last):\n10:00:02 \
             ERROR   File \"a.py\"\n10:00:02 ERROR KeyError: 'id'",
            "KeyError: 'id'",
        ),
        ("fail: Shop.Cart[13]\n      The cart is locked", "The cart is locked"),
        (
            "PHP Fatal error:  Uncaught Oops\nStack trace:\n#0 /a.php(1): f()\n#1 {main}\n  thrown \
             in /a.php",
            "PHP Fatal error: Uncaught Oops",
        ),
    ] {
        assert_eq!(groups(&[trace, "INFO served", trace]), [(pattern.to_owned(), 2)], "{trace}");
    }
}

#[test]
fn separate_errors_that_follow_each_other_stay_separate() {
    let traceback = "Traceback (most recent call last):\n  File \"a.py\"\nKeyError: 'id'";
    let expected = [("KeyError: 'id'".to_owned(), 2), ("disk full".to_owned(), 1)];
    assert_eq!(groups(&["ERROR disk full", &format!("{traceback}\n{traceback}")]), expected);
    assert_eq!(groups(&["ERROR disk full\nTypeError: no price"]).len(), 2);
    for prefix in ["ERROR ", "10:00:00.123456 ERROR ", "10:00:00,123 ERROR    "] {
        assert_eq!(
            groups(&[&format!("{prefix}disk full\n{prefix}Cart: no price")]).len(),
            2,
            "{prefix}"
        );
    }
    assert_eq!(groups(&["ERROR disk full\nNext Step: wait"]), [("disk full".to_owned(), 1)]);
    assert_eq!(groups(&[&format!("WARN slow\n{traceback}")]), [("KeyError: 'id'".to_owned(), 1)]);
}

#[test]
fn errors_beyond_the_limit_of_groups_are_counted() {
    let c = api();
    let result = recent(&c, |log| {
        let slot = c.tasks.iter().position(|task| task.id == log.task).unwrap();
        Some((0..1_200).map(|n| (5, format!("ERROR no user {}", word(slot * 500 + n)))).collect())
    });
    let grouped: u64 = result.errors.iter().map(|error| error.count).sum();
    assert_eq!((result.errors.len(), grouped + result.ungrouped), (MAX_GROUPS, 3_600));
}

#[test]
fn frequent_error_is_counted_although_rare_ones_came_first() {
    let rare = |range: std::ops::Range<usize>| range.map(|n| format!("ERROR no {}", word(n)));
    let late = rare(3_000..6_000).step_by(100).flat_map(|line| [line, "ERROR disk full".into()]);
    let log = rare(0..3_000).chain(late).chain(rare(6_000..9_000)).map(|line| (5, line));
    let errors = scan(log.collect(), [None, None]).groups.errors;
    assert_eq!((errors.by_pattern["disk full"].count, errors.by_pattern.len()), (30, MAX_GROUPS));
}

/// Returns the groups of lines in which `{}` is each of the `words`.
fn variants(line: &str, words: impl IntoIterator<Item = String>) -> Vec<(String, u64)> {
    let log = Vec::from_iter(words.into_iter().map(|word| line.replace("{}", &word)));
    groups(&[&log.join("\n")])
}

#[test]
fn groups_that_differ_in_one_word_are_merged_once_there_are_several() {
    let line = "ERROR the mailbox of {} is full";
    let merged = |count| ("the mailbox of <*> is full".to_owned(), count);
    assert_eq!(variants(line, (0..5).map(word)).len(), 5);
    assert_eq!(variants(line, (0..6).map(word)), [merged(6)]);
    assert_eq!(variants(line, (0..4_000).map(word)), [merged(4_000)]);
    let frequent = ("the mailbox of ann is full".to_owned(), 9);
    assert_eq!(
        variants(line, (0..6).map(word).chain(vec!["ann".into(); 9])),
        [merged(6), frequent]
    );
}

#[test]
fn word_that_may_be_the_cause_is_not_merged() {
    for line in [
        "ERROR {} of the cart failed",
        "ERROR no table {}",
        "ERROR cannot connect to {} today: connection refused",
        "ERR error=\"the middleware does not exist\" routerName={}@swarm",
    ] {
        assert_eq!(variants(line, (0..9).map(word)).len(), 9, "{line}");
    }
    let words = (0..9).map(word).chain(["ENOSPC".into()]);
    assert_eq!(variants("ERROR cannot write the file: {}", words).len(), 2);
}

/// Returns the errors of a service in which only the first task has logged anything.
fn errors_in(log: &[Log]) -> ServiceErrors {
    let c = api();
    recent(&c, |task| Some(if task.task == c.tasks[0].id { log.concat() } else { Vec::new() }))
}

#[test]
fn failed_requests_have_one_row_for_each_status_after_their_cause() {
    let scanned = (0..3_000).map(|n| (5, format!("GET /{} 502 1ms", word(n))));
    let result = errors_in(&[
        repeated("ERROR no upstream", 1, 9),
        scanned.collect(),
        repeated("GET /cart/{} 502 1ms", 10, 1),
        repeated("GET /pay 503 1ms", 2, 1),
        repeated("GET / 200 1ms", 40, 1),
    ]);
    let rows = ranked(std::slice::from_ref(&result), ServiceErrors::rows);
    let error = GroupKind::Error;
    let failed = GroupKind::FailedRequests;
    let kinds = Vec::from_iter(rows.iter().map(|(_, row)| (row.kind, row.count)));
    assert_eq!(kinds, [(error, 1), (failed(502), 3_010), (failed(503), 2)]);
    assert_eq!(
        (result.requests, &*result.failed_paths(rows[1].1)[0].message),
        (3_052, "GET /cart/…")
    );
}

#[test]
fn error_field_of_a_failed_request_is_an_error_of_its_own() {
    let line = |error| format!(r#"{{"method":"GET","path":"/","status":500,"error":{error}}}"#);
    let request = ("500 GET /".to_owned(), 1);
    assert_eq!(groups(&[&line(r#""no cart""#)]), [request.clone(), ("no cart".to_owned(), 1)]);
    assert_eq!(groups(&[&line("null")]), [request]);
}

#[test]
fn warnings_are_grouped_apart_from_errors() {
    let result =
        errors_in(&[repeated("5 [Warning] Access denied for user 'app'@'10.0.1.{}'", 9, 1)]);
    assert!(result.errors.is_empty() && result.clone().into_evidence().errors.is_empty());
    assert_eq!(
        Vec::from_iter(result.warnings.iter().map(|w| (w.kind, w.count))),
        [(GroupKind::Warning, 9)]
    );
}

#[test]
fn error_that_still_occurs_comes_before_a_more_frequent_one_that_has_ended() {
    let c = api();
    let store = c.store();
    let query = ErrorQuery::recent(store.service(&id()).unwrap(), &store, ago(900), NOW);
    let result =
        answer(&query, |_| Some([repeated(EXCEPTION, 50, 600), repeated(USUAL, 2, 1)].concat()));
    assert_eq!(Vec::from_iter(result.errors.iter().map(|error| error.count)), [6, 150]);
}

#[test]
fn remote_log_driver_is_unreadable_only_without_its_cache() {
    let is_unreadable = |driver: &str, is_disabled: &str| {
        let mut c = api();
        let driver_spec = serde_json::json!({ "Options": { "cache-disabled": is_disabled } });
        c.last().spec =
            serde_json::json!({ "TaskTemplate": { "LogDriver": driver_spec } }).to_string().into();
        c.last().log_driver = Some(driver.into());
        std::sync::Arc::make_mut(&mut c.tasks[0].spec).log_driver = Some(driver.into());
        let store = c.store();
        let query = ErrorQuery::recent(store.service(&id()).unwrap(), &store, ago(60), NOW);
        let is_unreadable = query.logs.iter().any(|log| log.unreadable_driver.is_some());
        assert_eq!(store.reason_for_no_log(&c.tasks[0]).is_some(), is_unreadable);
        is_unreadable
    };
    assert!(is_unreadable("syslog", "true"));
    assert!(!is_unreadable("syslog", "false") && !is_unreadable("local", "true"));
}

/// Judges the exception, which the new tasks have logged since their start `age` seconds ago.
fn novelty(c: &Cluster, old_log: Option<Log>) -> (Novelty, Option<BaselineGap>) {
    let logs = |log: &TaskLog| {
        if is_new_task(c, log) { Some(repeated(EXCEPTION, 5, 1)) } else { old_log.clone() }
    };
    let result = recent(c, logs);
    (result.errors[0].novelty, result.novelty_gap().cloned())
}

#[test]
fn error_is_new_unless_old_tasks_logged_it_at_startup_or_in_their_last_hour() {
    let c = released(api(), 600);
    let with = |text, age| Some([startup(), repeated(text, 1, age)].concat());
    assert_eq!(novelty(&c, with(USUAL, 700)), (Novelty::New, None));
    assert_eq!(novelty(&c, with(EXCEPTION, 86_400)), (Novelty::New, None));
    assert_eq!(novelty(&c, with(EXCEPTION, 4_000)), (Novelty::Old, None));
    assert_eq!(novelty(&c, with(EXCEPTION, 12 * 86_400 - 30)), (Novelty::Old, None));
}

#[test]
fn error_is_not_new_if_the_baseline_is_gone_or_cut_short() {
    let unknown = |gap| (Novelty::Unknown, Some(gap));
    let c = released(api(), 600);
    assert_eq!(novelty(&c, Some(Vec::new())), unknown(BaselineGap::Gone));
    assert_eq!(
        novelty(&c, Some(repeated(USUAL, 1, 2_000))),
        (Novelty::New, None),
        "recent lines suffice"
    );
    assert!(matches!(novelty(&c, None), (Novelty::Unknown, Some(BaselineGap::Unreadable { .. }))));
    let many = (0..=MAX_GROUPS).map(|n| (700, format!("ERROR no {}", word(n))));
    let many = startup().into_iter().chain(many).collect();
    assert_eq!(novelty(&c, Some(many)), unknown(BaselineGap::TooManyErrors));

    let mut crashed = c.clone();
    crashed.tasks[..3].iter_mut().for_each(|task| task.state = TaskState::Failed);
    assert_eq!(novelty(&crashed, Some(startup())), unknown(BaselineGap::NeverRan));
    let mut pruned = c.clone();
    pruned.tasks.drain(..3);
    assert_eq!(novelty(&pruned, None), unknown(BaselineGap::Gone));
    pruned.last().previous = None;
    assert_eq!(novelty(&pruned, None), unknown(BaselineGap::NewService));
}

#[test]
fn baseline_without_its_startup_judges_only_errors_after_the_startup() {
    let rotated = || Some(repeated(USUAL, 1, 86_400));
    assert_eq!(novelty(&released(api(), 600), rotated()), (Novelty::New, None));
    let unknown = (Novelty::Unknown, Some(BaselineGap::NoStartup));
    assert_eq!(novelty(&released(api(), 30), rotated()), unknown);
}

#[test]
fn error_in_a_slot_that_an_undone_rollout_never_reached_is_not_new() {
    let novelty_with = |first_task_age| {
        // Only slots 2 and 3 have run the other spec.
        let mut c = released(api(), 600);
        let other_spec_started_at = c.tasks[0].created.unwrap().age(NOW).as_secs() as i64;
        c.tasks[3].created = Some(ago(other_spec_started_at + first_task_age));
        let logging_task = c.tasks[3].id.clone();
        c.tasks.remove(0);
        let logs = |log: &TaskLog| {
            if log.task == logging_task { Some(repeated(EXCEPTION, 5, 1)) } else { Some(startup()) }
        };
        recent(&c, logs).errors[0].novelty
    };
    assert_eq!(novelty_with(100), Novelty::Old);
    assert_eq!(novelty_with(-100), Novelty::New, "the slot was added after the release");
}

#[test]
fn known_error_about_another_user_is_not_new() {
    let c = released(api(), 600);
    let login = |user: &str, age| (age, format!("ERROR login failed for {user}"));
    let novelty = |old_users: &[&str]| {
        let old =
            Vec::from_iter(startup().into_iter().chain(old_users.iter().map(|u| login(u, 700))));
        let logs = |log: &TaskLog| {
            Some(if is_new_task(&c, log) { vec![login("dan", 5)] } else { old.clone() })
        };
        recent(&c, logs).errors[0].novelty
    };
    assert_eq!(novelty(&["ann", "bob", "cid"]), Novelty::Old);
    assert_eq!(novelty(&["ann"]), Novelty::New);
}

#[test]
fn merged_error_is_new_only_if_the_old_tasks_logged_none_of_its_variants() {
    let c = released(api(), 600);
    let logins = |users: std::ops::Range<usize>, age| {
        Vec::from_iter(users.map(|n| (age, format!("ERROR login failed for {}", word(n)))))
    };
    let novelty = |old_users: usize, new_users: usize| {
        let old = [startup(), logins(0..old_users, 700)].concat();
        let new = logins(50..50 + new_users, 5);
        recent(&c, |log| Some(if is_new_task(&c, log) { &new } else { &old }.clone())).errors[0]
            .novelty
    };
    assert_eq!([novelty(9, 1), novelty(1, 9), novelty(9, 9)], [Novelty::Old; 3]);
    assert_eq!(novelty(0, 9), Novelty::New);
}

#[test]
fn error_is_attributed_to_a_node_only_if_the_other_replicas_were_read_and_spared() {
    let c = api();
    let only_on = |counts: [Option<i64>; 3]| {
        let result = recent(&c, |log| {
            let index = c.tasks.iter().position(|task| task.id == log.task).unwrap();
            Some(repeated(USUAL, counts[index]?, 1))
        });
        let coverage = Coverage::of(std::slice::from_ref(&result), &c.store());
        (result.errors[0].only_on.clone(), coverage.read, coverage.is_complete)
    };
    assert_eq!(only_on([Some(9), Some(0), Some(0)]), (Some("n3".into()), 3, true));
    assert_eq!(only_on([Some(9), Some(1), Some(0)]), (None, 3, true));
    assert_eq!(only_on([Some(9), None, Some(0)]), (None, 2, false));
    assert_eq!(only_on([Some(2), Some(0), Some(0)]), (None, 3, true), "two may be chance");
}

/// A release that converged 60 seconds ago, and whose verification ends now.
struct Verification {
    cluster: Cluster,
    /// The port that the tasks listen on, before and after the release.
    ports: [Option<u16>; 2],
    old_log: Log,
    new_log: Log,
}

impl Verification {
    fn new() -> Self {
        let old_log = [startup(), repeated(USUAL, 5, 100)].concat();
        Self {
            cluster: released(api(), 70),
            ports: [Some(80); 2],
            old_log,
            new_log: repeated(USUAL, 70, 0),
        }
    }

    fn faults(&self) -> Vec<ReleaseFault> {
        self.check().faults(&self.cluster.store(), &(ago(60)..=NOW))
    }

    fn check(&self) -> ReleaseCheck {
        let read_sockets =
            |check: &mut ReleaseCheck, store: &Store, port: Option<u16>, at: Timestamp| {
                let query = check.next_socket_query(store, at, at).unwrap();
                let listeners =
                    port.map(|port| vec![([0, 0, 0, 0], port).into()]).ok_or_else(String::new);
                check.record_sockets(&SocketCheck { query, listeners }, store);
            };
        let before = api().store();
        let service = before.service(&id()).unwrap();
        let (watch, query) = ReleaseWatch::before_write(service, &before, ago(80));
        let mut check = ReleaseCheck::new(service, watch);
        let until_write =
            Vec::from_iter(self.old_log.iter().filter(|(age, _)| *age >= 80).cloned());
        check.watch.record(answer(&query, |_| Some(until_write.clone())), ago(80));
        read_sockets(&mut check, &before, self.ports[0], ago(80));

        check.start(&released(api(), 70).store());
        let store = self.cluster.store();
        read_sockets(&mut check, &store, self.ports[1], NOW);
        let logs = |log: &TaskLog| match self.cluster.tasks.iter().position(|t| t.id == log.task) {
            Some(0..3) => Some(self.old_log.clone()),
            Some(3) => Some(self.new_log.clone()),
            _ => Some(Vec::new()),
        };
        let query = check.watch.next_query(&store, NOW).unwrap();
        check.watch.record(answer(&query, logs), NOW);
        assert!(check.is_complete(&store, NOW));
        check
    }
}

#[test]
fn new_error_fails_a_release_only_if_it_keeps_occurring() {
    let faults = |count, last| {
        let mut verification = Verification::new();
        verification.new_log.extend(repeated(EXCEPTION, count, last));
        verification.faults()
    };
    assert!(matches!(&faults(3, 29)[..], [ReleaseFault::NewError(error)] if error.count == 3));
    assert_eq!(faults(0, 0), [], "the usual error is harmless");
    assert_eq!(faults(2, 1), [], "two are too few");
    assert_eq!(faults(30, 31), [], "the burst has ended in the first half");
}

#[test]
fn error_that_old_tasks_logged_during_the_rollout_does_not_fail_it() {
    let mut verification = Verification::new();
    verification.new_log.extend(repeated(EXCEPTION, 60, 0));
    verification.old_log.extend(repeated(EXCEPTION, 1, 72));
    assert_eq!(verification.faults(), []);
}

#[test]
fn startup_error_on_a_node_whose_clock_is_ahead_does_not_fail_a_release() {
    let mut verification = Verification::new();
    verification.new_log = repeated(EXCEPTION, 5, 20);
    assert_eq!(verification.faults().len(), 1);
    verification.cluster.tasks[3].since = Some(ago(25));
    assert_eq!(verification.faults(), []);
}

#[test]
fn closed_port_fails_a_release_only_if_it_was_open_before() {
    let faults = |ports| Verification { ports, ..Verification::new() }.faults();
    assert!(matches!(faults([Some(80), Some(81)])[..], [ReleaseFault::PortClosed { .. }]));
    for ports in [[Some(81), Some(81)], [None, Some(81)], [Some(80), None]] {
        assert_eq!(faults(ports), [], "{ports:?}");
    }
}

#[test]
fn failed_task_fails_a_release_unless_its_node_is_down() {
    let mut verification = Verification::new();
    let task = &mut verification.cluster.tasks[4];
    (task.state, task.err) = (TaskState::Failed, "task: non-zero exit (1)".into());
    let failed = task.id.clone();
    assert!(
        matches!(&verification.faults()[..], [ReleaseFault::TaskFailed { task, .. }] if *task == failed)
    );
    verification.cluster = verification.cluster.down("n1", "heartbeat failure");
    assert_eq!(verification.faults(), []);
}

#[test]
fn patterns_and_examples_contain_no_credentials() {
    let mut c = api();
    let spec = r#"{"TaskTemplate":{"ContainerSpec":{"Env":["DB_PASSWORD=CorrectHorse"]}}}"#;
    c.last().spec = spec.into();
    let lines = [
        "ERROR cannot connect: postgres://app:hunter/x@db:5432/shop",
        r#"{"level":"error","msg":"login failed, password=hunter","token":"hunter"}"#,
        "ERROR the server rejected CorrectHorse",
    ];
    let errors = recent(&c, |_| Some(lines.map(|line| (5, line.to_owned())).into())).errors;
    assert_eq!(errors.len(), lines.len());
    for quote in errors.iter().flat_map(|error| [&error.pattern, &error.example]) {
        assert!(!quote.contains("hunter") && !quote.contains("Horse"), "{quote}");
    }
}

#[test]
fn lasting_error_cannot_be_verified_without_a_baseline() {
    let is_unjudged = |new_log| {
        let many = (0..=MAX_GROUPS).map(|n| (700, format!("ERROR no {}", word(n))));
        let verification = Verification { old_log: many.collect(), new_log, ..Verification::new() };
        assert_eq!(verification.faults(), []);
        verification.check().unjudged_error(&(ago(60)..=NOW)).is_some()
    };
    assert!(is_unjudged(repeated(EXCEPTION, 70, 0)));
    assert!(!is_unjudged(repeated(EXCEPTION, 5, 60)));
}

#[test]
fn errors_may_not_be_over_until_the_usual_lines_resume() {
    let is_doubtful = |jobs_before, jobs_after| {
        let old_log = [startup(), repeated("INFO job {} done", jobs_before, 75)].concat();
        let new_log =
            [repeated(EXCEPTION, 10, 55), repeated("INFO job {} done", jobs_after, 0)].concat();
        Verification { old_log, new_log, ..Verification::new() }
            .check()
            .error_before_silence(NOW)
            .is_some()
    };
    assert_eq!([is_doubtful(60, 0), is_doubtful(60, 20), is_doubtful(0, 0)], [true, false, false]);
}
