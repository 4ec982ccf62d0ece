//! The list of scenarios, and the basic ones. Order matters because all scenarios share one Swarm.

use std::{process::Command, time::Duration};

use super::{
    calm, causes, containers, differential, drain_restarts, hostile,
    lab::{Lab, wait},
    logs, node_reach, nodes, notation, objects, plans, production, proxy, quorum, reach, rollouts,
    sent, shell, stacks, triage,
    tui::{LATER, SOON, Tui},
    versions, writes,
};

type Scenario = fn(&Lab);

pub const ALL: &[(&str, Scenario)] = &[
    ("cluster: shows nodes and services on all three engine versions", sees_everything),
    ("quorum: reports the stale entries of a node that rejoined", quorum::joined_again),
    ("endpoints: each kind of failure has its own message", endpoints),
    ("cluster: external changes appear within a second", change_from_outside),
    ("service: scales 3 → 5 → 0 → 2, and requires the name for 0", writes::scales),
    ("service: updates an image and follows the rollout", writes::updates_image),
    ("service: explains a missing image and rolls back", writes::bad_image),
    ("service: forces an update", writes::forces),
    ("service: edits a spec and reports the line of an error", writes::edits_spec),
    ("service: updates every field in a single edit", writes::edits_every_field),
    ("service: a conflict shows a new plan and writes nothing", writes::conflict),
    (
        "service: follows jobs and global services, and rejects unsupported scaling",
        writes::other_modes,
    ),
    ("service: scales all marked services", writes::marked_set),
    ("service: removes a service and then its unused secret", writes::removes),
    ("plans: apply only to the selected service, after confirmation", plans::meant),
    ("plans: a blocked start-first update is predicted and reported", plans::start_first),
    ("plans: failures after an accepted change are reported", plans::stay_true),
    ("rollouts: a canary is promoted, or rolled back manually or automatically", rollouts::careful),
    ("rollouts: a stack canary handles one failing service", rollouts::careful_stack),
    ("stacks: the Compose corpus deploys as it does with Docker", stacks::as_docker_deploys),
    ("stacks: ports move between services in one deploy", sent::ports_change_hands),
    ("stacks: a name conflict blocks the deploy until it is resolved", sent::foreign_names),
    ("stacks: stored specs match the fixtures", notation::as_measured),
    ("stacks: a deploy writes only the objects that changed", stacks::only_differences),
    ("differential: generated plans match the engine", differential::plans_match_the_engine),
    ("stacks: a deploy can be completed after the leader is lost", stacks::leader_lost),
    ("versions: rolls back to a spec that the engine no longer has", versions::goes_back),
    ("versions: rolls back a stack to an earlier deploy", versions::stack_goes_back),
    ("versions: detects drift since a deploy by skep or Docker", versions::drifts),
    ("stacks: a crash-looping service never converges", versions::crash_loop),
    ("stacks: deploys, rolls back and removes from the TUI", stacks::on_the_screen),
    ("read-only mode rejects all changes", read_only),
    ("escape sequences in labels and logs are sanitized", hostile_text),
    ("a malicious worker hostname is sanitized", hostile::hostname),
    ("tasks larger than 100 KiB are decoded", large_tasks),
    ("terminal: handles sizes down to 1x1", any_size),
    ("terminal: is restored on signals and on suspend", signals),
    ("shell: size, keys, paste and exit code work on each engine", shell::on_each_engine),
    (
        "shell: exec supports pipes and reports read-only, paused and ambiguous cases",
        shell::in_pipes,
    ),
    ("shell: no process is left behind, even if skep is killed", shell::none_left),
    ("shell: reaches another node over SSH and handles network loss", shell::across),
    ("shell: the TUI releases and restores the terminal", shell::on_the_screen),
    ("shell: starts a debug container if the image has no shell", shell::beside),
    // This must run before any scenario updates the nodes. An exit code of 137 around the time of a
    // node update is attributed to an engine restart.
    ("causes: reports the correct cause when several are plausible", causes::told_right),
    ("triage: ranks each broken service first and names the cause", triage::broken_services),
    ("triage: diagnoses failed updates", triage::failing_updates),
    ("triage: routine changes to a healthy Swarm raise no alarms", triage::healthy),
    ("calm: completed and periodic services are not reported", calm::done),
    ("calm: a slow start is not reported while its health check is pending", calm::slow_starts),
    ("production: routine operations raise no alarms", production::briefly),
    ("triage: the timeline is recorded and survives a restart", triage::time_line),
    ("triage: reports the impact of lost, partitioned and drained nodes", triage::lost_nodes),
    ("objects: every kind matches docker inspect", objects::as_docker_says),
    ("objects: cannot be removed while in use", objects::in_use),
    ("objects: a full network is reported with an exact count", objects::full_network),
    ("objects: external changes appear within a second", objects::seen_within_a_second),
    ("nodes: drain, label, promote, demote and remove apply as planned", nodes::nodes),
    (
        "drain: the restart policy decides whether a task is replaced",
        drain_restarts::restart_policy_decides_replacement,
    ),
    ("nodes: reports the loss and recovery of a node", nodes::node_lost),
    ("nodes: reconnects after the connected manager restarts", nodes::manager_lost),
    ("nodes: an interrupted write is verified and never resent", nodes::write_in_flight),
    ("endpoints: dead endpoints are skipped without delay", quorum::dead_endpoints),
    ("quorum: a loss is reported everywhere until quorum is restored", quorum::lost),
    ("quorum: recovers after --force-new-cluster", quorum::made_anew),
    ("ssh: connects by key, jump host, forwarding or dial-stdio, and cleans up", reach::by_ssh),
    ("ssh: prompts for host keys and passphrases before the TUI starts", reach::asked_before),
    ("ssh: reports a lost connection and reconnects with one login", reach::cut_link),
    ("endpoints: reports workers, invalid contexts and invalid endpoints", reach::bad_input),
    ("proxy: denied requests are reported and do not affect others", proxy::refusals),
    ("proxy: an idle event stream is reopened silently", proxy::on_screen),
    ("TLS: verifies connections and explains each kind of failure", reach::tls),
    ("contexts: uses contexts from docker context create", reach::contexts),
    ("failover: follows an update after the connected manager is lost", reach::failover),
    ("failover: ignores a partitioned leader", reach::leader_cut_off),
    ("failover: reports the correct outcome of interrupted writes", reach::in_flight),
    ("clusters: an outage in one does not affect another", reach::two_clusters),
    (
        "node access: reaches the correct engine directly, via a manager or by dial-stdio",
        node_reach::by_command,
    ),
    (
        "node access: the node page recovers from outages, and nothing is left behind",
        node_reach::on_screen,
    ),
    ("node access: confirms OOM kills and shows health check output", node_reach::causes),
    (
        "node access: lists containers and logs, and marks non-Swarm containers",
        containers::of_a_node,
    ),
    ("ssh: measures the overhead", reach::figures),
    ("logs: shows failed tasks, jumps to errors and names lost nodes", logs::on_screen),
    ("logs: no lines are lost or duplicated across updates and outages", logs::none_lost),
    ("logs: handles 60 tasks at once, and one task at full speed", logs::many_and_fast),
    ("logs: handles unreadable drivers, older lines and malicious output", logs::the_rest),
];

/// Slow scenarios, which run only with `SKEP_SWARM=full`.
pub const LONG: &[(&str, Scenario)] = &[
    ("stacks: sends the same requests as Docker for the Compose corpus", sent::same_writes),
    ("production: a healthy Swarm raises no alarms for ten minutes", production::ten_minutes),
];

/// Starts the TUI against `node` and waits until it is connected.
pub fn open(lab: &Lab, node: u32) -> Tui {
    let tui = Tui::start(120, 40, &["-H", &lab.endpoint(node)]);
    tui.shows(SOON, "● live");
    tui
}

/// Runs skep and returns its exit code, and its stdout followed by its stderr.
pub fn skep(args: &[&str]) -> (i32, String) {
    let out = Command::new(env!("CARGO_BIN_EXE_skep"))
        .env("XDG_STATE_HOME", crate::state_home())
        .env("XDG_CONFIG_HOME", crate::state_home())
        .args(args)
        .output()
        .expect("failed to run skep");
    let text =
        String::from_utf8_lossy(&out.stdout).into_owned() + &String::from_utf8_lossy(&out.stderr);
    (out.status.code().unwrap_or(-1), text)
}

fn sees_everything(lab: &Lab) {
    lab.web();
    for node in 1..=3 {
        let mut tui = open(lab, node);
        tui.shows(SOON, "nodes 5/5");
        tui.shows(SOON, "managers 3/3");
        tui.line(SOON, &["web", "3/3", "lab/app:1.0"]);
        tui.keys("3");
        tui.shows(SOON, "Nodes 5");
        // At the default width, the load and disk columns take the place of the engine version.
        tui.resize(160, 45);
        for (name, engine) in &lab.versions() {
            tui.line(SOON, &[name, engine, "ready", "active"]);
        }
        tui.line(SOON, &["leader"]);
        tui.keys("1/web\rd");
        tui.shows(SOON, "3 of 3 running");
        tui.keys("\x1by");
        tui.shows(SOON, "DB_PASSWORD=<hidden>");
        assert!(!tui.screen().contains("hunter2"), "the password should be hidden");
        tui.keys("\x1b");
        // The name is copied to the terminal's clipboard with OSC 52.
        tui.keys("cn");
        tui.shows(SOON, "copied web");
        let copied = b"\x1b]52;c;d2Vi";
        // The escape sequence may arrive after the frame that shows the toast.
        tui.until(SOON, "the name is sent to the clipboard", |_| {
            tui.raw().windows(copied.len()).any(|w| w == copied)
        });
        tui.quit();
    }
    let (code, text) = skep(&["-H", &lab.endpoint(1), "snapshot", "--json"]);
    let json: serde_json::Value = serde_json::from_str(&text).expect("the snapshot should be JSON");
    assert_eq!(code, 0);
    assert_eq!(json["clusters"][0]["nodes"].as_array().map(Vec::len), Some(5));
    assert_eq!(skep(&["-H", &lab.endpoint(1), "check"]).0, 0);
}

fn endpoints(lab: &Lab) {
    let manager = format!("{}:2377", lab.address(1));
    for (args, code, says) in [
        (vec!["-H", "unix:///no/such.sock", "check"], 3, "no such socket"),
        (vec!["-H", "tcp://127.0.0.1:9", "check"], 3, "connection refused"),
        (vec!["-H", &lab.endpoint(4), "check"], 3, "this node is a worker"),
        (vec!["-H", &lab.endpoint(4), "check"], 3, &manager),
        (vec!["-H", "ftp://nonsense", "check"], 64, "not a valid endpoint"),
        (vec!["--nonsense"], 64, "--nonsense"),
        (vec!["-H", &lab.endpoint(1)], 1, "skep snapshot"),
    ] {
        let (got, text) = skep(&args);
        assert!(got == code && text.contains(says), "{args:?}: exit {got}\n{text}");
    }
    // Test a plain tcp:// endpoint by relaying it to a manager's socket.
    let path = lab.endpoint(1).replace("unix://", "");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("failed to bind a port");
    let port = listener.local_addr().expect("failed to get the local address").port();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(engine) = std::os::unix::net::UnixStream::connect(&path) else { continue };
            let (mut a, mut b) = (
                client.try_clone().expect("failed to clone the socket"),
                engine.try_clone().expect("failed to clone the socket"),
            );
            let (mut c, mut d) = (engine, client);
            std::thread::spawn(move || std::io::copy(&mut a, &mut c));
            std::thread::spawn(move || std::io::copy(&mut b, &mut d));
        }
    });
    let (code, text) = skep(&["-H", &format!("tcp://127.0.0.1:{port}"), "snapshot"]);
    assert!(code == 0 && text.contains("node5"), "{text}");
}

fn change_from_outside(lab: &Lab) {
    let tui = open(lab, 3);
    tui.line(SOON, &["web", "3/3"]);
    // Make the change through a manager that skep is not connected to.
    lab.docker(2, &["service", "scale", "--detach", "web=4"]);
    let seen = tui.line(SOON, &["web", "/4"]);
    println!("        external scaling seen after {} ms", seen.as_millis());
    assert!(seen < Duration::from_millis(1_500), "{seen:?}");
    tui.line(LATER, &["web", "4/4"]);
    tui.shows(SOON, "replicas 3 → 4");
    tui.line(SOON, &["web.4", "running"]);
    lab.docker(2, &["service", "scale", "--detach", "web=3"]);
    tui.line(LATER, &["web", "3/3"]);
    // A crash emits no event on the manager, so skep detects it by comparing task lists.
    let id = lab.docker(
        1,
        &[
            "service",
            "ps",
            "web",
            "-q",
            "--filter",
            "name=web.1",
            "--filter",
            "desired-state=running",
        ],
    );
    let host =
        lab.docker(1, &["inspect", id.lines().next().unwrap_or(""), "--format", "{{.NodeID}}"]);
    let host = lab.docker(1, &["node", "inspect", &host, "--format", "{{.Description.Hostname}}"]);
    let node: u32 = host.trim_start_matches("node").parse().expect("the hostname should be nodeN");
    let container = lab.docker(node, &["ps", "-q", "--filter", "name=web.1."]);
    lab.docker(node, &["kill", &container]);
    let seen = tui.line(SOON, &["web.1", "running → failed"]);
    println!("        crash seen after {} ms", seen.as_millis());
    assert!(seen < Duration::from_millis(1_500), "{seen:?}");
    lab.converged("web", "3");
    // A drain appears in both the nodes pane and the events.
    lab.docker(2, &["node", "update", "--availability", "drain", "node4"]);
    let seen = tui.line(SOON, &["node4", "drain"]);
    println!("        drain seen after {} ms", seen.as_millis());
    assert!(seen < Duration::from_millis(1_500), "{seen:?}");
    tui.shows(SOON, "availability active → drain");
    lab.docker(2, &["node", "update", "--availability", "active", "node4"]);
    tui.line(SOON, &["node4", "active"]);
    tui.quit();
    lab.converged("web", "3");
}

fn read_only(lab: &Lab) {
    let version = lab.inspect("web", "{{.Version.Index}}");
    let mut tui = Tui::start(80, 24, &["--read-only", "-H", &lab.endpoint(1)]);
    tui.shows(SOON, "● live");
    tui.shows(SOON, " RO ");
    tui.on_service("web");
    for key in ["s", "u", "r", "f"] {
        tui.keys(key);
        tui.shows(SOON, "read-only: changes are disabled");
    }
    assert!(!tui.screen().contains("Plan"), "{}", tui.screen());
    tui.quit();
    assert_eq!(lab.inspect("web", "{{.Version.Index}}"), version);
}

fn hostile_text(lab: &Lab) {
    let script = r"while true; do printf '\033]0;pwned\007\033[31mred\033[2J\000nul\tend \342\200\256rtl\n'; sleep 0.3; done";
    lab.docker(
        1,
        &[
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            "hostile",
            "--stop-grace-period",
            "1s",
            "--label",
            "evil=\u{1b}]0;pwned\u{7}\u{1b}[2J",
            "lab/app:1.0",
            "sh",
            "-c",
            script,
        ],
    );
    lab.converged("hostile", "1");
    let mut tui = open(lab, 1);
    tui.on_service("hostile");
    tui.keys("d");
    tui.shows(SOON, "evil=␛]0;pwned␇");
    tui.keys("\x1b");
    tui.keys("l");
    tui.shows(SOON, "Logs of hostile");
    // Colors are preserved. Other control sequences are removed or made visible.
    tui.shows(LATER, "red␀nul end rtl");
    tui.shows(SOON, "● live");
    // Skip the output before the alternate screen, where skep queries the background color.
    let all = tui.raw();
    let taken = b"\x1b[?1049h";
    let begin = all
        .windows(taken.len())
        .position(|w| w == taken)
        .expect("skep should enter the alternate screen");
    let raw = &all[begin..];
    for bad in [&b"\x1b]0;"[..], b"\x07", b"\x1b[31mred", b"\x00", "\u{202e}".as_bytes()] {
        assert!(!raw.windows(bad.len()).any(|w| w == bad), "{bad:?} reached the terminal");
    }
    tui.quit();
    lab.docker(1, &["service", "rm", "hostile"]);
}

/// Twelve 9 KB environment variables make each task larger than one chunk of the response.
fn large_tasks(lab: &Lab) {
    let value = "x{\"[".repeat(2_250);
    let mut more = Vec::new();
    for i in 0..12 {
        more.extend(["--env".to_owned(), format!("V{i}={value}")]);
    }
    let more: Vec<&str> = more.iter().map(String::as_str).collect();
    lab.service("large", 2, &more);
    lab.converged("large", "2");
    let (code, said) = skep(&["-H", &lab.endpoint(1), "snapshot", "--json"]);
    assert_eq!(code, 0, "{said}");
    let snapshot: serde_json::Value =
        serde_json::from_str(&said).expect("the snapshot should be JSON");
    let tasks =
        snapshot["clusters"][0]["tasks"].as_array().expect("tasks should be an array").iter();
    let of_it = tasks.filter(|t| t["service"] == "large" && t["state"] == "running").count();
    assert_eq!(of_it, 2, "{said}");
    let mut tui = open(lab, 1);
    tui.keys("2");
    tui.on_service("large");
    tui.keys("\r");
    tui.shows(SOON, "large.2");
    tui.quit();
    lab.docker(1, &["service", "rm", "large"]);
}

fn any_size(lab: &Lab) {
    let mut tui = open(lab, 1);
    for (cols, rows) in [(80, 24), (59, 15), (1, 1), (20, 5), (240, 70), (100, 26), (80, 24)] {
        tui.resize(cols, rows);
        for key in ["1", "2", "3", "4", "5", "6", "7", "?", "\x1b", "1", "d", "\x1b", ":", "\x1b"] {
            tui.keys(key);
        }
    }
    tui.shows(SOON, "● live");
    // On a busy machine, the last Esc may have combined with the following key.
    tui.keys("1");
    tui.line(SOON, &["web", "3/3"]);
    tui.quit();
}

fn signals(lab: &Lab) {
    for signal in ["TERM", "HUP"] {
        let mut tui = open(lab, 1);
        assert!(tui.in_alternate_screen());
        let pid = tui.pid().to_string();
        Command::new("kill")
            .args([&format!("-{signal}"), &pid])
            .status()
            .expect("failed to run kill");
        tui.ended(SOON);
        assert!(!tui.in_alternate_screen(), "SIG{signal} should restore the terminal");
    }
    // Suspending requires a parent shell, because an orphaned process group ignores SIGTSTP.
    let mut tui = Tui::shell(120, 40);
    tui.keys(&format!("{} -H {}\r", env!("CARGO_BIN_EXE_skep"), lab.endpoint(1)));
    tui.shows(SOON, "● live");
    tui.keys("\x1a");
    tui.shows(SOON, "Stopped");
    assert!(!tui.in_alternate_screen(), "Ctrl-Z should restore the terminal");
    tui.keys("fg\r");
    tui.shows(SOON, "● live");
    assert!(tui.in_alternate_screen());
    tui.keys("q");
    wait(SOON, "skep has restored the terminal", || !tui.in_alternate_screen());
    // The shell works normally, which shows that raw mode is off.
    tui.keys("echo still-$((40+2))\r");
    tui.shows(SOON, "still-42");
}
