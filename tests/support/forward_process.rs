//! Runs `skep port-forward` as a child process.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A running forward. It is killed when dropped.
pub struct ForwardProcess {
    child: Child,
    stderr: PathBuf,
    /// The local port of each mapping.
    pub ports: Vec<u16>,
}

impl ForwardProcess {
    /// Forwards a free local port to each of `ports`. `dir` receives the state and stderr.
    pub fn start(
        dir: &Path,
        (options, env): (&[&str], &[(String, String)]),
        target: &str,
        ports: &[u16],
    ) -> Self {
        let stderr = dir.join(format!("forward-{target}.log"));
        let mut command = super::skep_command();
        command.args(options).args(["port-forward", target]);
        command.args(ports.iter().map(|port| format!(":{port}"))).envs(env.iter().cloned());
        command.env("XDG_STATE_HOME", dir).env("XDG_CONFIG_HOME", dir);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(&stderr).unwrap());
        let mut forward = Self { child: command.spawn().unwrap(), stderr, ports: Vec::new() };
        let lines = BufReader::new(forward.child.stdout.take().unwrap()).lines();
        let port = |line: String| line.split([':', ' ']).nth(2).unwrap().parse().unwrap();
        forward.ports = lines.take(ports.len()).map(Result::unwrap).map(port).collect();
        assert_eq!(forward.ports.len(), ports.len(), "{}", forward.log());
        forward
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.stderr).unwrap()
    }

    /// Stops the forward as Ctrl-C does, and returns its exit code.
    pub fn interrupt(mut self) -> Option<i32> {
        kill_process(Pid::from_child(&self.child), Signal::INT).unwrap();
        self.child.wait().unwrap().code()
    }

    /// Returns the exit code if the forward has ended by itself.
    pub fn exit_code(&mut self) -> Option<i32> {
        self.child.try_wait().unwrap()?.code()
    }
}

impl Drop for ForwardProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends `request` to a local port, half-closes the connection and reads the response to its end.
pub fn exchange(port: u16, request: &[u8]) -> io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(request)?;
    stream.shutdown(Shutdown::Write)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}
