//! Generates the structs that hold the screens, from the lists in [`crate::actions::views`].

use std::cell::RefCell;

use ratatui::layout::Rect;
use skep_cluster::NodeId;

use crate::{
    actions::views::{MultiClusterView, View, kinds, multi_cluster_kinds},
    screen::{
        Screen, navigate::Location, overview::Overview, preview::Preview, services,
        sibling_tabs::TabTarget, tasks::TaskScope,
    },
    state::column_layout::ColumnLayout,
};

macro_rules! screens {
    ($($(#[$attr:meta])* $view:ident: $module:ident, $id:literal, $name:literal, $aliases:tt, $keys:tt;)*) => {
        /// The screens of one cluster and the current view.
        pub(crate) struct Screens {
            pub view: View,
            /// The navigation history that Esc goes back through.
            pub back: Vec<Location>,
            /// The number of entries that have ever been added to the history.
            pub departures: u64,
            /// The view that was shown before the current one.
            pub last: Option<(View, TaskScope)>,
            /// Set while a command from a page runs. The page's object then replaces the cursor and
            /// the marks, which the page hides. A page without an object has `Subject::Other`.
            pub page_subject: Option<skep_cluster::Subject>,
            /// Whether the current list is sorted by memory, until the user leaves it.
            pub shows_usage: bool,
            /// The columns of Services while it shows usage.
            pub usage_layout: ColumnLayout,
            /// The node whose images, volumes or containers are listed below its Disk tab.
            pub disk_node: Option<NodeId>,
            /// Where the last frame had the label of each tab.
            pub tab_areas: RefCell<Vec<(Rect, TabTarget)>>,
            pub overview: Overview,
            pub preview: Preview,
            $($(#[$attr])* pub $module: crate::screen::$module::$view,)*
        }

        impl Screens {
            /// Creates the screens in their initial state, showing the Overview.
            pub fn new() -> Self {
                Self {
                    view: View::Overview,
                    shows_usage: false,
                    usage_layout: services::usage_layout(),
                    disk_node: None,
                    tab_areas: RefCell::default(),
                    back: Vec::new(),
                    departures: 0,
                    last: None,
                    page_subject: None,
                    overview: Overview::default(),
                    preview: Preview::default(),
                    $($(#[$attr])* $module: crate::screen::$module::$view::default(),)*
                }
            }

            /// Returns the screen for a view. For the Overview, returns the focused pane.
            pub fn get(&self, view: View) -> &dyn Screen {
                match view {
                    View::Overview => self.get(self.overview.pane()),
                    View::Usage => &self.services,
                    $($(#[$attr])* View::$view => &self.$module,)*
                }
            }

            /// The mutable version of [`Screens::get`].
            pub fn get_mut(&mut self, view: View) -> &mut dyn Screen {
                match view {
                    View::Overview => self.get_mut(self.overview.pane()),
                    View::Usage => &mut self.services,
                    $($(#[$attr])* View::$view => &mut self.$module,)*
                }
            }
        }
    };
}

kinds!(screens);

macro_rules! multi_cluster_views {
    ($($view:ident: $module:ident, $name:literal, $aliases:tt;)*) => {
        /// The multi-cluster screens, at most one of which is active.
        #[derive(Default)]
        pub(crate) struct MultiClusterScreens {
            pub active: Option<MultiClusterView>,
            $(pub $module: crate::screen::$module::$view,)*
        }

        impl MultiClusterScreens {
            /// Returns the active multi-cluster screen, which covers the cluster's own screens.
            pub fn screen(&self) -> Option<&dyn Screen> {
                match self.active? {
                    $(MultiClusterView::$view => Some(&self.$module),)*
                }
            }

            /// The mutable version of [`MultiClusterScreens::screen`].
            pub fn screen_mut(&mut self) -> Option<&mut dyn Screen> {
                match self.active? {
                    $(MultiClusterView::$view => Some(&mut self.$module),)*
                }
            }
        }
    };
}

multi_cluster_kinds!(multi_cluster_views);
