//! Runs the publishing steps of `.ci/release`, and its install script against a local web server.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use axum::{Router, extract, http::StatusCode, routing::get};
use tokio::{net::TcpListener, process::Command};

const TARGETS: [&str; 4] = [
    "x86_64-unknown-linux-musl",
    "aarch64-unknown-linux-musl",
    "x86_64-apple-darwin",
    "aarch64-apple-darwin",
];

fn name(target: &str) -> String {
    format!("skep-{}-{target}", env!("CARGO_PKG_VERSION"))
}

fn write_script(path: &Path, body: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, format!("#!/bin/sh\n{body}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Packs an archive for `target` whose `skep` prints `output`.
async fn pack(dist: &Path, target: &str, output: &str) {
    let name = name(target);
    write_script(&dist.join(&name).join("skep"), &format!("echo {output}"));
    let args = ["-czf", &format!("{name}.tar.gz"), &name];
    assert!(Command::new("tar").args(args).current_dir(dist).status().await.unwrap().success());
}

/// Serves the files in `dist` and returns their base URL.
async fn serve(dist: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let file = async move |extract::Path(name): extract::Path<String>| {
        fs::read(dist.join(name)).map_err(|_| StatusCode::NOT_FOUND)
    };
    tokio::spawn(axum::serve(listener, Router::new().route("/{name}", get(file))).into_future());
    url
}

/// The workflow checks the tag before it installs Rust, and publishes without installing it.
#[tokio::test]
async fn version_and_notes_need_no_compiler() {
    let tools = tempfile::tempdir().unwrap();
    write_script(&tools.path().join("rustc"), "exit 1");
    let path = format!("{}:{}", tools.path().display(), std::env::var("PATH").unwrap());
    let homepage = "https://example.invalid/owner/skep";
    let run_step = async |step: &str| {
        let mut command = Command::new("bash");
        command.args([".ci/release", step]).env("PATH", &path).env("HOMEPAGE", homepage);
        String::from_utf8(command.output().await.unwrap().stdout).unwrap()
    };

    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(run_step("version").await.trim(), version);
    let notes = run_step("notes").await;
    let installer = format!("{homepage}/releases/download/v{version}/install.sh");
    assert!(notes.contains(&installer), "{notes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn install_script_picks_the_platform_and_keeps_the_old_binary_on_failure() {
    if ["curl", "shasum"]
        .iter()
        .any(|tool| std::process::Command::new(tool).arg("--version").output().is_err())
    {
        return eprintln!("skipped: curl and shasum are required");
    }
    let home = tempfile::tempdir().unwrap();
    let [dist, bin, tools] = ["dist", "my bin", "tools"].map(|name| home.path().join(name));
    for target in TARGETS {
        pack(&dist, target, target).await;
    }
    let url = serve(dist.clone()).await;
    let generate = async |url: &str| {
        let mut command = Command::new("bash");
        command.args([".ci/release", "installers", url]).env("DIST", &dist);
        command.output().await.unwrap().status.success()
    };
    assert!(!generate("").await && !generate("https://example.invalid/$(id)").await);
    assert!(generate(&url).await);
    let install = async |os: &str, cpu: &str| {
        write_script(&tools.join("uname"), &format!("[ $1 = -s ] && echo {os} || echo {cpu}"));
        let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap());
        let mut script = Command::new("sh");
        script.arg(dist.join("install.sh")).env("SKEP_INSTALL_DIR", &bin).env("PATH", path);
        let is_installed = script.env("no_proxy", "*").output().await.unwrap().status.success();
        let output = Command::new(bin.join("skep")).output().await.unwrap().stdout;
        assert_eq!(fs::read_dir(&bin).unwrap().count(), 1, "no temporary file should remain");
        (is_installed, String::from_utf8(output).unwrap().trim().to_owned())
    };
    assert_eq!(install("Darwin", "arm64").await, (true, TARGETS[3].into()));
    assert_eq!(install("Linux", "x86_64").await, (true, TARGETS[0].into()));
    assert_eq!(install("Linux", "riscv64").await, (false, TARGETS[0].into()));
    pack(&dist, TARGETS[1], "replaced").await;
    assert_eq!(install("Linux", "aarch64").await, (false, TARGETS[0].into()));
    fs::remove_file(dist.join(name(TARGETS[2]) + ".tar.gz")).unwrap();
    assert_eq!(install("Darwin", "x86_64").await, (false, TARGETS[0].into()));

    let formula = fs::read_to_string(dist.join("skep.rb")).unwrap();
    for target in TARGETS {
        assert!(formula.contains(&format!("\"{url}/{}.tar.gz\"", name(target))), "{formula}");
    }
}
