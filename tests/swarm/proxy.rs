//! Tests skep behind a typical Docker socket proxy: HAProxy with one rule per API endpoint.

use std::{
    net::TcpListener,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use super::{
    lab::Lab,
    support::{skep_with_env, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// The API endpoints that the proxy controls, each through its own environment variable.
const API_ENDPOINTS: [&str; 10] = [
    "configs", "events", "info", "networks", "nodes", "ping", "secrets", "services", "tasks",
    "version",
];

struct Proxy {
    child: Child,
    config: PathBuf,
    log: PathBuf,
    endpoint: String,
}

impl Proxy {
    /// Starts a proxy that denies writes and the endpoints in `denied`, and closes connections
    /// that have been inactive for `idle_timeout`.
    fn start(lab: &Lab, denied: &[&str], idle_timeout: &str) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let socket = lab.endpoint(1).replace("unix://", "unix@");
        let rules = API_ENDPOINTS.map(|resource| {
            let path = if resource == "ping" { "_ping" } else { resource };
            let name = resource.to_uppercase();
            format!(
                "  http-request allow if {{ path,url_dec -m reg -i ^(/v[\\d\\.]+)?/{path} }} {{ \
                 env({name}) -m bool }}\n"
            )
        });
        let text = format!(
            "global\n  maxconn 100\n  log stdout format raw daemon info\ndefaults\n  mode http\n  \
             log global\n  option httplog\n  option http-server-close\n  retries 3\n\x20 timeout \
             http-request 10s\n  timeout queue 1m\n  timeout connect 10s\n\x20 timeout client \
             {idle_timeout}\n  timeout server {idle_timeout}\n  timeout http-keep-alive \
             10s\nbackend engine\n  server socket {socket}\nfrontend proxy\n  bind \
             127.0.0.1:{port}\n\x20 http-request deny unless METH_GET || {{ env(POST) -m bool \
             }}\n{}\x20 http-request deny\n\x20 default_backend engine\n",
            rules.concat()
        );
        let config = lab.path("haproxy.cfg");
        let log = lab.path("haproxy.log");
        std::fs::write(&config, text).unwrap();
        let mut command = Command::new("haproxy");
        command.arg("-db").arg("-f").arg(&config).env("POST", "0");
        for resource in API_ENDPOINTS {
            command
                .env(resource.to_uppercase(), if denied.contains(&resource) { "0" } else { "1" });
        }
        let out = std::fs::File::create(&log).unwrap();
        let child = command.stdin(Stdio::null()).stderr(out.try_clone().unwrap()).stdout(out);
        let child = child.spawn().expect("failed to run haproxy");
        let is_listening = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
        wait(Duration::from_secs(10), "the proxy is listening", is_listening);
        // Omit the scheme, which the Docker CLI allows too.
        Self { child, config, log, endpoint: format!("127.0.0.1:{port}") }
    }

    /// Returns the number of closed Swarm event streams in the proxy's log.
    fn closed_stream_count(&self) -> usize {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        log.lines().filter(|line| line.contains("/events?since=")).count()
    }

    /// Runs skep through the proxy, and asserts that the proxy's error page is not printed.
    fn run(&self, args: &[&str]) -> (i32, String) {
        let (code, text) = skep_with_env(args, &[("DOCKER_HOST".into(), self.endpoint.clone())]);
        assert!(!text.contains("<html") && !text.contains("administrative"), "{args:?}: {text}");
        (code, text)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_file(&self.config);
    }
}

/// Each denied endpoint is reported by name and does not affect the others.
pub fn denied_endpoints_are_reported(lab: &Lab) {
    lab.service("proxied", 1, &[]);
    let permissive = Proxy::start(lab, &[], "10m");
    let (baseline_code, output) = permissive.run(&["check"]);
    assert!(baseline_code < 3 && !output.contains("unknown"), "{output}");
    drop(permissive);
    for resource in ["info", "nodes", "tasks", "networks", "secrets", "configs", "ping"] {
        let proxy = Proxy::start(lab, &[resource], "10m");
        let (code, output) = proxy.run(&["check"]);
        let affects_health = matches!(resource, "nodes" | "tasks");
        let expected_code = if affects_health { 3 } else { baseline_code };
        assert_eq!(code, expected_code, "{resource}: {output}");
        let expected_message =
            format!("{resource} unknown: GET /{resource} is denied (403 Forbidden)");
        assert_eq!(output.contains(&expected_message), resource != "ping", "{resource}: {output}");
        let (code, text) = proxy.run(&["snapshot", "--json"]);
        // The snapshot exits with 3 if any of the Swarm's lists is unavailable.
        let expected_code = if matches!(resource, "info" | "ping") { 0 } else { 3 };
        assert!(
            code == expected_code && text.contains("\"name\": \"proxied\""),
            "{resource}: {text}"
        );
        if affects_health {
            assert!(text.contains(&format!("\"{resource}\": null")), "{resource}: {text}");
        }
    }
    let proxy = Proxy::start(lab, &["services"], "10m");
    let (code, output) = proxy.run(&["check"]);
    assert!(code == 3 && output.contains("denied GET /services (403 Forbidden)"), "{output}");
    lab.docker(1, &["service", "rm", "proxied"]);
}

/// The TUI shows denied data as unknown, and silently reopens the event and log streams that the
/// proxy closes for being idle. It still reports a log that is idle because its node hangs.
pub fn idle_stream_is_reopened(lab: &Lab) {
    lab.service("proxied", 1, &["--constraint=node.hostname==node5"]);
    let proxy = Proxy::start(lab, &["info", "nodes", "networks"], "2s");
    let mut tui = Tui::start(120, 40, &["-H", &proxy.endpoint]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.wait_for_text(SHORT_TIMEOUT, "nodes ?");
    let started_at = Instant::now();
    while proxy.closed_stream_count() < 3 {
        assert!(
            started_at.elapsed() < Duration::from_secs(60),
            "the proxy should close idle streams"
        );
        let screen = tui.screen();
        assert!(screen.contains("● live") && !screen.contains("lost"), "{screen}");
        std::thread::sleep(Duration::from_millis(50));
    }
    // A change is detected even if it happens between two streams.
    lab.docker(1, &["service", "update", "--detach", "--label-add", "via=proxy", "proxied"]);
    tui.keys("5");
    tui.wait_for_text(SHORT_TIMEOUT, "via");
    let screen = tui.screen();
    assert!(!screen.contains("connection"), "{screen}");
    tui.keys("3");
    tui.wait_for_text(SHORT_TIMEOUT, "unavailable: GET /nodes is denied (403 Forbidden)");
    tui.keys("1");
    tui.wait_for_text(SHORT_TIMEOUT, "no lines yet");
    lab.freeze(5);
    tui.wait_for_text(LONG_TIMEOUT, "cannot read proxied.1");
    tui.quit();
}
