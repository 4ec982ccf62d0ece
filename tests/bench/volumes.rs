//! Compares a backup with `ssh tar`, and measures its memory.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use super::{
    print_row,
    process::{memory, scratch_dir},
    ratio,
};
use crate::support::skep_command;

const VOLUME: &str = "skep-bench";
const MIB: f64 = 1_048_576.0;

struct Backup {
    copy: Duration,
    verification: Duration,
    peak_memory: f64,
}

fn ssh(host: &str, script: &str) -> Command {
    let mut command = Command::new("ssh");
    command.args([host, script]);
    command
}

fn back_up(host: &str) -> Backup {
    let mut command = skep_command();
    command.env("XDG_STATE_HOME", scratch_dir()).args(["-H", &format!("ssh://{host}")]);
    let node = ssh(host, "docker info -f {{.Swarm.NodeID}}").output().unwrap().stdout;
    command.args([
        "volume",
        "backup",
        VOLUME,
        "--yes",
        "--node",
        str::from_utf8(&node).unwrap().trim(),
    ]);
    command.arg("-o").arg(scratch_dir().join("skep.tar.gz")).stderr(Stdio::piped());
    let started_at = Instant::now();
    let mut child = command.spawn().unwrap();
    let lines = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    let reader = std::thread::spawn(move || {
        let times = lines.filter(|line| line.starts_with("skep: verifying"));
        times.map(|_| started_at.elapsed()).fold(Duration::ZERO, Duration::max)
    });
    let mut peak = 0;
    while child.try_wait().unwrap().is_none() {
        peak = memory(child.id(), "VmHWM").max(peak);
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(child.wait().unwrap().success());
    let copy = reader.join().unwrap();
    Backup { copy, verification: started_at.elapsed() - copy, peak_memory: peak as f64 / MIB }
}

/// Backs up one file of random data. Both methods compress on the client at level 1.
pub fn backup() {
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| backup | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let directory = format!("$(docker volume inspect -f {{{{.Mountpoint}}}} {VOLUME})");
    let run = |script: &str| assert!(ssh(&host, script).output().unwrap().status.success());
    run(&format!("! docker volume inspect {VOLUME} && docker volume create {VOLUME}"));
    let [small, large] = ["64M", "1G"].map(|size| {
        run(&format!("head -c {size} /dev/urandom >{directory}/file"));
        back_up(&host)
    });
    let started_at = Instant::now();
    let mut tar = ssh(&host, &format!("tar -C {directory} -c ."));
    let mut tar = tar.stdout(Stdio::piped()).spawn().unwrap();
    let output = std::fs::File::create(scratch_dir().join("tar.tar.gz")).unwrap();
    let gzip =
        Command::new("gzip").arg("-1").stdin(tar.stdout.take().unwrap()).stdout(output).status();
    assert!(gzip.unwrap().success() && tar.wait().unwrap().success());
    let baseline = started_at.elapsed();
    run(&format!("docker volume rm {VOLUME}"));
    let detail = format!("{:.1?} / {baseline:.1?}; target 2", large.copy);
    print_row("back up 1 GiB / `ssh tar` and `gzip -1`", ratio(large.copy, baseline), &detail);
    let detail = format!("{:.1?}", large.verification);
    print_row("verify the backup / write it", ratio(large.verification, large.copy), &detail);
    let detail = format!("{:.1} MiB / {:.1} MiB", large.peak_memory, small.peak_memory);
    print_row("memory for 1 GiB / for 64 MiB", large.peak_memory / small.peak_memory, &detail);
}

/// Compares the listing of a directory of 100,000 files with `ssh ls -l`.
pub fn listing() {
    const FILES: usize = 100_000;
    let Ok(host) = std::env::var("SKEP_BENCH_SSH") else {
        return println!("| listing | | skipped: set SKEP_BENCH_SSH to root@MANAGER |");
    };
    let directory = format!("$(docker volume inspect -f {{{{.Mountpoint}}}} {VOLUME})");
    let timed = |mut command: Command| {
        let started_at = Instant::now();
        let output = command.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        (started_at.elapsed(), String::from_utf8(output.stdout).unwrap())
    };
    timed(ssh(
        &host,
        &format!("! docker volume inspect {VOLUME} && docker volume create {VOLUME}"),
    ));
    // The sparse file takes no space, but an archive of the directory would contain all of it.
    let fill = format!("seq 2 {FILES} | xargs touch && truncate -s 50G large");
    timed(ssh(&host, &format!("cd {directory} && {fill}")));

    let (_, node) = timed(ssh(&host, "docker info -f {{.Swarm.NodeID}}"));
    let mut skep = skep_command();
    skep.env("XDG_STATE_HOME", scratch_dir()).args(["-H", &format!("ssh://{host}")]);
    skep.args(["volume", "files", VOLUME, "--node", node.trim()]);
    let (ours, listing) = timed(skep);
    let (baseline, _) = timed(ssh(&host, &format!("ls -ln {directory}")));
    timed(ssh(&host, &format!("docker volume rm {VOLUME}")));

    assert_eq!(listing.lines().count(), FILES + 2, "every file should follow the two headings");
    let detail = format!("{ours:.1?} / {baseline:.1?}, each with its login");
    print_row("list 100,000 files of 50 GB / `ssh ls -l`", ratio(ours, baseline), &detail);
}
