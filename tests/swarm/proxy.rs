//! Tests skep behind a typical Docker socket proxy: HAProxy with one rule per API endpoint.

use std::{
    net::TcpListener,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use super::{
    lab::{Lab, wait},
    tui::{SOON, Tui},
};

/// The API endpoints that the proxy controls, each through its own environment variable.
const PARTS: [&str; 10] = [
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
    /// Starts a proxy that denies writes and the endpoints in `refused`, and closes connections
    /// that have been inactive for `idle`.
    fn start(lab: &Lab, refused: &[&str], idle: &str) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let socket = lab.endpoint(1).replace("unix://", "unix@");
        let rules = PARTS.map(|part| {
            let path = if part == "ping" { "_ping" } else { part };
            let name = part.to_uppercase();
            format!(
                "  http-request allow if {{ path,url_dec -m reg -i ^(/v[\\d\\.]+)?/{path} }} {{ env({name}) -m bool }}\n"
            )
        });
        let text = format!(
            "global\n  maxconn 100\n  log stdout format raw daemon info\n\
             defaults\n  mode http\n  log global\n  option httplog\n  option http-server-close\n  retries 3\n\
             \x20 timeout http-request 10s\n  timeout queue 1m\n  timeout connect 10s\n\
             \x20 timeout client {idle}\n  timeout server {idle}\n  timeout http-keep-alive 10s\n\
             backend engine\n  server socket {socket}\n\
             frontend proxy\n  bind 127.0.0.1:{port}\n\
             \x20 http-request deny unless METH_GET || {{ env(POST) -m bool }}\n{}\
             \x20 http-request deny\n\
             \x20 default_backend engine\n",
            rules.concat()
        );
        let config = lab.path("haproxy.cfg");
        let log = lab.path("haproxy.log");
        std::fs::write(&config, text).unwrap();
        let mut command = Command::new("haproxy");
        command.arg("-db").arg("-f").arg(&config).env("POST", "0");
        for part in PARTS {
            command.env(part.to_uppercase(), if refused.contains(&part) { "0" } else { "1" });
        }
        let out = std::fs::File::create(&log).unwrap();
        let child = command.stdin(Stdio::null()).stderr(out.try_clone().unwrap()).stdout(out);
        let child = child.spawn().expect("failed to run haproxy");
        let listens = || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
        wait(Duration::from_secs(10), "the proxy is listening", listens);
        // Omit the scheme, which the Docker CLI allows too.
        Self { child, config, log, endpoint: format!("127.0.0.1:{port}") }
    }

    /// Returns the number of closed event streams in the proxy's log.
    fn ended_streams(&self) -> usize {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        log.lines().filter(|line| line.contains("/events?")).count()
    }

    fn skep(&self, args: &[&str]) -> (i32, String) {
        let out = Command::new(env!("CARGO_BIN_EXE_skep"))
            .env("XDG_STATE_HOME", crate::state_home())
            .env("XDG_CONFIG_HOME", crate::state_home())
            .env("DOCKER_HOST", &self.endpoint)
            .args(args)
            .stdin(Stdio::null())
            .output()
            .expect("failed to run skep");
        let text = [out.stdout, out.stderr].concat();
        let text = String::from_utf8_lossy(&text).into_owned();
        assert!(!text.contains("<html") && !text.contains("administrative"), "{args:?}: {text}");
        (out.status.code().unwrap_or(-1), text)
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
pub fn refusals(lab: &Lab) {
    lab.service("proxied", 1, &[]);
    let whole = Proxy::start(lab, &[], "10m");
    let (ours, said) = whole.skep(&["check"]);
    assert!(ours < 3 && !said.contains("unknown"), "{said}");
    drop(whole);
    for part in ["info", "nodes", "tasks", "networks", "secrets", "configs", "ping"] {
        let proxy = Proxy::start(lab, &[part], "10m");
        let (code, said) = proxy.skep(&["check"]);
        let judged = matches!(part, "nodes" | "tasks");
        let wanted = if judged { 3 } else { ours };
        assert_eq!(code, wanted, "{part}: {said}");
        let why = format!("{part} unknown: GET /{part} is denied (403 Forbidden)");
        assert_eq!(said.contains(&why), part != "ping", "{part}: {said}");
        let (code, text) = proxy.skep(&["snapshot", "--json"]);
        // The snapshot exits with 3 if any of the Swarm's lists is unavailable.
        let wanted = if matches!(part, "info" | "ping") { 0 } else { 3 };
        assert!(code == wanted && text.contains("\"name\": \"proxied\""), "{part}: {text}");
        if judged {
            assert!(text.contains(&format!("\"{part}\": null")), "{part}: {text}");
        }
    }
    let proxy = Proxy::start(lab, &["services"], "10m");
    let (code, said) = proxy.skep(&["check"]);
    assert!(code == 3 && said.contains("denied GET /services (403 Forbidden)"), "{said}");
    lab.docker(1, &["service", "rm", "proxied"]);
}

/// The TUI shows denied data as unknown, and silently reopens an event stream that the proxy closed
/// for being idle.
pub fn on_screen(lab: &Lab) {
    lab.service("proxied", 1, &[]);
    let proxy = Proxy::start(lab, &["info", "nodes", "networks"], "2s");
    let mut tui = Tui::start(120, 40, &["-H", &proxy.endpoint]);
    tui.shows(SOON, "● live");
    tui.shows(SOON, "nodes ?");
    let begun = Instant::now();
    while proxy.ended_streams() < 3 {
        assert!(begun.elapsed() < Duration::from_secs(60), "the proxy should close idle streams");
        let screen = tui.screen();
        assert!(screen.contains("● live") && !screen.contains("lost"), "{screen}");
        std::thread::sleep(Duration::from_millis(50));
    }
    // A change is detected even if it happens between two streams.
    lab.docker(1, &["service", "update", "--detach", "--label-add", "via=proxy", "proxied"]);
    tui.keys("5");
    tui.shows(SOON, "via");
    let screen = tui.screen();
    assert!(!screen.contains("connection"), "{screen}");
    tui.keys("3");
    tui.shows(SOON, "unavailable: GET /nodes is denied (403 Forbidden)");
    tui.quit();
    lab.docker(1, &["service", "rm", "proxied"]);
}
