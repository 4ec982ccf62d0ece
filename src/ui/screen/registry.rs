//! Generates the structs that hold the screens, from the lists in [`super::kinds`].

use crate::ui::screen::{
    Screen,
    kinds::{TogetherView, View, kinds, together},
    overview::Overview,
    tasks::TaskScope,
};

macro_rules! screens {
    ($($(#[$when:meta])* $view:ident: $module:ident, $name:literal, $aliases:tt, $keys:tt;)*) => {
        /// The screens of one cluster and the current view.
        pub(in crate::ui) struct Screens {
            pub view: View,
            /// The navigation history that Esc goes back through.
            pub back: Vec<(View, TaskScope)>,
            pub overview: Overview,
            $($(#[$when])* pub $module: crate::ui::screen::$module::$view,)*
        }

        impl Screens {
            /// Creates the screens in their initial state, showing `view`.
            pub fn new(view: View) -> Self {
                Self {
                    view,
                    back: Vec::new(),
                    overview: Overview::default(),
                    $($(#[$when])* $module: crate::ui::screen::$module::$view::default(),)*
                }
            }

            /// Returns the screen for a view. For the Overview, returns the focused pane.
            pub fn get(&self, view: View) -> &dyn Screen {
                match view {
                    View::Overview => self.get(self.overview.pane()),
                    $($(#[$when])* View::$view => &self.$module,)*
                }
            }

            /// The mutable version of [`Screens::get`].
            pub fn get_mut(&mut self, view: View) -> &mut dyn Screen {
                match view {
                    View::Overview => self.get_mut(self.overview.pane()),
                    $($(#[$when])* View::$view => &mut self.$module,)*
                }
            }
        }
    };
}

kinds!(screens);

macro_rules! all_together {
    ($($over:ident: $module:ident, $name:literal, $aliases:tt;)*) => {
        /// The multi-cluster screens, at most one of which is active.
        #[derive(Default)]
        pub(in crate::ui) struct Together {
            pub over: Option<TogetherView>,
            $(pub $module: crate::ui::screen::$module::$over,)*
        }

        impl Together {
            /// Returns the active multi-cluster screen, which covers the cluster's own screens.
            pub fn screen(&self) -> Option<&dyn Screen> {
                match self.over? {
                    $(TogetherView::$over => Some(&self.$module),)*
                }
            }

            /// The mutable version of [`Together::screen`].
            pub fn screen_mut(&mut self) -> Option<&mut dyn Screen> {
                match self.over? {
                    $(TogetherView::$over => Some(&mut self.$module),)*
                }
            }
        }
    };
}

together!(all_together);
