//! Recomputes derived state after an update, and tells the sessions what is on screen.

use skep_cluster::{Timestamp, usage::MAX_SAMPLED_NODES};
use skep_triage::{SiteRequests, evidence::BackgroundReads};

use crate::{
    actions::views::{MultiClusterView, View},
    app::App,
    screen::{Cx, Screen},
    state::{cluster::Cluster, effect::Effect, sampling::SampleScope, sparkline_scale::cpu_scale},
    workspace::layers::Layers,
};

/// Returns true if the cluster has work that was deferred to keep the UI responsive.
fn has_work(cluster: &Cluster, layers: &Layers) -> bool {
    layers.is_filtering() || cluster.model.has_work()
}

impl App {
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

    pub(crate) fn derive(&mut self, now: Timestamp) -> Vec<Effect> {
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
    pub(super) fn derive_cluster(&mut self, index: usize, now: Timestamp) {
        self.workspace(index).receive();

        let is_shown = self.visible_cluster() == Some(index);
        let is_on_wall = self.multi_cluster.active == Some(MultiClusterView::Wall);

        self.clusters[index].model.observer.set_unattended(is_on_wall);
        self.choose_background_reads(index, is_shown);
        self.clusters[index].derive(now);

        if is_on_wall {
            let model = &mut self.clusters[index].model;
            model.site_traffic.refresh(model.observer.store());
            if model.observer.has_problem_to_trace() {
                self.clusters[index].follow_up();
            }
        }

        // Rows are refreshed only for the visible cluster.
        if is_shown {
            self.clusters[index].follow_up();
            self.refresh_rows(index);
        }
        self.workspace(index).refresh(is_shown);

        self.update_subscriptions(index, is_shown);
        self.clusters[index].set_visible(is_shown || is_on_wall);
    }

    /// Tells the observer which evidence to keep current without being asked.
    fn choose_background_reads(&mut self, index: usize, is_shown: bool) {
        let screens = &self.layers[index].screens;
        let cluster = &mut self.clusters[index];
        let thresholds = &cluster.settings.thresholds;
        let sites = thresholds.site_requests != SiteRequests::Never;
        cluster.model.observer.read_in_background(BackgroundReads {
            connected_nodes: true,
            routes: is_shown && screens.view == View::Sites,
            sites,
            logs: sites || thresholds.manager_only,
            workers: true,
            traffic: screens.preview.needs_fresh_traffic(),
        });
    }

    /// Rebuilds the rows of the visible screens, after the caches that they are built from.
    fn refresh_rows(&mut self, index: usize) {
        let screens = &mut self.layers[index].screens;
        let model = &mut self.clusters[index].model;
        model.refresh_order();
        model.refresh_versions();
        if screens.visible().contains(&View::Services) {
            model.refresh_traffic();
        }
        if screens.shows_sidebar() && !model.is_paused() {
            model.site_traffic.refresh(model.observer.store());
        }
        if screens.visible().contains(&View::Events) {
            model.refresh_consequences();
        }
        if matches!(screens.view, View::Images | View::Nodes) {
            model.refresh_image_overview();
        }

        screens.refresh(Cx::new(&self.clusters, index));
    }

    /// Tells the session which services, nodes and usage samples are on screen.
    fn update_subscriptions(&mut self, index: usize, is_shown: bool) {
        let layers = &self.layers[index];
        let cx = Cx::new(&self.clusters, index);

        let mut services = Vec::new();
        let mut nodes = Vec::new();
        let mut metered = Vec::new();
        let mut container_node = None;
        if is_shown {
            layers.screens.collect_polled_services(cx, &mut services);
            nodes = layers.visible_nodes(cx.cluster);
            metered = layers.metered_nodes(cx.cluster);
            container_node = layers.container_node(cx.cluster);
        }
        // An open log keeps streaming even while another view is shown.
        layers.screens.logs.collect_polled_services(cx, &mut services);

        let sampled = match self.multi_cluster.screen() {
            Some(screen) => screen.sampled_subjects(cx),
            None if is_shown => layers.sampled_subjects(cx),
            None => Vec::new(),
        };

        // The wall samples a cluster's services whenever it has room for meters.
        if self.multi_cluster.active == Some(MultiClusterView::Wall) && !sampled.is_empty() {
            let up = cx.cluster.model.live().nodes().filter(|node| node.is_up());
            metered = up.take(MAX_SAMPLED_NODES).map(|node| node.id.clone()).collect();
        }

        let is_overview =
            self.multi_cluster.active.is_none() && layers.screens.view == View::Overview;
        let scope = if is_overview { SampleScope::OnScreen } else { SampleScope::WholeSmallSwarm };
        let listed = if is_shown { layers.screens.listed_services(cx.cluster) } else { Vec::new() };

        let cluster = &mut self.clusters[index];
        cluster.model.observer.count_requests_of(listed);
        cluster.subscribe(services, (nodes, metered), container_node);
        if is_shown || self.multi_cluster.active == Some(MultiClusterView::Wall) {
            cluster.read_connected_hosts();
        }
        if self.multi_cluster.active.is_none() {
            cluster.model.cpu_sparkline_scale = cpu_scale(&sampled, &cluster.model);
        }
        cluster.sample(sampled, scope);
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
}
