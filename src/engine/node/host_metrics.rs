//! Collects host metrics that the engine doesn't report, either locally or with one SSH command.

use std::{fmt::Write, path::Path, time::Duration};

use super::NodeInfo;
use crate::cluster::{Disk, Machine};

/// The files to read, relative to `/proc`.
const PROC_FILES: [&str; 6] =
    ["loadavg", "uptime", "meminfo", "pressure/cpu", "pressure/memory", "pressure/io"];
/// The number of lines to read from each file, which covers all the values needed.
const LINES_PER_FILE: usize = 5;

/// Builds the shell command that prints the metrics on a remote host. Disk usage is skipped if
/// `root` contains characters that the shell would interpret.
pub(super) fn command(root: &str) -> String {
    let files = PROC_FILES.join(" ");
    let mut command = format!(
        "for f in {files}; do echo \"@$f\"; head -n {LINES_PER_FILE} /proc/$f 2>/dev/null; done; echo @df"
    );
    let is_shell_safe = |c: char| c.is_ascii_alphanumeric() || "._-+@/".contains(c);
    if root.starts_with('/') && root.chars().all(is_shell_safe) {
        let _ = write!(command, "; df -Pk {root} 2>/dev/null");
    }
    command
}

/// Collects the local host's metrics in the format that [`command`] prints. Returns `None` if the
/// engine behind `socket` runs on another host.
pub(super) async fn collect_local(socket: &Path, info: &NodeInfo) -> Option<String> {
    let read_kernel_value =
        |name: &str| std::fs::read_to_string(format!("/proc/sys/kernel/{name}"));
    let is_same = |name: &str, expected: &str| {
        read_kernel_value(name).is_ok_and(|actual| actual.trim() == expected)
    };
    let kernel = info.machine.kernel.as_deref().unwrap_or_default();
    let is_local = is_same("osrelease", kernel)
        && (is_same("hostname", &info.hostname) || is_engine(socket).await);
    if !is_local {
        return None;
    }
    let mut output = String::new();
    for file in PROC_FILES {
        let text = std::fs::read_to_string(format!("/proc/{file}")).unwrap_or_default();
        let lines: Vec<&str> = text.lines().take(LINES_PER_FILE).collect();
        let _ = writeln!(output, "@{file}\n{}", lines.join("\n"));
    }
    if let Ok(stats) = rustix::fs::statvfs(&*info.root) {
        let blocks = |n: u64| u128::from(n) * u128::from(stats.f_frsize) / 1024;
        let (total, free) = (blocks(stats.f_blocks), blocks(stats.f_bavail));
        let _ = writeln!(output, "@df\n- {total} - {free} 0% /");
    }
    Some(output)
}

/// Returns true if the process listening on `socket` is dockerd, or systemd for socket activation.
async fn is_engine(socket: &Path) -> bool {
    let Ok(stream) = tokio::net::UnixStream::connect(socket).await else { return false };
    let Some(pid) = stream.peer_cred().ok().and_then(|peer| peer.pid()) else { return false };
    let name = std::fs::read_to_string(format!("/proc/{pid}/comm"));
    name.is_ok_and(|name| matches!(name.trim(), "dockerd" | "systemd"))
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
    machine.disk = section("df").find_map(parse_df_line);
    machine.load.is_some() || machine.available_memory.is_some() || machine.disk.is_some()
}

/// Parses a `df` line such as `/dev/sda1 1024000 300000 724000 30% /`. Names may contain spaces.
fn parse_df_line(line: &str) -> Option<Disk> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let percent = fields.iter().rposition(|w| {
        w.strip_suffix('%').is_some_and(|n| n.chars().all(|c| c.is_ascii_digit()))
    })?;
    let kilobytes = |before: usize| {
        let n: u64 = fields.get(percent.checked_sub(before)?)?.parse().ok()?;
        n.checked_mul(1024)
    };
    Some(Disk { total: kilobytes(3)?, free: kilobytes(1)? })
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
        assert_eq!(machine.disk, Some(Disk { total: 1_024_000, free: 716_800 }));
        let mut unchanged = Machine { memory: Some(1), ..Machine::default() };
        let before = unchanged.clone();
        let invalid = "@loadavg\nNaN -1 x\n@uptime\n-3 0\n@meminfo\nMemTotal: x kB\n@df\na 9% /";
        assert!(!parse_metrics(invalid, &mut unchanged));
        assert_eq!(unchanged, before, "invalid values should stay unknown, not become 0");
    }

    #[test]
    fn df_is_skipped_when_root_is_not_shell_safe() {
        assert!(command("/var/lib/docker").ends_with("df -Pk /var/lib/docker 2>/dev/null"));
        for root in ["/a b", "/$(id)", "a", "", "/a;b", "/a'b", "-x"] {
            let command = command(root);
            assert!(command.ends_with("echo @df") && !command.contains('\''), "{root}: {command}");
        }
    }
}
