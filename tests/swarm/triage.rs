//! Breaks the Swarm in every way that the lab allows and checks skep's diagnosis. Also checks that
//! routine changes to a healthy Swarm raise no alarms.

use std::time::Duration;

use serde_json::Value;

use super::{
    lab::{Lab, MONITOR_UNTIL_FAILURE, UPDATE_STATE, open_tui},
    nodes::wait_for_managers,
    support::{poll, state_home, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// The maximum time between breaking the Swarm and seeing the finding.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(75);

/// Shortens the triage thresholds for tests.
const CONFIG: &str = "[triage]\nstarting = \"4s\"\nstuck = \"4s\"\n";

fn config() -> String {
    let path = state_home().join("triage.toml");
    std::fs::write(&path, CONFIG).expect("failed to write the config");
    path.to_string_lossy().into_owned()
}

/// Runs skep against `node`, with the shorter thresholds of [`CONFIG`].
pub fn run_with_short_thresholds(lab: &Lab, node: u32, args: &[&str]) -> (i32, String) {
    lab.skep(node, &[&["--config", &config()], args].concat())
}

/// Returns the problems from `skep check --json`, most severe first.
pub fn problems(lab: &Lab, node: u32) -> Vec<Value> {
    let (_, text) = run_with_short_thresholds(lab, node, &["check", "--json"]);
    let json: Value = serde_json::from_str(&text).unwrap_or_default();
    json["problems"].as_array().cloned().unwrap_or_default()
}

pub fn above_advice(problems: &[Value]) -> Vec<&Value> {
    problems.iter().filter(|p| p["severity"] != "advice").collect()
}

/// Waits until skep reports nothing more severe than advice.
pub fn wait_until_healthy(lab: &Lab) {
    poll(LONG_TIMEOUT, || match run_with_short_thresholds(lab, 1, &["check"]) {
        (0, _) => Ok(()),
        (_, text) => Err(format!("for a healthy Swarm:\n{text}")),
    });
}

/// Waits until the most severe problem matches. An empty `object` or `cause` matches any value.
pub fn wait_for_top_problem(
    lab: &Lab,
    object: &str,
    rules: &[&str],
    cause: &str,
    expected_message: &str,
) {
    let is_expected = |top: &Value| {
        let field_matches = |key: &str, expected: &str| expected.is_empty() || top[key] == expected;
        field_matches("object", object)
            && rules.iter().any(|rule| top["rule"] == *rule)
            && field_matches("cause", cause)
            && top["message"].as_str().is_some_and(|message| message.contains(expected_message))
    };
    poll(DETECTION_TIMEOUT, || {
        let current = problems(lab, 1);
        current.first().is_some_and(is_expected).then_some(()).ok_or_else(|| {
            let top = &current[..current.len().min(3)];
            format!(
                "for {rules:?} on {object} with cause {cause} and {expected_message:?}: {top:#?}"
            )
        })
    });
}

pub fn create(lab: &Lab, name: &str, extra_args: &[&str]) {
    let mut args = vec!["service", "create", "--detach", "--no-resolve-image", "--name", name];
    args.extend(["--stop-grace-period", "1s", "--restart-delay", "1s"]);
    // Jobs don't accept update settings.
    if !extra_args.contains(&"replicated-job") {
        args.extend(["--update-monitor", "2s"]);
    }
    args.extend(extra_args);
    lab.docker(1, &args);
}

pub fn remove(lab: &Lab, name: &str) {
    lab.docker(1, &["service", "rm", name]);
}

/// The arguments that create a broken service, and the top problem that skep must report for it.
struct BrokenService {
    args: &'static [&'static str],
    rules: &'static [&'static str],
    cause: &'static str,
    expected_message: &'static str,
}

const DOWN: &[&str] = &["service-down"];
const BELOW_DESIRED: &[&str] = &["service-below"];

const fn broken(
    args: &'static [&'static str],
    rules: &'static [&'static str],
    cause: &'static str,
    expected_message: &'static str,
) -> BrokenService {
    BrokenService { args, rules, cause, expected_message }
}

const SLEEP: [&str; 3] = ["lab/app:1.0", "sleep", "100000"];
const MEMORY_HOG: &str = "a=$(yes | head -c 200000000); sleep 100";

const BROKEN_SERVICES: &[(&str, BrokenService)] = &[
    ("bad-image", broken(&["no/such:1"], DOWN, "image-missing", "image no/such:1 not found")),
    ("exit", broken(&["lab/app:1.0", "sh", "-c", "exit 3"], DOWN, "exit-code", "exit 3")),
    (
        "to-background",
        broken(
            &["lab/app:1.0", "sh", "-c", "sleep 100 & exit 0"],
            DOWN,
            "exit-zero",
            "exits with code 0 and restarts",
        ),
    ),
    (
        "oom",
        broken(
            &["--limit-memory", "8m", "lab/app:1.0", "sh", "-c", MEMORY_HOG],
            DOWN,
            "oom-killed",
            "at its memory limit of 8 MiB",
        ),
    ),
    (
        "killed",
        broken(
            &["lab/app:1.0", "sh", "-c", "exit 137"],
            DOWN,
            "killed",
            "with no memory limit set",
        ),
    ),
    (
        "terminated",
        broken(&["lab/app:1.0", "sh", "-c", "exit 143"], DOWN, "terminated", "exit 143"),
    ),
    (
        "unhealthy",
        broken(
            &[
                "--health-cmd",
                "false",
                "--health-interval",
                "1s",
                "--health-retries",
                "1",
                SLEEP[0],
                SLEEP[1],
                SLEEP[2],
            ],
            DOWN,
            "unhealthy",
            "its health check failed",
        ),
    ),
    (
        "no-command",
        broken(&["lab/app:1.0", "/no/such/cmd"], DOWN, "command-failed", "/no/such/cmd not found"),
    ),
    (
        "exit-126",
        broken(
            &["lab/app:1.0", "sh", "-c", "sh -c /etc"],
            DOWN,
            "command-failed",
            "can't be executed (exit 126)",
        ),
    ),
    (
        "no-user",
        broken(
            &["--user", "nosuchuser", SLEEP[0], SLEEP[1], SLEEP[2]],
            DOWN,
            "start-failed",
            "unable to find user nosuchuser",
        ),
    ),
    (
        "mars",
        broken(
            &["--constraint", "node.labels.zone==mars", SLEEP[0], SLEEP[1], SLEEP[2]],
            DOWN,
            "no-node-constraint",
            "no node meets node.labels.zone==mars",
        ),
    ),
    (
        "huge",
        broken(
            &["--reserve-memory", "999g", SLEEP[0], SLEEP[1], SLEEP[2]],
            DOWN,
            "no-node-resources",
            "no node has 999 GiB of memory to reserve",
        ),
    ),
    (
        "host-port",
        broken(
            &[
                "--replicas",
                "7",
                "--publish",
                "mode=host,published=8088,target=80",
                SLEEP[0],
                SLEEP[1],
                SLEEP[2],
            ],
            BELOW_DESIRED,
            "no-node-port",
            "host port 8088 is in use by its own tasks",
        ),
    ),
    (
        "max-per-node",
        broken(
            &["--replicas", "7", "--replicas-max-per-node", "1", SLEEP[0], SLEEP[1], SLEEP[2]],
            BELOW_DESIRED,
            "no-node-max",
            "limit of 1 per node on 5 nodes allows 5 of 7 replicas",
        ),
    ),
    (
        "no-path",
        broken(
            &["--mount", "type=bind,source=/no/such/path,target=/d", SLEEP[0], SLEEP[1], SLEEP[2]],
            DOWN,
            "bind-missing",
            "/no/such/path does not exist",
        ),
    ),
    (
        "no-driver",
        broken(
            &["--log-driver", "nosuchdriver", SLEEP[0], SLEEP[1], SLEEP[2]],
            DOWN,
            "no-node-plugin",
            "no node has log driver nosuchdriver",
        ),
    ),
    (
        "full-network",
        broken(
            &["--replicas", "12", "--network", "tiny", SLEEP[0], SLEEP[1], SLEEP[2]],
            &["service-down", "service-below"],
            "address-exhaustion",
            "network tiny is out of addresses",
        ),
    ),
    (
        "job",
        broken(
            &["--mode", "replicated-job", "--replicas", "2", "lab/app:1.0", "sh", "-c", "exit 5"],
            &["job-failed"],
            "exit-code",
            "exit 5",
        ),
    ),
    (
        "gives-up",
        broken(
            &["--restart-condition", "none", "lab/app:1.0", "sh", "-c", "exit 1"],
            DOWN,
            "attempts-used-up",
            "not restarted because its restart policy is none",
        ),
    ),
    (
        "attempts",
        broken(
            &["--restart-max-attempts", "2", "lab/app:1.0", "sh", "-c", "exit 1"],
            DOWN,
            "attempts-used-up",
            "all 2 restart attempts are used up",
        ),
    ),
    (
        "slow-start",
        broken(
            &[
                "--health-cmd",
                "sleep 100",
                "--health-interval",
                "1s",
                "--health-timeout",
                "60s",
                "--health-retries",
                "1",
                SLEEP[0],
                SLEEP[1],
                SLEEP[2],
            ],
            DOWN,
            "stuck-starting",
            "in starting",
        ),
    ),
    (
        "loop",
        broken(
            &["lab/app:1.0", "sh", "-c", "sleep 4; exit 9"],
            DOWN,
            "exit-code",
            "is crash-looping (1/1 running): exit 9",
        ),
    ),
    (
        "one-node",
        broken(
            &[
                "--mode",
                "global",
                "--hostname",
                "{{.Node.Hostname}}",
                "lab/app:1.0",
                "sh",
                "-c",
                "[ $(hostname) = node5 ] && exit 9; sleep 100000",
            ],
            &["global-missing"],
            "exit-code",
            "one-node is missing on node5",
        ),
    ),
];

/// Creates the broken services one at a time, so that each is the subject of the top problem.
pub fn diagnoses_broken_services(lab: &Lab) {
    lab.docker(1, &["network", "create", "-d", "overlay", "--subnet", "10.99.0.0/29", "tiny"]);
    wait_until_healthy(lab);
    let retrying_node = lab.node_that_retries_pulls();
    for (name, broken) in BROKEN_SERVICES {
        let started_at = std::time::Instant::now();
        let (cause, expected_message) = match &retrying_node {
            // The lab can't reach any registry, and this engine version reports that as the cause.
            Some(node) if broken.cause == "image-missing" => {
                let constraint = format!("node.hostname=={node}");
                create(lab, name, &[&["--constraint", &constraint], broken.args].concat());
                ("registry-unreachable", "can't reach the registry")
            }
            _ => {
                create(lab, name, broken.args);
                (broken.cause, broken.expected_message)
            }
        };
        wait_for_top_problem(lab, name, broken.rules, cause, expected_message);
        println!("        {name}: {cause} after {:.1} s", started_at.elapsed().as_secs_f64());
        remove(lab, name);
    }
    wait(LONG_TIMEOUT, "the network can be removed", || {
        lab.try_docker(1, &["network", "rm", "tiny"]).status.success()
    });
    wait_until_healthy(lab);
    // Check the monitoring exit codes, and filtering by rule.
    let (code, text) = run_with_short_thresholds(lab, 1, &["check"]);
    assert!(code == 0 && text.starts_with("SWARM OK: 5 nodes"), "{code} {text}");
    assert_eq!(run_with_short_thresholds(lab, 1, &["check", "--only", "no-such-rule"]).0, 64);
    create(lab, "mars", &["--constraint", "node.labels.zone==mars", "lab/app:1.0", "sleep", "9"]);
    wait_for_top_problem(lab, "mars", DOWN, "no-node-constraint", "");
    let (code, text) = run_with_short_thresholds(lab, 1, &["check"]);
    assert!(code == 2 && text.starts_with("SWARM CRITICAL: mars 0/1"), "{code} {text}");
    assert_eq!(run_with_short_thresholds(lab, 1, &["check", "--ignore", "service-down"]).0, 0);
    assert_eq!(run_with_short_thresholds(lab, 1, &["check", "--only", "node-down"]).0, 0);
    assert_eq!(run_with_short_thresholds(lab, 1, &["check", "--only", "no-node-constraint"]).0, 2);
    remove(lab, "mars");
}

/// Fails an update under each of the engine's failure actions.
pub fn diagnoses_failed_updates(lab: &Lab) {
    let update = |name: &str, extra_args: &[&str]| {
        let mut args = vec!["service", "update", "--detach", "--no-resolve-image"];
        args.extend(extra_args);
        args.push(name);
        lab.docker(1, &args);
    };
    let service = |name: &str, extra_args: &[&str]| lab.service(name, 2, extra_args);
    service("pausing", &[MONITOR_UNTIL_FAILURE]);
    update("pausing", &["--args", "sh -c 'exit 3'"]);
    wait_for_top_problem(lab, "pausing", &["update-paused"], "exit-code", "running): exit 3");
    let current = problems(lab, 1);
    assert_eq!(current[0]["before"]["change"], "command changed", "{:#}", current[0]);
    remove(lab, "pausing");

    service("undoing", &["--update-failure-action", "rollback", MONITOR_UNTIL_FAILURE]);
    // An engine that retries the pull forever never rolls back, so use a failing command there.
    let (bad, cause) = match lab.node_that_retries_pulls() {
        Some(_) => (["--args", "sh -c 'exit 5'"], "exit-code"),
        None => (["--image", "no/such:2"], "image-missing"),
    };
    update("undoing", &bad);
    wait_for_top_problem(lab, "undoing", &["update-rolled-back"], cause, "update rolled back");
    remove(lab, "undoing");

    service("going-on", &["--update-failure-action", "continue", "--update-parallelism", "0"]);
    update("going-on", &["--args", "sh -c 'exit 4'"]);
    wait_for_top_problem(
        lab,
        "going-on",
        &["update-endless"],
        "exit-code",
        "all new tasks are failing",
    );
    remove(lab, "going-on");

    // The previous spec now fails too. The engine sometimes misses that and completes the rollback
    // instead of pausing it, so retry.
    for _ in 0..3 {
        let final_state = run_failing_rollback(lab, &update);
        if final_state == "rollback_paused" {
            wait_for_top_problem(
                lab,
                "doomed",
                &["rollback-paused"],
                "exit-code",
                "rollback is paused",
            );
            remove(lab, "doomed");
            wait_until_healthy(lab);
            return;
        }
        println!("        the engine reported {final_state}; retrying");
        remove(lab, "doomed");
        wait_until_healthy(lab);
    }
    panic!("no rollback was paused");
}

/// Makes both an update and its rollback fail, and returns the final update state. The failure is
/// triggered by a file in a directory that all nodes share.
fn run_failing_rollback(lab: &Lab, update: &impl Fn(&str, &[&str])) -> String {
    let flag = lab.path("flag");
    let _ = std::fs::remove_dir_all(&flag);
    std::fs::create_dir_all(&flag).expect("failed to create the flag directory");
    let mount = format!("type=bind,source={},target=/flag", flag.display());
    let script = "test -e /flag/broken && exit 6; : > /flag/$HOSTNAME; sleep 100000";
    create(
        lab,
        "doomed",
        &[
            "--replicas",
            "2",
            "--update-failure-action",
            "rollback",
            "--rollback-failure-action",
            "pause",
            MONITOR_UNTIL_FAILURE,
            "--rollback-monitor=20s",
            "--mount",
            &mount,
            "lab/app:1.0",
            "sh",
            "-c",
            script,
        ],
    );
    lab.wait_for_replicas("doomed", "2");
    wait(SHORT_TIMEOUT, "both tasks have checked the flag", || {
        flag.read_dir().is_ok_and(|dir| dir.count() == 2)
    });
    std::fs::write(flag.join("broken"), "").expect("failed to write the flag");
    update("doomed", &["--args", "sh -c 'exit 7'"]);
    let started_at = std::time::Instant::now();
    loop {
        let state = lab.inspect("doomed", UPDATE_STATE);
        let has_ended = ["rollback_paused", "rollback_completed"].contains(&&*state);
        if has_ended || started_at.elapsed() > LONG_TIMEOUT {
            return state;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Partitions, drains and crashes nodes, and checks the predicted and reported impact on services.
pub fn diagnoses_lost_nodes(lab: &Lab) {
    create(
        lab,
        "pinned",
        &["--constraint", "node.hostname==node5", "lab/app:1.0", "sleep", "100000"],
    );
    lab.wait_for_replicas("pinned", "1");
    create(lab, "agent", &["--mode", "global", "lab/app:1.0", "sleep", "100000"]);
    wait_until_healthy(lab);

    let mut tui = open_tui(lab, 1);
    tui.keys("3/node5\rb");
    tui.wait_for_text(SHORT_TIMEOUT, "What if node5 fails?");
    tui.wait_for_text(SHORT_TIMEOUT, "pinned goes down: no other node can run it");
    tui.keys("\x1b");
    lab.run(&["cut", "5"]);
    wait_for_top_problem(lab, "node5", &["node-down"], "", "pinned is down");
    let current = problems(lab, 1);
    assert_eq!(
        above_advice(&current).iter().filter(|p| p["folded_into"].is_null()).count(),
        1,
        "{current:#?}"
    );
    let folded = current.iter().find(|p| p["object"] == "pinned" && p["rule"] == "service-down");
    assert_eq!(
        folded.expect("the service should be reported too")["folded_into"]["object"],
        "node5"
    );
    tui.keys("7");
    tui.wait_for_line(SHORT_TIMEOUT, &["critical", "node5 is down", "pinned is down"]);
    tui.wait_for_text(SHORT_TIMEOUT, "related");
    // An acknowledgment survives a restart and can be removed.
    tui.keys("a\r");
    tui.wait_for_line(SHORT_TIMEOUT, &["– acked", "node5 is down"]);
    tui.quit();
    let mut tui = open_tui(lab, 1);
    tui.keys("7");
    tui.wait_for_line(SHORT_TIMEOUT, &["– acked", "node5 is down"]);
    tui.keys("a");
    tui.wait_for_line(SHORT_TIMEOUT, &["✗ critical", "node5 is down"]);
    lab.run(&["heal", "5"]);
    tui.wait_for_line(LONG_TIMEOUT, &["✓ resolved", "node5 is down"]);
    wait_until_healthy(lab);

    // After a drain, the pinned service has no eligible node.
    lab.docker(1, &["node", "update", "--availability", "drain", "node5"]);
    wait_for_top_problem(
        lab,
        "pinned",
        DOWN,
        "no-node-available",
        "only node5 meets node.hostname==node5, but it is unavailable (drained)",
    );
    lab.docker(1, &["node", "update", "--availability", "pause", "node5"]);
    wait(LONG_TIMEOUT, "the paused node is reported", || {
        problems(lab, 1).iter().any(|p| p["rule"] == "node-paused" && p["object"] == "node5")
    });
    lab.docker(1, &["node", "update", "--availability", "active", "node5"]);
    wait_until_healthy(lab);

    // Losing a manager also puts the quorum at risk.
    lab.crash(3);
    wait_for_top_problem(
        lab,
        "node3",
        &["node-down"],
        "",
        "quorum at risk: can't lose another manager",
    );
    let rules: Vec<Value> = problems(lab, 1).iter().map(|p| p["rule"].clone()).collect();
    assert!(rules.contains(&"quorum-risk".into()) && rules.contains(&"manager-unreachable".into()));
    lab.start(3);
    wait_for_managers(lab);
    wait_until_healthy(lab);
    let advice: Vec<Value> = problems(lab, 1).iter().map(|p| p["rule"].clone()).collect();
    let mut versions: Vec<String> = lab.versions().into_iter().map(|(_, v)| v).collect();
    versions.dedup();
    let skew = (versions.len() > 1).then_some("engine-skew");
    for rule in skew.into_iter().chain(["pinned", "no-limits"]) {
        assert!(advice.contains(&rule.into()), "{rule} is not among {advice:?}");
    }
    remove(lab, "pinned");
    remove(lab, "agent");
    tui.quit();
}

/// Watches the screen until `settle_secs` seconds after `is_finished` returns true. Returns a
/// description of the first alarm, if any appears.
fn alarm_during(
    tui: &Tui,
    activity: &str,
    settle_secs: u64,
    mut is_finished: impl FnMut() -> bool,
) -> Option<String> {
    let started_at = std::time::Instant::now();
    let mut finished_at = None;
    loop {
        if finished_at.is_none() && is_finished() {
            finished_at = Some(std::time::Instant::now());
        }
        let screen = tui.screen();
        if ["✗ critical", "! warning", "✓ resolved"].iter().any(|a| screen.contains(*a)) {
            return Some(format!("unexpected alarm during {activity}\n{screen}"));
        }
        if finished_at.is_some_and(|at| at.elapsed().as_secs() >= settle_secs) {
            return None;
        }
        assert!(
            started_at.elapsed() < LONG_TIMEOUT * 3,
            "timed out waiting for {activity} to finish\n{screen}"
        );
        std::thread::sleep(Duration::from_millis(60));
    }
}

fn assert_no_alarm_during(
    tui: &Tui,
    activity: &str,
    settle_secs: u64,
    is_finished: impl FnMut() -> bool,
) {
    if let Some(alarm) = alarm_during(tui, activity, settle_secs, is_finished) {
        panic!("{alarm}");
    }
}

/// Routine changes to a healthy Swarm produce nothing more severe than advice.
pub fn routine_changes_raise_no_alarms(lab: &Lab) {
    lab.service("calm", 3, &[]);
    wait_until_healthy(lab);
    let mut tui = open_tui(lab, 1);
    tui.keys("7");
    tui.wait_for_text(SHORT_TIMEOUT, "advice)");
    assert_no_alarm_during(&tui, "idling", 5, || true);

    lab.docker(
        1,
        &["service", "update", "-d", "--no-resolve-image", "--image", "lab/app:1.1", "calm"],
    );
    let completed = || lab.inspect("calm", UPDATE_STATE) == "completed";
    assert_no_alarm_during(&tui, "a rolling update", 3, completed);

    lab.docker(1, &["service", "scale", "-d", "calm=8"]);
    let all_running = || {
        let args = ["service", "ls", "--filter", "name=calm", "--format", "{{.Replicas}}"];
        lab.docker(1, &args) == "8/8"
    };
    assert_no_alarm_during(&tui, "a scale-up", 5, all_running);

    lab.docker(1, &["service", "scale", "-d", "calm=2"]);
    assert_no_alarm_during(&tui, "a scale-down", 3, || true);

    remove(lab, "calm");
    assert_no_alarm_during(&tui, "a removal", 5, || true);
    tui.quit();

    // During a role change, an engine can lose the leader for longer than the heartbeat timeout,
    // especially on a busy machine. The alarm is then correct, which Docker's events confirm.
    let started_at = lab.now(1);
    if let Some(alarm) = demote_and_promote_leader(lab) {
        wait_for_managers(lab);
        let lost = lab.nodes_lost_since(&started_at);
        assert!(lost.iter().any(|node| alarm.contains(&format!("{node} is down"))), "{alarm}");
        println!("        the Swarm really lost {}", lost.join(", "));
    }
}

/// Demotes the leader, node1, and promotes it again, which should not affect its health. Returns
/// the first alarm, if any appears.
fn demote_and_promote_leader(lab: &Lab) -> Option<String> {
    let mut tui = open_tui(lab, 2);
    tui.keys("7");
    tui.wait_for_text(SHORT_TIMEOUT, "advice)");
    lab.docker(2, &["node", "demote", "node1"]);
    let changed = || !matches!(leader(lab, 2).as_deref(), None | Some("node1"));
    let mut alarm = alarm_during(&tui, "a leader change", 5, changed);
    let managers = || {
        let list = lab.docker(2, &["node", "ls", "--format", "{{.ManagerStatus}}"]);
        list.lines().filter(|l| *l == "Leader" || *l == "Reachable").count()
    };
    alarm = alarm.or_else(|| alarm_during(&tui, "a demotion", 3, || managers() == 2));
    wait(LONG_TIMEOUT, "the node is promoted", || {
        lab.try_docker(2, &["node", "promote", "node1"]).status.success()
    });
    alarm = alarm.or_else(|| alarm_during(&tui, "a promotion", 5, || managers() == 3));
    if alarm.is_none() {
        tui.keys("5");
        tui.wait_for_line(SHORT_TIMEOUT, &["became the leader"]);
    }
    tui.quit();
    alarm
}

fn leader(lab: &Lab, via_node: u32) -> Option<String> {
    // The command fails while there is no leader.
    let format = "{{.Hostname}} {{.ManagerStatus}}";
    let list = lab.try_docker(via_node, &["node", "ls", "--format", format]).stdout;
    let list = String::from_utf8_lossy(&list);
    list.lines().find_map(|l| l.strip_suffix(" Leader").map(str::to_owned))
}

/// Checks the timeline, its links from changes to failures, its persistence, and the report.
pub fn records_timeline(lab: &Lab) {
    lab.service("story", 2, &["--env", "DB_PASSWORD=hunter2", MONITOR_UNTIL_FAILURE]);
    wait_until_healthy(lab);
    let mut tui = open_tui(lab, 1);
    // Filter for the image change so that task events don't scroll it away.
    tui.keys("5/image\r");
    lab.docker(
        1,
        &[
            "service",
            "update",
            "-d",
            "--no-resolve-image",
            "--image",
            "lab/app:1.1",
            "--env-add",
            "DB_PASSWORD=hunter3",
            "--args",
            "sh -c 'echo cannot reach db; exit 3'",
            "story",
        ],
    );
    tui.wait_for_line(
        LONG_TIMEOUT,
        &["story", "image 1.0 → 1.1", "env DB_PASSWORD changed (masked)"],
    );
    tui.wait_for_line(LONG_TIMEOUT, &["story", "image 1.0 → 1.1", "⇒"]);
    tui.wait_for_text(SHORT_TIMEOUT, "failures in the last ");
    tui.keys("\x1b");
    tui.keys("V");
    tui.wait_for_text(SHORT_TIMEOUT, "· changes only");
    tui.keys("V");
    tui.wait_for_text(SHORT_TIMEOUT, "· failures only");
    tui.wait_until(SHORT_TIMEOUT, "successful tasks are hidden", |s| !s.contains("running on"));
    tui.keys("\x1b");
    tui.keys(">>>>");
    tui.wait_for_text(SHORT_TIMEOUT, "last 10m");
    tui.keys("\x1b");
    tui.keys("7");
    tui.wait_for_line(LONG_TIMEOUT, &["story", "update is paused", "exit 3"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["changed", "image lab/app:1.0 → lab/app:1.1"]);
    tui.wait_for_line(LONG_TIMEOUT, &["cannot reach db"]);
    // `l` opens the end of the failed task's log.
    tui.keys("l");
    tui.wait_for_text(SHORT_TIMEOUT, "cannot reach db");
    tui.quit();

    // Node events survive a restart of skep, although they can't be rebuilt from any engine list.
    lab.docker(1, &["node", "update", "--label-add", "seen=1", "node4"]);
    let mut tui = open_tui(lab, 1);
    lab.docker(1, &["node", "update", "--availability", "pause", "node4"]);
    tui.keys("5");
    tui.wait_for_line(LONG_TIMEOUT, &["node4", "availability active → pause"]);
    lab.docker(1, &["node", "update", "--availability", "active", "node4"]);
    tui.wait_for_line(LONG_TIMEOUT, &["node4", "availability pause → active"]);
    tui.quit();
    let mut tui = open_tui(lab, 2);
    tui.keys("5/node4\r");
    tui.wait_for_line(SHORT_TIMEOUT, &["node4", "availability active → pause"]);
    tui.quit();

    let (code, text) = run_with_short_thresholds(lab, 1, &["report", "--since", "10m"]);
    assert_eq!(code, 0);
    let engine = format!("engine {}", lab.versions()[2].1);
    let title = format!("# Incident report: {}", lab.endpoint(1));
    for expected_message in [
        &*title,
        "### critical: story",
        "rule `update-paused`, cause `exit-code`",
        "exit 3",
        "image lab/app:1.0 → lab/app:1.1",
        "availability active → pause",
        &engine,
    ] {
        assert!(
            text.contains(expected_message),
            "the report should contain {expected_message:?}:\n{text}"
        );
    }
    assert!(!text.contains("hunter"), "a secret leaked into the report");
    let dir = state_home().join("skep/timeline");
    assert!(
        std::fs::read_dir(dir).expect("failed to read the timeline directory").next().is_some()
    );
}
