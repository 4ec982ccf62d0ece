//! CPU and memory usage: the columns, the charts, and the order in which `%` shows a list.

pub(crate) mod charts;
pub(crate) mod columns;

use crate::{
    actions::views::View,
    screen::{preview::Tab, registry::Screens},
};

impl Screens {
    /// Returns the list that `%` sorts by memory: the focused one, or else Services.
    pub(super) fn usage_list(&self) -> View {
        match self.focus() {
            view @ (View::Tasks | View::Nodes | View::Stacks) if view == self.view => view,
            _ => View::Services,
        }
    }

    /// Sorts the current list by memory and shows its charts, or else takes that back.
    pub(super) fn show_usage(&mut self, is_shown: bool) {
        if std::mem::replace(&mut self.shows_usage, is_shown) == is_shown {
            return;
        }
        let layout = (self.view == View::Services).then(|| self.usage_layout.clone());
        match self.get_mut(self.view).rows_mut() {
            Some(rows) if is_shown => rows.rank_by("MEM", layout),
            Some(rows) => rows.restore_order(),
            None => {}
        }
        if self.view == View::Services {
            self.preview.service_tab = if is_shown { Tab::Charts } else { Tab::Logs };
        }
    }
}
