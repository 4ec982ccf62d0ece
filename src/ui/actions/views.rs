//! The list of screens, one per line.
//!
//! Screen names, keys, aliases, tabs, `--view` values, the help, and the table in the README are
//! all derived from this list. [`crate::screen::registry`] uses it to construct the screens.

use crate::actions::ActionKind;

/// Invokes the given macro with the list of single-cluster screens.
///
/// Each line has the type and the module of a screen, and then the fields of its [`ScreenKind`].
/// Users have stored the IDs, so an ID stays the same when its screen is renamed.
macro_rules! kinds {
    ($callback:ident) => {
        $callback! {
            Services: services, "services", "Services", ["svc", "service"], ["2"];
            Nodes: nodes, "nodes", "Nodes", ["no", "node"], ["3"];
            Tasks: tasks, "tasks", "Tasks", ["po", "task"], ["4"];
            Events: events, "events", "Events", ["ev", "event"], ["5"];
            Logs: logs, "logs", "Logs", ["log"], ["6"];
            Problems: problems, "problems", "Problems", ["pb", "problem"], ["7"];
            Stacks: stacks, "stacks", "Stacks", ["stk", "stack"], ["9"];
            Networks: networks, "networks", "Networks", ["net", "network"], [];
            Sites: sites, "routes", "Sites", ["sites", "site", "route", "ing", "ingress"], ["@"];
            Errors: errors, "errors", "Errors", ["err", "error"], [];
            Secrets: secrets, "secrets", "Secrets", ["sec", "secret"], [];
            Configs: configs, "configs", "Configs", ["cfg", "cm", "config"], [];
            Images: images, "images", "Images", ["img", "image"], [];
            Volumes: volumes, "volumes", "Volumes", ["vol", "volume"], [];
            Containers: containers, "containers", "Containers", ["co", "container"], [];
            Forwards: forwards, "forwards", "Forwards", ["pf", "forward"], [];
            Map: map, "map", "Map", [], ["M"];
            All: all, "all", "All kinds", ["kinds"], ["0"];
            #[cfg(test)]
            Fixture: fixture, "fixture", "Fixture", ["fx"], ["F12"];
        }
    };
}

pub(crate) use kinds;

/// Invokes the given macro with the list of multi-cluster screens.
macro_rules! multi_cluster_kinds {
    ($callback:ident) => {
        $callback! {
            Clusters: clusters, "Clusters", [];
            Wall: wall, "Wall", [];
        }
    };
}

pub(crate) use multi_cluster_kinds;

/// The names and key bindings of a screen.
#[derive(Debug)]
pub struct ScreenKind {
    /// The name used in the palette, in `--view`, and in the config file.
    pub id: &'static str,
    /// The display name.
    pub name: &'static str,
    /// Alternative names for the palette and `--view`. These match k9s where possible.
    pub aliases: &'static [&'static str],
    /// The keys that open the screen.
    pub keys: &'static [&'static str],
}

macro_rules! views {
    ($($(#[$attr:meta])* $view:ident: $module:ident, $id:literal, $name:literal, $aliases:tt, $keys:tt;)*) => {
        /// A full-size screen, or the Overview.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum View {
            /// Several screens shown as panes.
            Overview,
            $(
                #[doc = concat!($name, ".")]
                $(#[$attr])*
                $view,
            )*
            /// A list that is sorted by memory. It has no screen of its own.
            Usage,
        }

        impl View {
            /// All views, in the order of their keys.
            pub const ALL: &'static [Self] = &[Self::Overview, $($(#[$attr])* Self::$view,)* Self::Usage];

            /// Returns the view's names and key bindings.
            pub const fn kind(self) -> &'static ScreenKind {
                match self {
                    Self::Overview => {
                        &ScreenKind { id: "overview", name: "Overview", aliases: &["ov"], keys: &["1"] }
                    }
                    Self::Usage => &ScreenKind { id: "usage", name: "Usage", aliases: &[], keys: &["%"] },
                    $($(#[$attr])* Self::$view => &ScreenKind {
                        id: $id,
                        name: $name,
                        aliases: &$aliases,
                        keys: &$keys,
                    },)*
                }
            }
        }
    };
}

kinds!(views);

macro_rules! multi_cluster_views {
    ($($view:ident: $id:ident, $name:literal, $aliases:tt;)*) => {
        /// A multi-cluster screen, shown on top of the current cluster's screens.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum MultiClusterView {
            $(
                #[doc = concat!($name, ".")]
                $view,
            )*
        }

        impl MultiClusterView {
            /// Returns the display name.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$view => $name,)*
                }
            }

            /// Returns alternative names for the palette. These match k9s where possible.
            pub fn aliases(self) -> &'static [&'static str] {
                match self {
                    $(Self::$view => &$aliases,)*
                }
            }

            /// Returns the action that opens the screen.
            pub fn action(self) -> ActionKind {
                match self {
                    $(Self::$view => ActionKind::$view,)*
                }
            }

            /// Looks up a screen by alias.
            pub fn from_alias(alias: &str) -> Option<Self> {
                [$(Self::$view),*].into_iter().find(|view| view.aliases().contains(&alias))
            }
        }
    };
}

multi_cluster_kinds!(multi_cluster_views);

impl View {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        self.kind().name
    }

    /// Returns the view of which this one is a tab or an order, or else the view itself.
    pub fn host(self) -> Self {
        match self {
            Self::Usage => Self::Services,
            Self::Map => Self::Nodes,
            Self::Errors => Self::Problems,
            view => view,
        }
    }

    /// Looks up a view by name or alias, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        let is_match = |candidate: &str| candidate.eq_ignore_ascii_case(name);
        Self::ALL.iter().copied().find(|view| {
            is_match(view.kind().id) || view.kind().aliases.iter().any(|alias| is_match(alias))
        })
    }
}
