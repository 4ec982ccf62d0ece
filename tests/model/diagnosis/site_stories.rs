//! Plays seeded outages to the whole UI, with readings that arrive late and in any order, and
//! checks at every second that its screens agree.

use std::{ops::Range, time::Duration};

use fastrand::Rng;
use skep::{
    cluster::{
        Delta, Store, Timestamp, UpdateState,
        evidence::Reading,
        logs::{ErrorGrouper, LineKind, RawLine},
        sites::{Response, SITE_ENTRY, SiteState},
    },
    session::{Command, Event},
    triage::{
        Problem, RuleId,
        evidence::EvidenceRequest,
        facts::{
            errors::{ErrorQuery, ErrorTally, LogScan, TaskLog},
            sites::{FIGURES_PERIOD, SiteRow, site_state},
        },
    },
    ui::Effect,
};

use super::wiring::{site, spec, swarm, traefik_3, with_labels};
use crate::support::{
    Sweep,
    cluster_fixture::{ago, listed},
    driver::Driver,
};

const SHOP: &str = "shop.example";
const ADMIN: &str = "admin.example";
const MAX_DELAY: i64 = 6;
/// An observer reads every minute, and failures in a log must last for 15 seconds.
const MAX_DETECTION_TIME: i64 = 60 + 15 + 2 * MAX_DELAY;
const MAX_RECOVERY_TIME: i64 = 50;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trouble {
    /// Both sites fail every request.
    Outage,
    /// The shop fails a third of its requests.
    PartialFailure,
    Slowdown,
    /// No user sends a request.
    Silence,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Screen {
    Overview,
    Sites,
    Wall,
}

/// Each trouble with its seconds since the start.
#[derive(Debug)]
struct Story(Vec<(Trouble, Range<i64>)>);

fn time(second: i64) -> Timestamp {
    ago(-second)
}

impl Story {
    fn new(rng: &mut Rng) -> Self {
        let mut troubles = [Trouble::Outage, Trouble::PartialFailure, Trouble::Slowdown];
        let mut start = rng.i64(10..70);
        rng.shuffle(&mut troubles);
        Self(Vec::from(troubles.map(|trouble| {
            let period = start..start + rng.i64(100..130);
            // A slowdown often turns into an outage.
            start = period.end + if trouble == Trouble::Slowdown { 0 } else { rng.i64(90..120) };
            (trouble, period)
        })))
    }

    fn outages_of(&self, address: &str) -> impl Iterator<Item = &(Trouble, Range<i64>)> {
        self.0.iter().filter(move |(trouble, _)| {
            *trouble == Trouble::Outage || *trouble == Trouble::PartialFailure && address == SHOP
        })
    }

    /// Returns the status and the milliseconds of a request.
    fn response(&self, address: &str, second: i64) -> (u16, u64) {
        match self.0.iter().find(|(_, period)| period.contains(&second)) {
            Some((Trouble::Outage, _)) => (500, 5),
            Some((Trouble::PartialFailure, _)) if address == SHOP && second % 3 == 0 => (500, 5),
            Some((Trouble::Slowdown, _)) if address == SHOP => (200, 2_700),
            _ => (200, 20),
        }
    }

    /// Reads a task's log until `now`. Only the proxy logs anything.
    fn scan(
        &self,
        store: &Store,
        (query, log): (&ErrorQuery, &TaskLog),
        now: i64,
    ) -> (LogScan, usize) {
        let is_proxy = store.service(&query.service).unwrap().wiring.proxy.is_some();
        let is_silent = |second: &i64| {
            self.0
                .iter()
                .any(|(trouble, period)| *trouble == Trouble::Silence && period.contains(second))
        };
        let seconds =
            Vec::from_iter((-120..=now).filter(|second| {
                is_proxy && Some(time(*second)) >= log.since && !is_silent(second)
            }));
        let mut grouper = ErrorGrouper::new(query.period.start().nanos()..=time(now).nanos());
        for &second in &seconds {
            for (address, router) in
                [(SHOP, "web")].into_iter().chain((second % 3 == 0).then_some((ADMIN, "admin")))
            {
                let (status, millis) = self.response(address, second);
                let text = format!(
                    r#"10.0.0.2 - - [date] "GET / HTTP/1.1" {status} 2 "-" "-" 1 "{router}@swarm" "http://10.0.1.0:80" {millis}ms"#
                );
                grouper.push(&RawLine {
                    at: time(second).nanos(),
                    kind: LineKind::Stdout,
                    text: text.as_str().into(),
                });
            }
        }
        let [oldest, newest] =
            [seconds.first(), seconds.last()].map(|second| second.copied().map(time));
        (LogScan { groups: grouper.finish(), oldest, newest, ..LogScan::default() }, seconds.len())
    }

    fn answer(&self, store: &Store, request: &EvidenceRequest, now: i64) -> Option<Reading> {
        Some(match request {
            EvidenceRequest::Site(query) => {
                let (status, millis) = self.response(&query.site.address, now);
                let response = Response {
                    status,
                    duration: Duration::from_millis(millis),
                    ..Response::default()
                };
                Reading::Site(query.site.address.clone(), Ok(response))
            }
            EvidenceRequest::AccessLog(reading) => {
                let scans = reading
                    .query
                    .logs
                    .iter()
                    .map(|log| self.scan(store, (&reading.query, log), now));
                Reading::AccessLog(reading.finish(scans.collect(), &[], Duration::ZERO).into())
            }
            EvidenceRequest::RecentErrors(query) => {
                let mut tally = ErrorTally::new(query);
                query
                    .logs
                    .iter()
                    .for_each(|log| tally.add(log, self.scan(store, (query, log), now).0));
                Reading::RecentErrors(tally.finish().into_evidence())
            }
            _ => return None,
        })
    }
}

fn is_outage_of(problem: &Problem, service: &str) -> bool {
    matches!(problem.rule, RuleId::SiteFailing | RuleId::RequestsFailing)
        && problem.object == service
}

/// Asserts that the screen, the rows of Sites and the problems agree with the states.
/// Returns the states.
fn assert_agreement(driver: &Driver, screen: Screen) -> [SiteState; 2] {
    let cluster = driver.app.cluster();
    let text = driver.screen(110, 18);
    let store = cluster.model.store();
    let open =
        Vec::from_iter(cluster.problems().iter().filter(|problem| problem.needs_attention()));
    let rows = SiteRow::all(store, [FIGURES_PERIOD; 2], driver.now);
    let states = [(SHOP, "shop_web"), (ADMIN, "admin_web")].map(|(address, service)| {
        let state = site_state(store, store.wiring().site(address).unwrap(), driver.now);
        let own = Vec::from_iter(open.iter().filter(|problem| problem.object == service));
        assert_eq!(own.len(), usize::from(state <= SiteState::Slow), "{state:?}\n{text}");
        assert_eq!(
            own.iter().any(|problem| is_outage_of(problem, service)),
            state.is_outage(),
            "{state:?}\n{text}"
        );
        assert_eq!(
            rows.iter().find(|row| row.status.address == address).unwrap().label(),
            state.id()
        );
        state
    });
    assert!(open.iter().all(|problem| problem.object != "edge_traefik"), "{text}");
    let up = states.iter().filter(|state| state.is_up()).count();
    assert!(
        text.trim_start().lines().next().unwrap().contains(&format!("sites {up}/2")),
        "{states:?}\n{text}"
    );
    // On the other screens, the tabs come between the header and the banner.
    let (first_row, rows) = if screen == Screen::Wall { (1, 3) } else { (2, 1) };
    let banner = String::from_iter(text.trim_start().lines().skip(first_row).take(rows));
    match (screen, states[0].min(states[1])) {
        (Screen::Wall, SiteState::Down) => assert!(banner.contains("SITE DOWN"), "{text}"),
        (Screen::Wall, SiteState::Failing) => assert!(banner.contains("ERRORS"), "{text}"),
        (Screen::Wall, SiteState::Slow) => assert!(banner.contains("SLOW"), "{text}"),
        (Screen::Wall, _) => assert!(banner.contains("ALL OK"), "{text}"),
        // The busier site gets the headline.
        _ if states == [SiteState::Down; 2] => assert!(banner.contains(SHOP), "{text}"),
        (_, worst) => assert_eq!(banner.contains(".example"), worst.is_outage(), "{text}"),
    }
    states
}

/// Asserts that the state of a site is late by no more than its readings, and never wrong.
fn assert_truth(story: &Story, address: &str, state: SiteState, second: i64) {
    let is_within = |start: i64, end: i64| {
        story
            .outages_of(address)
            .any(|(_, period)| (period.start + start..period.end + end).contains(&second))
    };
    if state.is_outage() {
        assert!(is_within(0, MAX_RECOVERY_TIME), "{address} is {state:?} at {second}")
    } else {
        assert!(!is_within(MAX_DETECTION_TIME, 0), "{address} is {state:?} at {second}")
    }
}

/// Asserts that each outage has left one resolved problem and one pair of entries, with
/// its real start.
fn assert_records(story: &Story, driver: &Driver, records: &[Problem]) {
    for (address, service) in [(SHOP, "shop_web"), (ADMIN, "admin_web")] {
        let first_failure = |period: &Range<i64>| {
            period.clone().find(|second| {
                story.response(address, *second).0 == 500 && (address == SHOP || second % 3 == 0)
            })
        };
        let starts = Vec::from_iter(
            story.outages_of(address).filter_map(|(_, period)| first_failure(period).map(time)),
        );
        let journal = driver.app.cluster().model.store().journal().iter();
        let entries = Vec::from_iter(
            journal
                .filter(|entry| (&*entry.kind, &*entry.name) == (SITE_ENTRY, address))
                .map(|entry| entry.at),
        );
        assert_eq!(entries.len(), 2 * starts.len(), "{address}");
        let recorded = Vec::from_iter(entries.into_iter().step_by(2));
        let own = records.iter().filter(|record| is_outage_of(record, service));
        assert_eq!(
            Vec::from_iter(own.filter_map(|record| record.since.exact())),
            recorded,
            "{address}"
        );
        // skep's own request can fail just before that of the first user.
        assert!(
            recorded
                .iter()
                .zip(&starts)
                .all(|(at, start)| at <= start && at.age(*start).as_secs() < 3),
            "{address}: {recorded:?}, {starts:?}"
        );
    }
}

/// Returns the evidence that the UI has requested since the last call.
fn take_requests(driver: &mut Driver) -> Vec<EvidenceRequest> {
    let batches =
        std::mem::take(&mut driver.effects).into_iter().filter_map(|effect| match effect {
            Effect::Session(_, Command::Collect(batch)) => Some(batch.requests),
            _ => None,
        });
    batches.flatten().collect()
}

#[allow(clippy::print_stdout, reason = "a failure has to name its story")]
fn play_seed(seed: u64, screen: Screen) {
    let rng = &mut Rng::with_seed(seed);
    let story = Story::new(rng);
    println!("seed {seed}: {story:?}");
    play(&story, rng, screen);
}

/// Plays `story`, with delays and an order of the readings that `rng` chooses.
fn play(story: &Story, rng: &mut Rng, screen: Screen) {
    let admin = with_labels(
        site("admin_web", &["proxy"], "admin"),
        &[("http.routers.admin.rule", "Host(`admin.example`)")],
    );
    let mut driver =
        Driver::new(&swarm(&[traefik_3(), admin, site("shop_web", &["proxy"], "web")]), true);

    driver.keys(match screen {
        Screen::Overview => "",
        Screen::Sites => "@",
        Screen::Wall => ":wall<enter>",
    });
    let mut in_transit = Vec::new();
    let mut records = Vec::new();
    for second in 1..story.0.last().unwrap().1.end + 90 {
        for request in take_requests(&mut driver) {
            let reading = story.answer(driver.app.cluster().model.store(), &request, second - 1);
            in_transit.push((
                second + rng.i64(0..MAX_DELAY),
                (request.key(), reading.map(Delta::Evidence)),
            ));
        }
        driver.now = time(second);
        driver.send_deltas(Vec::new());
        rng.shuffle(&mut in_transit);
        for (_, response) in in_transit.extract_if(.., |(due, _)| *due <= second) {
            driver.send(Event::Evidence(response.into()));
        }
        driver.advance_secs(0);
        if second > MAX_DELAY + 2 {
            let states = assert_agreement(&driver, screen);
            [SHOP, ADMIN]
                .into_iter()
                .zip(states)
                .for_each(|(address, state)| assert_truth(story, address, state, second));
        }
        // A problem that stays resolved for this long can no longer be reopened.
        let resolved = driver
            .app
            .cluster()
            .problems()
            .iter()
            .filter(|problem| problem.resolved_at == Some(time(second - 31)));
        records.extend(resolved.map(|problem| Problem::clone(problem)));
    }
    assert_records(story, &driver, &records);
}

#[test]
fn all_screens_agree_throughout_each_outage() {
    let screens = [(0..12, Screen::Overview), (12..24, Screen::Sites), (24..36, Screen::Wall)];
    for (seeds, screen) in Sweep::Essential.one_in(3, screens) {
        Sweep::Ordinary.one_in(12, seeds).into_iter().for_each(|seed| play_seed(seed, screen));
    }
}

#[test]
fn partial_failure_is_one_outage_if_a_request_finds_it_before_the_log_can() {
    // skep's request at second 60 fails, and the next one succeeds. The reading of the log between
    // them has too few failures to detect.
    let story = Story(vec![(Trouble::PartialFailure, 56..170)]);
    play(&story, &mut Rng::with_seed(7), Screen::Overview);
}

#[test]
fn partial_failure_outlasts_a_pause_in_the_traffic() {
    let story = Story(vec![(Trouble::Silence, 130..165), (Trouble::PartialFailure, 20..260)]);
    play(&story, &mut Rng::with_seed(7), Screen::Overview);
}

/// What an observer has done during an outage of the shop.
struct WatchedOutage {
    /// The last second at which the shop was shown as down.
    last_down: i64,
    /// The seconds at which the shop was requested.
    requests: Vec<i64>,
}

/// Plays an outage that lasts until `end`. The shop's cache is rolled back at `rolled_back_at`.
fn watch_outage(end: i64, rolled_back_at: i64) -> WatchedOutage {
    let story = Story(vec![(Trouble::Outage, 10..end)]);
    let web = site("shop_web", &["proxy", "shop_back"], "web");
    let cluster = swarm(&[traefik_3(), web, spec("shop_cache", &["shop_back"])]);
    let mut driver = Driver::new(&cluster, true);
    let mut changed = cluster.update(UpdateState::RollbackCompleted, "rollback completed");
    changed.last().update.as_mut().unwrap().started = Some(time(rolled_back_at));
    changed.last().version += 1;

    let mut watched = WatchedOutage { last_down: 0, requests: Vec::new() };
    for second in 1..end + 30 {
        driver.now = time(second);
        let change = (second == rolled_back_at).then(|| listed(&changed.services));
        driver.send_deltas(Vec::from_iter(change));
        for request in take_requests(&mut driver) {
            if matches!(request, EvidenceRequest::Site(_)) {
                watched.requests.push(second);
            }
            let reading = story.answer(driver.app.cluster().model.store(), &request, second);
            driver.send(Event::Evidence((request.key(), reading.map(Delta::Evidence)).into()));
        }
        driver.advance_secs(0);
        if driver.app.cluster().model.store().tracked_site(SHOP).unwrap().state.is_outage() {
            watched.last_down = second;
        }
    }
    watched
}

#[test]
fn recovery_shows_within_seconds_if_a_dependency_has_been_fixed() {
    // The delay depends on when the last reading was taken, so the ends cover one usual pause.
    for end in (100..116).step_by(3) {
        let last_down = watch_outage(end, end - 2).last_down;
        assert!((end - 1..end + 6).contains(&last_down), "down until {last_down}, not {end}");
    }
}

#[test]
fn change_that_fixes_nothing_keeps_the_outage_and_adds_requests_for_only_a_minute() {
    let watched = watch_outage(240, 100);
    assert!(watched.last_down >= 239);
    let count = |period: Range<i64>| watched.requests.iter().filter(|s| period.contains(s)).count();
    // A request is due after three seconds, and the UI checks for due requests every two.
    assert!((15..=20).contains(&count(100..160)), "{:?}", watched.requests);
    assert_eq!(count(170..230), 4);
}
