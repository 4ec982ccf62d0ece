//! The wall: a read-only dashboard for an unattended display. Its pages rotate automatically.

mod alarm;
pub(in crate::ui) mod draw;
pub(in crate::ui) mod failures;
pub(in crate::ui) mod figures;
pub(in crate::ui) mod findings;
pub(in crate::ui) mod lists;
pub(in crate::ui) mod settings;

pub use settings::WallSettings;

use ratatui::{Frame, layout::Rect};

use crate::{
    cluster::{Subject, Timestamp},
    grant::ClusterNo,
    ui::{
        app::{Effect, cluster::Cluster, link::LinkState},
        input::actions::{Act, KeyContext},
        screen::{Cx, Handled, Screen, wall::alarm::Alarms},
        table::rows::Rows,
    },
};

/// The number of page intervals for which a new critical finding stays on screen.
const STAYS: i32 = 3;
/// The number of seconds between the small position shifts that prevent screen burn-in.
const SHIFT: u64 = 120;

/// A page of the wall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ui) enum WallPage {
    /// A summary of every cluster.
    Clusters,
    /// The connection error of a disconnected cluster.
    Lost(ClusterNo),
    /// Node, service, task, and problem counts.
    Figures(ClusterNo),
    Problems(ClusterNo),
    Services(ClusterNo),
    Nodes(ClusterNo),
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
    pub held: bool,
    /// Whether the wall has just been opened, in which case existing findings don't trigger alerts.
    is_opening: bool,
    turned: Option<Timestamp>,
    /// The heartbeat indicator. It toggles when data arrives, so it stops when the data does.
    pub beat: bool,
    heard: Option<Timestamp>,
    alarms: Alarms,
}

impl Default for Wall {
    fn default() -> Self {
        Self {
            settings: WallSettings::default(),
            page: WallPage::Clusters,
            pages: Vec::new(),
            held: false,
            is_opening: false,
            turned: None,
            beat: false,
            heard: None,
            alarms: Alarms::default(),
        }
    }
}

impl Wall {
    /// Returns the current burn-in offset as columns and rows from the top left corner.
    pub fn shift(&self, now: Timestamp) -> (u16, u16) {
        let step = (now.nanos().max(0) as u64 / 1_000_000_000 / SHIFT) % 6;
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
            if matches!(cluster.link.state, LinkState::Lost { .. })
                || cluster.link.last_heard.is_none()
            {
                pages.push(WallPage::Lost(no));
                continue;
            }
            pages.extend([WallPage::Figures(no), WallPage::Problems(no), WallPage::Services(no)]);
            pages.extend([WallPage::Nodes(no), WallPage::Failures(no)]);
        }
        pages
    }

    fn to(&mut self, page: Option<WallPage>, now: Timestamp) {
        if let Some(page) = page {
            self.page = page;
            self.turned = Some(now);
        }
    }

    /// Moves forward or backward by `by` pages, wrapping around.
    fn step(&mut self, by: isize, now: Timestamp) {
        let at = self.pages.iter().position(|page| *page == self.page).unwrap_or(0);
        let next = (at as isize + by).rem_euclid(self.pages.len().max(1) as isize) as usize;
        self.to(self.pages.get(next).copied(), now);
    }

    /// Switches to the page of a new critical finding, unless the rotation is paused.
    fn look<'b>(&mut self, clusters: impl Iterator<Item = &'b Cluster>, now: Timestamp) {
        let fresh = self.alarms.look(clusters, now);
        if let Some(page) = fresh.filter(|_| !self.held) {
            let stays = i64::try_from((self.settings.turn * (STAYS as u32 - 1)).as_nanos());
            self.to(Some(page), now.shifted(stays.unwrap_or(0)));
        }
    }
}

impl Screen for Wall {
    fn context(&self) -> KeyContext {
        KeyContext::Wall
    }

    fn refresh(&mut self, cx: Cx<'_>) {
        self.pages = Self::pages(cx.open());
        if std::mem::take(&mut self.is_opening) {
            // Findings that already exist must not ring the bell or run the hook.
            self.look(cx.open(), cx.cluster.now);
            self.alarms.dismiss();
        }
    }

    fn tick(&mut self, cx: Cx<'_>) -> Vec<Effect> {
        let now = cx.cluster.now;
        let heard = cx.open().filter_map(|b| b.link.last_heard).max();
        if heard != self.heard {
            self.heard = heard;
            self.beat = !self.beat;
        }
        self.look(cx.open(), now);
        let at = self.pages.iter().position(|page| *page == self.page);
        let turn = i64::try_from(self.settings.turn.as_nanos()).unwrap_or(i64::MAX);
        let shown = self.turned.get_or_insert(now).until(now);
        match at {
            // The current page no longer exists, for example because its cluster disconnected.
            None => self.to(self.pages.first().copied(), now),
            Some(_) if !self.held && shown >= turn => self.step(1, now),
            Some(_) => {}
        }
        self.alarms.tell(&self.settings, now)
    }

    fn is_whole(&self) -> bool {
        true
    }

    fn draws_news(&self) -> bool {
        false
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        draw::draw(self, cx, frame, area);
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
    fn act(&mut self, act: Act, cluster: &mut Cluster) -> Handled {
        match act {
            Act::Pause | Act::Mark => self.held = !self.held,
            Act::NextPane | Act::Down | Act::PageDown | Act::NextCluster => {
                self.step(1, cluster.now)
            }
            Act::PreviousPane | Act::Up | Act::PageUp | Act::PreviousCluster => {
                self.step(-1, cluster.now);
            }
            _ => return Handled::No,
        }
        Handled::Yes
    }

    fn opened(&mut self, _: bool, _: &Cluster) {
        self.is_opening = true;
    }
}
