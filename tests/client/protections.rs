//! A write goes to the cluster that was meant, and with that cluster's protections.

use std::path::Path;

use skep::demo::Demo;

use crate::{
    host, serve, serve_seed, skep,
    support::{output, skep_command},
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

/// Returns another address of `demo`.
fn alias(demo: &Demo) -> String {
    let link = demo.socket().with_file_name("alias.sock");
    std::fs::hard_link(demo.socket(), &link).unwrap();
    format!("unix://{}", link.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn script_honors_read_only_by_any_address_and_only_for_that_swarm() {
    let (demo, _dir) = serve("calm", &[]);
    let (other, _other_dir) = serve_seed(8, "calm", &[]);
    let scale = async |endpoint: &str| {
        let arguments = arguments(&demo, endpoint, "read_only");
        skep(&with(&arguments, "service scale shop_web=+1 --yes --detach")).await
    };

    for endpoint in [host(&demo), alias(&demo)] {
        let (code, _, err) = scale(&endpoint).await;
        assert_eq!(code, 4, "{endpoint}: {err}");
    }
    assert!(!has_written(&demo));

    let (code, _, err) = scale(&host(&other)).await;
    assert_eq!(code, 0, "{err}");
    assert!(has_written(&demo) && !has_written(&other));
}

/// Runs skep with `DOCKER_HOST` set to `variable`, and a config file with the named `clusters`.
async fn skep_with_variable(
    variable: &str,
    clusters: &[(&str, &Demo)],
    line: &str,
) -> (i32, String, String) {
    let table = |(name, demo): &(&str, &Demo)| {
        format!("[[cluster]]\nname = \"{name}\"\nendpoints = [\"{}\"]\n", host(demo))
    };
    let config = clusters[0].1.socket().with_file_name("config.toml");
    std::fs::write(&config, clusters.iter().map(table).collect::<String>()).unwrap();

    let mut command = skep_command();
    command.env("DOCKER_HOST", variable).arg("--config").arg(config).args(line.split(' '));
    output(command).await
}

#[tokio::test(flavor = "multi_thread")]
async fn variable_selects_the_configured_cluster_with_its_swarm_id() {
    let (prod, _prod_dir) = serve("calm", &[]);
    let (staging, _staging_dir) = serve_seed(8, "calm", &[]);
    let clusters = [("prod", &prod), ("staging", &staging)];

    let line = "service scale shop_web=+1 --yes --detach";
    let (code, _, err) = skep_with_variable(&alias(&staging), &clusters, line).await;
    assert_eq!(code, 0, "{err}");
    assert!(has_written(&staging) && !has_written(&prod));
}

#[tokio::test(flavor = "multi_thread")]
async fn variable_for_another_swarm_stops_a_change_and_joins_a_check() {
    let (prod, _prod_dir) = serve("calm", &[]);
    let (staging, _staging_dir) = serve_seed(8, "calm", &[]);
    let clusters = [("prod", &prod)];

    for variable in [host(&staging), "unix:///nonexistent/docker.sock".into()] {
        let (code, _, err) = skep_with_variable(&variable, &clusters, "stack rm shop --yes").await;
        assert!(code == 64 && err.contains(&variable) && err.contains("prod"), "{code}: {err}");
    }
    let both = ["-H", &host(&prod), "-H", &host(&staging), "stack", "rm", "shop", "--yes"];
    assert_eq!(skep(&both).await.0, 64);
    assert!(!has_written(&prod) && !has_written(&staging));

    let (_, out, err) = skep_with_variable(&host(&staging), &clusters, "snapshot --json").await;
    let snapshot: serde_json::Value = serde_json::from_str(&out).expect(&err);
    assert_eq!(snapshot["clusters"].as_array().unwrap().len(), 2);

    let line = "-c prod service scale shop_web=+1 --yes --detach";
    let (code, _, err) = skep_with_variable(&host(&staging), &clusters, line).await;
    assert_eq!(code, 0, "{err}");
    assert!(has_written(&prod) && !has_written(&staging));
}

/// Runs skep with its state in `state`, and returns its exit code.
async fn skep_with_state(state: &Path, arguments: &[&str]) -> i32 {
    let mut command = skep_command();
    command.env("XDG_STATE_HOME", state).args(arguments);
    output(command).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_holds_while_the_configured_address_is_down() {
    let (demo, dir) = serve("calm", &[]);
    let (other, _other_dir) = serve_seed(8, "calm", &[]);
    let address = alias(&demo);
    let socket = Path::new(address.trim_start_matches("unix://"));
    let scale = async |setting: &str| {
        let arguments = arguments(&demo, &address, setting);
        let line = "service scale shop_web=+1 --yes --detach";
        skep_with_state(dir.path(), &with(&arguments, line)).await
    };
    let use_once_and_stop = async || {
        let arguments = arguments(&demo, &address, "read_only");
        let list = with(&arguments[..2], "service ls");
        assert_eq!(skep_with_state(dir.path(), &list).await, 0);
        std::fs::remove_file(socket).unwrap();
    };

    use_once_and_stop().await;
    assert_eq!(scale("read_only").await, 4);
    assert!(!has_written(&demo));
    assert_eq!(scale("production").await, 0, "the settings should come from the current config");

    std::fs::hard_link(other.socket(), socket).unwrap();
    use_once_and_stop().await;
    assert_eq!(scale("read_only").await, 0, "the address should stand for the other Swarm now");
}

#[tokio::test(flavor = "multi_thread")]
async fn context_that_is_opened_later_gets_the_protections_of_its_swarm() {
    let (own, _own_dir) = serve("calm", &[]);
    let (prod, dir) = serve_seed(8, "calm", &[]);
    let meta = dir.path().join("docker/contexts/meta/second");
    std::fs::create_dir_all(&meta).unwrap();
    let endpoints = serde_json::json!({ "docker": { "Host": alias(&prod) } });
    let context = serde_json::json!({ "Name": "second", "Endpoints": endpoints });
    std::fs::write(meta.join("meta.json"), context.to_string()).unwrap();
    let env = [("DOCKER_CONFIG".to_owned(), dir.path().join("docker").display().to_string())];

    for (setting, badge) in [("read_only", " RO "), ("production", "PROD")] {
        let arguments = arguments(&own, &host(&prod), setting);
        tokio::task::block_in_place(|| {
            let mut tui = Tui::start_with_env(120, 30, &with(&arguments, ""), &env);
            tui.wait_for_text(LONG_TIMEOUT, "● live");
            assert!(!tui.screen().contains(badge), "{}", tui.screen());
            tui.keys(":ctx\r");
            tui.wait_for_line(LONG_TIMEOUT, &["second", "manager mgr-"]);
            tui.keys("G\r");
            tui.wait_for_line(LONG_TIMEOUT, &["second", "● live", badge]);
            tui.quit();
        });
    }
}
