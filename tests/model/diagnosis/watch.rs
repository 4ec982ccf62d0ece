//! The UI and the wall notice faults in the logs without being asked.

use std::ops::Range;

use serde_json::{Value, json};
use skep::{
    cluster::{
        Delta, Store, Timestamp,
        evidence::{LogActivity, Reading},
        logs::{ErrorKind, LineKind, RawLine},
        sites::SiteState,
    },
    session::{Command, Event},
    triage::{
        Problem, RuleId,
        evidence::{Depth, EvidenceRequest, Scope},
        facts::{
            errors::{LogScan, TaskLog, WatchedService},
            sites::{FIGURES_PERIOD, SiteRow, site_state},
        },
    },
    ui::Effect,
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
const MISTYPED_HOST: &str = "ERROR redis cahce:6379: Temporary failure in name resolution";
const UNCLASSIFIED: &str = "ERROR the cart is empty";
const DONE: &str = "INFO finished job";

/// Returns the lines that a service logs in one second, which is counted from the UI's start.
type Script = Box<dyn Fn(&str, i64) -> Vec<String>>;

struct Watch {
    driver: Driver,
    script: Script,
    requests: Vec<EvidenceRequest>,
    /// The services whose logs are followed, each with the first second that is still to be sent.
    followed: Vec<(WatchedService, i64)>,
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

fn job_with_final_errors(service: &str, second: i64) -> Vec<String> {
    match (service, second) {
        (APP, 0..60) => vec![DONE.to_owned()],
        (APP, 60..70) => vec![UNCLASSIFIED.to_owned()],
        _ => Vec::new(),
    }
}

impl Watch {
    fn new(specs: &[Value], script: Script) -> Self {
        Self {
            driver: Driver::new(&swarm(specs), true),
            script,
            requests: Vec::new(),
            followed: Vec::new(),
        }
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
        let newest = lines.last().map(|(age, _)| ago(*age));
        (LogScan { newest, is_sample, ..scan(lines, [None; 2]) }, count)
    }

    fn read(&self, request: &EvidenceRequest) -> Option<Reading> {
        Some(match request {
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

    /// Sends the activity in the followed logs. A new stream starts with some past lines.
    fn follow_logs(&mut self) {
        let now = second_of(self.driver.now);
        self.driver.effects.retain(|effect| {
            let Effect::Session(_, Command::WatchLogs(services)) = effect else { return true };
            let start = if self.followed.is_empty() { now - 50 } else { now };
            self.followed = services.iter().map(|service| (service.clone(), start)).collect();
            false
        });

        let mut activities = Vec::new();
        for (service, start) in &self.followed {
            let name = &self.store().service(&service.id).unwrap().name;
            let mut lines = Vec::new();
            for second in *start..=now {
                let at = ago(-second).nanos();
                let texts = (self.script)(name, second).into_iter();
                lines.extend(texts.map(|text| RawLine {
                    at,
                    kind: LineKind::Stdout,
                    text: text.into(),
                }));
            }
            activities.push(service.activity_in(&lines));
        }
        self.followed.iter_mut().for_each(|(_, start)| *start = now + 1);
        self.driver.send(Event::LogActivity(activities));
    }

    /// Runs until the second `end`, and returns the seconds in which a problem needed attention.
    fn run_until(&mut self, end: i64) -> Vec<i64> {
        let mut alarms = Vec::new();
        while second_of(self.driver.now) < end {
            self.follow_logs();
            for request in self.driver.take_evidence_requests() {
                let reading = self.read(&request);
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

    /// Asserts that one unbroken alarm follows `fault` within `delay` seconds, and ends within a
    /// minute of it. Returns its problem.
    fn assert_follows(&mut self, fault: &Range<i64>, delay: i64) -> Problem {
        let mut alarms = self.run_until(fault.end);
        let problem = self.problem().expect("a problem during the fault").clone();
        alarms.extend(self.run_until(fault.end + 90));
        let first = alarms[0];
        let last = alarms[alarms.len() - 1];
        assert!((fault.start..=fault.start + delay).contains(&first), "{fault:?} shown at {first}");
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
        (MISTYPED_HOST, ErrorKind::NameNotResolved, 2, 60),
    ];
    for (error, kind, interval, start) in cases {
        for open in [Watch::new, Watch::wall] {
            let fault = start..start + 180;
            let script = failing(DONE, error, interval, fault.clone());
            let problem = open(&ten_services(worker()), script).assert_follows(&fault, 30);
            assert_eq!((problem.rule, &*problem.object), (RuleId::ErrorsNew, APP));
            assert_eq!(problem.logged_error.unwrap().kind, Some(kind));
        }
    }
}

#[test]
fn worker_whose_regular_lines_give_way_to_an_unclassified_error_is_a_warning_on_the_wall() {
    let fault = 60..240;
    let mut watch =
        Watch::wall(&ten_services(worker()), failing(DONE, UNCLASSIFIED, 2, fault.clone()));
    assert_eq!(watch.assert_follows(&fault, 30).rule, RuleId::ErrorsNew);
}

#[test]
fn worker_that_hangs_after_one_error_is_a_warning_until_it_works_again() {
    let fault = 60..1_200;
    let script = |service: &str, second| match (service, second) {
        (APP, 60) => vec![UNCLASSIFIED.to_owned()],
        (APP, ..60 | 1_200..) => vec![DONE.to_owned()],
        _ => Vec::new(),
    };
    let problem = Watch::wall(&[worker()], Box::new(script)).assert_follows(&fault, 40);
    assert_eq!((problem.rule, &*problem.object), (RuleId::ErrorsNew, APP));
}

#[test]
fn silence_is_no_warning_after_a_job_or_without_a_new_error() {
    let script = |work: Range<i64>, errors: &'static [i64]| -> Script {
        Box::new(move |service, second| {
            let mut lines = Vec::new();
            if service == APP && work.contains(&second) {
                lines.push(DONE.to_owned());
            }
            if service == APP && errors.contains(&second) {
                lines.push(UNCLASSIFIED.to_owned());
            }
            lines
        })
    };
    let cases = [
        ("a job whose last line is an error", script(-240..60, &[60])),
        ("an empty queue", script(i64::MIN..60, &[])),
        ("a last item that fails like earlier ones", script(i64::MIN..60, &[-400, 60])),
    ];
    for (name, script) in cases {
        assert_eq!(Watch::wall(&[worker()], script).run_until(240), [0; 0], "{name}");
    }
}

#[test]
fn occasional_error_is_a_warning_once_it_replaces_the_regular_lines() {
    let script = |service: &str, second| {
        let is_error = second >= 60 || [-890, -700, -500, -300].contains(&second);
        let line = if is_error { DISK_FULL } else { DONE };
        Vec::from_iter((service == APP).then(|| line.to_owned()))
    };
    let mut watch = Watch::wall(&[worker()], Box::new(script));
    let alarms = watch.run_until(120);
    assert!(alarms.first().is_some_and(|second| (60..=95).contains(second)), "{alarms:?}");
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
        ("a job that ends with errors", Box::new(job_with_final_errors)),
        ("a user's password", working_with(BAD_LOGIN, 30..i64::MAX)),
        ("no known kind", working_with(UNCLASSIFIED, 30..i64::MAX)),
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

        assert_eq!(watch.assert_follows(&fault, 30).rule, RuleId::RequestsFailing);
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
        assert_eq!(watch.followed.len(), 1);
        assert_eq!(watch.store().wiring().sites(), []);
    }
}

#[test]
fn probe_label_turns_the_readings_off() {
    let mut app = publishing(&[8080]);
    app["Labels"]["skep.probe"] = "off".into();
    let mut watch = Watch::wall(&[app], failing(DONE, DISK_FULL, 1, 10..i64::MAX));
    assert_eq!(watch.run_until(90), [0; 0]);
    assert_eq!(watch.followed.len() + watch.searches(), 0);
    assert_eq!(watch.store().count_unread_services(), None);
}

#[test]
fn published_services_and_suspects_are_preferred() {
    let script = |service: &str, second| {
        let line = if second < 30 { DONE } else { DISK_FULL };
        Vec::from_iter((service == "misc_5").then(|| line.to_owned()))
    };
    let mut watch = Watch::wall(&ten_services(publishing(&[8080])), Box::new(script));
    let mut preferred_at = |second| {
        watch.run_until(second);
        let services = watch.followed.iter().map(|(service, _)| service);
        let preferred = services.take_while(|service| service.is_preferred);
        Vec::from_iter(preferred.map(|service| service.id.to_string()))
    };
    assert_eq!(preferred_at(20), ["id-of-shop_app"]);
    assert_eq!(preferred_at(50), ["id-of-misc_5", "id-of-shop_app"]);
}

#[test]
fn wall_counts_the_services_whose_logs_are_not_read() {
    let mut watch = Watch::wall(&ten_services(worker()), working_with(DONE, 0..0));
    watch.run_until(10);
    assert_eq!(watch.store().count_unread_services(), Some(0));

    let unread = LogActivity { is_read: false, ..LogActivity::none("id-of-shop_db".into()) };
    watch.driver.send(Event::LogActivity(vec![unread]));
    assert_eq!(watch.store().count_unread_services(), Some(1));
}

#[test]
fn check_reads_published_ports_only_with_sites() {
    let readings = |depth| {
        let mut store = swarm(&ten_services(publishing(&[8080]))).store();
        let requests = investigate(&mut store, &depth, |_, _| None);
        requests.iter().filter(|request| matches!(request, EvidenceRequest::LogActivity(_))).count()
    };
    assert_eq!([Depth::Light, Depth::Sites(Scope::default().since)].map(readings), [0, 1]);
}
