//! The UI event loop. It handles signals first, then input, then session events in batches.

use std::{
    collections::VecDeque,
    io,
    ops::ControlFlow,
    time::{Duration, Instant},
};

use crossterm::event::{Event as TermEvent, KeyCode, KeyEventKind, KeyModifiers};
use skep_cluster::Timestamp;
use skep_monitor::notify::hook;
use skep_session::{
    LoginRequest, SessionEvent, Sessions,
    terminal::signals::{ExitSignals, JobControl, JobSignal, can_be_resumed},
};
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender},
    task::JoinSet,
    time::{Interval, MissedTickBehavior},
};

use crate::{
    actions::ActionKind,
    app::{App, draw::draw, message::Msg},
    state::{
        effect::{Effect, PluginRun},
        performance::Performance,
    },
    terminal::{
        clipboard::{copy_with_programs, is_safe_for_terminal},
        clock::Clock,
        foreground::ForegroundProgram,
        frames::Frames,
        handover::TerminalHandover,
        keyboard::Keyboard,
        tty::{RawTerminal, area},
        user_files::UserFiles,
    },
};

/// The time budget for applying one batch of session events.
const EVENT_BATCH_BUDGET: Duration = Duration::from_millis(2);
/// How often ages and clocks are refreshed.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Loop iterations that take longer than this are logged.
const SLOW_ITERATION: Duration = Duration::from_millis(50);

/// The reason that the event loop exited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The user quit.
    Quit,
    /// The user quit, but a file could not be written. Holds the error message.
    WriteFailed(String),
    /// A termination signal arrived or the terminal was closed.
    Signal,
}

/// Options that control how the event loop uses the terminal.
#[derive(Clone, Debug, Default)]
pub struct TerminalOptions {
    /// The value of `SSH_CONNECTION`, if skep is running in an SSH session.
    pub ssh: Option<String>,
    /// Whether to minimize output for a very slow connection.
    pub low_bandwidth: bool,
    /// Whether to capture the mouse.
    pub mouse: bool,
    /// Receives the requests for the next incident, if the user paces the demo.
    pub next_incident: Option<UnboundedSender<()>>,
}

/// Runs the UI until the user quits or a termination signal arrives. All shell connections have
/// been dropped by the time this returns.
///
/// # Errors
/// Fails on a terminal I/O error.
pub async fn run(
    create_app: impl FnOnce(Timestamp) -> App,
    sessions: &mut Sessions,
    TerminalOptions { ssh, low_bandwidth, mouse, next_incident }: TerminalOptions,
    exit_signals: &mut ExitSignals,
) -> io::Result<ExitReason> {
    let clock = Clock::new();
    let mut app = create_app(clock.now());
    let logins = Sessions::login_requests(&app.cluster().key_hint(ActionKind::Reconnect));

    // The first frame shows what has arrived during the startup.
    for event in std::mem::take(&mut sessions.backlog) {
        app.handle_session_event(event, clock.now());
    }
    for effect in app.catch_up(clock.now()) {
        if let Effect::Session(cluster_index, command) = effect {
            sessions.send(cluster_index, command);
        }
    }

    let job_control = JobControl::new()?;
    let screen = RawTerminal::acquire(mouse)?;
    let keys = Keyboard::new()?;
    let event_loop = EventLoop {
        programs: JoinSet::new(),
        files: UserFiles::new(),
        keys,
        screen,
        job_control,
        logins,
        app,
        sessions,
        exit_signals,
        next_incident,
        clock,
        tick: ticks(),
        frames: Frames::new(low_bandwidth, ssh.as_deref()),
        performance: Performance::default(),
        iteration_start: Instant::now(),
    };
    event_loop.run().await
}

/// The app, together with the sources of its messages and the targets of its effects.
struct EventLoop<'a> {
    // Fields are dropped in order. The keyboard must stop reading before the screen is restored.
    /// The plugins and clipboard programs that run in the background.
    programs: JoinSet<Msg>,
    files: UserFiles,
    keys: Keyboard,
    screen: RawTerminal,
    job_control: JobControl,
    logins: UnboundedReceiver<LoginRequest>,

    app: App,
    sessions: &'a mut Sessions,
    exit_signals: &'a mut ExitSignals,
    next_incident: Option<UnboundedSender<()>>,
    clock: Clock,
    tick: Interval,
    frames: Frames,
    performance: Performance,
    iteration_start: Instant,
}

/// The reason that the event loop has stopped waiting.
enum Wakeup {
    ExitSignal,
    Job(JobSignal),
    /// `None` means that the terminal was closed.
    Input(Option<TermEvent>),
    /// A frame that had to wait may be drawn now.
    Frame,
    Login(LoginRequest),
    Message(Msg),
    Session(Option<SessionEvent>),
    DeferredWork,
    Tick,
}

/// The reason that the event loop must exit.
enum Exit {
    Quit,
    Signal,
}

impl EventLoop<'_> {
    async fn run(mut self) -> io::Result<ExitReason> {
        let exit = loop {
            if let ControlFlow::Break(exit) = self.iterate().await? {
                break exit;
            }
        };
        let Exit::Quit = exit else { return Ok(ExitReason::Signal) };

        // Leave any further input for the parent shell.
        self.keys.release();
        drop(self.screen);
        Ok(self.files.finish().await.map_or_else(ExitReason::WriteFailed, |()| ExitReason::Quit))
    }

    /// Draws if a frame is due, waits for one thing to happen, and performs its effects.
    async fn iterate(&mut self) -> io::Result<ControlFlow<Exit>> {
        if self.frames.should_draw(
            &self.screen,
            self.keys.has_pending_events(),
            &mut self.performance,
        ) {
            self.draw()?;
        }
        if self.screen.monitor.has_failed() {
            return Ok(ControlFlow::Break(Exit::Signal));
        }
        self.record_iteration();

        let wakeup = self.wait().await?;
        self.iteration_start = Instant::now();
        let effects = match wakeup {
            Wakeup::ExitSignal | Wakeup::Input(None) => {
                return Ok(ControlFlow::Break(Exit::Signal));
            }
            Wakeup::Job(JobSignal::Stop) => return self.suspend().await,
            Wakeup::Input(Some(event)) if is_ctrl_z(&event) => return self.suspend().await,
            Wakeup::Job(JobSignal::Resume) => {
                self.screen.reacquire()?;
                self.frames.redraw_at_once();
                self.app.update(Msg::Resumed, self.clock.now())
            }
            Wakeup::Input(Some(event)) => self.handle_input(event),
            Wakeup::Frame => Vec::new(),
            Wakeup::Login(request) => vec![Effect::LogIn(request)],
            Wakeup::Message(message) => self.app.update(message, self.clock.now()),
            Wakeup::Session(first) => self.handle_session_events(first),
            Wakeup::DeferredWork => self.app.run_deferred_work(self.clock.now()),
            Wakeup::Tick => self.handle_tick(),
        };

        self.frames.is_dirty |= self.app.take_dirty();
        self.perform(effects.into()).await
    }

    fn draw(&mut self) -> io::Result<()> {
        let started_at = Instant::now();
        let bytes_before = self.screen.monitor.bytes();

        // Record the earliest time at which the frame could be visible.
        let now = self.clock.now();
        self.screen.draw(|frame| draw(&self.app, frame))?;
        self.app.mark_drawn(now);

        let bytes = self.screen.monitor.bytes() - bytes_before;
        self.frames.record_drawn(bytes);
        self.performance.frames += 1;
        self.performance.bytes += bytes;
        self.performance.draw_times.push(started_at.elapsed());
        Ok(())
    }

    fn record_iteration(&mut self) {
        let elapsed = self.iteration_start.elapsed();
        self.performance.iteration_times.push(elapsed);
        if elapsed > SLOW_ITERATION {
            tracing::warn!(ms = elapsed.as_millis(), "slow event loop iteration");
        }
    }

    /// Waits for the next thing to handle. If several are ready, the first branch wins.
    async fn wait(&mut self) -> io::Result<Wakeup> {
        let is_dirty = self.frames.is_dirty;
        let is_idle = self.screen.monitor.is_idle();
        let frame_due = self.frames.due(&self.screen).into();
        let wakes_in = self.app.wakes_at().map(|at| self.clock.now().age(at));

        Ok(tokio::select! {
            biased;
            _ = self.exit_signals.next() => Wakeup::ExitSignal,
            signal = self.job_control.next() => Wakeup::Job(signal),
            event = self.keys.next() => Wakeup::Input(event?),
            () = self.screen.monitor.done(), if is_dirty && !is_idle => Wakeup::Frame,
            () = tokio::time::sleep_until(frame_due), if is_dirty && is_idle => Wakeup::Frame,
            Some(request) = self.logins.recv() => Wakeup::Login(request),
            Some(update) = self.files.next() => Wakeup::Message(Msg::File(update)),
            Some(Ok(report)) = self.programs.join_next() => Wakeup::Message(report),
            Some(warning) = self.sessions.shell_warnings.recv() => {
                Wakeup::Message(Msg::ShellEvent(warning))
            }
            event = self.sessions.events.recv() => Wakeup::Session(event),
            () = std::future::ready(()), if self.app.has_work(!is_dirty) => Wakeup::DeferredWork,
            () = tokio::time::sleep(wakes_in.unwrap_or_default()), if wakes_in.is_some() => {
                Wakeup::Message(Msg::Tick)
            }
            _ = self.tick.tick() => Wakeup::Tick,
        })
    }

    fn handle_input(&mut self, event: TermEvent) -> Vec<Effect> {
        self.frames.is_urgent = true;
        let message = match event {
            TermEvent::Key(key) if key.kind != KeyEventKind::Release => Msg::Key(key),
            TermEvent::Mouse(event) => Msg::Mouse(event, area()),
            TermEvent::Paste(text) => Msg::Paste(text),
            // On a resize, the next draw adjusts the buffer.
            _ => {
                self.frames.is_dirty = true;
                return Vec::new();
            }
        };
        self.app.update(message, self.clock.now())
    }

    /// Applies queued session events until the time budget runs out, so that input gets through.
    fn handle_session_events(&mut self, first: Option<SessionEvent>) -> Vec<Effect> {
        let was_loading = self.app.is_loading();

        let mut next = first;
        while let Some(event) = next.take() {
            self.app.handle_session_event(event, self.clock.now());
            self.performance.events_applied += 1;
            if self.iteration_start.elapsed() < EVENT_BATCH_BUDGET {
                next = self.sessions.events.try_recv().ok();
            }
        }
        self.performance.apply_times.push(self.iteration_start.elapsed());

        // Draw immediately when the initial load completes.
        self.frames.is_urgent |= was_loading && !self.app.is_loading();
        self.app.catch_up(self.clock.now())
    }

    fn handle_tick(&mut self) -> Vec<Effect> {
        if self.app.wants_performance() {
            self.performance.memory = resident_memory();
            self.performance.frame_interval = self.frames.interval(&self.screen);
            self.app.set_performance(self.performance.clone());
        }
        self.app.update(Msg::Tick, self.clock.now())
    }

    async fn suspend(&mut self) -> io::Result<ControlFlow<Exit>> {
        self.sessions.pause_logs().await;
        tokio::select! {
            _ = self.exit_signals.next() => return Ok(ControlFlow::Break(Exit::Signal)),
            resumed = suspend(&mut self.screen, &mut self.keys, &mut self.job_control) => resumed?,
        }
        self.sessions.resume_logs();
        self.frames.redraw_at_once();
        self.iteration_start = Instant::now();
        let effects = self.app.update(Msg::Resumed, self.clock.now());
        Box::pin(self.perform(effects.into())).await
    }

    /// Performs `effects` in order, followed by those that the end of a foreground program causes.
    async fn perform(&mut self, mut effects: VecDeque<Effect>) -> io::Result<ControlFlow<Exit>> {
        while let Some(effect) = effects.pop_front() {
            match apply_background_effect(effect, &mut self.app, self.sessions, &mut self.files) {
                None => {}
                Some(Effect::Quit) => return Ok(ControlFlow::Break(Exit::Quit)),
                Some(Effect::Copy(text)) => self.copy(text)?,
                Some(Effect::NextIncident) => {
                    if let Some(requests) = &self.next_incident {
                        let _ = requests.send(());
                    }
                }
                Some(Effect::Bell) => self.screen.ring_bell()?,
                Some(Effect::Redraw) => {
                    self.screen.clear()?;
                    self.frames.redraw_at_once();
                }
                Some(Effect::Plugin(approved, PluginRun::Background)) => {
                    let process = self.sessions.plugin_process(&approved);
                    self.programs.spawn(async move {
                        Msg::Plugin(Box::new(process.run_in_background().await), None)
                    });
                }
                Some(Effect::Plugin(approved, PluginRun::Pager { token, closed })) => {
                    let process = self.sessions.plugin_process(&approved);
                    self.programs.spawn(async move {
                        Msg::Plugin(Box::new(process.capture_output(closed).await), Some(token))
                    });
                }
                Some(effect) => {
                    let Some(program) = ForegroundProgram::of(effect, self.sessions) else {
                        continue;
                    };
                    let Some(result) = self.hand_over(program).await? else {
                        return Ok(ControlFlow::Break(Exit::Signal));
                    };
                    effects.extend(self.app.update(result, self.clock.now()));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn copy(&mut self, text: String) -> io::Result<()> {
        if is_safe_for_terminal(&text) {
            self.screen.copy(&text)?;
        }
        self.programs.spawn(async { Msg::Copied(copy_with_programs(text).await) });
        Ok(())
    }

    /// Lends the terminal to `program`. Returns its result, or `None` after an exit signal.
    async fn hand_over(&mut self, program: ForegroundProgram) -> io::Result<Option<Msg>> {
        let background = process_events_in_background(
            &mut self.app,
            self.sessions,
            &mut self.files,
            &self.clock,
        );
        let handover = TerminalHandover {
            screen: &mut self.screen,
            keys: &mut self.keys,
            exit_signals: self.exit_signals,
            job_control: &mut self.job_control,
        };
        let result = handover.run(program, background).await?;

        // The user no longer expects the logins that had to wait for the terminal.
        while self.logins.try_recv().is_ok() {}
        self.frames.redraw_at_once();
        self.iteration_start = Instant::now();
        Ok(result)
    }
}

fn is_ctrl_z(event: &TermEvent) -> bool {
    let TermEvent::Key(key) = event else { return false };
    key.kind != KeyEventKind::Release
        && key.code == KeyCode::Char('z')
        && key.modifiers.contains(KeyModifiers::CONTROL)
}

fn ticks() -> Interval {
    let mut ticks = tokio::time::interval(TICK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// Applies `effect` if it doesn't need the terminal. Otherwise, returns it to the caller.
fn apply_background_effect(
    effect: Effect,
    app: &mut App,
    sessions: &mut Sessions,
    files: &mut UserFiles,
) -> Option<Effect> {
    match effect {
        Effect::Run { command, env } => hook::spawn(command, env),
        Effect::Write { path, text, create_new: create, success_message } => {
            if let Err(failed) = files.write(path, text, create, success_message) {
                app.handle_write_failure(&failed);
            }
        }
        Effect::Session(cluster_index, command) => sessions.send(cluster_index, command),
        Effect::Open(cluster_index) => sessions.open(cluster_index),
        Effect::Probe(cluster_index) => sessions.probe(cluster_index),
        effect => return Some(effect),
    }
    None
}

/// Keeps processing session events while a shell or an editor has the terminal.
async fn process_events_in_background(
    app: &mut App,
    sessions: &mut Sessions,
    files: &mut UserFiles,
    clock: &Clock,
) {
    let mut tick = ticks();
    loop {
        let effects = tokio::select! {
            event = sessions.events.recv() => {
                if let Some(event) = event {
                    app.handle_session_event(event, clock.now());
                }
                app.catch_up(clock.now())
            }
            _ = tick.tick() => app.update(Msg::Tick, clock.now()),
            // Yield between steps so that the shell's input and output keep flowing.
            () = tokio::task::yield_now(), if app.has_work(false) => app.run_deferred_work(clock.now()),
        };
        // Drop effects that need the terminal, such as the bell or a second shell.
        for effect in effects {
            drop(apply_background_effect(effect, app, sessions, files));
        }
    }
}

/// Restores the terminal and suspends skep until it is resumed. Does nothing without job control.
async fn suspend(
    screen: &mut RawTerminal,
    keys: &mut Keyboard,
    job_control: &mut JobControl,
) -> io::Result<()> {
    if can_be_resumed() {
        keys.release();
        screen.restore()?;
        job_control.stop().await?;
        screen.reacquire()?;
    }
    Ok(())
}

/// Returns the resident set size of this process in bytes, or 0 if it is unavailable.
pub fn resident_memory() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages = statm.split_whitespace().nth(1).and_then(|n| n.parse::<u64>().ok()).unwrap_or(0);
    pages * rustix::param::page_size() as u64
}
