//! Decides which list has the preview, and how the two share their area.

use ratatui::layout::Rect;
use skep_cluster::Subject;

use crate::{
    actions::views::View,
    screen::{
        preview::{Preview, Tab},
        registry::Screens,
    },
    state::cluster::Cluster,
};

/// The rows of a list's borders and column headings.
const LIST_CHROME_HEIGHT: usize = 3;
/// The share of the height that a long list takes.
const MAX_LIST_PERCENT: usize = 65;
/// The rows of the Disk tab, including its borders.
pub(super) const DISK_TAB_HEIGHT: usize = 10;
/// The smallest area that has room for a list and the preview.
const MIN_SHARED_HEIGHT: u16 = 12;

/// How the objects in the preview relate to the keys.
#[derive(Clone, Copy)]
pub struct Role {
    /// The number of marked rows that keys act on.
    pub marked: usize,
    /// The number of marked rows that a filter hides. Keys ignore them.
    pub hidden_marks: usize,
    /// The pane that keys act on instead, if the preview's list doesn't have the focus.
    pub other_focus: Option<View>,
    /// Whether the list is one of usage, which explains missing samples itself.
    pub is_below_usage: bool,
}

impl Screens {
    /// Returns the list whose cursor the preview follows, even if the preview is hidden.
    pub fn previewed_list(&self) -> Option<View> {
        match self.view {
            View::Overview if !self.overview.zoomed => Some(View::Services),
            View::Services
            | View::Tasks
            | View::Stacks
            | View::Nodes
            | View::Networks
            | View::Secrets
            | View::Configs
            | View::Volumes
            | View::Containers => Some(self.view),
            _ => None,
        }
    }

    /// Returns the objects that the preview should show, which are those that a key would act on.
    pub fn preview_subjects(&self, cluster: &Cluster) -> Vec<Subject> {
        let list = self.previewed_list().filter(|_| !self.preview.is_hidden);
        list.map(|list| self.get(list).action_targets(cluster)).unwrap_or_default()
    }

    /// Returns how the preview's objects relate to the keys.
    pub fn preview_role(&self) -> Role {
        let rows = self.previewed_list().and_then(|list| self.get(list).rows());
        let (marked, hidden_marks) = rows.map_or((0, 0), |rows| rows.mark_counts());
        let other_focus = (!self.previews_focus()).then(|| self.focus());
        Role { marked, hidden_marks, other_focus, is_below_usage: self.shows_usage }
    }

    /// Returns true if the preview shows the selection of the focused list.
    pub fn previews_focus(&self) -> bool {
        self.preview.has_subject() && self.previewed_list() == Some(self.focus())
    }
}

impl Preview {
    pub fn has_subject(&self) -> bool {
        !self.subjects.is_empty()
    }

    /// Splits `area` between a list with `rows` rows and the preview, if the preview is shown.
    pub fn split(&self, area: Rect, rows: usize) -> (Rect, Option<Rect>) {
        if !self.has_subject() || area.height < MIN_SHARED_HEIGHT {
            return (area, None);
        }

        let mut max_height = usize::from(area.height) * MAX_LIST_PERCENT / 100;
        if self.tab() == Tab::Disk {
            let remaining = usize::from(area.height).saturating_sub(DISK_TAB_HEIGHT);
            max_height = max_height.min(remaining.max(2 * LIST_CHROME_HEIGHT));
        }
        let height = (rows + LIST_CHROME_HEIGHT).min(max_height) as u16;
        (
            Rect { height, ..area },
            Some(Rect { y: area.y + height, height: area.height - height, ..area }),
        )
    }
}
