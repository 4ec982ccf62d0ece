//! The settings of one cluster.

use std::{path::PathBuf, sync::Arc, time::Duration};

use ratatui::style::Style;
use skep_cluster::grant::{CleanupGrant, ShellGrant, WriteGrant};
use skep_config::{Borders, ColorDepth, TerminalColors, Theme, Themes};
use skep_triage::Thresholds;

use crate::{
    actions::{aliases::Aliases, keymap::Keymap, plugin::Plugin, views::View},
    state::{column_layout::ColumnLayout, paths::BaseDirs},
};

/// The settings of one cluster.
#[derive(Clone)]
pub struct Settings {
    /// The display name, which defaults to a short form of the endpoint.
    pub name: String,
    /// True if the user chose the name, which makes it worth displaying.
    pub has_custom_name: bool,
    /// The color that identifies the cluster.
    pub color: Option<Style>,
    /// If true, a banner is shown and every plan requires typed confirmation.
    pub production: bool,
    /// Permission to modify the cluster. `None` in read-only mode.
    pub grant: Option<WriteGrant>,
    /// Permission to run commands in the cluster's containers.
    pub shell: Option<ShellGrant>,
    /// Permission to remove images and volumes from the cluster's nodes.
    pub cleanup: Option<CleanupGrant>,
    pub appearance: Appearance,
    pub keymap: Arc<Keymap>,
    pub customization: Arc<Customization>,
    /// The fields to show from JSON log lines. If empty, all fields are shown.
    pub log_keys: Vec<String>,
    /// Whether the footer shows the help hint. Cleared once help has been opened.
    pub show_help_hint: bool,
    /// True for `--demo`, which suggests keys and starts the charts with a simulated history.
    pub is_demo: bool,
    /// True if the demo waits for the user before it starts its next incident.
    pub is_demo_paced: bool,
    /// Whether the prompt for an image lists the tags in its registry.
    pub lists_tags: bool,
    /// Thresholds for problem detection.
    pub thresholds: Thresholds,
    /// How long a canary rollout monitors each new task.
    pub canary_duration: Duration,
    /// Whether the nodes download images before a change stops a task.
    pub pre_pull: bool,
    /// Name of the user running skep.
    pub user: String,
    /// True if the user has configured how to log in to the cluster's nodes.
    pub has_node_access: bool,
    /// The working directory, where files are saved.
    pub working_dir: PathBuf,
    /// The user's home directory.
    pub home: Option<PathBuf>,
}

impl Settings {
    /// Merges the settings of another configured cluster that turned out to be the same Swarm. The
    /// stricter permissions win.
    pub(crate) fn merge(&mut self, other: Self) {
        if !self.has_custom_name && other.has_custom_name {
            self.name = other.name;
            self.has_custom_name = true;
            self.color = other.color;
        }
        self.production |= other.production;
        self.grant = self.grant.take().zip(other.grant).map(|(ours, theirs)| {
            if theirs.requires_typed_confirmation() { ours.typed_confirmation() } else { ours }
        });
        self.cleanup = self.cleanup.take().zip(other.cleanup).map(|(ours, theirs)| {
            if theirs.requires_typed_confirmation() { ours.typed_confirmation() } else { ours }
        });
        self.shell = self.shell.take().zip(other.shell).map(|(ours, theirs)| {
            if theirs.requires_typed_confirmation() { ours.typed_confirmation() } else { ours }
        });
    }

    /// Makes the cluster read-only.
    pub(crate) fn drop_grants(&mut self) {
        self.grant = None;
        self.shell = None;
        self.cleanup = None;
    }

    /// Makes every plan require typed confirmation.
    pub(crate) fn mark_as_production(&mut self) {
        self.production = true;
        self.grant = self.grant.take().map(WriteGrant::typed_confirmation);
        self.shell = self.shell.take().map(ShellGrant::typed_confirmation);
        self.cleanup = self.cleanup.take().map(CleanupGrant::typed_confirmation);
    }

    /// Returns the base directories for resolving paths that the user types.
    pub(crate) fn base_dirs(&self) -> BaseDirs<'_> {
        BaseDirs { working_dir: &self.working_dir, home: self.home.as_deref() }
    }
}

/// The plugins, aliases and columns from the config file.
#[derive(Debug, Default)]
pub struct Customization {
    pub(crate) plugins: Vec<Plugin>,
    pub(crate) aliases: Aliases,
    pub(crate) columns: Vec<(View, ColumnLayout)>,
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
    /// Whether the terminal is the Linux console, whose font has no Braille patterns.
    pub is_linux_console: bool,
    /// The border style of panes.
    pub borders: Borders,
}

impl Default for Appearance {
    fn default() -> Self {
        let themes = Themes::embedded(TerminalColors { depth: ColorDepth::True, dark: None });
        let theme = themes.get(None).unwrap_or_default();
        Self {
            theme,
            themes: Arc::new(themes),
            ascii: false,
            is_linux_console: false,
            borders: Borders::default(),
        }
    }
}
