//! The k9s preset and plugins, in a real terminal.

use std::{os::unix::fs::PermissionsExt, path::PathBuf};

use serde_json::Value;
use skep::demo::Demo;

use crate::{
    host, serve,
    tui::{LONG_TIMEOUT, Tui},
};

/// skep with its own config file and state directory, connected to a simulated Swarm.
struct Setup {
    tui: Tui,
    demo: Demo,
    dir: tempfile::TempDir,
}

impl Setup {
    fn new(config: &str) -> Self {
        let (demo, dir) = serve("calm", &[]);
        let path = dir.path().join("config.toml");
        std::fs::write(&path, config).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        let args = ["--config", path.to_str().unwrap(), "-H", &host(&demo)];
        let env = ["XDG_STATE_HOME", "SCRATCH"]
            .map(|name| (name.to_owned(), dir.path().display().to_string()));
        let tui = Tui::start_with_env(100, 30, &args, &env);
        tui.wait_for_text(LONG_TIMEOUT, "edge_proxy");
        Self { tui, demo, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn press(&mut self, keys: &str, expected: &str) {
        self.tui.keys(keys);
        self.tui.wait_for_text(LONG_TIMEOUT, expected);
    }

    /// Presses `keys`, waits for a popup that contains `expected`, and closes it.
    fn open_and_close(&mut self, keys: &str, expected: &str) {
        self.press(keys, expected);
        self.tui.keys("\x1b");
        self.tui.wait_until(LONG_TIMEOUT, "the popup closes", |s| !s.contains(expected));
    }

    /// Waits for `count` audit records and returns them.
    fn audit(&self, count: usize) -> Vec<Value> {
        let read = || std::fs::read_to_string(self.path("skep/audit.jsonl")).unwrap_or_default();
        self.tui.wait_until(LONG_TIMEOUT, "the audit records", |_| {
            read().matches('\n').count() == count
        });
        read().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

fn plugin(mode: &str, script: &str) -> String {
    format!(
        "[[plugin]]\nname = 'probe'\nkey = 'J'\nmode = '{mode}'\n\
         command = ['sh', '-c', '''{script}''', 'sh', 'a {{service}} b']\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn k9s_preset_works_in_a_terminal() {
    tokio::task::block_in_place(|| {
        let mut setup = Setup::new("[keys]\npreset = 'k9s'");
        setup.tui.select_service("shop_db");
        setup.open_and_close("s", "Scale shop_db");
        setup.open_and_close("\x04", "docker service rm shop_db");
        setup.press("r", "--force shop_db");
        setup.tui.confirm_plan();
        assert_eq!(setup.audit(2)[1]["service"], "shop_db");
        setup.tui.wait_for_text(LONG_TIMEOUT, "converged");
        setup.press("\r", "Tasks of shop_db");
        // The simulated Swarm has shells only on its manager.
        setup.press("s", "shop_db.1 runs on node-6");
        setup.press("p", "Logs of shop_db.1 (");
        setup.press("\x01", "All kinds");
        setup.press("-", "Logs of shop_db.1 (");
        setup.tui.quit();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn forward_waits_for_a_confirmation_before_it_starts_a_helper() {
    tokio::task::block_in_place(|| {
        let mut setup = Setup::new("");
        setup.tui.select_service("mon_agent");
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        setup.press("F", "Forward to mon_agent");
        setup.press(&format!("\x15{port}:9\r"), "forwards 1");
        let helpers = |setup: &Setup| {
            setup.demo.requests().iter().filter(|r| r.contains("/containers/create")).count()
        };
        let connect = || crate::forward_process::exchange(port, b"").is_ok();
        setup.tui.wait_until(LONG_TIMEOUT, "the port accepts a connection", |_| connect());
        setup.tui.wait_for_text(LONG_TIMEOUT, "helper container for the forward");
        assert_eq!(helpers(&setup), 0);
        // A plan ignores a confirmation that comes too soon.
        while setup.tui.screen().contains("helper container for the forward") {
            setup.tui.keys("y");
            setup.tui.allow_time_for(|screen| !screen.contains("helper container for the forward"));
        }
        setup.tui.wait_until(LONG_TIMEOUT, "a helper starts", |_| connect() && helpers(&setup) > 0);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn foreground_plugin_gets_the_terminal_and_is_audited() {
    tokio::task::block_in_place(|| {
        let script = r#"echo "ready: $# [$1]"; read line; echo "got $line"; exit 3"#;
        let mut setup = Setup::new(&plugin("foreground", script));
        setup.tui.select_service("shop_db");
        setup.press("J", "ready: 1 [a shop_db b]");
        assert!(!setup.tui.in_alternate_screen());
        assert_eq!(setup.audit(1)[0]["result"], "sent");
        setup.press("hello\r", "Press Enter");
        assert!(setup.tui.screen().contains("got hello"));
        setup.press("\r", "╭ Services");
        let end = &setup.audit(2)[1];
        let fields = ["action", "plugin", "target", "result"].map(|key| end[key].as_str().unwrap());
        assert_eq!((fields, &end["exit"]), (["plugin", "probe", "shop_db", "ended"], &3.into()));
        setup.tui.quit();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_interrupts_a_foreground_plugin_but_not_skep() {
    tokio::task::block_in_place(|| {
        let mut setup = Setup::new(&plugin("foreground", r#"echo "ready: $#"; exec sleep 600"#));
        setup.tui.select_service("shop_db");
        setup.press("J", "ready: 1");
        setup.press("\x03", "╭ Services");
        setup.press("3", "╭ Nodes");
        setup.tui.quit();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn pager_shows_sanitized_output_of_the_connected_cluster() {
    tokio::task::block_in_place(|| {
        let script = r#"printf '\033]0;title\007%s\n' "$DOCKER_HOST"; echo "error $#" >&2"#;
        let mut setup = Setup::new(&plugin("pager", script));
        setup.tui.select_service("shop_db");
        setup.press("J", "error 1");
        assert!(setup.tui.screen().contains(&format!("│{}", host(&setup.demo))));
        assert!(!String::from_utf8_lossy(&setup.tui.raw()).contains("\x1b]0;title"));
        setup.tui.quit();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn pager_stops_its_program_when_closed_or_flooded() {
    tokio::task::block_in_place(|| {
        for (script, keys) in [("sleep 600", "q"), ("yes", "")] {
            let mut setup = Setup::new(&plugin("pager", script));
            setup.tui.select_service("shop_db");
            setup.press("J", "╭ probe");
            setup.tui.keys(keys);
            assert_eq!(setup.audit(2)[1]["result"], "left", "{script}");
            setup.tui.quit();
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn background_plugin_leaves_the_ui_usable_and_reports_its_error() {
    tokio::task::block_in_place(|| {
        let script = r#"for i in $(seq 900); do [ -e "$SCRATCH/go" ] && break; sleep 0.1; done
            echo "broken $#" >&2; exit 2"#;
        let mut setup = Setup::new(&plugin("background", script));
        setup.tui.select_service("shop_db");
        setup.press("J3", "╭ Nodes");
        std::fs::write(setup.path("go"), "").unwrap();
        setup.tui.wait_for_text(LONG_TIMEOUT, "broken 1");
        assert_eq!(setup.audit(2)[1]["exit"], 2);
        setup.tui.quit();
    });
}
