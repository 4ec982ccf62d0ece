//! Drives the UI without a terminal or a session. Tests send it keys and events, then inspect the
//! effects and the rendered screen.

use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use futures_util::Stream;
use ratatui::{
    Terminal, TerminalOptions, Viewport, backend::TestBackend, buffer::Buffer, layout::Rect,
};
use skep::{
    action::plan::{Document, ReadBack, ResolvedImage, ServiceHistory, Target},
    cluster::{
        Delta, RegistryError, Timestamp, grant::ClusterNo, hosts::NodeFacts, spec::SpecVersion,
    },
    commands::{cleanup_grant, shell_grant, write_grant},
    session::{
        Command, ConnectionStatus, DownloadEvent, Event, Generation, Responder, Session,
        SessionEvent,
    },
    ui::{App, Effect, Msg, OpenCluster, StartupOptions, draw},
};

use super::cluster_fixture::{Cluster, NOW};

/// Returns true if `effect` applies a plan.
pub fn is_write(effect: &Effect) -> bool {
    matches!(effect, Effect::Session(_, Command::Apply { .. }))
}

/// Returns the responder and the argument if `effect` calls the async `method`.
pub fn call_of<A: 'static, F: Future<Output: 'static>>(
    effect: &Effect,
    method: impl FnOnce(Session, A) -> F + 'static,
) -> Option<(Responder<F::Output>, &A)> {
    input_of(effect, method)
}

/// Like [`call_of`], for a method that returns a stream.
pub fn stream_of<A: 'static, S: Stream<Item: 'static>>(
    effect: &Effect,
    method: impl FnOnce(Session, A) -> S + 'static,
) -> Option<(Responder<S::Item>, &A)> {
    input_of(effect, method)
}

fn input_of<A: 'static, T: 'static>(
    effect: &Effect,
    method: impl Sized + 'static,
) -> Option<(Responder<T>, &A)> {
    let Effect::Session(_, Command::Call(call)) = effect else { return None };
    let (argument, responder) = call.input::<_, A, T>(method)?;
    Some((responder.clone(), argument))
}

pub struct Driver {
    pub app: App,
    pub now: Timestamp,
    pub effects: Vec<Effect>,
    /// True if the test resolves images itself. Otherwise, every registry is unreachable.
    pub has_registry: bool,
    /// The response to a plan's lookups on the nodes. By default, no node can be read.
    pub node_facts: NodeFacts,
    /// True if the test responds to the read after a confirmation. Otherwise, nothing has changed.
    pub holds_refreshes: bool,
    /// True if the test reports the progress of downloads. Otherwise, they succeed at once.
    pub holds_downloads: bool,
}

impl Driver {
    pub fn new(cluster: &Cluster, read_only: bool) -> Self {
        Self::unconnected(read_only).loaded_with(cluster)
    }

    /// Connects, and delivers the whole state of `cluster`.
    pub fn loaded_with(self, cluster: &Cluster) -> Self {
        let mut driver = self;
        driver.connect(0);
        let mut deltas = vec![Delta::Cluster(cluster.info())];
        deltas.extend(cluster.deltas(1));
        deltas.push(Delta::Drifts(cluster.drifts.clone()));
        driver.send_deltas(deltas);
        driver
    }

    pub fn unconnected(read_only: bool) -> Self {
        let open = OpenCluster {
            endpoint: "unix:///test.sock".into(),
            grant: write_grant(ClusterNo(0), read_only, false),
            shell: shell_grant(ClusterNo(0), read_only, false),
            cleanup: cleanup_grant(ClusterNo(0), read_only, false),
            ..OpenCluster::default()
        };
        Self::with_clusters(vec![open])
    }

    /// Creates a driver for several clusters, all of them disconnected.
    pub fn with_clusters(open_clusters: Vec<OpenCluster>) -> Self {
        Self::with_options(StartupOptions::default(), open_clusters)
    }

    /// Like `with`, but takes custom startup options.
    pub fn with_options(options: StartupOptions, open_clusters: Vec<OpenCluster>) -> Self {
        let options = StartupOptions { user: "tester".into(), ..options };
        Self {
            app: App::new(options, open_clusters, NOW),
            now: NOW,
            effects: Vec::new(),
            has_registry: false,
            holds_refreshes: false,
            holds_downloads: false,
            node_facts: NodeFacts::default(),
        }
    }

    pub fn connect(&mut self, skew: i64) {
        let endpoint = "unix:///test.sock".to_owned();
        let status =
            ConnectionStatus::Live { endpoint, skew, round_trip: Duration::from_millis(1) };
        self.send(Event::Connection(Generation(1), status));
    }

    /// Simulates a lost connection.
    pub fn disconnect(&mut self) {
        let endpoint = "unix:///test.sock".to_owned();
        let reason = "gone".to_owned();
        let lost = ConnectionStatus::Lost {
            endpoint,
            reason,
            retry_in: Duration::from_secs(1),
            leaderless: None,
        };
        self.send(Event::Connection(Generation(1), lost));
    }

    pub fn send(&mut self, event: Event) {
        self.send_to(0, event);
    }

    pub fn send_to(&mut self, cluster: usize, event: Event) {
        self.send_session_event(SessionEvent::Cluster(ClusterNo(cluster), event));
    }

    pub fn send_session_event(&mut self, event: SessionEvent) {
        self.update(Msg::Session(event));
    }

    fn update(&mut self, message: Msg) {
        let effects = self.app.update(message, self.now);
        let has_copied = effects.iter().any(|effect| matches!(effect, Effect::Copy(_)));
        let responses = Vec::from_iter(effects.iter().filter_map(|e| self.default_response(e)));
        self.effects.extend(effects);
        if has_copied {
            self.update(Msg::Copied(skep::ui::CopyOutcome::Copied));
        }
        responses.into_iter().for_each(|response| self.send_session_event(response));
    }

    /// Returns the response to a read that the test doesn't respond to itself.
    fn default_response(&self, effect: &Effect) -> Option<SessionEvent> {
        let Effect::Session(cluster, command) = effect else { return None };
        let event = if let Command::Refresh(_, responder) = command
            && !self.holds_refreshes
        {
            responder.reply(Ok(()))
        } else if let Some((responder, _)) = call_of(effect, Session::node_facts) {
            responder.reply(self.node_facts.clone())
        } else if let Some((responder, _)) = stream_of(effect, Session::download_images)
            && !self.holds_downloads
        {
            responder.reply(DownloadEvent::Finished(Ok(())))
        } else if let Some((responder, image)) = call_of(effect, Session::resolve_image)
            && !self.has_registry
        {
            responder.reply(Box::new(ResolvedImage {
                image: image.clone(),
                manifest: Some(Err(RegistryError::Unreachable("no such host".into()))),
                login: Ok(None),
                needs_login: false,
                stores_login: false,
            }))
        } else {
            return None;
        };
        Some(SessionEvent::Cluster(*cluster, event))
    }

    /// Returns the responder and the argument of each call of the async `method`, oldest first.
    pub fn calls<A: 'static, F: Future<Output: 'static>>(
        &self,
        method: impl FnOnce(Session, A) -> F + Copy + 'static,
    ) -> Vec<(Responder<F::Output>, &A)> {
        self.effects.iter().filter_map(|effect| call_of(effect, method)).collect()
    }

    /// Like [`Self::calls`], for a method that returns a stream.
    pub fn streams<A: 'static, S: Stream<Item: 'static>>(
        &self,
        method: impl FnOnce(Session, A) -> S + Copy + 'static,
    ) -> Vec<(Responder<S::Item>, &A)> {
        self.effects.iter().filter_map(|effect| stream_of(effect, method)).collect()
    }

    /// Returns the argument of the most recent call of `method`.
    pub fn last_argument<A: 'static, F: Future<Output: 'static>>(
        &self,
        method: impl FnOnce(Session, A) -> F + Copy + 'static,
    ) -> Option<&A> {
        self.calls(method).pop().map(|(_, argument)| argument)
    }

    /// Lets the most recent call of `method` return `result`.
    #[track_caller]
    pub fn answer<A: 'static, F: Future<Output: Send + 'static>>(
        &mut self,
        method: impl FnOnce(Session, A) -> F + Copy + 'static,
        result: F::Output,
    ) {
        let (responder, _) = self.calls(method).pop().expect("the method should have been called");
        self.send(responder.reply(result));
    }

    /// Returns the responder of the first refresh.
    pub fn refresh_request(&self) -> Option<Responder<Result<(), String>>> {
        self.effects.iter().find_map(|effect| match effect {
            Effect::Session(_, Command::Refresh(_, responder)) => Some(responder.clone()),
            _ => None,
        })
    }

    pub fn send_deltas(&mut self, deltas: Vec<Delta>) {
        let at = self.now;
        self.send(Event::Update(Generation(1), deltas, at));
    }

    pub fn advance_secs(&mut self, secs: i64) {
        self.now = self.now.add_nanos(secs * 1_000_000_000);
        let effects = self.app.update(Msg::Tick, self.now);
        self.effects.extend(effects);
    }

    /// Lets `secs` pass as if skep were suspended.
    pub fn suspend_for_secs(&mut self, secs: i64) {
        self.now = self.now.add_nanos(secs * 1_000_000_000);
        self.update(Msg::Resumed);
    }

    /// Presses a key without advancing the clock or marking the screen as drawn.
    pub fn press(&mut self, key: KeyEvent) {
        self.update(Msg::Key(key));
    }

    /// Types `keys`. Special keys go in angle brackets: `<enter> <esc> <tab> <c-x> <down>`.
    ///
    /// The clock advances before each `y`, because a plan ignores a confirmation that
    /// comes too soon.
    pub fn keys(&mut self, keys: &str) {
        let mut rest = keys;
        while let Some(c) = rest.chars().next() {
            let (code, modifiers, consumed) =
                match rest.strip_prefix('<').and_then(|r| r.split_once('>')) {
                    Some((name, _)) => {
                        let (code, modifiers) = parse_key_name(name);
                        (code, modifiers, name.len() + 2)
                    }
                    None => (KeyCode::Char(c), KeyModifiers::NONE, c.len_utf8()),
                };
            rest = &rest[consumed..];
            self.app.mark_drawn(self.now);
            if code == KeyCode::Char('y') {
                self.now = self.now.add_nanos(400_000_000);
            }
            self.press(KeyEvent::new(code, modifiers));
        }
    }

    /// Returns the targets of the most recent request for documents.
    pub fn documents_request(&self) -> Option<Vec<Target>> {
        self.effects.iter().rev().find_map(|effect| match effect {
            Effect::Session(_, Command::ReadForMaintenance(target)) => Some(vec![target.clone()]),
            _ => call_of(effect, Session::documents).map(|(_, targets)| targets.clone()),
        })
    }

    pub fn respond_with_documents(&mut self, documents: Vec<Document>) {
        let response = self.effects.iter().rev().find_map(|effect| match effect {
            Effect::Session(_, Command::ReadForMaintenance(_)) => {
                Some(Event::MaintenanceDocument(documents.last().cloned().map(Box::new)))
            }
            _ => Some(call_of(effect, Session::documents)?.0.reply(Ok(documents.clone()))),
        });
        self.send(response.expect("documents should have been requested"));
    }

    /// Responds to the most recent request for a service's history. `versions` are newest first.
    pub fn respond_with_history(&mut self, document: Document, versions: Vec<SpecVersion>) {
        let history = ServiceHistory { document, versions, incomplete_reason: None };
        self.answer(Session::versions, Ok(Box::new(history)));
    }

    /// Responds to the most recent read-back request with a single document.
    pub fn respond_to_read_back(&mut self, document: Document) {
        let is_request = |e: &Effect| matches!(e, Effect::Session(_, Command::ReadBack(_)));
        assert!(self.effects.iter().any(is_request), "a read-back should have been requested");
        let found = (document.target.clone(), ReadBack::Found(Box::new(document)));
        self.send(Event::ReadBack(vec![found]));
    }

    /// Renders the screen into a buffer, which includes the styles.
    pub fn buffer(&self, width: u16, height: u16) -> Buffer {
        // Take the frame's buffer directly. Flushing it to a backend is slower than drawing it.
        let options = TerminalOptions { viewport: Viewport::Fixed(Rect::new(0, 0, width, height)) };
        let mut terminal = Terminal::with_options(TestBackend::new(0, 0), options).unwrap();
        draw(&self.app, &mut terminal.get_frame());
        std::mem::take(terminal.current_buffer_mut())
    }

    pub fn screen(&self, width: u16, height: u16) -> String {
        let buffer = self.buffer(width, height);
        let mut out = String::new();
        for y in 0..height {
            let mut line = String::new();
            let mut skip = 0;
            for x in 0..width {
                if skip > 0 {
                    skip -= 1;
                    continue;
                }
                let symbol = buffer[(x, y)].symbol();
                skip = unicode_width::UnicodeWidthStr::width(symbol).saturating_sub(1);
                line.push_str(symbol);
            }
            out.push_str(line.trim_end());
            out.push('\n');
        }
        out
    }
}

fn parse_key_name(name: &str) -> (KeyCode, KeyModifiers) {
    let plain = KeyModifiers::NONE;
    match name {
        "enter" => (KeyCode::Enter, plain),
        "esc" => (KeyCode::Esc, plain),
        "tab" => (KeyCode::Tab, plain),
        "s-tab" | "shift-tab" => (KeyCode::BackTab, plain),
        "down" => (KeyCode::Down, plain),
        "up" => (KeyCode::Up, plain),
        "home" => (KeyCode::Home, plain),
        "end" => (KeyCode::End, plain),
        "pgdn" => (KeyCode::PageDown, plain),
        "pgup" => (KeyCode::PageUp, plain),
        "space" => (KeyCode::Char(' '), plain),
        "delete" => (KeyCode::Delete, plain),
        _ => {
            let c =
                name.strip_prefix("c-").and_then(|c| c.chars().next()).expect("unknown key name");
            (KeyCode::Char(c), KeyModifiers::CONTROL)
        }
    }
}
