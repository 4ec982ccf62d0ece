//! The UI state: the open clusters, their screens and popups, and the multi-cluster screens.
//! All state changes go through [`App::update`].

pub(crate) mod cluster;
pub(crate) mod containers;
pub(crate) mod copying;
mod demo_history;
pub(crate) mod draw;
mod investigations;
pub(crate) mod message;
pub(crate) mod model;
mod plugins;
pub(crate) mod popups;
pub(crate) mod sampling;
pub(crate) mod session_events;
pub(crate) mod settings;
mod sockets;
pub(crate) mod startup_options;
pub(crate) mod storage;
mod subscriptions;
pub(crate) mod toast;
mod traffic;
pub(crate) mod trend;
pub(crate) mod workspace;

use std::{path::PathBuf, sync::Arc};

use skep_cluster::{EntryLevel, Timestamp, grant::ClusterNo};
use skep_session::{Command, SessionEvent, observer::ClusterHealth};
use skep_triage::{Severity, SiteRequests, evidence::BackgroundReads};

use crate::{
    app::{
        cluster::Cluster,
        draw::{body_area, is_tiny, tabs_area},
        settings::{Input, OtherClusterAlert, Request, Settings},
        workspace::{Layers, Workspace},
    },
    input::mouse::MouseState,
    popup::Popup,
    screen::{
        Cx, Screen,
        kinds::{MultiClusterView, View},
        registry::MultiClusterScreens,
        screen_state::ScreenState,
        usage::columns::SparklineScales,
    },
    terminal::{
        performance::Performance,
        user_files::{Failed, FileEvent},
    },
};

pub use crate::app::{
    message::{Effect, Msg},
    startup_options::{Appearance, AvailableCluster, OpenCluster, StartupOptions},
};

/// The complete state of the UI.
pub struct App {
    /// Indexed by cluster number. Clusters that are unopened or were merged keep their slots.
    pub(crate) clusters: Vec<Cluster>,
    /// The screens and popups of each cluster, indexed like `clusters`.
    pub(crate) layers: Vec<Layers>,
    /// Index of the selected cluster.
    pub(crate) current: usize,
    /// The screens that span all clusters.
    pub(crate) multi_cluster: MultiClusterScreens,
    pub(crate) mouse: MouseState,
    pub(crate) now: Timestamp,
    /// True if the screen needs to be redrawn.
    pub(crate) dirty: bool,
    /// Marker file to create when help is first opened. The footer shows a hint until then.
    help_marker: Option<PathBuf>,
}

impl App {
    /// Creates the UI in its initial state, before any session events have arrived.
    pub fn new(options: StartupOptions, open_clusters: Vec<OpenCluster>, now: Timestamp) -> Self {
        let layers = open_clusters.iter().map(|_| Layers::new(&options)).collect();
        let clusters: Vec<Cluster> = open_clusters
            .into_iter()
            .enumerate()
            .map(|(index, config)| {
                let settings = Settings {
                    has_custom_name: config.name.is_some(),
                    name: config.name.unwrap_or_else(|| short_endpoint(&config.endpoint)),
                    color: config.color,
                    production: config.production,
                    has_node_access: config.has_node_access,
                    grant: config.grant,
                    shell: config.shell,
                    cleanup: config.cleanup,
                    appearance: options.appearance.clone(),
                    keymap: Arc::clone(&options.keymap),
                    customization: Arc::clone(&options.customization),
                    show_help_hint: options.help_marker.is_some(),
                    is_demo: options.is_demo,
                    is_demo_paced: options.is_demo_paced,
                    lists_tags: options.lists_tags,
                    log_keys: options.log_keys.clone(),
                    thresholds: options.thresholds.clone(),
                    canary_duration: options.canary_duration,
                    user: options.user.clone(),
                    working_dir: options.working_dir.clone(),
                    home: options.home.clone(),
                };
                Cluster::new(ClusterNo(index), settings, config.endpoint, !config.reserved, now)
            })
            .collect();
        let overlay = match (options.wall.open_at_startup, options.start_in_clusters_view) {
            (true, _) => Some(MultiClusterView::Wall),
            (false, true) => Some(MultiClusterView::Clusters),
            (false, false) => None,
        };
        let mut multi_cluster =
            MultiClusterScreens { active: overlay, ..MultiClusterScreens::default() };
        multi_cluster.wall.settings = options.wall;
        let mut app = Self {
            clusters,
            layers,
            current: 0,
            multi_cluster,
            mouse: MouseState::default(),
            now,
            dirty: true,
            help_marker: options.help_marker,
        };
        for cluster in &mut app.clusters {
            cluster.others.available_clusters.clone_from(&options.available_clusters);
        }
        for notice in options.notices {
            app.clusters[0].show_warning(notice);
        }
        app.sync_cluster_list();
        app.derive_cluster(0, now);
        app
    }

    /// Returns the selected cluster.
    pub fn cluster(&self) -> &Cluster {
        &self.clusters[self.current]
    }

    /// Returns a read-only view of the selected cluster and its screens.
    pub(crate) fn view_state(&self) -> ScreenState<'_> {
        let screens = &self.layers[self.current].screens;
        ScreenState {
            cluster: self.cluster(),
            screens,
            multi_cluster: &self.multi_cluster,
            parent_popup: None,
        }
    }

    /// Returns mutable access to a cluster and its screens and popups.
    pub(crate) fn workspace(&mut self, index: usize) -> Workspace<'_> {
        let Layers { screens, popups } = &mut self.layers[index];
        let cluster = &mut self.clusters[index];
        let multi_cluster = &mut self.multi_cluster;
        Workspace { cluster, screens, popups, multi_cluster }
    }

    /// Returns the clusters that are currently open.
    pub(crate) fn open_clusters(&self) -> impl DoubleEndedIterator<Item = &Cluster> + Clone {
        self.clusters.iter().filter(|cluster| cluster.is_open)
    }

    /// Applies `msg` to the state and returns the effects for the event loop to perform.
    pub fn update(&mut self, msg: Msg, now: Timestamp) -> Vec<Effect> {
        self.now = now;
        self.dirty |= !matches!(msg, Msg::Session(_));
        match msg {
            Msg::Key(key) => {
                self.update_other_clusters();
                self.handle_input(Input::Key(key), now);
                let cluster = &mut self.clusters[self.current];
                cluster.defers_updates = cluster.model.live().is_large();
            }
            Msg::Paste(text) => self.handle_input(Input::Paste(text), now),
            Msg::Mouse(event, screen) => {
                // The tiny layout has no panes to click on.
                if !is_tiny(screen) {
                    let body = body_area(self.cluster(), screen);
                    let tabs = tabs_area(screen);
                    let mut mouse = std::mem::take(&mut self.mouse);
                    self.clusters[self.current].set_now(now);
                    mouse.handle_event(event, tabs, body, &mut self.workspace(self.current));
                    self.mouse = mouse;
                }
                self.handle_input(Input::Mouse, now);
            }
            Msg::Session(event) => self.handle_session_event(event, now),
            Msg::ShellExit(index, exit) => {
                if let Some(cluster) = self.clusters.get_mut(index.0) {
                    cluster.handle_shell_exit(exit);
                }
            }
            Msg::Plugin(report, token) => {
                if report.plan.cluster.0 < self.clusters.len() {
                    self.workspace(report.plan.cluster.0).handle_plugin_report(&report, token);
                }
            }
            Msg::ShellEvent(event) => {
                if let Some(cluster) = self.clusters.get_mut(event.cluster.0) {
                    cluster.handle_shell_event(&event);
                }
            }
            Msg::Edited(index, result) => {
                if let Some(cluster) = self.clusters.get_mut(index.0) {
                    cluster.needs_refresh = true;
                    self.workspace(index.0).handle_input(Input::Edited(result), now);
                }
            }
            Msg::File(FileEvent::Failed(failed)) => self.handle_write_failure(&failed),
            Msg::File(FileEvent::Written(message)) if message.is_empty() => {}
            Msg::File(FileEvent::Written(message)) => {
                self.clusters[self.current].show_toast(message)
            }
            Msg::File(FileEvent::Overdue(path)) => {
                let message =
                    format!("Still writing {}. The disk is not responding.", path.display());
                self.clusters[self.current].show_toast(message);
            }
            Msg::Copied(outcome) => self.clusters[self.current].report_copy(outcome),
            Msg::LoginFinished => {
                for cluster in &mut self.clusters {
                    cluster.model.storage.expire();
                    cluster.send_command(Command::Retry);
                }
            }
            Msg::Tick => return self.tick(now),
        }
        self.derive(now)
    }

    /// Records whether other clusters have unfinished actions, for the quit confirmation.
    fn update_other_clusters(&mut self) {
        let (busy, failed_stack) = {
            let mut others = self.open_clusters().filter(|cluster| cluster.no.0 != self.current);
            let busy = others.clone().any(Cluster::is_busy);
            let failed = others.find_map(|cluster| cluster.operations.failed_stack());
            (busy, failed.map(str::to_owned))
        };
        let has_running_job = self.open_clusters().any(|other| other.operations.has_running_job());
        let forwards = self.open_clusters().map(|cluster| cluster.forwards.len()).sum();
        let others = &mut self.clusters[self.current].others;
        others.has_running_job = has_running_job;
        others.forwards = forwards;
        others.busy = busy;
        others.failed_stack = failed_stack;
    }

    /// Passes user input to the selected cluster's workspace.
    fn handle_input(&mut self, input: Input, now: Timestamp) {
        self.workspace(self.current).handle_input(input, now);
        self.clusters[self.current].needs_refresh = true;
    }

    /// Advances the clock of every cluster and runs periodic updates.
    fn tick(&mut self, now: Timestamp) -> Vec<Effect> {
        for (cluster, layers) in self.clusters.iter_mut().zip(&self.layers) {
            cluster.set_now(now);
            cluster.trend.record(cluster.model.live(), cluster.manager_now());
            if cluster.settings.is_demo {
                cluster.trend.backfill();
            }
            if layers.shows_usage() {
                cluster.send_command(Command::Usage);
            }
            cluster.needs_refresh = true;
        }
        let mut effects = self.derive(now);
        if let Some(screen) = self.multi_cluster.screen_mut() {
            effects.extend(screen.tick(Cx::new(&self.clusters, self.current)));
        }
        effects
    }

    /// Applies a session event. Several events may be applied before [`App::catch_up`] runs.
    pub(crate) fn handle_session_event(&mut self, session_event: SessionEvent, now: Timestamp) {
        match session_event {
            SessionEvent::Cluster(index, event) => {
                if index.0 < self.clusters.len() {
                    self.workspace(index.0).handle_session_event(event, now);
                }
            }
            SessionEvent::Opened { cluster_no: index, endpoint } => {
                if let Some(cluster) = self.clusters.get_mut(index.0) {
                    cluster.is_open = true;
                    cluster.settings.name = short_endpoint(&endpoint);
                    self.sync_cluster_list();
                    self.dirty = true;
                }
            }
            SessionEvent::Probed { cluster_no: index, result } => {
                self.update_available_clusters(|candidate| {
                    if candidate.cluster_no == Some(index) {
                        candidate.probe_result = Some(result.clone());
                    }
                });
            }
            SessionEvent::Merged { from, into, read_only } => self.merge(from, into, read_only),
        }
    }

    /// Continues work that was deferred to keep the UI responsive.
    pub(crate) fn run_deferred_work(&mut self, now: Timestamp) -> Vec<Effect> {
        let is_shown = self.visible_cluster();
        for (index, (cluster, layers)) in self.clusters.iter_mut().zip(&self.layers).enumerate() {
            let is_behind = is_shown == Some(index) && layers.has_pending_rows();
            if has_work(cluster, layers) || is_behind {
                cluster.set_now(now);
                cluster.needs_refresh = true;
                // The filter's progress is displayed, so each step needs a redraw.
                cluster.dirty |= layers.is_filtering() || is_behind;
            }
        }
        self.catch_up(now)
    }

    /// Recomputes derived state after a batch of session events.
    pub(crate) fn catch_up(&mut self, now: Timestamp) -> Vec<Effect> {
        self.now = now;
        self.derive(now)
    }

    fn derive(&mut self, now: Timestamp) -> Vec<Effect> {
        self.derive_updated_clusters(now);
        self.handle_requests();
        // A request may have switched to another cluster.
        self.derive_updated_clusters(now);
        self.clusters.iter_mut().for_each(|cluster| cluster.defers_updates = false);
        self.update_other_cluster_alert();
        if let Some(screen) = self.multi_cluster.screen_mut() {
            screen.refresh(Cx::new(&self.clusters, self.current));
        }
        self.clusters.iter_mut().flat_map(Cluster::take_effects).collect()
    }

    fn derive_updated_clusters(&mut self, now: Timestamp) {
        for index in 0..self.clusters.len() {
            if self.clusters[index].needs_refresh {
                self.derive_cluster(index, now);
            }
        }
    }

    /// Recomputes a cluster's derived state: findings, table rows and session requests.
    fn derive_cluster(&mut self, index: usize, now: Timestamp) {
        // Rows are refreshed only for the visible cluster.
        let is_shown = self.visible_cluster() == Some(index);
        let is_on_wall = self.multi_cluster.active == Some(MultiClusterView::Wall);
        self.clusters[index].model.observer.set_unattended(is_on_wall);
        let shows_sites = is_shown && self.layers[index].screens.view == View::Sites;
        let sites = self.clusters[index].settings.thresholds.site_requests != SiteRequests::Never;
        let traffic = self.layers[index].screens.preview.needs_fresh_traffic();
        let reads = BackgroundReads {
            connected_nodes: true,
            routes: shows_sites,
            sites,
            workers: true,
            traffic,
        };
        self.clusters[index].model.observer.read_in_background(reads);
        self.clusters[index].derive(now);
        if is_on_wall {
            let model = &mut self.clusters[index].model;
            model.site_traffic.refresh(model.observer.store());
            if model.observer.has_problem_to_trace() {
                self.clusters[index].follow_up();
            }
        }
        if is_shown {
            self.clusters[index].follow_up();
            let screens = &mut self.layers[index].screens;
            let model = &mut self.clusters[index].model;
            model.refresh_order();
            model.refresh_versions();
            if screens.visible().contains(&View::Services) {
                model.refresh_traffic();
            }
            if screens.visible().contains(&View::Events) {
                model.refresh_consequences();
            }
            if matches!(screens.view, View::Images | View::Nodes) {
                model.refresh_image_overview();
            }
            screens.refresh(Cx::new(&self.clusters, index));
        }
        self.workspace(index).refresh(is_shown);
        let screens = &self.layers[index].screens;
        let cx = Cx::new(&self.clusters, index);
        let mut polled_services = Vec::new();
        if is_shown {
            screens.collect_polled_services(cx, &mut polled_services);
        }
        // An open log keeps streaming even while another view is shown.
        screens.logs.collect_polled_services(cx, &mut polled_services);
        let sampled = match self.multi_cluster.screen() {
            Some(screen) => screen.sampled_subjects(cx),
            None if is_shown => self.layers[index].sampled_subjects(cx),
            None => Vec::new(),
        };
        let visible_nodes = if is_shown {
            self.layers[index].visible_nodes(&self.clusters[index])
        } else {
            Vec::new()
        };
        let container_node =
            is_shown.then(|| self.layers[index].container_node(&self.clusters[index])).flatten();
        self.clusters[index].subscribe(polled_services, visible_nodes, container_node);
        if self.multi_cluster.active.is_none() {
            let model = &mut self.clusters[index].model;
            model.sparkline_scales = SparklineScales::new(&sampled, model);
        }
        self.clusters[index].sample(sampled);
        self.clusters[index].set_visible(is_shown || is_on_wall);
    }

    /// Returns true if any deferred work remains. Pending table rows count only once the previous
    /// batch has been drawn, as indicated by `drawn`.
    pub(crate) fn has_work(&self, drawn: bool) -> bool {
        let mut all = self.clusters.iter().zip(&self.layers);
        all.any(|(cluster, layers)| has_work(cluster, layers))
            || (drawn
                && self
                    .visible_cluster()
                    .is_some_and(|index| self.layers[index].has_pending_rows()))
    }

    /// Returns when the app needs a [`Msg::Tick`] in addition to the periodic ones.
    pub(crate) fn wakes_at(&self) -> Option<Timestamp> {
        self.layers[self.current].screens.preview.settles_at
    }

    /// Returns the index of the visible cluster, or `None` if a multi-cluster screen covers it.
    fn visible_cluster(&self) -> Option<usize> {
        self.multi_cluster.active.is_none().then_some(self.current)
    }

    /// Reports a failed file write and stops any log that was being saved to that file.
    pub(crate) fn handle_write_failure(&mut self, failed: &Failed) {
        // The user didn't ask for this file, and another instance may have created it first.
        if self.help_marker.as_ref() == Some(&failed.path) {
            return;
        }
        for layers in &mut self.layers {
            let log = layers.screens.logs.log.as_mut();
            if let Some(log) = log.filter(|log| log.tee.as_ref() == Some(&failed.path)) {
                log.tee = None;
            }
        }
        let message = format!("{}: {}", failed.path.display(), failed.reason);
        self.clusters[self.current].show_sticky_toast(message);
        self.dirty = true;
    }

    /// Returns true if the stats page, which shows skep's own performance, is open.
    pub(crate) fn wants_performance(&self) -> bool {
        self.layers[self.current].shows_stats()
    }

    /// Stores skep's latest performance metrics for the stats page.
    pub(crate) fn set_performance(&mut self, performance: Performance) {
        self.clusters[self.current].performance = Some(performance);
    }

    /// Records when the topmost confirmation popup was first drawn and became readable.
    pub fn mark_drawn(&mut self, now: Timestamp) {
        if let Some(Popup::Plan(plan)) = self.layers[self.current].popups.last_mut() {
            plan.prompt.first_drawn_at.get_or_insert(now);
        }
    }

    /// Returns true if the screen needs to be redrawn, and clears the dirty flags.
    pub(crate) fn take_dirty(&mut self) -> bool {
        let mut dirty = std::mem::take(&mut self.dirty);
        for (index, cluster) in self.clusters.iter_mut().enumerate() {
            let is_shown = index == self.current;
            let overlay = self.multi_cluster.screen();
            let is_drawn = overlay.map_or(is_shown, |screen| screen.redraws_on_update());
            dirty |= cluster.take_dirty() && is_drawn;
        }
        dirty
    }

    /// Returns true until the selected cluster has finished its initial load.
    pub(crate) fn is_loading(&self) -> bool {
        !self.cluster().model.live().is_loaded()
    }

    fn handle_requests(&mut self) {
        for request in std::mem::take(&mut self.clusters[self.current].requests) {
            match request {
                Request::Open(no, subject) => {
                    self.open_cluster(no);
                    self.switch(no.0);
                    if let Some(subject) = subject {
                        self.workspace(no.0).jump_to(&subject);
                    }
                }
                Request::Probe => {
                    let clusters = &self.clusters;
                    let available = clusters[self.current].others.available_clusters.iter();
                    let closed = |no: &ClusterNo| clusters.get(no.0).is_some_and(|c| !c.is_open);
                    let to_probe: Vec<ClusterNo> =
                        available.filter_map(|entry| entry.cluster_no).filter(closed).collect();
                    self.clusters[self.current]
                        .effects
                        .extend(to_probe.into_iter().map(Effect::Probe));
                }
                Request::SwitchTo(name) => {
                    let found = self
                        .open_clusters()
                        .find(|cluster| cluster.settings.name == name)
                        .map(|cluster| cluster.no.0);
                    if let Some(no) = found {
                        self.switch(no);
                    }
                }
                Request::Cycle(offset) => {
                    let open: Vec<usize> =
                        self.open_clusters().map(|cluster| cluster.no.0).collect();
                    let position = open.iter().position(|no| *no == self.current).unwrap_or(0);
                    if open.len() > 1 {
                        let next =
                            (position as isize + offset).rem_euclid(open.len() as isize) as usize;
                        self.switch(open[next]);
                    } else {
                        self.clusters[self.current].show_toast(
                            "Only one cluster is open. Add more with -H, -c or the config file.",
                        );
                    }
                }
                Request::HelpUsed => {
                    if let Some(path) =
                        self.help_marker.clone().filter(|_| self.cluster().settings.show_help_hint)
                    {
                        let text = String::new();
                        let success_message = String::new();
                        let write = Effect::Write { path, text, create_new: true, success_message };
                        self.clusters[self.current].effects.push(write);
                    }
                    for cluster in &mut self.clusters {
                        cluster.settings.show_help_hint = false;
                    }
                }
                Request::Theme(theme) => {
                    for cluster in &mut self.clusters {
                        cluster.settings.appearance.theme = theme.clone();
                    }
                }
            }
        }
    }

    /// Opens a cluster after startup. Does nothing if it is already open.
    fn open_cluster(&mut self, no: ClusterNo) {
        let Some(cluster) = self.clusters.get_mut(no.0).filter(|c| !c.is_open) else { return };
        cluster.is_open = true;
        cluster.effects.push(Effect::Open(no));
        self.sync_cluster_list();
    }

    /// Applies `change` to every entry in each cluster's list of available clusters.
    fn update_available_clusters(&mut self, change: impl Fn(&mut AvailableCluster)) {
        for cluster in &mut self.clusters {
            cluster.others.available_clusters.iter_mut().for_each(&change);
        }
        self.dirty = true;
    }

    /// Selects and displays the cluster at index `to`.
    fn switch(&mut self, to: usize) {
        for no in [self.current, to] {
            self.clusters[no].set_now(self.now);
            self.clusters[no].needs_refresh = true;
        }
        self.current = to;
        self.multi_cluster.active = None;
        self.dirty = true;
    }

    /// Merges `source` into `target` after both turn out to be the same Swarm.
    fn merge(&mut self, source: ClusterNo, target: ClusterNo, read_only: bool) {
        let count = self.clusters.len();
        if source.0 >= count || target.0 >= count {
            return;
        }
        self.clusters[source.0].is_open = false;
        let mut other = self.clusters[source.0].settings.clone();
        if read_only {
            other.grant = None;
            other.shell = None;
            other.cleanup = None;
        }
        // Manually opening a second endpoint of an open cluster must not rename it.
        let available = &self.clusters[target.0].others.available_clusters;
        other.has_custom_name &= available.iter().all(|entry| entry.cluster_no != Some(source));
        let cluster = &mut self.clusters[target.0];
        let message = format!("merged with '{}', which is the same Swarm", other.name);
        cluster.model.observer.record_note(cluster.now(), message, EntryLevel::Note);
        cluster.settings.merge(other);
        self.update_available_clusters(|entry| {
            if entry.cluster_no == Some(source) {
                entry.cluster_no = Some(target);
            }
        });
        if self.current == source.0 {
            let overlay = self.multi_cluster.active;
            self.switch(target.0);
            self.multi_cluster.active = overlay;
        }
        self.sync_cluster_list();
        self.dirty = true;
    }

    /// Gives every cluster the current list of open clusters and their names.
    fn sync_cluster_list(&mut self) {
        let names: Vec<String> =
            self.open_clusters().map(|cluster| cluster.settings.name.clone()).collect();
        let open: Vec<ClusterNo> = self.open_clusters().map(|cluster| cluster.no).collect();
        for cluster in &mut self.clusters {
            cluster.others.open.clone_from(&open);
            cluster.others.names.clone_from(&names);
        }
    }

    /// Updates the header's summary of problems in other clusters.
    fn update_other_cluster_alert(&mut self) {
        let has_problems = |cluster: &&Cluster| {
            cluster.observer().health() == ClusterHealth::Lost
                || cluster.active_problems().next().is_some()
                || cluster.model.live().unavailable().has_read_errors()
        };
        let others: Vec<_> = self
            .open_clusters()
            .filter(|cluster| cluster.no.0 != self.current)
            .filter(has_problems)
            .collect();
        let rank = |cluster: &Cluster| {
            let urgency = cluster.active_problems().map(|p| p.urgency().0).min();
            (cluster.observer().health() != ClusterHealth::Lost, urgency.is_none(), urgency)
        };
        let others =
            others.iter().min_by_key(|cluster| rank(cluster)).map(|cluster| OtherClusterAlert {
                name: cluster.settings.name.clone(),
                critical: cluster.observer().health() == ClusterHealth::Lost
                    || cluster.active_problems().any(|p| p.severity == Severity::Critical),
                more: others.len() - 1,
            });
        let cluster = &mut self.clusters[self.current];
        if cluster.others.worst != others {
            cluster.others.worst = others;
            self.dirty = true;
        }
    }
}

/// Returns true if the cluster has work that was deferred to keep the UI responsive.
fn has_work(cluster: &Cluster, layers: &Layers) -> bool {
    layers.is_filtering() || cluster.model.has_work()
}

/// Shortens an endpoint to its host or socket path, such as `10.0.0.1`, for use as a name.
fn short_endpoint(endpoint: &str) -> String {
    let rest = endpoint.split_once("://").map_or(endpoint, |(_, rest)| rest);
    if endpoint.starts_with("unix://") {
        return rest.to_owned();
    }
    let host = rest.rsplit_once('@').map_or(rest, |(_, host)| host);
    host.split('/').next().unwrap_or(host).to_owned()
}
