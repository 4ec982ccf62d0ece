//! Compares `skep service update` with Docker's, for an image that takes long to download.

use std::time::{Duration, Instant};

use skep::cluster::Timestamp;

use super::{print_row, process::docker, ratio, support::skep_command};

/// The size of the layer that is new in each release.
const LAYER_MIB: u32 = 7;

struct Swarm {
    host: String,
    registry: String,
}

impl Swarm {
    fn docker(&self, line: &str) -> String {
        docker(&self.host, line, &[])
    }

    /// Pushes an image with a layer that no node has, and returns its name.
    fn push(&self) -> String {
        let image = format!("{}/released:{}", self.registry, fastrand::u32(..));
        let fill = format!("busybox dd if=/dev/urandom of=/data bs=1M count={LAYER_MIB}");
        self.docker(&format!("run --network none --name released lab/app:1.0 {fill}"));
        self.docker(&format!("commit released {image}"));
        self.docker("rm released");
        self.docker(&format!("push {image}"));
        self.docker(&format!("rmi {image}"));
        image
    }

    /// Creates a service with `flags`, and runs `update` on it. Returns the time that this takes, and
    /// the time between the first stop and the last start of a task.
    fn release(&self, flags: &str, update: impl FnOnce(&str)) -> (Duration, Duration) {
        self.docker(&format!(
            "service create --no-resolve-image --name released --endpoint-mode dnsrr \
             --stop-signal KILL {flags} lab/app:1.0 sleep 100000"
        ));
        let started_at = Instant::now();
        update("released");
        let elapsed = started_at.elapsed();

        let times = |state: &str| {
            let tasks = self.docker(&format!("service ps -q -f desired-state={state} released"));
            let times =
                docker(&self.host, &format!("inspect {tasks} -f"), &["{{json .Status.Timestamp}}"]);
            Vec::from_iter(
                times.lines().filter_map(|time| Timestamp::parse(time.trim_matches('"'))),
            )
        };
        let stopped = times("shutdown").into_iter().min().unwrap();
        let started = times("running").into_iter().max().unwrap();
        self.docker("service rm released");
        (elapsed, stopped.age(started))
    }

    fn update_with_skep(&self, service: &str, flags: &[&str]) {
        let mut command = skep_command();
        command.args(["-H", &self.host, "service", "update", "--yes", service]).args(flags);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Releases a new image with skep, and then another one with Docker.
    fn compare(&self, flags: &str) -> [(Duration, Duration); 2] {
        let [first, second] = [self.push(), self.push()];
        let with_docker = |service: &str| {
            self.docker(&format!("service update --image {second} {service}"));
        };
        [
            self.release(flags, |service| self.update_with_skep(service, &["--image", &first])),
            self.release(flags, with_docker),
        ]
    }
}

/// Needs `SKEP_BENCH_SOCKET`, the manager of three nodes that have the images `lab/app:1.0` and
/// `lab/app:1.1`, and `SKEP_BENCH_REGISTRY`, the address of a slow registry without a login.
pub fn against_docker() {
    let (Ok(socket), Ok(registry)) =
        (std::env::var("SKEP_BENCH_SOCKET"), std::env::var("SKEP_BENCH_REGISTRY"))
    else {
        return println!("| release | | skipped: set SKEP_BENCH_SOCKET and SKEP_BENCH_REGISTRY |");
    };
    let swarm = Swarm { host: format!("unix://{socket}"), registry };
    let worker = swarm.docker("node ls --quiet --filter role=worker");
    let pin = format!("--constraint node.id=={}", worker.lines().next().unwrap());

    let [(_, ours), (_, theirs)] = swarm.compare(&pin);
    let detail = format!("{ours:.1?} / {theirs:.1?}; target at most 0.2");
    print_row("release: downtime of one replica / Docker's", ratio(ours, theirs), &detail);

    let [(ours, _), (theirs, _)] = swarm.compare("--replicas 3");
    let detail = format!("{ours:.1?} / {theirs:.1?}; target at most 0.5");
    print_row("release: rollout over three nodes / Docker's", ratio(ours, theirs), &detail);

    let flags = ["--image", "lab/app:1.1", "--no-resolve-image", "--no-pre-pull"];
    let [with, without] = [&flags[..3], &flags]
        .map(|flags| swarm.release(&pin, |service| swarm.update_with_skep(service, flags)).0);
    let detail = format!("{with:.1?} / {without:.1?}; target at most 2 s more");
    print_row(
        "release: an image that the node has / with `--no-pre-pull`",
        ratio(with, without),
        &detail,
    );
}
