//! The Clusters screen. It shows one row per cluster, the managers of the selected cluster, and the
//! problems and events of all clusters.

pub(in crate::ui) mod draw;
pub(in crate::ui) mod rows;

use ratatui::{Frame, layout::Rect};

use self::rows::{
    ClusterEvent, ClusterProblem, ClusterRow, ManagerRow, cluster_row, manager_rows, newest_events,
    problem_rows,
};
use crate::{
    cluster::{Subject, Timestamp},
    grant::ClusterNo,
    triage::Severity,
    ui::{
        app::{Effect, cluster::Cluster, link::ClusterHealth},
        input::actions::{Act, KeyContext},
        screen::{Cx, Handled, Screen, Then},
        table::{Row, Table, rows::Rows},
    },
};

/// The refresh interval when there is no user input. With fifty clusters, updates never stop.
const REFRESH: std::time::Duration = std::time::Duration::from_secs(1);

/// A problem list longer than this is throttled. Otherwise, it would shift on every refresh, which
/// makes it hard to read and resends every row to the terminal.
const MANY: usize = 20;
/// How long a throttled problem list stays frozen, unless its critical problems change.
const STILL: std::time::Duration = std::time::Duration::from_secs(3);

/// Up to this many clusters fit a small terminal and keep their order. More are sorted worst first.
const FEW: usize = 6;

/// A pane of the Clusters screen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClustersPane {
    #[default]
    Clusters,
    Managers,
    Problems,
    Events,
}

impl ClustersPane {
    pub(in crate::ui) const ALL: [Self; 4] =
        [Self::Clusters, Self::Managers, Self::Problems, Self::Events];
}

/// The state of the Clusters screen.
pub(in crate::ui) struct Clusters {
    pub pane: ClustersPane,
    pub clusters: Table<ClusterRow>,
    pub managers: Table<ManagerRow>,
    pub problems: Table<ClusterProblem>,
    pub events: Table<ClusterEvent>,
    pub refreshed: Option<Timestamp>,
    /// When the problem list was last updated.
    listed: Option<Timestamp>,
}

impl Default for Clusters {
    fn default() -> Self {
        Self {
            pane: ClustersPane::default(),
            clusters: Table::default(),
            managers: Table::default(),
            problems: Table::default(),
            events: Table::newest_last(),
            refreshed: None,
            listed: None,
        }
    }
}

impl Clusters {
    /// Moves the focus by `by` panes, wrapping around.
    fn turn(&mut self, by: isize) {
        let all = ClustersPane::ALL;
        let at = all.iter().position(|p| *p == self.pane).unwrap_or(0);
        self.pane = all[(at as isize + by).rem_euclid(all.len() as isize) as usize];
    }

    /// Updates the problem list, sorted by urgency.
    fn list(&mut self, mut problems: Vec<ClusterProblem>, now: Timestamp) {
        problems.sort_by(|a, b| {
            let first = (b.severity, b.in_front).cmp(&(a.severity, a.in_front));
            first.then_with(|| a.urgency().cmp(&b.urgency()))
        });
        let critical = |rows: &[ClusterProblem]| -> Vec<_> {
            rows.iter().filter(|row| row.severity == Severity::Critical).map(Row::id).collect()
        };
        let (shown, count) = (self.problems.rows(), problems.len());
        let stands_still = count.min(shown.len()) > MANY
            && self.listed.is_some_and(|at| at.age(now) < STILL)
            && critical(shown) == critical(&problems);
        if !stands_still {
            self.listed = Some(now);
            self.problems.set(problems, count, 0, now);
        }
    }

    /// Returns the cluster, and optionally the object, that Enter opens.
    fn target(&self) -> Option<(ClusterNo, Option<Subject>)> {
        match self.pane {
            ClustersPane::Clusters | ClustersPane::Managers => {
                self.clusters.current().map(|row| (row.no, None))
            }
            ClustersPane::Problems => {
                self.problems.current().map(|row| (row.cluster, Some(row.subject.clone())))
            }
            ClustersPane::Events => {
                self.events.current().map(|row| (row.cluster, Some(row.subject.clone())))
            }
        }
    }
}

/// The key hints shown in the footer.
const FOOTER: &[(Act, &str)] = &[
    (Act::Enter, "open"),
    (Act::NextPane, "next pane"),
    (Act::Back, "back"),
    (Act::Palette, "command"),
    (Act::Help, "help"),
    (Act::Quit, "quit"),
];

impl Screen for Clusters {
    fn context(&self) -> KeyContext {
        KeyContext::Clusters
    }

    fn refresh(&mut self, cx: Cx<'_>) {
        let (clusters, now) = (cx.open(), cx.cluster.now);
        // A refresh visits every cluster, so limit background updates to one per second.
        if self.refreshed.is_some_and(|at| at.age(now) < REFRESH) {
            return;
        }
        self.refreshed = Some(now);
        let shown = cx.cluster.no;
        let mut rows: Vec<_> = clusters.clone().map(|b| cluster_row(b, b.no == shown)).collect();
        let count = rows.len();
        if count > FEW {
            // Warnings are often transient, so they don't affect the order.
            rows.sort_by_key(|row| row.health.min(ClusterHealth::Connecting));
        }
        self.clusters.set(rows, count, 0, now);
        let chosen = self.clusters.current().map(|row| row.no);
        let managers: Vec<_> =
            clusters.clone().filter(|b| Some(b.no) == chosen).flat_map(manager_rows).collect();
        let count = managers.len();
        self.managers.set(managers, count, 0, now);
        self.list(clusters.clone().flat_map(problem_rows).collect(), now);
        let events = newest_events(clusters);
        let count = events.len();
        self.events.set(events, count, 0, now);
    }

    fn tick(&mut self, cx: Cx<'_>) -> Vec<Effect> {
        self.refreshed = None;
        self.refresh(cx);
        Vec::new()
    }

    fn stale(&mut self) {
        (self.refreshed, self.listed) = (None, None);
    }

    fn draws_news(&self) -> bool {
        false
    }

    fn footer(&self) -> Option<&'static [(Act, &'static str)]> {
        Some(FOOTER)
    }

    fn follows(&self) -> bool {
        self.pane != ClustersPane::Events || self.events.missed().is_none()
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        draw::draw(self, cx.cluster, frame, area);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(match self.pane {
            ClustersPane::Clusters => &self.clusters,
            ClustersPane::Managers => &self.managers,
            ClustersPane::Problems => &self.problems,
            ClustersPane::Events => &self.events,
        })
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        // User input must take effect immediately.
        self.stale();
        Some(match self.pane {
            ClustersPane::Clusters => &mut self.clusters,
            ClustersPane::Managers => &mut self.managers,
            ClustersPane::Problems => &mut self.problems,
            ClustersPane::Events => &mut self.events,
        })
    }

    /// Always returns `None`. To act on an object, the user first opens its cluster with Enter.
    fn subject(&self, _: &Cluster) -> Option<Subject> {
        None
    }

    fn act(&mut self, act: Act, _: &mut Cluster) -> Handled {
        match act {
            Act::NextPane => self.turn(1),
            Act::PreviousPane => self.turn(-1),
            Act::Enter => {
                let Some((cluster, subject)) = self.target() else { return Handled::Yes };
                return Handled::Then(Then::Open(cluster, subject));
            }
            _ => return Handled::No,
        }
        Handled::Yes
    }

    fn offers(&self, act: Act, _: &Cluster) -> Option<bool> {
        let elsewhere = [Act::NextCluster, Act::PreviousCluster, Act::Dismiss];
        (!elsewhere.contains(&act)).then_some(true)
    }

    fn leave(&mut self) -> bool {
        false
    }

    fn can_leave(&self) -> bool {
        false
    }

    fn opened(&mut self, _: bool, _: &Cluster) {
        self.stale();
    }
}
