//! Tests logs on a real Swarm. Tasks print numbered lines so that the tests can detect lost,
//! duplicated and reordered lines.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use super::{
    lab::{Lab, wait},
    scenarios::open,
    tui::{LATER, SOON},
};

/// A shell script that prints `n=0`, `n=1`, … at about 100 lines per second.
pub const TALK: &str =
    "i=0; while true; do echo n=$i; i=$((i+1)); [ $((i % 10)) = 0 ] && sleep 0.1; done";

pub fn talkers(lab: &Lab, name: &str, replicas: u32, script: &str, more: &[&str]) {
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
    args.extend(more);
    args.extend(["lab/app:1.0", "sh", "-c", script]);
    lab.docker(1, &args);
}

/// Asserts that each task's line numbers are consecutive in a log file saved by skep. Returns the
/// number of lines and the number of tasks.
pub fn numbered(text: &str) -> (usize, usize) {
    let mut by_task: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for line in text.lines() {
        let mut words = line.split(' ').skip(1);
        let (Some(task), Some(n)) = (words.next(), words.next()) else { continue };
        if let Some(n) = n.strip_prefix("n=").and_then(|n| n.parse().ok()) {
            by_task.entry(task).or_default().push(n);
        }
    }
    for (task, numbers) in &by_task {
        let wanted: Vec<u64> = (numbers[0]..numbers[0] + numbers.len() as u64).collect();
        assert_eq!(*numbers, wanted, "{task}");
    }
    (by_task.values().map(Vec::len).sum(), by_task.len())
}

/// Runs `skep logs --follow --json` in the background and collects the line numbers by task.
struct Reader {
    child: Child,
    lines: Arc<Mutex<BTreeMap<String, Vec<u64>>>>,
}

impl Reader {
    fn start(lab: &Lab, node: u32, services: &[String]) -> Self {
        let mut child = Command::new(env!("CARGO_BIN_EXE_skep"))
            .env("XDG_STATE_HOME", crate::state_home())
            .env("XDG_CONFIG_HOME", crate::state_home())
            .args(["-H", &lab.endpoint(node), "logs", "--follow", "--json", "--tail", "all"])
            .args(services)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("failed to run skep");
        let lines: Arc<Mutex<BTreeMap<String, Vec<u64>>>> = Arc::default();
        let out = BufReader::new(child.stdout.take().expect("stdout should be piped"));
        let into = Arc::clone(&lines);
        std::thread::spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                let line: serde_json::Value = serde_json::from_str(&line).expect("JSON");
                let text = line["text"].as_str().unwrap_or("");
                let Some(n) = text.strip_prefix("n=").and_then(|n| n.parse().ok()) else {
                    continue;
                };
                let id = line["task_id"].as_str().unwrap_or("").to_owned();
                into.lock().unwrap().entry(id).or_default().push(n);
            }
        });
        Self { child, lines }
    }

    fn total(&self) -> usize {
        self.lines.lock().unwrap().values().map(Vec::len).sum()
    }

    fn tasks(&self) -> usize {
        self.lines.lock().unwrap().len()
    }

    /// Asserts that each task's lines are numbered 0, 1, 2, … and returns the total line count.
    fn check(&self) -> usize {
        let lines = self.lines.lock().unwrap();
        for (task, numbers) in lines.iter() {
            for (i, n) in numbers.iter().enumerate() {
                assert_eq!(*n, i as u64, "task {task}: line {i} of {} is n={n}", numbers.len());
            }
        }
        lines.values().map(Vec::len).sum()
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn none_lost(lab: &Lab) {
    talkers(lab, "talk", 6, TALK, &[]);
    lab.converged("talk", "6");
    let reader = Reader::start(lab, 1, &["talk".into()]);
    wait(LATER, "all tasks have logged", || reader.tasks() == 6);
    std::thread::sleep(Duration::from_secs(5));
    println!("        {} lines from 6 tasks, none lost or duplicated", reader.check());
    // Replace the tasks while following their logs.
    lab.docker(1, &["service", "update", "--detach", "--force", "talk"]);
    wait(LATER, "the new tasks have logged", || reader.tasks() == 12);
    std::thread::sleep(Duration::from_secs(3));
    println!("        {} lines after an update", reader.check());
    // Power-cycle a worker. Logs from the other nodes must continue.
    let before = reader.total();
    lab.crash(5);
    std::thread::sleep(Duration::from_secs(4));
    assert!(reader.total() > before, "logs from the other nodes should continue");
    lab.start(5);
    lab.converged("talk", "6");
    std::thread::sleep(Duration::from_secs(3));
    println!("        {} lines after a worker power cycle", reader.check());
    // Restart an engine while its logs are streaming.
    lab.restart_engine(4);
    lab.converged("talk", "6");
    std::thread::sleep(Duration::from_secs(3));
    println!("        {} lines after an engine restart", reader.check());
    // Power-cycle the connected manager.
    let before = reader.total();
    lab.crash(1);
    lab.start(1);
    let live = Instant::now();
    wait(LATER, "logs resume after the manager restarts", || reader.total() > before + 500);
    println!(
        "        logs resumed {:.1} s after the manager restarted",
        live.elapsed().as_secs_f64()
    );
    std::thread::sleep(Duration::from_secs(8));
    println!("        {} lines after a manager power cycle", reader.check());
    drop(reader);
    lab.docker(2, &["service", "rm", "talk"]);
}

pub fn many_and_fast(lab: &Lab) {
    let names: Vec<String> = (0..20).map(|i| format!("many{i:02}")).collect();
    for name in &names {
        talkers(lab, name, 3, TALK, &[]);
    }
    for name in &names {
        lab.converged(name, "3");
    }
    let reader = Reader::start(lab, 1, &names);
    wait(LATER, "all 60 tasks have logged", || reader.tasks() == 60);
    std::thread::sleep(Duration::from_secs(5));
    let lines = reader.check();
    println!("        {lines} lines from 60 tasks, none lost or duplicated");
    drop(reader);
    // Repeat in the TUI by marking all services and using :tee to save their logs.
    let file = std::env::temp_dir().join(format!("skep-tee-{}.log", std::process::id()));
    let mut tui = open(lab, 2);
    tui.on_service("many");
    for _ in &names {
        tui.keys(" ");
    }
    tui.shows(SOON, "20 marked");
    tui.keys("l");
    tui.shows(LATER, "60 tasks");
    tui.keys(&format!(":tee {}\r", file.display()));
    tui.shows(SOON, "writing to a file");
    std::thread::sleep(Duration::from_secs(8));
    let begun = Instant::now();
    tui.keys("?");
    tui.shows(SOON, "any other key closes");
    println!("        key latency while streaming: {} ms", begun.elapsed().as_millis());
    tui.keys("?");
    tui.quit();
    let text = std::fs::read_to_string(&file).expect("failed to read the saved log");
    let _ = std::fs::remove_file(&file);
    assert_eq!(numbered(&text).1, 60);
    println!(
        "        {} lines from 60 tasks in the TUI, none lost or duplicated",
        text.lines().count()
    );
    for name in &names {
        lab.docker(1, &["service", "rm", name]);
    }
    // Every line is received from a task that logs a burst at full speed.
    talkers(
        lab,
        "flood",
        1,
        "i=0; while [ $i -lt 200000 ]; do echo n=$i; i=$((i+1)); done; sleep 1000",
        &[],
    );
    lab.converged("flood", "1");
    let reader = Reader::start(lab, 1, &["flood".into()]);
    let begun = Instant::now();
    wait(LATER, "all lines are received", || reader.total() >= 200_000);
    println!("        200000 lines from one task in {:.1} s", begun.elapsed().as_secs_f64());
    assert_eq!(reader.check(), 200_000);
    drop(reader);
    // Compare the speed with Docker's, then check that skep exits quietly on a closed pipe.
    let time = |program: &str, args: &[&str]| {
        let begun = Instant::now();
        let done = Command::new(program)
            .env("DOCKER_HOST", lab.endpoint(1))
            .env("XDG_STATE_HOME", crate::state_home())
            .args(args)
            .stdout(Stdio::null())
            .status()
            .expect("failed to run the command");
        assert!(done.success());
        begun.elapsed()
    };
    let docker = time("docker", &["service", "logs", "flood"]);
    let skep = time(env!("CARGO_BIN_EXE_skep"), &["logs", "--tail", "all", "flood"]);
    println!(
        "        200000 lines: skep logs {} ms, docker service logs {} ms: {:.2}x",
        skep.as_millis(),
        docker.as_millis(),
        skep.as_secs_f64() / docker.as_secs_f64()
    );
    let out = Command::new("sh")
        .env("DOCKER_HOST", lab.endpoint(1))
        .args(["-c", &format!("{} logs --tail all flood | head -n 3", env!("CARGO_BIN_EXE_skep"))])
        .output()
        .expect("failed to run sh");
    let text = String::from_utf8_lossy(&out.stdout).into_owned();
    assert!(text.lines().count() == 3 && out.stderr.is_empty(), "{text}{:?}", out.stderr);
    lab.docker(1, &["service", "rm", "flood"]);
}

pub fn on_screen(lab: &Lab) {
    // This service repeatedly logs an error and exits.
    let script = "echo starting; sleep 1; echo 'level=error msg=\"no such table\"' >&2; exit 3";
    talkers(lab, "broken", 1, script, &[]);
    wait(LATER, "the service has failed twice", || {
        let list = lab.docker(1, &["service", "ps", "broken", "--format", "{{.CurrentState}}"]);
        list.lines().filter(|l| l.starts_with("Failed")).count() >= 2
    });
    let mut tui = open(lab, 2);
    tui.on_service("broken");
    tui.keys("l");
    // The log includes the output and exit codes of the failed tasks.
    tui.line(SOON, &["── .1 failed", "exit 3"]);
    tui.shows(SOON, "no such table");
    tui.keys("E");
    tui.line(SOON, &["›", "no such table"]);
    tui.keys("E");
    tui.line(SOON, &["›", "no such table"]);
    tui.keys("G");
    tui.keys("\x1b");
    tui.keys("\x1b");
    tui.keys("2/\r");
    lab.docker(1, &["service", "rm", "broken"]);
    // When a node goes down, its tasks are reported and logs from other nodes continue.
    talkers(lab, "spread", 4, TALK, &["--constraint", "node.role==worker"]);
    lab.converged("spread", "4");
    tui.on_service("spread");
    tui.keys("l");
    tui.shows(SOON, "n=");
    lab.crash(4);
    tui.shows(LATER, "cannot read spread.");
    let last = || tui.screen().lines().rfind(|l| l.contains("n=")).map(str::to_owned);
    let before = last();
    wait(LATER, "logs from the other node continue", || last() != before);
    lab.start(4);
    tui.quit();
    lab.docker(1, &["service", "rm", "spread"]);
    lab.converged("web", "3");
}

pub fn the_rest(lab: &Lab) {
    // A log driver that stores nothing is reported.
    talkers(lab, "mute", 1, "sleep 1000", &["--log-driver", "none"]);
    lab.converged("mute", "1");
    let mut tui = open(lab, 2);
    tui.on_service("mute");
    tui.keys("l");
    tui.line(SOON, &["cannot read mute.1", "'none' stores no logs"]);
    // Scrolling past the top loads older lines.
    talkers(
        lab,
        "past",
        1,
        "i=0; while [ $i -lt 3000 ]; do echo n=$i; i=$((i+1)); done; sleep 1000",
        &[],
    );
    lab.converged("past", "1");
    tui.on_service("past");
    tui.keys("l");
    tui.shows(SOON, "n=2999");
    tui.keys("g");
    tui.line(SOON, &["›", "n=2500"]);
    for _ in 0..6 {
        tui.keys("gk");
        std::thread::sleep(Duration::from_millis(700));
    }
    tui.keys("g");
    tui.until(SOON, "the cursor is on the first line", |s| {
        s.lines().any(|l| l.contains('›') && l.trim_end_matches(['│', ' ']).ends_with("n=0"))
    });
    // Container output must not change the terminal's state.
    let evil = concat!(
        r"printf '\033[2J\033[Hx\n\033]0;pwned\007\n\033]52;c;aGk=\033\\\n\033P1$r0m\033\\\n\033[?1049l\n\033[?2004l\n",
        r"\033[?1000h\n\033[?25h\n\302\2332J\n\342\200\256drow\n\000\001\010\377\376\n\033[41;1mred\n'; ",
        r"head -c 3000000 /dev/zero | busybox tr '\0' 'x'; echo; echo the end; sleep 1000"
    );
    talkers(lab, "evil", 1, evil, &[]);
    lab.converged("evil", "1");
    let before = (tui.modes(), tui.raw().len());
    tui.on_service("evil");
    tui.keys("l");
    tui.shows(SOON, "the end");
    tui.keys("WWgG");
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(tui.modes(), before.0);
    let raw = tui.raw()[before.1..].to_vec();
    for bad in [
        &b"pwned\x07"[..],
        b"\x1b]52",
        b"\x1bP",
        b"\x1b[?1049l",
        b"\x1b[?2004l",
        b"\x1b[?1000h",
        b"\xc2\x9b",
    ] {
        assert!(!raw.windows(bad.len()).any(|w| w == bad), "{}", String::from_utf8_lossy(bad));
    }
    tui.quit();
    for name in ["mute", "past", "evil"] {
        lab.docker(1, &["service", "rm", name]);
    }
}
