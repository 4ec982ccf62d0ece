//! Helpers for measuring real processes: skep on a pseudo-terminal, the simulated Swarm, and a
//! relay that counts the traffic between a client and an engine.

use std::{
    io::{Read, Write},
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use portable_pty::{CommandBuilder, PtySize, native_pty_system};

use crate::support::{binary, skep_command};

/// Returns this run's temporary directory, creating it if necessary.
pub fn scratch_dir() -> PathBuf {
    let dir = std::env::temp_dir().join(format!("skep-bench-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    dir
}

/// Returns the CPU time that a process has used so far, across all its threads.
pub fn cpu_time(pid: u32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields: Vec<&str> =
        stat.rsplit_once(')').map_or(Vec::new(), |(_, r)| r.split_whitespace().collect());
    let ticks: u64 = [11, 12].iter().filter_map(|i| fields.get(*i)?.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 10)
}

/// Returns the total CPU time of all processes called `name`.
pub fn total_cpu_time(name: &str) -> Duration {
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| {
            let comm = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
            comm.trim() == name
        })
        .map(cpu_time)
        .sum()
}

/// Returns a field of `/proc/<pid>/status`, such as `VmRSS` or `VmHWM`, in bytes.
pub fn memory(pid: u32, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let found = status.lines().find_map(|l| l.strip_prefix(field)?.strip_prefix(':'));
    found.and_then(|l| l.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// A simulated Swarm that runs in a child process.
pub struct DemoServer {
    child: Child,
    pub socket: PathBuf,
}

impl DemoServer {
    pub fn start(args: &[&str]) -> Self {
        Self::start_with_socket("engine.sock", args)
    }

    /// Starts a Swarm with a custom socket name, so that several can run at once.
    pub fn start_with_socket(socket: &str, args: &[&str]) -> Self {
        let socket = scratch_dir().join(socket);
        let _ = std::fs::remove_file(&socket);
        // skep would load the timeline of an earlier Swarm, which inflates its memory.
        let _ = std::fs::remove_dir_all(scratch_dir().join("state"));
        let child = skep_command()
            .args(["demo-serve", "--socket"])
            .arg(&socket)
            .args(args)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let started_at = Instant::now();
        while UnixStream::connect(&socket).is_err() {
            assert!(
                started_at.elapsed() < Duration::from_secs(60),
                "the simulated Swarm did not start"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        Self { child, socket }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Stops the simulated task failures.
    pub fn stop_churn(&self) {
        let status =
            Command::new("kill").args(["-USR1", &self.pid().to_string()]).status().unwrap();
        assert!(status.success(), "kill -USR1 failed");
    }
}

impl Drop for DemoServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_file(&self.socket);
    }
}

/// The traffic that has passed through a [`Relay`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub requests: u64,
    /// The number of requests for a filtered task list.
    pub task_requests: u64,
    pub bytes: u64,
}

/// A proxy to an engine's socket that counts requests and response bytes.
pub struct Relay {
    pub socket: PathBuf,
    requests: Arc<AtomicU64>,
    task_requests: Arc<AtomicU64>,
    bytes: Arc<AtomicU64>,
    connections: Arc<Mutex<Vec<UnixStream>>>,
}

impl Relay {
    pub fn start(engine: &Path, name: &str) -> Self {
        let socket = scratch_dir().join(name);
        let _ = std::fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket).unwrap();
        let counter = || Arc::new(AtomicU64::new(0));
        let requests = counter();
        let task_requests = counter();
        let bytes = counter();
        let counters = (Arc::clone(&requests), Arc::clone(&task_requests), Arc::clone(&bytes));
        let connections = Arc::new(Mutex::new(Vec::new()));
        let engine = engine.to_owned();
        let held = Arc::clone(&connections);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = UnixStream::connect(&engine) else { continue };
                let (r, t, b) = counters.clone();
                let from = client.try_clone().unwrap();
                let to = server.try_clone().unwrap();
                held.lock().unwrap().extend([client.try_clone().unwrap()]);
                // Count requests by the end of their request line.
                // None of these clients uses pipelining.
                std::thread::spawn(move || {
                    pump(from, to, |chunk| {
                        let count = |pattern: &[u8]| {
                            chunk.windows(pattern.len()).filter(|w| *w == pattern).count() as u64
                        };
                        r.fetch_add(count(b" HTTP/1.1\r"), Ordering::Relaxed);
                        t.fetch_add(count(b"/tasks?filters="), Ordering::Relaxed);
                    });
                });
                std::thread::spawn(move || {
                    pump(server, client, |chunk| {
                        b.fetch_add(chunk.len() as u64, Ordering::Relaxed);
                    });
                });
            }
        });
        Self { socket, requests, task_requests, bytes, connections }
    }

    /// Closes all open connections.
    pub fn disconnect_all(&self) {
        for stream in self.connections.lock().unwrap().drain(..) {
            let _ = stream.shutdown(std::net::Shutdown::Both);
        }
    }

    pub fn traffic(&self) -> Traffic {
        Traffic {
            requests: self.requests.load(Ordering::Relaxed),
            task_requests: self.task_requests.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
        }
    }
}

fn pump(mut from: UnixStream, mut to: UnixStream, mut on_data: impl FnMut(&[u8])) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(n) = from.read(&mut buffer)
        && n > 0
    {
        on_data(&buffer[..n]);
        if to.write_all(&buffer[..n]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(std::net::Shutdown::Both);
    let _ = from.shutdown(std::net::Shutdown::Both);
}

/// The terminal's input, shared by keystrokes and replies to terminal queries.
type InputWriter = Arc<Mutex<Box<dyn Write + Send>>>;

/// The primary device attributes query, which every terminal answers. The emulated terminal does
/// not answer color queries.
const DEVICE_ATTRIBUTES_QUERY: &[u8] = b"\x1b[c";
const DEVICE_ATTRIBUTES_REPLY: &[u8] = b"\x1b[?1;2c";

struct TerminalState {
    parser: vt100::Parser,
    bytes: u64,
}

/// A skep process on a 120x40 pseudo-terminal.
pub struct Skep {
    terminal: Arc<(Mutex<TerminalState>, Condvar)>,
    writer: InputWriter,
    child: Box<dyn portable_pty::Child + Send + Sync>,
    #[allow(dead_code, reason = "keeps the terminal open")]
    master: Box<dyn portable_pty::MasterPty + Send>,
    pub started_at: Instant,
}

impl Skep {
    pub fn start(socket: &Path, args: &[&str]) -> Self {
        let endpoint = format!("unix://{}", socket.display());
        Self::with_args(&[&["-H", &endpoint], args].concat())
    }

    /// Starts skep with exactly these arguments.
    pub fn with_args(args: &[&str]) -> Self {
        Self::with_binary(Path::new(binary()), args)
    }

    /// Like [`Self::with_args`], for any build of skep.
    pub fn with_binary(binary: &Path, args: &[&str]) -> Self {
        let size = PtySize { cols: 120, rows: 40, pixel_width: 0, pixel_height: 0 };
        let pair = native_pty_system().openpty(size).unwrap();
        let mut command = CommandBuilder::new(binary);
        command.args(args);
        command.env("TERM", "xterm-256color");
        command.env("XDG_STATE_HOME", scratch_dir().join("state"));
        command.env("XDG_CONFIG_HOME", scratch_dir().join("config"));
        let started_at = Instant::now();
        let child = pair.slave.spawn_command(command).unwrap();
        let parser = vt100::Parser::new(40.try_into().unwrap(), 120.try_into().unwrap(), 0);
        let terminal = Arc::new((Mutex::new(TerminalState { parser, bytes: 0 }), Condvar::new()));
        let mut reader = pair.master.try_clone_reader().unwrap();
        let shared_terminal = Arc::clone(&terminal);
        let writer: InputWriter = Arc::new(Mutex::new(pair.master.take_writer().unwrap()));
        let reply_writer = Arc::clone(&writer);
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(n) = reader.read(&mut buffer)
                && n > 0
            {
                if buffer[..n]
                    .windows(DEVICE_ATTRIBUTES_QUERY.len())
                    .any(|w| w == DEVICE_ATTRIBUTES_QUERY)
                {
                    reply_writer.lock().unwrap().write_all(DEVICE_ATTRIBUTES_REPLY).unwrap();
                }
                let mut terminal = shared_terminal.0.lock().unwrap();
                terminal.parser.process(&buffer[..n]);
                terminal.bytes += n as u64;
                shared_terminal.1.notify_all();
            }
        });
        Self { terminal, writer, child, master: pair.master, started_at }
    }

    pub fn pid(&self) -> u32 {
        self.child.process_id().unwrap()
    }

    pub fn keys(&mut self, keys: &str) {
        let mut writer = self.writer.lock().unwrap();
        writer.write_all(keys.as_bytes()).unwrap();
        writer.flush().unwrap();
    }

    pub fn screen(&self) -> String {
        self.terminal.0.lock().unwrap().parser.screen().contents()
    }

    /// Returns the number of bytes written to the terminal so far.
    pub fn bytes_written(&self) -> u64 {
        self.terminal.0.lock().unwrap().bytes
    }

    /// Waits until the screen satisfies `condition`, and returns the time elapsed since `from`.
    pub fn wait_for(
        &self,
        from: Instant,
        description: &str,
        condition: impl Fn(&str) -> bool,
    ) -> Duration {
        let mut terminal = self.terminal.0.lock().unwrap();
        loop {
            let screen = terminal.parser.screen().contents();
            if condition(&screen) {
                return from.elapsed();
            }
            assert!(
                from.elapsed() < Duration::from_secs(120),
                "timed out waiting for {description}:\n{screen}"
            );
            terminal =
                self.terminal.1.wait_timeout(terminal, Duration::from_millis(500)).unwrap().0;
        }
    }
}

impl Drop for Skep {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Fetches `paths` sequentially with `curl`, discards the output and returns the total time.
pub fn curl(socket: &Path, paths: &[&str]) -> Duration {
    let started_at = Instant::now();
    for path in paths {
        let status = Command::new("curl")
            .args(["-sf", "-o", "/dev/null", "--unix-socket"])
            .arg(socket)
            .arg(format!("http://docker/v1.41{path}"))
            .status()
            .unwrap();
        assert!(status.success(), "curl {path} failed");
    }
    started_at.elapsed()
}

/// Runs `docker` with the words of `line` and then `last`, and returns its trimmed output.
pub fn docker(host: &str, line: &str, last: &[&str]) -> String {
    let mut command = Command::new("docker");
    let output = command.args(["-H", host]).args(line.split_whitespace()).args(last).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
