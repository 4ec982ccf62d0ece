//! Actions that change the cluster, from the key press to the API request.
//!
//! An action passes through these modules, in order:
//!
//! 1. [`terminal::event_loop`](crate::ui::terminal::event_loop) receives the key. At the end of
//!    each iteration it runs effects and sends commands to [`Sessions`](crate::session::Sessions).
//! 2. [`app`](crate::ui::app): [`App::update`](crate::ui::App::update) borrows the active cluster.
//! 3. [`input::dispatch`](crate::ui::input::dispatch) routes the key to the top popup or an action.
//! 4. This module selects the targets, opens the prompt, requests the documents, builds the plan
//!    and sends the command that applies it.
//! 5. [`popup::prompt_for_selection`](crate::ui::popup::ask) prompts for a value.
//! 6. `session::actor::commands` receives the command in the cluster's session.
//! 7. `session::operations` reads the documents, and later applies the approved plan.
//! 8. [`app::session_events`](crate::ui::app::session_events) handles the responses.
//! 9. [`popup::plan`](crate::ui::popup::plan) shows the plan and asks for confirmation.
//! 10. [`action::execute`](crate::action::execute) sends one write per step and never repeats it.
//! 11. `engine::writes` makes the API requests.
//!
//! In addition, [`crate::action::plan`] builds plans from documents, [`outcome`] handles the
//! results of the requests, and [`progress`] displays them.

pub(in crate::ui) mod connected_manager;
pub(in crate::ui) mod operations;
pub(in crate::ui) mod outcome;
pub(in crate::ui) mod progress;
pub(in crate::ui) mod report;
pub(in crate::ui) mod rollback;
pub(in crate::ui) mod shell;
pub(in crate::ui) mod stack_card;
pub(in crate::ui) mod stacks;

use std::path::PathBuf;

use crate::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{
            ApprovedPlan, ApprovedShell, ApprovedStack, Change, Document, NodeChange, Plan,
            Skipped, Target, format_labels,
        },
    },
    cluster::{DataKind, NodeId, Role, ServiceId, Subject, TaskId},
    grant::WriteGrant,
    session::{Command, StackRequest, Token},
    ui::{
        app::{
            cluster::Cluster,
            settings::{PendingOperation, StackPlanOptions},
            workspace::Workspace,
        },
        input::line_editor::LineEditor,
        popup::{
            Editor, Operate, PlanPopup, Popup, PromptKind, ValuePrompt, Waiting,
            value_prompt::current_value,
        },
    },
};

impl Workspace<'_> {
    /// Returns the services that an action applies to.
    pub(in crate::ui) fn targets(&self) -> Vec<ServiceId> {
        self.view_state().target_services()
    }

    /// Returns the nodes that an action applies to.
    fn node_targets(&self) -> Vec<Target> {
        let node = |subject| match subject {
            Subject::Node(id) => Some(Target::from(id)),
            _ => None,
        };
        self.view_state().action_targets().into_iter().filter_map(node).collect()
    }

    pub(in crate::ui) fn prompt_for_selection(&mut self, kind: PromptKind) {
        let targets = self.targets();
        self.prompt_for_services(kind, targets);
    }

    pub(in crate::ui) fn prompt_for_services(&mut self, kind: PromptKind, targets: Vec<ServiceId>) {
        if targets.is_empty() {
            return self.cluster.show_toast("no service is selected");
        }
        let store = self.cluster.model.live();
        let services: Vec<_> = targets.iter().filter_map(|id| store.service(id)).collect();
        let verb = match kind {
            PromptKind::Scale => {
                let unscalable: Vec<_> =
                    services.iter().filter(|s| !s.mode.can_scale() && !s.is_unreadable).collect();
                if !unscalable.is_empty() && unscalable.len() == services.len() {
                    let first = unscalable[0];
                    let message = format!(
                        "{} is {}: scale can only be used with replicated or replicated-job mode",
                        first.name,
                        first.mode.as_str()
                    );
                    return self.cluster.show_toast(message);
                }
                "Scale"
            }
            PromptKind::Image | PromptKind::Labels => "Update image of",
        };
        let initial_value = current_value(kind, services.into_iter());
        let title = format!("{verb} {}", self.cluster.services_label(&targets));
        let targets = targets.into_iter().map(Target::from).collect();
        let input = LineEditor::prefilled(&initial_value);
        self.popups.push(Popup::ValuePrompt(ValuePrompt {
            kind,
            targets,
            title,
            initial_value,
            input,
            error: None,
            pending_request: None,
        }));
    }

    pub(in crate::ui) fn plan_for_selection(&mut self, change: Change) {
        let targets = self.targets();
        self.plan_change(targets, change);
    }

    /// Reads the documents and then shows the plan.
    pub(in crate::ui) fn plan_change(&mut self, targets: Vec<ServiceId>, change: Change) {
        if targets.is_empty() {
            return self.cluster.show_toast("no service is selected");
        }
        let names = self.cluster.services_label(&targets);
        self.read_and_plan(targets.into_iter().map(Target::from).collect(), &names, change);
    }

    /// Plans a change of the marked nodes, or of the one under the cursor.
    pub(in crate::ui) fn plan_node(&mut self, change: NodeChange) {
        let targets = self.node_targets();
        if targets.is_empty() {
            return self.cluster.show_toast("no node is selected");
        }
        let may_reduce_quorum =
            matches!(change, NodeChange::Role(Role::Worker) | NodeChange::Remove);
        if may_reduce_quorum && targets.len() > 1 {
            return self.cluster.show_toast(
                "Select a single node. Each one affects the managers' fault tolerance.",
            );
        }
        let names = self.cluster.targets_label(&targets);
        self.read_and_plan(targets, &names, Change::Node(change));
    }

    /// Prompts for the labels of the selected node.
    pub(in crate::ui) fn prompt_for_selected_labels(&mut self) {
        match self.node_targets().as_slice() {
            [Target::Node(id)] => self.prompt_for_labels(id),
            [] => self.cluster.show_toast("no node is selected"),
            _ => self
                .cluster
                .show_toast("Select a single node to edit labels. Esc clears the marks."),
        }
    }

    pub(in crate::ui) fn prompt_for_labels(&mut self, id: &NodeId) {
        let Some(node) = self.cluster.model.live().node(id) else { return };
        let labels = format_labels(node.labels.iter().map(|(k, v)| (&**k, &**v)));
        let title = format!("Labels of {}", self.cluster.model.live().node_label(&node.id));
        self.popups.push(Popup::ValuePrompt(ValuePrompt {
            kind: PromptKind::Labels,
            targets: vec![id.clone().into()],
            title,
            // Typing should edit the existing labels instead of replacing them.
            input: LineEditor::with_text(&labels),
            initial_value: labels,
            error: None,
            pending_request: None,
        }));
    }

    /// Opens the editor on the spec of the service under the cursor.
    pub(in crate::ui) fn edit_selected(&mut self) {
        match self.targets().as_slice() {
            [id] => self.edit(id.clone()),
            [] => self.cluster.show_toast("no service is selected"),
            _ if matches!(self.view_state().subject(), Some(Subject::Stack(_))) => {
                self.cluster.show_toast(
                    "Select a single service to edit. Enter lists the stack's services.",
                );
            }
            _ => self.cluster.show_toast("Select a single service to edit. Esc clears the marks."),
        }
    }
}

impl Operate for Workspace<'_> {
    fn read_and_plan(&mut self, targets: Vec<Target>, names: &str, change: Change) {
        let token = self.cluster.new_token();
        let description = format!("{} {names}", change.verb());
        match self.popups.last_mut() {
            Some(Popup::ValuePrompt(prompt)) => prompt.pending_request = Some(token),
            _ => self.popups.push(Popup::Waiting(Waiting { token, description, verb: "Reading" })),
        }
        self.cluster.operations.pending = Some((token, PendingOperation::Plan(change)));
        self.cluster.send_command(Command::Documents(token, targets));
    }

    /// Opens the editor on a service's spec.
    fn edit(&mut self, target: ServiceId) {
        let token = self.cluster.new_token();
        let description = format!("the spec of {}", self.cluster.service_name(&target));
        self.popups.push(Popup::Waiting(Waiting { token, description, verb: "Reading" }));
        self.cluster.operations.pending = Some((token, PendingOperation::Edit));
        self.cluster.send_command(Command::Documents(token, vec![target.into()]));
    }

    fn open_plan(&mut self, mut plan: Plan, notice: Option<String>) {
        if self.cluster.settings.grant.as_ref().is_some_and(WriteGrant::requires_typed_confirmation)
        {
            plan.require_typed_confirmation();
        }
        if plan.is_empty() {
            let reason = join_reasons(&plan.skipped);
            match self.popups.last_mut() {
                Some(Popup::ValuePrompt(prompt)) => prompt.error = Some(reason),
                Some(Popup::Editor(editor)) => editor.show_error(reason),
                _ => self.cluster.show_toast(reason),
            }
            return;
        }
        self.popups.push(Popup::Plan(PlanPopup::new(plan, notice)));
    }

    /// Sends an approved plan and tracks each of its steps.
    fn apply_plan(&mut self, approved: ApprovedPlan) {
        let targets = approved.plan().steps.iter().map(|step| &step.target);
        if let Some(reason) = self.cluster.deploy_conflict(targets) {
            return self.cluster.show_warning(reason);
        }
        let started_at = self.cluster.manager_now();
        for step in &approved.plan().steps {
            self.cluster.follow(ActionTracker::new(step, started_at));
        }
        self.popups.clear();
        self.screens.clear_marks();
        self.cluster.send_command(Command::Apply(approved));
    }

    fn prompt_for_files(&mut self, stack: Option<&str>) {
        self.prompt_for_files(stack);
    }

    fn plan_stack(&mut self, options: StackPlanOptions) {
        self.record_stack(options);
    }

    fn list_dir(&mut self, folder: PathBuf) {
        let token = self.cluster.new_token();
        if let Some(Popup::StackFiles(prompt)) = self.popups.last_mut() {
            prompt.start_completion(token);
        }
        self.cluster.send_command(Command::ListDirectory(token, folder));
    }

    fn stop_recording(&mut self) {
        self.cancel_recording();
    }

    fn apply_stack_plan(&mut self, approved: ApprovedStack, request: StackRequest) {
        self.send_stack(approved, request);
    }

    fn confirm_shell(&mut self, task: &TaskId) {
        self.confirm_shell_in(task);
    }

    fn start_shell(&mut self, approved: ApprovedShell) {
        self.start_approved_shell(approved);
    }
}

impl Workspace<'_> {
    /// Handles the response to a request for documents.
    pub(in crate::ui) fn documents(&mut self, token: Token, result: Result<Vec<Document>, String>) {
        let Some((_, pending)) = self.cluster.operations.pending.take_if(|(t, _)| *t == token)
        else {
            return;
        };
        // Close the waiting popup. A prompt stays open below the plan so that Esc returns to it.
        if matches!(self.popups.last(), Some(Popup::Waiting(Waiting { token: t, .. })) if *t == token)
        {
            self.popups.pop();
        }
        if let Some(Popup::ValuePrompt(prompt)) = self.popups.last_mut() {
            prompt.pending_request = None;
            prompt.error = result.as_ref().err().cloned();
        }
        match (result, pending) {
            (Err(error), _) => {
                if !matches!(self.popups.last(), Some(Popup::ValuePrompt(_))) {
                    self.cluster.show_sticky_toast(error);
                }
            }
            // A rollback needs more than documents and has its own response handlers.
            (Ok(_), PendingOperation::Rollback) => {}
            (Ok(handle_documents), PendingOperation::Plan(change)) => {
                let plan = self.cluster.plan(&handle_documents, &change);
                self.open_plan(plan, None);
            }
            (Ok(mut handle_documents), PendingOperation::Edit) => {
                if let Some(document) = handle_documents.pop() {
                    self.popups.push(Popup::Editor(Box::new(Editor::new(document))));
                }
            }
        }
    }
}

impl Cluster {
    /// Starts tracking an action, replacing any earlier action on the same object.
    fn follow(&mut self, mut follow: ActionTracker) {
        let follows = &mut self.operations.follows;
        if let Some(index) = follows.iter().position(|f| f.target == follow.target) {
            follow.continue_from(&follows.remove(index));
        }
        follows.push(follow);
    }

    /// Starts tracking canary rollouts in progress that were not started in this session.
    pub(in crate::ui) fn discover_canary_rollouts(&mut self) {
        let store = self.model.live();
        let revision = store.revision_of(DataKind::Services);
        if std::mem::replace(&mut self.operations.searched_revision, revision) == revision {
            return;
        }
        let follows = &self.operations.follows;
        let stacks = &self.operations.stacks;
        let is_followed = |found: &ActionTracker| {
            let is_tracked_by_stack = |stack: &operations::StackOperation| {
                !stack.follow.is_finished() && stack.follow.writes_to(&found.target)
            };
            follows.iter().any(|f| f.target == found.target && f.phase != Phase::Done)
                || stacks.iter().any(is_tracked_by_stack)
        };
        let found =
            store.services().filter_map(ActionTracker::adopt_canary).filter(|f| !is_followed(f));
        for follow in found.collect::<Vec<_>>() {
            self.follow(follow);
        }
    }

    /// Rebuilds the plan `reviewed` from the current state. Returns the new plan only if it is riskier.
    pub(in crate::ui) fn replan_if_riskier(&self, reviewed: &Plan) -> Option<Plan> {
        let (documents, change) = reviewed.inputs()?;
        let mut current = self.plan(documents, change);
        if !reviewed.is_outdated_by(&current) {
            return None;
        }
        current.inherit_skipped(reviewed);
        current.inherit_seen_warnings(reviewed);
        Some(current)
    }

    /// Plans a change, including its effect on skep's own connection.
    pub(in crate::ui) fn plan(&self, documents: &[Document], change: &Change) -> Plan {
        let store = self.model.live();
        let mut plan = Plan::new(self.no, documents, change, store);
        if *change == Change::Node(NodeChange::Role(Role::Worker)) {
            self.warn_if_demoting_connected_manager(&mut plan);
        }
        plan
    }
}

/// The maximum number of reasons to show in full. The rest are counted.
const MAX_REASONS: usize = 2;

/// Joins the reasons why objects were skipped into one line.
pub(in crate::ui) fn join_reasons(reasons: &[Skipped]) -> String {
    let shown: Vec<String> = reasons.iter().take(MAX_REASONS).map(Skipped::to_string).collect();
    let mut message = shown.join("; ");
    if reasons.len() > MAX_REASONS {
        message += &format!("; and {} more", reasons.len() - MAX_REASONS);
    }
    message
}
