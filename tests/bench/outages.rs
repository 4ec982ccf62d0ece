//! Measures how long a dead manager, a silent list or a silent node delays skep.

use std::{
    process::Stdio,
    time::{Duration, Instant},
};

use super::{
    print_row,
    process::{DemoServer, Skep, scratch_dir},
    ratio,
};
use crate::support::skep_command;

fn serve(socket: &str, faults: &[&str]) -> (DemoServer, String) {
    let mut args = vec!["--scenario", "calm"];
    args.extend(faults.iter().flat_map(|fault| ["--fault", fault]));
    let server = DemoServer::start_with_socket(socket, &args);
    let host = format!("unix://{}", server.socket.display());
    (server, host)
}

fn report(label: &str, elapsed: Duration, target_secs: u64) {
    print_row(
        &format!("{label} / {target_secs} s"),
        ratio(elapsed, Duration::from_secs(target_secs)),
        &format!("{:.2} s", elapsed.as_secs_f64()),
    );
}

fn time_command(args: &[&str]) -> Duration {
    let started_at = Instant::now();
    skep_command()
        .args(args)
        .env("XDG_STATE_HOME", scratch_dir().join("state"))
        .env("XDG_CONFIG_HOME", scratch_dir().join("config"))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .unwrap();
    started_at.elapsed()
}

/// Starts the UI, and returns it with the time that it took to connect.
fn connect(args: &[&str]) -> (Skep, Duration) {
    let skep = Skep::with_args(args);
    let elapsed = skep.wait_for(skep.started_at, "a connection", |s| s.contains("● live"));
    (skep, elapsed)
}

pub fn outages() {
    let (healthy, host) = serve("healthy.sock", &[]);
    let (_stuck, stuck) = serve("stuck.sock", &["silent"]);
    let gone = format!("unix://{}", scratch_dir().join("gone.sock").display());
    for (kind, dead) in [("silent", &stuck), ("missing", &gone)] {
        let hosts = ["-H", dead, "-H", &host];
        report(&format!("startup beside a {kind} manager"), connect(&hosts).1, 5);
        for command in [&["check"][..], &["snapshot"], &["report"], &["logs", "shop_web"]] {
            let elapsed = time_command(&[&hosts[..], command].concat());
            report(&format!("{} beside a {kind} manager", command[0]), elapsed, 15);
        }
    }

    let (_slow, slow) = serve("slow.sock", &["delay=150"]);
    let (skep, _) = connect(&["-H", &slow, "-H", &host]);
    drop(healthy);
    let is_back = |screen: &str| screen.contains("connected via") && screen.contains("● live");
    report("failover from a dead manager", skep.wait_for(Instant::now(), "a failover", is_back), 5);
    drop(skep);

    let (_server, host) = serve("networks.sock", &["silent=networks"]);
    report("startup without the network list", connect(&["-H", &host]).1, 5);

    for (fault, command, target_secs) in [
        ("error", &["check"][..], 5),
        ("endless", &["check"], 20),
        ("no-leader", &["check"], 17),
        ("silent", &["check"], 17),
        ("trickle", &["check"], 17),
        ("silent-logs=mgr-1", &["logs", "edge_proxy", "--tail", "3"], 30),
    ] {
        let (_server, host) = serve("faulty.sock", &[fault]);
        let elapsed = time_command(&[&["-H", &host][..], command].concat());
        report(&format!("{} with the fault {fault}", command[0]), elapsed, target_secs);
    }
}
