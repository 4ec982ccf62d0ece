//! Embeds the Git commit and the build date in the version string.

use std::{env, path::Path, process::Command};

const DATE_FORMAT: &str = "+%Y-%m-%d";

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let version = env::var("CARGO_PKG_VERSION").unwrap_or_default();
    // Debug builds omit the commit, because embedding it would rebuild the crate
    // after every commit.
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let details: Vec<String> =
        is_release.then(commit).flatten().into_iter().chain(build_date()).collect();
    let details =
        if details.is_empty() { String::new() } else { format!(" ({})", details.join(", ")) };
    println!("cargo:rustc-env=SKEP_VERSION={version}{details}");
}

/// Returns the current commit, or `None` if Git is unavailable or this is a source package.
fn commit() -> Option<String> {
    // Ask Git for the paths, which differ in a worktree. Skip missing files, because they would
    // trigger a rebuild every time.
    for file in ["HEAD", "logs/HEAD"] {
        let path = output_of("git", &["rev-parse", "--git-path", file]);
        if let Some(path) = path.filter(|path| Path::new(path).exists()) {
            println!("cargo:rerun-if-changed={path}");
        }
    }
    let commit = output_of("git", &["rev-parse", "--short=12", "HEAD"])?;
    let changes = output_of("git", &["status", "--porcelain", "--untracked-files=no"]);
    Some(if changes.is_none_or(|changes| changes.is_empty()) { commit } else { commit + "-dirty" })
}

/// Returns the build date, honoring <https://reproducible-builds.org/specs/source-date-epoch>.
fn build_date() -> Option<String> {
    let Ok(seconds) = env::var("SOURCE_DATE_EPOCH") else {
        return output_of("date", &["-u", DATE_FORMAT]);
    };
    // GNU and BusyBox take a timestamp with `-d`, whereas macOS and the BSDs take it with `-r`.
    let flag =
        if cfg!(target_os = "linux") { format!("-d@{seconds}") } else { format!("-r{seconds}") };
    output_of("date", &["-u", &flag, DATE_FORMAT])
}

fn output_of(program: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).output().ok().filter(|o| o.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
