//! Tests the figures of the Sites table, and the problems that regular readings of a log reveal.

use std::time::Duration;

use skep::{
    cluster::{
        Delta, Store, Timestamp,
        evidence::Reading,
        sites::{RequestError, Response, SITE_ENTRY, SiteState},
    },
    triage::{
        RuleId, Severity, Thresholds, Triage,
        checks::reach::{ReachReport, Verdict},
        facts::{
            errors::LogScan,
            periods::RECENT_PERIOD,
            sites::{AccessLogQuery, FIGURES_PERIOD, SiteRow},
        },
        problems,
    },
};

use super::{
    sites::{reading, status},
    traces::{APP, Shop, WEB, healthy},
};
use crate::support::{
    cluster_fixture::{NOW, ago},
    errors_fixture::{Log, scan},
};

const PROXY: &str = "edge_traefik";

/// Returns Traefik's lines for one request a second. `{}` in the path becomes a number.
fn proxied(path: &str, status: u16, millis: u32, (from, to): (i64, i64)) -> Log {
    let line = format!(
        r#"10.0.0.2 - - [date] "GET {path} HTTP/1.1" {status} 2 "-" "-" 1 "web@swarm" "http://10.0.1.0:80" {millis}ms"#
    );
    (to..from).map(|age| (age, line.replace("{}", &age.to_string()))).collect()
}

/// Reads the proxy's log at `now`, as an observer would.
fn read(store: &mut Store, log: &Log, now: Timestamp) {
    read_log_of(PROXY, store, log, now);
}

fn read_log_of(service: &str, store: &mut Store, log: &Log, now: Timestamp) {
    let reading = AccessLogQuery::next(store.service_by_name(service).unwrap(), store, now);
    let since = reading.query.logs[0].since;
    let limit = reading.limits[0];
    let mut lines = Vec::from_iter(
        log.iter().filter(|(age, _)| Some(ago(*age)) >= since && ago(*age) <= now).cloned(),
    );
    lines.sort_by_key(|(age, _)| *age);
    lines.truncate(limit);
    let count = lines.len();
    let newest = lines.first().map(|(age, _)| ago(*age));
    let scan = LogScan { newest, is_sample: count == limit, ..scan(lines, [None; 2]) };
    store.apply(
        Delta::Evidence(Reading::AccessLog(
            reading.finish(vec![(scan, count)], &[], Duration::ZERO).into(),
        )),
        now,
    );
}

fn after_readings(log: &Log, ages: impl IntoIterator<Item = i64>) -> Store {
    let mut store = healthy().cluster.store();
    ages.into_iter().for_each(|age| read(&mut store, log, ago(age)));
    store
}

/// Like [`after_readings`], but also updates the problems after each reading.
fn watched(log: &Log, ages: impl IntoIterator<Item = i64>) -> (Store, Triage) {
    let mut store = healthy().cluster.store();
    let mut triage = Triage::new(Thresholds::default());
    for age in ages {
        read(&mut store, log, ago(age));
        triage.update(&mut store, ago(age));
    }
    (store, triage)
}

fn row(store: &Store) -> SiteRow {
    SiteRow::all(store, [FIGURES_PERIOD, RECENT_PERIOD], NOW)
        .into_iter()
        .find(|row| row.status.address == "shop.example")
        .unwrap()
}

fn rules(store: &Store) -> Vec<RuleId> {
    problems(store, NOW, &Thresholds::default())
        .iter()
        .filter(|p| p.severity > Severity::Advice)
        .map(|p| p.rule)
        .collect()
}

#[test]
fn figures_are_the_same_however_often_the_log_is_read() {
    let log = [
        proxied("/", 200, 10, (200, 0)),
        proxied("/item/{}?token=x", 200, 80, (200, 30)),
        proxied("/item/{}", 500, 4, (30, 0)),
    ]
    .concat();
    for ages in [&[0][..], &[90, 41, 41, 7, 0]] {
        let traffic = row(&after_readings(&log, ages.iter().copied())).traffic.unwrap();
        let figures = traffic.figures;
        assert!(
            (figures.per_second - 2.0).abs() < 1e-6
                && (figures.failed_share.unwrap() - 0.25).abs() < 1e-6,
            "{figures:?}"
        );
        assert_eq!((figures.p95, figures.is_sample), (Some(Duration::from_millis(80)), false));
        assert_eq!(
            Vec::from_iter(traffic.parts.iter().map(|part| &part.name)),
            ["shop_web.1", "GET /item/…", "GET /"]
        );
    }
}

#[test]
fn figures_from_the_own_log_are_outdated_once_the_proxy_logs_requests() {
    let mut store = after_readings(&Log::new(), [30]);
    read_log_of("shop_web", &mut store, &vec![(40, "GET /cart 200 4ms".into())], ago(30));
    let traffic = row(&store).traffic.unwrap();
    assert!(traffic.is_latest(&store));
    read(&mut store, &proxied("/", 200, 10, (20, 0)), NOW);
    assert!(!traffic.is_latest(&store));
}

#[test]
fn site_without_a_log_has_no_figures() {
    assert!(row(&after_readings(&Log::new(), [0])).traffic.is_none());
}

#[test]
fn busy_log_is_sampled_and_kept_in_bounded_memory() {
    let store = after_readings(
        &vec![proxied("/", 200, 10, (360, 0)); 250].concat(),
        (0..=5).rev().map(|minute| 60 * minute),
    );
    let traffic = row(&store).traffic.unwrap();
    for span in &traffic.chart[9..] {
        assert!(span.is_some_and(|span| span.is_sample), "{span:?}");
    }
    assert!((225.0..275.0).contains(&traffic.figures.per_second), "{:?}", traffic.figures);
    assert_eq!(traffic.chart[0], None, "what was not read is not zero");
    assert!(
        store.access_log(&traffic.source).unwrap().requests.values().flatten().count() < 35_000
    );
}

#[test]
fn failing_path_stays_a_problem_after_its_last_success_has_left_the_period() {
    let log = [
        proxied("/", 200, 10, (1_300, 0)),
        proxied("/cart", 200, 10, (1_300, 1_200)),
        proxied("/cart", 500, 10, (1_200, 0)),
    ]
    .concat();
    assert_eq!(rules(&after_readings(&log, [1_100, 600, 200, 0])), [RuleId::RequestsFailing]);
}

#[test]
fn gap_of_a_deploy_and_a_scanner_are_no_problem() {
    let gap = |age| [proxied("/", 200, 10, (200, age)), proxied("/", 502, 1, (age, 0))].concat();
    assert_eq!([8, 30].map(|age| rules(&after_readings(&gap(age), [0])).len()), [0, 1]);
    let scanner =
        [proxied("/", 200, 10, (200, 0)), proxied("/shell.php", 500, 1, (60, 0))].concat();
    assert_eq!(rules(&after_readings(&scanner, [0])), []);
}

#[test]
fn outage_leaves_one_record_and_one_period_in_the_timeline() {
    let log = [
        proxied("/", 200, 10, (400, 200)),
        proxied("/", 500, 1, (200, 100)),
        proxied("/", 200, 10, (100, 0)),
    ]
    .concat();
    let (store, triage) = watched(&log, [240, 180, 120, 60, 0]);
    assert_eq!(
        Vec::from_iter(store.site_outages(NOW).iter().map(|outage| (outage.from, outage.to))),
        [(ago(199), ago(60))]
    );
    let records = triage.problems().iter().filter(|problem| problem.is_about_requests());
    assert_eq!(
        Vec::from_iter(records.map(|p| (p.resolved_at, p.record.is_some()))),
        [(Some(ago(60)), true)]
    );
}

fn slower(path: &str, millis: u32) -> Log {
    [proxied("/", 200, 30, (300, 60)), proxied(path, 200, millis, (60, 0))].concat()
}

pub fn slow_shop() -> Shop {
    healthy().log(PROXY, slower("/", 2_700))
}

#[test]
fn site_is_slow_only_if_paths_that_were_fast_take_over_a_second() {
    let rules = |path, millis| rules(&after_readings(&slower(path, millis), [0]));
    assert_eq!(rules("/", 2_700), [RuleId::SiteSlow]);
    assert_eq!([rules("/", 700), rules("/export", 2_700)], [[], []]);
}

#[test]
fn slow_site_is_traced_to_the_server_that_slowed_down_with_it() {
    let cause =
        |shop: Shop| Vec::from_iter(shop.why().chains.iter().map(|chain| chain.cause().to_owned()));
    assert_eq!(cause(slow_shop()), [WEB]);
    assert_eq!(cause(slow_shop().log(APP, slower("/", 2_600))), [APP]);
}

#[test]
fn bursts_of_errors_and_timeouts_are_one_outage_and_all_count_as_failed() {
    let mut log = proxied("/", 200, 10, (400, 120));
    for age in 0..120 {
        let status = [502, 200, 499, 200][age as usize / 5 % 4];
        log.extend(
            vec![proxied("/", status, if status == 200 { 10 } else { 9_000 }, (age + 1, age)); 5]
                .concat(),
        );
    }
    let (store, _) = watched(&log, (0..=20).rev().map(|step| 4 * step));
    assert_eq!((store.site_outages(NOW).len(), rules(&store)), (1, vec![RuleId::RequestsFailing]));
    assert!((row(&store).figures().unwrap().failed_share.unwrap() - 0.5).abs() < 0.01);

    let with_stream =
        [proxied("/", 200, 10, (400, 0)), proxied("/events", 499, 9_000, (400, 0))].concat();
    assert_eq!(row(&after_readings(&with_stream, [0])).figures().unwrap().failed_share, Some(0.0));
}

/// Returns the log of a site that has failed during the `outage`, and has worked before
/// and after it.
fn with_outage(outage @ (start, end): (i64, i64)) -> Log {
    [
        proxied("/", 200, 10, (400, start)),
        proxied("/", 500, 1, outage),
        proxied("/", 200, 10, (end, 0)),
    ]
    .concat()
}

#[test]
fn site_is_recovering_while_its_figures_include_the_outage() {
    let state = |end| row(&after_readings(&with_outage((200, end)), [0])).site_state.unwrap();
    assert_eq!([0, 25, 90].map(state), [SiteState::Down, SiteState::Recovering, SiteState::Ok]);
}

#[test]
fn proxy_is_blamed_only_for_requests_that_belong_to_no_site() {
    let through = |router: &str, log: Log| {
        Log::from_iter(log.into_iter().map(|(age, line)| (age, line.replace("web@", router))))
    };
    // The successes of another router make the recovery less certain in the log as a whole.
    let recovered =
        [with_outage((200, 4)), through("other@", proxied("/", 200, 10, (400, 0)))].concat();
    assert_eq!(rules(&after_readings(&recovered, [0])), []);
    let unknown_fails =
        [proxied("/", 200, 10, (400, 0)), through("other@", with_outage((200, 0)))].concat();
    assert_eq!(rules(&after_readings(&unknown_fails, [0])), [RuleId::RequestsFailing]);
}

#[test]
fn outage_ends_only_when_the_application_answers_again() {
    let ends_with = |first, last| {
        let (mut store, mut triage) = watched(&Log::new(), []);
        for (result, age) in [(first, 60), (status(502), 30), (last, 0)] {
            store.apply(reading("shop.example", result), ago(age));
            triage.update(&mut store, ago(age));
        }
        !triage.problems().iter().any(|problem| problem.needs_attention())
    };
    let not_found =
        || Ok(Response { status: 404, content_length: Some(19), ..Response::default() });
    assert!(ends_with(status(200), status(200)));
    assert!(ends_with(not_found(), not_found()), "an API has no home page");
    assert!(!ends_with(status(200), not_found()));
    assert!(!ends_with(status(200), Err(RequestError::Refused)));
}

#[test]
fn outage_that_two_instances_have_recorded_is_listed_once() {
    let log = with_outage((200, 100));
    let mut store = healthy().cluster.store();
    for ages in [[180, 90, 0], [150, 45, 0]] {
        store.load_history(watched(&log, ages).0.journal().iter().cloned().collect());
    }
    let entries = store.journal().iter().filter(|entry| &*entry.kind == SITE_ENTRY);
    assert_eq!(Vec::from_iter(entries.map(|entry| entry.at)), [ago(199), ago(90)]);
}

#[test]
fn successful_request_is_no_yes_while_the_users_requests_fail() {
    let verdict = |end| {
        let mut report = ReachReport {
            verdict: Verdict::Yes,
            steps: Vec::new(),
            site: Some("shop.example".into()),
        };
        report.add_logged_failures(&watched(&with_outage((200, end)), [150, 0]).0);
        report.verdict
    };
    assert_eq!([0, 100].map(verdict), [Verdict::No, Verdict::Yes]);
}

#[test]
fn outage_is_dated_by_the_log_even_if_the_response_arrives_first() {
    let (mut store, mut triage) = watched(&Log::new(), []);
    store.apply(reading("shop.example", status(500)), ago(1));
    triage.update(&mut store, ago(1));
    read(&mut store, &with_outage((200, 0)), NOW);
    triage.update(&mut store, NOW);
    assert_eq!(store.site_outages(NOW)[0].from, ago(199));
}

#[test]
fn change_from_timeouts_to_errors_is_no_recovery() {
    let failures = [proxied("/", 499, 9_000, (12, 6)), proxied("/", 500, 1, (6, 0))].concat();
    let log = [proxied("/", 200, 10, (400, 12)), vec![failures; 5].concat()].concat();
    assert_ne!(row(&after_readings(&log, [0])).site_state, Some(SiteState::Recovering));
}

#[test]
fn slowdown_after_an_outage_is_reported_only_if_it_outlasts_the_recovery() {
    let log = [
        proxied("/", 200, 10, (600, 200)),
        proxied("/", 504, 5_000, (200, 100)),
        proxied("/", 200, 5_000, (100, 0)),
    ]
    .concat();
    let open = |ages: &[i64]| {
        let (_, triage) = watched(&log, ages.iter().copied());
        Vec::from_iter(triage.problems().iter().filter(|p| p.needs_attention()).map(|p| p.rule))
    };
    assert_eq!(open(&[150, 80]), []);
    assert_eq!(open(&[150, 80, 0]), [RuleId::SiteSlow]);
}

#[test]
fn second_outage_of_the_same_kind_keeps_the_record_of_the_first() {
    let periods = [
        (200, (800, 600)),
        (500, (600, 550)),
        (200, (550, 200)),
        (500, (200, 150)),
        (200, (150, 0)),
    ];
    let log = periods.map(|(status, period)| proxied("/", status, 10, period)).concat();
    let (_, triage) = watched(&log, [560, 500, 160, 100]);
    let records = triage.problems().iter().filter(|problem| problem.is_about_requests());
    assert_eq!(Vec::from_iter(records.filter_map(|p| p.resolved_at)), [ago(100), ago(500)]);
}
