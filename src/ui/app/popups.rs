//! Implements the operations that popups perform on the underlying workspace.

use skep_action::plan::{Approved, PluginPlan};
use skep_cluster::{ConfigId, ServiceId, Subject};
use skep_config::PluginMode;

use crate::{
    app::{cluster::Cluster, workspace::Workspace},
    input::actions::ActionKind,
    operate::Operator,
    popup::{CompletionSources, Help, Host, Popup, pages::search::PageSearch},
};

/// Maximum number of commands in the palette's history.
const MAX_RECENT_COMMANDS: usize = 8;

impl Host for Workspace<'_> {
    fn compare(&mut self, configs: &[ConfigId]) {
        self.compare_configs(configs);
    }

    fn operator(&mut self) -> Operator<'_> {
        Self::operator(self)
    }

    fn clear_marks(&mut self) {
        self.screens.clear_marks();
    }

    fn cluster_mut(&mut self) -> &mut Cluster {
        self.cluster
    }

    fn act(&mut self, act: ActionKind) {
        Self::act(self, act);
    }

    fn act_on_service(&mut self, act: ActionKind, id: ServiceId) {
        Self::act_on_service(self, act, id);
    }

    fn act_on_subject(&mut self, act: ActionKind, subject: Subject) {
        Self::act_on_subject(self, act, subject);
    }

    /// Runs a palette command. On failure, the palette stays open and shows the error.
    fn run_palette_command(&mut self, command: String, key: &str) {
        let mut result = Ok(());
        let pages = self.popups.drain(..self.popups.len().saturating_sub(1)).collect();
        self.leave_pages(pages, |workspace| result = workspace.run_command(&command));
        if let Err(error) = result {
            if let Some(Popup::Palette(palette)) = self.popups.last_mut() {
                palette.error = Some(error);
            }
        } else {
            self.cluster.popup_memory.commands.retain(|c| *c != command);
            self.cluster.popup_memory.commands.insert(0, command.clone());
            self.cluster.popup_memory.commands.truncate(MAX_RECENT_COMMANDS);
            if !key.is_empty() && self.cluster.toast().is_none() {
                self.cluster.show_toast(format!("Tip: the shortcut for {command} is {key}"));
            }
        }
        self.preview();
    }

    /// Previews the theme that is highlighted in the palette.
    fn preview(&mut self) {
        let names = CompletionSources::new(self.view_state());
        let Some(Popup::Palette(palette)) = self.popups.last() else { return };
        let suggestions = palette.suggestions(&names);
        let name = suggestions.get(palette.selected).and_then(|s| s.command.strip_prefix("theme "));
        let theme = name
            .filter(|n| !n.is_empty())
            .map(|n| self.cluster.settings.appearance.themes.get(Some(n)));
        let Some(Popup::Palette(palette)) = self.popups.last_mut() else { return };
        match theme {
            Some(Ok(theme)) => {
                let original =
                    std::mem::replace(&mut self.cluster.settings.appearance.theme, theme);
                palette.original_theme.get_or_insert(original);
            }
            Some(Err(error)) => palette.error = Some(error.to_string()),
            None => {
                if let Some(theme) = palette.original_theme.take() {
                    self.cluster.settings.appearance.theme = theme;
                }
            }
        }
    }

    fn start_plugin(&mut self, approved: Approved<PluginPlan>, mode: PluginMode) {
        self.launch_plugin(approved, mode);
    }

    fn set_filter(&mut self, text: &str) {
        Self::set_filter(self, text);
    }

    fn set_highlight(&mut self, text: &str) {
        Self::set_highlight(self, text);
    }

    fn search_page(&mut self, text: &str) {
        if let Some(Popup::Page(page)) = self.popups.iter_mut().rfind(|popup| popup.is_page()) {
            page.search = PageSearch::new(text);
        } else {
            self.screens.preview.search = PageSearch::new(text);
        }
    }

    fn show_logs(&mut self, subject: Subject) {
        self.open_logs_for(subject);
    }

    fn show_help(&mut self, help: Help) {
        self.open_help(help);
    }

    fn show_yaml(&mut self, subject: &Subject) {
        Self::open_yaml_for(self, subject);
    }

    fn navigate_to(&mut self, subject: &Subject) {
        self.show_object(subject);
    }
}
