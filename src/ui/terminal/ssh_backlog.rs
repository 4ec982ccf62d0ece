//! Detects congestion on the SSH connection that skep is running over.
//!
//! sshd accepts terminal output immediately, however slow the connection is. Only the send queue of
//! its socket shows how much the client has yet to receive.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, Instant},
};

/// While more than this many bytes are unacknowledged, only input triggers new frames.
const ROOM: u64 = 2 << 10;
/// The polling interval as a multiple of the time that a poll takes. This caps the overhead at 5%.
const SHARE: u32 = 20;

/// Monitors the send queue of the SSH session's socket.
#[derive(Debug)]
pub(in crate::ui) struct SshBacklog {
    /// The socket tables to search, each with the address pair that identifies the session's row.
    places: Vec<(&'static str, String)>,
    looked: Instant,
    cost: Duration,
    queued: u64,
}

impl SshBacklog {
    /// Creates a monitor from `SSH_CONNECTION`, which holds the address and port of the client and
    /// then of the server. See sshd(8).
    pub fn of(connection: Option<&str>) -> Self {
        let places = connection.and_then(places).unwrap_or_default();
        Self { places, looked: Instant::now(), cost: Duration::ZERO, queued: 0 }
    }

    /// Returns true if the connection is congested. Always false if the send queue can't be read.
    pub fn is_behind(&mut self) -> bool {
        self.queued() > ROOM
    }

    /// Returns the number of bytes that the client has not acknowledged.
    fn queued(&mut self) -> u64 {
        if !self.places.is_empty() && self.looked.elapsed() >= self.cost * SHARE {
            let begun = Instant::now();
            let found = self.places.iter().find_map(|(file, ends)| {
                let list = std::fs::read_to_string(file).ok()?;
                unacknowledged(&list, ends)
            });
            self.queued = found.unwrap_or(0);
            self.looked = Instant::now();
            self.cost = begun.elapsed();
        }
        self.queued
    }
}

/// Returns each socket table that may list `connection`, with the address pair formatted for that
/// table. See proc_pid_net(5).
fn places(connection: &str) -> Option<Vec<(&'static str, String)>> {
    let mut words = connection.split_whitespace();
    let mut end = || {
        let (address, port) = (words.next()?, words.next()?);
        // A link-local address has a `%interface` suffix.
        let address: IpAddr = address.split('%').next()?.parse().ok()?;
        Some((address, port.parse::<u16>().ok()?))
    };
    let (client, server) = (end()?, end()?);
    let ends = |write: fn(IpAddr) -> Option<String>| {
        let end = |(address, port): (IpAddr, u16)| Some(format!("{}:{port:04X}", write(address)?));
        Some(format!(" {} {} ", end(server)?, end(client)?))
    };
    // A dual-stack server's IPv4 connections appear in the IPv6 table.
    let found = [("/proc/net/tcp", ends(v4)), ("/proc/net/tcp6", ends(v6))];
    Some(found.into_iter().filter_map(|(file, ends)| Some((file, ends?))).collect())
}

fn v4(address: IpAddr) -> Option<String> {
    let IpAddr::V4(address) = address.to_canonical() else { return None };
    Some(words(&address.octets()))
}

fn v6(address: IpAddr) -> Option<String> {
    let address = match address {
        IpAddr::V4(v4) => Ipv4Addr::to_ipv6_mapped(&v4),
        IpAddr::V6(v6) => v6,
    };
    Some(words(&Ipv6Addr::octets(&address)))
}

/// Formats `octets` as hexadecimal 32-bit words in native byte order, as procfs does.
fn words(octets: &[u8]) -> String {
    let word = |four: &[u8]| u32::from_ne_bytes(four.try_into().unwrap_or_default());
    octets.chunks_exact(4).map(|four| format!("{:08X}", word(four))).collect()
}

/// Returns the `tx_queue` value of the row that contains `ends`.
fn unacknowledged(list: &str, ends: &str) -> Option<u64> {
    let line = list.lines().find(|line| line.contains(ends))?;
    let queues = line.split_whitespace().nth(4)?;
    u64::from_str_radix(queues.split(':').next()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_connection_in_socket_table() {
        let list = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt\n   \
                    1: 014D000A:0016 FE4D000A:C001 01 00001A2B:00000000 01:00000014 00000000 0\n";
        let found = |connection: &str| {
            let places = places(connection).unwrap_or_default();
            places.iter().find_map(|(_, ends)| unacknowledged(list, ends))
        };
        if cfg!(target_endian = "little") {
            assert_eq!(found("10.0.77.254 49153 10.0.77.1 22"), Some(0x1A2B));
        }
        assert_eq!(found("10.0.77.254 49154 10.0.77.1 22"), None);
        assert_eq!(found("fe80::1%eth0 49153 fe80::2%eth0 22"), None);
        assert_eq!(found("nonsense"), None);
        assert_eq!(places("10.0.0.1 1 10.0.0.2 2").unwrap().len(), 2);
        assert_eq!(places("::1 1 ::1 2").unwrap().len(), 1);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn client_that_stops_reading_causes_congestion() {
        use std::{
            io::{Read, Write},
            net::{Shutdown, TcpListener, TcpStream},
        };
        for any in ["127.0.0.1:0", "[::]:0"] {
            // IPv6 may be unavailable.
            let Ok(listener) = TcpListener::bind(any) else { continue };
            let port = listener.local_addr().unwrap().port();
            let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
            let (mut server, _) = listener.accept().unwrap();
            let from = client.local_addr().unwrap().port();
            let mut lag = SshBacklog::of(Some(&format!("127.0.0.1 {from} 127.0.0.1 {port}")));
            assert!(!lag.is_behind());
            server.set_nonblocking(true).unwrap();
            while server.write(&[b'x'; 4096]).is_ok() {}
            // Retry because polling is rate limited and procfs can skip a row while other sockets
            // open and close.
            let until = |lag: &mut SshBacklog, behind: bool| {
                let begun = Instant::now();
                while lag.is_behind() != behind {
                    assert!(begun.elapsed() < Duration::from_secs(30), "{any} behind: {behind}");
                    std::thread::sleep(Duration::from_millis(1));
                }
            };
            until(&mut lag, true);
            let reading = std::thread::spawn(move || client.read_to_end(&mut Vec::new()).unwrap());
            until(&mut lag, false);
            server.shutdown(Shutdown::Both).unwrap();
            reading.join().unwrap();
        }
    }
}
