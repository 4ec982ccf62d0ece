//! Decides which list has the preview, and how the two share their area.

use ratatui::layout::Rect;

use super::Preview;
use crate::{
    cluster::Subject,
    ui::{
        app::cluster::Cluster,
        screen::{kinds::View, registry::Screens},
    },
};

/// The rows of a list's borders and column headings.
const LIST_CHROME_HEIGHT: usize = 3;
/// The share of the height that a long list takes.
const MAX_LIST_PERCENT: usize = 55;
/// The smallest area that has room for a list and the preview.
const MIN_SHARED_HEIGHT: u16 = 12;

impl Screens {
    /// Returns the list whose cursor the preview follows, even if the preview is hidden.
    pub fn previewed_list(&self) -> Option<View> {
        match self.view {
            View::Overview if !self.overview.zoomed => Some(View::Services),
            View::Services | View::Tasks | View::Stacks => Some(self.view),
            _ => None,
        }
    }

    /// Returns the object that the preview should show.
    pub fn preview_subject(&self, cluster: &Cluster) -> Option<Subject> {
        self.get(self.previewed_list().filter(|_| !self.preview.is_hidden)?).subject(cluster)
    }

    /// Returns true if the preview shows the selection of the focused list.
    pub fn previews_focus(&self) -> bool {
        self.preview.has_subject() && self.previewed_list() == Some(self.focus())
    }
}

impl Preview {
    pub fn has_subject(&self) -> bool {
        self.subject.is_some()
    }

    /// Splits `area` between a list with `rows` rows and the preview, if the preview is shown.
    pub fn split(&self, area: Rect, rows: usize) -> (Rect, Option<Rect>) {
        if !self.has_subject() || area.height < MIN_SHARED_HEIGHT {
            return (area, None);
        }
        let height = (rows + LIST_CHROME_HEIGHT)
            .min(usize::from(area.height) * MAX_LIST_PERCENT / 100) as u16;
        (
            Rect { height, ..area },
            Some(Rect { y: area.y + height, height: area.height - height, ..area }),
        )
    }
}
