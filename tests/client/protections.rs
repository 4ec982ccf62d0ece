//! A write goes to the cluster that was meant, and with that cluster's protections.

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
