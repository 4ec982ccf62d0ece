//! The first use of a forwarded socket. Opening a channel takes a round trip, and so does the ping
//! that shows whether sshd allows it, so a command's first requests profit from both.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
};

/// The number of channels that are opened alongside the ping. A command sends this many requests
/// at once.
const SPARE_CHANNELS: usize = 8;
/// How long the channels are kept for their requests.
pub(in crate::connect) const SPARE_LIFETIME: Duration = Duration::from_secs(3);
const MAX_HEAD_BYTES: u64 = 16 << 10;

/// The headers of the response to a ping.
#[derive(Debug)]
pub struct PingHeaders {
    pub api_version: String,
    pub date: String,
    pub sent_at: Instant,
    pub round_trip: Duration,
}

/// What the test of a forwarded socket has left for the first requests.
#[derive(Debug, Default)]
pub(super) struct Spares {
    pub ping: Option<PingHeaders>,
    pub channels: Vec<UnixStream>,
}

/// Pings the engine through the forwarded `socket`. Returns `None` unless an HTTP server responds.
pub(super) async fn test(socket: &Path, opens_spares: bool) -> Option<Spares> {
    let mut stream = UnixStream::connect(socket).await.ok()?;
    let mut channels = Vec::new();
    while opens_spares && channels.len() < SPARE_CHANNELS {
        channels.push(UnixStream::connect(socket).await.ok()?);
    }

    let sent_at = Instant::now();
    stream.write_all(b"GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n").await.ok()?;
    let mut stream = stream.take(MAX_HEAD_BYTES);
    let mut head = Vec::new();
    while stream.read_buf(&mut head).await.ok()? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut response = httparse::Response::new(&mut headers);
        if response.parse(&head).ok()?.is_complete() {
            return Some(Spares { ping: ping_headers(&response, sent_at), channels });
        }
    }
    None
}

fn ping_headers(response: &httparse::Response<'_, '_>, sent_at: Instant) -> Option<PingHeaders> {
    if response.code != Some(200) {
        return None;
    }
    let header = |name: &str| {
        let found =
            response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(found.value).into_owned())
    };
    let (api_version, date) = (header("Api-Version")?, header("Date")?);
    Some(PingHeaders { api_version, date, sent_at, round_trip: sent_at.elapsed() })
}
