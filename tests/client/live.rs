//! A test harness that runs skep's UI on a real session, without a terminal.

use std::time::{Duration, Instant};

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::{Terminal, backend::TestBackend};
use skep::{
    cluster::Timestamp,
    commands::permit,
    connect::{Connector, Endpoint, NodeSettings},
    demo::Demo,
    grant::ClusterNo,
    keep::{History, Versions},
    session::{Budget, Command, Event, SessionConfig, SessionEvent, Sessions},
    ui::{App, Effect, Msg, OpenCluster, Opening, draw},
};

/// A timeout that is long enough for the slowest machine.
const LATER: Duration = Duration::from_secs(90);

/// The UI, connected to a real session and drawn to an in-memory buffer.
pub struct Live {
    pub app: App,
    sessions: Sessions,
    screen: Terminal<TestBackend>,
    pub dir: tempfile::TempDir,
    /// How far the UI's clock has been advanced, in nanoseconds.
    ahead: i64,
    /// The number of plans that the UI has submitted to be applied.
    pub carried_out: usize,
    /// The number of pending requests for the documents that a plan is built from.
    to_read: usize,
}

pub fn now() -> Timestamp {
    jiff::Timestamp::now().into()
}

impl Live {
    pub fn start(demo: &Demo, read_only: bool) -> Self {
        Self::open(&[(&[demo], read_only)])
    }

    /// Opens clusters, each given as its managers and whether it is read-only.
    pub fn open(clusters: &[(&[&Demo], bool)]) -> Self {
        let endpoint = |demo: &&Demo| Endpoint::Unix(demo.socket().to_owned());
        let at = |(managers, read_only): &(&[&Demo], bool)| {
            (managers.iter().map(endpoint).collect(), *read_only)
        };
        Self::open_at(clusters.iter().map(at).collect())
    }

    /// Opens endpoints that may belong to different Swarms, as with repeated `-H` flags.
    pub fn together(endpoints: Vec<Endpoint>) -> Self {
        let spares = endpoints.len() - 1;
        let mut all = vec![(endpoints, false)];
        all.resize(1 + spares, (Vec::new(), false));
        Self::open_all(all, true, Budget::default())
    }

    /// Like [`Self::open`], but takes the managers as endpoints.
    pub fn open_at(clusters: Vec<(Vec<Endpoint>, bool)>) -> Self {
        Self::open_all(clusters, false, Budget::default())
    }

    /// Opens one manager with an unlimited request budget, so that slow responses on a busy machine
    /// don't delay later requests.
    pub fn unsparing(endpoint: Endpoint) -> Self {
        Self::open_all(vec![(vec![endpoint], true)], false, Budget::new(1.0, false))
    }

    fn open_all(clusters: Vec<(Vec<Endpoint>, bool)>, mixed: bool, budget: Budget) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut sessions = Vec::new();
        let mut open_clusters = Vec::new();
        for (no, (endpoints, read_only)) in clusters.into_iter().enumerate() {
            let grant = permit(ClusterNo(no), read_only, false);
            open_clusters.push(OpenCluster {
                endpoint: endpoints.first().map(ToString::to_string).unwrap_or_default(),
                spare: endpoints.is_empty(),
                grant: grant.clone(),
                ..OpenCluster::default()
            });
            sessions.push(SessionConfig {
                budget,
                nodes: NodeSettings::default(),
                managers: endpoints.into_iter().map(Connector::new).collect(),
                mixed,
                shell: None,
                grant,
                history: History {
                    timeline: None,
                    audit: dir.path().join("audit.jsonl"),
                    versions: Versions::default(),
                },
                who: "tester".into(),
            });
        }
        let sessions = Sessions::start(sessions, Vec::new());
        let opening = Opening { who: "tester".into(), ..Opening::default() };
        let app = App::new(opening, open_clusters, now());
        Self {
            app,
            sessions,
            screen: Terminal::new(TestBackend::new(120, 40)).unwrap(),
            dir,
            ahead: 0,
            carried_out: 0,
            to_read: 0,
        }
    }

    fn now(&self) -> Timestamp {
        now().shifted(self.ahead)
    }

    async fn do_all(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Session(no, command) = effect {
                self.carried_out += usize::from(matches!(command, Command::CarryOut(_)));
                self.to_read += usize::from(matches!(command, Command::Documents(..)));
                self.sessions.send(no, command);
            }
        }
    }

    pub async fn key(&mut self, code: KeyCode, modifiers: KeyModifiers) {
        let effects = self.app.update(Msg::Key(KeyEvent::new(code, modifiers)), self.now());
        self.do_all(effects).await;
    }

    pub async fn keys(&mut self, keys: &str) {
        for c in keys.chars() {
            let code = if c == '\r' { KeyCode::Enter } else { KeyCode::Char(c) };
            self.key(code, KeyModifiers::NONE).await;
        }
    }

    /// Runs a palette command. The line is pasted, because typing it would rerun the search for
    /// each character.
    pub async fn command(&mut self, line: &str) {
        self.keys(":").await;
        let effects = self.app.update(Msg::Paste(line.to_owned()), self.now());
        self.do_all(effects).await;
        self.keys("\r").await;
    }

    /// Confirms the plan on the screen, after advancing the clock as if the user had read it.
    pub async fn confirm(&mut self) {
        self.app.drawn(self.now());
        self.ahead += 400_000_000;
        self.keys("y").await;
    }

    async fn hear(&mut self, told: SessionEvent) {
        let read = matches!(told, SessionEvent::Cluster(_, Event::Documents(..)));
        self.to_read -= usize::from(read);
        let effects = self.app.update(Msg::Session(told), self.now());
        self.do_all(effects).await;
    }

    /// Processes session events until every pending plan has received its documents.
    pub async fn planned(&mut self) {
        while self.to_read > 0 {
            let told = tokio::time::timeout(LATER, self.sessions.told.recv()).await;
            self.hear(told.unwrap().unwrap()).await;
        }
    }

    /// Processes session events for the given duration.
    pub async fn listen(&mut self, time: Duration) {
        let end = tokio::time::Instant::now() + time;
        while let Ok(Some(told)) = tokio::time::timeout_at(end, self.sessions.told.recv()).await {
            self.hear(told).await;
        }
        let effects = self.app.update(Msg::Tick, self.now());
        self.do_all(effects).await;
    }

    pub fn resize(&mut self, cols: u16, rows: u16) {
        self.screen = Terminal::new(TestBackend::new(cols, rows)).unwrap();
    }

    pub fn text(&mut self) -> String {
        // Read the frame buffer directly, because flushing it to a backend is slower than drawing.
        self.screen.current_buffer_mut().reset();
        draw(&self.app, &mut self.screen.get_frame());
        self.app.drawn(self.now());
        let buffer = self.screen.current_buffer_mut();
        let width = buffer.area.width as usize;
        let mut text = String::new();
        for line in buffer.content.chunks(width) {
            line.iter().for_each(|cell| text.push_str(cell.symbol()));
            text.push('\n');
        }
        text
    }

    pub async fn until(&mut self, what: &str) {
        let begun = Instant::now();
        while !self.text().contains(what) {
            assert!(begun.elapsed() < LATER, "timed out waiting for: {what}\n{}", self.text());
            // Redraw less often the longer the wait lasts.
            let pause =
                (begun.elapsed() / 10).clamp(Duration::from_millis(50), Duration::from_millis(300));
            self.listen(pause).await;
        }
    }
}
