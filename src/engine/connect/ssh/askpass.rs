//! Stops an unattended login at the first prompt of a jump host.
//!
//! The ssh of a jump host or a `ProxyCommand` doesn't inherit `BatchMode`. Without a terminal, it
//! asks the program in `SSH_ASKPASS`, and sends an empty password if that program fails. Firewalls
//! count each as a failed login. skep therefore acts as that program, and ends the ssh that asks.

use std::{
    env,
    ffi::{OsStr, OsString},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use rustix::process::{Signal, getppid, kill_process};
use tokio::process::Command;

/// The name under which skep's executable acts as the askpass program.
const PROGRAM_NAME: &str = "skep-askpass";

/// Sends the prompts of every ssh that `command` starts to skep, through a link in `dir`.
pub(super) fn install(command: &mut Command, dir: &Path) -> io::Result<()> {
    // On Linux, this path stays valid if an upgrade replaces the file.
    let running = PathBuf::from(format!("/proc/{}/exe", std::process::id()));
    let executable = if running.exists() { running } else { env::current_exe()? };
    let link = dir.join(PROGRAM_NAME);
    std::os::unix::fs::symlink(executable, &link)?;
    command.env("SSH_ASKPASS", link);
    // Forcing the program would also take the prompts from a wrapper that answers them on a
    // terminal of its own. Unless it is forced, ssh uses the program only if a display is set.
    command.env_remove("SSH_ASKPASS_REQUIRE");
    if env::var_os("DISPLAY").is_none_or(|display| display.is_empty()) {
        command.env("DISPLAY", "none");
    }
    Ok(())
}

/// Returns true if skep was started as the askpass program.
pub(super) fn is_requested(program: &OsStr) -> bool {
    Path::new(program).file_name() == Some(PROGRAM_NAME.as_ref())
}

/// Declines `prompt`, and returns the exit code.
pub(super) fn decline(prompt: Option<OsString>) -> u8 {
    let prompt = prompt.unwrap_or_default();
    let prompt = prompt.to_string_lossy();
    let prompt = prompt.trim();
    // ssh sets this variable for a notice, such as the request to touch a security key.
    if env::var_os("SSH_ASKPASS_PROMPT").is_some_and(|kind| kind == "none") {
        let _ = writeln!(io::stderr(), "{prompt}");
        return 0;
    }
    // These two answers never reach the server. Without a passphrase, ssh tries its next key.
    let is_local = prompt.starts_with("Enter passphrase") || prompt.contains("(yes/no");
    if !is_local {
        let _ = writeln!(io::stderr(), "Permission denied (a jump host asks for {prompt:?})");
        if let Some(ssh) = getppid() {
            let _ = kill_process(ssh, Signal::KILL);
        }
    }
    1
}
