//! The UI state: the open clusters, their screens and popups, and the multi-cluster screens.
//! All state changes go through [`App::update`].

pub(crate) mod clusters;
pub(crate) mod customize;
pub(crate) mod derive;
pub(crate) mod draw;
pub(crate) mod message;
pub(crate) mod startup_options;

use std::{path::PathBuf, sync::Arc};

use skep_cluster::{Timestamp, grant::ClusterNo};
use skep_session::{Command, SessionEvent};

use crate::{
    actions::views::MultiClusterView,
    app::{
        clusters::short_endpoint,
        draw::{body_area, is_tiny, tabs_area},
        message::{Failed, FileEvent, Msg},
        startup_options::{OpenCluster, StartupOptions},
    },
    popup::Popup,
    screen::{Cx, registry::MultiClusterScreens, screen_state::ScreenState},
    state::{cluster::Cluster, effect::Effect, performance::Performance, settings::Settings},
    workspace::{Workspace, input::Input, layers::Layers, mouse::MouseState},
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
        let layers = open_clusters
            .iter()
            .map(|_| Layers::new(options.view, options.hides_preview, &options.customization))
            .collect();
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
                    pre_pull: options.pre_pull,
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
        Workspace::new(&mut self.clusters[index], &mut self.layers[index], &mut self.multi_cluster)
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
            Msg::JobExit(index, outcome) => {
                if let Some(cluster) = self.clusters.get_mut(index.0) {
                    cluster.show_job_outcome(&outcome);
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
            Msg::Resumed => {
                for cluster in &mut self.clusters {
                    cluster.set_now(now);
                    cluster.needs_refresh = true;
                    cluster.model.observer.catch_up();
                }
            }
            Msg::Tick => return self.tick(now),
        }
        self.derive(now)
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
            SessionEvent::Protected { cluster_no, name, read_only, production } => {
                self.protect(cluster_no, &name, read_only, production);
            }
            SessionEvent::Merged { from, into, read_only } => self.merge(from, into, read_only),
        }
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
}
