//! Streams the output of a shell script that runs on a node's host.

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::ChildStderr,
    task::JoinHandle,
};

use crate::{
    EngineError, Result,
    connect::{Connector, Process},
};

/// Reads the script from stdin, so that no login shell has to parse it.
const BOOTSTRAP: &str = r#"IFS= read -r script; eval "$script""#;
/// Lowers the priority of the script, and saves stdin for [`WAIT`].
const PRELUDE: &str = "{ renice -n 10 -p $$; ionice -c 2 -n 7 -p $$; } >/dev/null 2>&1; \
    LC_ALL=C; export LC_ALL; exec 3<&0;";
/// Waits for the script's last command, and stops that command if stdin closes first. sshd sends no
/// signal when its client disconnects.
const WAIT: &str = "& job=$!; { read -r _ <&3; kill $job; } >/dev/null 2>&1 & guard=$!; \
    wait $job; status=$?; kill $guard 2>/dev/null; exit $status";
/// The maximum size of an input, which must fit into a pipe's buffer.
const MAX_INPUT_BYTES: usize = 4 << 10;
/// The maximum length of an output line.
const MAX_LINE_BYTES: usize = 8 << 20;
const MAX_STDERR_BYTES: u64 = 8 << 10;

/// A running script. Dropping the value stops the script.
pub(super) struct HostCommand {
    shell: Process,
    stderr: JoinHandle<String>,
    /// The start of a line whose end has not arrived yet.
    partial: Vec<u8>,
    /// Keeps the SSH connection open.
    _connector: Connector,
}

/// The result of [`HostCommand::next`].
pub(super) enum HostOutput {
    /// Zero or more complete lines.
    Lines(Vec<u8>),
    Exited {
        code: Option<i32>,
        stderr: String,
    },
}

pub(super) fn host_error(message: impl Into<String>) -> EngineError {
    EngineError::NodeInaccessible { message: message.into() }
}

impl HostCommand {
    /// Starts `script` at low priority. The script must be one line that ends with a pipeline.
    ///
    /// Each of `inputs` becomes an environment variable. The values travel through stdin, so they
    /// are never parsed by a shell and never appear in a process's arguments.
    pub async fn start(
        connector: &Connector,
        script: &str,
        inputs: &[(&'static str, &str)],
    ) -> Result<Self> {
        let mut reads = String::new();
        let mut values = String::new();
        for (name, value) in inputs {
            if value.len() > MAX_INPUT_BYTES || value.contains(['\n', '\0']) {
                return Err(host_error(format!("{name} is too long or contains a line break")));
            }
            reads += &format!("IFS= read -r {name}; export {name}; ");
            values += &format!("{value}\n");
        }
        let shell = connector.shell(BOOTSTRAP).await;
        let shell = shell.ok_or_else(|| host_error("this needs SSH, but the node uses TCP"))?;
        let mut shell = shell.map_err(|error| host_error(error.to_string()))?;
        let start_error = |error| host_error(format!("cannot start a shell: {error}"));
        let (Some(stdin), Some(stderr)) = (&mut shell.stdin, shell.stderr.take()) else {
            return Err(host_error("cannot open pipes to the shell"));
        };
        // Dropping a local shell kills it, possibly after the last command has started but before
        // its guard has. A subshell survives to start the guard. Without the final `exit`, some
        // shells would not fork for the subshell.
        let input = format!("{reads}{PRELUDE} ( {script} {WAIT} ); exit\n{values}");
        stdin.write_all(input.as_bytes()).await.map_err(start_error)?;
        let stderr = tokio::spawn(read_stderr(stderr));
        let _connector = connector.clone();
        Ok(Self { shell, stderr, partial: Vec::new(), _connector })
    }

    /// Waits for more output or for the exit. This method is cancel safe, and must not be called
    /// again after the exit.
    pub async fn next(&mut self) -> Result<HostOutput> {
        let io_error = |error| host_error(format!("cannot read from the shell: {error}"));
        self.partial.reserve(64 << 10);
        if self.shell.stdout.read_buf(&mut self.partial).await.map_err(io_error)? == 0 {
            let code = self.shell.wait().await.map_err(io_error)?.code();
            let stderr = (&mut self.stderr).await.unwrap_or_default();
            return Ok(HostOutput::Exited { code, stderr });
        }
        let end = memchr::memrchr(b'\n', &self.partial).map_or(0, |index| index + 1);
        if self.partial.len() - end > MAX_LINE_BYTES {
            return Err(host_error("the node sent a line that is longer than 8 MiB"));
        }
        let rest = self.partial.split_off(end);
        Ok(HostOutput::Lines(std::mem::replace(&mut self.partial, rest)))
    }
}

/// Returns the start of the error output. The rest is discarded, so that the script never blocks.
async fn read_stderr(mut stderr: ChildStderr) -> String {
    let mut text = Vec::new();
    let _ = (&mut stderr).take(MAX_STDERR_BYTES).read_to_end(&mut text).await;
    let _ = tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await;
    String::from_utf8_lossy(&text).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::Endpoint;

    async fn first_line(script: &str, value: &str) -> (HostCommand, String) {
        let local = Connector::new(Endpoint::Unix("/nowhere".into()));
        let mut command = HostCommand::start(&local, script, &[("VALUE", value)]).await.unwrap();
        loop {
            match command.next().await.unwrap() {
                HostOutput::Lines(lines) if lines.is_empty() => {}
                HostOutput::Lines(lines) => return (command, String::from_utf8(lines).unwrap()),
                HostOutput::Exited { stderr, .. } => panic!("no output: {stderr}"),
            }
        }
    }

    #[tokio::test]
    async fn input_is_not_interpreted_by_the_shell() {
        let value = r#" '; echo no; ' "$(echo no)" `echo no` \n * "#;
        assert_eq!(first_line("printenv VALUE", value).await.1, format!("{value}\n"));
    }

    #[tokio::test]
    async fn silent_command_stops_when_it_is_dropped() {
        assert_stops_when_dropped("sh -c 'echo $$; exec sleep 600'").await;
    }

    #[tokio::test]
    async fn command_is_guarded_even_if_its_shell_is_killed_first() {
        assert_stops_when_dropped("kill -9 $$; sh -c 'echo $$; exec sleep 600'").await;
    }

    /// Runs `script`, which must print the PID of a `sleep 600`.
    async fn assert_stops_when_dropped(script: &str) {
        let (command, pid) = first_line(script, "").await;

        drop(command);
        let is_running = || {
            let ps =
                std::process::Command::new("ps").args(["-o", "args=", "-p", pid.trim()]).output();
            let args = String::from_utf8(ps.unwrap().stdout).unwrap();
            args.contains("sleep 600")
        };
        let stopped = async {
            while is_running() {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(60), stopped).await.unwrap();
    }
}
