//! The wall: a read-only dashboard for an unattended display. Its pages rotate automatically.

mod alarm;
pub(in crate::ui) mod draw;
pub(in crate::ui) mod failures;
pub(in crate::ui) mod findings;
pub(in crate::ui) mod lists;
mod map;
pub(in crate::ui) mod metrics;
pub(in crate::ui) mod settings;
mod tiles;
mod usage;

pub use settings::WallSettings;

use ratatui::{Frame, layout::Rect};

use crate::{
    cluster::{MAX_SAMPLED_NODES, Subject, Timestamp},
    grant::ClusterNo,
    ui::{
        app::{Effect, cluster::Cluster},
        input::actions::{ActionKind, KeyContext},
        screen::{Cx, Handled, Screen, wall::alarm::Alarms},
        table::rows::Rows,
    },
    watcher::ConnectionState,
};

/// The number of page intervals for which a new critical finding stays on screen.
const CRITICAL_PAGE_INTERVALS: i32 = 3;
/// The number of seconds between the small position shifts that prevent screen burn-in.
const SHIFT_INTERVAL_SECS: u64 = 120;

/// A page of the wall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ui) enum WallPage {
    /// A summary of every cluster.
    Clusters,
    /// The connection error of a disconnected cluster.
    Disconnected(ClusterNo),
    /// Node, service, task, and problem counts.
    Metrics(ClusterNo),
    Problems(ClusterNo),
    Services(ClusterNo),
    Nodes(ClusterNo),
    /// The tasks on each node.
    Map(ClusterNo),
    /// The services that use the most memory and CPU.
    Usage(ClusterNo),
    /// Task failures in the last hour.
    Failures(ClusterNo),
}

/// The state of the wall.
#[derive(Debug)]
pub(in crate::ui) struct Wall {
    pub settings: WallSettings,
    pub page: WallPage,
    /// The available pages as of the last refresh.
    pages: Vec<WallPage>,
    /// Whether the user has paused the page rotation.
    pub is_paused: bool,
    /// Whether the wall has just been opened, in which case existing findings don't trigger alerts.
    is_opening: bool,
    page_shown_at: Option<Timestamp>,
    /// The heartbeat indicator. It toggles when data arrives, so it stops when the data does.
    pub heartbeat: bool,
    last_seen: Option<Timestamp>,
    alarms: Alarms,
}

impl Default for Wall {
    fn default() -> Self {
        Self {
            settings: WallSettings::default(),
            page: WallPage::Clusters,
            pages: Vec::new(),
            is_paused: false,
            is_opening: false,
            page_shown_at: None,
            heartbeat: false,
            last_seen: None,
            alarms: Alarms::default(),
        }
    }
}

impl Wall {
    /// Returns the current burn-in offset as columns and rows from the top left corner.
    pub fn burn_in_offset(&self, now: Timestamp) -> (u16, u16) {
        let step = (now.nanos().max(0) as u64 / 1_000_000_000 / SHIFT_INTERVAL_SECS) % 6;
        [(0, 0), (1, 0), (2, 0), (2, 1), (1, 1), (0, 1)][step as usize]
    }

    /// Returns the available pages in rotation order.
    pub fn pages<'b>(clusters: impl Iterator<Item = &'b Cluster> + Clone) -> Vec<WallPage> {
        let mut pages = Vec::new();
        if clusters.clone().count() > 1 {
            pages.push(WallPage::Clusters);
        }
        for cluster in clusters {
            let no = cluster.no;
            if matches!(cluster.connection().state, ConnectionState::Lost { .. })
                || cluster.connection().last_update.is_none()
            {
                pages.push(WallPage::Disconnected(no));
                continue;
            }
            pages.extend([WallPage::Metrics(no), WallPage::Problems(no), WallPage::Services(no)]);
            pages.extend([WallPage::Nodes(no), WallPage::Failures(no), WallPage::Usage(no)]);
            pages.push(WallPage::Map(no));
        }
        pages
    }

    fn show_page(&mut self, page: Option<WallPage>, now: Timestamp) {
        if let Some(page) = page {
            self.page = page;
            self.page_shown_at = Some(now);
        }
    }

    /// Moves forward or backward by `delta` pages, wrapping around.
    fn step(&mut self, delta: isize, now: Timestamp) {
        let index = self.pages.iter().position(|page| *page == self.page).unwrap_or(0);
        let next = (index as isize + delta).rem_euclid(self.pages.len().max(1) as isize) as usize;
        self.show_page(self.pages.get(next).copied(), now);
    }

    /// Switches to the page of a new critical finding, unless the rotation is paused.
    fn check_alarms<'b>(&mut self, clusters: impl Iterator<Item = &'b Cluster>, now: Timestamp) {
        let alert_page = self.alarms.update(clusters, now);
        if let Some(page) = alert_page.filter(|_| !self.is_paused) {
            let extra_nanos = i64::try_from(
                (self.settings.page_interval * (CRITICAL_PAGE_INTERVALS as u32 - 1)).as_nanos(),
            );
            self.show_page(Some(page), now.add_nanos(extra_nanos.unwrap_or(0)));
        }
    }
}

impl Screen for Wall {
    fn context(&self) -> KeyContext {
        KeyContext::Wall
    }

    fn refresh(&mut self, cx: Cx<'_>) {
        self.pages = Self::pages(cx.open_clusters());
        if std::mem::take(&mut self.is_opening) {
            // Findings that already exist must not ring the bell or run the hook.
            self.check_alarms(cx.open_clusters(), cx.cluster.now());
            self.alarms.dismiss();
        }
    }

    fn tick(&mut self, cx: Cx<'_>) -> Vec<Effect> {
        let now = cx.cluster.now();
        let last_seen = cx.open_clusters().filter_map(|b| b.connection().last_update).max();
        if last_seen != self.last_seen {
            self.last_seen = last_seen;
            self.heartbeat = !self.heartbeat;
        }
        self.check_alarms(cx.open_clusters(), now);
        let index = self.pages.iter().position(|page| *page == self.page);
        let interval = i64::try_from(self.settings.page_interval.as_nanos()).unwrap_or(i64::MAX);
        let elapsed = self.page_shown_at.get_or_insert(now).nanos_until(now);
        match index {
            // The current page no longer exists, for example because its cluster disconnected.
            None => self.show_page(self.pages.first().copied(), now),
            Some(_) if !self.is_paused && elapsed >= interval => self.step(1, now),
            Some(_) => {}
        }
        self.alarms.fire_alerts(&self.settings, now)
    }

    fn is_fullscreen(&self) -> bool {
        true
    }

    fn redraws_on_update(&self) -> bool {
        false
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        draw::draw(self, cx, frame, area);
    }

    fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        let has_meters = self.page == WallPage::Map(cx.cluster.no)
            && cx.cluster.model.store().nodes().len() <= MAX_SAMPLED_NODES;
        let is_shown = has_meters || self.page == WallPage::Usage(cx.cluster.no);
        let services = cx.cluster.model.store().services().filter(|_| is_shown);
        services.map(|service| Subject::Service(service.id.clone())).collect()
    }

    fn rows(&self) -> Option<&dyn Rows> {
        None
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        None
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        None
    }

    /// Handles paging and pausing. No key on the wall modifies the cluster.
    fn handle_action(&mut self, act: ActionKind, cluster: &mut Cluster) -> Handled {
        match act {
            ActionKind::Pause | ActionKind::Mark => self.is_paused = !self.is_paused,
            ActionKind::NextPane
            | ActionKind::Down
            | ActionKind::PageDown
            | ActionKind::NextCluster => self.step(1, cluster.now()),
            ActionKind::PreviousPane
            | ActionKind::Up
            | ActionKind::PageUp
            | ActionKind::PreviousCluster => {
                self.step(-1, cluster.now());
            }
            _ => return Handled::No,
        }
        Handled::Yes
    }

    fn on_open(&mut self, _: bool, _: &Cluster) {
        self.is_opening = true;
    }
}
