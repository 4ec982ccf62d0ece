//! An endpoint that starts leading to a different Swarm, as when a port forward is redirected.

use std::path::PathBuf;

use skep::{demo::Demo, engine::connect::Endpoint};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    sync::watch,
};

use super::{
    live::HeadlessUi,
    mock_proxy::{MockProxy, ProxyAction},
    serve_seed, skep,
};

/// Forwards each connection to the current engine. When the engine changes, all connections are
/// closed except for event streams, so a client that only listens doesn't notice the change.
async fn forward(listener: UnixListener, upstream: watch::Receiver<PathBuf>) {
    while let Ok((mut client, _)) = listener.accept().await {
        let mut upstream = upstream.clone();
        tokio::spawn(async move {
            let mut buffer = vec![0; 64 << 10];
            let Ok(len) = client.read(&mut buffer).await else { return };
            let request = String::from_utf8_lossy(&buffer[..len]);
            // A request for past events ends, and its connection is then used for other requests.
            let is_stream = request.contains("/events") && !request.contains("until=");
            let path = upstream.borrow_and_update().clone();
            let mut engine = UnixStream::connect(path).await.unwrap();
            engine.write_all(&buffer[..len]).await.unwrap();
            tokio::select! {
                _ = tokio::io::copy_bidirectional(&mut client, &mut engine) => {}
                _ = upstream.changed(), if !is_stream => {}
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_is_discarded_when_the_endpoint_leads_to_another_swarm() {
    let (original, _one) = serve_seed(1, "calm", &[]);
    let (replacement, _other) = serve_seed(2, "calm", &[]);
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("d.sock");
    let (switch, upstream) = watch::channel(original.socket().to_owned());
    tokio::spawn(forward(UnixListener::bind(&socket).unwrap(), upstream));
    let mut live = HeadlessUi::open_endpoints(vec![(vec![Endpoint::Unix(socket)], false)]);
    live.wait_for("● live").await;
    live.keys("2/shop_web\rf").await;
    live.wait_for("Plan: restart shop_web").await;
    switch.send(replacement.socket().to_owned()).unwrap();
    live.wait_for("Now connected to a different Swarm").await;
    let text = live.text();
    assert!(!text.contains("Plan:") && live.applied_plans == 0, "{text}");
}

/// Returns a proxy that sends only the first `/info` request to `original`.
fn swap_after_the_probe(original: &Demo, replacement: &Demo) -> MockProxy {
    let proxy = MockProxy::new(replacement.socket());
    let mut original = Some(original.socket().to_owned());
    let replacement = replacement.socket().to_owned();
    proxy.handler(move |line| {
        let probed = original.take_if(|_| line.contains("/info"));
        ProxyAction::Forward(probed.unwrap_or_else(|| replacement.clone()))
    });
    proxy
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_are_not_attributed_to_the_swarm_that_was_probed_before_a_swap() {
    let (original, _one) = serve_seed(1, "calm", &[]);
    let (replacement, _other) = serve_seed(2, "calm", &[]);

    let proxy = swap_after_the_probe(&original, &replacement);
    let (code, out, err) = skep(&["-H", &proxy.endpoint().to_string(), "check"]).await;
    assert!(code == 3 && out.contains("now leads to a different Swarm"), "{out}{err}");

    // The manager is shown as the leader only if it is in the node list.
    let proxy = swap_after_the_probe(&original, &replacement);
    let mut live = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], true)]);
    live.wait_for("● live mgr-1 leader").await;
}
