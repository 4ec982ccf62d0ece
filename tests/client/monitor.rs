//! Runs `skep monitor` against the simulated Swarm, with receivers, Prometheus and
//! Alertmanager on loopback.

use std::{
    fs,
    io::Write,
    net::TcpListener,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;
use skep::demo::Demo;

use crate::{
    host,
    monitor_process::{MonitorProcess, Receiver, http_get},
    serve, skep,
    support::wait_for,
};

const NO_DELAYS: &str = "[monitor]\nopen_after = '0s'\nresolve_after = '2s'\n";
/// The service whose update fails in the demo's story.
const BROKEN: &str = "shop_api";
const SECRET: &str = "s3cr3t-token";

fn target(kind: &str, name: &str, url: &str) -> String {
    format!("[[notify]]\ntype = '{kind}'\nname = '{name}'\nurl = '{url}'\n")
}

/// Ends the problems of the demo's story by removing their stack.
async fn remove_stack(demo: &Demo) {
    let (code, _, err) = skep(&["-H", &host(demo), "stack", "rm", "shop", "--yes", "-d"]).await;
    assert_eq!(code, 0, "{err}");
}

fn free_address() -> String {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

/// Runs `skep monitor --test` and returns its exit code and output.
fn send_samples(dir: &Path, config: &str) -> (Option<i32>, String) {
    let hosts = [format!("unix://{}/none.sock", dir.display())];
    let output = MonitorProcess::command(dir, &hosts, config).arg("--test").output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn sample_message_reaches_each_kind_of_target() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let receiver = Receiver::start(&[]);
    let kinds = ["webhook", "slack", "alertmanager"];
    let mut config =
        kinds.map(|kind| target(kind, kind, &format!("{}/{kind}", receiver.url))).concat();
    fs::write(path("url"), format!("{}/ntfy\n", receiver.url)).unwrap();
    fs::write(path("token"), format!("{SECRET}\n")).unwrap();
    let url = path("url");
    let token = path("token");
    let out = path("out");
    config += &format!("[[notify]]\ntype = 'ntfy'\nurl_file = {url:?}\ntoken_file = {token:?}\n");
    let script = r#"cat > "$0.$SKEP_STATUS.$SKEP_RULE""#;
    config += &format!("[[notify]]\ntype = 'command'\ncommand = ['sh', '-c', '{script}', {out:?}]");
    let (code, output) = send_samples(dir.path(), &config);
    assert_eq!(code, Some(0), "{output}");

    let request = |start: &str| receiver.requests().into_iter().find(|r| r.head.starts_with(start));
    let json = |start: &str| serde_json::from_str::<Value>(&request(start).unwrap().body).unwrap();
    assert_eq!(json("POST /webhook ")["alerts"][0]["rule"], "test");
    assert!(json("POST /slack ")["text"].is_string());
    assert_eq!(json("POST /alertmanager/api/v2/alerts ")[0]["labels"]["alertname"], "test");
    assert!(request("POST /ntfy?title=").unwrap().head.contains(&format!("Bearer {SECRET}\r\n")));
    let input: Value = serde_json::from_slice(&fs::read(path("out.open.test")).unwrap()).unwrap();
    assert_eq!(input, json("POST /webhook "));
}

#[test]
fn failures_and_invalid_targets_never_reveal_the_url() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("{}/{SECRET}", Receiver::start(&["404 Not Found"]).url);
    let valid = target("slack", "a", &url);
    for (config, expected) in [
        (valid.clone(), 1),
        (target("slack", "a", &format!("http://ops:{SECRET}@{}/{SECRET}", free_address())), 1),
        ("[[notify]]\ntype = 'command'\ncommand = ['false']".to_owned(), 1),
        (String::new(), 64),
        (target("slack", "a", SECRET), 64),
        (target("command", "a", &url), 64),
        (target("pager", "a", &url), 64),
        (valid.repeat(2), 64),
        (valid.replace("url =", "url_file ="), 64),
        (format!("{valid}url_file = 'both'"), 64),
        (format!("{valid}rules = ['no-such-rule']"), 64),
        (format!("{valid}clusters = ['no-such-cluster']"), 64),
    ] {
        let (code, output) = send_samples(dir.path(), &config);
        assert!(code == Some(expected) && !output.contains(SECRET), "{config}: {code:?} {output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alert_is_sent_once_despite_a_busy_receiver_a_hung_receiver_and_a_restart() {
    let (demo, dir) = serve("incidents", &[]);
    let receiver = Receiver::start(&["429 Too Many Requests\r\nRetry-After: 1"]);
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = [
        NO_DELAYS,
        &target("slack", "hung", &format!("http://{}/{SECRET}", hung.local_addr().unwrap())),
        &target("webhook", "busy", &format!("{}/{SECRET}", receiver.url)),
    ];
    let config = config.concat();
    let hosts = [host(&demo)];
    let monitor = MonitorProcess::start(dir.path(), &hosts, &config);
    let opened = receiver.wait_for_alert("open", BROKEN);
    assert!(
        opened["before"]["change"].is_string() && opened["next_steps"][0].is_string(),
        "{opened}"
    );
    for command in opened["commands"].as_array().unwrap() {
        let options: Vec<&str> = command.as_str().unwrap().split(' ').skip(1).take(2).collect();
        assert_eq!(options, ["-H", &hosts[0]]);
    }
    // A message is sent again if the monitor stops before it has read the receiver's response.
    let metrics = wait_for("the monitor to record the delivery", || {
        let metrics = monitor.get("/metrics").1;
        let is_drained = |line: &str| {
            line.starts_with("skep_notifications_queued{")
                && line.contains("target=\"busy\"")
                && line.ends_with(" 0")
        };
        metrics.lines().any(is_drained).then_some(metrics)
    });
    let mut logged = monitor.log() + &metrics;
    assert_eq!(monitor.stop(), Some(0));

    let monitor = MonitorProcess::start(dir.path(), &hosts, &config);
    wait_for("the restarted monitor to find the problem", || {
        monitor.get("/metrics").1.contains(&format!("object=\"{BROKEN}\"")).then_some(())
    });
    assert!(demo.requests().iter().all(|request| request.starts_with("GET")));
    remove_stack(&demo).await;
    assert_eq!(receiver.wait_for_alert("resolved", BROKEN)["opened_at"], opened["opened_at"]);
    let mut alerts = receiver.alerts("open");
    alerts.retain(|alert| alert["object"] == BROKEN);
    // A problem that is first seen as a warning is sent again when it worsens.
    let severities: Vec<_> = alerts.iter().filter_map(|alert| alert["severity"].as_str()).collect();
    assert!(matches!(severities[..], [_] | ["warning", "critical"]), "{alerts:#?}");
    for dir in ["skep", "skep/alerts"].map(|name| dir.path().join(name)) {
        let files = fs::read_dir(dir).unwrap().flatten();
        logged.extend(files.filter_map(|file| fs::read_to_string(file.path()).ok()));
    }
    assert!(!logged.contains(SECRET));
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_waits_for_its_swarm_and_scrapes_cause_no_requests() {
    const SCRAPES: usize = 100;
    let (demo, dir) = serve("calm", &[]);
    let link = dir.path().join("later.sock");
    let hosts = [format!("unix://{}", link.display())];
    let monitor = MonitorProcess::start(dir.path(), &hosts, "");
    assert_eq!(monitor.get("/healthz").0, 503);
    assert!(!monitor.get("/metrics").1.contains("swarm_service_"));
    std::os::unix::fs::symlink(demo.socket(), link).unwrap();
    monitor.wait_until_healthy();
    let before = demo.requests().len();
    for _ in 0..SCRAPES {
        assert!(monitor.get("/metrics").1.contains("swarm_service_running_replicas{"));
    }
    // Regular polling continues meanwhile.
    assert!(demo.requests().len() - before < SCRAPES);
    assert!(!demo.requests().iter().any(|request| request.ends_with("/stats")));
}

/// A running Prometheus or Alertmanager. Its log is printed if the test fails.
struct Server {
    _process: tokio::process::Child,
    log: PathBuf,
    address: String,
}

impl Server {
    /// Lets the server choose its port. Another test could take a port that was chosen for it.
    fn start(dir: &Path, program: &str, args: &str) -> Self {
        let log = dir.join(format!("{program}.log"));
        let mut command = tokio::process::Command::new(program);
        command.args(args.split(' ')).arg("--web.listen-address=127.0.0.1:0");
        command.current_dir(dir).stderr(fs::File::create(&log).unwrap()).kill_on_drop(true);
        let mut server = Self { _process: command.spawn().unwrap(), log, address: String::new() };
        server.address = wait_for("the listen address", || {
            let text = fs::read_to_string(&server.log).unwrap();
            let (_, rest) = text.split_once("msg=\"Listening on\"")?;
            let (line, _) = rest.split_once('\n')?;
            line.split(' ').find_map(|field| field.strip_prefix("address=")).map(str::to_owned)
        });
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = std::io::stderr().write_all(&fs::read(&self.log).unwrap_or_default());
        }
    }
}

fn get_json(url: &str) -> Option<Value> {
    serde_json::from_str(&http_get(url)?.1).ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_scrapes_the_monitor_and_alertmanager_follows_an_alert() {
    for program in ["prometheus", "promtool", "prometheus-alertmanager"] {
        if Command::new(program).arg("--version").output().is_err() {
            assert!(std::env::var_os("SKEP_SWARM").is_none(), "{program} is not installed");
            return crate::report_skip(&format!("{program} is not installed"));
        }
    }
    let (demo, dir) = serve("incidents", &[]);
    let dir = dir.path();
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/monitor");
    fs::write(dir.join("am.yml"), "{route: {receiver: none}, receivers: [{name: none}]}").unwrap();
    let args = "--config.file=am.yml --storage.path=am --cluster.listen-address=";
    let alertmanager_server = Server::start(dir, "prometheus-alertmanager", args);
    let alertmanager = &alertmanager_server.address;
    let notify = target("alertmanager", "am", &format!("http://{alertmanager}"));
    let config = format!("{NO_DELAYS}usage = true\n{notify}");
    let monitor = MonitorProcess::start(dir, &[host(&demo)], &config);
    let rules = examples.join("alerts.yml");
    let job = format!("{{job_name: skep, static_configs: [{{targets: ['{}']}}]}}", monitor.address);
    let config = format!(
        "{{global: {{scrape_interval: 2s}}, rule_files: [{rules:?}], scrape_configs: [{job}]}}"
    );
    fs::write(dir.join("prometheus.yml"), config).unwrap();
    let args = "--config.file=prometheus.yml --storage.tsdb.path=data";
    let prometheus_server = Server::start(dir, "prometheus", args);
    let prometheus = &prometheus_server.address;

    let is_firing = || {
        let alerts = get_json(&format!("http://{alertmanager}/api/v2/alerts"))?;
        Some(alerts.as_array()?.iter().any(|alert| alert["labels"]["object"] == BROKEN))
    };
    wait_for("the alert to open", || is_firing().filter(|is_firing| *is_firing));
    let query = |expression: &str| {
        let expression = expression.replace("$cluster", &host(&demo));
        let encoded =
            percent_encoding::utf8_percent_encode(&expression, percent_encoding::NON_ALPHANUMERIC);
        get_json(&format!("http://{prometheus}/api/v1/query?query={encoded}"))
    };
    let dashboard = fs::read(examples.join("dashboard.json")).unwrap();
    let dashboard: Value = serde_json::from_slice(&dashboard).unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        let expression = panel["targets"][0]["expr"].as_str().unwrap();
        wait_for(expression, || query(expression).filter(|r| r["data"]["result"][0].is_object()));
    }

    fs::write(dir.join("metrics"), monitor.get("/metrics").1).unwrap();
    for args in [&["check", "metrics"][..], &["check", "rules", rules.to_str().unwrap()]] {
        let metrics = fs::File::open(dir.join("metrics")).unwrap();
        let output = Command::new("promtool").args(args).stdin(metrics).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    remove_stack(&demo).await;
    wait_for("the alert to resolve", || is_firing().filter(|is_firing| !is_firing));
}
