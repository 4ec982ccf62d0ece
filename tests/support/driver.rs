//! Drives the UI without a terminal or a session. Tests send it keys and events, then inspect the
//! effects and the rendered screen.

use std::time::Duration;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::{
    Terminal, TerminalOptions, Viewport, backend::TestBackend, buffer::Buffer, layout::Rect,
};
use skep::{
    action::plan::{Document, ReadBack, ResolvedImage, ServiceHistory},
    cluster::{
        Delta, RegistryError, Timestamp, grant::ClusterNo, hosts::NodeFacts, spec::SpecVersion,
    },
    commands::{cleanup_grant, shell_grant, write_grant},
    session::{
        Command, ConnectionStatus, Event, Generation, SessionEvent, StorageEvent, StorageRequest,
        Token,
    },
    ui::{App, Effect, Msg, OpenCluster, StartupOptions, draw},
};

use super::cluster_fixture::{Cluster, NOW};

/// Returns true if `effect` applies a plan.
pub fn is_write(effect: &Effect) -> bool {
    matches!(effect, Effect::Session(_, Command::Apply { .. }))
}

fn resolve_request(effect: &Effect) -> Option<(Token, String)> {
    let Effect::Session(_, Command::ResolveImage(token, image)) = effect else { return None };
    Some((*token, image.clone()))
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
        let request = effects.iter().find_map(resolve_request);
        let lookup = effects.iter().find_map(|effect| match effect {
            Effect::Session(cluster, Command::Storage(token, StorageRequest::Facts(_))) => {
                Some((cluster.0, *token))
            }
            _ => None,
        });
        let refresh = effects.iter().find_map(|effect| match effect {
            Effect::Session(cluster, Command::Refresh(token, _)) => Some((cluster.0, *token)),
            _ => None,
        });
        let has_copied = effects.iter().any(|effect| matches!(effect, Effect::Copy(_)));
        self.effects.extend(effects);
        if has_copied {
            self.update(Msg::Copied(skep::ui::CopyOutcome::Copied));
        }
        if let Some((cluster, token)) = refresh.filter(|_| !self.holds_refreshes) {
            self.send_to(cluster, Event::Refreshed(token, Ok(())));
        }
        if let Some((cluster, token)) = lookup {
            self.send_to(
                cluster,
                Event::Storage(token, Box::new(StorageEvent::Facts(self.node_facts.clone()))),
            );
        }
        if let Some((token, image)) = request.filter(|_| !self.has_registry) {
            let manifest = Err(RegistryError::Unreachable("no such host".into()));
            let resolved = ResolvedImage {
                image,
                manifest: Some(manifest),
                login: Ok(None),
                needs_login: false,
                stores_login: false,
            };
            self.send(Event::ImageResolved(token, Box::new(resolved)));
        }
    }

    /// Returns the most recent request to resolve an image.
    pub fn resolve_request(&self) -> Option<(Token, String)> {
        self.effects.iter().rev().find_map(resolve_request)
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

    /// Returns the token of the most recent request for documents.
    pub fn documents_request(&self) -> Option<Token> {
        self.effects.iter().rev().find_map(|e| match e {
            Effect::Session(_, Command::Documents(token, _)) => Some(*token),
            _ => None,
        })
    }

    pub fn respond_with_documents(&mut self, documents: Vec<Document>) {
        let token = self.documents_request().expect("documents should have been requested");
        self.send(Event::Documents(token, Ok(documents)));
    }

    /// Responds to the most recent request for a service's history. `versions` are newest first.
    pub fn respond_with_history(&mut self, document: Document, versions: Vec<SpecVersion>) {
        let token = self.effects.iter().rev().find_map(|effect| match effect {
            Effect::Session(_, Command::Versions(token, _)) => Some(*token),
            _ => None,
        });
        let history = ServiceHistory { document, versions, incomplete_reason: None };
        let token = token.expect("a history should have been requested");
        self.send(Event::Versions(token, Ok(Box::new(history))));
    }

    /// Responds to the most recent read-back request with a single document.
    pub fn respond_to_read_back(&mut self, document: Document) {
        let asked = self.effects.iter().rev().find_map(|e| match e {
            Effect::Session(_, Command::ReadBack(token, _)) => Some(*token),
            _ => None,
        });
        let found = (document.target.clone(), ReadBack::Found(Box::new(document)));
        self.send(Event::ReadBack(
            asked.expect("a read-back should have been requested"),
            vec![found],
        ));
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
