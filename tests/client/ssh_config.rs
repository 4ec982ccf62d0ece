//! How skep's ssh invocations combine with the user's SSH configuration. A stand-in for ssh records
//! the effective options, as the real `ssh -G` computes them, and connects to nothing.

use std::{fs, os::unix::fs::PermissionsExt};

use crate::support::skep_command;

const STAND_IN: &str = r#"#!/bin/sh
PATH=${PATH#*:}
case " $* " in
  *" -G "*) exec ssh -F "$HOME/config" "$@" ;;
  *" -M "*) role=master ;;
  *" -O forward "*) role=forward ;;
  *) role=session ;;
esac
ssh -G -F "$HOME/config" "$@" >"$HOME/$role"
[ $role = master ] || exit 255
touch "$2"
exec sleep 60
"#;

/// Runs `skep check` over SSH and returns the effective options of the master, the forward request
/// and the `dial-stdio` session. Returns `None` if ssh is not installed.
fn effective_options(config: &str) -> Option<[String; 3]> {
    if std::process::Command::new("ssh").arg("-V").output().is_err() {
        crate::report_skip("ssh is not installed");
        return None;
    }
    let dir = tempfile::tempdir().unwrap();
    let home = dir.path();
    fs::write(home.join("config"), config).unwrap();
    fs::write(home.join("ssh"), STAND_IN).unwrap();
    fs::set_permissions(home.join("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
    skep_command()
        .args(["-H", "ssh://127.0.0.1", "check"])
        .env("PATH", format!("{}:{}", home.display(), std::env::var("PATH").unwrap()))
        .envs(["HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, home)))
        .output()
        .unwrap();
    Some(["master", "forward", "session"].map(|role| fs::read_to_string(home.join(role)).unwrap()))
}

#[test]
fn configured_forwards_are_not_opened() {
    let config = "LocalForward 15432 localhost:5432\nRemoteForward 15433 \
        localhost:5432\nDynamicForward 15434\n";
    let Some(options) = effective_options(config) else { return };
    assert!(options[1].contains("docker.sock"), "the engine's socket is forwarded");
    for text in options {
        let mut forwards = text.lines().filter(|line| line.contains("forward "));
        assert!(!forwards.any(|line| line.contains(" 1543")), "{text}");
    }
}

#[test]
fn only_accept_new_relaxes_host_key_checking() {
    for (configured, effective) in [("accept-new", "accept-new"), ("no", "true"), ("ask", "true")] {
        let config = format!("StrictHostKeyChecking {configured}\n");
        let Some([master, ..]) = effective_options(&config) else { return };
        assert!(master.contains(&format!("stricthostkeychecking {effective}\n")), "{configured}");
    }
}
