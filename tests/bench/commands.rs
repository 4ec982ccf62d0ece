//! The everyday commands compared with the Docker CLI's, by Swarm size and network delay.

use std::{
    io::{Read, Write},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use serde_json::json;

use crate::{
    print_row,
    process::{DemoServer, scratch_dir},
    ratio,
    support::skep_command,
};

const RUNS: usize = 5;
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(100);
/// The numbers of nodes, services, tasks and stacks.
const SIZES: [(&str, [&str; 4]); 2] =
    [("small", ["3", "15", "30", "3"]), ("large", ["200", "2000", "100000", "200"])];

const DEPLOY: &str = "stack deploy -d --resolve-image=never -c {file} bench";

/// The name of each row, skep's command, and Docker's if it differs. `{n}` is new in every run.
const ROWS: [(&str, &str, Option<&str>); 17] = [
    ("service ls", "service ls", None),
    ("service ps", "service ps bench_db", None),
    ("service inspect", "service inspect bench_db", None),
    ("stack ls", "stack ls", None),
    ("stack ps", "stack ps bench", None),
    ("nodes", "nodes", Some("node ls")),
    ("logs -n 20", "service logs -n 20 bench_db", None),
    ("exec", "exec bench_db -- echo hi", Some("exec {container} echo hi")),
    ("cp", "cp bench_db:/etc/hostname {out}", Some("cp {container}:/etc/hostname {out}")),
    ("df", "df", Some("system df")),
    ("images", "images", None),
    ("volume ls", "volume ls", None),
    ("stack deploy, no change", DEPLOY, None),
    ("stack deploy, one change", "stack deploy -d --resolve-image=never -c {changed} bench", None),
    ("service scale", "service scale -d bench_web={replicas}", None),
    ("service update", "service update -d --no-resolve-image --env-add N={n} bench_queue", None),
    ("service update --force", "service update -d --no-resolve-image --force bench_cron", None),
];

/// Measures the simulated Swarms, with and without a delay.
pub fn simulated() {
    for (size, [nodes, services, tasks, stacks]) in SIZES {
        let args = ["--nodes", nodes, "--services", services, "--tasks", tasks, "--stacks", stacks];
        let server = DemoServer::start(&args);
        let direct = format!("unix://{}", server.socket.display());
        let slow = format!("unix://{}", start_slow_link(&server.socket, size).display());

        let mut swarm = Swarm::prepare(&direct);
        // The addresses of the simulated nodes lead nowhere.
        swarm.measure(&format!("{size}, local"), &direct, &["--manager-only"]);
        swarm.reset();
        swarm.measure(&format!("{size}, 100 ms"), &slow, &["--manager-only"]);
    }
}

/// Measures the test manager `SKEP_BENCH_SSH` with skep's default settings, over whatever link and
/// SSH config lead to it.
pub fn real() {
    let manager = std::env::var("SKEP_BENCH_SSH").expect("SKEP_BENCH_SSH must name a test manager");
    let host = format!("ssh://{manager}");
    let mut swarm = Swarm::prepare(&host);
    swarm.measure("real, SSH", &host, &[]);
    swarm.docker("stack rm bench");
}

/// A Swarm with the stack that the commands work on.
struct Swarm {
    host: String,
    manager: String,
    container: String,
    runs: usize,
}

impl Swarm {
    fn prepare(host: &str) -> Self {
        let mut swarm =
            Self { host: host.into(), manager: String::new(), container: String::new(), runs: 0 };
        swarm.manager = swarm.docker("info --format {{.Name}}");
        swarm.reset();
        swarm
    }

    fn docker(&self, line: &str) -> String {
        let output =
            Command::new("docker").args(["-H", &self.host]).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "docker {line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Deploys the original stack, and waits until its tasks run.
    fn reset(&mut self) {
        self.docker(&DEPLOY.replace("{file}", &self.compose_file(0)));
        let started_at = Instant::now();
        while self.docker("stack services bench --format {{.Replicas}}").lines().any(|r| r != "1/1")
        {
            assert!(started_at.elapsed() < Duration::from_secs(120), "the stack did not start");
            thread::sleep(Duration::from_millis(500));
        }
        let task = self.docker("service ps -q --filter desired-state=running bench_db");
        self.container = self.docker(&format!(
            "inspect --type task -f {{{{.Status.ContainerStatus.ContainerID}}}} {task}"
        ));
    }

    fn compose_file(&self, version: usize) -> String {
        let service = json!({ "image": "lab/app:1.0", "command": ["sleep", "86400"], "stop_grace_period": "1s" });
        let mut services = json!({ "web": service, "api": service, "db": service, "queue": service, "cron": service });
        services["api"]["environment"] = json!({ "VERSION": version.to_string() });
        let constraint = format!("node.hostname=={}", self.manager);
        services["db"]["deploy"] = json!({ "placement": { "constraints": [constraint] } });

        let path = scratch_dir().join(format!("bench-{version}.yml"));
        std::fs::write(&path, json!({ "version": "3.9", "services": services }).to_string())
            .unwrap();
        path.display().to_string()
    }

    fn measure(&mut self, label: &str, host: &str, flags: &[&str]) {
        for (name, own, docker) in ROWS {
            let (mut own_times, mut docker_times) = (Vec::new(), Vec::new());
            for _ in 0..RUNS {
                let mut skep = skep_command();
                skep.args(flags).args(["-H", host]).args(self.arguments(own));
                // Docker asks for no confirmation either.
                skep.args(own.contains(" -d ").then_some("--yes"));
                own_times.push(time(skep));

                let mut cli = Command::new("docker");
                cli.args(["-H", host]).args(self.arguments(docker.unwrap_or(own)));
                docker_times.push(time(cli));
            }

            let [own, docker] = [own_times, docker_times].map(|mut times| {
                times.sort();
                times[RUNS / 2]
            });
            let detail = format!("{:.2} s / {:.2} s", own.as_secs_f64(), docker.as_secs_f64());
            print_row(&format!("{label}: {name} / Docker's"), ratio(own, docker), &detail);
        }
    }

    fn arguments(&mut self, line: &str) -> Vec<String> {
        self.runs += 1;
        let out = scratch_dir().join(format!("copy-{}", self.runs));
        let values = [
            ("{file}", self.compose_file(0)),
            ("{changed}", self.compose_file(self.runs)),
            ("{container}", self.container.clone()),
            ("{out}", out.display().to_string()),
            ("{n}", self.runs.to_string()),
            ("{replicas}", (2 + self.runs % 3).to_string()),
        ];
        let line =
            values.iter().fold(line.to_owned(), |line, (name, value)| line.replace(name, value));
        line.split(' ').map(str::to_owned).collect()
    }
}

fn time(mut command: Command) -> Duration {
    let started_at = Instant::now();
    let output =
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    started_at.elapsed()
}

/// Returns a socket that leads to `engine` with a delay. As with TCP, a connection costs a round trip.
fn start_slow_link(engine: &Path, name: &str) -> PathBuf {
    let socket = scratch_dir().join(format!("{name}-slow.sock"));
    let listener = UnixListener::bind(&socket).unwrap();
    let engine = engine.to_owned();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let engine = engine.clone();
            thread::spawn(move || {
                thread::sleep(SLOW_ROUND_TRIP);
                let Ok(server) = UnixStream::connect(engine) else { return };
                delay(client.try_clone().unwrap(), server.try_clone().unwrap());
                delay(server, client);
            });
        }
    });
    socket
}

/// Passes on what arrives from `from` half a round trip later.
fn delay(mut from: UnixStream, mut to: UnixStream) {
    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 18];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let _ = sender.send((Instant::now() + SLOW_ROUND_TRIP / 2, buffer[..length].to_vec()));
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let _ = to.write_all(&chunk);
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}
