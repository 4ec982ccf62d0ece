//! Embeds the Git commit and the build date in the version string.

use std::{path::Path, process::Command};

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Ask Git for the paths, which differ in a worktree. Skip missing files, because they would
    // trigger a rebuild every time.
    for file in ["HEAD", "logs/HEAD"] {
        let path = said("git", &["rev-parse", "--git-path", file]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo:rerun-if-changed={path}");
        }
    }
    println!("cargo:rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let version = std::env::var("CARGO_PKG_VERSION").unwrap_or_default();
    // The commit is omitted when Git is unavailable or when building from a source package.
    let commit = said("git", &["rev-parse", "--short=12", "HEAD"]);
    let changed = said("git", &["status", "--porcelain", "--untracked-files=no"]);
    let commit = commit.map(|commit| match changed.as_deref() {
        None | Some("") => commit,
        Some(_) => format!("{commit}-dirty"),
    });
    // Support reproducible builds: https://reproducible-builds.org/specs/source-date-epoch
    let epoch = std::env::var("SOURCE_DATE_EPOCH").map(|at| format!("--date=@{at}"));
    let date = said("date", &["--utc", epoch.as_deref().unwrap_or("--date=now"), "+%Y-%m-%d"]);
    let more: Vec<String> = commit.into_iter().chain(date).collect();
    let more = if more.is_empty() { String::new() } else { format!(" ({})", more.join(", ")) };
    println!("cargo:rustc-env=SKEP_VERSION={version}{more}");
}

fn said(program: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).output().ok().filter(|o| o.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
