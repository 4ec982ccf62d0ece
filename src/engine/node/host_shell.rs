//! Opens a login shell on a node's host, over the SSH connection that skep already has.
//!
//! The local ssh has pipes instead of a terminal, because the connection's master does its I/O and
//! would be stopped if it read skep's terminal. The size of the remote terminal is set with `stty`.

use std::time::Duration;

use skep_cluster::grant::ShellGrant;
use tokio::io::AsyncReadExt;

use super::command::host_error;
use crate::{
    Engine, Result, TerminalSize,
    connect::{Endpoint, Process},
};

const START_TIMEOUT: Duration = Duration::from_secs(15);
/// Precedes the name of the remote terminal. A login shell may print a banner before it.
const MARKER: &str = "@terminal ";
/// The maximum size of the output before the shell starts.
const MAX_BANNER_BYTES: usize = 64 << 10;

/// A running shell. Dropping it hangs up the shell's terminal.
pub struct HostShell {
    pub process: Process,
    /// The output that has been read while the shell started.
    pub first_output: Vec<u8>,
    pub terminal: HostTerminal,
}

/// The remote terminal of a [`HostShell`]. It keeps the SSH connection open.
pub struct HostTerminal {
    engine: Engine,
    /// A path without any character that a shell would interpret.
    device: String,
}

fn set_size(TerminalSize { columns, rows }: TerminalSize) -> String {
    format!("stty rows {rows} cols {columns}")
}

impl HostTerminal {
    /// Resizes the terminal. After a failure, it keeps its size.
    pub async fn resize(&self, size: TerminalSize) {
        let command = format!("{} <{}; echo", set_size(size), self.device);
        let _ = self.engine.connector().run(&command).await;
    }
}

impl Engine {
    /// Starts the SSH user's login shell on this node.
    ///
    /// # Errors
    /// Fails if skep doesn't reach the node over SSH, or if sshd allows no terminal.
    pub async fn open_host_shell(
        &self,
        _grant: &ShellGrant,
        size: TerminalSize,
    ) -> Result<HostShell> {
        let command =
            format!(r#"{}; echo "{MARKER}$(tty)"; exec "${{SHELL:-sh}}" -l"#, set_size(size));
        let Some(process) = self.connector().terminal(&command).await else {
            return Err(host_error(match self.endpoint() {
                Endpoint::Unix(_) => {
                    "skep uses its socket, not SSH. Ctrl-z gives you a shell on this machine"
                }
                _ => "this needs SSH, but the node uses TCP",
            }));
        };
        let mut process = process.map_err(|error| host_error(error.to_string()))?;

        let started = tokio::time::timeout(START_TIMEOUT, read_device(&mut process)).await;
        let started = started.map_err(|_| host_error("the shell did not start in time"))?;
        let (device, first_output) =
            started.ok_or_else(|| host_error("sshd has opened no terminal"))?;
        Ok(HostShell {
            process,
            first_output,
            terminal: HostTerminal { engine: self.clone(), device },
        })
    }
}

/// Reads the name of the remote terminal. Returns it with the output that has followed it.
async fn read_device(process: &mut Process) -> Option<(String, Vec<u8>)> {
    let mut output = Vec::new();
    while output.len() < MAX_BANNER_BYTES && process.stdout.read_buf(&mut output).await.ok()? > 0 {
        let Some(start) = memchr::memmem::find(&output, MARKER.as_bytes()) else { continue };
        let rest = &output[start + MARKER.len()..];
        let Some(end) = memchr::memchr(b'\n', rest) else { continue };

        let device = std::str::from_utf8(&rest[..end]).ok()?.trim_end();
        let is_plain = device.chars().all(|c| c.is_ascii_alphanumeric() || c == '/');
        return (is_plain && device.starts_with("/dev/"))
            .then(|| (device.to_owned(), rest[end + 1..].to_vec()));
    }
    None
}
