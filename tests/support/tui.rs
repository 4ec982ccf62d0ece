//! Runs skep in a pseudo-terminal, sends it keys, and reads its screen.

use std::{
    io::{Read, Write},
    num::NonZero,
    sync::{Arc, LazyLock, Mutex},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use portable_pty::{Child, MasterPty, PtySize, native_pty_system};
use regex::bytes::Regex;
use rustix::fs::{Mode, OFlags};

pub struct Tui {
    parser: Arc<Mutex<vt100::Parser>>,
    /// All output of the program, including escape sequences.
    raw: Arc<Mutex<Vec<u8>>>,
    writer: SharedWriter,
    /// The reader thread, which exits once every process has closed the terminal.
    reader_thread: JoinHandle<()>,
    child: Box<dyn Child + Send + Sync>,
    master: Box<dyn MasterPty + Send>,
}

/// The program's input, which carries both keys and the terminal's responses to queries.
type SharedWriter = Arc<Mutex<Box<dyn Write + Send>>>;

/// The device attributes query, which every terminal answers. This one ignores color queries.
const DEVICE_ATTRIBUTES_QUERY: &[u8] = b"\x1b[c";
const DEVICE_ATTRIBUTES_RESPONSE: &[u8] = b"\x1b[?1;2c";

/// The marks around a synchronized update, which a terminal shows only once it is complete.
pub const UPDATE_START: &[u8] = b"\x1b[?2026h";
pub const UPDATE_END: &[u8] = b"\x1b[?2026l";

/// Returns the length of `output` without a synchronized update that has not ended yet.
fn complete_len(output: &[u8]) -> usize {
    let find_last = |mark: &[u8]| output.windows(mark.len()).rposition(|window| window == mark);
    match find_last(UPDATE_START) {
        Some(start) if Some(start) > find_last(UPDATE_END) => start,
        _ => output.len(),
    }
}

/// The emulator drops U+FFFD, which would shift the rest of its line. A terminal gives it one cell.
static REPLACEMENT_CHARACTER: LazyLock<Regex> = LazyLock::new(|| Regex::new("\u{fffd}").unwrap());

/// Returns true if an operation is waiting for a read, either in a popup or in its own prompt.
fn is_waiting_for_a_read(screen: &str) -> bool {
    screen.contains("…   Esc cancel") || screen.contains("│ loading…")
}

fn nonzero(n: u16) -> NonZero<u16> {
    NonZero::new(n).expect("the terminal size must not be zero")
}

pub const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
pub const LONG_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a plan must be visible before it accepts `y`.
const CONFIRM_DELAY: Duration = Duration::from_millis(400);

impl Tui {
    /// Starts skep in a new terminal.
    pub fn start(cols: u16, rows: u16, args: &[&str]) -> Self {
        Self::start_with_env(cols, rows, args, &[])
    }

    /// Starts skep with additional environment variables.
    pub fn start_with_env(cols: u16, rows: u16, args: &[&str], env: &[(String, String)]) -> Self {
        Self::spawn(cols, rows, super::binary(), args, env)
    }

    /// Starts an interactive shell with job control.
    pub fn shell(cols: u16, rows: u16) -> Self {
        Self::spawn(cols, rows, "bash", &["--norc", "--noprofile", "-i"], &[])
    }

    /// Starts `program` in a new terminal.
    pub fn spawn(
        cols: u16,
        rows: u16,
        program: &str,
        args: &[&str],
        env: &[(String, String)],
    ) -> Self {
        let size = PtySize { cols, rows, pixel_width: 0, pixel_height: 0 };
        let pair = native_pty_system().openpty(size).expect("failed to open a pseudo-terminal");
        let mut command = super::isolated_in_terminal(program);
        command.args(args);
        for (name, value) in env {
            command.env(name, value);
        }
        let child = pair.slave.spawn_command(command).expect("failed to start the program");
        let parser = Arc::new(Mutex::new(vt100::Parser::new(nonzero(rows), nonzero(cols), 0)));
        let raw = Arc::new(Mutex::new(Vec::new()));
        let mut reader =
            pair.master.try_clone_reader().expect("failed to get the terminal's reader");
        let writer = pair.master.take_writer().expect("failed to get the terminal's writer");
        let writer: SharedWriter = Arc::new(Mutex::new(writer));
        let thread_parser = Arc::clone(&parser);
        let thread_raw = Arc::clone(&raw);
        let thread_writer = Arc::clone(&writer);
        let reader_thread = std::thread::spawn(move || {
            let mut buffer = [0; 1 << 16];
            let mut pending = Vec::new();
            while let Ok(n) = reader.read(&mut buffer) {
                if n == 0 {
                    break;
                }
                if buffer[..n]
                    .windows(DEVICE_ATTRIBUTES_QUERY.len())
                    .any(|w| w == DEVICE_ATTRIBUTES_QUERY)
                {
                    let _ = thread_writer.lock().unwrap().write_all(DEVICE_ATTRIBUTES_RESPONSE);
                }
                pending.extend_from_slice(&buffer[..n]);
                let complete = Vec::from_iter(pending.drain(..complete_len(&pending)));
                // Hold both locks, because tests wait for the screen and then read the raw output,
                // or the reverse.
                let mut parser = thread_parser.lock().unwrap();
                let mut raw = thread_raw.lock().unwrap();
                parser.process(&REPLACEMENT_CHARACTER.replace_all(&complete, b"?"));
                raw.extend_from_slice(&complete);
            }
        });
        Self { parser, raw, writer, reader_thread, child, master: pair.master }
    }

    pub fn screen(&self) -> String {
        self.parser.lock().unwrap().screen().contents()
    }

    pub fn raw(&self) -> Vec<u8> {
        self.raw.lock().unwrap().clone()
    }

    /// Returns the output before the last escape sequence. While skep is drawing, the rest may end
    /// in the middle of that sequence or of a character.
    pub fn output_so_far(&self) -> String {
        let mut raw = self.raw();
        raw.truncate(raw.iter().rposition(|&byte| byte == 0x1b).unwrap_or(0));
        String::from_utf8(raw).expect("the output should be UTF-8")
    }

    pub fn in_alternate_screen(&self) -> bool {
        self.parser.lock().unwrap().screen().alternate_screen()
    }

    /// Returns the terminal modes that a program may have changed.
    pub fn modes(&self) -> [bool; 5] {
        let parser = self.parser.lock().unwrap();
        let screen = parser.screen();
        let mouse = screen.mouse_protocol_mode() != vt100::MouseProtocolMode::None;
        [
            screen.alternate_screen(),
            screen.bracketed_paste(),
            screen.hide_cursor(),
            screen.application_cursor(),
            mouse,
        ]
    }

    pub fn pid(&self) -> u32 {
        self.child.process_id().expect("the program should be running")
    }

    /// Types `keys`, where `\r` is Enter and `\x1b` is Esc. A lone `y` is delayed because a plan
    /// ignores a confirmation that comes too soon.
    pub fn keys(&mut self, keys: &str) {
        if keys == "y" {
            std::thread::sleep(CONFIRM_DELAY);
        }
        let mut writer = self.writer.lock().unwrap();
        writer.write_all(keys.as_bytes()).expect("failed to send keys");
        writer.flush().expect("failed to send keys");
        drop(writer);
        // Wait until Esc has been read. Otherwise, it would combine with the next key into Alt-key.
        if keys.ends_with('\x1b') {
            let started_at = Instant::now();
            std::thread::sleep(Duration::from_millis(100));
            while self.pending_input_len().is_some_and(|bytes| bytes > 0)
                && started_at.elapsed() < SHORT_TIMEOUT
            {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }

    /// Presses `y` until the plan closes. A plan that has just changed ignores a confirmation, and
    /// a plan opens again if the Swarm has changed before the confirmation.
    pub fn confirm_plan(&mut self) {
        self.wait_for_text(LONG_TIMEOUT, "y apply");
        let started_at = Instant::now();
        while self.screen().contains("y apply") {
            assert!(started_at.elapsed() < LONG_TIMEOUT, "still open:\n{}", self.screen());
            self.keys("y");
            self.allow_time_for(|screen| !screen.contains("y apply"));
            // During the check, Esc would cancel the change, and the plan may open again.
            self.wait_until(LONG_TIMEOUT, "the plan is checked", |s| !is_waiting_for_a_read(s));
        }
    }

    /// Waits for the `effect` of a key, but only briefly, because skep may have ignored the key.
    pub fn allow_time_for(&self, effect: impl Fn(&str) -> bool) {
        let pressed_at = Instant::now();
        while !effect(&self.screen()) && pressed_at.elapsed() < Duration::from_secs(1) {
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until skep has handled all keys so far, by opening and closing the list of keys.
    pub fn wait_until_idle(&mut self) {
        const HINT: &str = "any other key closes";
        self.keys("?");
        self.wait_for_text(LONG_TIMEOUT, HINT);
        self.keys("?");
        self.wait_until(LONG_TIMEOUT, "the list of keys is closed", |s| !s.contains(HINT));
    }

    /// Returns the number of input bytes that the program has not read yet.
    fn pending_input_len(&self) -> Option<u64> {
        let flags = OFlags::RDONLY | OFlags::NOCTTY | OFlags::CLOEXEC;
        let terminal = rustix::fs::open(self.master.tty_name()?, flags, Mode::empty()).ok()?;
        rustix::io::ioctl_fionread(terminal).ok()
    }

    pub fn resize(&self, cols: u16, rows: u16) {
        self.parser.lock().unwrap().screen_mut().set_size(nonzero(rows), nonzero(cols));
        self.report_size(cols, rows);
    }

    /// Reports a new size to the program without resizing the emulated screen.
    pub fn report_size(&self, cols: u16, rows: u16) {
        let size = PtySize { cols, rows, pixel_width: 0, pixel_height: 0 };
        self.master.resize(size).expect("failed to resize the terminal");
    }

    /// Waits until the screen satisfies `condition` and returns the elapsed time.
    pub fn wait_until(
        &self,
        timeout: Duration,
        description: &str,
        condition: impl Fn(&str) -> bool,
    ) -> Duration {
        let started_at = Instant::now();
        loop {
            let screen = self.screen();
            if condition(&screen) {
                return started_at.elapsed();
            }
            assert!(
                started_at.elapsed() < timeout,
                "timed out after {} s waiting until {description}\n{screen}",
                timeout.as_secs()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until the screen contains `text`.
    pub fn wait_for_text(&self, timeout: Duration, text: &str) -> Duration {
        self.wait_until(timeout, &format!("the screen shows {text:?}"), |s| s.contains(text))
    }

    /// Waits for a plan, and expands its details.
    pub fn show_plan_details(&mut self) {
        self.wait_for_text(LONG_TIMEOUT, "x details");
        self.keys("\x18");
        self.wait_for_text(LONG_TIMEOUT, "x summary");
    }

    /// Waits until a single line contains all of `parts`.
    pub fn wait_for_line(&self, timeout: Duration, parts: &[&str]) -> Duration {
        self.wait_until(timeout, &format!("a line contains {parts:?}"), |s| {
            s.lines().any(|l| parts.iter().all(|p| l.contains(p)))
        })
    }

    /// Opens the Services view and selects the service `name`.
    pub fn select_service(&mut self, name: &str) {
        self.keys("2");
        self.wait_for_text(LONG_TIMEOUT, " Services ");
        self.keys(&format!("/\x15{name}\r"));
        self.wait_until(LONG_TIMEOUT, &format!("the cursor is on {name}"), |s| {
            // Under its stack's heading, a row has only the rest of the name.
            let rest = name.split_once('_').map_or(name, |(_, rest)| rest);
            let is_named = |word: &str| word == rest || word.contains(name);
            s.lines().any(|l| l.contains('›') && l.split_whitespace().any(is_named))
        });
    }

    /// Waits for the program to exit and its output to be read, and returns the exit code.
    pub fn wait_for_exit(&mut self, timeout: Duration) -> u32 {
        let started_at = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().expect("failed to poll the program") {
                // Drain the remaining output. This needs a timeout because a process that the
                // program started may keep the terminal open.
                let exited_at = Instant::now();
                while !self.reader_thread.is_finished() && exited_at.elapsed() < SHORT_TIMEOUT {
                    std::thread::sleep(Duration::from_millis(5));
                }
                return status.exit_code();
            }
            assert!(started_at.elapsed() < timeout, "the program did not exit\n{}", self.screen());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn quit(mut self) {
        self.keys("\x1b");
        self.keys("\x03");
        self.keys("y");
        assert_eq!(self.wait_for_exit(LONG_TIMEOUT), 0);
        assert!(!self.in_alternate_screen(), "the terminal should be restored on exit");
    }
}

impl Drop for Tui {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
