//! `skep network check` against the simulated Swarm.

use serde_json::{Value, json};

use crate::{
    host,
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep,
};

async fn check(endpoint: &str, args: &[&str]) -> (i32, Value) {
    let (code, out, _) =
        skep(&[&["-H", endpoint, "network", "check", "--json"], args].concat()).await;
    (code, serde_json::from_str(&out).unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_networks_pass_and_nothing_is_written_without_a_confirmed_probe() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let (code, json) = check(&host, &[]).await;
    assert_eq!((code, &json["status"]), (0, &json!("healthy")), "{json:#}");
    assert!(json["networks"].as_array().unwrap().len() > 1);
    assert_eq!(check(&host, &["no-such-network"]).await.0, 64);
    assert_eq!(check(&host, &["--probe"]).await.0, 1);
    assert_eq!(check(&host, &["--probe", "--yes", "--read-only"]).await.0, 4);
    assert!(demo.requests().iter().all(|request| request.starts_with("GET ")));
    // Simulated containers can't run commands.
    assert_eq!(check(&host, &["shop_net", "--probe", "--yes"]).await.0, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_entry_is_reported_only_if_it_persists() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let view = proxy.get_body("/networks/shop_net?verbose=true").await;
    let mut view: Value = serde_json::from_str(&view).unwrap();
    view["Services"]["old"] =
        json!({ "Tasks": [{ "Name": "old.1.gone", "EndpointIP": "10.0.1.99" }] });
    for (mut stale_responses, expected) in [(1, 0), (usize::MAX, 2)] {
        let view = view.clone();
        let engine = ProxyAction::Forward(demo.socket().to_owned());
        proxy.handler(move |line| {
            if !line.contains("verbose") || stale_responses == 0 {
                return engine.clone();
            }
            stale_responses -= 1;
            ProxyAction::json(&view)
        });
        let (code, json) = check(&proxy.endpoint().to_string(), &["shop_net"]).await;
        assert_eq!(code, expected, "{json:#}");
        assert_eq!(json["networks"][0]["issues"][0]["kind"] == "stale-entry", expected == 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_lists_make_the_result_unknown() {
    for fault in ["deny=networks", "deny=tasks"] {
        let (demo, _dir) = serve("calm", &[fault]);
        assert_eq!(check(&host(&demo), &[]).await.0, 3, "{fault}");
    }
}
