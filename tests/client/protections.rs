//! `read_only` and `production` also cover a configured cluster whose endpoint is given with `-H`.

use skep::demo::Demo;

use crate::{
    host, serve, skep,
    tui::{LONG_TIMEOUT, Tui},
};

/// The exit code for a change to a read-only cluster.
const READ_ONLY: u32 = 4;

/// Writes a config file that gives the cluster at `endpoint` the `setting`, and returns the
/// arguments that select `demo` with `-H`.
fn arguments(demo: &Demo, endpoint: &str, setting: &str) -> Vec<String> {
    let config = demo.socket().with_file_name("config.toml");
    let text =
        format!("[[cluster]]\nname = \"prod\"\nendpoints = [\"{endpoint}\"]\n{setting} = true\n");
    std::fs::write(&config, text).unwrap();
    vec!["--config".into(), config.display().to_string(), "-H".into(), host(demo)]
}

fn with<'a>(arguments: &'a [String], line: &'a str) -> Vec<&'a str> {
    arguments.iter().map(String::as_str).chain(line.split_whitespace()).collect()
}

fn has_written(demo: &Demo) -> bool {
    demo.requests().iter().any(|request| !request.starts_with("GET "))
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_and_commands_at_a_terminal_honor_the_protections() {
    let (demo, _dir) = serve("calm", &[]);
    let run = move || {
        let read_only = arguments(&demo, &host(&demo), "read_only");
        for line in ["service scale shop_web=5", "exec shop_db.1 -- true", "task restart shop_db.1"]
        {
            let mut command = Tui::start(120, 40, &with(&read_only, line));
            assert_eq!(command.wait_for_exit(LONG_TIMEOUT), READ_ONLY, "{line}");
        }
        Tui::start(120, 40, &with(&read_only, "")).wait_for_line(LONG_TIMEOUT, &["● live", " RO "]);

        let production = arguments(&demo, &host(&demo), "production");
        let mut command = Tui::start(120, 40, &with(&production, "service scale shop_web=5"));
        command.wait_for_text(LONG_TIMEOUT, "type \"shop_web\" to confirm");
        command.keys("y\r");
        assert_eq!(command.wait_for_exit(LONG_TIMEOUT), 1);
        assert!(!has_written(&demo));
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn script_writes_as_before_and_is_warned_only_about_its_own_cluster() {
    let (demo, _dir) = serve("calm", &[]);
    for (endpoint, is_protected) in [(host(&demo), true), ("unix:///other.sock".into(), false)] {
        let arguments = arguments(&demo, &endpoint, "read_only");
        let (code, _, err) =
            skep(&with(&arguments, "service scale shop_web=+1 --yes --detach")).await;
        assert_eq!((code, err.contains("read-only")), (0, is_protected), "{err}");
    }
    assert!(has_written(&demo));
}
