//! Performs an action, whether it came from a key, the mouse or the palette. The focused screen
//! gets it first.

use skep_action::plan::{Change, ContentKind, NodeChange};
use skep_cluster::{Availability, Role, ServiceId, Subject};
use skep_session::Command;
use skep_triage::{NextStep, checks::reach::ReachQuery, explain::why};

use crate::{
    actions::{
        self, ActionKind, KeyContext, Requirement, SortKey, action,
        views::{MultiClusterView, View},
    },
    operate::pending::DeferredAction,
    popup::{
        Help, LinePrompt, Palette, Popup,
        prompts::{task::TaskPromptKind, transfer::TransferKind},
        service_menu::ServiceMenu,
    },
    screen::{
        FollowUp, Handled, Screen, availability::has_stopped_service, logs::LogSource,
        preview::Tab, problems::detail::action_for, tasks::TaskScope,
    },
    state::{effect::Effect, other_clusters::Request},
    table::rows::Navigable,
    workspace::Workspace,
};

/// Returns true if `act` would mistake a task list that is still loading for an empty one.
fn needs_tasks(act: ActionKind) -> bool {
    matches!(
        act,
        ActionKind::Shell
            | ActionKind::PortForward
            | ActionKind::RestartTask
            | ActionKind::CopyFiles
            | ActionKind::PreviousLog
            | ActionKind::Rebalance
            | ActionKind::Recover
            | ActionKind::Outdated
    )
}

impl Workspace<'_> {
    /// Performs an action, whether it came from a key, the mouse or the palette.
    pub(crate) fn act(&mut self, act: ActionKind) {
        let action = actions::action(act);
        let needs_object = !matches!(action.requires, Requirement::Nothing | Requirement::Rows);
        if needs_object && self.view_state().context() == KeyContext::Events {
            // Stop following, so that the cursor stays on the event that the action is about.
            self.screens.events.table.step(0);
        }

        if action.writes && self.cluster.is_read_only() {
            return self.cluster.show_toast("Read-only: changes are disabled.");
        }
        if act == ActionKind::OpenMoreLogs
            && let Some(text) = self.view_state().text_for_all_logs()
        {
            let result = self.search_all_logs(&text);
            return self.show_if_error(result);
        }
        if needs_object && self.rejects_selection(Some(act)) {
            return;
        }

        // A page names its own object, so the screen below it has no say.
        if needs_object && self.screens.page_subject.is_some() {
            return self.act_on(act, &self.view_state().action_targets());
        }

        let screen = match self.multi_cluster.screen_mut() {
            Some(overlay) => overlay,
            None => self.screens.focused_mut(),
        };
        match screen.handle_action(act, self.cluster) {
            Handled::No => self.act_on_selection(act),
            Handled::Yes => {}
            Handled::FollowUp(follow_up) => self.follow_up(follow_up),
        }
    }

    /// Does what a screen has asked for in response to an action.
    fn follow_up(&mut self, follow_up: FollowUp) {
        match follow_up {
            FollowUp::OpenProblemLogs => self.open_problem_logs(),
            FollowUp::Step(step) => self.start_step(&step),
            FollowUp::Suppress(act, problem) => self.operator().toggle_suppression(act, problem),
            FollowUp::RotateLog(_) if self.cluster.is_read_only() => self.describe(),
            FollowUp::RotateLog(service) => self.operator().plan_log_rotation(service),
            FollowUp::Reach(url) => match ReachQuery::parse(&[&url]) {
                Ok(query) => self.open_reach(query),
                Err(error) => self.cluster.show_toast(error.to_string()),
            },
            FollowUp::OpenLogAt(service, task, at) => {
                self.act_on_service(ActionKind::OpenLogs, service);
                if let Some(log) = &mut self.screens.logs.log {
                    log.open_excerpt(at, Some(task.into()));
                }
            }
            FollowUp::OpenRequests(lines) => self.open_requests(lines),
            FollowUp::Go(view) => self.act(ActionKind::GoTo(view)),
            FollowUp::PromptHighlight(text) => {
                self.popups.push(Popup::Line(LinePrompt::highlight(&text)))
            }
            FollowUp::Open(cluster, subject) => {
                self.cluster.requests.push(Request::Open(cluster, subject))
            }
        }
    }

    /// Opens the plan of a step, or the place where the user continues.
    fn start_step(&mut self, step: &NextStep) {
        let Some(act) = action_for(step.remedy) else {
            return self.cluster.show_toast("skep can't do this step for you.");
        };
        let selection = std::slice::from_ref(&step.subject);
        match &step.fix {
            _ if actions::action(act).writes && self.cluster.is_read_only() => {
                self.cluster.show_toast("Read-only: changes are disabled.")
            }
            Some(fix) => self.operator().plan_fix(fix),
            None if act == ActionKind::Prune => self.operator().prune(selection),
            None => self.act_on(act, selection),
        }
    }

    /// Performs an action as if the cursor were on `subject`.
    pub(crate) fn act_on_subject(&mut self, act: ActionKind, subject: Subject) {
        let outer = self.screens.page_subject.replace(subject.clone());
        self.act_on(act, &[subject]);
        self.screens.page_subject = outer;
    }

    /// Performs the action that waited for the tasks, if they have loaded.
    pub(crate) fn resume_deferred(&mut self) {
        let Some(action) = self.pending.action.take() else { return };
        let pages = self.popups.extract_if(.., |popup| popup.is_page()).collect();
        self.leave_pages(pages, |workspace| {
            workspace.screens.page_subject = Some(action.under_cursor);
            workspace.act_on(action.kind, &action.selection);
        });
    }

    /// Performs an action that the focused screen did not handle. Operations apply to `selection`.
    pub(crate) fn act_on(&mut self, act: ActionKind, selection: &[Subject]) {
        if needs_tasks(act) && !self.cluster.model.live().is_loaded() {
            let under_cursor = self.view_state().subject().unwrap_or(Subject::Other);
            let action = DeferredAction { kind: act, selection: selection.to_vec(), under_cursor };
            return self
                .operator()
                .wait_for_tasks(|operator| operator.pending.action = Some(action));
        }

        // Below a node's Disk tab, a volume stands for its copy on that node.
        if let (Some(node), [Subject::Volume(name)]) = (self.screens.disk_node.clone(), selection) {
            match act {
                ActionKind::Enter | ActionKind::BrowseVolume if !self.cluster.is_read_only() => {
                    return self.operator().browse_copy(name, &node);
                }
                ActionKind::Remove => return self.operator().remove_copy(name.clone(), vec![node]),
                _ => {}
            }
        }

        let availability = |to| Change::Node(NodeChange::Availability(to));
        let role = |to| Change::Node(NodeChange::Role(to));
        match act {
            // Views and panes
            ActionKind::GoTo(view) => self.open_view(view),
            ActionKind::NextPane => self.screens.cycle_focus(1, self.cluster),
            ActionKind::PreviousPane => self.screens.cycle_focus(-1, self.cluster),
            ActionKind::Zoom if !self.screens.can_zoom() => {
                self.cluster.show_toast("Only the preview and Overview panes can be zoomed.");
            }
            ActionKind::Zoom => self.screens.toggle_zoom(self.cluster),
            ActionKind::PreviousTab => self.step_tab(-1),
            ActionKind::NextTab => self.step_tab(1),
            ActionKind::TogglePreview if self.screens.previewed_list().is_none() => {
                self.cluster.show_toast("This view has no preview.");
            }
            ActionKind::TogglePreview => self.screens.preview.is_hidden ^= true,

            // The cursor and the history
            ActionKind::Down
            | ActionKind::Up
            | ActionKind::Top
            | ActionKind::Bottom
            | ActionKind::HalfDown
            | ActionKind::HalfUp
            | ActionKind::PageDown
            | ActionKind::PageUp => self.navigate(act),
            ActionKind::Enter => self.drill_down(),
            ActionKind::Back | ActionKind::LastView if self.multi_cluster.active.is_some() => {
                self.multi_cluster.active = None
            }
            ActionKind::Back if self.screens.preview.cancel_measurement(self.cluster) => {}
            ActionKind::Back => self.go_back(),
            ActionKind::LastView => self.screens.go_to_last_view(self.cluster),

            ActionKind::Filter => self.prompt_for_search(),
            ActionKind::Palette => self.popups.push(Popup::Palette(Palette::default())),
            ActionKind::Help => self.open_help(Help::default()),

            // Changes to services and stacks
            ActionKind::Scale => self.operator().prompt_for_scale(selection),
            ActionKind::Update | ActionKind::Edit
                if matches!(selection, [Subject::Secret(_) | Subject::Config(_), ..]) =>
            {
                self.operator().rotate_content(selection, act == ActionKind::Edit);
            }
            ActionKind::Create => self.create(selection),
            ActionKind::Update if selection.is_empty() && self.screens.focus() == View::Stacks => {
                self.operator().prompt_for_files(None);
            }
            ActionKind::Update => self.operator().update(selection),
            ActionKind::Edit | ActionKind::Form => self.operator().edit(selection, act),
            ActionKind::Rollback => self.operator().roll_back(selection),
            ActionKind::Force => self.operator().plan(selection, Change::Force),
            ActionKind::Stop => self.operator().plan(selection, Change::Stop),
            ActionKind::Start => self.operator().plan(selection, Change::Start),
            ActionKind::Activate => self.activate(selection),

            // Changes to nodes
            ActionKind::Drain => self.operator().plan(selection, availability(Availability::Drain)),
            ActionKind::Rebalance => self.operator().plan_rebalance(selection),
            ActionKind::Recover => self.operator().recover_maintenance(),
            ActionKind::PauseNode => {
                self.operator().plan(selection, availability(Availability::Pause))
            }
            ActionKind::Promote => self.operator().plan(selection, role(Role::Manager)),
            ActionKind::Demote => self.operator().plan(selection, role(Role::Worker)),
            ActionKind::Labels => self.operator().prompt_for_labels(selection),

            // Removal and cleanup
            ActionKind::Remove => self.operator().remove(selection),
            ActionKind::Prune => self.prune(selection),
            ActionKind::MeasureVolumes if let Some(node) = self.screens.disk_node.clone() => {
                self.cluster.measure_disk(node);
            }
            ActionKind::MeasureVolumes if self.screens.view == View::Volumes => {
                self.cluster.measure_volumes();
            }
            ActionKind::MeasureVolumes if self.screens.preview.measure_disk(self.cluster) => {}
            ActionKind::MeasureVolumes if self.screens.view == View::Nodes => {
                self.show_disk(selection)
            }
            ActionKind::MeasureVolumes => {
                self.cluster.show_toast("Open :volumes to measure volumes.");
            }
            ActionKind::Disk => self.show_disk(selection),

            // Operations on tasks and volumes
            ActionKind::Shell => {
                let under_cursor = self.view_state().subject();
                self.operator().open_shell(under_cursor);
            }
            ActionKind::PortForward => {
                let under_cursor = self.view_state().subject();
                self.operator().prompt_for_forward(under_cursor.as_ref());
            }
            ActionKind::RestartTask => self.operator().restart_task(selection),
            ActionKind::RunOnce => {
                self.operator().prompt_for_command(selection, TaskPromptKind::Run)
            }
            ActionKind::ExecAll => {
                self.operator().prompt_for_command(selection, TaskPromptKind::ExecAll)
            }
            ActionKind::CopyFiles => self.operator().prompt_for_copy(selection),
            ActionKind::BrowseVolume => self.operator().browse_volume(selection),
            ActionKind::BackUpVolume => {
                self.operator().prompt_for_transfer(TransferKind::Backup, selection)
            }
            ActionKind::RestoreVolume => {
                self.operator().prompt_for_transfer(TransferKind::Restore, selection)
            }
            ActionKind::MoveService => {
                self.operator().prompt_for_transfer(TransferKind::Move, selection)
            }
            ActionKind::CopyImage => {
                let image = self.view_state().screen().selected_image();
                self.operator().prompt_for_image_copy(image.as_deref());
            }

            // Logs and pages
            ActionKind::OpenLogs => self.open_logs(),
            ActionKind::NodeLogs => self.open_selected_node_logs(),
            ActionKind::GroupErrors => self.open_errors_of_log(),
            ActionKind::PreviousLog => self.open_previous_log(),
            ActionKind::OpenMoreLogs => self.open_stack_logs_for_selection(),
            ActionKind::Containers => match self.selected_node_and_container() {
                Some((node, container)) => self.open_containers_of(node, container),
                None => self.cluster.show_toast("Select a node first, or use :containers NAME."),
            },
            ActionKind::Describe => self.describe(),
            ActionKind::Yaml => self.open_yaml(),
            ActionKind::Compare => self.compare(),
            ActionKind::CheckNetwork => {
                let under_cursor = self.view_state().subject();
                self.operator().check_network(under_cursor);
            }

            // Lists
            ActionKind::Mark => self.mark(),
            ActionKind::Sort => self.sort(false),
            ActionKind::SortBy(key) => self.sort_by(key),
            ActionKind::Reverse => self.sort(true),
            ActionKind::Copy => self.copy(),

            // Clusters and the display
            ActionKind::Clusters => {
                self.multi_cluster.toggle(MultiClusterView::Clusters, self.cluster)
            }
            ActionKind::NextCluster => self.cluster.requests.push(Request::Cycle(1)),
            ActionKind::PreviousCluster => self.cluster.requests.push(Request::Cycle(-1)),
            ActionKind::Pause => self.toggle_pause(),
            ActionKind::History if !self.screens.is_shown(View::Tasks) => {
                self.open_task_history(selection);
            }
            ActionKind::History => self.screens.tasks.toggle_history(),

            // The Actions panel
            ActionKind::FailedLog => self.open_failed_task_log(),
            ActionKind::FailedRollback => self.operator().roll_back_failed_action(),
            ActionKind::RestorePolicy => self.operator().restore_policy(),
            ActionKind::Dismiss => self.operator().dismiss(),
            ActionKind::Actions => self.open_actions(),

            // The whole cluster
            ActionKind::BlastRadius => self.open_selected_blast_radius(),
            ActionKind::Report => self.cluster.report(),
            ActionKind::Reconnect => {
                self.cluster.model.storage.expire();
                self.cluster.send_command(Command::Reconnect);
            }
            ActionKind::Wall => self.multi_cluster.toggle(MultiClusterView::Wall, self.cluster),
            ActionKind::Versions => self.open_versions(),
            ActionKind::Why => self.open_why(why::Target::Cluster, None),
            ActionKind::NextIncident if self.cluster.settings.is_demo_paced => {
                self.start_next_incident()
            }
            ActionKind::NextIncident => {
                self.cluster.show_toast("Only 'skep --demo' has a next incident.");
            }
            ActionKind::Outdated => self.operator().check_tags(),
            ActionKind::Swarm => self.operator().open_swarm(),
            ActionKind::Stats => self.open_stats(),
            ActionKind::Contexts => self.open_contexts(),

            // The screens that handle these are not focused.
            ActionKind::WidenRange | ActionKind::NarrowRange => {
                let key = self.cluster.key_hint(ActionKind::GoTo(View::Events));
                self.cluster
                    .show_toast(format!("The time range applies to logs and to Events ({key})."));
            }
            ActionKind::Acknowledge | ActionKind::Mute | ActionKind::Silence => {
                let key = self.cluster.key_hint(ActionKind::GoTo(View::Problems));
                self.cluster
                    .show_toast(format!("No problem selected. Press {key} to list problems."));
            }

            // The palette can run these from any view. They apply to the open log, if any.
            ActionKind::Highlight
            | ActionKind::ShowContext
            | ActionKind::NextMatch
            | ActionKind::PreviousMatch
            | ActionKind::NextError
            | ActionKind::PreviousError
            | ActionKind::OnlyTask
            | ActionKind::OnlyNode
            | ActionKind::OnlyStream
            | ActionKind::OnlySeverity
            | ActionKind::Wrap
            | ActionKind::CycleTimestamps => self.act_in_log(act),

            ActionKind::Redraw => self.cluster.effects.push(Effect::Redraw),
            ActionKind::Quit => self.operator().quit(),

            // Popups handle these themselves.
            ActionKind::Reveal
            | ActionKind::CopyPage
            | ActionKind::SavePage
            | ActionKind::ShowPlan
            | ActionKind::ExternalEditor
            | ActionKind::ToggleCanary
            | ActionKind::RotateConfigs
            | ActionKind::ExcludeService
            | ActionKind::KeepTags
            | ActionKind::ProbeNetwork
            | ActionKind::PinToNode
            | ActionKind::UseStopFirst
            | ActionKind::UseEarlierBuild
            | ActionKind::StoreLogin
            | ActionKind::TogglePrePull
            | ActionKind::OtherVersions
            | ActionKind::FollowSuggestion
            | ActionKind::PruneLocal
            | ActionKind::PruneBuildCache
            | ActionKind::PruneData
            | ActionKind::Apply
            | ActionKind::ToggleDiff => {}
        }
    }

    /// Moves the cursor of the focused preview, or else that of the focused screen.
    fn navigate(&mut self, act: ActionKind) {
        if self.screens.preview.has_focus() {
            self.screens.preview.navigable_mut().navigate(act);
        } else if let Some(scrollable) = self.screen_mut().navigable_mut() {
            scrollable.navigate(act);
            self.selection.confirm();
        }
        self.screens.logs.load_older_if_requested(self.cluster);
    }

    /// Starts creating an object of the kind that the focused view lists.
    fn create(&mut self, selection: &[Subject]) {
        match self.screens.focus() {
            View::Services => self.operator().create_service(selection),
            View::Networks => self.popups.push(Popup::NewNetwork(Default::default())),
            View::Secrets => self.operator().create_content(ContentKind::Secret),
            View::Configs => self.operator().create_content(ContentKind::Config),
            _ => self
                .cluster
                .show_toast("Open :services, :networks, :secrets or :configs to create one."),
        }
    }

    /// Starts the selected services that are stopped, or else activates the selected nodes.
    fn activate(&mut self, selection: &[Subject]) {
        if has_stopped_service(selection, self.cluster.model.store()) {
            self.operator().plan(selection, Change::Start);
        } else if matches!(selection, [Subject::Service(_) | Subject::Stack(_), ..]) {
            self.cluster.show_toast("No stopped service or node is selected.");
        } else {
            let change = NodeChange::Availability(Availability::Active);
            self.operator().plan(selection, Change::Node(change));
        }
    }

    fn start_next_incident(&mut self) {
        // The hints lead through each incident from its log to its changes.
        self.screens.preview.select_tab(Tab::Logs, self.cluster.now());
        self.cluster.incident_started_at = Some(self.cluster.manager_now());
        self.cluster.effects.push(Effect::NextIncident);
        self.cluster.show_toast("The next incident starts. It takes a moment to show.");
    }

    fn mark(&mut self) {
        match self.screen_mut().rows_mut() {
            Some(rows) if rows.can_be_marked() => rows.mark(),
            _ => self
                .cluster
                .show_toast("Marking works only in object lists, such as services and nodes."),
        }
    }

    /// Opens the prompt that searches the focused preview, or else filters the focused list.
    fn prompt_for_search(&mut self) {
        if self.screens.view == View::Logs && self.screens.logs.log.is_none() {
            self.open_all_logs();
        }

        let preview = &self.screens.preview;
        let prompt = match preview.tab() {
            _ if !preview.has_focus() => LinePrompt::filter(self.filter_text()),
            Tab::Charts => return self.cluster.show_toast("Charts have no text to search."),
            Tab::Errors | Tab::Settings | Tab::Changes | Tab::Summary | Tab::Tasks | Tab::Disk => {
                LinePrompt::page_search(&preview.search.filter.text)
            }
            // The preview has only the latest lines, so a search continues in the whole log.
            Tab::Logs => {
                self.open_logs();
                if self.screens.view != View::Logs {
                    return;
                }
                LinePrompt::filter(self.filter_text())
            }
        };
        self.popups.push(Popup::Line(prompt));
    }

    /// Switches to another tab, or shows the preview if it is hidden.
    fn step_tab(&mut self, delta: isize) {
        if let Some(tab) = self.screens.next_tab(delta) {
            self.screens.open_tab(tab, self.cluster);
        } else if matches!(self.screens.previewed_list(), Some(View::Services | View::Nodes)) {
            self.screens.preview.is_hidden = false;
        } else {
            self.cluster.show_toast("This view has no tabs.");
        }
    }

    /// Plans a clean-up of what the focused list shows.
    fn prune(&mut self, selection: &[Subject]) {
        let node = self.screens.disk_node.clone();
        match self.screens.focus() {
            View::Nodes => self.operator().prune(selection),
            View::Images => self.operator().prune(node.map(Subject::Node).as_slice()),
            View::Containers | View::Volumes => self.operator().prune_selected(selection, node),
            _ => self.cluster.show_toast("Open Nodes, :images, :containers or :volumes to prune."),
        }
    }

    /// Performs an action on the open log, even if it does not have focus.
    fn act_in_log(&mut self, act: ActionKind) {
        let handled = self.screens.logs.handle_action(act, self.cluster);
        if let Handled::FollowUp(FollowUp::PromptHighlight(text)) = handled {
            self.popups.push(Popup::Line(LinePrompt::highlight(&text)));
        }
    }

    /// Shows a toast if the result is an error.
    pub(crate) fn show_if_error(&mut self, result: Result<(), String>) {
        if let Err(error) = result {
            self.cluster.show_toast(error);
        }
    }

    /// Returns the filter text of the focused list.
    pub(crate) fn filter_text(&self) -> &str {
        self.view_state().screen().rows().map_or("", |rows| rows.filter_text())
    }

    pub(crate) fn set_filter(&mut self, text: &str) {
        if let Some(rows) = self.screen_mut().rows_mut() {
            rows.set_filter(text);
        }
    }

    fn sort_by(&mut self, key: SortKey) {
        let message = self.screen_mut().rows_mut().and_then(|rows| rows.sort_by(key));
        match message {
            Some(message) => self.cluster.show_toast(message),
            None if key == SortKey::Memory => self.open_view(View::Usage),
            None => self.cluster.show_toast("This view has no such column."),
        }
    }

    fn sort(&mut self, reverse: bool) {
        if let Some(rows) = self.screen_mut().rows_mut() {
            let message = rows.sort(reverse);
            self.cluster.show_toast(message);
        }
    }

    /// Performs an action on the given service, regardless of the selection.
    pub(crate) fn act_on_service(&mut self, act: ActionKind, id: ServiceId) {
        if actions::action(act).writes && self.cluster.is_read_only() {
            return self.cluster.show_toast("Read-only: changes are disabled.");
        }
        match act {
            ActionKind::Enter => self.open_tasks(TaskScope::Service(id)),
            ActionKind::OpenLogs => {
                let name = self.cluster.service_name(&id);
                self.follow_log(LogSource::Services(vec![id]), name);
                self.go_to(View::Logs);
            }
            _ => self.act_on_subject(act, Subject::Service(id)),
        }
    }

    /// Performs an action on the selection. In a log, that is the task or the service of the
    /// selected line. If the log has several services and no selected line, the user is
    /// asked for one.
    pub(crate) fn act_on_selection(&mut self, act: ActionKind) {
        let state = self.view_state();
        let store = self.cluster.model.store();
        let targets = state.action_targets();
        let requires = action(act).requires;
        let needs_service = match requires {
            Requirement::Service | Requirement::Task => true,
            Requirement::Object | Requirement::Removable => targets.is_empty(),
            _ => false,
        };

        let Some(log) = self
            .screens
            .logs
            .log
            .as_ref()
            .filter(|_| needs_service && state.context() == KeyContext::Log)
        else {
            return self.act_on(act, &targets);
        };

        let task = log.selected_source().and_then(|source| store.task(source.task()?));
        let task = task.filter(|task| requires == Requirement::Task && store.is_running(task));
        match (task, log.target_services(store).as_slice()) {
            (Some(task), _) => {
                self.act_on_subject(act, Subject::Task(task.id.clone(), task.service.clone()))
            }
            (None, []) => self.act_on(act, &targets),
            (None, [id]) => self.act_on_subject(act, Subject::Service(id.clone())),
            (None, ids) => {
                self.popups.push(Popup::ServiceMenu(ServiceMenu::new(act, ids, self.cluster)))
            }
        }
    }
}
