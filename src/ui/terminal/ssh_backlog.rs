//! Detects congestion on the SSH connection that skep is running over.
//!
//! sshd accepts terminal output immediately, however slow the connection is. Only the send queue of
//! its socket shows how much the client has yet to receive.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, Instant},
};

/// While more than this many bytes are unacknowledged, only input triggers new frames.
const MAX_UNACKED_BYTES: u64 = 2 << 10;
/// The polling interval as a multiple of the time that a poll takes. This caps the overhead at 5%.
const POLL_COST_FACTOR: u32 = 20;

/// Monitors the send queue of the SSH session's socket.
#[derive(Debug)]
pub(crate) struct SshBacklog {
    /// The socket tables to search, each with the address pair that identifies the session's row.
    socket_tables: Vec<(&'static str, String)>,
    last_polled_at: Instant,
    poll_duration: Duration,
    queued: u64,
}

impl SshBacklog {
    /// Creates a monitor from `SSH_CONNECTION`, which holds the address and port of the client and
    /// then of the server. See sshd(8).
    pub fn new(connection: Option<&str>) -> Self {
        let places = connection.and_then(socket_tables).unwrap_or_default();
        Self {
            socket_tables: places,
            last_polled_at: Instant::now(),
            poll_duration: Duration::ZERO,
            queued: 0,
        }
    }

    /// Returns true if the connection is congested. Always false if the send queue can't be read.
    pub fn is_congested(&mut self) -> bool {
        self.queued() > MAX_UNACKED_BYTES
    }

    /// Returns the number of bytes that the client has not acknowledged.
    fn queued(&mut self) -> u64 {
        if !self.socket_tables.is_empty()
            && self.last_polled_at.elapsed() >= self.poll_duration * POLL_COST_FACTOR
        {
            let started_at = Instant::now();
            let found = self.socket_tables.iter().find_map(|(file, address_pair)| {
                let table = std::fs::read_to_string(file).ok()?;
                unacknowledged(&table, address_pair)
            });
            self.queued = found.unwrap_or(0);
            self.last_polled_at = Instant::now();
            self.poll_duration = started_at.elapsed();
        }
        self.queued
    }
}

/// Returns each socket table that may list `connection`, with the address pair formatted for that
/// table. See proc_pid_net(5).
fn socket_tables(connection: &str) -> Option<Vec<(&'static str, String)>> {
    let mut fields = connection.split_whitespace();
    let mut endpoint = || {
        let address = fields.next()?;
        let port = fields.next()?;
        // A link-local address has a `%interface` suffix.
        let address: IpAddr = address.split('%').next()?.parse().ok()?;
        Some((address, port.parse::<u16>().ok()?))
    };
    let client = endpoint()?;
    let server = endpoint()?;
    let address_pair = |format_address: fn(IpAddr) -> Option<String>| {
        let endpoint = |(address, port): (IpAddr, u16)| {
            Some(format!("{}:{port:04X}", format_address(address)?))
        };
        Some(format!(" {} {} ", endpoint(server)?, endpoint(client)?))
    };
    // A dual-stack server's IPv4 connections appear in the IPv6 table.
    let found = [("/proc/net/tcp", address_pair(v4)), ("/proc/net/tcp6", address_pair(v6))];
    Some(found.into_iter().filter_map(|(file, address_pair)| Some((file, address_pair?))).collect())
}

fn v4(address: IpAddr) -> Option<String> {
    let IpAddr::V4(address) = address.to_canonical() else { return None };
    Some(hex_words(&address.octets()))
}

fn v6(address: IpAddr) -> Option<String> {
    let address = match address {
        IpAddr::V4(v4) => Ipv4Addr::to_ipv6_mapped(&v4),
        IpAddr::V6(v6) => v6,
    };
    Some(hex_words(&Ipv6Addr::octets(&address)))
}

/// Formats `octets` as hexadecimal 32-bit words in native byte order, as procfs does.
fn hex_words(octets: &[u8]) -> String {
    let (words, _) = octets.as_chunks();
    words.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word))).collect()
}

/// Returns the `tx_queue` value of the row that contains `address_pair`.
fn unacknowledged(table: &str, address_pair: &str) -> Option<u64> {
    let line = table.lines().find(|line| line.contains(address_pair))?;
    let queues = line.split_whitespace().nth(4)?;
    u64::from_str_radix(queues.split(':').next()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_connection_in_socket_table() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when \
            retrnsmt\n   1: 014D000A:0016 FE4D000A:C001 01 00001A2B:00000000 01:00000014 00000000 \
            0\n";
        let found = |connection: &str| {
            let places = socket_tables(connection).unwrap_or_default();
            places.iter().find_map(|(_, address_pair)| unacknowledged(table, address_pair))
        };
        if cfg!(target_endian = "little") {
            assert_eq!(found("10.0.77.254 49153 10.0.77.1 22"), Some(0x1A2B));
        }
        assert_eq!(found("10.0.77.254 49154 10.0.77.1 22"), None);
        assert_eq!(found("fe80::1%eth0 49153 fe80::2%eth0 22"), None);
        assert_eq!(found("nonsense"), None);
        assert_eq!(socket_tables("10.0.0.1 1 10.0.0.2 2").unwrap().len(), 2);
        assert_eq!(socket_tables("::1 1 ::1 2").unwrap().len(), 1);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn client_that_stops_reading_causes_congestion() {
        use std::{
            io::{Read, Write},
            net::{Shutdown, TcpListener, TcpStream},
        };
        for bind_address in ["127.0.0.1:0", "[::]:0"] {
            // IPv6 may be unavailable.
            let Ok(listener) = TcpListener::bind(bind_address) else { continue };
            let port = listener.local_addr().unwrap().port();
            let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
            let (mut server, _) = listener.accept().unwrap();
            let client_port = client.local_addr().unwrap().port();
            let mut backlog =
                SshBacklog::new(Some(&format!("127.0.0.1 {client_port} 127.0.0.1 {port}")));
            assert!(!backlog.is_congested());
            server.set_nonblocking(true).unwrap();
            while server.write(&[b'x'; 4096]).is_ok() {}
            // Retry because polling is rate limited and procfs can skip a row while other sockets
            // open and close.
            let wait_until = |backlog: &mut SshBacklog, congested: bool| {
                let started_at = Instant::now();
                while backlog.is_congested() != congested {
                    assert!(
                        started_at.elapsed() < Duration::from_secs(30),
                        "{bind_address} behind: {congested}"
                    );
                    std::thread::sleep(Duration::from_millis(1));
                }
            };
            wait_until(&mut backlog, true);
            let reader = std::thread::spawn(move || client.read_to_end(&mut Vec::new()).unwrap());
            wait_until(&mut backlog, false);
            server.shutdown(Shutdown::Both).unwrap();
            reader.join().unwrap();
        }
    }
}
