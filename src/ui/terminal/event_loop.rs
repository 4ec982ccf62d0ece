//! The UI event loop.
//!
//! The loop handles signals first, then input, then session events in batches. It draws a frame
//! within 10 ms of a key press. New data triggers at most 30 frames per second, and fewer over a
//! slow connection. Nothing is drawn if nothing changed or the terminal is still busy with the last
//! frame.

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use crossterm::event::{Event as TermEvent, KeyCode, KeyEventKind, KeyModifiers};
use ratatui::layout::Rect;

use crate::{
    cluster::Timestamp,
    session::{Command, Sessions, ShellMeans},
    ui::{
        app::{App, Effect, Msg},
        draw,
        terminal::{
            hook,
            keyboard::Keyboard,
            performance::{Performance, resident},
            shell::{hand_over::Handed, terminal_size},
            signals::{Ends, JobControl, JobSignal, can_go_on},
            ssh_backlog::SshBacklog,
            tty::RawTerminal,
            user_files::UserFiles,
        },
    },
};

/// The minimum interval between frames triggered by new data.
const FRAME: Duration = Duration::from_millis(33);
/// The time budget for applying one batch of session events.
const HEARING: Duration = Duration::from_millis(2);
/// How often ages and clocks are refreshed.
const TICK: Duration = Duration::from_secs(1);
/// Loop iterations that take longer than this are logged.
const SLOW: Duration = Duration::from_millis(50);

/// The output limit in bytes per second for frames triggered by new data. Frames triggered by input
/// are exempt.
const RATE: f64 = 128.0 * 1024.0;
/// The output limit with `--low-bandwidth`.
const LOW_RATE: f64 = 6.0 * 1024.0;
/// The minimum frame interval with `--low-bandwidth`.
const LOW_FRAME: Duration = Duration::from_millis(500);

/// The maximum frame interval, however slow the connection is.
const LONGEST: Duration = Duration::from_secs(2);
/// The longest that a frame waits for a congested connection. Other traffic may keep it congested
/// indefinitely, and the screen must not freeze.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often a congested connection is checked again.
const CATCH_UP: Duration = Duration::from_millis(50);

/// The reason that the event loop exited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The user quit.
    Quit,
    /// The user quit, but a file could not be written. Holds the error message.
    Unwritten(String),
    /// A termination signal arrived or the terminal was closed.
    Signal,
}

/// A clock that starts at the wall-clock time and then advances monotonically. It includes time
/// spent suspended, because stale data would otherwise look fresh after the machine wakes.
struct Clock {
    began: Duration,
    wall: Timestamp,
}

/// Returns the time since boot.
fn uptime() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    let at = rustix::time::clock_gettime(clock);
    Duration::new(u64::try_from(at.tv_sec).unwrap_or(0), u32::try_from(at.tv_nsec).unwrap_or(0))
}

impl Clock {
    fn new() -> Self {
        Self { began: uptime(), wall: jiff::Timestamp::now().into() }
    }

    fn now(&self) -> Timestamp {
        let passed = uptime().saturating_sub(self.began);
        self.wall.shifted(i64::try_from(passed.as_nanos()).unwrap_or(0))
    }
}

/// A rate limiter for frames triggered by new data.
struct Frames {
    least: Duration,
    rate: f64,
    /// The earliest time for the next frame, given current or recent congestion.
    again: Instant,
    behind: bool,
    /// When the last frame was drawn.
    drawn: Instant,
    /// The size of the last frame.
    bytes: u64,
}

impl Frames {
    fn new(low_bandwidth: bool) -> Self {
        let (least, rate) = if low_bandwidth { (LOW_FRAME, LOW_RATE) } else { (FRAME, RATE) };
        let now = Instant::now();
        Self { least, rate, again: now, behind: false, drawn: now, bytes: 0 }
    }

    /// Returns when the next frame is due, given that the last one needed `took` to be written.
    fn due(&self, took: Duration) -> Instant {
        (self.drawn + self.between(took)).max(self.again)
    }

    /// Returns true if the connection can accept a frame now.
    ///
    /// After congestion clears, frames pause for twice as long as it lasted. This leaves about half
    /// of the bandwidth for responding to input.
    fn may_go(&mut self, behind: bool, now: Instant) -> bool {
        if now - self.drawn >= PATIENCE {
            return true;
        }
        if behind {
            self.again = now + CATCH_UP;
        } else if self.behind {
            self.again = now + (2 * (now - self.drawn)).min(LONGEST);
        }
        let rests = behind || self.behind;
        self.behind = behind;
        !rests
    }

    /// Returns the interval before the next frame, which grows if the last frame was large or slow
    /// to write.
    fn between(&self, took: Duration) -> Duration {
        let link = Duration::from_secs_f64(self.bytes as f64 / self.rate);
        self.least.max(took * 3).max(link).min(LONGEST)
    }
}

/// Options that control how the event loop uses the terminal.
#[derive(Clone, Debug, Default)]
pub struct Means {
    /// The value of `SSH_CONNECTION`, if skep is running in an SSH session.
    pub ssh: Option<String>,
    /// Whether to minimize output for a very slow connection.
    pub low_bandwidth: bool,
    /// Whether to capture the mouse.
    pub mouse: bool,
}

/// Runs the UI until the user quits or a termination signal arrives. All shell connections have
/// been dropped by the time this returns.
///
/// # Errors
/// Fails on a terminal I/O error.
pub async fn run(
    make: impl FnOnce(Timestamp) -> App,
    sessions: &mut Sessions,
    Means { ssh, low_bandwidth, mouse }: Means,
    ends: &mut Ends,
) -> io::Result<Ended> {
    let clock = Clock::new();
    let mut app = make(clock.now());
    for told in std::mem::take(&mut sessions.backlog) {
        app.hear(told, clock.now());
    }
    for effect in app.catch_up(clock.now()) {
        if let Effect::Session(no, command) = effect {
            sessions.send(no, command);
        }
    }
    let mut job_control = JobControl::new()?;
    let mut screen = RawTerminal::take(mouse)?;
    let mut keys = Keyboard::new()?;
    let mut files = UserFiles::new();
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut frames = Frames::new(low_bandwidth);
    let mut lag = SshBacklog::of(ssh.as_deref());
    let mut performance = Performance::default();
    let mut dirty = true;
    let mut urgent = true;
    let mut held = false;
    let mut turn = Instant::now();
    loop {
        let idle = screen.gauge.is_idle();
        let is_due = dirty && idle && Instant::now() >= frames.due(screen.gauge.took());
        // Draw once after a burst of keys instead of after every key.
        urgent &= !keys.has_more() || frames.drawn.elapsed() >= FRAME;
        let waits = is_due && !urgent && !frames.may_go(lag.is_behind(), Instant::now());
        if dirty && idle && (urgent || is_due && !waits) {
            let begun = Instant::now();
            let before = screen.gauge.bytes();
            // Record the earliest time at which the frame could be visible.
            let now = clock.now();
            screen.draw(|frame| draw(&app, frame))?;
            app.drawn(now);
            frames.drawn = Instant::now();
            frames.bytes = screen.gauge.bytes() - before;
            performance.frames += 1;
            performance.bytes += frames.bytes;
            performance.drawing.push(begun.elapsed());
            (dirty, urgent) = (false, false);
            held = false;
        } else if dirty && (!idle || waits) && !std::mem::replace(&mut held, true) {
            performance.held += 1;
        }
        if screen.gauge.failed() {
            return Ok(Ended::Signal);
        }
        let frame_due = frames.due(screen.gauge.took());
        performance.turns.push(turn.elapsed());
        if turn.elapsed() > SLOW {
            tracing::warn!(ms = turn.elapsed().as_millis(), "slow event loop iteration");
        }
        let mut suspends = false;
        let effects = tokio::select! {
            biased;
            _ = ends.next() => return Ok(Ended::Signal),
            job = job_control.next() => {
                turn = Instant::now();
                match job {
                    JobSignal::Stop => suspends = true,
                    JobSignal::GoOn => screen.take_again()?,
                }
                (dirty, urgent) = (true, true);
                Vec::new()
            }
            key = keys.next() => {
                turn = Instant::now();
                urgent = true;
                match key? {
                    // The terminal was closed.
                    None => return Ok(Ended::Signal),
                    Some(TermEvent::Key(key)) if key.kind != KeyEventKind::Release => {
                        if key.code == KeyCode::Char('z') && key.modifiers.contains(KeyModifiers::CONTROL) {
                            (suspends, dirty) = (true, true);
                            Vec::new()
                        } else {
                            app.update(Msg::Key(key), clock.now())
                        }
                    }
                    Some(TermEvent::Mouse(event)) => {
                        let (width, height) = crossterm::terminal::size()?;
                        app.update(Msg::Mouse(event, Rect::new(0, 0, width, height)), clock.now())
                    }
                    Some(TermEvent::Paste(text)) => app.update(Msg::Paste(text), clock.now()),
                    // On a resize, the next draw adjusts the buffer.
                    Some(_) => {
                        dirty = true;
                        Vec::new()
                    }
                }
            }
            () = screen.gauge.done(), if dirty && !screen.gauge.is_idle() => {
                turn = Instant::now();
                continue;
            }
            () = tokio::time::sleep_until(frame_due.into()), if dirty && screen.gauge.is_idle() => {
                turn = Instant::now();
                continue;
            }
            Some(news) = files.next() => {
                turn = Instant::now();
                app.update(Msg::File(news), clock.now())
            }
            Some(news) = sessions.shell_news.recv() => {
                turn = Instant::now();
                app.update(Msg::ShellNews(news), clock.now())
            }
            told = sessions.told.recv() => {
                turn = Instant::now();
                let mut next = told;
                let loading = app.is_loading();
                // Apply queued events until the time budget runs out, then let input through.
                while let Some(told) = next {
                    app.hear(told, clock.now());
                    performance.told += 1;
                    next = if turn.elapsed() < HEARING { sessions.told.try_recv().ok() } else { None };
                }
                performance.applying.push(turn.elapsed());
                // Draw immediately when the initial load completes.
                urgent |= loading && !app.is_loading();
                app.catch_up(clock.now())
            }
            () = std::future::ready(()), if app.has_work(!dirty) => {
                turn = Instant::now();
                app.work(clock.now())
            }
            _ = tick.tick() => {
                turn = Instant::now();
                if app.wants_performance() {
                    performance.memory = resident();
                    performance.between = frames.between(screen.gauge.took());
                    app.set_performance(performance.clone());
                }
                app.update(Msg::Tick, clock.now())
            }
        };
        if suspends {
            tokio::select! {
                _ = ends.next() => return Ok(Ended::Signal),
                back = suspend(&mut screen, &mut keys, &mut job_control) => back?,
            }
            turn = Instant::now();
        }
        dirty |= app.take_dirty();
        let mut effects = VecDeque::from(effects);
        while let Some(effect) = effects.pop_front() {
            let Some(effect) = outside(effect, &mut app, sessions, &mut files) else { continue };
            match effect {
                Effect::Quit => {
                    // Leave any further input for the parent shell.
                    keys.let_go();
                    drop(screen);
                    return Ok(files
                        .finish()
                        .await
                        .map_or_else(Ended::Unwritten, |()| Ended::Quit));
                }
                Effect::Copy(text) => screen.copy(&text)?,
                Effect::Bell => screen.ring()?,
                Effect::Redraw => {
                    screen.wipe()?;
                    (dirty, urgent) = (true, true);
                }
                Effect::HandOver(no, link) => {
                    let meanwhile = listen(&mut app, sessions, &mut files, &clock);
                    let handed = Handed {
                        screen: &mut screen,
                        keys: &mut keys,
                        ends,
                        job_control: &mut job_control,
                    };
                    let Some(told) = handed.over_to(*link, meanwhile).await? else {
                        return Ok(Ended::Signal);
                    };
                    effects.extend(app.update(Msg::ShellOver(no, told), clock.now()));
                    (dirty, urgent) = (true, true);
                    turn = Instant::now();
                }
                _ => {}
            }
        }
    }
}

/// Applies `effect` if it doesn't need the terminal. Otherwise, returns it to the caller.
fn outside(
    effect: Effect,
    app: &mut App,
    sessions: &mut Sessions,
    files: &mut UserFiles,
) -> Option<Effect> {
    match effect {
        Effect::Run { command, env } => hook::run(&command, env),
        Effect::Write { path, text, fresh, done } => {
            if let Err(failed) = files.write(path, text, fresh, done) {
                app.not_written(&failed);
            }
        }
        Effect::Session(no, command) => sessions.send(no, command),
        Effect::Open(no) => sessions.open(no),
        Effect::Greet(no) => sessions.greet(no),
        Effect::Shell(no, token, approved) => {
            let means = ShellMeans { size: Some(terminal_size()), stdin: true };
            sessions.send(no, Command::Shell(token, approved, means));
        }
        effect => return Some(effect),
    }
    None
}

/// Keeps processing session events while a shell has the terminal.
async fn listen(app: &mut App, sessions: &mut Sessions, files: &mut UserFiles, clock: &Clock) {
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        let effects = tokio::select! {
            told = sessions.told.recv() => {
                if let Some(told) = told {
                    app.hear(told, clock.now());
                }
                app.catch_up(clock.now())
            }
            _ = tick.tick() => app.update(Msg::Tick, clock.now()),
            // Yield between steps so that the shell's input and output keep flowing.
            () = tokio::task::yield_now(), if app.has_work(false) => app.work(clock.now()),
        };
        // Drop effects that need the terminal, such as the bell or a second shell.
        for effect in effects {
            drop(outside(effect, app, sessions, files));
        }
    }
}

/// Restores the terminal and suspends skep until it is resumed. Does nothing without job control.
async fn suspend(
    screen: &mut RawTerminal,
    keys: &mut Keyboard,
    job_control: &mut JobControl,
) -> io::Result<()> {
    if can_go_on() {
        keys.let_go();
        screen.give_back()?;
        job_control.stop().await?;
        screen.take_again()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_rate_adapts_to_connection_speed() {
        let quick = Duration::from_millis(1);
        let mut frames = Frames::new(false);
        assert_eq!(frames.between(quick), FRAME);
        frames.bytes = 64 << 10;
        assert_eq!(
            frames.between(quick),
            Duration::from_millis(500),
            "a large frame should delay the next"
        );
        frames.bytes = 100;
        let slow = Duration::from_millis(200);
        assert_eq!(
            frames.between(slow),
            slow * 3,
            "a slow terminal should be idle most of the time"
        );
        assert!(
            frames.between(Duration::from_secs(60)) <= Duration::from_secs(2),
            "the interval should be capped"
        );
        let now = Instant::now();
        frames.drawn = now - slow;
        assert!(frames.may_go(false, now), "should draw when not congested");
        assert!(!frames.may_go(true, now) && frames.due(quick) == now + CATCH_UP);
        assert!(!frames.may_go(false, now), "should pause after congestion");
        assert!(frames.due(quick) == now + 2 * slow && frames.may_go(false, now + 2 * slow));
        assert!(
            !frames.may_go(true, now) && frames.may_go(true, now + PATIENCE),
            "should draw eventually despite congestion"
        );
        let mut low = Frames::new(true);
        assert_eq!(low.between(quick), LOW_FRAME);
        low.bytes = 6 << 10;
        assert_eq!(low.between(quick), Duration::from_secs(1));
    }
}
