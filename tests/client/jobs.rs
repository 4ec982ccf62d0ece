//! Jobs against the simulated Swarm: a failure of each write in turn, `nohup`, and the UI.

use std::{
    fs,
    path::PathBuf,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use futures_util::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use skep::{cluster::AuditResult, demo::Demo};
use tokio::process::Command;

use crate::{
    host,
    mock_proxy::{MockProxy, ProxyAction},
    serve,
    support::{Sweep, binary, isolated, output, with_bounded_load},
    tui::{LONG_TIMEOUT, Tui},
};

const REJECTION: &str = "HTTP/1.1 400 Bad Request\r\nContent-Length: \
    22\r\n\r\n{\"message\":\"injected\"}";

/// A simulated Swarm with a proxy in front of the manager and of each node.
struct Swarm {
    demo: Demo,
    dir: tempfile::TempDir,
    /// Each proxy with its engine. The manager's is first.
    proxies: Vec<(MockProxy, PathBuf)>,
}

impl Swarm {
    fn new() -> Self {
        let (mut demo, dir) = serve("calm", &[]);
        demo.serve_nodes(dir.path()).unwrap();
        let proxy = |socket: &std::path::Path| (MockProxy::new(socket), socket.to_owned());
        let mut proxies = vec![proxy(demo.socket())];
        let mut config = String::new();
        for (name, socket) in demo.node_sockets() {
            proxies.push(proxy(socket));
            let endpoint = proxies.last().unwrap().0.endpoint();
            config += &format!("[nodes.{name}]\nendpoint = \"{endpoint}\"\n");
        }
        fs::write(dir.path().join("config.toml"), config).unwrap();
        Self { demo, dir, proxies }
    }

    /// Returns a command that runs skep on this Swarm, under `wrapper` if that is not empty.
    fn command(&self, wrapper: &[&str], line: &str) -> Command {
        let mut words = wrapper.iter().copied().chain([binary()]);
        let mut command = Command::from(isolated(words.next().unwrap()));
        command.args(words).args(["--config", "config.toml", "-H"]);
        command.arg(self.proxies[0].0.endpoint().to_string()).args(line.split(' '));
        command.current_dir(self.dir.path()).env("XDG_STATE_HOME", self.dir.path());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs skep and returns its exit code, and its stdout followed by its stderr.
    async fn run(&self, line: &str) -> (i32, String) {
        let (code, out, err) = output(self.command(&[], line).into_std()).await;
        (code, out + &err)
    }

    /// Runs a command that must succeed.
    async fn expect_success(&self, line: &str) {
        let (code, text) = self.run(line).await;
        assert_eq!(code, 0, "{line}: {text}");
    }

    /// Rejects the write with the given index, on whichever engine. Returns the count of writes.
    fn reject_write(&self, index: usize) -> Arc<AtomicUsize> {
        let count = Arc::new(AtomicUsize::new(0));
        for (proxy, engine) in &self.proxies {
            let count = Arc::clone(&count);
            let engine = engine.clone();
            proxy.handler(move |line| {
                let is_write = !line.starts_with("GET ") && !line.starts_with("HEAD ");
                if is_write && count.fetch_add(1, Ordering::SeqCst) == index {
                    ProxyAction::Respond(REJECTION.into())
                } else {
                    ProxyAction::Forward(engine.clone())
                }
            });
        }
        count
    }

    async fn database(&self) -> Value {
        let body = self.proxies[0].0.get_body("/services/shop_db").await;
        serde_json::from_str::<Value>(&body).unwrap()["Spec"].take()
    }

    /// Returns the last audited result of `action`.
    fn result_of(&self, action: &str) -> Option<AuditResult> {
        let audit = fs::read_to_string(self.dir.path().join("skep/audit.jsonl")).unwrap();
        let mut lines = audit.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        AuditResult::of_line(&lines.rfind(|line| line["action"] == action)?)
    }
}

/// Runs the job `line` with its write number `index` rejected. Returns the audited result and the
/// number of writes.
async fn run_with_failure(action: &str, line: &str, index: usize) -> (AuditResult, usize) {
    let swarm = Swarm::new();
    swarm.expect_success("volume backup shop_db_data --live -o in.tgz --yes").await;
    let before = swarm.database().await;
    let writes = swarm.reject_write(index);
    let (code, text) = swarm.run(&format!("{line} --yes")).await;
    let after = swarm.database().await;
    let result = swarm.result_of(action).unwrap();
    let context = format!("{line}, write {index}: {result}: {text}");
    let is_running = after["Mode"]["Replicated"]["Replicas"] == 1;
    let has_moved = after["TaskTemplate"]["Placement"].to_string().contains("node-4");
    match result {
        AuditResult::Applied => {
            assert!(code == 0 && is_running, "{context}");
            assert_eq!(has_moved, action == "move service", "{context}");
        }
        AuditResult::Rejected => {
            assert!(code == 1 && is_running && !has_moved, "{context}");
            assert_eq!(after["Mode"], before["Mode"], "{context}");
        }
        // The message must name the way out.
        AuditResult::Partial => assert!(code == 1 && text.contains("'skep service "), "{context}"),
        _ => panic!("{context}"),
    }
    let has_archive = swarm.dir.path().join("out.tgz").exists();
    assert_eq!(has_archive, action == "back up volume" && result != AuditResult::Rejected);
    (result, writes.load(Ordering::SeqCst))
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_and_exit_code_match_the_final_state_whichever_write_of_a_job_fails() {
    for (action, line) in Sweep::Essential.one_in(
        3,
        [
            ("back up volume", "volume backup shop_db_data --stop -o out.tgz"),
            ("restore volume", "volume restore shop_db_data --replace in.tgz"),
            ("move service", "service move shop_db --to node-4"),
        ],
    ) {
        let (result, writes) = run_with_failure(action, line, usize::MAX).await;
        assert_eq!(result, AuditResult::Applied);
        let runs =
            (0..writes).map(|index| with_bounded_load(run_with_failure(action, line, index)));
        let results = Vec::from_iter(join_all(runs).await.into_iter().map(|(result, _)| result));
        for expected in [AuditResult::Rejected, AuditResult::Partial] {
            assert!(results.contains(&expected), "{line}: {results:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_restore_is_undone_although_the_manager_is_away_for_a_moment() {
    const LOST_READS: usize = 4;
    let swarm = Swarm::new();
    swarm.expect_success("volume backup shop_db_data --live -o in.tgz --yes").await;

    // The first upload fills the safety copy, and the second one the volume.
    let uploads = Arc::new(AtomicUsize::new(0));
    let reads = Arc::new(AtomicUsize::new(0));
    for (proxy, engine) in &swarm.proxies {
        let uploads = Arc::clone(&uploads);
        let reads = Arc::clone(&reads);
        let engine = engine.clone();
        proxy.handler(move |line| {
            if line.starts_with("PUT ") && uploads.fetch_add(1, Ordering::SeqCst) == 1 {
                return ProxyAction::Respond(REJECTION.into());
            }
            let is_read_after_failure =
                line.contains("/configs ") && uploads.load(Ordering::SeqCst) > 1;
            if is_read_after_failure && reads.fetch_add(1, Ordering::SeqCst) < LOST_READS {
                return ProxyAction::LoseRequest;
            }
            ProxyAction::Forward(engine.clone())
        });
    }

    let (code, text) = swarm.run("volume restore shop_db_data --replace in.tgz --yes").await;
    assert!(reads.load(Ordering::SeqCst) > LOST_READS, "{text}");
    assert_eq!(
        (code, swarm.result_of("restore volume")),
        (1, Some(AuditResult::Rejected)),
        "{text}"
    );
    assert_eq!(swarm.database().await["Mode"]["Replicated"]["Replicas"], 1);
}

impl Swarm {
    /// Returns the results in the audit log, apart from the lines that announce a write.
    fn results(&self) -> Vec<AuditResult> {
        let audit = fs::read_to_string(self.dir.path().join("skep/audit.jsonl")).unwrap();
        let lines = audit.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let results = lines.filter_map(|line| AuditResult::of_line(&line));
        results.filter(|result| *result != AuditResult::Sent).collect()
    }

    async fn list(&self, path: &str) -> Vec<Value> {
        serde_json::from_str(&self.proxies[0].0.get_body(path).await).unwrap()
    }
}

/// Runs `line` once for each of its writes, with that write rejected, and once without a failure.
/// `check` receives the Swarm afterward, and the number of writes that were audited as rejected.
async fn fail_each_write(line: &str, check: impl AsyncFn(&Swarm, usize)) {
    let run = async |index: usize| {
        let swarm = Swarm::new();
        let writes = swarm.reject_write(index);
        let (code, text) = swarm.run(&format!("{line} --yes")).await;
        let results = swarm.results();
        let writes = writes.load(Ordering::SeqCst);
        let count = |wanted| results.iter().filter(|result| **result == wanted).count();
        let applied = count(AuditResult::Applied);
        let rejected = count(AuditResult::Rejected) + count(AuditResult::Conflict);
        assert_eq!(code, i32::from(rejected > 0), "{line}, write {index}: {text}");
        // One record covers the retry of a network's removal, or the second name of an image.
        assert!(matches!(writes - applied - rejected, 0 | 1), "{line}, write {index}: {text}");
        check(&swarm, rejected).await;
        writes
    };
    let writes = run(usize::MAX).await;
    assert!(writes > 1, "{line}");
    join_all(
        Sweep::Essential
            .one_in(6, 0..writes)
            .into_iter()
            .map(|index| with_bounded_load(run(index))),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_drain_is_undone_or_can_be_finished_whichever_write_fails() {
    fail_each_write("node drain --graceful node-4 --no-pre-pull", async |swarm, rejected| {
        let state = async || {
            let nodes = swarm.list("/nodes").await;
            let services = swarm.list("/services").await;
            let node = nodes.iter().find(|node| node["Description"]["Hostname"] == "node-4");
            let spec = &node.unwrap()["Spec"];
            let is_marked = spec["Labels"].get("skep.drain").is_some()
                || services.iter().any(|s| s["Spec"]["Labels"].get("skep.move").is_some());
            (spec["Availability"].as_str().unwrap().to_owned(), is_marked)
        };
        if rejected > 0 && state().await.1 {
            swarm.expect_success("node drain --graceful node-4 --yes").await;
        } else if rejected > 0 {
            return assert_eq!(state().await, ("active".into(), false));
        }
        assert_eq!(state().await, ("drain".into(), false));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_removal_stops_at_whichever_write_fails() {
    fail_each_write("stack rm shop --detach", async |swarm, rejected| {
        let mut objects = Vec::new();
        for path in ["/services", "/secrets", "/configs", "/networks"] {
            objects.extend(swarm.list(path).await);
        }
        let is_left = |object: &Value| {
            let labels = object.get("Labels").unwrap_or(&object["Spec"]["Labels"]);
            labels["com.docker.stack.namespace"] == "shop"
        };
        assert_eq!(objects.iter().any(is_left), rejected > 0);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_continues_after_whichever_removal_fails() {
    fail_each_write("prune --older-than 0s", async |swarm, rejected| {
        let (_, plan) = swarm.run("prune --older-than 0s --dry-run --json").await;
        let mut values = serde_json::Deserializer::from_str(&plan).into_iter::<Value>();
        let left = values.next().unwrap().unwrap()["remove"].as_array().unwrap().len();
        assert_eq!(left, rejected);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transfer_fails_if_the_engine_cannot_look_into_an_empty_directory() {
    let swarm = Swarm::new();
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Directory);
    header.set_mode(0o700);
    header.set_uid(999);
    header.set_gid(999);
    header.set_size(0);
    for name in ["skep-volume", "skep-volume/db"] {
        archive.append_data(&mut header, name, std::io::empty()).unwrap();
    }
    let body = String::from_utf8(archive.into_inner().unwrap()).unwrap();
    let head = "HTTP/1.1 200 OK\r\nX-Docker-Container-Path-Stat: e30=";
    let download = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let respond_to_lookups = |status: &'static str| {
        for (proxy, engine) in &swarm.proxies {
            let download = download.clone();
            let engine = engine.clone();
            proxy.handler(move |line| {
                let is_download = line.starts_with("GET ") && line.contains("/archive");
                if !is_download {
                    ProxyAction::Forward(engine.clone())
                } else if line.contains(".skep-") {
                    ProxyAction::Respond(REJECTION.replace("400 Bad Request", status))
                } else {
                    ProxyAction::Respond(download.clone())
                }
            });
        }
    };
    let backup = "volume backup shop_db_data --live -o in.tgz";
    let file = swarm.dir.path().join("in.tgz");
    respond_to_lookups("404 Not Found");
    swarm.expect_success(&format!("{backup} --yes")).await;
    let inode = || std::os::unix::fs::MetadataExt::ino(&fs::metadata(&file).unwrap());
    let good = inode();
    respond_to_lookups("500 Internal Server Error");
    for line in
        [backup, "service move shop_db --to node-4", "volume restore shop_db_data --replace in.tgz"]
    {
        let (code, text) = swarm.run(&format!("{line} --yes")).await;
        assert_eq!((code, inode()), (1, good), "{line}: {text}");
    }
}

/// Runs `line` with two managers. The first is lost after it has applied one write, and the second
/// responds only from then on. Returns the second manager too.
async fn run_across_failover(swarm: &Swarm, line: &str) -> (i32, String, MockProxy) {
    let second = MockProxy::new(swarm.demo.socket());
    let is_lost = Arc::new(AtomicBool::new(false));

    let engine = swarm.demo.socket().to_owned();
    let first_is_lost = Arc::clone(&is_lost);
    swarm.proxies[0].0.handler(move |line| {
        if first_is_lost.fetch_or(line.starts_with("POST "), Ordering::SeqCst) {
            ProxyAction::LoseRequest
        } else {
            ProxyAction::Forward(engine.clone())
        }
    });
    let engine = swarm.demo.socket().to_owned();
    second.handler(move |_| {
        if is_lost.load(Ordering::SeqCst) {
            ProxyAction::Forward(engine.clone())
        } else {
            ProxyAction::LoseRequest
        }
    });

    let (code, text) = swarm.run(&format!("-H {} {line}", second.endpoint())).await;
    (code, text, second)
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_starts_its_service_through_another_manager() {
    let swarm = Swarm::new();
    let line = "volume backup shop_db_data --stop -o out.tgz --yes";
    let (code, text, second) = run_across_failover(&swarm, line).await;
    assert!(code == 0 && text.contains(&second.endpoint().to_string()), "{text}");

    let service: Value = serde_json::from_str(&second.get_body("/services/shop_db").await).unwrap();
    assert_eq!(service["Spec"]["Mode"]["Replicated"]["Replicas"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_off_command_is_followed_through_another_manager() {
    let swarm = Swarm::new();
    let (code, text, _) = run_across_failover(&swarm, "run shop_api --yes -- echo survived").await;
    assert!(code == 0 && text.contains("output of: echo survived"), "{text}");
    assert_eq!(swarm.result_of("remove"), Some(AuditResult::Applied));
}

#[tokio::test(flavor = "multi_thread")]
async fn job_survives_a_hangup_under_nohup() {
    let swarm = Swarm::new();
    let line = "volume backup shop_db_data --stop -o out.tgz --yes";
    let mut child = swarm.command(&["nohup"], line).spawn().unwrap();
    let pid = Pid::from_raw(child.id().unwrap() as i32).unwrap();
    while !swarm.demo.requests().iter().any(|request| request.contains("/update")) {
        assert_eq!(child.try_wait().unwrap(), None, "skep exited before it stopped the service");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    kill_process(pid, Signal::HUP).unwrap();
    let output = child.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(swarm.result_of("back up volume"), Some(AuditResult::Applied));
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_stays_on_screen_during_a_backup_and_starts_the_service_before_it_quits() {
    let swarm = Swarm::new();
    let [config, archive] = ["config.toml", "out.tgz"].map(|name| swarm.dir.path().join(name));
    let args = ["--config", config.to_str().unwrap(), "-H", &host(&swarm.demo)];
    let mut tui = Tui::start(80, 24, &args);
    // The plan needs the configs, which load after the services.
    tui.wait_for_text(LONG_TIMEOUT, "edge_proxy");
    tui.keys(":configs\r");
    tui.wait_for_text(LONG_TIMEOUT, "mon_agent_conf");
    // Hold the download, so that the service is stopped when the user quits.
    let (_held, released) = tokio::sync::watch::channel(());
    for (proxy, engine) in &swarm.proxies {
        let released = released.clone();
        let engine = engine.clone();
        proxy.handler(move |line| {
            if line.starts_with("GET ") && line.contains("/archive") {
                ProxyAction::Hold(released.clone(), engine.clone())
            } else {
                ProxyAction::Forward(engine.clone())
            }
        });
    }
    tui.keys(&format!(":backup shop_db_data {} --stop\r", archive.display()));
    tui.wait_for_text(LONG_TIMEOUT, "Plan: back up shop_db_data");
    tui.keys("\x1b");
    tui.wait_until(LONG_TIMEOUT, "the plan closes", |screen| !screen.contains("Plan: "));
    // The form stops the service by default.
    tui.keys(":volumes shop_db_data\r");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "shop_db_data "]);
    tui.keys(&format!("W{}\r", archive.display()));
    tui.wait_for_text(LONG_TIMEOUT, "Plan: back up shop_db_data");
    tui.keys("shop_db_data\r");
    tui.wait_for_text(LONG_TIMEOUT, "reading shop_db_data");
    assert!(tui.in_alternate_screen());
    assert_eq!(swarm.database().await["Mode"]["Replicated"]["Replicas"], 0);
    tui.keys("q");
    tui.wait_for_text(LONG_TIMEOUT, "Quit?");
    tui.keys("y");
    assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 0);
    assert_eq!(swarm.database().await["Mode"]["Replicated"]["Replicas"], 1);
    assert!(!archive.exists());
}
