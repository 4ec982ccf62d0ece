//! Tests what the access logs of a service prove.

use skep::{
    cluster::{
        Delta, Store, Timestamp,
        evidence::{FailingRequests, Reading},
    },
    triage::{
        RuleId, Severity, Thresholds,
        evidence::{Depth, EvidenceRequest, Investigation, Scope, Situation},
        facts::errors::{ErrorQuery, ErrorTally, Trigger, ranked},
        problems,
    },
};

use crate::support::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    errors_fixture::{Log, answer, is_new_task, released, scan, startup},
    evidence_fixture::investigate,
};

pub fn web() -> Cluster {
    cluster().manager("m1").service("web", 1)
}

/// Returns a request for every `step` seconds, from the age `from` to the age `to`.
pub fn requests(path: &str, status: u16, (from, to): (i64, i64), step: usize) -> Log {
    let line = format!(r#"10.0.1.2 - - [date] "GET {path} HTTP/1.1" {status} 12 "-" "Mozilla""#);
    (to..from).step_by(step).map(|age| (age, line.clone())).collect()
}

pub fn pages(status: u16, period: (i64, i64)) -> Log {
    requests("/", status, period, 1)
}

/// Investigates a cluster whose current tasks have written `log`.
fn investigated(c: &Cluster, log: &[Log]) -> (Store, Vec<(Delta, Timestamp)>) {
    let mut store = c.store();
    let mut evidence = Vec::new();
    let was_released = c.services[0].previous.is_some();
    investigate(&mut store, &Depth::Full(Scope::default()), |_, request| {
        let (EvidenceRequest::RecentErrors(query) | EvidenceRequest::EarlierErrors(query)) =
            request
        else {
            return None;
        };
        let errors = answer(query, |task| {
            Some(if was_released && !is_new_task(c, task) { startup() } else { log.concat() })
        });
        let delta = Delta::Evidence(Reading::RecentErrors(errors.into_evidence()));
        evidence.push((delta.clone(), NOW));
        Some(delta)
    });
    (store, evidence)
}

pub fn outage() -> Vec<(Delta, Timestamp)> {
    investigated(&web(), &[pages(200, (900, 60)), pages(500, (60, 0))]).1
}

fn failures(log: &[Log]) -> Option<FailingRequests> {
    let c = web();
    investigated(&c, log).0.recent_errors(&c.services[0].id).unwrap().failing_requests
}

fn reported(c: &Cluster, log: &[Log]) -> Vec<(RuleId, Severity)> {
    let found = problems(&investigated(c, log).0, NOW, &Thresholds::default());
    found.iter().filter(|p| p.needs_attention()).map(|p| (p.rule, p.severity)).collect()
}

#[test]
fn failures_are_counted_from_their_onset_and_not_from_an_earlier_episode() {
    let log =
        [pages(200, (900, 400)), pages(502, (400, 90)), pages(200, (90, 20)), pages(500, (20, 0))];
    let first = ago(19);
    let last_success = Some(ago(20));
    let expected = FailingRequests { failed: 20, total: 20, status: 500, first, last_success };
    assert_eq!(failures(&log), Some(expected));
}

#[test]
fn share_of_failures_decides_the_severity() {
    let severity = |step| {
        let log = [pages(200, (900, 0)), requests("/", 500, (300, 0), step)];
        reported(&web(), &log).pop().map(|(_, severity)| severity)
    };
    assert_eq!([1, 4, 20].map(severity), [Some(Severity::Critical), Some(Severity::Warning), None]);
    assert_eq!(failures(&[pages(200, (900, 4)), pages(500, (4, 0))]), None, "too few");
}

#[test]
fn failures_that_have_ended_are_over() {
    let with_outage = |rest| [pages(200, (900, 200)), pages(500, (200, 10)), rest];
    assert_eq!(failures(&with_outage(pages(200, (10, 0)))), None);
    assert!(failures(&with_outage(Vec::new())).is_some(), "no request has succeeded since");
    let stray = [pages(500, (400, 200)), pages(200, (200, 1)), pages(500, (1, 0))];
    assert_eq!(failures(&stray), None, "one failure doesn't resume an old outage");
}

#[test]
fn paths_that_never_succeeded_count_only_while_nothing_works() {
    let scanner = || requests("/setup.php", 500, (900, 0), 2);
    assert_eq!(failures(&[pages(200, (900, 0)), scanner()]), None);
    let only_scanners = [requests("/.env", 404, (900, 0), 1), scanner()];
    assert_eq!(failures(&only_scanners), None);
    assert!(failures(&[pages(500, (900, 0)), scanner()]).is_some());
}

#[test]
fn scanner_fails_no_site_that_has_no_other_traffic() {
    let scan = |status| {
        let missing = ["/.env", "/wp-login.php"].map(|path| requests(path, 404, (60, 0), 2));
        let failing = ["/cgi-bin/a.cgi", "/cgi-bin/luci", "/%00"];
        let failing = failing.map(|path| requests(path, status, (60, 0), 2));
        [missing.concat(), failing.concat()].concat()
    };
    let earlier_users = || requests("/orders", 200, (600, 90), 10);
    assert_eq!(failures(&[scan(500)]), None);
    assert_eq!(failures(&[earlier_users(), scan(500)]), None);
    assert_eq!(failures(&[earlier_users(), requests("/cgi-bin/luci", 500, (60, 0), 1)]), None);

    let one_user = |path| requests(path, 500, (30, 29), 1);
    assert!(failures(&[earlier_users(), scan(500), one_user("/orders")]).is_some());
    assert!(failures(&[scan(500), one_user("/")]).is_some());
    assert!(failures(&[earlier_users(), scan(502)]).is_some(), "the server doesn't answer");
    assert!(failures(&[requests("/orders", 500, (900, 0), 5)]).is_some(), "nothing has worked");
}

#[test]
fn health_checks_and_own_requests_neither_hide_nor_cause_an_outage() {
    let rewrite = |log: Log, from: &str, to: &str| -> Log {
        log.into_iter().map(|(age, line)| (age, line.replace(from, to))).collect()
    };
    let local = rewrite(pages(200, (900, 0)), "10.0.1.2", "127.0.0.1");
    let outage = [requests("/healthz", 200, (900, 0), 1), local, requests("/", 500, (600, 0), 30)];
    assert_eq!(failures(&outage).map(|found| (found.failed, found.total)), Some((20, 20)));
    assert_eq!(failures(&[rewrite(pages(500, (60, 0)), "Mozilla", "skep/0.2.0")]), None);
}

#[test]
fn log_is_read_further_back_if_the_failures_predate_the_period() {
    let checkout = |status, period| requests("/checkout", status, period, 10);
    let log = [
        requests("/", 200, (9_000, 0), 5),
        checkout(200, (9_000, 3_000)),
        checkout(500, (3_000, 0)),
    ];
    assert_eq!(failures(&log).map(|found| found.first), Some(ago(2_990)));
}

#[test]
fn new_error_is_no_warning_if_scanners_cause_it() {
    let c = released(web(), 300);
    let errors =
        || Vec::from_iter((1..290).step_by(10).map(|age| (age, "ERROR script unknown".into())));
    let usual = || requests("/", 200, (290, 0), 5);
    assert_eq!(reported(&c, &[usual(), errors(), requests("/shell.php", 404, (290, 1), 10)]), []);
    let on_usual_path = [usual(), errors(), requests("/", 200, (290, 1), 10)];
    assert_eq!(reported(&c, &on_usual_path), [(RuleId::ErrorsNew, Severity::Warning)]);
}

#[test]
fn error_has_ended_once_it_is_long_overdue() {
    let keeps_occurring = |ages: Vec<i64>| {
        let c = web();
        let log = Vec::from_iter(ages.into_iter().map(|age| (age, "ERROR no table".into())));
        investigated(&c, &[log]).0.running_errors(&c.services[0].id).any(|e| e.keeps_occurring)
    };
    assert!(!keeps_occurring(vec![44, 43, 43, 42, 42]));
    assert!(
        !keeps_occurring((600..620).chain(40..46).collect()),
        "a single pause is not the usual interval"
    );
    assert!(!keeps_occurring(vec![700, 400, 100, 99]), "each restart of a server causes a burst");
    assert!(keeps_occurring((40..900).step_by(60).collect()));
}

#[test]
fn watcher_searches_a_log_again_only_while_its_requests_fail() {
    let searches = |last_minute| {
        let (store, _) =
            investigated(&web(), &[pages(200, (900, 60)), pages(last_minute, (60, 0))]);
        let problems = problems(&store, NOW, &Thresholds::default());
        let situation =
            Situation { store: &store, problems: &problems, now: NOW, is_accessible: &|_| true };
        let batches = Investigation::continuous().next_requests(&situation);
        let requests = batches.into_iter().flat_map(|batch| batch.requests);
        requests.filter(|request| matches!(request, EvidenceRequest::RecentErrors(_))).count()
    };
    assert_eq!([200, 500].map(searches), [0, 1]);
}

#[test]
fn failing_pages_rank_before_the_errors_that_scanners_cause() {
    let c = web();
    let period = (290, 1);
    let errors = Vec::from_iter((1..290).step_by(10).map(|age| (age, "ERROR no script".into())));
    let log = [
        requests("/", 200, (290, 33), 10),
        requests("/", 502, (33, 3), 5),
        requests("/shell.php", 404, period, 10),
        errors,
    ];
    let query = ErrorQuery::recent(&c.services[0], &c.store(), ago(900), NOW);
    let found = [answer(&query, |_| Some(log.concat()))];
    let rows = ranked(&found, |service| service.rows());
    assert_eq!(Vec::from_iter(rows.iter().map(|(_, row)| row.kind.is_request())), [true, false]);
}

#[test]
fn broken_path_keeps_failing_until_it_succeeds_itself() {
    let cart = |status, period| requests("/cart", status, period, 1);
    let log = |rest| [pages(200, (900, 0)), cart(200, (900, 40)), cart(500, (40, 12)), rest];
    assert!(failures(&log(Vec::new())).is_some());
    assert_eq!(failures(&log(cart(200, (2, 1)))), None);
}

pub fn lines(text: &str, (from, to): (i64, i64), step: usize) -> Log {
    (to..from).step_by(step).map(|age| (age, text.to_owned())).collect()
}

#[test]
fn error_is_attributed_to_skep_only_if_nothing_else_causes_it() {
    let trigger = |step| {
        let c = web();
        let query = ErrorQuery::recent(&c.services[0], &c.store(), ago(900), NOW);
        let mut tally = ErrorTally::new(&query);
        tally.add(&query.logs[0], scan(lines("ERROR no route", (60, 0), step), [None; 2]));
        (0..60).step_by(3).for_each(|age| tally.add_own_request(&query.service, [ago(age); 2]));
        tally.finish().errors[0].trigger
    };
    assert_eq!([3, 1, 2].map(trigger), [Trigger::Skep, Trigger::Unknown, Trigger::Unknown]);
}

#[test]
fn rate_limited_bot_is_no_problem_and_hides_none() {
    let beside_bot = |other| {
        let bot = [
            requests("/login", 200, (200, 199), 1),
            requests("/login", 503, (198, 1), 2),
            lines("ERROR limiting requests", (198, 1), 2),
        ];
        let log = [requests("/", 200, (240, 0), 2), bot.concat(), other];
        Vec::from_iter(reported(&released(web(), 240), &log).into_iter().map(|(rule, _)| rule))
    };
    assert_eq!(beside_bot(Vec::new()), []);
    assert_eq!(beside_bot(requests("/", 503, (60, 0), 2)), [RuleId::RequestsFailing]);
    assert_eq!(beside_bot(lines("ERROR job failed", (230, 1), 20)), [RuleId::ErrorsNew]);
}

#[test]
fn page_that_a_release_adds_in_a_broken_state_fails_the_site() {
    let fails = |c: &Cluster, log: &[Log]| {
        let log = [&[pages(200, (300, 0))], log].concat();
        investigated(c, &log).0.recent_errors(&c.services[0].id).unwrap().has_failing_requests()
    };
    let c = released(web(), 120);
    let page = |status, period| requests("/wishlist", status, period, 2);
    let scan = |status| {
        let paths = ["/.env", "/cgi-bin/luci", "/setup.php", "/%00"];
        paths.map(|path| requests(path, status, (110, 0), 8)).concat()
    };
    assert!(fails(&c, &[page(500, (110, 0))]));
    assert!(fails(&c, &[page(500, (110, 0)), scan(404)]));

    assert!(!fails(&c, &[scan(500)]), "a scanner that starts after a good release");
    assert!(!fails(&c, &[page(500, (300, 0))]), "a bot that was there before");
    assert!(!fails(&c, &[page(503, (110, 0))]), "a bot that hits a rate limit");
    assert!(!fails(&c, &[page(500, (110, 20)), page(404, (20, 0))]), "the page is gone");
    assert!(!fails(&web(), &[page(500, (110, 0))]), "a bot without a release");
}
