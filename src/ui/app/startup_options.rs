//! Startup options for the UI.

use std::{path::PathBuf, sync::Arc, time::Duration};

use ratatui::style::Style;
use skep_cluster::grant::{CleanupGrant, ShellGrant, WriteGrant};
use skep_config::RolloutConfig;
use skep_triage::Thresholds;

use crate::{
    actions::{keymap::Keymap, views::View},
    screen::wall::WallSettings,
    state::{
        other_clusters::AvailableCluster,
        settings::{Appearance, Customization},
    },
};

/// The options that the UI starts with.
pub struct StartupOptions {
    pub appearance: Appearance,
    pub keymap: Arc<Keymap>,
    pub customization: Arc<Customization>,
    /// Marker file to create when help is first opened. The footer shows a hint until then.
    pub help_marker: Option<PathBuf>,
    /// True for `--demo`, which suggests keys and starts the charts with a simulated history.
    pub is_demo: bool,
    /// True if the demo waits for the user before it starts its next incident.
    pub is_demo_paced: bool,
    pub wall: WallSettings,
    /// The initial view.
    pub view: View,
    pub hides_preview: bool,
    /// Whether the prompt for an image lists the tags in its registry.
    pub lists_tags: bool,
    /// Whether to start in the Clusters view.
    pub start_in_clusters_view: bool,
    /// The fields to show from JSON log lines. If empty, all fields are shown.
    pub log_keys: Vec<String>,
    /// Thresholds for problem detection.
    pub thresholds: Thresholds,
    /// How long a canary rollout monitors each new task.
    pub canary_duration: Duration,
    /// Whether the nodes download images before a change stops a task.
    pub pre_pull: bool,
    /// Name of the user running skep.
    pub user: String,
    /// The working directory, where files are saved.
    pub working_dir: PathBuf,
    /// The user's home directory.
    pub home: Option<PathBuf>,
    /// Warnings about the command line and the config file, shown at startup.
    pub notices: Vec<String>,
    /// Clusters that the user can open later.
    pub available_clusters: Vec<AvailableCluster>,
}

impl Default for StartupOptions {
    fn default() -> Self {
        Self {
            appearance: Appearance::default(),
            keymap: Arc::default(),
            customization: Arc::default(),
            help_marker: None,
            is_demo: false,
            is_demo_paced: false,
            wall: WallSettings::default(),
            view: View::Overview,
            hides_preview: false,
            lists_tags: false,
            start_in_clusters_view: false,
            log_keys: Vec::new(),
            thresholds: Thresholds::default(),
            canary_duration: RolloutConfig::default().watch,
            pre_pull: RolloutConfig::default().pre_pull,
            user: String::new(),
            working_dir: PathBuf::new(),
            home: None,
            notices: Vec::new(),
            available_clusters: Vec::new(),
        }
    }
}

/// The startup configuration of one cluster. Clusters are listed in session order.
#[derive(Clone, Default)]
pub struct OpenCluster {
    /// The name that the user gave the cluster, if any.
    pub name: Option<String>,
    /// The first endpoint to try.
    pub endpoint: String,
    /// Permission to modify the cluster. `None` in read-only mode.
    pub grant: Option<WriteGrant>,
    /// Permission to run commands in the cluster's containers.
    pub shell: Option<ShellGrant>,
    /// Permission to remove images and volumes from the cluster's nodes.
    pub cleanup: Option<CleanupGrant>,
    /// If true, a banner is shown and every plan requires typed confirmation.
    pub production: bool,
    /// The color that identifies the cluster.
    pub color: Option<Style>,
    /// True if the user has configured how to log in to the cluster's nodes.
    pub has_node_access: bool,
    /// True if the cluster is not opened at startup. Its slot is reserved for a cluster that the
    /// user opens later, or for endpoints that turn out to belong to a different Swarm.
    pub reserved: bool,
}
