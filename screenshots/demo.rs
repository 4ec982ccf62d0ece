//! Runs `skep --demo` in a pseudo-terminal.

use std::{
    io::{Read, Write},
    num::NonZero,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use portable_pty::{Child, CommandBuilder, PtySize, native_pty_system};
use tempfile::TempDir;

pub struct Demo {
    child: Box<dyn Child + Send + Sync>,
    parser: Arc<Mutex<vt100::Parser>>,
    writer: Box<dyn Write + Send>,
    _home: TempDir,
}

impl Demo {
    pub fn start(exe: &Path, (cols, rows): (u16, u16), args: &[&str]) -> Self {
        let size = PtySize { cols, rows, pixel_width: 0, pixel_height: 0 };
        let pair = native_pty_system().openpty(size).unwrap();
        // Mark the help as already used, which hides the first-run hint.
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join("skep")).unwrap();
        std::fs::write(home.path().join("skep/help-used"), "").unwrap();
        let mut command = CommandBuilder::new(exe);
        command.args(args);
        command.cwd(Path::new(env!("CARGO_MANIFEST_DIR")).join("screenshots"));
        command.env("XDG_STATE_HOME", home.path());
        command.env("XDG_CONFIG_HOME", home.path());
        command.env("TERM", "xterm-256color");
        command.env("COLORTERM", "truecolor");
        command.env_remove("NO_COLOR");
        let child = pair.slave.spawn_command(command).unwrap();
        let cells = |n| NonZero::new(n).unwrap();
        let parser = Arc::new(Mutex::new(vt100::Parser::new(cells(rows), cells(cols), 0)));
        let mut reader = pair.master.try_clone_reader().unwrap();
        let reader_parser = Arc::clone(&parser);
        std::thread::spawn(move || {
            let mut buffer = [0; 1 << 16];
            while let Ok(n @ 1..) = reader.read(&mut buffer) {
                reader_parser.lock().unwrap().process(&buffer[..n]);
            }
        });
        Self { child, parser, writer: pair.master.take_writer().unwrap(), _home: home }
    }

    /// Types `keys` at a human pace. `~` pauses instead of typing, and `↑` and `↓` are the arrows.
    pub fn type_keys(&mut self, keys: &str) {
        for key in keys.chars() {
            match key {
                '~' => {}
                '↑' => self.writer.write_all(b"\x1b[A").unwrap(),
                '↓' => self.writer.write_all(b"\x1b[B").unwrap(),
                _ => write!(self.writer, "{key}").unwrap(),
            }
            self.writer.flush().unwrap();
            std::thread::sleep(Duration::from_millis(150));
        }
    }

    pub fn screen(&self) -> vt100::Screen {
        self.parser.lock().unwrap().screen().clone()
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
