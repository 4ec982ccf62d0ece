//! `skep logs` for tasks with the log driver `none`.

use serde_json::{Value, json};

use super::{
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep,
};

#[tokio::test(flavor = "multi_thread")]
async fn logs_fails_with_an_explanation_when_the_log_driver_is_none() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let mut tasks: Value = serde_json::from_str(&proxy.get_body("/v1.41/tasks").await).unwrap();
    for task in tasks.as_array_mut().unwrap() {
        task["Spec"]["LogDriver"] = json!({ "Name": "none" });
    }
    let engine = demo.socket().to_owned();
    proxy.handler(move |request| match request {
        _ if request.contains("/tasks?") => ProxyAction::json(&tasks),
        _ if request.contains("/logs?") => {
            ProxyAction::Respond("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".into())
        }
        _ => ProxyAction::Forward(engine.clone()),
    });
    let (code, stdout, stderr) =
        skep(&["-H", &proxy.endpoint().to_string(), "logs", "shop_web"]).await;
    assert_eq!((code, &*stdout), (1, ""), "{stderr}");
    assert!(stderr.contains("log driver 'none'"), "{stderr}");
}
