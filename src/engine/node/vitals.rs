//! Reads the vitals of a container from its engine and from its node's `/proc`.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use skep_base::text::shell_quote;
use skep_cluster::{
    Timestamp,
    evidence::{Connections, LimitUsage, MountSpace, SocketTable, Vitals},
    hosts::{Disk, Inodes},
    overlay::parse_socket,
};

use super::containers::MAX_MOUNTS;
use crate::{Engine, error::Result, probe::PROBE_TIMEOUT};

/// The time between the two readings, which spans ten periods of the CPU scheduler.
const SAMPLE_TIME: Duration = Duration::from_secs(1);

impl Engine {
    /// Reads the vitals of a container on this node. Without a shell on the host, they hold only
    /// what the engine reports.
    ///
    /// # Errors
    /// Fails if the container can't be inspected.
    pub async fn vitals(&self, container: &str) -> Result<Vitals> {
        let details = self.container_details(container, PROBE_TIMEOUT).await?;
        let pid = details.state.and_then(|state| state.pid).unwrap_or(0);
        let file_times = file_times_command(details.mounts.as_deref().unwrap_or_default());
        let writable = details.mounts.into_iter().flatten().filter(|mount| mount.rw == Some(true));
        let paths = writable.filter_map(|mount| mount.source.zip(mount.destination));
        let (sources, targets): (Vec<String>, Vec<Arc<str>>) = paths
            .filter(|(source, _)| source.starts_with('/'))
            .take(MAX_MOUNTS)
            .map(|(source, target)| (shell_quote(&source), target.into()))
            .unzip();
        let arguments = format!("{} {pid} {}", shell_quote(container), sources.join(" "));
        let command = format!("set -- {arguments}\n{}", include_str!("vitals.sh"));
        let read = || async {
            let (output, counters) = tokio::join!(
                self.connector().run_on_host(&command),
                self.container_counters(container)
            );
            (output.ok().and_then(|output| parse(&output, &targets)), counters.ok().flatten())
        };
        let (earlier, earlier_counters) = read().await;
        // The first reading has proved that the shell runs on the container's host.
        let file_times = file_times.filter(|_| earlier.is_some());
        let read_times = async { self.connector().run_on_host(&file_times?).await.ok() };
        let sockets = earlier.as_ref().and_then(|earlier| earlier.sockets.as_ref());
        let needs_confirmation = sockets.is_some_and(may_be_stalled)
            || earlier_counters.is_some_and(|counters| counters.was_throttled());
        let read_again = async {
            if !needs_confirmation {
                return (earlier.clone(), earlier_counters);
            }
            tokio::time::sleep(SAMPLE_TIME).await;
            read().await
        };
        let (times, (vitals, counters)) = tokio::join!(read_times, read_again);

        let mut vitals = vitals.unwrap_or_default();
        vitals.files = times.unwrap_or_default().lines().filter_map(parse_file_time).collect();
        let networks = details.network_settings.and_then(|settings| settings.networks);
        let has_own_network = networks.is_none_or(|networks| !networks.contains_key("host"));
        let tables = vitals.sockets.take().zip(earlier.and_then(|earlier| earlier.sockets));
        vitals.sockets = tables.filter(|_| has_own_network).map(|(now, then)| lasting(now, &then));
        if let Some((counters, earlier)) = counters.zip(earlier_counters) {
            vitals.throttled_percent = counters.throttled_percent_since(&earlier);
            vitals.processes = counters.processes;
        }
        vitals.image =
            details.driver.zip(details.image).map(|(driver, id)| (driver.into(), id.into()));
        Ok(vitals)
    }
}

fn file_times_command(mounts: &[bollard::models::MountPoint]) -> Option<String> {
    let is_kernel_path = |path: &str| {
        ["/proc", "/sys", "/dev"].iter().any(|root| std::path::Path::new(path).starts_with(root))
    };
    // Only volumes have names.
    let binds = mounts
        .iter()
        .filter(|mount| mount.name.as_deref().is_none_or(str::is_empty))
        .filter_map(|mount| {
            let path = mount
                .source
                .as_deref()
                .filter(|path| path.starts_with('/') && !is_kernel_path(path))?;
            Some(format!(
                "{} {}",
                if mount.rw == Some(true) { "rw" } else { "ro" },
                shell_quote(path)
            ))
        });
    let arguments = Vec::from_iter(binds.take(MAX_MOUNTS)).join(" ");
    (!arguments.is_empty())
        .then(|| format!("set -- {arguments}\n{}", include_str!("file_times.sh")))
}

fn parse_file_time(line: &str) -> Option<(String, Timestamp)> {
    let (seconds, path) = line.split_once(' ')?;
    Some((
        path.to_owned(),
        Timestamp::from_nanos(seconds.parse::<i64>().ok()?.saturating_mul(1_000_000_000)),
    ))
}

/// Returns true if `table` has a connection that waits. Only a second reading shows whether it lasts.
fn may_be_stalled(table: &SocketTable) -> bool {
    let may_wait = |to: &Connections| {
        to.unacknowledged > 0
            || to.open > 0 && to.waits.as_ref().is_none_or(|waits| !waits.is_empty())
    };
    table.queued > 0
        || table.unattended > 0
        || !table.silent_clients.is_empty()
        || table.servers.iter().any(may_wait)
}

/// Keeps the lower count of the two readings, because even a healthy server has brief queues.
fn lasting(mut table: SocketTable, earlier: &SocketTable) -> SocketTable {
    table.queued = table.queued.min(earlier.queued);
    table.unattended = table.unattended.min(earlier.unattended);
    table.silent_clients.retain(|client| earlier.silent_clients.contains(client));
    for connections in &mut table.servers {
        let before = earlier.servers.iter().find(|other| other.server == connections.server);
        connections.open = connections.open.min(before.map_or(0, |before| before.open));
        connections.unacknowledged =
            connections.unacknowledged.min(before.map_or(0, |before| before.unacknowledged));
    }
    table
}

/// Parses the script's output. Returns `None` if the script did not run to its end.
fn parse(output: &str, targets: &[Arc<str>]) -> Option<Vitals> {
    let mut vitals = Vitals::default();
    let mut table = SocketTable::default();
    for line in output.lines() {
        if line == "end" {
            return Some(Vitals { sockets: Some(table), ..vitals });
        }
        // A line is incomplete if its process has exited meanwhile.
        let _ = parse_line(line, targets, &mut vitals, &mut table);
    }
    None
}

fn parse_line(
    line: &str,
    targets: &[Arc<str>],
    vitals: &mut Vitals,
    table: &mut SocketTable,
) -> Option<()> {
    let number = |text: &str| text.parse::<u64>().ok();
    match Vec::from_iter(line.split_whitespace())[..] {
        ["queued", count] => table.queued += u64::from(u32::from_str_radix(count, 16).ok()?),
        ["unattended", count] => table.unattended = number(count)?,
        ["client", address] => table.clients.push(parse_socket(address)?.ip()),
        ["server", address, open, unacknowledged] => table.servers.push(Connections {
            server: parse_socket(address)?,
            open: number(open)?,
            unacknowledged: number(unacknowledged)?,
            waits: None,
        }),
        ["timers"] => table.servers.iter_mut().for_each(|server| server.waits = Some(Vec::new())),
        ["silent", address] => table.silent_clients.push(parse_socket(address)?.ip()),
        ["wait", address, millis] => {
            let mut address: SocketAddr = address.parse().ok()?;
            address.set_ip(address.ip().to_canonical());
            table
                .servers
                .iter_mut()
                .find(|known| known.server == address)?
                .waits
                .as_mut()?
                .push(Duration::from_millis(number(millis)?));
        }
        ["files", used, limit] => {
            let usage = LimitUsage { used: number(used)?, limit: number(limit)? };
            let both = vitals.open_files.into_iter().chain([usage]);
            vitals.open_files = both.max_by_key(|usage| (usage.percent(), usage.used));
        }
        ["mount", index, block_size, blocks, free_blocks, inodes, free_inodes] => {
            let bytes = |blocks| number(blocks)?.checked_mul(number(block_size)?);
            vitals.mounts.push(MountSpace {
                target: targets.get(index.parse::<usize>().ok()?)?.clone(),
                disk: bytes(blocks).zip(bytes(free_blocks)).map(|(total, free)| Disk {
                    total,
                    free,
                    reserved: 0,
                }),
                inodes: Inodes::parse(inodes, free_inodes),
            });
        }
        _ => {}
    }
    Some(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn times_are_read_for_single_files_and_small_read_only_directories() {
        let dir = tempfile::tempdir().unwrap();
        let count = |mode: &str, name: &str| {
            let mut shell = std::process::Command::new("sh");
            shell
                .args(["-c", include_str!("file_times.sh"), "sh", mode])
                .arg(dir.path().join(name));
            String::from_utf8(shell.output().unwrap().stdout)
                .unwrap()
                .lines()
                .filter_map(parse_file_time)
                .count()
        };
        std::fs::write(dir.path().join("a b.conf"), "").unwrap();
        assert_eq!([count("rw", "a b.conf"), count("ro", ""), count("rw", "")], [1, 1, 0]);
        (0..200).for_each(|name| std::fs::write(dir.path().join(name.to_string()), "").unwrap());
        assert_eq!(count("ro", ""), 0);
    }

    #[test]
    fn script_finds_a_connection_that_waits_to_be_accepted() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _client = TcpStream::connect(address).unwrap();
        let pid = std::process::id().to_string();
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", include_str!("vitals.sh"), "sh", ":", &pid, "/"]);
        let output = String::from_utf8(shell.output().unwrap().stdout).unwrap();

        let vitals = parse(&output, &["/data".into()]).unwrap();
        assert!(vitals.open_files.unwrap().used >= 2 && vitals.mounts[0].disk.is_some());
        let table = vitals.sockets.unwrap();
        assert!(table.queued >= 1, "{output}");
        assert_eq!(lasting(table, &SocketTable::default()).queued, 0, "one reading is not enough");
    }
}
