//! The checks of this machine: files, the terminal and the programs that skep runs.

use std::{
    io::IsTerminal, os::unix::fs::PermissionsExt, path::Path, process::Stdio, time::Duration,
};

use skep_action::deploy_recorder::{CliError, ComposeDefect, compose_version, docker_cli_version};
use skep_config::{ColorDepth, ConfigError, ConfigFile, default_path, state_dir};
use skep_session::terminal::is_utf8;
use skep_state::{DISK, ensure_private_dir};

use super::{Check, identifier};
use crate::{cli::Cli, tui::ui_settings};

const SSH_TIMEOUT: Duration = Duration::from_secs(5);
/// The smallest terminal that all views fit in, as columns and rows.
const MIN_SIZE: (u16, u16) = (80, 24);

pub(super) fn version() -> Check {
    let os = std::env::consts::OS;
    let arch = std::env::consts::ARCH;
    Check::ok("skep", format!("{} on {os} {arch}", env!("SKEP_VERSION")))
}

/// Returns true if the file exists and has any of the permission bits in `mask`.
pub(super) fn has_permission(path: &Path, mask: u32) -> bool {
    path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & mask != 0)
}

pub(super) fn config(cli: &Cli, file: &Result<ConfigFile, ConfigError>) -> Check {
    const ID: &str = "config";
    const SHOW_ERROR: &str = "Run 'skep check' to see the error, and 'skep help config' for the \
        settings.";
    const RESTRICT: &str = "Run chmod go-w on the file and its directory, and make sure that you \
        own both. 'skep config --path' prints the default location.";
    let path = cli.config.clone().or_else(default_path).filter(|path| path.exists());
    match (file, path) {
        (Err(ConfigError::Read { reason, .. }), _) => Check::failed(
            ID,
            format!("can't read the file: {}", reason.kind()),
            "Check that it is a readable file. 'skep config --path' prints the default location.",
        ),
        (Err(ConfigError::Parse { line, .. }), _) => {
            Check::failed(ID, format!("line {line} is invalid"), SHOW_ERROR)
        }
        (Err(ConfigError::InsecurePermissions { .. }), _) => {
            Check::failed(ID, "other users can change which commands skep runs", RESTRICT)
        }
        (Ok(file), _) if ui_settings(cli, file).is_err() => Check::failed(
            ID,
            "a setting of the UI, such as a key or the theme, is invalid",
            SHOW_ERROR,
        ),
        (Ok(_), Some(path)) if has_permission(&path, 0o022) => {
            Check::warning(ID, "other users can write to the file", RESTRICT)
        }
        (Ok(_), Some(_)) => Check::ok(ID, "valid"),
        (Ok(_), None) => Check::ok(ID, "no file, so the defaults apply"),
    }
}

pub(super) fn state_directory() -> Check {
    let try_writing = || {
        let dir = state_dir();
        ensure_private_dir(&dir)?;
        tempfile::tempfile_in(dir).map(drop)
    };
    match DISK.run(try_writing, drop) {
        Ok(()) => Check::ok("state", "the directory is private and writable"),
        Err(error) => Check::failed(
            "state",
            format!("can't store the audit log and history: {}", error.kind()),
            "Make sure that you own the state directory and that its mode is 700, or set \
             XDG_STATE_HOME. 'skep help config' says where it is.",
        ),
    }
}

pub(super) fn terminal() -> Check {
    const ID: &str = "terminal";
    let env = |name: &str| std::env::var(name).ok();
    let term = env("TERM").unwrap_or_default();
    let charset = if is_utf8(env) { "UTF-8" } else { "ASCII only" };
    let mut message = format!("{}, {charset}", identifier(&term));
    // The size and the colors can't be detected while the report goes to a file.
    if !std::io::stdout().is_terminal() {
        return Check::ok(ID, format!("{message}, output is redirected"));
    }
    message += match ColorDepth::detect() {
        ColorDepth::Mono => ", no colors",
        ColorDepth::Ansi16 => ", 16 colors",
        ColorDepth::Ansi256 => ", 256 colors",
        ColorDepth::True => ", 24-bit color",
    };
    let (columns, rows) = crossterm::terminal::size().unwrap_or_default();
    message += &format!(", {columns}x{rows}");
    if matches!(term.as_str(), "" | "dumb") {
        Check::warning(ID, message, "Set TERM to your terminal's type, such as xterm-256color.")
    } else if columns < MIN_SIZE.0 || rows < MIN_SIZE.1 {
        Check::warning(ID, message, "Enlarge the window to at least 80x24.")
    } else if !is_utf8(env) {
        Check::warning(ID, message, "For charts and borders, set LANG to a locale such as C.UTF-8.")
    } else {
        Check::ok(ID, message)
    }
}

pub(super) async fn docker_cli() -> Check {
    const ID: &str = "docker-cli";
    const FIX: &str = "To deploy stacks, install docker-cli or docker-ce-cli 20.10 or newer.";
    match docker_cli_version().await {
        Ok(version) => Check::ok(ID, identifier(&version)),
        Err(CliError::TooOld(_)) => Check::warning(ID, "too old", FIX),
        Err(_) => Check::warning(ID, "not found or not working", FIX),
    }
}

pub(super) async fn compose() -> Check {
    const ID: &str = "compose";
    const FIX: &str = "To use --compose-spec, upgrade Docker Compose to 2.26 or newer.";
    let Some(version) = compose_version().await else {
        return Check::ok(ID, "not found, and needed only for --compose-spec");
    };
    match ComposeDefect::of(&version) {
        Some(defect) => Check::warning(ID, format!("{} {defect}", identifier(&version)), FIX),
        None => Check::ok(ID, identifier(&version)),
    }
}

pub(super) async fn ssh() -> Check {
    let mut command = tokio::process::Command::new("ssh");
    command.arg("-V").stdin(Stdio::null()).kill_on_drop(true);
    match tokio::time::timeout(SSH_TIMEOUT, command.output()).await {
        Ok(Ok(output)) if output.status.success() => {
            // Example output: `OpenSSH_9.2p1 Debian-2, OpenSSL 3.0.11`
            let version = String::from_utf8_lossy(&output.stderr);
            match version.strip_prefix("OpenSSH_") {
                Some(version) => Check::ok("ssh", format!("OpenSSH {}", identifier(version))),
                None => Check::ok("ssh", "installed"),
            }
        }
        _ => Check::warning(
            "ssh",
            "not found or not working",
            "For ssh:// endpoints and node access, install the OpenSSH client.",
        ),
    }
}
