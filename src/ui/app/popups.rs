//! Implements the operations that popups perform on the underlying workspace.

use std::path::PathBuf;

use serde_json::Value;

use crate::{
    action::plan::maintenance::ApprovedMaintenance,
    action::plan::{
        ApprovedPlan, ApprovedPlugin, ApprovedShell, ApprovedStack, Change, Document, Plan, Target,
        task::{ApprovedTaskPlan, TaskPlan},
    },
    cluster::{ConfigId, NodeId, ServiceId, Subject, TaskId},
    config::PluginMode,
    session::StackRequest,
    ui::{
        app::{
            cluster::Cluster,
            settings::{FormPurpose, StackPlanOptions},
            workspace::Workspace,
        },
        input::actions::{ActionKind, KeyContext},
        operate::{Operator, operations::Deferred},
        popup::{CompletionSources, Host, Popup, behavior::Operate},
    },
};

/// Maximum number of commands in the palette's history.
const MAX_RECENT_COMMANDS: usize = 8;

impl Host for Workspace<'_> {
    fn compare(&mut self, configs: &[ConfigId]) {
        self.compare_configs(configs);
    }

    fn operator(&mut self) -> Box<dyn Operate + '_> {
        Box::new(Self::operator(self))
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

    /// Runs a palette command. On failure, the palette stays open and shows the error.
    fn run_palette_command(&mut self, command: String, key: &str) {
        if let Err(error) = self.run_command(&command) {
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

    fn start_plugin(&mut self, approved: ApprovedPlugin, mode: PluginMode) {
        self.launch_plugin(approved, mode);
    }

    fn set_filter(&mut self, text: &str) {
        Self::set_filter(self, text);
    }

    fn set_highlight(&mut self, text: &str) {
        Self::set_highlight(self, text);
    }

    fn show_logs(&mut self, subject: Subject) {
        self.open_logs_for(subject);
    }

    fn show_help(&mut self, context: KeyContext) {
        self.open_help(context);
    }

    fn show_yaml(&mut self, subject: &Subject) {
        Self::open_yaml_for(self, subject);
    }

    fn navigate_to(&mut self, subject: &Subject) {
        self.show_object(subject);
    }
}

impl Operate for Operator<'_> {
    fn edit(&mut self, selection: &[Subject]) {
        Self::edit(self, selection);
    }

    fn resume_in_editor(&mut self, document: Document, spec: Value) {
        Self::resume_in_editor(self, document, spec);
    }

    fn read_for_form(&mut self, service: ServiceId, purpose: FormPurpose) {
        Self::read_for_form(self, service, purpose);
    }

    fn open_empty_form(&mut self) {
        Self::open_empty_form(self);
    }

    fn read_and_plan(&mut self, targets: Vec<Target>, change: Change) {
        Self::read_and_plan(self, targets, change);
    }

    fn open_plan(&mut self, plan: Plan, notice: Option<String>) {
        Self::open_plan(self, plan, notice);
    }

    fn apply_plan(&mut self, approved: ApprovedPlan) -> bool {
        Self::apply_plan(self, approved)
    }

    fn plan_graceful_drain(&mut self, node: NodeId) {
        self.after_tasks_load(Deferred::GracefulDrain(node));
    }

    fn start_maintenance(&mut self, approved: ApprovedMaintenance) {
        Self::start_maintenance(self, approved);
    }

    fn prompt_for_files(&mut self, stack: Option<&str>) {
        Self::prompt_for_files(self, stack);
    }

    fn rotate_content(&mut self, selection: &[Subject], opens_editor: bool) {
        Self::rotate_content(self, selection, opens_editor);
    }

    fn plan_stack(&mut self, options: StackPlanOptions) {
        Self::plan_stack(self, options);
    }

    fn list_dir(&mut self, dir: PathBuf) {
        Self::list_dir(self, dir);
    }

    fn stop_recording(&mut self) {
        Self::stop_recording(self);
    }

    fn apply_stack_plan(&mut self, approved: ApprovedStack, request: StackRequest) -> bool {
        Self::apply_stack_plan(self, approved, request)
    }

    fn open_task_plan(&mut self, plan: TaskPlan) {
        Self::open_task_plan(self, plan);
    }

    fn start_task(&mut self, approved: ApprovedTaskPlan) {
        Self::start_task(self, approved);
    }

    fn confirm_shell(&mut self, task: &TaskId) {
        Self::confirm_shell(self, task);
    }

    fn start_shell(&mut self, approved: ApprovedShell) {
        Self::start_shell(self, approved);
    }
}
