//! Checks what the monitor sends for incidents and for planned work.

use std::{
    fs,
    net::TcpListener,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{
    lab::Lab,
    monitor_process::{MonitorProcess, Receiver, http_get},
    nodes::wait_for_managers,
    support::wait_for,
    triage::{create, problems, remove, wait_until_healthy},
};

/// The nodes share the disk and memory of the machine that runs the tests, which may
/// be nearly full.
const IGNORED: [&str; 3] = ["node-memory-low", "node-disk-low", "node-disk-filling"];

/// A monitor that is connected to all managers, and its receiver.
struct Setup {
    monitor: MonitorProcess,
    receiver: Receiver,
    _dir: tempfile::TempDir,
}

impl Setup {
    fn start(lab: &Lab, settings: &str) -> Self {
        wait_until_healthy(lab);
        Self::start_now(lab, settings)
    }

    fn start_now(lab: &Lab, settings: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let receiver = Receiver::start(&[]);
        let hosts: Vec<String> = (1..=3).map(|node| lab.endpoint(node)).collect();
        let url = &receiver.url;
        let config = format!(
            "[triage]\nignore = {IGNORED:?}\n[monitor]\n{settings}\n[[notify]]\ntype = \
             'webhook'\nurl = '{url}'\nlogs = true"
        );
        let monitor = MonitorProcess::start(dir.path(), &hosts, &config);
        monitor.wait_until_healthy();
        Self { monitor, receiver, _dir: dir }
    }

    fn wait_for_alert(&self, status: &str) -> Value {
        wait_for(&format!("an alert that is {status}"), || self.receiver.alerts(status).pop())
    }

    /// Waits for the resolution, and checks that nothing was sent but updates of the same alert.
    fn finish(self, opened: &Value) {
        assert_eq!(self.wait_for_alert("resolved")["key"], opened["key"]);
        assert_eq!(self.monitor.stop(), Some(0));
        let mut open = self.receiver.alerts("open");
        open.retain(|alert| alert["previous_severity"].is_null() || alert["key"] != opened["key"]);
        let counts = [open.len(), self.receiver.alerts("resolved").len()];
        assert_eq!(counts, [1, 1], "{:#?}", self.receiver.requests());
    }
}

pub fn crash_loop_is_one_alert(lab: &Lab) {
    let setup = Setup::start(lab, "resolve_after = '3s'");
    create(lab, "looper", &["lab/app:1.0", "sh", "-c", "echo out of honey; sleep 1; exit 3"]);
    let opened = setup.wait_for_alert("open");
    assert_eq!([&opened["object"], &opened["cause"]], ["looper", "exit-code"], "{opened}");
    assert_eq!(opened["logs"][0], "out of honey", "{opened}");
    let (_, metrics) = setup.monitor.get("/metrics");
    let is_restarts = |line: &&str| line.starts_with("skep_task_restarts_total{");
    let restarts = metrics.lines().filter(is_restarts).find(|line| line.contains("\"looper\""));
    assert!(restarts.is_some_and(|line| !line.ends_with(" 0")), "{restarts:?}");
    remove(lab, "looper");
    setup.finish(&opened);
}

/// Powers off a worker and then the leader. Each of them has services that can run nowhere else.
pub fn lost_node_is_one_alert(lab: &Lab) {
    let is_leader = |node: &u32| {
        let format = "{{.ManagerStatus.Leader}}";
        lab.docker(1, &["node", "inspect", &format!("node{node}"), "--format", format]) == "true"
    };
    for node in [5, (1..=3).find(is_leader).unwrap()] {
        let names = ["pinned1", "pinned2"];
        let constraint = format!("node.hostname==node{node}");
        for name in names {
            lab.service(name, 1, &["--constraint", &constraint]);
        }
        let setup = Setup::start(lab, "");
        lab.crash(node);
        let opened = setup.wait_for_alert("open");
        wait_for("the node to be down", || {
            setup.monitor.get("/metrics").1.contains("rule=\"node-down\"").then_some(())
        });
        lab.start(node);
        wait_for_managers(lab);
        setup.finish(&opened);
        for name in names {
            remove(lab, name);
        }
    }
    wait_until_healthy(lab);
}

/// Debian's Alertmanager on loopback.
struct Alertmanager {
    child: Child,
    url: String,
    _dir: tempfile::TempDir,
}

impl Alertmanager {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = "{route: {receiver: none}, receivers: [{name: none}]}";
        fs::write(dir.path().join("am.yml"), config).unwrap();
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut command = Command::new("prometheus-alertmanager");
        command.args(["--config.file=am.yml", "--storage.path=am", "--cluster.listen-address="]);
        command.arg(format!("--web.listen-address={address}")).current_dir(dir.path());
        let child = command.stderr(Stdio::null()).spawn().expect("Alertmanager is not installed");
        Self { child, url: format!("http://{address}"), _dir: dir }
    }

    /// Waits until the firing alerts about `object` have exactly these severities.
    fn wait_for(&self, object: &str, severities: &[&str]) {
        wait_for(&format!("Alertmanager to have {severities:?}"), || {
            let (_, body) = http_get(&format!("{}/api/v2/alerts", self.url))?;
            let alerts: Vec<Value> = serde_json::from_str(&body).ok()?;
            let labels = alerts.iter().map(|alert| &alert["labels"]);
            let firing = labels.filter(|l| l["object"] == object).map(|l| l["severity"].as_str());
            firing.eq(severities.iter().copied().map(Some)).then_some(())
        });
    }
}

impl Drop for Alertmanager {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the status and severity of the messages about `object`, without repetitions.
fn states(receiver: &Receiver, object: &str) -> Vec<String> {
    let mut states = Vec::new();
    for request in receiver.requests() {
        let message: Value = serde_json::from_str(&request.body).unwrap();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let alerts = message["alerts"].as_array().unwrap().iter().filter(|a| a["object"] == object);
        states.extend(
            alerts.map(|a| format!("{} {}", text(&message["status"]), text(&a["severity"]))),
        );
    }
    states.dedup();
    states
}

/// An automatic rollback leaves a warning, which must neither hide an outage nor its end.
pub fn targets_follow_an_outage(lab: &Lab) {
    const NAME: &str = "paged";
    let alertmanager = Alertmanager::start();
    let pager = Receiver::start(&[]);
    let settings = format!(
        "open_after = '2s'\nresolve_after = '4s'\n\
         [[notify]]\ntype = 'alertmanager'\nurl = '{}'\n\
         [[notify]]\ntype = 'webhook'\nname = 'pager'\nseverity = 'critical'\nurl = '{}'",
        alertmanager.url, pager.url
    );
    let label = |flag, label| lab.docker(1, &["node", "update", flag, label, "node4"]);
    label("--label-add", "paged=yes");
    let placement = ["--constraint", "node.labels.paged==yes"];
    // The old task keeps running, and the new one is certain to fail while it is monitored.
    let policy = ["--update-failure-action", "rollback", "--update-order", "start-first"];
    lab.service(NAME, 1, &[&placement[..], &policy].concat());
    let update = ["service", "update", "--detach", "--entrypoint", "/missing", NAME];
    lab.docker(1, &[&update[..], &["--update-monitor", "30s"]].concat());
    wait_for("the rollback", || {
        let state = lab.inspect(NAME, "{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}");
        (state == "rollback_completed").then_some(())
    });
    let setup = Setup::start_now(lab, &settings);
    let expect = |default: &[&str], critical_only: &[&str], firing: &[&str]| {
        for (receiver, expected) in [(&setup.receiver, default), (&pager, critical_only)] {
            wait_for(&format!("{expected:?}"), || {
                let received = states(receiver, NAME);
                assert!(received.len() <= expected.len(), "{:#?}", receiver.requests());
                (received == expected).then_some(())
            });
        }
        alertmanager.wait_for(NAME, firing);
    };
    let default = ["open warning", "open critical", "open warning", "resolved warning"];
    let critical_only = ["open critical", "resolved critical"];
    expect(&default[..1], &[], &["warning"]);
    label("--label-rm", "paged");
    expect(&default[..2], &critical_only[..1], &["critical"]);
    label("--label-add", "paged=yes");
    expect(&default[..3], &critical_only, &["warning"]);
    remove(lab, NAME);
    expect(&default, &critical_only, &[]);
    label("--label-rm", "paged");
}

/// Reboots a silenced worker. A broken service shows that the monitor was sending.
pub fn silenced_reboot_sends_nothing(lab: &Lab) {
    let setup = Setup::start(lab, "open_after = '2s'\nresolve_after = '3s'");
    let (code, output) =
        lab.skep(1, &["silence", "add", "--node", "node5", "--for", "1h", "--yes"]);
    assert_eq!(code, 0, "{output}");
    let wait_for_metric = |text: &str| {
        wait_for(text, || setup.monitor.get("/metrics").1.contains(text).then_some(()));
    };
    lab.crash(5);
    wait_for_metric(r#"availability="active",status="down""#);
    let checked = problems(lab, 1).into_iter().find(|problem| problem["object"] == "node5");
    assert_eq!(checked.unwrap()["severity"], "critical", "a check ignores silences");
    create(lab, "control", &["--constraint", "node.hostname==none", "lab/app:1.0", "true"]);
    let opened = setup.receiver.wait_for_alert("open", "control");
    lab.start(5);
    wait_for_node(lab, 5, "ready");
    remove(lab, "control");
    setup.finish(&opened);
    let list =
        || lab.docker(1, &["config", "ls", "-f", "label=skep.silence", "--format", "{{.Name}}"]);
    let (code, output) = lab.skep(1, &["silence", "rm", &list(), "--yes"]);
    assert_eq!((code, list().as_str()), (0, ""), "{output}");
}

fn wait_for_node(lab: &Lab, node: u32, state: &str) {
    let args = ["node", "inspect", "--format", "{{.Status.State}}", &format!("node{node}")];
    wait_for(&format!("node{node} to be {state}"), || {
        (lab.docker(1, &args) == state).then_some(())
    });
}

fn drain(lab: &Lab, node: u32) {
    lab.docker(1, &["node", "update", "--availability", "drain", &format!("node{node}")]);
    wait_for("the node to be empty", || {
        lab.docker(node, &["ps", "--quiet"]).is_empty().then_some(())
    });
}

/// A stack whose application exits until the same release of its database is up.
const SLOW_STACK: &str = r#"
version: "3.9"
services:
  db:
    image: lab/app:1.0
    command: sh -c "sleep 25; exec httpd -f -p 80RELEASE"
    stop_grace_period: 1s
    deploy: { endpoint_mode: dnsrr, placement: { constraints: [node.hostname==node1] } }
  app:
    image: lab/app:1.0
    command: sh -c "nc -w 1 db 80RELEASE </dev/null && exec sleep 9999"
    environment: { DB_HOST: db }
    stop_grace_period: 1s
    deploy: { placement: { constraints: [node.hostname==node1] } }
"#;

/// Does routine work with the Docker CLI under the default settings, and then causes an outage.
pub fn routine_work_sends_nothing(lab: &Lab) {
    let setup = Setup::start(lab, "");
    let docker = |line: &str| lab.docker(1, &Vec::from_iter(line.split(' ')));
    let is_reported =
        |rule: &str| setup.monitor.get("/metrics").1.contains(&format!("rule=\"{rule}\""));
    let file = lab.path("slow.yml");
    for release in ["1", "2"] {
        fs::write(&file, SLOW_STACK.replace("RELEASE", release)).unwrap();
        lab.docker(
            1,
            &["stack", "deploy", "--resolve-image=never", "-c", file.to_str().unwrap(), "shop"],
        );
        let is_failing = || ["service-down", "update-paused"].into_iter().any(is_reported);
        wait_for("the application to fail", || is_failing().then_some(()));
        wait_for("the application to recover", || {
            (!is_failing() && !is_reported("crash-loop")).then_some(())
        });
    }

    lab.service("web", 2, &[]);
    for order in ["stop-first", "start-first"] {
        docker(&format!("service update -q --no-resolve-image --force --update-order {order} web"));
    }
    docker("service scale web=5");
    create(lab, "job", &["--mode", "replicated-job", "lab/app:1.0", "true"]);

    // The next steps happen during the reboot, so that it lasts longer than `open_after`.
    drain(lab, 5);
    lab.crash(5);
    wait_for("the node to be reported", || is_reported("node-down").then_some(()));
    docker("service scale web=3");
    drain(lab, 4);
    lab.docker(4, &["swarm", "leave"]);
    wait_for_node(lab, 4, "down");
    docker("node rm node4");
    let token = docker("swarm join-token -q worker");
    let manager = format!("{}:2377", lab.address(1));
    lab.docker(4, &["swarm", "join", "--token", &token, &manager]);
    lab.start(5);
    wait_for_node(lab, 5, "ready");
    docker("node update --availability active node5");
    docker("node promote node4");
    wait_for("the promotion", || lab.try_docker(4, &["node", "ls"]).status.success().then_some(()));
    wait_until_healthy(lab);

    // A retry could fix this failure too, but no routine work explains it.
    let broken_at = Instant::now();
    docker("service update -d --no-resolve-image --args false shop_app");
    let opened = setup.receiver.wait_for_alert("open", "shop_app");
    assert!(broken_at.elapsed() < Duration::from_secs(60), "the alert was held back");
    assert_eq!(setup.receiver.alerts("open"), [opened]);
}
