//! Settings for the wall.

use std::time::Duration;

use skep_config::WallPage;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WallSettings {
    /// Whether to show the wall at startup.
    pub open_at_startup: bool,
    /// The pages that are shown in turn.
    pub pages: Vec<WallPage>,
    /// How long each page is shown.
    pub page_interval: Duration,
    /// Whether to ring the terminal bell for a new critical finding.
    pub bell: bool,
    /// The command and arguments to run for a new critical finding.
    pub on_critical: Vec<String>,
}

impl Default for WallSettings {
    fn default() -> Self {
        Self {
            open_at_startup: false,
            pages: vec![WallPage::Board],
            page_interval: Duration::from_secs(10),
            bell: false,
            on_critical: Vec::new(),
        }
    }
}
