//! The terminal, taken and always given back: on quit, error, panic, signals and Ctrl-Z.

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

use crate::ui::terminal::{
    abort::before_abort,
    signals::is_in_background,
    writer::{Gauge, Writer, close},
};

/// A frame is one write; unbuffered, a scroll makes thousands (measured).
pub(in crate::ui) type Tty = Terminal<CrosstermBackend<Writer>>;

/// Columns and rows of the largest screen there is. A terminal may claim any size, and each cell costs memory.
const LARGEST: (u16, u16) = (1_000, 500);

/// Time for a hanging terminal to take the last output.
const PATIENCE: Duration = Duration::from_secs(1);

/// Whether stdout is a terminal.
pub fn is_terminal() -> bool {
    io::stdout().is_terminal() && io::stdin().is_terminal()
}

/// Time limit for a terminal to report its background. All that are known to answer at all do
/// so within a round trip.
const ANSWER: Duration = Duration::from_millis(300);

/// Whether the terminal's background is dark, if it tells.
pub fn is_dark() -> Option<bool> {
    use terminal_colorsaurus::{QueryOptions, ThemeMode, theme_mode};
    let mut options = QueryOptions::default();
    options.timeout = ANSWER;
    Some(theme_mode(options).ok()? == ThemeMode::Dark)
}

/// The terminal while skep has it; gives it back when dropped.
pub(in crate::ui) struct RawTerminal {
    pub tty: Tty,
    /// Progress of the output to the terminal.
    pub gauge: Gauge,
    mouse: bool,
}

/// Clicks, the wheel and drags; not where the mouse goes without a button, which would be told all the
/// time. With Shift it is the terminal's own, to select text.
struct EnableMouse;

impl crossterm::Command for EnableMouse {
    fn write_ansi(&self, f: &mut impl std::fmt::Write) -> std::fmt::Result {
        f.write_str("\x1b[?1000h\x1b[?1002h\x1b[?1006h")
    }
}

impl RawTerminal {
    /// Takes the terminal.
    pub fn take(mouse: bool) -> io::Result<Self> {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            // Only a panic of the UI ends the program; one of a task must not write over the screen.
            if std::thread::current().name() == Some("main") {
                give_back();
                before(info);
            } else {
                tracing::error!(%info, "a task panicked");
            }
        }));
        before_abort(give_back)?;
        enter(mouse)?;
        let (tty, gauge) = terminal()?;
        Ok(Self { tty, gauge, mouse })
    }

    /// Gives the terminal back for a while.
    pub fn give_back(&mut self) -> io::Result<()> {
        // Not `Terminal::flush`: that draws, and its buffer is blank now.
        Write::flush(self.tty.backend_mut())?;
        self.gauge.wait(PATIENCE);
        give_back();
        Ok(())
    }

    /// Takes the terminal again, whatever others made of it meanwhile; the next frame is drawn whole.
    pub fn take_again(&mut self) -> io::Result<()> {
        // Not `Terminal::clear`: that asks the terminal where its cursor is and fails if it is slow to
        // tell. A new one knows that nothing is on the screen.
        let (tty, gauge) = terminal()?;
        // The last words of the old one are not for the new screen.
        close(true);
        drop(std::mem::replace(&mut self.tty, tty));
        std::mem::replace(&mut self.gauge, gauge).wait(PATIENCE);
        // What it was before skep stays what is given back in the end.
        disable_raw_mode()?;
        enter(self.mouse)
    }

    /// Draws a frame.
    pub fn draw(&mut self, paint: impl FnOnce(&mut Frame)) -> io::Result<()> {
        let area = area()?;
        if self.tty.get_frame().area() != area {
            self.tty.resize(area)?;
        }
        self.tty.draw(paint).map(drop)
    }

    /// Rings the terminal's bell.
    pub fn ring(&mut self) -> io::Result<()> {
        self.tty.backend_mut().write_all(b"\x07")?;
        Write::flush(self.tty.backend_mut())
    }

    /// Clears the screen; the next frame is drawn whole. Not `Terminal::clear`: see [`Self::take_again`].
    pub fn wipe(&mut self) -> io::Result<()> {
        queue!(self.tty.backend_mut(), Clear(ClearType::All))?;
        // The buffer that the next frame is compared with becomes the blank one.
        self.tty.swap_buffers();
        Ok(())
    }

    /// Copies to the clipboard of the terminal the user sits at, also over SSH and in tmux (OSC 52).
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        execute!(self.tty.backend_mut(), CopyToClipboard::to_clipboard_from(text))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        if is_in_background() {
            return close(true);
        }
        let _ = Write::flush(self.tty.backend_mut());
        self.gauge.wait(PATIENCE);
        // A terminal that takes nothing any more must not keep the process.
        let (told, given_back) = mpsc::channel();
        std::thread::spawn(move || {
            give_back();
            let _ = told.send(());
        });
        let _ = given_back.recv_timeout(PATIENCE);
    }
}

fn terminal() -> io::Result<(Tty, Gauge)> {
    let (writer, gauge) = Writer::new(io::stdout());
    let options = TerminalOptions { viewport: Viewport::Fixed(area()?) };
    Ok((Terminal::with_options(CrosstermBackend::new(writer), options)?, gauge))
}

/// The part of the terminal that is drawn on.
fn area() -> io::Result<Rect> {
    let (columns, rows) = crossterm::terminal::size()?;
    Ok(Rect::new(0, 0, columns.min(LARGEST.0), rows.min(LARGEST.1)))
}

fn enter(mouse: bool) -> io::Result<()> {
    close(false);
    enable_raw_mode()?;
    let mut out = io::stdout();
    execute!(out, EnterAlternateScreen, Clear(ClearType::All), EnableBracketedPaste, Hide)?;
    if mouse { execute!(out, EnableMouse) } else { Ok(()) }
}

/// Never fails: there is nobody to tell, and the rest must still be tried.
fn give_back() {
    close(true);
    let _ = execute!(
        io::stdout(),
        DisableMouseCapture,
        DisableBracketedPaste,
        LeaveAlternateScreen,
        Show
    );
    let _ = disable_raw_mode();
}
