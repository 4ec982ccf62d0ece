//! The popup that shows the progress of the latest cleanup.

use crossterm::event::{KeyCode, KeyEvent};
use ratatui::{Frame, layout::Rect};
use skep_base::text::bar;
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    pane::scroll::Scroll,
    popup::{
        behavior::{PopupBehavior, Reaction, redraw},
        plan::{ConfirmDialog, PlanSheet},
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    table::rows::Navigable,
};

const MAX_WIDTH: u16 = 100;
/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 30;

#[derive(Debug, Default)]
pub struct CleanupPopup {
    scroll: Scroll,
}

impl CleanupPopup {
    fn progress_dialog(&self, cluster: &Cluster, width: u16) -> Option<ConfirmDialog<'_>> {
        let cleanup = cluster.operations.cleanup.as_ref()?;
        let progress = &cleanup.progress;
        let (state, slot) = match (progress.is_finished(), progress.is_success()) {
            (false, _) => ("In progress", Slot::Busy),
            (true, true) => ("Done", Slot::Ok),
            (true, false) => ("Incomplete", Slot::Warn),
        };
        let (done, total) = progress.counts();
        let mut sheet = PlanSheet::new(cluster, usize::from(width) - 4);
        let filled = bar(done as u64, total as u64, BAR_WIDTH);
        sheet.paragraph(0, &format!("{filled} {done}/{total}"), slot);
        sheet.paragraph(0, &progress.summary(), Slot::Text);
        for failure in progress.failures() {
            sheet.paragraph(0, &format!("! {failure}"), Slot::Warn);
        }
        Some(ConfirmDialog {
            title: format!("{state}: {}", cleanup.title),
            width,
            lines: sheet.lines,
            scroll: &self.scroll,
            prompt: None,
            keys: Vec::new(),
        })
    }
}

impl PopupBehavior for CleanupPopup {
    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        match below.cluster.settings.keymap.lookup(KeyContext::Plan, key).map(|action| action.kind)
        {
            Some(ActionKind::Back) => return Reaction::Cancel,
            _ if key.code == KeyCode::Enter => return Reaction::Cancel,
            Some(ActionKind::Redraw) => return redraw(),
            Some(act) => _ = self.scroll.navigate(act),
            None => {}
        }
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        if let Some(dialog) = self.progress_dialog(below.cluster, (area.width - 4).min(MAX_WIDTH)) {
            dialog.draw(below, frame, area);
        }
    }
}
