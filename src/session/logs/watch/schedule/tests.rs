use std::ops::Range;

use skep_cluster::logs::LineKind;

use super::*;

const SECOND: i64 = 1_000_000_000;

/// Returns the lines that a task logs in one second.
type Script = fn(&str, i64) -> Vec<String>;

/// A schedule, and engines that serve its streams through the manager.
struct Simulation {
    schedule: Schedule,
    script: Script,
    start: Instant,
    second: i64,
    streams: Vec<Opening>,
    /// The task of each stream so far.
    opened: Vec<TaskId>,
    delivered_bytes: usize,
    /// Each report, with its second.
    reports: Vec<(i64, LogActivity)>,
}

fn service(name: &str, tasks: usize, is_preferred: bool) -> WatchedService {
    let log = |slot| WatchedLog {
        task: format!("{name}.{slot}").as_str().into(),
        container: None,
        is_standalone: false,
    };
    let logs = (1..=tasks).map(log).collect();
    WatchedService { id: name.into(), is_preferred, logs, health_paths: Vec::new() }
}

fn one_line(_: &str, _: i64) -> Vec<String> {
    vec!["INFO job done".to_owned()]
}

impl Simulation {
    fn new(services: Vec<WatchedService>, script: Script) -> Self {
        let start = Instant::now();
        let mut schedule = Schedule::default();
        schedule.watch(services, start);
        Self {
            schedule,
            script,
            start,
            second: 1,
            streams: Vec::new(),
            opened: Vec::new(),
            delivered_bytes: 0,
            reports: Vec::new(),
        }
    }

    fn now(&self) -> Instant {
        self.start + Duration::from_secs(self.second.unsigned_abs())
    }

    fn lines(&self, task: &TaskId, seconds: Range<i64>) -> Vec<RawLine> {
        let mut lines = Vec::new();
        for second in seconds {
            for (text, at) in
                (self.script)(task.as_str(), second).into_iter().zip(second * SECOND..)
            {
                lines.push(RawLine { at, kind: LineKind::Stdout, text: text.into() });
            }
        }
        lines
    }

    fn deliver(&mut self, stream: &Opening, lines: Vec<RawLine>) {
        for line in lines {
            if !self.schedule.is_open(&stream.log.task, stream.id) {
                return;
            }
            self.delivered_bytes += line.text.len();
            let event = StreamEvent::Lines(vec![line]);
            self.schedule.record(&stream.log.task, stream.id, event, self.now());
        }
    }

    fn open(&mut self, stream: Opening) {
        let task = &stream.log.task;
        self.schedule.record(task, stream.id, StreamEvent::Opened(Route::Manager), self.now());
        let first_second = stream.since.map_or(1, |at| at.nanos() / SECOND);
        let mut lines = self.lines(task, first_second..self.second + 1);
        lines.drain(..lines.len().saturating_sub(stream.tail));
        lines.retain(|line| Some(Timestamp::from_nanos(line.at)) >= stream.since);
        self.deliver(&stream, lines);
        self.opened.push(task.clone());
        self.streams.push(stream);
    }

    fn run_until(&mut self, end: i64) {
        while self.second < end {
            self.second += 1;
            for stream in std::mem::take(&mut self.streams) {
                if self.schedule.is_open(&stream.log.task, stream.id) {
                    self.deliver(
                        &stream,
                        self.lines(&stream.log.task, self.second..self.second + 1),
                    );
                    self.streams.push(stream);
                }
            }
            for activity in self.schedule.take_activity(self.now()) {
                self.reports.push((self.second, activity));
            }
            for stream in self.schedule.advance(self.now()) {
                self.open(stream);
            }
            let open = self.schedule.logs.values().filter(|log| log.stream.is_some());
            assert!(open.count() <= MAX_STREAMS);
        }
    }

    fn openings_of(&self, task: &str) -> usize {
        self.opened.iter().filter(|opened| opened.as_str() == task).count()
    }

    fn excerpt(&self, task: &str) -> Excerpt {
        let clock = Timestamp::from_nanos(self.second * SECOND);
        let period = Period { from: Timestamp::from_nanos(0), to: clock };
        self.schedule.excerpt(&task.into(), period, (self.now(), clock)).unwrap()
    }

    fn is_read(&self, service: &str) -> bool {
        let last = self.reports.iter().rfind(|(_, activity)| activity.service.as_str() == service);
        last.unwrap().1.is_read
    }
}

#[test]
fn steady_log_needs_one_stream_and_no_reports() {
    let mut simulation = Simulation::new(vec![service("app", 1, false)], one_line);
    simulation.run_until(10);
    let reports = simulation.reports.len();
    simulation.run_until(600);
    assert_eq!((simulation.opened.len(), simulation.reports.len()), (1, reports));
    assert!(simulation.is_read("app") && simulation.excerpt("app.1").is_complete());
}

#[test]
fn silent_stream_is_reopened_ever_more_rarely() {
    let script: Script = |task, second| if second == 1 { one_line(task, 1) } else { Vec::new() };
    let mut simulation = Simulation::new(vec![service("app", 1, false)], script);
    simulation.run_until(70);
    assert_eq!(simulation.opened.len(), 2);
    simulation.run_until(3_600);
    assert!(simulation.opened.len() <= 8, "{}", simulation.opened.len());
    assert!(simulation.is_read("app"));
}

#[test]
fn service_whose_node_stops_responding_is_reported_as_unread() {
    let mut simulation = Simulation::new(vec![service("app", 1, false)], one_line);
    simulation.run_until(30);
    simulation.script = |_, _| Vec::new();
    simulation.run_until(180);
    assert!(!simulation.is_read("app"));

    simulation.script = one_line;
    simulation.run_until(270);
    assert!(simulation.is_read("app") && simulation.excerpt("app.1").is_complete());
}

#[test]
fn floods_stay_within_the_allowance_and_delay_no_other_service() {
    let script: Script = |task, second| match task {
        "long.1" => vec!["x".repeat(64_000); 3],
        "many.1" => vec!["INFO tick".to_owned(); 2_000],
        _ if second < 100 => one_line(task, second),
        _ => vec!["ERROR the disk is full".to_owned()],
    };
    let services = ["long", "many", "app"].map(|name| service(name, 1, false));
    let mut simulation = Simulation::new(services.into(), script);
    simulation.run_until(200);

    let with_error = simulation.reports.iter().find(|(_, activity)| !activity.errors.is_empty());
    assert_eq!(with_error.unwrap().0, 100);
    assert!(simulation.excerpt("app.1").is_complete());
    for flood in ["long", "many"] {
        assert!(simulation.is_read(flood) && simulation.excerpt(&format!("{flood}.1")).has_gaps());
    }
    assert!(simulation.delivered_bytes < 200 * 65_000, "{}", simulation.delivered_bytes);
}

#[test]
fn lines_before_a_flood_are_kept() {
    let script: Script = |task, second| match second {
        ..50 => one_line(task, second),
        50 => vec!["ERROR the disk is full".to_owned(); 60_000],
        _ => vec!["ERROR the disk is full".to_owned()],
    };
    let mut simulation = Simulation::new(vec![service("app", 1, false)], script);
    simulation.run_until(70);
    let lines = simulation.excerpt("app.1").lines;
    assert_eq!(lines.iter().filter(|line| line.text.starts_with(b"INFO")).count(), 49);
    assert_eq!(lines.last().unwrap().at, 70 * SECOND);
}

#[test]
fn preferred_logs_keep_their_streams_while_the_others_take_turns() {
    let workers = (0..200).map(|number| service(&format!("worker{number}"), 1, false));
    let services = [service("site", 3, true)].into_iter().chain(workers);
    let script: Script = |task, second| match second % 20 {
        1 => one_line(task, second),
        _ => Vec::new(),
    };
    let mut simulation = Simulation::new(services.collect(), script);
    simulation.run_until(10);
    assert!(simulation.is_read("site") && !simulation.is_read("worker199"));

    simulation.run_until(300);
    assert_eq!(simulation.openings_of("site.3"), 1);
    for number in 0..200 {
        let task = format!("worker{number}.1");
        assert!(simulation.openings_of(&task) >= 2, "{task}");
        let lines = simulation.excerpt(&task).lines;
        let is_unbroken = lines.windows(2).all(|pair| pair[1].at - pair[0].at == 20 * SECOND);
        assert!(is_unbroken, "{task} has lost lines between its turns");
    }
}

#[test]
fn log_of_an_ended_task_is_closed_and_later_forgotten() {
    let mut simulation = Simulation::new(vec![service("app", 1, false)], one_line);
    simulation.run_until(20);
    simulation.schedule.watch(Vec::new(), simulation.now());
    simulation.run_until(30);
    assert!(simulation.streams.is_empty() && simulation.excerpt("app.1").lines.len() >= 20);
    simulation.run_until(30 + RETENTION.as_secs() as i64);
    assert!(simulation.schedule.is_idle());
}
