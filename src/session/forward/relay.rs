//! Copies bytes between a local client and a task. Each direction can close on its own.

use std::{
    io,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use skep_engine::{Output, ShellStream, connect::Tunnel};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};

use super::ForwardTraffic;

const BUFFER_SIZE: usize = 128 << 10;
/// How long a client may keep sending after the task has closed the connection.
const LINGER: Duration = Duration::from_secs(2);

/// The live values of [`ForwardTraffic`].
#[derive(Default)]
pub(super) struct Counters {
    pub open: AtomicU64,
    pub total: AtomicU64,
    sent: AtomicU64,
    received: AtomicU64,
}

impl Counters {
    pub fn snapshot(&self) -> ForwardTraffic {
        let [open, total, sent, received] =
            [&self.open, &self.total, &self.sent, &self.received].map(|count| count.load(Relaxed));
        ForwardTraffic { open, total, sent, received }
    }
}

/// Relays until both directions have closed, or until the client is gone.
pub(super) async fn through_tunnel(client: &mut TcpStream, tunnel: Tunnel, counters: &Counters) {
    let Tunnel { reader, writer, lifeline: _lifeline } = tunnel;
    let (mut from_client, to_client) = client.split();
    let upload = async {
        // A server may respond and close without reading everything, so ignore upload errors and
        // continue to relay the response.
        if copy(&mut from_client, writer, &counters.sent).await.is_err() {
            tracing::debug!("a forwarded connection no longer accepts data");
        }
        Ok(())
    };
    let _ = tokio::try_join!(upload, copy(reader, to_client, &counters.received));
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    counter: &AtomicU64,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_SIZE);
    while from.read_buf(&mut buffer).await? > 0 {
        to.write_all(&buffer).await?;
        counter.fetch_add(buffer.len() as u64, Relaxed);
        buffer.clear();
    }
    to.shutdown().await
}

/// Relays until the command behind `stream` exits, or until the client is gone. Returns true if the
/// task sent any data.
pub(super) async fn through_command(
    client: &mut TcpStream,
    stream: ShellStream,
    counters: &Counters,
) -> bool {
    let ShellStream { mut reader, mut writer } = stream;
    let (mut from_client, mut to_client) = client.split();
    let upload = async {
        let mut buffer = Vec::with_capacity(BUFFER_SIZE);
        while from_client.read_buf(&mut buffer).await.is_ok_and(|len| len > 0)
            && writer.send(&buffer).await.is_ok()
        {
            counters.sent.fetch_add(buffer.len() as u64, Relaxed);
            buffer.clear();
        }
        writer.finish().await;
        std::future::pending().await
    };
    let download = async {
        let mut has_data = false;
        while let Ok(Some(chunks)) = reader.next().await {
            for (output, data) in chunks {
                if output != Output::Stdout {
                    continue;
                }
                has_data = true;
                if to_client.write_all(&data).await.is_err() {
                    return true;
                }
                counters.received.fetch_add(data.len() as u64, Relaxed);
            }
        }
        has_data
    };
    tokio::select! {
        has_data = download => has_data,
        never = upload => never,
    }
}

/// Closes `client` without a reset. Closing a socket that has unread input would reset the
/// connection, and the client could lose the end of the response.
pub(super) async fn close(mut client: TcpStream) {
    if client.shutdown().await.is_ok() {
        let mut sink = tokio::io::sink();
        let _ = tokio::time::timeout(LINGER, tokio::io::copy(&mut client, &mut sink)).await;
    }
}
