//! Sets up the terminal and restores it on quit, error, panic, signals, and Ctrl-Z.

use std::{
    io::{self, IsTerminal, Write},
    sync::mpsc,
    time::Duration,
};

use crossterm::{
    clipboard::CopyToClipboard,
    cursor::{Hide, Show},
    event::{DisableBracketedPaste, DisableMouseCapture, EnableBracketedPaste},
    execute, queue,
    terminal::{
        Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode,
        enable_raw_mode,
    },
};
use ratatui::{
    Frame, Terminal, TerminalOptions, Viewport, backend::CrosstermBackend, layout::Rect,
};
use skep_session::terminal::{shell::terminal_size, signals::is_in_background};

use crate::terminal::{
    abort::before_abort,
    writer::{WriteMonitor, Writer, set_closed},
};

/// A terminal that sends each frame in one write. Unbuffered, a single scroll was measured at
/// thousands of writes.
pub(crate) type Tty = Terminal<CrosstermBackend<Writer>>;

/// The maximum columns and rows to draw. A terminal can report any size, and each
/// cell costs memory.
const MAX_SIZE: (u16, u16) = (1_000, 500);

/// How long to wait for an unresponsive terminal to accept the remaining output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns true if both stdin and stdout are terminals.
pub fn is_terminal() -> bool {
    io::stdout().is_terminal() && io::stdin().is_terminal()
}

/// The timeout for the background color query. Every terminal known to support the query responds
/// within one round trip.
const COLOR_QUERY_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns whether the terminal's background is dark, or `None` if the terminal doesn't respond.
pub fn is_dark() -> Option<bool> {
    use terminal_colorsaurus::{QueryOptions, ThemeMode, theme_mode};
    let mut options = QueryOptions::default();
    options.timeout = COLOR_QUERY_TIMEOUT;
    Some(theme_mode(options).ok()? == ThemeMode::Dark)
}

/// The terminal in raw mode on the alternate screen. Dropping this value restores the terminal.
pub(crate) struct RawTerminal {
    pub tty: Tty,
    /// Tracks how much output the terminal has accepted.
    pub monitor: WriteMonitor,
    mouse: bool,
}

/// Enables reporting of clicks, scrolling, and drags, but not of plain mouse motion, which would
/// flood the input. Holding Shift still selects text in the terminal.
struct EnableMouse;

impl crossterm::Command for EnableMouse {
    fn write_ansi(&self, f: &mut impl std::fmt::Write) -> std::fmt::Result {
        f.write_str("\x1b[?1000h\x1b[?1002h\x1b[?1006h")
    }
}

impl RawTerminal {
    /// Enters raw mode and the alternate screen, and installs the panic and abort handlers.
    pub fn acquire(mouse: bool) -> io::Result<Self> {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            // Only a panic on the UI thread ends the program. Log other panics so that they don't
            // corrupt the screen.
            if std::thread::current().name() == Some("main") {
                restore();
                previous_hook(info);
            } else {
                tracing::error!(%info, "a task panicked");
            }
        }));
        before_abort(restore)?;
        enter(mouse)?;
        let (tty, monitor) = terminal()?;
        Ok(Self { tty, monitor, mouse })
    }

    /// Restores the terminal until [`Self::reacquire`] is called.
    pub fn restore(&mut self) -> io::Result<()> {
        // Avoid `Terminal::flush`, which would draw the buffer that is now blank.
        Write::flush(self.tty.backend_mut())?;
        self.monitor.wait(FLUSH_TIMEOUT);
        restore();
        Ok(())
    }

    /// Sets up the terminal again, whatever state it is in. The next frame is a full redraw.
    pub fn reacquire(&mut self) -> io::Result<()> {
        // Avoid `Terminal::clear`, which queries the cursor position and fails if the response is
        // slow. A new `Terminal` already assumes a blank screen.
        let (tty, monitor) = terminal()?;
        // Discard the old `Terminal`'s remaining output so that it doesn't reach the new screen.
        set_closed(true);
        drop(std::mem::replace(&mut self.tty, tty));
        std::mem::replace(&mut self.monitor, monitor).wait(FLUSH_TIMEOUT);
        // Disable raw mode first so that the original settings are still the ones restored at exit.
        disable_raw_mode()?;
        enter(self.mouse)
    }

    /// Draws a frame.
    pub fn draw(&mut self, paint: impl FnOnce(&mut Frame)) -> io::Result<()> {
        let area = area();
        if self.tty.get_frame().area() != area {
            self.tty.resize(area)?;
        }
        self.tty.draw(paint).map(drop)
    }

    /// Rings the terminal's bell.
    pub fn ring_bell(&mut self) -> io::Result<()> {
        self.tty.backend_mut().write_all(b"\x07")?;
        Write::flush(self.tty.backend_mut())
    }

    /// Clears the screen and makes the next frame a full redraw. See [`Self::reacquire`] for why
    /// this avoids `Terminal::clear`.
    pub fn clear(&mut self) -> io::Result<()> {
        queue!(self.tty.backend_mut(), Clear(ClearType::All))?;
        // Swapping makes the next frame diff against a blank buffer.
        self.tty.swap_buffers();
        Ok(())
    }

    /// Copies `text` to the user's clipboard with OSC 52, which also works over SSH.
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        execute!(self.tty.backend_mut(), CopyToClipboard::to_clipboard_from(text))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        if is_in_background() {
            return set_closed(true);
        }
        let _ = Write::flush(self.tty.backend_mut());
        self.monitor.wait(FLUSH_TIMEOUT);
        // Restore on another thread so that a hung terminal can't prevent the process from exiting.
        let (done_tx, done_rx) = mpsc::channel();
        std::thread::spawn(move || {
            restore();
            let _ = done_tx.send(());
        });
        let _ = done_rx.recv_timeout(FLUSH_TIMEOUT);
    }
}

fn terminal() -> io::Result<(Tty, WriteMonitor)> {
    let (writer, monitor) = Writer::new(io::stdout());
    let options = TerminalOptions { viewport: Viewport::Fixed(area()) };
    Ok((Terminal::with_options(CrosstermBackend::new(writer), options)?, monitor))
}

/// Returns the drawable area, which is the terminal size capped at [`MAX_SIZE`].
pub(super) fn area() -> Rect {
    let size = terminal_size();
    Rect::new(0, 0, size.columns.min(MAX_SIZE.0), size.rows.min(MAX_SIZE.1))
}

fn enter(mouse: bool) -> io::Result<()> {
    set_closed(false);
    enable_raw_mode()?;
    let mut out = io::stdout();
    execute!(out, EnterAlternateScreen, Clear(ClearType::All), EnableBracketedPaste, Hide)?;
    if mouse { execute!(out, EnableMouse) } else { Ok(()) }
}

/// Restores the terminal. Errors are ignored because there is nowhere to report them and the
/// remaining steps must still run.
fn restore() {
    set_closed(true);
    let _ = execute!(
        io::stdout(),
        DisableMouseCapture,
        DisableBracketedPaste,
        LeaveAlternateScreen,
        Show
    );
    let _ = disable_raw_mode();
}
