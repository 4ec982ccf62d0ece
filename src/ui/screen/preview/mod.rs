//! The preview, which shows the selected objects below their list.
//!
//! Only the navigation keys can go to the preview, so all other keys of the list keep working. It
//! appears unasked, and therefore masks credentials and limits what it reads.

pub(crate) mod config;
mod disk;
mod draw;
mod layout;
mod log;
mod neighbors;
mod rollout;

use std::{cell::Cell, time::Duration};

use ratatui::layout::Rect;
use skep_action::plan::ServiceHistory;
use skep_base::sort::SharedSort;
use skep_cluster::{
    NodeId, Service, Subject, Timestamp, logs::SourceError, spec::SpecVersion,
    usage::USAGE_HISTORY_LEN,
};
use skep_session::{Event, Reply, Session};
use skep_triage::{
    facts::sites::SiteTraffic,
    release::{has_recent_rollout, has_versions_to_compare},
};

use crate::{
    pane::{scroll::Scroll, search::PageSearch},
    screen::{
        describe::summary,
        errors::Errors,
        preview::{
            config::PreviewedConfig,
            disk::DiskTab,
            log::PreviewLog,
            rollout::{FIGURES_PERIOD, Rollout},
        },
        screen_state::services_in,
        sibling_tabs::TabTarget,
        usage::charts,
    },
    state::cluster::Cluster,
    table::rows::Navigable,
};

/// How long the cursor must rest before anything is read. A held key repeats faster than this.
const SETTLE_TIME: Duration = Duration::from_millis(120);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tab {
    #[default]
    Logs,
    Errors,
    Charts,
    Settings,
    Changes,
    /// The only tab of an object that has no log.
    Summary,
    /// The tasks and other containers of a node.
    Tasks,
    Disk,
}

impl Tab {
    pub fn name(self) -> &'static str {
        match self {
            Self::Logs => "Logs",
            Self::Errors => "Errors",
            Self::Charts => "Charts",
            Self::Settings => "Settings",
            Self::Changes => "Changes",
            Self::Summary => "Summary",
            Self::Tasks => "Tasks",
            Self::Disk => "Disk",
        }
    }
}

/// The state of the preview.
#[derive(Default)]
pub(crate) struct Preview {
    pub is_hidden: bool,
    /// Whether the preview covers its list.
    pub is_zoomed: bool,
    /// Whether the user has moved the focus from the list to the preview below it.
    pub is_focused: bool,
    /// The tab for services.
    pub service_tab: Tab,
    /// The tab for nodes, once the user has chosen one. Other objects have no tabs.
    pub node_tab: Option<Tab>,
    /// The object under the cursor, or the marked objects.
    subjects: Vec<Subject>,
    /// When the subject or the tab will have been shown for long enough to read its data.
    pub settles_at: Option<Timestamp>,
    /// Whether the last frame had no room for the preview.
    pub lacks_room: Cell<bool>,
    /// Whether reading has stopped, because the user is away or has paused the display.
    is_paused: bool,
    /// The area of the preview in the last frame.
    pub area: Cell<Rect>,
    scroll: Scroll,
    /// The search in a tab with text.
    pub search: PageSearch,
    log: Option<PreviewLog>,
    rollout: Option<Rollout>,
    config: Option<PreviewedConfig>,
    disk: Option<DiskTab>,
    errors: Errors,
    /// The requests of the service, while something shows them.
    pub traffic: Option<SiteTraffic>,
    /// Whether the last frame had the object's charts in a pane of their own.
    pub has_charts_pane: Cell<bool>,
    /// The service's stored specs, newest first.
    specs: Vec<SpecVersion>,
    specs_reply: Reply<Result<Box<ServiceHistory>, String>>,
    /// The version of the service when `specs` were last requested.
    specs_version: Option<u64>,
}

impl Preview {
    /// Returns the tabs of the previewed object.
    pub fn tabs(&self) -> &'static [TabTarget] {
        match self.subjects[..] {
            [Subject::Service(_)] => &TabTarget::OF_SERVICE,
            [Subject::Node(_)] => &TabTarget::OF_NODE,
            _ => &[],
        }
    }

    pub fn has_tabs(&self) -> bool {
        !self.tabs().is_empty()
    }

    pub fn contains(&self, x: u16, y: u16) -> bool {
        self.has_subject() && self.area.get().contains((x, y).into())
    }

    pub fn tab(&self) -> Tab {
        match &self.subjects[..] {
            [Subject::Service(_)] => self.service_tab,
            [Subject::Node(_)] => self.node_tab.unwrap_or(Tab::Tasks),
            [subject, ..] if summary::exists_for(subject) => Tab::Summary,
            _ => Tab::Logs,
        }
    }

    /// Returns true if the navigation keys scroll the preview instead of its list.
    pub fn has_focus(&self) -> bool {
        self.is_focused || self.is_zoomed
    }

    pub fn select_tab(&mut self, tab: Tab, now: Timestamp) {
        let is_for_node = if tab == Tab::Charts {
            self.node().is_some()
        } else {
            matches!(tab, Tab::Tasks | Tab::Disk)
        };
        if is_for_node {
            self.node_tab = Some(tab);
        } else {
            self.service_tab = tab;
        }
        self.reset_position();
        self.settles_at = Some(now.saturating_add(SETTLE_TIME));
    }

    fn node(&self) -> Option<&NodeId> {
        let [Subject::Node(id)] = &self.subjects[..] else { return None };
        Some(id)
    }

    /// Returns the node whose Disk tab is on screen.
    pub fn disk_node(&self) -> Option<&NodeId> {
        if self.tab() == Tab::Disk && !self.lacks_room.get() { self.node() } else { None }
    }

    /// Measures the node of the Disk tab again. Returns false if that tab is not open.
    pub fn measure_disk(&mut self, cluster: &mut Cluster) -> bool {
        self.disk.as_mut().map(|disk| disk.measure(cluster)).is_some()
    }

    /// Cancels the Disk tab's measurement. Returns false if none is in progress.
    pub fn cancel_measurement(&mut self, cluster: &mut Cluster) -> bool {
        self.disk.as_mut().is_some_and(|disk| disk.cancel(cluster))
    }

    /// Returns the widget that the wheel scrolls, as do the keys while the preview has the focus.
    pub fn navigable_mut(&mut self) -> &mut dyn Navigable {
        match (self.tab(), &mut self.log) {
            (Tab::Logs, Some(log)) => &mut log.pane,
            _ => &mut self.scroll,
        }
    }

    /// Returns the focus to the list, and the preview to its initial position.
    pub fn unfocus(&mut self) {
        self.is_zoomed = false;
        self.is_focused = false;
        self.reset_position();
    }

    fn reset_position(&mut self) {
        self.scroll = Scroll::default();
        self.search = PageSearch::default();
        self.log.iter_mut().for_each(|log| log.pane.follow());
    }

    /// Returns true if a log can't be followed, because other streams take all SSH sessions.
    pub fn lacks_sessions(&self) -> bool {
        self.log
            .iter()
            .flat_map(|log| log.pane.followed.errors())
            .any(|(_, error)| matches!(error, SourceError::SessionLimit(_)))
    }

    /// Returns true while the preview compares the versions of a rollout.
    pub fn shows_rollout(&self) -> bool {
        self.rollout.is_some()
    }

    /// Returns true if the access logs should be read as often as for the Sites view.
    pub fn needs_fresh_traffic(&self) -> bool {
        !self.is_paused
            && (self.shows_rollout() || self.tab() == Tab::Charts && self.node().is_none())
    }

    /// Returns the object whose usage the preview shows.
    pub fn sampled_subject(&self) -> Option<Subject> {
        let is_charted = (matches!(self.tab(), Tab::Charts | Tab::Tasks)
            || self.has_charts_pane.get())
            && self.settles_at.is_none()
            && !self.is_paused;
        self.subjects.first().filter(|_| is_charted).cloned()
    }

    fn service<'c>(&self, cluster: &'c Cluster) -> Option<&'c Service> {
        let [Subject::Service(id)] = &self.subjects[..] else { return None };
        cluster.model.store().service(id)
    }

    /// Follows the selection to `subjects`, and has the session read what the current tab needs.
    pub fn update(&mut self, mut subjects: Vec<Subject>, cluster: &mut Cluster) {
        // Marked rows change their order when one of them gets a problem.
        subjects.shared_sort_by_cached_key(|subject| cluster.model.name_of(subject));
        if subjects != self.subjects {
            self.switch_to(subjects, cluster);
        }
        self.settles_at.take_if(|at| *at <= cluster.now());
        let is_rolling_out = || {
            services_in(&self.subjects, cluster.model.live())
                .iter()
                .filter_map(|id| cluster.model.live().service(id))
                .any(|service| has_recent_rollout(service, cluster.model.now))
        };
        self.is_paused = cluster.model.is_paused()
            || cluster.sampling.is_idle(cluster.now()) && !is_rolling_out();
        let may_read = self.has_subject() && !self.is_paused && !self.lacks_room.get();
        let may_start = may_read && self.settles_at.is_none();

        self.errors.update_requests(cluster, may_start && self.tab() == Tab::Errors);
        if may_start && self.tab() == Tab::Logs && self.log.is_none() {
            self.log = Some(PreviewLog::new(&self.subjects, cluster));
        }
        let follows_log = may_read && self.tab() == Tab::Logs;
        if let Some(log) = &mut self.log {
            log.update(follows_log, cluster);
        }
        if may_start {
            self.update_service(cluster);
            self.update_node(cluster);
        }
        if self.disk_node().is_none() {
            self.close_disk_tab(cluster);
        }
        if let [Subject::Config(id)] = &self.subjects[..]
            && may_start
            && cluster.is_live()
        {
            self.config.get_or_insert_with(|| PreviewedConfig::read(id, cluster));
        }
    }

    fn switch_to(&mut self, subjects: Vec<Subject>, cluster: &mut Cluster) {
        if let Some(mut log) = self.log.take() {
            log.update(false, cluster);
        }
        self.rollout = None;
        self.close_disk_tab(cluster);
        // Keys must not act on another object that has slipped under the hidden cursor.
        let subject = subjects.first();
        let is_same_list = subject.map(Subject::kind) == self.subjects.first().map(Subject::kind);
        self.is_zoomed &= subject.is_some() && !is_same_list;
        self.is_focused = false;
        self.reset_position();
        self.errors.set_scope(Vec::from_iter(subject.and_then(Subject::service).cloned()));
        self.config = None;
        self.traffic = None;
        self.specs = Vec::new();
        self.specs_reply = Reply::default();
        self.specs_version = None;
        self.settles_at = subject.is_some().then(|| cluster.now().saturating_add(SETTLE_TIME));
        self.subjects = subjects;
    }

    /// Updates the data that only a node has.
    fn update_node(&mut self, cluster: &mut Cluster) {
        let Some(node) = self.node().cloned() else { return };
        let is_connected =
            cluster.model.node_status(&node).is_some_and(|status| status.access.is_connected());
        if self.tab() == Tab::Disk {
            self.disk.get_or_insert_with(|| DiskTab::open(&node, cluster)).update(cluster);
        } else if self.tab() == Tab::Tasks && is_connected {
            cluster.sample_other_containers(node);
        }
    }

    fn close_disk_tab(&mut self, cluster: &mut Cluster) {
        if let Some(mut disk) = self.disk.take() {
            disk.cancel(cluster);
        }
    }

    /// Updates the data that only a service has.
    fn update_service(&mut self, cluster: &mut Cluster) {
        let Some(service) = self.service(cluster) else { return };
        let id = service.id.clone();
        let version = service.version;
        let is_compared = has_versions_to_compare(service, cluster.model.now);
        let store = cluster.model.store();
        let needs_traffic = is_compared || self.tab() == Tab::Charts || self.has_charts_pane.get();
        if needs_traffic && self.traffic.as_ref().is_none_or(|traffic| !traffic.is_latest(store)) {
            let periods = [FIGURES_PERIOD, charts::PERIOD];
            self.traffic = SiteTraffic::of_service(store, &id, periods, USAGE_HISTORY_LEN);
        }
        self.rollout.take_if(|rollout| !is_compared || !rollout.comparison.leads_to(service));
        if is_compared && self.rollout.is_none() {
            self.rollout = Rollout::new(&id, cluster);
        }
        let log =
            self.log.as_mut().filter(|_| self.service_tab == Tab::Logs).map(|log| &mut log.pane);
        match &mut self.rollout {
            Some(rollout) => rollout.update(log, self.traffic.as_ref(), cluster),
            None => log
                .into_iter()
                .flat_map(|log| log.writers.values_mut())
                .for_each(|writer| writer.version = None),
        }
        if self.tab() == Tab::Changes && self.specs_version != Some(version) && cluster.is_live() {
            self.specs_version = Some(version);
            self.specs_reply = cluster.call(Session::versions, id);
        }
    }

    /// Takes the results of the preview's calls.
    pub fn receive(&mut self, cluster: &mut Cluster) {
        let now = cluster.manager_now();
        self.errors.receive(now);
        self.rollout.iter_mut().for_each(|rollout| rollout.receive(now));
        self.config.iter_mut().for_each(PreviewedConfig::receive);
        self.disk.iter_mut().for_each(|disk| disk.receive(cluster));
        if let Some(history) = self.specs_reply.take() {
            self.specs = history.map(|history| history.versions).unwrap_or_default();
        }
    }

    /// Applies `event` if it belongs to the log of the preview. Returns any other event.
    pub fn handle_event(&mut self, event: Event, now: Timestamp) -> Option<Event> {
        let is_for_log = |token| self.log.as_ref().is_some_and(|log| log.pane.token == token);
        match event {
            Event::Lines(token, task, frames) if is_for_log(token) => {
                self.log.as_mut()?.push(&task, frames)
            }
            Event::LogGap(token, task, from, to) if is_for_log(token) => {
                let log = self.log.as_mut()?;
                log.pane.push_gap(&task, from, to);
                log.skipped_at = Some(now);
            }
            Event::LogPause(token, pause) if is_for_log(token) => {
                let log = self.log.as_mut()?;
                log.paused_until = log.paused_until.max(Some(now.saturating_add(pause)));
            }
            Event::LogError(token, task, reason) if is_for_log(token) => {
                self.log.as_mut()?.pane.followed.set_error(task, reason)
            }
            other => return Some(other),
        }
        None
    }
}
