//! Tests logs on a real Swarm. Tasks print numbered lines so that the tests can detect lost,
//! duplicated and reordered lines.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader},
    process::{Child, Stdio},
    sync::{Arc, Mutex},
    time::Instant,
};

use super::{
    lab::{Lab, open_tui},
    support::{binary, isolated, skep_command, state_home, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// A shell script that prints `n=0`, `n=1`, … at about 100 lines per second.
pub const COUNTER_SCRIPT: &str = "i=0; while true; do echo n=$i; i=$((i+1)); [ $((i % 10)) = 0 ] \
    && sleep 0.1; done";

/// The lines of about two seconds of [`COUNTER_SCRIPT`].
const FRESH_LINES: usize = 200;

pub fn create_logging_service(
    lab: &Lab,
    name: &str,
    replicas: u32,
    script: &str,
    extra_args: &[&str],
) {
    let replicas_text = replicas.to_string();
    let mut args = vec![
        "service",
        "create",
        "--detach",
        "--no-resolve-image",
        "--name",
        name,
        "--replicas",
        &replicas_text,
        "--stop-grace-period",
        "1s",
        "--restart-delay",
        "1s",
        "--update-delay",
        "0s",
        "--update-monitor",
        "1s",
        "--update-parallelism",
        "0",
    ];
    args.extend(extra_args);
    args.extend(["lab/app:1.0", "sh", "-c", script]);
    lab.docker(1, &args);
}

/// Opens the log of a service that was created after skep started, and waits until skep has found
/// its tasks. They are polled, and the budget delays that poll while the manager is slow.
fn open_log_of_new_service(tui: &mut Tui, name: &str, tasks: u32) {
    tui.select_service(name);
    tui.keys("l");
    tui.wait_for_text(LONG_TIMEOUT, &format!("Logs of {name} ({tasks} task"));
}

/// Asserts that each task's line numbers are consecutive in a log file saved by skep. Returns the
/// number of lines and the number of tasks.
pub fn assert_consecutive_lines(text: &str) -> (usize, usize) {
    let mut by_task: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for line in text.lines() {
        let mut fields = line.split(' ').skip(1);
        let (Some(task), Some(n)) = (fields.next(), fields.next()) else { continue };
        if let Some(n) = n.strip_prefix("n=").and_then(|n| n.parse().ok()) {
            by_task.entry(task).or_default().push(n);
        }
    }
    for (task, numbers) in &by_task {
        let expected: Vec<u64> = (numbers[0]..numbers[0] + numbers.len() as u64).collect();
        assert_eq!(*numbers, expected, "{task}");
    }
    (by_task.values().map(Vec::len).sum(), by_task.len())
}

/// Runs `skep logs --follow --json` in the background and collects the line numbers by task.
struct LogFollower {
    child: Child,
    lines: Arc<Mutex<BTreeMap<String, Vec<u64>>>>,
}

impl LogFollower {
    fn start(lab: &Lab, node: u32, services: &[String]) -> Self {
        let mut child = skep_command()
            .args(["-H", &lab.endpoint(node), "logs", "--follow", "--json", "--tail", "all"])
            .args(services)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("failed to run skep");
        let lines: Arc<Mutex<BTreeMap<String, Vec<u64>>>> = Arc::default();
        let out = BufReader::new(child.stdout.take().expect("stdout should be piped"));
        let shared_lines = Arc::clone(&lines);
        std::thread::spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                let line: serde_json::Value = serde_json::from_str(&line).expect("JSON");
                let text = line["text"].as_str().unwrap_or("");
                let Some(n) = text.strip_prefix("n=").and_then(|n| n.parse().ok()) else {
                    continue;
                };
                let id = line["task_id"].as_str().unwrap_or("").to_owned();
                shared_lines.lock().unwrap().entry(id).or_default().push(n);
            }
        });
        Self { child, lines }
    }

    fn line_count(&self) -> usize {
        self.lines.lock().unwrap().values().map(Vec::len).sum()
    }

    fn task_count(&self) -> usize {
        self.lines.lock().unwrap().len()
    }

    /// Waits until each of `count` tasks has delivered another
    /// [`FRESH_LINES`], which shows that its log is streaming. Returns the total line count, after
    /// asserting that no line is lost or duplicated.
    fn wait_for_fresh_lines(&self, count: usize) -> usize {
        let line_counts = || -> BTreeMap<String, usize> {
            let lines = self.lines.lock().unwrap();
            lines.iter().map(|(task, numbers)| (task.clone(), numbers.len())).collect()
        };
        let before = line_counts();
        wait(LONG_TIMEOUT * 2, &format!("{count} tasks deliver new lines"), || {
            let has_grown = |(task, now): &(String, usize)| {
                *now >= before.get(task).unwrap_or(&0) + FRESH_LINES
            };
            line_counts().into_iter().filter(has_grown).count() >= count
        });
        self.assert_consecutive()
    }

    /// Asserts that each task's lines are numbered 0, 1, 2, … and returns the total line count.
    fn assert_consecutive(&self) -> usize {
        let lines = self.lines.lock().unwrap();
        for (task, numbers) in lines.iter() {
            for (i, n) in numbers.iter().enumerate() {
                assert_eq!(*n, i as u64, "task {task}: line {i} of {} is n={n}", numbers.len());
            }
        }
        lines.values().map(Vec::len).sum()
    }
}

impl Drop for LogFollower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn no_lines_lost_or_duplicated(lab: &Lab) {
    create_logging_service(lab, "talk", 6, COUNTER_SCRIPT, &[]);
    lab.wait_for_replicas("talk", "6");
    let follower = LogFollower::start(lab, 1, &["talk".into()]);
    follower.wait_for_fresh_lines(6);
    // Replace the tasks while following their logs.
    lab.docker(1, &["service", "update", "--detach", "--force", "talk"]);
    wait(LONG_TIMEOUT, "the new tasks have logged", || follower.task_count() >= 12);
    follower.wait_for_fresh_lines(6);
    // Power-cycle a worker. Logs from the other nodes must continue.
    lab.crash(5);
    follower.wait_for_fresh_lines(4);
    lab.start(5);
    follower.wait_for_fresh_lines(6);
    // Restart an engine while its logs are streaming.
    lab.restart_engine(4);
    follower.wait_for_fresh_lines(6);
    // Power-cycle the connected manager.
    lab.crash(1);
    lab.start(1);
    println!("        {} lines, none lost or duplicated", follower.wait_for_fresh_lines(6));
}

pub fn handles_high_volume(lab: &Lab) {
    let names: Vec<String> = (0..20).map(|i| format!("many{i:02}")).collect();
    for name in &names {
        create_logging_service(lab, name, 3, COUNTER_SCRIPT, &[]);
    }
    for name in &names {
        lab.wait_for_replicas(name, "3");
    }
    let follower = LogFollower::start(lab, 1, &names);
    let lines = follower.wait_for_fresh_lines(60);
    println!("        {lines} lines from 60 tasks, none lost or duplicated");
    drop(follower);
    // Repeat in the TUI by marking all services and using :tee to save their logs.
    let file = state_home().join("tee.log");
    let mut tui = open_tui(lab, 2);
    tui.select_service("many");
    for _ in &names {
        tui.keys(" ");
    }
    tui.wait_for_text(SHORT_TIMEOUT, "20 marked");
    tui.keys("l");
    tui.wait_for_text(LONG_TIMEOUT, "60 tasks");
    tui.keys(&format!(":tee {}\r", file.display()));
    tui.wait_for_text(SHORT_TIMEOUT, "writing to a file");
    wait(LONG_TIMEOUT, "the file has lines of all tasks", || {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let complete_lines = text.rsplit_once('\n').map_or("", |(lines, _)| lines);
        let (lines, tasks) = assert_consecutive_lines(complete_lines);
        tasks == 60 && lines >= 60 * FRESH_LINES
    });
    let started_at = Instant::now();
    tui.keys("?");
    tui.wait_for_text(SHORT_TIMEOUT, "any other key closes");
    println!("        key latency while streaming: {} ms", started_at.elapsed().as_millis());
    tui.keys("?");
    tui.quit();
    let text = std::fs::read_to_string(&file).expect("failed to read the saved log");
    assert_eq!(assert_consecutive_lines(&text).1, 60);
    println!(
        "        {} lines from 60 tasks in the TUI, none lost or duplicated",
        text.lines().count()
    );
    for name in &names {
        lab.docker(1, &["service", "rm", name]);
    }
    // Every line is received from a task that logs a burst at full speed.
    create_logging_service(
        lab,
        "flood",
        1,
        "i=0; while [ $i -lt 200000 ]; do echo n=$i; i=$((i+1)); done; sleep 1000",
        &[],
    );
    lab.wait_for_replicas("flood", "1");
    let follower = LogFollower::start(lab, 1, &["flood".into()]);
    let started_at = Instant::now();
    // The total time depends on the machine's load, so only a stall is a failure.
    for lines in (10_000..=200_000).step_by(10_000) {
        let description = format!("{lines} lines are received");
        wait(LONG_TIMEOUT, &description, || follower.line_count() >= lines);
    }
    println!("        200000 lines from one task in {:.1} s", started_at.elapsed().as_secs_f64());
    assert_eq!(follower.assert_consecutive(), 200_000);
    drop(follower);
    // Compare the speed with Docker's, then check that skep exits quietly on a closed pipe.
    let time = |program: &str, args: &[&str]| {
        let started_at = Instant::now();
        let status = isolated(program)
            .env("DOCKER_HOST", lab.endpoint(1))
            .args(args)
            .stdout(Stdio::null())
            .status()
            .expect("failed to run the command");
        assert!(status.success());
        started_at.elapsed()
    };
    let docker = time("docker", &["service", "logs", "flood"]);
    let skep = time(binary(), &["logs", "--tail", "all", "flood"]);
    println!(
        "        200000 lines: skep logs {} ms, docker service logs {} ms: {:.2}x",
        skep.as_millis(),
        docker.as_millis(),
        skep.as_secs_f64() / docker.as_secs_f64()
    );
    let out = isolated("sh")
        .env("DOCKER_HOST", lab.endpoint(1))
        .args(["-c", &format!("{} logs --tail all flood | head -n 3", binary())])
        .output()
        .expect("failed to run sh");
    let text = String::from_utf8_lossy(&out.stdout).into_owned();
    assert!(text.lines().count() == 3 && out.stderr.is_empty(), "{text}{:?}", out.stderr);
    lab.docker(1, &["service", "rm", "flood"]);
}

pub fn shows_failed_tasks_and_lost_nodes(lab: &Lab) {
    // This service repeatedly logs an error and exits.
    let script = "echo starting; sleep 1; echo 'level=error msg=\"no such table\"' >&2; exit 3";
    create_logging_service(lab, "broken", 1, script, &[]);
    wait(LONG_TIMEOUT, "the service has failed twice", || {
        let list = lab.docker(1, &["service", "ps", "broken", "--format", "{{.CurrentState}}"]);
        list.lines().filter(|l| l.starts_with("Failed")).count() >= 2
    });
    let mut tui = open_tui(lab, 2);
    tui.select_service("broken");
    tui.keys("l");
    // The log includes the output and exit codes of the failed tasks.
    tui.wait_for_line(SHORT_TIMEOUT, &["── .1 failed", "exit 3"]);
    tui.wait_for_text(SHORT_TIMEOUT, "no such table");
    tui.keys("E");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "no such table"]);
    tui.keys("E");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "no such table"]);
    tui.keys("G");
    tui.keys("\x1b");
    tui.keys("\x1b");
    tui.keys("2/\r");
    // When a node goes down, its tasks are reported and logs from other nodes continue.
    create_logging_service(
        lab,
        "spread",
        4,
        COUNTER_SCRIPT,
        &["--constraint", "node.role==worker"],
    );
    lab.wait_for_replicas("spread", "4");
    open_log_of_new_service(&mut tui, "spread", 4);
    // Removing the selected service any earlier would make skep ignore the key that opens the log.
    lab.docker(1, &["service", "rm", "broken"]);
    tui.wait_for_text(SHORT_TIMEOUT, "n=");
    lab.crash(4);
    tui.wait_for_text(LONG_TIMEOUT, "cannot read spread.");
    let last = || tui.screen().lines().rfind(|l| l.contains("n=")).map(str::to_owned);
    let before = last();
    wait(LONG_TIMEOUT, "logs from the other node continue", || last() != before);
    tui.quit();
}

pub fn handles_edge_cases(lab: &Lab) {
    // A log driver that stores nothing is reported.
    create_logging_service(lab, "mute", 1, "sleep 1000", &["--log-driver", "none"]);
    lab.wait_for_replicas("mute", "1");
    let mut tui = open_tui(lab, 2);
    tui.select_service("mute");
    tui.keys("l");
    tui.wait_for_line(SHORT_TIMEOUT, &["cannot read mute.1", "'none' stores no logs"]);
    // Scrolling past the top loads older lines.
    create_logging_service(
        lab,
        "past",
        1,
        "i=0; while [ $i -lt 3000 ]; do echo n=$i; i=$((i+1)); done; sleep 1000",
        &[],
    );
    lab.wait_for_replicas("past", "1");
    wait(LONG_TIMEOUT, "the whole log is written", || {
        lab.docker(1, &["service", "logs", "--tail", "1", "past"]).contains("n=2999")
    });
    open_log_of_new_service(&mut tui, "past", 1);
    tui.wait_for_text(SHORT_TIMEOUT, "n=2999");
    tui.keys("g");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "n=2500"]);
    wait(LONG_TIMEOUT, "the cursor is on the first line", || {
        tui.keys("gkg");
        let is_first = |l: &str| l.contains('›') && l.trim_end_matches(['│', ' ']).ends_with("n=0");
        tui.screen().lines().any(is_first)
    });
    // Container output must not change the terminal's state.
    let malicious_script = concat!(
        r"printf '\033[2J\033[Hx\n\033]0;pwned\007\n\033]52;c;aGk=\033\\\n\033P1$r0m\033\\\n\033[?1049l\n\033[?2004l\n",
        r"\033[?1000h\n\033[?25h\n\302\2332J\n\342\200\256drow\n\000\001\010\377\376\n\033[41;1mred\n'; ",
        r"head -c 3000000 /dev/zero | busybox tr '\0' 'x'; echo; echo the end; sleep 1000"
    );
    create_logging_service(lab, "evil", 1, malicious_script, &[]);
    lab.wait_for_replicas("evil", "1");
    let before = (tui.modes(), tui.raw().len());
    open_log_of_new_service(&mut tui, "evil", 1);
    tui.wait_for_text(SHORT_TIMEOUT, "the end");
    tui.keys("WWgG");
    tui.wait_until_idle();
    assert_eq!(tui.modes(), before.0);
    let raw = tui.raw()[before.1..].to_vec();
    for sequence in [
        &b"pwned\x07"[..],
        b"\x1b]52",
        b"\x1bP",
        b"\x1b[?1049l",
        b"\x1b[?2004l",
        b"\x1b[?1000h",
        b"\xc2\x9b",
    ] {
        assert!(
            !raw.windows(sequence.len()).any(|w| w == sequence),
            "{}",
            String::from_utf8_lossy(sequence)
        );
    }
    tui.quit();
    for name in ["mute", "past", "evil"] {
        lab.docker(1, &["service", "rm", name]);
    }
}
