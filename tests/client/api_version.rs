//! API version negotiation.

use skep::{cluster::Timestamp, connect::Connector, engine::Engine};

use super::{
    between::{Between, Fate},
    serve,
};

#[tokio::test(flavor = "multi_thread")]
async fn client_uses_the_engine_version_up_to_1_55() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = Between::new(demo.socket());
    let info = proxy.body_of("/info").await;
    for (offered, expected) in
        [("1.41", "1.41"), ("1.52", "1.52"), ("1.55", "1.55"), ("1.60", "1.55")]
    {
        let head = format!(
            "Connection: close\r\nApi-Version: {offered}\r\nContent-Length: {}",
            info.len()
        );
        let response = format!("HTTP/1.1 200 OK\r\n{head}\r\n\r\n{info}");
        proxy.choose(move |_| Fate::Answered(response.clone()));
        let mut engine = Engine::new(Connector::new(proxy.endpoint()));
        engine.probe(|| Timestamp::from_secs(0)).await.unwrap();
        assert_eq!(engine.api(), expected);
    }
}
