//! Collects host metrics that the engine doesn't report, either locally or with one SSH command.

use std::{collections::HashMap, fmt::Write, path::Path, process::Stdio, time::Duration};

use skep_base::text::truncate_message;
use skep_cluster::hosts::{CpuTime, Disk, Inodes, Machine};

use super::NodeInfo;
use crate::{Engine, connect::Endpoint, gate::Limits};

/// The files to read, relative to `/proc`.
const PROC_FILES: [&str; 7] =
    ["stat", "loadavg", "uptime", "meminfo", "pressure/cpu", "pressure/memory", "pressure/io"];
/// The number of lines to read from each file, which covers all the values needed.
const LINES_PER_FILE: usize = 5;
const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";
const DEFAULT_CONTAINERD_ROOT: &str = "/var/lib/containerd";
/// Prints the top-level `root` of containerd's config file.
const PRINT_CONTAINERD_ROOT: &str = r#"sed -n "/^ *\[/q; s/^ *root *= *.\([^\"']*\).*/\1/p""#;
/// Prints the KiB in the log files of each container in the current directory, largest first.
const PRINT_LOG_SIZES: &str = "du -k ./*/*.log* ./*/local-logs/*.log* 2>/dev/null | awk \
    '{size[substr($2, 3, 12)] += $1} END {for (id in size) printf \"%.0f %s\\n\", size[id], id}' | \
    sort -rn | head -n 2000";
const MAX_BUSY_PROCESSES: usize = 3;
/// The timeout for a command on the local host.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(6);

/// Returns Docker's root directory, unless it contains characters that the shell would interpret.
fn shell_safe_root(info: &NodeInfo) -> Option<&str> {
    let is_shell_safe = |c: char| c.is_ascii_alphanumeric() || "._-+@/".contains(c);
    Some(info.root.as_str()).filter(|root| root.starts_with('/') && root.chars().all(is_shell_safe))
}

/// Builds the shell command that prints the metrics on a remote host.
pub(super) fn command(info: &NodeInfo) -> String {
    let files = PROC_FILES.join(" ");
    let mut command = format!(
        "for f in {files}; do echo \"@$f\"; head -n {LINES_PER_FILE} /proc/$f 2>/dev/null; done"
    );
    if let Some(root) = shell_safe_root(info) {
        let _ = write!(
            command,
            "; echo @inodes; stat -f -c '%c %d' {root} 2>/dev/null; echo @df; df -Pk {root} \
             2>/dev/null"
        );
    }
    if info.uses_containerd_root {
        let _ = write!(
            command,
            "; echo @containerd; r=$({PRINT_CONTAINERD_ROOT} {CONTAINERD_CONFIG} 2>/dev/null); \
             df -Pk \"${{r:-{DEFAULT_CONTAINERD_ROOT}}}\" 2>/dev/null"
        );
    }
    command
}

/// Runs a shell command on the host of an engine that is not behind a local socket.
pub(super) async fn run_remote(engine: &Engine, command: &str) -> Result<String, String> {
    match engine.connector().run(command).await {
        Some(result) => result.map_err(|error| error.to_string()),
        None => Err("host metrics are not available over TCP".into()),
    }
}

/// Returns what the commands of this module would print on a simulated node, which has no host.
pub(super) async fn read_simulated(engine: &Engine) -> Result<String, String> {
    let read = async {
        engine.get("/info?host=1", LOCAL_TIMEOUT, Limits::OPTIONAL).await?.read_body().await
    };
    let body = read.await.map_err(|error| error.brief())?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

async fn run_local(command: &str) -> Result<String, String> {
    let mut shell = tokio::process::Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::null()).kill_on_drop(true);
    match tokio::time::timeout(LOCAL_TIMEOUT, shell.output()).await {
        Ok(Ok(output)) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(Err(error)) => Err(format!("cannot start sh: {error}")),
        Err(_) => Err("the command timed out".into()),
    }
}

/// Checks that the engine behind `socket` runs on this host.
pub(super) async fn check_local(socket: &Path, info: &NodeInfo) -> Result<(), String> {
    let read_kernel_value =
        |name: &str| std::fs::read_to_string(format!("/proc/sys/kernel/{name}"));
    let is_same = |name: &str, expected: &str| {
        read_kernel_value(name).is_ok_and(|actual| actual.trim() == expected)
    };
    let kernel = info.machine.kernel.as_deref().unwrap_or_default();
    let is_local = is_same("osrelease", kernel)
        && (is_same("hostname", &info.hostname) || engine_pid(socket).await.is_some());
    if is_local { Ok(()) } else { Err("the engine behind this socket runs on another host".into()) }
}

/// Collects the local host's metrics in the format that [`command`] prints. It starts no process,
/// because skep's container image has no shell.
pub(super) async fn collect_local(socket: &Path, info: &NodeInfo) -> Result<String, String> {
    check_local(socket, info).await?;
    let mut output = String::new();
    for file in PROC_FILES {
        let text = std::fs::read_to_string(format!("/proc/{file}")).unwrap_or_default();
        let lines: Vec<&str> = text.lines().take(LINES_PER_FILE).collect();
        let _ = writeln!(output, "@{file}\n{}", lines.join("\n"));
    }
    if let Ok(stats) = rustix::fs::statvfs(info.root.as_str()) {
        let _ = writeln!(output, "@inodes\n{} {}", stats.f_files, stats.f_ffree);
    }
    let containerd_root = info.uses_containerd_root.then(local_containerd_root);
    for (name, path) in [("df", Some(&info.root)), ("containerd", containerd_root.as_ref())] {
        if let Some(Ok(stats)) = path.map(|path| rustix::fs::statvfs(path.as_str())) {
            let blocks = |n: u64| u128::from(n) * u128::from(stats.f_frsize) / 1024;
            let total = blocks(stats.f_blocks);
            let free = blocks(stats.f_bavail);
            let used = total.saturating_sub(blocks(stats.f_bfree));
            let _ = writeln!(output, "@{name}\n{} {total} {used} {free} 0% /", stats.f_fsid);
        }
    }
    Ok(output)
}

fn local_containerd_root() -> String {
    let text = std::fs::read_to_string(CONTAINERD_CONFIG).unwrap_or_default();
    let config: toml::Table = toml::from_str(&text).unwrap_or_default();
    config.get("root").and_then(toml::Value::as_str).unwrap_or(DEFAULT_CONTAINERD_ROOT).to_owned()
}

/// Returns the bytes in each container's log files, by short ID. The engine doesn't report them.
pub(super) async fn log_sizes(
    engine: &Engine,
    info: &NodeInfo,
) -> Result<HashMap<String, u64>, String> {
    let root =
        shell_safe_root(info).ok_or("the path of Docker's data directory is not supported")?;
    let command = format!(
        "echo; cd {root}/containers 2>/dev/null && test -r . && echo @logs && {PRINT_LOG_SIZES}"
    );
    let output = run(engine, info, &command).await?;
    if !output.lines().any(|line| line == "@logs") {
        return Err(format!("only root can read them. Run: sudo du -hd1 {root}/containers"));
    }
    let entry = |line: &str| {
        let (kilobytes, id) = line.split_once(' ')?;
        Some((id.to_owned(), kilobytes.parse::<u64>().ok()?.checked_mul(1024)?))
    };
    Ok(section(&output, "logs").filter_map(entry).collect())
}

impl Engine {
    /// Returns the programs outside containers that use the most CPU on the host of this node, each
    /// with its percentage of one core. The names are untrusted.
    pub async fn busy_processes(&self, info: &NodeInfo) -> Vec<(String, u32)> {
        let output = run(self, info, include_str!("busy_processes.sh")).await.unwrap_or_default();
        let entry = |line: &str| {
            let (ticks, name) = line.split_once(' ')?;
            Some((truncate_message(name).into_owned(), ticks.parse().ok()?))
        };
        section(&output, "processes").filter_map(entry).take(MAX_BUSY_PROCESSES).collect()
    }
}

/// Runs a shell command on the host of `engine`, whose identity is `info`.
async fn run(engine: &Engine, info: &NodeInfo, command: &str) -> Result<String, String> {
    if info.is_simulated {
        return read_simulated(engine).await;
    }
    let Endpoint::Unix(socket) = engine.endpoint() else {
        return run_remote(engine, command).await;
    };
    check_local(socket, info).await?;
    run_local(command).await
}

/// Returns the process that listens on `socket` if it is dockerd, or systemd for socket activation.
pub(super) async fn engine_pid(socket: &Path) -> Option<i32> {
    let pid = tokio::net::UnixStream::connect(socket).await.ok()?.peer_cred().ok()?.pid()?;
    let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    matches!(name.trim(), "dockerd" | "systemd").then_some(pid)
}

/// Returns the lines between the `@name` marker and the next marker.
fn section<'a>(output: &'a str, name: &'static str) -> impl Iterator<Item = &'a str> {
    let lines = output.lines().skip_while(move |line| line.strip_prefix('@') != Some(name));
    lines.skip(1).take_while(|line| !line.starts_with('@'))
}

/// Parses the command's output into `machine`. Returns false if it contains no usable metrics.
/// Other output, such as a login banner, is ignored.
pub(super) fn parse_metrics(output: &str, machine: &mut Machine) -> bool {
    let section = |name| section(output, name);
    let number = |text: Option<&str>| {
        text.and_then(|t| t.parse::<f64>().ok()).filter(|n| n.is_finite() && *n >= 0.0)
    };
    if let Some(line) = section("loadavg").next() {
        let mut fields = line.split_whitespace();
        let [a, b, c] = [(); 3].map(|()| number(fields.next()));
        machine.load = a.zip(b).zip(c).map(|((a, b), c)| [a, b, c]);
    }
    machine.cpu_time = section("stat").find_map(parse_cpu_time);
    let uptime = section("uptime").next().and_then(|line| line.split_whitespace().next());
    machine.uptime = number(uptime).and_then(|s| Duration::try_from_secs_f64(s).ok());
    let memory = |name: &str| {
        let mut lines = section("meminfo").filter_map(|line| line.split_once(':'));
        let (_, amount) = lines.find(|(key, _)| *key == name)?;
        let kilobytes: u64 = amount.trim().strip_suffix("kB")?.trim().parse().ok()?;
        kilobytes.checked_mul(1024)
    };
    machine.available_memory = memory("MemAvailable");
    machine.memory = memory("MemTotal").or(machine.memory);
    let pressure = |name: &'static str| {
        let mut lines = section(name);
        let some = lines.find_map(|line| line.strip_prefix("some "))?;
        number(some.split_whitespace().find_map(|field| field.strip_prefix("avg10=")))
    };
    machine.pressure.cpu = pressure("pressure/cpu");
    machine.pressure.memory = pressure("pressure/memory");
    machine.pressure.io = pressure("pressure/io");
    let [docker, containerd] = ["df", "containerd"].map(|s| section(s).find_map(parse_df_line));
    let identity = |(device, disk): (&str, Disk)| (device.to_owned(), disk.total);
    let is_separate = containerd.map(identity) != docker.map(identity);
    machine.disk = docker.map(|(_, disk)| disk);
    let inodes = section("inodes").find_map(|line| line.split_once(' '));
    machine.inodes = inodes.and_then(|(total, free)| Inodes::parse(total, free));
    machine.containerd_disk = containerd.filter(|_| is_separate).map(|(_, disk)| disk);
    machine.load.is_some() || machine.available_memory.is_some() || machine.disk.is_some()
}

/// Parses the line of `/proc/stat` that adds up all CPUs. Waiting for I/O counts as idle.
fn parse_cpu_time(line: &str) -> Option<CpuTime> {
    // The fields after the eighth are already part of the first two.
    let fields = line.strip_prefix("cpu ")?.split_whitespace().take(8);
    let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
    let total = ticks.iter().try_fold(0, |sum: u64, ticks| sum.checked_add(*ticks))?;
    let [_user, _nice, _system, idle, io_wait, ..] = ticks[..] else { return None };
    Some(CpuTime { busy: total - idle - io_wait, total })
}

/// Parses a `df` line such as `/dev/sda1 1024000 300000 724000 30% /` into a device and its
/// disk. Names may contain spaces.
fn parse_df_line(line: &str) -> Option<(&str, Disk)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let percent = fields.iter().rposition(|w| {
        w.strip_suffix('%').is_some_and(|n| n.chars().all(|c| c.is_ascii_digit()))
    })?;
    let kilobytes = |before: usize| {
        let n: u64 = fields.get(percent.checked_sub(before)?)?.parse().ok()?;
        n.checked_mul(1024)
    };
    let total = kilobytes(3)?;
    let free = kilobytes(1)?;
    let reserved = kilobytes(2).map_or(0, |used| total.saturating_sub(used).saturating_sub(free));
    Some((*fields.first()?, Disk { total, free, reserved }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_OUTPUT: &str = "Welcome to node3!\n@loadavg\n0.52 0.58 0.59 1/467 12345\n@uptime\n\
        86400.50 1000.00\n@meminfo\nMemTotal:       16384 kB\nMemFree:         100 kB\n\
        MemAvailable:    8192 kB\n@pressure/cpu\nsome avg10=1.50 avg60=0.00 avg300=0.00 total=1\n\
        @pressure/memory\n@pressure/io\n@df\n\
        Filesystem 1024-blocks Used Available Capacity Mounted on\n\
        /dev/my disk 1000 300 700 30% /var/lib/docker\n";

    #[test]
    fn parses_valid_metrics_and_ignores_invalid_ones() {
        let mut machine = Machine { memory: Some(1), ..Machine::default() };
        assert!(parse_metrics(SAMPLE_OUTPUT, &mut machine));
        assert_eq!(machine.load, Some([0.52, 0.58, 0.59]));
        assert_eq!(machine.uptime, Some(Duration::from_millis(86_400_500)));
        assert_eq!((machine.memory, machine.available_memory), (Some(16 << 20), Some(8 << 20)));
        assert_eq!((machine.pressure.cpu, machine.pressure.memory), (Some(1.5), None));
        assert_eq!(machine.disk, Some(Disk { total: 1_024_000, free: 716_800, reserved: 0 }));
        let mut unchanged = Machine { memory: Some(1), ..Machine::default() };
        let before = unchanged.clone();
        let invalid = "@loadavg\nNaN -1 x\n@uptime\n-3 0\n@meminfo\nMemTotal: x kB\n@df\na 9% /";
        assert!(!parse_metrics(invalid, &mut unchanged));
        assert_eq!(unchanged, before, "invalid values should stay unknown, not become 0");
    }

    #[test]
    fn used_share_of_a_disk_leaves_out_the_reserved_blocks() {
        let mut machine = Machine::default();
        parse_metrics("@df\n/dev/sda1 1000 190 760 20% /\n", &mut machine);
        assert_eq!(machine.disk_share(), Some(0.2));
        assert_eq!(machine.disk.map(|disk| (disk.total, disk.used())), Some((1_024_000, 194_560)));
    }

    #[test]
    fn cpu_time_counts_neither_waiting_nor_guests_twice() {
        let time = parse_cpu_time("cpu  10 1 5 80 4 0 0 0 7 7");
        assert_eq!(time, Some(CpuTime { busy: 16, total: 100 }));
        assert_eq!(["cpu0 1 1 1 1 1", "cpu 1 1", "cpu 1 1 1 x 1"].map(parse_cpu_time), [None; 3]);
    }

    #[test]
    fn containerd_disk_is_reported_only_if_it_is_another_file_system() {
        let separate = Some(Disk { total: 2_048, free: 1_024, reserved: 0 });
        for (line, expected) in
            [("/dev/my disk 1000 301 699 30% /", None), ("/dev/sdb 2 1 1 50% /", separate)]
        {
            let mut machine = Machine::default();
            assert!(parse_metrics(&format!("{SAMPLE_OUTPUT}@containerd\n{line}"), &mut machine));
            assert_eq!(machine.containerd_disk, expected, "{line}");
        }
    }

    #[test]
    fn df_is_skipped_when_root_is_not_shell_safe() {
        let command = |root: &str| command(&NodeInfo { root: root.into(), ..NodeInfo::default() });
        assert!(command("/var/lib/docker").ends_with("df -Pk /var/lib/docker 2>/dev/null"));
        for root in ["/a b", "/$(id)", "a", "", "/a;b", "/a'b", "-x"] {
            let command = command(root);
            assert!(command.ends_with("; done") && !command.contains('\''), "{root}: {command}");
        }
    }
}
