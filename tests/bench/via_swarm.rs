//! Compares the route through the Swarm with SSH to the same worker.

use std::{fs, path::Path, time::Duration};

use super::{
    forward::{MIB, download},
    forward_process::ForwardProcess,
    median, print_row,
    process::{docker, memory},
    ratio,
    support::skep_command,
};

const SHELL_TARGET: Duration = Duration::from_secs(3);
const ROUNDS: usize = 5;

/// Returns the options of a skep that logs in to the nodes as `login`.
fn options(dir: &Path, host: &str, login: &str) -> [String; 4] {
    let config = dir.join(format!("{}.toml", login.len()));
    fs::write(&config, format!("[nodes]\nssh = \"{login}\"\nvia_swarm = true\n")).unwrap();
    ["-H".into(), host.into(), "--config".into(), config.display().to_string()]
}

/// Returns the resident memory of the containers of the helper on the engine `host`.
fn helper_memory(host: &str) -> u64 {
    let containers = docker(host, "ps --quiet --filter name=skep-access", &[]);
    let kilobytes = |container| {
        let processes = docker(host, "top", &[container, "-o", "pid,rss"]);
        let sizes = processes.lines().filter_map(|line| line.split_whitespace().nth(1));
        sizes.filter_map(|size| size.parse::<u64>().ok()).sum::<u64>()
    };
    containers.lines().map(kilobytes).sum::<u64>() << 10
}

/// Needs `SKEP_BENCH_SOCKET`, and a worker that accepts SSH as root and has the image `lab/app:1.0`.
pub fn against_ssh() {
    let Ok(socket) = std::env::var("SKEP_BENCH_SOCKET") else {
        return println!("| via Swarm | | skipped: set SKEP_BENCH_SOCKET to a manager's socket |");
    };
    let host = format!("unix://{socket}");
    let create = "service create --no-resolve-image --name reached --stop-signal KILL --mode global \
        --constraint node.role==worker lab/app:1.0 sh -c";
    let server = format!("nc -ll -p 7000 -e busybox dd if=/dev/zero bs=1M count={MIB} status=none");
    docker(&host, create, &[&server]);
    let workers = docker(&host, "node ls --filter role=worker --format {{.Hostname}}", &[]);
    let worker = workers.lines().next().unwrap();
    let address = docker(&host, "node inspect --format {{.Status.Addr}}", &[worker]);
    let task = format!("reached.{worker}");

    // Nothing listens on port 1, so that skep falls back on the Swarm.
    let dir = tempfile::tempdir().unwrap();
    let routes = ["root@{addr}:1", "root@{addr}"].map(|login| options(dir.path(), &host, login));
    let time = |args: &[&str]| {
        routes.each_ref().map(|options| {
            median(ROUNDS, || {
                let output = skep_command().args(options).args(args).output().unwrap();
                assert!(output.status.success(), "{output:?}");
            })
        })
    };

    let [ours, by_ssh] = time(&["exec", &task, "--", "true"]);
    let detail =
        format!("{ours:.1?} including the clean-up; over SSH {by_ssh:.1?}; target at most 1");
    print_row("via Swarm: first shell / 3 s", ratio(ours, SHELL_TARGET), &detail);
    let [ours, by_ssh] = time(&["nodes"]);
    let detail = format!("{ours:.1?} / {by_ssh:.1?} for {} workers", workers.lines().count());
    print_row("via Swarm: meters of all nodes / over SSH", ratio(ours, by_ssh), &detail);

    let forwards = routes.each_ref().map(|options| {
        let options = options.each_ref().map(String::as_str);
        ForwardProcess::start(dir.path(), (&options, &[]), &task, &[7000])
    });
    let [ours, by_ssh] = forwards.each_ref().map(|forward| {
        median(ROUNDS, || {
            download(forward.ports[0]);
        })
    });
    let [fast, baseline] = [ours, by_ssh].map(|time| MIB as f64 / time.as_secs_f64());
    let detail = format!("{fast:.0} / {baseline:.0} MiB/s");
    print_row("via Swarm: throughput of a forward / over SSH", ratio(by_ssh, ours), &detail);

    let helper = helper_memory(&format!("ssh://root@{address}")) as f64;
    let own = memory(forwards[0].pid(), "VmRSS") as f64;
    let detail = format!("{:.0} MiB resident on the node", helper / f64::from(1 << 20));
    print_row("via Swarm: memory of the helper / of skep", helper / own, &detail);
    for forward in forwards {
        forward.interrupt();
    }
    docker(&host, "service rm reached", &[]);
}
