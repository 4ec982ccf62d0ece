//! A test harness that runs skep's UI on a real session, without a terminal.

use std::time::{Duration, Instant};

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::{Terminal, backend::TestBackend};
use skep::{
    cluster::{Timestamp, grant::ClusterNo},
    commands::{cleanup_grant, write_grant},
    demo::Demo,
    engine::connect::{Connector, Endpoint, NodeSettings},
    session::{
        Budget, Command, ConnectionStatus, Event, Responder, Session, SessionConfig, SessionEvent,
        Sessions,
    },
    state::{History, SpecHistory},
    triage::{SiteRequests, Thresholds},
    ui::{App, Effect, Msg, OpenCluster, StartupOptions, draw},
};

use super::driver::call_of;

/// A timeout that is long enough for the slowest machine.
const LONG_TIMEOUT: Duration = Duration::from_secs(90);

/// The UI, connected to a real session and drawn to an in-memory buffer.
pub struct HeadlessUi {
    pub app: App,
    sessions: Sessions,
    screen: Terminal<TestBackend>,
    pub dir: tempfile::TempDir,
    /// How far the UI's clock has been advanced, in nanoseconds.
    clock_offset: i64,
    /// The number of plans that the UI has submitted to be applied.
    pub applied_plans: usize,
    /// The reads that plans are built from. Each returns true while the UI waits for it.
    plan_reads: Vec<IsAwaited>,
    /// The delay that the session announced after each lost connection.
    pub retry_delays: Vec<Duration>,
}

type IsAwaited = Box<dyn Fn() -> bool + Send + Sync>;

fn is_awaited<T: Send + 'static>(responder: Responder<T>) -> IsAwaited {
    Box::new(move || !responder.is_canceled())
}

fn plan_read(effect: &Effect) -> Option<IsAwaited> {
    if let Effect::Session(_, Command::Refresh(_, responder)) = effect {
        return Some(is_awaited(responder.clone()));
    }
    let documents = call_of(effect, Session::documents).map(|(call, _)| is_awaited(call));
    let image = call_of(effect, Session::resolve_image).map(|(call, _)| is_awaited(call));
    documents.or(image)
}

pub fn now() -> Timestamp {
    jiff::Timestamp::now().into()
}

impl HeadlessUi {
    pub fn start(demo: &Demo, read_only: bool) -> Self {
        Self::open(&[(&[demo], read_only)])
    }

    /// Opens clusters, each given as its managers and whether it is read-only.
    pub fn open(clusters: &[(&[&Demo], bool)]) -> Self {
        let endpoint = |demo: &&Demo| Endpoint::Unix(demo.socket().to_owned());
        let to_endpoints = |(managers, read_only): &(&[&Demo], bool)| {
            (managers.iter().map(endpoint).collect(), *read_only)
        };
        Self::open_endpoints(clusters.iter().map(to_endpoints).collect())
    }

    /// Opens endpoints that may belong to different Swarms, as with repeated `-H` flags.
    pub fn open_mixed(endpoints: Vec<Endpoint>) -> Self {
        let spares = endpoints.len() - 1;
        let mut all = vec![(endpoints, false)];
        all.resize(1 + spares, (Vec::new(), false));
        Self::open_all(all, true, Budget::default(), None)
    }

    /// Like [`Self::open`], but takes the managers as endpoints.
    pub fn open_endpoints(clusters: Vec<(Vec<Endpoint>, bool)>) -> Self {
        Self::open_all(clusters, false, Budget::default(), None)
    }

    /// Opens one manager with an unlimited request budget, so that slow responses on a busy machine
    /// don't delay later requests.
    pub fn open_unthrottled(endpoint: Endpoint) -> Self {
        Self::open_all(vec![(vec![endpoint], true)], false, Budget::new(1.0, false), None)
    }

    /// Opens a Swarm whose usage is read from the Prometheus at `url`.
    pub fn open_with_prometheus(demo: &Demo, url: &str) -> Self {
        let managers = vec![Endpoint::Unix(demo.socket().to_owned())];
        Self::open_all(vec![(managers, true)], false, Budget::default(), Some(url))
    }

    fn open_all(
        clusters: Vec<(Vec<Endpoint>, bool)>,
        mixed: bool,
        budget: Budget,
        prometheus: Option<&str>,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut sessions = Vec::new();
        let mut open_clusters = Vec::new();
        for (index, (endpoints, read_only)) in clusters.into_iter().enumerate() {
            let grant = write_grant(ClusterNo(index), read_only, false);
            open_clusters.push(OpenCluster {
                endpoint: endpoints.first().map(ToString::to_string).unwrap_or_default(),
                reserved: endpoints.is_empty(),
                grant: grant.clone(),
                cleanup: cleanup_grant(ClusterNo(index), read_only, false),
                ..OpenCluster::default()
            });
            sessions.push(SessionConfig {
                credentials: Default::default(),
                tag_source: Default::default(),
                configured: Default::default(),
                uncompared: Vec::new(),
                budget,
                nodes: NodeSettings {
                    prometheus: prometheus.map(Into::into),
                    ..NodeSettings::default()
                },
                managers: endpoints.into_iter().map(Connector::new).collect(),
                allow_multiple_swarms: mixed,
                shell: None,
                grant,
                history: History {
                    timeline: None,
                    audit: dir.path().join("audit.jsonl"),
                    versions: SpecHistory::default(),
                    retention: skep::state::Retention::default(),
                },
                user: "tester".into(),
            });
        }
        let sessions = Sessions::start(sessions, Vec::new());
        let user = "tester".into();
        let working_dir = dir.path().to_owned();
        // Reading the demo's access logs would take most of each test's time, and add
        // to its requests.
        let thresholds = Thresholds { site_requests: SiteRequests::Never, ..Thresholds::default() };
        // So would the preview, which `H` shows.
        let opening = StartupOptions {
            user,
            working_dir,
            // These sessions have no shell grant, which the temporary services need.
            pre_pull: false,
            thresholds,
            hides_preview: true,
            ..StartupOptions::default()
        };
        let app = App::new(opening, open_clusters, now());
        Self {
            app,
            sessions,
            screen: Terminal::new(TestBackend::new(120, 40)).unwrap(),
            dir,
            clock_offset: 0,
            applied_plans: 0,
            plan_reads: Vec::new(),
            retry_delays: Vec::new(),
        }
    }

    /// Runs `script` on a thread of its own. Pressing keys never waits, so on a worker of the
    /// runtime it would starve the sessions and the mock engine.
    pub async fn run_on_own_thread(
        mut self,
        script: impl AsyncFnOnce(&mut Self) + Send + 'static,
    ) -> Self {
        let runtime = tokio::runtime::Handle::current();
        let thread = tokio::task::spawn_blocking(move || {
            runtime.block_on(script(&mut self));
            self
        });
        thread.await.unwrap()
    }

    fn now(&self) -> Timestamp {
        now().add_nanos(self.clock_offset)
    }

    async fn run_effects(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            self.plan_reads.extend(plan_read(&effect));
            if let Effect::Session(index, command) = effect {
                self.applied_plans += usize::from(matches!(command, Command::Apply(_)));
                self.sessions.send(index, command);
            }
        }
    }

    pub async fn send(&mut self, message: Msg) {
        let effects = self.app.update(message, self.now());
        self.run_effects(effects).await;
    }

    pub async fn key(&mut self, code: KeyCode, modifiers: KeyModifiers) {
        let effects = self.app.update(Msg::Key(KeyEvent::new(code, modifiers)), self.now());
        self.run_effects(effects).await;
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
        self.run_effects(effects).await;
        self.keys("\r").await;
    }

    /// Confirms the plan on the screen, after advancing the clock as if the user had read it.
    pub async fn confirm(&mut self) {
        self.app.mark_drawn(self.now());
        self.clock_offset += 400_000_000;
        self.keys("y").await;
        self.wait_for_plans().await;
    }

    async fn handle_event(&mut self, event: SessionEvent) {
        if let SessionEvent::Cluster(_, Event::Connection(_, status)) = &event
            && let ConnectionStatus::Lost { retry_in, .. } = status
        {
            self.retry_delays.push(*retry_in);
        }
        let effects = self.app.update(Msg::Session(event), self.now());
        self.run_effects(effects).await;
    }

    /// Processes session events until every pending plan has received everything that it reads.
    pub async fn wait_for_plans(&mut self) {
        // A page looks up the nodes too, so only the indicator shows that a plan waits for them.
        while self.plan_reads.iter().any(|is_awaited| is_awaited())
            || self.text().contains("╭ Checking")
        {
            let event = tokio::time::timeout(LONG_TIMEOUT, self.sessions.events.recv()).await;
            self.handle_event(event.unwrap().unwrap()).await;
        }
    }

    /// Processes session events for the given duration.
    pub async fn run_for(&mut self, duration: Duration) {
        let end = tokio::time::Instant::now() + duration;
        while let Ok(Some(event)) = tokio::time::timeout_at(end, self.sessions.events.recv()).await
        {
            self.handle_event(event).await;
        }
        let effects = self.app.update(Msg::Tick, self.now());
        self.run_effects(effects).await;
    }

    pub fn resize(&mut self, cols: u16, rows: u16) {
        self.screen = Terminal::new(TestBackend::new(cols, rows)).unwrap();
    }

    pub fn text(&mut self) -> String {
        // Read the frame buffer directly, because flushing it to a backend is slower than drawing.
        self.screen.current_buffer_mut().reset();
        draw(&self.app, &mut self.screen.get_frame());
        self.app.mark_drawn(self.now());
        let buffer = self.screen.current_buffer_mut();
        let width = buffer.area.width as usize;
        let mut text = String::new();
        for line in buffer.content.chunks(width) {
            line.iter().for_each(|cell| text.push_str(cell.symbol()));
            text.push('\n');
        }
        text
    }

    /// Processes session events until the screen contains `expected`.
    pub async fn wait_for(&mut self, expected: &str) {
        self.wait_until(expected, |screen| screen.contains(expected)).await;
    }

    /// Processes session events until the header shows that every list has loaded.
    pub async fn wait_until_loaded(&mut self) {
        self.wait_until("everything is loaded", |screen| {
            let header = screen.lines().next().unwrap_or_default();
            header.contains("● live")
                && header.contains("tasks ")
                && !header.replace("sites ?", "").contains(['?', '…'])
        })
        .await;
    }

    /// Processes session events until `condition` accepts the screen.
    pub async fn wait_until(&mut self, description: &str, mut condition: impl FnMut(&str) -> bool) {
        let started_at = Instant::now();
        while !condition(&self.text()) {
            assert!(
                started_at.elapsed() < LONG_TIMEOUT,
                "timed out waiting for: {description}\n{}",
                self.text()
            );
            // Redraw less often the longer the wait lasts.
            let pause = (started_at.elapsed() / 10)
                .clamp(Duration::from_millis(50), Duration::from_millis(300));
            self.run_for(pause).await;
        }
    }
}
