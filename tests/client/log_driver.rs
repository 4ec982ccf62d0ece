//! Tasks whose log driver can't be read.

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

/// The engine's default driver is not in any spec, so only the node knows that it can't be read.
#[tokio::test(flavor = "multi_thread")]
async fn log_that_the_node_cannot_read_is_not_taken_for_an_empty_log() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let engine = demo.socket().to_owned();
    let body =
        json!({ "message": "configured logging driver does not support reading" }).to_string();
    let rejection =
        format!("HTTP/1.1 501 Not Implemented\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    proxy.handler(move |request| match request {
        _ if !request.contains("/logs?") => ProxyAction::Forward(engine.clone()),
        _ if request.contains("/containers/") => ProxyAction::Respond(rejection.clone()),
        _ => ProxyAction::Respond("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".into()),
    });
    let (code, out, err) = skep(&["-H", &proxy.endpoint().to_string(), "errors", "--json"]).await;
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &report["coverage"]["complete"]), (1, &false.into()), "{out}{err}");
}
