//! What skep reads by itself must leave nothing behind in the leader.

use std::sync::{Arc, Mutex};

use skep::demo::Demo;

use super::{
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep,
    tui::{LONG_TIMEOUT, Tui},
};

/// Returns a proxy, and the requests for the logs of tasks that have passed it.
fn recording_proxy(demo: &Demo) -> (MockProxy, Arc<Mutex<Vec<String>>>) {
    let proxy = MockProxy::new(demo.socket());
    let engine = demo.socket().to_owned();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&requests);
    proxy.handler(move |request| {
        if request.contains("/tasks/") && request.contains("/logs?") {
            recorded.lock().unwrap().push(request.to_owned());
        }
        ProxyAction::Forward(engine.clone())
    });
    (proxy, requests)
}

fn assert_all_follow(requests: &[String]) {
    assert!(!requests.is_empty());
    assert!(requests.iter().all(|request| request.contains("follow=1")), "{requests:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_and_wall_only_follow_logs_during_an_incident() {
    let (demo, _dir) = serve("story", &[]);
    let (proxy, requests) = recording_proxy(&demo);
    let host = proxy.endpoint().to_string();
    let mut tui = Tui::start(120, 40, &["-H", &host, "--manager-only", "--view", "services"]);
    tui.wait_for_text(LONG_TIMEOUT, "[Logs]");
    tui.keys("w");
    tui.wait_for_text(LONG_TIMEOUT, "following logs");
    assert_all_follow(&requests.lock().unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn check_only_follows_logs() {
    let (demo, _dir) = serve("story", &[]);
    let (proxy, requests) = recording_proxy(&demo);
    let (code, out, err) = skep(&["-H", &proxy.endpoint().to_string(), "check", "--sites"]).await;
    assert_eq!(code, 2, "{out}{err}");
    assert_all_follow(&requests.lock().unwrap());
}
