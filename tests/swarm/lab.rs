//! Runs a real Swarm on this machine, with three managers, two workers and mixed engine versions.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::PathBuf,
    process::{Command, Output},
    time::{Duration, Instant},
};

use rustix::fs::{FlockOperation, flock};
use serde_json::Value;

use crate::{
    support::{skep, wait},
    tui::{SHORT_TIMEOUT, Tui},
};

/// A Go template for a service's update state. It is empty until the manager starts the update.
pub const UPDATE_STATE: &str = "{{with .UpdateStatus}}{{.State}}{{end}}";

/// The flag for an update that is expected to fail. Swarm pauses or rolls back an update only if a
/// task fails within the monitoring period, which can take several seconds on a busy machine. The
/// first failure ends the period, so its length costs no time.
pub const MONITOR_UNTIL_FAILURE: &str = "--update-monitor=60s";

pub struct Lab {
    dir: PathBuf,
    net: String,
    bridge: String,
    engines: String,
    managers: u32,
    workers: u32,
    _lock: File,
    vm_lock: Option<File>,
}

/// The file in a lab's directory that its test run keeps locked.
const LOCK_FILE: &str = "owner";

/// The engines of nodes 1, 2, … unless `SKEP_ENGINES` overrides them.
const DEFAULT_ENGINES: &str = "bookworm trixie sid+containerd bookworm trixie";

/// A Go template for the task list that is printed after a scenario fails.
const TASK: &str = "{{.ID}} {{.Name}} {{.Node}} desired {{.DesiredState}}, current \
    {{.CurrentState}} {{.Error}}";

/// The maximum number of labs that can run on one machine at the same time.
const MAX_LABS: u32 = 100;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The errors with which the Docker CLI loses a race against Swarm's own writes. The CLI doesn't
/// retry, and its exit code is the same as for any other error.
const TRANSIENT_ERRORS: [&str; 2] = [
    // Swarm has not yet marked the tasks of a removed service, so they still hold its networks.
    "is in use by task",
    // Swarm has recorded a new status between the CLI's read of an object and its write.
    "update out of sequence",
];

/// How long one of the [`TRANSIENT_ERRORS`] may last.
const TRANSIENT_TIMEOUT: Duration = Duration::from_secs(10);

impl Lab {
    /// Starts the lab, and panics if that is not possible.
    pub fn up() -> Self {
        Self::with_size([3, 2])
    }

    /// Like [`Self::up`], with `[managers, workers]` nodes.
    pub fn with_size(size: [u32; 2]) -> Self {
        Self::launch(&configured_engines(), size)
    }

    /// Like [`Self::with_size`], with one more worker that is a virtual machine. It has the next
    /// free number, and Debian's kernel with IPVS and cgroup v2.
    ///
    /// Only that node can route virtual IPs and the routing mesh, to tasks on any node. It is
    /// emulated and slow, so use it only in the tests of [`crate::is_full`]. The methods that enter
    /// a node's namespaces or signal its engine don't work on it.
    pub fn with_vm([managers, workers]: [u32; 2]) -> Self {
        let configured = configured_engines();
        let engines = configured.split_whitespace().cycle().take((managers + workers) as usize);
        let engines = engines.chain(["vm"]).collect::<Vec<_>>().join(" ");
        // Two emulated nodes would starve each other.
        let vm_lock = File::create(concat!(env!("CARGO_TARGET_TMPDIR"), "/vm.lock")).unwrap();
        flock(&vm_lock, FlockOperation::LockExclusive).expect("failed to wait for the other VM");
        let mut lab = Self::launch(&engines, [managers, workers + 1]);
        lab.vm_lock = Some(vm_lock);
        lab
    }

    /// Like [`Self::with_size`], but all nodes run the first of the configured engines.
    pub fn with_one_engine(size: [u32; 2]) -> Self {
        Self::launch(configured_engines().split_whitespace().next().unwrap_or_default(), size)
    }

    /// Starts a single manager with the newest engine, for features that older leaders drop.
    pub fn with_newest_engine() -> Self {
        Self::launch("sid", [1, 0])
    }

    /// Makes the node's join attempts stall. It can fetch the root certificate and its own
    /// certificate, but all later connections to the manager are dropped.
    pub fn break_joins(&self, node: u32) {
        let netns = format!("--net=/run/netns/{}n{node}", self.bridge);
        let syn = ["-p", "tcp", "--dport", "2377", "--syn"];
        let limit = ["-m", "limit", "--limit", "1/hour", "--limit-burst", "2", "-j", "ACCEPT"];
        for rule in [&["-j", "DROP"][..], &limit] {
            let mut command = Command::new("nsenter");
            command.args([&netns, "iptables", "-I", "OUTPUT"]).args(syn).args(rule);
            assert!(command.status().expect("failed to run nsenter").success());
        }
    }

    /// Runs a command, given as words separated by spaces, in the node's network namespace. Returns
    /// true if it succeeds.
    pub fn run_in_network(&self, node: u32, command: &str) -> bool {
        let status = self.command_in_network(node).args(command.split(' ')).status();
        status.is_ok_and(|status| status.success())
    }

    /// Returns a command that runs its arguments in the node's network namespace.
    pub fn command_in_network(&self, node: u32) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}n{node}", self.bridge));
        command
    }

    /// Starts a lab and assigns `engines` to its nodes round-robin.
    fn launch(engines: &str, [managers, workers]: [u32; 2]) -> Self {
        let mut engine_cycle = engines.split_whitespace().cycle();
        let node_engines = (0..managers + workers)
            .map_while(|_| engine_cycle.next())
            .collect::<Vec<_>>()
            .join(" ");
        let (number, dir, lock) = lock_lab_dir();
        let net = format!("10.79.{number}");
        let bridge = format!("swskep{number}");
        let lab = Self {
            dir,
            net,
            bridge,
            engines: node_engines,
            managers,
            workers,
            _lock: lock,
            vm_lock: None,
        };
        lab.clear().expect("failed to remove what a killed test run has left");
        lab.start_swarm();
        lab
    }

    /// Removes the lab's nodes and files. The lock file stays, because another scenario could
    /// otherwise create it again and take the directory while this one is still emptying it.
    fn clear(&self) -> std::io::Result<()> {
        self.run(&["down"]);
        for entry in std::fs::read_dir(&self.dir)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                std::fs::remove_dir_all(entry.path())?;
            } else if entry.file_name() != LOCK_FILE {
                std::fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Starts the nodes, and returns once all of them are ready.
    fn start_swarm(&self) {
        let out = self.run(&["up", &self.managers.to_string(), &self.workers.to_string()]);
        assert!(
            out.status.success(),
            "failed to start the Swarm:\n{}{}",
            String::from_utf8_lossy(&out.stdout),
            String::from_utf8_lossy(&out.stderr)
        );
    }

    /// Returns the name of the host side of the node's veth pair.
    pub fn host_interface(&self, node: u32) -> String {
        format!("{}v{node}", self.bridge)
    }

    /// Returns each node's hostname and engine version, such as `20.10` or `29.7`.
    pub fn versions(&self) -> Vec<(String, String)> {
        let format = "{{.Hostname}} {{.EngineVersion}}";
        let list = self.docker(1, &["node", "ls", "--format", format]);
        let parse_line = |line: &str| {
            let (host, version) = line.split_once(' ')?;
            let major_minor = version.splitn(3, '.').take(2).collect::<Vec<_>>().join(".");
            Some((host.to_owned(), major_minor))
        };
        list.lines().filter_map(parse_line).collect()
    }

    /// Returns the hostname of a node that runs Engine 29 or later. These engines report a failed
    /// image pull and retry it, whereas older ones reject the task.
    pub fn node_that_retries_pulls(&self) -> Option<String> {
        let retries = |version: &str| {
            version.split('.').next().and_then(|v| v.parse::<u32>().ok()).is_some_and(|v| v >= 29)
        };
        self.versions().into_iter().find(|(_, v)| retries(v)).map(|(host, _)| host)
    }

    /// Returns a command that runs the lab script on this lab.
    pub fn script(&self) -> Command {
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/swarm/lab"));
        command
            .env("LAB", &self.dir)
            .env("NET", &self.net)
            .env("BR", &self.bridge)
            .env("ENGINES", &self.engines)
            .env("ENGINE_CACHE", concat!(env!("CARGO_TARGET_TMPDIR"), "/engines"))
            .env("SSH", "1")
            .env_remove("DOCKER_HOST");
        command
    }

    /// Runs a subcommand of the lab script.
    pub fn run(&self, args: &[&str]) -> Output {
        self.script().args(args).output().expect("failed to run the lab script")
    }

    /// Runs `docker` against a node and returns its trimmed output. Repeats the command after one
    /// of the [`TRANSIENT_ERRORS`], and panics if it fails otherwise or keeps failing.
    pub fn docker(&self, node: u32, args: &[&str]) -> String {
        let started_at = Instant::now();
        loop {
            let out = self.try_docker(node, args);
            if out.status.success() {
                return String::from_utf8_lossy(&out.stdout).trim().to_owned();
            }
            let err = String::from_utf8_lossy(&out.stderr);
            let is_transient = TRANSIENT_ERRORS.iter().any(|message| err.contains(message));
            let can_repeat = is_transient && started_at.elapsed() < TRANSIENT_TIMEOUT;
            assert!(can_repeat, "docker {args:?} on node {node}: {err}");
            println!("        repeating docker {args:?}: {}", err.trim());
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    pub fn try_docker(&self, node: u32, args: &[&str]) -> Output {
        Command::new("docker")
            .env("DOCKER_HOST", self.endpoint(node))
            .args(args)
            .output()
            .expect("failed to run docker")
    }

    /// Runs skep against a node and returns its exit code, and its stdout followed by its stderr.
    pub fn skep(&self, node: u32, args: &[&str]) -> (i32, String) {
        skep(&[&["-H", &self.endpoint(node)], args].concat())
    }

    /// Sends a request to a node's engine, and returns the status code and the body of the
    /// response. The status is 0 if the engine doesn't respond.
    pub fn request(&self, node: u32, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let head = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
        let exchange = || -> std::io::Result<String> {
            let mut socket = UnixStream::connect(self.path(&format!("n{node}/docker.sock")))?;
            socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
            socket.write_all(
                format!("{method} {path} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes(),
            )?;
            let mut response = String::new();
            socket.read_to_string(&mut response)?;
            Ok(response)
        };
        let response = exchange().unwrap_or_default();
        let status = response.split(' ').nth(1).and_then(|word| word.parse().ok()).unwrap_or(0);
        let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        (status, serde_json::from_str(body).unwrap_or_default())
    }

    /// Returns the numbers of all nodes.
    pub fn nodes(&self) -> std::ops::RangeInclusive<u32> {
        1..=self.managers + self.workers
    }

    pub fn endpoint(&self, node: u32) -> String {
        format!("unix://{}/n{node}/docker.sock", self.dir.display())
    }

    /// Returns the path of `name` in the lab's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn address(&self, node: u32) -> String {
        format!("{}.{node}", self.net)
    }

    /// Returns the SSH endpoint of the node's engine.
    pub fn ssh_endpoint(&self, node: u32) -> String {
        format!("ssh://root@{}{}/n{node}/docker.sock", self.address(node), self.dir.display())
    }

    /// Returns the number of SSH logins that the node has accepted.
    pub fn login_count(&self, node: u32) -> usize {
        let log = std::fs::read_to_string(self.path(&format!("n{node}/sshd.log")));
        log.unwrap_or_default().matches("Accepted publickey").count()
    }

    /// Powers on a node with extra dockerd arguments.
    pub fn start_with(&self, node: u32, arguments: &str) {
        let out = self
            .script()
            .env("DOCKERD_ARGS", arguments)
            .args(["start", &node.to_string()])
            .output();
        let out = out.expect("failed to run the lab script");
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    }

    /// Returns the PID of the node's init process. Killing it stops the whole node.
    fn init_pid(&self, node: u32) -> String {
        let pid = std::fs::read_to_string(self.path(&format!("n{node}/unshare.pid")))
            .expect("the node should be running");
        let child =
            Command::new("pgrep").args(["-P", pid.trim()]).output().expect("failed to run pgrep");
        String::from_utf8_lossy(&child.stdout).trim().to_owned()
    }

    /// Runs a shell script in the node's file system. Returns true if it succeeds.
    pub fn run_on_node(&self, node: u32, script: &str) -> bool {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.init_pid(node), "--mount", "--pid", "sh", "-c", script]);
        command.status().is_ok_and(|status| status.success())
    }

    /// Returns a closure that kills all of the node's processes. It is faster than the lab script.
    pub fn power_off(&self, node: u32) -> impl FnOnce() {
        let init = self.init_pid(node);
        move || {
            let status = Command::new("kill").args(["-9", &init]).status();
            assert!(status.expect("failed to run kill").success());
        }
    }

    /// Gracefully restarts a worker's engine while the node keeps running, and waits until the
    /// Swarm reports the node as ready.
    ///
    /// A graceful restart takes about as long as the heartbeat timeout. If the old session expires
    /// while the new one is registering, Swarm marks the node as down and never corrects it, even
    /// though the node is connected. Another restart is the only way to clear that state.
    pub fn restart_engine(&self, node: u32) {
        for _ in 0..3 {
            self.restart_dockerd(node);
            if self.rejoins(node) {
                return;
            }
            println!("        node{node} is still down after its engine restarted");
        }
        panic!("node{node} did not rejoin the Swarm");
    }

    /// Powers on a manager whose address has changed, and waits until it is reported as ready.
    ///
    /// The node's agent registers only if it dials another manager before its own manager has
    /// started. Otherwise it uses its own manager, which the leader can't reach, and the node stays
    /// down until it boots again.
    pub fn start_moved_manager(&self, node: u32) {
        for _ in 0..8 {
            self.start_with(node, "");
            if self.rejoins(node) {
                return;
            }
            println!("        node{node} has not registered from its new address");
            self.crash(node);
        }
        panic!("node{node} did not rejoin the Swarm");
    }

    /// Returns true if the node connects to a manager and is reported as ready within 20 seconds.
    fn rejoins(&self, node: u32) -> bool {
        let prints = |node: u32, args: &[&str], expected: &str| {
            self.try_docker(node, args).stdout.trim_ascii() == expected.as_bytes()
        };
        let name = format!("node{node}");
        let started_at = Instant::now();
        while started_at.elapsed() < Duration::from_secs(20) {
            // Check the connection first. Until then, "ready" may describe the old session.
            let is_connected =
                prints(node, &["info", "--format", "{{.Swarm.LocalNodeState}}"], "active");
            std::thread::sleep(Duration::from_millis(500));
            let state = ["node", "inspect", &name, "--format", "{{.Status.State}}"];
            if is_connected && prints(1, &state, "ready") {
                return true;
            }
        }
        false
    }

    fn restart_dockerd(&self, node: u32) {
        let engine = format!("^dockerd --data-root {}/n{node}/data", self.dir.display());
        let pid = || {
            let out =
                Command::new("pgrep").args(["-f", &engine]).output().expect("failed to run pgrep");
            String::from_utf8_lossy(&out.stdout).lines().next().map(str::to_owned)
        };
        let old_pid = pid().expect("dockerd should be running");
        let read = |name: &str| {
            std::fs::read(format!("/proc/{old_pid}/{name}")).expect("dockerd should be running")
        };
        let args = read("cmdline");
        let environment = read("environ");
        let path = environment.split(|b| *b == 0).find_map(|v| v.strip_prefix(b"PATH="));
        let path = String::from_utf8_lossy(path.expect("dockerd should have a PATH")).into_owned();
        Command::new("kill").args(["-TERM", &old_pid]).status().expect("failed to run kill");
        wait(Duration::from_secs(30), "the engine has exited", || pid().is_none());
        let args = args.split(|b| *b == 0).filter(|w| !w.is_empty());
        let args: Vec<String> = args.map(|w| String::from_utf8_lossy(w).into_owned()).collect();
        let log = std::fs::File::options().append(true).open(self.path(&format!("n{node}/log")));
        let mut engine = Command::new("nsenter")
            .args(["--target", &self.init_pid(node), "--mount", "--uts", "--net", "--pid", "--"])
            .args(args)
            .env("PATH", path)
            .stdin(std::process::Stdio::null())
            .stdout(std::process::Stdio::null())
            .stderr(log.expect("failed to open the node's log"))
            .spawn()
            .expect("failed to run nsenter");
        // Reap the process when the node shuts down.
        std::thread::spawn(move || engine.wait());
        let socket = self.path(&format!("n{node}/docker.sock"));
        wait(Duration::from_secs(30), "the engine responds again", || {
            socket.exists() && self.try_docker(node, &["version"]).status.success()
        });
    }

    /// Returns the current time on the node's clock, which its event timestamps use.
    pub fn now(&self, node: u32) -> String {
        self.docker(node, &["info", "--format", "{{.SystemTime}}"])
    }

    /// Returns the nodes that any manager's events have reported as down since `since`.
    pub fn nodes_lost_since(&self, since: &str) -> Vec<String> {
        let mut lost = Vec::new();
        for manager in 1..=self.managers {
            let until = self.now(manager);
            let format = "{{index .Actor.Attributes \"state.new\"}} {{.Actor.Attributes.name}}";
            let args = ["events", "--since", since, "--until", &until, "--filter", "type=node"];
            let out = self.docker(manager, &[&args[..], &["--format", format]].concat());
            lost.extend(out.lines().filter_map(|l| l.strip_prefix("down ").map(str::to_owned)));
        }
        lost.sort();
        lost.dedup();
        lost
    }

    pub fn crash(&self, node: u32) {
        self.run(&["crash", &node.to_string()]);
    }

    /// Suspends the node's engine, so that it accepts connections but never responds.
    pub fn freeze(&self, node: u32) {
        // Stop only dockerd. The processes that hold the node's namespaces must still see it exit.
        let engine = format!("^dockerd --data-root {}/n{node}/data", self.dir.display());
        let status = Command::new("pkill").args(["-STOP", "-f", &engine]).status();
        assert!(status.expect("failed to run pkill").success());
    }

    pub fn start(&self, node: u32) {
        let out = self.run(&["start", &node.to_string()]);
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    }

    /// Creates a service whose containers sleep, and waits for it to converge.
    pub fn service(&self, name: &str, replicas: u32, extra_args: &[&str]) {
        let replicas = replicas.to_string();
        let mut args = vec![
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            name,
            "--replicas",
            &replicas,
            "--stop-grace-period",
            "1s",
            "--update-monitor",
            "2s",
            "--restart-delay",
            "1s",
        ];
        args.extend(extra_args);
        args.extend(["lab/app:1.0", "sleep", "100000"]);
        self.docker(1, &args);
        self.wait_for_replicas(name, &replicas);
    }

    /// Creates the service `web`, with three replicas, a label and a password in its environment.
    pub fn create_web_service(&self) {
        self.service("web", 3, &["--label", "team=hive", "--env", "DB_PASSWORD=hunter2"]);
    }

    /// Waits until Docker reports that all `replicas` of the service are running.
    pub fn wait_for_replicas(&self, name: &str, replicas: &str) {
        let expected = format!("{replicas}/{replicas}");
        let filter = format!("name={name}");
        // An emulated node can take minutes to start its first task.
        let seconds = if self.engines.split(' ').any(|engine| engine == "vm") { 300 } else { 60 };
        wait(Duration::from_secs(seconds), &format!("{name} has {expected}"), || {
            let args = ["service", "ls", "--filter", &filter, "--format", "{{.Replicas}}"];
            self.try_docker(1, &args).stdout.trim_ascii() == expected.as_bytes()
        });
    }

    /// Prints the nodes, the tasks that are not in their desired state, and the end of the engine
    /// log of each node that is down or has failed to stop a task.
    pub fn print_diagnostics(&self) {
        let output = |manager: u32, args: &[&str]| {
            let out = self.try_docker(manager, args);
            out.status.success().then(|| String::from_utf8_lossy(&out.stdout).into_owned())
        };
        let responding = (1..=self.managers).find_map(|m| Some((m, output(m, &["node", "ls"])?)));
        let Some((manager, nodes)) = responding else {
            return println!("no manager is responding");
        };
        println!("{nodes}");
        for node in self.nodes() {
            let name = format!("node{node}");
            let tasks =
                output(manager, &["node", "ps", "--format", TASK, &name]).unwrap_or_default();
            // The CLI repeats some tasks.
            let unsettled: BTreeSet<&str> = tasks.lines().filter(|l| !is_settled(l)).collect();
            unsettled.iter().for_each(|task| println!("{task}"));
            let is_down = nodes.lines().any(|line| line.contains(&name) && line.contains(" Down "));
            if is_down || tasks.contains("desired Shutdown, current Running") {
                let log = std::fs::read_to_string(self.path(&format!("n{node}/log")));
                let log = log.unwrap_or_default();
                let last: Vec<&str> = log.lines().rev().take(10).collect();
                last.iter().rev().for_each(|line| println!("{name}: {line}"));
            }
        }
    }

    /// Returns the start of the stack trace of an engine that has crashed by itself, if any. Nodes
    /// that a scenario has powered off leave no trace.
    pub fn engine_crash(&self) -> Option<String> {
        self.nodes().find_map(|node| {
            if UnixStream::connect(self.path(&format!("n{node}/docker.sock"))).is_ok() {
                return None;
            }
            let log = std::fs::read(self.path(&format!("n{node}/log"))).ok()?;
            let trace: String = String::from_utf8_lossy(&log)
                .lines()
                .skip_while(|line| {
                    !line.starts_with("panic: ") && !line.starts_with("fatal error: ")
                })
                .take(30)
                .map(|line| ["node", &node.to_string(), ": ", line, "\n"].concat())
                .collect();
            (!trace.is_empty()).then_some(trace)
        })
    }

    pub fn inspect(&self, service: &str, format: &str) -> String {
        self.docker(1, &["service", "inspect", service, "--format", format])
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = self.clear();
    }
}

/// Starts the TUI against `node` and waits until it is connected.
pub fn open_tui(lab: &Lab, node: u32) -> Tui {
    let tui = Tui::start(120, 40, &["-H", &lab.endpoint(node)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui
}

fn configured_engines() -> String {
    std::env::var("SKEP_ENGINES").unwrap_or_else(|_| DEFAULT_ENGINES.into())
}

/// Returns true if a line in the `TASK` format shows a task that is in its desired state.
fn is_settled(task: &str) -> bool {
    ["Running", "Shutdown", "Complete"]
        .iter()
        .any(|state| task.contains(&format!("desired {state}, current {state}")))
}

/// Locks a lab directory for as long as the returned file is open. The returned number also
/// reserves a subnet and a bridge name.
fn lock_lab_dir() -> (u32, PathBuf, File) {
    for number in 0..MAX_LABS {
        let dir = std::env::temp_dir().join(format!("skep-lab-{number}"));
        std::fs::create_dir_all(&dir).expect("failed to create the lab directory");
        let lock_file = File::create(dir.join(LOCK_FILE)).expect("failed to create the lock file");
        // A test run in another container can't see our processes, but it does see our locks.
        if flock(&lock_file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return (number, dir, lock_file);
        }
    }
    panic!("{MAX_LABS} labs are already running");
}
