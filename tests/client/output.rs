//! Failures to write to stdout. Every failure is an error, except for a closed pipe.

use std::{fs::File, process::Stdio};

use skep::commands::help::{TOPICS, look_up};

use crate::{
    host, serve, skep,
    support::{binary, skep_command},
};

/// Returns the arguments of each command that prints output, whether or not it needs an engine.
fn commands(host: &str) -> Vec<Vec<&str>> {
    let engine = ["-H", host];
    let with_host = |args: &[&'static str]| [&engine, args].concat();
    vec![
        with_host(&["snapshot"]),
        with_host(&["snapshot", "--json"]),
        with_host(&["check"]),
        with_host(&["check", "--json"]),
        with_host(&["report", "--since=10s"]),
        with_host(&["logs", "shop_web", "--tail", "20"]),
        vec!["contexts"],
        vec!["config", "--example"],
        vec!["config", "--path"],
        vec!["man"],
        vec!["completions", "bash"],
        vec!["help"],
        vec!["help", "rules"],
        vec!["-h"],
        vec!["--help"],
        vec!["--version"],
        vec!["check", "--help"],
    ]
}

/// Runs skep with the given stdout and returns its exit code and stderr.
fn run_with_stdout(args: &[&str], stdout: impl Into<Stdio>) -> (Option<i32>, String) {
    let out = skep_command()
        .args(args)
        .env_remove("DOCKER_HOST")
        .stdin(Stdio::null())
        .stdout(stdout)
        .stderr(Stdio::piped())
        .output()
        .unwrap();
    (out.status.code(), String::from_utf8_lossy(&out.stderr).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
async fn unwritable_stdout_is_an_error() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    for args in commands(&host) {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let read_only = File::open("/dev/null").unwrap();
        for (stdout, reason) in [(full, "No space left"), (read_only, "not open for writing")] {
            let (code, stderr) = tokio::task::block_in_place(|| run_with_stdout(&args, stdout));
            let expected_code = if args.contains(&"check") && args[0] == "-H" { 3 } else { 1 };
            assert_eq!(code, Some(expected_code), "{args:?}: {stderr}");
            assert!(
                stderr.contains(&format!("can't write to stdout: {reason}")),
                "{args:?}: {stderr}"
            );
            assert_eq!(stderr.lines().count(), 1, "{args:?}: {stderr}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_pipe_is_not_an_error() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    for args in commands(&host) {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let (code, stderr) = tokio::task::block_in_place(|| run_with_stdout(&args, writer));
        assert_eq!((code, &*stderr), (Some(0), ""), "{args:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn help_lists_completes_and_searches_the_manual() {
    let (code, list, _) = skep(&["help"]).await;
    assert_eq!(code, 0);
    for unknown in ["kyes", "the", &"x".repeat(10_000)] {
        let (code, out, _) = skep(&["help", unknown]).await;
        assert_eq!((code, &*out), (64, ""));
    }
    let mut listings = vec![list];
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        listings.push(skep(&["completions", shell]).await.1);
    }
    for topic in TOPICS {
        assert!(listings.iter().all(|text| text.contains(topic.name)), "{}", topic.name);
    }
    let (code, text, _) = skep(&["help", "drain", "a", "node"]).await;
    assert_eq!((code, text), (0, look_up("drain a node").unwrap().render()));
}

#[tokio::test(flavor = "multi_thread")]
async fn short_help_fits_one_screen() {
    let (code, text, _) = skep(&["-h"]).await;
    assert_eq!(code, 0);
    assert!(text.lines().count() < 24 && text.lines().all(|line| line.len() <= 80), "{text}");
}

#[test]
fn unusual_umask_file_size_limit_and_tmpdir_are_handled() {
    use std::os::unix::fs::PermissionsExt;
    let home = tempfile::tempdir().unwrap();
    let long = home.path().join("x".repeat(110));
    std::fs::create_dir(&long).unwrap();
    let out = crate::support::isolated("sh")
        .args(["-c", "umask 777; ulimit -f 0; exec $0 --demo calm report -o report.md"])
        .arg(binary())
        .current_dir(home.path())
        .envs([
            ("XDG_STATE_HOME", home.path().join("state")),
            ("XDG_CONFIG_HOME", long.clone()),
            ("TMPDIR", long),
        ])
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&out.stderr).contains("File too large"), "{out:?}");
    let mode = home.path().join("state").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}
