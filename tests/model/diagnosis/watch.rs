//! The UI and the wall notice faults in the logs without being asked, and within their budget.

use std::ops::Range;

use serde_json::{Value, json};
use skep::{
    cluster::{Delta, Store, Timestamp, evidence::Reading, sites::SiteState},
    logs::ErrorKind,
    session::Event,
    triage::{
        Problem, RuleId,
        evidence::{Depth, EvidenceRequest, Scope},
        facts::{
            errors::{LogScan, TaskLog},
            sites::{FIGURES_PERIOD, SiteRow, site_state},
        },
    },
};

use super::wiring::{client, spec, swarm};
use crate::support::{
    cluster_fixture::{NOW, ago},
    driver::Driver,
    errors_fixture::{Log, answer, scan},
    evidence_fixture::investigate,
};

const APP: &str = "shop_app";
const DISK_FULL: &str = "ERROR could not write /data/out: No space left on device";
const REFUSED: &str = "ERROR connect to db:5432 failed: Connection refused";
const BAD_LOGIN: &str = "ERROR password authentication failed for user app";
const HOST_REJECTED: &str = "ERROR pg_hba.conf rejects connection for user app";
const DONE: &str = "INFO finished job";

/// Returns the lines that a service logs in one second, which is counted from the UI's start.
type Script = Box<dyn Fn(&str, i64) -> Vec<String>>;

struct Watch {
    driver: Driver,
    script: Script,
    requests: Vec<EvidenceRequest>,
    bytes: usize,
}

fn second_of(at: Timestamp) -> i64 {
    NOW.nanos_until(at).div_euclid(1_000_000_000)
}

/// Returns `app`, its database, and eight services that have nothing to do with them.
fn ten_services(app: Value) -> Vec<Value> {
    let others = (0..8).map(|number| spec(&format!("misc_{number}"), &["proxy"]));
    [spec("shop_db", &["shop_back"]), app].into_iter().chain(others).collect()
}

fn worker() -> Value {
    client(APP, &["shop_back"], "DB_HOST=db")
}

fn publishing(ports: &[u32]) -> Value {
    let ports = ports.iter().map(|port| {
        json!({ "Protocol": "tcp", "TargetPort": port, "PublishedPort": port, "PublishMode": "host" })
    });
    let mut app = worker();
    app["EndpointSpec"] = json!({ "Ports": Vec::from_iter(ports) });
    app
}

fn request(path: &str, status: u16) -> String {
    format!("192.0.2.1 - - [01/Jan/2027:00:00:00 +0000] \"GET {path} HTTP/1.1\" {status} 512")
}

/// The application logs `usual` every `interval` seconds, and `error` instead during `fault`.
fn failing(usual: &str, error: &str, interval: i64, fault: Range<i64>) -> Script {
    let lines = [usual.to_owned(), error.to_owned()];
    Box::new(move |service, second| {
        let is_due = service == APP && second % interval == 0;
        Vec::from_iter(is_due.then(|| lines[usize::from(fault.contains(&second))].clone()))
    })
}

/// The application works throughout, and also logs `error` in each second of `period`.
fn working_with(error: &'static str, period: Range<i64>) -> Script {
    Box::new(move |service, second| {
        let lines = [DONE].into_iter().chain(period.contains(&second).then_some(error));
        lines.filter(|_| service == APP).map(str::to_owned).collect()
    })
}

impl Watch {
    fn new(specs: &[Value], script: Script) -> Self {
        Self { driver: Driver::new(&swarm(specs), true), script, requests: Vec::new(), bytes: 0 }
    }

    fn wall(specs: &[Value], script: Script) -> Self {
        let mut watch = Self::new(specs, script);
        watch.driver.keys("w");
        watch
    }

    fn store(&self) -> &Store {
        self.driver.app.cluster().model.store()
    }

    fn lines(&self, log: &TaskLog) -> Log {
        let store = self.store();
        let service = store.service(&store.task(&log.task).unwrap().service).unwrap();
        let seconds = log.since.map_or(-900, second_of).max(-900)..=second_of(self.driver.now);
        let lines = seconds.flat_map(|second| {
            (self.script)(&service.name, second).into_iter().map(move |line| (-second, line))
        });
        lines.filter(|(age, _)| Some(ago(*age)) >= log.since).collect()
    }

    fn tail(&self, log: &TaskLog, limit: usize) -> (LogScan, usize) {
        let mut lines = self.lines(log);
        let is_sample = lines.len() > limit;
        lines.drain(..lines.len().saturating_sub(limit));
        let count = lines.len();
        let bytes = lines.iter().map(|(_, line)| line.len()).sum();
        let newest = lines.last().map(|(age, _)| ago(*age));
        (LogScan { bytes, newest, is_sample, ..scan(lines, [None; 2]) }, count)
    }

    fn read(&self, request: &EvidenceRequest) -> Option<Reading> {
        Some(match request {
            EvidenceRequest::LogSample(sample) => {
                let scan = self.tail(&sample.query.logs[0], sample.limit);
                Reading::LogSample(sample.query.sample_of(&[scan]).into())
            }
            EvidenceRequest::AccessLog(reading) => {
                let logs = reading.query.logs.iter().zip(&reading.limits);
                let scans = logs.map(|(log, limit)| self.tail(log, *limit)).collect();
                Reading::AccessLog(reading.finish(scans, &[], Default::default()).into())
            }
            EvidenceRequest::RecentErrors(query) => {
                Reading::RecentErrors(answer(query, |log| Some(self.lines(log))).into_evidence())
            }
            _ => return None,
        })
    }

    /// Runs until the second `end`, and returns the seconds in which a problem needed attention.
    fn run_until(&mut self, end: i64) -> Vec<i64> {
        let mut alarms = Vec::new();
        while second_of(self.driver.now) < end {
            for request in self.driver.take_evidence_requests() {
                let reading = self.read(&request);
                self.bytes += match &reading {
                    Some(Reading::LogSample(sample)) => sample.bytes,
                    Some(Reading::AccessLog(log)) => log.sample.bytes,
                    _ => 0,
                };
                let collected = (request.key(), reading.map(Delta::Evidence));
                self.driver.send(Event::Evidence(collected.into()));
                self.requests.push(request);
            }
            self.driver.send_deltas(Vec::new());
            self.driver.advance_secs(1);
            alarms.extend(self.problem().map(|_| second_of(self.driver.now)));
        }
        alarms
    }

    fn problems(&self) -> impl Iterator<Item = &Problem> {
        let all = self.driver.app.cluster().problems().iter().map(|problem| &**problem);
        all.filter(|problem| problem.needs_attention())
    }

    fn problem(&self) -> Option<&Problem> {
        self.problems().next()
    }

    fn count(&self, matches: fn(&EvidenceRequest) -> bool) -> usize {
        self.requests.iter().filter(|request| matches(request)).count()
    }

    fn searches(&self) -> usize {
        self.count(|request| matches!(request, EvidenceRequest::RecentErrors(_)))
    }

    fn regular_readings(&self) -> usize {
        self.count(|r| matches!(r, EvidenceRequest::LogSample(_) | EvidenceRequest::AccessLog(_)))
    }

    /// Asserts that one unbroken alarm follows `fault` within a minute. Returns its problem.
    fn assert_follows(&mut self, fault: &Range<i64>) -> Problem {
        let mut alarms = self.run_until(fault.end);
        let problem = self.problem().expect("a problem during the fault").clone();
        alarms.extend(self.run_until(fault.end + 90));
        let first = alarms[0];
        let last = alarms[alarms.len() - 1];
        assert!((fault.start..=fault.start + 60).contains(&first), "{fault:?} shown at {first}");
        assert!(last < fault.end + 60, "{fault:?} shown until {last}");
        assert_eq!(alarms, Vec::from_iter(first..=last));
        problem
    }
}

#[test]
fn blocked_worker_is_a_warning_in_the_ui_and_on_the_wall_while_it_lasts() {
    let cases = [
        (DISK_FULL, ErrorKind::DiskFull, 1, 60),
        (REFUSED, ErrorKind::ConnectionRefused, 10, 75),
        (BAD_LOGIN, ErrorKind::LoginRejected, 3, 90),
        (HOST_REJECTED, ErrorKind::LoginRejected, 3, 90),
    ];
    for (error, kind, interval, start) in cases {
        for open in [Watch::new, Watch::wall] {
            let fault = start..start + 180;
            let script = failing(DONE, error, interval, fault.clone());
            let problem = open(&ten_services(worker()), script).assert_follows(&fault);
            assert_eq!((problem.rule, &*problem.object), (RuleId::ErrorsNew, APP));
            assert_eq!(problem.logged_error.unwrap().kind, Some(kind));
        }
    }
}

#[test]
fn worker_whose_database_is_stopped_is_a_warning_on_the_wall() {
    let mut specs = ten_services(worker());
    specs[0]["Mode"]["Replicated"]["Replicas"] = 0.into();
    let script = failing(DONE, "ERROR getaddrinfo ENOTFOUND db", 2, 50..i64::MAX);
    let mut watch = Watch::wall(&specs, script);
    watch.run_until(110);
    assert_eq!(watch.problem().unwrap().rule, RuleId::DependencyFailing);
}

#[test]
fn warning_outlasts_the_part_of_the_log_that_shows_its_onset() {
    let mut watch = Watch::wall(&[worker()], failing(DONE, DISK_FULL, 10, -800..i64::MAX));
    watch.run_until(20);
    assert_eq!(watch.run_until(320).len(), 300);
}

#[test]
fn harmless_errors_stay_quiet() {
    let cases = [
        ("old noise", working_with(REFUSED, i64::MIN..i64::MAX)),
        ("a short burst", working_with(REFUSED, 30..42)),
        ("a user's password", working_with(BAD_LOGIN, 30..i64::MAX)),
        ("no known kind", working_with("ERROR the cart is empty", 30..i64::MAX)),
        (
            "an external host",
            working_with("ERROR connect to mail.example:25: Connection refused", 30..i64::MAX),
        ),
    ];
    for (name, script) in cases {
        let mut watch = Watch::new(&ten_services(worker()), script);
        assert_eq!(watch.run_until(200), [0; 0], "{name}");
        let searches = watch.searches();
        watch.run_until(300);
        assert_eq!(watch.searches(), searches, "{name} is searched again and again");
    }
}

#[test]
fn rejected_login_counts_if_the_server_logs_it_too() {
    let script = |service: &str, second| {
        let is_involved = [APP, "shop_db"].contains(&service);
        Vec::from_iter((is_involved && second >= 50).then(|| BAD_LOGIN.to_owned()))
    };
    let mut watch = Watch::wall(&ten_services(worker()), Box::new(script));
    watch.run_until(110);
    let symptoms = watch.problems().map(|p| p.trace.as_ref().map_or(p, |trace| &trace.symptom));
    assert_eq!(Vec::from_iter(symptoms.map(|symptom| &*symptom.object)), [APP]);
}

#[test]
fn published_port_that_logs_requests_is_a_site_and_gets_no_request() {
    for (ports, address) in [(&[8080][..], "shop_app:8080"), (&[5672, 15672], APP)] {
        let fault = 70..190;
        let script = failing(&request("/cart", 200), &request("/cart", 500), 1, fault.clone());
        let mut watch = Watch::wall(&ten_services(publishing(ports)), script);
        watch.run_until(20);
        let site = watch.store().wiring().site(address).unwrap();
        assert_eq!(site_state(watch.store(), site, watch.driver.now), SiteState::Ok);

        assert_eq!(watch.assert_follows(&fault).rule, RuleId::RequestsFailing);
        assert_eq!(watch.count(|request| matches!(request, EvidenceRequest::Site(_))), 0);
    }
}

#[test]
fn requests_of_a_console_are_not_shown_as_those_of_another_port() {
    let script = failing(&request("/queues", 200), "", 1, 0..0);
    let mut watch = Watch::new(&[publishing(&[5672, 15672])], script);
    watch.run_until(20);
    let rows = SiteRow::all(watch.store(), [FIGURES_PERIOD; 2], watch.driver.now);
    let with_traffic = rows.iter().filter(|row| row.traffic.is_some());
    assert_eq!(Vec::from_iter(with_traffic.map(|row| &*row.status.address)), [APP]);
}

#[test]
fn scanner_does_not_fail_a_published_port() {
    let script = |service: &str, second| {
        let probes = (0..20).map(|n| request("/wp-login.php", if n < 5 { 500 } else { 404 }));
        let lines = [request("/cart", 200)].into_iter().chain(probes.filter(|_| second > 50));
        lines.filter(|_| service == APP).collect()
    };
    let mut watch = Watch::wall(&[publishing(&[8080])], Box::new(script));
    assert_eq!(watch.run_until(200), [0; 0]);
}

#[test]
fn health_checks_and_unpublished_servers_are_no_sites() {
    for (app, path) in [(publishing(&[8080]), "/healthz"), (worker(), "/cart")] {
        let mut watch = Watch::new(&[app], failing(&request(path, 200), "", 1, 0..0));
        watch.run_until(50);
        assert!(watch.regular_readings() > 0);
        assert_eq!(watch.store().wiring().sites(), []);
    }
}

#[test]
fn probe_label_turns_the_readings_off() {
    let mut app = publishing(&[8080]);
    app["Labels"]["skep.probe"] = "off".into();
    let mut watch = Watch::wall(&[app], failing(DONE, DISK_FULL, 1, 10..i64::MAX));
    assert_eq!(watch.run_until(90), [0; 0]);
    assert_eq!(watch.regular_readings() + watch.searches(), 0);
    assert_eq!(watch.store().watch_coverage(watch.driver.now), None);
}

#[test]
fn large_swarm_is_read_in_turn_and_published_services_come_first() {
    let workers = (0..60).map(|number| spec(&format!("misc_{number}"), &["proxy"]));
    let specs = Vec::from_iter(workers.chain([publishing(&[8080])]));
    let mut watch = Watch::wall(&specs, failing(&request("/cart", 200), "", 1, 0..0));
    watch.run_until(10);
    assert!(watch.store().wiring().site("shop_app:8080").is_some());
    assert!(watch.store().watch_coverage(watch.driver.now).unwrap().unread > 40);

    let at_start = watch.regular_readings();
    watch.run_until(310);
    assert!(watch.regular_readings() - at_start <= 5 * 18 + 2);
    let coverage = watch.store().watch_coverage(watch.driver.now).unwrap();
    assert!(coverage.unread == 0 && coverage.max_age.as_secs() > 120, "{coverage:?}");
    let site = watch.store().log_sample(&"id-of-shop_app".into()).unwrap();
    assert!(site.read_at.age(watch.driver.now).as_secs() < 45);
}

#[test]
fn long_lines_slow_the_readings_down() {
    let line = format!("INFO {}", "payload ".repeat(250));
    let mut watch = Watch::new(&ten_services(worker()), Box::new(move |_, _| vec![line.clone()]));
    watch.run_until(600);
    let at_start = watch.bytes;
    watch.run_until(1_200);
    assert!((1..=10 * 65_000).contains(&(watch.bytes - at_start)), "{}", watch.bytes - at_start);
}

#[test]
fn check_samples_published_ports_only_with_sites() {
    let samples = |depth| {
        let mut store = swarm(&ten_services(publishing(&[8080]))).store();
        let requests = investigate(&mut store, &depth, |_, _| None);
        requests.iter().filter(|request| matches!(request, EvidenceRequest::LogSample(_))).count()
    };
    assert_eq!([Depth::Light, Depth::Sites(Scope::default().since)].map(samples), [0, 1]);
}
