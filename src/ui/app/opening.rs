//! Startup options for the UI.

use std::{path::PathBuf, sync::Arc, time::Duration};

use ratatui::style::Style;

use crate::{
    config::{Borders, Depth, RolloutConfig, TerminalColours, Theme, Themes},
    grant::{ClusterNo, ShellGrant, WriteGrant},
    triage::Thresholds,
    ui::{
        input::keymap::Keymap,
        screen::{kinds::View, wall::WallSettings},
    },
};

/// The options that the UI starts with.
pub struct Opening {
    pub appearance: Appearance,
    pub keymap: Arc<Keymap>,
    /// Marker file to create when help is first opened. The footer shows a hint until then.
    pub hint: Option<PathBuf>,
    pub wall: WallSettings,
    /// The initial view.
    pub view: View,
    /// Whether to start in the Clusters view.
    pub clusters: bool,
    /// The fields to show from JSON log lines. If empty, all fields are shown.
    pub log_keys: Vec<String>,
    /// Thresholds for problem detection.
    pub thresholds: Thresholds,
    /// How long a canary rollout monitors each new task.
    pub watch: Duration,
    /// Name of the user running skep.
    pub who: String,
    /// The working directory, where files are saved.
    pub folder: PathBuf,
    /// The user's home directory.
    pub home: Option<PathBuf>,
    /// Warnings about the command line and the config file, shown at startup.
    pub notices: Vec<String>,
    /// Clusters that the user can open later.
    pub openable: Vec<Openable>,
}

impl Default for Opening {
    fn default() -> Self {
        Self {
            appearance: Appearance::default(),
            keymap: Arc::default(),
            hint: None,
            wall: WallSettings::default(),
            view: View::Overview,
            clusters: false,
            log_keys: Vec::new(),
            thresholds: Thresholds::default(),
            watch: RolloutConfig::default().watch,
            who: String::new(),
            folder: PathBuf::new(),
            home: None,
            notices: Vec::new(),
            openable: Vec::new(),
        }
    }
}

/// Theme and rendering options.
#[derive(Clone)]
pub struct Appearance {
    /// The active theme.
    pub theme: Theme,
    /// All available themes.
    pub themes: Arc<Themes>,
    /// Whether to restrict output to ASCII characters.
    pub ascii: bool,
    /// The border style of panes.
    pub borders: Borders,
}

impl Default for Appearance {
    fn default() -> Self {
        let themes = Themes::embedded(TerminalColours { depth: Depth::True, dark: None });
        let theme = themes.get(None).unwrap_or_default();
        Self { theme, themes: Arc::new(themes), ascii: false, borders: Borders::default() }
    }
}

/// A Docker context or configured cluster that the user can open alongside the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Openable {
    /// The cluster number reserved for this entry, or `None` if it cannot be opened.
    pub no: Option<ClusterNo>,
    pub name: String,
    /// Where the entry is defined: `docker` or `config`.
    pub source: &'static str,
    pub endpoint: String,
    /// A description of the engine, or the reason it is unusable. `None` until it is probed.
    pub answer: Option<Result<String, String>>,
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
    /// If true, a banner is shown and every plan requires typed confirmation.
    pub production: bool,
    /// The color that identifies the cluster.
    pub colour: Option<Style>,
    /// True if the user has configured how to log in to the cluster's nodes.
    pub logs_in_to_nodes: bool,
    /// True if the cluster is not opened at startup. Its slot is reserved for a cluster that the
    /// user opens later, or for endpoints that turn out to belong to a different Swarm.
    pub spare: bool,
}
