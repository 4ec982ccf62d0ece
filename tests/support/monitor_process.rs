//! Runs `skep monitor` as a child process, and a webhook receiver on loopback.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command},
    sync::{Arc, Mutex},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{skep_command, wait_for};

const TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the status and body of a response, or `None` if the server is unreachable.
pub fn http_get(url: &str) -> Option<(u16, String)> {
    let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false);
    let agent = config.timeout_global(Some(TIMEOUT)).build().new_agent();
    let mut response = agent.get(url).call().ok()?;
    Some((response.status().as_u16(), response.body_mut().read_to_string().ok()?))
}

/// A running monitor. Its config, state and stderr are in one directory.
pub struct MonitorProcess {
    child: Child,
    stderr: PathBuf,
    pub address: String,
}

impl MonitorProcess {
    /// Returns a command that runs `skep monitor` with the given config file.
    pub fn command(dir: &Path, hosts: &[String], config: &str) -> Command {
        let path = dir.join("monitor.toml");
        fs::write(&path, config).unwrap();
        let mut command = skep_command();
        command.args(hosts.iter().flat_map(|host| ["-H", host.as_str()])).arg("--config").arg(path);
        command.args(["--log-level", "debug", "monitor"]);
        command.env("XDG_STATE_HOME", dir).env("XDG_CONFIG_HOME", dir);
        command
    }

    pub fn start(dir: &Path, hosts: &[String], config: &str) -> Self {
        let stderr = dir.join("stderr");
        let mut command = Self::command(dir, hosts, config);
        command.args(["--listen", "127.0.0.1:0"]).stderr(File::create(&stderr).unwrap());
        let mut monitor = Self { child: command.spawn().unwrap(), stderr, address: String::new() };
        monitor.address = wait_for("the listen address", || {
            let exit = monitor.child.try_wait().unwrap();
            let log = monitor.log();
            assert!(exit.is_none(), "the monitor exited: {log}");
            Some(log.split_once("http://")?.1.split_once("/metrics")?.0.to_owned())
        });
        monitor
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn log(&self) -> String {
        fs::read_to_string(&self.stderr).unwrap()
    }

    pub fn get(&self, path: &str) -> (u16, String) {
        http_get(&format!("http://{}{path}", self.address)).unwrap()
    }

    pub fn wait_until_healthy(&self) {
        wait_for("/healthz to succeed", || (self.get("/healthz").0 == 200).then_some(()));
    }

    /// Sends SIGTERM and returns the exit code.
    pub fn stop(mut self) -> Option<i32> {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        self.child.wait().unwrap().code()
    }
}

impl Drop for MonitorProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = fs::read(&self.stderr).unwrap_or_default();
            let _ = std::io::stderr().write_all(&log);
        }
    }
}

/// A request that a [`Receiver`] has accepted.
#[derive(Clone, Debug)]
pub struct Received {
    /// The request line and the headers.
    pub head: String,
    pub body: String,
}

/// An HTTP server that records the requests that it accepts.
pub struct Receiver {
    pub url: String,
    accepted: Arc<Mutex<Vec<Received>>>,
}

impl Receiver {
    /// Starts a server that answers its first requests with `errors`, and accepts all later ones.
    /// Each error is a status, optionally followed by header lines.
    pub fn start(errors: &'static [&'static str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let accepted = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&accepted);
        std::thread::spawn(move || {
            for (index, mut stream) in listener.incoming().flatten().enumerate() {
                let Some(request) = read_request(&stream) else { continue };
                if index >= errors.len() {
                    shared.lock().unwrap().push(request);
                }
                let status = errors.get(index).unwrap_or(&"200 OK");
                let response =
                    format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                let _ = stream.write_all(response.as_bytes());
            }
        });
        Self { url, accepted }
    }

    pub fn requests(&self) -> Vec<Received> {
        self.accepted.lock().unwrap().clone()
    }

    /// Returns the alerts of all webhook messages with this status, oldest first.
    pub fn alerts(&self, status: &str) -> Vec<Value> {
        let parse = |request: Received| serde_json::from_str::<Value>(&request.body).unwrap();
        let messages = self.requests().into_iter().map(parse).filter(|m| m["status"] == status);
        messages.flat_map(|message| message["alerts"].as_array().unwrap().clone()).collect()
    }

    /// Waits for an alert with this status about `object`.
    pub fn wait_for_alert(&self, status: &str, object: &str) -> Value {
        wait_for(&format!("the {status} alert of {object}"), || {
            self.alerts(status).into_iter().find(|alert| alert["object"] == object)
        })
    }
}

fn read_request(stream: &TcpStream) -> Option<Received> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).ok().filter(|length| *length > 0)?;
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "))?;
    let mut body = String::new();
    reader.take(length.parse().ok()?).read_to_string(&mut body).ok()?;
    Some(Received { head, body })
}
