//! Compares `skep port-forward` with `ssh -L` to the same task.

use std::{
    io,
    net::{TcpListener, TcpStream},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use super::{
    forward_process::{ForwardProcess, exchange},
    median, print_row,
    process::docker,
    ratio,
};
use crate::support::wait_for;

pub const MIB: u64 = 256;
const ROUNDS: usize = 5;
const CONNECTION_TARGET: Duration = Duration::from_millis(250);

pub fn download(port: u16) -> Duration {
    let started_at = Instant::now();
    let mut stream =
        io::BufReader::with_capacity(1 << 18, TcpStream::connect(("127.0.0.1", port)).unwrap());
    assert_eq!(io::copy(&mut stream, &mut io::sink()).unwrap(), MIB << 20);
    started_at.elapsed()
}

/// Needs `SKEP_BENCH_SSH=user@host`, a manager that has the image `lab/app:1.0`.
pub fn against_ssh() {
    let Ok(destination) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| port forward | | skipped: set SKEP_BENCH_SSH to user@manager |");
    };
    let host = format!("ssh://{destination}");
    let docker = |line: &str, last: &[&str]| docker(&host, line, last);
    let node = docker("info --format {{.Swarm.NodeID}}", &[]);
    let servers = format!(
        "nc -ll -p 7001 -e cat & nc -ll -p 7000 -e busybox dd if=/dev/zero bs=1M count={MIB} \
         status=none"
    );
    let create = format!(
        "service create --no-resolve-image --name forwarded --stop-signal KILL \
         --constraint node.id=={node} lab/app:1.0 sh -c"
    );
    docker(&create, &[&servers]);
    let container = docker("ps --quiet --filter name=forwarded", &[]);
    let address =
        docker("inspect --format {{.NetworkSettings.Networks.bridge.IPAddress}}", &[&container]);

    let free_port = || TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let theirs = [free_port(), free_port()];
    let mut ssh = Command::new("ssh");
    for (local, remote) in theirs.iter().zip([7000, 7001]) {
        ssh.arg("-L").arg(format!("127.0.0.1:{local}:{address}:{remote}"));
    }
    let mut ssh = ssh.args(["-N", &destination]).stdin(Stdio::null()).spawn().unwrap();
    wait_for("ssh", || exchange(theirs[1], b"ping").ok());
    let dir = tempfile::tempdir().unwrap();
    let forward =
        ForwardProcess::start(dir.path(), (&["-H", &host], &[]), "forwarded", &[7000, 7001]);

    // Alternate, so that a change in the machine's load affects both.
    let (mut by_skep, mut by_ssh): (Vec<_>, Vec<_>) =
        (0..ROUNDS).map(|_| (download(forward.ports[0]), download(theirs[0]))).unzip();
    by_skep.sort();
    by_ssh.sort();
    let by_skep = by_skep[ROUNDS / 2];
    let by_ssh = by_ssh[ROUNDS / 2];
    let [ours, baseline] = [by_skep, by_ssh].map(|time| MIB as f64 / time.as_secs_f64());
    let detail = format!("{ours:.0} / {baseline:.0} MiB/s; target at least 0.8");
    print_row("port forward: throughput / `ssh -L`", ratio(by_ssh, by_skep), &detail);

    let round_trip = |port| median(21, || assert_eq!(exchange(port, b"ping").unwrap(), "ping"));
    let ours = round_trip(forward.ports[1]);
    let baseline = round_trip(theirs[1]);
    let detail = format!("{ours:.1?} to connect, echo and close; `ssh -L` takes {baseline:.1?}");
    print_row("port forward: one connection / 250 ms", ratio(ours, CONNECTION_TARGET), &detail);
    let _ = ssh.kill();
    let _ = ssh.wait();
    docker("service rm forwarded", &[]);
}
