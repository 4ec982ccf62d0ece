//! Performs the requests of popups.

use crate::{
    pane::search::PageSearch,
    popup::{CompletionSources, Popup, request::PopupRequest},
    state::{effect::Effect, other_clusters::Request},
    workspace::Workspace,
};

/// Maximum number of commands in the palette's history.
const MAX_RECENT_COMMANDS: usize = 8;

impl Workspace<'_> {
    /// Performs what a popup has asked for.
    pub(crate) fn perform(&mut self, request: PopupRequest) {
        match request {
            PopupRequest::Operate(request) => {
                if self.operator().perform(request) {
                    self.screens.clear_marks();
                }
            }
            PopupRequest::Act(act) => self.act(act),
            PopupRequest::ActOnService(act, id) => self.act_on_service(act, id),
            PopupRequest::ActOnSubject(act, subject) => self.act_on_subject(act, subject),
            PopupRequest::RunCommand { command, shortcut } => {
                self.run_palette_command(command, &shortcut)
            }
            PopupRequest::StartPlugin(approved, mode) => self.launch_plugin(*approved, mode),

            PopupRequest::Open(popup) => self.popups.push(*popup),
            PopupRequest::OpenHelp(help) => self.open_help(help),
            PopupRequest::OpenLogs(subject) => self.open_logs_for(subject),
            PopupRequest::OpenYaml(subject) => self.open_yaml_for(&subject),
            PopupRequest::CompareConfig(id) => self.compare_configs(&[id]),
            PopupRequest::ShowObject(subject) => self.show_object(&subject),
            PopupRequest::OpenCluster(no) => self.cluster.requests.push(Request::Open(no, None)),

            PopupRequest::SetFilter(text) => self.set_filter(&text),
            PopupRequest::SetHighlight(text) => self.set_highlight(&text),
            PopupRequest::SearchPage(text) => self.search_page(&text),
            PopupRequest::PreviewTheme => self.preview_theme(),
            PopupRequest::RestoreTheme(theme) => self.cluster.settings.appearance.theme = theme,

            PopupRequest::ShowToast(message) => self.cluster.show_toast(message),
            PopupRequest::ShowStickyToast(message) => self.cluster.show_sticky_toast(message),
            PopupRequest::ShowWarning(message) => self.cluster.show_warning(message),
            PopupRequest::ShowUnboundKey(key) => self.cluster.show_unbound_key_hint(&key),
            PopupRequest::Copy { text, description, note } => {
                self.cluster.copy(text, description, note)
            }
            PopupRequest::Suppress(problem, quiet) => {
                self.operator().suppress(&problem, Some(quiet))
            }
            PopupRequest::MeasureDisk(node) => self.cluster.measure_disk(node),
            PopupRequest::EditExternally(request) => {
                self.cluster.effects.push(Effect::Edit(self.cluster.no, request))
            }
            PopupRequest::Effect(effect) => self.cluster.effects.push(effect),
        }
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
        self.preview_theme();
    }

    /// Previews the theme that is highlighted in the palette.
    fn preview_theme(&mut self) {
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

    fn search_page(&mut self, text: &str) {
        match self.popups.iter_mut().rfind(|popup| popup.is_page()) {
            Some(Popup::Page(page)) => page.search = PageSearch::new(text),
            Some(Popup::Files(browser)) => browser.set_search(text),
            _ => self.screens.preview.search = PageSearch::new(text),
        }
    }
}
