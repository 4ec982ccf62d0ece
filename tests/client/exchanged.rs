//! An endpoint that starts leading to a different Swarm, as when a port forward is redirected.

use std::path::PathBuf;

use skep::connect::Endpoint;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    sync::watch,
};

use super::{live::Live, serve_seed};

/// Forwards each connection to the current engine. When the engine changes, all connections are
/// closed except for event streams, so a client that only listens doesn't notice the change.
async fn lead(listener: UnixListener, to: watch::Receiver<PathBuf>) {
    while let Ok((mut client, _)) = listener.accept().await {
        let mut to = to.clone();
        tokio::spawn(async move {
            let mut first = vec![0; 64 << 10];
            let Ok(read) = client.read(&mut first).await else { return };
            let is_stream = String::from_utf8_lossy(&first[..read]).contains("/events");
            let path = to.borrow_and_update().clone();
            let mut engine = UnixStream::connect(path).await.unwrap();
            engine.write_all(&first[..read]).await.unwrap();
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut client, &mut engine) => {}
                _ = to.changed(), if !is_stream => {}
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_is_discarded_when_the_endpoint_leads_to_another_swarm() {
    let (one, _one) = serve_seed(1, "calm", &[]);
    let (other, _other) = serve_seed(2, "calm", &[]);
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("d.sock");
    let (change, to) = watch::channel(one.socket().to_owned());
    tokio::spawn(lead(UnixListener::bind(&socket).unwrap(), to));
    let mut live = Live::open_at(vec![(vec![Endpoint::Unix(socket)], false)]);
    live.until("● live").await;
    live.keys("2/shop_web\rf").await;
    live.until("Plan: redeploy shop_web").await;
    change.send(other.socket().to_owned()).unwrap();
    live.until("Now connected to a different Swarm").await;
    let text = live.text();
    assert!(!text.contains("Plan:") && live.carried_out == 0, "{text}");
}
