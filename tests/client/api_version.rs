//! API version negotiation.

use skep::{
    cluster::Timestamp,
    engine::{Engine, connect::Connector},
};

use super::{
    mock_proxy::{MockProxy, ProxyAction},
    serve,
};

#[tokio::test(flavor = "multi_thread")]
async fn client_uses_the_engine_version_up_to_1_55() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let info = proxy.get_body("/info").await;
    for (offered, expected) in
        [("1.41", "1.41"), ("1.52", "1.52"), ("1.55", "1.55"), ("1.60", "1.55")]
    {
        let headers = format!("Api-Version: {offered}\r\nContent-Length: {}", info.len());
        let response = format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{info}");
        proxy.handler(move |_| ProxyAction::Respond(response.clone()));
        let mut engine = Engine::new(Connector::new(proxy.endpoint()));
        engine.probe(|| Timestamp::from_secs(0)).await.unwrap();
        assert_eq!(engine.api(), expected);
    }
}
