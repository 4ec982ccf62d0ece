//! Tests that every route of a log search finds the same lines, and reads a node's own logs.

use std::{
    fs,
    time::{SystemTime, UNIX_EPOCH},
};

use serde_json::Value;

use super::{
    lab::Lab,
    logs::create_logging_service,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, wait},
    tui::LONG_TIMEOUT,
};

/// Prints awkward lines, each followed by enough other lines to rotate the log. The first long line
/// is split in the middle of `needle`.
const SCRIPT: &str = r#"hay() { seq -s '
hay ' 1500; }; x() { head -c $1 /dev/zero | busybox tr '\0' x; }
echo 'Needle first'; hay
echo 'needle "quoted" back\slash <a&b>	tab café $(id) `id`'; hay
echo "$(x 16381)needle$(x 20000)"; echo needle after a split; hay
echo "$(x 40000) needle"; hay
busybox printf '\033[31mnee\033[0mdle in color\n'; hay
echo 'ERROR needle last'; echo '  at frame()'; echo done; sleep 100000"#;

/// Each pattern with the number of lines that it matches.
const PATTERNS: [(&str, usize); 6] = [
    ("needle", 7),
    (r#""quoted" back\\slash <a&b>"#, 1),
    ("Needle", 1),
    (r"café \$\(id\) `id`", 1),
    ("hay 1499", 5),
    ("u003c", 0),
];

/// Each service with its node and options. The nodes run different engine versions.
const SERVICES: [(&str, u32, &str); 4] = [
    ("rotated", 4, "--log-driver json-file --log-opt max-size=100k --log-opt max-file=20"),
    (
        "zipped",
        3,
        "--log-driver json-file --log-opt max-size=100k --log-opt max-file=20 --log-opt \
         compress=true",
    ),
    ("terminal", 5, "--tty"),
    ("binary", 4, "--log-driver local"),
];

pub fn all_routes_find_the_same_lines(lab: &Lab) {
    for (name, node, options) in SERVICES {
        let options = format!("{options} --constraint node.hostname==node{node}");
        create_logging_service(lab, name, 1, SCRIPT, &options.split(' ').collect::<Vec<_>>());
    }
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let host = lab.endpoint(1);
    let logs =
        |args: &[&str]| ssh.skep(&[&["--config", &config, "-H", &host, "logs"], args].concat());
    let search = |args: &[&str]| -> Vec<Value> {
        let (code, text) = logs(&[args, &["--since", "1h", "--json"]].concat());
        assert_eq!(code, 0, "{args:?}: {text:.2000}");
        text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
    };
    let names = SERVICES.map(|(name, ..)| name);
    wait(LONG_TIMEOUT, "all lines are written and compressed", || {
        let is_compressing =
            format!("ls {}/*/*-json.log.1", lab.path("n3/data/containers").display());
        logs(&[&names[..], &["--tail", "1"]].concat()).1.matches("| done").count() == names.len()
            && !lab.run_on_node(3, &format!("{is_compressing} >/dev/null 2>&1"))
    });
    for (node, suffix) in [(4, "2"), (3, "2.gz")] {
        let dir = lab.path(&format!("n{node}/data/containers"));
        assert!(
            lab.run_on_node(node, &format!("ls {}/*/*.log.{suffix} >/dev/null", dir.display()))
        );
    }

    let json_files = &names[..3];
    // Each pattern takes four searches, so only a full run tries all.
    let patterns = if crate::is_full() { &PATTERNS[..] } else { &PATTERNS[..2] };
    for &(pattern, count) in patterns {
        let by = |services: &[&str], route: &[&str]| {
            search(&[services, &["--grep", pattern], route].concat())
        };
        let mut expected = by(&names, &["--route", "manager"]);
        for name in names {
            let found = expected.iter().filter(|line| line["service"] == name).count();
            assert_eq!(found, count, "{pattern} in {name}");
        }
        assert!(by(&names, &["--route", "engine"]) == expected, "{pattern} through the engines");
        assert!(by(&names, &[]) == expected, "{pattern} by the best route");
        expected.retain(|line| line["service"] != "binary");
        assert!(by(json_files, &["--route", "files"]) == expected, "{pattern} in the files");
    }
    let lengths = |name| -> Vec<usize> {
        let lines = search(&[name, "--grep", "xneedle|x needle"]);
        lines.iter().map(|line| line["text"].as_str().unwrap().len()).collect()
    };
    assert_eq!(names.map(lengths), [[36_387, 40_007]; 4]);
    let texts = |args: &[&str]| -> Vec<Value> {
        search(args).iter().map(|line| line["text"].clone()).collect()
    };
    assert_eq!(texts(&["zipped", "--level", "error"]), ["ERROR needle last", "  at frame()"]);
    assert_eq!(
        texts(&["zipped", "--grep", "needle last", "-C1"]),
        ["hay 1500", "ERROR needle last", "  at frame()"]
    );
    let first = search(&["rotated", "--grep", "Needle"]).remove(0);
    assert_eq!(texts(&["rotated", "--until", first["at"].as_str().unwrap()]), ["Needle first"]);
    let (code, text) = logs(&["rotated", "--grep", "Needle"]);
    assert!(code == 0 && text.contains("Needle first") && !text.contains("Only the"), "{text}");
    assert!(logs(&["rotated"]).1.contains("Needle first"), "a pipe should get the whole log");
    let (_, text) = logs(&["rotated", "--tail", "10", "--grep", "Needle"]);
    assert!(text.contains("Only the last 10 lines"), "{text}");

    let mut tui = ssh.open(&["--config", &config, "-H", &host]);
    tui.select_service("zipped");
    tui.keys("l");
    tui.wait_for_text(LONG_TIMEOUT, "at frame()");
    tui.keys("/quoted\r");
    tui.wait_for_line(LONG_TIMEOUT, &["searched ", " to now, 1 task"]);
    tui.wait_for_text(LONG_TIMEOUT, "needle \"quoted\"");
    tui.keys("o");
    tui.wait_for_text(LONG_TIMEOUT, "hay 1499");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "needle \"quoted\""]);
    tui.quit();
    ssh.assert_no_leftovers();
    lab.docker(1, &[&["service", "rm"], &names[..]].concat());
}

/// A journal entry: the boot, its age in seconds, the field that selects its log, and the message.
type JournalEntry<'a> = (char, u64, &'a str, &'a str);

const ENGINE: &str = "_SYSTEMD_UNIT=docker.service";
const KERNEL: &str = "_TRANSPORT=kernel";

/// Gives node 5 a journal. Boot `a` started a day ago, and boot `b` two seconds ago.
fn install_journal(lab: &Lab, entries: &[JournalEntry<'_>]) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let mut export = String::new();
    for (boot, age, selector, message) in entries {
        let uptime = if *boot == 'a' { 86_400 - age } else { 2 - age };
        let at = now - age;
        let boot = boot.to_string().repeat(32);
        export += &format!(
            "__REALTIME_TIMESTAMP={at}000000\n__MONOTONIC_TIMESTAMP={uptime}000000\n\
             _BOOT_ID={boot}\n{selector}\nMESSAGE={message}\n\n"
        );
    }
    let file = lab.path("journal.export");
    fs::write(&file, export).unwrap();
    let script = format!(
        "mount -t tmpfs none /var/log && mkdir /var/log/journal && \
         /lib/systemd/systemd-journal-remote --split-mode=none -o /var/log/journal/system.journal \
         - <{} 2>/dev/null && {{ ! [ -d /run/log/journal ] || mount -t tmpfs none \
         /run/log/journal; }}",
        file.display()
    );
    assert!(lab.run_on_node(5, &script));
}

pub fn journal_explains_an_outage(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = "ssh = \"root@{addr}\"";
    let host = lab.endpoint(1);
    let config_path = config(&ssh, lab, direct, &[]);
    let skep = |args: &[&str]| ssh.skep(&[&["--config", &config_path, "-H", &host], args].concat());
    let mut tui = ssh.open(&["--config", &config_path, "-H", &host, "--view", "problems"]);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    lab.run(&["cut", "5"]);
    tui.wait_for_text(LONG_TIMEOUT * 2, "node5 is down");

    let engine_log = fs::read_to_string(lab.path("n5/log")).unwrap();
    let gossip =
        engine_log.lines().find(|line| line.contains("Keys:[[")).expect("dockerd logs its keys");
    let oom_kill = "Out of memory: Killed process 812 (java)";
    install_journal(
        lab,
        &[
            ('a', 7_200, ENGINE, gossip),
            ('a', 40, ENGINE, "level=error msg=\"write state.json: no space left on device\""),
            ('a', 30, KERNEL, oom_kill),
            ('b', 1, KERNEL, "Linux version 6.1.0"),
            ('b', 0, ENGINE, "level=info msg=\"Starting up\""),
        ],
    );
    lab.run(&["heal", "5"]);
    let state = ["node", "inspect", "node5", "--format", "{{.Status.State}}"];
    wait(LONG_TIMEOUT * 2, "node5 is back", || lab.docker(1, &state) == "ready");
    tui.keys("/node5 is down\r");
    tui.wait_for_text(LONG_TIMEOUT, "the host rebooted at");
    tui.wait_for_text(LONG_TIMEOUT, oom_kill);
    tui.keys("J");
    tui.wait_for_text(LONG_TIMEOUT, "no space left on device");
    tui.keys("J");
    tui.wait_for_text(LONG_TIMEOUT, "Linux version");
    tui.wait_for_text(LONG_TIMEOUT, oom_kill);
    tui.quit();
    let (_, report) = skep(&["report"]);
    let outages = report.split_once("## Node outages").expect(&report).1;
    for expected in ["node5 went down: the host rebooted at", oom_kill, "no space left on device"] {
        assert!(outages.contains(expected), "{expected}: {report}");
    }

    let (code, text) = skep(&["node", "logs", "node5"]);
    assert!(code == 0 && text.contains("Keys:<hidden>") && !text.contains("Keys:[["), "{text}");
    assert!(text.contains("-- The host booted --") && !text.contains(oom_kill), "{text}");
    let kernel = ["node", "logs", "node5", "--kernel", "--since", "1h", "--grep", "killed|linux"];
    let (code, text) = skep(&kernel);
    assert_eq!((code, text.lines().count()), (0, 2), "{text}");
    // Over SSH, the journal is readable even if the node's engine doesn't respond.
    if crate::setting("SKEP_VIA_SWARM") != Some(1) {
        config(&ssh, lab, direct, &[(5, "socket = \"/nowhere/docker.sock\"")]);
        assert_eq!(skep(&kernel), (0, text));
    }
    ssh.assert_no_leftovers();
}

pub fn reports_pruned_tasks_and_rotated_logs(lab: &Lab) {
    let small = ["--log-driver=json-file", "--log-opt=max-size=20k", "--log-opt=max-file=2"];
    create_logging_service(lab, "whole", 1, "echo first; sleep 8; echo last; sleep 9999", &small);
    create_logging_service(
        lab,
        "cut",
        1,
        "echo first; sleep 8; seq 3000; echo last; sleep 9999",
        &small,
    );
    // This log is silent and then busy, like a rotated one, but it still has its first line.
    create_logging_service(
        lab,
        "resumed",
        1,
        "echo first; sleep 8; seq 50; echo last; sleep 9999",
        &small,
    );
    create_logging_service(lab, "pruned", 1, "sleep 1; exit 1", &["--restart-delay=1s"]);
    let search =
        |name: &str, text: &str| lab.skep(1, &["logs", name, "--since=1h", "--grep", text]).1;
    wait(LONG_TIMEOUT * 2, "the last lines", || {
        ["whole", "cut", "resumed"].iter().all(|name| search(name, "last").contains("| last"))
    });
    assert_eq!(search("whole", "absent"), "");
    assert!(search("cut", "first").contains("rotated"));
    let error_gaps_since = |name: &str, since: &str| {
        let report = leading_json(&lab.skep(1, &["errors", name, "--since", since, "--json"]).1);
        report["coverage"]["gaps"].as_array().unwrap().len()
    };
    let error_gaps = |name: &str| error_gaps_since(name, "1h");
    assert_eq!(["whole", "cut", "resumed"].map(error_gaps), [0, 1, 0]);
    let first = leading_json(&lab.skep(1, &["logs", "resumed", "--grep=first", "--json"]).1);
    let first_at: jiff::Timestamp = first["at"].as_str().unwrap().parse().unwrap();
    let in_silence = (first_at + jiff::SignedDuration::from_secs(1)).to_string();
    assert_eq!(["cut", "resumed"].map(|name| error_gaps_since(name, &in_silence)), [1, 0]);
    lab.docker(1, &["service", "scale", "--detach", "whole=0"]);
    wait(LONG_TIMEOUT, "the task is gone", || {
        lab.docker(1, &["service", "ps", "-q", "whole"]).is_empty()
    });
    lab.docker(1, &["service", "scale", "--detach", "whole=1"]);
    lab.wait_for_replicas("whole", "1");
    assert!(search("whole", "absent").contains("Swarm has pruned"));
    assert_eq!(error_gaps("whole"), 1);
    wait(LONG_TIMEOUT * 3, "the notice", || {
        search("pruned", "absent").contains("Swarm has pruned")
    });
}
