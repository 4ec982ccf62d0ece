//! User settings: the config file and themes.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod colors;
mod file;
mod keys;
mod lists;
mod located;
mod monitor;
mod nodes;
mod paths;
mod plugins;
mod theme;
mod triage;

pub use colors::{ColorDepth, ColorError, TerminalColors, badge_style, nearest_ansi256};
pub use file::{
    Borders, ClusterConfig, ConfigError, ConfigFile, EXAMPLE_CONFIG, FailOn, RolloutConfig,
    WallPage,
};
pub use keys::{KeyConfig, KeyOverride};
pub use located::Located;
pub use monitor::{
    AlertFilter, AlertSeverity, CONNECTION_RULE, Destination, MonitorConfig, NotifyConfig,
    SecretUrl, TargetKind, trim_pasted,
};
pub use nodes::{NODE_PLACEHOLDERS, NodeConfig, NodesConfig};
pub use paths::{default_path, shadowed_path, state_dir, themes_dir};
pub use plugins::{CommandTemplate, Placeholder, PlaceholderError, PluginConfig, PluginMode};
pub use theme::{Slot, Theme, ThemeError, Themes};
pub use triage::TriageConfig;
