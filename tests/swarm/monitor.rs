//! Checks that each kind of incident produces one opening and one resolving notification.

use serde_json::Value;

use super::{
    lab::Lab,
    monitor_process::{MonitorProcess, Receiver, wait_for},
    nodes::wait_for_managers,
    triage::{create, remove, wait_until_healthy},
};

/// A monitor that is connected to all managers, and its receiver.
struct Setup {
    monitor: MonitorProcess,
    receiver: Receiver,
    _dir: tempfile::TempDir,
}

impl Setup {
    fn start(lab: &Lab, settings: &str) -> Self {
        wait_until_healthy(lab);
        let (dir, receiver) = (tempfile::tempdir().unwrap(), Receiver::start(&[]));
        let hosts: Vec<String> = (1..=3).map(|node| lab.endpoint(node)).collect();
        let url = &receiver.url;
        let config = format!(
            "[monitor]\n{settings}\n[[notify]]\ntype = 'webhook'\nurl = '{url}'\nlogs = true"
        );
        let monitor = MonitorProcess::start(dir.path(), &hosts, &config);
        monitor.wait_until_healthy();
        Self { monitor, receiver, _dir: dir }
    }

    fn wait_for_alert(&self, status: &str) -> Value {
        wait_for(&format!("an alert that is {status}"), || self.receiver.alerts(status).pop())
    }

    /// Waits for the resolution, and checks that nothing else was sent.
    fn finish(self, opened: &Value) {
        assert_eq!(self.wait_for_alert("resolved")["key"], opened["key"]);
        assert_eq!(self.monitor.stop(), Some(0));
        let counts = ["open", "resolved"].map(|status| self.receiver.alerts(status).len());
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
        let (names, constraint) = (["pinned1", "pinned2"], format!("node.hostname==node{node}"));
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
